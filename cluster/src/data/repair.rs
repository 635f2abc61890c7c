//! Repair: fetches chunks that this replica should have but lacks. It checks what is missing, and then fetches, appends
//! and syncs each chunk. The jobs come from `apply`, the pass over the records, the scrub, and readers.
//!
//! Invariant: only verified bytes are appended, and only for blobs that are referenced, or are about to be.

pub(crate) mod holdings;
mod queue;
mod rate;
pub(crate) mod recoder;
mod shared_restores;
pub(crate) mod volume_lists;
pub(crate) mod volume_sync;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use onggi_storage_engine::chunk_store::ChunkStore;
use onggi_storage_engine::metadata_store::MetadataStore;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::blocking;
use crate::data::blob_changes::{BlobLayout, StoredChunk};
use crate::data::chunk_message::ChunkPiece;
use crate::data::counters::Counters;
use crate::data::disks::free_space::DiskSpaces;
use crate::data::garbage::references::BlobReferences;
use crate::data::read::shards;
use crate::data::remote_chunks::RemoteChunks;
use crate::data::replica_map::ReplicaMapWatch;
use crate::data::write::open_blobs::ReceivedBlobs;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, ChunkId, NodeId};
use crate::metadata::upload;
use crate::peer::{Peers, payload_bytes};
use crate::store_view::StoreView;

pub use queue::{Job, Repair, RepairQueue};
pub use rate::RepairRate;
use shared_restores::ShardInbox;

#[derive(Clone, Debug)]
pub struct RepairOptions {
    /// How much of this node's network and disk bandwidth repair may use. Snapshots of groups are included.
    pub bytes_per_second: u64,
    /// The limit while no host serves clients. It applies only if it is higher.
    pub idle_bytes_per_second: u64,
    /// Whether `bytes_per_second` is lowered while repairs delay writes.
    pub is_adaptive: bool,
    /// Interval for comparing all records with the chunks on this node.
    pub pass_interval: Duration,
}

impl Default for RepairOptions {
    fn default() -> Self {
        // This is half of what a gigabit link carries. A pass over a million objects takes seconds of one core.
        Self {
            bytes_per_second: 64 << 20,
            idle_bytes_per_second: 256 << 20,
            is_adaptive: true,
            pass_interval: Duration::from_secs(60 * 60),
        }
    }
}

/// Interval for checking the queue. It is far below the two seconds after which a referenced blob should be complete.
const TICK: Duration = Duration::from_millis(250);

/// The most jobs that are checked with one scan of the chunk index.
const JOBS_PER_BATCH_MAX: usize = 256;

/// The most blobs that are fetched at once. Each holds one chunk in memory.
pub const FETCHES_MAX: usize = 4;

/// Interval for reading the list of damaged chunks on the disk.
const DAMAGED_INTERVAL: Duration = Duration::from_secs(30);

/// Works through the repair queue. Cheap to clone.
#[derive(Clone)]
pub struct Repairer {
    parts: Arc<RepairerParts>,
    /// When `store_fetched` last stored a chunk.
    last_fetched_at: Arc<Mutex<Option<Instant>>>,
    inbox: Arc<ShardInbox>,
}

pub struct RepairerParts {
    pub chunks: ChunkStore,
    pub metadata: MetadataStore,
    pub references: BlobReferences,
    pub received: ReceivedBlobs,
    pub fetcher: ChunkFetcher,
    pub peers: Peers,
    pub spaces: DiskSpaces,
    pub queue: RepairQueue,
    pub counters: Arc<Counters>,
}

/// A job that turned out to be necessary.
struct NeededRepair {
    job: Job,
    /// Numbers of chunks, with their sizes if known.
    chunks: Vec<(u32, Option<u32>)>,
}

impl Repairer {
    pub fn new(parts: RepairerParts) -> Self {
        Self { parts: Arc::new(parts), last_fetched_at: Arc::default(), inbox: Arc::default() }
    }

    /// Runs until `stop`; a chunk in progress is finished first.
    pub async fn run(self, stop: CancellationToken) {
        self.parts.queue.drop_taken();
        let mut damaged_due = Instant::now();
        while !stop.is_cancelled() {
            if Instant::now() >= damaged_due {
                self.add_damaged();
                damaged_due = Instant::now() + DAMAGED_INTERVAL;
            }
            let jobs = self.process_due_jobs(&stop).await;
            if jobs < JOBS_PER_BATCH_MAX {
                let pause = async {
                    let _filled_or_not =
                        tokio::time::timeout_at(damaged_due, self.parts.queue.wait_until_not_empty()).await;
                    tokio::time::sleep(TICK).await;
                };
                stop.run_until_cancelled(pause).await;
            }
        }
    }

