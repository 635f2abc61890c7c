//! Tests encryption at rest (docs/s3/encryption.md): the headers of responses, that every kind of read returns the
//! plaintext, and that no plaintext is on the disk.

use std::path::Path;
use std::sync::Arc;

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{
    CompletedMultipartUpload, CompletedPart, ObjectAttributes, ServerSideEncryption as Encryption,
    ServerSideEncryptionByDefault, ServerSideEncryptionConfiguration, ServerSideEncryptionRule, StorageClass,
};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};

use crate::search::find_bytes;
use crate::support::{
    Server, client_with, code, enable_versioning, pattern, server, start, status, test_bucket, unique,
};

const PART_BYTES: usize = 5 << 20;

/// A customer-provided key (SSE-C), in the form of its three headers.
#[derive(Clone, Debug, PartialEq)]
struct Key {
    text: String,
    md5: String,
}

fn key(byte: u8) -> Key {
    Key { text: STANDARD.encode([byte; 32]), md5: STANDARD.encode(Md5::digest([byte; 32])) }
}

/// Adds the three SSE-C headers to a request of any operation.
macro_rules! with_key {
    ($request:expr, $key:expr) => {{
        let key: Option<Key> = $key.cloned();
        $request
            .set_sse_customer_algorithm(key.as_ref().map(|_| "AES256".to_owned()))
            .set_sse_customer_key(key.as_ref().map(|key| key.text.clone()))
            .set_sse_customer_key_md5(key.map(|key| key.md5))
    }};
}

/// Adds the three SSE-C headers for the source of a copy.
macro_rules! with_source_key {
    ($request:expr, $key:expr) => {{
        let key: Option<Key> = $key.cloned();
        $request
            .set_copy_source_sse_customer_algorithm(key.as_ref().map(|_| "AES256".to_owned()))
            .set_copy_source_sse_customer_key(key.as_ref().map(|key| key.text.clone()))
            .set_copy_source_sse_customer_key_md5(key.map(|key| key.md5))
    }};
}

/// A client over TLS, and a new bucket.
async fn tls_bucket() -> (Arc<Server>, Client, String) {
    let server = server().await;
    let client = server.tls_client();
    let bucket = unique("sealed");
    client.create_bucket().bucket(&bucket).send().await.unwrap();
    (server, client, bucket)
}

async fn encrypt_by_default(client: &Client, bucket: &str) {
    let default = ServerSideEncryptionByDefault::builder().sse_algorithm(Encryption::Aes256).build().unwrap();
    let rule = ServerSideEncryptionRule::builder().apply_server_side_encryption_by_default(default).build();
    let rules = ServerSideEncryptionConfiguration::builder().rules(rule).build().unwrap();
    client.put_bucket_encryption().bucket(bucket).server_side_encryption_configuration(rules).send().await.unwrap();
}

async fn read(client: &Client, bucket: &str, key: &str) -> (Vec<u8>, Option<Encryption>) {
    let got = client.get_object().bucket(bucket).key(key).send().await.unwrap();
    let encryption = got.server_side_encryption().cloned();
    let head = client.head_object().bucket(bucket).key(key).send().await.unwrap();
    assert_eq!(head.server_side_encryption(), encryption.as_ref());
    (got.body.collect().await.unwrap().to_vec(), encryption)
}

#[tokio::test]
async fn an_encrypted_object_reads_like_any_other() {
    let (client, bucket) = test_bucket().await;
    // The sizes are inline, one chunk, and several chunks.
    for bytes in [1, 20_000, 300_000, 9 << 20] {
        let key = format!("k{bytes}");
        let body = pattern(bytes, 3);
        let put = client.put_object().bucket(&bucket).key(&key).server_side_encryption(Encryption::Aes256);
        let put = put.body(body.clone().into()).send().await.unwrap();
        assert_eq!(put.server_side_encryption(), Some(&Encryption::Aes256));
        assert_eq!(read(&client, &bucket, &key).await, (body.clone(), Some(Encryption::Aes256)));
        let from = bytes / 3;
        let to = bytes - 1;
        let range = client.get_object().bucket(&bucket).key(&key).range(format!("bytes={from}-{to}")).send().await;
        assert_eq!(range.unwrap().body.collect().await.unwrap().to_vec(), body[from..], "{bytes}");
    }
}

