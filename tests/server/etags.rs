//! Tests `s3.etag` and the setting of a bucket: which uploads get an opaque ETag, and that such objects work.

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use md5::{Digest, Md5};
use tempfile::TempDir;

use crate::node::{ACCESS_KEY, Node, SECRET_KEY, server};
use crate::s3_client::{pattern, with_retries};

const BUCKET: &str = "jars";
const PART: usize = 5 << 20;

fn md5_etag(body: &[u8]) -> String {
    format!("\"{}\"", hex::encode(Md5::digest(body)))
}

#[track_caller]
fn assert_opaque(etag: &str, parts: usize) {
    assert!(etag.ends_with(&format!("{}-{parts}\"", hex::encode("opaque"))), "{etag}");
}

async fn start(flags: &[&str]) -> (Node, Client) {
    let node = Node::start(flags);
    let client = with_retries(&node.s3_client());
    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    // This command waits until the new store has reached its format level.
    node.admin_ok(&["bucket", "etag", BUCKET, "default"]);
    (node, client)
}

async fn put(client: &Client, key: &str, body: &[u8]) -> String {
    client.put_object().bucket(BUCKET).key(key).body(body.to_vec().into()).send().await.unwrap().e_tag.unwrap()
}

async fn get(client: &Client, key: &str) -> (String, Vec<u8>) {
    let got = client.get_object().bucket(BUCKET).key(key).send().await.unwrap();
    (got.e_tag.unwrap(), got.body.collect().await.unwrap().to_vec())
}

#[tokio::test]
async fn only_the_hashes_that_the_client_asks_for_are_computed() {
    let (node, client) = start(&["--set", "s3.etag=opaque"]).await;
    let body = pattern(1 << 20, 1);
    let etag = put(&client, "key", &body).await;
    assert_opaque(&etag, 1);
    assert!(get(&client, "key").await == (etag.clone(), body.clone()));
    assert_eq!(put(&client, "empty", b"").await, md5_etag(b""));

    let put_body = || client.put_object().bucket(BUCKET).key("key").body(body.clone().into());
    assert_ne!(put_body().if_match(&etag).send().await.unwrap().e_tag.unwrap(), etag);
    assert_eq!(put_body().if_match(&etag).send().await.unwrap_err().code(), Some("PreconditionFailed"));

    let with_md5 = put_body().content_md5(STANDARD.encode(Md5::digest(&body))).send().await.unwrap();
    assert_eq!(with_md5.e_tag.unwrap(), md5_etag(&body));
    let wrong_md5 = put_body().content_md5(STANDARD.encode([0_u8; 16])).send().await.unwrap_err();
    assert_eq!(wrong_md5.code(), Some("BadDigest"));
    assert_eq!(put_body().checksum_crc32("AAAAAA==").send().await.unwrap_err().code(), Some("BadDigest"));

    let bare = crate::http::s3(&node, Method::PUT, "/jars/bare", b"no checksum").await;
    assert_opaque(bare.headers()["etag"].to_str().unwrap(), 1);
    assert!(!bare.headers().contains_key("x-amz-checksum-crc64nvme"));
}

