//! Frees the chunks of blobs that nothing names.
//! Owns: the two ways to find them. Blobs that `apply` freed are removed after a grace period. A slow pass over the
//! chunk index finds blobs that were never named (aborted uploads, crashes), or whose removal was lost at a restart.
//! Does not own: reclaiming the space (the chunk store's garbage collection).
//! Invariant: a blob is freed only if the *current* state of its group had no reference to it, at a time when the blob
//! was older than the grace period and not protected by `OpenBlobs`; or if this node has had no part in its volume or
//! group for a grace period, and the system group says so now. A replica that lags knows fewer references than there
//! are. A commit makes the reference before it is acknowledged, and blob IDs are never reused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use onggi_storage_engine::chunk_store::ChunkStore;
use onggi_storage_engine::env::Clock;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::group_state::{GroupState, GroupStates};
use super::open_blobs::OpenBlobs;
use crate::data::blob_changes::FreedQueue;
use crate::data::group_state::Departed;
use crate::data::names::{BlobNames, without_name};
use crate::data::open_blobs::ReceivedBlobs;
use crate::data::remote_chunks::RemoteChunks;
use crate::data::replica_map::{Holder, ReplicaMapWatch, ReplicaSet};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, GroupId, NodeId, VolumeId};

#[derive(Clone, Copy, Debug)]
pub struct SweepOptions {
    /// Interval for comparing the chunk index with the references.
    pub interval: Duration,
    /// No pass begins earlier after the start, because nothing else protects blobs that were being written here before
    /// it.
    pub grace: Duration,
}

/// Interval for processing freed blobs, so the grace period is accurate to a second.
const TICK: Duration = Duration::from_secs(1);
const FREES_PER_TICK_MAX: usize = 4096;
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
    /// Blobs for which a pass could not decide whether they are named, because the group's current state was not
    /// available.
    pub undecided: u64,
    /// Blobs whose grace period has not ended yet.
    pub waiting: u64,
}

/// Cheap to clone. The task shares it with those who ask for its status.
#[derive(Clone)]
pub struct Sweeper {
    parts: Arc<SweeperParts>,
    departed: Departed<GroupId>,
    /// A node may keep one shard of a volume when another one has left.
    departed_volumes: Departed<(VolumeId, Option<u8>)>,
    counts: Arc<Counts>,
}

pub struct SweeperParts {
    pub node: NodeId,
    pub clock: Arc<dyn Clock>,
    pub chunks: ChunkStore,
    pub replicas: ReplicaMapWatch,
    pub states: Arc<dyn GroupStates>,
    pub names: BlobNames,
    pub remote: RemoteChunks,
    pub open: OpenBlobs,
    pub received: ReceivedBlobs,
    pub freed: FreedQueue,
    pub options: SweepOptions,
}

#[derive(Default)]
struct Counts {
    freed: AtomicU64,
    orphans: AtomicU64,
    passes: AtomicU64,
    undecided: AtomicU64,
}

/// When the next pass over the chunk index begins.
struct Schedule {
    options: SweepOptions,
    due: Instant,
    /// When all groups and volumes that have left this node will have been gone for a grace period.
    all_long_gone: Instant,
}

impl Schedule {
    fn new(options: SweepOptions, now: Instant) -> Self {
        // This is not a whole interval, because a node that is stopped every night would never make a pass.
        Self { options, due: now + options.grace + TICK, all_long_gone: now }
    }

    /// The space of what has left is needed, especially on a disk that was getting full.
    fn something_left(&mut self, now: Instant) {
        self.all_long_gone = now + self.options.grace;
        self.due = self.due.min(self.all_long_gone + TICK);
    }

    fn passed(&mut self, begun: Instant, now: Instant) {
        self.due = now + self.options.interval;
        if begun < self.all_long_gone {
            // The pass was too early for what left last.
            self.due = self.due.min(self.all_long_gone + TICK);
        }
    }
}

