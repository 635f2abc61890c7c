//! Counts the disks, hosts and zones that may fail, from the replicas that work. The code is pure.
//!
//! Invariant: after any N failures of one kind, every group has a quorum, every acknowledged blob can be read, and a
//! new blob finds a volume (docs/internals/safety.md).

use std::collections::{BTreeMap, BTreeSet};

use crate::client::placement::Placement;
use crate::data::{Condition, DiskSpace, FailureDomains, ReplicaSet};
use crate::id::{GroupId, HostId, NodeId};
use crate::metadata::membership::GroupRecord;
use crate::metadata::membership::groups::majority;
use crate::metadata::volume::VolumeRecord;
use crate::placement::planner::Mirror;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DomainKind {
    /// A data directory, as if each had a device of its own.
    Directory,
    Disk,
    Host,
    Zone,
}

/// A failure domain: something that fails as a whole.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Domain<'a> {
    Zone(&'a str),
    Host(HostId),
    Device(HostId, u64),
    Directory(NodeId),
}

/// The nodes that are up and whose disks work.
pub struct HealthyNodes<'a> {
    placement: &'a Placement,
    pub(super) domains: FailureDomains,
    nodes: BTreeMap<NodeId, Condition>,
}

impl<'a> HealthyNodes<'a> {
    pub fn new(placement: &'a Placement, condition: impl Fn(NodeId) -> Option<Condition>) -> Self {
        let conditions = placement.nodes.keys().filter_map(|node| Some((*node, condition(*node)?)));
        let nodes = conditions.filter(|(_, condition)| !condition.has_failed).collect();
        let all: Vec<NodeId> = placement.nodes.keys().copied().collect();
        Self { placement, domains: FailureDomains::new(placement.tolerance(), &placement.locations(&all)), nodes }
    }

    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }

    /// Returns the space of each healthy node whose space is known. The free space of a file system is divided among its
    /// directories.
    pub fn spaces(&self, space: impl Fn(NodeId) -> Option<DiskSpace>) -> BTreeMap<NodeId, DiskSpace> {
        let file_system = |node: NodeId| Some((self.host_of(node), self.nodes.get(&node)?.device?.file_system));
        let mut directories: BTreeMap<(HostId, u64), u64> = BTreeMap::new();
        for key in self.nodes.keys().filter_map(|node| file_system(*node)) {
            *directories.entry(key).or_default() += 1;
        }
        let share = |node: NodeId| {
            let space = space(node)?;
            let sharing = file_system(node).and_then(|key| directories.get(&key).copied()).unwrap_or(1);
            Some((node, DiskSpace { free_bytes: space.free_bytes / sharing, ..space }))
        };
        self.nodes.keys().copied().filter_map(share).collect()
    }

    /// Returns whether two of these nodes are directories on one device.
    pub(super) fn share_a_device(&self, nodes: impl Iterator<Item = NodeId>) -> bool {
        let mut seen = BTreeSet::new();
        nodes.map(|node| self.domain_of(node, DomainKind::Disk)).any(|disk| !seen.insert(disk))
    }

    /// Returns how many failure domains may fail, which is the minimum over all volumes and groups. `open` are the
    /// volumes that take new blobs.
    pub(super) fn may_fail(&self, kind: DomainKind, open: &[&VolumeRecord], mirror: Option<Mirror>) -> u64 {
        let volumes = self.placement.volumes.values().map(|volume| self.volume_tolerance(volume, kind));
        let new_blobs = open.iter().map(|volume| self.new_blob_tolerance(volume, kind));
        let groups = self.placement.groups.values().map(|group| self.group_tolerance(group, kind));
        // There are few groups and many volumes, so stop at the first figure that is 0.
        let lower = |least: u64, figure: u64| (figure > 0).then_some(least.min(figure));
        let readable = groups.chain(volumes).chain(new_blobs).try_fold(u64::MAX, lower);
        let readable = readable.filter(|figure| *figure < u64::MAX).unwrap_or(0);
        // The planner replaces the volumes of a failed disk within seconds, and those of one host of a mirror too. After
        // any other loss of a host or a zone, it may be suspended or find no place, so the volumes that exist must do.
        let are_replaced = matches!(kind, DomainKind::Directory | DomainKind::Disk) || mirror.is_some();
        if are_replaced || self.placement.volumes.is_empty() {
            return readable;
        }
        // Blobs of every size can go to a replicated volume, and small blobs can go to no other.
        let replicated = open.iter().filter(|volume| volume.data_shards == 0);
        let quorums: Vec<Quorum<'_>> = replicated
            .map(|volume| {
                let up = volume.holders.iter().filter(|node| self.contains(**node));
                Quorum { holders: up.map(|node| self.domain_of(*node, kind)).collect(), needed: write_quorum(volume) }
            })
            .collect();
        (1..=readable).take_while(|failures| !can_break_all(&quorums, &mut Vec::new(), *failures)).count() as u64
    }

    /// Returns whether each data host of the mirror has every acknowledged write. With a tiebreaker, a host may need the
    /// tiebreaker's log for the last entries.
    pub(super) fn is_complete(&self, mirror: Mirror) -> bool {
        let is_volume_mirrored = |volume: &VolumeRecord| {
            volume.holders.iter().all(|node| mirror.hosts.contains(&self.host_of(*node)))
                && self.volume_tolerance(volume, DomainKind::Host) > 0
        };
        // A host has every committed entry if every majority includes one of its working voters.
        let is_in_every_majority = |host: HostId, group: GroupId, voters: &[NodeId]| {
            let working = self.filter_nodes(voters, |condition| !condition.failed_groups.contains(&group));
            let hosts = working.into_iter().map(|node| self.host_of(node));
            let counted = hosts.filter(|other| *other == host || mirror.is_tiebreaker(*other)).count();
            counted + majority(voters.len()) > voters.len()
        };
        let is_group_mirrored = |group: &GroupRecord| {
            let is_on_both =
                |voters: &[NodeId]| mirror.hosts.iter().all(|host| is_in_every_majority(*host, group.group, voters));
            // After a move was abandoned, the record does not say who votes.
            group.former_targets.is_empty() && is_on_both(&group.voters) && is_on_both(&group.target)
        };
        self.placement.groups.values().all(is_group_mirrored) && self.placement.volumes.values().all(is_volume_mirrored)
    }

    fn host_of(&self, node: NodeId) -> HostId {
        self.placement.nodes.get(&node).map_or(HostId::from_first_node(node), |record| record.host)
    }

    fn domain_of(&self, node: NodeId, kind: DomainKind) -> Domain<'a> {
        match kind {
            DomainKind::Directory => Domain::Directory(node),
            DomainKind::Disk => {
                let device = self.nodes.get(&node).and_then(|condition| condition.device);
                device.map_or(Domain::Directory(node), |device| Domain::Device(self.host_of(node), device.disk))
            }
            DomainKind::Host => Domain::Host(self.host_of(node)),
            DomainKind::Zone => Domain::Zone(self.placement.nodes.get(&node).map_or("", |record| record.zone.as_str())),
        }
    }

    fn filter_nodes(&self, nodes: &[NodeId], predicate: impl Fn(&Condition) -> bool) -> Vec<NodeId> {
        nodes.iter().copied().filter(|node| self.nodes.get(node).is_some_and(&predicate)).collect()
    }

    fn tolerated(&self, up: &[NodeId], needed: usize, kind: DomainKind) -> u64 {
        tolerated_failures(up, needed, |node| self.domain_of(*node, kind))
    }

    fn volume_tolerance(&self, volume: &VolumeRecord, kind: DomainKind) -> u64 {
        let to_read = holders_to_read(volume);
        let intact =
            self.filter_nodes(&volume.holders, |condition| !condition.damaged_volumes.contains(&volume.volume));
        let complete = self.filter_nodes(&intact, |condition| condition.is_complete);
        if complete.len() == intact.len() {
            return self.tolerated(&complete, to_read, kind);
        }
        // At most this many holders can have missed any one write, because every body was acknowledged by a write
        // quorum. One of the two copies in a mirror may have joined while a write to the other one was in progress.
        let spans_hosts = self.placement.domain_tolerance.is_some_and(|recorded| recorded.hosts > 0);
        let is_pair = spans_hosts && volume.holders.len() == 2;
        let left_out = volume.holders.len().saturating_sub(write_quorum(volume)).max(usize::from(is_pair));
        self.tolerated(&complete, to_read, kind).max(self.tolerated(&intact, to_read + left_out, kind))
    }

    /// Returns how many failures a blob survives at the moment of its acknowledgement, when its slowest holders may
    /// still lack it. A write waits for enough holders for the recorded tolerance, but not for the further failures
    /// that a wide placement happens to survive.
    fn new_blob_tolerance(&self, volume: &VolumeRecord, kind: DomainKind) -> u64 {
        let tolerance = self.domains.tolerance();
        let up = self.filter_nodes(&volume.holders, |_| true);
        let aim = match kind {
            // Writers count directories, and know nothing of devices.
            DomainKind::Disk if self.share_a_device(up.iter().copied()) => 0,
            DomainKind::Directory | DomainKind::Disk => tolerance.disks,
            DomainKind::Host => tolerance.hosts,
            DomainKind::Zone => tolerance.zones,
        };
        let not_awaited = up.len().saturating_sub(self.domains.preferred_write_quorum(&ReplicaSet::from(volume)));
        self.tolerated(&up, holders_to_read(volume) + not_awaited, kind).max(aim.into())
    }

    /// Returns how many failure domains a group can lose. A group that is moving may have its new voters already, or
    /// need a majority of both sets.
    fn group_tolerance(&self, group: &GroupRecord, kind: DomainKind) -> u64 {
        let tolerance_of = |voters: &[NodeId]| {
            // One of two voters, or two of four, can take over, but only if all are disks of one process.
            let hosts: BTreeSet<HostId> = voters.iter().map(|node| self.host_of(*node)).collect();
            let can_take_over = matches!(voters.len(), 2 | 4) && hosts.len() == 1;
            let needed = if can_take_over { voters.len() / 2 } else { majority(voters.len()) };
            let working = self.filter_nodes(voters, |condition| !condition.failed_groups.contains(&group.group));
            self.tolerated(&working, needed, kind)
        };
        tolerance_of(&group.voters).min(tolerance_of(&group.target))
    }
}

