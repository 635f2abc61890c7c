//! Remembers from which shards this node has recently read each chunk. On busy disks those shards are then in the page
//! cache, so the next read uses the same ones.
//!
//! Invariant: at most `CHUNKS_MAX` chunks are remembered, and none for longer than `REMEMBERED_FOR`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::id::ChunkId;

/// The most chunks that are remembered: 32 GiB of full chunks, which few page caches exceed.
const CHUNKS_MAX: usize = 8192;

/// How long a chunk is remembered. It counts from the first read, so that a chunk which is read all the time is not
/// restored from parity for ever.
pub const REMEMBERED_FOR: Duration = Duration::from_secs(600);

/// A set of shard numbers, which are below 16.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardSet(u16);

impl ShardSet {
    pub fn new(shards: impl IntoIterator<Item = u8>) -> Self {
        Self(shards.into_iter().fold(0, |bits, shard| bits | 1 << shard))
    }

    pub fn contains(self, shard: u8) -> bool {
        self.0 >> shard & 1 == 1
    }
}

#[derive(Default)]
pub struct RecentShards(Mutex<Chunks>);

#[derive(Default)]
struct Chunks {
    shards: BTreeMap<ChunkId, ShardSet>,
    /// The same chunks with the time of their first read, the oldest first.
    first_reads: VecDeque<(ChunkId, Instant)>,
}

impl RecentShards {
    pub fn record(&self, chunk: ChunkId, shards: ShardSet) {
        let mut chunks = self.0.lock();
        if chunks.shards.insert(chunk, shards).is_none() {
            chunks.first_reads.push_back((chunk, Instant::now()));
            chunks.forget_old();
        }
    }

    pub fn get(&self, chunk: ChunkId) -> Option<ShardSet> {
        let mut chunks = self.0.lock();
        chunks.forget_old();
        chunks.shards.get(&chunk).copied()
    }
}

impl Chunks {
    fn forget_old(&mut self) {
        while let Some((chunk, _)) =
            self.first_reads.pop_front_if(|(_, at)| self.shards.len() > CHUNKS_MAX || at.elapsed() >= REMEMBERED_FOR)
        {
            self.shards.remove(&chunk);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Code;
    use crate::id::{BlobId, OwnerKey};

    #[test]
    fn a_set_has_room_for_every_shard_of_the_widest_code() {
        let last = Code::DATA_SHARDS.end() + Code::PARITY_SHARDS.end() - 1;
        let set = ShardSet::new([last]);
        assert!((0..=last).filter(|shard| set.contains(*shard)).eq([last]));
    }

    #[tokio::test(start_paused = true)]
    async fn the_chunks_that_were_read_first_are_forgotten() {
        let recent = RecentShards::default();
        let blob = BlobId::new(OwnerKey(1), 2, 3);
        let first = ShardSet::new([0, 9]);
        let later = ShardSet::new([1, 9]);
        (0..=CHUNKS_MAX as u32).for_each(|number| recent.record(blob.chunk(number), first));
        tokio::time::sleep(REMEMBERED_FOR / 2).await;
        recent.record(blob.chunk(1), later);
        assert_eq!([0, 1, 2].map(|number| recent.get(blob.chunk(number))), [None, Some(later), Some(first)]);
        tokio::time::sleep(REMEMBERED_FOR / 2).await;
        assert_eq!(recent.get(blob.chunk(1)), None);
    }
}
