//! Recovery: lets a group continue with its remaining replicas if its majority is lost forever
//! (docs/internals/consensus.md). Disks report their replicas, a plan chooses the replicas that take over, and those
//! carry it out. All of this runs on stopped nodes.

mod divergence;
mod lost_logs;
mod plan;
mod report;
mod survivor;

pub use divergence::have_diverged;
pub(crate) use lost_logs::positions_handler;
pub use lost_logs::{ReplacementBlocker, lost_logs};
pub use plan::{Plan, PlanRefusal, Takeover, outdated_voters, plan, plan_for_local_groups, plan_without_loss};
pub use report::{DiskReport, PlacedGroup, PlacedVolume, ReplicaReport};
pub use survivor::{
    FenceInputs, FenceStep, Survival, SurvivorRefusal, after_recovery, check_two_machines, follows_takeover,
    next_fence_step, retired_disks, was_missed,
};

use onggi_storage_engine::StorageEngine;

use crate::error::Result;
use crate::id::{GroupId, NodeId};
use crate::raft::{StoredReplica, TakeOver};

pub use crate::raft::LogPosition;

/// Carries out the plan's takeovers for `node` on this disk. Returns for each group whether it happened in this call,
/// not earlier.
pub async fn apply(plan: &Plan, node: NodeId, engine: &StorageEngine) -> Result<Vec<(GroupId, bool)>> {
    let mut done = Vec::new();
    for takeover in plan.takeovers.iter().filter(|takeover| takeover.node == node.0) {
        let group = GroupId(takeover.group);
        let result = StoredReplica::take_over(engine, group, node, takeover.end, takeover.term).await?;
        done.push((group, result == TakeOver::Done));
    }
    Ok(done)
}
