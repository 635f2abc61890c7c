//! Moves volumes from fuller disks to emptier ones, so that a disk that is added takes its share of what is stored.
//!
//! Invariants: each disk takes part in one batch of moves at a time, even if its own copy stays. A move makes two disks
//! more equal: it at least halves their difference if it reverses it. The moves therefore end.

use std::collections::{BTreeMap, BTreeSet};

use super::domains::{Disks, Overlap};
use super::{DiskView, VolumeGoal, VolumeStep};
use crate::data::{DiskSpace, FailureDomains, ReplicaSet};
use crate::id::{NodeId, VolumeId};
use crate::metadata::volume::VolumeRecord;

/// A disk gives volumes to disks that are emptier by more than 1/N of its own fill. New data goes to the emptier ones
/// anyway.
const GAP_DIVISOR: u64 = 10;

/// After a move, the receiving disk may be fuller than the giving one by 1/N, which is too little for a move back.
/// Otherwise a store with a few volumes of equal size would stop one move short of being even.
const OVERSHOOT_DIVISOR: i128 = 2 * GAP_DIVISOR as i128;

/// 1/N of each disk stays free for new data. Where several disks share one file system, the bytes of a volume that
/// moves are on it twice until the old ones are freed.
const RESERVED_SPACE_DIVISOR: u64 = 10;

/// A volume with less than 1/N of what its disk stores is not worth a move.
pub(super) const MIN_MOVE_DIVISOR: u64 = 1000;

/// Small volumes move together up to this size, because each round of moves takes some seconds whatever it copies.
const BATCH_BYTES_MAX: u64 = 256 << 20;

/// The fixed-point unit for the fill of a disk, where this value means full. It is so fine that a small store on large
/// disks is also spread evenly.
const UNITS: i128 = 1_000_000_000_000_000;

/// A smaller difference in fill is not worth the seeks of a move, if the data is spread over as many volumes on both
/// disks.
const TRIVIAL_UNITS: i128 = UNITS / 100;

/// A gap of more than 1/N of the fuller disk's fill is never trivial. A few writes give an added disk as many volumes
/// with data as any other.
const WIDE_GAP_DIVISOR: i128 = 3;

/// A hard disk takes volumes from SSDs until it is half full, and gives them some once it is three quarters full
/// (`fast_disks`).
const TAKES_FROM_SSD_UNITS: i128 = UNITS / 2;
const GIVES_TO_SSD_UNITS: i128 = UNITS / 4 * 3;

/// The bytes that the volumes on a disk have, or will have when all bytes are where they belong.
#[derive(Clone, Copy, Debug)]
struct Fill {
    node: NodeId,
    stored_bytes: u64,
    /// The number of volumes that have any bytes.
    volumes: u64,
    /// The part of the disk that the store can use.
    usable_bytes: u64,
    /// The bytes that can be added without using the part that is kept for new data.
    spare_bytes: u64,
}

impl Fill {
    fn new(node: NodeId, stored_bytes: u64, volumes: u64, space: DiskSpace) -> Self {
        let usable_bytes = space.free_bytes + space.used_bytes.max(stored_bytes);
        let spare_bytes = if space.takes_objects {
            space.free_bytes.saturating_sub(space.total_bytes / RESERVED_SPACE_DIVISOR)
        } else {
            0
        };
        Self { node, stored_bytes, volumes, usable_bytes: usable_bytes.max(1), spare_bytes }
    }

    /// Returns the fraction of the capacity that the volumes would take, in `UNITS`, after `added_bytes` were added or
    /// removed.
    fn fraction_with(&self, added_bytes: i128) -> i128 {
        (i128::from(self.stored_bytes) + added_bytes) * UNITS / i128::from(self.usable_bytes)
    }

    fn fraction(&self) -> i128 {
        self.fraction_with(0)
    }

    /// Returns both disks after a move to `other`.
    fn after_giving(self, other: Self, bytes: u64) -> (Self, Self) {
        let stored_bytes = other.stored_bytes + bytes;
        let spare_bytes = other.spare_bytes.saturating_sub(bytes);
        (
            Self {
                stored_bytes: self.stored_bytes.saturating_sub(bytes),
                volumes: self.volumes.saturating_sub(1),
                ..self
            },
            Self { stored_bytes, volumes: other.volumes + 1, spare_bytes, ..other },
        )
    }

