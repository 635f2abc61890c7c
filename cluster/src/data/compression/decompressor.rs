//! Reads a range of a compressed body: finds its blocks in the index, and decompresses them piece by piece.
//!
//! Invariants: no number from the body causes an allocation of more than one block. A piece of more than one block has
//! a permit of the read budget, so a reader without permits holds one stored piece and produces half a block at a time.

use std::ops::Range;

use bytes::{Buf, Bytes, BytesMut};
use futures::future::try_join;
use futures::{TryStreamExt, stream};
use lz4::block::decompress_to_buffer;
use onggi_storage_engine::env::Buffer;
use tokio::sync::OwnedSemaphorePermit;

use crate::data::compression::{
    BLOCK_BYTES, HEADER_BYTES, Header, INDEX_ENTRIES_MAX, OFFSET_BYTES, PIECE_BYTES, STORED_BLOCK_BYTES_MAX,
};
use crate::data::read::{ContentStream, Piece, ReadBudget};
use crate::error::{Error, ErrorKind, Result};
use crate::metadata::object::Compression;

/// Blocks that surely end within this many bytes after the prefix are read from there, without the index. That costs
/// no more than the lookup, for which a disk reads 64 KiB too.
const UNINDEXED_BYTES_MAX: u64 = 2 * STORED_BLOCK_BYTES_MAX as u64;

/// Two entries of the index that are at most this far apart are fetched with one read.
const NEAR_ENTRIES_MAX: u64 = 1024;

/// The size of a piece without a permit. A connection whose client does not read holds several pieces, so each block is
/// rather decompressed twice.
const SMALL_PIECE_BYTES: usize = BLOCK_BYTES / 2;

/// Reads a range of the compressed body.
type ReadBody = Box<dyn Fn(Range<u64>) -> ContentStream + Send + Sync>;

fn corrupt(problem: &str) -> Error {
    Error::new(ErrorKind::Corrupt, format!("cannot decompress a body: {problem}"))
}

pub struct CompressedBody {
    compression: Compression,
    plain_bytes: u64,
    read_body: ReadBody,
    pub(super) index_entries_max: usize,
}

/// Where the index of a body is, and which blocks it lists.
struct IndexLayout {
    start: u64,
    entries: u64,
    /// The number of blocks from one entry to the next.
    stride: u64,
}

impl CompressedBody {
    /// `read_body` reads a range of the compressed body.
    pub fn new(
        compression: Compression,
        plain_bytes: u64,
        read_body: impl Fn(Range<u64>) -> ContentStream + Send + Sync + 'static,
    ) -> Self {
        Self { compression, plain_bytes, read_body: Box::new(read_body), index_entries_max: INDEX_ENTRIES_MAX }
    }

    /// Returns the plain bytes of `range`, which must be within the body and not empty. The result ends after an error.
    pub fn read(self, range: Range<u64>, budget: ReadBudget) -> ContentStream {
        if range.end <= self.compression.plain_prefix_bytes {
            return (self.read_body)(range);
        }
        let opened = async move {
            let decompressor = self.open(range, budget).await?;
            Ok::<_, Error>(stream::try_unfold(decompressor, Decompressor::next_piece))
        };
        Box::pin(stream::once(opened).try_flatten())
    }

    async fn open(&self, range: Range<u64>, budget: ReadBudget) -> Result<Decompressor> {
        let prefix_bytes = self.compression.plain_prefix_bytes;
        let index = self.index_layout().ok_or_else(|| corrupt("the sizes in its record are impossible"))?;
        let first_block = range.start.saturating_sub(prefix_bytes) / BLOCK_BYTES as u64;
        let end_block = (range.end - prefix_bytes).div_ceil(BLOCK_BYTES as u64);
        let blocks_bytes_max = end_block.saturating_mul(STORED_BLOCK_BYTES_MAX as u64).min(index.start - prefix_bytes);
        let (first_entry, mut stored) = if blocks_bytes_max <= UNINDEXED_BYTES_MAX {
            (0, prefix_bytes..prefix_bytes + blocks_bytes_max)
        } else {
            let entries = first_block / index.stride..end_block.div_ceil(index.stride);
            (entries.start, self.look_up(&index, entries).await?)
        };
        let mut position = prefix_bytes + first_entry * index.stride * BLOCK_BYTES as u64;
        if range.start < prefix_bytes {
            position = range.start;
            stored.start = range.start;
        }
        // A read of the whole body includes the index, because whole chunks need fewer reads from shards and hard disks.
        let read_end = if range == (0..self.plain_bytes) { self.compression.compressed_bytes } else { stored.end };
        let input = Input::new((self.read_body)(stored.start..read_end), stored.end - stored.start);
        Ok(Decompressor { input, budget, prefix_bytes, plain_bytes: self.plain_bytes, position, range, rest: None })
    }

