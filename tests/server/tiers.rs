//! Tests tiers through the real binary, with a second Onggi as the remote.

use std::fs;

use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{ServerSideEncryption, StorageClass};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::http::s3;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, error_of, server};
use crate::s3_client::{access_log, pattern};
use crate::until::eventually;

const FLAGS: [&str; 6] = [
    "--set",
    "remotes.allowed_networks=127.0.0.0/8",
    "--set",
    "storage.sweep_grace=2s",
    "--set",
    "storage.tier_delete_delay=0s",
];

async fn put_cold(node: &Node, key: &str, body: &[u8], is_encrypted: bool) {
    let put = node.s3_client().put_object().bucket("kiln").key(key).storage_class(StorageClass::from("COLD"));
    let put = put.set_server_side_encryption(is_encrypted.then_some(ServerSideEncryption::Aes256));
    put.body(ByteStream::from(body.to_vec())).send().await.unwrap();
}

async fn get(node: &Node, key: &str) -> (StatusCode, Vec<u8>) {
    let response = s3(node, Method::GET, &format!("/kiln/{key}"), b"").await;
    (response.status(), response.body().to_vec())
}

async fn remote_keys(remote: &Node) -> Vec<String> {
    let listed = remote.s3_client().list_objects_v2().bucket("cold").send().await.unwrap();
    listed
        .contents()
        .iter()
        .map(|object| object.key().unwrap().to_owned())
        .filter(|key| !key.contains("-marks/"))
        .collect()
}

fn wait_for_blobs(node: &Node, blobs: u64) {
    node.wait_until("the tier has its blobs", &["tier", "list"], |list| list["tiers"][0]["blobs"] == blobs);
}

