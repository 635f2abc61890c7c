//! `onggi drive sync`: machines with a synced folder each, against a node.

mod attributes;
mod choice;
mod edits;
pub mod machine;
mod restores;
mod watches;

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::drive::client::Client;
use crate::drive::place::also_in_a_space;
use crate::drive::transfers::date_of;
use crate::node::{Node, error_of, onggi};
use crate::until::until;
use machine::{Machine, random_bytes};

const ARRIVES_MAX: Duration = Duration::from_secs(120);

#[tokio::test]
async fn both_sides_follow_each_other() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    let two = Machine::for_user(&node, "ana", "two");
    one.write("A/B/deep.txt", b"deep");
    one.write("Ä.txt", b"accents");
    one.write("zero", b"");
    fs::create_dir(one.at("empty")).unwrap();
    ana.put("/Docs/there.txt", "", b"from elsewhere").await.ok();
    let done = one.sync();
    assert_eq!((&done["done"]["uploaded"], &done["done"]["downloaded"]), (&json!(3), &json!(1)));
    two.sync();
    assert_eq!(one.tree(), two.tree());
    assert_eq!(two.tree().len(), 7);
    // A second sync has nothing to do.
    assert_eq!(two.sync()["done"]["downloaded"], 0);

    // A folder that is renamed keeps its ids, whichever side it is renamed on.
    let before = ana.call("/files/metadata", json!({ "path": "/Docs/A/B/deep.txt" })).await.ok();
    fs::rename(one.at("A"), one.at("Z")).unwrap();
    assert_eq!(one.sync()["done"]["moved"], 1);
    let after = ana.call("/files/metadata", json!({ "path": "/Docs/Z/B/deep.txt" })).await.ok();
    assert_eq!((&after["id"], &after["rev"]), (&before["id"], &before["rev"]));
    ana.call("/files/move", json!({ "from": "/Docs/Z/B", "to": "/Docs/b" })).await.ok();
    let done = two.sync();
    assert_eq!((&done["done"]["moved"], &done["done"]["downloaded"]), (&json!(2), &json!(0)), "{done}");
    // Only the case of the name changes.
    fs::rename(two.at("b"), two.at("B")).unwrap();
    two.sync();
    one.sync();
    assert_eq!(one.tree(), two.tree());
    assert_eq!(one.read("B/deep.txt"), b"deep");

    // A folder deleted on a machine is in the drive's trash.
    fs::remove_dir_all(one.at("B")).unwrap();
    assert_eq!(one.sync()["done"]["removed_there"], 2);
    two.sync();
    assert!(!two.at("B").exists());
    let trash = ana.call("/files/list_trash", json!({})).await.ok();
    assert_eq!(trash["items"].as_array().unwrap().len(), 1, "a folder is one item: {trash}");
}

#[tokio::test]
async fn concurrent_edits_of_one_file_lose_nothing() {
    let node = Node::start(&[]);
    let _ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    let two = Machine::for_user(&node, "ana", "two");
    for name in ["both.txt", "gone.txt", "same.txt"] {
        one.write(name, b"first");
    }
    one.sync();
    two.sync();
    one.write("both.txt", b"of one");
    two.write("both.txt", b"of two");
    one.write("same.txt", b"equal");
    two.write("same.txt", b"equal");
    fs::remove_file(one.at("gone.txt")).unwrap();
    two.write("gone.txt", b"edited after all");
    one.sync();
    let done = two.sync();
    assert_eq!(done["done"]["set_aside"], 1, "equal contents are no conflict: {done}");
    one.sync();
    assert_eq!(one.tree(), two.tree());
    assert_eq!(one.read("both.txt"), b"of one");
    assert_eq!(one.read("gone.txt"), b"edited after all");
    let copy = one.tree().into_keys().find(|name| name.contains("conflicted copy two ")).unwrap();
    assert!(copy.starts_with("both (") && copy.ends_with(").txt"), "{copy}");
    assert_eq!(one.read(&copy), b"of two");
}

