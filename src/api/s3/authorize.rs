//! Authorization: works out which accesses an operation makes, when a policy, an ACL or a limited key restricts the
//! caller (docs/internals/authorization.md).
//!
//! `router::operation` lists the actions of each operation, and `RestrictedCaller::verdict` makes each decision.
//!
//! Invariant: before an operation runs in the owner's name, all of its accesses have been authorized. The one exception
//! is a permission that the object's ACL must grant, which the services check (`Principal::required_grant`).

mod minio;

pub use minio::{effective_bypass, may_force_deletion, refuse_empty_bucket_list};

use http::HeaderMap;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::upload::UploadRecord;

use crate::bucket::{encryption, logging, versioning};
use crate::error::{ErrorCode, Result, S3Error};
use crate::request::upload_id;
use crate::router::operation::Verb;
use crate::router::{Operation, Route};
use crate::{condition_keys, conditional, listing};
use onggi_observability::access;
use onggi_services::access::authorization::{Admission, RequestSender, RestrictedCaller};
use onggi_services::access::policy::{Access, AccessTarget, Action, Facts, WRITE_KEY_PREFIXES};
use onggi_services::access::{ObjectGrant, Verdict};
use onggi_services::error::Error;
use onggi_services::objects::Deletion;
use onggi_services::objects::encryption::Encryption;
use onggi_services::objects::multipart::UploadTarget;
use onggi_services::{BucketName, ObjectKey, ObjectTarget, Principal, Services};

/// Condition keys that were evaluated when a multipart upload was created, and that the upload's record does not store.
const UPLOAD_CREATION_KEYS: &[&str] =
    &["s3:x-amz-acl", "s3:x-amz-grant-", "s3:x-amz-storage-class", "s3:x-amz-website-redirect-location"];

/// Determines the user in whose name the request runs, and authorizes the request as far as that is possible without
/// its body.
pub async fn admit(
    services: &Services,
    sender: RequestSender,
    route: &Route,
    headers: &HeaderMap,
) -> Result<Admission> {
    if let Some(principal) = &sender.principal {
        access::note_user(&principal.name);
    }
    if route.operation.row().policy.is_empty() {
        return admit_without_bucket_policy(sender, route, headers);
    }
    let mut admission = services.policies.admit(sender, route.target.bucket()?, route.target.key()).await?;
    logging::note(&admission, route);
    if let Some(restricted) = &mut admission.restricted {
        Box::pin(admit_restricted(services, &mut admission.principal, restricted, route, headers)).await?;
        // The headers are checked last, so that only callers who were admitted see errors about them. Other callers
        // would learn from these errors that the bucket has a policy.
        if !(restricted.follows_minio() && services.dialect().has_minio_rights()) {
            refuse_owner_only_headers(restricted, headers)?;
            refuse_anonymous_response_overrides(restricted, route)?;
        }
    }
    Ok(admission)
}

