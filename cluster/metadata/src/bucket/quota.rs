//! Counts the bytes that a user has in one group, under all of the user's keys there (docs/internals/partitions.md).
//! The total is cached only for users with a quota or with many keys.
//! Cost: without a cached total for the group's present range, counting is linear in the user's keys.
//! Invariant: a total that ends with the user's last key in the group is exact.

use onggi_types::format::Level;

use crate::apply::{Decision, Draft};
use crate::bucket::OwnerRecord;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{BucketId, OwnerKey};
use crate::key::{BucketSpace, OwnerSpace};
use crate::membership::RangeRecord;
use crate::outcome::Refusal;
use crate::spread::{self, user_keys_in_group};
use crate::view::{MetadataView, record};

/// A user with more keys than this has a cached total even without a quota. A refused write stores nothing, so
/// otherwise each refused write would count all keys again.
const UNCOUNTED_KEYS_MAX: u64 = 32;

/// The bytes of a user from the key of this record up to `last`. It is outdated if the group's range ends elsewhere.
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
    bytes_in(draft.view(), space.bucket.user_key(space.owner), user_keys_in_group(draft, space))
}

/// Counts a change of a bucket. Call it before the `OwnerRecord` is written. Refused if the change adds bytes, and the user
/// then has more than `quota_bytes` in this group.
pub(crate) fn count(draft: &mut Draft<'_>, space: BucketSpace, added: i64, quota_bytes: Option<u64>) -> Decision<()> {
    let keys = user_keys_in_group(draft, space);
    let quota_bytes = if added > 0 { quota_bytes } else { None };
    let total_key = OwnerSpace(keys.first).total();
    if draft.level < Level(3) || (quota_bytes.is_none() && !draft.exists(&total_key)?) {
        return Ok(());
    }
    let bytes = used(draft, space)?.saturating_add_signed(added);
    if quota_bytes.is_some_and(|quota_bytes| bytes > quota_bytes) {
        return Err(Refusal::QuotaExceeded.into());
    }
    draft.put(total_key, &TotalRecord { last: keys.last, bytes });
    Ok(())
}

/// Caches the user's total if the user has many spread buckets. Call it when a spread bucket is created.
pub(crate) fn cache_total_if_many_keys(draft: &mut Draft<'_>, space: BucketSpace) -> Result<()> {
    if draft.level >= Level(3) && space.bucket > BucketId::spread(UNCOUNTED_KEYS_MAX) {
        let keys = user_keys_in_group(draft, space);
        let bytes = used(draft, space)?;
        draft.put(OwnerSpace(keys.first).total(), &TotalRecord { last: keys.last, bytes });
    }
    Ok(())
}

/// Deletes the total that covers `owner`. Call it when rows are written there without being counted.
pub(crate) fn forget_total(draft: &mut Draft<'_>, owner: OwnerKey) -> Result<()> {
    let Some(user_key) = spread::user_key_at(owner) else { return Ok(()) };
    let first = draft.range.map_or(user_key, |range| range.first.max(user_key));
    draft.delete_if_present(OwnerSpace(first).total())
}

/// Returns the totals of both halves, each with its stored key, if a split of `range` divides a user who has a total.
pub(crate) fn divide(
    view: &dyn MetadataView,
    range: RangeRecord,
    boundary: OwnerKey,
) -> Result<Vec<(Vec<u8>, TotalRecord)>> {
    let mut totals = Vec::new();
    if let Some(user_key) = spread::user_key_at(boundary)
        && let Some(keys) = range.intersection(&spread::window(user_key))
        && keys.first < boundary
        && view.get(&OwnerSpace(keys.first).total())?.is_some()
    {
        for half in [RangeRecord { last: OwnerKey(boundary.0 - 1), ..keys }, RangeRecord { first: boundary, ..keys }] {
            let total = TotalRecord { last: half.last, bytes: bytes_in(view, user_key, half)? };
            totals.push((OwnerSpace(half.first).total(), total));
        }
    }
    Ok(totals)
}
