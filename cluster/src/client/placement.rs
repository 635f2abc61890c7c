//! This node's in-memory copy of the partition map, the groups, the nodes and the volumes, with notification of
//! changes. The authoritative state is in the system group. The copy may be slightly out of date: a node that does not
//! have a group says so, and the caller looks again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use onggi_types::format::Record;
use tokio::sync::watch;

use crate::client::disk_roles::{DiskRole, Tier, roles};
use crate::error::Result;
use crate::id::{GroupId, HostId, NodeId, OwnerKey, VolumeId};
use crate::metadata::key::SystemSpace;
use crate::metadata::membership::disk_kind::{DiskKindRecord, disk_kinds};
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::membership::{self, GroupRecord, HOSTS_MIN, MIRROR_HOSTS, NodeRecord, NodeState, SplitRecord};
use crate::metadata::spread;
use crate::metadata::tier::{self, TiersRecord};
use crate::metadata::view::MetadataView;
use crate::metadata::volume::tolerance::{FailureTolerance, Location};
use crate::metadata::volume::{self, VolumeRecord};
use crate::raft::{GroupKeys, OwnersRange, PlacementPart};
use crate::shared::{Shared, SharedMap};

/// From this many machines on, a cluster spares the leader of the system group (docs/internals/scale.md). Fewer machines
/// cannot overload it.
pub(crate) const LARGE_CLUSTER_HOSTS: usize = 10;

/// Cheap to clone and to compare with an earlier version, because both share their unchanged records.
#[derive(Clone, Debug, PartialEq)]
pub struct Placement {
    pub map: PartitionMap,
    pub groups: SharedMap<GroupId, GroupRecord>,
    pub nodes: Shared<BTreeMap<NodeId, NodeRecord>>,
    /// The splits, keyed by the new group of each.
    pub splits: Shared<BTreeMap<GroupId, SplitRecord>>,
    pub volumes: SharedMap<VolumeId, VolumeRecord>,
    /// How many disks or hosts the cluster is built to lose at once (docs/internals/safety.md).
    pub failures_to_tolerate: usize,
    /// The figures for each kind of failure domain, once format level 4 has recorded them. See `tolerance`.
    pub domain_tolerance: Option<FailureTolerance>,
    pub disk_kinds: Shared<BTreeMap<NodeId, DiskKindRecord>>,
    /// The roles that follow from `disk_kinds`. Disks with the default role are left out.
    pub roles: Shared<BTreeMap<NodeId, DiskRole>>,
    pub tiers: Arc<TiersRecord>,
}

impl Placement {
    /// Returns the placement before anything was received from the cluster, in which no group has a node.
    pub fn unknown() -> Self {
        Self::empty(PartitionMap::even(1))
    }

    /// Returns the placement of a cluster that has every group on one node.
    pub fn single_node(map: PartitionMap, node: NodeId) -> Self {
        let mut placement = Self::empty(map);
        placement.add_unrecorded_groups(node);
        placement
    }

    fn empty(map: PartitionMap) -> Self {
        Self {
            map,
            groups: SharedMap::default(),
            nodes: Shared::default(),
            splits: Shared::default(),
            volumes: SharedMap::default(),
            failures_to_tolerate: 1,
            domain_tolerance: None,
            disk_kinds: Shared::default(),
            roles: Shared::default(),
            tiers: Arc::default(),
        }
    }

    /// Reads the placement from the system group. Returns `None` if the cluster has no partition map yet.
    pub fn read(view: &dyn MetadataView) -> Result<Option<Self>> {
        let Some(placement) = Self::read_without_volumes(view)? else { return Ok(None) };
        let volumes = volume::volumes(view)?.into_iter().map(|record| (record.volume, record)).collect();
        Ok(Some(Self { volumes, ..placement }))
    }

    /// Returns what `read` would, if `view` differs from this placement only in the `changed` parts. It reads only
    /// those parts.
    pub fn read_changed(&self, view: &dyn MetadataView, changed: &BTreeSet<PlacementPart>) -> Result<Option<Self>> {
        let mut placement = if changed.contains(&PlacementPart::Rest) {
            let Some(rest) = Self::read_without_volumes(view)? else { return Ok(None) };
            Self { volumes: self.volumes.clone(), ..rest }
        } else {
            self.clone()
        };
        for part in changed {
            match *part {
                PlacementPart::Volume(number) => match volume::volume(view, number)? {
                    Some(record) => placement.volumes.insert(number, record),
                    None => placement.volumes.remove(&number),
                },
                PlacementPart::Group(group) => match membership::query::group(view, group)? {
                    Some(record) => placement.groups.insert(group, record),
                    None => {
                        placement.groups.remove(&group);
                        placement.add_unrecorded_groups(NodeId::FOUNDER);
                    }
                },
                PlacementPart::Rest => {}
            }
        }
        Ok(Some(placement))
    }

