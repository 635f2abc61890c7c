//! Measures one bucket with very many objects: start, reads, writes, a split, and moving its group to another node.
//! Owns: the phases, which can run one at a time on the same directory.
//! Does not own: the objects (`objects`), writing their records (`store`), and the comparison with a fresh store
//! (`rates`).

mod objects;
mod rates;
mod store;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http::{HeaderMap, Method};
use rustix::fs::{Advice, fadvise};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, sleep_until};

use super::nodes::Nodes;
use super::writers::{self, Load, Writers, quantile_ms};
use crate::figures::Figures;
use crate::s3::{Client, Request};
use objects::{BUCKET, OBJECT_BYTES, OBJECTS_MAX, SOURCE};

/// The filled objects are not in the log, so a new replica must get a snapshot. It does once the log was purged, which
/// needs so many entries, and happens within this time after a start.
const PURGED_ENTRIES: u64 = 3000;
const PURGED_AFTER: Duration = Duration::from_secs(15);
/// A new node has its format level and its volumes after this time.
const INITIALIZED_AFTER: Duration = Duration::from_secs(3);
const SAMPLES: usize = 1000;
const PAGES: usize = 50;
const PUT_CLIENTS: usize = 32;
/// The objects that the split moves. A range that reaches the default limit gives up as many.
const SPLIT_OBJECTS: u64 = 2_500_000;
/// Clients during the split and the move, half of them through each node, and the pause between their PUTs.
const MOVE_CLIENTS: usize = 4;
const MOVE_PAUSE: Duration = Duration::from_millis(40);
const MOVE_TIME_MAX: Duration = Duration::from_secs(6 * 60 * 60);
const MIB: f64 = (1 << 20) as f64;

