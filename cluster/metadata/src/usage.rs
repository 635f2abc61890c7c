//! The usage history: how many bytes the buckets of an owner had on each of the last days. It is a ring with one record
//! for each day with a change. The first change of a day records what was there before it, so days without a change
//! cost nothing.
//! Cost: that first change, and reading a history, are linear in the owner's buckets.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use onggi_types::format::Level;

use crate::apply::Draft;
use crate::bucket::{BucketRecord, OwnerRecord, query};
use crate::bucket_range::query::home_of;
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
    /// The bytes of each bucket that is not empty.
    pub buckets: Vec<(BucketId, u64)>,
}

/// The most buckets for which a group keeps the history of ended key ranges. That of others counts only for their user.
const HOMES_MAX: usize = 64;

/// The combined usage of deleted spread buckets and of key ranges that have ended, so that they leave one record in a
/// group instead of several each.
#[derive(Clone, Debug, Default, PartialEq, Record)]
#[record("deleted usage record")]
pub struct DeletedUsageRecord {
    /// Pairs of a day and the bytes at its end, in order. Days that ended without bytes are left out.
    pub days: Vec<(u64, u64)>,
    /// The part of `days` that key ranges had, by the home of their bucket. The latest come first.
    #[since(level = 4)]
    pub ranges: Vec<(BucketId, Vec<(u64, u64)>)>,
}

/// The part of a `History` that is stored under one owner key.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyHistory {
    first_day: u64,
    bytes: Vec<u64>,
    /// The name, the home and the bytes of each bucket or key range.
    buckets: Vec<(String, BucketId, Vec<u64>)>,
    /// The home and the bytes of the key ranges that have ended. Their bucket may be gone too.
    ended_ranges: Vec<(BucketId, Vec<u64>)>,
}

/// Bytes at the end of each day from `first_day` on. The last value is the current one.
#[derive(Clone, Debug, PartialEq)]
pub struct History {
    pub first_day: u64,
    /// The total of each day, including buckets that were deleted since.
    pub bytes: Vec<u64>,
    pub buckets: Vec<(String, Vec<u64>)>,
}

impl History {
    /// Adds up the histories of a user's keys, which end with the same day. Each begins before its first change, so its
    /// first bytes also hold for the days before. All key ranges that a bucket has or had become one entry.
    pub fn sum(histories: Vec<KeyHistory>) -> Self {
        let first_day = histories.iter().map(|history| history.first_day).min().unwrap_or(0);
        let days = histories.iter().map(|history| history.bytes.len()).max().unwrap_or(0);
        let add = |sum: &mut [u64], bytes: &[u64]| {
            let padding = std::iter::repeat_n(bytes.first().unwrap_or(&0), days.saturating_sub(bytes.len()));
            sum.iter_mut().zip(padding.chain(bytes)).for_each(|(sum, bytes)| *sum += bytes);
        };
        let mut total = vec![0; days];
        let mut buckets = BTreeMap::<String, Vec<u64>>::new();
        let mut names = BTreeMap::new();
        for history in &histories {
            add(&mut total, &history.bytes);
            for (name, home, bytes) in &history.buckets {
                names.insert(*home, name);
                add(buckets.entry(name.clone()).or_insert_with(|| vec![0; days]).as_mut_slice(), bytes);
            }
        }
        for (home, bytes) in histories.iter().flat_map(|history| &history.ended_ranges) {
            if let Some(sum) = names.get(home).and_then(|name| buckets.get_mut(name.as_str())) {
                add(sum.as_mut_slice(), bytes);
            }
        }
        Self { first_day, bytes: total, buckets: buckets.into_iter().collect() }
    }
}

/// Adds the history of a key that has lost its bucket to the `DeletedUsageRecord` under `to`, which may be the same key.
/// The history of a key range still counts for its bucket.
pub(crate) fn merge_into_deleted_usage(draft: &mut Draft<'_>, from: OwnerKey, to: OwnerKey) -> Result<()> {
    let today = latest_day(draft, from)?;
    let KeyHistory { first_day, bytes, mut ended_ranges, .. } = history(draft.view(), from, today * DAY_MS, DAYS)?;
    if let Some(home) = home_of(draft.view(), from)? {
        // The key's history includes what others have left under it.
        let of_others = deleted_usage(draft.view(), from)?.days;
        let own = (first_day..).zip(&bytes).map(|(day, total)| total.saturating_sub(bytes_on(&of_others, day)));
        ended_ranges.push((home, own.collect()));
    }
    forget(draft, from)?;
    if bytes.iter().all(|bytes| *bytes == 0) {
        return Ok(());
    }
    let deleted = deleted_usage(draft.view(), to)?;
    let mut days = deleted.days;
    add_days(&mut days, first_day, &bytes);
    let mut ranges: BTreeMap<BucketId, Vec<(u64, u64)>> = deleted.ranges.into_iter().collect();
    for (home, bytes) in ended_ranges {
        add_days(ranges.entry(home).or_default(), first_day, &bytes);
    }
    for pairs in ranges.values_mut().chain([&mut days]) {
        pairs.retain(|(day, bytes)| *bytes > 0 && day.abs_diff(today) < DAYS);
    }
    let mut ranges: Vec<_> = ranges.into_iter().filter(|(_, pairs)| !pairs.is_empty()).collect();
    ranges.sort_by_key(|(_, pairs)| Reverse(pairs.last().map(|(day, _)| *day)));
    ranges.truncate(HOMES_MAX);
    draft.put(OwnerSpace(to).deleted_usage(), &DeletedUsageRecord { days, ranges });
    Ok(())
}

