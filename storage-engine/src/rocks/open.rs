//! Opens the database: writable if the disk has the space for that, and otherwise read-only, with a journal and an overlay
//! (docs/internals/storage.md).
//! Invariant: the journal is emptied only when its batches are synced in the write-ahead log, and before anything else is
//! written. Repeating them after a crash therefore changes nothing.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use onggi_types::error::{Context, Error, ErrorKind, Result};
use parking_lot::Mutex;

use super::background_threads::BackgroundThreads;
use super::block_cache::CacheShare;
use super::compactor::Activity;
use super::journal::{self, Contents, Journal};
use super::overlay::{Change, Overlay};
use super::record_cache::RecordCache;
use super::wal_zeros::WalZeros;
use super::{Database, Durability, Rocks, RocksOptions, RocksState, as_damage, fault, wal_tail};
use crate::disk::{JournalSpace, Poison};
use crate::env::{FileSystem, ProcessLock, RealDisk};

/// The free inodes that RocksDB needs for the files that it creates when it opens, and at its first flush.
const FREE_INODES_MIN: u64 = 32;

/// The overlay and the journal, which receive the writes while the database is read-only.
pub(super) struct Degraded {
    pub overlay: Overlay,
    pub journal: Journal,
    /// Keeps the batches in the same order in the overlay and the journal.
    order: Mutex<()>,
}

impl Degraded {
    pub fn write(&self, changes: Vec<Change>, durability: Durability) -> Result<()> {
        if durability == Durability::Unlogged {
            self.overlay.apply(changes);
            return Ok(());
        }
        let _order = self.order.lock();
        self.journal.append(&changes)?;
        self.overlay.apply(changes);
        Ok(())
    }
}

impl Rocks {
    pub fn open(path: &Path, options: &RocksOptions, poison: Poison) -> Result<Self> {
        Self::open_with_lock(path, options, poison, None)
    }

    pub(crate) fn open_with_lock(
        path: &Path,
        options: &RocksOptions,
        poison: Poison,
        lock: Option<Arc<ProcessLock>>,
    ) -> Result<Self> {
        let threads = BackgroundThreads::reserve(path)?;
        wal_tail::truncate_damaged_logs(path)?;
        let contents = Contents::read(path).map_err(as_damage)?;
        // Without a write-ahead log there is no database yet.
        let logs = write_ahead_logs(path)?;
        let allocate_journal = || {
            let is_wanted = options.journal_bytes > 0;
            is_wanted.then(|| journal::allocate(path, options.journal_bytes)).flatten()
        };
        // Opening writes the logs to tables, and the first flush does the same with the journal's batches.
        let log_bytes: u64 = logs.iter().filter_map(|log| log.metadata().ok()).map(|metadata| metadata.len()).sum();
        let free_bytes_needed = options.writable_free_bytes.saturating_add(2 * (log_bytes + contents.bytes()));
        let capacity = if logs.is_empty() { None } else { allocate_journal() };
        let writable = match capacity {
            Some(_) if !has_space(path, free_bytes_needed) => Err(Error::new(ErrorKind::Full, "the disk is full")),
            _ => open_writable(path, options, &contents),
        };
        // Votes need free space after the opening, too.
        let advise = |error| with_advice(error, path, free_bytes_needed.saturating_add(options.writable_free_bytes));
        let (database, degraded) = match (writable, capacity) {
            (Err(error), Some(capacity)) if error.kind == ErrorKind::Full => {
                let (database, degraded) = open_degraded(path, options, contents, capacity).map_err(advise)?;
                tracing::warn!(
                    path = %path.display(),
                    free_bytes_needed,
                    "the disk is too full to write its database; it serves reads and deletes until it has space again"
                );
                (database, Some(degraded))
            }
            (writable, _) => (writable.map_err(advise)?, None),
        };
        let wants_zeros = options.is_rotational && degraded.is_none() && !RealDisk.copies_on_write(path);
        let state = RocksState {
            database,
            records: RecordCache::new(),
            cache_share: Some(CacheShare::new(&options.block_cache)),
            poison,
            activity: Activity::default(),
            is_rotational: options.is_rotational,
            zeros: wants_zeros.then(|| Mutex::new(WalZeros::new(path))),
            has_journal: degraded.is_some() || allocate_journal().is_some(),
            degraded,
            free_bytes_needed,
            path: Some(path.to_owned()),
            _threads: Some(threads),
            _lock: lock,
        };
        let rocks = Self { inner: Arc::new(state) };
        rocks.resize_block_cache();
        Ok(rocks)
    }

