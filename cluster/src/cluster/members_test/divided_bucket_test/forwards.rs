//! Copies between ranges beside other writes of their targets, and beside each other.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::poll;

use super::{Nodes, SMALL, TestBucket, assert_written};
use crate::client::Route;
use crate::metadata::bucket_range::query;

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_was_given_up_does_not_replace_a_later_write() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let from = bucket.home.owner;
    let to = bucket.split("m").await.owner;
    bucket.put("a", &SMALL).await;
    let metadata = bucket.cluster.metadata();
    let link = async || metadata.read(Route::Owner(from), move |view| query::link(view, from, to)).await.unwrap();
    let sent_before = link().await.sent;

    // The copy advances only when it is polled, so it is dropped between its forward and the delivery.
    let mut copy = Box::pin(bucket.copy("a", "x"));
    while link().await.sent == sent_before {
        let _ = poll!(copy.as_mut());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    drop(copy);
    let later = Bytes::from_static(b"later");
    bucket.put("x", &later).await;
    metadata.deliver_messages(from, to).await.unwrap();
    assert_eq!(bucket.get("x").await, later);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_concurrent_copies_to_one_name_succeed() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.split("m").await;
    bucket.put("a", &SMALL).await;
    join_all((0..200).map(|_| bucket.copy("a", "x"))).await.iter().for_each(assert_written);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_copies_share_their_deliveries() {
    const COPIES: u64 = 128;
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.split("m").await;
    bucket.put("a", &SMALL).await;
    let group = bucket.cluster.groups().find(bucket.cluster.placement().group_of(bucket.home.owner)).unwrap();
    let before = group.applied_index().unwrap();
    let names: Vec<String> = (0..COPIES).map(|number| format!("x{number}")).collect();
    join_all(names.iter().map(|name| bucket.copy("a", name))).await.iter().for_each(assert_written);
    // Each copy is refused by the home, checks the space and is forwarded. A delivery of its own would take two more entries.
    let entries = group.applied_index().unwrap() - before;
    assert!(entries < 4 * COPIES, "{entries}");
    nodes.stop_all().await;
}
