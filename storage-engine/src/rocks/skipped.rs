//! Skipped rows: the key ranges in which scans step over deleted or overwritten rows, and how often such a range may be
//! compacted (docs/internals/storage.md). `scan` reports the ranges, and `compactor` compacts them.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::ColumnFamily;

const RANGES_MAX: usize = 16;

/// No range is compacted for fewer skipped rows. The compactor is woken each time a range has gained this many.
const ROWS_MIN: u64 = 50_000;

/// A range is compacted when scans have skipped one row for this many bytes that the compaction would write.
const BYTES_PER_ROW: u64 = 64;

/// On average, a compaction is followed by a pause of this many times its duration, and of at least `PAUSE_MIN`.
const PAUSE_FACTOR: u32 = 50;
const PAUSE_MIN: Duration = Duration::from_secs(10);

/// The pauses may be deferred by this much, so that a few compactions can follow each other after a quiet time.
const BURST: Duration = Duration::from_secs(60);

/// The keys from `first` to `last`, both included, and the number of rows that scans have skipped between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedRange {
    pub cf: ColumnFamily,
    pub first: Vec<u8>,
    pub last: Vec<u8>,
    pub rows: u64,
}

impl SkippedRange {
    /// Whether the scans have cost about as much as a compaction that writes `bytes`.
    pub fn is_worth_compacting(&self, bytes: u64) -> bool {
        self.rows >= ROWS_MIN.max(bytes / BYTES_PER_ROW)
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.cf == other.cf && self.first <= other.last && other.first <= self.last
    }
}

/// The ranges with the most skipped rows.
#[derive(Default)]
pub struct SkippedRanges {
    ranges: Mutex<Vec<SkippedRange>>,
    grown: Notify,
}

impl SkippedRanges {
    pub fn record(&self, mut new: SkippedRange) {
        let added_rows = new.rows;
        let mut ranges = self.ranges.lock();
        if let Some(at) = ranges.iter().position(|range| range.overlaps(&new)) {
            let old = ranges.swap_remove(at);
            new.first = new.first.min(old.first);
            new.last = new.last.max(old.last);
            new.rows += old.rows;
        } else if ranges.len() == RANGES_MAX
            && let Some(least) = (0..RANGES_MAX).min_by_key(|at| ranges[*at].rows)
        {
            // The new range inherits the count, as in the Space-Saving algorithm. Otherwise many ranges that are
            // scanned in turn would evict each other, and none would ever be compacted.
            new.rows += ranges.swap_remove(least).rows;
        }
        if new.rows / ROWS_MIN > (new.rows - added_rows) / ROWS_MIN {
            self.grown.notify_one();
        }
        ranges.push(new);
    }

    /// Waits until a range may have become worth compacting.
    pub async fn wait_for_growth(&self) {
        self.grown.notified().await;
    }

    pub fn most_skipped(&self) -> Option<SkippedRange> {
        self.ranges.lock().iter().max_by_key(|range| range.rows).cloned()
    }

    pub fn remove(&self, removed: &SkippedRange) {
        self.ranges.lock().retain(|range| !range.overlaps(removed));
    }

    pub fn clear(&self) {
        self.ranges.lock().clear();
    }
}

/// Limits the share of the disk's time that compactions of skipped ranges take.
pub struct RateLimit {
    /// When the pauses for all compactions so far would end.
    pauses_end: Instant,
}

impl RateLimit {
    pub fn new(now: Instant) -> Self {
        Self { pauses_end: now }
    }

    pub fn allows(&self, now: Instant) -> bool {
        self.pauses_end < now + BURST
    }

    pub fn record(&mut self, started_at: Instant, duration: Duration) {
        self.pauses_end = self.pauses_end.max(started_at) + PAUSE_MIN.max(duration * PAUSE_FACTOR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(first: u8, last: u8, rows: u64) -> SkippedRange {
        SkippedRange { cf: ColumnFamily::Metadata, first: vec![first], last: vec![last], rows }
    }

    #[test]
    fn overlapping_scans_of_one_column_family_add_up() {
        let skipped = SkippedRanges::default();
        skipped.record(range(1, 3, 200));
        skipped.record(range(7, 9, 300));
        skipped.record(SkippedRange { cf: ColumnFamily::ChunkIndex, ..range(0, 9, 100) });
        skipped.record(range(2, 5, 200));
        assert_eq!(skipped.most_skipped(), Some(range(1, 5, 400)));
    }

    #[test]
    fn many_ranges_that_are_scanned_in_turn_become_due_in_bounded_memory() {
        let skipped = SkippedRanges::default();
        for key in (0..100).cycle().take(1000) {
            skipped.record(range(key, key, 1000));
        }
        assert_eq!(skipped.ranges.lock().len(), RANGES_MAX);
        assert!(skipped.most_skipped().unwrap().is_worth_compacting(0));
    }

    #[test]
    fn a_range_that_is_always_due_is_compacted_less_often_on_a_slower_disk() {
        let compactions_in_an_hour = |duration: Duration| {
            let start = Instant::now();
            let mut limit = RateLimit::new(start);
            let mut compactions = 0;
            for now in (0..3600).map(|second| start + Duration::from_secs(second)) {
                if limit.allows(now) {
                    limit.record(now, duration);
                    compactions += 1;
                }
            }
            compactions
        };
        assert_eq!(compactions_in_an_hour(Duration::from_millis(1)), 366);
        assert_eq!(compactions_in_an_hour(Duration::from_secs(1)), 74);
    }
}
