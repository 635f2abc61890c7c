//! Health: whether a disk can be written to. A failed disk stays so until it is opened again (`Poison`), and a full one recovers
//! by itself.
//! Owns: the last known free space, and how much of it is reserved for which writes.
//! Invariant: because of the reserves, RocksDB and the extents never hit a full disk in the middle of a write. The
//! outcome of such a write would be unknown, which poisons the disk.

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::disk::NAME;
use crate::disk::calls::{Activity, Calls, Pending};
use crate::disk::threads::{Threads, Turn, Work};
use crate::env::{Clock, FileSystem, OpenMode, Task, spawn_blocking};
use crate::error::{Context, DATABASE_DAMAGED, Error, ErrorKind, Result, names_damaged_database};

/// How often the free space is measured. The logs can grow by only a fraction of the reserves in that time, and extents
/// measure it themselves before they grow.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// A write or sync that the disk has not ended after so many intervals never will. They are counted, because time also
/// passes while the process is suspended.
const INTERVALS_MAX: u32 = 30;

const HANG: &str = "the disk has not ended a write or sync";

/// The file that exists during a probe.
const PROBE: &str = "probe";

/// With fewer free inodes, a disk takes no objects. The rest is for the files of RocksDB.
const INODES_MIN: u64 = 256;

/// `EIO`.
const INPUT_OUTPUT_ERROR: i32 = 5;

/// Free space that is reserved.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reserve {
    /// With less free space, the disk takes nothing that adds bytes: objects, parts, chunks.
    pub store_bytes: u64,
    /// With less free space, the disk takes no changes at all. The space between the two limits is for deletes, their
    /// log entries and compactions. The rest is for work that was accepted before, and for memtables that are flushed.
    pub change_bytes: u64,
    /// With less free space, the disk does not even take votes, because a write that hits a full disk would stop every
    /// group of the node.
    pub vote_bytes: u64,
}

impl Default for Reserve {
    fn default() -> Self {
        // The write-ahead log (256 MiB at most), two flushes of memtables and a compaction must fit.
        Self { store_bytes: 1 << 30, change_bytes: 512 << 20, vote_bytes: 32 << 20 }
    }
}

/// The purpose of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteFor {
    /// Adds bytes of users: a PUT or a part whose bytes come to this disk.
    Storing,
    /// References bytes that are stored already, or on other disks.
    Naming,
    /// Deletes, settings and internal records. They must work on a full disk, or it would stay full.
    Changing,
    /// Votes and other writes that decide who leads. A cluster whose disks are all full must still elect leaders to
    /// read from.
    Voting,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthStatus {
    pub free_bytes: u64,
    /// The part of it that objects can use.
    pub available_bytes: u64,
    /// Size of the file system.
    pub total_bytes: u64,
    pub takes_objects: bool,
    pub takes_changes: bool,
    pub lacks_inodes: bool,
    /// Why the disk takes no writes, if it has failed.
    pub failed: Option<String>,
}

pub struct Health {
    poison: Poison,
    fs: Arc<dyn FileSystem>,
    directory: PathBuf,
    reserve: Reserve,
    free_bytes: AtomicU64,
    total_bytes: AtomicU64,
    lacks_inodes: AtomicBool,
    said_full: AtomicBool,
    has_others: AtomicBool,
    /// Size of the largest write that was refused for lack of space. Reset once there is space for it.
    refused_bytes: AtomicU64,
    /// The most that `check_space` has refused since this was last taken.
    refused_snapshot_bytes: AtomicU64,
}

impl Health {
    pub(crate) fn new(fs: Arc<dyn FileSystem>, directory: PathBuf, reserve: Reserve) -> Result<Self> {
        let health = Self {
            poison: Poison::default(),
            fs,
            directory,
            reserve,
            free_bytes: AtomicU64::new(0),
            total_bytes: AtomicU64::new(0),
            lacks_inodes: AtomicBool::new(false),
            said_full: AtomicBool::new(false),
            has_others: AtomicBool::new(false),
            refused_bytes: AtomicU64::new(0),
            refused_snapshot_bytes: AtomicU64::new(0),
        };
        health.refresh()?;
        Ok(health)
    }

    pub(crate) fn reserve(&self) -> &Reserve {
        &self.reserve
    }

    pub fn poison(&self) -> &Poison {
        &self.poison
    }

