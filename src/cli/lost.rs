//! `onggi admin lost`: lists what cannot be read after disks were lost, and gives it up (docs/operate/recover.md).

use anyhow::{Context, Result, ensure};
use clap::Subcommand;

use onggi_admin::message::Users;
use onggi_admin::message::backup::key_range_text;
use onggi_admin::message::lost::{DeclareLost, KEY_RANGE, LostItem, LostPage};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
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

async fn list(client: &AdminClient, json: bool) -> Result<()> {
    let mut lost = Vec::new();
    let mut unchecked = Vec::new();
    for user in client.get::<Users>("/lost/owners").await?.users {
        // One user's group may lack a majority, so the other users are checked anyway.
        if let Err(error) =
            collect_for_user(client, user.id, &mut lost).await.with_context(|| format!("user {}", user.name))
        {
            eprintln!("{error:#}");
            unchecked.push(user.name);
        }
    }
    if json {
        output::print_json(&serde_json::json!({ "lost": lost, "unchecked_users": unchecked }))?;
    } else if !lost.is_empty() {
        let rows: Vec<Vec<String>> = lost.iter().map(row).collect();
        print!("{}", output::table(&["USER", "BUCKET", "WHAT", "SIZE", "NAME"], &rows));
        println!("{} cannot be read, with {}.", lost.len(), output::bytes(lost.iter().map(|item| item.bytes).sum()));
    } else if unchecked.is_empty() {
        println!("Nothing is lost.");
    }
    ensure!(
        unchecked.is_empty(),
        "the data of the {} named above could not be checked",
        counted(unchecked.len(), "user", "users")
    );
    Ok(())
}

async fn collect_for_user(client: &AdminClient, user: u64, lost: &mut Vec<LostItem>) -> Result<()> {
    let mut from = Some(String::new());
    while let Some(key) = from {
        let page: LostPage =
            with_retries(0, async || client.get(&format!("/lost?user={user}&from={key}")).await).await?;
        for item in page.lost {
            // The walk meets an unavailable range among the objects, and again among the older versions.
            if item.kind != KEY_RANGE || !lost.contains(&item) {
                lost.push(item);
            }
        }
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
