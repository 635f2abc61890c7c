//! A database that is read-only for lack of space behaves like a writable one, and loses nothing that was synced.

use std::collections::BTreeMap;
use std::path::Path;

use onggi_types::error::{DiskFault, ErrorKind, Result};
use proptest::prelude::*;
use tempfile::TempDir;

use super::{ColumnFamily, Direction, Durability, KeyRange, Rocks, RocksOptions, Scan};
use crate::disk::Poison;
use crate::env::{FileSystem, RealDisk};

const LOG: ColumnFamily = ColumnFamily::RaftLog;
const RECORDS: ColumnFamily = ColumnFamily::Metadata;
const PLENTY: u64 = 0;
const NO_SPACE: u64 = u64::MAX;

fn directory() -> Option<TempDir> {
    let directory = TempDir::new().unwrap();
    if RealDisk.copies_on_write(directory.path()) {
        onggi_not_tested::not_tested!("the file system does not overwrite in place");
        return None;
    }
    Some(directory)
}

fn open(path: &Path, writable_free_bytes: u64) -> Result<Rocks> {
    let options = RocksOptions { journal_bytes: 1 << 20, writable_free_bytes, ..RocksOptions::default() };
    let rocks = Rocks::open(path, &options, Poison::default())?;
    assert_eq!(rocks.is_degraded(), writable_free_bytes == NO_SPACE);
    Ok(rocks)
}

fn put(rocks: &Rocks, cf: ColumnFamily, key: u8) {
    let mut batch = rocks.batch();
    batch.put(cf, &[key], &[key]);
    rocks.write(batch, if cf.is_logged() { Durability::Synced } else { Durability::Unlogged }).unwrap();
}

fn entries(mut scan: Scan<'_>) -> Vec<(u8, u8)> {
    let mut entries = Vec::new();
    while let Some((key, value)) = scan.next_entry().unwrap() {
        entries.push((key[0], value[0]));
    }
    entries
}

fn keys(rocks: &Rocks, cf: ColumnFamily) -> Vec<u8> {
    entries(rocks.scan(cf, &KeyRange::all(), Direction::Forward)).into_iter().map(|(key, _)| key).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn reads_snapshots_and_later_opens_agree_with_a_map(
        steps in proptest::collection::vec((0..4u8, 0..16u8, 0..16u8), 1..60),
    ) {
        let Some(directory) = directory() else { return Ok(()) };
        let mut model: BTreeMap<u8, u8> = (0..16).step_by(2).map(|key| (key, key)).collect();
        let rocks = open(directory.path(), PLENTY).unwrap();
        model.keys().for_each(|key| put(&rocks, LOG, *key));
        drop(rocks);

        let rocks = open(directory.path(), NO_SPACE).unwrap();
        let mut moments = Vec::new();
        for (kind, key, other) in steps {
            let mut batch = rocks.batch();
            match kind {
                0 => {
                    batch.delete(LOG, &[key]);
                    model.remove(&key);
                }
                1 if key < other => {
                    batch.delete_range(LOG, &[key], &[other]);
                    model.retain(|stored, _| !(key..other).contains(stored));
                }
                _ => {
                    batch.put(LOG, &[key], &[other]);
                    model.insert(key, other);
                }
            }
            rocks.write(batch, Durability::Logged).unwrap();
            prop_assert_eq!(rocks.get(LOG, &[other]).unwrap().map(|value| value[0]), model.get(&other).copied());
            moments.push((rocks.snapshot(), model.clone(), key, other));
        }
        for (snapshot, model, from, to) in moments {
            prop_assert_eq!(snapshot.get(LOG, &[to]).unwrap().map(|value| value[0]), model.get(&to).copied());
            let range = KeyRange::new([from], [to]);
            let mut expected: Vec<(u8, u8)> = model.into_iter().filter(|(key, _)| (from..to).contains(key)).collect();
            prop_assert_eq!(&entries(snapshot.scan(LOG, &range, Direction::Forward)), &expected);
            expected.reverse();
            prop_assert_eq!(&entries(snapshot.scan(LOG, &range, Direction::Reverse)), &expected);
        }
        drop(rocks);
        let expected: Vec<(u8, u8)> = model.into_iter().collect();
        for space in [NO_SPACE, PLENTY, NO_SPACE] {
            let rocks = open(directory.path(), space).unwrap();
            prop_assert_eq!(&entries(rocks.scan(LOG, &KeyRange::all(), Direction::Forward)), &expected);
        }
    }
}

#[test]
fn nothing_counts_as_flushed_while_the_database_is_read_only() {
    let Some(directory) = directory() else { return };
    let rocks = open(directory.path(), PLENTY).unwrap();
    put(&rocks, RECORDS, 1);
    rocks.flush().unwrap();
    drop(rocks);

    let rocks = open(directory.path(), NO_SPACE).unwrap();
    put(&rocks, RECORDS, 2);
    assert_eq!(rocks.flush().unwrap_err().kind, ErrorKind::Full);
    assert_eq!(keys(&rocks, RECORDS), [1, 2]);
    assert_eq!([1, 2].map(|key| rocks.get_persisted(RECORDS, &[key]).unwrap().is_some()), [true, false]);
    put(&rocks, LOG, 3);
    drop(rocks);
    assert_eq!(keys(&open(directory.path(), PLENTY).unwrap(), LOG), [3]);
}

#[test]
fn data_after_a_torn_frame_never_comes_back() {
    let Some(directory) = directory() else { return };
    let path = directory.path().join("journal");
    drop(open(directory.path(), PLENTY).unwrap());
    let rocks = open(directory.path(), NO_SPACE).unwrap();
    put(&rocks, LOG, 1);
    put(&rocks, LOG, 2);
    let torn = std::fs::read(&path).unwrap().len() - 1;
    put(&rocks, LOG, 3);
    drop(rocks);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[torn] ^= 1;
    std::fs::write(&path, bytes).unwrap();

    put(&open(directory.path(), NO_SPACE).unwrap(), LOG, 4);
    assert_eq!(keys(&open(directory.path(), PLENTY).unwrap(), LOG), [1, 4]);
}

#[test]
fn a_journal_does_not_hide_that_the_write_ahead_log_has_lost_its_end() {
    let Some(directory) = directory() else { return };
    let rocks = open(directory.path(), PLENTY).unwrap();
    (1..=3).for_each(|key| put(&rocks, LOG, key));
    drop(rocks);
    put(&open(directory.path(), NO_SPACE).unwrap(), LOG, 4);

    let files = RealDisk.list(directory.path()).unwrap().into_iter();
    let log = files.filter(|path| path.extension().is_some_and(|extension| extension == "log")).max().unwrap();
    let mut bytes = std::fs::read(&log).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&log, bytes).unwrap();
    for space in [NO_SPACE, PLENTY, PLENTY] {
        assert_eq!(open(directory.path(), space).err().unwrap().fault(), Some(DiskFault::DamagedDatabase));
    }
}
