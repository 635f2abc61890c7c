//! Decides how long a destination that accepts nothing is left alone, and how often a version is tried. All of this state
//! may be lost at any time, and attempts are then made sooner.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::sender::{Bucket, BucketDestination};

const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The longest pause for a destination that answers but accepts nothing. A destination that does not answer is probed
/// continually (`needs_probe`).
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// How often a version that cannot be read, or does not arrive intact, is tried before it is given up.
const ATTEMPTS_MAX: u32 = 10;

/// Failing versions that are remembered. If there are more, the others are given up immediately.
const REMEMBERED_MAX: usize = 10_000;

/// The pauses of destinations, and the failed attempts of versions. Cheap to clone.
#[derive(Clone)]
pub struct Backoff {
    inner: Arc<Mutex<BackoffState>>,
    pause_max: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { inner: Arc::default(), pause_max: PAUSE_MAX }
    }
}

#[derive(Default)]
struct BackoffState {
    pauses: HashMap<BucketDestination, Pause>,
    attempts: BTreeMap<(BucketDestination, u64), u32>,
}

struct Pause {
    until: Instant,
    length: Duration,
    /// Whether the region has answered since the pause began. `None` if it was not probed yet.
    is_reachable: Option<bool>,
}

impl Backoff {
    /// Returns a backoff whose pauses do not grow.
    #[cfg(test)]
    pub fn constant() -> Self {
        Self { pause_max: PAUSE_MIN, ..Self::default() }
    }

    pub fn is_due(&self, destination_key: BucketDestination) -> bool {
        self.with(|inner| inner.pauses.get(&destination_key).is_none_or(|pause| pause.until <= Instant::now()))
    }

    /// Starts a pause after a refusal. Pauses grow until the destination accepts something. Several calls that fail
    /// together count once.
    pub fn pause(&self, destination_key: BucketDestination) {
        if !self.is_due(destination_key) {
            return;
        }
        self.with(|inner| {
            let length =
                inner.pauses.get(&destination_key).map_or(PAUSE_MIN, |pause| (pause.length * 2).min(self.pause_max));
            inner.pauses.insert(destination_key, Pause { until: Instant::now() + length, length, is_reachable: None });
        });
    }

    /// Returns whether to probe if the region answers, before any data is read for it. This happens once in each pause,
    /// and continually while the region does not answer.
    pub fn needs_probe(&self, destination_key: BucketDestination) -> bool {
        self.with(|inner| inner.pauses.get(&destination_key).is_some_and(|pause| pause.is_reachable != Some(true)))
    }

    /// Records whether the region answers. If it does so again after a silence, the pause ends, and it gets what it
    /// missed.
    pub fn record_probe(&self, destination_key: BucketDestination, is_reachable: bool) {
        self.with(|inner| {
            let Some(pause) = inner.pauses.get_mut(&destination_key) else { return };
            let was_unreachable = pause.is_reachable.replace(is_reachable) == Some(false);
            if was_unreachable && is_reachable {
                inner.pauses.remove(&destination_key);
            }
        });
    }

    pub fn reset(&self, destination_key: BucketDestination) {
        self.with(|inner| inner.pauses.remove(&destination_key));
    }

    /// Records a failure whose cause is the version itself. Returns `true` if this was the last attempt.
    pub fn record_failure(&self, destination_key: BucketDestination, clock: u64) -> bool {
        self.with(|inner| {
            if inner.attempts.len() >= REMEMBERED_MAX && !inner.attempts.contains_key(&(destination_key, clock)) {
                return true;
            }
            let attempts = inner.attempts.entry((destination_key, clock)).or_default();
            *attempts += 1;
            let was_last = *attempts >= ATTEMPTS_MAX;
            if was_last {
                inner.attempts.remove(&(destination_key, clock));
            }
            was_last
        })
    }

    /// Forgets the attempts for rows that are settled.
    pub fn forget(&self, destination_key: BucketDestination, clocks: impl Iterator<Item = u64>) {
        self.with(|inner| {
            if !inner.attempts.is_empty() {
                clocks.for_each(|clock| _ = inner.attempts.remove(&(destination_key, clock)));
            }
        });
    }

    /// Forgets the attempts for all rows of a destination.
    pub fn forget_all(&self, destination_key: BucketDestination) {
        let rows = (destination_key, 0)..=(destination_key, u64::MAX);
        self.with(|inner| {
            while let Some(row) = inner.attempts.range(rows.clone()).next().map(|(row, _)| *row) {
                inner.attempts.remove(&row);
            }
        });
    }

    pub fn keep_only(&self, buckets: &HashSet<Bucket>) {
        self.with(|inner| {
            inner.pauses.retain(|(bucket, _), _| buckets.contains(bucket));
            inner.attempts.retain(|((bucket, _), _), _| buckets.contains(bucket));
        });
    }

    fn with<T>(&self, change: impl FnOnce(&mut BackoffState) -> T) -> T {
        change(&mut self.inner.lock())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use crate::sender::backoff::{ATTEMPTS_MAX, Backoff, PAUSE_MIN};
    use onggi_metadata::id::{BucketId, UserId};
    use onggi_metadata::replication::DestinationId;

    #[tokio::test(start_paused = true)]
    async fn the_backoff_grows_to_its_limit_and_ends_with_a_success() {
        let backoff = Backoff::default();
        let destination_key = ((UserId(1), BucketId(1)), DestinationId(1));
        let mut lengths = Vec::new();
        for _ in 0..6 {
            backoff.pause(destination_key);
            backoff.pause(destination_key);
            let begun = Instant::now();
            while !backoff.is_due(destination_key) {
                tokio::time::advance(Duration::from_secs(1)).await;
            }
            lengths.push(begun.elapsed().as_secs());
        }
        assert_eq!(lengths, [1, 2, 4, 8, 15, 15]);
        backoff.pause(destination_key);
        backoff.reset(destination_key);
        assert!(backoff.is_due(destination_key));
    }

    #[tokio::test(start_paused = true)]
    async fn the_backoff_ends_when_a_region_is_back() {
        let backoff = Backoff::default();
        let destination_key = ((UserId(1), BucketId(1)), DestinationId(1));
        assert!(!backoff.needs_probe(destination_key));
        backoff.pause(destination_key);
        backoff.record_probe(destination_key, true);
        assert!(
            !backoff.needs_probe(destination_key) && !backoff.is_due(destination_key),
            "it answers, but accepts nothing"
        );
        tokio::time::advance(PAUSE_MIN).await;
        backoff.pause(destination_key);
        for _ in 0..3 {
            assert!(backoff.needs_probe(destination_key));
            backoff.record_probe(destination_key, false);
        }
        assert!(!backoff.is_due(destination_key));
        backoff.record_probe(destination_key, true);
        assert!(backoff.is_due(destination_key));
    }

    #[test]
    fn a_version_is_given_up_after_its_last_attempt_and_another_one_is_not() {
        let backoff = Backoff::default();
        let destination_key = ((UserId(1), BucketId(1)), DestinationId(1));
        let given_up: Vec<bool> = (0..ATTEMPTS_MAX).map(|_| backoff.record_failure(destination_key, 7)).collect();
        assert_eq!(given_up.iter().position(|given_up| *given_up), Some(ATTEMPTS_MAX as usize - 1));
        assert!(!backoff.record_failure(destination_key, 8));
    }
}
