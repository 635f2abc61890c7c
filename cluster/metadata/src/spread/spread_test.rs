use bytes::Bytes;
use onggi_types::format::{Level, Record};

use super::{KEYS_MAX, SpreadKeysRecord, buckets, is_user_key, is_within_user, keys_in, keys_of, window};
use crate::apply::{Applier, Write};
use crate::backup::{RestoreOwner, StoredRow};
use crate::bucket::quota::TotalRecord;
use crate::bucket::{Counters, OwnerRecord, query, quota};
use crate::command::{Change, GroupChange, Split};
use crate::id::{BlobId, BucketId, GroupId, OwnerKey, UserId};
use crate::key::{OwnerSpace, SystemSpace};
use crate::membership::RangeRecord;
use crate::membership::partition_map::PartitionMap;
use crate::notification::{self, EventCounts, NotificationRecord, NotificationRule, SetNotifications, SettleEvents};
use crate::object::command::{CopyObject, NewContent, PutObject, WriteCondition};
use crate::object::lock::ObjectLock;
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::system_change::SystemChange;
use crate::test_group::{GROUP, TestGroup, owner, voters};
use crate::testing::{initialization, put_object};
use crate::usage::{self, DAY_MS, History};
use crate::view::record;

const ROOT: UserId = UserId::ROOT;
const PLAIN: BucketId = BucketId(1);
const OVER: Outcome = Outcome::Refused(Refusal::QuotaExceeded);

fn system() -> TestGroup {
    let mut group = TestGroup::new();
    group.level = Level(3);
    group.commit_system(initialization());
    group
}

/// Reserves the name of a spread bucket, and returns the id that it gets.
fn reserve(group: &mut TestGroup, owner: UserId, name: &str) -> Option<BucketId> {
    let location = String::new();
    let object_lock = false;
    group.commit_system(SystemChange::ReserveBucketName {
        name: name.to_owned(),
        owner,
        location,
        object_lock,
        spreads: true,
        settings: None,
    });
    query::bucket_name(&group.records, name).unwrap().unwrap().spread
}

fn commit_in(group: &mut TestGroup, bucket: BucketId, change: OwnerChange) -> Outcome {
    let command = group.command(Change::Owner { owner: ROOT.key_of(bucket), change });
    group.apply(&[command]).remove(0)
}

/// Returns a group in which root has the bucket `PLAIN` and three spread buckets.
fn with_buckets() -> (TestGroup, [BucketId; 3]) {
    let mut group = system();
    let spread = [1, 2, 3].map(BucketId::spread);
    group.commit(OwnerChange::create_bucket("plain".to_owned(), String::new()));
    for (bucket, name) in spread.into_iter().zip(["a", "b", "c"]) {
        let name = name.to_owned();
        let location = String::new();
        let create =
            OwnerChange::CreateBucket { spread: Some(bucket), name, location, object_lock: false, settings: None };
        assert_eq!(commit_in(&mut group, bucket, create.clone()), Outcome::BucketCreated { bucket });
        assert_eq!(commit_in(&mut group, bucket, create), Outcome::BucketCreated { bucket }, "again");
    }
    (group, spread)
}

/// Replaces the only object of a bucket.
fn put_change(group: &TestGroup, bucket: BucketId, bytes: usize, quota_bytes: Option<u64>) -> OwnerChange {
    let content = NewContent::inline(BlobId::new(ROOT.key_of(bucket), group.time_ms, 1), Bytes::from(vec![0; bytes]));
    OwnerChange::put_object(PutObject { content, quota_bytes, ..put_object(bucket, "key") })
}

fn put(group: &mut TestGroup, bucket: BucketId, bytes: usize, quota_bytes: Option<u64>) -> Outcome {
    let change = put_change(group, bucket, bytes, quota_bytes);
    commit_in(group, bucket, change)
}

fn drop_and_clear(group: &mut TestGroup, bucket: BucketId) {
    assert_eq!(commit_in(group, bucket, OwnerChange::DropBucket { bucket }), Outcome::Done);
    let clear = crate::bucket::ClearBucket { bucket, from: Bytes::new(), limit: 10 };
    assert_eq!(commit_in(group, bucket, OwnerChange::ClearBucket(clear)), Outcome::BucketCleared { next: None });
}

