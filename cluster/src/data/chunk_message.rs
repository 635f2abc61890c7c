//! Encoding of the calls that transfer chunks between nodes (docs/internals/volumes.md), with a checksum that ties an
//! answer to its request.
//!
//! Invariant: a decoded payload is the one that the other node sent, under the same ID.

use std::ops::Range;

use bytes::{Buf, Bytes};
use onggi_types::format::{Decoder, Encoder};

use crate::data::blob_changes::BlobLayout;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, ChunkId};
use crate::peer::{CallPath, Payload, concatenate};

/// The version that this release writes and reads. A newer release also writes it until all nodes know the next one.
const VERSION: u8 = 1;
/// The encoded `end` of a read that extends to the end of the chunk.
const TO_THE_END: u32 = u32::MAX;

/// A piece of a chunk to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkPiece {
    pub chunk: ChunkId,
    pub start: u32,
    /// The end of the range, or `None` for the end of the chunk.
    pub end: Option<u32>,
}

impl ChunkPiece {
    pub fn from_range(chunk: ChunkId, range: Range<u32>) -> Self {
        Self { chunk, start: range.start, end: Some(range.end) }
    }

    pub fn whole(chunk: ChunkId) -> Self {
        Self { chunk, start: 0, end: None }
    }

    fn checksum(&self, bytes: &[Bytes]) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(self.chunk.as_bytes());
        hasher.update(&self.start.to_be_bytes());
        bytes.iter().for_each(|piece| hasher.update(piece));
        hasher.finalize()
    }
}

/// Checksum of a whole chunk, computed once and sent to every replica.
pub fn chunk_checksum(chunk: ChunkId, payload: &[Bytes]) -> u32 {
    ChunkPiece::whole(chunk).checksum(payload)
}

pub fn append_request(chunk: ChunkId, checksum: u32, payload: &[Bytes]) -> Payload {
    let mut head = Encoder::with_capacity(31);
    head.u8(VERSION).raw(chunk.as_bytes()).u32(checksum);
    let mut request = Vec::with_capacity(1 + payload.len());
    request.push(head.finish());
    request.extend_from_slice(payload);
    request
}

pub fn decode_append_request(message: Payload, path: CallPath) -> Result<(ChunkId, Vec<Bytes>)> {
    let head = message.first().cloned().unwrap_or_default();
    let mut decoder = versioned(&head)?;
    let chunk = ChunkId::from_bytes(decoder.array()?);
    let checksum = decoder.u32()?;
    let payload = pieces_after(&head, &decoder, message);
    verify(path, checksum, || chunk_checksum(chunk, &payload), || format!("append of {chunk:?}"))?;
    Ok((chunk, payload))
}

pub fn sync_request(layout: &BlobLayout) -> Payload {
    let mut request = Encoder::with_capacity(35);
    request.u8(VERSION).raw(layout.blob.as_bytes()).u32(layout.chunk_bytes).u64(layout.bytes);
    vec![request.finish()]
}

pub fn decode_sync_request(message: &Bytes) -> Result<BlobLayout> {
    let mut decoder = versioned(message)?;
    let blob = BlobId::from_bytes(decoder.array()?);
    let chunk_bytes = decoder.u32()?;
    let bytes = decoder.u64()?;
    decoder.finish()?;
    BlobLayout { blob, bytes, chunk_bytes }.check()
}

pub fn read_request(piece: &ChunkPiece) -> Payload {
    let mut request = Encoder::with_capacity(35);
    request.u8(VERSION).raw(piece.chunk.as_bytes()).u32(piece.start).u32(piece.end.unwrap_or(TO_THE_END));
    vec![request.finish()]
}

pub fn decode_read_request(message: &Bytes) -> Result<ChunkPiece> {
    let mut decoder = versioned(message)?;
    let chunk = ChunkId::from_bytes(decoder.array()?);
    let start = decoder.u32()?;
    let end = decoder.u32()?;
    decoder.finish()?;
    Ok(ChunkPiece { chunk, start, end: (end != TO_THE_END).then_some(end) })
}