#[derive(clap::Args)]
pub struct LargeBucketOptions {
    /// The `onggi` binary to run, of the same build as this tool.
    #[arg(long)]
    binary: PathBuf,
    /// Directory for the data of two nodes, which is kept.
    #[arg(long)]
    dir: PathBuf,
    /// Objects that the fill writes. They share the bytes of one object of 64 KiB.
    #[arg(long, default_value_t = 100_000_000, value_parser = clap::value_parser!(u64).range(2..=OBJECTS_MAX))]
    objects: u64,
    /// Objects of 4 KiB that clients store before the fill. Their bytes are in the database, and move with the group.
    #[arg(long, default_value_t = PURGED_ENTRIES, value_parser = clap::value_parser!(u64).range(PURGED_ENTRIES..))]
    inline_objects: u64,
    /// Run only these phases.
    #[arg(long, value_enum, value_delimiter = ',')]
    phase: Vec<Phase>,
    /// A setting of the nodes, such as storage.repair_bytes_per_second=1GiB.
    #[arg(long)]
    set: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Phase {
    /// Create a node, and write the records into its store.
    Fill,
    /// Start, LIST, memory, and the rates of PUT and HEAD beside those of a fresh store.
    Measure,
    /// Split the last objects off into a key range and merge it again, while clients write.
    Split,
    /// Add a second node and drain the first, while clients write.
    Move,
    /// Read a sample of the objects, and count all records on the last node.
    Check,
}

impl LargeBucketOptions {
    /// Keeps the bucket in one key range, because the size of a single group is what is measured. It also puts off the first
    /// scrub, which would begin after a minute, and read the whole database during some of the runs.
    fn settings(&self) -> Vec<String> {
        let fixed = ["cluster.range_entries_max=0", "storage.scrub_interval=36500d"].map(str::to_owned);
        [&fixed[..], &self.set[..]].concat()
    }
}

pub async fn run(options: &LargeBucketOptions) -> anyhow::Result<Figures> {
    let wants = |phase: Phase| options.phase.is_empty() || options.phase.contains(&phase);
    let mut figures = Figures::from_rows(Vec::new())?;
    let mut nodes = Nodes::open_existing(&options.binary, &options.dir, &options.settings())?;
    let count_file = options.dir.join("objects");
    if wants(Phase::Fill) {
        ensure!(nodes.count() == 0, "{} is in use: delete it, or leave out the fill", options.dir.display());
        let Filled { elapsed, bytes } = fill(&mut nodes, options.inline_objects, options.objects).await?;
        figures.add_and_print(format!("fill of {} objects", options.objects), elapsed.as_secs_f64(), "s");
        figures.add_and_print("  on disk", bytes as f64 / MIB, "MiB");
        figures.add_and_print("  for each object", bytes as f64 / options.objects as f64, "bytes");
        std::fs::write(&count_file, options.objects.to_string())?;
    }
    let count: u64 = std::fs::read_to_string(&count_file).context("the directory was not filled")?.parse()?;
    if ![Phase::Measure, Phase::Split, Phase::Move, Phase::Check].into_iter().any(wants) {
        return Ok(figures);
    }
    for node in 0..nodes.count() {
        drop_from_page_cache(&nodes.data_dir(node).join("rocks"))?;
    }
    let started = Instant::now();
    nodes.start()?;
    let ready = Instant::now();
    figures.add_and_print("start with a cold page cache", (ready - started).as_secs_f64(), "s");
    if wants(Phase::Measure) {
        measure(options, &nodes, count, &mut figures).await?;
    }
    if wants(Phase::Split) {
        split_and_merge(&nodes, count, &mut figures).await?;
    }
    if wants(Phase::Move) {
        sleep_until(ready + PURGED_AFTER).await;
        move_group(&mut nodes, count, &mut figures).await?;
    }
    if wants(Phase::Check) {
        check(&mut nodes, count, &mut figures).await?;
    }
    nodes.stop()?;
    Ok(figures)
}

/// The time and the disk space that the records of a fill took.
struct Filled {
    elapsed: Duration,
    bytes: u64,
}

async fn fill(nodes: &mut Nodes, inline_objects: u64, count: u64) -> anyhow::Result<Filled> {
    nodes.start()?;
    sleep(INITIALIZED_AFTER).await;
    let mut bucket = Bucket::on_last(nodes).await?;
    bucket.send(Method::PUT, "", "", Bytes::new()).await?;
    let paths = Arc::new(|number: u64| format!("/{BUCKET}/first/{number:016x}"));
    let load = Load { clients: PUT_CLIENTS, pause: Duration::ZERO, reads: false, numbers: rand::random, paths };
    let first = Writers::start(&nodes.root_endpoints()?, &load);
    first.wait_for_objects(inline_objects).await;
    first.stop().await?;
    bucket.send(Method::PUT, SOURCE, "", writers::body(0, OBJECT_BYTES)).await?;
    drop(bucket);
    nodes.stop()?;
    let step_started = Instant::now();
    let before = nodes.disk_bytes(0);
    store::fill(nodes.data_dir(0), count).await?;
    Ok(Filled { elapsed: step_started.elapsed(), bytes: nodes.disk_bytes(0).saturating_sub(before) })
}

async fn measure(options: &LargeBucketOptions, nodes: &Nodes, count: u64, figures: &mut Figures) -> anyhow::Result<()> {
    let last = nodes.count() - 1;
    figures.add_and_print("  memory", nodes.peak_memory_bytes(last)? as f64 / MIB, "MiB");
    let mut bucket = Bucket::on_last(nodes).await?;
    let lists = [
        ("the first page", "list-type=2&prefix=tenants%2F", objects::key(0)),
        ("the tenants, with a delimiter", "delimiter=%2F&list-type=2&prefix=tenants%2F", "tenants/00000/".to_owned()),
    ];
    for (label, query, expected) in lists {
        for when in ["cold", "again"] {
            let elapsed = bucket.list(query, &expected).await?;
            figures.add_and_print(format!("LIST of {label}, {when}"), elapsed.as_secs_f64() * 1000.0, "ms");
        }
    }
    let mut pages = Vec::new();
    for _ in 0..PAGES {
        let after: u64 = rand::random_range(0..count - 1);
        let query = format!("list-type=2&start-after={}", objects::key(after).replace('/', "%2F"));
        pages.push(bucket.list(&query, &objects::key(after + 1)).await?);
    }
    report_latencies(figures, "LIST of a page in the middle, cold", pages);
    let before = nodes.counters(last)?;
    let heads = bucket.sample(Method::HEAD, count).await?;
    report_latencies(figures, "HEAD of a random key, cold", heads);
    let read_bytes = nodes.counters(last)?.since(before).read_bytes as f64;
    figures.add_and_print("  read from the disk for each", read_bytes / SAMPLES as f64 / 1024.0, "KiB");

    rates::compare(options, nodes, count, figures).await?;
    figures.add_and_print("peak memory", nodes.peak_memory_bytes(last)? as f64 / MIB, "MiB");
    Ok(())
}

async fn split_and_merge(nodes: &Nodes, count: u64, figures: &mut Figures) -> anyhow::Result<()> {
    let endpoints = nodes.root_endpoints()?;
    let moved = SPLIT_OBJECTS.min(count / 2);
    let boundary = objects::key(count - moved);
    for verb in ["split", "merge"] {
        let writers = Writers::start(&endpoints, &puts(count, MOVE_CLIENTS, MOVE_PAUSE));
        let started = Instant::now();
        nodes.admin(&["bucket", verb, BUCKET, "--at", &boundary]).await?;
        let seconds = started.elapsed().as_secs_f64();
        let written = writers.stop().await?;
        figures.add_and_print(format!("{verb} of {moved} objects"), seconds, "s");
        figures.add_and_print("  objects moved", moved as f64 / seconds, "/s");
        figures.add_and_print("  longest wait of a PUT", written.wait_ms(1.0), "ms");
        written.check(&endpoints).await?;
    }
    Ok(())
}

/// With two hosts, each group has one replica, so the drain copies it once.
async fn move_group(nodes: &mut Nodes, count: u64, figures: &mut Figures) -> anyhow::Result<()> {
    if nodes.count() == 1 {
        nodes.admit().await?;
    }
    let endpoints = nodes.root_endpoints()?;
    let writers = Writers::start(&endpoints, &puts(count, MOVE_CLIENTS, MOVE_PAUSE));
    let files = std::fs::read_dir(nodes.data_dir(0).join("rocks"))?.filter_map(Result::ok);
    let tables =
        files.filter(|file| file.path().extension().is_some_and(|extension| extension == "sst" || extension == "blob"));
    let table_bytes: u64 = tables.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum();
    let step_started = Instant::now();
    let mut peak_bytes = [0_u64; 2];
    nodes.admin(&["node", "drain", "1"]).await?;
    for seconds in 0_u64.. {
        let bytes = [nodes.disk_bytes(0), nodes.disk_bytes(1)];
        peak_bytes = [peak_bytes[0].max(bytes[0]), peak_bytes[1].max(bytes[1])];
        // The status fails for a moment while the system group changes its leader.
        if nodes.admin(&["cluster", "status"]).await.is_ok_and(|status| is_on_second_node(&status)) {
            break;
        }
        ensure!(step_started.elapsed() < MOVE_TIME_MAX, "the group has not moved after {MOVE_TIME_MAX:?}");
        if seconds.is_multiple_of(15) {
            eprintln!("after {} s, the new node has {} MiB", step_started.elapsed().as_secs(), bytes[1] >> 20);
        }
        sleep(Duration::from_secs(1)).await;
    }
    let seconds = step_started.elapsed().as_secs_f64();
    figures.add_and_print("move to another node", seconds, "s");
    figures.add_and_print(
        "  tables and blob files of the old node, moved at",
        table_bytes as f64 / MIB / seconds,
        "MiB/s",
    );
    for (node, role) in ["old", "new"].into_iter().enumerate() {
        figures.add_and_print(format!("  peak disk space of the {role} node"), peak_bytes[node] as f64 / MIB, "MiB");
        figures.add_and_print(
            format!("  peak memory of the {role} node"),
            nodes.peak_memory_bytes(node)? as f64 / MIB,
            "MiB",
        );
    }
    // The old node deletes its replica meanwhile.
    sleep(Duration::from_secs(5)).await;
    let written = writers.stop().await?;
    figures.add_and_print("  longest wait of a PUT", written.wait_ms(1.0), "ms");
    figures.add_and_print("  p99", written.wait_ms(0.99), "ms");
    figures.add_and_print("  retries", written.retries() as f64, "");
    written.check(&endpoints[1..]).await?;
    figures.add_and_print("  PUTs, all of which were read back", written.objects() as f64, "");
    Ok(())
}

fn is_on_second_node(status: &Value) -> bool {
    let has_moved = |group: &Value| group["id"] == 0 || group["voters"] == json!([2]);
    status["groups"].as_array().is_some_and(|groups| !groups.is_empty() && groups.iter().all(has_moved))
}

async fn check(nodes: &mut Nodes, count: u64, figures: &mut Figures) -> anyhow::Result<()> {
    let mut bucket = Bucket::on_last(nodes).await?;
    let gets = bucket.sample(Method::GET, count).await?;
    report_latencies(figures, "GET of a random key, with its ETag and bytes checked", gets);
    drop(bucket);
    nodes.stop()?;
    for node in 0..nodes.count() {
        figures.add_and_print(format!("node {} has on disk", node + 1), nodes.disk_bytes(node) as f64 / MIB, "MiB");
    }
    let store::Counted { filled, all, counter } = store::count(nodes.data_dir(nodes.count() - 1)).await?;
    ensure!(filled == count, "the last node has {filled} of the {count} objects of the fill");
    ensure!(all == counter, "the bucket has {all} objects, but its counter says {counter}");
    figures.add_and_print("objects on the last node, as many as the counter says", all as f64, "");
    Ok(())
}

/// Returns a load of PUTs of new keys, each of which sorts right after a random key of the fill.
fn puts(count: u64, clients: usize, pause: Duration) -> Load {
    let paths = Arc::new(move |number: u64| format!("/{BUCKET}/{}.{number:016x}", objects::key(number % count)));
    Load { clients, pause, reads: false, numbers: rand::random, paths }
}

fn report_latencies(figures: &mut Figures, label: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    figures.add_and_print(format!("{label}: p50"), quantile_ms(&times, 0.5), "ms");
    figures.add_and_print("  p99", quantile_ms(&times, 0.99), "ms");
}

fn drop_from_page_cache(directory: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let file = File::open(entry?.path())?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}

/// One client of the bucket.
struct Bucket(Client);

impl Bucket {
    /// Connects to the last node, which has the group both before and after the move.
    async fn on_last(nodes: &Nodes) -> anyhow::Result<Self> {
        let endpoint = nodes.root_endpoints()?.pop().context("there is no node")?;
        Ok(Self(Client::connect(&endpoint, false).await?))
    }

