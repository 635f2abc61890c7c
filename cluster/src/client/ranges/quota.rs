//! The quota of a divided bucket: each write carries the bytes of the other ranges, as this node has last read them.
//!
//! Invariant: a write uses a reading that began before it arrived only if this node's writes since then cannot have reached
//! the quota.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::client::MetadataClient;
use crate::client::ranges::shared_runs::SharedRuns;
use crate::error::Result;
use crate::id::BucketId;
use crate::metadata::bucket;
use crate::metadata::key::BucketSpace;
use crate::metadata::object::command::VersionSelector;
use crate::metadata::object::{self, VersionKind};
use crate::metadata::owner_change::OwnerChange;

const AGE_MAX: Duration = Duration::from_secs(1);
/// The most ranges in all readings.
const RANGES_MAX: usize = 16 * 1024;

/// The last readings of the divided buckets with a quota that this node has written to.
#[derive(Default)]
pub(crate) struct QuotaReadings {
    latest: Mutex<Readings>,
    /// The writes that wait for a reading: by the home, or by the range while its home is unknown.
    waiting: SharedRuns<BucketSpace, Option<Arc<Usage>>>,
}

#[derive(Default)]
struct Readings {
    homes: BTreeMap<BucketSpace, BucketSpace>,
    by_home: BTreeMap<BucketSpace, Reading>,
}

/// What the ranges of a divided bucket with a quota have answered.
struct Usage {
    home: BucketSpace,
    quota_bytes: u64,
    bytes: BTreeMap<BucketId, u64>,
}

impl Usage {
    fn sum_without(&self, range: BucketId) -> u64 {
        self.bytes.iter().filter(|(id, _)| **id != range).map(|(_, bytes)| bytes).sum()
    }
}

struct Reading {
    started_at: Instant,
    finished_at: Instant,
    usage: Arc<Usage>,
    /// What the quota leaves, minus the writes that this node has proposed since.
    bytes_left: u64,
    expired_at: Option<Instant>,
}

impl Readings {
    fn reading_mut(&mut self, range: BucketSpace) -> Option<&mut Reading> {
        self.by_home.get_mut(self.homes.get(&range)?)
    }
}

impl QuotaReadings {
    /// Returns whether the range was last seen as a part of a bucket with a quota.
    pub(super) fn has_quota(&self, range: BucketSpace) -> bool {
        self.home_of(range).is_some()
    }

    fn home_of(&self, range: BucketSpace) -> Option<BucketSpace> {
        self.latest.lock().homes.get(&range).copied()
    }

    /// Returns the bytes in the other ranges, from the last reading if that allows the write, and otherwise from a call of
    /// `read` that begins after this one.
    async fn bytes_outside<'a>(
        &self,
        range: BucketSpace,
        added_bytes: Option<u64>,
        read: impl FnOnce() -> BoxFuture<'a, Result<Option<Usage>>>,
    ) -> Result<Option<u64>> {
        let arrived_at = Instant::now();
        let from_last_reading = || self.take(range, added_bytes?, arrived_at);
        if let Some(bytes) = from_last_reading() {
            return Ok(Some(bytes));
        }
        let mut turn = self.waiting.wait_for_turn(self.home_of(range).unwrap_or(range)).await;
        if let Some(bytes) = from_last_reading() {
            return Ok(Some(bytes));
        }
        let reading = async {
            let started_at = Instant::now();
            let usage = read().await?.map(Arc::new);
            self.store(range, started_at, usage.clone());
            Ok(usage)
        };
        let usage = turn.share(reading).await?;
        self.charge(range, added_bytes.unwrap_or(u64::MAX));
        Ok(usage.map(|usage| usage.sum_without(range.bucket)))
    }

    /// A write may use a reading of any age if it has waited for it, because one of its own would take as long.
    fn take(&self, range: BucketSpace, added_bytes: u64, arrived_at: Instant) -> Option<u64> {
        let mut readings = self.latest.lock();
        let reading = readings.reading_mut(range)?;
        if reading.started_at.elapsed() >= AGE_MAX && reading.finished_at <= arrived_at {
            return None;
        }
        reading.bytes_left = reading.bytes_left.checked_sub(added_bytes)?;
        Some(reading.usage.sum_without(range.bucket))
    }

    fn charge(&self, range: BucketSpace, added_bytes: u64) {
        if let Some(reading) = self.latest.lock().reading_mut(range) {
            reading.bytes_left = reading.bytes_left.saturating_sub(added_bytes);
        }
    }

    /// Makes the next write to the bucket of this range read all ranges again, even if a reading is in progress.
    pub(in crate::client) fn expire(&self, range: BucketSpace) {
        if let Some(reading) = self.latest.lock().reading_mut(range) {
            reading.bytes_left = 0;
            reading.expired_at = Some(Instant::now());
        }
    }

    /// Replaces the reading of the bucket that `range` belongs to, or removes it.
    fn store(&self, range: BucketSpace, started_at: Instant, usage: Option<Arc<Usage>>) {
        let Readings { homes, by_home } = &mut *self.latest.lock();
        if homes.len() > RANGES_MAX {
            homes.clear();
            by_home.clear();
        }
        let home = usage.as_ref().map(|usage| usage.home).or(homes.get(&range).copied());
        let mut is_expired = false;
        if let Some(old) = home.and_then(|home| by_home.remove(&home)) {
            is_expired = old.expired_at > Some(started_at);
            for id in old.usage.bytes.keys() {
                homes.remove(&old.usage.home.sibling(*id));
            }
        }
        if let Some(usage) = usage {
            homes.extend(usage.bytes.keys().map(|id| (usage.home.sibling(*id), usage.home)));
            let bytes_left = if is_expired { 0 } else { usage.quota_bytes.saturating_sub(usage.bytes.values().sum()) };
            let reading = Reading { started_at, finished_at: Instant::now(), usage, bytes_left, expired_at: None };
            by_home.insert(reading.usage.home, reading);
        }
    }
}

