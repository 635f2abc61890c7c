//! The commands of buckets, objects, uploads and grants.

use onggi_types::format::{Level, Record};

use super::*;
use crate::account::{GrantKind, GrantRecord, RenewGrant, TouchGrant};
use crate::backup::RestoreOwner;
use crate::bucket::{BucketSetting, ClearBucket, Versioning};
use crate::id::{GrantId, UploadId, VersionId};
use crate::key::BucketSpace;
use crate::lifecycle::{
    self, ExpireVersions, LifecycleFilter, LifecycleRecord, LifecycleRule, NoncurrentExpiration, SetLifecycle,
};
use crate::notification::{self, EventKind, NotificationRecord, NotificationRule, SetNotifications, SettleEvents};
use crate::object::alias::VersionAlias;
use crate::object::command::{CopyObject, DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition};
use crate::object::external::{self, BodyResult};
use crate::object::import::{Origin, OriginId};
use crate::object::lock::ObjectLock;
use crate::object::query::{self, ListVersions};
use crate::object::{Content, StorageClass, VersionOptions};
use crate::region::MirrorBucket;
use crate::replication::marks::MarkChange;
use crate::replication::{
    self, DestinationId, PutReplica, RefillOutbox, Replica, ReplicaContent, ReplicaTags, ReplicationRule, RuleFilter,
    SetReplicaTags, SetReplication, SettleOutbox, Settled, Settlement,
};
use crate::source::{ForgetVersion, source_test};
use crate::testing::put_object;
use crate::transition::{MoveStep, RestoreObject};
use crate::upload::{CompleteUpload, ManifestRecord, NewPart, PartRecord, PartReference};
use crate::usage::DAY_MS;

/// The bucket with versioning, replication and notifications.
pub(super) const MAIN: BucketId = BucketId(2);
/// The bucket with versioning and lifecycle rules.
pub(super) const HISTORY: BucketId = BucketId(3);
pub(super) const LOCKED: BucketId = BucketId(4);
/// The upload with many parts.
pub(super) const UPLOAD: UploadId = UploadId([0; 16]);
pub(super) const DESTINATION: DestinationId = DestinationId(1);
pub(super) const TARGET: &str = "hook";

/// The key with many versions and uploads.
pub(super) fn key() -> String {
    "many".to_owned()
}

fn put(bucket: BucketId, key: &str) -> OwnerChange {
    OwnerChange::put_object(put_object(bucket, key))
}

fn delete(bucket: BucketId, key: &str, versions: &[VersionSelector]) -> OwnerChange {
    let one = |version: &VersionSelector| DeleteObject {
        key: key.to_owned(),
        version: *version,
        condition: WriteCondition::None,
        random: 1,
    };
    OwnerChange::DeleteObjects { bucket, deletes: versions.iter().map(one).collect(), bypass_governance: false }
}

fn create_bucket(name: &str) -> OwnerChange {
    OwnerChange::create_bucket(name.to_owned(), String::new())
}

fn create_upload(number: usize) -> OwnerChange {
    let upload = UploadId(id(number));
    let lock = ObjectLock::NONE;
    OwnerChange::CreateUpload {
        options: VersionOptions::default(),
        is_encrypted: false,
        initiator: None,
        bucket: MAIN,
        upload,
        key: key(),
        headers: any(),
        tags: any(),
        checksum: None,
        lock,
    }
}

fn part(number: usize) -> NewPart {
    NewPart { number: number as u16, content: NewContent::empty(), md5: [0; 16], checksum: None }
}

pub(super) fn put_part(bucket: BucketId, upload: UploadId, number: usize) -> OwnerChange {
    OwnerChange::PutPart { sealed_key: None, bucket, key: key(), upload, part: part(number), quota_bytes: None }
}

pub(super) fn first_part() -> Vec<PartReference> {
    vec![PartReference { number: 1, md5: [0; 16], checksum: None }]
}

fn create_grant(number: usize) -> OwnerChange {
    let grant = GrantId(number as u64);
    let kind = GrantKind::SignIn { rotates: true };
    OwnerChange::CreateGrant { grant: GrantRecord { grant, kind, expires_ms: None, ..any() } }
}

