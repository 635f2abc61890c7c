//! Reads data from the best replica that has it. This module orders the replicas, hedges slow reads, and decides which
//! error to return if none has the data. The local store verifies what it reads, and `remote_chunks` what other nodes
//! send.
//!
//! Invariant: a replica without the data never proves that it was deleted, while other replicas were not asked.

mod loads;
mod prefetch;
mod recent_shards;
mod shard_reads;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_storage_engine::chunk_store::ChunkStore;
use onggi_storage_engine::metadata_store::MetadataStore;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::data::chunk_message::ChunkPiece;
use crate::data::counters::Counters;
use crate::data::read::hedging::{Answers, Attempt, Fault, hedged_read};
use crate::data::read::replica_reads::loads::Loads;
use crate::data::read::replica_reads::recent_shards::{RecentShards, ShardSet};
pub(crate) use crate::data::read::replica_reads::shard_reads::RowSources;
use crate::data::remote_chunks::RemoteChunks;
use crate::data::repair::RepairQueue;
use crate::data::replica_map::{ReplicaMapWatch, ReplicaSet};
use crate::error::{Error, ErrorKind, Result};
use crate::format_level::FormatLevel;
use crate::id::{BlobId, ChunkId, NodeId};

/// A read is hedged once it has taken longer than this time and than this many round trips.
const HEDGE_DELAY_MIN: Duration = Duration::from_millis(50);
const HEDGE_DELAY_ROUND_TRIPS: u32 = 4;

/// The most hedged requests at the same time. If everything is slow, more requests make it worse.
const HEDGES_MAX: usize = 32;

/// A first chunk below this size is a whole body, unless the operator has chosen smaller chunks.
const SINGLE_READ_BYTES_MAX: u32 = 256 * 1024;

/// Reads chunks and inline payloads from their replicas. Cheap to clone.
#[derive(Clone)]
pub struct ReplicaReads {
    inner: Arc<Sources>,
}

struct Sources {
    node: NodeId,
    chunks: ChunkStore,
    metadata: MetadataStore,
    remote: RemoteChunks,
    replicas: ReplicaMapWatch,
    level: FormatLevel,
    repairs: RepairQueue,
    counters: Arc<Counters>,
    hedge_permits: Semaphore,
    loads: Loads,
    recent: RecentShards,
}

pub struct ReplicaReadsOptions {
    pub node: NodeId,
    pub chunks: ChunkStore,
    pub metadata: MetadataStore,
    pub remote: RemoteChunks,
    pub replicas: ReplicaMapWatch,
    pub level: FormatLevel,
    pub repairs: RepairQueue,
    pub counters: Arc<Counters>,
}

impl ReplicaReads {
    pub fn new(options: ReplicaReadsOptions) -> Self {
        let ReplicaReadsOptions { node, chunks, metadata, remote, replicas, level, repairs, counters } = options;
        let hedge_permits = Semaphore::new(HEDGES_MAX);
        let loads = Loads::default();
        let recent = RecentShards::default();
        let sources = Sources {
            node,
            chunks,
            metadata,
            remote,
            replicas,
            level,
            repairs,
            counters,
            hedge_permits,
            loads,
            recent,
        };
        Self { inner: Arc::new(sources) }
    }

    /// Returns verified bytes of a chunk that has `chunk_bytes` in total. A local copy that turns out to be damaged or
    /// missing is repaired.
    pub async fn chunk(&self, chunk: ChunkId, chunk_bytes: u32, range: Range<u32>) -> Result<Bytes> {
        let set = self.inner.replicas.borrow().set_for_blob(chunk.blob())?;
        if set.data_shards > 0 && range.end == chunk_bytes {
            self.inner.recent.record(chunk, ShardSet::new(0..set.data_shards));
        }
        let part_bytes = set.part_bytes(chunk_bytes);
        self.chunk_in(set, chunk, part_bytes, range).await
    }

    /// Like `chunk`, from these replicas, each of which has `part_bytes` of the chunk.
    pub async fn chunk_in(
        &self,
        set: Arc<ReplicaSet>,
        chunk: ChunkId,
        part_bytes: u32,
        range: Range<u32>,
    ) -> Result<Bytes> {
        let inner = &self.inner;
        if set.data_shards > 0 {
            return inner.read_shards(set, chunk, part_bytes, range).await;
        }
        if set.is_sole_member(inner.node) {
            return Ok(inner.chunks.read(chunk, range).await?);
        }
        let piece = ChunkPiece::from_range(chunk, range.clone());
        let mut attempts = inner.attempts(&set, |node| inner.chunk_at(node, chunk, range.clone(), piece.clone()));
        // The pieces of a longer body stay on one disk, where they follow each other.
        let is_single = chunk.number() == 0 && range == (0..part_bytes) && part_bytes < SINGLE_READ_BYTES_MAX;
        inner.balance_local_disks(&mut attempts, chunk.blob(), is_single && inner.is_on_hard_disks(&set));
        match inner.read_from_any(&set, inner.slow_last(attempts)).await {
            Ok((bytes, from, faults)) => {
                if from != inner.node {
                    inner.counters.count_remote_read();
                }
                inner.repair_if_bad_locally(&faults, chunk);
                Ok(bytes)
            }
            Err(faults) => Err(failure(&set, faults, || format!("cannot read chunk {chunk:?}"))),
        }
    }

