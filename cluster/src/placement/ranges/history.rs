//! What the leader remembers of a key range from one check to the next: for how long it has been busy or idle, which
//! name divides its writes, where it grows, and which moves have failed. A new leader begins without a history, which
//! delays its moves, and may let it halve a range whose names ascend.

use std::time::Duration;

use tokio::time::Instant;

use crate::metadata::bucket_range::{Edge, NameRange};
use crate::placement::ranges::growth::Growth;
use crate::placement::ranges::policy::{Measured, RangeLimits};
use crate::raft::work::SMALLER_HALF_DIVISOR;
use crate::raft::write_sample::SAMPLE_NAMES_MAX;

/// The pause after a move that changed nothing doubles this often. By default it then lasts about a day.
const DOUBLINGS_MAX: u32 = 13;

/// The number of checks for which the other ranges of a bucket are remembered.
const OTHER_RANGES_CHECKS: u32 = 60;

/// A load counts as one of writes if every so many operations include a write, because each write also causes reads.
const OPERATIONS_PER_WRITE_MAX: u128 = 8;

#[derive(Default)]
pub(super) struct History {
    /// The names of the range at the last check. Its load, growth and attempts only count while these stay the same.
    names: Option<NameRange>,
    pub(super) busy: Option<BusyPeriod>,
    pub(super) growth: Growth,
    /// Since when the range has been nearly empty and idle.
    pub(super) emptied_since: Option<Instant>,
    /// Whether the range is known to have had any entry.
    pub(super) was_used: bool,
    /// The moves that were begun since the names last changed.
    pub(super) attempts: u32,
    pub(super) next_attempt: Option<Instant>,
    /// Whether the log says that the range is too large, and that its bucket can have no further range.
    pub(super) has_warned_of_size: bool,
    /// Whether the log says that the range's move waits for the deletion of its kept parcels.
    pub(super) has_warned_of_parcels: bool,
    /// What was last read of the other ranges, and when that expires.
    other_ranges: Option<(OtherRanges, Instant)>,
}

/// What decisions need to know about the rest of the bucket.
#[derive(Clone, Copy)]
pub(super) struct OtherRanges {
    pub(super) bucket_entries: u64,
    pub(super) previous_entries: u64,
}

pub(super) struct BusyPeriod {
    pub(super) since: Instant,
    pub(super) entries_at_start: u64,
    writes: u64,
    /// The names of the sample that is being collected.
    sample: Vec<String>,
    /// The median of the last complete sample.
    median: Option<String>,
    /// Whether the last complete sample was divided by the median of the sample before it.
    is_median_stable: bool,
}

impl History {
    pub(super) fn record_check(&mut self, limits: &RangeLimits, names: &NameRange, range: &Measured, now: Instant) {
        if self.names.as_ref() != Some(names) {
            self.names = Some(names.clone());
            self.busy = None;
            self.growth = Growth::default();
            self.other_ranges = None;
            self.attempts = 0;
            self.next_attempt = None;
            self.has_warned_of_size = false;
            self.has_warned_of_parcels = false;
        }
        if !limits.is_busy(range) {
            self.busy = None;
        } else if self.busy.is_none() {
            self.busy = Some(BusyPeriod::new(range.entries, now));
        }
        self.emptied_since = limits.is_emptied(range).then(|| self.emptied_since.unwrap_or(now));
        self.was_used |= range.was_used;
    }

    /// Notes that a move has begun. If it moves any name, the next check forgets the pause.
    pub(super) fn record_attempt(&mut self, check_interval: Duration, now: Instant) {
        self.attempts = self.attempts.saturating_add(1);
        self.next_attempt = now.checked_add(check_interval.saturating_mul(1 << self.attempts.min(DOUBLINGS_MAX)));
    }

    /// Returns the edge for the next split. It alternates, because a name that is too large to move blocks one edge.
    pub(super) fn split_edge(&self) -> Edge {
        if self.attempts.is_multiple_of(2) { Edge::Upper } else { Edge::Lower }
    }

    pub(super) fn record_other_ranges(&mut self, others: OtherRanges, check_interval: Duration, now: Instant) {
        let expires_at = now.checked_add(check_interval.saturating_mul(OTHER_RANGES_CHECKS));
        self.other_ranges = expires_at.map(|expires_at| (others, expires_at));
    }

    /// Adds what was read lately of the other ranges.
    pub(super) fn with_other_ranges(&self, range: Measured, now: Instant) -> Measured {
        let others = self.other_ranges.filter(|(_, expires_at)| now < *expires_at).map(|(others, _)| others);
        Measured {
            bucket_entries: others.map_or(0, |others| others.bucket_entries).max(range.entries),
            previous_entries: others.map(|others| others.previous_entries),
            ..range
        }
    }
}

impl BusyPeriod {
    fn new(entries_at_start: u64, since: Instant) -> Self {
        Self { since, entries_at_start, writes: 0, sample: Vec::new(), median: None, is_median_stable: false }
    }

    /// Adds a number of writes, and the names of a random sample of them.
    pub(super) fn add_writes(&mut self, writes: u64, names: Vec<String>) {
        self.writes += writes;
        self.sample.extend(names);
        if self.sample.len() < SAMPLE_NAMES_MAX {
            return;
        }
        let mut sample = std::mem::take(&mut self.sample);
        sample.sort_unstable();
        let below = self.median.as_ref().map_or(0, |median| sample.partition_point(|name| name < median));
        let smaller_half = below.min(sample.len() - below);
        self.is_median_stable = smaller_half >= sample.len() / SMALLER_HALF_DIVISOR as usize;
        self.median = Some(sample.swap_remove(sample.len() / 2));
    }

    /// Returns a name that halves the writes, and is likely to keep doing so. Ascending names have none, because all
    /// later writes lie above an earlier median.
    pub(super) fn boundary(&self) -> Option<&str> {
        if self.is_median_stable { self.median.as_deref() } else { None }
    }

    /// `operations` are those of a minute.
    pub(super) fn is_mostly_writes(&self, operations: u64, now: Instant) -> bool {
        let elapsed_ms = now.duration_since(self.since).as_millis();
        u128::from(self.writes) * OPERATIONS_PER_WRITE_MAX * 60_000 >= u128::from(operations) * elapsed_ms
    }
}
