//! Requests in MinIO's dialect whose outcome depends on what is stored.

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{Delete, ObjectIdentifier};
use onggi_cluster::metadata::dialect::Dialect;

use crate::support::{client_with, code, start};

const BUCKET: &str = "site";

async fn put(client: &Client, key: &str) {
    client.put_object().bucket(BUCKET).key(key).body(key.as_bytes().to_vec().into()).send().await.unwrap();
}

async fn keys(client: &Client) -> Vec<String> {
    let page = client.list_objects_v2().bucket(BUCKET).send().await.unwrap();
    page.contents().iter().map(|object| object.key().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn literal_keys_stay_reachable_and_new_keys_lose_their_slashes() {
    let server = start().await;
    let client = client_with(&server.endpoint(), &server.access_key, &server.secret);
    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    put(&client, "/old").await;
    put(&client, "old").await;
    let dialect = Dialect::Minio { has_literal_keys: true, has_earlier_rights: true };
    server.services.cluster.set_dialect(dialect).await.unwrap();

    put(&client, "/new").await;
    client.copy_object().bucket(BUCKET).key("//copy").copy_source("site//new").send().await.unwrap();
    assert_eq!(keys(&client).await, ["/old", "copy", "new", "old"]);
    let old = client.get_object().bucket(BUCKET).key("/old").send().await.unwrap();
    assert_eq!(old.body.collect().await.unwrap().to_vec(), b"/old");

    let objects = ["/old", "/new"].map(|key| ObjectIdentifier::builder().key(key).build().unwrap());
    let delete = Delete::builder().set_objects(Some(objects.to_vec())).build().unwrap();
    client.delete_objects().bucket(BUCKET).delete(delete).send().await.unwrap();
    assert_eq!(keys(&client).await, ["copy", "old"]);

    assert_eq!(code(&client.create_bucket().bucket(BUCKET).send().await), "BucketAlreadyOwnedByYou");
    client.create_bucket().bucket("xn--site").send().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_applies_to_the_key_without_its_slashes() {
    let server = start().await;
    server.services.cluster.set_dialect(Dialect::MINIO).await.unwrap();
    let client = client_with(&server.endpoint(), &server.access_key, &server.secret);
    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    put(&client, "secret/a").await;
    put(&client, "open").await;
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
