//! Decides whether a key range is split or merged, and whether a new range gets a group of its own
//! (docs/internals/key-ranges.md). All functions are pure.
//!
//! Invariant: a merge never makes a range that is too large, so no range is merged and split in turn.

use std::time::Duration;

use tokio::time::Instant;

use crate::client::placement::Placement;
use crate::metadata::bucket_range::{Edge, Goal};
use crate::placement::mover::{GROUPS_PER_NODE_MAX, SPREAD_LIMIT_DIVISOR, active_nodes};
use crate::placement::ranges::history::History;

/// Ranges are split early while users who are spread over groups have fewer groups than this for each disk. A bucket
/// needs two to four, so there are enough for a few buckets.
const EARLY_GROUPS_PER_DISK: usize = 8;

/// From this many such groups for each disk, new ranges get no group of their own. Groups never merge, so a bucket that
/// keeps filling and emptying ranges would otherwise use up the groups that busy users need.
const RANGE_GROUPS_PER_DISK_MAX: usize = GROUPS_PER_NODE_MAX / 2;

/// A range with fewer objects is only split if it exceeds its limit.
const OBJECTS_MIN: u64 = 64;

/// The goal of a cut. It leaves the new range the last few names, and all that follow them later. A single name could be one
/// such as `manifest.json` that has just appeared above the ascending ones, and the new range would never get another.
pub(super) const LAST_NAMES: Goal = Goal::Entries(8);

/// A log that was not appended to for this many checks, which by default are a day, is split for its reads like any range.
const FINISHED_LOG_CHECKS: u32 = 8640;

/// A range is nearly empty with 1/N of the entries at which it can first be halved.
const NEARLY_EMPTY_DIVISOR: u64 = 16;

/// A range is merged when it has been nearly empty and idle for this many checks, which by default are ten minutes.
const MERGE_CHECKS: u32 = 60;

/// The same for a range that never had an entry, which by default is a day. An operator has made it for what is to come.
const UNUSED_MERGE_CHECKS: u32 = 8640;

/// The options of the cluster that concern key ranges. See `ClusterOptions`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RangeLimits {
    pub entries_max: u64,
    pub check_interval: Duration,
    pub group_entries_max: u64,
    pub group_operations_max: u64,
    pub split_after: Duration,
    /// Whether the operator lets buckets leave the group of their user.
    pub may_spread: bool,
}

/// What the cluster has to offer to new ranges.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    pub(super) disks: usize,
    pub(super) may_add_group: bool,
    pub(super) may_split_early: bool,
}

/// A key range, or a bucket that is not divided, at one check.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Measured {
    /// Versions, delete markers and uploads.
    pub(super) entries: u64,
    pub(super) objects: u64,
    /// The operations of the last minute.
    pub(super) operations: u64,
    pub(super) is_home: bool,
    /// Whether the range has or had any entry, as far as its records show.
    pub(super) was_used: bool,
    /// Whether no other range of the bucket lies in the same group.
    pub(super) has_own_group: bool,
    /// Whether the group is about to be split between owner keys for its load, which copies no rows.
    pub(super) is_group_divisible: bool,
    /// The entries of the whole bucket, as far as they are known.
    pub(super) bucket_entries: u64,
    pub(super) bucket_ranges: usize,
    /// The entries of the range whose names come before these. If they were not read lately, the policy assumes the best
    /// case for a cut, so that they get read.
    pub(super) previous_entries: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// The range exceeds its limit.
    Split(Goal),
    /// More disks should share the bucket.
    Spread(Goal),
    /// The names ascend, and a new range should take the last few, and those to come.
    Cut,
    /// The range has emptied. `merge_edge` chooses the neighbour.
    Merge,
}

impl Action {
    /// Returns whether the decision rests on `Measured::bucket_entries` and `Measured::previous_entries`, which may be outdated.
    pub(super) fn depends_on_other_ranges(&self) -> bool {
        matches!(self, Self::Spread(_) | Self::Cut)
    }
}

impl RangeLimits {
    /// Returns the most entries that a range can have without being halved for its size.
    pub(super) fn smallest_limit(&self) -> u64 {
        self.entries_max.min(self.early_entries())
    }

    fn early_entries(&self) -> u64 {
        (self.group_entries_max / SPREAD_LIMIT_DIVISOR).max(OBJECTS_MIN)
    }

