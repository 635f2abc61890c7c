//! Tests that a blob which only one host of a mirror has is refused, or makes the other host count as outdated.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::data::testing::test_nodes::{CHUNK_BYTES, OWNER, TestNodes, body};
use crate::error::ErrorKind;
use crate::id::{NodeId, VolumeId};
use crate::metadata::volume::VolumeRecord;

const CHUNK: usize = CHUNK_BYTES as usize;

fn volume(holders: &[u64], target: &[u64]) -> VolumeRecord {
    let nodes = |numbers: &[u64]| -> Vec<NodeId> { numbers.iter().copied().map(NodeId).collect() };
    VolumeRecord { target: nodes(target), ..VolumeRecord::settled(VolumeId(1), nodes(holders), 0) }
}

/// Starts two hosts with one disk each. The first one is the only holder of the volume.
async fn start(target: &[u64]) -> TestNodes {
    let nodes = TestNodes::start(2, 1).await;
    nodes.set_hosts(1, &[""; 2]);
    nodes.set_volume(&volume(&[1], target));
    nodes
}

/// Lets the first node poll the second one, and returns whether that one learns of a missed write.
async fn second_is_notified(nodes: &TestNodes) -> bool {
    let conditions = nodes.node(2).data.conditions();
    let before = conditions.missed_write_count();
    let polling = nodes.node(1).data.conditions().clone().run(CancellationToken::new());
    let _never_ends = tokio::time::timeout(Duration::from_millis(500), polling).await;
    conditions.missed_write_count() > before
}

#[tokio::test(start_paused = true)]
async fn a_joining_disk_that_lacks_the_second_copy_counts_as_outdated() {
    let nodes = start(&[1, 2]).await;
    nodes.node(2).faults.full.store(true, Ordering::Relaxed);
    nodes.node(1).put(&body(2 * CHUNK, 1)).await.expect("is stored");
    assert!(second_is_notified(&nodes).await);
}

#[tokio::test(start_paused = true)]
async fn a_single_copy_is_refused_once_the_other_disk_has_joined() {
    let nodes = start(&[1, 2]).await;
    nodes.network.stop(NodeId(2));
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    writer.push(body(2 * CHUNK, 1)).await.expect("goes on its way");
    nodes.set_volume(&volume(&[1, 2], &[1, 2]));
    assert_eq!(writer.finish().await.expect_err("has one copy").kind(), ErrorKind::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn an_upload_from_before_the_mirror_makes_the_new_disk_count_as_outdated() {
    let nodes = start(&[1]).await;
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    writer.push(body(2 * CHUNK, 1)).await.expect("goes on its way");
    nodes.set_volume(&volume(&[1, 2], &[1, 2]));
    writer.finish().await.expect("is stored");
    assert!(second_is_notified(&nodes).await);
}
