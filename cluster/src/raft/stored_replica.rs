//! Reads the end of the log and the voters of a replica on a stopped node, without opening the group, and can make the
//! replica the only voter by appending a log entry (docs/internals/consensus.md). `recovery::plan` chooses that
//! replica.
//!
//! Invariant: a replica takes over only if its log still ends where it did when the plan was made.

use std::collections::BTreeSet;

use bytes::Bytes;
use onggi_storage_engine::StorageEngine;
use onggi_storage_engine::log_store::{LogStore, LostLog};
use onggi_types::format::{Level, Record};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::format::{self, AppliedRecord, LogIdRecord, VoteRecord};
use super::log::end_of_log;
use super::promise::VoteRestriction;
use super::snapshot_file::SnapshotFiles;
use super::snapshot_install;
use crate::blocking;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::metadata::command::Command;
use crate::metadata::key::GroupSpace;
use crate::raft::options::{EncodedCommand, Entry, LeaderId, LogId, Membership, Payload, Vote};

const READ_STEP_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Position of a log entry. Ordered as Raft compares the ends of logs: term first (Ongaro, "Consensus: Bridging Theory
/// and Practice", 3.6.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPosition {
    pub term: u64,
    pub leader: u64,
    pub index: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredReplica {
    pub group: GroupId,
    /// The voters in the newest membership of the log, committed or not: one set, or two while one replaces the other.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// The highest term in its vote and its log.
    pub term: u64,
    pub end: LogPosition,
}

/// The result of `StoredReplica::take_over`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeOver {
    Done,
    AlreadyDone,
}

impl StoredReplica {
    /// Returns `None` if the disk has nothing of the group, or nothing but a vote.
    pub async fn read(engine: &StorageEngine, group: GroupId) -> Result<Option<Self>> {
        let applied = applied(engine, group).await?;
        let log = engine.log_store();
        let log_end = end_of_log(log, group).await?;
        let Some(end) = log_end.max(applied.last_applied) else { return Ok(None) };
        let vote = log.state(group.0)?.vote.map(|bytes| VoteRecord::from_bytes(&bytes)).transpose()?;
        // After a crash during an install, the log is older than the state.
        let membership = if log_end == Some(end) { newest_membership(log, group).await? } else { None };
        let membership = membership.unwrap_or_else(|| applied.membership.membership().clone());
        let sets = membership.get_joint_config().iter();
        Ok(Some(Self {
            group,
            voters: sets.map(|voters| voters.iter().copied().map(NodeId).collect()).collect(),
            term: vote.map_or(0, |vote| vote.0.leader_id.term).max(end.leader_id.term),
            end: position(&end),
        }))
    }

    /// Returns an empty replica for a group of which `read` finds nothing, unless the disk may once have confirmed an
    /// entry of it.
    pub fn awaited(engine: &StorageEngine, group: GroupId) -> Result<Option<Self>> {
        let state = engine.log_store().state(group.0)?;
        if VoteRestriction::from_log_state(&state)?.forbids(None) {
            return Ok(None);
        }
        let vote = state.vote.map(|bytes| VoteRecord::from_bytes(&bytes)).transpose()?;
        let term = vote.map_or(0, |vote| vote.0.leader_id.term);
        Ok(Some(Self { group, voters: Vec::new(), term, end: LogPosition { term: 0, leader: 0, index: 0 } }))
    }

    /// Whether the log lacks entries that the replica may have confirmed before it lost its log.
    pub fn is_behind_promise(&self, engine: &StorageEngine) -> Result<bool> {
        Ok(VoteRestriction::from_log_state(&engine.log_store().state(self.group.0)?)?.forbids(Some(&log_id(self.end))))
    }

    /// Returns the last entry that the replica knows to be committed.
    pub async fn committed(engine: &StorageEngine, group: GroupId) -> Result<Option<LogPosition>> {
        let applied = applied(engine, group).await?;
        let saved = engine.log_store().state(group.0)?.committed;
        let saved = saved.map(|bytes| LogIdRecord::from_bytes(&bytes)).transpose()?.map(|record| record.0);
        Ok(applied.last_applied.max(saved).as_ref().map(position))
    }

    /// Returns the position of the entry at `index`, if the log has it.
    pub async fn entry_at(engine: &StorageEngine, group: GroupId, index: u64) -> Result<Option<LogPosition>> {
        let state = engine.log_store().state(group.0)?;
        if state.first.is_none_or(|first| index < first) || state.last < Some(index) {
            return Ok(None);
        }
        let entries = engine.log_store().read(group.0, index..index + 1, 1).await?;
        let log_id = entries.first().map(|(_, entry)| format::decode_entry_log_id(entry)).transpose()?;
        Ok(log_id.as_ref().map(position))
    }

    /// Returns the highest format level at which a command in the log was proposed.
    pub async fn level_of_log(engine: &StorageEngine, group: GroupId) -> Result<Level> {
        let mut level = Level::FIRST;
        let visit = |payload: Payload| -> Result<()> {
            if let Payload::Normal(EncodedCommand(command)) = payload {
                level = level.max(Command::level(&command)?);
            }
            Ok(())
        };
        visit_log(engine.log_store(), group, visit).await?;
        Ok(level)
    }

    /// Makes `node` the only voter.
    #[cfg(test)]
    pub async fn take_over(
        engine: &StorageEngine,
        group: GroupId,
        node: NodeId,
        end: LogPosition,
        term: u64,
    ) -> Result<TakeOver> {
        Self::take_over_with(engine, group, node, end, term, &BTreeSet::new(), None).await
    }

