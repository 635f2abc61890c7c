//! The only module that uses RocksDB. Each disk has one database, which all its stores share. This module defines the
//! column families, the options, the durability of a write, and the meaning of RocksDB's errors. The stores define keys
//! and values, and their callers decide when to flush or purge.
//!
//! Invariant: after a failed write or sync, nothing more is written (`disk::Poison`).
//!
//! All methods that are not async block. `get_async` looks in memory first, and leaves the async thread only to read
//! from disk.

mod background_threads;
mod batch;
mod block_cache;
mod compactor;
mod database;
mod fault;
mod ingest;
mod journal;
mod open;
mod options;
mod overlay;
mod record_cache;
mod replacement;
mod scan;
#[cfg(any(test, feature = "simulation"))]
mod simulated;
mod skipped;
mod snapshot;
mod verification;
mod wal_tail;
mod wal_zeros;

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use onggi_tasks::spawn_blocking;
use onggi_types::error::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use rocksdb::ReadTier;

use crate::disk::{DiskWorkKind, Poison};
use crate::env::ProcessLock;

// In tests, a database may also be in memory. Everything else here is the same.
#[cfg(not(any(test, feature = "simulation")))]
use database as backend;
#[cfg(any(test, feature = "simulation"))]
use simulated as backend;

use backend::{Changes, Database, Moment};
use background_threads::BackgroundThreads;
use block_cache::CacheShare;
use compactor::Activity;
use fault::fault;
use open::Degraded;
use overlay::{Lookup, Overlay};
use record_cache::RecordCache;
use wal_zeros::WalZeros;

pub use batch::WriteBatch;
pub use block_cache::BlockCache;
pub(crate) use compactor::Compactor;
pub use fault::Scan;
pub(crate) use fault::as_damage;
pub use ingest::TableWriter;
pub use options::RocksOptions;
pub(crate) use replacement::{check_not_lost, replace};
pub use replacement::{remove_replaced, replaced_database_bytes};
pub use scan::{Direction, KeyRange};
#[cfg(any(test, feature = "simulation"))]
pub use simulated::MemoryDatabase;
pub use snapshot::Snapshot;
pub(crate) use verification::Verification;

/// How durable a batch is when the write returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// It is in the write-ahead log, which is synced. It survives a power loss.
    Synced,
    /// It is in the write-ahead log, which is not synced. It survives a kill of the process.
    Logged,
    /// It is in memory until the next flush. After a crash, something else must be able to write it again.
    Unlogged,
}

// Reads from async code: memory is tried first, and only a read that needs the disk goes to a blocking thread. Changing
// the thread costs some ten microseconds and two context switches. A hit in a memtable or in the cache costs one or two
// microseconds.

#[derive(Clone)]
pub struct Rocks {
    inner: Arc<RocksState>,
}

struct RocksState {
    database: Database,
    records: RecordCache,
    /// `None` for a database in memory.
    cache_share: Option<CacheShare>,
    poison: Poison,
    activity: Activity,
    is_rotational: bool,
    /// Writes zeros ahead of the write-ahead log. `Some` only on a hard disk whose file system overwrites in place.
    zeros: Option<Mutex<WalZeros>>,
    /// Set if the database is read-only for lack of space.
    degraded: Option<Degraded>,
    /// Whether the space for the journal has been allocated.
    has_journal: bool,
    /// With less free space, the database is opened read-only.
    free_bytes_needed: u64,
    /// `None` for a database in memory.
    path: Option<PathBuf>,
    /// `None` for a database in memory.
    _threads: Option<BackgroundThreads>,
    /// Dropped after `database`, so the directory is not opened again before that is closed.
    _lock: Option<Arc<ProcessLock>>,
}

impl Rocks {
    pub(crate) fn poison(&self) -> &Poison {
        &self.inner.poison
    }

    pub fn batch(&self) -> WriteBatch {
        WriteBatch::new(self.clone())
    }

