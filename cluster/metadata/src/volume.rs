//! Records and commands of volumes, which say which disks have which blobs (docs/internals/volumes.md).
//! Cost: creating volumes and listing them are linear in all volumes.
//! Invariants: a node joins a placement only after it was in the target. No placement is empty. A node has no more
//! shards of a volume than may be lost, or two (`shards_per_disk_max`). Volume numbers are not reused.

pub mod recoding;
pub mod tolerance;

use std::collections::{BTreeMap, BTreeSet};

use onggi_types::layout::Code;

use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{GroupId, NodeId, OwnerKey, VolumeId};
use crate::key::SystemSpace;
use crate::membership::apply::{is_cluster, replica_capacity};
use crate::membership::partition_map::PartitionMap;
use crate::membership::{self, GroupRecord, HOSTS_MIN, MIRROR_HOSTS, NodeRecord, NodeState, RangeRecord};
use crate::outcome::{Outcome, Refusal};
use crate::system_change::SystemChange;
use crate::tier::{LAST_LOCAL_VOLUME, TierId, VolumeTier};
use crate::view::{MetadataView, record};
use crate::volume::recoding::Recoding;
use crate::volume::tolerance::{FAILURES_MAX, FailureTolerance};

/// The most parts into which the old bytes of a group may be divided, so that they can be spread over many disks.
pub const OLD_PARTS_MAX: u16 = 16;

#[derive(Clone, Debug, PartialEq, Eq, Record)]
#[record("volume record")]
pub struct VolumeRecord {
    pub volume: VolumeId,
    /// The placement: the nodes that have everything that was acknowledged in this volume. The format fixtures list
    /// the field by this name.
    pub holders: Vec<NodeId>,
    /// The nodes that should hold the volume. Equal to `holders` unless the volume is moving.
    pub target: Vec<NodeId>,
    /// Increases with every change.
    pub step: u64,
    pub holds: Holds,
    /// The number of data shards. The holders then have one shard each, in this order, and the last ones have
    /// parity. With 0, every holder has a full copy.
    pub data_shards: u16,
    #[since(level = 3)]
    pub recoding: Option<Recoding>,
    /// Set if the volume takes only the blobs of one storage class (docs/internals/tiers.md).
    #[since(level = 4)]
    pub tier: Option<VolumeTier>,
}

/// How many disks or hosts may be lost at once (docs/internals/safety.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Record)]
#[record("tolerance record")]
pub struct ToleranceRecord {
    /// Counts hosts if there are at least three, and otherwise disks.
    pub failures: u16,
    /// The figures for each kind of failure domain. Until they are recorded, the planners keep to the layouts that
    /// format level 3 knows.
    #[since(level = 4)]
    pub by_domain: Option<FailureTolerance>,
}

/// The blobs that a volume has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum Holds {
    /// The blobs whose IDs name the volume.
    #[tag(0)]
    New,
    /// The blobs without a volume in their IDs that belong to these owners, and are in this part of `parts`.
    #[tag(1)]
    Old { owners: RangeRecord, part: u16, parts: u16 },
}

impl VolumeRecord {
    /// Returns the record of a volume for new blobs that stays on `holders`.
    pub fn settled(volume: VolumeId, holders: Vec<NodeId>, data_shards: u16) -> Self {
        Self {
            volume,
            target: holders.clone(),
            holders,
            step: 0,
            holds: Holds::New,
            data_shards,
            recoding: None,
            tier: None,
        }
    }

    pub fn is_settled(&self) -> bool {
        self.holders == self.target && self.recoders().is_empty()
    }

    /// Returns whether ordinary new blobs may be written to the volume at all.
    pub fn is_open(&self) -> bool {
        self.holds == Holds::New && self.recoding.is_none() && self.tier.is_none()
    }

    /// Returns the tier whose new blobs may be written to the volume.
    pub fn open_for_tier(&self) -> Option<TierId> {
        if self.recoding.is_none() { self.tier.map(|tier| tier.id) } else { None }
    }

