//! Frees the blobs of deleted objects and aborted uploads as soon as nobody reads them (docs/internals/space.md), and
//! notifies the other disks that have them.
//!
//! Invariant: a blob is kept while a node reports a download of it. A node that cannot report is waited for: one that
//! does not answer for half a minute, and one of an older release for the grace period.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::future::join_all;

use super::notes::NotesScan;
use super::queue::{FIRST_CHECK_DELAY, Freed};
use super::{Sweeper, TICK};
use crate::data::read::readers::InUse;
use crate::data::replica_map::ReplicaMap;
use crate::error::Result;
use crate::id::{BlobId, NodeId};
use crate::metadata::tier::TierId;

/// The most blobs in one request to the other nodes, and the most batches in one tick.
pub(super) const BATCH_BLOBS: usize = 4096;
pub(super) const TICK_BATCHES_MAX: usize = 16;

/// How long a node that does not answer is waited for. After this time, the reads of a node that is cut off have failed
/// anyway.
const UNRESPONSIVE_WAIT_MAX: Duration = Duration::from_secs(30);

/// How long the notification of an unreachable disk is retried, which covers a restart. After that, the disk's own pass
/// finds the blobs.
const NOTIFY_RETRY_TIME: Duration = Duration::from_secs(300);

/// How many nodes are checked in one tick for whether they went down. A later notice only keeps blobs for longer.
const TICK_NODES_MAX: usize = 128;

impl Sweeper {
    /// Frees deleted blobs in a loop. Never returns.
    pub(super) async fn free_deleted(&self) {
        let mut notes = NotesScan::default();
        for tick in 0..=usize::MAX {
            // Under steady overwrites, each second of waiting keeps a second of uploads on the disks.
            tokio::time::sleep(if self.parts.freed.has_new() { FIRST_CHECK_DELAY / 2 } else { TICK }).await;
            self.refresh_unresponsive_nodes(tick);
            if let Err(error) = self.queue_notes(&mut notes).await {
                tracing::debug!(%error, "cannot queue the blobs that were deleted earlier yet");
            }
            self.free_due().await;
        }
    }

    pub(in crate::data) async fn free_due(&self) {
        for _ in 0..TICK_BATCHES_MAX {
            let due = self.parts.freed.take_due(BATCH_BLOBS);
            if due.is_empty() {
                return;
            }
            let map = self.parts.replicas.borrow().clone();
            let (mut kept, unused) = self.split_by_use(&map, due).await;
            let is_remote = |freed: &&Freed| TierId::from_remote_blob(freed.blob).is_some();
            let remote = unused.iter().filter(is_remote).filter(|freed| self.is_notifier(&map, freed));
            self.parts.tiers.delete_later(remote.map(|freed| freed.blob).collect());
            let unnotified = self.notify_holders(&map, &unused).await;
            let now = self.parts.clock.now();
            let may_retry = |freed: &Freed| now < freed.since + NOTIFY_RETRY_TIME.min(self.parts.options.grace);
            let has_space = self.parts.freed.is_half_empty();
            let (to_retry, done): (Vec<Freed>, Vec<Freed>) =
                unused.into_iter().partition(|freed| has_space && unnotified.contains(&freed.blob) && may_retry(freed));
            if let Err(error) = self.free_local_parts(&map, &to_retry, &done).await {
                tracing::warn!(%error, "cannot free blobs; a later pass will find them");
            }
            kept.extend(to_retry);
            self.parts.freed.requeue(kept);
        }
    }

    /// Returns the blobs that must be kept for now, and the others.
    async fn split_by_use(&self, map: &ReplicaMap, due: Vec<Freed>) -> (Vec<Freed>, Vec<Freed>) {
        let blobs: Vec<BlobId> = due.iter().map(|freed| freed.blob).collect();
        let InUse { read, backed_up, unresponsive, has_old_node } =
            self.parts.readers.release(map.nodes(), blobs).await;
        let now = self.parts.clock.now();
        let grace = self.parts.options.grace;
        let is_awaited = self
            .record_unresponsive(unresponsive, now)
            .is_some_and(|since| now < since + UNRESPONSIVE_WAIT_MAX.min(grace));
        due.into_iter().partition(|Freed { blob, since, is_abandoned }| {
            let is_unknown = is_awaited || has_old_node;
            // A backup that misses a blob reads the records again, so it does not hold blobs on a full disk.
            let is_used = read.contains(blob) || backed_up.contains(blob) && !self.is_on_full_disk(map, *blob);
            !is_abandoned && (is_used || is_unknown && now < *since + grace)
        })
    }

