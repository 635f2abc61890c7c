//! Index: the position of each chunk, and the number of live bytes in each extent. Entries and extent records change
//! together in one batch. The index also tracks chunks that are appended but not durable yet. It does not touch files,
//! so what callers report as durable must be durable.
//!
//! Invariant: an entry is written only after the bytes that it points at are durable. A crash leaves a prefix of the
//! batches, so the index never points past the durable end of an extent.

mod by_volume;
mod change;
pub mod digests;
pub mod listing;
#[cfg(test)]
mod watched_store;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::{ControlFlow, Range};
use std::sync::{Arc, Mutex};

use onggi_types::error::{Error, Result};
use onggi_types::format::{Decoder, Encoder, Record};
use onggi_types::id::{BlobId, ChunkId};

use crate::chunk_store::holes::hole_bytes;
use crate::chunk_store::index::by_volume::VolumeIndex;
use crate::chunk_store::index::change::Change;
use crate::chunk_store::index::digests::Digests;
use crate::chunk_store::index_store::{IndexStore, IndexWrite};
use crate::chunk_store::layout::{EXTENT_HEADER_BYTES, ExtentId, frame_bytes};
use crate::chunk_store::store::lock;

pub struct Index {
    store: Arc<dyn IndexStore>,
    /// Chunks that are appended but not synced yet. They are readable, but in no batch.
    pending: Mutex<HashMap<ChunkId, ChunkLocation>>,
    /// Held during every change, so that records, entries and digests stay consistent.
    change_lock: Mutex<Digests>,
    /// Held by the one task that computes the digests, so that no page is read twice.
    pub digest_turn: tokio::sync::Mutex<()>,
    /// Locked only for a moment, so that readers do not wait for a write that RocksDB slows down.
    extents: Mutex<BTreeMap<ExtentId, ExtentRecord>>,
    /// Extents that have entries but no file.
    missing: Mutex<BTreeSet<ExtentId>>,
    /// Locked only for a moment, like `extents`.
    volume_index: Mutex<VolumeIndex>,
}

/// A frame that has become durable, and where it came from.
#[derive(Clone, Copy, Debug)]
pub struct DurableFrame {
    pub chunk: ChunkId,
    pub location: ChunkLocation,
    pub origin: Origin,
}

#[derive(Clone, Copy, Debug)]
pub enum Origin {
    /// Appended by a caller. Counts unless the chunk was freed, or a newer copy became durable first. A newer copy that
    /// is only written must not displace it: an upload and a rebuild may append the same chunk, and each is
    /// acknowledged after its own sync.
    Appended,
    /// Copied by the garbage collector, or found by recovery while the indexed copy is damaged. Counts only if the
    /// index still points at `from`.
    Moved { from: ChunkLocation },
    /// Found by a scan. Counts only if the index has no copy.
    Recovered,
}

impl Index {
    pub fn open(store: Arc<dyn IndexStore>) -> Result<Self> {
        let mut extents = BTreeMap::new();
        let mut damage = Ok(());
        let keys = extent_keys();
        store.scan(&keys.start, &keys.end, &mut |key, value| match parse_extent_key(key)
            .and_then(|extent| Ok((extent, ExtentRecord::from_bytes(value)?)))
        {
            Ok((extent, record)) => {
                extents.insert(extent, record);
                ControlFlow::Continue(())
            }
            Err(error) => {
                damage = Err(error);
                ControlFlow::Break(())
            }
        })?;
        damage?;
        let volume_index = VolumeIndex::open(&*store, &mut extents)?;
        store.scan(&[TABLE_HOLES], &[TABLE_HOLES + 1], &mut |key, value| {
            if let Some(record) = decode_u64s(&key[1..]).and_then(|[extent]| extents.get_mut(&ExtentId(extent))) {
                record.hole_bytes = decode_u64s(value).map_or(0, |[bytes]| bytes);
            }
            ControlFlow::Continue(())
        })?;
        Ok(Self {
            store,
            pending: Mutex::default(),
            change_lock: Mutex::default(),
            digest_turn: tokio::sync::Mutex::new(()),
            extents: Mutex::new(extents),
            missing: Mutex::default(),
            volume_index: Mutex::new(volume_index),
        })
    }