#[tokio::test]
async fn the_setting_of_a_bucket_is_for_new_objects() {
    let (client, bucket) = test_bucket().await;
    let put = async |key: &str| {
        let put = client.put_object().bucket(&bucket).key(key).body(ByteStream::from_static(b"jar"));
        put.send().await.unwrap().server_side_encryption().cloned()
    };
    assert_eq!(put("old").await, None);
    encrypt_by_default(&client, &bucket).await;
    let rules = client.get_bucket_encryption().bucket(&bucket).send().await.unwrap();
    assert_eq!(rules.server_side_encryption_configuration().unwrap().rules().len(), 1);
    assert_eq!(put("new").await, Some(Encryption::Aes256));
    assert_eq!(read(&client, &bucket, "old").await, (b"jar".to_vec(), None));
    // A copy is encrypted as a new object is.
    let copy = client.copy_object().bucket(&bucket).key("copy").copy_source(format!("{bucket}/old")).send().await;
    assert_eq!(copy.unwrap().server_side_encryption(), Some(&Encryption::Aes256));
    assert_eq!(read(&client, &bucket, "copy").await, (b"jar".to_vec(), Some(Encryption::Aes256)));
    client.delete_bucket_encryption().bucket(&bucket).send().await.unwrap();
    let gone = client.get_bucket_encryption().bucket(&bucket).send().await;
    assert_eq!(code(&gone), "ServerSideEncryptionConfigurationNotFoundError");
    assert_eq!(put("plain").await, None);
}

/// Uploads an object in two parts that contain `marker`, and returns the whole body.
async fn upload(client: &Client, bucket: &str, key: &str, marker: &[u8], encryption: Option<Encryption>) -> Vec<u8> {
    let created = client.create_multipart_upload().bucket(bucket).key(key);
    let created = created.set_server_side_encryption(encryption.clone()).send().await.unwrap();
    assert_eq!(created.server_side_encryption(), encryption.as_ref());
    let id = created.upload_id().unwrap();
    let mut whole = Vec::new();
    let mut parts = CompletedMultipartUpload::builder();
    for (number, bytes) in [(1, PART_BYTES), (2, 1_000)] {
        let body: Vec<u8> = marker.iter().copied().cycle().take(bytes).collect();
        whole.extend_from_slice(&body);
        let part = client.upload_part().bucket(bucket).key(key).upload_id(id).part_number(number).body(body.into());
        let part = part.send().await.unwrap();
        assert_eq!(part.server_side_encryption(), encryption.as_ref());
        parts = parts.parts(CompletedPart::builder().part_number(number).e_tag(part.e_tag().unwrap()).build());
    }
    let complete = client.complete_multipart_upload().bucket(bucket).key(key).upload_id(id);
    let complete = complete.multipart_upload(parts.build()).send().await.unwrap();
    assert_eq!(complete.server_side_encryption(), encryption.as_ref());
    whole
}

