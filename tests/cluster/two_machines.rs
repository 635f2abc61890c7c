//! Tests mirrors of two machines (docs/internals/two-machines.md): with a tiebreaker, with an operator who lets the
//! survivor continue, and with an operator who lets both machines continue.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde_json::{Value, json};
use tokio::task::{block_in_place, spawn_blocking};

use crate::fleet::Fleet;
use crate::member::{FleetOptions, Member};
use crate::node::error_of;
use crate::until::until;
use crate::user::{Stored, User};

const ONE_DISK: FleetOptions = FleetOptions { flags: &["--set", "cluster.mirror_after=1s"], ..FleetOptions::PLAIN };
const TWO_DISKS: FleetOptions = FleetOptions { disks: 2, ..ONE_DISK };
const ACCEPT_RISK: &[&str] = &["--accept-risk"];
const DIVERGED_ALARM: &str = "OnggiMachinesDiverged";
/// The key of an object that is overwritten while a machine is away.
const CHANGED: &str = "changed";

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn with_a_tiebreaker_either_data_machine_may_fail() {
    let mut fleet = block_in_place(|| {
        let mut fleet = Fleet::bootstrap_on_loopback(ONE_DISK);
        fleet.join();
        fleet.join_tiebreaker();
        fleet
    });
    until_mirrored(&fleet).await;
    let user = User::create(&fleet).await;
    let mut stored = user.store_each_size(0).await;

    for (round, (lost, survivor)) in (1..).zip([(0, 1), (1, 0)]) {
        until_mirrored(&fleet).await;
        block_in_place(|| fleet.members[lost].kill());
        let user = user.through(&fleet.members[survivor]);
        user.verify(&stored).await;
        stored.append(&mut user.store_each_size(round).await);
        until_incomplete(&fleet.members[survivor]).await;
        block_in_place(|| fleet.members[lost].start(None));
    }
    until_mirrored(&fleet).await;
    user.through(&fleet.members[2]).verify(&stored).await;
    let tiebreaker = block_in_place(|| fleet.members[2].admin(&["status"])).unwrap();
    assert_eq!(tiebreaker["chunks"]["live_bytes"], 0, "the tiebreaker stores object data");
    let refused = block_in_place(|| fleet.members[1].admin(&["node", "drain", "1"])).unwrap_err();
    assert!(refused.contains("would be left"), "a data machine and a tiebreaker are too few: {refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn without_a_tiebreaker_the_operator_lets_the_survivor_continue() {
    let mut fleet = block_in_place(|| Fleet::bootstrap_on_loopback(TWO_DISKS));
    let first = User::create(&fleet).await;
    let mut stored = first.store_each_size(0).await;
    first.store(CHANGED, b"before").await;
    block_in_place(|| fleet.join());
    let second = first.through(&fleet.members[1]);
    until_mirrored(&fleet).await;
    stored.append(&mut second.store_each_size(1).await);

    let refused = block_in_place(|| fleet.members[1].recover_survivor(ACCEPT_RISK));
    assert!(!refused.status.success(), "the second machine continues alone while the first one answers");
    until_mirrored(&fleet).await;

    block_in_place(|| fleet.members[0].kill());
    let files = peer_files(&fleet.members[1]);
    let warned = block_in_place(|| fleet.members[1].recover_survivor(&[]));
    assert!(!warned.status.success());
    assert!(error_of(&warned).contains("--accept-risk"), "{}", error_of(&warned));
    assert!(!error_of(&warned).contains("\\n"), "line ends are escaped: {}", error_of(&warned));
    assert_eq!(peer_files(&fleet.members[1]), files);
    // Neither of the two commands takes effect later.
    until("the second machine answers 503", async || second.refusal_of_read(CHANGED).await == Some(503)).await;

    continue_alone(&fleet.members[1]);
    second.verify(&stored).await;
    let is_alone = |status: &Value| status["safety"]["mirror"]["continues_alone"] == true;
    until_status(&fleet.members[1], "the machine continues alone", is_alone).await;
    second.verify(&one_object(CHANGED, b"before")).await;
    stored.append(&mut second.store_each_size(2).await);
    second.store(CHANGED, b"after").await;
    stored.append(&mut one_object(CHANGED, b"after"));

    // The reads are repeated while the first machine starts, and fail the test if one finds an old or a missing object.
    let mut returning = fleet.members.remove(0);
    let started = spawn_blocking(move || {
        returning.start(None);
        returning
    });
    first.verify(&one_object(CHANGED, b"after")).await;
    first.verify(&stored).await;
    fleet.members.insert(0, started.await.unwrap());
    until_mirrored(&fleet).await;

    block_in_place(|| fleet.members[1].kill());
    until_incomplete(&fleet.members[0]).await;
    continue_alone(&fleet.members[0]);
    first.verify(&stored).await;
    first.verify(&first.store_each_size(3).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn machines_that_have_both_continued_alone_stay_apart_and_raise_an_alarm() {
    let mut fleet = block_in_place(|| Fleet::bootstrap_on_loopback(ONE_DISK));
    let user = User::create(&fleet).await;
    user.store("common", b"common").await;
    block_in_place(|| fleet.join());
    until_mirrored(&fleet).await;
    block_in_place(|| fleet.members.iter_mut().for_each(Member::kill));

    let own_key = |member: &Member| format!("only on {}", member.number);
    for member in &mut fleet.members {
        // A stopped server finds the request at its next start.
        continue_alone(member);
        block_in_place(|| member.start(None));
        user.through(member).store(&own_key(member), b"own").await;
        block_in_place(|| member.kill());
    }
    block_in_place(|| fleet.heal());

    for member in &fleet.members {
        let has_alarm =
            |status: &Value| status["alarms"].as_array().unwrap().iter().any(|alarm| alarm["name"] == DIVERGED_ALARM);
        until_status(member, "the alarm is raised", has_alarm).await;
    }
    for (here, there) in [(0, 1), (1, 0)] {
        let user = user.through(&fleet.members[here]);
        user.verify(&one_object("common", b"common")).await;
        user.verify(&one_object(&own_key(&fleet.members[here]), b"own")).await;
        let foreign = own_key(&fleet.members[there]);
        until(&format!("{foreign} is missing"), async || user.refusal_of_read(&foreign).await == Some(404)).await;
        user.verify(&user.store_each_size(here as u64).await).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_machine_continues_alone_after_one_of_its_two_disks_was_removed() {
    let mut fleet = block_in_place(|| Fleet::bootstrap_on_loopback(TWO_DISKS));
    let first = User::create(&fleet).await;
    let stored = first.store_each_size(0).await;
    block_in_place(|| fleet.join());
    until_mirrored(&fleet).await;
    let change_disk = |command| block_in_place(|| fleet.members[0].admin(&["node", command, "3"]));
    change_disk("drain").unwrap();
    until("the disk is removed", async || change_disk("remove").is_ok()).await;
    until_status(&fleet.members[1], "the disk is closed", |status| status["drives"][1].is_null()).await;
    until_mirrored(&fleet).await;

    block_in_place(|| fleet.members[0].kill());
    until_incomplete(&fleet.members[1]).await;
    continue_alone(&fleet.members[1]);
    first.through(&fleet.members[1]).verify(&stored).await;
}

fn continue_alone(member: &Member) {
    let output = block_in_place(|| member.recover_survivor(ACCEPT_RISK));
    assert!(output.status.success(), "machine {}: {}", member.number, error_of(&output));
}

/// Waits until every machine says that either data machine has everything.
async fn until_mirrored(fleet: &Fleet) {
    let has_tiebreaker = fleet.members.iter().any(|member| member.is_tiebreaker);
    let complete = json!({ "has_tiebreaker": has_tiebreaker, "is_complete": true, "continues_alone": false });
    let is_mirrored = |status: &Value| {
        let safety = &status["safety"];
        safety["mirror"] == complete && safety["hosts_may_fail"] == u64::from(has_tiebreaker)
    };
    for member in &fleet.members {
        until_status(member, "the mirror is complete", is_mirrored).await;
    }
}

/// Waits until the survivor has noticed that the other data machine is down.
async fn until_incomplete(survivor: &Member) {
    until_status(survivor, "the mirror is incomplete", |status| status["safety"]["mirror"]["is_complete"] == false)
        .await;
}

async fn until_status(member: &Member, what: &str, is_so: impl Fn(&Value) -> bool) {
    let status_is_so = async || block_in_place(|| member.admin(&["status"])).is_ok_and(|status| is_so(&status));
    until(&format!("machine {}: {what}", member.number), status_is_so).await;
}

fn one_object(key: &str, body: &[u8]) -> Stored {
    Stored::from([(key.to_owned(), body.to_vec())])
}

/// Returns the files in the directories in which a request or a fence would appear.
fn peer_files(member: &Member) -> BTreeSet<PathBuf> {
    let entries = member.data_dirs().iter().flat_map(|data_dir| std::fs::read_dir(data_dir.join("peer")).unwrap());
    entries.map(|entry| entry.unwrap().path()).collect()
}
