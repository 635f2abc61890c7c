//! The only channel from the state machine to the data path. It reports what `apply` has changed about the blobs of a
//! group. The queues are not durable: after a restart, the passes over the index and the records find what was lost.

use std::sync::Arc;
use std::time::Duration;

use onggi_storage_engine::env::Clock;

use crate::data::erasure::shard_bytes;
use crate::data::garbage::FreedQueue;
use crate::data::pre_volume::passes::PassSchedule;
use crate::data::repair::RepairQueue;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, GroupId};
use crate::metadata::segments::stored_bytes;

/// Queues that the state machines of this node fill, and its data path empties. Cheap to clone.
#[derive(Clone)]
pub struct BlobQueues {
    pub(super) freed: FreedQueue,
    pub(super) repairs: RepairQueue,
    pub(super) passes: PassSchedule,
}

/// The sending end, for `apply`. An entry that is replayed sends everything again, which is harmless: blob IDs are
/// never reused, and freeing or checking a blob twice has no further effect.
#[derive(Clone)]
pub struct BlobChanges {
    freed: FreedQueue,
    repairs: RepairQueue,
    passes: PassSchedule,
}

impl BlobQueues {
    pub fn new(clock: Arc<dyn Clock>, grace: Duration) -> Self {
        Self {
            freed: FreedQueue::new(clock.clone(), grace),
            repairs: RepairQueue::new(clock),
            passes: PassSchedule::new(),
        }
    }

    pub fn changes(&self) -> BlobChanges {
        BlobChanges { freed: self.freed.clone(), repairs: self.repairs.clone(), passes: self.passes.clone() }
    }
}

impl BlobChanges {
    /// Reports blobs that have lost their last reference.
    pub fn freed(&self, blobs: Vec<BlobId>) {
        self.freed.send(blobs);
    }

    /// Reports blobs that got their first reference, in a group of several nodes. Each node then checks whether it has
    /// all chunks. Only blobs of release 0.1.0 need that. The writer of a blob in a volume notifies the holders that lack
    /// chunks.
    pub fn referenced(&self, mut blobs: Vec<BlobLayout>) {
        blobs.retain(|layout| layout.blob.volume().is_none());
        if !blobs.is_empty() {
            self.repairs.add_referenced(blobs);
        }
    }

    /// Reports that a snapshot has replaced all records of the group, so it is not known which blobs they refer to.
    pub fn records_replaced(&self, group: GroupId) {
        self.passes.request(group);
    }
}

// Which chunks a blob consists of, and which of them a replica lacks.
// Invariant: all chunks but the last have `chunk_bytes`, so the two sizes determine the layout.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlobLayout {
    pub blob: BlobId,
    /// Size of the whole blob as it is stored; at least 1.
    pub bytes: u64,
    pub chunk_bytes: u32,
}

/// A chunk that is stored: its number and payload bytes.
pub type StoredChunk = (u32, u32);

impl BlobLayout {
    /// Returns the layout of a body that has this size after compression (`Compression::body_bytes`). An encrypted body
    /// is stored with its tags, and so is larger.
    pub fn for_body(blob: BlobId, bytes: u64, chunk_bytes: u32) -> Self {
        Self { blob, bytes: stored_bytes(blob, bytes), chunk_bytes }
    }

    /// Checks a layout from a record or a message, and refuses what could not have been written.
    pub fn check(self) -> Result<Self> {
        let chunks = self.bytes.div_ceil(u64::from(self.chunk_bytes.max(1)));
        if self.chunk_bytes == 0 || self.bytes == 0 || u32::try_from(chunks).is_err() {
            return Err(Error::new(ErrorKind::Corrupt, format!("invalid layout of a blob: {self:?}")));
        }
        Ok(self)
    }

    /// Returns the layout of one shard, which is stored like a separate blob. For `None`, returns the layout of the
    /// whole blob.
    pub fn for_shard(&self, shard: Option<u8>, data_shards: u8) -> Self {
        let Some(number) = shard else { return *self };
        let last = self.chunks() - 1;
        let chunk_bytes = shard_bytes(self.chunk_bytes, data_shards);
        let bytes = u64::from(last) * u64::from(chunk_bytes);
        let last_bytes = shard_bytes(self.bytes_of_chunk(last), data_shards);
        Self { blob: self.blob.shard(number), bytes: bytes + u64::from(last_bytes), chunk_bytes }
    }

    pub fn chunks(&self) -> u32 {
        // The number fits, because `check` and the writer limit it.
        self.bytes.div_ceil(u64::from(self.chunk_bytes)) as u32
    }

    pub fn bytes_of_chunk(&self, number: u32) -> u32 {
        let before = u64::from(number) * u64::from(self.chunk_bytes);
        self.bytes.saturating_sub(before).min(u64::from(self.chunk_bytes)) as u32
    }

    /// Returns the numbers of the chunks that are missing in `stored`, or have another length. `stored` is in order.
    pub fn missing(&self, stored: &[StoredChunk]) -> Vec<u32> {
        let mut stored = stored.iter().peekable();
        (0..self.chunks())
            .filter(|number| {
                while stored.next_if(|(other, _)| other < number).is_some() {}
                stored.peek() != Some(&&(*number, self.bytes_of_chunk(*number)))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::data::blob_changes::BlobLayout;
    use crate::error::ErrorKind;
    use crate::id::{BlobId, OwnerKey};

    fn layout(bytes: u64, chunk_bytes: u32) -> BlobLayout {
        BlobLayout { blob: BlobId::new(OwnerKey(1), 1, 1), bytes, chunk_bytes }
    }

    #[test]
    fn the_last_chunk_holds_the_remainder() {
        for (bytes, chunks, last) in [(1, 1, 1), (10, 1, 10), (11, 2, 1), (20, 2, 10), (29, 3, 9)] {
            let layout = layout(bytes, 10);
            assert_eq!((layout.chunks(), layout.bytes_of_chunk(chunks - 1)), (chunks, last), "{bytes}");
        }
    }

    #[test]
    fn a_chunk_is_missing_if_it_is_absent_or_has_another_length() {
        let layout = layout(25, 10);
        assert_eq!(layout.missing(&[]), [0, 1, 2]);
        assert!(layout.missing(&[(0, 10), (1, 10), (2, 5)]).is_empty());
        assert_eq!(layout.missing(&[(0, 10), (2, 5)]), [1]);
        assert_eq!(layout.missing(&[(0, 10), (1, 9), (2, 10), (7, 10)]), [1, 2]);
    }

    #[test]
    fn impossible_layouts_are_refused() {
        assert!(layout(25, 10).check().is_ok());
        for (bytes, chunk_bytes) in [(25, 0), (0, 10), (u64::MAX, 1)] {
            assert_eq!(layout(bytes, chunk_bytes).check().map_err(|error| error.kind()), Err(ErrorKind::Corrupt));
        }
    }
}
