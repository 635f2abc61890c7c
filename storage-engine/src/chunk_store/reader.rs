//! Reader: reads verified ranges of chunks, each with one disk read.
//! Owns: which bytes go through the page cache.
//! Invariant: no byte is returned unless the checksum of its block matched.

use std::collections::BTreeMap;
use std::io::{self, IoSliceMut};
use std::ops::Range;
use std::sync::Mutex;

use bytes::Bytes;

use crate::chunk_store::index::Place;
use crate::chunk_store::layout::{BLOCK_BYTES, BlockHasher, block_offset, block_payload_bytes};
use crate::chunk_store::store::{Store, lock};
use crate::env::{Buffer, DiskFile};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, ChunkId, mix64};

/// The garbage collector may move a chunk between the lookup and the opening of the file, but not this often in a row.
const LOOKUPS_MAX: usize = 4;

/// How a read uses the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caching {
    /// The bytes are probably there. The read fails if they are not, and so never waits.
    Only,
    /// The bytes are likely to be read again soon.
    Keep,
    /// Repair, scrub, recovery and the garbage collector read much, and each byte once.
    Bypass,
}

/// Ranges that are remembered. They have up to 1 MiB each, so more of them would not fit the page cache anyway.
const RECENT_READS_MAX: usize = 16 * 1024;

/// Remembers which ranges were read lately, by a hash, and whether they were cached then. A range takes the slot of an
/// earlier one. First chunks have slots of their own, so that many small bodies do not push out the large ones.
pub struct RecentReads(Mutex<Vec<(u32, bool)>>);

impl Default for RecentReads {
    fn default() -> Self {
        Self(Mutex::new(vec![(0, false); 2 * RECENT_READS_MAX]))
    }
}

impl RecentReads {
    /// A range is cached when it is read again. Most large bodies are read once, and would push everything else out of
    /// the cache. The first chunk of a body is always cached, and so are all smaller bodies.
    pub fn note(&self, chunk: ChunkId, start: u32) -> Caching {
        let key = mix64(u64::from(crc32fast::hash(chunk.as_bytes())) << 32 | u64::from(start));
        let (tag, is_first) = ((key >> 32) as u32, chunk.number() == 0);
        let slot = &mut lock(&self.0)[key as usize % RECENT_READS_MAX * 2 + usize::from(is_first)];
        let caching = match *slot {
            (known, true) if known == tag => Caching::Only,
            (known, _) if known == tag || is_first => Caching::Keep,
            _ => Caching::Bypass,
        };
        *slot = (tag, caching != Caching::Bypass);
        caching
    }
}

impl Store {
    /// `caching` is not `Only`.
    pub fn read_with(&self, chunk: ChunkId, range: Range<u32>, caching: Caching) -> Result<Bytes> {
        self.read_of_place(chunk, caching, |_| range.clone())
    }

    #[cfg(test)]
    pub fn read(&self, chunk: ChunkId, range: Range<u32>) -> Result<Bytes> {
        self.read_with(chunk, range, Caching::Keep)
    }

    /// Does not block. Returns `None` if anything is not in memory, or is wrong: `read` then reports the fault.
    pub fn read_cached(&self, chunk: ChunkId, range: Range<u32>) -> Option<Bytes> {
        let place =
            self.index.find_in_memory(chunk).filter(|place| !range.is_empty() && range.end <= place.payload_bytes)?;
        let bytes = read_range(&*self.files.get_if_open(place.extent)?, chunk, place, range, Caching::Only).ok()?;
        Some(self.counted(bytes))
    }

    pub fn read_from(&self, chunk: ChunkId, start: u32) -> Result<Bytes> {
        self.read_of_place(chunk, Caching::Bypass, |place| start..place.payload_bytes)
    }

    fn read_of_place(&self, chunk: ChunkId, caching: Caching, range: impl Fn(Place) -> Range<u32>) -> Result<Bytes> {
        let mut missing = None;
        for _ in 0..LOOKUPS_MAX {
            let Some(place) = self.index.find(chunk)? else {
                return Err(Error::new(ErrorKind::NotFound, format!("read chunk {chunk:?}")));
            };
            match self.files.get(place.extent) {
                Ok(file) => return self.read_place(&*file, chunk, place, range(place), caching),
                Err(error) if error.kind == ErrorKind::NotFound => missing = Some(error),
                Err(error) => return Err(error),
            }
        }
        let reason = "its extent is missing";
        self.quarantine.add(chunk, reason.into());
        let error = Error::corrupt(format!("read chunk {chunk:?}: {reason}"));
        Err(missing.into_iter().fold(error, Error::with_source))
    }

    fn read_place(
        &self,
        file: &dyn DiskFile,
        chunk: ChunkId,
        place: Place,
        range: Range<u32>,
        caching: Caching,
    ) -> Result<Bytes> {
        if range.start > range.end || range.end > place.payload_bytes {
            let context = format!("read {range:?} of chunk {chunk:?}, which has {} bytes", place.payload_bytes);
            return Err(Error::new(ErrorKind::Internal, context));
        }
        match read_range(file, chunk, place, range, caching) {
            Ok(bytes) => Ok(self.counted(bytes)),
            Err(reason) => {
                self.counters.corrupt_reads.add(1);
                self.quarantine.add(chunk, reason.to_string());
                Err(Error::corrupt(format!("read chunk {chunk:?}")).with_source(reason))
            }
        }
    }

