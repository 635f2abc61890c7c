//! Writes one uploaded body to its replicas. This module divides the body into chunks, or keeps it inline if it is
//! small enough for the command itself. `replicated_blob` sends the chunks, and decides which replicas to wait for.
//!
//! Invariant: the content that `finish` returns is durable, or contains the bytes itself.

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
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use onggi_storage_engine::chunk_store::ChunkStore;
use onggi_storage_engine::env::Random;
use onggi_types::layout::Code;
use tokio::sync::Semaphore;

use crate::data::DataOptions;
use crate::data::blob_changes::BlobLayout;
use crate::data::counters::Counters;
use crate::data::disks::conditions::Conditions;
use crate::data::disks::free_space::{DiskSpace, DiskSpaces};
use crate::data::encryption::{BodyEncryptor, DataKey};
use crate::data::garbage::FreedQueue;
use crate::data::read::replica_reads::ReplicaReads;
use crate::data::remote_chunks::RemoteChunks;
use crate::data::repair::RepairQueue;
use crate::data::replica_map::{ReplicaMap, ReplicaMapWatch, ReplicaSet, ReplicaSetId};
use crate::data::write::local_blob::LocalBlob;
use crate::data::write::open_blobs::OpenBlob;
use crate::data::write::relocation::Backlog;
use crate::data::write::replica::Replica;
use crate::data::write::replicated_blob::{ReplicaWaitOutcome, ReplicatedBlob};
use crate::data::write::volume_choice::DiskStatusFn;
use crate::data::write::write_rates::DiskWriteRates;
use crate::error::{Error, ErrorKind, Result};
use crate::format_level::FormatLevel;
use crate::id::{BlobId, NodeId, OwnerKey, VolumeId};
use crate::metadata::object::command::NewContent;
use crate::metadata::segments::stored_bytes;
use crate::metadata::system_change::SystemChange;

/// The most chunks of one body in flight to one replica: one is written while the next one fills, and a second one
/// keeps a slow write from blocking the socket. With the chunk that fills, a body holds at most three chunks in memory.
const APPENDS_IN_FLIGHT_MAX: usize = 2;

/// Chunk numbers are u32. The largest body has far fewer chunks, so this only protects the arithmetic.
const CHUNKS_MAX: u32 = u32::MAX;

/// How long an upload waits for the first volumes of a cluster. Creating them takes about a second.
const FIRST_VOLUMES_WAIT_MAX: Duration = Duration::from_secs(15);

