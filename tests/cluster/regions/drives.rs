//! Tests a drive that people use in two regions of three nodes each, while nodes are killed and the regions are cut off
//! from each other. In the end, both regions must have the same files, including all acknowledged files that nobody
//! replaced or deleted.

mod person;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use rand::RngExt as _;
use serde_json::{Value, json};
use tokio::task::{JoinHandle, block_in_place};

use super::{NAMES, peer, run_fault_round};
use crate::files::{Client, Replica};
use crate::fleet::{Fleet, WAIT_MAX};
use crate::member::{FleetOptions, Member};
use crate::proof::{is_complete, seeded};
use person::{Contents, Person};

const USER: &str = "ana";
/// The number of simulated users in each region.
const PEOPLE: usize = 3;
const READS_AT_ONCE: usize = 8;
const POLL: Duration = Duration::from_millis(500);
/// The minimum number of steps. With fewer, a run proves little.
const STEPS_MIN: usize = 100;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_drive_in_two_regions_loses_nothing() {
    let mut random = seeded();
    // Use a single group, whose leader reconciles the drives.
    let options = FleetOptions { groups: 1, ..FleetOptions::EQUIPPED };
    let mut home = block_in_place(|| Fleet::three_nodes(options));
    let mut away = block_in_place(|| Fleet::bootstrap_beside(&home, options).grown_to_three());
    let at_home = Client::sign_up(&home, USER).await;
    block_in_place(|| send_users(&home, &away));
    let at_away = Client::sign_in(&away, USER).await;

    let stop = Arc::<AtomicBool>::default();
    let steps = Arc::<AtomicUsize>::default();
    let contents = Contents::default();
    let people: Vec<JoinHandle<()>> = [&at_home, &at_away]
        .into_iter()
        .flat_map(|client| [client; PEOPLE])
        .map(|client| {
            let person = Person::new(client.clone(), contents.clone(), random.random());
            tokio::spawn(person.run(stop.clone(), steps.clone()))
        })
        .collect();
    for round in 0.. {
        let before = steps.load(Ordering::Relaxed);
        if is_complete(round, 3, before > STEPS_MIN) {
            break;
        }
        let harm = block_in_place(|| run_fault_round(&mut [&mut home, &mut away], round, &mut random));
        println!("{harm}: {} steps meanwhile", steps.load(Ordering::Relaxed) - before);
        assert!(people.iter().all(|person| !person.is_finished()), "a person failed: see above");
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    stop.store(true, Ordering::Relaxed);
    for person in people {
        person.await.unwrap();
    }

    let tree = wait_until_same(&home, &at_home, &at_away).await;
    contents.check(&tree);
    for client in [&at_home, &at_away] {
        let files = futures::stream::iter(tree.files_below(""));
        let read = async |(path, hash): (String, String)| assert_eq!(client.read(&path).await, hash, "{path}");
        files.for_each_concurrent(READS_AT_ONCE, read).await;
    }
    println!("{} steps, {contents}", steps.load(Ordering::Relaxed));
    assert!(steps.load(Ordering::Relaxed) > STEPS_MIN, "too few steps to prove anything");
    block_in_place(|| {
        for fleet in [&mut home, &mut away] {
            fleet.members.iter_mut().for_each(Member::stop);
            fleet.assert_no_alarms();
        }
    });
}

/// Sends the users of `home` to `away`, so that they can use their drives there, too.
fn send_users(home: &Fleet, away: &Fleet) {
    peer(home, NAMES[1], away, NAMES[0]);
    home.admin(&["region", "accounts", NAMES[1], "send"]);
    away.admin(&["region", "accounts", NAMES[0], "take"]);
    let begun = Instant::now();
    loop {
        let accounts = home.admin(&["region", "list"])["regions"][0]["accounts"].take();
        if accounts["in_step"] == true && accounts["problem"] == Value::Null {
            return;
        }
        assert!(begun.elapsed() < WAIT_MAX, "the users were not sent: {accounts:#}");
        std::thread::sleep(POLL);
    }
}

/// Waits until both regions have the same files. Call it only while no client changes them.
async fn wait_until_same(home: &Fleet, at_home: &Client, at_away: &Client) -> Replica {
    let begun = Instant::now();
    loop {
        let here = at_home.list("").await;
        let there = at_away.list("").await;
        let drives = block_in_place(|| home.admin(&["region", "status"]))["drives"].take();
        if drives["behind"] == json!([]) && here == there {
            println!("the same after {:.1?}", begun.elapsed());
            return here;
        }
        if begun.elapsed() > WAIT_MAX {
            there.assert_is(&here, "the drives' changes");
            panic!("both regions are the same, but `home` reports a difference: {drives:#}");
        }
        tokio::time::sleep(POLL).await;
    }
}
