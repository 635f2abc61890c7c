//! Tests what a backup reads while key ranges change or contradict each other, and how a restore treats a partial name,
//! a missing range and two buckets with one name.

use futures::TryStreamExt;

use crate::SpreadBuckets;
use crate::backup::*;
use crate::cluster::{Cluster, ClusterOptions};
use crate::data::testing::test_nodes;
use crate::id::{GroupId, RequestId, VersionId};
use crate::losses::{Losses, LostContent, LostKind};
use crate::metadata::bucket::{BucketSetting, Versioning};
use crate::metadata::bucket_range::message::{LinkRecord, Message, MessageRecord};
use crate::metadata::bucket_range::{Edge, Forward, Goal, NameRange, ParcelLimit, RangeMove, Replaces, query};
use crate::metadata::key::{Key, OwnerTableKey};
use crate::metadata::object::command::{PutObject, VersionSelector};
use crate::metadata::object::{self, VersionKind};
use crate::metadata::spread::SpreadKeysRecord;
use crate::testing::{TestEngine, initialize, put_object, start, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_keeps_the_newer_of_two_buckets_with_one_name() {
    let engine = TestEngine::new();
    let cluster = start(&engine).await;
    initialize(&cluster).await;
    let metadata = cluster.metadata();
    let user = UserId::ROOT;
    metadata.set_level_for_test(Level(3));
    let backups = Backups::new(metadata.clone(), cluster.data());
    backups.begin(1).await.unwrap();
    let [older, newer] = [1, 2].map(BucketId::spread);
    for bucket in [older, newer] {
        let name = "twice".to_owned();
        let location = String::new();
        let change =
            OwnerChange::CreateBucket { spread: Some(bucket), name, location, object_lock: false, settings: None };
        metadata.commit(Change::Owner { owner: user.key_of(bucket), change }).await.unwrap();
    }
    let keys = StoredRow { key: SystemSpace.spread_keys(user).into(), value: SpreadKeysRecord { count: 2 }.to_bytes() };
    backups.put_accounts(1, Pack { rows: vec![keys] }, true).await.unwrap();
    assert!(backups.restore_bucket_names(1, user).await.unwrap().is_empty());

    let (_, named) = metadata.find_bucket(user, "twice").await.unwrap().unwrap();
    assert_eq!(named.id, newer);
    let owner = user.key_of(older);
    let left = metadata.read(Route::Owner(owner), move |view| bucket::query::bucket_by_id(view, owner, older));
    assert_eq!(left.await.unwrap(), None);
    cluster.stop().await;
}

/// Starts a cluster that moves no names by itself.
async fn start_with_ranges(engine: &TestEngine) -> (Cluster, Backups) {
    let options =
        ClusterOptions { range_entries_max: 0, spread_buckets: SpreadBuckets::Always, ..ClusterOptions::default() };
    let cluster = Cluster::start(options, engine.open().await).await.unwrap();
    initialize(&cluster).await;
    cluster.metadata().set_level_for_test(OwnerChange::KEY_RANGES_LEVEL);
    let backups = Backups::new(cluster.metadata(), cluster.data());
    (cluster, backups)
}

async fn create_bucket(metadata: &MetadataClient) -> BucketSpace {
    let created = metadata.create_bucket(UserId::ROOT, "shelf".to_owned(), String::new()).await.unwrap();
    let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
    BucketSpace::for_user(UserId::ROOT, bucket)
}

/// Moves the names from `m` on into a new range, and returns it.
async fn split(metadata: &MetadataClient, home: BucketSpace) -> BucketSpace {
    let begun = metadata.begin_move(home, Edge::Upper, Goal::Boundary("m".to_owned())).await.unwrap().unwrap();
    metadata.run_move(home, &begun).await.unwrap();
    home.sibling(begun.target)
}

async fn read_all(mut packs: Packs) -> Result<Vec<StoredRow>> {
    let mut rows = Vec::new();
    while let Some(next) = packs.next(&HashSet::new()).await? {
        rows.extend(Pack::from_bytes(&next.files.unwrap().0).unwrap().rows);
    }
    Ok(rows)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_whose_first_split_begins_during_the_backup_has_to_be_read_again() {
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let metadata = cluster.metadata();
    let home = create_bucket(&metadata).await;
    let packs = backups.packs(Some(UserId::ROOT)).await.unwrap();
    let range = split(&metadata, home).await;
    assert_eq!(read_all(packs).await.unwrap_err().kind(), ErrorKind::Unavailable);

    let rows = read_all(backups.packs(Some(UserId::ROOT)).await.unwrap()).await.unwrap();
    assert!(rows.iter().any(|row| row.key == range.bucket()));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_leaves_out_a_message_that_has_taken_effect() {
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let metadata = cluster.metadata();
    let home = create_bucket(&metadata).await;
    let range = split(&metadata, home).await;
    let put = OwnerChange::put_object(put_object(range.bucket, "z"));
    let forward = Forward::new(RequestId([1; 16]), range, &put, Replaces::Any);
    assert_eq!(metadata.commit_range(home.owner, RangeChange::Forward(forward)).await.unwrap(), Outcome::Done);
    let read = move |view: &dyn MetadataView| query::waiting_messages(view, home.owner, range.owner);
    let (link, messages) = metadata.read(Route::Owner(home.owner), read).await.unwrap();
    let deliver =
        RangeChange::Deliver { from: home.owner, first: link.acknowledged + 1, messages, are_abandoned: false };
    metadata.commit_range(range.owner, deliver).await.unwrap();

    let rows = read_all(backups.packs(Some(UserId::ROOT)).await.unwrap()).await.unwrap();
    for row in &rows {
        let key = key::parse(&row.key).unwrap();
        assert!(!matches!(key, Key::Owner(_, OwnerTableKey::Message { .. })), "{key:?}");
    }
    let link_row = rows.iter().find(|row| row.key == OwnerSpace(home.owner).link(range.owner)).unwrap();
    assert_eq!(
        LinkRecord::from_bytes(&link_row.value).unwrap(),
        LinkRecord { acknowledged: link.sent, kept: None, ..link }
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_has_had_key_ranges_takes_a_restore_once_it_is_empty() {
    let small = Bytes::from_static(b"small");
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let metadata = cluster.metadata();
    let home = create_bucket(&metadata).await;
    let version = put_inline(&cluster, home, "z", &small).await;
    // This bucket gets the id that a range has in the other cluster.
    metadata.create_bucket(UserId::ROOT, "other".to_owned(), String::new()).await.unwrap();

    let used_engine = TestEngine::new();
    let (used, used_backups) = start_with_ranges(&used_engine).await;
    let used_metadata = used.metadata();
    assert_eq!(create_bucket(&used_metadata).await, home);
    let upper = split(&used_metadata, home).await;
    let located = used_metadata.read_name(home.into(), "z".to_owned(), |_, _, _| Ok(()));
    assert_eq!(located.await.unwrap().unwrap().space(), upper, "the map is cached");
    assert_eq!(used_backups.begin(1).await.unwrap_err().kind(), ErrorKind::Conflict);
    assert_eq!(used_metadata.delete_bucket(UserId::ROOT, "shelf".to_owned()).await.unwrap(), Outcome::Done);
    until("the ranges are removed", async || {
        used_metadata.range_map(home).await.unwrap().is_none()
            && used_metadata.read(Route::System, bucket::query::dropped_buckets).await.unwrap().is_empty()
    })
    .await;

    back_up_and_restore(&backups, &used_backups).await;
    assert_eq!(get(&used, home, "z", version).await, (home, small.clone()));
    assert!(!used_backups.has_ranges(UserId::ROOT).await.unwrap());
    assert!(used_metadata.read_keys(UserId::ROOT, query::links).await.unwrap().concat().is_empty());
    let new_upper = split(&used_metadata, home).await;
    assert_eq!(get(&used, home, "z", version).await, (new_upper, small));
    used.stop().await;
    cluster.stop().await;
}

async fn put_inline(cluster: &Cluster, range: BucketSpace, name: &str, body: &Bytes) -> VersionId {
    let mut writer = cluster.data().blob_writer(range.owner, false);
    writer.push(body.clone()).await.unwrap();
    let content = writer.finish().await.unwrap();
    assert!(matches!(content.content, Content::Inline { .. }));
    let change = OwnerChange::put_object(PutObject { content, ..put_object(range.bucket, name) });
    match cluster.metadata().commit(Change::Owner { owner: range.owner, change }).await.unwrap() {
        Outcome::ObjectWritten(written) => written.version,
        other => panic!("{other:?}"),
    }
}

/// Returns the range that holds the name, and the body of the version.
async fn get(cluster: &Cluster, home: BucketSpace, name: &'static str, version: VersionId) -> (BucketSpace, Bytes) {
    let metadata = cluster.metadata();
    let read = metadata.read_name(home.into(), name.to_owned(), move |view, owner, range| {
        object::query::version(view, owner, range.id, name, VersionSelector::Id(version))
    });
    let in_range = *read.await.unwrap().unwrap();
    let range = in_range.space();
    let VersionKind::Object(stored) = in_range.found.unwrap().0.kind else { panic!("{name} is a delete marker") };
    let pieces: Vec<Bytes> =
        cluster.data().read(&stored.content, stored.bytes, 0..stored.bytes).try_collect().await.unwrap();
    (range, pieces.concat().into())
}

/// Backs up the root user, who must have no chunked blobs, and restores the backup.
async fn back_up_and_restore(original: &Backups, restored: &Backups) {
    restore_unfinished(original, restored, None).await;
    assert!(restored.missing_names().await.unwrap().is_empty());
    restored.finish(1).await.unwrap();
}

/// Takes all steps of `back_up_and_restore` but the last, without the records under the key `left_out`.
async fn restore_unfinished(original: &Backups, restored: &Backups, left_out: Option<OwnerKey>) {
    let user = UserId::ROOT;
    restored.begin(1).await.unwrap();
    let mut packs = original.packs(Some(user)).await.unwrap();
    while let Some(next) = packs.next(&HashSet::new()).await.unwrap() {
        let (records, inline) = next.files.unwrap();
        let mut pack = Pack::from_bytes(&records).unwrap();
        pack.rows.retain(|row| OwnerSpace::owner_of(&row.key) != left_out);
        restored.put_records(1, user, pack, PackPayloads::from_bytes(&inline).unwrap()).await.unwrap();
    }
    let rows = read_all(original.packs(None).await.unwrap()).await.unwrap();
    restored.put_accounts(1, Pack { rows }, true).await.unwrap();
    assert!(restored.restore_bucket_names(1, user).await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_finishes_a_name_that_was_moving_in_several_parcels() {
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let metadata = cluster.metadata();
    let home = create_bucket(&metadata).await;
    let setting = BucketSetting::Versioning(Versioning::Enabled);
    let change = OwnerChange::SetBucketSetting { bucket: home.bucket, setting };
    assert_eq!(metadata.commit(Change::Owner { owner: home.owner, change }).await.unwrap(), Outcome::Done);
    let upper = split(&metadata, home).await;
    let mut versions = Vec::new();
    for number in 0..150 {
        let body = test_nodes::body(30_000, number);
        versions.push((put_inline(&cluster, upper, "n", &body).await, body));
    }
    let small = Bytes::from_static(b"small");
    let other_version = put_inline(&cluster, upper, "z", &small).await;

    // The map lacks this merge, so the job of key ranges does not continue it. The first parcel has the unused
    // names before `n`. Then one parcel of `n` arrives, and one is sent.
    let epoch = metadata.range_map(home).await.unwrap().unwrap().epoch + 1;
    let range_move = RangeMove { epoch, source: upper.bucket, target: home.bucket, edge: Edge::Lower, goal: Goal::All };
    let step = RangeChange::StepMove { home: home.bucket, range_move, delivered: None, limit: ParcelLimit::FIRST };
    for _ in 0..3 {
        metadata.deliver_messages(upper.owner, home.owner).await.unwrap();
        let stepped = metadata.commit_range(upper.owner, step.clone()).await.unwrap();
        assert_eq!(stepped, Outcome::MoveStepped { more: true });
    }
    for range in [home, upper] {
        assert!(query::is_partial(&metadata.bucket_record(range).await.unwrap().unwrap(), "n"), "{range:?}");
    }

    let restored_engine = TestEngine::new();
    let (restored, restored_backups) = start_with_ranges(&restored_engine).await;
    back_up_and_restore(&backups, &restored_backups).await;
    cluster.stop().await;

    for (version, body) in versions {
        assert!(get(&restored, home, "n", version).await == (home, body), "{version:?}");
    }
    assert_eq!(get(&restored, home, "z", other_version).await, (upper, small));
    let restored_metadata = restored.metadata();
    let read = restored_metadata.read_ranges(home, |view, owner, range| bucket::query::counters(view, owner, range.id));
    let all = read.await.unwrap().unwrap();
    assert!(all.is_whole);
    let counts: Vec<u64> = all.ranges.iter().map(|range| range.found.versions).collect();
    assert_eq!(counts, [150, 1]);
    restored.stop().await;
}

/// Moves a name to a key that the system group does not know, as if a recovery had discarded the start of the move.
async fn split_without_system_group(cluster: &Cluster, home: BucketSpace) {
    put_inline(cluster, home, "h", &Bytes::from_static(b"small")).await;
    let metadata = cluster.metadata();
    let epoch = metadata.range_map(home).await.unwrap().map_or(0, |map| map.epoch) + 1;
    let target = home.sibling(BucketId::spread(100));
    let goal = Goal::Boundary("g".to_owned());
    let range_move = RangeMove { epoch, source: home.bucket, target: target.bucket, edge: Edge::Upper, goal };
    let step = RangeChange::StepMove { home: home.bucket, range_move, delivered: None, limit: ParcelLimit::FIRST };
    assert_eq!(metadata.commit_range(home.owner, step).await.unwrap(), Outcome::MoveStepped { more: false });
    metadata.deliver_messages(home.owner, target.owner).await.unwrap();
}

async fn assert_waits_for_reconciliation(backups: &Backups) {
    let refusal = backups.packs(Some(UserId::ROOT)).await.err().map(|error| error.to_string());
    assert_eq!(refusal, Some(reconciling_error().to_string()));
    assert!(backups.metadata.recovery_state(GroupId::SYSTEM).await.unwrap().round > 0, "nobody repairs the ranges");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_does_not_leave_out_a_first_range_that_the_system_group_has_lost() {
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let home = create_bucket(&cluster.metadata()).await;
    split_without_system_group(&cluster, home).await;
    assert_waits_for_reconciliation(&backups).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_does_not_leave_out_a_later_range_that_the_system_group_has_lost() {
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let home = create_bucket(&cluster.metadata()).await;
    split(&cluster.metadata(), home).await;
    split_without_system_group(&cluster, home).await;
    assert_waits_for_reconciliation(&backups).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_does_not_accept_a_message_that_its_sender_has_lost() {
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let metadata = cluster.metadata();
    let home = create_bucket(&metadata).await;
    let range = split(&metadata, home).await;
    let message = MessageRecord { clock: 1, message: Message::Loans(Vec::new()) };
    let messages = vec![message.to_bytes_at(OwnerChange::KEY_RANGES_LEVEL)];
    let deliver = RangeChange::Deliver { from: range.owner, first: 100, messages, are_abandoned: false };
    assert_eq!(metadata.commit_range(home.owner, deliver).await.unwrap(), Outcome::Delivered { through: 100 });
    assert_waits_for_reconciliation(&backups).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_does_not_leave_out_a_kept_parcel_that_its_target_has_lost() {
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let metadata = cluster.metadata();
    let home = create_bucket(&metadata).await;
    // The target takes the key of a deleted bucket, so that the system group knows it.
    metadata.create_bucket(UserId::ROOT, "other".to_owned(), String::new()).await.unwrap();
    let target = home.sibling(BucketId::spread(2));
    metadata.delete_bucket(UserId::ROOT, "other".to_owned()).await.unwrap();
    split(&metadata, home).await;
    let epoch = metadata.range_map(home).await.unwrap().unwrap().epoch + 1;
    let goal = Goal::Boundary("g".to_owned());
    let range_move = RangeMove { epoch, source: home.bucket, target: target.bucket, edge: Edge::Upper, goal };
    let step = RangeChange::StepMove { home: home.bucket, range_move, delivered: None, limit: ParcelLimit::FIRST };
    metadata.commit_range(home.owner, step).await.unwrap();
    metadata.commit_range(home.owner, RangeChange::Acknowledge { to: target.owner, through: 2 }).await.unwrap();
    assert_waits_for_reconciliation(&backups).await;
    cluster.stop().await;
}

/// Restores a bucket without its range from `m` on, and does not finish the restore. Returns the bucket's home.
async fn restore_with_gap(restored: &Backups) -> BucketSpace {
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let home = create_bucket(&cluster.metadata()).await;
    let upper = split(&cluster.metadata(), home).await;
    restore_unfinished(&backups, restored, Some(upper.owner)).await;
    cluster.stop().await;
    home
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_reports_a_missing_range_and_makes_its_names_usable() {
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let home = restore_with_gap(&backups).await;
    let names = NameRange { from: "m".to_owned(), to: None };
    assert_eq!(backups.missing_names().await.unwrap(), [MissingNames { bucket: "shelf".to_owned(), names }]);

    backups.finish(1).await.unwrap();
    let metadata = cluster.metadata();
    until("the cluster is reconciled", async || {
        let system = metadata.recovery_state(GroupId::SYSTEM).await.unwrap();
        system.round > 0 && !system.is_reconciling()
    })
    .await;
    let small = Bytes::from_static(b"small");
    let version = put_inline(&cluster, home, "z", &small).await;
    assert_eq!(get(&cluster, home, "z", version).await, (home, small));
    // The lost range has still received less than its home has had acknowledged, which must not stop backups for ever.
    read_all(backups.packs(Some(UserId::ROOT)).await.unwrap()).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_losses_has_the_names_that_no_range_holds() {
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let home = restore_with_gap(&backups).await;
    let losses = Losses::new(cluster.metadata(), cluster.data());
    let (lost, _) = losses.page(UserId::ROOT, Some(home.object("m"))).await.unwrap();
    let kind = LostKind::KeyRange { to: None };
    assert_eq!(lost, [LostContent { bucket: "shelf".to_owned(), name: "m".to_owned(), kind, bytes: 0 }]);
    cluster.stop().await;
}
