//! Measures Onggi on several disks of one machine, and MinIO on the same disks: how much one user can store, requests
//! per second, and what clients see when a disk is lost.
//! Owns: the order of the steps and the table. The servers have their defaults. They take turns at each load, in the
//! order A, B, B, A, so that disks whose speed drifts favour neither.
//! Does not own: processes and directories (`server`), clients that fill the disks or watch for gaps (`probes`),
//! watching a rebuild (`rebuilds`), the load (`s3`).

mod probes;
mod rebuilds;
mod seaweedfs;
pub mod server;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use futures::future::try_join_all;
use serde::Serialize;

use crate::endpoint::Endpoint;
use crate::s3::{LoadOptions, Report, StoredObjects, parse_bytes};
use crate::table::Table;
use server::{Product, Server, Setup};

pub const BUCKET: &str = "bench";
const LOADS: [Load; 3] = [
    Load { name: "4 KiB", bytes: 4 << 10, clients: 64 },
    Load { name: "1 MiB", bytes: 1 << 20, clients: 16 },
    Load { name: "64 MiB", bytes: 64 << 20, clients: 4 },
];
const REBUILT: Load = Load { name: "16 MiB", bytes: 16 << 20, clients: 4 };
/// Far below the most that a node can do, so that a delay is the rebuild's.
const SMALL_PUTS_PER_SECOND: f64 = 500.0;
/// These PUTs fill the write buffer of each disk more than once.
const WARM_UP_SECONDS: f64 = 10.0;
/// One run of PUTs stores at most this part of the free space. Each server has four such runs, and the disks that are
/// left must have space for copies of all of them.
const PART_OF_FREE_SPACE: u64 = 32;
/// Time after which the loss of a disk has been noticed and groups have new leaders.
const SETTLE_TIME: Duration = Duration::from_secs(4);
/// MinIO rebuilds nothing while a disk is absent. Onggi's rebuild would slow it down, and end before the last run.
const THROTTLED_REBUILD: &str = "storage.repair_bytes_per_second=1MiB";

#[derive(clap::Args)]
pub struct DisksOptions {
    /// Empty directories, each on a disk of its own. What the servers store there is deleted afterwards.
    #[arg(long = "dir", value_name = "DIR", required = true, num_args = 1..)]
    dirs: Vec<PathBuf>,
    /// How many of the directories to use, from the first one on.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(3..=16))]
    disks: u8,
    /// The `onggi` binary to run.
    #[arg(long)]
    binary: PathBuf,
    /// The `minio` binary to compare with. conda-forge has it in the package `minio-server`.
    #[arg(long)]
    minio: Option<PathBuf>,
    /// Setting of Onggi, as SECTION.KEY=VALUE; may be repeated. Small disks need a smaller `storage.reserve_bytes`.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Seconds of each run of PUTs or GETs. Each figure is the geometric mean of two runs.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// Measure only objects of this size: 4KiB, 1MiB or 64MiB. May be repeated.
    #[arg(long = "size", value_name = "BYTES", value_parser = parse_size)]
    sizes: Vec<u64>,
    /// First store objects until the disks are full. This takes as long as writing to all of them.
    #[arg(long)]
    fill: bool,
    /// After each load, lose the last disk, and measure again. Onggi's rebuild is held to 1 MiB/s meanwhile.
    #[arg(long)]
    lose: bool,
    /// Store so much, lose the last disk, and measure its rebuild, for which MinIO gets an empty disk at once. Then
    /// measure small writes before, during and after another rebuild of Onggi, which must outlast them: try 6GiB.
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    rebuild: Option<u64>,
}

fn parse_size(text: &str) -> anyhow::Result<u64> {
    let bytes = parse_bytes(text).map_err(anyhow::Error::msg)?;
    ensure!(LOADS.iter().any(|load| load.bytes == bytes), "the sizes are 4KiB, 1MiB and 64MiB");
    Ok(bytes)
}

struct Load {
    name: &'static str,
    bytes: u64,
    clients: usize,
}

impl Load {
    fn puts(&self, seconds: f64, bytes_max: u64) -> LoadOptions {
        let count = Some((bytes_max / self.bytes).max(1));
        LoadOptions { count, ..LoadOptions::for_puts(BUCKET.into(), self.bytes, self.clients, seconds) }
    }
}

#[derive(Serialize)]
pub struct Comparison {
    disks: u8,
    rows: Vec<Row>,
    /// Steps without a result, and why.
    failures: Vec<String>,
}

#[derive(Serialize)]
struct Row {
    name: String,
    onggi: Option<f64>,
    minio: Option<f64>,
    /// Onggi's figure divided by MinIO's.
    ratio: Option<f64>,
}

