//! Reads a range of a chunk that is divided into shards: from the nodes that have these shards, or restored from others if
//! one is slow, is busy or does not have it, or if parity on this machine saves a transfer.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};

use super::Sources;
use super::recent_shards::ShardSet;
use crate::data::chunk_message::ChunkPiece;
use crate::data::read::hedging::Attempt;
use crate::data::read::shards;
use crate::data::replica_map::ReplicaSet;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{ChunkId, NodeId};

/// A cost that ranks parity shards last, because it is more reads than a disk ever has pending.
pub(super) const PARITY_LAST: usize = 1 << 16;

/// A range of the shards of one chunk.
#[derive(Clone)]
struct Columns {
    set: Arc<ReplicaSet>,
    chunk: ChunkId,
    range: Range<u32>,
}

impl Columns {
    fn shard(&self, number: u8) -> ChunkId {
        self.chunk.blob().shard(self.set.shard_number(number)).chunk(self.chunk.number())
    }
}

/// The nodes and shards of a volume, in the order in which they are asked. All rows of a chunk use the same order, so
/// that a disk reads its shard without seeking.
#[derive(Clone)]
pub struct RowSources {
    pub set: Arc<ReplicaSet>,
    ranked: Vec<(NodeId, u8)>,
    /// A node with a data shard is down or slow, and not just busy.
    pub is_degraded: bool,
    /// The volume is degraded, or a node with a data shard would seek for what parity has in memory.
    pub lacks_data: bool,
}

impl Sources {
    /// Reads a range of an erasure-coded chunk. `shard_bytes` is the size of each shard, and `range` must not be empty.
    pub(super) async fn read_shards(
        self: &Arc<Self>,
        set: Arc<ReplicaSet>,
        chunk: ChunkId,
        shard_bytes: u32,
        range: Range<u32>,
    ) -> Result<Bytes> {
        let reads = (range.start / shard_bytes..=(range.end - 1) / shard_bytes).map(|number| {
            let begin = number * shard_bytes;
            let range = range.start.max(begin) - begin..range.end.min(begin + shard_bytes) - begin;
            // A chunk has fewer shards than a byte can count.
            self.shard(Columns { set: set.clone(), chunk, range }, number as u8)
        });
        let mut pieces = try_join_all(reads).await?;
        Ok(if pieces.len() == 1 { pieces.remove(0) } else { pieces.concat().into() })
    }

    pub(super) fn row_sources(&self, set: Arc<ReplicaSet>, chunk: ChunkId) -> Option<RowSources> {
        let data = || set.holders.iter().take(set.data_shards.into());
        let is_degraded = data().any(|node| !self.is_fast(*node));
        let recent = self.recent.get(chunk);
        let is_on_hard_disks = self.is_on_hard_disks(&set);
        let has_parity_cached = recent.is_some_and(|recent| !(0..set.data_shards).all(|shard| recent.contains(shard)));
        let is_busy = |node: NodeId| self.loads.is_busy(node) || (is_on_hard_disks && self.loads.pending(node) > 0);
        let has_busy_data = data().any(|node| is_busy(*node));
        // Hard disks are chosen by their queues and caches alone, because a seek costs more than a transfer.
        let prefers_local = !is_on_hard_disks && self.local_parity_saves_transfer(&set);
        if !is_degraded && !has_parity_cached && !has_busy_data && !prefers_local {
            return None;
        }
        // Decoding with parity takes much less time than one seek, so it costs nothing on hard disks.
        let parity_cost = if prefers_local && !has_busy_data { PARITY_LAST } else { usize::from(!is_on_hard_disks) };
        let mut ranked = self.ranked_shard_sources(&set, recent, parity_cost);
        if prefers_local {
            ranked.sort_by_cached_key(|(node, _)| !self.is_local_and_prompt(*node));
        }
        Some(RowSources {
            set,
            ranked,
            is_degraded,
            lacks_data: is_degraded || (is_on_hard_disks && has_parity_cached),
        })
    }

    /// Returns whether a parity shard on this machine can replace a data shard on another one. Decoding a shard takes
    /// less processor time than sending it through TLS.
    fn local_parity_saves_transfer(&self, set: &ReplicaSet) -> bool {
        let Some((data, parity)) = set.holders.split_at_checked(set.data_shards.into()) else { return false };
        data.iter().any(|node| !self.is_local(*node) && self.is_fast(*node))
            && parity.iter().any(|node| self.is_local_and_prompt(*node))
    }

    fn is_local_and_prompt(&self, node: NodeId) -> bool {
        self.is_local(node) && self.is_fast(node) && !self.loads.is_lagging(node) && !self.loads.is_busy(node)
    }

    /// Returns the nodes and their shards, the best first. `recent` are the shards that are probably cached. The
    /// nearest parity is read if that saves waiting for more than `parity_cost` reads. Each of the others costs
    /// twice as much.
    pub(super) fn ranked_shard_sources(
        &self,
        set: &ReplicaSet,
        recent: Option<ShardSet>,
        parity_cost: usize,
    ) -> Vec<(NodeId, u8)> {
        let is_uncached = |shard: u8| recent.is_some_and(|recent| !recent.contains(shard));
        let map = self.replicas.borrow().clone();
        let mut sources: Vec<(NodeId, u8)> = set.holders.iter().copied().zip(0..).collect();
        let data_shards = usize::from(set.data_shards);
        if let Some(parity) = sources.get_mut(data_shards..) {
            parity.sort_by_key(|(node, _)| map.domains().distance(self.node, *node));
        }
        let mut ranked: Vec<(usize, (NodeId, u8))> = sources.into_iter().enumerate().collect();
        ranked.sort_by_cached_key(|(index, (node, shard))| {
            let wait = self.loads.pending(*node) + parity_cost * (index + 1).saturating_sub(data_shards).min(2);
            (!self.is_up(*node), self.remote.is_slow(*node), self.loads.is_lagging(*node), is_uncached(*shard), wait)
        });
        ranked.into_iter().map(|(_, source)| source).collect()
    }

