//! Tests that an upload outlives a whole host, and also the volume to which it has moved.

use super::relocation_test::{add_volume, freed_volumes, hang};
use crate::data::testing::test_nodes::{CHUNK_BYTES, OWNER, TestNodes, body, layout_of};
use crate::id::{NodeId, VolumeId};

const CHUNK: usize = CHUNK_BYTES as usize;

/// Exactly as many shards are left as a read needs. The host is lost in the middle of the body, or before its sync.
#[tokio::test(start_paused = true)]
async fn a_body_moves_to_a_narrower_code_when_a_host_with_two_shards_dies_or_hangs() {
    for (bytes, hangs) in [(7 * CHUNK + 1001, false), (7 * CHUNK + 1001, true), (3 * CHUNK + 1, false)] {
        let nodes = TestNodes::start(6, 3).await;
        nodes.set_hosts(2, &[""; 3]);
        add_volume(&nodes, 1, &[5, 6, 1, 2, 3, 4], 4);
        add_volume(&nodes, 2, &[1, 2, 3, 4], 2);
        let body = body(bytes, 1);
        let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
        writer.push(body.slice(..3 * CHUNK)).await.expect("goes on its way");
        for node in [5, 6].map(NodeId) {
            if hangs { hang(&nodes, node) } else { nodes.network.stop(node) }
        }
        writer.push(body.slice(3 * CHUNK..)).await.expect("goes on its way");
        let content = writer.finish().await.expect("is stored");
        assert_eq!(layout_of(&content).blob.volume(), Some(VolumeId(2)));
        assert_eq!(freed_volumes(&nodes), [1]);
        [3, 4].into_iter().for_each(|id| nodes.network.stop(NodeId(id)));
        assert_eq!(nodes.node(1).read(&content, 0..bytes as u64).await.expect("survives another host"), body);
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_does_not_move_to_another_disk_of_a_host_that_still_counts_as_up() {
    let nodes = TestNodes::start(6, 3).await;
    nodes.set_hosts(2, &[""; 3]);
    add_volume(&nodes, 1, &[1, 3, 5], 2);
    [5, 6].into_iter().for_each(|id| hang(&nodes, NodeId(id)));
    let body = body(4 * CHUNK + 1000, 1);
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    writer.push(body.slice(..CHUNK)).await.expect("goes on its way");
    add_volume(&nodes, 2, &[2, 4, 6], 2);
    add_volume(&nodes, 3, &[1, 3, 5], 0);
    writer.push(body.slice(CHUNK..)).await.expect("goes on its way");
    let blob = layout_of(&writer.finish().await.expect("is stored")).blob;
    assert_eq!((blob.volume(), freed_volumes(&nodes)), (Some(VolumeId(3)), vec![1]));
    assert_eq!(nodes.node(3).stored(blob).await, body);
}

/// The second volume fails while it has only the first and the fifth chunk. The longer body notices that before its
/// next chunk, and the shorter one during the copy.
#[tokio::test(start_paused = true)]
async fn a_body_moves_again_if_its_second_volume_fails_during_the_copy() {
    for (first_holders, data_shards, bytes) in [(&[2][..], 0, 8 * CHUNK + 1000), (&[1, 2][..], 2, 5 * CHUNK)] {
        let nodes = TestNodes::start(5, 3).await;
        let add = |number, last: u64| add_volume(&nodes, number, &[first_holders, &[last][..]].concat(), data_shards);
        add(1, 3);
        let body = body(bytes, 1);
        let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
        writer.push(body.slice(..4 * CHUNK)).await.expect("goes on its way");
        add(2, 4);
        nodes.network.stop(NodeId(3));
        hang(&nodes, NodeId(4));
        writer.push(body.slice(4 * CHUNK..5 * CHUNK)).await.expect("goes on its way");
        assert_eq!(writer.blob.id().volume(), Some(VolumeId(2)));
        add(3, 5);
        // The first volume could take the body again, but its first ID is about to be freed.
        nodes.network.serve(NodeId(3), nodes.node(3).data.handlers(crate::peer::Handlers::new()));
        writer.push(body.slice(5 * CHUNK..)).await.expect("goes on its way");
        let content = writer.finish().await.expect("is stored");
        assert_eq!((layout_of(&content).blob.volume(), freed_volumes(&nodes)), (Some(VolumeId(3)), vec![1, 2]));
        nodes.network.stop(NodeId(2));
        assert_eq!(nodes.node(1).read(&content, 0..bytes as u64).await.expect("survives a failure"), body);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_body_has_left_a_host_that_hangs_the_next_one_does_not_try_it() {
    let nodes = TestNodes::start(4, 3).await;
    add_volume(&nodes, 1, &[1, 2, 3], 2);
    add_volume(&nodes, 2, &[1, 2, 4], 0);
    hang(&nodes, NodeId(3));
    for _ in 0..2 {
        let content = nodes.node(1).put(&body(CHUNK, 1)).await.expect("is stored");
        assert_eq!(layout_of(&content).blob.volume(), Some(VolumeId(2)));
    }
    assert_eq!(freed_volumes(&nodes), [1], "only the first body has moved");
}