pub async fn run(options: &DisksOptions) -> anyhow::Result<Comparison> {
    let wanted = usize::from(options.disks);
    let given = options.dirs.len();
    let dirs = options.dirs.get(..wanted).with_context(|| {
        format!("{wanted} disks need as many directories, but --dir names {given}: name more, or set --disks")
    })?;
    let dirs = server::check_dirs(dirs)?;
    let mut binaries = vec![(Product::Onggi, &options.binary)];
    binaries.extend(options.minio.as_ref().map(|binary| (Product::Minio, binary)));
    // All paths are checked before the first server runs for minutes.
    let mut setups = Vec::new();
    for (product, binary) in binaries {
        let binary = binary.canonicalize().with_context(|| format!("find {}", binary.display()))?;
        let settings = options.settings.clone();
        setups.push(Setup { product, binary, dirs: dirs.clone(), settings, detects_devices: false });
    }
    let mut results: Vec<Results> = setups.iter().map(|setup| Results::new(setup.product)).collect();
    for (setup, results) in setups.iter().zip(&mut results) {
        if let Err(error) = measure_alone(setup, options, results).await {
            results.fail("capacity and rebuild", &error);
        }
    }
    if options.lose {
        setups.iter_mut().for_each(|setup| setup.settings.insert(0, THROTTLED_REBUILD.into()));
    }
    let mut failures = Vec::new();
    for load in LOADS.iter().filter(|load| options.sizes.is_empty() || options.sizes.contains(&load.bytes)) {
        if let Err(error) = measure(&setups, options, load, &mut results).await {
            failures.push(format!("the rest of {}: {error:#}", load.name));
        }
    }
    failures.extend(results.iter_mut().flat_map(|results| results.failures.drain(..)));
    let minio = results.get(1).map_or(&[][..], |results| &results.figures);
    Ok(Comparison { disks: options.disks, rows: rows(&results[0].figures, minio), failures })
}

/// The steps for which a server needs the disks to itself.
async fn measure_alone(setup: &Setup, options: &DisksOptions, results: &mut Results) -> anyhow::Result<()> {
    if options.fill {
        let server = Server::start(setup).await?;
        results.add("capacity for one user, GiB", probes::capacity_gib(&server.endpoint).await?);
    }
    let Some(bytes) = options.rebuild else { return Ok(()) };
    rebuild(&Server::start(setup).await?, bytes, results).await?;
    if setup.product == Product::Onggi {
        writes_beside_rebuild(&Server::start(setup).await?, bytes, options.seconds, results).await?;
    }
    Ok(())
}

/// Measures one load on new servers.
async fn measure(setups: &[Setup], options: &DisksOptions, load: &Load, results: &mut [Results]) -> anyhow::Result<()> {
    let servers = try_join_all(setups.iter().map(Server::start)).await?;
    let bytes_max = setups[0].free_bytes()? / PART_OF_FREE_SPACE;
    let mut stored = Vec::new();
    let put = async |index: usize| {
        let (objects, puts) =
            StoredObjects::put(&servers[index].endpoint, load.puts(options.seconds, bytes_max)).await?;
        stored.push(objects);
        Ok(puts)
    };
    ensure!(run_alternating(&format!("PUT {}", load.name), results, put).await? == 0, "PUTs failed");
    let mut unread = stored.split_off(servers.len());
    unread.reverse();
    first_gets(&servers, &unread, load, results).await?;
    // Each reads as many objects, so that as many reads are the first ones of their object.
    let count = stored.iter().map(StoredObjects::count).min().unwrap_or(0);
    let get = async |index: usize| stored[index].get(&servers[index].endpoint, count, options.seconds).await;
    ensure!(run_alternating(&format!("GET {}", load.name), results, get).await? == 0, "GETs failed");
    if !options.lose {
        return Ok(());
    }
    servers.iter().try_for_each(Server::lose_disk)?;
    let gaps = servers.iter().map(|server| probes::longest_gap(&server.endpoint, BUCKET, SETTLE_TIME));
    for (gap, results) in try_join_all(gaps).await?.into_iter().zip(&mut *results) {
        results.add(&format!("disk lost after {}: longest time without a PUT, ms", load.name), gap.as_secs_f64() * 1e3);
    }
    let seconds = options.seconds;
    let get = async |index: usize| stored[index].get(&servers[index].endpoint, count, seconds).await;
    run_alternating(&format!("disk lost: GET {}", load.name), results, get).await?;
    let put =
        async |index: usize| Ok(StoredObjects::put(&servers[index].endpoint, load.puts(seconds, bytes_max)).await?.1);
    run_alternating(&format!("disk lost: PUT {}", load.name), results, put).await?;
    for ((server, objects), results) in servers.iter().zip(&stored).zip(results) {
        let whole = whole_percent(&server.endpoint, objects).await?;
        results.add(&format!("disk lost: objects of {} read back whole, %", load.name), whole);
    }
    Ok(())
}

