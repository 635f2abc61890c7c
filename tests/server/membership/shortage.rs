//! A process with few file descriptors, or none, loses no disk.

use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use http::Method;
use http::header::HOST;
use hyper_util::rt::TokioIo;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tempfile::TempDir;
use tokio::time::timeout;

use super::disks::Place;
use crate::http::signed;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY};
use crate::place::wait_until_safe;
use crate::s3_client::{pattern, with_retries};
use crate::until::until;

fn start_with_limits(place: &Place, soft: u32, hard: u32) -> Node {
    let server = place.command();
    let mut command = Command::new("sh");
    command.args(["-c", &format!("ulimit -Sn {soft} && ulimit -Hn {hard} && exec \"$@\""), "sh"]);
    command.arg(server.get_program()).args(server.get_args()).args(["--set", "storage.write_buffer_bytes=8MiB"]);
    for (name, value) in server.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    Node::run(command, &place.data_dirs[0])
}

async fn put(client: &aws_sdk_s3::Client, number: u64) -> bool {
    client.put_object().bucket("bucket").key(number.to_string()).body(body(number).into()).send().await.is_ok()
}

/// Returns the body of an object. Most bodies are stored in RocksDB, which needs new files after 150 of them.
fn body(number: u64) -> Vec<u8> {
    pattern(if number.is_multiple_of(50) { 300_000 } else { 30_000 }, number)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_do_not_get_the_descriptors_of_the_store() {
    let directory = TempDir::new().unwrap();
    let node = start_with_limits(&Place::new(&directory, &["a"]), 100, 200);
    let address = node.s3.trim_start_matches("http://");
    // Use one connection for all requests. An SDK may open another, which would wait behind the idle connections.
    let stream = TokioIo::new(tokio::net::TcpStream::connect(address).await.unwrap());
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    let mut put = async |path: &str, body: &[u8]| {
        let mut request = signed(Method::PUT, &format!("{}{path}", node.s3), body, ACCESS_KEY, SECRET_KEY);
        *request.uri_mut() = path.parse().unwrap();
        request.headers_mut().insert(HOST, address.parse().unwrap());
        sender.ready().await.unwrap();
        assert_eq!(sender.send_request(request).await.unwrap().status(), 200, "{path}");
    };
    put("/bucket", b"").await;
    // Connections that are not accepted wait in the kernel's queue.
    let _idle: Vec<TcpStream> = (0..165).map(|_| TcpStream::connect(address).unwrap()).collect();
    for number in 0..200 {
        put(&format!("/bucket/{number}"), &body(number)).await;
    }
    assert_eq!(node.admin_json(&["status"])["ready"], true);
    let open = std::fs::read_dir(format!("/proc/{}/fd", node.id())).unwrap().count();
    assert!(open <= 175, "{open} files are open");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disks_come_back_when_there_are_descriptors_again() {
    let directory = TempDir::new().unwrap();
    let node = start_with_limits(&Place::new(&directory, &["a", "b"]), 1024, 1024);
    wait_until_safe(&node);
    let client = node.s3_client();
    with_retries(&client).create_bucket().bucket("bucket").send().await.unwrap();
    assert!(put(&client, 1).await);
    let limit = |current| {
        let pid = Pid::from_raw(node.id().try_into().unwrap());
        prlimit(pid, Resource::Nofile, Rlimit { current: Some(current), maximum: Some(1024) }).unwrap();
    };

    limit(3);
    let mut stored = vec![1];
    for number in (2..).filter(|number| number % 50 != 0) {
        assert!(number < 2000, "RocksDB has needed no file");
        // A new connection is not even accepted.
        match timeout(Duration::from_secs(20), put(&client, number)).await {
            Ok(true) => stored.push(number),
            Ok(false) | Err(_) => break,
        }
    }
    limit(1024);
    until("uploads are taken", async || put(&client, 0).await).await;
    node.wait_until("both disks work", &["status"], |status| {
        status["ready"] == true && status["failures"][0].is_null() && status["drives"][1].is_object()
    });
    for number in stored {
        let got = with_retries(&client).get_object().bucket("bucket").key(number.to_string()).send().await.unwrap();
        assert!(got.body.collect().await.unwrap().into_bytes() == body(number)[..], "{number}");
    }
}