fn set_replication() -> OwnerChange {
    let filter = RuleFilter { is_first_form: true, prefix: String::new(), tags: Vec::new() };
    let rules = vec![ReplicationRule { enabled: true, filter, ..any() }];
    OwnerChange::SetReplication(SetReplication { bucket: MAIN, role: String::new(), rules })
}

fn set_notifications() -> OwnerChange {
    let arn = format!("arn:minio:sqs::{TARGET}:webhook");
    let events = vec!["s3:ObjectCreated:*".to_owned()];
    let rules = vec![NotificationRule { id: any(), arn, events, prefix: None, suffix: None }];
    OwnerChange::SetNotifications(SetNotifications { bucket: MAIN, notifications: NotificationRecord { rules } })
}

fn set_lifecycle() -> OwnerChange {
    let filter = LifecycleFilter::default();
    let noncurrent = Some(NoncurrentExpiration { days: 1, kept: Some(3) });
    let rule = LifecycleRule {
        id: any(),
        enabled: true,
        filter,
        expiration: None,
        noncurrent,
        upload_days: None,
        transitions: Vec::new(),
    };
    let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
    OwnerChange::SetLifecycle(SetLifecycle { bucket: HISTORY, lifecycle })
}

/// Returns the versions of a key, newest first.
fn versions_of(bed: &Bed, bucket: BucketId, key: &str) -> Vec<VersionId> {
    let list = ListVersions { prefix: key.to_owned(), limit: usize::MAX, ..ListVersions::default() };
    let page = query::list_versions(&bed.disk, owner(), bucket, &list).unwrap();
    page.versions.iter().map(|listed| listed.record.version).collect()
}

pub(super) fn fill(bed: &mut Bed) {
    for (name, bucket) in [("main", MAIN), ("history", HISTORY)] {
        bed.commit(create_bucket(name));
        bed.commit(OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Versioning(Versioning::Enabled) });
    }
    bed.flat(OwnerChange::CreateBucket {
        spread: None,
        name: "locked".to_owned(),
        location: String::new(),
        object_lock: true,
        settings: None,
    });
    bed.commit(set_replication());
    bed.commit(set_notifications());
    bed.commit(set_lifecycle());
    for number in 0..bed.size {
        bed.commit(create_bucket(&format!("b{number}")));
        bed.commit(delete(MAIN, &format!("gone/{number:03}"), &[VersionSelector::Latest]));
        bed.commit(put(MAIN, &format!("key/{number:03}")));
        for bucket in [MAIN, HISTORY, LOCKED] {
            bed.commit(put(bucket, &key()));
        }
        bed.commit(create_upload(number));
        bed.commit(put_part(MAIN, UPLOAD, number + 1));
        bed.commit(create_grant(number));
    }
}

pub(super) fn measure(bed: &mut Bed) {
    writes(bed);
    uploads(bed);
    replication(bed);
    histories(bed);
    buckets(bed);
    bed.linear(create_grant(bed.size));
    let grant = GrantId(bed.size as u64);
    bed.flat(OwnerChange::RenewGrant(RenewGrant { grant, expires_ms: u64::MAX, ..any() }));
    bed.flat(OwnerChange::TouchGrant(TouchGrant { grant, expires_ms: None, under: None }));
    bed.flat(OwnerChange::RevokeGrant { grant });
}

