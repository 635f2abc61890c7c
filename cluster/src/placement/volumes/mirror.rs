//! Keeps writes possible in a mirror while one of its two hosts is absent (docs/internals/two-machines.md). The code is
//! pure.
//!
//! Invariants: a holder leaves a placement only if the volume has two copies, because every write then waited for both.
//! It stays in the target, so it keeps its blobs. What one outage has created serves the next one.

use std::collections::{BTreeMap, BTreeSet};

use super::domains::{Disks, has_space};
use super::{DiskView, VolumeStep, is_single_copy};
use crate::id::{HostId, NodeId};
use crate::metadata::volume::VolumeRecord;
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::placement::tolerance::{COPIES_ON_HOSTS_MIN, MIRROR_HOSTS};

/// What is special about the disks of a mirror.
pub(super) struct Mirror {
    /// One of the hosts has only one disk for volumes.
    pub has_single_disk: bool,
    /// The hosts of which no disk answers.
    absent_hosts: BTreeSet<HostId>,
}

impl Mirror {
    /// Returns `None` unless the planned disks are on two hosts. A third host may still be a member, as a tiebreaker or
    /// while it is being drained.
    pub fn new(planned: &[&DiskView], tolerance: FailureTolerance) -> Option<Self> {
        let mut hosts: BTreeMap<HostId, Vec<&DiskView>> = BTreeMap::new();
        for disk in planned.iter().copied() {
            hosts.entry(disk.node.host).or_default().push(disk);
        }
        if tolerance.hosts == 0 || hosts.len() != MIRROR_HOSTS {
            return None;
        }
        let absent = hosts.iter().filter(|(_, disks)| disks.iter().all(|disk| disk.is_away || !disk.node.up));
        Some(Self {
            has_single_disk: hosts.values().any(|disks| disks.len() == 1),
            absent_hosts: absent.map(|(host, _)| *host).collect(),
        })
    }
}

impl Disks<'_> {
    /// Returns whether this is a mirror in which one host has only one disk for volumes.
    pub(super) fn is_mirror_with_single_disk(&self) -> bool {
        self.mirror.as_ref().is_some_and(|mirror| mirror.has_single_disk)
    }

    /// Returns whether a disk is on an absent host of a mirror. Only that host can replace what the disk holds, so it is
    /// waited for without a limit.
    pub(super) fn is_awaited(&self, node: NodeId) -> bool {
        let is_absent =
            |mirror: &Mirror| self.known.get(&node).is_some_and(|disk| mirror.absent_hosts.contains(&disk.node.host));
        self.mirror.as_ref().is_some_and(is_absent) && self.is_planned(node)
    }

    /// Returns the steps that give the remaining host of a mirror a volume for new blobs, if it has none. They must be
    /// committed in this order.
    pub(super) fn steps_for_absent_host(&self, volumes: &[VolumeRecord]) -> Vec<VolumeStep> {
        let planned = || self.planned.iter().map(|disk| disk.node.node);
        let absent: Vec<NodeId> = planned().filter(|node| self.is_awaited(*node)).collect();
        if absent.is_empty() {
            return Vec::new();
        }
        let with_space = self.planned.iter().filter(|disk| has_space(disk)).map(|disk| disk.node.node);
        let mut available: Vec<NodeId> = with_space.filter(|node| self.is_present(*node)).collect();
        let takes_blobs = |volume: &VolumeRecord| {
            let is_single = is_single_copy(volume, |nodes| self.locations(nodes));
            self.is_writable(volume) || is_single && volume.is_open() && available.contains(&volume.holders[0])
        };
        if available.is_empty() || volumes.iter().filter(|volume| volume.data_shards == 0).any(takes_blobs) {
            return Vec::new();
        }
        let majority = self.copies().max(COPIES_ON_HOSTS_MIN) - 1;
        available.sort_by_key(|node| self.is_reserved_ssd(*node));
        let hard_disks = available.iter().filter(|node| !self.is_reserved_ssd(**node)).count();
        available.truncate(hard_disks.max(majority));
        if available.len() < majority {
            return self.steps_for_single_copy(volumes, available[0], absent[0]);
        }
        // The absent disk catches up like any holder that has missed writes.
        let placement = |first: usize| -> Vec<NodeId> {
            let present = available.iter().cycle().skip(first).take(majority).copied();
            present.chain([absent[first % absent.len()]]).collect()
        };
        vec![VolumeStep::Create { data_shards: 0, holders: (0..available.len()).map(placement).collect() }]
    }

    /// Makes `present` the only holder of a volume with two copies, or first creates such a volume. It takes the same
    /// volume in each outage, so that all others stay readable from either host.
    fn steps_for_single_copy(&self, volumes: &[VolumeRecord], present: NodeId, absent: NodeId) -> Vec<VolumeStep> {
        let has_two_copies = |volume: &&VolumeRecord| {
            volume.is_open()
                && volume.is_settled()
                && volume.data_shards == 0
                && volume.holders.len() == MIRROR_HOSTS
                && volume.holders.contains(&present)
                && volume.holders.iter().any(|node| self.is_awaited(*node))
        };
        let Some(record) = volumes.iter().rfind(has_two_copies) else {
            return vec![VolumeStep::Create { data_shards: 0, holders: vec![vec![present, absent]] }];
        };
        let volume = record.volume;
        vec![
            VolumeStep::SetTarget { volume, target: vec![present], expected_step: record.step },
            VolumeStep::SetTarget { volume, target: record.holders.clone(), expected_step: record.step + 1 },
        ]
    }

    /// Returns whether a third host has joined a mirror while one of its hosts is away, and no replicated volume can take
    /// a blob.
    pub(super) fn is_blocked_by_mirror_layout(&self, volumes: &[VolumeRecord]) -> bool {
        let open = || volumes.iter().filter(|volume| volume.is_open() && volume.data_shards == 0);
        self.has_domain_limits
            && self.mirror.is_none()
            && open().any(|volume| volume.holders.len() == MIRROR_HOSTS && self.meets_tolerance(volume))
            && !open().any(|volume| volume.holders.len() > 1 && self.has_write_quorum(volume))
    }
}
