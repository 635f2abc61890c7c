//! The steps of a move at its source: it indexes, chooses the names of each parcel and gives them up, and cleans up.
//! Cost: one step reads and writes a few times the rows of a parcel. Before a larger name, it also reads all its records.
//! Invariant: at most one parcel of a move is on its way, and the source of a split keeps some names.

use bytes::Bytes;

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket_range::message::{self, Message};
use crate::bucket_range::nameless::Copies;
use crate::bucket_range::parcel::{self, MovedRow, Parcel, Size};
use crate::bucket_range::{
    BucketRange, Edge, Goal, Moving, NameRange, ParcelLimit, Phase, RangeMove, Refill, Remainder, SettingsCopy,
    partial, query,
};
use crate::error::Result;
use crate::id::{BucketId, OwnerKey};
use crate::key::BucketSpace;
use crate::outcome::{Outcome, Refusal};
use crate::replication;

/// The limit of what must go into one parcel: a version or an upload with its parts, or the events of a name. It has room
/// for 10,000 parts, also twice in a restored version, and fits into a peer's frame.
pub(super) const UNDIVIDED_MAX: Size = Size { rows: 25_000, bytes: 6 << 20 };

/// What a name is expected to take in the first parcel of a move.
const FIRST_BYTES_PER_NAME: u32 = 1024;

pub(super) fn step(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    home: BucketId,
    range_move: &RangeMove,
    delivered: Option<u64>,
    limit: ParcelLimit,
) -> Decision<Outcome> {
    let limit = Size {
        rows: UNDIVIDED_MAX.rows.min(limit.rows as usize),
        bytes: UNDIVIDED_MAX.bytes.min(limit.bytes as usize),
    };
    let mut bucket = BucketDraft::open_objects(draft, owner, range_move.source)?;
    let mut range = range_for_move(&bucket, home, range_move.epoch);
    if range.move_epoch != range_move.epoch {
        return Ok(Outcome::MoveStepped { more: false });
    }
    let Some(mut moving) = range.moving.take() else { return Ok(Outcome::MoveStepped { more: false }) };
    if let Some(through) = delivered {
        message::acknowledge(bucket.draft, owner, bucket.space.sibling(range_move.target).owner, through)?;
    }
    // A new move may have just ended a partial name, which would still count as a lock.
    if let Some(stored) = &mut bucket.record.range {
        stored.partial.clone_from(&range.partial);
    }
    let indexed = bucket.indexed_range();
    let mut copies = Copies::new(limit);
    if let Phase::Indexing { from } = &moving.phase {
        let next = indexed.fill(bucket.draft, from, &mut copies)?;
        moving.phase = next.map_or(Phase::Sending, |from| Phase::Indexing { from });
    }
    if !copies.rows.is_empty() {
        let target = bucket.space.sibling(range_move.target);
        check_can_send(&bucket, &range, &moving, target)?;
        send_settings(&mut bucket, &range, target)?;
        let message = Message::Nameless { bucket: target.bucket, rows: copies.rows };
        moving.last_message = message::send(bucket.draft, owner, target.owner, message)?;
    } else if moving.phase == Phase::Sending && !send_parcel(&mut bucket, &mut range, &mut moving, range_move, limit)? {
        moving.phase = Phase::Clearing { from: Bytes::new() };
    }
    range.moving = match &moving.phase {
        Phase::Clearing { from } => {
            indexed.clear(bucket.draft, from)?.map(|from| Moving { phase: Phase::Clearing { from }, ..moving })
        }
        Phase::Indexing { .. } | Phase::Sending => Some(moving),
    };
    let more = range.moving.is_some();
    bucket.put_range(range);
    Ok(Outcome::MoveStepped { more })
}

pub(super) fn stop(draft: &mut Draft<'_>, space: BucketSpace, home: BucketId, epoch: u64) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, space.owner, space.bucket)?;
    let mut range = range_for_move(&bucket, home, epoch);
    if let Some(moving) = &mut range.moving
        && range.move_epoch == epoch
        && !matches!(moving.phase, Phase::Clearing { .. })
    {
        match &mut moving.remainder {
            Some(remainder) => remainder.is_stopped = true,
            None => moving.phase = Phase::Clearing { from: Bytes::new() },
        }
        bucket.put_range(range);
    }
    Ok(Outcome::Done)
}

/// Returns the state of the range, in which the move has begun if its epoch is new.
fn range_for_move(bucket: &BucketDraft<'_, '_>, home: BucketId, epoch: u64) -> BucketRange {
    let mut range = bucket.record.range.as_deref().cloned().unwrap_or_else(|| BucketRange::whole(home));
    if epoch > range.move_epoch {
        range.move_epoch = epoch;
        // Only a recovery without a majority lets a name stay partial after its move. The range keeps what it has of it.
        if let Some(partial) = range.partial.take() {
            range.extend(&partial);
        }
        range.moving = Some(Moving {
            phase: Phase::Indexing { from: Bytes::new() },
            moved_entries: 0,
            bytes_per_name: FIRST_BYTES_PER_NAME,
            last_message: 0,
            remainder: None,
        });
    }
    range
}

