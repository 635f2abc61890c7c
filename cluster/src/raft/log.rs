//! Implements the log storage of openraft for one group, on top of the log store. It encodes entries, votes and
//! positions (`format`), and reports memberships, votes and commits to the read gate. `LogStore` batches and syncs for
//! all groups together.
//!
//! Invariant: votes, entries, truncations and purges go through the single queue of the store, in the order in which
//! openraft issued them.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use futures::{Stream, TryStreamExt, stream};
use onggi_storage_engine::log_store::LogStore;
use onggi_types::error as engine;
use onggi_types::format::Record;
use openraft::async_runtime::WatchReceiver;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};

use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::raft::format::{self, LogIdRecord, VoteRecord};
use crate::raft::group::Group;
use crate::raft::linearizable::ReadGate;
use crate::raft::log_size::LogSize;
use crate::raft::options::{Entry, LogId, Payload, RaftOptions, TypeConfig, Vote};
use crate::raft::read_ahead::{ReadAhead, ReadAheadBudget, Reread};
use crate::raft::snapshot::read_flushed;

/// Entries are read in steps of this size, so that a long catch-up does not fill the memory.
const READ_STEP_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Maximum size of a message to a follower, which has at least one entry. Small enough not to delay the heartbeats that
/// follow it.
const APPEND_BYTES_MAX: usize = 1024 * 1024;

#[derive(Clone)]
pub struct Log {
    group: GroupId,
    store: LogStore,
    gate: Arc<ReadGate>,
    pub(super) size: Arc<LogSize>,
    pub(super) read_ahead: Arc<ReadAhead>,
}

impl Log {
    pub fn new(group: GroupId, store: LogStore, gate: Arc<ReadGate>, budget: Arc<ReadAheadBudget>) -> Self {
        Self { group, store, gate, size: Arc::default(), read_ahead: Arc::new(ReadAhead::new(budget)) }
    }

    /// Returns the first entries in the range, up to `bytes_max`, but at least one if there is any.
    async fn read_step(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let entries = self.store.read(self.group.0, from..to, bytes_max).await.map_err(io::Error::other)?;
        let mut decoded = Vec::with_capacity(entries.len());
        let first = entries.first().map_or(from, |(index, _)| *index);
        for (expected, (index, bytes)) in (first..).zip(&entries) {
            let entry = format::decode_entry(bytes).map_err(io::Error::other)?;
            if *index != expected || entry.log_id.index != expected {
                let context = format!(
                    "log of group {}: expected entry {expected}, but found {} at {index}",
                    self.group.0, entry.log_id
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, context));
            }
            decoded.push(entry);
        }
        Ok(decoded)
    }

    /// Reads a committed entry again. `step` keeps the entries after it for the next call.
    pub(super) async fn reread(&self, log_id: LogId, step: &mut Reread) -> io::Result<Entry> {
        while let Some(entry) = step.entries.pop_front() {
            if entry.log_id == log_id {
                return Ok(entry);
            }
        }
        // Groups that waited for a permit while they held one could block each other.
        step.permit = None;
        step.permit = self.read_ahead.acquire_permit().await;
        step.entries = self.read_step(log_id.index, u64::MAX, READ_STEP_BYTES_MAX).await?.into();
        step.entries.pop_front().filter(|entry| entry.log_id == log_id).ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("log of group {}: entry {log_id} is missing", self.group.0),
            )
        })
    }

    async fn log_id_at(&self, index: u64) -> io::Result<LogId> {
        let entries = self.store.read(self.group.0, index..index + 1, 1).await.map_err(io::Error::other)?;
        let Some((_, bytes)) = entries.first() else {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("log entry {index} is missing")));
        };
        format::decode_entry_log_id(bytes).map_err(io::Error::other)
    }
}

impl RaftLogReader<TypeConfig> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let (mut from, to) = bounds(&range);
        let mut entries = Vec::new();
        while from < to {
            let step = self.read_step(from, to, READ_STEP_BYTES_MAX).await?;
            let Some(last) = step.last() else { break };
            from = last.log_id.index + 1;
            entries.extend(step);
        }
        Ok(entries)
    }

    /// Returns the entries for `apply`, some of which may lack their commands (`read_ahead`).
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        let log = self.clone();
        let steps = stream::try_unfold((log, from), move |(log, from)| async move {
            if from >= to {
                return Ok::<_, io::Error>(None);
            }
            let mut step = log.read_step(from, to, READ_STEP_BYTES_MAX).await?;
            log.read_ahead.admit(&mut step);
            let Some(last) = step.last() else { return Ok(None) };
            let next = last.log_id.index + 1;
            let entries = stream::iter(step.into_iter().map(Ok::<_, io::Error>));
            Ok(Some((entries, (log, next))))
        });
        Box::pin(steps.try_flatten())
    }

    /// Returns only as many entries as fit into one message, which openraft allows here.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read_step(start, end, APPEND_BYTES_MAX).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let state = self.store.state(self.group.0).map_err(io::Error::other)?;
        let vote = state.vote.map(|bytes| VoteRecord::from_bytes(&bytes)).transpose().map_err(io::Error::other)?;
        Ok(vote.map(|record| record.0))
    }
}

