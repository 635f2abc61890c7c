//! Tests the failover of an application: its key and password are valid in the other region, and one rule replicates
//! its bucket.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::PathBuf;

use ::http::StatusCode;
use aws_sdk_s3::Client;
use aws_sdk_s3::types::{
    AbortIncompleteMultipartUpload, BucketLifecycleConfiguration, BucketVersioningStatus, CorsConfiguration, CorsRule,
    DeleteMarkerReplication, DeleteMarkerReplicationStatus, Destination, ExpirationStatus, LifecycleRule,
    LifecycleRuleFilter, ReplicationConfiguration, ReplicationRule, ReplicationRuleFilter, ReplicationRuleStatus, Tag,
    Tagging, VersioningConfiguration,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{LOCAL, cluster, regions, token};
use crate::accounts::web::{PASSWORD, create_user, sign_in};
use crate::drive::client::Client as DriveClient;
use crate::http;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, server};
use crate::s3_client::client_with;
use crate::secrets::{find_secret, list};
use crate::until::{eventually, until};

/// Connects two regions. The region `there` calls its peer "home", and the region `here` calls its peer "there".
pub(super) fn connect_regions(here: &Node, there: &Node) {
    there.admin_ok(&["region", "add", "home", &here.web, "--token", &token(here), "--as", "there"]);
}

/// Creates a user, and returns an access key with its secret.
pub(super) fn user_with_key(node: &Node, name: &str) -> (String, String) {
    create_user(node, name);
    let key = node.admin_json(&["key", "create", name]);
    let text = |name: &str| key[name].as_str().unwrap().to_owned();
    (text("access_key"), text("secret_key"))
}

/// Connects the regions, and returns a client for each of them with the key of ana, whose home region is `here`.
pub(super) async fn replicated_owner(here: &Node, there: &Node) -> (Client, Client) {
    connect_regions(here, there);
    let (access_key, secret) = user_with_key(here, "ana");
    there.admin_ok(&["region", "accounts", "home", "take"]);
    here.admin_ok(&["region", "accounts", "there", "send"]);
    wait_until_users_sent(here).await;
    (client_with(&here.s3, &access_key, &secret), client_with(&there.s3, &access_key, &secret))
}

/// Returns the account number of a user, as policies write it.
fn account_number(node: &Node, name: &str) -> String {
    let users = node.admin_json(&["user", "list"]);
    let user = users["users"].as_array().unwrap().iter().find(|user| user["name"] == name).unwrap();
    format!("{:012}", user["id"].as_u64().unwrap())
}

fn accounts(node: &Node) -> Value {
    regions(node)[0]["accounts"].clone()
}

pub(super) async fn wait_until_users_sent(node: &Node) {
    eventually("the region knows all users", async || {
        let accounts = accounts(node);
        accounts["in_step"] == true && accounts["problem"] == Value::Null
    })
    .await;
}

/// Replicates all new versions to the bucket of the same name in `region`.
pub(super) async fn replicate_all(client: &Client, region: &str, bucket: &str) {
    replicate_by_rules(client, region, bucket, &[("all", "")]).await;
}

/// Sets replication rules, each given as a name and a prefix. If two rules match, the later one applies.
pub(super) async fn replicate_by_rules(client: &Client, region: &str, bucket: &str, rules: &[(&str, &str)]) {
    let rule = |(priority, (name, prefix)): (i32, &(&str, &str))| {
        let markers = DeleteMarkerReplication::builder().status(DeleteMarkerReplicationStatus::Enabled).build();
        let destination = Destination::builder().bucket(format!("arn:aws:s3:{region}::{bucket}")).build().unwrap();
        let rule = ReplicationRule::builder()
            .id(*name)
            .priority(priority)
            .status(ReplicationRuleStatus::Enabled)
            .filter(ReplicationRuleFilter::builder().prefix(*prefix).build())
            .delete_marker_replication(markers)
            .destination(destination);
        rule.build().unwrap()
    };
    let rules = (1..).zip(rules).map(rule).collect();
    let rules = ReplicationConfiguration::builder().role("arn:aws:iam::0:role/r").set_rules(Some(rules));
    let put = client.put_bucket_replication().bucket(bucket);
    put.replication_configuration(rules.build().unwrap()).send().await.unwrap();
}

pub(super) async fn versioned_bucket(client: &Client, bucket: &str) {
    client.create_bucket().bucket(bucket).send().await.unwrap();
    let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
    client.put_bucket_versioning().bucket(bucket).versioning_configuration(enabled).send().await.unwrap();
}

