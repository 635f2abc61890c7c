//! Tests that RocksDB reclaims the space of deleted data, on a disk whose size the test sets, and that scans stop
//! stepping over deleted rows.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use onggi_types::error::ErrorKind;
use onggi_types::id::mix64;
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
use tokio_util::sync::CancellationToken;

use super::compactor::{BlobFile, Compactor, oldest_to_rewrite};
use super::{ColumnFamily, Direction, Durability, KeyRange, Rocks, RocksOptions};
use crate::disk::{Health, Reserve};
use crate::env::{DiskFile, FileSystem, OpenMode};

const PAYLOADS: ColumnFamily = ColumnFamily::InlinePayload;
const PAYLOAD_BYTES: u64 = 16 << 10;
const RESERVE: Reserve = Reserve { store_bytes: 64 << 20, change_bytes: 32 << 20, vote_bytes: 1 << 20 };

/// A disk that contains only the tables and blob files of one database.
struct SmallDisk {
    rocks: Rocks,
    bytes: AtomicU64,
}

impl FileSystem for SmallDisk {
    fn open(&self, _: &Path, _: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        unreachable!()
    }

    fn list(&self, _: &Path) -> io::Result<Vec<PathBuf>> {
        unreachable!()
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn create_directory(&self, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        Ok(self.total_bytes(path)?.saturating_sub(self.rocks.status().file_bytes))
    }

    fn total_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(self.bytes.load(Ordering::Relaxed))
    }
}

struct Bench {
    rocks: Rocks,
    disk: Arc<SmallDisk>,
    health: Arc<Health>,
    compactor: Compactor,
    _directory: tempfile::TempDir,
}

/// Returns a payload that cannot be compressed.
fn payload(number: u64) -> Vec<u8> {
    (0..PAYLOAD_BYTES / 8).flat_map(|at| mix64(number << 32 | at).to_le_bytes()).collect()
}

/// Four owners take turns, so that each blob file has keys from all over the column family.
fn key(number: u64) -> Vec<u8> {
    [number % 4, number].map(u64::to_be_bytes).concat()
}

impl Bench {
    /// Creates a database with 48 MiB in twelve files.
    fn new(cf: ColumnFamily) -> Self {
        let directory = tempfile::tempdir().expect("directory");
        let rocks = Rocks::open(directory.path(), &RocksOptions::default(), Default::default()).expect("opens");
        let disk = Arc::new(SmallDisk { rocks: rocks.clone(), bytes: AtomicU64::new(1 << 40) });
        let health = Arc::new(Health::new(disk.clone(), PathBuf::new(), RESERVE).expect("has a size"));
        for file in 0..12 {
            let mut batch = rocks.batch();
            (file * 256..(file + 1) * 256).for_each(|number| batch.put(cf, &key(number), &payload(number)));
            rocks.write(batch, durability(cf)).expect("writes");
            rocks.flush().expect("flushes");
        }
        let compactor = Compactor::new(rocks.clone(), health.clone()).expect("has files");
        Self { rocks, disk, health, compactor, _directory: directory }
    }

    fn used_mib(&self) -> u64 {
        let usages = ColumnFamily::ALL.map(|cf| self.rocks.inner.database.files().expect("files").usage(cf));
        usages.iter().map(|usage| usage.table_bytes + usage.blob_bytes).sum::<u64>() >> 20
    }

    fn leave_free(&self, bytes: u64) {
        self.disk.bytes.store((self.used_mib() << 20) + bytes, Ordering::Relaxed);
    }

    fn delete(&self, numbers: impl Iterator<Item = u64>) {
        let mut batch = self.rocks.batch();
        numbers.for_each(|number| batch.delete(PAYLOADS, &key(number)));
        self.rocks.write(batch, Durability::Unlogged).expect("deletes");
    }

    /// Runs the compactor until it stays idle. Returns the number of steps that did something.
    fn settle(&mut self) -> usize {
        let mut steps = 0;
        let mut idle = 0;
        while idle < 3 {
            self.health.refresh().expect("measures");
            let has_worked = self.compactor.step().expect("steps");
            (steps, idle) = if has_worked { (steps + 1, 0) } else { (steps, idle + 1) };
            assert!(steps < 100, "the compactor does not come to rest");
        }
        steps
    }
}

fn durability(cf: ColumnFamily) -> Durability {
    if cf.is_logged() { Durability::Logged } else { Durability::Unlogged }
}

#[test]
fn a_full_disk_reclaims_scattered_deleted_payloads() {
    let mut bench = Bench::new(PAYLOADS);
    bench.delete((0..3072).step_by(4 + 1));
    assert_eq!((bench.settle(), bench.used_mib()), (0, 48), "with plenty of space, so little is not worth it");

    bench.leave_free(RESERVE.store_bytes);
    assert!(bench.settle() > 4, "the files do not fit into an eighth of the reserve at once");
    assert!(bench.used_mib() <= 40, "{} MiB", bench.used_mib());
    for number in 0..3072 {
        let found = bench.rocks.get(PAYLOADS, &key(number)).expect("reads");
        assert!(found.map(Vec::from) == (number % 5 > 0).then(|| payload(number)), "{number}");
    }
    assert_eq!(bench.settle(), 0, "an idle disk is left alone");
}