/// Reads objects that nobody has read yet, each once: one half in each run. Large ones come from the disks.
async fn first_gets(
    servers: &[Server],
    unread: &[StoredObjects],
    load: &Load,
    results: &mut [Results],
) -> anyhow::Result<()> {
    let half = unread.iter().map(StoredObjects::count).min().unwrap_or(0) / 2;
    if half == 0 {
        eprintln!("first GET {} is left out: a run of PUTs stored fewer than two objects", load.name);
        return Ok(());
    }
    let mut read = vec![0; servers.len()];
    let get = async |index: usize| {
        read[index] += half;
        unread[index].get_once(&servers[index].endpoint, read[index] - half..read[index]).await
    };
    ensure!(run_alternating(&format!("first GET {}", load.name), results, get).await? == 0, "GETs failed");
    Ok(())
}

/// Runs `work` twice for each server, which it gets by its number. Returns the number of failed requests.
async fn run_alternating(
    label: &str,
    results: &mut [Results],
    mut work: impl AsyncFnMut(usize) -> anyhow::Result<Report>,
) -> anyhow::Result<u64> {
    let mut runs: Vec<Vec<Report>> = results.iter().map(|_| Vec::new()).collect();
    for index in (0..results.len()).chain((0..results.len()).rev()) {
        // What the run before left to write must not slow this one down.
        rustix::fs::sync();
        runs[index].push(work(index).await.with_context(|| format!("{}: {label}", results[index].product.name()))?);
    }
    results.iter_mut().zip(&runs).for_each(|(results, runs)| results.add_runs(label, runs));
    Ok(runs.iter().flatten().map(|run| run.failures).sum())
}

/// Measures the time from the loss of a disk until nothing is missing, without clients.
async fn rebuild(server: &Server, bytes: u64, results: &mut Results) -> anyhow::Result<()> {
    let (objects, _) = StoredObjects::put(&server.endpoint, REBUILT.puts(f64::from(u16::MAX), bytes)).await?;
    rustix::fs::sync();
    let rebuilt = rebuilds::lose_disk_and_wait(server).await?;
    results.add("rebuild: lost MiB", rebuilt.lost_bytes as f64 / f64::from(1 << 20));
    results.add("rebuild: s from the loss to its begin", rebuilt.started.as_secs_f64());
    results.add("rebuild: s from the loss to its end", rebuilt.ended.as_secs_f64());
    results.add("rebuild: written per lost byte", rebuilt.written_bytes as f64 / rebuilt.lost_bytes as f64);
    results.add("rebuild: objects read back whole, %", whole_percent(&server.endpoint, &objects).await?);
    Ok(())
}

/// The runs before and after the rebuild show how much the latency differs without one.
async fn writes_beside_rebuild(server: &Server, bytes: u64, seconds: f64, results: &mut Results) -> anyhow::Result<()> {
    let monitor = server.monitor.as_ref().context("this release does not report its copies")?;
    StoredObjects::put(&server.endpoint, REBUILT.puts(f64::from(u16::MAX), bytes)).await?;
    rebuilds::stored_bytes_at_rest(monitor).await?;
    rustix::fs::sync();
    let small = async |seconds: f64| {
        let puts = LoadOptions { rate: Some(SMALL_PUTS_PER_SECOND), ..LOADS[0].puts(seconds, u64::MAX) };
        anyhow::Ok(StoredObjects::put(&server.endpoint, puts).await?.1)
    };
    // A new database has nothing to flush or compact, which would make these PUTs faster than any later ones.
    small(WARM_UP_SECONDS).await?;
    results.add_runs("before a rebuild: PUT 4 KiB", &[small(seconds).await?]);
    server.lose_disk()?;
    probes::longest_gap(&server.endpoint, BUCKET, SETTLE_TIME).await?;
    monitor.wait_for_move().await?;
    // The last disk is the lost one.
    let stored = async || anyhow::Ok(monitor.stored_bytes().await?.iter().rev().skip(1).sum::<u64>());
    let before = stored().await?;
    let started = Instant::now();
    results.add_runs("during a rebuild: PUT 4 KiB", &[small(seconds).await?]);
    let rebuilt_mib = stored().await?.saturating_sub(before) as f64 / f64::from(1 << 20);
    results.add("during a rebuild: its MiB per second", rebuilt_mib / started.elapsed().as_secs_f64());
    ensure!(monitor.is_moving().await?, "the rebuild was too short for the small writes: store more");
    rebuilds::wait_for_end(monitor).await?;
    results.add_runs("after a rebuild: PUT 4 KiB", &[small(seconds).await?]);
    Ok(())
}

