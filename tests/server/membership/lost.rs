//! Tests the loss of more disks than the store tolerates: the operator learns what is lost, backs up the rest, and
//! continues.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use tempfile::TempDir;

use super::disks::Place;
use crate::drive::client::Client as DriveClient;
use crate::node::{Node, error_of, onggi};
use crate::place::wait_until_safe;
use crate::s3_client::{pattern, with_retries};
use crate::until::until;

/// Object sizes: inline, replicated, and erasure-coded. Among 25 objects of a size, some are on any given two of four
/// disks, and some are not.
const SIZES: [usize; 3] = [3_000, 60_000, 300_000];
const COUNT: usize = 100;

fn body(number: usize) -> Vec<u8> {
    pattern(SIZES[number % 3], number as u64)
}

/// Stores an object. Every fourth object is a multipart upload with one part.
async fn put(client: &Client, number: usize) {
    let key = format!("key-{number}");
    let body = body(number).into();
    if !number.is_multiple_of(4) {
        client.put_object().bucket("bucket").key(key).body(body).send().await.unwrap();
        return;
    }
    let upload = client.create_multipart_upload().bucket("bucket").key(&key).send().await.unwrap().upload_id.unwrap();
    let part = client.upload_part().bucket("bucket").key(&key).upload_id(&upload).part_number(1).body(body);
    let part = CompletedPart::builder().part_number(1).e_tag(part.send().await.unwrap().e_tag.unwrap()).build();
    let complete = client.complete_multipart_upload().bucket("bucket").key(key).upload_id(upload);
    complete.multipart_upload(CompletedMultipartUpload::builder().parts(part).build()).send().await.unwrap();
}

/// Returns the keys that cannot be read.
async fn unreadable(node: &Node) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for number in 0..COUNT {
        let key = format!("key-{number}");
        match node.s3_client().get_object().bucket("bucket").key(&key).send().await {
            Ok(got) => assert!(got.body.collect().await.unwrap().into_bytes() == body(number), "{key}"),
            Err(_) => drop(keys.insert(key)),
        }
    }
    keys
}

fn listed(node: &Node, kind: &str) -> BTreeSet<String> {
    let list = node.admin_json(&["lost", "list"]);
    let of_kind = list["lost"].as_array().unwrap().iter().filter(|item| item["kind"] == kind);
    of_kind.map(|item| item["name"].as_str().unwrap().to_owned()).collect()
}

fn has_alarm(status: &serde_json::Value) -> bool {
    status["alarms"].as_array().unwrap().iter().any(|alarm| alarm["name"] == "OnggiDataUnreadable")
}

/// A move that the stop interrupts can end after the loss, and make a lost volume readable again. The disks check their
/// sizes every ten seconds, and the balancing may begin then.
async fn wait_for_end_of_balancing(node: &Node) {
    let mut moved_at = Instant::now();
    until("no volume moves any more", async || {
        if node.admin_json(&["status"])["safety"]["volumes_moving"] != 0 {
            moved_at = Instant::now();
        }
        moved_at.elapsed() > Duration::from_secs(12)
    })
    .await;
}

/// Recovers the groups on the first two disks.
fn recover(directory: &TempDir, left: &[PathBuf]) {
    let disks = || left.iter().flat_map(|path| ["--data-dir", path.to_str().unwrap()]);
    let file = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let report = file("report");
    let plan = file("plan");
    for (words, into) in [
        (["report"].into_iter().chain(disks()).collect(), &report),
        (vec!["plan", "--lost", "3,4", &report], &plan),
        (["apply", "--accept-loss", &plan].into_iter().chain(disks()).collect(), &file("said")),
    ] {
        let output = onggi().arg("recover").args(words).output().unwrap();
        assert!(output.status.success(), "{}", error_of(&output));
        std::fs::write(into, output.stdout).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_objects_are_listed_left_out_of_a_backup_and_abandoned() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b", "c", "d"]);
    let node = place.start();
    wait_until_safe(&node);
    let client = with_retries(&node.s3_client());
    let ana = DriveClient::for_user(&node, "ana").await;
    client.create_bucket().bucket("bucket").send().await.unwrap();
    for number in 0..COUNT {
        put(&client, number).await;
    }
    for number in 0..25 {
        ana.put(&format!("/photos/{number}.jpg"), "", &body(2)).await.ok();
    }
    assert_eq!(node.admin_ok(&["lost", "list"]).trim(), "Nothing is lost.");
    wait_for_end_of_balancing(&node).await;
    assert!(node.terminate().success());

    let mut command = place.command();
    for lost in &place.data_dirs[2..] {
        std::fs::remove_dir_all(lost).unwrap();
        std::fs::create_dir(lost).unwrap();
        command.arg("--replace-drive").arg(lost);
    }
    recover(&directory, &place.data_dirs[..2]);
    let node = Node::run(command, &place.data_dirs[0]);
    node.wait_until("the alarm fires", &["status"], has_alarm);
    let lost = unreadable(&node).await;
    assert!((1..COUNT * 2 / 3).contains(&lost.len()), "{lost:?}");
    assert_eq!(listed(&node, "object"), lost);
    let files = listed(&node, "file");
    assert!(!files.is_empty() && files.iter().all(|path| path.starts_with("/photos/")), "{files:?}");

    let backups = directory.path().join("backups");
    let made = node.admin(&["backup", "create", backups.to_str().unwrap()]);
    let said = error_of(&made);
    let named = (0..COUNT).map(|number| format!("key-{number}")).filter(|key| said.contains(&format!("`{key}`")));
    assert!(!made.status.success() && named.collect::<BTreeSet<_>>() == lost, "{said}");
    assert_eq!(node.admin_json(&["backup", "list", backups.to_str().unwrap()])["backups"][0]["users"], 2);

    assert!(error_of(&node.admin(&["lost", "declare", "3,4"])).contains("--accept-loss"));
    assert!(error_of(&node.admin(&["lost", "declare", "2,3", "--accept-loss"])).contains("disk 2 is up"));
    node.admin_ok(&["lost", "declare", "3,4", "--accept-loss"]);
    node.wait_until("the lost nodes are removed", &["node", "list"], |list| {
        let is_lost = |node: &&serde_json::Value| node["id"] == 3 || node["id"] == 4;
        list["nodes"].as_array().unwrap().iter().filter(is_lost).all(|node| node["state"] == "removed")
    });
    wait_until_safe(&node);
    assert!(!has_alarm(&node.admin_json(&["status"])));
    assert_eq!((unreadable(&node).await, listed(&node, "object")), (lost.clone(), lost.clone()));
    for key in &lost {
        put(&with_retries(&node.s3_client()), key["key-".len()..].parse().unwrap()).await;
    }
    assert_eq!((unreadable(&node).await, listed(&node, "object")), Default::default());
}
