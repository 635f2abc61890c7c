//! Runs the placement planner on simulated clusters: balance, copies, and the probability of losing data.
//! Owns: the clusters and changes that are tried, and the report.
//! Does not own: the planner (`onggi_cluster::placement::planner`). Nothing here uses a disk or a network.

mod described;
mod loss;

use std::time::{Duration, Instant};

use onggi_cluster::placement::planner::{NodeState, plan};
use serde::Serialize;

use crate::table::Table;
use described::SimulatedPlacement;
use loss::{LossOptions, LossReport};

#[derive(clap::Args)]
pub struct PlacementOptions {
    /// Number of nodes of each cluster; at least 10.
    #[arg(long, value_delimiter = ',', default_values_t = [10, 30, 100, 300, 1000])]
    nodes: Vec<u64>,
    /// Replicas on a node of average weight.
    #[arg(long, default_value_t = 50)]
    replicas_per_node: u64,
    /// Zones over which the nodes are distributed.
    #[arg(long, default_value_t = 10)]
    zones: u64,
    /// Give all nodes the same weight. Otherwise a third each has the weights 50, 100 and 200.
    #[arg(long)]
    even_weights: bool,
    /// Replicas of each group.
    #[arg(long, default_value_t = 3)]
    replication: usize,
    #[command(flatten)]
    loss: LossOptions,
}

#[derive(Serialize)]
pub struct PlacementReport {
    replication: usize,
    zones: u64,
    clusters: Vec<ClusterReport>,
    loss: LossReport,
}

#[derive(Serialize)]
struct ClusterReport {
    nodes: u64,
    groups: usize,
    changes: Vec<ChangeReport>,
}

/// A change of a balanced cluster, planned and carried out.
#[derive(Serialize)]
struct ChangeReport {
    change: &'static str,
    /// The largest difference between a node's replicas and its share by weight.
    off_by_max: f64,
    copies: u64,
    /// A lower bound of the copies that any balanced placement needs.
    copies_min: u64,
    copies_of_all: f64,
    plan_ms: f64,
}

type Change = (&'static str, fn(&mut SimulatedPlacement));

/// Made in this order, each to the cluster that the previous one left.
const CHANGES: [Change; 5] = [
    ("a node joins", |cluster| cluster.join(1)),
    ("a node drains", |cluster| cluster.nodes[4].state = NodeState::Draining),
    ("a node is gone", |cluster| cluster.nodes[7].up = false),
    ("a weight doubles", |cluster| cluster.nodes[2].weight *= 2),
    ("a tenth joins", |cluster| cluster.join(cluster.nodes.len() as u64 / 10)),
];

pub fn run(options: &PlacementOptions) -> anyhow::Result<PlacementReport> {
    anyhow::ensure!(options.nodes.iter().all(|nodes| *nodes >= 10), "--nodes must be at least 10");
    anyhow::ensure!(options.zones > 0 && options.replication > 0, "--zones and --replication must be at least 1");
    let mut clusters = Vec::new();
    let mut described = Vec::new();
    for nodes in &options.nodes {
        let groups = nodes * options.replicas_per_node / options.replication as u64;
        let mut cluster = SimulatedPlacement::new(*nodes, options.zones, groups as u32, options.even_weights);
        // Distributes the groups from the first node, which holds everything.
        let mut changes = vec![change("first placement", &mut cluster, options.replication)];
        described.push(cluster.clone());
        for (name, make) in CHANGES {
            make(&mut cluster);
            changes.push(change(name, &mut cluster, options.replication));
        }
        clusters.push(ClusterReport { nodes: *nodes, groups: cluster.groups.len(), changes });
    }
    let loss = loss::report(&options.loss, &described);
    Ok(PlacementReport { replication: options.replication, zones: options.zones, clusters, loss })
}

fn change(change: &'static str, cluster: &mut SimulatedPlacement, replication: usize) -> ChangeReport {
    let copies_min = cluster.fewest_copies(replication);
    let started = Instant::now();
    let planned = plan(&cluster.nodes, &cluster.groups, replication);
    let elapsed: Duration = started.elapsed();
    cluster.apply_plan(&planned);
    let replicas = cluster.groups.len() * replication;
    ChangeReport {
        change,
        off_by_max: cluster.max_deviation(replication),
        copies: planned.moves.replicas,
        copies_min,
        copies_of_all: planned.moves.replicas as f64 / replicas as f64,
        plan_ms: elapsed.as_secs_f64() * 1000.0,
    }
}

impl PlacementReport {
    pub fn print(&self, json: bool) -> anyhow::Result<()> {
        if json {
            println!("{}", serde_json::to_string_pretty(self)?);
            return Ok(());
        }
        println!("{} replicas in {} zones", self.replication, self.zones);
        let mut table =
            Table::new(&["nodes, groups, change", "max deviation", "copies", "minimum", "ratio", "of all", "plan ms"]);
        for cluster in &self.clusters {
            for change in &cluster.changes {
                table.row(vec![
                    format!("{}, {}, {}", cluster.nodes, cluster.groups, change.change),
                    format!("{:.2}", change.off_by_max),
                    change.copies.to_string(),
                    change.copies_min.to_string(),
                    format!("{:.3}", change.copies as f64 / change.copies_min.max(1) as f64),
                    format!("{:.2} %", change.copies_of_all * 100.0),
                    format!("{:.1}", change.plan_ms),
                ]);
            }
        }
        print!("{}", table.render());
        self.loss.print();
        Ok(())
    }
}
