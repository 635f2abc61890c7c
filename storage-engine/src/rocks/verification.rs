//! Verification: reads the whole database in limited steps, so that damage is found before a request meets it. RocksDB
//! itself verifies each block and payload that a scan reads. This module also checks `CURRENT` and the manifest, which
//! RocksDB reads only when it opens.

use std::io::ErrorKind::NotFound;
use std::path::Path;

use onggi_types::error::{Context, Error, Result};

use super::{ColumnFamily, KeyRange, Rocks, Scan};

/// The manifest has the format of a write-ahead log (`wal_tail`).
const BLOCK_BYTES: usize = 32 * 1024;
const HEADER_BYTES: usize = 7;

pub(crate) struct Verification {
    rocks: Rocks,
    /// Index into `ColumnFamily::ALL`.
    family: usize,
    from: Vec<u8>,
}

impl Verification {
    pub fn new(rocks: Rocks) -> Self {
        Self { rocks, family: 0, from: Vec::new() }
    }

    /// Verifies about `bytes_max` more bytes. Returns how many it read, or `None` at the end. Blocks.
    pub fn step(&mut self, bytes_max: u64) -> Result<Option<u64>> {
        let rocks = &self.rocks;
        let mut bytes = 0;
        while let Some(cf) = ColumnFamily::ALL.get(self.family) {
            let range = KeyRange::starting_at(self.from.clone());
            let mut scan = Scan::new(rocks, rocks.inner.database.scan_past_cache(*cf, &range), None);
            while let Some((key, value)) = scan.next_entry()? {
                if bytes >= bytes_max {
                    self.from = key.to_vec();
                    return Ok(Some(bytes));
                }
                bytes += (key.len() + value.len()) as u64;
            }
            (self.family, self.from) = (self.family + 1, Vec::new());
        }
        if bytes > 0 {
            return Ok(Some(bytes));
        }
        let Some(path) = &rocks.inner.path else { return Ok(None) };
        // Check a second time after an error, because RocksDB may have been switching to a new manifest.
        check_manifest(path).or_else(|_| check_manifest(path)).map_err(|error| rocks.read_failed(error))?;
        Ok(None)
    }
}

fn check_manifest(directory: &Path) -> Result<()> {
    let read = |name: &str| match std::fs::read(directory.join(name)) {
        Err(error) if error.kind() == NotFound => Err(Error::corrupt(format!("{name:?} is missing"))),
        read => read.context(format!("read {name}")),
    };
    let current = read("CURRENT")?;
    let name = str::from_utf8(&current).ok().and_then(|text| text.strip_suffix('\n'));
    let is_name = |name: &&str| name.strip_prefix("MANIFEST-").is_some_and(|number| number.parse::<u64>().is_ok());
    let name = name.filter(is_name).ok_or_else(|| Error::corrupt("CURRENT names no manifest"))?;
    let manifest = read(name)?;
    if !manifest.is_empty() && manifest.chunks(BLOCK_BYTES).all(is_intact) {
        Ok(())
    } else {
        Err(Error::corrupt(format!("a record of {name} does not match its checksum")))
    }
}

fn is_intact(block: &[u8]) -> bool {
    let mut rest = block;
    while let Some(&[a, b, c, d, low, high, _kind]) = rest.first_chunk::<HEADER_BYTES>() {
        let end = HEADER_BYTES + usize::from(u16::from_le_bytes([low, high]));
        // The last record may be incomplete because it is being written.
        let Some(summed) = rest.get(HEADER_BYTES - 1..end) else { return block.len() < BLOCK_BYTES };
        if masked_crc32c(summed) != u32::from_le_bytes([a, b, c, d]) {
            return false;
        }
        rest = &rest[end..];
    }
    true
}

/// Computes the checksum of RocksDB's `util/crc32c.h`. It works bit by bit, which is fast enough for a manifest.
fn masked_crc32c(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
    let crc = !bytes.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift));
    crc.rotate_right(15).wrapping_add(0xa282_ead8)
}
