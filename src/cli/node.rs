//! `onggi admin node`: lists, drains and removes disks, and sets their zone and weight.

use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;
use onggi_admin::message::{ClusterStatus, Moves, Node, Nodes, UpdateNode};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cli_support::progress::{self, Line, ProgressTracker};

/// Polling interval of `--wait`.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List all disks with their machines, including removed disks. Each data directory counts as one disk
    List,
    /// Move all data from a disk to other disks. The disk continues to serve requests until it is empty
    Drain {
        /// Number of the disk, as `list` shows it
        id: u64,
        /// Apply the command to all disks of the machine that has this disk
        #[arg(long, visible_alias = "machine")]
        host: bool,
        /// Wait until the disk is empty
        #[arg(long, conflicts_with = "cancel")]
        wait: bool,
        /// Cancel the drain and make the disk active again
        #[arg(long)]
        cancel: bool,
    },
    /// Permanently remove an empty disk from the cluster
    Remove {
        /// Number of the disk, as `list` shows it
        id: u64,
        /// Apply the command to all disks of the machine that has this disk
        #[arg(long, visible_alias = "machine")]
        host: bool,
    },
    /// Set the failure domain (zone) of the machine that has this disk. Data is moved if necessary
    SetZone {
        /// Number of the disk, as `list` shows it
        id: u64,
        /// Name of the zone, such as that of a rack or a room
        zone: String,
    },
    /// Set a disk's share of the data relative to other disks. The normal weight is 100, and a disk with weight 0
    /// stores nothing
    SetWeight {
        /// Number of the disk, as `list` shows it
        id: u64,
        /// New weight of the disk
        weight: u32,
    },
}

pub async fn run(client: &AdminClient, command: NodeCommand, json: bool) -> Result<()> {
    match command {
        NodeCommand::List => {
            let Nodes { nodes } = client.get("/nodes").await?;
            print_nodes(nodes, json)
        }
        NodeCommand::Drain { id, host, wait, cancel } => {
            let state = if cancel { "active" } else { "draining" };
            let first = set_state(client, id, state, host).await?;
            let mut tracker = ProgressTracker::default();
            let mut line = Line::default();
            loop {
                let ClusterStatus { mut nodes, moves, .. } = client.get("/cluster").await?;
                nodes.retain(|node| node.id == id || (host && node.host == first.host && node.state != "removed"));
                let left = RemainingData::new(&nodes, &moves);
                if !wait || left.groups + left.moves.volumes_left == 0 {
                    line.end();
                    return print_nodes(nodes, json);
                }
                line.show(format!("disk {id}  {}", left.text(&mut tracker)));
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        NodeCommand::Remove { id, host } => {
            let node = set_state(client, id, "removed", host).await?;
            let removed = if host {
                format!("machine {} was removed; its data directories can be deleted", node.host)
            } else {
                format!("disk {id} was removed; its data directory can be deleted")
            };
            output::done(json, &removed)
        }
        NodeCommand::SetZone { id, zone } => {
            update(client, id, &UpdateNode { zone: Some(zone), ..UpdateNode::default() }, json).await
        }
        NodeCommand::SetWeight { id, weight } => {
            update(client, id, &UpdateNode { weight: Some(weight), ..UpdateNode::default() }, json).await
        }
    }
}

/// Groups and volumes that are still on the nodes being drained.
struct RemainingData {
    groups: u64,
    moves: Moves,
}

impl RemainingData {
    fn new(nodes: &[Node], moves: &Moves) -> Self {
        let groups = nodes.iter().map(|node| node.groups + node.groups_to_come).sum();
        let bytes_left = nodes.iter().map(|node| node.bytes_to_go).sum();
        let volumes_left = nodes.iter().map(|node| node.volumes).sum();
        Self { groups, moves: Moves { groups_left: groups, volumes_left, bytes_left, ..moves.clone() } }
    }

    fn text(&self, tracker: &mut ProgressTracker) -> String {
        format!("{}  {} left", tracker.bar(self.groups, self.moves.bytes_left), progress::left(&self.moves))
    }
}

async fn set_state(client: &AdminClient, id: u64, state: &str, whole_host: bool) -> Result<Node> {
    let request = UpdateNode { state: Some(state.to_string()), whole_host, ..UpdateNode::default() };
    client.patch(&format!("/nodes/{id}"), &request).await
}

async fn update(client: &AdminClient, id: u64, request: &UpdateNode, json: bool) -> Result<()> {
    let node: Node = client.patch(&format!("/nodes/{id}"), request).await?;
    print_nodes(vec![node], json)
}

fn print_nodes(nodes: Vec<Node>, json: bool) -> Result<()> {
    if json {
        return output::print_json(&Nodes { nodes });
    }
    print!("{}", table(&nodes));
    Ok(())
}

pub fn table(nodes: &[Node]) -> String {
    let row = |node: &Node| {
        vec![
            node.id.to_string(),
            node.host.to_string(),
            node.state.clone(),
            output::yes_no(node.up),
            if node.zone.is_empty() { "-".into() } else { node.zone.clone() },
            node.weight.to_string(),
            groups(node),
            node.peer_address.clone(),
            node.s3_address.clone(),
            node.release.clone(),
        ]
    };
    let rows: Vec<_> = nodes.iter().map(row).collect();
    output::table(
        &["DISK", "MACHINE", "STATE", "UP", "ZONE", "WEIGHT", "GROUPS", "PEER ADDRESS", "S3 ADDRESS", "RELEASE"],
        &rows,
    )
}

/// Formats the number of groups: `16`, or `16 +2 -3` while two are moving to the node and three away from it.
fn groups(node: &Node) -> String {
    let mut text = node.groups.to_string();
    for (sign, count) in [('+', node.groups_to_come), ('-', node.groups_to_go)] {
        if count > 0 {
            text.push_str(&format!(" {sign}{count}"));
        }
    }
    text
}