fn writes(bed: &mut Bed) {
    let bucket = MAIN;
    let options = || VersionOptions { storage_class: StorageClass::ReducedRedundancy, ..VersionOptions::default() };
    let always = || WriteCondition::None;
    let version = versions_of(bed, bucket, &key())[PAGE];
    bed.flat(put(bucket, &key()));
    bed.flat(OwnerChange::PutObject {
        options: VersionOptions::default(),
        event: EventKind::Post,
        put: put_object(bucket, &key()),
    });
    bed.flat(OwnerChange::PutObject { options: options(), event: EventKind::Put, put: put_object(bucket, "new") });
    let copy = CopyObject {
        source_bucket: bucket,
        source_key: key(),
        source_version: version,
        bucket,
        condition: always(),
        lock: ObjectLock::NONE,
        quota_bytes: None,
        ..any()
    };
    bed.flat(OwnerChange::copy_object(copy.clone()));
    bed.flat(OwnerChange::CopyObject { options: options(), copy });
    bed.flat(OwnerChange::SetObjectAcl { bucket, key: key(), version, acl: None });
    bed.flat(OwnerChange::SetObjectTags { bucket, key: key(), version: VersionSelector::Id(version), tags: any() });
    let origin = Origin { version: VersionId::new(1, 1), modified_ms: 1, id: OriginId::Alias(VersionAlias([1; 16])) };
    bed.flat(OwnerChange::ImportMarker { bucket, key: key(), origin });
    let imported = external::tests::version("imported", 2, &[]);
    bed.flat(OwnerChange::ImportVersions { bucket, versions: vec![imported] });
    let listed = external::query::page(&bed.disk, BucketSpace::new(owner(), bucket), None, 1).unwrap().remove(0);
    let settle = external::tests::settlement(&bed.disk, &listed.id, BodyResult::LeftOut { reason: any() });
    bed.flat(settle);
    bed.commit(source_test::set_source(bucket, None, Some(source_test::SOURCE)));
    bed.flat(source_test::adoption(bucket, "at the source", 1, None));
    let source = Some(source_test::SOURCE);
    let forget = ForgetVersion { bucket, source, key: "at the source".to_owned(), version: VersionId::new(1 << 16, 1) };
    bed.flat(OwnerChange::ForgetVersion(forget));
    bed.flat(source_test::set_source(bucket, source, None));
    bed.flat(OwnerChange::ClearSourceMarks { bucket, from: String::new() });
    let source = key();
    let target = "new".to_owned();
    let source_condition = always();
    let target_condition = always();
    bed.flat(OwnerChange::RenameObject {
        token: None,
        bucket,
        source,
        target,
        source_condition,
        target_condition,
        random: 1,
    });
    bed.flat(OwnerChange::RenameObject {
        token: Some(any()),
        bucket,
        source: "new".to_owned(),
        target: key(),
        source_condition: always(),
        target_condition: always(),
        random: 1,
    });
    bed.flat(delete(bucket, &key(), &[VersionSelector::Latest, VersionSelector::Id(version), VersionSelector::Null]));
    let bucket = LOCKED;
    let version = versions_of(bed, LOCKED, &key())[PAGE];
    bed.flat(OwnerChange::SetRetention { bucket, key: key(), version, retention: None, bypass_governance: false });
    bed.flat(OwnerChange::SetLegalHold { bucket, key: key(), version, is_on: false });
    bed.flat(OwnerChange::Restore(RestoreOwner::RestoreRows { rows: Vec::new(), payloads: Vec::new(), clock: 0 }));
}

fn uploads(bed: &mut Bed) {
    let bucket = MAIN;
    let lock = ObjectLock::NONE;
    let upload = UploadId(id(bed.size + 1));
    bed.flat(create_upload(bed.size));
    let headers = any();
    let tags = any();
    bed.flat(OwnerChange::CreateUpload {
        options: VersionOptions::default(),
        is_encrypted: false,
        initiator: Some(ANN),
        bucket,
        upload,
        key: key(),
        headers,
        tags,
        checksum: None,
        lock,
    });
    bed.flat(OwnerChange::AbortUpload { bucket, key: key(), upload });
    bed.flat(OwnerChange::CreateUpload {
        options: VersionOptions { sealed_key: any(), ..VersionOptions::default() },
        is_encrypted: true,
        initiator: None,
        bucket,
        upload,
        key: key(),
        headers: any(),
        tags: any(),
        checksum: None,
        lock,
    });
    bed.flat(OwnerChange::PutPart { sealed_key: any(), bucket, key: key(), upload, part: part(1), quota_bytes: None });
    bed.flat(put_part(bucket, UPLOAD, 1));
    bed.linear(OwnerChange::CompleteUpload(CompleteUpload {
        bucket,
        key: key(),
        upload: UPLOAD,
        condition: WriteCondition::None,
        parts: first_part(),
        checksum: None,
        checksum_type: None,
        expected_bytes: None,
        random: 1,
    }));
}

