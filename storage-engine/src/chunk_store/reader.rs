//! Reader: reads verified ranges of chunks, each with one disk read, and decides which bytes go through the page cache.
//!
//! Invariant: no byte is returned unless the checksum of its block matched.

use std::io::{self, IoSliceMut};
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use onggi_types::error::{Error, ErrorKind, Result, is_resource_exhaustion};
use onggi_types::id::{ChunkId, mix64};

use crate::chunk_store::index::ChunkLocation;
use crate::chunk_store::layout::{BLOCK_BYTES, BlockHasher, CHECKSUM_BYTES, block_offset, block_payload_bytes};
use crate::chunk_store::store::{Store, lock};
use crate::env::{Buffer, DIRECT_READ_BYTES_MIN, DiskFile};

/// The most attempts to find and read a chunk. The garbage collector may move a chunk between the lookup and the
/// opening of the file, but not this often in a row.
const LOOKUPS_MAX: usize = 4;

/// How a read uses the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caching {
    /// Reads only from the page cache, where the bytes probably are. The read fails if they are not, and so never
    /// waits.
    CacheOnly,
    /// Reads through the page cache, because the bytes are likely to be read again soon.
    Buffered,
    /// Like `Buffered`, but the kernel does not read ahead.
    BufferedNoReadAhead,
    /// Reads from the disk even if the bytes are cached, and evicts nothing from the cache.
    Bypass,
}

/// How many ranges are remembered. They have up to 1 MiB each, so more of them would not fit the page cache anyway.
const RECENT_READS_MAX: usize = 16 * 1024;

/// The average time of direct reads (up to 1 MiB) from which a disk counts as slow. Only a disk that seeks or is
/// overloaded takes longer.
const SLOW_READ: Duration = Duration::from_millis(5);

/// How long the reads of a slow disk go through the page cache, so that it reads no byte twice. After that it is timed
/// again.
const SLOW_FOR_MS: u64 = 60_000;

/// The average time of large reads from which a disk counts as busy. A busy disk has no time to read ahead, because
/// what follows may be another body, or a shard for which parity is read instead. On other disks, read-ahead saves
/// processor time.
const BUSY_READ: Duration = Duration::from_millis(20);

/// On a fast disk, a range is cached after this many direct reads. The cache saves a quarter of a read's processor
/// time, but filling it costs as much as one to five reads, and evicts other bytes.
const DIRECT_READS_MAX: u8 = 16;

/// Statistics of recent reads, which decide whether a read of this disk goes through the page cache.
pub struct RecentReads(Mutex<Reads>);

struct Reads {
    /// Read counts of recent ranges, in a hash table where a new range overwrites the slot of an earlier one. First
    /// chunks have their own slots, so that many small bodies do not evict the large ones.
    counts: Vec<(u32, u8)>,
    /// Moving average of the time of direct reads, so that a single late one does not make the disk slow.
    direct_time: Duration,
    /// Moving average of the time of large reads through the page cache.
    buffered_time: Duration,
    /// When the disk was last found slow, by the wall clock, which may be set back.
    slow_at_ms: Option<u64>,
    /// Whether this is a hard disk. It always counts as slow, and a direct read would miss what was prefetched.
    is_rotational: bool,
}

impl RecentReads {
    pub fn new(is_rotational: bool) -> Self {
        let counts = vec![(0, 0); 2 * RECENT_READS_MAX];
        let direct_time = Duration::ZERO;
        let buffered_time = Duration::ZERO;
        Self(Mutex::new(Reads { counts, direct_time, buffered_time, slow_at_ms: None, is_rotational }))
    }

    /// Counts a read and returns how it should use the page cache. Small ranges, the first chunk of a body, and
    /// everything from a slow disk are cached at once. Any other range is cached when it is read often.
    pub fn record_and_choose_caching(&self, chunk: ChunkId, range: &Range<u32>, now_ms: u64) -> Caching {
        let (slot, tag) = slot_and_tag(chunk, range.start);
        let mut reads = lock(&self.0);
        let is_slow = reads.is_rotational || reads.slow_at_ms.is_some_and(|at_ms| now_ms.abs_diff(at_ms) < SLOW_FOR_MS);
        let caches_at_once = chunk.number() == 0 || range.len() < DIRECT_READ_BYTES_MIN || is_slow;
        let min_count = if caches_at_once { DIRECT_READS_MAX } else { 0 };
        let slot = &mut reads.counts[slot];
        let previous_count = if slot.0 == tag { slot.1.max(min_count) } else { min_count };
        *slot = (tag, previous_count.saturating_add(1));
        match previous_count {
            ..DIRECT_READS_MAX => Caching::Bypass,
            DIRECT_READS_MAX => Caching::Buffered,
            _ => Caching::CacheOnly,
        }
    }

