//! The compressor and the decompressor, on bodies in memory.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::{TryStreamExt, stream};
use onggi_types::format::Level;
use onggi_types::id::mix64;
use parking_lot::Mutex;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::{BLOCK_BYTES, CompressedBody, CompressionMode, Compressor, INDEX_ENTRIES_MAX, PIECE_BYTES};
use crate::data::read::{ContentStream, ReadBudget, failed};
use crate::data::testing::test_nodes::{body as random, log_lines};
use crate::error::ErrorKind;
use crate::metadata::object::Compression;

const MIB: usize = 1 << 20;
const BLOCK: u64 = BLOCK_BYTES as u64;

/// A compressed body and its record.
#[derive(Clone)]
struct Stored {
    body: Bytes,
    compression: Compression,
    plain_bytes: u64,
    index_entries_max: usize,
    /// The size of the pieces in which the body is read.
    piece_bytes: usize,
    /// The ranges of the body that were read.
    reads: Arc<Mutex<Vec<Range<u64>>>>,
}

impl Stored {
    fn new(body: Vec<u8>, compression: Compression, plain_bytes: usize) -> Self {
        Self {
            body: body.into(),
            compression,
            plain_bytes: plain_bytes as u64,
            index_entries_max: INDEX_ENTRIES_MAX,
            piece_bytes: MIB,
            reads: Arc::default(),
        }
    }

    fn from_plain(plain: &Bytes) -> Self {
        let (pieces, compression) = compress(plain, 100_000, INDEX_ENTRIES_MAX);
        Self::new(pieces.concat(), compression.expect("shrinks"), plain.len())
    }

    fn stream(&self, range: Range<u64>, budget: &ReadBudget) -> ContentStream {
        let stored = self.clone();
        let mut body = CompressedBody::new(self.compression, self.plain_bytes, move |range| {
            stored.reads.lock().push(range.clone());
            let pieces = stored.body[range.start as usize..range.end as usize].chunks(stored.piece_bytes);
            let pieces: Vec<Bytes> = pieces.map(|piece| stored.body.slice_ref(piece)).collect();
            Box::pin(stream::iter(pieces.into_iter().map(Ok)))
        });
        body.index_entries_max = self.index_entries_max;
        body.read(range, budget.clone())
    }

    fn read(&self, range: Range<u64>) -> Result<Vec<u8>, ErrorKind> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("starts");
        let pieces = runtime.block_on(self.stream(range, &ReadBudget::new()).try_collect::<Vec<Bytes>>());
        pieces.map(|pieces| pieces.concat()).map_err(|error| error.kind())
    }

    /// Returns the size of each read of the body that a range needs.
    fn reads_for(&self, range: Range<u64>) -> Vec<u64> {
        self.reads.lock().clear();
        self.read(range).expect("reads");
        self.reads.lock().iter().map(|range| range.end - range.start).collect()
    }

    fn with_bytes_at(&self, at: usize, bytes: &[u8]) -> Self {
        let mut body = self.body.to_vec();
        body[at..at + bytes.len()].copy_from_slice(bytes);
        Self { body: body.into(), ..self.clone() }
    }
}

fn compress(plain: &Bytes, piece_bytes: usize, index_entries_max: usize) -> (Vec<Bytes>, Option<Compression>) {
    let mut compressor = Compressor::new();
    compressor.index_entries_max = index_entries_max;
    let mut pieces = Vec::new();
    for piece in plain.chunks(piece_bytes).chain([&[][..]]) {
        compressor.add(plain.slice_ref(piece));
        while let Some(completed) = compressor.next(piece.is_empty()) {
            pieces.extend(completed);
        }
    }
    let (rest, compression) = compressor.finish();
    pieces.extend(rest);
    assert!(pieces.iter().all(|piece| !piece.is_empty()));
    (pieces, compression)
}

fn zeros(bytes: usize) -> Bytes {
    vec![0; bytes].into()
}

/// Returns how many bytes of the pieces do not lie in the memory of `original`.
fn copied_bytes(pieces: &[Bytes], original: &Bytes) -> usize {
    pieces.iter().filter(|piece| !original.as_ptr_range().contains(&piece.as_ptr())).map(Bytes::len).sum()
}

/// Generates a size or an offset, either near the end of a block or a stretch, or anywhere.
fn size() -> impl Strategy<Value = usize> {
    let near = |unit: usize, most: usize| (1..=most, 0_usize..3).prop_map(move |(count, by)| count * unit + by - 1);
    prop_oneof![near(BLOCK_BYTES, 5), near(MIB, 1), 1_usize..5000, 1..MIB]
}

