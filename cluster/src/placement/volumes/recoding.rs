//! Decides which volumes get another erasure code, on which disks, and when they switch to it
//! (docs/internals/safety.md). The code is pure.
//!
//! Invariants: a volume is recoded only to survive more failures, to fit on the disks that remain, or to take less
//! space. An outage makes no volume narrower. A recoding that cannot continue holds no disk.

use std::collections::BTreeMap;

use super::balance::MIN_MOVE_DIVISOR;
use super::codes::{Shards, code_of};
use super::domains::{Disks, count_by_node, has_space};
use super::{DiskView, VolumeGoal};
use crate::id::{NodeId, VolumeId};
use crate::metadata::system_change::SystemChange;
use crate::metadata::volume::recoding::{DATA_SHARDS_MIN, NextCode};
use crate::metadata::volume::{LEVEL_3_PARITY_SHARDS_MAX, VolumeRecord};

/// The most recodings in which one disk takes part at a time. Each round of a node reads the index of the others once
/// for all of them.
const RECODINGS_PER_DISK_MAX: usize = 16;
/// 1/N of each disk stays free for new data.
const RESERVED_SPACE_DIVISOR: u64 = 10;
/// A new code is worthwhile if it takes at most this percentage of the current space.
const WORTH_PERCENT: usize = 90;

/// The bytes of each volume on one of its disks: of all blobs, and of the copies that are large enough for shards.
pub struct Sizes<'a> {
    pub all: &'a BTreeMap<VolumeId, u64>,
    pub large: &'a BTreeMap<VolumeId, u64>,
}

/// Returns the changes for recodings that are in progress: switches to the new code, and new targets that replace nodes
/// which cannot finish.
pub fn advance_recodings(disks: &[DiskView], goal: VolumeGoal, volumes: &[VolumeRecord]) -> Vec<SystemChange> {
    let mut all = Disks::new(disks, goal, volumes, |_| true);
    let advance = |record: &VolumeRecord| {
        let next = record.next_code().filter(|next| !next.target.is_empty())?;
        let volume = record.volume;
        let expected_step = record.step;
        let target = all.repaired_target(volume, next);
        if target != next.target {
            return Some(SystemChange::SetRecodingTarget { volume, target, expected_step });
        }
        let is_ready = next.is_finished() && target.iter().all(|node| all.is_present(*node));
        is_ready.then_some(SystemChange::SwitchCode { volume, expected_step })
    };
    volumes.iter().filter_map(advance).collect()
}

/// Returns the changes that begin recodings, or resume waiting ones. Volumes that tolerate too few failures come first.
pub fn begin_recodings(
    disks: &[DiskView],
    goal: VolumeGoal,
    volumes: &[VolumeRecord],
    sizes: &Sizes<'_>,
) -> Vec<SystemChange> {
    let mut present = Disks::new(disks, goal, volumes, |disk| !disk.is_away);
    let is_healthy =
        |volume: &&VolumeRecord| volume.is_settled() && volume.holders.iter().all(|node| present.is_present(*node));
    let trivial_bytes = present.trivial_bytes(volumes, sizes);
    let due = volumes
        .iter()
        .filter(is_healthy)
        .filter_map(|volume| Some((volume, present.better_code(volume, sizes, trivial_bytes)?)));
    let mut due: Vec<(&VolumeRecord, Shards)> = due.collect();
    due.sort_by_cached_key(|(volume, _)| (!present.needs_new_code(volume), volume.next_code().is_none()));

    // The shards of the new code are spread evenly by themselves, like those of new volumes.
    let Some((_, (data_shards, _))) = due.first().copied() else { return Vec::new() };
    present.volume_counts = count_by_node(volumes.iter().filter(|volume| volume.data_shards == data_shards));
    let mut incoming = Incoming::default();
    for (volume, next) in volumes.iter().filter_map(|volume| Some((volume, volume.next_code()?))) {
        incoming.add(&next.target, shard_bytes(volume, next.data_shards, sizes));
        next.target.iter().for_each(|node| *present.volume_counts.entry(*node).or_default() += 1);
    }

    let usable = present.usable.clone();
    let mut changes = Vec::new();
    for (record, (data_shards, parity)) in due {
        let volume = record.volume;
        let expected_step = record.step;
        let bytes = shard_bytes(record, data_shards, sizes);
        let width = usize::from(data_shards) + parity;
        present.usable = usable.iter().copied().filter(|disk| incoming.has_space(disk, bytes)).collect();
        let target = present.place(volume, (data_shards, parity));
        present.count(&target);
        if target.len() < width {
            continue;
        }
        incoming.add(&target, bytes);
        changes.push(if has_begun(record, (data_shards, parity)) {
            SystemChange::SetRecodingTarget { volume, target, expected_step }
        } else {
            // The target follows in the next round, when the writers know that the volume is closed.
            SystemChange::BeginRecoding { volume, data_shards, parity_shards: parity as u16, expected_step }
        });
    }
    changes
}

