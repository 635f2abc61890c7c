//! Object Lock, as backup programs and Terraform use it.

use std::time::{Duration, SystemTime};

use aws_sdk_s3::Client;
use aws_sdk_s3::config::RequestChecksumCalculation;
use aws_sdk_s3::operation::head_object::HeadObjectOutput;
use aws_sdk_s3::primitives::{ByteStream, DateTime};
use aws_sdk_s3::types::{
    BucketVersioningStatus, ChecksumAlgorithm, ChecksumType, CompletedMultipartUpload, CompletedPart, DefaultRetention,
    Delete, ObjectIdentifier, ObjectLockConfiguration, ObjectLockEnabled, ObjectLockLegalHold,
    ObjectLockLegalHoldStatus, ObjectLockMode, ObjectLockRetention, ObjectLockRetentionMode, ObjectLockRule,
    VersioningConfiguration,
};

use crate::support::{SharedClient, client, code, status, test_bucket, unique};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Returns the time `days` days from now, in whole seconds.
fn in_days(days: u32) -> DateTime {
    let seconds = DateTime::from(SystemTime::now() + DAY * days).secs();
    DateTime::from_secs(seconds)
}

async fn locked_bucket() -> (SharedClient, String) {
    let client = client().await;
    let bucket = unique("locked");
    client.create_bucket().bucket(&bucket).object_lock_enabled_for_bucket(true).send().await.unwrap();
    (client, bucket)
}

async fn head(client: &Client, bucket: &str, key: &str) -> HeadObjectOutput {
    client.head_object().bucket(bucket).key(key).send().await.unwrap()
}

fn retention(mode: ObjectLockRetentionMode, until: DateTime) -> ObjectLockRetention {
    ObjectLockRetention::builder().mode(mode).retain_until_date(until).build()
}

fn legal_hold(status: ObjectLockLegalHoldStatus) -> ObjectLockLegalHold {
    ObjectLockLegalHold::builder().status(status).build()
}

async fn set_versioning(client: &Client, bucket: &str, status: BucketVersioningStatus) -> String {
    let configuration = VersioningConfiguration::builder().status(status).build();
    code(&client.put_bucket_versioning().bucket(bucket).versioning_configuration(configuration).send().await)
}

fn configuration(days: Option<i32>) -> ObjectLockConfiguration {
    let rule = days.map(|days| {
        let retention = DefaultRetention::builder().mode(ObjectLockRetentionMode::Governance).days(days).build();
        ObjectLockRule::builder().default_retention(retention).build()
    });
    ObjectLockConfiguration::builder().object_lock_enabled(ObjectLockEnabled::Enabled).set_rule(rule).build()
}

#[tokio::test]
async fn a_backup_is_kept_until_its_time_is_over() {
    let (client, bucket) = locked_bucket().await;
    let versioning = client.get_bucket_versioning().bucket(&bucket).send().await.unwrap();
    assert_eq!(versioning.status(), Some(&BucketVersioningStatus::Enabled));

    let until = in_days(30);
    let put = client.put_object().bucket(&bucket).key("k").body(ByteStream::from_static(b"backup"));
    let put = put.object_lock_mode(ObjectLockMode::Compliance).object_lock_retain_until_date(until);
    let version = put.send().await.unwrap().version_id().unwrap().to_owned();
    let shown = head(&client, &bucket, "k").await;
    assert_eq!(
        (shown.object_lock_mode(), shown.object_lock_retain_until_date()),
        (Some(&ObjectLockMode::Compliance), Some(&until))
    );
    assert_eq!(shown.object_lock_legal_hold_status(), None);

    let delete = || client.delete_object().bucket(&bucket).key("k").version_id(&version);
    let refused = delete().send().await;
    assert_eq!((status(&refused), code(&refused)), (403, "AccessDenied".to_owned()));
    assert_eq!(code(&delete().bypass_governance_retention(true).send().await), "AccessDenied");
    let named = ObjectIdentifier::builder().key("k").version_id(&version).build().unwrap();
    let named = Delete::builder().objects(named).build().unwrap();
    let deleted = client.delete_objects().bucket(&bucket).delete(named).send().await.unwrap();
    assert_eq!(deleted.errors()[0].code(), Some("AccessDenied"));

    let marker = client.delete_object().bucket(&bucket).key("k").send().await.unwrap();
    assert_eq!(marker.delete_marker(), Some(true), "a delete without a version adds a marker");
    assert_eq!(set_versioning(&client, &bucket, BucketVersioningStatus::Suspended).await, "InvalidBucketState");
    assert_eq!(set_versioning(&client, &bucket, BucketVersioningStatus::Enabled).await, "ok");
    assert_eq!(code(&client.delete_bucket().bucket(&bucket).send().await), "BucketNotEmpty");

    let retain = |mode, until| {
        let retention = retention(mode, until);
        client.put_object_retention().bucket(&bucket).key("k").version_id(&version).retention(retention).send()
    };
    assert_eq!(code(&retain(ObjectLockRetentionMode::Compliance, in_days(29)).await), "AccessDenied");
    assert_eq!(code(&retain(ObjectLockRetentionMode::Governance, in_days(60)).await), "AccessDenied");
    retain(ObjectLockRetentionMode::Compliance, until).await.expect("repeating the same request is no error");
    retain(ObjectLockRetentionMode::Compliance, in_days(60)).await.unwrap();
    let got = client.get_object_retention().bucket(&bucket).key("k").version_id(&version).send().await.unwrap();
    assert!(got.retention().unwrap().retain_until_date().unwrap() > &until);
    let got = client.get_object().bucket(&bucket).key("k").version_id(&version).send().await.unwrap();
    assert_eq!(got.body.collect().await.unwrap().into_bytes(), "backup");
}

