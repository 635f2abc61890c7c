//! Tests several disks in one process: they share the groups, and if one disk fails, the others keep serving.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{BucketLoggingStatus, LoggingEnabled};
use serde_json::Value;
use tempfile::TempDir;

use super::users::{SIZES, USERS, Users, bucket};
use crate::durability::disk::{Disk, allocate};
use crate::http::get;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, free_address, onggi};
use crate::place::{NO_MIRROR, wait_until_safe};
use crate::s3_client::{pattern, with_retries};
use crate::until::{growing_pause, until};

/// Joins, elections and moves of groups take seconds; a busy machine may need longer.
pub const WAIT_MAX: Duration = Duration::from_secs(120);
/// The number of owner groups, unless a test sets it with a flag. Only a few groups move at a time, so disks settle much
/// sooner than with the default of 16.
pub const GROUPS: usize = 4;

/// One process and its directories.
pub struct Place {
    pub data_dirs: Vec<PathBuf>,
    /// Addresses that stay the same if the process restarts itself.
    s3: String,
    web: String,
    peer: String,
}

impl Place {
    pub fn new(directory: &TempDir, names: &[&str]) -> Self {
        let [s3, web, peer] = [(); 3].map(|()| free_address());
        Self { data_dirs: names.iter().map(|name| directory.path().join(name)).collect(), s3, web, peer }
    }

    pub fn command(&self) -> Command {
        self.command_with_log("warn")
    }

    pub fn command_with_log(&self, filter: &str) -> Command {
        let mut command = onggi();
        command.arg("server");
        for data_dir in &self.data_dirs {
            command.arg("--data-dir").arg(data_dir);
        }
        command.args(["--s3-listen", &self.s3, "--web-listen", &self.web, "--peer-listen", &self.peer]);
        command.args(["--log", filter, "--set", "observability.access_log=false"]);
        command
            .env("ONGGI_STORAGE_DETECT_DEVICES", "false")
            .env("ONGGI_CLUSTER_GROUPS", GROUPS.to_string())
            .env("XDG_STATE_HOME", self.data_dirs[0].with_file_name("state"));
        command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
        command
    }

    pub fn start(&self) -> Node {
        Node::run(self.command(), &self.data_dirs[0])
    }

    fn join(&self, member: &Node) -> Node {
        let created = member.admin_json(&["token", "create"]);
        let mut command = self.command();
        command.args(["--join", created["join"].as_str().unwrap()]);
        command.env("ONGGI_JOIN_TOKEN", created["token"].as_str().unwrap());
        Node::run(command, &self.data_dirs[0])
    }
}

pub fn wait(what: &str, holds: impl Fn() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < WAIT_MAX, "timed out after {WAIT_MAX:?}: {what}");
        std::thread::sleep(growing_pause(begun.elapsed()));
    }
}

/// Returns the number of groups on each node, without the system group. Returns `None` while a group is moving or the
/// process is restarting itself.
fn groups_per_node(node: &Node) -> Option<BTreeMap<u64, usize>> {
    let said = node.admin(&["cluster", "status", "--json"]);
    if !said.status.success() {
        return None;
    }
    let status: Value = serde_json::from_slice(&said.stdout).unwrap();
    let groups = status["groups"].as_array().unwrap();
    if groups.iter().any(|group| group["moving"] == true) {
        return None;
    }
    let mut held = BTreeMap::new();
    for group in groups.iter().filter(|group| group["id"] != 0) {
        for voter in group["voters"].as_array().unwrap() {
            *held.entry(voter.as_u64().unwrap()).or_default() += 1;
        }
    }
    Some(held)
}

pub fn wait_for_spread(node: &Node, expected: &[(u64, usize)]) {
    let expected: BTreeMap<u64, usize> = expected.iter().copied().collect();
    wait(&format!("groups are spread as {expected:?}"), || groups_per_node(node).is_some_and(|held| held == expected));
}

async fn readyz(node: &Node) -> (u16, Value) {
    let response = get(node, &format!("{}/readyz", node.web)).await.unwrap();
    (response.status().as_u16(), serde_json::from_slice(response.body()).unwrap())
}

fn wait_for_failure(node: &Node) {
    wait("the failure of the disk is noticed", || {
        node.admin_json(&["status"])["drives"].as_array().unwrap().iter().any(|disk| !disk["failure"].is_null())
    });
}

