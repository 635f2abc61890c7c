//! Decides which nodes should have which groups, and how many replicas each group has, from the available nodes and the
//! current placement. The caller says which nodes are up, and the mover takes each group from its voters to its target.
//!
//! Invariants: the result is pure, and does not depend on the order of the arguments. No host gets more replicas of a
//! group than `voters` allows, unless there are fewer than three hosts (`disks`, `mirror`). Outside a mirror, a group
//! never gets fewer replicas than it has, whatever fails. Replicas stay in place unless a rule needs them elsewhere.
//! Planning again after a plan was carried out changes nothing.

mod balance;
mod disks;
mod layout;
mod leaders;
mod mirror;
mod spread;
mod topology;
mod voters;

use std::collections::BTreeMap;

use crate::client::disk_roles::{DiskRole, Tier};
use crate::client::placement::Placement;
use crate::id::{GroupId, HostId, NodeId};
use crate::metadata::membership::{self, GroupRecord, HOSTS_MIN, NodeRecord};
use crate::placement::planner::layout::Layout;
use crate::placement::planner::spread::Spread;
use crate::placement::planner::topology::Topology;
use crate::placement::planner::voters::{Replication, capacity};

pub use disks::{member_hosts, on_disks};
pub use mirror::{Mirror, keeps_three_hosts};
pub use topology::tie_breaker;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NodeState {
    Active,
    /// The node is being emptied, and still serves its groups until they are elsewhere.
    Draining,
    Removed,
}

// A node as the planner sees it.

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeView {
    pub node: NodeId,
    /// The node's host. Nodes of one host are lost together.
    pub host: HostId,
    pub zone: String,
    /// The relative share of the node, where 100 is normal. A node of weight 0 is emptied like a draining one.
    pub weight: u32,
    pub state: NodeState,
    /// `false` if the node has been away for so long that its replicas have to be created elsewhere.
    pub up: bool,
    pub role: DiskRole,
    /// The disk is full, or cannot fit a group. It keeps its replicas, and is the last choice for new ones.
    pub lacks_space: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupView {
    pub group: GroupId,
    pub voters: Vec<NodeId>,
    /// The nodes that were last decided on. Without a move, these are the voters.
    pub target: Vec<NodeId>,
    pub leader: Option<NodeId>,
    pub bytes: u64,
    /// Whether the group was split off within a user, and has not moved since. It may still be empty.
    pub is_new: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The target of every group, even if it stays. Nodes are in ascending order.
    pub targets: BTreeMap<GroupId, Vec<NodeId>>,
    /// The node that should lead each group. A group has none if no node of its target is up.
    pub leaders: BTreeMap<GroupId, NodeId>,
    pub moves: Moves,
}

/// The copies to make: replicas on target nodes that are not voters yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    pub replicas: u64,
    pub bytes: u64,
}

/// Returns where every group should be, from the records and the nodes that are up. It takes seconds in a large cluster.
pub fn targets(
    mut nodes: Vec<NodeView>,
    groups: Vec<GroupView>,
    placement: &Placement,
) -> BTreeMap<GroupId, Vec<NodeId>> {
    // Only groups without bytes may have replicas on several disks of a host.
    let in_volumes = placement.groups_in_volumes();
    let has_groups_with_bytes = groups.iter().any(|view| !in_volumes.contains(&view.group));
    if has_groups_with_bytes {
        // A group with blobs outside volumes would take its large objects along to a fast disk.
        for node in &mut nodes {
            node.lacks_space |= node.role.tier == Tier::Full;
            node.role.tier = if node.role.is_metadata_only { Tier::Full } else { Tier::Usual };
        }
    }
    mirror::spare_tiebreaker(placement, &mut nodes);
    let for_tolerance = Replication::for_tolerance(placement, &nodes);
    let for_system = for_tolerance.for_system_group(&nodes);
    let for_owners = if has_groups_with_bytes { Replication::by_hosts(placement) } else { for_tolerance };
    let mut targets = BTreeMap::new();
    for groups in classes(placement, groups) {
        let without_bytes: Vec<GroupView> =
            groups.iter().filter(|view| in_volumes.contains(&view.group)).cloned().collect();
        let mirrored = mirror::targets(&nodes, &groups, placement, &in_volumes);
        let (system, owners): (Vec<_>, Vec<_>) = groups.into_iter().partition(|view| view.group == GroupId::SYSTEM);
        targets.extend(plan_with(&nodes, &system, for_system).targets);
        targets.extend(plan_with(&nodes, &owners, for_owners).targets);
        targets.extend(on_disks(&nodes, &without_bytes, for_tolerance.voters));
        targets.extend(mirrored);
    }
    targets
}

