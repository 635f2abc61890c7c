//! Groups in clusters that have recorded a tolerance for disks, hosts and zones.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::minimum::minimum_moves_within;
use super::steps::{begin, change, cluster, make};
use super::{node, on_host};
use crate::client::disk_roles::Tier;
use crate::client::placement::Placement;
use crate::id::{GroupId, HostId, NodeId, OwnerKey, VolumeId};
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::membership::{GroupRecord, RangeRecord};
use crate::metadata::volume::tolerance::{FailureTolerance, Location};
use crate::metadata::volume::{Holds, VolumeRecord};
use crate::placement::planner::spread::Spread;
use crate::placement::planner::topology::Topology;
use crate::placement::planner::{GroupView, NodeState, NodeView, leaders_in, targets};

pub const ONE_OF_EACH: FailureTolerance = FailureTolerance { disks: 1, hosts: 1, zones: 0 };
pub const TWO_DISKS: FailureTolerance = FailureTolerance { disks: 2, hosts: 1, zones: 0 };

pub struct TestCluster {
    /// Node N is at index N - 1.
    pub nodes: Vec<NodeView>,
    pub placement: Placement,
}

impl TestCluster {
    /// Returns a cluster with every group on node 1, and all bytes in volumes.
    fn new(nodes: Vec<NodeView>, groups: u32, tolerance: FailureTolerance) -> Self {
        let mut placement = Placement::single_node(PartitionMap::even(groups), NodeId(1));
        let owners = RangeRecord { first: OwnerKey(0), last: OwnerKey(u64::MAX) };
        let holds = Holds::Old { owners, part: 0, parts: 1 };
        let volume = VolumeRecord { holds, ..VolumeRecord::settled(VolumeId(1), vec![NodeId(1)], 0) };
        placement.volumes.insert(volume.volume, volume);
        placement.failures_to_tolerate = tolerance.failures().into();
        placement.domain_tolerance = Some(tolerance);
        Self { nodes, placement }
    }

    /// Returns a settled cluster whose hosts have these numbers of disks.
    pub fn with_disks(hosts: &[usize], tolerance: FailureTolerance) -> Self {
        let hosts: Vec<(usize, Vec<u32>)> = hosts.iter().map(|disks| (0, vec![100; *disks])).collect();
        let mut cluster = Self::new(begin(&hosts), 12, tolerance);
        cluster.settle();
        cluster
    }

    fn groups(&self) -> Vec<GroupView> {
        self.placement.groups.values().map(GroupView::from_record).collect()
    }

    fn owner_groups(&self) -> Vec<GroupView> {
        self.groups().into_iter().filter(|view| view.group != GroupId::SYSTEM).collect()
    }

    /// Carries out a plan, and checks that it is deterministic and final. Returns the copies of the owners' groups.
    pub fn settle(&mut self) -> u64 {
        let planned = targets(self.nodes.clone(), self.groups(), &self.placement);
        let reversed = self.nodes.iter().rev().cloned().collect();
        assert_eq!(targets(reversed, self.groups().into_iter().rev().collect(), &self.placement), planned);
        let copies_of =
            |view: &GroupView| planned[&view.group].iter().filter(|node| !view.voters.contains(node)).count();
        let copies: usize = self.owner_groups().iter().map(copies_of).sum();
        for (group, target) in &planned {
            self.placement.groups.insert(*group, GroupRecord::settled(*group, target.clone()));
        }
        assert_eq!(targets(self.nodes.clone(), self.groups(), &self.placement), planned, "the plan is not final");
        copies as u64
    }

    fn view(&self, node: NodeId) -> &NodeView {
        &self.nodes[node.0 as usize - 1]
    }

    /// Returns a group's voters on each host, such as `2+2+1`.
    fn shape(&self, group: GroupId) -> String {
        let mut by_host: BTreeMap<HostId, usize> = BTreeMap::new();
        for voter in self.placement.voters(group) {
            *by_host.entry(self.view(*voter).host).or_default() += 1;
        }
        let mut counts: Vec<usize> = by_host.into_values().collect();
        counts.sort_unstable();
        counts.iter().rev().map(ToString::to_string).collect::<Vec<_>>().join("+")
    }

    /// Returns the different shapes of all groups, including the system group.
    pub fn shapes(&self) -> Vec<String> {
        let shapes: BTreeSet<String> = self.placement.groups.keys().map(|group| self.shape(*group)).collect();
        shapes.into_iter().collect()
    }

    /// Returns how many groups of owners each node has.
    pub fn counts(&self) -> Vec<usize> {
        let groups = self.owner_groups();
        self.nodes.iter().map(|view| groups.iter().filter(|group| group.voters.contains(&view.node)).count()).collect()
    }

    /// Returns whether every group keeps its majority after any of these losses.
    fn survives(&self, tolerance: FailureTolerance) -> bool {
        self.placement.groups.values().all(|record| {
            let views = record.voters.iter().map(|voter| self.view(*voter));
            let locations: Vec<Location<'_>> =
                views.map(|view| Location { node: view.node, host: view.host, zone: &view.zone }).collect();
            2 * tolerance.worst_loss(&locations) < locations.len()
        })
    }
}