    /// Writes the whole batch or nothing.
    pub fn write(&self, batch: WriteBatch, durability: Durability) -> Result<()> {
        let deletes = batch.deletes;
        let bytes = batch.bytes();
        let (changes, copies) = batch.into_checked_changes(durability);
        self.inner.poison.check()?;
        match &self.inner.degraded {
            Some(degraded) => degraded.write(copies, durability).map_err(|error| self.write_failed(error))?,
            None => self.inner.records.write(copies, || {
                self.check_write_result(self.inner.database.write(changes, durability != Durability::Unlogged))
            })?,
        }
        self.inner.activity.record_write(&deletes);
        if let Some(zeros) = self.inner.zeros.as_ref()
            && durability != Durability::Unlogged
        {
            zeros.lock().record_write(bytes);
        }
        // This does not use `set_sync`, because RocksDB holds its write queue during such a sync, and every state
        // machine would wait for every sync of the log. Other writes can proceed during a separate sync.
        if durability == Durability::Synced { self.sync_log() } else { Ok(()) }
    }

    /// Waits up to a quarter of a second while flushes or compactions of these column families are behind.
    pub fn wait_for_background(&self, families: &[ColumnFamily]) {
        let Some(files) = self.inner.database.files() else { return };
        for _ in 0..50 {
            if !families.iter().any(|cf| files.is_behind(*cf)) {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    }

    /// Returns after every logged write that was made before the call is durable.
    pub fn sync_log(&self) -> Result<()> {
        self.inner.poison.check()?;
        let synced = match &self.inner.degraded {
            Some(degraded) => degraded.journal.sync(),
            None => self.inner.database.sync_log().map_err(|error| fault("sync rocksdb log", error)),
        };
        synced.map_err(|error| self.write_failed(error))
    }

    /// Writes the memtables of all column families to files, as of one moment, and waits for it.
    pub fn flush(&self) -> Result<()> {
        self.inner.poison.check()?;
        if self.is_degraded() {
            return Err(Error::new(ErrorKind::Full, "the disk is too full to write its database"));
        }
        self.check_write_result(self.inner.database.flush())
    }

    pub fn get(&self, cf: ColumnFamily, key: &[u8]) -> Result<Option<Bytes>> {
        match self.get_from_overlay(cf, key) {
            Lookup::Unchanged => self.get_from(cf, key, ReadTier::All),
            Lookup::Deleted => Ok(None),
            Lookup::Value(value) => Ok(Some(value)),
        }
    }

    /// Reads only what is in files. For column families that are not logged, this is what a power loss at this moment
    /// would leave.
    pub fn get_persisted(&self, cf: ColumnFamily, key: &[u8]) -> Result<Option<Bytes>> {
        assert!(!cf.is_logged(), "a logged family is durable before it is flushed: {}", cf.name());
        // A read-only database has nothing of these families in memory.
        self.get_from(cf, key, if self.is_degraded() { ReadTier::All } else { ReadTier::Persisted })
    }

    pub fn scan(&self, cf: ColumnFamily, range: &KeyRange, direction: Direction) -> Scan<'_> {
        let changed = self.overlay().map(|overlay| overlay.scan(cf, range, direction, overlay.version()));
        Scan::new(self, self.inner.database.scan(cf, range, direction), changed)
    }

    /// Returns a view of the database at this moment, which later writes do not change.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::new(self.clone())
    }

    fn overlay(&self) -> Option<&Overlay> {
        self.inner.degraded.as_ref().map(|degraded| &degraded.overlay)
    }

    fn get_from_overlay(&self, cf: ColumnFamily, key: &[u8]) -> Lookup {
        self.overlay().map_or(Lookup::Unchanged, |overlay| overlay.get(cf, key, overlay.version()))
    }

    fn get_from(&self, cf: ColumnFamily, key: &[u8], tier: ReadTier) -> Result<Option<Bytes>> {
        self.inner.database.get(cf, key, tier).map_err(|error| self.read_failed(fault("read from rocksdb", error)))
    }