pub struct BlobWriter {
    destination: Arc<Destination>,
    blob: OpenBlob,
    options: DataOptions,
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
    /// The plain size, if the stored bytes of a backup are written.
    restored_bytes: Option<u64>,
    /// The queue that frees the blob if the writer is dropped with chunks that no commit can reference. A restore has
    /// none, because its next attempt writes the same ID.
    free_on_drop: Option<FreedQueue>,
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
            encryptor: key.map(BodyEncryptor::new),
            pending: Vec::new(),
            pending_bytes: 0,
            bytes: 0,
            next_chunk: 0,
            sent_bytes: 0,
            target: None,
            backlog: None,
            restored_bytes: None,
            free_on_drop: None,
        }
    }

    pub(super) fn restoring(mut self, plain_bytes: u64) -> Self {
        self.restored_bytes = Some(plain_bytes);
        self
    }

    pub(super) fn freed_if_dropped(mut self, queue: FreedQueue) -> Self {
        self.free_on_drop = Some(queue);
        self
    }

    /// Returns the most memory that the chunks of this body and their parity take at once.
    pub fn buffer_bytes_max(&self) -> u64 {
        let parity = APPENDS_IN_FLIGHT_MAX * self.destination.parity_chunks_max();
        (1 + APPENDS_IN_FLIGHT_MAX + parity) as u64 * u64::from(self.options.chunk_bytes)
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
            if self.destination.data_shards_max() > 0 {
                self.destination.check_space()?;
            } else {
                self.begin(0)?;
            }
        }
        let Some(encryptor) = &mut self.encryptor else { return self.store(bytes).await };
        encryptor.add(bytes);
        // The key depends on the ID of the blob, and that on the size of the first chunk.
        if self.bytes >= chunk_bytes as u64 {
            self.begin(chunk_bytes)?;
            self.store_segments(false).await?;
        }
        Ok(())
    }

    async fn store_segments(&mut self, has_ended: bool) -> Result<()> {
        while let Some(segment) = self.next_segment(has_ended)? {
            self.store(segment).await?;
        }
        Ok(())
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
        if let Some(plain_bytes) = self.restored_bytes {
            if self.bytes != stored_bytes(self.blob.id(), plain_bytes) {
                return Err(Error::new(ErrorKind::Conflict, "the blob has another size than its record says"));
            }
            self.bytes = plain_bytes;
        }
        if self.bytes == 0 {
            return Ok(NewContent::empty());
        }
        if self.may_stay_inline() && !self.begin_small()? {
            while let Some(segment) = self.next_segment(true)? {
                self.buffer_piece(segment);
            }
            let payload = join(std::mem::take(&mut self.pending), self.pending_bytes);
            return Ok(NewContent { bytes: self.bytes, ..NewContent::inline(self.blob.id(), payload) });
        }
        let chunk_bytes = self.options.chunk_bytes;
        self.begin(self.bytes.min(chunk_bytes.into()) as usize)?;
        self.store_segments(true).await?;
        if self.pending_bytes > 0 {
            self.append_pending().await?;
        }
        loop {
            if self.backlog.is_some() {
                self.copy_backlog(Duration::MAX).await?;
            }
            let Some(WriteTarget::Replicated(target)) = &mut self.target else { break };
            let outcome = target.sync(BlobLayout::for_body(self.blob.id(), self.bytes, chunk_bytes)).await?;
            let ReplicaWaitOutcome::Move(other) = outcome else { break };
            self.relocate(other).await?;
        }
        let blob = self.blob.id();
        let layout = BlobLayout::for_body(blob, self.bytes, chunk_bytes);
        match self.target.take() {
            Some(WriteTarget::Local(target)) => target.finish().await?,
            Some(WriteTarget::Replicated(target)) => target.finish(layout),
            None => return Err(Error::new(ErrorKind::Internal, "the body has no destination")),
        }
        // Other replicas have checked this themselves, after their sync.
        if let Ok(set) = self.destination.replicas.borrow().set_for_blob(blob) {
            set.check_unsealed()?;
        }
        self.free_on_drop = None;
        Ok(NewContent::in_volume(blob, self.bytes, chunk_bytes))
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
            let set = if self.options.is_seek_bound(first_chunk_bytes) {
                self.destination.place_for_one_seek(shards_max)?
            } else {
                self.destination.place(shards_max)?
            };
            let blob = match self.restored_bytes {
                None => self.destination.blob_in(set.volume()?, self.blob.id()),
                Some(_) => self.blob.id().moved_to(set.volume()?),
            };
            self.open_target(blob, set)?;
        }
        self.target.as_mut().ok_or_else(|| Error::new(ErrorKind::Internal, "the body has no destination"))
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

// Chooses where the bodies of this node are written, and gives access to each of those replicas.

pub struct DestinationParts {
    pub node: NodeId,
    pub chunks: ChunkStore,
    pub remote: RemoteChunks,
    pub reads: ReplicaReads,
    pub replicas: ReplicaMapWatch,
    pub level: FormatLevel,
    pub spaces: DiskSpaces,
    pub write_rates: DiskWriteRates,
    pub conditions: Conditions,
    pub random: Arc<dyn Random>,
    pub repairs: RepairQueue,
    pub counters: Arc<Counters>,
    pub background_bodies_max: usize,
    pub code: Code,
}

pub struct Destination {
    node: NodeId,
    chunks: ChunkStore,
    remote: RemoteChunks,
    reads: ReplicaReads,
    replicas: ReplicaMapWatch,
    level: FormatLevel,
    spaces: DiskSpaces,
    random: Arc<dyn Random>,
    /// A counter that makes the IDs of the blobs in a volume unique.
    blob_counter: AtomicU64,
    repairs: RepairQueue,
    pub counters: Arc<Counters>,
    pub background_permits: Arc<Semaphore>,
    write_rates: DiskWriteRates,
    conditions: Conditions,
    /// The erasure code that the operator has set.
    code: Code,
}