#[test]
fn voters_are_spread_over_as_many_hosts_as_there_are() {
    let shapes = |hosts: &[usize], disks: u16, failing_hosts: u16| {
        TestCluster::with_disks(hosts, FailureTolerance { disks, hosts: failing_hosts, zones: 0 }).shapes()
    };
    assert_eq!(shapes(&[1, 1, 1], 1, 1), ["1+1+1"]);
    assert_eq!(shapes(&[2, 2, 2], 2, 1), ["2+2+1"]);
    assert_eq!(shapes(&[7, 7, 2], 2, 1), ["2+2+1"]);
    assert_eq!(shapes(&[4, 4, 4, 4], 2, 1), ["2+1+1+1"]);
    assert_eq!(shapes(&[9, 9, 1, 1, 1], 2, 1), ["1+1+1+1+1"]);
    assert_eq!(shapes(&[3, 3, 3], 3, 1), ["3+2+2"]);
    assert_eq!(shapes(&[2; 7], 3, 3), ["1+1+1+1+1+1+1"]);
    assert_eq!(shapes(&[8], 3, 0), ["7"]);
    assert_eq!(shapes(&[4], 2, 0), ["4"]);
}

#[test]
fn a_host_has_one_voter_until_the_tolerance_is_recorded_and_the_bytes_are_in_volumes() {
    let mut cluster = TestCluster::with_disks(&[2, 2, 2], ONE_OF_EACH);
    cluster.placement.domain_tolerance = None;
    assert_eq!(cluster.settle(), 0);
    assert_eq!(cluster.shapes(), ["1+1+1"]);

    cluster.placement.domain_tolerance = Some(TWO_DISKS);
    let volumes = std::mem::take(&mut cluster.placement.volumes);
    assert_eq!(cluster.settle(), 0);

    cluster.placement.volumes = volumes;
    assert_eq!(cluster.settle(), 24, "the three voters stay");
    assert_eq!(cluster.counts(), [10; 6]);
}

#[test]
fn one_ssd_in_each_of_three_hosts_is_a_majority_and_leads() {
    let mut cluster = TestCluster::with_disks(&[3, 3, 3], TWO_DISKS);
    for ssd in [0, 3, 6] {
        cluster.nodes[ssd].role.tier = Tier::Fast;
    }
    cluster.settle();
    assert_eq!(cluster.shapes(), ["2+2+1"]);
    assert_eq!(cluster.counts(), [12, 4, 4, 12, 4, 4, 12, 4, 4]);
    let leaders: BTreeSet<NodeId> = leaders_in(&cluster.placement, &cluster.nodes).into_values().collect();
    assert_eq!(leaders, BTreeSet::from([1, 4, 7].map(NodeId)));
}

#[test]
fn lost_disks_are_replaced_within_the_limits() {
    let mut cluster = TestCluster::with_disks(&[2, 2, 2], TWO_DISKS);
    cluster.nodes[0].up = false;
    assert_eq!(cluster.settle(), 10);
    assert_eq!(cluster.counts(), [0, 12, 12, 12, 12, 12]);
    cluster.nodes[2].up = false;
    assert_eq!(cluster.settle(), 0, "no disk is left to take the fifth voter");
    assert_eq!(cluster.shapes(), ["2+2+1"]);
}

#[test]
fn a_lost_host_of_three_keeps_a_vote_so_that_no_other_gets_a_majority() {
    for (tolerance, shape, voters_up) in [(TWO_DISKS, "2+2+1", 4), (ONE_OF_EACH, "1+1+1", 2)] {
        let mut cluster = TestCluster::with_disks(&[4, 4, 4], tolerance);
        cluster.nodes[8..].iter_mut().for_each(|view| view.up = false);
        cluster.settle();
        assert_eq!(cluster.shapes(), [shape]);
        assert_eq!(cluster.counts()[..8].iter().sum::<usize>(), 12 * voters_up);
    }
}

#[test]
fn a_group_that_is_still_on_one_host_loses_no_voter_while_another_host_is_away() {
    let mut cluster = TestCluster::with_disks(&[3], FailureTolerance { disks: 1, hosts: 0, zones: 0 });
    cluster.nodes.extend([node(4, "", 100), NodeView { up: false, ..node(5, "", 100) }]);
    cluster.placement.domain_tolerance = Some(ONE_OF_EACH);
    cluster.settle();
    assert_eq!(cluster.shapes(), ["3"]);
    cluster.nodes[4].up = true;
    cluster.settle();
    assert_eq!(cluster.shapes(), ["1+1+1"]);
}

#[test]
fn a_drain_ends_with_three_voters_where_five_do_not_fit() {
    let mut cluster = TestCluster::with_disks(&[2, 2, 1, 1], TWO_DISKS);
    cluster.nodes[..2].iter_mut().for_each(|view| view.state = NodeState::Draining);
    cluster.settle();
    assert_eq!(cluster.shapes(), ["1+1+1"]);
    assert_eq!(cluster.counts(), [0, 0, 6, 6, 12, 12]);
}

