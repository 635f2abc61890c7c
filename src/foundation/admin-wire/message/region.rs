//! Messages about other regions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::{Audited, Details, Showable, audited, redacted, shown, url_host};

/// A request for a region token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateRegionToken {
    /// How long the token is valid, at most 7 days. Default: one hour.
    #[serde(default)]
    pub lifetime_seconds: Option<u64>,
}

audited!(CreateRegionToken { shown: [lifetime_seconds] });

/// A new region token, with which another cluster connects to this cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedRegionToken {
    pub id: String,
    /// The token, which appears in this response only.
    pub token: String,
    pub expires_ms: u64,
    /// The web address of the responding machine.
    pub url: String,
}

/// Another cluster to connect to.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddRegion {
    /// The name of the other region in the replication rules of this cluster.
    pub name: String,
    /// The web addresses of the other region, in the form `https://HOST:PORT`.
    pub urls: Vec<String>,
    /// A region token that the other region has created.
    pub token: String,
    /// The name of this cluster in the other region. Default: the name of this cluster.
    #[serde(default)]
    pub own_name: Option<String>,
    /// The URLs at which the other region reaches this cluster. Default: the web addresses of this cluster's machines.
    #[serde(default)]
    pub reachable_at: Vec<String>,
}

impl Audited for AddRegion {
    fn audit_details(&self) -> Details {
        let Self { name, urls, token, own_name, reachable_at } = self;
        let hosts = |urls: &[String]| urls.iter().map(|url| url_host(url)).collect();
        vec![
            ("name", shown(name)),
            ("hosts", hosts(urls)),
            ("token", redacted(token)),
            ("own_name", shown(own_name)),
            ("own_hosts", hosts(reachable_at)),
        ]
    }
}

/// Changes to a region. Fields that are left out stay unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateRegion {
    /// Whether replication to the region is paused.
    #[serde(default)]
    pub paused: Option<bool>,
    /// The bandwidth limit for all machines together, at least 65536.
    #[serde(default)]
    pub bytes_per_second: Option<u64>,
    /// Whether to remove the bandwidth limit.
    #[serde(default)]
    pub remove_limit: bool,
    /// The direction in which accounts are mirrored. Sending the current value again starts a full comparison.
    #[serde(default)]
    pub accounts: Option<AccountsDirection>,
}

audited!(UpdateRegion { shown: [paused, bytes_per_second, remove_limit, accounts] });

/// The direction in which users, their access keys and the settings of their buckets are mirrored. `send` is from this
/// cluster to the other region, and `take` is the reverse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum AccountsDirection {
    #[default]
    None,
    Send,
    Take,
    Both,
}

impl Showable for AccountsDirection {}

/// Another cluster that is connected to this cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Region {
    pub name: String,
    /// The ID of the other cluster.
    pub cluster: String,
    /// The web addresses of the region.
    pub urls: Vec<String>,
    /// Whether replication to the region is paused.
    pub paused: bool,
    /// The bandwidth limit for all machines together, or null if there is no limit.
    #[schema(required)]
    pub bytes_per_second: Option<u64>,
    pub added_ms: u64,
    /// Whether the region has just answered a request of the responding machine.
    pub reached: bool,
    /// Why the region cannot be reached, or null.
    #[schema(required)]
    pub problem: Option<String>,
    #[serde(default)]
    #[schema(required)]
    pub accounts: Accounts,
}

/// The state of mirroring users to a region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Accounts {
    pub way: AccountsDirection,
    /// Whether the region has received all changes to the users of this cluster.
    pub in_step: bool,
    /// Why the region refuses users, or null.
    #[schema(required)]
    pub problem: Option<String>,
    /// The first 100 users that the region did not accept, or did not accept with all keys.
    pub left_out: Vec<LeftOut>,
    /// The number of all users that were left out.
    pub left_out_count: u64,
}

/// A user that a region did not accept completely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeftOut {
    pub user: String,
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Regions {
    pub regions: Vec<Region>,
}

