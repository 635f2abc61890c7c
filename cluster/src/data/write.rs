//! Writes one uploaded body to its replicas. This module has the body compressed and encrypted and divides it into
//! chunks, or keeps it inline if it is small enough for the command itself. `destination` chooses the volume.
//! `replicated_blob` sends the chunks, and decides which replicas to wait for.
//!
//! Invariant: the content that `finish` returns is durable, or contains the bytes itself.

mod destination;
#[cfg(test)]
mod first_release;
pub(crate) mod inbound;
mod local_blob;
pub(crate) mod open_blobs;
mod quorum;
mod relocation;
mod replica;
mod replicated_blob;
pub(crate) mod volume_choice;
pub(crate) mod write_rates;

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::data::DataOptions;
use crate::data::blob_changes::BlobLayout;
use crate::data::compression::Compressor;
use crate::data::encryption::{BodyEncryptor, DataKey};
use crate::data::garbage::FreedQueue;
use crate::data::replica_map::ReplicaSet;
use crate::data::write::local_blob::LocalBlob;
use crate::data::write::open_blobs::OpenBlob;
use crate::data::write::relocation::Backlog;
use crate::data::write::replicated_blob::{ReplicaWaitOutcome, ReplicatedBlob};
use crate::error::{Error, ErrorKind, Result};
use crate::id::BlobId;
use crate::metadata::backup::ReferencedBlob;
use crate::metadata::object::Compression;
use crate::metadata::object::command::NewContent;
use crate::metadata::storage_class::StorageClass;
use crate::metadata::tier::{TierId, TierLocation};

pub use destination::{Destination, DestinationParts};

/// The most chunks of one body in flight to one replica: one is written while the next one fills, and a second one
/// keeps a slow write from blocking the socket. With the chunk that fills, a body holds at most three chunks in memory.
const APPENDS_IN_FLIGHT_MAX: usize = 2;

/// The largest size to which the code of a tier raises the chunks of a body.
const CHUNK_BYTES_FOR_CODE_MAX: u32 = 1 << 20;

/// Chunk numbers are u32. The largest body has far fewer chunks, so this only protects the arithmetic.
const CHUNKS_MAX: u32 = u32::MAX;

pub struct BlobWriter {
    destination: Arc<Destination>,
    blob: OpenBlob,
    options: DataOptions,
    /// Compresses the body. With `None`, it is stored uncompressed.
    compressor: Option<Compressor>,
    /// How the body was compressed, once the compressor has finished.
    compression: Option<Compression>,
    /// Encrypts the body. With `None`, it is stored unencrypted.
    encryptor: Option<BodyEncryptor>,
    /// The chunk that is being filled.
    pending: Vec<Bytes>,
    pending_bytes: usize,
    /// Plain size of the body so far.
    bytes: u64,
    next_chunk: u32,
    /// The stored size of the chunks that were sent.
    sent_bytes: u64,
    /// Where the chunks are written. `None` while the body may still be stored inline.
    target: Option<WriteTarget>,
    /// What is left to copy after a move to another volume.
    backlog: Option<Box<Backlog>>,
    /// The blob of a backup, if its stored bytes are written.
    restored: Option<ReferencedBlob>,
    /// The queue that frees the blob if the writer is dropped with chunks that no commit can reference. A restore has
    /// none, because its next attempt writes the same ID.
    free_on_drop: Option<FreedQueue>,
    tier: Option<TierChoice>,
}

/// The local tier in which a body is written.
#[derive(Clone, Copy)]
pub(super) struct TierChoice {
    pub tier: TierId,
    /// Whether the body fails if the tier cannot take it. Otherwise it then goes to an ordinary volume.
    pub is_required: bool,
}

impl Drop for BlobWriter {
    fn drop(&mut self) {
        if let Some(queue) = self.free_on_drop.take()
            && self.next_chunk > 0
        {
            queue.abandon(self.blob.id());
        }
    }
}

enum WriteTarget {
    Local(LocalBlob),
    Replicated(Box<ReplicatedBlob>),
}

impl BlobWriter {
    pub(super) fn new(
        destination: Arc<Destination>,
        blob: OpenBlob,
        options: DataOptions,
        key: Option<DataKey>,
    ) -> Self {
        Self {
            destination,
            blob,
            options,
            compressor: None,
            compression: None,
            encryptor: key.map(BodyEncryptor::new),
            pending: Vec::new(),
            pending_bytes: 0,
            bytes: 0,
            next_chunk: 0,
            sent_bytes: 0,
            target: None,
            backlog: None,
            restored: None,
            free_on_drop: None,
            tier: None,
        }
    }

