//! Digests of the index entries, by which disks compare their volumes without reading the index
//! (docs/internals/volumes.md, "Comparing"). They are kept in memory. One pass over the index computes them when they
//! are first needed, and each change updates them.
//!
//! Invariant: while the change lock is free, the sums cover exactly the entries that the pass has reached. Disks of
//! different releases compare the sums, so `hash` and `digest_range` never change.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use onggi_types::error::Result;
use onggi_types::id::{BlobId, ChunkId, VolumeId, mix64};

use super::{ChunkLocation, Index, chunk_key, chunk_keys};
use crate::chunk_store::store::lock;

/// The digests of one volume, by shard number (`None` for copies) and range. A range without chunks has no entry.
pub type VolumeDigests = BTreeMap<(Option<u8>, u8), u128>;

/// The digests of some volumes at one moment.
#[derive(Debug, PartialEq, Eq)]
pub struct DiskDigests {
    /// Each volume that was asked for, even if it has no chunks.
    pub volumes: BTreeMap<VolumeId, VolumeDigests>,
    /// Whether the disk has blobs whose IDs name no volume. They are in none of the digests.
    pub has_blobs_without_volume: bool,
}

/// The payload bytes of some entries, or `None` for an entry that was removed.
type Entries = BTreeMap<ChunkId, Option<u32>>;

#[derive(Default)]
pub struct Digests {
    /// At most 256 sums for each volume and shard number of which the disk has chunks.
    sums: BTreeMap<Option<VolumeId>, VolumeDigests>,
    progress: Progress,
    /// Set while the pass reads a page: the entries ahead of the pass that have changed since that read began.
    changed_during_read: Option<Entries>,
}

/// How far the pass over the index has come.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    NotBegun,
    Through(ChunkId),
    Complete,
    /// A read or a write has failed, so it is unknown what the index contains.
    Abandoned,
}

impl Progress {
    fn has_ended(self) -> bool {
        matches!(self, Self::Complete | Self::Abandoned)
    }
}

impl Digests {
    /// Follows a change of an entry. An entry that the pass has not reached yet is left to the pass.
    pub fn replace(&mut self, chunk: ChunkId, old: Option<ChunkLocation>, new: Option<ChunkLocation>) {
        let is_covered = match self.progress {
            Progress::NotBegun | Progress::Abandoned => false,
            Progress::Through(last) => chunk <= last,
            Progress::Complete => true,
        };
        if is_covered {
            let hash_at = |location: ChunkLocation| hash(chunk, location.payload_bytes);
            self.add(chunk.blob(), new.map_or(0, hash_at).wrapping_sub(old.map_or(0, hash_at)));
        } else if let Some(changed) = &mut self.changed_during_read {
            changed.insert(chunk, new.map(|location| location.payload_bytes));
        }
    }

    /// Gives up the digests until the index is opened again.
    pub fn abandon(&mut self) {
        *self = Self { progress: Progress::Abandoned, ..Self::default() };
    }

    /// Starts to record the changes that the read of the next page may miss. Returns where that page begins.
    fn begin_page(&mut self) -> Progress {
        if !self.progress.has_ended() {
            self.changed_during_read.get_or_insert_default();
        }
        self.progress
    }

    /// Adds a page that ends with `last`, or at the end of the index if that is `None`.
    fn add_page(&mut self, mut page: Entries, last: Option<ChunkId>) {
        let changed = self.changed_during_read.take().unwrap_or_default();
        page.extend(changed.into_iter().filter(|(chunk, _)| last.is_none_or(|last| *chunk <= last)));
        for (chunk, payload_bytes) in page {
            if let Some(payload_bytes) = payload_bytes {
                self.add(chunk.blob(), hash(chunk, payload_bytes));
            }
        }
        self.progress = last.map_or(Progress::Complete, Progress::Through);
    }

    fn add(&mut self, blob: BlobId, amount: u128) {
        let key = (blob.shard_number(), digest_range(blob));
        let sums = self.sums.entry(blob.volume()).or_default();
        let sum = sums.entry(key).or_default();
        *sum = sum.wrapping_add(amount);
        if *sum == 0 {
            sums.remove(&key);
        }
        if sums.is_empty() {
            self.sums.remove(&blob.volume());
        }
    }
}

impl Index {
    /// Adds the next `limit` entries to the digests. Returns whether the pass has ended.
    ///
    /// The entries are read without the change lock, because every sync needs that lock, and a read may have to seek or
    /// to step over millions of deleted rows.
    pub fn compute_digests(&self, limit: usize) -> Result<bool> {
        let start = lock(&self.change_lock).begin_page();
        let from = match start {
            Progress::NotBegun => chunk_keys().start,
            Progress::Through(last) => [chunk_key(last), vec![0]].concat(),
            Progress::Complete | Progress::Abandoned => return Ok(true),
        };
        let mut page = Entries::new();
        let mut last = None;
        let read = self.visit(from..chunk_keys().end, &mut |chunk, location| {
            page.insert(chunk, Some(location.payload_bytes));
            if page.len() < limit {
                return ControlFlow::Continue(());
            }
            last = Some(chunk);
            ControlFlow::Break(())
        });
        let mut digests = lock(&self.change_lock);
        if let Err(error) = read {
            digests.abandon();
            return Err(error);
        }
        // Another call may have added the same page in the meantime.
        if digests.progress == start {
            digests.add_page(page, last);
        }
        Ok(digests.progress.has_ended())
    }

    /// Returns the digests of these volumes, or `None` if they might not match what `chunks_of` lists. That is also the
    /// case while an extent is missing, because its chunks still have entries.
    pub fn digests(&self, volumes: &[VolumeId]) -> Option<DiskDigests> {
        let digests = lock(&self.change_lock);
        if digests.progress != Progress::Complete || !lock(&self.missing).is_empty() {
            return None;
        }
        let copy = |volume: &VolumeId| (*volume, digests.sums.get(&Some(*volume)).cloned().unwrap_or_default());
        let volumes = volumes.iter().map(copy).collect();
        Some(DiskDigests { volumes, has_blobs_without_volume: digests.sums.contains_key(&None) })
    }
}

/// Returns the range of a blob, so that the blobs of one moment share a range. With steps of exactly one second, the blobs
/// of a daily job would crowd into few ranges.
pub fn digest_range(blob: BlobId) -> u8 {
    (blob.created_ms() / 1024 % 256) as u8
}

/// Returns a hash that is the same for every shard of a chunk. It need not be cryptographic, because the server chooses
/// the IDs.
fn hash(chunk: ChunkId, payload_bytes: u32) -> u128 {
    let whole = chunk.blob().whole().chunk(chunk.number());
    let mut bytes = [0_u8; 32];
    bytes[..ChunkId::BYTES].copy_from_slice(whole.as_bytes());
    bytes[28..].copy_from_slice(&payload_bytes.to_be_bytes());
    let (words, _) = bytes.as_chunks::<8>();
    let half = |seed: u64| words.iter().fold(mix64(seed), |state, word| mix64(state ^ u64::from_be_bytes(*word)));
    (u128::from(half(1)) << 64) | u128::from(half(2))
}

#[cfg(test)]
mod digests_test;
