//! Rows that belong to an object name which releases below format level 4 did not store: notes of absent versions, and
//! results of renames. Any range may need them, so every move copies them to its target until they expire.
//! Cost: linear in the rows.
//! Invariant: a copy arrives before the first parcel of its move, and replaces no row.

use bytes::Bytes;
use onggi_types::format::Record;

use crate::apply::Draft;
use crate::bucket_range::parcel::Size;
use crate::error::Result;
use crate::field::Field;
use crate::key::{self, BucketKey, BucketSpace, Key, ReplicationKey};
use crate::object::RenameRecord;
use crate::replication::AbsentVersionRecord;

/// A row as the source of a move has stored it.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct NamelessRow {
    pub key: Bytes,
    pub value: Bytes,
}

/// The rows that one step of a move copies.
pub(super) struct Copies {
    pub(super) rows: Vec<NamelessRow>,
    size: Size,
    limit: Size,
}

impl Copies {
    pub(super) fn new(limit: Size) -> Self {
        Self { rows: Vec::new(), size: Size::default(), limit }
    }

    /// The last row may exceed the limit, so that every step makes progress.
    pub(super) fn is_full(&self) -> bool {
        !self.size.fits(self.limit)
    }

    /// Adds a row for which the index has no name, unless it has expired or is of another kind.
    pub(super) fn add(&mut self, row_key: Vec<u8>, value: Bytes, now_ms: u64) -> Result<()> {
        let is_needed = match key::parse(&row_key)? {
            Key::Bucket(_, BucketKey::Rename { .. }) => !RenameRecord::from_bytes(&value)?.is_expired(now_ms),
            Key::Bucket(_, BucketKey::Replication(ReplicationKey::AbsentVersion(_))) => {
                !AbsentVersionRecord::from_bytes(&value)?.is_expired(now_ms)
            }
            _ => false,
        };
        if is_needed {
            self.size.add(1, row_key.len() + value.len());
            self.rows.push(NamelessRow { key: row_key.into(), value });
        }
        Ok(())
    }
}

/// Stores the rows in a range, unless it was dropped. A row that the range has already is the same or a later one.
pub(super) fn store(draft: &mut Draft<'_>, space: BucketSpace, rows: Vec<NamelessRow>) -> Result<()> {
    if !draft.exists(&space.bucket())? {
        return Ok(());
    }
    for row in rows {
        let row_key = space.same_row(&row.key);
        if !draft.exists(&row_key)? {
            draft.put_stored(row_key, row.value);
        }
    }
    Ok(())
}
