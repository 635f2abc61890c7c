//! Clients cannot tell that an object is stored compressed (docs/internals/compression.md): bytes, sizes, ETags,
//! checksums and quotas are those of the plain body.

use std::ops::Range;

use aws_sdk_s3::Client;
use aws_sdk_s3::operation::get_object::builders::GetObjectFluentBuilder;
use aws_sdk_s3::types::{
    ChecksumMode, CompletedMultipartUpload, CompletedPart, ObjectAttributes, ServerSideEncryption,
};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use onggi_cluster::data::CompressionMode;
use onggi_services::accounts::identity::NewUser;

use crate::support::{Server, access_log, client_with, code, pattern, server, start_with, test_bucket, unique};

const BLOCK: usize = 64 << 10;
const PART: usize = 5 << 20;

fn etag(body: &[u8]) -> String {
    format!("\"{}\"", hex::encode(Md5::digest(body)))
}

fn header(range: &Range<usize>) -> String {
    format!("bytes={}-{}", range.start, range.end - 1)
}

async fn read(get: GetObjectFluentBuilder) -> Vec<u8> {
    let got = get.send().await.unwrap();
    let announced = got.content_length();
    let body = got.body.collect().await.unwrap().to_vec();
    assert_eq!(announced, Some(body.len() as i64));
    body
}

async fn assert_range(get: &GetObjectFluentBuilder, body: &[u8], range: Range<usize>) {
    let got = get.clone().range(header(&range)).send().await.unwrap();
    let expected = format!("bytes {}-{}/{}", range.start, range.end - 1, body.len());
    assert_eq!(got.content_range(), Some(expected.as_str()));
    assert!(got.body.collect().await.unwrap().to_vec() == body[range], "{expected}");
}

/// The size of all blobs on the disk.
async fn stored_bytes(server: &Server) -> usize {
    let blobs = server.cluster.engine().chunk_store().blobs(None, usize::MAX).await.unwrap();
    blobs.into_iter().map(|(_, bytes)| bytes as usize).sum()
}

async fn listed_sizes(client: &Client, bucket: &str) -> Vec<usize> {
    let objects = client.list_objects_v2().bucket(bucket).send().await.unwrap();
    let sizes: Vec<_> = objects.contents().iter().map(|object| object.size().unwrap() as usize).collect();
    let versions = client.list_object_versions().bucket(bucket).send().await.unwrap();
    assert_eq!(versions.versions().iter().map(|version| version.size().unwrap() as usize).collect::<Vec<_>>(), sizes);
    sizes
}

#[tokio::test(flavor = "multi_thread")]
async fn ranges_cross_the_prefix_and_the_blocks_with_every_encryption() {
    const MIB: usize = 1 << 20;
    let server = start_with(CompressionMode::All).await;
    let client = server.tls_client();
    client.create_bucket().bucket("jars").send().await.unwrap();
    // A plain prefix, compressed blocks, plain blocks, and compressed blocks again, of which the last is short.
    let body = [pattern(MIB, 1), access_log(2 * MIB, 2), pattern(MIB, 3), access_log(BLOCK + 5, 4)].concat();
    let secret = STANDARD.encode([7_u8; 32]);
    let secret_md5 = STANDARD.encode(Md5::digest([7_u8; 32]));
    for key in ["plain", "sse-s3", "sse-c"] {
        let mut put = client.put_object().bucket("jars").key(key).body(body.clone().into());
        let mut get = client.get_object().bucket("jars").key(key);
        if key == "sse-s3" {
            put = put.server_side_encryption(ServerSideEncryption::Aes256);
        } else if key == "sse-c" {
            put = put.sse_customer_algorithm("AES256").sse_customer_key(&secret).sse_customer_key_md5(&secret_md5);
            get = get.sse_customer_algorithm("AES256").sse_customer_key(&secret).sse_customer_key_md5(&secret_md5);
        }
        let before = stored_bytes(&server).await;
        put.send().await.unwrap();
        let stored = stored_bytes(&server).await - before;
        assert!((2 * MIB..body.len() - MIB).contains(&stored), "{key} takes {stored} bytes");

        assert!(read(get.clone()).await == body, "{key}");
        // Wherever the prefix ends, one of these ranges crosses its end.
        for border in (BLOCK..body.len()).step_by(BLOCK) {
            assert_range(&get, &body, border - 1..border + 1).await;
        }
        let one_block = 2 * MIB..2 * MIB + BLOCK;
        for range in [0..1, 100..2 * MIB + 7, one_block, 3 * MIB - 9..body.len(), body.len() - 1..body.len()] {
            assert_range(&get, &body, range).await;
        }
        assert!(read(get.range("bytes=-70000")).await == body[body.len() - 70_000..], "{key}");
    }
    assert_eq!(listed_sizes(&client, "jars").await, [body.len(); 3]);
}

