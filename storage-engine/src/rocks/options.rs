//! Options of RocksDB, with the reason for each. All others have their default values.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, DBRecoveryMode, LogLevel,
    Options,
};

use super::background_threads::JOBS_PER_DATABASE;
use super::{BlockCache, ColumnFamily};

const MIB: usize = 1 << 20;

pub(super) const COMPACTION_BYTES_MAX: u64 = 256 << 20;

/// Smaller payloads stay in tables. A reference to a blob file would save little, and reading takes one more lookup.
const BLOB_BYTES_MIN: usize = 1024;

/// A table is compacted at once if this many of twice as many consecutive records are tombstones. Skipping this many
/// takes a listing as long as the rest of its request.
pub(super) const DENSE_DELETES: usize = 1000;

#[derive(Clone, Debug)]
pub struct RocksOptions {
    /// The cache for all column families together.
    pub block_cache: BlockCache,
    /// Size of the memtables of all column families together. One flush writes them all, so this is also how much of
    /// the Raft logs a restart replays at most.
    pub write_buffer_bytes: usize,
    /// With larger write-ahead logs, the memtables are flushed, so that old logs can be deleted.
    pub wal_bytes_max: u64,
    /// Table and blob files that are kept open. RocksDB takes 20 at least.
    pub open_files_max: usize,
    /// The database is on a hard disk. `StorageEngine::open` sets this.
    pub is_rotational: bool,
    /// Space that is allocated in advance for the journal. With 0, the database is never opened read-only.
    pub journal_bytes: u64,
    /// The database is opened read-only if the disk has less free space than this, in addition to the space for
    /// flushing its logs.
    pub writable_free_bytes: u64,
}

impl Default for RocksOptions {
    fn default() -> Self {
        Self {
            block_cache: BlockCache::new(64 * MIB),
            write_buffer_bytes: 64 * MIB,
            // The log holds the payloads of small objects too, so it grows about as fast as the memtables do.
            wal_bytes_max: 256 * MIB as u64,
            open_files_max: 1024,
            is_rotational: false,
            journal_bytes: 0,
            writable_free_bytes: 32 * MIB as u64,
        }
    }
}

impl RocksOptions {
    pub(super) fn database(&self) -> Options {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        // A flush writes all families at one moment, so that metadata, payloads and last-applied marks, which have no
        // write-ahead log, are on disk together or not at all.
        options.set_atomic_flush(true);
        // After a power loss, the log may end in a torn, partly zeroed or reordered part that was never synced, and so
        // never acknowledged. Replay stops there. `TolerateCorruptedTailRecords` refuses to open on a torn record with
        // a bad checksum, and `AbsoluteConsistency` on any such end. The log store checks by its sync mark that replay
        // did not stop *before* what was synced (docs/internals/storage.md).
        options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
        // RocksDB refuses unlogged writes if it recycles log files: it tells old records from damage by sequence numbers
        // without gaps.
        options.set_recycle_log_file_num(0);
        // Detects a closed log file that is missing, or shorter than when it was synced.
        options.set_track_and_verify_wals_in_manifest(true);
        // Refuses damaged files instead of reading around the damage. Stops for good when a background flush, or its
        // sync of the log, meets an I/O error.
        options.set_paranoid_checks(true);
        options.set_max_total_wal_size(self.wal_bytes_max);
        options.set_db_write_buffer_size(self.write_buffer_bytes);
        options.set_max_background_jobs(JOBS_PER_DATABASE);
        // Writes back during a flush or compaction instead of all at its end, because a large sync delays the small
        // ones of the log.
        options.set_bytes_per_sync(MIB as u64);
        // Deleting obsolete files is slow on some file systems, so it never happens in the thread of a reader or
        // writer.
        options.set_avoid_unnecessary_blocking_io(true);
        // `POSIX_FADV_RANDOM` turns off the kernel's read-ahead, and RocksDB has none of its own for a scan of blob files.
        // A Raft snapshot would then wait for the disk at each payload.
        options.set_advise_random_on_open(false);
        // Limits the number of file descriptors. The table cache reopens what it needs.
        options.set_max_open_files(i32::try_from(self.open_files_max).unwrap_or(i32::MAX));
        // Each shard of the table cache keeps at least one file, so 64 shards would exceed a small limit.
        options.set_table_cache_num_shard_bits((self.open_files_max / 16).max(1).ilog2().min(6) as i32);
        // Otherwise every file is opened at the start, which gets slower with every object.
        options.set_skip_stats_update_on_db_open(true);
        // The manifest is replayed at open, so it is rewritten before that takes long.
        options.set_max_manifest_file_size(16 * MIB);
        options.set_log_level(LogLevel::Warn);
        options.set_max_log_file_size(4 * MIB);
        options.set_keep_log_file_num(4);
        options
    }

