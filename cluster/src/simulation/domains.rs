//! The three kinds of failure domains, and what the loss of some of them takes from a placement. The checks use this
//! arithmetic instead of the planner's, so that an error there cannot hide itself.

use std::collections::BTreeMap;

use crate::client::placement::Placement;
use crate::id::NodeId;
use crate::metadata::membership::NodeRecord;
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::placement::Safety;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Domain {
    Disk,
    Host,
    Zone,
}

impl Domain {
    pub const ALL: [Self; 3] = [Self::Disk, Self::Host, Self::Zone];

    /// Returns how many domains of this kind may fail according to the status.
    pub fn may_fail(self, safety: &Safety) -> u64 {
        match self {
            Self::Disk => safety.disks_may_fail,
            Self::Host => safety.hosts_may_fail,
            Self::Zone => safety.zones_may_fail,
        }
    }

    pub fn tolerated(self, tolerance: FailureTolerance) -> u64 {
        match self {
            Self::Disk => tolerance.disks.into(),
            Self::Host => tolerance.hosts.into(),
            Self::Zone => tolerance.zones.into(),
        }
    }

    /// Returns the name of the domain of this kind that contains a disk.
    pub fn name(self, disk: &NodeRecord) -> String {
        match self {
            Self::Disk => disk.node.0.to_string(),
            Self::Host => disk.host.0.to_string(),
            Self::Zone => disk.zone.clone(),
        }
    }

    /// Returns how many of `holders` are left after the worst loss of `count` domains of this kind.
    pub fn left_after_loss(self, count: u64, holders: &[NodeId], placement: &Placement) -> usize {
        let mut by_domain: BTreeMap<String, usize> = BTreeMap::new();
        for disk in holders.iter().filter_map(|node| placement.nodes.get(node)) {
            *by_domain.entry(self.name(disk)).or_default() += 1;
        }
        let mut sizes: Vec<usize> = by_domain.into_values().collect();
        sizes.sort_unstable();
        sizes.into_iter().rev().skip(count as usize).sum()
    }
}
