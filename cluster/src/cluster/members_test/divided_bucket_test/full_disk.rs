//! On a disk that accepts no new objects, everything in a divided bucket can still be deleted, and so can the bucket.

use std::time::Duration;

use tokio::time::timeout;

use super::{FIRST, Nodes, SMALL, TestBucket, stop_all};
use crate::data::testing::test_nodes;
use crate::error::ErrorKind;
use crate::metadata::bucket::{BucketSetting, Versioning};
use crate::metadata::bucket_range::{Edge, Goal, ParcelLimit, RangeChange, query};
use crate::metadata::outcome::Outcome;

/// Less than the minute for which a move waits for space.
const PATIENCE: Duration = Duration::from_secs(45);
/// For how long a test checks that a move waits.
const GLANCE: Duration = Duration::from_secs(1);

/// Free space with which the disk refuses new objects, and with which it also refuses new references.
const FULL_FOR_OBJECTS: u64 = 900 << 20;
const FULL_FOR_REFERENCES: u64 = 600 << 20;

async fn set_free_bytes(nodes: &Nodes, bucket: &TestBucket, bytes: u64) {
    *nodes.faults[&FIRST].free_bytes.lock() = Some(bytes);
    nodes.on(FIRST).engine().disk().health().refresh().unwrap();
    let space = bucket.cluster.metadata().commit_range(bucket.home.owner, RangeChange::CheckSpace).await;
    assert_eq!(space.unwrap_err().kind(), ErrorKind::Full);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_divided_bucket_is_emptied_and_deleted() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let ranges = [bucket.split("g").await, bucket.split("m").await, bucket.split("t").await];
    bucket.put("z", &SMALL).await;
    set_free_bytes(&nodes, &bucket, FULL_FOR_OBJECTS).await;
    let metadata = bucket.cluster.metadata();
    let merge = metadata.begin_move(ranges[2], Edge::Lower, Goal::All).await.unwrap().unwrap();
    let waiting = timeout(GLANCE, metadata.run_move(bucket.home, &merge)).await;
    assert!(waiting.is_err(), "an object has moved to a full disk");

    set_free_bytes(&nodes, &bucket, FULL_FOR_REFERENCES).await;
    bucket.delete("z").await;
    assert_eq!(timeout(PATIENCE, bucket.delete_bucket()).await.unwrap(), Outcome::Done);
    bucket.until_removed(&ranges).await;
    // The leader's job drives the same merge, and must notice that it is over.
    timeout(PATIENCE, metadata.run_move(bucket.home, &merge)).await.unwrap().unwrap();
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_has_begun_to_move_is_finished_so_that_it_can_be_deleted() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    let metadata = bucket.cluster.metadata();
    bucket.split("x").await;
    bucket.set(BucketSetting::Versioning(Versioning::Enabled)).await;
    let body = test_nodes::body(2_000, 1);
    for _ in 0..4 {
        bucket.put("m", &body).await;
    }
    // The job sends no parcel now, so the first one stands for a parcel that has left just before the disk was full.
    set_free_bytes(&nodes, &bucket, FULL_FOR_REFERENCES).await;
    let range_move = metadata.begin_move(home, Edge::Upper, Goal::Boundary("m".to_owned())).await.unwrap().unwrap();
    let limit = ParcelLimit::with_bytes(3_000);
    let step = RangeChange::StepMove { home: home.bucket, range_move: range_move.clone(), delivered: None, limit };
    assert_eq!(metadata.commit_range(home.owner, step).await.unwrap(), Outcome::MoveStepped { more: true });
    let waiting = timeout(GLANCE, metadata.run_move(home, &range_move)).await;
    assert!(waiting.is_err(), "the name has taken the space for deletes");

    set_free_bytes(&nodes, &bucket, FULL_FOR_OBJECTS).await;
    // The second run stands for another machine, which must notice that the move is over.
    for _ in 0..2 {
        timeout(PATIENCE, metadata.run_move(home, &range_move)).await.unwrap().unwrap();
    }
    let found = bucket.find("m").await;
    assert_eq!((found.bucket.id, query::partial_names(&found.bucket)), (range_move.target, None));
    assert_eq!(bucket.get("m").await, body);
    stop_all(nodes).await;
}
