//! Tests that the bytes of objects follow their storage classes, with a second node as the remote of a tier.

use aws_sdk_s3::Client;
use aws_sdk_s3::operation::head_object::HeadObjectOutput;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart, RestoreRequest, StorageClass};
use tempfile::TempDir;

use crate::node::{ACCESS_KEY, Node, SECRET_KEY};
use crate::s3_client::{pattern, with_retries};
use crate::until::until;

const BUCKET: &str = "jars";
const PART: usize = 5 << 20;

struct Store {
    node: Node,
    client: Client,
}

impl Store {
    async fn start(flags: &[&str]) -> Self {
        let node = Node::start(&[flags, &["--set", "remotes.allowed_networks=127.0.0.0/8"]].concat());
        let client = with_retries(&node.s3_client());
        client.create_bucket().bucket(BUCKET).send().await.unwrap();
        // This command waits until the new store has reached its format level.
        node.admin_ok(&["bucket", "class", BUCKET, "STANDARD"]);
        Self { node, client }
    }

    fn set_tier(&self, class: &str, remote: &Self) {
        let url = format!("{}/{BUCKET}", remote.node.s3);
        let mut add = self.node.admin_command(ACCESS_KEY, SECRET_KEY, &["remote", "add", "cellar", &url]);
        let added = add.env("REMOTE_ACCESS_KEY", ACCESS_KEY).env("REMOTE_SECRET_KEY", SECRET_KEY).output().unwrap();
        assert!(added.status.success(), "{added:?}");
        self.node.admin_ok(&["remote", "tier", class, "cellar"]);
    }

    /// Uploads the body in parts of `PART` bytes.
    async fn upload(&self, key: &str, body: &[u8]) {
        let client = &self.client;
        let upload = client.create_multipart_upload().bucket(BUCKET).key(key).send().await.unwrap().upload_id.unwrap();
        let mut parts = CompletedMultipartUpload::builder();
        for (number, bytes) in (1..).zip(body.chunks(PART)) {
            let part = client.upload_part().bucket(BUCKET).key(key).upload_id(&upload).part_number(number);
            let etag = part.body(bytes.to_vec().into()).send().await.unwrap().e_tag;
            parts = parts.parts(CompletedPart::builder().part_number(number).set_e_tag(etag).build());
        }
        let complete = client.complete_multipart_upload().bucket(BUCKET).key(key).upload_id(&upload);
        complete.multipart_upload(parts.build()).send().await.unwrap();
    }

    async fn head(&self, key: &str) -> HeadObjectOutput {
        self.client.head_object().bucket(BUCKET).key(key).send().await.unwrap()
    }

    async fn check(&self, key: &str, body: &[u8]) {
        // Without retries, because no read may fail while its object moves.
        let got = self.node.s3_client().get_object().bucket(BUCKET).key(key).send().await.unwrap();
        assert!(got.body.collect().await.unwrap().to_vec() == body, "{key} has other bytes");
    }

    async fn keys(&self) -> Vec<String> {
        let listed = self.client.list_objects_v2().bucket(BUCKET).send().await.unwrap();
        listed.contents().iter().filter_map(|object| object.key.clone()).collect()
    }

    /// Waits until the tier has this many blobs, and reads the object meanwhile.
    async fn wait_for_blobs(&self, blobs: u64, key: &str, body: &[u8]) {
        until("the tier has its blobs", async || {
            self.check(key, body).await;
            self.node.admin_json(&["tier", "list"])["tiers"][0]["blobs"] == blobs
        })
        .await;
    }

    async fn restore(&self, key: &str, days: i32) {
        let request = RestoreRequest::builder().days(days).build();
        self.client.restore_object().bucket(BUCKET).key(key).restore_request(request).send().await.unwrap();
    }

    async fn wait_until_restored(&self, key: &str) {
        until("the copy is back", async || self.head(key).await.restore.unwrap().contains("expiry-date")).await;
    }
}

#[tokio::test]
async fn objects_follow_a_tier_that_is_set_later_and_drained_while_their_bucket_is_split() {
    let store = Store::start(&[]).await;
    let remote = Store::start(&[]).await;
    let body = pattern(2 * PART + 100_000, 1);
    assert!(!store.node.admin(&["bucket", "class", BUCKET, "NO_TIER"]).status.success());
    assert_eq!(
        store.node.admin_json(&["bucket", "class", BUCKET, "GLACIER"])["buckets"][0]["storage_class"],
        "GLACIER"
    );
    store.upload("a", &body).await;
    let before = store.head("a").await;
    assert_eq!(before.storage_class, Some(StorageClass::Glacier));
    store.set_tier("GLACIER", &remote);
    store.wait_for_blobs(3, "a", &body).await;

    // The copy begins as a loan of the blobs on the tier, and must outlive them on local disks.
    store.node.admin_ok(&["bucket", "split", BUCKET, "--at", "m"]);
    let copy = store.client.copy_object().bucket(BUCKET).key("z").copy_source(format!("{BUCKET}/a"));
    copy.storage_class(StorageClass::Standard).send().await.unwrap();
    store.restore("a", 1).await;
    store.wait_until_restored("a").await;
    store.node.admin_ok(&["tier", "drain", "GLACIER"]);
    store.wait_for_blobs(0, "z", &body).await;
    until("the remote is empty", async || remote.keys().await.iter().all(|key| !key.starts_with("onggi-"))).await;
    drop(remote);
    store.check("a", &body).await;
    store.check("z", &body).await;
    let after = store.head("a").await;
    assert_eq!((after.e_tag, after.last_modified), (before.e_tag, before.last_modified));
}

#[tokio::test]
async fn a_restored_copy_expires_but_is_not_given_up_for_blobs_that_the_tier_has_lost() {
    let store = Store::start(&["--set", "s3.lifecycle_day=1s"]).await;
    let remote = Store::start(&[]).await;
    let body = pattern(PART + 100_000, 2);
    store.set_tier("COLD", &remote);
    store.node.admin_ok(&["bucket", "class", BUCKET, "COLD"]);
    store.upload("k", &body).await;
    store.wait_for_blobs(2, "k", &body).await;
    let archived = remote.keys().await;
    let expire = async || {
        store.restore("k", 1).await;
        until("the copy has expired", async || store.head("k").await.restore.is_none()).await;
    };
    store.restore("k", 1_000).await;
    store.wait_until_restored("k").await;

    // A backup has the local copy of a restored version.
    let folder = TempDir::new().unwrap();
    let backup = folder.path().join("backup");
    store.node.admin_ok(&["backup", "create", backup.to_str().unwrap()]);
    let node = Node::start(&[]);
    node.admin_ok(&["backup", "restore", "--without-master-key", backup.to_str().unwrap()]);
    let restored = Store { client: node.s3_client(), node };
    restored.check("k", &body).await;
    restored.client.delete_object().bucket(BUCKET).key("k").send().await.unwrap();

    expire().await;
    store.check("k", &body).await;
    assert_eq!(remote.keys().await, archived, "nothing was uploaded again");

    store.restore("k", 1_000).await;
    store.wait_until_restored("k").await;
    for key in &archived {
        remote.client.delete_object().bucket(BUCKET).key(key).send().await.unwrap();
    }
    store.check("k", &body).await;
    expire().await;
    store.wait_for_blobs(2, "k", &body).await;
    until("the blobs are uploaded again", async || remote.keys().await.len() == 2).await;
    store.check("k", &body).await;
}