/// Places every group on `replication` hosts, or as many as there are.
pub fn plan(nodes: &[NodeView], groups: &[GroupView], replication: usize) -> Plan {
    plan_with(nodes, groups, Replication::one_per_host(replication))
}

fn plan_with(nodes: &[NodeView], groups: &[GroupView], replication: Replication) -> Plan {
    let topology = Topology::new(nodes);
    let known: BTreeMap<NodeId, &NodeView> = nodes.iter().map(|view| (view.node, view)).collect();
    let is_cluster = member_hosts(nodes) >= HOSTS_MIN;
    let usable_capacity =
        |per_host_max: usize| capacity(nodes.iter().filter(|view| view.takes_replicas()), per_host_max, usize::MAX);
    let size = replication.most_voters(usable_capacity);
    let mut ordered: Vec<&GroupView> = groups.iter().collect();
    ordered.sort_unstable_by_key(|group| group.group);

    let mut targets = BTreeMap::new();
    let mut to_balance = Vec::new();
    // The groups that have more replicas than fit on the usable disks, by their limit for each host.
    let mut too_large: BTreeMap<usize, Vec<&GroupView>> = BTreeMap::new();
    for group in ordered {
        let size_to_keep = replication.voters_to_keep(group.target.len());
        let per_host_max = replication.per_host_max(size_to_keep);
        if topology.is_empty() || !has_live_majority(group, &known) {
            // Without a majority no change of members can be agreed on. The group is left as it is, so that its voters
            // can return.
            targets.insert(group.group, sorted(group.target.clone()));
        } else if topology.hosts().len() == 1 && is_on_two_healthy_disks(group, &known) {
            // A split during a move gives the new group the disks of both places. It keeps them until `disks` decides.
            targets.insert(group.group, sorted(group.target.clone()));
        } else if size_to_keep <= size {
            to_balance.push(group);
        } else if is_cluster && group.target.iter().any(|node| on_host_of(*node, &group.target, &known) > per_host_max)
        {
            // Spreading the group would cost it replicas, so it waits until the missing hosts are back.
            targets.insert(group.group, sorted(group.target.clone()));
        } else {
            too_large.entry(per_host_max).or_default().push(group);
        }
    }
    // With two hosts for three replicas, a group has one replica (see `Replication::most_voters`) and stays on its host.
    // If groups were spread over both hosts, each failure would stop half of the store, and the third host would move
    // everything again. So the second host waits for the third, or for the record of a mirror.
    let waits_for_hosts = size == 1 && replication.voters >= 3;
    if waits_for_hosts {
        targets.extend(place(&topology, &known, &to_balance))
    } else {
        targets.extend(balanced(&topology, &to_balance, size, replication.per_host_max(size)))
    }
    for (per_host_max, groups) in too_large {
        let placed = balanced(&topology, &groups, usable_capacity(per_host_max), per_host_max);
        for ((group, target), view) in placed.into_iter().zip(groups) {
            targets.insert(group, with_remaining_replicas(target, view, &known, replication));
        }
    }
    let leaders = leaders::choose(groups, &targets, &topology);
    let moves = count_moves(groups, &targets);
    Plan { targets, leaders, moves }
}

