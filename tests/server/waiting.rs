//! Tests that long polls do not block other requests, and that a busy node still answers monitoring.

use futures::future::join_all;
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use serde_json::{Value, json};

use crate::answer::Answer;
use crate::drive::client::Client;
use crate::http::get;
use crate::http2;
use crate::node::Node;
use crate::until::until;

const FOR_MONITORING: [&str; 3] = ["/healthz", "/readyz", "/metrics"];

async fn statuses(node: &Node, paths: &[&str]) -> Vec<u16> {
    let ask = async |path: &&str| get(node, &format!("{}{path}", node.web)).await.unwrap().status().as_u16();
    join_all(paths.iter().map(ask)).await
}

async fn wait(client: &Client<'_>, cursor: &Value, seconds: u64) -> Answer {
    client.call("/files/wait", json!({ "cursor": cursor, "timeout": seconds })).await
}

/// Waits until something changes. Retries if other requests have taken the last slots for a moment.
async fn long_poll(client: &Client<'_>, path: &str, cursor: &Value, seconds: u64) -> Answer {
    loop {
        let answer = client.call(path, json!({ "cursor": cursor, "timeout": seconds })).await;
        if !matches!(answer.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            return answer;
        }
    }
}

#[tokio::test]
async fn waiting_requests_do_not_block_other_requests() {
    let node = Node::start(&["--set", "gateway.requests_max=4", "--set", "gateway.waiting_per_user_max=6"]);
    let ana = Client::for_user(&node, "ana").await;
    let bob = Client::for_user(&node, "bob").await;
    let cursor = ana.call("/files/list/latest_cursor", json!({})).await.ok()["cursor"].clone();
    let of_dropbox = ana.call("/2/files/list_folder/get_latest_cursor", json!({ "path": "" })).await.ok();
    let mut events = ana.begin_download(&format!("/files/events?cursor={}", cursor.as_str().unwrap())).await;
    let waits = join_all([(); 4].map(|()| long_poll(&ana, "/files/wait", &cursor, 300)));
    let of_dropbox = long_poll(&ana, "/2/files/list_folder/longpoll", &of_dropbox["cursor"], 480);
    let others = async {
        until("all places of ana are taken", async || {
            let answer = wait(&ana, &cursor, 1).await;
            answer.status == StatusCode::TOO_MANY_REQUESTS && !answer.header("retry-after").is_empty()
        })
        .await;
        assert_eq!(statuses(&node, &["/", "/healthz", "/readyz", "/metrics"]).await, [200; 4]);
        Client::sign_in(&node, "ana").await;
        let of_bob = bob.call("/files/list/latest_cursor", json!({})).await.ok();
        assert_eq!(wait(&bob, &of_bob["cursor"], 1).await.ok(), json!({ "changes": false }));
        ana.put("/new.txt", "", b"x").await.ok();
    };
    let (waits, of_dropbox, ()) = tokio::join!(waits, of_dropbox, others);
    for answer in waits.iter().chain([&of_dropbox]) {
        assert_eq!(answer.ok(), json!({ "changes": true }));
    }
    let told = events.frame().await.unwrap().unwrap();
    assert!(told.into_data().unwrap().starts_with(b"event: change"));
}

#[tokio::test]
async fn monitoring_sees_a_node_that_is_busy() {
    let node = Node::start(&["--set", "gateway.requests_max=1"]);
    let ana = Client::for_user(&node, "ana").await;
    let (requests, _connection) = http2::client(&node, &node.web).await;
    let begin_upload = || {
        let upload = Request::post(format!("{}/files/upload?path=/never", node.web));
        let upload = upload.header("authorization", format!("Bearer {}", ana.token));
        tokio::spawn(requests.clone().send_request(upload.body(http2::body_that_never_comes()).unwrap()))
    };
    let mut upload = begin_upload();
    until("the only place is taken", async || {
        if upload.is_finished() {
            // The upload was refused, because another request still had the slot.
            upload = begin_upload();
            return false;
        }
        let answer = ana.call("/files/list", json!({})).await;
        answer.status == StatusCode::SERVICE_UNAVAILABLE && !answer.header("retry-after").is_empty()
    })
    .await;
    assert_eq!(statuses(&node, &FOR_MONITORING).await, [200; 3]);
    upload.abort();
    until("the place is free", async || ana.call("/files/list", json!({})).await.status == StatusCode::OK).await;
}