    /// Makes `node`, whose disk this is, and the disks in `others` the only voters, by appending an entry of `term` after
    /// `end`. The logs of the others must not end after `end`. A `first_command` follows in the same write, so that no
    /// crash leaves the takeover without it. The change is durable on return, and can be repeated. Fails with `Conflict`
    /// if the log ends elsewhere.
    pub async fn take_over_with(
        engine: &StorageEngine,
        group: GroupId,
        node: NodeId,
        end: LogPosition,
        term: u64,
        others: &BTreeSet<u64>,
        first_command: Option<Bytes>,
    ) -> Result<TakeOver> {
        let leader_id = LeaderId { term, node_id: node.0 };
        let log_id = LogId { leader_id, index: end.index + 1 };
        let stored = Self::read(engine, group).await?;
        let context = |problem: &str| format!("take over group {}: {problem}", group.0);
        match stored.map(|replica| replica.end) {
            // A `first_command` may follow the takeover.
            Some(found) if found == position(&log_id) || found == position(&following(log_id)) => {
                return Ok(TakeOver::AlreadyDone);
            }
            Some(found) if found == end && found.term < term => {}
            _ => return Err(Error::new(ErrorKind::Conflict, context("its log does not end where the plan says"))),
        }
        // The log could not continue after a gap. It has not been purged if an install was interrupted, or if a split has
        // created the group and it was never opened.
        if end_of_log(engine.log_store(), group).await?.is_none_or(|last| position(&last) < end) {
            engine.log_store().purge_through(group.0, end.index, LogIdRecord(self::log_id(end)).to_bytes()).await?;
        }
        // Store the vote of an elected leader.
        let vote = VoteRecord(Vote { leader_id, committed: true });
        engine.log_store().save_vote(group.0, vote.to_bytes()).await?;
        let voters: BTreeSet<u64> = others.iter().copied().chain([node.0]).collect();
        let membership = Membership::new_with_defaults(vec![voters], []);
        let mut entries = vec![Entry { log_id, payload: Payload::Membership(membership) }];
        if let Some(command) = first_command {
            entries.push(Entry { log_id: following(log_id), payload: Payload::Normal(EncodedCommand(command)) });
        }
        append(engine.log_store(), group, &entries).await?;
        Ok(TakeOver::Done)
    }
}

/// Returns the state of a replica that has lost its log, where no other voter is beyond `term` and `end`. It votes for
/// itself in the next term, so no earlier vote or confirmation of it counts with the next leader.
pub fn lost_log(group: GroupId, node: NodeId, term: u64, end: LogPosition) -> LostLog {
    let vote = Vote { leader_id: LeaderId { term: term + 1, node_id: node.0 }, committed: false };
    LostLog { group: group.0, vote: VoteRecord(vote).to_bytes(), promised: LogIdRecord(log_id(end)).to_bytes() }
}

/// Returns the applied position that the group has when it opens, which completes an interrupted install.
async fn applied(engine: &StorageEngine, group: GroupId) -> Result<AppliedRecord> {
    let files = SnapshotFiles::from_engine(engine);
    let read = move || Ok(snapshot_install::unfinished_position(&files, group)?);
    if let Some(staged) = blocking::run("look for an install", read).await? {
        return Ok(staged);
    }
    let stored = engine.metadata_store().get(&GroupSpace(group).applied()).await?;
    Ok(stored.map(|bytes| AppliedRecord::from_bytes(&bytes)).transpose()?.unwrap_or_default())
}

fn following(log_id: LogId) -> LogId {
    LogId { leader_id: log_id.leader_id, index: log_id.index + 1 }
}

fn log_id(position: LogPosition) -> LogId {
    LogId { leader_id: LeaderId { term: position.term, node_id: position.leader }, index: position.index }
}

/// Returns the newest membership in the log, applied or not.
async fn newest_membership(log: &LogStore, group: GroupId) -> Result<Option<Membership>> {
    let mut newest = None;
    let visit = |payload: Payload| -> Result<()> {
        if let Payload::Membership(membership) = payload {
            newest = Some(membership);
        }
        Ok(())
    };
    visit_log(log, group, visit).await?;
    Ok(newest)
}

async fn visit_log(log: &LogStore, group: GroupId, mut visit: impl FnMut(Payload) -> Result<()>) -> Result<()> {
    let state = log.state(group.0)?;
    let (Some(mut from), Some(last)) = (state.first, state.last) else { return Ok(()) };
    while from <= last {
        let step = log.read(group.0, from..last + 1, READ_STEP_BYTES_MAX).await?;
        let Some((read_to, _)) = step.last() else {
            return Err(Error::new(
                ErrorKind::Corrupt,
                format!("entry {from} of the log of group {} is missing", group.0),
            ));
        };
        from = read_to + 1;
        for (_, bytes) in &step {
            visit(format::decode_entry(bytes)?.payload)?;
        }
    }
    Ok(())
}

async fn append(log: &LogStore, group: GroupId, entries: &[Entry]) -> Result<()> {
    let (sender, synced) = oneshot::channel();
    let done = move |result| {
        // Fails only if the caller has gone away.
        let _ = sender.send(result);
    };
    let encoded = entries.iter().map(|entry| (entry.log_id.index, format::encode_entry(entry))).collect();
    log.append(group.0, encoded, done).await;
    let synced = synced.await;
    Ok(synced.map_err(|dropped| Error::caused_by(ErrorKind::Internal, "the log writer has stopped", dropped))??)
}

fn position(log_id: &LogId) -> LogPosition {
    LogPosition { term: log_id.leader_id.term, leader: log_id.leader_id.node_id, index: log_id.index }
}