    /// Returns all `chunk_bytes` of a chunk, in pieces, and reads no shard twice. The holders in `lacking` are known
    /// not to have the chunk.
    pub async fn whole_chunk_in(
        &self,
        set: &Arc<ReplicaSet>,
        lacking: &[NodeId],
        chunk: ChunkId,
        chunk_bytes: u32,
    ) -> Result<Vec<Bytes>> {
        if set.data_shards > 0 {
            return self.inner.read_all_shards(set, lacking, chunk, chunk_bytes).await;
        }
        let holders: Vec<NodeId> = set.holders.iter().copied().filter(|node| !lacking.contains(node)).collect();
        let set = Arc::new(ReplicaSet { target: holders.clone(), holders, ..ReplicaSet::clone(set) });
        Ok(vec![self.chunk_in(set, chunk, chunk_bytes, 0..chunk_bytes).await?])
    }

    /// Returns the replicas of a blob, or `None` if its volume is not known, which the read then reports.
    pub fn replica_set_for(&self, blob: BlobId) -> Option<Arc<ReplicaSet>> {
        self.inner.replicas.borrow().set_for_blob(blob).ok()
    }

    /// Returns the best sources for a chunk if its parity may be needed, because a disk with a data shard is down or
    /// busy, or was at the last read, or because parity on this machine saves a transfer.
    pub fn row_sources(&self, chunk: ChunkId) -> Option<RowSources> {
        let set = self.inner.replicas.borrow().set_for_blob(chunk.blob()).ok()?;
        self.inner.row_sources(set, chunk)
    }

    /// Returns the same verified range of all data shards of a chunk.
    pub async fn row(&self, sources: RowSources, chunk: ChunkId, range: Range<u32>) -> Result<Vec<Bytes>> {
        self.inner.read_row(sources, chunk, range).await
    }

    /// Returns the payload of a small object.
    pub async fn inline(&self, blob: BlobId) -> Result<Bytes> {
        let inner = &self.inner;
        let set = inner.replicas.borrow().set_for_owner(blob.owner())?;
        if set.is_sole_member(inner.node) {
            return read_local_inline(inner.metadata.clone(), blob).await;
        }
        // Try the cache first, because ranking the replicas takes longer than a read from memory.
        if let Some(payload) = set.contains(inner.node).then(|| inner.metadata.cached_inline_payload(blob)).flatten() {
            return Ok(payload);
        }
        let is_seek_bound = inner.chunks.is_rotational() || inner.is_on_hard_disks(&set);
        let mut attempts = inner.attempts(&set, |node| {
            let read = inner.inline_at(node, blob);
            // Time the reads. Otherwise a disk would count as idle, and get a hedge for every read that queues at
            // another disk.
            if is_seek_bound { inner.loads.timed(node, read) } else { read }
        });
        // A payload never changes, so any replica that has it will do. Asking another disk of this process pays only if
        // it saves a seek.
        if is_seek_bound {
            inner.balance_local_disks(&mut attempts, blob, true);
        }
        match inner.read_from_any(&set, inner.slow_last(attempts)).await {
            Ok((payload, ..)) => Ok(payload),
            Err(faults) => Err(failure(&set, faults, || format!("cannot read inline payload {blob:?}"))),
        }
    }
}

impl Sources {
    /// Returns one attempt for each replica: this node first, then the others by their distance.
    fn attempts<T>(&self, set: &ReplicaSet, work: impl Fn(NodeId) -> BoxFuture<'static, Result<T>>) -> Vec<Attempt<T>> {
        let local = set.contains(self.node).then_some(self.node);
        let others = set.members().map(|member| member.node).filter(|node| *node != self.node);
        let map = self.replicas.borrow().clone();
        let others = self.remote.by_distance(map.domains(), self.node, others);
        local.into_iter().chain(others).map(|node| Attempt { node, work: work(node) }).collect()
    }

    fn slow_last<T>(&self, mut attempts: Vec<Attempt<T>>) -> Vec<Attempt<T>> {
        attempts.sort_by_cached_key(|attempt| (!self.is_up(attempt.node), self.remote.is_slow(attempt.node)));
        attempts
    }

    /// Returns whether the node is this one, or another disk of this process that is up.
    fn is_local(&self, node: NodeId) -> bool {
        node == self.node || self.remote.is_in_same_process(node)
    }