    fn is_busy(&self) -> bool {
        lock(&self.0).buffered_time >= BUSY_READ
    }

    fn record_buffered_read(&self, elapsed: Duration) {
        let mut reads = lock(&self.0);
        reads.buffered_time = (reads.buffered_time * 7 + elapsed) / 8;
    }

    fn record_direct_read(&self, elapsed: Duration, now_ms: u64) {
        let mut reads = lock(&self.0);
        reads.direct_time = (reads.direct_time * 7 + elapsed) / 8;
        if reads.direct_time >= SLOW_READ {
            (reads.direct_time, reads.slow_at_ms) = (SLOW_READ / 2, Some(now_ms));
        }
    }
}

fn slot_and_tag(chunk: ChunkId, start: u32) -> (usize, u32) {
    let key = mix64(u64::from(crc32fast::hash(chunk.as_bytes())) << 32 | u64::from(start));
    (key as usize % RECENT_READS_MAX * 2 + usize::from(chunk.number() == 0), (key >> 32) as u32)
}

impl Store {
    /// Reads a verified range of a chunk, and records how long it took. `caching` must not be `CacheOnly`.
    pub fn read_with(&self, chunk: ChunkId, range: Range<u32>, caching: Caching) -> Result<Bytes> {
        let clock = &self.environment.clock;
        let started_at = clock.now();
        let is_large_buffered = caching == Caching::Buffered && range.len() >= DIRECT_READ_BYTES_MIN;
        let caching =
            if is_large_buffered && self.recent_reads.is_busy() { Caching::BufferedNoReadAhead } else { caching };
        let bytes = self.locate_and_read(chunk, caching, |_| range.clone())?;
        if caching == Caching::Bypass {
            self.recent_reads.record_direct_read(clock.now() - started_at, clock.unix_ms());
        } else if is_large_buffered {
            self.recent_reads.record_buffered_read(clock.now() - started_at);
        }
        Ok(bytes)
    }

    #[cfg(test)]
    pub fn read(&self, chunk: ChunkId, range: Range<u32>) -> Result<Bytes> {
        self.read_with(chunk, range, Caching::Buffered)
    }

    /// Reads a range from memory, without blocking. Returns `None` if anything is not in memory or is damaged; the
    /// blocking read then reports the fault.
    pub fn read_cached(&self, chunk: ChunkId, range: Range<u32>) -> Option<Bytes> {
        let location = self
            .index
            .find_in_memory(chunk)
            .filter(|location| !range.is_empty() && range.end <= location.payload_bytes)?;
        let bytes =
            read_range(&*self.files.get_if_open(location.extent)?, chunk, location, range, Caching::CacheOnly).ok()?;
        Some(self.count_read(bytes))
    }

    pub fn read_from(&self, chunk: ChunkId, start: u32) -> Result<Bytes> {
        self.locate_and_read(chunk, Caching::Bypass, |location| start..location.payload_bytes)
    }

    fn locate_and_read(
        &self,
        chunk: ChunkId,
        caching: Caching,
        range: impl Fn(ChunkLocation) -> Range<u32>,
    ) -> Result<Bytes> {
        let mut missing = None;
        for _ in 0..LOOKUPS_MAX {
            let Some(location) = self.index.find(chunk)? else {
                return Err(Error::new(ErrorKind::NotFound, format!("read chunk {chunk:?}: it is not on this disk")));
            };
            match self.files.get(location.extent) {
                Ok(file) => {
                    if let Some(bytes) = self.read_location(&*file, chunk, location, range(location), caching)? {
                        return Ok(bytes);
                    }
                }
                Err(error) if error.kind == ErrorKind::NotFound => missing = Some(error),
                Err(error) => return Err(error),
            }
        }
        let reason = "its extent is missing";
        self.quarantine.add(chunk, reason.into());
        let error = Error::corrupt(format!("read chunk {chunk:?}: {reason}"));
        Err(missing.into_iter().fold(error, Error::with_source))
    }