    async fn send(
        &mut self,
        method: Method,
        key: &str,
        query: &str,
        body: Bytes,
    ) -> anyhow::Result<(HeaderMap, Bytes)> {
        let path = if key.is_empty() { format!("/{BUCKET}") } else { format!("/{BUCKET}/{key}") };
        self.0.document(Request { method, path: &path, query, body }).await
    }

    /// Returns how long it takes to list a page. Fails unless the page has the key or prefix `expected`.
    async fn list(&mut self, query: &str, expected: &str) -> anyhow::Result<Duration> {
        let step_started = Instant::now();
        let (_, page) = self.send(Method::GET, "", query, Bytes::new()).await?;
        let elapsed = step_started.elapsed();
        ensure!(String::from_utf8_lossy(&page).contains(&format!(">{expected}<")), "the page {query} lacks {expected}");
        Ok(elapsed)
    }

    /// Reads and checks the first object, the last one and random ones, and returns how long each took.
    async fn sample(&mut self, method: Method, count: u64) -> anyhow::Result<Vec<Duration>> {
        let expected = if method == Method::HEAD { Bytes::new() } else { writers::body(0, OBJECT_BYTES) };
        let mut numbers = vec![0, count - 1];
        numbers.resize_with(SAMPLES, || rand::random_range(0..count));
        let mut times = Vec::new();
        for number in numbers {
            let key = objects::key(number);
            let step_started = Instant::now();
            let (headers, body) = self.send(method.clone(), &key, "", Bytes::new()).await?;
            times.push(step_started.elapsed());
            objects::check_headers(number, &headers)?;
            ensure!(body == expected, "{key} has other bytes than were stored");
        }
        Ok(times)
    }
}
