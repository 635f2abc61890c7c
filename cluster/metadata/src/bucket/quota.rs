//! Quota: the bytes that a user has in one group, under all keys there (docs/internals/partitions.md).
//! Owns: the cached total, which exists only for users with a quota.
//! Cost: without a total for the group's present range, counting is linear in the user's keys.
//! Invariant: a total that ends with the user's last key in the group is exact.

use onggi_storage_engine::format::Level;

use crate::apply::{Decision, Draft};
use crate::bucket::OwnerRecord;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::OwnerKey;
use crate::key::{BucketSpace, OwnerSpace};
use crate::membership::RangeRecord;
use crate::outcome::Refusal;
use crate::spread;
use crate::view::{MetadataView, record};

/// The bytes of a user from the key of this record up to `last`. A split changes that range, which outdates the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("total record")]
pub struct TotalRecord {
    pub last: OwnerKey,
    pub bytes: u64,
}

/// Returns the bytes of a user under `keys`, which are the part of `spread::window` that one group has.
pub fn bytes_in(view: &dyn MetadataView, user_key: OwnerKey, keys: RangeRecord) -> Result<u64> {
    let total: Option<TotalRecord> = record(view, &OwnerSpace(keys.first).total())?;
    if let Some(total) = total.filter(|total| total.last == keys.last) {
        return Ok(total.bytes);
    }
    let mut bytes = 0;
    for owner in spread::keys_in(view, keys)? {
        let found: Option<OwnerRecord> = record(view, &OwnerSpace(owner).owner())?;
        bytes += found.filter(|found| found.user_key(owner) == user_key).map_or(0, |found| found.totals.bytes);
    }
    Ok(bytes)
}

/// Returns the bytes that the user of a bucket has in this group.
pub(crate) fn used(draft: &Draft<'_>, space: BucketSpace) -> Result<u64> {
    bytes_in(draft.view(), space.bucket.user_key(space.owner), keys_here(draft, space))
}

/// Counts a change of a bucket. Call it before the `OwnerRecord` is written. Refused if the change adds bytes, and the user
/// then has more than `quota_bytes` in this group.
pub(crate) fn count(draft: &mut Draft<'_>, space: BucketSpace, added: i64, quota_bytes: Option<u64>) -> Decision<()> {
    let (keys, quota_bytes) = (keys_here(draft, space), quota_bytes.filter(|_| added > 0));
    let place = OwnerSpace(keys.first).total();
    if draft.level < Level(3) || (quota_bytes.is_none() && !draft.exists(&place)?) {
        return Ok(());
    }
    let bytes = used(draft, space)?.saturating_add_signed(added);
    if quota_bytes.is_some_and(|quota_bytes| bytes > quota_bytes) {
        return Err(Refusal::QuotaExceeded.into());
    }
    match bytes {
        0 => draft.delete(place),
        bytes => draft.put(place, &TotalRecord { last: keys.last, bytes }),
    }
    Ok(())
}

fn keys_here(draft: &Draft<'_>, space: BucketSpace) -> RangeRecord {
    let window = spread::window(space.bucket.user_key(space.owner));
    draft.range.and_then(|range| range.intersection(&window)).unwrap_or(window)
}
