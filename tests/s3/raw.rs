//! Tests with raw bytes on a socket, for requests that SDKs cannot send and for details of responses that they hide:
//! half a body, a body that the server does not request, preflight requests, and the exact text of headers.

use std::time::Duration;

use aws_sdk_s3::operation::get_object::builders::GetObjectFluentBuilder;
use aws_sdk_s3::presigning::PresigningConfig;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{CorsConfiguration, CorsRule};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::support::{SharedClient, code, server, status, test_bucket};

const PATIENCE: Duration = Duration::from_secs(120);

pub async fn connect() -> TcpStream {
    TcpStream::connect(server().await.address).await.unwrap()
}

/// Reads up to and including the first empty line.
async fn head(stream: &mut TcpStream) -> String {
    let mut text = Vec::new();
    let mut byte = [0];
    while !text.ends_with(b"\r\n\r\n") {
        let read = timeout(PATIENCE, stream.read(&mut byte)).await.expect("a response").unwrap();
        if read == 0 {
            break;
        }
        text.push(byte[0]);
    }
    String::from_utf8(text).unwrap()
}

pub async fn rest(stream: &mut TcpStream) -> String {
    let mut text = Vec::new();
    timeout(PATIENCE, stream.read_to_end(&mut text)).await.expect("the connection is closed").unwrap();
    String::from_utf8_lossy(&text).into_owned()
}

/// Path and query of a presigned PUT, whose body needs no signature.
async fn presigned_put(key: &str) -> (SharedClient, String, String) {
    let (client, bucket) = test_bucket().await;
    let config = PresigningConfig::expires_in(Duration::from_secs(3600)).unwrap();
    let url = client.put_object().bucket(&bucket).key(key).presigned(config).await.unwrap();
    let path = url.uri().splitn(4, '/').nth(3).unwrap().to_owned();
    (client, bucket, format!("/{path}"))
}

#[tokio::test]
async fn the_body_is_asked_for_only_when_it_is_wanted() {
    let (client, bucket, path) = presigned_put("k").await;
    let server = server().await;
    let address = server.address;
    let request = |path: &str| {
        format!("PUT {path} HTTP/1.1\r\nHost: {address}\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n")
    };
    let mut stream = connect().await;
    stream.write_all(request(&path.replace("Signature=", "Signature=0")).as_bytes()).await.unwrap();
    assert!(head(&mut stream).await.starts_with("HTTP/1.1 403"), "refused without its body");

    let mut stream = connect().await;
    stream.write_all(request(&path.replace(&bucket, "no-such-bucket")).as_bytes()).await.unwrap();
    assert!(head(&mut stream).await.starts_with("HTTP/1.1 403"));

    let mut stream = connect().await;
    stream.write_all(request(&path).as_bytes()).await.unwrap();
    assert!(head(&mut stream).await.starts_with("HTTP/1.1 100"));
    stream.write_all(b"hello").await.unwrap();
    assert!(head(&mut stream).await.starts_with("HTTP/1.1 200"));
    let got = client.get_object().bucket(&bucket).key("k").send().await.unwrap();
    assert_eq!(got.body.collect().await.unwrap().into_bytes(), "hello");

    let mut stream = connect().await;
    let only_new = request(&path).replace("Expect:", "If-None-Match: *\r\nExpect:");
    stream.write_all(only_new.as_bytes()).await.unwrap();
    assert!(head(&mut stream).await.starts_with("HTTP/1.1 412"), "the object exists already");
}