pub fn hide(data_dir: &Path) -> PathBuf {
    let hidden = data_dir.with_extension("hidden");
    std::fs::rename(data_dir, &hidden).unwrap();
    hidden
}

/// With two disks, all data is on both. If one is lost, the process restarts itself and continues with the other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn either_of_two_disks_may_fail() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b"]);
    let node = place.start();
    wait_for_spread(&node, &[(1, GROUPS), (2, GROUPS)]);
    wait_until_safe(&node);
    let nodes = node.admin_json(&["node", "list"]);
    assert_eq!((&nodes["nodes"][1]["host"], &nodes["nodes"][1]["up"]), (&1.into(), &true.into()), "{nodes}");
    let users = Users::create(&node).await;
    users.put(&node, "first").await;

    let hidden = hide(&place.data_dirs[1]);
    users.verify(&node, "first").await;
    wait("one disk goes on alone", || groups_per_node(&node).is_some_and(|held| held == BTreeMap::from([(1, GROUPS)])));
    users.put(&node, "alone").await;
    users.verify(&node, "alone").await;
    let (status, ready) = readyz(&node).await;
    assert_eq!(status, 200, "{ready}");
    assert!(ready["failures"][0].as_str().unwrap().contains("is the disk mounted?"), "{ready}");

    // The disk returns with old contents, and catches up.
    assert_eq!(node.terminate().code(), Some(0));
    std::fs::rename(&hidden, &place.data_dirs[1]).unwrap();
    let node = place.start();
    wait_for_spread(&node, &[(1, GROUPS), (2, GROUPS)]);
    wait_until_safe(&node);
    hide(&place.data_dirs[0]);
    for name in ["first", "alone"] {
        users.verify(&node, name).await;
    }
}

/// Small objects are stored with the metadata, on some of the disks. When those disks are full, small objects go to the
/// other disks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_objects_go_to_the_disks_that_have_space() {
    let disks: Option<Vec<Disk>> = (0..4).map(|_| Disk::new(2 << 30)).collect();
    let (Some(disks), directory) = (disks, TempDir::new().unwrap()) else { return };
    let mut place = Place::new(&directory, &[]);
    place.data_dirs = disks.iter().map(|disk| disk.path().join("data")).collect();
    let mut command = place.command();
    command.args(["--set", "storage.reserve_bytes=512MiB"]);
    let node = Node::run(command, &place.data_dirs[0]);
    wait_until_safe(&node);
    let users = Users::create(&node).await;
    // New references are accepted down to 384 MiB free.
    for disk in &disks[..2] {
        let free = rustix::fs::statvfs(disk.path()).unwrap();
        allocate(&disk.path().join("ballast"), free.f_bavail * free.f_frsize - (450 << 20));
    }
    wait("two disks are full", || {
        let status = node.admin_json(&["status"]);
        let disks = status["drives"].as_array().unwrap();
        disks.iter().filter(|disk| disk["drive"]["takes_objects"] == true).count() == 2
    });
    until("everybody can store small objects", async || {
        let mut stored = true;
        for number in 0..USERS {
            for (key, bytes) in [("empty", 0), ("small", 3000)] {
                let put = users.client(&node, number).put_object().bucket(bucket(number)).key(key);
                stored &= put.body(ByteStream::from(pattern(bytes, number as u64))).send().await.is_ok();
            }
        }
        stored
    })
    .await;
    for number in 0..USERS {
        let client = users.client(&node, number);
        let source = format!("{}/small", bucket(number));
        client.copy_object().bucket(bucket(number)).key("copy").copy_source(source).send().await.unwrap();
        let got = client.get_object().bucket(bucket(number)).key("copy").send().await.unwrap();
        assert!(got.body.collect().await.unwrap().into_bytes() == pattern(3000, number as u64)[..]);
    }
}

