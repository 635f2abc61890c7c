//! Spread buckets: everything that concerns a user as a whole works while the user's buckets are in two groups.

use std::path::Path;

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::types::{
    BucketVersioningStatus, DeleteMarkerReplication, DeleteMarkerReplicationStatus, Destination, Event,
    NotificationConfiguration, QueueConfiguration, ReplicationConfiguration, ReplicationRule, ReplicationRuleFilter,
    ReplicationRuleStatus, ServerSideEncryption, VersioningConfiguration,
};
use axum::Router;
use axum::body::Bytes;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::node::{ACCESS_KEY, Node, SECRET_KEY, error_of, server};
use crate::s3_client::{client_with, pattern, with_retries};
use crate::until::until;

const BUCKETS: [&str; 4] = ["aaa", "bbb", "ccc", "ddd"];
const KIB: usize = 1024;

fn start(data_dir: &Path, spread_buckets: &str) -> Node {
    let mut command = server(data_dir);
    command.args(["--set", "cluster.groups=1", "--set", "notifications.allowed_networks=127.0.0.0/8"]);
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
    command.env("ONGGI_MASTER_KEY", "5a".repeat(32)).env("ONGGI_CLUSTER_SPREAD_BUCKETS", spread_buckets);
    Node::run(command, data_dir)
}

/// Returns `ok`, or the code of the error.
async fn put(client: &Client, bucket: &str, key: &str, bytes: usize) -> String {
    match client.put_object().bucket(bucket).key(key).body(pattern(bytes, 1).into()).send().await {
        Ok(_) => "ok".to_owned(),
        Err(error) => error.code().unwrap_or("none").to_owned(),
    }
}

async fn has(client: &Client, bucket: &str, key: &str, bytes: usize) -> bool {
    match client.get_object().bucket(bucket).key(key).send().await {
        Ok(got) => got.body.collect().await.unwrap().to_vec() == pattern(bytes, 1),
        Err(_) => false,
    }
}

/// Lists the buckets in pages of three.
async fn listed(client: &Client, prefix: &str) -> Vec<String> {
    let mut names = Vec::new();
    let mut token = None;
    loop {
        let list = client.list_buckets().prefix(prefix).max_buckets(3).set_continuation_token(token);
        let page = list.send().await.unwrap();
        names.extend(page.buckets().iter().map(|bucket| bucket.name().unwrap().to_owned()));
        token = page.continuation_token().map(str::to_owned);
        if token.is_none() {
            return names;
        }
    }
}