#[tokio::test]
async fn governance_can_be_bypassed_and_a_legal_hold_cannot() {
    let (client, bucket) = locked_bucket().await;
    let body = ByteStream::from_static(b"kept");
    let put = client.put_object().bucket(&bucket).key("k").body(body).object_lock_mode(ObjectLockMode::Governance);
    let put = put.object_lock_retain_until_date(in_days(1)).send().await.unwrap();
    let held = || client.get_object_legal_hold().bucket(&bucket).key("k").send();
    assert_eq!(code(&held().await), "NoSuchObjectLockConfiguration");

    let hold = |status| client.put_object_legal_hold().bucket(&bucket).key("k").legal_hold(legal_hold(status)).send();
    hold(ObjectLockLegalHoldStatus::On).await.unwrap();
    assert_eq!(head(&client, &bucket, "k").await.object_lock_legal_hold_status(), Some(&ObjectLockLegalHoldStatus::On));
    let delete = || client.delete_object().bucket(&bucket).key("k").version_id(put.version_id().unwrap());
    assert_eq!(code(&delete().bypass_governance_retention(true).send().await), "AccessDenied");
    hold(ObjectLockLegalHoldStatus::Off).await.unwrap();
    assert_eq!(held().await.unwrap().legal_hold().unwrap().status(), Some(&ObjectLockLegalHoldStatus::Off));

    let shorter = || {
        let shorter = retention(ObjectLockRetentionMode::Governance, DateTime::from(SystemTime::now() + DAY / 2));
        client.put_object_retention().bucket(&bucket).key("k").retention(shorter)
    };
    assert_eq!(code(&shorter().send().await), "AccessDenied");
    shorter().bypass_governance_retention(true).send().await.unwrap();
    assert_eq!(code(&delete().send().await), "AccessDenied");
    delete().bypass_governance_retention(true).send().await.unwrap();

    let put = client.put_object().bucket(&bucket).key("k").object_lock_mode(ObjectLockMode::Governance);
    let put = put.object_lock_retain_until_date(in_days(1)).send().await.unwrap();
    let named = ObjectIdentifier::builder().key("k").version_id(put.version_id().unwrap()).build().unwrap();
    let named = Delete::builder().objects(named).build().unwrap();
    let deleted = client.delete_objects().bucket(&bucket).delete(named).bypass_governance_retention(true);
    assert_eq!(deleted.send().await.unwrap().errors(), []);
    client.delete_bucket().bucket(&bucket).send().await.expect("the bucket is empty");
}

/// Terraform sends these requests to create and to remove `aws_s3_bucket_object_lock_configuration`.
#[tokio::test]
async fn a_versioned_bucket_gets_a_default_later() {
    let (client, bucket) = test_bucket().await;
    let set = |days| {
        client.put_object_lock_configuration().bucket(&bucket).object_lock_configuration(configuration(days)).send()
    };
    let get = || client.get_object_lock_configuration().bucket(&bucket).send();
    let unversioned = set(Some(1)).await;
    assert_eq!((status(&unversioned), code(&unversioned)), (409, "InvalidBucketState".to_owned()));
    assert_eq!(code(&get().await), "ObjectLockConfigurationNotFoundError");
    set_versioning(&client, &bucket, BucketVersioningStatus::Enabled).await;
    set(Some(1)).await.unwrap();
    assert_eq!(get().await.unwrap().object_lock_configuration(), Some(&configuration(Some(1))));

    let put = |key: &str| client.put_object().bucket(&bucket).key(key).body(ByteStream::from_static(b"x"));
    put("k").send().await.unwrap();
    let until = *head(&client, &bucket, "k").await.object_lock_retain_until_date().unwrap();
    assert!((in_days(1).secs() - until.secs()).abs() < 60, "a day from now: {until}");
    let unproven =
        aws_sdk_s3::config::Config::builder().request_checksum_calculation(RequestChecksumCalculation::WhenRequired);
    let unproven = put("unproven").customize().config_override(unproven).send().await;
    assert_eq!((status(&unproven), code(&unproven)), (400, "InvalidRequest".to_owned()));

    set(None).await.unwrap();
    assert_eq!(get().await.unwrap().object_lock_configuration(), Some(&configuration(None)));
    put("free").send().await.unwrap();
    assert_eq!(head(&client, &bucket, "free").await.object_lock_mode(), None);
}

