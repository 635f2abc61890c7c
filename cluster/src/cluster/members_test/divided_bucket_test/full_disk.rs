//! On a disk that accepts no new objects, everything in a divided bucket can still be deleted, and so can the bucket.

use std::time::Duration;

use tokio::time::timeout;

use super::{ALL, FIRST, Nodes, SMALL, TestBucket, assert_written, split_group, three_nodes};
use crate::SpreadBuckets;
use crate::client::Route;
use crate::client::bucket_steps::NewBucket;
use crate::data::testing::test_nodes;
use crate::error::ErrorKind;
use crate::id::{GroupId, NodeId, RequestId, UploadId, UserId};
use crate::metadata::bucket::{BucketSetting, Versioning};
use crate::metadata::bucket_range::{Edge, Goal, ParcelLimit, RangeChange, RangeMove, query};
use crate::metadata::command::{Change, Command};
use crate::metadata::key::BucketSpace;
use crate::metadata::lifecycle::{Expiration, LifecycleFilter, LifecycleRecord, LifecycleRule, SetLifecycle};
use crate::metadata::object::lock::ObjectLock;
use crate::metadata::object::{ObjectHeaders, Pairs, VersionKind, VersionOptions};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::metadata::upload::UploadRecord;
use crate::metadata::upload::query::{ListUploads, list_uploads};
use crate::metadata::view::MetadataView;
use crate::testing::until;

/// Less than the minute for which a move waits for space.
const PATIENCE: Duration = Duration::from_secs(45);
/// For how long a test checks that a move waits.
const GLANCE: Duration = Duration::from_secs(1);

/// Free space with which the disk refuses new objects, and with which it also refuses new references.
const FULL_FOR_OBJECTS: u64 = 900 << 20;
const FULL_FOR_REFERENCES: u64 = 600 << 20;

fn report_free_bytes(nodes: &Nodes, node: NodeId, bytes: Option<u64>) {
    *nodes.faults[&node].free_bytes.lock() = bytes;
    nodes.on(node).engine().disk().health().refresh().unwrap();
}

