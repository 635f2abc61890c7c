//! If-Match and If-None-Match on writes are checked at the commit, so exactly one of many writers succeeds. Updates
//! that compete with If-Match are tested with object_store (tests/clients).

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart, Delete, ObjectIdentifier};
use serde_json::json;

use crate::policies::{allow, keys, other_account, set_policy};
use crate::support::{code, other_client, pattern, status, test_bucket};

const WRITERS: usize = 50;

async fn winners_of_create(client: &Client, bucket: &str, key: &str, body: impl Fn(usize) -> Vec<u8>) -> usize {
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let put = client.put_object().bucket(bucket).key(key).if_none_match("*").body(body(writer).into());
            tokio::spawn(async move {
                let outcome = put.send().await;
                let won = outcome.is_ok();
                assert!(won || matches!(status(&outcome), 412 | 409), "{outcome:?}");
                won.then_some(writer)
            })
        })
        .collect();
    let mut winners = Vec::new();
    for writer in writers {
        winners.extend(writer.await.unwrap());
    }
    let got = client.get_object().bucket(bucket).key(key).send().await.unwrap();
    let bytes = got.body.collect().await.unwrap().into_bytes();
    assert!(winners.iter().all(|&winner| bytes == body(winner)), "the stored object is the winner's");
    winners.len()
}

#[tokio::test]
async fn one_of_fifty_creates_a_lock_file() {
    let (client, bucket) = test_bucket().await;
    for round in 0..3 {
        let key = format!("lock-{round}");
        assert_eq!(
            winners_of_create(&client, &bucket, &key, |writer| format!("writer {writer}").into_bytes()).await,
            1
        );
    }
    let large = |writer: usize| pattern(40_000, writer as u64);
    assert_eq!(winners_of_create(&client, &bucket, "large", large).await, 1);
}

#[tokio::test]
async fn conditions_and_their_codes() {
    let (client, bucket) = test_bucket().await;
    let put = |key: &str| client.put_object().bucket(&bucket).key(key).body(ByteStream::from_static(b"x"));
    let missing = put("none").if_match("\"9bb58f26192e4ba00f01e2e7b136bbd8\"").send().await;
    assert_eq!((status(&missing), code(&missing)), (404, "NoSuchKey".to_owned()));
    assert_eq!(code(&put("none").if_match("*").send().await), "NoSuchKey");
    let first = put("k").if_none_match("*").send().await.unwrap();
    let again = put("k").if_none_match("*").send().await;
    assert_eq!((status(&again), code(&again)), (412, "PreconditionFailed".to_owned()));
    assert_eq!(status(&put("k").if_match("\"9bb58f26192e4ba00f01e2e7b136bbd8\"").send().await), 412);
    assert!(put("k").if_match(first.e_tag().unwrap().trim_matches('"')).send().await.is_ok(), "unquoted too");
    assert_eq!(status(&put("k").if_none_match(first.e_tag().unwrap()).send().await), 412);
    put("k").if_none_match("\"9bb58f26192e4ba00f01e2e7b136bbd8\"").send().await.unwrap();
    put("new").if_none_match(first.e_tag().unwrap()).send().await.unwrap();
    assert_eq!(status(&put("k").if_none_match("*").if_match("*").send().await), 501);
}

#[tokio::test]
async fn conditional_deletes() {
    let (client, bucket) = test_bucket().await;
    let put = client.put_object().bucket(&bucket).key("k").body(ByteStream::from_static(b"x")).send().await.unwrap();
    let delete = || client.delete_object().bucket(&bucket).key("k");
    let refused = delete().if_match("\"9bb58f26192e4ba00f01e2e7b136bbd8\"").send().await;
    assert_eq!((status(&refused), code(&refused)), (412, "PreconditionFailed".to_owned()));
    let named = ObjectIdentifier::builder().key("k").e_tag("\"9bb58f26192e4ba00f01e2e7b136bbd8\"").build().unwrap();
    let named = Delete::builder().objects(named).build().unwrap();
    let deleted = client.delete_objects().bucket(&bucket).delete(named).send().await.unwrap();
    assert_eq!(deleted.errors()[0].code(), Some("PreconditionFailed"));
    delete().if_match(put.e_tag().unwrap()).send().await.unwrap();
    assert_eq!(status(&client.head_object().bucket(&bucket).key("k").send().await), 404);
}

