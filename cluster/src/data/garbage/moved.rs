//! Frees this disk's copy of a volume that has moved away, as soon as its new disks have it. Unreferenced blobs are
//! left to the regular pass, which frees them after the grace period.
//!
//! Invariant: a blob is freed here only if it is referenced, and so complete, if every disk that took this one's place
//! has all chunks that this one has, and if the system group then says that this node has no part in it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::{MapChanges, PAGE_BLOBS, PAGE_PAUSE, Sweeper, TICK};
use crate::data::blob_changes::BlobLayout;
use crate::data::garbage::departed_volumes::DepartedVolumes;
use crate::data::replica_map::ReplicaMap;
use crate::error::Result;
use crate::id::{BlobId, NodeId, VolumeId};

/// The time after a move by which all nodes know of it and read from the new disk.
const MOVE_PROPAGATION_TIME: Duration = Duration::from_secs(5);

/// The pause before a pass that had to leave blobs is repeated, and how often it is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(20);
const RETRIES_MAX: usize = 3;

/// Each page of a list seeks to each of its volumes, so a pass for more volumes reads the whole index instead. That is
/// usual after the start, when every volume of another disk may have just left.
const LISTED_VOLUMES_MAX: usize = 128;

/// A pass that is to be made.
struct Pass {
    due: Instant,
    volumes: BTreeSet<VolumeId>,
    /// How often the pass may be repeated.
    retries: usize,
}