    /// Returns a whole chunk as its data shards without their padding. The holders in `lacking` are asked last.
    pub(super) async fn read_all_shards(
        &self,
        set: &Arc<ReplicaSet>,
        lacking: &[NodeId],
        chunk: ChunkId,
        chunk_bytes: u32,
    ) -> Result<Vec<Bytes>> {
        let mut ranked = self.ranked_shard_sources(set, None, 1);
        ranked.sort_by_key(|(node, _)| lacking.contains(node));
        let sources = RowSources { set: set.clone(), ranked, is_degraded: true, lacks_data: true };
        let mut shards = self.read_row(sources, chunk, 0..set.part_bytes(chunk_bytes)).await?;
        let mut remaining = chunk_bytes as usize;
        for shard in &mut shards {
            shard.truncate(remaining);
            remaining -= shard.len();
        }
        if remaining > 0 {
            return Err(Error::new(ErrorKind::Corrupt, format!("the shards of {chunk:?} are too short")));
        }
        shards.retain(|shard| !shard.is_empty());
        Ok(shards)
    }

    /// Returns the same range of all data shards of a chunk.
    pub(super) async fn read_row(&self, sources: RowSources, chunk: ChunkId, range: Range<u32>) -> Result<Vec<Bytes>> {
        let RowSources { set, ranked, .. } = sources;
        let columns = Columns { set: set.clone(), chunk, range };
        let needed = usize::from(set.data_shards);
        self.recent.record(chunk, ShardSet::new(ranked.iter().take(needed).map(|(_, shard)| *shard)));
        let attempts = shards::attempts(&ranked, |node, shard| self.shard_at(&columns, node, shard));
        // One more read helps only if a few disks are slow, and not all.
        let is_worth_hedging = |next, waited| {
            let up: Vec<NodeId> = set.holders.iter().copied().filter(|node| self.is_fast(*node)).collect();
            up.contains(&next)
                && self.loads.are_faster(&[next], 1, waited)
                && self.loads.are_faster(&up, needed, waited)
        };
        let answers = self.hedged(attempts, needed, is_worth_hedging).await;
        if answers.found.len() == needed {
            let is_found = |shard: &u8| answers.found.iter().any(|(_, (found, _))| found == shard);
            for (node, shard) in ranked.iter().take(needed).filter(|(_, shard)| !is_found(shard)) {
                if answers.faults.iter().all(|fault| fault.node != *node) {
                    self.loads.note_overtaken(*node);
                } else if *node == self.node {
                    self.repair_if_bad_locally(&answers.faults, columns.shard(*shard));
                }
            }
        }
        shards::row(&set, answers).await
    }

    pub(super) fn is_up(&self, node: NodeId) -> bool {
        node == self.node || self.remote.is_up(node)
    }

    pub(super) fn is_fast(&self, node: NodeId) -> bool {
        self.is_up(node) && !self.remote.is_slow(node)
    }

    async fn shard(self: &Arc<Self>, columns: Columns, number: u8) -> Result<Bytes> {
        let node = columns.set.holders.get(usize::from(number)).copied();
        let node = node.ok_or_else(|| Error::new(ErrorKind::Corrupt, format!("there is no shard {number}")))?;
        if self.remote.is_slow(node)
            && columns.set.holders.iter().filter(|node| self.is_fast(**node)).count()
                >= usize::from(columns.set.data_shards)
            && let Ok(bytes) = self.clone().restore(columns.clone(), number).await
        {
            return Ok(bytes);
        }
        let restored = Attempt { node, work: self.clone().restore(columns.clone(), number) };
        let direct = self.is_up(node).then(|| Attempt { node, work: self.shard_at(&columns, node, number) });
        match self.read_from_any(&columns.set, direct.into_iter().chain([restored]).collect()).await {
            Ok((bytes, _, faults)) => {
                self.repair_if_bad_locally(&faults, columns.shard(number));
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
        let chunk = columns.shard(number);
        self.chunk_at(node, chunk, columns.range.clone(), ChunkPiece::from_range(chunk, columns.range.clone()))
    }

    /// Returns the holders in the order in which they are asked to restore the shard `number`. A restore is not hedged,
    /// and the disk of that shard may be silent because its host hangs, so the other disks of that host come last.
    fn restore_sources(&self, set: &ReplicaSet, number: u8) -> Vec<NodeId> {
        let map = self.replicas.borrow().clone();
        let domains = map.domains();
        let silent_host = set.holders.get(usize::from(number)).map(|node| domains.host_of(*node));
        let is_suspect = |node: NodeId| {
            let host = domains.host_of(node);
            Some(host) == silent_host && host != domains.host_of(self.node)
        };
        let local = set.holders.contains(&self.node).then_some(self.node);
        let others = set.holders.iter().copied().filter(|node| *node != self.node);
        let mut nodes: Vec<NodeId> =
            local.into_iter().chain(self.remote.by_distance(domains, self.node, others)).collect();
        nodes.sort_by_cached_key(|node| (!self.is_up(*node), self.remote.is_slow(*node), is_suspect(*node)));
        nodes
    }

    fn restore(self: Arc<Self>, columns: Columns, number: u8) -> BoxFuture<'static, Result<Bytes>> {
        Box::pin(async move {
            let set = columns.set.clone();
            let nodes = self.restore_sources(&set, number);
            shards::restore(&set, number, nodes, |node, shard| self.shard_at(&columns, node, shard)).await
        })
    }
}
