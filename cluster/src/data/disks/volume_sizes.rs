//! How many bytes each volume has on a disk, as a copy or one shard. This module counts them regularly, and serves the
//! sums to other nodes (`VOLUME_SIZES`, `LARGE_BLOB_SIZES`). `placement` uses them to move volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all, ready};
use onggi_storage_engine::chunk_store::ChunkStore;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::data::replica_map::ReplicaMapWatch;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{NodeId, VolumeId};
use crate::metadata::field::{Field, Record};
use crate::metadata::volume::VolumeRecord;
use crate::peer::{Caller, Handler, Handlers, Method, Payload, Peers};

const CALL_LIMIT: Duration = Duration::from_secs(2);
/// Blobs in one step of a count, and the pause after it: at most 25,000 blobs a second.
const PAGE_BLOBS: usize = 256;
const PAGE_PAUSE: Duration = Duration::from_millis(10);

/// Interval for checking whether a count is due early. Counting takes a twentieth of the time at most.
const CHANGE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

type Sizes = BTreeMap<VolumeId, u64>;

/// The blobs that a sum includes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Blobs {
    All,
    /// Copies that are large enough for any default erasure code.
    Large,
}

impl Blobs {
    fn method(self) -> Method {
        match self {
            Self::All => Method::VOLUME_SIZES,
            Self::Large => Method::LARGE_BLOB_SIZES,
        }
    }
}

/// The sizes of the volumes on this disk. Clones are cheap and share their state.
#[derive(Clone)]
pub struct VolumeSizes {
    node: NodeId,
    peers: Peers,
    chunks: ChunkStore,
    replicas: ReplicaMapWatch,
    /// Pause between two counts.
    interval: Duration,
    large_bytes_min: u64,
    /// Empty until the first count has ended.
    sizes: Arc<Mutex<BTreeMap<Blobs, Sizes>>>,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("sizes of volumes")]
struct SizesAnswer {
    bytes: Vec<(VolumeId, u64)>,
}

impl VolumeSizes {
    pub fn new(
        node: NodeId,
        peers: Peers,
        chunks: ChunkStore,
        replicas: ReplicaMapWatch,
        interval: Duration,
        large_bytes_min: u64,
    ) -> Self {
        Self { node, peers, chunks, replicas, interval, large_bytes_min, sizes: Arc::default() }
    }

