//! Frees the chunks of unreferenced blobs, which are found in three ways. Blobs that `apply` freed are removed when
//! nobody reads them (`deleted`), and those of a volume that moved away when its new disks have them (`moved`). A slow
//! pass over the chunk index finds the rest: blobs that were never referenced (refused commits, crashes), or whose
//! removal got lost. The chunk store's garbage collection then reclaims the space.
//!
//! Invariant: the pass frees a blob only if the *current* state of its group had no reference to it, at a time when the
//! blob was older than the grace period and not protected by `OpenBlobs`; or if this node has had no part in its volume
//! or group for a grace period, the system group says so now, and the volume's new disks have it. The state must be
//! current because a replica that lags knows fewer references than there are. A commit makes the reference before it is
//! acknowledged, and blob IDs are never reused.

mod deleted;
mod departed_volumes;
mod moved;
#[cfg(test)]
mod nodes_test;
mod notes;
mod queue;
pub(crate) mod references;
#[cfg(test)]
mod sweep_test;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use onggi_storage_engine::chunk_store::ChunkStore;
use onggi_storage_engine::env::Clock;
use onggi_storage_engine::metadata_store::MetadataStore;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::group_state::{GroupState, GroupStates};
use crate::data::disks::free_space::DiskSpaces;
use crate::data::garbage::departed_volumes::DepartedVolumes;
use crate::data::garbage::references::{BlobReferences, without_reference};
use crate::data::group_state::Departed;
use crate::data::read::readers::Readers;
use crate::data::remote_chunks::RemoteChunks;
use crate::data::repair::holdings::Holdings;
use crate::data::replica_map::{ReplicaMap, ReplicaMapWatch, ReplicaSet, ReplicaSetId};
use crate::data::tiers::TierSweeper;
use crate::data::write::open_blobs::OpenBlobs;
use crate::data::write::open_blobs::ReceivedBlobs;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, GroupId, NodeId, VolumeId};

pub use queue::FreedQueue;

#[derive(Clone, Copy, Debug)]
pub struct SweepOptions {
    /// Interval for comparing the chunk index with the references.
    pub interval: Duration,
    /// How long unreferenced chunks are kept. No pass begins sooner after the start, because nothing else protects
    /// blobs that were being written here before it.
    pub grace: Duration,
}

/// Interval for looking for work.
const TICK: Duration = Duration::from_secs(1);
/// Blobs in one step of the pass, and the pause after it: at most 25,000 blobs a second.
const PAGE_BLOBS: usize = 256;
const PAGE_PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SweepStatus {
    /// Blobs freed since the start because `apply` had removed their last reference.
    pub freed: u64,
    /// Orphans freed since the start, which the pass over the chunk index found.
    pub orphans: u64,
    pub passes: u64,
    /// Blobs for which a pass could not decide whether they are referenced, because the group's current state was not
    /// available.
    pub undecided: u64,
    /// Blobs without a reference that are not freed yet, for example because they are being read.
    pub waiting: u64,
}

/// Frees unreferenced blobs. Clones are cheap, and share the state between the task and callers that ask for its
/// status.
#[derive(Clone)]
pub struct Sweeper {
    parts: Arc<SweeperParts>,
    departed_groups: Departed<GroupId>,
    /// The volumes that have left this node, tracked by shard, because a node may keep one shard of a volume when
    /// another has left.
    departed_volumes: DepartedVolumes,
    /// For each node that fails to report which blobs it reads, the time since when it has failed.
    unresponsive_since: Arc<Mutex<BTreeMap<NodeId, std::time::Instant>>>,
    counts: Arc<Counts>,
}

