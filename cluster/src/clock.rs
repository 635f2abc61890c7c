//! Cluster clock: the time by which a node dates, deletes and unlocks (docs/internals/time.md). This module holds the
//! estimate that all nodes of a host share. `estimate` derives it from the clocks, `sync` asks other hosts, and
//! `checkpoint` saves it in a file.

mod checkpoint;
mod estimate;
mod sync;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use onggi_storage_engine::env::Clock;
use parking_lot::Mutex;

use crate::clock::estimate::{ClockSample, Estimate, PeerClockReading};
use crate::id::HostId;

pub use estimate::{ClockStatus, FAR_OFF_MS, TimeRange};
pub(crate) use sync::ClockSync;

/// The time estimate that the nodes of one host share. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostTime(Arc<Mutex<Option<Shared>>>);

#[derive(Debug)]
struct Shared {
    /// Running time is counted from here.
    origin: Instant,
    estimate: Estimate,
    /// When a node of this host last began to ask the others.
    polled_at: Option<Instant>,
    /// The other hosts that are up and were asked.
    asked: BTreeMap<HostId, AskedHost>,
}

#[derive(Clone, Copy, Debug)]
struct AskedHost {
    at: Instant,
    reading: Option<PeerClockReading>,
}

/// The time that the cluster agrees on. Cheap to clone. As a `Clock`, it returns the earliest possible time.
#[derive(Clone)]
pub struct ClusterClock {
    system_clock: Arc<dyn Clock>,
    host: HostTime,
}

impl ClusterClock {
    pub(crate) fn new(system_clock: Arc<dyn Clock>, host: HostTime) -> Self {
        Self { system_clock, host }
    }

    pub fn range(&self) -> TimeRange {
        self.with(|shared, now| shared.estimate.range(now))
    }

    pub fn status(&self) -> ClockStatus {
        self.with(|shared, now| shared.estimate.status(now))
    }

    /// Whether the clock of another host was far off when it last answered.
    pub(crate) fn is_far_off(&self, host: HostId) -> bool {
        self.with(|shared, _| shared.estimate.is_far_off(host))
    }

    /// Returns how far the wall clock of another host was ahead of this host's at its last answer.
    pub(crate) fn host_ahead_ms(&self, host: HostId) -> Option<i64> {
        self.with(|shared, now| Some(shared.asked.get(&host)?.reading?.wall - now.base()))
    }

    /// Accepts the operator's confirmation that this machine's clock is right. A majority of the machines still
    /// overrules it.
    pub fn confirm(&self) {
        self.with(|shared, now| shared.estimate.confirm(now));
    }

    fn with<T>(&self, work: impl FnOnce(&mut Shared, ClockSample) -> T) -> T {
        let mut shared = self.host.0.lock();
        let instant = self.system_clock.now();
        let wall_ms = signed(self.system_clock.unix_ms());
        let shared = shared.get_or_insert_with(|| Shared {
            origin: instant,
            estimate: Estimate::new(wall_ms),
            polled_at: None,
            asked: BTreeMap::new(),
        });
        let running_ms = millis(instant.saturating_duration_since(shared.origin));
        work(shared, ClockSample { running_ms, wall_ms })
    }
}

impl Clock for ClusterClock {
    fn unix_ms(&self) -> u64 {
        self.range().earliest_ms
    }

    fn now(&self) -> Instant {
        self.system_clock.now()
    }
}

/// Converts a time to `i64`, capped at the 47 bits that ids have for a time. With this limit, sums and differences of
/// times cannot overflow.
fn signed(ms: u64) -> i64 {
    ms.min(1 << 47) as i64
}

fn millis(duration: Duration) -> i64 {
    signed(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}
