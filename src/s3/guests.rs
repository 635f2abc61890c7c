//! Guests: the permissions that an operation needs in another user's bucket (docs/s3/access-control.md).
//! Does not own: which operations can be allowed to others (`router::operation`), and the decision (`services::access`).
//! Invariant: before an operation runs in the owner's name, all permissions that it needs have been checked, but for one
//! that the ACL of the object must give. Services check that one (`Principal::needs`).

use std::sync::Arc;

use http::HeaderMap;
use http::header::IF_MATCH;
use onggi_cluster::metadata::named_key;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::upload::UploadRecord;

use crate::observability::access;
use crate::s3::bucket::{encryption, logging, versioning};
use crate::s3::error::{ErrorCode, Result, S3Error};
use crate::s3::facts;
use crate::s3::request::upload_id;
use crate::s3::router::{Operation, Route};
use crate::services::access::{ObjectGrant, Verdict};
use crate::services::bucket_policy::{Action, AskTarget, PolicyRequest};
use crate::services::encryption::Encryption;
use crate::services::error::Error;
use crate::services::multipart_service::UploadTarget;
use crate::services::object_service::Deletion;
use crate::services::policy_service::{Admission, Guest, RequestSender};
use crate::services::{BucketName, ObjectKey, ObjectTarget, Principal, Services};

/// Determines the user in whose name the request runs.
pub async fn admit(
    services: &Services,
    sender: RequestSender,
    route: &Route,
    headers: &HeaderMap,
) -> Result<Admission> {
    if let Some(principal) = &sender.principal {
        access::is_asked_by(&principal.name);
    }
    let Some(actions) = actions(route.operation, route.query.has("versionId")) else {
        return in_own_name(sender, route, headers);
    };
    let mut admission = services.policies.admit(sender, route.target.bucket()?).await?;
    logging::note(&admission, &route.target);
    if let Some(guest) = &mut admission.guest {
        add_facts(guest, route, headers);
        Box::pin(add_facts_of_upload(services, &admission.principal, guest, route)).await?;
        if let Ok((bucket, key)) = route.target.object()
            && guest.asks_for_tags()
            && actions.iter().all(|action| !action.changes_object())
        {
            let target = ObjectTarget { bucket: bucket.clone(), key: ObjectKey::parse(key)? };
            // The operation reports an invalid id to those who are admitted.
            if let Ok(version) = versioning::parse_id(route.query.get("versionId")) {
                Box::pin(add_existing_tags(services, &mut admission.principal, guest, &target, version)).await?;
            }
        }
        let guest = &*guest;
        let target = ask_target(route)?;
        match need_all(guest, actions, &target) {
            Ok(needed) => admission.principal.needs = needed,
            Err(denied) => {
                let is_forbidden = actions
                    .iter()
                    .any(|action| guest.is_denied(&PolicyRequest { action: *action, target: target.clone() }));
                if is_forbidden || !Box::pin(is_initiator(services, &admission.principal, guest, route)).await? {
                    return Err(denied);
                }
            }
        }
        // The keys are in the body, and the permission for each is checked when it is read.
        if route.operation == Operation::DeleteObjects
            && !guest.may_be_allowed(&[Action::DeleteObject, Action::DeleteObjectVersion])
        {
            return Err(ErrorCode::AccessDenied.into());
        }
        // The headers are checked last, so that only guests see errors in them. Others would learn from these errors
        // that the bucket has a policy.
        let by_headers = asked_by_headers(guest, route.operation, headers)?;
        if route.operation != Operation::DeleteObjects {
            by_headers.iter().try_for_each(|action| require(Some(guest), *action, &target))?;
        }
        refuse_chosen_headers(guest, route)?;
    }
    Ok(admission)
}

fn add_facts(guest: &mut Guest, route: &Route, headers: &HeaderMap) {
    guest.sender.facts = Arc::new(facts::of_request(guest.sender.principal.as_ref(), &route.query, headers));
}

/// Parts and completions do not repeat the encryption of their upload, which a policy may demand of `s3:PutObject`.
async fn add_facts_of_upload(services: &Services, host: &Principal, guest: &mut Guest, route: &Route) -> Result<()> {
    use Operation::{CompleteMultipartUpload, UploadPart, UploadPartCopy};
    if !matches!(route.operation, UploadPart | UploadPartCopy | CompleteMultipartUpload) {
        return Ok(());
    }
    let Some(upload) = find_upload(services, host, route).await? else { return Ok(()) };
    let facts = Arc::make_mut(&mut guest.sender.facts);
    match Encryption::of_upload(&upload) {
        Encryption::Cluster => facts.add("s3:x-amz-server-side-encryption", "AES256"),
        Encryption::Named(key) => {
            facts.add("s3:x-amz-server-side-encryption", "aws:kms");
            facts.add(facts::KEY_ID, named_key::arn_of(&key.name));
            encryption::require_key(Some(guest), Action::GenerateDataKey, Some(&key.name))?;
        }
        _ if upload.options.customer_key.is_some() => {
            facts.add("s3:x-amz-server-side-encryption-customer-algorithm", "AES256");
        }
        _ => {}
    }
    Ok(())
}

