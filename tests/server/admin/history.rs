//! Tests the traffic and the stored bytes of the whole cluster, as the overview on the web page requests them.

use http::{Method, StatusCode};
use serde_json::Value;

use crate::accounts::web::{Page, get};
use crate::http::s3;
use crate::node::{Node, SECRET_KEY};
use crate::until::until;

fn total(traffic: &Value, field: &str) -> u64 {
    traffic["intervals"].as_array().unwrap().iter().map(|interval| interval[field].as_u64().unwrap()).sum()
}

#[tokio::test]
async fn requests_and_stored_bytes_are_counted() {
    const BYTES: u64 = 50_000;
    let node = Node::start(&[]);
    let page = Page::open(&node, "root", SECRET_KEY).await;
    assert_eq!(s3(&node, Method::PUT, "/counted", b"").await.status(), StatusCode::OK);
    assert_eq!(s3(&node, Method::PUT, "/counted/one", &vec![7; BYTES as usize]).await.status(), StatusCode::OK);
    assert_eq!(s3(&node, Method::GET, "/counted/one", b"").await.status(), StatusCode::OK);
    assert_eq!(s3(&node, Method::GET, "/counted/none", b"").await.status(), StatusCode::NOT_FOUND);
    assert_eq!(get(&node, page.proof(), "/admin/v1/no-such-route").await.status, StatusCode::NOT_FOUND);

    // A request is counted after its client has the response.
    until("the requests are counted", async || {
        let traffic = get(&node, page.proof(), "/admin/v1/traffic").await.ok();
        let least = [("requests", 4), ("client_errors", 1), ("bytes_received", BYTES), ("bytes_sent", BYTES)];
        least.into_iter().all(|(field, count)| total(&traffic, field) >= count)
    })
    .await;
    let traffic = get(&node, page.proof(), "/admin/v1/traffic").await.ok();
    assert_eq!(total(&traffic, "client_errors"), 1, "the admin API is left out: {traffic}");
    assert!(traffic["hosts"][0]["since_ms"].is_u64(), "{traffic}");

    let usage = get(&node, page.proof(), "/admin/v1/usage").await.ok();
    assert_eq!(usage["bytes"].as_array().unwrap().last().unwrap().as_u64(), Some(BYTES), "{usage}");
}
