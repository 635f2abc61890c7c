//! Recoding changes the erasure code of a volume (docs/internals/safety.md).
//! Invariant: a volume uses no shard number twice, and switches only when every new shard is finished.

use super::tolerance::FAILURES_MAX;
use super::{Holds, VolumeRecord, check_placement, is_valid_code, put, volume_at_step};
use crate::apply::{Decision, Draft};
use crate::field::Field;
use crate::id::{BlobId, NodeId, VolumeId};
use crate::key::SystemSpace;
use crate::outcome::{Outcome, Refusal};
use crate::system_change::SystemChange;

/// The fewest data shards of an erasure code.
pub const DATA_SHARDS_MIN: u16 = 2;

/// The state of a volume that is being recoded, or was. It takes no new blobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct Recoding {
    /// The number under which the first shard of the current code is stored.
    pub first_shard: u16,
    /// The data shards of earlier codes, oldest first. Each has padded a chunk to a multiple of that number.
    pub padded_for: Vec<u16>,
    /// Once the volume is sealed, uploads that are still under way are refused.
    pub is_sealed: bool,
    pub next: Option<NextCode>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct NextCode {
    pub data_shards: u16,
    pub parity_shards: u16,
    pub first_shard: u16,
    /// The node of each new shard. Empty while the recoding waits.
    pub target: Vec<NodeId>,
    /// The step of the volume from which `target` was made.
    pub target_step: u64,
    /// The nodes of `target` that have their shard of every blob.
    pub finished: Vec<NodeId>,
}

impl NextCode {
    pub fn width(&self) -> u16 {
        self.data_shards + self.parity_shards
    }

    pub fn is_finished(&self) -> bool {
        !self.target.is_empty() && self.target.iter().all(|node| self.finished.contains(node))
    }
}

impl Recoding {
    /// Returns the state after the switch to the next code. `data_shards` is that of the current code.
    pub fn switched(&self, data_shards: u16) -> Option<Self> {
        let padded_for = self.padded_for.iter().copied().chain((data_shards > 0).then_some(data_shards)).collect();
        Some(Self { first_shard: self.next.as_ref()?.first_shard, padded_for, is_sealed: true, next: None })
    }
}

impl VolumeRecord {
    pub fn next_code(&self) -> Option<&NextCode> {
        self.recoding.as_ref()?.next.as_ref()
    }

    /// Returns the nodes that compute new shards.
    pub fn recoders(&self) -> &[NodeId] {
        self.next_code().map_or(&[], |next| &next.target)
    }

    /// Returns whether enough shard numbers are left for the narrowest code of any tolerance.
    pub fn can_be_narrowed(&self) -> bool {
        self.first_unused_shard(DATA_SHARDS_MIN + FAILURES_MAX as u16).is_some()
    }

    /// Returns the first shard number of a further code of this width, or `None` if too few numbers are left.
    pub fn first_unused_shard(&self, width: u16) -> Option<u16> {
        let first = match (self.next_code(), self.data_shards) {
            (Some(next), _) => next.first_shard + next.width(),
            (None, 0) => 0,
            (None, _) => self.recoding.as_ref().map_or(0, |recoding| recoding.first_shard) + self.holders.len() as u16,
        };
        let numbers = if self.holds == Holds::New { BlobId::SHARDS_MAX } else { BlobId::OLD_SHARDS_MAX };
        (first.saturating_add(width) <= numbers.into()).then_some(first)
    }
}

/// Begins a recoding, which closes the volume for new blobs. An earlier recoding that has not switched yet is given up.
pub(crate) fn begin(
    draft: &mut Draft<'_>,
    volume: VolumeId,
    (data_shards, parity_shards): (u16, u16),
    expected_step: u64,
) -> Decision<Outcome> {
    let mut current = volume_at_step(draft, volume, expected_step)?;
    let is_valid = data_shards >= DATA_SHARDS_MIN && is_valid_code(draft, data_shards, parity_shards.into());
    let shards = data_shards.saturating_add(parity_shards);
    let first_shard = if is_valid { current.first_unused_shard(shards) } else { None };
    current.recoding.get_or_insert_default().next = Some(NextCode {
        data_shards,
        parity_shards,
        first_shard: first_shard.ok_or(Refusal::InvalidVolume)?,
        target: Vec::new(),
        target_step: expected_step,
        finished: Vec::new(),
    });
    put(draft, current);
    Ok(Outcome::Done)
}

/// Sets the nodes that get the new shards. A finished node stays finished unless it gets another shard. From format
/// level 4 on, a node may get two shards if the code can do without both.
pub(crate) fn set_target(
    draft: &mut Draft<'_>,
    volume: VolumeId,
    target: &[NodeId],
    expected_step: u64,
) -> Decision<Outcome> {
    let mut current = volume_at_step(draft, volume, expected_step)?;
    let Some(Recoding { is_sealed, next: Some(next), .. }) = &mut current.recoding else {
        return Err(Refusal::InvalidVolume.into());
    };
    if !target.is_empty() {
        let may_share = draft.level >= SystemChange::DOMAINS_LEVEL && next.parity_shards > 1;
        check_placement(draft, target, if may_share { 2 } else { 1 })?;
        if target.len() != usize::from(next.width()) {
            return Err(Refusal::InvalidVolume.into());
        }
        *is_sealed = true;
    }
    let keeps_shards =
        |node: &NodeId| next.target.iter().zip(target).all(|(before, now)| now != node || before == node);
    let mut finished: Vec<NodeId> = Vec::new();
    for node in target {
        if next.finished.contains(node) && keeps_shards(node) && !finished.contains(node) {
            finished.push(*node);
        }
    }
    next.finished = finished;
    (next.target, next.target_step) = (target.to_vec(), expected_step);
    put(draft, current);
    Ok(Outcome::Done)
}

/// Records that `node` has finished its new shards. The command names the target's step instead of the volume's,
/// because all nodes of the target report at about the same time.
pub(crate) fn finish(draft: &mut Draft<'_>, volume: VolumeId, node: NodeId, target_step: u64) -> Decision<Outcome> {
    let mut current: VolumeRecord = draft.get(&SystemSpace.volume(volume))?.ok_or(Refusal::StaleVolume)?;
    let next = current.recoding.as_mut().and_then(|recoding| recoding.next.as_mut());
    let next = next.filter(|next| next.target_step == target_step && next.target.contains(&node));
    let next = next.ok_or(Refusal::StaleVolume)?;
    if !next.finished.contains(&node) {
        next.finished.push(node);
        put(draft, current);
    }
    Ok(Outcome::Done)
}

pub(crate) fn switch(draft: &mut Draft<'_>, volume: VolumeId, expected_step: u64) -> Decision<Outcome> {
    let current = volume_at_step(draft, volume, expected_step)?;
    let next = current.next_code().filter(|next| next.is_finished()).ok_or(Refusal::InvalidVolume)?.clone();
    let recoding = current.recoding.as_ref().and_then(|recoding| recoding.switched(current.data_shards));
    let NextCode { target, data_shards, .. } = next;
    put(draft, VolumeRecord { holders: target.clone(), target, data_shards, recoding, ..current });
    Ok(Outcome::Done)
}
