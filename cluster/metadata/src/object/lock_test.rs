//! Tests Object Lock with random changes: a locked version stays as it is until its retention ends.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use crate::bucket::{BucketSetting, Versioning};
use crate::id::{BucketId, UploadId, VersionId};
use crate::lifecycle::{
    Expiration, ExpireVersions, LifecycleFilter, LifecycleRecord, LifecycleRule, NoncurrentExpiration, SetLifecycle,
};
use crate::object::command::{CopyObject, DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition};
use crate::object::lock::{DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod};
use crate::object::query::{self, ListVersions};
use crate::object::{ETag, ObjectHeaders, VersionOptions, VersionRecord};
use crate::outcome::Outcome;
use crate::owner_change::OwnerChange;
use crate::replication::{PutReplica, Replica, ReplicaContent, ReplicaObject};
use crate::test_group::{TestGroup, owner};
use crate::testing::put_object;
use crate::upload::{CompleteUpload, NewPart, PartReference};

const BUCKET: BucketId = BucketId(1);
const KEYS: [&str; 2] = ["a", "b"];
const DAY_S: u64 = 24 * 60 * 60;

#[derive(Clone, Debug)]
enum Step {
    Put {
        key: usize,
        lock: ObjectLock,
    },
    Copy {
        pick: usize,
        key: usize,
        lock: ObjectLock,
    },
    Upload {
        key: usize,
        lock: ObjectLock,
    },
    Rename {
        source: usize,
        target: usize,
    },
    Delete {
        key: usize,
        pick: Option<usize>,
        bypass: bool,
    },
    Retain {
        pick: usize,
        retention: Option<Retention>,
        bypass: bool,
    },
    Hold {
        pick: usize,
        is_on: bool,
    },
    SetDefault(Option<DefaultRetention>),
    Suspend,
    DropBucket,
    /// Delivers a replica of a version that exists here, and then a replica of a new version.
    Arrive {
        pick: usize,
        is_marker: bool,
    },
    Expire,
    Wait {
        days: u64,
    },
}

fn lock() -> impl Strategy<Value = ObjectLock> {
    (prop::option::of(retention()), prop::option::weighted(0.2, any::<bool>()))
        .prop_map(|(retention, legal_hold)| ObjectLock { retention, legal_hold })
}

fn mode() -> impl Strategy<Value = RetentionMode> {
    prop_oneof![Just(RetentionMode::Governance), Just(RetentionMode::Compliance)]
}

fn retention() -> impl Strategy<Value = Retention> {
    (mode(), 0..20 * DAY_S).prop_map(|(mode, until_s)| Retention { mode, until_s })
}

fn step() -> impl Strategy<Value = Step> {
    let key = || 0..KEYS.len();
    let pick = || 0..8_usize;
    let bypass = any::<bool>;
    let default =
        (mode(), 1..3_u32).prop_map(|(mode, days)| DefaultRetention { mode, period: RetentionPeriod::Days(days) });
    prop_oneof![
        4 => (key(), lock()).prop_map(|(key, lock)| Step::Put { key, lock }),
        1 => (pick(), key(), lock()).prop_map(|(pick, key, lock)| Step::Copy { pick, key, lock }),
        1 => (key(), lock()).prop_map(|(key, lock)| Step::Upload { key, lock }),
        1 => (key(), key()).prop_map(|(source, target)| Step::Rename { source, target }),
        6 => (key(), prop::option::weighted(0.8, pick()), bypass())
            .prop_map(|(key, pick, bypass)| Step::Delete { key, pick, bypass }),
        3 => (pick(), prop::option::of(retention()), bypass())
            .prop_map(|(pick, retention, bypass)| Step::Retain { pick, retention, bypass }),
        1 => (pick(), any::<bool>()).prop_map(|(pick, is_on)| Step::Hold { pick, is_on }),
        1 => prop::option::of(default).prop_map(Step::SetDefault),
        1 => Just(Step::Suspend),
        1 => Just(Step::DropBucket),
        1 => (pick(), any::<bool>()).prop_map(|(pick, is_marker)| Step::Arrive { pick, is_marker }),
        2 => Just(Step::Expire),
        2 => (0..4_u64).prop_map(|days| Step::Wait { days }),
    ]
}

type Place = (String, VersionId);

struct Run {
    group: TestGroup,
    uploads: u8,
}

