//! Delays the deletes of the blobs that a process has found at its start (docs/internals/tiers.md). The process may run on
//! an exact snapshot of a cluster that is stopped, and nothing tells that from a restart.
//!
//! Invariant: such a blob is deleted only after the process has run for the delay, an admin has claimed the tier, or a
//! note on the remote says that the blob has been an orphan for the delay.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::remote_blobs::{CALLS_MAX, TierStore};
use super::retry::with_retries;
use crate::id::BlobId;
use crate::remote::{PutOptions, RemoteBody, RemoteResult};

/// The delay of one tier at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delay {
    /// Blobs that were created before this time wait. It is 0 if none does.
    pub created_before_ms: u64,
    pub length_ms: u64,
    pub earliest_ms: u64,
    pub latest_ms: u64,
}

impl Delay {
    pub fn applies_to(&self, blob: BlobId) -> bool {
        blob.created_ms() < self.created_before_ms
    }

    pub fn has_passed(&self, notes: &[u64]) -> bool {
        notes.iter().any(|noted_ms| noted_ms.saturating_add(self.length_ms) <= self.earliest_ms)
    }

    /// A note from a clock that was far ahead does not count.
    pub fn has_begun(&self, notes: &[u64]) -> bool {
        notes.iter().any(|noted_ms| *noted_ms <= self.latest_ms.saturating_add(self.length_ms))
    }
}

/// What the directory of a tier has of one blob.
#[derive(Debug, Default)]
pub(super) struct Listed {
    pub is_present: bool,
    /// The times at which scans have found the blob to be an orphan.
    pub notes: Vec<u64>,
}

impl TierStore {
    /// The key of a note sorts directly after that of its blob.
    pub fn note_key(&self, blob: BlobId, noted_ms: u64) -> String {
        format!("{}.{noted_ms}", self.key(blob))
    }

    /// Adds a key of the directory to `listed`. Returns `false` if this tier cannot have written it.
    pub fn add_listed(&self, key: &str, listed: &mut BTreeMap<BlobId, Listed>) -> bool {
        if let Some(blob) = self.blob(key) {
            listed.entry(blob).or_default().is_present = true;
            return true;
        }
        let Some((blob, noted_ms)) = self.note(key) else { return false };
        listed.entry(blob).or_default().notes.push(noted_ms);
        true
    }

    fn note(&self, key: &str) -> Option<(BlobId, u64)> {
        let (blob_key, time) = key.rsplit_once('.')?;
        let blob = self.blob(blob_key)?;
        let noted_ms = time.parse().ok()?;
        (self.note_key(blob, noted_ms) == key).then_some((blob, noted_ms))
    }

    pub async fn put_notes(&self, blobs: &[BlobId], noted_ms: u64) -> RemoteResult<()> {
        let puts: Vec<_> = blobs.iter().map(|blob| self.put_empty(self.note_key(*blob, noted_ms))).collect();
        stream::iter(puts).buffer_unordered(CALLS_MAX).try_collect().await
    }

    pub async fn put_empty(&self, key: String) -> RemoteResult<()> {
        let options = PutOptions::default();
        with_retries(|| self.store.put(&key, &options, RemoteBody::from_bytes(Bytes::new()))).await.map(drop)
    }
}
