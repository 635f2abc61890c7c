//! Tests that whatever a bucket's policy denies is also denied in the other region, or else no versions are replicated
//! there.

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use serde_json::{Value, json};

use super::buckets::put;
use super::cluster;
use super::mirror::{connect_regions, replicate_all, replicated_owner, user_with_key, versioned_bucket};
use super::rollback::wait_until_in_sync;
use crate::s3_client::client_with;
use crate::until::{eventually, until};

async fn set_policy(client: &Client, statement: &Value) {
    let policy = json!({"Version": "2012-10-17", "Statement": statement}).to_string();
    client.put_bucket_policy().bucket("photos").policy(policy).send().await.unwrap();
}

fn deny_writes(condition: &Value) -> Value {
    json!({"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::photos/guarded/*",
        "Condition": condition})
}

async fn is_denied(client: &Client, key: &str, if_none_match: Option<&str>) -> bool {
    let put = client.put_object().bucket("photos").key(key).set_if_none_match(if_none_match.map(str::to_owned));
    put.send().await.is_err_and(|error| error.code() == Some("AccessDenied"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_is_mirrored_unchanged_or_widened() {
    let here = cluster("here");
    let there = cluster("there");
    let (at_home, elsewhere) = replicated_owner(&here, &there).await;
    versioned_bucket(&at_home, "photos").await;
    set_policy(&at_home, &deny_writes(&json!({"Null": {"s3:if-none-match": "true"}}))).await;
    replicate_all(&at_home, "there", "photos").await;
    put(&at_home, "first", b"1").await;
    wait_until_in_sync(&here).await;
    until("an unconditional write is denied", async || is_denied(&elsewhere, "guarded/a", None).await).await;
    assert!(!is_denied(&elsewhere, "guarded/b", Some("*")).await);

    // A pattern of user numbers has no meaning in another region.
    set_policy(&at_home, &deny_writes(&json!({"StringLike": {"aws:PrincipalAccount": "9*"}}))).await;
    until("every write is denied", async || is_denied(&elsewhere, "guarded/b", Some("*")).await).await;
    put(&at_home, "second", b"2").await;
    eventually("the status explains the policy", async || {
        let status = here.admin_ok(&["region", "status"]);
        status.contains("sent, but not the policy") && status.contains("9* is not an account number")
    })
    .await;
    assert!(elsewhere.head_object().bucket("photos").key("second").send().await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_wait_while_the_region_refuses_a_policy_with_a_deny() {
    let here = cluster("here");
    let there = cluster("there");
    connect_regions(&here, &there);
    // Each region has its own user named ana, so the destination accepts versions but no settings.
    let [at_home, elsewhere] = [&here, &there].map(|node| {
        let (access_key, secret) = user_with_key(node, "ana");
        client_with(&node.s3, &access_key, &secret)
    });
    there.admin_ok(&["region", "accounts", "home", "take"]);
    here.admin_ok(&["region", "accounts", "there", "send"]);
    versioned_bucket(&at_home, "photos").await;
    versioned_bucket(&elsewhere, "photos").await;
    set_policy(&at_home, &deny_writes(&json!({"Bool": {"aws:SecureTransport": "false"}}))).await;
    replicate_all(&at_home, "there", "photos").await;
    put(&at_home, "k", b"1").await;
    eventually("the status says why", async || here.admin_ok(&["region", "status"]).contains("versions wait until"))
        .await;
    let has_arrived = async || elsewhere.head_object().bucket("photos").key("k").send().await.is_ok();
    assert!(!has_arrived().await);
    at_home.delete_bucket_policy().bucket("photos").send().await.unwrap();
    until("the version arrives", has_arrived).await;
}
