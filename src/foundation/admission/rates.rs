//! Enforces the operator's limits on requests and bytes per second, for this host (docs/reference/accounts.md). The
//! limits are stored by `metadata::rate_limit`, and `ticket` decides whom a request counts for.
//! Invariant: in any span of time, a subject gets no more than its rate allows for that span and one second.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use onggi_metadata::rate_limit::{RateLimitRecord, RateSubject};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The burst size: after a pause, the rate of this much time may be used at once.
const BURST: Duration = Duration::from_secs(1);
/// New requests are refused while transfers wait longer than this for their next piece. Their clients would time out.
const BACKLOG_MAX: Duration = Duration::from_secs(10);
/// A paced transfer proceeds in pieces of an eighth of a second, so that parallel transfers take turns and none seems
/// stalled.
const PIECES_PER_SECOND: u64 = 8;

#[derive(Default)]
pub struct Rates {
    /// Whether there is any limit. Without one, requests take no lock.
    is_in_use: AtomicBool,
    limits: Mutex<HashMap<RateSubject, Limit>>,
}

#[derive(Clone, Copy)]
struct Limit {
    requests: Option<Meter>,
    bytes: Option<Meter>,
}

/// A token bucket in the form of the generic cell rate algorithm.
#[derive(Clone, Copy)]
struct Meter {
    per_second: u64,
    /// When everything that was counted so far will have been paid for (the theoretical arrival time).
    paid_at: Instant,
}

impl Meter {
    /// Returns the meter for a new rate. A meter whose rate changes starts anew, so that raising a limit helps at once.
    fn with_rate(before: Option<Self>, per_second: Option<u64>, now: Instant) -> Option<Self> {
        let per_second = per_second?.max(1);
        Some(before.filter(|meter| meter.per_second == per_second).unwrap_or(Self { per_second, paid_at: now }))
    }

    fn cost(&self, amount: u64) -> Duration {
        Duration::from_nanos(amount.saturating_mul(1_000_000_000) / self.per_second)
    }

    /// Returns how long `amount` more would have to wait.
    fn wait_for(&self, amount: u64, now: Instant) -> Duration {
        (self.paid_at.saturating_duration_since(now) + self.cost(amount)).saturating_sub(BURST)
    }

    fn add(&mut self, amount: u64, now: Instant) {
        self.paid_at = self.paid_at.max(now) + self.cost(amount);
    }
}

impl Rates {
    /// Replaces all limits. Those that stay the same remember what was used.
    pub fn set(&self, records: Vec<RateLimitRecord>) {
        let now = Instant::now();
        let mut limits = self.limits.lock();
        let before = std::mem::take(&mut *limits);
        for RateLimitRecord { subject, requests_per_second, bytes_per_second } in records {
            let known = before.get(&subject);
            let requests = Meter::with_rate(known.and_then(|limit| limit.requests), requests_per_second, now);
            let bytes = Meter::with_rate(known.and_then(|limit| limit.bytes), bytes_per_second, now);
            limits.insert(subject, Limit { requests, bytes });
        }
        self.is_in_use.store(!limits.is_empty(), Ordering::Relaxed);
    }

    pub(super) fn is_in_use(&self) -> bool {
        self.is_in_use.load(Ordering::Relaxed)
    }

    /// Counts one request for all subjects. Returns `false`, and counts nothing, if any of them is at its limit.
    pub(super) fn admit(&self, subjects: &[RateSubject]) -> bool {
        if !self.is_in_use() {
            return true;
        }
        let now = Instant::now();
        let mut limits = self.limits.lock();
        let is_open = |limit: &Limit| {
            limit.requests.is_none_or(|meter| meter.wait_for(1, now).is_zero())
                && limit.bytes.is_none_or(|meter| meter.wait_for(0, now) <= BACKLOG_MAX)
        };
        if !subjects.iter().filter_map(|subject| limits.get(subject)).all(is_open) {
            return false;
        }
        for subject in subjects {
            if let Some(Limit { requests: Some(meter), .. }) = limits.get_mut(subject) {
                meter.add(1, now);
            }
        }
        true
    }

