//! JSON messages of the admin API, shared by the server and the command line.
//! Invariant: fields are added, never renamed; unknown fields of a request are refused.
//!
//! The comments on types and fields are shown to users in docs/reference/admin-api.md, and the web page's types are
//! generated from the schemas. So mark each field of a response that is an `Option` or has a `#[serde(default)]` with
//! `#[schema(required)]`, because the server always sends it. Each request is followed by its entry for the audit log.

pub mod backup;
mod cluster;
mod etag;
pub mod history;
pub mod hosts;
mod key_range;
pub mod ldap;
pub mod lost;
pub mod mail;
pub mod minio_rights;
mod mirror;
mod rate_limit;
mod region;
mod remote;
pub mod second_factor;
mod setup;
mod source;
pub mod space;
mod status;
mod storage_class;
mod team;
mod tier;

use std::collections::BTreeMap;

use onggi_formats::reason::Message;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

pub use cluster::{
    ClusterGroup, ClusterStatus, Copy, CreateToken, CreatedToken, Moves, Node, Nodes, Token, Tokens, UpdateNode,
};
pub use cluster::{GroupSplit, Inventory, InventoryDisk, OwnersGroup, OwnersGroups, SplitBy, SplitGroup};
pub use etag::{BucketETag, SetBucketETag};
pub use key_range::{GroupKeyRanges, KeyRange, KeyRangeMove, KeyRanges, MergeKeyRanges, SplitKeyRange};
pub use mirror::{Mirror, Mirrors, SetMirror};
pub use rate_limit::{RateLimit, RateLimitKind, RateLimits, SetRateLimit};
pub use region::{
    AccountProblems, Accounts, AccountsDirection, AddRegion, CreateRegionToken, CreatedRegionToken, LeftOut, Region,
    Regions, UpdateRegion,
};
pub use region::{AddNotificationTarget, NotificationTarget, NotificationTargets};
pub use region::{
    CompareOutbox, ComparedOutbox, DeadLetter, DriveProblem, ObjectVersion, Outbox, Outboxes, RegionDrive,
    RegionDrives, Resync, SendAgain, SentAgain,
};
pub use remote::{AddRemote, Remote, RemoteList, UpdateRemote};
pub use setup::{AppliedSetup, ApplySetup};
pub use source::{BucketSource, FetchKeys, FetchedKeys, SetSource, SourceState};
pub use status::{Chunks, DiskState, Group, LocalDisk, MirrorState, Repair, Safety, Scrub, Status, Sweep};
pub use status::{describe_losses, describe_survival};
pub use storage_class::SetBucketClass;
pub use team::{AddTeamMember, CreateTeam, Team, TeamMember, TeamMembers, Teams};
pub use tier::{SetTier, TierBucket, TierInfo, TierList, TierScan};

/// A new user.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateUser {
    /// The name with which the user signs in.
    pub name: String,
    /// Whether the user may use the admin API. Default: false.
    #[serde(default)]
    pub admin: bool,
    /// The most bytes that the user may store. Default: no limit.
    #[serde(default)]
    pub quota_bytes: Option<u64>,
    /// The password for the web page and the drive. Without a password, the user cannot sign in there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

audited!(CreateUser { shown: [name, admin, quota_bytes], secret: [password] });

/// Changes to a user. Fields that are left out stay unchanged.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateUser {
    /// Whether the user may sign in and use access keys.
    #[serde(default)]
    pub enabled: Option<bool>,
    /// The new quota. It cannot be combined with `remove_quota`.
    #[serde(default)]
    pub quota_bytes: Option<u64>,
    /// Whether to remove the quota.
    #[serde(default)]
    pub remove_quota: bool,
    /// The new password. Setting it ends all sessions and app passwords of the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

audited!(UpdateUser { shown: [enabled, quota_bytes, remove_quota], secret: [password] });

/// A user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct User {
    pub id: u64,
    pub name: String,
    /// Whether the user may use the admin API.
    pub admin: bool,
    /// Whether the user may sign in and use access keys.
    pub enabled: bool,
    /// The most bytes that the user may store, or null if there is no limit.
    #[schema(required)]
    pub quota_bytes: Option<u64>,
    pub created_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Users {
    pub users: Vec<User>,
}

/// The result of confirming a clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfirmedClock {
    /// The time of the machine's clock, which the machine trusts from then on.
    pub time_ms: u64,
}

/// A request to move a user's files to another drive, and then to delete the user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HandOver {
    /// The name of the user or team space that receives the files.
    pub to: String,
}

audited!(HandOver { shown: [to] });

/// The progress of moving a user's files to another drive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Handover {
    /// The folder that receives the files, in the drive of the new owner.
    pub folder: String,
    /// The number of files to move.
    pub files: u64,
    /// The number of files that have been moved.
    pub files_done: u64,
    /// The size of the files to move.
    pub bytes: u64,
    /// The size of the files that have been moved.
    pub bytes_done: u64,
    /// Whether all files were moved and the user was deleted.
    pub done: bool,
    /// Why the handover failed, or null. After a failure, the user is disabled and still has all files.
    #[schema(required)]
    pub problem: Option<String>,
    /// The `problem` with its reason, by which clients translate it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem_detail: Option<Message>,
}

/// A new access key. Without limits, the key has all rights of its user.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateKey {
    /// A note on what the key is for.
    #[serde(default)]
    pub description: String,
    /// Limits the key to these buckets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub buckets: Vec<String>,
    /// Limits the key to objects whose names begin with this prefix.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    /// Limits the key to reading.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// A policy document in JSON, as an alternative to `buckets`, `prefix` and `read_only`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// When the key stops working. Default: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// The IAM user to which the key belongs. The policies of that IAM user also limit the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iam_user: Option<String>,
    /// A key that programs already use, which is imported. Default: a new key is generated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub existing: Option<ExistingKey>,
    /// Creates the key disabled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
}