async fn admit_restricted(
    services: &Services,
    bucket_owner: &mut Principal,
    restricted: &mut RestrictedCaller,
    route: &Route,
    headers: &HeaderMap,
) -> Result<()> {
    // An invalid version id is reported later by the operation, so only authorized callers see that error.
    let version = version_of(route);
    let rows = route.operation.row().policy;
    let actions = rows[if version == Some(VersionSelector::Latest) { 0 } else { rows.len() - 1 }];
    let Some(first) = actions.first() else {
        // The keys of DeleteObjects are in the body, and each key is authorized when it is read.
        let may_delete = restricted.may_be_allowed(&[Action::DeleteObject, Action::DeleteObjectVersion]);
        return if may_delete { Ok(()) } else { Err(ErrorCode::AccessDenied.into()) };
    };
    let mut requested = access_from_route(route, *first)?;
    add_condition_facts(&mut requested.facts, route.operation, headers);
    if let (Ok((bucket, key)), Some(version)) = (route.target.object(), version) {
        let target = ObjectTarget { bucket: bucket.clone(), key: ObjectKey::parse(key)? };
        condition_keys::add_version(&mut requested.facts, version);
        if actions.iter().all(|action| !action.changes_object()) {
            requested = with_existing_tags(services, bucket_owner, restricted, (&target, version), requested).await?;
        }
    }
    let named_key = add_upload_facts(services, bucket_owner, route, &mut requested).await?;
    restricted.admitted = actions.iter().map(|action| requested.with_action(*action)).collect();
    if restricted.follows_minio() {
        minio::adjust(restricted, route.operation, headers);
    }
    if let Some(control_access) = action_of_s3_control(route.operation).map(|action| requested.with_action(action)) {
        [&requested, &control_access].into_iter().try_for_each(|access| refuse_denied(Some(restricted), access))?;
        if is_allowed(Some(restricted), &control_access) {
            restricted.admitted = vec![control_access];
        }
    }
    match required_grant_for_all(restricted, &restricted.admitted) {
        Ok(needed) => bucket_owner.required_grant = needed,
        Err(_) if is_implicitly_allowed(services, bucket_owner, restricted, route).await? => return Ok(()),
        Err(denied) => return Err(denied),
    }
    encryption::require_key(Some(restricted), Action::GenerateDataKey, named_key.as_deref())?;
    if requested.deferred_key_prefixes != WRITE_KEY_PREFIXES
        && !matches!(route.operation.row().verb, Verb::Get | Verb::Head)
    {
        let needed = bucket_owner.required_grant;
        restricted.recheck_before_commit(services, bucket_owner, restricted.admitted.clone(), needed);
    }
    Ok(())
}

/// Returns the action of an S3 Control operation. Each of these operations duplicates an S3 operation: an Allow of
/// either action permits it, and a Deny of either action forbids it.
fn action_of_s3_control(operation: Operation) -> Option<Action> {
    match operation {
        Operation::ListTagsForResource => Some(Action::ListTagsForResource),
        Operation::TagResource => Some(Action::TagResource),
        Operation::UntagResource => Some(Action::UntagResource),
        _ => None,
    }
}

/// Returns the version that the operation acts on, or `None` if its id is not valid.
fn version_of(route: &Route) -> Option<VersionSelector> {
    use Operation::{GetObjectLegalHold, GetObjectRetention, PutObjectLegalHold, PutObjectRetention};
    let is_object_lock =
        matches!(route.operation, GetObjectLegalHold | GetObjectRetention | PutObjectLegalHold | PutObjectRetention);
    let has_versions =
        is_object_lock || route.operation == Operation::RestoreObject || route.operation.row().policy.len() > 1;
    let version = if has_versions { route.query.get("versionId") } else { None };
    versioning::parse_id(version).ok()
}

/// Builds the access for `action`, with the target and the condition keys that the URL provides.
fn access_from_route(route: &Route, action: Action) -> Result<Access> {
    use Operation::{ListMultipartUploads, ListObjectVersions, ListObjects, ListObjectsV2};
    let is_listing = matches!(route.operation, ListObjects | ListObjectsV2 | ListObjectVersions | ListMultipartUploads);
    let listing_parameter = |name| match route.query.get(name) {
        _ if !is_listing => Ok(None),
        // No key is that long, and a policy may take long to compare the text.
        Some(text) if text.len() > ObjectKey::BYTES_MAX => Err(S3Error::from(ErrorCode::AccessDenied)),
        text => Ok(text.map(str::to_owned)),
    };
    let target = match route.target.object() {
        Ok((_, key)) => AccessTarget::Object(ObjectKey::parse(key)?),
        Err(_) => {
            AccessTarget::Bucket { prefix: listing_parameter("prefix")?, delimiter: listing_parameter("delimiter")? }
        }
    };
    let mut access = Access::new(action, target);
    if route.operation != ListMultipartUploads
        && listing_parameter("max-keys")?.is_some_and(|text| !text.is_empty())
        && let Ok(limit) = listing::limit(&route.query, "max-keys", u32::MAX)
    {
        access.facts.add("s3:max-keys", limit.to_string());
    }
    if route.operation == Operation::RenameObject {
        access.facts.add_unknown("s3:requestobjecttag");
    }
    if route.operation.is_reauthorized() {
        access.deferred_key_prefixes = WRITE_KEY_PREFIXES;
    }
    Ok(access)
}

