//! Decides which volumes to create: enough of each code for the disks, and a few narrow ones while a failure domain is
//! away or full (docs/internals/codes.md). The code is pure.
//!
//! Invariant: volumes are never deleted, so the number of open volumes of a code is bounded by the number of disks,
//! however often hosts come and go.

use super::codes::{COPIES, Shards, code_of};
use super::domains::{Disks, count_by_node, has_space, keeps_reserve};
use super::{DiskView, VolumeGoal, VolumeStep};
use crate::id::{NodeId, VolumeId};
use crate::metadata::membership::groups::majority;
use crate::metadata::volume::VolumeRecord;

/// The number of volumes of a code on each disk. When a disk is lost, this many others can help to replace it, and no
/// volume is more than a small part of a disk.
const VOLUMES_PER_DISK: usize = 32;

/// The number of volumes on each disk of a cluster for a code that may be needed only briefly: during an outage, or
/// while a host joins disk by disk.
const FEW_VOLUMES_PER_DISK: usize = 4;

/// A disk is in use once it stores this many bytes, or 1/N of its size.
const IN_USE_BYTES: u64 = 1 << 30;
const IN_USE_DIVISOR: u64 = 20;

/// Returns the next volumes to create. `planned` has `volumes` with the targets of this round.
///
/// Each command names the last existing volume, so a plan has only one.
pub(super) fn new_volumes(
    disks: &[DiskView],
    goal: VolumeGoal,
    volumes: &[VolumeRecord],
    planned: &[VolumeRecord],
) -> Option<VolumeStep> {
    // New volumes avoid a disk that may be lost, so that new data does not wait for it.
    let mut present = Disks::new(disks, goal, volumes, |disk| !disk.is_away);
    let mut code = present.full_code;
    if present.has_domain_limits {
        present.usable.retain(|disk| has_space(disk));
        code = code.and_then(|_| present.code_on(&present.usable));
    }
    let first = volumes.last().map_or(1, |last| last.volume.0 + 1);
    for code @ (data_shards, _) in code.into_iter().chain([COPIES]) {
        // The volumes of each code are spread evenly by themselves. Otherwise new disks would be in all volumes of a
        // new code, and fill up first.
        present.volume_counts = count_by_node(volumes.iter().filter(|volume| code_of(volume) == code));
        // Without any volume, no large blob can be stored. So the first volumes do not wait for a host that is full or
        // away, and get their last copy later. Neither do the first volumes after a mirror.
        let are_first_copies =
            code == COPIES && present.by_host && (volumes.is_empty() || present.is_blocked_by_mirror_layout(planned));
        let width = present.width(code);
        let width_min = if are_first_copies { majority(width) } else { width };
        let numbers = (first..).take(present.missing_volumes(code, planned));
        let place = |number: u32| {
            let placement = present.place(VolumeId(number), code);
            present.count(&placement);
            (placement.len() >= width_min).then_some(placement)
        };
        // Without space for all of them, a later plan creates them.
        let holders: Option<Vec<Vec<NodeId>>> = numbers.map(place).collect();
        if let Some(holders) = holders.filter(|holders| !holders.is_empty()) {
            return Some(VolumeStep::Create { data_shards, holders });
        }
    }
    if !present.has_domain_limits || present.has_outage() {
        return None;
    }
    let holders = present.copies_for_blocking_loss(planned, VolumeId(first))?;
    Some(VolumeStep::Create { data_shards: 0, holders: vec![holders] })
}

