//! Tests of which changes cause which events.

use expect_test::expect;

use crate::bucket::{BucketSetting, Versioning};
use crate::id::BucketId;
use crate::key::OwnerSpace;
use crate::lifecycle::{Expiration, ExpireVersions, LifecycleFilter, LifecycleRecord, LifecycleRule, SetLifecycle};
use crate::notification::{
    EventCounts, EventKind, NotificationRecord, NotificationRule, SetNotifications, SettleEvents, query,
};
use crate::object;
use crate::object::VersionOptions;
use crate::object::command::{DeleteObject, PutObject, VersionSelector, WriteCondition};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::test_group::{TestGroup, owner};
use crate::testing::put_object;

const BUCKET: BucketId = BucketId(1);

fn rule(target: &str, events: &[&str]) -> NotificationRule {
    NotificationRule {
        id: format!("for {target}"),
        arn: format!("arn:minio:sqs::{target}:webhook"),
        events: events.iter().map(ToString::to_string).collect(),
        prefix: Some("in/".to_owned()),
        suffix: None,
    }
}

/// Returns a group with a bucket that sends events of writes to the target `a`, and of deletes to `b`.
fn notified_group() -> TestGroup {
    let mut group = TestGroup::new();
    group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
    let rules =
        vec![rule("a", &["s3:ObjectCreated:*"]), rule("b", &["s3:ObjectRemoved:*", "s3:LifecycleExpiration:*"])];
    set(&mut group, rules);
    group
}

fn set(group: &mut TestGroup, rules: Vec<NotificationRule>) {
    let notifications = NotificationRecord { rules };
    let set = OwnerChange::SetNotifications(SetNotifications { bucket: BUCKET, notifications });
    assert_eq!(group.commit(set), Outcome::Done);
}

fn put(group: &mut TestGroup, key: &str) {
    group.commit(OwnerChange::put_object(put_object(BUCKET, key)));
}

fn delete(group: &mut TestGroup, key: &str, version: VersionSelector) {
    let delete = DeleteObject { key: key.to_owned(), version, condition: WriteCondition::None, random: 1 };
    group.commit(OwnerChange::DeleteObjects { bucket: BUCKET, deletes: vec![delete], bypass_governance: false });
}

fn enable_versioning(group: &mut TestGroup) {
    group.commit(OwnerChange::SetBucketSetting {
        bucket: BUCKET,
        setting: BucketSetting::Versioning(Versioning::Enabled),
    });
}

/// Returns the waiting events of both targets, and checks their counts.
fn waiting(group: &TestGroup) -> String {
    let mut text = String::new();
    for (target, counts) in query::event_counts(&group.records, owner()).unwrap() {
        let events = query::events(&group.records, owner(), &target, usize::MAX).unwrap();
        assert_eq!(events.len() as u64, counts.waiting);
        assert!(events.windows(2).all(|pair| pair[0].0 < pair[1].0));
        for (_, event) in events {
            let version = if event.version.is_some() { " of a version" } else { "" };
            let bytes = event.bytes.map_or(String::new(), |bytes| format!(", {bytes} bytes"));
            text += &format!("{target}: {} {}{version}{bytes}\n", event.kind.name(), event.key);
        }
    }
    text
}

