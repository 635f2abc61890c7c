//! The blobs in remote tiers: their keys, whether they are there, and which of them this node has found damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::{BoxFuture, ready};
use futures::stream::{self, StreamExt, TryStreamExt};
use parking_lot::Mutex;

use super::retry::with_retries;
use super::{TierContext, blocks};
use crate::data::BlobLayout;
use crate::data::garbage::references::BlobReferences;
use crate::data::replica_map::ReplicaMapWatch;
use crate::error::{Error, ErrorKind, Result};
use crate::id::BlobId;
use crate::metadata::tier::{TierId, TierRecord, TiersRecord};
use crate::remote::{ListOptions, ReadOptions, RemoteError, RemoteErrorKind, RemoteResult, RemoteStore};

/// The most damaged blobs that a node remembers.
const DAMAGED_MAX: usize = 1024;

/// The most calls at once for checking or deleting blobs.
pub(super) const CALLS_MAX: usize = 32;

/// The most versions of one key that are deleted at a time. Each repeated request may have added one.
const VERSIONS_MAX: usize = 16;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct RemoteBlobs {
    context: Arc<dyn TierContext>,
    replicas: ReplicaMapWatch,
    references: BlobReferences,
    /// The referenced blobs that a read has found missing or damaged since this node started.
    damaged: Arc<Mutex<BTreeSet<BlobId>>>,
}

/// The directory of a tier on its remote.
pub(super) struct TierStore {
    pub store: Arc<dyn RemoteStore>,
    pub directory: String,
    pub marks_directory: String,
    id: TierId,
}

impl TierStore {
    pub fn key(&self, blob: BlobId) -> String {
        format!("{}{}", self.directory, hex::encode(blob.as_bytes()))
    }

    /// Returns the blob with exactly this key, or `None` if this tier cannot have written the key.
    pub fn blob(&self, key: &str) -> Option<BlobId> {
        let mut bytes = [0; BlobId::BYTES];
        hex::decode_to_slice(key.strip_prefix(&self.directory)?, &mut bytes).ok()?;
        let blob = BlobId::from_bytes(bytes);
        let is_own = TierId::from_remote_blob(blob) == Some(self.id) && blob == blob.whole() && self.key(blob) == key;
        is_own.then_some(blob)
    }

    /// Deletes these objects with all their versions, and returns how many the remote has not refused to delete.
    pub async fn delete_all(&self, keys: &[String]) -> RemoteResult<u64> {
        if keys.is_empty() {
            return Ok(0);
        }
        let is_versioned = match with_retries(|| self.store.is_versioned()).await {
            Err(error) if error.kind == RemoteErrorKind::Denied => false,
            answer => answer?,
        };
        let deletes: Vec<_> = keys.iter().map(|key| self.delete_unless_refused(key, is_versioned)).collect();
        let deleted: Vec<bool> = stream::iter(deletes).buffer_unordered(CALLS_MAX).try_collect().await?;
        Ok(deleted.into_iter().map(u64::from).sum())
    }