    fn counted(&self, read: Bytes) -> Bytes {
        self.counters.reads.add(1);
        self.counters.read_bytes.add(read.len() as u64);
        read
    }
}

/// Why a chunk could not be read from this disk.
#[derive(Debug, thiserror::Error)]
pub enum ReadFault {
    #[error("block {0} does not match its checksum")]
    Block(u32),
    #[error("cannot read from the disk: {0}")]
    Unreadable(#[from] io::Error),
}

/// Bytes whose block checksums matched.
pub type Verified = std::result::Result<Bytes, ReadFault>;

/// Reads and verifies the blocks that cover `range`. Payload and checksums are read into two buffers, so that the
/// payload is contiguous without being copied.
pub fn read_range(file: &dyn DiskFile, chunk: ChunkId, place: Place, range: Range<u32>, caching: Caching) -> Verified {
    if range.is_empty() {
        return Ok(Bytes::new());
    }
    let first = (u64::from(range.start) / BLOCK_BYTES) as u32;
    let last = (u64::from(range.end - 1) / BLOCK_BYTES) as u32;
    let payload_start = u64::from(first) * BLOCK_BYTES;
    let payload_end = u64::from(last) * BLOCK_BYTES + block_payload_bytes(place.payload_bytes, last) as u64;
    let mut payload = Buffer::new((payload_end - payload_start) as usize);
    let mut checksums = vec![[0; 4]; (last - first + 1) as usize];

    let blocks = payload.chunks_mut(BLOCK_BYTES as usize).zip(&mut checksums);
    let mut slices: Vec<IoSliceMut<'_>> =
        blocks.flat_map(|(block, checksum)| [IoSliceMut::new(block), IoSliceMut::new(checksum)]).collect();
    let offset = place.offset + block_offset(first);
    match caching {
        Caching::Only if file.read_cached_at(&mut slices, offset) => {}
        Caching::Only => return Err(ReadFault::Unreadable(io::ErrorKind::WouldBlock.into())),
        Caching::Keep => file.read_vectored_at(&mut slices, offset)?,
        Caching::Bypass => file.read_once_at(&mut slices, offset)?,
    }

    let hasher = BlockHasher::new(chunk);
    for (number, (block, checksum)) in (first..).zip(payload.chunks(BLOCK_BYTES as usize).zip(&checksums)) {
        if !hasher.matches(number, block, *checksum) {
            return Err(ReadFault::Block(number));
        }
    }
    let skip = (u64::from(range.start) - payload_start) as usize;
    Ok(Bytes::from_owner(payload).slice(skip..skip + range.len()))
}

// Quarantine: a list of the chunks on this disk that failed verification, for repair and for operators. The list does
// not block reads. Every read verifies what it returns, so bytes of a damaged block never leave the store, while the
// intact blocks of a chunk without another replica can still be saved.

/// Maximum length of the list. A disk with more damage should be replaced.
const DAMAGED_CHUNKS_MAX: usize = 10_000;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DamagedChunk {
    pub chunk: ChunkId,
    pub reason: String,
}

#[derive(Default)]
pub struct Quarantine {
    chunks: Mutex<BTreeMap<ChunkId, String>>,
}

impl Quarantine {
    pub fn add(&self, chunk: ChunkId, reason: String) {
        let mut chunks = lock(&self.chunks);
        if chunks.contains_key(&chunk) || chunks.len() >= DAMAGED_CHUNKS_MAX {
            return;
        }
        tracing::error!(?chunk, reason, "damaged chunk");
        chunks.insert(chunk, reason);
    }

    /// Called when a new copy was written, or the chunk turned out to be intact.
    pub fn remove(&self, chunk: ChunkId) {
        lock(&self.chunks).remove(&chunk);
    }

    pub fn remove_blob(&self, blob: BlobId) {
        let mut chunks = lock(&self.chunks);
        let range: Vec<ChunkId> = chunks.range(blob.chunk(0)..=blob.chunk(u32::MAX)).map(|(chunk, _)| *chunk).collect();
        range.iter().for_each(|chunk| {
            chunks.remove(chunk);
        });
    }

    pub fn list(&self) -> Vec<DamagedChunk> {
        let chunks = lock(&self.chunks);
        chunks.iter().map(|(chunk, reason)| DamagedChunk { chunk: *chunk, reason: reason.clone() }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Caching::{Bypass, Keep, Only};
    use super::{RECENT_READS_MAX, RecentReads};
    use crate::id::{BlobId, OwnerKey};

    #[test]
    fn a_large_body_is_cached_once_it_is_read_again() {
        let (reads, blob) = (RecentReads::default(), BlobId::new(OwnerKey(1), 2, 3));
        assert_eq!([(); 2].map(|()| reads.note(blob.chunk(0), 0)), [Keep, Only]);
        assert_eq!([(); 4].map(|()| reads.note(blob.chunk(1), 0)), [Bypass, Keep, Only, Only]);
        assert_eq!(reads.note(blob.chunk(1), 1 << 20), Bypass, "another range");
        let long = 2..20 * RECENT_READS_MAX as u32;
        assert!(long.map(|number| reads.note(blob.chunk(number), 0)).all(|caching| caching == Bypass));
        assert_eq!(reads.note(blob.chunk(0), 0), Only, "first chunks have their own slots");
        assert_eq!(reads.note(blob.chunk(1), 0), Bypass, "it was long ago");
    }
}
