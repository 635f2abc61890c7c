//! Groups on two hosts, with and without a tiebreaker.

use std::collections::BTreeSet;

use super::domains::{ONE_OF_EACH, TWO_DISKS, TestCluster};
use super::{node, on_host};
use crate::client::disk_roles::{DiskRole, Tier};
use crate::id::{GroupId, NodeId};
use crate::metadata::membership::GroupRecord;
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::placement::planner::{NodeState, NodeView, leaders_in};

impl TestCluster {
    fn add_host(&mut self, disks: u64, role: DiskRole) {
        let first = self.nodes.len() as u64 + 1;
        let zone = self.nodes[0].zone.clone();
        self.nodes.extend((first..first + disks).map(|id| NodeView { role, ..on_host(first, node(id, &zone, 100)) }));
    }

    fn add_tiebreaker(&mut self, disks: u64) {
        self.add_host(disks, DiskRole { tier: Tier::Fast, is_metadata_only: true });
    }

    /// A disk that is being drained has no role.
    fn drain(&mut self, disks: std::ops::Range<usize>) {
        for view in &mut self.nodes[disks] {
            view.state = NodeState::Draining;
            view.role = DiskRole::default();
        }
    }

    fn settled_shapes(&mut self) -> Vec<String> {
        self.settle();
        self.shapes()
    }

    /// Returns the numbers of the disks that vote in any group.
    fn voting_disks(&self) -> Vec<u64> {
        let voters = self.placement.groups.values().flat_map(|record| &record.voters);
        Vec::from_iter(voters.map(|node| node.0).collect::<BTreeSet<_>>())
    }

    fn set_all_groups(&mut self, voters: &[u64], target: &[u64]) {
        let nodes = |numbers: &[u64]| numbers.iter().copied().map(NodeId).collect::<Vec<_>>();
        for record in self.placement.groups.values_mut() {
            *record = GroupRecord { target: nodes(target), ..GroupRecord::settled(record.group, nodes(voters)) };
        }
    }
}

#[test]
fn a_single_host_keeps_its_groups_until_the_mirror_is_recorded() {
    for (first, second, failures, alone, mirror, mirrored) in [
        (1, 1, 1, "1", ONE_OF_EACH, "1+1"),
        (2, 2, 1, "2", ONE_OF_EACH, "2+2"),
        (3, 1, 1, "3", ONE_OF_EACH, "1+1"),
        (4, 2, 2, "4", ONE_OF_EACH, "2+2"),
        (6, 3, 2, "5", TWO_DISKS, "3+3"),
    ] {
        let mut cluster = TestCluster::with_disks(&[first], FailureTolerance::from_failures(failures, false));
        cluster.add_host(second, DiskRole::default());
        assert_eq!(cluster.settled_shapes(), [alone]);
        cluster.placement.domain_tolerance = Some(mirror);
        assert_eq!(cluster.settled_shapes(), [mirrored]);
    }
}

#[test]
fn a_group_with_blobs_has_one_voter_on_each_host() {
    let mut cluster = TestCluster::with_disks(&[3, 3], TWO_DISKS);
    cluster.placement.volumes.clear();
    assert_eq!(cluster.settled_shapes(), ["1+1"]);
    assert_eq!(cluster.counts(), [4; 6]);
}

#[test]
fn a_lost_disk_is_replaced_on_its_host_or_costs_both_hosts_a_voter() {
    let mut cluster = TestCluster::with_disks(&[3, 2], ONE_OF_EACH);
    assert_eq!(cluster.counts(), [8, 8, 8, 12, 12]);
    cluster.nodes[0].up = false;
    assert_eq!(cluster.settled_shapes(), ["2+2"]);
    assert_eq!(cluster.counts(), [0, 12, 12, 12, 12]);
    cluster.nodes[1].up = false;
    assert_eq!(cluster.settled_shapes(), ["1+1"]);
    assert_eq!(cluster.counts(), [0, 0, 12, 6, 6]);
    cluster.nodes[0].up = true;
    assert_eq!(cluster.settled_shapes(), ["2+2"]);
}

#[test]
fn a_host_that_is_down_keeps_its_voters() {
    let mut cluster = TestCluster::with_disks(&[4, 4], ONE_OF_EACH);
    cluster.nodes[4..].iter_mut().for_each(|view| view.up = false);
    assert_eq!((cluster.settle(), cluster.shapes()), (0, vec!["2+2".to_owned()]));

    // That also holds if the first host has a majority, which a split during a move can give it.
    cluster.set_all_groups(&[1, 2, 3, 5, 6], &[1, 2, 5, 6]);
    assert_eq!(cluster.settled_shapes(), ["2+2"]);
}

