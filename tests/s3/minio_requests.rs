//! Requests in MinIO's dialect whose outcome depends on what is stored.

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{Delete, ObjectIdentifier};
use onggi_cluster::metadata::dialect::Dialect;

use crate::support::{client_with, code, start};

const BUCKET: &str = "site";

async fn put(client: &Client, key: &str) {
    client.put_object().bucket(BUCKET).key(key).body(key.as_bytes().to_vec().into()).send().await.unwrap();
}

async fn get(client: &Client, key: &str) -> Vec<u8> {
    let object = client.get_object().bucket(BUCKET).key(key).send().await.unwrap();
    object.body.collect().await.unwrap().to_vec()
}

async fn keys(client: &Client) -> Vec<String> {
    let page = client.list_objects_v2().bucket(BUCKET).send().await.unwrap();
    page.contents().iter().map(|object| object.key().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_store_with_literal_keys_only_reads_reach_the_key_without_its_slashes() {
    let server = start().await;
    let client = client_with(&server.endpoint(), &server.access_key, &server.secret);
    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    put(&client, "/old").await;
    put(&client, "old").await;
    let dialect = Dialect::Minio { has_literal_keys: true, has_earlier_rights: true };
    server.services.cluster.set_dialect(dialect).await.unwrap();

    assert_eq!(get(&client, "/old").await, b"/old");

    // The repetitions are those of a client that has lost the response.
    let object = ObjectIdentifier::builder().key("/old").build().unwrap();
    let delete = Delete::builder().objects(object).build().unwrap();
    for _ in 0..2 {
        client.delete_object().bucket(BUCKET).key("/old").send().await.unwrap();
        client.delete_objects().bucket(BUCKET).delete(delete.clone()).send().await.unwrap();
    }
    assert_eq!(keys(&client).await, ["old"]);
    assert_eq!(get(&client, "/old").await, b"old");

    client.copy_object().bucket(BUCKET).key("//a//copy").copy_source("site//old").send().await.unwrap();
    put(&client, "/old").await;
    assert_eq!(keys(&client).await, ["//a//copy", "/old", "old"]);
    assert_eq!(get(&client, "old").await, b"old");

    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    client.create_bucket().bucket("xn--site").send().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_applies_to_the_key_without_its_slashes() {
    let server = start().await;
    // With the earlier rights, a bucket policy applies to other accounts too.
    let dialect = Dialect::Minio { has_literal_keys: false, has_earlier_rights: true };
    server.services.cluster.set_dialect(dialect).await.unwrap();
    let client = client_with(&server.endpoint(), &server.access_key, &server.secret);
    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    assert_eq!(code(&client.create_bucket().bucket(BUCKET).send().await), "BucketAlreadyOwnedByYou");
    put(&client, "secret/a").await;
    put(&client, "/open").await;
    assert_eq!(keys(&client).await, ["open", "secret/a"]);
    let policy = r#"{"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": "arn:aws:s3:::site/*"},
        {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/secret/*"}]}"#;
    client.put_bucket_policy().bucket(BUCKET).policy(policy).send().await.unwrap();

    let other = client_with(&server.endpoint(), &server.other.access_key, server.other.secret.expose());
    other.get_object().bucket(BUCKET).key("/open").send().await.unwrap();
    assert_eq!(code(&other.get_object().bucket(BUCKET).key("/secret/a").send().await), "AccessDenied");
    let copy = other.copy_object().bucket(BUCKET).key("copy").copy_source("site//secret/a").send().await;
    assert_eq!(code(&copy), "AccessDenied");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_entry_of_an_archive_is_stored_before_the_whole_is_verified() {
    let server = start().await;
    server.services.cluster.set_dialect(Dialect::MINIO).await.unwrap();
    let client = client_with(&server.endpoint(), &server.access_key, &server.secret);
    client.create_bucket().bucket(BUCKET).send().await.unwrap();

    // One entry with the name `a` and 512 bytes.
    let mut archive = vec![0_u8; 512];
    archive[0] = b'a';
    archive[124..135].copy_from_slice(b"00000001000");
    archive[148..156].fill(b' ');
    let sum: u32 = archive.iter().map(|byte| u32::from(*byte)).sum();
    archive[148..154].copy_from_slice(format!("{sum:06o}").as_bytes());
    archive.extend([7; 512]);
    let upload = || {
        let put = client.put_object().bucket(BUCKET).key("all.tar").metadata("snowball-auto-extract", "true");
        put.body(archive.clone().into())
    };

    assert_eq!(code(&upload().content_md5("AAAAAAAAAAAAAAAAAAAAAA==").send().await), "BadDigest");
    assert!(keys(&client).await.is_empty());
    upload().send().await.unwrap();
    assert_eq!(keys(&client).await, ["a"]);
    assert_eq!(get(&client, "a").await, [7_u8; 512]);
}
