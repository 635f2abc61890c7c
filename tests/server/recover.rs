//! Tests recovery on the data directories of stopped nodes. A cluster that has permanently lost its majority continues
//! on the remaining node (docs/internals/consensus.md), and root gets a new key and password.

use std::path::Path;
use std::process::Output;

use onggi_types::format::Level;
use serde_json::json;
use tempfile::TempDir;

use crate::accounts::web::sign_in;
use crate::node::{Node, SECRET_KEY, error_of, onggi};
use crate::place::{Place, three_nodes, wait_for_copies};
use crate::s3_client::{pattern, with_retries};
use crate::until::until;

/// Object sizes: empty, inline, one chunk, and several chunks.
const SIZES: [usize; 4] = [0, 5_000, 200_000, 5_000_000];
/// One machine of three has every large object only if they are stored as copies.
const WITH_COPIES: [&str; 4] = ["--set", "cluster.groups=4", "--set", "storage.code=copies"];

fn recover(arguments: &[&str], paths: &[&Path]) -> Output {
    onggi().arg("recover").args(arguments).args(paths).output().unwrap()
}

/// Writes the standard output into a file, and returns the error output.
fn recover_into_file(arguments: &[&str], paths: &[&Path], into: &Path) -> String {
    let output = recover(arguments, paths);
    assert!(output.status.success(), "{}", error_of(&output));
    std::fs::write(into, &output.stdout).unwrap();
    String::from_utf8(output.stderr).unwrap()
}

fn report_of(data_dir: &Path, into: &Path) {
    recover_into_file(&["report", "--data-dir", data_dir.to_str().unwrap()], &[], into);
}

fn refusal(arguments: &[&str], paths: &[&Path]) -> String {
    let output = recover(arguments, paths);
    assert!(!output.status.success() && output.stdout.is_empty());
    error_of(&output)
}

async fn put(node: &Node, key: &str, body: &[u8]) {
    let client = with_retries(&node.s3_client());
    client.put_object().bucket("kept").key(key).body(body.to_vec().into()).send().await.unwrap();
}

async fn get(node: &Node, key: &str) -> Vec<u8> {
    let client = with_retries(&node.s3_client());
    let got = client.get_object().bucket("kept").key(key).send().await.unwrap();
    got.body.collect().await.unwrap().to_vec()
}

async fn verify(node: &Node) {
    for (number, bytes) in SIZES.into_iter().enumerate() {
        assert!(get(node, &number.to_string()).await == pattern(bytes, number as u64), "{number}");
    }
}

/// Writes are acknowledged by two of three replicas, so the third may have to fetch missing chunks.
fn wait_for_bytes(node: &Node) {
    node.wait_until("its repairs are complete", &["status"], |status| status["repair"]["queued"] == 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn root_gets_a_new_key_and_password_through_any_node() {
    let directory = TempDir::new().unwrap();
    let (places, [first, second, third]) = three_nodes(&directory);
    let data_dir = places[2].data_dir.to_str().unwrap().to_owned();
    let busy = refusal(&["root", "--data-dir", &data_dir], &[]);
    assert!(busy.contains("another process"), "{busy}");
    assert!(third.terminate().success());
    let said = recover(&["root", "--data-dir", &data_dir], &[]);
    assert!(said.status.success(), "{}", error_of(&said));
    let kept = std::fs::read_to_string(places[2].data_dir.join("root-recovery")).unwrap();
    let value = |name: &str| kept.lines().find_map(|line| line.strip_prefix(name)).unwrap().to_owned();
    let access_key = value("ONGGI_ROOT_ACCESS_KEY=");
    let secret = value("ONGGI_ROOT_SECRET_KEY=");
    assert!(!String::from_utf8_lossy(&said.stdout).contains(&secret), "the secret is not printed");

    let third = places[2].start();
    assert!(!places[2].data_dir.join("root-recovery").exists());
    assert!(std::fs::read_to_string(places[2].data_dir.join("root-credentials")).unwrap().contains(&secret));
    for node in [&first, &second, &third] {
        let users = node.admin_as(&access_key, &secret, &["user", "list"]);
        assert!(users.status.success(), "{}", error_of(&users));
        until("the new password works", async || sign_in(node, "root", &secret).await.status == 200).await;
        assert_eq!(sign_in(node, "root", SECRET_KEY).await.status, 400);
    }
    let nowhere = refusal(&["root", "--data-dir", directory.path().join("nowhere").to_str().unwrap()], &[]);
    assert!(nowhere.contains("is not the data directory of a member"), "{nowhere}");
}

#[test]
fn a_plan_of_a_newer_format_level_is_refused_before_any_disk_is_opened() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("plan.json");
    let nowhere = directory.path().join("nowhere");
    let refusal_at = |level: u8| {
        let plan = json!({"cluster": "", "takeovers": [], "without_replica": [], "untouched": [], "level": level});
        std::fs::write(&path, json!({"format": 1, "plan": plan}).to_string()).unwrap();
        refusal(&["apply", "--data-dir", nowhere.to_str().unwrap(), "--accept-loss"], &[&path])
    };
    let newest = Level::NEWEST.0;
    let newer = refusal_at(newest + 1);
    assert!(newer.contains(&format!("at format level {}", newest + 1)), "{newer}");
    assert!(newer.contains(&format!("only levels up to {newest}")), "{newer}");
    // A plan of the newest level gets as far as the disk.
    let supported = refusal_at(newest);
    assert!(supported.contains("is not the data directory of a member"), "{supported}");
}

#[test]
fn a_report_of_a_newer_format_level_gives_no_plan() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("report.json");
    let level = Level::NEWEST.0 + 1;
    let disk = json!({"cluster": "", "node": 1, "replicas": [], "placed": [], "level": level});
    std::fs::write(&path, json!({"format": 1, "drives": [disk]}).to_string()).unwrap();
    let refused = refusal(&["plan", "--lost", "2"], &[&path]);
    assert!(refused.contains(&format!("at format level {level}")), "{refused}");
}

