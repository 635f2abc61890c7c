//! `onggi admin region status`, `resync`, `replay` and `verify`: the replication of buckets and drives to their
//! destinations.

mod comparison;

use anyhow::Result;

use onggi_admin::message::{DriveProblem, Outbox, Outboxes, RegionDrive, RegionDrives, SendAgain, SentAgain};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cli_support::progress;
use onggi_formats::percent::segment;
use onggi_formats::text::counted;

use crate::cli::region::print_accounts_problems;

pub use comparison::verify;

pub async fn print_status(client: &AdminClient, json: bool) -> Result<()> {
    let outboxes: Outboxes = client.get("/outboxes").await?;
    if json {
        return output::print_json(&outboxes);
    }
    let rows: Vec<_> = outboxes.outboxes.iter().map(row).collect();
    print!("{}", output::table(&["USER", "BUCKET", "RULE", "TO", "BEHIND", "BYTES", "LAG", "FAILED", "STATE"], &rows));
    for outbox in outboxes.outboxes.iter().filter(|outbox| !outbox.letters.is_empty()) {
        println!(
            "\n{} → {}: could not be replicated (run `onggi admin region replay {0}` to retry)",
            outbox.bucket,
            destination_label(outbox)
        );
        let letters = outbox.letters.iter();
        let letters = letters.map(|letter| vec![letter.key.clone(), letter.version_id.clone(), letter.reason.clone()]);
        print!("{}", output::table(&["KEY", "VERSION", "REASON"], &letters.collect::<Vec<_>>()));
    }
    outboxes.outboxes.iter().for_each(print_advice);
    print_drives(&outboxes.drives);
    for problems in &outboxes.accounts {
        print_accounts_problems(&problems.region, &problems.accounts);
    }
    Ok(())
}

fn print_advice(outbox: &Outbox) {
    if !outbox.policy_problem.is_empty() {
        println!("\n{} → {}: {}", outbox.bucket, destination_label(outbox), outbox.policy_problem);
    }
    if outbox.resync.as_ref().is_some_and(|resync| resync.is_repair) {
        println!(
            "\n{} → {}: the destination was deleted or rolled back, and is filled again. To give it up, delete the rule first. \
             If `onggi admin region verify` lists missing replicas afterwards, run `resync`",
            outbox.bucket,
            destination_label(outbox)
        );
    }
}

fn print_drives(drives: &RegionDrives) {
    if drives.in_step > 0 || !drives.behind.is_empty() {
        println!("\ndrives: {} in sync, {} behind", drives.in_step, drives.behind.len());
    }
    let row = |drive: &RegionDrive| {
        let state = match drive.problems.len() {
            _ if !drive.refusal.is_empty() => drive.refusal.clone(),
            0 => "syncing".into(),
            problems => format!("{} cannot be replicated", counted(problems, "entry", "entries")),
        };
        vec![drive.user.clone(), drive.region.clone(), state]
    };
    if !drives.behind.is_empty() {
        print!("{}", output::table(&["USER", "REGION", "STATE"], &drives.behind.iter().map(row).collect::<Vec<_>>()));
    }
    for drive in &drives.behind {
        for DriveProblem { path, reason } in &drive.problems {
            let path = if path.is_empty() { "an entry that exists only there" } else { path };
            println!("{} → {}: {path}: {reason}", drive.user, drive.region);
        }
    }
}

fn row(outbox: &Outbox) -> Vec<String> {
    let state = match &outbox.resync {
        _ if !outbox.refusal.is_empty() => outbox.refusal.clone(),
        Some(resync) => format!("resync {}", progress::bar(resync.versions_seen, resync.versions)),
        None if outbox.versions_behind > 0 => {
            let most = outbox.versions_behind_max;
            format!("sending {}", progress::bar(most.saturating_sub(outbox.versions_behind), most))
        }
        None if outbox.dead_letters > 0 => "versions have failed".into(),
        None if !outbox.policy_problem.is_empty() => "sent, but not the policy".into(),
        None if !outbox.unverified.is_empty() => format!("sent, not verified: {}", outbox.unverified),
        None => "in sync".into(),
    };
    vec![
        outbox.owner.clone(),
        outbox.bucket.clone(),
        outbox.rule.clone(),
        destination_label(outbox),
        outbox.versions_behind.to_string(),
        output::bytes(outbox.bytes_behind),
        progress::duration(outbox.lag_seconds),
        outbox.dead_letters.to_string(),
        state,
    ]
}

fn destination_label(outbox: &Outbox) -> String {
    match outbox.region.as_str() {
        "" => outbox.destination.clone(),
        region if outbox.remote.is_some() => region.to_owned(),
        region => format!("{region}/{}", outbox.destination),
    }
}

/// Sends all versions of a bucket again, to restore versions that a destination has lost.
pub async fn resync(client: &AdminClient, bucket: &str, request: &SendAgain, json: bool) -> Result<()> {
    let path = format!("/outboxes/{}/resync", segment(bucket));
    let SentAgain { destinations } = client.post(&path, request).await?;
    let text = format!(
        "all versions of {bucket} are being sent again (destinations: {destinations}); run `onggi admin region status` to see the progress"
    );
    output::done(json, &text)
}

/// Retries the versions that could not be replicated.
pub async fn replay(client: &AdminClient, bucket: &str, region: Option<String>, json: bool) -> Result<()> {
    let path = format!("/outboxes/{}/replay", segment(bucket));
    let SentAgain { destinations } = client.post(&path, &SendAgain { region, replace_newer: false }).await?;
    output::done(json, &format!("failed versions of {bucket} are being sent again (destinations: {destinations})"))
}