#[tokio::test]
async fn an_object_and_its_copies_have_the_size_etag_and_checksum_of_the_plain_bytes() {
    let (client, bucket) = test_bucket().await;
    let body = access_log(300_000, 1);
    let put = client.put_object().bucket(&bucket).key("source").body(body.clone().into()).send().await.unwrap();
    assert_eq!(put.e_tag(), Some(etag(&body).as_str()));
    assert!(put.checksum_crc32().is_some(), "the SDK sends one by default");
    // An encrypted copy is written again, and so is a plain copy of it.
    let copy =
        |from: &str, to: &str| client.copy_object().bucket(&bucket).key(to).copy_source(format!("{bucket}/{from}"));
    copy("source", "copy").send().await.unwrap();
    copy("source", "encrypted").server_side_encryption(ServerSideEncryption::Aes256).send().await.unwrap();
    copy("encrypted", "decrypted").send().await.unwrap();
    assert_eq!(listed_sizes(&client, &bucket).await, [body.len(); 4]);

    for key in ["source", "copy"] {
        let head = client.head_object().bucket(&bucket).key(key).checksum_mode(ChecksumMode::Enabled);
        let head = head.send().await.unwrap();
        assert_eq!(head.content_length(), Some(body.len() as i64), "{key}");
        assert_eq!((head.e_tag(), head.checksum_crc32()), (put.e_tag(), put.checksum_crc32()), "{key}");
        let attributes = client.get_object_attributes().bucket(&bucket).key(key);
        let attributes = attributes.object_attributes(ObjectAttributes::ObjectSize).send().await.unwrap();
        assert_eq!(attributes.object_size(), Some(body.len() as i64), "{key}");
    }
    client.delete_object().bucket(&bucket).key("source").send().await.unwrap();
    for key in ["copy", "encrypted", "decrypted"] {
        // The SDK compares the bytes with their checksum.
        let get = client.get_object().bucket(&bucket).key(key);
        assert!(read(get.clone().checksum_mode(ChecksumMode::Enabled)).await == body, "{key}");
        assert_range(&get, &body, BLOCK - 1..3 * BLOCK + 1).await;
    }
}

#[tokio::test]
async fn an_upload_mixes_compressed_plain_copied_and_inline_parts() {
    let (client, bucket) = test_bucket().await;
    let source = access_log(PART + 2 * BLOCK, 1);
    client.put_object().bucket(&bucket).key("source").body(source.clone().into()).send().await.unwrap();
    let copied = BLOCK + 7..BLOCK + 7 + PART;
    let bodies = [access_log(PART + 1, 2), pattern(PART, 3), source[copied.clone()].to_vec(), access_log(1000, 4)];

    let upload = client.create_multipart_upload().bucket(&bucket).key("k").send().await.unwrap().upload_id.unwrap();
    let mut parts = CompletedMultipartUpload::builder();
    for (number, body) in (1..).zip(&bodies) {
        let part_etag = if number == 3 {
            let copy = client.upload_part_copy().bucket(&bucket).key("k").upload_id(&upload).part_number(number);
            let copy = copy.copy_source(format!("{bucket}/source")).copy_source_range(header(&copied));
            copy.send().await.unwrap().copy_part_result.unwrap().e_tag.unwrap()
        } else {
            let part = client.upload_part().bucket(&bucket).key("k").upload_id(&upload).part_number(number);
            part.body(body.clone().into()).send().await.unwrap().e_tag.unwrap()
        };
        assert_eq!(part_etag, etag(body), "part {number}");
        parts = parts.parts(CompletedPart::builder().part_number(number).e_tag(part_etag).build());
    }
    let listed = client.list_parts().bucket(&bucket).key("k").upload_id(&upload).send().await.unwrap();
    let sizes: Vec<_> = listed.parts().iter().map(|part| part.size().unwrap() as usize).collect();
    assert_eq!(sizes, bodies.each_ref().map(Vec::len));
    let complete = client.complete_multipart_upload().bucket(&bucket).key("k").upload_id(&upload);
    complete.multipart_upload(parts.build()).send().await.unwrap();

    let whole = bodies.concat();
    assert_eq!(listed_sizes(&client, &bucket).await, [whole.len(), source.len()]);
    let get = client.get_object().bucket(&bucket).key("k");
    assert!(read(get.clone()).await == whole);
    let mut end = 0;
    for (number, body) in (1..).zip(&bodies) {
        assert!(read(get.clone().part_number(number)).await == *body, "part {number}");
        end += body.len();
        assert_range(&get, &whole, end - BLOCK - 1..whole.len().min(end + BLOCK + 1)).await;
    }
}

#[tokio::test]
async fn a_quota_counts_the_plain_bytes() {
    let server = server().await;
    let identity = &server.services.identity;
    let user = NewUser { name: unique("frugal"), admin: false, quota_bytes: Some(1_000_000) };
    let user = identity.create_user(user).await.unwrap();
    let key = identity.create_access_key(user, "").await.unwrap();
    let client = client_with(&server.endpoint(), &key.access_key, key.secret.expose());
    let bucket = unique("frugal-bucket");
    client.create_bucket().bucket(&bucket).send().await.unwrap();
    let put = async |key: &str, bytes: usize| {
        code(&client.put_object().bucket(&bucket).key(key).body(vec![0; bytes].into()).send().await)
    };
    assert_eq!(put("large", 950_000).await, "ok");
    assert_eq!(put("small", 60_000).await, "QuotaExceeded");
    client.delete_object().bucket(&bucket).key("large").send().await.unwrap();
    assert_eq!(put("large again", 950_000).await, "ok");
}
