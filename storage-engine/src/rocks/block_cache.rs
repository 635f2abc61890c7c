//! Block cache: the blocks, indexes, filters and payloads that the databases of a process keep in memory. This module
//! decides its size, which grows with the databases' tables (docs/internals/storage.md).

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use rocksdb::Cache;

use super::{ColumnFamily, Rocks};

/// The cache grows by one byte for so many bytes of tables. Filters and indexes are about 3 % of a table, and RocksDB
/// protects them from other blocks only in one half of the cache.
const TABLE_BYTES_PER_CACHE_BYTE: u64 = 16;

/// All clones are one cache, which the disks of a process can share.
#[derive(Clone)]
pub struct BlockCache {
    cache: Cache,
    bytes_min: usize,
    bytes_max: usize,
    /// The sum of all `CacheShare`s.
    table_bytes: Arc<Mutex<u64>>,
}

impl BlockCache {
    /// Creates a cache of a fixed size.
    pub fn new(bytes: usize) -> Self {
        Self::growing(bytes, bytes)
    }

    /// Creates a cache that has `bytes_min` while the databases are empty, and never more than `bytes_max`.
    pub fn growing(bytes_min: usize, bytes_max: usize) -> Self {
        let bytes_min = bytes_min.min(bytes_max);
        Self { cache: Cache::new_lru_cache(bytes_min), bytes_min, bytes_max, table_bytes: Arc::default() }
    }

    pub(super) fn handle(&self) -> &Cache {
        &self.cache
    }

    fn capacity(&self, table_bytes: u64) -> usize {
        let growth = usize::try_from(table_bytes / TABLE_BYTES_PER_CACHE_BYTE).unwrap_or(usize::MAX);
        self.bytes_min.saturating_add(growth).min(self.bytes_max)
    }
}

impl fmt::Debug for BlockCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {} bytes", self.bytes_min, self.bytes_max)
    }
}

/// The tables of one database, which count for the size of the cache until this is dropped.
pub(super) struct CacheShare {
    cache: BlockCache,
    table_bytes: Mutex<u64>,
}

impl CacheShare {
    pub fn new(cache: &BlockCache) -> Self {
        Self { cache: cache.clone(), table_bytes: Mutex::new(0) }
    }

    fn set_table_bytes(&self, bytes: u64) {
        // This lock also keeps the changes of the capacity in order.
        let mut total = self.cache.table_bytes.lock();
        let before = std::mem::replace(&mut *self.table_bytes.lock(), bytes);
        if before != bytes {
            *total = *total - before + bytes;
            let mut handle = self.cache.handle().clone();
            handle.set_capacity(self.cache.capacity(*total));
        }
    }
}

impl Drop for CacheShare {
    fn drop(&mut self) {
        self.set_table_bytes(0);
    }
}

impl Rocks {
    /// Adjusts the cache to the current size of the tables. Raft logs do not count, because they are read in order.
    pub(super) fn resize_block_cache(&self) {
        let Some(share) = &self.inner.cache_share else { return };
        let Some(database) = self.inner.database.files() else { return };
        let families = ColumnFamily::ALL.into_iter().filter(|cf| !cf.is_logged());
        share.set_table_bytes(families.map(|cf| database.usage(cf).table_bytes).sum());
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{BlockCache, CacheShare};
    use crate::disk::Poison;
    use crate::rocks::{ColumnFamily, Durability, Rocks, RocksOptions};

    const MIB: usize = 1 << 20;
    const RECORDS: u32 = 200_000;

    fn open(path: &Path, block_cache: BlockCache) -> Rocks {
        Rocks::open(path, &RocksOptions { block_cache, ..RocksOptions::default() }, Poison::default()).unwrap()
    }

    /// Reads keys that lie between the stored ones, and returns how many of them a second read finds absent without
    /// the disk.
    fn absent_keys_known_in_memory(rocks: &Rocks) -> usize {
        let keys: Vec<[u8; 4]> = (0..RECORDS).step_by(200).map(|number| (2 * number + 1).to_be_bytes()).collect();
        for key in &keys {
            assert_eq!(rocks.get(ColumnFamily::Metadata, key).unwrap(), None);
        }
        keys.iter().filter(|key| rocks.get_in_memory(ColumnFamily::Metadata, key.as_slice()).is_some()).count()
    }

    #[test]
    fn the_cache_follows_the_tables_of_all_open_databases_within_its_bounds() {
        let cache = BlockCache::growing(MIB, 4 * MIB);
        let capacity = || cache.capacity(*cache.table_bytes.lock());
        let first = CacheShare::new(&cache);
        let second = CacheShare::new(&cache);
        assert_eq!(capacity(), MIB);
        first.set_table_bytes(16 << 20);
        second.set_table_bytes(16 << 20);
        assert_eq!(capacity(), 3 * MIB);
        second.set_table_bytes(1 << 40);
        assert_eq!(capacity(), 4 * MIB);
        drop(second);
        assert_eq!(capacity(), 2 * MIB);
    }

    #[test]
    fn a_growing_cache_holds_the_filters_that_its_first_size_cannot() {
        let directory = tempfile::tempdir().unwrap();
        let rocks = open(directory.path(), BlockCache::new(MIB));
        let mut batch = rocks.batch();
        // The values do not compress, so that a record takes about as much space as that of an object.
        let mut state = 1_u64;
        for number in 0..RECORDS {
            let mut value = Vec::new();
            for _ in 0..8 {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                value.extend(state.to_be_bytes());
            }
            batch.put(ColumnFamily::Metadata, &(2 * number).to_be_bytes(), &value);
        }
        rocks.write(batch, Durability::Unlogged).unwrap();
        rocks.flush().unwrap();
        // The filters of level 0 are pinned, whatever the size of the cache.
        let everything = crate::rocks::compactor::Slice { first: None, last: None };
        rocks.inner.database.files().unwrap().compact(ColumnFamily::Metadata, &everything, None).unwrap();
        drop(rocks);

        let small = 64 << 10;
        let fixed = absent_keys_known_in_memory(&open(directory.path(), BlockCache::new(small)));
        let growing = absent_keys_known_in_memory(&open(directory.path(), BlockCache::growing(small, 64 * MIB)));
        assert!(fixed < 500 && growing > 950, "of 1000 keys, {fixed} with a fixed cache and {growing} with growth");
    }
}
