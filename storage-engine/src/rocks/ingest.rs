//! Ingestion: builds a table file from sorted keys outside the database, and adds such a file to a database as it is. The
//! keys pass through no memtable. All functions block.
//!
//! Invariant: ingesting a table neither changes nor removes its file, so the caller can repeat it after a crash.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::LazyLock;

use onggi_types::error::{Context, Error, ErrorKind, Result};
use rocksdb::{Options, SstFileWriter};
use rustix::fs::{FallocateFlags, MemfdFlags, fallocate, memfd_create};

use super::fault::is_failed_table_read;
use super::overlay::Change;
use super::record_cache::CACHED;
use super::{ColumnFamily, Rocks, RocksOptions, fault};

/// How often a table waits for compactions, for a quarter of a second each time. It then is ingested anyway.
const WAITS_MAX: usize = 240;

/// A writer borrows its options. The format of a table depends on no setting, so all disks share these. Other machines
/// ingest these tables, so their format and compression may only change with the format level.
static TABLE_OPTIONS: LazyLock<[Options; ColumnFamily::ALL.len()]> = LazyLock::new(|| {
    let options = RocksOptions::default();
    ColumnFamily::ALL.map(|cf| options.for_table_writer(cf))
});

/// Builds a table file in memory, so it needs no space on a disk. Only the bytes that were not taken yet use memory.
pub struct TableWriter {
    writer: SstFileWriter<'static>,
    /// RocksDB only appends to this file.
    file: File,
    taken_bytes: u64,
}

impl TableWriter {
    /// Fails if `/proc` is not mounted, through which RocksDB opens the file.
    pub fn create(cf: ColumnFamily) -> Result<Self> {
        let file = memfd_create("table", MemfdFlags::CLOEXEC).map_err(io::Error::from).context("create a table")?;
        let options: &'static Options = &TABLE_OPTIONS[cf as usize];
        let writer = SstFileWriter::create(options);
        writer.open(format!("/proc/self/fd/{}", file.as_raw_fd())).map_err(|error| fault("create a table", error))?;
        Ok(Self { writer, file: file.into(), taken_bytes: 0 })
    }

    /// Fails unless `key` is greater than all keys before it.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.writer.put(key, value).map_err(|error| fault("write a table", error))
    }

    /// Returns the size of the table so far. RocksDB buffers up to 1 MiB of it, which cannot be taken yet.
    pub fn bytes(&self) -> u64 {
        self.writer.file_size()
    }

    /// Completes the table, so that all its bytes can be taken. Fails if it has no key.
    pub fn finish(&mut self) -> Result<()> {
        self.writer.finish().map_err(|error| fault("finish a table", error))
    }

    /// Removes and returns the next bytes of the table, which may be none.
    pub fn take(&mut self, bytes_max: u64) -> Result<Vec<u8>> {
        let written_bytes = self.file.metadata().context("read a table")?.len();
        let mut bytes = vec![0; bytes_max.min(written_bytes - self.taken_bytes) as usize];
        if !bytes.is_empty() {
            self.file.read_exact_at(&mut bytes, self.taken_bytes).context("read a table")?;
            self.taken_bytes += bytes.len() as u64;
            // Some sandboxes cannot punch holes. The memory is then freed with the table.
            let _ = fallocate(&self.file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 0, self.taken_bytes);
        }
        Ok(bytes)
    }
}

impl Rocks {
    /// Durably adds the keys of a table, as if they were written now. Snapshots that exist already do not see them.
    pub(crate) fn ingest(&self, cf: ColumnFamily, path: &Path) -> Result<()> {
        let Some(database) = self.inner.database.files() else {
            return Err(Error::new(ErrorKind::Internal, "a database in memory cannot ingest a table"));
        };
        // Tables are linked far faster than they are compacted, and RocksDB would then delay all writers.
        for _ in 0..WAITS_MAX {
            self.inner.poison.check()?;
            if !database.is_behind(cf) {
                break;
            }
            self.wait_for_background(&[cf]);
        }
        // RocksDB removes a file that it has moved, so it gets a second name of the file. A crash may have left that
        // name. If the file system has no hard links, RocksDB copies the file.
        let link = path.with_extension("link");
        let _ = fs::remove_file(&link);
        let is_linked = match fs::hard_link(path, &link) {
            // RocksDB would report an I/O error, which counts as a failed disk.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(Error::io("link a table", error)),
            linked => linked.is_ok(),
        };
        let source = if is_linked { link.as_path() } else { path };
        // For the record cache, any record may have changed.
        let everything = Change::DeleteRange { cf, from: Vec::new(), to: vec![0xFF] };
        let changes = if cf == CACHED { vec![everything] } else { Vec::new() };
        let ingest = || database.ingest(cf, source, is_linked).map_err(|error| self.ingest_failed(error));
        self.inner.records.write(changes, ingest)?;
        // Otherwise the compactor would take the disk for quiet, and compact the whole column family meanwhile.
        self.inner.activity.record_write(&Default::default());
        Ok(())
    }

    /// RocksDB refuses a damaged or unreadable table before it changes anything, so the disk takes further writes.
    /// Otherwise each repetition after a start would stop all its groups again.
    fn ingest_failed(&self, error: rocksdb::Error) -> Error {
        let is_unreadable = is_failed_table_read(&error);
        let error = fault("add a table to rocksdb", error);
        if is_unreadable || error.kind == ErrorKind::Corrupt {
            self.read_failed(error)
        } else {
            self.write_failed(error)
        }
    }