/// Stored objects move to a new disk until it is about as full as the others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_is_added_takes_its_share() {
    let disks: Option<Vec<Disk>> = (0..3).map(|_| Disk::new(2 << 30)).collect();
    let (Some(disks), directory) = (disks, TempDir::new().unwrap()) else { return };
    let mut place = Place::new(&directory, &[]);
    place.data_dirs = disks[..2].iter().map(|disk| disk.path().join("data")).collect();
    let start = |place: &Place| {
        let mut command = place.command();
        command.args(["--set", "storage.reserve_bytes=512MiB"]);
        Node::run(command, &place.data_dirs[0])
    };
    let node = start(&place);
    wait_until_safe(&node);
    let client = node.s3_client();
    client.create_bucket().bucket("bucket").send().await.unwrap();
    // Fill 30 % of each disk.
    let objects = 0..100;
    for number in objects.clone() {
        let body = ByteStream::from(pattern(6 << 20, number));
        with_retries(&client).put_object().bucket("bucket").key(number.to_string()).body(body).send().await.unwrap();
    }
    assert_eq!(node.terminate().code(), Some(0));

    place.data_dirs.push(disks[2].path().join("data"));
    let node = start(&place);
    // Data that has moved is freed on its old disk long before the next regular sweep.
    wait("no disk has a third less than another", || {
        let status = node.admin_json(&["status"]);
        let live = |disk: &Value| disk["chunks"]["live_bytes"].as_u64().unwrap();
        let held: Vec<u64> = status["drives"].as_array().unwrap().iter().map(live).collect();
        held.len() == 3 && held.iter().min().unwrap() * 3 > held.iter().max().unwrap() * 2
    });
    wait_until_safe(&node);
    for number in objects {
        let got = node.s3_client().get_object().bucket("bucket").key(number.to_string()).send().await.unwrap();
        assert!(got.body.collect().await.unwrap().into_bytes() == pattern(6 << 20, number)[..], "{number}");
    }
}