    /// Takes back one request that `admit` has counted.
    pub(super) fn refund(&self, subjects: &[RateSubject]) {
        let mut limits = self.limits.lock();
        for subject in subjects {
            if let Some(Limit { requests: Some(meter), .. }) = limits.get_mut(subject) {
                meter.paid_at = meter.paid_at.checked_sub(meter.cost(1)).unwrap_or(meter.paid_at);
            }
        }
    }

    /// Counts the next piece of a body of `bytes`. Returns the size of the piece, and how long it must wait.
    pub(super) fn pace(&self, subjects: &[RateSubject], bytes: usize) -> (usize, Duration) {
        let now = Instant::now();
        let mut limits = self.limits.lock();
        let meters = subjects.iter().filter_map(|subject| limits.get(subject)?.bytes);
        let piece = meters.map(|meter| meter.per_second.div_ceil(PIECES_PER_SECOND)).fold(bytes as u64, u64::min);
        let mut wait = Duration::ZERO;
        for subject in subjects {
            if let Some(Limit { bytes: Some(meter), .. }) = limits.get_mut(subject) {
                wait = wait.max(meter.wait_for(piece, now));
                meter.add(piece, now);
            }
        }
        (piece as usize, wait)
    }
}

#[cfg(test)]
mod tests {
    use onggi_metadata::id::UserId;
    use tokio::time::advance;

    use super::*;

    const ANA: &[RateSubject] = &[RateSubject::User(UserId(2))];
    const BOB: &[RateSubject] = &[RateSubject::User(UserId(3))];

    fn limit(subject: &RateSubject, requests: Option<u64>, bytes: Option<u64>) -> RateLimitRecord {
        RateLimitRecord { subject: subject.clone(), requests_per_second: requests, bytes_per_second: bytes }
    }

    fn admitted(rates: &Rates, subjects: &[RateSubject]) -> usize {
        (0..100).map(|_| usize::from(rates.admit(subjects))).sum()
    }

    #[tokio::test(start_paused = true)]
    async fn requests_get_their_rate_and_save_up_one_second() {
        let rates = Rates::default();
        rates.set(vec![limit(&ANA[0], Some(10), None)]);
        assert_eq!((admitted(&rates, ANA), admitted(&rates, BOB)), (10, 100));
        advance(Duration::from_millis(300)).await;
        rates.set(vec![limit(&ANA[0], Some(10), None)]);
        assert_eq!(admitted(&rates, ANA), 3, "reading the limits again forgives nothing");
        rates.refund(ANA);
        assert_eq!(admitted(&rates, ANA), 1);
        advance(Duration::from_secs(60)).await;
        assert_eq!(admitted(&rates, ANA), 10);
        rates.set(Vec::new());
        assert_eq!(admitted(&rates, ANA), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_its_key_refuses_costs_its_user_nothing() {
        let rates = Rates::default();
        let key = RateSubject::AccessKey("K".to_owned());
        rates.set(vec![limit(&ANA[0], Some(10), None), limit(&key, Some(2), None)]);
        assert_eq!(admitted(&rates, &[ANA[0].clone(), key]), 2);
        assert_eq!(admitted(&rates, ANA), 8);
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_wait_in_pieces_and_a_long_backlog_refuses_requests() {
        let rates = Rates::default();
        rates.set(vec![limit(&ANA[0], None, Some(8000))]);
        assert_eq!(rates.pace(BOB, 1 << 20), (1 << 20, Duration::ZERO));
        let paced: Vec<_> = (0..88).map(|_| rates.pace(ANA, 1 << 20)).collect();
        assert_eq!(paced[7], (1000, Duration::ZERO));
        assert_eq!(paced[8], (1000, Duration::from_millis(125)));
        assert_eq!(paced[87], (1000, BACKLOG_MAX));
        assert!(rates.admit(ANA));
        assert_eq!(rates.pace(ANA, 8), (8, BACKLOG_MAX + Duration::from_millis(1)));
        assert!(!rates.admit(ANA));
        rates.set(vec![limit(&ANA[0], None, Some(16_000))]);
        assert_eq!(rates.pace(ANA, 1 << 20), (2000, Duration::ZERO));
    }
}
