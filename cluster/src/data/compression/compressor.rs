//! Compresses one body. A sample of each stretch decides whether its blocks are tried, and bytes that are not tried
//! pass through uncopied.
//!
//! Invariant: every decision depends only on the bytes of the body, and not on how they were divided into pieces.

use std::collections::VecDeque;

use bytes::Bytes;
use lz4::block::compress_to_buffer;

use crate::data::compression::{
    BLOCK_BYTES, HEADER_BYTES, Header, INDEX_ENTRIES_MAX, OFFSET_BYTES, STORED_BLOCK_BYTES_MAX,
};
use crate::metadata::object::Compression;

/// How many bytes one sample stands for. A multiple of the size of a block.
const STRETCH_BYTES: u64 = 1 << 20;

/// The size of the sample, which is the start of its stretch.
const SAMPLE_BYTES: usize = 4 << 10;

/// The prefix ends only where this many bytes shrink together. So a file whose header alone shrinks, such as a photo,
/// is stored byte for byte.
const TRIAL_BYTES: usize = 4 * BLOCK_BYTES;

/// Compressed blocks are collected until they have this size, so that a chunk does not consist of thousands of pieces.
const PIECE_BYTES_MIN: usize = BLOCK_BYTES;

/// Returns the largest result that is worth decompressing on every read.
fn shrunk_bytes_max(plain_bytes: usize) -> usize {
    plain_bytes - plain_bytes / 8
}

/// A sample has to gain only half as much as a block, because LZ4 finds fewer repetitions in so few bytes.
fn sample_shrinks(sample: &[u8]) -> bool {
    let mut output = [0; SAMPLE_BYTES];
    compress_to_buffer(sample, None, false, &mut output[..sample.len() - sample.len() / 16]).is_ok()
}

pub struct Compressor {
    input: Input,
    /// Where the stretch ends that was sampled last.
    stretch_end: u64,
    is_stretch_compressible: bool,
    /// `None` within the prefix.
    blocks: Option<BlockWriter>,
    pub(super) index_entries_max: usize,
}

impl Compressor {
    /// The most memory that compression keeps between two steps: the buffer, a piece that a chunk shares with the chunk
    /// before it, and a block of input with its joined copy. The input of a trial is smaller, and comes before them. The
    /// index is not counted, because it has only 128 bytes for each MiB.
    pub const BUFFER_BYTES_MAX: u64 = (2 * (PIECE_BYTES_MIN + STORED_BLOCK_BYTES_MAX) + 2 * BLOCK_BYTES) as u64;

    pub fn new() -> Self {
        Self {
            input: Input::default(),
            stretch_end: 0,
            is_stretch_compressible: false,
            blocks: None,
            index_entries_max: INDEX_ENTRIES_MAX,
        }
    }

    pub fn add(&mut self, plain: Bytes) {
        if !plain.is_empty() {
            self.input.bytes += plain.len();
            self.input.pieces.push_back(plain);
        }
    }

    /// Does one short step, and returns the pieces of the compressed body that it has completed, which may be none.
    /// Returns `None` if it needs more input, or has used up a body that has ended.
    pub fn next(&mut self, has_ended: bool) -> Option<Vec<Bytes>> {
        if self.input.position == self.stretch_end {
            let bytes = self.input.available(SAMPLE_BYTES, has_ended)?;
            self.is_stretch_compressible = sample_shrinks(self.input.peek(bytes));
            self.stretch_end += STRETCH_BYTES;
        }
        let Some(blocks) = &mut self.blocks else { return self.next_in_prefix(has_ended) };
        let bytes = self.input.available(BLOCK_BYTES, has_ended)?;
        if self.is_stretch_compressible {
            blocks.compress(&mut self.input, bytes);
            Some(blocks.take_full_piece())
        } else {
            Some(blocks.pass_through(&mut self.input, bytes))
        }
    }

    fn next_in_prefix(&mut self, has_ended: bool) -> Option<Vec<Bytes>> {
        if self.is_stretch_compressible {
            let bytes = self.input.available(TRIAL_BYTES, has_ended)?;
            if let Some(pieces) = self.try_blocks(bytes) {
                return Some(pieces);
            }
            self.is_stretch_compressible = false;
        }
        let bytes = self.input.bytes.min((self.stretch_end - self.input.position) as usize);
        (bytes > 0).then(|| self.input.take(bytes))
    }

    /// Compresses the next `bytes` as the first blocks, and returns the pieces that they complete. If they do not
    /// shrink, they stay in the input.
    fn try_blocks(&mut self, bytes: usize) -> Option<Vec<Bytes>> {
        let mut input = self.input.clone();
        let mut blocks = BlockWriter::new(input.position, self.index_entries_max);
        let mut pieces = Vec::new();
        for start in (0..bytes).step_by(BLOCK_BYTES) {
            blocks.compress(&mut input, BLOCK_BYTES.min(bytes - start));
            pieces.extend(blocks.take_full_piece());
        }
        let blocks_bytes = (blocks.position - blocks.prefix_bytes) as usize;
        if blocks_bytes + blocks.index.offsets.len() * OFFSET_BYTES > shrunk_bytes_max(bytes) {
            return None;
        }
        self.input = input;
        self.blocks = Some(blocks);
        Some(pieces)
    }

