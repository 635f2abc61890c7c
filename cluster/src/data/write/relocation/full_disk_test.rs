//! Tests that an upload leaves a disk that has filled up, but only for a volume that can take it.

use std::sync::atomic::Ordering;

use super::relocation_test::{add_volume, freed_volumes};
use crate::data::testing::test_nodes::{CHUNK_BYTES, TestNodes, body, layout_of};
use crate::id::VolumeId;

const CHUNK: usize = CHUNK_BYTES as usize;

/// A short body notices the refusal at its sync, and a long one before one of its chunks.
#[tokio::test(start_paused = true)]
async fn a_body_moves_from_shards_to_copies_if_one_of_three_disks_is_full() {
    for bytes in [10_001, 5 * CHUNK + 1000] {
        let nodes = TestNodes::start(3, 3).await;
        add_volume(&nodes, 1, &[1, 2, 3], 0);
        add_volume(&nodes, 2, &[1, 2, 3], 2);
        add_volume(&nodes, 3, &[3, 2, 1], 2);
        nodes.node(2).faults.full.store(true, Ordering::Relaxed);
        let body = body(bytes, 1);
        let blob = layout_of(&nodes.node(1).put(&body).await.expect("is stored")).blob;
        assert_eq!((blob.volume(), freed_volumes(&nodes).len()), (Some(VolumeId(1)), 1));
        for holder in [1, 3] {
            assert_eq!(nodes.node(holder).stored(blob).await, body);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_is_not_copied_to_a_volume_that_needs_the_full_disk_too() {
    let nodes = TestNodes::start(4, 3).await;
    nodes.add_volumes(&[&[2, 3, 4], &[4, 3, 2]]);
    nodes.tolerate(2);
    nodes.node(4).faults.full.store(true, Ordering::Relaxed);
    nodes.node(1).put(&body(3 * CHUNK, 1)).await.expect_err("two copies do not survive two failures");
    assert_eq!(freed_volumes(&nodes).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_body_moves_only_once_for_lack_of_space() {
    let nodes = TestNodes::start(5, 3).await;
    nodes.add_volumes(&[&[2, 3], &[2, 4], &[2, 5]]);
    (3..=5).for_each(|id| nodes.node(id).faults.full.store(true, Ordering::Relaxed));
    nodes.node(1).put(&body(3 * CHUNK, 1)).await.expect_err("only one disk has space");
    assert_eq!(freed_volumes(&nodes).len(), 2);
}
