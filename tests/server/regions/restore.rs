//! Tests restoring the users' home region from a backup: first as a trial beside the original, and then as its
//! replacement.

use std::fs;

use aws_sdk_s3::error::ProvideErrorMetadata;
use tempfile::TempDir;

use super::mirror::{connect_regions, user_with_key, wait_until_users_sent};
use super::{LOCAL, cluster, token};
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, server};
use crate::s3_client::client_with;
use crate::until::until;

async fn is_accepted(node: &Node, (access_key, secret): &(String, String)) -> bool {
    client_with(&node.s3, access_key, secret).list_buckets().send().await.is_ok()
}

async fn is_unknown(node: &Node, (access_key, secret): &(String, String)) -> bool {
    let listed = client_with(&node.s3, access_key, secret).list_buckets().send().await;
    listed.is_err_and(|error| error.code() == Some("InvalidAccessKeyId"))
}

/// Replicates the users of `home` to `there`. `name` is the name under which the other region knows `home`.
async fn send_users(home: &Node, there: &Node, name: &str) {
    there.admin_ok(&["region", "accounts", name, "take"]);
    home.admin_ok(&["region", "accounts", "there", "send"]);
    wait_until_users_sent(home).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_home_changes_its_users_once_it_has_replaced_the_original() {
    let directory = TempDir::new().unwrap();
    let original_dir = directory.path().join("original");
    let original = Node::start_in(&original_dir, &[&["--cluster-name", "here"], &LOCAL[..]].concat());
    let there = cluster("there");
    connect_regions(&original, &there);
    let [ana, ben, cleo] = ["ana", "ben", "cleo"].map(|name| user_with_key(&original, name));
    let backups = directory.path().join("backups");
    original.admin_ok(&["backup", "create", backups.to_str().unwrap()]);
    let after_backup = user_with_key(&original, "dora");
    send_users(&original, &there, "home").await;

    let restored_dir = directory.path().join("restored");
    let mut command = server(&restored_dir);
    command.args(LOCAL).env("ONGGI_MASTER_KEY", fs::read_to_string(original_dir.join("master-key")).unwrap().trim());
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
    let restored = Node::run(command, &restored_dir);
    restored.admin_ok(&["backup", "restore", backups.to_str().unwrap()]);
    restored.admin_ok(&["key", "delete", &ana.0]);

    // Even when the trial cluster is connected, it changes no user of the original, which remains their home region.
    there.admin_ok(&["region", "add", "trial", &restored.web, "--token", &token(&restored), "--as", "there"]);
    send_users(&restored, &there, "trial").await;
    assert!(is_accepted(&there, &ana).await && is_accepted(&there, &after_backup).await);
    assert!(restored.admin_ok(&["region", "status"]).contains("ana: the name belongs to another user"));
    original.admin_ok(&["key", "disable", &cleo.0]);
    until("the original's change arrives", async || !is_accepted(&there, &cleo).await).await;
    there.admin_ok(&["region", "remove", "trial"]);
    restored.admin_ok(&["region", "remove", "there"]);

    original.kill();
    // This user gets the number that dora had.
    let after_restore = user_with_key(&restored, "emil");
    there.admin_ok(&["region", "remove", "home"]);
    connect_regions(&restored, &there);
    send_users(&restored, &there, "home").await;
    until("a key that was deleted after the restore ends", async || is_unknown(&there, &ana).await).await;
    until("a user whom the backup lacks ends", async || is_unknown(&there, &after_backup).await).await;
    until("a new user arrives", async || is_accepted(&there, &after_restore).await).await;
    assert!(is_accepted(&there, &ben).await);
    restored.admin_ok(&["key", "delete", &ben.0]);
    until("a later change arrives", async || is_unknown(&there, &ben).await).await;
}