    /// Returns the rest of the compressed body, and the numbers for its record unless nothing has shrunk. Call it once
    /// `next(true)` has returned `None`. If `next` was never called, this returns the whole body as it was added.
    pub fn finish(self) -> (Vec<Bytes>, Option<Compression>) {
        let Some(mut blocks) = self.blocks else { return (self.input.pieces.into(), None) };
        let mut pieces = blocks.take_piece();
        let index = Bytes::from(blocks.index.offsets.into_flattened());
        let compressed_bytes = blocks.position + index.len() as u64;
        pieces.push(index);
        (pieces, Some(Compression { plain_prefix_bytes: blocks.prefix_bytes, compressed_bytes }))
    }
}

/// The plain bytes that were added and not used yet.
#[derive(Clone, Default)]
struct Input {
    /// None of them is empty.
    pieces: VecDeque<Bytes>,
    bytes: usize,
    /// The position of the first piece in the body.
    position: u64,
    /// A copy of bytes that are needed in one slice, but lie in several pieces.
    joined: Vec<u8>,
}

impl Input {
    /// Returns `wanted` if that many bytes are here, or else the size of the rest of a body that has ended.
    fn available(&self, wanted: usize, has_ended: bool) -> Option<usize> {
        let is_complete = self.bytes >= wanted || (has_ended && self.bytes > 0);
        is_complete.then_some(self.bytes.min(wanted))
    }

    fn peek(&mut self, bytes: usize) -> &[u8] {
        if let Some(first) = self.pieces.front()
            && first.len() >= bytes
        {
            return &first[..bytes];
        }
        self.joined.clear();
        self.joined.reserve_exact(bytes);
        for piece in &self.pieces {
            let missing = bytes - self.joined.len();
            if missing == 0 {
                break;
            }
            self.joined.extend_from_slice(&piece[..piece.len().min(missing)]);
        }
        &self.joined
    }

    fn take(&mut self, bytes: usize) -> Vec<Bytes> {
        let mut taken = Vec::new();
        let mut missing = bytes;
        while missing > 0
            && let Some(piece) = self.pieces.front_mut()
        {
            let part = piece.split_to(piece.len().min(missing));
            missing -= part.len();
            taken.push(part);
            self.pieces.pop_front_if(|piece| piece.is_empty());
        }
        self.bytes -= bytes;
        self.position += bytes as u64;
        taken
    }
}

/// Writes the blocks of a body, and collects their index.
struct BlockWriter {
    prefix_bytes: u64,
    /// The position of the next header in the compressed body.
    position: u64,
    /// The blocks of the next piece.
    buffer: Vec<u8>,
    index: Index,
}

impl BlockWriter {
    fn new(prefix_bytes: u64, index_entries_max: usize) -> Self {
        let index = Index { offsets: Vec::new(), entries_max: index_entries_max, blocks: 0, stride: 1 };
        Self { prefix_bytes, position: prefix_bytes, buffer: Vec::new(), index }
    }

    /// Appends the next `bytes` of the input to the buffer as a block, which is plain if they do not shrink.
    fn compress(&mut self, input: &mut Input, bytes: usize) {
        let plain = input.peek(bytes);
        let start = self.buffer.len();
        self.buffer.resize(start + HEADER_BYTES + bytes, 0);
        let (header_space, payload) = self.buffer[start..].split_at_mut(HEADER_BYTES);
        // LZ4 gives up as soon as its output does not fit.
        let header = match compress_to_buffer(plain, None, false, &mut payload[..shrunk_bytes_max(bytes)]) {
            Ok(payload_bytes) => Header { is_plain: false, payload_bytes },
            Err(_) => {
                payload.copy_from_slice(plain);
                Header { is_plain: true, payload_bytes: bytes }
            }
        };
        header_space.copy_from_slice(&header.to_bytes());
        input.take(bytes);
        self.buffer.truncate(start + HEADER_BYTES + header.payload_bytes);
        self.record(header);
    }

    /// Returns the contents of the buffer, and then the next `bytes` of the input as a plain block, uncopied.
    fn pass_through(&mut self, input: &mut Input, bytes: usize) -> Vec<Bytes> {
        let header = Header { is_plain: true, payload_bytes: bytes };
        let mut pieces = self.take_piece();
        pieces.push(Bytes::copy_from_slice(&header.to_bytes()));
        pieces.extend(input.take(bytes));
        self.record(header);
        pieces
    }

    fn record(&mut self, header: Header) {
        self.index.add_block(self.position);
        self.position += (HEADER_BYTES + header.payload_bytes) as u64;
    }

    fn take_full_piece(&mut self) -> Vec<Bytes> {
        if self.buffer.len() < PIECE_BYTES_MIN { Vec::new() } else { self.take_piece() }
    }

    /// Returns a copy of what the buffer has so far, because the buffer itself would take its spare capacity along.
    fn take_piece(&mut self) -> Vec<Bytes> {
        if self.buffer.is_empty() {
            return Vec::new();
        }
        let piece = Bytes::copy_from_slice(&self.buffer);
        self.buffer.clear();
        vec![piece]
    }
}

struct Index {
    /// The positions of the blocks whose number is a multiple of `stride`.
    offsets: Vec<[u8; OFFSET_BYTES]>,
    entries_max: usize,
    blocks: u64,
    stride: u64,
}

impl Index {
    fn add_block(&mut self, position: u64) {
        if self.blocks.is_multiple_of(self.stride) {
            if self.offsets.len() == self.entries_max {
                // The limit is even, so this block also has an entry with the doubled stride.
                let mut is_kept = false;
                self.offsets.retain(|_| {
                    is_kept = !is_kept;
                    is_kept
                });
                self.stride *= 2;
            }
            self.offsets.push(position.to_be_bytes());
        }
        self.blocks += 1;
    }
}
