//! One node with data becomes a cluster of three processes, and any of them serves. No acknowledged write is lost when
//! a node is killed under load or its disk changes bytes.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use tempfile::TempDir;

use crate::node::Node;
use crate::place::{FEW_GROUPS, Place, wait_for_copies};
use crate::s3_client::{pattern, with_retries};
use crate::until::until;

const BUCKET: &str = "shared";
const WRITERS: usize = 4;
/// The time limit for one write, including retries on all nodes. It allows for an election or two on a busy machine.
const WRITE_MAX: Duration = Duration::from_secs(120);
/// The number of writes that are acknowledged before the kill, and again after it.
const WRITES: usize = 40;
/// Object sizes: empty, inline, one chunk, and several chunks.
const SIZES: [usize; 4] = [0, 5_000, 200_000, 5_000_000];

type Stored = BTreeMap<String, Vec<u8>>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_with_data_becomes_three_and_survives_a_kill() {
    let directory = TempDir::new().unwrap();
    let places = ["first", "second", "third"].map(|name| Place::new(&directory, name).with_flags(&FEW_GROUPS));
    let first = places[0].start();
    first.s3_client().create_bucket().bucket(BUCKET).send().await.unwrap();
    let mut stored = Stored::new();
    for (number, bytes) in SIZES.into_iter().enumerate() {
        let body = pattern(bytes, number as u64);
        put(&first.s3_client(), &format!("before/{number}"), &body).await.unwrap();
        stored.insert(format!("before/{number}"), body);
    }

    let second = places[1].join(&first);
    let third = places[2].join(&first);
    wait_for_copies(&first, 3);
    for node in [&first, &second, &third] {
        verify(&node.s3_client(), &stored).await;
    }

    let clients = Arc::new([first.s3_client(), second.s3_client(), third.s3_client()]);
    let progress = Arc::new(Progress::default());
    let writers: Vec<_> =
        (0..WRITERS).map(|writer| tokio::spawn(write(clients.clone(), writer, progress.clone()))).collect();
    progress.wait_for(WRITES).await;
    first.kill();
    progress.wait_for(2 * WRITES).await;
    progress.stop.store(true, Ordering::Relaxed);
    for writer in writers {
        stored.append(&mut writer.await.unwrap());
    }
    println!("{} acknowledged writes", stored.len());
    verify(&second.s3_client(), &stored).await;
    verify(&third.s3_client(), &stored).await;

    // The node returns with a damaged disk, fetches what it missed, and serves no damaged bytes.
    damage(&directory.path().join("first/extents"));
    // At the repair rate of an idle cluster, the repair could end before the first read, which would then find no
    // damage.
    let slow_repair = ["--set", "storage.repair_bytes_per_second=4MiB", "--set", "storage.repair_adaptive=false"];
    let first = places[0].clone().with_flags(&slow_repair).start();
    verify(&first.s3_client(), &stored).await;
    wait_for_repair(&first);

    // Alone, the node soon refuses both writes and reads.
    second.kill();
    third.kill();
    let begun = Instant::now();
    let refused = put(&first.s3_client(), "alone", b"alone").await.unwrap_err();
    assert!(matches!(refused, Some(500 | 503)), "{refused:?}");
    let read = first.s3_client().get_object().bucket(BUCKET).key("before/1").send().await.unwrap_err();
    assert_eq!(read.raw_response().unwrap().status().as_u16(), 503, "{read:?}");
    println!("a minority refused the requests within {:?}", begun.elapsed());
    let second = places[1].start();
    put_somewhere(&[first.s3_client(), second.s3_client()], "again", b"again").await;
    // The first node may still have damaged shards that no read has needed, so the third one has to stand in for it.
    let _third = places[2].start();
    verify(&second.s3_client(), &stored).await;
}

