//! A cluster reconciles its key ranges by itself after a recovery without a majority.

use std::collections::BTreeSet;

use onggi_storage_engine::StorageEngine;
use onggi_types::format::{Level, Record};

use super::{ALL, FIRST, NAME, Nodes, SMALL, TestBucket, large, three_nodes};
use crate::client::Route;
use crate::client::bucket_steps::NewBucket;
use crate::error::ErrorKind;
use crate::id::{BucketId, GroupId, RequestId, UserId};
use crate::metadata::bucket;
use crate::metadata::bucket_range::message::{LinkRecord, Message, MessageRecord};
use crate::metadata::bucket_range::recovery::RecoveryState;
use crate::metadata::bucket_range::{Edge, Forward, Goal, ParcelLimit, RangeChange, RangeMove, Replaces, query};
use crate::metadata::command::Change;
use crate::metadata::key::{BucketSpace, OwnerSpace};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::replication::marks::{Mark, MarkChange, MarkSource};
use crate::metadata::replication::{self, Destination};
use crate::metadata::view::MetadataView;
use crate::raft::StoredReplica;
use crate::recovery::{self, Plan, Takeover};
use crate::testing::{put_object, until};

async fn recover(nodes: &mut Nodes, group: GroupId) {
    recover_at(nodes, group, Level(0)).await;
}

/// Kills the only node, and applies a plan with this `level`, in which the node continues one group.
async fn recover_at(nodes: &mut Nodes, group: GroupId, level: Level) {
    let image = nodes.directories[&FIRST].killed();
    nodes.stop(FIRST).await;
    nodes.directories.insert(FIRST, image);
    let engine = nodes.open(FIRST).await;
    take_over_and_run(nodes, engine, group, level).await;
}

/// `engine` is that of the only node, which is stopped.
async fn take_over_and_run(nodes: &mut Nodes, engine: StorageEngine, group: GroupId, level: Level) {
    let StoredReplica { end, term, .. } = StoredReplica::read(&engine, group).await.unwrap().unwrap();
    let takeover =
        Takeover { group: group.0, node: FIRST.0, end, term: term + 1, lost: BTreeSet::new(), others: BTreeSet::new() };
    let plan = Plan {
        cluster: String::new(),
        takeovers: vec![takeover],
        without_replica: Vec::new(),
        untouched: Vec::new(),
        unreadable_volumes: Vec::new(),
        level: level.0,
    };
    for is_new in [true, false] {
        assert_eq!(recovery::apply_with_loss(&plan, FIRST, &engine).await.unwrap(), [(group, is_new)]);
    }
    engine.close().await.unwrap();
    drop(engine);
    nodes.run(FIRST).await;
}

/// Gives the names from `m` on to a new range in one parcel, which nobody delivers yet. The system group is not told.
async fn send_parcel(bucket: &TestBucket) -> BucketSpace {
    let home = bucket.home;
    let target = home.sibling(BucketId::spread(1));
    let goal = Goal::Boundary("m".to_owned());
    let range_move = RangeMove { epoch: 1, source: home.bucket, target: target.bucket, edge: Edge::Upper, goal };
    let step = RangeChange::StepMove { home: home.bucket, range_move, delivered: None, limit: ParcelLimit::FIRST };
    let stepped = bucket.cluster.metadata().commit_range(home.owner, step).await;
    assert_eq!(stepped.unwrap(), Outcome::MoveStepped { more: false });
    target
}

async fn link_to(bucket: &TestBucket, target: BucketSpace) -> LinkRecord {
    let from = bucket.home.owner;
    bucket.cluster.metadata().read(Route::Owner(from), move |view| query::link(view, from, target.owner)).await.unwrap()
}