    /// Estimates the bytes that the keys `from ≤ key < to` take in files, without a scan. It is 0 for a database in
    /// memory.
    pub(super) fn stored_bytes(&self, cf: ColumnFamily, from: &[u8], to: &[u8]) -> u64 {
        let Some(database) = self.inner.database.files() else { return 0 };
        let table_bytes = database.table_bytes_between(cf, from, to);
        // Blob files are not ordered by key. The keys are assumed to have the same share of them as of the tables.
        let usage = database.usage(cf);
        let share = (table_bytes as f64 / usage.table_bytes.max(1) as f64).min(1.0);
        table_bytes + (usage.blob_bytes.saturating_sub(usage.blob_garbage_bytes) as f64 * share) as u64
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use onggi_types::error::ErrorKind;

    use super::TableWriter;
    use crate::disk::Poison;
    use crate::rocks::{ColumnFamily, Durability, Rocks, RocksOptions};

    const RECORDS: ColumnFamily = ColumnFamily::Metadata;

    #[test]
    fn a_table_is_durable_hidden_from_older_snapshots_and_can_be_ingested_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("staged.sst");
        let mut table = TableWriter::create(RECORDS).unwrap();
        table.put(b"key", b"value").unwrap();
        table.finish().unwrap();
        let staged = [table.take(100).unwrap(), table.take(u64::MAX).unwrap()].concat();
        assert_eq!(staged.len() as u64, table.bytes());
        std::fs::write(&path, &staged).unwrap();

        let open =
            || Rocks::open(&directory.path().join("rocks"), &RocksOptions::default(), Poison::default()).unwrap();
        for _ in 0..3 {
            let rocks = open();
            let mut batch = rocks.batch();
            batch.delete_range(RECORDS, b"a", b"z");
            rocks.write(batch, Durability::Unlogged).unwrap();
            let before = rocks.snapshot();
            // The record cache now knows that the key is absent.
            assert_eq!(before.get(RECORDS, b"key").unwrap(), None);
            rocks.ingest(RECORDS, &path).unwrap();
            assert_eq!(rocks.snapshot().get(RECORDS, b"key").unwrap().unwrap(), "value");
            assert_eq!(before.get(RECORDS, b"key").unwrap(), None);
            assert_eq!(rocks.get_persisted(RECORDS, b"key").unwrap().unwrap(), "value");
            assert_eq!(std::fs::read(&path).unwrap(), staged);
        }
        assert_eq!(open().get(RECORDS, b"key").unwrap().unwrap(), "value");
    }

    #[test]
    fn a_missing_or_damaged_table_does_not_stop_other_writes() {
        let directory = tempfile::tempdir().unwrap();
        let rocks = Rocks::open(&directory.path().join("rocks"), &RocksOptions::default(), Poison::default()).unwrap();
        let path = directory.path().join("staged.sst");
        assert_eq!(rocks.ingest(RECORDS, &path).unwrap_err().kind, ErrorKind::NotFound);
        std::fs::write(&path, [0_u8; 4096]).unwrap();
        assert_eq!(rocks.ingest(RECORDS, &path).unwrap_err().kind, ErrorKind::Corrupt);
        assert!(rocks.poison().damage().is_some());

        let mut batch = rocks.batch();
        batch.put(RECORDS, b"key", b"value");
        rocks.write(batch, Durability::Unlogged).unwrap();
        assert_eq!(rocks.snapshot().get(RECORDS, b"key").unwrap().unwrap(), "value");
    }

    #[test]
    fn an_unreadable_table_counts_as_damage_and_not_as_a_failed_disk() {
        let directory = tempfile::tempdir().unwrap();
        let rocks = Rocks::open(&directory.path().join("rocks"), &RocksOptions::default(), Poison::default()).unwrap();
        // A directory can be opened like a table, and each read fails. Its entry gives it a size on every file system.
        let path = directory.path().join("staged.sst");
        std::fs::create_dir_all(path.join("n".repeat(200))).unwrap();
        let error = rocks.ingest(RECORDS, &path).unwrap_err();
        assert!(rocks.poison().damage().is_some() && rocks.poison().cause().is_none(), "{error}");
    }

    #[test]
    fn similar_payloads_take_no_less_space_in_a_table_than_in_blob_files() {
        let mut table = TableWriter::create(ColumnFamily::InlinePayload).unwrap();
        let payload: Vec<u8> = (0..1024).map(|_| rand::random()).collect();
        for number in 0_u32..1000 {
            table.put(&number.to_be_bytes(), &payload).unwrap();
        }
        table.finish().unwrap();
        assert!((1_024_000..1_100_000).contains(&table.bytes()), "{}", table.bytes());
    }

    #[test]
    fn the_bytes_that_were_taken_use_no_memory() {
        let mut table = TableWriter::create(RECORDS).unwrap();
        let value: Vec<u8> = (0..64 << 10).map(|_| rand::random()).collect();
        for number in 0_u32..256 {
            table.put(&number.to_be_bytes(), &value).unwrap();
            table.take(u64::MAX).unwrap();
        }
        assert!(table.taken_bytes > 14 << 20, "{}", table.taken_bytes);
        assert!(table.file.metadata().unwrap().blocks() * 512 <= 4 << 20);
    }

    #[test]
    fn a_table_refuses_keys_out_of_order() {
        let mut table = TableWriter::create(RECORDS).unwrap();
        table.put(b"b", b"").unwrap();
        table.put(b"a", b"").unwrap_err();
    }
}
