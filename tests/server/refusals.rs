//! Requests that are answered before their body is sent: a client must not send gigabytes in vain.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use http::{Method, StatusCode};

use crate::http::{s3, send, signed, unsigned_payload_for};
use crate::node::{ACCESS_KEY, Node, SECRET_KEY};
use crate::slow_put::{begin_put, begin_put_as, begin_put_until_asked, status_line};

#[tokio::test]
async fn a_body_over_the_quota_is_refused() {
    let node = Node::start(&[]);
    node.admin_ok(&["user", "create", "ana", "--quota", "1MiB"]);
    let key = node.admin_json(&["key", "create", "ana"]);
    let ana = (key["access_key"].as_str().unwrap(), key["secret_key"].as_str().unwrap());
    let put = async |path: &str, body: &[u8]| {
        let request = signed(Method::PUT, &format!("{}{path}", node.s3), body, ana.0, ana.1);
        send(&[], request).await.unwrap().status()
    };
    assert_eq!(put("/anas", b"").await, StatusCode::OK);
    assert_eq!(put("/anas/half", &[1; 512 << 10]).await, StatusCode::OK);

    let mut over = begin_put_as(&node, "/anas/more", &[2; (512 << 10) + 1], ana);
    assert_eq!(status_line(&mut over), "HTTP/1.1 403 Forbidden");
    // The object that is replaced does not count, and the quota may be used up exactly.
    assert_eq!(put("/anas/half", &[3; 1 << 20]).await, StatusCode::OK);
    assert_eq!(put("/anas/half", &[4; 10]).await, StatusCode::OK, "a smaller object always fits");
}

#[tokio::test]
async fn requests_over_the_limit_are_refused_with_a_retry_delay() {
    let node = Node::start(&["--set", "gateway.requests_max=1"]);
    assert_eq!(s3(&node, Method::PUT, "/bucket", b"").await.status(), StatusCode::OK);
    let body = [5; 1000];
    let mut first = begin_put_until_asked(&node, "/bucket/first", &body);
    let refused = s3(&node, Method::GET, "/bucket", b"").await;
    assert_eq!(refused.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(refused.headers()["x-amz-retry-after"], "1000");
    assert!(String::from_utf8_lossy(refused.body()).contains("<Code>SlowDown</Code>"), "{refused:?}");
    let second = begin_put(&node, "/bucket/second", &body);
    assert_eq!(status_line(&mut { second }), "HTTP/1.1 503 Service Unavailable");

    first.write_all(&body).unwrap();
    assert_eq!(status_line(&mut first), "HTTP/1.1 200 OK");
    let stored = s3(&node, Method::GET, "/bucket", b"").await;
    let listed = String::from_utf8_lossy(stored.body()).into_owned();
    assert!(listed.contains("<Key>first</Key>") && !listed.contains("second"), "{listed}");
}

/// Reads a whole response, and returns its head in lower case.
fn read_response_head(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") {
        stream.read_exact(&mut byte).expect("a response");
        head.push(byte[0]);
    }
    let head = String::from_utf8(head).unwrap().to_ascii_lowercase();
    let bytes = head.lines().find_map(|line| line.strip_prefix("content-length: ")).expect("a length");
    stream.read_exact(&mut vec![0; bytes.parse().unwrap()]).unwrap();
    head
}

/// Writers that race for a key lose most of the time. If each lost race cost a new connection, they would spend most of
/// their time on handshakes.
#[test]
fn a_small_body_does_not_cost_the_connection() {
    let node = Node::start(&[]);
    let connect = || {
        let stream = TcpStream::connect(node.s3.trim_start_matches("http://")).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
        stream
    };
    let put = |bytes: usize| format!("PUT /bucket/key HTTP/1.1\r\nhost: node\r\ncontent-length: {bytes}\r\n");
    let goes_on = |stream: &mut TcpStream| {
        stream.write_all(format!("{}\r\n", put(5)).as_bytes()).unwrap();
        // The request is refused before its body arrives, because the bucket does not exist.
        std::thread::sleep(Duration::from_millis(20));
        let _ = stream.write_all(b"hello");
        let refused = read_response_head(stream);
        assert!(refused.starts_with("http/1.1 404"), "{refused}");
        !refused.contains("connection: close")
    };
    // The node does not wait long for the body, and a slow machine may send it too late.
    let keeps_one = (0..20).any(|_| {
        let mut stream = connect();
        (0..3).all(|_| goes_on(&mut stream))
    });
    assert!(keeps_one, "every refusal ends its connection");
    for (head, why) in [
        (put(1_000_000), "a large body"),
        (put(5), "a body that does not arrive"),
        (format!("{}expect: 100-continue\r\n", put(5)), "a body that the node did not request"),
    ] {
        let mut stream = connect();
        stream.write_all(format!("{head}\r\n").as_bytes()).unwrap();
        let refused = read_response_head(&mut stream);
        assert!(refused.starts_with("http/1.1 404") && refused.contains("connection: close"), "{why}: {refused}");
    }
}

/// A piece of an upload gets such a response if another request has completed the upload meanwhile.
#[test]
fn a_client_can_finish_its_body_after_an_early_success() {
    let node = Node::start(&[]);
    let body = vec![0; 8 << 20];
    let request = unsigned_payload_for("s3", Method::GET, &format!("{}/", node.s3), &body, ACCESS_KEY, SECRET_KEY);
    let headers = request.headers().iter().map(|(name, value)| format!("{name}: {}\r\n", value.to_str().unwrap()));
    let head = format!("GET / HTTP/1.1\r\n{}\r\n", headers.collect::<String>());
    let mut stream = TcpStream::connect(node.s3.trim_start_matches("http://")).unwrap();
    stream.write_all(head.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200") && response.contains("Connection: close"), "{response}");
    stream.write_all(&body).expect("the node still reads");
}
