//! Tracks how much free space the disks of the cluster have, as of the last seconds. It learns that from `gossip`,
//! and before format level 4 by polling other nodes (`DISK_SPACE`). Each disk's `Health` measures the space, and
//! `volume_choice` decides which disks get new bytes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all, ready};
use onggi_storage_engine::chunk_store::ChunkStore;
use onggi_storage_engine::disk::{Health, WritePurpose};
use onggi_types::error::ErrorKind as EngineErrorKind;
use parking_lot::{Mutex, RwLock};
use tokio_util::sync::CancellationToken;

use crate::data::replica_map::{ReplicaMapWatch, ReplicaSet};
use crate::error::Result;
use crate::gossip::Gossip;
use crate::id::{NodeId, VolumeId};
use crate::metadata::field::{Field, Record};
use crate::peer::{Caller, Handler, Method, Payload, Peers};

/// The polling interval. A disk that fills up is avoided after this time.
const INTERVAL: Duration = Duration::from_secs(1);
const CALL_LIMIT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("free space of a disk")]
pub struct DiskSpace {
    /// The part of the free space that objects can use.
    pub free_bytes: u64,
    /// Size of the chunks on the disk, with those that are freed and not reclaimed yet.
    pub used_bytes: u64,
    /// Size of the disk, whatever is on it.
    pub total_bytes: u64,
    /// Whether the disk works and has space for objects.
    pub takes_objects: bool,
    pub incoming: Incoming,
}

/// Data that is moving to a disk: the number of incoming replicas and shards whose blobs it has counted, and the bytes
/// that it still has to fetch for them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct Incoming {
    pub replicas: u64,
    pub bytes: u64,
}

/// The free space of all disks, as this node knows it. Clones are cheap and share their state.
#[derive(Clone)]
pub struct DiskSpaces {
    node: NodeId,
    health: Arc<Health>,
    chunks: ChunkStore,
    peers: Peers,
    replicas: ReplicaMapWatch,
    gossip: Gossip,
    /// The answers to polls.
    others: Arc<RwLock<BTreeMap<NodeId, DiskSpace>>>,
    /// The cached used bytes of this node. Counting them visits each extent, which takes too long for each upload.
    used_bytes: Arc<AtomicU64>,
    /// The bytes left to fetch for each volume that this node is joining. `incoming` is their last sum.
    missing_bytes: Arc<Mutex<BTreeMap<VolumeId, u64>>>,
    incoming: Arc<Mutex<Incoming>>,
}

impl DiskSpaces {
    pub fn new(
        node: NodeId,
        health: Arc<Health>,
        chunks: ChunkStore,
        peers: Peers,
        replicas: ReplicaMapWatch,
        gossip: Gossip,
    ) -> Self {
        let (others, used_bytes, missing_bytes, incoming) = Default::default();
        Self { node, health, chunks, peers, replicas, gossip, others, used_bytes, missing_bytes, incoming }
    }

    pub(crate) fn has_counted(&self, volume: VolumeId) -> bool {
        self.missing_bytes.lock().contains_key(&volume)
    }

    /// Records how many bytes this node lacks in volumes that it is joining.
    pub(crate) fn set_missing_bytes(&self, bytes: BTreeMap<VolumeId, u64>) {
        self.missing_bytes.lock().extend(bytes);
    }

    pub(crate) fn count_arrived(&self, volume: VolumeId, bytes: u64) {
        self.missing_bytes.lock().entry(volume).and_modify(|missing| *missing = missing.saturating_sub(bytes));
    }

    fn sum_incoming(&self) -> Incoming {
        let map = self.replicas.borrow().clone();
        let new_replicas = |set: Arc<ReplicaSet>| set.newcomers().filter(|newcomer| newcomer.node == self.node).count();
        let mut sum = Incoming::default();
        self.missing_bytes.lock().retain(|volume, bytes| {
            let replicas = map.set_for_volume(*volume).map_or(0, new_replicas) as u64;
            if replicas > 0 {
                sum = Incoming { replicas: sum.replicas + replicas, bytes: sum.bytes + *bytes };
            }
            replicas > 0
        });
        sum
    }

    /// Returns the last known free space, or `None` for a node that did not answer yet.
    pub fn get(&self, node: NodeId) -> Option<DiskSpace> {
        if node == self.node {
            return Some(self.local_space());
        }
        self.gossip.space(node).or_else(|| self.others.read().get(&node).copied())
    }

    /// Returns whether the node can probably be reached, and its disk used.
    pub fn is_up(&self, node: NodeId) -> bool {
        if node == self.node { self.health.poison().cause().is_none() } else { self.peers.is_up(node) }
    }

    /// Returns whether this disk is too full even for the metadata of bodies that are stored elsewhere.
    pub fn refuses_references(&self) -> bool {
        self.health.admit(WritePurpose::AddReference).is_err_and(|error| error.kind == EngineErrorKind::Full)
    }

    /// Keeps the figures up to date, until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        loop {
            self.measure();
            if !self.gossip.is_running() {
                self.poll_all_nodes().await;
            }
            if stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_none() {
                return;
            }
        }
    }

    pub(crate) fn local_space(&self) -> DiskSpace {
        let status = self.health.status();
        let used_bytes = self.used_bytes.load(Ordering::Relaxed);
        let free_bytes = status.available_bytes;
        let total_bytes = status.total_bytes;
        let incoming = *self.incoming.lock();
        DiskSpace { free_bytes, used_bytes, total_bytes, takes_objects: status.accepts_objects, incoming }
    }

    fn measure(&self) {
        let stored = self.chunks.status();
        self.used_bytes.store(stored.live_bytes + stored.dead_bytes, Ordering::Relaxed);
        let incoming = self.sum_incoming();
        *self.incoming.lock() = incoming;
        self.health.set_has_other_disks(self.replicas.borrow().nodes().iter().any(|node| *node != self.node));
    }

    async fn poll_all_nodes(&self) {
        let nodes = self.replicas.borrow().nodes().to_vec();
        let up = nodes.into_iter().filter(|node| *node != self.node && self.peers.is_up(*node));
        let poll = async |node: NodeId| {
            let answer = self.peers.call(node, Method::DISK_SPACE, Payload::new(), CALL_LIMIT).await.ok()?;
            Some((node, DiskSpace::from_bytes(&answer).ok()?))
        };
        let answers = join_all(up.map(poll)).await;
        let mut others = self.others.write();
        others.extend(answers.into_iter().flatten());
    }

    pub fn handler(&self) -> impl Handler {
        let spaces = self.clone();
        move |_from: Caller, _request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            Box::pin(ready(Ok(vec![spaces.local_space().to_bytes()])))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_version_1() {
        let incoming = Incoming { replicas: 2, bytes: 4 };
        let space = DiskSpace { free_bytes: 300, used_bytes: 5, total_bytes: 400, takes_objects: true, incoming };
        assert_eq!(space.to_bytes().as_ref(), [1, 0xAC, 2, 5, 0x90, 3, 1, 2, 4]);
        assert_eq!(DiskSpace::from_bytes(&space.to_bytes()).expect("reads"), space);
    }
}
