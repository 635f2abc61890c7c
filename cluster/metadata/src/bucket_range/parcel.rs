//! Packs all rows of some object names into a parcel at one range, and unpacks it at another.
//! Cost: linear in the rows of the parcel.
//! Invariant: the counters, references and queues of both ranges stay exact.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use onggi_types::format::Record;

use crate::apply::{Decision, Draft};
use crate::bucket::BucketRecord;
use crate::bucket::draft::{BucketDraft, signed};
use crate::bucket_range::cargo::{self, Cargo};
use crate::bucket_range::{NameRange, Refill};
use crate::error::Result;
use crate::field::Field;
use crate::id::{BucketId, OwnerKey};
use crate::key::{self, BucketKey, BucketSpace, Key, OwnerSpace, OwnerTableKey, ReplicationKey};
use crate::notification::{EventCounts, EventRecord};
use crate::object::{Content, VersionKind, VersionRecord};
use crate::outcome::Refusal;
use crate::replication::OutboxRecord;
use crate::replication::apply::rows::{self, RefillPlan};
use crate::replication::mirror::{MirrorKeyRecord, NO_VERSION};
use crate::view::KeyRange;

/// Object names with all their rows, on their way to the range `target`.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct Parcel {
    pub target: BucketId,
    /// After a recovery has discarded the creation of a home, another bucket may get its id.
    pub bucket_name: String,
    pub names: NameRange,
    /// The version of the source's settings. The names have missed the resyncs of later versions.
    pub settings_version: u64,
    /// The resyncs of the source that had not passed these names.
    pub refills: Vec<Refill>,
    pub rows: Vec<MovedRow>,
    /// Whether further parcels bring more rows of these names. The target takes them over with the last one.
    pub has_more: bool,
    /// The `RecoveryState::lost_since` of the source's group, which says how outdated the rows may be.
    pub lost_since: Option<u64>,
}

/// A row as the source had stored it. Its contents are replaced by those of the cargo.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct MovedRow {
    pub key: Bytes,
    pub value: Bytes,
    pub cargo: Cargo,
    /// The bytes that a restored version has in its class. They may be its only intact ones.
    pub archived: Option<Cargo>,
}

impl MovedRow {
    fn cargos(&self) -> impl Iterator<Item = &Cargo> {
        [&self.cargo].into_iter().chain(&self.archived)
    }

    pub(super) fn contents_mut(&mut self) -> impl Iterator<Item = (&mut Content, u64)> {
        [&mut self.cargo].into_iter().chain(&mut self.archived).flat_map(Cargo::contents_mut)
    }
}

/// The rows and bytes that a parcel has, or may have.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

impl Size {
    pub(super) fn add(&mut self, rows: usize, bytes: usize) {
        self.rows += rows;
        self.bytes += bytes;
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self { rows: self.rows + other.rows, bytes: self.bytes + other.bytes }
    }

    pub(super) fn fits(self, limit: Self) -> bool {
        self.rows <= limit.rows && self.bytes <= limit.bytes
    }

    pub(super) fn check(self, limit: Self) -> Result<(), Refusal> {
        if self.fits(limit) { Ok(()) } else { Err(Refusal::TooManyEntries { limit: limit.rows as u64 }) }
    }
}

/// Removes the rows of the names from the range, and returns them. Refused with `TooManyEntries` if they exceed `limit`.
pub(super) fn pack(
    bucket: &mut BucketDraft<'_, '_>,
    names: &NameRange,
    limit: Size,
) -> Decision<(Vec<MovedRow>, Size)> {
    let mut size = Size::default();
    let mut packed = Vec::new();
    for table in bucket.space.named_rows(names) {
        for (key, value) in read_rows(bucket.draft, &table, &mut size, limit)? {
            let stored_bytes = value.len();
            let Some(row) = take_row(bucket, key, value)? else { continue };
            size.add(0, row.value.len().saturating_sub(stored_bytes));
            for (rows, bytes) in row.cargos().map(Cargo::size) {
                size.add(rows, bytes);
            }
            size.check(limit)?;
            packed.push(row);
        }
    }
    Ok((packed, size))
}

