//! Compares this node with the other seats of its volumes, and fetches what it lacks: to take a seat, after a start, and
//! regularly.
//! Owns: the list that nodes give each other of their blobs (`VOLUME_BLOBS`), and when a newcomer is complete.
//! Does not own: how a chunk is fetched (`repair`), and who should have a seat (`placement`).
//! Invariant: a node asks for its seat only after the lists of so many seats that every acknowledged blob was on one of
//! them, and after it has fetched everything on these lists that has a name or may get one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use onggi_storage_engine::chunk_store::ChunkStore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::data::blob_changes::StoredChunk;
use crate::data::names::BlobNames;
use crate::data::open_blobs::OpenBlobs;
use crate::data::repair::{FETCHES_MAX, Repairer};
use crate::data::replica_map::{ReplicaMap, ReplicaMapWatch, ReplicaSet};
use crate::data::rooms::Rooms;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, NodeId, VolumeId};
use crate::metadata::field::{Field, Record};
use crate::peer::{Caller, Handler, Method, Payload, Peers};

/// Interval for checking whether this node is getting a seat.
const TICK: Duration = Duration::from_secs(1);
/// Pause after a comparison that could not be completed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const CALL_LIMIT: Duration = Duration::from_secs(20);
/// Blobs on one page of a list, and how many the asked node looks at for it.
const PAGE_BLOBS: usize = 256;
const PAGE_LOOKS: usize = 16 * 1024;
/// Chunks on one page. A page ends after the blob with which it has more.
const PAGE_CHUNKS: usize = 64 * 1024;

#[derive(Clone)]
pub struct Seats {
    parts: Arc<SeatsParts>,
}

pub struct SeatsParts {
    pub node: NodeId,
    pub peers: Peers,
    pub chunks: ChunkStore,
    pub replicas: ReplicaMapWatch,
    pub repairer: Repairer,
    pub names: BlobNames,
    pub open: OpenBlobs,
    pub rooms: Rooms,
    /// Time between two comparisons.
    pub interval: Duration,
    pub take_seat: TakeSeat,
}

/// Puts on record that this node has everything in a volume, unless its nodes have changed since.
pub type TakeSeat = Arc<dyn Fn(VolumeId, Arc<ReplicaSet>) -> BoxFuture<'static, Result<()>> + Send + Sync>;

#[derive(Debug, PartialEq, Field, Record)]
#[record("request for a list of blobs")]
struct ListRequest {
    volumes: Vec<VolumeId>,
    after: Option<BlobId>,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("list of blobs")]
struct List {
    blobs: Vec<ListedBlob>,
    /// Where the next page begins. `None`: this was the last one.
    next: Option<BlobId>,
}

#[derive(Debug, PartialEq, Field)]
struct ListedBlob {
    blob: BlobId,
    /// Numbers and sizes of the chunks that are durable.
    chunks: Vec<StoredChunk>,
    /// The blob may get a name, because its writer is or was at work a short time ago.
    is_open: bool,
}

impl Seats {
    pub fn new(parts: SeatsParts) -> Self {
        Self { parts: Arc::new(parts) }
    }

    /// Runs until `stop`. The first comparison begins at once, because this node may have missed something, and so does
    /// one after another node was away.
    pub async fn run(self, stop: CancellationToken) {
        let (mut due, mut away) = (Instant::now(), BTreeSet::new());
        while !stop.is_cancelled() {
            let still_away = self.away();
            if away.difference(&still_away).next().is_some() {
                due = due.min(Instant::now() + TICK);
            }
            away = still_away;
            let is_due = Instant::now() >= due;
            let volumes = self.volumes(is_due);
            if !volumes.is_empty() {
                stop.run_until_cancelled(self.count_missing(&volumes)).await;
                let whole = self.round(volumes, &stop).await;
                if is_due {
                    due = Instant::now() + if whole { self.parts.interval } else { RETRY_PAUSE };
                } else if !whole {
                    stop.run_until_cancelled(tokio::time::sleep(RETRY_PAUSE)).await;
                }
            }
            stop.run_until_cancelled(tokio::time::sleep(TICK)).await;
        }
    }

