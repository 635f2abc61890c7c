//! Tests fast disks beside other disks: groups and their leaders move to the fast disks, and large objects do not.

use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::disks::Place;
use super::users::{Users, bucket};
use crate::durability::disk::{Disk, fill};
use crate::node::Node;
use crate::place::wait_until_safe;
use crate::until::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_disks_get_all_groups_and_no_chunks() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b"]);
    let mut command = place.command();
    for name in ["fast-1", "fast-2"] {
        command.arg("--metadata-dir").arg(directory.path().join(name));
    }
    check_two_fast_disks(&place, command, "metadata").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_ssds_beside_four_hard_disks_are_a_majority_of_every_group() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b", "c", "d", "fast-1", "fast-2"]);
    let mut command = place.command();
    command.env("ONGGI_STORAGE_HDD_DIRS", directory.path());
    command.env("ONGGI_STORAGE_SSD_DIRS", format!("{},{}", place.data_dirs[4].display(), place.data_dirs[5].display()));
    let status = check_two_fast_disks(&place, command, "ssd").await;
    assert_eq!(status["safety"]["failures_to_tolerate"], 1, "{status}");
    assert_eq!(status["safety"]["code"], "2+1 shards", "{status}");
    assert!(status["warnings"].to_string().contains("With 2 more hard disks"), "{status}");
}

/// The SSDs are a majority of every group, so no move is committed without them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_leave_ssds_that_another_program_fills_at_once() {
    let Some(disk) = Disk::new(3 << 30) else { return };
    let directory = TempDir::new().unwrap();
    let mut place = Place::new(&directory, &["a", "b", "c"]);
    place.data_dirs.extend(["fast-1", "fast-2"].map(|name| disk.path().join(name)));
    let mut command = place.command();
    command.env("ONGGI_STORAGE_HDD_DIRS", directory.path()).env("ONGGI_STORAGE_SSD_DIRS", disk.path());
    command.args(["--set", "cluster.groups=2"]);
    let node = Node::run(command, &place.data_dirs[0]);
    let groups_on_ssds = |status: &Value| -> Vec<u64> {
        let ssds = status["drives"].as_array().unwrap().iter().filter(|disk| disk["kind"] == "ssd");
        ssds.map(|disk| disk["groups"].as_u64().unwrap()).collect()
    };
    node.wait_until("the SSDs have all groups", &["status"], |status| groups_on_ssds(status) == [3, 3]);
    wait_until_safe(&node);
    let users = Users::create(&node).await;
    users.put(&node, "before").await;

    fill(&disk.path().join("filler"));
    // Every disk keeps a replica of the system group.
    node.wait_until("the groups have left", &["status"], |status| groups_on_ssds(status) == [1, 1]);
    until("uploads are taken", async || {
        users.client(&node, 0).put_object().bucket(bucket(0)).key("empty").send().await.is_ok()
    })
    .await;
    users.verify(&node, "before").await;
}

#[test]
fn five_hard_disks_and_one_ssd_tolerate_two_failures() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b", "c", "d", "e", "fast"]);
    let mut command = place.command();
    command.env("ONGGI_STORAGE_HDD_DIRS", directory.path()).env("ONGGI_STORAGE_SSD_DIRS", &place.data_dirs[5]);
    command.args(["--set", "cluster.groups=3"]);
    let node = Node::run(command, &place.data_dirs[0]);
    node.wait_until("two disks may fail", &["status"], |status| status["safety"]["disks_may_fail"] == 2);
    node.wait_until("the status asks for a majority of five replicas on SSDs", &["status"], |status| {
        let advice =
            "small writes wait for a hard disk, because each needs a majority of the replicas: with 2 more SSDs";
        status["warnings"].to_string().contains(advice)
    });
}

/// Checks a machine with two fast disks, and returns its last status.
async fn check_two_fast_disks(place: &Place, mut command: Command, kind: &str) -> Value {
    command.args(["--set", "cluster.groups=3"]);
    let node = Node::run(command, &place.data_dirs[0]);
    let of_fast = |status: &Value, field: &str| -> Vec<u64> {
        let fast = status["drives"].as_array().unwrap().iter().filter(|disk| disk["kind"] == kind);
        fast.map(|disk| disk.pointer(field).unwrap().as_u64().unwrap()).collect()
    };
    node.wait_until("the fast disks have all groups, lead them and take the requests", &["status"], |status| {
        of_fast(status, "/groups") == [4, 4]
            && of_fast(status, "/groups_led").iter().sum::<u64>() == 4
            && of_fast(status, "/node").contains(&status["node"].as_u64().unwrap())
    });
    wait_until_safe(&node);
    let users = Users::create(&node).await;
    users.put(&node, "first").await;
    users.verify(&node, "first").await;
    let status = node.admin_json(&["status"]);
    assert_eq!(of_fast(&status, "/chunks/chunks"), [0, 0], "{status}");
    assert!(status["chunks"]["chunks"].as_u64().unwrap() > 0, "{status}");
    assert!(!status["warnings"].to_string().contains("wait for a hard disk"), "{status}");
    status
}
