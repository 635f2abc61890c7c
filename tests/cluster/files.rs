//! Tests a drive that clients use through every node while nodes fail. Acknowledged changes must be kept, and an
//! existing file must never be reported as missing. This file starts the clients and checks the result. A client's
//! operations are in `worker`, and its expected state is in `ledger`.

mod client;
mod ledger;
mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use onggi_models::replica;
use rand::RngExt as _;
use tokio::task::{JoinHandle, block_in_place};

use crate::faults::{Fault, Kind};
use crate::fleet::Fleet;
use crate::member::{FleetOptions, Member};
use crate::proof::{is_complete, seeded};
use ledger::Ledger;
use worker::Worker;

pub use client::{ApiRequest, Client, content_hash, ok};
pub use replica::Replica;

const HARMS: [Kind; 8] =
    [Kind::Kill, Kind::CutOff, Kind::Pause, Kind::Slow, Kind::KillAll, Kind::CutOneWay, Kind::Stop, Kind::Lossy];
/// Number of faults in `make test`.
const FAULTS_IN_SHORT_RUN: usize = 3;
/// The duration of a fault. A node that cannot reach its peers retries for some time before it answers 503, and must
/// not answer 404 instead.
const FAULT_MS: std::ops::Range<u64> = 4000..6000;
const WORKERS: u32 = 12;
const READS_AT_ONCE: usize = 8;
/// The minimum number of steps. With fewer, a run proves little.
const STEPS_MIN: usize = 100;
/// Requests from before the end of the last fault take effect within this time or never, because a node retries for
/// eight seconds.
const LAST_CHANGES: Duration = Duration::from_secs(12);

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_drive_under_faults_keeps_what_it_acknowledged() {
    let mut random = seeded();
    let mut fleet = block_in_place(|| Fleet::three_nodes(FleetOptions::PLAIN));
    let client = Client::sign_up(&fleet, "ana").await;
    let begin = client.latest_cursor().await;
    let stop = Arc::new(AtomicBool::new(false));
    let steps = Arc::new(AtomicUsize::new(0));
    let follower = tokio::spawn(follow(client.clone(), begin.clone(), stop.clone()));
    let workers: Vec<JoinHandle<Ledger>> = (0..WORKERS)
        .map(|number| {
            let worker = Worker::new(number, client.clone(), random.random());
            tokio::spawn(worker.run(stop.clone(), steps.clone()))
        })
        .collect();

    for (round, kind) in HARMS.into_iter().cycle().enumerate() {
        if is_complete(round, FAULTS_IN_SHORT_RUN, steps.load(Ordering::Relaxed) > STEPS_MIN) {
            break;
        }
        let fault = Fault::any(kind, &mut random, &fleet);
        tokio::time::sleep(Duration::from_millis(random.random_range(300..1000))).await;
        let before = steps.load(Ordering::Relaxed);
        if !block_in_place(|| fault.inject(&mut fleet)) {
            onggi_not_tested::not_tested!("{fault:?}");
            continue;
        }
        tokio::time::sleep(Duration::from_millis(random.random_range(FAULT_MS))).await;
        block_in_place(|| fleet.heal());
        println!("round {round}: {fault:?}, {} steps meanwhile", steps.load(Ordering::Relaxed) - before);
        assert!(workers.iter().all(|worker| !worker.is_finished()), "a program failed: see above");
    }
    block_in_place(|| fleet.wait_until_available());
    stop.store(true, Ordering::SeqCst);
    let mut ledgers = Vec::new();
    for worker in workers {
        ledgers.push(worker.await.unwrap());
    }
    tokio::time::sleep(LAST_CHANGES).await;
    check_final_state(&client, &begin, follower.await.unwrap(), &ledgers).await;
    println!("{} steps, 0 violations", steps.load(Ordering::Relaxed));
    assert!(steps.load(Ordering::Relaxed) > STEPS_MIN, "too few steps to prove anything");
    block_in_place(|| fleet.members.iter_mut().for_each(Member::stop));
    fleet.assert_no_alarms();
}

/// Checks the drive after all changes have ended: every node lists the same tree, replaying all changes gives that
/// tree, and it contains what was acknowledged.
async fn check_final_state(client: &Client, begin: &str, mut followed: Followed, ledgers: &[Ledger]) {
    let mut listed = Vec::new();
    for endpoint in client.endpoints() {
        listed.push(client.at(endpoint).list("").await);
    }
    let tree = listed[0].clone();
    assert!(listed.iter().all(|other| *other == tree), "nodes list different trees");
    let mut replayed = Replica::default();
    client.catch_up(begin, &mut replayed).await;
    replayed.assert_is(&tree, "the changes since the beginning");
    client.catch_up(&followed.cursor, &mut followed.replica).await;
    followed.replica.assert_is(&tree, "the changes as they were followed");
    for (number, ledger) in ledgers.iter().enumerate() {
        ledger.check(&tree.files_below(&worker::folder(number as u32)));
        println!("program {number}: {ledger}");
    }
    let files = futures::stream::iter(tree.files_below(""));
    let read = async |(path, hash): (String, String)| assert_eq!(client.read(&path).await, hash, "{path}");
    files.for_each_concurrent(READS_AT_ONCE, read).await;
}

struct Followed {
    replica: Replica,
    cursor: String,
}

/// Follows the change feed like a sync client: in small steps, each through a random node.
async fn follow(client: Client, mut cursor: String, stop: Arc<AtomicBool>) -> Followed {
    let mut replica = Replica::default();
    while !stop.load(Ordering::SeqCst) {
        cursor = client.catch_up(&cursor, &mut replica).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Followed { replica, cursor }
}
