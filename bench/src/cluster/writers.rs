//! Clients that store new small objects through all nodes, and remember each one that was acknowledged.
//! Owns: retries, how long a request waits with them, and reading every object back.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use futures::future::join_all;
use http::Method;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng, rngs::SmallRng};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::endpoint::Endpoint;
use crate::s3::{Client, Request};

const BODY_BYTES: usize = 4096;
/// A request that has not succeeded after so long ends the run.
const WAIT_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(10);
const READERS: usize = 16;

/// Gives each number a path of its own.
pub type Paths = Arc<dyn Fn(u64) -> String + Send + Sync>;

#[derive(Clone)]
pub struct Load {
    pub clients: usize,
    /// The pause between two PUTs of a client.
    pub pause: Duration,
    /// Whether each PUT is followed by a GET of one of the client's objects.
    pub reads: bool,
    /// Returns the number of the next object.
    pub numbers: fn() -> u64,
    pub paths: Paths,
}

pub struct Writers {
    shared: Arc<Shared>,
    paths: Paths,
    started: Instant,
    clients: Vec<JoinHandle<anyhow::Result<WriterStats>>>,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    acknowledged: AtomicU64,
}

/// What the clients have recorded.
#[derive(Default)]
struct WriterStats {
    /// The numbers of the objects that were acknowledged.
    numbers: Vec<u64>,
    /// The latency of each request, including its retries.
    waits: Vec<Duration>,
    retries: u64,
}

pub struct Written {
    stats: WriterStats,
    paths: Paths,
    elapsed: Duration,
}

impl Writers {
    /// The clients are spread evenly over the endpoints.
    pub fn start(endpoints: &[Endpoint], load: &Load) -> Self {
        let shared = Arc::new(Shared::default());
        let mut clients = Vec::new();
        for endpoint in endpoints.iter().cycle().take(load.clients) {
            clients.push(tokio::spawn(write(Connection::new(endpoint), load.clone(), shared.clone())));
        }
        Self { shared, paths: load.paths.clone(), started: Instant::now(), clients }
    }

    /// Waits until so many objects were acknowledged, or a client has failed.
    pub async fn wait_for_objects(&self, objects: u64) {
        while self.shared.acknowledged.load(Ordering::Relaxed) < objects
            && !self.clients.iter().any(JoinHandle::is_finished)
        {
            sleep(Duration::from_millis(100)).await;
        }
    }

    pub async fn stop(self) -> anyhow::Result<Written> {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut all = WriterStats::default();
        for client in self.clients {
            let stats = client.await??;
            all.numbers.extend(stats.numbers);
            all.waits.extend(stats.waits);
            all.retries += stats.retries;
        }
        all.waits.sort_unstable();
        Ok(Written { stats: all, paths: self.paths, elapsed: self.started.elapsed() })
    }
}

impl Written {
    pub fn objects(&self) -> usize {
        self.stats.numbers.len()
    }

    pub fn requests_per_second(&self) -> f64 {
        self.stats.waits.len() as f64 / self.elapsed.as_secs_f64()
    }

    pub fn retries(&self) -> u64 {
        self.stats.retries
    }

    pub fn wait_ms(&self, quantile: f64) -> f64 {
        quantile_ms(&self.stats.waits, quantile)
    }

    /// Fails unless every object that was acknowledged can be read with its bytes.
    pub async fn check(&self, endpoints: &[Endpoint]) -> anyhow::Result<()> {
        let shares = self.stats.numbers.chunks(self.objects().div_ceil(READERS).max(1));
        let readers = shares.zip(endpoints.iter().cycle()).map(|(share, endpoint)| self.read(share, endpoint, None));
        join_all(readers).await.into_iter().try_for_each(|read| read.map(drop))
    }

