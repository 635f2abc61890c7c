//! Poison: marks a disk as failed after a write or sync that failed or hangs. All stores on the disk share it.
//!
//! Invariant: once set, it stays until the engine is dropped. After a failed fsync, the kernel may have dropped the
//! dirty pages and report success the next time, so only the operator's restart may open the disk again. There are
//! exceptions: exhausted process resources, a lack of space and damage in the database are not faults of the disk
//! (`is_recoverable`), and a hang loses no page.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use onggi_types::error::{DiskFault, Error, ErrorKind, Result};
use tokio_util::sync::CancellationToken;

use crate::disk::calls::{Activity, InFlightCalls, IoGuard};
use crate::disk::health::REFRESH_INTERVAL;
use crate::disk::threads::{DiskThreadLimits, DiskThreadPermit, DiskWorkKind};

/// A write or sync counts as hung after this many intervals. Intervals are counted instead of measuring time, because
/// time also passes while the process is suspended.
const INTERVALS_MAX: u32 = 30;

#[derive(Clone, Default)]
pub struct Poison {
    inner: Arc<PoisonState>,
}

#[derive(Default)]
struct PoisonState {
    cause: OnceLock<Error>,
    has_cause: CancellationToken,
    /// Set by any cause that is a fault of the disk itself, even if it was not the first cause.
    is_fault_of_disk: AtomicBool,
    damage: OnceLock<Error>,
    /// Set by any cause that is a fault of the disk itself, except for a hang.
    has_error: AtomicBool,
    calls: InFlightCalls,
    threads: DiskThreadLimits,
    hung: CancellationToken,
}

impl Poison {
    /// Fails if the disk is poisoned. Must be called before every write, and again before a write is acknowledged.
    pub fn check(&self) -> Result<()> {
        match self.inner.cause.get() {
            None => Ok(()),
            Some(cause) => Err(Error::new(ErrorKind::DiskFailed, "disk failed earlier").with_source(cause.clone())),
        }
    }

    /// Poisons the disk, and returns the error to be passed on. Only the first cause is kept and logged.
    pub fn set(&self, cause: Error) -> Error {
        let is_recoverable = match cause.fault() {
            Some(DiskFault::Shortage | DiskFault::NoSpace) => true,
            Some(DiskFault::DamagedDatabase) => cause.kind == ErrorKind::Corrupt,
            Some(DiskFault::Hang | DiskFault::Locked) | None => false,
        };
        self.inner.is_fault_of_disk.fetch_or(!is_recoverable, Ordering::SeqCst);
        self.inner.has_error.fetch_or(!is_recoverable && cause.fault() != Some(DiskFault::Hang), Ordering::SeqCst);
        if self.inner.cause.set(cause.clone()).is_ok() {
            if is_recoverable {
                tracing::warn!(error = %cause, "the disk takes no writes until it is opened again")
            } else {
                tracing::error!(error = %cause, "a disk failed and takes no more writes")
            }
            self.inner.has_cause.cancel();
        }
        cause
    }

    /// Returns `false` once the disk itself has failed. Until then, it may be closed and opened again.
    pub fn is_recoverable(&self) -> bool {
        !self.inner.is_fault_of_disk.load(Ordering::SeqCst)
    }

    /// Records damage in the database. Writes continue, because the disk may have the only copy of the remaining data.
    pub(crate) fn note_damage(&self, damage: &Error) {
        if self.inner.damage.set(damage.clone()).is_ok() {
            tracing::error!(error = %damage, "a database is damaged");
        }
    }

    /// Records that the database has permanently lost records because of `cause`. Returns the error to be passed on.
    pub fn note_lost_records(&self, cause: Error) -> Error {
        let damage = Error::damaged_database(ErrorKind::Corrupt, cause);
        self.note_damage(&damage);
        damage
    }

    /// Returns the first damage that was found in the database.
    pub fn damage(&self) -> Option<&Error> {
        self.inner.damage.get()
    }

