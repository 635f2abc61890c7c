//! Measures a cluster whose nodes run on this machine, on loopback and one disk: its throughput, and what clients see
//! while nodes die, groups split and move, and the replicas of a dead node are rebuilt.
//! Owns: the order of the steps, each with its own figures.
//! Does not own: processes (`nodes`), clients that record what they see (`probes`), the load of the throughput step
//! (`s3`).

pub mod large_bucket;
pub mod nodes;
pub mod one_owner;
mod probes;
pub mod writers;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::calibration::sequential;
use crate::figures::{Figure, Figures};
use crate::s3::{self, LoadOptions};
use nodes::{COPIES, Nodes};
use probes::{Probes, Users};

/// Users that write all the time. There are fewer groups than users, so that most groups have several and can be split.
const USERS: usize = 16;
const GROUPS: u32 = 8;
/// Many groups, to measure their cost while nobody uses them.
const IDLE_GROUPS: u32 = 256;
/// Time from a node's death until its replicas are rebuilt elsewhere: the minimum of this setting.
const REPAIR_AFTER: Duration = Duration::from_secs(10);
const LARGE_BYTES: u64 = 16 << 20;
const SMALL_BYTES: u64 = 4096;
/// Concurrent requests of each user, for large and for small objects.
const LARGE_STREAMS: usize = 1;
const SMALL_STREAMS: usize = 4;
/// Time after which the effects of an election or a move have been seen.
const SETTLE_TIME: Duration = Duration::from_secs(3);
const KILLS: usize = 3;