#[tokio::test]
async fn files_that_cannot_be_seen_are_not_deleted() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    one.write("a.txt", b"a");
    one.write("F/b.txt", b"b");
    one.sync();
    // A disk that is not mounted leaves an empty folder without sync state.
    fs::rename(one.at(""), one.dir().with_extension("unmounted")).unwrap();
    fs::create_dir(one.at("")).unwrap();
    one.sync();
    assert_eq!(one.read("F/b.txt"), b"b");
    assert_eq!(ana.paths("/Docs").await.len(), 3);
    // An unreadable folder must not be treated as empty. This is skipped for root, who can read every folder.
    if fs::read_dir("/root").is_err() {
        use std::os::unix::fs::PermissionsExt;
        fs::set_permissions(one.at("F"), fs::Permissions::from_mode(0o000)).unwrap();
        assert!(!one.run_sync().status.success(), "a folder was left out");
        fs::set_permissions(one.at("F"), fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(ana.paths("/Docs").await.len(), 3);
    }
    // The folder in the drive is gone: the sync stops, and the user must decide.
    let trashed = ana.call("/files/delete", json!({ "path": "/Docs" })).await.ok();
    let again = Machine::with_state_of(&one);
    let output = again.run_sync();
    assert!(!output.status.success());
    assert_eq!(one.read("F/b.txt"), b"b");
    ana.call("/files/purge", json!({ "trashed": trashed["trashed"] })).await.ok();
    assert_eq!(one.read("a.txt"), b"a");
}

#[tokio::test]
async fn a_file_that_is_saved_under_other_names_stays_the_same_file() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    let stored = ana.put("/Docs/plan.txt", "", b"old").await.ok();
    one.sync();
    one.write("plan.txt.tmp", b"new");
    fs::rename(one.at("plan.txt"), one.at("plan.txt~")).unwrap();
    assert!(error_of(&one.run_sync()).contains("seems to be saving it"));
    fs::rename(one.at("plan.txt.tmp"), one.at("plan.txt")).unwrap();
    one.sync();
    let saved = ana.call("/files/metadata", json!({ "path": "/Docs/plan.txt" })).await.ok();
    assert_eq!((&saved["id"], &saved["revisions"]), (&stored["id"], &json!(2)));
    assert_eq!(ana.paths("/Docs").await, ["/Docs/plan.txt"]);
}

#[tokio::test]
async fn symlinks_are_not_followed() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    let outside = one.dir().with_extension("outside");
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("private.txt"), "private").unwrap();
    one.write("a.txt", b"a");
    symlink(&outside, one.at("out")).unwrap();
    ana.put("/Docs/out/private.txt", "", b"written over").await.ok();
    ana.put("/Docs/out/new.txt", "", b"put there").await.ok();
    let output = one.run_sync();
    assert!(!output.status.success(), "the link was left out");
    let told = String::from_utf8(output.stderr).unwrap();
    assert!(told.contains("not synced: out: is a symbolic link"), "{told}");
    assert_eq!(fs::read(outside.join("private.txt")).unwrap(), b"private");
    assert!(!outside.join("new.txt").exists());
    assert_eq!(ana.paths("/Docs").await.len(), 4, "nothing of it is deleted there either");
}

#[tokio::test]
async fn dates_are_synced_and_temporary_files_are_not() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    let stored = ana.put("/Docs/there.txt", "", b"without a date of its own").await.ok();
    ana.put("/Docs/Thumbs.db", "", b"of another program").await.ok();
    for name in [".~lock.report.odt#", "film.mkv.part", "F/.notes.txt.swp", "F/notes.txt", "build/main.o", "disk.iso"] {
        one.write(name, b"1");
    }
    let output = one.sync_command().args(["--once", "--exclude", "/build", "--exclude", "*.iso"]).output().unwrap();
    assert_eq!((output.status.success(), error_of(&output).as_str()), (true, ""));
    assert_eq!(ana.paths("/Docs").await, ["/Docs/F/", "/Docs/F/notes.txt", "/Docs/Thumbs.db", "/Docs/there.txt"]);
    assert!(!one.at("Thumbs.db").exists());
    assert_eq!(one.at("there.txt").metadata().unwrap().modified().unwrap(), date_of(&stored["modified"]));
}