/// Returns the total of bytes that is stored under the owner key of a bucket.
fn total(group: &TestGroup, bucket: BucketId) -> Option<u64> {
    let total: Option<TotalRecord> = record(&group.records, &OwnerSpace(ROOT.key_of(bucket)).total()).unwrap();
    total.map(|total| total.bytes)
}

fn is_written(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::ObjectWritten(_))
}

#[test]
fn a_key_is_assigned_once_and_never_to_a_drive() {
    let mut group = system();
    let first = BucketId::spread(1);
    assert_eq!(reserve(&mut group, ROOT, "b"), Some(first));
    assert_eq!(reserve(&mut group, ROOT, "b"), Some(first), "the creation goes on");
    assert_eq!(reserve(&mut group, ROOT, "root--drive"), None);
    assert_eq!(buckets(&group.records, ROOT, "", None).unwrap(), [], "it is not confirmed");

    let reservation = query::bucket_name(&group.records, "b").unwrap().unwrap().reservation;
    group.commit_system(SystemChange::ConfirmBucketName { name: "b".to_owned(), reservation });
    let listed = |prefix: &str, after: Option<&str>| buckets(&group.records, ROOT, prefix, after).unwrap().len();
    assert_eq!([listed("b", Some("a")), listed("c", None), listed("", Some("b"))], [1, 0, 0]);
    let key_for = |user: UserId| query::key_of_name(&group.records, user, "b").unwrap();
    assert_eq!((key_for(ROOT), key_for(UserId(2))), (OwnerKey(owner().0 + 1), UserId(2).owner_key()));

    group.commit_system(SystemChange::ReleaseBucketName { name: "b".to_owned(), reservation });
    assert_eq!(reserve(&mut group, ROOT, "b"), Some(BucketId::spread(2)));
    assert_eq!(keys_of(&group.records, ROOT).unwrap(), RangeRecord { first: owner(), last: OwnerKey(owner().0 + 2) });
    assert_eq!(first.user(ROOT.key_of(first)), ROOT);
    assert!(is_within_user(ROOT.key_of(first)) && !is_within_user(owner()));
}

#[test]
fn the_keys_of_a_user_end_before_another_user_a_partition_and_the_limit() {
    // The owner key that follows this user's key belongs to user 394,333,442,680.
    let mut group = system();
    let close = UserId(19_804_568);
    assert!(is_user_key(OwnerKey(close.owner_key().0 + 1)));
    group.records.put(SystemSpace.user(close), Bytes::new());
    assert_eq!(reserve(&mut group, close, "close"), None);

    let map = PartitionMap::even(1).split(GROUP, ROOT.key_of(BucketId::spread(2)), GroupId(2)).unwrap();
    group.commit_system(SystemChange::SetPartitionMap { map });
    assert_eq!(["a", "b"].map(|name| reserve(&mut group, ROOT, name)), [Some(BucketId::spread(1)), None]);

    group.records.put(SystemSpace.spread_keys(ROOT), SpreadKeysRecord { count: KEYS_MAX }.to_bytes());
    assert_eq!(reserve(&mut group, ROOT, "c"), None);
}

#[test]
fn the_quota_is_exact_over_all_keys_in_a_group() {
    let (mut group, [a, b, c]) = with_buckets();
    let quota = Some(100);
    assert!(is_written(&put(&mut group, PLAIN, 30, None)) && is_written(&put(&mut group, a, 30, None)));
    assert_eq!(put(&mut group, b, 41, quota), OVER, "what was written without a quota counts");
    assert!(is_written(&put(&mut group, b, 40, quota)));
    assert_eq!([put(&mut group, c, 1, quota), put(&mut group, PLAIN, 31, quota)], [OVER; 2]);
    assert_eq!(commit_in(&mut group, a, OwnerChange::DropBucket { bucket: a }), Outcome::Done);
    assert_eq!(put(&mut group, c, 31, quota), OVER);
    assert!(is_written(&put(&mut group, c, 30, quota)));
}

