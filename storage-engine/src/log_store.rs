//! Log store: the Raft logs and votes of all groups of a node, in one database, with one writer and one sync per round.
//! It keeps each log ordered, durable and free of holes, caches recent entries in memory, and detects a lost end of the
//! log. `cluster::raft` defines the meaning of entries, votes and markers, and its snapshot policy decides when a log
//! is purged.
//!
//! Invariant: completed changes survive a crash, in the order of the calls of their group (docs/internals/storage.md).
//!
//! A call first waits for capacity in the queue. By the time it returns or waits again, it has changed the group's
//! state in memory and is queued for the writer. Only one task at a time may change a group, as is the case with
//! openraft. Calls are not cancel-safe: a call that is dropped while it waits for capacity does nothing, but one that
//! is dropped later still takes effect.

mod group_commit;
mod group_log;
mod key;
mod lost;
mod queue;
mod recovery;
#[cfg(any(test, feature = "simulation"))]
mod simulated_queue;
mod sync_mark;
mod writer;

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use onggi_tasks::jobs::Jobs;
use onggi_types::error::{Context, Result};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::disk::Poison;
use crate::env::Environment;
use crate::log_store::group_log::GroupLog;
#[cfg(not(any(test, feature = "simulation")))]
use crate::log_store::queue::Queue;
use crate::log_store::queue::{Change, Completion, Message, Request, WeakCompletion};
#[cfg(any(test, feature = "simulation"))]
use crate::log_store::simulated_queue::Queue;
use crate::log_store::sync_mark::SyncMark;
use crate::log_store::writer::Writer;
use crate::rocks::Rocks;

pub use lost::LostLog;
pub(crate) use lost::write_lost_logs;
pub(crate) use sync_mark::remove_mark;

pub use group_log::LogState;

#[derive(Clone)]
pub struct LogStore {
    shared: Arc<Shared>,
    queue: Arc<Queue>,
    /// The free capacity of the queue, in units of `QUEUE_UNIT_BYTES`.
    capacity: Arc<Semaphore>,
    capacity_max: u32,
}

/// State that the callers and the writer share.
struct Shared {
    rocks: Rocks,
    poison: Poison,
    options: LogStoreOptions,
    groups: Mutex<HashMap<u32, Arc<Mutex<GroupLog>>>>,
    counters: Counters,
    /// The number of entries that were queued since startup.
    appended: AtomicU64,
    /// The completions of the changes in the current round.
    waiting: Mutex<Vec<WeakCompletion>>,
}

const QUEUE_UNIT_BYTES: usize = 1024;

const WATCHDOG_REPEAT_INTERVAL: Duration = Duration::from_secs(1);

impl LogStore {
    /// Reads and checks the state of all logs. `directory` is the data directory of the disk.
    pub fn open(
        directory: &Path,
        rocks: Rocks,
        poison: Poison,
        environment: &Environment,
        options: LogStoreOptions,
    ) -> Result<Self> {
        let recovered = recovery::recover(&rocks).context("recover logs")?;
        let mark = SyncMark::open(&*environment.fs, directory, recovered.round)?;
        let groups = recovered.groups.into_iter().map(|(group, log)| (group, Arc::new(Mutex::new(log)))).collect();
        let capacity_max = u32::try_from(options.queue_bytes_max / QUEUE_UNIT_BYTES).unwrap_or(u32::MAX).max(1);
        let shared = Arc::new(Shared {
            rocks,
            poison,
            options,
            groups: Mutex::new(groups),
            counters: Counters::default(),
            appended: AtomicU64::new(0),
            waiting: Mutex::default(),
        });
        let queue = Queue::start(Writer::new(shared.clone(), mark, recovered.round))?;
        Ok(Self {
            shared,
            queue: Arc::new(queue),
            capacity: Arc::new(Semaphore::new(capacity_max as usize)),
            capacity_max,
        })
    }

    /// Adds entries with consecutive indexes to the end of a log. They are readable when this returns; `done` is called
    /// by the writer after the sync that covers them, and must not block.
    pub async fn append(&self, group: u32, entries: Vec<(u64, Bytes)>, done: impl FnOnce(Result<()>) + Send + 'static) {
        let completion = Completion::new(done);
        let bytes: usize = entries.iter().map(|(_, entry)| entry.len()).sum();
        let permit = self.reserve_capacity(bytes).await;
        let queued = permit.and_then(|permit| {
            self.change(group, permit, completion.clone(), |log, sequence| {
                log.append(&entries, sequence)?;
                add(&self.shared.appended, entries.len());
                Ok(Some(Change::Append(entries)))
            })
        });
        if let Err(error) = queued {
            completion.complete(Err(error));
        }
    }