// Messages about outboxes: what buckets still have to send to their replication destinations.

/// The state of one replication rule of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Outbox {
    /// The name of the user who owns the bucket.
    pub owner: String,
    /// The name of the source bucket.
    pub bucket: String,
    /// The ID of the rule in the bucket's replication configuration.
    #[serde(default)]
    #[schema(required)]
    pub rule: String,
    /// The number of the bucket in the labels of metrics.
    #[serde(default)]
    #[schema(required)]
    pub bucket_number: String,
    /// The number of the rule in the labels of metrics.
    #[serde(default)]
    #[schema(required)]
    pub rule_number: u32,
    /// The region of the destination. It is empty if the destination is a bucket of this cluster, and
    /// `remote:NAME` for a mirror.
    pub region: String,
    /// The name of the destination bucket. It is empty for a mirror.
    pub destination: String,
    /// The name of the remote, or null if the destination is no mirror.
    #[serde(default)]
    #[schema(required)]
    pub remote: Option<String>,
    /// The number of versions that wait to be sent. A mirror gets only the latest version of a key, or its delete.
    pub versions_behind: u64,
    /// The largest value of `versions_behind` since the destination was last up to date.
    #[serde(default)]
    #[schema(required)]
    pub versions_behind_max: u64,
    /// The size of the versions that wait to be sent.
    pub bytes_behind: u64,
    /// The age of the oldest change that the destination lacks, or 0 if the destination is up to date.
    pub lag_seconds: u64,
    /// Why the destination refuses objects. It is empty if the destination accepts them.
    pub refusal: String,
    /// Why the destination is not known to be up to date, although nothing waits to be sent. It is empty otherwise.
    #[serde(default)]
    #[schema(required)]
    pub unverified: String,
    /// Why the destination does not have the bucket's policy, and what applies there instead. It is empty otherwise.
    #[serde(default)]
    #[schema(required)]
    pub policy_problem: String,
    /// The progress of sending versions that are older than the rule, or null if no resync is running.
    #[schema(required)]
    pub resync: Option<Resync>,
    /// The number of versions that failed permanently.
    pub dead_letters: u64,
    /// The oldest of the versions that failed permanently.
    pub letters: Vec<DeadLetter>,
}

/// The progress of sending all versions of a bucket again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Resync {
    pub begun_ms: u64,
    /// The number of versions that the resync has visited.
    pub versions_seen: u64,
    /// The number of versions in the bucket.
    pub versions: u64,
    /// Whether the resync began by itself, because the destination was deleted or rolled back.
    #[serde(default)]
    #[schema(required)]
    pub is_repair: bool,
}

/// A version that failed permanently and is not retried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeadLetter {
    pub key: String,
    pub version_id: String,
    pub reason: String,
    pub given_up_ms: u64,
}

/// Everything that waits to be replicated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Outboxes {
    pub outboxes: Vec<Outbox>,
    #[serde(default)]
    #[schema(required)]
    pub drives: RegionDrives,
    /// The regions that do not accept all users of this cluster.
    #[serde(default)]
    #[schema(required)]
    pub accounts: Vec<AccountProblems>,
}

/// A region that does not accept all users of this cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccountProblems {
    pub region: String,
    #[serde(flatten)]
    pub accounts: Accounts,
}

/// The drives that are mirrored to other regions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegionDrives {
    /// The number of drives that are up to date.
    pub in_step: u64,
    /// The drives that are not up to date.
    pub behind: Vec<RegionDrive>,
}

/// A drive that is not up to date in a region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegionDrive {
    /// The name of the drive's owner.
    pub user: String,
    pub region: String,
    /// Why the drive cannot be mirrored at all. It is empty otherwise.
    #[serde(default)]
    #[schema(required)]
    pub refusal: String,
    /// The first 1000 files that cannot be mirrored.
    pub problems: Vec<DriveProblem>,
}

/// A file that cannot be mirrored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DriveProblem {
    /// The path in this region. It is empty if the file exists only in the other region.
    pub path: String,
    pub reason: String,
}