pub fn read_answer(piece: &ChunkPiece, bytes: Bytes, path: CallPath) -> Payload {
    let checksum = match path {
        CallPath::Network => piece.checksum(std::slice::from_ref(&bytes)),
        CallPath::Process => 0,
    };
    answer(checksum, bytes)
}

/// Returns the bytes of the piece after checking their length and checksum.
pub fn decode_read_answer(piece: &ChunkPiece, message: Payload, path: CallPath) -> Result<Bytes> {
    let head = message.first().cloned().unwrap_or_default();
    let mut decoder = versioned(&head)?;
    let checksum = decoder.u32()?;
    let bytes = concatenate(pieces_after(&head, &decoder, message));
    let computed = || piece.checksum(std::slice::from_ref(&bytes));
    verify(path, checksum, computed, || format!("read of {:?}", piece.chunk))?;
    match piece.end {
        Some(end) if bytes.len() as u64 != u64::from(end.saturating_sub(piece.start)) => {
            let context = format!("read of {:?}: got {} bytes for {}..{end}", piece.chunk, bytes.len(), piece.start);
            Err(Error::new(ErrorKind::Corrupt, context))
        }
        _ => Ok(bytes),
    }
}

pub fn prefetch_request(blob: BlobId, chunks: &Range<u32>) -> Payload {
    let mut request = Encoder::with_capacity(31);
    request.u8(VERSION).raw(blob.as_bytes()).u32(chunks.start).u32(chunks.end);
    vec![request.finish()]
}

pub fn decode_prefetch_request(message: &Bytes) -> Result<(BlobId, Range<u32>)> {
    let mut decoder = versioned(message)?;
    let blob = BlobId::from_bytes(decoder.array()?);
    let start = decoder.u32()?;
    let end = decoder.u32()?;
    decoder.finish()?;
    Ok((blob, start..end))
}

pub fn free_request(blobs: &[BlobId]) -> Payload {
    let mut request = Encoder::with_capacity(1 + blobs.len() * BlobId::BYTES);
    request.u8(VERSION);
    blobs.iter().for_each(|blob| {
        request.raw(blob.as_bytes());
    });
    vec![request.finish()]
}

pub fn decode_free_request(message: &Bytes) -> Result<Vec<BlobId>> {
    let mut decoder = versioned(message)?;
    let mut blobs = Vec::with_capacity(message.len() / BlobId::BYTES);
    while decoder.remaining() > 0 {
        blobs.push(BlobId::from_bytes(decoder.array()?));
    }
    Ok(blobs)
}

pub fn inline_request(blob: BlobId) -> Payload {
    let mut request = Encoder::with_capacity(23);
    request.u8(VERSION).raw(blob.as_bytes());
    vec![request.finish()]
}

pub fn decode_inline_request(message: &Bytes) -> Result<BlobId> {
    let mut decoder = versioned(message)?;
    let blob = BlobId::from_bytes(decoder.array()?);
    decoder.finish()?;
    Ok(blob)
}

pub fn inline_answer(blob: BlobId, bytes: Bytes) -> Payload {
    let checksum = inline_checksum(blob, &bytes);
    answer(checksum, bytes)
}

pub fn decode_inline_answer(blob: BlobId, message: &Bytes) -> Result<Bytes> {
    let (checksum, bytes) = decode_answer_parts(message)?;
    verify(CallPath::Network, checksum, || inline_checksum(blob, &bytes), || format!("inline payload {blob:?}"))?;
    Ok(bytes)
}

fn inline_checksum(blob: BlobId, bytes: &Bytes) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(blob.as_bytes());
    hasher.update(bytes);
    hasher.finalize()
}

fn answer(checksum: u32, bytes: Bytes) -> Payload {
    let mut head = Encoder::with_capacity(5);
    head.u8(VERSION).u32(checksum);
    vec![head.finish(), bytes]
}

