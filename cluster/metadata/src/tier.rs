//! Tiers: where the blobs of a storage class lie (docs/internals/tiers.md). All tiers are one record of the system group.
//! Cost: removing a local tier is linear in all volumes.
//! Invariants: the number of a tier is never used again, and its location never changes. A remote tier is removed only
//! after it has stopped taking blobs.

pub mod dependents;
pub mod marks;
pub mod usage;

use std::fmt::Write;

use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{BlobId, ClusterId, NodeId, VolumeId};
use crate::key::SystemSpace;
use crate::limits::TIERS;
use crate::outcome::{Outcome, Refusal};
use crate::remote::{self, RemoteId, RemoteUse};
use crate::storage_class::StorageClass;
use crate::tier::marks::{DiskFingerprint, TierMarksRecord};
use crate::view::{MetadataView, record};
use crate::volume;

/// The volumes on disks have numbers up to this one. Each higher number stands for a remote tier, and has no record.
pub const LAST_LOCAL_VOLUME: VolumeId = VolumeId(1 << 21);

/// The number of a tier, from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub struct TierId(pub u32);

impl TierId {
    /// Returns the tier of a blob that lies on a remote.
    pub fn from_remote_blob(blob: BlobId) -> Option<Self> {
        let volume = blob.volume()?;
        (volume > LAST_LOCAL_VOLUME).then(|| Self(volume.0 - LAST_LOCAL_VOLUME.0))
    }

    /// Returns the volume number in the ids of the blobs of a remote tier.
    pub fn remote_volume(self) -> VolumeId {
        VolumeId(LAST_LOCAL_VOLUME.0 + self.0)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("tiers record")]
pub struct TiersRecord {
    /// Rises with every change, after which blobs may lie elsewhere than their class says.
    pub epoch: u64,
    pub last_id: TierId,
    /// At most one for each class, oldest first.
    pub tiers: Vec<TierRecord>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct TierRecord {
    pub id: TierId,
    pub class: StorageClass,
    pub location: TierLocation,
    /// Since when the tier takes no blobs, and its class lies like `STANDARD`.
    pub draining_since_ms: Option<u64>,
    pub created_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum TierLocation {
    /// `cluster` is the cluster that has made the tier. It names the directory on the remote.
    #[tag(0)]
    Remote { remote: RemoteId, cluster: ClusterId },
    /// Volumes on the cluster's disks. Large blobs get this code, or copies if both numbers are 0.
    #[tag(1)]
    Local { disks: TierDisks, data_shards: u16, parity_shards: u16 },
}

/// The disks of a local tier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum TierDisks {
    #[default]
    #[tag(0)]
    Any,
    #[tag(1)]
    Ssd,
    #[tag(2)]
    Hdd,
}

/// The local tier that a volume belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct VolumeTier {
    pub id: TierId,
    pub disks: TierDisks,
}

impl TiersRecord {
    pub fn by_id(&self, id: TierId) -> Option<&TierRecord> {
        self.tiers.iter().find(|tier| tier.id == id)
    }

    /// Returns the tier of a class, even if it is being drained.
    pub fn by_class(&self, class: StorageClass) -> Option<&TierRecord> {
        self.tiers.iter().find(|tier| tier.class == class)
    }

    /// Returns the tier in which the blobs of a class should lie, or `None` for the ordinary volumes.
    pub fn destination(&self, class: StorageClass) -> Option<&TierRecord> {
        self.by_class(class).filter(|tier| !tier.is_draining())
    }
}

impl TierRecord {
    pub fn is_draining(&self) -> bool {
        self.draining_since_ms.is_some()
    }

    pub fn remote(&self) -> Option<RemoteId> {
        match self.location {
            TierLocation::Remote { remote, .. } => Some(remote),
            TierLocation::Local { .. } => None,
        }
    }

    /// Returns what the keys of a remote tier begin with, after the prefix of the remote.
    pub fn directory(&self) -> Option<String> {
        let TierLocation::Remote { cluster, .. } = self.location else { return None };
        let mut directory = "onggi-".to_owned();
        for byte in cluster {
            write!(directory, "{byte:02x}").ok()?;
        }
        Some(format!("{directory}/{}/", self.id.0))
    }

