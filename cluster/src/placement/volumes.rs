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
mod tiers;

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

pub use balance::{balance, volumes_to_measure};
pub use capacity::{Capacity, capacity};
pub use recoding::{Sizes, advance_recodings, begin_recodings};
pub use tiers::{new_tier_volumes, tier_code};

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

/// Returns a predicate that says whether a volume takes new blobs. See `NewBlobRule`.
pub fn takes_new_blobs(placement: &Placement) -> impl Fn(&VolumeRecord) -> bool {
    let rule = NewBlobRule::new(placement);
    move |volume| rule.takes_new_blobs(placement, volume)
}

/// Decides whether a volume takes new blobs. It does not while a tolerated loss would take too many of its holders, or
/// while a disk has two of its shards.
///
/// Replicated volumes are an exception as long as none of them meets the tolerance. That is so for a moment after the
/// tolerance has risen, and writes must go on. In a mirror, so is a volume that waits for its second copy. Writers choose
/// it only if no other volume is up.
#[derive(Clone, Copy, Debug)]
pub(super) struct NewBlobRule {
    by_host: bool,
    has_domain_limits: bool,
    is_mirrored: bool,
    tolerance: FailureTolerance,
    /// One open replicated volume that meets the tolerance of a cluster with limits.
    safe_copies: Option<VolumeId>,
}

impl NewBlobRule {
    pub fn new(placement: &Placement) -> Self {
        let nodes: Vec<NodeView> =
            placement.nodes.values().map(|record| NodeView::in_placement(placement, record, true)).collect();
        let by_host = spans_hosts(placement.domain_tolerance, &nodes);
        let has_domain_limits = by_host && placement.domain_tolerance.is_some();
        let is_mirrored = has_domain_limits && volume_hosts(&nodes).len() == MIRROR_HOSTS;
        let tolerance = placement.tolerance();
        Self { by_host, has_domain_limits, is_mirrored, tolerance, safe_copies: None }.with_safe_copies(placement)
    }

    /// Returns the rule for a placement with the same disks and tolerance, unless it judges unchanged volumes otherwise.
    pub fn if_unchanged(self, placement: &Placement) -> Option<Self> {
        let rule = self.with_safe_copies(placement);
        (rule.safe_copies.is_some() == self.safe_copies.is_some()).then_some(rule)
    }

    fn with_safe_copies(self, placement: &Placement) -> Self {
        if !self.has_domain_limits {
            return self;
        }
        let known = self.safe_copies.and_then(|volume| placement.volumes.get(&volume));
        let mut candidates = known.into_iter().chain(placement.volumes.values());
        let found =
            candidates.find(|volume| volume.is_open() && volume.data_shards == 0 && self.is_safe(placement, volume));
        Self { safe_copies: found.map(|volume| volume.volume), ..self }
    }

    pub fn takes_new_blobs(&self, placement: &Placement, volume: &VolumeRecord) -> bool {
        if !volume.is_open() {
            false
        } else if volume.data_shards == 0 {
            self.safe_copies.is_none()
                || self.is_safe(placement, volume)
                || self.is_mirrored && is_single_copy(volume, |nodes| placement.locations(nodes))
        } else if self.has_domain_limits {
            self.is_safe(placement, volume)
        } else {
            volume.parity_shards() + 1 >= full_copies(self.by_host, self.tolerance)
                && self.are_apart(placement, &volume.holders)
                && self.are_apart(placement, &volume.target)
                && !swaps_shards(volume)
        }
    }

    /// Like `takes_new_blobs`, but also for the blobs of a tier. Its volumes make no exception, because a write can do
    /// without them.
    pub fn takes_any_blobs(&self, placement: &Placement, volume: &VolumeRecord) -> bool {
        self.takes_new_blobs(placement, volume) || volume.open_for_tier().is_some() && self.is_safe(placement, volume)
    }

    fn is_safe(&self, placement: &Placement, volume: &VolumeRecord) -> bool {
        meets_tolerance(volume, self.tolerance, |nodes| placement.locations(nodes))
    }

    fn are_apart(&self, placement: &Placement, holders: &[NodeId]) -> bool {
        if self.by_host {
            are_distinct(placement.locations(holders).iter().map(|location| location.host))
        } else {
            are_distinct(holders.iter())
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
