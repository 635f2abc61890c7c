//! Traffic of this process in the last day: requests, errors and bytes in intervals of five minutes.
//! Invariant: it is kept in memory, and its size is fixed. A request only adds to counters; the first one of an interval
//! also takes a lock.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::recent::unix_ms;

pub const INTERVAL_MS: u64 = 5 * 60 * 1000;
const KEPT_MS: u64 = 24 * 60 * 60 * 1000;

/// The requests that ended in one interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Interval {
    /// When the interval begins. It is a multiple of the interval's length, so that the intervals of all machines line
    /// up.
    pub start_ms: u64,
    /// The number of requests.
    pub requests: u64,
    /// The number of responses with status 4xx. A client that disconnects (status 499) is not counted.
    pub client_errors: u64,
    /// The number of responses with status 5xx.
    pub server_errors: u64,
    pub bytes_received: u64,
    pub bytes_sent: u64,
}

/// Intervals by their start.
#[derive(Default)]
pub struct Intervals(BTreeMap<u64, Interval>);

impl Intervals {
    pub fn add(&mut self, more: Interval) {
        let sum = self.0.entry(more.start_ms).or_default();
        sum.start_ms = more.start_ms;
        sum.requests += more.requests;
        sum.client_errors += more.client_errors;
        sum.server_errors += more.server_errors;
        sum.bytes_received += more.bytes_received;
        sum.bytes_sent += more.bytes_sent;
    }

    /// Returns the intervals that have requests, oldest first.
    pub fn to_vec(&self) -> Vec<Interval> {
        self.0.values().filter(|interval| interval.requests > 0).copied().collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastDay {
    /// When the process began to count.
    pub since_ms: u64,
    pub intervals: Vec<Interval>,
}

pub struct Traffic {
    since_ms: u64,
    open: Counters,
    closed: Mutex<Intervals>,
}

/// The interval that is being counted.
#[derive(Default)]
struct Counters {
    start_ms: AtomicU64,
    requests: AtomicU64,
    client_errors: AtomicU64,
    server_errors: AtomicU64,
    bytes_received: AtomicU64,
    bytes_sent: AtomicU64,
}

impl Default for Traffic {
    fn default() -> Self {
        Self { since_ms: unix_ms(SystemTime::now()), open: Counters::default(), closed: Mutex::default() }
    }
}

impl Traffic {
    pub fn count(&self, now_ms: u64, status: u16, bytes_received: u64, bytes_sent: u64) {
        let open = &self.open;
        if open.start_ms.load(Ordering::Relaxed) != start_of(now_ms) {
            self.close(&mut self.closed.lock(), now_ms);
        }
        open.requests.fetch_add(1, Ordering::Relaxed);
        open.bytes_received.fetch_add(bytes_received, Ordering::Relaxed);
        open.bytes_sent.fetch_add(bytes_sent, Ordering::Relaxed);
        let errors = match status {
            400..=498 => &open.client_errors,
            500.. => &open.server_errors,
            _ => return,
        };
        errors.fetch_add(1, Ordering::Relaxed);
    }

    pub fn last_day(&self, now_ms: u64) -> LastDay {
        let mut closed = self.closed.lock();
        self.close(&mut closed, now_ms);
        LastDay { since_ms: self.since_ms, intervals: closed.to_vec() }
    }

    /// Moves the counters to their interval. A request that is counted meanwhile may end up in the next one.
    fn close(&self, closed: &mut Intervals, now_ms: u64) {
        let open = &self.open;
        let now_start_ms = start_of(now_ms);
        let take = |counter: &AtomicU64| counter.swap(0, Ordering::Relaxed);
        closed.add(Interval {
            requests: take(&open.requests),
            client_errors: take(&open.client_errors),
            server_errors: take(&open.server_errors),
            bytes_received: take(&open.bytes_received),
            bytes_sent: take(&open.bytes_sent),
            start_ms: open.start_ms.swap(now_start_ms, Ordering::Relaxed),
        });
        // Drop intervals that are too far away in either direction, because the clock may be set back.
        closed.0.retain(|start_ms, _| start_ms.abs_diff(now_start_ms) < KEPT_MS);
    }
}

fn start_of(time_ms: u64) -> u64 {
    time_ms - time_ms % INTERVAL_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON_MS: u64 = 20_000 * KEPT_MS + KEPT_MS / 2;

    #[test]
    fn requests_are_counted_in_the_interval_in_which_they_end() {
        let traffic = Traffic::default();
        for status in [200, 304, 404, 499, 503] {
            traffic.count(NOON_MS + 1, status, 10, 1);
        }
        let later_ms = NOON_MS + 3 * INTERVAL_MS;
        traffic.count(later_ms, 200, 0, 7);
        traffic.last_day(later_ms);
        traffic.count(later_ms + INTERVAL_MS - 1, 200, 0, 7);
        let first = Interval {
            start_ms: NOON_MS,
            requests: 5,
            client_errors: 1,
            server_errors: 1,
            bytes_received: 50,
            bytes_sent: 5,
        };
        let second = Interval { start_ms: later_ms, requests: 2, bytes_sent: 14, ..Interval::default() };
        assert_eq!(traffic.last_day(later_ms + 2 * INTERVAL_MS).intervals, [first, second]);
    }

    #[test]
    fn one_day_is_kept_wherever_the_clock_goes() {
        let traffic = Traffic::default();
        let last_ms = NOON_MS + 3 * KEPT_MS;
        for now_ms in (NOON_MS..=last_ms).step_by(INTERVAL_MS as usize) {
            traffic.count(now_ms, 200, 0, 0);
        }
        let kept = traffic.last_day(last_ms).intervals;
        assert_eq!((kept.len(), kept[0].start_ms), (288, last_ms - KEPT_MS + INTERVAL_MS));
        traffic.count(NOON_MS, 200, 0, 0);
        assert_eq!(traffic.last_day(NOON_MS).intervals.len(), 1);
        assert!(traffic.last_day(last_ms).intervals.is_empty());
    }
}