/// Lets conditions compare the tags of the object. `host` then finds no object with other tags, which could replace it.
pub async fn add_existing_tags(
    services: &Services,
    host: &mut Principal,
    guest: &mut Guest,
    target: &ObjectTarget,
    version: VersionSelector,
) -> Result<()> {
    let tags = match services.objects.find(host, target, version).await {
        Ok(found) => found.object.tags,
        // Only a sender who is admitted learns what is missing.
        Err(Error::Refused(_) | Error::AccessDenied | Error::DeleteMarker { .. }) => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let facts = Arc::make_mut(&mut guest.sender.facts);
    tags.iter().for_each(|(name, value)| facts.add(format!("s3:existingobjecttag/{name}"), value));
    host.tags_seen = Some(tags.into());
    Ok(())
}

async fn find_upload(services: &Services, host: &Principal, route: &Route) -> Result<Option<UploadRecord>> {
    let (bucket, key) = route.target.object()?;
    let target = ObjectTarget { bucket: bucket.clone(), key: ObjectKey::parse(key)? };
    let Ok(upload) = upload_id(route.query.get("uploadId").unwrap_or("")) else { return Ok(None) };
    match services.multipart.find(host, &UploadTarget { target, upload }).await {
        // Only a sender who is admitted learns that the bucket is missing.
        Err(Error::Refused(_) | Error::AccessDenied) => Ok(None),
        found => Ok(found?),
    }
}

/// Admits the sender of an operation that no bucket decides: ListBuckets, which leaves out what the access key does not
/// reach, CreateBucket, and what is not implemented.
fn in_own_name(sender: RequestSender, route: &Route, headers: &HeaderMap) -> Result<Admission> {
    let bucket = route.target.bucket().map_or("", BucketName::as_str);
    let mut admission = sender.in_own_name(bucket)?;
    if let Some(guest) = &mut admission.guest
        && route.operation == Operation::CreateBucket
    {
        add_facts(guest, route, headers);
        let is_given = |name: &str| headers.get(name).is_some_and(|value| value != "private");
        let by_headers = OF_NEW_BUCKETS.iter().filter(|(name, _)| is_given(name)).map(|(_, action)| *action);
        let target = ask_target(route)?;
        for action in by_headers.chain([Action::CreateBucket]) {
            require(Some(guest), action, &target)?;
        }
    }
    Ok(admission)
}

/// The actions that a limited access key must allow to create a bucket with these headers.
const OF_NEW_BUCKETS: [(&str, Action); 8] = [
    ("x-amz-acl", Action::PutBucketAcl),
    ("x-amz-grant-full-control", Action::PutBucketAcl),
    ("x-amz-grant-read", Action::PutBucketAcl),
    ("x-amz-grant-read-acp", Action::PutBucketAcl),
    ("x-amz-grant-write", Action::PutBucketAcl),
    ("x-amz-grant-write-acp", Action::PutBucketAcl),
    ("x-amz-object-ownership", Action::PutBucketOwnershipControls),
    ("x-amz-bucket-object-lock-enabled", Action::PutBucketObjectLockConfiguration),
];

/// An operation can depend on one permission of the object at most.
fn need_all(guest: &Guest, actions: &[Action], target: &AskTarget) -> Result<Option<ObjectGrant>> {
    let needed = actions.iter().map(|action| need(Some(guest), *action, target)).collect::<Result<Vec<_>>>()?;
    let mut needed = needed.into_iter().flatten();
    match (needed.next(), needed.next()) {
        (first, None) => Ok(first),
        (_, Some(_)) => Err(ErrorCode::AccessDenied.into()),
    }
}

/// The initiator of an upload may list its parts and abort it, unless the policy denies it (Amazon S3 User Guide,
/// "Multipart upload API and permissions").
async fn is_initiator(services: &Services, host: &Principal, guest: &Guest, route: &Route) -> Result<bool> {
    let is_of_upload = matches!(route.operation, Operation::AbortMultipartUpload | Operation::ListParts);
    let Some(asks) = guest.sender.principal.as_ref().filter(|_| is_of_upload) else { return Ok(false) };
    Ok(find_upload(services, host, route).await?.is_some_and(|upload| upload.initiator == Some(asks.user)))
}

/// Without this check, the author of a link could choose the type as which a browser interprets the owner's data.
fn refuse_chosen_headers(guest: &Guest, route: &Route) -> Result<()> {
    if guest.sender.principal.is_none() && route.query.iter().any(|(name, _)| name.starts_with("response-")) {
        let message = "Request specific response headers cannot be used for anonymous GET requests.";
        return Err(S3Error::invalid_request(message));
    }
    Ok(())
}

/// Checks a permission. Without a `guest`, the user acts in their own name and needs none.
pub fn require(guest: Option<&Guest>, action: Action, target: &AskTarget) -> Result<()> {
    match need(guest, action, target)? {
        None => Ok(()),
        Some(_) => Err(ErrorCode::AccessDenied.into()),
    }
}

/// Like `require`, but returns the permission that the ACL of the object must still give, if it can. Use it as
/// `Principal::needs`.
pub fn need(guest: Option<&Guest>, action: Action, target: &AskTarget) -> Result<Option<ObjectGrant>> {
    let Some(guest) = guest else { return Ok(None) };
    match guest.verdict(&PolicyRequest { action, target: target.clone() }) {
        Verdict::Allowed => Ok(None),
        Verdict::IfObjectAllows(needed) => Ok(Some(needed)),
        Verdict::Refused => Err(ErrorCode::AccessDenied.into()),
    }
}

/// Checks the permission to delete one key in DeleteObjects.
pub fn require_deletion(guest: &Guest, deletion: &Deletion, bypasses_governance: bool) -> Result<()> {
    let target = AskTarget::Object(deletion.key.clone());
    let delete = match deletion.version {
        VersionSelector::Latest => Action::DeleteObject,
        VersionSelector::Null | VersionSelector::Id(_) => Action::DeleteObjectVersion,
    };
    require(Some(guest), delete, &target)?;
    if bypasses_governance {
        require(Some(guest), Action::BypassGovernanceRetention, &target)?;
    }
    match deletion.condition {
        WriteCondition::None => Ok(()),
        _ => require(Some(guest), Action::GetObject, &target),
    }
}

/// Refuses to delete a bucket with its objects where a policy or a limited key decides, because it would have to be
/// asked for each version.
pub fn require_unlimited(guest: Option<&Guest>) -> Result<()> {
    match guest {
        Some(_) => Err(S3Error::access_denied("A policy limits this request: delete the objects first")),
        None => Ok(()),
    }
}

/// Returns whether a listing of all buckets includes this one.
pub fn may_see(guest: Option<&Guest>, bucket: &str) -> bool {
    let target = || AskTarget::Bucket { prefix: None, delimiter: None };
    let asks = [("", Action::ListAllMyBuckets), (bucket, Action::ListBucket), (bucket, Action::GetBucketLocation)];
    guest.is_none_or(|guest| {
        asks.into_iter().any(|(bucket, action)| guest.key_allows(bucket, &PolicyRequest { action, target: target() }))
    })
}

/// Returns whether missing keys must be hidden, because the guest may not list the bucket.
pub fn hides_missing_keys(guest: Option<&Guest>) -> bool {
    let target = AskTarget::Bucket { prefix: None, delimiter: None };
    require(guest, Action::ListBucket, &target).is_err()
}

pub fn without_missing_keys(error: S3Error) -> S3Error {
    match error.code {
        ErrorCode::NoSuchKey | ErrorCode::NoSuchVersion => ErrorCode::AccessDenied.into(),
        _ => error,
    }
}

/// Returns the permissions that an operation needs, or `None` if no policy can allow it.
fn actions(operation: Operation, names_version: bool) -> Option<&'static [Action]> {
    let actions = operation.row().policy;
    if names_version { actions.last().copied() } else { actions.first().copied() }
}

