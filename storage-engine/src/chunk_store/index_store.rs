//! Index store: the ordered keys and values of the chunk index, as a trait, so that crash tests can simulate them.
//! Contract: batches are atomic. A crash leaves a prefix of the batches, which has at least every batch that was
//! written before the last completed `flush`.

use std::ops::ControlFlow;

use bytes::Bytes;
use onggi_types::error::Result;

use crate::rocks::{ColumnFamily, Direction, Durability, KeyRange, Rocks};

#[cfg(test)]
pub use memory::MemoryIndexStore;

pub enum IndexWrite {
    Put { key: Vec<u8>, value: Bytes },
    Delete { key: Vec<u8> },
}

/// Called with each key and value. Returns whether to continue.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// The storage behind the chunk index. All calls except `get_in_memory` may wait for the disk.
pub trait IndexStore: Send + Sync {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;
    /// Like `get`, but also returns `None` if the value would have to be read from the disk.
    fn get_in_memory(&self, _key: &[u8]) -> Option<Bytes> {
        None
    }
    /// Visits keys in `from..to` in order until told to stop.
    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<()>;
    fn write(&self, batch: Vec<IndexWrite>) -> Result<()>;
    /// Makes every batch written so far durable.
    fn flush(&self) -> Result<()>;
    /// Upper limit of the bytes that a flush writes.
    fn unflushed_bytes(&self) -> u64;
}

// The chunk index in RocksDB, without a write-ahead log. Entries that were not flushed are found again in the extents.

pub struct RocksIndexStore {
    rocks: Rocks,
}

impl RocksIndexStore {
    pub fn new(rocks: Rocks) -> Self {
        Self { rocks }
    }
}

impl IndexStore for RocksIndexStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.rocks.get(ColumnFamily::ChunkIndex, key)
    }

    fn get_in_memory(&self, key: &[u8]) -> Option<Bytes> {
        self.rocks.get_in_memory(ColumnFamily::ChunkIndex, key)?
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<()> {
        let mut scan = self.rocks.scan(ColumnFamily::ChunkIndex, &KeyRange::new(from, to), Direction::Forward);
        while let Some((key, value)) = scan.next_entry()? {
            if visit(key, value).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn write(&self, writes: Vec<IndexWrite>) -> Result<()> {
        let mut batch = self.rocks.batch();
        for write in writes {
            match write {
                IndexWrite::Put { key, value } => batch.put(ColumnFamily::ChunkIndex, &key, &value),
                IndexWrite::Delete { key } => batch.delete(ColumnFamily::ChunkIndex, &key),
            }
        }
        self.rocks.write(batch, Durability::Unlogged)
    }

    fn flush(&self) -> Result<()> {
        self.rocks.flush()
    }

    /// Counts the whole database, because all column families are flushed together.
    fn unflushed_bytes(&self) -> u64 {
        self.rocks.status().memtable_bytes
    }
}

#[cfg(test)]
mod memory;