    /// Reads each object once in random order, or as many as the time allows. Returns their number.
    pub async fn read_shuffled(&self, endpoint: &Endpoint, clients: usize, time: Duration) -> anyhow::Result<usize> {
        let mut numbers = self.stats.numbers.clone();
        numbers.shuffle(&mut SmallRng::seed_from_u64(rand::random()));
        let deadline = Some(Instant::now() + time);
        let shares = numbers.chunks(numbers.len().div_ceil(clients).max(1));
        join_all(shares.map(|share| self.read(share, endpoint, deadline))).await.into_iter().sum()
    }

    /// Returns the number of objects that were read.
    async fn read(&self, numbers: &[u64], endpoint: &Endpoint, deadline: Option<Instant>) -> anyhow::Result<usize> {
        let mut connection = Connection::new(endpoint);
        let mut stats = WriterStats::default();
        for number in numbers {
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                break;
            }
            let path = (self.paths)(*number);
            connection.read(&path, *number, &mut stats).await.context("an acknowledged object is lost")?;
        }
        Ok(stats.waits.len())
    }
}

/// Returns a quantile of `times`, which must be sorted. The quantile 1 is the longest time.
pub fn quantile_ms(times: &[Duration], quantile: f64) -> f64 {
    let time = times.get((times.len() as f64 * quantile) as usize).or(times.last());
    time.map_or(0.0, |time| time.as_secs_f64() * 1000.0)
}

async fn write(mut connection: Connection, load: Load, shared: Arc<Shared>) -> anyhow::Result<WriterStats> {
    let mut stats = WriterStats::default();
    while !shared.stop.load(Ordering::Relaxed) {
        let number = (load.numbers)();
        let path = (load.paths)(number);
        connection.send_with_retries(Method::PUT, &path, body(number, BODY_BYTES), &mut stats).await?;
        stats.numbers.push(number);
        shared.acknowledged.fetch_add(1, Ordering::Relaxed);
        if load.reads {
            let earlier = stats.numbers[rand::random_range(0..stats.numbers.len())];
            let path = (load.paths)(earlier);
            connection.read(&path, earlier, &mut stats).await?;
        }
        if !load.pause.is_zero() {
            sleep(load.pause).await;
        }
    }
    Ok(stats)
}

/// Returns random bytes that are the same for the same number.
pub fn body(number: u64, bytes: usize) -> Bytes {
    let mut body = vec![0_u8; bytes];
    SmallRng::seed_from_u64(number).fill_bytes(&mut body);
    body.into()
}

struct Connection {
    endpoint: Endpoint,
    client: Option<Client>,
}

impl Connection {
    fn new(endpoint: &Endpoint) -> Self {
        Self { endpoint: endpoint.clone(), client: None }
    }

    async fn read(&mut self, path: &str, number: u64, stats: &mut WriterStats) -> anyhow::Result<()> {
        let read = self.send_with_retries(Method::GET, path, Bytes::new(), stats).await?;
        ensure!(read == body(number, BODY_BYTES), "GET {path} returned other bytes than were stored");
        Ok(())
    }

    /// Repeats a request until it succeeds or `WAIT_MAX` has passed. `NoSuchKey` is never retried.
    async fn send_with_retries(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
        stats: &mut WriterStats,
    ) -> anyhow::Result<Bytes> {
        let started = Instant::now();
        loop {
            let request = Request { method: method.clone(), path, query: "", body: body.clone() };
            match timeout(WAIT_MAX, self.send_once(request)).await.context("a request got no answer")? {
                Ok(document) => {
                    stats.waits.push(started.elapsed());
                    return Ok(document);
                }
                Err(error) if started.elapsed() >= WAIT_MAX || error.to_string().contains("NoSuchKey") => {
                    return Err(error);
                }
                Err(_) => stats.retries += 1,
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// A connection is kept only after a success.
    async fn send_once(&mut self, request: Request<'_>) -> anyhow::Result<Bytes> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => Client::connect(&self.endpoint, false).await?,
        };
        let (_, document) = client.document(request).await?;
        self.client = Some(client);
        Ok(document)
    }
}
