//! `onggi admin lost`: lists what cannot be read after disks were lost, and gives it up (docs/operate/recover.md).

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use clap::Subcommand;
use serde::Serialize;

use onggi_admin::message::backup::key_range_text;
use onggi_admin::message::lost::{DeclareLost, KEY_RANGE, LostItem, LostPage};
use onggi_admin::message::{User, Users};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cli_support::spool::Spool;
use onggi_cli_support::store::with_retries;
use onggi_formats::text::counted;

#[derive(Debug, Subcommand)]
pub enum LostCommand {
    /// List the objects and files whose data is not on the disks that are up
    List,
    /// Give up the data that was stored only on the named disks, so that the disks can be removed
    Declare {
        /// Numbers of all disks that will never come back
        #[arg(required = true, value_name = "NODE", value_delimiter = ',')]
        nodes: Vec<u64>,
        /// Confirm that the data stays lost, even if one of the disks comes back
        #[arg(long)]
        accept_loss: bool,
    },
}

pub async fn run(client: &AdminClient, command: LostCommand, json: bool) -> Result<()> {
    match command {
        LostCommand::List => list(client, json).await,
        LostCommand::Declare { nodes, accept_loss } => {
            ensure!(accept_loss, "this cannot be undone: look at `onggi admin lost list`, then add --accept-loss");
            let mut next = Some(DeclareLost { nodes, at_node: 0, after_blob: None });
            while let Some(step) = next {
                next = with_retries(0, async || client.post("/lost/declare", &step).await).await?;
            }
            let done = "Done. Drain and remove these disks. What `onggi admin lost list` shows stays unreadable until it \
                        is deleted, or uploaded again.";
            output::done(json, done)
        }
    }
}

#[derive(Default, Serialize)]
struct Report {
    lost: Spool<LostItem>,
    unchecked_users: Vec<String>,
    #[serde(skip)]
    lost_bytes: u64,
}

async fn list(client: &AdminClient, json: bool) -> Result<()> {
    let mut report = Report::default();
    for user in client.get::<Users>("/lost/owners").await?.users {
        check_user(client, user, &mut report).await?;
    }
    let Report { lost, unchecked_users, lost_bytes } = &report;
    if json {
        output::print_json(&report)?;
    } else if !lost.is_empty() {
        let read_rows = || Ok(lost.items()?.map(|item| Ok(row(&item?))));
        output::print_long_table(&["USER", "BUCKET", "WHAT", "SIZE", "NAME"], read_rows)?;
        println!("{} cannot be read, with {}.", lost.len(), output::bytes(*lost_bytes));
    } else if unchecked_users.is_empty() {
        println!("Nothing is lost.");
    }
    ensure!(
        unchecked_users.is_empty(),
        "the data of the {} named above could not be checked",
        counted(unchecked_users.len(), "user", "users")
    );
    Ok(())
}

async fn check_user(client: &AdminClient, user: User, report: &mut Report) -> Result<()> {
    let mut seen_ranges = BTreeSet::new();
    let mut from = Some(String::new());
    while let Some(key) = from {
        let path = format!("/lost?user={}&from={key}", user.id);
        let mut page: LostPage = match with_retries(0, async || client.get(&path).await).await {
            Ok(page) => page,
            // One user's group may lack a majority, so the other users are checked anyway.
            Err(error) => {
                eprintln!("user {}: {error:#}", user.name);
                report.unchecked_users.push(user.name);
                return Ok(());
            }
        };
        // The walk meets an unavailable range among the objects, and again among the older versions.
        page.lost.retain(|item| {
            item.kind != KEY_RANGE || seen_ranges.insert((item.bucket.clone(), item.name.clone(), item.to.clone()))
        });
        report.lost_bytes += page.lost.iter().map(|item| item.bytes).sum::<u64>();
        report.lost.extend(&page.lost)?;
        from = page.next;
    }
    Ok(())
}

fn row(item: &LostItem) -> Vec<String> {
    let kind = item.version.as_ref().map_or(item.kind.clone(), |version| format!("version {version}"));
    let (size, name) = if item.kind == KEY_RANGE {
        ("unknown".to_owned(), key_range_text(&item.name, item.to.as_deref()))
    } else {
        (output::bytes(item.bytes), item.name.clone())
    };
    // Object names must not be able to control the terminal.
    let name = name.replace(char::is_control, "\u{fffd}");
    vec![item.user.clone(), item.bucket.clone(), kind, size, name]
}
