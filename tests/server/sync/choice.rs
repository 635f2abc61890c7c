//! Tests what is synced: the ignore file, selected subfolders, and folders that other users share.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::Output;

use serde_json::json;

use super::machine::{Machine, random_bytes};
use crate::drive::client::Client;
use crate::drive::place::{self, also_in_a_space};
use crate::node::{Node, error_of};
use crate::until::until;

fn names(machine: &Machine) -> Vec<String> {
    machine.tree().into_keys().collect()
}

fn assert_success(output: &Output) {
    assert!(output.status.success(), "{}", error_of(output));
}

#[tokio::test]
async fn a_running_sync_follows_its_ignore_file() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    ana.put("/Docs/there.log", "", b"there").await.ok();
    one.write(".onggiignore", b"*.log\n");
    one.write("here.log", b"here");
    let _running = one.watch();
    until("the ignore file arrives", async || ana.get("/Docs/.onggiignore").await.body == "*.log\n").await;
    ana.put("/Docs/later.txt", "", b"later").await.ok();
    until("a later file arrives", async || one.at("later.txt").exists()).await;
    assert_eq!(names(&one), [".onggiignore", "here.log", "later.txt"]);
    assert_eq!(ana.paths("/Docs").await, ["/Docs/.onggiignore", "/Docs/later.txt", "/Docs/there.log"]);
    one.write(".onggiignore", b"");
    until("both logs arrive", async || one.at("there.log").exists() && ana.get("/Docs/here.log").await.body == "here")
        .await;
}

#[tokio::test]
async fn the_ignore_file_of_the_drive_arrives_before_anything_is_uploaded() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    ana.put("/Docs/.onggiignore", "", b"*.env\n").await.ok();
    one.write("keys.env", b"secret");
    one.write("notes.txt", b"notes");
    one.sync();
    assert_eq!(ana.paths("/Docs").await, ["/Docs/.onggiignore", "/Docs/notes.txt"]);
}

#[tokio::test]
async fn the_ignore_file_of_a_subfolder_counts_there_even_after_the_folder_is_deleted() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    one.write("app/.onggiignore", b"*.env\n/build\n");
    for name in ["a.env", "app/build", "app/src/b.env", "app/src/build"] {
        one.write(name, b"text");
    }
    one.sync();
    let synced = ["/Docs/a.env", "/Docs/app/", "/Docs/app/.onggiignore", "/Docs/app/src/", "/Docs/app/src/build"];
    let mut paths = ana.paths("/Docs").await;
    paths.sort();
    assert_eq!(paths, synced);
    ana.call("/files/delete", json!({ "path": "/Docs/app" })).await.ok();
    one.sync();
    assert_eq!(ana.paths("/Docs").await, ["/Docs/a.env"]);
    assert_eq!(one.read("app/src/b.env"), b"text");
}

#[tokio::test]
async fn unselected_folders_are_neither_fetched_nor_deleted() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    for path in ["Photos/2025/a.jpg", "Photos/2026/b.jpg", "Work/c.txt"] {
        ana.put(&format!("/Docs/{path}"), "", b"x").await.ok();
    }
    let sync = |only: &str| assert_success(&one.sync_command().args(["--once", "--only", only]).output().unwrap());
    sync("Work");
    assert_eq!(names(&one), ["Work", "Work/c.txt"]);
    // A folder that is no longer selected can be deleted locally to free space.
    fs::remove_dir_all(one.at("Work")).unwrap();
    sync("photos/2026");
    assert_eq!(names(&one), ["Photos", "Photos/2026", "Photos/2026/b.jpg"]);
    fs::remove_dir_all(one.at("Photos")).unwrap();
    sync("photos/2026");
    one.sync();
    assert_eq!(names(&one), ["Photos", "Photos/2025", "Photos/2025/a.jpg", "Work", "Work/c.txt"]);
}

