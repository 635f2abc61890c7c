//! JSON messages of the admin API, shared by the server and the command line.
//! Invariant: fields are added, never renamed; unknown fields of a request are refused.

pub mod backup;
mod cluster;
pub mod history;
pub mod hosts;
pub mod ldap;
pub mod lost;
pub mod mail;
mod rate_limit;
mod region;
pub mod second_factor;
mod setup;
pub mod space;
mod team;

use serde::{Deserialize, Serialize};

pub use cluster::{
    ClusterGroup, ClusterStatus, Copy, CreateToken, CreatedToken, Moves, Node, Nodes, Token, Tokens, UpdateNode,
};
pub use cluster::{GroupSplit, OwnersGroup, OwnersGroups, SplitBy, SplitGroup};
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
pub use setup::{AppliedSetup, ApplySetup};
pub use team::{AddTeamMember, CreateTeam, Team, TeamMember, TeamMembers, Teams};

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateUser {
    pub name: String,
    #[serde(default)]
    pub admin: bool,
    #[serde(default)]
    pub quota_bytes: Option<u64>,
    /// Password for the drive. Without one, the user cannot sign in there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

/// Fields that are not set stay unchanged.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpdateUser {
    #[serde(default)]
    pub enabled: Option<bool>,
    #[serde(default)]
    pub quota_bytes: Option<u64>,
    #[serde(default)]
    pub remove_quota: bool,
    /// A new password ends all sessions and app passwords of the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub id: u64,
    pub name: String,
    pub admin: bool,
    pub enabled: bool,
    pub quota_bytes: Option<u64>,
    pub created_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Users {
    pub users: Vec<User>,
}

/// The time that the machine trusts from now on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmedClock {
    pub time_ms: u64,
}

/// Moves a user's files to the drive of another user or a team space, then deletes the user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HandOver {
    pub to: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// Destination folder in the drive of the new owner.
    pub folder: String,
    pub files: u64,
    pub files_done: u64,
    pub bytes: u64,
    pub bytes_done: u64,
    /// All files were moved, and the user was deleted.
    pub done: bool,
    /// Why the handover failed. The user is disabled and still has all files.
    pub problem: Option<String>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateKey {
    #[serde(default)]
    pub description: String,
    /// Limits the key to these buckets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub buckets: Vec<String>,
    /// Limits the key to object keys that begin with it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// A policy document, as an alternative to `buckets`, `prefix` and `read_only`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// The key belongs to this IAM user, whose policies limit it, too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iam_user: Option<String>,
    /// Imports a key that programs already use, instead of creating a new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub existing: Option<ExistingKey>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExistingKey {
    pub access_key: String,
    pub secret_key: String,
}

