//! Clients that write small objects all the time, one for each user, through any node, and record when each write was
//! acknowledged.
//! Owns: the effects that clients see: gaps between writes, latencies, acknowledged writes that are lost.

use std::ops::RangeBounds;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use http::Method;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::nodes::Nodes;
use crate::content::Content;
use crate::endpoint::Endpoint;
use crate::figures::Figure;
use crate::s3::{Client, Request};

const PAUSE: Duration = Duration::from_millis(10);
/// If a node does not answer within this time, the next one is tried.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const BODY_BYTES: usize = 1000;
/// Keys of each user, which are overwritten in turn.
const KEYS: usize = 100;

pub struct Users {
    keys: Vec<(String, String)>,
}

impl Users {
    /// Creates users, each with a bucket.
    pub async fn create(nodes: &Nodes, count: usize) -> anyhow::Result<Self> {
        let mut keys = Vec::new();
        for number in 0..count {
            let name = bucket(number);
            nodes.admin(&["user", "create", &name]).await?;
            let key = nodes.admin(&["key", "create", &name]).await?;
            let text = |field: &str| key[field].as_str().map(str::to_owned).context("the answer has no key");
            let access_key = text("access_key")?;
            let secret_key = text("secret_key")?;
            let endpoint = nodes.endpoints(&access_key, &secret_key)?.swap_remove(0);
            put(&mut Client::connect(&endpoint, false).await?, &format!("/{name}"), Bytes::new()).await?;
            keys.push((access_key, secret_key));
        }
        Ok(Self { keys })
    }

    /// Returns the bucket of each user with the node that the user writes to.
    pub fn spread_over(&self, nodes: &Nodes) -> anyhow::Result<Vec<(String, Endpoint)>> {
        let users = self.keys.iter().enumerate();
        users
            .map(|(number, (access_key, secret_key))| {
                let endpoint = nodes.endpoints(access_key, secret_key)?.swap_remove(number % nodes.count());
                Ok((bucket(number), endpoint))
            })
            .collect()
    }

    /// Stores objects in the bucket of each user.
    pub async fn fill(&self, nodes: &Nodes, name: &str, objects: u64, bytes: u64) -> anyhow::Result<()> {
        let body = Bytes::from(Content::Random.generate(usize::try_from(bytes)?, bytes));
        for (bucket, endpoint) in self.spread_over(nodes)? {
            let mut client = Client::connect(&endpoint, false).await?;
            for object in 0..objects {
                put(&mut client, &format!("/{bucket}/{name}-{object}"), body.clone()).await?;
            }
        }
        Ok(())
    }
}

fn bucket(number: usize) -> String {
    format!("probe-{number}")
}

async fn put(client: &mut Client, path: &str, body: Bytes) -> anyhow::Result<()> {
    client.document(Request { method: Method::PUT, path, query: "", body }).await.map(|_| ())
}

pub struct Probes {
    stop: Arc<AtomicBool>,
    probes: Vec<JoinHandle<anyhow::Result<Written>>>,
}

/// The writes of one user.
struct Written {
    writes: Vec<Write>,
    /// Keys that hold neither the last acknowledged write nor a later one.
    missing: usize,
}

/// An acknowledged write, including its retries.
#[derive(Clone, Copy)]
struct Write {
    started: Instant,
    ended: Instant,
    attempts: u32,
}

impl Probes {
    /// Starts one client for each user, which writes through these nodes.
    pub fn start(nodes: &Nodes, users: &Users, entry_nodes: impl IntoIterator<Item = usize>) -> anyhow::Result<Self> {
        let entry_nodes: Vec<usize> = entry_nodes.into_iter().collect();
        let stop = Arc::new(AtomicBool::new(false));
        let mut probes = Vec::new();
        for (number, (access_key, secret_key)) in users.keys.iter().enumerate() {
            let all = nodes.endpoints(access_key, secret_key)?;
            let endpoints = entry_nodes.iter().map(|node| all[*node].clone()).collect();
            let probe = Probe { bucket: bucket(number), endpoints, endpoint_index: number, client: None };
            probes.push(tokio::spawn(probe.run(Arc::clone(&stop))));
        }
        Ok(Self { stop, probes })
    }

    pub async fn stop(self) -> anyhow::Result<ProbeResults> {
        self.stop.store(true, Ordering::Relaxed);
        let mut results = Vec::new();
        for probe in self.probes {
            results.push(probe.await??);
        }
        Ok(ProbeResults { owners: results })
    }
}

