//! The volume index: a second row for each entry, sorted by volume (docs/internals/storage.md, "The volume index").
//! This module builds the rows for entries that an earlier release wrote, and decides whether they can be trusted.
//! `Change` writes them together with the entries, and `listing` reads them.
//!
//! Invariant: while the progress is `Complete`, the rows are exactly the entries. Stored progress counts only together
//! with a stamp that shows that no earlier release has changed the index since.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use onggi_types::error::Result;
use onggi_types::format::Record;
use onggi_types::id::{ChunkId, VolumeId, mix64};

use super::{ExtentRecord, Index, TABLE_BY_VOLUME, TABLE_CHUNK, TABLE_PROGRESS, extent_key, parse_chunk_key};
use crate::chunk_store::index_store::{IndexStore, IndexWrite};
use crate::chunk_store::layout::ExtentId;
use crate::chunk_store::store::lock;

/// The stamp is stored as the record of this extent, which never exists. It has no live chunks, so every earlier
/// release deletes it when it opens the disk. Its `live_bytes` hold the fingerprint of the real records, which reveals
/// an earlier release that recovered extents and died before it got that far.
const STAMP: ExtentId = ExtentId(0);

/// The state of the volume index. It changes only under the change lock.
#[derive(Clone)]
pub struct VolumeIndex {
    fingerprint: u64,
    progress: Progress,
    /// If this is not set, the next batch stores the progress, so that no stamp ever confirms an outdated one.
    is_progress_stored: bool,
}

#[derive(Clone, PartialEq, Eq)]
enum Progress {
    /// The rows from this key on may be outdated, and are being deleted.
    Clearing(Vec<u8>),
    /// The entries from this key on may have no row yet.
    Copying(Vec<u8>),
    Complete,
}

impl Progress {
    /// The stored form is the key, whose table tells the phase.
    fn to_bytes(&self) -> Bytes {
        match self {
            Self::Clearing(from) | Self::Copying(from) => Bytes::copy_from_slice(from),
            Self::Complete => Bytes::from_static(&[TABLE_PROGRESS]),
        }
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [TABLE_BY_VOLUME, ..] => Some(Self::Clearing(bytes.to_vec())),
            [TABLE_CHUNK, ..] => Some(Self::Copying(bytes.to_vec())),
            [TABLE_PROGRESS] => Some(Self::Complete),
            _ => None,
        }
    }
}

impl VolumeIndex {
    /// Takes the stamp out of the extent records, and checks it. Writes nothing.
    pub fn open(store: &dyn IndexStore, extents: &mut BTreeMap<ExtentId, ExtentRecord>) -> Result<Self> {
        let stamp = extents.remove(&STAMP);
        let fingerprint = extents.iter().fold(0, |all, (extent, record)| all ^ hash(*extent, Some(*record)));
        if stamp.is_some_and(|stamp| stamp.live_bytes == fingerprint)
            && let Some(progress) = store.get(&[TABLE_PROGRESS])?.as_deref().and_then(Progress::from_bytes)
        {
            return Ok(Self { fingerprint, progress, is_progress_stored: true });
        }
        let is_empty = |table: u8| first_keys(store, vec![table]..vec![table + 1], 1).map(|keys| keys.is_empty());
        let is_new = extents.is_empty() && is_empty(TABLE_CHUNK)? && is_empty(TABLE_BY_VOLUME)?;
        let progress = if is_new { Progress::Complete } else { Progress::Clearing(vec![TABLE_BY_VOLUME]) };
        Ok(Self { fingerprint, progress, is_progress_stored: false })
    }
}

impl Index {
    pub fn has_volume_index(&self) -> bool {
        lock(&self.volume_index).progress == Progress::Complete
    }

