//! Takeover: when a process with two or four disks loses half of them, the remaining disks continue alone
//! (docs/internals/consensus.md).
//!
//! Each group has a voter on every disk, so any half has everything that was acknowledged, but no majority. The process
//! records the loss on the remaining disks, restarts, and gives each group to its best replica before it opens the
//! groups.
//!
//! Invariant: only disks that were up to date take over. Disks that are missing at startup may themselves have
//! continued alone, so either the witness confirms that the present disks were up to date, or the operator has to
//! declare the missing disks lost.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use onggi_cluster::ErrorKind;
use onggi_cluster::id::NodeId;
use onggi_cluster::metadata::membership::{NodeRecord, NodeState};
use onggi_cluster::recovery::{self, DiskReport};
use onggi_config::private_file;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::disks::local_node::{LocalNode, OpenDisk};
use crate::recovery::witness::Witness;
use crate::startup::directories::KnownDisk;
use crate::startup::identity::PeerFiles;

const FORMAT: u32 = 1;
/// Its date says when this disk has last taken over from disks that may have been newer. The freeing of MinIO's files
/// looks for it (docs/internals/minio-data.md).
const LOSS_MARK: &str = "peer/lost-commits";

/// How long startup waits for new volumes after a takeover. The volume rebalancer checks the disks once a second.
const VOLUMES_WAIT_MAX: Duration = Duration::from_secs(5);
const VOLUMES_POLL: Duration = Duration::from_millis(20);
const FINISH_POLL: Duration = Duration::from_millis(250);

/// The content of `<data-dir>/peer/lost.json`. The file is removed when no remaining replica has these nodes as voters.
#[derive(Serialize, Deserialize)]
struct LostDisks {
    format: u32,
    nodes: BTreeSet<u64>,
}

/// Returns the disks of this host that count as lost, if the failure of `failed` has left a group with only half of its
/// voters.
pub fn lost_half(survivors: &[Arc<LocalNode>], failed: NodeId) -> Option<BTreeSet<NodeId>> {
    let placement = survivors.first()?.cluster.placement();
    let host = placement.nodes.get(&failed)?.host;
    let has_survived = |node: &NodeId| survivors.iter().any(|survivor| survivor.number() == *node);
    let on_host = placement.nodes.values().filter(|record| record.host == host).map(|record| record.node);
    let lost: BTreeSet<NodeId> = on_host.filter(|node| !has_survived(node)).collect();
    let is_halved = |nodes: BTreeSet<NodeId>| {
        let surviving = nodes.iter().filter(|node| has_survived(node)).count();
        nodes.contains(&failed) && nodes.intersection(&lost).count() == surviving && 2 * surviving == nodes.len()
    };
    // A node that is being promoted to voter may have its vote already, so both sets are checked.
    let mut groups = placement.groups.values();
    groups.any(|group| is_halved(group.nodes()) || is_halved(group.voters.iter().copied().collect())).then_some(lost)
}