/// Damages each extent in one of four ways: flips bits, fills half with zeros, truncates it, or overwrites it with
/// another extent.
fn damage(extents: &Path) {
    let mut paths: Vec<_> = fs::read_dir(extents).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let files: Vec<_> = paths.iter().map(|path| fs::read(path).unwrap()).collect();
    for (number, path) in paths.iter().enumerate() {
        let mut bytes = files[number].clone();
        // The rest of the file is allocated in advance.
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        match number % 4 {
            0 => bytes[..end].iter_mut().skip(5_000).step_by(50_000).for_each(|byte| *byte ^= 1),
            1 => bytes[end / 2..end].fill(0),
            2 => bytes.truncate(end / 2),
            _ => bytes.clone_from(&files[0]),
        }
        fs::write(path, bytes).unwrap();
    }
}

/// Waits until all damage that reads found has been repaired.
fn wait_for_repair(node: &Node) {
    node.wait_until("the damage is gone", &["status"], |status| {
        let repair = &status["repair"];
        assert_ne!(repair["bad_local_reads"], 0, "nothing was damaged: {status}");
        status["chunks"]["damaged_chunks"] == 0 && repair["queued"] == 0 && repair["blobs_left"] == 0
    });
}

/// Shared by all writers.
#[derive(Default)]
struct Progress {
    acknowledged: AtomicUsize,
    stop: AtomicBool,
}

impl Progress {
    async fn wait_for(&self, writes: usize) {
        until("writes are acknowledged", async || self.acknowledged.load(Ordering::Relaxed) >= writes).await;
    }
}

/// Writes its own keys, each through a different node, until it is told to stop. Returns the acknowledged objects.
async fn write(clients: Arc<[Client; 3]>, writer: usize, progress: Arc<Progress>) -> Stored {
    let mut stored = Stored::new();
    for number in 0.. {
        if progress.stop.load(Ordering::Relaxed) {
            break;
        }
        let body = pattern(SIZES[number % SIZES.len()] / 2, (writer * 1000 + number) as u64);
        let order: Vec<_> = (0..3).map(|step| clients[(writer + number + step) % 3].clone()).collect();
        let key = put_somewhere(&order, &format!("writer-{writer}/{number}"), &body).await;
        progress.acknowledged.fetch_add(1, Ordering::Relaxed);
        stored.insert(key, body);
    }
    stored
}

/// Tries one node after the other until one acknowledges, like a client behind a load balancer, and returns the key.
/// Each attempt has its own key. If it replaced the object of an attempt whose reply was lost, the killed node would keep
/// that object's blob in its repair queue for seven minutes.
async fn put_somewhere(clients: &[Client], prefix: &str, body: &[u8]) -> String {
    let begun = Instant::now();
    let mut attempt = 0;
    loop {
        let key = format!("{prefix}-{attempt}");
        if put(&clients[attempt % clients.len()], &key, body).await.is_ok() {
            return key;
        }
        attempt += 1;
        assert!(begun.elapsed() < WRITE_MAX, "no node accepted {key} within {WRITE_MAX:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Stores an object. The error is the status of the response, or `None` if there was no response.
async fn put(client: &Client, key: &str, body: &[u8]) -> Result<(), Option<u16>> {
    let sent = client.put_object().bucket(BUCKET).key(key).body(ByteStream::from(body.to_vec())).send().await;
    sent.map(drop).map_err(|error| error.raw_response().map(|response| response.status().as_u16()))
}

/// Checks that every acknowledged object is listed and has the right bytes.
async fn verify(client: &Client, stored: &Stored) {
    let client = with_retries(client);
    let mut listed = Vec::new();
    let mut pages = client.list_objects_v2().bucket(BUCKET).into_paginator().send();
    while let Some(page) = pages.next().await {
        listed.extend(page.unwrap().contents().iter().map(|object| object.key().unwrap().to_owned()));
    }
    for (key, body) in stored {
        assert!(listed.contains(key), "{key} is not listed");
        let got = client.get_object().bucket(BUCKET).key(key).send().await.unwrap().body.collect().await.unwrap();
        assert!(got.into_bytes() == body[..], "{key} has wrong bytes");
    }
}