    /// `PlacementPart::from_key` must know every table that this reads, and nothing here may depend on the volumes or
    /// on the records of groups.
    fn read_without_volumes(view: &dyn MetadataView) -> Result<Option<Self>> {
        let Some(map) = view.get(&SystemSpace.partition_map())? else { return Ok(None) };
        let map = PartitionMap::from_bytes(&map)?;
        let groups = membership::query::groups(view)?.into_iter().map(|record| (record.group, record)).collect();
        let nodes: BTreeMap<NodeId, NodeRecord> =
            membership::query::nodes(view)?.into_iter().map(|record| (record.node, record)).collect();
        let splits = membership::query::splits(view)?.into_iter().map(|record| (record.child, record)).collect();
        let tolerance = volume::recorded_tolerance(view)?;
        let disk_kinds: BTreeMap<NodeId, DiskKindRecord> =
            disk_kinds(view)?.into_iter().map(|record| (record.node, record)).collect();
        let roles = roles(&nodes, &disk_kinds);
        let mut placement = Self {
            map,
            groups,
            nodes: nodes.into(),
            splits,
            volumes: SharedMap::default(),
            failures_to_tolerate: tolerance.failures.into(),
            domain_tolerance: tolerance.by_domain,
            disk_kinds: disk_kinds.into(),
            roles: roles.into(),
            tiers: Arc::new(tier::tiers(view)?),
        };
        placement.add_unrecorded_groups(NodeId::FOUNDER);
        Ok(Some(placement))
    }

    /// Adds the groups that have no record yet, placing them on `node`, where the cluster began.
    fn add_unrecorded_groups(&mut self, node: NodeId) {
        let groups = self.map.partitions().iter().map(|partition| partition.group).chain([GroupId::SYSTEM]);
        for group in groups {
            if !self.groups.contains_key(&group) {
                self.groups.insert(group, GroupRecord::settled(group, vec![node]));
            }
        }
    }

    /// Returns whether everything except the volumes is equal.
    pub fn is_same_except_volumes(&self, other: &Self) -> bool {
        Self { volumes: other.volumes.clone(), ..self.clone() } == *other
    }

    /// Returns whether everything except the volumes, the groups and their key ranges is equal.
    pub fn has_same_disks_and_tolerance(&self, other: &Self) -> bool {
        let Self { map, groups, splits, volumes, .. } = other.clone();
        Self { map, groups, splits, volumes, ..self.clone() } == *other
    }

    /// Returns `false` until the founder has recorded all groups, because it may still have to create some of them.
    pub fn is_recorded(&self) -> bool {
        !self.groups.is_empty() && self.groups.values().all(|record| record.step > 0)
    }

    pub fn group_of(&self, owner: OwnerKey) -> GroupId {
        self.map.group_of(owner)
    }

    /// Returns whether at least `count` machines are members.
    pub fn has_hosts(&self, count: usize) -> bool {
        let mut hosts = BTreeSet::new();
        let mut members = self.nodes.values().filter(|record| record.state != NodeState::Removed);
        members.any(|record| hosts.insert(record.host) && hosts.len() >= count)
    }

    /// Returns the losses that the cluster is built to survive.
    pub fn tolerance(&self) -> FailureTolerance {
        self.domain_tolerance.unwrap_or_else(|| {
            let members = self.nodes.values().filter(|record| record.state != NodeState::Removed);
            let hosts: BTreeSet<HostId> = members.map(|record| record.host).collect();
            FailureTolerance::from_failures(self.failures_to_tolerate as u16, hosts.len() >= HOSTS_MIN)
        })
    }