impl Run {
    /// Creates a bucket with a null version from before Object Lock, and rules that expire everything after a day.
    fn new() -> Self {
        let mut run = Self { group: TestGroup::new(), uploads: 0 };
        run.group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
        run.group.commit(OwnerChange::put_object(put_object(BUCKET, KEYS[0])));
        run.group.commit(OwnerChange::SetBucketSetting {
            bucket: BUCKET,
            setting: BucketSetting::Versioning(Versioning::Enabled),
        });
        let locked = run
            .group
            .commit(OwnerChange::SetBucketSetting { bucket: BUCKET, setting: BucketSetting::ObjectLock(None) });
        assert_eq!(locked, Outcome::Done);
        let rule = LifecycleRule {
            id: "r".to_owned(),
            enabled: true,
            filter: LifecycleFilter::default(),
            expiration: Some(Expiration::Days(1)),
            noncurrent: Some(NoncurrentExpiration { days: 1, kept: None }),
            upload_days: None,
            transitions: Vec::new(),
        };
        let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
        run.group.commit(OwnerChange::SetLifecycle(SetLifecycle { bucket: BUCKET, lifecycle }));
        run
    }

    fn versions(&self) -> BTreeMap<Place, VersionRecord> {
        let all = ListVersions { limit: 1000, ..ListVersions::default() };
        let page = query::list_versions(&self.group.records, owner(), BUCKET, &all).unwrap();
        page.versions.into_iter().map(|listed| ((listed.key, listed.record.version), listed.record)).collect()
    }

    fn pick(&self, pick: usize) -> Option<Place> {
        let versions = self.versions();
        versions.into_keys().nth(pick)
    }

    fn step(&mut self, step: &Step) {
        let random = 7;
        let change = match step {
            Step::Put { key, lock } => {
                OwnerChange::put_object(PutObject { lock: *lock, ..put_object(BUCKET, KEYS[*key]) })
            }
            Step::Copy { pick, key, lock } => {
                let Some((source_key, source_version)) = self.pick(*pick) else { return };
                OwnerChange::copy_object(CopyObject {
                    source_bucket: BUCKET,
                    source_key,
                    source_version,
                    bucket: BUCKET,
                    key: KEYS[*key].to_owned(),
                    condition: WriteCondition::None,
                    headers: None,
                    tags: None,
                    checksum: None,
                    lock: *lock,
                    random,
                    quota_bytes: None,
                })
            }
            Step::Upload { key, lock } => return self.upload(KEYS[*key], *lock),
            Step::Rename { source, target } => OwnerChange::RenameObject {
                token: None,
                bucket: BUCKET,
                source: KEYS[*source].to_owned(),
                target: KEYS[*target].to_owned(),
                source_condition: WriteCondition::None,
                target_condition: WriteCondition::None,
                random,
            },
            Step::Delete { key, pick, bypass } => {
                let (key, version) = match pick.and_then(|pick| self.pick(pick)) {
                    Some((key, version)) => (key, VersionSelector::Id(version)),
                    None => (KEYS[*key].to_owned(), VersionSelector::Latest),
                };
                let null = DeleteObject {
                    key: KEYS[0].to_owned(),
                    version: VersionSelector::Null,
                    condition: WriteCondition::None,
                    random,
                };
                let deletes = vec![null.clone(), DeleteObject { key, version, ..null }];
                OwnerChange::DeleteObjects { bucket: BUCKET, deletes, bypass_governance: *bypass }
            }
            Step::Retain { pick, retention, bypass } => {
                let Some((key, version)) = self.pick(*pick) else { return };
                let bucket = BUCKET;
                let retention = *retention;
                let bypass_governance = *bypass;
                OwnerChange::SetRetention { bucket, key, version, retention, bypass_governance }
            }
            Step::Hold { pick, is_on } => {
                let Some((key, version)) = self.pick(*pick) else { return };
                OwnerChange::SetLegalHold { bucket: BUCKET, key, version, is_on: *is_on }
            }
            Step::SetDefault(default_retention) => {
                OwnerChange::SetBucketSetting { bucket: BUCKET, setting: BucketSetting::ObjectLock(*default_retention) }
            }
            Step::Suspend => OwnerChange::SetBucketSetting {
                bucket: BUCKET,
                setting: BucketSetting::Versioning(Versioning::Suspended),
            },
            Step::DropBucket => OwnerChange::DeleteBucket { bucket: BUCKET },
            Step::Arrive { pick, is_marker } => {
                let Some((key, version)) = self.pick(*pick) else { return };
                self.arrive(&key, version, *is_marker);
                return self.arrive(&key, VersionId::new(version.clock() + 1, random), *is_marker);
            }
            Step::Expire => {
                let versions = self.versions().into_keys().collect();
                OwnerChange::ExpireVersions(ExpireVersions { bucket: BUCKET, versions })
            }
            Step::Wait { days } => {
                self.group.time_ms += days * DAY_S * 1000;
                return;
            }
        };
        self.group.commit(change);
    }

