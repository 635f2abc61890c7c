//! Nodes, their format levels, the tokens and the authority that admit them, and the nodes that hold each group.

pub(crate) mod apply;
pub mod disk_kind;
pub mod groups;
pub mod partition_map;
pub mod query;
pub mod text;

use std::collections::BTreeSet;

use bytes::Bytes;
use onggi_types::error::Result;
use onggi_types::format::{Decoder, Encoder, Level};

use crate::field::{Field, Record};
use crate::id::{DiskId, GroupId, HostId, NodeId, OwnerKey, TokenId};

/// With at least this many hosts, replicas are on different hosts. With fewer, they are on different disks of one host.
pub const HOSTS_MIN: usize = 3;
/// The number of hosts with data disks in a mirror (docs/internals/two-machines.md).
pub const MIRROR_HOSTS: usize = 2;
/// The limits on moves and splits grow by one step for this many hosts. `apply` depends on it, so another value needs a
/// new format level.
const HOSTS_PER_LIMIT_STEP: usize = 8;

/// Returns how many times the moves and splits of a small cluster may run at once on these nodes
/// (docs/internals/nodes.md).
pub fn limit_factor<'a>(nodes: impl IntoIterator<Item = &'a NodeRecord>) -> usize {
    let members = nodes.into_iter().filter(|record| record.state != NodeState::Removed);
    let hosts: BTreeSet<HostId> = members.map(|record| record.host).collect();
    hosts.len().div_ceil(HOSTS_PER_LIMIT_STEP).max(1)
}

/// Properties that a node reports about itself when it joins.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct NewNode {
    pub disk: DiskId,
    pub addresses: NodeAddresses,
    pub zone: String,
    pub weight: u32,
    pub release: String,
}

/// Each address is `host:port`.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct NodeAddresses {
    pub peer: String,
    pub web: String,
    pub s3: String,
}

/// Fields that are `None` stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct NodeUpdate {
    pub zone: Option<String>,
    pub weight: Option<u32>,
    pub state: Option<NodeState>,
    pub addresses: Option<NodeAddresses>,
    pub release: Option<String>,
}

/// The inclusive range of owner keys that a group is responsible for. A group that was never split has no such record,
/// because its range is still the original one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("range record")]
pub struct RangeRecord {
    pub first: OwnerKey,
    pub last: OwnerKey,
}

impl RangeRecord {
    pub fn contains(&self, owner: OwnerKey) -> bool {
        (self.first..=self.last).contains(&owner)
    }

    /// Returns the rest of the range after one of its owners, or `None` if that is the last.
    pub fn after(&self, owner: OwnerKey) -> Option<Self> {
        (owner < self.last).then(|| Self { first: OwnerKey(owner.0 + 1), last: self.last })
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        self.first <= other.last && other.first <= self.last
    }

    /// Returns the common owners, or `None` if there are none.
    pub fn intersection(&self, other: &Self) -> Option<Self> {
        self.overlaps(other).then(|| Self { first: self.first.max(other.first), last: self.last.min(other.last) })
    }
}

/// A node that is or was a member. The record is kept forever, so that the node's number is never reused.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeRecord {
    pub node: NodeId,
    /// The host of the node. All nodes of a host fail together.
    pub host: HostId,
    /// The disk with which the node was admitted. The node's number is refused with any other disk, which would lack
    /// what the node has acknowledged.
    pub disk: DiskId,
    /// `host:port` at which other nodes reach the node. `web_address` and `s3_address` have the same form.
    pub peer_address: String,
    pub web_address: String,
    pub s3_address: String,
    /// The failure domain. Empty if the operator did not set one.
    pub zone: String,
    /// Share of the data relative to other nodes. 100 is normal, and a node with 0 gets none.
    pub weight: u32,
    pub state: NodeState,
    pub joined_ms: u64,
    /// The release that the node reported last.
    pub release: String,
}

/// The encoding in messages. It omits the host, so a decoded node counts as the first node of its own host.
impl Field for NodeRecord {
    fn write(&self, encoder: &mut Encoder) {
        let Self {
            node,
            host: _,
            disk,
            peer_address,
            web_address,
            s3_address,
            zone,
            weight,
            state,
            joined_ms,
            release,
        } = self;
        node.write(encoder);
        disk.write(encoder);
        peer_address.write(encoder);
        web_address.write(encoder);
        s3_address.write(encoder);
        zone.write(encoder);
        weight.write(encoder);
        state.write(encoder);
        joined_ms.write(encoder);
        release.write(encoder);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        let node = Field::read(decoder)?;
        Ok(Self {
            node,
            host: HostId::from_first_node(node),
            disk: Field::read(decoder)?,
            peer_address: Field::read(decoder)?,
            web_address: Field::read(decoder)?,
            s3_address: Field::read(decoder)?,
            zone: Field::read(decoder)?,
            weight: Field::read(decoder)?,
            state: Field::read(decoder)?,
            joined_ms: Field::read(decoder)?,
            release: Field::read(decoder)?,
        })
    }
}

/// The stored encoding: the fields that messages have, followed by the host.
impl Record for NodeRecord {
    const NAME: &'static str = "node record";
    const VERSION: u8 = 2;
    const OLDEST: u8 = 2;

