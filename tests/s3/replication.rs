//! Replication rules, as the SDK sets and reads them. Replication itself is tested with real clients (tests/clients).

use aws_sdk_s3::Client;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_s3::types::{
    AccessControlTranslation, BucketVersioningStatus, DeleteMarkerReplication, DeleteMarkerReplicationStatus,
    Destination, ExistingObjectReplication, ExistingObjectReplicationStatus, Metrics, MetricsStatus,
    ObjectLockConfiguration, ObjectLockEnabled, OwnerOverride, ReplicationConfiguration, ReplicationRule,
    ReplicationRuleFilter, ReplicationRuleStatus, ReplicationStatus, VersioningConfiguration,
};

use crate::support::{code, enable_versioning, other_client, status, test_bucket, unique};

const ROLE: &str = "arn:aws:iam::000000000001:role/replication";

/// Creates another bucket with versioning enabled.
async fn another_bucket(client: &Client) -> String {
    let bucket = unique("destination");
    client.create_bucket().bucket(&bucket).send().await.unwrap();
    enable_versioning(client, &bucket).await;
    bucket
}

fn to(bucket: &str) -> Destination {
    Destination::builder().bucket(format!("arn:aws:s3:::{bucket}")).build().unwrap()
}

fn rule(destination: Destination) -> ReplicationRule {
    let markers = DeleteMarkerReplication::builder().status(DeleteMarkerReplicationStatus::Enabled).build();
    ReplicationRule::builder()
        .id("r")
        .priority(0)
        .status(ReplicationRuleStatus::Enabled)
        .filter(ReplicationRuleFilter::builder().prefix("").build())
        .delete_marker_replication(markers)
        .destination(destination)
        .build()
        .unwrap()
}

fn configuration(rule: ReplicationRule) -> ReplicationConfiguration {
    ReplicationConfiguration::builder().role(ROLE).rules(rule).build().unwrap()
}

/// Returns `ok`, or the code and message of the error.
async fn put(client: &Client, bucket: &str, rule: ReplicationRule) -> String {
    let put =
        client.put_bucket_replication().bucket(bucket).replication_configuration(configuration(rule)).send().await;
    result_text(&put)
}

/// Sets a rule for all objects.
pub async fn replicate(client: &Client, from: &str, to_bucket: &str) {
    assert_eq!(put(client, from, rule(to(to_bucket))).await, "ok");
}

fn result_text<T, E: ProvideErrorMetadata, R>(outcome: &Result<T, SdkError<E, R>>) -> String {
    match outcome {
        Ok(_) => "ok".to_owned(),
        Err(error) => format!("{}: {}", error.code().unwrap_or("none"), error.message().unwrap_or("")),
    }
}

#[tokio::test]
async fn rules_are_returned_until_they_are_removed() {
    let (client, bucket) = test_bucket().await;
    enable_versioning(&client, &bucket).await;
    let get = || client.get_bucket_replication().bucket(&bucket).send();
    let none = get().await;
    assert_eq!((status(&none), code(&none)), (404, "ReplicationConfigurationNotFoundError".to_owned()));

    let translation = AccessControlTranslation::builder().owner(OwnerOverride::Destination).build().unwrap();
    let mut rule = rule(to(&another_bucket(&client).await));
    let destination = rule.destination.as_mut().unwrap();
    destination.account = Some("000000000001".to_owned());
    destination.access_control_translation = Some(translation);
    let existing =
        ExistingObjectReplication::builder().status(ExistingObjectReplicationStatus::Enabled).build().unwrap();
    rule.existing_object_replication = Some(existing);
    assert_eq!(put(&client, &bucket, rule.clone()).await, "ok");
    assert_eq!(get().await.unwrap().replication_configuration().unwrap(), &configuration(rule));

    for _ in 0..2 {
        client.delete_bucket_replication().bucket(&bucket).send().await.unwrap();
        assert_eq!(code(&get().await), "ReplicationConfigurationNotFoundError");
    }
}

#[tokio::test]
async fn both_buckets_must_have_versioning() {
    let (client, bucket) = test_bucket().await;
    let there = unique("destination");
    client.create_bucket().bucket(&there).send().await.unwrap();
    let put = async || put(&client, &bucket, rule(to(&there))).await;
    let of_source = "InvalidRequest: Versioning must be 'Enabled' on the bucket to apply a replication configuration";
    assert_eq!(put().await, of_source);
    enable_versioning(&client, &bucket).await;
    assert_eq!(put().await, "InvalidRequest: Destination bucket must have versioning enabled.");
    enable_versioning(&client, &there).await;
    assert_eq!(put().await, "ok");

    let suspended = VersioningConfiguration::builder().status(BucketVersioningStatus::Suspended).build();
    let suspend = || client.put_bucket_versioning().bucket(&bucket).versioning_configuration(suspended.clone()).send();
    assert_eq!(code(&suspend().await), "InvalidBucketState");
    client.delete_bucket_replication().bucket(&bucket).send().await.unwrap();
    assert_eq!(code(&suspend().await), "ok");
}

