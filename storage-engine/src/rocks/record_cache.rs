//! Record cache: the metadata records that snapshots have read lately, and the keys that they found absent. Nearly every
//! request reads the same few records, such as its bucket, and a lookup in RocksDB costs thousands of instructions.
//!
//! Invariant: a snapshot uses a slot only if every write to the slot's keys that has begun so far had ended before the
//! snapshot was taken. The snapshot and the current state then agree on these keys, so the cache changes no answer.
//! Every write goes through `RecordCache::write`, and the cache is empty when the database is opened.

use bytes::Bytes;
use onggi_types::error::Result;
use parking_lot::Mutex;

use super::ColumnFamily;
use super::overlay::Change;

/// The column family whose records are cached.
pub(super) const CACHED: ColumnFamily = ColumnFamily::Metadata;

/// A key can only be in the slot that its hash selects, where it replaces the key that was read before.
const SLOTS: usize = 2048;

/// The most bytes of a key and its value. This limits the records of a disk's cache to 2 MiB.
const RECORD_BYTES_MAX: usize = 1024;

/// The number of writes that have ended.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Generation(u64);

pub(super) struct RecordCache {
    state: Mutex<State>,
}

struct State {
    generation: Generation,
    slots: Vec<Slot>,
}

#[derive(Clone, Default)]
struct Slot {
    /// The changes to keys of this slot that are being written.
    writes: usize,
    /// When the last write to a key of this slot ended.
    written_at: Generation,
    record: Option<Record>,
}

#[derive(Clone)]
struct Record {
    key: Vec<u8>,
    /// `None` if the database does not have the key.
    value: Option<Bytes>,
}

impl RecordCache {
    pub fn new() -> Self {
        Self { state: Mutex::new(State { generation: Generation::default(), slots: vec![Slot::default(); SLOTS] }) }
    }

    /// Returns the generation for a snapshot. Call this *before* taking the snapshot.
    pub fn generation(&self) -> Generation {
        self.state.lock().generation
    }

    /// Returns the value of `key` in a snapshot of generation `at`. `read` reads it from that snapshot.
    pub fn get(
        &self,
        key: &[u8],
        at: Generation,
        read: impl FnOnce() -> Result<Option<Bytes>>,
    ) -> Result<Option<Bytes>> {
        let index = slot_index(key);
        {
            let state = self.state.lock();
            let slot = &state.slots[index];
            if let Some(record) = &slot.record
                && slot.is_unchanged_since(at)
                && record.key == key
            {
                return Ok(record.value.clone());
            }
        }
        let value = read()?;
        if fits(key, value.as_deref()) {
            let record = Record { key: key.to_vec(), value: value.clone() };
            let mut state = self.state.lock();
            let slot = &mut state.slots[index];
            if slot.is_unchanged_since(at) {
                slot.record = Some(record);
            }
        }
        Ok(value)
    }

    /// Runs `write`, which makes `changes` to the cached column family. If it fails, the state of the changed keys is
    /// unknown, so their slots are never used again.
    pub fn write(&self, changes: Vec<Change>, write: impl FnOnce() -> Result<()>) -> Result<()> {
        if changes.is_empty() {
            return write();
        }
        let indexes = self.begin_write(changes);
        write()?;
        let mut state = self.state.lock();
        state.generation.0 += 1;
        let generation = state.generation;
        for index in indexes {
            let slot = &mut state.slots[index];
            slot.writes -= 1;
            slot.written_at = generation;
        }
        Ok(())
    }

    /// Closes the slots that the changes touch, and returns their indexes.
    fn begin_write(&self, changes: Vec<Change>) -> Vec<usize> {
        let mut indexes = Vec::with_capacity(changes.len());
        for change in changes {
            let (key, value) = match change {
                Change::Put { key, value, .. } => (key, Some(value)),
                Change::Delete { key, .. } => (key, None),
                Change::DeleteRange { .. } => {
                    for slot in &mut self.state.lock().slots {
                        slot.writes += 1;
                        slot.record = None;
                    }
                    indexes.extend(0..SLOTS);
                    continue;
                }
            };
            let index = slot_index(&key);
            self.state.lock().slots[index].begin_write(&key, value);
            indexes.push(index);
        }
        indexes
    }
}

impl Slot {
    fn is_unchanged_since(&self, at: Generation) -> bool {
        self.writes == 0 && self.written_at <= at
    }

    fn begin_write(&mut self, key: &[u8], value: Option<Bytes>) {
        self.writes += 1;
        let Some(record) = self.record.as_mut().filter(|record| record.key == key) else { return };
        // Only the database knows the order of two writes that overlap.
        if self.writes == 1 && fits(key, value.as_deref()) {
            record.value = value;
        } else {
            self.record = None;
        }
    }
}

