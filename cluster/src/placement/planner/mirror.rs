//! Places groups while a cluster of several hosts has fewer than three that stay (docs/internals/two-machines.md): in a
//! mirror without a tiebreaker, and on the way from a mirror to a single host.
//!
//! Invariants: a target that names both hosts has as many voters on one as on the other. A group that has a voter on a
//! host that is down keeps its target, unless the operator drains that host.

use std::collections::{BTreeMap, BTreeSet};

use crate::client::disk_roles::Tier;
use crate::client::placement::Placement;
use crate::id::{GroupId, HostId, NodeId};
use crate::metadata::membership::HOSTS_MIN;
use crate::placement::planner::topology::Topology;
use crate::placement::planner::{GroupView, NodeState, NodeView, balanced, has_live_majority, on_disks, plan, sorted};
use crate::placement::tolerance::{MIRROR_HOSTS, spans_hosts, volume_hosts};

type Targets = BTreeMap<GroupId, Vec<NodeId>>;

/// The hosts of a mirror, as they will be when all drains have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mirror {
    /// The hosts that take volumes.
    pub hosts: [HostId; MIRROR_HOSTS],
    pub has_tiebreaker: bool,
}

impl Mirror {
    /// Returns `None` if the cluster is no mirror, or one of its two hosts is being drained.
    pub fn find(placement: &Placement, nodes: &[NodeView]) -> Option<Self> {
        if placement.domain_tolerance?.hosts == 0 {
            return None;
        }
        let hosts: [HostId; MIRROR_HOSTS] = Vec::from_iter(volume_hosts(nodes).into_keys()).try_into().ok()?;
        let others = || nodes.iter().filter(|view| view.state == NodeState::Active && !hosts.contains(&view.host));
        let has_tiebreaker = others().next().is_some();
        others().all(|view| view.role.is_metadata_only).then_some(Self { hosts, has_tiebreaker })
    }

    /// Returns whether `host` is a tiebreaker, or has been one and is being drained beside its replacement.
    pub fn is_tiebreaker(self, host: HostId) -> bool {
        self.has_tiebreaker && !self.hosts.contains(&host)
    }

    /// Returns how many failed disks the groups can be built to survive without a tiebreaker.
    pub fn disk_failures_max(self, nodes: &[NodeView]) -> usize {
        let is_active = |view: &&NodeView| view.state == NodeState::Active && view.weight > 0;
        let disks = self.hosts.map(|host| nodes.iter().filter(is_active).filter(|view| view.host == host).count());
        disks[0].min(disks[1]).saturating_sub(1)
    }
}

/// Returns whether at least three hosts stay in the cluster, up or not. Only then can groups outvote a lost host.
pub fn keeps_three_hosts(nodes: &[NodeView]) -> bool {
    let active = nodes.iter().filter(|view| view.state == NodeState::Active);
    active.map(|view| view.host).collect::<BTreeSet<_>>().len() >= HOSTS_MIN
}

/// Makes the disks of a tiebreaker the last choice, so that it has only one voter of a group and leads none. It is
/// usually the smallest and the most distant machine.
pub fn spare_tiebreaker(placement: &Placement, nodes: &mut [NodeView]) {
    let Some(mirror) = Mirror::find(placement, nodes) else { return };
    for view in nodes.iter_mut().filter(|view| mirror.is_tiebreaker(view.host)) {
        view.role.tier = Tier::Full;
    }
}