impl MetadataClient {
    /// Returns the bytes in the other ranges of a divided bucket with a quota, for a write that adds at most
    /// `added_bytes`, if that is known. Returns `None` for any other bucket, and for a write that adds nothing.
    pub fn other_ranges_bytes(
        &self,
        range: BucketSpace,
        added_bytes: Option<u64>,
    ) -> BoxFuture<'_, Result<Option<u64>>> {
        Box::pin(async move {
            if added_bytes == Some(0) {
                return Ok(None);
            }
            self.inner.quota_readings.bytes_outside(range, added_bytes, || self.read_range_usage(range)).await
        })
    }

    /// Like `other_ranges_bytes`, but derives the added bytes from a change. The change must be addressed to a range of the
    /// same user as `range`.
    pub(super) fn other_ranges_bytes_for<'a>(
        &'a self,
        range: BucketSpace,
        change: &'a mut OwnerChange,
    ) -> BoxFuture<'a, Result<Option<u64>>> {
        Box::pin(async move {
            let added_bytes = self.added_bytes(range, change).await?;
            self.other_ranges_bytes(range, added_bytes).await
        })
    }

    /// Returns the most bytes that a change adds to its range, or `None` if that is unknown. A lookup of the source of a
    /// copy or a rename costs less than reading all ranges.
    pub(crate) async fn added_bytes(&self, range: BucketSpace, change: &mut OwnerChange) -> Result<Option<u64>> {
        let (source, name, selector) = match change {
            OwnerChange::CopyObject { copy, .. } => {
                (range.sibling(copy.source_bucket), copy.source_key.clone(), VersionSelector::Id(copy.source_version))
            }
            OwnerChange::RenameObject { source, .. } => {
                // The cached map is found by the home.
                (self.inner.quota_readings.home_of(range).unwrap_or(range), source.clone(), VersionSelector::Latest)
            }
            OwnerChange::PutReplica(put) | OwnerChange::RepairReplica { put, .. } => {
                return Ok(Some(put.replica.object.as_ref().map_or(0, |object| object.bytes)));
            }
            change => return Ok(Some(change.new_content_mut().map_or(0, |new| new.bytes))),
        };
        let read = self.read_name(source.into(), name.clone(), move |view, owner, bucket| {
            object::query::version(view, owner, bucket.id, &name, selector)
        });
        Ok(match read.await?.and_then(|range| range.found).map(|(version, _)| version.kind) {
            // An empty source may be replaced before the commit, so its change must not go without a reading.
            Some(VersionKind::Object(object)) => Some(object.bytes.max(1)),
            Some(VersionKind::DeleteMarker) | None => None,
        })
    }

    /// Returns `None` unless the bucket is divided and has a quota.
    fn read_range_usage(&self, range: BucketSpace) -> BoxFuture<'_, Result<Option<Usage>>> {
        Box::pin(async move {
            let read = self.read_ranges(range, |view, owner, bucket| bucket::query::counters(view, owner, bucket.id));
            let ranges = read.await?.map(|all| all.ranges).unwrap_or_default();
            let Some(home) = ranges.first().filter(|home| home.bucket.range.is_some()) else { return Ok(None) };
            // A new quota reaches the home first, and the removal of a quota may not have reached every range yet.
            let quota_bytes = ranges.iter().filter_map(|range| range.bucket.quota_bytes).min();
            let bytes = ranges.iter().map(|range| (range.bucket.id, range.found.bytes)).collect();
            Ok(quota_bytes.map(|quota_bytes| Usage { home: home.space(), quota_bytes, bytes }))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures::FutureExt;
    use futures::future::{join, join_all, try_join};
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::error::{Error, ErrorKind};
    use crate::id::UserId;

    const WRITERS: usize = 50;
    const OTHER_BYTES: u64 = 100;
    const QUOTA_BYTES: u64 = 1_000;

    /// A bucket with two ranges, whose readings take longer than they may be used.
    #[derive(Default)]
    struct SlowBucket {
        readings: QuotaReadings,
        reads: AtomicU64,
    }

    impl SlowBucket {
        fn home() -> BucketSpace {
            BucketSpace::for_user(UserId::ROOT, BucketId(1))
        }

        async fn write(&self, bytes: u64, is_available: bool) -> Result<Option<u64>> {
            let home = Self::home();
            let read = || {
                self.reads.fetch_add(1, Ordering::Relaxed);
                let answer = async move {
                    sleep(2 * AGE_MAX).await;
                    if !is_available {
                        return Err(Error::new(ErrorKind::Unavailable, "a range does not answer"));
                    }
                    let bytes = BTreeMap::from([(home.bucket, 0), (BucketId::spread(1), OTHER_BYTES)]);
                    Ok(Some(Usage { home, quota_bytes: QUOTA_BYTES, bytes }))
                };
                answer.boxed()
            };
            self.readings.bytes_outside(home, Some(bytes), read).await
        }

        /// Lets all writers find a reading that is too old. Returns their answers, and the number of readings.
        async fn write_at_once(bytes: u64, is_available: bool) -> (Vec<Option<u64>>, u64) {
            let bucket = Self::default();
            bucket.write(1, true).await.unwrap();
            sleep(AGE_MAX).await;
            let answers = join_all((0..WRITERS).map(|_| bucket.write(bytes, is_available))).await;
            (answers.into_iter().filter_map(Result::ok).collect(), bucket.reads.into_inner() - 1)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn writes_far_below_the_quota_share_one_reading() {
        assert_eq!(SlowBucket::write_at_once(1, true).await, (vec![Some(OTHER_BYTES); WRITERS], 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_that_arrives_after_a_slow_reading_does_not_use_it() {
        let bucket = SlowBucket::default();
        bucket.write(1, true).await.unwrap();
        bucket.write(1, true).await.unwrap();
        assert_eq!(bucket.reads.into_inner(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn writes_that_may_reach_the_quota_share_a_reading_that_begins_after_their_arrival() {
        let (answers, reads) = SlowBucket::write_at_once((QUOTA_BYTES - OTHER_BYTES) / 3, true).await;
        assert_eq!(answers, [Some(OTHER_BYTES); WRITERS]);
        assert_eq!(reads, 2, "the first reading had begun when the others arrived, and leaves room for three writes");
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_that_may_reach_the_quota_uses_no_reading_that_began_before_its_arrival() {
        let bucket = SlowBucket::default();
        let write_after = async |delay: Duration| {
            sleep(delay).await;
            bucket.write(QUOTA_BYTES, true).await.unwrap();
            bucket.reads.load(Ordering::Relaxed)
        };
        // Each write arrives during the reading of the one before.
        let reads = join_all([0, 1, 3].map(|ages| write_after(AGE_MAX * ages))).await;
        assert_eq!(reads, [1, 2, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_not_confirmed_with_a_reading_that_began_before_it() {
        let bucket = SlowBucket::default();
        bucket.write(1, true).await.unwrap();
        let confirm = async {
            sleep(AGE_MAX).await;
            bucket.readings.expire(SlowBucket::home());
            bucket.write(1, true).await
        };
        try_join(bucket.write(1, true), confirm).await.unwrap();
        assert_eq!(bucket.reads.into_inner(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn another_write_reads_if_the_reading_one_is_cancelled() {
        let bucket = SlowBucket::default();
        let (cancelled, answer) = join(timeout(AGE_MAX, bucket.write(1, true)), bucket.write(1, true)).await;
        assert!(cancelled.is_err());
        assert_eq!(answer.unwrap(), Some(OTHER_BYTES));
    }

    #[tokio::test(start_paused = true)]
    async fn no_write_uses_the_old_reading_if_a_new_one_fails() {
        let started_at = Instant::now();
        assert_eq!(SlowBucket::write_at_once(1, false).await, (Vec::new(), 2));
        assert!(started_at.elapsed() < 8 * AGE_MAX, "the writes have tried one after the other");
    }
}
