//! `onggi admin status`: shows the state of a node, its disks and its background tasks.

use std::time::Duration;

use anyhow::Result;

use crate::cli::remote::source;
use crate::cli::{scrub, tier};
use onggi_admin::message::{BucketSource, LocalDisk, Status, describe_survival};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::{output, progress};
use onggi_formats::text::counted;

/// The status answers without a quorum, but the list of sources does not.
const SOURCES_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn run(client: &AdminClient, json: bool) -> Result<()> {
    let status: Status = client.get("/status").await?;
    if json {
        return output::print_json(&status);
    }
    let state = match (status.ready, status.drive.takes_objects) {
        (true, true) => "ready".to_string(),
        (true, false) => "ready, but uploads are refused; the line `free` below tells why".to_string(),
        (false, _) => format!("not ready: {}", status.problems.join("; ")),
    };
    let led = status.groups.iter().filter(|group| group.leader == Some(status.node)).count();
    let rows = [
        ("state", state),
        ("cluster", format!("{}, disk {}, version {}", status.cluster, status.node, status.version)),
        ("dialect", if status.dialect == "minio" { "MinIO".to_owned() } else { String::new() }),
        ("up", format!("{} s", status.uptime_seconds)),
        ("data", data(&status)),
        ("free", free(&status)),
        ("room", room(&status)),
        ("safety", safety(&status)),
        ("mirror", status.safety.mirror.map(|mirror| mirror.describe()).unwrap_or_default()),
        ("groups", format!("{}, {led} led by this disk", status.groups.len())),
        ("chunks", format!("{} in {}", status.chunks.chunks, counted(status.chunks.extents, "extent", "extents"))),
        (
            "bytes",
            format!(
                "{} in use, {} to be freed",
                output::bytes(status.chunks.live_bytes),
                output::bytes(status.chunks.dead_bytes)
            ),
        ),
        ("saved", saved(&status)),
        ("damaged", counted(status.chunks.damaged_chunks, "chunk", "chunks")),
        ("repair", repair(&status)),
        ("scrub", scrub::describe(&status.scrub)),
        (
            "sweep",
            format!(
                "{} freed, {} still in their grace period",
                counted(status.sweep.freed, "blob", "blobs"),
                status.sweep.waiting
            ),
        ),
    ];
    for (name, value) in rows.iter().filter(|(_, value)| !value.is_empty()) {
        println!("{name:<8}  {value}");
    }
    status.tiers.iter().for_each(|info| println!("tier      {}", tier::describe(info)));
    if status.ready
        && let Ok(Ok(sources)) =
            tokio::time::timeout(SOURCES_TIMEOUT, client.get::<Vec<BucketSource>>("/sources")).await
    {
        sources.iter().for_each(|each| println!("source    {}", source::describe(each)));
    }
    status.warnings.iter().for_each(|warning| println!("warning   {warning}"));
    // Only these alarms are printed here, because the lines above and below already show the others.
    let is_not_shown_elsewhere = |name: &str| {
        ["OnggiCertificate", "OnggiRequests", "OnggiAudit", "OnggiMail"].iter().any(|prefix| name.starts_with(prefix))
    };
    status
        .alarms
        .iter()
        .filter(|alarm| is_not_shown_elsewhere(&alarm.name))
        .for_each(|alarm| println!("warning   {}", alarm.text));
    if status.drives.len() > 1 || !status.failures.is_empty() {
        println!();
        print!("{}", disks(&status.drives));
        status.failures.iter().for_each(|failure| println!("{failure}"));
    }
    Ok(())
}

fn disks(disks: &[LocalDisk]) -> String {
    let row = |disk: &LocalDisk| {
        vec![
            disk.node.to_string(),
            match (&disk.failure, disk.drive.takes_objects) {
                (Some(_), _) => "failed".into(),
                (None, false) => "full".into(),
                (None, true) => "ok".into(),
            },
            disk.kind.clone(),
            output::bytes(disk.drive.free_bytes),
            output::bytes(disk.chunks.live_bytes),
            format!("{}, {} led", disk.groups, disk.groups_led),
            disk.chunks.damaged_chunks.to_string(),
            disk.data_dir.clone(),
        ]
    };
    let rows: Vec<_> = disks.iter().map(row).collect();
    output::table(&["DISK", "STATE", "KIND", "FREE", "IN USE", "GROUPS", "DAMAGED", "DIRECTORY"], &rows)
}

/// Formats the data directory, with the kind of its disk if there is only one disk. The kinds of several disks are
/// shown in the table.
fn data(status: &Status) -> String {
    match status.drives.as_slice() {
        [only] if !["", "unknown"].contains(&only.kind.as_str()) => format!("{} ({})", status.data_dir, only.kind),
        _ => status.data_dir.clone(),
    }
}

fn free(status: &Status) -> String {
    let bytes = output::bytes(status.drive.free_bytes);
    let has_failed = !status.drives.is_empty() && status.drives.iter().all(|disk| disk.failure.is_some());
    match (status.drive.takes_objects, status.drive.takes_deletes) {
        (true, _) => bytes,
        _ if has_failed => format!("{bytes}, but the disk has failed and is not used until the server is restarted"),
        (false, true) => format!("{bytes}: the disk is full; uploads are refused, deletes work; free up space"),
        (false, false) => format!("{bytes}: the disk is full; uploads and deletes are refused; free up space"),
    }
}

fn room(status: &Status) -> String {
    let safety = &status.safety;
    let mut text = format!("{} more for users, as {}", output::bytes(safety.room_bytes), safety.code);
    // Disks of one size still differ a little in their free space.
    if safety.unusable_bytes > safety.room_bytes / 100 {
        text.push_str(&format!("; {} of the free space cannot be used", output::bytes(safety.unusable_bytes)));
    }
    text
}

fn saved(status: &Status) -> String {
    let bytes = output::bytes(status.compression_saved_bytes);
    format!("{bytes} by compression in the whole cluster, before copies and parity")
}

fn safety(status: &Status) -> String {
    let safety = &status.safety;
    let mut text = describe_survival(safety.survived_losses(), safety.mirror);
    if let Some(aim) = safety.missed_aim() {
        text.push_str(&format!(" (the aim is {aim})"));
    }
    if safety.volumes_away > 0 {
        text.push_str(&format!(
            "; {} disks are down",
            counted(safety.volumes_away, "volume cannot be read: all of its", "volumes cannot be read: all of their")
        ));
    }
    if safety.volumes_moving > 0 {
        let bytes = output::bytes(safety.bytes_moving);
        let time = progress::duration(safety.seconds_left);
        text.push_str(&format!("; copying {bytes} to other disks, about {time} left"));
    }
    text
}

fn repair(status: &Status) -> String {
    let repair = &status.repair;
    let left = match (repair.blobs_left, status.safety.volumes_moving) {
        (0, 0) if status.chunks.damaged_chunks > 0 || status.safety.volumes_away > 0 => {
            "some data may be missing: see `onggi admin lost list`".to_string()
        }
        (0, 0) => "no data is missing".to_string(),
        (0, volumes) => counted(volumes, "volume is being copied", "volumes are being copied"),
        (blobs, _) => format!("{}, {} missing", counted(blobs, "blob", "blobs"), output::bytes(repair.bytes_left)),
    };
    let mut text = format!("{left}; {} in the queue, {}/s", repair.queued, output::bytes(repair.bytes_per_second));
    if repair.unrepairable > 0 {
        text.push_str(&format!("; {} attempts found no intact copy: see the log", repair.unrepairable));
    }
    if status.repair_is_held {
        text.push_str("; paused, because too many disks seem to be down at once");
    }
    text
}