fn part(kind: u8, bytes: usize) -> Bytes {
    match kind {
        0 => random(bytes, 1),
        1 => log_lines(bytes, 1),
        _ => zeros(bytes),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..Default::default() })]
    #[test]
    fn any_range_of_mixed_data_is_read_back_however_the_bytes_are_divided(
        parts in prop::collection::vec((0_u8..3, size()), 1..5),
        ranges in prop::collection::vec((0_usize..3, size(), size()), 6),
        written_by in 500..3 * BLOCK_BYTES,
        read_by in 500..3 * BLOCK_BYTES,
        index_entries_max in prop::sample::select(vec![2, 6, INDEX_ENTRIES_MAX]),
    ) {
        let parts: Vec<Bytes> = parts.into_iter().map(|(kind, bytes)| part(kind, bytes)).collect();
        let plain = Bytes::from(parts.concat());
        let (pieces, compression) = compress(&plain, written_by, index_entries_max);
        let body = pieces.concat();
        let (at_once, compression_at_once) = compress(&plain, plain.len(), index_entries_max);
        prop_assert!(at_once.concat() == body && compression_at_once == compression);
        let Some(compression) = compression else {
            prop_assert!(body == plain);
            return Ok(());
        };
        prop_assert_eq!(compression.compressed_bytes, body.len() as u64);
        let stored = Stored { index_entries_max, piece_bytes: read_by, ..Stored::new(body, compression, plain.len()) };
        for (stretch, offset, bytes) in ranges.into_iter().chain([(0, 0, plain.len())]) {
            let start = (stretch * MIB + offset) % plain.len();
            let end = plain.len().min(start + bytes);
            let read = stored.read(start as u64..end as u64).expect("reads");
            prop_assert!(read == plain[start..end], "{}..{}", start, end);
        }
    }
}

#[test]
fn pieces_of_single_bytes_are_joined() {
    let plain = log_lines(BLOCK_BYTES + 100, 1);
    let stored = Stored { piece_bytes: 1, ..Stored::from_plain(&plain) };
    assert!(compress(&plain, 1, INDEX_ENTRIES_MAX).0.concat() == stored.body);
    assert!(stored.read(0..stored.plain_bytes).expect("reads") == plain);
}

#[test]
fn logs_and_json_take_at_most_four_tenths_of_their_size() {
    let record = |number: u64| {
        let random = mix64(number);
        let status = ["pending", "shipped", "delivered"][random as usize % 3];
        let customer = (random >> 8) % 10_000;
        let cents = (random >> 32) % 100_000;
        format!(
            "{{\"id\":{number},\"customer\":{{\"id\":{customer},\"email\":\"user{customer}@example.com\"}},\
             \"status\":\"{status}\",\"total_cents\":{cents},\"currency\":\"EUR\",\"is_gift\":false}}\n"
        )
    };
    let json = Bytes::from((0..10_000).map(record).collect::<String>());
    for plain in [json.slice(..40_000), json, log_lines(40_000, 1), log_lines(2 * MIB, 1)] {
        let stored_bytes = Stored::from_plain(&plain).body.len();
        assert!(stored_bytes * 10 <= plain.len() * 4, "{stored_bytes} of {}", plain.len());
    }
}

#[test]
fn data_that_does_not_shrink_is_not_copied_even_after_a_short_header() {
    for header_bytes in [0, 20_000] {
        let plain = Bytes::from([zeros(header_bytes), random(2 * MIB + 5, 1)].concat());
        let (pieces, compression) = compress(&plain, 100_000, INDEX_ENTRIES_MAX);
        assert!(pieces.concat() == plain);
        assert_eq!((compression, copied_bytes(&pieces, &plain)), (None, 0));
    }
}

#[tokio::test]
async fn random_stretches_after_text_get_only_headers_and_are_not_copied() {
    let plain = Bytes::from([log_lines(MIB, 1), random(2 * MIB, 1)].concat());
    let (text, _) = compress(&plain.slice(..MIB), 100_000, INDEX_ENTRIES_MAX);
    let (pieces, _) = compress(&plain, 100_000, INDEX_ENTRIES_MAX);
    assert_eq!(copied_bytes(&pieces, &plain), text.concat().len() + 32 * (4 + 8));

    let stored = Stored { piece_bytes: 4 * MIB, ..Stored::from_plain(&plain) };
    let read = stored.stream(MIB as u64..stored.plain_bytes, &ReadBudget::new());
    let read: Vec<Bytes> = read.try_collect().await.expect("reads");
    assert_eq!((read.len(), copied_bytes(&read, &stored.body)), (32, 0));
}

