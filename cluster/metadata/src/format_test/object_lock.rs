//! Samples of Object Lock.

use super::{OWNER, REQUEST, Sample, bucket, bucket_name, object, samples_of, upload, version_id};
use crate::bucket::{BucketNameRecord, BucketRecord, BucketSetting, Versioning};
use crate::command::{Change, Command};
use crate::id::BucketId;
use crate::object::lock::{BucketLock, DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod};
use crate::object::{Content, VersionRecord};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::upload::UploadRecord;

const RETENTION: Retention = Retention { mode: RetentionMode::Compliance, until_s: 1_790_000_000 };

pub(super) fn samples() -> Vec<Sample> {
    let locks = [
        ("compliance", ObjectLock { retention: Some(RETENTION), legal_hold: None }),
        ("released", ObjectLock { retention: None, legal_hold: Some(false) }),
        ("both", ObjectLock { retention: Some(governance()), legal_hold: Some(true) }),
    ];
    let buckets = [
        ("no default", None),
        ("days", Some(DefaultRetention { mode: RetentionMode::Governance, period: RetentionPeriod::Days(300) })),
        ("years", Some(DefaultRetention { mode: RetentionMode::Compliance, period: RetentionPeriod::Years(7) })),
    ];
    let locks = locks.map(|(name, lock)| {
        let version = VersionRecord { lock, ..object(Content::Empty) };
        Sample::from_record(&format!("version: {name}"), &version)
    });
    let buckets = buckets.map(|(name, default_retention)| {
        let object_lock = Some(BucketLock { default_retention });
        Sample::from_record(&format!("bucket: {name}"), &BucketRecord { object_lock, ..bucket(Versioning::Enabled) })
    });
    let records = [
        Sample::from_record("upload", &UploadRecord { lock: locked(), ..upload() }),
        Sample::from_record("bucket name", &BucketNameRecord { object_lock: true, ..bucket_name() }),
    ];
    let refusals =
        [Refusal::VersionLocked, Refusal::NoObjectLock, Refusal::LockNeedsVersioning, Refusal::ObjectLockStands];
    let outcomes = refusals.map(Outcome::Refused).to_vec();
    samples_of(locks.into_iter().chain(buckets).chain(records).collect(), outcomes, commands())
}

fn governance() -> Retention {
    Retention { mode: RetentionMode::Governance, ..RETENTION }
}

fn locked() -> ObjectLock {
    ObjectLock { retention: Some(RETENTION), legal_hold: Some(true) }
}

fn commands() -> Vec<Command> {
    let bucket = BucketId(3);
    let key = || "a/ключ".to_owned();
    let version = version_id();
    let default_retention =
        Some(DefaultRetention { mode: RetentionMode::Governance, period: RetentionPeriod::Days(300) });
    let changes = [
        OwnerChange::CreateBucket {
            spread: None,
            name: "bucket".to_owned(),
            location: "eu".to_owned(),
            object_lock: true,
            settings: None,
        },
        OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::ObjectLock(default_retention) },
        OwnerChange::SetRetention { bucket, key: key(), version, retention: Some(RETENTION), bypass_governance: true },
        OwnerChange::SetLegalHold { bucket, key: key(), version, is_on: true },
    ];
    let command = |change| {
        let change = Change::Owner { owner: OWNER, change };
        Command::new(REQUEST, 1_790_000_000_000, change)
    };
    changes.map(command).to_vec()
}
