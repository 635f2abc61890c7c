//! Measures one bucket that is divided into key ranges: how evenly it uses a cluster or the hard disks of one machine, what
//! clients see of a split, and what its splits cost if its names ascend.
//! Owns: the loads, the scaled limits, and when the ranges count as settled.
//! Does not own: processes (`cluster::nodes`, `disks::server`), model disks (`hard_disks`), clients (`cluster::writers`).

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::cluster::nodes::{COPIES, Nodes};
use crate::cluster::one_owner::{cpu_seconds, report_per_node, sum_over_replicas};
use crate::cluster::writers::{Load, Writers, Written};
use crate::disks::server::{Monitor, Product, Server, Setup};
use crate::endpoint::Endpoint;
use crate::figures::Figures;
use crate::hard_disks::disk_set::DiskSet;
use crate::hard_disks::until_signal;
use crate::s3::{Client, Request};

const BUCKET: &str = "divided";
const CLIENTS_PER_NODE: usize = 4;
/// Many PUTs share a sync on a hard disk, and many GETs keep all disks busy.
const HARD_DISK_CLIENTS: usize = 64;
/// The default of `cluster.range_entries_max`. That of `cluster.group_entries_max` is twice as much.
const RANGE_ENTRIES_DEFAULT: u64 = 5_000_000;
/// Longer than two intervals of 5 s in which nodes distribute leaders evenly.
const STABLE_TIME: Duration = Duration::from_secs(12);
const SETTLE_MAX: Duration = Duration::from_secs(240);
const MIB: f64 = (1 << 20) as f64;

#[derive(clap::Subcommand)]
pub enum KeyRangesCommand {
    /// Measure how evenly the bucket uses the machines of a cluster, once its automatic splits have settled.
    Balance(BalanceOptions),
    /// Measure the waits of PUTs on three machines before a split, during it, and during the merge that undoes it.
    Split(SplitOptions),
    /// Measure the cost of filling the bucket with ascending names on three machines, including its automatic splits.
    Ascending(AscendingOptions),
    /// Measure how many of the bucket's small reads each model hard disk of one machine serves. Needs root.
    HardDisks(HardDisksOptions),
}

#[derive(clap::Args)]
struct CommonOptions {
    /// The `onggi` binary to run.
    #[arg(long)]
    binary: PathBuf,
    /// Setting of Onggi, as SECTION.KEY=VALUE; may be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
}

