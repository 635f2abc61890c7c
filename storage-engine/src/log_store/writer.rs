//! Log writer: the only thread that writes the changes of all groups. It collects requests into a round, writes them as
//! one batch with one sync, and completes them. The state of the groups in memory was already changed when each request
//! was made.
//!
//! Invariant: requests complete in the order of the queue, after the sync that covers them. After a failure the disk is
//! poisoned, and every later round fails before it writes anything.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use onggi_types::error::{Context, Result};
use onggi_types::format::Record;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Shared;
use super::group_commit::GroupCommit;
use super::key::{self, State};
use super::sync_mark::SyncMark;
use crate::log_store;
use crate::log_store::key::PurgedRecord;
use crate::log_store::queue::{Change, Message, Request};
use crate::rocks::{ColumnFamily, Durability, WriteBatch};

const LOG: ColumnFamily = ColumnFamily::RaftLog;

/// Limits a round of many small requests, which `round_bytes_max` does not.
pub(super) const ROUND_REQUESTS_MAX: usize = 4096;

/// How long committed positions wait for another change to share its write. No caller waits for them.
const COMMITTED_DELAY_MAX: Duration = Duration::from_millis(10);

pub(super) struct Writer {
    pub(super) shared: Arc<Shared>,
    mark: SyncMark,
    /// The last synced round.
    round: u64,
    /// `Some` only on a hard disk.
    group_commit: Option<GroupCommit>,
}

impl Writer {
    pub fn new(shared: Arc<Shared>, mark: SyncMark, round: u64) -> Self {
        let group_commit = shared.options.is_rotational.then(GroupCommit::default);
        Self { shared, mark, round, group_commit }
    }

    /// Runs until it gets a stop message, or the last sender is dropped.
    pub fn run(mut self, queue: &Mutex<Receiver<Message>>) {
        let mut requests = Vec::new();
        let mut running = true;
        while running {
            running = self.collect(&queue.lock(), &mut requests);
            if !requests.is_empty() {
                self.write_round(&mut requests);
            }
        }
    }

    /// Waits for a request, and then takes all others that are queued, so that everything that arrived during the last
    /// sync is one round. Returns `false` if the writer must stop after this round.
    fn collect(&mut self, queue: &Receiver<Message>, requests: &mut Vec<Request>) -> bool {
        let mut bytes = 0;
        let mut deadline = None;
        let mut is_awaited = false;
        let mut committed_deadline = None;
        let mut next = queue.recv().ok();
        loop {
            match next {
                None => return !requests.is_empty(),
                Some(Message::Stop) => return false,
                Some(Message::Request(request)) => {
                    bytes += request.change.as_ref().map_or(0, Change::bytes);
                    if let (Some(commit), Some(Change::Append(entries))) = (&mut self.group_commit, &request.change) {
                        commit.record_dequeued(entries.len());
                    }
                    is_awaited |= !matches!(request.change, Some(Change::Committed(_)));
                    requests.push(request);
                }
            }
            if bytes >= self.shared.options.round_bytes_max || requests.len() >= ROUND_REQUESTS_MAX {
                return true;
            }
            next = queue.try_recv().ok().or_else(|| {
                if is_awaited {
                    receive_within(queue, self.group_commit.as_ref()?.window()?, &mut deadline)
                } else {
                    receive_within(queue, COMMITTED_DELAY_MAX, &mut committed_deadline)
                }
            });
        }
    }

    fn write_round(&mut self, requests: &mut Vec<Request>) {
        let completions = requests.iter().map(|request| request.completion.weak());
        let mut waiting = self.shared.waiting.lock();
        waiting.clear();
        waiting.extend(completions);
        drop(waiting);
        let poison = self.shared.poison.clone();
        let _pending = poison.track_write();
        let written = self.write(requests);
        self.end_round(written, requests);
    }

