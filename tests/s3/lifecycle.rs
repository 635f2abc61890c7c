//! Lifecycle rules, as the SDK sets and reads them, and what they remove on a running node.

use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::{ByteStream, DateTime};
use aws_sdk_s3::types::{
    AbortIncompleteMultipartUpload, BucketLifecycleConfiguration, CompletedMultipartUpload, CompletedPart,
    ExpirationStatus, LifecycleExpiration, LifecycleRule, LifecycleRuleAndOperator, LifecycleRuleFilter,
    NoncurrentVersionExpiration, Tag, TaggingDirective, Transition, TransitionDefaultMinimumObjectSize,
    TransitionStorageClass,
};

use crate::support::{code, other_client, status, test_bucket};

const LIMIT: Duration = Duration::from_secs(120);

pub fn rule(prefix: &str, expiration: LifecycleExpiration) -> LifecycleRule {
    LifecycleRule::builder()
        .id(format!("of {prefix}"))
        .status(ExpirationStatus::Enabled)
        .filter(LifecycleRuleFilter::builder().prefix(prefix).build())
        .expiration(expiration)
        .build()
        .unwrap()
}

fn long_ago() -> LifecycleExpiration {
    LifecycleExpiration::builder().date(DateTime::from_secs(86_400)).build()
}

pub async fn set(client: &Client, bucket: &str, rules: Vec<LifecycleRule>) {
    let rules = BucketLifecycleConfiguration::builder().set_rules(Some(rules)).build().unwrap();
    client.put_bucket_lifecycle_configuration().bucket(bucket).lifecycle_configuration(rules).send().await.unwrap();
}

async fn put(client: &Client, bucket: &str, key: &str) -> Option<String> {
    let body = ByteStream::from_static(b"body");
    client.put_object().bucket(bucket).key(key).body(body).send().await.unwrap().expiration
}

async fn keys(client: &Client, bucket: &str) -> Vec<String> {
    let listed = client.list_objects_v2().bucket(bucket).send().await.unwrap();
    listed.contents().iter().filter_map(|object| object.key.clone()).collect()
}

