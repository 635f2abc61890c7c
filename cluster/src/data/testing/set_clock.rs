//! A clock that only advances when a test says so.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use onggi_storage_engine::env::Clock;

pub struct SetClock {
    started_at: Instant,
    elapsed_ms: AtomicU64,
    wall_ms: AtomicU64,
}

impl SetClock {
    pub fn new() -> Arc<Self> {
        Arc::new(Self { started_at: Instant::now(), elapsed_ms: AtomicU64::new(0), wall_ms: AtomicU64::new(1_000_000) })
    }

    pub fn advance(&self, time: Duration) {
        self.elapsed_ms.fetch_add(time.as_millis() as u64, Ordering::Relaxed);
        self.jump(time);
    }

    /// Changes only the wall clock.
    pub fn jump(&self, time: Duration) {
        self.wall_ms.fetch_add(time.as_millis() as u64, Ordering::Relaxed);
    }

    pub fn elapsed(&self) -> Duration {
        Duration::from_millis(self.elapsed_ms.load(Ordering::Relaxed))
    }
}

impl Clock for SetClock {
    fn unix_ms(&self) -> u64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    fn now(&self) -> Instant {
        self.started_at + self.elapsed()
    }
}
