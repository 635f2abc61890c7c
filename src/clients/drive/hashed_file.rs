//! Reads a consistent snapshot of a file while other programs may write to it.
//! Every block is read twice. If the hashes are equal, the block had these contents between the two reads.
//! Modification times are not sufficient: a file can change twice within a clock tick, and writes through a memory
//! map may not update them.

use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context, Result};
use bytes::Bytes;
use onggi_cli_support::language::pick;
use onggi_formats::content_hash::{BLOCK_BYTES, hash_blocks};
use sha2::{Digest, Sha256};

const READ_BYTES: usize = 1 << 20;

/// A file that was read once to its end. Data that is appended later is ignored.
pub struct HashedFile {
    file: File,
    pub bytes: u64,
    /// Content hash in hex, in the same form as in the drive API.
    pub hash: String,
    /// SHA-256 of each block, including the last, shorter one.
    blocks: Vec<[u8; 32]>,
    /// Metadata of the file after the last byte was read.
    pub metadata: Metadata,
}

/// The second read returned different data than the first one.
#[derive(Debug, thiserror::Error)]
#[error(
    "{}",
    pick(
        "the file keeps changing while it is read, so it was not uploaded",
        "읽는 동안 파일이 계속 바뀌어 업로드하지 않았습니다"
    )
)]
pub struct FileKeepsChanging;

impl HashedFile {
    pub fn open(path: &Path) -> io::Result<Self> {
        let mut file = File::open(path)?;
        let mut block = Sha256::new();
        let mut blocks = Vec::new();
        let mut bytes = 0;
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let read = file.read(&mut buffer)?;
            if read == 0 {
                break;
            }
            hash_blocks(&mut block, bytes, &buffer[..read], |digest| blocks.push(digest));
            bytes += read as u64;
        }
        if !bytes.is_multiple_of(BLOCK_BYTES) {
            blocks.push(block.finalize().into());
        }
        let mut whole = Sha256::new();
        blocks.iter().for_each(|digest| whole.update(digest));
        let metadata = file.metadata()?;
        Ok(Self { file, bytes, hash: hex::encode(whole.finalize()), blocks, metadata })
    }

    /// Reads a range for the second time. It must start at a block boundary, and end at one or at the end of the
    /// file. Returns `FileKeepsChanging` if the data has changed.
    pub fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let mut bytes = vec![0; usize::try_from(range.end - range.start)?];
        match self.file.read_exact_at(&mut bytes, range.start) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(FileKeepsChanging.into()),
            read => read.context(pick("cannot read the file again", "파일을 다시 읽을 수 없습니다"))?,
        }
        let first = usize::try_from(range.start / BLOCK_BYTES)?;
        let blocks = bytes.chunks(usize::try_from(BLOCK_BYTES)?).map(|block| <[u8; 32]>::from(Sha256::digest(block)));
        if blocks.eq(self.blocks.iter().copied().skip(first).take(bytes.len().div_ceil(BLOCK_BYTES as usize))) {
            Ok(bytes.into())
        } else {
            Err(FileKeepsChanging.into())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const BLOCK: usize = BLOCK_BYTES as usize;

    #[test]
    fn the_hash_matches_the_content_hash_of_the_drive() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        for bytes in [0, 1, BLOCK - 1, BLOCK, BLOCK + 1, 9 << 20] {
            let contents: Vec<u8> = (0..bytes).map(|at| (at * 31 + at / 4099) as u8).collect();
            fs::write(&path, &contents).unwrap();
            let seen = HashedFile::open(&path).unwrap();
            let blocks: Vec<u8> = contents.chunks(BLOCK).flat_map(|block| Sha256::digest(block).to_vec()).collect();
            assert_eq!(seen.hash, hex::encode(Sha256::digest(&blocks)), "{bytes} bytes");
            assert_eq!(seen.read(0..bytes as u64).unwrap(), contents);
        }
    }

    #[test]
    fn a_change_between_two_reads_is_noticed_whatever_the_mtime() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        let end = (2 * BLOCK + 5) as u64;
        fs::write(&path, vec![b'1'; 2 * BLOCK + 5]).unwrap();
        let seen = HashedFile::open(&path).unwrap();
        let file = File::options().write(true).open(&path).unwrap();
        let changes = |range| seen.read(range).is_err_and(|error| error.is::<FileKeepsChanging>());

        // Appending, as to a log file, does not change the earlier bytes.
        file.write_all_at(b"more", end).unwrap();
        assert!(!changes(0..end));
        file.write_all_at(&[2], BLOCK as u64).unwrap();
        file.set_modified(seen.metadata.modified().unwrap()).unwrap();
        assert!(changes(0..end) && changes(BLOCK as u64..end) && !changes(0..BLOCK as u64));
        file.set_len(end - 1).unwrap();
        assert!(changes(2 * BLOCK as u64..end));

        // Replacing the file by a rename does not affect the file that is already open.
        fs::write(dir.path().join("b"), "new").unwrap();
        fs::rename(dir.path().join("b"), &path).unwrap();
        assert!(!changes(0..BLOCK as u64));
        assert_eq!(HashedFile::open(&path).unwrap().bytes, 3);
    }
}
