//! Clients that store new small objects through all nodes, and remember each one that was acknowledged.
//! Owns: retries, how long a request waits with them, and reading every object back.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use futures::future::join_all;
use http::Method;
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

/// Gives each random number a path of its own.
pub type Paths = Arc<dyn Fn(u64) -> String + Send + Sync>;

#[derive(Clone)]
pub struct Load {
    pub clients: usize,
    /// The pause between two PUTs of a client.
    pub pause: Duration,
    /// Whether each PUT is followed by a GET of one of the client's objects.
    pub reads: bool,
    pub paths: Paths,
}

pub struct Writers {
    shared: Arc<Shared>,
    paths: Paths,
    begun: Instant,
    clients: Vec<JoinHandle<anyhow::Result<Seen>>>,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    acknowledged: AtomicU64,
}

/// What the clients have recorded.
#[derive(Default)]
struct Seen {
    /// The numbers of the objects that were acknowledged.
    numbers: Vec<u64>,
    /// The latency of each request, including its retries.
    waits: Vec<Duration>,
    retries: u64,
}

pub struct Written {
    seen: Seen,
    paths: Paths,
    took: Duration,
}

impl Writers {
    /// The clients are spread evenly over the endpoints.
    pub fn start(endpoints: &[Endpoint], load: &Load) -> Self {
        let shared = Arc::new(Shared::default());
        let mut clients = Vec::new();
        for endpoint in endpoints.iter().cycle().take(load.clients) {
            clients.push(tokio::spawn(write(Connection::to(endpoint), load.clone(), shared.clone())));
        }
        Self { shared, paths: load.paths.clone(), begun: Instant::now(), clients }
    }

    /// Waits until so many objects were acknowledged, or a client has failed.
    pub async fn reach(&self, objects: u64) {
        while self.shared.acknowledged.load(Ordering::Relaxed) < objects
            && !self.clients.iter().any(JoinHandle::is_finished)
        {
            sleep(Duration::from_millis(100)).await;
        }
    }

    pub async fn stop(self) -> anyhow::Result<Written> {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut all = Seen::default();
        for client in self.clients {
            let seen = client.await??;
            all.numbers.extend(seen.numbers);
            all.waits.extend(seen.waits);
            all.retries += seen.retries;
        }
        all.waits.sort_unstable();
        Ok(Written { seen: all, paths: self.paths, took: self.begun.elapsed() })
    }
}

impl Written {
    pub fn objects(&self) -> usize {
        self.seen.numbers.len()
    }

    pub fn requests_per_second(&self) -> f64 {
        self.seen.waits.len() as f64 / self.took.as_secs_f64()
    }

    pub fn retries(&self) -> u64 {
        self.seen.retries
    }

    pub fn wait_ms(&self, quantile: f64) -> f64 {
        quantile_ms(&self.seen.waits, quantile)
    }

    /// Fails unless every object that was acknowledged can be read with its bytes.
    pub async fn check(&self, endpoints: &[Endpoint]) -> anyhow::Result<()> {
        let shares = self.seen.numbers.chunks(self.objects().div_ceil(READERS).max(1));
        let readers = shares.zip(endpoints.iter().cycle()).map(|(share, endpoint)| self.read_all(share, endpoint));
        join_all(readers).await.into_iter().collect()
    }

    async fn read_all(&self, numbers: &[u64], endpoint: &Endpoint) -> anyhow::Result<()> {
        let mut connection = Connection::to(endpoint);
        let mut seen = Seen::default();
        for number in numbers {
            let path = (self.paths)(*number);
            connection.read(&path, *number, &mut seen).await.context("an acknowledged object is lost")?;
        }
        Ok(())
    }
}

/// Returns a quantile of `times`, which must be sorted. The quantile 1 is the longest time.
pub fn quantile_ms(times: &[Duration], quantile: f64) -> f64 {
    let time = times.get((times.len() as f64 * quantile) as usize).or(times.last());
    time.map_or(0.0, |time| time.as_secs_f64() * 1000.0)
}

async fn write(mut connection: Connection, load: Load, shared: Arc<Shared>) -> anyhow::Result<Seen> {
    let mut seen = Seen::default();
    while !shared.stop.load(Ordering::Relaxed) {
        let number: u64 = rand::random();
        let path = (load.paths)(number);
        connection.ask(Method::PUT, &path, body(number, BODY_BYTES), &mut seen).await?;
        seen.numbers.push(number);
        shared.acknowledged.fetch_add(1, Ordering::Relaxed);
        if load.reads {
            let earlier = seen.numbers[rand::random_range(0..seen.numbers.len())];
            let path = (load.paths)(earlier);
            connection.read(&path, earlier, &mut seen).await?;
        }
        if !load.pause.is_zero() {
            sleep(load.pause).await;
        }
    }
    Ok(seen)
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
    fn to(endpoint: &Endpoint) -> Self {
        Self { endpoint: endpoint.clone(), client: None }
    }

    async fn read(&mut self, path: &str, number: u64, seen: &mut Seen) -> anyhow::Result<()> {
        let read = self.ask(Method::GET, path, Bytes::new(), seen).await?;
        ensure!(read == body(number, BODY_BYTES), "GET {path} returned other bytes than were stored");
        Ok(())
    }

    /// Repeats a request until it succeeds or `WAIT_MAX` has passed. `NoSuchKey` is never retried.
    async fn ask(&mut self, method: Method, path: &str, body: Bytes, seen: &mut Seen) -> anyhow::Result<Bytes> {
        let begun = Instant::now();
        loop {
            let request = Request { method: method.clone(), path, query: "", body: body.clone() };
            match timeout(WAIT_MAX, self.ask_once(request)).await.context("a request got no answer")? {
                Ok(document) => {
                    seen.waits.push(begun.elapsed());
                    return Ok(document);
                }
                Err(error) if begun.elapsed() >= WAIT_MAX || error.to_string().contains("NoSuchKey") => {
                    return Err(error);
                }
                Err(_) => seen.retries += 1,
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// A connection is kept only after a success.
    async fn ask_once(&mut self, request: Request<'_>) -> anyhow::Result<Bytes> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => Client::connect(&self.endpoint, false).await?,
        };
        let (_, document) = client.document(request).await?;
        self.client = Some(client);
        Ok(document)
    }
}