pub struct SweeperParts {
    pub node: NodeId,
    pub clock: Arc<dyn Clock>,
    pub chunks: ChunkStore,
    pub replicas: ReplicaMapWatch,
    pub states: Arc<dyn GroupStates>,
    pub references: BlobReferences,
    pub remote: RemoteChunks,
    pub holdings: Holdings,
    pub metadata: MetadataStore,
    pub readers: Readers,
    pub spaces: DiskSpaces,
    pub open_blobs: OpenBlobs,
    pub received: ReceivedBlobs,
    pub freed: FreedQueue,
    pub(super) tiers: TierSweeper,
    pub options: SweepOptions,
}

#[derive(Default)]
struct Counts {
    freed: AtomicU64,
    orphans: AtomicU64,
    passes: AtomicU64,
    undecided: AtomicU64,
}

/// Tells when to look for departures. Only a new replica map can bring one.
struct MapChanges(ReplicaMapWatch);

impl MapChanges {
    fn new(replicas: &ReplicaMapWatch) -> Self {
        let mut replicas = replicas.clone();
        replicas.mark_changed();
        Self(replicas)
    }

    /// Returns `true` at the first call, and if the map was replaced since the last call. Read the map afterwards.
    fn take(&mut self) -> bool {
        self.0.borrow_and_update().has_changed()
    }
}

/// When the next pass over the chunk index begins.
struct Schedule {
    options: SweepOptions,
    due: Instant,
    /// When all groups and volumes that have left this node will have been gone for a grace period.
    departures_expire_at: Instant,
}

impl Schedule {
    fn new(options: SweepOptions, now: Instant) -> Self {
        // The first pass does not wait a whole interval, because a node that is stopped every night would never make
        // one.
        Self { options, due: now + options.grace + TICK, departures_expire_at: now }
    }

    /// Schedules a pass for when a group or volume that has just left will have been gone for a grace period. Its space
    /// is needed, especially on a disk that was getting full.
    fn on_departure(&mut self, now: Instant) {
        self.departures_expire_at = now + self.options.grace;
        self.due = self.due.min(self.departures_expire_at + TICK);
    }

    /// Schedules a pass after one grace period. Blobs that were never referenced are old enough by then, and should not
    /// wait for hours more on a full disk.
    fn on_disk_full(&mut self, now: Instant) {
        self.due = self.due.min(now + self.options.grace + TICK);
    }

    fn on_pass_finished(&mut self, started_at: Instant, now: Instant) {
        self.due = now + self.options.interval;
        if started_at < self.departures_expire_at {
            // The pass began too early to free the group or volume that left last.
            self.due = self.due.min(self.departures_expire_at + TICK);
        }
    }
}

