//! Requests that SDKs of other languages and applications send, but the Rust SDK does not. They are signed by hand.

use aws_sdk_s3::primitives::ByteStream;

use crate::signatures::signer::{Proof, Signer};
use crate::signatures::wire::{Answer, Connection, Wire};
use crate::support::{SharedClient, server, test_bucket};

/// Sends a request as the root user.
async fn send(proof: Proof, method: &str, path: String, query: &[(&str, &str)], headers: &[(&str, &str)]) -> Answer {
    let server = server().await;
    let signer = Signer::new(&server.access_key, &server.secret);
    let owned = |pairs: &[(&str, &str)]| pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    let body = if method == "PUT" { b"123456".to_vec() } else { Vec::new() };
    let mut wire = Wire { method: method.to_owned(), path, query: owned(query), headers: owned(headers), body };
    wire.set_header("host", server.address.to_string());
    Connection::new(server.address).send(&signer.sign(&wire, proof).0).await
}

async fn stored(client: &SharedClient, bucket: &str, key: &str) -> Vec<u8> {
    let got = client.get_object().bucket(bucket).key(key).send().await.unwrap();
    got.body.collect().await.unwrap().to_vec()
}

/// The AWS SDK for JavaScript has no body when it presigns an upload, and signs the checksum of an empty one.
#[tokio::test]
async fn a_presigned_upload_carries_the_checksum_of_an_empty_body() {
    let (client, bucket) = test_bucket().await;
    let checksum = [("x-amz-checksum-crc32", "AAAAAA=="), ("x-amz-sdk-checksum-algorithm", "CRC32")];
    let put = send(Proof::Query, "PUT", format!("/{bucket}/photo"), &checksum, &[]).await;
    assert_eq!(put.status, 200, "{put:?}");
    assert_eq!(stored(&client, &bucket, "photo").await, b"123456");
    let upload = client.create_multipart_upload().bucket(&bucket).key("parts").send().await.unwrap();
    let part = [("partNumber", "1"), ("uploadId", upload.upload_id().unwrap())];
    let put = send(Proof::Query, "PUT", format!("/{bucket}/parts"), &[part, checksum].concat(), &[]).await;
    assert_eq!(put.status, 200, "{put:?}");
}

#[tokio::test]
async fn a_presigned_upload_carries_its_condition() {
    let (_client, bucket) = test_bucket().await;
    let put =
        async |key: &str, condition| send(Proof::Query, "PUT", format!("/{bucket}/{key}"), &[condition], &[]).await;
    assert_eq!(put("once", ("If-None-Match", "*")).await.status, 200);
    assert_eq!(put("once", ("If-None-Match", "*")).await.status, 412);
    assert_eq!(put("once", ("if-match", "*")).await.status, 200);
    assert_eq!(put("never", ("if-match", "*")).await.status, 404);
}

/// Applications send empty headers for values that they do not have.
#[tokio::test]
async fn empty_headers_count_as_absent() {
    let (client, bucket) = test_bucket().await;
    client.put_object().bucket(&bucket).key("k").body(ByteStream::from_static(b"hello")).send().await.unwrap();
    let path = || format!("/{bucket}/k");
    for name in ["range", "if-none-match", "if-match", "if-modified-since", "if-unmodified-since"] {
        let got = send(Proof::Header, "GET", path(), &[], &[(name, "")]).await;
        assert_eq!(got.status, 200, "{name}: {got:?}");
    }
    let settings =
        ["x-amz-acl", "x-amz-storage-class", "x-amz-tagging", "x-amz-server-side-encryption", "x-amz-copy-source"];
    for name in ["if-none-match", "if-match", "content-type", "cache-control"].into_iter().chain(settings) {
        let put = send(Proof::Header, "PUT", path(), &[], &[(name, "")]).await;
        assert_eq!(put.status, 200, "{name}: {put:?}");
        let put = send(Proof::QueryV2, "PUT", path(), &[], &[(name, "")]).await;
        assert_eq!(put.status, 200, "{name}, Version 2: {put:?}");
    }
    for name in settings {
        let put = send(Proof::Query, "PUT", path(), &[(name, "")], &[]).await;
        assert_eq!(put.status, 200, "{name} in the query: {put:?}");
    }
    assert_eq!(stored(&client, &bucket, "k").await, b"123456");
}