pub(super) fn holders_to_read(volume: &VolumeRecord) -> usize {
    usize::from(volume.data_shards).max(1)
}

fn write_quorum(volume: &VolumeRecord) -> usize {
    ReplicaSet::from(volume).write_quorum()
}

/// The domain of each holder of a volume that is up, and how many holders a write needs.
struct Quorum<'a> {
    holders: Vec<Domain<'a>>,
    needed: usize,
}

/// Returns whether `failures` more domains beside `failed` can leave every volume without a write quorum. One of them
/// must hold the first volume that still has a quorum, so the search tries only the few domains of that volume.
fn can_break_all<'a>(quorums: &[Quorum<'a>], failed: &mut Vec<Domain<'a>>, failures: u64) -> bool {
    let is_intact =
        |quorum: &&Quorum<'a>| quorum.holders.iter().filter(|domain| !failed.contains(domain)).count() >= quorum.needed;
    let Some(intact) = quorums.iter().find(is_intact) else { return true };
    if failures == 0 {
        return false;
    }
    for domain in &intact.holders {
        if failed.contains(domain) {
            continue;
        }
        failed.push(*domain);
        let is_broken = can_break_all(quorums, failed, failures - 1);
        failed.pop();
        if is_broken {
            return true;
        }
    }
    false
}

/// Returns how many failure domains may fail, whichever they are, so that `needed` of these replicas or shards are
/// left. A disk may have two shards.
pub(super) fn tolerated_failures<FailureDomain: Ord>(
    up: &[NodeId],
    needed: usize,
    domain_of: impl Fn(&NodeId) -> FailureDomain,
) -> u64 {
    let mut by_domain: BTreeMap<FailureDomain, usize> = BTreeMap::new();
    up.iter().for_each(|node| *by_domain.entry(domain_of(node)).or_default() += 1);
    let mut largest_first: Vec<usize> = by_domain.into_values().collect();
    largest_first.sort_unstable_by(|a, b| b.cmp(a));
    let mut left = up.len();
    let may_fail = |shards: &usize| {
        left = left.saturating_sub(*shards);
        left >= needed
    };
    largest_first.into_iter().take_while(may_fail).count() as u64
}
