//! A page that spans ranges is complete, shows no half of a rename, and is only read again for that reason.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::runtime::Handle;
use tokio::task::block_in_place;

use super::{ALL, Nodes, SMALL, TestBucket, assert_written, large, list_range, split_group, three_nodes};
use crate::error::ErrorKind;
use crate::id::OwnerKey;
use crate::metadata::bucket::BucketRecord;
use crate::metadata::bucket_range::{Edge, Goal};
use crate::metadata::object::query::ListObjects;
use crate::metadata::upload::query::{ListUploads, UploadPage, list_uploads};
use crate::metadata::view::MetadataView;
use crate::testing::until;

/// A listing during which the bucket has changed.
struct DisturbedListing {
    keys: Vec<String>,
    reads_of_home: u32,
}

impl TestBucket {
    /// Lists all objects, and runs `disturb` between the first read of the home and the read of the next range.
    async fn list_around(&self, disturb: impl AsyncFn(&Self) + Send + Sync + 'static) -> DisturbedListing {
        let writer = self.through(&self.cluster);
        let runtime = Handle::current();
        let reads = Arc::new(AtomicU32::new(0));
        let counter = reads.clone();
        let query = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord, list: &ListObjects| {
            if range.is_home() && counter.fetch_add(1, Ordering::Relaxed) == 0 {
                block_in_place(|| runtime.block_on(disturb(&writer)));
            }
            list_range(view, owner, range, list)
        };
        let list = ListObjects { limit: 1000, ..ListObjects::default() };
        let page = self.cluster.metadata().list_ranges(self.by_name(), list, query).await.unwrap().unwrap();
        let keys = page.objects.into_iter().map(|(key, _)| key).collect();
        DisturbedListing { keys, reads_of_home: reads.load(Ordering::Relaxed) }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_fails_rather_than_skips_an_unavailable_range() {
    let nodes = three_nodes().await;
    let bucket = TestBucket::create(&nodes).await;
    for key in ["a", "z"] {
        bucket.put(key, &SMALL).await;
    }
    let child = split_group(&nodes, bucket.split("m").await.owner).await;
    assert_eq!(bucket.list("").await.unwrap(), ["a", "z"]);

    for node in ALL {
        nodes.on(node).groups().find(child).unwrap().stop().await;
    }
    // The last leader may answer for as long as its lease lasts.
    until("the listing fails", async || match bucket.list("").await {
        Ok(keys) => {
            assert_eq!(keys, ["a", "z"]);
            false
        }
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
            true
        }
    })
    .await;
    assert_eq!(bucket.list("a").await.unwrap(), ["a"], "this page does not need the upper range");
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_has_one_name_of_an_object_that_is_renamed_between_its_ranges() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.put("a", &SMALL).await;
    bucket.put("b", &SMALL).await;
    bucket.split("m").await;
    let upwards = bucket.list_around(async |bucket: &TestBucket| {
        assert_written(&bucket.rename("a", "z").await);
        // A later message must not hide that of the rename.
        assert_written(&bucket.copy("b", "n").await);
    });
    assert_eq!(upwards.await.keys, ["b", "n", "z"]);
    let downwards = bucket.list_around(async |bucket: &TestBucket| assert_written(&bucket.rename("z", "a").await));
    assert_eq!(downwards.await.keys, ["a", "b", "n"]);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_has_one_name_of_an_object_that_is_renamed_into_a_range_which_then_ends() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.put("a", &SMALL).await;
    let middle = bucket.split("g").await;
    bucket.split("m").await;
    let listing = bucket.list_around(async move |bucket: &TestBucket| {
        assert_written(&bucket.rename("a", "h").await);
        bucket.move_names(middle, Edge::Upper, Goal::All).await;
    });
    assert_eq!(listing.await.keys, ["h"]);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_has_one_name_of_an_object_that_is_split_off_and_then_renamed() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.put("k", &SMALL).await;
    bucket.split("m").await;
    let listing = bucket.list_around(async |bucket: &TestBucket| {
        bucket.split("g").await;
        assert_written(&bucket.rename("k", "z").await);
    });
    assert_eq!(listing.await.keys, ["z"]);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_and_returned_loans_between_its_ranges_do_not_repeat_a_page() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.put("a", &SMALL).await;
    let upper = bucket.split("m").await;
    bucket.put("n", &large()).await;
    assert_written(&bucket.copy("n", "b").await);
    let listing = bucket.list_around(async move |bucket: &TestBucket| {
        assert_written(&bucket.copy("a", "z").await);
        bucket.delete("b").await;
        bucket.cluster.metadata().deliver_messages(bucket.home.owner, upper.owner).await.unwrap();
    });
    let listing = listing.await;
    assert_eq!(listing.keys, ["a", "b", "n", "z"]);
    assert_eq!(listing.reads_of_home, 1);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn renames_between_ranges_do_not_hold_up_a_listing_of_uploads() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.put("a", &SMALL).await;
    bucket.split("m").await;
    let writer = bucket.through(&bucket.cluster);
    let runtime = Handle::current();
    // Whenever the lower range has been read, an object is renamed into the upper range and back.
    let query = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord, list: &ListUploads| {
        if range.is_home() {
            for (source, target) in [("a", "z"), ("z", "a")] {
                assert_written(&block_in_place(|| runtime.block_on(writer.rename(source, target))));
            }
        }
        list_uploads(view, owner, range.id, list)
    };
    let list = ListUploads { limit: 1000, ..ListUploads::default() };
    let page = bucket.cluster.metadata().list_ranges(bucket.by_name(), list, query).await;
    assert_eq!(page.unwrap(), Some(UploadPage::default()));
    assert_eq!(bucket.list("").await.unwrap(), ["a"]);
    nodes.stop_all().await;
}
