//! Tests of what lifecycle rules expire in `apply`, for each versioning state and with random histories.

use std::collections::BTreeSet;

use expect_test::{Expect, expect};
use onggi_types::format::Level;
use proptest::prelude::*;

use crate::bucket::exclusions::VersioningExclusions;
use crate::bucket::{BucketSetting, Versioning};
use crate::id::{BucketId, UserId, VersionId};
use crate::key::BucketSpace;
use crate::lifecycle::minio::MinioExpiration;
use crate::lifecycle::{
    DAY_MS, Expiration, ExpireVersions, LifecycleFilter, LifecycleRecord, LifecycleRule, NoncurrentExpiration,
    SetLifecycle, query,
};
use crate::object::alias::VersionAlias;
use crate::object::command::{DeleteObject, VersionSelector, WriteCondition};
use crate::object::import::{Origin, OriginId};
use crate::object::query::{ListVersions, ListedVersion};
use crate::object::{self, VersionKind};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::system_change::SystemChange;
use crate::test_group::{TestGroup, owner};
use crate::testing::put_object;

const BUCKET: BucketId = BucketId(1);

struct Bucket(TestGroup);

impl Bucket {
    fn new(versioning: Versioning) -> Self {
        let mut group = TestGroup::new();
        group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
        let mut bucket = Self(group);
        bucket.set_versioning(versioning);
        bucket
    }

    fn set_versioning(&mut self, versioning: Versioning) {
        self.0.commit(OwnerChange::SetBucketSetting { bucket: BUCKET, setting: BucketSetting::Versioning(versioning) });
    }

    fn put(&mut self, key: &str) {
        self.0.commit(OwnerChange::put_object(put_object(BUCKET, key)));
    }

    fn delete(&mut self, key: &str, version: VersionSelector) {
        let delete = DeleteObject { key: key.to_owned(), version, condition: WriteCondition::None, random: 0 };
        self.0.commit(OwnerChange::DeleteObjects { bucket: BUCKET, deletes: vec![delete], bypass_governance: false });
    }

    fn set_rules(&mut self, rules: Vec<LifecycleRule>) {
        let lifecycle = LifecycleRecord { rules, ..LifecycleRecord::default() };
        let outcome = self.0.commit(OwnerChange::SetLifecycle(SetLifecycle { bucket: BUCKET, lifecycle }));
        assert_eq!(outcome, Outcome::Done);
    }

    fn wait(&mut self, days: u64) {
        self.0.time_ms += days * DAY_MS;
    }

    fn versions(&self) -> Vec<ListedVersion> {
        let all = ListVersions { limit: usize::MAX, ..ListVersions::default() };
        object::query::list_versions(&self.0.records, owner(), BUCKET, &all).unwrap().versions
    }

    /// Returns the expired versions, read page by page like the lifecycle job does.
    fn expired(&self, page: usize) -> Vec<(String, VersionId)> {
        let space = BucketSpace::new(owner(), BUCKET);
        let mut expired = Vec::new();
        let mut list = ListVersions { limit: page, ..ListVersions::default() };
        loop {
            let page = query::expired_versions(&self.0.records, space, &list, self.0.time_ms).unwrap();
            expired.extend(page.versions);
            match page.next {
                Some(next) => list.after = Some(next),
                None => return expired,
            }
        }
    }

    fn expire(&mut self, versions: Vec<(String, VersionId)>) -> Vec<bool> {
        let outcome = self.0.commit(OwnerChange::ExpireVersions(ExpireVersions { bucket: BUCKET, versions }));
        self.0.check(&BTreeSet::new());
        let Outcome::ObjectsDeleted(deleted) = outcome else { panic!("{outcome:?}") };
        deleted.iter().map(Result::is_ok).collect()
    }

