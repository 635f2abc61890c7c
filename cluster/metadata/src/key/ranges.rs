//! Key ranges and scan positions that no row of `table` describes, because they span tables or end within a part.

use std::ops::RangeInclusive;

use super::part::Escaped;
use super::{BucketSpace, GroupSpace, OwnerSpace, SystemSpace, TreeSpace, space, start};
use crate::bucket_range::NameRange;
use crate::id::{ClusterId, EntryId, OwnerKey, UserId};
use crate::view::KeyRange;

impl GroupSpace {
    /// All records that this group keeps about itself.
    pub fn all(self) -> KeyRange {
        KeyRange::from_prefix(self.start())
    }
}

impl OwnerSpace {
    /// All records of the owner, those of the buckets included.
    pub fn all(self) -> KeyRange {
        KeyRange::from_prefix(start(&[&[space::OWNER], &self.0.to_bytes()]))
    }

    /// Returns a scan position after the records about the owner as a whole, and before those of its buckets.
    pub fn first_bucket(self) -> Vec<u8> {
        KeyRange::from_prefix(self.start()).to
    }

    pub fn everyone() -> KeyRange {
        KeyRange::from_prefix(vec![space::OWNER])
    }

    /// All records of the owners from `first` to `last`, both included.
    pub fn owners_between(first: OwnerKey, last: OwnerKey) -> KeyRange {
        KeyRange { from: Self(first).all().from, to: Self(last).all().to }
    }
}

impl BucketSpace {
    /// All records of the bucket.
    pub fn all(self) -> KeyRange {
        KeyRange::from_prefix(self.start())
    }

    /// Returns the rows to delete from a dropped bucket: all except its marker and its parts, which are deleted with
    /// the last reference to them.
    pub fn clearable(self) -> [KeyRange; 2] {
        let before_parts = KeyRange { from: self.objects("").from, to: self.uploads("").to };
        let after_parts = KeyRange { from: self.completed_uploads().from, to: self.all().to };
        [before_parts, after_parts]
    }

    /// The versions of all keys that begin with `prefix`: by key, then newest first.
    pub fn versions(self, prefix: &str) -> KeyRange {
        without_end(self.versions_of(prefix))
    }

    /// The uploads of all keys that begin with `prefix`: by key, then oldest first.
    pub fn uploads(self, prefix: &str) -> KeyRange {
        without_end(self.uploads_of(prefix))
    }

    /// The objects with these names, in key order.
    pub fn objects_in(self, names: &NameRange) -> KeyRange {
        between(names, |name| self.object(name))
    }

    /// Returns the rows of these object names, in each table that is stored by name and moves with its names.
    pub fn named_rows(self, names: &NameRange) -> [KeyRange; 8] {
        [
            self.objects_in(names),
            between(names, |name| self.versions(name).from),
            between(names, |name| self.null_version(name)),
            between(names, |name| self.latest_marker(name)),
            between(names, |name| self.source_mark(name)),
            between(names, |name| without_end(self.aliases_of(name)).from),
            between(names, |name| self.uploads(name).from),
            between(names, |name| without_end(self.name_index_of(name)).from),
        ]
    }

    pub fn name_locks(self, names: &NameRange) -> KeyRange {
        between(names, |name| self.name_lock(name))
    }

    /// Returns the key that a row of another bucket has in this one.
    pub fn same_row(self, key: &[u8]) -> Vec<u8> {
        let mut same = self.start();
        same.extend_from_slice(key.get(same.len()..).unwrap_or_default());
        same
    }

    /// All records of the bucket's replication, except those that only mirrors have.
    pub fn all_of_replication(self) -> KeyRange {
        KeyRange { from: self.replication(), to: KeyRange::from_prefix(self.marks()).to }
    }
}

impl TreeSpace {
    pub fn entry(self, parent: EntryId, name: &str, is_folder: bool) -> Vec<u8> {
        let mut key = self.entry_named(parent, name);
        if is_folder {
            key.push(b'/');
        }
        key
    }

    /// Returns a scan position before all entries of `parent` whose name, with the slash of a folder, is at least
    /// `name`.
    pub fn entries_from(self, parent: EntryId, name: &[u8]) -> Vec<u8> {
        let mut position = self.entries_of(parent).from;
        position.extend_from_slice(name);
        position
    }
}

impl SystemSpace {
    pub fn all(self) -> KeyRange {
        KeyRange::from_prefix(self.start())
    }

    pub fn users_between(self, numbers: RangeInclusive<u64>) -> KeyRange {
        inclusive_range(numbers, |number| self.user(number))
    }

    pub fn mirrored_users(self, home: &ClusterId, numbers: RangeInclusive<u64>) -> KeyRange {
        inclusive_range(numbers, |number| self.mirrored_user(home, number))
    }
}

/// Returns the range of the keys of these users, including the last one.
fn inclusive_range(numbers: RangeInclusive<u64>, key: impl Fn(UserId) -> Vec<u8>) -> KeyRange {
    let mut to = key(UserId(*numbers.end()));
    to.push(0);
    KeyRange { from: key(UserId(*numbers.start())), to }
}

/// Returns the rows of the names in a table, given the position before the rows of a name.
fn between(names: &NameRange, position: impl Fn(&str) -> Vec<u8>) -> KeyRange {
    let to = names.to.as_deref().map_or_else(|| KeyRange::from_prefix(position("")).to, &position);
    KeyRange { from: position(&names.from), to }
}

/// Widens the range of one escaped text to all texts that begin with it.
fn without_end(range: KeyRange) -> KeyRange {
    let mut prefix = range.from;
    prefix.truncate(prefix.len() - Escaped::END.len());
    KeyRange::from_prefix(prefix)
}