    /// Queues the chunks on this disk that scrub and reads have found damaged.
    pub(super) fn add_damaged(&self) {
        let parts = &self.parts;
        for damaged in parts.chunks.damaged() {
            if parts.fetcher.has_other_replicas(damaged.chunk.blob()) {
                parts.queue.add_damaged(damaged.chunk);
            }
        }
    }

    /// Fetches these chunks of a blob, and makes them durable.
    pub async fn fetch_chunks(&self, blob: BlobId, chunks: &[StoredChunk]) -> Result<()> {
        for (number, bytes) in chunks {
            let chunk = blob.chunk(*number);
            if blob.shard_number().is_some() {
                self.fetch_shard(chunk, *bytes).await?;
            } else {
                let payload = self.parts.fetcher.chunk(chunk, Some(*bytes)).await?;
                self.store_fetched(chunk, payload).await?;
            }
        }
        Ok(())
    }

    /// Makes a chunk of a volume durable, and counts it. The caller has charged it to the rate limit.
    async fn store_fetched(&self, chunk: ChunkId, payload: Bytes) -> Result<()> {
        let bytes = payload.len() as u64;
        let appended = self.parts.chunks.append(chunk, vec![payload]).await?;
        self.parts.chunks.sync(&[appended]).await?;
        self.parts.counters.count_repaired(1, bytes);
        let volume = self.parts.fetcher.replicas.borrow().volume_of(chunk.blob());
        if let Some(volume) = volume {
            self.parts.spaces.count_arrived(volume, bytes);
        }
        *self.last_fetched_at.lock() = Some(Instant::now());
        Ok(())
    }

    pub fn has_fetched_within(&self, time: Duration) -> bool {
        self.last_fetched_at.lock().is_some_and(|fetched_at| fetched_at.elapsed() < time)
    }

    /// Durably stores a chunk that this node has computed, within the rate limit of repairs.
    pub async fn store_computed(&self, chunk: ChunkId, payload: Vec<Bytes>) -> Result<()> {
        let bytes = payload_bytes(&payload) as u64;
        self.parts.fetcher.rate.throttle(bytes).await;
        let appended = self.parts.chunks.append(chunk, payload).await?;
        self.parts.chunks.sync(&[appended]).await?;
        self.parts.counters.count_repaired(1, bytes);
        Ok(())
    }

    /// Fetches the missing chunks of a blob that is referenced in a record of this node. Returns the number of bytes
    /// that were missing.
    pub async fn repair_blob(&self, layout: &BlobLayout, stop: &CancellationToken) -> Result<u64> {
        let stored = self.parts.chunks.chunks_of(vec![layout.blob]).await?.into_iter().flatten().collect::<Vec<_>>();
        let missing = missing_chunks(layout, &stored);
        let bytes = missing.iter().filter_map(|(_, bytes)| *bytes).map(u64::from).sum();
        self.parts.fetch_missing_chunks(&Repair::Blob(*layout), missing, stop).await?;
        Ok(bytes)
    }

    /// Processes the jobs that are due, and returns their number.
    pub(super) async fn process_due_jobs(&self, stop: &CancellationToken) -> usize {
        let jobs = self.parts.queue.take_due(JOBS_PER_BATCH_MAX);
        let count = jobs.len();
        if count == 0 {
            return 0;
        }
        match self.parts.filter_needed_jobs(jobs).await {
            Ok(needed) => {
                let work = |needed| self.parts.clone().run_job(needed, stop);
                stream::iter(needed).map(work).buffer_unordered(FETCHES_MAX).collect::<()>().await;
            }
            Err((error, jobs)) => {
                if !stop.is_cancelled() {
                    tracing::warn!(%error, "cannot check which chunks are missing");
                }
                jobs.into_iter().for_each(|job| self.parts.try_again(job));
            }
        }
        count
    }
}

