//! Graceful stop: a load balancer learns that a node is stopping before the node refuses requests.

use http::{Method, StatusCode};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::http::{get, s3};
use crate::node::Node;
use crate::place::{NO_MIRROR, Place};
use crate::until::until;

async fn ready(node: &Node) -> (StatusCode, String) {
    let answer = get(node, &format!("{}/readyz", node.web)).await.unwrap();
    assert_eq!(answer.headers().contains_key("retry-after"), answer.status() == StatusCode::SERVICE_UNAVAILABLE);
    (answer.status(), String::from_utf8_lossy(answer.body()).into_owned())
}

async fn wait_until_it_says_that_it_stops(node: &Node) {
    until("the node reports that it is stopping", async || {
        let (status, problems) = ready(node).await;
        status == StatusCode::SERVICE_UNAVAILABLE && problems.contains("the machine is stopping")
    })
    .await;
}

#[tokio::test]
async fn a_stopping_node_reports_it_and_serves_until_a_second_signal() {
    let directory = TempDir::new().unwrap();
    let [first, second, third] = ["first", "second", "third"].map(|name| Place::new(&directory, name));
    let first = first.start();
    // A stopping node waits only while another node is up, and a node that pauses for a moment seems to be down. So
    // start two other nodes.
    let _third = third.join(&first);
    let mut second = second.with_flags(&["--set", "gateway.stop_grace=1h"]).join(&first);
    assert!(s3(&second, Method::PUT, "/bucket", b"").await.status().is_success());
    until("the node is ready", async || ready(&second).await.0 == StatusCode::OK).await;

    second.signal(Signal::TERM);
    wait_until_it_says_that_it_stops(&second).await;
    assert!(s3(&second, Method::PUT, "/bucket/late", b"x").await.status().is_success());
    second.signal(Signal::INT);
    assert!(second.wait().success());
    assert_eq!(s3(&first, Method::GET, "/bucket/late", b"").await.body().as_ref(), b"x");
}

#[tokio::test]
async fn the_wait_ends_by_itself_and_a_node_alone_does_not_wait() {
    let directory = TempDir::new().unwrap();
    let [first, second] = ["first", "second"].map(|name| Place::new(&directory, name));
    let first = first.with_flags(&["--set", "gateway.stop_grace=1h"]).start();
    let second = second.with_flags(&["--set", "gateway.stop_grace=2s"]).join(&first);
    assert!(second.terminate().success());
    // No other node is up.
    assert!(first.terminate().success());
}

#[tokio::test]
async fn a_node_that_is_drained_is_not_ready_and_serves() {
    let directory = TempDir::new().unwrap();
    let [first, second] = ["first", "second"].map(|name| Place::new(&directory, name));
    let first = first.with_flags(&NO_MIRROR).start();
    let second = second.with_flags(&NO_MIRROR).join(&first);
    assert!(s3(&first, Method::PUT, "/bucket", b"").await.status().is_success());
    first.admin_ok(&["node", "drain", "1"]);
    until("the node reports that it is drained", async || ready(&first).await.1.contains("drained")).await;
    assert_eq!(ready(&second).await.0, StatusCode::OK);
    assert!(s3(&first, Method::PUT, "/bucket/through-it", b"x").await.status().is_success());
}
