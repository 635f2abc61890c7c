//! Storage classes as the SDK sees them, on a node without tiers. `tests/server/classes.rs` moves the bytes.

use aws_sdk_s3::Client;
use aws_sdk_s3::operation::head_object::HeadObjectOutput;
use aws_sdk_s3::primitives::DateTime;
use aws_sdk_s3::types::{
    CompletedMultipartUpload, CompletedPart, LifecycleExpiration, ObjectAttributes, OptionalObjectAttributes,
    RestoreRequest, StorageClass, Transition, TransitionStorageClass,
};
use onggi_harness::until::until;

use crate::lifecycle;
use crate::support::{code, pattern, status, test_bucket};

async fn head(client: &Client, bucket: &str, key: &str) -> HeadObjectOutput {
    client.head_object().bucket(bucket).key(key).send().await.unwrap()
}

#[tokio::test]
async fn every_class_of_amazon_s3_is_reported_back_and_other_names_need_a_tier() {
    let (client, bucket) = test_bucket().await;
    let put = |class: &str| client.put_object().bucket(&bucket).key("k").storage_class(class.into()).send();
    for name in ["STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE"] {
        put(name).await.unwrap();
        let class = Some(StorageClass::from(name));
        assert_eq!(client.get_object().bucket(&bucket).key("k").send().await.unwrap().storage_class, class);
        let attributes = client.get_object_attributes().bucket(&bucket).key("k");
        assert_eq!(
            attributes.object_attributes(ObjectAttributes::StorageClass).send().await.unwrap().storage_class,
            class
        );
        let listed = client.list_objects_v2().bucket(&bucket).send().await.unwrap();
        assert_eq!(listed.contents()[0].storage_class().unwrap().as_str(), name);
    }
    for name in ["NO_TIER", "glacier", "A".repeat(33).as_str()] {
        let refused = put(name).await;
        assert_eq!((status(&refused), code(&refused)), (400, "InvalidStorageClass".to_owned()), "{name}");
    }
}

#[tokio::test]
async fn an_upload_keeps_its_class_until_it_is_copied_onto_itself() {
    let (client, bucket) = test_bucket().await;
    let begin = client.create_multipart_upload().bucket(&bucket).key("k").storage_class(StorageClass::GlacierIr);
    let upload = begin.send().await.unwrap().upload_id.unwrap();
    let listed = client.list_multipart_uploads().bucket(&bucket).send().await.unwrap();
    assert_eq!(listed.uploads()[0].storage_class(), Some(&StorageClass::GlacierIr));
    let part = client.upload_part().bucket(&bucket).key("k").upload_id(&upload).part_number(1);
    let etag = part.body(pattern(100_000, 1).into()).send().await.unwrap().e_tag;
    let parts =
        CompletedMultipartUpload::builder().parts(CompletedPart::builder().part_number(1).set_e_tag(etag).build());
    let complete = client.complete_multipart_upload().bucket(&bucket).key("k").upload_id(&upload);
    complete.multipart_upload(parts.build()).send().await.unwrap();
    assert_eq!(head(&client, &bucket, "k").await.storage_class, Some(StorageClass::GlacierIr));

    let copy = client.copy_object().bucket(&bucket).key("k").copy_source(format!("{bucket}/k"));
    copy.storage_class(StorageClass::StandardIa).send().await.unwrap();
    assert_eq!(head(&client, &bucket, "k").await.storage_class, Some(StorageClass::StandardIa));
}

#[tokio::test]
async fn a_rule_changes_the_class_and_a_restore_shows_in_headers_and_listings() {
    let (client, bucket) = test_bucket().await;
    client.put_object().bucket(&bucket).key("k").body(pattern(200_000, 1).into()).send().await.unwrap();
    let before = head(&client, &bucket, "k").await;
    let restore = |days| {
        let request = RestoreRequest::builder().set_days(days).build();
        client.restore_object().bucket(&bucket).key("k").restore_request(request).send()
    };
    let refused = restore(Some(1)).await;
    assert_eq!((status(&refused), code(&refused)), (403, "InvalidObjectState".to_owned()));

    let transition = Transition::builder().date(DateTime::from_secs(86_400));
    let mut rule = lifecycle::rule("", LifecycleExpiration::builder().build());
    rule.expiration = None;
    rule.transitions = Some(vec![transition.storage_class(TransitionStorageClass::Glacier).build()]);
    lifecycle::set(&client, &bucket, vec![rule.clone()]).await;
    assert_eq!(client.get_bucket_lifecycle_configuration().bucket(&bucket).send().await.unwrap().rules(), [rule]);
    until("the class has changed", async || head(&client, &bucket, "k").await.storage_class.is_some()).await;
    let after = head(&client, &bucket, "k").await;
    assert_eq!((after.e_tag, after.last_modified, after.restore), (before.e_tag, before.last_modified, None));

    restore(Some(2)).await.unwrap();
    until("the copy is back", async || {
        let state = head(&client, &bucket, "k").await.restore.unwrap();
        state.starts_with(r#"ongoing-request="false", expiry-date=""#)
    })
    .await;
    let list = || client.list_objects_v2().bucket(&bucket);
    assert_eq!(list().send().await.unwrap().contents()[0].restore_status(), None);
    let listed = list().optional_object_attributes(OptionalObjectAttributes::RestoreStatus).send().await.unwrap();
    let state = listed.contents()[0].restore_status().unwrap();
    assert!(state.is_restore_in_progress == Some(false) && state.restore_expiry_date.is_some());

    restore(None).await.unwrap();
    until("the object is back for good", async || head(&client, &bucket, "k").await.storage_class.is_none()).await;
    assert_eq!(head(&client, &bucket, "k").await.restore, None);
}
