//! What a split means for the replicas of a group and their logs: the range of the applied state, and the log that
//! begins after a split. `metadata::apply` does the split itself, and `placement::mover` orders its steps.

use std::collections::BTreeSet;
use std::time::Duration;

use onggi_storage_engine::log_store::LogStore;
use onggi_storage_engine::metadata_store::{MetadataSnapshot, MetadataStore};
use onggi_types::format::Record;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::format::AppliedRecord;
use super::group::Group;
use super::group_keys::GroupKeys;
use super::group_set::GroupSet;
use super::snapshot_file::SnapshotFiles;
use super::snapshot_install;
use crate::blocking;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::metadata::key::GroupSpace;
use crate::metadata::membership::RangeRecord;
use crate::raft::options::{Entry, LogId};

/// How often `purge_through` checks the log.
const POLL: Duration = Duration::from_millis(10);
/// How often the first candidate of a new group repeats the election, and for how long. The other replicas open the
/// group within that time after the first one.
const FIRST_ELECTION_POLL: Duration = Duration::from_millis(20);
const FIRST_ELECTION_TIME_MAX: Duration = Duration::from_secs(2);

impl Group {
    /// Returns the range of owners in the applied state; `None` if the group was never split.
    pub fn owners(&self) -> Option<RangeRecord> {
        self.gate.owners()
    }

    pub(super) fn admit_entries(&self, prev_log_id: Option<&LogId>, entries: &[Entry]) -> Result<()> {
        // Skip the check if possible: this is called for every append, and hardly any group has a floor.
        if self.floor.is_set() { self.floor.admit_entries(self.applied_index(), prev_log_id, entries) } else { Ok(()) }
    }

    pub(super) fn admit_snapshot(&self, snapshot: Option<&LogId>) -> Result<()> {
        self.floor.admit_snapshot(self.applied_index(), snapshot)
    }

    pub fn applied_index(&self) -> Option<u64> {
        self.metrics.borrow_watched().last_applied.map(|log_id| log_id.index)
    }

    /// Flushes the state of all groups on this node, because they share the store.
    pub async fn flush(&self) -> Result<()> {
        Ok(self.store.flush().await?)
    }

    /// Like `purge_through`, but does nothing while a snapshot is being sent, which would be too old on arrival. Members
    /// without state get a snapshot anyway then, because the log lacks its beginning.
    pub async fn purge_for_new_members(&self, floor: u64, limit: Duration) -> Result<()> {
        if self.network.sent.is_sending(self.id) { Ok(()) } else { self.purge_through(floor, limit).await }
    }

