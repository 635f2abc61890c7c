//! A snapshot that owns its database handle, so that it can move to another thread and outlive its creator.
#![allow(unsafe_code)] // One lifetime is extended, below, with its reason.

use bytes::Bytes;
use onggi_types::error::Result;
use rocksdb::ReadTier;

use super::overlay::{Lookup, Overlay, OverlayScan, Version};
use super::record_cache::{CACHED, Generation};
use super::{ColumnFamily, Direction, KeyRange, Moment, Rocks, Scan};
use crate::rocks::fault::fault;

/// A view of the database at one moment. RocksDB cannot remove old data that a snapshot sees, so keep it for minutes,
/// not hours.
pub struct Snapshot {
    // Must be dropped first, because it releases itself in the database, which `rocks` keeps open.
    moment: Moment<'static>,
    rocks: Rocks,
    /// The matching version of the overlay, if the database is read-only.
    version: Version,
    generation: Generation,
    in_memory: bool,
}

impl Snapshot {
    pub(super) fn new(rocks: Rocks) -> Self {
        let generation = rocks.inner.records.generation();
        let moment: Moment<'_> = rocks.inner.database.moment();
        // SAFETY: the moment refers to the database inside the `Arc` that `rocks` holds. It does not move, and it lives
        // until `rocks` is dropped, which is after `moment` (fields are dropped in the order of declaration). The
        // extended lifetime does not leave this struct: `get` copies, and `scan` borrows from `self`.
        let moment: Moment<'static> = unsafe { std::mem::transmute(moment) };
        let version = rocks.overlay().map(Overlay::version).unwrap_or_default();
        Self { moment, rocks, version, generation, in_memory: false }
    }

    /// If set, reads are answered from memory or fail with `WouldBlock`.
    pub fn only_in_memory(&mut self, only: bool) {
        self.in_memory = only;
    }

    pub fn get(&self, cf: ColumnFamily, key: &[u8]) -> Result<Option<Bytes>> {
        match self.rocks.overlay().map(|overlay| overlay.get(cf, key, self.version)) {
            Some(Lookup::Value(value)) => return Ok(Some(value)),
            Some(Lookup::Deleted) => return Ok(None),
            Some(Lookup::Unchanged) | None => {}
        }
        let read = || {
            let value = self.rocks.inner.database.get_at(&self.moment, cf, key, self.tier());
            value.map_err(|error| self.rocks.read_failed(fault("read from rocksdb", error)))
        };
        if cf == CACHED { self.rocks.inner.records.get(key, self.generation, read) } else { read() }
    }

    pub fn scan(&self, cf: ColumnFamily, range: &KeyRange, direction: Direction) -> Scan<'_> {
        let stored = self.rocks.inner.database.scan_at(&self.moment, cf, range, direction, self.tier());
        Scan::new(&self.rocks, stored, self.scan_overlay(cf, range, direction))
    }

    /// Scans forward without filling the block cache. Blocks.
    pub fn scan_past_cache(&self, cf: ColumnFamily, range: &KeyRange) -> Scan<'_> {
        let stored = self.rocks.inner.database.scan_past_cache_at(&self.moment, cf, range);
        Scan::new(&self.rocks, stored, self.scan_overlay(cf, range, Direction::Forward))
    }

    fn scan_overlay(&self, cf: ColumnFamily, range: &KeyRange, direction: Direction) -> Option<OverlayScan<'_>> {
        self.rocks.overlay().map(|overlay| overlay.scan(cf, range, direction, self.version))
    }

    /// Estimates the bytes that the keys `from ≤ key < to` now take in files. Blocks.
    pub fn stored_bytes(&self, cf: ColumnFamily, from: &[u8], to: &[u8]) -> u64 {
        self.rocks.stored_bytes(cf, from, to)
    }

    pub fn is_rotational(&self) -> bool {
        self.rocks.inner.is_rotational
    }

    fn tier(&self) -> ReadTier {
        if self.in_memory { ReadTier::BlockCache } else { ReadTier::All }
    }
}
