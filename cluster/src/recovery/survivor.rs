//! Decides whether one machine of a mirror may continue alone, and when the other machine may return
//! (docs/internals/two-machines.md). The decisions do no I/O. `peer::HostFence` enforces them.
//!
//! Invariants: a fence is lifted only after the fenced machine has acknowledged it. A machine acknowledges no fence
//! while it has a history of its own, and continues alone only with logs that include the takeover it has acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use onggi_storage_engine::StorageEngine;
use thiserror::Error;

use super::plan::{Plan, PlanRefusal, plan_among_voters, plan_without_loss};
use super::report::{DiskReport, ReplicaReport};
use crate::client::placement::Placement;
use crate::error::Result;
use crate::id::{GroupId, HostId, NodeId};
use crate::metadata::membership::NodeState;
use crate::metadata::membership::disk_kind::DiskKind;
use crate::peer::{Fence, FenceState, LogEnd};
use crate::raft::{GroupStatus, StoredReplica};

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SurvivorRefusal {
    #[error(
        "the cluster has {0} machines with data disks, and this command is for two. If a majority is lost for ever, \
         use `onggi recover plan`"
    )]
    NotTwoMachines(usize),
    #[error("the two machines have never been mirrored. If the other one is lost for ever, use `onggi recover plan`")]
    NotMirrored,
    #[error(
        "this machine has less than half of the votes of group {0}, so it may lack acknowledged writes. Either it has \
         not caught up or was never mirrored, or one of its disks is missing, or the tiebreaker is away too. Bring a \
         missing disk or machine back. If they are lost for ever, use `onggi recover plan`"
    )]
    TooFewVoters(u32),
    #[error(
        "the other machine has continued alone before, and this machine has not caught up with group {0}. Bring the \
         other machine back. If it is lost for ever, use `onggi recover plan`"
    )]
    CatchingUp(u32),
    #[error(transparent)]
    Reports(#[from] PlanRefusal),
}

/// The takeovers with which a machine continues alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survival {
    /// Has no takeover if no group needs a fenced disk for its majority.
    pub plan: Plan,
    fenced: Vec<u64>,
    disks: Vec<u64>,
    ends: Vec<LogEnd>,
}

/// Returns the disks of the machines that are being drained and have no vote left. Such a machine decides nothing, so
/// it may answer. It is not fenced either, because a fence would wait for it even if it is dead.
pub fn retired_disks(placement: &Placement) -> BTreeSet<NodeId> {
    let voters: BTreeSet<NodeId> = placement.groups.values().flat_map(|record| record.nodes()).collect();
    let members = || placement.nodes.values().filter(|record| record.state != NodeState::Removed);
    let in_use = members().filter(|record| record.state == NodeState::Active || voters.contains(&record.node));
    let hosts_in_use: BTreeSet<HostId> = in_use.map(|record| record.host).collect();
    members().filter(|record| !hosts_in_use.contains(&record.host)).map(|record| record.node).collect()
}

/// Checks that the cluster has two machines with data disks, with or without a tiebreaker and retired machines.
pub fn check_two_machines(placement: &Placement) -> Result<(), SurvivorRefusal> {
    // The kind is used instead of the role, which a disk loses while it is drained.
    let has_data = |node: NodeId| placement.disk_kinds.get(&node).is_none_or(|disk| disk.kind != DiskKind::Metadata);
    let members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
    let data_disks = members.filter(|record| has_data(record.node));
    let hosts: BTreeSet<HostId> = data_disks.clone().map(|record| record.host).collect();
    let retired = retired_disks(placement);
    let hosts_in_use: BTreeSet<HostId> =
        data_disks.filter(|record| !retired.contains(&record.node)).map(|record| record.host).collect();
    if hosts.len() != 2 && hosts_in_use.len() != 2 {
        return Err(SurvivorRefusal::NotTwoMachines(hosts.len()));
    }
    // Below format level 4, the other machine may run a release that cannot acknowledge a fence.
    if placement.domain_tolerance.is_none() { Err(SurvivorRefusal::NotMirrored) } else { Ok(()) }
}

