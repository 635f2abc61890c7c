//! Decides which volumes there should be, with how many copies or shards, and on which nodes
//! (docs/internals/volumes.md). The code is pure. The caller says which nodes are up, and `data::repair::volume_sync`
//! brings the bytes to a node.
//!
//! Invariants: a volume only leaves nodes that the operator declared lost, or that are fuller than others (`balance`),
//! and a volume whose nodes are all gone stays as it is. A failure domain has one replica of a volume, or as many
//! shards as may be lost where there are fewer domains than shards. Planning again after a plan was carried out changes
//! nothing.

mod balance;
mod recoding;

use std::collections::{BTreeMap, BTreeSet};

use onggi_types::layout::Code;

use crate::client::placement::Placement;
use crate::data::DiskSpace;
use crate::id::{GroupId, HostId, NodeId, VolumeId};
use crate::metadata::membership::HOSTS_MIN;
use crate::metadata::membership::groups::majority;
use crate::metadata::volume::{PARITY_SHARDS_MAX, VolumeRecord};
use crate::placement::fast_disks;
use crate::placement::planner::{NodeState, NodeView, member_hosts, tie_breaker};
use crate::placement::tolerance::{DISKS_FOR_TWO_MIN, domains_without_ssds, failure_domains};

pub use balance::balance;
pub use recoding::{Sizes, advance_recodings, begin_recodings};

/// The number of volumes on each disk. When a disk is lost, this many others can help to replace it, and no volume is
/// more than a small part of a disk.
const VOLUMES_PER_DISK: usize = 32;
const COPIES_ON_HOSTS: usize = 3;
/// The default codes: the least number of failure domains for each, and its data and parity shards. One domain is left
/// over, so that it can be emptied, and so that there are complete volumes after a loss.
const SHARDS: [(usize, Shards); 4] = [(12, (8, 2)), (8, (5, 2)), (6, (3, 2)), (4, (2, 1))];
const COPIES: Shards = (0, 0);
/// 1/N of each disk is reserved for new data: additional copies of old data do not use it.
const RESERVED_SPACE_DIVISOR: u64 = 4;

/// The numbers of data and parity shards.
type Shards = (u16, usize);

/// The settings that the planned volumes should meet.
#[derive(Clone, Copy, Debug)]
pub struct VolumeGoal {
    /// The host that has the groups, while there are fewer than three.
    pub home: HostId,
    pub code: Code,
    /// The failures to tolerate.
    pub failures: usize,
}

/// A disk, and what is known about it.
#[derive(Clone, Debug, PartialEq)]
pub struct DiskView {
    pub node: NodeView,
    /// It did not answer for some seconds, and may be lost.
    pub is_away: bool,
    /// Its free space, or `None` if it has not answered yet.
    pub space: Option<DiskSpace>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeStep {
    /// Creates a volume on each of these lists of nodes.
    Create {
        data_shards: u16,
        holders: Vec<Vec<NodeId>>,
    },
    SetTarget {
        volume: VolumeId,
        target: Vec<NodeId>,
        expected_step: u64,
    },
}

/// What fails as a whole: a host, or a disk while there are fewer than three hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FailureDomain {
    Host(HostId),
    Disk(NodeId),
}

struct Disks<'a> {
    /// The disks that can take replicas.
    usable: Vec<&'a DiskView>,
    usable_domains: usize,
    known: BTreeMap<NodeId, &'a DiskView>,
    by_host: bool,
    /// The number of domains that are meant to hold data, up or not.
    domains: usize,
    /// The SSDs that get volumes only as a last resort.
    reserved_ssds: BTreeSet<NodeId>,
    domains_without_ssds: usize,
    /// The most data shards of any existing volume.
    data_shards_max: u16,
    /// How many replicas or shards each node has, or is getting.
    volume_counts: BTreeMap<NodeId, usize>,
}

/// The purpose of a new replica or shard of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// It replaces another one, or belongs to a new volume. No other holder is in its domain.
    Needed,
    /// An additional copy although none was lost. It is not worth the space that is reserved for new data.
    Extra,
    /// Like `Needed`, but a domain may get two shards.
    SharedDomain,
}

/// How many other holders of a volume are in a domain, and how many of these on the same disk.
type DomainOverlap = (usize, usize);

