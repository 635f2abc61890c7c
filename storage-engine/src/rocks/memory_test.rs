//! Compares the in-memory database with RocksDB: the same operations must give the same results.

use onggi_tasks::simulation;

use super::{ColumnFamily, Direction, Durability, KeyRange, MemoryDatabase, Rocks, RocksOptions, Scan, Snapshot};
use crate::disk::Poison;
use crate::env::simulated_disk::Crash;

const META: ColumnFamily = ColumnFamily::Metadata;
const LOG: ColumnFamily = ColumnFamily::RaftLog;

fn roll(bound: u64) -> u64 {
    simulation::next_random().expect("a simulation") % bound
}

fn in_memory() -> (MemoryDatabase, Rocks) {
    let database = MemoryDatabase::default();
    (database.clone(), Rocks::in_memory(database, Poison::default()))
}

/// There are few different keys, so that operations affect the same ones.
fn key() -> Vec<u8> {
    (0..=roll(2)).map(|_| b'a' + roll(4) as u8).collect()
}

fn range() -> KeyRange {
    match roll(4) {
        0 => KeyRange::all(),
        1 => KeyRange::prefix(key()),
        2 => KeyRange::starting_at(key()),
        // The end of this range is sometimes before its start.
        _ => KeyRange::new(key(), key()),
    }
}

fn entries(mut scan: Scan<'_>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut entries = Vec::new();
    while let Some((key, value)) = scan.next_entry().expect("scans") {
        entries.push((key.to_vec(), value.to_vec()));
    }
    assert_eq!(scan.next_entry().expect("scans"), None, "the end is the end");
    entries
}

#[test]
fn the_memory_backend_answers_as_rocksdb_does() {
    for seed in 0..8 {
        simulation::run(seed, || {
            let directory = tempfile::tempdir().expect("directory");
            let real = Rocks::open(directory.path(), &RocksOptions::default(), Poison::default()).expect("opens");
            let both = [real, in_memory().1];
            let mut snapshots: Vec<[Snapshot; 2]> = Vec::new();
            for _ in 0..300 {
                step(&both, &mut snapshots);
            }
        });
    }
}

fn step(both: &[Rocks; 2], snapshots: &mut Vec<[Snapshot; 2]>) {
    match roll(10) {
        0..4 => write(both),
        4 => {
            let cf = META;
            let key = key();
            let [real, memory] = both.each_ref().map(|rocks| rocks.get(cf, &key).expect("reads"));
            assert_eq!(real, memory);
            let [real, memory] = both.each_ref().map(|rocks| rocks.get_persisted(cf, &key).expect("reads"));
            assert_eq!(real, memory);
        }
        5 | 6 => {
            let range = range();
            let direction = [Direction::Forward, Direction::Reverse][roll(2) as usize];
            for cf in [META, LOG] {
                let [real, memory] = both.each_ref().map(|rocks| entries(rocks.scan(cf, &range, direction)));
                assert_eq!(real, memory, "{range:?} {direction:?}");
            }
        }
        7 => snapshots.push(both.each_ref().map(Rocks::snapshot)),
        8 if !snapshots.is_empty() => {
            let at = roll(snapshots.len() as u64) as usize;
            let range = range();
            let key = key();
            let seen = snapshots[at].each_ref().map(|snapshot| {
                (entries(snapshot.scan(META, &range, Direction::Forward)), snapshot.get(META, &key).expect("reads"))
            });
            assert_eq!(seen[0], seen[1]);
            snapshots.truncate(4);
        }
        _ => both.iter().for_each(|rocks| rocks.flush().expect("flushes")),
    }
}

fn write(both: &[Rocks; 2]) {
    let logged = roll(2) == 0;
    let cf = if logged { LOG } else { META };
    let mut batches = both.each_ref().map(Rocks::batch);
    for _ in 0..=roll(3) {
        let other = key();
        let key = key();
        let change = roll(5);
        let value = roll(1000).to_be_bytes();
        for batch in &mut batches {
            match change {
                0 => batch.delete(cf, &key),
                1 if key <= other => batch.delete_range(cf, &key, &other),
                _ => batch.put(cf, &key, &value),
            }
        }
    }
    let durability = if logged { Durability::Logged } else { Durability::Unlogged };
    for (rocks, batch) in both.iter().zip(batches) {
        rocks.write(batch, durability).expect("writes");
    }
}

/// Returns the keys in the log and in the metadata that survive `crash`. In the log, one key was synced, and two were
/// written after it. In the metadata, one key was flushed, and one was not.
fn keys_after_crash(crash: Crash, dice: u64) -> String {
    let (database, rocks) = in_memory();
    let write = |cf, key: &str, durability| {
        let mut batch = rocks.batch();
        batch.put(cf, key.as_bytes(), b"");
        rocks.write(batch, durability).expect("writes");
    };
    write(META, "flushed", Durability::Unlogged);
    rocks.flush().expect("flushes");
    write(META, "unflushed", Durability::Unlogged);
    write(LOG, "1 synced", Durability::Synced);
    write(LOG, "2 logged", Durability::Logged);
    write(LOG, "3 logged", Durability::Logged);
    let left = Rocks::in_memory(database.after_crash(crash, &mut || dice), Poison::default());
    let keys = [LOG, META].map(|cf| entries(left.scan(cf, &KeyRange::all(), Direction::Forward)));
    let text = |(key, _): &(Vec<u8>, Vec<u8>)| String::from_utf8_lossy(key).into_owned();
    keys.iter().flatten().map(text).collect::<Vec<_>>().join(", ")
}

#[test]
fn a_crash_leaves_the_synced_writes_and_a_prefix_of_the_rest() {
    assert_eq!(keys_after_crash(Crash::Kill, 0), "1 synced, 2 logged, 3 logged, flushed");
    assert_eq!(keys_after_crash(Crash::LoseAll, 0), "1 synced, flushed");
    assert_eq!(keys_after_crash(Crash::SomeWrites, 0), "1 synced, flushed");
    assert_eq!(keys_after_crash(Crash::SomeWrites, 1), "1 synced, 2 logged, flushed");
    assert_eq!(keys_after_crash(Crash::SomeSectors, 2), "1 synced, 2 logged, 3 logged, flushed");
}