    pub fn admit(&self, write: WriteFor) -> Result<()> {
        self.poison.check()?;
        let free = self.free_bytes.load(Ordering::Relaxed);
        let reserve = self.reserve_for(write);
        if free < reserve {
            let context = format!("the disk is full: {free} bytes are free, and {reserve} are reserved");
            return Err(Error::new(ErrorKind::Full, context));
        }
        if write == WriteFor::Storing && self.lacks_inodes.load(Ordering::Relaxed) {
            return Err(Error::new(ErrorKind::Full, "the disk is full: it has hardly any free inodes"));
        }
        Ok(())
    }

    /// Checks that `bytes` of internal data, such as a snapshot, can be written without using the reserve. Measures the
    /// free space, so it blocks for a system call.
    pub fn check_space(&self, bytes: u64) -> Result<()> {
        self.poison.check()?;
        self.refresh()?;
        let free = self.free_bytes.load(Ordering::Relaxed);
        if free < self.reserve.store_bytes.saturating_add(bytes) {
            self.refused_snapshot_bytes.fetch_max(bytes, Ordering::Relaxed);
            return Err(Error::new(
                ErrorKind::Full,
                format!("the disk has no space for {bytes} bytes: {free} are free"),
            ));
        }
        Ok(())
    }

    /// Returns the most that `check_space` has refused since the last call, or 0.
    pub fn take_refused_snapshot_bytes(&self) -> u64 {
        self.refused_snapshot_bytes.swap(0, Ordering::Relaxed)
    }

    /// Called when bytes of users were refused, because they would have used the reserve. A disk that fills up ends
    /// just above its reserve, and would otherwise look as if it had space.
    pub fn refused(&self, bytes: u64) {
        self.refused_bytes.fetch_max(bytes, Ordering::Relaxed);
    }

    /// Measures the free space. Blocks for a system call.
    pub fn refresh(&self) -> Result<()> {
        let free = self.fs.free_bytes(&self.directory).context("ask for free space")?;
        self.free_bytes.store(free, Ordering::Relaxed);
        let total = self.fs.total_bytes(&self.directory).context("ask for the size of the disk")?;
        self.total_bytes.store(total, Ordering::Relaxed);
        let full = free < self.store_bytes();
        if !full {
            self.refused_bytes.store(0, Ordering::Relaxed);
        }
        let free_inodes = self.fs.free_inodes(&self.directory).context("ask for free inodes")?;
        let lacks_inodes = free_inodes.is_some_and(|free| free < INODES_MIN);
        self.lacks_inodes.store(lacks_inodes, Ordering::Relaxed);
        let full = full || lacks_inodes;
        if self.said_full.swap(full, Ordering::Relaxed) != full {
            match full {
                true => tracing::warn!(free_bytes = free, free_inodes, "disk is full: no more objects are taken"),
                false => tracing::info!(free_bytes = free, "disk has free space again"),
            }
        }
        Ok(())
    }

    /// Fails the disk if its directory is gone. Otherwise, open files would keep working for a while, and new ones
    /// would be created in the mount point. Also fails it if the file system became read-only, as Linux does when it
    /// finds damage. Blocks for a system call.
    pub fn look(&self) {
        if self.poison.cause().is_none() && self.fs.is_read_only(&self.directory).unwrap_or(false) {
            let context = format!(
                "the file system of {} is read-only: the kernel's log says why; repair it, and restart the node",
                self.directory.display()
            );
            self.poison.set(Error::new(ErrorKind::DiskFailed, context));
        }
        let path = self.directory.join(NAME);
        if let Err(cause) = self.fs.open(&path, OpenMode::Read)
            && (cause.kind() == io::ErrorKind::NotFound || cause.raw_os_error() == Some(INPUT_OUTPUT_ERROR))
            && self.poison.cause().is_none()
        {
            let context = format!("{} is gone: was the disk taken out or unmounted?", path.display());
            self.poison.set(Error::new(ErrorKind::DiskFailed, context).with_source(cause));
        }
    }

    /// Writes a small file, syncs it and removes it, so that the caller can time the disk. Blocks.
    pub fn probe(&self) -> Result<()> {
        self.admit(WriteFor::Voting)?;
        let (path, _pending) = (self.directory.join(PROBE), self.poison.pending());
        // A crash may have left one.
        let _ = self.fs.remove(&path);
        let file = self.fs.open(&path, OpenMode::CreateNew).context("create probe")?;
        let synced = file.write_at(&[IoSlice::new(PROBE.as_bytes())], 0).and_then(|()| file.sync_data());
        synced.and(self.fs.remove(&path)).context("write probe")
    }