#[tokio::test]
async fn invalid_destinations_are_refused() {
    let (client, bucket) = test_bucket().await;
    enable_versioning(&client, &bucket).await;
    let other = other_client().await;
    let of_other = another_bucket(&other).await;
    let own = another_bucket(&client).await;
    let put_to = async |destination: Destination| put(&client, &bucket, rule(destination)).await;
    let elsewhere = |arn: &str| Destination::builder().bucket(arn).build().unwrap();
    assert_eq!(put_to(to("nowhere")).await, "InvalidRequest: Destination bucket must exist.");
    let same = "InvalidRequest: Destination bucket cannot be the same as the source bucket.";
    assert_eq!(put_to(to(&bucket)).await, same);
    assert_eq!(put_to(to(&of_other)).await, "AccessDenied: Access Denied");
    assert_eq!(put_to(elsewhere("there")).await, "InvalidArgument: Invalid bucket ARN.");
    let region = put_to(elsewhere("arn:aws:s3:mars::there")).await;
    assert!(region.starts_with("InvalidRequest: There is no region named mars"), "{region}");

    let mut foreign = to(&own);
    foreign.account = Some("000000000099".to_owned());
    let refused = put_to(foreign).await;
    assert!(refused.starts_with("InvalidRequest: The account 000000000099 does not own"), "{refused}");
    let mut measured = to(&own);
    measured.metrics = Some(Metrics::builder().status(MetricsStatus::Enabled).build().unwrap());
    let refused = "NotImplemented: <Metrics> in <Destination> is not implemented.";
    assert_eq!(put_to(measured).await, refused);

    assert_eq!(put(&other, &bucket, rule(to(&of_other))).await, "AccessDenied: Access Denied");
    assert_eq!(code(&other.get_bucket_replication().bucket(&bucket).send().await), "AccessDenied");
    assert_eq!(code(&other.delete_bucket_replication().bucket(&bucket).send().await), "AccessDenied");
    assert_eq!(
        code(&client.get_bucket_replication().bucket(&bucket).send().await),
        "ReplicationConfigurationNotFoundError"
    );
}

#[tokio::test]
async fn objects_report_their_replication_status() {
    let (client, bucket) = test_bucket().await;
    enable_versioning(&client, &bucket).await;
    let write = async |key: &str| {
        client.put_object().bucket(&bucket).key(key).body(b"x".to_vec().into()).send().await.unwrap();
    };
    let status = async |key: &str| {
        let head = client.head_object().bucket(&bucket).key(key).send().await.unwrap().replication_status;
        let got = client.get_object().bucket(&bucket).key(key).send().await.unwrap().replication_status;
        assert_eq!(head.is_some(), got.is_some());
        head
    };
    write("before").await;
    assert_eq!(put(&client, &bucket, rule(to(&another_bucket(&client).await))).await, "ok");
    write("after").await;
    assert_eq!(status("before").await, None);
    let after = status("after").await;
    assert!(matches!(after, Some(ReplicationStatus::Pending | ReplicationStatus::Completed)), "{after:?}");
}

/// A bucket with Object Lock cannot be a replication source, because changes of locks would not be replicated. It can
/// be a destination, and its own rules then lock the versions that arrive.
#[tokio::test]
async fn a_bucket_with_object_lock_can_be_a_destination_but_no_source() {
    let (client, plain) = test_bucket().await;
    enable_versioning(&client, &plain).await;
    let locked = unique("locked");
    client.create_bucket().bucket(&locked).object_lock_enabled_for_bucket(true).send().await.unwrap();
    let refused = put(&client, &locked, rule(to(&plain))).await;
    assert!(refused.starts_with("InvalidBucketState: An Object Lock configuration is present"), "{refused}");
    assert_eq!(put(&client, &plain, rule(to(&locked))).await, "ok");

    let enabled = ObjectLockConfiguration::builder().object_lock_enabled(ObjectLockEnabled::Enabled).build();
    let lock = client.put_object_lock_configuration().bucket(&plain).object_lock_configuration(enabled);
    assert_eq!(code(&lock.send().await), "InvalidBucketState");
}
