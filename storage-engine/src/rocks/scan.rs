//! Scans: the entries of a key range, in the order of the keys or in reverse. A scan that steps over many deleted or
//! overwritten rows reports its range to `skipped`.

use onggi_types::error::Result;
use rocksdb::perf::{PerfContext, PerfMetric};
use rocksdb::{DB, DBRawIteratorWithThreadMode, ReadOptions};

use crate::rocks::ColumnFamily;
use crate::rocks::fault::fault;
use crate::rocks::skipped::{SkippedRange, SkippedRanges};

/// A scan is reported if it skips this many rows, and `SKIPPED_ROWS_PER_STEP` more for each row that it returns.
const SKIPPED_ROWS_MIN: u64 = 100;
const SKIPPED_ROWS_PER_STEP: u64 = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    Forward,
    Reverse,
}

/// Keys from `from` up to, but not including, `to`. Without `to`, up to the end of the column family.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyRange {
    pub from: Vec<u8>,
    pub to: Option<Vec<u8>>,
}

impl KeyRange {
    pub fn new(from: impl Into<Vec<u8>>, to: impl Into<Vec<u8>>) -> Self {
        Self { from: from.into(), to: Some(to.into()) }
    }

    pub fn all() -> Self {
        Self { from: Vec::new(), to: None }
    }

    pub fn starting_at(from: impl Into<Vec<u8>>) -> Self {
        Self { from: from.into(), to: None }
    }

    pub fn prefix(prefix: impl Into<Vec<u8>>) -> Self {
        let from = prefix.into();
        // The first key after all those with the prefix: drop trailing FF bytes, and increment the last other one.
        let to = from.iter().rposition(|byte| *byte != 0xff).map(|last| {
            let mut to = from[..=last].to_vec();
            to[last] += 1;
            to
        });
        Self { from, to }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        key >= self.from.as_slice() && self.to.as_deref().is_none_or(|to| key < to)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.to.as_deref().is_some_and(|to| to <= self.from.as_slice())
    }

    pub(super) fn bound(&self, mut options: ReadOptions) -> ReadOptions {
        options.set_iterate_lower_bound(self.from.as_slice());
        // RocksDB does not define bounds in the wrong order, so an empty range ends where it starts.
        match &self.to {
            Some(_) if self.is_empty() => options.set_iterate_upper_bound(self.from.as_slice()),
            Some(to) => options.set_iterate_upper_bound(to.as_slice()),
            None => {}
        }
        options
    }
}

pub struct Scan<'a> {
    iterator: DBRawIteratorWithThreadMode<'a, DB>,
    cf: ColumnFamily,
    range: KeyRange,
    direction: Direction,
    /// The number of times that the iterator was positioned or moved.
    steps: u64,
    skipped_rows: u64,
    skipped_ranges: &'a SkippedRanges,
}

impl<'a> Scan<'a> {
    pub(super) fn new(
        iterator: DBRawIteratorWithThreadMode<'a, DB>,
        cf: ColumnFamily,
        range: KeyRange,
        direction: Direction,
        skipped_ranges: &'a SkippedRanges,
    ) -> Self {
        Self { iterator, cf, range, direction, steps: 0, skipped_rows: 0, skipped_ranges }
    }

    /// The next key and value, or `None` at the end of the range.
    pub fn next_entry(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        let iterator = &mut self.iterator;
        // Counted for each step, because other scans may run on this thread between two steps.
        let skipped_before = rows_skipped_by_thread();
        match (self.steps, self.direction) {
            (0, Direction::Forward) => iterator.seek_to_first(),
            (0, Direction::Reverse) => iterator.seek_to_last(),
            // After the end an iterator must not be moved.
            _ if !iterator.valid() => {}
            (_, Direction::Forward) => iterator.next(),
            (_, Direction::Reverse) => iterator.prev(),
        }
        self.steps += 1;
        self.skipped_rows += rows_skipped_by_thread().saturating_sub(skipped_before);
        if iterator.valid() {
            return Ok(iterator.item());
        }
        iterator.status().map_err(|error| fault("scan rocksdb", error))?;
        Ok(None)
    }

    /// Returns the part of the range that the scan has covered, if it skipped many rows and that part has an end.
    fn skipped_range(&self) -> Option<SkippedRange> {
        if self.skipped_rows < SKIPPED_ROWS_MIN + SKIPPED_ROWS_PER_STEP * self.steps || self.iterator.status().is_err()
        {
            return None;
        }
        let from = self.range.from.as_slice();
        let to = self.range.to.as_deref();
        let position = self.iterator.key();
        let (first, last) = match self.direction {
            Direction::Forward => (from, position.or(to)?),
            Direction::Reverse => (position.unwrap_or(from), to?),
        };
        Some(SkippedRange { cf: self.cf, first: first.to_vec(), last: last.to_vec(), rows: self.skipped_rows })
    }
}

impl Drop for Scan<'_> {
    fn drop(&mut self) {
        if let Some(range) = self.skipped_range() {
            self.skipped_ranges.record(range);
        }
    }
}

/// Returns how many tombstones and hidden rows the iterators of this thread have stepped over. RocksDB counts them by
/// default, and includes the row that a step leaves.
fn rows_skipped_by_thread() -> u64 {
    thread_local! {
        static COUNTERS: PerfContext = PerfContext::default();
    }
    COUNTERS.with(|counters| {
        counters.metric(PerfMetric::InternalDeleteSkippedCount) + counters.metric(PerfMetric::InternalKeySkippedCount)
    })
}
