//! Tests the management of remotes, with a second Onggi as the remote.

mod calls;

use std::fs::{self, File};
use std::process::Output;

use http::Method;
use serde_json::json;
use tempfile::TempDir;

use crate::http::{get, s3};
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, error_of, free_address, server};
use crate::secrets::{find_secret, list};

const LOCAL: [&str; 2] = ["--set", "remotes.allowed_networks=127.0.0.0/8"];

/// An access key and its secret.
type Key = (String, String);

/// Starts a store with the bucket `cold`.
async fn start_remote(flags: &[&str]) -> Node {
    let remote = Node::start(flags);
    assert!(s3(&remote, Method::PUT, "/cold", b"").await.status().is_success());
    remote
}

fn new_key(remote: &Node, options: &[&str]) -> Key {
    let key = remote.admin_json(&[&["key", "create", "root"], options].concat());
    (key["access_key"].as_str().unwrap().to_owned(), key["secret_key"].as_str().unwrap().to_owned())
}

/// Runs `onggi admin remote …` with a key in the environment.
fn with_key(node: &Node, key: &Key, arguments: &[&str]) -> Output {
    let mut command = node.admin_command(ACCESS_KEY, SECRET_KEY, &[&["remote"], arguments].concat());
    command.env("REMOTE_ACCESS_KEY", &key.0).env("REMOTE_SECRET_KEY", &key.1).output().unwrap()
}

#[track_caller]
fn assert_done(output: &Output) {
    assert!(output.status.success(), "{}", error_of(output));
}