#[test]
fn a_small_range_reads_one_block_and_only_the_index_entries_around_it() {
    let stored = Stored::from_plain(&Bytes::from([random(MIB, 1), log_lines(2 * MIB, 1)].concat()));
    let prefix = stored.compression.plain_prefix_bytes;
    assert_eq!(prefix, MIB as u64);
    let middle = prefix + 20 * BLOCK + 5;
    let reads = stored.reads_for(middle..middle + 1000);
    assert!(matches!(reads[..], [16, block] if block < BLOCK * 4 / 10), "{reads:?}");
    let reads = stored.reads_for(stored.plain_bytes - 10..stored.plain_bytes);
    assert!(matches!(reads[..], [8, block] if block < BLOCK * 4 / 10), "{reads:?}");

    assert_eq!(stored.reads_for(5..105), [100], "the prefix is read directly");
    assert_eq!(stored.reads_for(prefix..prefix + 100), [BLOCK + 4], "the first block needs no index");
    assert_eq!(stored.reads_for(0..stored.plain_bytes), [stored.compression.compressed_bytes]);
    let small = Stored::from_plain(&log_lines(4 * BLOCK_BYTES, 1));
    assert_eq!(small.reads_for(2 * BLOCK..2 * BLOCK + 100).len(), 1, "a small body needs no index");
}

#[test]
fn the_index_of_a_long_body_lists_fewer_blocks() {
    let index_bytes = |blocks: usize| {
        let (pieces, _) = compress(&zeros(blocks * BLOCK_BYTES), MIB, 4);
        pieces.last().expect("has an index").len()
    };
    assert_eq!([1, 4, 5, 8, 9, 16, 17].map(index_bytes), [8, 32, 24, 32, 24, 32, 24]);
}

#[tokio::test]
async fn readers_that_keep_their_pieces_share_a_bounded_number_of_large_ones() {
    let stored = Stored::from_plain(&zeros(4 * MIB));
    let budget = ReadBudget::new();
    let first_piece = async || stored.stream(0..stored.plain_bytes, &budget).try_next().await.expect("reads");
    let mut held = Vec::new();
    for _ in 0..100 {
        held.extend(first_piece().await);
    }
    let count = |bytes: usize| held.iter().filter(|piece| piece.len() == bytes).count();
    assert_eq!((count(PIECE_BYTES), count(BLOCK_BYTES / 2)), (24, 76));
    drop(held);
    assert_eq!(first_piece().await.map(|piece| piece.len()), Some(PIECE_BYTES));
}

#[tokio::test]
async fn a_reader_without_permits_gets_small_pieces_of_any_range() {
    let plain = log_lines(5 * BLOCK_BYTES + 9, 1);
    let stored = Stored::from_plain(&plain);
    let budget = ReadBudget::new();
    let _all_spare = budget.try_more_pieces(24).expect("are free");
    for range in [0..plain.len(), 7..3 * BLOCK_BYTES, BLOCK_BYTES / 2..BLOCK_BYTES + 1, 60_000..200_000] {
        let read = stored.stream(range.start as u64..range.end as u64, &budget);
        let pieces: Vec<Bytes> = read.try_collect().await.expect("reads");
        assert!(pieces.iter().rev().skip(1).all(|piece| piece.len() <= BLOCK_BYTES / 2));
        assert!(pieces.concat() == plain[range]);
    }
}

#[tokio::test]
async fn errors_of_the_stored_body_keep_their_kinds() {
    let stored = Stored::from_plain(&log_lines(MIB, 1));
    for kind in [ErrorKind::NotFound, ErrorKind::Unavailable] {
        // These ranges need no entry of the index, two entries, and one.
        for range in [0..stored.plain_bytes, 8 * BLOCK..8 * BLOCK + 1, 8 * BLOCK..stored.plain_bytes] {
            let body = CompressedBody::new(stored.compression, stored.plain_bytes, move |_| failed(kind, "no".into()));
            let first = body.read(range, ReadBudget::new()).try_next().await;
            assert_eq!(first.map_err(|error| error.kind()), Err(kind));
        }
    }
}