    /// Expires versions like the lifecycle job, until nothing is left to do, and returns the remaining ones.
    fn pass(&mut self) -> String {
        loop {
            let expired = self.expired(2);
            if !self.expire(expired).contains(&true) {
                break;
            }
        }
        let line = |listed: &ListedVersion| {
            let what = if listed.record.kind == VersionKind::DeleteMarker { "marker" } else { "object" };
            let null = if listed.record.is_null { " null" } else { "" };
            format!("{} {what}{null}\n", listed.key)
        };
        self.versions().iter().map(line).collect()
    }
}

fn minio(expiration: MinioExpiration) -> Option<Expiration> {
    Some(Expiration::Minio(expiration))
}

#[test]
fn all_versions_expire_with_an_old_latest_version() {
    let mut bucket = Bucket::new(Versioning::Enabled);
    ["deleted", "deleted", "fresh", "old", "old", "old"].into_iter().for_each(|key| bucket.put(key));
    bucket.delete("deleted", VersionSelector::Latest);
    let all = MinioExpiration { days: Some(1), all_versions: Some(true), ..MinioExpiration::default() };
    bucket.set_rules(vec![rule(minio(MinioExpiration { marker_days: Some(5), ..all }), None)]);
    bucket.wait(2);
    bucket.put("fresh");
    assert_eq!(bucket.pass(), "deleted marker\ndeleted object\ndeleted object\nfresh object\nfresh object\n");
    bucket.wait(4);
    assert_eq!(bucket.pass(), "");
}

#[test]
fn a_later_ordinary_rule_that_is_due_saves_the_versions() {
    let all =
        |days| minio(MinioExpiration { days: Some(days), all_versions: Some(true), ..MinioExpiration::default() });
    let ordinary = Some(Expiration::Days(3));
    let hidden = "k marker\nk object\nk object\n";
    for (expirations, expected) in
        [([all(3), ordinary], hidden), ([all(1), ordinary], hidden), ([ordinary, all(3)], "")]
    {
        let mut bucket = Bucket::new(Versioning::Enabled);
        (0..2).for_each(|_| bucket.put("k"));
        bucket.set_rules(expirations.map(|expiration| rule(expiration, None)).into());
        bucket.wait(5);
        assert_eq!(bucket.pass(), expected, "{expirations:?}");
    }
}

#[test]
fn only_the_first_limit_of_versions_applies_and_needs_no_days() {
    let mut bucket = Bucket::new(Versioning::Enabled);
    (0..5).for_each(|_| bucket.put("k"));
    let keep = |kept| rule(minio(MinioExpiration::default()), Some(NoncurrentExpiration { days: 0, kept: Some(kept) }));
    bucket.set_rules(vec![keep(2), keep(1)]);
    bucket.0.time_ms += 1000;
    assert_eq!(bucket.pass(), "k object\n".repeat(3));
}

#[test]
fn an_excluded_key_gets_no_versions_and_keeps_its_earlier_ones() {
    let mut bucket = Bucket::new(Versioning::Enabled);
    bucket.0.level = Level::NEWEST;
    bucket.put("a/tmp/k");
    let exclusions = VersioningExclusions { prefixes: vec!["*/tmp/".to_owned()], folders: true };
    let setting = BucketSetting::VersioningExcept { versioning: Versioning::Enabled, exclusions };
    assert_eq!(bucket.0.commit(OwnerChange::SetBucketSetting { bucket: BUCKET, setting }), Outcome::Done);
    let keys = ["a/tmp/k", "f/", "k"];
    keys.repeat(2).into_iter().for_each(|key| bucket.put(key));
    assert_eq!(bucket.pass(), "a/tmp/k object null\na/tmp/k object\nf/ object null\nk object\nk object\n");
    keys.into_iter().for_each(|key| bucket.delete(key, VersionSelector::Latest));
    assert_eq!(bucket.pass(), "a/tmp/k object\nk marker\nk object\nk object\n");
}

fn rule(expiration: Option<Expiration>, noncurrent: Option<NoncurrentExpiration>) -> LifecycleRule {
    LifecycleRule {
        id: "r".to_owned(),
        enabled: true,
        filter: LifecycleFilter::default(),
        expiration,
        noncurrent,
        upload_days: None,
        transitions: Vec::new(),
    }
}