fn slot_index(key: &[u8]) -> usize {
    crc32fast::hash(key) as usize % SLOTS
}

fn fits(key: &[u8], value: Option<&[u8]>) -> bool {
    key.len() + value.map_or(0, <[u8]>::len) <= RECORD_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use onggi_types::error::{Error, ErrorKind};

    use super::{CACHED, Generation, RECORD_BYTES_MAX, RecordCache, slot_index};
    use crate::disk::Poison;
    use crate::rocks::overlay::Change;
    use crate::rocks::{ColumnFamily, Durability, Rocks, RocksOptions, WriteBatch};

    fn put(value: &'static str) -> Vec<Change> {
        vec![Change::Put { cf: CACHED, key: b"key".to_vec(), value: value.into() }]
    }

    /// Reads from a snapshot in which the key has the value `stored`.
    fn get(cache: &RecordCache, at: Generation, stored: &'static str) -> Bytes {
        cache.get(b"key", at, || Ok(Some(stored.into()))).unwrap().unwrap()
    }

    #[test]
    fn a_record_stays_cached_when_it_is_written() {
        let cache = RecordCache::new();
        assert_eq!(get(&cache, cache.generation(), "old"), "old");
        assert_eq!(get(&cache, cache.generation(), "not read"), "old");
        cache.write(put("new"), || Ok(())).unwrap();
        assert_eq!(get(&cache, cache.generation(), "not read"), "new");
    }

    #[test]
    fn a_snapshot_from_during_a_write_does_not_use_the_cache() {
        let cache = RecordCache::new();
        let at = cache.generation();
        get(&cache, at, "old");
        let write = || {
            assert_eq!(get(&cache, cache.generation(), "old"), "old");
            Ok(())
        };
        cache.write(put("new"), write).unwrap();
        assert_eq!(get(&cache, at, "old"), "old");
        assert_eq!(get(&cache, cache.generation(), "new"), "new");
    }

    #[test]
    fn a_read_that_a_write_overtakes_is_not_cached() {
        let cache = RecordCache::new();
        let read = || cache.write(put("new"), || Ok(())).map(|()| Some("old".into()));
        assert_eq!(cache.get(b"key", cache.generation(), read).unwrap().unwrap(), "old");
        assert_eq!(get(&cache, cache.generation(), "new"), "new");
    }

    #[test]
    fn the_database_is_read_after_writes_that_overlap_or_fail() {
        let cache = RecordCache::new();
        get(&cache, cache.generation(), "old");
        cache.write(put("outer"), || cache.write(put("inner"), || Ok(()))).unwrap();
        assert_eq!(get(&cache, cache.generation(), "outer"), "outer");
        cache.write(put("lost"), || Err(Error::new(ErrorKind::DiskFailed, "write"))).unwrap_err();
        assert_eq!(get(&cache, cache.generation(), "outer"), "outer");
    }

    #[test]
    fn every_snapshot_keeps_its_state_through_every_kind_of_write() {
        let directory = tempfile::tempdir().unwrap();
        let rocks = Rocks::open(directory.path(), &RocksOptions::default(), Poison::default()).unwrap();
        let mut candidates = (0..u32::MAX).map(u32::to_be_bytes);
        let same_slot = candidates.find(|other| slot_index(other) == slot_index(b"key")).unwrap();
        let steps: [&dyn Fn(&mut WriteBatch); 9] = [
            &|batch| batch.put(CACHED, b"key", b"1"),
            &|batch| batch.put(CACHED, b"key", b"2"),
            &|batch| batch.put(CACHED, &same_slot, b"other"),
            &|batch| batch.put(ColumnFamily::InlinePayload, b"key", b"payload"),
            &|batch| batch.delete(CACHED, b"key"),
            &|batch| batch.put(CACHED, b"key", &[7; RECORD_BYTES_MAX]),
            &|batch| batch.delete_keys(CACHED, b"a", b"z", 1),
            &|batch| batch.put(CACHED, b"key", b"3"),
            &|batch| batch.delete_range(CACHED, b"a", b"z"),
        ];
        let mut states = Vec::new();
        for step in steps {
            let mut batch = rocks.batch();
            step(&mut batch);
            rocks.write(batch, Durability::Unlogged).unwrap();
            // `Rocks::get` does not use the cache.
            states.push((rocks.snapshot(), rocks.get(CACHED, b"key").unwrap(), rocks.get(CACHED, &same_slot).unwrap()));
            for (snapshot, value, other) in states.iter().rev() {
                assert_eq!(snapshot.get(CACHED, b"key").unwrap(), *value);
                assert_eq!(snapshot.get(CACHED, &same_slot).unwrap(), *other);
                assert_eq!(snapshot.get(CACHED, b"key").unwrap(), *value);
            }
        }
    }
}
