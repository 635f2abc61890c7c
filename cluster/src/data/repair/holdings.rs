//! Holdings: how much of some blobs the disks really have, whatever the records of volumes say (`BLOB_STORED`). This
//! module also drops shards from which nothing can be restored (`DROP_REMNANTS`).
//!
//! Invariant: a shard is dropped only if every disk of its volume that was not declared lost has answered, and fewer of
//! them have anything of the blob than a chunk needs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_storage_engine::chunk_store::ChunkStore;

use crate::data::blob_changes::BlobLayout;
use crate::data::replica_map::{ReplicaMapWatch, ReplicaSet};
use crate::error::Result;
use crate::id::{BlobId, NodeId};
use crate::metadata::field::{Field, Record};
use crate::peer::{Caller, Handlers, Method, Payload, Peers};

const CALL_LIMIT: Duration = Duration::from_secs(20);

/// The most blobs in one request, and in one step of dropping.
const PAGE_BLOBS: usize = 4096;

/// Asks disks which blobs they store. Cheap to clone.
#[derive(Clone)]
pub struct Holdings {
    pub(crate) node: NodeId,
    pub(crate) peers: Peers,
    pub(crate) chunks: ChunkStore,
    pub(crate) replicas: ReplicaMapWatch,
}

/// Whether the disks that are up have a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlobAvailability {
    Whole,
    /// Enough disks have part of the blob, but too few have their complete copy or shard. Only a read can show whether
    /// it is recoverable.
    Scattered,
    TooLittle,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("question for stored bytes")]
struct StoredBytesRequest {
    blobs: Vec<BlobId>,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("stored bytes")]
struct StoredBytesResponse {
    bytes: Vec<u64>,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("request to drop remnants")]
struct DropRequest {
    lost: Vec<NodeId>,
    after: Option<BlobId>,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("dropped remnants")]
struct Dropped {
    /// Where the next step begins. `None`: this was the last one.
    next: Option<BlobId>,
}

/// The stored bytes of each copy or shard of a blob, on the disk that has the most of it.
type Parts = BTreeMap<Option<u8>, u64>;

impl Holdings {
    pub fn is_up(&self, node: NodeId) -> bool {
        node == self.node || self.peers.is_up(node)
    }

    /// Returns whether all disks that should have the blob, or a shard of it, are up.
    pub fn are_all_up(&self, blob: BlobId) -> Result<bool> {
        let set = self.replicas.borrow().set_for_blob(blob)?;
        Ok(set.all_members().all(|member| self.is_up(member.node)))
    }

    /// Returns the bytes of each blob or shard that a node has in durable chunks, without those known to be damaged.
    pub async fn stored_on(&self, node: NodeId, blobs: &[BlobId]) -> Result<Vec<u64>> {
        if node == self.node {
            self.chunks.verify_suspects(blobs).await?;
            let damaged: BTreeSet<_> = self.chunks.damaged().into_iter().map(|damaged| damaged.chunk).collect();
            let sum = |(blob, stored): (&BlobId, Vec<(u32, u32)>)| {
                let intact = stored.into_iter().filter(|(number, _)| !damaged.contains(&blob.chunk(*number)));
                intact.map(|(_, bytes)| u64::from(bytes)).sum()
            };
            return Ok(blobs.iter().zip(self.chunks.chunks_of(blobs.to_vec()).await?).map(sum).collect());
        }
        let mut bytes = Vec::new();
        for page in blobs.chunks(PAGE_BLOBS) {
            let request = StoredBytesRequest { blobs: page.to_vec() }.to_bytes();
            let answer = self.peers.call(node, Method::BLOB_STORED, vec![request], CALL_LIMIT).await?;
            bytes.extend(StoredBytesResponse::from_bytes(&answer)?.bytes);
        }
        Ok(bytes)
    }

    /// Returns for each blob whether the disks that are up have enough of it. Fails if one of them does not answer.
    pub async fn availability(&self, layouts: &[BlobLayout]) -> Result<Vec<BlobAvailability>> {
        let map = self.replicas.borrow().clone();
        let sets = layouts.iter().map(|layout| Ok((layout.blob, ReplicaSet::clone(&*map.set_for_blob(layout.blob)?))));
        let sets: Vec<(BlobId, ReplicaSet)> = sets.collect::<Result<_>>()?;
        let parts = self.parts(&sets, &|node| self.is_up(node)).await?;
        let classify = |((layout, (_, set)), parts): ((&BlobLayout, &(BlobId, ReplicaSet)), Parts)| {
            let whole =
                parts.iter().filter(|(shard, bytes)| **bytes >= layout.for_shard(**shard, set.data_shards).bytes);
            match usize::from(set.data_shards.max(1)) {
                needed if whole.count() >= needed => BlobAvailability::Whole,
                needed if parts.len() >= needed => BlobAvailability::Scattered,
                _ => BlobAvailability::TooLittle,
            }
        };
        Ok(layouts.iter().zip(&sets).zip(parts).map(classify).collect())
    }

