//! `onggi admin region`: connects clusters as regions of each other and controls the replication between them.

use std::time::Duration;

use anyhow::Result;
use clap::{Subcommand, ValueEnum};
use onggi_admin::message::{
    Accounts, AccountsDirection, AddRegion, CreateRegionToken, CreatedRegionToken, LeftOut, Region, Regions, SendAgain,
    UpdateRegion,
};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_config::setting::Setting;
use onggi_formats::percent::segment;

use crate::cli::outbox;
use crate::cli::user::{Quota, parse_quota};

#[derive(Debug, Subcommand)]
pub enum RegionCommand {
    /// Manage the tokens that let another cluster connect to this one
    #[command(subcommand)]
    Token(RegionTokenCommand),
    /// Connect this cluster and another one as regions of each other
    Add {
        /// Name of the other cluster in this cluster's replication rules
        name: String,
        /// URL of the other cluster's web port, like `https://eu.example:9001`
        #[arg(required = true, value_name = "URL")]
        urls: Vec<String>,
        /// Token that `onggi admin region token create` printed on the other cluster
        #[arg(long, env = "ONGGI_REGION_TOKEN", hide_env_values = true)]
        token: String,
        /// Name of this cluster in the other one [default: the cluster's name]
        #[arg(long = "as", value_name = "NAME")]
        own_name: Option<String>,
        /// URL at which the other cluster reaches this cluster, if not at the web addresses of its machines; may be
        /// repeated
        #[arg(long, value_name = "URL")]
        reachable_at: Vec<String>,
    },
    /// List regions and whether they can be reached
    List,
    /// Show how far the replicas of buckets and drives are behind, and which versions could not be replicated
    Status,
    /// Send all versions of a bucket again, for example to a region that has lost data
    Resync {
        bucket: String,
        /// Send only to this region
        #[arg(long, value_name = "NAME")]
        region: Option<String>,
    },
    /// Retry versions of a bucket that could not be replicated
    Replay {
        bucket: String,
        /// Send only to this region
        #[arg(long, value_name = "NAME")]
        region: Option<String>,
    },
    /// Remove a region and stop replication in both directions
    Remove { name: String },
    /// Pause replication to a region; replication from it continues
    Pause { name: String },
    /// Resume replication to a region, starting with the oldest changes
    Resume { name: String },
    /// Set the direction in which users, their access keys and bucket settings are replicated; both clusters must agree
    Accounts {
        name: String,
        /// `send` replicates this cluster's users to the region. `take` accepts the region's users, and its operators
        /// can act as any of them
        way: AccountsChoice,
    },
    /// Compare a bucket with its replicas, without changing anything
    Verify {
        bucket: String,
        /// Compare only with this region
        #[arg(long, value_name = "NAME")]
        region: Option<String>,
    },
    /// Set or remove the limit on the bytes per second that all machines together send to a region
    Limit {
        name: String,
        /// A size like 10MiB, or `none`
        #[arg(value_name = "SIZE", value_parser = parse_quota)]
        limit: Quota,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum AccountsChoice {
    None,
    Send,
    Take,
    Both,
}

#[derive(Debug, Subcommand)]
pub enum RegionTokenCommand {
    /// Create a token for one region; it is shown only once
    Create {
        /// How long the token is valid, like 30m or 24h
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = Duration::parse)]
        expires: Duration,
    },
}

