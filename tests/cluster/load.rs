//! Clients that send random S3 requests to random nodes, one after the other, and share a few keys. This file chooses
//! the nodes and keys. The operations are in `operations`, and their outcomes in `outcome`.

mod endpoint;
mod operations;
mod outcome;
mod test_bucket;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinHandle;

use crate::checker::{Keeps, Value};
use crate::fleet::Fleet;
pub use endpoint::{Endpoint, any_endpoint};
pub use test_bucket::TestBucket;

/// The buckets, each of which belongs to a different user. Half of them are versioned.
const TEST_BUCKETS: [(&str, Keeps); 4] = [
    ("plain-one", Keeps::Latest),
    ("versions-one", Keeps::Versions),
    ("plain-two", Keeps::Latest),
    ("versions-two", Keeps::Versions),
];
/// The number of keys is small, so that clients conflict. Each round uses new keys, so that no key's history gets too
/// long for the checker.
const KEYS: u32 = 6;
/// Number of operations after which a new round begins in any case.
const ROUND_STEPS: u32 = 3_000;
const PAUSE: Duration = Duration::from_millis(20);
/// The time within which abandoned requests end. A node works on a request for at most eight seconds, but longer on a
/// busy machine.
const LAST_REQUESTS: Duration = Duration::from_secs(60);
/// The most versions that a client remembers in a round.
const VERSIONS_KNOWN_MAX: usize = 200;

type Endpoints = Arc<RwLock<Vec<Arc<Endpoint>>>>;

pub struct Load {
    pub buckets: Vec<TestBucket>,
    endpoints: Endpoints,
    round: Arc<AtomicU32>,
    /// The number of operations of all clients in all rounds.
    steps: Arc<AtomicU32>,
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<()>>,
}

/// One client.
struct Worker {
    number: u32,
    bucket: TestBucket,
    endpoints: Endpoints,
    clients: HashMap<usize, Client>,
    random: StdRng,
    round: Arc<AtomicU32>,
    steps: Arc<AtomicU32>,
    /// Versions that the client wrote in this round: key, value, version id.
    versions: Vec<(String, Value, String)>,
}

impl Load {
    pub async fn start(fleet: &Fleet, clients: u32, seed: u64) -> Self {
        let mut buckets = Vec::new();
        for (bucket, keeps) in TEST_BUCKETS {
            buckets.push(TestBucket::prepare(fleet, bucket, keeps).await);
        }
        let mut load = Self {
            buckets,
            endpoints: Endpoints::default(),
            round: Arc::default(),
            steps: Arc::default(),
            stop: Arc::default(),
            clients: Vec::new(),
        };
        load.use_endpoints_of(fleet);
        for number in 0..clients {
            let bucket = load.buckets[number as usize % load.buckets.len()].clone();
            let worker = load.worker(number, bucket, load.endpoints.clone(), seed.wrapping_add(u64::from(number)));
            load.clients.push(tokio::spawn(worker.run(load.stop.clone())));
        }
        load
    }

    /// Makes clients use exactly the current members of the cluster.
    pub fn use_endpoints_of(&self, fleet: &Fleet) {
        let mut endpoints = self.endpoints.write().unwrap();
        endpoints.retain(|endpoint| fleet.members.iter().any(|member| member.number == endpoint.number));
        for member in &fleet.members {
            if !endpoints.iter().any(|endpoint| endpoint.number == member.number) {
                endpoints.push(Arc::new(Endpoint::new(member.number, member.s3.clone())));
            }
        }
    }

    /// Makes clients stop using a member. Call it before the member is removed.
    pub fn remove_endpoint(&self, number: usize) {
        self.endpoints.write().unwrap().retain(|endpoint| endpoint.number != number);
    }

    pub fn next_round(&self) {
        self.round.fetch_add(1, Ordering::SeqCst);
    }