impl RepairerParts {
    /// Returns the jobs that are necessary, and marks the others as done.
    async fn filter_needed_jobs(&self, jobs: Vec<Job>) -> std::result::Result<Vec<NeededRepair>, (Error, Vec<Job>)> {
        let blobs: Vec<BlobId> = jobs.iter().map(|job| job.repair.blob()).collect();
        let stored = match self.chunks.chunks_of(blobs).await {
            Ok(stored) => stored,
            Err(error) => return Err((error.into(), jobs)),
        };
        let mut needed = Vec::new();
        for (job, stored) in jobs.into_iter().zip(stored) {
            let chunks = match &job.repair {
                Repair::Blob(layout) => missing_chunks(layout, &stored),
                Repair::Chunk(chunk) => {
                    let known = stored.iter().find(|(number, _)| *number == chunk.number()).map(|(_, bytes)| *bytes);
                    vec![(chunk.number(), known)]
                }
            };
            if chunks.is_empty() {
                // The blob is referenced and complete, so its writer sends nothing else.
                self.received.close(job.repair.blob());
                self.queue.done(&job);
            } else {
                needed.push(NeededRepair { job, chunks });
            }
        }
        let (in_volumes, mut needed): (Vec<NeededRepair>, Vec<NeededRepair>) =
            needed.into_iter().partition(|needed| self.fetcher.is_in_volume(needed.job.repair.blob()));
        let blobs: Vec<BlobId> = needed.iter().map(|needed| needed.job.repair.blob()).collect();
        match referenced(&self.metadata, blobs).await {
            Ok(referenced) => {
                let mut referenced = referenced.into_iter();
                needed.retain(|needed| {
                    let is_referenced = referenced.next().unwrap_or(true);
                    if !is_referenced {
                        self.queue.done(&needed.job);
                    }
                    is_referenced
                });
                needed.extend(self.referenced_in_volumes(in_volumes).await);
                Ok(needed)
            }
            Err(error) => Err((error, needed.into_iter().chain(in_volumes).map(|needed| needed.job).collect())),
        }
    }

    /// Returns the jobs whose blobs are referenced. The others are retried later, because their commit may still be in
    /// flight. A single chunk is also repaired if its group does not answer.
    async fn referenced_in_volumes(&self, needed: Vec<NeededRepair>) -> Vec<NeededRepair> {
        let lookup = self.references.look_up(needed.iter().map(|needed| needed.job.repair.blob()).collect()).await;
        let mut referenced = Vec::new();
        for needed in needed {
            match needed.job.repair.blob() {
                // The job for a body that is never committed ends here, after its last retry.
                blob if lookup.unreferenced.contains(&blob) => self.queue.requeue_unreferenced(needed.job),
                // The repair of a whole blob would close it for a writer that may still be sending.
                blob if lookup.unknown.contains(&blob) && matches!(needed.job.repair, Repair::Blob(_)) => {
                    _ = self.queue.requeue(needed.job);
                }
                _ => referenced.push(needed),
            }
        }
        referenced
    }

    async fn run_job(self: Arc<Self>, needed: NeededRepair, stop: &CancellationToken) {
        let NeededRepair { job, chunks } = needed;
        match self.fetch_missing_chunks(&job.repair, chunks, stop).await {
            Ok(()) => self.queue.done(&job),
            // No node has any of the blob: it was deleted, or declared lost. That must not lower the reported fault
            // tolerance.
            Err(error) if error.kind() == ErrorKind::NotFound => self.queue.requeue_unreferenced(job),
            Err(error) if error.kind() == ErrorKind::Corrupt => self.report_if_lost(job, error).await,
            Err(error) => {
                tracing::debug!(blob = ?job.repair.blob(), %error, "cannot repair a blob yet");
                self.try_again(job);
            }
        }
    }

    /// Handles a job for which no disk had an intact copy. Since the job was checked, the blob may have been deleted or
    /// recoded, and freed everywhere. So it is lost only if it is still needed *after* the disks have answered.
    async fn report_if_lost(&self, job: Job, error: Error) {
        let blob = job.repair.blob();
        match self.is_still_needed(blob).await {
            Ok(true) => {
                self.counters.count_unrepairable();
                tracing::error!(?blob, %error, "no disk has an intact copy of a referenced blob");
                self.try_again(job);
            }
            Ok(false) => self.queue.requeue_unreferenced(job),
            Err(lookup_error) => {
                tracing::debug!(?blob, %error, %lookup_error, "cannot tell yet whether a blob is lost or deleted");
                self.try_again(job);
            }
        }
    }

    /// Returns whether the current state of its group references the blob, and this node should have it.
    async fn is_still_needed(&self, blob: BlobId) -> Result<bool> {
        Ok(self.references.is_referenced(blob).await? && self.fetcher.is_placed_locally(blob)?)
    }