    /// An object that the remote protects, as with Object Lock, must not keep the others from being deleted.
    async fn delete_unless_refused(&self, key: &str, is_versioned: bool) -> RemoteResult<bool> {
        match self.delete(key, is_versioned).await {
            Ok(()) => Ok(true),
            Err(error) if matches!(error.kind, RemoteErrorKind::Denied | RemoteErrorKind::Rejected) => {
                tracing::warn!(key, %error, "a remote tier refuses to delete an object; it is tried again later");
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    async fn delete(&self, key: &str, is_versioned: bool) -> RemoteResult<()> {
        if !is_versioned {
            return with_retries(|| self.store.delete(key, None)).await;
        }
        // A delete marker would hide the bytes from the scan, and keep them.
        let options = ReadOptions::default();
        for _ in 0..VERSIONS_MAX {
            let head = match with_retries(|| self.store.head(key, &options)).await {
                Err(error) if error.kind == RemoteErrorKind::NotFound => break,
                head => head?,
            };
            let version = head.version.as_deref().unwrap_or("null");
            with_retries(|| self.store.delete(key, Some(version))).await?;
        }
        Ok(())
    }

    async fn probe(&self) -> RemoteResult<()> {
        let options = ListOptions { prefix: self.directory.clone(), limit: Some(1), ..ListOptions::default() };
        with_retries(|| self.store.list(&options)).await.map(drop)
    }
}

impl RemoteBlobs {
    pub(in crate::data) fn new(
        context: Arc<dyn TierContext>,
        replicas: ReplicaMapWatch,
        references: BlobReferences,
    ) -> Self {
        Self { context, replicas, references, damaged: Arc::default() }
    }

    pub fn context(&self) -> &dyn TierContext {
        &*self.context
    }

    pub(super) fn known_tiers(&self) -> Arc<TiersRecord> {
        self.replicas.borrow().tiers().clone()
    }

    /// Fails with `NotFound` if the tier was removed. It had no blobs then.
    pub(super) async fn tier(&self, id: TierId) -> Result<TierRecord> {
        if let Some(tier) = self.known_tiers().by_id(id) {
            return Ok(tier.clone());
        }
        let current = self.context.current_tiers().await?;
        current.by_id(id).cloned().ok_or_else(|| Error::new(ErrorKind::NotFound, "the tier was removed"))
    }

    pub(super) async fn connect(&self, tier: &TierRecord) -> RemoteResult<TierStore> {
        let (Some(remote), Some(directory)) = (tier.remote(), tier.directory()) else {
            return Err(RemoteError::new(RemoteErrorKind::Misconfigured, "the tier has no remote"));
        };
        let marks_directory = format!("{}-marks/", directory.trim_end_matches('/'));
        Ok(TierStore { store: self.context.open_remote(remote).await?, directory, marks_directory, id: tier.id })
    }

    pub(super) async fn open(&self, id: TierId) -> Result<TierStore> {
        Ok(self.connect(&self.tier(id).await?).await?)
    }

    /// Fails unless the directory of the tier can be listed.
    pub async fn probe(&self, tier: &TierRecord) -> RemoteResult<()> {
        self.connect(tier).await?.probe().await
    }

    /// Returns the error for a blob whose object is missing or damaged. That is a loss only if the blob is referenced.
    pub(super) fn loss(&self, tier: TierId, blob: BlobId, state: &'static str) -> BoxFuture<'static, Error> {
        let blobs = self.clone();
        Box::pin(async move {
            match blobs.references.is_referenced(blob).await {
                Ok(true) => {
                    tracing::error!(tier = tier.0, ?blob, "a blob in a remote tier {state}");
                    blobs.note_damaged(blob);
                    Error::new(ErrorKind::Corrupt, format!("the data {state} in its remote tier"))
                }
                Ok(false) => Error::new(ErrorKind::NotFound, format!("a blob without a reference {state}")),
                Err(error) => error,
            }
        })
    }

    fn note_damaged(&self, blob: BlobId) {
        let mut damaged = self.damaged.lock();
        if damaged.len() < DAMAGED_MAX {
            damaged.insert(blob);
        }
    }

    /// Returns how many blobs of each tier this node has found missing or damaged. It forgets those that are deleted.
    pub async fn damaged_counts(&self) -> BTreeMap<TierId, u64> {
        let known: Vec<BlobId> = self.damaged.lock().iter().copied().collect();
        let deleted = self.references.known_unreferenced(known).await;
        let mut damaged = self.damaged.lock();
        damaged.retain(|blob| !deleted.contains(blob));
        let mut counts = BTreeMap::new();
        for tier in damaged.iter().filter_map(|blob| TierId::from_remote_blob(*blob)) {
            *counts.entry(tier).or_default() += 1;
        }
        counts
    }

    /// Returns those of these remote blobs that cannot be read now, because of their objects or their remote.
    pub async fn unreadable(&self, layouts: Vec<BlobLayout>) -> Vec<BlobId> {
        let mut by_tier = BTreeMap::<TierId, Vec<BlobLayout>>::new();
        for layout in layouts {
            if let Some(tier) = TierId::from_remote_blob(layout.blob) {
                by_tier.entry(tier).or_default().push(layout);
            }
        }
        let mut unreadable = Vec::new();
        for (id, layouts) in by_tier {
            match self.open(id).await {
                Ok(tier) if tier.probe().await.is_ok() => {
                    let checks: Vec<_> = layouts.into_iter().map(|layout| self.if_unreadable(&tier, layout)).collect();
                    let found: Vec<Option<BlobId>> = stream::iter(checks).buffered(CALLS_MAX).collect().await;
                    unreadable.extend(found.into_iter().flatten());
                }
                _ => unreadable.extend(layouts.iter().map(|layout| layout.blob)),
            }
        }
        unreadable
    }

    /// Checks the size of an object. One that was found damaged is read, because somebody may have repaired it.
    async fn if_unreadable(&self, tier: &TierStore, BlobLayout { blob, bytes, .. }: BlobLayout) -> Option<BlobId> {
        let was_damaged = self.damaged.lock().contains(&blob);
        if was_damaged {
            if self.read(tier.id, blob, bytes, 0..bytes).try_for_each(|_| ready(Ok(()))).await.is_err() {
                return Some(blob);
            }
            self.damaged.lock().remove(&blob);
            return None;
        }
        let key = tier.key(blob);
        let options = ReadOptions::default();
        match with_retries(|| tier.store.head(&key, &options)).await {
            Ok(head) if head.bytes == blocks::object_bytes(bytes) => return None,
            Err(error) if error.kind != RemoteErrorKind::NotFound => {}
            _ => self.note_damaged(blob),
        }
        Some(blob)
    }
}