async fn whole_percent(endpoint: &Endpoint, objects: &StoredObjects) -> anyhow::Result<f64> {
    Ok(objects.count_whole(endpoint).await? as f64 / objects.count() as f64 * 100.0)
}

/// The measurements of one server.
struct Results {
    product: Product,
    figures: Vec<Figure>,
    failures: Vec<String>,
}

struct Figure {
    name: String,
    value: f64,
}

impl Results {
    fn new(product: Product) -> Self {
        Self { product, figures: Vec::new(), failures: Vec::new() }
    }

    /// Also prints the figure at once, because the whole table takes from minutes to hours.
    fn add(&mut self, name: &str, value: f64) {
        eprintln!("{}: {name}: {value:.3}", self.product.name());
        self.figures.push(Figure { name: name.into(), value });
    }

    /// Adds the geometric means of these runs. After the loss of a disk, requests that fail are a result, too.
    fn add_runs(&mut self, label: &str, runs: &[Report]) {
        let mean = |figure: fn(&Report) -> Option<f64>| {
            Some(runs.iter().map(figure).product::<Option<f64>>()?.powf(1.0 / runs.len() as f64))
        };
        let failures: u64 = runs.iter().map(|run| run.failures).sum();
        let figures = [
            ("per second", mean(|run| Some(run.operations_per_second()))),
            ("p50 ms", mean(|run| Some(run.kinds.first()?.p50_ms))),
            ("p99 ms", mean(|run| Some(run.kinds.first()?.p99_ms))),
            ("failed requests", (failures > 0).then_some(failures as f64)),
        ];
        for (name, value) in figures.into_iter().filter_map(|(name, value)| Some((name, value?))) {
            self.add(&format!("{label}, {name}"), value);
        }
        for message in runs.iter().flat_map(|run| &run.failure_messages) {
            eprintln!("{}: {label}: {message}", self.product.name());
        }
    }

    fn fail(&mut self, label: &str, error: &anyhow::Error) {
        let failure = format!("{}: {label}: {error:#}", self.product.name());
        eprintln!("{failure}");
        self.failures.push(failure);
    }
}

/// Puts the figures of both servers side by side, in the order in which they were measured.
fn rows(onggi: &[Figure], minio: &[Figure]) -> Vec<Row> {
    let value =
        |figures: &[Figure], name: &str| figures.iter().find(|figure| figure.name == name).map(|figure| figure.value);
    let only_minio = minio.iter().filter(|figure| value(onggi, &figure.name).is_none());
    let row = |figure: &Figure| {
        let onggi = value(onggi, &figure.name);
        let minio = value(minio, &figure.name);
        let ratio = onggi.zip(minio).map(|(onggi, minio)| onggi / minio).filter(|ratio| ratio.is_finite());
        Row { name: figure.name.clone(), onggi, minio, ratio }
    };
    onggi.iter().chain(only_minio).map(row).collect()
}

impl Comparison {
    pub fn print(&self, json: bool) -> anyhow::Result<()> {
        if json {
            println!("{}", serde_json::to_string_pretty(self)?);
        } else {
            let mut table = Table::new(&[&format!("{} disks", self.disks), "Onggi", "MinIO", "ratio"]);
            for row in &self.rows {
                let [onggi, minio] = [row.onggi, row.minio].map(|value| cell(value, 3));
                table.row(vec![row.name.clone(), onggi, minio, cell(row.ratio, 2)]);
            }
            print!("{}", table.render());
        }
        ensure!(self.failures.is_empty(), "some steps have no result:\n{}", self.failures.join("\n"));
        Ok(())
    }
}

fn cell(value: Option<f64>, digits: usize) -> String {
    value.map_or("–".into(), |value| format!("{value:.digits$}"))
}

#[cfg(test)]
mod tests {
    use super::{Figure, rows};

    #[test]
    fn a_ratio_needs_both_figures() {
        let figures = |named: &[(&str, f64)]| -> Vec<Figure> {
            named.iter().map(|(name, value)| Figure { name: name.to_string(), value: *value }).collect()
        };
        let onggi = figures(&[("a", 6.0), ("b", 1.0), ("c", 0.0)]);
        let minio = figures(&[("d", 5.0), ("c", 0.0), ("a", 3.0)]);
        let rows = rows(&onggi, &minio);
        let compared: Vec<_> = rows.iter().map(|row| (row.name.as_str(), row.onggi, row.minio, row.ratio)).collect();
        let expected = [
            ("a", Some(6.0), Some(3.0), Some(2.0)),
            ("b", Some(1.0), None, None),
            ("c", Some(0.0), Some(0.0), None),
            ("d", None, Some(5.0), None),
        ];
        assert_eq!(compared, expected);
    }
}
