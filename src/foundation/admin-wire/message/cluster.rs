//! Messages about the cluster: disks, join tokens, placement of groups.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::{Showable, audited};
use crate::message::GroupKeyRanges;

/// A request for a join token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    /// How long the token is valid, at most 7 days. Default: one hour.
    #[serde(default)]
    pub lifetime_seconds: Option<u64>,
    /// The zone of the machine that joins with the token.
    #[serde(default)]
    pub zone: Option<String>,
}

audited!(CreateToken { shown: [lifetime_seconds, zone] });

/// A new join token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedToken {
    /// The ID with which the token is listed and revoked.
    pub id: String,
    /// The value for `--join-token`, which appears in this response only.
    pub token: String,
    pub expires_ms: u64,
    /// The zone of the machine that joins with the token.
    #[schema(required)]
    pub zone: Option<String>,
    /// The value for `--join`: the peer address of the responding machine.
    pub join: String,
}

/// A join token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Token {
    pub id: String,
    /// One of `unused`, `used` and `expired`.
    pub state: String,
    pub created_ms: u64,
    pub expires_ms: u64,
    /// The zone of the machine that joins with the token.
    #[schema(required)]
    pub zone: Option<String>,
    /// The ID of the disk that joined with the token, or null.
    #[schema(required)]
    pub used_by: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tokens {
    pub tokens: Vec<Token>,
}

/// Changes to a disk. Fields that are left out stay unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateNode {
    /// The failure domain, such as a rack or a room.
    #[serde(default)]
    pub zone: Option<String>,
    /// The disk's relative share of the data, from 0 to 10000. The normal weight is 100.
    #[serde(default)]
    pub weight: Option<u32>,
    /// One of `active`, `draining` and `removed`.
    #[serde(default)]
    pub state: Option<String>,
    /// Whether to change all disks of this disk's machine. Either all disks change, or none does.
    #[serde(default)]
    pub whole_host: bool,
}

audited!(UpdateNode { shown: [zone, weight, state, whole_host] });

/// One disk of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// The ID of the disk.
    pub id: u64,
    /// The ID of the machine that has the disk.
    pub host: u64,
    /// One of `active`, `draining` and `removed`.
    pub state: String,
    /// Whether the responding machine can reach the disk.
    pub up: bool,
    /// The failure domain, such as a rack or a room.
    pub zone: String,
    /// The disk's relative share of the data. The normal weight is 100.
    pub weight: u32,
    /// The release of Onggi on the disk's machine.
    pub release: String,
    /// How far the clock of the disk's machine is ahead of the responding machine's clock, or null if that is not
    /// known. Only `GET /cluster` reports it.
    #[serde(default)]
    #[schema(required)]
    pub clock_ahead_ms: Option<i64>,
    /// The address at which other machines reach the disk's machine.
    pub peer_address: String,
    /// The address of the machine's web port.
    pub web_address: String,
    /// The address of the machine's S3 port.
    pub s3_address: String,
    /// The identity that is stored in the data directory, in hex digits.
    pub drive: String,
    pub joined_ms: u64,
    /// The number of groups that have a replica on the disk.
    pub groups: u64,
    /// The number of volumes that have data on the disk, or are being copied to it.
    #[serde(default)]
    #[schema(required)]
    pub volumes: u64,
    /// The number of groups that are getting a replica on the disk.
    pub groups_to_come: u64,
    /// The number of groups whose replica is leaving the disk.
    pub groups_to_go: u64,
    /// The bytes that the disk still has to fetch for new replicas, or null if they are not known yet.
    #[serde(default)]
    #[schema(required)]
    pub bytes_to_come: Option<u64>,
    /// The bytes that other disks still have to fetch before replicas can leave this disk, or null if they are not
    /// known yet.
    #[serde(default)]
    #[schema(required)]
    pub bytes_to_go: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Nodes {
    pub nodes: Vec<Node>,
}

/// The disks and settings from which `onggi admin plan` computes the effect of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Inventory {
    /// The disks that are meant to hold data. Disks that are drained or removed are left out.
    pub disks: Vec<InventoryDisk>,
    /// An estimate of the bytes that users have stored, without copies and parity.
    pub stored_bytes: u64,
    /// The setting `storage.code` of the responding machine.
    pub code: String,
    /// The setting `storage.failures_to_tolerate` of the responding machine.
    pub failures_to_tolerate: String,
    /// The rate at which each disk repairs data while the cluster serves clients.
    pub repair_bytes_per_second: u64,
    /// Whether the data is stored on several machines.
    #[serde(default)]
    #[schema(required)]
    pub spans_hosts: bool,
}

/// The place and the size of one disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InventoryDisk {
    /// The ID of the disk.
    pub id: u64,
    /// The ID of the machine that has the disk.
    pub host: u64,
    /// The zone of the machine.
    pub zone: String,
    /// The kind of disk: `hdd`, `ssd`, `metadata` or `unknown`.
    pub kind: String,
    /// The space for objects, used or free. It is null if the disk is down.
    #[schema(required)]
    pub bytes: Option<u64>,
}

