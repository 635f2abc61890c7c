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

use std::collections::BTreeSet;

use bytes::Bytes;
use onggi_storage_engine::StorageEngine;
use onggi_types::format::{Level, Record};

use crate::error::Result;
use crate::id::{GroupId, NodeId, RequestId};
use crate::metadata::apply::request_ring::DecisionsRecord;
use crate::metadata::bucket_range::recovery::RecoveryChange;
use crate::metadata::command::{Change, Command, GroupChange};
use crate::metadata::key::GroupSpace;
use crate::metadata::owner_change::OwnerChange;
use crate::raft::{StoredReplica, TakeOver};

pub use crate::raft::LogPosition;

/// Carries out the plan's takeovers for `node` on this disk. Returns for each group whether it happened in this call,
/// not earlier.
pub async fn apply(plan: &Plan, node: NodeId, engine: &StorageEngine) -> Result<Vec<(GroupId, bool)>> {
    take_over_groups(plan, node, engine, false).await
}

/// Like `apply`, for a plan that may discard committed entries. Each group records that in its next entry, so that the
/// cluster reconciles its key ranges (docs/internals/key-ranges.md).
pub async fn apply_with_loss(plan: &Plan, node: NodeId, engine: &StorageEngine) -> Result<Vec<(GroupId, bool)>> {
    take_over_groups(plan, node, engine, true).await
}

async fn take_over_groups(
    plan: &Plan,
    node: NodeId,
    engine: &StorageEngine,
    records_loss: bool,
) -> Result<Vec<(GroupId, bool)>> {
    let mut done = Vec::new();
    for takeover in plan.takeovers.iter().filter(|takeover| takeover.node == node.0) {
        let group = GroupId(takeover.group);
        let loss = if records_loss { loss_entry(plan, takeover, engine).await? } else { None };
        let others = BTreeSet::new();
        let result = StoredReplica::take_over_with(engine, group, node, takeover.end, takeover.term, &others, loss);
        done.push((group, result.await? == TakeOver::Done));
    }
    Ok(done)
}

/// Returns the encoded command that records the loss, or `None` at a format level without key ranges.
async fn loss_entry(plan: &Plan, takeover: &Takeover, engine: &StorageEngine) -> Result<Option<Bytes>> {
    // This disk may have been away since before the level was raised.
    let level = stored_level(engine, GroupId(takeover.group)).await?.max(Level(plan.level));
    Ok((level >= OwnerChange::KEY_RANGES_LEVEL).then(|| loss_command(takeover).encode_at(level)))
}

fn loss_command(takeover: &Takeover) -> Command {
    // No other request of the group has this id, because those begin with their time.
    let request = RequestId((u128::from(takeover.term) << 64 | u128::from(takeover.end.index + 1)).to_be_bytes());
    let change = GroupChange::Recovery(RecoveryChange::EntriesDiscarded);
    Command::new(request, 0, Change::Group { group: GroupId(takeover.group), change })
}

/// Returns the cluster's format level, as far as the group and this disk's copy of the system group know it.
async fn stored_level(engine: &StorageEngine, group: GroupId) -> Result<Level> {
    let decisions = engine.metadata_store().get(&GroupSpace(group).decisions()).await?;
    let decisions = decisions.map(|bytes| DecisionsRecord::from_bytes(&bytes)).transpose()?.unwrap_or_default();
    let mut level = decisions.level.max(report::recorded_level(engine).await?);
    // After a crash, the records are those of the last flush, and only the logs have what came later.
    for group in [group, GroupId::SYSTEM] {
        if level < Level::NEWEST {
            level = level.max(StoredReplica::level_of_log(engine, group).await?);
        }
    }
    Ok(level)
}
