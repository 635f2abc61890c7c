//! `onggi admin region status`, `resync`, `replay` and `verify`: the replication of buckets and drives to their
//! destinations.

use anyhow::{Result, bail};
use serde_json::json;

use onggi_admin::message::{
    CompareOutbox, ComparedOutbox, DriveProblem, ObjectVersion, Outbox, Outboxes, RegionDrive, RegionDrives, SendAgain,
    SentAgain,
};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cli_support::progress::{self, Line};
use onggi_cli_support::store::with_retries;
use onggi_formats::percent::segment;
use onggi_formats::text::counted;

use crate::cli::region::print_accounts_problems;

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

/// Compares a bucket with its destinations and changes nothing. Returns an error if they differ.
pub async fn verify(client: &AdminClient, bucket: &str, region: Option<String>, json: bool) -> Result<()> {
    let Outboxes { outboxes, .. } = client.get("/outboxes").await?;
    let is_selected =
        |outbox: &&Outbox| outbox.bucket == bucket && region.as_ref().is_none_or(|region| *region == outbox.region);
    let mut selected: Vec<_> = outboxes.iter().filter(is_selected).collect();
    // The server lists rules with the same destination next to each other.
    selected.dedup_by_key(|outbox| destination_label(outbox));
    if selected.is_empty() {
        bail!("no replication rule of {bucket} matches; run `onggi admin region status` to see all rules");
    }
    let mut line = Line::default();
    let mut verified = Vec::new();
    for outbox in selected {
        verified.push((destination_label(outbox), compare(client, outbox, &mut line).await?));
    }
    line.end();
    if json {
        let to_json = |(to, compared): &(String, ComparedOutbox)| {
            let ComparedOutbox { versions_seen: seen, missing, extra, different, newer, .. } = compared;
            json!({ "to": to, "versions_seen": seen, "missing": missing, "extra": extra, "different": different, "newer": newer })
        };
        output::print_json(&verified.iter().map(to_json).collect::<Vec<_>>())?;
    } else {
        verified.iter().for_each(|(to, compared)| print_compared(to, compared));
    }
    let newer: usize = verified.iter().map(|(_, compared)| compared.newer.len()).sum();
    if newer > 0 {
        bail!(
            "the mirror has {}, as after the restore of a backup. Copy what you need into the bucket; `onggi admin remote \
             resync {bucket} --replace-newer` replaces the rest with the bucket's older objects",
            counted(newer, "newer object", "newer objects")
        );
    }
    match verified.iter().map(|(_, compared)| differences(compared).count()).sum::<usize>() {
        0 => Ok(()),
        count => bail!(
            "{}. Recent changes may still be on their way; `onggi admin region resync` sends all versions again. \
             Versions that exist only there were written there, or permanently deleted here",
            counted(count, "version differs", "versions differ")
        ),
    }
}

/// Requests all pages of a comparison and combines them.
async fn compare(client: &AdminClient, outbox: &Outbox, line: &mut Line) -> Result<ComparedOutbox> {
    let path = format!("/outboxes/{}/compare", segment(&outbox.bucket));
    let mut all = ComparedOutbox::default();
    loop {
        let region = outbox.region.clone();
        let destination = outbox.destination.clone();
        let request = CompareOutbox { region, destination, after: all.next.take() };
        let page: ComparedOutbox = with_retries(0, async || client.post(&path, &request).await).await?;
        all.versions_seen += page.versions_seen;
        all.missing.extend(page.missing);
        all.extra.extend(page.extra);
        all.different.extend(page.different);
        all.newer.extend(page.newer);
        all.next = page.next;
        let count = differences(&all).count();
        line.show(format!(
            "{}: {} compared, {count} different",
            destination_label(outbox),
            counted(all.versions_seen, "version", "versions")
        ));
        if all.next.is_none() {
            return Ok(all);
        }
    }
}

/// Lists the versions that differ, each with a description of the difference.
fn differences(compared: &ComparedOutbox) -> impl Iterator<Item = (&ObjectVersion, &'static str)> {
    let ComparedOutbox { missing, extra, different, newer, .. } = compared;
    let all =
        [(missing, "missing there"), (extra, "only there"), (different, "different there"), (newer, "newer there")];
    all.into_iter().flat_map(|(versions, difference)| versions.iter().map(move |version| (version, difference)))
}

fn print_compared(to: &str, compared: &ComparedOutbox) {
    let ComparedOutbox { versions_seen, missing, extra, different, newer, .. } = compared;
    println!(
        "{to}: {} compared, {} missing there, {} only there, {} different",
        counted(versions_seen, "version", "versions"),
        missing.len(),
        extra.len(),
        different.len() + newer.len()
    );
    let row = |(version, difference): (&ObjectVersion, &str)| {
        vec![version.key.clone(), version.version_id.clone(), difference.into()]
    };
    let rows: Vec<_> = differences(compared).map(row).collect();
    if !rows.is_empty() {
        print!("{}", output::table(&["KEY", "VERSION", "STATE"], &rows));
    }
}
