//! Usage: how many bytes the buckets of an owner had on each of the last days.
//! Owns: a ring of one record for each day with a change. The first change of a day notes what was there before it, so
//! days without a change cost nothing.

use onggi_storage_engine::format::Level;

use crate::apply::Draft;
use crate::bucket::{OwnerRecord, query};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{BucketId, OwnerKey};
use crate::key::OwnerSpace;
use crate::membership;
use crate::view::{MetadataView, record};

pub const DAYS: u64 = 90;
pub const DAY_MS: u64 = 86_400_000;

/// What the buckets had at the end of each day from `first_day` to `last_day`. Days are counted from 1970, in UTC.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("usage record")]
pub struct UsageRecord {
    pub first_day: u64,
    pub last_day: u64,
    /// Bytes of those that are not empty.
    pub buckets: Vec<(BucketId, u64)>,
}

/// Bytes at the end of each day from `first_day` on. The last ones are those of now.
#[derive(Clone, Debug, PartialEq)]
pub struct History {
    pub first_day: u64,
    /// With buckets that were deleted since.
    pub bytes: Vec<u64>,
    pub buckets: Vec<(String, Vec<u64>)>,
}

/// Call it before the counters of a bucket are written. The caller writes `record`.
pub(crate) fn before_change(draft: &mut Draft<'_>, owner: OwnerKey, record: &mut OwnerRecord) -> Result<()> {
    let today = draft.time_ms / DAY_MS;
    // Yesterday counts as today, because the clocks of proposers differ. A day far ahead came from a wrong clock.
    if draft.level < Level(2) || record.changed_day.is_some_and(|day| day == today || day == today + 1) {
        return Ok(());
    }
    let last_day = today.saturating_sub(1);
    let first_day = record.changed_day.map_or(last_day, |day| day.min(last_day));
    let buckets = bytes_now(draft.view(), owner)?.into_iter().map(|(_, bucket, bytes)| (bucket, bytes));
    let buckets = buckets.filter(|(_, bytes)| *bytes > 0).collect();
    draft.put(OwnerSpace(owner).usage((today % DAYS) as u16), &UsageRecord { first_day, last_day, buckets });
    record.changed_day = Some(today);
    Ok(())
}

/// Returns the last `days` days, or fewer if nothing is known of the first ones.
pub fn history(view: &dyn MetadataView, owner: OwnerKey, now_ms: u64, days: u64) -> Result<History> {
    let (today, now) = (now_ms / DAY_MS, bytes_now(view, owner)?);
    let changed_day = record::<OwnerRecord>(view, &OwnerSpace(owner).owner())?.and_then(|owner| owner.changed_day);
    let mut past: Vec<UsageRecord> = membership::query::records(view, &OwnerSpace(owner).usages())?;
    past.retain(|usage| usage.last_day < today);
    past.sort_by_key(|usage| usage.last_day);
    let known_from = past.iter().map(|usage| usage.first_day).chain(changed_day).fold(today, u64::min);
    let first_day = known_from.max((today + 1).saturating_sub(days.clamp(1, DAYS)));
    let mut history = History { first_day, bytes: Vec::new(), buckets: Vec::new() };
    history.buckets.extend(now.iter().map(|(name, ..)| (name.clone(), Vec::new())));
    let current: Vec<_> = now.iter().map(|(_, bucket, bytes)| (*bucket, *bytes)).collect();
    for day in first_day..=today {
        let then = past.iter().find(|usage| usage.last_day >= day).map_or(&current, |usage| &usage.buckets);
        let then: std::collections::BTreeMap<BucketId, u64> = then.iter().copied().collect();
        history.bytes.push(then.values().sum());
        for ((_, bytes), (bucket, _)) in history.buckets.iter_mut().zip(&current) {
            bytes.push(then.get(bucket).copied().unwrap_or(0));
        }
    }
    Ok(history)
}

fn bytes_now(view: &dyn MetadataView, owner: OwnerKey) -> Result<Vec<(String, BucketId, u64)>> {
    let buckets = query::buckets(view, owner, "", None, usize::MAX)?.into_iter();
    buckets.map(|bucket| Ok((bucket.name, bucket.id, query::counters(view, owner, bucket.id)?.bytes))).collect()
}
