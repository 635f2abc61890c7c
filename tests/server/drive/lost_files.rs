//! Tests uploads and syncs after the server has lost bytes that its records still name. An upload that succeeds must be
//! readable, and a sync must not delete the last copy of a file.

use std::fs;
use std::path::PathBuf;

use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};

use serde_json::json;
use tempfile::TempDir;

use super::client::Client;
use crate::node::{Node, error_of};
use crate::place::{Place, three_nodes};
use crate::search::find_bytes;
use crate::sync::machine::{Machine, random_bytes};
use crate::until::until;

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

/// Restarts the server of one disk with a wrong bit in the middle of a file.
fn flip_a_bit_of(place: &Place, node: Node, bytes: &[u8]) -> Node {
    assert!(node.terminate().success());
    let middle = &bytes[bytes.len() / 2..][..32];
    for extent in extents(place) {
        let mut stored = fs::read(&extent).unwrap();
        let Some(at) = find_bytes(&stored, middle) else { continue };
        stored[at] ^= 1;
        fs::write(extent, stored).unwrap();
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

/// No read has found the damage yet.
#[tokio::test]
async fn an_upload_of_the_same_contents_replaces_damaged_bytes() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, "disk");
    let node = place.start();
    let bytes = random_bytes(4, 200_000);
    Client::for_user(&node, "ana").await.put("/damaged", "", &bytes).await.ok();

    let node = flip_a_bit_of(&place, node, &bytes);
    let ana = Client::sign_in(&node, "ana").await;
    let before = ana.call("/files/metadata", json!({ "path": "/damaged" })).await.ok();
    assert_ne!(ana.put("/damaged", "", &bytes).await.ok()["rev"], before["rev"]);
    assert!(ana.get("/damaged").await.body == bytes);
}

#[tokio::test]
async fn damage_that_a_read_has_found_is_known_after_a_restart() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, "disk");
    let node = place.start();
    let bytes = random_bytes(7, 200_000);
    Client::for_user(&node, "ana").await.put("/damaged", "", &bytes).await.ok();
    let node = flip_a_bit_of(&place, node, &bytes);
    let ana = Client::sign_in(&node, "ana").await;
    assert!(ana.get("/damaged").await.status.is_server_error());
    assert!(node.terminate().success());

    let node = place.start();
    let ana = Client::sign_in(&node, "ana").await;
    assert!(!is_intact(&ana, "/damaged").await);
}

#[tokio::test]
async fn the_sync_brings_back_a_lost_file_that_was_deleted_instead_of_deleting_its_last_copy() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, "disk");
    let node = place.start();
    Client::for_user(&node, "ana").await;
    let machine = Machine::for_user(&node, "ana", "one");
    let bytes = random_bytes(8, 200_000);
    for path in ["lost", "folder/below/lost", "purged"] {
        machine.write(path, &bytes);
    }
    // The bytes of a small file are in the database, so they survive.
    machine.write("folder/intact", b"intact");
    machine.sync();

    let node = lose_all_bytes(&place, node);
    let ana = Client::sign_in(&node, "ana").await;
    for path in ["/Docs/lost", "/Docs/folder"] {
        ana.call("/files/delete", json!({ "path": path })).await.ok();
    }
    let deleted = ana.call("/files/delete", json!({ "path": "/Docs/purged" })).await.ok();
    ana.call("/files/purge", json!({ "trashed": deleted["trashed"] })).await.ok();
    let done = &machine.sync()["done"];
    assert_eq!((&done["uploaded"], &done["removed_here"]), (&json!(2), &json!(2)), "{done}");
    for path in ["lost", "folder/below/lost"] {
        assert!(machine.read(path) == bytes, "{path}");
        assert!(ana.get(&format!("/Docs/{path}")).await.body == bytes, "{path}");
    }

    ana.call("/files/delete", json!({ "path": "/Docs/folder" })).await.ok();
    machine.sync();
    assert_eq!(machine.tree().into_keys().collect::<Vec<_>>(), ["lost"], "an intact file is deleted");
}

#[tokio::test]
async fn the_sync_keeps_its_copy_of_a_lost_revision_unless_the_newer_one_has_the_same_contents() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, "disk");
    let node = place.start();
    Client::for_user(&node, "ana").await;
    let machine = Machine::for_user(&node, "ana", "one");
    let bytes = random_bytes(10, 200_000);
    machine.write("replaced", &bytes);
    machine.write("repaired", &bytes);
    machine.sync();

    let node = lose_all_bytes(&place, node);
    let ana = Client::sign_in(&node, "ana").await;
    ana.put("/Docs/replaced", "&mode=overwrite", b"other contents").await.ok();
    ana.put("/Docs/repaired", "&mode=overwrite", &bytes).await.ok();
    ana.call("/files/delete", json!({ "path": "/Docs/repaired" })).await.ok();
    machine.sync();
    let files: Vec<_> = machine.tree().into_iter().collect();
    let [(name, new), (copy_name, copy)] = &files[..] else { panic!("{} files", files.len()) };
    assert_eq!((name.as_str(), new.as_deref()), ("replaced", Some(&b"other contents"[..])));
    assert!(copy_name.starts_with("replaced (conflicted copy") && copy.as_ref() == Some(&bytes), "{copy_name}");
}

#[tokio::test]
async fn the_sync_deletes_a_file_only_when_the_disks_of_its_copy_in_the_trash_are_back() {
    let directory = TempDir::new().unwrap();
    let (places, [first, second, third]) = three_nodes(&directory);
    first.wait_until("large files get shards", &["status"], |status| status["safety"]["code"] == "2+1 shards");
    let ana = Client::for_user(&first, "ana").await;
    let machine = Machine::for_user(&first, "ana", "one");
    machine.write("folder/sharded", &random_bytes(9, 1 << 20));
    machine.write("folder/small", b"small");
    machine.sync();
    ana.call("/files/delete", json!({ "path": "/Docs/folder" })).await.ok();

    // The first machine alone has too few shards.
    assert!(third.terminate().success());
    let _second = lose_all_bytes(&places[1], second);
    let output = machine.run_sync();
    assert!(!output.status.success() && error_of(&output).contains("cannot reach"), "{}", error_of(&output));
    assert_eq!(machine.tree().into_keys().collect::<Vec<_>>(), ["folder", "folder/sharded"]);

    let _third = places[2].start();
    until("the sync succeeds", async || machine.run_sync().status.success()).await;
    assert_eq!(machine.tree().len(), 0);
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