#[derive(clap::Args)]
pub struct ClusterOptions {
    /// The `onggi` binary to run.
    #[arg(long)]
    binary: PathBuf,
    /// Directory for the data of all nodes, on one disk.
    #[arg(long, default_value = ".")]
    folder: PathBuf,
    /// Nodes at the start. The move and repair steps add one more.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=9))]
    nodes: u8,
    /// Seconds of each throughput run. Idle clusters are measured four times as long.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Objects of 16 MiB that each of 16 users stores before groups move, and again before the repair.
    #[arg(long, default_value_t = 6)]
    objects: u64,
    /// Run only these steps.
    #[arg(long, value_enum)]
    step: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Step {
    Throughput,
    Failover,
    Silence,
    Split,
    Move,
    Repair,
    Idle,
}

pub async fn run(options: &ClusterOptions) -> anyhow::Result<Figures> {
    let wants = |step| options.step.is_empty() || options.step.contains(&step);
    let mut rows = Vec::new();
    let on_the_same_nodes = [Step::Throughput, Step::Failover, Step::Silence, Step::Split, Step::Move, Step::Repair];
    if on_the_same_nodes.into_iter().any(wants) {
        let settings =
            [format!("cluster.groups={GROUPS}"), format!("cluster.repair_after={}s", REPAIR_AFTER.as_secs())];
        let mut nodes = Nodes::from_options(options, &settings).await?;
        let users = Users::create(&nodes, USERS).await?;
        if wants(Step::Throughput) {
            rows.extend(throughput(&nodes, &users, options).await?);
        }
        if wants(Step::Failover) {
            rows.extend(failover(&mut nodes, &users).await?);
        }
        if wants(Step::Silence) {
            rows.extend(silence(&nodes, &users).await?);
        }
        if wants(Step::Split) {
            rows.extend(split(&nodes, &users).await?);
        }
        if wants(Step::Move) {
            users.fill(&nodes, "moved", options.objects, LARGE_BYTES).await?;
            rows.extend(join(&mut nodes, &users).await?);
            rows.extend(drain(&nodes, &users).await?);
        } else if wants(Step::Repair) {
            nodes.join(1).await?;
        }
        if wants(Step::Repair) {
            // Objects that were stored before the last node joined may not be on it.
            users.fill(&nodes, "repaired", options.objects, LARGE_BYTES).await?;
            rows.extend(repair(&mut nodes, &users).await?);
        }
    }
    if wants(Step::Idle) {
        rows.extend(idle(options).await?);
    }
    Figures::from_rows(rows)
}

/// Measures PUTs of all users, through all nodes at once.
async fn throughput(nodes: &Nodes, users: &Users, options: &ClusterOptions) -> anyhow::Result<Vec<Figure>> {
    let drive = sequential(&options.folder, 1024)?;
    let rate_per_copy = drive.value / COPIES as f64;
    let mut rows = vec![drive];
    for (size, streams) in [(LARGE_BYTES, LARGE_STREAMS), (SMALL_BYTES, SMALL_STREAMS)] {
        let mut clients = JoinSet::new();
        let cpu_before = nodes.cpu_seconds()?;
        for (bucket, endpoint) in users.spread_over(nodes)? {
            let load = LoadOptions::for_puts(bucket, size, streams, options.seconds);
            clients.spawn(async move { s3::measure(&endpoint, None, None, &load).await });
        }
        let mut per_second = 0.0;
        while let Some(report) = clients.join_next().await {
            let report = report??;
            ensure!(report.failures == 0, "operations failed: {:?}", report.failure_messages);
            per_second += report.operations_per_second();
        }
        let cpu = nodes.cpu_seconds()? - cpu_before;
        let label = format!("PUT of {size} bytes by {} clients", USERS * streams);
        rows.push(Figure::new(format!("{label} through {} nodes", nodes.count()), per_second, "/s"));
        rows.push(Figure::new("  CPU of all nodes per 1,000", cpu / (per_second * options.seconds) * 1000.0, "s"));
        let share = per_second * size as f64 / 1e9 / rate_per_copy;
        rows.push(Figure::new(format!("  bytes ÷ sequential write / {COPIES}"), share, "×"));
    }
    Ok(rows)
}

/// Kills the node that leads most groups.
async fn failover(nodes: &mut Nodes, users: &Users) -> anyhow::Result<Vec<Figure>> {
    let mut rows = Vec::new();
    for kill in 1..=KILLS {
        let probes = Probes::start(nodes, users, 0..nodes.count())?;
        sleep(SETTLE_TIME).await;
        let (leader, led) = nodes.node_with_most_leaders().await?;
        let killed = Instant::now();
        nodes.kill(leader)?;
        sleep(3 * SETTLE_TIME).await;
        rows.extend(probes.stop().await?.since(killed, &format!("kill -9 of the leader of {led} groups, {kill}")));
        nodes.start_again(leader)?;
        nodes.settle().await?;
    }
    Ok(rows)
}

/// Pauses the node that leads most groups: it does not answer, but its connections stay open. Clients use the other
/// nodes.
async fn silence(nodes: &Nodes, users: &Users) -> anyhow::Result<Vec<Figure>> {
    let mut rows = Vec::new();
    for time in 1..=KILLS {
        nodes.settle_leaders().await?;
        let (leader, led) = nodes.node_with_most_leaders().await?;
        let others = (0..nodes.count()).filter(|node| *node != leader);
        let probes = Probes::start(nodes, users, others)?;
        sleep(SETTLE_TIME).await;
        let silent = Instant::now();
        let paused = nodes.pause(leader)?;
        sleep(3 * SETTLE_TIME).await;
        let results = probes.stop().await?;
        drop(paused);
        rows.extend(results.since(silent, &format!("pause of the leader of {led} groups, {time}")));
    }
    nodes.settle().await?;
    Ok(rows)
}

async fn split(nodes: &Nodes, users: &Users) -> anyhow::Result<Vec<Figure>> {
    let probes = Probes::start(nodes, users, 0..nodes.count())?;
    sleep(SETTLE_TIME).await;
    let started = Instant::now();
    let mut done = 0;
    for group in 1..=GROUPS {
        // A group with a single user cannot be split.
        if nodes.admin(&["group", "split", &group.to_string()]).await.is_ok() {
            done += 1;
            sleep(Duration::from_millis(500)).await;
        }
    }
    sleep(SETTLE_TIME).await;
    Ok(probes.stop().await?.since(started, &format!("{done} groups are split")))
}

async fn join(nodes: &mut Nodes, users: &Users) -> anyhow::Result<Vec<Figure>> {
    let probes = Probes::start(nodes, users, 0..nodes.count())?;
    sleep(SETTLE_TIME).await;
    let started = Instant::now();
    nodes.join(1).await?;
    let elapsed = started.elapsed();
    sleep(SETTLE_TIME).await;
    let mut rows = probes.stop().await?.since(started, &format!("node {} joins", nodes.count()));
    rows.push(Figure::new("  time until it has its share of the groups", elapsed.as_secs_f64(), "s"));
    Ok(rows)
}

/// Drains a node that clients use, and cancels the drain afterwards.
async fn drain(nodes: &Nodes, users: &Users) -> anyhow::Result<Vec<Figure>> {
    let drained = 1;
    let number = "2";
    let probes = Probes::start(nodes, users, 0..nodes.count())?;
    sleep(SETTLE_TIME).await;
    let started = Instant::now();
    nodes.admin(&["node", "drain", number]).await?;
    nodes.settle_without(drained).await?;
    let elapsed = started.elapsed();
    sleep(SETTLE_TIME).await;
    let mut rows = probes.stop().await?.since(started, &format!("one of {} nodes is drained", nodes.count()));
    rows.push(Figure::new("  time until it is empty", elapsed.as_secs_f64(), "s"));
    nodes.admin(&["node", "drain", "--cancel", number]).await?;
    nodes.settle().await?;
    Ok(rows)
}

/// Kills the last node for good. Clients use the other nodes, so that they see the repair only.
async fn repair(nodes: &mut Nodes, users: &Users) -> anyhow::Result<Vec<Figure>> {
    let last = nodes.count() - 1;
    let probes = Probes::start(nodes, users, 0..last)?;
    sleep(2 * SETTLE_TIME).await;
    let killed = Instant::now();
    nodes.kill(last)?;
    let before = nodes.repaired_bytes().await?;
    sleep(REPAIR_AFTER).await;
    let started = Instant::now();
    nodes.settle_without(last).await?;
    let ended = Instant::now();
    let bytes = nodes.repaired_bytes().await? - before;
    let results = probes.stop().await?;
    let seconds = (ended - started).as_secs_f64();
    let mut rows = vec![
        Figure::new("repair of a dead node: bytes that the other nodes fetched", bytes / 1e6, "MB"),
        Figure::new("  duration", seconds, "s"),
        Figure::new("  total rate", bytes / 1e6 / seconds, "MB/s"),
    ];
    // A dead node alone adds latency, because its groups wait for both other replicas. So the repair is compared with
    // the time between the death and the repair.
    for (name, quantile) in [("p50", 0.5), ("p99", 0.99)] {
        let mut row = |phase, time| rows.push(Figure::new(format!("  {name} of small writes {phase}"), time, "ms"));
        row("with all nodes", results.latency_ms(quantile, ..killed));
        row("with one node dead", results.latency_ms(quantile, killed + SETTLE_TIME..started));
        row("during the repair", results.latency_ms(quantile, started..ended));
    }
    rows.extend(results.since(killed, "death and repair of a node"));
    Ok(rows)
}

async fn idle(options: &ClusterOptions) -> anyhow::Result<Vec<Figure>> {
    let mut nodes = Nodes::from_options(options, &[format!("cluster.groups={IDLE_GROUPS}")]).await?;
    let period = Duration::try_from_secs_f64(4.0 * options.seconds)?;
    let mut rows = Vec::new();
    for state in ["all nodes up", "one node dead"] {
        nodes.settle_leaders().await?;
        let before = nodes.cpu_seconds()?;
        sleep(period).await;
        let used = (nodes.cpu_seconds()? - before) / period.as_secs_f64() * 100.0;
        let label = format!("idle, {} groups × {COPIES} on {} nodes, {state}", IDLE_GROUPS + 1, options.nodes);
        rows.push(Figure::new(label, used, "% of a core"));
        if rows.len() == 1 {
            nodes.kill(nodes.count() - 1)?;
        }
    }
    Ok(rows)
}
