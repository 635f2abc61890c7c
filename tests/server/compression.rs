//! Tests `storage.compression`: what objects take on the disk, the saving in the status, and that compressed objects
//! stay readable whatever the setting is.

use std::path::Path;

use aws_sdk_s3::types::ServerSideEncryption;
use serde_json::Value;
use tempfile::TempDir;

use crate::node::{ACCESS_KEY, Node, SECRET_KEY, server};
use crate::s3_client::{access_log, json_lines, pattern, with_retries};

const BUCKET: &str = "jars";
const BYTES: usize = 1_000_000;
const ENCRYPTED: Option<ServerSideEncryption> = Some(ServerSideEncryption::Aes256);

fn start(data_dir: &Path, flags: &[&str]) -> Node {
    let mut command = server(data_dir);
    command.args(flags).env("ONGGI_MASTER_KEY", "5a".repeat(32));
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
    Node::run(command, data_dir)
}

fn live_bytes(status: &Value) -> u64 {
    status["chunks"]["live_bytes"].as_u64().unwrap()
}

fn saved_bytes(status: &Value) -> u64 {
    status["compression_saved_bytes"].as_u64().unwrap()
}

/// The objects that were stored, and the figures of the status after the last of them.
#[derive(Default)]
struct Objects {
    bodies: Vec<Vec<u8>>,
    live_bytes: u64,
    saved_bytes: u64,
}

impl Objects {
    /// Stores one more object, and returns the space that it takes for each of its bytes.
    async fn put(&mut self, node: &Node, body: Vec<u8>, encryption: Option<ServerSideEncryption>) -> f64 {
        let client = with_retries(&node.s3_client());
        let put = client.put_object().bucket(BUCKET).key(self.bodies.len().to_string()).body(body.clone().into());
        put.set_server_side_encryption(encryption).send().await.unwrap();
        let bytes = body.len() as u64;
        self.bodies.push(body);

        let expected = self.live_bytes + self.saved_bytes + bytes;
        node.wait_until("each byte is stored or saved", &["status"], |status| {
            live_bytes(status) + saved_bytes(status) >= expected
        });
        let status = node.admin_json(&["status"]);
        let taken = live_bytes(&status) - self.live_bytes;
        let saved = saved_bytes(&status) - self.saved_bytes;
        assert!(taken + saved < bytes + bytes / 50, "{taken} bytes are stored and {saved} saved, of {bytes}");
        self.live_bytes += taken;
        self.saved_bytes += saved;
        taken as f64 / bytes as f64
    }

    async fn verify(&self, node: &Node) {
        let client = with_retries(&node.s3_client());
        for (number, body) in self.bodies.iter().enumerate() {
            let get = client.get_object().bucket(BUCKET).key(number.to_string());
            let whole = get.clone().send().await.unwrap().body.collect().await.unwrap();
            assert!(whole.to_vec() == *body, "object {number}");
            let range = get.range("bytes=500000-699999").send().await.unwrap().body.collect().await.unwrap();
            assert!(range.to_vec() == body[500_000..700_000], "a range of object {number}");
        }
        node.wait_until("the saving is the same", &["status"], |status| saved_bytes(status) == self.saved_bytes);
    }

    async fn delete(&self, node: &Node) {
        let client = with_retries(&node.s3_client());
        for number in 0..self.bodies.len() {
            client.delete_object().bucket(BUCKET).key(number.to_string()).send().await.unwrap();
        }
        node.wait_until("nothing is saved", &["status"], |status| saved_bytes(status) == 0);
    }
}

#[track_caller]
fn assert_shrunk(ratio: f64) {
    assert!(ratio <= 0.4, "{ratio} bytes are stored for each byte");
}

#[track_caller]
fn assert_not_shrunk(ratio: f64) {
    assert!(ratio >= 1.0, "{ratio} bytes are stored for each byte");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn text_shrinks_as_the_setting_says_and_survives_crashes_and_a_restore() {
    let directory = TempDir::new().unwrap();
    let data_dir = directory.path().join("data");
    let mut objects = Objects::default();

    let node = start(&data_dir, &[]);
    node.s3_client().create_bucket().bucket(BUCKET).send().await.unwrap();
    assert_not_shrunk(objects.put(&node, pattern(BYTES, 1), None).await);
    assert_not_shrunk(objects.put(&node, access_log(BYTES, 2), ENCRYPTED).await);
    assert_eq!(objects.saved_bytes, 0);
    assert_shrunk(objects.put(&node, access_log(BYTES, 3), None).await);
    assert_shrunk(objects.put(&node, json_lines(BYTES, 4), None).await);
    node.kill();

    let node = start(&data_dir, &["--set", "storage.compression=all"]);
    assert_shrunk(objects.put(&node, access_log(BYTES, 5), ENCRYPTED).await);
    node.kill();

    let off = ["--set", "storage.compression=off"];
    let node = start(&data_dir, &off);
    assert_not_shrunk(objects.put(&node, access_log(BYTES, 6), None).await);
    objects.verify(&node).await;

    let backups = directory.path().join("backups");
    let backups = backups.to_str().unwrap();
    node.admin_ok(&["backup", "create", backups]);
    node.admin_ok(&["backup", "check", backups]);
    objects.delete(&node).await;
    let restored = start(&directory.path().join("restored"), &off);
    restored.admin_ok(&["backup", "restore", backups]);
    objects.verify(&restored).await;
    objects.delete(&restored).await;
}