impl RaftLogStorage<TypeConfig> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.store.state(self.group.0).map_err(io::Error::other)?;
        let last_purged_log_id = decode_log_id(state.purged)?;
        let last_log_id = match state.last {
            Some(last) => Some(self.log_id_at(last).await?),
            None => last_purged_log_id,
        };
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.gate.record_vote(vote.leader_id);
        self.store.save_vote(self.group.0, VoteRecord(*vote).to_bytes()).await.map_err(io::Error::other)
    }

    /// Saves the committed position without a sync. With an outdated value, more entries are applied again after the
    /// election, but none is lost.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        self.gate.record_commit(committed.index);
        self.store.save_committed(self.group.0, LogIdRecord(committed).to_bytes()).await.map_err(io::Error::other)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        decode_log_id(self.store.state(self.group.0).map_err(io::Error::other)?.committed)
    }

    /// Returns when the entries are queued and readable. `callback` is called after their sync.
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut encoded = Vec::new();
        for entry in entries {
            if let Payload::Membership(membership) = &entry.payload {
                self.gate.membership_appended(entry.log_id.index, membership);
            }
            let bytes = format::encode_entry(&entry);
            self.size.record_append(entry.log_id.index, bytes.len());
            encoded.push((entry.log_id.index, bytes));
        }
        let done = move |done: engine::Result<()>| callback.io_completed(done.map_err(io::Error::other));
        self.store.append(self.group.0, encoded, done).await;
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let last = last_log_id.map(|log_id| log_id.index);
        self.store.truncate_after(self.group.0, last).await.map_err(io::Error::other)
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        let marker = LogIdRecord(log_id).to_bytes();
        self.store.purge_through(self.group.0, log_id.index, marker).await.map_err(io::Error::other)
    }
}

/// Returns the last log id. If all entries were purged, this is the last purged one.
pub async fn end_of_log(store: &LogStore, group: GroupId) -> Result<Option<LogId>> {
    let state = store.state(group.0)?;
    let Some(last) = state.last else {
        let purged = state.purged.map(|bytes| LogIdRecord::from_bytes(&bytes)).transpose()?;
        return Ok(purged.map(|record| record.0));
    };
    match store.read(group.0, last..last + 1, 1).await?.first() {
        Some((_, entry)) => Ok(Some(format::decode_entry_log_id(entry)?)),
        None => Err(Error::new(ErrorKind::Corrupt, format!("log entry {last} is missing"))),
    }
}

fn decode_log_id(bytes: Option<bytes::Bytes>) -> io::Result<Option<LogId>> {
    let record = bytes.map(|bytes| LogIdRecord::from_bytes(&bytes)).transpose().map_err(io::Error::other)?;
    Ok(record.map(|record| record.0))
}

/// Converts a range to `from..to`.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

// Log purge: has openraft remove the log entries that are in the flushed state, unless a member still needs them. A
// member that lacks purged entries gets a snapshot, which takes minutes for a large group. Entries that are written in
// the meantime must still be in the log when the snapshot is installed. Otherwise, the member would need another
// snapshot, and so on for ever.

/// With less free space, entries are kept only for the sake of a snapshot. This is far more than the reserve below which
/// the disk refuses objects, because a member that is full takes no entries for a long time.
const FREE_BYTES_MIN: u64 = 4 << 30;

/// One more log entry is kept for every this many key-value pairs of a snapshot. A snapshot moves far more pairs in a
/// second than a group can commit entries.
const PAIRS_PER_ENTRY: u64 = 4;

/// Positions in the log. Each is the index after the last entry that it includes.
#[derive(Clone, Copy, Debug)]
struct LogEnds {
    purged: u64,
    /// What a purge would remove.
    purges_to: u64,
    last: u64,
    /// The key-value pairs of the largest snapshot that was sent.
    snapshot_pairs: u64,
}

impl LogEnds {
    /// Whether a purge would remove entries that a member needs, and the log is not too long yet. `matched` has the
    /// position of each member that is up.
    fn is_needed(&self, options: &RaftOptions, mut matched: impl Iterator<Item = u64>) -> bool {
        let entries_max = options.log_entries_max.saturating_add(self.snapshot_pairs / PAIRS_PER_ENTRY);
        self.last - self.purged < entries_max && matched.any(|matched| matched < self.purges_to)
    }
}

