//! Moves a body in mid-upload to another volume, when it cannot become durable without a slow or lost disk. The body
//! gets a new ID, and copying the chunks that were sent alternates with receiving more from the client.
//! `replicated_blob` decides when it moves.
//!
//! Invariants: a body is copied `MOVES_MAX` times at most. Its earlier IDs are freed, so it must never return to a
//! volume that it has left. It is not synced for its reply while it has a backlog.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::data::blob_changes::BlobLayout;
use crate::data::disks::free_space::{DiskSpace, Incoming};
use crate::data::garbage::FreedQueue;
use crate::data::read::replica_reads::ReplicaReads;
use crate::data::replica_map::{FailureDomains, ReplicaMap, ReplicaSet, ReplicaSetId};
use crate::data::write::open_blobs::OpenBlob;
use crate::data::write::replicated_blob::{ReplicaWaitOutcome, ReplicatedBlob};
use crate::data::write::{BlobWriter, Destination, WriteTarget};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, HostId, NodeId};

/// The time slice for which the copy and the client each keep the other waiting.
pub(super) const COPY_TIME_SLICE: Duration = Duration::from_millis(250);

/// The most times that one body is copied. The first move may lead to a host that is dead but still counts as up.
pub(super) const MOVES_MAX: usize = 3;

/// Stands for the space of a disk that cannot take a body, whatever the last poll has said.
const NO_SPACE: DiskSpace = DiskSpace {
    free_bytes: 0,
    used_bytes: 0,
    total_bytes: 0,
    takes_objects: false,
    incoming: Incoming { replicas: 0, bytes: 0 },
};

/// A volume from which a body moves.
#[derive(Clone)]
pub struct LeftVolume {
    pub set: Arc<ReplicaSet>,
    /// The holders that were dropped from the body.
    pub lost: Vec<NodeId>,
    /// The disks that have refused the body for lack of space.
    pub full: Vec<NodeId>,
}

/// An earlier ID of a body. It protects the chunks that are being copied, and has them freed when it is dropped. Those
/// of a restore, which has no queue, are left to the sweep.
struct Source {
    blob: OpenBlob,
    queue: Option<FreedQueue>,
    volume: LeftVolume,
    /// The number of chunks that the body had when it left. The source has those that no earlier source has.
    chunks: u32,
}

impl Drop for Source {
    fn drop(&mut self) {
        if let Some(queue) = &self.queue {
            queue.abandon(self.blob.id());
        }
    }
}

/// The chunks that a body had sent before it moved.
pub(super) struct Backlog {
    /// The oldest first. There are several if the body moved again before its copy had ended.
    sources: Vec<Source>,
    sent: BlobLayout,
    copied: u32,
    /// When the copy last paused for the client, and how many chunks the body had then.
    paused_at: Instant,
    chunks_at_pause: u32,
}

impl Backlog {
    /// Reads the next chunk, and sends it to `target` as a chunk of `blob`.
    async fn copy_chunk(&mut self, reads: &ReplicaReads, target: &mut ReplicatedBlob, blob: BlobId) -> Result<()> {
        let number = self.copied;
        let source = self.sources.iter().find(|source| number < source.chunks);
        let source = source.ok_or_else(|| Error::new(ErrorKind::Internal, "no volume has the chunk to copy"))?;
        let LeftVolume { set, lost, .. } = &source.volume;
        let read = reads.whole_chunk_in(set, lost, source.blob.id().chunk(number), self.sent.bytes_of_chunk(number));
        let payload = read.await.map_err(|error| Error::caused_by(ErrorKind::Unavailable, "move a body", error))?;
        target.append(blob.chunk(number), payload);
        self.copied += 1;
        Ok(())
    }
}

