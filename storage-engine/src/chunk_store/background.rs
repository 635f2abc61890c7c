//! Background work of the chunk store: garbage collection, scrubs, audits, checkpoints of the index, the check of known
//! damage after a start, and the build of the volume index. This module decides when each step runs and how fast; the
//! steps are in their own modules. Each kind of work handles its own errors, so that a failing scrub does not stop the
//! garbage collector.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use onggi_tasks::jobs::{supervise, supervise_finite};
use onggi_types::error::{ErrorKind, Result};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::chunk_store::garbage_collector::{GarbageCollector, GarbageStep, Pace};
use crate::chunk_store::scrubber::{ScrubStep, Scrubber};
use crate::chunk_store::store::{Store, on_blocking_thread};
use crate::rocks::Rocks;

/// How often the checkpoint task checks how much was appended.
const CHECKPOINT_TICK: Duration = Duration::from_secs(5);

/// After this time, the index is flushed even if little was appended.
const CHECKPOINT_AGE_MAX: Duration = Duration::from_secs(300);

/// How often the audit lists the extent directory. That is cheap, because the listing comes from the kernel's cache.
const AUDIT_TICK: Duration = Duration::from_secs(5);

/// Pause after a failed step.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// Pause after being woken by a freed blob, because deletes come in bursts.
const GARBAGE_PAUSE: Duration = Duration::from_millis(100);
const GARBAGE_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Hole punching takes at most 1/N of the time. Each round flushes the index, so a slow disk does fewer rounds.
const PUNCH_TIME_DIVISOR: u32 = 5;

/// Scans of all extent records that find nothing to do take at most 1/N of the time.
const IDLE_SCAN_TIME_DIVISOR: u32 = 100;

/// Holes are punched for dead frames after this time, however few there are.
const PUNCH_AFTER: Duration = Duration::from_secs(30);

/// Pause after a step that failed for lack of space. Space may be freed at any time.
const RETRY_WHEN_FULL: Duration = Duration::from_secs(5);

/// The factor by which compaction speeds up while it is behind.
const CATCH_UP_FACTOR: u64 = 4;

/// How often the scrubber checks whether a scrub is due.
const SCRUB_TICK: Duration = Duration::from_secs(60);

/// The factor by which a scrub slows down while repairs read from the disk: repairs are more urgent, and clients would
/// wait for both. The scrub does not stop, because moves can take weeks. It also slows down while calls wait for a hard
/// disk, since a scrub at full rate can take half of such a disk's time.
const SCRUB_SLOWDOWN: u64 = 8;

/// The rows in one step of building the volume index. Changes of the index wait while a step writes them.
const BUILD_STEP_ROWS: usize = 512;

/// The build of the volume index takes at most 1/N of the time, and pauses at least this long after each step.
const BUILD_TIME_DIVISOR: u32 = 5;
const BUILD_PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub struct Background {
    pub(super) store: Arc<Store>,
    pub(super) wake: Arc<Wake>,
    /// The database, which is scrubbed together with the extents.
    pub(super) rocks: Rocks,
}

/// Signals from `ChunkStore` to the background work.
#[derive(Default)]
pub struct Wake {
    pub garbage: Notify,
    pub scrub: Notify,
    /// Whether a repair has read from the disk since the last step of the scrub.
    pub was_read_by_repair: AtomicBool,
}

impl Background {
    /// Runs until stopped. A step in progress is finished first.
    pub async fn run(self, stop: CancellationToken) {
        tokio::join!(
            supervise("garbage collection", &stop, || self.collect_garbage(&stop)),
            supervise("scrub", &stop, || self.scrub(&stop)),
            supervise("extent audit", &stop, || self.audit(&stop)),
            supervise("index checkpoint", &stop, || self.checkpoint(&stop)),
            supervise_finite("known damage", &stop, || self.verify_suspects(&stop)),
            supervise_finite("volume index", &stop, || self.build_volume_index(&stop)),
        );
    }

