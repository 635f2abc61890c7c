//! Decides which volumes there should be, with how many copies or shards, and on which nodes
//! (docs/internals/volumes.md). The code is pure. The caller says which nodes are up, and `data::repair::volume_sync`
//! brings the bytes to a node.
//!
//! A cluster at format level 4 places several holders of a volume on one host, within the limits that follow from its
//! tolerance (docs/internals/codes.md). A single host, and a cluster at level 3, have one holder in each failure domain.
//!
//! Invariants: a volume only leaves nodes that are lost or drained, beyond a limit, or fuller than others, and a volume
//! whose nodes are all gone stays as it is. Planning again after a plan was carried out changes nothing.

mod balance;
mod capacity;
mod codes;
mod creation;
mod domains;
mod majorities;
mod mirror;
mod recoding;
mod targets;

use std::collections::{BTreeMap, BTreeSet};

use onggi_types::layout::Code;

use crate::client::placement::Placement;
use crate::data::DiskSpace;
use crate::id::{HostId, NodeId, VolumeId};
use crate::metadata::volume::VolumeRecord;
use crate::metadata::volume::tolerance::{FailureTolerance, Location};
use crate::placement::planner::NodeView;
use crate::placement::tolerance::{MIRROR_HOSTS, full_copies, spans_hosts, volume_hosts};
use crate::placement::volumes::domains::Disks;

pub use balance::balance;
pub use capacity::{Capacity, capacity};
pub use recoding::{Sizes, advance_recodings, begin_recodings};

/// The settings that the planned volumes should meet.
#[derive(Clone, Copy, Debug)]
pub struct VolumeGoal {
    /// The host that has the groups, while there are fewer than three.
    pub home: HostId,
    pub code: Code,
    pub tolerance: FailureTolerance,
    /// Whether the tolerance is recorded for each kind of domain. Until then, only layouts of format level 3 are planned.
    pub has_domain_layouts: bool,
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

/// Returns the changes that are due, in the order in which they must be committed.
pub fn steps(disks: &[DiskView], goal: VolumeGoal, volumes: &[VolumeRecord]) -> Vec<VolumeStep> {
    let mut all = Disks::new(disks, goal, volumes, |_| true);
    let for_absent_host = all.steps_for_absent_host(volumes);
    if !for_absent_host.is_empty() {
        return for_absent_host;
    }
    let mut planned = volumes.to_vec();
    for volume in &mut planned {
        if let Some(target) = all.new_target(volume) {
            volume.target = target;
        }
    }
    if all.has_domain_limits {
        all.spread_copies(&mut planned);
    }
    let changed = planned.iter().zip(volumes).filter(|(planned, volume)| planned.target != volume.target);
    let moves = changed.map(|(planned, volume)| VolumeStep::SetTarget {
        volume: volume.volume,
        target: planned.target.clone(),
        expected_step: volume.step,
    });
    moves.chain(creation::new_volumes(disks, goal, volumes, &planned)).collect()
}

/// Returns a predicate that says whether a volume takes new blobs. It does not while a tolerated loss would take too
/// many of its holders, or while a disk has two of its shards.
///
/// Replicated volumes are an exception as long as none of them meets the tolerance. That is so for a moment after the
/// tolerance has risen, and writes must go on. In a mirror, so is a volume that waits for its second copy. Writers choose
/// it only if no other volume is up.
pub fn takes_new_blobs(placement: &Placement) -> impl Fn(&VolumeRecord) -> bool {
    let nodes: Vec<NodeView> =
        placement.nodes.values().map(|record| NodeView::in_placement(placement, record, true)).collect();
    let by_host = spans_hosts(placement.domain_tolerance, &nodes);
    let has_domain_limits = by_host && placement.domain_tolerance.is_some();
    let is_mirrored = has_domain_limits && volume_hosts(&nodes).len() == MIRROR_HOSTS;
    let tolerance = placement.tolerance();
    let is_safe = move |volume: &VolumeRecord| meets_tolerance(volume, tolerance, |nodes| placement.locations(nodes));
    let is_open_with_copies = |volume: &&VolumeRecord| volume.is_open() && volume.data_shards == 0;
    let has_safe_copies = has_domain_limits && placement.volumes.values().filter(is_open_with_copies).any(is_safe);
    let are_apart = move |holders: &[NodeId]| {
        let locations = placement.locations(holders);
        if by_host {
            are_distinct(locations.iter().map(|location| location.host))
        } else {
            are_distinct(holders.iter())
        }
    };
    move |volume| {
        if !volume.is_open() {
            false
        } else if volume.data_shards == 0 {
            !has_safe_copies
                || is_safe(volume)
                || is_mirrored && is_single_copy(volume, |nodes| placement.locations(nodes))
        } else if has_domain_limits {
            is_safe(volume)
        } else {
            let has_enough_parity = volume.parity_shards() + 1 >= full_copies(by_host, tolerance);
            has_enough_parity && are_apart(&volume.holders) && are_apart(&volume.target) && !swaps_shards(volume)
        }
    }
}

/// Returns whether both the placement and the target of a volume survive every tolerated loss, with one holder on each
/// disk.
fn meets_tolerance<'a>(
    volume: &VolumeRecord,
    tolerance: FailureTolerance,
    locations: impl Fn(&[NodeId]) -> Vec<Location<'a>>,
) -> bool {
    let needed = usize::from(volume.data_shards.max(1));
    let survives = |nodes: &[NodeId]| {
        are_distinct(nodes.iter()) && tolerance.worst_loss(&locations(nodes)) + needed <= nodes.len()
    };
    survives(&volume.holders) && (volume.target == volume.holders || survives(&volume.target) && !swaps_shards(volume))
}

/// Returns whether a volume has one holder, and waits for a second copy on another host.
fn is_single_copy<'a>(volume: &VolumeRecord, locations: impl Fn(&[NodeId]) -> Vec<Location<'a>>) -> bool {
    matches!(volume.holders.as_slice(), [holder] if volume.target.contains(holder))
        && volume.target.len() == MIRROR_HOSTS
        && are_distinct(locations(&volume.target).iter().map(|location| location.host))
}

/// Returns whether a disk that has one shard is getting another. Writers count each disk once.
fn swaps_shards(volume: &VolumeRecord) -> bool {
    volume.newcomers().any(|node| volume.holders.contains(&node))
}

fn are_distinct<Item: Ord>(mut items: impl Iterator<Item = Item>) -> bool {
    let mut seen = BTreeSet::new();
    items.all(|item| seen.insert(item))
}

#[cfg(test)]
mod volumes_test;
