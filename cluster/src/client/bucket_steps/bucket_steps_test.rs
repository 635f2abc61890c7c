//! Tests the steps of creating and deleting a bucket, with an interruption after each step.

use onggi_types::format::Level;
use tokio_util::sync::CancellationToken;

use crate::client::Route;
use crate::client::bucket_steps::{JanitorPass, NewBucket};
use crate::id::{RequestId, UserId};
use crate::metadata::acl::Acl;
use crate::metadata::bucket::{BucketNameRecord, BucketRecord, InitialSettings, Ownership, query};
use crate::metadata::command::{Change, Command};
use crate::metadata::key::OwnerSpace;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::testing::{TestEngine, create_user, initialize, write_unreadable_row};
use crate::{Cluster, ClusterOptions};

const NAME: &str = "pictures";

async fn name_record(cluster: &Cluster) -> Option<BucketNameRecord> {
    cluster.metadata().read(Route::System, |view| query::bucket_name(view, NAME)).await.expect("reads")
}

async fn bucket(cluster: &Cluster) -> Option<BucketRecord> {
    let owner = UserId::ROOT.owner_key();
    let bucket = cluster.metadata().read(Route::Owner(owner), move |view| query::bucket(view, owner, NAME)).await;
    bucket.expect("reads")
}

async fn has_bucket(cluster: &Cluster) -> bool {
    bucket(cluster).await.is_some()
}

async fn create(cluster: &Cluster) -> Outcome {
    cluster.metadata().create_bucket(UserId::ROOT, NAME.to_owned(), String::new()).await.expect("answers")
}

async fn delete(cluster: &Cluster) -> Outcome {
    cluster.metadata().delete_bucket(UserId::ROOT, NAME.to_owned()).await.expect("answers")
}

async fn reserve(cluster: &Cluster, object_lock: bool) -> BucketNameRecord {
    reserve_with(cluster, object_lock, None).await
}

async fn reserve_with(cluster: &Cluster, object_lock: bool, settings: Option<InitialSettings>) -> BucketNameRecord {
    let change = SystemChange::ReserveBucketName {
        name: NAME.to_owned(),
        owner: UserId::ROOT,
        location: String::new(),
        object_lock,
        spreads: false,
        settings: settings.map(Box::new),
    };
    cluster.metadata().commit(Change::System(change)).await.expect("commits");
    name_record(cluster).await.expect("is reserved")
}

/// Runs step 2, which both the creating request and the janitor send.
async fn create_in_group(cluster: &Cluster, reservation: RequestId, time_ms: u64, retry: bool) -> Outcome {
    let change = OwnerChange::create_bucket(NAME.to_owned(), String::new());
    let change = Change::Owner { owner: UserId::ROOT.owner_key(), change };
    let command = Command { retry, ..Command::new(reservation, time_ms, change) };
    cluster.metadata().commit_command(command).await.expect("commits")
}

async fn finish_leftovers(cluster: &Cluster) {
    cluster.metadata().finish_all_interrupted(JanitorPass::AtStart, &CancellationToken::new()).await.expect("finishes");
}

async fn cluster(engine: &TestEngine) -> Cluster {
    cluster_at(engine, Level::NEWEST).await
}

