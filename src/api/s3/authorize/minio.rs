//! What MinIO asks of a caller beyond the actions of an operation, where one of its policies decides
//! (`RestrictedCaller::follows_minio`).

use http::HeaderMap;
use onggi_cluster::metadata::object::Pairs;
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::access::key_limits::KeyLimits;
use onggi_services::access::policy::{Access, AccessTarget, Action};
use onggi_services::objects::Deletion;
use onggi_services::{ObjectKey, Services};

use super::{is_allowed, version_access};
use crate::condition_keys::CUSTOMER_ALGORITHM;
use crate::error::{ErrorCode, Result};
use crate::router::Operation;

/// Completes the accesses by which an operation is admitted.
pub(super) fn adjust(restricted: &mut RestrictedCaller, operation: Operation, headers: &HeaderMap) {
    let may_gain = may_gain(restricted);
    let accesses = &mut restricted.admitted;
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let Some(first) = accesses.first_mut() else { return };
    match operation {
        Operation::GetObjectAttributes if first.action == Action::GetObjectVersion => {
            *first = first.clone().with_minio_action("s3:GetObjectVersion");
        }
        Operation::DeleteBucketCors => *first = first.clone().with_minio_action("s3:DeleteBucketCors"),
        Operation::GetObject | Operation::HeadObject => match header("x-amz-server-side-encryption-customer-algorithm")
        {
            Some(algorithm) if may_gain => first.facts.add(CUSTOMER_ALGORITHM, algorithm),
            Some(_) => first.facts.add_unknown(CUSTOMER_ALGORITHM),
            None => {}
        },
        Operation::CreateBucket
            if header("x-amz-bucket-object-lock-enabled").is_some_and(|text| text.eq_ignore_ascii_case("true")) =>
        {
            let versioning = first.clone().with_minio_action("s3:PutBucketVersioning");
            accesses.push(versioning);
        }
        _ => {}
    }
}

/// Returns false if only a further limit, such as the policy of a session, is MinIO's. A limit must give nothing.
fn may_gain(restricted: &RestrictedCaller) -> bool {
    restricted.sender.limits().is_none_or(KeyLimits::begins_with_minio_policy)
}

/// Returns whether the caller learns that a key is missing. MinIO tells everybody who may read the key.
pub(super) fn shows_missing(restricted: &RestrictedCaller, key: &str) -> bool {
    may_gain(restricted)
        && ObjectKey::parse(key).is_ok_and(|key| {
            let read = Access::new(Action::GetObject, AccessTarget::Object(key)).with_existing_tags(&Pairs::new());
            is_allowed(Some(restricted), &read)
        })
}

/// Returns whether only an object's ACL could allow an anonymous request. MinIO denies it, even if the caller may list.
pub(super) fn depends_on_acl(restricted: &RestrictedCaller) -> bool {
    restricted.user().is_none() && restricted.admitted.iter().any(|access| !is_allowed(Some(restricted), access))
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
