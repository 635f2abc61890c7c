//! Quarantine: the list of the chunks on this disk that failed verification, for repair and for operators. The list does
//! not block reads. Every read verifies what it returns, so bytes of a damaged block never leave the store, while the
//! intact blocks of a chunk without another replica can still be saved.
//!
//! The list is saved in the index. After a start, a saved chunk is only a suspect until it is read again, because it may
//! have been repaired or freed since.
//!
//! Invariant: the saved position of a scrub is never beyond damage that the saved list lacks, unless the list is full.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use onggi_types::error::{ErrorKind, Result};
use onggi_types::format::{Decoder, Encoder, Record};
use onggi_types::id::{BlobId, ChunkId};

use crate::chunk_store::index::{Index, quarantine_key};
use crate::chunk_store::store::{Store, lock};

/// Maximum length of the list. A disk with more damage should be replaced.
const DAMAGED_CHUNKS_MAX: usize = 10_000;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DamagedChunk {
    pub chunk: ChunkId,
    pub reason: String,
}

#[derive(Default)]
pub struct Quarantine {
    lists: Mutex<Lists>,
    /// What the index has. Locked during a write, so that an older list cannot overwrite a newer one.
    saved: Mutex<SavedChunks>,
}

#[derive(Default)]
struct Lists {
    /// Each chunk with the reason.
    damaged: BTreeMap<ChunkId, String>,
    suspects: BTreeSet<ChunkId>,
}

#[derive(Default, PartialEq)]
struct SavedChunks(BTreeSet<ChunkId>);

impl Quarantine {
    pub fn load(index: &Index) -> Result<Self> {
        let stored = index.get_raw(&quarantine_key())?;
        let saved = stored.map(|bytes| SavedChunks::from_bytes(&bytes)).transpose()?.unwrap_or_default();
        let lists = Lists { damaged: BTreeMap::new(), suspects: saved.0.clone() };
        Ok(Self { lists: Mutex::new(lists), saved: Mutex::new(saved) })
    }

    /// Writes the list to the index if it has changed, without a flush. Blocks.
    pub fn save(&self, index: &Index) -> Result<()> {
        let mut saved = lock(&self.saved);
        let current = {
            let lists = lock(&self.lists);
            SavedChunks(lists.damaged.keys().chain(&lists.suspects).copied().take(DAMAGED_CHUNKS_MAX).collect())
        };
        if current != *saved {
            index.put_raw(quarantine_key(), current.to_bytes())?;
            *saved = current;
        }
        Ok(())
    }

    pub fn add(&self, chunk: ChunkId, reason: String) {
        let damaged = &mut lock(&self.lists).damaged;
        if damaged.contains_key(&chunk) || damaged.len() >= DAMAGED_CHUNKS_MAX {
            return;
        }
        tracing::error!(?chunk, reason, "damaged chunk");
        damaged.insert(chunk, reason);
    }

    /// Called when a new copy was written, or the chunk turned out to be intact.
    pub fn remove(&self, chunk: ChunkId) {
        lock(&self.lists).damaged.remove(&chunk);
    }

    pub fn remove_blob(&self, blob: BlobId) {
        lock(&self.lists).damaged.extract_if(blob.chunk(0)..=blob.chunk(u32::MAX), |_, _| true).for_each(drop);
    }

    pub fn list(&self) -> Vec<DamagedChunk> {
        let lists = lock(&self.lists);
        lists.damaged.iter().map(|(chunk, reason)| DamagedChunk { chunk: *chunk, reason: reason.clone() }).collect()
    }

    pub fn suspects(&self) -> Vec<ChunkId> {
        lock(&self.lists).suspects.iter().copied().collect()
    }
}

impl Store {
    /// Reads a suspect, which puts it on the list again if it is still damaged. Returns its size. Blocks.
    pub fn verify_suspect(&self, chunk: ChunkId) -> Result<u64> {
        let bytes = self.index.durable_bytes(chunk)?.unwrap_or(0);
        match self.read_from(chunk, 0) {
            Err(error) if !matches!(error.kind, ErrorKind::Corrupt | ErrorKind::NotFound) => return Err(error),
            Ok(_) | Err(_) => {}
        }
        lock(&self.quarantine.lists).suspects.remove(&chunk);
        Ok(bytes.into())
    }
}

impl Record for SavedChunks {
    const NAME: &'static str = "list of damaged chunks";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        encoder.varint(self.0.len() as u64);
        for chunk in &self.0 {
            encoder.raw(chunk.as_bytes());
        }
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> Result<Self> {
        let count = decoder.varint()?;
        let chunks = (0..count).map(|_| decoder.array().map(ChunkId::from_bytes));
        Ok(Self(chunks.collect::<Result<_>>()?))
    }
}