    fn remote_use(&self) -> RemoteUse {
        RemoteUse::TierOf { class: self.class.to_string() }
    }
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum TierChange {
    /// Creates the tier of a class, or ends its drain. Refused if the class has a tier in another location.
    #[tag(0)]
    SetTier { class: StorageClass, location: TierLocation },
    #[tag(1)]
    DrainTier { class: StorageClass },
    /// The proposer has found a remote tier empty at `epoch`. The volumes of a local tier become ordinary ones.
    #[tag(2)]
    RemoveTier { class: StorageClass, epoch: u64 },
    /// Like `SystemChange::CreateVolumes`, for a local tier.
    #[tag(3)]
    CreateTierVolumes { tier: TierId, last: VolumeId, data_shards: u16, holders: Vec<Vec<NodeId>> },
    #[tag(4)]
    AddTierMark { tier: TierId, mark: u64 },
    /// A voter of the system group reports the files and the machine that it runs on.
    #[tag(5)]
    NoteTierDisk { tier: TierId, node: NodeId, fingerprint: DiskFingerprint },
    #[tag(6)]
    ClaimTier { tier: TierId },
}

// ---- queries ----

pub fn tiers(view: &dyn MetadataView) -> Result<TiersRecord> {
    Ok(record(view, &SystemSpace.tiers())?.unwrap_or_default())
}

pub fn marks(view: &dyn MetadataView, tier: TierId) -> Result<TierMarksRecord> {
    Ok(record(view, &SystemSpace.tier_marks(tier.0))?.unwrap_or_default())
}

// ---- decisions ----

pub(crate) fn change(draft: &mut Draft<'_>, change: &TierChange) -> Decision<Outcome> {
    let before = tiers(draft.view())?;
    let mut all = before.clone();
    match change {
        TierChange::SetTier { class, location } => set(draft, &mut all, *class, *location)?,
        TierChange::DrainTier { class } => {
            let tier = all.tiers.iter_mut().find(|tier| tier.class == *class).ok_or(Refusal::NoSuchTier)?;
            tier.draining_since_ms.get_or_insert(draft.time_ms);
        }
        TierChange::RemoveTier { class, epoch } => {
            let tier = before.by_class(*class).ok_or(Refusal::NoSuchTier)?;
            match tier.remote() {
                Some(_) if *epoch != before.epoch || !tier.is_draining() => return Err(Refusal::StaleTier.into()),
                Some(remote) => remote::remove_use(draft, remote, &tier.remote_use())?,
                None => volume::release_from_tier(draft, tier.id)?,
            }
            draft.delete_if_present(SystemSpace.tier_marks(tier.id.0))?;
            all.tiers.retain(|other| other.id != tier.id);
        }
        TierChange::AddTierMark { tier, mark } => change_marks(draft, *tier, |marks| marks.add_mark(*mark))?,
        TierChange::NoteTierDisk { tier, node, fingerprint } => {
            let voters = draft.voters;
            change_marks(draft, *tier, |marks| marks.note_disk(*node, fingerprint, voters))?;
        }
        TierChange::ClaimTier { tier } => {
            let time_ms = draft.time_ms;
            change_marks(draft, *tier, |marks| marks.claim(time_ms))?;
        }
        TierChange::CreateTierVolumes { tier, last, data_shards, holders } => {
            let Some(TierLocation::Local { disks, .. }) = before.by_id(*tier).map(|tier| tier.location) else {
                return Err(Refusal::StaleVolume.into());
            };
            return volume::create_in(draft, Some(VolumeTier { id: *tier, disks }), *last, *data_shards, holders);
        }
    }
    if all != before {
        draft.put(SystemSpace.tiers(), &TiersRecord { epoch: before.epoch + 1, ..all });
    }
    Ok(Outcome::Done)
}

fn change_marks(draft: &mut Draft<'_>, tier: TierId, change: impl FnOnce(&mut TierMarksRecord)) -> Decision<()> {
    tiers(draft.view())?.by_id(tier).ok_or(Refusal::NoSuchTier)?;
    let mut marks = marks(draft.view(), tier)?;
    change(&mut marks);
    draft.put(SystemSpace.tier_marks(tier.0), &marks);
    Ok(())
}

fn set(draft: &mut Draft<'_>, all: &mut TiersRecord, class: StorageClass, location: TierLocation) -> Decision<()> {
    crate::backup::check_not_restoring(draft)?;
    if let Some(tier) = all.tiers.iter_mut().find(|tier| tier.class == class) {
        if tier.location != location {
            return Err(Refusal::TierExists.into());
        }
        tier.draining_since_ms = None;
        return Ok(());
    }
    let has_valid_code = match location {
        TierLocation::Remote { .. } | TierLocation::Local { data_shards: 0, parity_shards: 0, .. } => true,
        TierLocation::Local { data_shards, parity_shards, .. } => {
            data_shards >= volume::recoding::DATA_SHARDS_MIN
                && volume::is_valid_code(draft, data_shards, parity_shards.into())
        }
    };
    if class == StorageClass::Standard || !has_valid_code {
        return Err(Refusal::InvalidTier.into());
    }
    let id = TierId(all.last_id.0 + 1);
    if all.tiers.len() >= TIERS || id.remote_volume() > VolumeId::MAX {
        return Err(Refusal::TooManyTiers { max: TIERS as u64 }.into());
    }
    let tier = TierRecord { id, class, location, draining_since_ms: None, created_ms: draft.time_ms };
    if let Some(remote) = tier.remote() {
        remote::add_use(draft, remote, &tier.remote_use())?;
    }
    all.last_id = id;
    all.tiers.push(tier);
    Ok(())
}