/// Returns the host that holds everything while there are fewer than three: the one that has the most replicas of
/// `groups`.
pub fn home_host<'a>(nodes: &[NodeView], groups: impl Iterator<Item = &'a [NodeId]>) -> Option<HostId> {
    let host_of: BTreeMap<NodeId, HostId> = nodes.iter().map(|view| (view.node, view.host)).collect();
    let mut replicas: BTreeMap<HostId, usize> = BTreeMap::new();
    for host in groups.flatten().filter_map(|node| host_of.get(node)) {
        *replicas.entry(*host).or_default() += 1;
    }
    replicas.into_iter().max_by_key(|(host, replicas)| (*replicas, std::cmp::Reverse(*host))).map(|(host, _)| host)
}

/// Returns the changes that are due.
pub fn steps(disks: &[DiskView], goal: VolumeGoal, volumes: &[VolumeRecord]) -> Vec<VolumeStep> {
    let mut all = Disks::new(disks, goal.home, volumes, |_| true);
    let mut steps = Vec::new();
    let mut new = BTreeMap::<Shards, usize>::new();
    for volume in volumes {
        let step = all.new_target(volume, goal);
        let target = match &step {
            Some(VolumeStep::SetTarget { target, .. }) => target,
            _ => &volume.target,
        };
        let takes_blobs = volume.is_open() && all.takes_blobs(volume, target);
        *new.entry((volume.data_shards, volume.parity_shards())).or_default() += usize::from(takes_blobs);
        steps.extend(step);
    }
    // New volumes avoid a disk that may be lost, so that new data does not wait for it.
    let mut present = Disks::new(disks, goal.home, volumes, |disk| !disk.is_away);
    let first = volumes.last().map_or(1, |last| last.volume.0 + 1);
    for shards @ (data_shards, parity) in all.shards(goal).into_iter().chain([COPIES]) {
        let width = if shards == COPIES { present.copies(goal) } else { usize::from(data_shards) + parity };
        let wanted = (VOLUMES_PER_DISK * present.usable.len()).div_ceil(width);
        // The volumes of each code are spread evenly by themselves. Otherwise new disks would be in all volumes of a
        // new code, and fill up first.
        present.volume_counts =
            count_by_node(volumes.iter().filter(|volume| (volume.data_shards, volume.parity_shards()) == shards));
        let missing = (first..).take(wanted.saturating_sub(new.get(&shards).copied().unwrap_or(0)));
        let holders: Vec<Vec<NodeId>> = missing.map(|number| present.place(VolumeId(number), width)).collect();
        // Without any volume, no large blob can be stored. So the first volumes do not wait for a host that is full or
        // away, and get their last copy later.
        let are_first_copies = volumes.is_empty() && shards == COPIES && all.by_host;
        let width_min = if are_first_copies { majority(width) } else { width };
        // Without space for all of them, a later plan creates them. Each command names the last existing volume, so a
        // plan has only one.
        if !holders.is_empty() && holders.iter().all(|holders| holders.len() >= width_min) {
            steps.push(VolumeStep::Create { data_shards, holders });
            break;
        }
    }
    steps
}

/// Returns a predicate that says whether a volume takes new blobs. A volume does not while a domain has two of its
/// shards: one shard of a blob may be missing when it is acknowledged, and then the loss of two more would be too much.
pub fn takes_new_blobs(placement: &Placement) -> impl Fn(&VolumeRecord) -> bool {
    let nodes: Vec<NodeView> = placement.nodes.values().map(|record| NodeView::from_record(record, true)).collect();
    let by_host = member_hosts(&nodes) >= HOSTS_MIN;
    let domains: BTreeMap<NodeId, FailureDomain> =
        nodes.iter().map(|node| (node.node, domain(node, by_host))).collect();
    let are_apart = move |holders: &[NodeId]| {
        let domains: BTreeSet<FailureDomain> =
            holders.iter().map(|node| domains.get(node).copied().unwrap_or(FailureDomain::Disk(*node))).collect();
        domains.len() == holders.len()
    };
    let copies = full_copies(by_host, placement.failures_to_tolerate);
    move |volume| {
        let is_holder = |node: NodeId| volume.holders.contains(&node);
        let is_spread =
            || are_apart(&volume.holders) && are_apart(&volume.target) && !volume.newcomers().any(is_holder);
        volume.is_open() && (volume.data_shards == 0 || volume.parity_shards() + 1 >= copies && is_spread())
    }
}

