//! Knows the failure domains of the disks and their limits, and picks the best disk for one more holder of a volume
//! (docs/internals/codes.md). The code is pure.

use std::collections::{BTreeMap, BTreeSet};

use super::codes::Shards;
use super::mirror::Mirror;
use super::{DiskView, VolumeGoal};
use crate::id::{GroupId, HostId, NodeId, VolumeId};
use crate::metadata::tier::TierDisks;
use crate::metadata::volume::VolumeRecord;
use crate::metadata::volume::tolerance::{DomainLimits, Location};
use crate::placement::fast_disks;
use crate::placement::planner::{NodeState, NodeView, tie_breaker};
use crate::placement::tolerance::{
    MIRROR_HOSTS, disks_of_idle_hosts, domains_without_ssds, failure_domains, spans_hosts, takes_volumes,
};

/// 1/N of each disk is reserved for new data: what only adds safety to old data does not use it.
const RESERVED_SPACE_DIVISOR: u64 = 4;

/// The disks as one round of planning sees them.
pub(super) struct Disks<'a> {
    pub goal: VolumeGoal,
    /// The disks that are meant to hold volumes, up or not.
    pub planned: Vec<&'a DiskView>,
    /// The disks that can take replicas.
    pub usable: Vec<&'a DiskView>,
    /// For each zone, one disk of each host that could take a holder when the round began.
    hosts_by_zone: Vec<Vec<&'a NodeView>>,
    pub known: BTreeMap<NodeId, &'a DiskView>,
    /// Whether there is a mirror, or three hosts or more. The word "domain" alone then means a host, and otherwise a disk.
    pub by_host: bool,
    /// Set if the volumes are mirrored on two hosts.
    pub mirror: Option<Mirror>,
    /// Whether the limits follow from the tolerance. Otherwise each domain has one holder.
    pub has_domain_limits: bool,
    /// The number of domains with a planned disk.
    pub domains: usize,
    pub usable_domains: usize,
    pub domains_without_ssds: usize,
    /// The SSDs that get volumes only as a last resort.
    reserved_ssds: BTreeSet<NodeId>,
    /// The kind of disks for each volume of a tier.
    pub tier_disks: BTreeMap<VolumeId, TierDisks>,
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

/// The failure domains of the other holders of a volume, with one entry for each holder.
#[derive(Default)]
pub(super) struct Occupancy<'a> {
    disks: Vec<NodeId>,
    hosts: Vec<HostId>,
    zones: Vec<&'a str>,
}

impl Occupancy<'_> {
    fn overlap(&self, view: &NodeView) -> Overlap {
        Overlap {
            disk: self.disks.iter().filter(|node| **node == view.node).count(),
            host: self.hosts.iter().filter(|host| **host == view.host).count(),
            zone: self.zones.iter().filter(|zone| **zone == view.zone.as_str()).count(),
        }
    }
}

/// Returns whether a usable disk can take a holder at this moment.
fn is_available(disk: &DiskView) -> bool {
    !disk.is_away && has_space(disk)
}

