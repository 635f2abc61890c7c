//! Runs operations in concurrent workers, either one after the other or at a fixed rate.
//! Owns: timing, workers, latencies.
//! Does not own: the requests of each operation (`workload`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use hdrhistogram::Histogram;
use http::Method;
use rand::{SeedableRng, rngs::SmallRng};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::endpoint::Endpoint;
use crate::s3::LoadOptions;
use crate::s3::client::{Client, Request};
use crate::s3::workload::{Kind, Workload};

const LATENCY_MICROSECONDS_MAX: u64 = 600_000_000;
/// Distinct error messages to keep. Further failures are only counted.
const FAILURE_MESSAGES_MAX: usize = 5;
/// Ends the run if one worker has this many failures: the server is broken, not slow.
const FAILURES_PER_WORKER_MAX: u64 = 1000;
/// A server that refuses at once would otherwise reach that number in a moment.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(1);

/// Decides when operations start and when the run ends.
pub struct Pace {
    period: Duration,
    count: u64,
    /// Seconds between the operations of an open loop.
    interval: Option<f64>,
    started: AtomicU64,
}

impl Pace {
    pub fn new(options: &LoadOptions) -> anyhow::Result<Arc<Self>> {
        ensure!(options.rate.is_none_or(|rate| rate > 0.0), "--rate must be greater than 0");
        Ok(Arc::new(Self {
            period: Duration::try_from_secs_f64(options.duration)?,
            count: options.count.unwrap_or(u64::MAX),
            interval: options.rate.map(|rate| 1.0 / rate),
            started: AtomicU64::new(0),
        }))
    }

    /// Waits until the next operation is due and returns that time, or `None` if the run is over. In an open loop, the
    /// latency includes the time that an operation waited for slower ones.
    async fn wait_until_due(&self, start: Instant) -> Option<Instant> {
        let number = self.started.fetch_add(1, Ordering::Relaxed);
        let due = match self.interval {
            Some(seconds) => start + Duration::from_secs_f64(number as f64 * seconds),
            None => Instant::now(),
        };
        if number >= self.count || due >= start + self.period {
            return None;
        }
        // A timer waits for the next whole millisecond, even if its time has just come.
        if self.interval.is_some() {
            tokio::time::sleep_until(due).await;
        }
        Some(due)
    }
}

/// Results of the workers.
pub struct LoadResults {
    pub seconds: f64,
    pub kinds: BTreeMap<Kind, KindRecord>,
    pub failures: u64,
    pub failure_messages: Vec<String>,
    /// The longest latency of all operations, including those that failed.
    pub longest_wait: Duration,
}

pub struct KindRecord {
    pub latencies_us: Histogram<u64>,
    pub bytes: u64,
}

impl LoadResults {
    fn new() -> Self {
        Self {
            seconds: 0.0,
            kinds: BTreeMap::new(),
            failures: 0,
            failure_messages: Vec::new(),
            longest_wait: Duration::ZERO,
        }
    }

    fn record(&mut self, kind: Kind, latency: Duration, bytes: u64) -> anyhow::Result<()> {
        let record = match self.kinds.entry(kind) {
            std::collections::btree_map::Entry::Occupied(entry) => entry.into_mut(),
            std::collections::btree_map::Entry::Vacant(entry) => {
                let latencies_us = Histogram::new_with_bounds(1, LATENCY_MICROSECONDS_MAX, 3)?;
                entry.insert(KindRecord { latencies_us, bytes: 0 })
            }
        };
        record.latencies_us.saturating_record((latency.as_micros() as u64).max(1));
        record.bytes += bytes;
        Ok(())
    }

    fn fail(&mut self, message: String) {
        self.failures += 1;
        if self.failure_messages.len() < FAILURE_MESSAGES_MAX && !self.failure_messages.contains(&message) {
            self.failure_messages.push(message);
        }
    }

    fn merge(&mut self, other: Self) -> anyhow::Result<()> {
        for (kind, record) in other.kinds {
            match self.kinds.get_mut(&kind) {
                Some(own) => {
                    own.latencies_us.add(record.latencies_us)?;
                    own.bytes += record.bytes;
                }
                None => drop(self.kinds.insert(kind, record)),
            }
        }
        let failures = self.failures + other.failures;
        other.failure_messages.into_iter().for_each(|message| self.fail(message));
        self.failures = failures;
        self.longest_wait = self.longest_wait.max(other.longest_wait);
        Ok(())
    }
}

