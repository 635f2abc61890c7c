//! A cluster in which the group of one owner can lose its majority, while the system group keeps its own.

use std::collections::BTreeMap;

use onggi_cluster::id::UserId;
use serde_json::Value;
use tempfile::TempDir;

use crate::node::Node;
use crate::place::{FEW_GROUPS, Place, wait_for_copies};
use crate::until::eventually;

/// Starts four nodes, by their numbers, and balances their groups.
pub fn four_nodes(directory: &TempDir, flags: &[&str]) -> (BTreeMap<u64, Place>, BTreeMap<u64, Node>) {
    let place = |number: u64| Place::new(directory, &number.to_string()).with_flags(&[&FEW_GROUPS, flags].concat());
    let places: BTreeMap<u64, Place> = (1..=4).map(|number| (number, place(number))).collect();
    let mut nodes = BTreeMap::from([(1, places[&1].start())]);
    for number in 2..=4 {
        nodes.insert(number, places[&number].join(&nodes[&1]));
    }
    wait_for_copies(&nodes[&1], 3);
    nodes[&1].admin_ok(&["cluster", "rebalance", "--wait"]);
    (places, nodes)
}

fn voters(group: &Value) -> Vec<u64> {
    group["voters"].as_array().unwrap().iter().map(|voter| voter.as_u64().unwrap()).collect()
}

/// Creates owners of this `kind`, `user` or `space`, until one is in a group with other voters than the system group.
/// Returns its name and its voters. Without the first two of them, the system group still has a majority.
pub fn create_apart(node: &Node, kind: &str) -> (String, Vec<u64>) {
    let of_system = voters(&node.admin_json(&["cluster", "status"])["groups"][0]);
    let groups = node.admin_json(&["group", "list"])["groups"].take();
    for number in 0..50 {
        let name = format!("{kind}-{number}");
        let created = node.admin_json(&[kind, "create", &name]);
        let owner = created.get("users").map_or(&created, |users| &users[0]);
        let key = format!("{:016x}", UserId(owner["id"].as_u64().unwrap()).owner_key().0);
        let group = groups.as_array().unwrap().iter().find(|group| group["last"].as_str().unwrap() >= key.as_str());
        let mut voters = voters(group.unwrap());
        voters.sort_by_key(|voter| of_system.contains(voter));
        if !of_system.contains(&voters[0]) {
            return (name, voters);
        }
    }
    panic!("all owners are on the nodes {of_system:?}: {groups}");
}

/// Waits until a group is known to be unavailable, and the system group commits. It enables `user` for that.
pub async fn wait_for_partial_outage(node: &Node, user: &str) {
    node.wait_until("only the system group is known to answer", &["cluster", "status"], |status| {
        status["outdated"] == false
            && status["groups"].as_array().unwrap().iter().any(|group| group["available"] == false)
    });
    // The system group may still be electing a leader. This write can be repeated, even if it commits and reports failure.
    eventually("the system group commits", async || node.admin(&["user", "enable", user]).status.success()).await;
}
