//! Tests that deletes reclaim space on a full disk, with default settings.

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};

use super::disk::{Disk, allocate};
use super::full_disk::{BUCKET, free_bytes, put};
use super::value::{Piece, Value};
use crate::node::Node;
use crate::until::until;

const RESERVE_BYTES: u64 = 1 << 30;
const SPACE_BYTES: u64 = 128 << 20;

/// Stores objects of these sizes in turn until one is refused.
async fn fill(client: &Client, sizes: &[usize]) -> Vec<Piece> {
    let mut stored = Vec::new();
    for (seed, bytes) in (0..).zip(sizes.iter().copied().cycle()) {
        match put(client, &seed.to_string(), Piece { seed, bytes }).await {
            200 => stored.push(Piece { seed, bytes }),
            status => {
                assert!([503, 507].contains(&status), "{status}");
                break;
            }
        }
    }
    stored
}

/// Stores `bytes` more bytes, and retries until the disk has accepted them.
async fn store_again(client: &Client, prefix: &str, bytes: usize) {
    for seed in 0..bytes.div_ceil(1 << 20) as u64 {
        let key = format!("{prefix}-{seed}");
        until("the space is back", async || put(client, &key, Piece { seed, bytes: 1 << 20 }).await == 200).await;
    }
}

async fn put_in_parts(client: &Client, key: &str, value: &Value) {
    let upload = client.create_multipart_upload().bucket(BUCKET).key(key).send().await.unwrap().upload_id.unwrap();
    let mut parts = CompletedMultipartUpload::builder();
    for (number, piece) in (1..).zip(&value.0) {
        let part = client.upload_part().bucket(BUCKET).key(key).upload_id(&upload).part_number(number);
        let etag = part.body(piece.content().into()).send().await.unwrap().e_tag.unwrap();
        parts = parts.parts(CompletedPart::builder().part_number(number).e_tag(etag).build());
    }
    let complete = client.complete_multipart_upload().bucket(BUCKET).key(key).upload_id(&upload);
    complete.multipart_upload(parts.build()).send().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_reuses_deleted_space_and_a_download_continues() {
    let Some(disk) = Disk::new(2 << 30) else { return };
    let data_dir = disk.path().join("data");
    let node = Node::start_in(&data_dir, &["--log", "error"]);
    let client = node.s3_client();
    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    allocate(&disk.path().join("ballast"), free_bytes(&disk) - RESERVE_BYTES - SPACE_BYTES);
    // The object is far larger than the socket buffers and the read-ahead, and its last part is stored inline.
    let film = Value([20 << 20, 20 << 20, 1000].map(|bytes| Piece { seed: bytes as u64, bytes }).into());
    put_in_parts(&client, "film", &film).await;
    let stored = fill(&client, &[40_000, 300_000, 1 << 20, 3 << 20]).await;

    let download = client.get_object().bucket(BUCKET).key("film").send().await.unwrap();
    client.delete_object().bucket(BUCKET).key("film").send().await.unwrap();
    let (gone, stay): (Vec<Piece>, Vec<Piece>) = stored.into_iter().partition(|piece| piece.seed % 3 == 0);
    for piece in &gone {
        client.delete_object().bucket(BUCKET).key(piece.seed.to_string()).send().await.unwrap();
    }
    store_again(&client, "first", gone.iter().map(|piece| piece.bytes).sum::<usize>() * 8 / 10).await;
    assert!(film.is(&download.body.collect().await.unwrap().into_bytes()));

    // The film's data has not been freed yet, which a restart must not forget.
    assert!(node.terminate().success());
    let node = Node::start_in(&data_dir, &["--log", "error"]);
    let client = node.s3_client();
    store_again(&client, "second", film.bytes() * 8 / 10).await;
    for piece in stay {
        let reply = client.get_object().bucket(BUCKET).key(piece.seed.to_string()).send().await.unwrap();
        assert!(reply.body.collect().await.unwrap().into_bytes() == piece.content(), "{piece:?}");
    }
    assert!(node.terminate().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn most_small_objects_of_a_full_disk_lie_in_volumes_which_can_move() {
    let Some(disk) = Disk::new(2 << 30) else { return };
    let node = Node::start_in(
        &disk.path().join("data"),
        &["--log", "error", "--set", "storage.write_buffer_bytes=16MiB", "--set", "storage.inline_bytes_max=256KiB"],
    );
    let client = node.s3_client();
    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    allocate(&disk.path().join("ballast"), free_bytes(&disk) - RESERVE_BYTES - 2 * SPACE_BYTES);
    let stored = fill(&client, &[250_000]).await.len() as u64 * 250_000;
    let in_volumes = node.admin_json(&["status"])["chunks"]["live_bytes"].as_u64().unwrap();
    assert!(in_volumes > stored / 2, "{in_volumes} of {stored}");
    assert!(node.terminate().success());
}
