//! Recovery: reads the state of all logs from the database, once, at open.
//! Invariant: a log with a hole is refused as corrupt. Every entry is visited. Usually, the logs have only the entries
//! of about two flushes, which takes well under a second.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::Range;

use bytes::Bytes;
use onggi_types::error::{Context, Error, Result};
use onggi_types::format::Record;

use crate::log_store::group_log::GroupLog;
use crate::log_store::key::{self, PurgedRecord, State};
use crate::log_store::{self, Shared};
use crate::rocks::{ColumnFamily, Direction, KeyRange, Rocks};

pub(super) struct Recovered {
    pub groups: HashMap<u32, GroupLog>,
    /// The last round of the writer that is in the log.
    pub round: u64,
}

#[derive(Default)]
struct GroupState {
    vote: Option<Bytes>,
    committed: Option<Bytes>,
    purged: Option<PurgedRecord>,
    promised: Option<Bytes>,
}

pub(super) fn recover(rocks: &Rocks) -> Result<Recovered> {
    let (mut states, round) = read_states(rocks)?;
    let entries = read_entries(rocks)?;
    for group in entries.keys() {
        states.entry(*group).or_default();
    }
    let mut groups = HashMap::new();
    for (group, state) in states {
        groups.insert(group, assemble(group, state, entries.get(&group).cloned())?);
    }
    Ok(Recovered { groups, round })
}

fn assemble(group: u32, state: GroupState, entries: Option<Range<u64>>) -> Result<GroupLog> {
    let after_purged = state.purged.as_ref().map(|purged| purged.through.saturating_add(1));
    let entries = match (entries, after_purged) {
        (Some(entries), Some(first)) if entries.start != first => {
            return Err(Error::corrupt(format!(
                "log of group {group}: it should begin at {first} after a purge, but its first entry is {}",
                entries.start
            )));
        }
        (Some(entries), _) => entries,
        (None, first) => first.unwrap_or(0)..first.unwrap_or(0),
    };
    let mut log = GroupLog::recovered(entries);
    log.vote = state.vote;
    log.committed = state.committed;
    log.promised = state.promised;
    log.purged = state.purged.map(|purged| purged.marker);
    Ok(log)
}

fn read_states(rocks: &Rocks) -> Result<(HashMap<u32, GroupState>, u64)> {
    let mut states: HashMap<u32, GroupState> = HashMap::new();
    let mut round = 0;
    let mut scan = rocks.scan(ColumnFamily::RaftState, &KeyRange::all(), Direction::Forward);
    while let Some((key, value)) = scan.next_entry()? {
        if key == key::ROUND {
            let bytes = value.try_into().map_err(|_| Error::corrupt("invalid number of the last round"))?;
            round = u64::from_be_bytes(bytes);
            continue;
        }
        let Some((group, kind)) = key::parse_state(key) else {
            return Err(Error::corrupt(format!("unknown key {key:02x?} in the state of logs")));
        };
        let state = states.entry(group).or_default();
        match kind {
            State::Vote => state.vote = Some(Bytes::copy_from_slice(value)),
            State::Committed => state.committed = Some(Bytes::copy_from_slice(value)),
            State::Purged => state.purged = Some(PurgedRecord::from_bytes(value)?),
            State::Promised => state.promised = Some(Bytes::copy_from_slice(value)),
        }
    }
    Ok((states, round))
}

fn read_entries(rocks: &Rocks) -> Result<HashMap<u32, Range<u64>>> {
    let mut groups: HashMap<u32, Range<u64>> = HashMap::new();
    let mut scan = rocks.scan(ColumnFamily::RaftLog, &KeyRange::all(), Direction::Forward);
    while let Some((key, _)) = scan.next_entry()? {
        let Some((group, index)) = key::parse_entry(key) else {
            return Err(Error::corrupt(format!("unknown key {key:02x?} in the log")));
        };
        match groups.entry(group) {
            Entry::Vacant(entry) => {
                entry.insert(index..index + 1);
            }
            Entry::Occupied(mut entry) if entry.get().end == index => entry.get_mut().end += 1,
            Entry::Occupied(entry) => {
                let missing = entry.get().end;
                return Err(Error::corrupt(format!("log of group {group}: entry {missing} is missing before {index}")));
            }
        }
    }
    Ok(groups)
}

// Reads a log from memory or, for older entries, from the database on a blocking thread.

pub(crate) async fn read(
    shared: &Shared,
    group: u32,
    range: Range<u64>,
    bytes_max: usize,
) -> Result<Vec<(u64, Bytes)>> {
    let log = shared.group(group);
    let (from_disk, deletions) = {
        let log = log.lock();
        let start = range.start.max(log.first);
        let end = range.end.min(log.next());
        if start >= log.tail.start() || start >= end {
            return Ok(from_tail(&log, start..end, bytes_max));
        }
        (start..end.min(log.tail.start()), log.deletions)
    };
    log_store::add(&shared.counters.disk_reads, 1);
    let wanted = from_disk.clone();
    let entries = shared.rocks.blocking(move |rocks| read_database(rocks, group, wanted, bytes_max)).await;
    let entries = entries.context("read log")?;
    let complete = entries.first().is_some_and(|(index, _)| *index == from_disk.start);
    if complete || log.lock().deletions != deletions {
        // Entries may have been deleted during the read. Then there is nothing from there on.
        return Ok(if complete { entries } else { Vec::new() });
    }
    Err(Error::corrupt(format!("read log of group {group}: entry {} is missing", from_disk.start)))
}

fn from_tail(log: &GroupLog, range: Range<u64>, bytes_max: usize) -> Vec<(u64, Bytes)> {
    let mut entries = Vec::new();
    let mut bytes = 0;
    for index in range {
        let Some(entry) = log.tail.get(index) else { break };
        bytes += entry.len();
        if bytes > bytes_max && !entries.is_empty() {
            break;
        }
        entries.push((index, entry.clone()));
    }
    entries
}

/// Returns entries with consecutive indexes, up to the first one that is missing.
fn read_database(rocks: &Rocks, group: u32, range: Range<u64>, bytes_max: usize) -> Result<Vec<(u64, Bytes)>> {
    let keys = KeyRange::new(key::entry(group, range.start), key::entry(group, range.end));
    let mut scan = rocks.scan(ColumnFamily::RaftLog, &keys, Direction::Forward);
    let mut entries: Vec<(u64, Bytes)> = Vec::new();
    let mut bytes = 0;
    while let Some((key, value)) = scan.next_entry()? {
        let Some((_, index)) = key::parse_entry(key) else {
            return Err(Error::corrupt(format!("key of {} bytes in the log", key.len())));
        };
        let follows = entries.last().is_none_or(|(last, _)| last + 1 == index);
        bytes += value.len();
        if !follows || (bytes > bytes_max && !entries.is_empty()) {
            break;
        }
        entries.push((index, Bytes::copy_from_slice(value)));
    }
    Ok(entries)
}
