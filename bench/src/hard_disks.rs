//! Measures Onggi and its peers on model hard disks: rates, seeks and flushes, and what clients see while a disk hangs.
//! Owns: the loads and their order. Each server gets new disks, so that all their seeks are its own.
//! Does not own: the model (`timing`), its block device (`device`, `fuse`), the disks' processes (`disk_set`), the
//! servers (`disks::server`), the table (`report`), the trials of SSDs (`ssds`).

mod device;
pub mod disk_set;
mod fuse;
mod report;
mod ssds;
mod timing;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use crate::disks::BUCKET;
use crate::disks::server::{Product, Server, Setup};
use crate::s3::{LoadOptions, Report, StoredObjects, parse_bytes};
use disk_set::DiskSet;
use report::{Figures, Results};
use timing::Counts;

const ONE_CLIENT: Load = Load { size: "4 KiB", bytes: 4 << 10, clients: 1 };
const DURING_HANG: Load = Load { size: "128 KiB", bytes: 128 << 10, clients: 16 };
const LOADS: [Load; 5] = [
    ONE_CLIENT,
    Load { size: "4 KiB", bytes: 4 << 10, clients: 32 },
    DURING_HANG,
    Load { size: "1 MiB", bytes: 1 << 20, clients: 8 },
    Load { size: "64 MiB", bytes: 64 << 20, clients: 2 },
];
/// A run of PUTs ends early when it has stored so much, because the images are in memory.
const RUN_BYTES_MAX: u64 = 2 << 30;
/// Fewer disks cannot lose one, which the start of a server waits for.
const DISKS_MIN: u8 = 3;
/// PUTs run for so long before the disk hangs, so that the hang meets some of them.
const LEAD: Duration = Duration::from_millis(500);
/// Time for the last requests after the disk answers again.
const RECOVERY_MAX: Duration = Duration::from_secs(120);

#[derive(clap::Args)]
pub struct HardDisksOptions {
    /// The `onggi` binary to run.
    #[arg(long)]
    binary: PathBuf,
    /// The `minio` binary to compare with. conda-forge has it in the package `minio-server`.
    #[arg(long)]
    minio: Option<PathBuf>,
    /// The `weed` binary to compare with. conda-forge has it in the package `seaweedfs`.
    #[arg(long)]
    seaweedfs: Option<PathBuf>,
    /// Number of hard disks: 8 ms for a seek or flush, 180 MB/s.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(0..=16))]
    disks: u8,
    /// Number of further disks without any delay, which Linux reports as SSDs. Peers get them only with --disks 0.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=16))]
    fast: u8,
    /// Directory for the disks' images, which grow to several GiB. It must be much faster than a hard disk.
    #[arg(long, default_value = "/dev/shm")]
    dir: PathBuf,
    /// Setting of Onggi, as SECTION.KEY=VALUE; may be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Seconds of each load. First GETs end earlier when they have read all objects.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    seconds: u16,
    /// Measure only objects of this size: 4KiB, 128KiB, 1MiB or 64MiB. May be repeated.
    #[arg(long = "size", value_name = "BYTES", value_parser = parse_size, conflicts_with = "hangs")]
    sizes: Vec<u64>,
    /// Measure only PUTs and first GETs of 128 KiB, while this disk answers nothing for --seconds. The first disk is 1,
    /// and the fast ones come last. May be repeated.
    #[arg(long = "hang", value_name = "DISK")]
    hangs: Vec<u8>,
    /// Measure only what the --fast disks bring: small requests, against SSDs in place of the hard disks, and PUTs while the
    /// last fast disk is added and then lost.
    #[arg(long, conflicts_with_all = ["minio", "seaweedfs", "sizes", "hangs"])]
    ssd_trials: bool,
}

#[derive(clap::Args)]
pub struct ModelDiskOptions {
    home: PathBuf,
    #[arg(long)]
    fast: bool,
}

fn parse_size(text: &str) -> anyhow::Result<u64> {
    let bytes = parse_bytes(text).map_err(anyhow::Error::msg)?;
    ensure!(LOADS.iter().any(|load| load.bytes == bytes), "the sizes are 4KiB, 128KiB, 1MiB and 64MiB");
    Ok(bytes)
}

#[derive(Clone, Copy, PartialEq)]
struct Load {
    size: &'static str,
    bytes: u64,
    clients: usize,
}

