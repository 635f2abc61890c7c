//! The compressions of archives that MinIO's SDKs send: gzip (Python), framed Snappy (Java), and S2 (Go), which is
//! Snappy with larger blocks and one more instruction. Each step yields at most 4 MiB.
//! Formats: google/snappy, "framing_format.txt" and "format_description.txt"; klauspost/compress, "s2/README.md".

use std::io::Write;

use bytes::{Bytes, BytesMut};
use flate2::write::MultiGzDecoder;
use onggi_cluster::metadata::object::ChecksumAlgorithm;
use onggi_cluster::metadata::object::checksum::ChecksumHasher;

use crate::dialect::snowball::malformed;
use crate::error::{Result, S3Error};

/// How many bytes identify the compression.
pub(super) const MAGIC_BYTES: usize = 10;
/// Deflate expands at most 1,032 times.
const GZIP_STEP_BYTES: usize = 2048;
const BLOCK_BYTES_MAX: usize = 4 << 20;

pub(super) enum Decoder {
    Plain,
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    Snappy,
}

impl Decoder {
    pub(super) fn detect(start: &[u8]) -> Result<Self> {
        let unsupported = |name: &str| Err(S3Error::not_implemented(&format!("An archive compressed with {name}")));
        match start {
            [0x1f, 0x8b, 8, ..] => Ok(Self::Gzip(Box::new(MultiGzDecoder::new(Vec::new())))),
            [0xff, 6, 0, 0, ..] => Ok(Self::Snappy),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => unsupported("Zstandard"),
            [0x04, 0x22, 0x4d, 0x18, ..] => unsupported("LZ4"),
            [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => unsupported("bzip2"),
            _ => Ok(Self::Plain),
        }
    }

    /// Consumes a part of `input`, and returns what it expands to, which may be empty. Returns `None` if more input is
    /// needed, or if `is_last` and all is done.
    pub(super) fn decode(&mut self, input: &mut BytesMut, is_last: bool) -> Result<Option<Bytes>> {
        match self {
            Self::Plain => Ok((!input.is_empty()).then(|| input.split().freeze())),
            Self::Gzip(_) if input.is_empty() && !is_last => Ok(None),
            Self::Gzip(decoder) => {
                let step = input.split_to(input.len().min(GZIP_STEP_BYTES));
                let outcome = if step.is_empty() { decoder.try_finish() } else { decoder.write_all(&step) };
                outcome.map_err(|_| damaged())?;
                let output = std::mem::take(decoder.get_mut());
                if step.is_empty() {
                    *self = Self::Plain;
                }
                Ok(Some(output.into()))
            }
            Self::Snappy => match input.get(1..4).map(|length| 4 + little_endian(length)) {
                Some(bytes) if bytes > 2 * BLOCK_BYTES_MAX => Err(damaged()),
                Some(bytes) if bytes <= input.len() => {
                    let chunk = input.split_to(bytes);
                    let output = decode_chunk(chunk[0], &chunk[4..]).ok_or_else(damaged)?;
                    Ok(Some(output.into()))
                }
                _ if is_last && !input.is_empty() => Err(damaged()),
                _ => Ok(None),
            },
        }
    }
}

fn damaged() -> S3Error {
    malformed("its compressed data is damaged")
}

fn little_endian(bytes: &[u8]) -> usize {
    bytes.iter().rev().fold(0, |number, byte| (number << 8) | usize::from(*byte))
}

fn decode_chunk(kind: u8, content: &[u8]) -> Option<Vec<u8>> {
    // The identifier of the stream, padding, and indexes.
    if kind >= 0x80 {
        return Some(Vec::new());
    }
    let (expected, data) = content.split_first_chunk::<4>()?;
    let output = match kind {
        0 => decode_block(data)?,
        1 if data.len() <= BLOCK_BYTES_MAX => data.to_vec(),
        _ => return None,
    };
    let mut hasher = ChecksumHasher::new(ChecksumAlgorithm::Crc32c);
    hasher.update(&output);
    let crc = u32::from_be_bytes(hasher.finish().value.try_into().ok()?);
    (crc.rotate_right(15).wrapping_add(0xa282_ead8) == u32::from_le_bytes(*expected)).then_some(output)
}

/// Removes a little-endian number of `bytes` bytes from the start of `input`.
fn take_number(input: &mut &[u8], bytes: usize) -> Option<usize> {
    let (number, rest) = input.split_at_checked(bytes)?;
    *input = rest;
    Some(little_endian(number))
}

pub(super) fn decode_block(mut input: &[u8]) -> Option<Vec<u8>> {
    let mut size = 0;
    for shift in [0, 7, 14, 21] {
        let byte = take_number(&mut input, 1)?;
        size |= (byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    if size > BLOCK_BYTES_MAX {
        return None;
    }
    let mut output = Vec::with_capacity(size);
    let mut offset = 0;
    while let Some(tag) = take_number(&mut input, 1) {
        let code = tag >> 2;
        let length = match tag & 3 {
            0 => {
                let length = if code < 60 { code } else { take_number(&mut input, code - 59)? };
                let (literal, rest) = input.split_at_checked(length.checked_add(1)?)?;
                output.extend_from_slice(literal);
                input = rest;
                continue;
            }
            1 => match (((code >> 3) << 8) | take_number(&mut input, 1)?, code & 7) {
                // In S2, the offset 0 repeats the previous offset, and has longer lengths.
                (0, 5) => take_number(&mut input, 1)? + 8,
                (0, 6) => take_number(&mut input, 2)? + 260,
                (0, 7) => take_number(&mut input, 3)? + 65_540,
                (0, length) => length + 4,
                (new_offset, length) => {
                    offset = new_offset;
                    length + 4
                }
            },
            kind => {
                offset = take_number(&mut input, if kind == 2 { 2 } else { 4 })?;
                code + 1
            }
        };
        let start = output.len().checked_sub(offset)?;
        let end = output.len() + length;
        if offset == 0 || end > size {
            return None;
        }
        // A copy may overlap its own output, which repeats the pattern.
        while output.len() < end {
            let bytes = (end - output.len()).min(output.len() - start);
            output.extend_from_within(start..start + bytes);
        }
    }
    (output.len() == size).then_some(output)
}
