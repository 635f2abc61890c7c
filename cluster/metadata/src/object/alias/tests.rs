use std::collections::BTreeSet;

use onggi_types::format::Level;

use super::VersionAlias;
use crate::bucket::{BucketSetting, Versioning};
use crate::id::{BucketId, VersionId};
use crate::notification::{self, EventKind, NotificationRecord, NotificationRule, SetNotifications};
use crate::object::command::{DeleteObject, VersionSelector, WriteCondition};
use crate::object::import::{Origin, OriginId};
use crate::object::{VersionOptions, query};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::replication::{PutReplica, Replica, ReplicaContent};
use crate::test_group::{TestGroup, owner};
use crate::testing::put_object;

const BUCKET: BucketId = BucketId(1);

fn versioned() -> TestGroup {
    let mut group = TestGroup::new();
    group.level = Level::NEWEST;
    group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
    let setting = BucketSetting::Versioning(Versioning::Enabled);
    group.commit(OwnerChange::SetBucketSetting { bucket: BUCKET, setting });
    group
}

fn alias(number: u8) -> VersionAlias {
    VersionAlias([number; 16])
}

fn origin(clock: u64, number: u8) -> Origin {
    Origin { version: VersionId::new(clock, 0), modified_ms: 1, id: OriginId::Alias(alias(number)) }
}

fn import(group: &mut TestGroup, origin: Origin) -> Outcome {
    let options = VersionOptions { origin: Some(origin), ..VersionOptions::default() };
    group.commit(OwnerChange::PutObject { options, event: EventKind::Put, put: put_object(BUCKET, "k") })
}

fn delete(group: &mut TestGroup, version: VersionSelector) {
    let delete = DeleteObject { key: "k".to_owned(), version, condition: WriteCondition::None, random: 0 };
    group.commit(OwnerChange::DeleteObjects { bucket: BUCKET, deletes: vec![delete], bypass_governance: false });
}

/// Returns the clock of the version, and whether it is the latest. Checks all rows first.
fn find(group: &TestGroup, key: &str, number: u8) -> Option<(u64, bool)> {
    group.check(&BTreeSet::new());
    let found = query::version(&group.records, owner(), BUCKET, key, VersionSelector::Alias(alias(number)));
    found.unwrap().map(|(record, is_latest)| (record.version.clock(), is_latest))
}

#[test]
fn an_alias_has_one_spelling() {
    let text = "0f1e2d3c-4b5a-4978-8796-a5b4c3d2e1f0";
    assert_eq!(VersionAlias::parse(text).unwrap().to_string(), text);
    for other in [text.to_uppercase(), text.replace('-', ""), text.replace("c-4", "-c4"), format!("{{{text}}}")] {
        assert_eq!(VersionAlias::parse(&other), None, "{other}");
    }
}

#[test]
fn an_alias_is_imported_once_and_deleted_with_its_version() {
    let mut group = versioned();
    import(&mut group, origin(2, 1));
    import(&mut group, origin(1, 2));
    group.commit(OwnerChange::ImportMarker { bucket: BUCKET, key: "k".to_owned(), origin: origin(3, 3) });
    assert_eq!(import(&mut group, origin(4, 1)), Outcome::Refused(Refusal::PreconditionFailed));
    let all = |group: &TestGroup| [1, 2, 3].map(|number| find(group, "k", number));
    assert_eq!(all(&group), [Some((2, false)), Some((1, false)), Some((3, true))]);

    delete(&mut group, VersionSelector::Id(VersionId::new(1, 0)));
    delete(&mut group, VersionSelector::Alias(alias(3)));
    assert_eq!(all(&group), [Some((2, true)), Some((1, false)), None]);
    group.drop_bucket(BUCKET, 1);
    group.check_all_is_gone(&BTreeSet::new());
}

#[test]
fn a_renamed_object_is_a_new_version() {
    let mut group = versioned();
    import(&mut group, origin(1, 1));
    group.commit(OwnerChange::RenameObject {
        token: None,
        bucket: BUCKET,
        source: "k".to_owned(),
        target: "new".to_owned(),
        source_condition: WriteCondition::None,
        target_condition: WriteCondition::None,
        random: 0,
    });
    assert_eq!((find(&group, "k", 1), find(&group, "new", 1)), (Some((1, false)), None));
}

#[test]
fn the_event_of_a_removal_has_the_alias() {
    let mut group = versioned();
    let rule = NotificationRule {
        id: "removals".to_owned(),
        arn: "arn:minio:sqs::a:webhook".to_owned(),
        events: vec!["s3:ObjectRemoved:*".to_owned()],
        prefix: None,
        suffix: None,
    };
    let notifications = NotificationRecord { rules: vec![rule] };
    group.commit(OwnerChange::SetNotifications(SetNotifications { bucket: BUCKET, notifications }));
    import(&mut group, origin(1, 1));
    delete(&mut group, VersionSelector::Alias(alias(1)));
    let events = notification::query::events(&group.records, owner(), "a", 2).unwrap();
    assert_eq!(events[0].1.alias, Some(alias(1)));
}

#[test]
fn only_a_replica_takes_an_alias_and_only_a_free_one() {
    let mut group = versioned();
    import(&mut group, Origin { id: OriginId::Own, ..origin(1, 0) });
    for clock in [2, 3] {
        let version = VersionId::new(clock, 0);
        let replica = Replica { key: "k".to_owned(), version, modified_ms: 1, tags_clock: 0, object: None };
        let put = PutReplica { bucket: BUCKET, replica, content: ReplicaContent::None, quota_bytes: None };
        group.commit(OwnerChange::PutReplica(put));
    }
    for (clock, number) in [(1, 1), (2, 2), (2, 3), (3, 2)] {
        let key = "k".to_owned();
        let version = VersionId::new(clock, 0);
        group.commit(OwnerChange::SetReplicaAlias { bucket: BUCKET, key, version, alias: alias(number) });
    }
    assert_eq!([1, 2, 3].map(|number| find(&group, "k", number)), [None, Some((2, false)), None]);
}