// The futures are boxed, because they are rare, and would enlarge that of every upload.
impl BlobWriter {
    /// Switches the body to the volume `to`, which gets its first chunk and all further ones. `copy_backlog` copies the
    /// chunks in between.
    pub(super) fn relocate(&mut self, to: Arc<ReplicaSet>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let Some(WriteTarget::Replicated(mut old)) = self.target.take() else {
                return Err(Error::new(ErrorKind::Internal, "only a replicated body can move"));
            };
            // Encryption depends only on the part of the ID that stays, so the stored bytes remain valid.
            let moved = self.blob.id().moved_to(to.volume()?);
            if !old.has_sent() {
                return self.open_target(moved, to);
            }
            let sent =
                BlobLayout { blob: self.blob.id(), bytes: self.sent_bytes, chunk_bytes: self.options.chunk_bytes };
            // A volume whose backlog has not ended may have a gap after the first chunk.
            let gapless_bytes = if self.backlog.is_some() { sent.bytes_of_chunk(0).into() } else { sent.bytes };
            let (mut left_volumes, volume) = old.prepare_relocation(BlobLayout { bytes: gapless_bytes, ..sent }).await;
            left_volumes.push(volume.clone());
            let protected = self.blob.protect_alias(moved);
            // From here on, all IDs are freed if the move fails or is cancelled.
            let blob = std::mem::replace(&mut self.blob, protected);
            let mut sources = self.backlog.take().map_or_else(Vec::new, |backlog| backlog.sources);
            sources.push(Source { blob, queue: self.free_on_drop.clone(), volume, chunks: sent.chunks() });
            let paused_at = Instant::now();
            let mut backlog =
                Box::new(Backlog { sources, sent, copied: 0, paused_at, chunks_at_pause: self.next_chunk });
            let mut new = Box::new(ReplicatedBlob::new(self.destination.clone(), to, left_volumes));
            // A disk syncs only a blob that has its first chunk, and another move needs that sync.
            backlog.copy_chunk(&self.destination.reads, &mut new, moved).await?;
            self.backlog = Some(backlog);
            self.target = Some(WriteTarget::Replicated(new));
            Ok(())
        })
    }

    /// Returns whether the backlog should be copied now. The client's time slice is short, because the reply has to
    /// wait for whatever is left to copy at the end of the body.
    pub(super) fn is_copy_due(&self) -> bool {
        self.backlog.as_ref().is_some_and(|backlog| {
            self.next_chunk > backlog.chunks_at_pause || backlog.paused_at.elapsed() >= COPY_TIME_SLICE
        })
    }

    /// Copies one chunk after the other, until all have been sent or `time` is over.
    pub(super) fn copy_backlog(&mut self, time: Duration) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let started_at = Instant::now();
            loop {
                let (Some(backlog), Some(WriteTarget::Replicated(new))) = (&mut self.backlog, &mut self.target) else {
                    return Err(Error::new(ErrorKind::Internal, "only a body that has moved has chunks to copy"));
                };
                if backlog.copied == backlog.sent.chunks() {
                    self.backlog = None;
                    return Ok(());
                }
                if started_at.elapsed() >= time {
                    backlog.paused_at = Instant::now();
                    backlog.chunks_at_pause = self.next_chunk;
                    return Ok(());
                }
                // Wait before the read, so that this body holds no more chunks in memory than any other.
                let outcome = new.wait_for_capacity().await?;
                match outcome {
                    ReplicaWaitOutcome::Done => {
                        backlog.copy_chunk(&self.destination.reads, new, self.blob.id()).await?
                    }
                    ReplicaWaitOutcome::Move(other) => self.relocate(other).await?,
                }
            }
        })
    }
}

impl Destination {
    /// Returns a volume that a body has not been in, and in which it needs no slow disk. If possible, the body needs no
    /// disk there that it has lost, and no other disk of a host that may have died.
    ///
    /// Disks fill evenly. So if the body has met a full disk, only those count that have space for its `sent_bytes`.
    pub(super) fn alternative_volume(
        &self,
        current: &LeftVolume,
        earlier: &[LeftVolume],
        sent_bytes: u64,
    ) -> Option<Arc<ReplicaSet>> {
        let left = || earlier.iter().chain([current]);
        let map = ReplicaMap::clone(&self.replicas.borrow());
        let others = map.with_new_blobs_in(|volume| left().all(|left| left.set.id != ReplicaSetId::Volume(volume)));
        let domains = others.domains();
        let mut silent_hosts: BTreeSet<HostId> = left().flat_map(|left| left.silent_hosts(domains)).collect();
        silent_hosts.remove(&domains.host_of(self.node));
        let is_lost = |node: NodeId| left().any(|left| left.lost.contains(&node));
        let full: BTreeSet<NodeId> = left().flat_map(|left| left.full.iter().copied()).collect();
        let needed_bytes = if full.is_empty() { 0 } else { sent_bytes };
        let choose_without = |is_avoided: &dyn Fn(NodeId) -> bool| {
            let disk_status = |node: NodeId| {
                let (is_up, space) = self.disk_status_unless_slow(node);
                // A full disk must not count as down, because a write may leave out a disk that is down.
                if full.contains(&node) {
                    (is_up, Some(NO_SPACE))
                } else if is_avoided(node) {
                    (false, None)
                } else {
                    (is_up, space.map(|space| if space.free_bytes < needed_bytes { NO_SPACE } else { space }))
                }
            };
            self.choose_volume(&others, current.set.data_shards.into(), &disk_status).ok()
        };
        choose_without(&|node| is_lost(node) || silent_hosts.contains(&domains.host_of(node)))
            .or_else(|| choose_without(&is_lost))
            .or_else(|| choose_without(&|node| current.lost.contains(&node)))
            .or_else(|| choose_without(&|_| false))
    }
}

impl LeftVolume {
    /// Returns the hosts on which no holder has answered the body. Their other disks may still count as up.
    fn silent_hosts(&self, domains: &FailureDomains) -> BTreeSet<HostId> {
        let mut hosts: BTreeSet<HostId> = self.lost.iter().map(|node| domains.host_of(*node)).collect();
        for node in self.set.holders.iter().filter(|node| !self.lost.contains(node)).chain(&self.full) {
            hosts.remove(&domains.host_of(*node));
        }
        hosts
    }
}

#[cfg(test)]
mod full_disk_test;

#[cfg(test)]
mod host_loss_test;

#[cfg(test)]
mod relocation_test;
