//! Tests that a replica eventually has every chunk that its records reference, whatever the reason why it lacked them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use tokio_util::sync::CancellationToken;

use crate::data::blob_changes::BlobLayout;
use crate::data::testing::test_nodes::{CHUNK_BYTES, GRACE, OWNER, TestNodes, body, layout_of};
use crate::error::ErrorKind;
use crate::id::{BlobId, NodeId};
use crate::testing::until;

const BODY_BYTES: usize = 3 * CHUNK_BYTES as usize + 1000;
/// The delay between the reference to a blob and the check that its chunks are stored.
const DELAY: Duration = Duration::from_secs(2);

/// Stores a blob on all replicas except node 3.
async fn stored_on_two(nodes: &TestNodes) -> (BlobLayout, Bytes) {
    let body = body(BODY_BYTES, 1);
    nodes.network.isolate(NodeId(3), [NodeId(1), NodeId(2)]);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    // The writer's notice to node 3 is lost, too.
    tokio::time::sleep(Duration::from_secs(3)).await;
    nodes.network.heal_all();
    (layout_of(&content), body)
}

#[tokio::test(start_paused = true)]
async fn a_referenced_blob_is_fetched_after_a_while() {
    let nodes = TestNodes::start(3, 3).await;
    let (layout, body) = stored_on_two(&nodes).await;
    let node = nodes.node(3);
    node.add_reference(layout.blob);
    node.data.queues().repairs.add_referenced([layout]);
    node.repair().await;
    assert_eq!(node.stored(layout.blob).await, "", "its writer may still be bringing it");
    nodes.pass_time(DELAY);
    node.repair().await;
    assert_eq!(node.stored(layout.blob).await, body);
    let status = node.data.replication_status().repair;
    assert_eq!((status.repaired_chunks, status.repaired_bytes, status.queued), (4, BODY_BYTES as u64, 0));
    // A second check finds nothing to do.
    node.data.queues().repairs.add_missing(layout);
    node.repair().await;
    assert_eq!(node.data.replication_status().repair, status);
}

