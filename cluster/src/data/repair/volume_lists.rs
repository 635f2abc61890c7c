//! The paged lists of blobs that nodes exchange to compare or recode volumes (`VOLUME_BLOBS`, `RANGE_BLOBS` and
//! `SEALED_BLOBS`). `digests` finds the ranges that a comparison has to list.

mod digests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_storage_engine::chunk_store::{ChunkStore, digest_range};

use crate::data::blob_changes::StoredChunk;
use crate::data::repair::RepairQueue;
use crate::data::replica_map::{ReplicaMap, ReplicaMapWatch};
use crate::data::write::open_blobs::OpenBlobs;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, NodeId, VolumeId};
use crate::metadata::field::{Field, Record};
use crate::peer::{Caller, Handler, Handlers, Method, Payload, Peers};

const CALL_LIMIT: Duration = Duration::from_secs(20);

#[derive(Clone)]
pub struct VolumeLists {
    pub node: NodeId,
    pub peers: Peers,
    pub chunks: ChunkStore,
    pub replicas: ReplicaMapWatch,
    pub open_blobs: OpenBlobs,
    pub repairs: RepairQueue,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Listing {
    /// Lists what the node has now.
    Current,
    /// Fails unless the node knows that the volumes are sealed, and is fetching none of their blobs. No upload that it
    /// confirms is missing from the list then.
    Sealed,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("request for a list of blobs")]
struct ListRequest {
    volumes: Vec<VolumeId>,
    after: Option<BlobId>,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("request for a list of the blobs in ranges")]
struct RangesRequest {
    selection: Vec<(VolumeId, Ranges)>,
    after: Option<BlobId>,
}

/// The ranges to list of each volume.
pub type Selection = BTreeMap<VolumeId, Ranges>;

/// A set of the 256 ranges into which `digest_range` divides the blobs of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Ranges {
    bits: [u8; 32],
}

impl Ranges {
    const NONE: Self = Self { bits: [0; 32] };
    const ALL: Self = Self { bits: [u8::MAX; 32] };

    fn insert(&mut self, range: u8) {
        self.bits[usize::from(range / 8)] |= 1 << (range % 8);
    }

    fn contains(&self, range: u8) -> bool {
        self.bits[usize::from(range / 8)] & (1 << (range % 8)) != 0
    }
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("list of blobs")]
pub struct List {
    /// The blobs. They may include copies or shards of an earlier or a later code.
    pub blobs: Vec<ListedBlob>,
    /// Where the next page begins. `None`: this was the last one.
    pub next: Option<BlobId>,
}

#[derive(Debug, PartialEq, Field)]
pub struct ListedBlob {
    pub blob: BlobId,
    /// Numbers and sizes of the chunks that are durable.
    pub chunks: Vec<StoredChunk>,
    /// The blob may still become referenced, because it is being written or was written a short time ago.
    pub is_open: bool,
}

impl Listing {
    fn method(self) -> Method {
        match self {
            Self::Current => Method::VOLUME_BLOBS,
            Self::Sealed => Method::SEALED_BLOBS,
        }
    }
}

impl VolumeLists {
    /// Returns a page of what `source`, which may be this node, has in these volumes.
    pub async fn page(
        &self,
        source: NodeId,
        listing: Listing,
        volumes: &[VolumeId],
        after: Option<BlobId>,
    ) -> Result<List> {
        if source == self.node {
            return self.list(listing, whole_volumes(volumes), after).await;
        }
        let request = ListRequest { volumes: volumes.to_vec(), after };
        let answer = self.peers.call(source, listing.method(), vec![request.to_bytes()], CALL_LIMIT);
        Ok(List::from_bytes(&answer.await?)?)
    }

    /// Returns a page of what another node has now in these ranges.
    pub async fn page_of_ranges(&self, source: NodeId, selection: &Selection, after: Option<BlobId>) -> Result<List> {
        // A release without digests can list only whole volumes, and no other selection is made for it.
        if selection.values().all(|ranges| *ranges == Ranges::ALL) {
            let volumes: Vec<VolumeId> = selection.keys().copied().collect();
            return self.page(source, Listing::Current, &volumes, after).await;
        }
        let request = RangesRequest { selection: selection.clone().into_iter().collect(), after };
        let answer = self.peers.call(source, Method::RANGE_BLOBS, vec![request.to_bytes()], CALL_LIMIT);
        Ok(List::from_bytes(&answer.await?)?)
    }

    pub fn handlers(&self, handlers: Handlers) -> Handlers {
        let handlers = handlers.with(Method::VOLUME_DIGESTS, self.digests_handler());
        let handlers = handlers.with(Method::RANGE_BLOBS, self.ranges_handler());
        let with = |handlers: Handlers, listing: Listing| handlers.with(listing.method(), self.handler(listing));
        [Listing::Current, Listing::Sealed].into_iter().fold(handlers, with)
    }

