//! Keeps recent requests of this process for operators: the last slow or failed ones, and all of them while somebody
//! watches.
//! Invariant: a fixed number of requests is kept, and nothing is built for a request that is not kept.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::traffic::Traffic;

const SLOW_OR_FAILED_MAX: usize = 100;
/// Denied requests are kept separately, so that strangers who try keys do not push out the slow and failed ones.
const DENIED_MAX: usize = 25;
const LIVE_MAX: usize = 1000;
/// How long all requests are recorded after the last read of the live trace.
const WATCHED_FOR: Duration = Duration::from_secs(10);
const SLOW: Duration = Duration::from_secs(1);
/// For each so many bytes of its body, a request gets one more millisecond before it counts as slow.
const BODY_BYTES_PER_MS: u64 = 1000;
const PATH_BYTES_MAX: usize = 2048;

/// A request whose response has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finished {
    /// When the request began.
    pub time_ms: u64,
    /// The ID of the machine that answered the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub host: Option<u64>,
    pub request_id: String,
    /// The API that the request was for.
    pub api: String,
    /// The name of the operation.
    pub operation: String,
    pub method: String,
    pub path: String,
    /// The HTTP status of the response.
    pub status: u16,
    #[schema(required)]
    pub error_code: Option<String>,
    #[schema(required)]
    pub user: Option<String>,
    #[schema(required)]
    pub access_key: Option<String>,
    /// The address of the client.
    pub client: String,
    pub bytes_received: u64,
    pub bytes_sent: u64,
    /// How long the request took, in milliseconds.
    pub ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LivePage {
    pub requests: Vec<Finished>,
    /// The `after` of the next call.
    pub next: u64,
    pub missed: u64,
}

pub struct Recent {
    pub traffic: Traffic,
    started: Instant,
    /// Until when all requests are recorded, in ms since `started`.
    watched_until_ms: AtomicU64,
    slow_or_failed: Mutex<VecDeque<Finished>>,
    denied: Mutex<VecDeque<Finished>>,
    /// The number of the next request, and the most recent requests.
    live: Mutex<(u64, VecDeque<Finished>)>,
}

impl Default for Recent {
    fn default() -> Self {
        let (traffic, slow_or_failed, denied, live) = Default::default();
        Self { traffic, started: Instant::now(), watched_until_ms: AtomicU64::new(0), slow_or_failed, denied, live }
    }
}

pub fn is_slow(until_response: Duration, bytes_received: u64) -> bool {
    until_response >= SLOW + Duration::from_millis(bytes_received / BODY_BYTES_PER_MS)
}

pub fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

impl Recent {
    pub fn add(&self, status: u16, is_slow: bool, finished: impl Fn() -> Finished) {
        let finished = || {
            let mut finished = finished();
            finished.path.truncate(finished.path.floor_char_boundary(PATH_BYTES_MAX));
            finished
        };
        match status {
            _ if is_slow || status >= 500 => push(&mut self.slow_or_failed.lock(), SLOW_OR_FAILED_MAX, finished()),
            403 => push(&mut self.denied.lock(), DENIED_MAX, finished()),
            _ => {}
        }
        let until_ms = self.watched_until_ms.load(Ordering::Relaxed);
        if until_ms > 0 && self.started.elapsed().as_millis() < until_ms.into() {
            let finished = finished();
            let mut live = self.live.lock();
            live.0 += 1;
            push(&mut live.1, LIVE_MAX, finished);
        }
    }

    /// Returns the recent slow, failed and denied requests.
    pub fn notable(&self) -> Vec<Finished> {
        let mut all: Vec<Finished> = self.slow_or_failed.lock().iter().cloned().collect();
        all.extend(self.denied.lock().iter().cloned());
        all
    }

    /// Begins or continues to watch, and returns the requests after `after`. Without `after`, it returns none yet.
    pub fn live(&self, after: Option<u64>) -> LivePage {
        let until_ms = (self.started.elapsed() + WATCHED_FOR).as_millis() as u64;
        self.watched_until_ms.store(until_ms, Ordering::Relaxed);
        let (next, ring) = &*self.live.lock();
        // An `after` that is greater than `next` is from before a restart.
        let new = after.map_or(0, |after| next.checked_sub(after).unwrap_or(*next));
        let kept = new.min(ring.len() as u64);
        let requests = ring.iter().skip(ring.len() - kept as usize).cloned().collect();
        LivePage { requests, next: *next, missed: new - kept }
    }
}

fn push(ring: &mut VecDeque<Finished>, capacity: usize, finished: Finished) {
    if ring.len() == capacity {
        ring.pop_front();
    }
    ring.push_back(finished);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(recent: &Recent, status: u16, times: u64) {
        (0..times).for_each(|ms| recent.add(status, false, || Finished { status, ms, ..Finished::default() }));
    }

    #[test]
    fn a_watcher_gets_each_request_once_and_the_count_of_what_did_not_fit() {
        let recent = Recent::default();
        add(&recent, 200, 5);
        let begun = recent.live(None);
        assert_eq!(begun, LivePage::default(), "nothing is kept before somebody watches");
        add(&recent, 200, 3);
        let first = recent.live(Some(begun.next));
        assert_eq!(first.requests.iter().map(|request| request.ms).collect::<Vec<_>>(), [0, 1, 2]);
        add(&recent, 200, LIVE_MAX as u64 + 7);
        let second = recent.live(Some(first.next));
        assert_eq!((second.requests.len(), second.requests[0].ms, second.missed), (LIVE_MAX, 7, 7));
        assert!(recent.live(Some(second.next)).requests.is_empty());
    }

    #[test]
    fn refusals_do_not_push_out_faults() {
        let recent = Recent::default();
        add(&recent, 500, 1);
        add(&recent, 404, 1);
        add(&recent, 403, 1000);
        let statuses: Vec<u16> = recent.notable().iter().map(|request| request.status).collect();
        assert_eq!(statuses, [&[500][..], &[403; DENIED_MAX]].concat());
    }

    #[test]
    fn a_large_body_may_take_its_time() {
        assert!(is_slow(Duration::from_secs(2), 4096) && !is_slow(Duration::from_secs(20), 64 << 20));
    }
}