    /// Returns how many shards may be lost, and so how many one disk or host may have. It is 0 for a volume with full
    /// copies.
    pub fn parity_shards(&self) -> usize {
        parity_shards(self.data_shards, &self.holders)
    }

    /// Returns the most shards or copies that one disk may have from format level 4 on. Even a code with one parity
    /// shard may have two shards on a disk: a recoding needs all shards, so those of a dead host must be rebuilt
    /// somewhere before the volume can get a narrower code.
    pub fn shards_per_disk_max(&self) -> usize {
        if self.data_shards == 0 { 1 } else { self.parity_shards().max(2) }
    }

    /// Returns the nodes that are getting the bytes, once for each shard.
    pub fn newcomers(&self) -> impl Iterator<Item = NodeId> {
        newcomers(&self.holders, &self.target, self.data_shards > 0).map(|(_, node)| node)
    }

    /// Returns whether the volume has old bytes of `owner`.
    pub fn holds_old_bytes_of(&self, owner: OwnerKey) -> bool {
        matches!(self.holds, Holds::Old { owners, .. } if owners.contains(owner))
    }

    /// Returns the nodes that have the bytes, or are getting them.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.holders.iter().copied().chain(self.newcomers()).chain(self.recoders().iter().copied())
    }
}

/// Returns how many nodes of this placement have parity.
pub fn parity_shards(data_shards: u16, holders: &[NodeId]) -> usize {
    if data_shards == 0 { 0 } else { holders.len().saturating_sub(data_shards.into()) }
}

/// Returns the nodes that are in `target` and not in `holders` yet, each with its position. With shards, each position
/// counts by itself, because a node may have one shard and be getting another.
pub fn newcomers(holders: &[NodeId], target: &[NodeId], has_shards: bool) -> impl Iterator<Item = (usize, NodeId)> {
    let is_new = move |(position, node): &(usize, NodeId)| {
        if has_shards { holders.get(*position) != Some(node) } else { !holders.contains(node) }
    };
    target.iter().copied().enumerate().filter(is_new)
}

// ---- queries ----

/// Returns every volume, ordered by number.
pub fn volumes(view: &dyn MetadataView) -> Result<Vec<VolumeRecord>> {
    membership::query::records(view, &SystemSpace.volumes())
}

pub fn volume(view: &dyn MetadataView, volume: VolumeId) -> Result<Option<VolumeRecord>> {
    record(view, &SystemSpace.volume(volume))
}

/// Returns what the cluster is built to lose at once.
pub fn recorded_tolerance(view: &dyn MetadataView) -> Result<ToleranceRecord> {
    let record: Option<ToleranceRecord> = record(view, &SystemSpace.tolerance())?;
    Ok(record.unwrap_or(ToleranceRecord { failures: 1, by_domain: None }))
}

// ---- decisions ----

/// The most parity shards of an erasure code.
pub const PARITY_SHARDS_MAX: usize = 4;
/// The most parity shards, and the most tolerated failures, that a release of format level 3 accepts.
pub const LEVEL_3_PARITY_SHARDS_MAX: usize = 2;

/// Returns whether a volume may have this erasure code. Below format level 4, any number of data shards is accepted.
pub(crate) fn is_valid_code(draft: &Draft<'_>, data_shards: u16, parity_shards: usize) -> bool {
    if draft.level >= SystemChange::DOMAINS_LEVEL {
        data_shards <= u16::from(*Code::DATA_SHARDS.end()) && (1..=PARITY_SHARDS_MAX).contains(&parity_shards)
    } else {
        (1..=LEVEL_3_PARITY_SHARDS_MAX).contains(&parity_shards)
    }
}

pub(crate) fn set_tolerance(draft: &mut Draft<'_>, failures: u16) -> Decision<Outcome> {
    if !(1..=LEVEL_3_PARITY_SHARDS_MAX).contains(&failures.into()) {
        return Err(Refusal::InvalidVolume.into());
    }
    draft.put(SystemSpace.tolerance(), &ToleranceRecord { failures, by_domain: None });
    Ok(Outcome::Done)
}

