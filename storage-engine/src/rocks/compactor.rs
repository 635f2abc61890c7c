//! Compactor: makes RocksDB release the space of deleted data (docs/internals/space.md). By itself, RocksDB compacts
//! only when more is written, which a full disk does not allow. This module decides when a column family is compacted,
//! which blob files are rewritten, and when tombstones that slow scans down are removed (docs/internals/storage.md).
//!
//! Invariants: a step begins only if the disk has space for all that it may write. Without deletes, slow scans or a
//! lack of space, nothing touches the disk.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use onggi_tasks::spawn_blocking;
use onggi_types::error::Result;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use super::database::Database;
use super::options::{COMPACTION_BYTES_MAX, DENSE_DELETES};
use super::skipped::RateLimit;
use super::{ColumnFamily, Rocks, fault};
use crate::disk::{Health, tolerated_garbage};

const TICK: Duration = Duration::from_secs(2);

/// Pause after a failed step.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The least garbage that is worth collecting while the disk has space.
const GARBAGE_BYTES_MIN: u64 = 16 << 20;

/// The least garbage that is worth collecting even on a full disk.
const FULL_GARBAGE_BYTES_MIN: u64 = 2 << 20;

/// Nothing is rewritten to free less than 1/N of its size.
const MIN_GAIN_DIVISOR: u64 = 100;

/// Bytes of tables that one step compacts. A shutdown waits for the step to end.
const SLICE_BYTES: u64 = 128 << 20;

/// The bytes that a deleted payload is assumed to free on a full disk, where the large ones may have been deleted
/// first.
const PAYLOAD_BYTES_LARGE: u64 = 32 << 10;

/// The most that RocksDB may rewrite on average to remove tombstones.
const TOMBSTONE_BYTES_PER_SECOND: u64 = 8 << 20;

const FAMILIES: usize = ColumnFamily::ALL.len();

/// Deletes in a column family.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deletes {
    pub keys: u64,
    /// Whether ranges with an unknown number of keys were deleted.
    pub has_ranges: bool,
}

/// The deletes that were written since the compactor's last step, or `None` if nothing was written.
#[derive(Default)]
pub struct Activity(Mutex<Option<[Deletes; FAMILIES]>>);

impl Activity {
    pub fn record_write(&self, deletes: &[Deletes; FAMILIES]) {
        add(self.0.lock().get_or_insert_default(), deletes);
    }

    /// Returns the deletes since the last call, or `None` if nothing was written.
    pub fn take(&self) -> Option<[Deletes; FAMILIES]> {
        self.0.lock().take()
    }
}

fn add(sums: &mut [Deletes; FAMILIES], more: &[Deletes; FAMILIES]) {
    for (sum, more) in sums.iter_mut().zip(more) {
        *sum = Deletes { keys: sum.keys.saturating_add(more.keys), has_ranges: sum.has_ranges || more.has_ranges };
    }
}

/// The size of a column family.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub memtable_bytes: u64,
    pub table_bytes: u64,
    pub blob_bytes: u64,
    /// Garbage in blob files. It includes only deletes that a compaction has processed.
    pub blob_garbage_bytes: u64,
    pub keys: u64,
}