    /// Returns the nodes that cannot be reached and have a seat beside this one.
    fn away(&self) -> BTreeSet<NodeId> {
        let map = self.parts.replicas.borrow();
        let shared = map.volumes().filter(|(_, set)| set.contains(self.parts.node));
        let others = shared.flat_map(|(_, set)| set.voters.iter().copied());
        others.filter(|node| *node != self.parts.node && !self.parts.peers.is_up(*node)).collect()
    }

    /// Returns the volumes in which this node is getting a seat, or all of those that other nodes have, too.
    fn volumes(&self, all: bool) -> BTreeMap<VolumeId, Arc<ReplicaSet>> {
        let map = self.parts.replicas.borrow();
        let node = self.parts.node;
        let wanted = |set: &ReplicaSet| match all {
            true => set.contains(node) && !set.is_only(node),
            false => set.learners().any(|learner| learner.node == node),
        };
        map.volumes().filter(|(_, set)| wanted(set)).map(|(volume, set)| (volume, set.clone())).collect()
    }

    /// Counts what this node lacks in the volumes where it is getting a seat, so that the status can say what is left.
    async fn count_missing(&self, volumes: &BTreeMap<VolumeId, Arc<ReplicaSet>>) {
        let SeatsParts { node, peers, rooms, .. } = &*self.parts;
        let mut sources: BTreeMap<NodeId, Vec<VolumeId>> = BTreeMap::new();
        for (volume, set) in volumes {
            let is_new = set.learners().any(|learner| learner.node == *node) && !rooms.has_counted(*volume);
            let source = set.voters.iter().find(|seat| is_new && *seat != node && peers.is_up(**seat));
            source.inspect(|source| sources.entry(**source).or_default().push(*volume));
        }
        for (source, shared) in sources {
            match self.count_with(source, &shared).await {
                Ok(bytes) => rooms.expect(bytes),
                Err(error) => tracing::debug!(source = source.0, %error, "cannot count the blobs of volumes yet"),
            }
        }
    }

    async fn count_with(&self, source: NodeId, volumes: &[VolumeId]) -> Result<BTreeMap<VolumeId, u64>> {
        let mut bytes: BTreeMap<VolumeId, u64> = volumes.iter().map(|volume| (*volume, 0)).collect();
        let mut after = None;
        loop {
            let list = self.list_of(source, volumes, after).await?;
            let map = self.parts.replicas.borrow().clone();
            for (blob, _, chunks) in self.missing(&map, list.blobs).await? {
                if let Some(sum) = map.volume_of(blob).and_then(|volume| bytes.get_mut(&volume)) {
                    *sum += bytes_of(&chunks);
                }
            }
            after = list.next;
            if after.is_none() {
                return Ok(bytes);
            }
        }
    }

    async fn list_of(&self, source: NodeId, volumes: &[VolumeId], after: Option<BlobId>) -> Result<List> {
        let request = ListRequest { volumes: volumes.to_vec(), after };
        let answer = self.parts.peers.call(source, Method::VOLUME_BLOBS, vec![request.to_bytes()], CALL_LIMIT);
        Ok(List::from_bytes(&answer.await?)?)
    }

    /// Compares these volumes with all seats that are up. Returns `false` if something could not be fetched or asked.
    async fn round(&self, volumes: BTreeMap<VolumeId, Arc<ReplicaSet>>, stop: &CancellationToken) -> bool {
        let mut sources: BTreeMap<NodeId, Vec<VolumeId>> = BTreeMap::new();
        for (volume, set) in &volumes {
            for seat in set.voters.iter().filter(|seat| **seat != self.parts.node) {
                sources.entry(*seat).or_default().push(*volume);
            }
        }
        // A node with two shards is named twice, and its list counts for both.
        let (mut seen, mut whole): (BTreeMap<VolumeId, usize>, bool) = (BTreeMap::new(), true);
        for (source, shared) in sources {
            if !self.parts.peers.is_up(source) {
                continue;
            }
            match self.compare_with(source, &shared, stop).await {
                Ok(failed) => {
                    whole &= failed.is_empty();
                    let complete = shared.into_iter().filter(|volume| !failed.contains(volume));
                    complete.for_each(|volume| *seen.entry(volume).or_default() += 1);
                }
                Err(error) => {
                    tracing::debug!(source = source.0, %error, "cannot compare volumes with another node yet");
                    whole = false;
                }
            }
            if stop.is_cancelled() {
                return false;
            }
        }
        for (volume, set) in volumes {
            let is_newcomer = set.learners().any(|learner| learner.node == self.parts.node);
            let is_complete = seen.get(&volume).is_some_and(|seen| *seen >= lists_needed(&set));
            if is_newcomer
                && is_complete
                && let Err(error) = (self.parts.take_seat)(volume, set).await
            {
                tracing::debug!(volume = volume.0, %error, "cannot take a seat yet");
                whole = false;
            }
        }
        whole
    }