#[test]
fn after_a_split_each_group_counts_its_own_keys() {
    let (mut group, [a, b, c]) = with_buckets();
    for (bucket, bytes) in [(a, 10), (b, 20), (c, 40)] {
        assert!(is_written(&put(&mut group, bucket, bytes, Some(70))));
    }
    let child = GroupId(2);
    let boundary = ROOT.key_of(b);
    let range = RangeRecord { first: OwnerKey(0), last: OwnerKey(u64::MAX) };
    let change = GroupChange::Split(Split { child, range, boundary });
    let split = group.command(Change::Group { group: GROUP, change });
    assert_eq!(group.apply(&[split]), [Outcome::Done]);

    let parts = PartitionMap::even(1).split(GROUP, boundary, child).unwrap().parts(window(owner()));
    let shares = |group: &TestGroup| -> Vec<u64> {
        parts.iter().map(|part| quota::bytes_in(&group.records, owner(), *part).unwrap()).collect()
    };
    assert_eq!(shares(&group), [10, 60]);
    assert_eq!([total(&group, PLAIN), total(&group, b)], [Some(10), Some(60)], "neither group has to count again");
    assert_eq!(put(&mut group, PLAIN, 6, Some(15)), OVER);
    assert!(is_written(&put(&mut group, PLAIN, 5, Some(15))));

    let mut applier = Applier::open(&group.records, child).unwrap();
    for (bytes, fits) in [(26, false), (25, true)] {
        let change = put_change(&group, b, bytes, Some(65));
        let command = group.command(Change::Owner { owner: boundary, change });
        let applied = applier.apply(&group.records, &voters(), Level(3), &command).unwrap();
        assert_eq!(is_written(&applied.outcome), fits, "{bytes}");
        for write in applied.writes {
            if let Write::Put { key, value } = write {
                group.records.put(key, value);
            }
        }
    }
    assert_eq!(shares(&group), [15, 65]);
}

#[test]
fn many_keys_are_counted_once_and_again_after_a_restore() {
    let (mut group, [a, b, _]) = with_buckets();
    put(&mut group, a, 5, None);
    assert_eq!(total(&group, PLAIN), None);
    let bucket = BucketId::spread(100);
    let name = "d".to_owned();
    let location = String::new();
    commit_in(
        &mut group,
        bucket,
        OwnerChange::CreateBucket { spread: Some(bucket), name, location, object_lock: false, settings: None },
    );
    assert_eq!(total(&group, PLAIN), Some(5));
    drop_and_clear(&mut group, a);
    assert_eq!(total(&group, PLAIN), Some(0));

    let restored =
        OwnerRecord { last_bucket: a.0, totals: Counters { bytes: 90, ..Counters::default() }, changed_day: None };
    let row = StoredRow { key: OwnerSpace(ROOT.key_of(a)).owner().into(), value: restored.to_bytes() };
    let restore = RestoreOwner::RestoreRows { rows: vec![row], payloads: Vec::new(), clock: 0 };
    assert_eq!(commit_in(&mut group, a, OwnerChange::Restore(restore)), Outcome::Done);
    assert_eq!(put(&mut group, b, 11, Some(100)), OVER);
}

#[test]
fn no_object_references_the_bytes_of_another_key() {
    let (mut group, [a, b, _]) = with_buckets();
    let Outcome::ObjectWritten(written) = put(&mut group, a, 5, None) else { panic!("not written") };
    let copy_to = |bucket| {
        OwnerChange::copy_object(CopyObject {
            source_bucket: a,
            source_key: "key".to_owned(),
            source_version: written.version,
            bucket,
            key: "copy".to_owned(),
            condition: WriteCondition::None,
            headers: None,
            tags: None,
            checksum: None,
            lock: ObjectLock::NONE,
            random: 1,
            quota_bytes: None,
        })
    };
    assert_eq!(commit_in(&mut group, b, copy_to(b)), Outcome::Refused(Refusal::CopySourceGone));
    assert_eq!(commit_in(&mut group, a, copy_to(b)), Outcome::Refused(Refusal::NoSuchBucket));
    assert!(is_written(&commit_in(&mut group, a, copy_to(a))));

    let content = NewContent::inline(BlobId::new(ROOT.key_of(a), 1, 2), Bytes::from_static(b"a"));
    let misdirected = OwnerChange::put_object(PutObject { content, ..put_object(b, "key") });
    assert_eq!(commit_in(&mut group, b, misdirected), Outcome::Refused(Refusal::NoSuchBucket));
}

