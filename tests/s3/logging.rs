//! Access logs of buckets (docs/s3/notifications.md): which requests are recorded, in which form, and where they go.

use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{
    BucketLoggingStatus, LoggingEnabled, PartitionDateSource, PartitionedPrefix, TargetObjectKeyFormat,
};
use serde_json::json;

use crate::policies::{get, set_policy};
use crate::support::{code, other_client, server, test_bucket, unique};

async fn log_to(client: &Client, bucket: &str, target: &str, format: Option<TargetObjectKeyFormat>) -> String {
    let enabled =
        LoggingEnabled::builder().target_bucket(target).target_prefix("p/").set_target_object_key_format(format);
    let status = BucketLoggingStatus::builder().logging_enabled(enabled.build().unwrap()).build();
    code(&client.put_bucket_logging().bucket(bucket).bucket_logging_status(status).send().await)
}

/// Delivers the recorded requests until the logs have `lines` lines.
async fn logs(client: &Client, target: &str, lines: usize) -> (Vec<String>, Vec<String>) {
    let begun = Instant::now();
    loop {
        server().await.services.access_logs.deliver("us-east-1", Duration::ZERO).await;
        let mut keys = Vec::new();
        let mut records = Vec::new();
        for object in client.list_objects_v2().bucket(target).send().await.unwrap().contents() {
            let key = object.key().unwrap();
            let log = client.get_object().bucket(target).key(key).send().await.unwrap();
            let text = String::from_utf8(log.body.collect().await.unwrap().to_vec()).unwrap();
            records.extend(text.lines().map(str::to_owned));
            keys.push(key.to_owned());
        }
        if records.len() >= lines {
            return (keys, records);
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "{records:#?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Splits a record as tools do: at spaces that are not between quotation marks or brackets.
fn fields(record: &str) -> Vec<String> {
    let mut fields = vec![String::new()];
    let mut end = None;
    for character in record.chars() {
        match (end, character) {
            (None, ' ') => fields.push(String::new()),
            (None, '"' | '[') => end = Some(if character == '"' { '"' } else { ']' }),
            (Some(last), character) if character == last => end = None,
            (_, character) => fields.last_mut().unwrap().push(character),
        }
    }
    fields
}

#[tokio::test]
async fn requests_are_recorded_in_the_format_of_amazon() {
    let (client, bucket) = test_bucket().await;
    let target = unique("logs");
    client.create_bucket().bucket(&target).send().await.unwrap();
    assert_eq!(log_to(&client, &bucket, &target, None).await, "ok");
    client.put_object().bucket(&bucket).key("a b\"c").body(b"hello".to_vec().into()).send().await.unwrap();
    client
        .get_object()
        .bucket(&bucket)
        .key("a b\"c")
        .range("bytes=1-2")
        .send()
        .await
        .unwrap()
        .body
        .collect()
        .await
        .unwrap();
    assert_eq!(code(&client.get_object().bucket(&bucket).key("none").send().await), "NoSuchKey");
    assert_eq!(code(&other_client().await.get_object().bucket(&bucket).key("x").send().await), "AccessDenied");
    get(&*server().await, &format!("/{bucket}/x"), &[]).await;

    let (keys, records) = logs(&client, &target, 5).await;
    assert!(keys.iter().all(|key| key.starts_with("p/20")), "{keys:?}");
    let found = |operation: &str, status: &str, requester: &str| {
        let mut split = records.iter().map(|record| fields(record));
        let is_it = |record: &Vec<String>| {
            (&*record[6], &*record[9], record[4].trim_start_matches('0')) == (operation, status, requester)
        };
        split.find(is_it).unwrap_or_else(|| panic!("{operation} {status} {requester}: {records:#?}"))
    };
    let put = found("REST.PUT.OBJECT", "200", "1");
    assert_eq!(put.len(), 27, "{put:?}");
    assert_eq!((&*put[1], &*put[7], &*put[12]), (&*bucket, "a%20b%22c", "5"));
    assert_eq!((&*put[3], &*put[19], &*put[21], &*put[26]), ("127.0.0.1", "SigV4", "AuthHeader", "us-east-1"));
    let read = found("REST.GET.OBJECT", "206", "1");
    assert_eq!((&*read[11], &*read[12]), ("2", "5"), "bytes sent and of the object");
    assert_eq!(found("REST.GET.OBJECT", "404", "1")[10], "NoSuchKey");
    assert_eq!(found("REST.GET.OBJECT", "403", "2")[10], "AccessDenied");
    assert_eq!(found("REST.GET.OBJECT", "403", "-")[10], "AccessDenied");

    let off = BucketLoggingStatus::builder().build();
    client.put_bucket_logging().bucket(&bucket).bucket_logging_status(off).send().await.unwrap();
    assert!(client.get_bucket_logging().bucket(&bucket).send().await.unwrap().logging_enabled().is_none());
}

#[tokio::test]
async fn logs_go_to_buckets_of_the_same_owner() {
    let (client, bucket) = test_bucket().await;
    let locked = unique("locked");
    let of_other = unique("others");
    client.create_bucket().bucket(&locked).object_lock_enabled_for_bucket(true).send().await.unwrap();
    let other = other_client().await;
    other.create_bucket().bucket(&of_other).send().await.unwrap();
    assert_eq!(log_to(&client, &bucket, "no-such-bucket", None).await, "InvalidTargetBucketForLogging");
    assert_eq!(log_to(&client, &bucket, &locked, None).await, "InvalidTargetBucketForLogging");
    assert_eq!(log_to(&client, &bucket, &of_other, None).await, "AccessDenied");
    let allow = json!([{"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject",
        "Resource": format!("arn:aws:s3:::{of_other}/*")}]);
    set_policy(&other, &of_other, allow).await;
    assert_eq!(log_to(&client, &bucket, &of_other, None).await, "InvalidTargetBucketForLogging");

    // Grant access to the logging service, as AWS's guide and Terraform's modules do.
    let target = unique("logs");
    client.create_bucket().bucket(&target).send().await.unwrap();
    let delivery = json!([{"Effect": "Allow", "Principal": {"Service": "logging.s3.amazonaws.com"}, "Action": "s3:PutObject",
        "Resource": format!("arn:aws:s3:::{target}/*"),
        "Condition": {"ArnLike": {"aws:SourceArn": format!("arn:aws:s3:::{bucket}")}}}]);
    set_policy(&client, &target, delivery).await;
    let by_day = PartitionedPrefix::builder().partition_date_source(PartitionDateSource::EventTime).build();
    let by_day = TargetObjectKeyFormat::builder().partitioned_prefix(by_day).build();
    assert_eq!(log_to(&client, &bucket, &target, Some(by_day.clone())).await, "ok");
    let got = client.get_bucket_logging().bucket(&bucket).send().await.unwrap();
    assert_eq!(got.logging_enabled().unwrap().target_object_key_format(), Some(&by_day));
    client.list_objects_v2().bucket(&bucket).send().await.unwrap();
    let (keys, _) = logs(&client, &target, 1).await;
    let folder = format!("p/000000000001/us-east-1/{bucket}/20");
    assert!(keys.iter().all(|key| key.starts_with(&folder) && key.contains("-00-00-00-")), "{keys:?}");
}
