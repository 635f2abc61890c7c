//! A disk that lacks space keeps its replicas, and gets new ones only if no other disk is as good.

use proptest::prelude::*;

use super::{REPLICATION, apply_plan, held_by, node, on_host, on_node_1};
use crate::id::NodeId;
use crate::placement::planner::{GroupView, NodeView, Plan, plan};

fn settled_on(nodes: &[NodeView]) -> Vec<GroupView> {
    apply_plan(&on_node_1(16), &plan(nodes, &on_node_1(16), REPLICATION))
}

/// Returns the groups when the plan is recorded, and no move has ended.
fn moving(groups: &[GroupView], plan: &Plan) -> Vec<GroupView> {
    groups.iter().map(|group| GroupView { target: plan.targets[&group.group].clone(), ..group.clone() }).collect()
}

#[test]
fn a_repair_goes_to_another_disk_and_waits_only_if_there_is_none() {
    let mut nodes: Vec<NodeView> = (1..=5).map(|id| node(id, "", 100)).collect();
    let groups = settled_on(&nodes[..3]);
    nodes[2].up = false;
    let first = plan(&nodes, &groups, REPLICATION);
    assert!(held_by(&first, NodeId(4)) > 0);

    nodes[3].lacks_space = true;
    let second = plan(&nodes, &moving(&groups, &first), REPLICATION);
    assert!(second.targets.values().all(|target| *target == [1, 2, 5].map(NodeId)), "{second:?}");

    nodes[4].up = false;
    let third = plan(&nodes, &moving(&groups, &second), REPLICATION);
    assert!(third.targets.values().all(|target| *target == [1, 2, 4].map(NodeId)), "{third:?}");
}

#[test]
fn a_move_for_balance_is_called_off_and_repeated_later() {
    let mut nodes: Vec<NodeView> = (1..=4).map(|id| node(id, "", 100)).collect();
    let groups = settled_on(&nodes[..3]);
    let first = plan(&nodes, &groups, REPLICATION);
    nodes[3].lacks_space = true;
    let second = plan(&nodes, &moving(&groups, &first), REPLICATION);
    assert_eq!([first.moves.replicas, second.moves.replicas], [12, 0]);
    nodes[3].lacks_space = false;
    assert_eq!(plan(&nodes, &moving(&groups, &second), REPLICATION).targets, first.targets);
}

#[test]
fn a_move_to_a_new_zone_waits_with_the_same_target() {
    let mut nodes: Vec<NodeView> = (1..).zip(["a", "a", "b", "c"]).map(|(id, zone)| node(id, zone, 100)).collect();
    let groups = settled_on(&nodes[..3]);
    nodes[3].lacks_space = true;
    let first = plan(&nodes, &groups, REPLICATION);
    assert_eq!(held_by(&first, NodeId(4)), groups.len());
    assert_eq!(plan(&nodes, &moving(&groups, &first), REPLICATION).targets, first.targets);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_lack_of_space_moves_nothing_by_itself_and_keeps_no_plan_from_ending(
        hosts in proptest::collection::vec((0..3u8, proptest::collection::vec(any::<bool>(), 1..4)), 4..8),
        lost in any::<proptest::sample::Index>(),
    ) {
        let mut nodes = Vec::new();
        for (zone, disks) in &hosts {
            let host = nodes.len() as u64 + 1;
            for lacks_space in disks {
                let view = on_host(host, node(nodes.len() as u64 + 1, &zone.to_string(), 100));
                nodes.push(NodeView { lacks_space: *lacks_space, ..view });
            }
        }
        let mut with_space: Vec<NodeView> = nodes.iter().map(|view| NodeView { lacks_space: false, ..view.clone() }).collect();
        let mut groups = settled_on(&with_space);
        prop_assert_eq!(plan(&nodes, &groups, REPLICATION).moves.replicas, 0);

        let lost = lost.index(nodes.len());
        (nodes[lost].up, with_space[lost].up) = (false, false);
        groups = moving(&groups, &plan(&with_space, &groups, REPLICATION));
        for _ in 0..4 {
            groups = moving(&groups, &plan(&nodes, &groups, REPLICATION));
        }
        let last = plan(&nodes, &groups, REPLICATION);
        prop_assert_eq!(&moving(&groups, &last), &groups, "the targets change while the moves wait");
        let is_repaired = |target: &Vec<NodeId>| target.len() == REPLICATION && !target.contains(&nodes[lost].node);
        prop_assert!(last.targets.values().all(is_repaired));
    }
}