    /// Deletes up to `limit` old rows, or writes the rows of up to `limit` entries. Returns whether the volume index is
    /// complete.
    pub fn build_volume_index(&self, limit: usize) -> Result<bool> {
        let start = lock(&self.volume_index).progress.clone();
        let range = match &start {
            Progress::Clearing(from) => from.clone()..vec![TABLE_BY_VOLUME + 1],
            Progress::Copying(from) => from.clone()..vec![TABLE_CHUNK + 1],
            Progress::Complete => return Ok(true),
        };
        // Every sync needs the change lock, so the scan, which may have to seek, runs without it. An entry that is added
        // meanwhile brings its own row.
        let keys = first_keys(&*self.store, range, limit)?;
        let next = keys.get(limit - 1).map(|last| [last.as_slice(), &[0]].concat());

        let _guard = lock(&self.change_lock);
        let state = lock(&self.volume_index).clone();
        // Another call has done this step in the meantime.
        if state.progress != start {
            return Ok(state.progress == Progress::Complete);
        }
        let (batch, progress) = if matches!(start, Progress::Clearing(_)) {
            let deletes = keys.into_iter().map(|key| IndexWrite::Delete { key }).collect();
            (deletes, next.map_or(Progress::Copying(vec![TABLE_CHUNK]), Progress::Clearing))
        } else {
            (self.rows_for_entries(&keys)?, next.map_or(Progress::Complete, Progress::Copying))
        };
        self.write_stamped(batch, VolumeIndex { progress, is_progress_stored: false, ..state })?;
        Ok(self.has_volume_index())
    }

    /// Reads the entries again, because they may have been moved or freed since the scan that has cached them.
    fn rows_for_entries(&self, keys: &[Vec<u8>]) -> Result<Vec<IndexWrite>> {
        let mut rows = Vec::new();
        for key in keys {
            if let Some(value) = self.store.get(key)? {
                rows.push(IndexWrite::Put { key: volume_key(parse_chunk_key(key)?), value });
            }
        }
        Ok(rows)
    }

    /// Writes a batch that replaces or removes these extent records, together with the stamp for them. The caller holds
    /// the change lock, and updates the records in memory afterwards.
    pub(super) fn write_with_records(
        &self,
        batch: Vec<IndexWrite>,
        records: impl IntoIterator<Item = (ExtentId, Option<ExtentRecord>)>,
    ) -> Result<()> {
        let mut state = lock(&self.volume_index).clone();
        for (extent, record) in records {
            state.fingerprint ^= hash(extent, self.record(extent)) ^ hash(extent, record);
        }
        self.write_stamped(batch, state)
    }

    fn write_stamped(&self, mut batch: Vec<IndexWrite>, state: VolumeIndex) -> Result<()> {
        if !state.is_progress_stored {
            batch.push(IndexWrite::Put { key: vec![TABLE_PROGRESS], value: state.progress.to_bytes() });
        }
        let stamp = ExtentRecord { sealed: true, live_bytes: state.fingerprint, ..ExtentRecord::new() };
        batch.push(IndexWrite::Put { key: extent_key(STAMP), value: stamp.to_bytes() });
        self.store.write(batch)?;
        *lock(&self.volume_index) = VolumeIndex { is_progress_stored: true, ..state };
        Ok(())
    }
}

/// Returns what the keys of a volume's rows begin with. `None` stands for the blobs whose IDs name no volume.
pub fn volume_prefix(volume: Option<VolumeId>) -> Vec<u8> {
    [&[TABLE_BY_VOLUME], volume.map_or(u32::MAX, |volume| volume.0).to_be_bytes().as_slice()].concat()
}

pub fn volume_key(chunk: ChunkId) -> Vec<u8> {
    [volume_prefix(chunk.blob().volume()).as_slice(), chunk.as_bytes()].concat()
}

/// Returns the share of an extent in the fingerprint.
fn hash(extent: ExtentId, record: Option<ExtentRecord>) -> u64 {
    let Some(record) = record else { return 0 };
    let fields = [record.indexed_through, record.live_chunks, record.live_bytes];
    fields.into_iter().fold(mix64(extent.0), |state, field| mix64(state ^ field))
}

fn first_keys(store: &dyn IndexStore, range: Range<Vec<u8>>, limit: usize) -> Result<Vec<Vec<u8>>> {
    let mut keys = Vec::new();
    store.scan(&range.start, &range.end, &mut |key, _| {
        keys.push(key.to_vec());
        if keys.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(keys)
}

#[cfg(test)]
mod by_volume_test;
