//! Tests one process with four disks. The data of one user is spread over all disks, and any disk may fail. No data is
//! lost then, reads and writes continue, and another disk may fail once the lost copies are rebuilt. A machine that is
//! added takes its share of the data.

mod codes;

use std::collections::BTreeMap;
use std::fs::DirEntry;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use futures::{StreamExt as _, stream};
use serde_json::Value;
use tokio::task::block_in_place;

use crate::checker::Keeps;
use crate::fleet::Fleet;
use crate::load::TestBucket;
use crate::member::{FleetOptions, Member};
use crate::s3_client::pattern;
use crate::until::until;

const DISKS: usize = 4;
/// A lost disk is replaced after the shortest allowed delay.
const OPTIONS: FleetOptions =
    FleetOptions { disks: DISKS, flags: &["--set", "cluster.repair_after=10s"], ..FleetOptions::PLAIN };
/// Larger bodies are uploaded in parts.
const PART_BYTES: usize = 5 << 20;
/// Object sizes: inline, one chunk, two chunks, and two parts.
const SIZES: [usize; 4] = [4 << 10, 200 << 10, PART_BYTES, PART_BYTES + 100_000];
const WRITERS: u64 = 2;
const READS_AT_ONCE: usize = 8;
const OBJECTS: usize = 40;
const OBJECT_BYTES: usize = 1 << 20;
const EMPTY_BLOCK: [u8; 4096] = [0; 4096];

