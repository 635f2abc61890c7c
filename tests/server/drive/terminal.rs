//! Tests `onggi drive`: `put` and `get` of a large file that are killed and repeated, the trash, and links.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};

use super::client::Client;
use super::limited_proxy::LimitedProxy;
use crate::drive::place::also_in_a_space;
use crate::node::{Node, error_of};
use crate::s3_client::pattern;
use crate::sync::machine::Machine;

const PIECE: usize = 16 << 20;
const BYTES: usize = 5 * PIECE + 5;
const WAIT_MAX: Duration = Duration::from_secs(120);
/// Enough bytes for a few pieces, but not for the whole file.
const LET_THROUGH_BYTES: usize = 3 * PIECE;

/// Runs the command until `begun` returns true, and kills it. The proxy keeps it from finishing earlier.
fn kill_once(proxy: &LimitedProxy, machine: &Machine, arguments: &[&str], begun: impl Fn() -> bool) {
    proxy.allow_bytes(LET_THROUGH_BYTES);
    let mut command = machine.command();
    let mut child = command.args(arguments).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let start = Instant::now();
    while !begun() {
        assert!(start.elapsed() < WAIT_MAX, "{arguments:?} does not begin");
        std::thread::sleep(Duration::from_millis(1));
    }
    child.kill().unwrap();
    child.wait().unwrap();
    proxy.open();
}

fn run(machine: &Machine, arguments: &[&str]) {
    let output = machine.command().args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", error_of(&output));
}

