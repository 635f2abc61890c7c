//! Uploads that copy bytes from a stored revision.

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};

use super::client::Client;
use crate::answer::Answer;
use crate::drive::place::also_in_a_space;
use crate::node::Node;
use crate::s3_client::pattern;

const BYTES: usize = 20 << 20;

/// Stores a file of `BYTES` bytes, and begins an upload of its next revision with `size` bytes.
async fn begin(ana: &Client<'_>, size: usize, more: Value) -> (Value, String) {
    let file = ana.put("/big.bin", "", &pattern(BYTES, 1)).await.ok();
    let mut document = json!({ "path": "/big.bin", "mode": "update", "rev": file["rev"] });
    document.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let headers = [("x-upload-content-length", &*size.to_string())];
    let begun =
        ana.send(Method::POST, "/files/upload?uploadType=resumable", &headers, document.to_string().into()).await;
    (file, begun.header("location").to_owned())
}

async fn copy(ana: &Client<'_>, session: &str, file: &Value, first: usize, bytes: usize, at: usize) -> Answer {
    let document = json!({ "id": file["id"], "rev": file["rev"], "first": first, "bytes": bytes, "at": at });
    ana.call(&copy_url(session), document).await
}

fn copy_url(session: &str) -> String {
    session
        .split_once('?')
        .map_or_else(|| format!("{session}/copy"), |(session, root)| format!("{session}/copy?{root}"))
}

#[tokio::test]
async fn stored_ranges_are_not_sent_again() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let (file, session) = begin(&ana, BYTES + 4, json!({})).await;
    // Four bytes are inserted at 7,000,000: everything after them moves.
    let first = copy(&ana, &session, &file, 0, 7_000_000, 0).await;
    assert_eq!((first.status.as_u16(), first.header("range")), (308, "bytes=0-6999999"));
    let range = format!("bytes 7000000-7000003/{}", BYTES + 4);
    let sent = ana.send(Method::PUT, &session, &[("content-range", &range)], Bytes::from_static(b"four")).await;
    assert_eq!(sent.header("range"), "bytes=0-7000003");
    // The response was lost: a repeated request stores nothing twice.
    let again = copy(&ana, &session, &file, 0, 7_000_000, 0).await;
    assert_eq!(again.header("range"), "bytes=0-7000003");
    let last = copy(&ana, &session, &file, 7_000_000, BYTES - 7_000_000, 7_000_004).await.ok();
    let expected = [&pattern(BYTES, 1)[..7_000_000], b"four", &pattern(BYTES, 1)[7_000_000..]].concat();
    assert!(ana.get("/big.bin").await.body == expected, "the contents differ");
    // A repeated last request gets the same response.
    let replayed = copy(&ana, &session, &file, 7_000_000, BYTES - 7_000_000, 7_000_004).await.ok();
    assert_eq!(replayed["rev"], last["rev"]);
}

#[tokio::test]
async fn only_existing_ranges_can_be_copied() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let (file, session) = begin(&ana, BYTES, json!({})).await;
    let behind_the_end = copy(&ana, &session, &file, BYTES - 1, 2, 0).await;
    assert_eq!(behind_the_end.error(), (416, "range_not_satisfiable".into()));
    assert_eq!(copy(&ana, &session, &file, 0, 0, 0).await.error(), (400, "invalid".into()));
    assert_eq!(copy(&ana, &session, &file, usize::MAX, 2, 0).await.error(), (416, "range_not_satisfiable".into()));
    assert_eq!(copy(&ana, &session, &file, 0, 257 << 20, 0).await.error(), (400, "invalid".into()));
    assert_eq!(copy(&ana, &session, &file, 0, 5, 9).await.error(), (409, "incorrect_offset".into()));
    let other = json!({ "id": file["id"], "rev": "00000000000ffff" });
    assert_eq!(copy(&ana, &session, &other, 0, 1, 0).await.error(), (404, "not_found".into()));
    let bob = Client::for_user(&node, "bob").await;
    let (_, of_bob) = begin(&bob, BYTES, json!({})).await;
    bob.call("/files/move", json!({ "from": "/big.bin", "to": "/mine.bin" })).await.ok();
    let by_path = json!({ "path": "/secret.bin", "rev": file["rev"], "first": 0, "bytes": 1, "at": 0 });
    ana.put("/secret.bin", "", b"of ana alone").await.ok();
    assert_eq!(bob.call(&copy_url(&of_bob), by_path).await.error(), (404, "not_found".into()));
    assert_eq!(ana.get("/big.bin").await.body.len(), BYTES);
}

#[tokio::test]
async fn a_file_is_stored_only_if_it_matches_what_its_upload_declared() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let (file, session) = begin(&ana, BYTES, json!({ "content_hash": "ab".repeat(32) })).await;
    let refused = copy(&ana, &session, &file, 0, BYTES, 0).await;
    assert_eq!(refused.error(), (400, "invalid".into()));
    assert_eq!(refused.json()["error"]["reason"], "digest_mismatch");
    let metadata = ana.call("/files/metadata", json!({ "path": "/big.bin" })).await.ok();
    assert_eq!(metadata["rev"], file["rev"]);
}

also_in_a_space!(
    stored_ranges_are_not_sent_again,
    only_existing_ranges_can_be_copied,
    a_file_is_stored_only_if_it_matches_what_its_upload_declared
);