    /// Compresses the body, if the options ask for that and every machine can read it.
    pub(super) fn compressing(mut self) -> Self {
        if self.options.compression.applies(self.encryptor.is_some(), self.destination.level.current()) {
            self.compressor = Some(Compressor::new());
        }
        self
    }

    /// Stores the body in a blob and without compression, however small it is.
    pub(super) fn verbatim(mut self) -> Self {
        self.compressor = None;
        self.options.inline_bytes_max = 0;
        self
    }

    pub(super) fn restoring(mut self, referenced: ReferencedBlob) -> Self {
        self.restored = Some(referenced);
        self
    }

    /// Writes the body to the volumes of the class, if its tier is a local one and can take the body. Call it before
    /// `push`.
    pub fn in_class(mut self, class: StorageClass) -> Self {
        if class == StorageClass::Standard {
            return self;
        }
        let map = self.destination.replica_map();
        let Some(tier) = map.tiers().destination(class) else { return self };
        let TierLocation::Local { data_shards, .. } = tier.location else { return self };
        // Chunks shrink under load, and must stay large enough for the code.
        let for_code = (u64::from(data_shards) * self.options.shard_bytes_min).min(CHUNK_BYTES_FOR_CODE_MAX.into());
        self.options.chunk_bytes = self.options.chunk_bytes.max(for_code as u32);
        self.in_tier(Some(TierChoice { tier: tier.id, is_required: false }))
    }

    pub(super) fn in_tier(mut self, tier: Option<TierChoice>) -> Self {
        self.tier = tier;
        self
    }

    pub(super) fn freed_if_dropped(mut self, queue: FreedQueue) -> Self {
        self.free_on_drop = Some(queue);
        self
    }

    /// Returns the most memory that the chunks of this body, their parity and its compression take at once.
    pub fn buffer_bytes_max(&self) -> u64 {
        let parity = APPENDS_IN_FLIGHT_MAX * self.destination.parity_chunks_max();
        let chunks = (1 + APPENDS_IN_FLIGHT_MAX + parity) as u64 * u64::from(self.options.chunk_bytes);
        chunks + if self.compressor.is_some() { Compressor::BUFFER_BYTES_MAX } else { 0 }
    }

    /// Appends bytes to the body. Waits while too many of its chunks are in flight. The writer cannot be used after an
    /// error.
    pub async fn push(&mut self, bytes: Bytes) -> Result<()> {
        if self.is_copy_due() {
            self.copy_backlog(relocation::COPY_TIME_SLICE).await?;
        }
        let chunk_bytes = self.options.chunk_bytes as usize;
        self.bytes += bytes.len() as u64;
        if !self.may_stay_inline() && self.target.is_none() {
            if !self.destination.has_first_volumes() {
                // The future is boxed, because it is rare, and would enlarge that of every upload.
                Box::pin(self.destination.wait_for_first_volumes()).await?;
            }
            // A body that cannot be stored is refused at its first bytes. Where there are volumes with shards, the
            // choice of volume has to wait, because it also depends on the length of the body.
            if self.destination.data_shards_max() > 0 || self.tier.is_some() {
                self.destination.check_space()?;
            } else {
                self.begin(0)?;
            }
        }
        // The volume is chosen by the plain size, so a body does not get copies instead of shards because it shrinks.
        if self.bytes >= chunk_bytes as u64 {
            self.begin(chunk_bytes)?;
        }
        match (&mut self.compressor, &mut self.encryptor) {
            (Some(compressor), _) => compressor.add(bytes),
            (None, Some(encryptor)) => encryptor.add(bytes),
            (None, None) => return self.store(bytes).await,
        }
        // The bytes wait for as long as the body may stay inline, where it is not compressed.
        if !self.may_stay_inline() {
            self.store_ready(false).await?;
            self.keep_alive_if_due();
        }
        Ok(())
    }

    /// Keeps the holders from sweeping the chunks of a body that still arrives, but shrinks too much to fill the next one.
    fn keep_alive_if_due(&mut self) {
        if let Some(WriteTarget::Replicated(target)) = &self.target
            && self.compressor.is_some()
            && target.has_sent()
            && self.blob.is_renewal_due()
        {
            let chunk_bytes = self.options.chunk_bytes;
            target.keep_alive(BlobLayout { blob: self.blob.id(), bytes: self.sent_bytes, chunk_bytes });
            self.blob.note_renewed();
        }
    }

