//! Tests a full disk, whichever program filled it: writes are refused, reads and deletes continue, and the node
//! recovers by itself.

use aws_sdk_s3::Client;
use aws_sdk_s3::error::SdkError;
use serde_json::json;
use tempfile::TempDir;

use super::disk::{Disk, allocate, fill};
use super::value::Piece;
use crate::drive::client::Client as DriveClient;
use crate::http::get;
use crate::membership::disks::Place;
use crate::node::{Node, error_of, server};
use crate::place::wait_until_safe;
use crate::s3_client::with_retries;
use crate::sync::machine::Machine;
use crate::until::until;

pub const BUCKET: &str = "bucket";
const FLAGS: [&str; 2] = ["--log", "error"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_refuses_writes_serves_reads_and_deletes_and_recovers() {
    let Some(disk) = Disk::new(3 << 30) else { return };
    let data_dir = disk.path().join("data");
    let node = Node::start_in(&data_dir, &FLAGS);
    let client = node.s3_client();
    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    let upload = client.create_multipart_upload().bucket(BUCKET).key("upload").send().await.unwrap().upload_id.unwrap();
    let part = client.upload_part().bucket(BUCKET).key("upload").upload_id(&upload).part_number(1);
    let etag = part.body(vec![1; 1000].into()).send().await.unwrap().e_tag.unwrap();

    let pieces: Vec<_> =
        (1..=24).map(|seed| Piece { seed, bytes: [1, 20_000, 300_000, 9_000_000][seed as usize % 4] }).collect();
    for piece in &pieces {
        assert_eq!(put(&client, &key(piece), *piece).await, 200);
    }
    let ana = DriveClient::for_user(&node, "ana").await;
    ana.put("/before.txt", "", b"before").await.ok();
    // With less than 768 MiB free, nothing is stored or copied. The space from there down to 512 MiB is reserved for
    // deletes.
    let ballast = disk.path().join("ballast");
    allocate(&ballast, free_bytes(&disk) - (700 << 20));
    until("writes are refused", async || put(&client, "probe", Piece { seed: 0, bytes: 10 }).await == 507).await;
    for bytes in [1, 300_000, 9_000_000] {
        assert_eq!(put(&client, "refused", Piece { seed: 0, bytes }).await, 507, "{bytes}");
        let part = client.upload_part().bucket(BUCKET).key("upload").upload_id(&upload).part_number(2);
        assert_eq!(status(part.body(vec![2; bytes].into()).send().await), 507, "{bytes}");
    }
    let copy = client.copy_object().bucket(BUCKET).key("copy").copy_source(format!("{BUCKET}/{}", key(&pieces[0])));
    assert_eq!(status(copy.send().await), 507);
    assert_eq!(status(client.create_multipart_upload().bucket(BUCKET).key("more").send().await), 507);
    for bytes in [1, 300_000] {
        assert_eq!(ana.put("/refused.txt", "", &vec![3; bytes]).await.error(), (503, "full".to_owned()), "{bytes}");
    }
    let copy = json!({ "from": "/before.txt", "to": "/copy.txt" });
    assert_eq!(ana.call("/files/copy", copy).await.error(), (503, "full".to_owned()));
    verify(&client, &pieces, 1).await;
    // Requests that free space, or need none, succeed.
    ana.call("/files/delete", json!({ "path": "/before.txt" })).await.ok();
    let (gone, stay) = pieces.split_at(8);
    for piece in gone {
        client.delete_object().bucket(BUCKET).key(key(piece)).send().await.unwrap();
    }
    verify(&client, stay, 1).await;
    let ready = get(&node, &format!("{}/healthz", node.web)).await.unwrap();
    assert!(ready.status().is_success());

    // Another program takes the remaining space: reads and deletes continue.
    let rest = disk.path().join("rest");
    fill(&rest);
    assert!(free_bytes(&disk) < 16 << 20, "{}", free_bytes(&disk));
    node.wait_until("the status says so", &["status"], |status| {
        status["warnings"].to_string().contains("has used up its reserve")
    });
    assert_eq!(put(&client, "refused", pieces[0]).await, 507);
    verify(&client, stay, 1).await;
    // A write that finds no space makes the node reopen the disk, which interrupts running requests.
    until("deletes are taken", async || delete(&client, "nothing").await == 200).await;
    verify(&with_retries(&client), stay, 1).await;

    // The node recovers without a restart.
    std::fs::remove_file(rest).unwrap();
    std::fs::remove_file(ballast).unwrap();
    until("writes are accepted", async || put(&client, "probe", Piece { seed: 0, bytes: 10 }).await == 200).await;
    for piece in gone {
        assert_eq!(put(&client, &key(piece), *piece).await, 200);
    }
    client.delete_object().bucket(BUCKET).key("probe").send().await.unwrap();
    let parts = aws_sdk_s3::types::CompletedPart::builder().part_number(1).e_tag(etag).build();
    let parts = aws_sdk_s3::types::CompletedMultipartUpload::builder().parts(parts).build();
    let complete = client.complete_multipart_upload().bucket(BUCKET).key("upload").upload_id(&upload);
    complete.multipart_upload(parts).send().await.unwrap();
    verify(&client, &pieces, 0).await;
    node.kill();
    let node = Node::start_in(&data_dir, &FLAGS);
    verify(&node.s3_client(), &pieces, 0).await;
    assert!(node.terminate().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_on_a_disk_without_any_space_and_keeps_the_deletes_that_it_takes() {
    let Some(disk) = Disk::new(2 << 30) else { return };
    let data_dir = disk.path().join("data");
    let node = Node::start_in(&data_dir, &FLAGS);
    let client = node.s3_client();
    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    let pieces: Vec<_> = (1..=9).map(|seed| Piece { seed, bytes: [1, 20_000, 300_000][seed as usize % 3] }).collect();
    for piece in &pieces {
        assert_eq!(put(&client, &key(piece), *piece).await, 200);
    }
    node.kill();
    let filler = disk.path().join("filler");
    fill(&filler);

    let node = Node::start_in(&data_dir, &FLAGS);
    let client = node.s3_client();
    verify(&client, &pieces, 0).await;
    assert_eq!(put(&client, "refused", pieces[0]).await, 507);
    let (gone, stay) = pieces.split_at(3);
    for piece in gone {
        assert_eq!(delete(&client, &key(piece)).await, 200);
    }
    disk.lose_power();
    node.kill();
    disk.regain_power();
    fill(&filler.with_extension("more"));

    let node = Node::start_in(&data_dir, &FLAGS);
    let client = node.s3_client();
    verify(&client, stay, 0).await;
    std::fs::remove_file(filler).unwrap();
    until("writes are accepted", async || put(&client, "probe", Piece { seed: 0, bytes: 10 }).await == 200).await;
    node.kill();
    verify(&Node::start_in(&data_dir, &FLAGS).s3_client(), stay, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_on_a_full_btrfs_and_takes_deletes() {
    let Some(disk) = Disk::with_btrfs(2 << 30) else { return };
    let data_dir = disk.path().join("data");
    let node = Node::start_in(&data_dir, &FLAGS);
    let client = node.s3_client();
    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    let pieces: Vec<_> = (1..=6).map(|seed| Piece { seed, bytes: [1, 300_000][seed as usize % 2] }).collect();
    for piece in &pieces {
        assert_eq!(put(&client, &key(piece), *piece).await, 200);
    }
    assert!(node.terminate().success());
    fill(&disk.path().join("filler"));

    let node = Node::start_in(&data_dir, &FLAGS);
    let (gone, stay) = pieces.split_at(3);
    for piece in gone {
        assert_eq!(delete(&node.s3_client(), &key(piece)).await, 200);
    }
    node.kill();
    verify(&Node::start_in(&data_dir, &FLAGS).s3_client(), stay, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_without_a_journal_says_how_much_to_free() {
    let Some(disk) = Disk::new(2 << 30) else { return };
    let data_dir = disk.path().join("data");
    let node = Node::start_in(&data_dir, &FLAGS);
    node.s3_client().create_bucket().bucket(BUCKET).send().await.unwrap();
    assert!(node.terminate().success());
    std::fs::remove_file(data_dir.join("rocks/journal")).unwrap();
    let filler = disk.path().join("filler");
    fill(&filler);

    let error = error_of(&server(&data_dir).output().unwrap());
    let advice = error.split_once("opened: free ").and_then(|(_, rest)| rest.split_once(" MiB"));
    let missing_mib: u64 = advice.unwrap_or_else(|| panic!("{error}")).0.parse().unwrap();
    let filler = std::fs::File::options().write(true).open(filler).unwrap();
    filler.set_len(filler.metadata().unwrap().len() - (missing_mib << 20)).unwrap();
    filler.sync_all().unwrap();
    verify(&Node::start_in(&data_dir, &FLAGS).s3_client(), &[], 0).await;
}

/// With two voters, both are needed for a majority. The full follower therefore accepts every entry, and only the
/// leader can refuse writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_free_space_spares_the_reserve_of_a_follower_that_it_needs() {
    let Some(disks) = (0..2).map(|_| Disk::new(2 << 30)).collect::<Option<Vec<Disk>>>() else { return };
    let directory = TempDir::new().unwrap();
    let mut place = Place::new(&directory, &[]);
    place.data_dirs = disks.iter().map(|disk| disk.path().join("data")).collect();
    let mut command = place.command();
    command.args(["--set", "cluster.groups=1"]);
    let node = Node::run(command, &place.data_dirs[0]);
    wait_until_safe(&node);
    let client = node.s3_client();
    with_retries(&client).create_bucket().bucket(BUCKET).send().await.unwrap();

    let ballast = disks[1].path().join("ballast");
    allocate(&ballast, free_bytes(&disks[1]) - (200 << 20));
    node.wait_until("the disk with free space leads", &["group", "list"], |list| list["groups"][0]["leader"] == 1);
    // An empty object is nothing but a log entry.
    let empty = Piece { seed: 0, bytes: 0 };
    until("the leader refuses objects", async || put(&client, "empty", empty).await == 507).await;
    until("deletes are taken", async || delete(&client, "empty").await == 200).await;
    assert_eq!(put(&client, "empty", empty).await, 507);
    std::fs::remove_file(ballast).unwrap();
    until("objects are taken again", async || put(&client, "empty", empty).await == 200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_reports_that_it_waits_for_space_and_then_resumes() {
    let Some(disk) = Disk::new(2 << 30) else { return };
    let node = Node::start_in(&disk.path().join("data"), &FLAGS);
    let ana = DriveClient::for_user(&node, "ana").await;
    let ben = DriveClient::for_user(&node, "ben").await;
    ana.put("/plans/kiln.bin", "", &vec![7; 300_000]).await.ok();
    let offer = ana.call("/transfers/create", json!({ "path": "/plans", "user": "ben" })).await.ok();
    let ballast = disk.path().join("ballast");
    allocate(&ballast, free_bytes(&disk) - (700 << 20));
    until("writes are refused", async || ana.put("/probe", "&mode=overwrite", b"a").await.status == 503).await;

    ben.call("/transfers/accept", json!({ "transfer": offer["id"] })).await.ok();
    let machine = Machine::for_user(&node, "ana", "laptop");
    until("the list says why it waits", async || {
        let listed = machine.command().arg("transfers").output().unwrap().stdout;
        let listed: serde_json::Value = serde_json::from_slice(&listed).unwrap();
        listed[0]["state"] == "copying" && listed[0]["no_space"] == true
    })
    .await;
    std::fs::remove_file(ballast).unwrap();
    until("it is done", async || {
        let transfer = ana.call("/transfers/list", json!({})).await.ok()["transfers"][0].take();
        transfer["state"] == "done" && transfer["no_space"] == false
    })
    .await;
    assert_eq!(ben.paths("/plans").await, ["/plans/kiln.bin"]);
}

async fn delete(client: &Client, key: &str) -> u16 {
    status(client.delete_object().bucket(BUCKET).key(key).send().await)
}

fn key(piece: &Piece) -> String {
    format!("object-{}", piece.seed)
}

pub async fn put(client: &Client, key: &str, piece: Piece) -> u16 {
    status(client.put_object().bucket(BUCKET).key(key).body(piece.content().into()).send().await)
}

fn status<T, E: std::fmt::Debug>(reply: Result<T, SdkError<E>>) -> u16 {
    match reply {
        Ok(_) => 200,
        Err(error) => error.raw_response().unwrap_or_else(|| panic!("{error:?}")).status().as_u16(),
    }
}

/// Checks that exactly these objects exist, apart from the object of the completed upload, and that there are `uploads`
/// uploads.
async fn verify(client: &Client, pieces: &[Piece], uploads: usize) {
    for piece in pieces {
        let reply = client.get_object().bucket(BUCKET).key(key(piece)).send().await.unwrap();
        assert!(reply.body.collect().await.unwrap().into_bytes() == piece.content(), "{piece:?}");
    }
    let listed = client.list_objects_v2().bucket(BUCKET).prefix("object-").send().await.unwrap();
    assert_eq!(listed.contents().len(), pieces.len());
    let listed = client.list_multipart_uploads().bucket(BUCKET).send().await.unwrap();
    assert_eq!(listed.uploads().len(), uploads);
}

pub fn free_bytes(disk: &Disk) -> u64 {
    let free = rustix::fs::statvfs(disk.path()).unwrap();
    free.f_bavail * free.f_frsize
}
