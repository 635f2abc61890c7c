//! Tests how the garbage collection of one node depends on the reads, writes and data of the other nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use tokio_util::sync::CancellationToken;

use crate::data::testing::test_nodes::{CHUNK_BYTES, GRACE, OWNER, TestNodes, body, layout_of};
use crate::id::{BlobId, NodeId, VolumeId};
use crate::peer::Handlers;

/// The group and a volume are on node 1. Node 2 has nothing, and nodes 3 to 9 never answer.
async fn nodes() -> TestNodes {
    let nodes = TestNodes::start(2, 1).await;
    nodes.add_volumes(&[&[1]]);
    nodes
}

/// Returns the blobs on node 1 after each node has processed its queue twice, which takes half of the grace period.
async fn remaining_blobs(nodes: &TestNodes) -> Vec<BlobId> {
    for pause in [Duration::from_secs(10), GRACE / 2 - Duration::from_secs(10)] {
        nodes.pass_time(pause);
        for node in nodes.all() {
            node.data.sweeper().free_due().await;
        }
    }
    nodes.node(1).blobs().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_download_through_another_node_outlasts_the_delete() {
    let nodes = nodes().await;
    let bytes = body(20 * CHUNK_BYTES as usize, 1);
    let content = nodes.node(1).put(&bytes).await.expect("stores");
    let blob = layout_of(&content).blob;
    let mut download = nodes.node(2).data.client().read(&content.content, content.bytes, 0..content.bytes);
    let first = download.next().await.expect("a piece").expect("reads");
    nodes.node(1).data.queues().changes().freed(vec![blob]);
    for _ in 0..3 {
        assert_eq!(remaining_blobs(&nodes).await, [blob]);
    }
    let rest: Vec<Bytes> = download.try_collect().await.expect("reads on");
    assert!([&first[..], &rest.concat()].concat() == bytes);
    assert_eq!(remaining_blobs(&nodes).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_download_begins_between_the_check_for_readers_and_the_freeing() {
    let nodes = nodes().await;
    let bytes = body(20 * CHUNK_BYTES as usize, 1);
    let content = nodes.node(1).put(&bytes).await.expect("stores");
    let blob = layout_of(&content).blob;
    let readers = nodes.node(1).data.client().readers();
    readers.in_use(&[NodeId(2)], &[blob]).await;
    assert!(nodes.node(2).read(&content, 0..content.bytes).await.is_ok(), "it may still get a reference");
    assert!(readers.release(&[NodeId(2)], vec![blob]).await.read.is_empty());
    let refused = nodes.node(2).read(&content, 0..content.bytes).await.expect_err("would be cut off");
    assert_eq!((refused.kind(), nodes.node(1).blobs().await), (crate::ErrorKind::NotFound, vec![blob]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_an_older_release_gets_the_whole_grace_period() {
    let nodes = nodes().await;
    nodes.network.serve(NodeId(2), Handlers::new());
    let blob = layout_of(&nodes.node(1).put(&body(5000, 1)).await.expect("stores")).blob;
    nodes.node(1).data.queues().changes().freed(vec![blob]);
    assert_eq!(remaining_blobs(&nodes).await, [blob]);
    assert_eq!(remaining_blobs(&nodes).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_upload_is_freed_at_once_and_a_finished_one_is_not() {
    let nodes = nodes().await;
    let mut writer = nodes.node(2).data.client().blob_writer(OWNER, false);
    writer.push(body(9 * CHUNK_BYTES as usize, 1)).await.expect("sends");
    drop(writer);
    // Sealing makes the chunks durable, and so visible below.
    let finished = layout_of(&nodes.node(2).put(&body(5000, 2)).await.expect("stores")).blob;
    nodes.node(1).engine.chunk_store().close().await.expect("seals");
    assert_eq!(nodes.node(1).blobs().await.len(), 2);
    assert_eq!(remaining_blobs(&nodes).await, [finished], "its commit may be on its way");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_blob_is_freed_early_only_if_it_is_referenced_and_whole_on_the_new_disk() {
    let nodes = nodes().await;
    let old = nodes.node(1);
    let new = nodes.node(2).engine.chunk_store();
    let mut blobs = Vec::new();
    // Each case gives how many of the two chunks the new disk has, and whether the blob is referenced.
    for (chunks, is_referenced) in [(2, true), (1, true), (0, true), (2, false)] {
        let bytes = body(2 * CHUNK_BYTES as usize, 1);
        let blob = layout_of(&old.put(&bytes).await.expect("stores")).blob;
        for (number, payload) in (0..chunks).zip(bytes.chunks(CHUNK_BYTES as usize)) {
            let appended = new.append(blob.chunk(number), vec![Bytes::copy_from_slice(payload)]).await;
            new.sync(&[appended.expect("appends")]).await.expect("syncs");
        }
        if is_referenced {
            old.add_reference(blob);
        }
        blobs.push(blob);
    }
    nodes.add_volumes(&[&[2]]);
    let sweeper = old.data.sweeper();
    let map = sweeper.parts.replicas.borrow().clone();
    assert_eq!(sweeper.complete_on_new_disks(&map, blobs.clone()).await.expect("asks"), blobs[..1]);
    nodes.network.stop(NodeId(2));
    assert_eq!(sweeper.complete_on_new_disks(&map, blobs).await.expect("asks"), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pass_after_a_move_reads_only_the_volumes_that_have_left() {
    let nodes = nodes().await;
    let node = nodes.node(1);
    let store = node.engine.chunk_store();
    let blobs = [1, 2].map(|volume| BlobId::in_volume(OWNER, 1, VolumeId(volume), 5));
    for blob in blobs {
        let appended = store.append(blob.chunk(0), vec![Bytes::from_static(b"chunk")]).await;
        store.sync(&[appended.expect("appends")]).await.expect("syncs");
    }
    let sweeper = node.data.sweeper();
    let map = sweeper.parts.replicas.borrow().clone();
    let one = BTreeSet::from([VolumeId(2)]);
    assert_eq!(sweeper.page_of_volumes(&map, &one, None).await.expect("lists"), (vec![blobs[1]], None));
    let many: BTreeSet<VolumeId> = (1..1000).map(VolumeId).collect();
    let (listed, next) = sweeper.page_of_volumes(&map, &many, None).await.expect("lists");
    assert_eq!(listed, blobs);
    assert_eq!(sweeper.page_of_volumes(&map, &many, next).await.expect("lists"), (Vec::new(), None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_holder_keeps_what_its_successor_lacks_and_notifies_it() {
    let nodes = nodes().await;
    let bytes = body(2 * CHUNK_BYTES as usize + 5, 1);
    let content = nodes.node(1).put(&bytes).await.expect("stores");
    let blob = layout_of(&content).blob;
    nodes.all().for_each(|node| node.add_reference(blob));
    let sweeper = nodes.node(1).data.sweeper();
    let pass = async || {
        sweeper.detect_departures();
        nodes.pass_time(2 * GRACE);
        sweeper.pass(&mut None, &CancellationToken::new()).await.expect("sweeps");
        nodes.node(1).blobs().await
    };
    sweeper.detect_departures();
    nodes.add_volumes(&[&[2]]);
    assert_eq!(pass().await, [blob]);
    nodes.pass_time(Duration::from_secs(5));
    nodes.node(2).repair().await;
    assert!(nodes.node(2).read(&content, 0..content.bytes).await.expect("reads") == bytes);
    assert_eq!(pass().await, []);
}