/// Refused with `RangeBusy` while the bucket is closed, or the last message of the move is not acknowledged.
fn check_can_send(
    bucket: &BucketDraft<'_, '_>,
    range: &BucketRange,
    moving: &Moving,
    target: BucketSpace,
) -> Decision<()> {
    let link = query::link(bucket.draft.view(), bucket.space.owner, target.owner)?;
    // The bucket is not dropped during a reconciliation, which has to move its names.
    let is_closed = range.shared.is_closed && !bucket.draft.recovery.is_reconciling();
    if is_closed || link.acknowledged < moving.last_message { Err(Refusal::RangeBusy.into()) } else { Ok(()) }
}

/// Sends the settings, which create the target. They precede every other message of a move, because a target that a
/// recovery has lost would discard all further ones.
fn send_settings(bucket: &mut BucketDraft<'_, '_>, range: &BucketRange, target: BucketSpace) -> Result<()> {
    // The copy must have the state of the range, which a bucket gets with its first move.
    bucket.put_range(range.clone());
    if let Some(settings) = SettingsCopy::read(bucket.draft.view(), bucket.space)? {
        let message = Message::Settings { bucket: target.bucket, settings };
        message::send(bucket.draft, bucket.space.owner, target.owner, message)?;
    }
    Ok(())
}

/// Gives up the next names, or sends more of a partial name. Returns `false` if no further parcel follows.
fn send_parcel(
    bucket: &mut BucketDraft<'_, '_>,
    range: &mut BucketRange,
    moving: &mut Moving,
    range_move: &RangeMove,
    limit: Size,
) -> Decision<bool> {
    let space = bucket.space;
    let target = space.sibling(moving.remainder.as_ref().map_or(range_move.target, |remainder| remainder.target));
    check_can_send(bucket, range, moving, target)?;
    let mut is_stopped = false;
    let packed = if let Some((names, remainder)) = range.partial.take().zip(moving.remainder.take()) {
        is_stopped = remainder.is_stopped;
        pack_partial(bucket, names, &remainder.from, limit)?
    } else {
        let Some(held) = range.names.clone() else { return Ok(false) };
        let Some(packed) = pack_edge(bucket, &held, moving, range_move, limit)? else { return Ok(false) };
        let kept = match (range_move.edge, &packed.names.to) {
            (Edge::Upper, _) => held.split_at(&packed.names.from).0,
            (Edge::Lower, Some(to)) => held.split_at(to).1,
            (Edge::Lower, None) => None,
        };
        range.give_up(range_move.edge, kept, target.bucket);
        packed
    };
    let has_more = packed.next.is_some();
    range.partial = has_more.then(|| packed.names.clone());
    moving.remainder = packed.next.map(|from| Remainder { target: target.bucket, from, is_stopped });
    moving.moved_entries += packed.entries;
    send_settings(bucket, range, target)?;
    let parcel = Parcel {
        target: target.bucket,
        bucket_name: bucket.record.name.clone(),
        settings_version: range.shared.version,
        refills: running_refills(bucket, &packed.names)?,
        names: packed.names,
        rows: packed.rows,
        has_more,
        lost_since: bucket.draft.recovery.lost_since,
    };
    moving.last_message = message::send(bucket.draft, space.owner, target.owner, Message::Parcel(parcel))?;
    Ok(match &range_move.goal {
        _ if has_more || is_stopped => has_more,
        Goal::Entries(entries) => moving.moved_entries < *entries,
        goal => range.names.as_ref().is_some_and(|names| window(names, range_move.edge, goal).is_some()),
    })
}

/// Returns the names that the move may still take.
fn window(held: &NameRange, edge: Edge, goal: &Goal) -> Option<NameRange> {
    match (goal, edge) {
        (Goal::Boundary(boundary), Edge::Lower) => held.split_at(boundary).0,
        (Goal::Boundary(boundary), Edge::Upper) => held.split_at(boundary).1,
        (Goal::Entries(_) | Goal::All, _) => Some(held.clone()),
    }
}

struct Packed {
    names: NameRange,
    rows: Vec<MovedRow>,
    /// Versions, delete markers and uploads.
    entries: u64,
    /// The stored key at which the next parcel begins, if the names have more rows.
    next: Option<Bytes>,
}

