//! Changes the marks of a bucket, and begins the repair after a rollback (docs/internals/regions.md).
//! Cost: linear in the bucket's destinations and sources, and in the rows that the command names.
//! Invariant: a foreign mark is adopted in one batch with the beginning of its repair.

use std::collections::BTreeSet;

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::id::{BucketId, OwnerKey};
use crate::object::{VersionKind, VersionRecord};
use crate::outcome::Outcome;
use crate::replication::apply::outbox::NewOutboxRow;
use crate::replication::marks::{Backfill, ClockRange, Mark, MarkChange, MarksRecord, SentMarks};
use crate::replication::{
    Destination, DestinationId, ReplicaTags, ReplicationRecord, ReplicationState, ResyncRecord, query,
};

/// The most destinations, and the most sources, that a bucket remembers. Forgetting the least recent one only causes a
/// needless repair.
const ENTRIES_MAX: usize = 4_096;

/// Beyond this number the oldest backfills are merged, which makes a repair send more.
const BACKFILLS_MAX: usize = 16;

/// Backfills whose sequences are less than an hour apart are merged.
const BACKFILL_GAP: u64 = (60 * 60 * 1000) << 16;

pub fn change_marks(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    change: &MarkChange,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    let mut record: MarksRecord = bucket.draft.get(&bucket.space.marks())?.unwrap_or_default();
    match change {
        MarkChange::ProposeMark { destination, delivered } => {
            let mut marks = record.sent_to(destination);
            if marks.pending.is_none() {
                marks.pending = Some(next_mark(&mut bucket, destination, &marks, delivered)?);
            }
            replace(&mut record.sent, destination, marks);
        }
        MarkChange::ConfirmMark { destination, sequence, has_deliveries, backfill } => {
            let mut marks = record.sent_to(destination);
            if let Some(pending) = marks.pending.take_if(|pending| pending.sequence == *sequence) {
                marks.has_recent_deliveries = is_divided(&bucket) && pending.complete_before < marks.confirmed.sequence;
                marks.confirmed = pending;
                marks.lost_since = None;
            }
            marks.has_recent_deliveries |= *has_deliveries;
            add_backfill(&mut marks.backfills, Backfill { sequence: *sequence, versions: *backfill });
            replace(&mut record.sent, destination, marks);
        }
        MarkChange::AdoptMark { destination, expected, found } => {
            let mut marks = record.sent_to(destination);
            if marks.confirmed.sequence == *expected && !marks.expects(*found) {
                adopt(&mut bucket, destination, &mut marks, *found)?;
                replace(&mut record.sent, destination, marks);
            }
        }
        MarkChange::ReceiveMark { source, expected, mark, lost_since } => {
            if record.received_from(source).sequence == *expected {
                replace(&mut record.received, source, *mark);
                if let Some(lost_since) = lost_since {
                    begin_repair(&mut bucket, &source.name, ClockRange::replicas(*lost_since))?;
                }
            }
        }
        MarkChange::NoteRanges { destination, complete_before } => {
            let mut marks = record.sent_to(destination);
            marks.ranges_complete_before = marks.ranges_complete_before.max(*complete_before);
            replace(&mut record.sent, destination, marks);
        }
        MarkChange::NoteSettings { destination, settings } => {
            let marks = SentMarks { settings: Some(settings.clone()), ..record.sent_to(destination) };
            replace(&mut record.sent, destination, marks);
        }
    }
    bucket.draft.put(bucket.space.marks(), &record);
    Ok(Outcome::Done)
}

/// Forgets the received marks, so that their senders repair everything, and has the destinations told of the loss. An
/// undivided bucket needs neither, because it has lost its marks together with its versions.
pub(crate) fn roll_back(bucket: &mut BucketDraft<'_, '_>, lost_since: u64) -> Result<()> {
    let Some(mut record) = bucket.draft.get::<MarksRecord>(&bucket.space.marks())? else { return Ok(()) };
    if !is_divided(bucket) {
        return Ok(());
    }
    record.received.clear();
    for (_, marks) in &mut record.sent {
        marks.lost_since = Some(marks.lost_since.map_or(lost_since, |known| known.min(lost_since)));
        // Its confirmation would clear `lost_since`, although it may have been sent without.
        marks.pending = None;
    }
    bucket.draft.put(bucket.space.marks(), &record);
    Ok(())
}

fn is_divided(bucket: &BucketDraft<'_, '_>) -> bool {
    bucket.record.range.as_ref().is_some_and(|range| !range.is_whole())
}

/// Inserts or replaces an entry, keeping the entries in the order of their last change.
fn replace<K: Clone + PartialEq, V>(entries: &mut Vec<(K, V)>, key: &K, value: V) {
    entries.retain(|(known, _)| known != key);
    if entries.len() >= ENTRIES_MAX {
        entries.remove(0);
    }
    entries.push((key.clone(), value));
}

/// Returns the IDs under which the rules send to the destination. A refill runs under the first one.
fn destination_ids(bucket: &BucketDraft<'_, '_>, destination: &Destination) -> Vec<DestinationId> {
    let all = bucket.rules.iter().flat_map(|rules| &rules.destinations);
    all.filter(|known| known.destination == *destination).map(|known| known.id).collect()
}