#[track_caller]
fn assert_refused(node: &Node, arguments: &[&str], expected: &str) {
    let output = node.admin(arguments);
    assert!(!output.status.success() && error_of(&output).contains(expected), "{expected}: {}", error_of(&output));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_has_the_bytes_of_a_tier_and_its_restore_leaves_the_tier_alone() {
    let directory = TempDir::new().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let remote = Node::start(&[]);
    s3(&remote, Method::PUT, "/cold", b"").await;
    let url = format!("{}/cold/site", remote.s3);
    let setup = format!(
        "[remotes.far]\nurl = {url:?}\naccess_key = {ACCESS_KEY:?}\nsecret_key = {SECRET_KEY:?}\n\
         [tiers.COLD]\nremote = 'far'\n[buckets.kiln]\n"
    );
    fs::write(path("setup.toml"), setup).unwrap();
    let node = Node::start_in(&directory.path().join("live"), &FLAGS);
    node.admin_ok(&["apply", &path("setup.toml")]);
    assert_eq!(node.admin_json(&["apply", &path("setup.toml")])["changes"], json!([]));

    let objects = [("secret", pattern(9_000_000, 1), true), ("log", access_log(600_000, 2), false)];
    for (key, body, is_encrypted) in &objects {
        put_cold(&node, key, body, *is_encrypted).await;
    }
    wait_for_blobs(&node, 2);
    node.wait_until("the local bytes are gone", &["status"], |status| {
        status["chunks"]["live_bytes"] == 0 && status["tiers"][0]["objects"] == 2
    });
    assert!(node.admin_ok(&["status"]).contains("COLD on remote far: ok, 2 objects"));
    node.admin_ok(&["backup", "create", &path("backup")]);

    // The second backup reads nothing from the remote.
    let keys = remote_keys(&remote).await;
    let prefix = node.admin_json(&["tier", "list"])["tiers"][0]["prefix"].as_str().unwrap().to_owned();
    assert!(keys.len() == 2 && keys.iter().all(|key| key.starts_with(&prefix)), "{keys:?}");
    let mut saved = Vec::new();
    for key in &keys {
        saved.push(s3(&remote, Method::GET, &format!("/cold/{key}"), b"").await.into_body());
        s3(&remote, Method::DELETE, &format!("/cold/{key}"), b"").await;
    }
    node.admin_ok(&["backup", "create", &path("backup")]);
    assert_eq!(get(&node, "log").await.0, StatusCode::INTERNAL_SERVER_ERROR);
    let lost: Value = serde_json::from_slice(&node.admin(&["--json", "lost", "list"]).stdout).unwrap();
    assert_eq!(lost["lost"].as_array().unwrap().len(), 2);
    assert!(node.admin_ok(&["tier", "list"]).contains("missing or damaged"));

    let mut command = server(&directory.path().join("restored"));
    command.args(FLAGS).env("ONGGI_MASTER_KEY", fs::read_to_string(path("live/master-key")).unwrap().trim());
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
    let restored = Node::run(command, &directory.path().join("restored"));
    restored.admin_ok(&["backup", "restore", &path("backup")]);
    assert_eq!(restored.admin_json(&["tier", "list"]), json!({"tiers": []}));
    for (key, body, _) in &objects {
        assert!(get(&restored, key).await == (StatusCode::OK, body.clone()), "{key}");
    }
    for (key, object) in keys.iter().zip(&saved) {
        s3(&remote, Method::PUT, &format!("/cold/{key}"), object).await;
    }

    // Even with a tier on the same remote, the restored store keeps to its own directory.
    assert_refused(&restored, &["remote", "tier", "COLD", "far"], "read-only");
    restored.admin_ok(&["remote", "update", "far", "--writable"]);
    restored.admin_ok(&["remote", "tier", "COLD", "far"]);
    wait_for_blobs(&restored, 2);
    for (key, ..) in &objects {
        s3(&restored, Method::DELETE, &format!("/kiln/{key}"), b"").await;
    }
    eventually("the restored store has emptied its tier", async || {
        restored.admin_json(&["tier", "scan", "COLD"])["blobs"] == 0
    })
    .await;
    assert_eq!(remote_keys(&remote).await, keys);

    // The backup would keep the blobs for a minute more.
    assert!(node.terminate().success());
    let node = Node::start_in(&directory.path().join("live"), &FLAGS);
    assert_refused(&node, &["tier", "remove", "COLD"], "onggi admin tier drain COLD");
    node.admin_ok(&["tier", "drain", "COLD"]);
    assert_eq!(node.admin_json(&["apply", &path("setup.toml")])["changes"], json!([]));
    eventually("the tier is removed", async || node.admin(&["tier", "remove", "COLD"]).status.success()).await;
    assert_eq!(remote_keys(&remote).await, [""; 0]);
    node.admin_ok(&["remote", "remove", "far"]);
    for (key, body, _) in &objects {
        assert!(get(&node, key).await == (StatusCode::OK, body.clone()), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_class_gets_the_code_that_the_disks_can_give() {
    let directory = TempDir::new().unwrap();
    let disk = |number: u32| directory.path().join(number.to_string()).to_str().unwrap().to_owned();
    let more = format!("storage.more_data_dirs={}", [2, 3, 4, 5].map(disk).join(","));
    let node = Node::start_in(&directory.path().join("1"), &["--set", &more]);
    s3(&node, Method::PUT, "/kiln", b"").await;
    eventually("the disks have joined", async || {
        node.admin(&["tier", "set", "COLD", "--code", "4+1"]).status.success()
    })
    .await;
    assert_refused(&node, &["tier", "set", "COLD", "--code", "3+1"], "already has another location");
    assert_refused(&node, &["tier", "set", "WIDE", "--code", "8+2"], "would not survive");
    assert_refused(&node, &["tier", "set", "WIDE", "--code", "eight"], "like `8+2`");
    assert_refused(&node, &["tier", "set", "STANDARD", "--code", "3+1"], "STANDARD cannot");
    assert_refused(&node, &["tier", "set", "cold", "--code", "3+1"], "capital letters");
    assert_refused(&node, &["tier", "drain", "WIDE"], "has no tier");
    node.wait_until("the tier has volumes", &["tier", "list"], |list| list["tiers"][0]["reachable"] == true);

    let body = pattern(8_000_000, 1);
    put_cold(&node, "wide", &body, true).await;
    let is_wide = |status: &Value| (10_000_000..10_100_000).contains(&status["chunks"]["live_bytes"].as_u64().unwrap());
    node.wait_until("the object takes 1.25 times its size", &["status"], is_wide);
    node.admin_ok(&["tier", "remove", "COLD"]);
    assert!(get(&node, "wide").await == (StatusCode::OK, body));
}
