//! Tests the sync after the server has gone back to an earlier state. What was written since must not be deleted.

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

/// Lets the restored drive give out the IDs and revisions of the later changes again.
async fn reuse_ids_and_revisions(ana: &Client<'_>) {
    for number in 0..10 {
        ana.put(&format!("/Docs/other-{number}"), "", b"other").await.ok();
    }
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
    reuse_ids_and_revisions(&ana).await;
    machine.sign_in(&node.web, &node, "ana");
    check_nothing_is_lost(&machine, &ana).await;
}

/// Returns a node that runs on a copy of its data directory from before the later changes, and the machine that has made them.
async fn sync_and_go_back(directory: &TempDir, sync_later: impl FnOnce(&Machine)) -> (Node, Machine) {
    let mut place = Place::new(directory, "disk");
    let node = place.start();
    let machine = sync_first_files(&node).await;
    assert!(node.terminate().success());
    let copy = directory.path().join("copy");
    assert!(Command::new("cp").arg("-a").arg(&place.data_dir).arg(&copy).status().unwrap().success());
    let node = place.start();
    sync_later(&machine);
    assert!(node.terminate().success());
    place.data_dir = copy;
    (place.start(), machine)
}

#[tokio::test]
async fn nothing_is_deleted_after_a_copy_of_the_data_directory_was_put_back() {
    let directory = TempDir::new().unwrap();
    let (node, machine) = sync_and_go_back(&directory, sync_later_changes).await;
    check_nothing_is_lost(&machine, &Client::sign_in(&node, "ana").await).await;
}

#[tokio::test]
async fn nothing_is_deleted_after_the_drive_has_had_more_changes_than_it_lost() {
    let directory = TempDir::new().unwrap();
    let (node, machine) = sync_and_go_back(&directory, sync_later_changes).await;
    let ana = Client::sign_in(&node, "ana").await;
    reuse_ids_and_revisions(&ana).await;
    check_nothing_is_lost(&machine, &ana).await;
}

/// Replaces the timeline in the state of the sync with the result of `change`.
fn change_timeline(machine: &Machine, change: impl FnOnce(Vec<u8>) -> Vec<u8>) {
    let database = redb::Database::open(machine.at(".onggi-sync/state.redb")).unwrap();
    let write = database.begin_write().unwrap();
    let mut about = write.open_table(redb::TableDefinition::<&str, &[u8]>::new("about")).unwrap();
    let saved = about.remove("timeline").unwrap().unwrap().value().to_vec();
    about.insert("timeline", change(saved).as_slice()).unwrap();
    drop(about);
    write.commit().unwrap();
}

#[tokio::test]
async fn the_lost_uploads_of_a_pass_that_was_cut_off_are_sent_again() {
    let directory = TempDir::new().unwrap();
    // A pass that ends after its uploads has not saved a timeline that includes them.
    let cut_off = |machine: &Machine| {
        let mut earlier = Vec::new();
        change_timeline(machine, |saved| {
            earlier.clone_from(&saved);
            saved
        });
        sync_later_changes(machine);
        change_timeline(machine, |_| earlier);
    };
    let (node, machine) = sync_and_go_back(&directory, cut_off).await;
    let ana = Client::sign_in(&node, "ana").await;
    reuse_ids_and_revisions(&ana).await;
    check_nothing_is_lost(&machine, &ana).await;
}
