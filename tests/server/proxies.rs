//! Load balancers: which client address the node uses, and what the access log says about a request.

use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use bytes::Bytes;
use http::{Method, StatusCode};
use serde_json::Value;
use tempfile::TempDir;

use crate::drive::client::Client;
use crate::http::signed;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, server};
use crate::slow_put::status_line;
use crate::until::until;

const BALANCER: [&str; 4] = ["--set", "gateway.trusted_proxies=127.0.0.1", "--set", "s3.proxy_protocol=true"];
const ANNOUNCED: &str = "PROXY TCP4 192.0.2.7 192.0.2.1 50000 443\r\n";

/// Sends the request over a new connection, which begins with `announcement`.
fn put_bucket(node: &Node, announcement: &str, secret_key: &str) -> TcpStream {
    let request = signed(Method::PUT, &format!("{}/bucket", node.s3), b"", ACCESS_KEY, secret_key);
    let mut head = format!("{announcement}PUT /bucket HTTP/1.1\r\nconnection: close\r\n");
    for (name, value) in request.headers() {
        head += &format!("{name}: {}\r\n", value.to_str().unwrap());
    }
    let mut stream = TcpStream::connect(node.s3.trim_start_matches("http://")).unwrap();
    stream.write_all(format!("{head}\r\n").as_bytes()).unwrap();
    stream
}

fn lines(log: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(log).unwrap();
    let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter(|line| line["target"] == "onggi::access").collect()
}

#[tokio::test]
async fn the_access_log_names_the_real_client() {
    let directory = TempDir::new().unwrap();
    let data_dir = directory.path().join("data");
    let log = directory.path().join("log");
    let mut command = server(&data_dir);
    command.args(BALANCER).args(["--log-format", "json"]).stderr(File::create(&log).unwrap());
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
    let node = Node::run(command, &data_dir);
    assert_eq!(status_line(&mut put_bucket(&node, ANNOUNCED, "wrong")), "HTTP/1.1 403 Forbidden");
    assert_eq!(status_line(&mut put_bucket(&node, ANNOUNCED, SECRET_KEY)), "HTTP/1.1 200 OK");
    let ana = Client::for_user(&node, "ana").await;
    let headers = [("x-forwarded-for", "203.0.113.1, 192.0.2.8")];
    ana.send(Method::POST, "/files/upload?path=/a.txt", &headers, Bytes::from_static(b"hello")).await.ok();
    let missing = ana.send(Method::POST, "/files/metadata", &headers, Bytes::from_static(br#"{"path":"/b"}"#)).await;
    assert_eq!(missing.status, StatusCode::NOT_FOUND);

    let expected = [
        r#"192.0.2.7 null "test-root" "CreateBucket" 403 "SignatureDoesNotMatch" 0"#,
        r#"192.0.2.7 "root" "test-root" "CreateBucket" 200 null 0"#,
        r#"192.0.2.8 "ana" null "files" 200 null 5"#,
        r#"192.0.2.8 "ana" null "files" 404 "not_found" 13"#,
    ];
    let shown = |line: &Value| {
        let fields = ["user", "access_key", "operation", "status", "error_code", "bytes_received"];
        let fields = fields.map(|name| line[name].to_string()).join(" ");
        format!("{} {fields}", line["client"].as_str().unwrap())
    };
    until("all requests are logged", async || {
        let logged: Vec<String> = lines(&log).iter().map(shown).filter(|line| line.starts_with("192.0.2.")).collect();
        logged == expected
    })
    .await;
    assert!(lines(&log).iter().all(|line| line["peer"].as_str().unwrap().starts_with("127.0.0.1:")));
}

#[tokio::test]
async fn a_trusted_proxy_must_name_its_client() {
    let node = Node::start(&BALANCER);
    let mut received = Vec::new();
    let _ = put_bucket(&node, "", SECRET_KEY).read_to_end(&mut received);
    assert!(received.is_empty(), "{}", received.escape_ascii());
}

#[tokio::test]
async fn clients_of_one_balancer_have_a_budget_each() {
    let node = Node::start(&BALANCER);
    let stranger = Client { node: &node, token: "wrong".to_owned() };
    let ask = async |client: &str| {
        stranger.send(Method::POST, "/files/list", &[("x-forwarded-for", client)], Bytes::new()).await.status
    };
    until("the first client has to wait", async || ask("192.0.2.1").await == StatusCode::TOO_MANY_REQUESTS).await;
    assert_eq!(ask("192.0.2.2").await, StatusCode::UNAUTHORIZED);
}