#[track_caller]
fn assert_refused(output: &Output, expected: &str) {
    assert!(!output.status.success() && error_of(output).contains(expected), "{expected}: {}", error_of(output));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_is_stored_only_if_it_works() {
    let remote = start_remote(&[]).await;
    let node = Node::start(&LOCAL);
    let key = new_key(&remote, &[]);
    let url = format!("{}/cold/off site", remote.s3);
    let add = |key: &Key, url: &str| with_key(&node, key, &["add", "far", url]);
    assert_refused(&node.admin(&["remote", "add", "far", &url]), "REMOTE_ACCESS_KEY is not set");
    assert_refused(&add(&key, &remote.s3), "names no valid bucket");
    assert_refused(&add(&key, &format!("{}/other", remote.s3)), "NoSuchBucket");
    assert_refused(&add(&key, &format!("http://{}/cold", free_address())), "cannot connect");
    assert_refused(&add(&key, &url.replace("http:", "https:")), "does it speak plain HTTP?");
    assert_refused(&add(&(key.0.clone(), "another secret".into()), &url), "check the key");
    let reader = new_key(&remote, &["--read-only"]);
    assert_refused(&add(&reader, &url), "`--read-only`");
    // By default, a server does not call its own machine.
    assert_refused(&with_key(&remote, &key, &["add", "far", &url]), "`remotes.allowed_networks`");
    assert_eq!(node.admin_json(&["remote", "list"]), json!({"remotes": []}));

    assert_done(&add(&key, &url));
    assert_refused(&add(&key, &url), "already a remote");
    assert_done(&with_key(&node, &reader, &["add", "old", &url, "--read-only"]));
    let checked = node.admin_json(&["remote", "check", "far"]);
    assert_eq!((&checked["url"], &checked["warnings"]), (&json!(url), &json!([])));
    let left = remote.s3_client().list_objects_v2().bucket("cold").send().await.unwrap();
    assert!(left.contents().is_empty(), "{left:?}");
    let metrics = get(&node, &format!("{}/metrics", node.web)).await.unwrap();
    assert!(String::from_utf8_lossy(metrics.body()).contains("onggi_remote_sent_bytes_total{remote=\"far\"}"));

    node.admin_ok(&["remote", "tier", "COLD", "far"]);
    assert_refused(&node.admin(&["remote", "remove", "far"]), "the tier of the storage class COLD");
    node.admin_ok(&["remote", "remove", "old"]);
    assert_refused(&node.admin(&["remote", "check", "old"]), "no such remote");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_the_limit_and_the_address_can_change() {
    let remote = start_remote(&["--set", "s3.tls=true"]).await;
    let node = Node::start(&LOCAL);
    let key = new_key(&remote, &[]);
    let url = format!("{}/cold", remote.s3);
    assert_refused(&with_key(&node, &key, &["add", "far", &url]), "`--remote-ca`");
    assert_done(&with_key(&node, &key, &["add", "far", &url, "--remote-ca", remote.authority().to_str().unwrap()]));

    remote.admin_ok(&["key", "delete", &key.0]);
    assert_refused(&node.admin(&["remote", "check", "far"]), "check the key");
    // The limit can be changed while the remote does not work.
    assert_eq!(node.admin_json(&["remote", "update", "far", "--bandwidth", "1MiB"])["bytes_per_second"], 1 << 20);
    assert_refused(&node.admin(&["remote", "update", "far", "--bandwidth", "1KiB"]), "at least 64 KiB");
    assert_done(&with_key(&node, &new_key(&remote, &[]), &["update", "far", "--new-key"]));
    assert_refused(&with_key(&node, &key, &["update", "far", "--new-key"]), "check the key");
    node.admin_ok(&["remote", "check", "far"]);
    assert_refused(&node.admin(&["remote", "update", "far", "--url", &format!("{url}/below")]), "cannot change");

    node.admin_ok(&["remote", "tier", "COLD", "far"]);
    put_object(&remote).await;
    let other = start_remote(&[]).await;
    let other_key = new_key(&other, &[]);
    let moved = ["update", "far", "--new-key", "--url", &format!("{}/cold", other.s3)];
    assert_refused(&with_key(&node, &other_key, &moved), "Stop the writes of the tier");
    let skipping = [&moved[..], &["--skip-comparison"]].concat();
    assert_refused(&with_key(&node, &other_key, &skipping), "copy them there first");
    node.admin_ok(&["remote", "update", "far", "--read-only"]);
    assert_refused(&with_key(&node, &other_key, &moved), "copy them there first");
    put_object(&other).await;
    assert_done(&with_key(&node, &other_key, &[&moved[..], &["--writable"]].concat()));
    // Another name of the same store needs no comparison.
    node.admin_ok(&[
        "remote",
        "update",
        "far",
        "--url",
        &format!("{}/cold", other.s3.replace("127.0.0.1", "localhost")),
    ]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_address_needs_the_blobs_of_a_tier_and_not_its_marks() {
    let remote = start_remote(&[]).await;
    let other = start_remote(&[]).await;
    let node = Node::start(&LOCAL);
    assert_done(&with_key(&node, &new_key(&remote, &[]), &["add", "far", &format!("{}/cold", remote.s3)]));
    node.admin_ok(&["remote", "tier", "COLD", "far"]);
    let tiers = node.admin_json(&["tier", "list"]);
    let directory = tiers["tiers"][0]["prefix"].as_str().unwrap().trim_end_matches('/');
    let put = async |store: &Node, key: &str, body: &'static [u8]| {
        assert!(s3(store, Method::PUT, &format!("/cold/{key}"), body).await.status().is_success());
    };
    let mark = format!("{directory}-marks/first");
    let blob = format!("{directory}/blob");
    put(&remote, &mark, b"").await;
    put(&remote, &blob, b"clay").await;
    put(&other, &mark, b"").await;

    node.admin_ok(&["remote", "update", "far", "--read-only"]);
    let key = new_key(&other, &[]);
    let moved = ["update", "far", "--new-key", "--url", &format!("{}/cold", other.s3)];
    assert_refused(&with_key(&node, &key, &moved), "copy them there first");
    put(&other, &blob, b"clay").await;
    put(&remote, &format!("{directory}-marks/after-the-copy"), b"").await;
    assert_done(&with_key(&node, &key, &moved));
}

/// Writes the object `cold/a`.
async fn put_object(remote: &Node) {
    assert!(s3(remote, Method::PUT, "/cold/a", b"clay").await.status().is_success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_stays_sealed_and_a_restored_remote_is_read_only() {
    let remote = start_remote(&[]).await;
    let key = new_key(&remote, &[]);
    let directory = TempDir::new().unwrap();
    let path = |name: &str| directory.path().join(name);
    let text = |name: &str| path(name).to_str().unwrap().to_owned();
    let mut command = server(&path("data"));
    command.args(LOCAL).args(["--log", "trace,openraft=error", "--set", &format!("audit.file={}", text("audit"))]);
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
    command.stderr(File::create(path("log")).unwrap());
    let node = Node::run(command, &path("data"));
    let url = format!("{}/cold", remote.s3);
    let with_password = url.replace("//", &format!("//{}:{}@", key.0, key.1));
    let refused = with_key(&node, &key, &["add", "far", &with_password]);
    assert_refused(&refused, "must not contain a key");
    let added = with_key(&node, &key, &["add", "far", &url, "--json"]);
    assert_done(&added);
    node.admin_ok(&["master-key", "change", &text("new-key")]);
    node.admin_ok(&["master-key", "finish"]);
    node.admin_ok(&["remote", "check", "far"]);
    node.admin_ok(&["backup", "create", &text("backup")]);
    assert!(node.terminate().success());

    let mut files = Vec::new();
    list(directory.path(), &mut files);
    let contents = files.iter().map(|file| fs::read(file).unwrap()).chain([refused.stderr, added.stdout]);
    assert!(contents.into_iter().all(|bytes| find_secret(&bytes, &[key.1.as_bytes()]).is_none()));
    assert!(fs::read_to_string(path("audit")).unwrap().contains(&key.0));

    let mut command = server(&path("restored"));
    command.args(LOCAL).env("ONGGI_MASTER_KEY", fs::read_to_string(path("new-key")).unwrap().trim());
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
    let restored = Node::run(command, &path("restored"));
    assert_done(&with_key(&restored, &key, &["add", "far", &url]));
    assert_refused(&restored.admin(&["backup", "restore", &text("backup")]), "this cluster has remotes");
    restored.admin_ok(&["remote", "remove", "far"]);
    restored.admin_ok(&["backup", "restore", &text("backup")]);
    assert_eq!(restored.admin_json(&["remote", "check", "far"])["read_only"], true);
    let setup = format!("[remotes.far]\nurl = {url:?}\naccess_key = {:?}\nsecret_key = {:?}\n", key.0, key.1);
    fs::write(path("setup.toml"), setup + "read_only = false\n").unwrap();
    assert_eq!(restored.admin_json(&["apply", &text("setup.toml")])["changes"], json!([]));
    assert_eq!(restored.admin_json(&["remote", "update", "far", "--writable"])["read_only"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_of_the_setup_file_that_is_down_does_not_stop_the_start() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("setup.toml");
    let url = format!("http://{}/cold", free_address());
    let declare = |name: &str, bandwidth: &str| {
        let fields = format!("url = {url:?}\naccess_key = 'access'\nsecret_key = 'secret'\nbandwidth = {bandwidth:?}");
        fs::write(&file, format!("[remotes.{name}]\n{fields}")).unwrap();
    };
    declare("far", "1MiB");
    let node = Node::start(&[&LOCAL[..], &["--set", &format!("setup_file={}", file.display())]].concat());
    assert_eq!(node.admin_json(&["remote", "list"])["remotes"][0]["url"], url);
    let apply = ["apply", file.to_str().unwrap()];
    assert_eq!(node.admin_json(&apply)["changes"], json!([]));
    declare("far", "none");
    assert_eq!(node.admin_json(&apply)["changes"], json!(["update remote far"]));
    declare("near", "none");
    assert_refused(&node.admin(&apply), "cannot connect");
}