fn has_begun(volume: &VolumeRecord, code: Shards) -> bool {
    next_code_of(volume) == Some(code)
}

/// Returns the bytes of each shard of a volume after its recoding.
fn shard_bytes(volume: &VolumeRecord, data_shards: u16, sizes: &Sizes<'_>) -> u64 {
    let bytes = sizes.all.get(&volume.volume).copied().unwrap_or(0);
    bytes * u64::from(volume.data_shards.max(1)) / u64::from(data_shards)
}

/// Returns the free space of a disk that recodings may use, if it is known.
fn spare_bytes(disk: &DiskView) -> Option<u64> {
    disk.space.map(|space| space.free_bytes.saturating_sub(space.total_bytes / RESERVED_SPACE_DIVISOR))
}

/// Returns whether the volume has shard numbers for this code.
fn has_numbers_for(volume: &VolumeRecord, code @ (data, parity): Shards) -> bool {
    has_begun(volume, code) || volume.first_unused_shard(data + parity as u16).is_some()
}

/// Returns the code with as many data shards as the volume has shard numbers for.
fn within_numbers(volume: &VolumeRecord, (data, parity): Shards) -> Option<Shards> {
    (DATA_SHARDS_MIN..=data).rev().map(|data| (data, parity)).find(|code| has_numbers_for(volume, *code))
}

fn next_code_of(volume: &VolumeRecord) -> Option<Shards> {
    volume.next_code().map(|next| (next.data_shards, next.parity_shards.into()))
}

/// For each disk, the number of its recodings and their bytes.
#[derive(Default)]
struct Incoming(BTreeMap<NodeId, (usize, u64)>);

impl Incoming {
    fn add(&mut self, target: &[NodeId], bytes: u64) {
        for node in target {
            let (count, sum) = self.0.entry(*node).or_default();
            (*count, *sum) = (*count + 1, *sum + bytes);
        }
    }

    /// Returns whether a disk can take part in another recoding. The size of a volume may be an hour old, so there must
    /// be space for twice as much.
    fn has_space(&self, disk: &DiskView, bytes: u64) -> bool {
        let (count, sum) = self.0.get(&disk.node.node).copied().unwrap_or_default();
        count < RECODINGS_PER_DISK_MAX
            && spare_bytes(disk).is_some_and(|spare| bytes == 0 || 2 * (sum + bytes) <= spare)
    }
}

