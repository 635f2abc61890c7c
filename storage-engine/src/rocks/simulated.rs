//! A database that is either RocksDB or in memory, for tests only. It has the types and methods of `database` for both
//! kinds, so nothing else in `rocks` knows which kind it uses.

mod memory;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rocksdb::{Error, ReadTier};

use super::{ColumnFamily, Direction, KeyRange, Rocks, RocksOptions, RocksState, RocksStatus, database};
use crate::disk::Poison;
use crate::rocks::record_cache::RecordCache;
use crate::rocks::simulated::memory::{Change, Entries, Families};

pub use memory::MemoryDatabase;

pub(super) enum Database {
    Rocks(database::Database),
    Memory(MemoryDatabase),
}

pub(super) enum Changes {
    Rocks(database::Changes),
    Memory(Vec<Change>),
}

pub(super) enum Moment<'a> {
    Rocks(database::Moment<'a>),
    Memory(Families),
}

pub struct Scan<'a>(Kind<'a>);

enum Kind<'a> {
    Rocks(database::Scan<'a>),
    Memory(Entries, Direction),
}

impl Rocks {
    /// Wraps an in-memory database, which has no files and no threads.
    pub fn in_memory(database: MemoryDatabase, poison: Poison) -> Self {
        let database = Database::Memory(database);
        let activity = Default::default();
        Self {
            inner: Arc::new(RocksState {
                database,
                records: RecordCache::new(),
                cache_share: None,
                poison,
                activity,
                is_rotational: false,
                zeros: None,
                degraded: None,
                has_journal: false,
                free_bytes_needed: 0,
                path: None,
                _threads: None,
                _lock: None,
            }),
        }
    }

    /// Returns how long a sync of the log takes in simulated time. `None` for RocksDB, where a sync takes as long as it
    /// blocks.
    pub(crate) fn simulated_sync_time(&self) -> Option<Duration> {
        match &self.inner.database {
            Database::Rocks(_) => None,
            Database::Memory(memory) => Some(memory.sync_time()),
        }
    }
}

impl Database {
    pub fn open(path: &Path, options: &RocksOptions) -> Result<Self, Error> {
        database::Database::open(path, options).map(Self::Rocks)
    }

    pub fn open_read_only(path: &Path, options: &RocksOptions) -> Result<Self, Error> {
        database::Database::open_read_only(path, options).map(Self::Rocks)
    }

    pub fn last_sequence(&self) -> u64 {
        self.files().map_or(0, database::Database::last_sequence)
    }

    pub fn changes(&self) -> Changes {
        match self {
            Self::Rocks(db) => Changes::Rocks(db.changes()),
            Self::Memory(_) => Changes::Memory(Vec::new()),
        }
    }

    pub fn put(&self, changes: &mut Changes, cf: ColumnFamily, key: &[u8], value: &[u8]) {
        match (self, changes) {
            (Self::Rocks(db), Changes::Rocks(changes)) => db.put(changes, cf, key, value),
            (_, changes) => changes.add(Change::put(cf, key, value)),
        }
    }

    pub fn delete(&self, changes: &mut Changes, cf: ColumnFamily, key: &[u8]) {
        match (self, changes) {
            (Self::Rocks(db), Changes::Rocks(changes)) => db.delete(changes, cf, key),
            (_, changes) => changes.add(Change::Delete { cf, key: Bytes::copy_from_slice(key) }),
        }
    }

    pub fn delete_range(&self, changes: &mut Changes, cf: ColumnFamily, from: &[u8], to: &[u8]) {
        match (self, changes) {
            (Self::Rocks(db), Changes::Rocks(changes)) => db.delete_range(changes, cf, from, to),
            (_, changes) => changes.add(Change::delete_range(cf, from, to)),
        }
    }

    pub fn write(&self, changes: Changes, logged: bool) -> Result<(), Error> {
        match (self, changes) {
            (Self::Rocks(db), Changes::Rocks(changes)) => db.write(changes, logged)?,
            (Self::Memory(memory), Changes::Memory(changes)) => memory.write(changes),
            _ => unreachable!("a batch of another database"),
        }
        Ok(())
    }

    pub fn sync_log(&self) -> Result<(), Error> {
        match self {
            Self::Rocks(db) => db.sync_log()?,
            Self::Memory(memory) => memory.sync(),
        }
        Ok(())
    }

    pub fn flush(&self) -> Result<(), Error> {
        match self {
            Self::Rocks(db) => db.flush()?,
            Self::Memory(memory) => memory.flush(),
        }
        Ok(())
    }