async fn set_free_bytes(nodes: &Nodes, bucket: &TestBucket, bytes: u64) {
    report_free_bytes(nodes, FIRST, Some(bytes));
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
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_has_begun_to_move_is_finished_so_that_it_can_be_deleted() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    let metadata = bucket.cluster.metadata();
    // With `m` at the very edge, the first parcel has rows of it.
    bucket.split("m\0").await;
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
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rename_between_ranges_leaves_the_space_for_deletes() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.split("m").await;
    bucket.put("a", &SMALL).await;
    set_free_bytes(&nodes, &bucket, FULL_FOR_OBJECTS).await;
    assert_written(&bucket.rename("a", "z").await);

    set_free_bytes(&nodes, &bucket, FULL_FOR_REFERENCES).await;
    let rename = Change::Owner { owner: bucket.home.owner, change: bucket.rename_change("z", "a") };
    assert_eq!(bucket.cluster.metadata().commit(rename).await.unwrap_err().kind(), ErrorKind::Full);
    assert_eq!(bucket.get("z").await, SMALL);
    assert_eq!(bucket.find("a").await.found, None);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rename_is_refused_if_only_its_target_lacks_space() {
    let nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create(&nodes).await;
    let target = split_group(&nodes, bucket.split("m").await.owner).await;
    let source = nodes.on(FIRST).placement().group_of(bucket.home.owner);
    let term = |group: GroupId| nodes.on(FIRST).groups().find(group).unwrap().status().term;
    let are_led_apart =
        || nodes.leader_of(source).zip(nodes.leader_of(target)).is_some_and(|(one, other)| one != other);

    // Only the leader's disk is checked, so an attempt during which a leader changes does not count.
    for attempt in 0.. {
        assert!(attempt < 10, "the leaders changed again and again");
        bucket.put("a", &SMALL).await;
        nodes.wait("the two groups have different leaders", are_led_apart).await;
        let terms = [source, target].map(term);
        let leader = nodes.wait_for_leader(target).await;
        report_free_bytes(&nodes, leader, Some(FULL_FOR_REFERENCES));
        let rename = Change::Owner { owner: bucket.home.owner, change: bucket.rename_change("a", "z") };
        let renamed = bucket.cluster.metadata().commit(rename).await;
        report_free_bytes(&nodes, leader, None);
        if are_led_apart() && nodes.leader_of(target) == Some(leader) && [source, target].map(term) == terms {
            assert_eq!(renamed.unwrap_err().kind(), ErrorKind::Full);
            break;
        }
    }
    assert_eq!(bucket.get("a").await, SMALL);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_range_gets_its_group_only_when_the_disks_have_space() {
    let mut nodes = Nodes::bootstrap().await;
    nodes.stop(FIRST).await;
    nodes.spread_buckets = SpreadBuckets::Always;
    nodes.run(FIRST).await;
    nodes.grow_to_three().await;
    let bucket = TestBucket::create_with(&nodes, NewBucket::default(), true).await;
    let groups = || nodes.on(FIRST).placement().map.partitions().len();
    let groups_before = groups();

    ALL.iter().for_each(|node| report_free_bytes(&nodes, *node, Some(FULL_FOR_OBJECTS)));
    let metadata = bucket.cluster.metadata();
    metadata.begin_move(bucket.home, Edge::Upper, Goal::Boundary("m".to_owned())).await.unwrap().unwrap();
    // The leader's job looks for moves every second.
    tokio::time::sleep(4 * GLANCE).await;
    assert_eq!((groups(), nodes.on(FIRST).placement().splits_under_way().count()), (groups_before, 0));

    ALL.iter().for_each(|node| report_free_bytes(&nodes, *node, None));
    nodes.wait("the range has a group", || groups() > groups_before).await;
    nodes.stop_all().await;
}

/// Returns a split that waits for space. Its target has the object `c`, the name `m` is partial, and `p` stays in the
/// home. `m` and `p` each have a very old upload with these tags.
async fn stalled_split(nodes: &Nodes, bucket: &TestBucket, tags: Pairs) -> RangeMove {
    let home = bucket.home;
    let metadata = bucket.cluster.metadata();
    bucket.split("x").await;
    bucket.set(BucketSetting::Versioning(Versioning::Enabled)).await;
    bucket.put("c", &SMALL).await;
    for _ in 0..4 {
        bucket.put("m", &test_nodes::body(2_000, 1)).await;
    }
    for (id, key) in [(1, "m"), (2, "p")] {
        let upload = UploadId([id; 16]);
        let change = OwnerChange::CreateUpload {
            options: VersionOptions::default(),
            is_encrypted: false,
            initiator: None,
            bucket: home.bucket,
            upload,
            key: key.to_owned(),
            headers: ObjectHeaders::default(),
            tags: tags.clone(),
            checksum: None,
            lock: ObjectLock::NONE,
        };
        let command = Command::new(RequestId([id; 16]), 1, Change::Owner { owner: home.owner, change });
        assert_eq!(metadata.commit_command(command).await.unwrap(), Outcome::UploadCreated { upload });
    }

    set_free_bytes(nodes, bucket, FULL_FOR_REFERENCES).await;
    let range_move = metadata.begin_move(home, Edge::Lower, Goal::Boundary("n".to_owned())).await.unwrap().unwrap();
    let limit = ParcelLimit::with_bytes(3_000);
    let step = RangeChange::StepMove { home: home.bucket, range_move: range_move.clone(), delivered: None, limit };
    while !query::is_partial(&metadata.bucket_record(home).await.unwrap().unwrap(), "m") {
        assert_eq!(metadata.commit_range(home.owner, step.clone()).await.unwrap(), Outcome::MoveStepped { more: true });
        metadata.deliver_messages(home.owner, home.sibling(range_move.target).owner).await.unwrap();
    }
    assert_eq!(bucket.find("c").await.bucket.id, range_move.target);
    assert_eq!(names_of_uploads(bucket, home).await, ["m", "p"]);
    range_move
}

async fn names_of_uploads(bucket: &TestBucket, range: BucketSpace) -> Vec<String> {
    let list = ListUploads { limit: 10, ..ListUploads::default() };
    let read = move |view: &dyn MetadataView| list_uploads(view, range.owner, range.bucket, &list);
    let page = bucket.cluster.metadata().read(Route::Owner(range.owner), read).await.unwrap();
    page.uploads.into_iter().map(|upload| upload.key).collect()
}

/// Gives the bucket one lifecycle rule, as the service does.
async fn set_rule(bucket: &TestBucket, expiration: Option<Expiration>, upload_days: Option<u32>) {
    let rule = LifecycleRule {
        id: "r".to_owned(),
        enabled: true,
        filter: LifecycleFilter::default(),
        expiration,
        noncurrent: None,
        upload_days,
        transitions: Vec::new(),
    };
    let home = bucket.home;
    let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
    let set = OwnerChange::SetLifecycle(SetLifecycle { bucket: home.bucket, lifecycle });
    assert_eq!(bucket.commit(home, set).await, Outcome::Done);
    let mark = SystemChange::MarkLifecycle { user: UserId::ROOT, bucket: home.bucket, has_changed: true };
    assert_eq!(bucket.cluster.metadata().commit(Change::System(mark)).await.unwrap(), Outcome::Done);
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_expire_in_the_target_of_a_split_that_waits_for_space() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let range_move = stalled_split(&nodes, &bucket, Pairs::new()).await;
    let has_expired = async |key: &str| bucket.find(key).await.found.unwrap().kind == VersionKind::DeleteMarker;

    set_rule(&bucket, Some(Expiration::Date(0)), None).await;
    until("the object that has moved expires", async || has_expired("c").await).await;

    set_free_bytes(&nodes, &bucket, FULL_FOR_OBJECTS).await;
    bucket.cluster.metadata().stop_move(bucket.home, &range_move).await.unwrap();
    timeout(PATIENCE, bucket.cluster.metadata().run_move(bucket.home, &range_move)).await.unwrap().unwrap();
    until("the name that was partial expires", async || has_expired("m").await).await;
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_expire_behind_one_of_a_partial_name() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    stalled_split(&nodes, &bucket, Pairs::new()).await;
    set_rule(&bucket, None, Some(1)).await;
    until("the other upload expires", async || names_of_uploads(&bucket, bucket.home).await == ["m"]).await;
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_uploads_of_other_regions_are_aborted_behind_one_of_a_partial_name() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    stalled_split(&nodes, &bucket, UploadRecord::arrival_tags()).await;
    bucket.cluster.metadata().abort_abandoned_replica_uploads(home.owner, home.bucket, Duration::ZERO).await.unwrap();
    assert_eq!(names_of_uploads(&bucket, home).await, ["m"]);
    nodes.stop_all().await;
}
