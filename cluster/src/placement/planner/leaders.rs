//! Decides which of its nodes should lead each group, so that nodes lead groups in proportion to their replicas. Only
//! the fastest disks of a group are candidates. A leader that may stay does so, unless its node leads more than its
//! share.

use std::collections::{BTreeMap, BTreeSet};

use super::GroupView;
use super::topology::{Topology, tie_breaker};
use crate::id::{GroupId, NodeId};
use crate::placement::planner::spread::Share;

struct LeaderAssignment<'a> {
    /// The nodes that may lead each group.
    candidates: Vec<(GroupId, Vec<usize>)>,
    leader: Vec<usize>,
    /// Groups that each disk leads, by their index in `candidates`.
    led: Vec<BTreeSet<usize>>,
    shares: Vec<Share>,
    topology: &'a Topology,
}

pub fn choose(
    groups: &[GroupView],
    targets: &BTreeMap<GroupId, Vec<NodeId>>,
    topology: &Topology,
) -> BTreeMap<GroupId, NodeId> {
    let current: BTreeMap<GroupId, NodeId> =
        groups.iter().filter_map(|group| Some((group.group, group.leader?))).collect();
    let mut candidates = Vec::new();
    let mut leaders = BTreeMap::new();
    for (group, nodes) in targets {
        let mut eligible: Vec<usize> = nodes.iter().filter_map(|node| topology.index_of(*node)).collect();
        let best = eligible.iter().map(|disk| topology.get(*disk).tier).min();
        eligible.retain(|disk| Some(topology.get(*disk).tier) == best);
        if !eligible.is_empty() {
            candidates.push((*group, eligible));
        } else if let Some(leader) = current.get(group).filter(|leader| nodes.contains(leader)) {
            // All nodes of the group are draining, and no other node can take it, so the current leader continues.
            leaders.insert(*group, *leader);
        }
    }
    let mut assignment = LeaderAssignment::begin(candidates, &current, topology);
    assignment.rebalance();
    leaders.extend(assignment.leaders());
    leaders
}

impl<'a> LeaderAssignment<'a> {
    fn begin(
        candidates: Vec<(GroupId, Vec<usize>)>,
        current: &BTreeMap<GroupId, NodeId>,
        topology: &'a Topology,
    ) -> Self {
        // Each candidate gets an equal fraction of each of its groups. These sums, rounded up or down, can always be
        // reached.
        let mut ideal = vec![0.0; topology.len()];
        for (_, eligible) in &candidates {
            eligible.iter().for_each(|disk| ideal[*disk] += 1.0 / eligible.len() as f64);
        }
        let shares: Vec<Share> = ideal.into_iter().map(Share::new).collect();
        let mut led = vec![BTreeSet::new(); topology.len()];
        let mut leader = Vec::with_capacity(candidates.len());
        let kept_leader = |group: &GroupId, eligible: &[usize]| {
            current.get(group).and_then(|node| topology.index_of(*node)).filter(|disk| eligible.contains(disk))
        };
        let kept_leaders: Vec<Option<usize>> =
            candidates.iter().map(|(group, eligible)| kept_leader(group, eligible)).collect();
        for (number, disk) in kept_leaders.iter().enumerate() {
            if let Some(disk) = disk {
                led[*disk].insert(number);
            }
        }
        for (number, (group, eligible)) in candidates.iter().enumerate() {
            let load = |disk: usize| led[disk].len() as f64 / shares[disk].ideal;
            let emptiest = eligible.iter().copied().min_by(|a, b| {
                load(*a).total_cmp(&load(*b)).then_with(|| {
                    tie_breaker(*group, topology.get(*a).node).cmp(&tie_breaker(*group, topology.get(*b).node))
                })
            });
            let disk = kept_leaders[number].or(emptiest).unwrap_or(eligible[0]);
            led[disk].insert(number);
            leader.push(disk);
        }
        Self { candidates, leader, led, shares, topology }
    }

    fn rebalance(&mut self) {
        for disk in 0..self.topology.len() {
            while self.led[disk].len() > self.shares[disk].ceil
                && (self.transfer_along_chain(vec![disk], |assignment, to| {
                    assignment.led[to].len() < assignment.shares[to].floor
                }) || self.transfer_along_chain(vec![disk], |assignment, to| {
                    assignment.led[to].len() < assignment.shares[to].ceil
                }))
            {}
        }
        for disk in 0..self.topology.len() {
            while self.led[disk].len() < self.shares[disk].floor {
                let sources = (0..self.topology.len()).filter(|from| self.led[*from].len() > self.shares[*from].floor);
                if !self.transfer_along_chain(sources.collect(), |_, to| to == disk) {
                    break;
                }
            }
        }
    }

    /// Makes the shortest chain of leadership transfers from one of `sources` to a disk for which `is_destination` is
    /// true (breadth-first search). Returns whether there was one.
    fn transfer_along_chain(&mut self, sources: Vec<usize>, is_destination: impl Fn(&Self, usize) -> bool) -> bool {
        let mut predecessors: Vec<Option<(usize, usize)>> = vec![None; self.topology.len()];
        let mut seen: BTreeSet<usize> = sources.iter().copied().collect();
        let mut queue = std::collections::VecDeque::from(sources);
        while let Some(current) = queue.pop_front() {
            if is_destination(self, current) {
                let mut to = current;
                while let Some((from, group)) = predecessors[to] {
                    self.led[from].remove(&group);
                    self.led[to].insert(group);
                    self.leader[group] = to;
                    to = from;
                }
                return true;
            }
            for group in &self.led[current] {
                for next in &self.candidates[*group].1 {
                    if seen.insert(*next) {
                        predecessors[*next] = Some((current, *group));
                        queue.push_back(*next);
                    }
                }
            }
        }
        false
    }

    fn leaders(&self) -> impl Iterator<Item = (GroupId, NodeId)> {
        self.candidates.iter().zip(&self.leader).map(|((group, _), disk)| (*group, self.topology.get(*disk).node))
    }
}
