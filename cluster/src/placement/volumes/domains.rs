//! Knows the failure domains of the disks and their limits, and picks the best disk for one more holder of a volume
//! (docs/internals/codes.md). The code is pure.

use std::collections::{BTreeMap, BTreeSet};

use super::codes::Shards;
use super::{DiskView, VolumeGoal};
use crate::id::{GroupId, HostId, NodeId, VolumeId};
use crate::metadata::membership::HOSTS_MIN;
use crate::metadata::volume::VolumeRecord;
use crate::metadata::volume::tolerance::{DomainLimits, Location};
use crate::placement::fast_disks;
use crate::placement::planner::{NodeState, NodeView, member_hosts, tie_breaker};
use crate::placement::tolerance::{domains_without_ssds, failure_domains, takes_volumes};

/// 1/N of each disk is reserved for new data: what only adds safety to old data does not use it.
const RESERVED_SPACE_DIVISOR: u64 = 4;

/// The disks as one round of planning sees them.
pub(super) struct Disks<'a> {
    pub goal: VolumeGoal,
    /// The disks that are meant to hold volumes, up or not.
    pub planned: Vec<&'a DiskView>,
    /// The disks that can take replicas.
    pub usable: Vec<&'a DiskView>,
    pub known: BTreeMap<NodeId, &'a DiskView>,
    /// Whether there are three hosts or more. The word "domain" alone then means a host, and otherwise a disk.
    pub by_host: bool,
    /// Whether the limits follow from the tolerance. Otherwise each domain has one holder.
    pub has_domain_limits: bool,
    /// The number of domains with a planned disk.
    pub domains: usize,
    pub usable_domains: usize,
    pub domains_without_ssds: usize,
    /// The SSDs that get volumes only as a last resort.
    reserved_ssds: BTreeSet<NodeId>,
    /// The code for large blobs while all planned disks can take data.
    pub full_code: Option<Shards>,
    /// How many replicas or shards each node has, or is getting.
    pub volume_counts: BTreeMap<NodeId, usize>,
    /// How many shards each node is getting.
    pub incoming_shards: BTreeMap<NodeId, usize>,
}

/// How many other holders of a volume share each failure domain of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Overlap {
    pub disk: usize,
    pub host: usize,
    pub zone: usize,
}

impl Overlap {
    /// Returns by how much each limit is exceeded if the disk has a holder too.
    pub fn excess(self, limits: DomainLimits) -> Self {
        Self {
            disk: (self.disk + 1).saturating_sub(limits.per_disk),
            host: (self.host + 1).saturating_sub(limits.per_host),
            zone: (self.zone + 1).saturating_sub(limits.per_zone),
        }
    }

    pub fn is_within(self, limits: DomainLimits) -> bool {
        self.excess(limits) == Self::default()
    }

    pub fn is_at_most(self, other: Self) -> bool {
        self.disk <= other.disk && self.host <= other.host && self.zone <= other.zone
    }

    /// Returns whether this is less in one kind of domain, and more in none.
    pub fn is_less_than(self, other: Self) -> bool {
        self.is_at_most(other) && self != other
    }
}

/// Returns whether a disk takes objects. One that has not answered yet probably does.
pub(super) fn has_space(disk: &DiskView) -> bool {
    disk.space.is_none_or(|space| space.takes_objects)
}

/// Returns whether a disk has more free space than is reserved for new data.
pub(super) fn keeps_reserve(disk: &DiskView) -> bool {
    keeps_reserve_with(disk, 0)
}

pub(super) fn keeps_reserve_with(disk: &DiskView, added_bytes: u64) -> bool {
    disk.space.is_none_or(|space| {
        space.free_bytes.saturating_sub(added_bytes) * RESERVED_SPACE_DIVISOR >= space.free_bytes + space.used_bytes
    })
}

pub(super) fn count_by_node<'a>(volumes: impl Iterator<Item = &'a VolumeRecord>) -> BTreeMap<NodeId, usize> {
    counts(volumes.flat_map(|volume| volume.target.iter().copied()))
}