pub(crate) fn set_domain_tolerance(draft: &mut Draft<'_>, tolerance: FailureTolerance) -> Decision<Outcome> {
    let FailureTolerance { disks, hosts, zones } = tolerance;
    if !(1..=FAILURES_MAX).contains(&disks.into()) || hosts > disks || zones > hosts.min(1) {
        return Err(Refusal::InvalidVolume.into());
    }
    draft.put(SystemSpace.tolerance(), &ToleranceRecord { failures: tolerance.failures(), by_domain: Some(tolerance) });
    Ok(Outcome::Done)
}

/// Creates a volume for each of `holders`. `last` is the last volume that the proposer knew, so that two proposers do not
/// both create what is missing.
pub(crate) fn create_in(
    draft: &mut Draft<'_>,
    tier: Option<VolumeTier>,
    last: VolumeId,
    data_shards: u16,
    holders: &[Vec<NodeId>],
) -> Decision<Outcome> {
    if last_volume(draft)? != last {
        return Err(Refusal::StaleVolume.into());
    }
    for holders in holders {
        check_placement(draft, holders, 1)?;
        if data_shards > 0 && !is_valid_code(draft, data_shards, parity_shards(data_shards, holders)) {
            return Err(Refusal::InvalidVolume.into());
        }
    }
    let records = holders.iter().map(|holders| (holders.clone(), Holds::New)).collect();
    put_new(draft, tier, last, data_shards, records)
}

/// Makes the volumes of a tier ordinary ones.
pub(crate) fn release_from_tier(draft: &mut Draft<'_>, tier: TierId) -> Decision<()> {
    for volume in volumes(draft.view())? {
        if volume.tier.is_some_and(|own| own.id == tier) {
            put(draft, VolumeRecord { tier: None, ..volume });
        }
    }
    Ok(())
}

/// Turns the bytes that are stored with a group into volumes, on the nodes that have them. Refused while the group is
/// moving or being split, and if its bytes are in volumes already.
pub(crate) fn detach(draft: &mut Draft<'_>, group: GroupId, owners: RangeRecord, parts: u16) -> Decision<Outcome> {
    let record: GroupRecord = draft.get(&SystemSpace.group_nodes(group))?.ok_or(Refusal::StaleVolume)?;
    let map: Option<PartitionMap> = draft.get(&SystemSpace.partition_map())?;
    let has_owners = map.is_some_and(|map| map.range_of(group) == Some(owners));
    let mut splits = membership::query::splits(draft.view())?.into_iter();
    let is_split = splits.any(|split| split.parent == group && split.is_under_way());
    let overlaps =
        |volume: &VolumeRecord| matches!(volume.holds, Holds::Old { owners: old, .. } if old.overlaps(&owners));
    let is_detached = volumes(draft.view())?.iter().any(overlaps);
    if !record.is_settled() || !has_owners || is_split || is_detached || !(1..=OLD_PARTS_MAX).contains(&parts) {
        return Err(Refusal::StaleVolume.into());
    }
    let records = (0..parts).map(|part| (record.voters.clone(), Holds::Old { owners, part, parts })).collect();
    let last = last_volume(draft)?;
    put_new(draft, None, last, 0, records)
}

pub(crate) fn set_target(
    draft: &mut Draft<'_>,
    volume: VolumeId,
    target: &[NodeId],
    expected_step: u64,
) -> Decision<Outcome> {
    let current = volume_at_step(draft, volume, expected_step)?;
    let has_shards = current.data_shards > 0;
    let has_domains_level = draft.level >= SystemChange::DOMAINS_LEVEL;
    let per_node = if has_domains_level { current.shards_per_disk_max() } else { current.parity_shards().max(1) };
    check_placement(draft, target, per_node)?;
    if has_shards && target.len() != current.holders.len() {
        return Err(Refusal::InvalidVolume.into());
    }
    // The placement stays until all new holders have the bytes. If there are no new ones, the others can go at once.
    let has_no_newcomers = newcomers(&current.holders, target, has_shards).next().is_none();
    let holders = if has_no_newcomers { target.to_vec() } else { current.holders.clone() };
    put(draft, VolumeRecord { holders, target: target.to_vec(), ..current });
    Ok(Outcome::Done)
}

