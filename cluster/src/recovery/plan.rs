//! Decides which replica takes over in each group that has lost its majority (docs/internals/consensus.md). The
//! functions do no I/O.
//!
//! A group is not changed if its remaining voters are a majority. The replica that takes over has every entry that
//! any remaining voter has applied. In the system group, that holds for the replicas without a vote too.

use std::collections::{BTreeMap, BTreeSet};

use onggi_types::format::Level;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::report::{DiskReport, PlacedGroup, PlacedVolume, ReplicaReport};
use crate::id::{GroupId, NodeId};
use crate::metadata::membership::groups::VoterSets;
use crate::raft::LogPosition;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub cluster: String,
    pub takeovers: Vec<Takeover>,
    /// Groups without a replica that could take over, which cannot be recovered.
    pub without_replica: Vec<PlacedGroup>,
    /// Groups whose remaining voters are a majority.
    pub untouched: Vec<u32>,
    /// Volumes of which the remaining disks have no copy, or too few shards. No takeover makes them readable.
    #[serde(default)]
    pub unreadable_volumes: Vec<PlacedVolume>,
    /// The highest format level in any report.
    #[serde(default)]
    pub level: u8,
}

impl Plan {
    /// Refuses a plan whose entries this release cannot write, because they are encoded at the plan's level.
    pub fn check_level(&self) -> Result<(), PlanRefusal> {
        if Level(self.level) > Level::NEWEST {
            return Err(PlanRefusal::NewerLevel { level: self.level, newest: Level::NEWEST.0 });
        }
        Ok(())
    }
}

/// A forced membership change: `node` becomes the only voter of `group` through a log entry of `term`, provided that
/// its log still ends at `end`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    pub group: u32,
    pub node: u64,
    pub end: LogPosition,
    pub term: u64,
    /// Voters whose disks are lost.
    pub lost: BTreeSet<u64>,
    /// The other remaining voters. Their logs are not longer than that of `node`.
    pub others: BTreeSet<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PlanRefusal {
    #[error("there are no reports: run `onggi recover report` on each remaining machine")]
    NoReports,
    #[error("there are two reports of disk {0}: use one report for each disk")]
    Twice(u64),
    #[error("the reports are from two clusters, {0} and {1}")]
    TwoClusters(String, String),
    #[error("disk {0} has a report and is named in --lost: a disk that can be read is not lost")]
    LostAndReported(u64),
    #[error(
        "disk {node} votes in group {group}, but has no report and is not named in --lost. It may have the newest \
         data: add its report, or name it in --lost if it is permanently lost"
    )]
    Unheard { node: u64, group: u32 },
    #[error(
        "the cluster is at format level {level}, but this release of onggi supports only levels up to {newest}. \
         Nothing was changed: repeat the command with the release that the cluster has last run"
    )]
    NewerLevel { level: u8, newest: u8 },
}

/// Plans an operator's recovery. The longest log takes over the system group even without a vote, because every machine
/// has a replica of that group, and a disk refuses a history that lacks entries which it has applied.
pub fn plan(reports: &[DiskReport], lost: &BTreeSet<u64>) -> Result<Plan, PlanRefusal> {
    plan_with(reports, lost, |group| group == GroupId::SYSTEM.0)
}

/// Like `plan`, but only voters take over.
pub(super) fn plan_among_voters(reports: &[DiskReport], lost: &BTreeSet<u64>) -> Result<Plan, PlanRefusal> {
    plan_with(reports, lost, |_| false)
}

fn plan_with(
    reports: &[DiskReport],
    lost: &BTreeSet<u64>,
    takes_any_replica: fn(u32) -> bool,
) -> Result<Plan, PlanRefusal> {
    let reported = validate_reports(reports, lost)?;
    let placed = placed(reports);
    let groups: BTreeSet<u32> =
        reports.iter().flat_map(|report| &report.replicas).map(|replica| replica.group).collect();
    let mut plan = Plan {
        cluster: reports[0].cluster.clone(),
        takeovers: Vec::new(),
        without_replica: Vec::new(),
        untouched: Vec::new(),
        unreadable_volumes: unreadable_volumes(reports, lost),
        level: reports.iter().map(|report| report.level).max().unwrap_or(0),
    };
    for group in groups.iter().chain(placed.keys()).copied().collect::<BTreeSet<_>>() {
        let replicas = reports.iter().filter_map(|report| Some((report.node, report.replica(group)?)));
        let terms = replicas.clone().map(|(_, replica)| replica.term);
        let term = terms.max().unwrap_or(0) + 1;
        let best_voter =
            replicas.clone().filter(|(node, replica)| is_voter(*node, replica)).max_by_key(|(_, replica)| replica.end);
        let is_untouched = best_voter.is_some_and(|(_, replica)| has_majority(replica, &reported));
        let best = if takes_any_replica(group) && !is_untouched {
            replicas.clone().max_by_key(|(node, replica)| (replica.end, is_voter(*node, replica)))
        } else {
            best_voter
        };
        let voters = match best {
            Some((_, replica)) => replica.voters.iter().flatten().copied().collect(),
            None => {
                let learners_voters =
                    || replicas.flat_map(|(_, replica)| replica.voters.iter().flatten().copied()).collect();
                placed.get(&group).cloned().unwrap_or_else(learners_voters)
            }
        };
        if let Some(node) = voters.iter().find(|node| !reported.contains(node) && !lost.contains(node)) {
            return Err(PlanRefusal::Unheard { node: *node, group });
        }
        match best {
            Some(_) if is_untouched => plan.untouched.push(group),
            Some((node, replica)) => plan.takeovers.push(Takeover {
                group,
                node,
                end: replica.end,
                term,
                lost: voters.intersection(lost).copied().collect(),
                others: voters.difference(lost).copied().filter(|other| *other != node).collect(),
            }),
            None => plan.without_replica.push(PlacedGroup { group, voters }),
        }
    }
    Ok(plan)
}

