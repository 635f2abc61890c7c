//! Scenarios of a bucket with a source: no order of a fetch and a client's change brings back what the client has deleted
//! or replaced.

use std::collections::BTreeSet;

use bytes::Bytes;
use onggi_types::format::Level;

use crate::bucket::{self, BucketSetting, Versioning};
use crate::id::{BlobId, BucketId, VersionId};
use crate::key::BucketSpace;
use crate::lifecycle::{Expiration, ExpireVersions, LifecycleFilter, LifecycleRecord, LifecycleRule, SetLifecycle};
use crate::object::command::{DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition};
use crate::object::external::{self, BodyResult, ExternalTotals};
use crate::object::{self, VersionKind, VersionRecord};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::remote::RemoteId;
use crate::replication::{self, Destination, DestinationId, RefillOutbox, ReplicationRule, RuleFilter, SetReplication};
use crate::source::{AdoptVersion, BucketSource, ForgetVersion, SetSource, SourceId, query};
use crate::test_group::{TestGroup, owner};
use crate::testing::put_object;
use crate::usage::DAY_MS;

const BUCKET: BucketId = BucketId(1);
pub(crate) const SOURCE: SourceId = SourceId(7);
const REFUSED: Outcome = Outcome::Refused(Refusal::PreconditionFailed);

pub(crate) fn set_source(bucket: BucketId, expected: Option<SourceId>, id: Option<SourceId>) -> OwnerChange {
    let source = id.map(|id| BucketSource { id, remote: RemoteId(1), is_complete: false, ignores_etags: false });
    OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Source(SetSource { expected, source }) }
}

/// Returns the adoption of an object of one byte. Its date determines its version id.
pub(crate) fn adoption(bucket: BucketId, key: &str, modified_ms: u64, replaces: Option<VersionId>) -> OwnerChange {
    let version = external::tests::version(key, modified_ms, &[]);
    OwnerChange::AdoptVersion(AdoptVersion { bucket, source: SOURCE, replaces, version })
}

struct Scenario(TestGroup);

impl Scenario {
    fn new(versioning: Versioning) -> Self {
        let mut scenario = Self(TestGroup::new());
        scenario.0.level = Level(4);
        scenario.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
        scenario.set(BucketSetting::Versioning(versioning));
        assert_eq!(scenario.commit(set_source(BUCKET, None, Some(SOURCE))), Outcome::Done);
        scenario
    }

    fn commit(&mut self, change: OwnerChange) -> Outcome {
        let outcome = self.0.commit(change);
        self.0.check(&BTreeSet::new());
        outcome
    }

    fn set(&mut self, setting: BucketSetting) {
        assert_eq!(self.commit(OwnerChange::SetBucketSetting { bucket: BUCKET, setting }), Outcome::Done);
    }

    fn adopt(&mut self) -> Outcome {
        self.commit(adoption(BUCKET, "k", 1, None))
    }

    fn put(&mut self, condition: WriteCondition) -> Outcome {
        self.commit(OwnerChange::put_object(PutObject { condition, ..put_object(BUCKET, "k") }))
    }

    fn delete(&mut self, version: VersionSelector) {
        let deletes = vec![DeleteObject { key: "k".to_owned(), version, condition: WriteCondition::None, random: 1 }];
        let outcome = self.commit(OwnerChange::DeleteObjects { bucket: BUCKET, deletes, bypass_governance: false });
        assert!(matches!(&outcome, Outcome::ObjectsDeleted(results) if results[0].is_ok()), "{outcome:?}");
    }

    fn forget(&mut self, version: VersionId) -> Outcome {
        let forget = ForgetVersion { bucket: BUCKET, source: Some(SOURCE), key: "k".to_owned(), version };
        self.commit(OwnerChange::ForgetVersion(forget))
    }

    fn version(&self, selector: VersionSelector) -> Option<VersionRecord> {
        object::query::version(&self.0.records, owner(), BUCKET, "k", selector).unwrap().map(|(record, _)| record)
    }

    fn latest(&self) -> VersionRecord {
        self.version(VersionSelector::Latest).unwrap()
    }

    fn needs_source(&self, selector: VersionSelector) -> bool {
        let record = bucket::query::bucket_by_id(&self.0.records, owner(), BUCKET).unwrap().unwrap();
        query::needs_source(&self.0.records, owner(), &record, "k", selector).unwrap()
    }

    /// Returns the command of a fetch that has read the body.
    fn settlement(&self) -> OwnerChange {
        let listed = external::query::page(&self.0.records, space(), None, 1).unwrap().remove(0);
        let content = NewContent::inline(BlobId::new(owner(), self.0.time_ms, 1), Bytes::from_static(b"x"));
        external::tests::settlement(&self.0.records, &listed.id, BodyResult::Copied { content, md5: [7; 16] })
    }