#[test]
fn deleted_buckets_leave_their_usage_under_one_key() {
    let (mut group, [a, b, c]) = with_buckets();
    let keys = |group: &TestGroup| keys_in(&group.records, window(owner())).unwrap();
    group.time_ms = 10 * DAY_MS;
    put(&mut group, a, 7, None);
    group.time_ms = 11 * DAY_MS;
    put(&mut group, b, 100, None);
    group.time_ms = 12 * DAY_MS;
    put(&mut group, c, 1000, None);
    drop_and_clear(&mut group, a);
    drop_and_clear(&mut group, b);
    assert_eq!(keys(&group), [PLAIN, c].map(|bucket| ROOT.key_of(bucket)));

    let history = |group: &TestGroup| {
        let of_key = |key| usage::history(&group.records, key, group.time_ms, usage::DAYS).unwrap();
        History::sum(keys(group).into_iter().map(of_key).collect())
    };
    let buckets = vec![("c".to_owned(), vec![0, 0, 0, 1000]), ("plain".to_owned(), vec![0; 4])];
    assert_eq!(history(&group), History { first_day: 9, bytes: vec![0, 7, 107, 1000], buckets });

    drop_and_clear(&mut group, PLAIN);
    for bucket in [PLAIN, c] {
        commit_in(&mut group, bucket, OwnerChange::ForgetUsage);
    }
    assert_eq!(history(&group).bytes, [0, 1000], "a key with a bucket keeps its history");
}

#[test]
fn the_events_of_deleted_buckets_wait_under_one_key_and_share_its_limit() {
    let (mut group, buckets) = with_buckets();
    let nearly_full = EventCounts { waiting: 99_998, ..EventCounts::default() };
    group.records.put(OwnerSpace(owner()).event_counts("t"), nearly_full.to_bytes());
    for bucket in buckets {
        let arn = "arn:minio:sqs::t:webhook".to_owned();
        let events = vec!["s3:ObjectCreated:*".to_owned()];
        let rules = vec![NotificationRule { id: String::new(), arn, events, prefix: None, suffix: None }];
        let set = SetNotifications { bucket, notifications: NotificationRecord { rules } };
        commit_in(&mut group, bucket, OwnerChange::SetNotifications(set));
        put(&mut group, bucket, 1, None);
        drop_and_clear(&mut group, bucket);
        let late = SettleEvents { target: "t".to_owned(), clocks: Vec::new(), problem: "it is away".to_owned() };
        commit_in(&mut group, bucket, OwnerChange::SettleEvents(late));
    }
    assert_eq!(keys_in(&group.records, window(owner())).unwrap(), [owner()]);
    let events = notification::query::events(&group.records, owner(), "t", 9).unwrap();
    assert_eq!(events.into_iter().map(|(_, event)| event.bucket).collect::<Vec<_>>(), ["a", "b"]);
    let (_, counts) = notification::query::event_counts(&group.records, owner()).unwrap().remove(0);
    assert_eq!((counts.waiting, counts.dropped), (100_000, 1));
}

#[test]
fn the_events_of_a_deleted_bucket_go_to_the_end_of_a_brokers_queue_unless_they_are_many() {
    let (mut group, [few, many, _]) = with_buckets();
    let events = |group: &TestGroup, owner| notification::query::events(&group.records, owner, "t:nats", 9).unwrap();
    for bucket in [few, many] {
        let arn = "arn:minio:sqs::t:nats".to_owned();
        let events = vec!["s3:ObjectCreated:*".to_owned()];
        let rules = vec![NotificationRule { id: String::new(), arn, events, prefix: None, suffix: None }];
        let set = SetNotifications { bucket, notifications: NotificationRecord { rules } };
        commit_in(&mut group, bucket, OwnerChange::SetNotifications(set));
        put(&mut group, bucket, 1, None);
    }
    let kept_key = ROOT.key_of(many);
    let counts = EventCounts { waiting: 100_001, ..EventCounts::default() };
    group.records.put(OwnerSpace(kept_key).event_counts("t:nats"), counts.to_bytes());
    drop_and_clear(&mut group, few);
    drop_and_clear(&mut group, many);
    assert!(keys_in(&group.records, window(owner())).unwrap().contains(&kept_key));
    assert!(events(&group, owner())[0].0 > events(&group, kept_key)[0].0);
}