/// The acknowledged bodies, by key.
type Stored = BTreeMap<String, Vec<u8>>;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_of_four_disks_fails_and_later_another_one() {
    let mut fleet = block_in_place(one_machine);
    let user = User::create(&fleet).await;
    let mut stored = user.store_each_size(1).await;

    let stop = Arc::<AtomicBool>::default();
    let writers: Vec<_> = (1..=WRITERS).map(|writer| tokio::spawn(user.clone().write(writer, stop.clone()))).collect();
    block_in_place(|| lose_disk(&fleet, 4));
    stored.append(&mut user.store_each_size(2).await);
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        stored.append(&mut writer.await.unwrap());
    }
    user.verify(&stored).await;

    block_in_place(|| {
        fleet.members[0].kill();
        fleet.members[0].start(None);
    });
    user.verify(&stored).await;

    block_in_place(|| {
        // Volumes get new disks before groups do. Until then, a process that has just started may believe that the lost
        // disk is up.
        fleet.wait("no group is on the lost disk", |status| node(status, 4)["groups"] == 0);
        fleet.wait_until_settled();
        // The first disk also holds the files that belong to the whole process.
        lose_disk(&fleet, 1);
    });
    user.verify(&stored).await;
    user.verify(&user.store_each_size(3).await).await;
    block_in_place(|| fleet.members.iter_mut().for_each(Member::stop));
    fleet.assert_no_alarms();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_one_user_stores_lies_on_all_disks() {
    let fleet = block_in_place(one_machine);
    let user = User::create(&fleet).await;
    for number in 0..OBJECTS {
        user.store(&number.to_string(), &pattern(OBJECT_BYTES, number as u64)).await;
    }
    let written: Vec<usize> = fleet.members[0].data_dirs().iter().map(|data_dir| written_bytes(data_dir)).collect();
    assert!(written.iter().all(|bytes| *bytes > OBJECT_BYTES), "a disk has nothing: {written:?}");
    let tenths = 10 * written.iter().sum::<usize>() / (OBJECTS * OBJECT_BYTES);
    assert_eq!(tenths, 15, "2 + 1 shards take half as much again as the bodies: {written:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_machine_that_is_added_takes_its_share_of_what_is_stored() {
    // Each node gets its own disk image, because no data moves to a nearly full disk, and the test machine's disk may
    // be nearly full.
    const COUNTED_SOON: FleetOptions =
        FleetOptions { flags: &["--set", "storage.repair_interval=5s"], ..FleetOptions::EQUIPPED };
    let mut fleet = block_in_place(|| Fleet::three_nodes(COUNTED_SOON));
    let user = User::create(&fleet).await;
    let mut stored = Stored::new();
    for number in 0..3 * OBJECTS {
        let key = number.to_string();
        let body = pattern(OBJECT_BYTES, number as u64);
        user.store(&key, &body).await;
        stored.insert(key, body);
    }
    block_in_place(|| fleet.join());
    until("no machine has a third less than another", async || {
        let live = |member: &Member| member.admin(&["status"]).ok()?["chunks"]["live_bytes"].as_u64();
        let held: Option<Vec<u64>> = block_in_place(|| fleet.members.iter().map(live).collect());
        held.is_some_and(|held| held.iter().min().unwrap() * 3 > held.iter().max().unwrap() * 2)
    })
    .await;
    block_in_place(|| fleet.wait_until_settled());
    user.verify(&stored).await;
}

/// Starts a process, and returns when its disks share all groups and volumes.
fn one_machine() -> Fleet {
    let fleet = Fleet::bootstrap(OPTIONS);
    // Volumes are created on a new disk before groups move there.
    fleet.wait("every disk has groups", |status| {
        let nodes = status["nodes"].as_array().unwrap();
        nodes.len() == DISKS && nodes.iter().all(|node| node["groups"] != 0)
    });
    fleet.wait_until_settled();
    fleet
}

/// Returns when the process has marked the disk failed. Nodes are numbered in the order of their directories.
fn lose_disk(fleet: &Fleet, number: usize) {
    fleet.members[0].lose_disk(number - 1);
    fleet.wait(&format!("disk {number} is marked failed"), |status| node(status, number)["up"] == false);
}

fn node(status: &Value, number: usize) -> &Value {
    status["nodes"].as_array().unwrap().iter().find(|node| node["id"] == number).unwrap()
}

/// Returns how many bytes of the extents have been written. Extents are preallocated, so their file sizes do not show
/// this.
fn written_bytes(data_dir: &Path) -> usize {
    let written = |extent: std::io::Result<DirEntry>| {
        let bytes = std::fs::read(extent.unwrap().path()).unwrap();
        let blocks = bytes.chunks(EMPTY_BLOCK.len()).filter(|block| **block != EMPTY_BLOCK[..block.len()]);
        blocks.count() * EMPTY_BLOCK.len()
    };
    std::fs::read_dir(data_dir.join("extents")).unwrap().map(written).sum()
}

/// A user with one bucket.
#[derive(Clone)]
struct User {
    client: Client,
    bucket: String,
}

impl User {
    async fn create(fleet: &Fleet) -> Self {
        let bucket = TestBucket::prepare(fleet, "bucket", Keeps::Latest).await;
        Self { client: bucket.client(&fleet.members[0].s3), bucket: bucket.name }
    }

    async fn store_each_size(&self, round: u64) -> Stored {
        let mut stored = Stored::new();
        for (seed, bytes) in (10 * round..).zip(SIZES) {
            let key = format!("round-{round}/{bytes}");
            let body = pattern(bytes, seed);
            self.store(&key, &body).await;
            stored.insert(key, body);
        }
        stored
    }

    /// Stores an object, and retries like an application, because a group may have to elect a new leader first.
    async fn store(&self, key: &str, body: &[u8]) {
        until(&format!("{key} is stored"), async || self.put(key, body).await.is_some()).await;
    }

    /// Writes small objects until it is told to stop, and returns those that were acknowledged.
    async fn write(self, writer: u64, stop: Arc<AtomicBool>) -> Stored {
        let mut stored = Stored::new();
        for number in 0.. {
            if stop.load(Ordering::Relaxed) {
                break;
            }
            let bytes = SIZES[number as usize % 2];
            let key = format!("writer-{writer}/{number}");
            let body = pattern(bytes, writer * 1_000_000 + number);
            if self.put(&key, &body).await.is_some() {
                stored.insert(key, body);
            }
        }
        stored
    }

    /// Stores an object. Returns `None` unless it was acknowledged.
    async fn put(&self, key: &str, body: &[u8]) -> Option<()> {
        if body.len() > PART_BYTES {
            return self.upload(key, body).await;
        }
        let put = self.client.put_object().bucket(&self.bucket).key(key).body(ByteStream::from(body.to_vec()));
        put.send().await.ok().map(drop)
    }

    async fn upload(&self, key: &str, body: &[u8]) -> Option<()> {
        let begun = self.client.create_multipart_upload().bucket(&self.bucket).key(key).send().await.ok()?;
        let id = begun.upload_id?;
        let mut parts = Vec::new();
        for (number, part) in (1..).zip(body.chunks(PART_BYTES)) {
            let request = self.client.upload_part().bucket(&self.bucket).key(key).upload_id(&id).part_number(number);
            let sent = request.body(ByteStream::from(part.to_vec())).send().await.ok()?;
            parts.push(CompletedPart::builder().part_number(number).set_e_tag(sent.e_tag).build());
        }
        let parts = CompletedMultipartUpload::builder().set_parts(Some(parts)).build();
        let complete = self.client.complete_multipart_upload().bucket(&self.bucket).key(key).upload_id(&id);
        complete.multipart_upload(parts).send().await.ok().map(drop)
    }

    /// Reads and checks every object, and retries each until it is served.
    async fn verify(&self, stored: &Stored) {
        stream::iter(stored).for_each_concurrent(READS_AT_ONCE, |(key, body)| self.verify_object(key, body)).await;
    }

    async fn verify_object(&self, key: &str, body: &[u8]) {
        until(&format!("{key} is served"), async || self.is_served(key, body).await).await;
    }

    /// Returns whether the object is served. Panics if it is missing or has wrong bytes.
    async fn is_served(&self, key: &str, body: &[u8]) -> bool {
        match self.client.get_object().bucket(&self.bucket).key(key).send().await {
            Ok(reply) => {
                // The connection is cut if the disk fails in the middle of a body.
                let Ok(read) = reply.body.collect().await else { return false };
                assert!(read.into_bytes() == body[..], "{key} has wrong bytes");
                true
            }
            Err(error) => {
                let status = error.raw_response().map(|response| response.status().as_u16());
                assert_ne!(status, Some(404), "{key} was acknowledged and is missing");
                false
            }
        }
    }
}
