//! Samples of the options of versions, and of the records that got them after the first release.

use bytes::Bytes;
use expect_test::expect;
use onggi_storage_engine::format::{Level, Record};

use super::{OWNER, REQUEST, Sample, UPLOAD, headers, inline, object, pairs, samples_of, upload, version_id};
use crate::acl::{Acl, Grant, Grantee, Permission};
use crate::bucket::{BucketPolicyRecord, BucketSetting, LogKeys, LogTarget, Ownership};
use crate::command::{Change, Command};
use crate::id::{BucketId, UserId};
use crate::notification::EventKind;
use crate::object::command::{CopyObject, PutObject, WriteCondition};
use crate::object::lock::ObjectLock;
use crate::object::{
    ChecksumAlgorithm, ChecksumType, Content, CustomerKeyCheck, StorageClass, VersionOptions, VersionRecord,
};
use crate::owner_change::OwnerChange;
use crate::testing::put_object;
use crate::upload::UploadRecord;

fn acl() -> Acl {
    let grants = [
        (Grantee::User(UserId(300)), Permission::FullControl),
        (Grantee::AllUsers, Permission::Read),
        (Grantee::AuthenticatedUsers, Permission::Write),
        (Grantee::LogDelivery, Permission::ReadAcp),
        (Grantee::User(UserId(2)), Permission::WriteAcp),
    ];
    Acl { owner: UserId(300), grants: grants.map(|(grantee, permission)| Grant { grantee, permission }).into() }
}

fn options() -> VersionOptions {
    let customer_key = Some(CustomerKeyCheck { salt: [0xA1; 16], mac: [0xB2; 32] });
    VersionOptions { acl: Some(acl()), customer_key, storage_class: StorageClass::ReducedRedundancy }
}

pub(super) fn samples() -> Vec<Sample> {
    let (bucket, key) = (BucketId(3), || "a/ключ".to_owned());
    let copy = CopyObject {
        source_bucket: BucketId(4),
        source_key: key(),
        source_version: version_id(),
        bucket,
        key: key(),
        condition: WriteCondition::None,
        headers: None,
        tags: None,
        checksum: None,
        lock: ObjectLock::NONE,
        random: 1,
        quota_bytes: None,
    };
    let put = PutObject { content: inline(), ..put_object(bucket, "b") };
    let ownership = BucketSetting::OwnershipControls(Ownership::ObjectWriter);
    let log_target = LogTarget { bucket: "logs".to_owned(), prefix: key(), keys: LogKeys::ByDayOfDelivery };
    let changes = vec![
        OwnerChange::SetBucketSetting { bucket, setting: ownership },
        OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Acl(Some(acl())) },
        OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Encryption(true) },
        OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Quota(Some(300)) },
        OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Logging(Some(log_target)) },
        OwnerChange::SetBucketSetting {
            bucket,
            setting: BucketSetting::Website(Bytes::from_static(b"<WebsiteConfiguration/>")),
        },
        OwnerChange::PutObjectWith { options: options(), event: EventKind::Post, put },
        OwnerChange::CopyObjectWith { options: options(), copy },
        OwnerChange::SetObjectAcl { bucket, key: key(), version: version_id(), acl: None },
        OwnerChange::CreateUploadWith {
            options: options(),
            is_encrypted: true,
            initiator: Some(UserId(2)),
            bucket,
            upload: UPLOAD,
            key: key(),
            headers: headers(),
            tags: pairs(),
            checksum: Some((ChecksumAlgorithm::Crc32c, ChecksumType::FullObject)),
            lock: ObjectLock::NONE,
        },
    ];
    let command = |change| {
        let change = Change::Owner { owner: OWNER, change };
        Command { request: REQUEST, retry: false, time_ms: 1_790_000_000_000, change }
    };
    samples_of(Vec::new(), Vec::new(), changes.into_iter().map(command).collect())
}

/// Returns the bytes that level 2 adds at the end of a record, in hex.
fn added<R: Record + PartialEq + std::fmt::Debug>(record: &R, at_level_1: &R) -> String {
    let (old, new) = (record.to_bytes(), record.to_bytes_at(Level(2)));
    assert_eq!(&R::from_bytes(&new).unwrap(), record);
    assert_eq!(&R::from_bytes(&old).unwrap(), at_level_1);
    assert_eq!((new[0], &new[1..old.len()]), (old[0] + 1, &old[1..]));
    new[old.len()..].iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn records_have_options_from_the_second_level_on() {
    let private = object(Content::Empty);
    expect!["01ac020500ac020001010202030300020401a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b201"]
        .assert_eq(&added(&VersionRecord { options: options(), ..private.clone() }, &private));
    expect!["0001ac020500ac020001010202030300020401a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b20100"]
        .assert_eq(&added(&UploadRecord { options: options(), ..upload() }, &upload()));
    let document = || "{}".to_owned();
    let old = BucketPolicyRecord { document: document(), ..BucketPolicyRecord::default() };
    expect!["01ac020500ac020001010202030300020402"]
        .assert_eq(&added(&BucketPolicyRecord { acl: Some(acl()), policy_level: Level(2), ..old.clone() }, &old));
}