#[tokio::test]
async fn a_shared_folder_is_synced_as_far_as_the_role_allows() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let _bob = Client::for_user(&node, "bob").await;
    let bobs = Machine::for_user(&node, "bob", "laptop");
    ana.put("/Team/Docs/plan.txt", "", b"plan").await.ok();
    let set_role =
        async |role: &str| ana.call("/members/set", json!({ "path": "/Team", "user": "bob", "role": role })).await.ok();
    let team = format!("{}/Team", place::owner_of("ana"));
    let sync = || bobs.sync_command().args(["--once", "--in", &team]).output().unwrap();
    set_role("viewer").await;
    assert_success(&sync());
    let is_read_only = || bobs.at("plan.txt").metadata().unwrap().permissions().readonly();
    assert!(is_read_only());
    // A viewer's edit is kept beside the owner's file, and deleted files are downloaded again.
    fs::set_permissions(bobs.at("plan.txt"), Permissions::from_mode(0o644)).unwrap();
    bobs.write("plan.txt", b"of bob");
    assert!(!sync().status.success());
    assert_eq!(bobs.tree().into_values().flatten().collect::<Vec<_>>(), [b"of bob".to_vec(), b"plan".to_vec()]);
    for name in names(&bobs) {
        fs::remove_file(bobs.at(&name)).unwrap();
    }
    assert_success(&sync());
    assert!(is_read_only());
    let mut large = random_bytes(1, 17 << 20);
    bobs.write("large", &large);
    assert!(error_of(&sync()).contains("not synced: large"));

    set_role("editor").await;
    assert_success(&sync());
    assert!(!is_read_only());
    large[7] ^= 1;
    bobs.write("large", &large);
    fs::create_dir(bobs.at("F")).unwrap();
    fs::rename(bobs.at("plan.txt"), bobs.at("F/plan.txt")).unwrap();
    assert_success(&sync());
    assert_eq!(ana.paths("/Team/Docs").await, ["/Team/Docs/F/", "/Team/Docs/F/plan.txt", "/Team/Docs/large"]);
    assert!(ana.get("/Team/Docs/large").await.body == large, "the contents differ");
    fs::remove_dir_all(bobs.at("F")).unwrap();
    assert_success(&sync());
    assert_eq!(ana.paths("/Team/Docs").await, ["/Team/Docs/large"]);

    // Neither syncing with the user's own drive nor the end of the membership is mistaken for a deletion.
    assert!(error_of(&bobs.run_sync()).contains("already synced with another folder"));
    ana.call("/members/remove", json!({ "path": "/Team", "user": "bob" })).await.ok();
    assert!(!sync().status.success());
    assert_eq!(names(&bobs), ["large"]);
}

also_in_a_space!(
    a_running_sync_follows_its_ignore_file,
    the_ignore_file_of_the_drive_arrives_before_anything_is_uploaded,
    the_ignore_file_of_a_subfolder_counts_there_even_after_the_folder_is_deleted,
    unselected_folders_are_neither_fetched_nor_deleted,
    a_shared_folder_is_synced_as_far_as_the_role_allows,
);

#[tokio::test]
async fn a_file_that_changes_during_a_long_listing_is_not_deleted() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    one.write(".onggiignore", b"/many\n");
    one.write("z.txt", b"first");
    one.sync();
    // The ignored folder fills the first two pages of a listing.
    ana.put("/Docs/many/file", "", b"").await.ok();
    for number in 0..12 {
        ana.call("/files/copy", json!({ "from": "/Docs/many", "to": "/copy" })).await.ok();
        ana.call("/files/move", json!({ "from": "/copy", "to": format!("/Docs/many/{number}") })).await.ok();
    }

    let mut sync = one.sync_command().arg("--once").spawn().unwrap();
    let before = fs::metadata(one.at("z.txt")).unwrap().ino();
    // The edits end when the sync has deleted or replaced the file.
    for edit in 0.. {
        let is_untouched = fs::metadata(one.at("z.txt")).is_ok_and(|file| file.ino() == before);
        if !is_untouched || sync.try_wait().unwrap().is_some() {
            break;
        }
        ana.put("/Docs/z.txt", "&mode=overwrite", format!("edit {edit}").as_bytes()).await.ok();
    }
    let output = sync.wait_with_output().unwrap();
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["done"]["removed_here"], 0, "{report}");
}
