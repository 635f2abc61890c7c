//! A view in which the scans of a key range end at its bounds. Beyond them lie only the tombstones of the names that it
//! has given up, which may be millions.
//! Invariant: a scan visits the same rows as in the underlying view.

use std::ops::Range;

use bytes::Bytes;

use crate::bucket::BucketRecord;
use crate::bucket_range::NameRange;
use crate::error::Result;
use crate::id::OwnerKey;
use crate::key::BucketSpace;
use crate::view::{KeyRange, MetadataView, Visit};

pub struct RangeView<'a> {
    view: &'a dyn MetadataView,
    tables: Vec<NamedTable>,
}

/// A table that is stored by name.
struct NamedTable {
    all: KeyRange,
    /// The part in which the range can have rows.
    used: KeyRange,
}

impl<'a> RangeView<'a> {
    /// `bucket` must have been read from `view`. The scans of a bucket that is not divided stay as they are.
    pub fn new(view: &'a dyn MetadataView, owner: OwnerKey, bucket: &BucketRecord) -> Self {
        let with_rows = bucket.range.iter().flat_map(|range| range.names.iter().chain(&range.partial));
        let Some(names) = with_rows.cloned().reduce(|held, partial| held.joined(&partial)) else {
            return Self { view, tables: Vec::new() };
        };
        let space = BucketSpace::new(owner, bucket.id);
        let tables = space.named_rows(&NameRange::ALL).into_iter().zip(space.named_rows(&names));
        Self { view, tables: tables.map(|(all, used)| NamedTable { all, used }).collect() }
    }

    /// Returns the part of `range` that can have rows, if there is any.
    fn narrow<'k>(&'k self, range: Range<&'k [u8]>) -> Option<Range<&'k [u8]>> {
        let covers =
            |table: &&NamedTable| table.all.from.as_slice() <= range.start && range.end <= table.all.to.as_slice();
        let Some(table) = self.tables.iter().find(covers) else { return Some(range) };
        let used = table.used.bounds();
        let narrowed = range.start.max(used.start)..range.end.min(used.end);
        if narrowed.is_empty() { None } else { Some(narrowed) }
    }
}

impl MetadataView for RangeView<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.view.get(key)
    }

    fn scan(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.narrow(range).map_or(Ok(()), |range| self.view.scan(range, visit))
    }

    fn scan_reverse(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.narrow(range).map_or(Ok(()), |range| self.view.scan_reverse(range, visit))
    }

    fn scan_expecting(&self, range: Range<&[u8]>, rows: usize, visit: Visit<'_>) -> Result<()> {
        self.narrow(range).map_or(Ok(()), |range| self.view.scan_expecting(range, rows, visit))
    }
}