    /// Counts regularly, until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            let started_at = Instant::now();
            let live_bytes = self.chunks.status().live_bytes;
            let switches = self.code_switch_count();
            match stop.run_until_cancelled(self.count()).await {
                Some(Ok(sizes)) => *self.sizes.lock() = sizes,
                Some(Err(error)) => tracing::warn!(%error, "cannot count the bytes of the volumes; trying again later"),
                None => return,
            }
            stop.run_until_cancelled(self.wait_for_change(live_bytes, switches, started_at.elapsed())).await;
        }
    }

    /// Waits until the next count is due: after the interval, when the disk has a tenth more or less than
    /// `counted_bytes`, or when a volume has switched its code, which changes its size. With only the interval, a
    /// machine that is added would get nothing of what was stored in the last hour.
    async fn wait_for_change(&self, counted_bytes: u64, switches: usize, count_time: Duration) {
        let end = Instant::now() + self.interval;
        while Instant::now() < end {
            tokio::time::sleep_until(end.min(Instant::now() + CHANGE_CHECK_INTERVAL.max(count_time * 20))).await;
            if self.chunks.status().live_bytes.abs_diff(counted_bytes) > counted_bytes / 10
                || self.code_switch_count() != switches
            {
                return;
            }
        }
    }

    fn code_switch_count(&self) -> usize {
        self.replicas.borrow().code_switch_count()
    }

    async fn count(&self) -> Result<BTreeMap<Blobs, Sizes>> {
        // Count each shard separately, because a disk with two shards of a volume has twice as much of it as others.
        let mut sizes = BTreeMap::<(VolumeId, Option<u8>), u64>::new();
        let mut after = None;
        let mut large = Sizes::new();
        loop {
            let page = self.chunks.blobs(after, PAGE_BLOBS).await?;
            let Some((last, _)) = page.last() else {
                let mut largest = Sizes::new();
                for ((volume, _), bytes) in sizes {
                    largest.entry(volume).and_modify(|known| *known = bytes.max(*known)).or_insert(bytes);
                }
                return Ok([(Blobs::All, largest), (Blobs::Large, large)].into());
            };
            after = Some(*last);
            let map = self.replicas.borrow().clone();
            for (blob, bytes) in page {
                let is_current = map.set_for_blob(blob).is_ok_and(|set| set.is_current_code(blob));
                if !is_current {
                    continue;
                }
                let Some(volume) = map.volume_of(blob) else { continue };
                *sizes.entry((volume, blob.shard_number())).or_default() += bytes;
                if blob.shard_number().is_none() && bytes >= self.large_bytes_min {
                    *large.entry(volume).or_default() += bytes;
                }
            }
            tokio::time::sleep(PAGE_PAUSE).await;
        }
    }

    /// Returns how many bytes each copy or shard of these volumes has, or `None` if no holder of one of them knows it.
    /// The largest answer counts, because a node that has just joined the placement has not counted the volume yet.
    pub async fn fetch(&self, volumes: &[VolumeRecord]) -> Option<Sizes> {
        self.sums(volumes, Blobs::All).await
    }

    /// Like `fetch`, for the blobs in volumes of copies that are large enough for any erasure code. Needs format level 3.
    pub async fn fetch_for_large_blobs(&self, volumes: &[VolumeRecord]) -> Option<Sizes> {
        self.sums(volumes, Blobs::Large).await
    }

    async fn sums(&self, volumes: &[VolumeRecord], blobs: Blobs) -> Option<Sizes> {
        let nodes: BTreeSet<NodeId> = volumes.iter().flat_map(VolumeRecord::nodes).collect();
        let ask = async |node: NodeId| Some((node, self.ask(node, blobs).await.ok()?));
        let answers: BTreeMap<NodeId, Sizes> =
            join_all(nodes.into_iter().map(ask)).await.into_iter().flatten().collect();
        let mut largest = Sizes::new();
        for (volume, bytes) in answers.values().flatten() {
            largest.entry(*volume).and_modify(|known| *known = (*bytes).max(*known)).or_insert(*bytes);
        }
        let size = |volume: &VolumeRecord| {
            let is_known = volume.holders.iter().any(|holder| answers.contains_key(holder));
            is_known.then(|| (volume.volume, largest.get(&volume.volume).copied().unwrap_or(0)))
        };
        volumes.iter().map(size).collect()
    }

    async fn ask(&self, node: NodeId, blobs: Blobs) -> Result<Sizes> {
        if node == self.node {
            return self.local_sizes(blobs);
        }
        if !self.peers.is_up(node) {
            return Err(Error::new(ErrorKind::Unavailable, "the disk cannot be reached"));
        }
        let answer = self.peers.call(node, blobs.method(), Payload::new(), CALL_LIMIT).await?;
        Ok(SizesAnswer::from_bytes(&answer)?.bytes.into_iter().collect())
    }

    fn local_sizes(&self, blobs: Blobs) -> Result<Sizes> {
        let unknown = || Error::new(ErrorKind::Unavailable, "the sizes of the volumes are not known yet");
        self.sizes.lock().get(&blobs).cloned().ok_or_else(unknown)
    }

    pub fn handlers(&self, handlers: Handlers) -> Handlers {
        let with = |handlers: Handlers, blobs: Blobs| handlers.with(blobs.method(), self.handler(blobs));
        [Blobs::All, Blobs::Large].into_iter().fold(handlers, with)
    }

    fn handler(&self, blobs: Blobs) -> impl Handler {
        let sizes = self.clone();
        move |_from: Caller, _request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let answer = |sizes: Sizes| vec![SizesAnswer { bytes: sizes.into_iter().collect() }.to_bytes()];
            Box::pin(ready(sizes.local_sizes(blobs).map(answer)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Different releases in one cluster must understand each other.
    #[test]
    fn bytes_of_version_1() {
        let answer = SizesAnswer { bytes: vec![(VolumeId(7), 300)] };
        assert_eq!(answer.to_bytes().as_ref(), [1, 1, 7, 0xAC, 2]);
        assert_eq!(SizesAnswer::from_bytes(&answer.to_bytes()).expect("reads"), answer);
    }
}
