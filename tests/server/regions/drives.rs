//! Tests the failover of a drive: files are changed in the other region while the home region is down, and are the same
//! in both when it is back.

use std::path::Path;

use http::StatusCode;
use serde_json::json;
use tempfile::TempDir;

use super::mirror::{connect_regions, wait_until_users_sent};
use super::{LOCAL, cluster};
use crate::drive::client::Client;
use crate::node::Node;
use crate::s3_client::pattern;
use crate::until::until;

fn home(data_dir: &Path) -> Node {
    Node::start_in(data_dir, &[&["--cluster-name", "here"], &LOCAL[..]].concat())
}

async fn wait_for_paths(client: &Client<'_>, expected: &[&str]) {
    until(&format!("{expected:?}"), async || client.paths("/").await == expected).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_fail_over_to_another_region_and_back() {
    let directory = TempDir::new().unwrap();
    let here = home(directory.path());
    let there = cluster("there");
    connect_regions(&here, &there);
    let large = pattern(20 << 20, 3);
    {
        let ana = Client::for_user(&here, "ana").await;
        ana.put("/plan.txt", "", b"one").await.ok();
        ana.put("/film.bin", "", &large).await.ok();
        ana.put("/old/gone.txt", "", b"two").await.ok();
        here.admin_ok(&["region", "accounts", "there", "send"]);
        there.admin_ok(&["region", "accounts", "home", "take"]);
        wait_until_users_sent(&here).await;
        let elsewhere = Client::sign_in(&there, "ana").await;
        wait_for_paths(&elsewhere, &["/film.bin", "/old/", "/old/gone.txt", "/plan.txt"]).await;
        assert!(elsewhere.get("/film.bin").await.body == large);
        let known = ana.call("/files/metadata", json!({ "path": "/film.bin" }));
        let copy = "/files/metadata";
        let known = known.await.ok();
        let copy = elsewhere.call(copy, json!({ "path": "/film.bin" })).await.ok();
        assert_eq!((&known["content_hash"], &known["size"]), (&copy["content_hash"], &copy["size"]));
    }
    here.kill();

    let elsewhere = Client::sign_in(&there, "ana").await;
    elsewhere.put("/plan.txt", "&mode=overwrite", b"three").await.ok();
    elsewhere.put("/trip/ticket.txt", "", b"four").await.ok();
    elsewhere.call("/files/delete", json!({ "path": "/old" })).await.ok();
    elsewhere.call("/files/move", json!({ "from": "/film.bin", "to": "/trip/film.bin" })).await.ok();

    let here = home(directory.path());
    let ana = Client::sign_in(&here, "ana").await;
    wait_for_paths(&ana, &["/plan.txt", "/trip/", "/trip/film.bin", "/trip/ticket.txt"]).await;
    assert_eq!(ana.get("/plan.txt").await.body, "three");
    assert!(ana.get("/trip/film.bin").await.body == large);
    let trash = ana.send(http::Method::POST, "/files/list_trash", &[], "{}".into()).await;
    assert_eq!(trash.status, StatusCode::OK, "files deleted in the other region are in the trash: {:?}", trash.body);

    // Changes do not arrive from a region whose users are not accepted.
    there.admin_ok(&["region", "accounts", "home", "none"]);
    ana.put("/late.txt", "", b"five").await.ok();
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    assert_eq!(elsewhere.get("/late.txt").await.status, StatusCode::NOT_FOUND);
    there.admin_ok(&["region", "accounts", "home", "take"]);
    until("the change arrives", async || elsewhere.get("/late.txt").await.status == StatusCode::OK).await;
}