    /// Spreads reads over the disks of this process by reordering the leading attempts that go to them. With `by_load`,
    /// a shorter queue wins over the disk that may have the blob in its cache.
    fn balance_local_disks<T>(&self, attempts: &mut [Attempt<T>], blob: BlobId, by_load: bool) {
        let local_count = attempts.iter().take_while(|attempt| self.is_local(attempt.node)).count();
        share_among_disks(&mut attempts[..local_count], blob);
        if by_load
            && let Some(at) = self.loads.shorter_queue(attempts[..local_count].iter().map(|attempt| attempt.node))
        {
            attempts.swap(0, at);
        }
    }

    /// Returns whether the replicas are probably on hard disks. SSDs are on record, but hard disks not always. So disks
    /// that are not recorded as SSDs count as hard disks if this node is a hard disk too, or is a recorded SSD.
    fn is_on_hard_disks(&self, set: &ReplicaSet) -> bool {
        let map = self.replicas.borrow();
        (self.chunks.is_rotational() || map.is_ssd(self.node)) && !set.holders.iter().any(|node| map.is_ssd(*node))
    }

    async fn read_from_any<T>(
        &self,
        set: &ReplicaSet,
        attempts: Vec<Attempt<T>>,
    ) -> std::result::Result<(T, NodeId, Vec<Fault>), Vec<Fault>> {
        let first = attempts.first().map(|attempt| attempt.node);
        let is_worth_hedging = |_, waited| {
            let others = set.members().map(|member| member.node);
            let others: Vec<NodeId> = others.filter(|node| Some(*node) != first && self.is_fast(*node)).collect();
            self.loads.are_faster(&others, set.data_shards.max(1).into(), waited)
        };
        let Answers { mut found, faults } = self.hedged(attempts, 1, is_worth_hedging).await;
        match found.pop() {
            Some((node, found)) => Ok((found, node, faults)),
            None => Err(faults),
        }
    }

    /// Runs hedged reads until `needed` attempts have succeeded. `is_worth_hedging` decides whether to also ask a node
    /// after the given wait.
    async fn hedged<T>(
        &self,
        attempts: Vec<Attempt<T>>,
        needed: usize,
        is_worth_hedging: impl Fn(NodeId, Duration) -> bool,
    ) -> Answers<T> {
        let nearest = attempts.iter().filter_map(|attempt| self.remote.round_trip(attempt.node)).min();
        let hedge_delay = HEDGE_DELAY_MIN.max(nearest.unwrap_or_default() * HEDGE_DELAY_ROUND_TRIPS);
        let started_at = Instant::now();
        let mut permits = Vec::new();
        let may_hedge = |next| {
            let permit =
                is_worth_hedging(next, started_at.elapsed()).then(|| self.hedge_permits.try_acquire().ok()).flatten();
            let has_permit = permit.is_some();
            permits.extend(permit);
            has_permit
        };
        hedged_read(attempts, needed, hedge_delay, may_hedge).await
    }

    /// Queues a repair if this node's copy was missing or damaged. `faults` are from a read that other nodes could
    /// answer, and `chunk` is the ID under which this node stores it.
    fn repair_if_bad_locally(&self, faults: &[Fault], chunk: ChunkId) {
        let is_bad = |fault: &Fault| fault.error.kind().is_loss();
        if faults.iter().any(|fault| fault.node == self.node && is_bad(fault)) {
            self.counters.count_bad_local_read();
            self.repairs.add_damaged(chunk);
        }
    }

    fn chunk_at(
        &self,
        node: NodeId,
        chunk: ChunkId,
        range: Range<u32>,
        piece: ChunkPiece,
    ) -> BoxFuture<'static, Result<Bytes>> {
        if node == self.node {
            let chunks = self.chunks.clone();
            return self.loads.timed(node, async move { Ok(chunks.read(chunk, range).await?) });
        }
        let remote = self.remote.clone();
        self.loads.timed(node, async move { remote.read(node, &piece).await })
    }

    fn inline_at(&self, node: NodeId, blob: BlobId) -> BoxFuture<'static, Result<Bytes>> {
        if node == self.node {
            return Box::pin(read_local_inline(self.metadata.clone(), blob));
        }
        let remote = self.remote.clone();
        Box::pin(async move { remote.read_inline(node, blob).await })
    }
}

/// Lets all disks of this machine serve reads. A blob always comes from the same one, so it is cached once.
fn share_among_disks<T>(disks: &mut [T], blob: BlobId) {
    if disks.len() > 1 {
        disks.rotate_left(crc32fast::hash(blob.as_bytes()) as usize % disks.len());
    }
}

async fn read_local_inline(metadata: MetadataStore, blob: BlobId) -> Result<Bytes> {
    let not_found = || Error::new(ErrorKind::NotFound, format!("inline payload {blob:?} is not on this disk"));
    metadata.inline_payload(blob).await?.ok_or_else(not_found)
}

