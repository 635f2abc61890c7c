//! An index of the rows that belong to an object name but are stored in another order, such as its events. It exists
//! only at the source of a move, which takes these rows along with their names.
//! Cost: one command indexes one batch of rows. During a move, every command also indexes the rows that it has written.
//! Invariant: while parcels are sent, every such row has an entry. An entry may outlive its row.

use bytes::Bytes;
use onggi_types::format::Record;

use crate::apply::Draft;
use crate::bucket_range::nameless::Copies;
use crate::error::Result;
use crate::key::{self, BucketKey, BucketSpace, Key, OwnerSpace, OwnerTableKey, ReplicationKey};
use crate::notification::EventRecord;
use crate::object::RenameRecord;
use crate::replication::mirror::MirrorCheckRecord;
use crate::replication::{AbsentVersionRecord, DeadLetterRecord, OutboxRecord};
use crate::upload::CompletedUploadRecord;
use crate::view::{KeyRange, first_keys};

/// A range whose rows are indexed. Events name their bucket only by its name.
#[derive(Clone, PartialEq)]
pub(crate) struct IndexedRange {
    pub(crate) space: BucketSpace,
    pub(crate) bucket_name: String,
}

impl IndexedRange {
    /// Returns the object name of a row that needs an entry. The lists are exhaustive, so that a new table has to be
    /// considered here.
    pub(super) fn name_of(&self, row_key: &[u8], value: &[u8]) -> Result<Option<String>> {
        let table = match key::parse(row_key)? {
            Key::Owner(owner, OwnerTableKey::Event { .. }) if owner == self.space.owner => {
                let event = EventRecord::from_bytes(value)?;
                return Ok((event.bucket == self.bucket_name).then_some(event.key));
            }
            Key::Bucket(space, table) if space == self.space => table,
            _ => return Ok(None),
        };
        Ok(match table {
            BucketKey::CompletedUpload { .. } => Some(CompletedUploadRecord::from_bytes(value)?.key),
            BucketKey::Rename { .. } => RenameRecord::from_bytes(value)?.source,
            BucketKey::Replication(table) => match table {
                ReplicationKey::Outbox { .. } => Some(OutboxRecord::from_bytes(value)?.key),
                ReplicationKey::DeadLetter { .. } => Some(DeadLetterRecord::from_bytes(value)?.row.key),
                ReplicationKey::AbsentVersion(_) => AbsentVersionRecord::from_bytes(value)?.key,
                ReplicationKey::MirrorCheck { .. } => Some(MirrorCheckRecord::from_bytes(value)?.key),
                ReplicationKey::MirrorUpload { key, .. } | ReplicationKey::MirrorKey { key, .. } => Some(key),
                ReplicationKey::Rules
                | ReplicationKey::Counts(_)
                | ReplicationKey::Resync(_)
                | ReplicationKey::MirroredBucket
                | ReplicationKey::MirrorLease
                | ReplicationKey::Marks => None,
            },
            // These are stored by name (`BucketSpace::named_rows`).
            BucketKey::Object { .. }
            | BucketKey::Version { .. }
            | BucketKey::NullVersion { .. }
            | BucketKey::LatestMarker { .. }
            | BucketKey::SourceMark { .. }
            | BucketKey::Alias { .. }
            | BucketKey::Upload { .. }
            | BucketKey::NameIndex { .. } => None,
            // These move with the record that references them (`cargo`).
            BucketKey::Part { .. } | BucketKey::Manifest { .. } | BucketKey::ExternalBody { .. } => None,
            // The target of a parcel queues its versions again.
            BucketKey::QueuedMove { .. } => None,
            // These stay in their range.
            BucketKey::Bucket
            | BucketKey::ClassSurvey
            | BucketKey::TierCounts
            | BucketKey::Counters
            | BucketKey::Policy
            | BucketKey::Lifecycle
            | BucketKey::Notifications
            | BucketKey::Dropped
            | BucketKey::LockCheck
            | BucketKey::NameLock { .. }
            | BucketKey::Tree(_) => None,
        })
    }

    /// Returns the tables for which `name_of` has a name, in the order of their keys.
    fn tables(&self) -> [KeyRange; 9] {
        let space = self.space;
        [
            OwnerSpace(space.owner).all_events(),
            space.completed_uploads(),
            space.renames(),
            space.all_outboxes(),
            space.all_dead_letters(),
            space.absent_versions(),
            space.all_mirror_checks(),
            space.all_mirror_uploads(),
            space.all_mirror_keys(),
        ]
    }

    /// Indexes one batch of rows from the stored key `from` on, and adds those without a name to `copies`. Returns where to
    /// continue, or `None` at the end.
    pub(super) fn fill(&self, draft: &mut Draft<'_>, from: &[u8], copies: &mut Copies) -> Result<Option<Bytes>> {
        let mut rows_left = draft.batch_size();
        for table in self.tables().into_iter().filter(|table| from < table.to.as_slice()) {
            for row_key in first_keys(draft.view(), &table.starting_at(from.to_vec()), rows_left + 1)? {
                if rows_left == 0 || copies.is_full() {
                    return Ok(Some(row_key.into()));
                }
                rows_left -= 1;
                if let Some(value) = self.add(draft, &row_key)? {
                    copies.add(row_key, value, draft.earliest_ms)?;
                }
            }
        }
        Ok(None)
    }

    /// Deletes one batch of entries from the stored key `from` on. Returns where to continue, or `None` at the end.
    pub(super) fn clear(&self, draft: &mut Draft<'_>, from: &[u8]) -> Result<Option<Bytes>> {
        let entries = self.space.name_index_entries().starting_at(from.to_vec());
        let mut keys = first_keys(draft.view(), &entries, draft.batch_size() + 1)?;
        let next = if keys.len() > draft.batch_size() { keys.pop() } else { None };
        keys.into_iter().for_each(|key| draft.delete(key));
        Ok(next.map(Bytes::from))
    }

    /// Indexes a row. Returns its value instead if it has no name of this range.
    fn add(&self, draft: &mut Draft<'_>, row_key: &[u8]) -> Result<Option<Bytes>> {
        let Some(value) = draft.view().get(row_key)? else { return Ok(None) };
        let Some(name) = self.name_of(row_key, &value)? else { return Ok(Some(value)) };
        draft.put_mark(self.space.name_index(&name, row_key));
        Ok(None)
    }
}

/// Indexes the rows that the command has written in the sources of moves.
pub(super) fn add_written_rows(draft: &mut Draft<'_>) -> Result<()> {
    for range in std::mem::take(&mut draft.indexed_ranges) {
        let tables = range.tables();
        let is_indexed = |key: &&[u8]| tables.iter().any(|table| table.bounds().contains(key));
        let written: Vec<Vec<u8>> = draft.changed_keys().filter(is_indexed).map(<[u8]>::to_vec).collect();
        written.iter().try_for_each(|row_key| range.add(draft, row_key).map(drop))?;
    }
    Ok(())
}