impl Load {
    fn puts(&self, time: Duration) -> LoadOptions {
        let count = Some(RUN_BYTES_MAX / self.bytes);
        LoadOptions { count, ..LoadOptions::for_puts(BUCKET.into(), self.bytes, self.clients, time.as_secs_f64()) }
    }

    fn name(&self, operation: &str) -> String {
        format!("{operation} {}, {} at once", self.size, self.clients)
    }
}

/// What is measured on one new server. The numbers are those of the disk that hangs.
#[derive(Clone, Copy)]
enum Trial {
    AllLoads,
    PutsDuringHang(u8),
    GetsDuringHang(u8),
    SmallRequests,
    SmallRequestsOnSsds,
    AddAndLoseSsd,
}

pub async fn run(options: &HardDisksOptions) -> anyhow::Result<Results> {
    let disks = options.disks + options.fast;
    ensure!(disks >= DISKS_MIN, "--disks and --fast must add up to at least {DISKS_MIN}");
    ensure!(options.hangs.iter().all(|disk| (1..=disks).contains(disk)), "--hang must be from 1 to {disks}");
    ensure!(
        !options.ssd_trials || options.disks >= DISKS_MIN && options.fast > 0,
        "--ssd-trials needs --fast, and at least {DISKS_MIN} --disks"
    );
    until_signal(measure(options)).await
}

/// Runs a measurement on model disks, unless a signal ends it first.
pub async fn until_signal<T>(measurement: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    ensure!(rustix::process::geteuid().is_root(), "model disks are mounted loop devices: run this command as root");
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    // Dropping the measurement stops its server and takes its disks down.
    tokio::select! {
        biased;
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        _ = hangup.recv() => {}
        results = measurement => return results,
    }
    bail!("stopped by a signal")
}

pub fn run_disk(options: &ModelDiskOptions) -> anyhow::Result<()> {
    // A signal to all processes named `bench` must not end a disk that is mounted. Tokio never removes a handler.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let _context = runtime.enter();
    for kind in [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()] {
        drop(signal(kind)?);
    }
    device::run(&options.home, options.fast)
}

async fn measure(options: &HardDisksOptions) -> anyhow::Result<Results> {
    let mut binaries = Vec::new();
    let products = [
        (Product::Onggi, Some(&options.binary)),
        (Product::Minio, options.minio.as_ref()),
        (Product::Seaweedfs, options.seaweedfs.as_ref()),
    ];
    for (product, binary) in products {
        let Some(binary) = binary else { continue };
        binaries.push((product, binary.canonicalize().with_context(|| format!("find {}", binary.display()))?));
    }
    let dir = options.dir.canonicalize().with_context(|| format!("find {}", options.dir.display()))?;
    let mut trials: Vec<Trial> =
        options.hangs.iter().flat_map(|disk| [Trial::PutsDuringHang(*disk), Trial::GetsDuringHang(*disk)]).collect();
    if options.ssd_trials {
        trials.extend([Trial::SmallRequests, Trial::SmallRequestsOnSsds, Trial::AddAndLoseSsd]);
    } else if trials.is_empty() {
        trials.push(Trial::AllLoads);
    }
    let mut results = Results::default();
    let mut on_ssds = Results::default();
    for trial in trials {
        for (product, binary) in binaries.iter().cloned() {
            // The peers would use a fast disk beside hard disks like any other disk.
            let fast = if product != Product::Onggi && options.disks > 0 { 0 } else { options.fast };
            if matches!(trial, Trial::PutsDuringHang(disk) | Trial::GetsDuringHang(disk) if disk > options.disks + fast)
            {
                continue;
            }
            let (disks, results) = match trial {
                Trial::SmallRequestsOnSsds => (DiskSet::start(&dir, 0, options.disks)?, &mut on_ssds),
                _ => (DiskSet::start(&dir, options.disks, fast)?, &mut results),
            };
            let mut dirs = disks.mount_points();
            let settings = options.settings.clone();
            if matches!(trial, Trial::AddAndLoseSsd) {
                dirs.pop();
            }
            let setup = Setup { product, binary, dirs, settings, detects_devices: true };
            if let Err(error) = run_trial(trial, &setup, disks, options, results).await {
                results.fail(product, &error);
            }
        }
    }
    results.compare_with_ssds(on_ssds);
    Ok(results)
}

