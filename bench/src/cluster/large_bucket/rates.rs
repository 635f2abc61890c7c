//! Compares the rates of PUT and HEAD with random keys in the large bucket with those in a fresh store.
//! Owns: the fresh store, the order of the runs, and the clients that send HEADs.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use futures::future::join_all;
use http::Method;
use tempfile::TempDir;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

use super::objects::{self, BUCKET};
use super::{LargeBucketOptions, PURGED_ENTRIES, PUT_CLIENTS, fill};
use crate::cluster::nodes::Nodes;
use crate::cluster::writers::{Load, Writers};
use crate::figures::Figures;
use crate::s3::{Client, Request};

/// The objects of the small bucket in the fresh store.
const SMALL_OBJECTS: u64 = 10_000;
/// A bucket in the fresh store that has only the objects of the measured PUTs.
const EMPTY_BUCKET: &str = "empty";
const PAIRS: usize = 5;
const PUT_TIME: Duration = Duration::from_secs(3);
const HEAD_TIME: Duration = Duration::from_millis(1500);
const HEAD_CLIENTS: usize = 32;
/// A server is idle if it uses less than this share of a core.
const IDLE_CORES: f64 = 0.1;
const IDLE_WITHIN: Duration = Duration::from_secs(300);

#[derive(Clone, Copy)]
enum Operation {
    Put,
    Head,
}

/// One side of a comparison. The load goes to the last node.
struct Store<'a> {
    nodes: &'a Nodes,
    /// The objects that were filled into `BUCKET`.
    objects: u64,
    put_bucket: &'static str,
}

/// The results of one run. The costs are the server's, for each request.
struct Run {
    per_second: f64,
    cpu_microseconds: f64,
    read_kib: f64,
    written_kib: f64,
}

/// The large store must be running, and its files should not be in the page cache.
pub async fn compare(
    options: &LargeBucketOptions,
    nodes: &Nodes,
    count: u64,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let directory = TempDir::new_in(&options.dir)?;
    let mut fresh_nodes = Nodes::open_existing(&options.binary, directory.path(), &options.settings())?;
    fill(&mut fresh_nodes, PURGED_ENTRIES, SMALL_OBJECTS).await?;
    fresh_nodes.start()?;
    let fresh = Store { nodes: &fresh_nodes, objects: SMALL_OBJECTS, put_bucket: EMPTY_BUCKET };
    let large = Store { nodes, objects: count, put_bucket: BUCKET };
    let path = format!("/{EMPTY_BUCKET}");
    let create = Request { method: Method::PUT, path: &path, query: "", body: Bytes::new() };
    fresh.connect().await?.document(create).await?;

    let label = format!("PUT of 4 KiB with random keys, {PUT_CLIENTS} clients");
    report(figures, &label, "an empty bucket", &run_pairs(&fresh, &large, Operation::Put).await?);
    // The compactions that the PUTs have begun would otherwise count as a cost of the HEADs.
    fresh.wait_until_idle().await?;
    large.wait_until_idle().await?;
    let label = format!("HEAD of random keys, {HEAD_CLIENTS} clients, tables on the disk");
    report(figures, &label, "a small bucket", &run_pairs(&fresh, &large, Operation::Head).await?);
    block_in_place(|| large.read_into_page_cache())?;
    let label = format!("HEAD of random keys, {HEAD_CLIENTS} clients, tables in the page cache");
    report(figures, &label, "a small bucket", &run_pairs(&fresh, &large, Operation::Head).await?);
    fresh_nodes.stop()
}

/// Returns pairs of a run in the fresh store and one in the large store. The two take turns in going first.
async fn run_pairs(fresh: &Store<'_>, large: &Store<'_>, operation: Operation) -> anyhow::Result<Vec<(Run, Run)>> {
    let mut pairs = Vec::new();
    for pair in 0..PAIRS {
        if pair.is_multiple_of(2) {
            let first = fresh.run(operation).await?;
            pairs.push((first, large.run(operation).await?));
        } else {
            let first = large.run(operation).await?;
            pairs.push((fresh.run(operation).await?, first));
        }
    }
    Ok(pairs)
}