    pub(super) fn early_operations(&self) -> u64 {
        self.group_operations_max / SPREAD_LIMIT_DIVISOR
    }

    /// Returns whether the bucket would be busy if each of its ranges had the load of this one. With a limit for each
    /// range instead, the splits would end wherever the load falls below it, and leave ranges of different sizes.
    pub(super) fn is_busy(&self, range: &Measured) -> bool {
        range.operations.saturating_mul(range.bucket_ranges as u64) > self.early_operations()
    }

    pub(super) fn is_emptied(&self, range: &Measured) -> bool {
        // A merge frees no group, and the range would need a new one when the bucket grows again.
        let entries_max = if range.has_own_group { 0 } else { self.smallest_limit() / NEARLY_EMPTY_DIVISOR };
        !range.is_home && range.entries <= entries_max && range.operations <= self.early_operations() / 2
    }

    /// Returns the goal for a range that exceeds `entries_max`. A much larger range, such as a bucket of an earlier release,
    /// gives up one range's worth at a time, because repeated halving would move most of its rows several times. Parts
    /// that are too small for a group take less time to move than the check before each split, so halving is quicker then.
    fn goal_for_limit(&self, range: &Measured) -> Goal {
        let part_entries = self.entries_max / 4 * 3;
        let are_parts_large = self.entries_max >= self.early_entries();
        if are_parts_large && part_entries < range.entries / 2 { Goal::Entries(part_entries) } else { range.half() }
    }

    /// Returns whether the target of a move with this goal should get a group of its own. That holds for every split,
    /// unless it only enforces an `entries_max` that is small for a group.
    pub(super) fn is_worth_a_group(&self, goal: &Goal) -> bool {
        match *goal {
            Goal::All => false,
            Goal::Boundary(_) => true,
            Goal::Entries(entries) => {
                let is_for_limit = self.entries_max > 0 && entries >= self.entries_max / 2;
                !is_for_limit || entries >= self.early_entries() / 2
            }
        }
    }
}

impl Capacity {
    pub(super) fn from_placement(placement: &Placement, limits: &RangeLimits) -> Self {
        let disks = active_nodes(placement);
        if disks < 2 || !limits.may_spread {
            return Self { disks, may_add_group: false, may_split_early: false };
        }
        Self::new(disks, placement.map.partitions().len(), placement.spread_groups().len())
    }

    fn new(disks: usize, groups: usize, spread_groups: usize) -> Self {
        let may_add_group = groups < GROUPS_PER_NODE_MAX * disks && spread_groups < RANGE_GROUPS_PER_DISK_MAX * disks;
        Self { disks, may_add_group, may_split_early: may_add_group && spread_groups < EARLY_GROUPS_PER_DISK * disks }
    }
}

impl Measured {
    fn half(&self) -> Goal {
        Goal::Entries((self.entries / 2).max(1))
    }

    /// Returns whether the range has too much of its bucket for all disks to get an even share. Halving ends with a power
    /// of two of equal ranges. The threshold lies between two such sizes, so that chance does not decide.
    fn has_large_share(&self, disks: usize) -> bool {
        let wanted_ranges = (2 * disks).next_power_of_two();
        // The number of ranges is limited too, because the last range of a growing log gets a large share again and again.
        self.bucket_ranges < 2 * wanted_ranges && 2 * wanted_ranges as u64 * self.entries > 3 * self.bucket_entries
    }
}

pub(super) fn decide(
    limits: &RangeLimits,
    capacity: &Capacity,
    range: &Measured,
    history: &History,
    now: Instant,
) -> Option<Action> {
    if history.next_attempt.is_some_and(|next_attempt| now < next_attempt) {
        return None;
    }
    if range.entries > limits.entries_max {
        return Some(Action::Split(limits.goal_for_limit(range)));
    }
    let merge_checks = if history.was_used { MERGE_CHECKS } else { UNUSED_MERGE_CHECKS };
    let merge_after = limits.check_interval.saturating_mul(merge_checks);
    if history.emptied_since.is_some_and(|since| now.duration_since(since) >= merge_after) {
        return Some(Action::Merge);
    }
    if capacity.may_add_group && range.objects >= OBJECTS_MIN {
        let for_load = goal_for_load(limits, capacity, range, history, now);
        if let Some(goal) = for_load.or_else(|| goal_for_size(limits, capacity, range, history, now)) {
            return Some(Action::Spread(goal));
        }
    }
    // A cut that has failed is not repeated, because each attempt delays the halving, which can use the other edge.
    let may_cut = history.attempts == 0 && history.growth.is_cuttable(now);
    (may_cut && is_large_enough_for_cut(limits, capacity, range)).then_some(Action::Cut)
}

