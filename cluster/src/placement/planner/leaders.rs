//! Decides which of its nodes should lead each group, so that nodes lead groups in proportion to their replicas. Only
//! the fastest disks of a group are candidates. A leader that may stay does so, unless its node leads more than its
//! share.

use std::collections::{BTreeMap, BTreeSet};

use super::GroupView;
use super::topology::{Topology, tie_breaker};
use crate::id::{GroupId, NodeId};
use crate::placement::planner::topology::Share;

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
        let mut able: Vec<usize> = nodes.iter().filter_map(|node| topology.index_of(*node)).collect();
        let best = able.iter().map(|disk| topology.get(*disk).tier).min();
        able.retain(|disk| Some(topology.get(*disk).tier) == best);
        if !able.is_empty() {
            candidates.push((*group, able));
        } else if let Some(leader) = current.get(group).filter(|leader| nodes.contains(leader)) {
            // All nodes of the group are draining, and no other node can take it, so the current leader continues.
            leaders.insert(*group, *leader);
        }
    }
    let mut election = LeaderAssignment::begin(candidates, &current, topology);
    election.level();
    leaders.extend(election.leaders());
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
        for (_, able) in &candidates {
            able.iter().for_each(|disk| ideal[*disk] += 1.0 / able.len() as f64);
        }
        let shares: Vec<Share> = ideal.into_iter().map(Share::new).collect();
        let mut led = vec![BTreeSet::new(); topology.len()];
        let mut leader = Vec::with_capacity(candidates.len());
        let staying = |group: &GroupId, able: &[usize]| {
            current.get(group).and_then(|node| topology.index_of(*node)).filter(|disk| able.contains(disk))
        };
        let stays: Vec<Option<usize>> = candidates.iter().map(|(group, able)| staying(group, able)).collect();
        for (number, disk) in stays.iter().enumerate() {
            if let Some(disk) = disk {
                led[*disk].insert(number);
            }
        }
        for (number, (group, able)) in candidates.iter().enumerate() {
            let room = |disk: usize| led[disk].len() as f64 / shares[disk].ideal;
            let emptiest = able.iter().copied().min_by(|a, b| {
                room(*a).total_cmp(&room(*b)).then_with(|| {
                    tie_breaker(*group, topology.get(*a).node).cmp(&tie_breaker(*group, topology.get(*b).node))
                })
            });
            let disk = stays[number].or(emptiest).unwrap_or(able[0]);
            led[disk].insert(number);
            leader.push(disk);
        }
        Self { candidates, leader, led, shares, topology }
    }

    fn level(&mut self) {
        for disk in 0..self.topology.len() {
            while self.led[disk].len() > self.shares[disk].ceil
                && (self.transfer_along_chain(vec![disk], |it, to| it.led[to].len() < it.shares[to].floor)
                    || self.transfer_along_chain(vec![disk], |it, to| it.led[to].len() < it.shares[to].ceil))
            {
            }
        }
        for disk in 0..self.topology.len() {
            while self.led[disk].len() < self.shares[disk].floor {
                let giving = (0..self.topology.len()).filter(|from| self.led[*from].len() > self.shares[*from].floor);
                if !self.transfer_along_chain(giving.collect(), |_, to| to == disk) {
                    break;
                }
            }
        }
    }

    /// Makes the shortest chain of leadership transfers from one of `sources` to a disk for which `is_destination` is
    /// true (breadth-first search). Returns whether there was one.
    fn transfer_along_chain(&mut self, sources: Vec<usize>, ends: impl Fn(&Self, usize) -> bool) -> bool {
        let mut by: Vec<Option<(usize, usize)>> = vec![None; self.topology.len()];
        let mut seen: BTreeSet<usize> = sources.iter().copied().collect();
        let mut queue = std::collections::VecDeque::from(sources);
        while let Some(here) = queue.pop_front() {
            if ends(self, here) {
                let mut to = here;
                while let Some((from, group)) = by[to] {
                    self.led[from].remove(&group);
                    self.led[to].insert(group);
                    self.leader[group] = to;
                    to = from;
                }
                return true;
            }
            for group in &self.led[here] {
                for next in &self.candidates[*group].1 {
                    if seen.insert(*next) {
                        by[*next] = Some((here, *group));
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