    /// Regularly measures the free space, and checks that the disk is there and answers. Never returns.
    pub async fn watch(self: Arc<Self>, clock: Arc<dyn Clock>) {
        let (mut looking, mut counted): (Option<Task<()>>, _) = (None, clock.now());
        loop {
            tokio::time::sleep(REFRESH_INTERVAL).await;
            if clock.now().saturating_duration_since(counted) >= REFRESH_INTERVAL / 2 {
                counted = clock.now();
                if self.has_others.load(Ordering::Relaxed) {
                    self.poison.count_interval();
                }
            }
            // A look at a disk that hangs does not end, and one is enough.
            if looking.as_ref().is_none_or(Task::is_finished) {
                let health = self.clone();
                looking = Some(spawn_blocking(move || {
                    let _pending = health.poison.pending();
                    health.look();
                    if let Err(error) = health.refresh() {
                        tracing::warn!(%error, "could not measure the free space of the disk");
                    }
                }));
            }
        }
    }

    /// Sets whether other disks continue when this one is marked failed. Without others there is nothing to gain, so it
    /// may take any time.
    pub fn set_has_others(&self, has_others: bool) {
        self.has_others.store(has_others, Ordering::Relaxed);
    }

    pub fn status(&self) -> HealthStatus {
        let free_bytes = self.free_bytes.load(Ordering::Relaxed);
        let takes = |reserve| self.poison.cause().is_none() && free_bytes >= reserve;
        let lacks_inodes = self.lacks_inodes.load(Ordering::Relaxed);
        HealthStatus {
            lacks_inodes,
            free_bytes,
            available_bytes: free_bytes.saturating_sub(self.store_bytes()),
            total_bytes: self.total_bytes.load(Ordering::Relaxed),
            takes_objects: takes(self.store_bytes()) && !lacks_inodes,
            takes_changes: takes(self.reserve_for(WriteFor::Changing)),
            failed: self.poison.cause().map(ToString::to_string),
        }
    }

    /// Free space with which the disk takes objects of every size.
    fn store_bytes(&self) -> u64 {
        self.reserve.store_bytes.saturating_add(self.refused_bytes.load(Ordering::Relaxed))
    }

    fn reserve_for(&self, write: WriteFor) -> u64 {
        match write {
            WriteFor::Storing => self.reserve.store_bytes,
            // Deletes must still have space when new references have filled the disk.
            WriteFor::Naming => self.reserve.change_bytes.midpoint(self.reserve.store_bytes),
            WriteFor::Changing => self.reserve.change_bytes,
            WriteFor::Voting => self.reserve.vote_bytes,
        }
    }
}

// Poison: marks a disk after a write or sync that failed, or does not end. All stores on the disk share it.
// Invariant: once set, it stays until the engine is dropped. After a failed fsync, the kernel may have dropped the dirty
// pages, and report success the next time, so only the operator's restart may open the disk again. A shortage of the
// process, or damage in the database, says nothing against the disk (`is_curable`), and a hang loses no page.

#[derive(Clone, Default)]
pub struct Poison {
    inner: Arc<PoisonState>,
}

#[derive(Default)]
struct PoisonState {
    cause: OnceLock<Error>,
    has_cause: CancellationToken,
    /// Set by any cause that is the disk's own, even after another one.
    is_fault_of_disk: AtomicBool,
    damage: OnceLock<Error>,
    /// Set by any cause that is the disk's own, except for a hang.
    has_error: AtomicBool,
    calls: Calls,
    threads: Threads,
    hangs: CancellationToken,
}

/// Also true for the errors of writes that were refused after the hang.
fn names_hang(error: &Error) -> bool {
    error.to_string().contains(HANG)
}

impl Poison {
    /// Must be called before every write, and again before a write is acknowledged.
    pub fn check(&self) -> Result<()> {
        match self.inner.cause.get() {
            None => Ok(()),
            Some(cause) => Err(Error::new(ErrorKind::DiskFailed, "disk failed earlier").with_source(cause.clone())),
        }
    }

