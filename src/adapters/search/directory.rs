//! An encrypted tantivy directory, which holds the files of one index. A file consists of a random salt of 32 bytes,
//! followed by blocks in AES-256-GCM with their numbers as nonces. The last block is never full. A file's key is
//! derived from its salt and its name.
//!
//! Invariants: nothing is synced, because a file that a crash has torn fails authentication and is rebuilt. No file
//! stays open between two reads.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;
use tantivy::HasLen;
use tantivy::directory::error::{DeleteError, LockError, OpenReadError, OpenWriteError};
use tantivy::directory::{
    AntiCallToken, Directory, DirectoryLock, FileHandle, Lock, OwnedBytes, TerminatingWrite, WatchCallback,
    WatchHandle, WritePtr,
};

const SALT_BYTES: usize = 32;
const BLOCK_BYTES: usize = 8192;
const TAG_BYTES: usize = 16;
const SEALED_BYTES: usize = BLOCK_BYTES + TAG_BYTES;

#[derive(Clone)]
pub(crate) struct EncryptedDirectory {
    pub path: PathBuf,
    key: hmac::Key,
}

impl EncryptedDirectory {
    /// Creates a directory whose key is bound to `purpose`. Files that were written for another purpose cannot be
    /// decrypted.
    pub(crate) fn new(path: PathBuf, key: &[u8; 32], purpose: &str) -> Self {
        let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), purpose.as_bytes());
        Self { path, key: hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref()) }
    }

    fn key_of(&self, name: &Path, salt: &[u8; SALT_BYTES]) -> io::Result<LessSafeKey> {
        let bytes = hmac::sign(&self.key, &[salt.as_slice(), name.as_os_str().as_encoded_bytes()].concat());
        UnboundKey::new(&AES_256_GCM, bytes.as_ref()).map(LessSafeKey::new).map_err(|_| damaged())
    }

    fn open(&self, name: &Path) -> io::Result<Reader> {
        let path = self.path.join(name);
        let file = File::open(&path)?;
        let mut salt = [0; SALT_BYTES];
        file.read_exact_at(&mut salt, 0)?;
        let sealed_bytes = (file.metadata()?.len() as usize).saturating_sub(SALT_BYTES);
        let last_bytes = (sealed_bytes % SEALED_BYTES).checked_sub(TAG_BYTES).ok_or_else(damaged)?;
        let bytes = sealed_bytes / SEALED_BYTES * BLOCK_BYTES + last_bytes;
        let recent = Mutex::new((0, OwnedBytes::empty()));
        Ok(Reader { path, key: self.key_of(name, &salt)?, bytes, sealed_bytes, recent })
    }

    fn create(&self, name: &Path, path: &Path) -> io::Result<Writer> {
        let salt: [u8; SALT_BYTES] = rand::random();
        let mut file = BufWriter::with_capacity(8 * SEALED_BYTES, File::create(path)?);
        file.write_all(&salt)?;
        Ok(Writer { file, key: self.key_of(name, &salt)?, block: Vec::with_capacity(SEALED_BYTES), number: 0 })
    }
}

fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the file is damaged, or was encrypted with another key")
}

fn nonce(block: usize) -> Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&(block as u64).to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

fn open_read_error(error: io::Error, name: &Path) -> OpenReadError {
    match error.kind() {
        ErrorKind::NotFound => OpenReadError::FileDoesNotExist(name.to_owned()),
        _ => OpenReadError::wrap_io_error(error, name.to_owned()),
    }
}

impl fmt::Debug for EncryptedDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path.display())
    }
}

impl Directory for EncryptedDirectory {
    fn get_file_handle(&self, name: &Path) -> Result<Arc<dyn FileHandle>, OpenReadError> {
        let reader = self.open(name).map_err(|error| open_read_error(error, name))?;
        Ok(Arc::new(reader))
    }

    fn delete(&self, name: &Path) -> Result<(), DeleteError> {
        fs::remove_file(self.path.join(name)).map_err(|error| match error.kind() {
            ErrorKind::NotFound => DeleteError::FileDoesNotExist(name.to_owned()),
            _ => DeleteError::IoError { io_error: Arc::new(error), filepath: name.to_owned() },
        })
    }

    fn exists(&self, name: &Path) -> Result<bool, OpenReadError> {
        self.path.join(name).try_exists().map_err(|error| open_read_error(error, name))
    }

    /// Creates a file, and replaces whatever an interrupted commit has left under that name.
    fn open_write(&self, name: &Path) -> Result<WritePtr, OpenWriteError> {
        let created = self.create(name, &self.path.join(name));
        let writer = created.map_err(|error| OpenWriteError::wrap_io_error(error, name.to_owned()))?;
        let writer: Box<dyn TerminatingWrite + Send + Sync> = Box::new(writer);
        Ok(BufWriter::new(writer))
    }

    fn atomic_read(&self, name: &Path) -> Result<Vec<u8>, OpenReadError> {
        let read = || -> io::Result<Vec<u8>> {
            let sealed = fs::read(self.path.join(name))?;
            let (salt, blocks) = sealed.split_first_chunk::<SALT_BYTES>().ok_or_else(damaged)?;
            if blocks.len() % SEALED_BYTES < TAG_BYTES {
                return Err(damaged());
            }
            decrypt(&self.key_of(name, salt)?, 0, blocks.to_vec())
        };
        read().map_err(|error| open_read_error(error, name))
    }

    fn atomic_write(&self, name: &Path, data: &[u8]) -> io::Result<()> {
        let path = self.path.join(name);
        let temporary = path.with_extension("new");
        let mut writer = self.create(name, &temporary)?;
        writer.write_all(data)?;
        writer.terminate()?;
        fs::rename(temporary, path)
    }

