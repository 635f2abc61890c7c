//! Data path: writes the bytes of objects to their replicas and reads them back (docs/internals/volumes.md). It splits
//! bodies into chunks, verifies reads, and frees blobs that no record refers to. The storage engine knows where a chunk
//! is on disk, and `metadata` which blob a version refers to.

mod blob_changes;
mod chunk_message;
mod compression;
mod counters;
mod disks;
pub(crate) mod encryption;
pub mod erasure;
mod external;
mod fallback;
mod garbage;
mod group_state;
mod node;
mod pre_volume;
mod read;
mod remote_chunks;
mod repair;
mod replica_map;
mod tiers;
mod write;

#[cfg(test)]
mod simulation_test;
#[cfg(test)]
pub(crate) mod testing;

use std::ops::Range;
use std::sync::Arc;

use compression::CompressedBody;
use encryption::{BodyDecryptor, Encryption};
use futures::TryStreamExt;
use garbage::FreedQueue;
use onggi_storage_engine::env::Environment;
use onggi_types::layout::Code;
use read::ReadBudget;
use read::readers::Readers;
use read::replica_reads::ReplicaReads;
use read::{Piece, PieceStream};
use repair::holdings::Holdings;
use tiers::{RemoteBlobs, TierSweeper};
use write::Destination;
use write::open_blobs::OpenBlobs;

use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, OwnerKey};
use crate::metadata::backup::ReferencedBlob;
use crate::metadata::object::{Compression, Content};
use crate::metadata::segments::stored_bytes;
use crate::metadata::tier::TierId;

pub use blob_changes::BlobLayout;
pub use blob_changes::{BlobChanges, BlobQueues};
pub use compression::CompressionMode;
pub use counters::{RepairStatus, ReplicationStatus};
pub use disks::conditions::{Condition, Conditions, Device};
pub use disks::free_space::{DiskSpace, DiskSpaces, Incoming};
pub use disks::latency::LatencyMonitor;
pub use disks::volume_sizes::VolumeSizes;
pub use encryption::{DataKey, EncryptionOptions};
pub use external::{ExternalFault, ExternalSource, ExternalSourceHandle, ExternalStream, ReadPurpose};
pub use fallback::with_fallback;
pub use garbage::{SweepOptions, SweepStatus};
pub use group_state::{GroupState, GroupStates};
pub use node::{DataNode, DataNodeOptions};
pub use pre_volume::backfills::Backfills;
pub use pre_volume::backfills::{FillReport, GroupFill, ask as ask_fill_report};
#[cfg(test)]
pub use pre_volume::passes::Walk;
pub use read::ContentStream;
pub use read::readers::ReadPin;
pub use repair::RepairOptions;
pub use repair::RepairRate;
pub(crate) use repair::holdings::BlobAvailability;
pub use repair::recoder::FinishRecoding;
pub use repair::volume_sync::JoinPlacement;
pub use replica_map::{Distance, FailureDomains, ReplicaMap, ReplicaMapWatch, ReplicaSet};
pub use tiers::{BlobCopy, TierContext, TierOptions, TierScan};
pub use write::BlobWriter;
pub(crate) use write::volume_choice::choose as choose_volume;

#[derive(Clone, Debug)]
pub struct DataOptions {
    pub inline_bytes_max: u32,
    pub chunk_bytes: u32,
    pub compression: CompressionMode,
    /// The smallest shard. Smaller shards would need more disk operations than copies.
    pub shard_bytes_min: u64,
    pub background_bodies_max: usize,
    pub code: Code,
    /// Encryption at rest. With `None`, bodies are stored unencrypted.
    pub encryption: Option<Encryption>,
    pub external_source: ExternalSourceHandle,
}

impl DataOptions {
    /// Returns the options for one more body while `writers` others are being written. A body holds up to three chunks
    /// in memory, so chunks get smaller as the number of bodies grows: 64 bodies hold 144 MiB, not the 768 MiB of 4 MiB
    /// chunks. They stay large enough for `data_shards`.
    fn for_concurrent_writers(&self, writers: usize, data_shards: u8) -> Self {
        let divisor = (writers / WRITERS_OF_FULL_CHUNKS_MAX + 1).next_power_of_two() as u32;
        let min_for_shards = u32::try_from(u64::from(data_shards) * self.shard_bytes_min).unwrap_or(u32::MAX);
        let min_bytes = CHUNK_BYTES_MIN.max(self.inline_bytes_max + 1).max(min_for_shards).min(self.chunk_bytes);
        Self { chunk_bytes: (self.chunk_bytes / divisor.max(1)).max(min_bytes), ..self.clone() }
    }

