//! Decompresses S2 streams: Snappy's framing and block formats, with larger blocks and copies that repeat an offset.

use std::io::{self, Read};

use anyhow::{Context, bail, ensure};
use crc_fast::CrcAlgorithm::Crc32Iscsi;

use crate::stream::{Stream, blocks, exactly, header};

const BLOCK_BYTES_MAX: usize = 4 << 20;

pub fn decompress(mut stream: Stream) -> Stream {
    blocks(move || {
        let Some([kind, length @ ..]) = header::<4>(&mut stream)? else { return Ok(None) };
        let length = little_endian(&length);
        match kind {
            0 | 1 => {
                let chunk = exactly(&mut stream, length)?;
                let (checksum, body) = chunk.split_first_chunk().context("a compressed block has no checksum")?;
                let block =
                    if kind == 0 { decode(body).context("a compressed block is damaged")? } else { body.to_vec() };
                let masked = (crc_fast::checksum(Crc32Iscsi, &block) as u32).rotate_right(15).wrapping_add(0xa282_ead8);
                ensure!(masked == u32::from_le_bytes(*checksum), "a compressed block has a wrong checksum");
                Ok(Some(block))
            }
            // Skippable chunks hold the name of the format, padding, or an index.
            0x80.. => {
                io::copy(&mut stream.by_ref().take(length as u64), &mut io::sink())?;
                Ok(Some(Vec::new()))
            }
            _ => bail!("a compressed block is of an unknown kind"),
        }
    })
}

fn decode(mut input: &[u8]) -> Option<Vec<u8>> {
    let digits = input.iter().take(4).position(|byte| *byte < 0x80)? + 1;
    let bytes = input.split_off(..digits)?.iter().rev().fold(0, |sum, byte| (sum << 7) | usize::from(byte & 0x7f));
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