    async fn collect_garbage(&self, stop: &CancellationToken) {
        let options = &self.store.options;
        let mut limit = RateLimit::new(options.garbage_bytes_per_second, Instant::now());
        let mut collector = GarbageCollector::new(self.store.clone());
        let mut punched_at = Instant::now();
        while !stop.is_cancelled() {
            if punched_at.elapsed() >= PUNCH_AFTER {
                collector.punch_all();
                punched_at = Instant::now();
            }
            let started_at = Instant::now();
            let (returned, step) = run_blocking_step(collector, GarbageCollector::step).await;
            collector = returned;
            let pause = async {
                match step {
                    Ok(GarbageStep::Moved { bytes, pace }) => {
                        let charged = match pace {
                            Pace::Usual => bytes,
                            Pace::Behind => bytes / CATCH_UP_FACTOR,
                            Pace::Urgent => 0,
                        };
                        sleep_until(limit.charge(charged, Instant::now())).await;
                    }
                    Ok(GarbageStep::Punched { has_more: true }) => {}
                    Ok(GarbageStep::Punched { has_more: false }) => {
                        sleep(
                            (started_at.elapsed() * (PUNCH_TIME_DIVISOR - 1)).clamp(GARBAGE_PAUSE, GARBAGE_PAUSE_MAX),
                        )
                        .await;
                    }
                    Ok(GarbageStep::Removed { extents }) => tracing::info!(extents, "removed dead extents"),
                    Ok(GarbageStep::Idle) => {
                        let scan_time = started_at.elapsed();
                        let _ = timeout(options.garbage_interval, self.wake.garbage.notified()).await;
                        sleep((scan_time * IDLE_SCAN_TIME_DIVISOR).clamp(GARBAGE_PAUSE, GARBAGE_PAUSE_MAX)).await;
                    }
                    // `disk::Health` reports a full disk.
                    Err(error) if error.kind == ErrorKind::Full => sleep(RETRY_WHEN_FULL).await,
                    Err(error) => {
                        tracing::warn!(%error, "garbage collection failed");
                        sleep(RETRY_AFTER).await;
                    }
                }
            };
            stop.run_until_cancelled(pause).await;
        }
    }

    async fn scrub(&self, stop: &CancellationToken) {
        let mut limit = RateLimit::new(self.store.options.scrub_bytes_per_second, Instant::now());
        let mut scrubber = loop {
            let store = self.store.clone();
            match on_blocking_thread(move || Scrubber::open(store)).await {
                Ok(scrubber) => break scrubber.with_database(self.rocks.clone()),
                Err(error) => tracing::warn!(%error, "cannot read the position of the last scrub; trying again"),
            }
            if stop.run_until_cancelled(sleep(RETRY_AFTER)).await.is_none() {
                return;
            }
        };
        while !stop.is_cancelled() {
            if !scrubber.position().running {
                let requested = timeout(SCRUB_TICK, self.wake.scrub.notified());
                let Some(requested) = stop.run_until_cancelled(requested).await else { return };
                if requested.is_err() && !self.scrub_is_due(&scrubber) {
                    continue;
                }
                self.wake.was_read_by_repair.store(false, Ordering::Relaxed);
                let (returned, result) = run_blocking_step(scrubber, Scrubber::begin).await;
                scrubber = returned;
                if let Err(error) = result {
                    tracing::warn!(%error, "could not start a scrub");
                    continue;
                }
            }
            let (returned, step) = run_blocking_step(scrubber, Scrubber::step).await;
            scrubber = returned;
            let next = match step {
                Ok(ScrubStep::Read { bytes }) => {
                    let is_in_use = self.store.options.is_rotational && self.store.poison.has_pending_calls();
                    let should_slow_down = self.wake.was_read_by_repair.swap(false, Ordering::Relaxed) || is_in_use;
                    limit.charge(if should_slow_down { bytes * SCRUB_SLOWDOWN } else { bytes }, Instant::now())
                }
                Ok(ScrubStep::Finished) => {
                    tracing::info!(status = ?self.store.status().scrub, "scrub finished");
                    Instant::now()
                }
                Err(error) => {
                    tracing::warn!(%error, "scrub failed");
                    Instant::now() + RETRY_AFTER
                }
            };
            stop.run_until_cancelled(sleep_until(next)).await;
        }
    }