    pub(super) fn for_table_writer(&self, cf: ColumnFamily) -> Options {
        let cache = self.block_cache.handle();
        let mut options = self.column_family(cf, cache);
        if cf == ColumnFamily::InlinePayload {
            // A compaction moves these payloads to blob files, which compress each by itself. Similar payloads that had
            // shared a block would then take many times the space that was checked for them.
            let mut table = table(cache);
            table.set_block_size(BLOB_BYTES_MIN);
            options.set_block_based_table_factory(&table);
        }
        options
    }

    pub(super) fn column_families(&self) -> Vec<ColumnFamilyDescriptor> {
        let cache = self.block_cache.handle();
        ColumnFamily::ALL.map(|cf| ColumnFamilyDescriptor::new(cf.name(), self.column_family(cf, cache))).into()
    }

    fn column_family(&self, cf: ColumnFamily, cache: &Cache) -> Options {
        let mut options = Options::default();
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_block_based_table_factory(&table(cache));
        // The limit for all memtables together decides when to flush. A single one may take half of it.
        options.set_write_buffer_size(self.write_buffer_bytes / 2);
        // Writers can continue during a flush. The limit for all memtables still applies.
        options.set_max_write_buffer_number(4);
        // The input of a compaction stays until its output is complete, and the default of 1.6 GiB exceeds the reserve.
        options.set_max_compaction_bytes(COMPACTION_BYTES_MAX);
        if cf == ColumnFamily::Metadata {
            // A scan steps over each deleted key until a compaction removes it.
            options.add_compact_on_deletion_collector_factory(2 * DENSE_DELETES, DENSE_DELETES, 0.0);
        }
        if cf == ColumnFamily::InlinePayload {
            self.payloads_in_blob_files(&mut options, cache);
        }
        options
    }

    /// Keeps payloads in blob files. They are written once, and compaction moves references of 30 bytes instead of
    /// them.
    fn payloads_in_blob_files(&self, options: &mut Options, cache: &Cache) {
        options.set_enable_blob_files(true);
        options.set_min_blob_size(BLOB_BYTES_MIN as u64);
        options.set_blob_file_size(64 * MIB as u64);
        // A blob file keeps the compressed form even where it is longer, which costs random bytes 0.4 %. Each file
        // records its compression, and every release can read LZ4.
        options.set_blob_compression_type(DBCompressionType::Lz4);
        options.set_blob_cache(cache);
        // Only `compactor` raises the cutoff. A compaction that RocksDB starts itself would copy that part of all payloads
        // at once, whether or not the disk has space for them.
        options.set_enable_blob_gc(true);
        options.set_blob_gc_age_cutoff(0.0);
    }
}

fn table(cache: &Cache) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    // Needs fewer index entries than blocks of 4 KiB, and compresses neighbouring keys better.
    table.set_block_size(16 << 10);
    // Most reads of a PUT look for keys that do not exist. 10 bits per key give 1 % false positives.
    table.set_bloom_filter(10.0, false);
    // Keeps indexes and filters in the cache, in partitions, so that memory stays limited whatever the number of
    // objects.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_pin_top_level_index_and_filter(true);
    // Snapshots bring tables to machines of earlier releases, which must know this version and the compression.
    table.set_format_version(6);
    table
}
