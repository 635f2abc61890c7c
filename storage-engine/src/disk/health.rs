//! Health: whether a disk can be written to. This module keeps the last known free space, and how much of it is
//! reserved for which writes. A failed disk stays failed until it is opened again (`Poison`), and a full disk recovers
//! by itself.
//!
//! Invariant: because of the reserves, the store's own data never fills the disk in the middle of a write. If another
//! program fills it, the disk is poisoned, and opened again with its journal (`rocks::journal`).

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use onggi_tasks::{Task, spawn_blocking};
use onggi_types::error::{Context, Error, ErrorKind, Result};

use crate::disk::{NAME, Poison};
use crate::env::{Clock, FileSystem, OpenMode};

/// How often the free space is measured. The logs can grow by only a fraction of the reserves in that time, and extents
/// measure it themselves before they grow.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The file that exists during a probe.
const PROBE: &str = "probe";

/// With fewer free inodes, a disk accepts no objects. The remaining inodes are for the files of RocksDB.
const INODES_MIN: u64 = 256;

/// `EIO`.
const INPUT_OUTPUT_ERROR: i32 = 5;

/// Thresholds of free space below which a disk refuses certain writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reserve {
    /// With less free space, the disk accepts nothing that adds bytes: objects, parts, chunks.
    pub store_bytes: u64,
    /// With less free space, the disk accepts no changes at all, unless it has a journal. The space between this limit
    /// and `store_bytes` is for deletes, their log entries and compactions. The rest is for work that was accepted
    /// before, and for flushing memtables.
    pub change_bytes: u64,
    /// With less free space, a disk without a journal does not even accept votes, because a write that hits a full disk
    /// would stop every group of the node.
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
pub enum WritePurpose {
    /// Adds user data: a PUT or a part whose bytes are stored on this disk.
    StoreData,
    /// Adds metadata that references bytes which are already stored, or are on other disks.
    AddReference,
    /// Appends log entries of any purpose for a leader that has a quorum without this disk.
    Replicate,
    /// Deletes, settings and internal records. They must work on a full disk, or it would stay full.
    ChangeMetadata,
    /// Votes and other writes that decide who leads. A cluster whose disks are all full must still elect leaders to
    /// read from.
    Vote,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthStatus {
    pub free_bytes: u64,
    /// The part of the free space that objects can use.
    pub available_bytes: u64,
    /// Size of the file system.
    pub total_bytes: u64,
    pub accepts_objects: bool,
    pub accepts_changes: bool,
    /// Whether the disk accepts all log entries from its leaders. Otherwise its replicas fall behind.
    pub accepts_entries: bool,
    pub lacks_inodes: bool,
    /// Why the disk accepts no writes, if it has failed.
    pub failure: Option<String>,
}

/// The state of the journal, as far as admission needs it. The journal keeps votes and changes durable on a disk
/// without free space.
pub(crate) enum JournalSpace {
    /// The database is writable. If it runs out of space, the disk is opened again with the journal.
    Standby,
    /// The database is read-only. The value is the number of bytes left in the journal.
    InUse(Arc<AtomicU64>),
}

/// Bytes at the end of the journal that are reserved for votes, without which nothing can be read after a restart.
const JOURNAL_VOTE_BYTES: u64 = 512 << 10;

pub struct Health {
    journal: OnceLock<JournalSpace>,
    poison: Poison,
    fs: Arc<dyn FileSystem>,
    directory: PathBuf,
    reserve: Reserve,
    free_bytes: AtomicU64,
    total_bytes: AtomicU64,
    lacks_inodes: AtomicBool,
    was_full: AtomicBool,
    has_other_disks: AtomicBool,
    /// Size of the largest write that was refused for lack of space. Reset once there is space for it.
    refused_bytes: AtomicU64,
    /// The largest size that `check_space` has refused since `take_refused_snapshot_bytes` was last called.
    refused_snapshot_bytes: AtomicU64,
}

impl Health {
    pub(crate) fn new(fs: Arc<dyn FileSystem>, directory: PathBuf, reserve: Reserve) -> Result<Self> {
        let health = Self {
            journal: OnceLock::new(),
            poison: Poison::default(),
            fs,
            directory,
            reserve,
            free_bytes: AtomicU64::new(0),
            total_bytes: AtomicU64::new(0),
            lacks_inodes: AtomicBool::new(false),
            was_full: AtomicBool::new(false),
            has_other_disks: AtomicBool::new(false),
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

    pub(crate) fn set_journal(&self, journal: JournalSpace) {
        self.journal.get_or_init(|| journal);
    }

    /// Returns whether the disk has a journal, with which votes and changes continue when there is no free space at
    /// all.
    pub fn has_journal(&self) -> bool {
        self.journal.get().is_some()
    }

    pub fn admit(&self, purpose: WritePurpose) -> Result<()> {
        self.poison.check()?;
        if !self.has_space_for(purpose) {
            let free = self.free_bytes.load(Ordering::Relaxed);
            let reserve = self.reserve_for(purpose);
            let context = format!("the disk is full: {free} bytes are free, and {reserve} are reserved");
            return Err(Error::new(ErrorKind::Full, context));
        }
        if purpose == WritePurpose::StoreData && self.lacks_inodes.load(Ordering::Relaxed) {
            return Err(Error::new(ErrorKind::Full, "the disk is full: it has hardly any free inodes"));
        }
        Ok(())
    }

    /// Checks that a log entry of this size leaves the end of the journal to votes. It succeeds while no journal is in use,
    /// because the reserves of the disk are far larger than any entry.
    pub fn check_journal_space(&self, bytes: u64) -> Result<()> {
        let Some(JournalSpace::InUse(left)) = self.journal.get() else { return Ok(()) };
        if left.load(Ordering::Relaxed) < JOURNAL_VOTE_BYTES.saturating_add(bytes) {
            return Err(Error::new(
                ErrorKind::Full,
                format!("the disk is full: its journal has no space for {bytes} bytes"),
            ));
        }
        Ok(())
    }

    /// Checks that `bytes` of internal data, such as a snapshot, can be written without using the reserve. Measures the
    /// free space, so it blocks for a system call.
    pub fn check_space(&self, bytes: u64) -> Result<()> {
        self.poison.check()?;
        self.refresh()?;
        let free = self.free_bytes.load(Ordering::Relaxed);
        if free < self.reserve.store_bytes.saturating_add(bytes) || !self.has_space_for(WritePurpose::StoreData) {
            self.refused_snapshot_bytes.fetch_max(bytes, Ordering::Relaxed);
            return Err(Error::new(
                ErrorKind::Full,
                format!("the disk has no space for {bytes} bytes: {free} are free"),
            ));
        }
        Ok(())
    }

    /// Returns the largest size that `check_space` has refused since the last call, or 0.
    pub fn take_refused_snapshot_bytes(&self) -> u64 {
        self.refused_snapshot_bytes.swap(0, Ordering::Relaxed)
    }

    /// Records that user data was refused because it would have used the reserve. A disk that fills up ends just above
    /// its reserve, and would otherwise look as if it had space.
    pub fn record_refused_write(&self, bytes: u64) {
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
        if self.was_full.swap(full, Ordering::Relaxed) != full {
            if full {
                tracing::warn!(free_bytes = free, free_inodes, "disk is full: no more objects are taken")
            } else {
                tracing::info!(free_bytes = free, "disk has free space again")
            }
        }
        Ok(())
    }

    /// Fails the disk if its directory is gone. Otherwise, open files would keep working for a while, and new ones
    /// would be created in the mount point. Also fails it if the file system became read-only, as Linux does when it
    /// finds damage. Blocks for a system call.
    pub fn check_mounted(&self) {
        if self.poison.cause().is_none() && self.fs.is_read_only(&self.directory).unwrap_or(false) {
            let context = format!(
                "the file system of {} is read-only: the kernel's log says why; repair it, and restart the server",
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
        self.admit(WritePurpose::Vote)?;
        if self.free_bytes.load(Ordering::Relaxed) < self.reserve.vote_bytes {
            return Err(Error::new(ErrorKind::Full, "the disk has no space for a probe"));
        }
        let path = self.directory.join(PROBE);
        let _pending = self.poison.track_write();
        // A crash may have left a probe file behind.
        let _ = self.fs.remove(&path);
        let file = self.fs.open(&path, OpenMode::CreateNew).context("create probe")?;
        let synced = file.write_at(&[IoSlice::new(PROBE.as_bytes())], 0).and_then(|()| file.sync_data());
        synced.and(self.fs.remove(&path)).context("write probe")
    }

    /// Regularly measures the free space, and checks that the disk is mounted and responds. Never returns.
    pub async fn watch(self: Arc<Self>, clock: Arc<dyn Clock>) {
        let mut check: Option<Task<()>> = None;
        let mut counted_at = clock.now();
        loop {
            tokio::time::sleep(REFRESH_INTERVAL).await;
            if clock.now().saturating_duration_since(counted_at) >= REFRESH_INTERVAL / 2 {
                counted_at = clock.now();
                if self.has_other_disks.load(Ordering::Relaxed) {
                    self.poison.count_interval();
                }
            }
            // On a hung disk the check never ends, so start no second one.
            if check.as_ref().is_none_or(Task::is_finished) {
                let health = self.clone();
                check = Some(spawn_blocking(move || {
                    let _pending = health.poison.track_write();
                    health.check_mounted();
                    if let Err(error) = health.refresh() {
                        tracing::warn!(%error, "could not measure the free space of the disk");
                    }
                }));
            }
        }
    }

    /// Sets whether other disks can take over if this one is marked failed. Without others, failing a hung disk gains
    /// nothing, so its writes have no timeout.
    pub fn set_has_other_disks(&self, has_other_disks: bool) {
        self.has_other_disks.store(has_other_disks, Ordering::Relaxed);
    }

    pub fn status(&self) -> HealthStatus {
        let free_bytes = self.free_bytes.load(Ordering::Relaxed);
        let accepts = |purpose| self.poison.cause().is_none() && self.has_space_for(purpose);
        let lacks_inodes = self.lacks_inodes.load(Ordering::Relaxed);
        HealthStatus {
            lacks_inodes,
            free_bytes,
            available_bytes: free_bytes.saturating_sub(self.store_bytes()),
            total_bytes: self.total_bytes.load(Ordering::Relaxed),
            accepts_objects: accepts(WritePurpose::StoreData) && free_bytes >= self.store_bytes() && !lacks_inodes,
            accepts_changes: accepts(WritePurpose::ChangeMetadata),
            accepts_entries: accepts(WritePurpose::Replicate),
            failure: self.poison.cause().map(ToString::to_string),
        }
    }

    /// Returns the free space that the disk needs to accept objects of every size.
    fn store_bytes(&self) -> u64 {
        self.reserve.store_bytes.saturating_add(self.refused_bytes.load(Ordering::Relaxed))
    }

    fn has_space_for(&self, purpose: WritePurpose) -> bool {
        match (self.journal.get(), purpose) {
            (Some(JournalSpace::Standby), WritePurpose::ChangeMetadata | WritePurpose::Vote) => true,
            (Some(JournalSpace::InUse(left)), WritePurpose::ChangeMetadata) => {
                left.load(Ordering::Relaxed) > JOURNAL_VOTE_BYTES
            }
            (Some(JournalSpace::InUse(left)), WritePurpose::Vote) => {
                left.load(Ordering::Relaxed) > JOURNAL_VOTE_BYTES / 16
            }
            (Some(JournalSpace::InUse(_)), _) => false,
            _ => self.free_bytes.load(Ordering::Relaxed) >= self.reserve_for(purpose),
        }
    }

    fn reserve_for(&self, purpose: WritePurpose) -> u64 {
        match purpose {
            WritePurpose::StoreData => self.reserve.store_bytes,
            // Deletes must still have space when new references have filled the disk.
            WritePurpose::AddReference => self.reserve.change_bytes.midpoint(self.reserve.store_bytes),
            WritePurpose::Replicate | WritePurpose::ChangeMetadata => self.reserve.change_bytes,
            WritePurpose::Vote => self.reserve.vote_bytes,
        }
    }
}
