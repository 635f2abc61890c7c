//! `bench` measures this machine, S3 servers, drives and clusters, and compares two servers.
//! Owns: the command line.
//! Does not own: starting servers, which must be running. Only the commands with `--binary` start their own, because
//! they also stop nodes and take disks away.

mod calibration;
mod cluster;
mod compare;
mod content;
mod disks;
mod drive;
mod endpoint;
mod figures;
mod hard_disks;
mod key_ranges;
mod placement;
mod process;
mod prometheus;
mod s3;
mod table;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "bench", about = "Measures this machine, S3 servers, drives and clusters")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Print JSON instead of a table.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Measure the limits of this machine: hashes, disk, loopback.
    Calib(calibration::CalibrationOptions),
    /// Measure an S3 server.
    S3(s3::S3Options),
    /// Measure two S3 servers in the order A, B, B, A and print the ratios.
    Compare(compare::CompareOptions),
    /// Measure a machine with several disks, before and after it loses one, beside MinIO on the same disks.
    Disks(disks::DisksOptions),
    /// Measure rates, seeks and flushes on model hard disks, beside MinIO and SeaweedFS, or while one disk hangs. Needs
    /// root.
    HardDisks(hard_disks::HardDisksOptions),
    /// Run one disk of `hard-disks`.
    #[command(hide = true)]
    ModelDisk(hard_disks::ModelDiskOptions),
    /// Measure a drive: small files, polls for changes, the end of a large upload.
    Drive(drive::DriveOptions),
    /// Fill a drive with generated documents, and measure searches in their contents.
    Search(drive::search::SearchOptions),
    /// Start a cluster on this machine and measure throughput, and what clients see while nodes die and groups split,
    /// move and are repaired.
    Cluster(cluster::ClusterOptions),
    /// Fill one bucket with many millions of objects, and measure start, reads, writes and a move to another node.
    LargeBucket(cluster::large_bucket::LargeBucketOptions),
    /// Measure how evenly the buckets of one owner use six nodes, before and after their group is split.
    OneOwner(cluster::one_owner::OneOwnerOptions),
    /// Measure one bucket that is divided into key ranges: its balance over machines or hard disks, and a split.
    #[command(subcommand)]
    KeyRanges(key_ranges::KeyRangesCommand),
    /// Plan simulated clusters of up to 1,000 nodes and compute their balance, the copies of each change, and the
    /// probability of data loss.
    Placement(placement::PlacementOptions),
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    match arguments.command {
        Command::Calib(options) => calibration::run(&options)?.print(arguments.json),
        Command::S3(options) => runtime()?.block_on(s3::run(&options))?.print(arguments.json),
        Command::Drive(options) => runtime()?.block_on(drive::run(options))?.print(arguments.json),
        Command::Search(options) => runtime()?.block_on(drive::search::run(&options))?.print(arguments.json),
        Command::Cluster(options) => runtime()?.block_on(cluster::run(&options))?.print(arguments.json),
        Command::LargeBucket(options) => {
            runtime()?.block_on(cluster::large_bucket::run(&options))?.print(arguments.json)
        }
        Command::OneOwner(options) => runtime()?.block_on(cluster::one_owner::run(&options))?.print(arguments.json),
        Command::KeyRanges(command) => runtime()?.block_on(key_ranges::run(&command))?.print(arguments.json),
        Command::Placement(options) => placement::run(&options)?.print(arguments.json),
        Command::Compare(options) => runtime()?.block_on(compare::run(&options))?.print(arguments.json),
        Command::Disks(options) => runtime()?.block_on(disks::run(&options))?.print(arguments.json),
        Command::HardDisks(options) => runtime()?.block_on(hard_disks::run(&options))?.print(arguments.json),
        Command::ModelDisk(options) => hard_disks::run_disk(&options),
    }
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build()
}
