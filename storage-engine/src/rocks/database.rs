//! Database: RocksDB, reduced to the calls that this module needs. It holds the handles of column families, and sets
//! the options of single reads and writes. `Rocks` decides when a write is allowed, and what an error means.
//!
//! Tests use `simulated` instead, which has types and methods of the same names.

use std::path::Path;

use bytes::Bytes;
use rocksdb::{
    BottommostLevelCompaction, CompactOptions, DB, Error, FlushOptions, ReadOptions, ReadTier, SnapshotWithThreadMode,
    WriteOptions,
};

use super::compactor::{BlobFile, Slice, Usage};
use super::skipped::{SkippedRange, SkippedRanges};
use super::{ColumnFamily, Direction, KeyRange, RocksOptions, RocksStatus};

pub use super::scan::Scan;

/// Most batches fit into this many bytes, so that their buffer need not grow.
const BATCH_CAPACITY_BYTES: usize = 8 * 1024;

pub type Changes = rocksdb::WriteBatch;

/// A RocksDB snapshot: the records at one moment.
pub type Moment<'a> = SnapshotWithThreadMode<'a, DB>;

/// A scan that must not block gives up after this many consecutive deleted or overwritten rows.
const SKIPPED_IN_MEMORY_MAX: u64 = 1000;

pub struct Database(DB, SkippedRanges);

impl Database {
    pub fn open(path: &Path, options: &RocksOptions) -> Result<Self, Error> {
        DB::open_cf_descriptors(&options.database(), path, options.column_families()).map(Self::new)
    }

    /// Opens the database without changing any file or starting a compaction.
    pub fn open_read_only(path: &Path, options: &RocksOptions) -> Result<Self, Error> {
        DB::open_cf_descriptors_read_only(&options.database(), path, options.column_families(), false).map(Self::new)
    }

    fn new(db: DB) -> Self {
        Self(db, SkippedRanges::default())
    }

    /// Returns the sequence number of the last change. The numbers ascend with each change.
    pub fn last_sequence(&self) -> u64 {
        self.0.latest_sequence_number()
    }

    pub fn changes(&self) -> Changes {
        Changes::with_capacity_bytes(BATCH_CAPACITY_BYTES)
    }

    pub fn put(&self, changes: &mut Changes, cf: ColumnFamily, key: &[u8], value: &[u8]) {
        changes.put_cf(self.handle(cf), key, value);
    }

    pub fn delete(&self, changes: &mut Changes, cf: ColumnFamily, key: &[u8]) {
        changes.delete_cf(self.handle(cf), key);
    }

    pub fn delete_range(&self, changes: &mut Changes, cf: ColumnFamily, from: &[u8], to: &[u8]) {
        changes.delete_range_cf(self.handle(cf), from, to);
    }

    /// Writes all changes or none, through the write-ahead log if `logged`. Does not sync.
    pub fn write(&self, changes: Changes, logged: bool) -> Result<(), Error> {
        let mut options = WriteOptions::default();
        options.disable_wal(!logged);
        self.0.write_opt(changes, &options)
    }

    pub fn sync_log(&self) -> Result<(), Error> {
        self.0.flush_wal(true)
    }

    pub fn flush(&self) -> Result<(), Error> {
        let families = ColumnFamily::ALL.map(|cf| self.handle(cf));
        self.0.flush_cfs_opt(&families, &FlushOptions::default())
    }

    pub fn get(&self, cf: ColumnFamily, key: &[u8], tier: ReadTier) -> Result<Option<Bytes>, Error> {
        self.get_with(cf, key, &read_from(tier))
    }

