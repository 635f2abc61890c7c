//! WAL zeros: keeps written zeros ahead of the records in the write-ahead log of a hard disk.
//!
//! The sync of a file that grows, or fills preallocated space, also commits the file system's journal: two seeks and two
//! flushes. Overwriting takes one of each. RocksDB writes at its own offset, whatever the size of the file, and cuts the
//! file when it closes it. After a crash, `wal_tail` does that.
//! Invariant: zeros are only ever appended by the kernel, so they cannot replace a record, however wrong the count here is.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// How many zeros are appended at a time. A hard disk takes about as long to write them as to commit the journal for
/// them.
const STEP_BYTES: usize = 2 << 20;

pub(super) struct WalZeros {
    directory: PathBuf,
    /// The log that got the last zeros, and its size then.
    extended: Option<(PathBuf, u64)>,
    /// Estimate of the zeros that records have not overwritten yet.
    ahead: usize,
}

impl WalZeros {
    pub fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), extended: None, ahead: 0 }
    }

    /// Accounts for a logged write, and appends more zeros if needed. Must be called after each logged write. RocksDB's
    /// next sync makes the zeros durable, or reports the disk's error.
    pub fn record_write(&mut self, batch_bytes: usize) {
        // A record has a header of 7 bytes in each block of 32 KiB.
        self.ahead = self.ahead.saturating_sub(batch_bytes + 7 + batch_bytes / 4096);
        // The size changes if the records have passed the zeros, or if RocksDB has begun another log.
        let is_unchanged =
            |(path, bytes): &(PathBuf, u64)| path.metadata().is_ok_and(|metadata| metadata.len() == *bytes);
        if self.ahead == 0 || !self.extended.as_ref().is_some_and(is_unchanged) {
            // An error is ignored: without zeros, syncs are only slower.
            (self.extended, self.ahead) = (self.extend().ok(), STEP_BYTES);
        }
    }

    fn extend(&self) -> io::Result<(PathBuf, u64)> {
        let paths = std::fs::read_dir(&self.directory)?.filter_map(|entry| Some(entry.ok()?.path()));
        let logs = paths.filter_map(|path| Some((log_number(&path)?, path)));
        let (_, path) = logs.max().ok_or(io::ErrorKind::NotFound)?;
        let mut file = File::options().append(true).open(&path)?;
        file.write_all(&vec![0; STEP_BYTES])?;
        Ok((path, file.metadata()?.len()))
    }
}

fn log_number(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_suffix(".log")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::{STEP_BYTES, log_number};
    use crate::disk::Poison;
    use crate::env::{FileSystem, RealDisk};
    use crate::rocks::{ColumnFamily, Durability, Rocks, RocksOptions};

    #[test]
    fn the_log_of_a_hard_disk_grows_in_few_syncs() {
        let directory = tempfile::tempdir().expect("directory");
        if RealDisk.copies_on_write(directory.path()) {
            onggi_not_tested::not_tested!("the file system does not overwrite in place");
            return;
        }
        let options = RocksOptions { is_rotational: true, ..RocksOptions::default() };
        let rocks = Rocks::open(directory.path(), &options, Poison::default()).expect("opens");
        let tenths_after_write = |key: u8| {
            let mut batch = rocks.batch();
            batch.put(ColumnFamily::RaftLog, &[key], &vec![key; STEP_BYTES / 10]);
            rocks.write(batch, Durability::Synced).expect("writes");
            let paths = std::fs::read_dir(directory.path()).expect("lists").map(|entry| entry.expect("entry").path());
            let log = paths.max_by_key(|path| log_number(path)).expect("a log");
            log.metadata().expect("has a size").len() as usize * 10 / STEP_BYTES
        };
        let tenths: Vec<usize> = (1..=12).map(tenths_after_write).collect();
        assert_eq!(tenths, [[11; 10].as_slice(), &[21; 2]].concat());
        rocks.flush().expect("flushes");
        assert!([13, 14].map(tenths_after_write)[1] > 10, "the next log has zeros, too");

        drop(rocks);
        let rocks = Rocks::open(directory.path(), &options, Poison::default()).expect("opens");
        for key in 1..=14 {
            let value = rocks.get(ColumnFamily::RaftLog, &[key]).expect("reads");
            assert!(value.is_some_and(|value| value == vec![key; STEP_BYTES / 10]), "{key}");
        }
        let mut paths = std::fs::read_dir(directory.path()).expect("lists").map(|entry| entry.expect("entry").path());
        assert!(!paths.any(|path| path.extension().is_some_and(|end| end == "damaged")), "zeros are no damage");
    }
}
