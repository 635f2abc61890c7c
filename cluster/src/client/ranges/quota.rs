//! The quota of a divided bucket: each write carries the bytes of the other ranges, as this node has last read them.
//!
//! Invariant: a reading is used only while the writes of this node since then cannot have reached the quota.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::client::MetadataClient;
use crate::error::Result;
use crate::id::BucketId;
use crate::metadata::bucket;
use crate::metadata::key::BucketSpace;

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

struct Reading {
    started_at: Instant,
    bytes: BTreeMap<BucketId, u64>,
    /// What the quota leaves, minus the writes that this node has proposed since.
    bytes_left: u64,
}

impl Reading {
    fn bytes_outside(&self, range: BucketId) -> u64 {
        self.bytes.iter().filter(|(id, _)| **id != range).map(|(_, bytes)| bytes).sum()
    }
}

impl QuotaReadings {
    /// Returns whether the range was last seen as a part of a bucket with a quota.
    pub(super) fn has_quota(&self, range: BucketSpace) -> bool {
        self.0.lock().homes.contains_key(&range)
    }

    fn take(&self, range: BucketSpace, added_bytes: u64) -> Option<u64> {
        let mut readings = self.0.lock();
        let home = *readings.homes.get(&range)?;
        let reading = readings.by_home.get_mut(&home).filter(|reading| reading.started_at.elapsed() < AGE_MAX)?;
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
            let readings = &self.inner.quota_readings;
            if added_bytes == Some(0) {
                return Ok(None);
            }
            if let Some(bytes) = added_bytes.and_then(|added_bytes| readings.take(range, added_bytes)) {
                return Ok(Some(bytes));
            }
            let started_at = Instant::now();
            let read = self.read_ranges(range, |view, owner, bucket| bucket::query::counters(view, owner, bucket.id));
            let ranges = read.await?.map(|all| all.ranges).unwrap_or_default();
            // A new quota reaches the home first, and the removal of a quota may not have reached every range yet.
            let quota_bytes = ranges.iter().filter_map(|range| range.bucket.quota_bytes).min();
            let (Some(home), Some(quota_bytes)) =
                (ranges.first().filter(|home| home.bucket.range.is_some()), quota_bytes)
            else {
                readings.replace(range, None);
                return Ok(None);
            };
            let bytes: BTreeMap<_, _> = ranges.iter().map(|range| (range.bucket.id, range.found.bytes)).collect();
            let used = bytes.values().sum::<u64>().saturating_add(added_bytes.unwrap_or(u64::MAX));
            let reading = Reading { started_at, bytes, bytes_left: quota_bytes.saturating_sub(used) };
            let others = reading.bytes_outside(range.bucket);
            readings.replace(range, Some((home.space(), reading)));
            Ok(Some(others))
        })
    }
}