/// A range with ascending names is cut once it and the previous range would be halved if they were one. That leaves about the
/// same ranges as halving, and moves only a few names. If old objects expire so soon that halving would make no further range,
/// the previous range has emptied, so there is no cut either.
fn is_large_enough_for_cut(limits: &RangeLimits, capacity: &Capacity, range: &Measured) -> bool {
    let previous_entries = range.previous_entries.unwrap_or(range.entries).min(range.entries);
    let joined = Measured { entries: range.entries + previous_entries, ..*range };
    // Every cut makes a group. With a small `entries_max`, the range is halved instead, which makes none.
    let is_for_limit = joined.entries > limits.entries_max.max(limits.early_entries());
    is_for_limit || should_split_early(limits, capacity, &joined)
}

fn should_split_early(limits: &RangeLimits, capacity: &Capacity, range: &Measured) -> bool {
    capacity.may_split_early && range.entries > limits.early_entries() && range.has_large_share(capacity.disks)
}

fn goal_for_load(
    limits: &RangeLimits,
    capacity: &Capacity,
    range: &Measured,
    history: &History,
    now: Instant,
) -> Option<Goal> {
    let busy = history.busy.as_ref()?;
    if now.duration_since(busy.since) < limits.split_after || range.is_group_divisible {
        return None;
    }
    let has_large_share = range.has_large_share(capacity.disks);
    let is_overloaded = range.operations > limits.group_operations_max;
    let is_end_of_log = history.growth.is_end_of_log(limits.check_interval.saturating_mul(FINISHED_LOG_CHECKS), now);
    if busy.is_mostly_writes(range.operations, now) {
        let boundary = busy.boundary()?;
        (is_overloaded || (capacity.may_split_early && has_large_share)).then(|| Goal::Boundary(boundary.to_owned()))
    } else if is_end_of_log && !is_overloaded {
        // The upper half would soon have a large share again, so halving would leave a trail of small ranges.
        None
    } else {
        // The names of reads are not known. If they are all for one name, the share ends the splits.
        (has_large_share && (is_overloaded || capacity.may_split_early)).then(|| range.half())
    }
}

fn goal_for_size(
    limits: &RangeLimits,
    capacity: &Capacity,
    range: &Measured,
    history: &History,
    now: Instant,
) -> Option<Goal> {
    if !should_split_early(limits, capacity, range) {
        return None;
    }
    // In a range that grows fast, half of the present entries are less than half by the time they have moved.
    let growing = history.busy.as_ref().filter(|busy| 10 * range.entries > 11 * busy.entries_at_start);
    let boundary = growing.and_then(|busy| busy.boundary());
    if let Some(boundary) = boundary {
        return Some(Goal::Boundary(boundary.to_owned()));
    }
    // The end of a fast log grows while it is moved. After a halving, it would again be due before it is known to ascend.
    let is_end_of_fast_log = history.attempts == 0 && history.growth.may_become_cuttable(now);
    Some(if is_end_of_fast_log { Goal::Entries(limits.early_entries() / 4) } else { range.half() })
}

/// Chooses among the neighbours, given with their entries, the one that takes an emptied range. The smaller one comes
/// first, and the other after a failed attempt.
pub(super) fn merge_edge(
    limits: &RangeLimits,
    entries: u64,
    mut neighbours: Vec<(Edge, u64)>,
    attempts: u32,
) -> Option<Edge> {
    let sum_max = if entries == 0 { limits.entries_max } else { limits.entries_max / 2 };
    neighbours.retain(|(_, neighbour_entries)| neighbour_entries + entries <= sum_max);
    neighbours.sort_by_key(|(_, neighbour_entries)| *neighbour_entries);
    let position = (attempts as usize).checked_rem(neighbours.len())?;
    Some(neighbours[position].0)
}

#[cfg(test)]
mod ascending_test;
#[cfg(test)]
mod policy_test;