impl Survival {
    /// Plans how the disks in `reports` continue without the `fenced` disks. Refuses if they may lack a committed
    /// entry.
    pub fn new(reports: &[DiskReport], fenced: &BTreeSet<u64>, state: &FenceState) -> Result<Self, SurvivorRefusal> {
        let disks: Vec<u64> = reports.iter().map(|report| report.node).collect();
        let voters = reports.iter().flat_map(|report| &report.replicas).flat_map(|replica| &replica.voters);
        let placed = reports.iter().flat_map(|report| &report.placed).map(|group| &group.voters);
        let named = voters.chain(placed).flatten().chain(fenced).copied();
        let absent: BTreeSet<u64> = named.filter(|node| !disks.contains(node)).collect();
        let needed = plan_among_voters(reports, &absent)?;
        let mut safe = plan_without_loss(reports, &absent)?;

        for end in state.acknowledged.iter().flat_map(|fence| &fence.ends) {
            if longest(reports, end.group).is_none_or(|replica| replica.end.term < end.term) {
                return Err(SurvivorRefusal::CatchingUp(end.group));
            }
        }
        if let Some(group) = needed.without_replica.first() {
            return Err(SurvivorRefusal::TooFewVoters(group.group));
        }
        let mut ends = BTreeMap::new();
        for group in needed.takeovers.iter().map(|takeover| takeover.group).chain(needed.untouched.iter().copied()) {
            let is_planned = safe.untouched.contains(&group) || safe.takeovers.iter().any(|safe| safe.group == group);
            let complete = complete_replicas(reports, group);
            // Both sets of a joint membership count, because the other machine may have gone on with either of them.
            let has_half = |voters: &BTreeSet<u64>| 2 * voters.intersection(&complete).count() >= voters.len();
            match longest(reports, group) {
                Some(replica) if is_planned && replica.voters.iter().all(has_half) => {
                    ends.insert(group, LogEnd { group, term: replica.end.term, index: replica.end.index });
                }
                _ => return Err(SurvivorRefusal::TooFewVoters(group)),
            }
        }
        // A group that only lacks disks of this machine is left to the takeover among those disks.
        safe.takeovers.retain(|takeover| !takeover.lost.is_disjoint(fenced));
        for takeover in &mut safe.takeovers {
            let group = takeover.group;
            takeover.others = &takeover.others & &complete_replicas(reports, group);
            ends.insert(group, LogEnd { group, term: takeover.term, index: takeover.end.index + 1 });
        }
        Ok(Self { plan: safe, fenced: fenced.iter().copied().collect(), disks, ends: ends.into_values().collect() })
    }

    /// Returns the state that must be on every reported disk before `apply`. `id` is a random number.
    pub fn raise_fence(&self, state: &FenceState, id: u64) -> FenceState {
        let fence = Fence {
            id,
            fenced: self.fenced.clone(),
            survivors: self.disks.clone(),
            outdated: self.disks.clone(),
            ends: self.ends.clone(),
        };
        FenceState { sequence: state.sequence + 1, own: Some(fence), acknowledged: state.acknowledged.clone() }
    }

    /// Carries out the takeovers of `node` on its disk, whose groups must be closed.
    ///
    /// The machine's other voters keep their votes. A replica that left the group instead could be opened again with
    /// an empty log, and would then vote for a replica of the returning machine.
    pub async fn apply(&self, node: NodeId, engine: &StorageEngine) -> Result<()> {
        for takeover in &self.plan.takeovers {
            if takeover.node == node.0 {
                let group = GroupId(takeover.group);
                StoredReplica::take_over_with(engine, group, node, takeover.end, takeover.term, &takeover.others, None)
                    .await?;
            }
        }
        Ok(())
    }
}

fn longest(reports: &[DiskReport], group: u32) -> Option<&ReplicaReport> {
    reports.iter().filter_map(|report| report.replica(group)).max_by_key(|replica| replica.end)
}

/// Returns the disks whose replica of `group` has every entry that it has confirmed.
fn complete_replicas(reports: &[DiskReport], group: u32) -> BTreeSet<u64> {
    let is_complete = |report: &&DiskReport| report.replica(group).is_some_and(|replica| !replica.is_behind);
    reports.iter().filter(is_complete).map(|report| report.node).collect()
}

