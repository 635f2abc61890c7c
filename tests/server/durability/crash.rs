//! Crashes the node under load repeatedly, on one data directory. After each start, all acknowledged data must exist,
//! no other data may exist, and listings and counters must agree.

use std::path::Path;
use std::time::Duration;

use aws_sdk_s3::types::{BucketVersioningStatus, VersioningConfiguration};
use futures::future::join_all;
use http::{Request, StatusCode};
use http_body_util::Full;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tempfile::TempDir;
use tokio::task::JoinHandle;

use super::disk::Disk;
use super::outcome::FaultFlags;
use super::race::Races;
use super::verify::verify;
use super::writer::{PLAIN, VERSIONED, Writer};
use crate::http::{get, send};
use crate::node::{Node, server};

const WRITERS: u64 = 6;
/// The rounds of `make test`. Each verifies all that the earlier ones wrote, so long runs are left to `make soak`.
const KILLS: u32 = 10;
const POWER_LOSSES: u32 = 6;
/// A run must have more acknowledged writes than this. Short rounds on a slow machine may not reach it, and more follow.
const ACKNOWLEDGED_MIN: u64 = 100;
const EXTRA_ROUNDS_MAX: u32 = 20;
/// Unreferenced chunks are swept while the test runs. The grace period is far longer than the longest load.
const FLAGS: [&str; 8] = [
    "--set",
    "storage.sweep_grace=20s",
    "--set",
    "storage.sweep_interval=1s",
    "--set",
    "observability.access_log=false",
    "--log",
    "warn",
];

