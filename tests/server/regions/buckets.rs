//! Tests the commands for replicated buckets, which compare both sides and retry versions whose replication has failed.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use aws_sdk_s3::Client;
use serde_json::Value;
use tempfile::TempDir;

use super::mirror::{connect_regions, replicate_all, versioned_bucket};
use super::{LOCAL, assert_refused, cluster};
use crate::node::{Node, error_of};
use crate::s3_client::pattern;
use crate::search;
use crate::secrets::list;
use crate::until::{eventually, until};

/// Returns the id of the version.
pub(super) async fn put(client: &Client, key: &str, body: &[u8]) -> String {
    let put = client.put_object().bucket("photos").key(key).body(body.to_vec().into());
    put.send().await.unwrap().version_id().unwrap().to_owned()
}

/// Compares the bucket with its only destination. Returns the result, and whether the command succeeded.
fn verify(node: &Node) -> (Value, bool) {
    let output = node.admin(&["region", "verify", "photos", "--json"]);
    let compared: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", error_of(&output)));
    (compared[0].clone(), output.status.success())
}

fn keys(compared: &Value, what: &str) -> Vec<String> {
    let versions = compared[what].as_array().unwrap();
    versions.iter().map(|version| version["key"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_compares_both_sides() {
    let here = cluster("here");
    let there = cluster("there");
    connect_regions(&here, &there);
    let home = here.s3_client();
    let elsewhere = there.s3_client();
    for client in [&home, &elsewhere] {
        versioned_bucket(client, "photos").await;
    }
    // Replicas keep opaque ETags, whatever the setting of their bucket is. Each command waits for the format level.
    here.admin_ok(&["bucket", "etag", "photos", "opaque"]);
    there.admin_ok(&["bucket", "etag", "photos", "md5"]);
    put(&home, "before the rule", b"1").await;
    assert_refused(&here, &["region", "verify", "photos"], "no replication rule of photos matches");
    replicate_all(&home, "there", "photos").await;
    put(&home, "on both sides", b"2").await;
    let own = put(&elsewhere, "written there", b"3").await;
    until("a copy arrives", async || {
        elsewhere.head_object().bucket("photos").key("on both sides").send().await.is_ok()
    })
    .await;

    let (compared, are_same) = verify(&here);
    assert!(!are_same);
    assert_eq!((&compared["to"], &compared["versions_seen"]), (&"there/photos".into(), &2.into()));
    let found = ["missing", "extra", "different"].map(|what| keys(&compared, what));
    assert_eq!(found, [vec!["before the rule".to_owned()], vec!["written there".to_owned()], vec![]]);
    let output = here.admin(&["region", "verify", "photos", "--region", "there"]);
    let shown = String::from_utf8(output.stdout).unwrap();
    assert!(shown.contains("2 versions compared, 1 missing there, 1 only there, 0 different"), "{shown}");
    assert_refused(
        &here,
        &["region", "verify", "photos", "--region", "nowhere"],
        "no replication rule of photos matches",
    );

    here.admin_ok(&["region", "resync", "photos"]);
    elsewhere.delete_object().bucket("photos").key("written there").version_id(own).send().await.unwrap();
    until("both buckets are the same", async || verify(&here).1).await;
    let resent = elsewhere.head_object().bucket("photos").key("before the rule").send().await.unwrap();
    assert!(resent.e_tag().unwrap().ends_with("-1\""), "{resent:?}");
}

/// Returns the files of a node that contain these bytes, each with the offset.
fn find_bytes(needle: &[u8], data_dir: &Path) -> Vec<(PathBuf, u64)> {
    let mut files = Vec::new();
    list(data_dir, &mut files);
    let place = |path: PathBuf| {
        // A running node may remove files meanwhile.
        let bytes = fs::read(&path).ok()?;
        let at = search::find_bytes(&bytes, needle)?;
        Some((path, at as u64))
    };
    files.into_iter().filter_map(place).collect()
}

/// Inverts one byte at each place. A second call restores it.
fn invert(places: &[(PathBuf, u64)]) {
    for (path, at) in places {
        let file = File::options().read(true).write(true).open(path).unwrap();
        let mut byte = [0];
        file.read_exact_at(&mut byte, *at).unwrap();
        file.write_all_at(&[!byte[0]], *at).unwrap();
    }
}

/// The only copy of a version is damaged, and later restored.
#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_resent_on_request() {
    let directory = TempDir::new().unwrap();
    let here = Node::start_in(directory.path(), &[&["--cluster-name", "here"], &LOCAL[..]].concat());
    let there = cluster("there");
    connect_regions(&here, &there);
    let home = here.s3_client();
    let elsewhere = there.s3_client();
    for client in [&home, &elsewhere] {
        versioned_bucket(client, "photos").await;
    }
    replicate_all(&home, "there", "photos").await;
    here.admin_ok(&["region", "pause", "there"]);
    // The body is too large to be stored inline.
    let body = pattern(100_000, 11);
    put(&home, "k", &body).await;
    let places = find_bytes(&body[50_000..50_032], directory.path());
    assert!(!places.is_empty());
    invert(&places);
    here.admin_ok(&["region", "resume", "there"]);

    let outbox = || here.admin_json(&["region", "status"])["outboxes"][0].clone();
    let status = async || {
        let head = home.head_object().bucket("photos").key("k").send().await.unwrap();
        head.replication_status().map(|status| status.as_str().to_owned())
    };
    eventually("the version is given up", async || outbox()["dead_letters"] == 1).await;
    assert_eq!(status().await.as_deref(), Some("FAILED"));
    assert_eq!((&outbox()["letters"][0]["key"], &outbox()["versions_behind"]), (&"k".into(), &0.into()));
    assert!(here.admin_ok(&["region", "status"]).contains("run `onggi admin region replay photos` to retry"));

    invert(&places);
    assert_refused(&here, &["region", "replay", "photos", "--region", "nowhere"], "no rule replicates the bucket");
    assert!(here.admin_ok(&["region", "replay", "photos"]).contains("(destinations: 1)"));
    until("the version has arrived", async || status().await.as_deref() == Some("COMPLETED")).await;
    assert_eq!(outbox()["dead_letters"], 0);
    let copy = elsewhere.get_object().bucket("photos").key("k").send().await.unwrap();
    assert!(copy.body.collect().await.unwrap().into_bytes() == body);
}