    pub(super) fn end_round(&mut self, written: Result<bool>, requests: &mut Vec<Request>) {
        log_store::add(&self.shared.counters.rounds, 1);
        log_store::add(&self.shared.counters.requests, requests.len());
        let result = written.and_then(|needs_sync| if needs_sync { self.sync() } else { Ok(()) });
        let tail_bytes_max = self.shared.tail_bytes_max();
        for request in requests.drain(..) {
            if result.is_ok() {
                self.shared.group(request.group).lock().mark_written(request.sequence, tail_bytes_max);
            }
            request.completion.complete(result.clone());
        }
    }

    /// Writes the changes. Returns whether they must be synced before they are acknowledged.
    pub(super) fn write(&mut self, requests: &[Request]) -> Result<bool> {
        let mut batch = self.shared.rocks.batch();
        let mut needs_sync = false;
        for request in requests {
            if let Some(change) = &request.change {
                self.put(&mut batch, request.group, change);
                needs_sync |= change.needs_sync();
            }
        }
        if !needs_sync {
            if batch.is_empty() {
                return self.shared.poison.check().map(|()| false);
            }
        } else {
            batch.put(ColumnFamily::RaftState, &key::ROUND, &(self.round + 1).to_be_bytes());
        }
        self.shared.rocks.write(batch, Durability::Logged).context("write log")?;
        Ok(needs_sync)
    }

    /// Syncs the round that was written last.
    fn sync(&mut self) -> Result<()> {
        let started_at = Instant::now();
        self.shared.rocks.sync_log().context("write log")?;
        if let Some(commit) = &mut self.group_commit {
            commit.record_sync(self.shared.appended.load(Ordering::Relaxed), started_at.elapsed());
        }
        log_store::add(&self.shared.counters.syncs, 1);
        self.round += 1;
        self.mark.store(self.round);
        // Another store on the disk may have failed during the sync.
        self.shared.poison.check()
    }

    fn put(&self, batch: &mut WriteBatch, group: u32, change: &Change) {
        const STATE: ColumnFamily = ColumnFamily::RaftState;
        match change {
            Change::Append(entries) => {
                for (index, entry) in entries {
                    batch.put(LOG, &key::entry(group, *index), entry);
                }
                log_store::add(&self.shared.counters.entries, entries.len());
                log_store::add(&self.shared.counters.entry_bytes, change.bytes());
            }
            Change::Vote(vote) => batch.put(STATE, &key::state(group, State::Vote), vote),
            Change::Committed(committed) => batch.put(STATE, &key::state(group, State::Committed), committed),
            Change::Truncate(entries) => {
                delete_entries(batch, group, entries);
            }
            Change::Purge { entries, marker } => {
                delete_entries(batch, group, entries);
                let purged = PurgedRecord { through: entries.end - 1, marker: marker.clone() };
                batch.put(STATE, &key::state(group, State::Purged), &purged.to_bytes());
            }
            Change::Forget { entries, promised } => {
                delete_entries(batch, group, entries);
                batch.delete(STATE, &key::state(group, State::Committed));
                batch.delete(STATE, &key::state(group, State::Purged));
                match promised {
                    Some(promised) => batch.put(STATE, &key::state(group, State::Promised), promised),
                    None => batch.delete(STATE, &key::state(group, State::Promised)),
                }
            }
        }
    }
}

/// Waits for another message of a round. The first wait sets `deadline` to the end of `window`.
fn receive_within(queue: &Receiver<Message>, window: Duration, deadline: &mut Option<Instant>) -> Option<Message> {
    let now = Instant::now();
    queue.recv_timeout(deadline.get_or_insert(now + window).saturating_duration_since(now)).ok()
}

fn delete_entries(batch: &mut WriteBatch, group: u32, entries: &Range<u64>) {
    let from = key::entry(group, entries.start);
    let to = key::entry(group, entries.end);
    batch.delete_keys(LOG, &from, &to, entries.end.saturating_sub(entries.start));
}