    fn sync_directory(&self) -> io::Result<()> {
        Ok(())
    }

    /// Takes no lock: `Indexes` already admits only one writer, and a lock file would outlast a crash.
    fn acquire_lock(&self, _: &Lock) -> Result<DirectoryLock, LockError> {
        Ok(DirectoryLock::from(Box::new(())))
    }

    fn watch(&self, _: WatchCallback) -> tantivy::Result<WatchHandle> {
        Ok(WatchHandle::empty())
    }
}

/// Decrypts consecutive blocks, starting with block number `first`.
fn decrypt(key: &LessSafeKey, first: usize, mut blocks: Vec<u8>) -> io::Result<Vec<u8>> {
    let mut plain_bytes = 0;
    for (number, start) in (0..blocks.len()).step_by(SEALED_BYTES).enumerate() {
        let end = blocks.len().min(start + SEALED_BYTES);
        let opened = key.open_in_place(nonce(first + number), Aad::empty(), &mut blocks[start..end]);
        let length = opened.map_err(|_| damaged())?.len();
        blocks.copy_within(start..start + length, plain_bytes);
        plain_bytes += length;
    }
    blocks.truncate(plain_bytes);
    Ok(blocks)
}

struct Reader {
    path: PathBuf,
    key: LessSafeKey,
    bytes: usize,
    sealed_bytes: usize,
    /// Caches the blocks of the last small read, with their offset. Merges and prefix searches read many short posting
    /// lists in a row.
    recent: Mutex<(usize, OwnedBytes)>,
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path.display())
    }
}

impl HasLen for Reader {
    fn len(&self) -> usize {
        self.bytes
    }
}

impl FileHandle for Reader {
    fn read_bytes(&self, range: Range<usize>) -> io::Result<OwnedBytes> {
        if range.is_empty() {
            return Ok(OwnedBytes::empty());
        }
        if range.end > self.bytes {
            return Err(damaged());
        }
        let (offset, recent) = self.recent.lock().clone();
        if offset <= range.start && range.end <= offset + recent.as_slice().len() {
            return Ok(recent.slice(range.start - offset..range.end - offset));
        }
        let first = range.start / BLOCK_BYTES;
        let end = range.end.div_ceil(BLOCK_BYTES);
        let mut blocks = vec![0; self.sealed_bytes.min(end * SEALED_BYTES) - first * SEALED_BYTES];
        File::open(&self.path)?.read_exact_at(&mut blocks, (SALT_BYTES + first * SEALED_BYTES) as u64)?;
        let offset = first * BLOCK_BYTES;
        let plain = OwnedBytes::new(decrypt(&self.key, first, blocks)?);
        if end - first <= 2 {
            *self.recent.lock() = (offset, plain.clone());
        }
        Ok(plain.slice(range.start - offset..range.end - offset))
    }
}

struct Writer {
    file: BufWriter<File>,
    key: LessSafeKey,
    /// The plaintext of the current block. It is never full between two calls.
    block: Vec<u8>,
    number: usize,
}

impl Writer {
    fn seal(&mut self) -> io::Result<()> {
        let sealed = self.key.seal_in_place_append_tag(nonce(self.number), Aad::empty(), &mut self.block);
        self.number += 1;
        let written = sealed.map_err(|_| damaged()).and_then(|()| self.file.write_all(&self.block));
        self.block.clear();
        written
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..taken]);
        if self.block.len() == BLOCK_BYTES {
            self.seal()?;
        }
        Ok(taken)
    }

    /// Does nothing, because tantivy reads a file only after it has terminated it.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl TerminatingWrite for Writer {
    fn terminate_ref(&mut self, _: AntiCallToken) -> io::Result<()> {
        self.seal()?;
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_range_is_read_back_and_any_change_is_noticed() {
        let folder = tempfile::tempdir().unwrap();
        let with = |key, purpose| EncryptedDirectory::new(folder.path().to_owned(), &[key; 32], purpose);
        let directory = with(1, "a");
        let name = Path::new("file");
        for length in [0, 1, BLOCK_BYTES, 3 * BLOCK_BYTES + 5] {
            let data: Vec<u8> = b"plain words".iter().copied().cycle().take(length).collect();
            directory.atomic_write(name, &data).unwrap();
            assert_eq!(directory.atomic_read(name).unwrap(), data);
            let file = directory.get_file_handle(name).unwrap();
            assert_eq!(file.len(), length);
            let edges = [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, length].map(|edge| edge.min(length));
            for (start, end) in edges.iter().flat_map(|start| edges.map(|end| (*start, end.max(*start)))) {
                assert_eq!(file.read_bytes(start..end).unwrap().as_slice(), &data[start..end]);
            }
        }
        assert!(with(2, "a").atomic_read(name).is_err() && with(1, "b").atomic_read(name).is_err());
        let sealed = fs::read(folder.path().join(name)).unwrap();
        assert!(!sealed.windows(5).any(|window| window == b"plain"));
        let mut flipped = sealed.clone();
        let mut swapped = sealed.clone();
        flipped[SEALED_BYTES] ^= 1;
        swapped[SALT_BYTES..SALT_BYTES + 2 * SEALED_BYTES].rotate_left(SEALED_BYTES);
        for changed in [flipped, swapped, sealed[..SALT_BYTES + SEALED_BYTES].to_vec()] {
            fs::write(folder.path().join(name), changed).unwrap();
            assert!(directory.atomic_read(name).is_err());
            assert!(!directory.get_file_handle(name).is_ok_and(|file| file.read_bytes(0..1).is_ok()));
        }
    }
}
