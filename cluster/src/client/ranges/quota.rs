//! The quota of a divided bucket: each write carries the bytes of the other ranges, as this node has last read them.
//!
//! Invariant: a reading is used only while the writes of this node since then cannot have reached the quota.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::client::MetadataClient;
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
pub(crate) struct QuotaReadings(Mutex<Readings>);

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

struct Reading {
    started_at: Instant,
    finished_at: Instant,
    bytes: BTreeMap<BucketId, u64>,
    /// What the quota leaves, minus the writes that this node has proposed since.
    bytes_left: u64,
    /// Of the writes that find this reading too old, the first one reads again, and the others wait for that.
    renewal: Arc<OnceCell<()>>,
}

impl Reading {
    fn is_too_old(&self) -> bool {
        self.started_at.elapsed() >= AGE_MAX
    }

    fn bytes_outside(&self, range: BucketId) -> u64 {
        self.bytes.iter().filter(|(id, _)| **id != range).map(|(_, bytes)| bytes).sum()
    }
}

impl QuotaReadings {
    /// Returns whether the range was last seen as a part of a bucket with a quota.
    pub(super) fn has_quota(&self, range: BucketSpace) -> bool {
        self.home_of(range).is_some()
    }

    fn home_of(&self, range: BucketSpace) -> Option<BucketSpace> {
        self.0.lock().homes.get(&range).copied()
    }

    /// Returns the bytes in the other ranges, from the last reading if that allows the write, and otherwise from `read`.
    async fn bytes_outside<'a>(
        &self,
        range: BucketSpace,
        added_bytes: Option<u64>,
        read: impl Fn() -> BoxFuture<'a, Result<Option<Usage>>>,
    ) -> Result<Option<u64>> {
        let arrived_at = Instant::now();
        let read_and_store = || async {
            let started_at = Instant::now();
            read().await.map(|usage| self.store(range, added_bytes, started_at, usage))
        };
        let mut own_reading = None;
        if let Some(renewal) = self.due_renewal(range) {
            let renew = async { own_reading = Some(read_and_store().await) };
            renewal.get_or_init(|| renew).await;
        }
        if let Some(bytes) = own_reading {
            return bytes;
        }
        if let Some(bytes) = added_bytes.and_then(|added_bytes| self.take(range, added_bytes, arrived_at)) {
            return Ok(Some(bytes));
        }
        read_and_store().await
    }

    fn due_renewal(&self, range: BucketSpace) -> Option<Arc<OnceCell<()>>> {
        let readings = self.0.lock();
        let reading = readings.by_home.get(readings.homes.get(&range)?)?;
        reading.is_too_old().then(|| reading.renewal.clone())
    }

    /// Keeps a new reading, less the write that it was made for, and returns the bytes in the other ranges.
    fn store(
        &self,
        range: BucketSpace,
        added_bytes: Option<u64>,
        started_at: Instant,
        usage: Option<Usage>,
    ) -> Option<u64> {
        let Some(Usage { home, quota_bytes, bytes }) = usage else {
            self.replace(range, None);
            return None;
        };
        let used = bytes.values().sum::<u64>().saturating_add(added_bytes.unwrap_or(u64::MAX));
        let bytes_left = quota_bytes.saturating_sub(used);
        let reading = Reading { started_at, finished_at: Instant::now(), bytes, bytes_left, renewal: Arc::default() };
        let others = reading.bytes_outside(range.bucket);
        self.replace(range, Some((home, reading)));
        Some(others)
    }

    /// A write may use a reading of any age if it has waited for it, because one of its own would take as long.
    fn take(&self, range: BucketSpace, added_bytes: u64, arrived_at: Instant) -> Option<u64> {
        let mut readings = self.0.lock();
        let home = *readings.homes.get(&range)?;
        let is_usable = |reading: &&mut Reading| !reading.is_too_old() || reading.finished_at > arrived_at;
        let reading = readings.by_home.get_mut(&home).filter(is_usable)?;
        reading.bytes_left = reading.bytes_left.checked_sub(added_bytes)?;
        Some(reading.bytes_outside(range.bucket))
    }

    /// Makes the next write to the bucket of this range read all ranges again.
    pub(in crate::client) fn expire(&self, range: BucketSpace) {
        let Readings { homes, by_home } = &mut *self.0.lock();
        if let Some(reading) = homes.get(&range).and_then(|home| by_home.get_mut(home)) {
            reading.bytes_left = 0;
        }
    }

    /// Replaces the reading of the bucket that `range` belongs to, or removes it.
    fn replace(&self, range: BucketSpace, new: Option<(BucketSpace, Reading)>) {
        let mut readings = self.0.lock();
        if readings.homes.len() > RANGES_MAX {
            *readings = Readings::default();
        }
        if let Some(home) = new.as_ref().map(|(home, _)| *home).or(readings.homes.get(&range).copied()) {
            let ids = readings.by_home.remove(&home).map(|old| old.bytes).unwrap_or_default().into_keys();
            for id in ids {
                readings.homes.remove(&home.sibling(id));
            }
        }
        if let Some((home, reading)) = new {
            readings.homes.extend(reading.bytes.keys().map(|id| (home.sibling(*id), home)));
            readings.by_home.insert(home, reading);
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

    /// Like `other_ranges_bytes`, for a change that is addressed to a range of the same user as `range`.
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
            OwnerChange::PutReplica(put) => {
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
    use futures::future::join_all;
    use tokio::time::sleep;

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
        async fn write(&self, bytes: u64, is_available: bool) -> Result<Option<u64>> {
            let home = BucketSpace::for_user(UserId::ROOT, BucketId(1));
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
    async fn each_write_that_may_reach_the_quota_has_its_own_reading() {
        let (_, reads) = SlowBucket::write_at_once((QUOTA_BYTES - OTHER_BYTES) / 3, true).await;
        assert_eq!(reads, WRITERS as u64 - 2, "the first reading leaves room for three writes");
    }

    #[tokio::test(start_paused = true)]
    async fn no_write_uses_the_old_reading_if_a_new_one_fails() {
        let started_at = Instant::now();
        let (answers, _) = SlowBucket::write_at_once(1, false).await;
        assert_eq!(answers, []);
        assert!(started_at.elapsed() < 8 * AGE_MAX, "the writes have tried one after the other");
    }
}
