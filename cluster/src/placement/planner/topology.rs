//! The nodes that may take replicas, numbered, with their hosts and zones.

use std::collections::BTreeMap;

use crate::client::disk_roles::Tier;
use crate::id::{GroupId, HostId, NodeId};
use crate::placement::planner::NodeView;

pub struct Disk {
    pub node: NodeId,
    /// Index of its host, from 0 without gaps. The same applies to the zone.
    pub host: usize,
    pub zone: usize,
    pub weight: f64,
    pub tier: Tier,
    pub lacks_space: bool,
}

/// A host with disks that take replicas. Its nodes are lost together.
pub struct Host {
    pub host: HostId,
    pub zone: usize,
    disks: Vec<usize>,
}

pub struct Topology {
    /// In ascending order of node IDs, so that the order of the arguments does not matter.
    disks: Vec<Disk>,
    hosts: Vec<Host>,
    /// The hosts of each zone.
    zones: Vec<Vec<usize>>,
}

impl Topology {
    /// Builds the topology from the nodes that take replicas. A host belongs to one zone as a whole, which is that of
    /// its first node.
    pub fn new(nodes: &[NodeView]) -> Self {
        let mut usable: Vec<&NodeView> = nodes.iter().filter(|view| view.takes_replicas()).collect();
        usable.sort_unstable_by_key(|view| view.node);
        let mut zone_numbers: BTreeMap<&str, usize> = BTreeMap::new();
        let mut host_numbers: BTreeMap<HostId, usize> = BTreeMap::new();
        let mut zones: Vec<Vec<usize>> = Vec::new();
        let mut hosts: Vec<Host> = Vec::new();
        let mut disks = Vec::with_capacity(usable.len());
        for view in usable {
            let tier = view.role.tier;
            let weight = f64::from(view.weight);
            let host = *host_numbers.entry(view.host).or_insert_with(|| {
                let zone = *zone_numbers.entry(&view.zone).or_insert(zones.len());
                if zone == zones.len() {
                    zones.push(Vec::new());
                }
                zones[zone].push(hosts.len());
                hosts.push(Host { host: view.host, zone, disks: Vec::new() });
                hosts.len() - 1
            });
            hosts[host].disks.push(disks.len());
            disks.push(Disk {
                node: view.node,
                host,
                zone: hosts[host].zone,
                weight,
                tier,
                lacks_space: view.lacks_space,
            });
        }
        Self { disks, hosts, zones }
    }

    /// Returns only the disks of one host.
    pub fn on_host(&self, host: usize) -> Self {
        let on_host = self.disks.iter().filter(|disk| disk.host == host);
        let disks: Vec<Disk> = on_host.map(|disk| Disk { host: 0, zone: 0, ..*disk }).collect();
        let host = Host { host: self.hosts[host].host, zone: 0, disks: (0..disks.len()).collect() };
        Self { disks, hosts: vec![host], zones: vec![vec![0]] }
    }

    pub fn len(&self) -> usize {
        self.disks.len()
    }

    pub fn is_empty(&self) -> bool {
        self.disks.is_empty()
    }

    pub fn get(&self, disk: usize) -> &Disk {
        &self.disks[disk]
    }

    #[cfg(test)]
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.disks.iter().map(|disk| disk.node)
    }

    pub fn index_of(&self, node: NodeId) -> Option<usize> {
        self.disks.binary_search_by_key(&node, |disk| disk.node).ok()
    }

    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    pub fn zone_count(&self) -> usize {
        self.zones.len()
    }

    pub fn disks_of(&self, host: usize) -> &[usize] {
        &self.hosts[host].disks
    }

    pub fn hosts_of(&self, zone: usize) -> &[usize] {
        &self.zones[zone]
    }

    /// Returns how many of `holders` are on the host of `disk`.
    pub fn on_same_host(&self, holders: &[usize], disk: usize) -> usize {
        let host = self.disks[disk].host;
        holders.iter().filter(|holder| self.disks[**holder].host == host).count()
    }

    /// Returns how many of `holders` are in the zone of `disk`.
    pub fn in_same_zone(&self, holders: &[usize], disk: usize) -> usize {
        let zone = self.disks[disk].zone;
        holders.iter().filter(|holder| self.disks[**holder].zone == zone).count()
    }

    /// Returns the smallest limit for the replicas of a group in one zone that leaves space for all of them, with one on
    /// each host. Tests check plans against it.
    #[cfg(test)]
    pub fn per_zone_max(&self, replicas: usize) -> usize {
        let capacity = |limit: usize| self.zones.iter().map(|hosts| limit.min(hosts.len())).sum::<usize>();
        (1..replicas).find(|limit| capacity(*limit) >= replicas).unwrap_or(replicas)
    }
}

/// Breaks ties between equally good places, differently for each group. So the replicas of one node's groups are spread
/// over all other nodes, and all of them help to replace it. The result for a pair is always the same (SplitMix64's
/// finalizer).
pub fn tie_breaker(group: GroupId, node: NodeId) -> u64 {
    let mut mixed = (u64::from(group.0) << 40) ^ node.0.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    for _ in 0..2 {
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^= mixed >> 31;
    }
    mixed
}

#[cfg(test)]
mod tests {
    use crate::id::{HostId, NodeId};
    use crate::placement::planner::topology::Topology;
    use crate::placement::planner::{NodeState, NodeView};

    /// Builds a topology in which each disk is on its own host.
    fn topology(zones: &[&str]) -> Topology {
        let view = |(number, zone): (usize, &&str)| NodeView {
            node: NodeId(number as u64 + 1),
            host: HostId(number as u64 + 1),
            zone: (*zone).to_owned(),
            weight: 100,
            state: NodeState::Active,
            up: true,
            role: Default::default(),
            lacks_space: false,
        };
        Topology::new(&zones.iter().enumerate().map(view).collect::<Vec<_>>())
    }

    #[test]
    fn a_zone_gets_no_more_than_it_must() {
        assert_eq!(topology(&["a", "b", "c"]).per_zone_max(3), 1);
        assert_eq!(topology(&["a", "a", "b", "b"]).per_zone_max(3), 2);
        assert_eq!(topology(&["a", "a", "a"]).per_zone_max(3), 3);
        assert_eq!(topology(&["a", "b", "b", "b", "b"]).per_zone_max(5), 4, "one replica is all that zone a can take");
        assert_eq!(topology(&["a", "a", "b", "b", "c", "c"]).per_zone_max(5), 2);
    }

    #[test]
    fn a_zone_has_room_for_its_hosts_not_for_their_disks() {
        let view = |node: u64, host: u64, zone: &str| NodeView {
            node: NodeId(node),
            host: HostId(host),
            zone: zone.to_owned(),
            weight: 100,
            state: NodeState::Active,
            up: true,
            role: Default::default(),
            lacks_space: false,
        };
        let nodes = [view(1, 1, "a"), view(2, 1, "a"), view(3, 1, "other"), view(4, 4, "b"), view(5, 5, "b")];
        let topology = Topology::new(&nodes);
        assert_eq!((topology.len(), topology.hosts().len(), topology.zone_count()), (5, 3, 2), "a host is in one zone");
        assert_eq!(topology.per_zone_max(3), 2);
        assert_eq!(topology.on_host(0).nodes().collect::<Vec<_>>(), [1, 2, 3].map(NodeId));
    }
}