fn hosts_by_zone<'a>(usable: &[&'a DiskView]) -> Vec<Vec<&'a NodeView>> {
    let mut zones: BTreeMap<&str, BTreeMap<HostId, &'a NodeView>> = BTreeMap::new();
    for disk in usable.iter().copied().filter(|disk| is_available(disk)) {
        zones.entry(disk.node.zone.as_str()).or_default().insert(disk.node.host, &disk.node);
    }
    zones.into_values().map(|hosts| hosts.into_values().collect()).collect()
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
        let by_host = spans_hosts(goal.has_domain_layouts.then_some(goal.tolerance), &nodes);
        let has_domain_limits = by_host && goal.has_domain_layouts;
        let is_planned = |disk: &&DiskView| takes_volumes(&disk.node) && (by_host || disk.node.host == goal.home);
        let planned: Vec<&DiskView> = disks.iter().filter(is_planned).collect();
        let usable: Vec<&DiskView> =
            planned.iter().copied().filter(|disk| disk.node.up && is_considered(disk)).collect();
        let usable_hosts: BTreeSet<HostId> = usable.iter().map(|disk| disk.node.host).collect();
        let with_shards = volumes.iter().filter(|volume| volume.data_shards > 0);
        // A third host of weight 0 keeps what the others cannot take within the limits.
        let idle = disks_of_idle_hosts(&nodes);
        let has_third_host =
            !idle.is_empty() && volumes.iter().flat_map(VolumeRecord::nodes).any(|node| idle.contains(&node));
        let mirror = if has_domain_limits && !has_third_host { Mirror::new(&planned, goal.tolerance) } else { None };
        let domains = if mirror.is_some() { MIRROR_HOSTS } else { failure_domains(&nodes, goal.home) };
        let mut collected = Self {
            goal,
            planned,
            usable_domains: if by_host { usable_hosts.len() } else { usable.len() },
            hosts_by_zone: hosts_by_zone(&usable),
            usable,
            known: disks.iter().map(|disk| (disk.node.node, disk)).collect(),
            by_host,
            mirror,
            has_domain_limits,
            domains,
            domains_without_ssds: domains_without_ssds(&nodes, goal.home),
            reserved_ssds: fast_disks::reserved_ssds(&nodes),
            tier_disks: volumes.iter().filter_map(|volume| Some((volume.volume, volume.tier?.disks))).collect(),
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

    /// Returns whether a disk may keep its holders: it is planned, and does not count as gone or is waited for.
    pub fn is_usable(&self, node: NodeId) -> bool {
        self.is_planned(node) && self.is_up(node) || self.is_awaited(node)
    }

    pub fn is_up(&self, node: NodeId) -> bool {
        self.known.get(&node).is_some_and(|disk| disk.node.up)
    }

    /// Returns whether enough holders are up to copy or rebuild the volume.
    pub fn is_readable(&self, volume: &VolumeRecord) -> bool {
        volume.holders.iter().filter(|node| self.is_up(**node)).count() >= usize::from(volume.data_shards.max(1))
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
        if self.is_mirror_with_single_disk() {
            // That disk needs two shards to read a volume by itself. Only one disk of such a mirror may fail.
            DomainLimits { per_disk: spare.min(2), ..self.goal.tolerance.limits(spare) }
        } else if self.has_domain_limits {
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

    /// Collects the failure domains of some holders, each given by its source and its destination. A holder that is
    /// moving counts in the domains of both.
    pub fn occupancy(&self, holders: impl Iterator<Item = (NodeId, NodeId)>) -> Occupancy<'a> {
        let mut occupancy = Occupancy::default();
        for (source, destination) in holders {
            let mut counted: Option<&NodeView> = None;
            for disk in [source, destination].into_iter().filter_map(|node| self.known.get(&node).copied()) {
                let view = &disk.node;
                if counted.is_none_or(|counted| counted.node != view.node) {
                    occupancy.disks.push(view.node);
                }
                if counted.is_none_or(|counted| counted.host != view.host) {
                    occupancy.hosts.push(view.host);
                }
                if counted.is_none_or(|counted| counted.zone != view.zone) {
                    occupancy.zones.push(view.zone.as_str());
                }
                counted = Some(view);
            }
        }
        occupancy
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
            let best = self.best_beside(volume, &holders, limits, |_| true, |disk| accepts(&holders, disk.node.node));
            let Some(node) = best else { break };
            holders.push(node);
        }
        holders
    }

    /// Like `best_node`, for one more holder beside `others` that is within the limits.
    pub fn best_beside(
        &self,
        volume: VolumeId,
        others: &[NodeId],
        limits: DomainLimits,
        allows: impl Fn(Overlap) -> bool,
        accepts: impl Fn(&DiskView) -> bool,
    ) -> Option<NodeId> {
        let occupancy = self.occupancy(others.iter().map(|node| (*node, *node)));
        self.best_node(volume, limits, &occupancy, |overlap| overlap.is_within(limits) && allows(overlap), accepts)
    }

    /// Returns whether some host may have a disk with an overlap that is allowed. While a domain is lost, most searches
    /// fail in every round, and this ends them without a look at each disk.
    fn has_host_for(&self, occupancy: &Occupancy<'_>, allows: impl Fn(Overlap) -> bool) -> bool {
        self.hosts_by_zone.iter().any(|hosts| {
            let has_space_in_zone =
                hosts.first().is_some_and(|view| allows(Overlap { disk: 0, host: 0, ..occupancy.overlap(view) }));
            has_space_in_zone && hosts.iter().any(|view| allows(Overlap { disk: 0, ..occupancy.overlap(view) }))
        })
    }

    /// Returns the best node that answers, has space, and passes both tests, even beyond the limits. It prefers a host
    /// with few other holders, then such a zone, then a hard disk, then a disk with few replicas for its weight. Before
    /// all that, the volume of a tier prefers its own kind of disk within the limits.
    ///
    /// If `allows` is true for an overlap, it must be true for all smaller ones.
    pub fn best_node(
        &self,
        volume: VolumeId,
        limits: DomainLimits,
        occupancy: &Occupancy<'_>,
        allows: impl Fn(Overlap) -> bool,
        accepts: impl Fn(&DiskView) -> bool,
    ) -> Option<NodeId> {
        if !self.has_host_for(occupancy, &allows) {
            return None;
        }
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
        let kind = self.kind_of(volume);
        let candidates = self.usable.iter().copied().filter(|disk| is_available(disk) && accepts(disk));
        candidates
            .map(|disk| (disk, occupancy.overlap(&disk.node)))
            .filter(|&(_, overlap)| allows(overlap))
            .min_by_key(|&(disk, overlap)| {
                let tie = tie_breaker(GroupId(volume.0), disk.node.node);
                let is_own_kind = kind != TierDisks::Any && self.is_of_kind(disk.node.node, kind);
                let is_preferred = is_own_kind && overlap.is_within(limits);
                (!is_preferred, crowding(overlap), overlap.zone, self.is_reserved_ssd(disk.node.node), load(disk), tie)
            })
            .map(|(disk, _)| disk.node.node)
    }
}