impl Disks<'_> {
    /// Returns how many more volumes of this code the usable disks should have.
    fn missing_volumes(&self, code: Shards, volumes: &[VolumeRecord]) -> usize {
        let wanted = |per_disk: usize| (per_disk * self.usable.len()).div_ceil(self.width(code));
        let open = || volumes.iter().filter(move |volume| volume.is_open() && code_of(volume) == code);
        if !self.has_domain_limits {
            return wanted(VOLUMES_PER_DISK)
                .saturating_sub(open().filter(|volume| self.will_take_blobs(volume)).count());
        }
        let in_general =
            if self.is_lasting(code) { wanted(VOLUMES_PER_DISK).saturating_sub(open().count()) } else { 0 };
        let writable = volumes.iter().filter(|volume| self.replaces(volume, code) && self.is_writable(volume));
        let for_now = wanted(FEW_VOLUMES_PER_DISK).saturating_sub(writable.count());
        if code == COPIES {
            return in_general.max(for_now);
        }
        // Long outages rebuild the volumes of earlier outages on other hosts, so the next one would create them again.
        // At this limit, blobs are replicated until the same has happened to the existing volumes.
        let limit = wanted(VOLUMES_PER_DISK + FEW_VOLUMES_PER_DISK * self.domains);
        let with_space = open().filter(|volume| !self.has_full_disk(volume)).count();
        in_general.max(for_now.min(limit.saturating_sub(with_space)))
    }

    /// Returns whether a code of a cluster will get much data: it is not narrow because of an outage, the disks have
    /// space, and none of them has just joined.
    fn is_lasting(&self, code: Shards) -> bool {
        if code == COPIES {
            return true;
        }
        let is_in_use = |disk: &&DiskView| {
            let enough = |size: u64| IN_USE_BYTES.min(size / IN_USE_DIVISOR);
            self.is_reserved_ssd(disk.node.node)
                || disk.space.is_some_and(|space| space.used_bytes > enough(space.used_bytes + space.free_bytes))
        };
        (self.full_code == Some(code) || !self.has_outage())
            && self.usable.iter().all(is_in_use)
            && self.usable.iter().any(|disk| keeps_reserve(disk))
    }

    /// Returns whether a volume makes one of this code unnecessary. A wider code replaces a narrow one, unless its
    /// blobs would lack the shards of a host that is away.
    fn replaces(&self, volume: &VolumeRecord, code @ (data, _): Shards) -> bool {
        let is_narrow = code != COPIES && self.full_code != Some(code);
        if !is_narrow {
            return code_of(volume) == code;
        }
        let is_host_away = self.usable_domains < self.domains;
        let is_complete = volume.holders.iter().all(|node| self.is_present(*node));
        let wider = data..=u16::from(self.goal.code.data_shards_max());
        wider.contains(&volume.data_shards) && (is_complete || !is_host_away)
    }

    fn has_outage(&self) -> bool {
        self.planned.iter().any(|disk| !self.is_present(disk.node.node))
    }

    fn has_full_disk(&self, volume: &VolumeRecord) -> bool {
        let is_full =
            |node: NodeId| self.is_present(node) && self.known.get(&node).is_some_and(|disk| !has_space(disk));
        volume.nodes().any(is_full)
    }

    pub(super) fn has_write_quorum(&self, volume: &VolumeRecord) -> bool {
        let needed = match volume.data_shards {
            0 => majority(volume.holders.len()),
            data_shards => usize::from(data_shards) + 1,
        };
        volume.holders.iter().filter(|node| self.is_present(**node)).count() >= needed
    }

    /// Returns whether a volume of a cluster with limits can take a blob at this moment.
    pub(super) fn is_writable(&self, volume: &VolumeRecord) -> bool {
        volume.is_open() && self.has_write_quorum(volume) && !self.has_full_disk(volume) && self.meets_tolerance(volume)
    }

    /// Returns whether a volume takes new blobs, or will once it has reached its target, where each domain has one holder.
    fn will_take_blobs(&self, volume: &VolumeRecord) -> bool {
        let target = &volume.target;
        let is_apart = |(at, node): (usize, &NodeId)| self.in_domain(self.overlap(&target[..at], *node)) == (0, 0);
        (volume.data_shards == 0 || target.iter().enumerate().all(is_apart))
            && (self.has_write_quorum(volume) || target.iter().all(|node| self.is_present(*node)))
    }
}