/// Returns whether none of these replicas, which are all that a disk has, could help the fenced disks to a majority of
/// the voters from before the takeover.
pub fn follows_takeover(fence: &Fence, groups: &[GroupStatus]) -> bool {
    groups.iter().all(|status| {
        let end = fence.ends.iter().find(|end| end.group == status.group.0);
        end.is_none_or(|end| status.applied_index >= Some(end.index))
            || !status.voters.iter().any(|voter| fence.fenced.contains(&voter.0))
    })
}

/// Returns whether a group that has no majority without the `unreachable` voters was unknown at the takeover, and still
/// has fenced voters.
pub fn was_missed(fence: &Fence, group: GroupId, unreachable: &[NodeId]) -> bool {
    fence.ends.iter().all(|end| end.group != group.0) && unreachable.iter().any(|node| fence.fenced.contains(&node.0))
}

/// What a machine knows when it decides about its fence.
#[derive(Clone, Debug, Default)]
pub struct FenceInputs {
    /// The result of `HostFence::exchange`.
    pub others: BTreeMap<NodeId, FenceState>,
    /// The disks of this machine for which `follows_takeover` holds.
    pub following: BTreeSet<NodeId>,
    /// The machine of each disk of the cluster that was not removed. `None` while the placement may be out of date.
    pub members: Option<BTreeMap<NodeId, HostId>>,
}

/// The next step of a machine. A new state must be on the disks before the machine adopts it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FenceStep {
    Nothing,
    /// The other machine has continued alone, and this machine will catch up with it.
    Acknowledge(FenceState),
    /// More of this machine's disks follow the takeover.
    Advance(FenceState),
    /// The fenced disks may return, or have been removed.
    Lift(FenceState),
    /// Both machines have continued alone. Both fences stay.
    TwoHistories,
}

pub fn next_fence_step(state: &FenceState, inputs: &FenceInputs) -> FenceStep {
    let sequence = state.sequence + 1;
    for other in inputs.others.values() {
        let Some(fence) = other.own.as_ref().filter(|fence| !has_acknowledged(state, fence)) else { continue };
        // A machine that has acknowledged this machine's fence has continued only after it had caught up.
        if state.own.as_ref().is_some_and(|own| !has_acknowledged(other, own)) {
            return FenceStep::TwoHistories;
        }
        return FenceStep::Acknowledge(FenceState { sequence, own: None, acknowledged: Some(fence.clone()) });
    }
    let (Some(own), Some(members)) = (&state.own, &inputs.members) else { return FenceStep::Nothing };
    let with_own = |own: Option<Fence>| FenceState { sequence, own, acknowledged: state.acknowledged.clone() };
    let fenced_hosts: BTreeSet<HostId> =
        own.fenced.iter().filter_map(|node| members.get(&NodeId(*node))).copied().collect();
    let agreeing = inputs.others.iter().filter(|(_, other)| has_acknowledged(other, own));
    let agreeing_hosts: BTreeSet<HostId> = agreeing.filter_map(|(node, _)| members.get(node)).copied().collect();
    if fenced_hosts.is_empty() || (own.outdated.is_empty() && fenced_hosts.is_subset(&agreeing_hosts)) {
        return FenceStep::Lift(with_own(None));
    }
    let mut outdated = own.outdated.clone();
    outdated.retain(|node| members.contains_key(&NodeId(*node)) && !inputs.following.contains(&NodeId(*node)));
    if outdated == own.outdated {
        return FenceStep::Nothing;
    }
    FenceStep::Advance(with_own(Some(Fence { outdated, ..own.clone() })))
}

/// Returns the state without the acknowledged takeovers that a recovery by `plan` discards. They would keep the recovered
/// groups from calling the other machine's disks, and this machine from ever continuing alone. The fence keeps its id, so
/// that it is not acknowledged again, and still holds back stale replicas of all other groups.
pub fn after_recovery(state: &FenceState, plan: &Plan) -> FenceState {
    let is_discarded =
        |end: &LogEnd| plan.takeovers.iter().any(|takeover| takeover.group == end.group && takeover.term < end.term);
    let mut state = state.clone();
    if let Some(fence) = &mut state.acknowledged {
        fence.ends.retain(|end| !is_discarded(end));
    }
    state
}

fn has_acknowledged(state: &FenceState, fence: &Fence) -> bool {
    state.acknowledged.as_ref().is_some_and(|acknowledged| acknowledged.id == fence.id)
}

#[cfg(test)]
mod survivor_test;
