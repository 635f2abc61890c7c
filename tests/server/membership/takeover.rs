//! When one of two disks fails, the process restarts itself. Clients retry only a few times, so the restart must cost
//! them at most one attempt. A group that is being split off at that moment continues too.

use std::io::{BufRead, BufReader, ErrorKind, Read};
use std::net::TcpStream;
use std::sync::mpsc;
use std::time::Duration;

use tempfile::TempDir;

use super::disks::{GROUPS, Place, WAIT_MAX, hide, wait_for_spread};
use super::users::Users;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY};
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

/// Starts the server, and returns a channel that gets a message when its log has a line with these words.
fn start_and_watch_log(place: &Place, words: &'static str) -> (Node, mpsc::Receiver<()>) {
    let (reader, writer) = std::io::pipe().unwrap();
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let lines = BufReader::new(reader).lines().map_while(Result::ok);
        lines.filter(|line| line.contains(words)).for_each(|_| sender.send(()).unwrap_or_default());
    });
    let mut command = place.command_with_log("info");
    command.stderr(writer);
    (Node::run(command, &place.data_dirs[0]), receiver)
}

/// The process is killed as soon as the split is published. If the new group's state is not flushed by then,
/// the group appears only after the takeover.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_is_split_off_during_the_loss_of_a_disk_continues() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b"]);
    let (node, published) = start_and_watch_log(&place, "a group was split");
    wait_for_spread(&node, &[(1, GROUPS), (2, GROUPS)]);
    wait_until_safe(&node);
    let users = Users::create(&node).await;
    users.put(&node, "first").await;
    let list = node.admin_json(&["group", "list"]);
    let largest = list["groups"].as_array().unwrap().iter().max_by_key(|group| group["users"].as_u64()).unwrap();
    let arguments = ["group", "split", &largest["id"].to_string()];
    let mut split = node.admin_command(ACCESS_KEY, SECRET_KEY, &arguments).spawn().unwrap();
    published.recv_timeout(WAIT_MAX).unwrap();
    node.kill();
    split.kill().unwrap();
    split.wait().unwrap();

    hide(&place.data_dirs[1]);
    let node = place.start();
    wait_for_spread(&node, &[(1, GROUPS + 1)]);
    users.verify(&node, "first").await;
    users.put(&node, "second").await;
}
