//! Measures how evenly the small requests of one owner use a cluster, before and after its group is split.
//! Owns: the load, which groups are split, and the ratios.

use std::cmp::Reverse;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use http::Method;
use serde_json::Value;
use tokio::time::sleep;

use super::nodes::Nodes;
use super::writers::{Load, Writers, Written};
use crate::figures::Figures;
use crate::s3::{Client, Request};

const CLIENTS_PER_NODE: usize = 4;
/// The pause between the PUTs of a client while groups split and move.
const SPLIT_PAUSE: Duration = Duration::from_millis(100);
/// The size of a group is unknown for a moment after its split, and while it moves.
const SPLIT_ATTEMPTS: usize = 5;
const MIB: f64 = (1 << 20) as f64;

#[derive(clap::Args)]
pub struct OneOwnerOptions {
    /// The `onggi` binary to run.
    #[arg(long)]
    binary: PathBuf,
    /// Directory for the data of all nodes, on one disk.
    #[arg(long, default_value = ".")]
    folder: PathBuf,
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(3..=12))]
    nodes: u8,
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u64).range(1..=1000))]
    buckets: u64,
    /// Failures to tolerate. With 1, a group has three replicas. With 2, it has five, and needs as many nodes.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    failures: u8,
    /// Seconds of load before the splits, and again after them.
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// How often to split the group with most objects, as an operator would.
    #[arg(long, default_value_t = 11)]
    splits: usize,
    /// Seconds to wait for automatic splits, under a light load. Set `cluster.split_after` to make them come soon.
    #[arg(long, default_value_t = 0)]
    wait: u64,
    /// A setting of the nodes, such as cluster.group_entries_max=2000.
    #[arg(long)]
    set: Vec<String>,
}

pub async fn run(options: &OneOwnerOptions) -> anyhow::Result<Figures> {
    let mut figures = Figures::from_rows(Vec::new())?;
    let mut settings = vec![format!("storage.failures_to_tolerate={}", options.failures)];
    settings.extend(options.set.iter().cloned());
    let count = usize::from(options.nodes);
    let copies = 2 * usize::from(options.failures) + 1;
    let nodes = Nodes::temporary(&options.binary, &options.folder, count, copies, &settings).await?;
    let endpoints = nodes.root_endpoints()?;
    let buckets = options.buckets;
    let mut client = Client::connect(&endpoints[0], false).await?;
    for bucket in 0..buckets {
        let path = format!("/bucket-{bucket}");
        client.document(Request { method: Method::PUT, path: &path, query: "", body: Bytes::new() }).await?;
    }
    let paths = Arc::new(move |number: u64| format!("/bucket-{}/{number:016x}", number % buckets));
    let load =
        Load { clients: CLIENTS_PER_NODE * count, pause: Duration::ZERO, reads: true, numbers: rand::random, paths };
    let period = Duration::from_secs(options.seconds);

    let before = measure(&nodes, &load, period, "before", &mut figures).await?;
    let writers = Writers::start(&endpoints, &Load { pause: SPLIT_PAUSE, ..load.clone() });
    let splits = split(&nodes, options.splits).await?;
    sleep(Duration::from_secs(options.wait)).await;
    // Right after a split, its moves are not planned yet.
    nodes.settle_leaders().await?;
    nodes.settle().await?;
    let during = writers.stop().await?;
    figures.add_and_print(format!("{splits} splits and their moves: longest wait"), during.wait_ms(1.0), "ms");
    figures.add_and_print("  retries", during.retries() as f64, "");
    let after = measure(&nodes, &load, period, "after", &mut figures).await?;

    let mut objects = 0;
    for written in [before, during, after] {
        written.check(&endpoints).await?;
        objects += written.objects();
    }
    figures.add_and_print("acknowledged objects, all of which were read back", objects as f64, "");
    Ok(figures)
}

async fn measure(
    nodes: &Nodes,
    load: &Load,
    period: Duration,
    phase: &str,
    figures: &mut Figures,
) -> anyhow::Result<Written> {
    // Meanwhile, nodes also free the space of groups that have left.
    nodes.settle_leaders().await?;
    nodes.settle().await?;
    let before = cpu_seconds(nodes)?;
    let writers = Writers::start(&nodes.root_endpoints()?, load);
    sleep(period).await;
    let written = writers.stop().await?;
    let used: Vec<f64> = cpu_seconds(nodes)?.into_iter().zip(before).map(|(now, before)| now - before).collect();
    let groups = groups_with_objects(nodes).await?;
    figures.add_and_print(format!("{phase}: PUTs and GETs of 4 KiB"), written.requests_per_second(), "/s");
    figures.add_and_print("  groups with objects", groups.len() as f64, "");
    report_per_node(figures, "processor time", &used, "s");
    let on_disk: Vec<f64> = (0..nodes.count()).map(|node| nodes.disk_bytes(node) as f64 / MIB).collect();
    report_per_node(figures, "on disk", &on_disk, "MiB");
    // Logs and garbage are a large part of a short run's files.
    let live: Vec<f64> = (0..nodes.count()).map(|node| sum_over_replicas(&groups, node, "bytes") / MIB).collect();
    report_per_node(figures, "objects in its groups", &live, "MiB");
    Ok(written)
}

pub fn cpu_seconds(nodes: &Nodes) -> anyhow::Result<Vec<f64>> {
    (0..nodes.count()).map(|node| nodes.counters(node).map(|counters| counters.cpu_seconds)).collect()
}

/// Adds up a field of the groups that have a replica on the node.
pub fn sum_over_replicas(groups: &[Value], node: usize, field: &str) -> f64 {
    let mut sum = 0.0;
    for group in groups {
        if group["voters"].as_array().is_some_and(|voters| voters.iter().any(|voter| *voter == node + 1)) {
            sum += group[field].as_f64().unwrap_or(0.0);
        }
    }
    sum
}

pub fn report_per_node(figures: &mut Figures, label: &str, values: &[f64], unit: &'static str) {
    for (node, value) in values.iter().enumerate() {
        figures.add_and_print(format!("  node {}: {label}", node + 1), *value, unit);
    }
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    figures.add_and_print(format!("  {label}: most ÷ mean"), values.iter().copied().fold(0.0, f64::max) / mean, "×");
}

/// Returns the groups that have objects, those with most first.
async fn groups_with_objects(nodes: &Nodes) -> anyhow::Result<Vec<Value>> {
    let list = nodes.admin(&["group", "list"]).await?;
    let mut groups = list["groups"].as_array().context("the answer has no groups")?.clone();
    groups.retain(|group| group["objects"].as_u64().is_some_and(|objects| objects > 0));
    groups.sort_by_key(|group| Reverse(group["objects"].as_u64()));
    Ok(groups)
}

/// Splits groups until `splits_max` is reached or none can be split. Returns the number of splits.
async fn split(nodes: &Nodes, splits_max: usize) -> anyhow::Result<usize> {
    let mut splits = 0;
    let mut failures = 0;
    while splits < splits_max && failures < SPLIT_ATTEMPTS {
        if split_largest(nodes).await? {
            (splits, failures) = (splits + 1, 0);
        } else {
            failures += 1;
            sleep(Duration::from_secs(1)).await;
        }
    }
    Ok(splits)
}

/// Splits the largest group that can be split. Returns whether there was one.
async fn split_largest(nodes: &Nodes) -> anyhow::Result<bool> {
    for group in groups_with_objects(nodes).await? {
        match nodes.admin(&["group", "split", &group["id"].to_string()]).await {
            Ok(_) => return Ok(true),
            Err(error) => eprintln!("{error:#}"),
        }
    }
    Ok(false)
}