/// Leaves the records as they are when the target of a parcel has lost it after its acknowledgement.
pub(super) async fn lose_parcel(bucket: &TestBucket) -> BucketSpace {
    let target = send_parcel(bucket).await;
    let acknowledge = RangeChange::Acknowledge { to: target.owner, through: link_to(bucket, target).await.sent };
    assert_eq!(bucket.cluster.metadata().commit_range(bucket.home.owner, acknowledge).await.unwrap(), Outcome::Done);
    target
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_that_the_system_group_has_lost_is_found_again() {
    let mut nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    bucket.put("a", &SMALL).await;
    bucket.put("x", &large()).await;
    let target = send_parcel(&bucket).await;
    let metadata = bucket.cluster.metadata();
    assert_eq!(metadata.range_map(home).await.unwrap(), None);
    let group = metadata.group_of(home.owner);
    drop(bucket);

    recover(&mut nodes, group).await;
    let bucket = TestBucket { cluster: nodes.on(FIRST).clone(), home };
    let metadata = bucket.cluster.metadata();
    until("the cluster is reconciled", async || {
        let system = metadata.recovery_state(GroupId::SYSTEM).await.unwrap();
        system.round > 0 && !system.is_reconciling() && !metadata.is_reconciling(home.user()).await.unwrap()
    })
    .await;
    assert_eq!(metadata.range_map(home).await.unwrap().unwrap().ids(), [home.bucket, target.bucket]);
    assert_eq!(bucket.list("").await.unwrap(), ["a", "x"]);
    assert_ne!(bucket.split("t").await, target, "a key was assigned twice");
    assert_eq!(bucket.get("x").await, large());

    let blob = bucket.blob_of("x").await;
    bucket.delete("x").await;
    until("the chunks are freed", async || !bucket.has_chunks(blob).await).await;
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parcel_that_its_target_has_lost_is_delivered_again() {
    let mut nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    bucket.put("x", &large()).await;
    bucket.put("y", &SMALL).await;
    let target = lose_parcel(&bucket).await;
    bucket.cluster.metadata().delete_kept(home.owner, target.owner).await.unwrap();
    let group = bucket.cluster.metadata().group_of(target.owner);
    drop(bucket);

    recover(&mut nodes, group).await;
    let bucket = TestBucket { cluster: nodes.on(FIRST).clone(), home };
    let metadata = bucket.cluster.metadata();
    until("the cluster is reconciled", async || {
        metadata.recovery_state(GroupId::SYSTEM).await.unwrap().round > 0 && metadata.check_reconciled().await.is_ok()
    })
    .await;
    assert_eq!(bucket.list("").await.unwrap(), ["x", "y"]);
    assert_eq!([bucket.get("x").await, bucket.get("y").await], [large(), SMALL.clone()]);
    until("the parcel is deleted", async || link_to(&bucket, target).await.kept.is_none()).await;
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_keeps_its_name_and_its_other_ranges_if_the_creation_of_its_home_is_discarded() {
    assert_survives_the_loss_of_its_home(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_bucket_does_not_get_the_id_of_a_lost_home() {
    assert_survives_the_loss_of_its_home(false).await;
}

async fn assert_survives_the_loss_of_its_home(is_spread: bool) {
    let mut nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create_with(&nodes, NewBucket::default(), is_spread).await;
    let home = bucket.home;
    bucket.put("a", &large()).await;
    bucket.put("x", &large()).await;
    let upper = bucket.split("m").await;
    let group = bucket.cluster.metadata().group_of(home.owner);
    drop(bucket);

    nodes.stop(FIRST).await;
    let engine = nodes.open(FIRST).await;
    let rows = OwnerSpace(home.owner).all();
    let mut batch = engine.metadata_store().batch();
    batch.delete_range(&rows.from, &rows.to);
    engine.metadata_store().apply(batch).unwrap();
    engine.metadata_store().flush().await.unwrap();
    take_over_and_run(&mut nodes, engine, group, Level(0)).await;

    let bucket = TestBucket { cluster: nodes.on(FIRST).clone(), home };
    let metadata = bucket.cluster.metadata();
    metadata.release_name_if_deleted(NAME).await.unwrap();
    until("another bucket is created under the user's own key", async || {
        let created = metadata.create_bucket_steps(UserId::ROOT, "other".to_owned(), NewBucket::default(), false).await;
        created.is_ok()
    })
    .await;
    until("the cluster is reconciled", async || {
        metadata.recovery_state(GroupId::SYSTEM).await.unwrap().round > 0 && metadata.check_reconciled().await.is_ok()
    })
    .await;
    for name in [NAME, "other"] {
        assert!(metadata.find_bucket(UserId::ROOT, name).await.unwrap().is_some(), "{name}");
    }
    assert_eq!(metadata.range_map(home).await.unwrap().unwrap().ids(), [home.bucket, upper.bucket]);
    bucket.put("b", &SMALL).await;
    assert_eq!(bucket.list("").await.unwrap(), ["b", "x"]);
    assert_eq!(bucket.get("x").await, large());
    drop((bucket, metadata));
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_message_does_not_overtake_a_parcel_that_its_target_has_lost() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    bucket.put("x", &SMALL).await;
    let target = lose_parcel(&bucket).await;
    let metadata = bucket.cluster.metadata();
    let put = OwnerChange::put_object(put_object(target.bucket, "z"));
    let forward = Forward::new(RequestId([1; 16]), target, &put, Replaces::Any);
    assert_eq!(metadata.commit_range(home.owner, RangeChange::Forward(forward)).await.unwrap(), Outcome::Done);
    metadata.deliver_messages(home.owner, target.owner).await.unwrap();

    let read = move |view: &dyn MetadataView| bucket::query::counters(view, target.owner, target.bucket);
    assert_eq!(metadata.read(Route::Owner(target.owner), read).await.unwrap().objects, 2);
    drop((bucket, metadata));
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parcel_is_kept_until_every_replica_of_its_target_has_it() {
    let mut nodes = three_nodes().await;
    nodes.wait_for_planned_leaders().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    bucket.put("x", &SMALL).await;
    nodes.stop(ALL[2]).await;
    until("the groups have other leaders", async || bucket.list("").await.is_ok()).await;
    let target = bucket.split("m").await;
    for node in &ALL[..2] {
        let deleted = nodes.on(*node).metadata().delete_kept(home.owner, target.owner).await;
        assert_eq!(deleted.unwrap_err().kind(), ErrorKind::Unavailable);
    }
    assert!(link_to(&bucket, target).await.kept_numbers().is_some());

    nodes.run(ALL[2]).await;
    until("the parcel is deleted", async || link_to(&bucket, target).await.kept.is_none()).await;
    drop(bucket);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_that_keeps_many_parcels_is_split_only_after_they_are_deleted() {
    let mut nodes = three_nodes().await;
    nodes.range_entries_max = 10;
    for node in ALL {
        nodes.stop(node).await;
    }
    nodes.run_all(&ALL[..2]).await;
    let bucket = TestBucket::create(&nodes).await;
    let upper = bucket.split("x").await;
    for number in (10..42).rev() {
        bucket.split(&format!("m{number}")).await;
    }
    for prefix in ["a", "y"] {
        for number in 10..25 {
            bucket.put(&format!("{prefix}{number}"), &SMALL).await;
        }
    }
    until("the other range is split", async || bucket.find("y24").await.space() != upper).await;
    assert_eq!(bucket.find("a24").await.space(), bucket.home);

    nodes.run(ALL[2]).await;
    until("the home is split", async || bucket.find("a24").await.space() != bucket.home).await;
    drop(bucket);
    nodes.stop_all().await;
}

/// The marks survive in the home, whichever range has lost versions.
#[tokio::test(flavor = "multi_thread")]
async fn other_regions_see_a_rollback_of_a_divided_bucket_after_a_recovery() {
    let mut nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    bucket.put("x", &SMALL).await;
    let upper = bucket.split("m").await;
    let other = Destination { region: "there".to_owned(), bucket: "b".to_owned() };
    let source = MarkSource { name: other.clone(), user: UserId::ROOT, bucket: BucketId(1) };
    let metadata = bucket.cluster.metadata();
    for change in [
        MarkChange::ReceiveMark {
            source,
            expected: 0,
            mark: Mark { sequence: 7, complete_before: 5 },
            lost_since: None,
        },
        MarkChange::ProposeMark { destination: other.clone(), delivered: Vec::new() },
    ] {
        let change = OwnerChange::ChangeMarks { bucket: home.bucket, change };
        assert_eq!(metadata.commit(Change::Owner { owner: home.owner, change }).await.unwrap(), Outcome::Done);
    }
    let group = metadata.group_of(upper.owner);
    drop((bucket, metadata));

    recover(&mut nodes, group).await;
    let metadata = nodes.on(FIRST).metadata();
    until("the cluster is reconciled", async || {
        metadata.recovery_state(GroupId::SYSTEM).await.unwrap().round > 0 && metadata.check_reconciled().await.is_ok()
    })
    .await;
    let marks =
        metadata.read(Route::Owner(home.owner), move |view| replication::query::marks(view, home)).await.unwrap();
    assert_eq!(marks.received, []);
    assert!(marks.sent_to(&other).lost_since.is_some_and(|clock| clock > 0), "{marks:?}");
    assert_eq!(metadata.recovery_state(group).await.unwrap().lost_since, None, "the next round would repeat it");
    drop(metadata);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_below_level_4_records_no_loss() {
    let mut nodes = Nodes::found_at(Level(3)).await;
    let metadata = nodes.on(FIRST).metadata();
    metadata.create_bucket(UserId::ROOT, "plain".to_owned(), String::new()).await.unwrap();
    let group = metadata.group_of(UserId::ROOT.owner_key());
    drop(metadata);

    recover(&mut nodes, group).await;
    assert_eq!(nodes.on(FIRST).metadata().recovery_state(group).await.unwrap(), RecoveryState::default());
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_has_missed_the_raise_of_the_level_records_the_loss_too() {
    let mut nodes = Nodes::found_at(Level(3)).await;
    nodes.newest_level = Level::NEWEST;
    let group = GroupId(1);
    recover_at(&mut nodes, group, OwnerChange::KEY_RANGES_LEVEL).await;
    assert!(nodes.on(FIRST).metadata().recovery_state(group).await.unwrap().round > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_that_has_lost_messages_continues_after_the_numbers_that_were_received() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let from = bucket.home.owner;
    let to = bucket.split("m").await.owner;
    let metadata = bucket.cluster.metadata();
    let messages = vec![MessageRecord { clock: 0, message: Message::Loans(Vec::new()) }.to_bytes()];
    let deliver = RangeChange::Deliver { from, first: 100, messages, are_abandoned: false };
    assert_eq!(metadata.commit_range(to, deliver).await.unwrap(), Outcome::Delivered { through: 100 });

    metadata.request_reconciliation().await.unwrap();
    until("the sender skips the numbers", async || {
        let link = metadata.read(Route::Owner(from), move |view| query::link(view, from, to)).await.unwrap();
        link.sent >= 100
    })
    .await;
    drop((bucket, metadata));
    nodes.stop_all().await;
}
