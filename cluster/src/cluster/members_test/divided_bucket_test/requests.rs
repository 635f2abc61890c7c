//! Reads, deletes and settings reach the ranges that they concern, whatever map the node has cached.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use super::{ALL, Nodes, SMALL, TestBucket, assert_written, delete_of, large, split_group, three_nodes};
use crate::error::ErrorKind;
use crate::id::{GroupId, NodeId, OwnerKey};
use crate::metadata::bucket::{BucketRecord, BucketSetting, Versioning};
use crate::metadata::bucket_range::{Edge, Goal};
use crate::metadata::command::Change;
use crate::metadata::object::command::{DeleteObject, WriteCondition};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::view::MetadataView;
use crate::testing::until;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_an_outdated_map_finds_every_name() {
    let nodes = three_nodes().await;
    let bucket = TestBucket::create(&nodes).await;
    let reader = bucket.through(nodes.on(NodeId(2)));
    let lister = bucket.through(nodes.on(NodeId(3)));
    for key in ["a", "n", "z"] {
        bucket.put(key, &SMALL).await;
    }
    let middle = bucket.split("m").await;
    for other in [&reader, &lister] {
        assert_eq!(other.find("z").await.space(), middle);
    }

    // The range in their maps first loses some of its names, and then ends.
    let last = bucket.split("t").await;
    assert_eq!(reader.find("z").await.space(), last);
    bucket.merge(middle).await;
    assert_eq!(reader.find("n").await.space(), bucket.home);
    assert_eq!(reader.get("n").await, SMALL);
    assert_eq!(lister.list("").await.unwrap(), ["a", "n", "z"]);

    let newest = bucket.split("b").await;
    let content = reader.store(bucket.home, &large(), false).await;
    assert_written(&reader.commit_put(bucket.home, "c", content).await);
    assert_eq!(lister.find("c").await.space(), newest);
    assert_eq!(lister.get("c").await, large());
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_an_outdated_map_follows_the_ranges_without_the_system_group() {
    let nodes = three_nodes().await;
    let bucket = TestBucket::create(&nodes).await;
    let upper = bucket.split("g").await;
    let with_old_map = bucket.through(nodes.on(NodeId(2)));
    assert_eq!(with_old_map.find("z").await.space(), upper);
    let child = bucket.split("m").await;
    let grandchild = bucket.split("t").await;
    let first =
        bucket.home.sibling(bucket.move_names(bucket.home, Edge::Lower, Goal::Boundary("c".into())).await.target);

    for node in ALL {
        nodes.on(node).groups().find(GroupId::SYSTEM).unwrap().stop().await;
    }
    let metadata = with_old_map.cluster.metadata();
    until("no map can be read", async || metadata.range_map(bucket.home).await.is_err()).await;
    for (name, range) in [("z", grandchild), ("m", child), ("g", upper), ("a", first), ("c", bucket.home)] {
        assert_eq!(with_old_map.find(name).await.space(), range, "{name}");
    }
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_names_of_other_ranges_are_served_while_the_home_is_unavailable() {
    let nodes = three_nodes().await;
    let bucket = TestBucket::create(&nodes).await;
    for key in ["a", "n", "z"] {
        bucket.put(key, &SMALL).await;
    }
    let upper = bucket.split("t").await;
    let with_old_map = bucket.through(nodes.on(NodeId(2)));
    assert_eq!(with_old_map.find("z").await.space(), upper);
    let middle = bucket.split("m").await;
    let without_map = bucket.through(nodes.on(NodeId(3)));
    split_group(&nodes, upper.owner).await;

    for node in ALL {
        let cluster = nodes.on(node);
        cluster.groups().find(cluster.placement().group_of(bucket.home.owner)).unwrap().stop().await;
    }
    // The last leader may answer for as long as its lease lasts.
    until("the home is unavailable", async || bucket.list("a").await.is_err()).await;
    let serve = async |other: &TestBucket, key: &str| {
        assert_eq!(other.find("n").await.space(), middle);
        other.put(key, &SMALL).await;
        assert_eq!(other.get(key).await, SMALL);
    };
    tokio::join!(serve(&bucket, "w"), serve(&with_old_map, "x"), serve(&without_map, "y"));
    assert_eq!(without_map.list("n").await.unwrap(), ["n"]);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletes_in_several_ranges_are_answered_in_the_order_of_the_request() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let middle = bucket.split("m").await;
    bucket.split("t").await;
    for addressee in [bucket.home, middle] {
        for key in ["a", "b", "n", "u", "z"] {
            bucket.put(key, &SMALL).await;
        }
        let if_absent = |key: &str| DeleteObject { condition: WriteCondition::MustNotExist, ..delete_of(key) };
        let if_present = |key: &str| DeleteObject { condition: WriteCondition::MustExist, ..delete_of(key) };
        let deletes =
            vec![delete_of("z"), if_absent("b"), delete_of("n"), if_present("v"), delete_of("a"), if_present("z")];
        assert_eq!(
            bucket.delete_objects(addressee, deletes).await,
            [None, Some(Refusal::PreconditionFailed), None, Some(Refusal::NoSuchKey), None, Some(Refusal::NoSuchKey)]
        );
        assert_eq!(bucket.list("").await.unwrap(), ["b", "u"]);
    }
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletes_reach_the_other_ranges_while_one_is_unavailable() {
    let nodes = three_nodes().await;
    let bucket = TestBucket::create(&nodes).await;
    for key in ["a", "g", "n", "z"] {
        bucket.put(key, &SMALL).await;
    }
    bucket.split("t").await;
    bucket.split("f").await;
    let unavailable = split_group(&nodes, bucket.split("m").await.owner).await;
    for node in ALL {
        nodes.on(node).groups().find(unavailable).unwrap().stop().await;
    }
    // The last leader may answer for as long as its lease lasts.
    until("the range is unavailable", async || bucket.list("n").await.is_err()).await;

    let deletes = ["n", "z", "g", "a"].map(delete_of).to_vec();
    let change = OwnerChange::DeleteObjects { bucket: bucket.home.bucket, deletes, bypass_governance: false };
    let deleted = nodes.on(NodeId(2)).metadata().commit(Change::Owner { owner: bucket.home.owner, change }).await;
    assert_eq!(deleted.unwrap_err().kind(), ErrorKind::OutcomeUnknown);
    for key in ["a", "g", "z"] {
        assert_eq!(bucket.find(key).await.found, None, "{key}");
    }
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletes_in_more_ranges_than_are_asked_at_once_keep_the_order_of_each_key() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let keys: Vec<String> = (10..30).map(|number| number.to_string()).collect();
    for key in &keys {
        bucket.split(key).await;
        bucket.put(key, &SMALL).await;
    }
    let if_present = |key: &String| DeleteObject { condition: WriteCondition::MustExist, ..delete_of(key) };
    let deletes = keys.iter().rev().chain(&keys).map(if_present).collect();
    let addressee = bucket.find("20").await.space();
    let expected = [vec![None; keys.len()], vec![Some(Refusal::NoSuchKey); keys.len()]].concat();
    assert_eq!(bucket.delete_objects(addressee, deletes).await, expected);
    assert!(bucket.list("").await.unwrap().is_empty());
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_split_during_a_read_of_all_ranges_repeats_only_the_reads_of_its_ranges() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let others = [bucket.split("m").await, bucket.split("t").await];
    let splitter = bucket.through(&bucket.cluster);
    let runtime = Handle::current();
    let reads = AtomicU32::new(0);
    // The home is split when it has been read for the first time. Each read returns its number.
    let query = move |_: &dyn MetadataView, _: OwnerKey, _: &BucketRecord| {
        let number = reads.fetch_add(1, Ordering::Relaxed);
        if number == 0 {
            block_in_place(|| runtime.block_on(splitter.split("d")));
        }
        Ok(number)
    };
    let all = bucket.cluster.metadata().read_ranges(bucket.home, query).await.unwrap().unwrap();
    assert!(all.is_whole);
    let starts: Vec<String> = all.ranges.iter().map(|range| range.names().unwrap().from).collect();
    assert_eq!(starts, ["", "d", "m", "t"]);
    let read_before_home = all.ranges.iter().filter(|range| range.found < all.ranges[0].found);
    assert_eq!(read_before_home.map(|range| range.space()).collect::<Vec<_>>(), others);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_of_all_ranges_keeps_no_answer_with_older_settings_than_the_home_has_confirmed() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.split("m").await;
    let last = bucket.split("t").await;
    let writer = bucket.through(&bucket.cluster);
    let runtime = Handle::current();
    let is_split = AtomicBool::new(false);
    let is_set = AtomicBool::new(false);
    // The split causes a second pass. The setting changes when the first pass has read the last range.
    let query = move |_: &dyn MetadataView, _: OwnerKey, range: &BucketRecord| {
        if !is_split.swap(true, Ordering::Relaxed) {
            block_in_place(|| runtime.block_on(writer.split("d")));
        } else if range.id == last.bucket && !is_set.swap(true, Ordering::Relaxed) {
            block_in_place(|| runtime.block_on(writer.set(BucketSetting::Versioning(Versioning::Enabled))));
        }
        Ok(range.versioning)
    };
    let all = bucket.cluster.metadata().read_ranges(bucket.home, query).await.unwrap().unwrap();
    assert_eq!(all.ranges.iter().map(|range| range.found).collect::<Vec<_>>(), [Versioning::Enabled; 4]);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_or_a_rename_is_charged_the_size_of_its_source() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.put("a", &SMALL).await;
    let upper = bucket.split("m").await;
    let added_bytes =
        async |mut change: OwnerChange| bucket.cluster.metadata().added_bytes(upper, &mut change).await.unwrap();
    assert_eq!(added_bytes(bucket.copy_change("a", "z").await).await, Some(SMALL.len() as u64));
    assert_eq!(added_bytes(bucket.rename_change("a", "z")).await, Some(SMALL.len() as u64));
    assert_eq!(added_bytes(bucket.rename_change("missing", "z")).await, None);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn versioning_holds_in_present_and_later_ranges_once_it_is_acknowledged() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let upper = bucket.split("m").await;
    let setting = BucketSetting::Versioning(Versioning::Enabled);
    let change = OwnerChange::SetBucketSetting { bucket: upper.bucket, setting };
    assert_eq!(bucket.commit(upper, change).await, Outcome::Done);
    let is_versioned = |outcome: Outcome| matches!(outcome, Outcome::ObjectWritten(written) if written.versioned);
    assert!(is_versioned(bucket.try_put("n", &SMALL).await));
    assert!(is_versioned(bucket.try_put("a", &SMALL).await));
    bucket.split("t").await;
    assert!(is_versioned(bucket.try_put("z", &SMALL).await));
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quota_of_a_bucket_counts_all_its_ranges() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let body = |bytes: usize| Bytes::from(vec![7; bytes]);
    let exceeded = Outcome::Refused(Refusal::QuotaExceeded);
    bucket.split("m").await;
    bucket.set(BucketSetting::Quota(Some(100))).await;
    bucket.put("a", &body(60)).await;
    assert_eq!(bucket.try_put("z", &body(41)).await, exceeded);
    assert_eq!(bucket.copy("a", "y").await, exceeded);
    bucket.put("z", &body(40)).await;
    assert_eq!(bucket.try_put("b", &body(1)).await, exceeded);

    // Neither a move nor a rename adds bytes, so both work in a full bucket.
    bucket.split("t").await;
    assert_written(&bucket.rename("a", "n").await);
    assert_eq!(bucket.try_put("b", &body(1)).await, exceeded);

    bucket.delete("z").await;
    bucket.put("b", &body(40)).await;
    bucket.set(BucketSetting::Quota(None)).await;
    bucket.put("z", &body(500)).await;
    assert_eq!(bucket.list("").await.unwrap(), ["b", "n", "z"]);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_has_just_changed_its_range_counts_once_for_the_quota() {
    let nodes = three_nodes().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.split("m").await;
    bucket.set(BucketSetting::Quota(Some(100))).await;
    let renamer = bucket.through(nodes.on(NodeId(2)));
    renamer.put("a", &Bytes::from(vec![7; 60])).await;
    let content = bucket.store(bucket.home, &SMALL, false).await;
    // With this write, the first node reads that the home has 60 bytes, and it relies on that for a second.
    bucket.put("b", &SMALL).await;
    assert_written(&renamer.rename("a", "n").await);
    assert_written(&bucket.commit_put(bucket.home, "z", content).await);
    nodes.stop_all().await;
}