    fn expire(&mut self, expiration: Expiration) -> bool {
        let rule = LifecycleRule {
            id: "all".to_owned(),
            enabled: true,
            filter: LifecycleFilter::default(),
            expiration: Some(expiration),
            noncurrent: None,
            upload_days: None,
            transitions: Vec::new(),
        };
        let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
        self.commit(OwnerChange::SetLifecycle(SetLifecycle { bucket: BUCKET, lifecycle }));
        self.0.time_ms += 3 * DAY_MS;
        let versions = vec![("k".to_owned(), self.latest().version)];
        let outcome = self.commit(OwnerChange::ExpireVersions(ExpireVersions { bucket: BUCKET, versions }));
        matches!(outcome, Outcome::ObjectsDeleted(results) if results[0].is_ok())
    }
}

fn space() -> BucketSpace {
    BucketSpace::new(owner(), BUCKET)
}

#[test]
fn no_step_of_a_fetch_undoes_a_write_or_a_delete() {
    let changes: [fn(&mut Scenario); 4] = [
        |scenario| drop(scenario.put(WriteCondition::None)),
        |scenario| scenario.delete(VersionSelector::Latest),
        |scenario| scenario.delete(VersionSelector::Null),
        |scenario| {
            scenario.put(WriteCondition::None);
            scenario.delete(VersionSelector::Null);
        },
    ];
    for versioning in [Versioning::Never, Versioning::Suspended] {
        for (change, is_adopted) in changes.into_iter().flat_map(|change| [(change, false), (change, true)]) {
            let mut scenario = Scenario::new(versioning);
            let mut late_steps = vec![adoption(BUCKET, "k", 1, None)];
            if is_adopted {
                assert_eq!(scenario.adopt(), Outcome::Done);
                late_steps.extend([scenario.settlement(), adoption(BUCKET, "k", 2, Some(scenario.latest().version))]);
            }
            change(&mut scenario);
            let changed = scenario.version(VersionSelector::Latest);
            for step in late_steps {
                assert!(matches!(scenario.commit(step), Outcome::Refused(_)));
            }
            assert_eq!(scenario.version(VersionSelector::Latest), changed);
            assert!(!scenario.needs_source(VersionSelector::Latest));
        }
    }
}

#[test]
fn with_versioning_the_object_of_the_source_is_the_oldest_version() {
    let mut scenario = Scenario::new(Versioning::Enabled);
    scenario.delete(VersionSelector::Latest);
    let marker = scenario.latest();
    assert!(!scenario.needs_source(VersionSelector::Latest) && scenario.needs_source(VersionSelector::Null));
    assert_eq!(scenario.adopt(), Outcome::Done);
    assert_eq!(scenario.latest(), marker);
    scenario.delete(VersionSelector::Id(marker.version));
    assert!(scenario.latest().is_null);
    scenario.delete(VersionSelector::Null);
    assert_eq!(scenario.adopt(), REFUSED);
}

#[test]
fn lifecycle_rules_bring_no_object_back() {
    let mut scenario = Scenario::new(Versioning::Never);
    scenario.adopt();
    assert!(scenario.expire(Expiration::Days(1)));
    assert_eq!(scenario.adopt(), REFUSED);

    let mut scenario = Scenario::new(Versioning::Enabled);
    scenario.delete(VersionSelector::Latest);
    assert!(!scenario.expire(Expiration::Days(1)), "the marker may hide an object of the source");
    scenario.commit(set_source(BUCKET, Some(SOURCE), None));
    assert!(scenario.expire(Expiration::Days(1)));
}

#[test]
fn an_adopted_object_meets_conditions_and_counts_without_a_limit() {
    let mut scenario = Scenario::new(Versioning::Never);
    scenario.set(BucketSetting::Quota(Some(0)));
    assert_eq!(scenario.adopt(), Outcome::Done);
    assert_eq!(scenario.put(WriteCondition::MustNotExist), REFUSED);
    assert_eq!(bucket::query::counters(&scenario.0.records, owner(), BUCKET).unwrap().bytes, 1);
    let totals = external::query::totals(&scenario.0.records, owner()).unwrap();
    assert_eq!(totals, ExternalTotals::default(), "a takeover does not wait for it");
}