fn counts(nodes: impl Iterator<Item = NodeId>) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    nodes.for_each(|node| *counts.entry(node).or_default() += 1);
    counts
}

impl<'a> Disks<'a> {
    /// Collects the disks. `is_considered` says whether a disk may get placements.
    pub fn new(
        disks: &'a [DiskView],
        goal: VolumeGoal,
        volumes: &[VolumeRecord],
        is_considered: impl Fn(&DiskView) -> bool,
    ) -> Self {
        let nodes: Vec<NodeView> = disks.iter().map(|disk| disk.node.clone()).collect();
        let by_host = member_hosts(&nodes) >= HOSTS_MIN;
        let is_planned = |disk: &&DiskView| takes_volumes(&disk.node) && (by_host || disk.node.host == goal.home);
        let planned: Vec<&DiskView> = disks.iter().filter(is_planned).collect();
        let usable: Vec<&DiskView> =
            planned.iter().copied().filter(|disk| disk.node.up && is_considered(disk)).collect();
        let usable_hosts: BTreeSet<HostId> = usable.iter().map(|disk| disk.node.host).collect();
        let with_shards = volumes.iter().filter(|volume| volume.data_shards > 0);
        let mut collected = Self {
            goal,
            planned,
            usable_domains: if by_host { usable_hosts.len() } else { usable.len() },
            usable,
            known: disks.iter().map(|disk| (disk.node.node, disk)).collect(),
            by_host,
            has_domain_limits: by_host && goal.has_domain_layouts,
            domains: failure_domains(&nodes, goal.home),
            domains_without_ssds: domains_without_ssds(&nodes, goal.home),
            reserved_ssds: fast_disks::reserved_ssds(&nodes),
            full_code: None,
            volume_counts: count_by_node(volumes.iter()),
            incoming_shards: counts(with_shards.flat_map(VolumeRecord::newcomers)),
        };
        collected.full_code = collected.choose_full_code(volumes);
        collected
    }

    pub fn is_reserved_ssd(&self, node: NodeId) -> bool {
        self.reserved_ssds.contains(&node)
    }

    pub fn is_planned(&self, node: NodeId) -> bool {
        let is_in_use = |disk: &&DiskView| self.by_host || disk.node.host == self.goal.home;
        self.known.get(&node).is_some_and(|disk| takes_volumes(&disk.node) && is_in_use(disk))
    }

    /// Returns whether a disk may keep its holders: it is planned, and does not count as gone.
    pub fn is_usable(&self, node: NodeId) -> bool {
        self.is_planned(node) && self.is_up(node)
    }

    pub fn is_up(&self, node: NodeId) -> bool {
        self.known.get(&node).is_some_and(|disk| disk.node.up)
    }

    pub fn is_present(&self, node: NodeId) -> bool {
        self.known.get(&node).is_some_and(|disk| disk.node.up && !disk.is_away)
    }

    /// Returns whether a disk is down and being emptied, so that it will not return.
    pub fn is_given_up(&self, node: NodeId) -> bool {
        self.known.get(&node).is_none_or(|disk| disk.node.state != NodeState::Active && disk.is_away)
    }