    /// Checks the result of a write, and poisons the disk if it failed, because the state is then unknown. This
    /// includes a full disk: how much of the batch RocksDB has written is unknown until the database is opened again.
    fn check_write_result(&self, result: std::result::Result<(), rocksdb::Error>) -> Result<()> {
        result.map_err(|error| self.write_failed(fault("write to rocksdb", error)))
    }
}

// Column families: their names on disk, and which of them the write-ahead log covers (docs/internals/data-layout.md).

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ColumnFamily {
    RaftLog,
    RaftState,
    Metadata,
    InlinePayload,
    ChunkIndex,
}

impl ColumnFamily {
    pub const ALL: [Self; 5] = [Self::RaftLog, Self::RaftState, Self::Metadata, Self::InlinePayload, Self::ChunkIndex];

    pub fn name(self) -> &'static str {
        match self {
            Self::RaftLog => "raft_log",
            Self::RaftState => "raft_state",
            Self::Metadata => "metadata",
            Self::InlinePayload => "inline_payload",
            Self::ChunkIndex => "chunk_index",
        }
    }

    /// Whether changes go through the write-ahead log. The other column families are rebuilt from the Raft logs or from
    /// the extents.
    pub fn is_logged(self) -> bool {
        match self {
            Self::RaftLog | Self::RaftState => true,
            Self::Metadata | Self::InlinePayload | Self::ChunkIndex => false,
        }
    }
}

impl Rocks {
    pub async fn get_async(&self, cf: ColumnFamily, key: &[u8]) -> Result<Option<Bytes>> {
        if let Some(value) = self.get_in_memory(cf, key) {
            return Ok(value);
        }
        let key = Bytes::copy_from_slice(key);
        self.blocking(move |rocks| {
            let _reading = rocks.inner.poison.track_read();
            rocks.get(cf, &key)
        })
        .await
    }

    /// Reads a value without blocking. The outer `None` means that the answer needs the disk, or that there was an
    /// error, which a blocking read meets again and reports.
    pub fn get_in_memory(&self, cf: ColumnFamily, key: &[u8]) -> Option<Option<Bytes>> {
        match self.get_from_overlay(cf, key) {
            Lookup::Unchanged => self.inner.database.get(cf, key, ReadTier::BlockCache).ok(),
            Lookup::Deleted => Some(None),
            Lookup::Value(value) => Some(Some(value)),
        }
    }

    /// Runs work that may block on a thread for blocking work.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let permit = self.inner.poison.acquire_thread(DiskWorkKind::Database).await;
        let rocks = self.clone();
        let task = spawn_blocking(move || {
            let _permit = permit;
            work(&rocks)
        });
        match task.await {
            Ok(result) => result,
            Err(join) => Err(Error::new(ErrorKind::Internal, "run on a blocking thread").with_source(join)),
        }
    }
}

// Status: figures that RocksDB reports, for metrics and operators.

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RocksStatus {
    /// Memory of all memtables, including those that are being flushed.
    pub memtable_bytes: u64,
    pub block_cache_bytes: u64,
    /// Table and blob files of all column families.
    pub file_bytes: u64,
    /// The part of `file_bytes` that holds metadata records and the chunk index.
    pub record_file_bytes: u64,
    /// Bytes that compaction still has to rewrite. RocksDB slows writers down if they grow without end.
    pub compaction_pending_bytes: u64,
    pub flushes_running: u64,
    pub compactions_running: u64,
    /// Number of background flushes and compactions that failed.
    pub background_errors: u64,
    pub writes_stopped: bool,
}

impl Rocks {
    pub fn status(&self) -> RocksStatus {
        self.inner.database.status()
    }
}

#[cfg(test)]
mod compactor_test;
#[cfg(test)]
mod journal_test;
#[cfg(test)]
mod memory_test;
#[cfg(test)]
mod rocks_test;