/// Returns which of its current voters should lead each group. The current leader does not matter, so that every node
/// with the same information about nodes and voters gets the same result.
pub fn leaders(nodes: &[NodeView], groups: &[GroupView]) -> BTreeMap<GroupId, NodeId> {
    let voters = groups.iter().map(|group| (group.group, group.voters.clone())).collect();
    let without_leaders: Vec<GroupView> =
        groups.iter().map(|group| GroupView { leader: None, ..group.clone() }).collect();
    leaders::choose(&without_leaders, &voters, &Topology::new(nodes))
}

/// Like `leaders`, for each of the `classes` of all groups.
pub fn leaders_in(placement: &Placement, nodes: &[NodeView]) -> BTreeMap<GroupId, NodeId> {
    let groups = placement.groups.values().map(GroupView::from_record).collect();
    let mut nodes = nodes.to_vec();
    mirror::spare_tiebreaker(placement, &mut nodes);
    classes(placement, groups).iter().flat_map(|class| leaders(&nodes, class)).collect()
}

/// Returns the node that should lead each group. All nodes count as up, because nodes may disagree about that.
pub(crate) fn planned_leaders(placement: &Placement) -> BTreeMap<GroupId, NodeId> {
    let nodes: Vec<NodeView> =
        placement.nodes.values().map(|record| NodeView::in_placement(placement, record, true)).collect();
    leaders_in(placement, &nodes)
}

/// Divides groups into sets that are balanced separately. Plans balance the numbers of groups, so otherwise idle groups
/// would offset those that one heavy user was split into. It also marks the new groups among those.
pub fn classes(placement: &Placement, groups: Vec<GroupView>) -> Vec<Vec<GroupView>> {
    let spread = placement.spread_groups();
    let (mut heavy, others): (Vec<_>, Vec<_>) = groups.into_iter().partition(|view| spread.contains(&view.group));
    for view in &mut heavy {
        // A split leaves its new group at step 1.
        view.is_new = placement.splits.contains_key(&view.group)
            && placement.groups.get(&view.group).is_some_and(|record| record.step == 1);
    }
    [others, heavy].into_iter().filter(|class| !class.is_empty()).collect()
}

fn balanced(
    topology: &Topology,
    groups: &[&GroupView],
    size: usize,
    per_host_max: usize,
) -> Vec<(GroupId, Vec<NodeId>)> {
    if groups.is_empty() {
        return Vec::new();
    }
    let mut layout = Layout::from_current(topology, groups, Spread::new(topology, size, per_host_max));
    layout.fill();
    balance::rebalance(&mut layout);
    balance::reclaim(&mut layout);
    layout.targets().collect()
}

fn is_on_two_healthy_disks(group: &GroupView, known: &BTreeMap<NodeId, &NodeView>) -> bool {
    let is_healthy = |node: &NodeId| known.get(node).is_some_and(|view| view.takes_replicas());
    group.target.len() == 2 && group.target.iter().all(is_healthy)
}

fn has_live_majority(group: &GroupView, known: &BTreeMap<NodeId, &NodeView>) -> bool {
    let up = |node: &&NodeId| known.get(node).is_some_and(|view| view.up);
    group.voters.iter().filter(up).count() * 2 > group.voters.len()
}

/// Returns how many of `holders` are on the host of `node`.
fn on_host_of(node: NodeId, holders: &[NodeId], known: &BTreeMap<NodeId, &NodeView>) -> usize {
    let host_of = |node: &NodeId| known.get(node).map_or(HostId::from_first_node(*node), |view| view.host);
    let host = host_of(&node);
    holders.iter().filter(|holder| host_of(holder) == host).count()
}