    /// Returns the failure domains of each of these nodes. An unknown node counts as a host of its own.
    pub fn locations(&self, nodes: &[NodeId]) -> Vec<Location<'a>> {
        let location = |&node: &NodeId| match self.known.get(&node).copied() {
            Some(disk) => Location { node, host: disk.node.host, zone: &disk.node.zone },
            None => Location { node, host: HostId::from_first_node(node), zone: "" },
        };
        nodes.iter().map(location).collect()
    }

    /// Returns the limits for a placement that can do without `spare` of its holders.
    pub fn limits(&self, spare: usize) -> DomainLimits {
        if self.has_domain_limits {
            self.goal.tolerance.limits(spare)
        } else {
            DomainLimits { per_disk: 1, per_host: if self.by_host { 1 } else { usize::MAX }, per_zone: usize::MAX }
        }
    }

    /// Returns the limits within which no two holders of a cluster share a host, or a zone that may fail.
    pub fn limits_apart(&self) -> DomainLimits {
        DomainLimits { per_disk: 1, per_host: 1, per_zone: if self.goal.tolerance.zones > 0 { 1 } else { usize::MAX } }
    }

    pub fn overlap(&self, others: &[NodeId], node: NodeId) -> Overlap {
        let disk = self.known.get(&node);
        let mut overlap = Overlap::default();
        for other in others {
            let both = disk.zip(self.known.get(other));
            let is_same = *other == node;
            overlap.disk += usize::from(is_same);
            overlap.host += usize::from(is_same || both.is_some_and(|(one, other)| one.node.host == other.node.host));
            overlap.zone += usize::from(is_same || both.is_some_and(|(one, other)| one.node.zone == other.node.zone));
        }
        overlap
    }

    /// Returns how many of the other holders are in the same domain, and how many of these on the same disk.
    pub fn in_domain(&self, overlap: Overlap) -> (usize, usize) {
        (if self.by_host { overlap.host } else { overlap.disk }, overlap.disk)
    }

    /// Notes that each of these nodes gets a replica or shard.
    pub fn count(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            *self.volume_counts.entry(*node).or_default() += 1;
        }
    }

    /// Returns the nodes for a new placement within the limits. They are too few if the code does not fit.
    pub fn place(&self, volume: VolumeId, code: Shards) -> Vec<NodeId> {
        self.place_where(volume, code, |_, _| true)
    }

    /// Like `place`. `accepts` says whether a node may join those that are chosen already.
    pub fn place_where(
        &self,
        volume: VolumeId,
        code: Shards,
        accepts: impl Fn(&[NodeId], NodeId) -> bool,
    ) -> Vec<NodeId> {
        let limits = self.limits_of(code);
        let mut holders: Vec<NodeId> = Vec::new();
        while holders.len() < self.width(code) {
            let best = self.best_beside(volume, &holders, limits, |disk, _| accepts(&holders, disk.node.node));
            let Some(node) = best else { break };
            holders.push(node);
        }
        holders
    }

    /// Returns the best node for one more holder beside `others` that is within the limits, and that `accepts` allows.
    pub fn best_beside(
        &self,
        volume: VolumeId,
        others: &[NodeId],
        limits: DomainLimits,
        accepts: impl Fn(&DiskView, Overlap) -> bool,
    ) -> Option<NodeId> {
        self.best_node(
            volume,
            limits,
            |node| self.overlap(others, node),
            |disk, overlap| overlap.is_within(limits) && accepts(disk, overlap),
        )
    }

    /// Returns the best node that answers, has space, and that `accepts` allows, even beyond the limits. It prefers a
    /// host with few other holders, then such a zone, then a hard disk, then a disk with few replicas for its weight.
    pub fn best_node(
        &self,
        volume: VolumeId,
        limits: DomainLimits,
        overlap_of: impl Fn(NodeId) -> Overlap,
        accepts: impl Fn(&DiskView, Overlap) -> bool,
    ) -> Option<NodeId> {
        let crowding = |overlap: Overlap| {
            if self.has_domain_limits {
                // Two shards on one disk are better than a host or zone that must not fail.
                let excess = overlap.excess(limits);
                (excess.host + excess.zone > 0, (overlap.disk, overlap.host))
            } else {
                (false, self.in_domain(overlap))
            }
        };
        let load = |disk: &DiskView| {
            let count = self.volume_counts.get(&disk.node.node).copied().unwrap_or(0) as u64;
            count * 1_000_000 / u64::from(disk.node.weight.max(1))
        };
        let candidates = self.usable.iter().copied().filter(|disk| !disk.is_away && has_space(disk));
        candidates
            .map(|disk| (disk, overlap_of(disk.node.node)))
            .filter(|&(disk, overlap)| accepts(disk, overlap))
            .min_by_key(|&(disk, overlap)| {
                let tie = tie_breaker(GroupId(volume.0), disk.node.node);
                (crowding(overlap), overlap.zone, self.is_reserved_ssd(disk.node.node), load(disk), tie)
            })
            .map(|(disk, _)| disk.node.node)
    }
}
