//! Classifies errors of RocksDB as a failed disk, a full disk, exhausted process resources, or damage.
//!
//! Invariant: a failed sync is always a failed disk, whatever its cause.

use onggi_types::error::{DiskFault, Error, ErrorKind, Result};

use super::overlay::{MergedScan, OverlayScan};
use super::{Rocks, backend};

/// The prefixes of RocksDB's messages for a failed sync.
const SYNCS: [&str; 3] = ["While fsync", "While fdatasync", "While sync_file_range"];
/// The prefix of RocksDB's message for a failed read from a table.
const TABLE_READ: &str = "While pread";
/// The C library's texts for `ENOSPC` and `EDQUOT`.
const NO_SPACE: [&str; 2] = ["No space left on device", "Disk quota exceeded"];
/// The C library's texts for `EMFILE` and `ENFILE`, `ENOMEM`, and `EAGAIN`.
const SHORTAGES: [&str; 3] = ["Too many open files", "Cannot allocate memory", "Resource temporarily unavailable"];

pub(super) fn fault(context: &str, source: rocksdb::Error) -> Error {
    Error::new(classify(&source.kind(), source.as_ref()), context).with_source(source)
}

/// Classifies an error by its text, because RocksDB's C interface has no sub-codes. All callers use the resulting kind
/// instead of the text.
fn classify(kind: &rocksdb::ErrorKind, text: &str) -> ErrorKind {
    let has_any = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
    match kind {
        _ if has_any(&SYNCS) => ErrorKind::DiskFailed,
        _ if has_any(&NO_SPACE) => ErrorKind::Full,
        // This also overrides `Corruption`, which RocksDB reports for a file that it cannot open at startup.
        _ if has_any(&SHORTAGES) => ErrorKind::Exhausted,
        rocksdb::ErrorKind::IOError => ErrorKind::DiskFailed,
        rocksdb::ErrorKind::Corruption => ErrorKind::Corrupt,
        rocksdb::ErrorKind::NotFound => ErrorKind::NotFound,
        rocksdb::ErrorKind::Incomplete => ErrorKind::WouldBlock,
        _ => ErrorKind::Internal,
    }
}

pub(super) fn is_failed_table_read(source: &rocksdb::Error) -> bool {
    source.as_ref().contains(TABLE_READ)
}

pub(super) fn classify_open_error(source: rocksdb::Error) -> Error {
    // A file that `CURRENT` or the manifest names is not there, or `CURRENT` itself is missing.
    let signs = ["No such file or directory", "wal_dir contains existing log file"];
    let lacks_file = signs.iter().any(|sign| source.as_ref().contains(sign));
    let mut error = fault("open rocksdb", source);
    if lacks_file {
        error.kind = ErrorKind::Corrupt;
    }
    as_damage(error)
}

/// Marks a `Corrupt` error as damage in the database. Other errors are returned unchanged.
pub(crate) fn as_damage(error: Error) -> Error {
    if error.kind == ErrorKind::Corrupt && error.fault() != Some(DiskFault::DamagedDatabase) {
        return Error::damaged_database(ErrorKind::Corrupt, error);
    }
    error
}

impl Rocks {
    pub(super) fn read_failed(&self, error: Error) -> Error {
        match error.kind {
            // A Raft group stops for good at any failed read, so the disk has to be opened again.
            ErrorKind::Exhausted => self.inner.poison.set(error),
            // A sector that cannot be read is damage, too.
            ErrorKind::Corrupt | ErrorKind::DiskFailed => {
                let damage = Error::damaged_database(error.kind, error);
                self.inner.poison.note_damage(&damage);
                damage
            }
            _ => error,
        }
    }

    /// Poisons the disk after a failed write, and records damage if that was the cause. RocksDB also refuses writes
    /// once a compaction has found damage.
    pub(super) fn write_failed(&self, error: Error) -> Error {
        let error = as_damage(error);
        if error.kind == ErrorKind::Corrupt {
            self.inner.poison.note_damage(&error);
        }
        self.inner.poison.set(error)
    }
}

/// A scan that reports the faults that it finds to its disk.
pub struct Scan<'a> {
    rocks: &'a Rocks,
    entries: backend::Scan<'a>,
    /// Merges the overlay into the scan. `Some` only while the database is read-only.
    merged: Option<Box<MergedScan<'a>>>,
}

impl<'a> Scan<'a> {
    pub(super) fn new(rocks: &'a Rocks, entries: backend::Scan<'a>, overlay: Option<OverlayScan<'a>>) -> Self {
        Self { rocks, entries, merged: overlay.map(|overlay| Box::new(MergedScan::new(overlay))) }
    }

    /// The next key and value, or `None` at the end of the range.
    pub fn next_entry(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        let rocks = self.rocks;
        let next = match &mut self.merged {
            Some(merged) => merged.next_entry(&mut self.entries),
            None => self.entries.next_entry(),
        };
        next.map_err(|error| rocks.read_failed(error))
    }
}

#[cfg(test)]
mod tests {
    use onggi_types::error::ErrorKind::{Corrupt, DiskFailed, Exhausted, Full};
    use rocksdb::ErrorKind::{Corruption, IOError};

    use crate::rocks::fault::classify;

    #[test]
    fn a_shortage_is_no_failed_disk_unless_a_sync_has_failed() {
        for (kind, text, expected) in [
            (IOError, "While open a file for appending: 000012.log: Too many open files", Exhausted),
            (Corruption, "IO error: While open a file for random read: 000009.sst: Too many open files", Exhausted),
            (IOError, "While appending to file: 000012.log: Cannot allocate memory", Exhausted),
            (IOError, "While fdatasync: 000012.log: Cannot allocate memory", DiskFailed),
            (IOError, "While appending to file: 000012.log: Input/output error", DiskFailed),
            (IOError, "While appending to file: 000012.log: No space left on device", Full),
            (IOError, "While fdatasync: 000012.log: No space left on device", DiskFailed),
            (Corruption, "block checksum mismatch", Corrupt),
        ] {
            assert_eq!(classify(&kind, text), expected, "{text}");
        }
    }
}