    fn encode_fields(&self, encoder: &mut Encoder) {
        Field::write(self, encoder);
        self.host.write(encoder);
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> Result<Self> {
        let record: Self = Field::read(decoder)?;
        Ok(Self { host: Field::read(decoder)?, ..record })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum NodeState {
    #[tag(0)]
    Active,
    /// The node still serves requests, but its data is being moved to other nodes and it gets no new data.
    #[tag(1)]
    Draining,
    /// The node was removed forever, and its certificate is refused.
    #[tag(2)]
    Removed,
}

/// Format levels of the cluster and its nodes (docs/internals/data-layout.md).
#[derive(Clone, Debug, Default, PartialEq, Field, Record)]
#[record("levels record")]
pub struct LevelsRecord {
    /// The cluster's format level. It never decreases.
    pub cluster: Level,
    /// The newest level that each node can write, by ascending node. A missing node has not reported one, and counts as
    /// the first level.
    pub nodes: Vec<(NodeId, Level)>,
}

impl LevelsRecord {
    /// Returns the newest level that the node can write.
    pub fn newest_level(&self, node: NodeId) -> Level {
        let found = self.nodes.iter().find(|(other, _)| *other == node);
        found.map_or(Level::FIRST, |(_, newest)| *newest)
    }
}

/// A token that admits one node. The secret half is only in the text of the token.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("join token record")]
pub struct JoinTokenRecord {
    pub token: TokenId,
    pub created_ms: u64,
    pub expires_ms: u64,
    /// Zone of the node that joins with the token. It overrides the zone that the node reports.
    pub zone: Option<String>,
    pub used_by: Option<NodeId>,
}

/// The cluster's certificate authority.
#[derive(Clone, PartialEq, Field, Record)]
#[record("authority record")]
pub struct AuthorityRecord {
    /// Certificate in DER form.
    pub certificate: Bytes,
    /// The private key, sealed with the master key.
    pub sealed_key: Bytes,
}

impl std::fmt::Debug for AuthorityRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuthorityRecord").field("certificate_bytes", &self.certificate.len()).finish_non_exhaustive()
    }
}

/// The nodes that hold a group, and those that should.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupRecord {
    pub group: GroupId,
    /// The current voters, in ascending order.
    pub voters: Vec<NodeId>,
    /// The desired voters, in ascending order. Equal to `voters` if the group is not being moved.
    pub target: Vec<NodeId>,
    /// Increases with every change, so that two movers never undo each other's steps.
    pub step: u64,
    /// Nodes of targets that were abandoned during the move, and that may have become voters. Empty if the group is not
    /// being moved.
    pub former_targets: Vec<NodeId>,
}

/// The encoding in commands. It omits `former_targets`, which a proposer does not set.
impl Field for GroupRecord {
    fn write(&self, encoder: &mut Encoder) {
        let Self { group, voters, target, step, former_targets: _ } = self;
        group.write(encoder);
        voters.write(encoder);
        target.write(encoder);
        step.write(encoder);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        Ok(Self {
            group: Field::read(decoder)?,
            voters: Field::read(decoder)?,
            target: Field::read(decoder)?,
            step: Field::read(decoder)?,
            former_targets: Vec::new(),
        })
    }
}

/// The stored encoding: the fields that commands have, followed by the former targets.
impl Record for GroupRecord {
    const NAME: &'static str = "group record";
    const VERSION: u8 = 2;
    const OLDEST: u8 = 2;

    fn encode_fields(&self, encoder: &mut Encoder) {
        Field::write(self, encoder);
        self.former_targets.write(encoder);
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> Result<Self> {
        let record: Self = Field::read(decoder)?;
        Ok(Self { former_targets: Field::read(decoder)?, ..record })
    }
}

impl GroupRecord {
    /// Returns the record of a group that stays on `nodes`.
    pub fn settled(group: GroupId, nodes: Vec<NodeId>) -> Self {
        Self { group, voters: nodes.clone(), target: nodes, step: 0, former_targets: Vec::new() }
    }

    /// Returns true if the group is not being moved.
    pub fn is_settled(&self) -> bool {
        self.voters == self.target && self.former_targets.is_empty()
    }

    /// Returns true if `node` is in the target, and is not recorded as a voter yet.
    pub fn is_moving_to(&self, node: NodeId) -> bool {
        self.target.contains(&node) && !self.voters.contains(&node)
    }

    /// Returns all nodes that are voters, may be voters, or should become voters.
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        [&self.voters, &self.target, &self.former_targets].into_iter().flatten().copied().collect()
    }
}

/// A split of a group, in progress or finished. It is kept forever, because nodes that are behind need the group's
/// former range.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("split record")]
pub struct SplitRecord {
    /// The new group. Its number was never used before.
    pub child: GroupId,
    pub parent: GroupId,
    /// The parent's range before the split.
    pub range: RangeRecord,
    /// The first owner of the child.
    pub boundary: OwnerKey,
    pub begun_ms: u64,
    /// Set when the split is finished: a position in the parent's log after the split. A replica that starts there
    /// never has data of the child's owners.
    pub floor: Option<u64>,
}

impl SplitRecord {
    pub fn child_range(&self) -> RangeRecord {
        RangeRecord { first: self.boundary, last: self.range.last }
    }

    pub fn is_under_way(&self) -> bool {
        self.floor.is_none()
    }
}

#[cfg(test)]
pub(crate) mod levels_test;
#[cfg(test)]
pub(crate) mod membership_test;
#[cfg(test)]
pub(crate) mod split_test;
