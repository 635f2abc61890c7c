//! Tests how a cluster takes settings from another region, and which changes raise the revision of its own users.

use sha2::{Digest, Sha256};

use crate::account::{PasswordHash, SetPassword};
use crate::bucket::{self, BucketSetting, Versioning};
use crate::id::{BucketId, UserId};
use crate::key::{Key, parse};
use crate::lifecycle::{self, LifecycleRecord, LifecycleRule};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::region::mirror_test::initialized;
use crate::region::{MirrorBucket, MirroredSettings, query};
use crate::system_change::SystemChange;
use crate::test_group::{TestGroup, owner};
use crate::testing::access_key;
use onggi_types::format::Level;

#[test]
fn the_settings_of_a_bucket_follow_when_they_change_at_home() {
    let mut group = initialized();
    let bucket = BucketId(1);
    let tags = |value: &str| vec![("stage".to_owned(), value.to_owned())];
    let rule = LifecycleRule {
        id: String::new(),
        enabled: true,
        filter: Default::default(),
        expiration: None,
        noncurrent: None,
        upload_days: Some(1),
        transitions: Vec::new(),
    };
    let told = |value: &str| {
        let digest = Sha256::digest(value).into();
        let rules = if value == "one" { vec![rule.clone()] } else { Vec::new() };
        let lifecycle = LifecycleRecord { rules, ..LifecycleRecord::default() };
        let settings =
            MirroredSettings { tags: tags(value), policy: value.to_owned(), lifecycle, ..MirroredSettings::default() };
        OwnerChange::MirrorBucket { mirror: MirrorBucket { bucket, settings, digest }, policy_level: Level::FIRST }
    };
    let create = || OwnerChange::create_bucket("photos".to_owned(), String::new());
    let existing = |group: &TestGroup| {
        let record = bucket::query::bucket_by_id(&group.records, owner(), bucket).unwrap().unwrap();
        (record.versioning, record.tags)
    };
    group.commit(create());
    assert_eq!(group.commit(told("one")), Outcome::Done);
    assert_eq!(existing(&group), (Versioning::Enabled, tags("one")));
    let has_rules = |group: &TestGroup| lifecycle::query::lifecycle(&group.records, owner(), bucket).unwrap().is_some();
    assert!(has_rules(&group));
    group.commit(OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Tags(tags("here")) });
    // A new leader sends the settings again, because it does not know what was sent before.
    group.commit(told("one"));
    assert_eq!(existing(&group).1, tags("here"));
    group.commit(told("two"));
    assert_eq!(existing(&group).1, tags("two"));
    assert!(!has_rules(&group), "the bucket has none at home");
    assert_eq!(bucket::query::bucket_policy(&group.records, owner(), bucket).unwrap().unwrap().document, "two");
    assert_eq!(group.commit(OwnerChange::DeleteBucket { bucket }), Outcome::Done);
    let is_left = |key: &[u8]| matches!(parse(key).unwrap(), Key::Bucket(..));
    assert!(!group.records.iter().any(|(key, _)| is_left(key)), "rows of the bucket are left");
    assert_eq!(group.commit(told("one")), Outcome::Refused(Refusal::NoSuchBucket));
}

#[test]
fn a_change_of_users_raises_the_revision_and_nothing_else_does() {
    let mut group = initialized();
    let mut raised_by = |change: SystemChange| {
        let before = query::accounts_revision(&group.records).unwrap();
        assert!(!matches!(group.commit_system(change.clone()), Outcome::Refused(_)), "{change:?}");
        query::accounts_revision(&group.records).unwrap() - before
    };
    let user = UserId(2);
    let key = access_key("K", user);
    let access_key = key.access_key.clone();
    let phc = "x".to_owned();
    let password = SetPassword { user, hash: PasswordHash { phc }, ends_app_passwords: false, expected: None };
    for change in [
        SystemChange::CreateUser { name: "ann".to_owned(), admin: false, quota_bytes: None },
        SystemChange::UpdateUser { user, enabled: Some(false), quota_bytes: None },
        SystemChange::CreateAccessKey { key },
        SystemChange::UpdateAccessKey { access_key: access_key.clone(), enabled: false },
        SystemChange::DeleteAccessKey { access_key },
        SystemChange::SetPassword(password),
        SystemChange::DeleteUser { user },
    ] {
        assert_eq!(raised_by(change.clone()), 1, "{change:?}");
    }
    let reserve = SystemChange::ReserveBucketName {
        name: "photos".to_owned(),
        owner: UserId::ROOT,
        location: String::new(),
        object_lock: false,
        spreads: false,
        settings: None,
    };
    assert_eq!(raised_by(reserve), 0);
}