/// State that survives the crashes: the writers and what they know.
struct Run {
    random: StdRng,
    writers: Vec<Writer>,
    at_work: Vec<JoinHandle<Writer>>,
    races: Races,
    rounds_begun: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Crash {
    Kill,
    PowerLoss,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_acknowledged_is_lost_when_the_process_is_killed() {
    let directory = TempDir::new().unwrap();
    let mut run = Run::new();
    run.set_up(&directory.path().join("data")).await.kill();
    while let Some(round) = run.next_round(KILLS) {
        let (node, faults) = run.round(round, &directory.path().join("data")).await;
        faults.begin();
        node.kill();
        run.join_writers().await;
    }
    run.last_start(&directory.path().join("data")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_acknowledged_is_lost_in_a_power_failure() {
    let Some(disk) = Disk::new(8 << 30) else { return };
    let data_dir = disk.path().join("data");
    let mut run = Run::new();
    let node = run.set_up(&data_dir).await;
    disk.lose_power();
    node.kill();
    disk.regain_power();
    while let Some(round) = run.next_round(POWER_LOSSES) {
        let (node, faults) = run.round(round, &data_dir).await;
        faults.begin();
        // Data that a kill left in the page cache, and that was read after the restart, must survive a later power
        // loss.
        let crash = if run.random.random_ratio(1, 3) { Crash::Kill } else { Crash::PowerLoss };
        if crash == Crash::PowerLoss {
            faults.cut_power();
            disk.lose_power();
            // The process keeps running for a while, and its further writes must do no harm.
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        node.kill();
        run.join_writers().await;
        if crash == Crash::PowerLoss {
            disk.regain_power();
        }
    }
    run.last_start(&data_dir).await;
}

/// After a failed sync, the process never trusts the disk again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_failed_sync_nothing_is_acknowledged() {
    let Some(disk) = Disk::new(8 << 30) else { return };
    let data_dir = disk.path().join("data");
    let node = Run::new().set_up(&data_dir).await;
    // Clients need the certificate authority to trust the web port: keep a copy of it outside the disk.
    let authority = TempDir::new().unwrap();
    let authority = authority.path().join("ca.pem");
    std::fs::copy(node.authority(), &authority).unwrap();
    let client = node.s3_client();
    let put = |key: &str, bytes: usize| client.put_object().bucket(PLAIN).key(key).body(vec![7; bytes].into()).send();
    put("before", 100_000).await.unwrap();
    disk.lose_power();
    for bytes in [10, 100_000] {
        let refused = put("after", bytes).await.unwrap_err();
        let status = refused.raw_response().unwrap().status().as_u16();
        assert!(matches!(status, 500 | 503), "{status}: {refused:?}");
        let ready = Request::get(format!("{}/readyz", node.web)).body(Full::default()).unwrap();
        let ready = send(&[&authority], ready).await.unwrap();
        assert_eq!(ready.status(), StatusCode::SERVICE_UNAVAILABLE);
    }
    client.delete_object().bucket(PLAIN).key("before").send().await.unwrap_err();
    node.kill();
    disk.regain_power();

    let node = Node::start_in(&data_dir, &FLAGS);
    assert_eq!(get(&node, &format!("{}/readyz", node.web)).await.unwrap().status(), StatusCode::OK);
    let client = node.s3_client();
    let keys = client.list_objects_v2().bucket(PLAIN).send().await.unwrap();
    let keys: Vec<_> = keys.contents().iter().map(|object| object.key().unwrap()).collect();
    assert_eq!(keys, ["before"]);
    client.put_object().bucket(PLAIN).key("after").send().await.unwrap();
}

impl Run {
    fn new() -> Self {
        let seed = std::env::var("ONGGI_TEST_SEED").ok().map_or_else(rand::random, |seed| seed.parse().unwrap());
        println!("ONGGI_TEST_SEED={seed}");
        Self {
            random: StdRng::seed_from_u64(seed),
            writers: Vec::new(),
            at_work: Vec::new(),
            races: Races::default(),
            rounds_begun: 0,
        }
    }

    /// Starts the node for the first time and creates a bucket of each kind.
    async fn set_up(&mut self, data_dir: &Path) -> Node {
        let node = Node::start_in(data_dir, &FLAGS);
        let client = node.s3_client();
        client.create_bucket().bucket(PLAIN).send().await.unwrap();
        client.create_bucket().bucket(VERSIONED).send().await.unwrap();
        let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
        client.put_bucket_versioning().bucket(VERSIONED).versioning_configuration(enabled).send().await.unwrap();
        self.writers = (0..WRITERS)
            .map(|number| Writer::new(format!("w{number}"), client.clone(), self.races.clone(), self.random.random()))
            .collect();
        node
    }

    /// Returns the number of the next round, or `None` if the run is complete.
    fn next_round(&mut self, default_rounds: u32) -> Option<u32> {
        let extra_rounds = if self.acknowledged() > ACKNOWLEDGED_MIN { 0 } else { EXTRA_ROUNDS_MAX };
        let round = self.rounds_begun;
        self.rounds_begun += 1;
        (round < rounds(default_rounds) + extra_rounds).then_some(round)
    }

    fn acknowledged(&self) -> u64 {
        self.writers.iter().map(|writer| writer.acknowledged).sum()
    }

    /// Starts the node, verifies what the last crash left, and returns while new load is running.
    async fn round(&mut self, round: u32, data_dir: &Path) -> (Node, FaultFlags) {
        if self.random.random_ratio(1, 4) {
            // A crash at any point of a start must do no harm either.
            let mut child = server(data_dir).stdout(std::process::Stdio::null()).spawn().unwrap();
            tokio::time::sleep(Duration::from_millis(self.random.random_range(1..1500))).await;
            child.kill().unwrap();
            child.wait().unwrap();
        }
        let node = Node::start_in(data_dir, &FLAGS);
        let client = node.s3_client();
        let faults = FaultFlags::default();
        for writer in &mut self.writers {
            writer.client = client.clone();
            writer.faults = faults.clone();
        }
        verify(&node, &client, &mut self.writers, &self.races).await;
        self.at_work = self.writers.drain(..).map(|writer| tokio::spawn(writer.run(round))).collect();
        // Sometimes the next crash comes immediately, and must not lose what the verification has just read.
        let load_ms = if self.random.random_ratio(1, 6) { 0 } else { self.random.random_range(100..2500) };
        tokio::time::sleep(Duration::from_millis(load_ms)).await;
        let ended = self.at_work.iter().filter(|writer| writer.is_finished()).count();
        // A writer ends when a request fails, which must not happen while the node is alive.
        assert_eq!(ended, 0, "round {round}: writers ended within {load_ms} ms, although the node was alive");
        (node, faults)
    }

    /// Waits until all writers have noticed that the node is gone.
    async fn join_writers(&mut self) {
        for writer in join_all(self.at_work.drain(..)).await {
            self.writers.push(writer.unwrap());
        }
    }

    /// Verifies what is stored after the last crash, and again after a clean stop.
    async fn last_start(&mut self, data_dir: &Path) {
        for _ in 0..2 {
            let node = Node::start_in(data_dir, &FLAGS);
            let client = node.s3_client();
            for writer in &mut self.writers {
                writer.client = client.clone();
            }
            verify(&node, &client, &mut self.writers, &self.races).await;
            assert!(node.terminate().success());
        }
        let acknowledged = self.acknowledged();
        println!("{acknowledged} acknowledged writes");
        assert!(
            acknowledged > ACKNOWLEDGED_MIN,
            "too little load to find anything: {acknowledged} acknowledged writes"
        );
    }
}

fn rounds(default: u32) -> u32 {
    std::env::var("ONGGI_TEST_ROUNDS").ok().map_or(default, |rounds| rounds.parse().unwrap())
}
