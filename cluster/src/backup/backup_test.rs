//! Tests what a backup reads while key ranges change, and how a restore treats two buckets with one name.

use crate::SpreadBuckets;
use crate::backup::*;
use crate::cluster::{Cluster, ClusterOptions};
use crate::id::RequestId;
use crate::metadata::bucket_range::message::LinkRecord;
use crate::metadata::bucket_range::{Edge, Forward, Goal, query};
use crate::metadata::key::{Key, OwnerTableKey};
use crate::metadata::spread::SpreadKeysRecord;
use crate::testing::{TestEngine, initialize, put_object, start};

#[tokio::test(flavor = "multi_thread")]
async fn of_two_buckets_with_one_name_a_restore_keeps_the_newer_one() {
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
        let change = OwnerChange::CreateBucket { spread: Some(bucket), name, location, object_lock: false };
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
    BucketSpace::of_user(UserId::ROOT, bucket)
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
    let forward = Forward::new(RequestId([1; 16]), range, &OwnerChange::put_object(put_object(range.bucket, "z")));
    assert_eq!(metadata.commit_range(home.owner, RangeChange::Forward(forward)).await.unwrap(), Outcome::Done);
    let read = move |view: &dyn MetadataView| query::waiting_messages(view, home.owner, range.owner);
    let (link, messages) = metadata.read(Route::Owner(home.owner), read).await.unwrap();
    let deliver = RangeChange::Deliver { from: home.owner, first: link.acknowledged + 1, messages };
    metadata.commit_range(range.owner, deliver).await.unwrap();

    let rows = read_all(backups.packs(Some(UserId::ROOT)).await.unwrap()).await.unwrap();
    for row in &rows {
        let key = key::parse(&row.key).unwrap();
        assert!(!matches!(key, Key::Owner(_, OwnerTableKey::Message { .. })), "{key:?}");
    }
    let link_row = rows.iter().find(|row| row.key == OwnerSpace(home.owner).link(range.owner)).unwrap();
    assert_eq!(LinkRecord::from_bytes(&link_row.value).unwrap(), LinkRecord { acknowledged: link.sent, ..link });
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_has_had_key_ranges_takes_no_restore() {
    let engine = TestEngine::new();
    let (cluster, backups) = start_with_ranges(&engine).await;
    let metadata = cluster.metadata();
    split(&metadata, create_bucket(&metadata).await).await;
    assert_eq!(metadata.delete_bucket(UserId::ROOT, "shelf".to_owned()).await.unwrap(), Outcome::Done);
    assert_eq!(backups.begin(1).await.unwrap_err().kind(), ErrorKind::Conflict);
    cluster.stop().await;
}
