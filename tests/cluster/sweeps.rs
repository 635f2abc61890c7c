//! Tests that each node frees only data without references. A copy that must be repaired although nothing failed was
//! freed too early.

use std::thread::sleep;
use std::time::{Duration, Instant};

use aws_sdk_s3::primitives::ByteStream;
use serde_json::Value;
use tokio::task::block_in_place;

use crate::checker::Keeps;
use crate::fleet::{Fleet, WAIT_MAX};
use crate::load::TestBucket;
use crate::member::{FleetOptions, Member};
use crate::s3_client::{pattern, with_retries};

const OBJECTS: usize = 40;
/// Size of each object, which is stored in one chunk.
const OBJECT_BYTES: usize = 100_000;
const DELETED: &str = "deleted";
/// No fault delays an upload here, so the grace period can be shorter than in the other tests.
const OPTIONS: FleetOptions = FleetOptions {
    flags: &["--set", "storage.sweep_grace=15s", "--set", "storage.sweep_interval=2s"],
    ..FleetOptions::PLAIN
};
/// The grace period in `OPTIONS`.
const SWEEP_GRACE: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(500);

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn referenced_blobs_stay_on_every_node() {
    let mut fleet = block_in_place(|| Fleet::three_nodes(OPTIONS));
    let bucket = TestBucket::prepare(&fleet, "kept", Keeps::Latest).await;
    let objects: Vec<String> = (0..OBJECTS).map(|object| object.to_string()).chain([DELETED.to_owned()]).collect();
    for (number, object) in objects.iter().enumerate() {
        let client = with_retries(&bucket.client(&fleet.members[number % 3].s3));
        let body = ByteStream::from(pattern(OBJECT_BYTES, number as u64));
        client.put_object().bucket(&bucket.name).key(object).body(body).send().await.unwrap();
    }
    // A write is acknowledged with two copies. The third may come by a repair that no queue shows yet.
    let has_all_chunks = |status: &Value| status["chunks"]["chunks"].as_u64().unwrap() >= objects.len() as u64;
    block_in_place(|| wait_for_all(&fleet, "the node has a copy of each object", has_all_chunks));
    let stored = Instant::now();
    let before: Vec<Value> = block_in_place(|| {
        wait_for_all(&fleet, "nothing is left to be repaired", nothing_to_repair);
        fleet.members.iter().map(status).collect()
    });
    // After this wait, all blobs are old enough to be freed. A younger blob may still get its reference, so a node that
    // compares its volumes would fetch the deleted one again from a node that has not freed it yet.
    block_in_place(|| sleep(SWEEP_GRACE.saturating_sub(stored.elapsed())));
    let client = with_retries(&bucket.client(&fleet.members[0].s3));
    client.delete_object().bucket(&bucket.name).key(DELETED).send().await.unwrap();
    block_in_place(|| {
        wait_for_all(&fleet, "the deleted object is freed", |status| status["sweep"]["freed"] == 1);
        for member in &fleet.members {
            let before = passes(&status(member));
            wait(member, "two more passes", |status| passes(status) >= before + 2);
        }
    });

    for member in &fleet.members {
        let client = with_retries(&bucket.client(&member.s3));
        for (number, object) in objects.iter().take(OBJECTS).enumerate() {
            let read = client.get_object().bucket(&bucket.name).key(object).send().await.unwrap();
            let bytes = read.body.collect().await.unwrap().into_bytes();
            assert!(bytes == pattern(OBJECT_BYTES, number as u64), "object {object} through node {}", member.number);
        }
    }
    block_in_place(|| wait_for_all(&fleet, "nothing is left to be repaired", nothing_to_repair));
    for (member, before) in fleet.members.iter().zip(before) {
        let after = status(member);
        for count in ["repaired_chunks", "bad_local_reads", "unrepairable"] {
            assert_eq!(after["repair"][count], before["repair"][count], "{count} of node {}: {after:#}", member.number);
        }
    }
    block_in_place(|| fleet.members.iter_mut().for_each(Member::stop));
    fleet.assert_no_alarms();
}

fn wait_for_all(fleet: &Fleet, what: &str, is_so: impl Fn(&Value) -> bool) {
    fleet.members.iter().for_each(|member| wait(member, what, &is_so));
}

fn wait(member: &Member, what: &str, is_so: impl Fn(&Value) -> bool) {
    let begun = Instant::now();
    loop {
        let status = status(member);
        if is_so(&status) {
            return;
        }
        assert!(
            begun.elapsed() < WAIT_MAX,
            "not reached within {WAIT_MAX:?}: {what}, node {}: {status:#}",
            member.number
        );
        sleep(POLL);
    }
}

fn nothing_to_repair(status: &Value) -> bool {
    status["repair"]["queued"] == 0 && status["repair"]["blobs_left"] == 0
}

fn passes(status: &Value) -> u64 {
    status["sweep"]["passes"].as_u64().unwrap()
}

fn status(member: &Member) -> Value {
    member.admin(&["status"]).unwrap()
}