    /// Returns when the vote is durable.
    pub async fn save_vote(&self, group: u32, vote: Bytes) -> Result<()> {
        self.change_and_wait(group, vote.len(), |log| {
            log.vote = Some(vote.clone());
            Ok(Some(Change::Vote(vote)))
        })
        .await
    }

    /// Saves the committed position, and returns when the change is queued. It is written with the next round, or a
    /// moment later, and needs no sync. An older value may therefore come back after a crash.
    pub async fn save_committed(&self, group: u32, committed: Bytes) -> Result<()> {
        let permit = self.reserve_capacity(committed.len()).await?;
        self.change(group, permit, Completion::ignored(), |log, _| {
            log.committed = Some(committed.clone());
            Ok(Some(Change::Committed(committed)))
        })
    }

    /// Removes all entries after `last`, or all entries if it is `None`. Returns when that is durable.
    pub async fn truncate_after(&self, group: u32, last: Option<u64>) -> Result<()> {
        self.change_and_wait(group, 0, |log| Ok(log.truncate_after(last).map(Change::Truncate))).await
    }

    /// Removes all entries up to and including `through`. If that is after the end, the log continues after it.
    /// `LogState::purged` returns `marker`. Not synced: after a power loss the entries may be there again, but they are
    /// never missing without the marker.
    pub async fn purge_through(&self, group: u32, through: u64, marker: Bytes) -> Result<()> {
        self.change_and_wait(group, marker.len(), |log| {
            Ok(log.purge_through(through, marker.clone()).map(|entries| Change::Purge { entries, marker }))
        })
        .await
    }

    /// Resets a log: it has no entries, no marker and no committed position after this. The vote stays, because a node
    /// that returns to a group must not vote twice in a term. `promised` is kept, so that the caller knows what the log
    /// had. Returns when that is durable.
    pub async fn forget(&self, group: u32, promised: Option<Bytes>) -> Result<()> {
        let kept = promised.clone();
        let change = |log: &mut GroupLog| Ok(Some(Change::Forget { entries: log.forget(kept), promised }));
        self.change_and_wait(group, 0, change).await
    }

    /// Returns the first entries of the range: at least one if there is any, and as many more as fit into `bytes_max`.
    /// May return fewer, because entries on disk and those in memory are read separately. Call it again for the rest.
    pub async fn read(&self, group: u32, range: std::ops::Range<u64>, bytes_max: usize) -> Result<Vec<(u64, Bytes)>> {
        self.shared.poison.check()?;
        recovery::read(&self.shared, group, range, bytes_max).await
    }

    pub fn state(&self, group: u32) -> Result<LogState> {
        self.shared.poison.check()?;
        Ok(self.shared.group(group).lock().state())
    }

    /// Returns the groups that have, or had, a log or a vote.
    pub fn groups(&self) -> Vec<u32> {
        let mut groups: Vec<u32> = self.shared.groups.lock().keys().copied().collect();
        groups.sort_unstable();
        groups
    }

    pub fn counters(&self) -> LogCounters {
        self.shared.counters.read()
    }

    /// Starts a watchdog job. Once the disk hangs, and the writer with it, the job fails all changes that wait for the
    /// writer.
    pub(crate) fn spawn_watchdog(&self, jobs: &Jobs) {
        let state = (self.shared.poison.clone(), Arc::downgrade(&self.queue));
        jobs.spawn_finite("log watchdog", state, |(poison, queue), stop| async move {
            let watch = async {
                let hangs = poison.unless_it_hangs(std::future::pending::<Result<()>>()).await;
                while let (Err(error), Some(queue)) = (&hangs, queue.upgrade()) {
                    queue.fail_all(error);
                    drop(queue);
                    // Repeat, because a change that passed the poison check earlier may reach the queue only now.
                    tokio::time::sleep(WATCHDOG_REPEAT_INTERVAL).await;
                }
            };
            stop.run_until_cancelled(watch).await;
        });
    }