pub fn record_loss<'a>(survivors: impl Iterator<Item = &'a Path>, lost: &BTreeSet<NodeId>) -> Result<()> {
    let nodes = lost.iter().map(|node| node.0).collect();
    let text = serde_json::to_string_pretty(&LostDisks { format: FORMAT, nodes })? + "\n";
    for path in survivors.map(path) {
        private_file::replace(&path, &text).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}

/// Reads the groups on the disks of a host that has several. Call it before the groups are opened.
pub async fn reports(disks: &[OpenDisk]) -> Vec<DiskReport> {
    let mut reports = Vec::new();
    for disk in disks {
        reports.extend(report(disk).await);
    }
    reports
}

pub async fn report(disk: &OpenDisk) -> Option<DiskReport> {
    let node = node_of(disk)?;
    let read = DiskReport::read(&disk.engine, node).await;
    read.inspect_err(|error| tracing::warn!(node = node.0, %error, "cannot read the groups on the disk")).ok()
}

/// Reads the groups on the disks of running nodes, whose logs may still change. Fails if any disk cannot be read.
pub async fn running_reports(nodes: &[Arc<LocalNode>]) -> Result<Vec<DiskReport>> {
    let mut reports = Vec::new();
    for node in nodes {
        reports.push(DiskReport::read(node.cluster.engine(), node.number()).await?);
    }
    Ok(reports)
}

/// Records the loss of the disks that are `missing` at startup, if the other disks have to take over and were up to
/// date.
pub fn record_missing(
    disks: &[OpenDisk],
    reports: &[DiskReport],
    missing: &BTreeSet<NodeId>,
    known: &[KnownDisk],
    witness: &Witness,
) -> Result<()> {
    // All groups must be local here. With the votes of another machine, an outdated disk can become ready, and so get
    // into the witness.
    let plan = recovery::plan_without_loss(reports, &missing.iter().map(|node| node.0).collect());
    let is_halved = plan.is_ok_and(|plan| !plan.takeovers.is_empty());
    if !is_halved {
        return Ok(());
    }
    if witness.confirms_current(&reports.iter().map(|report| NodeId(report.node)).collect()) {
        return record_loss(disks.iter().map(|disk| disk.data_dir.as_path()), missing);
    }
    let absent = known.iter().filter(|disk| missing.contains(&NodeId(disk.node)));
    let flags: Vec<String> = absent.map(|disk| format!("--replace-drive {}", disk.path)).collect();
    tracing::warn!(
        ?missing,
        "half of the disks are missing, and the others may be the older half: mount the missing ones. Only if they are \
         gone for good, start once with `{}`, which LOSES every write that they took while these disks were away",
        flags.join(" ")
    );
    Ok(())
}

/// The disks that returned after the other disks had continued without them. Their old logs still list them as voters.
#[derive(Default)]
pub struct Outdated {
    /// The report of each disk, from before its groups were opened.
    reports: Vec<DiskReport>,
    catch_up_indexes: BTreeMap<u64, BTreeMap<u32, u64>>,
}

impl Outdated {
    /// Adds reports and recomputes the outdated disks. A disk that is added later may be outdated, or reveal that other
    /// disks are.
    pub fn add(&mut self, reports: Vec<DiskReport>) {
        self.reports.extend(reports);
        self.catch_up_indexes = recovery::outdated_voters(&self.reports);
    }

    /// Returns whether the node has caught up, or has never been outdated.
    pub fn has_caught_up(&self, node: &LocalNode) -> bool {
        let Some(catch_up_indexes) = self.catch_up_indexes.get(&node.number().0) else { return true };
        node.has_all_groups()
            && node
                .cluster
                .status()
                .groups
                .iter()
                .all(|group| group.applied_index >= catch_up_indexes.get(&group.group.0).copied())
    }
}

/// The disks that a start has continued without.
#[derive(Clone, Default)]
pub struct Loss {
    pub nodes: BTreeSet<NodeId>,
    /// Those that must stay closed, because together with the second remaining disk they would be a majority of the old
    /// voters.
    pub held_closed: BTreeSet<NodeId>,
}

/// Gives each group that has lost half of its voters to its best replica, if the loss was recorded or the operator has
/// declared the disks lost. Call it before the groups are opened. It is safe to repeat after a crash.
pub async fn execute(
    disks: &[OpenDisk],
    mut reports: Vec<DiskReport>,
    declared_lost: &BTreeSet<NodeId>,
    known: &[KnownDisk],
    witness: &Witness,
) -> Result<Loss> {
    let recorded: BTreeSet<u64> = disks.iter().flat_map(|disk| recorded_loss(&disk.data_dir)).collect();
    let lost: BTreeSet<u64> = declared_lost.iter().map(|node| node.0).chain(recorded.iter().copied()).collect();
    if lost.is_empty() {
        return Ok(Loss::default());
    }
    reports.retain(|report| !lost.contains(&report.node));
    let survivors = disks.iter().filter_map(|disk| Some((node_of(disk).filter(|node| !lost.contains(&node.0))?, disk)));
    let survivors: BTreeMap<NodeId, &OpenDisk> = survivors.collect();
    match recovery::plan_for_local_groups(&reports, &lost) {
        Ok(plan) => {
            let may_lose_commits = lost != recorded;
            if !plan.takeovers.is_empty() && may_lose_commits {
                for path in survivors.values().map(|disk| disk.data_dir.join(LOSS_MARK)) {
                    private_file::replace(&path, "").with_context(|| format!("write {}", path.display()))?;
                }
            }
            if !plan.takeovers.is_empty()
                && let Err(error) = witness.record_or_remove(&survivors.keys().copied().collect())
            {
                tracing::warn!(%error, "the witness still names the lost disks: do not start with those alone");
            }
            for (node, disk) in &survivors {
                let applied = if may_lose_commits {
                    recovery::apply_with_loss(&plan, *node, &disk.engine).await
                } else {
                    recovery::apply(&plan, *node, &disk.engine).await
                };
                let taken_over = applied.context("take over from lost disks")?;
                if !taken_over.is_empty() {
                    tracing::warn!(node = node.0, ?lost, groups = taken_over.len(), "the disk goes on alone");
                }
            }
        }
        Err(refusal) if recorded.is_empty() => tracing::debug!(%refusal, "no disk goes on alone"),
        Err(refusal) => tracing::warn!(%refusal, "no disk goes on alone"),
    }
    // A known disk may be one that could not be opened.
    let is_local = |node: &u64| {
        lost.contains(node) || survivors.contains_key(&NodeId(*node)) || known.iter().any(|disk| disk.node == *node)
    };
    let nodes = lost.iter().copied().map(NodeId).collect();
    if must_stay_closed(&recorded, &reports, is_local) {
        return Ok(Loss { nodes, held_closed: recorded.into_iter().map(NodeId).collect() });
    }
    disks.iter().try_for_each(|disk| remove_loss_record(&disk.data_dir))?;
    Ok(Loss { nodes, held_closed: BTreeSet::new() })
}

/// Returns whether the disks that are `recorded` as lost could elect a leader with one of the remaining disks. `reports`
/// are those of the remaining disks, from before this start has taken anything over.
fn must_stay_closed(recorded: &BTreeSet<u64>, reports: &[DiskReport], is_local: impl Fn(&u64) -> bool) -> bool {
    // With two voters, the lost disk alone is no majority, so it may return at once. Voters that are spread over several
    // hosts are never taken over, and may need the lost disk back.
    let may_outvote = |voters: &BTreeSet<u64>| voters.len() >= 4 && voters.iter().all(&is_local);
    // Until the second remaining disk is a voter again, it may have an empty replica, which would vote for a lost disk.
    let lacks_second_voter = |voters: &[BTreeSet<u64>]| {
        recorded.len() >= 2 && reports.len() >= 2 && voters.iter().all(|voters| voters.len() < 2)
    };
    let mut replicas = reports.iter().flat_map(|report| &report.replicas);
    replicas.any(|replica| replica.voters.iter().any(may_outvote) || lacks_second_voter(&replica.voters))
}

/// Returns whether a group on the `survivors` has no majority for lack of `lost` disks alone.
pub fn waits_for_lost(survivors: &[Arc<LocalNode>], lost: &BTreeSet<NodeId>) -> bool {
    let waiting = survivors.iter().flat_map(|survivor| survivor.cluster.groups_without_quorum());
    let mut unreachable = waiting.map(|group| group.unreachable_voters);
    unreachable.any(|voters| !voters.is_empty() && voters.iter().all(|voter| lost.contains(voter)))
}

/// Returns whether the next start would take over any group, if the loss were recorded.
pub async fn is_due(survivors: &[Arc<LocalNode>], lost: &BTreeSet<NodeId>) -> Result<bool> {
    let reports = running_reports(survivors).await?;
    let plan = recovery::plan_for_local_groups(&reports, &lost.iter().map(|node| node.0).collect());
    Ok(plan.is_ok_and(|plan| !plan.takeovers.is_empty()))
}

/// Returns the node whose identity is in the directory.
pub fn node_of(disk: &OpenDisk) -> Option<NodeId> {
    Some(PeerFiles::new(&disk.data_dir).load().ok()??.identity.node)
}

/// Removes `peer/lost.json` once every replica knows that the `lost` nodes are no longer voters, and every group has its
/// second voter back. The next start may then use those nodes again.
pub async fn finish(survivors: Vec<Arc<LocalNode>>, lost: BTreeSet<NodeId>) {
    let is_unfinished = |survivor: &Arc<LocalNode>| {
        let has_all_groups = survivor.has_all_groups();
        let groups = survivor.cluster.status().groups;
        !has_all_groups || groups.iter().any(|group| !has_finished(&group.voters, survivors.len(), &lost))
    };
    while survivors.iter().any(|survivor| survivor.failure().is_some() || is_unfinished(survivor)) {
        sleep(FINISH_POLL).await;
    }
    if let Err(error) = survivors.iter().try_for_each(|survivor| remove_loss_record(&survivor.data_dir)) {
        tracing::warn!(error = format!("{error:#}"), "the lost disks stay closed at the next start");
    }
}

/// Returns whether a group with these `voters` has completed its takeover from the `lost` nodes.
fn has_finished(voters: &[NodeId], survivor_count: usize, lost: &BTreeSet<NodeId>) -> bool {
    voters.len() >= survivor_count.min(2) && voters.iter().all(|voter| !lost.contains(voter))
}

/// Waits until a volume accepts uploads, but at most `VOLUMES_WAIT_MAX`. The old volumes need both disks, so uploads
/// would be refused until the rebalancer has created new volumes. Requests wait as long as startup does.
pub async fn wait_for_volumes(node: &LocalNode, is_alone: impl Fn() -> bool) {
    let data = node.cluster.data();
    let has_no_volume = || data.check_space().is_err_and(|error| error.kind() == ErrorKind::Unavailable);
    // The lost disk counts as up until a call to it has failed, and until then the old volumes look healthy.
    let seems_up = |other: &NodeRecord| {
        let is_neighbour = other.node != node.number() && Some(other.host) == node.host();
        is_neighbour && other.state != NodeState::Removed && node.cluster.last_peer_error(other.node).is_none()
    };
    let is_loss_undetected = || is_alone() && node.cluster.placement().nodes.values().any(seems_up);
    let deadline = Instant::now() + VOLUMES_WAIT_MAX;
    while (is_loss_undetected() || has_no_volume()) && Instant::now() < deadline {
        sleep(VOLUMES_POLL).await;
    }
}

pub fn has_recorded_loss(data_dir: &Path) -> bool {
    !recorded_loss(data_dir).is_empty()
}

/// Returns the nodes that a disk records as lost. An unreadable file counts as empty: the other disk has the file too,
/// or else the operator decides.
fn recorded_loss(data_dir: &Path) -> BTreeSet<u64> {
    let text = private_file::read(&path(data_dir)).ok().flatten();
    text.and_then(|text| serde_json::from_str::<LostDisks>(&text).ok()).map(|lost| lost.nodes).unwrap_or_default()
}

fn remove_loss_record(data_dir: &Path) -> Result<()> {
    let path = path(data_dir);
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("remove {}", path.display())),
    }
}

fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("peer").join("lost.json")
}

#[cfg(test)]
mod takeover_test;