impl Disks<'_> {
    /// Returns whether no placement of the volume's shards meets the tolerance. Disks that are down count, because they
    /// may return or be replaced. In a cluster, a full disk counts only if it has a shard already.
    pub(super) fn needs_new_code(&self, volume: &VolumeRecord) -> bool {
        if volume.data_shards == 0 {
            return false;
        }
        if !self.has_domain_limits {
            let failures = usize::from(self.goal.tolerance.disks);
            return volume.parity_shards() / failures * self.domains < volume.holders.len();
        }
        let limits = self.limits(volume.parity_shards());
        let is_in_place = |(position, node): (usize, &NodeId)| {
            self.is_planned(*node) && self.overlap(&volume.holders[..position], *node).is_within(limits)
        };
        if volume.holders.iter().enumerate().all(is_in_place) {
            return false;
        }
        let could_hold = |disk: &&DiskView| {
            has_space(disk) || !self.is_present(disk.node.node) || volume.holders.contains(&disk.node.node)
        };
        let disks: Vec<&DiskView> = self.planned.iter().copied().filter(could_hold).collect();
        !self.fits(code_of(volume), &disks)
    }

    /// Returns whether a volume of a cluster can get some code that meets the tolerance, once there is space.
    pub(super) fn can_be_recoded(&self, volume: &VolumeRecord) -> bool {
        self.replacement_code(volume, &self.planned).is_some()
    }

    /// Returns the best code on these disks of a cluster for a volume that cannot keep its own. A recoding that has begun
    /// keeps its code if it can, because each attempt uses up shard numbers.
    fn replacement_code(&self, volume: &VolumeRecord, disks: &[&DiskView]) -> Option<Shards> {
        next_code_of(volume)
            .filter(|code| self.fits(*code, disks))
            .or_else(|| within_numbers(volume, self.code_on(disks)?))
            .or_else(|| within_numbers(volume, self.least_parity_code(disks)?))
    }

    /// Returns the size up to which a volume of a cluster is not worth a recoding. A recoded volume is closed for ever,
    /// so without this limit each outage would use up volumes.
    fn trivial_bytes(&self, volumes: &[VolumeRecord], sizes: &Sizes<'_>) -> u64 {
        let stored =
            |volume: &VolumeRecord| sizes.all.get(&volume.volume).copied().unwrap_or(0) * volume.holders.len() as u64;
        volumes.iter().map(stored).sum::<u64>() / self.planned.len().max(1) as u64 / MIN_MOVE_DIVISOR
    }

    fn better_code(&self, volume: &VolumeRecord, sizes: &Sizes<'_>, trivial_bytes: u64) -> Option<Shards> {
        let is_possible = |code: &Shards| has_numbers_for(volume, *code) && self.fits(*code, &self.usable);
        if !self.needs_new_code(volume) {
            // While a domain is lost, the code of new bodies may be about to change.
            let is_stable = self.usable_domains == self.domains;
            let pays =
                |code: &Shards| is_stable && volume.tier.is_none() && self.pays(volume, *code, sizes, trivial_bytes);
            return self.full_code.filter(pays).filter(is_possible);
        }
        if !self.has_domain_limits {
            let narrowest = (DATA_SHARDS_MIN, usize::from(self.goal.tolerance.disks));
            return self.full_code.into_iter().chain([narrowest]).find(is_possible);
        }
        // A disk that has just stopped answering will probably return, and allow a wider code.
        if self.planned.iter().any(|disk| disk.node.up && disk.is_away) {
            return None;
        }
        let is_empty = sizes.all.get(&volume.volume).is_none_or(|bytes| *bytes == 0);
        let can_take = |disk: &&DiskView| has_space(disk) && (is_empty || spare_bytes(disk) != Some(0));
        let disks: Vec<&DiskView> = self.usable.iter().copied().filter(can_take).collect();
        self.replacement_code(volume, &disks)
    }

    /// Returns whether a volume that meets the tolerance should still get the code of new bodies.
    fn pays(&self, volume: &VolumeRecord, (data, parity): Shards, sizes: &Sizes<'_>, trivial_bytes: u64) -> bool {
        let bytes = |sizes: &BTreeMap<VolumeId, u64>| sizes.get(&volume.volume).copied().unwrap_or(0);
        let is_trivial = self.has_domain_limits && bytes(sizes.all) <= trivial_bytes && volume.next_code().is_none();
        if volume.data_shards == 0 {
            return !is_trivial && bytes(sizes.large) > 0 && 2 * bytes(sizes.large) >= bytes(sizes.all);
        }
        let old_parity = volume.parity_shards();
        if parity > LEVEL_3_PARITY_SHARDS_MAX.max(old_parity) {
            // The operator wants more parity.
            return !is_trivial;
        }
        let data = usize::from(data);
        let old_data = usize::from(volume.data_shards);
        // Such a code had its parity only because there were few hosts.
        let is_narrow = self.has_domain_limits && old_parity >= old_data;
        let saves_space = 100 * (data + parity) * old_data <= WORTH_PERCENT * volume.holders.len() * data;
        !is_trivial && saves_space && (parity >= old_parity || is_narrow)
    }

    /// Returns the target with replacements for the nodes that cannot get or keep their shard, or an empty one if there
    /// are too few nodes.
    fn repaired_target(&mut self, volume: VolumeId, next: &NextCode) -> Vec<NodeId> {
        let limits = self.limits(next.parity_shards.into());
        let mut target = next.target.clone();
        for position in 0..target.len() {
            let node = target.remove(position);
            let disk = self.usable.iter().find(|disk| disk.node.node == node);
            let can_finish = disk.is_some_and(|disk| next.finished.contains(&node) || has_space(disk));
            if can_finish && self.overlap(&target, node).is_within(limits) {
                target.insert(position, node);
                continue;
            }
            let Some(other) = self.best_beside(volume, &target, limits, |_| true, |_| true) else { return Vec::new() };
            self.count(&[other]);
            target.insert(position, other);
        }
        target
    }
}
