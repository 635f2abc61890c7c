//! Tests that one user cannot starve the others: fair shares of request slots and memory, and the operator's rate
//! limits.

use std::io::Write;

use bytes::Bytes;
use http::{Method, Response, StatusCode};
use serde_json::json;

use crate::drive::client::Client;
use crate::http::{get, s3, send, signed};
use crate::node::{Node, error_of};
use crate::slow_put::{begin_put, begin_put_as, begin_put_until_asked, status_line};
use crate::until::until;

/// A user with an access key and the bucket `anas`.
struct Ana<'n> {
    node: &'n Node,
    access_key: String,
    secret_key: String,
}

impl<'n> Ana<'n> {
    /// Creates the access key and the bucket. The user must exist already.
    async fn for_node(node: &'n Node) -> Self {
        let key = node.admin_json(&["key", "create", "ana"]);
        let text = |name: &str| key[name].as_str().unwrap().to_owned();
        let ana = Self { node, access_key: text("access_key"), secret_key: text("secret_key") };
        assert_eq!(ana.s3(Method::PUT, "/anas", b"").await.status(), StatusCode::OK);
        ana
    }

    async fn s3(&self, method: Method, path: &str, body: &[u8]) -> Response<Bytes> {
        let request = signed(method, &format!("{}{path}", self.node.s3), body, &self.access_key, &self.secret_key);
        send(&[], request).await.unwrap()
    }

    async fn is_slowed_down(&self, path: &str) -> bool {
        String::from_utf8_lossy(self.s3(Method::GET, path, b"").await.body()).contains("<Code>SlowDown</Code>")
    }

    async fn is_free(&self) -> bool {
        for _ in 0..10 {
            if self.is_slowed_down("/anas").await {
                return false;
            }
        }
        true
    }
}

async fn metric(node: &Node, name: &str) -> u64 {
    let page = get(node, &format!("{}/metrics", node.web)).await.unwrap();
    let text = String::from_utf8_lossy(page.body()).into_owned();
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap().parse().unwrap()
}