impl Usage {
    fn bytes(&self) -> u64 {
        self.memtable_bytes + self.table_bytes + self.blob_bytes - self.blob_garbage_bytes.min(self.blob_bytes)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct BlobFile {
    pub number: u64,
    pub live_bytes: u64,
    pub garbage_bytes: u64,
}

/// The keys from `first` to `last`, both included. `None` means unbounded.
#[derive(Debug)]
pub struct Slice {
    pub first: Option<Vec<u8>>,
    pub last: Option<Vec<u8>>,
}

/// A compaction of a whole column family.
struct Round {
    cf: ColumnFamily,
    slices: VecDeque<Slice>,
    /// The number of the last blob file that is rewritten. All older ones are rewritten too.
    last_blob_file: Option<u64>,
}

impl Round {
    fn new(database: &Database, cf: ColumnFamily, last_blob_file: Option<u64>) -> Result<Self> {
        let slices = database.slices(cf, SLICE_BYTES).map_err(|error| fault("list the tables of rocksdb", error))?;
        Ok(Self { cf, slices: slices.into(), last_blob_file })
    }
}

/// How much garbage the disk can tolerate at the moment.
#[derive(Clone, Copy)]
struct Pressure {
    tolerated_bytes: u64,
    /// A lack of space has lowered `tolerated_bytes`.
    is_low_on_space: bool,
    /// Nothing was written for a tick.
    is_quiet: bool,
}

pub struct Compactor {
    rocks: Rocks,
    health: Arc<Health>,
    /// The deletes in each column family since its last round.
    deletes: [Deletes; FAMILIES],
    /// Column families without a round since the start, whose earlier deletes nobody has counted.
    is_uncounted: [bool; FAMILIES],
    round: Option<Round>,
    /// The last round of blob files failed to rewrite some of them, so another round would not help before more is
    /// deleted.
    is_stuck: bool,
    /// Whether the last round rewrote blob files.
    has_rewritten_blobs: bool,
    is_low_on_space: bool,
    /// The last step found no round, so a tick has passed since.
    was_idle: bool,
    /// The number of records that were deleted since tombstones were last flushed, and the time of that flush.
    tombstones: (u64, Instant),
    skipped_limit: RateLimit,
}

impl Compactor {
    /// Returns `None` for a database that is in memory or read-only.
    pub fn new(rocks: Rocks, health: Arc<Health>) -> Option<Self> {
        if rocks.is_degraded() {
            return None;
        }
        rocks.inner.database.files()?;
        let deletes = Default::default();
        let is_uncounted = [true; FAMILIES];
        Some(Self {
            rocks,
            health,
            deletes,
            is_uncounted,
            round: None,
            is_stuck: false,
            has_rewritten_blobs: false,
            is_low_on_space: false,
            was_idle: false,
            tombstones: (0, Instant::now()),
            skipped_limit: RateLimit::new(Instant::now()),
        })
    }

    /// Runs until stopped. A step in progress is finished first.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut next_step = Instant::now() + TICK;
        while stop.run_until_cancelled(self.wait(next_step)).await.is_some() && self.health.poison().cause().is_none() {
            let started_at = Instant::now();
            // Scans do not bring a step forward, because no writes between two steps must mean a quiet disk.
            let is_step_due = started_at >= next_step;
            let work = move || {
                let step = if is_step_due { self.step() } else { self.compact_skipped().map(|()| false) };
                (step, self)
            };
            let (step, compactor) = match spawn_blocking(work).await {
                Ok(stepped) => stepped,
                // The supervisor starts a new compactor.
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_runtime_ends) => return,
            };
            self = compactor;
            let pause = match step {
                Ok(_) if !is_step_due => continue,
                Ok(false) => TICK,
                Ok(true) if self.is_low_on_space => Duration::ZERO,
                // Pause for as long as the step took, so that clients keep half of the disk's time.
                Ok(true) => started_at.elapsed(),
                Err(error) => {
                    tracing::warn!(%error, "could not compact RocksDB");
                    RETRY_AFTER
                }
            };
            next_step = Instant::now() + pause;
        }
    }

    /// Waits until `next_step`, or until scans have skipped many more rows.
    async fn wait(&self, next_step: Instant) {
        match self.rocks.inner.database.files() {
            Some(database) if self.skipped_limit.allows(Instant::now()) => {
                timeout_at(next_step, database.skipped_ranges().wait_for_growth()).await.unwrap_or_default();
            }
            _ => sleep_until(next_step).await,
        }
    }

    /// Does a limited amount of work, and returns whether there was any. Blocks.
    pub(super) fn step(&mut self) -> Result<bool> {
        let rocks = self.rocks.clone();
        let Some(database) = rocks.inner.database.files() else { return Ok(false) };
        rocks.resize_block_cache();
        self.compact_skipped()?;
        let written = rocks.inner.activity.take();
        written.inspect(|deletes| add(&mut self.deletes, deletes));
        let usages = ColumnFamily::ALL.map(|cf| database.usage(cf));
        let records = ColumnFamily::Metadata as usize;
        self.flush_tombstones(written.map_or(0, |deletes| deletes[records].keys), &usages[records])?;
        let bytes = usages.iter().map(Usage::bytes).sum();
        let available_bytes = self.health.status().available_bytes;
        let tolerated_bytes = tolerated_garbage(bytes, GARBAGE_BYTES_MIN, available_bytes).max(FULL_GARBAGE_BYTES_MIN);
        self.is_low_on_space = tolerated_bytes < tolerated_garbage(bytes, GARBAGE_BYTES_MIN, u64::MAX);
        let pressure = Pressure {
            tolerated_bytes,
            is_low_on_space: self.is_low_on_space,
            is_quiet: self.was_idle && written.is_none(),
        };
        self.was_idle = false;
        if self.round.is_none() {
            self.round = self.next_round(database, &usages, pressure)?;
        }
        if let Some(round) = self.round.take() {
            return self.compact_slice(database, round);
        }
        // The Raft logs can be purged, and the write-ahead log removed, only after a flush.
        let log_bytes = usages[ColumnFamily::RaftLog as usize].memtable_bytes;
        self.was_idle = true;
        Ok(pressure.is_low_on_space && pressure.is_quiet && log_bytes > tolerated_bytes && self.flush()?)
    }