/// Returns the targets of those groups that this module places. `in_volumes` are the groups without bytes.
pub fn targets(
    nodes: &[NodeView],
    groups: &[GroupView],
    placement: &Placement,
    in_volumes: &BTreeSet<GroupId>,
) -> Targets {
    let mut targets = Targets::new();
    let Some(tolerance) = placement.domain_tolerance else { return targets };
    let hosts: BTreeSet<HostId> = volume_hosts(nodes).into_keys().collect();
    if hosts.is_empty() || keeps_three_hosts(nodes) {
        return targets;
    }
    let known: BTreeMap<NodeId, &NodeView> = nodes.iter().map(|view| (view.node, view)).collect();
    let hosts_of = |voters: &[NodeId]| -> BTreeSet<HostId> {
        voters.iter().filter_map(|node| known.get(node)).map(|view| view.host).collect()
    };
    let usable = nodes.iter().filter(|view| view.takes_replicas() && hosts.contains(&view.host));
    let hosts_up: BTreeSet<HostId> = usable.map(|view| view.host).collect();
    let places_all = spans_hosts(Some(tolerance), nodes);

    let mut to_place = Vec::new();
    for group in groups.iter().filter(|group| places_all || hosts_of(&group.target).len() > 1) {
        let waits_for_host = hosts_up != hosts && hosts_of(&group.voters) != hosts_up;
        if waits_for_host || !has_live_majority(group, &known) {
            targets.insert(group.group, sorted(group.target.clone()));
        } else {
            to_place.push(group);
        }
    }
    to_place.sort_unstable_by_key(|group| group.group);
    let disks_of = |host: HostId| -> Vec<NodeView> { nodes.iter().filter(|view| view.host == host).cloned().collect() };
    let failures = usize::from(tolerance.disks);
    match Vec::from_iter(hosts_up)[..] {
        [host] => targets.extend(on_one_host(&disks_of(host), &to_place, in_volumes, 2 * failures + 1)),
        [first, second] => {
            let halves = [first, second].map(|host| Topology::new(&disks_of(host)));
            targets.extend(on_both_hosts(&halves, &to_place, in_volumes, failures + 1));
        }
        _ => {}
    }
    targets
}

/// Gives each group equally many voters on both hosts, and at most `per_host_max`.
///
/// A lost disk without a replacement costs the other host a voter too. If the lost disk kept its vote, the group would
/// survive no more failures, and its host would have too few voters to continue alone.
fn on_both_hosts(
    halves: &[Topology; MIRROR_HOSTS],
    groups: &[&GroupView],
    in_volumes: &BTreeSet<GroupId>,
    per_host_max: usize,
) -> Targets {
    let fitting = per_host_max.min(halves[0].len()).min(halves[1].len());
    let mut by_size: BTreeMap<(usize, bool), Vec<&GroupView>> = BTreeMap::new();
    for group in groups {
        // A group with blobs outside volumes has a copy of them on each voter.
        let per_host = if in_volumes.contains(&group.group) { fitting } else { 1 };
        by_size.entry((per_host, group.group == GroupId::SYSTEM)).or_default().push(*group);
    }
    let mut targets = Targets::new();
    for ((per_host, _), groups) in by_size {
        for (group, voters) in halves.iter().flat_map(|half| balanced(half, &groups, per_host, per_host)) {
            targets.entry(group).or_default().extend(voters);
        }
    }
    targets.values_mut().for_each(|target| target.sort_unstable());
    targets
}

/// Places groups as if the host with these `disks` were the only one.
fn on_one_host(disks: &[NodeView], groups: &[&GroupView], in_volumes: &BTreeSet<GroupId>, voters: usize) -> Targets {
    let mut groups: Vec<GroupView> = groups.iter().map(|group| without_other_hosts(group, disks)).collect();
    let mut targets = plan(disks, &groups, voters).targets;
    groups.retain(|group| in_volumes.contains(&group.group));
    targets.extend(on_disks(disks, &groups, voters));
    targets
}

/// Returns the group as if it had only ever been on these `disks`, so that it keeps no vote on another host.
fn without_other_hosts(group: &GroupView, disks: &[NodeView]) -> GroupView {
    let is_here = |node: &NodeId| disks.iter().any(|view| view.node == *node);
    if group.voters.iter().all(is_here) {
        let target = if group.target.iter().all(is_here) { &group.target } else { &group.voters };
        return GroupView { target: target.clone(), ..group.clone() };
    }
    let usable = || disks.iter().filter(|view| view.takes_replicas()).map(|view| view.node);
    let mut kept: Vec<NodeId> = sorted(usable().filter(|node| group.target.contains(node)).collect());
    if kept.is_empty() {
        kept.extend(usable().min());
    }
    GroupView { voters: kept.clone(), target: kept, ..group.clone() }
}