/// Removes a row that is stored by name. For an entry of the index, it also removes and returns the indexed row, if any.
pub(super) fn take_row(
    bucket: &mut BucketDraft<'_, '_>,
    mut key: Vec<u8>,
    mut value: Bytes,
) -> Decision<Option<MovedRow>> {
    bucket.draft.delete(key.clone());
    if let Key::Bucket(_, BucketKey::NameIndex { key: name, row }) = key::parse(&key)? {
        let Some(indexed) = bucket.draft.view().get(&row)? else { return Ok(None) };
        if bucket.indexed_range().name_of(&row, &indexed)? != Some(name) {
            return Ok(None);
        }
        bucket.draft.delete(row.clone());
        (key, value) = (row, indexed);
    }
    let mut row = MovedRow { key: key.into(), value, cargo: Cargo::None, archived: None };
    take_out(bucket, &mut row)?;
    Ok(Some(row))
}

fn read_rows(draft: &Draft<'_>, table: &KeyRange, size: &mut Size, limit: Size) -> Decision<Vec<(Vec<u8>, Bytes)>> {
    let mut rows = Vec::new();
    draft.view().scan(table.bounds(), &mut |key, value| {
        rows.push((key.to_vec(), Bytes::copy_from_slice(value)));
        size.add(1, key.len() + value.len());
        if size.fits(limit) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    size.check(limit)?;
    Ok(rows)
}

/// Takes a deleted row out of the counters, and gives it the bytes that it referenced as its cargo.
fn take_out(bucket: &mut BucketDraft<'_, '_>, row: &mut MovedRow) -> Decision<()> {
    let space = bucket.space;
    let key = key::parse(&row.key)?;
    count_queued(bucket, &key, &row.value, -1)?;
    let Key::Bucket(_, table) = key else { return Ok(()) };
    match &table {
        BucketKey::Object { key: name } | BucketKey::Version { key: name, .. } => {
            let version = VersionRecord::from_bytes(&row.value).map_err(crate::error::Error::from)?;
            bucket.delete_queue_row(name, &version);
            bucket.count(&version, -1);
            bucket.change.objects -= i64::from(matches!(table, BucketKey::Object { .. }));
            if let VersionKind::Object(object) = &version.kind {
                let mut load = |content| cargo::load(bucket.draft, space.owner, content, object.bytes);
                row.cargo = load(&object.content)?;
                row.archived = version.archived().map(load).transpose()?;
            }
        }
        BucketKey::Upload { upload, .. } => {
            row.cargo = cargo::load_parts(bucket.draft, space, *upload)?;
            count_upload(bucket, &row.cargo, -1);
        }
        _ => {}
    }
    Ok(())
}

fn count_upload(bucket: &mut BucketDraft<'_, '_>, cargo: &Cargo, sign: i64) {
    bucket.change.uploads += sign;
    if let Cargo::Parts(parts) = cargo {
        bucket.change.bytes += sign * parts.iter().map(|(part, _)| signed(part.bytes)).sum::<i64>();
    }
}

/// Adds an event, an outbox row or a dead letter to the counts of its queue, or subtracts it. Other rows are ignored.
fn count_queued(bucket: &mut BucketDraft<'_, '_>, key: &Key, value: &[u8], sign: i64) -> Result<()> {
    match key {
        Key::Owner(_, OwnerTableKey::Event { target, .. }) => {
            let counts_key = OwnerSpace(bucket.space.owner).event_counts(target);
            let mut counts: EventCounts = bucket.draft.get(&counts_key)?.unwrap_or_default();
            counts.waiting = counts.waiting.saturating_add_signed(sign);
            if counts.waiting == 0 {
                counts.problem.clear();
            }
            if counts == EventCounts::default() {
                bucket.draft.delete(counts_key);
            } else {
                bucket.draft.put(counts_key, &counts);
            }
            Ok(())
        }
        Key::Bucket(_, BucketKey::Replication(ReplicationKey::Outbox { destination, .. })) => {
            let bytes = signed(OutboxRecord::from_bytes(value)?.bytes);
            bucket.update_outbox_counts(*destination, |counts| {
                counts.rows = counts.rows.saturating_add_signed(sign);
                // The peak moves along, or the row would count as progress.
                counts.rows_max = counts.rows_max.saturating_add_signed(sign);
                counts.bytes = counts.bytes.saturating_add_signed(sign * bytes);
            })
        }
        Key::Bucket(_, BucketKey::Replication(ReplicationKey::DeadLetter { destination, .. })) => bucket
            .update_outbox_counts(*destination, |counts| {
                counts.dead_letters = counts.dead_letters.saturating_add_signed(sign);
            }),
        _ => Ok(()),
    }
}

/// Stores the rows of a parcel, and takes over its names unless more follows. If the bucket was dropped, it only returns
/// the loans.
pub(super) fn unpack(draft: &mut Draft<'_>, owner: OwnerKey, parcel: Parcel) -> Decision<()> {
    let space = BucketSpace::new(owner, parcel.target);
    if draft.get::<BucketRecord>(&space.bucket())?.is_none_or(|record| record.name != parcel.bucket_name) {
        let mut cargos = parcel.rows.into_iter().flat_map(|row| [row.cargo].into_iter().chain(row.archived));
        return Ok(cargos.try_for_each(|cargo| cargo::discard(draft, space, cargo))?);
    }
    let mut bucket = BucketDraft::open_objects(draft, owner, parcel.target)?;
    let mut refills = parcel.refills;
    let is_reconciling = bucket.draft.recovery.is_reconciling();
    let mut is_merged = is_reconciling;
    if let Some(range) = &mut bucket.record.range {
        if is_reconciling {
            range.abandon_other_move(&parcel.names);
        }
        // Only a recovery without a majority lets a range get names that it holds.
        is_merged |= range.names.as_ref().is_some_and(|held| held.overlaps(&parcel.names));
        range.partial.take_if(|partial| partial.overlaps(&parcel.names));
        let joined = range.names.as_ref().map_or(parcel.names.clone(), |names| names.joined(&parcel.names));
        if !parcel.has_more {
            range.extend(&parcel.names);
        } else if range.names != Some(joined) {
            range.partial = Some(parcel.names.clone());
        }
        refills.extend(range.shared.refills.iter().filter(|refill| refill.version > parcel.settings_version));
    }
    bucket.draft.put(space.bucket(), &bucket.record);
    bucket.end_mirror_lease();
    let (mirrors, refills): (Vec<Refill>, Vec<Refill>) =
        refills.into_iter().partition(|refill| bucket.is_mirror(refill.destination));
    let mirrored_names = if mirrors.is_empty() { BTreeSet::new() } else { names_with_versions(&parcel.rows)? };
    let plan = |refill: &Refill| RefillPlan::new(&bucket, refill.destination, refill.with_replicas, refill.repair);
    let plans: Vec<RefillPlan> = refills.iter().map(plan).collect();
    let is_later_state = bucket.draft.recovery.is_outdated_by(parcel.lost_since);
    for row in parcel.rows {
        if is_merged {
            merge_row(&mut bucket, row, &plans, is_later_state)?;
        } else {
            put_row(&mut bucket, row, &plans)?;
        }
    }
    // A mirror gets only the latest version of a name, which is known once the rows are stored.
    for refill in mirrors {
        for name in &mirrored_names {
            bucket.enqueue_for_mirror(refill.destination, name, NO_VERSION)?;
        }
    }
    // A rule may have been removed while the parcel was on its way.
    if bucket.rules.is_some() {
        rows::drop_orphaned_dead_letters(&mut bucket)?;
    }
    // The bucket had these bytes before, so its quota does not stop them. This copy of the record is not written.
    bucket.record.quota_bytes = None;
    bucket.close(None)
}

fn names_with_versions(rows: &[MovedRow]) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for row in rows {
        if let Key::Bucket(_, BucketKey::Object { key } | BucketKey::Version { key, .. }) = key::parse(&row.key)? {
            names.insert(key);
        }
    }
    Ok(names)
}

/// Stores a row among those that the range may have of the same name. A row that is left out returns no loan, because
/// the reconciliation counts the loans afterwards. With `is_later_state`, the row of a version replaces that of the same
/// version here, whose tags or bytes may be outdated.
fn merge_row(
    bucket: &mut BucketDraft<'_, '_>,
    row: MovedRow,
    plans: &[RefillPlan],
    is_later_state: bool,
) -> Result<()> {
    let Key::Bucket(_, table) = key::parse(&row.key)? else { return put_row(bucket, row, plans) };
    match table {
        BucketKey::Object { key } | BucketKey::Version { key, .. } => {
            if let Some(lock) = bucket.make_room_for(&key, &VersionRecord::from_bytes(&row.value)?, is_later_state)? {
                let version = unload_version(bucket, &key, row, plans)?;
                bucket.insert(&key, &VersionRecord { lock, ..version })?;
            }
            Ok(())
        }
        // `insert` has placed the versions.
        BucketKey::NullVersion { .. } | BucketKey::LatestMarker { .. } => Ok(()),
        BucketKey::Upload { .. } if bucket.draft.exists(&bucket.space.same_row(&row.key))? => Ok(()),
        _ => put_row(bucket, row, plans),
    }
}

fn put_row(bucket: &mut BucketDraft<'_, '_>, row: MovedRow, plans: &[RefillPlan]) -> Result<()> {
    let space = bucket.space;
    let key = key::parse(&row.key)?;
    count_queued(bucket, &key, &row.value, 1)?;
    // Queued rows get new clocks, because another group's may be taken here. Those of one name arrive in order.
    let row_key = match key {
        Key::Owner(_, OwnerTableKey::Event { target, clock }) => {
            let mut event = EventRecord::from_bytes(&row.value)?;
            event.first_clock.get_or_insert(clock);
            let row_key = OwnerSpace(space.owner).event(&target, bucket.draft.next_clock());
            bucket.draft.put(row_key, &event);
            return Ok(());
        }
        Key::Bucket(_, BucketKey::Replication(ReplicationKey::Outbox { destination, .. })) => {
            space.outbox_row(destination, bucket.draft.next_clock())
        }
        Key::Bucket(_, BucketKey::Replication(ReplicationKey::DeadLetter { destination, .. })) => {
            space.dead_letter(destination, bucket.draft.next_clock())
        }
        Key::Bucket(_, BucketKey::Replication(ReplicationKey::MirrorCheck { destination, due })) => {
            bucket.free_check_key(destination, due)?
        }
        Key::Bucket(_, BucketKey::Replication(ReplicationKey::MirrorKey { .. })) => {
            let moved = MirrorKeyRecord { row: None, ..MirrorKeyRecord::from_bytes(&row.value)? };
            bucket.draft.put(space.same_row(&row.key), &moved);
            return Ok(());
        }
        Key::Bucket(_, BucketKey::Object { key }) => {
            bucket.change.objects += 1;
            return put_version(bucket, &key, row, plans);
        }
        Key::Bucket(_, BucketKey::Version { key, .. }) => return put_version(bucket, &key, row, plans),
        // The id of a replica's upload follows from its version. A slow sender may have begun it again after it had become
        // that version here, and its parts would replace those of the version.
        Key::Bucket(_, BucketKey::Upload { upload, .. }) if bucket.draft.exists(&space.manifest(upload))? => {
            return cargo::discard(bucket.draft, space, row.cargo);
        }
        Key::Bucket(_, BucketKey::Upload { upload, .. }) => {
            count_upload(bucket, &row.cargo, 1);
            if let Cargo::Parts(parts) = row.cargo {
                cargo::unload_parts(bucket.draft, space, upload, parts)?;
            }
            space.same_row(&row.key)
        }
        Key::Bucket(..) => space.same_row(&row.key),
        other => return Err(key::out_of_place(&other)),
    };
    bucket.draft.put_stored(row_key, row.value);
    Ok(())
}

fn put_version(bucket: &mut BucketDraft<'_, '_>, name: &str, row: MovedRow, plans: &[RefillPlan]) -> Result<()> {
    let row_key = bucket.space.same_row(&row.key);
    let version = unload_version(bucket, name, row, plans)?;
    bucket.count(&version, 1);
    bucket.put_version(row_key, &version)
}

/// Stores the bytes of a version and queues it for the resyncs, and returns its record for this range.
fn unload_version(
    bucket: &mut BucketDraft<'_, '_>,
    name: &str,
    row: MovedRow,
    plans: &[RefillPlan],
) -> Result<VersionRecord> {
    let mut version = VersionRecord::from_bytes(&row.value)?;
    let mut unload = |cargo| cargo::unload(bucket.draft, bucket.space, cargo);
    if let VersionKind::Object(object) = &mut version.kind {
        object.content = unload(row.cargo)?;
    }
    if let Some(tiering) = &mut version.tiering {
        tiering.archived = row.archived.map(unload).transpose()?;
    }
    version.forget_tier();
    bucket.queue_if_tiered(name, &mut version);
    for plan in plans {
        plan.enqueue(bucket, name, &mut version)?;
    }
    Ok(version)
}