/// Adds the condition keys of conditional writes and deletes, for the operations that `NewObject` does not authorize.
/// An invalid condition is reported later by the operation, so only authorized callers see that error.
fn add_condition_facts(facts: &mut Facts, operation: Operation, headers: &HeaderMap) {
    match operation {
        Operation::UploadPart | Operation::UploadPartCopy => {
            condition_keys::add_write(facts, false, &WriteCondition::None)
        }
        Operation::CompleteMultipartUpload | Operation::RenameObject => {
            condition_keys::add_write(facts, true, &conditional::write_condition(headers).unwrap_or_default());
        }
        Operation::DeleteObject => {
            condition_keys::add_condition(facts, &conditional::delete_condition(headers).unwrap_or_default());
        }
        _ => {}
    }
}

/// Adds the condition keys from the upload's record, because requests for parts and completions do not repeat the
/// settings with which the upload was created. Returns the name of the upload's KMS key, if it has one.
async fn add_upload_facts(
    services: &Services,
    bucket_owner: &Principal,
    route: &Route,
    access: &mut Access,
) -> Result<Option<String>> {
    use Operation::{CompleteMultipartUpload, UploadPart, UploadPartCopy};
    if !matches!(route.operation, UploadPart | UploadPartCopy | CompleteMultipartUpload) {
        return Ok(None);
    }
    let Some(upload) = find_upload(services, bucket_owner, route).await? else {
        // The upload does not exist, so nothing can be written. A repeated completion gets the same answer as the
        // first.
        access.deferred_key_prefixes = WRITE_KEY_PREFIXES;
        return Ok(None);
    };
    let encryption = Encryption::from_upload(&upload);
    if upload.options.customer_key.is_needed() {
        access.facts.add(condition_keys::CUSTOMER_ALGORITHM, "AES256");
    } else {
        condition_keys::add_encryption(&mut access.facts, &encryption, true);
    }
    condition_keys::add_new_tags(&mut access.facts, &upload.tags);
    condition_keys::add_lock(&mut access.facts, upload.lock);
    if route.operation != UploadPartCopy {
        access.deferred_key_prefixes = UPLOAD_CREATION_KEYS;
    }
    Ok(encryption.named_key().map(str::to_owned))
}