    /// Compacts the range in which scans have skipped the most rows, if that is worth it and the rate limit allows it.
    fn compact_skipped(&mut self) -> Result<()> {
        let Some(database) = self.rocks.inner.database.files() else { return Ok(()) };
        let skipped = database.skipped_ranges();
        let Some(range) = skipped.most_skipped() else { return Ok(()) };
        let started_at = Instant::now();
        // A table of level 0 may span all keys, so even a narrow range can rewrite much.
        let bytes = database.status().memtable_bytes + database.usage(range.cf).table_bytes.min(COMPACTION_BYTES_MAX);
        if !self.skipped_limit.allows(started_at) || !range.is_worth_compacting(bytes) {
            return Ok(());
        }
        skipped.remove(&range);
        // The flushed tables are compacted too, so they need their space twice.
        let reserve_bytes = self.health.reserve().store_bytes / 8;
        if database.table_bytes_in(&range) > SLICE_BYTES || !self.has_space(2 * bytes, reserve_bytes)? {
            return Ok(());
        }
        database.compact_skipped(&range);
        // The other ranges have often been compacted along with this one. If not, their scans report them again.
        skipped.clear();
        self.skipped_limit.record(started_at, started_at.elapsed());
        tracing::debug!(family = range.cf.name(), rows = range.rows, "compacted a range in which scans skipped rows");
        Ok(())
    }

    /// Flushes the memtables if they hold many tombstones. RocksDB compacts a table with many deletes by itself, but it
    /// counts them only when it writes the table.
    fn flush_tombstones(&mut self, deleted: u64, records: &Usage) -> Result<()> {
        self.tombstones.0 += deleted;
        let rewritten_bytes = records.table_bytes.min(COMPACTION_BYTES_MAX);
        let (count, since) = self.tombstones;
        let is_due =
            count >= DENSE_DELETES as u64 && since.elapsed().as_secs() >= rewritten_bytes / TOMBSTONE_BYTES_PER_SECOND;
        if is_due && self.has_space_for_tables(records)? && self.flush()? {
            self.tombstones = (0, Instant::now());
        }
        Ok(())
    }

    /// Chooses the next compaction. Rounds for blob files and for tables alternate, so that steady deletes starve
    /// neither.
    fn next_round(
        &mut self,
        database: &Database,
        usages: &[Usage; FAMILIES],
        pressure: Pressure,
    ) -> Result<Option<Round>> {
        if !std::mem::take(&mut self.has_rewritten_blobs) || !self.has_due_tables(usages, pressure) {
            let round = self.next_blob_file_round(database, &usages[ColumnFamily::InlinePayload as usize], pressure)?;
            if round.is_some() {
                self.has_rewritten_blobs = true;
                return Ok(round);
            }
        }
        // Payloads come first. Once their deletes are compacted, RocksDB knows the garbage of each blob file.
        for cf in ColumnFamily::ALL.into_iter().rev() {
            let usage = &usages[cf as usize];
            if self.is_due(cf, usage, pressure) && self.has_space_for_tables(usage)? && self.flush()? {
                (self.deletes[cf as usize], self.is_uncounted[cf as usize]) = (Deletes::default(), false);
                self.is_stuck &= cf != ColumnFamily::InlinePayload;
                return Round::new(database, cf, None).map(Some);
            }
        }
        Ok(None)
    }

    fn has_due_tables(&self, usages: &[Usage; FAMILIES], pressure: Pressure) -> bool {
        ColumnFamily::ALL.into_iter().any(|cf| self.is_due(cf, &usages[cf as usize], pressure))
    }

    fn is_due(&self, cf: ColumnFamily, usage: &Usage, pressure: Pressure) -> bool {
        self.estimate_garbage_bytes(cf, usage, pressure)
            > pressure.tolerated_bytes.max(usage.table_bytes / MIN_GAIN_DIVISOR)
    }

    fn next_blob_file_round(&self, database: &Database, usage: &Usage, pressure: Pressure) -> Result<Option<Round>> {
        let cf = ColumnFamily::InlinePayload;
        if self.is_stuck || usage.blob_garbage_bytes <= pressure.tolerated_bytes {
            return Ok(None);
        }
        let blob_files = database.blob_files(cf).map_err(|error| fault("list the blob files of rocksdb", error))?;
        let status = self.health.status();
        let reserve = self.health.reserve();
        let budget = (reserve.store_bytes / 8).max(status.available_bytes / 4).min(8 * SLICE_BYTES);
        let Some((last, live_bytes)) = oldest_to_rewrite(&blob_files, budget) else { return Ok(None) };
        let table_bytes = usage.table_bytes.min(SLICE_BYTES);
        if !self.has_space(live_bytes + table_bytes, reserve.change_bytes)? {
            return Ok(None);
        }
        Round::new(database, cf, Some(last)).map(Some)
    }