#[tokio::test]
async fn parts_with_and_without_an_md5_make_one_object() {
    let (node, client) = start(&["--set", "s3.etag=opaque"]).await;
    let bodies = [pattern(PART, 1), pattern(PART, 2), pattern(100, 3)];
    put(&client, "source", &bodies[2]).await;
    let created = client.create_multipart_upload().bucket(BUCKET).key("key").send().await.unwrap();
    let upload = created.upload_id.unwrap();
    let part = || client.upload_part().bucket(BUCKET).key("key").upload_id(&upload);
    let first = part().part_number(1).body(bodies[0].clone().into()).send().await.unwrap();
    let second = part().part_number(2).content_md5(STANDARD.encode(Md5::digest(&bodies[1])));
    let second = second.body(bodies[1].clone().into()).send().await.unwrap();
    let third = client.upload_part_copy().bucket(BUCKET).key("key").upload_id(&upload).part_number(3);
    let third = third.copy_source("jars/source").send().await.unwrap().copy_part_result.unwrap();
    let etags = [first.e_tag.unwrap(), second.e_tag.unwrap(), third.e_tag.unwrap()];
    assert_opaque(&etags[0], 1);
    assert_eq!(etags[1], md5_etag(&bodies[1]));
    assert_opaque(&etags[2], 1);
    let listed = client.list_parts().bucket(BUCKET).key("key").upload_id(&upload).send().await.unwrap();
    assert_eq!(listed.parts().iter().map(|part| part.e_tag().unwrap().to_owned()).collect::<Vec<_>>(), etags);

    let complete = |etags: [&String; 3]| {
        let parts =
            (1..).zip(etags).map(|(number, etag)| CompletedPart::builder().part_number(number).e_tag(etag).build());
        let parts = CompletedMultipartUpload::builder().set_parts(Some(parts.collect())).build();
        client.complete_multipart_upload().bucket(BUCKET).key("key").upload_id(&upload).multipart_upload(parts).send()
    };
    assert_eq!(complete([&etags[2], &etags[1], &etags[0]]).await.unwrap_err().code(), Some("InvalidPart"));
    let etag = complete(etags.each_ref()).await.unwrap().e_tag.unwrap();
    assert_opaque(&etag, 3);
    assert!(get(&client, "key").await == (etag, bodies.concat()));
    let head = client.head_object().bucket(BUCKET).key("key").part_number(3).send().await.unwrap();
    assert_eq!((head.parts_count, head.content_length), (Some(3), Some(100)));

    // An import cannot keep the ETag, but it keeps the parts.
    let (other, imported) = start(&["--set", "s3.etag=opaque"]).await;
    let mut import = other.admin_command(ACCESS_KEY, SECRET_KEY, &["import", &node.s3, "--to", &other.s3]);
    let output = import.env("FROM_ACCESS_KEY", ACCESS_KEY).env("FROM_SECRET_KEY", SECRET_KEY).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let md5s: Vec<u8> = bodies.iter().flat_map(Md5::digest).collect();
    let etag = format!("\"{}-3\"", hex::encode(Md5::digest(md5s)));
    assert!(get(&imported, "key").await == (etag, bodies.concat()));
    assert_eq!(get(&imported, "source").await.0, md5_etag(&bodies[2]));
}

#[tokio::test]
async fn a_bucket_overrides_the_store() {
    let (node, client) = start(&["--set", "s3.etag=opaque"]).await;
    assert_eq!(node.admin_json(&["bucket", "etag", BUCKET, "md5"])["buckets"][0]["etag"], "md5");
    assert_eq!(put(&client, "key", b"body").await, md5_etag(b"body"));
    node.admin_ok(&["bucket", "etag", BUCKET, "default"]);
    assert_opaque(&put(&client, "key", b"body").await, 1);
}

#[tokio::test]
async fn the_setting_of_a_bucket_and_its_etags_survive_a_restore() {
    let directory = TempDir::new().unwrap();
    let start_in = |name: &str| {
        let data_dir = directory.path().join(name);
        let mut command = server(&data_dir);
        command.env("ONGGI_MASTER_KEY", "5a".repeat(32));
        command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
        Node::run(command, &data_dir)
    };
    let node = start_in("data");
    let setup = directory.path().join("setup.toml");
    std::fs::write(&setup, "[buckets.jars]\netag = \"opaque\"\n").unwrap();
    node.admin_ok(&["apply", setup.to_str().unwrap()]);
    let body = pattern(1 << 20, 1);
    let etag = put(&with_retries(&node.s3_client()), "key", &body).await;
    assert_opaque(&etag, 1);
    let backups = directory.path().join("backups");
    node.admin_ok(&["backup", "create", backups.to_str().unwrap()]);
    node.admin_ok(&["backup", "check", backups.to_str().unwrap()]);

    let restored = start_in("restored");
    restored.admin_ok(&["backup", "restore", backups.to_str().unwrap()]);
    let client = with_retries(&restored.s3_client());
    assert!(get(&client, "key").await == (etag, body));
    assert_opaque(&put(&client, "new", b"body").await, 1);
}