#[tokio::test]
async fn copies_and_uploads_in_parts_are_locked_too() {
    let (client, bucket) = locked_bucket().await;
    let until = in_days(3);
    let create = client.create_multipart_upload().bucket(&bucket).key("parts");
    let create = create.object_lock_mode(ObjectLockMode::Governance).object_lock_retain_until_date(until);
    let upload = create.send().await.unwrap().upload_id().unwrap().to_owned();
    let part = client.upload_part().bucket(&bucket).key("parts").upload_id(&upload).part_number(1);
    let part = part.body(ByteStream::from_static(b"part")).send().await.unwrap();
    let part = CompletedPart::builder().part_number(1).set_e_tag(part.e_tag).set_checksum_crc32(part.checksum_crc32);
    let parts = CompletedMultipartUpload::builder().parts(part.build()).build();
    let complete = client.complete_multipart_upload().bucket(&bucket).key("parts").upload_id(&upload);
    complete.multipart_upload(parts).send().await.unwrap();
    assert_eq!(head(&client, &bucket, "parts").await.object_lock_retain_until_date(), Some(&until));

    let copy = |key: &str| client.copy_object().bucket(&bucket).key(key).copy_source(format!("{bucket}/parts"));
    copy("free").send().await.unwrap();
    assert_eq!(head(&client, &bucket, "free").await.object_lock_mode(), None, "a lock is not copied");
    copy("held").object_lock_legal_hold_status(ObjectLockLegalHoldStatus::On).send().await.unwrap();
    let held = head(&client, &bucket, "held").await;
    assert_eq!(held.object_lock_legal_hold_status(), Some(&ObjectLockLegalHoldStatus::On));
}

/// The copy rewrites the data. A composite checksum is not copied, because it is not a checksum of the whole object.
#[tokio::test]
async fn a_copy_from_a_drive_is_locked_whatever_its_checksum() {
    let (client, bucket) = locked_bucket().await;
    let drive = "root--drive";
    let key = unique("composite");
    client.create_bucket().bucket(drive).send().await.ok();
    let create = client.create_multipart_upload().bucket(drive).key(&key).checksum_algorithm(ChecksumAlgorithm::Sha256);
    let upload = create.send().await.unwrap().upload_id().unwrap().to_owned();
    let part = client.upload_part().bucket(drive).key(&key).upload_id(&upload).part_number(1);
    let part = part.checksum_algorithm(ChecksumAlgorithm::Sha256).body(ByteStream::from_static(b"part"));
    let part = part.send().await.unwrap();
    let part = CompletedPart::builder().part_number(1).set_e_tag(part.e_tag).set_checksum_sha256(part.checksum_sha256);
    let parts = CompletedMultipartUpload::builder().parts(part.build()).build();
    let complete =
        client.complete_multipart_upload().bucket(drive).key(&key).upload_id(&upload).multipart_upload(parts);
    let completed = complete.send().await.unwrap();
    assert_eq!(completed.checksum_type(), Some(&ChecksumType::Composite));

    let copy = client.copy_object().bucket(&bucket).key("k").copy_source(format!("{drive}/{key}"));
    copy.object_lock_legal_hold_status(ObjectLockLegalHoldStatus::On).send().await.unwrap();
    let held = head(&client, &bucket, "k").await;
    assert_eq!(held.object_lock_legal_hold_status(), Some(&ObjectLockLegalHoldStatus::On));
}

#[tokio::test]
async fn lock_requests_are_refused_on_a_bucket_without_object_lock() {
    let (client, bucket) = test_bucket().await;
    let put = || client.put_object().bucket(&bucket).key("k").body(ByteStream::from_static(b"x"));
    let held = put().object_lock_legal_hold_status(ObjectLockLegalHoldStatus::On).send().await;
    assert_eq!((status(&held), code(&held)), (400, "InvalidRequest".to_owned()));
    put().send().await.unwrap();
    assert_eq!(code(&client.get_object_retention().bucket(&bucket).key("k").send().await), "InvalidRequest");
    let create = client.create_multipart_upload().bucket(&bucket).key("k");
    let create = create.object_lock_legal_hold_status(ObjectLockLegalHoldStatus::On).send().await;
    assert_eq!(code(&create), "InvalidRequest");

    let drive = "root--drive";
    client.create_bucket().bucket(drive).send().await.ok();
    let lock = client.put_object_lock_configuration().bucket(drive).object_lock_configuration(configuration(None));
    assert_eq!(code(&lock.send().await), "NotImplemented");
}