    fn handler(&self, listing: Listing) -> impl Handler {
        let lists = self.clone();
        move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let lists = lists.clone();
            Box::pin(async move {
                let ListRequest { volumes, after } = ListRequest::from_bytes(&request)?;
                Ok(vec![lists.list(listing, whole_volumes(&volumes), after).await?.to_bytes()])
            })
        }
    }

    fn ranges_handler(&self) -> impl Handler {
        let lists = self.clone();
        move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let lists = lists.clone();
            Box::pin(async move {
                let RangesRequest { selection, after } = RangesRequest::from_bytes(&request)?;
                let selection: Selection = selection.into_iter().collect();
                Ok(vec![lists.list(Listing::Current, selection, after).await?.to_bytes()])
            })
        }
    }

    async fn list(&self, listing: Listing, selection: Selection, after: Option<BlobId>) -> Result<List> {
        let map = self.replicas.borrow().clone();
        let volumes: BTreeSet<VolumeId> = selection.keys().copied().collect();
        check_known(&map, self.node, listing, &volumes)?;
        let mut stored_under: BTreeSet<Option<VolumeId>> = volumes.iter().copied().map(Some).collect();
        if volumes.iter().any(|volume| map.holds_pre_volume_blobs(*volume)) {
            stored_under.insert(None);
        }
        let is_wanted = move |blob: &BlobId| {
            let ranges = map.volume_of(*blob).and_then(|volume| selection.get(&volume));
            ranges.is_some_and(|ranges| ranges.contains(digest_range(*blob)))
        };
        // An upload that began before a move may have been acknowledged on the old disks only.
        if listing == Listing::Sealed && after.is_none() && self.repairs.awaits_blob(&is_wanted) {
            return Err(Error::new(ErrorKind::Unavailable, "this disk is still fetching a blob of these volumes"));
        }
        let page = self.chunks.list_volumes(stored_under, after, is_wanted).await?;
        let listed = |(blob, chunks)| ListedBlob { blob, chunks, is_open: self.open_blobs.protects(blob) };
        Ok(List { blobs: page.blobs.into_iter().map(listed).collect(), next: page.next })
    }
}

fn whole_volumes(volumes: &[VolumeId]) -> Selection {
    volumes.iter().map(|volume| (*volume, Ranges::ALL)).collect()
}

/// Fails if this node does not know one of the volumes. Old blobs do not name their volume, so they would be left out
/// of the list. It also fails if `node` has not learned that a volume is getting a second holder, because its uploads
/// would then end without notifying that holder.
fn check_known(map: &ReplicaMap, node: NodeId, listing: Listing, volumes: &BTreeSet<VolumeId>) -> Result<()> {
    for volume in volumes {
        let set = map.set_for_volume(*volume)?;
        if listing == Listing::Sealed && !set.recoding.is_sealed {
            return Err(Error::new(ErrorKind::Unavailable, format!("volume {} is not sealed here yet", volume.0)));
        }
        if listing == Listing::Current && set.is_sole_member(node) {
            return Err(Error::new(ErrorKind::Unavailable, format!("volume {} has no other disk here yet", volume.0)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::OwnerKey;
    use crate::metadata::membership::partition_map::PartitionMap;
    use crate::metadata::volume::VolumeRecord;

    /// Different releases in one cluster must understand each other.
    #[test]
    fn bytes_of_version_1() {
        let blob = BlobId::new(OwnerKey(1), 2, 3);
        let request = ListRequest { volumes: vec![VolumeId(7), VolumeId(300)], after: None };
        assert_eq!(request.to_bytes().as_ref(), [1, 2, 7, 0xAC, 2, 0]);
        assert_eq!(ListRequest::from_bytes(&request.to_bytes()).expect("reads"), request);
        let list = List { blobs: vec![ListedBlob { blob, chunks: vec![(0, 5)], is_open: true }], next: Some(blob) };
        let bytes = list.to_bytes();
        assert_eq!((bytes[..2].to_vec(), bytes[24..29].to_vec(), bytes.len()), (vec![1, 1], vec![1, 0, 5, 1, 1], 51));
        assert_eq!(List::from_bytes(&bytes).expect("reads"), list);
        let mut ranges = Ranges::NONE;
        ranges.insert(9);
        let request = RangesRequest { selection: vec![(VolumeId(7), ranges)], after: None };
        assert_eq!(request.to_bytes().to_vec(), [vec![1_u8, 1, 7, 0, 2], vec![0; 31]].concat());
        assert_eq!(RangesRequest::from_bytes(&request.to_bytes()).expect("reads"), request);
    }

    #[test]
    fn the_only_holder_lists_a_volume_once_it_knows_of_the_newcomer() {
        let lists = |target: Vec<NodeId>| {
            let volume = VolumeRecord { target, ..VolumeRecord::settled(VolumeId(1), vec![NodeId(1)], 0) };
            let map = ReplicaMap::new(PartitionMap::even(1), [], Vec::new()).with_volumes([&volume]);
            check_known(&map, NodeId(1), Listing::Current, &BTreeSet::from([VolumeId(1)])).is_ok()
        };
        assert_eq!([lists(vec![NodeId(1)]), lists(vec![NodeId(1), NodeId(2)])], [false, true]);
    }
}