    /// Fetches what `source` has in these volumes and this node lacks. Returns the volumes that are still incomplete.
    async fn compare_with(
        &self,
        source: NodeId,
        volumes: &[VolumeId],
        stop: &CancellationToken,
    ) -> Result<BTreeSet<VolumeId>> {
        let mut failed = BTreeSet::new();
        let mut after = None;
        loop {
            let list = self.list_of(source, volumes, after).await?;
            failed.extend(self.fetch_missing(list.blobs, stop).await?);
            match list.next {
                _ if stop.is_cancelled() => return Err(Error::new(ErrorKind::Unavailable, "this node is stopping")),
                Some(next) => after = Some(next),
                None => return Ok(failed),
            }
        }
    }

    /// Returns this node's part of each listed blob that it lacks something of, whether the blob is open, and the chunks.
    async fn missing(
        &self,
        map: &ReplicaMap,
        listed: Vec<ListedBlob>,
    ) -> Result<Vec<(BlobId, bool, Vec<StoredChunk>)>> {
        // The other node has other shards, with chunks of the same sizes. If it has two, it lists each blob twice.
        let mut wanted: BTreeMap<BlobId, (bool, BTreeSet<StoredChunk>)> = BTreeMap::new();
        for ListedBlob { blob, chunks, is_open } in listed {
            for part in map.set_of_blob(blob)?.parts_on(self.parts.node, blob) {
                let (may_get_name, of_part) = wanted.entry(part).or_default();
                *may_get_name |= is_open;
                of_part.extend(&chunks);
            }
        }
        let stored = self.parts.chunks.chunks_of(wanted.keys().copied().collect()).await?;
        let mut missing = Vec::new();
        for ((blob, (is_open, chunks)), stored) in wanted.into_iter().zip(stored) {
            let lacks = |chunk: &StoredChunk| stored.binary_search(chunk).is_err();
            let chunks: Vec<StoredChunk> = chunks.into_iter().filter(lacks).collect();
            if !chunks.is_empty() {
                missing.push((blob, is_open, chunks));
            }
        }
        Ok(missing)
    }

    async fn fetch_missing(&self, listed: Vec<ListedBlob>, stop: &CancellationToken) -> Result<Vec<VolumeId>> {
        let map = self.parts.replicas.borrow().clone();
        let mut missing = self.missing(&map, listed).await?;
        let (mut unnamed, mut failed) = (BTreeSet::new(), Vec::new());
        let closed = missing.iter().filter(|(_, is_open, _)| !is_open).map(|(blob, ..)| *blob);
        for (group, blobs) in self.parts.names.by_group(closed) {
            // A blob without a name would be fetched again after each sweep, until every seat has been swept.
            unnamed.extend(self.parts.names.unnamed(group, blobs).await?);
        }
        missing.retain(|(blob, ..)| !unnamed.contains(blob));
        let fetch = async |(blob, _, chunks): (BlobId, bool, Vec<StoredChunk>)| {
            if stop.is_cancelled() {
                return Some(blob);
            }
            match self.parts.repairer.bring_chunks(blob, &chunks).await {
                Ok(()) => {
                    map.volume_of(blob).inspect(|volume| self.parts.rooms.count_arrived(*volume, bytes_of(&chunks)));
                    None
                }
                Err(error) => {
                    tracing::debug!(?blob, %error, "cannot fetch a blob of a volume yet");
                    Some(blob)
                }
            }
        };
        let mut fetches = std::pin::pin!(stream::iter(missing).map(fetch).buffer_unordered(FETCHES_MAX));
        while let Some(fetched) = fetches.next().await {
            failed.extend(fetched.and_then(|blob| map.volume_of(blob)));
        }
        Ok(failed)
    }

