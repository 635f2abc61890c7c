//! Uploads in pieces, which are interrupted and resumed.

use bytes::Bytes;
use http::Method;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::client::Client;
use crate::answer::Answer;
use crate::drive::place::also_in_a_space;
use crate::node::Node;
use crate::s3_client::pattern;
use crate::until::until;

const BYTES: usize = 20 << 20;

async fn status(client: &Client<'_>, session: &str) -> Answer {
    client.send(Method::PUT, session, &[("content-range", &format!("bytes */{BYTES}"))], Bytes::new()).await
}

/// Returns how many bytes of the upload are stored.
async fn stored_bytes(client: &Client<'_>, session: &str) -> usize {
    let answer = status(client, session).await;
    answer.header("range").strip_prefix("bytes=0-").map_or(0, |last| last.parse::<usize>().unwrap() + 1)
}

#[tokio::test]
async fn pieces_make_a_file_once() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let bytes = pattern(BYTES, 1);
    let session = ana.begin_upload("resumable", BYTES, json!({ "path": "/big.bin" })).await;
    let none = status(&ana, &session).await;
    assert_eq!((none.status.as_u16(), none.header("range")), (308, ""));
    let first = ana.put_piece(&session, &bytes, 0, 5_000_000).await;
    assert_eq!((first.status.as_u16(), first.header("range")), (308, "bytes=0-4999999"));
    // Repeated and overlapping pieces are stored only once.
    assert_eq!(ana.put_piece(&session, &bytes, 0, 5_000_000).await.header("range"), "bytes=0-4999999");
    assert_eq!(ana.put_piece(&session, &bytes, 4_000_000, 6_000_000).await.header("range"), "bytes=0-5999999");
    let gap = ana.put_piece(&session, &bytes, 7_000_000, 8_000_000).await;
    assert_eq!(gap.error(), (409, "incorrect_offset".into()));
    assert_eq!(gap.json()["error"]["expected_offset"], 6_000_000);
    let made = ana.put_piece(&session, &bytes, 6_000_000, BYTES).await.ok();
    assert_eq!(made["size"].as_u64(), Some(BYTES as u64));
    // The response may have been lost, so a repeated request gets it again.
    assert_eq!(status(&ana, &session).await.ok()["rev"], made["rev"]);
    assert_eq!(ana.put_piece(&session, &bytes, 6_000_000, BYTES).await.ok()["rev"], made["rev"]);
    assert_eq!(&ana.get("/big.bin").await.body[..], &bytes[..]);
    let seen = ana.send(Method::GET, &session, &[], Bytes::new()).await.ok();
    assert_eq!((&seen["finished"], &seen["entry"]["rev"]), (&json!(true), &made["rev"]));
}

#[tokio::test]
async fn an_aborted_upload_is_gone() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let session = ana.begin_upload("resumable", BYTES, json!({ "path": "/big.bin" })).await;
    ana.put_piece(&session, &pattern(BYTES, 1), 0, 5_000_000).await;
    assert_eq!(ana.send(Method::DELETE, &session, &[], Bytes::new()).await.status.as_u16(), 499);
    assert_eq!(status(&ana, &session).await.error(), (404, "not_found".into()));
    assert_eq!(ana.call("/files/list", json!({})).await.ok()["entries"], json!([]));
}

/// Bytes that arrived before a connection broke are stored, and survive a crash of the server.
#[tokio::test]
async fn bytes_before_a_break_count_and_survive_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path().join("data");
    let node = Node::start_in(&data_dir, &[]);
    let ana = Client::for_user(&node, "ana").await;
    let bytes = pattern(BYTES, 1);
    let session = ana.begin_upload("resumable", BYTES, json!({ "path": "/big.bin" })).await;
    send_truncated(&ana, &session, &bytes[..6_000_000]).await;
    until("something is stored", async || stored_bytes(&ana, &session).await > 0).await;
    let before = stored_bytes(&ana, &session).await;
    let token = ana.token.clone();
    let path = session.rsplit_once("/files/").unwrap().1.to_owned();
    node.kill();
    let node = Node::start_in(&data_dir, &[]);
    let ana = Client { node: &node, token };
    let session = format!("/files/{path}");
    // More bytes may have arrived before the kill.
    let after = stored_bytes(&ana, &session).await;
    assert!((before..=6_000_000).contains(&after), "{before} bytes were stored, and now {after}");
    ana.put_piece(&session, &bytes, after, BYTES).await.ok();
    assert_eq!(&ana.get("/big.bin").await.body[..], &bytes[..]);
}

/// Announces the whole file, sends a part of it, and closes the connection.
async fn send_truncated(client: &Client<'_>, session: &str, sent: &[u8]) {
    let host = client.node.web.strip_prefix("https://").unwrap();
    let mut socket = client.socket(b"http/1.1").await;
    let path = session.strip_prefix(&client.node.web).unwrap();
    let head = format!(
        "PUT {path} HTTP/1.1\r\nhost: {host}\r\nauthorization: Bearer {}\r\ncontent-length: {BYTES}\r\ncontent-range: bytes 0-{}/{BYTES}\r\n\r\n",
        client.token,
        BYTES - 1
    );
    socket.write_all(head.as_bytes()).await.unwrap();
    socket.write_all(sent).await.unwrap();
    socket.flush().await.unwrap();
    drop(socket);
}

also_in_a_space!(pieces_make_a_file_once, an_aborted_upload_is_gone, bytes_before_a_break_count_and_survive_a_crash,);