#[test]
fn after_a_takeover_groups_use_the_disks_of_the_survivor_until_the_other_host_returns() {
    for (disks, tolerance, alone, mirrored) in
        [(1, ONE_OF_EACH, "1", "1+1"), (2, ONE_OF_EACH, "2", "2+2"), (3, TWO_DISKS, "3", "3+3")]
    {
        for target in [&[1][..], &[1, disks as u64 + 1]] {
            let mut cluster = TestCluster::with_disks(&[disks, disks], tolerance);
            cluster.nodes[disks..].iter_mut().for_each(|view| view.up = false);
            cluster.set_all_groups(&[1], target);
            assert_eq!(cluster.settled_shapes(), [alone]);
            cluster.nodes[disks..].iter_mut().for_each(|view| view.up = true);
            assert_eq!(cluster.settled_shapes(), [mirrored]);
        }
    }
}

#[test]
fn a_tiebreaker_has_one_voter_and_leads_nothing() {
    for (disks, tolerance, shape) in [(1, ONE_OF_EACH, "1+1+1"), (2, ONE_OF_EACH, "1+1+1"), (3, TWO_DISKS, "2+2+1")] {
        let mut cluster = TestCluster::with_disks(&[disks, disks], tolerance);
        cluster.add_tiebreaker(2);
        assert_eq!(cluster.settled_shapes(), [shape]);
        assert_eq!(cluster.counts()[2 * disks..], [6, 6]);
        let leaders = leaders_in(&cluster.placement, &cluster.nodes);
        assert!(leaders.contains_key(&GroupId::SYSTEM) && leaders.values().all(|node| node.0 <= 2 * disks as u64));
    }
}

/// A metadata disk has weight 0 and no role until it has reported its kind.
#[test]
fn a_tiebreaker_that_is_still_joining_costs_no_voter() {
    for (disks, shape) in [([1, 1], "1+1"), ([2, 2], "2+2"), ([4, 1], "1+1")] {
        let mut cluster = TestCluster::with_disks(&disks, ONE_OF_EACH);
        cluster.nodes.push(node(cluster.nodes.len() as u64 + 1, "", 0));
        assert_eq!(cluster.settled_shapes(), [shape]);
        cluster.nodes.pop();
        cluster.add_tiebreaker(1);
        assert_eq!(cluster.settled_shapes(), ["1+1+1"]);
    }
}

#[test]
fn a_lost_tiebreaker_keeps_its_vote_until_it_is_drained_or_replaced() {
    let mut cluster = TestCluster::with_disks(&[2, 2], ONE_OF_EACH);
    cluster.add_tiebreaker(1);
    cluster.settle();
    cluster.nodes[4].up = false;
    assert_eq!(cluster.settled_shapes(), ["1+1+1"]);
    cluster.drain(4..5);
    assert_eq!(cluster.settled_shapes(), ["2+2"]);
    cluster.add_tiebreaker(1);
    assert_eq!(cluster.settled_shapes(), ["1+1+1"]);
    cluster.nodes[5].up = false;
    cluster.add_tiebreaker(1);
    cluster.settle();
    assert_eq!(cluster.voting_disks(), [1, 2, 3, 4, 7]);
}

#[test]
fn a_drained_data_host_leaves_everything_on_the_other_one() {
    for disks in 1..=4 {
        for (has_tiebreaker, is_up, hosts) in [(false, true, 1), (false, true, 0), (true, true, 1), (true, false, 1)] {
            let mut cluster = TestCluster::with_disks(&[disks, disks], ONE_OF_EACH);
            cluster.add_tiebreaker(has_tiebreaker.into());
            cluster.settle();
            cluster.drain(0..disks);
            cluster.nodes[..disks].iter_mut().for_each(|view| view.up = is_up);
            cluster.placement.domain_tolerance = Some(FailureTolerance { hosts, ..ONE_OF_EACH });
            assert_eq!(cluster.settled_shapes(), [disks.min(3).to_string()]);
            assert_eq!(cluster.voting_disks(), Vec::from_iter(disks as u64 + 1..=2 * disks as u64));
        }
    }
}

#[test]
fn a_third_data_host_joins_and_another_one_is_drained() {
    let mut cluster = TestCluster::with_disks(&[3, 3], TWO_DISKS);
    cluster.add_host(3, DiskRole::default());
    assert_eq!(cluster.settled_shapes(), ["2+2+1"]);
    cluster.drain(0..3);
    cluster.nodes[3..6].iter_mut().for_each(|view| view.up = false);
    assert_eq!(cluster.settled_shapes(), ["2+2+1"], "the drain waits for the host that is down");
    cluster.nodes[3..6].iter_mut().for_each(|view| view.up = true);
    assert_eq!(cluster.settled_shapes(), ["3+3"]);
    assert_eq!(cluster.voting_disks(), [4, 5, 6, 7, 8, 9]);
}