#[test]
fn payloads_are_not_copied_into_the_space_for_deletes() {
    let mut bench = Bench::new(PAYLOADS);
    bench.delete((0..3072).step_by(3));
    bench.leave_free(RESERVE.change_bytes);
    bench.settle();
    assert_eq!(bench.used_mib(), 48);
    // Files without a live payload need no copying, and deleting them frees space for rewriting the other files.
    bench.delete(1536..3072);
    bench.settle();
    assert!(bench.used_mib() <= 18, "{} MiB", bench.used_mib());
}

#[test]
fn deletes_before_a_restart_are_found_when_space_runs_out() {
    let mut bench = Bench::new(PAYLOADS);
    bench.delete(0..3072);
    bench.settle();
    assert_eq!(bench.used_mib(), 0, "much garbage goes on any disk");

    let mut bench = Bench::new(PAYLOADS);
    bench.leave_free(RESERVE.store_bytes);
    bench.delete(0..3072);
    bench.rocks.inner.activity.take();
    bench.settle();
    assert_eq!(bench.used_mib(), 0);
}

#[test]
fn a_purged_log_is_reclaimed_when_nothing_more_is_written() {
    let mut bench = Bench::new(ColumnFamily::RaftLog);
    let mut batch = bench.rocks.batch();
    batch.delete_keys(ColumnFamily::RaftLog, &key(0), &key(3), 2304);
    bench.rocks.write(batch, Durability::Logged).expect("purges");
    bench.settle();
    assert_eq!(bench.used_mib(), 12);
}

#[test]
fn blob_files_are_rewritten_from_the_oldest_on_if_any_start_of_them_pays() {
    let chosen = |sizes: &[(u64, u64)], budget| {
        let file = |(number, &(live_bytes, garbage_bytes))| BlobFile { number, live_bytes, garbage_bytes };
        oldest_to_rewrite(&(1..).zip(sizes).map(file).collect::<Vec<_>>(), budget)
    };
    assert_eq!(chosen(&[(400, 100), (400, 100), (400, 100)], 1000), Some((2, 800)));
    assert_eq!(chosen(&[(400, 0), (400, 100)], 100), Some((1, 400)), "on the way to the garbage");
    assert_eq!(chosen(&[(4000, 0), (400, 40)], 9000), None);
    assert_eq!(chosen(&[], 9000), None);
}

