//! `onggi admin cluster`: shows the state of the cluster and how far it has rebalanced.

use std::io::IsTerminal;
use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;
use onggi_admin::message::ClusterStatus;
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cli_support::progress::{self, Line, ProgressTracker};

use crate::cli::node;

/// Polling interval of `--watch` and `--wait`.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Larger clock differences are reported. Clocks that are synchronized by NTP differ by milliseconds.
const CLOCK_AHEAD_MS_MAX: u64 = 10_000;
/// Number of copies in progress that are listed one by one.
const COPIES_SHOWN_MAX: usize = 8;

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the disks, the groups with missing copies, and the data that is being moved
    Status {
        /// Refresh every two seconds, until interrupted with Ctrl-C
        #[arg(long)]
        watch: bool,
    },
    /// Show how much data is left to move until the cluster is balanced. The cluster rebalances automatically
    Rebalance {
        /// Wait until the cluster is balanced
        #[arg(long)]
        wait: bool,
    },
}

pub async fn run(client: &AdminClient, command: ClusterCommand, json: bool) -> Result<()> {
    match command {
        ClusterCommand::Status { watch } => loop {
            let status = status(client).await?;
            if watch && json {
                // Each status is one line of JSON.
                println!("{}", serde_json::to_string(&status)?);
            } else if json {
                output::print_json(&status)?;
            } else {
                if watch && std::io::stdout().is_terminal() {
                    output::clear_screen();
                }
                print_status(&status);
            }
            if !watch {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        },
        ClusterCommand::Rebalance { wait } => {
            let mut moves = status(client).await?.moves;
            let mut tracker = ProgressTracker::default();
            let mut line = Line::default();
            while wait && moves.groups_left + moves.volumes_left > 0 {
                line.show(format!(
                    "{}  {} left",
                    tracker.bar(moves.groups_left, moves.bytes_left),
                    progress::left(&moves)
                ));
                tokio::time::sleep(POLL_INTERVAL).await;
                moves = status(client).await?.moves;
            }
            line.end();
            if json {
                output::print_json(&moves)
            } else {
                println!("{}", progress::left(&moves));
                Ok(())
            }
        }
    }
}

async fn status(client: &AdminClient) -> Result<ClusterStatus> {
    client.get("/cluster").await
}

fn print_status(status: &ClusterStatus) {
    let up = status.nodes.iter().filter(|node| node.up).count();
    let members = status.nodes.iter().filter(|node| node.state != "removed").count();
    let unavailable: Vec<_> =
        status.groups.iter().filter(|group| !group.available).map(|group| group.id.to_string()).collect();
    let degraded = status.groups.iter().filter(|group| group.up < group.voters.len() as u64).count();
    println!("cluster   {}", status.name);
    status.problems.iter().for_each(|problem| println!("problem   {problem}"));
    if status.outdated {
        println!("          outdated: this is the last state that the responding machine knew");
    }
    println!("disks     {members}, {up} up");
    println!("groups    {}, {degraded} with a copy on a disk that is down", status.groups.len());
    if !unavailable.is_empty() {
        println!("          unavailable, because they have no majority: {}", unavailable.join(", "));
    }
    println!("moving    {}", progress::left(&status.moves));
    let moving_groups = status.groups.iter().filter(|group| group.moving);
    let copies: Vec<_> =
        moving_groups.flat_map(|group| group.copies.iter().map(|copy| progress::copy(group.id, copy))).collect();
    copies.iter().take(COPIES_SHOWN_MAX).for_each(|copy| println!("          {copy}"));
    if copies.len() > COPIES_SHOWN_MAX {
        println!("          and {} more", copies.len() - COPIES_SHOWN_MAX);
    }
    let is_wrong = |ms: &i64| ms.unsigned_abs() > CLOCK_AHEAD_MS_MAX;
    for (node, ms) in status.nodes.iter().filter_map(|node| Some((node.id, node.clock_ahead_ms.filter(is_wrong)?))) {
        let direction = if ms > 0 { "ahead of" } else { "behind" };
        println!(
            "clocks    the machine of disk {node} is {} s {direction} the responding machine",
            ms.unsigned_abs() / 1000
        );
    }
    print!("\n{}", node::table(&status.nodes));
}
