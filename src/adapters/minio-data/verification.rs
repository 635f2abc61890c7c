//! Verifies a transitioned version that is neither encrypted nor compressed. MinIO keeps no checksums of its blocks, only
//! an ETag and maybe a checksum of the whole. So the version is read once in full, which gives each block a checksum.
//!
//! Invariant: `BlockSums` exist only for bytes that have matched the ETag or the checksum.

use std::io::Read;
use std::ops::Range;
use std::sync::Arc;

use anyhow::ensure;
use crc_fast::{CrcAlgorithm, Digest as Crc};
use md5::{Digest, Md5};
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};

use crate::checksum::{Checksum, ChecksumAlgorithm};
use crate::error::ReadError;
use crate::stream::{Stream, blocks};

const BLOCK_BYTES: u64 = 256 << 10;
const MISMATCH: &str = "the bytes from its tier do not match its ETag";

enum Hasher {
    Md5(Md5),
    /// The second value is the length of the checksum.
    Crc(Box<Crc>, usize),
    Sha(Box<Context>),
}

impl Hasher {
    /// `None` stands for MD5.
    fn new(algorithm: Option<ChecksumAlgorithm>) -> Self {
        let crc = |algorithm, length| Self::Crc(Box::new(Crc::new(algorithm)), length);
        match algorithm {
            None => Self::Md5(Md5::new()),
            Some(ChecksumAlgorithm::Crc32) => crc(CrcAlgorithm::Crc32IsoHdlc, 4),
            Some(ChecksumAlgorithm::Crc32c) => crc(CrcAlgorithm::Crc32Iscsi, 4),
            Some(ChecksumAlgorithm::Crc64Nvme) => crc(CrcAlgorithm::Crc64Nvme, 8),
            Some(ChecksumAlgorithm::Sha1) => Self::Sha(Box::new(Context::new(&SHA1_FOR_LEGACY_USE_ONLY))),
            Some(ChecksumAlgorithm::Sha256) => Self::Sha(Box::new(Context::new(&SHA256))),
        }
    }

    fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Md5(md5) => Digest::update(md5, bytes),
            Self::Crc(crc, _) => Crc::update(crc, bytes),
            Self::Sha(sha) => Context::update(sha, bytes),
        }
    }

    fn finish(self) -> Vec<u8> {
        match self {
            Self::Md5(md5) => md5.finalize().to_vec(),
            Self::Crc(crc, length) => Crc::finalize(&crc).to_be_bytes()[8 - length..].to_vec(),
            Self::Sha(sha) => sha.finish().as_ref().to_vec(),
        }
    }
}

/// One value that the bytes should give.
struct Check {
    algorithm: Option<ChecksumAlgorithm>,
    expected: Vec<u8>,
    hasher: Hasher,
    /// Set if the value is the hash of the hashes of the parts.
    of_parts: Option<Hasher>,
}

impl Check {
    fn new(algorithm: Option<ChecksumAlgorithm>, expected: Vec<u8>, is_composite: bool) -> Self {
        let of_parts = is_composite.then(|| Hasher::new(algorithm));
        Self { algorithm, expected, hasher: Hasher::new(algorithm), of_parts }
    }

    fn end_part(&mut self) {
        if let Some(of_parts) = &mut self.of_parts {
            of_parts.update(&std::mem::replace(&mut self.hasher, Hasher::new(self.algorithm)).finish());
        }
    }

    fn passes(self) -> bool {
        self.of_parts.unwrap_or(self.hasher).finish() == self.expected
    }
}

/// Compares all bytes of a version with what MinIO has recorded.
pub(crate) struct Verifier {
    checks: Vec<Check>,
    /// The bytes that each part still lacks, the last part first.
    parts: Vec<u64>,
}

impl Verifier {
    /// Returns `None` if nothing is known about the bytes. `etag` must be `None` if it may be that of other bytes.
    pub fn new(etag: Option<&str>, checksum: Option<&Checksum>, mut parts: Vec<u64>) -> Option<Self> {
        let from_etag = |etag: &str| {
            let (md5, count) = etag.split_once('-').map_or((etag, None), |(md5, count)| (md5, Some(count)));
            let md5 = hex::decode(md5).ok().filter(|md5| md5.len() == 16)?;
            let fits = count.map_or(parts.len() == 1, |count| count.parse() == Ok(parts.len()));
            fits.then(|| Check::new(None, md5, count.is_some()))
        };
        let from_checksum = |sum: &Checksum| Check::new(Some(sum.algorithm), sum.value.clone(), sum.is_composite);
        let checks: Vec<Check> = etag.and_then(from_etag).into_iter().chain(checksum.map(from_checksum)).collect();
        parts.reverse();
        (!checks.is_empty()).then_some(Self { checks, parts })
    }

    fn update(&mut self, mut bytes: &[u8]) {
        while let Some(left) = self.parts.last_mut() {
            let (of_part, rest) = bytes.split_at((*left).min(bytes.len() as u64) as usize);
            self.checks.iter_mut().for_each(|check| check.hasher.update(of_part));
            *left -= of_part.len() as u64;
            bytes = rest;
            if *left > 0 {
                return;
            }
            self.parts.pop();
            self.checks.iter_mut().for_each(Check::end_part);
        }
    }

    /// One match is enough, because MinIO can be told to make up its ETags.
    fn passes(&mut self) -> bool {
        std::mem::take(&mut self.checks).into_iter().any(Check::passes)
    }

