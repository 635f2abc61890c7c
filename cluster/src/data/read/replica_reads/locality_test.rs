//! Tests that reads and rebuilds use the nearest disks, each as seldom as possible, and do not wait for a host that hangs.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::data::testing::test_nodes::{CHUNK_BYTES, TestNodes, body, layout_of};
use crate::error::Result;
use crate::id::NodeId;
use crate::metadata::object::command::NewContent;
use crate::peer::{Caller, Handlers, Method, Payload};

/// Starts three hosts with two disks each, and stores a body through disk 1. Disk 2 is on the same host, disks 3 and 4
/// are in the same zone, and disks 5 and 6 are in another zone.
async fn store(data_shards: u16, holders: &[u64], chunks: usize) -> (TestNodes, NewContent, Bytes) {
    let nodes = TestNodes::start(6, 3).await;
    nodes.set_hosts(2, &["a", "a", "b"]);
    nodes.set_shards(data_shards, holders, holders);
    let body = body(chunks * CHUNK_BYTES as usize, 1);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    nodes.all().for_each(|node| node.add_reference(layout_of(&content).blob));
    (nodes, content, body)
}

/// Returns the disks from which disk 1 has read, each with the number of reads.
fn reads_by_source(nodes: &TestNodes) -> Vec<(u64, u64)> {
    let calls = nodes.network.calls();
    let reads = |id: u64| calls.get(&(NodeId(1), NodeId(id), Method::CHUNK_READ.0)).map(|(count, _)| (id, *count));
    (2..=6).filter_map(reads).collect()
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_read_on_the_same_host_and_otherwise_in_the_same_zone() {
    let (nodes, content, body) = store(0, &[5, 3, 2], 1).await;
    assert_eq!(nodes.node(1).read(&content, 0..content.bytes).await.expect("reads"), body);
    assert_eq!(reads_by_source(&nodes), [(2, 1)]);
    nodes.network.stop(NodeId(2));
    assert_eq!(nodes.node(1).read(&content, 0..content.bytes).await.expect("reads"), body);
    assert_eq!(reads_by_source(&nodes), [(2, 1), (3, 1)]);
}

#[tokio::test(start_paused = true)]
async fn the_nearest_parity_takes_the_place_of_a_missing_shard() {
    let (nodes, content, body) = store(2, &[3, 5, 6, 4], 1).await;
    nodes.network.stop(NodeId(5));
    assert_eq!(nodes.node(1).read(&content, 0..content.bytes).await.expect("reads"), body);
    assert_eq!(reads_by_source(&nodes), [(3, 1), (4, 1)]);
}

#[tokio::test(start_paused = true)]
async fn local_parity_takes_the_place_of_a_shard_on_another_host_and_is_repaired_if_missing() {
    for (holders, own_shard) in [([3, 5, 1, 6], 2), ([3, 5, 6, 1], 3)] {
        let (nodes, content, body) = store(2, &holders, 3).await;
        let node = nodes.node(1);
        let remote_reads = || reads_by_source(&nodes).iter().map(|(_, count)| count).sum::<u64>();
        assert_eq!(node.read(&content, 0..content.bytes).await.expect("reads"), body);
        assert_eq!(remote_reads(), 3, "one shard for each chunk");
        assert!(reads_by_source(&nodes).iter().all(|(id, _)| *id != 6), "parity elsewhere saves nothing");

        node.engine.chunk_store().free(layout_of(&content).blob.shard(own_shard)).await.expect("frees");
        assert_eq!(node.read(&content, 0..content.bytes).await.expect("reads"), body);
        assert_eq!(remote_reads(), 3 + 2 * 3);
        assert_eq!(node.data.replication_status().repair.queued, 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_hangs_with_two_shards_does_not_make_a_read_wait_for_a_timeout() {
    let (nodes, content, body) = store(4, &[3, 4, 1, 2, 5, 6], 8).await;
    for id in [3, 4] {
        let never = |_: Caller, _: Bytes| -> BoxFuture<'static, Result<Payload>> { Box::pin(std::future::pending()) };
        nodes.network.serve(NodeId(id), Handlers::new().with(Method::CHUNK_READ, never));
    }
    let started_at = Instant::now();
    assert_eq!(nodes.node(1).read(&content, 0..content.bytes).await.expect("reads"), body);
    assert!(started_at.elapsed() < Duration::from_secs(3), "{:?} on the paused clock", started_at.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_moved_shard_is_copied_and_a_lost_one_is_restored_from_the_nearest_shards() {
    for (is_lost, expected) in [(false, vec![(5, 3)]), (true, vec![(2, 3), (3, 3)])] {
        let (nodes, content, _) = store(2, &[5, 6, 3, 2], 3).await;
        let shard = layout_of(&content).blob.shard(0);
        if is_lost {
            nodes.network.stop(NodeId(5));
        }
        nodes.set_shards(2, &[5, 6, 3, 2], &[1, 6, 3, 2]);
        nodes.node(1).data.volume_sync().compare_all_volumes().await;
        assert_eq!(nodes.node(1).stored(shard).await, nodes.node(5).stored(shard).await);
        assert_eq!(reads_by_source(&nodes), expected, "for three chunks");
    }
}