fn is_on_disk(directory: &Path, marker: &[u8]) -> bool {
    std::fs::read_dir(directory).unwrap().any(|entry| {
        let path = entry.unwrap().path();
        if path.is_dir() {
            is_on_disk(&path, marker)
        } else {
            find_bytes(&std::fs::read(&path).unwrap(), marker).is_some()
        }
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_encrypted_can_be_read_on_the_disk() {
    let server = start().await;
    let client = client_with(&server.endpoint(), &server.access_key, &server.secret);
    client.create_bucket().bucket("jars").send().await.unwrap();
    // No four bytes occur twice in a marker, so a compressed block would still begin with the whole marker.
    let marker = |name: &str| format!("<{name} 93b1c5d70e>").into_bytes();
    for (encryption, name) in [(None, "plain"), (Some(Encryption::Aes256), "sealed")] {
        for (size, repeats) in [("small", 1), ("large", 20_000)] {
            let body = marker(&format!("{name} {size}")).repeat(repeats);
            let put = client.put_object().bucket("jars").key(format!("{name}-{size}"));
            put.set_server_side_encryption(encryption.clone()).body(body.into()).send().await.unwrap();
        }
        let parts = marker(&format!("{name} parts"));
        let whole = upload(&client, "jars", name, &parts, encryption.clone()).await;
        assert!(read(&client, "jars", name).await == (whole, encryption), "{name}");
    }
    let sealed = server.tls_client();
    let secret = key(0xC7);
    for (size, repeats) in [("small", 1), ("large", 20_000)] {
        let put = sealed
            .put_object()
            .bucket("jars")
            .key(size)
            .body(marker(&format!("customer {size}")).repeat(repeats).into());
        with_key!(put, Some(&secret)).send().await.unwrap();
        assert!(!is_on_disk(server.directory(), &marker(&format!("customer {size}"))), "{size}");
    }
    assert!(!is_on_disk(server.directory(), &[0xC7; 32]), "the key of the client is stored");
    assert!(!is_on_disk(server.directory(), &Md5::digest([0xC7; 32])), "the MD5 of the key would confirm a guess");
    for kind in ["small", "large", "parts"] {
        assert!(is_on_disk(server.directory(), &marker(&format!("plain {kind}"))), "{kind}: the search finds nothing");
        assert!(!is_on_disk(server.directory(), &marker(&format!("sealed {kind}"))), "{kind}");
    }
}

#[tokio::test]
async fn an_object_with_a_customer_key_needs_it() {
    let (_server, client, bucket) = tls_bucket().await;
    let right = key(1);
    // The sizes are empty, inline, one chunk, and several chunks.
    for bytes in [0, 20_000, 300_000, 9 << 20] {
        let name = format!("k{bytes}");
        let body = pattern(bytes, 3);
        let put = with_key!(client.put_object().bucket(&bucket).key(&name), Some(&right));
        let put = put.body(body.clone().into()).send().await.unwrap();
        assert_eq!((put.sse_customer_algorithm(), put.sse_customer_key_md5()), (Some("AES256"), Some(&*right.md5)));
        assert_eq!(put.server_side_encryption(), None);
        let etag = put.e_tag().unwrap().trim_matches('"').to_owned();
        assert_ne!(etag, hex::encode(Md5::digest(&body)), "the MD5 says whether a body is the one that was guessed");

        let get = || client.get_object().bucket(&bucket).key(&name);
        let got = with_key!(get(), Some(&right)).send().await.unwrap();
        assert_eq!((got.sse_customer_algorithm(), got.sse_customer_key_md5()), (Some("AES256"), Some(&*right.md5)));
        assert_eq!((got.e_tag().unwrap().trim_matches('"'), got.server_side_encryption()), (&*etag, None));
        assert!(got.body.collect().await.unwrap().to_vec() == body, "{bytes}");
        if bytes > 0 {
            let from = bytes / 3;
            let to = bytes - 2;
            let range = with_key!(get(), Some(&right)).range(format!("bytes={from}-{to}")).send().await.unwrap();
            assert!(range.body.collect().await.unwrap().to_vec() == body[from..=to], "{bytes}");
        }
        assert_eq!(code(&get().send().await), "InvalidRequest");
        assert_eq!(code(&with_key!(get(), Some(&key(2))).send().await), "AccessDenied");
        let head = || client.head_object().bucket(&bucket).key(&name);
        assert_eq!(status(&head().send().await), 400);
        assert_eq!(status(&with_key!(head(), Some(&key(2))).send().await), 403);
        let head = with_key!(head(), Some(&right)).send().await.unwrap();
        assert_eq!((head.content_length(), head.sse_customer_key_md5()), (Some(bytes as i64), Some(&*right.md5)));
        let attributes = || {
            let size = ObjectAttributes::ObjectSize;
            client.get_object_attributes().bucket(&bucket).key(&name).object_attributes(size)
        };
        assert_eq!(code(&attributes().send().await), "InvalidRequest");
        let attributes = with_key!(attributes(), Some(&right)).send().await.unwrap();
        assert_eq!(attributes.object_size(), Some(bytes as i64));
    }
    client.put_object().bucket(&bucket).key("plain").body(ByteStream::from_static(b"jar")).send().await.unwrap();
    let get = with_key!(client.get_object().bucket(&bucket).key("plain"), Some(&right)).send().await;
    assert_eq!(code(&get), "InvalidRequest");
}

#[tokio::test]
async fn a_customer_key_is_refused_over_plain_http() {
    let (server, client, bucket) = tls_bucket().await;
    let plain = client_with(&server.endpoint(), &server.access_key, &server.secret);
    let put = |client: &Client| with_key!(client.put_object().bucket(&bucket).key("k"), Some(&key(1))).send();
    let get = |client: &Client| with_key!(client.get_object().bucket(&bucket).key("k"), Some(&key(1))).send();
    assert_eq!(code(&put(&plain).await), "InvalidArgument");
    put(&client).await.unwrap();
    assert_eq!(code(&get(&plain).await), "InvalidArgument");
    get(&client).await.unwrap();
}

/// How an object is encrypted: not at all, with the cluster's key, or with a customer-provided key.
#[derive(Clone, Debug, PartialEq)]
enum Mode {
    Plain,
    Cluster,
    Customer(u8),
}

impl Mode {
    fn key(&self) -> Option<Key> {
        if let Self::Customer(byte) = self { Some(key(*byte)) } else { None }
    }

    fn encryption(&self) -> Option<Encryption> {
        (*self == Self::Cluster).then_some(Encryption::Aes256)
    }
}

#[tokio::test]
async fn copies_change_how_objects_are_encrypted() {
    let (_server, client, bucket) = tls_bucket().await;
    let modes = [Mode::Plain, Mode::Cluster, Mode::Customer(1), Mode::Customer(2)];
    // The body is small, because the response to a slow copy begins before the copy is done, and lacks these headers.
    let body = pattern(300_000, 5);
    for from in &modes {
        let put = client.put_object().bucket(&bucket).key("from").set_server_side_encryption(from.encryption());
        with_key!(put, from.key().as_ref()).body(body.clone().into()).send().await.unwrap();
        for to in &modes {
            let what = format!("{from:?} to {to:?}");
            let source = format!("{bucket}/from");
            let copy = client.copy_object().bucket(&bucket).key("to").copy_source(&source);
            let copy = with_source_key!(copy, from.key().as_ref()).set_server_side_encryption(to.encryption());
            let copied = with_key!(copy, to.key().as_ref()).send().await.unwrap();
            assert_eq!(copied.sse_customer_key_md5(), to.key().as_ref().map(|key| &*key.md5), "{what}");
            // A copy of an encrypted object is encrypted with the cluster's key if the request names no encryption.
            let is_plain = (from, to) == (&Mode::Plain, &Mode::Plain) || to.key().is_some();
            assert_eq!(copied.server_side_encryption(), (!is_plain).then_some(&Encryption::Aes256), "{what}");

            let begun = client.create_multipart_upload().bucket(&bucket).key("parts");
            let begun = begun.set_server_side_encryption(to.encryption());
            let begun = with_key!(begun, to.key().as_ref()).send().await.unwrap();
            let id = begun.upload_id().unwrap();
            let part = client.upload_part_copy().bucket(&bucket).key("parts").upload_id(id).part_number(1);
            let part = part.copy_source(&source).copy_source_range("bytes=10-200009");
            let part = with_key!(with_source_key!(part, from.key().as_ref()), to.key().as_ref()).send().await.unwrap();
            assert_eq!(part.sse_customer_key_md5(), to.key().as_ref().map(|key| &*key.md5), "{what}");
            let etag = part.copy_part_result().unwrap().e_tag().unwrap();
            let part = CompletedPart::builder().part_number(1).e_tag(etag).build();
            let parts = CompletedMultipartUpload::builder().parts(part).build();
            let complete = client.complete_multipart_upload().bucket(&bucket).key("parts").upload_id(id);
            complete.multipart_upload(parts).send().await.unwrap();
            let of_parts = body[10..200_010].to_vec();
            for (name, whole) in [("to", &body), ("parts", &of_parts)] {
                let get = || with_key!(client.get_object().bucket(&bucket).key(name), to.key().as_ref());
                let all = get().send().await.unwrap().body.collect().await.unwrap().to_vec();
                assert!(all == *whole, "{what}: {name}");
                let start = 65_000;
                let end = 131_100;
                let range = get().range(format!("bytes={start}-{end}")).send().await.unwrap();
                assert!(range.body.collect().await.unwrap().to_vec() == whole[start..=end], "{what}: {name}");
            }
        }
        let copy = |key: Option<&Key>| {
            let copy = client.copy_object().bucket(&bucket).key("x").copy_source(format!("{bucket}/from"));
            with_source_key!(copy, key).send()
        };
        assert_eq!(code(&copy(Some(&key(3))).await), "InvalidRequest", "{from:?}");
        assert_eq!(code(&copy(None).await), if from.key().is_some() { "InvalidRequest" } else { "ok" }, "{from:?}");
    }
}

#[tokio::test]
async fn parts_need_the_key_of_their_upload() {
    let (_server, client, bucket) = tls_bucket().await;
    let right = key(1);
    let wrong = key(2);
    let begun = with_key!(client.create_multipart_upload().bucket(&bucket).key("k"), Some(&right));
    let begun = begun.storage_class(StorageClass::ReducedRedundancy).send().await.unwrap();
    assert_eq!(begun.sse_customer_key_md5(), Some(&*right.md5));
    let id = begun.upload_id().unwrap();
    let part = |number: i32, bytes: usize, key: Option<&Key>| {
        let part = client.upload_part().bucket(&bucket).key("k").upload_id(id).part_number(number);
        with_key!(part, key).body(pattern(bytes, number as u64).into()).send()
    };
    assert_eq!(code(&part(1, 10, None).await), "InvalidRequest");
    assert_eq!(code(&part(1, 10, Some(&wrong)).await), "InvalidRequest");
    let mut parts = CompletedMultipartUpload::builder();
    for number in [1, 2] {
        let part = part(number, PART_BYTES, Some(&right)).await.unwrap();
        assert_eq!(part.sse_customer_key_md5(), Some(&*right.md5));
        parts = parts.parts(CompletedPart::builder().part_number(number).e_tag(part.e_tag().unwrap()).build());
    }
    let parts = parts.build();
    let list = |key: Option<&Key>| with_key!(client.list_parts().bucket(&bucket).key("k").upload_id(id), key).send();
    assert_eq!(code(&list(Some(&wrong)).await), "InvalidRequest");
    assert_eq!(list(Some(&right)).await.unwrap().storage_class(), Some(&StorageClass::ReducedRedundancy));
    let complete = |key: Option<&Key>| {
        let complete = client.complete_multipart_upload().bucket(&bucket).key("k").upload_id(id);
        with_key!(complete, key).multipart_upload(parts.clone()).send()
    };
    assert_eq!(code(&complete(Some(&wrong)).await), "InvalidRequest");
    let completed = complete(Some(&right)).await.unwrap();
    assert!(completed.e_tag().unwrap().ends_with("-2\""));
    let get = |key: Option<&Key>| with_key!(client.get_object().bucket(&bucket).key("k"), key).send();
    assert_eq!(code(&get(None).await), "InvalidRequest");
    let got = get(Some(&right)).await.unwrap();
    assert_eq!(got.storage_class(), Some(&StorageClass::ReducedRedundancy));
    let whole = [pattern(PART_BYTES, 1), pattern(PART_BYTES, 2)].concat();
    assert!(got.body.collect().await.unwrap().to_vec() == whole);
}

/// Replicas and the files of a drive are read without a request that could provide the client's key.
#[tokio::test]
async fn customer_keys_are_refused_where_others_must_read() {
    let (_server, client, bucket) = tls_bucket().await;
    let target = unique("replicas");
    client.create_bucket().bucket(&target).send().await.unwrap();
    let put = |name: &str| with_key!(client.put_object().bucket(&bucket).key(name), Some(&key(1))).send();
    put("before").await.unwrap();
    for bucket in [&bucket, &target] {
        enable_versioning(&client, bucket).await;
    }
    crate::replication::replicate(&client, &bucket, &target).await;
    assert_eq!(code(&put("after").await), "NotImplemented");
    let copy = client.copy_object().bucket(&bucket).key("copy").copy_source(format!("{bucket}/before"));
    let copy = with_source_key!(with_key!(copy, Some(&key(1))), Some(&key(1))).send().await;
    assert_eq!(code(&copy), "NotImplemented");
    let upload = with_key!(client.create_multipart_upload().bucket(&bucket).key("k"), Some(&key(1))).send().await;
    assert_eq!(code(&upload), "NotImplemented");
}

#[tokio::test]
async fn reduced_redundancy_is_reported_back() {
    let (client, bucket) = test_bucket().await;
    let class = Some(&StorageClass::ReducedRedundancy);
    let put = client.put_object().bucket(&bucket).key("k").storage_class(StorageClass::ReducedRedundancy);
    put.body(ByteStream::from_static(b"jar")).send().await.unwrap();
    let head = async |key: &str| client.head_object().bucket(&bucket).key(key).send().await.unwrap();
    assert_eq!(head("k").await.storage_class(), class);
    let listed = client.list_objects_v2().bucket(&bucket).send().await.unwrap();
    assert_eq!(listed.contents()[0].storage_class().map(|class| class.as_str()), Some("REDUCED_REDUNDANCY"));
    let versions = client.list_object_versions().bucket(&bucket).send().await.unwrap();
    assert_eq!(versions.versions()[0].storage_class().map(|class| class.as_str()), Some("REDUCED_REDUNDANCY"));
    client.copy_object().bucket(&bucket).key("copy").copy_source(format!("{bucket}/k")).send().await.unwrap();
    assert_eq!(head("copy").await.storage_class(), None, "a copy chooses for itself");
    let unknown = client.put_object().bucket(&bucket).key("k").storage_class(StorageClass::Outposts).send().await;
    assert_eq!(code(&unknown), "InvalidStorageClass");
}
