//! Tests that replication to a region can be paused or rate-limited, and that metrics show the backlog.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::buckets::put;
use super::cluster;
use super::mirror::{connect_regions, replicate_by_rules, versioned_bucket, wait_until_users_sent};
use crate::drive::client::Client;
use crate::http::get;
use crate::node::Node;
use crate::s3_client::pattern;
use crate::until::{eventually, until};

#[tokio::test(flavor = "multi_thread")]
async fn metrics_and_status_say_how_far_each_rule_is_behind() {
    let here = cluster("here");
    let there = cluster("there");
    connect_regions(&here, &there);
    let home = here.s3_client();
    versioned_bucket(&home, "photos").await;
    versioned_bucket(&there.s3_client(), "photos").await;
    replicate_by_rules(&home, "there", "photos", &[("all", ""), ("logs", "logs/")]).await;
    here.admin_ok(&["region", "pause", "there"]);
    for key in ["a", "b", "c", "logs/d"] {
        put(&home, key, &[7; 100]).await;
    }
    let status = || here.admin_json(&["region", "status"])["outboxes"].clone();
    let metrics = async |rule: &Value| {
        let bucket = &rule["bucket_number"];
        let number = &rule["rule_number"];
        let labels = format!("{{bucket={bucket},rule=\"{number}\",region=\"there\"}} ");
        let answer = get(&here, &format!("{}/metrics", here.web)).await.unwrap();
        let text = String::from_utf8_lossy(answer.body()).into_owned();
        ["versions_behind", "bytes_behind", "lag_seconds", "refused"].map(|name| {
            let value = text.lines().find_map(|line| line.strip_prefix(&format!("onggi_replication_{name}{labels}")));
            value.map(|value| value.parse::<u64>().unwrap())
        })
    };
    for (index, name, expected) in [(0, "all", 3), (1, "logs", 1)] {
        eventually("the lag is seen, and grows", async || {
            let rule = &status()[index];
            let behind = [&rule["versions_behind"], &rule["bytes_behind"]].map(Value::as_u64);
            assert_eq!((&rule["rule"], behind), (&name.into(), [Some(expected), Some(expected * 100)]));
            let [versions, bytes, seconds, refused] = metrics(rule).await;
            let is_late = [seconds, rule["lag_seconds"].as_u64()].iter().all(|seconds| *seconds >= Some(2));
            [versions, bytes] == behind && refused == Some(1) && is_late
        })
        .await;
    }
    here.admin_ok(&["region", "resume", "there"]);
    for index in 0..2 {
        eventually("nothing is behind", async || metrics(&status()[index]).await == [Some(0); 4]).await;
    }
}

/// Returns a client in each region for the drive of a user whose home region is `here`. The drive has one file.
async fn drive_in_both<'a>(here: &'a Node, there: &'a Node) -> (Client<'a>, Client<'a>) {
    connect_regions(here, there);
    let ana = Client::for_user(here, "ana").await;
    ana.put("/first", "", b"1").await.ok();
    here.admin_ok(&["region", "accounts", "there", "send"]);
    there.admin_ok(&["region", "accounts", "home", "take"]);
    wait_until_users_sent(here).await;
    let elsewhere = Client::sign_in(there, "ana").await;
    until("the drive is there", async || elsewhere.paths("/").await == ["/first"]).await;
    (ana, elsewhere)
}

/// The home region fetches the files, and the limit is set in the other region.
#[tokio::test(flavor = "multi_thread")]
async fn files_that_a_region_fetches_keep_to_its_limit() {
    let here = cluster("here");
    let there = cluster("there");
    let (ana, elsewhere) = drive_in_both(&here, &there).await;

    there.admin_ok(&["region", "limit", "home", "2MiB"]);
    let begun = Instant::now();
    let film = pattern(10 << 20, 3);
    elsewhere.put("/film", "", &film).await.ok();
    // Without this change, the home region would poll for changes only after ten seconds, which would look like a
    // limit.
    ana.put("/second", "", b"2").await.ok();
    until("the film is at home", async || ana.paths("/").await == ["/film", "/first", "/second"]).await;
    assert!(begun.elapsed() > Duration::from_millis(4_500), "{:?}", begun.elapsed());
    assert!(ana.get("/film").await.body == film);
}

/// Replication is paused in the other region only, and the home region must stop too.
#[tokio::test(flavor = "multi_thread")]
async fn drive_replication_stops_whichever_side_pauses() {
    let here = cluster("here");
    let there = cluster("there");
    let (ana, elsewhere) = drive_in_both(&here, &there).await;

    there.admin_ok(&["region", "pause", "home"]);
    elsewhere.put("/theirs", "", b"2").await.ok();
    ana.put("/ours", "", b"3").await.ok();
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!((ana.paths("/").await.len(), elsewhere.paths("/").await.len()), (2, 2));
    there.admin_ok(&["region", "resume", "home"]);
    let all = ["/first", "/ours", "/theirs"];
    until("both drives are the same", async || ana.paths("/").await == all && elsewhere.paths("/").await == all).await;
}