/// Writes objects until it is told to stop, and returns how many there are and which were not acknowledged.
async fn write(client: Client, stop: Arc<AtomicBool>) -> (u64, BTreeSet<u64>) {
    let mut lost = BTreeSet::new();
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            return (number, lost);
        }
        let body = ByteStream::from(pattern(SIZES[number as usize % 2], number));
        if client.put_object().bucket("bucket").key(number.to_string()).body(body).send().await.is_err() {
            lost.insert(number);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    unreachable!("the numbers do not end")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_is_added_removed_and_added_again_under_load() {
    let directory = TempDir::new().unwrap();
    let mut place = Place::new(&directory, &["a", "b", "c"]);
    let start = |place: &Place| {
        let mut command = place.command();
        // The disks count their stored bytes at this interval.
        command.args(["--set", "storage.repair_interval=5s"]);
        Node::run(command, &place.data_dirs[0])
    };
    let mut node = start(&place);
    wait_until_safe(&node);
    node.s3_client().create_bucket().bucket("bucket").send().await.unwrap();
    let stop = Arc::<AtomicBool>::default();
    let writer = tokio::spawn(write(node.s3_client(), stop.clone()));
    let restart = |node: Node, place: &Place| {
        assert_eq!(node.terminate().code(), Some(0));
        start(place)
    };
    for number in ["4", "5"] {
        place.data_dirs.push(directory.path().join(number));
        node = restart(node, &place);
        wait("no disk has half as much as another", || {
            let status = node.admin_json(&["status"]);
            let live = |disk: &Value| disk["chunks"]["live_bytes"].as_u64().unwrap();
            let held: Vec<u64> = status["drives"].as_array().unwrap().iter().map(live).collect();
            held.len() == 4 && held.iter().min().unwrap() * 2 > *held.iter().max().unwrap()
        });
        if number == "4" {
            node.admin_ok(&["node", "drain", number]);
            wait("nothing is on the disk", || node.admin(&["node", "remove", number]).status.success());
            place.data_dirs.pop();
            node = restart(node, &place);
        }
    }
    stop.store(true, Ordering::Relaxed);
    let (written, lost) = writer.await.unwrap();
    assert!(lost.len() as u64 * 2 < written, "{} of {written} were not acknowledged", lost.len());
    wait_until_safe(&node);
    for number in (0..written).filter(|number| !lost.contains(number)) {
        let got = with_retries(&node.s3_client()).get_object().bucket("bucket").key(number.to_string()).send().await;
        let body = got.unwrap().body.collect().await.unwrap().into_bytes();
        assert!(body == pattern(SIZES[number as usize % 2], number)[..], "{number}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_of_a_rebuild_does_not_count_the_failed_disk() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b", "c"]);
    let mut command = place.command();
    command.args(["--set", "storage.repair_bytes_per_second=1MiB"]);
    let node = Node::run(command, &place.data_dirs[0]);
    wait_for_spread(&node, &[(1, GROUPS), (2, GROUPS), (3, GROUPS)]);
    wait_until_safe(&node);
    let client = with_retries(&Users::create(&node).await.client(&node, 0));
    // Rebuilding these objects takes at least ten seconds.
    let body = pattern(1 << 20, 1);
    for number in 0..48 {
        client.put_object().bucket(bucket(0)).key(number.to_string()).body(body.clone().into()).send().await.unwrap();
    }
    wait("the disk leads groups", || node.admin_json(&["status"])["drives"][2]["groups_led"].as_u64() > Some(0));

    hide(&place.data_dirs[2]);
    wait_for_failure(&node);
    wait("the rebuild is shown", || node.admin_ok(&["status"]).contains("volumes are being copied"));
    let status = node.admin_json(&["status"]);
    let free = |of: &Value| of["drive"]["free_bytes"].as_u64().unwrap();
    assert_eq!(free(&status), free(&status["drives"][0]) + free(&status["drives"][1]), "{status}");
    assert_eq!(status["drives"][2]["groups_led"], 0, "{status}");
}

/// With three disks, each group has a replica on all of them, and larger objects are on two.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_third_disk_is_added_and_any_of_them_may_fail() {
    let directory = TempDir::new().unwrap();
    let mut place = Place::new(&directory, &["a", "b"]);
    let node = place.start();
    let users = Users::create(&node).await;
    users.put(&node, "first").await;
    assert_eq!(node.terminate().code(), Some(0));

    place.data_dirs.push(directory.path().join("c"));
    let node = place.start();
    wait_for_spread(&node, &[(1, GROUPS), (2, GROUPS), (3, GROUPS)]);
    wait_until_safe(&node);
    users.verify(&node, "first").await;
    until("every disk has chunks", async || {
        users.put(&node, "second").await;
        let status = node.admin_json(&["status"]);
        let disks = status["drives"].as_array().unwrap();
        disks.len() == 3 && disks.iter().all(|disk| disk["chunks"]["chunks"].as_u64() > Some(0))
    })
    .await;

    // The disk disappears while it is in use.
    let hidden = hide(&place.data_dirs[2]);
    wait_for_failure(&node);
    users.verify(&node, "first").await;
    users.verify(&node, "second").await;
    users.put(&node, "without").await;
    let (status, ready) = readyz(&node).await;
    assert_eq!(status, 200, "{ready}");
    assert_eq!(node.terminate().code(), Some(0));
    std::fs::rename(&hidden, &place.data_dirs[2]).unwrap();
    let node = place.start();
    for name in ["first", "second", "without"] {
        users.verify(&node, name).await;
    }

    // A disk that cannot be opened does not stop the others.
    assert_eq!(node.terminate().code(), Some(0));
    std::fs::write(place.data_dirs[2].join("spare/peer-node.json"), "{").unwrap();
    std::fs::write(place.data_dirs[2].join("peer/node.json"), "{").unwrap();
    let node = place.start();
    let failures = node.admin_json(&["status"])["failures"].to_string();
    assert!(failures.contains("is damaged"), "{failures}");
    for name in ["first", "second", "without"] {
        users.verify(&node, name).await;
    }
}

