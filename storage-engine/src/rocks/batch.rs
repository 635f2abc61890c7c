//! A write batch: changes that take effect together or not at all, in the order in which they were added.
//! Invariant: a batch has changes of logged or of unlogged column families, but not of both, because a crash would keep
//! only half of it.

use bytes::Bytes;

use super::compactor::Deletes;
use super::overlay::Change;
use super::record_cache::CACHED;
use super::{Changes, ColumnFamily, Durability, Rocks};

pub struct WriteBatch {
    rocks: Rocks,
    changes: Changes,
    /// Copies of the changes: all of them for the overlay if the database is read-only, and otherwise those that
    /// concern the record cache.
    copies: Vec<Change>,
    has_logged: bool,
    has_unlogged: bool,
    pub(super) deletes: [Deletes; ColumnFamily::ALL.len()],
}

impl WriteBatch {
    pub(super) fn new(rocks: Rocks) -> Self {
        let changes = rocks.inner.database.changes();
        Self { rocks, changes, copies: Vec::new(), has_logged: false, has_unlogged: false, deletes: Default::default() }
    }

    pub fn put(&mut self, cf: ColumnFamily, key: &[u8], value: &[u8]) {
        self.mark(cf);
        self.copy(cf, || Change::Put { cf, key: key.to_vec(), value: Bytes::copy_from_slice(value) });
        self.rocks.inner.database.put(&mut self.changes, cf, key, value);
    }

    pub fn delete(&mut self, cf: ColumnFamily, key: &[u8]) {
        self.mark(cf);
        self.deletes[cf as usize].keys += 1;
        self.copy(cf, || Change::Delete { cf, key: key.to_vec() });
        self.rocks.inner.database.delete(&mut self.changes, cf, key);
    }

    /// Deletes the keys from `from` up to, but not including, `to`.
    pub fn delete_range(&mut self, cf: ColumnFamily, from: &[u8], to: &[u8]) {
        self.mark(cf);
        self.deletes[cf as usize].has_ranges = true;
        self.copy(cf, || Change::DeleteRange { cf, from: from.to_vec(), to: to.to_vec() });
        self.rocks.inner.database.delete_range(&mut self.changes, cf, from, to);
    }

    /// Like `delete_range`, for a range that is known to contain `keys` keys.
    pub fn delete_keys(&mut self, cf: ColumnFamily, from: &[u8], to: &[u8], keys: u64) {
        self.mark(cf);
        self.deletes[cf as usize].keys = self.deletes[cf as usize].keys.saturating_add(keys);
        self.copy(cf, || Change::DeleteRange { cf, from: from.to_vec(), to: to.to_vec() });
        self.rocks.inner.database.delete_range(&mut self.changes, cf, from, to);
    }

    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.changes.size_in_bytes()
    }

    pub(super) fn into_checked_changes(self, durability: Durability) -> (Changes, Vec<Change>) {
        let wants_log = durability != Durability::Unlogged;
        assert!(
            if wants_log { !self.has_unlogged } else { !self.has_logged },
            "{durability:?} write to a family of the other kind"
        );
        (self.changes, self.copies)
    }

    fn copy(&mut self, cf: ColumnFamily, change: impl FnOnce() -> Change) {
        if cf == CACHED || self.rocks.is_degraded() {
            self.copies.push(change());
        }
    }

    fn mark(&mut self, cf: ColumnFamily) {
        self.has_logged |= cf.is_logged();
        self.has_unlogged |= !cf.is_logged();
    }
}