    /// Reads a range of the chunk at `location`. Returns `None` if the chunk was moved or freed during the read, and the
    /// garbage collector reclaimed its bytes.
    fn read_location(
        &self,
        file: &dyn DiskFile,
        chunk: ChunkId,
        location: ChunkLocation,
        range: Range<u32>,
        caching: Caching,
    ) -> Result<Option<Bytes>> {
        if range.start > range.end || range.end > location.payload_bytes {
            let context = format!("read {range:?} of chunk {chunk:?}, which has {} bytes", location.payload_bytes);
            return Err(Error::new(ErrorKind::Internal, context));
        }
        match read_range(file, chunk, location, range, caching) {
            Ok(bytes) => Ok(Some(self.count_read(bytes))),
            Err(ReadFault::Unreadable(source)) if is_resource_exhaustion(&source) => {
                Err(Error::io(format!("read chunk {chunk:?}"), source))
            }
            Err(_) if self.index.find(chunk)? != Some(location) => Ok(None),
            Err(reason) => {
                self.counters.corrupt_reads.add(1);
                self.quarantine.add(chunk, reason.to_string());
                Err(Error::corrupt(format!("read chunk {chunk:?}")).with_source(reason))
            }
        }
    }

    fn count_read(&self, read: Bytes) -> Bytes {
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

/// Reads and verifies the blocks that cover `range`.
pub fn read_range(
    file: &dyn DiskFile,
    chunk: ChunkId,
    location: ChunkLocation,
    range: Range<u32>,
    caching: Caching,
) -> Verified {
    if range.is_empty() {
        return Ok(Bytes::new());
    }
    let first = (u64::from(range.start) / BLOCK_BYTES) as u32;
    let last = (u64::from(range.end - 1) / BLOCK_BYTES) as u32;
    let count = (last - first + 1) as usize;
    let bytes = (count - 1) * BLOCK_BYTES as usize + block_payload_bytes(location.payload_bytes, last);
    let blocks = Blocks { hasher: BlockHasher::new(chunk), first, count, bytes };
    let offset = location.offset + block_offset(first);
    let stored_bytes = bytes + count * CHECKSUM_BYTES as usize;
    if caching == Caching::BufferedNoReadAhead {
        file.prefetch(offset, stored_bytes);
    }
    let payload = match (caching == Caching::Bypass).then(|| file.read_direct_at(offset, stored_bytes)).flatten() {
        Some(stored) => blocks.verify_and_compact(stored)?,
        None => blocks.read(file, offset, caching)?,
    };
    let skip = (u64::from(range.start) % BLOCK_BYTES) as usize;
    Ok(Bytes::from_owner(payload).slice(skip..skip + range.len()))
}

/// Consecutive blocks of a chunk. On the disk, each is followed by its checksum.
struct Blocks {
    hasher: BlockHasher,
    first: u32,
    count: usize,
    /// Payload bytes of all blocks, without the checksums.
    bytes: usize,
}

impl Blocks {
    /// Reads and verifies the blocks. A vectored read puts payload and checksums into two buffers, so that the payload
    /// is contiguous without another copy.
    fn read(&self, file: &dyn DiskFile, offset: u64, caching: Caching) -> std::result::Result<Buffer, ReadFault> {
        let mut payload = Buffer::new(self.bytes);
        let mut checksums = vec![[0; 4]; self.count];
        let blocks = payload.chunks_mut(BLOCK_BYTES as usize).zip(&mut checksums);
        let mut slices: Vec<IoSliceMut<'_>> =
            blocks.flat_map(|(block, checksum)| [IoSliceMut::new(block), IoSliceMut::new(checksum)]).collect();
        match caching {
            Caching::CacheOnly if file.read_cached_at(&mut slices, offset) => {}
            Caching::CacheOnly => return Err(ReadFault::Unreadable(io::ErrorKind::WouldBlock.into())),
            Caching::Buffered | Caching::BufferedNoReadAhead | Caching::Bypass => {
                file.read_vectored_at(&mut slices, offset)?
            }
        }
        for (number, (block, checksum)) in (self.first..).zip(payload.chunks(BLOCK_BYTES as usize).zip(checksums)) {
            self.verify(number, block, checksum)?;
        }
        Ok(payload)
    }

    /// Verifies blocks that were read with their checksums, and removes the checksums in place. Each block is moved
    /// right after it is verified, while it is in the processor's cache.
    fn verify_and_compact(&self, mut stored: Buffer) -> std::result::Result<Buffer, ReadFault> {
        for (at, number) in (0..self.count).zip(self.first..) {
            let to = at * BLOCK_BYTES as usize;
            let from = to + at * CHECKSUM_BYTES as usize;
            let end = from + (self.bytes - to).min(BLOCK_BYTES as usize);
            self.verify(number, &stored[from..end], std::array::from_fn(|byte| stored[end + byte]))?;
            stored.copy_within(from..end, to);
        }
        Ok(stored.into_range(0..self.bytes))
    }

    fn verify(&self, number: u32, block: &[u8], checksum: [u8; 4]) -> std::result::Result<(), ReadFault> {
        if self.hasher.matches(number, block, checksum) { Ok(()) } else { Err(ReadFault::Block(number)) }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use onggi_types::id::{BlobId, ChunkId, OwnerKey};

    use super::Caching::{Buffered, Bypass, CacheOnly};
    use super::{BUSY_READ, DIRECT_READS_MAX, RECENT_READS_MAX, RecentReads, SLOW_FOR_MS, SLOW_READ};

    const PIECE: Range<u32> = 0..1 << 20;

    fn chunk(number: u32) -> ChunkId {
        BlobId::new(OwnerKey(1), 2, 3).chunk(number)
    }

    #[test]
    fn a_large_body_is_cached_when_it_is_read_often() {
        let reads = RecentReads::new(false);
        let now = 1_790_000_000_000;
        let thrice =
            |number, range: &Range<u32>| [(); 3].map(|()| reads.record_and_choose_caching(chunk(number), range, now));
        assert_eq!(thrice(0, &PIECE), [Buffered, CacheOnly, CacheOnly], "the first chunk");
        assert_eq!(thrice(2, &(0..4096)), [Buffered, CacheOnly, CacheOnly], "a small range");
        assert!((0..DIRECT_READS_MAX).all(|_| reads.record_and_choose_caching(chunk(1), &PIECE, now) == Bypass));
        assert_eq!(thrice(1, &PIECE), [Buffered, CacheOnly, CacheOnly]);
        assert!((0..300).all(|_| reads.record_and_choose_caching(chunk(1), &PIECE, now) == CacheOnly));
        assert!((3..20 * RECENT_READS_MAX as u32).all(|number| reads.record_and_choose_caching(
            chunk(number),
            &PIECE,
            now
        ) == Bypass));
        assert_eq!(thrice(0, &PIECE), [CacheOnly; 3], "first chunks have their own slots");
        assert_eq!(thrice(1, &PIECE), [Bypass; 3], "it was long ago");
    }

    #[test]
    fn a_disk_is_busy_while_most_large_reads_wait() {
        let reads = RecentReads::new(false);
        let after = |(count, elapsed)| {
            (0..count).for_each(|_| reads.record_buffered_read(elapsed));
            reads.is_busy()
        };
        let phases = [(1, 4 * BUSY_READ), (50, BUSY_READ / 2), (8, 2 * BUSY_READ), (8, BUSY_READ / 20)];
        assert_eq!(phases.map(after), [false, false, true, false]);
    }

    #[test]
    fn a_slow_disk_is_read_through_the_cache_for_a_while() {
        let reads = RecentReads::new(false);
        let now = 1_790_000_000_000;
        let time = |count, elapsed| (0..count).for_each(|_| reads.record_direct_read(elapsed, now));
        time(100, SLOW_READ / 4);
        time(1, 4 * SLOW_READ);
        assert_eq!(reads.record_and_choose_caching(chunk(1), &PIECE, now), Bypass, "a single read was late");
        time(3, 4 * SLOW_READ);
        assert_eq!(
            [1, 2, 2].map(|number| reads.record_and_choose_caching(chunk(number), &PIECE, now + SLOW_FOR_MS / 2)),
            [Buffered, Buffered, CacheOnly]
        );
        assert_eq!(
            [2, 3].map(|number| reads.record_and_choose_caching(chunk(number), &PIECE, now + 2 * SLOW_FOR_MS)),
            [CacheOnly, Bypass]
        );
        assert_eq!(
            RecentReads::new(true).record_and_choose_caching(chunk(1), &PIECE, now),
            Buffered,
            "a hard disk is not timed first"
        );
    }
}