    pub fn get(&self, cf: ColumnFamily, key: &[u8], tier: ReadTier) -> Result<Option<Bytes>, Error> {
        match self {
            Self::Rocks(db) => db.get(cf, key, tier),
            Self::Memory(memory) if tier == ReadTier::Persisted => Ok(memory.get_durable(cf, key)),
            Self::Memory(memory) => Ok(memory.families().get(cf, key)),
        }
    }

    pub fn scan(&self, cf: ColumnFamily, range: &KeyRange, direction: Direction) -> Scan<'_> {
        Scan(match self {
            Self::Rocks(db) => Kind::Rocks(db.scan(cf, range, direction)),
            Self::Memory(memory) => Kind::Memory(memory.families().entries(cf, range), direction),
        })
    }

    pub fn scan_past_cache(&self, cf: ColumnFamily, range: &KeyRange) -> Scan<'_> {
        match self {
            Self::Rocks(db) => Scan(Kind::Rocks(db.scan_past_cache(cf, range))),
            Self::Memory(_) => self.scan(cf, range, Direction::Forward),
        }
    }

    pub fn moment(&self) -> Moment<'_> {
        match self {
            Self::Rocks(db) => Moment::Rocks(db.moment()),
            Self::Memory(memory) => Moment::Memory(memory.families()),
        }
    }

    pub fn get_at(
        &self,
        snapshot: &Moment<'_>,
        cf: ColumnFamily,
        key: &[u8],
        tier: ReadTier,
    ) -> Result<Option<Bytes>, Error> {
        match (self, snapshot) {
            (Self::Rocks(db), Moment::Rocks(snapshot)) => db.get_at(snapshot, cf, key, tier),
            (_, Moment::Memory(families)) => Ok(families.get(cf, key)),
            _ => unreachable!("a snapshot of another database"),
        }
    }

    pub fn scan_at<'a>(
        &'a self,
        snapshot: &'a Moment<'_>,
        cf: ColumnFamily,
        range: &KeyRange,
        direction: Direction,
        tier: ReadTier,
    ) -> Scan<'a> {
        Scan(match (self, snapshot) {
            (Self::Rocks(db), Moment::Rocks(snapshot)) => Kind::Rocks(db.scan_at(snapshot, cf, range, direction, tier)),
            (_, Moment::Memory(families)) => Kind::Memory(families.entries(cf, range), direction),
            _ => unreachable!("a snapshot of another database"),
        })
    }

    pub fn scan_past_cache_at<'a>(&'a self, snapshot: &'a Moment<'_>, cf: ColumnFamily, range: &KeyRange) -> Scan<'a> {
        match (self, snapshot) {
            (Self::Rocks(db), Moment::Rocks(snapshot)) => Scan(Kind::Rocks(db.scan_past_cache_at(snapshot, cf, range))),
            _ => self.scan_at(snapshot, cf, range, Direction::Forward, ReadTier::All),
        }
    }

    /// Returns the RocksDB database, or `None` for a database in memory, which has no files.
    pub fn files(&self) -> Option<&database::Database> {
        match self {
            Self::Rocks(db) => db.files(),
            Self::Memory(_) => None,
        }
    }

    pub fn status(&self) -> RocksStatus {
        match self {
            Self::Rocks(db) => db.status(),
            Self::Memory(memory) => {
                let memtable_bytes = ColumnFamily::ALL.into_iter().map(|cf| memory.bytes(cf)).sum();
                RocksStatus { memtable_bytes, ..RocksStatus::default() }
            }
        }
    }
}

impl Changes {
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Rocks(changes) => changes.is_empty(),
            Self::Memory(changes) => changes.is_empty(),
        }
    }

    pub fn size_in_bytes(&self) -> usize {
        match self {
            Self::Rocks(changes) => changes.size_in_bytes(),
            Self::Memory(changes) => changes.iter().map(Change::bytes).sum(),
        }
    }

    fn add(&mut self, change: Change) {
        match self {
            Self::Memory(changes) => changes.push(change),
            Self::Rocks(_) => unreachable!("a batch of another database"),
        }
    }
}

impl Scan<'_> {
    /// The next key and value, or `None` at the end of the range.
    pub fn next_entry(&mut self) -> onggi_types::error::Result<Option<(&[u8], &[u8])>> {
        match &mut self.0 {
            Kind::Rocks(scan) => scan.next_entry(),
            Kind::Memory(entries, direction) => {
                match direction {
                    Direction::Forward => entries.forward(),
                    Direction::Reverse => entries.backward(),
                }
                Ok(entries.current())
            }
        }
    }
}