    fn index_layout(&self) -> Option<IndexLayout> {
        let Compression { plain_prefix_bytes, compressed_bytes } = self.compression;
        let blocks = self.plain_bytes.checked_sub(plain_prefix_bytes)?.div_ceil(BLOCK_BYTES as u64);
        let stride = blocks.div_ceil(self.index_entries_max as u64).next_power_of_two();
        let entries = blocks.div_ceil(stride);
        let start = compressed_bytes.checked_sub(entries * OFFSET_BYTES as u64)?;
        (start > plain_prefix_bytes).then_some(IndexLayout { start, entries, stride })
    }

    /// Returns where the blocks of these entries are in the compressed body.
    async fn look_up(&self, index: &IndexLayout, entries: Range<u64>) -> Result<Range<u64>> {
        let needs_both = entries.start > 0 && entries.end < index.entries;
        let (start, end) = if needs_both && entries.end - entries.start <= NEAR_ENTRIES_MAX {
            let offsets = self.read_index(index, entries.start..entries.end + 1).await?;
            (offsets.slice(..OFFSET_BYTES).get_u64(), offsets.slice(offsets.len() - OFFSET_BYTES..).get_u64())
        } else {
            try_join(self.offset(index, entries.start), self.offset(index, entries.end)).await?
        };
        if start < self.compression.plain_prefix_bytes || start >= end || end > index.start {
            return Err(corrupt("its index has an impossible offset"));
        }
        Ok(start..end)
    }

    /// Returns the offset of an entry. The start and the end of all blocks need no read.
    async fn offset(&self, index: &IndexLayout, entry: u64) -> Result<u64> {
        if entry == 0 {
            Ok(self.compression.plain_prefix_bytes)
        } else if entry == index.entries {
            Ok(index.start)
        } else {
            Ok(self.read_index(index, entry..entry + 1).await?.get_u64())
        }
    }

    async fn read_index(&self, index: &IndexLayout, entries: Range<u64>) -> Result<Bytes> {
        let start = index.start + entries.start * OFFSET_BYTES as u64;
        let bytes = (entries.end - entries.start) * OFFSET_BYTES as u64;
        let mut input = Input::new((self.read_body)(start..start + bytes), bytes);
        input.take(bytes as usize).await
    }
}

/// A range of the compressed body, as it arrives.
struct Input {
    pieces: ContentStream,
    /// The unused rest of the last piece.
    piece: Bytes,
    /// How many more bytes may be taken.
    bytes_left: u64,
}

impl Input {
    fn new(pieces: ContentStream, bytes: u64) -> Self {
        Self { pieces, piece: Bytes::new(), bytes_left: bytes }
    }

    /// Returns at least one of the next `bytes`, which must not be 0.
    async fn take_at_most(&mut self, bytes: u64) -> Result<Bytes> {
        if bytes > self.bytes_left {
            return Err(corrupt("a block reaches beyond its end"));
        }
        while self.piece.is_empty() {
            // Return the permit of the used piece before the next piece asks for one.
            self.piece = Bytes::new();
            self.piece = self.pieces.try_next().await?.ok_or_else(|| corrupt("it ends too early"))?;
        }
        let part = self.piece.split_to(bytes.min(self.piece.len() as u64) as usize);
        self.bytes_left -= part.len() as u64;
        Ok(part)
    }

    /// Returns the next `bytes`, which must not be 0. They are copied only if they lie in several pieces.
    async fn take(&mut self, bytes: usize) -> Result<Bytes> {
        let first = self.take_at_most(bytes as u64).await?;
        if first.len() == bytes {
            return Ok(first);
        }
        let mut joined = BytesMut::with_capacity(bytes);
        joined.extend_from_slice(&first);
        drop(first);
        while joined.len() < bytes {
            let part = self.take_at_most((bytes - joined.len()) as u64).await?;
            joined.extend_from_slice(&part);
        }
        Ok(joined.freeze())
    }
}

struct Block {
    is_plain: bool,
    payload: Bytes,
    plain_bytes: usize,
}

