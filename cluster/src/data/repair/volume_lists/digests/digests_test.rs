//! Tests that a comparison costs few bytes if little differs, and that digests hide nothing that a list would show.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_storage_engine::chunk_store::digest_range;
use parking_lot::Mutex;

use super::{DigestsAnswer, DigestsRequest, RangeDigest};
use crate::data::repair::volume_lists::{Ranges, Selection};
use crate::data::testing::test_nodes::{OWNER, TestNodes};
use crate::error::{ErrorKind, Result};
use crate::id::{BlobId, ChunkId, NodeId, OwnerKey, VolumeId};
use crate::metadata::field::Record;
use crate::metadata::membership::RangeRecord;
use crate::metadata::volume::{Holds, VolumeRecord};
use crate::peer::{Caller, Handlers, Method, Payload, payload_bytes};

const VOLUME: VolumeId = VolumeId(1);
/// Eight blobs in each range. A list of them has over 50,000 bytes.
const BLOBS: u64 = 2048;
const PAYLOAD: &[u8] = b"payload";

const OLD_METHODS: [Method; 2] = [Method::VOLUME_BLOBS, Method::CHUNK_READ];
const METHODS: [Method; 4] = [Method::VOLUME_BLOBS, Method::CHUNK_READ, Method::VOLUME_DIGESTS, Method::RANGE_BLOBS];

/// The bytes of the requests and answers of each method that has been called.
type Traffic = Arc<Mutex<BTreeMap<Method, usize>>>;

/// Returns a blob in the range `number % 256`.
fn blob(number: u64) -> BlobId {
    BlobId::in_volume(OWNER, number * 1024, VOLUME, number)
}

async fn store(nodes: &TestNodes, id: u64, chunks: &[ChunkId], payload: &'static [u8]) {
    let store = nodes.node(id).engine.chunk_store();
    let mut appended = Vec::new();
    for chunk in chunks {
        appended.push(store.append(*chunk, vec![Bytes::from_static(payload)]).await.expect("appends"));
    }
    store.sync(&appended).await.expect("syncs");
}

/// Starts two nodes with copies of the same blobs.
async fn two_equal_nodes(blobs: u64) -> TestNodes {
    let nodes = TestNodes::start(2, 2).await;
    let chunks: Vec<ChunkId> = (0..blobs).map(|number| blob(number).chunk(0)).collect();
    for id in [1, 2] {
        store(&nodes, id, &chunks, PAYLOAD).await;
    }
    nodes
}

/// Lets node 2 compare itself with node 1, which serves only these methods. Returns the bytes of each method.
async fn compare(nodes: &TestNodes, methods: &[Method]) -> BTreeMap<Method, usize> {
    let traffic = Traffic::default();
    let mut handlers = Handlers::new();
    for method in methods.iter().copied() {
        let real = nodes.node(1).data.handlers(Handlers::new());
        let traffic = traffic.clone();
        handlers = handlers.with(method, move |from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let traffic = traffic.clone();
            let request_bytes = request.len();
            let answer = real.handle(from, method, request);
            Box::pin(async move {
                let answer = answer.await?;
                *traffic.lock().entry(method).or_default() += request_bytes + payload_bytes(&answer);
                Ok(answer)
            })
        });
    }
    nodes.network.serve(NodeId(1), handlers);
    nodes.node(2).data.volume_sync().compare_all_volumes().await;
    traffic.lock().clone()
}

/// Returns what node 2 would ask node 1 to list.
async fn differences(nodes: &TestNodes) -> Result<Selection> {
    nodes.node(2).data.lists().differences(NodeId(1), &[VOLUME]).await
}

fn range_of(blob: BlobId) -> Selection {
    let mut ranges = Ranges::NONE;
    ranges.insert(digest_range(blob));
    Selection::from([(VOLUME, ranges)])
}

#[tokio::test(start_paused = true)]
async fn a_comparison_costs_bytes_only_for_what_differs() {
    let nodes = two_equal_nodes(BLOBS).await;
    let nothing_differs = BTreeMap::from([(Method::VOLUME_DIGESTS, 26)]);
    assert_eq!(compare(&nodes, &METHODS).await, nothing_differs);

    // Node 2 lacks a recent blob and a chunk of an old one, and has a chunk with a wrong size.
    let missing = [blob(BLOBS).chunk(0), blob(5).chunk(1), blob(9).chunk(0)];
    store(&nodes, 1, &missing[..2], PAYLOAD).await;
    store(&nodes, 2, &missing[2..], b"short").await;
    missing.iter().for_each(|chunk| nodes.node(2).add_reference(chunk.blob()));
    let traffic = compare(&nodes, &METHODS).await;
    for chunk in missing {
        assert_eq!(nodes.node(2).stored(chunk.blob()).await, nodes.node(1).stored(chunk.blob()).await, "{chunk:?}");
    }
    assert!(traffic[&Method::VOLUME_DIGESTS] < 5 * 1024, "{traffic:?}");
    assert!(traffic[&Method::RANGE_BLOBS] < 1024, "three ranges have 25 blobs: {traffic:?}");
    assert!(!traffic.contains_key(&Method::VOLUME_BLOBS), "{traffic:?}");

    assert_eq!(compare(&nodes, &METHODS).await, nothing_differs);
}

