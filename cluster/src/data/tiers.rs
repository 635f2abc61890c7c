//! Copies blobs between the ordinary volumes and the tiers of storage classes (docs/internals/tiers.md).
//!
//! Invariants: a copy has a new id and the same stored bytes. It is returned only after it was read back. A copy in a
//! remote tier is pinned from before its first byte is sent, and is returned only if the tier took blobs after that byte
//! had arrived.

mod blocks;
mod delay;
mod download;
mod marks;
mod remote_blobs;
mod retry;
mod sweep;
mod upload;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crc32fast::Hasher;
use futures::TryStreamExt;
use futures::future::BoxFuture;

use crate::data::garbage::FreedQueue;
use crate::data::write::TierChoice;
use crate::data::{ContentStream, DataClient, ReadPin};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, NodeId, OwnerKey, VolumeId};
use crate::metadata::backup::ReferencedBlob;
use crate::metadata::object::command::NewContent;
use crate::metadata::object::{Compression, Content};
use crate::metadata::storage_class::StorageClass;
use crate::metadata::tier::dependents::Dependents;
use crate::metadata::tier::marks::TierMarksRecord;
use crate::metadata::tier::usage::TierUsageRecord;
use crate::metadata::tier::{TierChange, TierId, TierRecord, TiersRecord};
use crate::remote::{RemoteFuture, RemoteId, RemoteStore};

pub(crate) use remote_blobs::RemoteBlobs;
pub use sweep::{TierOptions, TierScan};
pub(crate) use sweep::{TierSweeper, TierSweeperParts};

/// A copy that takes longer fails. The sweep relies on that while a machine does not answer.
const COPY_TIME_MAX: Duration = Duration::from_secs(24 * 3600);

/// What the data path needs from the layers above it for tiers.
pub trait TierContext: Send + Sync + 'static {
    /// Returns the tiers with every change that was acknowledged before the call.
    fn current_tiers(&self) -> BoxFuture<'_, Result<TiersRecord>>;

    fn open_remote(&self, remote: RemoteId) -> RemoteFuture<'_, Arc<dyn RemoteStore>>;

    /// Returns what the groups count in each remote tier. It may be slightly out of date.
    fn usage(&self) -> BoxFuture<'_, Result<TierUsageRecord>>;

    /// Returns the buckets and versions in the tiers. It may be slightly out of date.
    fn dependents(&self) -> BoxFuture<'_, Result<Dependents>>;

    /// Returns the marks of a tier, with every one that was acknowledged before the call.
    fn marks(&self, tier: TierId) -> BoxFuture<'_, Result<TierMarksRecord>>;

    fn commit(&self, change: TierChange) -> BoxFuture<'_, Result<()>>;

    /// Returns whether this node makes the regular scans and marks. Two nodes at once do no harm.
    fn is_scanner(&self) -> bool;

    /// Returns this node if it is a voter of the system group.
    fn system_voter(&self) -> Option<NodeId>;

    /// Returns the latest that the current time can be.
    fn latest_ms(&self) -> u64;

    fn removed_nodes(&self) -> BTreeSet<NodeId>;
}

/// A verified copy of a blob. Keep it until the commit of `content` has returned.
pub struct BlobCopy {
    pub content: NewContent,
    _pin: ReadPin,
}

/// Frees a blob that nothing can refer to, unless it is kept.
struct Unfinished<'a> {
    queue: &'a FreedQueue,
    blob: Option<BlobId>,
}

impl Unfinished<'_> {
    fn keep(mut self) {
        self.blob = None;
    }
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        if let Some(blob) = self.blob {
            self.queue.abandon(blob);
        }
    }
}

/// A copy that is not verified yet.
struct Written<'a> {
    blob: BlobId,
    pin: ReadPin,
    unfinished: Unfinished<'a>,
    /// The checksum of the bytes that were read from the original.
    checksum: u32,
}

