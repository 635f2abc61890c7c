//! The format of a blob on a remote: its stored bytes in blocks, each followed by a checksum (docs/internals/tiers.md).
//! Invariant: a checksum covers the blob's id and the block's number, so a block is valid in only one place.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use crc32fast::Hasher;

use crate::id::BlobId;

pub(super) const BLOCK_BYTES: u64 = 64 << 10;
const CHECKSUM_BYTES: u64 = 4;

/// Returns the size of the object that has this many stored bytes.
pub(super) fn object_bytes(stored_bytes: u64) -> u64 {
    stored_bytes + stored_bytes.div_ceil(BLOCK_BYTES) * CHECKSUM_BYTES
}

/// Returns the range of the object that has the blocks of a range of the stored bytes.
pub(super) fn object_range(range: &Range<u64>, stored_bytes: u64) -> Range<u64> {
    let start = range.start - range.start % BLOCK_BYTES;
    object_bytes(start)..object_bytes(range.end.next_multiple_of(BLOCK_BYTES).min(stored_bytes))
}

/// Returns the size of a block with its checksum.
pub(super) fn encoded_bytes(number: u64, stored_bytes: u64) -> usize {
    ((stored_bytes - number * BLOCK_BYTES).min(BLOCK_BYTES) + CHECKSUM_BYTES) as usize
}

/// Returns the bytes of a block, or `None` if its checksum is wrong.
pub(super) fn decode(blob: BlobId, number: u64, mut encoded: Bytes) -> Option<Bytes> {
    let found = encoded.split_off(encoded.len().checked_sub(CHECKSUM_BYTES as usize)?);
    (found[..] == checksum(blob, number, &encoded).to_be_bytes()).then_some(encoded)
}

fn checksum(blob: BlobId, number: u64, block: &[u8]) -> u32 {
    let mut hasher = Hasher::new();
    hasher.update(blob.as_bytes());
    hasher.update(&number.to_be_bytes());
    hasher.update(block);
    hasher.finalize()
}

/// Encodes consecutive blocks.
pub(super) struct BlockEncoder {
    blob: BlobId,
    number: u64,
    encoded: BytesMut,
    /// Where the block that is being filled begins in `encoded`.
    block_start: usize,
}

impl BlockEncoder {
    /// `range` has the stored bytes that will be added. It begins at the start of a block.
    pub fn new(blob: BlobId, range: &Range<u64>) -> Self {
        let encoded = BytesMut::with_capacity(object_bytes(range.end - range.start) as usize);
        Self { blob, number: range.start / BLOCK_BYTES, encoded, block_start: 0 }
    }

    pub fn add(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let missing = BLOCK_BYTES as usize - (self.encoded.len() - self.block_start);
            let (taken, rest) = bytes.split_at(missing.min(bytes.len()));
            self.encoded.extend_from_slice(taken);
            if taken.len() == missing {
                self.end_block();
            }
            bytes = rest;
        }
    }

    pub fn finish(mut self) -> Bytes {
        if self.encoded.len() > self.block_start {
            self.end_block();
        }
        self.encoded.freeze()
    }

    fn end_block(&mut self) {
        let checksum = checksum(self.blob, self.number, &self.encoded[self.block_start..]);
        self.encoded.put_u32(checksum);
        self.number += 1;
        self.block_start = self.encoded.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::OwnerKey;

    fn encode(blob: BlobId, stored: &[u8]) -> Bytes {
        let mut encoder = BlockEncoder::new(blob, &(0..stored.len() as u64));
        stored.chunks(50_000).for_each(|piece| encoder.add(piece));
        encoder.finish()
    }

    /// Later releases must read what is on a remote.
    #[test]
    fn bytes_of_version_1() {
        assert_eq!(encode(BlobId::new(OwnerKey(1), 2, 3), b"abc"), b"abc\xea\x54\xa0\xb6"[..]);
    }

    #[test]
    fn a_block_is_valid_only_in_its_place() {
        let blob = BlobId::new(OwnerKey(1), 2, 3);
        for stored_bytes in [BLOCK_BYTES + 1, 2 * BLOCK_BYTES] {
            let object = encode(blob, &vec![7; stored_bytes as usize]);
            assert_eq!(object.len() as u64, object_bytes(stored_bytes));
            let range = object_range(&(BLOCK_BYTES..BLOCK_BYTES + 1), stored_bytes);
            let second = object.slice(range.start as usize..range.end as usize);
            assert_eq!(second.len(), encoded_bytes(1, stored_bytes));
            assert_eq!(decode(blob, 1, second.clone()).unwrap().len() as u64, stored_bytes - BLOCK_BYTES);
            assert_eq!(decode(blob, 0, second.clone()), None);
            assert_eq!(decode(BlobId::new(OwnerKey(1), 2, 4), 1, second), None);
        }
    }
}