    /// Writes what is queued, and stops the writer. Later calls fail.
    pub async fn close(&self) -> Result<()> {
        self.queue.stop().await?;
        self.shared.poison.check()
    }

    async fn change_and_wait(
        &self,
        group: u32,
        bytes: usize,
        change: impl FnOnce(&mut GroupLog) -> Result<Option<Change>>,
    ) -> Result<()> {
        let permit = self.reserve_capacity(bytes).await?;
        let (sender, receiver) = oneshot::channel();
        let completion = Completion::new(move |result| {
            // The caller may have gone away. The change takes effect anyway.
            let _ = sender.send(result);
        });
        self.change(group, permit, completion, |log, _| change(log))?;
        receiver.await.unwrap_or_else(|_| Err(queue::writer_stopped()))
    }

    /// Changes a group in memory and queues the same change, so that both have the same order. A call that changes
    /// nothing is queued too, so that it completes in order.
    fn change(
        &self,
        group: u32,
        permit: OwnedSemaphorePermit,
        completion: Completion,
        change: impl FnOnce(&mut GroupLog, u64) -> Result<Option<Change>>,
    ) -> Result<()> {
        self.shared.poison.check()?;
        let log = self.shared.group(group);
        let mut log = log.lock();
        let sequence = log.next_sequence();
        let change = change(&mut log, sequence)?;
        let request = Request { group, sequence, change, completion, _permit: permit };
        self.queue.send(Message::Request(request))
    }

    /// Waits until the queue has capacity for `bytes`. A request that is larger than the whole queue waits until the
    /// queue is empty.
    async fn reserve_capacity(&self, bytes: usize) -> Result<OwnedSemaphorePermit> {
        let units = u32::try_from(bytes.div_ceil(QUEUE_UNIT_BYTES)).unwrap_or(u32::MAX).clamp(1, self.capacity_max);
        self.capacity.clone().acquire_many_owned(units).await.map_err(|_| queue::writer_stopped())
    }
}

impl Shared {
    fn group(&self, group: u32) -> Arc<Mutex<GroupLog>> {
        self.groups.lock().entry(group).or_default().clone()
    }

    /// Returns how many bytes of recent entries one group may keep in memory: an equal share of the limit for all
    /// groups.
    fn tail_bytes_max(&self) -> usize {
        self.options.tail_bytes_max / self.groups.lock().len().max(1)
    }
}

// Counters of the log writer, for metrics and benchmarks. Entries per sync show the benefit of writing all groups
// together.

#[derive(Default)]
pub(crate) struct Counters {
    pub rounds: AtomicU64,
    pub syncs: AtomicU64,
    pub requests: AtomicU64,
    pub entries: AtomicU64,
    pub entry_bytes: AtomicU64,
    pub disk_reads: AtomicU64,
}

/// Totals since the start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogCounters {
    pub rounds: u64,
    pub syncs: u64,
    pub requests: u64,
    pub entries: u64,
    pub entry_bytes: u64,
    /// Reads that needed the database, because the entries were not in memory.
    pub disk_reads: u64,
}

impl Counters {
    pub fn read(&self) -> LogCounters {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        LogCounters {
            rounds: load(&self.rounds),
            syncs: load(&self.syncs),
            requests: load(&self.requests),
            entries: load(&self.entries),
            entry_bytes: load(&self.entry_bytes),
            disk_reads: load(&self.disk_reads),
        }
    }
}

pub(crate) fn add(counter: &AtomicU64, count: usize) {
    counter.fetch_add(count as u64, Ordering::Relaxed);
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogStoreOptions {
    /// Bytes of recent entries kept in memory, for all groups together. Followers and state machines are about to read
    /// these entries.
    pub tail_bytes_max: usize,
    /// Bytes of entries that may wait for the writer, for all groups together. With more, callers wait.
    pub queue_bytes_max: usize,
    /// Maximum size of a round, so that its sync, and everybody who waits for it, does not take too long.
    pub round_bytes_max: usize,
    /// The log is on a hard disk, where a round may wait for more entries. `StorageEngine::open` sets this.
    pub is_rotational: bool,
}

impl Default for LogStoreOptions {
    fn default() -> Self {
        Self { tail_bytes_max: 32 << 20, queue_bytes_max: 32 << 20, round_bytes_max: 8 << 20, is_rotational: false }
    }
}

#[cfg(test)]
mod crash_test;
#[cfg(test)]
mod log_store_test;