/// Adds `node` to the placement. It must have everything that was acknowledged in the volume, or all of its shards of
/// that.
pub(crate) fn join_placement(
    draft: &mut Draft<'_>,
    volume: VolumeId,
    node: NodeId,
    expected_step: u64,
) -> Decision<Outcome> {
    let mut current = volume_at_step(draft, volume, expected_step)?;
    if !current.newcomers().any(|newcomer| newcomer == node) {
        return Err(Refusal::StaleVolume.into());
    }
    if current.data_shards == 0 {
        current.holders.push(node);
    } else {
        // The node takes the positions of the nodes that leave.
        let positions = current.holders.iter_mut().zip(&current.target);
        positions.filter(|(_, newcomer)| **newcomer == node).for_each(|(holder, _)| *holder = node);
    }
    if current.newcomers().next().is_none() {
        current.holders.clone_from(&current.target);
    }
    put(draft, current);
    Ok(Outcome::Done)
}

/// Returns how many volumes name one of these nodes.
pub(crate) fn held_by(draft: &Draft<'_>, nodes: &BTreeSet<NodeId>) -> Decision<u32> {
    let volumes = volumes(draft.view())?;
    let held = volumes.iter().filter(|volume| volume.nodes().any(|node| nodes.contains(&node)));
    Ok(u32::try_from(held.count()).unwrap_or(u32::MAX))
}

/// Returns how many disks or hosts the shards of all volumes need, so that any one of them may be lost.
pub fn domains_needed<'a>(volumes: impl IntoIterator<Item = &'a VolumeRecord>) -> usize {
    let with_shards = volumes.into_iter().filter(|volume| volume.data_shards > 0);
    with_shards.map(|volume| volume.holders.len().div_ceil(volume.parity_shards().max(1))).max().unwrap_or(0)
}

/// Like `domains_needed`, for a cluster at format level 4, which recodes the volumes that its hosts cannot hold.
pub fn hosts_needed<'a>(volumes: impl IntoIterator<Item = &'a VolumeRecord>) -> usize {
    let needed = |volume: &VolumeRecord| {
        let for_this_code = domains_needed([volume]);
        if volume.can_be_narrowed() { for_this_code.min(HOSTS_MIN) } else { for_this_code }
    };
    volumes.into_iter().map(needed).max().unwrap_or(0)
}

/// Returns whether each of two hosts can get enough shards to read a volume by itself, if necessary after a recoding.
pub fn can_be_mirrored(volume: &VolumeRecord) -> bool {
    domains_needed([volume]) <= MIRROR_HOSTS || volume.can_be_narrowed()
}

