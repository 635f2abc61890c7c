//! Tests the removal of users, and what prevents it.

use onggi_types::format::Level;

use crate::client::Route;
use crate::client::bucket_steps::NewBucket;
use crate::client::user_removal::UserRemovalOutcome;
use crate::cluster::Cluster;
use crate::id::{BucketId, UserId};
use crate::metadata::command::Change;
use crate::metadata::object::command::PutObject;
use crate::metadata::object::lock::ObjectLock;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::metadata::{account, bucket};
use crate::testing::{TestEngine, create_user, initialize, put_object, start, until, user_names};

const ANNA: UserId = UserId(2);

async fn cluster(engine: &TestEngine) -> Cluster {
    let cluster = start(engine).await;
    initialize(&cluster).await;
    cluster.metadata().set_level_for_test(Level(2));
    create_user(&cluster, "anna").await;
    cluster
}

async fn make_bucket(cluster: &Cluster, name: &str, is_locked: bool) -> BucketId {
    let metadata = cluster.metadata();
    let new = NewBucket { object_lock: is_locked, ..NewBucket::default() };
    match metadata.create_bucket_with(ANNA, name.to_owned(), new).await.expect("answers") {
        Outcome::BucketCreated { bucket } => bucket,
        outcome => panic!("{outcome:?}"),
    }
}

async fn put(cluster: &Cluster, bucket: BucketId, lock: ObjectLock) {
    let put = OwnerChange::put_object(PutObject { lock, ..put_object(bucket, "a") });
    let change = Change::Owner { owner: ANNA.owner_key(), change: put };
    assert!(matches!(cluster.metadata().commit(change).await.expect("commits"), Outcome::ObjectWritten(_)));
}

async fn remove(cluster: &Cluster, with_files: bool) -> UserRemovalOutcome {
    cluster.metadata().remove_user(ANNA, with_files).await.expect("answers")
}

async fn bucket_names(cluster: &Cluster) -> Vec<String> {
    cluster
        .metadata()
        .read(Route::System, |view| account::query::bucket_names_of(view, ANNA, 100))
        .await
        .expect("reads")
}

async fn is_enabled(cluster: &Cluster) -> bool {
    let user = cluster.metadata().read(Route::System, |view| account::query::user(view, ANNA)).await.expect("reads");
    user.is_some_and(|user| user.enabled)
}

async fn until_nothing_is_left(cluster: &Cluster) {
    until("dropped buckets are cleared away", async || {
        let marks = cluster.metadata().read(Route::System, bucket::query::dropped_buckets).await.expect("reads");
        marks.is_empty()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_is_deleted_with_all_files_on_request() {
    let engine = TestEngine::new();
    let cluster = cluster(&engine).await;
    make_bucket(&cluster, "anna--drive", false).await;
    let photos = make_bucket(&cluster, "photos", false).await;
    put(&cluster, photos, ObjectLock::NONE).await;
    let refused = UserRemovalOutcome::Refused { bucket: None, refusal: Refusal::UserOwnsBuckets };
    assert_eq!(remove(&cluster, false).await, refused);
    assert!(is_enabled(&cluster).await);
    assert_eq!(remove(&cluster, true).await, UserRemovalOutcome::Done);
    assert!(user_names(&cluster).await.is_empty() && bucket_names(&cluster).await.is_empty());
    until_nothing_is_left(&cluster).await;
    let free = cluster.metadata().create_bucket(UserId::ROOT, "photos".to_owned(), String::new()).await;
    assert!(matches!(free.expect("answers"), Outcome::BucketCreated { .. }), "the name is free");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_drive_does_not_block_the_removal() {
    let engine = TestEngine::new();
    let cluster = cluster(&engine).await;
    make_bucket(&cluster, "anna--drive", false).await;
    let started_at = tokio::time::Instant::now();
    assert_eq!(remove(&cluster, false).await, UserRemovalOutcome::Done);
    assert!(started_at.elapsed() >= super::REVOCATION_TIME, "a node may still have accepted an upload");
    assert!(user_names(&cluster).await.is_empty());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_version_keeps_the_user_and_all_other_buckets() {
    let engine = TestEngine::new();
    let cluster = cluster(&engine).await;
    let archive = make_bucket(&cluster, "archive", true).await;
    make_bucket(&cluster, "a-first-one", false).await;
    put(&cluster, archive, ObjectLock { legal_hold: Some(true), ..ObjectLock::NONE }).await;
    let refused = UserRemovalOutcome::Refused { bucket: Some("archive".to_owned()), refusal: Refusal::VersionLocked };
    assert_eq!(remove(&cluster, true).await, refused);
    assert!(is_enabled(&cluster).await, "nothing has changed");
    assert_eq!(bucket_names(&cluster).await, ["a-first-one", "archive"]);
    let dropped = cluster.metadata().drop_bucket(ANNA, "archive".to_owned()).await.expect("answers");
    assert_eq!(dropped, Outcome::Refused(Refusal::VersionLocked));
    cluster.stop().await;
}

/// The node stopped after some of the steps.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_removal_resumes() {
    let engine = TestEngine::new();
    let cluster = cluster(&engine).await;
    let photos = make_bucket(&cluster, "photos", false).await;
    make_bucket(&cluster, "music", false).await;
    put(&cluster, photos, ObjectLock::NONE).await;
    let disable = SystemChange::UpdateUser { user: ANNA, enabled: Some(false), quota_bytes: None };
    let mark = SystemChange::MarkDropped { user: ANNA, bucket: photos };
    let drop = Change::Owner { owner: ANNA.owner_key(), change: OwnerChange::DropBucket { bucket: photos } };
    for change in [Change::System(disable), Change::System(mark), drop] {
        assert_eq!(cluster.metadata().commit(change).await.expect("commits"), Outcome::Done);
    }
    assert_eq!(bucket_names(&cluster).await, ["music", "photos"], "the name was not released");
    assert_eq!(remove(&cluster, true).await, UserRemovalOutcome::Done);
    assert!(user_names(&cluster).await.is_empty());
    until_nothing_is_left(&cluster).await;
    cluster.stop().await;
}
