//! Moves a body in mid-upload to another volume, when it cannot become durable without a slow or lost disk. The body
//! gets a new ID, and copying the chunks that were sent alternates with receiving more from the client.
//! `replicated_blob` decides when it moves.
//!
//! Invariants: a body is copied once at most. Its first ID is freed, so it must never get that ID again. It is not
//! synced while it has a backlog.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::data::blob_changes::BlobLayout;
use crate::data::garbage::FreedQueue;
use crate::data::replica_map::{ReplicaMap, ReplicaSet, ReplicaSetId};
use crate::data::write::open_blobs::OpenBlob;
use crate::data::write::replicated_blob::ReplicatedBlob;
use crate::data::write::{BlobWriter, Destination, WriteTarget, volume_choice};
use crate::error::{Error, ErrorKind, Result};
use crate::id::NodeId;

/// The time slice for which the copy and the client each keep the other waiting.
pub(super) const COPY_TIME_SLICE: Duration = Duration::from_millis(250);

/// Protects the chunks that are being copied, and has them freed when it is dropped. Those of a restore, which has no
/// queue, are left to the sweep.
struct FirstId {
    blob: OpenBlob,
    queue: Option<FreedQueue>,
}

impl Drop for FirstId {
    fn drop(&mut self) {
        if let Some(queue) = &self.queue {
            queue.abandon(self.blob.id());
        }
    }
}

/// The chunks that a body had sent before it moved.
pub(super) struct Backlog {
    first: FirstId,
    sent: BlobLayout,
    from: Arc<ReplicaSet>,
    copied: u32,
    /// When the copy last paused for the client, and how many chunks the body had then.
    paused_at: Instant,
    chunks_at_pause: u32,
}

// The futures are boxed, because they are rare, and would enlarge that of every upload.
impl BlobWriter {
    /// Switches the body to the volume `to`, which gets all further chunks. `copy_backlog` copies the earlier ones.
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
            let (sent, from) = old.prepare_relocation(self.blob.id(), self.options.chunk_bytes).await;
            let second = self.blob.protect_alias(moved);
            // From here on, both IDs are freed if the move fails or is cancelled.
            let first = FirstId { blob: std::mem::replace(&mut self.blob, second), queue: self.free_on_drop.clone() };
            let paused_at = Instant::now();
            let chunks_at_pause = self.next_chunk;
            self.backlog = Some(Box::new(Backlog { first, sent, from, copied: 0, paused_at, chunks_at_pause }));
            let new = ReplicatedBlob::begin(self.destination.clone(), to, false)?;
            self.target = Some(WriteTarget::Replicated(Box::new(new)));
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
            let (Some(backlog), Some(WriteTarget::Replicated(new))) = (&mut self.backlog, &mut self.target) else {
                return Err(Error::new(ErrorKind::Internal, "only a body that has moved has chunks to copy"));
            };
            let started_at = Instant::now();
            while backlog.copied < backlog.sent.chunks() {
                if started_at.elapsed() >= time {
                    backlog.paused_at = Instant::now();
                    backlog.chunks_at_pause = self.next_chunk;
                    return Ok(());
                }
                // Wait before the read, so that this body holds no more chunks in memory than any other.
                new.wait_for_capacity().await?;
                let number = backlog.copied;
                let bytes = backlog.sent.bytes_of_chunk(backlog.copied);
                let chunk = backlog.first.blob.id().chunk(number);
                let part_bytes = backlog.from.part_bytes(bytes);
                let read = self.destination.reads.chunk_in(backlog.from.clone(), chunk, part_bytes, 0..bytes).await;
                let payload = read.map_err(|error| Error::caused_by(ErrorKind::Unavailable, "move a body", error))?;
                new.append(self.blob.id().chunk(number), vec![payload]);
                backlog.copied += 1;
            }
            self.backlog = None;
            Ok(())
        })
    }
}

impl Destination {
    /// Returns another volume, in which a body needs no slow disk, and if possible none that it has `lost`.
    pub(super) fn alternative_volume(&self, set: &ReplicaSet, lost: &[NodeId]) -> Option<Arc<ReplicaSet>> {
        let map = ReplicaMap::clone(&self.replicas.borrow());
        let others = map.with_new_blobs_in(|volume| ReplicaSetId::Volume(volume) != set.id);
        let choose_without = |avoided: &[NodeId]| {
            let disk_status =
                |node: NodeId| if avoided.contains(&node) { (false, None) } else { self.disk_status_unless_slow(node) };
            volume_choice::choose(&others, set.data_shards.into(), &disk_status, || self.random.next_u64()).ok()
        };
        choose_without(lost).or_else(|| choose_without(&[]))
    }
}

#[cfg(test)]
mod relocation_test;