#[tokio::test(start_paused = true)]
async fn what_has_no_reference_and_what_belongs_elsewhere_is_not_fetched() {
    for (id, is_referenced) in [(3, false), (4, true)] {
        let nodes = TestNodes::start(4, 3).await;
        let (layout, _) = stored_on_two(&nodes).await;
        if is_referenced {
            nodes.all().for_each(|node| node.add_reference(layout.blob));
        }
        let node = nodes.node(id);
        node.data.queues().repairs.add_missing(layout);
        // A job without a reference is retried, because the commit may still come.
        for _ in 0..13 {
            node.repair().await;
            nodes.pass_time(Duration::from_secs(60));
        }
        assert_eq!(node.blobs().await, []);
        assert_eq!(node.data.replication_status().repair.queued, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_blob_of_the_first_release_is_fetched_only_by_a_replica_of_its_group_that_references_it() {
    let nodes = TestNodes::start_without_volumes(5, 2).await;
    let body = body(BODY_BYTES, 1);
    let layout = layout_of(&nodes.node(1).put_like_first_release(&body).await.expect("is stored"));
    nodes.set_replicas(&[1, 2], &[3, 4]);
    nodes.node(3).add_reference(layout.blob);
    nodes.node(5).add_reference(layout.blob);
    for (id, expected) in [(3, body), (4, Bytes::new()), (5, Bytes::new())] {
        let node = nodes.node(id);
        node.data.queues().changes().referenced(vec![layout]);
        nodes.pass_time(DELAY);
        node.repair().await;
        assert_eq!(node.stored(layout.blob).await, expected, "node {id}");
        assert_eq!(node.data.replication_status().repair.queued, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn chunks_of_a_writer_that_vanished_before_the_sync_are_not_fetched_again() {
    let nodes = TestNodes::start(3, 3).await;
    let body = body(2 * CHUNK_BYTES as usize, 1);
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    writer.push(body.clone()).await.expect("goes on its way");
    until("the chunks are here", async || nodes.node(3).data.replication_status().received_chunks == 2).await;
    // The other replicas get their sync, but the writer's call to this one is lost.
    nodes.network.cut(NodeId(1), NodeId(3));
    let content = writer.finish().await.expect("is stored");
    let node = nodes.node(3);
    node.add_reference(layout_of(&content).blob);
    node.data.queues().repairs.add_missing(layout_of(&content));
    node.repair().await;
    assert_eq!(node.stored(layout_of(&content).blob).await, body);
    let status = node.data.replication_status();
    assert_eq!((status.repair.repaired_bytes, status.receiving_blobs), (0, 0), "and nothing more is waited for");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_left_the_group_is_asked_last() {
    let nodes = TestNodes::start(4, 3).await;
    let (layout, body) = stored_on_two(&nodes).await;
    nodes.set_replicas(&[3, 4], &[]);
    let node = nodes.node(4);
    node.add_reference(layout.blob);
    node.data.queues().repairs.add_missing(layout);
    node.repair().await;
    assert_eq!(node.stored(layout.blob).await, body);
}

#[tokio::test(start_paused = true)]
async fn a_disk_without_space_or_sources_that_are_down_are_tried_again() {
    let nodes = TestNodes::start(3, 3).await;
    let (layout, body) = stored_on_two(&nodes).await;
    let node = nodes.node(3);
    node.add_reference(layout.blob);
    node.data.queues().repairs.add_missing(layout);
    node.faults.full.store(true, Ordering::Relaxed);
    node.repair().await;
    node.faults.full.store(false, Ordering::Relaxed);
    nodes.network.stop(NodeId(1));
    nodes.network.stop(NodeId(2));
    nodes.pass_time(DELAY);
    node.repair().await;
    assert_eq!(node.data.replication_status().repair.queued, 1);
    assert_eq!(node.data.replication_status().repair.unrepairable, 0, "somebody may have it");
    nodes.network.serve(NodeId(2), nodes.node(2).data.handlers(crate::peer::Handlers::new()));
    nodes.pass_time(DELAY);
    node.repair().await;
    assert_eq!(node.stored(layout.blob).await, body);
}

/// The map contains nodes that the tests do not start. Makes them answer like node 3, which has no chunks.
fn serve_other_nodes(nodes: &TestNodes) {
    for id in 4..=9 {
        nodes.network.serve(NodeId(id), nodes.node(3).data.handlers(crate::peer::Handlers::new()));
    }
}

/// Runs a repair on node 3 of a blob that no node has. `meanwhile` is called after the job was found to be necessary,
/// and before the other nodes have answered.
async fn repair_freed_blob(meanwhile: impl FnOnce(&TestNodes, BlobId)) -> TestNodes {
    let nodes = TestNodes::start(3, 3).await;
    let (layout, _) = stored_on_two(&nodes).await;
    serve_other_nodes(&nodes);
    nodes.all().for_each(|node| node.add_reference(layout.blob));
    let parts = nodes.node(3).data.repairer().parts.clone();
    parts.queue.add_missing(layout);
    let needed = parts.filter_needed_jobs(parts.queue.take_due(1)).await.expect("checks").pop().expect("is needed");
    for id in [1, 2] {
        nodes.node(id).engine.chunk_store().free(layout.blob).await.expect("frees");
    }
    let stop = CancellationToken::new();
    let mut job = std::pin::pin!(parts.run_job(needed, &stop));
    assert!(job.as_mut().now_or_never().is_none(), "it waits for the first node");
    meanwhile(&nodes, layout.blob);
    job.await;
    nodes
}

fn unrepairable(nodes: &TestNodes) -> u64 {
    nodes.node(3).data.replication_status().repair.unrepairable
}

#[tokio::test(start_paused = true)]
async fn what_no_node_has_is_counted_for_a_human() {
    let nodes = repair_freed_blob(|_, _| {}).await;
    assert_eq!(unrepairable(&nodes), 1);
}

#[tokio::test(start_paused = true)]
async fn a_blob_that_is_deleted_during_its_repair_is_not_reported_as_lost() {
    let nodes = repair_freed_blob(|nodes, blob| nodes.all().for_each(|node| node.remove_reference(blob))).await;
    assert_eq!(unrepairable(&nodes), 0);
    assert!(!nodes.node(3).data.queues().repairs.has_needed_jobs());
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_is_replaced_by_shards_during_its_repair_is_not_reported_as_lost() {
    let nodes = repair_freed_blob(|nodes, _| nodes.set_shards(2, &[1, 2, 3], &[1, 2, 3])).await;
    assert_eq!(unrepairable(&nodes), 0);
}

#[tokio::test(start_paused = true)]
async fn a_lost_blob_is_reported_once_its_references_are_known() {
    let set_cut_off = |nodes: &TestNodes, is_cut_off: bool| {
        nodes.all().for_each(|node| node.replica.cut_off.store(is_cut_off, Ordering::Relaxed));
    };
    let nodes = repair_freed_blob(|nodes, _| set_cut_off(nodes, true)).await;
    assert_eq!(unrepairable(&nodes), 0, "it may have been deleted");
    set_cut_off(&nodes, false);
    nodes.pass_time(DELAY);
    nodes.node(3).repair().await;
    assert_eq!(unrepairable(&nodes), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failed_fetch_names_the_damaged_copy_and_not_a_disk_without_one() {
    let nodes = TestNodes::start(3, 3).await;
    let (layout, body) = stored_on_two(&nodes).await;
    serve_other_nodes(&nodes);
    nodes.node(1).engine.chunk_store().free(layout.blob).await.expect("frees");
    let piece = &body[..100];
    nodes.node(2).damage(piece, |file, at| {
        std::os::unix::fs::FileExt::write_all_at(file, &[!piece[0]], at).expect("writes");
    });
    let fetcher = &nodes.node(3).data.repairer().parts.fetcher;
    let error = fetcher.chunk(layout.blob.chunk(0), None).await.expect_err("has no intact copy");
    assert_eq!(error.kind(), ErrorKind::Corrupt);
    assert!(error.to_string().contains("does not match its checksum"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn what_scrub_finds_is_repaired() {
    let nodes = TestNodes::start(3, 3).await;
    let (layout, body) = stored_on_two(&nodes).await;
    let node = nodes.node(2);
    node.add_reference(layout.blob);
    let piece = &body[..100];
    node.damage(piece, |file, at| {
        std::os::unix::fs::FileExt::write_all_at(file, &[!piece[0]], at).expect("writes");
    });
    assert!(node.engine.chunk_store().read(layout.blob.chunk(0), 0..10).await.is_err(), "found");
    node.data.repairer().add_damaged();
    node.repair().await;
    assert_eq!(node.stored(layout.blob).await, body);
    assert_eq!(node.engine.chunk_store().damaged(), []);
}

#[tokio::test(start_paused = true)]
async fn chunks_are_repaired_and_fetched_although_their_group_does_not_answer() {
    let nodes = TestNodes::start(3, 3).await;
    let (layout, body) = stored_on_two(&nodes).await;
    nodes.all().for_each(|node| node.replica.cut_off.store(true, Ordering::Relaxed));
    let damaged = nodes.node(2);
    let piece = &body[..100];
    damaged.damage(piece, |file, at| {
        std::os::unix::fs::FileExt::write_all_at(file, &[!piece[0]], at).expect("writes");
    });
    assert!(damaged.engine.chunk_store().read(layout.blob.chunk(0), 0..10).await.is_err(), "found");
    damaged.data.repairer().add_damaged();
    damaged.repair().await;
    assert_eq!(damaged.stored(layout.blob).await, body);

    // A younger blob is fetched without asking its group.
    nodes.pass_time(2 * GRACE);
    nodes.node(3).data.volume_sync().compare_all_volumes().await;
    assert_eq!(nodes.node(3).stored(layout.blob).await, body);
}

#[tokio::test(start_paused = true)]
async fn a_blob_whose_repair_was_ended_by_a_panic_is_repaired_after_the_restart() {
    let nodes = TestNodes::start(3, 3).await;
    let (layout, body) = stored_on_two(&nodes).await;
    let node = nodes.node(3);
    node.add_reference(layout.blob);
    let queue = &node.data.queues().repairs;
    queue.add_missing(layout);
    assert_eq!(queue.take_due(1).len(), 1);

    let stop = CancellationToken::new();
    let restarted = tokio::spawn(node.data.repairer().clone().run(stop.clone()));
    until("a pass is asked for", async || queue.take_overflow()).await;
    queue.add_referenced([layout]);
    nodes.pass_time(DELAY);
    until("it is fetched", async || node.data.replication_status().repair.queued == 0).await;
    assert_eq!(node.stored(layout.blob).await, body);
    stop.cancel();
    restarted.await.expect("ends");
}
