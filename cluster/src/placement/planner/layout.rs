//! The working state of a plan: which nodes have which groups. It keeps every group within the bounds of `spread`, and
//! `balance` chooses among the permitted moves.

use std::collections::BTreeSet;

use super::GroupView;
use super::topology::{Topology, tie_breaker};
use crate::id::{GroupId, NodeId};
use crate::placement::planner::spread::{Share, Spread};

pub struct Layout<'a> {
    topology: &'a Topology,
    spread: Spread<'a>,
    groups: Vec<Placed>,
    /// Groups on each disk, by their index in `groups`.
    groups_by_disk: Vec<BTreeSet<usize>>,
    /// The groups on each disk that may be movable without an extra copy: their replica here has to be copied anyway,
    /// or (after `loosen`) their group has lost a replica that was somewhere before.
    loose: Vec<BTreeSet<usize>>,
    is_loosened: bool,
    copies: usize,
    shares: Vec<Share>,
}

struct Placed {
    group: GroupId,
    holders: Vec<usize>,
    /// Previous holders. Moving a replica away from one of them costs a copy, and moving it back saves one.
    previous_holders: Vec<usize>,
    /// The disks that have the group now, and so need no space for it.
    voters: Vec<usize>,
    is_new: bool,
}

impl Placed {
    /// Starts from the group's target. A move to a disk that lacks space is called off, so the nearest voter that
    /// would have left counts as a holder again.
    fn new(topology: &Topology, view: &GroupView) -> Self {
        let disks = |nodes: &[NodeId]| -> BTreeSet<usize> {
            nodes.iter().filter_map(|node| topology.index_of(*node)).collect()
        };
        let voters = disks(&view.voters);
        let target = disks(&view.target);
        let refusing: BTreeSet<usize> =
            target.difference(&voters).copied().filter(|disk| topology.get(*disk).lacks_space).collect();
        let mut holders: Vec<usize> = target.difference(&refusing).copied().collect();
        for refused in refusing.iter().map(|disk| topology.get(*disk)) {
            let distance =
                |disk: &&usize| (topology.get(**disk).zone != refused.zone, topology.get(**disk).host != refused.host);
            let nearest = voters.iter().filter(|disk| !holders.contains(disk)).min_by_key(distance).copied();
            holders.extend(nearest);
        }
        holders.sort_unstable();
        let voters = voters.into_iter().collect();
        Self { group: view.group, previous_holders: holders.clone(), holders, voters, is_new: view.is_new }
    }
}

/// Why a group needs a replica on a disk. A group is filled in the order of the variants, so that no domain stays below
/// its minimum.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    ThisDisk,
    ItsHost,
    ItsZone,
    AnyDisk,
}

impl<'a> Layout<'a> {
    /// Starts with the current placement, without the replicas that the rules do not permit.
    pub fn from_current(topology: &'a Topology, groups: &[&GroupView], spread: Spread<'a>) -> Self {
        let groups: Vec<Placed> = groups.iter().map(|view| Placed::new(topology, view)).collect();
        let mut groups_by_disk = vec![BTreeSet::new(); topology.len()];
        for (number, placed) in groups.iter().enumerate() {
            for disk in &placed.holders {
                groups_by_disk[*disk].insert(number);
            }
        }
        let shares = spread.shares(groups.len());
        let loose = vec![BTreeSet::new(); topology.len()];
        let mut layout =
            Self { topology, spread, groups, groups_by_disk, loose, is_loosened: false, copies: 0, shares };
        (0..layout.groups.len()).for_each(|group| layout.drop_surplus(group));
        layout
    }

    /// Adds the missing replicas of every group, on the nodes that have space and are furthest below their share.
    pub fn fill(&mut self) {
        for group in 0..self.groups.len() {
            while self.groups[group].holders.len() < self.spread.replicas {
                let allowed = (0..self.topology.len()).filter_map(|disk| Some((self.need(group, disk)?, disk)));
                let best = allowed.min_by(|(need_a, a), (need_b, b)| {
                    let fill_a = self.fill_class(*a);
                    let fill_b = self.fill_class(*b);
                    need_a
                        .cmp(need_b)
                        .then(self.lacks_space(group, *a).cmp(&self.lacks_space(group, *b)))
                        .then(fill_a.0.cmp(&fill_b.0))
                        .then(fill_a.1.total_cmp(&fill_b.1))
                        .then_with(|| self.tie_breaker(group, *a).cmp(&self.tie_breaker(group, *b)))
                });
                // The bounds leave space for all replicas, so there is always a disk.
                let Some((_, disk)) = best else { break };
                self.insert(group, disk);
            }
        }
    }

