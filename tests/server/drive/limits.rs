//! Limits for one client, so that others are still served.

use bytes::Bytes;
use http::Method;
use serde_json::json;

use super::client::Client;
use crate::drive::place::also_in_a_space;
use crate::node::Node;
use crate::s3_client::pattern;
use crate::until::until;

/// A size that exceeds all sockets and buffers between a disk and a client.
const LARGE_BYTES: usize = 48 << 20;

#[tokio::test]
async fn archives_that_nobody_reads_are_limited_in_number() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let bob = Client::for_user(&node, "bob").await;
    ana.put("/f/large", "", &pattern(LARGE_BYTES, 1)).await.ok();
    bob.put("/f/small", "", b"small").await.ok();
    let before = node.resident_mib();
    let zip = "/files/download_zip?path=/f";
    let mut unread = Vec::new();
    let refused = loop {
        let answer = ana.send(Method::HEAD, zip, &[], Bytes::new()).await;
        if answer.status != 200 {
            break answer;
        }
        unread.push(ana.begin_download(zip).await);
    };
    assert_eq!((refused.status.as_u16(), refused.header("retry-after")), (429, "10"));
    assert!(unread.len() >= 8, "{}", unread.len());
    let growth = node.resident_mib().saturating_sub(before);
    assert!(growth < 128, "{} archives took {growth} MiB", unread.len());
    assert_eq!(bob.send(Method::GET, zip, &[], Bytes::new()).await.status, 200, "the limit is per user");
    let dropbox = [("dropbox-api-arg", r#"{"path":"/f"}"#)];
    let told = ana.send(Method::POST, "/2/files/download_zip", &dropbox, Bytes::new()).await;
    assert_eq!((told.status.as_u16(), told.header("retry-after")), (429, "10"));
    assert_eq!(told.json()["error"], json!({ "reason": { ".tag": "too_many_requests" }, "retry_after": 10 }));
    unread.clear();
    until("places are free again", async || ana.send(Method::HEAD, zip, &[], Bytes::new()).await.status == 200).await;
}

#[tokio::test]
async fn text_limits_hold_in_every_api() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let long = "x".repeat(1000);
    let related = [("content-type", "multipart/related; boundary=b")];
    for (path, metadata) in [
        ("/files/upload?uploadType=multipart", json!({ "path": "/a.txt", "mime_type": long })),
        ("/upload/drive/v3/files?uploadType=multipart", json!({ "path": "/a.txt", "mimeType": long })),
    ] {
        let body = format!("--b\r\n\r\n{metadata}\r\n--b\r\n\r\nnew\r\n--b--\r\n");
        let answer = ana.send(Method::POST, path, &related, body.into()).await;
        assert_eq!(answer.status, 400, "{path}");
        assert_eq!(answer.json()["error"]["message"], "a media type has at most 255 bytes", "{path}");
    }
    for session in
        [json!({ "path": "/a.txt", "mime_type": long }), json!({ "path": "/a.txt", "size": 1, "mime_type": long })]
    {
        let kind = if session["size"].is_null() { "resumable" } else { "presigned" };
        assert_eq!(
            ana.call(&format!("/files/upload?uploadType={kind}"), session).await.error(),
            (400, "invalid".into())
        );
    }
    assert_eq!(ana.paths("").await, Vec::<String>::new());
    for query in ["a ".repeat(33), "a".repeat(1001)] {
        assert_eq!(ana.call("/files/search", json!({ "query": query })).await.error(), (400, "invalid".into()));
        assert_eq!(ana.call("/2/files/search_v2", json!({ "query": query })).await.status, 400);
    }
}

also_in_a_space!(archives_that_nobody_reads_are_limited_in_number, text_limits_hold_in_every_api,);
