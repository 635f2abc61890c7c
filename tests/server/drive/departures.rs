//! People leave a team while the group of one of its spaces has no majority.

use http::StatusCode;
use serde_json::json;
use tempfile::TempDir;

use super::client::Client;
use crate::node::Node;
use crate::partial_outage::{create_apart, four_nodes, wait_for_partial_outage};
use crate::until::{eventually, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_leave_a_team_while_its_space_is_unavailable_and_lose_their_shares_in_it() {
    let directory = TempDir::new().unwrap();
    let (places, mut nodes) = four_nodes(&directory, &[]);
    let (space, of_space) = create_apart(&nodes[&1], "space");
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
    wait_for_partial_outage(node, "guest").await;
    eventually("ed has left", async || node.admin(&["team", "remove", "sales", "ed"]).status.success()).await;
    eventually("cho has left", async || node.admin(&["team", "delete", "sales"]).status.success()).await;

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
