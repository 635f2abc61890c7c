//! Tests a flipped bit in a small file or in RocksDB: the machine keeps serving, and the file is replaced from an
//! intact copy.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tempfile::TempDir;

use super::disks::{Place, hide, wait};
use crate::node::Node;
use crate::place::{three_nodes, wait_until_safe};
use crate::s3_client::{pattern, with_retries};

/// Returns objects that are stored in RocksDB's blob files, and some that are stored in extents.
fn objects() -> impl Iterator<Item = (String, Vec<u8>)> {
    (0..24).map(|number| (number.to_string(), pattern(if number < 20 { 4000 } else { 100_000 }, number)))
}

async fn store(node: &Node) {
    let client = with_retries(&node.s3_client());
    client.create_bucket().bucket("bucket").send().await.unwrap();
    for (key, body) in objects() {
        client.put_object().bucket("bucket").key(key).body(body.into()).send().await.unwrap();
    }
}

async fn verify(node: &Node) {
    let client = with_retries(&node.s3_client());
    for (key, body) in objects() {
        let got = client.get_object().bucket("bucket").key(&key).send().await.unwrap();
        assert!(got.body.collect().await.unwrap().into_bytes() == body[..], "{key}");
    }
    client.put_object().bucket("bucket").key("new").body(vec![1].into()).send().await.unwrap();
}

fn flip(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    let middle = bytes.len() / 2 + 100 * usize::from(bytes.len() > 10_000);
    bytes[middle] ^= 1;
    fs::write(file, bytes).unwrap();
}

fn small_objects(data_dir: &Path) -> PathBuf {
    let files = fs::read_dir(data_dir.join("rocks")).unwrap().map(|file| file.unwrap().path());
    let blobs = files.filter(|file| file.extension().is_some_and(|extension| extension == "blob"));
    blobs.max_by_key(|file| file.metadata().unwrap().len()).unwrap()
}

/// Returns the text of an alarm. A machine whose only disk is closed does not respond, which also gives `None`.
fn alarm(node: &Node, name: &str) -> Option<String> {
    let status: Value = serde_json::from_slice(&node.admin(&["status", "--json"]).stdout).ok()?;
    let alarm = status["alarms"].as_array()?.iter().find(|alarm| alarm["name"] == name)?;
    Some(alarm["text"].as_str()?.to_owned())
}

/// While a cluster grows, a group may have a single voter. The marker on its disk is removed half a second later.
fn wait_until_replaceable(data_dir: &Path) {
    wait("the disk is not an only voter", || !data_dir.join("peer/only-voter").exists());
}

fn wait_for_new_database(node: &Node, data_dir: &Path) {
    let name = data_dir.join("rocks").display().to_string();
    wait("the database is replaced", || alarm(node, "OnggiFilesReplaced").is_some_and(|text| text.contains(&name)));
    wait("the new one has caught up", || !data_dir.join("rocks.damaged").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_files_are_replaced_at_a_start_and_by_the_scrub() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b"]);
    let [first, second] = &place.data_dirs[..] else { unreachable!("there are two disks") };
    let start = || {
        let mut command = place.command();
        command.env_remove("ONGGI_ROOT_ACCESS_KEY").env_remove("ONGGI_ROOT_SECRET_KEY");
        Node::run(command, second)
    };
    let node = start();
    let peer = ["node.json", "host.json", "nodes.json", "node-key.pem", "node-cert.pem", "ca.pem", "authority.json"];
    let mut names =
        ["drive.json", "master-key", "root-credentials", "tls/ca.pem", "tls/ca-key.pem"].map(String::from).to_vec();
    names.extend(peer.map(|name| format!("peer/{name}")));
    let listed = || fs::read_to_string(first.join("peer/host.json")).unwrap_or_default().contains("\"node\": 2");
    wait("the copies are made", || {
        listed() && second.join("root-credentials").exists() && first.join("spare/drive.json").exists()
    });
    assert!(node.terminate().success());
    let contents =
        || -> Vec<Vec<u8>> { names.iter().map(|name| fs::read(first.join(name)).unwrap_or_default()).collect() };
    let good = contents();
    let credentials = fs::read_to_string(second.join("root-credentials")).unwrap();
    let values: Vec<&str> = credentials.lines().map(|line| line.split_once('=').unwrap().1).collect();
    let admin = |node: &Node, words: &[&str]| {
        let output = node.admin_as(values[0], values[1], words);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };

    names.iter().for_each(|name| flip(&first.join(name)));
    let node = start();
    wait("all files are as before", || contents() == good);
    let status = admin(&node, &["status", "--json"]);
    assert!(status.contains("OnggiFilesReplaced") && !status.contains("OnggiDriveFailed"), "{status}");

    names.iter().for_each(|name| flip(&first.join(name)));
    admin(&node, &["scrub", "start"]);
    wait("the scrub has replaced them", || contents() == good);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_database_of_one_disk_of_three_is_replaced() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b", "c"]);
    let [first, second, third] = &place.data_dirs[..] else { unreachable!("there are three disks") };
    let node = place.start();
    wait_until_safe(&node);
    store(&node).await;
    place.data_dirs.iter().for_each(|data_dir| wait_until_replaceable(data_dir));
    assert!(node.terminate().success());

    // The second database cannot be opened, and the founder's database has a flipped bit that only the scrub finds.
    flip(&second.join("rocks/CURRENT"));
    flip(&small_objects(first));
    let node = place.start();
    wait_for_new_database(&node, second);
    node.admin_ok(&["scrub", "start"]);
    wait_for_new_database(&node, first);
    let status = node.admin_json(&["status"]);
    assert_eq!((&status["ready"], &status["failures"]), (&true.into(), &Value::Array(vec![])), "{status}");

    wait_until_safe(&node);
    hide(third);
    node.wait_until("only the new databases are left", &["status"], |status| status["failures"][0].is_string());
    verify(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_disk_of_a_machine_gets_a_new_database_once_all_others_are_up() {
    let directory = TempDir::new().unwrap();
    let (places, [first, second, third]) = three_nodes(&directory);
    store(&first).await;
    wait_until_replaceable(&places[0].data_dir);
    first.kill();
    flip(&places[0].data_dir.join("rocks/CURRENT"));
    let first = places[0].start();
    wait_for_new_database(&first, &places[0].data_dir);

    assert!(second.terminate().success());
    flip(&small_objects(&places[1].data_dir));
    let second = places[1].start();
    third.kill();
    second.admin_ok(&["scrub", "start"]);
    wait("it waits for the third", || {
        alarm(&second, "OnggiDatabaseDamaged").is_some_and(|text| text.contains("disk 3, a"))
    });
    verify(&first).await;
    let third = places[2].start();
    wait_for_new_database(&second, &places[1].data_dir);
    third.kill();
    verify(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_copy_stays_and_serves_what_it_can() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a"]);
    let node = place.start();
    store(&node).await;
    assert!(node.terminate().success());
    flip(&small_objects(&place.data_dirs[0]));

    let node = place.start();
    node.admin_ok(&["scrub", "start"]);
    wait("the alarm says why", || alarm(&node, "OnggiDatabaseDamaged").is_some_and(|text| text.contains("only copy")));
    let mut unread = 0;
    for (key, _) in objects() {
        unread += usize::from(node.s3_client().get_object().bucket("bucket").key(key).send().await.is_err());
    }
    assert_eq!(unread, 1);
}
