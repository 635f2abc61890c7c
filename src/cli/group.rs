//! `onggi admin group`: lists and splits Raft groups.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::Subcommand;
use onggi_admin::message::{GroupSplit, OwnersGroup, OwnersGroups, SplitBy, SplitGroup};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;

/// Polling interval and number of polls while a group is split. A split takes at most a second if all nodes are up.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLLS_MAX: usize = 150;

#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List all groups with their disks, users and size
    List,
    /// Split a group in two while it is in use. The second half of its users and buckets moves to the new group, unless
    /// --at or --at-bucket says where to split
    Split {
        id: u32,
        /// First user of the new group
        #[arg(long, value_name = "USER")]
        at: Option<String>,
        /// First bucket of the new group. It must be a spread bucket (see the setting `cluster.spread_buckets`)
        #[arg(long, value_name = "BUCKET", conflicts_with_all = ["at", "by"])]
        at_bucket: Option<String>,
        /// What the two halves should have in equal parts [default: size]
        #[arg(long, value_name = "WHAT", conflicts_with = "at")]
        by: Option<SplitBy>,
    },
}

pub async fn run(client: &AdminClient, command: GroupCommand, json: bool) -> Result<()> {
    match command {
        GroupCommand::List => print_groups(client.get("/groups").await?, json),
        GroupCommand::Split { id, at, at_bucket, by } => {
            let split: GroupSplit =
                client.post(&format!("/groups/{id}/split"), &SplitGroup { at, at_bucket, by }).await?;
            wait(client, &split).await?;
            if json {
                output::print_json(&split)
            } else {
                output::done(false, &format!("group {id} was split; the new group is {}", split.new_group))
            }
        }
    }
}

/// Waits until the nodes know the new group.
async fn wait(client: &AdminClient, split: &GroupSplit) -> Result<()> {
    for _ in 0..POLLS_MAX {
        let OwnersGroups { groups } = client.get("/groups").await?;
        if groups.iter().any(|group| group.id == split.new_group) {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!(
        "the split of group {} has started but is not complete; it continues automatically when a majority of the group's disks is up",
        split.id
    )
}

fn print_groups(groups: OwnersGroups, json: bool) -> Result<()> {
    if json {
        return output::print_json(&groups);
    }
    let rows: Vec<_> = groups.groups.iter().map(row).collect();
    let headings = ["GROUP", "FROM", "TO", "DISKS", "LEADER", "USERS", "OBJECTS", "BYTES", "OPS/MIN", "SPREAD BUCKETS"];
    print!("{}", output::table(&headings, &rows));
    Ok(())
}

fn row(group: &OwnersGroup) -> Vec<String> {
    let known = |count: Option<u64>| count.map_or("?".to_owned(), |count| count.to_string());
    let numbers = |nodes: &[u64]| nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
    let mut nodes = numbers(&group.voters);
    if group.target != group.voters {
        nodes = format!("{nodes} → {}", numbers(&group.target));
    }
    let id = match group.splitting_off {
        Some(child) => format!("{} (splitting off {child})", group.id),
        None => group.id.to_string(),
    };
    vec![
        id,
        group.first.clone(),
        group.last.clone(),
        nodes,
        group.leader.map_or("-".to_owned(), |leader| leader.to_string()),
        known(group.users),
        known(group.objects),
        group.bytes.map_or("?".to_owned(), output::bytes),
        known(group.operations),
        match spread_buckets(group).as_slice() {
            [] => "-".to_owned(),
            [first, _, _, .., last] => format!("{first} … {last}"),
            few => few.join(","),
        },
    ]
}

/// Returns the spread buckets of a group, and then the divided ones with the number of their ranges in the group.
fn spread_buckets(group: &OwnersGroup) -> Vec<String> {
    let mut names = group.spread_buckets.clone();
    names.retain(|name| group.key_ranges.iter().all(|held| held.bucket.as_ref() != Some(name)));
    for held in &group.key_ranges {
        let name = held.bucket.as_deref().unwrap_or("?");
        names.push(format!("{name} ({} of {} ranges)", held.ranges, held.all_ranges));
    }
    names
}
