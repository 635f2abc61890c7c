//! Records the kind of this node's disk, and whether it lacks space for groups (docs/internals/nodes.md).
//! Invariant: nothing is committed while the record is correct, before format level 3, or in a cluster of hard disks that
//! have always had space.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use onggi_storage_engine::StorageEngine;
use tokio::time::Instant;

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

/// For how long an ordinary disk is avoided, even if it has space again. That space may only be what a move freed when it
/// was called off.
const SHORTAGE_LIFETIME: Duration = Duration::from_hours(1);

/// The time that a group gets after its snapshot, to catch up and make this disk a voter.
const CATCH_UP_TIME: Duration = Duration::from_mins(5);

/// What an ordinary disk remembers between two checks.
#[derive(Default)]
struct SpaceHistory {
    shortage: Option<Shortage>,
    /// When a snapshot was last seen to arrive.
    received_at: Option<Instant>,
}

impl SpaceHistory {
    /// Returns `refused_bytes`, or 0 while another group is arriving. A report would call off that move too, and groups
    /// that fit one at a time would never arrive.
    fn bytes_to_report(&mut self, refused_bytes: u64, is_receiving: bool, now: Instant) -> u64 {
        if is_receiving {
            self.received_at = Some(now);
        }
        if self.received_at.is_some_and(|at| now < at + CATCH_UP_TIME) { 0 } else { refused_bytes }
    }
}

/// The last time that an ordinary disk had no space for a group.
#[derive(Clone, Copy)]
struct Shortage {
    needed_bytes: u64,
    at: Instant,
}

#[derive(Clone)]
pub(crate) struct KindReport {
    pub parts: NodeComponents,
    pub kind: DiskKind,
    pub engine: Arc<StorageEngine>,
}

impl KindReport {
    /// Runs until dropped.
    pub async fn run(self) {
        let mut history = SpaceHistory::default();
        loop {
            if let Err(error) = self.update_record(&mut history).await {
                tracing::debug!(%error, "cannot record the kind of this disk; trying again");
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn update_record(&self, history: &mut SpaceHistory) -> Result<()> {
        let node = self.parts.node;
        let placement = self.parts.placement.current();
        let is_member = placement.nodes.get(&node).is_some_and(|record| record.state != NodeState::Removed);
        let health = self.engine.disk().health();
        let disk = health.status();
        let refused_bytes = health.take_refused_snapshot_bytes();
        if !is_member || disk.failure.is_some() || self.parts.metadata.level() < SystemChange::DISK_KIND_LEVEL {
            return Ok(());
        }
        let unknown = DiskKindRecord { node, kind: DiskKind::Unknown, free_bytes_needed: None };
        let recorded = placement.disk_kinds.get(&node).copied().unwrap_or(unknown);
        let free_bytes_needed = if placement.roles.contains_key(&node) {
            let database_bytes = || self.engine.metadata_store().database_bytes();
            let free_bytes = if disk.accepts_objects { disk.available_bytes } else { 0 };
            free_bytes_needed(recorded.free_bytes_needed, free_bytes, disk.total_bytes, refused_bytes, database_bytes)
        } else if placement.nodes.len() > 1 {
            let now = Instant::now();
            let needed_bytes = if disk.accepts_objects {
                history.bytes_to_report(refused_bytes, self.parts.groups.is_receiving_snapshot(), now)
            } else {
                // A full disk would also refuse a group that arrives as a log, without a snapshot.
                refused_bytes.max(margin_bytes(disk.total_bytes))
            };
            history.shortage = current_shortage(history.shortage, needed_bytes, now);
            history.shortage.map(|shortage| shortage.needed_bytes)
        } else {
            None
        };
        if free_bytes_needed.is_none() && !should_record_kind(self.kind, node, &placement.disk_kinds) {
            return Ok(());
        }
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

fn margin_bytes(total_bytes: u64) -> u64 {
    (total_bytes / MARGIN_DIVISOR).min(MARGIN_BYTES_MAX)
}

/// Returns the shortage that applies now. `needed_bytes` is 0 unless the disk has just lacked space. The size changes only
/// if it has doubled, because each change of the record makes the cluster plan again.
fn current_shortage(last: Option<Shortage>, needed_bytes: u64, now: Instant) -> Option<Shortage> {
    let last = last.filter(|last| now < last.at + SHORTAGE_LIFETIME);
    if needed_bytes == 0 {
        return last;
    }
    let kept_bytes = last.map(|last| last.needed_bytes).filter(|bytes| *bytes > needed_bytes / 2);
    Some(Shortage { needed_bytes: kept_bytes.unwrap_or(needed_bytes), at: now })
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
    let margin_bytes = margin_bytes(total_bytes);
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
    fn a_shortage_ends_an_hour_after_the_last_refusal_and_rarely_changes_its_size() {
        let start = Instant::now();
        let last_of = |refusals: &[(u64, u64)]| {
            let next = |last, (minutes, bytes): &(u64, u64)| {
                current_shortage(last, *bytes, start + Duration::from_mins(*minutes))
            };
            refusals.iter().fold(None, next).map(|shortage| shortage.needed_bytes)
        };
        assert_eq!([last_of(&[(0, 800), (59, 0)]), last_of(&[(0, 800), (60, 0)])], [Some(800), None]);
        assert_eq!(last_of(&[(0, 800), (30, 1500), (40, 10), (99, 0)]), Some(800));
        assert_eq!([last_of(&[(0, 800), (1, 1600)]), last_of(&[(0, 800), (60, 10)])], [Some(1600), Some(10)]);
    }

    #[test]
    fn a_refusal_is_reported_only_once_another_group_has_had_time_to_arrive() {
        let mut history = SpaceHistory::default();
        let start = Instant::now();
        let checks = [(0, false), (1, true), (30, true), (34, false), (35, false)];
        let reported = checks.map(|(minutes, is_receiving)| {
            history.bytes_to_report(800, is_receiving, start + Duration::from_mins(minutes))
        });
        assert_eq!(reported, [800, 0, 0, 0, 800]);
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
