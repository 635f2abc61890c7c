//! Tests a region whose disks are rolled back to an earlier state, with no writes afterwards.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{Tag, Tagging};
use tempfile::TempDir;

use super::buckets::put;
use super::mirror::{
    connect_regions, replicate_all, replicated_owner, user_with_key, versioned_bucket, wait_until_users_sent,
};
use super::{LOCAL, cluster};
use crate::drive::client::Client as DriveClient;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, free_address, onggi};
use crate::s3_client::{client_with, pattern};
use crate::until::{eventually, until};

/// A machine that keeps its address, and one snapshot of its disk.
struct Machine {
    name: &'static str,
    directory: TempDir,
    web: String,
}

impl Machine {
    fn new(name: &'static str) -> Self {
        Self { name, directory: TempDir::new().unwrap(), web: free_address() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn start(&self) -> Node {
        let mut command = onggi();
        command.arg("server").arg("--data-dir").arg(self.path("data")).args(["--cluster-name", self.name]).args(LOCAL);
        command.args(["--s3-listen", "127.0.0.1:0", "--web-listen", &self.web, "--peer-listen", "127.0.0.1:0"]);
        command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
        Node::run(command, &self.path("data"))
    }

    fn take_snapshot(&self, node: Node) -> Node {
        node.kill();
        let copied = Command::new("cp").arg("-a").arg(self.path("data")).arg(self.path("snapshot")).status();
        assert!(copied.unwrap().success());
        self.start()
    }

    fn roll_back(&self, node: Node) -> Node {
        node.kill();
        fs::remove_dir_all(self.path("data")).unwrap();
        fs::rename(self.path("snapshot"), self.path("data")).unwrap();
        self.start()
    }
}

/// Returns the keys of all versions and delete markers, sorted.
async fn keys(client: &Client) -> Vec<String> {
    let Ok(listed) = client.list_object_versions().bucket("photos").send().await else { return Vec::new() };
    let versions = listed.versions().iter().map(|version| version.key().unwrap().to_owned());
    let markers = listed.delete_markers().iter().map(|marker| format!("{} (marker)", marker.key().unwrap()));
    let mut keys: Vec<String> = versions.chain(markers).collect();
    keys.sort();
    keys
}

pub(super) async fn wait_until_in_sync(node: &Node) {
    let is_in_sync = |line: &str| line.contains("photos") && line.trim_end().ends_with("in sync");
    eventually("the bucket is in sync", async || node.admin_ok(&["region", "status"]).lines().any(is_in_sync)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_was_rolled_back_gets_what_it_lost_and_nothing_else() {
    let home = Machine::new("here");
    let other = Machine::new("there");
    let here = home.start();
    let there = other.start();
    connect_regions(&here, &there);
    let (access_key, secret) = user_with_key(&here, "ana");
    let leaked = here.admin_json(&["key", "create", "ana"]);
    let leaked = ["access_key", "secret_key"].map(|name| leaked[name].as_str().unwrap().to_owned());
    here.admin_ok(&["region", "accounts", "there", "send"]);
    there.admin_ok(&["region", "accounts", "home", "take"]);
    wait_until_users_sent(&here).await;
    let ana = |node: &Node| client_with(&node.s3, &access_key, &secret);
    let at_home = ana(&here);
    versioned_bucket(&at_home, "photos").await;
    put(&at_home, "before the rule", b"1").await;
    replicate_all(&at_home, "there", "photos").await;
    put(&at_home, "old", b"2").await;
    let unwanted = put(&at_home, "deleted there", b"3").await;
    wait_until_in_sync(&here).await;
    ana(&there).delete_object().bucket("photos").key("deleted there").version_id(unwanted).send().await.unwrap();

    let there = other.take_snapshot(there);
    put(&at_home, "small", b"4").await;
    put(&at_home, "large", &pattern(2 << 20, 5)).await;
    at_home.delete_object().bucket("photos").key("small").send().await.unwrap();
    let tags = Tagging::builder().tag_set(Tag::builder().key("a").value("b").build().unwrap()).build().unwrap();
    at_home.put_object_tagging().bucket("photos").key("old").tagging(tags.clone()).send().await.unwrap();
    at_home.put_bucket_tagging().bucket("photos").tagging(tags).send().await.unwrap();
    here.admin_ok(&["key", "delete", &leaked[0]]);
    DriveClient::for_user(&here, "ben").await.put("/plan.txt", "", b"6").await.ok();
    wait_until_in_sync(&here).await;
    wait_until_users_sent(&here).await;
    wait_for_file(&here, &there).await;

    let there = other.roll_back(there);
    let elsewhere = ana(&there);
    wait_until_in_sync(&here).await;
    assert_eq!(keys(&elsewhere).await, ["large", "old", "small", "small (marker)"]);
    let tags = elsewhere.get_object_tagging().bucket("photos").key("old").send().await.unwrap();
    assert_eq!(tags.tag_set().len(), 1);
    let has_settings = async || elsewhere.get_bucket_tagging().bucket("photos").send().await.is_ok();
    until("the bucket's settings are back", has_settings).await;
    let with_leaked_key = client_with(&there.s3, &leaked[0], &leaked[1]);
    until("the deleted key is refused", async || with_leaked_key.list_buckets().send().await.is_err()).await;
    wait_for_file(&here, &there).await;
}

async fn wait_for_file(here: &Node, there: &Node) {
    eventually("the drive is in sync", async || here.admin_json(&["region", "status"])["drives"]["in_step"] == 1).await;
    let drive = DriveClient::sign_in(there, "ben").await;
    assert_eq!(drive.paths("/").await, ["/plan.txt"]);
}

/// The other region sends nothing after the snapshot, so its own marks do not show the rollback.
#[tokio::test(flavor = "multi_thread")]
async fn a_region_gets_its_own_versions_back_from_one_that_was_restarted() {
    let home = Machine::new("here");
    let other = Machine::new("there");
    let here = home.start();
    let there = other.start();
    connect_regions(&here, &there);
    for node in [&here, &there] {
        versioned_bucket(&node.s3_client(), "photos").await;
    }
    replicate_all(&here.s3_client(), "there", "photos").await;
    replicate_all(&there.s3_client(), "home", "photos").await;
    let unwanted = put(&here.s3_client(), "deleted at home", b"1").await;
    put(&here.s3_client(), "old", b"2").await;
    wait_until_in_sync(&here).await;
    here.s3_client().delete_object().bucket("photos").key("deleted at home").version_id(unwanted).send().await.unwrap();

    let here = home.take_snapshot(here);
    put(&here.s3_client(), "new", b"3").await;
    wait_until_in_sync(&here).await;
    there.kill();
    let here = home.roll_back(here);
    assert!(!here.admin_ok(&["region", "status"]).contains("in sync"));
    let there = other.start();
    wait_until_in_sync(&there).await;
    assert_eq!(keys(&here.s3_client()).await, ["new", "old"]);
    wait_until_in_sync(&here).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_destination_is_filled_again_while_it_has_a_rule() {
    let here = cluster("here");
    let there = cluster("there");
    let (at_home, elsewhere) = replicated_owner(&here, &there).await;
    versioned_bucket(&at_home, "photos").await;
    replicate_all(&at_home, "there", "photos").await;
    let version = put(&at_home, "k", b"1").await;
    wait_until_in_sync(&here).await;
    elsewhere.delete_object().bucket("photos").key("k").version_id(version).send().await.unwrap();
    // While the region accepts no users, the rule cannot recreate the bucket, so the status can be read before the
    // repair ends.
    there.admin_ok(&["region", "accounts", "home", "none"]);
    elsewhere.delete_bucket().bucket("photos").send().await.unwrap();
    let status = || here.admin_ok(&["region", "status"]);
    eventually("the status names the cause", async || {
        status().contains("was deleted") || status().contains("has no bucket photos")
    })
    .await;
    there.admin_ok(&["region", "accounts", "home", "take"]);
    wait_until_in_sync(&here).await;
    assert_eq!(keys(&elsewhere).await, ["k"]);
}