impl Block {
    /// Writes the plain bytes to the start of `output`, and returns their number.
    fn decompress_into(&self, output: &mut [u8]) -> Result<usize> {
        let output = &mut output[..self.plain_bytes];
        if self.is_plain {
            output.copy_from_slice(&self.payload);
            return Ok(self.plain_bytes);
        }
        match decompress_to_buffer(&self.payload, Some(self.plain_bytes as i32), output) {
            Ok(bytes) if bytes == self.plain_bytes => Ok(bytes),
            Ok(_) => Err(corrupt("a block has too few bytes")),
            Err(_) => Err(corrupt("a block is not valid LZ4")),
        }
    }

    /// Returns a range of the plain bytes in memory of its own.
    fn decompress_range(&self, range: Range<usize>) -> Result<Bytes> {
        let mut plain = vec![0; self.plain_bytes];
        self.decompress_into(&mut plain)?;
        Ok(Bytes::copy_from_slice(&plain[range]))
    }
}

struct Decompressor {
    input: Input,
    budget: ReadBudget,
    prefix_bytes: u64,
    plain_bytes: u64,
    /// The position in the plain body of what comes next in the input. It may be before the range.
    position: u64,
    range: Range<u64>,
    /// The last block, if a small piece has covered it only up to this offset.
    rest: Option<(Block, usize)>,
}

impl Decompressor {
    async fn next_piece(mut self) -> Result<Option<(Bytes, Self)>> {
        if let Some((block, offset)) = self.rest.take() {
            return Ok(Some((block.decompress_range(offset..BLOCK_BYTES)?, self)));
        }
        if self.position >= self.range.end {
            return Ok(None);
        }
        if self.position < self.prefix_bytes {
            let piece = self.input.take_at_most(self.prefix_bytes - self.position).await?;
            self.position += piece.len() as u64;
            return Ok(Some((piece, self)));
        }
        while self.range.start.saturating_sub(self.position) >= BLOCK_BYTES as u64 {
            self.next_block().await?;
        }
        let start = self.position;
        let block = self.next_block().await?;
        let offset = self.range.start.saturating_sub(start) as usize;
        let plain = if block.is_plain {
            block.payload
        } else if self.position >= self.range.end {
            self.decompress_from(block, None).await?
        } else if let Some(permit) = self.budget.try_more_pieces(1) {
            self.decompress_from(block, Some(permit)).await?
        } else {
            let end = BLOCK_BYTES.min(offset + SMALL_PIECE_BYTES);
            let piece = block.decompress_range(offset..end)?;
            self.rest = (end < BLOCK_BYTES).then_some((block, end));
            return Ok(Some((piece, self)));
        };
        let end = (self.range.end.min(self.position) - start) as usize;
        Ok(Some((plain.slice(offset..end), self)))
    }

    /// Decompresses `first`, and with a permit also the blocks after it that fit into a piece.
    async fn decompress_from(&mut self, first: Block, permit: Option<OwnedSemaphorePermit>) -> Result<Bytes> {
        let wanted_bytes = self.range.end.saturating_sub(self.position).min((PIECE_BYTES - BLOCK_BYTES) as u64);
        let more_bytes = if permit.is_some() { wanted_bytes.next_multiple_of(BLOCK_BYTES as u64) } else { 0 };
        let mut plain = Buffer::new(first.plain_bytes + more_bytes.min(self.plain_bytes - self.position) as usize);
        let mut filled = first.decompress_into(&mut plain)?;
        // It may hold the permit of its stored piece.
        drop(first);
        while filled < plain.len() {
            let block = self.next_block().await?;
            filled += block.decompress_into(&mut plain[filled..])?;
        }
        Ok(Piece { bytes: Bytes::from_owner(plain), permit }.into_bytes())
    }

    async fn next_block(&mut self) -> Result<Block> {
        // Yield now and then: one stored piece can have thousands of blocks, so other tasks would starve.
        tokio::task::coop::consume_budget().await;
        let plain_bytes = (self.plain_bytes - self.position).min(BLOCK_BYTES as u64) as usize;
        let Header { is_plain, payload_bytes } = Header::from_number(self.input.take(HEADER_BYTES).await?.get_u32());
        let bytes_min = if is_plain { plain_bytes } else { 1 };
        if !(bytes_min..=plain_bytes).contains(&payload_bytes) {
            return Err(corrupt("a block has an impossible length"));
        }
        let payload = self.input.take(payload_bytes).await?;
        self.position += plain_bytes as u64;
        Ok(Block { is_plain, payload, plain_bytes })
    }
}