    /// Whether the database was opened read-only for lack of space. Writes work, but nothing can be flushed.
    pub fn is_degraded(&self) -> bool {
        self.inner.degraded.is_some()
    }

    /// Whether the disk has the space that opening the database writable needed when it was opened. Blocks.
    pub(crate) fn has_space_to_open(&self) -> bool {
        self.inner.path.as_ref().is_some_and(|path| has_space(path, self.inner.free_bytes_needed))
    }

    /// Whether the database can be opened again without free space. Blocks.
    pub(crate) fn can_open_with_journal(&self) -> bool {
        let is_writable = || self.inner.path.as_deref().is_some_and(journal::is_writable);
        self.is_degraded() || (self.inner.has_journal && is_writable())
    }

    pub(crate) fn journal_space(&self) -> Option<JournalSpace> {
        match &self.inner.degraded {
            Some(degraded) => Some(JournalSpace::InUse(degraded.journal.free_bytes())),
            None => self.inner.has_journal.then_some(JournalSpace::Standby),
        }
    }
}

/// Adds how much to free to an error for lack of space.
fn with_advice(error: Error, directory: &Path, free_bytes_needed: u64) -> Error {
    if error.kind != ErrorKind::Full {
        return error;
    }
    let free_bytes = RealDisk.free_bytes(directory).unwrap_or(0);
    let advice = match free_bytes_needed.saturating_sub(free_bytes).div_ceil(1 << 20) {
        0 => "the file system reports free space, but refuses writes: check its inodes, quota and metadata".to_owned(),
        missing_mib => format!("the disk is too full to be opened: free {missing_mib} MiB on it"),
    };
    Error::new(ErrorKind::Full, advice).with_source(error)
}

fn open_writable(path: &Path, options: &RocksOptions, contents: &Contents) -> Result<Database> {
    let database = Database::open(path, options).map_err(fault::classify_open_error)?;
    if contents.base_sequence.is_none() {
        return Ok(database);
    }
    check_base(&database, contents)?;
    let failed = |error| fault::fault("move the journal into rocksdb", error);
    for batch in &contents.batches {
        let mut changes = database.changes();
        for change in batch {
            match change {
                Change::Put { cf, key, value } => database.put(&mut changes, *cf, key, value),
                Change::Delete { cf, key } => database.delete(&mut changes, *cf, key),
                Change::DeleteRange { cf, from, to } => database.delete_range(&mut changes, *cf, from, to),
            }
        }
        database.write(changes, true).map_err(failed)?;
    }
    database.sync_log().map_err(failed)?;
    journal::clear(path)?;
    Ok(database)
}

fn open_degraded(
    path: &Path,
    options: &RocksOptions,
    contents: Contents,
    capacity: u64,
) -> Result<(Database, Degraded)> {
    // After a kill, the ends of the logs may be in the page cache only, and the journal is about to build on them.
    for log in write_ahead_logs(path)? {
        File::open(log).context("open write-ahead log")?.sync_data().map_err(journal::failed_sync)?;
    }
    let database = Database::open_read_only(path, options).map_err(fault::classify_open_error)?;
    check_base(&database, &contents)?;
    let journal = Journal::open(path, &contents, capacity, database.last_sequence())?;
    let overlay = Overlay::default();
    contents.batches.into_iter().for_each(|batch| overlay.apply(batch));
    Ok((database, Degraded { overlay, journal, order: Mutex::default() }))
}

/// Fails if the database ends before the point on which the journal builds. Otherwise the journal's later rounds would
/// hide from the sync mark that the write-ahead log has lost its end.
fn check_base(database: &Database, contents: &Contents) -> Result<()> {
    if contents.base_sequence.is_some_and(|base| database.last_sequence() < base) {
        return Err(as_damage(Error::corrupt("the write-ahead log ends before the journal begins")));
    }
    Ok(())
}

fn write_ahead_logs(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut paths =
        if directory.is_dir() { RealDisk.list(directory).context("list rocksdb directory")? } else { Vec::new() };
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    Ok(paths)
}

fn has_space(directory: &Path, bytes: u64) -> bool {
    let has_inodes = RealDisk.free_inodes(directory).ok().flatten().is_none_or(|free| free >= FREE_INODES_MIN);
    has_inodes && RealDisk.free_bytes(directory).is_ok_and(|free| free >= bytes)
}
