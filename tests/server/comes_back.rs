//! Tests a node that returns to its cluster: at another address, after it was removed, or as a copy.

use std::fs;
use std::path::Path;
use std::process::Command;

use http::Method;
use tempfile::TempDir;

use crate::http::s3;
use crate::membership::disks::wait;
use crate::node::Node;
use crate::place::{FEW_GROUPS, Place, three_nodes, wait_for_copies};
use crate::until::until;

/// Retries a request until it succeeds, because with one of three nodes down, a short pause of another node costs the
/// majority.
async fn wait_until_done(node: &Node, method: Method, path: &str) {
    until(&format!("{method} {path}"), async || s3(node, method.clone(), path, b"").await.status().is_success()).await;
}

/// The other nodes call the old address, and the node can record its new address only through them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_returns_at_another_address() {
    let directory = TempDir::new().unwrap();
    let mut places = ["first", "second", "third"].map(|name| Place::new(&directory, name).with_flags(&FEW_GROUPS));
    let first = places[0].start();
    let second = places[1].join(&first);
    let third = places[2].join(&first);
    wait_for_copies(&first, 3);
    assert!(s3(&first, Method::PUT, "/bucket", b"").await.status().is_success());

    assert!(third.terminate().success());
    places[2].change_address();
    let third = places[2].start();
    // There is a majority only if the first node reaches the third.
    second.kill();
    wait_until_done(&third, Method::PUT, "/bucket/by-the-third").await;

    // Both other nodes change their addresses at once, so no new address can be recorded before one of them is reached.
    assert!(third.terminate().success());
    places[1].change_address();
    places[2].change_address();
    let [_, second, third] = places;
    let second = std::thread::spawn(move || second.start());
    let third = third.start();
    let second = second.join().unwrap();
    wait_until_done(&third, Method::PUT, "/bucket/again").await;
    for node in [&first, &second] {
        wait_until_done(node, Method::GET, "/bucket/again").await;
    }
}

/// The node was down when it was removed, so its disk has no record of that.
#[test]
fn a_node_returns_after_it_was_removed() {
    let directory = TempDir::new().unwrap();
    let [first, second] = ["first", "second"].map(|name| Place::new(&directory, name));
    let member = first.start();
    assert!(second.join(&member).terminate().success());
    member.admin_ok(&["node", "remove", "2"]);
    let error = second.start_error();
    assert!(error.contains("disk 2 was removed from the cluster"), "{error}");
}

/// The node has lost log entries that it had acknowledged to the other nodes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_returns_from_an_old_copy_of_its_disk() {
    let directory = TempDir::new().unwrap();
    let (places, [first, _second, mut third]) = three_nodes(&directory);
    let data_dir = &places[2].data_dir;
    let old = directory.path().join("copy");
    // A leader that is elected in between probes every replica's log from scratch, and cannot notice the loss. In that
    // case, try again.
    for attempt in 0..10 {
        assert!(third.terminate().success());
        copy(data_dir, &old);
        third = places[2].start();
        for user in 0..20 {
            third.admin_ok(&["user", "create", &format!("user-{attempt}-{user}")]);
        }
        assert!(third.terminate().success());
        fs::remove_dir_all(data_dir).unwrap();
        fs::rename(&old, data_dir).unwrap();
        match places[2].try_start() {
            Ok(started) => third = started,
            Err(error) => {
                assert!(
                    error.contains("old copy of its data directory") && error.contains("join as a new disk"),
                    "{error}"
                );
                assert!(first.admin_json(&["user", "list"])["users"].as_array().unwrap().len() > 20);
                return;
            }
        }
    }
    panic!("a node that lost confirmed entries was accepted as a member");
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// The old copy forms a majority with a node that was down and never had the changes.
#[test]
fn a_node_returns_with_changes_that_the_others_have_lost() {
    let directory = TempDir::new().unwrap();
    let (places, [first, second, third]) = three_nodes(&directory);
    let old = directory.path().join("old");
    assert!(third.terminate().success());
    copy(&places[2].data_dir, &old);
    let third = places[2].start();
    assert!(second.terminate().success());
    for user in 0..20 {
        wait("a user is created", || first.admin(&["user", "create", &format!("user-{user}")]).status.success());
    }
    let term = |node: &Node| node.admin_json(&["status"])["groups"][0]["term"].as_u64().unwrap();
    let last_term = term(&first);
    third.kill();
    assert!(first.terminate().success());
    fs::remove_dir_all(&places[2].data_dir).unwrap();
    fs::rename(&old, &places[2].data_dir).unwrap();
    let start_others = || {
        std::thread::scope(|scope| {
            [&places[1], &places[2]].map(|place| scope.spawn(|| place.start())).map(|start| start.join().unwrap())
        })
    };
    // With an earlier term, the other nodes would follow the first node, and they would detect the loss instead of it.
    let mut others = start_others();
    while term(&others[0]) <= last_term + 1 {
        others.into_iter().for_each(|node| assert!(node.terminate().success()));
        others = start_others();
    }
    let said = "changes that its leader lacks";
    match places[0].try_start() {
        Ok(first) => wait("it is not ready", || first.admin_json(&["status"])["problems"].to_string().contains(said)),
        Err(error) => assert!(error.contains(said), "{error}"),
    }
}

#[test]
fn a_node_returns_as_a_clone_or_as_the_founder_of_another_cluster() {
    let directory = TempDir::new().unwrap();
    let (places, [first, _second, third]) = three_nodes(&directory);
    let clone = Place::new(&directory, "clone");
    assert!(third.terminate().success());
    copy(&places[2].data_dir, &clone.data_dir);
    let third = places[2].start();
    assert!(clone.try_start().err().expect("is refused").contains("is a copy"));
    third.kill();
    assert!(clone.start_error().contains("is a copy"), "also while the original restarts");

    let reinstalled = Place::new(&directory, "reinstalled");
    assert!(reinstalled.start().terminate().success());
    wait("the others have a leader", || first.admin(&["token", "create"]).status.success());
    let token = first.admin_json(&["token", "create"]);
    let error = reinstalled.join_error(&places[0].peer, token["token"].as_str().unwrap());
    assert!(error.contains("cannot join another cluster"), "{error}");
}
