//! Decides where the copies and shards of an existing volume go when disks are lost, drained or added, or when the
//! tolerance changes (docs/internals/codes.md). The code is pure.
//!
//! Invariant: in a cluster, a shard that can be read moves beyond a limit only if its host must be emptied and the volume
//! cannot be recoded.

use super::codes::COPIES;
use super::domains::{Disks, Overlap, keeps_reserve, keeps_reserve_with};
use super::{DiskView, meets_tolerance};
use crate::id::NodeId;
use crate::metadata::membership::groups::majority;
use crate::metadata::volume::VolumeRecord;
use crate::metadata::volume::tolerance::DomainLimits;
use crate::placement::planner::NodeState;
use crate::placement::tolerance::{COPIES_ON_HOSTS_MIN, MIRROR_HOSTS};

/// The sizes of the shards are not known here. So a disk whose reserve is at risk gets only this many at a time beyond the
/// limits, and its free space after each batch tells whether it can take more.
const STOPGAPS_PER_BATCH: u64 = 4;
/// For that risk, a shard is taken to have 1/N of what the fullest disk of its volume stores. Most are far smaller.
const LARGE_SHARD_DIVISOR: u64 = 8;

impl Disks<'_> {
    /// Returns the target that a volume should have, or `None` if it keeps its target.
    pub(super) fn new_target(&mut self, volume: &VolumeRecord) -> Option<Vec<NodeId>> {
        if !self.is_readable(volume) {
            // Nothing could be copied, and the nodes may return.
            None
        } else if volume.data_shards == 0 {
            self.target_of_copies(volume)
        } else {
            Some(self.target_of_shards(volume))
        }
    }

    fn target_of_copies(&mut self, volume: &VolumeRecord) -> Option<Vec<NodeId>> {
        // Without the nodes that will not return, the others are all that must be copied.
        let remaining: Vec<NodeId> = volume.holders.iter().copied().filter(|node| !self.is_given_up(*node)).collect();
        if remaining.len() < volume.holders.len() && !remaining.is_empty() {
            return Some(remaining);
        }
        if volume.target.len() == MIRROR_HOSTS && volume.target.iter().any(|node| self.is_awaited(*node)) {
            // The volume may be needed for single copies (`mirror`).
            return None;
        }
        let limits = self.limits_of_copies(volume);
        let mut target: Vec<NodeId> = Vec::new();
        for node in &volume.target {
            if self.is_usable(*node) && self.overlap(&target, *node).is_within(limits) {
                target.push(*node);
            }
        }
        let is_intact = target.len() == volume.target.len();
        while target.len() < self.copies().max(volume.target.len()) {
            // Two kinds of copies are not worth the space that is reserved for new data: an additional one although none
            // was lost, and a second one on a host in the place of a host that may return.
            let is_extra = is_intact && (!self.has_domain_limits || self.meets_tolerance(volume));
            let awaits_node = volume.target.iter().any(|node| self.is_planned(*node) && !self.is_up(*node));
            let is_stopgap = |overlap: Overlap| self.has_domain_limits && awaits_node && overlap.host > 0;
            let may_take = |disk: &DiskView| !is_extra || keeps_reserve(disk);
            let best = self
                .best_beside(volume.volume, &target, limits, |overlap| !is_stopgap(overlap), may_take)
                .or_else(|| self.best_beside(volume.volume, &target, limits, |_| true, keeps_reserve));
            let Some(node) = best else { break };
            target.push(node);
        }
        // Holders that cannot be replaced stay on record, in case they return.
        let mut others: Vec<NodeId> = volume.target.iter().copied().filter(|node| !target.contains(node)).collect();
        others.sort_by_key(|node| !self.is_up(*node));
        // The operator may empty one of two disks: a reply waited for both, so the other one has everything. And the old
        // bytes of a group with five voters need no more copies than others.
        let present = target.iter().filter(|node| self.is_present(**node)).count();
        if present >= self.copies().max(COPIES_ON_HOSTS_MIN) || present == 1 && !self.by_host && self.domains == 1 {
            others.retain(|node| self.known.get(node).is_some_and(|disk| disk.node.state == NodeState::Active));
        }
        if self.goal.has_domain_layouts && present >= self.copies() {
            others.retain(|node| !self.has_left_mirror(*node, &target));
        }
        target.extend(others.into_iter().take(volume.target.len().saturating_sub(target.len())));
        let added: Vec<NodeId> = target.iter().copied().filter(|node| !volume.target.contains(node)).collect();
        if target.len() == volume.target.len() && added.is_empty() {
            return None;
        }
        self.count(&added);
        Some(self.keeping_all_blobs(volume, target))
    }

    /// Returns the limits for a replicated volume. In a mirror, a volume may have more copies than new volumes get, and
    /// needs only one of them on each host.
    fn limits_of_copies(&self, volume: &VolumeRecord) -> DomainLimits {
        let limits = self.limits_of(COPIES);
        if self.mirror.is_none() {
            return limits;
        }
        DomainLimits { per_host: self.copies().max(volume.target.len()) - 1, ..limits }
    }

    /// Returns whether a holder is not needed beside `target`, because fewer hosts take volumes than before.
    fn has_left_mirror(&self, node: NodeId, target: &[NodeId]) -> bool {
        if self.mirror.is_some() {
            !self.is_planned(node) && self.goal.tolerance.worst_loss(&self.locations(target)) < target.len()
        } else {
            !self.by_host && self.is_on_other_host(node)
        }
    }

    fn is_on_other_host(&self, node: NodeId) -> bool {
        self.known.get(&node).is_some_and(|disk| disk.node.host != self.goal.home)
    }

    /// Returns `target`, unless the holders that leave with a host are a write quorum and nobody would copy from them.
    /// The holders that stay may have missed writes, so they first leave the placement, and then join it again.
    fn keeping_all_blobs(&self, volume: &VolumeRecord, target: Vec<NodeId>) -> Vec<NodeId> {
        let leaving: Vec<NodeId> = volume.holders.iter().copied().filter(|node| !target.contains(node)).collect();
        let is_mirror_ending = self.goal.has_domain_layouts
            && (self.mirror.is_some() || !self.by_host && leaving.iter().any(|node| self.is_on_other_host(*node)));
        let has_newcomers = target.iter().any(|node| !volume.holders.contains(node));
        let has_quorum = leaving.len() >= majority(volume.holders.len());
        if is_mirror_ending && has_quorum && !has_newcomers && leaving.iter().all(|node| self.is_present(*node)) {
            leaving
        } else {
            target
        }
    }

    pub(super) fn meets_tolerance(&self, volume: &VolumeRecord) -> bool {
        meets_tolerance(volume, self.goal.tolerance, |nodes| self.locations(nodes))
    }

    /// Each shard that stays keeps its position in the code.
    fn target_of_shards(&mut self, volume: &VolumeRecord) -> Vec<NodeId> {
        let mut target = volume.target.clone();
        // Prefer to move a shard that is still being copied over one that is complete. Next comes a shard that shares its
        // disk, because its move may also bring its host within the limit.
        let shares_disk = |number: usize| self.has_domain_limits && self.overlap(&target, target[number]).disk > 1;
        let mut numbers: Vec<usize> = (0..target.len()).collect();
        numbers
            .sort_by_cached_key(|number| (volume.holders.get(*number) == target.get(*number), !shares_disk(*number)));
        let needs_new_code = self.has_domain_limits && self.needs_new_code(volume);
        let awaits_recoding = needs_new_code && self.can_be_recoded(volume);
        for number in numbers {
            let mut others = target.clone();
            let node = others.remove(number);
            let shard = Shard { volume, number, node, others, needs_new_code, awaits_recoding };
            let better =
                if self.has_domain_limits { self.node_within_limits(&shard) } else { self.node_in_own_domain(&shard) };
            if let Some(better) = better {
                self.count(&[better]);
                *self.incoming_shards.entry(better).or_default() += 1;
                target[number] = better;
            }
        }
        target
    }

    /// Returns a better node for a shard where each domain should have one. With fewer domains than shards, a domain may
    /// have as many as there are parity shards.
    fn node_in_own_domain(&self, shard: &Shard<'_>) -> Option<NodeId> {
        let Shard { volume, node, ref others, .. } = *shard;
        let current = self.in_domain(self.overlap(others, node));
        let is_usable = self.is_usable(node);
        if is_usable && current == (0, 0) {
            return None;
        }
        let parity = volume.parity_shards();
        let may_share = self.usable_domains < volume.target.len() && parity > 1;
        let per_domain = if may_share { parity } else { 1 };
        let best = self.best_node(
            volume.volume,
            self.limits(parity),
            &self.occupancy(others.iter().map(|other| (*other, *other))),
            |overlap| self.in_domain(overlap).0 < per_domain,
            |_| true,
        )?;
        // Writers count each node once, so a node with a shard gets another one only if there is no other way.
        let is_free = may_share || !volume.holders.contains(&best) || shard.holder() == best;
        let can_stay = is_usable || self.is_metadata_disk(node);
        let new = self.in_domain(self.overlap(others, best));
        (is_free && (!can_stay || new < current || !is_usable && new == current)).then_some(best)
    }

    /// Returns whether a disk works, but became a metadata disk. It keeps a shard that would be less safe elsewhere.
    fn is_metadata_disk(&self, node: NodeId) -> bool {
        self.known.get(&node).is_some_and(|disk| disk.node.role.is_metadata_only && disk.node.takes_replicas())
    }

    /// Returns a better node for a shard in a cluster with limits.
    fn node_within_limits(&self, shard: &Shard<'_>) -> Option<NodeId> {
        let Shard { volume, node, ref others, .. } = *shard;
        let parity = volume.parity_shards();
        let limits = self.limits(parity);
        let current = self.overlap(others, node);
        let is_usable = self.is_usable(node);
        if is_usable && current.is_within(limits) {
            return None;
        }
        let holder = shard.holder();
        let stay = (node != holder).then_some(holder);
        if !is_usable && self.is_lost(holder) {
            let within_limits = self.best_for(shard, |overlap| overlap.is_within(limits), |_| true);
            return within_limits.or_else(|| self.stopgap(shard)).or(stay);
        }
        if shard.awaits_recoding {
            // The recoding replaces all shards, so only a rebuild is worth finishing.
            return if self.is_lost(holder) { None } else { stay };
        }
        // The limits assume that all shards exist. While one is missing, the others must not come closer together.
        let is_complete = volume.holders.iter().all(|other| *other == holder || self.is_present(*other));
        let apart = self.limits_apart();
        let is_safe = |overlap: Overlap| is_complete || overlap.excess(apart).is_at_most(current.excess(apart));
        let excess = current.excess(limits);
        if is_usable {
            let has_returned = self.is_usable(holder) && self.is_present(holder);
            if stay.is_some() && has_returned && self.overlap(others, holder).excess(limits).is_at_most(excess) {
                return stay;
            }
            let is_better = |overlap: Overlap| is_safe(overlap) && overlap.excess(limits).is_less_than(excess);
            return self.best_for(shard, is_better, |_| true);
        }
        // The last resort for a drain still lets any one host fail.
        let may_exceed = shard.needs_new_code && !self.is_metadata_disk(node);
        let is_allowed = |overlap: Overlap| overlap.is_within(limits) || may_exceed && overlap.host < parity;
        self.best_for(shard, |overlap| is_safe(overlap) && is_allowed(overlap), |_| true).or(stay)
    }

    /// Returns a node beyond the limits for a shard that is lost. That is never less safe than leaving it missing.
    fn stopgap(&self, shard: &Shard<'_>) -> Option<NodeId> {
        let volume = shard.volume;
        if self.is_given_up(shard.holder()) {
            // The operator waits for the disk to be empty.
            return self.best_for(shard, |overlap| overlap.disk < volume.shards_per_disk_max(), |_| true);
        }
        let best = self.best_for(shard, |overlap| overlap.disk < volume.parity_shards(), keeps_reserve)?;
        let incoming = self.incoming_shards.get(&best).copied().unwrap_or(0) as u64;
        let used_bytes = |node: &NodeId| Some(self.known.get(node)?.space?.used_bytes);
        let shard_bytes = volume.holders.iter().filter_map(used_bytes).max().unwrap_or(0) / LARGE_SHARD_DIVISOR;
        let has_ample_space =
            self.known.get(&best).is_some_and(|disk| keeps_reserve_with(disk, (incoming + 1) * shard_bytes));
        (has_ample_space || incoming < STOPGAPS_PER_BATCH).then_some(best)
    }

    fn is_lost(&self, node: NodeId) -> bool {
        !self.is_up(node) || self.is_given_up(node)
    }

    /// Like `best_node`, for a shard. Moves end in any order, so another shard that is moving counts in both its domains.
    fn best_for(
        &self,
        shard: &Shard<'_>,
        allows: impl Fn(Overlap) -> bool,
        accepts: impl Fn(&DiskView) -> bool,
    ) -> Option<NodeId> {
        let mut other_holders = shard.volume.holders.clone();
        other_holders.remove(shard.number);
        let moves = other_holders.into_iter().zip(shard.others.iter().copied());
        let occupancy =
            self.occupancy(moves.map(|(holder, target)| (if self.is_lost(holder) { target } else { holder }, target)));
        self.best_node(shard.volume.volume, self.limits(shard.volume.parity_shards()), &occupancy, allows, accepts)
    }
}

/// One shard of a volume, while the volume's target is being planned.
struct Shard<'a> {
    volume: &'a VolumeRecord,
    number: usize,
    /// The shard's node in the target so far.
    node: NodeId,
    /// The nodes of the other shards in that target, in order.
    others: Vec<NodeId>,
    /// Whether the volume's code cannot be placed within the limits.
    needs_new_code: bool,
    /// Whether that is so, and another code can.
    awaits_recoding: bool,
}

impl Shard<'_> {
    /// Returns the node that has the shard.
    fn holder(&self) -> NodeId {
        self.volume.holders[self.number]
    }
}