    fn scrub_is_due(&self, scrubber: &Scrubber) -> bool {
        let interval_ms = u64::try_from(self.store.options.scrub_interval.as_millis()).unwrap_or(u64::MAX);
        let now_ms = self.store.environment.clock.unix_ms();
        // A scrub that a wrong clock dated in the future must not put off the next one.
        now_ms.abs_diff(scrubber.position().idle_since_ms()) >= interval_ms
    }

    /// Reads the chunks that were damaged before the start, at the rate of a scrub, and then ends.
    async fn verify_suspects(&self, stop: &CancellationToken) {
        let mut limit = RateLimit::new(self.store.options.scrub_bytes_per_second, Instant::now());
        for chunk in self.store.quarantine.suspects() {
            let store = self.store.clone();
            let next = match on_blocking_thread(move || store.verify_suspect(chunk)).await {
                Ok(bytes) => limit.charge(bytes, Instant::now()),
                // The chunk stays a suspect for the next start.
                Err(error) => {
                    tracing::warn!(?chunk, %error, "could not check a chunk that was damaged");
                    Instant::now() + RETRY_AFTER
                }
            };
            if stop.run_until_cancelled(sleep_until(next)).await.is_none() {
                return;
            }
        }
    }

    async fn audit(&self, stop: &CancellationToken) {
        for (extent, _) in self.store.index.records() {
            let store = self.store.clone();
            if stop.is_cancelled() || on_blocking_thread(move || store.check_access(extent)).await.is_err() {
                break;
            }
        }
        while stop.run_until_cancelled(sleep(AUDIT_TICK)).await.is_some() {
            let store = self.store.clone();
            // `disk::Health` reports a disk that is gone.
            if let Err(error) = on_blocking_thread(move || store.find_removed_extents()).await {
                tracing::debug!(%error, "could not look for removed extents");
            }
        }
    }

    /// Builds the volume index if an earlier release has had the disk, and then ends.
    async fn build_volume_index(&self, stop: &CancellationToken) {
        while !stop.is_cancelled() && !self.store.index.has_volume_index() {
            let started_at = Instant::now();
            let store = self.store.clone();
            let step = move || {
                store.poison.check()?;
                // The reserve is for deletes, and lists also work without the volume index.
                store.check_space(0, store.options.reserve_bytes)?;
                store.index.build_volume_index(BUILD_STEP_ROWS)
            };
            // A read-only database would keep all the new rows in memory.
            let result = if self.rocks.is_degraded() { None } else { Some(on_blocking_thread(step).await) };
            let pause = match result {
                Some(Ok(true)) => {
                    tracing::info!("built the volume index");
                    return;
                }
                Some(Ok(false)) => BUILD_PAUSE.max(started_at.elapsed() * (BUILD_TIME_DIVISOR - 1)),
                Some(Err(error)) if error.kind != ErrorKind::Full => {
                    tracing::warn!(%error, "could not build the volume index; trying again");
                    RETRY_AFTER
                }
                // `disk::Health` reports a full disk.
                Some(Err(_)) | None => RETRY_WHEN_FULL,
            };
            stop.run_until_cancelled(sleep(pause)).await;
        }
    }