    /// Returns the most data shards for a body whose first chunk has this size.
    fn data_shards_max(&self, chunk_bytes: usize) -> u64 {
        (chunk_bytes as u64 / self.shard_bytes_min).min(self.code.data_shards_max().into())
    }

    /// Returns whether a body whose first chunk has this size is so small that seeks dominate the cost of reading it.
    /// Such a body is replicated on hard disks and where there are metadata disks, because each shard on a hard disk is
    /// another seek.
    fn is_seek_bound(&self, chunk_bytes: usize) -> bool {
        (chunk_bytes as u64) < (4 * self.shard_bytes_min).min(self.chunk_bytes.into())
    }
}

/// Number of concurrent bodies up to which chunks have the full size.
const WRITERS_OF_FULL_CHUNKS_MAX: usize = 4;
/// The smallest chunk size under load. With smaller chunks, the work for each chunk (a network hop, an index entry)
/// would outweigh the saved memory.
const CHUNK_BYTES_MIN: u32 = 256 * 1024;

/// Writes and reads the bodies of objects. Cheap to clone.
#[derive(Clone)]
pub struct DataClient {
    inner: Arc<DataClientParts>,
}

struct DataClientParts {
    environment: Environment,
    open_blobs: OpenBlobs,
    destination: Arc<Destination>,
    reads: ReplicaReads,
    readers: Readers,
    holdings: Holdings,
    freed_queue: FreedQueue,
    budget: ReadBudget,
    remote_blobs: RemoteBlobs,
    tier_sweeper: TierSweeper,
    sizes: VolumeSizes,
    options: DataOptions,
}

impl DataClient {
    pub(crate) fn volume_sizes(&self) -> &VolumeSizes {
        &self.inner.sizes
    }

    pub(crate) fn holdings(&self) -> &Holdings {
        &self.inner.holdings
    }

    pub(crate) fn readers(&self) -> &Readers {
        &self.inner.readers
    }

