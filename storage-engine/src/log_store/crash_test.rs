//! Tests power losses. Several groups make random calls, and then the disk is checked in many states in which a crash
//! could leave it. Synced data is untouched, and the rest of the write-ahead log is truncated, zeroed or overwritten at
//! random places. The store must recover to its state after one of the calls, and no earlier than the last completed
//! call.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use onggi_tasks::simulation;
use onggi_types::error::ErrorKind;

use super::{LogState, LogStore, LogStoreOptions};
use crate::disk::Poison;
use crate::env::Environment;
use crate::env::simulated_disk::{Crash, Fuse, SimulatedDisk};
use crate::rocks::{ColumnFamily, Durability, MemoryDatabase, Rocks, RocksOptions};

const GROUPS: u32 = 3;
const APPLIED: &[u8] = b"applied";
const CRASHES_PER_WINDOW: u64 = 20;

#[tokio::test]
async fn completed_changes_survive_and_nothing_is_invented() {
    crash_often(0..4, false).await;
}

#[tokio::test]
async fn completed_changes_survive_and_nothing_is_invented_on_a_hard_disk() {
    crash_often(4..8, true).await;
}

async fn crash_often(seeds: Range<u64>, rotates: bool) {
    let mut states = 0;
    let mut came_back_short = 0;
    for seed in seeds {
        let directory = temporary_directory();
        let mut run = Run::start(seed, open_on(directory.path(), rotates).expect("opens"));
        for _window in 0..2 {
            run.work(40).await;
            if run.dice.below(2) == 0 {
                run.rocks.flush().expect("flushes");
            }
            let synced = run.sync_point().await;
            let synced_image = Image::from_directory(directory.path());
            run.work(20).await;
            let last = run.sync_point().await;
            let image = Image::from_directory(directory.path());
            for crash in 0..CRASHES_PER_WINDOW {
                let damaged = image.after_power_loss(&synced_image, &mut run.dice).restore();
                let open = || open(damaged.path()).expect("opens after a power loss");
                let found = recover_and_compare(open, &run.history, synced, crash % 5 == 0).await;
                came_back_short += u64::from(found < last);
                states += 1;
            }
        }
    }
    assert_eq!(states, 4 * 2 * CRASHES_PER_WINDOW);
    assert!(came_back_short > states / 3, "only {came_back_short} of {states} crashes lost anything");
}

#[tokio::test]
async fn damage_before_the_sync_mark_is_noticed() {
    for seed in 100..104 {
        let place = temporary_directory();
        let mut run = Run::start(seed, open_on(place.path(), seed % 2 == 0).expect("opens"));
        run.work(20).await;
        run.sync_point().await;
        let early = Image::from_directory(place.path());
        run.work(20).await;
        run.sync_point().await;
        let image = Image::from_directory(place.path());
        let mut damaged = image.after_power_loss(&early, &mut run.dice);
        // Combine the final sync mark with an earlier state of the log.
        damaged.files.insert("log-mark".into(), image.files[Path::new("log-mark")].clone());
        damaged.cut_wal(&early);
        let directory = damaged.restore();
        let error = open(directory.path()).err().expect("refused");
        assert_eq!(error.kind, ErrorKind::Corrupt, "{error}");
    }
}

/// The in-memory database gives the same guarantees, so a simulation finds the same bugs as the real database would.
#[test]
fn the_in_memory_store_survives_crashes_in_the_same_way() {
    let came_back_short: u64 = (0..40).map(|seed| simulation::run(seed, || crash_in_memory(seed))).sum();
    assert!(came_back_short > 100, "only {came_back_short} crashes lost anything");
}

fn crash_in_memory(seed: u64) -> u64 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(async {
        let fs = SimulatedDisk::new(u64::MAX, Fuse::never());
        let database = MemoryDatabase::default();
        let mut run = Run::start(seed, open_in_memory(&fs, &database));
        let mut came_back_short = 0;
        for _window in 0..4 {
            run.work(40).await;
            if run.dice.below(2) == 0 {
                run.rocks.flush().expect("flushes");
            }
            let synced = run.sync_point().await;
            database.set_sync_time(Duration::from_millis(run.dice.below(3)));
            run.work(20).await;
            let last = run.history.len() - 1;
            for crash in Crash::ALL {
                let dice = &mut || run.dice.next();
                let fs = fs.after_crash(crash, dice, Fuse::never());
                let database = database.after_crash(crash, dice);
                let open = || open_in_memory(&fs, &database);
                let found = recover_and_compare(open, &run.history, synced, true).await;
                came_back_short += u64::from(found < last);
            }
        }
        came_back_short
    })
}

/// A running store, and its expected contents after each call.
struct Run {
    rocks: Rocks,
    store: LogStore,
    dice: Dice,
    history: Vec<Model>,
}

type Model = BTreeMap<u32, GroupModel>;

#[derive(Clone, Default, PartialEq, Debug)]
struct GroupModel {
    first: u64,
    entries: Vec<Bytes>,
    purged: Option<Bytes>,
    vote: Option<Bytes>,
    committed: Option<Bytes>,
}

