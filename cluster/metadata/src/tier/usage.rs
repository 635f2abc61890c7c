//! Counts the blobs that each owner key has in each remote tier. A blob counts once, under the key in its id.
//! Cost: a few rows are read and one is written when such a blob gains its first or loses its last reference.
//! Invariant: the counts are the sums over the referenced blobs of the key, and the row exists only while there are any.
//! After a recovery has discarded entries, only the numbers of blobs are exact.

use super::TierId;
use crate::apply::Draft;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{BlobId, OwnerKey};
use crate::key::OwnerSpace;
use crate::segments::stored_bytes;
use crate::view::{MetadataView, record};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct TierUsage {
    pub tier: TierId,
    pub blobs: u64,
    /// After compression and encryption.
    pub bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("tier usage record")]
pub struct TierUsageRecord {
    pub tiers: Vec<TierUsage>,
}

impl TierUsageRecord {
    pub fn get(&self, tier: TierId) -> TierUsage {
        self.tiers.iter().copied().find(|usage| usage.tier == tier).unwrap_or(TierUsage { tier, blobs: 0, bytes: 0 })
    }

    pub fn add_all(&mut self, other: &Self) {
        for added in &other.tiers {
            self.add(*added);
        }
    }

    fn add(&mut self, added: TierUsage) {
        let TierUsage { tier, blobs, bytes } = self.get(added.tier);
        self.set(TierUsage {
            tier,
            blobs: blobs.saturating_add(added.blobs),
            bytes: bytes.saturating_add(added.bytes),
        });
    }

    fn set(&mut self, usage: TierUsage) {
        self.tiers.retain(|other| other.tier != usage.tier);
        if usage.blobs > 0 {
            self.tiers.push(usage);
            self.tiers.sort_by_key(|usage| usage.tier);
        }
    }
}

/// Returns what these keys have in remote tiers.
pub fn usage(view: &dyn MetadataView, owners: &[OwnerKey]) -> Result<TierUsageRecord> {
    let mut sum = TierUsageRecord::default();
    for owner in owners {
        sum.add_all(&record(view, &OwnerSpace(*owner).tier_usage())?.unwrap_or_default());
    }
    Ok(sum)
}

/// Counts a blob that gains its first reference. `body_bytes` is its size before encryption.
pub(crate) fn add(draft: &mut Draft<'_>, owner: OwnerKey, blob: BlobId, body_bytes: u64) -> Result<()> {
    let Some(tier) = TierId::from_remote_blob(blob) else { return Ok(()) };
    let mut all = usage(draft.view(), &[owner])?;
    all.add(TierUsage { tier, blobs: 1, bytes: stored_bytes(blob, body_bytes) });
    draft.put(OwnerSpace(owner).tier_usage(), &all);
    Ok(())
}

/// Subtracts a blob that has lost its last reference. It saturates, because an error would stop the group.
pub(crate) fn remove(draft: &mut Draft<'_>, owner: OwnerKey, blob: BlobId, body_bytes: u64) -> Result<()> {
    let Some(tier) = TierId::from_remote_blob(blob) else { return Ok(()) };
    let mut all = usage(draft.view(), &[owner])?;
    let TierUsage { blobs, bytes, .. } = all.get(tier);
    let bytes = bytes.saturating_sub(stored_bytes(blob, body_bytes));
    all.set(TierUsage { tier, blobs: blobs.saturating_sub(1), bytes });
    if all.tiers.is_empty() {
        draft.delete(OwnerSpace(owner).tier_usage());
    } else {
        draft.put(OwnerSpace(owner).tier_usage(), &all);
    }
    Ok(())
}
