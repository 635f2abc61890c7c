//! Tests one process with four disks. The data of one user is spread over all disks, and any disk may fail. No data is
//! lost then, reads and writes continue, and another disk may fail once the lost copies are rebuilt. A machine that is
//! added takes its share of the data.

mod codes;

use std::fs::DirEntry;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value;
use tokio::task::block_in_place;

use crate::fleet::Fleet;
use crate::member::{FleetOptions, Member};
use crate::s3_client::pattern;
use crate::until::eventually;
use crate::user::{Stored, User};

const DISKS: usize = 4;
/// A lost disk is replaced after the shortest allowed delay.
const OPTIONS: FleetOptions =
    FleetOptions { disks: DISKS, flags: &["--set", "cluster.repair_after=10s"], ..FleetOptions::PLAIN };
const WRITERS: u64 = 2;
const OBJECTS: usize = 40;
const OBJECT_BYTES: usize = 1 << 20;
const EMPTY_BLOCK: [u8; 4096] = [0; 4096];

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
    eventually("no machine has a third less than another", async || {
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