#[test]
fn each_change_queues_its_event() {
    let mut group = notified_group();
    put(&mut group, "in/1");
    put(&mut group, "elsewhere");
    group.commit(OwnerChange::PutObject {
        options: VersionOptions::default(),
        event: EventKind::Post,
        put: put_object(BUCKET, "in/form"),
    });
    let refused = PutObject { condition: WriteCondition::MustNotExist, ..put_object(BUCKET, "in/1") };
    assert!(matches!(group.commit(OwnerChange::put_object(refused)), Outcome::Refused(Refusal::PreconditionFailed)));
    delete(&mut group, "in/1", VersionSelector::Latest);
    delete(&mut group, "in/1", VersionSelector::Latest);
    let rename = OwnerChange::RenameObject {
        token: None,
        bucket: BUCKET,
        source: "in/form".to_owned(),
        target: "in/2".to_owned(),
        source_condition: WriteCondition::None,
        target_condition: WriteCondition::None,
        random: 1,
    };
    group.commit(rename);
    enable_versioning(&mut group);
    put(&mut group, "in/2");
    delete(&mut group, "in/2", VersionSelector::Latest);
    delete(&mut group, "in/2", VersionSelector::Null);
    expect![[r#"
        a: s3:ObjectCreated:Put in/1, 0 bytes
        a: s3:ObjectCreated:Post in/form, 0 bytes
        a: s3:ObjectCreated:Copy in/2, 0 bytes
        a: s3:ObjectCreated:Put in/2 of a version, 0 bytes
        b: s3:ObjectRemoved:Delete in/1
        b: s3:ObjectRemoved:Delete in/form
        b: s3:ObjectRemoved:DeleteMarkerCreated in/2 of a version
        b: s3:ObjectRemoved:Delete in/2, 0 bytes
    "#]]
    .assert_eq(&waiting(&group));

    set(&mut group, Vec::new());
    let before = waiting(&group);
    put(&mut group, "in/3");
    assert_eq!(waiting(&group), before);
}

#[test]
fn an_expiry_queues_a_lifecycle_event() {
    let mut group = notified_group();
    put(&mut group, "in/1");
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
    group.commit(OwnerChange::SetLifecycle(SetLifecycle { bucket: BUCKET, lifecycle }));
    let expire = |group: &mut TestGroup| {
        let found =
            object::query::version(&group.records, owner(), BUCKET, "in/1", VersionSelector::Latest).unwrap().unwrap();
        let versions = vec![("in/1".to_owned(), found.0.version)];
        group.commit(OwnerChange::ExpireVersions(ExpireVersions { bucket: BUCKET, versions }));
    };
    expire(&mut group);
    enable_versioning(&mut group);
    put(&mut group, "in/1");
    expire(&mut group);
    expect![[r#"
        a: s3:ObjectCreated:Put in/1, 0 bytes
        a: s3:ObjectCreated:Put in/1 of a version, 0 bytes
        b: s3:LifecycleExpiration:Delete in/1
        b: s3:LifecycleExpiration:DeleteMarkerCreated in/1 of a version
    "#]]
    .assert_eq(&waiting(&group));
}

#[test]
fn events_outlive_their_bucket_and_are_removed_once() {
    let mut group = notified_group();
    put(&mut group, "in/1");
    delete(&mut group, "in/1", VersionSelector::Latest);
    assert_eq!(group.commit(OwnerChange::DeleteBucket { bucket: BUCKET }), Outcome::Done);
    let clocks: Vec<u64> =
        query::events(&group.records, owner(), "a", 9).unwrap().into_iter().map(|(clock, _)| clock).collect();
    for _ in 0..2 {
        let settle = SettleEvents { target: "a".to_owned(), clocks: clocks.clone(), problem: String::new() };
        group.commit(OwnerChange::SettleEvents(settle));
        let left = query::event_counts(&group.records, owner()).unwrap();
        assert_eq!(left, [("b".to_owned(), EventCounts { waiting: 1, ..EventCounts::default() })]);
    }
}

#[test]
fn too_many_events_are_counted_and_not_kept() {
    let mut group = notified_group();
    let full = EventCounts { waiting: 99_999, ..EventCounts::default() };
    let place = OwnerSpace(owner()).event_counts("a");
    group.records.put(place, onggi_types::format::Record::to_bytes(&full));
    for key in ["in/1", "in/2", "in/3"] {
        put(&mut group, key);
    }
    let counts = query::event_counts(&group.records, owner()).unwrap().remove(0).1;
    assert_eq!((counts.waiting, counts.dropped), (100_000, 2));
    assert_eq!(query::events(&group.records, owner(), "a", 9).unwrap().len(), 1);
}

#[test]
fn the_queue_of_a_broker_is_longer_and_also_bounded() {
    let long_key = format!("in/{}", "k".repeat(1000));
    for (waiting, key, kept) in
        [(40_000_000, "in/1", 2), (49_999_999, "in/1", 1), (1_000_000, &long_key, 2), (40_000_000, &long_key, 0)]
    {
        let mut group = notified_group();
        set(
            &mut group,
            vec![NotificationRule { arn: "arn:minio:sqs::a:nats".to_owned(), ..rule("a", &["s3:ObjectCreated:*"]) }],
        );
        let before = EventCounts { waiting, ..EventCounts::default() };
        group.records.put(OwnerSpace(owner()).event_counts("a:nats"), onggi_types::format::Record::to_bytes(&before));
        put(&mut group, key);
        put(&mut group, key);
        let counts = query::event_counts(&group.records, owner()).unwrap().remove(0).1;
        assert_eq!((counts.waiting, counts.dropped), (waiting + kept, 2 - kept));
    }
}

#[test]
fn a_tree_has_no_rules() {
    let mut group = TestGroup::new();
    group.commit(OwnerChange::CreateTree { name: "d".to_owned() });
    let set = SetNotifications { bucket: BUCKET, notifications: NotificationRecord::default() };
    assert_eq!(group.commit(OwnerChange::SetNotifications(set)), Outcome::Refused(Refusal::WrongBucketKind));
}
