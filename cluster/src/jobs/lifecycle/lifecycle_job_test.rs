//! Tests passes of the lifecycle job over a real group.

use crate::SpreadBuckets;
use crate::cluster::{Cluster, ClusterOptions};
use crate::id::{RequestId, UploadId};
use crate::jobs::lifecycle::*;
use crate::metadata::bucket::{self, Counters};
use crate::metadata::bucket_range::{Edge, Goal};
use crate::metadata::command::Command;
use crate::metadata::lifecycle::{self, DAY_MS, Expiration, LifecycleFilter, LifecycleRule, SetLifecycle};
use crate::metadata::object::command::{DeleteObject, VersionSelector, WriteCondition};
use crate::metadata::object::lock::ObjectLock;
use crate::metadata::object::{ObjectHeaders, Pairs, VersionOptions};
use crate::testing::{TestEngine, initialize, put_object, start, until};

async fn commit(cluster: &Cluster, change: OwnerChange) -> Outcome {
    let owner = UserId::ROOT.owner_key();
    cluster.metadata().commit(Change::Owner { owner, change }).await.expect("commits")
}

/// Begins an upload of `logs/big`, at the time `time_ms` by the clock of the client's node.
async fn begin_upload(cluster: &Cluster, bucket: BucketId, id: u8, time_ms: u64) {
    let create = OwnerChange::CreateUpload {
        options: VersionOptions::default(),
        is_encrypted: false,
        initiator: None,
        bucket,
        upload: UploadId([id; 16]),
        key: "logs/big".to_owned(),
        headers: ObjectHeaders::default(),
        tags: Pairs::new(),
        checksum: None,
        lock: ObjectLock::NONE,
    };
    let change = Change::Owner { owner: UserId::ROOT.owner_key(), change: create };
    let command = Command::new(RequestId([id; 16]), time_ms, change);
    cluster.metadata().commit_command(command).await.expect("commits");
}

async fn marks(cluster: &Cluster) -> usize {
    cluster.metadata().read(Route::System, lifecycle::query::lifecycle_marks).await.expect("reads").len()
}