struct Probe {
    bucket: String,
    endpoints: Vec<Endpoint>,
    endpoint_index: usize,
    client: Option<Client>,
}

impl Probe {
    async fn run(mut self, stop: Arc<AtomicBool>) -> anyhow::Result<Written> {
        let mut writes = Vec::new();
        while !stop.load(Ordering::Relaxed) {
            let number = writes.len();
            let started = Instant::now();
            let mut attempts = 1;
            while self.write(number).await.is_none() {
                if stop.load(Ordering::Relaxed) {
                    // This write was not acknowledged.
                    return self.check(writes).await;
                }
                attempts += 1;
                sleep(PAUSE).await;
            }
            writes.push(Write { started, ended: Instant::now(), attempts });
            sleep(PAUSE).await;
        }
        self.check(writes).await
    }

    async fn write(&mut self, number: usize) -> Option<()> {
        let mut body = format!("{number:020}").into_bytes();
        body.resize(BODY_BYTES, b'.');
        self.send(Method::PUT, number % KEYS, body.into()).await.map(|_| ())
    }

    async fn check(mut self, writes: Vec<Write>) -> anyhow::Result<Written> {
        let mut missing = 0;
        for number in writes.len().saturating_sub(KEYS)..writes.len() {
            let read = self.send(Method::GET, number % KEYS, Bytes::new()).await;
            let read = read.with_context(|| format!("{} could not be read", self.bucket))?;
            let found: Option<usize> = std::str::from_utf8(&read).ok().and_then(|text| text.get(..20)?.parse().ok());
            missing += usize::from(found.is_none_or(|found| found < number));
        }
        Ok(Written { writes, missing })
    }

    /// Returns `None` if the request failed. The next request then goes to the next node.
    async fn send(&mut self, method: Method, key: usize, body: Bytes) -> Option<Bytes> {
        let path = format!("/{}/{key}", self.bucket);
        let request = timeout(RESPONSE_TIMEOUT, async {
            let mut client = match self.client.take() {
                Some(client) => client,
                None => Client::connect(&self.endpoints[self.endpoint_index % self.endpoints.len()], false).await?,
            };
            let (_, document) = client.document(Request { method, path: &path, query: "", body }).await?;
            anyhow::Ok((client, document))
        });
        match request.await {
            Ok(Ok((client, document))) => {
                self.client = Some(client);
                Some(document)
            }
            _ => {
                self.endpoint_index += 1;
                None
            }
        }
    }
}

pub struct ProbeResults {
    owners: Vec<Written>,
}

impl ProbeResults {
    /// Latency of the writes that began in this period.
    pub fn latency_ms(&self, quantile: f64, period: impl RangeBounds<Instant>) -> f64 {
        let writes = self.owners.iter().flat_map(|owner| &owner.writes).filter(|write| period.contains(&write.started));
        let mut times: Vec<Duration> = writes.map(|write| write.ended - write.started).collect();
        times.sort_unstable();
        times.get((times.len() as f64 * quantile) as usize).map_or(0.0, |time| time.as_secs_f64() * 1000.0)
    }

    pub fn since(&self, started: Instant, label: &str) -> Vec<Figure> {
        let writes = self.owners.iter().flat_map(|owner| &owner.writes).filter(|write| write.ended >= started);
        let (count, retried) =
            writes.fold((0, 0), |(count, retried), write| (count + 1, retried + u32::from(write.attempts > 1)));
        let missing: usize = self.owners.iter().map(|owner| owner.missing).sum();
        vec![
            Figure::new(
                format!("{label}: longest gap between two writes of a user"),
                self.longest_gap_ms(started),
                "ms",
            ),
            Figure::new("  writes in this time", f64::from(count), ""),
            Figure::new("  retried writes", f64::from(retried), ""),
            Figure::new("  keys that lost an acknowledged write", missing as f64, ""),
        ]
    }

    /// The longest time between two acknowledged writes of one user.
    fn longest_gap_ms(&self, since: Instant) -> f64 {
        let gaps = self.owners.iter().flat_map(|owner| owner.writes.windows(2)).filter(|pair| pair[1].ended >= since);
        let longest = gaps.map(|pair| pair[1].ended - pair[0].ended).max().unwrap_or_default();
        longest.as_secs_f64() * 1000.0
    }
}
