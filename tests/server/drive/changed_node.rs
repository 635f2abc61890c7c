//! Uploads continue at another node after the first one is gone.

use std::time::{Duration, Instant};

use bytes::Bytes;
use serde_json::json;
use tempfile::TempDir;

use super::client::{Client, session_path};
use crate::answer::Answer;
use crate::drive::place::also_in_a_space;
use crate::node::Node;
use crate::place::three_nodes;
use crate::s3_client::pattern;

const BLOCK: usize = 4 << 20;
const BYTES: usize = 3 * BLOCK + 7;
/// The time limit, which is enough for an election or two on a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// Retries like a client, but only after a 503, which is returned while there is no leader.
async fn retry_while_unavailable(ask: impl AsyncFn() -> Answer) -> Answer {
    let begun = Instant::now();
    loop {
        let answer = ask().await;
        if answer.status.as_u16() != 503 {
            return answer;
        }
        assert!(begun.elapsed() < WAIT_MAX, "{:?}", answer.body);
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn put_with_retries(client: &Client<'_>, session: &str, bytes: &[u8], first: usize, end: usize) -> Answer {
    retry_while_unavailable(async || client.put_piece(session, bytes, first, end).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uploads_resume_on_another_node() {
    let directory = TempDir::new().unwrap();
    let ([place, ..], [first, second, third]) = three_nodes(&directory);
    let bytes = pattern(BYTES, 9);
    let (in_order, side_by_side, token) = {
        let ana = Client::for_user(&first, "ana").await;
        let in_order = session_path(&ana.begin_upload("resumable", BYTES, json!({ "path": "/in order.bin" })).await);
        assert_eq!(ana.put_piece(&in_order, &bytes, 0, BLOCK + 1).await.status.as_u16(), 308);
        let side_by_side =
            session_path(&ana.begin_upload("parallel", BYTES, json!({ "path": "/side by side.bin" })).await);
        assert_eq!(ana.put_piece(&side_by_side, &bytes, BLOCK, 2 * BLOCK).await.status.as_u16(), 308);
        (in_order, side_by_side, ana.token)
    };
    first.kill();

    let ana = Client { node: &second, token: token.clone() };
    let made = put_with_retries(&ana, &in_order, &bytes, BLOCK + 1, BYTES).await.ok();
    assert_eq!(made["size"].as_u64(), Some(BYTES as u64));
    assert_eq!(put_with_retries(&ana, &side_by_side, &bytes, 2 * BLOCK, BYTES).await.status.as_u16(), 308);
    let other = Client { node: &third, token: token.clone() };
    put_with_retries(&other, &side_by_side, &bytes, 0, BLOCK).await.ok();
    for path in ["/in order.bin", "/side by side.bin"] {
        for node in [&second, &third] {
            assert!(read(node, &token, path).await == bytes, "{path}");
        }
    }
    // After its restart, the first node serves both files.
    let first = place.start();
    assert!(read(&first, &token, "/side by side.bin").await == bytes);
}

async fn read(node: &Node, token: &str, path: &str) -> Bytes {
    let client = Client { node, token: token.to_owned() };
    let answer = retry_while_unavailable(async || client.get(path).await).await;
    assert_eq!(answer.status, 200, "{path}: {:?}", answer.body);
    answer.body
}

also_in_a_space!(uploads_resume_on_another_node,);
