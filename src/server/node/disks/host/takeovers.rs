//! Decides when the disks of this process take over from the other half. `recovery::takeover` carries it out.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use onggi_cluster::id::NodeId;
use onggi_tasks::spawn_blocking;
use onggi_types::error::DiskFault;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{Host, WATCH_INTERVAL, split_brain};
use crate::disks::local_node::{LocalNode, OpenDisk};
use crate::disks::roster::idle::IdleReason;
use crate::recovery::takeover::{self, Loss};
use crate::recovery::witness::Witness;
use crate::startup::directories::Directories;

/// A group that a takeover has missed must be waiting at two checks this far apart, so that all its disks have opened it.
const MISSED_INTERVAL: Duration = Duration::from_secs(2);

impl Host {
    /// Lets the disks that could be opened take over from the missing disks, if a takeover is due.
    pub(super) async fn take_over(
        &self,
        opened: &[OpenDisk],
        failures: &[(PathBuf, IdleReason)],
        has_late_disks: bool,
    ) -> Result<Loss> {
        let Directories { host, disks, declared_lost, .. } = &*self.directories;
        let (Some(host), Some(first), true) = (*host, opened.first(), disks.len() > 1 || !declared_lost.is_empty())
        else {
            return Ok(Loss::default());
        };
        let witness = Witness::new(first.engine.disk().identity().cluster, host);
        let reports = takeover::reports(opened).await;
        split_brain::check(opened, &reports).await?;
        self.compare_logs(reports.clone());
        // A locked disk counts as one that may return, because the process that holds it might use it for a takeover of
        // its own.
        let may_return = |idle: &IdleReason| idle.is_recoverable() || idle.fault == Some(DiskFault::Locked);
        if !has_late_disks && !failures.iter().any(|(_, idle)| may_return(idle)) {
            let present: BTreeSet<NodeId> = opened.iter().filter_map(takeover::node_of).collect();
            let missing = disks.iter().map(|disk| NodeId(disk.node)).filter(|node| !present.contains(node));
            let missing: BTreeSet<NodeId> = missing.collect();
            if !missing.is_subset(declared_lost) {
                takeover::record_missing(opened, &reports, &missing, disks, &witness)?;
            }
        }
        takeover::execute(opened, reports, declared_lost, disks, &witness).await
    }

    /// Restarts the process if the remaining disks have to take over from the `failed` node.
    pub fn take_over_from(&self, failed: NodeId) {
        let survivors = self.up_to_date();
        if let Some(lost) = takeover::lost_half(&survivors, failed) {
            self.restart_without(&survivors, &lost);
        }
    }

    fn restart_without(&self, survivors: &[Arc<LocalNode>], lost: &BTreeSet<NodeId>) {
        match takeover::record_loss(survivors.iter().map(|node| node.data_dir.as_path()), lost) {
            Ok(()) => {
                tracing::warn!(
                    disks = survivors.len(),
                    "the process starts again, to go on with the disks that are left"
                );
                self.parts.system.request_restart();
            }
            Err(error) => tracing::error!(error = format!("{error:#}"), "cannot go on with the disks that are left"),
        }
    }

    /// Returns the working nodes that hold everything that they have acknowledged, and have missed no takeover.
    fn up_to_date(&self) -> Vec<Arc<LocalNode>> {
        let mut nodes = self.parts.roster.in_use();
        let outdated = self.outdated.read();
        nodes.retain(|node| node.failure().is_none() && !node.is_catching_up() && outdated.has_caught_up(node));
        nodes
    }

    /// Keeps the witness up to date while the host has two to four disks, until `stop`.
    pub async fn maintain_witness(self, stop: CancellationToken) {
        let mut recorded = BTreeSet::new();
        while stop.run_until_cancelled(sleep(WATCH_INTERVAL)).await.is_some() {
            // A node only becomes ready with the help of a majority, so a ready node is current.
            let nodes: Vec<Arc<LocalNode>> = self.up_to_date().into_iter().filter(|node| node.is_ready()).collect();
            let current: BTreeSet<NodeId> = nodes.iter().map(|node| node.number()).collect();
            let Some(first) = nodes.first() else { continue };
            if current == recorded {
                continue;
            }
            recorded = current.clone();
            let Some(file) = self.host_file().filter(|file| (2..=4).contains(&file.disks.len())) else { continue };
            let witness = Witness::new(first.identity.cluster, file.host());
            if let Ok(Err(error)) = spawn_blocking(move || witness.record(&current)).await {
                let effect =
                    "if half of the disks are lost while the process is stopped, its start needs `--replace-drive`";
                tracing::info!(error = format!("{error:#}"), "there is no witness: {effect}");
            }
        }
    }

    /// Completes a takeover once that is safe, so that the next start can use the disks that this start has left
    /// closed.
    pub async fn finish_takeover(self, stop: CancellationToken) {
        let closed = self.loss.read().held_closed.clone();
        if !closed.is_empty() {
            stop.run_until_cancelled(takeover::finish(self.parts.roster.all(), closed)).await;
        }
    }

    /// Requests a restart and returns if a group waits for the disks that this start has continued without. A split that
    /// was applied only after the takeover creates such a group. Otherwise, it never returns.
    pub async fn restart_for_missed_group(&self) {
        let mut lost = self.loss.read().nodes.clone();
        let mut was_waiting = false;
        while !lost.is_empty() {
            sleep(MISSED_INTERVAL).await;
            let nodes = self.parts.roster.all();
            // If a disk has returned, its next failure is handled like any other.
            lost.retain(|number| nodes.iter().all(|node| node.number() != *number));
            let survivors = self.up_to_date();
            // A process cannot restart while one of its disks hangs.
            let has_hung_disk = nodes.iter().any(|node| node.has_only_hung());
            let is_waiting = !has_hung_disk && takeover::waits_for_lost(&survivors, &lost);
            if is_waiting && was_waiting {
                match takeover::is_due(&survivors, &lost).await {
                    // A recorded loss would claim that the disks which the operator has declared lost were not ahead.
                    Ok(true) => self.restart_without(&survivors, &(&lost - &self.directories.declared_lost)),
                    Ok(false) => {}
                    Err(error) => tracing::warn!(error = format!("{error:#}"), "cannot check for a takeover"),
                }
                if self.parts.system.restart().is_cancelled() {
                    return;
                }
            }
            was_waiting = is_waiting;
        }
        std::future::pending().await
    }
}