    fn upload(&mut self, key: &str, lock: ObjectLock) {
        self.uploads += 1;
        let bucket = BUCKET;
        let upload = UploadId([self.uploads; 16]);
        let key = key.to_owned();
        self.group.commit(OwnerChange::CreateUpload {
            options: VersionOptions::default(),
            is_encrypted: false,
            initiator: None,
            bucket,
            upload,
            key: key.clone(),
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            checksum: None,
            lock,
        });
        let part = NewPart { number: 1, content: NewContent::empty(), md5: [1; 16], checksum: None };
        self.group.commit(OwnerChange::PutPart {
            sealed_key: None,
            bucket,
            key: key.clone(),
            upload,
            part,
            quota_bytes: None,
        });
        self.group.commit(OwnerChange::CompleteUpload(CompleteUpload {
            bucket,
            key,
            upload,
            condition: WriteCondition::None,
            parts: vec![PartReference { number: 1, md5: [1; 16], checksum: None }],
            checksum: None,
            checksum_type: None,
            expected_bytes: None,
            random: 7,
        }));
    }

    fn arrive(&mut self, key: &str, version: VersionId, is_marker: bool) {
        let object = ReplicaObject {
            bytes: 0,
            etag: ETag { md5: [9; 16], parts: None },
            checksum: None,
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
        };
        let replica = Replica {
            key: key.to_owned(),
            version,
            modified_ms: 1,
            tags_clock: 0,
            object: (!is_marker).then_some(object),
        };
        let content = ReplicaContent::None;
        self.group.commit(OwnerChange::PutReplica(PutReplica { bucket: BUCKET, replica, content, quota_bytes: None }));
    }
}

#[test]
fn replicated_versions_are_locked_like_new_versions() {
    let mut run = Run::new();
    let default = DefaultRetention { mode: RetentionMode::Compliance, period: RetentionPeriod::Days(1) };
    run.step(&Step::SetDefault(Some(default)));
    let object = VersionId::new(1, 1);
    let marker = VersionId::new(2, 1);
    run.arrive("old", object, false);
    run.arrive("old", marker, true);
    let versions = run.versions();
    let retention = versions[&("old".to_owned(), object)].lock.retention.unwrap();
    assert_eq!(retention, Retention { mode: RetentionMode::Compliance, until_s: 2 + DAY_S }, "from its arrival on");
    assert_eq!(versions[&("old".to_owned(), marker)].lock, ObjectLock::NONE, "a delete marker can always go");
}

/// Reimplements the rule, independently of the code under test.
fn is_locked(lock: &ObjectLock, bypass: bool, now_ms: u64) -> bool {
    let is_retained = match lock.retention {
        Some(Retention { mode: RetentionMode::Compliance, until_s }) => now_ms < until_s * 1000,
        Some(Retention { mode: RetentionMode::Governance, until_s }) => now_ms < until_s * 1000 && !bypass,
        None => false,
    };
    is_retained || lock.legal_hold == Some(true)
}

fn check_kept(before: &VersionRecord, after: Option<&VersionRecord>, step: &Step) {
    let after = after.unwrap_or_else(|| panic!("{step:?} took away {before:?}"));
    assert_eq!((&after.kind, after.modified_ms), (&before.kind, before.modified_ms), "{step:?}");
    if let Some(existing) = before.lock.retention {
        let retention = after.lock.retention.expect("the retention stays");
        assert_eq!(retention.mode, existing.mode, "{step:?}");
        assert!(retention.until_s >= existing.until_s, "{step:?} shortened {existing:?}");
    }
    if !matches!(step, Step::Hold { .. }) {
        assert_eq!(after.lock.legal_hold, before.lock.legal_hold, "{step:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, ..ProptestConfig::default() })]

    #[test]
    fn locked_versions_stay_as_they_are(steps in prop::collection::vec(step(), 1..40)) {
        let mut run = Run::new();
        for step in &steps {
            let bypass = matches!(step, Step::Delete { bypass: true, .. } | Step::Retain { bypass: true, .. });
            let before = run.versions();
            run.step(step);
            let after = run.versions();
            let now_ms = run.group.time_ms;
            for (place, record) in &before {
                // A legal hold does not prevent a change of the retention.
                let is_of_retention = matches!(step, Step::Retain { .. });
let legal_hold = if is_of_retention { None } else { record.lock.legal_hold };
                let lock = ObjectLock { legal_hold, ..record.lock };
                if is_locked(&lock, bypass, now_ms) {
                    check_kept(record, after.get(place), step);
                }
            }
            run.group.check(&BTreeSet::new());
        }
    }
}