/// The operator declares a disk lost, and its node leaves without another command.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_is_replaced_and_the_old_node_leaves() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b", "c"]);
    let node = place.start();
    wait_until_safe(&node);
    let users = Users::create(&node).await;
    users.put(&node, "first").await;
    assert_eq!(node.terminate().code(), Some(0));
    hide(&place.data_dirs[1]);
    let mut command = place.command();
    command.arg("--replace-drive").arg(&place.data_dirs[1]);
    let node = Node::run(command, &place.data_dirs[0]);
    let state = |node: &Node, id: u64| {
        let nodes = node.admin_json(&["node", "list"]);
        let found = nodes["nodes"].as_array().unwrap().iter().find(|node| node["id"] == id);
        found.map_or(Value::Null, |node| node["state"].clone())
    };
    wait("the new disk is a node", || state(&node, 4) == "active");
    // The next start is without the flag.
    assert_eq!(node.terminate().code(), Some(0));
    let node = place.start();
    wait("the old node has left", || state(&node, 2) == "removed");
    wait_until_safe(&node);
    wait_for_spread(&node, &[(1, GROUPS), (3, GROUPS), (4, GROUPS)]);
    users.verify(&node, "first").await;
    let file = place.data_dirs[0].join("peer/host.json");
    wait("the host forgets it", || !std::fs::read_to_string(&file).unwrap().contains("given_up"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_disk_of_the_only_machine_is_removed_and_unmounted_without_a_restart() {
    let directory = TempDir::new().unwrap();
    let mut place = Place::new(&directory, &["a", "b", "c", "d"]);
    let node = place.start();
    wait_until_safe(&node);
    let users = Users::create(&node).await;
    users.put(&node, "before").await;
    node.admin_ok(&["node", "drain", "1"]);
    wait("it is removed", || node.admin(&["node", "remove", "1"]).status.success());
    node.wait_until("it is closed", &["status"], |status| status["drives"].as_array().unwrap().len() == 3);
    let removed = place.data_dirs.remove(0);
    let is_in_removed =
        |entry: std::fs::DirEntry| std::fs::read_link(entry.path()).is_ok_and(|file| file.starts_with(&removed));
    let descriptors = format!("/proc/{}/fd", node.id());
    wait("none of its files is open", || !std::fs::read_dir(&descriptors).unwrap().flatten().any(is_in_removed));
    users.put(&node, "after").await;
    assert_eq!(node.terminate().code(), Some(0));

    let node = place.start();
    users.verify(&node, "before").await;
    users.verify(&node, "after").await;
    assert_eq!(node.admin_json(&["status"])["failures"], serde_json::json!([]));
}

#[test]
fn a_new_disk_joins_where_one_was_removed_while_the_machine_was_off() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b", "c", "d"]);
    let in_use = |node: &Node| -> BTreeSet<u64> {
        let status = node.admin_json(&["status"]);
        status["drives"].as_array().unwrap().iter().map(|disk| disk["node"].as_u64().unwrap()).collect()
    };
    let node = place.start();
    let files: Vec<PathBuf> = place.data_dirs[..3].iter().map(|data_dir| data_dir.join("peer/host.json")).collect();
    let listing = || std::fs::read_to_string(&files[0]).unwrap_or_default();
    wait("all disks are listed", || listing().contains(place.data_dirs[3].to_str().unwrap()));
    let before = listing();
    node.admin_ok(&["node", "drain", "4"]);
    wait("it is removed", || node.admin(&["node", "remove", "4"]).status.success());
    assert_eq!(node.terminate().code(), Some(0));
    // A machine that was off has not recorded the removal.
    files.iter().for_each(|file| std::fs::write(file, &before).unwrap());
    place.data_dirs[..3].iter().for_each(|data_dir| std::fs::remove_dir_all(data_dir.join("spare")).unwrap());
    hide(&place.data_dirs[3]);
    std::fs::create_dir(&place.data_dirs[3]).unwrap();
    let node = place.start();
    wait("the new disk is in use", || in_use(&node) == BTreeSet::from([1, 2, 3, 5]));
    let failures = node.admin_json(&["status"])["failures"].to_string();
    assert!(!failures.contains("is the disk mounted?"), "{failures}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_hosts_of_two_disks_lose_one() {
    let directory = TempDir::new().unwrap();
    let places = [["1a", "1b"], ["2a", "2b"], ["3a", "3b"]].map(|names| Place::new(&directory, &names));
    let first = places[0].start();
    wait_for_spread(&first, &[(1, GROUPS), (2, GROUPS)]);
    let users = Users::create(&first).await;
    users.put(&first, "before").await;
    let second = places[1].join(&first);
    let third = places[2].join(&first);
    wait("five voters, of which no host has more than two", || {
        let nodes = first.admin_json(&["node", "list"]);
        let host_of: BTreeMap<u64, u64> = nodes["nodes"]
            .as_array()
            .unwrap()
            .iter()
            .map(|node| (node["id"].as_u64().unwrap(), node["host"].as_u64().unwrap()))
            .collect();
        let status = first.admin_json(&["cluster", "status"]);
        let of_owners = status["groups"].as_array().unwrap().iter().filter(|group| group["id"] != 0);
        let mut is_spread = host_of.len() == 6;
        for group in of_owners {
            let voters: Vec<u64> =
                group["voters"].as_array().unwrap().iter().map(|node| node.as_u64().unwrap()).collect();
            let on = |host: &u64| voters.iter().filter(|node| host_of[*node] == *host).count();
            is_spread &= voters.len() == 5 && host_of.values().all(|host| on(host) <= 2) && group["moving"] == false;
        }
        is_spread
    });
    first.wait_until("two disks or one host may fail", &["status"], |status| {
        let safety = &status["safety"];
        safety["disks_may_fail"] == 2 && safety["hosts_may_fail"] == 1 && safety["volumes_moving"] == 0
    });
    for node in [&first, &second, &third] {
        users.verify(node, "before").await;
    }

    let failed = second.admin_json(&["status"])["drives"][1]["node"].as_u64().unwrap();
    hide(&places[1].data_dirs[1]);
    wait("the failure of the disk is noticed", || {
        let nodes = first.admin_json(&["node", "list"]);
        nodes["nodes"].as_array().unwrap().iter().any(|node| node["id"] == failed && node["up"] == false)
    });
    for node in [&first, &second, &third] {
        users.verify(node, "before").await;
    }
    users.put(&second, "without").await;

    // The failed disk's replicas are rebuilt on other disks, and it leaves the cluster. Five disks tolerate one
    // failure, so groups go back to three voters.
    first.admin_ok(&["node", "drain", &failed.to_string()]);
    wait("its replicas are elsewhere", || {
        let nodes = first.admin_json(&["node", "list"]);
        let emptied = nodes["nodes"].as_array().unwrap().iter().any(|node| node["id"] == failed && node["groups"] == 0);
        emptied && groups_per_node(&first).is_some_and(|held| held.values().sum::<usize>() == 3 * GROUPS)
    });
    // The removal is refused until the disk's volumes have moved too.
    wait("it is removed", || first.admin(&["node", "remove", &failed.to_string()]).status.success());
    for node in [&first, &second, &third] {
        users.verify(node, "before").await;
        users.verify(node, "without").await;
    }

    // The disk that handles the requests of a machine is removed while its process keeps running.
    let serving = third.admin_json(&["status"])["node"].to_string();
    first.admin_ok(&["node", "drain", &serving]);
    wait("it is removed", || first.admin(&["node", "remove", &serving]).status.success());
    third.wait_until("it is closed", &["status"], |status| status["drives"].as_array().unwrap().len() == 1);
    users.put(&third, "after").await;
    users.verify(&third, "before").await;
    assert_eq!(third.admin_json(&["status"])["failures"], serde_json::json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_is_full_takes_no_objects_from_others_either() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["full"]);
    let waiting = Place::new(&directory, &["roomy"]);
    let first = place.start();
    first.s3_client().create_bucket().bucket("bucket").send().await.unwrap();
    let second = waiting.join(&first);
    let free = first.admin_json(&["status"])["drive"]["free_bytes"].as_u64().unwrap();
    assert_eq!(first.terminate().code(), Some(0));

    // Two thirds of the reserve are free: too little for uploads, enough for deletes.
    let mut command = place.command();
    command.args(["--set", &format!("storage.reserve_bytes={}B", free / 2 * 3)]).args(NO_MIRROR);
    let first = Node::run(command, &place.data_dirs[0]);
    for node in [&first, &second] {
        let begun = Instant::now();
        let put =
            || node.s3_client().put_object().bucket("bucket").key("key").body(ByteStream::from_static(b"small")).send();
        loop {
            let status = put().await.unwrap_err().raw_response().map(|response| response.status().as_u16());
            if status == Some(507) {
                break;
            }
            assert!(begun.elapsed() < WAIT_MAX, "{status:?}");
        }
    }
    second.s3_client().delete_object().bucket("bucket").key("key").send().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_delivers_access_logs_before_the_disks_lose_their_majority() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b"]);
    let node = place.start();
    wait_until_safe(&node);
    let client = with_retries(&node.s3_client());
    for name in ["photos", "logs"] {
        client.create_bucket().bucket(name).send().await.unwrap();
    }
    let enabled = LoggingEnabled::builder().target_bucket("logs").target_prefix("p/").build().unwrap();
    let status = BucketLoggingStatus::builder().logging_enabled(enabled).build();
    client.put_bucket_logging().bucket("photos").bucket_logging_status(status).send().await.unwrap();
    client.put_object().bucket("photos").key("a").send().await.unwrap();
    assert!(node.terminate().success());

    let node = place.start();
    let listed = with_retries(&node.s3_client()).list_objects_v2().bucket("logs").send().await.unwrap();
    assert!(!listed.contents().is_empty());
}