#[tokio::test]
async fn a_long_read_of_one_stored_piece_lets_other_tasks_run() {
    let stored = Stored::from_plain(&zeros(16 * MIB));
    let other = tokio::spawn(async {});
    let read = stored.stream(0..stored.plain_bytes, &ReadBudget::new());
    read.try_for_each(|_| std::future::ready(Ok(()))).await.expect("reads");
    assert!(other.is_finished());
}

/// Where the header of the LZ4 block of `known_body` is, and where its index is.
const KNOWN_LZ4_BLOCK: usize = 0x2_000C;
const KNOWN_INDEX: usize = 0x2_0127;

/// Returns a body with a prefix, two plain blocks, an LZ4 block and a short last block, and its plain bytes. These bytes
/// must be readable for ever, because stored objects have this format. They were put together by hand.
fn known_body() -> (Stored, Vec<u8>) {
    let body: [&[u8]; 13] = [
        b"raw:",
        b"\x80\x01\x00\x00",
        &[1; 65_536],
        b"\x80\x01\x00\x00",
        &[2; 65_536],
        b"\x00\x00\x01\x10\x6Fonggi \x06\x00",
        &[0xFF; 256],
        b"\xE2\x50 ongg",
        b"\x80\x00\x00\x03jar",
        b"\0\0\0\0\0\x00\x00\x04",
        b"\0\0\0\0\0\x01\x00\x08",
        b"\0\0\0\0\0\x02\x00\x0C",
        b"\0\0\0\0\0\x02\x01\x20",
    ];
    let text = b"onggi ".repeat(11_000);
    let plain: [&[u8]; 5] = [b"raw:", &[1; 65_536], &[2; 65_536], &text[..65_536], b"jar"];
    let compression = Compression { plain_prefix_bytes: 4, compressed_bytes: 131_399 };
    (Stored::new(body.concat(), compression, 196_615), plain.concat())
}

#[test]
fn a_known_body() {
    let (stored, plain) = known_body();
    for range in [0..plain.len(), 2..9, 65_000..66_000, 70_000..140_000, 131_076..131_082, 196_613..196_615] {
        assert!(stored.read(range.start as u64..range.end as u64).expect("reads") == plain[range]);
    }
    assert_eq!(INDEX_ENTRIES_MAX, 81_920, "readers derive from it which blocks an index lists");
}

#[test]
fn impossible_headers_blocks_offsets_and_records_are_corrupt() {
    let (stored, _) = known_body();
    let in_lz4_block = 140_000..140_010;
    let third_offset = KNOWN_INDEX + 16;
    let changes: [(usize, &[u8]); 11] = [
        (KNOWN_LZ4_BLOCK, b"\x00\x00\x00\x00"),
        (KNOWN_LZ4_BLOCK, b"\x7F\xFF\xFF\xFF"),
        (KNOWN_LZ4_BLOCK, b"\x80\x00\x01\x10"),
        (KNOWN_LZ4_BLOCK, b"\x00\x00\x01\x11"),
        // A match that begins before the block, one that is too short, and one that is too long.
        (KNOWN_LZ4_BLOCK + 11, b"\x07"),
        (KNOWN_LZ4_BLOCK + 269, b"\xE1"),
        (KNOWN_LZ4_BLOCK + 269, b"\xE3"),
        (third_offset, &[0; 8]),
        (third_offset, &[0xFF; 8]),
        (third_offset + 7, b"\x0D"),
        (third_offset + 8, &[0xFF; 8]),
    ];
    for (at, bytes) in changes {
        assert_eq!(
            stored.with_bytes_at(at, bytes).read(in_lz4_block.clone()),
            Err(ErrorKind::Corrupt),
            "{at} {bytes:?}"
        );
    }
    for compressed_bytes in [0, 36, 1000] {
        let compression = Compression { compressed_bytes, ..stored.compression };
        assert_eq!(Stored { compression, ..stored.clone() }.read(0..stored.plain_bytes), Err(ErrorKind::Corrupt));
    }
}

#[test]
fn the_mode_and_the_format_level_decide_what_is_compressed() {
    use CompressionMode::{All, Off, Unencrypted};
    let applies = |is_encrypted, level| [Off, Unencrypted, All].map(|mode| mode.applies(is_encrypted, Level(level)));
    assert_eq!([applies(false, 4), applies(true, 4)], [[false, true, true], [false, false, true]]);
    assert_eq!([applies(false, 3), applies(true, 3)], [[false; 3]; 2]);
}