    /// Waits until the disk is poisoned.
    pub async fn wait(&self) {
        self.inner.has_cause.cancelled().await;
    }

    pub fn cause(&self) -> Option<&Error> {
        self.inner.cause.get()
    }

    /// Returns the fault of the first cause.
    pub fn fault(&self) -> Option<DiskFault> {
        self.cause().and_then(Error::fault)
    }

    /// Returns a guard that must be held during each write and sync that a caller waits for. The disk is marked failed
    /// if a guard is held too long.
    pub fn track_write(&self) -> IoGuard<'_> {
        self.inner.calls.begin(true)
    }

    /// Returns a guard that tracks a read. Unlike a write, a read has no timeout.
    pub fn track_read(&self) -> IoGuard<'_> {
        self.inner.calls.begin(false)
    }

    /// Waits for a permit to use one more blocking thread for this kind of work on this disk.
    pub async fn acquire_thread(&self, work: DiskWorkKind) -> DiskThreadPermit {
        self.inner.threads.acquire(work).await
    }

    /// Returns what the disk did since the last call. Only one task may call this, at regular intervals.
    pub fn sample(&self) -> Activity {
        self.inner.calls.sample()
    }

    /// Returns how long the oldest write or sync has been waiting. Always 0 if there are no other disks.
    pub fn write_wait(&self) -> Duration {
        REFRESH_INTERVAL * self.inner.calls.intervals_waited()
    }

    pub fn has_pending_calls(&self) -> bool {
        self.inner.calls.are_pending()
    }

    /// Returns whether the disk has failed by a hang, and no write or sync has returned an error. It may then be opened
    /// again.
    pub fn has_only_hung(&self) -> bool {
        self.fault() == Some(DiskFault::Hang) && !self.inner.has_error.load(Ordering::SeqCst)
    }

    pub(super) fn count_interval(&self) {
        if self.inner.calls.count_interval() > INTERVALS_MAX && !self.is_hung() {
            if self.cause().is_none() {
                let context = format!("the disk has not ended a write or sync for {INTERVALS_MAX} seconds");
                self.set(Error::new(ErrorKind::DiskFailed, context).with_fault(DiskFault::Hang));
            }
            self.inner.hung.cancel();
        }
    }

    /// Returns whether the disk hangs. Threads may then be blocked for ever, so nothing may wait for them.
    pub fn is_hung(&self) -> bool {
        self.inner.hung.is_cancelled()
    }

    /// Returns the result of `work`, or an error once the disk hangs.
    pub async fn unless_it_hangs<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.inner.hung.cancelled() => {}
            done = work => return done,
        }
        self.check()?;
        Err(Error::new(ErrorKind::DiskFailed, "the disk does not answer"))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use onggi_types::error::{Error, ErrorKind};

    use crate::disk::Poison;

    fn has_failed(poison: &Poison) -> bool {
        pin!(poison.wait()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn a_sync_that_fails_after_a_shortage_is_not_forgotten() {
        let poison = Poison::default();
        poison.set(Error::new(ErrorKind::Exhausted, "create log"));
        assert!(poison.check().is_err() && poison.is_recoverable());
        poison.set(Error::new(ErrorKind::DiskFailed, "sync extent"));
        assert!(!poison.is_recoverable());
    }

    #[test]
    fn the_first_cause_stays_and_every_clone_sees_it() {
        let poison = Poison::default();
        let other = poison.clone();
        assert!(other.check().is_ok() && !has_failed(&other));
        poison.set(Error::new(ErrorKind::DiskFailed, "sync log"));
        poison.set(Error::new(ErrorKind::DiskFailed, "sync extent"));
        assert!(has_failed(&other));
        let error = other.check().expect_err("poisoned");
        assert_eq!((error.kind, error.to_string()), (ErrorKind::DiskFailed, "disk failed earlier: sync log".into()));
    }
}