    /// Purges the log at least through `floor`, so that a member without state gets a snapshot. Fails with
    /// `Unavailable` after `limit`; the caller may try again.
    pub async fn purge_through(&self, floor: u64, limit: Duration) -> Result<()> {
        let deadline = Instant::now() + limit;
        let reaches_floor = |index: Option<u64>| index.is_some_and(|index| index >= floor);
        let mut has_requested = false;
        while floor > 0 && !reaches_floor(self.status().purged_index) {
            let snapshot = self.metrics.borrow_watched().snapshot.map(|log_id| log_id.index);
            if reaches_floor(snapshot) {
                // openraft postpones a purge while its entries are in flight, and ignores the same request again. It
                // resumes the purge when a call to a member ends, or when it is asked for more. A former leader makes
                // no calls, so it asks for everything, which openraft limits to the snapshot.
                let through = if has_requested && !self.replicates() { u64::MAX } else { floor };
                has_requested = true;
                let purged = self.raft.trigger().purge_log(through).await;
                purged.map_err(|fatal| self.internal("purge the log", fatal))?;
            } else {
                self.store.flush().await?;
                let triggered = self.raft.trigger().snapshot().await;
                triggered.map_err(|fatal| self.internal("purge the log", fatal))?;
            }
            if Instant::now() >= deadline {
                let context = self.context(&format!("the log still has entries up to {floor}: purge"));
                return Err(Error::new(ErrorKind::Unavailable, context));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Whether this node leads the group, and has another member to send entries to.
    fn replicates(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        metrics.replication.as_ref().is_some_and(|members| members.keys().any(|member| *member != self.node.0))
    }

    /// Whether the group has only the state that was written by the split, and has never had a leader.
    pub fn is_new(&self) -> bool {
        self.status().term == 0
    }

    /// Starts the first election of a new group at once, and repeats it until somebody leads. There is no earlier
    /// leader to wait for.
    pub async fn run_first_election(&self) {
        let deadline = Instant::now() + FIRST_ELECTION_TIME_MAX;
        while self.leader_hint().is_none() && Instant::now() < deadline {
            // Fails only when the group stops.
            if self.raft.trigger().elect(true).await.is_err() {
                return;
            }
            tokio::time::sleep(FIRST_ELECTION_POLL).await;
        }
    }
}

impl GroupSet {
    /// Returns the voters of a group according to its state on this disk; `None` if there is no state.
    pub async fn voters_on_disk(&self, group: GroupId) -> Result<Option<BTreeSet<NodeId>>> {
        let applied = self.applied_on_disk(group).await?;
        Ok(applied.map(|applied| applied.membership.membership().voter_ids().map(NodeId).collect()))
    }

    /// Returns the index of the last entry in a group's state on this disk; `None` if there is no state.
    pub async fn applied_index_on_disk(&self, group: GroupId) -> Result<Option<u64>> {
        Ok(self.applied_on_disk(group).await?.and_then(|applied| applied.last_applied).map(|log_id| log_id.index))
    }

    async fn applied_on_disk(&self, group: GroupId) -> Result<Option<AppliedRecord>> {
        let applied = self.metadata_store().get(&GroupSpace(group).applied()).await?;
        Ok(applied.map(|bytes| AppliedRecord::from_bytes(&bytes)).transpose()?)
    }

    /// Returns whether a group may be opened here. It may if this disk has its state, log or snapshot, or if none of
    /// `others` can write to the range of its owners.
    pub async fn can_open_without_overlap(
        &self,
        keys: &GroupKeys,
        others: impl IntoIterator<Item = GroupKeys>,
    ) -> Result<bool> {
        let store = self.metadata_store().clone();
        let log_store = self.log_store().clone();
        let with_open_state = |others: GroupKeys| match self.find(others.group()) {
            Some(open) => (open.keys.as_ref().clone(), true),
            None => (others, false),
        };
        let others: Vec<(GroupKeys, bool)> =
            others.into_iter().filter(|others| others.group() != keys.group()).map(with_open_state).collect();
        let keys = keys.clone();
        let files = self.snapshot_files().clone();
        let check = move || {
            let disk = Disk { view: store.snapshot(), log_store, files };
            if disk.has_state(&keys)? || disk.can_restore(&keys)? {
                return Ok(true);
            }
            let Some(wanted) = keys.mapped_range() else { return Ok(false) };
            for (others, is_open) in others {
                if disk.writable_range(&others, is_open)?.is_some_and(|range| range.overlaps(&wanted)) {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        blocking::run("check for overlapping groups", check).await
    }
}

struct Disk {
    view: MetadataSnapshot,
    log_store: LogStore,
    files: SnapshotFiles,
}

impl Disk {
    fn has_state(&self, keys: &GroupKeys) -> Result<bool> {
        Ok(self.view.get(&keys.applied())?.is_some())
    }

    /// Returns whether opening the group would create a state, from its log or by completing an install.
    fn can_restore(&self, keys: &GroupKeys) -> Result<bool> {
        let log = self.log_store.state(keys.group().0)?;
        Ok(log.last.is_some() || log.purged.is_some() || snapshot_install::has_intent(&self.files, keys.group())?)
    }

    /// Returns the range that a group may write to: that of its state or, without a state, the one that it can get from
    /// its disk or leader.
    fn writable_range(&self, keys: &GroupKeys, is_open: bool) -> Result<Option<RangeRecord>> {
        if self.has_state(keys)? {
            return Ok(keys.owner_range(&self.view)?);
        }
        Ok(if self.can_restore(keys)? {
            keys.initial_range()
        } else if is_open {
            keys.mapped_range()
        } else {
            None
        })
    }
}

/// Flushes the state of a group whose log is empty. Otherwise, the log could continue from a state that is lost in a
/// crash.
pub async fn flush_first_state(store: &MetadataStore, log_store: &LogStore, keys: &GroupKeys) -> Result<()> {
    let log = log_store.state(keys.group().0)?;
    let is_new = log.last.is_none() && log.purged.is_none();
    if is_new && store.get(&keys.applied()).await?.is_some() && store.get_persisted(&keys.applied()).await?.is_none() {
        store.flush().await?;
    }
    Ok(())
}
