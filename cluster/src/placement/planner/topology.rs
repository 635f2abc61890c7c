//! The nodes that may take replicas, numbered, with the limits of their hosts and zones.

use std::cmp::Ordering;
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
}

/// A host with disks that take replicas. Its nodes are lost together, so it gets at most one replica of a group.
pub struct Host {
    pub host: HostId,
    pub zone: usize,
    /// The best tier among its disks. Its disks of other tiers get no share.
    pub tier: Tier,
    /// Total weight of its disks of that tier.
    pub weight: f64,
}

pub struct Topology {
    /// In ascending order of node IDs, so that the order of the arguments does not matter.
    disks: Vec<Disk>,
    hosts: Vec<Host>,
    /// Number of hosts in each zone.
    zones: Vec<usize>,
}

impl Topology {
    /// Builds the topology from the nodes that take replicas. A host belongs to one zone as a whole, which is that of
    /// its first node.
    pub fn new(nodes: &[NodeView]) -> Self {
        let mut usable: Vec<&NodeView> = nodes.iter().filter(|view| view.takes_replicas()).collect();
        usable.sort_unstable_by_key(|view| view.node);
        let mut zone_numbers: BTreeMap<&str, usize> = BTreeMap::new();
        let mut host_numbers: BTreeMap<HostId, usize> = BTreeMap::new();
        let mut zones = Vec::new();
        let mut hosts: Vec<Host> = Vec::new();
        let mut disks = Vec::with_capacity(usable.len());
        for view in usable {
            let tier = view.role.tier;
            let weight = f64::from(view.weight);
            let host = *host_numbers.entry(view.host).or_insert_with(|| {
                let zone = *zone_numbers.entry(&view.zone).or_insert(zones.len());
                if zone == zones.len() {
                    zones.push(0);
                }
                zones[zone] += 1;
                hosts.push(Host { host: view.host, zone, tier, weight: 0.0 });
                hosts.len() - 1
            });
            match tier.cmp(&hosts[host].tier) {
                Ordering::Less => (hosts[host].tier, hosts[host].weight) = (tier, weight),
                Ordering::Equal => hosts[host].weight += weight,
                Ordering::Greater => {}
            }
            disks.push(Disk { node: view.node, host, zone: hosts[host].zone, weight, tier });
        }
        Self { disks, hosts, zones }
    }

