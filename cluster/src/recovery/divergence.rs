//! Finds disks that have each continued without the other, so that a group has two histories (split brain).
//!
//! Invariant: only committed entries that contradict each other count, so a disk that is merely behind is never
//! reported.

use onggi_storage_engine::StorageEngine;

use super::report::{DiskReport, ReplicaReport};
use crate::error::Result;
use crate::id::GroupId;
use crate::raft::StoredReplica;

/// Returns whether any group has diverged between two disks. Takes the report and the engine of each, whose nodes must
/// be stopped.
pub async fn have_diverged(
    first: (&DiskReport, &StorageEngine),
    second: (&DiskReport, &StorageEngine),
) -> Result<bool> {
    let has_voter = |replica: &ReplicaReport, node: u64| replica.voters.iter().any(|voters| voters.contains(&node));
    for first_replica in &first.0.replicas {
        let Some(second_replica) = second.0.replica(first_replica.group) else { continue };
        // This spares the usual start from reading any log.
        if has_voter(first_replica, second.0.node) || has_voter(second_replica, first.0.node) {
            continue;
        }
        let group = GroupId(first_replica.group);
        if contradicts(first.1, second.1, group).await? || contradicts(second.1, first.1, group).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether `longer` has committed at least as many entries as `shorter`, but not the last entry that `shorter`
/// has committed.
async fn contradicts(longer: &StorageEngine, shorter: &StorageEngine, group: GroupId) -> Result<bool> {
    let Some(end) = StoredReplica::committed(longer, group).await? else { return Ok(false) };
    let Some(last) = StoredReplica::committed(shorter, group).await? else { return Ok(false) };
    if last.index >= end.index {
        return Ok(last.index == end.index && last != end);
    }
    // Terms never decrease along a log.
    if last > end {
        return Ok(true);
    }
    // After a crash during the install of a snapshot, the log is older than the state, and may have discarded entries.
    let is_log_current = StoredReplica::entry_at(longer, group, end.index).await? == Some(end);
    Ok(is_log_current && StoredReplica::entry_at(longer, group, last.index).await?.is_some_and(|entry| entry != last))
}
