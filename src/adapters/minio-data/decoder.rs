//! Turns a range of a part into the range of stored bytes that holds it, and decrypts and decompresses those bytes as
//! they arrive. It does no I/O.
//!
//! Invariant: no byte is returned before the tag of its package and the checksum of its block are verified.

use std::ops::Range;

use anyhow::{Result, ensure};

use crate::cipher::{DARE_PACKAGE_BYTES, DARE_PAYLOAD_BYTES, Key, dare_payload_bytes};
use crate::error::ReadError;
use crate::s2;

/// A part as MinIO has stored it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPart {
    /// The number that the client gave the part.
    pub number: u64,
    pub stored_bytes: u64,
    /// The size as clients read it.
    pub bytes: u64,
    /// The index of the compressed blocks, encrypted if the part is. It is empty if there is none: MinIO has written
    /// it since 2022, for parts of more than 8 MiB.
    pub index: Vec<u8>,
}

/// How the parts of an object are stored.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Coding {
    /// The object's key, if it is encrypted.
    pub key: Option<Key>,
    pub has_part_keys: bool,
    pub is_compressed: bool,
}

/// Decodes one range of one part. Push the bytes of `stored_range` in pieces of any size, and after each piece pull
/// until there is nothing. If the stored bytes end before `is_done`, the part is damaged.
#[derive(Debug)]
pub struct Decoder {
    stored_range: Range<u64>,
    stored: Queue,
    packages: Option<Packages>,
    /// The bytes that wait for the rest of their compressed block, if the part is compressed.
    compressed: Option<Queue>,
    /// The number of decoded bytes that precede the range.
    skipped: u64,
    bytes_left: u64,
}

#[derive(Debug)]
struct Packages {
    key: Key,
    next: u64,
    /// The size of all packages of the part.
    stored_bytes: u64,
    /// The number of decrypted bytes that precede what is needed.
    skipped: u64,
}

#[derive(Debug, Default)]
struct Queue {
    bytes: Vec<u8>,
    taken: usize,
}

impl Decoder {
    /// Prepares to decode `range`, which counts from the start of the part.
    pub(crate) fn new(coding: Coding, part: &StoredPart, range: Range<u64>) -> Result<Self> {
        ensure!(range.start <= range.end && range.end <= part.bytes, "the range ends after the part");
        let (payload, skipped) =
            if coding.is_compressed { compressed_range(coding.key, part, &range) } else { (range.clone(), 0) };
        let packages = coding.key.map(|key| Packages {
            key: if coding.has_part_keys { key.derive(&[&(part.number as u32).to_le_bytes()]) } else { key },
            next: payload.start / DARE_PAYLOAD_BYTES,
            stored_bytes: part.stored_bytes,
            skipped: payload.start % DARE_PAYLOAD_BYTES,
        });
        let offset = |package: u64| package.saturating_mul(DARE_PACKAGE_BYTES).min(part.stored_bytes);
        let stored_range = match &packages {
            _ if range.is_empty() => 0..0,
            Some(packages) => offset(packages.next)..offset(payload.end.div_ceil(DARE_PAYLOAD_BYTES)),
            None => payload,
        };
        let compressed = coding.is_compressed.then(Queue::default);
        let bytes_left = range.end - range.start;
        Ok(Self { stored_range, stored: Queue::default(), packages, compressed, skipped, bytes_left })
    }

    /// Returns the stored bytes that are needed, counted from the start of the part.
    pub fn stored_range(&self) -> Range<u64> {
        self.stored_range.clone()
    }

    pub fn push(&mut self, stored: &[u8]) {
        self.stored.push(stored);
    }

    /// Returns whether all bytes of the range have been pulled. Not all of `stored_range` may have been needed.
    pub fn is_done(&self) -> bool {
        self.bytes_left == 0
    }

    /// Decodes one package or one block of at most 4 MiB, and returns what belongs to the range, which may be nothing.
    /// Returns `None` if more stored bytes are needed, and when it is done.
    pub fn pull(&mut self) -> Result<Option<Vec<u8>>, ReadError> {
        if self.is_done() {
            return Ok(None);
        }
        let Some(mut bytes) = self.decode()? else { return Ok(None) };
        skip(&mut bytes, &mut self.skipped);
        bytes.truncate(usize::try_from(self.bytes_left).unwrap_or(usize::MAX));
        self.bytes_left -= bytes.len() as u64;
        Ok(Some(bytes))
    }

    fn decode(&mut self) -> Result<Option<Vec<u8>>> {
        if let Some(compressed) = &mut self.compressed
            && let Some(chunk) = s2::chunk_bytes(compressed.waiting()).and_then(|bytes| compressed.take(bytes))
        {
            return s2::decode_chunk(chunk).map(Some);
        }
        let payload = match &mut self.packages {
            Some(packages) => packages.open_next(&mut self.stored)?,
            None => self.stored.take_all(),
        };
        Ok(match (payload, &mut self.compressed) {
            (Some(payload), Some(compressed)) => {
                compressed.push(&payload);
                Some(Vec::new())
            }
            (payload, _) => payload,
        })
    }
}

/// Returns the compressed bytes that hold `range`, and how many decompressed bytes precede the range in them. Without
/// a usable index, that is the whole part.
fn compressed_range(key: Option<Key>, part: &StoredPart, range: &Range<u64>) -> (Range<u64>, u64) {
    let (index, all) = match key {
        Some(key) => (
            key.derive(&[b"compression-index"]).open_short_dare(&part.index).unwrap_or_default(),
            dare_payload_bytes(part.stored_bytes),
        ),
        None => (part.index.clone(), part.stored_bytes),
    };
    let blocks = s2::index(&index, part.bytes, all).unwrap_or_default();
    let first = blocks.iter().rfind(|block| block.plain <= range.start).copied().unwrap_or_default();
    let end = blocks.iter().find(|block| block.plain >= range.end).map_or(all, |block| block.compressed);
    (first.compressed..end, range.start - first.plain)
}

/// Drops up to `skipped` bytes from the front, and counts them off.
fn skip(bytes: &mut Vec<u8>, skipped: &mut u64) {
    let dropped = (*skipped).min(bytes.len() as u64);
    bytes.drain(..dropped as usize);
    *skipped -= dropped;
}

impl Packages {
    fn open_next(&mut self, stored: &mut Queue) -> Result<Option<Vec<u8>>> {
        let rest = self.stored_bytes.saturating_sub(self.next.saturating_mul(DARE_PACKAGE_BYTES));
        ensure!(rest > 0, "its encrypted data ends too early");
        let Some(package) = stored.take(rest.min(DARE_PACKAGE_BYTES) as usize) else { return Ok(None) };
        let mut payload = self.key.open_package(package, self.next, rest <= DARE_PACKAGE_BYTES)?;
        self.next += 1;
        skip(&mut payload, &mut self.skipped);
        Ok(Some(payload))
    }
}

impl Queue {
    fn push(&mut self, bytes: &[u8]) {
        self.bytes.drain(..std::mem::take(&mut self.taken));
        self.bytes.extend_from_slice(bytes);
    }

    fn waiting(&self) -> &[u8] {
        &self.bytes[self.taken..]
    }

    fn take(&mut self, bytes: usize) -> Option<&[u8]> {
        let taken = self.bytes.get(self.taken..self.taken + bytes)?;
        self.taken += bytes;
        Some(taken)
    }

    fn take_all(&mut self) -> Option<Vec<u8>> {
        let Self { mut bytes, taken } = std::mem::take(self);
        bytes.drain(..taken);
        if bytes.is_empty() { None } else { Some(bytes) }
    }
}