#[test]
fn a_change_at_the_source_replaces_only_a_version_without_its_bytes() {
    let mut scenario = Scenario::new(Versioning::Never);
    scenario.adopt();
    let old = scenario.latest().version;
    let stale_copy = scenario.settlement();
    let tags = vec![("set".to_owned(), "here".to_owned())];
    let key = "k".to_owned();
    let version = VersionSelector::Latest;
    scenario.commit(OwnerChange::SetObjectTags { bucket: BUCKET, key, version, tags: tags.clone() });
    assert_eq!(scenario.commit(adoption(BUCKET, "k", 2, Some(old))), Outcome::Done);
    assert!(matches!(scenario.latest().kind, VersionKind::Object(object) if object.tags == tags));
    assert_eq!(scenario.commit(stale_copy), Outcome::Refused(Refusal::NoSuchVersion));

    let new = scenario.latest().version;
    assert_eq!(scenario.commit(scenario.settlement()), Outcome::Done);
    assert_eq!(scenario.commit(adoption(BUCKET, "k", 3, Some(new))), REFUSED);
    assert_eq!(scenario.forget(new), REFUSED);
}

#[test]
fn a_version_is_forgotten_without_a_mark_unless_it_is_locked() {
    let mut scenario = Scenario::new(Versioning::Enabled);
    scenario.set(BucketSetting::ObjectLock(None));
    scenario.adopt();
    let version = scenario.latest().version;
    assert_eq!(scenario.forget(version), Outcome::Done);
    assert_eq!(scenario.adopt(), Outcome::Done);
    scenario.commit(OwnerChange::SetLegalHold { bucket: BUCKET, key: "k".to_owned(), version, is_on: true });
    assert_eq!(scenario.forget(version), Outcome::Refused(Refusal::VersionLocked));
}

#[test]
fn marks_are_cleared_only_after_their_source_has_ended() {
    let clear = || OwnerChange::ClearSourceMarks { bucket: BUCKET, from: String::new() };
    let marked = |scenario: &Scenario| query::first_marked_key(&scenario.0.records, space(), "").unwrap();
    let mut scenario = Scenario::new(Versioning::Never);
    scenario.delete(VersionSelector::Latest);
    assert_eq!(scenario.commit(clear()), REFUSED);
    assert_eq!(scenario.commit(set_source(BUCKET, None, Some(SourceId(8)))), REFUSED);
    scenario.commit(set_source(BUCKET, Some(SOURCE), None));
    assert_eq!(scenario.commit(adoption(BUCKET, "other", 1, None)), REFUSED);
    assert_eq!(marked(&scenario).as_deref(), Some("k"));
    assert_eq!(scenario.commit(clear()), Outcome::Done);
    assert_eq!(marked(&scenario), None);

    scenario.commit(set_source(BUCKET, None, Some(SOURCE)));
    scenario.delete(VersionSelector::Latest);
    assert_eq!(scenario.commit(OwnerChange::DeleteBucket { bucket: BUCKET }), Outcome::Done);
    assert_eq!(marked(&scenario), None);
}

/// The mirror may have the last copy of an object that the source never delivers.
#[test]
fn a_mirror_gets_no_row_for_a_version_until_its_bytes_are_here() {
    let mirror = DestinationId(1);
    let rows =
        |scenario: &Scenario| replication::query::outbox(&scenario.0.records, space(), mirror, None, 10).unwrap().len();
    let mut scenario = Scenario::new(Versioning::Never);
    let rule = ReplicationRule {
        id: "all".to_owned(),
        priority: 1,
        enabled: true,
        filter: RuleFilter { is_first_form: false, prefix: String::new(), tags: Vec::new() },
        destination: Destination::from_remote("far"),
        account: None,
        storage_class: None,
        owner_translated: false,
        delete_markers: Some(true),
        existing_objects: None,
        replica_modifications: None,
    };
    let set = SetReplication { bucket: BUCKET, role: String::new(), rules: vec![rule] };
    assert_eq!(scenario.0.commit(OwnerChange::SetReplication(set)), Outcome::Done);
    for (modified_ms, parts) in [(1, &[] as &[u16]), (2, &[1, 2])] {
        let version = external::tests::version("k", modified_ms, parts);
        let adopt = AdoptVersion { bucket: BUCKET, source: SOURCE, replaces: None, version };
        assert_eq!(scenario.0.commit(OwnerChange::AdoptVersion(adopt)), Outcome::Done);
        let begin = RefillOutbox::Begin { destination: mirror, with_replicas: true };
        for refill in [begin, RefillOutbox::Step { destination: mirror, versions: 10 }] {
            scenario.0.commit(OwnerChange::RefillOutbox { bucket: BUCKET, refill });
        }
        assert_eq!(scenario.forget(scenario.latest().version), Outcome::Done);
        assert_eq!(rows(&scenario), 0);
    }
    assert_eq!(scenario.adopt(), Outcome::Done);
    assert_eq!(scenario.0.commit(scenario.settlement()), Outcome::Done);
    assert_eq!(rows(&scenario), 1);
}
