//! Tests the sync after the server was restored from a backup. What was written since the backup must not be deleted.

use std::fs;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use super::machine::Machine;
use crate::drive::client::Client;
use crate::node::Node;
use crate::place::Place;

async fn sync_first_files(node: &Node) -> Machine {
    Client::for_user(node, "ana").await;
    let machine = Machine::for_user(node, "ana", "one");
    machine.write("edited", b"before the backup");
    machine.write("unchanged", b"unchanged");
    machine.sync();
    machine
}

fn sync_later_changes(machine: &Machine) {
    machine.write("edited", b"after the backup");
    machine.write("folder/new", b"new");
    machine.sync();
}

/// Syncs with the restored drive, which must then have the later changes again.
async fn check_nothing_is_lost(machine: &Machine, ana: &Client<'_>) {
    machine.sync();
    let tree = machine.tree();
    let copy = tree.keys().find(|name| name.starts_with("edited (conflicted copy")).expect("the edit is kept");
    let expected = [
        ("edited", "before the backup"),
        (copy.as_str(), "after the backup"),
        ("unchanged", "unchanged"),
        ("folder/new", "new"),
    ];
    for (path, text) in expected {
        assert_eq!(machine.read(path), text.as_bytes(), "{path}");
        assert_eq!(ana.get(&format!("/Docs/{path}")).await.body, text, "{path}");
    }

    ana.call("/files/delete", json!({ "path": "/Docs/unchanged" })).await.ok();
    machine.sync();
    assert!(!machine.at("unchanged").exists(), "deletions are synced again");
}

#[tokio::test]
async fn nothing_is_deleted_after_a_backup_was_restored_into_a_new_cluster() {
    let directory = TempDir::new().unwrap();
    let mut place = Place::new(&directory, "disk");
    let node = place.start();
    let machine = sync_first_files(&node).await;
    let backup = directory.path().join("backup");
    node.admin(&["backup", "create", backup.to_str().unwrap()]);
    sync_later_changes(&machine);
    assert!(node.terminate().success());

    let master_key = fs::read_to_string(place.data_dir.join("master-key")).unwrap();
    place.data_dir = directory.path().join("restored");
    let node = place.start_with_master_key(master_key.trim());
    node.admin(&["backup", "restore", backup.to_str().unwrap()]);
    let ana = Client::sign_in(&node, "ana").await;
    // The restored drive gives out the IDs and revisions of the later changes again.
    for number in 0..10 {
        ana.put(&format!("/Docs/other-{number}"), "", b"other").await.ok();
    }
    machine.sign_in(&node.web, &node, "ana");
    check_nothing_is_lost(&machine, &ana).await;
}

#[tokio::test]
async fn nothing_is_deleted_after_a_copy_of_the_data_directory_was_put_back() {
    let directory = TempDir::new().unwrap();
    let mut place = Place::new(&directory, "disk");
    let node = place.start();
    let machine = sync_first_files(&node).await;
    assert!(node.terminate().success());
    let copy = directory.path().join("copy");
    assert!(Command::new("cp").arg("-a").arg(&place.data_dir).arg(&copy).status().unwrap().success());
    let node = place.start();
    sync_later_changes(&machine);
    assert!(node.terminate().success());

    place.data_dir = copy;
    let node = place.start();
    check_nothing_is_lost(&machine, &Client::sign_in(&node, "ana").await).await;
}