/// Returns the additional permissions that headers need.
fn asked_by_headers(guest: &Guest, operation: Operation, headers: &HeaderMap) -> Result<Vec<Action>> {
    const OF_LOCKS: [(&str, Action); 4] = [
        ("x-amz-object-lock-mode", Action::PutObjectRetention),
        ("x-amz-object-lock-retain-until-date", Action::PutObjectRetention),
        ("x-amz-object-lock-legal-hold", Action::PutObjectLegalHold),
        ("x-amz-bypass-governance-retention", Action::BypassGovernanceRetention),
    ];
    let is_lock = |name: &http::HeaderName| {
        name.as_str().starts_with("x-amz-object-lock-") || name == "x-amz-bypass-governance-retention"
    };
    if !guest.is_owner() && headers.keys().any(is_lock) {
        return Err(S3Error::access_denied("Only the owner of a bucket may lock its objects"));
    }
    let of_locks = OF_LOCKS.iter().filter(|(name, _)| headers.contains_key(*name)).map(|(_, action)| *action);
    let is_write = matches!(
        operation,
        Operation::PutObject
            | Operation::CopyObject
            | Operation::CreateMultipartUpload
            | Operation::CompleteMultipartUpload
            | Operation::DeleteObject
    );
    // The result of a condition reveals something about the object.
    let of_condition = (is_write && headers.contains_key(IF_MATCH)).then_some(Action::GetObject);
    let of_tags = (is_write && headers.contains_key("x-amz-tagging")).then_some(Action::PutObjectTagging);
    Ok(of_locks.chain(of_condition).chain(of_tags).collect())
}

fn ask_target(route: &Route) -> Result<AskTarget> {
    let said = |name| match route.query.get(name) {
        // No key is that long, and a policy may take long to compare the text.
        Some(text) if text.len() > ObjectKey::BYTES_MAX => Err(S3Error::from(ErrorCode::AccessDenied)),
        text => Ok(text.map(str::to_owned)),
    };
    match route.target.object() {
        Ok((_, key)) => Ok(AskTarget::Object(ObjectKey::parse(key)?)),
        Err(_) => Ok(AskTarget::Bucket { prefix: said("prefix")?, delimiter: said("delimiter")? }),
    }
}