    /// Records which nodes do not answer. Returns the latest time at which one of them stopped answering.
    fn record_unresponsive(&self, unresponsive: BTreeSet<NodeId>, now: Instant) -> Option<Instant> {
        let mut known = self.unresponsive_since.lock();
        *known = unresponsive.into_iter().map(|node| (node, known.get(&node).copied().unwrap_or(now))).collect();
        known.values().copied().max()
    }

    /// Refreshes the list of unresponsive nodes while no blobs are queued. In that time a node may return and fail
    /// again, or be down long before the next delete.
    fn refresh_unresponsive_nodes(&self, tick: usize) {
        if self.parts.freed.len() == 0 {
            let map = self.parts.replicas.borrow().clone();
            let mut turns = map.nodes().chunks(TICK_NODES_MAX);
            let turn = tick % turns.len().max(1);
            let mut nodes: Vec<NodeId> = self.unresponsive_since.lock().keys().copied().collect();
            nodes.extend(turns.nth(turn).unwrap_or_default());
            let down = nodes.into_iter().filter(|node| *node != self.parts.node && !self.parts.remote.is_up(*node));
            self.record_unresponsive(down.collect(), self.parts.clock.now());
        }
    }

    fn is_on_full_disk(&self, map: &ReplicaMap, blob: BlobId) -> bool {
        let spaces = &self.parts.spaces;
        let is_full =
            |node: &NodeId| spaces.is_up(*node) && spaces.get(*node).is_some_and(|space| !space.takes_objects);
        map.set_for_blob(blob).is_ok_and(|set| set.holders.iter().any(is_full))
    }

    /// Asks the disks that do not know of the delete to free their parts. Returns the blobs for which a disk could not
    /// be reached.
    async fn notify_holders(&self, map: &ReplicaMap, unused: &[Freed]) -> BTreeSet<BlobId> {
        let remote = &self.parts.remote;
        let notify = async |(node, parts): (NodeId, Vec<BlobId>)| {
            let is_notified = remote.is_up(node) && remote.notify_freed(node, &parts).await.is_ok();
            if is_notified { Vec::new() } else { parts }
        };
        let unnotified = join_all(self.holders_to_notify(map, unused).into_iter().map(notify)).await;
        unnotified.into_iter().flatten().map(|part| part.whole()).collect()
    }

    /// Returns whether this node tells the holders of a blob to free it. Only one replica of the owner's group does so,
    /// and for an abandoned blob its writer.
    fn is_notifier(&self, map: &ReplicaMap, freed: &Freed) -> bool {
        let local_node = self.parts.node;
        let is_up = |node: &&NodeId| **node == local_node || self.parts.remote.is_up(**node);
        freed.is_abandoned
            || map
                .set_for_owner(freed.blob.owner())
                .is_ok_and(|group| group.holders.iter().find(is_up) == Some(&local_node))
    }

    /// Returns the parts to free on each node that has no replica of the owner's group, and so does not know that the
    /// last reference is gone. For an abandoned blob, these are all other holders.
    fn holders_to_notify(&self, map: &ReplicaMap, unused: &[Freed]) -> BTreeMap<NodeId, Vec<BlobId>> {
        let local_node = self.parts.node;
        let mut to_notify = BTreeMap::<NodeId, Vec<BlobId>>::new();
        for Freed { blob, is_abandoned, .. } in unused.iter().filter(|freed| self.is_notifier(map, freed)) {
            let (Ok(group), Ok(set)) = (map.set_for_owner(blob.owner()), map.set_for_blob(*blob)) else { continue };
            let is_informed = |node: NodeId| node == local_node || !is_abandoned && group.holders.contains(&node);
            for member in set.all_members().filter(|member| !is_informed(member.node)) {
                to_notify.entry(member.node).or_default().push(member.part_of(*blob));
            }
        }
        to_notify
    }

    /// Frees this node's parts of all these blobs, and removes the notes of those that are `done`.
    async fn free_local_parts(&self, map: &ReplicaMap, to_retry: &[Freed], done: &[Freed]) -> Result<()> {
        let local_parts = |freed: &Freed| match map.set_for_blob(freed.blob) {
            Ok(set) => set.parts_on(self.parts.node, freed.blob).collect(),
            Err(_unknown) => vec![freed.blob],
        };
        let mut parts: Vec<BlobId> = done.iter().flat_map(local_parts).collect();
        let count = parts.len() as u64;
        parts.extend(to_retry.iter().flat_map(local_parts));
        if !parts.is_empty() {
            self.parts.chunks.free_all(parts).await?;
        }
        self.counts.freed.fetch_add(count, Ordering::Relaxed);
        let noted: Vec<BlobId> = done.iter().filter(|freed| !freed.is_abandoned).map(|freed| freed.blob).collect();
        if !noted.is_empty() {
            self.parts.metadata.forget_freed(noted).await?;
        }
        Ok(())
    }
}