/// The node applies changed rules at once, but does not report when it is done, so this polls.
async fn wait_for_keys(client: &Client, bucket: &str, expected: &[&str]) {
    let all_gone = async {
        while keys(client, bucket).await != expected {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let gone = tokio::time::timeout(LIMIT, all_gone).await;
    assert!(gone.is_ok(), "still there: {:?}", keys(client, bucket).await);
}

#[tokio::test]
async fn rules_are_returned_until_they_are_removed() {
    let (client, bucket) = test_bucket().await;
    let get = || client.get_bucket_lifecycle_configuration().bucket(&bucket).send();
    let none = get().await;
    assert_eq!((status(&none), code(&none)), (404, "NoSuchLifecycleConfiguration".to_owned()));

    let tag = Tag::builder().key("k").value("v").build().unwrap();
    let both = LifecycleRuleAndOperator::builder().prefix("a b/").tags(tag).object_size_greater_than(0).build();
    let noncurrent = NoncurrentVersionExpiration::builder().noncurrent_days(3).newer_noncurrent_versions(2).build();
    let abort = AbortIncompleteMultipartUpload::builder().days_after_initiation(7).build();
    let mut rules = vec![
        rule("logs/", LifecycleExpiration::builder().days(30).build()),
        rule("old/", LifecycleExpiration::builder().date(DateTime::from_secs(4_102_444_800)).build()),
        rule("markers/", LifecycleExpiration::builder().expired_object_delete_marker(true).build()),
    ];
    rules[0].abort_incomplete_multipart_upload = Some(abort);
    rules[1].filter = Some(LifecycleRuleFilter::builder().and(both).build());
    rules[1].noncurrent_version_expiration = Some(noncurrent);
    set(&client, &bucket, rules.clone()).await;
    let existing = get().await.unwrap();
    assert_eq!(existing.rules(), rules);
    let size = Some(&TransitionDefaultMinimumObjectSize::AllStorageClasses128K);
    assert_eq!(existing.transition_default_minimum_object_size(), size);

    for _ in 0..2 {
        client.delete_bucket_lifecycle().bucket(&bucket).send().await.unwrap();
    }
    assert_eq!(code(&get().await), "NoSuchLifecycleConfiguration");
}

#[tokio::test]
async fn unsupported_rules_are_refused() {
    let (client, bucket) = test_bucket().await;
    let transition = Transition::builder().days(30).storage_class(TransitionStorageClass::from("NO_TIER")).build();
    let mut moved = rule("", LifecycleExpiration::builder().days(60).build());
    moved.transitions = Some(vec![transition]);
    let put = |bucket: &str, rule: LifecycleRule| {
        let rules = BucketLifecycleConfiguration::builder().rules(rule).build().unwrap();
        client.put_bucket_lifecycle_configuration().bucket(bucket).lifecycle_configuration(rules).send()
    };
    assert_eq!(code(&put(&bucket, moved).await), "InvalidStorageClass");
    // Another test may have created the drive already.
    let _ = client.create_bucket().bucket("root--drive").send().await;
    let drive = put("root--drive", rule("", long_ago())).await;
    assert_eq!((status(&drive), code(&drive)), (501, "NotImplemented".to_owned()));
    let others = other_client().await;
    assert_eq!(code(&others.get_bucket_lifecycle_configuration().bucket(&bucket).send().await), "AccessDenied");
}

#[tokio::test]
async fn a_date_in_the_past_expires_objects_at_once() {
    let (client, bucket) = test_bucket().await;
    for key in ["kept", "logs/1", "logs/2"] {
        assert_eq!(put(&client, &bucket, key).await, None);
    }
    set(&client, &bucket, vec![rule("logs/", long_ago())]).await;
    wait_for_keys(&client, &bucket, &["kept"]).await;

    let head = client.head_object().bucket(&bucket).key("kept").send().await.unwrap();
    assert_eq!(head.expiration(), None);
    let told = put(&client, &bucket, "logs/3").await;
    assert_eq!(told.as_deref(), Some(r#"expiry-date="Fri, 02 Jan 1970 00:00:00 GMT", rule-id="of%20logs%2F""#));
}

/// AWS SDKs send any number of days, even more than a date can hold.
#[tokio::test]
async fn copies_and_multipart_uploads_report_their_expiration() {
    let (client, bucket) = test_bucket().await;
    let mut tagged = rule("", LifecycleExpiration::builder().days(i32::MAX).build());
    let tag = Tag::builder().key("goes").value("1").build().unwrap();
    tagged.filter = Some(LifecycleRuleFilter::builder().tag(tag).build());
    set(&client, &bucket, vec![tagged]).await;
    let told = Some(r#"expiry-date="Fri, 31 Dec 9999 23:59:59 GMT", rule-id="of%20""#);

    let created = client.create_multipart_upload().bucket(&bucket).key("k").tagging("goes=1").send().await.unwrap();
    let upload = created.upload_id().unwrap();
    let part = client.upload_part().bucket(&bucket).key("k").upload_id(upload).part_number(1).send().await.unwrap();
    let part = CompletedPart::builder().part_number(1).set_e_tag(part.e_tag).build();
    let parts = CompletedMultipartUpload::builder().parts(part).build();
    let complete = client.complete_multipart_upload().bucket(&bucket).key("k").upload_id(upload);
    assert_eq!(complete.multipart_upload(parts).send().await.unwrap().expiration(), told);

    let copy = |to: &str| client.copy_object().bucket(&bucket).key(to).copy_source(format!("{bucket}/k"));
    assert_eq!(copy("tagged").send().await.unwrap().expiration(), told);
    assert_eq!(client.get_object().bucket(&bucket).key("tagged").send().await.unwrap().expiration(), told);
    let untagged = copy("untagged").tagging_directive(TaggingDirective::Replace).send().await.unwrap();
    assert_eq!(untagged.expiration(), None);
}

#[tokio::test]
async fn a_multipart_upload_reports_its_abort_date() {
    let (client, bucket) = test_bucket().await;
    let abort = AbortIncompleteMultipartUpload::builder().days_after_initiation(7).build();
    let mut rule = rule("big/", LifecycleExpiration::builder().days(30).build());
    rule.abort_incomplete_multipart_upload = Some(abort);
    set(&client, &bucket, vec![rule]).await;
    let created = client.create_multipart_upload().bucket(&bucket).key("big/1").send().await.unwrap();
    assert_eq!(created.abort_rule_id(), Some("of big/"));
    let upload = created.upload_id().unwrap();
    let listed = client.list_parts().bucket(&bucket).key("big/1").upload_id(upload).send().await.unwrap();
    assert_eq!(listed.abort_rule_id(), Some("of big/"));
    assert_eq!(listed.abort_date().unwrap().secs() % 86_400, 0);
    let other = client.create_multipart_upload().bucket(&bucket).key("other").send().await.unwrap();
    assert_eq!((other.abort_rule_id(), other.abort_date()), (None, None));
}
