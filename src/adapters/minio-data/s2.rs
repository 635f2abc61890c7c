//! Decompresses S2 streams: Snappy's framing and block formats, with larger blocks and copies that repeat an offset.
//! Also reads the index that tells where blocks begin.

use anyhow::{Context, Result, bail, ensure};
use crc_fast::CrcAlgorithm::Crc32Iscsi;

const BLOCK_BYTES_MAX: usize = 4 << 20;
/// A chunk begins with its kind, and its length in three bytes.
const HEADER_BYTES: usize = 4;
const INDEX_ENTRIES_MAX: usize = 1 << 16;

/// The offsets at which a block begins.
#[derive(Clone, Copy, Debug, Default)]
pub struct BlockStart {
    pub plain: u64,
    pub compressed: u64,
}

/// Returns the size of the chunk with which `stream` begins, once its header is there.
pub fn chunk_bytes(stream: &[u8]) -> Option<usize> {
    Some(HEADER_BYTES + little_endian(stream.get(1..HEADER_BYTES)?))
}

pub fn decode_chunk(chunk: &[u8]) -> Result<Vec<u8>> {
    let ([kind, ..], rest) = chunk.split_first_chunk::<HEADER_BYTES>().context("a compressed block has no header")?;
    match *kind {
        0 | 1 => {
            let (checksum, body) = rest.split_first_chunk().context("a compressed block has no checksum")?;
            let block = if *kind == 0 { decode(body).context("a compressed block is damaged")? } else { body.to_vec() };
            let masked = (crc_fast::checksum(Crc32Iscsi, &block) as u32).rotate_right(15).wrapping_add(0xa282_ead8);
            ensure!(masked == u32::from_le_bytes(*checksum), "a compressed block has a wrong checksum");
            Ok(block)
        }
        // Skippable chunks hold the name of the format, padding, or an index.
        0x80.. => Ok(Vec::new()),
        _ => bail!("a compressed block is of an unknown kind"),
    }
}

/// Decodes an index without its header and trailer. Returns `None` unless it fits a stream of these sizes.
///
/// The index has the two sizes, the usual size of a block, the number of entries, a flag, the plain offsets if the flag
/// is set, and the compressed offsets. Each offset is stored as its difference from a prediction.
pub fn index(mut input: &[u8], plain_bytes: u64, compressed_bytes: u64) -> Option<Vec<BlockStart>> {
    let input = &mut input;
    let [plain_total, _compressed_total, block_bytes, count] =
        [signed_varint(input)?, signed_varint(input)?, signed_varint(input)?, signed_varint(input)?];
    let count = usize::try_from(count).ok().filter(|count| *count <= INDEX_ENTRIES_MAX)?;
    let has_plain_offsets = *input.split_off_first()? == 1;
    let mut blocks = vec![BlockStart::default(); count];
    let mut offset = 0_u64;
    let mut predicted = 0;
    for block in &mut blocks {
        let difference = if has_plain_offsets { signed_varint(input)? } else { 0 };
        offset = offset.checked_add_signed(difference.checked_add(predicted)?)?;
        block.plain = offset;
        predicted = block_bytes;
    }
    offset = 0;
    predicted = 0;
    for (at, block) in blocks.iter_mut().enumerate() {
        let difference = signed_varint(input)?;
        offset = offset.checked_add_signed(difference.checked_add(predicted)?)?;
        block.compressed = offset;
        predicted = if at == 0 { block_bytes / 2 } else { predicted.checked_add(difference / 2)? };
    }
    let is_ascending = blocks.is_sorted_by(|one, next| one.plain < next.plain && one.compressed < next.compressed);
    let is_inside = blocks.last().is_none_or(|last| last.plain <= plain_bytes && last.compressed <= compressed_bytes);
    (u64::try_from(plain_total) == Ok(plain_bytes) && is_ascending && is_inside).then_some(blocks)
}

/// Takes a number that has seven bits in each byte, the lowest first.
pub fn varint(input: &mut &[u8]) -> Option<u64> {
    let digits = input.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    Some(input.split_off(..digits)?.iter().rev().fold(0, |sum, byte| (sum << 7) | u64::from(byte & 0x7f)))
}

/// Takes a varint whose lowest bit is the sign.
fn signed_varint(input: &mut &[u8]) -> Option<i64> {
    let zigzag = varint(input)?;
    let half = i64::try_from(zigzag >> 1).ok()?;
    Some(if zigzag & 1 == 0 { half } else { !half })
}

fn decode(mut input: &[u8]) -> Option<Vec<u8>> {
    let bytes = usize::try_from(varint(&mut input)?).ok()?;
    let mut block = Vec::with_capacity(Some(bytes).filter(|bytes| *bytes <= BLOCK_BYTES_MAX)?);
    let mut offset = 0;
    while let Some(tag) = input.split_off_first() {
        let mut number = |bytes: usize| input.split_off(..bytes).map(little_endian);
        let high = usize::from(tag >> 2);
        let length = match tag & 3 {
            0 => {
                let length = if high < 60 { high } else { number(high - 59)? };
                block.extend_from_slice(input.split_off(..length.checked_add(1)?)?);
                0
            }
            1 => match (((high >> 3) << 8) | number(1)?, high & 7) {
                (0, 5) => 8 + number(1)?,
                (0, 6) => 260 + number(2)?,
                (0, 7) => 65540 + number(3)?,
                (0, length) => 4 + length,
                (new, length) => {
                    offset = new;
                    4 + length
                }
            },
            kind => {
                offset = number(if kind == 2 { 2 } else { 4 })?;
                high + 1
            }
        };
        let end = Some(block.len() + length).filter(|end| *end <= bytes)?;
        if length > 0 {
            if offset == 0 {
                return None;
            }
            let start = block.len().checked_sub(offset)?;
            // A copy may overlap what it writes.
            while block.len() < end {
                block.extend_from_within(start..block.len().min(start + end - block.len()));
            }
        }
    }
    (block.len() == bytes).then_some(block)
}

fn little_endian(bytes: &[u8]) -> usize {
    bytes.iter().rev().fold(0, |sum, byte| (sum << 8) | usize::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_with_any_byte_changed_or_cut_off_does_not_panic() {
        // Two literal bytes, a copy of 4, and a repeat of 8 + 2.
        let block = [16, 1 << 2, b'a', b'b', 1, 2, (5 << 2) | 1, 0, 2];
        assert_eq!(decode(&block).unwrap(), b"ab".repeat(8));
        for at in 0..block.len() {
            assert_eq!(decode(&block[..at]), None);
            for byte in 0..=u8::MAX {
                let mut changed = block;
                changed[at] = byte;
                decode(&changed);
            }
        }
    }
}
