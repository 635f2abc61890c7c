//! MinIO's actions, and which of them an access needs.

use std::borrow::Cow;

use crate::access::policy::{Access, Action};

/// What a policy of MinIO's must allow for an access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::access::policy) enum Need {
    /// The action that corresponds to the action of the access.
    Usual,
    Action(Cow<'static, str>),
    Nothing,
}

pub(super) const ON_OBJECTS: &str = "AbortMultipartUpload BypassGovernanceRetention DeleteObject DeleteObjectTagging \
    DeleteObjectVersion DeleteObjectVersionTagging GetObject GetObjectAttributes GetObjectLegalHold GetObjectRetention \
    GetObjectTagging GetObjectVersion GetObjectVersionAttributes GetObjectVersionForReplication \
    GetObjectVersionTagging ListMultipartUploadParts PutObject PutObjectFanOut PutObjectLegalHold PutObjectRetention \
    PutObjectTagging PutObjectVersionTagging ReplicateDelete ReplicateObject ReplicateTags \
    ResetBucketReplicationState RestoreObject";

pub(super) const ON_BUCKETS: &str = "CreateBucket DeleteBucket DeleteBucketCors DeleteBucketPolicy ForceDeleteBucket \
    GetBucketCors GetBucketLocation GetBucketNotification GetBucketObjectLockConfiguration GetBucketPolicy \
    GetBucketPolicyStatus GetBucketTagging GetBucketVersioning GetEncryptionConfiguration GetLifecycleConfiguration \
    GetReplicationConfiguration HeadBucket ListAllMyBuckets ListBucket ListBucketMultipartUploads ListBucketVersions \
    ListenBucketNotification ListenNotification PutBucketCors PutBucketNotification PutBucketObjectLockConfiguration \
    PutBucketPolicy PutBucketTagging PutBucketVersioning PutEncryptionConfiguration PutLifecycleConfiguration \
    PutReplicationConfiguration";

pub(super) fn service(action: &str) -> &str {
    action.split_once(':').map_or("s3", |(service, _)| service)
}

/// Returns the action that must be allowed, or `None` if MinIO asks for none.
pub(super) fn needed_for(access: &Access) -> Option<Cow<'_, str>> {
    let name = match (&access.minio_need, access.action) {
        (Need::Action(name), _) => return Some(Cow::Borrowed(name.as_ref())),
        (Need::Nothing, _) | (_, Action::Decrypt | Action::GenerateDataKey) => return None,
        (
            _,
            Action::AssumeRole | Action::AssumeRoleWithWebIdentity | Action::TagSession | Action::GetFederationToken,
        ) => {
            return Some(Cow::Owned(format!("sts:{}", access.action.name())));
        }
        (_, Action::GetObjectVersion) => "GetObject",
        (_, Action::GetObjectVersionTagging) => "GetObjectTagging",
        (_, Action::PutObjectVersionTagging) => "PutObjectTagging",
        (_, Action::DeleteObjectVersionTagging) => "DeleteObjectTagging",
        // A rename also needs the rights to read its source and to write its target.
        (_, Action::DeleteObjectVersion | Action::RenameObject) => "DeleteObject",
        (_, Action::GetBucketCORS) => "GetBucketCors",
        (_, Action::PutBucketCORS) => "PutBucketCors",
        (_, Action::ListTagsForResource) => "GetBucketTagging",
        (_, Action::TagResource | Action::UntagResource) => "PutBucketTagging",
        (_, action) if reads_access_settings(action) => "GetBucketPolicy",
        (_, action) if changes_acl(action) || changes_other_settings(action) => "PutBucketPolicy",
        (_, action) => action.name(),
    };
    Some(Cow::Owned(format!("s3:{name}")))
}

fn reads_access_settings(action: Action) -> bool {
    matches!(
        action,
        Action::GetBucketAcl
            | Action::GetObjectAcl
            | Action::GetObjectVersionAcl
            | Action::GetAccelerateConfiguration
            | Action::GetBucketLogging
            | Action::GetBucketOwnershipControls
            | Action::GetBucketPublicAccessBlock
            | Action::GetBucketRequestPayment
            | Action::GetBucketWebsite
    )
}

fn changes_acl(action: Action) -> bool {
    matches!(action, Action::PutBucketAcl | Action::PutObjectAcl | Action::PutObjectVersionAcl)
}

/// Returns whether the action changes a setting that MinIO does not have.
fn changes_other_settings(action: Action) -> bool {
    matches!(
        action,
        Action::DeleteBucketWebsite
            | Action::PutAccelerateConfiguration
            | Action::PutBucketLogging
            | Action::PutBucketOwnershipControls
            | Action::PutBucketPublicAccessBlock
            | Action::PutBucketRequestPayment
            | Action::PutBucketWebsite
    )
}

/// Returns whether the resource is the bucket, even if the request names an object.
pub(super) fn is_decided_by_bucket(action: Action) -> bool {
    reads_access_settings(action) || changes_acl(action)
}

/// Returns whether no bucket policy can give the action to anonymous callers. Logs and replication reach other buckets.
pub(super) fn needs_signature(action: Action) -> bool {
    changes_other_settings(action) || matches!(action, Action::PutReplicationConfiguration | Action::RenameObject)
}