/// Packs as many names at the edge as fit into a parcel, or the first rows of a larger name.
/// Returns `None` if not even one name can move.
fn pack_edge(
    bucket: &mut BucketDraft<'_, '_>,
    held: &NameRange,
    moving: &mut Moving,
    range_move: &RangeMove,
    limit: Size,
) -> Decision<Option<Packed>> {
    let RangeMove { edge, goal, .. } = range_move;
    let Some(window) = window(held, *edge, goal) else { return Ok(None) };
    // A quarter is left for names that are larger than the last ones, because an attempt that fails is wasted.
    let mut count = (limit.bytes * 3 / 4 / moving.bytes_per_name.max(ParcelLimit::ROW_BYTES) as usize).max(1);
    if let Goal::Entries(entries) = goal {
        count = count.min(usize::try_from(entries.saturating_sub(moving.moved_entries)).unwrap_or(usize::MAX));
    }
    let (candidates, are_all) = query::names_at_edge(bucket.draft.view(), bucket.space, &window, *edge, count)?;
    let mut takes_window = are_all && !matches!(goal, Goal::Entries(_));
    count = candidates.len();
    loop {
        let names = match (candidates[..count].last(), edge) {
            _ if takes_window => Some(window.clone()),
            (None, _) => None,
            (Some(last), Edge::Upper) => window.split_at(last).1,
            (Some(last), Edge::Lower) => window.split_at(&format!("{last}\0")).0,
        };
        let Some(names) = names else { return Ok(None) };
        if names != *held || *goal == Goal::All {
            if let Some((packed, size)) = try_to_pack(bucket, names.clone(), limit)? {
                let bytes = size.bytes.max(size.rows * ParcelLimit::ROW_BYTES as usize);
                moving.bytes_per_name = u32::try_from(bytes / count.max(1)).unwrap_or(u32::MAX);
                return Ok(Some(packed));
            }
            if count == 1 && partial::can_move(bucket, &names)? {
                return begin_large_name(bucket, &names, &candidates[0], *edge, limit).map(Some);
            }
        }
        takes_window = false;
        count /= 2;
    }
}

/// Packs the first rows of `name`, which is the only one with rows among `names`. The unused names between it and the edge
/// go first, in a parcel without rows, because they would otherwise be unavailable for as long as the name.
fn begin_large_name(
    bucket: &mut BucketDraft<'_, '_>,
    names: &NameRange,
    name: &str,
    edge: Edge,
    limit: Size,
) -> Decision<Packed> {
    let after = format!("{name}\0");
    let unused = match edge {
        Edge::Lower => names.split_at(name).0,
        Edge::Upper => names.split_at(&after).1,
    };
    match unused {
        Some(names) => Ok(Packed { names, rows: Vec::new(), entries: 0, next: None }),
        None => pack_partial(bucket, NameRange { from: name.to_owned(), to: Some(after) }, &[], limit),
    }
}

fn pack_partial(bucket: &mut BucketDraft<'_, '_>, names: NameRange, from: &[u8], limit: Size) -> Decision<Packed> {
    let mut bucket = BucketDraft::open_objects(bucket.draft, bucket.space.owner, bucket.space.bucket)?;
    let (rows, next) = partial::pack(&mut bucket, &names, from, limit)?;
    Ok(Packed { names, rows, entries: close_packed(bucket)?, next })
}

/// Writes the counters, and returns the number of entries that were packed.
fn close_packed(bucket: BucketDraft<'_, '_>) -> Decision<u64> {
    let change = bucket.change;
    bucket.close(None)?;
    Ok((change.versions + change.delete_markers + change.uploads).unsigned_abs())
}

/// Returns `None`, and changes nothing, if the rows exceed the limit.
fn try_to_pack(bucket: &mut BucketDraft<'_, '_>, names: NameRange, limit: Size) -> Decision<Option<(Packed, Size)>> {
    let space = bucket.space;
    // The result of a rename is sent to the range that has its lock.
    if query::has_lock(bucket.draft.view(), space.owner, &bucket.record, &names)? {
        return Err(Refusal::RangeBusy.into());
    }
    let scope = bucket.draft.scope;
    let attempt = bucket.draft.attempt(scope, |draft| {
        let mut bucket = BucketDraft::open_objects(draft, space.owner, space.bucket)?;
        let (rows, size) = parcel::pack(&mut bucket, &names, limit)?;
        Ok((rows, size, close_packed(bucket)?))
    });
    match attempt? {
        Ok((rows, size, entries)) => Ok(Some((Packed { names, rows, entries, next: None }, size))),
        Err(Refusal::TooManyEntries { .. }) => Ok(None),
        Err(refusal) => Err(refusal.into()),
    }
}

/// Returns the resyncs of the range that have not passed the names.
fn running_refills(bucket: &BucketDraft<'_, '_>, names: &NameRange) -> Result<Vec<Refill>> {
    let mut refills = Vec::new();
    for known in bucket.rules.iter().flat_map(|rules| &rules.destinations) {
        let Some(resync) = replication::query::resync(bucket.draft.view(), bucket.space, known.id)? else { continue };
        let has_passed = resync.after.as_ref().zip(names.to.as_ref()).is_some_and(|((after, _), to)| after >= to);
        if !has_passed {
            refills.push(Refill {
                version: 0,
                destination: known.id,
                with_replicas: resync.with_replicas,
                repair: resync.repair,
            });
        }
    }
    Ok(refills)
}
