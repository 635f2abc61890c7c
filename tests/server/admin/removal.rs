//! Tests the deletion of users and buckets, either with their contents or after the files were transferred to another
//! user.

use bytes::Bytes;
use http::{Method, StatusCode};
use serde_json::json;
use tempfile::TempDir;

use crate::drive::client::Client;
use crate::http::{s3, send, signed};
use crate::node::{Node, error_of};
use crate::s3_client::pattern;
use crate::until::until;

/// Creates an access key, and returns it with its secret.
fn key_of(node: &Node, user: &str) -> (String, String) {
    let key = node.admin_json(&["key", "create", user]);
    (key["access_key"].as_str().unwrap().to_owned(), key["secret_key"].as_str().unwrap().to_owned())
}

async fn s3_as(node: &Node, key: &(String, String), method: Method, path: &str, body: &[u8]) -> StatusCode {
    let request = signed(method, &format!("{}{path}", node.s3), body, &key.0, &key.1);
    send(&[], request).await.unwrap().status()
}

fn assert_refused(node: &Node, command: &[&str], reason: &str) {
    let output = node.admin(command);
    assert!(!output.status.success(), "{command:?}");
    assert!(error_of(&output).contains(reason), "{command:?}: {}", error_of(&output));
}

#[tokio::test]
async fn a_user_is_deleted_with_all_files_and_the_name_is_free() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/a.txt", "", b"a file").await.ok();
    let key = key_of(&node, "ana");
    assert_eq!(s3_as(&node, &key, Method::PUT, "/anas", b"").await, StatusCode::OK);
    assert_eq!(s3_as(&node, &key, Method::PUT, "/anas/big", &vec![7; 1 << 20]).await, StatusCode::OK);

    assert_refused(&node, &["user", "delete", "ana"], "owns buckets or has files");
    assert_refused(&node, &["bucket", "delete", "anas"], "not empty");
    assert_refused(&node, &["bucket", "delete", "ana--drive"], "with all files in it");
    assert_eq!(ana.get("/a.txt").await.status, 200, "nothing has changed");

    node.admin_ok(&["user", "delete", "ana", "--with-files"]);
    assert_eq!(s3_as(&node, &key, Method::GET, "/anas/big", b"").await, StatusCode::FORBIDDEN);
    assert_eq!(ana.get("/a.txt").await.status, 401);
    assert_eq!(node.admin_json(&["bucket", "list"])["buckets"], json!([]));

    let another = Client::for_user(&node, "ana").await;
    assert_eq!(another.paths("/").await, Vec::<String>::new());
    another.put("/b.txt", "", b"of somebody else").await.ok();
    assert_eq!(node.admin_json(&["bucket", "list"])["buckets"][0]["name"], "ana--drive");
}

#[tokio::test]
async fn a_user_with_an_unused_drive_can_be_deleted() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    assert_eq!(ana.paths("/").await, Vec::<String>::new());
    node.admin_ok(&["user", "delete", "ana"]);
}

#[tokio::test]
async fn files_are_transferred_to_another_user_even_if_the_node_dies_meanwhile() {
    let directory = TempDir::new().unwrap();
    let data_dir = directory.path().join("data");
    let node = Node::start_in(&data_dir, &[]);
    let ana = Client::for_user(&node, "ana").await;
    let ben = Client::for_user(&node, "ben").await;
    let mut expected = vec!["/Files of ana/empty/".to_owned(), "/Files of ana/year/".to_owned()];
    ana.call("/files/create_folder", json!({"path": "/empty"})).await.ok();
    for number in 0..300 {
        let path = format!("/year/{number:03}.txt");
        ana.put(&path, "", path.as_bytes()).await.ok();
        expected.push(format!("/Files of ana{path}"));
    }
    ana.put("/large.bin", "", &pattern(20 << 20, 1)).await.ok();
    expected.push("/Files of ana/large.bin".to_owned());

    let command = ["user", "delete", "ana", "--give-files-to", "ben"];
    let mut begun = node.admin_command(crate::node::ACCESS_KEY, crate::node::SECRET_KEY, &command).spawn().unwrap();
    until("the first files are there", async || ben.get("/Files of ana/year/000.txt").await.status == 200).await;
    node.kill();
    let _ = begun.wait().unwrap();

    let node = Node::start_in(&data_dir, &[]);
    let said = node.admin(&command);
    // The node may have died just after the last step.
    assert!(said.status.success() || error_of(&said).contains("no such user"), "{}", error_of(&said));
    let ben = Client::sign_in(&node, "ben").await;
    let mut paths = ben.paths("/Files of ana").await;
    paths.sort();
    expected.sort();
    assert_eq!(paths, expected);
    assert_eq!(ben.get("/Files of ana/year/123.txt").await.body, Bytes::from_static(b"/year/123.txt"));
    assert_eq!(ben.get("/Files of ana/large.bin").await.body.len(), 20 << 20);
    assert_eq!(node.admin_json(&["user", "list"])["users"].as_array().unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_file_that_was_acknowledged_during_a_transfer_arrives() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let ben = Client::for_user(&node, "ben").await;
    ana.put("/0.txt", "", b"file").await.ok();
    let command = ["user", "delete", "ana", "--give-files-to", "ben"];
    let mut transfer = node.admin_command(crate::node::ACCESS_KEY, crate::node::SECRET_KEY, &command).spawn().unwrap();
    let mut acknowledged = 1;
    while ana.put(&format!("/{acknowledged}.txt"), "", b"file").await.status == 200 {
        acknowledged += 1;
    }
    assert!(transfer.wait().unwrap().success());
    for number in 0..acknowledged {
        assert_eq!(ben.get(&format!("/Files of ana/{number}.txt")).await.status, 200, "{number} of {acknowledged}");
    }
}

#[tokio::test]
async fn files_that_cannot_be_transferred_stay() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/a.txt", "", b"a file").await.ok();
    node.admin_ok(&["user", "create", "ben", "--quota", "3"]);
    let give = |to| ["user", "delete", "ana", "--give-files-to", to];
    assert_refused(&node, &give("ana"), "another user");
    assert_refused(&node, &give("nobody"), "no such user");
    assert_refused(&node, &give("ben"), "quota");
    node.admin_ok(&["bucket", "create", "anas", "--owner", "ana"]);
    assert_refused(&node, &give("root"), "`anas`");
    assert_eq!(ana.get("/a.txt").await.status, 200, "nothing has changed");
}