fn replication(bed: &mut Bed) {
    let bucket = MAIN;
    let destination = DESTINATION;
    let version = VersionId::new(2, 2);
    bed.flat(set_replication());
    let replica = Replica { key: key(), version, modified_ms: 1, tags_clock: 0, object: None };
    let put = PutReplica { bucket, replica, content: ReplicaContent::None, quota_bytes: None };
    bed.flat(OwnerChange::PutReplica(put.clone()));
    bed.flat(OwnerChange::RepairReplica { lost: any(), put });
    let tags = ReplicaTags { clock: 3, tags: any() };
    bed.flat(OwnerChange::SetReplicaTags(SetReplicaTags { bucket, key: key(), version, tags }));
    let class = StorageClass::GLACIER;
    bed.flat(OwnerChange::SetReplicaClass { bucket, key: key(), version, class });
    let options = VersionOptions { storage_class: class, ..VersionOptions::default() };
    bed.commit(OwnerChange::PutObject { options, event: EventKind::Put, put: put_object(bucket, "cold") });
    let cold = versions_of(bed, bucket, "cold")[0];
    bed.flat(OwnerChange::RestoreObject(RestoreObject { bucket, key: "cold".to_owned(), version: cold, ..any() }));
    bed.linear(OwnerChange::MoveVersions { bucket, step: MoveStep::Survey { epoch: 1 } });
    bed.flat(OwnerChange::SetReplicaAlias { bucket, key: key(), version, alias: VersionAlias([2; 16]) });
    let rows = replication::query::outbox(&bed.disk, BucketSpace::new(owner(), bucket), destination, None, bed.size);
    let give_up = |(clock, _)| Settled { destination, clock, result: Settlement::GivenUp { reason: any() } };
    let mut settled: Vec<Settled> = rows.unwrap().into_iter().map(give_up).collect();
    bed.linear(OwnerChange::SettleOutbox(SettleOutbox { bucket, settled: settled.split_off(1), refusal: None }));
    bed.flat(OwnerChange::SettleOutbox(SettleOutbox { bucket, settled, refusal: None }));
    for refill in [
        RefillOutbox::Begin { destination, with_replicas: true },
        RefillOutbox::Step { destination, versions: PAGE as u32 },
        RefillOutbox::Replay { destination, rows: PAGE as u32 },
    ] {
        bed.flat(OwnerChange::RefillOutbox { bucket, refill });
    }
    let rules = replication::query::replication(&bed.disk, owner(), bucket).unwrap().unwrap();
    let change =
        MarkChange::ProposeMark { destination: rules.destinations[0].destination.clone(), delivered: Vec::new() };
    bed.flat(OwnerChange::ChangeMarks { bucket, change });
    // It searches a bounded number of dead letters, which is more than the large group has.
    let results = vec![replication::mirror::MirrorResult::KeyChecked { due: 1, is_current: false }];
    let settle = replication::mirror::SettleMirror { bucket, destination, results, refusal: None };
    bed.linear(OwnerChange::SettleMirror(settle));
    bed.flat(OwnerChange::RequeueMirrorKey { bucket, destination, key: key(), foreign: None });
    bed.flat(set_notifications());
    let clocks = vec![notification::query::events(&bed.disk, owner(), TARGET, 1).unwrap()[0].0];
    bed.flat(OwnerChange::SettleEvents(SettleEvents { target: TARGET.to_owned(), clocks, problem: String::new() }));
    bed.flat(OwnerChange::QueueEvent(notification::QueueEvent { target: TARGET.to_owned(), ..Default::default() }));
}