fn count_by_node<'a>(volumes: impl Iterator<Item = &'a VolumeRecord>) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    volumes.flat_map(|volume| &volume.target).for_each(|node| *counts.entry(*node).or_default() += 1);
    counts
}

/// Returns the number of copies of a small body. Shards must survive as many losses as these copies. Across hosts with
/// one tolerated failure, there is one more copy than a reply waits for, so that a slow host delays nobody.
fn full_copies(by_host: bool, failures: usize) -> usize {
    if by_host { COPIES_ON_HOSTS } else { failures + 1 }
}

impl<'a> Disks<'a> {
    /// Collects the disks. `is_considered` says whether a disk may get placements.
    fn new(
        disks: &'a [DiskView],
        home: HostId,
        volumes: &[VolumeRecord],
        is_considered: impl Fn(&DiskView) -> bool,
    ) -> Self {
        let nodes: Vec<NodeView> = disks.iter().map(|disk| disk.node.clone()).collect();
        let by_host = member_hosts(&nodes) >= HOSTS_MIN;
        let is_usable =
            |disk: &&DiskView| disk.node.takes_replicas() && (by_host || disk.node.host == home) && is_considered(disk);
        let usable: Vec<&DiskView> =
            disks.iter().filter(is_usable).filter(|disk| !disk.node.role.is_metadata_only).collect();
        let volume_counts = count_by_node(volumes.iter());
        let known = disks.iter().map(|disk| (disk.node.node, disk)).collect();
        let usable_domains =
            usable.iter().map(|disk| domain(&disk.node, by_host)).collect::<BTreeSet<FailureDomain>>().len();
        Self {
            usable,
            usable_domains,
            known,
            by_host,
            domains: failure_domains(&nodes, home),
            reserved_ssds: fast_disks::reserved_ssds(&nodes),
            domains_without_ssds: domains_without_ssds(&nodes, home),
            data_shards_max: volumes.iter().map(|volume| volume.data_shards).max().unwrap_or(0),
            volume_counts,
        }
    }

    fn is_reserved_ssd(&self, node: NodeId) -> bool {
        self.reserved_ssds.contains(&node)
    }

    /// Returns the number of copies for new volumes. On a machine with too few working disks, new data has fewer copies
    /// until there is another disk.
    fn copies(&self, goal: VolumeGoal) -> usize {
        let full = full_copies(self.by_host, goal.failures);
        if self.by_host { full } else { full.min(self.usable.len()).max(1) }
    }

    fn is_present(&self, node: NodeId) -> bool {
        self.known.get(&node).is_some_and(|disk| disk.node.up && !disk.is_away)
    }

    fn domain_of(&self, node: NodeId) -> FailureDomain {
        self.known.get(&node).map_or(FailureDomain::Disk(node), |disk| domain(&disk.node, self.by_host))
    }

    /// Returns the code for large blobs, if there are enough domains. Domains that are down count too.
    fn shards(&self, goal: VolumeGoal) -> Option<Shards> {
        match goal.code {
            Code::Copies => None,
            Code::Shards(data) if self.domains >= usize::from(data) + PARITY_SHARDS_MAX => {
                Some((data.into(), PARITY_SHARDS_MAX))
            }
            // With too few domains for the operator's code, the automatic choice applies.
            Code::Auto | Code::Shards(_) => {
                // SSDs count only for a code that is in use, or for the narrowest one that survives two failures.
                let counted = self.domains_without_ssds.max(if goal.failures > 1 { DISKS_FOR_TWO_MIN } else { 0 });
                let fits = |(min_domains, (data, _)): &(usize, Shards)| {
                    self.domains >= *min_domains && (counted >= *min_domains || *data <= self.data_shards_max)
                };
                let (_, (data, parity)) = SHARDS.into_iter().find(fits)?;
                let parity = parity.max(goal.failures);
                (parity + 1 >= full_copies(self.by_host, goal.failures)).then_some((data, parity))
            }
        }
    }