pub async fn run(client: &AdminClient, command: RegionCommand, json: bool) -> Result<()> {
    match command {
        RegionCommand::Token(RegionTokenCommand::Create { expires }) => {
            let request = CreateRegionToken { lifetime_seconds: Some(expires.as_secs()) };
            let created: CreatedRegionToken = client.post("/region-tokens", &request).await?;
            if json {
                return output::print_json(&created);
            }
            print!("id       {}\nexpires  {}\n\n", created.id, output::time(created.expires_ms));
            println!(
                "Run this on the other cluster. NAME is its name for this cluster; change the URL if it cannot be reached from there:\n"
            );
            println!("  export ONGGI_REGION_TOKEN={}", created.token);
            println!("  onggi admin region add NAME {}", created.url);
            Ok(())
        }
        RegionCommand::Add { name, urls, token, own_name, reachable_at } => {
            let request = AddRegion { name, urls, token, own_name, reachable_at };
            let region: Region = client.post("/regions", &request).await?;
            print_regions(vec![region], json)
        }
        RegionCommand::List => {
            let Regions { regions } = client.get("/regions").await?;
            print_regions(regions, json)
        }
        RegionCommand::Status => outbox::print_status(client, json).await,
        RegionCommand::Resync { bucket, region } => {
            outbox::resync(client, &bucket, &SendAgain { region, replace_newer: false }, json).await
        }
        RegionCommand::Replay { bucket, region } => outbox::replay(client, &bucket, region, json).await,
        RegionCommand::Remove { name } => {
            client.delete(&path(&name)).await?;
            let removed = format!(
                "region {name} was removed, and replication has stopped in both directions. Replication rules that refer to it \
                 are kept, and their changes wait. The other cluster still lists this one as a region: remove it there, too"
            );
            output::done(json, &removed)
        }
        RegionCommand::Pause { name } => {
            update(client, &name, UpdateRegion { paused: Some(true), ..UpdateRegion::default() }, json).await
        }
        RegionCommand::Resume { name } => {
            update(client, &name, UpdateRegion { paused: Some(false), ..UpdateRegion::default() }, json).await
        }
        RegionCommand::Accounts { name, way } => {
            let way = match way {
                AccountsChoice::None => AccountsDirection::None,
                AccountsChoice::Send => AccountsDirection::Send,
                AccountsChoice::Take => AccountsDirection::Take,
                AccountsChoice::Both => AccountsDirection::Both,
            };
            update(client, &name, UpdateRegion { accounts: Some(way), ..UpdateRegion::default() }, json).await
        }
        RegionCommand::Verify { bucket, region } => outbox::verify(client, &bucket, region, json).await,
        RegionCommand::Limit { name, limit } => {
            let request = match limit {
                Quota::None => UpdateRegion { remove_limit: true, ..UpdateRegion::default() },
                Quota::Bytes(limit) => UpdateRegion { bytes_per_second: Some(limit), ..UpdateRegion::default() },
            };
            update(client, &name, request, json).await
        }
    }
}

async fn update(client: &AdminClient, name: &str, request: UpdateRegion, json: bool) -> Result<()> {
    let region: Region = client.patch(&path(name), &request).await?;
    print_regions(vec![region], json)
}

fn path(name: &str) -> String {
    format!("/regions/{}", segment(name))
}

fn print_regions(regions: Vec<Region>, json: bool) -> Result<()> {
    if json {
        return output::print_json(&Regions { regions });
    }
    let row = |region: &Region| {
        let state = match (region.paused, region.reached) {
            (true, _) => "paused",
            (false, true) => "reached",
            (false, false) => "not reached",
        };
        let limit = output::quota(region.bytes_per_second);
        vec![region.name.clone(), state.into(), accounts(region).into(), limit, region.urls.join(" ")]
    };
    let rows: Vec<_> = regions.iter().map(row).collect();
    print!("{}", output::table(&["REGION", "STATE", "ACCOUNTS", "LIMIT/S", "ADDRESSES"], &rows));
    for region in regions.iter().filter(|region| !region.paused) {
        if let Some(problem) = &region.problem {
            println!("\n{}: {problem}", region.name);
        }
    }
    for region in &regions {
        print_accounts_problems(&region.name, &region.accounts);
    }
    Ok(())
}

/// Formats the direction in which users are replicated. A star means that some users have not been replicated yet.
fn accounts(region: &Region) -> &'static str {
    match (region.accounts.way, region.accounts.in_step) {
        (AccountsDirection::None, _) => "none",
        (AccountsDirection::Take, _) => "take",
        (AccountsDirection::Send, true) => "send",
        (AccountsDirection::Send, false) => "send*",
        (AccountsDirection::Both, true) => "both",
        (AccountsDirection::Both, false) => "both*",
    }
}

pub fn print_accounts_problems(region: &str, accounts: &Accounts) {
    let Accounts { problem, left_out, left_out_count, .. } = accounts;
    if let Some(problem) = problem {
        println!("\n{region}: accounts: {problem}");
    }
    if *left_out_count > 0 {
        println!("\n{region}: {left_out_count} accounts, or some of their access keys, could not be replicated:");
        left_out.iter().for_each(|LeftOut { user, reason }| println!("  {user}: {reason}"));
        println!(
            "A name or a key that is taken in {region} stays with its owner there, and changes made here do not reach it. \
             Delete that user, space or key in {region}, and replication continues by itself."
        );
        println!(
            "If this cluster was restored to replace the original, run `onggi admin region remove` for the original in \
             {region}, and connect this cluster under the original's name."
        );
    }
}