/// Go's `url.QueryEscape` and Java's `URLEncoder` encode a space as a plus.
#[tokio::test]
async fn a_space_in_a_copy_source_is_a_plus() {
    let (client, bucket) = test_bucket().await;
    for key in ["annual report", "a+b"] {
        let body = key.as_bytes().to_vec().into();
        client.put_object().bucket(&bucket).key(key).body(body).send().await.unwrap();
    }
    for (source, key) in [("annual+report", "annual report"), ("a%2Bb", "a+b"), ("annual%20report", "annual report")] {
        let source = format!("{bucket}%2F{source}");
        let copy = send(Proof::Header, "PUT", format!("/{bucket}/copy"), &[], &[("x-amz-copy-source", &source)]).await;
        assert_eq!(copy.status, 200, "{source}: {copy:?}");
        assert_eq!(stored(&client, &bucket, "copy").await, key.as_bytes());
    }
}

/// Readers of columnar files first read the last bytes.
#[tokio::test]
async fn the_tail_of_an_empty_object_is_empty() {
    let (client, bucket) = test_bucket().await;
    client.put_object().bucket(&bucket).key("empty").send().await.unwrap();
    for method in ["GET", "HEAD"] {
        let got = send(Proof::Header, method, format!("/{bucket}/empty"), &[], &[("range", "bytes=-1")]).await;
        assert_eq!(got.status, 200, "{got:?}");
    }
    let got = send(Proof::Header, "GET", format!("/{bucket}/empty"), &[], &[("range", "bytes=0-")]).await;
    assert_eq!(got.status, 416);
}

/// Java writes the day with one digit, and PHP writes a numeric time zone.
#[tokio::test]
async fn a_condition_holds_however_its_date_is_written() {
    let (client, bucket) = test_bucket().await;
    client.put_object().bucket(&bucket).key("k").send().await.unwrap();
    let source = format!("{bucket}/k");
    for long_ago in ["Tue, 3 Mar 2020 10:00:00 GMT", "Tue, 03 Mar 2020 10:00:00 +0000", "2020-03-03T10:00:00.000Z"] {
        let got = send(Proof::Header, "GET", format!("/{source}"), &[], &[("if-unmodified-since", long_ago)]).await;
        assert_eq!(got.status, 412, "{long_ago}");
        let headers = [("x-amz-copy-source", source.as_str()), ("x-amz-copy-source-if-unmodified-since", long_ago)];
        assert_eq!(
            send(Proof::Header, "PUT", format!("/{bucket}/copy"), &[], &headers).await.status,
            412,
            "{long_ago}"
        );
    }
}

/// ClickHouse sends its SSE-C key with every request.
#[tokio::test]
async fn a_customer_key_is_ignored_by_listings_and_deletes() {
    let (client, bucket) = test_bucket().await;
    client.put_object().bucket(&bucket).key("k").send().await.unwrap();
    let key = [
        ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
        ("x-amz-server-side-encryption-customer-key", "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="),
        ("x-amz-server-side-encryption-customer-key-md5", "cLyPS3KoaSFGi/joRB3OUQ=="),
    ];
    assert_eq!(send(Proof::Header, "GET", format!("/{bucket}"), &[("list-type", "2")], &key).await.status, 200);
    assert_eq!(send(Proof::Header, "DELETE", format!("/{bucket}/k"), &[], &key).await.status, 204);
    assert_eq!(client.list_objects_v2().bucket(&bucket).send().await.unwrap().key_count(), Some(0));
}