audited!(CreateKey {
    shown: [description, buckets, prefix, read_only, policy, expires_ms, iam_user, disabled],
    secret: [existing]
});

/// An access key that was created elsewhere.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ExistingKey {
    pub access_key: String,
    pub secret_key: String,
}

/// A new access key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedKey {
    /// The name of the key's user.
    pub user: String,
    pub access_key: String,
    /// The secret key, which appears in this response only.
    pub secret_key: String,
}

/// A change to an access key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateKey {
    /// Whether the key is accepted.
    pub enabled: bool,
}

audited!(UpdateKey { shown: [enabled] });

/// An access key, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Key {
    pub access_key: String,
    /// Whether the key is accepted.
    pub enabled: bool,
    /// A note on what the key is for.
    pub description: String,
    pub created_ms: u64,
    /// The rights of a limited key, as a policy document in JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub policy: Option<String>,
    /// The IAM user to which the key belongs, and whose policies apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub iam_user: Option<String>,
    /// When the key stops working.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expires_ms: Option<u64>,
    /// The administrator who made the key for its user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub made_by: Option<String>,
}

/// A request to change the master key.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeMasterKey {
    /// The new master key, as 64 hex digits.
    pub key: String,
}

audited!(ChangeMasterKey { shown: [], secret: [key] });

/// The state of the master key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MasterKeyState {
    /// The number of master keys that the cluster had before the newest key.
    pub earlier_keys: usize,
    /// Whether a change of the key has begun and is not finished.
    pub changing: bool,
}

/// The access keys of a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Keys {
    /// The name of the user.
    pub user: String,
    pub keys: Vec<Key>,
}

/// A new bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateBucket {
    pub name: String,
    /// The name of the user who owns the bucket.
    pub owner: String,
    /// The location that GetBucketLocation returns. Default: the S3 region of the machine.
    #[serde(default)]
    pub location: String,
    /// Whether the bucket has Object Lock. Default: false.
    #[serde(default)]
    pub object_lock: bool,
}

audited!(CreateBucket { shown: [name, owner, location, object_lock] });

/// A bucket, with its size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Bucket {
    pub name: String,
    /// The name of the user who owns the bucket.
    pub owner: String,
    pub created_ms: u64,
    /// One of `off`, `enabled` and `suspended`, or `revisions` if the bucket is a drive.
    pub versioning: String,
    /// The number of objects whose latest version is not a delete marker.
    pub objects: u64,
    /// The number of versions, including the latest versions but not delete markers.
    pub versions: u64,
    /// The number of delete markers.
    pub delete_markers: u64,
    /// The number of multipart uploads in progress.
    pub uploads: u64,
    /// The size of all versions and of all uploads in progress, which counts towards the quota.
    pub bytes: u64,
    /// The most bytes that the bucket may hold, or null if there is no limit.
    #[serde(default)]
    #[schema(required)]
    pub quota_bytes: Option<u64>,
    /// The growth in the last 30 days, which is negative if the bucket shrank. It is 0 except in the list of buckets.
    #[serde(default)]
    #[schema(required)]
    pub growth_bytes: i64,
    /// The ETags of new objects.
    #[serde(default)]
    #[schema(required)]
    pub etag: BucketETag,
    /// The storage class of new objects whose request names none.
    #[serde(default)]
    #[schema(required)]
    pub storage_class: String,
}

/// A change to a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateBucket {
    /// The new quota, or null to remove the quota. The field is required, so that an empty request does not remove the
    /// quota.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub quota_bytes: Option<u64>,
}

audited!(UpdateBucket { shown: [quota_bytes] });

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Buckets {
    pub buckets: Vec<Bucket>,
}

/// The body of an error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Failure {
    pub error: FailureDetail,
}

/// The cause of an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FailureDetail {
    /// A code for programs, such as `NotFound`.
    pub code: String,
    /// An explanation for people.
    pub message: String,
    /// A more specific code, such as `team_full`, by which clients translate the message. Not every error has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The values that the message names, such as `max`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub arguments: BTreeMap<String, serde_json::Value>,
}

/// A new encryption key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateEncryptionKey {
    /// The name of the key: 1 to 128 letters, digits, `-` or `_`.
    pub name: String,
    /// The only user whose buckets may use the key. Default: every user.
    #[serde(default)]
    pub user: Option<String>,
    /// The key in Vault's transit engine that wraps this key. Default: the master key wraps this key.
    #[serde(default)]
    pub vault_key: Option<String>,
}

audited!(CreateEncryptionKey { shown: [name, user, vault_key] });

/// A change to an encryption key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateEncryptionKey {
    /// Whether the key may be used.
    pub enabled: bool,
}

audited!(UpdateEncryptionKey { shown: [enabled] });

/// An encryption key, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EncryptionKey {
    pub name: String,
    /// Whether the key may be used.
    pub enabled: bool,
    /// The only user whose buckets may use the key, or null for every user. If that user was deleted, this is the
    /// account number.
    #[schema(required)]
    pub user: Option<String>,
    /// The key in Vault's transit engine that wraps this key, or null if the master key wraps this key.
    #[schema(required)]
    pub vault_key: Option<String>,
    /// The number of versions of the key. Each rotation adds a version.
    pub versions: usize,
    pub created_ms: u64,
    pub rotated_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EncryptionKeys {
    pub keys: Vec<EncryptionKey>,
}