    /// Marks the disk, and returns the error to be passed on. Only the first cause is kept and logged.
    pub fn set(&self, cause: Error) -> Error {
        let is_curable = match cause.kind {
            ErrorKind::Exhausted => true,
            ErrorKind::Corrupt => names_damaged_database(&cause.to_string()),
            _ => false,
        };
        self.inner.is_fault_of_disk.fetch_or(!is_curable, Ordering::SeqCst);
        self.inner.has_error.fetch_or(!is_curable && !names_hang(&cause), Ordering::SeqCst);
        if self.inner.cause.set(cause.clone()).is_ok() {
            match is_curable {
                true => tracing::warn!(error = %cause, "the disk takes no writes until it is opened again"),
                false => tracing::error!(error = %cause, "a disk failed and takes no more writes"),
            }
            self.inner.has_cause.cancel();
        }
        cause
    }

    /// Returns `false` once the disk itself has failed. Until then, it may be closed and opened again.
    pub fn is_curable(&self) -> bool {
        !self.inner.is_fault_of_disk.load(Ordering::SeqCst)
    }

    /// Notes damage in the database. This stops no write, because the disk may have the only copy of the rest.
    pub(crate) fn note_damage(&self, damage: &Error) {
        if self.inner.damage.set(damage.clone()).is_ok() {
            tracing::error!(error = %damage, "a database is damaged");
        }
    }

    /// Notes that the database lacks records for good, because of `cause`. Returns the error to be passed on.
    pub fn note_lost_records(&self, cause: Error) -> Error {
        let damage = Error::corrupt(DATABASE_DAMAGED).with_source(cause);
        self.note_damage(&damage);
        damage
    }

    /// Returns the first damage that was met in the database.
    pub fn damage(&self) -> Option<&Error> {
        self.inner.damage.get()
    }

    /// Returns when the disk has failed.
    pub async fn wait(&self) {
        self.inner.has_cause.cancelled().await;
    }

    pub fn cause(&self) -> Option<&Error> {
        self.inner.cause.get()
    }

    /// Must be held during each write and sync that somebody waits for. The disk has failed if one takes too long.
    pub fn pending(&self) -> Pending<'_> {
        self.inner.calls.begin(true)
    }

    /// Like `pending`, for a read, which may take any time.
    pub fn reading(&self) -> Pending<'_> {
        self.inner.calls.begin(false)
    }

    /// Waits until one more thread may do such work on this disk.
    pub async fn turn(&self, work: Work) -> Turn {
        self.inner.threads.turn(work).await
    }

    /// Returns what the disk did since the last call. Only one task may call this, at regular intervals.
    pub fn sample(&self) -> Activity {
        self.inner.calls.sample()
    }

    /// Returns for how long the oldest write or sync has been waiting. Always 0 on the only disk.
    pub fn write_wait(&self) -> Duration {
        REFRESH_INTERVAL * self.inner.calls.intervals_waited()
    }

    pub fn has_pending_calls(&self) -> bool {
        self.inner.calls.are_pending()
    }

    /// Whether the disk has failed by a hang, and no write or sync has returned an error. It may then be opened again.
    pub fn has_only_hung(&self) -> bool {
        self.cause().is_some_and(names_hang) && !self.inner.has_error.load(Ordering::SeqCst)
    }

    fn count_interval(&self) {
        if self.inner.calls.count_interval() > INTERVALS_MAX && !self.hangs() {
            if self.cause().is_none() {
                let context = format!("{HANG} for {INTERVALS_MAX} seconds");
                self.set(Error::new(ErrorKind::DiskFailed, context));
            }
            self.inner.hangs.cancel();
        }
    }

    /// Whether threads may wait for the disk for ever. Nothing else may wait for them then.
    pub fn hangs(&self) -> bool {
        self.inner.hangs.is_cancelled()
    }

    /// Returns the result of `work`, or an error once the disk hangs.
    pub async fn unless_it_hangs<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.inner.hangs.cancelled() => {}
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

    use crate::disk::health::Poison;
    use crate::error::{Error, ErrorKind};

    fn has_failed(poison: &Poison) -> bool {
        pin!(poison.wait()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn a_sync_that_fails_after_a_shortage_is_not_forgotten() {
        let poison = Poison::default();
        poison.set(Error::new(ErrorKind::Exhausted, "create log"));
        assert!(poison.check().is_err() && poison.is_curable());
        poison.set(Error::new(ErrorKind::DiskFailed, "sync extent"));
        assert!(!poison.is_curable());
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
