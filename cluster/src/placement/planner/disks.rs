//! Places the replicas of groups on the disks of one host, while there are fewer than three hosts. This is only for
//! groups whose bytes are in volumes: others would have a copy of all their bytes on each of these disks.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{GroupId, HostId, NodeId};
use crate::metadata::membership::HOSTS_MIN;
use crate::placement::planner::{GroupView, NodeState, NodeView, plan};

/// Returns how many hosts are members, whether they are up or not.
pub fn member_hosts(nodes: &[NodeView]) -> usize {
    let members = nodes.iter().filter(|view| view.state != NodeState::Removed);
    members.map(|view| view.host).collect::<BTreeSet<_>>().len()
}

/// Returns the targets of those groups that have, or should have, replicas on several disks of a host.
pub fn on_disks(nodes: &[NodeView], groups: &[GroupView], replication: usize) -> BTreeMap<GroupId, Vec<NodeId>> {
    if member_hosts(nodes) >= HOSTS_MIN {
        return BTreeMap::new();
    }
    let mut targets = BTreeMap::new();
    let mut by_host = BTreeMap::<HostId, Vec<GroupView>>::new();
    for group in groups {
        let Some(host) = home(nodes, group) else { continue };
        if let Some(four) = target_on_four_disks(nodes, host, replication) {
            targets.insert(group.group, four);
            continue;
        }
        let is_up_on_host = |view: &&NodeView| view.host == host && view.state != NodeState::Removed && view.up;
        match nodes.iter().filter(is_up_on_host).collect::<Vec<_>>().as_slice() {
            [first, second] if group.target.len() < 3 => {
                drop(targets.insert(group.group, target_on_two_disks(first, second, group)))
            }
            [_] if group.target.len() < 2 => {}
            _ => by_host.entry(host).or_default().push(group.clone()),
        }
    }
    let on_host = |(host, groups): (HostId, Vec<GroupView>)| plan(&as_hosts(nodes, host), &groups, replication).targets;
    targets.extend(by_host.into_iter().flat_map(on_host));
    targets
}

/// Returns the target on a host with two disks. Both disks have a voter, so either has everything that was
/// acknowledged. When one fails, the process makes the other one the only voter (`onggi`'s `node::takeover`).
fn target_on_two_disks(first: &NodeView, second: &NodeView, group: &GroupView) -> Vec<NodeId> {
    let both: Vec<&NodeView> = if first.node < second.node { vec![first, second] } else { vec![second, first] };
    let is_active = |view: &&NodeView| view.state == NodeState::Active && view.weight > 0;
    let staying: Vec<NodeId> = both.iter().copied().filter(is_active).map(|view| view.node).collect();
    if staying.is_empty() { group.target.clone() } else { staying }
}

/// Returns all four disks of the host as the target, if it has exactly four and five voters are wanted. Any two of them
/// have everything that was acknowledged, and can take over like one of two.
fn target_on_four_disks(nodes: &[NodeView], host: HostId, replication: usize) -> Option<Vec<NodeId>> {
    let is_active_on_host = |view: &&NodeView| view.host == host && view.state == NodeState::Active && view.weight > 0;
    let disks: BTreeMap<NodeId, bool> =
        nodes.iter().filter(is_active_on_host).map(|view| (view.node, view.up)).collect();
    (replication > 3 && disks.len() == 4 && disks.values().all(|up| *up)).then(|| disks.into_keys().collect())
}

/// Returns the host that the group is on, or the one with most disks if all of that host's are being emptied.
fn home(nodes: &[NodeView], group: &GroupView) -> Option<HostId> {
    let mut usable: BTreeMap<HostId, usize> = BTreeMap::new();
    nodes.iter().filter(|view| view.takes_replicas()).for_each(|view| *usable.entry(view.host).or_default() += 1);
    let held_on = nodes.iter().filter(|view| group.target.contains(&view.node)).map(|view| view.host);
    let largest = usable.iter().max_by_key(|(host, disks)| (**disks, std::cmp::Reverse(**host))).map(|(host, _)| *host);
    held_on.into_iter().find(|host| usable.contains_key(host)).or(largest)
}

