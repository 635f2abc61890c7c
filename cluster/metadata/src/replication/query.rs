//! Replication of a bucket: its rules, and what its destinations lack.
//! Cost: lists without a limit are linear in what they return.

use std::ops::ControlFlow;

use onggi_types::format::Record;

use crate::error::Result;
use crate::id::{BucketId, OwnerKey, UserId};
use crate::key::{self, BucketKey, BucketSpace, Key, ReplicationKey, SystemKey, SystemSpace};
use crate::replication::marks::MarksRecord;
use crate::replication::{
    DeadLetterRecord, DestinationId, OutboxCounts, OutboxRecord, ReplicationRecord, ResyncRecord,
};
use crate::view::{KeyRange, MetadataView, record};

/// Returns the bucket's replication rules, or `None` if it has none.
pub fn replication(view: &dyn MetadataView, owner: OwnerKey, bucket: BucketId) -> Result<Option<ReplicationRecord>> {
    let stored: Option<ReplicationRecord> = record(view, &BucketSpace::new(owner, bucket).replication())?;
    Ok(stored.filter(|stored| !stored.rules.is_empty()))
}

/// Returns the buckets that have or had rules. Read from the system group.
pub fn replicated_buckets(view: &dyn MetadataView) -> Result<Vec<(UserId, BucketId)>> {
    rows(view, &SystemSpace.replicated_buckets(), usize::MAX, |key, _| match key {
        Key::System(SystemKey::ReplicatedBucket { user, bucket }) => Ok((user, bucket)),
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns the counts of what each destination lacks, including destinations that no rule names but that still have
/// rows.
pub fn outbox_counts(view: &dyn MetadataView, space: BucketSpace) -> Result<Vec<(DestinationId, OutboxCounts)>> {
    rows(view, &space.all_outbox_counts(), usize::MAX, |key, value| match key {
        Key::Bucket(_, BucketKey::Replication(ReplicationKey::Counts(destination))) => {
            Ok((destination, OutboxCounts::from_bytes(value)?))
        }
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns outbox rows with their clocks, oldest first, starting after the clock `after`.
pub fn outbox(
    view: &dyn MetadataView,
    space: BucketSpace,
    destination: DestinationId,
    after: Option<u64>,
    limit: usize,
) -> Result<Vec<(u64, OutboxRecord)>> {
    let from = after.map_or(0, |after| after.saturating_add(1));
    let range = space.outbox(destination).starting_at(space.outbox_row(destination, from));
    rows(view, &range, limit, |key, value| match key {
        Key::Bucket(_, BucketKey::Replication(ReplicationKey::Outbox { clock, .. })) => {
            Ok((clock, OutboxRecord::from_bytes(value)?))
        }
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns dead letters with their clocks, oldest first.
pub fn dead_letters(
    view: &dyn MetadataView,
    space: BucketSpace,
    destination: DestinationId,
    limit: usize,
) -> Result<Vec<(u64, DeadLetterRecord)>> {
    rows(view, &space.dead_letters(destination), limit, |key, value| match key {
        Key::Bucket(_, BucketKey::Replication(ReplicationKey::DeadLetter { clock, .. })) => {
            Ok((clock, DeadLetterRecord::from_bytes(value)?))
        }
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns the progress of the resync, or `None` if none is in progress.
pub fn resync(view: &dyn MetadataView, space: BucketSpace, destination: DestinationId) -> Result<Option<ResyncRecord>> {
    record(view, &space.resync(destination))
}

pub fn marks(view: &dyn MetadataView, space: BucketSpace) -> Result<MarksRecord> {
    Ok(record(view, &space.marks())?.unwrap_or_default())
}

pub(crate) fn rows<T>(
    view: &dyn MetadataView,
    range: &KeyRange,
    limit: usize,
    read: impl Fn(Key, &[u8]) -> Result<T>,
) -> Result<Vec<T>> {
    let mut rows = Vec::new();
    view.scan(range.bounds(), &mut |key, value| {
        if rows.len() == limit {
            return ControlFlow::Break(());
        }
        let row = key::parse(key).and_then(|key| read(key, value));
        let is_read = row.is_ok();
        rows.push(row);
        if is_read { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    rows.into_iter().collect()
}