    pub async fn stop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        for client in self.clients.drain(..) {
            client.await.unwrap();
        }
    }

    /// Number of recorded operations, including those without an answer.
    pub fn count(&self) -> usize {
        self.buckets.iter().map(|bucket| bucket.recorder.count()).sum()
    }

    /// Fails if a client has ended, which happens when it gets a response that no correct store could give.
    pub fn assert_alive(&self) {
        assert!(self.clients.iter().all(|client| !client.is_finished()), "a client failed: see above");
    }

    /// Reads every key again through every node, to record whether the data that clients saw still exists.
    pub async fn read_all(&self) {
        let endpoints = self.endpoints.read().unwrap().clone();
        for (number, endpoint) in endpoints.into_iter().enumerate() {
            for bucket in &self.buckets {
                let only = Arc::new(RwLock::new(vec![endpoint.clone()]));
                let mut reader = self.worker(1000 + number as u32, bucket.clone(), only, 0);
                let client = reader.client(&endpoint);
                for key in bucket.recorder.keys() {
                    reader.read(&client, &key).await;
                    if bucket.keeps == Keeps::Versions {
                        reader.list_versions(&client, &key).await;
                    }
                }
                reader.list(&client, "r").await;
            }
        }
    }

    /// Checks that the counters of every bucket agree with its listings after all incomplete uploads are aborted.
    pub async fn assert_counters(&self, fleet: &Fleet) {
        let endpoints = self.endpoints.read().unwrap().clone();
        for bucket in &self.buckets {
            let begun = Instant::now();
            loop {
                bucket.abort_uploads(&endpoints[0]).await;
                let counted = bucket.counters(fleet);
                let listed = bucket.recount(&endpoints[0]).await;
                if counted == listed {
                    println!("{}: {counted:?}", bucket.name);
                    break;
                }
                // Abandoned requests may still be running.
                let is_over = begun.elapsed() > LAST_REQUESTS;
                assert!(!is_over, "counters of {} are {counted:?}, but its listings say {listed:?}", bucket.name);
            }
        }
    }

    fn worker(&self, number: u32, bucket: TestBucket, endpoints: Endpoints, seed: u64) -> Worker {
        let random = StdRng::seed_from_u64(seed);
        let clients = HashMap::new();
        let versions = Vec::new();
        let round = self.round.clone();
        let steps = self.steps.clone();
        Worker { number, bucket, endpoints, clients, random, round, steps, versions }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.clients.iter().for_each(JoinHandle::abort);
    }
}

impl Worker {
    async fn run(mut self, stop: Arc<AtomicBool>) {
        let mut round = 0;
        while !stop.load(Ordering::SeqCst) {
            if self.steps.fetch_add(1, Ordering::SeqCst) % ROUND_STEPS == ROUND_STEPS - 1 {
                self.round.fetch_add(1, Ordering::SeqCst);
            }
            let now = self.round.load(Ordering::SeqCst);
            if now != round {
                (round, self.versions) = (now, Vec::new());
            }
            let endpoint = self.choose_endpoint();
            if !endpoint.is_open().await {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            let client = self.client(&endpoint);
            if !self.step(&client, round).await {
                endpoint.mark_unresponsive();
            }
        }
    }

    fn choose_endpoint(&mut self) -> Arc<Endpoint> {
        any_endpoint(&self.endpoints.read().unwrap(), &mut self.random)
    }

    fn client(&mut self, endpoint: &Endpoint) -> Client {
        let client = self.clients.entry(endpoint.number).or_insert_with(|| self.bucket.client(&endpoint.address));
        client.clone()
    }

    /// Runs one random operation. Returns whether all its requests were answered.
    async fn step(&mut self, client: &Client, round: u32) -> bool {
        let key = format!("r{round:05}-k{}", self.random.random_range(0..KEYS));
        match (self.random.random_range(0..100), self.bucket.keeps) {
            (0..26, _) => self.put(client, &key).await,
            (26..50, _) => self.read(client, &key).await,
            (50..58, _) => self.head(client, &key).await.1,
            (58..64, _) => self.list(client, &format!("r{round:05}-")).await,
            (64..72, _) => self.delete(client, &key).await,
            (72..80, _) => self.create(client, &key).await,
            (80..88, Keeps::Latest) => self.replace(client, &key).await,
            (80..84, Keeps::Versions) => self.read_version(client).await,
            (84..88, Keeps::Versions) => self.list_versions(client, &key).await,
            (88..91, Keeps::Versions) => self.delete_version(client).await,
            _ => self.upload(client, &key).await,
        }
    }

    /// Returns a size: mostly stored inline, sometimes in one chunk, rarely in two.
    fn bytes(&mut self) -> usize {
        match self.random.random_range(0..1000) {
            0..880 => self.random.random_range(0..8_000),
            880..994 => self.random.random_range(33_000..130_000),
            _ => self.random.random_range(4_190_000..5_000_000),
        }
    }

    fn any_version(&mut self) -> Option<(String, Value, String)> {
        let count = self.versions.len();
        (count > 0).then(|| self.versions[self.random.random_range(0..count)].clone())
    }

    fn remember_version(&mut self, key: &str, value: Value, version: Option<&str>) {
        let Some(id) = version else { return };
        if self.bucket.keeps != Keeps::Versions {
            return;
        }
        self.bucket.recorder.learn_version(id, value);
        if self.versions.len() < VERSIONS_KNOWN_MAX {
            self.versions.push((key.to_owned(), value, id.to_owned()));
        }
    }
}