    pub fn disk_count(&self) -> usize {
        self.topology.len()
    }

    pub fn count(&self, disk: usize) -> usize {
        self.groups_by_disk[disk].len()
    }

    pub fn share(&self, disk: usize) -> Share {
        self.shares[disk]
    }

    /// Returns whether balancing may add replicas to a disk.
    pub fn has_space(&self, disk: usize) -> bool {
        !self.topology.get(disk).lacks_space
    }

    /// Returns how full a disk is in relation to its share.
    pub fn fullness(&self, disk: usize) -> f64 {
        self.count(disk) as f64 / self.shares[disk].ideal
    }

    /// Returns the replicas of new groups, each as its group and its disk. The newest group comes first.
    pub fn new_replicas(&self) -> Vec<(usize, usize)> {
        let new_groups = self.groups.iter().enumerate().rev().filter(|(_, placed)| placed.is_new);
        new_groups.flat_map(|(group, placed)| placed.holders.iter().map(move |disk| (group, *disk))).collect()
    }

    /// Returns the best group to move between two disks, if possible without an additional copy.
    pub fn cheapest(&self, from: usize, to: usize) -> Option<usize> {
        self.freely_movable(from, to).or_else(|| {
            let movable = self.groups_by_disk[from].iter().copied().filter(|group| self.may_move(*group, from, to));
            movable.min_by_key(|group| self.tie_breaker(*group, to))
        })
    }

    /// Returns a group that can move between two disks without an additional copy, preferably one whose move saves a
    /// copy.
    pub fn freely_movable(&self, from: usize, to: usize) -> Option<usize> {
        let was_holder = |group: usize, disk: usize| self.groups[group].previous_holders.contains(&disk);
        let is_free =
            |group: &usize| (!was_holder(*group, from) || was_holder(*group, to)) && self.may_move(*group, from, to);
        let movable = self.loose[from].iter().copied().filter(is_free);
        movable.min_by_key(|group| (was_holder(*group, from), !was_holder(*group, to), self.tie_breaker(*group, to)))
    }

    /// Also lets replicas that stay change places with those that their group lost. This permits more free moves, but
    /// makes searches longer.
    pub fn loosen(&mut self) {
        self.is_loosened = true;
        for (group, placed) in self.groups.iter().enumerate() {
            if placed.previous_holders.iter().any(|previous| !placed.holders.contains(previous)) {
                for disk in &placed.holders {
                    self.loose[*disk].insert(group);
                }
            }
        }
    }

    pub fn has_loose(&self, disk: usize) -> bool {
        !self.loose[disk].is_empty()
    }

    /// Returns the number of replicas that are in a new place.
    pub fn copies(&self) -> usize {
        self.copies
    }

    /// Returns a lower bound for the copies of a balanced layout: disks below their share need what they lack, and
    /// disks above it keep only their share.
    pub fn fewest_copies(&self) -> usize {
        let mut previous_counts = vec![0; self.topology.len()];
        self.groups.iter().flat_map(|placed| &placed.previous_holders).for_each(|disk| previous_counts[*disk] += 1);
        let pairs = || previous_counts.iter().zip(&self.shares);
        let shortfall: usize =
            pairs().map(|(previous_counts, share)| share.floor.saturating_sub(*previous_counts)).sum();
        let kept: usize = pairs().map(|(previous_counts, share)| share.ceil.min(*previous_counts)).sum();
        shortfall.max((self.groups.len() * self.spread.replicas).saturating_sub(kept))
    }

    /// Returns moves that would each save a copy: from a new place of a group back to a previous one.
    pub fn moves_back(&self) -> Vec<(usize, usize, usize)> {
        let mut moves = Vec::new();
        for (group, placed) in self.groups.iter().enumerate() {
            for previous in placed.previous_holders.iter().filter(|previous| !placed.holders.contains(previous)) {
                let new_holders = placed.holders.iter().filter(|disk| !placed.previous_holders.contains(disk));
                moves.extend(new_holders.map(|disk| (group, *disk, *previous)));
            }
        }
        moves
    }

    pub fn may_move(&self, group: usize, from: usize, to: usize) -> bool {
        let source = self.topology.get(from);
        let destination = self.topology.get(to);
        let Spread { disks, hosts, zones, .. } = &self.spread;
        let may_change_host = || {
            self.replicas_on_same_host(group, to) < hosts[destination.host].max
                && self.replicas_on_same_host(group, from) > hosts[source.host].min
        };
        let may_change_zone = || {
            self.replicas_in_same_zone(group, to) < zones[destination.zone].max
                && self.replicas_in_same_zone(group, from) > zones[source.zone].min
        };
        self.holds(group, from)
            && !self.holds(group, to)
            && disks[from].min == 0
            && disks[to].max > 0
            && !self.lacks_space(group, to)
            && (source.zone == destination.zone || may_change_zone())
            && (source.host == destination.host || may_change_host())
    }