async fn tag(client: &Client, bucket: &str, value: &str) {
    let tag = Tag::builder().key("stage").value(value).build().unwrap();
    let tagging = Tagging::builder().tag_set(tag).build().unwrap();
    client.put_bucket_tagging().bucket(bucket).tagging(tagging).send().await.unwrap();
}

async fn tag_of(client: &Client, bucket: &str) -> Option<String> {
    let tagging = client.get_bucket_tagging().bucket(bucket).send().await.ok()?;
    tagging.tag_set().first().map(|tag| tag.value().to_owned())
}

/// Sets a policy that lets `outsider` read every object, and lets everybody read the objects whose keys begin with
/// `new`.
async fn allow_reads(client: &Client, bucket: &str, outsider: &str) {
    let reads = |who: Value, keys: &str| {
        let resource = format!("arn:aws:s3:::{bucket}/{keys}");
        json!({"Effect": "Allow", "Principal": who, "Action": "s3:GetObject", "Resource": resource})
    };
    let statements = [reads(json!({"AWS": outsider}), "*"), reads(json!("*"), "new*")];
    let policy = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
    client.put_bucket_policy().bucket(bucket).policy(policy).send().await.unwrap();
}

/// Sets a lifecycle rule that aborts unfinished uploads after a week.
async fn abort_uploads(client: &Client, bucket: &str) {
    let after = AbortIncompleteMultipartUpload::builder().days_after_initiation(7).build();
    let rule = LifecycleRule::builder().id("uploads").status(ExpirationStatus::Enabled);
    let rule = rule.filter(LifecycleRuleFilter::builder().prefix("").build()).abort_incomplete_multipart_upload(after);
    let rules = BucketLifecycleConfiguration::builder().rules(rule.build().unwrap()).build().unwrap();
    let put = client.put_bucket_lifecycle_configuration().bucket(bucket);
    put.lifecycle_configuration(rules).send().await.unwrap();
}

/// A node that logs everything into a file.
struct LoggedNode {
    node: Node,
    directory: TempDir,
}

impl LoggedNode {
    fn start(name: &str) -> Self {
        Self::start_in(TempDir::new().unwrap(), name)
    }

    fn start_in(directory: TempDir, name: &str) -> Self {
        let data_dir = directory.path().join("data");
        let mut command = server(&data_dir);
        command.args(["--cluster-name", name, "--log", "trace,openraft=error"]).args(LOCAL);
        command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
        let log = File::options().create(true).append(true).open(directory.path().join("log")).unwrap();
        command.stderr(log);
        Self { node: Node::run(command, &data_dir), directory }
    }

    /// Kills the node and returns its directory.
    fn crash(self) -> TempDir {
        self.node.kill();
        self.directory
    }

    /// Stops the node, and checks that none of the secrets is in its log or data directory.
    fn stop_and_assert_no_secrets(self, secrets: &[&[u8]]) {
        assert!(self.node.terminate().success());
        let mut files: Vec<PathBuf> = Vec::new();
        list(self.directory.path(), &mut files);
        assert!(files.len() > 5, "{files:?}");
        for path in files {
            assert_eq!(find_secret(&fs::read(&path).unwrap(), secrets), None, "a secret in {}", path.display());
        }
    }
}

async fn put(client: &Client, key: &str, body: &str) {
    let body = body.as_bytes().to_vec().into();
    client.put_object().bucket("photos").key(key).body(body).send().await.unwrap();
}

