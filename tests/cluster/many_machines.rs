//! Tests a cluster in which not all machines are neighbours, so that gossip is passed on, and in which only one disk of
//! each machine has the system group.

use std::collections::BTreeSet;

use tokio::task::block_in_place;

use crate::fleet::Fleet;
use crate::member::{FleetOptions, Member};
use crate::until::eventually;
use crate::user::User;

const MACHINES: usize = 11;
const TWO_DISKS: FleetOptions = FleetOptions { disks: 2, ..FleetOptions::PLAIN };

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn eleven_machines_notice_a_lost_disk_and_a_lost_machine_and_start_again_together() {
    let mut fleet = block_in_place(|| {
        let mut fleet = Fleet::bootstrap_on_loopback(TWO_DISKS);
        (1..MACHINES).for_each(|_| fleet.join());
        fleet.wait("all disks have joined", |status| status["nodes"].as_array().unwrap().len() == 2 * MACHINES);
        fleet.wait_until_settled();
        fleet
    });
    let user = User::create(&fleet).await;
    let last = user.through(&fleet.members[MACHINES - 1]);
    let mut stored = last.store_each_size(1).await;
    wait_until_all_count_as_down(&fleet, 0).await;

    // The first disk of a machine makes its gossip.
    fleet.members[MACHINES - 1].lose_disk(0);
    wait_until_all_count_as_down(&fleet, 1).await;
    stored.append(&mut last.store_each_size(2).await);
    block_in_place(|| fleet.wait_until_settled());

    block_in_place(|| fleet.members[4].kill());
    wait_until_all_count_as_down(&fleet, 3).await;
    stored.append(&mut user.store_each_size(3).await);
    last.verify(&stored).await;

    block_in_place(|| {
        fleet.members.iter_mut().for_each(Member::kill);
        fleet.heal();
    });
    wait_until_all_count_as_down(&fleet, 1).await;
    for member in [4, MACHINES - 1] {
        user.through(&fleet.members[member]).verify(&stored).await;
    }
    fleet.assert_no_alarms();
}

/// Waits until all running machines agree on which disks are down, and on this number of them.
async fn wait_until_all_count_as_down(fleet: &Fleet, disks: usize) {
    eventually(&format!("all machines count the same {disks} disks as down"), async || {
        let running = fleet.members.iter().filter(|member| member.is_running());
        let opinions: BTreeSet<Option<Vec<u64>>> = block_in_place(|| running.map(disks_down).collect());
        opinions.len() == 1 && opinions.iter().flatten().any(|down| down.len() == disks)
    })
    .await;
}

fn disks_down(member: &Member) -> Option<Vec<u64>> {
    let list = member.admin(&["node", "list"]).ok()?;
    let down = list["nodes"].as_array()?.iter().filter(|node| node["up"] == false);
    down.map(|node| node["id"].as_u64()).collect()
}