impl GroupModel {
    fn next(&self) -> u64 {
        self.first + self.entries.len() as u64
    }
}

impl Run {
    fn start(seed: u64, (rocks, store): (Rocks, LogStore)) -> Self {
        let model = (0..GROUPS).map(|group| (group, GroupModel::default())).collect();
        Self { rocks, store, dice: Dice(seed), history: vec![model] }
    }

    async fn work(&mut self, calls: usize) {
        for _ in 0..calls {
            let group = self.dice.below(u64::from(GROUPS)) as u32;
            let mut model = self.history.last().expect("the empty one").clone();
            self.call(group, model.get_mut(&group).expect("group")).await;
            self.apply_unlogged();
            self.history.push(model);
        }
    }

    /// Writes the number of the call to a column family without a write-ahead log, as a state machine does beside the
    /// log.
    fn apply_unlogged(&self) {
        let mut batch = self.rocks.batch();
        batch.put(ColumnFamily::Metadata, APPLIED, &(self.history.len() as u64).to_be_bytes());
        self.rocks.write(batch, Durability::Unlogged).expect("writes");
    }

    async fn call(&mut self, group: u32, model: &mut GroupModel) {
        let value = Bytes::from(format!("value {}", self.history.len()));
        match self.dice.below(10) {
            0 => {
                self.store.save_vote(group, value.clone()).await.expect("saves");
                model.vote = Some(value);
            }
            1 => {
                self.store.save_committed(group, value.clone()).await.expect("saves");
                model.committed = Some(value);
            }
            2 if !model.entries.is_empty() => {
                let kept = self.dice.below(model.entries.len() as u64);
                let last = (model.first + kept).checked_sub(1);
                self.store.truncate_after(group, last).await.expect("truncates");
                model.entries.truncate(kept as usize);
            }
            3 if !model.entries.is_empty() => {
                let gone = self.dice.below(model.entries.len() as u64) + 1;
                self.store.purge_through(group, model.first + gone - 1, value.clone()).await.expect("purges");
                model.entries.drain(..gone as usize);
                model.first += gone;
                model.purged = Some(value);
            }
            _ => {
                let entries: Vec<(u64, Bytes)> =
                    (0..=self.dice.below(4)).map(|number| (model.next() + number, self.dice.bytes())).collect();
                model.entries.extend(entries.iter().map(|(_, entry)| entry.clone()));
                // The completion is not awaited, so that the next calls share its group commit.
                self.store.append(group, entries, |result| result.expect("appends")).await;
            }
        }
    }

    /// Makes all calls so far durable, and returns their number.
    async fn sync_point(&mut self) -> usize {
        let mut model = self.history.last().expect("the empty one").clone();
        let vote = Bytes::from(format!("sync {}", self.history.len()));
        self.store.save_vote(0, vote.clone()).await.expect("saves");
        model.get_mut(&0).expect("group").vote = Some(vote);
        self.history.push(model);
        self.history.len() - 1
    }
}

/// Checks that the disk has the state after one of the calls, and returns the number of that call.
async fn recover_and_compare(
    open: impl Fn() -> (Rocks, LogStore),
    history: &[Model],
    completed: usize,
    appends_afterwards: bool,
) -> usize {
    let (rocks, store) = open();
    let mut found = read_all(&store).await;
    let Some(position) = (completed..history.len()).find(|calls| history[*calls] == found) else {
        panic!("none of the states from call {completed} to {}:\n{found:#?}", history.len() - 1);
    };
    if let Some(applied) = rocks.get(ColumnFamily::Metadata, APPLIED).expect("reads") {
        let applied = u64::from_be_bytes(applied[..].try_into().expect("number"));
        assert!(applied <= position as u64, "applied up to {applied}, but the log ends at {position}");
    }
    if appends_afterwards {
        // Truncated entries must not reappear after new entries are appended.
        let entry = Bytes::from_static(b"after the crash");
        let group = found.get_mut(&1).expect("group");
        store.append(1, vec![(group.next(), entry.clone())], |result| result.expect("appends")).await;
        group.entries.push(entry);
        store.close().await.expect("closes");
        drop((rocks, store));
        let (_rocks, store) = open();
        assert_eq!(read_all(&store).await, found);
    }
    position
}

async fn read_all(store: &LogStore) -> Model {
    let mut model = Model::new();
    for group in 0..GROUPS {
        let LogState { first, last, purged, vote, committed, promised: _ } = store.state(group).expect("state");
        let entries = store.read(group, 0..u64::MAX, usize::MAX).await.expect("reads");
        assert_eq!(entries.first().map(|(index, _)| *index), first);
        assert_eq!(entries.last().map(|(index, _)| *index), last);
        // An empty log starts at the index of its next entry.
        let first = match first {
            Some(first) => first,
            None => next_of_empty(store, group).await,
        };
        let entries = entries.into_iter().map(|(_, entry)| entry).collect();
        model.insert(group, GroupModel { first, entries, purged, vote, committed });
    }
    model
}

