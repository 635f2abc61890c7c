//! Groups and their leaders prefer fast disks, within the rules for hosts and zones.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::{node, on_host, on_node_1};
use crate::client::disk_roles::Tier;
use crate::id::NodeId;
use crate::placement::planner::{GroupView, NodeView, leaders, on_disks, plan};

/// Plans like the rebalancer and carries out the plan, until nothing changes.
fn settle(nodes: &[NodeView], mut groups: Vec<GroupView>, voters: usize) -> Vec<GroupView> {
    for _ in 0..4 {
        let mut targets = plan(nodes, &groups, voters).targets;
        targets.extend(on_disks(nodes, &groups, voters));
        if groups.iter().all(|group| targets[&group.group] == group.target) {
            return groups;
        }
        for group in &mut groups {
            (group.voters, group.target) = (targets[&group.group].clone(), targets[&group.group].clone());
        }
    }
    panic!("planning does not end: {nodes:?}");
}

fn replica_counts(nodes: &[NodeView], groups: &[GroupView]) -> Vec<usize> {
    nodes.iter().map(|view| groups.iter().filter(|group| group.voters.contains(&view.node)).count()).collect()
}

fn nodes_with_leaders(nodes: &[NodeView], groups: &[GroupView]) -> Vec<u64> {
    let leading: BTreeSet<u64> = leaders(nodes, groups).into_values().map(|node| node.0).collect();
    leading.into_iter().collect()
}

#[test]
fn groups_follow_ssds_that_come_fill_up_and_die() {
    let mut nodes: Vec<NodeView> = (1..=4).map(|id| on_host(1, node(id, "", 100))).collect();
    let mut groups = settle(&nodes, on_node_1(16), 3);
    for (id, expected, led_by) in [(5, vec![8, 8, 8, 8, 16], vec![5]), (6, vec![4, 4, 4, 4, 16, 16], vec![5, 6])] {
        let mut ssd = on_host(1, node(id, "", 1));
        ssd.role.tier = Tier::Fast;
        nodes.push(ssd);
        groups = settle(&nodes, groups, 3);
        assert_eq!((replica_counts(&nodes, &groups), nodes_with_leaders(&nodes, &groups)), (expected, led_by));
    }
    nodes[4].role.tier = Tier::Full;
    assert_eq!(nodes_with_leaders(&nodes, &groups), [6]);
    groups = settle(&nodes, groups, 3);
    assert_eq!(replica_counts(&nodes, &groups), [8, 8, 8, 8, 0, 16]);
    nodes[5].up = false;
    assert_eq!(replica_counts(&nodes, &settle(&nodes, groups, 3)), [12, 12, 12, 12, 0, 0]);
}

#[test]
fn each_host_keeps_its_replicas_on_its_ssd() {
    let mut nodes: Vec<NodeView> = (1..=6u64).map(|id| on_host(id.div_ceil(2), node(id, "", 100))).collect();
    let groups = settle(&nodes, on_node_1(16), 3);
    (nodes[1].role.tier, nodes[3].role.tier) = (Tier::Fast, Tier::Fast);
    let groups = settle(&nodes, groups, 3);
    assert_eq!(
        (replica_counts(&nodes, &groups), nodes_with_leaders(&nodes, &groups)),
        (vec![0, 16, 0, 16, 8, 8], vec![2, 4])
    );
}

/// Returns the minimum number of voters and of hosts in any group, and the maximum number of a group's voters in one
/// zone.
fn spread(nodes: &[NodeView], groups: &[GroupView]) -> (usize, usize, usize) {
    let view = |node: &NodeId| &nodes[node.0 as usize - 1];
    let hosts = |group: &GroupView| group.voters.iter().map(|node| view(node).host).collect::<BTreeSet<_>>().len();
    let crowd = |group: &GroupView| {
        let mut zones: BTreeMap<String, usize> = BTreeMap::new();
        group.voters.iter().for_each(|node| *zones.entry(view(node).zone.clone()).or_default() += 1);
        zones.into_values().max().unwrap()
    };
    let voters = groups.iter().map(|group| group.voters.len()).min().unwrap();
    (voters, groups.iter().map(hosts).min().unwrap(), groups.iter().map(crowd).max().unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn kinds_never_make_groups_less_safe_and_planning_ends(
        hosts in proptest::collection::vec((0..3u8, proptest::collection::vec(0..4usize, 1..7)), 1..7),
        failures in 1..3usize,
    ) {
        let mut plain = Vec::new();
        let mut mixed = Vec::new();
        for (zone, disks) in &hosts {
            let host = plain.len() as u64 + 1;
            for disk in disks {
                let mut view = on_host(host, node(plain.len() as u64 + 1, &zone.to_string(), 100));
                plain.push(view.clone());
                view.role.tier = [Tier::Usual, Tier::Usual, Tier::Fast, Tier::Full][*disk];
                mixed.push(view);
            }
        }
        let without = settle(&plain, on_node_1(8), 2 * failures + 1);
        let with = settle(&mixed, without.clone(), 2 * failures + 1);
        let (voters, hosts, crowd) = spread(&mixed, &with);
        let before = spread(&plain, &without);
        prop_assert_eq!((voters, hosts), (before.0, before.1));
        prop_assert!(crowd <= super::Topology::new(&plain).per_zone_max(voters).max(before.2));
    }
}