    /// Returns the parts of each blob of which one of the asked disks has anything.
    async fn parts(
        &self,
        sets: &[(BlobId, ReplicaSet)],
        should_query: &(dyn Fn(NodeId) -> bool + Sync),
    ) -> Result<Vec<Parts>> {
        let mut requests: BTreeMap<NodeId, Vec<(usize, BlobId)>> = BTreeMap::new();
        for (at, (blob, set)) in sets.iter().enumerate() {
            for member in set.members().filter(|member| should_query(member.node)) {
                requests.entry(member.node).or_default().push((at, member.part_of(*blob)));
            }
        }
        let mut parts = vec![Parts::new(); sets.len()];
        for (node, requested) in requests {
            let blobs: Vec<BlobId> = requested.iter().map(|(_, part)| *part).collect();
            let stored = requested.into_iter().zip(self.stored_on(node, &blobs).await?);
            for ((at, part), bytes) in stored.filter(|(_, bytes)| *bytes > 0) {
                let max_bytes = parts[at].entry(part.shard_number()).or_default();
                *max_bytes = bytes.max(*max_bytes);
            }
        }
        Ok(parts)
    }

    /// Makes a node drop one page of its shards from which nothing can be restored without the `lost` disks. Otherwise
    /// a new disk would try to restore them for ever, and never join the placement. Returns where the next step begins.
    pub async fn drop_remnants(&self, node: NodeId, lost: &[NodeId], after: Option<BlobId>) -> Result<Option<BlobId>> {
        if node != self.node {
            let request = DropRequest { lost: lost.to_vec(), after }.to_bytes();
            let answer = self.peers.call(node, Method::DROP_REMNANTS, vec![request], 2 * CALL_LIMIT).await?;
            return Ok(Dropped::from_bytes(&answer)?.next);
        }
        let page = self.chunks.blobs(after, PAGE_BLOBS).await?;
        let map = self.replicas.borrow().clone();
        // A volume with no more disks left than data shards accepts no uploads, so no blob is still being written.
        let has_no_redundancy = |set: &ReplicaSet| {
            let left = set.holders.iter().filter(|holder| !lost.contains(holder)).count();
            set.data_shards > 0 && left <= usize::from(set.data_shards)
        };
        let sets =
            page.iter().filter_map(|(blob, _)| Some((*blob, ReplicaSet::clone(&*map.set_for_blob(*blob).ok()?))));
        let sets: Vec<(BlobId, ReplicaSet)> = sets.filter(|(_, set)| has_no_redundancy(set)).collect();
        let parts = self.parts(&sets, &|node| !lost.contains(&node)).await?;
        let remnants = sets.iter().zip(parts).filter(|((_, set), parts)| parts.len() < usize::from(set.data_shards));
        let remnants: Vec<BlobId> = remnants.map(|((blob, _), _)| *blob).collect();
        self.chunks.free_all(remnants).await?;
        Ok(page.last().map(|(blob, _)| *blob))
    }

    pub fn handlers(&self, handlers: Handlers) -> Handlers {
        let for_stored = self.clone();
        let for_drop = self.clone();
        let stored = move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let holdings = for_stored.clone();
            Box::pin(async move {
                let bytes = holdings.stored_on(holdings.node, &StoredBytesRequest::from_bytes(&request)?.blobs).await?;
                Ok(vec![StoredBytesResponse { bytes }.to_bytes()])
            })
        };
        let drop_remnants = move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let holdings = for_drop.clone();
            Box::pin(async move {
                let DropRequest { lost, after } = DropRequest::from_bytes(&request)?;
                Ok(vec![Dropped { next: holdings.drop_remnants(holdings.node, &lost, after).await? }.to_bytes()])
            })
        };
        handlers.with(Method::BLOB_STORED, stored).with(Method::DROP_REMNANTS, drop_remnants)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::testing::test_nodes::{CHUNK_BYTES, TestNodes, body, layout_of};
    use crate::id::OwnerKey;

    /// Different releases in one cluster must understand each other.
    #[test]
    fn bytes_of_version_1() {
        let blob = BlobId::new(OwnerKey(1), 2, 3);
        assert_eq!(StoredBytesRequest { blobs: vec![blob] }.to_bytes(), [&[1, 1], &blob.as_bytes()[..]].concat());
        assert_eq!(StoredBytesResponse { bytes: vec![0, 300] }.to_bytes().as_ref(), [1, 2, 0, 0xAC, 2]);
        assert_eq!(DropRequest { lost: vec![NodeId(7)], after: None }.to_bytes().as_ref(), [1, 1, 7, 0]);
        assert_eq!(Dropped { next: None }.to_bytes().as_ref(), [1, 0]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn only_shards_that_restore_nothing_are_dropped_and_only_if_all_others_answer() {
        let nodes = TestNodes::start(3, 1).await;
        nodes.set_shards(2, &[1, 2, 3], &[1, 2, 3]);
        let mut layouts = Vec::new();
        for seed in 0..2 {
            layouts.push(layout_of(&nodes.node(1).put(&body(3 * CHUNK_BYTES as usize, seed)).await.expect("stores")));
        }
        // Node 2 had missed the second blob when node 3 was lost.
        nodes.node(2).engine.chunk_store().free(layouts[1].blob.shard(1)).await.expect("frees");
        let holdings = nodes.node(1).data.client().holdings();
        assert_eq!(holdings.availability(&layouts).await.expect("asks"), [BlobAvailability::Whole; 2]);
        nodes.network.stop(NodeId(3));
        holdings.drop_remnants(NodeId(1), &[NodeId(2)], None).await.expect_err("node 3 may have the rest");
        assert_eq!(nodes.node(1).blobs().await.len(), 2);
        for node in [1, 2] {
            holdings.drop_remnants(NodeId(node), &[NodeId(3)], None).await.expect("drops");
            assert_eq!(nodes.node(node).blobs().await, [layouts[0].blob.shard(node as u8 - 1)]);
        }
    }
}
