//! No upload or download waits for a slow disk if others can do its work.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::time::sleep;

use crate::data::testing::test_nodes::{CHUNK_BYTES, TestNodes, body, layout_of};
use crate::error::Result;
use crate::id::{NodeId, VolumeId};
use crate::metadata::volume::VolumeRecord;
use crate::peer::{Caller, Handlers, Method, Payload};

const SLOW: NodeId = NodeId(3);

fn add_volume(nodes: &TestNodes, number: u32, holders: &[u64], data_shards: u16) {
    let holders: Vec<NodeId> = holders.iter().copied().map(NodeId).collect();
    nodes.set_volume(&VolumeRecord::settled(VolumeId(number), holders, data_shards));
}

fn hang(nodes: &TestNodes) {
    let never = |_: Caller, _: Bytes| -> BoxFuture<'static, Result<Payload>> { Box::pin(std::future::pending()) };
    let methods = [Method::CHUNK_APPEND, Method::CHUNK_SYNC, Method::CHUNK_READ];
    let handlers = methods.into_iter().fold(Handlers::new(), |handlers, method| handlers.with(method, never));
    nodes.network.serve(SLOW, handlers);
}

fn calls_to_slow(nodes: &TestNodes, method: Method) -> u64 {
    nodes.network.calls().get(&(NodeId(1), SLOW, method.0)).map_or(0, |(calls, _)| *calls)
}

/// A short body waits for its sync, and a long one before its third chunk.
#[tokio::test(start_paused = true)]
async fn a_body_that_needs_a_slow_disk_moves_to_another_volume() {
    for (first, other, data_shards) in [(&[2, 3][..], &[2, 4][..], 0), (&[3, 2, 1][..], &[1, 2, 4][..], 2)] {
        for bytes in [10_001, 5 * CHUNK_BYTES as usize + 1000] {
            let nodes = TestNodes::start(4, 3).await;
            add_volume(&nodes, 1, first, data_shards);
            hang(&nodes);
            let body = body(bytes, 1);
            let (content, ()) = tokio::join!(nodes.node(1).put(&body), async {
                sleep(Duration::from_secs(1)).await;
                add_volume(&nodes, 2, other, data_shards);
                nodes.network.set_slow(&[SLOW]);
            });
            let content = content.expect("is stored");
            assert_eq!(layout_of(&content).blob.volume(), Some(VolumeId(2)));
            nodes.network.stop(NodeId(2));
            assert_eq!(nodes.node(1).read(&content, 0..bytes as u64).await.expect("survives a failure"), body);
            assert_eq!(calls_to_slow(&nodes, Method::CHUNK_READ), 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_disk_is_used_only_if_no_other_will_do() {
    let nodes = TestNodes::start(4, 3).await;
    add_volume(&nodes, 1, &[3, 2], 0);
    nodes.network.set_slow(&[SLOW]);
    let body = body(10_000, 1);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    assert_eq!(nodes.node(3).stored(layout_of(&content).blob).await, body);
    assert_eq!(nodes.node(1).read(&content, 0..10_000).await.expect("reads"), body);
    assert_eq!(calls_to_slow(&nodes, Method::CHUNK_READ), 0);

    let appends = calls_to_slow(&nodes, Method::CHUNK_APPEND);
    add_volume(&nodes, 2, &[2, 4], 0);
    for _ in 0..10 {
        nodes.node(1).put(&body).await.expect("is stored");
    }
    assert_eq!(calls_to_slow(&nodes, Method::CHUNK_APPEND), appends);

    nodes.network.stop(NodeId(2));
    assert_eq!(nodes.node(1).read(&content, 0..10_000).await.expect("reads the last copy"), body);
}