impl Group {
    /// Purges the log up to the flushed position, if that removes enough entries and no member needs them.
    pub async fn purge_flushed(&self) -> Result<()> {
        self.purge_large_entries().await?;
        let (applied, snapshot) = {
            let metrics = self.metrics.borrow_watched();
            (end(metrics.last_applied), end(metrics.snapshot))
        };
        let purge_threshold = snapshot + self.options.purge_entries_min;
        // The flushed position is never ahead of the applied one, so an idle group costs no disk read.
        if applied < purge_threshold {
            return Ok(());
        }
        let flushed = end(read_flushed(&self.store, &self.keys).await?.last_applied);
        if flushed < purge_threshold || self.is_log_needed(flushed.saturating_sub(self.options.log_entries_kept)) {
            return Ok(());
        }
        self.raft.trigger().snapshot().await.map_err(|fatal| self.internal("purge the log", fatal))
    }

    /// Purges flushed entries that `log_entries_kept` would keep, if they take too much space.
    async fn purge_large_entries(&self) -> Result<()> {
        let Some(through) = self.log_size.last_excess_entry() else { return Ok(()) };
        let (purged, snapshot, applied) = {
            let metrics = self.metrics.borrow_watched();
            (end(metrics.purged), end(metrics.snapshot), end(metrics.last_applied))
        };
        let is_kept = through >= purged && through + self.options.log_entries_kept >= applied;
        if !is_kept || self.is_log_needed(through + 1) {
            return Ok(());
        }
        let failed = |fatal| self.internal("purge the log", fatal);
        if snapshot > purged {
            self.raft.trigger().purge_log(through.min(snapshot - 1)).await.map_err(failed)?;
        }
        // openraft purges only what a snapshot covers, so the rest is left to the next call.
        if through >= snapshot && end(read_flushed(&self.store, &self.keys).await?.last_applied) > snapshot {
            self.raft.trigger().snapshot().await.map_err(failed)?;
        }
        Ok(())
    }

    /// Returns whether a member still needs entries that a purge would remove. Always false on followers, because only
    /// the leader sends entries.
    fn is_log_needed(&self, purges_to: u64) -> bool {
        let metrics = self.metrics.borrow_watched();
        let Some(members) = &metrics.replication else { return false };
        // A member that is silent for a second must not lose a transfer of minutes.
        let is_sending = self.network.sent.is_sending(self.id);
        let is_up = |node: u64| node != self.node.0 && (is_sending || self.network.peers.is_up(NodeId(node)));
        let matched = members.iter().filter(|(node, _)| is_up(**node)).map(|(_, matched)| end(*matched));
        let last = metrics.last_log_index.map_or(0, |last| last + 1);
        let ends =
            LogEnds { purged: end(metrics.purged), purges_to, last, snapshot_pairs: self.network.sent.pairs(self.id) };
        let disk = self.health.status();
        // A disk that is nearly full gives its groups away. Each of these snapshots would otherwise be too old on arrival.
        let is_for_snapshot = is_sending || self.network.sent.was_installed_recently(self.id);
        let has_space = disk.free_bytes >= FREE_BYTES_MIN || (is_for_snapshot && disk.accepts_objects);
        has_space && ends.is_needed(&self.options, matched)
    }
}

fn end(last: Option<LogId>) -> u64 {
    last.map_or(0, |last| last.index + 1)
}

#[cfg(test)]
mod tests {
    use crate::raft::log::LogEnds;
    use crate::raft::options::RaftOptions;

    #[test]
    fn the_purge_waits_a_limited_time_for_lagging_members() {
        let options = RaftOptions { log_entries_max: 1000, ..RaftOptions::default() };
        for (purged, purges_to, last, members, expected) in [
            (0, 490, 510, &[510, 505][..], false),
            (0, 490, 510, &[510, 490], false),
            (0, 490, 510, &[510, 489], true),
            // A snapshot is being sent.
            (400, 490, 510, &[510, 0], true),
            (400, 1380, 1399, &[0], true),
            (400, 1380, 1400, &[0], false),
            (0, 0, 7, &[0], false),
            // No other member is up, or the group has no other member.
            (0, 490, 510, &[], false),
        ] {
            let ends = LogEnds { purged, purges_to, last, snapshot_pairs: 0 };
            assert_eq!(ends.is_needed(&options, members.iter().copied()), expected, "{ends:?} {members:?}");
        }
        for (last, expected) in [(2399, true), (2400, false)] {
            let ends = LogEnds { purged: 400, purges_to: 2380, last, snapshot_pairs: 4000 };
            assert_eq!(ends.is_needed(&options, [0].into_iter()), expected, "a larger snapshot takes longer: {ends:?}");
        }
    }
}