/// Like `plan_among_voters`, but keeps only the takeovers that lose no committed entry. That is the case if at least half of the
/// voters are left, because every majority included one of them.
pub fn plan_without_loss(reports: &[DiskReport], lost: &BTreeSet<u64>) -> Result<Plan, PlanRefusal> {
    let mut plan = plan_among_voters(reports, lost)?;
    plan.takeovers.retain(|takeover| {
        let replicas = reports.iter().filter_map(|report| Some((report.node, report.replica(takeover.group)?)));
        let remaining: BTreeMap<u64, &ReplicaReport> = replicas.filter(|(_, replica)| !replica.is_behind).collect();
        let is_half_left = |voters: &BTreeSet<u64>| {
            2 * voters.iter().filter(|voter| remaining.contains_key(voter)).count() >= voters.len()
        };
        // While one set of voters replaces another, either set may have gone on alone: the new one after completing the
        // change, and the old one under a leader that never got the change.
        let has_half = remaining.get(&takeover.node).is_some_and(|best| best.voters.iter().all(is_half_left));
        has_half && remaining.values().all(|replica| replica.end <= takeover.end)
    });
    Ok(plan)
}

/// Like `plan_without_loss`, but leaves out the groups that have a voter elsewhere, instead of refusing all groups. Such
/// groups exist beside local ones while groups move to other machines.
///
/// A group cannot have gained such a voter unnoticed, because that change needs a majority of the old voters.
pub fn plan_for_local_groups(reports: &[DiskReport], lost: &BTreeSet<u64>) -> Result<Plan, PlanRefusal> {
    match plan_without_loss(reports, lost) {
        Err(PlanRefusal::Unheard { .. }) => {}
        planned => return planned,
    }
    let is_local = |node: &u64| lost.contains(node) || reports.iter().any(|report| report.node == *node);
    let mut spread: BTreeSet<u32> = BTreeSet::new();
    for replica in reports.iter().flat_map(|report| &report.replicas) {
        if !replica.voters.iter().flatten().all(is_local) {
            spread.insert(replica.group);
        }
    }
    // A replica may be left over from a group that has moved away.
    spread
        .extend(placed(reports).into_iter().filter(|(_, voters)| !voters.iter().all(is_local)).map(|(group, _)| group));
    let mut local = reports.to_vec();
    for report in &mut local {
        report.replicas.retain(|replica| !spread.contains(&replica.group));
        report.placed.clear();
    }
    plan_without_loss(&local, lost)
}

/// Finds the replicas that are voters according to their own log, but no longer according to the longest log of their
/// group. Returns the last index of that longest log, by node and group.
pub fn outdated_voters(reports: &[DiskReport]) -> BTreeMap<u64, BTreeMap<u32, u64>> {
    let mut outdated: BTreeMap<u64, BTreeMap<u32, u64>> = BTreeMap::new();
    for report in reports {
        for replica in report.replicas.iter().filter(|replica| is_voter(report.node, replica)) {
            let longest = reports.iter().filter_map(|other| other.replica(replica.group)).max_by_key(|other| other.end);
            if let Some(longest) = longest.filter(|longest| !is_voter(report.node, longest)) {
                outdated.entry(report.node).or_default().insert(replica.group, longest.end.index);
            }
        }
    }
    outdated
}

/// Checks that the reports are consistent with each other and with `lost`. Returns the nodes that have a report.
fn validate_reports(reports: &[DiskReport], lost: &BTreeSet<u64>) -> Result<BTreeSet<u64>, PlanRefusal> {
    let first = reports.first().ok_or(PlanRefusal::NoReports)?;
    let mut reported = BTreeSet::new();
    for report in reports {
        if report.cluster != first.cluster {
            return Err(PlanRefusal::TwoClusters(first.cluster.clone(), report.cluster.clone()));
        }
        if lost.contains(&report.node) {
            return Err(PlanRefusal::LostAndReported(report.node));
        }
        if !reported.insert(report.node) {
            return Err(PlanRefusal::Twice(report.node));
        }
    }
    Ok(reported)
}

/// Returns the report of the disk with the newest copy of the system group.
fn newest(reports: &[DiskReport]) -> Option<&DiskReport> {
    reports.iter().max_by_key(|report| report.replica(0).map(|replica| replica.end))
}

fn unreadable_volumes(reports: &[DiskReport], lost: &BTreeSet<u64>) -> Vec<PlacedVolume> {
    let is_unreadable = |volume: &&PlacedVolume| {
        let remaining = volume.holders.iter().filter(|node| !lost.contains(*node)).count();
        remaining < usize::from(volume.data_shards.max(1))
    };
    newest(reports).into_iter().flat_map(|report| &report.volumes).filter(is_unreadable).cloned().collect()
}

/// Returns the voters of each group, according to the `newest` report.
fn placed(reports: &[DiskReport]) -> BTreeMap<u32, BTreeSet<u64>> {
    let placed = newest(reports).into_iter().flat_map(|report| &report.placed);
    placed.map(|group| (group.group, group.voters.clone())).collect()
}

fn is_voter(node: u64, replica: &ReplicaReport) -> bool {
    replica.voters.iter().any(|voters| voters.contains(&node))
}

fn has_majority(replica: &ReplicaReport, reported: &BTreeSet<u64>) -> bool {
    let sets = replica.voters.iter().map(|voters| voters.iter().copied().map(NodeId).collect());
    VoterSets::new(sets).have_majority(|node| reported.contains(&node.0))
}

#[cfg(test)]
mod plan_test;