    /// Flushes the index regularly, so that a restart has little to scan, and soon after damage was found.
    async fn checkpoint(&self, stop: &CancellationToken) {
        let mut flushed_bytes = 0;
        let mut flushed_at = Instant::now();
        let mut flushed_damage = Vec::new();
        while stop.run_until_cancelled(sleep(CHECKPOINT_TICK)).await.is_some() {
            let appended_bytes = self.store.counters.appended_bytes.get();
            let unflushed_bytes = appended_bytes - flushed_bytes;
            let is_overdue = unflushed_bytes > 0 && flushed_at.elapsed() >= CHECKPOINT_AGE_MAX;
            let damage = self.store.quarantine.list();
            if unflushed_bytes < self.store.options.checkpoint_bytes && !is_overdue && damage == flushed_damage {
                continue;
            }
            let store = self.store.clone();
            match on_blocking_thread(move || store.flush_index()).await {
                Ok(()) => {
                    flushed_bytes = appended_bytes;
                    flushed_at = Instant::now();
                    flushed_damage = damage;
                }
                // `disk::Health` reports a full disk. The next tick tries again.
                Err(error) if error.kind == ErrorKind::Full => {}
                Err(error) => tracing::warn!(%error, "could not flush the chunk index"),
            }
        }
    }
}

/// Runs one step on a blocking thread, and returns the worker with the result.
async fn run_blocking_step<W: Send + 'static, T: Send + 'static>(
    mut worker: W,
    step: impl FnOnce(&mut W) -> Result<T> + Send + 'static,
) -> (W, Result<T>) {
    on_blocking_thread(move || {
        let result = step(&mut worker);
        (worker, result)
    })
    .await
}

// Rate limit: calculates how long background work must wait after each piece, to stay within an average rate.

pub struct RateLimit {
    bytes_per_second: u64,
    free_at: Instant,
}

impl RateLimit {
    pub fn new(bytes_per_second: u64, now: Instant) -> Self {
        assert!(bytes_per_second > 0, "a rate of 0 would wait for ever");
        Self { bytes_per_second, free_at: now }
    }

    /// Sets the rate for work that is charged from now on.
    pub fn set_rate(&mut self, bytes_per_second: u64) {
        *self = Self::new(bytes_per_second, self.free_at);
    }

    /// Charges work that was done and returns when the next piece may begin. Idle time is not saved up.
    pub fn charge(&mut self, bytes: u64, now: Instant) -> Instant {
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(self.bytes_per_second);
        let cost = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        self.free_at = self.free_at.max(now) + cost;
        self.free_at
    }

    /// Like `charge`, but the work waits no longer than until `latest`. The time that it does not wait is forgiven, so
    /// that later work does not have to wait for it either.
    pub fn charge_until(&mut self, bytes: u64, now: Instant, latest: Instant) -> Instant {
        let before = self.free_at;
        let free_at = self.charge(bytes, now).min(latest.max(now));
        self.free_at = free_at.max(before);
        free_at
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use crate::chunk_store::background::RateLimit;

    #[test]
    fn work_is_spread_over_time_and_idleness_is_not_saved() {
        let start = Instant::now();
        let mut limit = RateLimit::new(1000, start);
        assert_eq!(limit.charge(500, start) - start, Duration::from_millis(500));
        assert_eq!(limit.charge(500, start) - start, Duration::from_secs(1));
        let later = start + Duration::from_secs(60);
        assert_eq!(limit.charge(1000, later) - start, Duration::from_secs(61));
    }

    #[test]
    fn work_with_a_deadline_proceeds_and_delays_no_other_work() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut limit = RateLimit::new(1000, start);
        assert_eq!(limit.charge_until(500, start, at(2000)), at(500), "there is time");
        assert_eq!(limit.charge_until(5000, start, at(2000)), at(2000));
        assert_eq!(limit.charge_until(5000, start, at(1000)), at(1000), "it does not wait for those before it");
        assert_eq!(limit.charge_until(5000, at(1500), at(1000)), at(1500), "late already");
        assert_eq!(limit.charge(1000, start), at(3000));
    }
}
