//! The clock of a simulated node. It shows the simulation's time, with an error that the simulation sets.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use onggi_storage_engine::env::Clock;

/// The start of every simulation, in Unix milliseconds.
pub const BEGIN_MS: u64 = 1_790_000_000_000;

pub struct SimulatedClock {
    started_at: tokio::time::Instant,
    offset_ms: AtomicI64,
}

impl SimulatedClock {
    pub fn new(started_at: tokio::time::Instant) -> Self {
        Self { started_at, offset_ms: AtomicI64::new(0) }
    }

    /// Makes the wall clock jump. Monotonic time is not affected.
    pub fn jump(&self, offset_ms: i64) {
        self.offset_ms.store(offset_ms, Ordering::Relaxed);
    }
}

impl Clock for SimulatedClock {
    fn unix_ms(&self) -> u64 {
        let elapsed: Duration = self.started_at.elapsed();
        (BEGIN_MS + elapsed.as_millis() as u64).saturating_add_signed(self.offset_ms.load(Ordering::Relaxed))
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into_std()
    }
}