/// Returns the day of the command, or the next one if a proposer whose clock is ahead has already begun that for the key.
fn latest_day(draft: &Draft<'_>, owner: OwnerKey) -> Result<u64> {
    let today = draft.time_ms / DAY_MS;
    if draft.level < Level(4) {
        return Ok(today);
    }
    let past: Vec<UsageRecord> = membership::query::records(draft.view(), &OwnerSpace(owner).usages())?;
    Ok(if past.iter().any(|usage| usage.last_day == today) { today + 1 } else { today })
}

/// Adds the bytes of consecutive days to ordered pairs of a day and its bytes.
fn add_days(pairs: &mut Vec<(u64, u64)>, first_day: u64, bytes: &[u64]) {
    let mut sum: BTreeMap<u64, u64> = pairs.iter().copied().collect();
    for (day, bytes) in (first_day..).zip(bytes) {
        *sum.entry(day).or_default() += *bytes;
    }
    *pairs = sum.into_iter().collect();
}

fn bytes_on(pairs: &[(u64, u64)], day: u64) -> u64 {
    pairs.iter().find(|pair| pair.0 == day).map_or(0, |pair| pair.1)
}

/// Deletes the history under a key.
pub(crate) fn forget(draft: &mut Draft<'_>, owner: OwnerKey) -> Result<()> {
    draft.delete_batch(&OwnerSpace(owner).usages())?;
    draft.delete_if_present(OwnerSpace(owner).deleted_usage())
}

/// Records the usage up to yesterday, if this is the first change of the day. Call it before the counters of a bucket
/// are written. The caller writes `record`.
pub(crate) fn before_change(draft: &mut Draft<'_>, owner: OwnerKey, record: &mut OwnerRecord) -> Result<()> {
    let today = draft.time_ms / DAY_MS;
    // Yesterday counts as today, because the clocks of proposers differ. A day far ahead came from a wrong clock.
    if draft.level < Level(2) || record.changed_day.is_some_and(|day| day == today || day == today + 1) {
        return Ok(());
    }
    let last_day = today.saturating_sub(1);
    let first_day = record.changed_day.map_or(last_day, |day| day.min(last_day));
    let buckets = bytes_now(draft.view(), owner)?.into_iter().map(|(bucket, bytes)| (bucket.id, bytes));
    let buckets = buckets.filter(|(_, bytes)| *bytes > 0).collect();
    draft.put(OwnerSpace(owner).usage((today % DAYS) as u16), &UsageRecord { first_day, last_day, buckets });
    record.changed_day = Some(today);
    Ok(())
}

/// Returns the last `days` days, or fewer if nothing is known of the first ones.
pub fn history(view: &dyn MetadataView, owner: OwnerKey, now_ms: u64, days: u64) -> Result<KeyHistory> {
    let today = now_ms / DAY_MS;
    let current_buckets = bytes_now(view, owner)?;
    let changed_day = record::<OwnerRecord>(view, &OwnerSpace(owner).owner())?.and_then(|owner| owner.changed_day);
    let mut past: Vec<UsageRecord> = membership::query::records(view, &OwnerSpace(owner).usages())?;
    past.retain(|usage| usage.last_day < today);
    past.sort_by_key(|usage| usage.last_day);
    let deleted = deleted_usage(view, owner)?;
    let before_deleted = deleted.days.first().map(|(day, _)| day.saturating_sub(1));
    let known_from = past.iter().map(|usage| usage.first_day).chain(changed_day).chain(before_deleted);
    let known_from = known_from.fold(today, u64::min);
    let first_day = known_from.max((today + 1).saturating_sub(days.clamp(1, DAYS)));
    let current: Vec<_> = current_buckets.iter().map(|(bucket, bytes)| (bucket.id, *bytes)).collect();
    let mut history = KeyHistory {
        first_day,
        bytes: Vec::new(),
        buckets: current_buckets
            .iter()
            .map(|(bucket, _)| (bucket.name.clone(), bucket.home_id(), Vec::new()))
            .collect(),
        ended_ranges: Vec::new(),
    };
    for day in first_day..=today {
        let bytes_on_day = past.iter().find(|usage| usage.last_day >= day).map_or(&current, |usage| &usage.buckets);
        let bytes_on_day: BTreeMap<BucketId, u64> = bytes_on_day.iter().copied().collect();
        history.bytes.push(bytes_on_day.values().sum::<u64>() + bytes_on(&deleted.days, day));
        for ((_, _, bytes), (bucket, _)) in history.buckets.iter_mut().zip(&current) {
            bytes.push(bytes_on_day.get(bucket).copied().unwrap_or(0));
        }
    }
    for (home, pairs) in &deleted.ranges {
        history.ended_ranges.push((*home, (first_day..=today).map(|day| bytes_on(pairs, day)).collect()));
    }
    Ok(history)
}