impl Sweeper {
    /// Frees the blobs of moved volumes in a loop. Never returns.
    pub(super) async fn free_moved(&self) {
        let departed = DepartedVolumes::new(self.parts.node, self.parts.clock.clone(), MOVE_PROPAGATION_TIME);
        let mut passes: Vec<Pass> = Vec::new();
        let mut map_changes = MapChanges::new(&self.parts.replicas);
        loop {
            tokio::time::sleep(TICK).await;
            if map_changes.take() {
                let volumes = departed.update(&self.parts.replicas.borrow().clone());
                if !volumes.is_empty() {
                    passes.push(Pass {
                        due: Instant::now() + MOVE_PROPAGATION_TIME + TICK,
                        volumes,
                        retries: RETRIES_MAX,
                    });
                }
            }
            let now = Instant::now();
            let (due, later): (Vec<Pass>, Vec<Pass>) = passes.into_iter().partition(|pass| pass.due < now);
            passes = later;
            let Some(retries) = due.iter().map(|pass| pass.retries).max() else { continue };
            let volumes: BTreeSet<VolumeId> = due.into_iter().flat_map(|pass| pass.volumes).collect();
            let has_departed = |volume, shard| departed.is_long_gone(volume, shard);
            let is_complete = self.sweep_moved_volumes(&volumes, &has_departed).await.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot free volumes that have moved away yet");
                false
            });
            if !is_complete && retries > 0 {
                passes.push(Pass { due: Instant::now() + RETRY_PAUSE, volumes, retries: retries - 1 });
            }
        }
    }

    /// Makes one pass over these volumes, and frees the copies and shards that have moved away. Returns whether none of
    /// them is left.
    async fn sweep_moved_volumes(
        &self,
        volumes: &BTreeSet<VolumeId>,
        has_departed: &(dyn Fn(VolumeId, Option<u8>) -> bool + Sync),
    ) -> Result<bool> {
        let mut after = None;
        let mut is_complete = true;
        loop {
            let map = self.parts.replicas.borrow().clone();
            let (mut moved, next) = self.page_of_volumes(&map, volumes, after).await?;
            moved.retain(|blob| map.volume_of(*blob).is_some_and(|volume| has_departed(volume, blob.shard_number())));
            if !moved.is_empty() {
                let count = moved.len();
                let freeable = self.no_longer_needed(&map, moved).await?;
                is_complete &= freeable.len() == count;
                self.parts.chunks.free_all(freeable).await?;
            }
            if next.is_none() {
                return Ok(is_complete);
            }
            after = next;
            tokio::time::sleep(PAGE_PAUSE).await;
        }
    }

    /// Returns a page of blobs, and the cursor of the next page if there is one. The pages have all blobs of these
    /// volumes, and maybe others.
    pub(super) async fn page_of_volumes(
        &self,
        map: &ReplicaMap,
        volumes: &BTreeSet<VolumeId>,
        after: Option<BlobId>,
    ) -> Result<(Vec<BlobId>, Option<BlobId>)> {
        if volumes.len() > LISTED_VOLUMES_MAX {
            let page = self.parts.chunks.blobs(after, PAGE_BLOBS).await?;
            let blobs: Vec<BlobId> = page.into_iter().map(|(blob, _)| blob).collect();
            let next = blobs.last().copied();
            return Ok((blobs, next));
        }
        let mut stored_under: BTreeSet<Option<VolumeId>> = volumes.iter().copied().map(Some).collect();
        if volumes.iter().any(|volume| map.holds_pre_volume_blobs(*volume)) {
            stored_under.insert(None);
        }
        let page = self.parts.chunks.list_volumes(stored_under, after, |_| true).await?;
        Ok((page.blobs.into_keys().collect(), page.next))
    }

    pub(super) async fn no_longer_needed(&self, map: &ReplicaMap, moved: Vec<BlobId>) -> Result<Vec<BlobId>> {
        self.blobs_placed_elsewhere(map, self.complete_on_new_disks(map, moved).await?).await
    }

    /// Returns the blobs that may be referenced, and are complete on all their new disks. A new disk that lacks a blob is
    /// notified: an upload that began before the move may have ended on the old disks only, or the volume was rebuilt
    /// from a copy without it.
    pub(super) async fn complete_on_new_disks(&self, map: &ReplicaMap, moved: Vec<BlobId>) -> Result<Vec<BlobId>> {
        let all: BTreeSet<BlobId> = moved.iter().copied().collect();
        let unreferenced = self.parts.references.known_unreferenced(moved).await;
        let blobs: Vec<BlobId> = all.difference(&unreferenced).copied().collect();
        let local_bytes = self.parts.holdings.stored_on(self.parts.node, &blobs).await?;
        let mut expected_by_node: BTreeMap<NodeId, Vec<(BlobId, BlobId, u64)>> = BTreeMap::new();
        for (blob, bytes) in blobs.into_iter().zip(local_bytes) {
            let set = map.set_for_blob(blob)?;
            // After a recoding, an old shard is replaced by all new shards together. They were complete at the switch,
            // and have another size.
            let is_recoded = !set.is_current_code(blob);
            for member in set.members().filter(|member| is_recoded || member.shard == blob.shard_number()) {
                expected_by_node.entry(member.node).or_default().push((
                    blob,
                    member.part_of(blob),
                    if is_recoded { 1 } else { bytes },
                ));
            }
        }
        let mut is_copied: BTreeMap<BlobId, bool> = BTreeMap::new();
        for (node, wanted) in expected_by_node {
            let blobs: Vec<BlobId> = wanted.iter().map(|(_, part, _)| *part).collect();
            let stored = self.parts.holdings.stored_on(node, &blobs).await.unwrap_or_default();
            for (at, (blob, part, bytes)) in wanted.into_iter().enumerate() {
                let has_all = stored.get(at).is_some_and(|stored_bytes| *stored_bytes >= bytes);
                if !has_all && at < stored.len() && part == blob {
                    self.notify_missing_blob(node, blob).await?;
                }
                *is_copied.entry(blob).or_insert(true) &= has_all;
            }
        }
        Ok(is_copied.into_iter().filter_map(|(blob, is_copied)| is_copied.then_some(blob)).collect())
    }

    async fn notify_missing_blob(&self, node: NodeId, blob: BlobId) -> Result<()> {
        let chunks = self.parts.chunks.chunks_of(vec![blob]).await?.pop().unwrap_or_default();
        let bytes = chunks.iter().map(|(_, bytes)| u64::from(*bytes)).sum();
        let layout = chunks.first().map(|(_, chunk_bytes)| BlobLayout { blob, bytes, chunk_bytes: *chunk_bytes });
        // If this copy has a gap, the size of the blob cannot be derived from it.
        if let Some(layout) = layout.filter(|layout| layout.missing(&chunks).is_empty())
            && let Err(error) = self.parts.remote.notify_missing(node, layout).await
        {
            tracing::debug!(node = node.0, ?blob, %error, "could not tell a disk what it lacks");
        }
        Ok(())
    }
}