/// Empties a key of many versions in each way that clients and lifecycle rules do.
fn histories(bed: &mut Bed) {
    let bucket = HISTORY;
    bed.flat(set_lifecycle());
    bed.time_ms += 3 * DAY_MS;
    // The first write of a day records the size of each bucket.
    bed.linear(OwnerChange::put_object(PutObject { content: trees::one_byte(10_000), ..put_object(bucket, "new") }));
    let oldest = versions_of(bed, bucket, &key()).pop().unwrap();
    bed.flat(OwnerChange::ExpireVersions(ExpireVersions { bucket, versions: vec![(key(), oldest)] }));
    bed.linear_in_sum("expiring versions", |bed| {
        let space = BucketSpace::new(owner(), bucket);
        let mut list = ListVersions { limit: bed.size / 3, ..ListVersions::default() };
        loop {
            let page = lifecycle::query::expired_versions(&bed.disk, space, &list, bed.time_ms).unwrap();
            bed.commit(OwnerChange::ExpireVersions(ExpireVersions { bucket, versions: page.oldest_first() }));
            let Some(next) = page.next else { break };
            list.after = Some(next);
        }
    });
    assert_eq!(versions_of(bed, bucket, &key()).len(), 4);
    for (kinds, is_newest_first, at_once) in [
        ("o", false, 1),
        ("o", true, 1),
        ("o", true, 1_000),
        ("m", true, 1),
        ("m", true, 1_000),
        ("om", true, 1),
        ("omm", true, 1_000),
    ] {
        for kind in kinds.chars().cycle().take(bed.size) {
            bed.commit(if kind == 'o' { put(bucket, "k") } else { delete(bucket, "k", &[VersionSelector::Latest]) });
        }
        let mut versions: Vec<_> = versions_of(bed, bucket, "k").into_iter().map(VersionSelector::Id).collect();
        if !is_newest_first {
            versions.reverse();
        }
        let what = format!("deleting objects and markers ({kinds}), newest first {is_newest_first}, {at_once} at once");
        bed.linear_in_sum(&what, |bed| {
            for versions in versions.chunks(at_once) {
                bed.commit(delete(bucket, "k", versions));
            }
        });
        assert!(versions_of(bed, bucket, "k").is_empty());
    }
}

fn buckets(bed: &mut Bed) {
    let created = bed.flat(create_bucket("new"));
    let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
    bed.flat(OwnerChange::DeleteBucket { bucket });
    bed.flat(OwnerChange::SetBucketSetting { bucket: MAIN, setting: BucketSetting::Quota(None) });
    bed.flat(OwnerChange::ChangeBucketTags { bucket: MAIN, set: any(), remove: Vec::new() });
    bed.flat(OwnerChange::MirrorBucket { mirror: MirrorBucket { bucket: MAIN, ..any() }, policy_level: Level::FIRST });
    let mirror = MirrorBucket { bucket: MAIN, digest: [4; 32], ..any() };
    bed.flat(OwnerChange::MirrorBucket { mirror, policy_level: Level(2) });
    bed.linear(OwnerChange::DropBucket { bucket: LOCKED });
    bed.flat(OwnerChange::DropBucket { bucket: MAIN });
    bed.flat(OwnerChange::ClearBucket(ClearBucket { bucket: MAIN, from: Bytes::new(), limit: PAGE as u32 }));
}

#[test]
fn a_command_deletes_a_limited_number_of_multipart_objects() {
    let mut bed = Bed::new(0);
    let bucket = BucketId(1);
    let space = BucketSpace::new(owner(), bucket);
    bed.commit(create_bucket("parts"));
    let mut deletes = Vec::new();
    for upload in (0..3).map(|number| UploadId(id(number))) {
        let part = PartRecord { content: Content::Empty, ..any() }.to_bytes();
        bed.disk.rows.extend((1..=10_000).map(|number| (space.part(upload, number), Some(part.clone()))));
        let manifest = ManifestRecord { parts: (1..=10_000).map(|number| (number, 0)).collect() };
        bed.disk.rows.insert(space.manifest(upload), Some(manifest.to_bytes()));
        let key = upload.to_string();
        let version = VersionSelector::Latest;
        let content = NewContent { content: Content::Parts { bucket, upload }, ..NewContent::empty() };
        bed.commit(OwnerChange::put_object(PutObject { content, ..put_object(bucket, &key) }));
        deletes.push(DeleteObject { key, version, condition: WriteCondition::None, random: 1 });
    }
    let deleted = bed.commit(OwnerChange::DeleteObjects { bucket, deletes, bypass_governance: false });
    assert!(matches!(&deleted, Outcome::ObjectsDeleted(deleted) if deleted.len() == 2), "{deleted:?}");
}
