//! The compressions of archives that MinIO's SDKs send: gzip (Python), framed Snappy (Java), and S2 (Go), which is
//! Snappy with larger blocks and one more instruction. Each step yields at most 8 MiB.

use std::io::Write;

use bytes::{Bytes, BytesMut};
use flate2::write::MultiGzDecoder;
use onggi_minio_data::s2;

use crate::dialect::snowball::malformed;
use crate::error::{Result, S3Error};

/// How many bytes identify the compression.
pub(super) const MAGIC_BYTES: usize = 10;
/// Deflate expands at most 1,032 times.
const GZIP_STEP_BYTES: usize = 2048;
/// Twice the largest block of S2.
const CHUNK_BYTES_MAX: usize = 8 << 20;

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
            Self::Snappy => match s2::chunk_bytes(input) {
                Some(bytes) if bytes > CHUNK_BYTES_MAX => Err(damaged()),
                Some(bytes) if bytes <= input.len() => {
                    let chunk = input.split_to(bytes);
                    let output = s2::decode_chunk(&chunk).map_err(|_| damaged())?;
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