#[tokio::test]
async fn a_policy_demands_that_nothing_is_overwritten() {
    let (owner, bucket) = test_bucket().await;
    let mut creates = allow(&other_account().await, json!(["s3:PutObject"]), keys(&bucket, "*"));
    let mut sends_parts = creates.clone();
    creates["Condition"] = json!({"Null": {"s3:if-none-match": "false"}});
    sends_parts["Condition"] = json!({"Bool": {"s3:ObjectCreationOperation": "false"}});
    let reads = allow(&other_account().await, json!(["s3:GetObject"]), keys(&bucket, "*"));
    set_policy(&owner, &bucket, json!([creates, sends_parts, reads])).await;
    let client = other_client().await;

    let put = || client.put_object().bucket(&bucket).key("k");
    put().if_none_match("*").send().await.unwrap();
    assert_eq!(status(&put().send().await), 403);
    assert_eq!(
        status(&put().if_none_match("\"9bb58f26192e4ba00f01e2e7b136bbd8\"").send().await),
        403,
        "it would overwrite"
    );
    let source = format!("{bucket}/k");
    let copy = || client.copy_object().bucket(&bucket).key("copy").copy_source(&source);
    assert_eq!(status(&copy().send().await), 403);
    copy().if_none_match("*").send().await.unwrap();

    let created = client.create_multipart_upload().bucket(&bucket).key("parts").send().await.unwrap();
    let upload = created.upload_id().unwrap();
    let copy_part = client.upload_part_copy().bucket(&bucket).key("parts").upload_id(upload).part_number(2);
    copy_part.copy_source(&source).send().await.unwrap();
    let part = client.upload_part().bucket(&bucket).key("parts").upload_id(upload).part_number(1).send().await.unwrap();
    let part = CompletedPart::builder().part_number(1).set_e_tag(part.e_tag).build();
    let complete = client.complete_multipart_upload().bucket(&bucket).key("parts").upload_id(upload);
    let complete = complete.multipart_upload(CompletedMultipartUpload::builder().parts(part).build());
    assert_eq!(status(&complete.clone().send().await), 403);
    complete.if_none_match("*").send().await.unwrap();
}

#[tokio::test]
async fn a_policy_demands_the_etag_of_what_is_deleted() {
    let (client, bucket) = test_bucket().await;
    let denied = json!({
        "Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": keys(&bucket, "*"),
        "Condition": {"Null": {"s3:if-match": "true"}},
    });
    set_policy(&client, &bucket, json!([denied])).await;
    let mut etag = String::new();
    for key in ["a", "b", "c"] {
        etag = client.put_object().bucket(&bucket).key(key).send().await.unwrap().e_tag.unwrap();
    }
    let delete = || client.delete_object().bucket(&bucket).key("a");
    assert_eq!(status(&delete().send().await), 403);
    assert_eq!(status(&delete().if_match("\"foreign\"").send().await), 412);
    assert_eq!(status(&client.rename_object().bucket(&bucket).key("z").rename_source("a").send().await), 403);
    delete().if_match(&etag).send().await.unwrap();

    let with_etag = ObjectIdentifier::builder().key("b").e_tag(&etag).build().unwrap();
    let without = ObjectIdentifier::builder().key("c").build().unwrap();
    let both = Delete::builder().objects(with_etag).objects(without).build().unwrap();
    let deleted = client.delete_objects().bucket(&bucket).delete(both).send().await.unwrap();
    assert_eq!(deleted.deleted()[0].key(), Some("b"));
    assert_eq!(deleted.errors()[0].code(), Some("AccessDenied"));
}