/// Completes the `target` of a group that has more replicas than fit on the usable disks. Nodes that are down or should
/// be emptied keep the remaining ones, and those that still work come first. No host exceeds its limit, so the group
/// survives the loss of a host as soon as these nodes are back.
fn with_remaining_replicas(
    mut target: Vec<NodeId>,
    group: &GroupView,
    known: &BTreeMap<NodeId, &NodeView>,
    replication: Replication,
) -> Vec<NodeId> {
    let size = replication.voters_to_keep(group.target.len());
    let is_unusable = |node: &NodeId| known.get(node).is_none_or(|view| !view.takes_replicas());
    let mut others: Vec<NodeId> = group.target.iter().copied().filter(is_unusable).collect();
    others.sort_unstable_by_key(|node| {
        let view = known.get(node);
        (view.is_none_or(|view| !view.up), view.map(|view| view.state), *node)
    });
    for node in others {
        if target.len() < size && on_host_of(node, &target, known) < replication.per_host_max(size) {
            target.push(node);
        }
    }
    sorted(target)
}

fn count_moves(groups: &[GroupView], targets: &BTreeMap<GroupId, Vec<NodeId>>) -> Moves {
    let mut moves = Moves::default();
    for group in groups {
        let new = targets.get(&group.group).into_iter().flatten().filter(|node| !group.voters.contains(node)).count();
        moves.replicas += new as u64;
        moves.bytes += new as u64 * group.bytes;
    }
    moves
}

fn sorted(mut nodes: Vec<NodeId>) -> Vec<NodeId> {
    nodes.sort_unstable();
    nodes
}

impl NodeView {
    pub fn from_record(record: &NodeRecord, up: bool) -> Self {
        let state = match record.state {
            membership::NodeState::Active => NodeState::Active,
            membership::NodeState::Draining => NodeState::Draining,
            membership::NodeState::Removed => NodeState::Removed,
        };
        let zone = record.zone.clone();
        let role = DiskRole::default();
        Self { node: record.node, host: record.host, zone, weight: record.weight, state, up, role, lacks_space: false }
    }

    /// Like `from_record`, with the role of the disk and its lack of space.
    pub fn in_placement(placement: &Placement, record: &NodeRecord, up: bool) -> Self {
        let role = placement.role(record.node);
        Self { role, lacks_space: placement.lacks_space(record.node), ..Self::from_record(record, up) }
    }

    /// Whether groups and volumes may be placed on the node.
    pub fn takes_replicas(&self) -> bool {
        self.state == NodeState::Active && self.up && self.weight > 0
    }
}

impl GroupView {
    /// Converts a record. The leader and the size are left empty, because the record does not contain them.
    pub fn from_record(record: &GroupRecord) -> Self {
        let GroupRecord { group, voters, target, .. } = record.clone();
        Self { group, voters, target, leader: None, bytes: 0, is_new: false }
    }
}

// Places groups with one replica, while there are fewer than three hosts. A group stays on its host, and the disks of
// the host share its groups by weight.

pub fn place(
    topology: &Topology,
    known: &BTreeMap<NodeId, &NodeView>,
    groups: &[&GroupView],
) -> BTreeMap<GroupId, Vec<NodeId>> {
    let hosts = topology.hosts();
    let home = |group: &GroupView| {
        let mut held_on = group.target.iter().filter_map(|node| known.get(node).map(|view| view.host));
        held_on.find_map(|host| hosts.iter().position(|candidate| candidate.host == host))
    };
    let mut on_host: Vec<Vec<&GroupView>> = vec![Vec::new(); hosts.len()];
    let (settled, unplaced): (Vec<&GroupView>, Vec<&GroupView>) =
        groups.iter().partition(|group| home(group).is_some());
    for group in settled {
        if let Some(host) = home(group) {
            on_host[host].push(group);
        }
    }
    // Groups that their host cannot keep all go to the host that has the most groups, because data on one host is lost
    // less often than data on two.
    let fullest = (0..hosts.len()).max_by_key(|host| (on_host[*host].len(), std::cmp::Reverse(*host)));
    if let Some(fullest) = fullest {
        on_host[fullest].extend(unplaced);
        on_host[fullest].sort_unstable_by_key(|group| group.group);
    }
    let place = |(host, groups): (usize, &Vec<&GroupView>)| balanced(&topology.on_host(host), groups, 1, 1);
    on_host.iter().enumerate().flat_map(place).collect()
}

#[cfg(test)]
mod planner_test;
