//! Measures Onggi on several disks of one machine, and MinIO on the same disks: how much one user can store, requests
//! per second, and what clients see when a disk is lost.
//! Owns: the order of the steps and the table. One server runs after the other, each with its defaults.
//! Does not own: processes and directories (`server`), clients that fill the disks or watch for gaps (`probes`), the
//! load (`s3`).

mod probes;
mod server;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::endpoint::Endpoint;
use crate::s3::{LoadOptions, Report, StoredObjects, parse_bytes};
use crate::table::Table;
use server::{Product, Server, Setup};

const BUCKET: &str = "bench";
const LOADS: [Load; 3] = [
    Load { name: "4 KiB", bytes: 4 << 10, clients: 64 },
    Load { name: "1 MiB", bytes: 1 << 20, clients: 16 },
    Load { name: "64 MiB", bytes: 64 << 20, clients: 4 },
];
const REBUILT: Load = Load { name: "16 MiB", bytes: 16 << 20, clients: 4 };
/// Far below the most that a node can do, so that a delay is the rebuild's.
const SMALL_PUTS_PER_SECOND: f64 = 500.0;
/// One run of PUTs stores at most this part of the free space. There are six such runs, and the disks that are left
/// must have room for copies of all of them.
const PART_OF_FREE_SPACE: u64 = 32;
/// Time after which the loss of a disk has been noticed and groups have new leaders.
const AFTERMATH: Duration = Duration::from_secs(15);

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
    /// Seconds of each run of PUTs or GETs.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// First store objects until the disks are full. This takes as long as writing to all of them.
    #[arg(long)]
    fill: bool,
    /// Lose the last disk, measure again, and wait until Onggi has all copies again.
    #[arg(long)]
    lose: bool,
    /// Store so much in a new Onggi, lose the last disk, and measure its rebuild with only small writes beside it.
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    rebuild: Option<u64>,
}

struct Load {
    name: &'static str,
    bytes: u64,
    clients: usize,
}

impl Load {
    fn puts(&self, seconds: f64, bytes_max: u64) -> LoadOptions {
        let count = Some((bytes_max / self.bytes).max(1));
        LoadOptions { count, ..LoadOptions::of_puts(BUCKET.into(), self.bytes, self.clients, seconds) }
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
    let (wanted, given) = (usize::from(options.disks), options.dirs.len());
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
        setups.push(Setup { product, binary, dirs: dirs.clone(), settings: options.settings.clone() });
    }
    let (mut results, mut failures) = (Vec::new(), Vec::new());
    for setup in &setups {
        let mut measured = Results { product: setup.product, figures: Vec::new(), failures: Vec::new() };
        if let Err(error) = measure(setup, options, &mut measured).await {
            measured.fail("the rest", &error);
        }
        results.push(measured.figures);
        failures.extend(measured.failures);
    }
    let minio = results.get(1).map_or(&[][..], Vec::as_slice);
    Ok(Comparison { disks: options.disks, rows: rows(&results[0], minio), failures })
}

async fn measure(setup: &Setup, options: &DisksOptions, results: &mut Results) -> anyhow::Result<()> {
    if options.fill {
        let server = Server::start(setup).await?;
        results.add("room for one user, GiB", probes::room_gib(&server.endpoint).await?);
    }
    if let Some(bytes) = options.rebuild.filter(|_| setup.product == Product::Onggi) {
        rebuild(&Server::start(setup).await?, bytes, options.seconds, results).await?;
    }
    let server = Server::start(setup).await?;
    let bytes_max = setup.free_bytes()? / PART_OF_FREE_SPACE;
    let mut stored = Vec::new();
    for load in &LOADS {
        let (objects, puts) = StoredObjects::put(&server.endpoint, load.puts(options.seconds, bytes_max)).await?;
        ensure!(puts.failures == 0, "PUTs of {} failed: {:?}", load.name, puts.failure_messages);
        results.add_run(&format!("PUT {}", load.name), &puts);
        let gets = objects.get(&server.endpoint).await?;
        ensure!(gets.failures == 0, "GETs of {} failed: {:?}", load.name, gets.failure_messages);
        results.add_run(&format!("GET {}", load.name), &gets);
        stored.push(objects);
    }
    if options.lose {
        lose(&server, &stored, |load| load.puts(options.seconds, bytes_max), results).await?;
    }
    Ok(())
}

