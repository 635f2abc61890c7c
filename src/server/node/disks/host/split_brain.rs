//! Refuses to start after a split brain, in which two sets of disks have each continued without the other
//! (docs/operate/disks.md).
//!
//! This module words the advice to the operator. `onggi_cluster::recovery` compares two disks.
//!
//! Invariant: this check runs before any group is opened or taken over, so both histories stay unchanged.

use anyhow::{Result, bail};
use onggi_cluster::id::NodeId;
use onggi_cluster::recovery::{DiskReport, have_diverged};

use crate::disks::local_node::OpenDisk;
use crate::recovery::takeover;

type Disk<'a> = (&'a DiskReport, &'a OpenDisk);

pub async fn check(opened: &[OpenDisk], reports: &[DiskReport]) -> Result<()> {
    let with_report = |disk| {
        let node = takeover::node_of(disk)?;
        Some((reports.iter().find(|report| NodeId(report.node) == node)?, disk))
    };
    let disks: Vec<Disk<'_>> = opened.iter().filter_map(with_report).collect();
    for one in &disks {
        let mut agreeing = Vec::new();
        let mut diverged = Vec::new();
        for other in &disks {
            let side = if one.0.node != other.0.node && logs_diverge(*one, *other).await {
                &mut diverged
            } else {
                &mut agreeing
            };
            side.push(*other);
        }
        if !diverged.is_empty() {
            let mut sides = [agreeing, diverged];
            sides.sort_by_key(|side| std::cmp::Reverse(entries(side)));
            bail!(advice(&sides[0], &sides[1]));
        }
    }
    Ok(())
}

/// Returns whether the logs of two disks have diverged. An error counts as no, because a disk that cannot be read must
/// not keep the others from starting.
async fn logs_diverge(one: Disk<'_>, other: Disk<'_>) -> bool {
    let compared = have_diverged((one.0, &one.1.engine), (other.0, &other.1.engine)).await;
    compared.inspect_err(|error| tracing::warn!(%error, "cannot compare the logs of two disks")).unwrap_or(false)
}

/// Returns the largest number of log entries, summed over all groups, that a disk on this side has.
fn entries(side: &[Disk<'_>]) -> u64 {
    let length = |(report, _): &Disk<'_>| report.replicas.iter().map(|replica| replica.end.index).sum::<u64>();
    side.iter().map(length).max().unwrap_or(0)
}

fn advice(longer: &[Disk<'_>], shorter: &[Disk<'_>]) -> String {
    let names = |side: &[Disk<'_>], separator: &str| {
        side.iter().map(|(_, disk)| disk.data_dir.display().to_string()).collect::<Vec<_>>().join(separator)
    };
    let kept = names(longer, " and ");
    let other = names(shorter, " and ");
    let flags = names(shorter, " --replace-drive ");
    let extra_entries = entries(longer) - entries(shorter);
    format!(
        "two halves of the disks have each gone on alone, and their writes cannot be merged. Keep {kept}, with {extra_entries} more \
         log entries, unless you know that the writes on {other} matter more. To do so, move the contents of {other} \
         elsewhere, and start once with `--replace-drive {flags}`. The store then LOSES the writes that only those \
         contents have: do not delete them before you have copied out what you need (docs/operate/recover.md)"
    )
}
