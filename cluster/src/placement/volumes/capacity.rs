//! Computes how many bytes of large objects fit in the free space of the disks (docs/internals/codes.md). The code is
//! pure.
//!
//! Like the planner, it uses the full code until too many disks are full, then narrower codes, and copies at last.

use std::collections::BTreeMap;

use super::codes::{COPIES, Shards};
use super::domains::Disks;
use super::{DiskView, VolumeGoal};
use crate::id::{HostId, NodeId};
use crate::metadata::membership::groups::majority;
use crate::metadata::volume::tolerance::DomainLimits;
use crate::placement::tolerance::{holders_max, takes_volumes};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    /// The bytes of large objects that fit.
    pub usable_bytes: u64,
    /// The free space that is then left over on each disk which answers and is meant for volumes.
    pub unusable_bytes: BTreeMap<NodeId, u64>,
}

/// Returns what fits in the free space of the disks that answer.
pub fn capacity(disks: &[DiskView], goal: VolumeGoal) -> Capacity {
    let present = Disks::new(disks, goal, &[], |disk| !disk.is_away);
    let free_bytes =
        |disk: &DiskView| disk.space.filter(|space| space.takes_objects).map_or(0, |space| space.free_bytes);
    let counted = disks.iter().filter(|disk| takes_volumes(&disk.node) && present.is_present(disk.node.node));
    let mut free: BTreeMap<NodeId, u64> = counted.map(|disk| (disk.node.node, free_bytes(disk))).collect();
    let mut usable_bytes = 0;
    // Each code fills at least one disk.
    for _ in 0..present.usable.len() {
        let has_space = |disk: &&DiskView| free.get(&disk.node.node).is_some_and(|bytes| *bytes > 0);
        let with_space: Vec<&DiskView> = present.usable.iter().copied().filter(has_space).collect();
        let Some((code @ (data, _), width)) = present.next_layout(&with_space) else { break };
        let cluster = Domain::cluster(&with_space, &free, present.limits_of(code));
        let shard_bytes = largest(cluster.free_bytes() / width, |bytes| cluster.takes(bytes) >= width * bytes);
        cluster.store(width * shard_bytes, shard_bytes, &mut free);
        usable_bytes += u64::from(data.max(1)) * shard_bytes;
    }
    Capacity { usable_bytes, unusable_bytes: free }
}

impl Disks<'_> {
    /// Returns the code that large objects get on these disks, and the number of its holders.
    fn next_layout(&self, disks: &[&DiskView]) -> Option<(Shards, u64)> {
        let code = self.full_code.and_then(|full| {
            if self.has_domain_limits { self.code_on(disks) } else { self.fits(full, disks).then_some(full) }
        });
        if let Some(code) = code {
            return Some((code, self.width(code) as u64));
        }
        let holders_on = |disks: &[&DiskView]| holders_max(disks.iter().map(|disk| &disk.node), self.limits_of(COPIES));
        // Writes go on without the copies on hosts that are down, but not without those on full hosts.
        let copies = self.copies().min(holders_on(&self.usable));
        (copies >= majority(self.copies()) && holders_on(disks) >= copies).then_some((COPIES, copies as u64))
    }
}

/// A failure domain with its free space, or the whole cluster.
enum Domain {
    Disk { node: NodeId, free_bytes: u64 },
    Several { parts: Vec<Domain>, holders_max: u64 },
}

impl Domain {
    fn cluster(disks: &[&DiskView], free: &BTreeMap<NodeId, u64>, limits: DomainLimits) -> Self {
        let mut zones: BTreeMap<&str, BTreeMap<HostId, Vec<Self>>> = BTreeMap::new();
        for disk in disks {
            let node = disk.node.node;
            let free_bytes = free.get(&node).copied().unwrap_or(0);
            let hosts = zones.entry(disk.node.zone.as_str()).or_default();
            hosts.entry(disk.node.host).or_default().push(Self::Disk { node, free_bytes });
        }
        let host = |parts: Vec<Self>| Self::Several { parts, holders_max: limits.per_host as u64 };
        let zone = |hosts: BTreeMap<HostId, Vec<Self>>| Self::Several {
            parts: hosts.into_values().map(host).collect(),
            holders_max: limits.per_zone as u64,
        };
        Self::Several { parts: zones.into_values().map(zone).collect(), holders_max: u64::MAX }
    }

    fn free_bytes(&self) -> u64 {
        match self {
            Self::Disk { free_bytes, .. } => *free_bytes,
            Self::Several { parts, .. } => parts.iter().map(Self::free_bytes).sum(),
        }
    }

    /// Returns how many bytes the domain can take of data whose shards have `shard_bytes` in all.
    fn takes(&self, shard_bytes: u64) -> u64 {
        match self {
            Self::Disk { free_bytes, .. } => shard_bytes.min(*free_bytes),
            Self::Several { parts, holders_max } => {
                let of_parts: u64 = parts.iter().map(|part| part.takes(shard_bytes)).sum();
                of_parts.min(holders_max.saturating_mul(shard_bytes))
            }
        }
    }

    /// Subtracts `bytes` from `free`. The parts with the most free space take them first, which leaves the most for the
    /// next code.
    fn store(&self, bytes: u64, shard_bytes: u64, free: &mut BTreeMap<NodeId, u64>) {
        let parts = match self {
            Self::Disk { node, free_bytes } => {
                free.insert(*node, free_bytes.saturating_sub(bytes));
                return;
            }
            Self::Several { parts, .. } => parts,
        };
        let spaces: Vec<(u64, u64)> = parts.iter().map(|part| (part.free_bytes(), part.takes(shard_bytes))).collect();
        // What a part takes if it keeps `level` bytes free.
        let share = |&(free_bytes, most): &(u64, u64), level: u64| free_bytes.saturating_sub(level).min(most);
        let total = |level: u64| spaces.iter().map(|space| share(space, level)).sum::<u64>();
        let level = largest(self.free_bytes(), |level| total(level) >= bytes);
        let mut remainder = bytes.saturating_sub(total(level + 1));
        for (part, space) in parts.iter().zip(&spaces) {
            let rounded_down = share(space, level + 1);
            let extra = remainder.min(share(space, level) - rounded_down);
            remainder -= extra;
            part.store(rounded_down + extra, shard_bytes, free);
        }
    }
}

/// Returns the largest number up to `most` for which `holds` is true, or 0. It must be true for all smaller numbers too.
fn largest(mut most: u64, holds: impl Fn(u64) -> bool) -> u64 {
    let mut least = 0;
    while least < most {
        let middle = least + (most - least).div_ceil(2);
        if holds(middle) {
            least = middle;
        } else {
            most = middle - 1;
        }
    }
    least
}