/// Takes a disk away and measures again. Requests may fail now, which is a result, too.
async fn lose(
    server: &Server,
    stored: &[StoredObjects],
    puts: impl Fn(&Load) -> LoadOptions,
    results: &mut Results,
) -> anyhow::Result<()> {
    let lost = Instant::now();
    server.lose_disk()?;
    // A set, because its tasks end when it is dropped.
    let mut repair = JoinSet::new();
    if let Some(monitor) = server.monitor.clone() {
        repair.spawn(monitor.repaired_after(lost));
    }
    let gap = probes::longest_gap(&server.endpoint, BUCKET, AFTERMATH).await?;
    results.add("disk lost: longest time without a PUT, ms", gap.as_secs_f64() * 1000.0);
    let mut failed = 0;
    for (load, objects) in LOADS.iter().zip(stored) {
        let get = objects.get(&server.endpoint).await;
        failed += results.add_run_or_failure(&format!("disk lost: GET {}", load.name), get);
        let put = StoredObjects::put(&server.endpoint, puts(load)).await.map(|(_, report)| report);
        failed += results.add_run_or_failure(&format!("disk lost: PUT {}", load.name), put);
    }
    results.add("disk lost: failed requests", failed as f64);
    results.add("disk lost: objects read back whole, %", whole_percent(&server.endpoint, stored).await?);
    if let Some(repaired) = repair.join_next().await {
        results.add("disk lost: all copies are back after, s", repaired??.as_secs_f64());
    }
    Ok(())
}

async fn rebuild(server: &Server, bytes: u64, seconds: f64, results: &mut Results) -> anyhow::Result<()> {
    let monitor = server.monitor.clone().context("this release does not report its copies")?;
    let (objects, _) = StoredObjects::put(&server.endpoint, REBUILT.puts(f64::from(u16::MAX), bytes)).await?;
    let small = async || {
        let puts = LoadOptions { rate: Some(SMALL_PUTS_PER_SECOND), ..LOADS[0].puts(seconds, u64::MAX) };
        anyhow::Ok(StoredObjects::put(&server.endpoint, puts).await?.1)
    };
    results.add_run("before a rebuild: PUT 4 KiB", &small().await?);
    let mut before = monitor.stored_bytes().await?;
    let lost_bytes = before.pop().context("the server has no disk")?;
    server.lose_disk()?;
    monitor.wait_for_move().await?;
    let begun = Instant::now();
    results.add_run("during a rebuild: PUT 4 KiB", &small().await?);
    ensure!(monitor.is_moving().await?, "the rebuild was too short for the small writes: store more");
    let time = monitor.clone().repaired_after(begun).await?;
    let after: u64 = monitor.stored_bytes().await?.iter().take(before.len()).sum();
    results.add("rebuild: lost MiB", lost_bytes as f64 / f64::from(1 << 20));
    results.add("rebuild: s", time.as_secs_f64());
    results.add("rebuild: written per lost byte", (after - before.iter().sum::<u64>()) as f64 / lost_bytes as f64);
    results.add("rebuild: objects read back whole, %", whole_percent(&server.endpoint, &[objects]).await?);
    Ok(())
}

async fn whole_percent(endpoint: &Endpoint, stored: &[StoredObjects]) -> anyhow::Result<f64> {
    let (mut whole, mut all) = (0, 0);
    for objects in stored {
        whole += objects.count_whole(endpoint).await?;
        all += objects.count();
    }
    Ok(whole as f64 / all as f64 * 100.0)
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
    /// Also prints the figure at once, because the whole table takes from minutes to hours.
    fn add(&mut self, name: &str, value: f64) {
        eprintln!("{}: {name}: {value:.3}", self.product.name());
        self.figures.push(Figure { name: name.into(), value });
    }

    fn add_run(&mut self, what: &str, run: &Report) {
        self.add(&format!("{what}, per second"), run.operations_per_second());
        if let Some(kind) = run.kinds.first() {
            self.add(&format!("{what}, p50 ms"), kind.p50_ms);
            self.add(&format!("{what}, p99 ms"), kind.p99_ms);
        }
    }

    /// Returns the number of failed requests. A run that was given up, because too many failed, has no figures.
    fn add_run_or_failure(&mut self, what: &str, run: anyhow::Result<Report>) -> u64 {
        match run {
            Ok(run) => {
                self.add_run(what, &run);
                run.failures
            }
            Err(error) => {
                self.fail(what, &error);
                0
            }
        }
    }

    fn fail(&mut self, what: &str, error: &anyhow::Error) {
        let failure = format!("{}: {what}: {error:#}", self.product.name());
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
        let (onggi, minio) = (value(onggi, &figure.name), value(minio, &figure.name));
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
        let (onggi, minio) =
            (figures(&[("a", 6.0), ("b", 1.0), ("c", 0.0)]), figures(&[("d", 5.0), ("c", 0.0), ("a", 3.0)]));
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