/// Returns how many more disks or hosts must exist and be up, so that all shards can leave those that are lost or being
/// drained. It assumes the rules of format level 4, so it may be too low during an upgrade.
pub fn domains_missing<'a>(
    nodes: impl IntoIterator<Item = &'a NodeRecord>,
    volumes: impl IntoIterator<Item = &'a VolumeRecord>,
    is_up: impl Fn(NodeId) -> bool,
) -> u64 {
    let nodes: Vec<&NodeRecord> = nodes.into_iter().collect();
    let is_usable = |node: &&NodeRecord| node.state == NodeState::Active && node.weight > 0 && is_up(node.node);
    let usable: Vec<&NodeRecord> = nodes.iter().copied().filter(is_usable).collect();
    let known: BTreeSet<NodeId> = usable.iter().map(|node| node.node).collect();
    let waiting = volumes.into_iter().filter(|volume| volume.nodes().any(|node| !known.contains(&node)));
    let domains = replica_capacity(&nodes, &usable);
    let staying = nodes.iter().filter(|node| node.state == NodeState::Active && node.weight > 0);
    let are_two_staying = staying.map(|node| node.host).collect::<BTreeSet<_>>().len() == MIRROR_HOSTS;
    if !is_cluster(&nodes) {
        return domains_needed(waiting).saturating_sub(domains) as u64;
    }
    let active: BTreeSet<NodeId> =
        nodes.iter().filter(|node| node.state == NodeState::Active).map(|node| node.node).collect();
    let missing_for = |volume: &VolumeRecord, node: NodeId| {
        if is_up(node) {
            let needed = if are_two_staying && can_be_mirrored(volume) { MIRROR_HOSTS } else { hosts_needed([volume]) };
            return needed.saturating_sub(domains);
        }
        // A lost shard may be rebuilt on any disk.
        let per_disk = if active.contains(&node) { volume.parity_shards() } else { volume.shards_per_disk_max() };
        volume.holders.len().div_ceil(per_disk.max(1)).saturating_sub(usable.len())
    };
    let missing = |volume: &VolumeRecord| {
        volume.nodes().filter(|node| !known.contains(node)).map(|node| missing_for(volume, node)).max()
    };
    waiting.filter(|volume| volume.data_shards > 0).filter_map(missing).max().unwrap_or(0) as u64
}

fn volume_at_step(draft: &Draft<'_>, volume: VolumeId, expected_step: u64) -> Decision<VolumeRecord> {
    let current: Option<VolumeRecord> = draft.get(&SystemSpace.volume(volume))?;
    let current = current.filter(|current| current.step == expected_step);
    Ok(current.ok_or(Refusal::StaleVolume)?)
}

/// Returns the highest volume number. Volumes are never deleted, so the next number was never used.
fn last_volume(draft: &Draft<'_>) -> Decision<VolumeId> {
    Ok(volumes(draft.view())?.last().map_or(VolumeId(0), |volume| volume.volume))
}

/// Refuses a placement that is empty, has a node that is not a member, or has a node more than `shards_per_node_max` times.
fn check_placement(draft: &Draft<'_>, holders: &[NodeId], shards_per_node_max: usize) -> Decision<()> {
    let mut held: BTreeMap<&NodeId, usize> = BTreeMap::new();
    holders.iter().for_each(|node| *held.entry(node).or_default() += 1);
    if holders.is_empty() || held.values().any(|held| *held > shards_per_node_max) {
        return Err(Refusal::InvalidVolume.into());
    }
    for node in held.into_keys() {
        let record: Option<NodeRecord> = draft.get(&SystemSpace.node(*node))?;
        if record.is_none_or(|record| record.state == NodeState::Removed) {
            return Err(Refusal::InvalidVolume.into());
        }
    }
    Ok(())
}

fn put_new(
    draft: &mut Draft<'_>,
    tier: Option<VolumeTier>,
    last: VolumeId,
    data_shards: u16,
    new: Vec<(Vec<NodeId>, Holds)>,
) -> Decision<Outcome> {
    if new.len() as u64 > u64::from(LAST_LOCAL_VOLUME.0.saturating_sub(last.0)) {
        return Err(Refusal::InvalidVolume.into());
    }
    for (number, (holders, holds)) in (last.0 + 1..).zip(new) {
        put(draft, VolumeRecord { holds, tier, ..VolumeRecord::settled(VolumeId(number), holders, data_shards) });
    }
    Ok(Outcome::Done)
}

fn put(draft: &mut Draft<'_>, record: VolumeRecord) {
    let record = VolumeRecord { step: record.step + 1, ..record };
    draft.put(SystemSpace.volume(record.volume), &record);
}

/// Returns the part of an owner's old bytes to which a blob belongs.
pub fn old_part(spread: u64, parts: u16) -> u16 {
    (spread % u64::from(parts.max(1))) as u16
}

#[cfg(test)]
mod volume_test;
