//! Tests how long the lost disks stay closed after a takeover.

use std::collections::BTreeSet;

use onggi_cluster::id::NodeId;
use onggi_cluster::recovery::{DiskReport, LogPosition, ReplicaReport};

use super::{has_finished, must_stay_closed};

/// Returns the report of a disk with one replica, which has these sets of voters. An empty replica has none.
fn report(node: u64, voters: &[&[u64]]) -> DiskReport {
    let replica = ReplicaReport {
        group: 1,
        voters: voters.iter().map(|set| set.iter().copied().collect()).collect(),
        term: 1,
        end: LogPosition { term: 1, leader: 1, index: 1 },
        is_behind: false,
    };
    DiskReport {
        cluster: String::new(),
        node,
        replicas: vec![replica],
        placed: Vec::new(),
        volumes: Vec::new(),
        level: 0,
    }
}

/// The machine has the disks 1 to 4.
fn stay_closed(lost: &[u64], reports: &[DiskReport]) -> bool {
    must_stay_closed(&lost.iter().copied().collect(), reports, |node| *node <= 4)
}

#[test]
fn two_lost_disks_of_four_stay_closed_until_both_survivors_vote_again() {
    let lost = [3, 4];
    assert!(stay_closed(&lost, &[report(1, &[&[1]]), report(2, &[&[1, 2, 3, 4]])]), "disk 2 has the old log");
    assert!(stay_closed(&lost, &[report(1, &[&[1]]), report(2, &[])]), "disk 2 has an empty replica");
    assert!(stay_closed(&lost, &[report(1, &[&[1]]), report(2, &[&[1]])]), "disk 2 is a learner");
    assert!(!stay_closed(&lost, &[report(1, &[&[1, 2]]), report(2, &[&[1, 2]])]));
}

#[test]
fn lost_disks_that_cannot_outvote_a_survivor_may_return_at_once() {
    assert!(!stay_closed(&[2], &[report(1, &[&[1]])]), "one disk of two is lost");
    let spread = [report(1, &[&[1, 2, 3, 5]]), report(2, &[&[1, 2, 3, 5]])];
    assert!(!stay_closed(&[3, 4], &spread), "a group with a voter on another machine is not taken over");
}

#[test]
fn a_takeover_is_finished_only_when_both_survivors_vote_again() {
    let lost = BTreeSet::from([NodeId(3), NodeId(4)]);
    assert!(!has_finished(&[1, 2, 3, 4].map(NodeId), 2, &lost));
    assert!(!has_finished(&[NodeId(1)], 2, &lost));
    assert!(has_finished(&[1, 2].map(NodeId), 2, &lost));
    assert!(has_finished(&[NodeId(1)], 1, &lost), "a single survivor cannot get a second voter");
}
