//! Asks hard disks to read a run of chunks into their page caches. This module chooses the disks, and limits how long a
//! reader waits for them. `runs` decides the size of a run and when it is due. Errors are ignored, because the reads
//! report them.

use std::ops::Range;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use onggi_types::format::Level;
use tokio::time::timeout;

use super::recent_shards::ShardSet;
use super::shard_reads::PARITY_LAST;
use super::{ReplicaReads, Sources};
use crate::data::replica_map::ReplicaSet;
use crate::error::Result;
use crate::id::{BlobId, NodeId};

const LEVEL: Level = Level(3);

/// The longest wait for a prefetch. A healthy disk reads a full queue of runs in this time. After it, hedged reads take
/// over.
const WAIT_MAX: Duration = Duration::from_secs(1);

impl ReplicaReads {
    pub fn can_prefetch(&self, set: &ReplicaSet) -> bool {
        self.inner.is_on_hard_disks(set) && self.inner.level.current() >= LEVEL
    }

    /// Prefetches chunks, and returns when the disks from which they will be read have them in memory, or have taken
    /// too long. With `shares_with_parity`, a disk with parity takes the place of a busier disk, and not only of one
    /// that is down or slow.
    pub async fn prefetch(&self, blob: BlobId, chunks: Range<u32>, shares_with_parity: bool) {
        let (inner, Some(set)) = (&self.inner, self.replica_set_for(blob)) else { return };
        if set.data_shards == 0 {
            let mut attempts = inner.attempts(&set, |node| inner.prefetch_at(node, blob, chunks.clone()));
            inner.balance_local_disks(&mut attempts, blob, false);
            let first = inner.slow_last(attempts).into_iter().next();
            if let Some(first) = first {
                let _ = first.work.await;
            }
            return;
        }
        let recent = inner.recent.get(blob.chunk(chunks.start));
        let mut sources = inner.ranked_shard_sources(&set, recent, if shares_with_parity { 0 } else { PARITY_LAST });
        sources.truncate(set.data_shards.into());
        // Remember the shards, so that the reads use the same ones.
        let shards = ShardSet::new(sources.iter().map(|(_, shard)| *shard));
        for number in chunks.clone() {
            inner.recent.record(blob.chunk(number), shards);
        }
        let mut prefetches = Vec::with_capacity(sources.len());
        for (node, shard) in sources {
            prefetches.push(inner.prefetch_at(node, blob.shard(set.shard_number(shard)), chunks.clone()));
        }
        join_all(prefetches).await;
    }
}

impl Sources {
    /// Prefetches chunks on one node. `part` is the ID under which that node stores the blob.
    fn prefetch_at(&self, node: NodeId, part: BlobId, chunks: Range<u32>) -> BoxFuture<'static, Result<()>> {
        let local_store = (node == self.node).then(|| self.chunks.clone());
        let remote = self.remote.clone();
        let loads = self.loads.clone();
        let prefetch = async move {
            let Some(store) = local_store else { return remote.prefetch(node, part, chunks).await };
            store.prefetch(part, chunks).await;
            Ok(())
        };
        self.loads.timed(node, async move {
            timeout(WAIT_MAX, prefetch).await.unwrap_or_else(|_elapsed| {
                loads.note_overtaken(node);
                Ok(())
            })
        })
    }
}