    fn is_emptier_than(&self, other: &Self) -> bool {
        let is_less = |less: i128, more: i128| less + more / i128::from(GAP_DIVISOR) < more;
        let scaled = |volumes: u64, usable_bytes: u64| i128::from(volumes) * i128::from(usable_bytes);
        let has_fewer_volumes =
            is_less(scaled(self.volumes, other.usable_bytes), scaled(other.volumes, self.usable_bytes));
        let is_far_behind = other.fraction() - self.fraction() > TRIVIAL_UNITS.min(other.fraction() / WIDE_GAP_DIVISOR);
        is_less(self.fraction(), other.fraction()) && (has_fewer_volumes || is_far_behind)
    }

    /// Returns whether moving `bytes` to `other` is worthwhile, and leaves this disk about as full as `other`, or fuller.
    fn should_give(&self, other: &Self, bytes: u64) -> bool {
        let remaining = self.fraction_with(-i128::from(bytes));
        bytes > self.stored_bytes / MIN_MOVE_DIVISOR
            && bytes <= other.spare_bytes
            && remaining + remaining / OVERSHOOT_DIVISOR >= other.fraction_with(i128::from(bytes))
    }
}

/// Returns the volumes whose sizes a plan waits for. No disk can tell the size of the others, which may be lost for good.
pub fn volumes_to_measure(disks: &[DiskView], volumes: &[VolumeRecord]) -> Vec<VolumeRecord> {
    let up: BTreeSet<NodeId> = disks.iter().filter(|disk| disk.node.up).map(|disk| disk.node.node).collect();
    volumes.iter().filter(|volume| volume.holders.iter().any(|holder| up.contains(holder))).cloned().collect()
}

/// Returns the next moves for balance, of volumes that are otherwise in place. `sizes` has the bytes of each volume on
/// one disk.
pub fn balance(
    disks: &[DiskView],
    goal: VolumeGoal,
    volumes: &[VolumeRecord],
    sizes: &BTreeMap<VolumeId, u64>,
) -> Vec<VolumeStep> {
    let present = Disks::new(disks, goal, volumes, |disk| !disk.is_away);
    let moving = volumes.iter().filter(|volume| !volume.is_settled() && present.can_end_move(volume));
    let mut busy: BTreeSet<NodeId> = moving.flat_map(VolumeRecord::nodes).collect();
    let mut fills = present.fills(volumes, sizes);
    fills.sort_by_key(|fill| (fill.fraction(), fill.node));
    if let Some(step) = present.move_to_own_kind(volumes, sizes, &fills, &busy) {
        return vec![step];
    }
    let off_ssds = present.moves_off_ssds(volumes, sizes, &fills, &busy);
    if !off_ssds.is_empty() {
        return off_ssds;
    }
    let sum = |field: fn(&Fill) -> u64| fills.iter().map(|fill| i128::from(field(fill))).sum::<i128>();
    let mean = sum(|fill| fill.stored_bytes) * UNITS / sum(|fill| fill.usable_bytes).max(1);
    let mut held: BTreeMap<NodeId, Vec<&VolumeRecord>> = BTreeMap::new();
    for volume in volumes {
        for holder in volume.holders.iter().collect::<BTreeSet<_>>() {
            held.entry(*holder).or_default().push(volume);
        }
    }
    let mut steps = Vec::new();
    while let Some(fullest) = fills.pop() {
        let is_free = |volume: &&VolumeRecord| volume.holders.iter().all(|holder| !busy.contains(holder));
        let candidates = held.remove(&fullest.node).into_iter().flatten().filter(is_free);
        let candidates: Vec<(u64, &VolumeRecord)> =
            candidates.filter_map(|volume| Some((*sizes.get(&volume.volume)?, volume))).collect();
        let emptier = fills.iter().filter(|other| other.is_emptier_than(&fullest));
        let may_give_to_ssd = present.is_reserved_ssd(fullest.node) || fullest.fraction() > GIVES_TO_SSD_UNITS;
        let emptier = emptier.filter(|other| may_give_to_ssd || !present.is_reserved_ssd(other.node));
        let emptier = emptier.filter(|other| !busy.contains(&other.node));
        // Zones of unequal size never fill evenly, so a zone that can take nothing is tried only once.
        let mut may_enter: BTreeMap<Option<&str>, bool> = BTreeMap::new();
        let emptier = emptier.filter(|other| {
            let zone = present.known.get(&other.node).map(|disk| disk.node.zone.as_str());
            *may_enter.entry(zone).or_insert_with(|| {
                candidates.iter().any(|(_, volume)| {
                    let (before, after) = present.overlaps_of_move(volume, fullest.node, other.node);
                    after.zone <= before.zone
                })
            })
        });
        let batch = emptier
            .map(|other| present.batch(candidates.clone(), fullest, *other, mean))
            .find(|batch| !batch.is_empty());
        for (volume, target) in batch.into_iter().flatten() {
            busy.extend(volume.holders.iter().chain(&target));
            steps.push(VolumeStep::SetTarget { volume: volume.volume, target, expected_step: volume.step });
        }
    }
    steps
}

