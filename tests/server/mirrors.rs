//! Tests a mirror from one server to a plain bucket of another: who may name the remote, what arrives, and the commands.

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::types::{ReplicationStatus, ServerSideEncryption};
use serde_json::json;
use tempfile::TempDir;

use crate::node::{ACCESS_KEY, Node, SECRET_KEY, error_of};
use crate::s3_client::{client_with, pattern};
use crate::until::until;

async fn put(client: &Client, key: &str, body: Vec<u8>) {
    let put = client.put_object().bucket("photos").key(key).body(body.into());
    let put = put.content_type("image/png").metadata("by", "ana").tagging("a=b");
    put.server_side_encryption(ServerSideEncryption::Aes256).send().await.unwrap();
}

async fn keys(client: &Client) -> Vec<String> {
    let listed = client.list_objects_v2().bucket("copy").send().await.unwrap();
    listed.contents().iter().map(|object| object.key().unwrap().to_owned()).collect()
}

fn wait_until_in_sync(node: &Node) {
    node.wait_until("the mirror is in sync", &["remote", "status"], |status| {
        let outbox = &status["outboxes"][0];
        let is_idle = outbox["versions_behind"] == 0 && outbox["resync"].is_null();
        outbox["remote"] == "far" && is_idle && outbox["unverified"] == ""
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_bucket_is_mirrored_to_the_remote_that_an_admin_has_assigned_to_it() {
    let here = Node::start(&["--set", "remotes.allowed_networks=127.0.0.0/8", "--set", "remotes.write_expiry=4s"]);
    let there = Node::start(&[]);
    let far = there.s3_client();
    far.create_bucket().bucket("copy").send().await.unwrap();
    here.admin_ok(&["user", "create", "ana"]);
    let key = here.admin_json(&["key", "create", "ana"]);
    let ana = client_with(&here.s3, key["access_key"].as_str().unwrap(), key["secret_key"].as_str().unwrap());
    for bucket in ["photos", "other"] {
        ana.create_bucket().bucket(bucket).send().await.unwrap();
    }
    let large = pattern(17 << 20, 1);
    put(&ana, "large", large.clone()).await;

    let folder = TempDir::new().unwrap();
    let setup = folder.path().join("setup.toml");
    let remote =
        format!("url = \"{}/copy/of\"\naccess_key = \"{ACCESS_KEY}\"\nsecret_key = \"{SECRET_KEY}\"", there.s3);
    std::fs::write(&setup, format!("[remotes.far]\n{remote}\n[mirrors.far]\nbucket = \"photos\"\n")).unwrap();
    here.admin_ok(&["apply", setup.to_str().unwrap()]);
    assert_eq!(here.admin_json(&["apply", setup.to_str().unwrap()])["changes"], json!([]));

    // The owner may write the rule again, but not on another bucket. Not even an admin can give the remote to two.
    let rules = ana.get_bucket_replication().bucket("photos").send().await.unwrap().replication_configuration.unwrap();
    assert_eq!(rules.rules()[0].destination().unwrap().bucket(), "arn:onggi:remote:::far");
    let put_rules = |bucket: &str| ana.put_bucket_replication().bucket(bucket).replication_configuration(rules.clone());
    put_rules("photos").send().await.unwrap();
    assert_eq!(put_rules("other").send().await.unwrap_err().code(), Some("AccessDenied"));
    let refused = error_of(&here.admin(&["remote", "mirror", "other", "far"]));
    assert!(refused.contains("the mirror of the bucket photos"), "{refused}");

    put(&ana, "kept", b"1".to_vec()).await;
    put(&ana, "small", b"2".to_vec()).await;
    wait_until_in_sync(&here);
    let head = ana.head_object().bucket("photos").key("small").send().await.unwrap();
    assert_eq!(head.replication_status(), Some(&ReplicationStatus::Completed));
    for (key, body) in [("of/large", large), ("of/small", b"2".to_vec())] {
        let copy = far.get_object().bucket("copy").key(key).send().await.unwrap();
        assert_eq!((copy.content_type(), copy.tag_count()), (Some("image/png"), Some(1)));
        assert_eq!(copy.metadata().unwrap()["by"], "ana");
        assert!(copy.body.collect().await.unwrap().to_vec() == body, "{key} differs");
    }

    ana.delete_object().bucket("photos").key("kept").send().await.unwrap();
    here.admin_ok(&["remote", "mirror", "photos", "far", "--deletes"]);
    ana.delete_object().bucket("photos").key("large").send().await.unwrap();
    until("the delete follows", async || keys(&far).await == ["of/kept", "of/small"]).await;

    for key in ["of/kept", "of/small"] {
        far.delete_object().bucket("copy").key(key).send().await.unwrap();
    }
    let differs = error_of(&here.admin(&["remote", "verify", "photos"]));
    assert!(differs.contains("1 version differs"), "{differs}");
    here.admin_ok(&["remote", "resync", "photos"]);
    wait_until_in_sync(&here);
    here.admin_ok(&["remote", "verify", "photos"]);

    // A remote that is down blocks no client, and its rule can be removed.
    there.kill();
    put(&ana, "waits", b"3".to_vec()).await;
    here.wait_until("the reason is shown", &["remote", "status"], |status| status["outboxes"][0]["refusal"] != "");
    let status = async || ana.head_object().bucket("photos").key("waits").send().await.unwrap().replication_status;
    assert_eq!(status().await, Some(ReplicationStatus::Pending));
    here.admin_ok(&["remote", "mirror", "photos", "far", "--stop"]);
    until("the queue is dropped", async || status().await.is_none()).await;
    assert_eq!(put_rules("photos").send().await.unwrap_err().code(), Some("AccessDenied"));
}