    /// Returns only the disks of one host.
    pub fn on_host(&self, host: usize) -> Self {
        let on_host = self.disks.iter().filter(|disk| disk.host == host);
        let disks: Vec<Disk> = on_host
            .map(|disk| Disk { node: disk.node, host: 0, zone: 0, weight: disk.weight, tier: disk.tier })
            .collect();
        let Host { host, tier, weight, .. } = self.hosts[host];
        Self { disks, hosts: vec![Host { host, zone: 0, tier, weight }], zones: vec![1] }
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

    #[cfg(test)]
    pub fn zone_count(&self) -> usize {
        self.zones.len()
    }

    /// Returns the maximum number of replicas of a group in one zone: the smallest number that leaves room for all of
    /// them.
    pub fn per_zone_max(&self, replicas: usize) -> usize {
        let capacity = |limit: usize| self.zones.iter().map(|hosts| limit.min(*hosts)).sum::<usize>();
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

// Computes how many replicas each disk should have, as close to its weight as the rules permit. The ideal share is a
// fraction, and a disk gets the whole number below or above it.

/// Smaller differences are rounding errors.
const ROUNDING: f64 = 1e-6;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Share {
    pub ideal: f64,
    pub floor: usize,
    pub ceil: usize,
}

impl Share {
    pub fn new(ideal: f64) -> Self {
        let near = ideal.round();
        if (ideal - near).abs() < ROUNDING {
            return Self { ideal: near, floor: near as usize, ceil: near as usize };
        }
        Self { ideal, floor: ideal.floor() as usize, ceil: ideal.ceil() as usize }
    }
}

/// Returns the shares of all disks for `groups` groups with `replicas` replicas.
///
/// Shares are proportional to the weights, unless that is more than a host can hold (one replica of each group) or than
/// its zone may have (`per_zone_max` of each group). The excess goes to the others, again by weight. Whole numbers next
/// to these shares can always be reached: giving each group the share/groups-th part of each disk breaks no rule, and a
/// flow with integer bounds has an integer solution.
pub fn shares(topology: &Topology, groups: usize, replicas: usize) -> Vec<Share> {
    let host_ideals = host_shares(topology.hosts(), topology.per_zone_max(replicas), groups, replicas);
    let part = |disk: &Disk| {
        let host = &topology.hosts()[disk.host];
        if disk.tier == host.tier { host_ideals[disk.host] * (disk.weight / host.weight) } else { 0.0 }
    };
    (0..topology.len()).map(|disk| Share::new(part(topology.get(disk)))).collect()
}

fn host_shares(hosts: &[Host], per_zone_max: usize, groups: usize, replicas: usize) -> Vec<f64> {
    let host_max = groups as f64;
    let zone_max = (groups * per_zone_max) as f64;
    let zone_count = hosts.iter().map(|host| host.zone + 1).max().unwrap_or(0);
    let mut ideal = vec![0.0; hosts.len()];
    let mut open: Vec<usize> = (0..hosts.len()).collect();
    let mut total = (groups * replicas) as f64;
    loop {
        spread(hosts, &open, total, host_max, &mut ideal);
        let above = |zone: &usize| {
            let zone_total: f64 = open.iter().filter(|host| hosts[**host].zone == *zone).map(|host| ideal[*host]).sum();
            zone_total > zone_max + ROUNDING
        };
        let full: Vec<usize> = (0..zone_count).filter(above).collect();
        if full.is_empty() {
            return ideal;
        }
        for zone in full {
            let members: Vec<usize> = (0..hosts.len()).filter(|host| hosts[*host].zone == zone).collect();
            spread(hosts, &members, zone_max, host_max, &mut ideal);
            open.retain(|host| hosts[*host].zone != zone);
            total -= zone_max;
        }
    }
}

/// Distributes `total` to the hosts by weight, with at most `host_max` for each. A tier gets only what the tiers before it
/// cannot hold.
fn spread(hosts: &[Host], among: &[usize], mut total: f64, host_max: f64, ideal: &mut [f64]) {
    let mut open = among.to_vec();
    loop {
        let tier = open.iter().map(|host| hosts[*host].tier).min();
        let weight_of = |host: usize| if Some(hosts[host].tier) == tier { hosts[host].weight } else { 0.0 };
        let weight: f64 = open.iter().map(|host| weight_of(*host)).sum();
        let share_of = |host: usize| total * weight_of(host) / weight;
        let (full, rest): (Vec<usize>, Vec<usize>) = open.iter().partition(|host| share_of(**host) > host_max);
        if full.is_empty() {
            open.iter().for_each(|host| ideal[*host] = share_of(*host));
            return;
        }
        total -= host_max * full.len() as f64;
        full.iter().for_each(|host| ideal[*host] = host_max);
        open = rest;
    }
}

#[cfg(test)]
mod tests {
    use crate::id::{HostId, NodeId};
    use crate::placement::planner::topology::{Topology, shares};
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
        };
        let nodes = [view(1, 1, "a"), view(2, 1, "a"), view(3, 1, "other"), view(4, 4, "b"), view(5, 5, "b")];
        let topology = Topology::new(&nodes);
        assert_eq!((topology.len(), topology.hosts().len(), topology.zone_count()), (5, 3, 2), "a host is in one zone");
        assert_eq!(topology.per_zone_max(3), 2);
        assert_eq!(topology.on_host(0).nodes().collect::<Vec<_>>(), [1, 2, 3].map(NodeId));
    }

    fn ideals(nodes: &[(&str, u32)], groups: usize) -> Vec<f64> {
        let view = |(number, (zone, weight)): (usize, &(&str, u32))| NodeView {
            node: NodeId(number as u64 + 1),
            host: HostId(number as u64 + 1),
            zone: (*zone).to_owned(),
            weight: *weight,
            state: NodeState::Active,
            up: true,
            role: Default::default(),
        };
        let nodes: Vec<NodeView> = nodes.iter().enumerate().map(view).collect();
        shares(&Topology::new(&nodes), groups, 3).into_iter().map(|share| share.ideal).collect()
    }

    #[test]
    fn shares_follow_weights_until_a_host_or_zone_is_full() {
        assert_eq!(
            ideals(&[("", 100), ("", 100), ("", 100), ("", 300)], 16),
            [10.666666666666666; 3].into_iter().chain([16.0]).collect::<Vec<_>>()
        );
        assert_eq!(ideals(&[("a", 100), ("b", 100), ("c", 100), ("d", 100)], 16), [12.0; 4]);
        // Zone c must have one replica of each group, so its only disk has all of them.
        assert_eq!(
            ideals(&[("a", 100), ("a", 300), ("b", 100), ("b", 100), ("c", 1)], 16),
            [4.0, 12.0, 8.0, 8.0, 16.0]
        );
    }
}
