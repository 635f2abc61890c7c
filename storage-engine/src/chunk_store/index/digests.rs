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

#[derive(Default)]
pub struct Digests {
    /// At most 256 sums for each volume and shard number of which the disk has chunks.
    sums: BTreeMap<Option<VolumeId>, VolumeDigests>,
    progress: Progress,
}

/// How far the pass over the index has come.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    NotBegun,
    Through(ChunkId),
    Complete,
    /// A write has failed, so it is unknown what the index contains.
    Abandoned,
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
        }
    }

    /// Gives up the digests until the index is opened again.
    pub fn abandon(&mut self) {
        self.sums.clear();
        self.progress = Progress::Abandoned;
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
    pub fn compute_digests(&self, limit: usize) -> Result<bool> {
        let mut digests = lock(&self.change_lock);
        let from = match digests.progress {
            Progress::NotBegun => chunk_keys().start,
            Progress::Through(last) => [chunk_key(last), vec![0]].concat(),
            Progress::Complete | Progress::Abandoned => return Ok(true),
        };
        // The page is read first, so that a failed read adds nothing.
        let mut page: Vec<(ChunkId, u32)> = Vec::new();
        self.visit(from..chunk_keys().end, &mut |chunk, location| {
            page.push((chunk, location.payload_bytes));
            if page.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        for (chunk, payload_bytes) in &page {
            digests.add(chunk.blob(), hash(*chunk, *payload_bytes));
        }
        digests.progress = match page.last() {
            Some((last, _)) if page.len() >= limit => Progress::Through(*last),
            _ => Progress::Complete,
        };
        Ok(digests.progress == Progress::Complete)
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