async fn cluster_at(engine: &TestEngine, newest_level: Level) -> Cluster {
    let options = ClusterOptions { newest_level, ..ClusterOptions::default() };
    let cluster = Cluster::start(options, engine.open().await).await.expect("starts");
    initialize(&cluster).await;
    // Run the janitor's first pass, which finds nothing to do.
    finish_leftovers(&cluster).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_is_created_and_deleted() {
    let engine = TestEngine::new();
    let cluster = cluster(&engine).await;
    create_user(&cluster, "anna").await;
    assert!(matches!(create(&cluster).await, Outcome::BucketCreated { .. }));
    assert_eq!(create(&cluster).await, Outcome::Refused(Refusal::BucketOwnedByYou));
    let other = cluster.metadata().create_bucket(UserId(2), NAME.to_owned(), String::new()).await.expect("answers");
    assert_eq!(other, Outcome::Refused(Refusal::BucketNameTaken));
    let other = cluster.metadata().delete_bucket(UserId(2), NAME.to_owned()).await.expect("answers");
    assert_eq!(other, Outcome::Refused(Refusal::NoSuchBucket));
    assert_eq!(delete(&cluster).await, Outcome::Done);
    assert_eq!((name_record(&cluster).await, has_bucket(&cluster).await), (None, false));
    assert_eq!(delete(&cluster).await, Outcome::Refused(Refusal::NoSuchBucket));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_creation_is_completed() {
    for done_in_group in [false, true] {
        let engine = TestEngine::new();
        let cluster = cluster(&engine).await;
        let reserved = reserve(&cluster, false).await;
        if done_in_group {
            create_in_group(&cluster, reserved.reservation, reserved.reserved_ms, false).await;
        }
        finish_leftovers(&cluster).await;
        assert!(name_record(&cluster).await.is_some_and(|record| !record.pending), "{done_in_group}");
        assert!(has_bucket(&cluster).await, "{done_in_group}");
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_fails_does_not_keep_the_janitor_from_later_buckets() {
    let engine = TestEngine::new();
    let cluster = cluster(&engine).await;
    let metadata = cluster.metadata();
    let Outcome::UserCreated { user } = create_user(&cluster, "anna").await else { panic!("no user") };
    metadata.create_bucket(user, "early".to_owned(), String::new()).await.expect("answers");
    write_unreadable_row(&cluster, &OwnerSpace(user.owner_key()).bucket_name("early"));
    reserve(&cluster, false).await;
    assert!(metadata.finish_all_interrupted(JanitorPass::AtStart, &CancellationToken::new()).await.is_err());
    assert!(name_record(&cluster).await.is_some_and(|record| !record.pending));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_creation_keeps_its_object_lock_setting() {
    let engine = TestEngine::new();
    let cluster = cluster(&engine).await;
    reserve(&cluster, true).await;
    assert_eq!(create(&cluster).await, Outcome::Refused(Refusal::StaleReservation), "Object Lock differs");
    finish_leftovers(&cluster).await;
    assert!(bucket(&cluster).await.is_some_and(|bucket| bucket.object_lock.is_some()));
    cluster.stop().await;
}

fn settings() -> InitialSettings {
    InitialSettings {
        tags: vec![("team".to_owned(), "red".to_owned())],
        ownership: Ownership::ObjectWriter,
        acl: Some(Acl { owner: UserId::ROOT, grants: Vec::new() }),
    }
}

/// Reserves the name with settings, calls `finish`, and checks that the bucket has them.
async fn check_settings_after(finish: impl AsyncFnOnce(&Cluster)) {
    let engine = TestEngine::new();
    let cluster = cluster(&engine).await;
    reserve_with(&cluster, false, Some(settings())).await;
    finish(&cluster).await;

    let owner = UserId::ROOT.owner_key();
    let BucketRecord { id, tags, .. } = bucket(&cluster).await.unwrap();
    let access = cluster.metadata().read(Route::Owner(owner), move |view| query::bucket_policy(view, owner, id)).await;
    let access = access.unwrap().unwrap_or_default();
    assert_eq!(InitialSettings { tags, ownership: access.ownership, acl: access.acl }, settings());
    let name = name_record(&cluster).await.unwrap();
    assert_eq!((name.pending, name.settings), (false, None));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_creation_keeps_its_tags_ownership_and_acl() {
    check_settings_after(async |cluster| finish_leftovers(cluster).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_creation_has_its_settings() {
    check_settings_after(async |cluster| {
        let InitialSettings { tags, ownership, acl } = settings();
        let new = NewBucket { tags, ownership, acl, ..NewBucket::default() };
        let created = cluster.metadata().create_bucket_with(UserId::ROOT, NAME.to_owned(), new).await;
        assert!(matches!(created, Ok(Outcome::BucketCreated { .. })), "{created:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_other_settings_finishes_an_interrupted_creation_and_is_refused() {
    check_settings_after(async |cluster| {
        assert_eq!(create(cluster).await, Outcome::Refused(Refusal::BucketOwnedByYou));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_adds_no_settings_to_the_creation_of_another() {
    let engine = TestEngine::new();
    let cluster = cluster(&engine).await;
    reserve(&cluster, false).await;
    let new = NewBucket { tags: vec![("team".to_owned(), "red".to_owned())], ..NewBucket::default() };
    let created = cluster.metadata().create_bucket_with(UserId::ROOT, NAME.to_owned(), new).await;
    assert_eq!(created.unwrap(), Outcome::Refused(Refusal::BucketOwnedByYou));
    assert_eq!(bucket(&cluster).await.unwrap().tags, []);
    cluster.stop().await;
}

/// The client lost the response in a crash, and repeats the request.
#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_creation_has_its_settings_below_level_4() {
    let engine = TestEngine::new();
    let cluster = cluster_at(&engine, Level(3)).await;
    let reserved = reserve(&cluster, false).await;
    create_in_group(&cluster, reserved.reservation, reserved.reserved_ms, false).await;
    let tags = vec![("team".to_owned(), "red".to_owned())];
    let new = NewBucket { tags: tags.clone(), ownership: Ownership::BucketOwnerEnforced, ..NewBucket::default() };
    let created = cluster.metadata().create_bucket_with(UserId::ROOT, NAME.to_owned(), new).await;
    assert!(matches!(created, Ok(Outcome::BucketCreated { .. })), "{created:?}");
    assert_eq!(bucket(&cluster).await.map(|bucket| bucket.tags), Some(tags));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_deletion_is_completed() {
    let engine = TestEngine::new();
    let cluster = cluster(&engine).await;
    let Outcome::BucketCreated { bucket } = create(&cluster).await else { panic!("not created") };
    let change = Change::Owner { owner: UserId::ROOT.owner_key(), change: OwnerChange::DeleteBucket { bucket } };
    assert_eq!(cluster.metadata().commit(change).await.expect("commits"), Outcome::Done);
    finish_leftovers(&cluster).await;
    assert_eq!(name_record(&cluster).await, None);
    assert!(matches!(create(&cluster).await, Outcome::BucketCreated { .. }), "the name is free");
    cluster.stop().await;
}

/// A janitor read the pending name, and reaches step 2 after the bucket was confirmed and deleted.
#[tokio::test(flavor = "multi_thread")]
async fn a_late_roll_forward_does_not_bring_a_deleted_bucket_back() {
    let engine = TestEngine::new();
    let cluster = cluster(&engine).await;
    let reserved = reserve(&cluster, false).await;
    assert!(matches!(create(&cluster).await, Outcome::BucketCreated { .. }), "uses the existing reservation");
    assert_eq!(delete(&cluster).await, Outcome::Done);
    create_in_group(&cluster, reserved.reservation, reserved.reserved_ms, true).await;
    assert!(!has_bucket(&cluster).await);
    cluster.stop().await;
}