/// A request to send versions of a bucket again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SendAgain {
    /// Limits the request to the destinations in this region. An empty name means this cluster. Default: all
    /// destinations.
    #[serde(default)]
    pub region: Option<String>,
    /// Whether mirrors also replace or delete the objects that are newer than those of the bucket.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace_newer: bool,
}

audited!(SendAgain { shown: [region, replace_newer] });

/// The result of a request to send versions again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SentAgain {
    /// The number of destinations that the request applies to.
    pub destinations: usize,
}

/// A request for one page of the comparison of a bucket with one of its destinations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CompareOutbox {
    /// The region of the destination. An empty name means this cluster.
    pub region: String,
    /// The name of the destination bucket.
    pub destination: String,
    /// The `next` of the previous page. Default: the first page.
    #[serde(default)]
    pub after: Option<ObjectVersion>,
}

/// A comparison changes nothing.
impl Audited for CompareOutbox {
    fn audit_details(&self) -> Details {
        Vec::new()
    }
}

/// One version of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ObjectVersion {
    pub key: String,
    pub version_id: String,
}

/// One page of the comparison of a bucket with one of its destinations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ComparedOutbox {
    /// The number of the bucket's versions that were compared.
    pub versions_seen: u64,
    /// The versions that the rules replicate but the destination lacks.
    pub missing: Vec<ObjectVersion>,
    /// The versions that only the destination has.
    pub extra: Vec<ObjectVersion>,
    /// The versions whose size or ETag differs at the destination, or whose tags are older there.
    pub different: Vec<ObjectVersion>,
    /// The versions in whose place a mirror has a newer object, as after the restore of a backup.
    #[serde(default)]
    #[schema(required)]
    pub newer: Vec<ObjectVersion>,
    /// The value to send as `after` for the next page, or null if this page is the last.
    #[schema(required)]
    pub next: Option<ObjectVersion>,
}

/// A webhook or a broker that receives the events of buckets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddNotificationTarget {
    /// The name of the target: 1 to 64 letters, digits, `-` or `_`.
    pub name: String,
    /// The URL to which events are sent. Its scheme is `http` or `https` for a webhook. For a broker, it is `amqp`,
    /// `amqps`, `kafka`, `kafka+tls`, `mqtt`, `mqtts`, `nats`, `nats+tls`, `redis` or `rediss`.
    pub url: String,
    /// A bearer token that is sent with each event, or the token for NATS.
    #[serde(default)]
    pub token: Option<String>,
    /// The options of a broker, such as `topic`, `username` and `password`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
}

impl Audited for AddNotificationTarget {
    fn audit_details(&self) -> Details {
        let Self { name, url, token, options } = self;
        let mut details = vec![("name", shown(name)), ("host", shown(&url_host(url))), ("token", redacted(token))];
        if !options.is_empty() {
            details.push(("options", shown(&options.keys().cloned().collect::<Vec<_>>())));
        }
        details
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NotificationTargets {
    pub targets: Vec<NotificationTarget>,
}

/// A webhook or a broker that receives the events of buckets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NotificationTarget {
    pub name: String,
    /// The name of a webhook, or `NAME:KIND` for a broker. Targets of different kinds can have the same name.
    #[serde(default)]
    #[schema(required)]
    pub id: String,
    /// `webhook`, `amqp`, `kafka`, `mqtt`, `nats` or `redis`.
    #[serde(default)]
    #[schema(required)]
    pub kind: String,
    /// The options of a broker, without secrets and certificates.
    #[serde(default)]
    #[schema(required)]
    pub options: BTreeMap<String, String>,
    /// The ARN that refers to the target in the notification rules of buckets.
    pub arn: String,
    pub url: String,
    /// The number of events that are still to be delivered.
    pub waiting: u64,
    /// The number of events that were discarded because too many were waiting.
    pub dropped: u64,
    /// Why some or all events are not delivered, or null.
    #[schema(required)]
    pub problem: Option<String>,
}