    pub fn move_group(&mut self, group: usize, from: usize, to: usize) {
        self.remove(group, from);
        self.insert(group, to);
    }

    pub fn targets(&self) -> impl Iterator<Item = (GroupId, Vec<NodeId>)> {
        self.groups.iter().map(|placed| {
            let mut nodes: Vec<NodeId> = placed.holders.iter().map(|disk| self.topology.get(*disk).node).collect();
            nodes.sort_unstable();
            (placed.group, nodes)
        })
    }

    /// Returns why the group needs a replica on this disk, or `None` if it may not get one there.
    fn need(&self, group: usize, disk: usize) -> Option<Need> {
        let own = self.spread.disks[disk];
        let host = self.spread.hosts[self.topology.get(disk).host];
        let zone = self.spread.zones[self.topology.get(disk).zone];
        let on_host = self.replicas_on_same_host(group, disk);
        let in_zone = self.replicas_in_same_zone(group, disk);
        if own.max == 0 || on_host >= host.max || in_zone >= zone.max || self.holds(group, disk) {
            None
        } else if own.min > 0 {
            Some(Need::ThisDisk)
        } else if on_host < host.min {
            Some(Need::ItsHost)
        } else if in_zone < zone.min {
            Some(Need::ItsZone)
        } else {
            Some(Need::AnyDisk)
        }
    }

    /// Removes as few replicas as it takes to bring the group within its bounds, from the most crowded domains and the
    /// fullest disks first.
    fn drop_surplus(&mut self, group: usize) {
        loop {
            let current = &self.groups[group].holders;
            let surplus = self.spread.surplus(current);
            if surplus == 0 {
                return;
            }
            let overlap =
                |disk: &usize| (self.replicas_on_same_host(group, *disk), self.replicas_in_same_zone(group, *disk));
            let is_surplus = |disk: &usize| {
                let others: Vec<usize> = current.iter().copied().filter(|holder| holder != disk).collect();
                self.spread.surplus(&others) < surplus
            };
            let holders = current.iter().copied().filter(is_surplus);
            let fullest = holders.max_by(|a, b| {
                overlap(a).cmp(&overlap(b)).then(self.fullness(*a).total_cmp(&self.fullness(*b))).then(a.cmp(b))
            });
            let Some(disk) = fullest else { return };
            self.remove(group, disk);
        }
    }

    fn insert(&mut self, group: usize, disk: usize) {
        self.groups[group].holders.push(disk);
        self.groups_by_disk[disk].insert(group);
        if !self.groups[group].previous_holders.contains(&disk) {
            self.loose[disk].insert(group);
            self.copies += 1;
        }
    }

    fn remove(&mut self, group: usize, disk: usize) {
        let placed = &mut self.groups[group];
        placed.holders.retain(|holder| *holder != disk);
        self.groups_by_disk[disk].remove(&group);
        self.loose[disk].remove(&group);
        if !placed.previous_holders.contains(&disk) {
            self.copies -= 1;
        } else if self.is_loosened {
            for other in &placed.holders {
                self.loose[*other].insert(group);
            }
        }
    }

    /// Returns the sort key for choosing a disk: disks below their share come first, then disks that may take one more,
    /// and the emptiest first among equals.
    fn fill_class(&self, disk: usize) -> (u8, f64) {
        let count = self.count(disk);
        let share = self.shares[disk];
        let class = u8::from(count >= share.floor) + u8::from(count >= share.ceil);
        (class, (count as f64 + 0.5) / share.ideal)
    }

    fn lacks_space(&self, group: usize, disk: usize) -> bool {
        !self.has_space(disk) && !self.groups[group].voters.contains(&disk)
    }

    fn holds(&self, group: usize, disk: usize) -> bool {
        self.groups[group].holders.contains(&disk)
    }

    /// Returns the number of replicas that the group has on the host of this disk.
    fn replicas_on_same_host(&self, group: usize, disk: usize) -> usize {
        self.topology.on_same_host(&self.groups[group].holders, disk)
    }

    /// Returns the number of replicas that the group has in the zone of this disk.
    fn replicas_in_same_zone(&self, group: usize, disk: usize) -> usize {
        self.topology.in_same_zone(&self.groups[group].holders, disk)
    }

    fn tie_breaker(&self, group: usize, disk: usize) -> u64 {
        tie_breaker(self.groups[group].group, self.topology.get(disk).node)
    }
}
