//! Chooses where the bodies of this node are written, and gives access to each of those replicas.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use onggi_storage_engine::chunk_store::ChunkStore;
use onggi_storage_engine::env::Random;
use onggi_types::layout::Code;
use tokio::sync::Semaphore;

use crate::data::blob_changes::BlobLayout;
use crate::data::counters::Counters;
use crate::data::disks::conditions::Conditions;
use crate::data::disks::free_space::{DiskSpace, DiskSpaces};
use crate::data::read::replica_reads::ReplicaReads;
use crate::data::remote_chunks::RemoteChunks;
use crate::data::repair::RepairQueue;
use crate::data::replica_map::{ReplicaMap, ReplicaMapWatch, ReplicaSet, ReplicaSetId};
use crate::data::write::replica::Replica;
use crate::data::write::volume_choice::{self, DiskStatusFn};
use crate::data::write::write_rates::DiskWriteRates;
use crate::error::{Error, ErrorKind, Result};
use crate::format_level::FormatLevel;
use crate::id::{BlobId, NodeId, OwnerKey, VolumeId};
use crate::metadata::system_change::SystemChange;
use crate::metadata::tier::TierId;

/// How long an upload waits for the first volumes of a cluster. Creating them takes about a second.
const FIRST_VOLUMES_WAIT_MAX: Duration = Duration::from_secs(15);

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
    pub(super) node: NodeId,
    chunks: ChunkStore,
    pub(super) remote: RemoteChunks,
    pub(super) reads: ReplicaReads,
    pub(super) replicas: ReplicaMapWatch,
    pub(super) level: FormatLevel,
    spaces: DiskSpaces,
    random: Arc<dyn Random>,
    /// A counter that makes the IDs of the blobs in a volume unique.
    blob_counter: AtomicU64,
    repairs: RepairQueue,
    pub counters: Arc<Counters>,
    pub background_permits: Arc<Semaphore>,
    pub(super) write_rates: DiskWriteRates,
    pub(super) conditions: Conditions,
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
    pub(super) fn parity_chunks_max(&self) -> usize {
        let map = self.replicas.borrow();
        let codes = map.new_volumes().keys().filter(|(data, _)| *data > 0);
        codes.map(|(data, parity)| parity.div_ceil(usize::from(*data))).max().unwrap_or(0)
    }

    pub(super) fn has_first_volumes(&self) -> bool {
        self.replicas.borrow().has_first_volumes()
    }

    /// Waits for the first volumes of a cluster that was just founded, or upgraded from release 0.1.0.
    pub(super) async fn wait_for_first_volumes(&self) -> Result<()> {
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
    pub(super) fn place(&self, shards_max: u64) -> Result<Arc<ReplicaSet>> {
        let map = self.replicas.borrow().clone();
        let fast = self.choose_volume(&map, shards_max, &|node| self.disk_status_unless_slow(node));
        let set = fast.or_else(|_| self.choose_volume(&map, shards_max, &|node| self.disk_status(node)))?;
        Ok(self.avoid_unresponsive_disks(&map, &set).unwrap_or(set))
    }

    /// Like `place`, but chooses full copies if there are metadata disks, or if a read of the shards would need several
    /// hard disks.
    pub(super) fn place_for_one_seek(&self, shards_max: u64) -> Result<Arc<ReplicaSet>> {
        let map = self.replicas.borrow().clone();
        if map.metadata_disks().is_empty() {
            let set = self.place(shards_max)?;
            if map.seeks_to_read(&set, self.chunks.is_rotational()) <= 1 {
                return Ok(set);
            }
        }
        self.place(0)
    }

    /// Like `place`, among the volumes of a local tier.
    pub(super) fn place_in_tier(&self, tier: TierId, shards_max: u64) -> Result<Arc<ReplicaSet>> {
        let map = self.replica_map();
        let choose = |disk_status: DiskStatusFn<'_>| {
            volume_choice::choose_in_tier(&map, tier, shards_max, disk_status, || self.random.next_u64())
        };
        choose(&|node| self.disk_status_unless_slow(node)).or_else(|_| choose(&|node| self.disk_status(node)))
    }

    pub fn replica_map(&self) -> Arc<ReplicaMap> {
        self.replicas.borrow().clone()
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

    pub(super) fn choose_volume(
        &self,
        map: &ReplicaMap,
        shards_max: u64,
        disk_status: DiskStatusFn<'_>,
    ) -> Result<Arc<ReplicaSet>> {
        volume_choice::choose(map, self.code, shards_max, disk_status, || self.random.next_u64())
    }

    /// Chooses a volume for a small blob. Returns `None` if it should be stored inline in the command.
    pub(super) fn place_small(&self, owner: OwnerKey) -> Option<Arc<ReplicaSet>> {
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
    pub(super) fn disk_status_unless_slow(&self, node: NodeId) -> (bool, Option<DiskSpace>) {
        if self.remote.is_slow(node) { (false, None) } else { self.disk_status(node) }
    }

    /// Returns the ID that a new blob has in this volume.
    pub fn blob_in(&self, volume: VolumeId, blob: BlobId) -> BlobId {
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
    pub(super) fn has_space(&self) -> bool {
        let has_space =
            |node: &NodeId| self.spaces.is_up(*node) && self.spaces.get(*node).is_none_or(|space| space.takes_objects);
        // A node that was just founded is not on its own map yet.
        has_space(&self.node) || self.replicas.borrow().nodes().iter().any(has_space)
    }

    pub fn set_by_id(&self, id: ReplicaSetId) -> Result<Arc<ReplicaSet>> {
        self.replicas.borrow().set_by_id(id)
    }

    /// Returns on how many holders a body should be durable before it is acknowledged, as long as they are healthy.
    pub(super) fn preferred_write_quorum(&self, set: &ReplicaSet) -> usize {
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
