//! When one of two disks fails, the process restarts itself. Clients retry only a few times, so the restart must cost
//! them at most one attempt.

use std::io::{ErrorKind, Read};
use std::net::TcpStream;
use std::time::Duration;

use tempfile::TempDir;

use super::disks::{Place, hide};
use crate::place::wait_until_safe;
use crate::s3_client::{pattern, with_retries};

/// Opens one connection after the other, until the server has closed one that was open before.
fn connect_until_closed(address: &str, mut open: TcpStream) {
    open.set_read_timeout(Some(Duration::from_millis(2))).unwrap();
    while open.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
        // The old process may have accepted this connection too.
        let error = TcpStream::connect(address).err().map(|error| error.kind());
        assert_ne!(error, Some(ErrorKind::ConnectionRefused));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_upload_after_the_restart_is_not_refused() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b"]);
    let node = place.start();
    wait_until_safe(&node);
    with_retries(&node.s3_client()).create_bucket().bucket("bucket").send().await.unwrap();
    let client = node.s3_client();
    let body = pattern(100_000, 1);
    let address = node.s3.trim_start_matches("http://");
    let open = TcpStream::connect(address).unwrap();

    hide(&place.data_dirs[1]);
    connect_until_closed(address, open);
    TcpStream::connect(address).unwrap();
    client.put_object().bucket("bucket").key("key").body(body.clone().into()).send().await.unwrap();
    let got = client.get_object().bucket("bucket").key("key").send().await.unwrap();
    assert!(got.body.collect().await.unwrap().into_bytes() == body[..]);
    assert_eq!(node.admin_json(&["status"])["drives"].as_array().unwrap().len(), 1, "it has started again");
    assert_eq!(node.terminate().code(), Some(0));
}
