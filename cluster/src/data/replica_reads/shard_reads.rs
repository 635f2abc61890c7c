//! Reads a range of a chunk that is divided into shards: from the nodes that have these shards, or restored from others if
//! one is slow or does not have it.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};

use super::Sources;
use super::hedging::Attempt;
use crate::data::chunk_message::ChunkPiece;
use crate::data::code::shard_bytes;
use crate::data::replica_map::ReplicaSet;
use crate::data::shards;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{ChunkId, NodeId};

/// A range of the shards of one chunk.
#[derive(Clone)]
struct Columns {
    set: Arc<ReplicaSet>,
    chunk: ChunkId,
    range: Range<u32>,
}

impl Sources {
    /// `bytes`: size of the whole chunk. `range` is not empty.
    pub(super) async fn read_shards(
        self: &Arc<Self>,
        set: Arc<ReplicaSet>,
        chunk: ChunkId,
        bytes: u32,
        range: Range<u32>,
    ) -> Result<Bytes> {
        let size = shard_bytes(bytes, set.data_shards);
        let reads = (range.start / size..=(range.end - 1) / size).map(|number| {
            let begin = number * size;
            let range = range.start.max(begin) - begin..range.end.min(begin + size) - begin;
            // A chunk has fewer shards than a byte can count.
            self.shard(Columns { set: set.clone(), chunk, range }, number as u8)
        });
        let mut pieces = try_join_all(reads).await?;
        Ok(if pieces.len() == 1 { pieces.remove(0) } else { pieces.concat().into() })
    }

    /// Returns the same range of all data shards of a chunk.
    pub(super) async fn read_row(&self, set: Arc<ReplicaSet>, chunk: ChunkId, range: Range<u32>) -> Result<Vec<Bytes>> {
        // Data shards stay before parity, which would have to be computed with.
        let mut nodes = set.voters.clone();
        nodes.sort_by_key(|node| !self.is_up(*node));
        let columns = Columns { set, chunk, range };
        shards::restore_row(&columns.set, nodes, |node, shard| self.shard_at(&columns, node, shard)).await
    }

    pub(super) fn is_up(&self, node: NodeId) -> bool {
        node == self.node || self.remote.is_up(node)
    }

    async fn shard(self: &Arc<Self>, columns: Columns, number: u8) -> Result<Bytes> {
        let node = columns.set.voters.get(usize::from(number)).copied();
        let node = node.ok_or_else(|| Error::new(ErrorKind::Corrupt, format!("there is no shard {number}")))?;
        let restored = Attempt { node, work: self.clone().restore(columns.clone(), number) };
        let direct = self.is_up(node).then(|| Attempt { node, work: self.shard_at(&columns, node, number) });
        match self.first_good(&columns.set, direct.into_iter().chain([restored]).collect()).await {
            Ok((bytes, _, faults)) => {
                let is_bad = |kind| matches!(kind, ErrorKind::NotFound | ErrorKind::Corrupt);
                if node == self.node && faults.iter().any(|fault| is_bad(fault.error.kind())) {
                    self.counters.count_bad_local_read();
                    self.repairs.add_damaged(columns.chunk.blob().shard(number).chunk(columns.chunk.number()));
                }
                Ok(bytes)
            }
            Err(faults) => {
                let last = faults.into_iter().next_back().map(|fault| fault.error);
                let last = last.unwrap_or_else(|| Error::new(ErrorKind::Unavailable, "nobody was asked"));
                let kind = last.kind();
                Err(Error::caused_by(kind, format!("cannot read shard {number} of {:?}", columns.chunk), last))
            }
        }
    }

    fn shard_at(&self, columns: &Columns, node: NodeId, number: u8) -> BoxFuture<'static, Result<Bytes>> {
        let chunk = columns.chunk.blob().shard(number).chunk(columns.chunk.number());
        self.chunk_at(node, chunk, columns.range.clone(), ChunkPiece::of_range(chunk, columns.range.clone()))
    }

    fn restore(self: Arc<Self>, columns: Columns, number: u8) -> BoxFuture<'static, Result<Bytes>> {
        Box::pin(async move {
            let set = columns.set.clone();
            let here = set.voters.contains(&self.node).then_some(self.node);
            let others = self.remote.by_distance(set.voters.iter().copied().filter(|node| *node != self.node));
            let nodes = here.into_iter().chain(others).collect();
            shards::restore(&set, number, nodes, |node, shard| self.shard_at(&columns, node, shard)).await
        })
    }
}