    /// Keeps the chunks of these contents while the result exists, even if they are deleted. A read does that for its own
    /// content, so this is for contents that are read later, such as the parts of an object.
    pub fn pin<'a>(&self, contents: impl IntoIterator<Item = &'a Content>) -> ReadPin {
        let chunked = contents.into_iter().filter(|content| matches!(content, Content::Blob { .. }));
        self.inner.readers.pin(chunked.filter_map(content_blob).collect())
    }

    /// Returns the encryption settings, unless this node's master key may not be the cluster's. Other nodes could then
    /// not read what this one writes.
    fn encryption(&self) -> Option<&Encryption> {
        self.inner.options.encryption.as_ref().filter(|encryption| !encryption.options.key.is_suspect())
    }

    /// Returns whether the node has the key for encrypted bodies.
    pub fn has_key(&self) -> bool {
        self.encryption().is_some()
    }

    /// Returns whether bodies may be encrypted under a master key that was replaced.
    pub fn has_earlier_keys(&self) -> bool {
        self.encryption().is_some_and(|encryption| encryption.options.key.has_earlier())
    }

    /// Returns whether every new body is to be encrypted.
    pub fn encrypts_all(&self) -> bool {
        self.inner.options.encryption.as_ref().is_some_and(|encryption| encryption.options.encrypts_all)
    }

    /// Returns a writer for one uploaded body. If it is dropped or never committed, the sweep frees its bytes.
    /// `is_encrypted` requests encryption; the node's options may also turn it on for all bodies.
    pub fn blob_writer(&self, owner: OwnerKey, is_encrypted: bool) -> BlobWriter {
        let key = self.encryption().filter(|encryption| encryption.applies(is_encrypted));
        self.writer(owner, key.map(|encryption| encryption.options.key.clone()))
    }

    /// Returns a writer for a body from another region. The body is encrypted, because it may be encrypted at its
    /// source. During an upgrade it is stored unencrypted, unless every body must be encrypted.
    pub fn replica_writer(&self, owner: OwnerKey) -> Result<BlobWriter> {
        match &self.inner.options.encryption {
            Some(encryption) if self.encrypts_all() && !encryption.applies(true) => {
                Err(Error::new(ErrorKind::Unavailable, "not all machines can read encrypted data yet"))
            }
            _ => Ok(self.blob_writer(owner, true)),
        }
    }

    /// Like `blob_writer`. The body can only be read with `read_with` and the same key. All nodes must have format level 2.
    pub fn blob_writer_with(&self, owner: OwnerKey, key: DataKey) -> BlobWriter {
        self.writer(owner, Some(key))
    }

    /// Returns a writer that stores the ciphertext of a sealed body unchanged, and always in a blob.
    pub fn sealed_writer(&self, owner: OwnerKey) -> BlobWriter {
        self.writer(owner, None).verbatim()
    }

    /// Returns a writer for a body that is never committed. It is always a blob, so it can be read without a record.
    pub fn staging_writer(&self, owner: OwnerKey) -> BlobWriter {
        self.blob_writer(owner, true).verbatim()
    }

    /// Frees the body of a `staging_writer`, even if it is being read.
    pub fn discard_staged(&self, content: &Content) {
        if let Content::Blob { blob, .. } = content {
            self.inner.freed_queue.abandon(*blob);
        }
    }

    fn writer(&self, owner: OwnerKey, key: Option<DataKey>) -> BlobWriter {
        let environment = &self.inner.environment;
        let blob = BlobId::new(owner, environment.clock.unix_ms(), environment.random.next_u64());
        let blob = if key.is_some() { blob.encrypted() } else { blob };
        let options = self
            .inner
            .options
            .for_concurrent_writers(self.inner.open_blobs.writers(), self.inner.destination.data_shards_max());
        BlobWriter::new(self.inner.destination.clone(), self.inner.open_blobs.register(blob), options, key)
            .compressing()
            .freed_if_dropped(self.inner.freed_queue.clone())
    }

    /// Returns a writer for the stored bytes of a blob of a backup. Only its volume changes.
    pub(crate) fn restoring_writer(&self, referenced: ReferencedBlob) -> Result<BlobWriter> {
        let ReferencedBlob { blob, bytes, chunk_bytes, .. } = referenced;
        BlobLayout::for_body(blob, bytes, chunk_bytes).check()?;
        let options = DataOptions { inline_bytes_max: 0, chunk_bytes, ..self.inner.options.clone() };
        let open = self.inner.open_blobs.register(blob.without_volume());
        Ok(BlobWriter::new(self.inner.destination.clone(), open, options, None).restoring(referenced))
    }

    /// Like `read`, but does not decrypt or decompress, so `range` refers to the stored bytes. `bytes` is the size of the
    /// body before encryption (`Compression::body_bytes`).
    pub(crate) fn read_stored(&self, blob: BlobId, bytes: u64, chunk_bytes: u32, range: Range<u64>) -> ContentStream {
        let content = Content::Blob { blob, chunk_bytes, compression: None, written_as: None };
        let stored = self.read_pieces(&content, stored_bytes(blob, bytes), range);
        self.pin([&content]).attach_to(Box::pin(stored.map_ok(Piece::into_bytes)))
    }

    pub fn external_source(&self) -> &ExternalSourceHandle {
        &self.inner.options.external_source
    }

    /// Fails if no disk takes a new body at the moment.
    pub fn check_space(&self) -> Result<()> {
        self.inner.destination.check_space()
    }

    /// Reads and verifies `range` of `content`, which has `bytes` in total. The caller resolves `Content::Parts`
    /// through the manifest. Fails with `NotFound` if the version was replaced or deleted since its record was read:
    /// read the record again.
    pub fn read(&self, content: &Content, bytes: u64, range: Range<u64>) -> ContentStream {
        self.read_with(self.encryption().map(|encryption| &encryption.options.key), content, bytes, range)
    }

    /// Like `read`, for content that was written with this key.
    pub fn read_with(&self, key: Option<&DataKey>, content: &Content, bytes: u64, range: Range<u64>) -> ContentStream {
        if let Some(reason) = content.left_out() {
            return external::failed(ExternalFault::Unreadable(reason.to_owned()));
        }
        if content.sealed_bytes().is_some() {
            return read::failed(ErrorKind::Internal, "a sealed body can only be read with its seal".to_owned());
        }
        if let Some(body) = content.external()
            && range.end <= bytes
        {
            return self.external_source().read(body, range, ReadPurpose::Serve);
        }
        let pin = self.pin([content]);
        if pin.is_late() {
            return read::failed(ErrorKind::NotFound, "the content was deleted".to_owned());
        }
        pin.attach_to(match *content {
            Content::Blob { compression: Some(compression), .. } if !range.is_empty() && range.end <= bytes => {
                self.compressed_body(key, content, compression, bytes).read(range, self.inner.budget.clone())
            }
            _ => self.read_body(key, content, bytes, range),
        })
    }

    /// Reads and verifies `range` of the ciphertext of a sealed body.
    pub fn read_sealed(&self, content: &Content, range: Range<u64>) -> ContentStream {
        match content.ciphertext() {
            Some((ciphertext, bytes)) => self.read_with(None, &ciphertext, bytes, range),
            None => read::failed(ErrorKind::Corrupt, "a version with a seal has a body that is not sealed".to_owned()),
        }
    }

    fn compressed_body(
        &self,
        key: Option<&DataKey>,
        content: &Content,
        compression: Compression,
        plain_bytes: u64,
    ) -> CompressedBody {
        let client = self.clone();
        let key = key.cloned();
        let content = content.clone();
        CompressedBody::new(compression, plain_bytes, move |range| {
            client.read_body(key.as_ref(), &content, compression.compressed_bytes, range)
        })
    }

    /// Reads and decrypts `range` of a body that has `bytes` before encryption. It does not decompress.
    fn read_body(&self, key: Option<&DataKey>, content: &Content, bytes: u64, range: Range<u64>) -> ContentStream {
        let is_valid = !range.is_empty() && range.end <= bytes;
        let Some(blob) = content_blob(content).filter(|blob| blob.is_encrypted() && is_valid) else {
            return Box::pin(self.read_pieces(content, bytes, range).map_ok(Piece::into_bytes));
        };
        let key_blob = match content {
            Content::Inline { written_as, .. } => written_as.unwrap_or(blob),
            Content::Blob { written_as: Some(written_as), .. } => *written_as,
            _ => blob.without_volume(),
        };
        let Some(decryptor) = key.map(|key| BodyDecryptor::new(key, key_blob, bytes, range)) else {
            return read::failed(ErrorKind::Internal, "this machine has no key for encrypted data".to_owned());
        };
        let stored = self.read_pieces(content, stored_bytes(blob, bytes), decryptor.stored_range());
        decryptor.decrypt_stream(stored)
    }

    /// Reads `range` of the stored bytes of `content`, of which there are `bytes`, from the disks or from a remote tier.
    fn read_pieces(&self, content: &Content, bytes: u64, range: Range<u64>) -> PieceStream {
        if let Content::Blob { blob, .. } = *content
            && let Some(tier) = TierId::from_remote_blob(blob)
            && !range.is_empty()
            && range.end <= bytes
        {
            return self.inner.remote_blobs.read(tier, blob, bytes, range);
        }
        read::read(&self.inner.reads, &self.inner.budget, content, bytes, range)
    }
}

