//! Moves a body in mid-upload to another volume, when it cannot become durable without a slow disk.
//! Owns: copying the chunks that were sent, and the body's new ID. Does not own: when it moves (`replicated_blob`).
//! Invariant: a body moves once at most. Its first ID is freed, so it must never get that ID again.

use std::sync::Arc;

use futures::future::BoxFuture;

use crate::data::garbage::FreedQueue;
use crate::data::replica_map::{Holder, ReplicaSet};
use crate::data::write::open_blobs::OpenBlob;
use crate::data::write::replicated_blob::ReplicatedBlob;
use crate::data::write::{BlobWriter, Destination, Way, volume_choice};
use crate::error::{Error, ErrorKind, Result};

/// Protects the chunks that are being copied, and has them freed when it is dropped.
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

impl BlobWriter {
    /// Boxed, because it is rare, and would enlarge the future of every upload.
    pub(super) fn relocate(&mut self, to: Arc<ReplicaSet>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (Some(Way::Replicated(mut old)), Holder::Volume(volume)) = (self.way.take(), to.holder) else {
                return Err(Error::new(ErrorKind::Internal, "only a body in a volume can move"));
            };
            let (first, destination) = (self.blob.id(), self.destination.clone());
            let (sent, from) = old.settle(first, self.options.chunk_bytes).await;
            // Encryption depends only on the part of the ID that stays, so the stored bytes remain valid.
            let second = self.blob.also_as(first.moved_to(volume));
            // From here on, both IDs are freed if the move fails or is cancelled.
            let _first = FirstId { blob: std::mem::replace(&mut self.blob, second), queue: self.abandoned.clone() };
            let mut new = ReplicatedBlob::begin(destination.clone(), to, false)?;
            for number in 0..sent.chunks() {
                let bytes = sent.bytes_of_chunk(number);
                let read =
                    destination.reads.chunk_in(from.clone(), first.chunk(number), from.part_bytes(bytes), 0..bytes);
                let payload =
                    read.await.map_err(|error| Error::caused_by(ErrorKind::Unavailable, "move a body", error))?;
                new.make_room().await?;
                new.append(self.blob.id().chunk(number), vec![payload]);
            }
            self.way = Some(Way::Replicated(Box::new(new)));
            Ok(())
        })
    }
}

impl Destination {
    /// Returns another volume, in which a body needs no slow disk.
    pub(super) fn instead_of_slow(&self, set: &ReplicaSet) -> Option<Arc<ReplicaSet>> {
        let (map, look) = (self.replicas.borrow().clone(), |node| self.look_for_fast(node));
        let other = volume_choice::choose(&map, set.data_shards.into(), &look, || self.random.next_u64()).ok()??;
        (other.holder != set.holder).then_some(other)
    }
}

#[cfg(test)]
mod relocation_test;
