//! Tests machines after a relocation, when all have new addresses or no disk is mounted.

use std::fs;

use tempfile::TempDir;

use super::disks::wait;
use crate::node::{Node, error_of, server};
use crate::place::three_nodes;

#[test]
fn all_machines_get_new_addresses_at_once_and_move_back() {
    let directory = TempDir::new().unwrap();
    let (mut places, nodes) = three_nodes(&directory);
    nodes.into_iter().for_each(Node::kill);
    let old_addresses = places.each_ref().map(|place| place.peer.clone());
    let changes = places.each_mut().map(|place| {
        let old = place.peer.clone();
        place.change_address();
        format!("{old}={}", place.peer)
    });
    let places =
        places.map(|place| place.with_flags(&["--set", &format!("cluster.new_addresses={}", changes.join(","))]));
    let nodes = std::thread::scope(|scope| {
        places.each_ref().map(|place| scope.spawn(|| place.start())).map(|start| start.join().unwrap())
    });
    nodes[0].wait_until("the new addresses are on record", &["node", "list"], |list| {
        (0..3).all(|at| list["nodes"][at]["peer_address"] == *places[at].peer && list["nodes"][at]["up"] == true)
    });
    // The next start can find the other nodes only through these files.
    for place in &places {
        let saved = || fs::read_to_string(place.data_dir.join("peer/nodes.json")).unwrap();
        wait("the new addresses are saved", || places.iter().all(|other| saved().contains(&other.peer)));
    }

    // The machines move back one at a time, and nobody has removed the setting.
    let mut running = Vec::new();
    for ((node, mut place), old_address) in nodes.into_iter().zip(places).zip(old_addresses) {
        assert!(node.terminate().success());
        place.peer = old_address;
        let node = place.start();
        node.wait_until("the old address is on record", &["node", "list"], |list| {
            list["nodes"][running.len()]["peer_address"] == *place.peer
        });
        running.push(node);
    }
}

#[test]
fn no_new_store_is_created_on_an_empty_mount_point() {
    let directory = TempDir::new().unwrap();
    let state = directory.path().join("state");
    let point = directory.path().join("disk");
    let data_dir = point.join("data");
    let command = || {
        let mut command = server(&data_dir);
        command.env("XDG_STATE_HOME", &state);
        command
    };
    let tool = |name: &str, words: &[&str]| {
        std::process::Command::new(name).args(words).arg(&point).output().is_ok_and(|output| output.status.success())
    };
    fs::create_dir(&point).unwrap();
    if !tool("mount", &["-t", "tmpfs", "-o", "size=2g", "tmpfs"]) {
        return onggi_not_tested::not_tested!("mounting needs root");
    }
    let started = Node::try_run(command(), &data_dir).map(Node::terminate);
    assert!(tool("umount", &[]) && started.is_ok());

    let refused = command().output().unwrap();
    assert!(error_of(&refused).contains("no disk is mounted at"), "{}", error_of(&refused));
    assert_eq!(fs::read_dir(&point).unwrap().count(), 0);
    let mut on_purpose = command();
    on_purpose.arg("--replace-drive").arg(&data_dir);
    Node::run(on_purpose, &data_dir);
}