#[tokio::test]
async fn slow_uploads_of_one_user_leave_a_slot_to_another() {
    let node = Node::start(&["--set", "gateway.requests_max=8"]);
    node.admin_ok(&["user", "create", "ana"]);
    let ana = Ana::for_node(&node).await;
    assert_eq!(s3(&node, Method::PUT, "/bucket", b"").await.status(), StatusCode::OK);
    let body = [5; 1000];
    let slow: Vec<_> = (0..7).map(|at| begin_put_until_asked(&node, &format!("/bucket/{at}"), &body)).collect();
    assert_eq!(s3(&node, Method::GET, "/bucket", b"").await.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(ana.s3(Method::PUT, "/anas/small", b"small").await.status(), StatusCode::OK);
    assert_eq!(metric(&node, r#"onggi_requests_refused_total{reason="slots"}"#).await, 1);
    for mut upload in slow {
        upload.write_all(&body).unwrap();
        assert_eq!(status_line(&mut upload), "HTTP/1.1 200 OK");
    }
}

#[tokio::test]
async fn unfinished_documents_of_one_user_leave_memory_to_another() {
    let node = Node::start(&["--set", "memory_bytes=512MiB"]);
    node.admin_ok(&["user", "create", "ana"]);
    let ana = Ana::for_node(&node).await;
    assert_eq!(s3(&node, Method::PUT, "/bucket", b"").await.status(), StatusCode::OK);
    let document = vec![b' '; 4 << 20];
    let unfinished: Vec<_> = (0..10).map(|_| begin_put(&node, "/bucket?lifecycle=", &document)).collect();
    until("some documents wait", async || metric(&node, "onggi_requests_waiting_for_memory").await > 0).await;
    assert!(metric(&node, "onggi_buffer_bytes").await < metric(&node, "onggi_buffer_limit_bytes").await);
    assert_eq!(ana.s3(Method::PUT, "/anas/large", &document).await.status(), StatusCode::OK);
    assert_eq!(s3(&node, Method::PUT, "/bucket/small", b"small").await.status(), StatusCode::OK);
    drop(unfinished);
    until("all memory is returned", async || metric(&node, "onggi_buffer_bytes").await == 0).await;
}

#[tokio::test]
async fn a_stalled_request_of_the_heaviest_user_is_evicted_for_a_large_upload() {
    let node = Node::start(&["--set", "memory_bytes=512MiB"]);
    node.admin_ok(&["user", "create", "ana"]);
    let ana = Ana::for_node(&node).await;
    assert_eq!(s3(&node, Method::PUT, "/bucket", b"").await.status(), StatusCode::OK);
    let document = vec![b' '; 4 << 20];
    let mut stalled: Vec<_> = (0..6).map(|_| begin_put_until_asked(&node, "/bucket?lifecycle=", &document)).collect();
    let _of_ana = begin_put_as(&node, "/anas?lifecycle=", &document, (&ana.access_key, &ana.secret_key));
    until("the buffers are full", async || metric(&node, "onggi_buffer_bytes").await == 112 << 20).await;
    assert_eq!(ana.s3(Method::PUT, "/anas/large", &document).await.status(), StatusCode::OK);
    assert_eq!(status_line(&mut stalled[0]), "HTTP/1.1 503 Service Unavailable");
    stalled[5].write_all(&document).unwrap();
    assert_eq!(status_line(&mut stalled[5]), "HTTP/1.1 400 Bad Request", "the others are read to their end");
}

#[tokio::test]
async fn a_members_own_rate_limit_holds_in_a_team_space() {
    let node = Node::start(&[]);
    let drive = Client::for_user(&node, "ana").await;
    let ana = Ana::for_node(&node).await;
    node.admin_ok(&["space", "create", "market"]);
    node.admin_ok(&["space", "add", "market", "ana"]);
    let root = drive.call("/shared/list", json!({})).await.ok()["folders"][0]["root"].take();
    let list = format!("/files/list?root={}", root.as_str().unwrap());
    drive.call(&list, json!({})).await.ok();
    assert_eq!(ana.s3(Method::GET, "/market--drive", b"").await.status(), StatusCode::OK);

    node.admin_ok(&["user", "limit", "ana", "--requests", "1"]);
    until("S3 refuses", async || ana.is_slowed_down("/market--drive").await).await;
    until("the drive refuses", async || drive.call(&list, json!({})).await.status == StatusCode::TOO_MANY_REQUESTS)
        .await;
}

#[tokio::test]
async fn rate_limits_hold_in_every_api_and_are_deleted_with_their_subject() {
    let node = Node::start(&[]);
    let drive = Client::for_user(&node, "ana").await;
    let ana = Ana::for_node(&node).await;
    drive.put("/a.txt", "", b"a").await.ok();
    let link = drive.call("/links/create", json!({ "path": "/a.txt" })).await.ok();
    let link = format!("{}/s/{}/download", node.web, link["url"].as_str().unwrap().rsplit_once('/').unwrap().1);

    node.admin_ok(&["user", "limit", "ana", "--requests", "1"]);
    until("S3 refuses", async || ana.is_slowed_down("/").await).await;
    until("the drive refuses", async || {
        let answer = drive.call("/files/list", json!({})).await;
        answer.status == StatusCode::TOO_MANY_REQUESTS && answer.header("retry-after") == "1"
    })
    .await;
    until("her link refuses", async || get(&node, &link).await.unwrap().status() == StatusCode::TOO_MANY_REQUESTS)
        .await;
    assert_eq!(s3(&node, Method::GET, "/", b"").await.status(), StatusCode::OK);

    node.admin_ok(&["user", "limit", "ana", "--bytes", "200KB"]);
    let limit = json!({ "kind": "user", "name": "ana", "requests_per_second": null, "bytes_per_second": 200_000 });
    assert_eq!(node.admin_json(&["user", "limit", "ana", "--requests", "none"])["limits"], json!([limit]));
    until("only her bytes are limited", async || ana.is_free().await).await;
    let paced: Vec<u8> = (0..250_000_u32).map(|at| (at / 7) as u8).collect();
    assert_eq!(ana.s3(Method::PUT, "/anas/paced", &paced).await.status(), StatusCode::OK);
    assert_eq!(ana.s3(Method::GET, "/anas/paced", b"").await.into_body(), paced);

    node.admin_ok(&["bucket", "limit", "anas", "--requests", "1"]);
    until("the bucket refuses", async || ana.is_slowed_down("/anas").await).await;
    assert!(!ana.is_slowed_down("/").await);
    node.admin_ok(&["key", "limit", &ana.access_key, "--requests", "1"]);
    until("the key refuses", async || ana.is_slowed_down("/").await).await;
    drive.call("/files/list", json!({})).await.ok();

    assert!(error_of(&node.admin(&["bucket", "limit", "nothing", "--requests", "1"])).contains("no such bucket"));
    assert!(error_of(&node.admin(&["user", "limit", "ana", "--requests", "0"])).contains("at least 1 request"));
    assert_eq!(node.admin_json(&["limits"])["limits"].as_array().unwrap().len(), 3);
    node.admin_ok(&["user", "delete", "ana", "--with-files"]);
    assert_eq!(node.admin_json(&["limits"])["limits"], json!([]));
}
