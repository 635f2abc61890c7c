//! Tests other programs on the machine that fill a disk, or remove files of the store.

use std::time::Duration;

use tempfile::TempDir;

use super::disks::{Place, hide, wait};
use super::users::{USERS, Users, bucket};
use crate::durability::disk::{Disk, allocate};
use crate::node::Node;
use crate::place::wait_until_safe;
use crate::s3_client::pattern;
use crate::until::until;

/// Starts a node with `count` disks, and fills the first one until even a vote does not fit.
async fn with_first_disk_filled(count: usize) -> Option<(Node, Users, Vec<Disk>, TempDir)> {
    let disks: Vec<Disk> = (0..count).map(|_| Disk::new(2 << 30)).collect::<Option<_>>()?;
    let directory = TempDir::new().unwrap();
    let mut place = Place::new(&directory, &[]);
    place.data_dirs = disks.iter().map(|disk| disk.path().join("data")).collect();
    let mut command = place.command();
    command.args(["--set", "storage.reserve_bytes=512MiB", "--set", "cluster.groups=4"]);
    let node = Node::run(command, &place.data_dirs[0]);
    wait_until_safe(&node);
    let users = Users::create(&node).await;
    users.put(&node, "before").await;
    let free = rustix::fs::statvfs(disks[0].path()).unwrap();
    allocate(&disks[0].path().join("ballast"), free.f_bavail * free.f_frsize - (16 << 20));
    wait("the status says so", || {
        let status = node.admin_json(&["status"]);
        status["safety"]["disks_may_fail"] == 0 && status["warnings"].to_string().contains("has used up its reserve")
    });
    Some((node, users, disks, directory))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beside_a_filled_disk_a_second_one_serves_reads_and_refuses_writes_as_full() {
    let Some((node, users, disks, _directory)) = with_first_disk_filled(2).await else { return };
    users.verify(&node, "before").await;
    until("writes get 507", async || {
        let put = users.client(&node, 0).put_object().bucket(bucket(0)).key("empty").send();
        let answer = tokio::time::timeout(Duration::from_secs(20), put).await;
        answer.is_ok_and(|put| {
            put.is_err_and(|error| error.raw_response().is_some_and(|raw| raw.status().as_u16() == 507))
        })
    })
    .await;
    until("deletes are taken", async || {
        users.client(&node, 0).delete_object().bucket(bucket(0)).key("empty").send().await.is_ok()
    })
    .await;
    users.verify(&node, "before").await;
    std::fs::remove_file(disks[0].path().join("ballast")).unwrap();
    wait_until_safe(&node);
    until("writes are taken", async || {
        users.client(&node, 0).put_object().bucket(bucket(0)).key("empty").send().await.is_ok()
    })
    .await;
    drop(node);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filled_disk_of_three_hands_its_groups_over() {
    let Some((node, users, _disks, _directory)) = with_first_disk_filled(3).await else { return };
    for number in 0..USERS {
        let put =
            || users.client(&node, number).put_object().bucket(bucket(number)).key("new").body(pattern(3000, 1).into());
        until("the user can write", async || put().send().await.is_ok()).await;
    }
    drop(node);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn extents_that_are_removed_under_the_server_come_back_from_the_other_disk() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b"]);
    let node = place.start();
    wait_until_safe(&node);
    let users = Users::create(&node).await;
    users.put(&node, "before").await;
    let extents = place.data_dirs[0].join("extents");
    std::fs::remove_dir_all(&extents).unwrap();
    wait("the repair has begun", || std::fs::read_dir(&extents).is_ok_and(|mut files| files.next().is_some()));
    wait_until_safe(&node);
    node.kill();
    hide(&place.data_dirs[1]);
    users.verify(&place.start(), "before").await;
}