/// Runs the workload with `concurrency` workers. All connections are open before the clock starts.
pub async fn run(
    endpoint: &Endpoint,
    workload: &Arc<Workload>,
    concurrency: usize,
    pace: &Arc<Pace>,
) -> anyhow::Result<LoadResults> {
    let mut clients = Vec::new();
    for _ in 0..concurrency {
        clients.push(Client::connect(endpoint, workload.sign_payload).await?);
    }
    let start = Instant::now();
    let mut workers = JoinSet::new();
    for (number, client) in clients.into_iter().enumerate() {
        workers.spawn(work(client, number as u64, Arc::clone(workload), Arc::clone(pace), start));
    }
    let mut recorded = LoadResults::new();
    while let Some(worker) = workers.join_next().await {
        recorded.merge(worker??)?;
    }
    recorded.seconds = start.elapsed().as_secs_f64();
    Ok(recorded)
}

async fn work(
    mut client: Client,
    number: u64,
    workload: Arc<Workload>,
    pace: Arc<Pace>,
    start: Instant,
) -> anyhow::Result<LoadResults> {
    let mut recorded = LoadResults::new();
    let mut random = SmallRng::seed_from_u64(number);
    while let Some(due) = pace.wait_until_due(start).await {
        let outcome = workload.run_one(&mut client, &mut random).await;
        recorded.longest_wait = recorded.longest_wait.max(due.elapsed());
        match outcome {
            Ok(Some(done)) => recorded.record(done.kind, due.elapsed(), done.bytes)?,
            Ok(None) => break,
            Err(error) => {
                client.abandon();
                recorded.fail(format!("{error:#}"));
                if recorded.failures >= FAILURES_PER_WORKER_MAX {
                    bail!("too many operations failed: {:?}", recorded.failure_messages);
                }
                tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
            }
        }
    }
    Ok(recorded)
}

/// Creates the bucket if it is missing, and the objects that the workload reads or deletes.
pub async fn prepare(endpoint: &Endpoint, workload: &Arc<Workload>, concurrency: usize) -> anyhow::Result<()> {
    let mut client = Client::connect(endpoint, workload.sign_payload).await?;
    let path = format!("/{}", workload.bucket);
    let head = Request { method: Method::HEAD, path: &path, query: "", body: Bytes::new() };
    if !client.send(head).await?.status().is_success() {
        client.document(Request { method: Method::PUT, path: &path, query: "", body: Bytes::new() }).await?;
    }
    for_each_object(endpoint, workload, concurrency, 0..workload.objects, Step::Put).await
}

/// Deletes the objects that the run prepared and stored.
pub async fn clean_up(endpoint: &Endpoint, workload: &Arc<Workload>, concurrency: usize) -> anyhow::Result<()> {
    for_each_object(endpoint, workload, concurrency, 0..workload.objects + workload.stored(), Step::Delete).await
}

/// Reads each object that the workload knows once, and returns how many have all their bytes.
pub async fn count_whole(endpoint: &Endpoint, workload: &Arc<Workload>, concurrency: usize) -> anyhow::Result<u64> {
    let next = Arc::new(AtomicU64::new(0));
    let mut workers = JoinSet::new();
    for _ in 0..concurrency {
        let mut client = Client::connect(endpoint, workload.sign_payload).await?;
        let workload = Arc::clone(workload);
        let next = Arc::clone(&next);
        workers.spawn(async move {
            let mut whole = 0;
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= workload.objects {
                    return whole;
                }
                match workload.get(&mut client, number).await {
                    Ok(_) => whole += 1,
                    Err(_) => client.abandon(),
                }
            }
        });
    }
    let mut whole = 0;
    while let Some(worker) = workers.join_next().await {
        whole += worker.context("a worker panicked")?;
    }
    Ok(whole)
}

#[derive(Clone, Copy)]
enum Step {
    Put,
    Delete,
}

async fn for_each_object(
    endpoint: &Endpoint,
    workload: &Arc<Workload>,
    concurrency: usize,
    numbers: std::ops::Range<u64>,
    step: Step,
) -> anyhow::Result<()> {
    let next = Arc::new(AtomicU64::new(numbers.start));
    let mut workers = JoinSet::new();
    for _ in 0..concurrency {
        let mut client = Client::connect(endpoint, workload.sign_payload).await?;
        let workload = Arc::clone(workload);
        let next = Arc::clone(&next);
        let end = numbers.end;
        workers.spawn(async move {
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= end {
                    return anyhow::Ok(());
                }
                match step {
                    Step::Put => workload.put(&mut client, number).await?,
                    Step::Delete => workload.delete(&mut client, number).await?,
                }
            }
        });
    }
    while let Some(worker) = workers.join_next().await {
        worker.context("a worker panicked")??;
    }
    Ok(())
}
