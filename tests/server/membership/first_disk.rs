//! Tests that the first disk of a machine may be lost like any other: clients still trust the certificate authority,
//! and the operator still has root's key.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use http::Request;
use http_body_util::Full;
use serde_json::Value;
use tempfile::TempDir;

use super::disks::{Place, hide, wait};
use crate::http::send;
use crate::node::{Node, error_of, onggi};

const FILES: [&str; 3] = ["tls/ca.pem", "tls/ca-key.pem", "root-credentials"];

/// Starts the node with root credentials that the server generates.
fn start(place: &Place, with: impl FnOnce(&mut Command) -> &mut Command) -> Node {
    let mut command = place.command();
    with(command.env_remove("ONGGI_ROOT_ACCESS_KEY").env_remove("ONGGI_ROOT_SECRET_KEY"));
    Node::run(command, &place.data_dirs[0])
}

fn status(node: &Node, data_dir: &Path, with: impl FnOnce(&mut Command) -> &mut Command) -> Output {
    with(onggi().args(["admin", "--endpoint", &node.web, "status", "--json"]).env("ONGGI_DATA_DIR", data_dir))
        .output()
        .unwrap()
}

fn is_safe(status: &Output) -> bool {
    let safety = &serde_json::from_slice::<Value>(&status.stdout).unwrap_or_default()["safety"];
    safety["disks_may_fail"] == 1 && safety["volumes_moving"] == 0
}

fn files(data_dir: &Path) -> [Option<String>; 3] {
    FILES.map(|name| fs::read_to_string(data_dir.join(name)).ok())
}

async fn assert_trusted(node: &Node, authority: &Path) {
    let request = Request::get(format!("{}/healthz", node.web)).body(Full::default()).unwrap();
    assert_eq!(send(&[authority], request).await.unwrap().status(), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_authority_and_the_root_credentials_outlast_the_first_disk() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b", "c"]);
    let [first, second, third] = &place.data_dirs[..] else { unreachable!("there are three disks") };
    let node = start(&place, |command| command);
    let before = files(first);
    let trusted = directory.path().join("trusted.pem");
    assert!(before.iter().all(Option::is_some));
    fs::copy(node.authority(), &trusted).unwrap();
    wait("all disks have the files", || files(second) == before && files(third) == before);
    wait("any disk may fail", || is_safe(&status(&node, first, |command| command)));

    hide(first);
    let refused = error_of(&status(&node, first, |command| command));
    assert!(refused.contains("if that disk has failed, name another one"), "{refused}");
    let settings = directory.path().join("onggi.toml");
    fs::write(&settings, format!("[storage]\nmore_data_dirs = [{second:?}, {third:?}]")).unwrap();
    wait("another disk is named", || status(&node, second, |command| command).status.success());
    wait("the settings name the others", || {
        status(&node, first, |command| command.env("ONGGI_CONFIG", &settings)).status.success()
    });
    let elsewhere = status(&node, first, |command| {
        command.env("ONGGI_CONFIG", &settings).arg("--data-dir").arg(directory.path().join("of another node"))
    });
    assert!(error_of(&elsewhere).contains("no credentials found"), "{}", error_of(&elsewhere));

    assert_eq!(node.terminate().code(), Some(0));
    let node = start(&place, |command| command.arg("--replace-drive").arg(first));
    assert_trusted(&node, &trusted).await;
    wait("the new disk has the files", || files(first) == before);
    node.kill();
    assert_trusted(&start(&place, |command| command), &trusted).await;
}