#[tokio::test]
async fn operators_make_and_delete_buckets_of_users() {
    let node = Node::start(&[]);
    node.admin_ok(&["user", "create", "ana"]);
    let key = key_of(&node, "ana");
    assert_refused(&node, &["bucket", "create", "photos", "--owner", "nobody"], "no such user");
    assert_refused(&node, &["bucket", "create", "Photos", "--owner", "ana"], "lower-case");
    let long = "x".repeat(129);
    assert_refused(&node, &["bucket", "create", "photos", "--owner", "ana", "--location", &long], "the limit is 128");
    node.admin_ok(&["bucket", "create", "photos", "--owner", "ana"]);
    assert_refused(&node, &["bucket", "create", "photos", "--owner", "root"], "taken");
    assert_eq!(s3_as(&node, &key, Method::PUT, "/photos/a", b"1").await, StatusCode::OK);
    let limited = node.admin_json(&["bucket", "quota", "photos", "4KiB"]);
    assert_eq!(limited["buckets"][0]["quota_bytes"], 4096);
    let put = async |path: &str, bytes: usize| s3_as(&node, &key, Method::PUT, path, &vec![0; bytes]).await;
    assert_eq!(put("/photos/b", 4096).await, StatusCode::FORBIDDEN, "a has one byte");
    assert_eq!(put("/photos/b", 4095).await, StatusCode::OK);
    assert_eq!(put("/photos/b", 4095).await, StatusCode::OK, "it replaces as many bytes");
    assert_eq!(put("/photos/a", 2).await, StatusCode::FORBIDDEN);
    assert_refused(&node, &["bucket", "quota", "ana--drive", "1GiB"], "no such bucket");
    node.admin_ok(&["bucket", "quota", "photos", "none"]);
    assert_eq!(put("/photos/a", 2).await, StatusCode::OK);
    node.admin_ok(&["bucket", "delete", "photos", "--with-objects"]);
    assert_eq!(s3_as(&node, &key, Method::GET, "/photos/a", b"").await, StatusCode::NOT_FOUND);
    assert_refused(&node, &["bucket", "delete", "photos"], "no such bucket");
    node.admin_ok(&["bucket", "create", "photos", "--owner", "root"]);
    assert_eq!(s3(&node, Method::GET, "/photos?list-type=2", b"").await.status(), StatusCode::OK);
    node.admin_ok(&["bucket", "delete", "photos"]);
}

#[tokio::test]
async fn overlong_texts_are_not_stored() {
    let node = Node::start(&[]);
    let location = "x".repeat(1 << 20);
    let document = format!(
        "<CreateBucketConfiguration><LocationConstraint>{location}</LocationConstraint></CreateBucketConfiguration>"
    );
    let refused = s3(&node, Method::PUT, "/photos", document.as_bytes()).await;
    assert_eq!(refused.status(), StatusCode::BAD_REQUEST);
    assert!(!refused.body().is_empty() && refused.body().len() < 1_000, "the text is not repeated");
    let url = format!("https://localhost:1/{}", "x".repeat(3_000));
    let output = node.admin(&["notification-target", "add", "here", &url]);
    assert!(!output.status.success());
    let ana = Client::for_user(&node, "ana").await;
    let typed = ana.put("/a.txt", &format!("&mime_type=text/{}", "x".repeat(2_000)), b"1").await;
    assert_eq!(typed.status, 400, "{}", typed.text());
}
