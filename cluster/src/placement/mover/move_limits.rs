//! Chooses the planned moves of groups that begin now, within the limits of the cluster and of each host
//! (docs/internals/nodes.md).
//!
//! Invariant: a group that is already moving always gets its new target, because its old move may never end.

use std::collections::{BTreeMap, BTreeSet};

use crate::client::placement::Placement;
use crate::id::{GroupId, HostId, NodeId};
use crate::metadata::membership::groups::majority;
use crate::metadata::membership::{GroupRecord, limit_factor};

/// The most groups that move at the same time in a small cluster, and the most moves in which one host of any cluster
/// takes part.
const MOVES_MAX: usize = 4;

/// Returns the groups that get their planned target now, each with that target.
pub fn next_targets<'a>(
    placement: &'a Placement,
    planned: &BTreeMap<GroupId, Vec<NodeId>>,
    down: &BTreeSet<NodeId>,
) -> Vec<(&'a GroupRecord, Vec<NodeId>)> {
    let cluster_moves_max = MOVES_MAX * limit_factor(placement.nodes.values());
    // Nodes that are down do no work. If they counted, the limit of a lost host would hold up the repair of its groups.
    let hosts_of = |record: &GroupRecord, target: &[NodeId]| -> BTreeSet<HostId> {
        let nodes = record.nodes().into_iter().chain(target.iter().copied());
        let working = nodes.filter(|node| !down.contains(node));
        working.filter_map(|node| placement.nodes.get(&node)).map(|member| member.host).collect()
    };
    let moving = placement.groups.values().filter(|record| !record.is_settled());
    let mut moves: BTreeMap<GroupId, BTreeSet<HostId>> =
        moving.map(|record| (record.group, hosts_of(record, &record.target))).collect();
    // A move may never end if its group has no majority, or its target has no space.
    let is_stalled = |record: &GroupRecord, target: &[NodeId]| {
        record.voters.iter().filter(|voter| !down.contains(voter)).count() < majority(record.voters.len())
            || placement.waits_for_space(record, target)
    };
    let stalling = placement.groups.values().filter(|record| is_stalled(record, &record.target));
    let mut stalled: BTreeSet<GroupId> = stalling.map(|record| record.group).collect();
    // A repair replaces a voter that is down. It does not wait for other moves, which may take hours for large groups.
    let is_repair = |record: &GroupRecord, target: &[NodeId]| {
        record.voters.iter().any(|voter| down.contains(voter) && !target.contains(voter))
    };
    let repairing = placement.groups.values().filter(|record| is_repair(record, &record.target));
    let mut repairs: BTreeSet<GroupId> = repairing.map(|record| record.group).collect();
    let mut due: Vec<(&GroupRecord, &Vec<NodeId>)> = planned
        .iter()
        .filter_map(|(group, target)| Some((placement.groups.get(group)?, target)))
        .filter(|(record, target)| record.target != **target)
        .collect();
    due.sort_by_key(|(record, target)| !is_repair(record, target));
    let mut next = Vec::new();
    for (record, target) in due {
        let group = &record.group;
        // The plan still includes a node that went down a moment ago, until it counts as gone. Do not move a group
        // there.
        if target.iter().any(|node| !record.target.contains(node) && down.contains(node)) {
            continue;
        }
        let hosts = hosts_of(record, target);
        let will_stall = is_stalled(record, target);
        // A stalled move holds up only other such moves.
        let is_counted = |other: &GroupId| {
            (will_stall || !stalled.contains(other)) && (!is_repair(record, target) || repairs.contains(other))
        };
        let counted = || moves.iter().filter(|(other, _)| is_counted(other));
        let is_at_limit = |host: &HostId| counted().filter(|(_, others)| others.contains(host)).count() >= MOVES_MAX;
        if record.is_settled() && (counted().count() >= cluster_moves_max || hosts.iter().any(is_at_limit)) {
            continue;
        }
        moves.insert(*group, hosts);
        if is_repair(record, target) {
            repairs.insert(*group);
        }
        if will_stall {
            stalled.insert(*group);
        } else {
            stalled.remove(group);
        }
        next.push((record, target.clone()));
    }
    next
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use crate::client::placement::Placement;
    use crate::id::{GroupId, HostId, NodeId};
    use crate::metadata::membership::GroupRecord;
    use crate::metadata::membership::disk_kind::{DiskKind, DiskKindRecord};
    use crate::placement::mover::move_limits::next_targets;
    use crate::testing::node_record;

    struct Cluster {
        placement: Placement,
        planned: BTreeMap<GroupId, Vec<NodeId>>,
        down: BTreeSet<NodeId>,
    }

    impl Cluster {
        /// Returns a cluster with one node on each host, and no groups.
        fn new(hosts: u64) -> Self {
            let mut placement = Placement::unknown();
            placement.nodes = (1..=hosts).map(|node| (NodeId(node), node_record(NodeId(node)))).collect();
            Self { placement, planned: BTreeMap::new(), down: BTreeSet::new() }
        }

        /// Returns a cluster of 96 hosts in which 20 groups leave node 1. They have no other node in common.
        fn leaving_node_1() -> Self {
            let mut cluster = Self::new(96);
            for first in (2..).step_by(3).take(20) {
                cluster.plan([1, first, first + 1], [first, first + 1, first + 2]);
            }
            cluster
        }

        /// Adds a group on `voters`, which is planned on `target`.
        fn plan(&mut self, voters: [u64; 3], target: [u64; 3]) {
            let group = GroupId(self.planned.len() as u32 + 1);
            self.placement.groups.insert(group, GroupRecord::settled(group, voters.map(NodeId).to_vec()));
            self.planned.insert(group, target.map(NodeId).to_vec());
        }

        /// Records the next targets, and returns the numbers of their groups.
        fn round(&mut self) -> Vec<u32> {
            let before = self.placement.clone();
            let mut groups = Vec::new();
            for (record, target) in next_targets(&before, &self.planned, &self.down) {
                self.placement.groups.insert(record.group, GroupRecord { target, ..record.clone() });
                groups.push(record.group.0);
            }
            groups
        }
    }

    #[test]
    fn four_groups_move_for_every_eight_hosts() {
        for (hosts, moves) in [(4, 4), (8, 4), (12, 8), (16, 8), (96, 48)] {
            let mut cluster = Cluster::new(hosts);
            for first in (1..=hosts).step_by(4).cycle().take(200) {
                cluster.plan([first, first + 1, first + 2], [first, first + 1, first + 3]);
            }
            assert_eq!(cluster.round().len(), moves, "{hosts} hosts");
            assert!(cluster.round().is_empty(), "{hosts} hosts: the moves in progress count");
        }
    }

    #[test]
    fn a_host_takes_part_in_four_moves_and_does_not_hold_up_the_others() {
        let mut cluster = Cluster::leaving_node_1();
        cluster.plan([90, 91, 92], [90, 91, 93]);
        assert_eq!(cluster.round(), [1, 2, 3, 4, 21]);
        assert!(cluster.round().is_empty());
        cluster.placement.groups.get_mut(&GroupId(2)).unwrap().voters = cluster.planned[&GroupId(2)].clone();
        assert_eq!(cluster.round(), [5], "one move has ended");
    }

    #[test]
    fn the_groups_of_a_lost_host_are_repaired_together() {
        let mut cluster = Cluster::leaving_node_1();
        cluster.down.insert(NodeId(1));
        assert_eq!(cluster.round().len(), 20);
    }

    #[test]
    fn moves_without_a_majority_do_not_hold_up_the_repair_of_other_groups() {
        let mut cluster = Cluster::new(8);
        cluster.down = [1, 2].map(NodeId).into();
        for _ in 0..5 {
            cluster.plan([1, 2, 3], [2, 3, 4]);
        }
        assert_eq!(cluster.round(), [1, 2, 3, 4]);
        for _ in 0..5 {
            cluster.plan([1, 3, 5], [3, 4, 5]);
        }
        assert_eq!(cluster.round(), [6, 7, 8, 9]);
    }

    #[test]
    fn repairs_that_wait_for_space_do_not_hold_up_the_others() {
        let mut cluster = Cluster::new(8);
        cluster.down.insert(NodeId(1));
        for target in [4, 5] {
            (0..5).for_each(|_| cluster.plan([1, 2, 3], [2, 3, target]));
        }
        assert_eq!(cluster.round(), [1, 2, 3, 4]);
        let full = DiskKindRecord { node: NodeId(4), kind: DiskKind::Hdd, free_bytes_needed: Some(1 << 30) };
        cluster.placement.disk_kinds = BTreeMap::from([(full.node, full)]).into();
        assert_eq!(cluster.round(), [6, 7, 8, 9]);
    }

    #[test]
    fn repairs_do_not_wait_for_other_moves() {
        let mut cluster = Cluster::new(8);
        for _ in 0..6 {
            cluster.plan([2, 3, 4], [2, 3, 8]);
        }
        assert_eq!(cluster.round(), [1, 2, 3, 4]);
        cluster.down.insert(NodeId(1));
        for _ in 0..5 {
            cluster.plan([1, 2, 3], [2, 3, 5]);
        }
        assert_eq!(cluster.round(), [7, 8, 9, 10]);
        for group in [1, 2, 3, 4, 7].map(GroupId) {
            cluster.placement.groups.get_mut(&group).unwrap().voters = cluster.planned[&group].clone();
        }
        assert_eq!(cluster.round(), [11], "the other moves wait for the repairs");
    }

    #[test]
    fn the_disks_of_a_host_share_its_limit() {
        let mut cluster = Cluster::leaving_node_1();
        cluster.down.insert(NodeId(1));
        for target in cluster.planned.values() {
            cluster.placement.nodes.get_mut(&target[2]).unwrap().host = HostId(96);
        }
        assert_eq!(cluster.round(), [1, 2, 3, 4]);
    }

    #[test]
    fn a_moving_group_gets_another_target_at_the_limit_unless_that_is_down() {
        let mut cluster = Cluster::leaving_node_1();
        assert_eq!(cluster.round(), [1, 2, 3, 4]);
        cluster.planned.insert(GroupId(1), [2, 3, 95].map(NodeId).to_vec());
        cluster.planned.insert(GroupId(2), [5, 6, 96].map(NodeId).to_vec());
        cluster.down.insert(NodeId(96));
        assert_eq!(cluster.round(), [1]);
    }
}