/// Adds the medians of both stores, and the median and the range of the ratios of their rates.
fn report(figures: &mut Figures, label: &str, fresh_bucket: &str, pairs: &[(Run, Run)]) {
    let ratios = sorted(pairs.iter().map(|(fresh, large)| large.per_second / fresh.per_second));
    figures.add_and_print(format!("{label}: large / fresh"), ratios[PAIRS / 2], "times");
    figures.add_and_print("  lowest", ratios[0], "times");
    figures.add_and_print("  highest", ratios[PAIRS - 1], "times");
    let (fresh, large): (Vec<&Run>, Vec<&Run>) = pairs.iter().map(|(fresh, large)| (fresh, large)).unzip();
    for (bucket, runs) in [(fresh_bucket, fresh), ("the large bucket", large)] {
        let median = |value: fn(&Run) -> f64| sorted(runs.iter().copied().map(value))[PAIRS / 2];
        figures.add_and_print(format!("  in {bucket}"), median(|run| run.per_second), "/s");
        figures.add_and_print("    CPU time for each", median(|run| run.cpu_microseconds), "µs");
        figures.add_and_print("    read from the disk for each", median(|run| run.read_kib), "KiB");
        figures.add_and_print("    written for each", median(|run| run.written_kib), "KiB");
    }
}

fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values
}

impl Store<'_> {
    fn node(&self) -> usize {
        self.nodes.count() - 1
    }

    async fn connect(&self) -> anyhow::Result<Client> {
        let endpoint = self.nodes.root_endpoints()?.pop().context("there is no node")?;
        Client::connect(&endpoint, false).await
    }

    async fn wait_until_idle(&self) -> anyhow::Result<()> {
        let started = Instant::now();
        loop {
            let before = self.nodes.counters(self.node())?;
            sleep(Duration::from_secs(1)).await;
            if self.nodes.counters(self.node())?.since(before).cpu_seconds < IDLE_CORES {
                return Ok(());
            }
            ensure!(started.elapsed() < IDLE_WITHIN, "a server without clients is still busy after {IDLE_WITHIN:?}");
        }
    }

    async fn run(&self, operation: Operation) -> anyhow::Result<Run> {
        let before = self.nodes.counters(self.node())?;
        let started = Instant::now();
        let requests = match operation {
            Operation::Put => self.put().await?,
            Operation::Head => self.head().await?,
        } as f64;
        let seconds = started.elapsed().as_secs_f64();
        let used = self.nodes.counters(self.node())?.since(before);
        Ok(Run {
            per_second: requests / seconds,
            cpu_microseconds: used.cpu_seconds * 1e6 / requests,
            read_kib: used.read_bytes as f64 / 1024.0 / requests,
            written_kib: used.write_bytes as f64 / 1024.0 / requests,
        })
    }

    /// Returns the number of PUTs.
    async fn put(&self) -> anyhow::Result<usize> {
        let bucket = self.put_bucket;
        let count = self.objects;
        // Each new key sorts right after a random key of the fill.
        let paths = Arc::new(move |number: u64| format!("/{bucket}/{}.{number:016x}", objects::key(number % count)));
        let load = Load { clients: PUT_CLIENTS, pause: Duration::ZERO, reads: false, numbers: rand::random, paths };
        let writers = Writers::start(&self.nodes.root_endpoints()?[self.node()..], &load);
        sleep(PUT_TIME).await;
        Ok(writers.stop().await?.objects())
    }

    /// Returns the number of HEADs.
    async fn head(&self) -> anyhow::Result<usize> {
        let until = Instant::now() + HEAD_TIME;
        let mut clients = Vec::new();
        for _ in 0..HEAD_CLIENTS {
            clients.push(tokio::spawn(send_heads(self.connect().await?, self.objects, until)));
        }
        let mut requests = 0;
        for sent in join_all(clients).await {
            requests += sent??;
        }
        Ok(requests)
    }

    fn read_into_page_cache(&self) -> anyhow::Result<()> {
        for entry in std::fs::read_dir(self.nodes.data_dir(self.node()).join("rocks"))? {
            let path = entry?.path();
            if path.extension().is_none_or(|extension| extension != "sst") {
                continue;
            }
            match File::open(path) {
                Ok(mut file) => {
                    std::io::copy(&mut file, &mut std::io::sink())?;
                }
                // A compaction has replaced the table.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

/// Sends HEADs for random objects of the fill, checks their ETags, and returns how many it sent.
async fn send_heads(mut client: Client, count: u64, until: Instant) -> anyhow::Result<usize> {
    let mut requests = 0;
    loop {
        let number = rand::random_range(0..count);
        let path = format!("/{BUCKET}/{}", objects::key(number));
        let request = Request { method: Method::HEAD, path: &path, query: "", body: Bytes::new() };
        let (headers, _) = client.document(request).await?;
        objects::check_headers(number, &headers)?;
        requests += 1;
        if Instant::now() >= until {
            return Ok(requests);
        }
    }
}