/// Derives the error from the answers, if no replica returned the data.
fn failure(set: &ReplicaSet, faults: Vec<Fault>, describe: impl Fn() -> String) -> Error {
    let kinds: Vec<(NodeId, ErrorKind)> = faults.iter().map(|fault| (fault.node, fault.error.kind())).collect();
    let kind = failure_kind(set, &kinds);
    match faults.into_iter().next() {
        Some(first) => Error::caused_by(
            kind,
            format!("{}: no replica returned it; disk {}", describe(), first.node.0),
            first.error,
        ),
        None => Error::new(kind, format!("{}: it has no replica", describe())),
    }
}

/// Chooses the kind of error for a read that no replica answered. Returns `NotFound` only if so many holders lack the
/// data that it must have been deleted.
fn failure_kind(set: &ReplicaSet, faults: &[(NodeId, ErrorKind)]) -> ErrorKind {
    let lacks_data = |holder: &&NodeId| faults.contains(&(**holder, ErrorKind::NotFound));
    if set.holders.iter().filter(lacks_data).count() >= set.absence_quorum() {
        return ErrorKind::NotFound;
    }
    match faults.split_first() {
        // A disk error on one node concerns only that node, but the same error on all of them is the result.
        Some(((_, ErrorKind::Internal), rest)) if rest.iter().all(|(_, kind)| *kind == ErrorKind::Internal) => {
            ErrorKind::Internal
        }
        Some(_) if faults.iter().all(|(_, kind)| kind.is_loss()) => ErrorKind::Corrupt,
        // A node that may have an intact copy could not be asked.
        _ => ErrorKind::Unavailable,
    }
}

#[cfg(test)]
mod locality_test;

#[cfg(test)]
mod replica_reads_test;

#[cfg(test)]
mod tests {
    use crate::data::read::replica_reads::{failure_kind, share_among_disks};
    use crate::data::replica_map::{ReplicaSet, ReplicaSetId};
    use crate::error::ErrorKind::{Corrupt, Internal, NotFound, OutcomeUnknown, Unavailable};
    use crate::id::{BlobId, GroupId, NodeId, OwnerKey, VolumeId};

    #[test]
    fn each_disk_is_first_for_its_share_of_the_blobs() {
        let mut firsts = [0; 2];
        for number in 0..1000 {
            let mut disks = [0, 1];
            share_among_disks(&mut disks, BlobId::in_volume(OwnerKey(1), 5000 + number / 7, VolumeId(3), number));
            firsts[disks[0]] += 1;
        }
        assert!(firsts.iter().all(|count| *count > 400), "{firsts:?}");
    }

    #[test]
    fn gone_is_what_a_majority_does_not_have() {
        for (kinds, expected) in [
            ([NotFound, NotFound, NotFound], NotFound),
            ([NotFound, NotFound, Unavailable], NotFound),
            ([NotFound, NotFound, Corrupt], NotFound),
            ([NotFound, Unavailable, OutcomeUnknown], Unavailable),
            ([NotFound, Corrupt, Unavailable], Unavailable),
            ([NotFound, Corrupt, Corrupt], Corrupt),
            ([Corrupt, Corrupt, Internal], Unavailable),
            ([Internal, Internal, Internal], Internal),
        ] {
            let holders = [NodeId(1), NodeId(2), NodeId(3)];
            let faults: Vec<_> = holders.into_iter().zip(kinds).collect();
            assert_eq!(failure_kind(&set(ReplicaSetId::Group(GroupId(1)), 3), &faults), expected, "{kinds:?}");
        }
        assert_eq!(failure_kind(&set(ReplicaSetId::Group(GroupId(1)), 1), &[(NodeId(1), Corrupt)]), Corrupt);
        assert_eq!(failure_kind(&set(ReplicaSetId::Group(GroupId(1)), 1), &[]), Unavailable);
    }

    #[test]
    fn gone_from_a_volume_is_what_no_holder_has() {
        let volume = set(ReplicaSetId::Volume(VolumeId(1)), 2);
        for (kinds, expected) in
            [([NotFound, NotFound], NotFound), ([NotFound, Unavailable], Unavailable), ([NotFound, Corrupt], Corrupt)]
        {
            let faults: Vec<_> = [NodeId(1), NodeId(2)].into_iter().zip(kinds).collect();
            assert_eq!(failure_kind(&volume, &faults), expected, "{kinds:?}");
        }
    }

    fn set(id: ReplicaSetId, holders: u64) -> ReplicaSet {
        let holders: Vec<NodeId> = (1..=holders).map(NodeId).collect();
        ReplicaSet { id, target: holders.clone(), holders, data_shards: 0, recoding: Default::default(), step: 0 }
    }
}
