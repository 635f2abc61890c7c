//! Estimates from received messages whether a peer is up, and its round-trip time. `mesh` pings a silent peer.
//!
//! A peer counts as down if it does not answer or cannot be reached, and as up as soon as anything comes from it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use onggi_storage_engine::env::{Clock, SystemClock};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::id::NodeId;
use crate::peer::Payload;

/// Why a peer does not answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerError {
    pub reason: String,
    /// The peer refuses this node, because another process runs with its identity.
    pub is_already_running: bool,
}

impl PeerError {
    pub fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_already_running: false }
    }
}

pub struct PeerHealth {
    node: NodeId,
    start: Instant,
    /// When the peer was last heard, in microseconds after `start`; 0 for never.
    last_received_us: AtomicU64,
    /// When the first request was sent that the peer has not answered; 0 if there is none.
    unanswered_since_us: AtomicU64,
    measured_us: AtomicU64,
    /// The smoothed round-trip time; 0 before the first measurement.
    round_trip_us: AtomicU64,
    is_down: AtomicBool,
    /// The last reason why it does not answer.
    last_error: Mutex<PeerError>,
}

impl PeerHealth {
    pub fn new(node: NodeId) -> Self {
        let zero = || AtomicU64::new(0);
        Self {
            node,
            start: Instant::now(),
            last_received_us: zero(),
            unanswered_since_us: zero(),
            measured_us: zero(),
            round_trip_us: zero(),
            is_down: AtomicBool::new(false),
            last_error: Mutex::default(),
        }
    }

    pub fn is_up(&self) -> bool {
        !self.is_down.load(Ordering::Relaxed)
    }

    pub fn record_received(&self) {
        self.last_received_us.store(self.now_us().max(1), Ordering::Relaxed);
        self.unanswered_since_us.store(0, Ordering::Relaxed);
        if self.is_down.swap(false, Ordering::Relaxed) {
            tracing::info!(node = self.node.0, "a disk is back");
        }
    }

    pub fn last_error(&self) -> Option<PeerError> {
        (!self.is_up()).then(|| self.last_error.lock().clone())
    }

    pub fn mark_down(&self, error: PeerError) {
        self.last_error.lock().clone_from(&error);
        if !self.is_down.swap(true, Ordering::Relaxed) {
            tracing::warn!(node = self.node.0, why = error.reason, "a disk is down");
        }
    }

    /// Records that a request was sent which the peer should answer immediately.
    pub fn record_request(&self) {
        // Only the first request counts.
        let _ =
            self.unanswered_since_us.compare_exchange(0, self.now_us().max(1), Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Returns the time since the peer was last heard, or since this node began to watch it.
    pub fn since_received(&self) -> Duration {
        self.since(&self.last_received_us)
    }

    pub fn was_heard_within(&self, time: Duration) -> bool {
        self.last_received_us.load(Ordering::Relaxed) != 0 && self.since_received() < time
    }

    /// Returns for how long the oldest unanswered request has been waiting.
    pub fn silence(&self) -> Duration {
        match self.unanswered_since_us.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            sent_us => Duration::from_micros(self.now_us().saturating_sub(sent_us)),
        }
    }

    pub fn since_measured(&self) -> Duration {
        self.since(&self.measured_us)
    }

    pub fn record_round_trip(&self, round_trip: Duration) {
        self.measured_us.store(self.now_us(), Ordering::Relaxed);
        let sample = u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX).max(1);
        let before = self.round_trip_us.load(Ordering::Relaxed);
        // The new value counts for an eighth, as in TCP (RFC 6298).
        let smoothed = if before == 0 { sample } else { before - before / 8 + sample / 8 };
        self.round_trip_us.store(smoothed.max(1), Ordering::Relaxed);
    }

    pub fn round_trip(&self) -> Option<Duration> {
        let round_trip = self.round_trip_us.load(Ordering::Relaxed);
        (round_trip > 0).then(|| Duration::from_micros(round_trip))
    }

    fn since(&self, moment_us: &AtomicU64) -> Duration {
        Duration::from_micros(self.now_us().saturating_sub(moment_us.load(Ordering::Relaxed)))
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

/// Returns the answer to a ping: the current time in milliseconds since 1970. Releases up to format level 3 read it.
pub fn encode_ping_answer() -> Payload {
    vec![Bytes::copy_from_slice(&SystemClock.unix_ms().to_be_bytes())]
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::id::NodeId;
    use crate::peer::health::{PeerError, PeerHealth};

    #[tokio::test(start_paused = true)]
    async fn silence_is_counted_only_from_an_unanswered_request() {
        let health = PeerHealth::new(NodeId(2));
        let step = Duration::from_secs(3);
        tokio::time::advance(step).await;
        assert_eq!((health.since_received(), health.silence()), (step, Duration::ZERO));
        health.record_request();
        tokio::time::advance(step).await;
        health.record_request();
        assert_eq!(health.silence(), step);
        health.mark_down(PeerError::new("silent"));
        assert_eq!((health.is_up(), health.last_error()), (false, Some(PeerError::new("silent"))));
        health.record_received();
        assert_eq!((health.is_up(), health.last_error()), (true, None));
        assert_eq!((health.since_received(), health.silence()), (Duration::ZERO, Duration::ZERO));
    }

    #[test]
    fn the_round_trip_time_is_smoothed() {
        let health = PeerHealth::new(NodeId(2));
        assert_eq!(health.round_trip(), None);
        health.record_round_trip(Duration::from_micros(800));
        assert_eq!(health.round_trip(), Some(Duration::from_micros(800)));
        health.record_round_trip(Duration::from_micros(8000));
        assert_eq!(health.round_trip(), Some(Duration::from_micros(1700)));
    }
}