    /// Durably removes everything. The scan at the next open rebuilds the index from the extents.
    pub fn erase(store: &dyn IndexStore) -> Result<()> {
        const BATCH_KEYS_MAX: usize = 10_000;
        let keys = all_keys();
        loop {
            let mut batch = Vec::new();
            store.scan(&keys.start, &keys.end, &mut |key, _| {
                batch.push(IndexWrite::Delete { key: key.to_vec() });
                if batch.len() < BATCH_KEYS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            if batch.is_empty() {
                return store.flush();
            }
            store.write(batch)?;
        }
    }

    pub fn find(&self, chunk: ChunkId) -> Result<Option<ChunkLocation>> {
        // `pending` comes first. A chunk leaves it only after its entry was written, so it is always found in one of
        // the two.
        if let Some(location) = lock(&self.pending).get(&chunk) {
            return Ok(Some(*location));
        }
        self.find_durable(chunk)
    }

    /// Like `find`, but never waits for the disk. `None` does not mean that the chunk is missing.
    pub fn find_in_memory(&self, chunk: ChunkId) -> Option<ChunkLocation> {
        let pending = lock(&self.pending).get(&chunk).copied();
        pending.or_else(|| ChunkLocation::from_bytes(&self.store.get_in_memory(&chunk_key(chunk))?).ok())
    }

    /// Whether the entry of a chunk points at `location`. A newer copy that is not durable yet does not count.
    pub fn points_at(&self, chunk: ChunkId, location: ChunkLocation) -> Result<bool> {
        Ok(self.find_durable(chunk)? == Some(location))
    }

    fn find_durable(&self, chunk: ChunkId) -> Result<Option<ChunkLocation>> {
        self.store.get(&chunk_key(chunk))?.map(|value| ChunkLocation::from_bytes(&value)).transpose()
    }

    /// Makes an appended chunk readable before it is durable.
    pub fn add_pending(&self, chunk: ChunkId, location: ChunkLocation) {
        lock(&self.pending).insert(chunk, location);
    }

    /// Indexes frames of one extent. They must be durable, in file order, and end at `through`.
    pub fn commit(&self, extent: ExtentId, frames: &[DurableFrame], through: u64) -> Result<()> {
        let mut digests = lock(&self.change_lock);
        let mut change = Change::new(&self.extents);
        change.record(extent).indexed_through = through;
        for frame in frames {
            let current = match change.entry(frame.chunk) {
                Some(changed) => changed,
                None => self.find_durable(frame.chunk)?,
            };
            let is_live = match frame.origin {
                Origin::Appended => lock(&self.pending).contains_key(&frame.chunk),
                Origin::Moved { from } => current == Some(from),
                Origin::Recovered => current.is_none_or(|location| !change.has_extent(location.extent)),
            };
            if is_live {
                change.replace(frame.chunk, current, Some(frame.location));
            }
            // A frame that compaction moved needs no hole, because its extent is removed as a whole.
            let replaced = if matches!(frame.origin, Origin::Appended) { current } else { None };
            if let Some(dead) = if is_live { replaced } else { Some(frame.location) } {
                change.note_dead(dead);
            }
        }
        change.write(self, &mut digests)?;
        let mut pending = lock(&self.pending);
        for frame in frames {
            if pending.get(&frame.chunk) == Some(&frame.location) {
                pending.remove(&frame.chunk);
            }
        }
        Ok(())
    }

    /// Removes all chunks of a blob. Returns the frame bytes that became dead.
    pub fn free(&self, blob: BlobId) -> Result<u64> {
        let mut digests = lock(&self.change_lock);
        lock(&self.pending).retain(|chunk, _| chunk.blob() != blob);
        let mut change = Change::new(&self.extents);
        let mut freed_bytes = 0;
        self.visit(blob_keys(blob), &mut |chunk, location| {
            freed_bytes += frame_bytes(location.payload_bytes);
            change.replace(chunk, Some(location), None);
            change.note_dead(location);
            ControlFlow::Continue(())
        })?;
        change.write(self, &mut digests)?;
        Ok(freed_bytes)
    }

    /// Seals an extent. Nothing may be appended to it after this, and all its frames must be committed.
    pub fn seal(&self, extent: ExtentId) -> Result<()> {
        let mut digests = lock(&self.change_lock);
        let mut change = Change::new(&self.extents);
        change.record(extent).sealed = true;
        change.write(self, &mut digests)
    }

    /// Returns frames that were noted as dead and have no hole yet, in file order.
    pub fn dead_frames(&self, limit: usize) -> Result<Vec<ChunkLocation>> {
        let mut places = Vec::new();
        self.store.scan(&[TABLE_DEAD], &[TABLE_DEAD + 1], &mut |key, _| {
            places.extend(parse_dead_key(key));
            if places.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(places)
    }

    /// Removes the dead-frame notes of an extent, and adds the punched bytes to its record.
    pub fn record_punched(
        &self,
        extent: ExtentId,
        noted: impl Iterator<Item = ChunkLocation>,
        punched_bytes: u64,
    ) -> Result<()> {
        let mut digests = lock(&self.change_lock);
        let mut change = Change::new(&self.extents);
        let mut noted_bytes = 0;
        for location in noted {
            noted_bytes += hole_bytes(location);
            change.notes.push(IndexWrite::Delete { key: dead_key(location) });
        }
        if change.has_extent(extent) {
            let record = change.record(extent);
            record.noted_bytes = record.noted_bytes.saturating_sub(noted_bytes);
            record.hole_bytes += punched_bytes;
        }
        change.write(self, &mut digests)
    }

    /// Records that a sealed extent now ends at `end`, and that the removed tail contained `hole_bytes` of holes.
    pub fn shorten(&self, extent: ExtentId, end: u64, hole_bytes: u64) -> Result<()> {
        let mut digests = lock(&self.change_lock);
        let mut change = Change::new(&self.extents);
        let record = change.record(extent);
        (record.indexed_through, record.hole_bytes) = (end, record.hole_bytes.saturating_sub(hole_bytes));
        change.write(self, &mut digests)
    }

    /// Removes the record of an extent whose file is gone, or about to be removed.
    pub fn forget(&self, extent: ExtentId) -> Result<()> {
        let _guard = lock(&self.change_lock);
        let deletes = [extent_key(extent), holes_key(extent)].map(|key| IndexWrite::Delete { key });
        self.write_with_records(deletes.into(), [(extent, None)])?;
        lock(&self.extents).remove(&extent);
        lock(&self.missing).remove(&extent);
        Ok(())
    }

    /// Marks an extent whose file has disappeared. Its entries stay, so that a read reports what happened, but its
    /// chunks do not count as stored.
    pub fn mark_lost(&self, extent: ExtentId) {
        lock(&self.missing).insert(extent);
    }

    pub fn is_lost(&self, extent: ExtentId) -> bool {
        lock(&self.missing).contains(&extent)
    }

    pub fn record(&self, extent: ExtentId) -> Option<ExtentRecord> {
        lock(&self.extents).get(&extent).copied()
    }

    pub fn records(&self) -> Vec<(ExtentId, ExtentRecord)> {
        lock(&self.extents).iter().map(|(extent, record)| (*extent, *record)).collect()
    }

    pub fn live_bytes(&self) -> u64 {
        lock(&self.extents).values().map(|record| record.live_bytes).sum()
    }

    /// Returns at most `limit` blobs after `after`, in key order, each with the payload bytes that are stored of it.
    pub fn blobs(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<(BlobId, u64)>> {
        let from = after.map_or(chunk_keys().start, |blob| blob_keys(blob).end);
        let mut blobs: Vec<(BlobId, u64)> = Vec::new();
        self.visit(from..chunk_keys().end, &mut |chunk, location| {
            let payload_bytes = u64::from(location.payload_bytes);
            let count = blobs.len();
            match blobs.last_mut() {
                Some((blob, bytes)) if *blob == chunk.blob() => *bytes += payload_bytes,
                _ if count == limit => return ControlFlow::Break(()),
                _ => blobs.push((chunk.blob(), payload_bytes)),
            }
            ControlFlow::Continue(())
        })?;
        Ok(blobs)
    }

    /// Returns the number and payload bytes of a blob's durable chunks, in order, without those in missing extents.
    pub fn chunks_of(&self, blob: BlobId) -> Result<Vec<(u32, u32)>> {
        let mut chunks = Vec::new();
        let missing = lock(&self.missing).clone();
        self.visit(blob_keys(blob), &mut |chunk, location| {
            if !missing.contains(&location.extent) {
                chunks.push((chunk.number(), location.payload_bytes));
            }
            ControlFlow::Continue(())
        })?;
        Ok(chunks)
    }

    /// Returns the payload bytes of a chunk, if `chunks_of` lists it.
    pub fn durable_bytes(&self, chunk: ChunkId) -> Result<Option<u32>> {
        let Some(location) = self.find_durable(chunk)? else { return Ok(None) };
        Ok((!self.is_lost(location.extent)).then_some(location.payload_bytes))
    }

    /// Like `durable_bytes`, but never waits for the disk. `None` does not mean that the chunk is missing.
    pub fn durable_bytes_in_memory(&self, chunk: ChunkId) -> Option<u32> {
        let location = ChunkLocation::from_bytes(&self.store.get_in_memory(&chunk_key(chunk))?).ok()?;
        (!self.is_lost(location.extent)).then_some(location.payload_bytes)
    }

    /// Returns the chunks that the index has in a range of an extent. Reads the whole index, so use it only after
    /// damage.
    pub fn chunks_within(&self, extent: ExtentId, range: Range<u64>) -> Result<Vec<(ChunkId, ChunkLocation)>> {
        let mut found = Vec::new();
        self.visit(chunk_keys(), &mut |chunk, location| {
            if location.extent == extent && range.contains(&location.offset) {
                found.push((chunk, location));
            }
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }

    pub fn flush(&self) -> Result<()> {
        self.store.flush()
    }

    pub fn unflushed_bytes(&self) -> u64 {
        self.store.unflushed_bytes()
    }

    pub fn put_raw(&self, key: Vec<u8>, value: bytes::Bytes) -> Result<()> {
        self.store.write(vec![IndexWrite::Put { key, value }])
    }

    pub fn get_raw(&self, key: &[u8]) -> Result<Option<bytes::Bytes>> {
        self.store.get(key)
    }

    fn visit(
        &self,
        keys: Range<Vec<u8>>,
        visit: &mut dyn FnMut(ChunkId, ChunkLocation) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut damage = Ok(());
        self.store.scan(&keys.start, &keys.end, &mut |key, value| match parse_chunk_key(key)
            .and_then(|chunk| Ok((chunk, ChunkLocation::from_bytes(value)?)))
        {
            Ok((chunk, location)) => visit(chunk, location),
            Err(error) => {
                damage = Err(error);
                ControlFlow::Break(())
            }
        })?;
        damage
    }
}

// Index records: keys and values of the chunk index (docs/internals/data-layout.md, "RocksDB").

const TABLE_CHUNK: u8 = 1;

const TABLE_EXTENT: u8 = 2;

const TABLE_SCRUB: u8 = 3;

/// Blobs that lost their last reference. The metadata store writes them, in the batch of the records.
pub const TABLE_FREED: u8 = 0x10;

const TABLE_DEAD: u8 = 0x11;

const TABLE_HOLES: u8 = 0x12;

/// The volume index, and how far it has been built. Earlier releases ignore both tables.
const TABLE_BY_VOLUME: u8 = 0x13;
const TABLE_PROGRESS: u8 = 0x14;

/// The list of damaged chunks, which earlier releases ignore too.
const TABLE_QUARANTINE: u8 = 0x15;

/// The position of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChunkLocation {
    pub extent: ExtentId,
    pub offset: u64,
    pub payload_bytes: u32,
}

impl Record for ChunkLocation {
    const NAME: &'static str = "place of a chunk";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        encoder.varint(self.extent.0).varint(self.offset).varint(u64::from(self.payload_bytes));
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> Result<Self> {
        let extent = ExtentId(decoder.varint()?);
        let offset = decoder.varint()?;
        let payload_bytes =
            u32::try_from(decoder.varint()?).map_err(|_| Error::corrupt("invalid length of a chunk"))?;
        Ok(Self { extent, offset, payload_bytes })
    }
}

impl ChunkLocation {
    pub fn end(&self) -> u64 {
        self.offset + frame_bytes(self.payload_bytes)
    }
}

/// State of an extent. It changes in the same batch as the entries that it counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExtentRecord {
    /// Nothing will be appended, and all frames are counted here.
    pub sealed: bool,
    /// Frames before this offset are durable and counted. A scan after a crash begins here.
    pub indexed_through: u64,
    /// Frames that the index points at, and their bytes.
    pub live_chunks: u64,
    pub live_bytes: u64,
    /// Bytes of dead frames that were returned to the file system. Stored under a separate key, which older releases
    /// ignore.
    pub hole_bytes: u64,
    /// Bytes of dead frames that wait for hole punching, counted since startup. Not stored.
    pub noted_bytes: u64,
}

impl Record for ExtentRecord {
    const NAME: &'static str = "extent record";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        encoder.bool(self.sealed).varint(self.indexed_through).varint(self.live_chunks).varint(self.live_bytes);
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> Result<Self> {
        let sealed = decoder.bool()?;
        let indexed_through = decoder.varint()?;
        let live_chunks = decoder.varint()?;
        let live_bytes = decoder.varint()?;
        if indexed_through < EXTENT_HEADER_BYTES {
            return Err(Error::corrupt("extent record: it ends inside the header"));
        }
        Ok(Self { sealed, indexed_through, live_chunks, live_bytes, ..Self::new() })
    }
}

impl ExtentRecord {
    pub fn new() -> Self {
        Self {
            sealed: false,
            indexed_through: EXTENT_HEADER_BYTES,
            live_chunks: 0,
            live_bytes: 0,
            hole_bytes: 0,
            noted_bytes: 0,
        }
    }

    pub fn frames_bytes(&self) -> u64 {
        self.indexed_through - EXTENT_HEADER_BYTES
    }

    /// Bytes of dead frames that still take space.
    pub fn dead_bytes(&self) -> u64 {
        self.frames_bytes().saturating_sub(self.live_bytes + self.hole_bytes)
    }

    /// Dead bytes that only compaction can free.
    pub fn waste_bytes(&self) -> u64 {
        self.dead_bytes().saturating_sub(self.noted_bytes)
    }
}

pub fn chunk_key(chunk: ChunkId) -> Vec<u8> {
    [&[TABLE_CHUNK], chunk.as_bytes().as_slice()].concat()
}

/// Parses the key of an entry, or of its row in the volume index.
pub fn parse_chunk_key(key: &[u8]) -> Result<ChunkId> {
    let ([TABLE_CHUNK, chunk @ ..] | [TABLE_BY_VOLUME, _, _, _, _, chunk @ ..]) = key else {
        return Err(Error::corrupt("invalid key of a chunk"));
    };
    chunk.try_into().map(ChunkId::from_bytes).map_err(|_| Error::corrupt("invalid key of a chunk"))
}

/// Keys of all chunks of a blob.
pub fn blob_keys(blob: BlobId) -> Range<Vec<u8>> {
    // One byte longer than the key of the last possible chunk, so that `u32::MAX` is included.
    let mut after = chunk_key(blob.chunk(u32::MAX));
    after.push(0);
    chunk_key(blob.chunk(0))..after
}

pub fn chunk_keys() -> Range<Vec<u8>> {
    vec![TABLE_CHUNK]..vec![TABLE_CHUNK + 1]
}

pub fn extent_key(extent: ExtentId) -> Vec<u8> {
    [&[TABLE_EXTENT], extent.0.to_be_bytes().as_slice()].concat()
}

pub fn parse_extent_key(key: &[u8]) -> Result<ExtentId> {
    let Some((&TABLE_EXTENT, id)) = key.split_first() else { return Err(Error::corrupt("invalid key of an extent")) };
    id.try_into().map(|id| ExtentId(u64::from_be_bytes(id))).map_err(|_| Error::corrupt("invalid key of an extent"))
}

pub fn extent_keys() -> Range<Vec<u8>> {
    vec![TABLE_EXTENT]..vec![TABLE_EXTENT + 1]
}

fn holes_key(extent: ExtentId) -> Vec<u8> {
    [&[TABLE_HOLES], extent.0.to_be_bytes().as_slice()].concat()
}

fn dead_key(location: ChunkLocation) -> Vec<u8> {
    let numbers = [location.extent.0, location.offset, location.payload_bytes.into()].map(u64::to_be_bytes);
    [&[TABLE_DEAD], numbers.as_flattened()].concat()
}

fn parse_dead_key(key: &[u8]) -> Option<ChunkLocation> {
    let [extent, offset, payload_bytes] = decode_u64s(key.get(1..)?)?;
    Some(ChunkLocation { extent: ExtentId(extent), offset, payload_bytes: payload_bytes.try_into().ok()? })
}

fn decode_u64s<const COUNT: usize>(bytes: &[u8]) -> Option<[u64; COUNT]> {
    let numbers: &[[u8; 8]; COUNT] = bytes.as_chunks().0.try_into().ok()?;
    Some(numbers.map(u64::from_be_bytes))
}

pub fn scrub_key() -> Vec<u8> {
    vec![TABLE_SCRUB]
}

pub fn quarantine_key() -> Vec<u8> {
    vec![TABLE_QUARANTINE]
}

/// Every key of the chunk index.
pub fn all_keys() -> Range<Vec<u8>> {
    vec![0]..vec![u8::MAX]
}