#[test]
fn a_scan_soon_steps_over_no_deleted_records() {
    let mut bench = Bench::new(PAYLOADS);
    let write = |is_delete: bool| {
        let mut batch = bench.rocks.batch();
        for number in 0..5000_u64 {
            if is_delete {
                batch.delete(ColumnFamily::Metadata, &number.to_be_bytes())
            } else {
                batch.put(ColumnFamily::Metadata, &number.to_be_bytes(), b"record")
            }
        }
        batch.put(ColumnFamily::Metadata, b"last", b"record");
        bench.rocks.write(batch, Durability::Unlogged).expect("writes");
    };
    write(false);
    bench.rocks.flush().expect("flushes");
    write(true);
    let rocks = bench.rocks.clone();
    let skipped = || {
        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut counts = PerfContext::default();
        counts.reset();
        let mut scan = rocks.scan(ColumnFamily::Metadata, &KeyRange::all(), Direction::Forward);
        assert_eq!(scan.next_entry().expect("scans").map(|(key, _)| key.to_vec()), Some(b"last".to_vec()));
        counts.metric(PerfMetric::InternalDeleteSkippedCount)
    };
    assert_eq!(skipped(), 5000);
    bench.settle();
    let end = Instant::now() + Duration::from_secs(60);
    while skipped() > 0 {
        assert!(Instant::now() < end, "{} deleted records are left", skipped());
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Fewer deletes than cause a flush or a compaction by themselves.
const CONSUMED: u64 = 400;

/// A queue whose middle row is the only one left, so that scans from both ends step over `CONSUMED` tombstones.
struct Queue {
    rocks: Rocks,
    cf: ColumnFamily,
    prefix: u8,
}

impl Queue {
    fn filled(rocks: &Rocks, cf: ColumnFamily, prefix: u8) -> Self {
        let queue = Self { rocks: rocks.clone(), cf, prefix };
        let mut batch = rocks.batch();
        (0..=2 * CONSUMED).for_each(|number| batch.put(cf, &queue.key(number), b"row"));
        rocks.write(batch, Durability::Unlogged).expect("writes");
        queue
    }

    fn key(&self, number: u64) -> Vec<u8> {
        [&[self.prefix][..], &number.to_be_bytes()[..]].concat()
    }

    fn consume(&self) {
        let mut batch = self.rocks.batch();
        for number in (0..=2 * CONSUMED).filter(|number| *number != CONSUMED) {
            batch.delete(self.cf, &self.key(number));
        }
        self.rocks.write(batch, Durability::Unlogged).expect("deletes");
    }

    /// Reads the first row, and returns the number of tombstones before it.
    fn poll(&self, direction: Direction) -> u64 {
        let counts = PerfContext::default();
        let before = counts.metric(PerfMetric::InternalDeleteSkippedCount);
        let mut scan = self.rocks.scan(self.cf, &KeyRange::prefix([self.prefix]), direction);
        assert_eq!(scan.next_entry().expect("scans").map(|(key, _)| key.to_vec()), Some(self.key(CONSUMED)));
        counts.metric(PerfMetric::InternalDeleteSkippedCount) - before
    }

    fn poll_often(&self, direction: Direction) {
        for _ in 0..300 {
            self.poll(direction);
        }
    }
}

#[test]
fn tombstones_that_are_scanned_often_are_removed_from_memtables_and_tables() {
    let mut bench = Bench::new(PAYLOADS);
    let cases = [
        (ColumnFamily::Metadata, Direction::Forward, false),
        (ColumnFamily::Metadata, Direction::Reverse, true),
        (ColumnFamily::ChunkIndex, Direction::Forward, true),
        (ColumnFamily::ChunkIndex, Direction::Reverse, false),
    ];
    for (prefix, (cf, direction, is_flushed)) in (0..).zip(cases) {
        // A new compactor has not used up its rate limit.
        bench.compactor = Compactor::new(bench.rocks.clone(), bench.health.clone()).expect("has files");
        let queue = Queue::filled(&bench.rocks, cf, prefix);
        if is_flushed {
            bench.rocks.flush().expect("flushes");
        }
        queue.consume();
        if is_flushed {
            bench.rocks.flush().expect("flushes");
        }
        queue.poll(direction);
        bench.settle();
        assert!(queue.poll(direction) >= CONSUMED, "case {prefix}: one scan is not worth a compaction");
        queue.poll_often(direction);
        bench.settle();
        assert_eq!(queue.poll(direction), 0, "case {prefix}");
    }
}

#[test]
fn slow_scans_cause_no_flush_on_a_full_disk_and_take_nothing_from_a_snapshot() {
    let mut bench = Bench::new(PAYLOADS);
    let queue = Queue::filled(&bench.rocks, ColumnFamily::Metadata, 0);
    let snapshot = bench.rocks.snapshot();
    queue.consume();
    let is_flushed = || queue.rocks.get_persisted(queue.cf, &queue.key(CONSUMED)).expect("reads").is_some();

    bench.leave_free(0);
    queue.poll_often(Direction::Forward);
    bench.settle();
    assert!(!is_flushed());

    bench.leave_free(1 << 40);
    queue.poll_often(Direction::Forward);
    bench.settle();
    assert!(is_flushed());
    for number in 0..=2 * CONSUMED {
        assert!(snapshot.get(queue.cf, &queue.key(number)).expect("reads").is_some(), "{number}");
    }
}

#[tokio::test]
async fn the_running_compactor_removes_scanned_tombstones_and_stops() {
    let bench = Bench::new(PAYLOADS);
    let queue = Queue::filled(&bench.rocks, ColumnFamily::Metadata, 0);
    queue.consume();
    let compactor = Compactor::new(bench.rocks.clone(), bench.health.clone()).expect("has files");
    let stop = CancellationToken::new();
    let poll = async {
        let end = Instant::now() + Duration::from_secs(60);
        while queue.poll(Direction::Forward) > 0 {
            assert!(Instant::now() < end, "the tombstones are still there");
            tokio::task::yield_now().await;
        }
        stop.cancel();
    };
    tokio::join!(compactor.run(stop.clone()), poll);
}

#[test]
fn a_scan_that_must_not_block_gives_up_on_a_long_run_of_tombstones() {
    let directory = tempfile::tempdir().expect("directory");
    let rocks = Rocks::open(directory.path(), &RocksOptions::default(), Default::default()).expect("opens");
    let mut batch = rocks.batch();
    (0..2000_u64).for_each(|number| batch.delete(ColumnFamily::Metadata, &number.to_be_bytes()));
    batch.put(ColumnFamily::Metadata, b"last", b"record");
    rocks.write(batch, Durability::Unlogged).expect("writes");
    let first_key = |only_in_memory: bool| {
        let mut snapshot = rocks.snapshot();
        snapshot.only_in_memory(only_in_memory);
        let mut scan = snapshot.scan(ColumnFamily::Metadata, &KeyRange::all(), Direction::Forward);
        let key = scan.next_entry().map(|entry| entry.map(|(key, _)| key.to_vec()));
        key.map_err(|error| error.kind)
    };
    assert_eq!(first_key(true), Err(ErrorKind::WouldBlock));
    assert_eq!(first_key(false), Ok(Some(b"last".to_vec())));
}
