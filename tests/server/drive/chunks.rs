//! Tests Nextcloud's chunked uploads. The file consists of the latest version of each chunk, in the order of their
//! names.

use bytes::Bytes;
use futures::future::join_all;
use http::Method;
use md5::{Digest, Md5};

use super::client::Client;
use crate::answer::Answer;
use crate::drive::place::{self, also_in_a_space};
use crate::node::Node;

const FILE: &str = "/remote.php/dav/files/ana/file";

async fn send_request(ana: &Client<'_>, method: &str, name: &str, total: usize, body: &[u8]) -> Answer {
    let method = Method::from_bytes(method.as_bytes()).unwrap();
    let total = total.to_string();
    let headers = [("destination", FILE), ("oc-total-length", total.as_str())];
    ana.send(method, &format!("/remote.php/dav/uploads/ana/t/{name}"), &headers, Bytes::copy_from_slice(body)).await
}

async fn assert_assembles_to(ana: &Client<'_>, whole: &[u8]) {
    assert_eq!(send_request(ana, "MOVE", ".file", whole.len() + 1, b"").await.status, 400);
    // A client repeats the request if it did not get the response.
    for _ in 0..2 {
        let moved = send_request(ana, "MOVE", ".file", whole.len(), b"").await;
        assert!(moved.status.is_success(), "{}", moved.text());
    }
    let file = ana.send(Method::GET, FILE, &[], Bytes::new()).await;
    assert!(file.body == whole, "other contents: {} bytes", file.body.len());
    assert_eq!(file.header("oc-checksum"), format!("MD5:{}", hex::encode(Md5::digest(whole))));
}

#[tokio::test]
async fn chunks_count_as_last_sent_in_the_order_of_their_names() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    for (sent, whole) in [
        ("1=a 2=b 2=b 1=a 3=c", "abc"),
        ("1=a 2=b 2=x 3=c", "axc"),
        ("1=a 2=b 2=longer", "alonger"),
        ("10=c 9=b 0=z", "zbc"),
        ("0000000000000002-0000000000000003=cd 0000000000000000-0000000000000001=ab", "abcd"),
    ] {
        assert_eq!(send_request(&ana, "MKCOL", "", whole.len(), b"").await.status, 201);
        for (name, bytes) in sent.split(' ').map(|chunk| chunk.split_once('=').unwrap()) {
            assert_eq!(send_request(&ana, "PUT", name, whole.len(), bytes.as_bytes()).await.status, 201, "{sent}");
            assert!(send_request(&ana, "PROPFIND", "", 0, b"").await.text().contains(&format!("/t/{name}</d:href>")));
        }
        assert_assembles_to(&ana, whole.as_bytes()).await;
    }
}

#[tokio::test]
async fn chunks_that_come_at_once_need_the_quota_once() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    place::set_quota(&node, "ana", "3MiB");
    let chunks: Vec<(String, Vec<u8>)> =
        (1..=8).map(|number: u8| (number.to_string(), vec![number; 300_000])).collect();
    let whole: Vec<u8> = chunks.iter().flat_map(|(_, bytes)| bytes.clone()).collect();
    assert_eq!(send_request(&ana, "MKCOL", "", whole.len(), b"").await.status, 201);
    let sent =
        join_all(chunks.iter().rev().map(|(name, bytes)| send_request(&ana, "PUT", name, whole.len(), bytes))).await;
    assert!(sent.iter().all(|answer| answer.status == 201));
    assert_assembles_to(&ana, &whole).await;
}

#[tokio::test]
async fn a_client_that_resumes_gets_rid_of_stale_chunks() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    for (method, name, body, status) in [
        ("MKCOL", "", "", 201),
        ("PUT", "1", "a", 201),
        ("PUT", "3", "c", 201),
        ("DELETE", "2", "", 404),
        ("DELETE", "3", "", 204),
        ("DELETE", "3", "", 404),
        ("PUT", "2", "bc", 201),
        ("PUT", "4", "d", 201),
        ("PUT", "4", "", 201),
        ("PUT", "5", "", 201),
    ] {
        assert_eq!(send_request(&ana, method, name, 3, body.as_bytes()).await.status, status, "{method} {name}");
    }
    assert_assembles_to(&ana, b"abc").await;

    assert_eq!(send_request(&ana, "MKCOL", "", 3, b"").await.status, 201);
    assert_eq!(send_request(&ana, "PUT", "0", 3, b"x").await.status, 201);
    let first = "/remote.php/dav/uploads/ana/t/1";
    let from_the_start = [("oc-chunk-offset", "0")];
    assert_eq!(ana.send(Method::PUT, first, &from_the_start, Bytes::from_static(b"xyz")).await.status, 201);
    assert_assembles_to(&ana, b"xyz").await;
}

also_in_a_space!(
    chunks_count_as_last_sent_in_the_order_of_their_names,
    chunks_that_come_at_once_need_the_quota_once,
    a_client_that_resumes_gets_rid_of_stale_chunks,
);
