//! Tests uploads after the server has lost bytes that its records still name. An upload that succeeds must be readable.

use std::fs;
use std::path::PathBuf;

use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use serde_json::json;
use tempfile::TempDir;

use super::client::Client;
use crate::node::{Node, error_of};
use crate::place::Place;
use crate::sync::machine::{Machine, random_bytes};

fn extents(place: &Place) -> Vec<PathBuf> {
    fs::read_dir(place.data_dir.join("extents")).unwrap().map(|extent| extent.unwrap().path()).collect()
}

/// Restarts the server of one disk without the bytes of its files.
fn lose_all_bytes(place: &Place, node: Node) -> Node {
    assert!(node.terminate().success());
    for extent in extents(place) {
        fs::remove_file(extent).unwrap();
    }
    place.start()
}

async fn is_intact(ana: &Client<'_>, path: &str) -> bool {
    ana.call("/files/check", json!({ "path": path })).await.ok()["intact"].as_bool().unwrap()
}

#[tokio::test]
async fn an_upload_of_the_same_contents_replaces_lost_bytes_once() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, "disk");
    let node = place.start();
    let ana = Client::for_user(&node, "ana").await;
    let machine = Machine::for_user(&node, "ana", "one");
    let small = random_bytes(1, 200_000);
    // `put` asks before it sends a file of this size.
    let large = random_bytes(2, 17 << 20);
    machine.write("large", &large);
    let put_large = || {
        let output = machine.command().arg("put").arg(machine.at("large")).output().unwrap();
        assert!(output.status.success(), "{}", error_of(&output));
    };
    ana.put("/added", "&private=true", &small).await.ok();
    ana.put("/overwritten", "", &small).await.ok();
    put_large();
    let files = [("/added", &small), ("/overwritten", &small), ("/large", &large)];

    let node = lose_all_bytes(&place, node);
    let ana = Client::sign_in(&node, "ana").await;
    for (path, _) in files {
        assert!(!is_intact(&ana, path).await, "{path}");
    }
    for _ in 0..2 {
        ana.put("/added", "", &small).await.ok();
        ana.put("/overwritten", "&mode=overwrite", &small).await.ok();
        put_large();
    }
    for (path, bytes) in files {
        assert!(ana.get(path).await.body == bytes[..], "{path}");
        assert!(is_intact(&ana, path).await, "{path}");
        let revisions = ana.call("/files/list_revisions", json!({ "path": path })).await.ok();
        assert_eq!(revisions["entries"].as_array().unwrap().len(), 2, "{path}");
    }
    assert_eq!(ana.call("/files/metadata", json!({ "path": "/added" })).await.ok()["private"], true);
}

/// After a start, the server knows of no damage.
#[tokio::test]
async fn an_upload_of_the_same_contents_replaces_damaged_bytes() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, "disk");
    let node = place.start();
    let bytes = random_bytes(4, 200_000);
    Client::for_user(&node, "ana").await.put("/damaged", "", &bytes).await.ok();
    assert!(node.terminate().success());
    for extent in extents(&place) {
        let mut stored = fs::read(&extent).unwrap();
        let Some(at) = stored.windows(32).position(|window| window == &bytes[100_000..100_032]) else { continue };
        stored[at] ^= 1;
        fs::write(extent, stored).unwrap();
    }

    let node = place.start();
    let ana = Client::sign_in(&node, "ana").await;
    let before = ana.call("/files/metadata", json!({ "path": "/damaged" })).await.ok();
    assert_ne!(ana.put("/damaged", "", &bytes).await.ok()["rev"], before["rev"]);
    assert!(ana.get("/damaged").await.body == bytes);
}

#[tokio::test]
async fn the_sync_sends_the_unchanged_parts_of_an_edited_file_if_the_server_has_lost_them() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, "disk");
    let node = place.start();
    Client::for_user(&node, "ana").await;
    let machine = Machine::for_user(&node, "ana", "one");
    let mut bytes = random_bytes(3, 12 << 20);
    machine.write("edited", &bytes);
    machine.sync();

    let node = lose_all_bytes(&place, node);
    bytes.extend(b"more");
    machine.write("edited", &bytes);
    assert_eq!(machine.sync()["done"]["uploaded"], 1);
    assert!(Client::sign_in(&node, "ana").await.get("/Docs/edited").await.body == bytes);
}

#[tokio::test]
async fn an_upload_whose_first_piece_is_lost_does_not_become_a_file() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, "disk");
    let node = place.start();
    let ana = Client::for_user(&node, "ana").await;
    let bytes = random_bytes(5, 1 << 20);
    let half = bytes.len() / 2;
    let broken = ana.begin_upload("resumable", bytes.len(), json!({ "path": "/broken" })).await;
    assert_eq!(ana.put_piece(&broken, &bytes, 0, half).await.status, 308);

    let node = lose_all_bytes(&place, node);
    let ana = Client::sign_in(&node, "ana").await;
    let whole = ana.begin_upload("resumable", bytes.len(), json!({ "path": "/whole" })).await;
    assert_eq!(ana.put_piece(&whole, &bytes, 0, half).await.status, 308);
    assert!(node.terminate().success());

    let node = place.start();
    let ana = Client::sign_in(&node, "ana").await;
    assert_eq!(ana.put_piece(&broken, &bytes, half, bytes.len()).await.status, 404);
    ana.put_piece(&whole, &bytes, half, bytes.len()).await.ok();
    assert_eq!(ana.paths("/").await, ["/whole"]);
}

#[tokio::test]
async fn a_multipart_upload_is_completed_only_after_its_lost_part_was_sent_again() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, "disk");
    let node = place.start();
    let client = node.s3_client();
    client.create_bucket().bucket("bucket").send().await.unwrap();
    let upload = client.create_multipart_upload().bucket("bucket").key("key").send().await.unwrap().upload_id.unwrap();
    let bytes = random_bytes(6, 200_000);
    let put_part = async |node: &Node| {
        let part = node.s3_client().upload_part().bucket("bucket").key("key").upload_id(&upload).part_number(1);
        part.body(bytes.clone().into()).send().await.unwrap().e_tag.unwrap()
    };
    let complete = async |node: &Node, etag: String| {
        let parts =
            CompletedMultipartUpload::builder().parts(CompletedPart::builder().part_number(1).e_tag(etag).build());
        let request = node.s3_client().complete_multipart_upload().bucket("bucket").key("key").upload_id(&upload);
        request.multipart_upload(parts.build()).send().await
    };
    let etag = put_part(&node).await;

    let node = lose_all_bytes(&place, node);
    let refused = complete(&node, etag).await.unwrap_err().into_service_error();
    assert_eq!(refused.meta().code(), Some("InvalidPart"));
    complete(&node, put_part(&node).await).await.unwrap();
    let got = node.s3_client().get_object().bucket("bucket").key("key").send().await.unwrap();
    assert!(got.body.collect().await.unwrap().into_bytes() == bytes);
}