/// Adds the object's current tags to the access, so that conditions can compare them. The tags are also recorded in
/// `bucket_owner`, so that the operation does not find an object with other tags that has replaced this one meanwhile.
pub async fn with_existing_tags(
    services: &Services,
    bucket_owner: &mut Principal,
    restricted: &RestrictedCaller,
    (target, version): (&ObjectTarget, VersionSelector),
    access: Access,
) -> Result<Access> {
    if !restricted.needs_object_tags() {
        return Ok(access);
    }
    let tags = match services.objects.find(bucket_owner, target, version).await {
        Ok(found) => found.object.tags,
        // Only an authorized sender may learn that the bucket or the object is missing.
        Err(Error::Refused(_) | Error::AccessDenied | Error::DeleteMarker { .. }) => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let access = access.with_existing_tags(&tags);
    bucket_owner.tags_seen = Some(tags.into());
    Ok(access)
}

async fn find_upload(services: &Services, bucket_owner: &Principal, route: &Route) -> Result<Option<UploadRecord>> {
    let (bucket, key) = route.target.object()?;
    let target = ObjectTarget { bucket: bucket.clone(), key: ObjectKey::parse(key)? };
    let Ok(upload) = upload_id(route.query.get("uploadId").unwrap_or("")) else { return Ok(None) };
    match services.multipart.find(bucket_owner, &UploadTarget { target, upload }).await {
        // Only an authorized sender may learn that the bucket is missing.
        Err(Error::Refused(_) | Error::AccessDenied) => Ok(None),
        found => Ok(found?),
    }
}

/// Authorizes an operation that no bucket's policy governs: ListBuckets (which omits the buckets that the access key
/// cannot reach), CreateBucket, and the operations that are not implemented.
fn admit_without_bucket_policy(sender: RequestSender, route: &Route, headers: &HeaderMap) -> Result<Admission> {
    let mut admission = sender.admit_as_self(route.target.bucket().map_or("", BucketName::as_str))?;
    if let (Some(restricted), Operation::CreateBucket) = (&mut admission.restricted, route.operation) {
        restricted.admitted = vec![access_from_route(route, Action::CreateBucket)?];
        if restricted.follows_minio() {
            minio::adjust(restricted, route.operation, headers);
        }
        required_grant_for_all(restricted, &restricted.admitted)?;
    }
    Ok(admission)
}

/// Returns whether an operation is permitted even without an Allow of its action. A Deny still forbids it.
async fn is_implicitly_allowed(
    services: &Services,
    bucket_owner: &Principal,
    restricted: &RestrictedCaller,
    route: &Route,
) -> Result<bool> {
    match route.operation {
        _ if restricted.follows_minio() => Ok(false),
        // The initiator of an upload may abort it and list its parts (Amazon S3 User Guide, "Multipart upload API and
        // permissions").
        Operation::AbortMultipartUpload | Operation::ListParts => {
            if restricted.user().is_none() || restricted.admitted.iter().any(|access| restricted.is_denied(access)) {
                return Ok(false);
            }
            Ok(find_upload(services, bucket_owner, route)
                .await?
                .is_some_and(|upload| upload.initiator == restricted.user()))
        }
        // Clients check that the bucket exists before they use a key that is limited to a prefix.
        Operation::HeadBucket => Ok(restricted.sender.limits().is_some()
            && restricted.is_owner()
            && !restricted.admitted.iter().any(|access| restricted.has_deny(access))
            && is_allowed(Some(restricted), &Access::new(Action::GetBucketLocation, AccessTarget::BUCKET))),
        Operation::HeadObject if is_missing_folder(services, bucket_owner, restricted, route).await? => {
            Err(ErrorCode::NoSuchKey.into())
        }
        _ => Ok(false),
    }
}

/// Returns whether a denied HeadObject names a missing object whose key the caller may list as a folder. The answer is
/// then 404, because clients ask for the object `a` before they list `a/`, and give up on 403.
async fn is_missing_folder(
    services: &Services,
    bucket_owner: &Principal,
    restricted: &RestrictedCaller,
    route: &Route,
) -> Result<bool> {
    let (bucket, key) = route.target.object()?;
    let listing =
        Access::new(Action::ListBucket, AccessTarget::Bucket { prefix: Some(format!("{key}/")), delimiter: None });
    let is_own_folder =
        restricted.is_owner() && hides_missing(Some(restricted), key) && is_allowed(Some(restricted), &listing);
    if !is_own_folder || restricted.admitted.iter().any(|access| restricted.has_deny(access)) {
        return Ok(false);
    }
    let target = ObjectTarget { bucket: bucket.clone(), key: ObjectKey::parse(key)? };
    Ok(matches!(services.objects.find(bucket_owner, &target, VersionSelector::Latest).await, Err(Error::Refused(_))))
}

fn refuse_owner_only_headers(restricted: &RestrictedCaller, headers: &HeaderMap) -> Result<()> {
    let is_object_lock =
        |name: &str| name.starts_with("x-amz-object-lock-") || name == "x-amz-bypass-governance-retention";
    if !restricted.is_owner() && headers.keys().any(|name| is_object_lock(name.as_str())) {
        Err(S3Error::access_denied("Only the owner of a bucket may lock its objects"))
    } else {
        Ok(())
    }
}

/// Refuses the `response-*` parameters in anonymous requests. Otherwise the author of a link could choose the content
/// type as which a browser interprets the owner's data.
fn refuse_anonymous_response_overrides(restricted: &RestrictedCaller, route: &Route) -> Result<()> {
    if restricted.sender.principal.is_none() && route.query.iter().any(|(name, _)| name.starts_with("response-")) {
        let message = "Request specific response headers cannot be used for anonymous GET requests.";
        return Err(S3Error::invalid_request(message));
    }
    Ok(())
}

// Decisions. If `restricted` is `None`, the user acts in their own name, and everything is allowed.

/// Returns the access for which the operation was admitted, completed with the `facts` that have become known since.
pub fn resolved_access(restricted: &RestrictedCaller, facts: &Facts) -> Result<Access> {
    let mut access = restricted.admitted.first().ok_or(ErrorCode::AccessDenied)?.clone();
    access.facts.overlay(facts);
    access.deferred_key_prefixes = &[];
    Ok(access)
}

/// Authorizes an operation that `is_reauthorized` for the second time, now with all its `facts`, together with the
/// further actions in `extra` on the same target. Returns the same as `required_grant`. The decision is added to the
/// checks of `bucket_owner`, so the operation must commit with that principal.
pub fn reauthorize(
    services: &Services,
    (bucket_owner, restricted): (&mut Principal, Option<&RestrictedCaller>),
    facts: &Facts,
    extra: &[Action],
) -> Result<Option<ObjectGrant>> {
    let Some(restricted) = restricted else { return Ok(None) };
    let access = resolved_access(restricted, facts)?;
    let extra = extra.iter().map(|action| access.with_action(*action)).collect();
    authorize_resolved(services, (bucket_owner, restricted), access, extra)
}

/// Like `reauthorize`, for an access that `resolved_access` returned.
pub fn authorize_resolved(
    services: &Services,
    (bucket_owner, restricted): (&mut Principal, &RestrictedCaller),
    access: Access,
    extra: Vec<Access>,
) -> Result<Option<ObjectGrant>> {
    // MinIO asks for no further action for the tags of a new object.
    let implied =
        |extra: Access| if extra.action == Action::PutObjectTagging { extra.implied_in_minio() } else { extra };
    let mut extra: Vec<Access> = extra.into_iter().map(implied).collect();
    extra.iter().try_for_each(|access| require(Some(restricted), access))?;
    let needed = required_grant(Some(restricted), &access)?;
    extra.push(access);
    restricted.recheck_before_commit(services, bucket_owner, extra, needed);
    Ok(needed)
}

/// Like `reauthorize`, for the source of a copied part. The other condition keys were evaluated when the upload was
/// created.
pub fn authorize_copied_part(
    services: &Services,
    (bucket_owner, restricted): (&mut Principal, Option<&RestrictedCaller>),
    facts: &Facts,
) -> Result<()> {
    let Some(restricted) = restricted else { return Ok(()) };
    let mut access = resolved_access(restricted, facts)?;
    access.deferred_key_prefixes = UPLOAD_CREATION_KEYS;
    authorize_resolved(services, (bucket_owner, restricted), access, Vec::new()).map(drop)
}

pub fn is_allowed(restricted: Option<&RestrictedCaller>, access: &Access) -> bool {
    require(restricted, access).is_ok()
}

pub fn require(restricted: Option<&RestrictedCaller>, access: &Access) -> Result<()> {
    match required_grant(restricted, access)? {
        None => Ok(()),
        Some(_) => Err(ErrorCode::AccessDenied.into()),
    }
}

/// Fails if a policy explicitly denies the access. Use it for an access that needs no Allow.
pub fn refuse_denied(restricted: Option<&RestrictedCaller>, access: &Access) -> Result<()> {
    if restricted.is_some_and(|restricted| restricted.has_deny(access)) {
        Err(ErrorCode::AccessDenied.into())
    } else {
        Ok(())
    }
}

/// Like `require`, but if the object's ACL could still allow the access, returns the permission that the ACL must
/// grant. Store the result in `Principal::required_grant`.
pub fn required_grant(restricted: Option<&RestrictedCaller>, access: &Access) -> Result<Option<ObjectGrant>> {
    match restricted.map_or(Verdict::Allowed, |restricted| restricted.verdict(access)) {
        Verdict::Allowed => Ok(None),
        Verdict::IfObjectAllows(needed) => Ok(Some(needed)),
        Verdict::Refused => require_budget(restricted).and(Err(ErrorCode::AccessDenied.into())),
    }
}

/// Fails if accesses were refused because evaluating the policies would have taken too long.
pub fn require_budget(restricted: Option<&RestrictedCaller>) -> Result<()> {
    if restricted.is_some_and(RestrictedCaller::has_spent_budget) {
        Err(S3Error::access_denied(
            "The policies take too long for this request: name fewer keys at once, or use fewer policies and wildcards",
        ))
    } else {
        Ok(())
    }
}

/// Like `required_grant`, for several accesses. At most one of them may depend on the object's ACL.
fn required_grant_for_all(restricted: &RestrictedCaller, accesses: &[Access]) -> Result<Option<ObjectGrant>> {
    let needed = accesses.iter().map(|access| required_grant(Some(restricted), access)).collect::<Result<Vec<_>>>()?;
    let mut needed = needed.into_iter().flatten();
    match (needed.next(), needed.next()) {
        (first, None) => Ok(first),
        (_, Some(_)) => Err(ErrorCode::AccessDenied.into()),
    }
}

/// Builds the access to a version of an object. It uses the first action for the latest version, and the second action
/// for a version that is named by its id.
pub fn version_access(actions: [Action; 2], key: &ObjectKey, version: VersionSelector) -> Access {
    let action = actions[usize::from(version != VersionSelector::Latest)];
    let mut access = Access::new(action, AccessTarget::Object(key.clone()));
    condition_keys::add_version(&mut access.facts, version);
    access
}

pub const READ: [Action; 2] = [Action::GetObject, Action::GetObjectVersion];
pub const READ_TAGS: [Action; 2] = [Action::GetObjectTagging, Action::GetObjectVersionTagging];

/// Authorizes a `change` against the object that it replaces or deletes. A Deny may depend on that object's tags, and a
/// `condition` that reveals something about its content needs `s3:GetObject`.
pub async fn authorize_against_existing(
    services: &Services,
    (bucket_owner, restricted): (&Principal, Option<&RestrictedCaller>),
    (change, version): (&Access, VersionSelector),
    condition: &WriteCondition,
) -> Result<()> {
    let (Some(restricted), AccessTarget::Object(key)) = (restricted, &change.target) else { return Ok(()) };
    let mut change = change.clone();
    if restricted.needs_object_tags() {
        let target = ObjectTarget { bucket: BucketName::parse(&restricted.bucket)?, key: key.clone() };
        change =
            Box::pin(with_existing_tags(services, &mut bucket_owner.clone(), restricted, (&target, version), change))
                .await?;
        refuse_denied(Some(restricted), &change)?;
    }
    match condition {
        WriteCondition::None | WriteCondition::MustNotExist => Ok(()),
        _ => require(Some(restricted), &change.with_action(Action::GetObject).implied_in_minio()),
    }
}

/// Authorizes each deletion of a request separately, and replaces the denied ones by their errors.
pub async fn authorize_deletions(
    services: &Services,
    (bucket_owner, restricted): (&mut Principal, Option<&RestrictedCaller>),
    deletions: &mut [Result<Deletion>],
    bypasses_governance: bool,
) {
    let Some(restricted) = restricted else { return };
    let mut allowed = Vec::new();
    for result in deletions {
        let Ok(Deletion { key, version, condition }) = &*result else { continue };
        let mut delete = version_access([Action::DeleteObject, Action::DeleteObjectVersion], key, *version);
        condition_keys::add_condition(&mut delete.facts, condition);
        let bypass = bypasses_governance.then(|| delete.with_action(Action::BypassGovernanceRetention));
        let accesses: Vec<Access> = bypass.into_iter().chain([delete.clone()]).collect();
        let decision = match accesses.iter().try_for_each(|access| require(Some(restricted), access)) {
            Ok(()) => {
                authorize_against_existing(services, (&*bucket_owner, Some(restricted)), (&delete, *version), condition)
                    .await
            }
            denied => denied,
        };
        match decision {
            Ok(()) => allowed.extend(accesses),
            Err(denied) => *result = Err(denied),
        }
        // Evaluating a policy may take a millisecond for each key, so let other requests run in between.
        tokio::task::yield_now().await;
    }
    restricted.recheck_before_commit(services, bucket_owner, allowed, None);
}

/// Refuses a forced deletion if a policy or a limited key restricts the caller, because the policy would have to be
/// evaluated for each version.
pub fn require_unlimited(restricted: Option<&RestrictedCaller>) -> Result<()> {
    match restricted {
        Some(_) => Err(S3Error::access_denied("A policy limits this request: delete the objects first")),
        None => Ok(()),
    }
}

pub fn refuse_denied_bucket_list(restricted: Option<&RestrictedCaller>) -> Result<()> {
    refuse_denied(restricted, &Access::new(Action::ListAllMyBuckets, AccessTarget::BUCKET).implied_in_minio())
}

/// Returns whether ListBuckets shows this bucket to the caller.
pub fn is_bucket_visible(restricted: Option<&RestrictedCaller>, bucket: &str) -> bool {
    let checks = [("", Action::ListAllMyBuckets), (bucket, Action::ListBucket), (bucket, Action::GetBucketLocation)];
    // Policies for home folders allow listing the top level only with this prefix and delimiter.
    let top_level = || AccessTarget::Bucket { prefix: Some(String::new()), delimiter: Some("/".to_owned()) };
    restricted.is_none_or(|restricted| {
        checks
            .into_iter()
            .filter(|(_, action)| *action != Action::ListBucket || !restricted.follows_minio())
            .any(|(bucket, action)| restricted.key_allows(bucket, &Access::new(action, AccessTarget::BUCKET)))
            || restricted.key_allows(bucket, &Access::new(Action::ListBucket, top_level()))
    })
}

/// Returns whether the response must hide that this key is missing, because the caller could not learn that from a
/// listing either.
pub fn hides_missing(restricted: Option<&RestrictedCaller>, key: &str) -> bool {
    let Some(restricted) = restricted else { return false };
    if restricted.follows_minio() && minio::shows_missing(restricted, key) {
        return false;
    }
    if restricted.follows_minio() && minio::depends_on_acl(restricted) {
        return true;
    }
    let listing = |prefix| Access::new(Action::ListBucket, AccessTarget::Bucket { prefix, delimiter: None });
    let key_listing = listing(Some(key.to_owned()));
    !is_allowed(Some(restricted), &key_listing)
        && (restricted.has_deny(&key_listing) || !is_allowed(Some(restricted), &listing(None)))
}

pub fn mask_missing_key(error: S3Error) -> S3Error {
    match error.code {
        ErrorCode::NoSuchKey | ErrorCode::NoSuchVersion => ErrorCode::AccessDenied.into(),
        _ => error,
    }
}