    pub fn scan(&self, cf: ColumnFamily, range: &KeyRange, direction: Direction) -> Scan<'_> {
        self.scan_with(cf, range, direction, ReadOptions::default())
    }

    /// Scans forward without filling the block cache. Like every read, it verifies checksums.
    pub fn scan_past_cache(&self, cf: ColumnFamily, range: &KeyRange) -> Scan<'_> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        self.scan_with(cf, range, Direction::Forward, options)
    }

    pub fn moment(&self) -> Moment<'_> {
        self.0.snapshot()
    }

    pub fn get_at(
        &self,
        snapshot: &Moment<'_>,
        cf: ColumnFamily,
        key: &[u8],
        tier: ReadTier,
    ) -> Result<Option<Bytes>, Error> {
        let mut options = read_from(tier);
        options.set_snapshot(snapshot);
        self.get_with(cf, key, &options)
    }

    pub fn scan_at<'a>(
        &'a self,
        snapshot: &'a Moment<'_>,
        cf: ColumnFamily,
        range: &KeyRange,
        direction: Direction,
        tier: ReadTier,
    ) -> Scan<'a> {
        let mut options = read_from(tier);
        options.set_snapshot(snapshot);
        if tier == ReadTier::BlockCache {
            options.set_max_skippable_internal_keys(SKIPPED_IN_MEMORY_MAX);
        }
        self.scan_with(cf, range, direction, options)
    }

    /// Like `scan_past_cache`, but reads from a snapshot.
    pub fn scan_past_cache_at<'a>(&'a self, snapshot: &'a Moment<'_>, cf: ColumnFamily, range: &KeyRange) -> Scan<'a> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_snapshot(snapshot);
        self.scan_with(cf, range, Direction::Forward, options)
    }

    /// Whether flushes or compactions are so far behind that RocksDB will soon delay every write. It does so from three
    /// full memtables, 20 tables in level 0, or 64 GiB that wait for a compaction.
    pub fn is_behind(&self, cf: ColumnFamily) -> bool {
        let property = |name: &str| self.0.property_int_value_cf(self.handle(cf), name).ok().flatten().unwrap_or(0);
        property("rocksdb.num-immutable-mem-table") >= 2
            || property("rocksdb.num-files-at-level0") >= 12
            || property("rocksdb.estimate-pending-compaction-bytes") >= 32 << 30
    }

    pub fn status(&self) -> RocksStatus {
        let database = |name: &str| self.0.property_int_value(name).ok().flatten().unwrap_or(0);
        let family = |cf: ColumnFamily, name: &str| {
            self.0.property_int_value_cf(self.handle(cf), name).ok().flatten().unwrap_or(0)
        };
        let sum = |name: &str| ColumnFamily::ALL.into_iter().map(|cf| family(cf, name)).sum::<u64>();
        RocksStatus {
            memtable_bytes: sum("rocksdb.cur-size-all-mem-tables"),
            // One cache serves all column families, and each reports its whole size.
            block_cache_bytes: family(ColumnFamily::Metadata, "rocksdb.block-cache-usage"),
            file_bytes: sum("rocksdb.total-sst-files-size") + sum("rocksdb.total-blob-file-size"),
            record_file_bytes: family(ColumnFamily::Metadata, "rocksdb.total-sst-files-size")
                + family(ColumnFamily::ChunkIndex, "rocksdb.total-sst-files-size"),
            compaction_pending_bytes: sum("rocksdb.estimate-pending-compaction-bytes"),
            flushes_running: database("rocksdb.num-running-flushes"),
            compactions_running: database("rocksdb.num-running-compactions"),
            background_errors: database("rocksdb.background-errors"),
            writes_stopped: database("rocksdb.is-write-stopped") != 0,
        }
    }

    pub fn files(&self) -> Option<&Self> {
        Some(self)
    }

    /// Returns the sizes of a column family, without reading from the disk.
    pub fn usage(&self, cf: ColumnFamily) -> Usage {
        let property = |name: &str| self.0.property_int_value_cf(self.handle(cf), name).ok().flatten().unwrap_or(0);
        Usage {
            memtable_bytes: property("rocksdb.cur-size-all-mem-tables"),
            table_bytes: property("rocksdb.live-sst-files-size"),
            blob_bytes: property("rocksdb.live-blob-file-size"),
            blob_garbage_bytes: property("rocksdb.live-blob-file-garbage-size"),
            keys: property("rocksdb.estimate-num-keys"),
        }
    }

    /// Estimates the bytes of the keys `from ≤ key < to` in tables, from their indexes.
    pub fn table_bytes_between(&self, cf: ColumnFamily, from: &[u8], to: &[u8]) -> u64 {
        self.0.get_approximate_sizes_cf(self.handle(cf), &[rocksdb::Range::new(from, to)]).into_iter().sum()
    }

    /// Adds a table file to the database, by moving or by copying it.
    pub fn ingest(&self, cf: ColumnFamily, path: &Path, is_moved: bool) -> Result<(), Error> {
        let mut options = rocksdb::IngestExternalFileOptions::default();
        options.set_move_files(is_moved);
        self.0.ingest_external_file_cf_opts(self.handle(cf), &options, vec![path])
    }

    /// Returns the blob files, oldest first. RocksDB reports the garbage of each only in a human-readable text; a test
    /// checks its format.
    pub fn blob_files(&self, cf: ColumnFamily) -> Result<Vec<BlobFile>, Error> {
        let text = self.0.property_value_cf(self.handle(cf), "rocksdb.sstables")?.unwrap_or_default();
        let file = |line: &str| {
            let field = |name| line.split_whitespace().skip_while(|word| *word != name).nth(1)?.parse::<u64>().ok();
            let bytes = field("total_blob_bytes:")?;
            let garbage_bytes = field("garbage_blob_bytes:")?;
            let live_bytes = bytes.saturating_sub(garbage_bytes);
            Some(BlobFile { number: field("blob_file_number:")?, live_bytes, garbage_bytes })
        };
        Ok(text.lines().filter(|line| line.starts_with("blob_file_number:")).filter_map(file).collect())
    }

    /// Divides the keys into slices that have about `bytes` of tables in the last level.
    pub fn slices(&self, cf: ColumnFamily, bytes: u64) -> Result<Vec<Slice>, Error> {
        let mut files = self.0.live_files()?;
        files.retain(|file| file.column_family_name == cf.name());
        let last_level = files.iter().map(|file| file.level).max().filter(|level| *level > 0);
        files.retain(|file| Some(file.level) == last_level);
        files.sort_by(|a, b| a.start_key.cmp(&b.start_key));
        files.pop();
        let mut slices = Vec::new();
        let mut first = None;
        let mut sum = 0;
        for file in files {
            sum += file.size as u64;
            if let Some(last) = file.end_key
                && sum >= bytes
            {
                let next = [&last[..], &[0]].concat();
                slices.push(Slice { first: first.replace(next), last: Some(last) });
                sum = 0;
            }
        }
        slices.push(Slice { first, last: None });
        Ok(slices)
    }

    /// Compacts a slice into the last level, and moves its payloads out of the oldest `blob_share` of the blob files.
    /// If that fails, RocksDB fails the next write.
    pub fn compact(&self, cf: ColumnFamily, slice: &Slice, blob_share: Option<f64>) -> Result<(), Error> {
        let set_cutoff = |share: f64| {
            self.0.set_options_cf(self.handle(cf), &[("blob_garbage_collection_age_cutoff", &share.to_string())])
        };
        let mut options = manual_compaction();
        if let Some(share) = blob_share {
            set_cutoff(share)?;
            options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        }
        self.0.compact_range_cf_opt(self.handle(cf), slice.first.as_ref(), slice.last.as_ref(), &options);
        blob_share.map_or(Ok(()), |_| set_cutoff(0.0))
    }

    pub fn skipped_ranges(&self) -> &SkippedRanges {
        &self.1
    }

    /// Estimates the bytes that tables hold of a range. May read their indexes.
    pub fn table_bytes_in(&self, range: &SkippedRange) -> u64 {
        self.table_bytes_between(range.cf, &range.first, &range.last)
    }

    /// Removes the deleted and overwritten rows of a range that no snapshot sees. If a memtable has keys of the range,
    /// all column families are flushed first, as of one moment. If that fails, RocksDB fails the next write.
    pub fn compact_skipped(&self, range: &SkippedRange) {
        let mut options = manual_compaction();
        // Otherwise a table that overlaps no other is moved to the last level with its tombstones.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.0.compact_range_cf_opt(self.handle(range.cf), Some(&range.first), Some(&range.last), &options);
    }

    fn get_with(&self, cf: ColumnFamily, key: &[u8], options: &ReadOptions) -> Result<Option<Bytes>, Error> {
        Ok(self.0.get_cf_opt(self.handle(cf), key, options)?.map(Bytes::from))
    }

    fn scan_with(&self, cf: ColumnFamily, range: &KeyRange, direction: Direction, options: ReadOptions) -> Scan<'_> {
        let iterator = self.0.raw_iterator_cf_opt(self.handle(cf), range.bound(options));
        Scan::new(iterator, cf, range.clone(), direction, self.skipped_ranges())
    }

    fn handle(&self, cf: ColumnFamily) -> &rocksdb::ColumnFamily {
        let handle = self.0.cf_handle(cf.name());
        handle.unwrap_or_else(|| unreachable!("every column family is opened with the database"))
    }
}

fn read_from(tier: ReadTier) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_read_tier(tier);
    options
}

/// Returns the options of a compaction that waits for the database's automatic one, so that it takes no second thread.
fn manual_compaction() -> CompactOptions {
    let mut options = CompactOptions::default();
    options.set_exclusive_manual_compaction(true);
    options
}