fn decode_answer_parts(message: &Bytes) -> Result<(u32, Bytes)> {
    let mut decoder = versioned(message)?;
    let checksum = decoder.u32()?;
    Ok((checksum, rest(message, &decoder)))
}

fn versioned(message: &Bytes) -> Result<Decoder<'_>> {
    let mut decoder = Decoder::new(message);
    match decoder.u8()? {
        VERSION => Ok(decoder),
        other => Err(Error::new(ErrorKind::Conflict, format!("version {other} of chunk messages is not supported"))),
    }
}

/// Returns what the decoder has not read of the first piece, and all other pieces.
fn pieces_after(head: &Bytes, decoder: &Decoder<'_>, message: Payload) -> Payload {
    let mut pieces = message;
    if let Some(first) = pieces.first_mut() {
        *first = rest(head, decoder);
    }
    pieces.retain(|piece| !piece.is_empty());
    pieces
}

/// Returns what the decoder has not read, without copying it.
fn rest(message: &Bytes, decoder: &Decoder<'_>) -> Bytes {
    let mut rest = message.clone();
    rest.advance(message.len() - decoder.remaining());
    rest
}

fn verify(path: CallPath, sent: u32, computed: impl FnOnce() -> u32, describe: impl FnOnce() -> String) -> Result<()> {
    if path == CallPath::Process || sent == computed() {
        return Ok(());
    }
    Err(Error::new(ErrorKind::Corrupt, format!("{}: the data was damaged in transit", describe())))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;
    use crate::id::OwnerKey;

    fn blob() -> BlobId {
        BlobId::new(OwnerKey(0x1122), 0x3344, 0x5566)
    }

    fn check(message: &Payload, expected: Expect) {
        let hex: String = concatenate(message.clone()).iter().map(|byte| format!("{byte:02x}")).collect();
        expected.assert_eq(&hex);
    }

    /// Different releases exchange these bytes.
    #[test]
    fn the_bytes_of_every_message() {
        let bytes = Bytes::from_static(b"chunk");
        let chunk = blob().chunk(7);
        let checksum = chunk_checksum(chunk, std::slice::from_ref(&bytes));
        check(
            &append_request(chunk, checksum, std::slice::from_ref(&bytes)),
            expect!["01000000000000112200000000334400000000000055660000000742875ace6368756e6b"],
        );
        check(
            &sync_request(&BlobLayout { blob: blob(), bytes: 25, chunk_bytes: 10 }),
            expect!["01000000000000112200000000334400000000000055660000000a0000000000000019"],
        );
        check(
            &read_request(&ChunkPiece::from_range(chunk, 3..8)),
            expect!["0100000000000011220000000033440000000000005566000000070000000300000008"],
        );
        check(
            &read_request(&ChunkPiece::whole(chunk)),
            expect!["01000000000000112200000000334400000000000055660000000700000000ffffffff"],
        );
        check(
            &read_answer(&ChunkPiece::from_range(chunk, 3..8), bytes.clone(), CallPath::Network),
            expect!["01c41328606368756e6b"],
        );
        check(
            &prefetch_request(blob(), &(3..8)),
            expect!["01000000000000112200000000334400000000000055660000000300000008"],
        );
        check(&inline_request(blob()), expect!["0100000000000011220000000033440000000000005566"]);
        check(&inline_answer(blob(), bytes), expect!["0167ddfa606368756e6b"]);
    }

    #[test]
    fn messages_round_trip() {
        let chunk = blob().chunk(7);
        let pieces = [Bytes::from_static(b"chu"), Bytes::from_static(b"nk")];
        let request = append_request(chunk, chunk_checksum(chunk, &pieces), &pieces);
        let joined = vec![concatenate(request.clone())];
        assert_eq!(decode_append_request(request, CallPath::Network).expect("reads"), (chunk, pieces.to_vec()));
        assert_eq!(
            decode_append_request(joined, CallPath::Network).expect("reads"),
            (chunk, vec![Bytes::from_static(b"chunk")])
        );
        let layout = BlobLayout { blob: blob(), bytes: 25, chunk_bytes: 10 };
        assert_eq!(decode_sync_request(&concatenate(sync_request(&layout))).expect("reads"), layout);
        for piece in [ChunkPiece::from_range(chunk, 3..8), ChunkPiece::whole(chunk)] {
            assert_eq!(decode_read_request(&concatenate(read_request(&piece))).expect("reads"), piece);
            let answer = read_answer(&piece, Bytes::from_static(b"chunk"), CallPath::Network);
            for answer in [vec![concatenate(answer.clone())], answer] {
                assert_eq!(decode_read_answer(&piece, answer, CallPath::Network).expect("reads"), "chunk");
            }
        }
        assert_eq!(decode_inline_request(&concatenate(inline_request(blob()))).expect("reads"), blob());
        let answer = concatenate(inline_answer(blob(), Bytes::from_static(b"small")));
        assert_eq!(decode_inline_answer(blob(), &answer).expect("reads"), "small");
    }

    #[test]
    fn within_the_process_no_checksum_is_computed() {
        let bytes = Bytes::from_static(b"chunk");
        let chunk = blob().chunk(7);
        let request = append_request(chunk, 0, std::slice::from_ref(&bytes));
        assert_eq!(
            decode_append_request(request.clone(), CallPath::Process).expect("reads"),
            (chunk, vec![bytes.clone()])
        );
        assert!(decode_append_request(request, CallPath::Network).is_err());
        let piece = ChunkPiece::whole(chunk);
        let answer = read_answer(&piece, bytes.clone(), CallPath::Process);
        assert_eq!(decode_read_answer(&piece, answer.clone(), CallPath::Process).expect("reads"), bytes);
        assert!(decode_read_answer(&piece, answer, CallPath::Network).is_err());
    }

    #[test]
    fn a_changed_byte_or_a_response_to_another_request_is_corrupt() {
        let bytes = Bytes::from_static(b"chunk");
        let chunk = blob().chunk(7);
        let checksum = chunk_checksum(chunk, std::slice::from_ref(&bytes));
        let request = concatenate(append_request(chunk, checksum, std::slice::from_ref(&bytes)));
        for at in 1..request.len() {
            let mut changed = request.to_vec();
            changed[at] ^= 1;
            let error = decode_append_request(vec![changed.into()], CallPath::Network).expect_err("is refused");
            assert_eq!(error.kind(), ErrorKind::Corrupt, "byte {at}");
        }
        let asked = ChunkPiece::from_range(chunk, 3..8);
        let answer = concatenate(read_answer(&asked, bytes, CallPath::Network));
        assert!(decode_read_answer(&asked, vec![answer.clone()], CallPath::Network).is_ok());
        for other in [
            ChunkPiece::from_range(blob().chunk(8), 3..8),
            ChunkPiece::from_range(chunk, 4..9),
            ChunkPiece::from_range(chunk, 3..9),
        ] {
            let error = decode_read_answer(&other, vec![answer.clone()], CallPath::Network).expect_err("is refused");
            assert_eq!(error.kind(), ErrorKind::Corrupt, "{other:?}");
        }
        assert!(decode_inline_answer(blob(), &answer).is_err());
    }

    #[test]
    fn a_message_of_a_newer_release_is_refused_and_garbage_does_no_harm() {
        let error = decode_sync_request(&Bytes::from_static(&[2, 0, 0])).expect_err("is refused");
        assert_eq!(error.kind(), ErrorKind::Conflict);
        for bytes in 0..40 {
            let message = Bytes::from(vec![1; bytes]);
            let _ = (
                decode_append_request(vec![message.clone()], CallPath::Network),
                decode_sync_request(&message),
                decode_read_request(&message),
            );
            assert!(decode_inline_request(&message).is_ok() == (bytes == 23));
        }
    }
}