/// Sends the events of `ddd` to a new target, and returns their keys.
async fn notify(node: &Node, client: &Client) -> watch::Receiver<Vec<Value>> {
    let (sender, keys) = watch::channel(Vec::new());
    let receive = move |body: Bytes| {
        let message: Value = serde_json::from_slice(&body).unwrap();
        sender.send_modify(|keys| keys.push(message["Key"].clone()));
        std::future::ready(())
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/events", listener.local_addr().unwrap());
    let routes: Router = Router::new().fallback(receive);
    tokio::spawn(async move { axum::serve(listener, routes).await });
    node.admin_ok(&["notification-target", "add", "hook", &url]);
    let rule = QueueConfiguration::builder().queue_arn("arn:minio:sqs::hook:webhook").events(Event::S3ObjectCreated);
    let rules = NotificationConfiguration::builder().queue_configurations(rule.build().unwrap()).build();
    let put = client.put_bucket_notification_configuration().bucket("ddd").notification_configuration(rules);
    put.send().await.unwrap();
    keys
}

/// Replicates `bbb` to `ddd`.
async fn replicate(client: &Client) {
    for bucket in ["bbb", "ddd"] {
        let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
        client.put_bucket_versioning().bucket(bucket).versioning_configuration(enabled).send().await.unwrap();
    }
    let markers = DeleteMarkerReplication::builder().status(DeleteMarkerReplicationStatus::Enabled).build();
    let rule = ReplicationRule::builder()
        .id("all")
        .priority(1)
        .status(ReplicationRuleStatus::Enabled)
        .filter(ReplicationRuleFilter::builder().prefix("").build())
        .delete_marker_replication(markers)
        .destination(Destination::builder().bucket("arn:aws:s3:::ddd").build().unwrap());
    let rules = ReplicationConfiguration::builder().role("arn:aws:iam::0:role/r").rules(rule.build().unwrap());
    let put = client.put_bucket_replication().bucket("bbb").replication_configuration(rules.build().unwrap());
    put.send().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_in_two_groups_lists_copies_keeps_the_quota_is_restored_and_deleted() {
    let directory = TempDir::new().unwrap();
    let node = start(&directory.path().join("old"), "always");
    node.admin_ok(&["user", "create", "ann", "--quota", "1MiB"]);
    let key = node.admin_json(&["key", "create", "ann"]);
    let access_key = key["access_key"].as_str().unwrap();
    let secret_key = key["secret_key"].as_str().unwrap();
    let ann = with_retries(&client_with(&node.s3, access_key, secret_key));
    for bucket in BUCKETS {
        ann.create_bucket().bucket(bucket).send().await.unwrap();
    }
    assert_eq!(put(&ann, "aaa", "large", 400 * KIB).await, "ok");

    node.admin_ok(&["group", "split", "1", "--at-bucket", "ccc"]);
    let groups = node.admin_json(&["group", "list"]);
    assert_eq!(groups["groups"][0]["spread_buckets"], json!(["aaa", "bbb"]), "{groups}");
    assert_eq!(groups["groups"][1]["spread_buckets"], json!(["ccc", "ddd"]), "{groups}");
    assert_eq!(listed(&ann, "").await, BUCKETS);
    assert_eq!(listed(&ann, "c").await, ["ccc"]);

    ann.copy_object().bucket("ccc").key("copy").copy_source("aaa/large").send().await.unwrap();
    assert_eq!(put(&ann, "ccc", "rest", 220 * KIB).await, "ok");
    assert_eq!(put(&ann, "ddd", "small", 5 * KIB).await, "QuotaExceeded");
    ann.delete_object().bucket("aaa").key("large").send().await.unwrap();
    // The space that the other group has freed counts at once, both for a small body and for one that is checked early.
    assert_eq!(put(&ann, "ddd", "small", 5 * KIB).await, "ok");
    assert_eq!(put(&ann, "aaa", "filler", 390 * KIB).await, "ok");
    assert_eq!(put(&ann, "ddd", "large", 400 * KIB).await, "QuotaExceeded");
    ann.delete_object().bucket("aaa").key("filler").send().await.unwrap();
    assert_eq!(put(&ann, "ddd", "large", 390 * KIB).await, "ok");
    ann.delete_object().bucket("ddd").key("large").send().await.unwrap();
    assert!(has(&ann, "ccc", "copy", 400 * KIB).await);
    let events = notify(&node, &ann).await;
    assert_eq!(put(&ann, "ddd", "small", 5 * KIB).await, "ok");
    until("the event has arrived", async || events.borrow().contains(&json!("ddd/small"))).await;

    replicate(&ann).await;
    assert_eq!(put(&ann, "bbb", "plain", 100).await, "ok");
    let sealed = ann.put_object().bucket("bbb").key("sealed").body(pattern(100, 1).into());
    sealed.server_side_encryption(ServerSideEncryption::AwsKms).send().await.unwrap();
    for key in ["plain", "sealed"] {
        until("the replica has arrived", async || has(&ann, "ddd", key, 100).await).await;
        let replica = ann.head_object().bucket("ddd").key(key).send().await.unwrap();
        let source = ann.head_object().bucket("bbb").key(key).send().await.unwrap();
        assert_eq!(replica.server_side_encryption(), source.server_side_encryption(), "{key}");
    }

    // The recreated bucket gets a new owner key, which is in the other group.
    ann.delete_bucket().bucket("aaa").send().await.unwrap();
    ann.create_bucket().bucket("aaa").send().await.unwrap();
    assert_eq!(put(&ann, "aaa", "again", 100).await, "ok");

    let backups = directory.path().join("backups");
    node.admin_ok(&["backup", "create", backups.to_str().unwrap()]);
    let new = start(&directory.path().join("new"), "never");
    new.admin_ok(&["backup", "restore", backups.to_str().unwrap()]);
    let restored = with_retries(&client_with(&new.s3, access_key, secret_key));
    assert_eq!(listed(&restored, "").await, BUCKETS);
    for (bucket, key, bytes) in [("aaa", "again", 100), ("bbb", "plain", 100), ("ccc", "copy", 400 * KIB)] {
        assert!(has(&restored, bucket, key, bytes).await, "{bucket}/{key}");
    }
    assert_eq!(put(&restored, "aaa", "large", 390 * KIB).await, "ok");
    assert_eq!(put(&restored, "bbb", "small", 10 * KIB).await, "QuotaExceeded");

    node.admin_ok(&["user", "delete", "ann", "--with-files"]);
    assert_eq!(node.admin_json(&["bucket", "list"])["buckets"], json!([]));
    node.wait_until("both groups are empty", &["group", "list"], |list| {
        list["groups"].as_array().unwrap().iter().all(|group| group["users"] == 0 && group["bytes"] == 0)
    });
}

#[test]
fn a_bucket_that_is_declared_for_the_first_start_on_two_disks_is_spread() {
    let directory = TempDir::new().unwrap();
    let data_dir = directory.path().join("a");
    let mut command = server(&data_dir);
    command.arg("--data-dir").arg(directory.path().join("b")).args(["--set", "cluster.groups=1"]);
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
    command.env("ONGGI_SETUP", "[buckets.site]\npublic_read = true").env_remove("ONGGI_CLUSTER_SPREAD_BUCKETS");
    let node = Node::run(command, &data_dir);
    node.wait_until("the bucket has a key of its own", &["group", "list"], |list| {
        list["groups"][0]["spread_buckets"] == json!(["site"])
    });
}

#[test]
fn a_store_that_grows_spreads_the_bucket_declared_then_and_refuses_a_split_at_an_older_one() {
    let directory = TempDir::new().unwrap();
    let data_dir = directory.path().join("a");
    let start = |setup: &str, further_disks: &[&str]| {
        let mut command = server(&data_dir);
        for name in further_disks {
            command.arg("--data-dir").arg(directory.path().join(name));
        }
        command.args(["--set", "cluster.groups=1"]);
        command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
        command.env("ONGGI_SETUP", setup).env_remove("ONGGI_CLUSTER_SPREAD_BUCKETS");
        Node::run(command, &data_dir)
    };
    let node = start("[buckets.old]", &[]);
    let refused = node.admin(&["group", "split", "1", "--at-bucket", "old"]);
    let error = error_of(&refused);
    assert!(!refused.status.success(), "{error}");
    assert!(error.contains("bucket old is not spread") && error.contains("copy the bucket into a new one"), "{error}");
    assert!(node.terminate().success());

    let node = start("[buckets.new]", &["b", "c"]);
    node.wait_until("only the new bucket has a key of its own, in the only group", &["group", "list"], |list| {
        list["groups"][0]["spread_buckets"] == json!(["new"]) && list["groups"][1].is_null()
    });
}