#[derive(clap::Args)]
struct AutomaticSplits {
    /// Divides the default limits on the entries of ranges and groups, so that a small bucket is split like a large one.
    #[arg(long, default_value_t = 250, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    scale: u64,
    /// Objects of 4 KiB that are stored before the measurement, for each machine or disk.
    #[arg(long, default_value_t = 4_000)]
    objects: u64,
    /// Never divide the bucket. This is the baseline.
    #[arg(long)]
    no_ranges: bool,
    /// Seconds of the measured load.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

#[derive(clap::Args)]
pub struct BalanceOptions {
    #[command(flatten)]
    common: CommonOptions,
    #[command(flatten)]
    splits: AutomaticSplits,
    /// Directory for the data of all machines, on one disk.
    #[arg(long, default_value = ".")]
    folder: PathBuf,
    /// Machines, of one disk each.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(3..=12))]
    nodes: u8,
    /// Failures to tolerate. With 1, a group has three replicas. With 2, it has five, and needs as many machines.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    failures: u8,
}

#[derive(clap::Args)]
pub struct SplitOptions {
    #[command(flatten)]
    common: CommonOptions,
    /// Directory for the data of all machines, on one disk.
    #[arg(long, default_value = ".")]
    folder: PathBuf,
    /// Objects of 4 KiB that are stored before the measurement.
    #[arg(long, default_value_t = 50_000)]
    objects: u64,
    /// Milliseconds between two PUTs of each of the twelve measuring clients. With 0, they take all processor time.
    #[arg(long, default_value_t = 10)]
    pause: u64,
    /// Seconds of the load before the split.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

#[derive(clap::Args)]
pub struct AscendingOptions {
    #[command(flatten)]
    common: CommonOptions,
    /// Directory for the data of all machines, on one disk.
    #[arg(long, default_value = ".")]
    folder: PathBuf,
    /// Objects of 4 KiB that are stored.
    #[arg(long, default_value_t = 500_000)]
    objects: u64,
}

#[derive(clap::Args)]
pub struct HardDisksOptions {
    #[command(flatten)]
    common: CommonOptions,
    #[command(flatten)]
    splits: AutomaticSplits,
    /// Directory for the disks' images. It must be much faster than a hard disk.
    #[arg(long, default_value = "/dev/shm")]
    dir: PathBuf,
    /// Number of hard disks.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(3..=16))]
    disks: u8,
}

impl AutomaticSplits {
    fn settings(&self) -> Vec<String> {
        let entries_max = RANGE_ENTRIES_DEFAULT / self.scale;
        vec![
            format!("cluster.range_entries_max={}", if self.no_ranges { 0 } else { entries_max }),
            format!("cluster.group_entries_max={}", 2 * entries_max),
            "cluster.range_check_interval=1s".to_owned(),
            // Groups are checked ten times in this time.
            "cluster.split_after=20s".to_owned(),
        ]
    }
}

pub async fn run(command: &KeyRangesCommand) -> anyhow::Result<Figures> {
    let mut figures = Figures::from_rows(Vec::new())?;
    match command {
        KeyRangesCommand::Balance(options) => balance(options, &mut figures).await?,
        KeyRangesCommand::Split(options) => split(options, &mut figures).await?,
        KeyRangesCommand::Ascending(options) => ascending(options, &mut figures).await?,
        KeyRangesCommand::HardDisks(options) => until_signal(hard_disks(options, &mut figures)).await?,
    }
    Ok(figures)
}

async fn balance(options: &BalanceOptions, figures: &mut Figures) -> anyhow::Result<()> {
    let mut settings = options.splits.settings();
    settings.push(format!("storage.failures_to_tolerate={}", options.failures));
    settings.extend_from_slice(&options.common.settings);
    let count = usize::from(options.nodes);
    let copies = 2 * usize::from(options.failures) + 1;
    let nodes = Nodes::temporary(&options.common.binary, &options.folder, count, copies, &settings).await?;
    let endpoints = nodes.root_endpoints()?;
    let store = Store::Cluster(&nodes);
    let load = random_puts(CLIENTS_PER_NODE * count);
    let filled = fill(&endpoints, &load, options.splits.objects * count as u64, figures).await?;
    store.settle(figures).await?;

    // The disks are measured first, because the load may begin further splits and moves.
    let groups = store.list(&["group", "list"], "groups").await?;
    let entries: Vec<f64> = (0..count).map(|node| sum_over_replicas(&groups, node, "entries")).collect();
    report_per_node(figures, "records in its groups", &entries, "");
    let mean = entries.iter().sum::<f64>() / count as f64;
    let fewest = entries.iter().copied().fold(f64::INFINITY, f64::min);
    figures.add_and_print("  records in its groups: fewest ÷ mean", fewest / mean, "×");
    let metadata: Vec<f64> = (0..count).map(|node| nodes.metadata_bytes(node) as f64 / MIB).collect();
    report_per_node(figures, "metadata and logs on disk", &metadata, "MiB");

    let before = cpu_seconds(&nodes)?;
    let writers = Writers::start(&endpoints, &Load { reads: true, ..load });
    sleep(Duration::from_secs(options.splits.seconds)).await;
    let written = writers.stop().await?;
    let used: Vec<f64> = cpu_seconds(&nodes)?.into_iter().zip(before).map(|(now, before)| now - before).collect();
    figures.add_and_print("PUTs and GETs of 4 KiB", written.requests_per_second(), "/s");
    report_per_node(figures, "processor time", &used, "s");
    figures.add_and_print("  key ranges after this load", store.ranges().await?.len() as f64, "");
    check(&endpoints, &[filled, written], figures).await
}

async fn split(options: &SplitOptions, figures: &mut Figures) -> anyhow::Result<()> {
    let mut settings = vec!["cluster.range_entries_max=0".to_owned()];
    settings.extend_from_slice(&options.common.settings);
    let nodes = Nodes::temporary(&options.common.binary, &options.folder, COPIES, COPIES, &settings).await?;
    let endpoints = nodes.root_endpoints()?;
    let store = Store::Cluster(&nodes);
    let load = random_puts(CLIENTS_PER_NODE * COPIES);
    let mut runs = vec![fill(&endpoints, &load, options.objects, figures).await?];
    nodes.settle_leaders().await?;

    let load = Load { pause: Duration::from_millis(options.pause), ..load };
    let writers = Writers::start(&endpoints, &load);
    sleep(Duration::from_secs(options.seconds)).await;
    runs.push(report_waits(figures, "before", writers.stop().await?));

    // Half of the random names lie on each side of this boundary.
    for verb in ["split", "merge"] {
        let ranges = store.ranges().await?;
        let entries = ranges.last().and_then(|range| range["entries"].as_f64()).context("a range has no entries")?;
        let moved = if ranges.len() == 1 { entries / 2.0 } else { entries };
        let writers = Writers::start(&endpoints, &load);
        let started = Instant::now();
        store.admin(&["bucket", verb, BUCKET, "--at", "8"]).await?;
        let seconds = started.elapsed().as_secs_f64();
        runs.push(report_waits(figures, &format!("during the {verb}"), writers.stop().await?));
        figures.add_and_print("  its time", seconds, "s");
        figures.add_and_print("  objects moved, with their bytes", moved / seconds, "/s");
    }
    check(&endpoints, &runs, figures).await
}

async fn ascending(options: &AscendingOptions, figures: &mut Figures) -> anyhow::Result<()> {
    let CommonOptions { binary, settings } = &options.common;
    let nodes = Nodes::temporary(binary, &options.folder, COPIES, COPIES, settings).await?;
    let endpoints = nodes.root_endpoints()?;
    let load = Load { numbers: next_number, ..random_puts(CLIENTS_PER_NODE * COPIES) };
    let filled = fill(&endpoints, &load, options.objects, figures).await?;
    Store::Cluster(&nodes).settle(figures).await?;
    let objects = filled.objects() as f64;
    figures.add_and_print(
        "for each object: processor time of all machines",
        1e6 * nodes.cpu_seconds()? / objects,
        "µs",
    );
    let mut written_bytes = 0;
    for node in 0..COPIES {
        written_bytes += nodes.counters(node)?.write_bytes;
    }
    figures.add_and_print("  written to all disks", written_bytes as f64 / 1024.0 / objects, "KiB");
    check(&endpoints, &[filled], figures).await
}

async fn hard_disks(options: &HardDisksOptions, figures: &mut Figures) -> anyhow::Result<()> {
    let binary = &options.common.binary;
    let binary = binary.canonicalize().with_context(|| format!("find {}", binary.display()))?;
    let dir = options.dir.canonicalize().with_context(|| format!("find {}", options.dir.display()))?;
    let mut settings = options.splits.settings();
    settings.extend_from_slice(&options.common.settings);
    // The disks come first, so that they are dropped after the server.
    let mut disks = DiskSet::start(&dir, options.disks, 0)?;
    let setup = Setup { product: Product::Onggi, binary, dirs: disks.mount_points(), settings, detects_devices: true };
    let mut server = Server::start(&setup).await?;
    let monitor = server.monitor.clone().context("the server does not report its disks")?;
    let endpoints = [server.endpoint.clone()];
    let objects = options.splits.objects * u64::from(options.disks);
    let filled = fill(&endpoints, &random_puts(HARD_DISK_CLIENTS), objects, figures).await?;
    Store::Machine(&monitor).settle(figures).await?;

    server.restart().await?;
    server.settle().await?;
    disks.settle().await?;
    disks.evict()?;
    let before = disks.seeks_of_each()?;
    let started = Instant::now();
    let time = Duration::from_secs(options.splits.seconds);
    let reads = filled.read_shuffled(&server.endpoint, HARD_DISK_CLIENTS, time).await? as f64;
    figures.add_and_print("first GETs of 4 KiB", reads / started.elapsed().as_secs_f64(), "/s");
    let seeks: Vec<u64> = disks.seeks_of_each()?.into_iter().zip(before).map(|(now, before)| now - before).collect();
    let all_seeks = seeks.iter().sum::<u64>() as f64;
    ensure!(all_seeks > 0.0, "no read has reached a disk");
    figures.add_and_print("  seeks for each GET", all_seeks / reads, "");
    for (disk, seeks) in seeks.into_iter().enumerate() {
        figures.add_and_print(
            format!("  disk {}: share of the seeks", disk + 1),
            100.0 * seeks as f64 / all_seeks,
            "%",
        );
    }
    Ok(())
}

fn random_puts(clients: usize) -> Load {
    let paths = Arc::new(|number: u64| format!("/{BUCKET}/{number:016x}"));
    Load { clients, pause: Duration::ZERO, reads: false, numbers: rand::random, paths }
}

fn next_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Creates the bucket, and stores so many objects.
async fn fill(endpoints: &[Endpoint], load: &Load, objects: u64, figures: &mut Figures) -> anyhow::Result<Written> {
    let mut client = Client::connect(endpoints.first().context("there is no machine")?, false).await?;
    let path = format!("/{BUCKET}");
    client.document(Request { method: Method::PUT, path: &path, query: "", body: Bytes::new() }).await?;
    let writers = Writers::start(endpoints, load);
    writers.wait_for_objects(objects).await;
    Ok(report_waits(figures, "filling the bucket", writers.stop().await?))
}

fn report_waits(figures: &mut Figures, phase: &str, written: Written) -> Written {
    figures.add_and_print(format!("{phase}: PUTs of 4 KiB"), written.requests_per_second(), "/s");
    figures.add_and_print("  their number", written.objects() as f64, "");
    figures.add_and_print("  99.9th percentile of the wait", written.wait_ms(0.999), "ms");
    figures.add_and_print("  longest wait", written.wait_ms(1.0), "ms");
    figures.add_and_print("  retries", written.retries() as f64, "");
    written
}

async fn check(endpoints: &[Endpoint], runs: &[Written], figures: &mut Figures) -> anyhow::Result<()> {
    for written in runs {
        written.check(endpoints).await?;
    }
    let objects: usize = runs.iter().map(Written::objects).sum();
    figures.add_and_print("acknowledged objects, all of which were read back", objects as f64, "");
    Ok(())
}

/// Where the commands of an operator go.
enum Store<'a> {
    Cluster(&'a Nodes),
    Machine(&'a Monitor),
}

impl Store<'_> {
    async fn admin(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        match self {
            Self::Cluster(nodes) => nodes.admin(arguments).await,
            Self::Machine(monitor) => monitor.admin(arguments).await,
        }
    }

    async fn list(&self, arguments: &[&str], field: &str) -> anyhow::Result<Vec<Value>> {
        let answer = self.admin(arguments).await?;
        answer[field].as_array().cloned().with_context(|| format!("the answer has no {field}"))
    }

    async fn ranges(&self) -> anyhow::Result<Vec<Value>> {
        self.list(&["bucket", "ranges", BUCKET], "ranges").await
    }

    /// Waits until no range and no group has been split or moved, and no leader has changed, for `STABLE_TIME`.
    async fn settle(&self, figures: &mut Figures) -> anyhow::Result<()> {
        let started = Instant::now();
        let mut last_places = Value::Null;
        let mut stable_since = started;
        while stable_since.elapsed() < STABLE_TIME {
            ensure!(started.elapsed() < SETTLE_MAX, "ranges or groups still move after {SETTLE_MAX:?}: {last_places}");
            sleep(Duration::from_secs(1)).await;
            let ranges = self.admin(&["bucket", "ranges", BUCKET]).await?;
            let groups = self.list(&["group", "list"], "groups").await?;
            let is_moving = ranges["moves"] != json!([]) || groups.iter().any(|each| each["voters"] != each["target"]);
            let groups: Vec<Value> = groups.iter().map(|each| json!([each["voters"], each["leader"]])).collect();
            let places = json!([ranges, groups]);
            if is_moving || places != last_places {
                last_places = places;
                stable_since = Instant::now();
            }
        }
        let ranges = self.ranges().await?;
        let mut groups: Vec<Option<u64>> = ranges.iter().map(|range| range["group"].as_u64()).collect();
        groups.sort_unstable();
        groups.dedup();
        figures.add_and_print("settled after the last PUT in", (stable_since - started).as_secs_f64(), "s");
        figures.add_and_print("  key ranges", ranges.len() as f64, "");
        figures.add_and_print("  groups that hold them", groups.len() as f64, "");
        Ok(())
    }
}