async fn next_of_empty(store: &LogStore, group: u32) -> u64 {
    let log = store.shared.group(group);
    let next = log.lock().next();
    assert!(store.read(group, next..next + 1, 1).await.expect("reads").is_empty());
    next
}

fn open(directory: &Path) -> onggi_types::error::Result<(Rocks, LogStore)> {
    open_on(directory, false)
}

fn open_on(directory: &Path, is_rotational: bool) -> onggi_types::error::Result<(Rocks, LogStore)> {
    let poison = Poison::default();
    // RocksDB reserves as much space for a log as for a memtable, which takes time on an in-memory file system.
    let rocks_options = RocksOptions { write_buffer_bytes: 8 << 20, is_rotational, ..RocksOptions::default() };
    let rocks = Rocks::open(&directory.join("rocks"), &rocks_options, poison.clone())?;
    let options = LogStoreOptions { tail_bytes_max: 4096, is_rotational, ..LogStoreOptions::default() };
    let store = LogStore::open(directory, rocks.clone(), poison, &Environment::real(), options)?;
    Ok((rocks, store))
}

fn open_in_memory(fs: &SimulatedDisk, database: &MemoryDatabase) -> (Rocks, LogStore) {
    let rocks = Rocks::in_memory(database.clone(), Poison::default());
    let environment = Environment { fs: Arc::new(fs.clone()), ..Environment::real() };
    let options = LogStoreOptions { tail_bytes_max: 4096, ..LogStoreOptions::default() };
    let store = LogStore::open(Path::new("/drive"), rocks.clone(), Poison::default(), &environment, options);
    (rocks, store.expect("opens after a crash"))
}

/// The files of a disk at one moment.
#[derive(Clone)]
struct Image {
    files: BTreeMap<PathBuf, Vec<u8>>,
}

impl Image {
    fn from_directory(directory: &Path) -> Self {
        let mut files = BTreeMap::new();
        for below in ["", "rocks"] {
            for entry in std::fs::read_dir(directory.join(below)).expect("lists") {
                let path = entry.expect("entry").path();
                // RocksDB removes obsolete files in the background.
                if path.is_file()
                    && let Ok(bytes) = std::fs::read(&path)
                {
                    files.insert(path.strip_prefix(directory).expect("below").to_path_buf(), bytes);
                }
            }
        }
        Self { files }
    }

    fn restore(&self) -> tempfile::TempDir {
        let directory = temporary_directory();
        std::fs::create_dir(directory.path().join("rocks")).expect("creates");
        for (path, bytes) in &self.files {
            std::fs::write(directory.path().join(path), bytes).expect("writes");
        }
        directory
    }

    /// Returns this image with damage at or after the end of the write-ahead log of `synced`, and with the sync mark of
    /// `synced`.
    fn after_power_loss(&self, synced: &Self, dice: &mut Dice) -> Self {
        let mut image = self.clone();
        image.files.insert("log-mark".into(), synced.files[Path::new("log-mark")].clone());
        for (path, bytes) in image.files.iter_mut().filter(|(path, _)| is_wal(path)) {
            let durable = synced.files.get(path).map_or(0, |log| records_end(log));
            let end = records_end(bytes);
            let from = durable + dice.below((end - durable) as u64 + 1) as usize;
            let to = from + dice.below((end - from) as u64 + 1) as usize;
            match dice.below(4) {
                0 => bytes.truncate(from),
                // The size of a file can be durable before its blocks.
                1 => bytes[from..].fill(0),
                2 => bytes[from..to].fill(0),
                _ => bytes[from..to].iter_mut().for_each(|byte| *byte ^= dice.below(256) as u8),
            }
        }
        image
    }

    fn cut_wal(&mut self, earlier: &Self) {
        for (path, bytes) in self.files.iter_mut().filter(|(path, _)| is_wal(path)) {
            // A log that was padded with zeros keeps its padding.
            *bytes = earlier.files.get(path).cloned().unwrap_or_default();
        }
    }
}

/// Returns a temporary directory, in memory if possible. The image decides what was synced, not the device.
fn temporary_directory() -> tempfile::TempDir {
    let in_memory = Path::new("/dev/shm");
    let directory = if in_memory.is_dir() { tempfile::tempdir_in(in_memory) } else { tempfile::tempdir() };
    directory.expect("directory")
}

/// Returns the end of the records, without the zeros that pad a log on a hard disk. Each record in these tests ends
/// with a round number or a text, so its last byte is not 0.
fn records_end(log: &[u8]) -> usize {
    log.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

fn is_wal(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

/// A SplitMix64 generator, so that a seed gives the same run on every machine.
struct Dice(u64);

impl Dice {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    /// Returns random bytes, which are mostly few, and sometimes more than a block of the write-ahead log (32 KiB).
    fn bytes(&mut self) -> Bytes {
        let length = if self.below(12) == 0 { self.below(50_000) } else { self.below(300) };
        (0..length).map(|_| self.next() as u8).collect()
    }
}