    /// Gives other nodes the lists of this one.
    pub fn handler(&self) -> impl Handler {
        let parts = self.parts.clone();
        move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let parts = parts.clone();
            Box::pin(async move {
                let request = ListRequest::from_bytes(&request)?;
                Ok(vec![parts.list(request).await?.to_bytes()])
            })
        }
    }
}

impl SeatsParts {
    async fn list(&self, request: ListRequest) -> Result<List> {
        let map = self.replicas.borrow().clone();
        let volumes: BTreeSet<VolumeId> = request.volumes.into_iter().collect();
        check_known(&map, &volumes)?;
        let (mut after, mut looks, mut chunks, mut listed) = (request.after, 0, 0, Vec::new());
        while listed.len() < PAGE_BLOBS && looks < PAGE_LOOKS && chunks < PAGE_CHUNKS {
            let page = self.chunks.blobs(after, PAGE_BLOBS).await?;
            let Some((last, _)) = page.last() else { return Ok(List { blobs: listed, next: None }) };
            (after, looks) = (Some(*last), looks + page.len());
            let is_wanted = |blob: &BlobId| map.volume_of(*blob).is_some_and(|volume| volumes.contains(&volume));
            let blobs: Vec<BlobId> = page.into_iter().map(|(blob, _)| blob).filter(is_wanted).collect();
            for (blob, stored) in blobs.iter().zip(self.chunks.chunks_of(blobs.clone()).await?) {
                chunks += stored.len();
                listed.push(ListedBlob { blob: *blob, chunks: stored, is_open: self.open.protects(*blob) });
            }
        }
        Ok(List { blobs: listed, next: after })
    }
}

fn bytes_of(chunks: &[StoredChunk]) -> u64 {
    chunks.iter().map(|(_, bytes)| u64::from(*bytes)).sum()
}

/// Fails if this node has not heard of one of the volumes. Old blobs do not name theirs, so they would be left out.
fn check_known(map: &ReplicaMap, volumes: &BTreeSet<VolumeId>) -> Result<()> {
    let known: BTreeSet<VolumeId> = map.volumes().map(|(volume, _)| volume).collect();
    match volumes.difference(&known).next() {
        None => Ok(()),
        Some(volume) => {
            Err(Error::new(ErrorKind::Unavailable, format!("volume {} is not known to this node yet", volume.0)))
        }
    }
}

/// Returns how many seats must be listed to see every blob that was acknowledged.
fn lists_needed(set: &ReplicaSet) -> usize {
    set.voters.len() + 1 - set.needed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::replica_map::Holder;
    use crate::id::OwnerKey;

    #[test]
    fn an_acknowledged_blob_is_on_one_of_the_lists() {
        let set = |seats: u64, data_shards| {
            let voters: Vec<NodeId> = (1..=seats).map(NodeId).collect();
            ReplicaSet { holder: Holder::Volume(VolumeId(1)), target: voters.clone(), voters, data_shards }
        };
        assert_eq!([1, 2, 3, 4].map(|seats| lists_needed(&set(seats, 0))), [1, 1, 2, 2]);
        assert_eq!([4, 7].map(|seats| lists_needed(&set(seats, seats as u8 - 2))), [2, 2]);
    }

    /// Different releases in one cluster must understand each other.
    #[test]
    fn bytes_of_version_1() {
        let blob = BlobId::new(OwnerKey(1), 2, 3);
        let request = ListRequest { volumes: vec![VolumeId(7), VolumeId(300)], after: None };
        assert_eq!(request.to_bytes().as_ref(), [1, 2, 7, 0xAC, 2, 0]);
        assert_eq!(ListRequest::from_bytes(&request.to_bytes()).expect("reads"), request);
        let list = List { blobs: vec![ListedBlob { blob, chunks: vec![(0, 5)], is_open: true }], next: Some(blob) };
        let bytes = list.to_bytes();
        assert_eq!((bytes[..2].to_vec(), bytes[24..29].to_vec(), bytes.len()), (vec![1, 1], vec![1, 0, 5, 1, 1], 51));
        assert_eq!(List::from_bytes(&bytes).expect("reads"), list);
    }
}
