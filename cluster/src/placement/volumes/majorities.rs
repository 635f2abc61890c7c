//! Keeps writes possible in a cluster: after any tolerated loss, some replicated volume must have a majority of its
//! copies up (docs/internals/codes.md). The code is pure.
//!
//! Invariant: spreading the copies of a volume never takes away the last majority for some loss, so the planner does not
//! undo the volume that it has created for that loss.

use std::collections::BTreeMap;

use super::DiskView;
use super::codes::COPIES;
use super::domains::{Disks, Overlap, keeps_reserve};
use crate::id::{NodeId, VolumeId};
use crate::metadata::membership::groups::majority;
use crate::metadata::volume::VolumeRecord;

/// The targets of the replicated volumes that take new blobs.
type Placements = BTreeMap<VolumeId, Vec<NodeId>>;

#[derive(Clone, Copy)]
enum DomainKind {
    Disk,
    Host,
    Zone,
}

/// The loss of some failure domains of one kind.
struct Loss {
    kind: DomainKind,
    /// One disk of each lost domain.
    disks: Vec<NodeId>,
}

impl Disks<'_> {
    /// Moves copies that share a host, or a zone that may fail, apart where there is a place for them.
    pub(super) fn spread_copies(&mut self, volumes: &mut [VolumeRecord]) {
        let mut placements = self.writable_copies(volumes);
        for volume in volumes.iter_mut().filter(|volume| volume.data_shards == 0) {
            if !volume.nodes().all(|node| self.is_present(node)) {
                continue;
            }
            for position in (0..volume.target.len()).rev() {
                let Some(node) = self.node_apart(volume, position) else { continue };
                if !self.is_of_kind(node, self.kind_of(volume.volume)) {
                    continue;
                }
                let mut target = volume.target.clone();
                target[position] = node;
                if let Some(placement) = placements.get_mut(&volume.volume) {
                    placement.clone_from(&target);
                    if self.blocking_loss(&placements, Some(volume.target.as_slice())).is_some() {
                        placements.insert(volume.volume, volume.target.clone());
                        continue;
                    }
                }
                self.count(&[node]);
                volume.target = target;
            }
        }
    }

    /// Returns the nodes for a new replicated volume, if some tolerated loss would leave no volume with a majority.
    pub(super) fn copies_for_blocking_loss(&self, volumes: &[VolumeRecord], new: VolumeId) -> Option<Vec<NodeId>> {
        let loss = self.blocking_loss(&self.writable_copies(volumes), None)?;
        let copies = self.copies();
        let minority = copies - majority(copies);
        let holders = self.place_where(new, COPIES, |chosen, node| {
            !self.takes(&loss, node) || chosen.iter().filter(|other| self.takes(&loss, **other)).count() < minority
        });
        (holders.len() == copies).then_some(holders)
    }

    fn writable_copies(&self, volumes: &[VolumeRecord]) -> Placements {
        let writable = volumes.iter().filter(|volume| volume.data_shards == 0 && self.is_writable(volume));
        writable.map(|volume| (volume.volume, volume.target.clone())).collect()
    }

    /// Returns a node on which the copy at `position` of the target would share less with the others.
    fn node_apart(&self, volume: &VolumeRecord, position: usize) -> Option<NodeId> {
        let apart = self.limits_apart();
        let mut others = volume.target.clone();
        let node = others.remove(position);
        let current = self.overlap(&others, node);
        if current.is_within(apart) {
            return None;
        }
        let limits = self.limits_of(COPIES);
        let is_better = |overlap: Overlap| overlap.excess(apart).is_less_than(current.excess(apart));
        // A holder that has returned needs no copying.
        let has_copy = |disk: &DiskView| volume.holders.contains(&disk.node.node);
        self.best_beside(volume.volume, &others, limits, is_better, has_copy)
            .or_else(|| self.best_beside(volume.volume, &others, limits, is_better, keeps_reserve))
    }

    /// Returns a tolerated loss that leaves no placement with a majority. With `survivor`, only losses count after which
    /// that placement would have one.
    fn blocking_loss(&self, placements: &Placements, survivor: Option<&[NodeId]>) -> Option<Loss> {
        let tolerance = self.goal.tolerance;
        let kinds = [
            (DomainKind::Zone, tolerance.zones),
            (DomainKind::Host, tolerance.hosts),
            (DomainKind::Disk, tolerance.disks),
        ];
        kinds.into_iter().find_map(|(kind, failures)| {
            self.extend_loss(Loss { kind, disks: Vec::new() }, failures, placements, survivor)
        })
    }

    /// Searches for a blocking loss with at most `failures` more domains. It must take a copy from each placement that
    /// still has a majority, so trying the copies of one such placement is enough.
    fn extend_loss(
        &self,
        loss: Loss,
        failures: u16,
        placements: &Placements,
        survivor: Option<&[NodeId]>,
    ) -> Option<Loss> {
        let has_majority = |copies: &[NodeId]| {
            copies.iter().filter(|node| !self.takes(&loss, **node)).count() >= majority(copies.len())
        };
        if !survivor.is_none_or(has_majority) {
            return None;
        }
        let Some(copies) = placements.values().map(Vec::as_slice).find(|copies| has_majority(copies)) else {
            return Some(loss);
        };
        let failures = failures.checked_sub(1)?;
        copies.iter().filter(|node| !self.takes(&loss, **node)).find_map(|node| {
            let disks = loss.disks.iter().copied().chain([*node]).collect();
            self.extend_loss(Loss { kind: loss.kind, disks }, failures, placements, survivor)
        })
    }

    fn takes(&self, loss: &Loss, node: NodeId) -> bool {
        let overlap = self.overlap(&loss.disks, node);
        match loss.kind {
            DomainKind::Disk => overlap.disk > 0,
            DomainKind::Host => overlap.host > 0,
            DomainKind::Zone => overlap.zone > 0,
        }
    }
}