fn deleted_usage(view: &dyn MetadataView, owner: OwnerKey) -> Result<DeletedUsageRecord> {
    Ok(record::<DeletedUsageRecord>(view, &OwnerSpace(owner).deleted_usage())?.unwrap_or_default())
}

fn bytes_now(view: &dyn MetadataView, owner: OwnerKey) -> Result<Vec<(BucketRecord, u64)>> {
    let buckets = query::buckets(view, owner, "", None, usize::MAX)?.into_iter();
    buckets.map(|bucket| query::counters(view, owner, bucket.id).map(|counters| (bucket, counters.bytes))).collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::id::BlobId;
    use crate::object::command::{NewContent, PutObject};
    use crate::outcome::Outcome;
    use crate::owner_change::OwnerChange;
    use crate::test_group::{TestGroup, owner};
    use crate::testing::put_object;

    const FIRST_DAY: u64 = 20_000;

    /// Adds bytes to a bucket, and creates the bucket if it does not exist.
    fn store(group: &mut TestGroup, day: u64, name: &str, bytes: usize) {
        group.time_ms = (FIRST_DAY + day) * DAY_MS + group.time_ms % DAY_MS;
        let created = group.commit(OwnerChange::create_bucket(name.into(), String::new()));
        let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
        let content = NewContent::inline(BlobId::new(owner(), group.time_ms, 1), Bytes::from(vec![0; bytes]));
        let put = PutObject { content, ..put_object(bucket, &group.time_ms.to_string()) };
        assert!(matches!(group.commit(OwnerChange::put_object(put)), Outcome::ObjectWritten(_)));
    }

    fn seen(group: &TestGroup, day: u64, days: u64) -> (u64, Vec<u64>, Vec<u64>) {
        let history = history(&group.records, owner(), (FIRST_DAY + day) * DAY_MS, days).unwrap();
        (history.first_day - FIRST_DAY, history.bytes, history.buckets[0].2.clone())
    }

    #[test]
    fn the_key_ranges_of_a_bucket_add_up_to_one_entry() {
        let of_key = |first_day, name: &str, bytes: &[u64]| KeyHistory {
            first_day,
            bytes: bytes.to_vec(),
            buckets: vec![(name.to_owned(), BucketId(u64::from(name.as_bytes()[0])), bytes.to_vec())],
            ended_ranges: Vec::new(),
        };
        let sum = History::sum(vec![of_key(1, "b", &[5, 9, 4]), of_key(3, "a", &[1]), of_key(2, "b", &[0, 6])]);
        assert_eq!(sum.bytes, [6, 10, 11]);
        assert_eq!(sum.buckets, [("a".to_owned(), vec![1, 1, 1]), ("b".to_owned(), vec![5, 9, 10])]);
    }

    #[test]
    fn days_without_a_change_have_the_bytes_of_the_day_before() {
        let mut group = TestGroup::new();
        store(&mut group, 0, "before-the-upgrade", 7);
        assert_eq!(seen(&group, 1, DAYS), (1, vec![7], vec![7]));
        group.level = Level(2);
        for (day, name, bytes) in
            [(2, "before-the-upgrade", 1), (2, "other", 10), (5, "other", 100), (4, "other", 1000)]
        {
            store(&mut group, day, name, bytes);
        }
        assert_eq!(seen(&group, 6, DAYS), (1, vec![7, 18, 18, 18, 1118, 1118], vec![7, 8, 8, 8, 8, 8]));
        assert_eq!(seen(&group, 6, 3), (4, vec![18, 1118, 1118], vec![8; 3]));
        (6..200).for_each(|day| store(&mut group, day, "other", 1));
        let (first_day, bytes, _) = seen(&group, 199, DAYS);
        assert_eq!((first_day, bytes), (110, (1223..1313).collect::<Vec<u64>>()));
    }
}