    /// Compresses, encrypts and stores as much as possible. The volume of a body that has ended must be chosen.
    async fn store_ready(&mut self, has_ended: bool) -> Result<()> {
        // The key depends on the ID of the blob, and that on the size of the first chunk.
        let has_final_id = has_ended || self.bytes >= u64::from(self.options.chunk_bytes);
        loop {
            let has_all_input = has_ended && self.compressor.is_none();
            while has_final_id && let Some(segment) = self.next_segment(has_all_input)? {
                self.store(segment).await?;
            }
            let Some(pieces) = self.next_compressed(has_ended) else { return Ok(()) };
            for piece in pieces {
                match &mut self.encryptor {
                    Some(encryptor) => encryptor.add(piece),
                    None => self.store(piece).await?,
                }
            }
            // Yield now and then: a body that shrinks a lot rarely waits for a chunk, so other tasks would starve.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Returns the result of the next step of the compressor, and removes the compressor with its last step.
    fn next_compressed(&mut self, has_ended: bool) -> Option<Vec<Bytes>> {
        let pieces = self.compressor.as_mut()?.next(has_ended);
        if pieces.is_some() || !has_ended {
            return pieces;
        }
        let (rest, compression) = self.compressor.take()?.finish();
        self.compression = compression;
        Some(rest)
    }

    /// Passes on the bytes that have waited in the compressor as they are. They must be less than a chunk.
    fn skip_compression(&mut self) {
        let (pieces, _) = self.compressor.take().map(Compressor::finish).unwrap_or_default();
        for piece in pieces {
            match &mut self.encryptor {
                Some(encryptor) => encryptor.add(piece),
                None => self.buffer_piece(piece),
            }
        }
    }

    fn next_segment(&mut self, has_ended: bool) -> Result<Option<Bytes>> {
        let Some(encryptor) = &mut self.encryptor else { return Ok(None) };
        encryptor.next(if self.target.is_some() { self.blob.id().without_volume() } else { self.blob.id() }, has_ended)
    }

    async fn store(&mut self, mut rest: Bytes) -> Result<()> {
        let chunk_bytes = self.options.chunk_bytes as usize;
        while self.pending_bytes + rest.len() >= chunk_bytes {
            let piece = rest.split_to(chunk_bytes - self.pending_bytes);
            self.buffer_piece(piece);
            self.append_pending().await?;
        }
        self.buffer_piece(rest);
        Ok(())
    }

    /// Ends the body. When this returns, the body is durable, or inline in the content. Commit it immediately, because
    /// the grace period of the sweep has started.
    pub async fn finish(mut self) -> Result<NewContent> {
        if let Some(restored) = self.restored {
            if self.bytes != restored.stored_bytes() {
                return Err(Error::new(ErrorKind::Conflict, "the blob has another size than its record says"));
            }
            self.bytes = restored.bytes;
        }
        if self.bytes == 0 {
            return Ok(NewContent::empty());
        }
        if self.may_stay_inline() {
            self.skip_compression();
        }
        if self.may_stay_inline() && !self.begin_small()? {
            while let Some(segment) = self.next_segment(true)? {
                self.buffer_piece(segment);
            }
            let payload = join(std::mem::take(&mut self.pending), self.pending_bytes);
            return Ok(NewContent { bytes: self.bytes, ..NewContent::inline(self.blob.id(), payload) });
        }
        let chunk_bytes = self.options.chunk_bytes;
        let plain_bytes = self.restored.map_or(self.bytes, |restored| restored.plain_bytes);
        self.begin(plain_bytes.min(chunk_bytes.into()) as usize)?;
        self.store_ready(true).await?;
        let body_bytes = Compression::body_bytes(self.compression, self.bytes);
        if self.pending_bytes > 0 {
            self.append_pending().await?;
        }
        loop {
            if self.backlog.is_some() {
                self.copy_backlog(Duration::MAX).await?;
            }
            let Some(WriteTarget::Replicated(target)) = &mut self.target else { break };
            let outcome = target.sync(BlobLayout::for_body(self.blob.id(), body_bytes, chunk_bytes)).await?;
            let ReplicaWaitOutcome::Move(other) = outcome else { break };
            self.relocate(other).await?;
        }
        let blob = self.blob.id();
        let layout = BlobLayout::for_body(blob, body_bytes, chunk_bytes);
        match self.target.take() {
            Some(WriteTarget::Local(target)) => {
                target.finish().await?;
                // The volume may have got other disks during the upload, which have listed this one without the body.
                let set = self.destination.replicas.borrow().set_for_blob(blob);
                let members = set.iter().flat_map(|set| set.members());
                for other in members.filter(|member| member.node != self.destination.node) {
                    self.destination.conditions.note_missed_write(other.node);
                }
            }
            Some(WriteTarget::Replicated(target)) => target.finish(layout),
            None => return Err(Error::new(ErrorKind::Internal, "the body has no destination")),
        }
        // Other replicas have checked this themselves, after their sync.
        if let Ok(set) = self.destination.replicas.borrow().set_for_blob(blob) {
            set.check_unsealed()?;
        }
        self.free_on_drop = None;
        Ok(NewContent::in_volume(blob, self.bytes, chunk_bytes).with_compression(self.compression))
    }

    fn may_stay_inline(&self) -> bool {
        self.bytes <= u64::from(self.options.inline_bytes_max)
    }

    /// Opens a volume for a small body if it should not be stored inline, and returns whether it did.
    fn begin_small(&mut self) -> Result<bool> {
        let Some(set) = self.destination.place_small(self.blob.id().owner()) else { return Ok(false) };
        let blob = self.destination.blob_in(set.volume()?, self.blob.id());
        self.open_target(blob, set)?;
        Ok(true)
    }

    /// Chooses the replicas and starts writing to them, unless that has happened already. The ID of the blob then
    /// contains its volume.
    fn begin(&mut self, first_chunk_bytes: usize) -> Result<&mut WriteTarget> {
        if self.target.is_none() {
            let shards_max = self.options.data_shards_max(first_chunk_bytes);
            let set = if let Some(set) = self.place_in_tier(first_chunk_bytes)? {
                set
            } else if self.options.is_seek_bound(first_chunk_bytes) {
                self.destination.place_for_one_seek(shards_max)?
            } else {
                self.destination.place(shards_max)?
            };
            let blob = match self.restored {
                None => self.destination.blob_in(set.volume()?, self.blob.id()),
                Some(_) => self.blob.id().moved_to(set.volume()?),
            };
            self.open_target(blob, set)?;
        }
        self.target.as_mut().ok_or_else(|| Error::new(ErrorKind::Internal, "the body has no destination"))
    }

    fn place_in_tier(&self, first_chunk_bytes: usize) -> Result<Option<Arc<ReplicaSet>>> {
        let Some(TierChoice { tier, is_required }) = self.tier else { return Ok(None) };
        let placed = self.destination.place_in_tier(tier, first_chunk_bytes as u64 / self.options.shard_bytes_min);
        if is_required { placed.map(Some) } else { Ok(placed.ok()) }
    }

    fn open_target(&mut self, blob: BlobId, set: Arc<ReplicaSet>) -> Result<()> {
        if blob != self.blob.id() {
            self.blob.replace(blob);
        }
        self.target = Some(match self.destination.local_store_if_sole_member(&set) {
            Some(chunks) => WriteTarget::Local(LocalBlob::new(chunks)),
            None => WriteTarget::Replicated(Box::new(ReplicatedBlob::begin(self.destination.clone(), set)?)),
        });
        Ok(())
    }

    fn buffer_piece(&mut self, piece: Bytes) {
        if !piece.is_empty() {
            self.pending_bytes += piece.len();
            self.pending.push(piece);
        }
    }

    async fn append_pending(&mut self) -> Result<()> {
        if self.next_chunk == CHUNKS_MAX {
            return Err(Error::new(ErrorKind::Internal, "the body has too many chunks"));
        }
        let number = self.next_chunk;
        let bytes = std::mem::take(&mut self.pending_bytes);
        self.next_chunk += 1;
        let payload = std::mem::take(&mut self.pending);
        self.begin(bytes)?;
        while let Some(WriteTarget::Replicated(target)) = &mut self.target {
            let outcome = target.wait_for_capacity().await?;
            let ReplicaWaitOutcome::Move(other) = outcome else { break };
            self.relocate(other).await?;
        }
        let chunk = self.blob.id().chunk(number);
        self.sent_bytes += bytes as u64;
        self.blob.note_renewed();
        match self.begin(bytes)? {
            WriteTarget::Local(target) => target.append(chunk, payload).await,
            WriteTarget::Replicated(target) => {
                target.append(chunk, payload);
                Ok(())
            }
        }
    }
}

fn join(mut pieces: Vec<Bytes>, bytes: usize) -> Bytes {
    if pieces.len() == 1 {
        return pieces.remove(0);
    }
    let mut joined = BytesMut::with_capacity(bytes);
    pieces.iter().for_each(|piece| joined.extend_from_slice(piece));
    joined.freeze()
}

#[cfg(test)]
mod compressed_test;

#[cfg(test)]
mod writer_test;
