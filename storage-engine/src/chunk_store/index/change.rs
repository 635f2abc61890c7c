//! Index change: a batch in preparation, with entries and the extent records that count them.
//!
//! Invariant: `live_chunks` and `live_bytes` of a record match the entries of the same batch. Entries change only here,
//! so the digests and the volume index miss no change.

use std::collections::BTreeMap;
use std::sync::Mutex;

use onggi_types::error::Result;
use onggi_types::format::Record;
use onggi_types::id::ChunkId;

use super::by_volume::volume_key;
use super::digests::Digests;
use super::{ChunkLocation, ExtentRecord, Index, chunk_key, dead_key, extent_key, holes_key};
use crate::chunk_store::holes::hole_bytes;
use crate::chunk_store::index_store::IndexWrite;
use crate::chunk_store::layout::{ExtentId, frame_bytes};
use crate::chunk_store::store::lock;

pub struct Change<'a> {
    extents: &'a Mutex<BTreeMap<ExtentId, ExtentRecord>>,
    records: BTreeMap<ExtentId, ExtentRecord>,
    entries: BTreeMap<ChunkId, Option<ChunkLocation>>,
    /// Each call of `replace`, with the old and the new location.
    replaced: Vec<(ChunkId, Option<ChunkLocation>, Option<ChunkLocation>)>,
    pub notes: Vec<IndexWrite>,
}

impl<'a> Change<'a> {
    pub fn new(extents: &'a Mutex<BTreeMap<ExtentId, ExtentRecord>>) -> Self {
        Self { extents, records: BTreeMap::new(), entries: BTreeMap::new(), replaced: Vec::new(), notes: Vec::new() }
    }

    pub fn has_extent(&self, extent: ExtentId) -> bool {
        self.records.contains_key(&extent) || lock(self.extents).contains_key(&extent)
    }

    /// Returns the record as this change leaves it. An extent that is not known yet gets a new record.
    pub fn record(&mut self, extent: ExtentId) -> &mut ExtentRecord {
        let initial = || lock(self.extents).get(&extent).copied().unwrap_or(ExtentRecord::new());
        self.records.entry(extent).or_insert_with(initial)
    }

    /// Returns the new entry of a chunk, if this change affects it.
    pub fn entry(&self, chunk: ChunkId) -> Option<Option<ChunkLocation>> {
        self.entries.get(&chunk).copied()
    }

    pub fn replace(&mut self, chunk: ChunkId, old: Option<ChunkLocation>, new: Option<ChunkLocation>) {
        // If the old location is in an extent that is gone, there is no record to update.
        if let Some(old) = old.filter(|old| self.has_extent(old.extent)) {
            let record = self.record(old.extent);
            assert!(record.live_chunks > 0, "an entry points into an extent without live chunks");
            record.live_chunks -= 1;
            record.live_bytes -= frame_bytes(old.payload_bytes);
        }
        if let Some(new) = new {
            let record = self.record(new.extent);
            record.live_chunks += 1;
            record.live_bytes += frame_bytes(new.payload_bytes);
        }
        self.entries.insert(chunk, new);
        self.replaced.push((chunk, old, new));
    }

    /// Notes a frame that the index does not point at any more, if it is large enough for a hole.
    pub fn note_dead(&mut self, location: ChunkLocation) {
        if hole_bytes(location) > 0 && self.has_extent(location.extent) {
            self.record(location.extent).noted_bytes += hole_bytes(location);
            self.notes.push(IndexWrite::Put { key: dead_key(location), value: bytes::Bytes::new() });
        }
    }

    pub fn write(mut self, index: &Index, digests: &mut Digests) -> Result<()> {
        if self.entries.is_empty() && self.records.is_empty() && self.notes.is_empty() {
            return Ok(());
        }
        for (id, record) in &self.records {
            if lock(self.extents).get(id).map_or(0, |known| known.hole_bytes) != record.hole_bytes {
                let value = record.hole_bytes.to_be_bytes().to_vec().into();
                self.notes.push(IndexWrite::Put { key: holes_key(*id), value });
            }
        }
        let entries = self.entries.iter().flat_map(|(chunk, location)| {
            let value = location.map(|location| location.to_bytes());
            [chunk_key(*chunk), volume_key(*chunk)].map(|key| match value.clone() {
                Some(value) => IndexWrite::Put { key, value },
                None => IndexWrite::Delete { key },
            })
        });
        let records = self.records.iter();
        let records = records.map(|(id, record)| IndexWrite::Put { key: extent_key(*id), value: record.to_bytes() });
        let batch = entries.chain(records).chain(self.notes).collect();
        let changed = self.records.iter().map(|(id, record)| (*id, Some(*record)));
        if let Err(error) = index.write_with_records(batch, changed) {
            digests.abandon();
            return Err(error);
        }
        for (chunk, old, new) in self.replaced {
            digests.replace(chunk, old, new);
        }
        lock(self.extents).extend(self.records);
        Ok(())
    }
}