/// Runs a command that must succeed, and returns its JSON output.
fn run_json(machine: &Machine, arguments: &[&str]) -> Value {
    let output = machine.command().args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", error_of(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// The state file of an unfinished upload.
fn upload_state_file(machine: &Machine) -> Option<PathBuf> {
    find_file(&machine.home(), |name| name.starts_with("parallel-upload-") && name.ends_with(".json"))
}

/// Kills the command as soon as it has saved the state of its upload. Returns the state file and the upload's URL.
fn kill_upload(proxy: &LimitedProxy, machine: &Machine, put: &[&str]) -> (PathBuf, String) {
    let is_written = |path: PathBuf| fs::metadata(path).is_ok_and(|file| file.len() > 0);
    kill_once(proxy, machine, put, || upload_state_file(machine).is_some_and(is_written));
    let memory = upload_state_file(machine).expect("the upload's state is saved");
    let remembered: Value = serde_json::from_slice(&fs::read(&memory).unwrap()).unwrap();
    (memory, remembered["session"].as_str().unwrap().to_owned())
}

fn find_file(folder: &Path, is_it: impl Fn(&str) -> bool) -> Option<PathBuf> {
    let entries = fs::read_dir(folder).ok()?.map(|entry| entry.unwrap().path());
    entries.into_iter().find(|path| is_it(path.file_name().unwrap().to_str().unwrap()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_file_is_uploaded_and_downloaded_even_if_the_command_is_killed() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let proxy = LimitedProxy::to(node.web.trim_start_matches("https://"));
    let machine = Machine::via_address(&format!("https://{}", proxy.address), &node, "ana", "laptop");
    let bytes = pattern(BYTES, 4);
    machine.write("big.bin", &bytes);
    let local = machine.at("big.bin");
    let to = machine.at("fetched");
    let local = local.to_str().unwrap();
    let to_text = to.to_str().unwrap();

    let put = ["put", local, "--to", "/"];
    let (memory, session) = kill_upload(&proxy, &machine, &put);
    // The command may have been killed before it stored anything, so store one piece here.
    let range = format!("bytes {}-{}/{BYTES}", PIECE, 2 * PIECE - 1);
    let piece = Bytes::copy_from_slice(&bytes[PIECE..2 * PIECE]);
    let stored = ana.send(Method::PUT, &session, &[("content-range", &range)], piece).await;
    assert_eq!(stored.status.as_u16(), 308);
    run(&machine, &put);
    // The same upload was finished, and its state file removed.
    assert_eq!(ana.send(Method::GET, &session, &[], Bytes::new()).await.ok()["finished"], true);
    assert!(!memory.exists());
    assert!(ana.get("/big.bin").await.body[..] == bytes[..]);

    let get = ["get", "/big.bin", "--to", to_text];
    let part = || find_file(&to, |name| name.ends_with(".onggi-part"));
    kill_once(&proxy, &machine, &get, || {
        part().is_some_and(|path| fs::metadata(path).is_ok_and(|file| file.len() > 0))
    });
    let part = part().expect("a partial file exists");
    assert!(!to.join("big.bin").exists());
    let length = fs::metadata(&part).unwrap().len();
    println!("when get was killed: {length} bytes");
    assert!(
        fs::read(&part).unwrap()[..] == bytes[..usize::try_from(length).unwrap()],
        "the partial file is the beginning of the whole"
    );
    run(&machine, &get);
    assert!(fs::read(to.join("big.bin")).unwrap() == bytes && !part.exists());
    // A repeated `get` finds the complete file.
    run(&machine, &get);
    assert!(fs::read(to.join("big.bin")).unwrap() == bytes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_file_whose_name_is_taken_is_sent_once_at_most() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let proxy = LimitedProxy::to(node.web.trim_start_matches("https://"));
    let machine = Machine::via_address(&format!("https://{}", proxy.address), &node, "ana", "laptop");
    let bytes = pattern(BYTES, 5);
    machine.write("big.bin", &bytes);
    let local = machine.at("big.bin");
    let local = local.to_str().unwrap();
    let refused = |to: &str| {
        let output = machine.command().args(["put", local, "--to", to]).output().unwrap();
        assert!(!output.status.success() && error_of(&output).contains("--overwrite"), "{}", error_of(&output));
    };

    ana.put("/taken/big.bin", "", b"another").await.ok();
    refused("/taken");
    assert_eq!(upload_state_file(&machine), None, "no upload was begun");

    // Another file takes the name during the upload.
    let (memory, session) = kill_upload(&proxy, &machine, &["put", local, "--to", "/"]);
    ana.put("/big.bin", "", b"another").await.ok();
    for first in (0..BYTES).step_by(PIECE) {
        ana.put_piece(&session, &bytes, first, BYTES.min(first + PIECE)).await;
    }
    let whole = [("content-range", &*format!("bytes */{BYTES}"))];
    assert_eq!(ana.send(Method::PUT, &session, &whole, Bytes::new()).await.error(), (409, "exists".into()));
    refused("/");
    assert!(memory.exists(), "the upload can still be finished");
    run(&machine, &["put", local, "--to", "/", "--overwrite"]);
    assert_eq!(ana.send(Method::GET, &session, &[], Bytes::new()).await.ok()["finished"], true);
    assert!(!memory.exists());
    assert!(ana.get("/big.bin").await.body[..] == bytes[..]);
    let revisions = ana.call("/files/list_revisions", json!({ "path": "/big.bin" })).await.ok();
    assert_eq!(revisions["entries"].as_array().unwrap().len(), 2);

    // The drive has the same file already.
    run(&machine, &["put", local, "--to", "/"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_finished_upload_is_not_reused_for_a_deleted_file() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let proxy = LimitedProxy::to(node.web.trim_start_matches("https://"));
    let machine = Machine::via_address(&format!("https://{}", proxy.address), &node, "ana", "laptop");
    let bytes = pattern(BYTES, 6);
    machine.write("big.bin", &bytes);
    let local = machine.at("big.bin");
    let put = ["put", local.to_str().unwrap()];
    let (_, session) = kill_upload(&proxy, &machine, &put);
    for first in (0..BYTES).step_by(PIECE) {
        ana.put_piece(&session, &bytes, first, BYTES.min(first + PIECE)).await;
    }
    ana.call("/files/delete", json!({ "path": "/big.bin" })).await.ok();
    run(&machine, &put);
    assert!(ana.get("/big.bin").await.body[..] == bytes[..]);
    assert_eq!(upload_state_file(&machine), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_are_trashed_restored_and_shared() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let machine = Machine::for_user(&node, "ana", "laptop");
    ana.put("/f/a.txt", "", b"of ana").await.ok();

    let removed = run_json(&machine, &["rm", "/f/a.txt"]);
    assert_eq!(ana.paths("/f").await, Vec::<String>::new());
    assert_eq!(run_json(&machine, &["trash"])["items"][0]["path"], "/f/a.txt");
    let back = run_json(&machine, &["undelete", removed["trashed"].as_str().unwrap()]);
    assert_eq!(back["path"], "/f/a.txt");
    assert_eq!(ana.get("/f/a.txt").await.body, "of ana");

    let visitor = Client { node: &node, token: String::new() };
    let download = async |link: &Value| {
        let url = format!("{}/download?path=/a.txt", link["url"].as_str().unwrap());
        visitor.send(Method::GET, &url, &[], Bytes::new()).await
    };
    let link = run_json(&machine, &["share", "/f", "--role", "edit", "--max-downloads", "1"]);
    assert_eq!(download(&link).await.body, "of ana");
    assert_eq!(download(&link).await.error(), (410, "link_expired".into()));
    let listed = run_json(&machine, &["links", "/f"]);
    assert_eq!((&listed[0]["url"], &listed[0]["role"]), (&link["url"], &json!("edit")));

    let mut share = machine.command();
    share.args(["share", "/f", "--password-stdin"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = share.spawn().unwrap();
    child.stdin.take().unwrap().write_all(b"open sesame\n").unwrap();
    let locked: Value = serde_json::from_slice(&child.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(download(&locked).await.error(), (401, "password_required".into()));
    run(&machine, &["unshare", locked["id"].as_str().unwrap()]);
    assert_eq!(download(&locked).await.error(), (404, "not_found".into()));
}

also_in_a_space!(
    a_large_file_is_uploaded_and_downloaded_even_if_the_command_is_killed,
    a_large_file_whose_name_is_taken_is_sent_once_at_most,
    an_earlier_finished_upload_is_not_reused_for_a_deleted_file,
    files_are_trashed_restored_and_shared,
);
