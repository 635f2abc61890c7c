//! WAL tail: cuts a write-ahead log where RocksDB would skip a part of it, or read it for ever.
//!
//! RocksDB skips from a header of zeros to the next block. If a record begins there, replay goes on, and nothing notices
//! the hole. The cut makes it an early end, which is harmless after the last sync. Before that sync, the sync mark or the
//! size in RocksDB's manifest reports it.
//!
//! In RocksDB 11.8.1, `log::Reader::ReadPhysicalRecord` treats a header of a recycled kind in a log that is not
//! recycled as a bad record, but does not consume it, so recovery meets it again without end. Onggi does not recycle
//! logs, so such a header is always damage. One wrong byte in a torn end is enough. Replay would end at the damage
//! anyway, so nothing that could be recovered is removed. `log_store/crash_test.rs` has found this. The module works on
//! files of RocksDB itself, so it does not use `env::FileSystem`.
//!
//! A log consists of blocks of 32 KiB, and a block of records that do not cross its end: crc (4) ‖ length (2, little
//! endian) ‖ kind (1) ‖ bytes.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::Path;

use onggi_types::error::{Context, Result};

const BLOCK_BYTES: usize = 32 * 1024;
const HEADER_BYTES: usize = 7;
/// The kinds in `db/log_format.h` whose names begin with `Recycl`.
const RECYCLED_KINDS: [u8; 6] = [5, 6, 7, 8, 11, 131];

/// Truncates each write-ahead log at its first invalid header. Must be called before the database in `directory` is
/// opened.
pub(super) fn truncate_damaged_logs(directory: &Path) -> Result<()> {
    if !directory.is_dir() {
        return Ok(());
    }
    for entry in std::fs::read_dir(directory).context("list rocksdb directory")? {
        let path = entry.context("list rocksdb directory")?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            truncate_damaged_log(&path).context(format!("check {}", path.display()))?;
        }
    }
    Ok(())
}

/// Truncates the log at its first invalid header. Unless only zeros follow, a copy of the whole file is kept for
/// analysis.
fn truncate_damaged_log(path: &Path) -> Result<()> {
    let Some(end) = find_invalid_header(path)? else { return Ok(()) };
    if !has_only_zeros(path, end).context("read log")? {
        tracing::warn!(path = %path.display(), offset = end, "cut a damaged write-ahead log, and kept a copy of it");
        match std::fs::copy(path, path.with_extension("log.damaged")) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                tracing::warn!(path = %path.display(), "the disk has no space for the whole copy");
            }
            copied => copied.map(drop).context("copy damaged log")?,
        }
    }
    let file = File::options().write(true).open(path).context("open damaged log")?;
    file.set_len(end).context("cut damaged log")?;
    file.sync_all().context("sync damaged log")
}

fn has_only_zeros(path: &Path, from: u64) -> io::Result<bool> {
    let mut file = BufReader::new(File::open(path)?);
    file.seek(SeekFrom::Start(from))?;
    let other = file.bytes().find(|byte| !matches!(byte, Ok(0)));
    Ok(other.transpose()?.is_none())
}

/// Returns the offset of the first header of zeros or of a recycled kind. This visits every header that RocksDB may
/// visit. It also continues after a record with a wrong checksum, where RocksDB skips to the next block, but replay has
/// ended there already.
fn find_invalid_header(path: &Path) -> Result<Option<u64>> {
    let mut file = File::open(path).context("open log")?;
    let mut block = Vec::with_capacity(BLOCK_BYTES);
    let mut block_start = 0;
    loop {
        block.clear();
        file.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut block).context("read log")?;
        if block.is_empty() {
            return Ok(None);
        }
        if let Some(offset) = find_invalid_header_in_block(&block) {
            return Ok(Some(block_start + offset as u64));
        }
        block_start += block.len() as u64;
    }
}

fn find_invalid_header_in_block(block: &[u8]) -> Option<usize> {
    let mut offset = 0;
    while let Some(header) = block.get(offset..offset + HEADER_BYTES) {
        let length = usize::from(u16::from_le_bytes([header[4], header[5]]));
        if RECYCLED_KINDS.contains(&header[6]) || (length == 0 && header[6] == 0) {
            return Some(offset);
        }
        offset += HEADER_BYTES + length;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Poison;
    use crate::rocks::{ColumnFamily, Durability, Rocks, RocksOptions};

    fn open(directory: &Path) -> Rocks {
        Rocks::open(directory, &RocksOptions::default(), Poison::default()).expect("opens")
    }

    #[test]
    fn a_log_with_a_header_of_a_recycled_kind_is_opened_up_to_there() {
        for kind in RECYCLED_KINDS {
            let directory = tempfile::tempdir().expect("directory");
            let crashed = tempfile::tempdir().expect("directory");
            let rocks = open(directory.path());
            for key in [b"a", b"b", b"c"] {
                let mut batch = rocks.batch();
                batch.put(ColumnFamily::RaftLog, key, b"value");
                rocks.write(batch, Durability::Synced).expect("writes");
            }
            // All three records have the same length.
            copy_with_log(directory.path(), crashed.path(), |log| log[log.len() / 3 * 2 + 6] = kind);
            let rocks = open(crashed.path());
            let present = [b"a", b"b", b"c"].map(|key| rocks.get(ColumnFamily::RaftLog, key).expect("reads").is_some());
            assert_eq!(present, [true, true, false], "kind {kind}");
        }
    }

    #[test]
    fn replay_stops_at_zeros() {
        let crashed = tempfile::tempdir().expect("directory");
        let directory = tempfile::tempdir().expect("directory");
        let rocks = open(directory.path());
        for key in [b"a", b"b", b"c"] {
            let mut batch = rocks.batch();
            // Together with the 19 bytes of the batch's overhead, each record fills exactly one block.
            batch.put(ColumnFamily::RaftLog, key, &[1; BLOCK_BYTES - HEADER_BYTES - 19]);
            rocks.write(batch, Durability::Synced).expect("writes");
        }
        copy_with_log(directory.path(), crashed.path(), |log| {
            assert_eq!(log.len(), 3 * BLOCK_BYTES);
            log[BLOCK_BYTES..BLOCK_BYTES + 4096].fill(0);
        });
        let rocks = open(crashed.path());
        let present = [b"a", b"b", b"c"].map(|key| rocks.get(ColumnFamily::RaftLog, key).expect("reads").is_some());
        assert_eq!(present, [true, false, false]);
    }

    fn copy_with_log(from: &Path, to: &Path, change: impl Fn(&mut [u8])) {
        for entry in std::fs::read_dir(from).expect("lists") {
            let path = entry.expect("entry").path();
            let mut bytes = match std::fs::read(&path) {
                // RocksDB deletes files in the background that it no longer needs.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
                read => read.expect("reads"),
            };
            if path.extension().is_some_and(|extension| extension == "log") && !bytes.is_empty() {
                change(&mut bytes);
            }
            std::fs::write(to.join(path.file_name().expect("name")), bytes).expect("writes");
        }
    }
}
