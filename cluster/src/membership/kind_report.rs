//! Records the kind of this node's disk, and whether a fast disk has filled up (docs/internals/nodes.md).
//! Invariant: nothing is committed while the record is correct, before format level 3, or in a cluster of hard disks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use onggi_storage_engine::StorageEngine;

use crate::error::Result;
use crate::id::NodeId;
use crate::metadata::command::Change;
use crate::metadata::membership::NodeState;
use crate::metadata::membership::disk_kind::{DiskKind, DiskKindRecord};
use crate::metadata::system_change::SystemChange;
use crate::placement::NodeComponents;

const INTERVAL: Duration = Duration::from_secs(1);

/// Groups leave a fast disk while it still accepts their changes: when objects can use less than 1/N of it, and less
/// than this many bytes.
const MARGIN_DIVISOR: u64 = 20;
const MARGIN_BYTES_MAX: u64 = 2 << 30;

#[derive(Clone)]
pub(crate) struct KindReport {
    pub parts: NodeComponents,
    pub kind: DiskKind,
    pub engine: Arc<StorageEngine>,
}

impl KindReport {
    /// Runs until dropped.
    pub async fn run(self) {
        loop {
            if let Err(error) = self.update_record().await {
                tracing::debug!(%error, "cannot record the kind of this disk; trying again");
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn update_record(&self) -> Result<()> {
        let node = self.parts.node;
        let placement = self.parts.placement.current();
        let is_member = placement.nodes.get(&node).is_some_and(|record| record.state != NodeState::Removed);
        let health = self.engine.disk().health();
        let disk = health.status();
        let refused_bytes = health.take_refused_snapshot_bytes();
        if !is_member || disk.failure.is_some() || self.parts.metadata.level() < SystemChange::DISK_KIND_LEVEL {
            return Ok(());
        }
        if !should_record_kind(self.kind, node, &placement.disk_kinds) {
            return Ok(());
        }
        let unknown = DiskKindRecord { node, kind: DiskKind::Unknown, free_bytes_needed: None };
        let recorded = placement.disk_kinds.get(&node).copied().unwrap_or(unknown);
        let free_bytes_needed = if placement.roles.contains_key(&node) {
            let database_bytes = || self.engine.metadata_store().database_bytes();
            let free_bytes = if disk.accepts_objects { disk.available_bytes } else { 0 };
            free_bytes_needed(recorded.free_bytes_needed, free_bytes, disk.total_bytes, refused_bytes, database_bytes)
        } else {
            None
        };
        let current = DiskKindRecord { node, kind: self.kind, free_bytes_needed };
        if current != recorded {
            tracing::info!(
                node = node.0,
                kind = current.kind.name(),
                ?free_bytes_needed,
                "recording the kind of a disk"
            );
            // A refusal means that the node has left the cluster, which the next check shows.
            self.parts.metadata.commit(Change::System(SystemChange::ReportDiskKind(current))).await?;
        }
        Ok(())
    }
}

/// Returns whether the kind should be recorded. A hard disk is recorded only once there is an SSD, or to correct its
/// record.
fn should_record_kind(kind: DiskKind, node: NodeId, recorded: &BTreeMap<NodeId, DiskKindRecord>) -> bool {
    kind != DiskKind::Hdd || recorded.values().any(|record| record.node == node || record.kind == DiskKind::Ssd)
}

/// Returns how much free space a full fast disk needs before groups return, or `None` if it is not full. Groups that
/// leave free their own space, so they return only when twice as much is free, or they would flap. A disk that has
/// refused a snapshot of `refused_bytes` is full too, because the move of that group would never end.
fn free_bytes_needed(
    recorded: Option<u64>,
    free_bytes: u64,
    total_bytes: u64,
    refused_bytes: u64,
    database_bytes: impl FnOnce() -> u64,
) -> Option<u64> {
    let margin_bytes = (total_bytes / MARGIN_DIVISOR).min(MARGIN_BYTES_MAX);
    let is_full = free_bytes < recorded.unwrap_or(margin_bytes.max(refused_bytes));
    is_full.then(|| recorded.unwrap_or_else(|| refused_bytes.saturating_add(2 * (database_bytes() + margin_bytes))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_do_not_return_for_the_space_that_they_freed_by_leaving() {
        let needed = |recorded, free_bytes| free_bytes_needed(recorded, free_bytes, 1000, 0, || 300);
        assert_eq!([needed(None, 50), needed(None, 49)], [None, Some(700)]);
        assert_eq!([needed(Some(700), 349), needed(Some(700), 700)], [Some(700), None]);
    }

    #[test]
    fn a_group_that_does_not_fit_neither_waits_nor_tries_again() {
        assert_eq!(free_bytes_needed(None, 700, 1000, 800, || 300), Some(1500));
        assert_eq!(free_bytes_needed(Some(1500), 1000, 1000, 0, || 0), Some(1500));
    }

    #[test]
    fn hard_disks_are_recorded_only_beside_an_ssd() {
        let with = |node: u64, kind: DiskKind| {
            let record = DiskKindRecord { node: NodeId(node), kind, free_bytes_needed: None };
            should_record_kind(DiskKind::Hdd, NodeId(1), &BTreeMap::from([(record.node, record)]))
        };
        let found = [with(2, DiskKind::Metadata), with(2, DiskKind::Ssd), with(1, DiskKind::Metadata)];
        assert_eq!(found, [false, true, true]);
        assert!(should_record_kind(DiskKind::Ssd, NodeId(1), &BTreeMap::new()));
    }
}
