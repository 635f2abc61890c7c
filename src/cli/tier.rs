//! `onggi admin tier`: sets, drains and removes the locations of storage classes.

use anyhow::Result;
use clap::{ArgGroup, Subcommand};
use onggi_admin::message::{SetTier, TierInfo, TierList, TierScan};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_formats::percent::segment;
use onggi_formats::text::counted;

/// The most buckets that the status names for a tier.
const BUCKETS_IN_STATUS: usize = 3;

#[derive(Debug, Subcommand)]
pub enum TierCommand {
    /// Put a storage class on some of the cluster's disks, or give it its own erasure code
    #[command(group(ArgGroup::new("location").required(true).multiple(true)))]
    Set {
        class: String,
        /// Kind of the disks
        #[arg(long, group = "location", value_parser = ["ssd", "hdd"])]
        disks: Option<String>,
        /// Erasure code of large objects, like 8+2; without it, the cheapest code that the disks allow
        #[arg(long, group = "location")]
        code: Option<String>,
    },
    /// List tiers with what depends on them
    List,
    /// Move the objects of a class back to where STANDARD lies, in the background
    Drain { class: String },
    /// Remove a tier; a remote tier must be drained and empty
    Remove {
        class: String,
        /// Remove a tier that no object needs, even if its remote does not answer or keeps orphans
        #[arg(long)]
        force: bool,
    },
    /// Delete the orphans of a remote tier now
    Scan { class: String },
    /// Declare that no other copy of this store will ever run again, so that it deletes from a remote tier at once
    Claim { class: String },
}

pub async fn run(client: &AdminClient, command: TierCommand, json: bool) -> Result<()> {
    match command {
        TierCommand::Set { class, disks, code } => {
            set(client, &class, &SetTier { remote: None, disks, code }, json).await
        }
        TierCommand::List => {
            let list: TierList = client.get("/tiers").await?;
            if json {
                return output::print_json(&list);
            }
            print_tiers(&list.tiers);
            Ok(())
        }
        TierCommand::Drain { class } => {
            let tier: TierInfo = client.post(&format!("{}/drain", path(&class)), &()).await?;
            if json {
                return output::print_json(&tier);
            }
            println!("the objects of {class} are moving back; `onggi admin tier list` shows what is left");
            Ok(())
        }
        TierCommand::Remove { class, force } => {
            client.without_timeout().delete(&format!("{}?force={force}", path(&class))).await?;
            output::done(json, &format!("the tier of {class} was removed"))
        }
        TierCommand::Claim { class } => {
            let _tier: TierInfo = client.post(&format!("{}/claim", path(&class)), &()).await?;
            output::done(json, &format!("this store now deletes whatever it does not need from the tier of {class}"))
        }
        TierCommand::Scan { class } => {
            let scan: TierScan = client.without_timeout().post(&format!("{}/scan", path(&class)), &()).await?;
            if json {
                return output::print_json(&scan);
            }
            println!("blobs      {}", scan.blobs);
            println!("orphans    {} deleted, {} left for a scan in a minute", scan.deleted, scan.waiting);
            println!("           {} delayed after the start, {} refused by the remote", scan.delayed, scan.refused);
            println!("strangers  {}", scan.strangers);
            Ok(())
        }
    }
}

pub async fn set(client: &AdminClient, class: &str, location: &SetTier, json: bool) -> Result<()> {
    let tier: TierInfo = client.put(&path(class), location).await?;
    if json {
        return output::print_json(&tier);
    }
    println!("the objects of {class} will lie on {}", location_text(&tier));
    // A new local tier gets its volumes a moment later.
    if location.remote.is_some()
        && let Some(problem) = tier.problem
    {
        println!("warning: {problem}");
    }
    Ok(())
}

fn path(class: &str) -> String {
    format!("/tiers/{}", segment(class))
}

fn print_tiers(tiers: &[TierInfo]) {
    let number = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    let bytes = |bytes: Option<u64>| bytes.map_or_else(|| "-".to_owned(), output::bytes);
    let mut rows = Vec::new();
    let mut buckets = Vec::new();
    for tier in tiers {
        let mut row = vec![tier.class.clone(), location_text(tier), state(tier).to_owned()];
        row.extend([number(tier.objects), bytes(tier.object_bytes), bytes(tier.bytes), number(tier.waiting)]);
        rows.push(row);
        for used in &tier.buckets {
            buckets.push(vec![
                tier.class.clone(),
                used.bucket.clone(),
                used.objects.to_string(),
                output::bytes(used.bytes),
            ]);
        }
    }
    print!("{}", output::table(&["CLASS", "LOCATION", "STATE", "OBJECTS", "SIZE", "STORED", "WAITING"], &rows));
    if !buckets.is_empty() {
        print!("\n{}", output::table(&["CLASS", "BUCKET", "OBJECTS", "SIZE"], &buckets));
    }
    for tier in tiers {
        if let Some(problem) = &tier.problem {
            println!("\n{}: {problem}", tier.class);
        }
    }
}

/// Returns the line about a tier in the status.
pub fn describe(tier: &TierInfo) -> String {
    let mut facts = vec![state(tier).to_owned()];
    facts.extend(tier.objects.map(|objects| counted(objects, "object", "objects")));
    facts.extend(tier.object_bytes.map(output::bytes));
    let mut names: Vec<&str> = tier.buckets.iter().take(BUCKETS_IN_STATUS).map(|used| used.bucket.as_str()).collect();
    if tier.buckets.len() > BUCKETS_IN_STATUS {
        names.push("others");
    }
    if !names.is_empty() {
        facts.push(format!("from {}", names.join(" and ")));
    }
    facts.extend(tier.waiting.filter(|waiting| *waiting > 0).map(|waiting| format!("{waiting} waiting to move")));
    format!("{} on {}: {}", tier.class, location_text(tier), facts.join(", "))
}

fn location_text(tier: &TierInfo) -> String {
    let disks = match tier.disks.as_deref() {
        None => return format!("remote {}", tier.remote.as_deref().unwrap_or("?")),
        Some("ssd") => "SSDs",
        Some("hdd") => "hard disks",
        Some(_) => "all disks",
    };
    format!("{disks} ({})", tier.code.as_deref().unwrap_or_default())
}

fn state(tier: &TierInfo) -> &'static str {
    match (tier.reachable, tier.draining) {
        (true, false) => "ok",
        (true, true) => "draining",
        (false, false) => "unavailable",
        (false, true) => "draining, unavailable",
    }
}