/// Returns the key and id of each version, and whether it is the latest.
async fn versions(client: &Client) -> Vec<(String, String, bool)> {
    let listed = client.list_object_versions().bucket("photos").send().await.unwrap();
    let text = |text: Option<&str>| text.unwrap().to_owned();
    let versions = listed.versions().iter();
    versions.map(|it| (text(it.key()), text(it.version_id()), it.is_latest().unwrap())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_that_needs_a_second_factor_opens_no_other_region() {
    let here = LoggedNode::start("here");
    let there = LoggedNode::start("there");
    connect_regions(&here.node, &there.node);
    create_user(&here.node, "ana");
    there.node.admin_ok(&["region", "accounts", "home", "take"]);
    here.node.admin_ok(&["region", "accounts", "there", "send"]);
    wait_until_users_sent(&here.node).await;
    assert_eq!(sign_in(&there.node, "ana", PASSWORD).await.status, StatusCode::OK);
    for (command, status) in [("require", StatusCode::BAD_REQUEST), ("waive", StatusCode::OK)] {
        here.node.admin_ok(&["user", "second-factor", command, "ana"]);
        wait_until_users_sent(&here.node).await;
        assert_eq!(sign_in(&there.node, "ana", PASSWORD).await.status, status, "{command}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_application_fails_over_and_back_with_its_credentials() {
    let here = LoggedNode::start("here");
    let there = LoggedNode::start("there");
    connect_regions(&here.node, &there.node);
    // Make sure that the same user has a different number in each region.
    create_user(&there.node, "somebody");
    let (access_key, secret) = user_with_key(&here.node, "ana");
    let (outsiders_key, outsiders_secret) = user_with_key(&here.node, "ben");
    here.node.admin_ok(&["region", "accounts", "there", "send"]);
    eventually("the other region did not accept the users", async || {
        accounts(&here.node)["problem"]
            .as_str()
            .is_some_and(|problem| problem.contains("does not accept users of the region"))
    })
    .await;
    assert_eq!(sign_in(&there.node, "ana", PASSWORD).await.status, StatusCode::BAD_REQUEST);
    there.node.admin_ok(&["region", "accounts", "home", "take"]);
    wait_until_users_sent(&here.node).await;
    assert_eq!(sign_in(&there.node, "ana", PASSWORD).await.status, StatusCode::OK);

    let at_home = client_with(&here.node.s3, &access_key, &secret);
    let elsewhere = client_with(&there.node.s3, &access_key, &secret);
    versioned_bucket(&at_home, "photos").await;
    tag(&at_home, "photos", "one").await;
    let cors = CorsRule::builder().allowed_methods("GET").allowed_origins("https://app.example").build().unwrap();
    let cors = CorsConfiguration::builder().cors_rules(cors).build().unwrap();
    at_home.put_bucket_cors().bucket("photos").cors_configuration(cors).send().await.unwrap();
    allow_reads(&at_home, "photos", &account_number(&here.node, "ben")).await;
    abort_uploads(&at_home, "photos").await;
    put(&at_home, "k", "body").await;
    replicate_all(&at_home, "there", "photos").await;
    put(&at_home, "new", "later").await;
    until("the object is there, too", async || elsewhere.get_object().bucket("photos").key("new").send().await.is_ok())
        .await;
    assert_eq!(tag_of(&elsewhere, "photos").await.as_deref(), Some("one"));
    let cors = elsewhere.get_bucket_cors().bucket("photos").send().await.unwrap();
    assert_eq!(cors.cors_rules()[0].allowed_origins(), ["https://app.example"]);

    tag(&at_home, "photos", "two").await;
    until("the tags follow", async || tag_of(&elsewhere, "photos").await.as_deref() == Some("two")).await;
    // Tags changed only in the other region are not overwritten.
    tag(&elsewhere, "photos", "fail-over").await;
    put(&at_home, "newer", "later").await;
    until("the next object is there, too", async || {
        elsewhere.get_object().bucket("photos").key("newer").send().await.is_ok()
    })
    .await;
    assert_eq!(tag_of(&elsewhere, "photos").await.as_deref(), Some("fail-over"));

    // The home region fails, and its last write may or may not have been replicated.
    replicate_all(&elsewhere, "home", "photos").await;
    put(&at_home, "new", "the last at home").await;
    let directory = here.crash();
    put(&elsewhere, "new", "meanwhile").await;
    put(&elsewhere, "only there", "meanwhile").await;
    let outsider = client_with(&there.node.s3, &outsiders_key, &outsiders_secret);
    assert!(outsider.get_object().bucket("photos").key("only there").send().await.is_ok());
    for (key, status) in [("new", StatusCode::OK), ("only%20there", StatusCode::FORBIDDEN)] {
        let read = http::get(&there.node, &format!("{}/photos/{key}", there.node.s3)).await.unwrap();
        assert_eq!(read.status(), status, "{key}");
    }
    let rules = elsewhere.get_bucket_lifecycle_configuration().bucket("photos").send().await.unwrap();
    assert_eq!(rules.rules()[0].id(), Some("uploads"));
    let here = LoggedNode::start_in(directory, "here");
    // The node has other ports after the restart.
    connect_regions(&here.node, &there.node);
    here.node.admin_ok(&["region", "resync", "photos"]);
    let at_home = client_with(&here.node.s3, &access_key, &secret);
    until("both have all versions in the same order", async || {
        let at_home = versions(&at_home).await;
        at_home.len() == 6 && at_home == versions(&elsewhere).await
    })
    .await;
    for client in [&at_home, &elsewhere] {
        let latest = client.get_object().bucket("photos").key("new").send().await.unwrap();
        assert_eq!(latest.body.collect().await.unwrap().into_bytes(), "meanwhile");
    }

    here.stop_and_assert_no_secrets(&[secret.as_bytes(), PASSWORD.as_bytes()]);
    there.stop_and_assert_no_secrets(&[secret.as_bytes(), PASSWORD.as_bytes()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn disabling_and_deleting_users_is_mirrored_and_no_local_user_is_taken_over() {
    let here = cluster("here");
    let there = cluster("there");
    connect_regions(&here, &there);
    let (access_key, secret) = user_with_key(&here, "ana");
    let (bobs_key, bobs_secret) = user_with_key(&there, "bob");
    user_with_key(&here, "bob");
    user_with_key(&here, "carl");
    here.admin_ok(&["region", "accounts", "there", "both"]);
    there.admin_ok(&["region", "accounts", "home", "both"]);
    wait_until_users_sent(&here).await;
    let names = |node: &Node| -> Vec<String> {
        let users = node.admin_json(&["user", "list"]);
        let names = users["users"].as_array().unwrap().iter().map(|user| user["name"].as_str().unwrap().to_owned());
        names.collect::<BTreeSet<_>>().into_iter().collect()
    };
    assert_eq!(names(&there), ["ana", "bob", "carl", "root"]);
    assert_eq!(names(&here), ["ana", "bob", "carl", "root"], "mirrored users are not sent back");
    let listed = here.admin_ok(&["region", "list"]);
    assert!(listed.contains("both") && listed.contains("bob: the name belongs to another user"), "{listed}");

    let elsewhere = client_with(&there.s3, &access_key, &secret);
    assert!(elsewhere.list_buckets().send().await.is_ok());
    assert!(
        client_with(&there.s3, &bobs_key, &bobs_secret).list_buckets().send().await.is_ok(),
        "the other region's own bob is unchanged"
    );
    here.admin_ok(&["user", "disable", "ana"]);
    until("ana's key is refused", async || elsewhere.list_buckets().send().await.is_err()).await;
    here.admin_ok(&["user", "enable", "ana"]);
    until("ana's key is accepted", async || elsewhere.list_buckets().send().await.is_ok()).await;
    here.admin_ok(&["key", "delete", &access_key]);
    until("the deleted key is refused", async || elsewhere.list_buckets().send().await.is_err()).await;
    here.admin_ok(&["user", "delete", "carl"]);
    until("carl is gone", async || names(&there) == ["ana", "bob", "root"]).await;

    // In the other region, the bucket's name belongs to another user.
    let (access_key, secret) = user_with_key(&here, "dora");
    versioned_bucket(&client_with(&there.s3, &bobs_key, &bobs_secret), "taken").await;
    let at_home = client_with(&here.s3, &access_key, &secret);
    versioned_bucket(&at_home, "taken").await;
    replicate_all(&at_home, "there", "taken").await;
    at_home.put_object().bucket("taken").key("k").body(b"body".to_vec().into()).send().await.unwrap();
    eventually("the reason is shown", async || {
        here.admin_ok(&["region", "status"]).contains("the bucket name taken belongs to another user")
    })
    .await;

    here.admin_ok(&["region", "accounts", "there", "none"]);
    assert_eq!(accounts(&here)["way"], "none");
    let refused = here.admin(&["region", "accounts", "nowhere", "send"]);
    assert!(!refused.status.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drive_that_has_never_changed_is_in_sync() {
    let here = cluster("here");
    let there = cluster("there");
    assert!(DriveClient::for_user(&here, "ben").await.paths("/").await.is_empty());
    replicated_owner(&here, &there).await;
    eventually("the drive is in sync", async || here.admin_ok(&["region", "status"]).contains("drives: 1 in sync"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_names_a_clash_of_users_until_it_is_resolved() {
    let here = cluster("here");
    let there = cluster("there");
    create_user(&there, "ben");
    DriveClient::for_user(&here, "ben").await.put("/plan.txt", "", b"1").await.ok();
    replicated_owner(&here, &there).await;
    let status = || here.admin_ok(&["region", "status"]);
    let clash = "the user is not replicated: the name belongs to another user";
    eventually("the drive shows the clash", async || status().contains(clash)).await;
    assert!(status().contains("Delete that user, space or key in there"));
    there.admin_ok(&["user", "delete", "ben"]);
    eventually("the drive is in sync", async || status().contains("drives: 1 in sync")).await;
}