#[tokio::test]
async fn a_sync_waits_for_a_drive_that_does_not_answer_yet() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path().join("data");
    let node = Node::start_in(&data_dir, &[]);
    let one = {
        let _ana = Client::for_user(&node, "ana").await;
        Machine::for_user(&node, "ana", "one")
    };
    one.write("a.txt", b"a");
    let web = node.web.trim_start_matches("https://").to_owned();
    assert!(node.terminate().success());
    let mut sync = one.sync_command().spawn().unwrap();
    let mut told = String::new();
    BufReader::new(sync.stderr.take().unwrap()).read_line(&mut told).unwrap();
    assert!(told.contains("cannot connect to") && told.contains("retrying"), "{told}");

    let mut command = onggi();
    command.arg("server").arg("--data-dir").arg(&data_dir);
    command.args(["--s3-listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0", "--web-listen", &web]);
    let node = Node::run(command, &data_dir);
    let ana = Client::sign_in(&node, "ana").await;
    until("the file arrives", async || ana.get("/Docs/a.txt").await.body == "a").await;
    sync.kill().unwrap();
    sync.wait().unwrap();
}

#[tokio::test]
async fn a_changed_byte_of_a_large_file_sends_little() {
    let node = Node::start(&[]);
    let _ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    let two = Machine::for_user(&node, "ana", "two");
    let mut contents = random_bytes(1, 48 << 20);
    one.write("large.bin", &contents);
    one.sync();
    contents.insert(5 << 20, 7);
    contents[30 << 20] ^= 1;
    one.write("large.bin", &contents);
    let sent = one.sync()["sent_bytes"].as_u64().unwrap();
    assert!(sent < 10 << 20, "{sent} bytes were sent of {}", contents.len());
    two.sync();
    assert!(two.read("large.bin") == contents, "the contents differ");
}

#[tokio::test]
async fn changes_arrive_while_both_watch() {
    let node = Node::start(&[]);
    let _ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    let two = Machine::for_user(&node, "ana", "two");
    let _first = one.watch();
    let _second = two.watch();
    let arrives = |what: &dyn Fn() -> bool, name: &str| {
        let begun = Instant::now();
        while !what() {
            assert!(begun.elapsed() < ARRIVES_MAX, "{name} did not arrive");
            std::thread::sleep(Duration::from_millis(50));
        }
    };
    one.write("F/a.txt", b"1");
    arrives(&|| fs::read(two.at("F/a.txt")).is_ok_and(|bytes| bytes == b"1"), "a new file");
    two.write("F/a.txt", b"2");
    arrives(&|| fs::read(one.at("F/a.txt")).is_ok_and(|bytes| bytes == b"2"), "an edit");
    fs::rename(one.at("F"), one.at("G")).unwrap();
    arrives(&|| two.at("G/a.txt").exists() && !two.at("F").exists(), "a move");
    fs::remove_dir_all(two.at("G")).unwrap();
    arrives(&|| !one.at("G").exists(), "a deletion");
    let output = one.run_sync();
    assert!(String::from_utf8_lossy(&output.stderr).contains("already being synced"));
}

also_in_a_space!(
    both_sides_follow_each_other,
    concurrent_edits_of_one_file_lose_nothing,
    files_that_cannot_be_seen_are_not_deleted,
    a_file_that_is_saved_under_other_names_stays_the_same_file,
    symlinks_are_not_followed,
    dates_are_synced_and_temporary_files_are_not,
    a_sync_waits_for_a_drive_that_does_not_answer_yet,
    a_changed_byte_of_a_large_file_sends_little,
    changes_arrive_while_both_watch,
);