/// The disks and groups of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterStatus {
    /// The name of the cluster.
    pub name: String,
    /// Why the responding machine does not accept requests, one sentence each.
    #[serde(default)]
    #[schema(required)]
    pub problems: Vec<String>,
    /// Whether this is only the last known state, because the system group has no quorum.
    #[serde(default)]
    #[schema(required)]
    pub outdated: bool,
    /// The disks.
    pub nodes: Vec<Node>,
    /// The groups. Group 0 is the system group.
    pub groups: Vec<ClusterGroup>,
    pub moves: Moves,
}

/// The placement of a group's replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterGroup {
    pub id: u32,
    /// The IDs of the disks that hold a replica.
    pub voters: Vec<u64>,
    /// The IDs of the disks that should hold a replica.
    pub target: Vec<u64>,
    /// Whether replicas are being moved to other disks.
    pub moving: bool,
    /// The number of replicas on disks that are up.
    pub up: u64,
    /// Whether a majority of the replicas is on disks that are up.
    pub available: bool,
    /// The replicas that are being copied, or wait to be copied.
    #[serde(default)]
    #[schema(required)]
    pub copies: Vec<Copy>,
}

/// An incomplete replica of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Copy {
    /// The ID of the disk that receives the replica.
    pub node: u64,
    /// The size of the replica, or null if it is not known yet.
    #[schema(required)]
    pub bytes: Option<u64>,
    /// The bytes that are still to be copied, or null if they are not known yet.
    #[schema(required)]
    pub bytes_left: Option<u64>,
}

/// The data that is being moved to other disks, or waits to be moved.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Moves {
    /// The number of groups that still have to move.
    pub groups_left: u64,
    /// The number of volumes that are being copied to other disks.
    #[serde(default)]
    #[schema(required)]
    pub volumes_left: u64,
    /// How many more disks or machines must be up before all volumes can leave the disks that are lost or drained.
    #[serde(default)]
    #[schema(required)]
    pub disks_missing: u64,
    /// The bytes that are still to be moved, or null if they are not known yet.
    #[schema(required)]
    pub bytes_left: Option<u64>,
    /// An estimate of the time until all moves end, or null if it is not known yet.
    #[schema(required)]
    pub seconds_left: Option<u64>,
    /// The size of all incomplete replicas, or null if it is not known yet.
    #[serde(default)]
    #[schema(required)]
    pub bytes: Option<u64>,
    /// The transfer rate of all disks together.
    #[serde(default)]
    #[schema(required)]
    pub bytes_per_second: u64,
}

// Messages about groups: the range of users that a group is responsible for, and its load.

/// A group that holds the metadata of users and buckets. Its leader and its counts are null if no disk with a replica
/// could be queried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OwnersGroup {
    pub id: u32,
    /// The first owner key of the group's range, as 16 hex digits. An owner key is a hash, which spreads users evenly
    /// over the groups.
    pub first: String,
    /// The last owner key of the group's range, as 16 hex digits.
    pub last: String,
    /// The IDs of the disks that hold a replica.
    pub voters: Vec<u64>,
    /// The IDs of the disks that should hold a replica.
    pub target: Vec<u64>,
    /// The ID of the disk that leads the group, or null if no leader is known.
    #[schema(required)]
    pub leader: Option<u64>,
    /// The number of users.
    #[schema(required)]
    pub users: Option<u64>,
    /// The number of objects.
    #[schema(required)]
    pub objects: Option<u64>,
    /// The number of object versions, delete markers and uploads.
    #[schema(required)]
    pub entries: Option<u64>,
    /// The stored bytes.
    #[schema(required)]
    pub bytes: Option<u64>,
    /// The number of changes, and of reads for disks without a replica, that the leader served in the last minute. It
    /// is null if the leader could not be queried.
    #[schema(required)]
    pub operations: Option<u64>,
    /// The ID of the new group, if a split is in progress.
    #[schema(required)]
    pub splitting_off: Option<u32>,
    /// The first 100 buckets in the group that have an owner key of their own, in the order of their owner keys. Of
    /// a divided bucket, this is only the key of its home range.
    #[serde(default)]
    #[schema(required)]
    pub spread_buckets: Vec<String>,
    /// The first 100 divided buckets of which the group holds any key ranges.
    #[serde(default)]
    #[schema(required)]
    pub key_ranges: Vec<GroupKeyRanges>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OwnersGroups {
    pub groups: Vec<OwnersGroup>,
}

/// Where to split a group. Send at most one field. By default, the group is split into halves of equal size.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SplitGroup {
    /// The name of the first user or team space of the new group.
    #[serde(default)]
    pub at: Option<String>,
    /// The name of the first bucket of the new group, which must be a spread bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_bucket: Option<String>,
    /// How to find the middle of the group.
    // The field is only sent if it is set, because machines of older releases refuse unknown fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<SplitBy>,
}

audited!(SplitGroup { shown: [at, at_bucket, by] });

/// Whether the halves have equal size, or had equal load in the last minute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum SplitBy {
    /// Split into halves of equal size
    Size,
    /// Split into halves of equal load in the last minute
    Load,
}

impl Showable for SplitBy {}

/// A split that has begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupSplit {
    /// The ID of the group that is being split.
    pub id: u32,
    /// The ID of the new group.
    pub new_group: u32,
}
