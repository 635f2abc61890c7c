//! Decides which volumes get another erasure code, on which disks, and when they switch to it
//! (docs/internals/safety.md). The code is pure.
//!
//! Invariants: a volume is recoded only to survive more failures, or to take less space. A recoding that cannot
//! continue holds no disk.

use std::collections::BTreeMap;

use super::{DiskView, Disks, Shards, VolumeGoal, count_by_node};
use crate::id::{NodeId, VolumeId};
use crate::metadata::system_change::SystemChange;
use crate::metadata::volume::VolumeRecord;
use crate::metadata::volume::recoding::NextCode;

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
    let mut all = Disks::new(disks, goal.home, volumes, |_| true);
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
    let mut present = Disks::new(disks, goal.home, volumes, |disk| !disk.is_away);
    let is_healthy =
        |volume: &&VolumeRecord| volume.is_settled() && volume.holders.iter().all(|node| present.is_present(*node));
    let due = volumes
        .iter()
        .filter(is_healthy)
        .filter_map(|volume| Some((volume, present.better_code(volume, goal, sizes)?)));
    let mut due: Vec<(&VolumeRecord, Shards)> = due.collect();
    due.sort_by_key(|(volume, _)| (!present.is_too_weak(volume, goal), volume.next_code().is_none()));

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
        let target = present.place(volume, width);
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
    volume.next_code().is_some_and(|next| (next.data_shards, next.parity_shards.into()) == code)
}

/// Returns the bytes of each shard of a volume after its recoding.
fn shard_bytes(volume: &VolumeRecord, data_shards: u16, sizes: &Sizes<'_>) -> u64 {
    let bytes = sizes.all.get(&volume.volume).copied().unwrap_or(0);
    bytes * u64::from(volume.data_shards.max(1)) / u64::from(data_shards)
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
        let spare = disk.space.map(|space| space.free_bytes.saturating_sub(space.total_bytes / RESERVED_SPACE_DIVISOR));
        count < RECODINGS_PER_DISK_MAX && spare.is_some_and(|spare| bytes == 0 || 2 * (sum + bytes) <= spare)
    }
}

impl Disks<'_> {
    /// Returns whether no placement of the volume's shards on the failure domains survives the failures to tolerate.
    fn is_too_weak(&self, volume: &VolumeRecord, goal: VolumeGoal) -> bool {
        volume.data_shards > 0 && volume.parity_shards() / goal.failures * self.domains < volume.holders.len()
    }

    fn better_code(&self, volume: &VolumeRecord, goal: VolumeGoal, sizes: &Sizes<'_>) -> Option<Shards> {
        let current_code = self.shards(goal);
        // While a disk is lost, the code of new bodies may be about to change.
        let is_stable = self.usable_domains == self.domains;
        let is_cheaper = |(data, parity): &Shards| match volume.data_shards {
            0 => {
                let bytes = |sizes: &BTreeMap<VolumeId, u64>| sizes.get(&volume.volume).copied().unwrap_or(0);
                bytes(sizes.large) > 0 && 2 * bytes(sizes.large) >= bytes(sizes.all)
            }
            old_data => {
                let data = usize::from(*data);
                let old_data = usize::from(old_data);
                *parity >= volume.parity_shards()
                    && 100 * (data + parity) * old_data <= WORTH_PERCENT * volume.holders.len() * data
            }
        };
        let candidates = if self.is_too_weak(volume, goal) {
            [current_code, Some((2, goal.failures))]
        } else {
            [current_code.filter(|code| is_stable && is_cheaper(code)), None]
        };
        let is_possible = |code @ (data, parity): &Shards| {
            let width = data + *parity as u16;
            usize::from(width) <= self.usable_domains
                && (has_begun(volume, *code) || volume.first_unused_shard(width).is_some())
        };
        candidates.into_iter().flatten().find(is_possible)
    }

    /// Returns the target with replacements for the nodes that cannot get or keep their shard, or an empty one if there
    /// are too few nodes.
    fn repaired_target(&mut self, volume: VolumeId, next: &NextCode) -> Vec<NodeId> {
        let mut target = next.target.clone();
        for position in 0..target.len() {
            let node = target.remove(position);
            let disk = self.usable.iter().find(|disk| disk.node.node == node);
            let can_finish =
                |disk: &&DiskView| next.finished.contains(&node) || disk.space.is_none_or(|space| space.takes_objects);
            let is_kept = disk.is_some_and(can_finish) && self.overlap(&target, node) == (0, 0);
            let other = if is_kept { Some(node) } else { self.best_node(volume, &target, super::Purpose::Needed) };
            let Some(other) = other else { return Vec::new() };
            *self.volume_counts.entry(other).or_default() += usize::from(!is_kept);
            target.insert(position, other);
        }
        target
    }
}
