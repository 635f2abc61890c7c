//! Tests the default codes across machines and zones (docs/internals/codes.md): the space that they take, the losses
//! that they survive, and a drain that needs a narrower code.

use serde_json::Value;
use tokio::task::block_in_place;

use super::{Stored, User, node, written_bytes};
use crate::fleet::Fleet;
use crate::member::{FleetOptions, Member};
use crate::proof::rounds;
use crate::s3_client::pattern;
use crate::until::until;

const LARGE_OBJECTS: usize = 10;
const LARGE_BYTES: usize = 2 << 20;
/// The fewest and the most bytes on disk for a hundred bytes of large objects. 6+2 shards take 133.
const STORED_PERCENT_MIN: usize = 130;
const STORED_PERCENT_MAX: usize = 140;
const ZONES: [&str; 3] = ["rack-0", "rack-1", "rack-2"];
/// The flag places the founder. The zone of a join token takes precedence over it.
const IN_FIRST_ZONE: FleetOptions = FleetOptions { flags: &["--zone", "rack-0"], ..FleetOptions::PLAIN };

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn four_machines_with_two_disks_lose_a_machine_or_two_disks_and_become_three() {
    let mut fleet = block_in_place(|| {
        let mut fleet = Fleet::bootstrap(FleetOptions { disks: 2, ..FleetOptions::EQUIPPED });
        (1..4).for_each(|_| fleet.join());
        wait_until_stores(&fleet, "6+2 shards", [2, 1, 0]);
        fleet
    });
    let user = User::create(&fleet).await;
    let mut stored = store_large_objects(&fleet, &user).await;
    stored.append(&mut user.store_each_size(1).await);
    let last = block_in_place(|| disks_of(&fleet.members[3])[0]);
    block_in_place(|| check_plan(&fleet, last));

    block_in_place(|| fleet.members[3].kill());
    stored.append(&mut user.store_each_size(2).await);
    user.verify(&stored).await;
    block_in_place(|| {
        fleet.heal();
        wait_until_stores(&fleet, "6+2 shards", [2, 1, 0]);
    });

    let identities = block_in_place(|| [1, 2].map(|machine| take_second_disk(&fleet, machine)));
    stored.append(&mut user.store_each_size(3).await);
    user.verify(&stored).await;
    block_in_place(|| {
        for (member, identity) in fleet.members[1..].iter_mut().zip(identities) {
            member.kill();
            std::fs::write(member.data_dirs()[1].join("drive.json"), identity).unwrap();
        }
        fleet.heal();
        fleet.wait_until_available();
        remove_last_machine(&mut fleet, last);
        wait_until_stores(&fleet, "4+2 shards", [2, 1, 0]);
        fleet.members[2].kill();
    });
    user.verify(&stored).await;
    block_in_place(|| fleet.members.iter_mut().for_each(Member::stop));
    fleet.assert_no_alarms();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn six_machines_in_three_zones_lose_a_zone() {
    let mut fleet = block_in_place(|| {
        let mut fleet = Fleet::bootstrap(IN_FIRST_ZONE);
        (1..6).for_each(|machine| fleet.join_in(ZONES[machine % ZONES.len()]));
        wait_until_stores(&fleet, "4+2 shards", [2, 2, 1]);
        fleet
    });
    let text = block_in_place(|| fleet.members[0].admin_text(&["status"]));
    assert!(text.contains("Survives the loss of 2 disks, 2 machines or 1 zone"), "{text}");
    let user = User::create(&fleet).await;
    let mut stored = user.store_each_size(0).await;
    for round in 0..rounds(1) {
        let dark = round % ZONES.len();
        block_in_place(|| {
            fleet.heal();
            wait_until_stores(&fleet, "4+2 shards", [2, 2, 1]);
            fleet.members.iter_mut().skip(dark).step_by(ZONES.len()).for_each(Member::kill);
        });
        let user = user.through(&fleet.members[dark + 1]);
        stored.append(&mut user.store_each_size(round as u64 + 1).await);
        user.verify(&stored).await;
    }
    block_in_place(|| fleet.members.iter_mut().for_each(Member::stop));
    fleet.assert_no_alarms();
}

/// Waits until nothing moves, and the status shows this code and that so many disks, machines and zones may fail.
fn wait_until_stores(fleet: &Fleet, code: &str, may_fail: [u64; 3]) {
    fleet.wait_until_settled();
    fleet.wait_for(&format!("{code} survive {may_fail:?}"), &["status"], |status| {
        let safety = &status["safety"];
        safety["code"] == code && figures(safety) == may_fail && safety["volumes_moving"] == 0
    });
}

/// Returns how many disks, machines and zones may fail according to a status or a plan.
fn figures(report: &Value) -> [u64; 3] {
    ["disks_may_fail", "hosts_may_fail", "zones_may_fail"].map(|field| report[field].as_u64().unwrap())
}

/// Stores large objects, and checks how much the disks have written for them.
async fn store_large_objects(fleet: &Fleet, user: &User) -> Stored {
    let data_dirs = || fleet.members.iter().flat_map(Member::data_dirs);
    let on_disks = || block_in_place(|| data_dirs().map(|data_dir| written_bytes(data_dir)).sum::<usize>());
    let before = on_disks();
    let mut stored = Stored::new();
    for number in 0..LARGE_OBJECTS {
        let key = format!("large/{number}");
        let body = pattern(LARGE_BYTES, 100 + number as u64);
        user.store(&key, &body).await;
        stored.insert(key, body);
    }
    // A write leaves out a slow or stalled disk, which gets its shard by a later repair.
    let mut percent: usize = 0;
    until(&format!("the disks have {STORED_PERCENT_MIN} % of the objects' bytes"), async || {
        percent = (100 * (on_disks() - before)).div_ceil(LARGE_OBJECTS * LARGE_BYTES);
        percent >= STORED_PERCENT_MIN
    })
    .await;
    assert!(percent <= STORED_PERCENT_MAX, "the disks have {percent} % of the objects' bytes");
    stored
}

/// Checks that `onggi admin plan` describes the running cluster, and the one without the machine of the disk `last`.
fn check_plan(fleet: &Fleet, last: usize) {
    let machine = node(&fleet.admin(&["node", "list"]), last)["host"].to_string();
    let now = fleet.admin(&["plan"]);
    let smaller = fleet.admin(&["plan", "--remove-machine", &machine]);
    for (plan, disks, code) in [(&now, 8, "6+2 shards"), (&smaller, 6, "4+2 shards")] {
        assert!(plan["disks"] == disks && plan["code"] == code && figures(plan) == [2, 1, 0], "{plan:#}");
    }
    assert!(smaller["usable_bytes"].as_u64().unwrap() < now["usable_bytes"].as_u64().unwrap(), "{smaller:#}");
}

/// Returns the numbers of a machine's disks, in the order of its directories.
fn disks_of(member: &Member) -> Vec<usize> {
    let status = member.admin(&["status"]).unwrap();
    status["drives"].as_array().unwrap().iter().map(|disk| disk["node"].as_u64().unwrap() as usize).collect()
}

/// Takes a disk from a running machine, and returns the file with which it can be used again.
fn take_second_disk(fleet: &Fleet, machine: usize) -> Vec<u8> {
    let member = &fleet.members[machine];
    let disk = disks_of(member)[1];
    let identity = std::fs::read(member.data_dirs()[1].join("drive.json")).unwrap();
    member.lose_disk(1);
    fleet.wait(&format!("disk {disk} is marked failed"), |status| node(status, disk)["up"] == false);
    identity
}

/// Drains and removes the last machine, which has this disk.
fn remove_last_machine(fleet: &mut Fleet, disk: usize) {
    let number = disk.to_string();
    fleet.admin(&["node", "drain", &number, "--machine"]);
    fleet.wait("the machine is empty", |status| {
        let host = &node(status, disk)["host"];
        let mut disks = status["nodes"].as_array().unwrap().iter().filter(|other| other["host"] == *host);
        disks.all(|other| other["groups"] == 0 && other["groups_to_come"] == 0 && other["volumes"] == 0)
    });
    fleet.members.pop().unwrap().stop();
    fleet.admin(&["node", "remove", &number, "--machine"]);
}