    /// Returns all bytes of `stream`, but fails in place of the last block unless they pass.
    pub fn check_at_end(mut self, mut stream: Stream) -> Stream {
        let mut bytes: u64 = self.parts.iter().sum();
        blocks(move || {
            if bytes == 0 {
                return Ok(None);
            }
            let mut block = vec![0; BLOCK_BYTES.min(bytes) as usize];
            stream.read_exact(&mut block)?;
            self.update(&block);
            ensure!(bytes > BLOCK_BYTES || self.passes(), MISMATCH);
            bytes -= block.len() as u64;
            Ok(Some(block))
        })
    }
}

/// A read of a whole version that has not begun yet.
pub struct Verification {
    stream: Stream,
    bytes: u64,
}

impl Verification {
    pub(crate) fn new(verifier: Verifier, stream: Stream) -> Self {
        Self { bytes: verifier.parts.iter().sum(), stream: verifier.check_at_end(stream) }
    }

    /// Reads the version. This function blocks.
    pub fn run(mut self) -> Result<BlockSums, ReadError> {
        let mut sums = Vec::new();
        let mut block = Vec::new();
        for start in (0..self.bytes).step_by(BLOCK_BYTES as usize) {
            block.resize(BLOCK_BYTES.min(self.bytes - start) as usize, 0);
            self.stream.read_exact(&mut block)?;
            sums.push(block_sum(&block));
        }
        Ok(BlockSums { sums: sums.into(), bytes: self.bytes })
    }
}

/// The checksums of the blocks of a verified version. Cheap to clone.
#[derive(Clone)]
pub struct BlockSums {
    sums: Arc<[u32]>,
    bytes: u64,
}

impl BlockSums {
    pub fn memory_bytes(&self) -> usize {
        size_of_val(&*self.sums)
    }

    /// Returns `range` of the whole blocks that `read` delivers. No byte is returned before its block is verified.
    pub(crate) fn read(self, mut range: Range<u64>, read: impl FnOnce(Range<u64>) -> Stream) -> Stream {
        let mut stream =
            read(range.start - range.start % BLOCK_BYTES..self.bytes.min(range.end.next_multiple_of(BLOCK_BYTES)));
        blocks(move || {
            if range.is_empty() {
                return Ok(None);
            }
            ensure!(range.end <= self.bytes, "the range ends after the object");
            let number = range.start / BLOCK_BYTES;
            let start = number * BLOCK_BYTES;
            let mut block = vec![0; BLOCK_BYTES.min(self.bytes - start) as usize];
            stream.read_exact(&mut block)?;
            ensure!(self.sums.get(number as usize) == Some(&block_sum(&block)), MISMATCH);
            block.truncate(BLOCK_BYTES.min(range.end - start) as usize);
            block.drain(..(range.start - start) as usize);
            range.start += block.len() as u64;
            Ok(Some(block))
        })
    }
}

fn block_sum(block: &[u8]) -> u32 {
    crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, block) as u32
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    fn stream(bytes: &[u8]) -> Stream {
        Box::new(Cursor::new(bytes.to_vec()))
    }

    #[test]
    fn a_checksum_verifies_a_version_whose_etag_is_made_up() {
        for (algorithm, value) in [
            (ChecksumAlgorithm::Crc32, "cbf43926"),
            (ChecksumAlgorithm::Crc32c, "e3069283"),
            (ChecksumAlgorithm::Crc64Nvme, "ae8b14860a799888"),
            (ChecksumAlgorithm::Sha1, "f7c3bc1d808e04732adf679965ccc34ca7ae3441"),
        ] {
            let sum =
                Checksum { algorithm, value: hex::decode(value).unwrap(), is_composite: false, parts: Vec::new() };
            let passes = |bytes: &[u8]| {
                let verifier = Verifier::new(Some(&format!("{:032}-2", 0)), Some(&sum), vec![4, 5]).unwrap();
                Verification::new(verifier, stream(bytes)).run().is_ok()
            };
            assert!(passes(b"123456789") && !passes(b"123456780"), "{algorithm:?}");
        }
    }

    #[test]
    fn a_range_of_a_multipart_version_fails_before_a_byte_of_a_damaged_block() {
        let mut bytes: Vec<u8> = (0..700_000_u32).map(|index| (index % 251) as u8).collect();
        let of_parts =
            Md5::new().chain_update(Md5::digest(&bytes[..300_000])).chain_update(Md5::digest(&bytes[300_000..]));
        let etag = format!("{}-2", hex::encode(of_parts.finalize()));
        let verify = |bytes: &[u8]| {
            Verification::new(Verifier::new(Some(&etag), None, vec![300_000, 400_000]).unwrap(), stream(bytes)).run()
        };
        let sums = verify(&bytes).unwrap();
        bytes[600_000] ^= 1;
        assert!(verify(&bytes).is_err());

        let read = |range: Range<u64>| {
            let mut returned = Vec::new();
            let blocks = |range: Range<u64>| stream(&bytes[range.start as usize..range.end as usize]);
            let is_whole = sums.clone().read(range, blocks).read_to_end(&mut returned).is_ok();
            (is_whole, returned)
        };
        assert!(read(7..400_000) == (true, bytes[7..400_000].to_vec()));
        assert!(read(500_000..530_000) == (false, bytes[500_000..2 * BLOCK_BYTES as usize].to_vec()));
    }
}