impl Sweeper {
    pub fn new(parts: SweeperParts) -> Self {
        let departed = Departed::new(parts.clock.clone(), parts.options.grace);
        let departed_volumes = Departed::new(parts.clock.clone(), parts.options.grace);
        Self { parts: Arc::new(parts), departed, departed_volumes, counts: Arc::default() }
    }

    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut schedule = Schedule::new(self.parts.options, Instant::now());
        // The position of a pass is not stored, so the next one starts again after a restart. That costs a look at the
        // index and no I/O of chunks (ten million blobs take seven minutes). A stored position would be one more thing
        // on the disk that can be wrong.
        let mut cursor = None;
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = tokio::time::sleep(TICK) => {}
            }
            self.free_due().await;
            self.parts.open.forget_expired();
            // Each received body keeps the extents of its chunks open.
            self.parts.received.close_silent();
            if self.look_for_departed() {
                schedule.something_left(Instant::now());
            }
            let begun = Instant::now();
            if begun < schedule.due {
                continue;
            }
            // A pass that was ended by an error continues where it was.
            match self.pass(&mut cursor, &stop).await {
                Ok(()) => {}
                Err(error) => tracing::warn!(%error, "the sweep stopped early and continues after the next interval"),
            }
            schedule.passed(begun, Instant::now());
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

    pub(super) async fn free_due(&self) {
        let due = self.parts.freed.take_due(FREES_PER_TICK_MAX);
        for (node, blobs) in self.to_tell(&due) {
            if let Err(error) = self.parts.remote.tell_free(node, &blobs).await {
                tracing::debug!(node = node.0, %error, "could not tell a node which blobs to free");
            }
        }
        let map = self.parts.replicas.borrow().clone();
        let parts_here = |blob: BlobId| match map.set_of_blob(blob) {
            Ok(set) => set.parts_on(self.parts.node, blob).collect(),
            Err(_unknown) => vec![blob],
        };
        let parts: Vec<BlobId> = due.into_iter().flat_map(parts_here).collect();
        for blob in parts {
            match self.parts.chunks.free(blob).await {
                Ok(()) => self.counts.freed.fetch_add(1, Ordering::Relaxed),
                Err(error) => {
                    tracing::warn!(?blob, %error, "cannot free a blob; a later pass will find it");
                    return;
                }
            };
        }
    }

    /// Returns the blobs in volumes on nodes that have no replica of the owner's group, and so do not know that the last
    /// name is gone. One replica of the group tells them.
    fn to_tell(&self, freed: &[BlobId]) -> BTreeMap<NodeId, Vec<BlobId>> {
        let map = self.parts.replicas.borrow().clone();
        let mut to_tell: BTreeMap<NodeId, Vec<BlobId>> = BTreeMap::new();
        for blob in freed {
            let (Ok(group), Ok(set)) = (map.set_of_owner(blob.owner()), map.set_of_blob(*blob)) else { continue };
            let mut up =
                group.voters.iter().filter(|node| **node == self.parts.node || self.parts.remote.is_up(**node));
            if up.next() != Some(&self.parts.node) {
                continue;
            }
            for member in set.members().filter(|member| !group.voters.contains(&member.node)) {
                to_tell.entry(member.node).or_default().push(member.part_of(*blob));
            }
        }
        to_tell
    }

    /// Makes one pass over the chunk index, starting at `cursor`, which is `None` again at the end.
    pub(super) async fn pass(&self, cursor: &mut Option<BlobId>, stop: &CancellationToken) -> Result<()> {
        loop {
            let page = self.parts.chunks.blobs(*cursor, PAGE_BLOBS).await?;
            let Some(last) = page.last().map(|(blob, _)| *blob) else { break };
            // Protection is checked before references, so a blob that is committed in between is still protected.
            let candidates: Vec<BlobId> =
                page.into_iter().map(|(blob, _)| blob).filter(|blob| !self.parts.open.protects(*blob)).collect();
            let map = self.parts.replicas.borrow().clone();
            let (in_volumes, with_groups): (Vec<BlobId>, Vec<BlobId>) =
                candidates.into_iter().partition(|blob| map.volume_of(*blob).is_some());
            for (group, candidates) in self.parts.names.by_group(with_groups) {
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
        self.parts.received.close_silent();
        self.counts.passes.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Returns whether a group or a volume has left this node since the last call.
    pub(super) fn look_for_departed(&self) -> bool {
        let (map, node) = (self.parts.replicas.borrow().clone(), self.parts.node);
        let (mut all, mut here) = (Vec::new(), BTreeSet::new());
        for (volume, set) in map.volumes() {
            all.extend(set.members().map(|member| (volume, member.shard)));
            here.extend(set.members().filter(|member| member.node == node).map(|member| (volume, member.shard)));
        }
        let volumes = self.departed_volumes.look(all.into_iter(), &here);
        self.departed.look(map.groups(), &map.groups_on(node).into_iter().collect()) || volumes
    }

    /// Frees the blobs that have no name, and those of volumes that have moved away.
    async fn free_in_volumes(&self, candidates: Vec<BlobId>) -> Result<()> {
        let map = self.parts.replicas.borrow().clone();
        let node = self.parts.node;
        let mut by_volume: BTreeMap<VolumeId, Vec<BlobId>> = BTreeMap::new();
        for blob in &candidates {
            let Some(volume) = map.volume_of(*blob) else { continue };
            if self.departed_volumes.is_long_gone((volume, blob.shard_number())) {
                by_volume.entry(volume).or_default().push(*blob);
            }
        }
        if !by_volume.is_empty() {
            match self.parts.states.volumes(by_volume.keys().copied().collect()).await {
                Ok(records) => {
                    let mut moved = Vec::new();
                    for set in records.iter().map(ReplicaSet::from) {
                        let Holder::Volume(volume) = set.holder else { continue };
                        let blobs = by_volume.remove(&volume).into_iter().flatten();
                        moved.extend(blobs.filter(|blob| !set.has_on(node, *blob)));
                    }
                    self.free_all(moved).await?;
                }
                Err(error) => tracing::debug!(%error, "volumes not swept: their current seats are unknown"),
            }
        }
        for (group, candidates) in self.parts.names.by_group(candidates) {
            let count = candidates.len() as u64;
            match self.parts.names.unnamed(group, candidates).await {
                Ok(mut orphans) => {
                    // A restore that is repeated may be writing the same ID again by now.
                    orphans.retain(|blob| !self.parts.open.protects(*blob));
                    self.free_all(orphans).await?;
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
            Ok(GroupState::Here(view)) => {
                let count = candidates.len() as u64;
                match without_name(view, group, candidates).await {
                    Ok(orphans) => orphans,
                    Err(error) if error.kind() == ErrorKind::Unavailable => {
                        self.count_undecided(group, count, &error);
                        return Ok(());
                    }
                    Err(error) => return Err(error),
                }
            }
            Ok(GroupState::Elsewhere) if self.departed.is_long_gone(group) => candidates,
            // Other replicas may still fetch their last missing chunks from here.
            Ok(GroupState::Elsewhere) => return Ok(()),
            Err(error) => {
                self.count_undecided(group, candidates.len() as u64, &error);
                return Ok(());
            }
        };
        self.free_all(orphans).await
    }

    async fn free_all(&self, orphans: Vec<BlobId>) -> Result<()> {
        for orphan in orphans {
            self.parts.chunks.free(orphan).await?;
            self.counts.orphans.fetch_add(1, Ordering::Relaxed);
            tracing::info!(blob = ?orphan, "freed the chunks of a blob that nothing names");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_that_leave_one_after_the_other_are_all_freed_soon() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let options = SweepOptions { interval: 1000 * second, grace: 10 * second };
        let mut schedule = Schedule::new(options, start);
        assert_eq!(schedule.due, start + 11 * second);
        schedule.passed(schedule.due, schedule.due);
        let first = start + 100 * second;
        schedule.something_left(first);
        schedule.something_left(first + 5 * second);
        assert_eq!(schedule.due, first + 11 * second);
        schedule.passed(schedule.due, first + 12 * second);
        assert_eq!(schedule.due, first + 16 * second, "the second one had not been gone for long enough");
        schedule.passed(schedule.due, first + 17 * second);
        assert_eq!(schedule.due, first + 1017 * second);
    }
}