    /// Returns how many bytes a round would probably free, or make known as garbage.
    fn estimate_garbage_bytes(&self, cf: ColumnFamily, usage: &Usage, pressure: Pressure) -> u64 {
        let Deletes { keys, has_ranges } = self.deletes[cf as usize];
        // A log that is being written is purged all the time, and compacted by RocksDB.
        if (cf == ColumnFamily::RaftLog || has_ranges) && !pressure.is_quiet && !pressure.is_low_on_space {
            return 0;
        }
        if has_ranges || self.is_uncounted[cf as usize] && pressure.is_low_on_space {
            return usage.bytes();
        }
        // RocksDB's estimate leaves out keys that were deleted one by one, but not those in ranges.
        let all_keys = if cf == ColumnFamily::RaftLog { usage.keys } else { usage.keys + keys };
        let average = usage.bytes() / all_keys.max(1);
        let min_bytes =
            if pressure.is_low_on_space && cf == ColumnFamily::InlinePayload { PAYLOAD_BYTES_LARGE } else { 0 };
        keys.saturating_mul(average.max(min_bytes)).min(usage.bytes())
    }

    /// Compacts the next slice of a round. Returns `false`, and abandons the round, if the disk has no space for it.
    fn compact_slice(&mut self, database: &Database, mut round: Round) -> Result<bool> {
        let cf = round.cf;
        if !self.has_space_for_tables(&database.usage(cf))? {
            self.is_uncounted[cf as usize] = true;
            return Ok(false);
        }
        let share_of = |last: u64| -> Result<Option<f64>> {
            let all = database.blob_files(cf).map_err(|error| fault("list the blob files of rocksdb", error))?;
            let old = all.iter().filter(|file| file.number <= last).count();
            // RocksDB rounds down.
            Ok((old > 0).then(|| ((old as f64 + 0.5) / all.len() as f64).min(1.0)))
        };
        let blob_share = round.last_blob_file.map(share_of).transpose()?.flatten();
        let is_done = round.last_blob_file.is_some() && blob_share.is_none();
        let Some(slice) = round.slices.pop_front() else { return Ok(true) };
        if is_done {
            return Ok(true);
        }
        database.compact(cf, &slice, blob_share).map_err(|error| fault("compact rocksdb", error))?;
        if !round.slices.is_empty() {
            self.round = Some(round);
        } else if let Some(last) = round.last_blob_file {
            self.is_stuck = share_of(last)?.is_some();
        }
        Ok(true)
    }

    /// Flushes the memtables if the disk has space for that, and returns whether it did.
    fn flush(&self) -> Result<bool> {
        let has_space = self.has_space(self.rocks.status().memtable_bytes, self.health.reserve().store_bytes / 8)?;
        if has_space {
            self.rocks.flush()?;
        }
        Ok(has_space)
    }

    fn has_space_for_tables(&self, usage: &Usage) -> Result<bool> {
        self.has_space(usage.table_bytes.min(COMPACTION_BYTES_MAX), self.health.reserve().store_bytes / 8)
    }

    fn has_space(&self, bytes: u64, reserve_bytes: u64) -> Result<bool> {
        self.health.refresh()?;
        Ok(self.health.status().free_bytes >= bytes + reserve_bytes)
    }
}

/// Chooses the oldest blob files whose live bytes fit `budget`, at least one. Returns the number of the last of them
/// and their live bytes, or `None` if rewriting is not worth it. RocksDB rewrites only the oldest files, so garbage in
/// later ones is reached by rewriting all before them.
pub(super) fn oldest_to_rewrite(database: &[BlobFile], budget: u64) -> Option<(u64, u64)> {
    let mut live_bytes = 0;
    let mut garbage_bytes = 0;
    let mut chosen = None;
    let mut is_worth_it = false;
    for file in database {
        (live_bytes, garbage_bytes) = (live_bytes + file.live_bytes, garbage_bytes + file.garbage_bytes);
        is_worth_it |= garbage_bytes > live_bytes / MIN_GAIN_DIVISOR;
        if chosen.is_none() || live_bytes <= budget {
            chosen = Some((file.number, live_bytes));
        }
    }
    if is_worth_it { chosen } else { None }
}