async fn run_trial(
    trial: Trial,
    setup: &Setup,
    disks: DiskSet,
    options: &HardDisksOptions,
    results: &mut Results,
) -> anyhow::Result<()> {
    let server = Server::start(setup).await?;
    server.settle().await?;
    let mut machine = Machine { server, disks, time: Duration::from_secs(options.seconds.into()), results };
    // Creates the bucket.
    StoredObjects::put(&machine.server.endpoint, ONE_CLIENT.puts(LEAD)).await?;
    match trial {
        Trial::AllLoads => machine.all_loads(&options.sizes).await,
        Trial::PutsDuringHang(disk) => machine.puts_during_hang(disk).await,
        Trial::GetsDuringHang(disk) => machine.gets_during_hang(disk).await,
        Trial::SmallRequests | Trial::SmallRequestsOnSsds => machine.small_requests().await,
        Trial::AddAndLoseSsd => machine.add_and_lose_ssd().await,
    }
}

/// A server on its disks. The server comes first, so that it is dropped before them.
struct Machine<'a> {
    server: Server,
    disks: DiskSet,
    /// The duration of each load.
    time: Duration,
    results: &'a mut Results,
}

impl Machine<'_> {
    async fn all_loads(&mut self, sizes: &[u64]) -> anyhow::Result<()> {
        let mut stored = Vec::new();
        for load in LOADS.into_iter().filter(|load| sizes.is_empty() || sizes.contains(&load.bytes)) {
            self.disks.settle().await?;
            let before = self.disks.counts()?;
            let (objects, puts) = StoredObjects::put(&self.server.endpoint, load.puts(self.time)).await?;
            self.record(&load.name("PUT"), &puts, before)?;
            ensure!(puts.failures == 0, "PUTs of {} failed", load.size);
            stored.push((load, objects));
        }
        self.restart().await?;
        for (load, objects) in stored.iter().filter(|(load, _)| *load != ONE_CLIENT) {
            self.disks.settle().await?;
            self.disks.evict()?;
            let before = self.disks.counts()?;
            let gets = objects.get_shuffled(&self.server.endpoint).await?;
            self.record(&load.name("first GET"), &gets, before)?;
            ensure!(gets.failures == 0, "GETs of {} failed", load.size);
        }
        Ok(())
    }

    async fn puts_during_hang(&mut self, disk: u8) -> anyhow::Result<()> {
        self.disks.settle().await?;
        let before = self.disks.counts()?;
        let (_, puts) = tokio::select! {
            stored = StoredObjects::put(&self.server.endpoint, DURING_HANG.puts(LEAD + self.time)) => stored?,
            error = hang(&mut self.disks, disk, LEAD, self.time) => return Err(error),
        };
        self.record(&format!("disk {disk} hangs: {}", DURING_HANG.name("PUT")), &puts, before)
    }

    async fn gets_during_hang(&mut self, disk: u8) -> anyhow::Result<()> {
        let (objects, puts) = StoredObjects::put(&self.server.endpoint, DURING_HANG.puts(self.time)).await?;
        ensure!(puts.failures == 0, "PUTs failed before the hang: {:?}", puts.failure_messages);
        self.restart().await?;
        self.disks.settle().await?;
        self.disks.evict()?;
        let before = self.disks.counts()?;
        let gets = tokio::select! {
            gets = objects.get_shuffled(&self.server.endpoint) => gets?,
            error = hang(&mut self.disks, disk, Duration::ZERO, self.time) => return Err(error),
        };
        self.record(&format!("disk {disk} hangs: {}", DURING_HANG.name("first GET")), &gets, before)
    }

    async fn restart(&mut self) -> anyhow::Result<()> {
        self.server.restart().await?;
        self.server.settle().await
    }

    fn record(&mut self, load: &str, run: &Report, before: Counts) -> anyhow::Result<()> {
        let product = self.server.product;
        self.results.add(product, load, Figures::new(run, before, self.disks.counts()?));
        for message in &run.failure_messages {
            eprintln!("{}: {load}: {message}", product.name());
        }
        Ok(())
    }
}

/// Lets a disk hang for `time`, or until the future is dropped. Ends only if the load beside it does not.
async fn hang(disks: &mut DiskSet, disk: u8, lead: Duration, time: Duration) -> anyhow::Error {
    sleep(lead).await;
    match disks.hang(disk) {
        Ok(_hang) => sleep(time).await,
        Err(error) => return error,
    }
    sleep(RECOVERY_MAX).await;
    anyhow!("requests still wait {RECOVERY_MAX:?} after disk {disk} answers again")
}