#[tokio::test]
async fn a_truncated_body_stores_nothing() {
    for bytes in [1000, 100_000] {
        let (client, bucket, path) = presigned_put("k").await;
        let server = server().await;
        let address = server.address;
        let mut stream = connect().await;
        let request = format!("PUT {path} HTTP/1.1\r\nHost: {address}\r\nContent-Length: {bytes}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.write_all(&vec![b'x'; bytes / 2]).await.unwrap();
        stream.shutdown().await.unwrap();
        let answer = rest(&mut stream).await;
        assert!(answer.is_empty() || answer.contains("IncompleteBody"), "{answer}");
        assert_eq!(status(&client.head_object().bucket(&bucket).key("k").send().await), 404);
    }
}

#[tokio::test]
async fn a_body_has_an_end_and_a_limit() {
    let (client, bucket, path) = presigned_put("k").await;
    let server = server().await;
    let address = server.address;
    let put = async |rest_of_request: &str| {
        let mut stream = connect().await;
        let request = format!("PUT {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{rest_of_request}");
        stream.write_all(request.as_bytes()).await.unwrap();
        rest(&mut stream).await
    };
    for (headers, status, code) in
        [("\r\n", "411", "MissingContentLength"), ("Content-Length: 5368709121\r\n\r\n", "400", "EntityTooLarge")]
    {
        let answer = put(headers).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")) && answer.contains(code), "{answer}");
    }
    let answer = put("Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n1\r\n!\r\n0\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    let got = client.get_object().bucket(&bucket).key("k").send().await.unwrap();
    assert_eq!(got.body.collect().await.unwrap().into_bytes(), "hello!");
}

/// A client that produces its body while sending it may stop before the last chunk.
#[tokio::test]
async fn chunks_without_an_end_store_nothing() {
    let (client, bucket, path) = presigned_put("k").await;
    let server = server().await;
    let mut stream = connect().await;
    let head = format!("PUT {path} HTTP/1.1\r\nHost: {}\r\nTransfer-Encoding: chunked\r\n\r\n", server.address);
    stream.write_all(format!("{head}5\r\nhello\r\n").as_bytes()).await.unwrap();
    stream.shutdown().await.unwrap();
    let answer = rest(&mut stream).await;
    assert!(answer.is_empty() || answer.contains("IncompleteBody"), "{answer}");
    assert_eq!(status(&client.head_object().bucket(&bucket).key("k").send().await), 404);
}

/// Sends the request with a presigned URL, and returns the head of the response.
async fn response_head(get: GetObjectFluentBuilder) -> String {
    let config = PresigningConfig::expires_in(Duration::from_secs(3600)).unwrap();
    let url = get.presigned(config).await.unwrap();
    let path = url.uri().splitn(4, '/').nth(3).unwrap();
    let server = server().await;
    let mut stream = connect().await;
    let signed: String = url.headers().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let request = format!("GET /{path} HTTP/1.1\r\nHost: {}\r\n{signed}\r\n", server.address);
    stream.write_all(request.as_bytes()).await.unwrap();
    head(&mut stream).await
}

/// htslib looks for `ETag: "` in the text of a reply.
#[tokio::test]
async fn header_names_are_spelled_as_on_aws() {
    let (client, bucket) = test_bucket().await;
    let put = client.put_object().bucket(&bucket).key("k").body(ByteStream::from_static(b"hello"));
    put.cache_control("no-store").metadata("colour", "green").send().await.unwrap();
    let head = response_head(client.get_object().bucket(&bucket).key("k").range("bytes=1-2")).await;
    let mut names: Vec<_> = head.lines().skip(1).filter_map(|line| Some(line.split_once(": ")?.0)).collect();
    names.sort_unstable();
    let expected = [
        "Accept-Ranges",
        "Cache-Control",
        "Content-Length",
        "Content-Range",
        "Content-Type",
        "Date",
        "ETag",
        "Last-Modified",
        "Server",
        "x-amz-id-2",
        "x-amz-meta-colour",
        "x-amz-request-id",
    ];
    assert_eq!(names, expected, "{head}");
}

/// A response without rare headers gets its spelling from a shorter list.
#[tokio::test]
async fn header_names_of_a_plain_read_are_spelled_as_on_aws() {
    let (client, bucket) = test_bucket().await;
    client.put_object().bucket(&bucket).key("k").body(ByteStream::from_static(b"hello")).send().await.unwrap();
    let head = response_head(client.get_object().bucket(&bucket).key("k")).await;
    for name in ["Accept-Ranges", "Content-Length", "Content-Type", "Date", "ETag", "Last-Modified", "Server"] {
        assert!(head.contains(&format!("\n{name}: ")), "{name} is missing: {head}");
    }
}

#[tokio::test]
async fn every_reply_has_its_request_id() {
    let server = server().await;
    let address = server.address;
    for request in ["GET / HTTP/1.1", "GET /no-such-bucket/k HTTP/1.1", "BREW / HTTP/1.1"] {
        let mut stream = connect().await;
        let request = format!("{request}\r\nHost: {address}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let answer = rest(&mut stream).await;
        let id = answer.split("x-amz-request-id: ").nth(1).and_then(|rest| rest.split("\r\n").next()).unwrap();
        assert!(answer.contains(&format!("<RequestId>{id}</RequestId>")), "{answer}");
        assert!(answer.to_ascii_lowercase().contains("\r\ndate: "), "{answer}");
    }
}

#[tokio::test]
async fn anonymous_requests_are_denied() {
    let (client, bucket) = test_bucket().await;
    client.put_object().bucket(&bucket).key("k").send().await.unwrap();
    let server = server().await;
    let address = server.address;
    for request in ["GET /{}/k", "HEAD /{}/k", "GET /{}", "DELETE /{}/k", "GET /", "PUT /{}/other"] {
        let mut stream = connect().await;
        let line = request.replace("{}", &bucket);
        let request = format!("{line} HTTP/1.1\r\nHost: {address}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        assert!(rest(&mut stream).await.starts_with("HTTP/1.1 403"), "{line}");
    }
    for request in ["GET /no-such-bucket/k", "GET /no-such-bucket", "HEAD /no-such-bucket"] {
        let mut stream = connect().await;
        let request = format!("{request} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        assert!(rest(&mut stream).await.starts_with("HTTP/1.1 404"), "{request}");
    }
}

#[tokio::test]
async fn browsers_are_answered_by_the_rules_of_the_bucket() {
    let (client, bucket) = test_bucket().await;
    let rule = CorsRule::builder()
        .allowed_methods("PUT")
        .allowed_methods("GET")
        .allowed_origins("https://app.example")
        .allowed_headers("*")
        .expose_headers("ETag")
        .build()
        .unwrap();
    let configuration = CorsConfiguration::builder().cors_rules(rule).build().unwrap();
    let server = server().await;
    let address = server.address;
    let preflight = async |origin: &str| {
        let mut stream = connect().await;
        let request = format!(
            "OPTIONS /{bucket}/k HTTP/1.1\r\nHost: {address}\r\nOrigin: {origin}\r\n\
             Access-Control-Request-Method: PUT\r\nAccess-Control-Request-Headers: content-type\r\nConnection: close\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        rest(&mut stream).await
    };
    assert!(preflight("https://app.example").await.contains("AccessForbidden"), "no rules, no access");
    client.put_bucket_cors().bucket(&bucket).cors_configuration(configuration).send().await.unwrap();
    assert_eq!(client.get_bucket_cors().bucket(&bucket).send().await.unwrap().cors_rules().len(), 1);
    let allowed = preflight("https://app.example").await;
    assert!(allowed.starts_with("HTTP/1.1 200"), "{allowed}");
    assert!(allowed.contains("Access-Control-Allow-Origin: https://app.example"), "{allowed}");
    let refused = preflight("https://evil.example").await;
    assert!(refused.starts_with("HTTP/1.1 403") && refused.contains("AccessForbidden"), "{refused}");

    let mut stream = connect().await;
    let request = format!(
        "GET /{bucket}/k HTTP/1.1\r\nHost: {address}\r\nOrigin: https://app.example\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let answer = rest(&mut stream).await;
    assert!(answer.starts_with("HTTP/1.1 403"), "{answer}");
    assert!(answer.contains("Access-Control-Expose-Headers: ETag"), "a page may read the error: {answer}");
    client.delete_bucket_cors().bucket(&bucket).send().await.unwrap();
    assert_eq!(code(&client.get_bucket_cors().bucket(&bucket).send().await), "NoSuchCORSConfiguration");
}