#[tokio::test(flavor = "multi_thread")]
async fn lifecycle_rules_are_applied_until_the_bucket_is_deleted() {
    let engine = TestEngine::new();
    let cluster = start(&engine).await;
    initialize(&cluster).await;
    let client = cluster.metadata();
    let owner = UserId::ROOT.owner_key();
    let created = client.create_bucket(UserId::ROOT, "b".to_owned(), String::new()).await;
    let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
    for key in ["logs/1", "logs/2", "other"] {
        commit(&cluster, OwnerChange::put_object(put_object(bucket, key))).await;
    }
    begin_upload(&cluster, bucket, 1, 1).await;
    begin_upload(&cluster, bucket, 2, client.now_ms()).await;
    let rule = LifecycleRule {
        id: "r".to_owned(),
        enabled: true,
        filter: LifecycleFilter { prefix: Some("logs/".to_owned()), ..LifecycleFilter::default() },
        expiration: Some(Expiration::Date(0)),
        noncurrent: None,
        upload_days: Some(1),
        transitions: Vec::new(),
    };
    let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
    commit(&cluster, OwnerChange::SetLifecycle(SetLifecycle { bucket, lifecycle })).await;

    let job = LifecycleJob::new(client.clone());
    job.apply_rules((UserId::ROOT, bucket)).await.expect("goes over it");
    assert_eq!(job.status(), LifecycleStatus { expired_versions: 2, aborted_uploads: 1 });
    let counters = client.read(Route::Owner(owner), move |view| bucket::query::counters(view, owner, bucket)).await;
    assert_eq!(counters.expect("reads"), Counters { objects: 1, versions: 1, uploads: 1, ..Counters::default() });

    let mark = SystemChange::MarkLifecycle { user: UserId::ROOT, bucket, has_changed: false };
    client.commit(Change::System(mark)).await.expect("marks");
    commit(&cluster, OwnerChange::SetLifecycle(SetLifecycle { bucket, lifecycle: LifecycleRecord::default() })).await;
    job.apply_rules((UserId::ROOT, bucket)).await.expect("has nothing to do");
    assert_eq!(marks(&cluster).await, 1);
    let key = "other".to_owned();
    let version = VersionSelector::Latest;
    let delete = DeleteObject { key, version, condition: WriteCondition::None, random: 0 };
    commit(&cluster, OwnerChange::DeleteObjects { bucket, deletes: vec![delete], bypass_governance: false }).await;
    assert_eq!(client.delete_bucket(UserId::ROOT, "b".to_owned()).await.expect("answers"), Outcome::Done);
    job.apply_rules((UserId::ROOT, bucket)).await.expect("forgets it");
    assert_eq!(marks(&cluster).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn lifecycle_rules_are_applied_in_every_key_range() {
    let engine = TestEngine::new();
    let options =
        ClusterOptions { range_entries_max: 0, spread_buckets: SpreadBuckets::Always, ..ClusterOptions::default() };
    let cluster = Cluster::start(options, engine.open().await).await.expect("starts");
    initialize(&cluster).await;
    let client = cluster.metadata();
    client.set_level_for_test(OwnerChange::KEY_RANGES_LEVEL);
    let user = UserId::ROOT;
    let created = client.create_bucket(user, "b".to_owned(), String::new()).await;
    let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
    let home = BucketSpace::for_user(user, bucket);
    let at_home = |change| Change::Owner { owner: home.owner, change };
    for key in ["a", "z"] {
        let written = client.commit(at_home(OwnerChange::put_object(put_object(bucket, key)))).await.unwrap();
        assert!(matches!(written, Outcome::ObjectWritten(_)), "{written:?}");
    }
    let split = client.begin_move(home, Edge::Upper, Goal::Boundary("m".to_owned())).await.unwrap().unwrap();
    client.run_move(home, &split).await.unwrap();
    let rule = LifecycleRule {
        id: "r".to_owned(),
        enabled: true,
        filter: LifecycleFilter::default(),
        expiration: Some(Expiration::Date(0)),
        noncurrent: None,
        upload_days: None,
        transitions: Vec::new(),
    };
    let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
    client.commit(at_home(OwnerChange::SetLifecycle(SetLifecycle { bucket, lifecycle }))).await.unwrap();
    client.commit(Change::System(SystemChange::MarkLifecycle { user, bucket, has_changed: true })).await.unwrap();

    let job = LifecycleJob::new(client.clone());
    let before_merge = client.read(Route::System, marked_ranges).await.unwrap();
    let mut marked = Marked { buckets: before_merge.clone(), ..Marked::default() };
    until("both ranges are empty", async || {
        job.process_marked_buckets(&mut marked).await;
        let read = client.read_ranges(home, |view, owner, range| bucket::query::counters(view, owner, range.id));
        read.await.unwrap().unwrap().ranges.iter().all(|range| range.found.versions == 0)
    })
    .await;

    let merge = client.begin_move(home.sibling(split.target), Edge::Lower, Goal::All).await.unwrap().unwrap();
    client.run_move(home, &merge).await.unwrap();
    job.apply_rules((user, split.target)).await.expect("has nothing to do");
    let after_merge = client.read(Route::System, marked_ranges).await.unwrap();
    assert_eq!(after_merge.len(), 1);
    assert_ne!(after_merge[&(user, bucket)], before_merge[&(user, bucket)], "the home is checked again");
}

#[test]
fn uploads_of_clients_expire_and_those_of_other_regions_do_not() {
    let rule = LifecycleRule {
        id: "r".to_owned(),
        enabled: true,
        filter: LifecycleFilter::default(),
        expiration: None,
        noncurrent: None,
        upload_days: Some(1),
        transitions: Vec::new(),
    };
    let rules = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
    let upload = |tags| UploadRecord {
        upload: UploadId([1; 16]),
        key: "k".to_owned(),
        initiated_ms: 5,
        headers: ObjectHeaders::default(),
        tags,
        checksum: None,
        lock: ObjectLock::NONE,
        initiator: None,
        options: VersionOptions::default(),
        is_encrypted: false,
    };
    let ended = |tags, now_ms| has_expired(&rules, &upload(tags), now_ms);
    assert!(!ended(Pairs::new(), 2 * DAY_MS - 1));
    assert!(ended(Pairs::new(), 2 * DAY_MS));
    assert!(!ended(UploadRecord::arrival_tags(), 2 * DAY_MS));
}
