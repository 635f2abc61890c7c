//! Compression of bodies: LZ4 over blocks of 64 KiB (docs/internals/compression.md). This module has the format, and
//! says which bodies are compressed. `compressor` writes the format, and `decompressor` reads it. Neither knows about
//! encryption, chunks or replicas.
//!
//! Invariant: a reader gets exactly the bytes that the writer was given, for every range.

mod compressor;
mod decompressor;

use onggi_types::format::Level;

pub(super) use compressor::Compressor;
pub(super) use decompressor::CompressedBody;

/// The format level from which a record can say that its blob is compressed.
const LEVEL: Level = Level(4);

/// Plain bytes of each block but the last. Part of the format.
const BLOCK_BYTES: usize = 64 << 10;

const HEADER_BYTES: usize = 4;

/// The most bytes that a block takes in the compressed body.
const STORED_BLOCK_BYTES_MAX: usize = HEADER_BYTES + BLOCK_BYTES;

/// The size of an entry of the index: a big-endian position in the compressed body.
const OFFSET_BYTES: usize = 8;

/// The most entries of an index, which the writer holds in memory. They are enough for each block of the largest PUT or
/// part. A longer body has an entry for every second block, every fourth, and so on. Part of the format, and even.
const INDEX_ENTRIES_MAX: usize = (5 << 30) / BLOCK_BYTES;

/// The most plain bytes of a piece that is decompressed at once.
const PIECE_BYTES: usize = 1 << 20;

/// Which new bodies are compressed, if they shrink.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompressionMode {
    Off,
    /// All but encrypted bodies, whose stored size would say something about their contents.
    #[default]
    Unencrypted,
    All,
}

impl CompressionMode {
    /// Returns whether a new body is compressed in a cluster at this format level.
    pub(super) fn applies(self, is_encrypted: bool, level: Level) -> bool {
        let is_wanted = match self {
            Self::Off => false,
            Self::Unencrypted => !is_encrypted,
            Self::All => true,
        };
        is_wanted && level >= LEVEL
    }
}

/// What precedes the payload of a block: a big-endian number, whose highest bit is set if the payload is plain.
#[derive(Clone, Copy)]
struct Header {
    is_plain: bool,
    payload_bytes: usize,
}

impl Header {
    const PLAIN_BIT: u32 = 1 << 31;

    fn to_bytes(self) -> [u8; HEADER_BYTES] {
        let flag = if self.is_plain { Self::PLAIN_BIT } else { 0 };
        (flag | self.payload_bytes as u32).to_be_bytes()
    }

    fn from_number(number: u32) -> Self {
        Self { is_plain: number & Self::PLAIN_BIT != 0, payload_bytes: (number & !Self::PLAIN_BIT) as usize }
    }
}

#[cfg(test)]
mod compression_test;