#[test]
fn the_system_group_has_five_voters_on_five_hosts_and_lets_one_of_them_go() {
    for (disks, domain_tolerance) in [(1, None), (2, None), (1, Some(ONE_OF_EACH)), (2, Some(ONE_OF_EACH))] {
        let system_without = |hosts: usize, change: fn(&mut NodeView)| {
            let mut cluster = TestCluster::with_disks(&vec![disks; hosts], ONE_OF_EACH);
            cluster.placement.domain_tolerance = domain_tolerance;
            cluster.nodes[..disks].iter_mut().for_each(change);
            cluster.settle();
            let voters = cluster.placement.voters(GroupId::SYSTEM);
            (voters.len(), voters.iter().any(|voter| cluster.view(*voter).host == HostId(1)))
        };
        assert_eq!(system_without(5, |_| ()), (5, true));
        assert_eq!(system_without(5, |view| view.state = NodeState::Draining), (3, false));
        assert_eq!(system_without(5, |view| view.up = false), (3, false));
        assert_eq!(system_without(3, |view| view.weight = 0), (3, true), "none can be spared");
        // Only from format level 4 on can the two hosts that stay be a mirror.
        let of_two_hosts = if domain_tolerance.is_some() { (2 * disks, false) } else { (3, true) };
        assert_eq!(system_without(3, |view| view.state = NodeState::Draining), of_two_hosts);
    }
}

#[test]
fn the_system_group_has_three_voters_if_five_would_not_survive_a_zone() {
    let tolerance = FailureTolerance { zones: 1, ..ONE_OF_EACH };
    let mut nodes: Vec<NodeView> = (1..).zip(["a", "a", "a", "b", "c"]).map(|(id, zone)| node(id, zone, 100)).collect();
    for expected in [3, 5] {
        let mut cluster = TestCluster::new(nodes.clone(), 4, tolerance);
        cluster.settle();
        assert_eq!(cluster.placement.voters(GroupId::SYSTEM).len(), expected);
        assert!(cluster.survives(tolerance));
        nodes.push(on_host(4, node(6, "b", 100)));
    }
}

/// Returns how many voters fit on the usable disks if a host may have `minority` of them, and how many fit if a zone
/// may have no more either.
fn capacities(topology: &Topology, minority: usize) -> (usize, usize) {
    let in_zone = |zone: usize| {
        topology.hosts_of(zone).iter().map(|host| topology.disks_of(*host).len().min(minority)).sum::<usize>()
    };
    let zones: Vec<usize> = (0..topology.zone_count()).map(in_zone).collect();
    (zones.iter().sum(), zones.iter().map(|voters| minority.min(*voters)).sum())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_step_keeps_the_tolerance_and_copies_no_more_than_must_be(
        first in cluster(),
        changes in proptest::collection::vec(change(), 1..5),
        tiers in proptest::collection::vec(0..6usize, 32),
        disks in 1..4u16,
        count in 1u32..16,
    ) {
        let tolerance = FailureTolerance { disks, hosts: 1, zones: 0 };
        let minority = usize::from(disks);
        let voters = 2 * minority + 1;
        let mut cluster = TestCluster::new(begin(&first), count, tolerance);
        for (view, tier) in cluster.nodes.iter_mut().zip(tiers) {
            view.role.tier = [Tier::Fast, Tier::Full].get(tier).copied().unwrap_or_default();
        }
        for step in 0..=changes.len() {
            if let Some(change) = step.checked_sub(1).map(|at| &changes[at]) {
                make(change, &mut cluster.nodes);
            }
            let before = cluster.owner_groups();
            let copies = cluster.settle();
            prop_assert!(cluster.survives(ONE_OF_EACH), "{:?}", cluster.shapes());

            let topology = Topology::new(&cluster.nodes);
            let (on_hosts, in_zones) = capacities(&topology, minority);
            if on_hosts < voters {
                continue;
            }
            prop_assert!(cluster.owner_groups().iter().all(|group| group.voters.len() == voters));
            prop_assert!(cluster.survives(tolerance), "{:?}", cluster.shapes());
            // The system group may have more voters, but learns only from the record that a zone may fail.
            if in_zones >= voters && voters >= 5 {
                let with_zone = FailureTolerance { zones: 1, ..tolerance };
                prop_assert!(cluster.survives(with_zone));
            }
            let counts = cluster.counts();
            let shares = Spread::new(&topology, voters, minority).shares(before.len());
            for (node, share) in topology.nodes().zip(shares) {
                let held = counts[node.0 as usize - 1];
                prop_assert!((share.floor..=share.ceil).contains(&held), "{:?} has {} of {:?}", node, held, share);
            }
            let minimum = minimum_moves_within(&cluster.nodes, &before, voters, minority);
            prop_assert!(copies <= (minimum as f64 * 1.05).ceil() as u64, "{} copies, {} would do", copies, minimum);
        }
    }
}