fn next_mark(
    bucket: &mut BucketDraft<'_, '_>,
    destination: &Destination,
    marks: &SentMarks,
    delivered: &[u64],
) -> Result<Mark> {
    let confirmed = marks.confirmed;
    let delivered: BTreeSet<u64> = delivered.iter().copied().collect();
    let clock = bucket.draft.next_clock();
    let mut oldest_row = if is_divided(bucket) { clock.min(marks.ranges_complete_before) } else { clock };
    for number in destination_ids(bucket, destination) {
        let rows = query::outbox(bucket.draft.view(), bucket.space, number, None, delivered.len() + 1)?;
        if let Some((first, _)) = rows.iter().find(|(clock, _)| !delivered.contains(clock)) {
            oldest_row = oldest_row.min(*first);
        }
    }
    // After a downtime, the group's clock may be behind the time of day.
    let sequence = clock.max(bucket.draft.time_ms << 16).max(confirmed.sequence.saturating_add(1));
    Ok(Mark { sequence, complete_before: oldest_row.max(confirmed.complete_before) })
}

fn add_backfill(backfills: &mut Vec<Backfill>, new: Backfill) {
    if new.versions == ClockRange::EMPTY {
        return;
    }
    let merged = |older: Backfill, newer: Backfill| Backfill {
        sequence: older.sequence.max(newer.sequence),
        versions: older.versions.union(newer.versions),
    };
    match backfills.last_mut() {
        Some(last) if new.sequence.saturating_sub(last.sequence) < BACKFILL_GAP => *last = merged(*last, new),
        _ => backfills.push(new),
    }
    if backfills.len() > BACKFILLS_MAX {
        let oldest = backfills.remove(0);
        backfills[0] = merged(oldest, backfills[0]);
    }
}

fn adopt(
    bucket: &mut BucketDraft<'_, '_>,
    destination: &Destination,
    marks: &mut SentMarks,
    found: Mark,
) -> Result<()> {
    let confirmed = marks.confirmed;
    if found.sequence < confirmed.sequence {
        let lost = marks.backfills.iter().filter(|backfill| backfill.sequence > found.sequence);
        let range = lost.fold(ClockRange::own(found.complete_before), |all, backfill| all.union(backfill.versions));
        begin_repair(bucket, destination, range)?;
    } else {
        marks.lost_since.get_or_insert(confirmed.complete_before);
    }
    // `complete_before` never goes back, so that the versions of the repair count as a backfill.
    let complete_before = found.complete_before.max(confirmed.complete_before);
    marks.confirmed = Mark { sequence: found.sequence, complete_before };
    marks.pending = None;
    marks.settings = None;
    Ok(())
}

/// Begins a repair of the versions in `range`. A refill that is in progress begins again and covers both. Does nothing
/// if no rule names the destination.
fn begin_repair(bucket: &mut BucketDraft<'_, '_>, destination: &Destination, range: ClockRange) -> Result<()> {
    match destination_ids(bucket, destination).first() {
        Some(number) => begin_repair_of(bucket, *number, range),
        None => Ok(()),
    }
}

/// Like `begin_repair`, given the ID under which the destination is refilled.
pub(crate) fn begin_repair_of(
    bucket: &mut BucketDraft<'_, '_>,
    number: DestinationId,
    range: ClockRange,
) -> Result<()> {
    bucket.share_refill(number, range.has_replicas(), Some(range));
    let resync_key = bucket.space.resync(number);
    let running: Option<ResyncRecord> = bucket.draft.get(&resync_key)?;
    let repair = match &running {
        Some(running) => running.repair.map(|repair| repair.union(range)),
        None => Some(range),
    };
    let with_replicas = range.has_replicas() || running.is_some_and(|running| running.with_replicas);
    let record = ResyncRecord { begun_ms: bucket.draft.time_ms, with_replicas, after: None, versions: 0, repair };
    bucket.draft.put(resync_key, &record);
    Ok(())
}

/// Returns the outbox row that a repair adds for a version which the rules want at the destination.
pub(super) fn repair_row(
    bucket: &mut BucketDraft<'_, '_>,
    rules: &ReplicationRecord,
    key: &str,
    record: &VersionRecord,
    range: ClockRange,
) -> Option<NewOutboxRow> {
    let state = record.replication.state;
    let since = match state {
        ReplicationState::None => return None,
        ReplicationState::Sent { .. } => range.own_since,
        ReplicationState::Replica { .. } => range.replicas_since,
    };
    if record.version.clock() >= since {
        return Some(NewOutboxRow::for_version(bucket.draft.next_clock()));
    }
    // The version is older than the rollback. If it is missing there, it was deleted on purpose, and tags alone do not
    // restore it.
    let VersionKind::Object(object) = &record.kind else {
        return None;
    };
    let clock = record.replication.tags_clock;
    let are_sent = !rules.destinations_for_tags(key, &object.tags, &object.tags, state).is_empty();
    let are_lost = clock >= range.replicas_since || (are_sent && clock >= range.own_since);
    if clock == 0 || !are_lost {
        return None;
    }
    Some(NewOutboxRow {
        clock: bucket.draft.next_clock(),
        tags: Some(ReplicaTags { clock, tags: object.tags.clone() }),
    })
}