impl Destination {
    pub fn new(parts: DestinationParts) -> Self {
        let DestinationParts {
            node,
            chunks,
            remote,
            reads,
            replicas,
            level,
            spaces: disk_spaces,
            write_rates,
            conditions,
            random,
            repairs,
            counters,
            background_bodies_max,
            code,
        } = parts;
        let background_permits = Arc::new(Semaphore::new(background_bodies_max));
        let blob_counter = AtomicU64::new(random.next_u64());
        Self {
            node,
            chunks,
            remote,
            reads,
            replicas,
            level,
            spaces: disk_spaces,
            random,
            blob_counter,
            repairs,
            counters,
            background_permits,
            write_rates,
            conditions,
            code,
        }
    }

    /// Returns the most data shards of a volume that takes new blobs, or 0 if all have copies.
    pub fn data_shards_max(&self) -> u8 {
        self.replicas.borrow().new_volumes().keys().last().map_or(0, |(data, _)| *data)
    }

    /// Returns how many times as large as its chunk the parity of a new blob can be, rounded up.
    fn parity_chunks_max(&self) -> usize {
        let map = self.replicas.borrow();
        let codes = map.new_volumes().keys().filter(|(data, _)| *data > 0);
        codes.map(|(data, parity)| parity.div_ceil(usize::from(*data))).max().unwrap_or(0)
    }

    fn has_first_volumes(&self) -> bool {
        self.replicas.borrow().has_first_volumes()
    }

    /// Waits for the first volumes of a cluster that was just founded, or upgraded from release 0.1.0.
    async fn wait_for_first_volumes(&self) -> Result<()> {
        self.check_space()?;
        if !self.level.has_reached(SystemChange::VOLUMES_LEVEL).await {
            let context = "large objects can be stored again when no machine of the cluster runs release 0.1.0: \
                           upgrade those that `onggi admin node list` shows, and replace and remove dead ones";
            return Err(Error::new(ErrorKind::Unavailable, context));
        }
        let mut replicas = self.replicas.clone();
        let created = tokio::time::timeout(FIRST_VOLUMES_WAIT_MAX, replicas.wait_for(|map| map.has_first_volumes()));
        if created.await.is_ok_and(|map| map.is_ok()) {
            Ok(())
        } else {
            Err(Error::new(ErrorKind::Unavailable, "the cluster has no volumes yet: too few disks can take objects"))
        }
    }

    /// Chooses the volume of a new blob, which is divided into at most `shards_max` shards.
    fn place(&self, shards_max: u64) -> Result<Arc<ReplicaSet>> {
        let map = self.replicas.borrow().clone();
        let fast = self.choose_volume(&map, shards_max, &|node| self.disk_status_unless_slow(node));
        let set = fast.or_else(|_| self.choose_volume(&map, shards_max, &|node| self.disk_status(node)))?;
        Ok(self.avoid_unresponsive_disks(&map, &set).unwrap_or(set))
    }

    /// Like `place`, but chooses full copies if there are metadata disks, or if a read of the shards would need several
    /// hard disks.
    fn place_for_one_seek(&self, shards_max: u64) -> Result<Arc<ReplicaSet>> {
        let map = self.replicas.borrow().clone();
        if map.metadata_disks().is_empty() {
            let set = self.place(shards_max)?;
            if map.seeks_to_read(&set, self.chunks.is_rotational()) <= 1 {
                return Ok(set);
            }
        }
        self.place(0)
    }

    /// If `set` has an unresponsive disk, returns another volume with the same code that has none. If `set` has no write
    /// quorum without such disks, any volume that has one will do. A hung disk counts as up for half a minute, in which
    /// a client would use up its attempts there.
    fn avoid_unresponsive_disks(&self, map: &ReplicaMap, set: &ReplicaSet) -> Option<Arc<ReplicaSet>> {
        let is_unresponsive = |node: &NodeId| self.write_rates.is_unresponsive(*node);
        set.holders.iter().find(|node| is_unresponsive(node))?;
        let disk_status =
            |node| if is_unresponsive(&node) { (false, None) } else { self.disk_status_unless_slow(node) };
        let other = self.choose_volume(map, set.data_shards.into(), &disk_status).ok()?;
        let code = |set: &ReplicaSet| (set.data_shards, set.holders.len());
        let is_better = code(&other) == code(set) && !other.holders.iter().any(is_unresponsive);
        let is_blocked = set.holders.iter().filter(|node| !is_unresponsive(node)).count() < set.write_quorum();
        (is_better || is_blocked).then_some(other)
    }

