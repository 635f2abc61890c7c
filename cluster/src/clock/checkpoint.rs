//! The file `clock` of a disk: the last time that its node relied on, by which a jump across a restart is noticed. It
//! is overwritten in place, within one sector. A file that cannot be read counts as missing.
//!
//! file = magic "ONGGICLK" ‖ version u8 ‖ time i64 ‖ jump i64 ‖ waited i64 ‖ crc32 of the above; big endian, in ms.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use onggi_storage_engine::env::{FileSystem, OpenMode};

use crate::blocking;
use crate::clock::estimate::{Checkpoint, Jump};
use crate::error::{Error, ErrorKind, Result};

const HEAD: &[u8; 9] = b"ONGGICLK\x01";
const BYTES: usize = 37;

#[derive(Clone)]
pub(super) struct CheckpointFile {
    fs: Arc<dyn FileSystem>,
    directory: PathBuf,
}

impl CheckpointFile {
    pub fn new(fs: Arc<dyn FileSystem>, directory: &Path) -> Self {
        Self { fs, directory: directory.to_owned() }
    }

    pub async fn load(&self) -> Option<Checkpoint> {
        let this = self.clone();
        let read = move || {
            let mut bytes = [0; BYTES];
            let read = this.fs.open(&this.path(), OpenMode::Read).and_then(|file| file.read_at(&mut bytes, 0));
            Ok(read.ok().and_then(|()| decode(&bytes)))
        };
        blocking::run("read the last known time", read).await.ok()?
    }

    pub async fn store(&self, checkpoint: Checkpoint) -> Result<()> {
        let this = self.clone();
        let context = "save the last known time";
        let write =
            move || this.write(checkpoint).map_err(|cause| Error::caused_by(ErrorKind::Internal, context, cause));
        blocking::run(context, write).await
    }

    fn write(&self, checkpoint: Checkpoint) -> io::Result<()> {
        let files = self.fs.list(&self.directory)?;
        if !files.contains(&self.directory.join("drive.json")) {
            return Err(io::Error::other("the disk is not mounted"));
        }
        let is_new = !files.contains(&self.path());
        let file = self.fs.open(&self.path(), if is_new { OpenMode::CreateNew } else { OpenMode::ReadWrite })?;
        file.write_at(&[IoSlice::new(&encode(checkpoint))], 0)?;
        file.sync_data()?;
        if is_new { self.fs.sync_directory(&self.directory) } else { Ok(()) }
    }

    fn path(&self) -> PathBuf {
        self.directory.join("clock")
    }
}

fn encode(Checkpoint { time_ms, jump }: Checkpoint) -> Vec<u8> {
    let Jump { by_ms, waited_ms } = jump.unwrap_or_default();
    let mut bytes = HEAD.to_vec();
    bytes.extend([time_ms, by_ms, waited_ms].into_iter().flat_map(i64::to_be_bytes));
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    bytes
}

fn decode(bytes: &[u8; BYTES]) -> Option<Checkpoint> {
    let number = |at: usize| bytes[HEAD.len() + 8 * at..].first_chunk().copied().map(i64::from_be_bytes);
    let jump = Jump { by_ms: number(1)?, waited_ms: number(2)? };
    let checkpoint = Checkpoint { time_ms: number(0)?, jump: (jump.by_ms != 0).then_some(jump) };
    (encode(checkpoint) == bytes).then_some(checkpoint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_with_any_bit_flipped_counts_as_missing() {
        for jump in [None, Some(Jump { by_ms: -5, waited_ms: 3 })] {
            let checkpoint = Checkpoint { time_ms: 1_790_000_000_000, jump };
            let bytes: [u8; BYTES] = encode(checkpoint).try_into().unwrap();
            assert_eq!(decode(&bytes), Some(checkpoint));
            for bit in 0..8 * BYTES {
                let mut damaged = bytes;
                damaged[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(decode(&damaged), None);
            }
        }
    }
}