#[test]
fn recovery_says_that_one_machine_of_three_has_too_few_shards() {
    let directory = TempDir::new().unwrap();
    let (places, nodes) = three_nodes(&directory);
    nodes[2].wait_until("large objects get shards", &["status"], |status| status["safety"]["code"] == "2+1 shards");
    for node in nodes.into_iter().rev() {
        assert!(node.terminate().success());
    }
    let report = directory.path().join("report.json");
    let plan = directory.path().join("plan.json");
    report_of(&places[2].data_dir, &report);
    let planned = recover_into_file(&["plan", "--lost", "1,2"], &[&report], &plan);
    let apply = ["apply", "--data-dir", places[2].data_dir.to_str().unwrap(), "--accept-loss"];
    let applied = recover_into_file(&apply, &[&plan], &directory.path().join("applied"));
    for said in [planned, applied] {
        assert!(said.contains("too few shards") && said.contains("storage.code = \"copies\""), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_surviving_node_serves_alone_and_is_joined_by_new_nodes() {
    let directory = TempDir::new().unwrap();
    let file = |name: &str| directory.path().join(name);
    let places = ["first", "second", "third", "fourth", "fifth"]
        .map(|name| Place::new(&directory, name).with_flags(&WITH_COPIES));
    let first = places[0].start();
    first.s3_client().create_bucket().bucket("kept").send().await.unwrap();
    let second = places[1].join(&first);
    let third = places[2].join(&first);
    wait_for_copies(&first, 3);
    for (number, bytes) in SIZES.into_iter().enumerate() {
        put(&second, &number.to_string(), &pattern(bytes, number as u64)).await;
    }
    verify(&third).await;
    wait_for_bytes(&third);
    let busy = refusal(&["report", "--data-dir", file("third").to_str().unwrap()], &[]);
    assert!(busy.contains("another process"), "{busy}");
    first.terminate();
    second.terminate();
    third.kill();
    // The founder is lost, too: no node is indispensable.
    std::fs::remove_dir_all(file("first")).unwrap();
    std::fs::remove_dir_all(file("second")).unwrap();

    let report = file("report.json");
    let plan = file("plan.json");
    report_of(&file("third"), &report);
    let unheard = refusal(&["plan", "--lost", "2"], &[&report]);
    assert!(unheard.contains("disk 1 votes in group 0, but has no report and is not named in --lost"), "{unheard}");
    let said = recover_into_file(&["plan", "--lost", "1,2"], &[&report], &plan);
    assert!(said.contains("CONTINUES ON") && said.contains("0 groups have a majority"), "{said}");
    assert!(!said.contains("too few shards"), "{said}");
    let third_dir = file("third");
    let apply = ["apply", "--data-dir", third_dir.to_str().unwrap()];
    assert!(refusal(&apply, &[&plan]).contains("--accept-loss"));
    let apply = [&apply[..], &["--accept-loss"]].concat();
    let said = recover_into_file(&apply, &[&plan], &file("applied"));
    assert!(said.contains("disk 3 now continues group 0 alone"), "{said}");
    let again = recover_into_file(&apply, &[&plan], &file("applied"));
    assert!(again.contains("disk 3 continues group 0 already") && !again.contains("now continues"), "{again}");

    let third = places[2].start();
    verify(&third).await;
    wait_for_copies(&third, 1);
    put(&third, "alone", b"alone").await;
    for lost in ["1", "2"] {
        third.admin_ok(&["node", "drain", lost]);
        third.admin_ok(&["node", "remove", lost]);
    }
    let fourth = places[3].join(&third);
    let fifth = places[4].join(&third);
    wait_for_copies(&third, 3);
    third.kill();
    for node in [&fourth, &fifth] {
        verify(node).await;
        assert_eq!(get(node, "alone").await, b"alone");
    }
    put(&fourth, "after", b"after").await;
    assert_eq!(get(&fifth, "after").await, b"after");

    // Wrong directories and files are refused.
    let none = refusal(&["report", "--data-dir", file("nowhere").to_str().unwrap()], &[]);
    assert!(none.contains("is not the data directory of a member") && !file("nowhere").exists(), "{none}");
    let mixed = refusal(&["plan", "--lost", "1"], &[&plan]);
    assert!(mixed.contains("is not the file that this command expects"), "{mixed}");
}
