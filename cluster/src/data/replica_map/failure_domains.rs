//! The host and zone of each disk, and what follows from them for the data path: how many holders a write waits for,
//! and which disks are near (docs/internals/safety.md).

use std::collections::BTreeMap;

use crate::data::replica_map::ReplicaSet;
use crate::id::{HostId, NodeId};
use crate::metadata::volume::tolerance::{FailureTolerance, Location};
use crate::shared::Shared;

/// How far one disk is from another, the nearest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Distance {
    SameHost,
    SameZone,
    OtherZone,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureDomains {
    tolerance: FailureTolerance,
    /// The host and zone of each disk. A disk that is not listed counts as a host of its own.
    disks: Shared<BTreeMap<NodeId, (HostId, String)>>,
}

impl Default for FailureDomains {
    fn default() -> Self {
        Self::new(FailureTolerance::from_failures(1, false), &[])
    }
}

impl FailureDomains {
    pub fn new(tolerance: FailureTolerance, disks: &[Location<'_>]) -> Self {
        let disks = disks.iter().map(|disk| (disk.node, (disk.host, disk.zone.to_owned()))).collect();
        Self { tolerance, disks }
    }

    /// Returns the losses that the cluster is built to survive.
    pub fn tolerance(&self) -> FailureTolerance {
        self.tolerance
    }

    pub fn host_of(&self, node: NodeId) -> HostId {
        self.location(node).host
    }

    pub fn distance(&self, from: NodeId, to: NodeId) -> Distance {
        let from = self.location(from);
        let to = self.location(to);
        if from.host == to.host {
            Distance::SameHost
        } else if from.zone == to.zone {
            Distance::SameZone
        } else {
            Distance::OtherZone
        }
    }

    /// Returns on how many holders data must be durable, so that it can be read after the worst tolerated loss.
    pub fn preferred_write_quorum(&self, set: &ReplicaSet) -> usize {
        let holders: Vec<Location<'_>> = set.holders.iter().map(|node| self.location(*node)).collect();
        (set.read_quorum() + self.tolerance.worst_loss(&holders)).min(holders.len()).max(set.write_quorum())
    }

    /// Returns whether a volume of a mirror has one holder, and waits for its copy on the other host.
    pub fn is_single_copy(&self, set: &ReplicaSet) -> bool {
        self.tolerance.hosts > 0
            && set.holders.len() == 1
            && matches!(set.target.as_slice(), [one, other] if self.host_of(*one) != self.host_of(*other))
    }

    fn location(&self, node: NodeId) -> Location<'_> {
        match self.disks.get(&node) {
            Some((host, zone)) => Location { node, host: *host, zone },
            None => Location { node, host: HostId::from_first_node(node), zone: "" },
        }
    }
}

#[cfg(test)]
impl FailureDomains {
    /// Builds a cluster with the disks 1, 2, …, in which each host has `disks_per_host` consecutive disks. `zones` has
    /// the zone of each host.
    pub fn uniform(tolerance: FailureTolerance, disks_per_host: u64, zones: &[&str]) -> Self {
        let location = |index: u64| {
            let host = index / disks_per_host;
            Location { node: NodeId(index + 1), host: HostId(host + 1), zone: zones[host as usize] }
        };
        let disks: Vec<Location<'_>> = (0..disks_per_host * zones.len() as u64).map(location).collect();
        Self::new(tolerance, &disks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::replica_map::ReplicaMap;
    use crate::id::VolumeId;
    use crate::metadata::membership::partition_map::PartitionMap;
    use crate::metadata::volume::VolumeRecord;

    fn tolerance(disks: u16, hosts: u16, zones: u16) -> FailureTolerance {
        FailureTolerance { disks, hosts, zones }
    }

    fn quorum(domains: &FailureDomains, data_shards: u16, holders: impl IntoIterator<Item = u64>) -> usize {
        let volume = VolumeRecord::settled(VolumeId(1), holders.into_iter().map(NodeId).collect(), data_shards);
        let map = ReplicaMap::new(PartitionMap::even(1), [], Vec::new());
        let map = map.with_failure_domains(domains.clone()).with_volumes([&volume]);
        let quorum = map.preferred_write_quorum(&map.set_for_volume(VolumeId(1)).expect("is known"));
        assert_eq!(quorum, map.preferred_write_quorum(&ReplicaSet::from(&volume)), "also for a set of another map");
        quorum
    }

    #[test]
    fn a_write_waits_until_the_worst_tolerated_loss_leaves_enough() {
        let two_disks_each = FailureDomains::uniform(tolerance(2, 1, 0), 2, &[""; 4]);
        assert_eq!([quorum(&two_disks_each, 6, 1..=8), quorum(&two_disks_each, 0, [1, 3, 5])], [8, 3]);
        let three_disks_each = FailureDomains::uniform(tolerance(2, 1, 0), 3, &[""; 4]);
        assert_eq!(quorum(&three_disks_each, 8, 1..=12), 11);
        let one_disk_each = FailureDomains::uniform(tolerance(1, 1, 0), 1, &[""; 3]);
        assert_eq!([quorum(&one_disk_each, 0, 1..=3), quorum(&one_disk_each, 2, 1..=3)], [2, 3]);
        let with_zones = |zones| FailureDomains::uniform(tolerance(1, 1, zones), 1, &["a", "a", "b", "b", "c", "c"]);
        assert_eq!([quorum(&with_zones(0), 4, 1..=6), quorum(&with_zones(1), 4, 1..=6)], [5, 6]);
        assert_eq!(quorum(&FailureDomains::default(), 0, 1..=4), 3, "never less than a majority");
    }

    #[test]
    fn the_same_host_is_nearer_than_the_same_zone() {
        use Distance::{OtherZone, SameHost, SameZone};
        let domains = FailureDomains::uniform(tolerance(1, 1, 0), 2, &["a", "a", "b"]);
        let distances = [1, 2, 3, 5].map(|node| domains.distance(NodeId(1), NodeId(node)));
        assert_eq!(distances, [SameHost, SameHost, SameZone, OtherZone]);
    }
}
