//! Ingestion: writes sorted keys to a table file outside the database, and adds that file to the database as it is. The
//! keys pass through no memtable. All functions block.
//!
//! Invariant: ingesting a table neither changes nor removes its file, so the caller can repeat it after a crash.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::LazyLock;

use onggi_types::error::{Error, ErrorKind, Result};
use rocksdb::{Options, SstFileWriter};

use super::overlay::Change;
use super::record_cache::CACHED;
use super::{ColumnFamily, Rocks, RocksOptions, fault};

/// How often a table waits for compactions, for a quarter of a second each time. It then is ingested anyway.
const WAITS_MAX: usize = 240;

/// A writer borrows its options. The format of a table depends on no setting, so all disks share these.
static TABLE_OPTIONS: LazyLock<[Options; ColumnFamily::ALL.len()]> = LazyLock::new(|| {
    let options = RocksOptions::default();
    ColumnFamily::ALL.map(|cf| options.for_table_writer(cf))
});

/// Writes a table file, always on the real file system.
pub struct TableWriter(SstFileWriter<'static>);

impl TableWriter {
    pub fn create(cf: ColumnFamily, path: &Path) -> Result<Self> {
        let options: &'static Options = &TABLE_OPTIONS[cf as usize];
        let writer = SstFileWriter::create(options);
        writer.open(path).map_err(|error| fault("create a table", error))?;
        Ok(Self(writer))
    }

    /// Fails unless `key` is greater than all keys before it.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.0.put(key, value).map_err(|error| fault("write a table", error))
    }

    /// Returns the size of the file so far.
    pub fn bytes(&self) -> u64 {
        self.0.file_size()
    }

    /// Completes and syncs the file, and returns its size. Fails if it has no key.
    pub fn finish(mut self) -> Result<u64> {
        self.0.finish().map_err(|error| fault("finish a table", error))?;
        Ok(self.0.file_size())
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

    /// RocksDB refuses a damaged table before it changes anything, so the disk takes further writes. Otherwise each
    /// repetition after a start would stop all its groups again.
    fn ingest_failed(&self, error: rocksdb::Error) -> Error {
        let error = fault("add a table to rocksdb", error);
        if error.kind == ErrorKind::Corrupt { self.read_failed(error) } else { self.write_failed(error) }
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
    use onggi_types::error::ErrorKind;

    use super::TableWriter;
    use crate::disk::Poison;
    use crate::rocks::{ColumnFamily, Durability, Rocks, RocksOptions};

    const RECORDS: ColumnFamily = ColumnFamily::Metadata;

    #[test]
    fn a_table_is_durable_hidden_from_older_snapshots_and_can_be_ingested_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("staged.sst");
        let mut table = TableWriter::create(RECORDS, &path).unwrap();
        table.put(b"key", b"value").unwrap();
        let bytes = table.finish().unwrap();
        let staged = std::fs::read(&path).unwrap();
        assert_eq!(staged.len() as u64, bytes);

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
    fn a_table_refuses_keys_out_of_order() {
        let directory = tempfile::tempdir().unwrap();
        let mut table = TableWriter::create(RECORDS, &directory.path().join("staged.sst")).unwrap();
        table.put(b"b", b"").unwrap();
        table.put(b"a", b"").unwrap_err();
    }
}