    /// Returns the failure domains of each of these nodes. A node without a record counts as a host of its own.
    pub fn locations(&self, nodes: &[NodeId]) -> Vec<Location<'_>> {
        let location = |&node: &NodeId| match self.nodes.get(&node) {
            Some(record) => Location { node, host: record.host, zone: &record.zone },
            None => Location { node, host: HostId::from_first_node(node), zone: "" },
        };
        nodes.iter().map(location).collect()
    }

    pub fn role(&self, node: NodeId) -> DiskRole {
        self.roles.get(&node).copied().unwrap_or_default()
    }

    /// Returns whether an ordinary disk has reported too little space for another group. A fast disk gets `Tier::Full` instead.
    pub fn lacks_space(&self, node: NodeId) -> bool {
        !self.roles.contains_key(&node)
            && self.disk_kinds.get(&node).is_some_and(|record| record.free_bytes_needed.is_some())
    }

    /// Returns the voters of the group that are not on the machine of `node`.
    pub(crate) fn voters_elsewhere(&self, group: GroupId, node: NodeId) -> impl Iterator<Item = NodeId> {
        let host_of = move |node: NodeId| self.nodes.get(&node).map(|record| record.host);
        self.voters(group).iter().copied().filter(move |voter| host_of(*voter) != host_of(node))
    }

    /// Returns whether a move of the group to `target` needs a disk that `lacks_space`.
    pub fn waits_for_space(&self, record: &GroupRecord, target: &[NodeId]) -> bool {
        target.iter().any(|node| !record.voters.contains(node) && self.lacks_space(*node))
    }

    /// Returns the nodes that groups prefer.
    pub fn fast_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.roles.iter().filter(|(_, role)| role.tier == Tier::Fast).map(|(node, _)| *node)
    }

    /// Returns the fast disks that hold only groups: those that the operator has reserved for metadata, and SSDs
    /// without volumes. While there are such disks, the cluster spends space to save seeks. That ends when space is so
    /// short that the SSDs take volumes. The disks of a tiebreaker are left out, because they are there to vote.
    /// `has_volumes` says whether a disk is in the target of any volume.
    pub fn metadata_disks(&self, has_volumes: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let is_data_disk =
            |record: &&NodeRecord| record.state != NodeState::Removed && !self.role(record.node).is_metadata_only;
        let data_hosts: BTreeSet<HostId> = self.nodes.values().filter(is_data_disk).map(|record| record.host).collect();
        let is_mirror =
            self.domain_tolerance.is_some_and(|recorded| recorded.hosts > 0) && data_hosts.len() == MIRROR_HOSTS;
        let is_on_tiebreaker =
            |node: &NodeId| is_mirror && self.nodes.get(node).is_some_and(|record| !data_hosts.contains(&record.host));
        let without_volumes = self.fast_nodes().filter(|node| self.role(*node).is_metadata_only || !has_volumes(*node));
        without_volumes.filter(|node| !is_on_tiebreaker(node)).collect()
    }

    /// Returns the groups that are placed, and the new ones of splits in progress.
    pub fn known_groups(&self) -> impl Iterator<Item = GroupId> {
        let new_groups = self.splits_under_way().map(|split| split.child);
        self.groups.keys().copied().chain(new_groups.filter(move |child| !self.groups.contains_key(child)))
    }

    /// Returns the groups that hold part of the keys of a user whose other keys are in another group.
    pub fn spread_groups(&self) -> BTreeSet<GroupId> {
        let splits_within_user =
            self.splits.values().filter(|split| !split.is_under_way() && spread::is_within_user(split.boundary));
        splits_within_user
            .flat_map(|split| [OwnerKey(split.boundary.0 - 1), split.boundary])
            .map(|key| self.group_of(key))
            .collect()
    }

    pub fn splits_under_way(&self) -> impl Iterator<Item = &SplitRecord> {
        self.splits.values().filter(|split| split.is_under_way())
    }

    pub fn is_splitting(&self) -> bool {
        self.splits_under_way().next().is_some()
    }

    /// Returns the key ranges of a group, which are needed to open it.
    pub fn keys_of(&self, group: GroupId) -> GroupKeys {
        let range_at_split = self.splits.get(&group).map(SplitRecord::child_range);
        // The children of one group are numbered in the order of their splits.
        let first_split = self.splits.values().find(|split| split.parent == group).map(|split| split.range);
        let mapped = self.map.range_of(group).or(range_at_split);
        let floors = self.splits.values().filter(|split| split.parent == group).filter_map(|split| split.floor);
        let floor = floors.max().unwrap_or(0);
        GroupKeys::new(group, OwnersRange { initial: range_at_split.or(first_split).or(mapped), mapped, floor })
    }

    /// Returns whether any group is being moved.
    #[cfg(test)]
    pub fn has_moves(&self) -> bool {
        self.groups.values().any(|record| !record.is_settled())
    }

    /// Returns the voters of a group, or nothing if the group is not on record.
    pub fn voters(&self, group: GroupId) -> &[NodeId] {
        self.groups.get(&group).map_or(&[], |record| &record.voters)
    }

    /// Returns the voters, those of the current target, and those that may be voters because of an earlier target.
    pub fn replicas(&self, group: GroupId) -> Vec<NodeId> {
        self.groups.get(&group).map_or_else(Vec::new, |record| record.nodes().into_iter().collect())
    }
}