impl Disks<'_> {
    /// A move waits, perhaps for ever, while an acknowledged blob may be only on holders that are gone (`volume_sync`).
    fn can_end_move(&self, volume: &VolumeRecord) -> bool {
        let gone = volume.holders.iter().filter(|node| !self.is_up(**node)).count();
        let domains = || FailureDomains::new(self.goal.tolerance, &self.locations(&volume.holders));
        gone == 0 || self.is_readable(volume) && gone < domains().preferred_write_quorum(&ReplicaSet::from(volume))
    }

    /// Returns a move that brings a volume of a tier back to its kind of disks. `fills` has the emptiest disk first.
    fn move_to_own_kind(
        &self,
        volumes: &[VolumeRecord],
        sizes: &BTreeMap<VolumeId, u64>,
        fills: &[Fill],
        busy: &BTreeSet<NodeId>,
    ) -> Option<VolumeStep> {
        volumes.iter().find_map(|volume| {
            let kind = volume.tier?.disks;
            let bytes = *sizes.get(&volume.volume)?;
            if volume.holders.iter().any(|holder| busy.contains(holder)) {
                return None;
            }
            let mut astray = volume.holders.iter().enumerate().filter(|(_, holder)| !self.is_of_kind(**holder, kind));
            let (position, to) = astray.find_map(|(position, from)| {
                let fits = |to: &&Fill| {
                    bytes < to.spare_bytes
                        && !busy.contains(&to.node)
                        && !volume.holders.contains(&to.node)
                        && self.may_replace(volume, *from, to.node)
                };
                Some((position, fills.iter().find(fits)?.node))
            })?;
            let mut target = volume.holders.clone();
            target[position] = to;
            Some(VolumeStep::SetTarget { volume: volume.volume, target, expected_step: volume.step })
        })
    }

    /// Returns one batch of moves from SSDs to hard disks.
    fn moves_off_ssds(
        &self,
        volumes: &[VolumeRecord],
        sizes: &BTreeMap<VolumeId, u64>,
        fills: &[Fill],
        busy: &BTreeSet<NodeId>,
    ) -> Vec<VolumeStep> {
        let is_destination = |fill: &Fill| !self.is_reserved_ssd(fill.node) && !busy.contains(&fill.node);
        let mut hard_disks: Vec<Fill> = fills.iter().copied().filter(is_destination).collect();
        let mut steps = Vec::new();
        let mut batch_bytes = 0;
        let mut counts = self.volume_counts.clone();
        for volume in volumes.iter().filter(|volume| volume.holders.iter().all(|holder| !busy.contains(holder))) {
            let Some(position) = volume.holders.iter().position(|holder| self.is_reserved_ssd(*holder)) else {
                continue;
            };
            let bytes = sizes.get(&volume.volume).copied().unwrap_or(0);
            let fits = |to: &&mut Fill| {
                bytes < to.spare_bytes
                    && to.fraction_with(i128::from(bytes)) <= TAKES_FROM_SSD_UNITS
                    && !volume.holders.contains(&to.node)
                    && self.may_replace(volume, volume.holders[position], to.node)
            };
            let to = hard_disks.iter_mut().filter(fits).min_by_key(|to| (to.fraction(), counts.get(&to.node).copied()));
            let Some(to) = to else { continue };
            batch_bytes += bytes;
            if !steps.is_empty() && batch_bytes > BATCH_BYTES_MAX {
                break;
            }
            (to.stored_bytes, to.spare_bytes) = (to.stored_bytes + bytes, to.spare_bytes - bytes);
            *counts.entry(to.node).or_default() += 1;
            let mut target = volume.holders.clone();
            target[position] = to.node;
            steps.push(VolumeStep::SetTarget { volume: volume.volume, target, expected_step: volume.step });
        }
        steps
    }

    /// Returns the fill of each usable disk, except those whose free space is not known.
    fn fills(&self, volumes: &[VolumeRecord], sizes: &BTreeMap<VolumeId, u64>) -> Vec<Fill> {
        let mut stored: BTreeMap<NodeId, (u64, u64)> = BTreeMap::new();
        for volume in volumes {
            let bytes = sizes.get(&volume.volume).copied().unwrap_or(0);
            for node in &volume.target {
                let (sum, count) = stored.entry(*node).or_default();
                *sum += bytes;
                *count += u64::from(bytes > 0);
            }
        }
        let fill = |disk: &&DiskView| {
            let node = disk.node.node;
            let (bytes, count) = stored.get(&node).copied().unwrap_or_default();
            Some(Fill::new(node, bytes, count, disk.space?))
        };
        self.usable.iter().filter_map(fill).collect()
    }

    /// Returns the volumes that go from one disk to the other together, and their new targets. The giving disk stays
    /// among the fuller ones, so that it gets nothing back.
    fn batch<'a>(
        &self,
        mut candidates: Vec<(u64, &'a VolumeRecord)>,
        mut from: Fill,
        mut to: Fill,
        mean: i128,
    ) -> Vec<(&'a VolumeRecord, Vec<NodeId>)> {
        let mut moves = Vec::new();
        let mut batch_bytes = 0;
        while to.is_emptier_than(&from)
            && let Some((bytes, volume, target)) = self.best_move(&candidates, &from, &to)
        {
            batch_bytes += bytes;
            (from, to) = from.after_giving(to, bytes);
            if !moves.is_empty() && (batch_bytes > BATCH_BYTES_MAX || from.fraction() < mean || to.fraction() > mean) {
                break;
            }
            candidates.retain(|(_, other)| other.volume != volume.volume);
            moves.push((volume, target));
        }
        moves
    }

    /// Returns the largest volume that can go from one disk to the other, with its size and new target. `candidates`
    /// has the volumes on `from`, with their sizes.
    fn best_move<'a>(
        &self,
        candidates: &[(u64, &'a VolumeRecord)],
        from: &Fill,
        to: &Fill,
    ) -> Option<(u64, &'a VolumeRecord, Vec<NodeId>)> {
        let may_move = |(bytes, volume): &&(u64, &VolumeRecord)| {
            from.should_give(to, *bytes) && self.may_replace(volume, from.node, to.node)
        };
        let (bytes, best) = candidates.iter().filter(may_move).max_by_key(|(bytes, volume)| (*bytes, volume.volume))?;
        let mut target = best.holders.clone();
        // If the disk has two shards, one of them stays.
        if let Some(holder) = target.iter_mut().find(|holder| **holder == from.node) {
            *holder = to.node;
        }
        Some((*bytes, best, target))
    }

    /// Returns what a holder shares with the other holders of its volume before and after a move.
    fn overlaps_of_move(&self, volume: &VolumeRecord, from: NodeId, to: NodeId) -> (Overlap, Overlap) {
        let mut others = volume.holders.clone();
        if let Some(position) = others.iter().position(|holder| *holder == from) {
            others.remove(position);
        }
        (self.overlap(&others, from), self.overlap(&others, to))
    }

    /// Returns whether all holders of a volume are up, and it is as safe with `to` in the place of `from`. Shards may
    /// come closer together within the limits of a cluster. Copies may not, because writes need a majority of them. The
    /// volume of a tier moves only to its own kind of disk.
    fn may_replace(&self, volume: &VolumeRecord, from: NodeId, to: NodeId) -> bool {
        if volume.tier.is_some_and(|tier| !self.is_of_kind(to, tier.disks)) {
            return false;
        }
        let (before, after) = self.overlaps_of_move(volume, from, to);
        let is_as_safe = if !self.has_domain_limits {
            self.in_domain(after) <= self.in_domain(before)
        } else if volume.data_shards == 0 {
            after.is_at_most(before)
        } else {
            let limits = self.limits(volume.parity_shards());
            after.excess(limits).is_at_most(before.excess(limits))
                && (self.mirror.is_none() || after.disk <= before.disk)
        };
        is_as_safe && after.zone <= before.zone && volume.holders.iter().all(|holder| self.is_present(*holder))
    }
}