    async fn fetch_missing_chunks(
        &self,
        repair: &Repair,
        chunks: Vec<(u32, Option<u32>)>,
        stop: &CancellationToken,
    ) -> Result<()> {
        let blob = repair.blob();
        if !self.fetcher.is_placed_locally(blob)? {
            return Ok(());
        }
        let mut missing = chunks;
        if let Repair::Blob(layout) = repair {
            missing = self.sync_received_chunks(layout, missing).await?;
        }
        let mut chunks = 0;
        let mut bytes = 0;
        for (number, length) in missing {
            if stop.is_cancelled() {
                break;
            }
            let payload = self.fetcher.chunk(blob.chunk(number), length).await?;
            bytes += payload.len() as u64;
            let appended = self.chunks.append(blob.chunk(number), vec![payload]).await?;
            // Each chunk is synced by itself: writes of clients wait for a sync, and one of a whole blob would take
            // long.
            self.chunks.sync(&[appended]).await?;
            chunks += 1;
        }
        self.counters.count_repaired(chunks, bytes);
        if matches!(repair, Repair::Blob(_)) {
            // The blob is referenced and complete. Without closing it, the chunks that its writer had begun to send
            // would keep extents open, and occupy a slot among the received bodies, for a grace period.
            self.received.close(blob);
        }
        Ok(())
    }

    /// Syncs the chunks that were received but not synced, and returns what is still missing. If the writer disappeared
    /// between the last chunk and the sync, most chunks are here, but not durable.
    async fn sync_received_chunks(
        &self,
        layout: &BlobLayout,
        missing: Vec<(u32, Option<u32>)>,
    ) -> Result<Vec<(u32, Option<u32>)>> {
        let unsynced = self.received.unsynced(layout.blob);
        if unsynced.is_empty() {
            return Ok(missing);
        }
        self.chunks.sync(&unsynced).await?;
        let stored = self.chunks.chunks_of(vec![layout.blob]).await?.into_iter().flatten().collect::<Vec<_>>();
        let still_missing = layout.missing(&stored);
        Ok(missing.into_iter().filter(|(number, _)| still_missing.contains(number)).collect())
    }

    fn try_again(&self, job: Job) {
        let blob = job.repair.blob();
        if !self.queue.requeue(job) {
            self.counters.count_abandoned_repair();
            tracing::warn!(?blob, "gave up the repair of a blob until the next pass over the records");
        }
    }
}

fn missing_chunks(layout: &BlobLayout, stored: &[StoredChunk]) -> Vec<(u32, Option<u32>)> {
    layout.missing(stored).into_iter().map(|number| (number, Some(layout.bytes_of_chunk(number)))).collect()
}

/// Returns for each blob whether a record on this node references it.
async fn referenced(metadata: &MetadataStore, blobs: Vec<BlobId>) -> Result<Vec<bool>> {
    if blobs.is_empty() {
        return Ok(Vec::new());
    }
    let metadata = metadata.clone();
    let look_up = move || {
        let view = StoreView::new(metadata.snapshot());
        blobs.into_iter().map(|blob| upload::query::blob_is_referenced(&view, blob)).collect()
    };
    blocking::run("cannot look up references", look_up).await
}

// Fetches one verified chunk from any node that has it, within the bandwidth for repair. It asks the other replicas
// first, and then every node of the cluster, because a node that left the group keeps its chunks for a while.

pub struct ChunkFetcher {
    node: NodeId,
    /// The local store, which may have another shard of the chunk that is being restored.
    chunks: ChunkStore,
    remote: RemoteChunks,
    replicas: ReplicaMapWatch,
    rate: Arc<RepairRate>,
}

impl ChunkFetcher {
    pub fn new(
        node: NodeId,
        chunks: ChunkStore,
        remote: RemoteChunks,
        replicas: ReplicaMapWatch,
        rate: Arc<RepairRate>,
    ) -> Self {
        Self { node, chunks, remote, replicas, rate }
    }

    /// Returns whether this node should have the blob at all.
    pub fn is_placed_locally(&self, blob: BlobId) -> Result<bool> {
        Ok(self.replicas.borrow().set_for_blob(blob)?.serves(self.node, blob))
    }

    /// Returns whether another node may have the blob, too.
    pub fn has_other_replicas(&self, blob: BlobId) -> bool {
        self.replicas.borrow().set_for_blob(blob).is_ok_and(|set| !set.is_sole_member(self.node))
    }

    pub fn is_in_volume(&self, blob: BlobId) -> bool {
        self.replicas.borrow().volume_of(blob).is_some()
    }

