//! People leave a team while the group of one of its spaces has no majority.

use std::collections::BTreeMap;

use http::StatusCode;
use onggi_cluster::id::UserId;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::client::Client;
use crate::node::Node;
use crate::place::{Place, wait_for_copies};
use crate::until::until;

fn voters(group: &Value) -> Vec<u64> {
    group["voters"].as_array().unwrap().iter().map(|voter| voter.as_u64().unwrap()).collect()
}

/// Creates spaces until one is in a group whose voters differ from `avoided`. Returns its name and its voters.
fn create_space_apart(node: &Node, avoided: &[u64]) -> (String, Vec<u64>) {
    let groups = node.admin_json(&["group", "list"])["groups"].take();
    for number in 0..50 {
        let name = format!("space-{number}");
        let created = node.admin_json(&["space", "create", &name]);
        let key = format!("{:016x}", UserId(created["id"].as_u64().unwrap()).owner_key().0);
        let group = groups.as_array().unwrap().iter().find(|group| group["last"].as_str().unwrap() >= key.as_str());
        let voters = voters(group.unwrap());
        if voters.iter().any(|voter| !avoided.contains(voter)) {
            return (name, voters);
        }
    }
    panic!("all spaces are on the nodes {avoided:?}: {groups}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_leave_a_team_while_its_space_is_unavailable_and_lose_their_shares_in_it() {
    let directory = TempDir::new().unwrap();
    let place = |number: u64| Place::new(&directory, &number.to_string()).with_flags(&["--set", "cluster.groups=4"]);
    let places: BTreeMap<u64, Place> = (1..=4).map(|number| (number, place(number))).collect();
    let mut nodes = BTreeMap::from([(1, places[&1].start())]);
    for number in 2..=4 {
        nodes.insert(number, places[&number].join(&nodes[&1]));
    }
    wait_for_copies(&nodes[&1], 3);
    nodes[&1].admin_ok(&["cluster", "rebalance", "--wait"]);
    let of_system = voters(&nodes[&1].admin_json(&["cluster", "status"])["groups"][0]);
    let (space, mut of_space) = create_space_apart(&nodes[&1], &of_system);
    // The system group loses only one of these two voters.
    of_space.sort_by_key(|voter| of_system.contains(voter));
    let doomed = [of_space[0], of_space[1]].map(|number| nodes.remove(&number).unwrap());
    let node = &nodes[&of_space[2]];

    let mia = Client::for_user(node, "mia").await;
    let ed = Client::for_user(node, "ed").await;
    node.admin_ok(&["team", "create", "sales"]);
    node.admin_ok(&["space", "add", &space, "mia", "--role", "manager"]);
    node.admin_ok(&["space", "add", &space, "sales", "--team"]);
    let whole = mia.call("/shared/list", json!({})).await.ok()["folders"][0]["root"].take();
    let in_space = |route: &str| format!("{route}?root={}", whole.as_str().unwrap());
    mia.call(&in_space("/files/create_folder"), json!({ "path": "/plans" })).await.ok();
    node.admin_ok(&["user", "create", "cho"]);
    node.admin_ok(&["user", "create", "guest"]);
    for user in ["ed", "cho", "guest"] {
        mia.call(&in_space("/members/set"), json!({ "path": "/plans", "user": user })).await.ok();
    }
    let inside = ed.call("/shared/list", json!({})).await.ok()["folders"][0]["root"].take();
    let list_inside = format!("/files/list?root={}", inside.as_str().unwrap());
    node.admin_ok(&["team", "add", "sales", "ed"]);
    node.admin_ok(&["team", "add", "sales", "cho"]);
    ed.call(&list_inside, json!({})).await.ok();

    doomed.into_iter().for_each(Node::kill);
    node.wait_until("only the system group is known to answer", &["cluster", "status"], |status| {
        status["outdated"] == false
            && status["groups"].as_array().unwrap().iter().any(|group| group["available"] == false)
    });
    // The system group may still be electing a leader. This write can be repeated, even if it commits and reports failure.
    until("the system group commits", async || node.admin(&["user", "enable", "guest"]).status.success()).await;
    until("ed has left", async || node.admin(&["team", "remove", "sales", "ed"]).status.success()).await;
    until("cho has left", async || node.admin(&["team", "delete", "sales"]).status.success()).await;

    let _back = places[&of_space[0]].start();
    until("ed is refused", async || {
        let status = ed.call(&list_inside, json!({})).await.status;
        assert_ne!(status, StatusCode::OK);
        status == StatusCode::NOT_FOUND
    })
    .await;
    until("only the guest has a share", async || {
        let answer = mia.call(&in_space("/members/list"), json!({ "path": "/plans" })).await;
        let members = answer.json()["members"].take();
        members.as_array().is_some_and(|members| members.len() == 1 && members[0]["user"] == "guest")
    })
    .await;
}
