//! Messages about other regions.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateRegionToken {
    /// How long the token is valid. Default: one hour.
    #[serde(default)]
    pub lifetime_seconds: Option<u64>,
}

/// The token appears in this response only.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedRegionToken {
    pub id: String,
    pub token: String,
    pub expires_ms: u64,
    /// Web address of the responding node.
    pub url: String,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddRegion {
    /// Name of the other region in the rules of this cluster.
    pub name: String,
    /// URLs of the form `https://HOST:PORT`.
    pub urls: Vec<String>,
    pub token: String,
    /// Name of this cluster in the other region. Default: its own name.
    #[serde(default)]
    pub own_name: Option<String>,
    /// URLs at which the other region reaches this cluster. Default: the web addresses of its nodes.
    #[serde(default)]
    pub reachable_at: Vec<String>,
}

/// Fields that are not set stay unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpdateRegion {
    #[serde(default)]
    pub paused: Option<bool>,
    #[serde(default)]
    pub bytes_per_second: Option<u64>,
    #[serde(default)]
    pub remove_limit: bool,
    /// The direction in which accounts are mirrored. Sending the current value again starts a full comparison.
    #[serde(default)]
    pub accounts: Option<AccountsDirection>,
}

/// Direction in which users, their access keys and the settings of their buckets are mirrored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccountsDirection {
    #[default]
    None,
    Send,
    Take,
    Both,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Region {
    pub name: String,
    /// ID of the cluster.
    pub cluster: String,
    pub urls: Vec<String>,
    pub paused: bool,
    /// Limit for all nodes together.
    pub bytes_per_second: Option<u64>,
    pub added_ms: u64,
    /// Whether the region responded to a request of this node just now.
    pub reached: bool,
    /// Why the region cannot be reached.
    pub problem: Option<String>,
    #[serde(default)]
    pub accounts: Accounts,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accounts {
    pub way: AccountsDirection,
    /// Whether the region has received all changes to the users of this cluster.
    pub in_step: bool,
    /// Why the region refuses users.
    pub problem: Option<String>,
    /// Users that the region did not accept, or not with all keys; at most the first hundred.
    pub left_out: Vec<LeftOut>,
    pub left_out_count: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftOut {
    pub user: String,
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Regions {
    pub regions: Vec<Region>,
}

// Messages about outboxes: what buckets still have to send to their replication destinations.

/// State of one replication rule of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outbox {
    pub owner: String,
    pub bucket: String,
    #[serde(default)]
    pub rule: String,
    /// IDs of the bucket and the rule in the labels of metrics.
    #[serde(default)]
    pub bucket_number: String,
    #[serde(default)]
    pub rule_number: u32,
    /// Empty: the destination is a bucket of this cluster.
    pub region: String,
    pub destination: String,
    pub versions_behind: u64,
    /// The largest value of `versions_behind` since the destination was last up to date.
    #[serde(default)]
    pub versions_behind_max: u64,
    pub bytes_behind: u64,
    /// Age of the oldest change that the destination lacks. 0: it is up to date.
    pub lag_seconds: u64,
    /// Why the destination refuses objects. Empty: it accepts them.
    pub refusal: String,
    /// Why the destination is not known to be up to date, although nothing waits for it. Otherwise empty.
    #[serde(default)]
    pub unverified: String,
    /// Why the destination does not have the bucket's policy, and what applies there instead. Otherwise empty.
    #[serde(default)]
    pub policy_problem: String,
    /// Progress of sending versions older than the rules. Null: no resync is running.
    pub resync: Option<Resync>,
    pub dead_letters: u64,
    /// The oldest dead letters.
    pub letters: Vec<DeadLetter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resync {
    pub begun_ms: u64,
    pub versions_seen: u64,
    pub versions: u64,
    /// The resync began by itself, because the destination was deleted or rolled back.
    #[serde(default)]
    pub is_repair: bool,
}

/// A version that failed permanently and is not retried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetter {
    pub key: String,
    pub version_id: String,
    pub reason: String,
    pub given_up_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outboxes {
    pub outboxes: Vec<Outbox>,
    #[serde(default)]
    pub drives: RegionDrives,
    /// Regions that do not accept all users of this cluster.
    #[serde(default)]
    pub accounts: Vec<AccountProblems>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountProblems {
    pub region: String,
    #[serde(flatten)]
    pub accounts: Accounts,
}

/// Drives that are mirrored to other regions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionDrives {
    /// Number of drives that are up to date.
    pub in_step: u64,
    pub behind: Vec<RegionDrive>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionDrive {
    pub user: String,
    pub region: String,
    /// Why the drive cannot be mirrored at all. Otherwise empty.
    #[serde(default)]
    pub refusal: String,
    /// Files that cannot be mirrored, at most the first thousand.
    pub problems: Vec<DriveProblem>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriveProblem {
    /// Path in this region. Empty: the file exists in the other region only.
    pub path: String,
    pub reason: String,
}

/// Sends versions of a bucket again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SendAgain {
    /// Limits the request to this region. Empty: destinations in this cluster. Default: all destinations.
    #[serde(default)]
    pub region: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentAgain {
    pub destinations: usize,
}

/// Requests one page of the comparison of a bucket with one of its destinations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompareOutbox {
    pub region: String,
    pub destination: String,
    /// `next` of the previous page. Default: the beginning.
    #[serde(default)]
    pub after: Option<ObjectVersion>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectVersion {
    pub key: String,
    pub version_id: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComparedOutbox {
    /// Versions of the bucket that were compared.
    pub versions_seen: u64,
    /// Versions that the rules replicate but the destination lacks.
    pub missing: Vec<ObjectVersion>,
    /// Versions that only the destination has.
    pub extra: Vec<ObjectVersion>,
    /// Versions whose size or ETag differs at the destination, or whose tags are older there.
    pub different: Vec<ObjectVersion>,
    /// Start of the next page. Null: this was the last one.
    pub next: Option<ObjectVersion>,
}

/// Adds a notification target. An existing target of the same name gets the new address and token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddNotificationTarget {
    pub name: String,
    pub url: String,
    /// Bearer token that is sent to the target.
    #[serde(default)]
    pub token: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotificationTargets {
    pub targets: Vec<NotificationTarget>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotificationTarget {
    pub name: String,
    /// ARN that refers to the target in the notification rules of buckets.
    pub arn: String,
    pub url: String,
    /// Events that are still to be delivered.
    pub waiting: u64,
    /// Events that were discarded because too many were waiting.
    pub dropped: u64,
    /// Why events are not delivered, or not all of them.
    pub problem: Option<String>,
}