/// Returns the nodes as if each disk of `host` were a host, and all others were being emptied.
fn as_hosts(nodes: &[NodeView], host: HostId) -> Vec<NodeView> {
    let as_host = |view: &NodeView| NodeView {
        host: HostId(view.node.0),
        zone: String::new(),
        weight: if view.host == host { view.weight } else { 0 },
        ..view.clone()
    };
    nodes.iter().map(as_host).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds node views from `(node, host)` pairs.
    fn nodes(of: &[(u64, u64)]) -> Vec<NodeView> {
        let view = |(node, host): &(u64, u64)| NodeView {
            node: NodeId(*node),
            host: HostId(*host),
            zone: String::new(),
            weight: 100,
            state: NodeState::Active,
            up: true,
            role: Default::default(),
            lacks_space: false,
        };
        of.iter().map(view).collect()
    }

    fn groups(voters: &[u64]) -> Vec<GroupView> {
        let voters: Vec<NodeId> = voters.iter().copied().map(NodeId).collect();
        let view = |group| GroupView {
            group: GroupId(group),
            voters: voters.clone(),
            target: voters.clone(),
            leader: None,
            bytes: 0,
            is_new: false,
        };
        (1..=8).map(view).collect()
    }

    /// Returns how many replicas each node has.
    fn counts(nodes: &[NodeView], groups: &[GroupView]) -> Vec<usize> {
        let targets = on_disks(nodes, groups, 3);
        nodes.iter().map(|view| targets.values().filter(|target| target.contains(&view.node)).count()).collect()
    }

    #[test]
    fn each_disk_has_a_replica_up_to_three() {
        assert_eq!(counts(&nodes(&[(1, 1)]), &groups(&[1])), [0], "nothing to decide");
        assert_eq!(counts(&nodes(&[(1, 1), (2, 1)]), &groups(&[1])), [8, 8]);
        assert_eq!(counts(&nodes(&[(1, 1), (2, 1), (3, 1)]), &groups(&[1])), [8, 8, 8]);
        assert_eq!(counts(&nodes(&[(1, 1), (2, 1), (3, 1), (4, 1)]), &groups(&[1])), [6, 6, 6, 6]);
        assert_eq!(counts(&nodes(&[(1, 1), (2, 1), (3, 1), (4, 4)]), &groups(&[1])), [8, 8, 8, 0], "it waits");
        assert!(on_disks(&nodes(&[(1, 1), (2, 1), (3, 1), (4, 4), (5, 5)]), &groups(&[1]), 3).is_empty());
    }

    #[test]
    fn a_group_that_was_split_off_between_two_disks_loses_neither() {
        let mut three = nodes(&[(1, 1), (2, 1), (3, 1)]);
        let target = |nodes: &[NodeView]| plan(nodes, &groups(&[1, 2]), 3).targets[&GroupId(1)].clone();
        assert_eq!(target(&three), [NodeId(1), NodeId(2)]);
        three[0].state = NodeState::Draining;
        assert!(!target(&three).contains(&NodeId(1)));
    }

    #[test]
    fn two_failures_need_five_voters_or_all_of_four_disks() {
        let voters = |disks: u64, lost: usize, now: &[u64]| {
            let mut all = nodes(&(1..=disks).map(|node| (node, 1)).collect::<Vec<_>>());
            all[..lost].iter_mut().for_each(|view| view.up = false);
            let target = on_disks(&all, &groups(now), 5).remove(&GroupId(1)).expect("is planned");
            (target.len(), target.iter().filter(|node| node.0 > lost as u64).count())
        };
        assert_eq!([voters(4, 0, &[1, 2, 3]), voters(6, 0, &[1, 2, 3])], [(4, 4), (5, 5)]);
        assert_eq!(voters(4, 1, &[1, 2, 3, 4]), (4, 3), "the lost one is waited for");
        assert_eq!([voters(6, 1, &[1, 2, 3, 4, 5]), voters(6, 2, &[1, 2, 3, 4, 5])], [(5, 5), (5, 4)]);
    }

    #[test]
    fn a_lost_disk_is_replaced_and_without_another_one_it_stays_on_record() {
        let mut four = nodes(&[(1, 1), (2, 1), (3, 1), (4, 1)]);
        four[1].up = false;
        assert_eq!(counts(&four, &groups(&[1, 2, 3])), [8, 0, 8, 8]);
        let mut three = nodes(&[(1, 1), (2, 1), (3, 1)]);
        three[1].up = false;
        assert_eq!(counts(&three, &groups(&[1, 2, 3])), [8, 8, 8]);
    }

    #[test]
    fn of_two_disks_one_can_be_emptied_and_a_lost_one_is_waited_for() {
        let mut two = nodes(&[(1, 1), (2, 1)]);
        two[0].state = NodeState::Draining;
        assert_eq!(counts(&two, &groups(&[1, 2])), [0, 8]);
        (two[0].state, two[0].up) = (NodeState::Active, false);
        assert_eq!((counts(&two, &groups(&[1, 2])), counts(&two, &groups(&[2]))), (vec![8, 8], vec![0, 0]));
        let mut three = nodes(&[(1, 1), (2, 1), (3, 1)]);
        assert_eq!(counts(&three, &groups(&[1, 2])), [8, 8, 8]);
        three[2].up = false;
        assert_eq!(counts(&three, &groups(&[1, 2])), [8, 8, 0]);
    }

    #[test]
    fn a_host_that_is_emptied_gives_its_groups_to_the_other_one() {
        let mut all = nodes(&[(1, 1), (2, 1), (3, 1), (4, 4), (5, 4), (6, 4)]);
        all[..3].iter_mut().for_each(|view| view.state = NodeState::Draining);
        assert_eq!(counts(&all, &groups(&[1, 2, 3])), [0, 0, 0, 8, 8, 8]);
    }
}