impl Sweeper {
    pub fn new(parts: SweeperParts) -> Self {
        let departed_groups = Departed::new(parts.clock.clone(), parts.options.grace);
        let departed_volumes = DepartedVolumes::new(parts.node, parts.clock.clone(), parts.options.grace);
        Self {
            parts: Arc::new(parts),
            departed_groups,
            departed_volumes,
            unresponsive_since: Arc::default(),
            counts: Arc::default(),
        }
    }

    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let deleted = stop.run_until_cancelled(self.free_deleted());
        let moved = stop.run_until_cancelled(self.free_moved());
        futures::join!(deleted, moved, self.make_passes(&stop));
    }

    async fn make_passes(&self, stop: &CancellationToken) {
        let mut schedule = Schedule::new(self.parts.options, Instant::now());
        // The position of a pass is not stored, so it starts again after a restart. That costs a scan of the index and
        // no I/O of chunks (ten million blobs take seven minutes). A stored position would be one more thing on the
        // disk that can be wrong.
        let mut cursor = None;
        let mut map_changes = MapChanges::new(&self.parts.replicas);
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = tokio::time::sleep(TICK) => {}
            }
            self.parts.open_blobs.forget_expired();
            // Each received body keeps the extents of its chunks open.
            self.parts.received.close_idle();
            if map_changes.take() && self.detect_departures() {
                schedule.on_departure(Instant::now());
            }
            if self.parts.spaces.get(self.parts.node).is_some_and(|space| !space.takes_objects) {
                schedule.on_disk_full(Instant::now());
            }
            let started_at = Instant::now();
            if started_at < schedule.due {
                continue;
            }
            // A pass that was ended by an error continues where it was.
            match self.pass(&mut cursor, stop).await {
                Ok(()) => {}
                Err(_) if stop.is_cancelled() => return,
                Err(error) => tracing::warn!(%error, "the sweep stopped early and continues after the next interval"),
            }
            schedule.on_pass_finished(started_at, Instant::now());
        }
    }

    pub fn status(&self) -> SweepStatus {
        SweepStatus {
            freed: self.counts.freed.load(Ordering::Relaxed),
            orphans: self.counts.orphans.load(Ordering::Relaxed),
            passes: self.counts.passes.load(Ordering::Relaxed),
            undecided: self.counts.undecided.load(Ordering::Relaxed),
            waiting: self.parts.freed.len() as u64,
        }
    }

    /// Makes one pass over the chunk index, starting at `cursor`, which is `None` again at the end.
    pub(super) async fn pass(&self, cursor: &mut Option<BlobId>, stop: &CancellationToken) -> Result<()> {
        loop {
            let page = self.parts.chunks.blobs(*cursor, PAGE_BLOBS).await?;
            let Some(last) = page.last().map(|(blob, _)| *blob) else { break };
            // Protection is checked before references, so a blob that is committed in between is still protected.
            let candidates: Vec<BlobId> =
                page.into_iter().map(|(blob, _)| blob).filter(|blob| !self.parts.open_blobs.protects(*blob)).collect();
            let map = self.parts.replicas.borrow().clone();
            let (in_volumes, in_groups): (Vec<BlobId>, Vec<BlobId>) =
                candidates.into_iter().partition(|blob| map.volume_of(*blob).is_some());
            for (group, candidates) in self.parts.references.by_group(in_groups) {
                self.free_orphans(group, candidates).await?;
            }
            self.free_in_volumes(in_volumes).await?;
            *cursor = Some(last);
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                () = tokio::time::sleep(PAGE_PAUSE) => {}
            }
        }
        *cursor = None;
        self.parts.received.close_idle();
        self.counts.passes.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Returns whether a group or a volume has left this node since the last call.
    pub(super) fn detect_departures(&self) -> bool {
        let map = self.parts.replicas.borrow().clone();
        let node = self.parts.node;
        let has_departed_volumes = !self.departed_volumes.update(&map).is_empty();
        self.departed_groups.update(map.groups(), &map.groups_on(node).into_iter().collect()) || has_departed_volumes
    }

    /// Returns those of these blobs that this node should not hold, according to the current state of the system group.
    async fn blobs_placed_elsewhere(&self, map: &ReplicaMap, blobs: Vec<BlobId>) -> Result<Vec<BlobId>> {
        let mut by_volume = BTreeMap::<VolumeId, Vec<BlobId>>::new();
        let mut moved = Vec::new();
        for blob in blobs {
            map.volume_of(blob).inspect(|volume| by_volume.entry(*volume).or_default().push(blob));
        }
        if by_volume.is_empty() {
            return Ok(moved);
        }
        for set in self.parts.states.volumes(by_volume.keys().copied().collect()).await?.iter().map(ReplicaSet::from) {
            let ReplicaSetId::Volume(volume) = set.id else { continue };
            let blobs = by_volume.remove(&volume).into_iter().flatten();
            moved.extend(blobs.filter(|blob| !set.expects_part_on(self.parts.node, *blob)));
        }
        Ok(moved)
    }

    /// Frees the blobs that are unreferenced, and those of volumes that have moved away.
    async fn free_in_volumes(&self, candidates: Vec<BlobId>) -> Result<()> {
        let map = self.parts.replicas.borrow().clone();
        let is_long_gone = |blob: &BlobId| {
            map.volume_of(*blob).is_some_and(|volume| self.departed_volumes.is_long_gone(volume, blob.shard_number()))
        };
        match self.no_longer_needed(&map, candidates.iter().copied().filter(is_long_gone).collect()).await {
            Ok(moved) => self.free_all(moved).await?,
            Err(error) => tracing::debug!(%error, "volumes not swept: their current placement is unknown"),
        }
        for (group, candidates) in self.parts.references.by_group(candidates) {
            let count = candidates.len() as u64;
            match self.parts.references.unreferenced(group, candidates).await {
                Ok(mut orphans) => {
                    // A restore that is repeated may be writing the same ID again by now.
                    orphans.retain(|blob| !self.parts.open_blobs.protects(*blob));
                    self.free_all(self.without_blobs_in_use(orphans).await).await?;
                }
                Err(error) => self.count_undecided(group, count, &error),
            }
        }
        Ok(())
    }

    fn count_undecided(&self, group: GroupId, blobs: u64, error: &Error) {
        self.counts.undecided.fetch_add(blobs, Ordering::Relaxed);
        tracing::debug!(group = group.0, %error, "group not swept: its current state is unknown");
    }

    async fn free_orphans(&self, group: GroupId, candidates: Vec<BlobId>) -> Result<()> {
        let orphans = match self.parts.states.current(group).await {
            Ok(GroupState::Local(view)) => {
                let count = candidates.len() as u64;
                match without_reference(view, group, candidates).await {
                    Ok(orphans) => self.without_blobs_in_use(orphans).await,
                    Err(error) if error.kind() == ErrorKind::Unavailable => {
                        self.count_undecided(group, count, &error);
                        return Ok(());
                    }
                    Err(error) => return Err(error),
                }
            }
            Ok(GroupState::Elsewhere) if self.departed_groups.is_long_gone(group) => candidates,
            // Other replicas may still fetch their last missing chunks from here.
            Ok(GroupState::Elsewhere) => return Ok(()),
            Err(error) => {
                self.count_undecided(group, candidates.len() as u64, &error);
                return Ok(());
            }
        };
        self.free_all(orphans).await
    }

    /// Filters out the blobs that a download or a backup is still reading, although their object was deleted.
    async fn without_blobs_in_use(&self, mut orphans: Vec<BlobId>) -> Vec<BlobId> {
        if !orphans.is_empty() {
            let nodes = self.parts.replicas.borrow().nodes().to_vec();
            let whole: Vec<BlobId> = orphans.iter().map(|blob| blob.whole()).collect();
            let used = self.parts.readers.in_use(&nodes, &whole).await;
            orphans.retain(|blob| !used.read.contains(&blob.whole()) && !used.backed_up.contains(&blob.whole()));
        }
        orphans
    }

    async fn free_all(&self, orphans: Vec<BlobId>) -> Result<()> {
        for orphan in orphans {
            self.parts.chunks.free(orphan).await?;
            self.counts.orphans.fetch_add(1, Ordering::Relaxed);
            tracing::info!(blob = ?orphan, "freed the chunks of an unreferenced blob");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_that_leave_one_after_the_other_are_all_freed_soon() {
        let start = Instant::now();
        let second = Duration::from_secs(1);
        let options = SweepOptions { interval: 1000 * second, grace: 10 * second };
        let mut schedule = Schedule::new(options, start);
        assert_eq!(schedule.due, start + 11 * second);
        schedule.on_pass_finished(schedule.due, schedule.due);
        let first = start + 100 * second;
        schedule.on_departure(first);
        schedule.on_departure(first + 5 * second);
        assert_eq!(schedule.due, first + 11 * second);
        schedule.on_pass_finished(schedule.due, first + 12 * second);
        assert_eq!(schedule.due, first + 16 * second, "the second one had not been gone for long enough");
        schedule.on_pass_finished(schedule.due, first + 17 * second);
        assert_eq!(schedule.due, first + 1017 * second);
    }
}