    fn choose_volume(
        &self,
        map: &ReplicaMap,
        shards_max: u64,
        disk_status: DiskStatusFn<'_>,
    ) -> Result<Arc<ReplicaSet>> {
        volume_choice::choose(map, self.code, shards_max, disk_status, || self.random.next_u64())
    }

    /// Chooses a volume for a small blob. Returns `None` if it should be stored inline in the command.
    fn place_small(&self, owner: OwnerKey) -> Option<Arc<ReplicaSet>> {
        let map = self.replicas.borrow().clone();
        let group = map.set_for_owner(owner).ok()?;
        let disk_status = |node| self.disk_status_unless_slow(node);
        let random = || self.random.next_u64();
        let is_database_full = |node: &NodeId| {
            self.conditions.has_large_database(*node) && !volume_choice::keeps_small_bodies(&map, *node, &disk_status)
        };
        if group.holders.iter().any(is_database_full) {
            self.choose_volume(&map, 0, &disk_status).ok()
        } else {
            volume_choice::choose_for_small(&map, &group, &disk_status, random)
        }
    }

    fn disk_status(&self, node: NodeId) -> (bool, Option<DiskSpace>) {
        (self.spaces.is_up(node), self.spaces.get(node))
    }

    /// Like `disk_status`, but reports a slow disk as down.
    fn disk_status_unless_slow(&self, node: NodeId) -> (bool, Option<DiskSpace>) {
        if self.remote.is_slow(node) { (false, None) } else { self.disk_status(node) }
    }

    /// Returns the ID that a new blob has in this volume.
    fn blob_in(&self, volume: VolumeId, blob: BlobId) -> BlobId {
        // No other node writes blobs with these 16 bits, and this one uses a number again after 2^24 blobs.
        let unique = self.node.0 << 24 | self.blob_counter.fetch_add(1, Ordering::Relaxed) & 0xFF_FFFF;
        let placed = BlobId::in_volume(blob.owner(), blob.created_ms(), volume, unique);
        if blob.is_encrypted() { placed.encrypted() } else { placed }
    }

    pub fn check_space(&self) -> Result<()> {
        // Without volumes with copies, the first ones may still come in time, or the body may get shards.
        let has_copies = self.replicas.borrow().new_volumes().get(&(0, 0)).is_some_and(|volumes| !volumes.is_empty());
        if has_copies {
            self.place(0)?;
        }
        if self.has_space() { Ok(()) } else { Err(Error::new(ErrorKind::Full, "all disks are full")) }
    }

    /// Returns whether any disk that is up accepts objects, or has not reported its space yet.
    fn has_space(&self) -> bool {
        let has_space =
            |node: &NodeId| self.spaces.is_up(*node) && self.spaces.get(*node).is_none_or(|space| space.takes_objects);
        // A node that was just founded is not on its own map yet.
        has_space(&self.node) || self.replicas.borrow().nodes().iter().any(has_space)
    }

    pub fn set_by_id(&self, id: ReplicaSetId) -> Result<Arc<ReplicaSet>> {
        self.replicas.borrow().set_by_id(id)
    }

    /// Returns on how many holders a body should be durable before it is acknowledged, as long as they are healthy.
    fn preferred_write_quorum(&self, set: &ReplicaSet) -> usize {
        self.replicas.borrow().preferred_write_quorum(set)
    }

    /// Notifies a node that it lacks part of a blob that is about to be referenced. If the message is lost, the node is
    /// asked to compare itself with the other holders.
    pub async fn notify_missing(&self, node: NodeId, layout: BlobLayout) {
        if node == self.node {
            self.repairs.add_referenced([layout]);
        } else if let Err(error) = self.remote.notify_missing(node, layout).await {
            tracing::debug!(node = node.0, blob = ?layout.blob, %error, "could not tell a disk what it lacks");
            self.conditions.note_missed_write(node);
        }
    }

    /// Returns this node's own store, if it is the only replica.
    pub fn local_store_if_sole_member(&self, set: &ReplicaSet) -> Option<ChunkStore> {
        set.is_sole_member(self.node).then(|| self.chunks.clone())
    }

    pub fn replica(&self, node: NodeId) -> Replica {
        if node == self.node {
            return Replica::Local(self.chunks.clone());
        }
        Replica::Remote { node, chunks: self.remote.clone() }
    }
}

#[cfg(test)]
mod writer_test;