impl DataClient {
    /// Returns the tiers as this node knows them. The other functions for classes use these tiers, or newer ones.
    pub fn tiers(&self) -> Arc<TiersRecord> {
        self.inner.remote_blobs.known_tiers()
    }

    /// Returns whether the blobs of a class should lie on a remote.
    pub fn is_remote_class(&self, class: StorageClass) -> bool {
        self.tiers().destination(class).is_some_and(|tier| tier.remote().is_some())
    }

    /// Returns whether the content is a blob on a remote.
    pub fn is_remote(&self, content: &Content) -> bool {
        matches!(content, Content::Blob { blob, .. } if TierId::from_remote_blob(*blob).is_some())
    }

    /// Returns whether the content lies where its class says. Only blobs can lie elsewhere. A blob in a volume that this
    /// node does not know yet counts as misplaced if the class has a tier.
    pub fn is_in_place(&self, content: &Content, class: StorageClass) -> bool {
        let Content::Blob { blob, .. } = *content else { return true };
        let map = self.inner.destination.replica_map();
        map.tier_of(blob) == map.tiers().destination(class).map(|tier| tier.id)
    }

    /// Copies a blob, as it is stored, to where `class` lies, and verifies the copy. `bytes` is the plain size. Fails with
    /// `NotFound` if the blob was freed.
    pub fn copy_to_class(
        &self,
        owner: OwnerKey,
        content: &Content,
        bytes: u64,
        class: StorageClass,
    ) -> BoxFuture<'static, Result<BlobCopy>> {
        let client = self.clone();
        let content = content.clone();
        Box::pin(async move {
            let copied = tokio::time::timeout(COPY_TIME_MAX, client.copy(owner, &content, bytes, class)).await;
            copied.map_err(|_| Error::new(ErrorKind::Unavailable, "the copy of a blob has taken too long"))?
        })
    }

    /// Frees a copy whose commit was refused. If the outcome is unknown, drop the copy instead.
    pub fn discard_copy(&self, copy: BlobCopy) {
        self.discard_staged(&copy.content.content);
    }

    /// Reads all stored bytes of a blob, and fails if they are missing or damaged. Other contents pass.
    pub fn verify(&self, content: &Content, bytes: u64) -> BoxFuture<'static, Result<()>> {
        let stored = referenced_blob(content, bytes).map(|blob| self.read_whole(blob));
        Box::pin(async move {
            if let Some(stored) = stored {
                checksum(stored).await?;
            }
            Ok(())
        })
    }

    pub(crate) fn remote_blobs(&self) -> &RemoteBlobs {
        &self.inner.remote_blobs
    }

    pub(crate) fn tier_sweeper(&self) -> &TierSweeper {
        &self.inner.tier_sweeper
    }

    fn read_whole(&self, blob: ReferencedBlob) -> ContentStream {
        self.read_stored(blob.blob, blob.bytes, blob.chunk_bytes, 0..blob.stored_bytes())
    }

    async fn copy(&self, owner: OwnerKey, content: &Content, bytes: u64, class: StorageClass) -> Result<BlobCopy> {
        let (Some(source), &Content::Blob { compression, written_as, .. }) = (referenced_blob(content, bytes), content)
        else {
            return Err(Error::new(ErrorKind::Internal, "only a blob can be copied to a tier"));
        };
        let source_pin = self.pin([content]);
        if source_pin.is_late() {
            return Err(Error::new(ErrorKind::NotFound, "the content was deleted"));
        }
        let environment = &self.inner.environment;
        let fresh = BlobId::new(owner, environment.clock.unix_ms(), 0);
        let fresh = if source.blob.is_encrypted() { fresh.encrypted() } else { fresh };
        let chunk_bytes = self.inner.options.chunk_bytes;
        let copy = ReferencedBlob { blob: self.inner.destination.blob_in(VolumeId(0), fresh), chunk_bytes, ..source };

        let tiers = self.tiers();
        let tier = tiers.destination(class);
        let Written { blob, pin, unfinished, checksum: expected } = match tier {
            Some(tier) if tier.remote().is_some() => self.write_to_remote(source, copy.blob, tier).await?,
            _ => self.write_to_disks(source, copy, tier.map(|tier| tier.id)).await?,
        };
        let read_back = checksum(self.read_whole(ReferencedBlob { blob, ..copy })).await;
        let found = read_back.map_err(|error| Error::caused_by(ErrorKind::Unavailable, "read a copy back", error))?;
        if found != expected {
            return Err(Error::new(ErrorKind::Unavailable, "the copy of a blob has other bytes than its original"));
        }
        self.check_destination(blob, class, tier.map(|tier| tier.id)).await?;
        unfinished.keep();

        let written_as = blob.is_encrypted().then(|| written_as.unwrap_or(source.blob.without_volume()));
        let content = Content::Blob { blob, chunk_bytes, compression, written_as };
        Ok(BlobCopy { content: NewContent { bytes, content, ..NewContent::empty() }, _pin: pin })
    }

    async fn write_to_remote(&self, source: ReferencedBlob, copy: BlobId, tier: &TierRecord) -> Result<Written<'_>> {
        let blob = copy.moved_to(tier.id.remote_volume());
        let store = self.inner.remote_blobs.open(tier.id).await?;
        let pin = self.inner.readers.pin(vec![blob]);
        let unfinished = Unfinished { queue: &self.inner.freed_queue, blob: Some(blob) };
        let read = |range| self.read_stored(source.blob, source.bytes, source.chunk_bytes, range);
        let checksum = upload::upload(&store, blob, source.stored_bytes(), &read).await?;
        Ok(Written { blob, pin, unfinished, checksum })
    }

    async fn write_to_disks(
        &self,
        source: ReferencedBlob,
        copy: ReferencedBlob,
        tier: Option<TierId>,
    ) -> Result<Written<'_>> {
        let queue = &self.inner.freed_queue;
        let choice = tier.map(|tier| TierChoice { tier, is_required: true });
        let mut writer = self.restoring_writer(copy)?.in_tier(choice).freed_if_dropped(queue.clone());
        let mut hasher = Hasher::new();
        let mut pieces = self.read_whole(source);
        while let Some(piece) = pieces.try_next().await? {
            hasher.update(&piece);
            // A piece holds a permit of the readers, which must not wait in a chunk that is being filled.
            writer.push(bytes::Bytes::copy_from_slice(&piece)).await?;
        }
        let Content::Blob { blob, .. } = writer.finish().await?.content else {
            return Err(Error::new(ErrorKind::Internal, "the copy of a blob is no blob"));
        };
        let pin = self.inner.readers.pin(vec![blob]);
        Ok(Written { blob, pin, unfinished: Unfinished { queue, blob: Some(blob) }, checksum: hasher.finalize() })
    }

    /// Fails if a copy has left its tier because a disk failed, or if its remote tier has stopped taking blobs.
    async fn check_destination(&self, copy: BlobId, class: StorageClass, tier: Option<TierId>) -> Result<()> {
        let found = match TierId::from_remote_blob(copy) {
            Some(_) => self.inner.remote_blobs.context().current_tiers().await?.destination(class).map(|tier| tier.id),
            None => self.inner.destination.replica_map().tier_of(copy),
        };
        if found == tier {
            Ok(())
        } else {
            Err(Error::new(ErrorKind::Unavailable, format!("the tier of {class} has changed during a copy")))
        }
    }
}

fn referenced_blob(content: &Content, plain_bytes: u64) -> Option<ReferencedBlob> {
    let Content::Blob { blob, chunk_bytes, compression, .. } = *content else { return None };
    Some(ReferencedBlob { blob, bytes: Compression::body_bytes(compression, plain_bytes), plain_bytes, chunk_bytes })
}

async fn checksum(mut pieces: ContentStream) -> Result<u32> {
    let mut hasher = Hasher::new();
    while let Some(piece) = pieces.try_next().await? {
        hasher.update(&piece);
    }
    Ok(hasher.finalize())
}