fn content_blob(content: &Content) -> Option<BlobId> {
    match content {
        Content::Inline { blob, .. } | Content::Blob { blob, .. } => Some(*blob),
        Content::Empty | Content::Parts { .. } | Content::External { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(inline_bytes_max: u32, chunk_bytes: u32) -> DataOptions {
        DataOptions {
            inline_bytes_max,
            chunk_bytes,
            compression: CompressionMode::Off,
            shard_bytes_min: 64 << 10,
            background_bodies_max: 64,
            code: Code::Auto,
            encryption: None,
            external_source: ExternalSourceHandle::default(),
        }
    }

    #[test]
    fn chunks_shrink_with_the_number_of_bodies() {
        let chunk_bytes = |writers| options(32 << 10, 4 << 20).for_concurrent_writers(writers, 0).chunk_bytes;
        let sizes = [0, 3, 4, 7, 8, 15, 16, 31, 32, 63, 64, 10_000].map(|writers| chunk_bytes(writers) >> 10);
        assert_eq!(sizes, [4096, 4096, 2048, 2048, 1024, 1024, 512, 512, 256, 256, 256, 256]);
        let held: u64 = (0..64).map(|writers| 3 * u64::from(chunk_bytes(writers))).sum();
        assert_eq!(held >> 20, 144);
        assert_eq!(options(300 << 10, 64 << 10).for_concurrent_writers(100, 0).chunk_bytes, 64 << 10);
    }

    #[test]
    fn only_a_whole_body_below_256_kib_is_worth_one_seek() {
        let is_worth = |chunk_kib: u32, first_kib: usize| options(0, chunk_kib << 10).is_seek_bound(first_kib << 10);
        assert_eq!([is_worth(4096, 128), is_worth(4096, 256), is_worth(128, 128)], [true, false, false]);
    }

    #[test]
    fn many_uploads_at_once_still_get_shards() {
        for data_shards in Code::DATA_SHARDS {
            let options = options(32 << 10, 4 << 20).for_concurrent_writers(100, data_shards);
            assert!(options.data_shards_max(options.chunk_bytes as usize) >= u64::from(data_shards));
        }
    }

    #[test]
    fn a_small_chunk_limits_the_shards() {
        let most = |chunk_kib: usize| options(0, 4 << 20).data_shards_max(chunk_kib << 10);
        assert_eq!([64, 128, 767, 768].map(most), [1, 2, 11, 12]);
    }

    #[test]
    fn the_code_of_the_operator_limits_the_shards() {
        let most = |code| DataOptions { code, ..options(0, 4 << 20) }.data_shards_max(4 << 20);
        assert_eq!([Code::Auto, Code::Copies, Code::Shards { data: 2, parity: 2 }].map(most), [12, 0, 2]);
    }
}
