//! The process returns the memory of a burst to the system.

use futures::future::join_all;
use http::{Method, StatusCode};

use crate::http::s3;
use crate::node::Node;
use crate::s3_client::pattern;
use crate::until::until;

const CLIENTS: usize = 24;
/// The memory that may stay in use after the burst, for caches, write buffers and thread stacks.
const KEPT_MIB_MAX: usize = 40;

/// Returns the resident memory without the pages of the executable.
fn anonymous_mib(node: &Node) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.split_whitespace().next().unwrap().parse::<usize>().unwrap() >> 10
}

#[tokio::test]
async fn memory_returns_after_a_burst_of_uploads_and_downloads() {
    let node = Node::start(&["--set", "memory_bytes=1GiB"]);
    assert_eq!(s3(&node, Method::PUT, "/bucket", b"").await.status(), StatusCode::OK);
    let before = anonymous_mib(&node);
    let body = pattern(6 << 20, 1);
    let paths: Vec<String> = (0..CLIENTS).map(|number| format!("/bucket/{number}")).collect();
    let uploads = join_all(paths.iter().map(|path| s3(&node, Method::PUT, path, &body))).await;
    assert!(uploads.iter().all(|upload| upload.status() == StatusCode::OK));
    let download_all = async || {
        let downloads = join_all(paths.iter().map(|path| s3(&node, Method::GET, path, b""))).await;
        assert!(downloads.iter().all(|download| *download.body() == body));
    };
    download_all().await;
    until("the memory has returned", async || anonymous_mib(&node) <= before + KEPT_MIB_MAX).await;
    // Check that the released buffers can be used again.
    download_all().await;
}