/// The secret key appears in this response only.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedKey {
    pub user: String,
    pub access_key: String,
    pub secret_key: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpdateKey {
    pub enabled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    pub access_key: String,
    pub enabled: bool,
    pub description: String,
    pub created_ms: u64,
    /// The rights of a limited key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// The IAM user that the key belongs to. Its policies apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iam_user: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// The admin who made the key for its user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_by: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeMasterKey {
    /// 64 hex digits.
    pub key: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterKeyState {
    /// How many keys there were before the newest.
    pub earlier_keys: usize,
    /// Whether a change of the key has begun and is not finished.
    pub changing: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    pub user: String,
    pub keys: Vec<Key>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateBucket {
    pub name: String,
    /// Name of the user who owns the bucket.
    pub owner: String,
    /// Location that GetBucketLocation returns. Empty means the node's region.
    #[serde(default)]
    pub location: String,
    #[serde(default)]
    pub object_lock: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bucket {
    pub name: String,
    pub owner: String,
    pub created_ms: u64,
    pub versioning: String,
    pub objects: u64,
    pub versions: u64,
    pub delete_markers: u64,
    pub uploads: u64,
    pub bytes: u64,
    #[serde(default)]
    pub quota_bytes: Option<u64>,
    /// The growth in the last 30 days. It is only filled in when buckets are listed.
    #[serde(default)]
    pub growth_bytes: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpdateBucket {
    /// The new quota, or `null` to remove it. The field is required, so that an empty request does not remove the
    /// quota.
    #[serde(deserialize_with = "Option::deserialize")]
    pub quota_bytes: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Buckets {
    pub buckets: Vec<Bucket>,
}

/// Error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub error: FailureDetail,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureDetail {
    pub code: String,
    pub message: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub version: String,
    pub cluster: String,
    pub node: u64,
    pub uptime_seconds: u64,
    pub ready: bool,
    /// Why the node does not accept requests, one sentence each.
    pub problems: Vec<String>,
    /// Problems that need attention although the node accepts requests, one sentence each.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Disks that are out of service, one sentence each. The node may still be ready.
    #[serde(default)]
    pub failures: Vec<String>,
    /// The first data directory.
    pub data_dir: String,
    /// Sum of all disks.
    pub drive: DiskState,
    /// Raft groups on the disk that responds.
    pub groups: Vec<Group>,
    /// Sum of all disks.
    pub chunks: Chunks,
    #[serde(default)]
    pub drives: Vec<LocalDisk>,
    #[serde(default)]
    pub repair: Repair,
    #[serde(default)]
    pub scrub: Scrub,
    #[serde(default)]
    pub sweep: Sweep,
    /// Repair is paused because too many nodes are down at once. Only the leader of the system group knows this.
    #[serde(default)]
    pub repair_is_held: bool,
    #[serde(default)]
    pub safety: Safety,
    #[serde(default)]
    pub alarms: Vec<hosts::Alarm>,
}

/// How many disks or machines may fail at this moment, whichever they are, with nothing lost and everything still
/// working.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Safety {
    pub disks_may_fail: u64,
    pub hosts_may_fail: u64,
    /// The number of failures that the cluster aims to survive: of machines if there are three or more, and otherwise
    /// of disks. Release 0.2.0 does not report it.
    #[serde(default)]
    pub failures_to_tolerate: u64,
    /// Volumes that are being copied to other disks, and about how many bytes and seconds are left.
    pub volumes_moving: u64,
    pub bytes_moving: u64,
    pub seconds_left: u64,
    /// Volumes that cannot be read, because all of their disks are down.
    pub volumes_away: u64,
    /// The bytes that users can still store in large objects.
    pub room_bytes: u64,
    /// How new large objects are stored, like `2 copies` or `3+2 shards`.
    pub code: String,
}

/// One disk of the responding process, which is a node of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalDisk {
    pub node: u64,
    pub data_dir: String,
    /// The kind of disk: `hdd`, `ssd`, `metadata` or `unknown`. It is empty if an earlier release responds.
    #[serde(default)]
    pub kind: String,
    /// Why the disk is out of service.
    pub failure: Option<String>,
    pub drive: DiskState,
    pub groups: u64,
    pub groups_led: u64,
    pub chunks: Chunks,
}

/// Free disk space. When it runs low, new objects are refused first and deletes last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskState {
    pub free_bytes: u64,
    pub takes_objects: bool,
    pub takes_deletes: bool,
}

/// One Raft group of this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    pub id: u32,
    pub leader: Option<u64>,
    pub term: u64,
    pub applied_index: Option<u64>,
    pub last_log_index: Option<u64>,
    pub failure: Option<String>,
}

/// The chunk store of a disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunks {
    pub extents: u64,
    pub chunks: u64,
    pub live_bytes: u64,
    pub dead_bytes: u64,
    pub damaged_chunks: u64,
}

/// Repair: fetches missing or damaged chunks from other nodes. Counters since the start of the process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repair {
    /// Blobs and chunks waiting to be checked.
    pub queued: u64,
    /// Missing data that the last comparisons of metadata with chunks found and that is not yet fetched.
    pub blobs_left: u64,
    pub bytes_left: u64,
    /// Average over the last few seconds.
    pub bytes_per_second: u64,
    pub repaired_chunks: u64,
    pub repaired_bytes: u64,
    /// Completed comparisons of all records of a group with the local chunks.
    pub passes: u64,
    /// Blobs postponed to the next comparison after repeated failures.
    pub given_up: u64,
    /// Attempts that found no intact copy on any node.
    pub unrepairable: u64,
    /// Replicas that were skipped by writes through this node.
    pub dropped_replicas: u64,
    pub bad_local_reads: u64,
}

/// Sweep: frees chunks that no object references. Counters since the start of the process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sweep {
    pub freed: u64,
    pub orphans: u64,
    pub undecided: u64,
    /// Completed comparisons of all local chunks with the references to them.
    #[serde(default)]
    pub passes: u64,
    /// Blobs waiting for the end of their grace period.
    pub waiting: u64,
}

/// The current or the last scrub, as the sum of all disks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scrub {
    pub running: bool,
    pub started_ms: u64,
    pub finished_ms: u64,
    pub extents_done: u64,
    pub extents_total: u64,
    pub bytes: u64,
    pub errors: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateEncryptionKey {
    pub name: String,
    /// The only user whose buckets may use the key.
    #[serde(default)]
    pub user: Option<String>,
    /// The key in Vault's transit engine that wraps this key, instead of the master key.
    #[serde(default)]
    pub vault_key: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpdateEncryptionKey {
    pub enabled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptionKey {
    pub name: String,
    pub enabled: bool,
    /// The only user whose buckets may use the key. If that user was deleted, this is the account number.
    pub user: Option<String>,
    pub vault_key: Option<String>,
    pub versions: usize,
    pub created_ms: u64,
    pub rotated_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptionKeys {
    pub keys: Vec<EncryptionKey>,
}