/// Cheap to clone; all clones share their state.
#[derive(Clone)]
pub struct PlacementView {
    current: watch::Receiver<Arc<Placement>>,
}

/// The writing end, for the task that follows the system group.
#[derive(Clone)]
pub struct PlacementPublisher {
    sender: watch::Sender<Arc<Placement>>,
}

impl PlacementPublisher {
    pub fn new(first: Placement) -> (Self, PlacementView) {
        let (sender, current) = watch::channel(Arc::new(first));
        (Self { sender }, PlacementView { current })
    }

    /// Notifies the waiting tasks only if something has changed.
    pub fn publish(&self, placement: Arc<Placement>) {
        self.sender.send_if_modified(|current| {
            let changed = *current != placement;
            // An equal one is kept too, because other disks of the process may share it.
            *current = placement;
            changed
        });
    }
}

impl PlacementView {
    pub fn current(&self) -> Arc<Placement> {
        self.current.borrow().clone()
    }

    pub fn group_of(&self, owner: OwnerKey) -> GroupId {
        self.current.borrow().group_of(owner)
    }

    /// Waits for a change. Returns `false` if there will be none.
    pub async fn changed(&mut self) -> bool {
        self.current.changed().await.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use crate::client::placement::*;
    use crate::metadata::membership::RangeRecord;

    fn range(first: u64, last: u64) -> RangeRecord {
        RangeRecord { first: OwnerKey(first), last: OwnerKey(last) }
    }

    #[test]
    fn a_group_is_opened_with_the_range_it_began_with_and_the_one_it_has() {
        let parent = GroupId(1);
        let child = GroupId(2);
        let grandchild = GroupId(3);
        let split = |child, parent, range: RangeRecord, boundary, floor| {
            let record = SplitRecord { child, parent, range, boundary: OwnerKey(boundary), begun_ms: 1, floor };
            (record.child, record)
        };
        let all = range(0, u64::MAX);
        let map = PartitionMap::even(1).split(parent, OwnerKey(100), child).unwrap();
        let map = map.split(parent, OwnerKey(50), grandchild).unwrap();
        let mut placement = Placement::single_node(map, NodeId(1));
        let later = split(GroupId(4), child, range(100, u64::MAX), 200, None);
        let splits =
            [split(child, parent, all, 100, Some(7)), split(grandchild, parent, range(0, 99), 50, Some(9)), later];
        placement.splits = splits.into_iter().collect();
        let keys = |founded, mapped, floor| OwnersRange { initial: Some(founded), mapped: Some(mapped), floor };
        for (group, expected) in [
            (parent, keys(all, range(0, 49), 9)),
            (child, keys(range(100, u64::MAX), range(100, u64::MAX), 0)),
            (grandchild, keys(range(50, 99), range(50, 99), 0)),
            // The group is not in the map yet.
            (GroupId(4), keys(range(200, u64::MAX), range(200, u64::MAX), 0)),
        ] {
            assert_eq!(placement.keys_of(group), GroupKeys::new(group, expected));
        }
    }

    #[test]
    fn the_disk_of_a_tiebreaker_does_not_count_as_a_metadata_disk() {
        // The last node is a metadata disk.
        let found = |hosts: &[u64]| {
            let mut placement = Placement::unknown();
            placement.domain_tolerance = Some(FailureTolerance::from_failures(1, true));
            for (node, host) in (1..).map(NodeId).zip(hosts) {
                placement.nodes.insert(node, NodeRecord { host: HostId(*host), ..crate::testing::node_record(node) });
            }
            placement.roles.insert(NodeId(hosts.len() as u64), DiskRole { tier: Tier::Fast, is_metadata_only: true });
            placement.metadata_disks(|_| false).len()
        };
        assert_eq!([found(&[1, 2, 3]), found(&[1, 2, 2]), found(&[1, 2, 3, 4])], [0, 1, 1]);
    }
}