    /// Returns the whole chunk, which must have `bytes` bytes if that is known. Fails with `Corrupt` if all nodes
    /// answered and none has an intact copy, which is also the case for a blob that was deleted.
    pub async fn chunk(&self, chunk: ChunkId, bytes: Option<u32>) -> Result<Bytes> {
        if chunk.blob().shard_number().is_some() {
            return Ok(self.shard(chunk, bytes, &[]).await?.0);
        }
        let mut cause = Error::new(ErrorKind::NotFound, "there is no other disk");
        let mut all_answered = true;
        for node in self.sources(chunk)? {
            let error = match self.remote.read(node, &ChunkPiece::whole(chunk)).await {
                Ok(payload) if bytes.is_none_or(|bytes| payload.len() as u64 == u64::from(bytes)) => {
                    self.rate.throttle(payload.len() as u64).await;
                    return Ok(payload);
                }
                Ok(payload) => {
                    let context = format!("disk {} has {} bytes, not {bytes:?}", node.0, payload.len());
                    Error::new(ErrorKind::Corrupt, context)
                }
                Err(error) => error,
            };
            all_answered &= error.kind().is_loss();
            // The disks that are asked last are not expected to have the chunk, so their answers must not hide a fault.
            if cause.kind() == ErrorKind::NotFound {
                cause = error;
            }
        }
        let kind = if all_answered { ErrorKind::Corrupt } else { ErrorKind::Unavailable };
        Err(Error::caused_by(kind, format!("cannot fetch chunk {chunk:?}"), cause))
    }

    /// Returns a shard from the node that had it before, or restores it from the nearest `data_shards` others.
    /// If it was restored, the second result has the same chunk of the shards `siblings`, and otherwise it is empty.
    async fn shard(&self, chunk: ChunkId, bytes: Option<u32>, siblings: &[BlobId]) -> Result<(Bytes, Vec<Bytes>)> {
        let map = self.replicas.borrow().clone();
        let set = map.set_for_blob(chunk.blob())?;
        let recoded = || Error::new(ErrorKind::Unavailable, format!("{chunk:?} is a shard of another code"));
        let number = set.shard_position(chunk.blob()).ok_or_else(recoded)?;
        let positions: Option<Vec<u8>> = siblings.iter().map(|sibling| set.shard_position(*sibling)).collect();
        let positions = positions.ok_or_else(recoded)?;
        let read = |node: NodeId, shard: u8| -> BoxFuture<'static, Result<Bytes>> {
            let chunk = chunk.blob().shard(set.shard_number(shard)).chunk(chunk.number());
            if node == self.node {
                let chunks = self.chunks.clone();
                return Box::pin(async move { Ok(chunks.read_from(chunk, 0).await?) });
            }
            let remote = self.remote.clone();
            Box::pin(async move { remote.read(node, &ChunkPiece::whole(chunk)).await })
        };
        let previous_holder =
            set.holders.get(usize::from(number)).filter(|node| **node != self.node && self.remote.is_up(**node));
        let copied = match previous_holder {
            Some(node) => read(*node, number).await.ok(),
            None => None,
        };
        let (payload, sibling_payloads) = match copied {
            Some(payload) => (payload, Vec::new()),
            None => {
                let others = set.holders.iter().copied().filter(|node| *node != self.node);
                let others = self.remote.by_distance(map.domains(), self.node, others);
                let nodes = [self.node].into_iter().chain(others).collect();
                let mut restored = shards::restore_with_others(&set, number, &positions, nodes, read).await?;
                (restored.remove(0), restored)
            }
        };
        if bytes.is_some_and(|bytes| payload.len() as u64 != u64::from(bytes)) {
            let context = format!("shard {chunk:?} has {} bytes, not {bytes:?}", payload.len());
            return Err(Error::new(ErrorKind::Corrupt, context));
        }
        self.rate.throttle(payload.len() as u64).await;
        Ok((payload, sibling_payloads))
    }

    fn sources(&self, chunk: ChunkId) -> Result<Vec<NodeId>> {
        let map = self.replicas.borrow();
        let set = map.set_for_blob(chunk.blob())?;
        let members = set.members().map(|member| member.node).filter(|node| *node != self.node);
        let members = self.remote.by_distance(map.domains(), self.node, members);
        let others = map.nodes().iter().copied().filter(|node| *node != self.node && !set.contains(*node));
        Ok(members.into_iter().chain(self.remote.by_distance(map.domains(), self.node, others)).collect())
    }
}

#[cfg(test)]
mod repair_test;
