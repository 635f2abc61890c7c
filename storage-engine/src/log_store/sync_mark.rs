//! Sync mark: a file with the number of the last synced round of the writer, by which a lost end of the log is noticed.
//!
//! RocksDB replays its log up to the first damage, and takes that for the end. After the last sync this is right,
//! because those writes were never acknowledged. Before it, RocksDB would silently forget acknowledged entries and
//! votes. The mark distinguishes the two cases. It is written *after* the sync of its round, so it never claims too
//! much. It is not synced itself, so it costs only a copy into the page cache. After a kill it is exact, and after a
//! power loss it may lack what the kernel had not written back yet.
//!
//! file = magic "ONGGIMRK" ‖ version u8 ‖ round u64 ‖ crc32 of the above; big endian.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use onggi_types::error::{Context, Error, Result};

use crate::env::{DiskFile, FileSystem, OpenMode};

const NAME: &str = "log-mark";
const MAGIC: &[u8; 8] = b"ONGGIMRK";
const VERSION: u8 = 1;
const BYTES: usize = 21;

pub(super) struct SyncMark {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    has_failed: bool,
}

impl SyncMark {
    /// Opens or creates the mark. Fails if the log ends before the round that the mark says was synced.
    pub fn open(fs: &dyn FileSystem, directory: &Path, recovered_round: u64) -> Result<Self> {
        let path = directory.join(NAME);
        let exists = fs.list(directory).context("list data directory")?.contains(&path);
        let mode = if exists { OpenMode::ReadWrite } else { OpenMode::CreateNew };
        let file = fs.open(&path, mode).context("open log mark")?;
        let mut mark = Self { file, path, has_failed: false };
        if exists {
            mark.check(recovered_round)?;
        } else {
            mark.store(recovered_round);
            // Only the first mark is synced. After a power loss, an empty mark would be useless, but an old one is not.
            mark.file.sync_data().context("sync log mark")?;
            fs.sync_directory(directory).context("sync data directory")?;
        }
        Ok(mark)
    }

    /// Writes the number of a round, which must have been synced. A failure only weakens the check at the next start.
    pub fn store(&mut self, round: u64) {
        let result = self.file.write_at(&[IoSlice::new(&encode(round))], 0);
        if let Err(error) = &result
            && !self.has_failed
        {
            tracing::warn!(path = %self.path.display(), %error, "could not write the log mark, which detects lost entries");
        }
        self.has_failed = result.is_err();
    }

    fn check(&self, recovered_round: u64) -> Result<()> {
        let Some(synced_round) = self.load()? else {
            tracing::warn!(path = %self.path.display(), "cannot read the log mark, which detects lost entries");
            return Ok(());
        };
        if recovered_round >= synced_round {
            return Ok(());
        }
        Err(Error::corrupt(format!(
            "the log ends at round {recovered_round}, but round {synced_round} had been synced: acknowledged writes \
             are missing (see docs/internals/storage.md before removing {})",
            self.path.display()
        )))
    }

    /// Returns `None` if the mark was torn by a power loss, or is damaged.
    fn load(&self) -> Result<Option<u64>> {
        if self.file.bytes().context("read log mark")? < BYTES as u64 {
            return Ok(None);
        }
        let mut bytes = [0; BYTES];
        self.file.read_at(&mut bytes, 0).context("read log mark")?;
        Ok(decode(&bytes))
    }
}

/// Removes the mark, so that the next open accepts the log as it is.
pub(crate) fn remove_mark(fs: &dyn FileSystem, directory: &Path) -> Result<()> {
    match fs.remove(&directory.join(NAME)) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| fs.sync_directory(directory)).context("remove log mark"),
    }
}

fn encode(round: u64) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    bytes[..8].copy_from_slice(MAGIC);
    bytes[8] = VERSION;
    bytes[9..17].copy_from_slice(&round.to_be_bytes());
    let crc = crc32fast::hash(&bytes[..17]);
    bytes[17..].copy_from_slice(&crc.to_be_bytes());
    bytes
}

fn decode(bytes: &[u8; BYTES]) -> Option<u64> {
    let round = u64::from_be_bytes(bytes[9..17].try_into().ok()?);
    (encode(round) == *bytes).then_some(round)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::simulated_disk::{Crash, Fuse, SimulatedDisk};

    #[test]
    fn the_first_mark_is_there_after_a_power_loss() {
        let fs = SimulatedDisk::new(1 << 20, Fuse::never());
        let directory = Path::new("/drive");
        let mut mark = SyncMark::open(&fs, directory, 5).unwrap();
        mark.store(9);
        let fs = fs.after_crash(Crash::LoseAll, &mut || 0, Fuse::never());
        assert!(SyncMark::open(&fs, directory, 4).is_err(), "round 5 had been synced");
        assert!(SyncMark::open(&fs, directory, 5).is_ok());
    }
}
