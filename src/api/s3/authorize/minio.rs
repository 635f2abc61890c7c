//! What MinIO asks of a caller beyond the actions of an operation, where one of its policies decides
//! (`RestrictedCaller::follows_minio`).

use http::HeaderMap;
use onggi_cluster::metadata::object::Pairs;
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::access::policy::{Access, AccessTarget, Action};
use onggi_services::objects::Deletion;
use onggi_services::{ObjectKey, Services};

use super::{is_allowed, version_access};
use crate::condition_keys::CUSTOMER_ALGORITHM;
use crate::error::{ErrorCode, Result};
use crate::router::Operation;

/// Completes the accesses by which an operation is admitted.
pub(super) fn adjust(accesses: &mut Vec<Access>, operation: Operation, headers: &HeaderMap) {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let Some(first) = accesses.first_mut() else { return };
    match operation {
        Operation::GetObjectAttributes if first.action == Action::GetObjectVersion => {
            *first = first.clone().with_minio_action("s3:GetObjectVersion");
        }
        Operation::DeleteBucketCors => *first = first.clone().with_minio_action("s3:DeleteBucketCors"),
        Operation::GetObject | Operation::HeadObject => {
            if let Some(algorithm) = header("x-amz-server-side-encryption-customer-algorithm") {
                first.facts.add(CUSTOMER_ALGORITHM, algorithm);
            }
        }
        Operation::CreateBucket
            if header("x-amz-bucket-object-lock-enabled").is_some_and(|text| text.eq_ignore_ascii_case("true")) =>
        {
            let versioning = first.clone().with_minio_action("s3:PutBucketVersioning");
            accesses.push(versioning);
        }
        _ => {}
    }
}

/// Returns whether the caller learns that a key is missing. MinIO tells everybody who may read the key.
pub(super) fn shows_missing(restricted: &RestrictedCaller, key: &str) -> bool {
    ObjectKey::parse(key).is_ok_and(|key| {
        let read = Access::new(Action::GetObject, AccessTarget::Object(key)).with_existing_tags(&Pairs::new());
        is_allowed(Some(restricted), &read)
    })
}

/// Returns whether deletions bypass governance retention. MinIO ignores the header of a caller who lacks the right.
pub fn effective_bypass(
    restricted: Option<&RestrictedCaller>,
    deletions: &[Result<Deletion>],
    is_requested: bool,
) -> bool {
    let may_bypass = |deletion: &Deletion| {
        is_allowed(restricted, &version_access([Action::BypassGovernanceRetention; 2], &deletion.key, deletion.version))
    };
    is_requested
        && (!restricted.is_some_and(RestrictedCaller::follows_minio) || deletions.iter().flatten().any(may_bypass))
}

/// Returns whether a policy of MinIO's lets the caller delete a bucket with its objects.
pub fn may_force_deletion(restricted: Option<&RestrictedCaller>) -> bool {
    let force = Access::new(Action::DeleteBucket, AccessTarget::BUCKET).with_minio_action("s3:ForceDeleteBucket");
    // A policy without MinIO's mark cannot allow the action, and its Deny may protect single objects.
    restricted.is_some_and(|restricted| {
        restricted.follows_minio()
            && !restricted.access.restricts_owner()
            && restricted.sender.limits().is_none_or(|limits| limits.has_only_minio_policies())
    }) && is_allowed(restricted, &force)
}

/// Refuses a ListBuckets that shows no bucket, unless the caller may list all buckets.
pub fn refuse_empty_bucket_list(services: &Services, restricted: Option<&RestrictedCaller>) -> Result<()> {
    let list_all = Access::new(Action::ListAllMyBuckets, AccessTarget::BUCKET);
    let is_refused = restricted.is_some_and(|restricted| {
        (restricted.follows_minio() || services.dialect().has_minio_rights()) && !restricted.key_allows("", &list_all)
    });
    if is_refused { Err(ErrorCode::AccessDenied.into()) } else { Ok(()) }
}