    /// Returns whether a volume takes new blobs, or will once it has reached `target`.
    fn takes_blobs(&self, volume: &VolumeRecord, target: &[NodeId]) -> bool {
        let is_up = |node: &&NodeId| self.known.get(*node).is_some_and(|disk| disk.node.up && !disk.is_away);
        let needed = match volume.data_shards {
            0 => majority(volume.holders.len()),
            data_shards => usize::from(data_shards) + 1,
        };
        let is_apart = |(at, node): (usize, &NodeId)| self.overlap(&target[..at], *node) == (0, 0);
        (volume.data_shards == 0 || target.iter().enumerate().all(is_apart))
            && (volume.holders.iter().filter(is_up).count() >= needed || target.iter().all(|node| is_up(&node)))
    }

    fn overlap(&self, others: &[NodeId], node: NodeId) -> DomainOverlap {
        let domain = self.domain_of(node);
        let in_domain = others.iter().filter(|other| self.domain_of(**other) == domain);
        (in_domain.count(), others.iter().filter(|other| **other == node).count())
    }

    /// Returns a step if shards should move: from domains that are lost or being emptied, and from those with several
    /// shards to emptier ones. Each shard that stays keeps its position in the code.
    fn new_shard_target(&mut self, volume: &VolumeRecord) -> Option<VolumeStep> {
        let is_up = |node: &&NodeId| self.known.get(*node).is_some_and(|disk| disk.node.up);
        if volume.holders.iter().filter(is_up).count() < usize::from(volume.data_shards) {
            return None;
        }
        let mut target = volume.target.clone();
        let may_share_domain = self.usable_domains < target.len() && volume.parity_shards() == PARITY_SHARDS_MAX;
        let purpose = if may_share_domain { Purpose::SharedDomain } else { Purpose::Needed };
        // Prefer to move a shard that is still being copied over one that is complete.
        let mut numbers: Vec<usize> = (0..target.len()).collect();
        numbers.sort_by_key(|number| volume.holders.get(*number) == target.get(*number));
        for number in numbers {
            let node = target.remove(number);
            let current_overlap = self.overlap(&target, node);
            let is_usable = self.usable.iter().any(|disk| disk.node.node == node);
            // A disk that became a metadata disk keeps a shard that would be less safe elsewhere.
            let is_metadata_disk = |disk: &&DiskView| disk.node.role.is_metadata_only && disk.node.takes_replicas();
            let can_stay = is_usable || self.known.get(&node).is_some_and(is_metadata_disk);
            let is_better = |other: &NodeId| {
                // Writers count each node once, so a node with a shard gets another one only if there is no other way.
                let is_free = purpose == Purpose::SharedDomain
                    || !volume.holders.contains(other)
                    || volume.holders[number] == *other;
                let new_overlap = self.overlap(&target, *other);
                is_free && (!can_stay || new_overlap < current_overlap || !is_usable && new_overlap == current_overlap)
            };
            let other = if is_usable && current_overlap == (0, 0) {
                None
            } else {
                self.best_node(volume.volume, &target, purpose)
            };
            let other = other.filter(is_better);
            other.iter().for_each(|other| *self.volume_counts.entry(*other).or_default() += 1);
            target.insert(number, other.unwrap_or(node));
        }
        let step = VolumeStep::SetTarget { volume: volume.volume, target, expected_step: volume.step };
        matches!(&step, VolumeStep::SetTarget { target, .. } if *target != volume.target).then_some(step)
    }