#[test]
fn a_version_with_an_alias_expires_too() {
    let mut bucket = Bucket::new(Versioning::Enabled);
    bucket.0.level = Level::NEWEST;
    let origin = Origin { version: VersionId::new(1, 1), modified_ms: 1, id: OriginId::Alias(VersionAlias([1; 16])) };
    bucket.0.commit(OwnerChange::ImportMarker { bucket: BUCKET, key: "k".to_owned(), origin });
    bucket.set_rules(vec![rule(Some(Expiration::Days(1)), None)]);
    bucket.wait(3);
    let expired = bucket.expired(2);
    assert_eq!((bucket.expire(expired), bucket.versions().len()), (vec![true], 0));
}

#[test]
fn expiry_deletes_according_to_the_versioning_of_the_bucket() {
    let check = |versioning, expected: Expect| {
        let mut bucket = Bucket::new(Versioning::Never);
        bucket.put("old");
        bucket.set_versioning(versioning);
        bucket.put("twice");
        bucket.put("twice");
        bucket.set_rules(vec![rule(Some(Expiration::Days(1)), None)]);
        let before = bucket.versions();
        bucket.wait(1);
        bucket.pass();
        assert_eq!(bucket.versions(), before, "the day ends at midnight");
        bucket.wait(1);
        bucket.put("young");
        expected.assert_eq(&bucket.pass());
    };
    check(
        Versioning::Never,
        expect![[r#"
            young object null
        "#]],
    );
    check(
        Versioning::Enabled,
        expect![[r#"
        old marker
        old object null
        twice marker
        twice object
        twice object
        young object
    "#]],
    );
    check(
        Versioning::Suspended,
        expect![[r#"
        old marker null
        twice marker null
        young object null
    "#]],
    );
}

#[test]
fn noncurrent_versions_and_expired_delete_markers_are_removed() {
    let mut bucket = Bucket::new(Versioning::Enabled);
    for _ in 0..4 {
        bucket.put("kept");
        bucket.put("deleted");
    }
    bucket.delete("deleted", VersionSelector::Latest);
    let noncurrent = NoncurrentExpiration { days: 3, kept: Some(1) };
    bucket.set_rules(vec![rule(Some(Expiration::DeleteMarkers(true)), Some(noncurrent))]);
    bucket.wait(4);
    expect![[r#"
        deleted marker
        deleted object
        kept object
        kept object
    "#]]
    .assert_eq(&bucket.pass());

    bucket.set_rules(vec![rule(
        Some(Expiration::DeleteMarkers(true)),
        Some(NoncurrentExpiration { days: 3, kept: None }),
    )]);
    expect![[r#"
        kept object
    "#]]
    .assert_eq(&bucket.pass());
}

#[test]
fn a_version_that_was_written_since_the_scan_does_not_expire() {
    let mut bucket = Bucket::new(Versioning::Never);
    bucket.put("k");
    bucket.set_rules(vec![rule(Some(Expiration::Days(1)), None)]);
    bucket.wait(2);
    let proposed = bucket.expired(10);
    assert_eq!(proposed.len(), 1);
    bucket.put("k");
    assert_eq!(bucket.expire(proposed.clone()), [false]);
    assert_eq!(bucket.versions().len(), 1);

    bucket.wait(2);
    let proposed = bucket.expired(10);
    bucket.set_rules(Vec::new());
    assert_eq!(bucket.expire(proposed), [false], "the rules are gone");
}

#[test]
fn a_drive_takes_no_rules_and_a_deleted_bucket_leaves_none() {
    let mut group = TestGroup::new();
    group.commit(OwnerChange::CreateTree { name: "root--drive".to_owned() });
    let lifecycle = LifecycleRecord { rules: vec![rule(None, None)], ..LifecycleRecord::default() };
    let outcome = group.commit(OwnerChange::SetLifecycle(SetLifecycle { bucket: BUCKET, lifecycle }));
    assert_eq!(outcome, Outcome::Refused(Refusal::WrongBucketKind));

    let mut bucket = Bucket::new(Versioning::Never);
    bucket.set_rules(vec![rule(Some(Expiration::Days(1)), None)]);
    assert!(query::lifecycle(&bucket.0.records, owner(), BUCKET).unwrap().is_some());
    assert_eq!(bucket.0.commit(OwnerChange::DeleteBucket { bucket: BUCKET }), Outcome::Done);
    assert_eq!(query::lifecycle(&bucket.0.records, owner(), BUCKET).unwrap(), None);
}

#[test]
fn a_lifecycle_mark_changes_only_with_the_rules() {
    let mut group = TestGroup::new();
    let mut mark = |has_changed| {
        group.commit_system(SystemChange::MarkLifecycle { user: UserId::ROOT, bucket: BUCKET, has_changed });
        query::lifecycle_marks(&group.records).unwrap()
    };
    let first = mark(false);
    assert_eq!((first.len(), mark(false)), (1, first.clone()));
    assert_ne!(mark(true), first);
}

#[derive(Clone, Debug)]
enum Step {
    Put(usize),
    Delete(usize),
    Remove(usize),
    Versioning(bool),
    Wait(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        6 => (0..3usize).prop_map(Step::Put),
        2 => (0..3usize).prop_map(Step::Delete),
        1 => (0..9usize).prop_map(Step::Remove),
        1 => any::<bool>().prop_map(Step::Versioning),
        3 => (0..3u64).prop_map(Step::Wait),
    ];
    prop::collection::vec(step, 1..30)
}

fn rules() -> impl Strategy<Value = LifecycleRule> {
    let expiration = prop_oneof![
        (1..4u32).prop_map(Expiration::Days),
        (0..9u64).prop_map(|day| Expiration::Date(day * DAY_MS)),
        any::<bool>().prop_map(Expiration::DeleteMarkers),
    ];
    let noncurrent = (1..4u32, prop::option::of(1..4u32)).prop_map(|(days, kept)| NoncurrentExpiration { days, kept });
    (prop::option::of(expiration), prop::option::of(noncurrent))
        .prop_map(|(expiration, noncurrent)| rule(expiration, noncurrent))
}

proptest! {
    /// The paged scan finds every version that `apply` expires. At the ends of pages, it may also find some additional
    /// delete markers.
    #[test]
    fn paged_scans_find_the_versions_that_may_expire(steps in steps(), rule in rules(), page in 1usize..6) {
        const KEYS: [&str; 3] = ["a", "a/b", "b"];
        let mut bucket = Bucket::new(Versioning::Enabled);
        for step in steps {
            match step {
                Step::Put(key) => bucket.put(KEYS[key]),
                Step::Delete(key) => bucket.delete(KEYS[key], VersionSelector::Latest),
                Step::Remove(pick) => {
                    if let Some(listed) = bucket.versions().get(pick) {
                        bucket.delete(&listed.key, VersionSelector::Id(listed.record.version));
                    }
                }
                Step::Versioning(on) => {
                    bucket.set_versioning(if on { Versioning::Enabled } else { Versioning::Suspended });
                }
                Step::Wait(days) => bucket.wait(days),
            }
        }
        bucket.set_rules(vec![rule]);
        let found = bucket.expired(page);
        let records = bucket.0.records.clone();
        for ListedVersion { key, record, is_latest } in bucket.versions() {
            let one = vec![(key.clone(), record.version)];
            let is_found = found.contains(&one[0]);
            let goes = bucket.expire(one) == [true];
            // Each version is tested by itself.
            bucket.0.records = records.clone();
            bucket.0.reopen();
            let is_latest_marker = is_latest && record.kind == VersionKind::DeleteMarker;
            prop_assert!(is_found == goes || (is_found && is_latest_marker), "{key} {record:?}: found {is_found}");
        }
    }
}