#[tokio::test(start_paused = true)]
async fn a_release_without_digests_lists_all_blobs() {
    let nodes = two_equal_nodes(100).await;
    store(&nodes, 1, &[blob(100).chunk(0)], PAYLOAD).await;
    nodes.node(2).add_reference(blob(100));
    let traffic = compare(&nodes, &OLD_METHODS).await;
    assert_eq!(nodes.node(2).stored(blob(100)).await, PAYLOAD);
    assert!(traffic[&Method::VOLUME_BLOBS] > 100 * BlobId::BYTES, "{traffic:?}");
}

#[tokio::test(start_paused = true)]
async fn each_own_shard_is_compared_with_each_shard_of_the_current_code() {
    let nodes = TestNodes::start(2, 2).await;
    nodes.set_shards(2, &[1, 2, 1, 2], &[1, 2, 1, 2]);
    let store_shard = async |id: u64, number: u64, shard: u8| {
        store(&nodes, id, &[blob(number).shard(shard).chunk(0)], PAYLOAD).await;
    };
    // Node 1 has a blob in only one of its shards, or in a shard that it is no longer meant to have.
    for (number, shard) in [(1, 0), (2, 2), (3, 1)] {
        store_shard(1, number, shard).await;
        for own_shard in [1, 3] {
            assert_eq!(differences(&nodes).await.expect("compares"), range_of(blob(number)));
            store_shard(2, number, own_shard).await;
        }
        assert_eq!(differences(&nodes).await.expect("compares"), Selection::new());
    }

    // A copy and a shard of another code ask for nothing, and do not stand in for a shard.
    let of_other_codes = [blob(4).chunk(0), blob(4).shard(4).chunk(0)];
    store(&nodes, 1, &of_other_codes, PAYLOAD).await;
    assert_eq!(differences(&nodes).await.expect("compares"), Selection::new());
    store(&nodes, 2, &of_other_codes, PAYLOAD).await;
    store_shard(1, 4, 0).await;
    assert_eq!(differences(&nodes).await.expect("compares"), range_of(blob(4)));
}

#[tokio::test(start_paused = true)]
async fn a_volume_of_the_first_release_is_listed_if_a_disk_has_such_blobs() {
    let nodes = TestNodes::start(2, 2).await;
    let owners = RangeRecord { first: OwnerKey(0), last: OwnerKey(u64::MAX) };
    let settled = VolumeRecord::settled(VOLUME, vec![NodeId(1), NodeId(2)], 0);
    nodes.set_volume(&VolumeRecord { holds: Holds::Old { owners, part: 0, parts: 1 }, ..settled });
    assert_eq!(differences(&nodes).await.expect("compares"), Selection::new());
    let old = BlobId::new(OWNER, 1, 1);
    store(&nodes, 1, &[old.chunk(0)], PAYLOAD).await;
    nodes.node(2).add_reference(old);
    compare(&nodes, &METHODS).await;
    assert_eq!(nodes.node(2).stored(old).await, PAYLOAD);
}

#[tokio::test(start_paused = true)]
async fn the_only_holder_gives_no_digests_before_it_knows_of_the_newcomer() {
    let nodes = TestNodes::start(2, 1).await;
    assert_eq!(differences(&nodes).await.map_err(|error| error.kind()), Err(ErrorKind::Unavailable));
    nodes.set_replicas(&[1], &[2]);
    assert_eq!(differences(&nodes).await.expect("compares"), Selection::new());
}

/// Different releases in one cluster must understand each other.
#[test]
fn bytes_of_version_1() {
    let request = DigestsRequest { volumes: vec![VolumeId(7)], is_by_range: true };
    assert_eq!(request.to_bytes().as_ref(), [1, 1, 7, 1]);
    assert_eq!(DigestsRequest::from_bytes(&request.to_bytes()).expect("reads"), request);
    let digest = RangeDigest { shard: Some(2), range: 3, sum: [9; 16] };
    let answer = DigestsAnswer { volumes: vec![(VolumeId(7), vec![digest])] };
    assert_eq!(answer.to_bytes().to_vec(), [vec![1_u8, 1, 7, 1, 1, 2, 3], vec![9; 16]].concat());
    assert_eq!(DigestsAnswer::from_bytes(&answer.to_bytes()).expect("reads"), answer);
}