    /// Returns a step if the volume should move.
    fn new_target(&mut self, volume: &VolumeRecord, goal: VolumeGoal) -> Option<VolumeStep> {
        if volume.data_shards > 0 {
            return self.new_shard_target(volume);
        }
        let is_up = |node: &NodeId| self.known.get(node).is_some_and(|disk| disk.node.up);
        if !volume.holders.iter().any(is_up) {
            // Nothing could be copied, and the nodes may return.
            return None;
        }
        // A node that is down and being emptied will not return. Without it in the placement, the others are all that
        // must be copied.
        let is_lost = |node: &NodeId| {
            self.known.get(node).is_none_or(|disk| disk.node.state != NodeState::Active && disk.is_away)
        };
        let remaining: Vec<NodeId> = volume.holders.iter().copied().filter(|node| !is_lost(node)).collect();
        if remaining.len() < volume.holders.len() && !remaining.is_empty() {
            return Some(VolumeStep::SetTarget {
                volume: volume.volume,
                target: remaining,
                expected_step: volume.step,
            });
        }
        let mut target: Vec<NodeId> = Vec::new();
        for node in &volume.target {
            let is_apart = target.iter().all(|other| self.domain_of(*other) != self.domain_of(*node));
            if is_apart && self.usable.iter().any(|disk| disk.node.node == *node) {
                target.push(*node);
            }
        }
        let is_intact = target.len() == volume.target.len();
        let purpose = if is_intact { Purpose::Extra } else { Purpose::Needed };
        while target.len() < self.copies(goal).max(volume.target.len()) {
            let Some(node) = self.best_node(volume.volume, &target, purpose) else { break };
            target.push(node);
        }
        // Holders that cannot be replaced stay on record, in case they return.
        let mut others: Vec<NodeId> = volume.target.iter().copied().filter(|node| !target.contains(node)).collect();
        others.sort_by_key(|node| !is_up(node));
        // The operator may empty one of two disks: a reply waited for both, so the other one has everything. And the old
        // bytes of a group with five voters need no more copies than others.
        let present = target.iter().filter(|node| self.is_present(**node)).count();
        if present >= COPIES_ON_HOSTS || present == 1 && !self.by_host && self.domains == 1 {
            others.retain(|node| self.known.get(node).is_some_and(|disk| disk.node.state == NodeState::Active));
        }
        target.extend(others.into_iter().take(volume.target.len().saturating_sub(target.len())));
        if target.len() == volume.target.len() && target.iter().all(|node| volume.target.contains(node)) {
            return None;
        }
        for node in &target {
            *self.volume_counts.entry(*node).or_default() += usize::from(!volume.target.contains(node));
        }
        Some(VolumeStep::SetTarget { volume: volume.volume, target, expected_step: volume.step })
    }

    fn place(&mut self, volume: VolumeId, width: usize) -> Vec<NodeId> {
        let mut holders = Vec::new();
        while holders.len() < width
            && let Some(node) = self.best_node(volume, &holders, Purpose::Needed)
        {
            *self.volume_counts.entry(node).or_default() += 1;
            holders.push(node);
        }
        holders
    }

    /// Returns the best node for one more replica beside `target`. It prefers a zone with few of them, then a hard
    /// disk, then a disk with few replicas for its weight. Where domains have two shards, an emptier domain comes
    /// first, and then another disk of the same host.
    fn best_node(&self, volume: VolumeId, target: &[NodeId], purpose: Purpose) -> Option<NodeId> {
        let max_per_domain = if purpose == Purpose::SharedDomain { PARITY_SHARDS_MAX } else { 1 };
        let is_apart = |disk: &&&DiskView| self.overlap(target, disk.node.node).0 < max_per_domain;
        let keeps_reserve =
            |space: &DiskSpace| space.free_bytes * RESERVED_SPACE_DIVISOR >= space.free_bytes + space.used_bytes;
        let has_space = |disk: &&&DiskView| {
            disk.space.is_none_or(|space| space.takes_objects && (purpose != Purpose::Extra || keeps_reserve(&space)))
        };
        let in_zone = |zone: &str| {
            let others = target.iter().filter_map(|other| self.known.get(other));
            others.filter(|disk| disk.node.zone == zone).count()
        };
        let load = |disk: &DiskView| {
            let count = self.volume_counts.get(&disk.node.node).copied().unwrap_or(0) as u64;
            count * 1_000_000 / u64::from(disk.node.weight.max(1))
        };
        let rank = |disk: &&&DiskView| {
            let tie = tie_breaker(GroupId(volume.0), disk.node.node);
            let is_reserved = self.is_reserved_ssd(disk.node.node);
            (self.overlap(target, disk.node.node), in_zone(&disk.node.zone), is_reserved, load(disk), tie)
        };
        let is_responsive = |disk: &&&DiskView| !disk.is_away;
        self.usable
            .iter()
            .filter(is_responsive)
            .filter(is_apart)
            .filter(has_space)
            .min_by_key(rank)
            .map(|disk| disk.node.node)
    }
}

fn domain(node: &NodeView, by_host: bool) -> FailureDomain {
    if by_host { FailureDomain::Host(node.host) } else { FailureDomain::Disk(node.node) }
}

#[cfg(test)]
mod volumes_test;
