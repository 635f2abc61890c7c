//! Quota over several groups: each group enforces the quota minus what the others held a moment ago
//! (docs/internals/partitions.md). This module caches those numbers, and decides what counts for a group that does not
//! answer.
//!
//! Invariant: while all keys of a user are in one group, a write reads nothing here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::id::OwnerKey;
use crate::metadata::bucket::{self, quota};
use crate::metadata::key::BucketSpace;
use crate::metadata::membership::RangeRecord;
use crate::metadata::spread;
use crate::metadata::view::MetadataView;

const AGE_MAX: Duration = Duration::from_secs(1);
/// The timeout for reading a group's usage. It is long enough for an election.
const READ_TIME_MAX: Duration = Duration::from_secs(2);

/// The bytes of a user in each group that has some of the user's keys, or `None` if this node has never read them.
type UsageByGroup = Vec<(RangeRecord, Option<u64>)>;

/// The latest reading for each user with keys in several groups. There are no more such users than groups.
#[derive(Default)]
pub(super) struct UsageCache(Mutex<BTreeMap<OwnerKey, Arc<UsageReading>>>);

struct UsageReading {
    started_at: Instant,
    /// Whether the reading was expired before its time.
    is_expired: AtomicBool,
    /// The usage from earlier readings, which is the fallback for a group that does not answer.
    previous: UsageByGroup,
    /// The current usage. The first write that needs it reads it, while the others wait.
    current: OnceCell<UsageByGroup>,
}

impl UsageCache {
    fn current(&self, user_key: OwnerKey, parts: &[RangeRecord]) -> Arc<UsageReading> {
        let mut readings = self.0.lock();
        let last = readings.get(&user_key).cloned();
        // Groups never merge, so the same number of parts means the same parts.
        if let Some(last) = &last
            && last.started_at.elapsed() < AGE_MAX
            && !last.is_expired.load(Ordering::Relaxed)
            && last.previous.len() == parts.len()
        {
            return last.clone();
        }
        let before = last.as_ref().map(|last| last.current.get().unwrap_or(&last.previous));
        let previous = |part: RangeRecord| before?.iter().find(|(keys, _)| *keys == part)?.1;
        let previous = parts.iter().map(|part| (*part, previous(*part))).collect();
        let is_expired = AtomicBool::new(false);
        let reading =
            Arc::new(UsageReading { started_at: Instant::now(), is_expired, previous, current: OnceCell::new() });
        readings.insert(user_key, reading.clone());
        reading
    }

    fn expire(&self, user_key: OwnerKey) {
        if let Some(reading) = self.0.lock().get(&user_key) {
            reading.is_expired.store(true, Ordering::Relaxed);
        }
    }
}

impl MetadataClient {
    /// Makes the next check of the user's quota, and of the quota of the bucket with this range, read the usage again.
    pub fn expire_quota_readings(&self, user_key: OwnerKey, range: Option<BucketSpace>) {
        self.inner.usage_cache.expire(user_key);
        if let Some(range) = range {
            self.inner.quota_readings.expire(range);
        }
    }

    pub(super) fn has_several_groups(&self, user_key: OwnerKey) -> bool {
        self.parts(spread::window(user_key)).len() > 1
    }

    /// Returns the bytes that a user has under other keys than `owner`.
    pub async fn bytes_under_other_keys(&self, user_key: OwnerKey, owner: OwnerKey, quota_bytes: u64) -> Result<u64> {
        let window = spread::window(user_key);
        let part = self.parts(window).into_iter().find(|part| part.contains(owner)).unwrap_or(window);
        let in_group = move |view: &dyn MetadataView| {
            Ok(quota::bytes_in(view, user_key, part)?.saturating_sub(bucket::query::owner_totals(view, owner)?.bytes))
        };
        let in_group = self.read(Route::Owner(owner), in_group).await?;
        Ok(in_group + self.bytes_in_other_groups(user_key, owner, quota_bytes).await)
    }

    /// Returns the bytes that a user has in other groups than that of `owner`.
    pub(super) fn bytes_in_other_groups(
        &self,
        user_key: OwnerKey,
        owner: OwnerKey,
        quota_bytes: u64,
    ) -> BoxFuture<'_, u64> {
        Box::pin(async move {
            let parts = self.parts(spread::window(user_key));
            if parts.len() == 1 {
                return 0;
            }
            let reading = self.inner.usage_cache.current(user_key, &parts);
            let usage = reading.current.get_or_init(|| self.read_usage(user_key, &reading.previous)).await;
            sum_other_groups(usage, owner, quota_bytes)
        })
    }

    async fn read_usage(&self, user_key: OwnerKey, known: &[(RangeRecord, Option<u64>)]) -> UsageByGroup {
        let mut reads = Vec::new();
        for (part, known) in known {
            reads.push(self.read_group_usage(user_key, *part, *known));
        }
        join_all(reads).await
    }

    async fn read_group_usage(
        &self,
        user_key: OwnerKey,
        part: RangeRecord,
        known: Option<u64>,
    ) -> (RangeRecord, Option<u64>) {
        if !self.inner.proposer.reaches_owner(part.first) {
            return (part, known);
        }
        let read = self.read(Route::Owner(part.first), move |view| quota::bytes_in(view, user_key, part));
        match timeout(READ_TIME_MAX, read).await {
            Ok(Ok(bytes)) => (part, Some(bytes)),
            Ok(Err(_)) | Err(_) => (part, known),
        }
    }
}

/// Sums the user's bytes in the groups that do not hold `owner`. A group that was never read counts as an equal share
/// of the quota: 0 would lift the quota, and the whole quota would stop every write.
fn sum_other_groups(usage: &[(RangeRecord, Option<u64>)], owner: OwnerKey, quota_bytes: u64) -> u64 {
    let others = usage.iter().filter(|(part, _)| !part.contains(owner));
    others.map(|(_, bytes)| bytes.unwrap_or(quota_bytes / usage.len() as u64)).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_group_that_does_not_answer_counts_as_last_seen_or_as_an_equal_share() {
        let part = |first: u64, last: u64| RangeRecord { first: OwnerKey(first), last: OwnerKey(last) };
        let readings = UsageCache::default();
        let user_key = OwnerKey(0);
        let parts = [part(0, 1), part(2, 9)];
        let first = readings.current(user_key, &parts);
        assert_eq!(sum_other_groups(&first.previous, user_key, 90), 45);
        first.current.set(vec![(parts[0], Some(5)), (parts[1], Some(70))]).unwrap();
        assert!(Arc::ptr_eq(&first, &readings.current(user_key, &parts)));

        tokio::time::sleep(AGE_MAX).await;
        let second = readings.current(user_key, &parts);
        assert_eq!((second.current.get(), sum_other_groups(&second.previous, user_key, 90)), (None, 70));
        let after_split = readings.current(user_key, &[part(0, 1), part(2, 4), part(5, 9)]);
        assert_eq!(sum_other_groups(&after_split.previous, OwnerKey(3), 90), 5 + 30);
    }
}
