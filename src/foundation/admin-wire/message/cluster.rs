//! Messages about the cluster: nodes, join tokens, placement of groups.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    /// How long the token is valid. Default: one hour.
    #[serde(default)]
    pub lifetime_seconds: Option<u64>,
    #[serde(default)]
    pub zone: Option<String>,
}

/// The token appears in this response only.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedToken {
    pub id: String,
    pub token: String,
    pub expires_ms: u64,
    pub zone: Option<String>,
    /// Peer address of the responding node, which the new node connects to.
    pub join: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub id: String,
    /// `unused`, `used` or `expired`.
    pub state: String,
    pub created_ms: u64,
    pub expires_ms: u64,
    pub zone: Option<String>,
    pub used_by: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tokens {
    pub tokens: Vec<Token>,
}

/// Fields that are not set stay unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpdateNode {
    #[serde(default)]
    pub zone: Option<String>,
    #[serde(default)]
    pub weight: Option<u32>,
    /// `active`, `draining` or `removed`.
    #[serde(default)]
    pub state: Option<String>,
    /// Updates all nodes of the host: either all of them change or none.
    #[serde(default)]
    pub whole_host: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// ID of the node, which is one disk.
    pub id: u64,
    /// The machine that has this disk. The disks of a machine belong to one process. Replicas of a group are on
    /// different machines.
    pub host: u64,
    pub state: String,
    /// Whether the responding node can reach it.
    pub up: bool,
    pub zone: String,
    pub weight: u32,
    pub release: String,
    /// How far its clock is ahead of the responding node's clock. Null: unknown.
    #[serde(default)]
    pub clock_ahead_ms: Option<i64>,
    pub peer_address: String,
    pub web_address: String,
    pub s3_address: String,
    pub drive: String,
    pub joined_ms: u64,
    /// Groups with a replica on this node.
    pub groups: u64,
    /// Volumes that have data on this disk, or are being copied to it.
    #[serde(default)]
    pub volumes: u64,
    /// Groups that are getting a replica on this node.
    pub groups_to_come: u64,
    /// Groups whose replica is leaving this node.
    pub groups_to_go: u64,
    /// Data that this node still has to fetch for new replicas. Null: not known yet.
    #[serde(default)]
    pub bytes_to_come: Option<u64>,
    /// Data that other nodes still have to fetch before replicas can leave this node.
    #[serde(default)]
    pub bytes_to_go: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nodes {
    pub nodes: Vec<Node>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    pub name: String,
    /// Why the responding node does not accept requests, one sentence each.
    #[serde(default)]
    pub problems: Vec<String>,
    /// The system group has no quorum, so this is the last known state.
    #[serde(default)]
    pub outdated: bool,
    pub nodes: Vec<Node>,
    /// 0 is the system group.
    pub groups: Vec<ClusterGroup>,
    pub moves: Moves,
}

/// The nodes that hold a group, and the nodes that should.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterGroup {
    pub id: u32,
    pub voters: Vec<u64>,
    pub target: Vec<u64>,
    pub moving: bool,
    /// Replicas on nodes that are up.
    pub up: u64,
    /// A majority of the replicas is on nodes that are up.
    pub available: bool,
    /// Replicas that are being copied, or waiting to be.
    #[serde(default)]
    pub copies: Vec<Copy>,
}

/// An incomplete replica of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copy {
    pub node: u64,
    /// Size of the replica, and how much of it is still to be copied. Null: not known yet.
    pub bytes: Option<u64>,
    pub bytes_left: Option<u64>,
}

/// Replicas that are being moved or waiting to be.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moves {
    pub groups_left: u64,
    /// Volumes that are being copied to other disks.
    #[serde(default)]
    pub volumes_left: u64,
    /// How many more disks or machines must be up before all volumes can leave the disks that are lost or drained.
    #[serde(default)]
    pub disks_missing: u64,
    /// The data that is still to be moved. Null means not known yet, here and in the following fields.
    pub bytes_left: Option<u64>,
    pub seconds_left: Option<u64>,
    /// Total size of all incomplete replicas.
    #[serde(default)]
    pub bytes: Option<u64>,
    /// Transfer rate of all nodes together.
    #[serde(default)]
    pub bytes_per_second: u64,
}

// Messages about groups: the range of users that a group is responsible for, and its load.

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnersGroup {
    pub id: u32,
    /// Keys of the first and last owner, 16 hex digits each. A key is a hash of the user's ID, which spreads users
    /// evenly.
    pub first: String,
    pub last: String,
    pub voters: Vec<u64>,
    pub target: Vec<u64>,
    /// Leader that the queried node knows. Null: there is none, or no node with a replica could be queried.
    pub leader: Option<u64>,
    /// The number of users. Null means that no disk with a replica could be queried, here and in the following fields.
    pub users: Option<u64>,
    pub objects: Option<u64>,
    /// Object versions, delete markers and uploads.
    pub entries: Option<u64>,
    pub bytes: Option<u64>,
    /// Operations of the group's leader in the last minute: changes, and reads for nodes without a replica. Null: the
    /// leader could not be queried.
    pub operations: Option<u64>,
    /// The new group of a split in progress.
    pub splitting_off: Option<u32>,
    /// The first 100 buckets in the group that have an owner key of their own, in the order of these keys.
    #[serde(default)]
    pub spread_buckets: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnersGroups {
    pub groups: Vec<OwnersGroup>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SplitGroup {
    /// First user of the new group. Default: the middle.
    #[serde(default)]
    pub at: Option<String>,
    /// First bucket of the new group, which must be spread; excludes `at` and `by`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_bucket: Option<String>,
    /// How to find the middle; excludes `at`. It is only sent if it is set, because nodes of older releases refuse
    /// unknown fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<SplitBy>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum SplitBy {
    /// Split into halves of equal size
    Size,
    /// Split into halves of equal load in the last minute
    Load,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSplit {
    pub id: u32,
    pub new_group: u32,
}
