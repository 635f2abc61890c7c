//! Queries about the ranges of a bucket, and about their messages.
//! Cost: lists without a limit are linear in what they return.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, RangeInclusive};

use bytes::Bytes;
use onggi_types::format::Record;

use crate::bucket::{self, BucketRecord};
use crate::bucket_range::map::RangeMapRecord;
use crate::bucket_range::message::{LinkRecord, MessageRecord};
use crate::bucket_range::{AnswerRecord, Edge, NameLockRecord, NameRange, RangeHomeRecord, forward};
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, RequestId, UserId};
use crate::key::{self, BucketKey, BucketSpace, Key, OwnerSpace, OwnerTableKey, SystemKey, SystemSpace};
use crate::outcome::Outcome;
use crate::replication::query::rows;
use crate::upload::query::{ListUploads, UploadPage, list_uploads};
use crate::view::{KeyRange, MetadataView, first_keys, record};

/// The most messages, and about the most bytes, that are delivered in one command.
const DELIVERY_MESSAGES_MAX: usize = 256;
const DELIVERY_BYTES: usize = 1 << 20;

/// Returns whether the bucket or range with this record may be asked about the name now.
pub fn holds(view: &dyn MetadataView, owner: OwnerKey, bucket: &BucketRecord, name: &str) -> Result<bool> {
    let Some(range) = &bucket.range else { return Ok(true) };
    if range.shared.is_closed || !range.names.as_ref().is_some_and(|names| names.contains(name)) {
        return Ok(false);
    }
    Ok(range.locked_names == 0 || view.get(&BucketSpace::new(owner, bucket.id).name_lock(name))?.is_none())
}

/// Returns the names of which the range has only some rows, because they move in several parcels.
pub fn partial_names(bucket: &BucketRecord) -> Option<&NameRange> {
    bucket.range.as_ref()?.partial.as_ref()
}

pub fn is_partial(bucket: &BucketRecord, name: &str) -> bool {
    partial_names(bucket).is_some_and(|partial| partial.contains(name))
}

/// Returns a page of the uploads that a job can abort now. It leaves out those of a partial or locked name, whose abort
/// would wait until it fails.
pub fn available_uploads(view: &dyn MetadataView, space: BucketSpace, list: &ListUploads) -> Result<UploadPage> {
    let Some(bucket) = record::<BucketRecord>(view, &space.bucket())? else { return Ok(UploadPage::default()) };
    let mut page = list_uploads(view, space.owner, space.bucket, list)?;
    for upload in std::mem::take(&mut page.uploads) {
        if holds(view, space.owner, &bucket, &upload.key)? {
            page.uploads.push(upload);
        }
    }
    Ok(page)
}

/// Returns whether any of the names is locked by a rename, or is partial.
pub fn has_lock(view: &dyn MetadataView, owner: OwnerKey, bucket: &BucketRecord, names: &NameRange) -> Result<bool> {
    if partial_names(bucket).is_some_and(|partial| partial.overlaps(names)) {
        return Ok(true);
    }
    if bucket.range.as_ref().is_none_or(|range| range.locked_names == 0) {
        return Ok(false);
    }
    Ok(!first_keys(view, &BucketSpace::new(owner, bucket.id).name_locks(names), 1)?.is_empty())
}

/// Returns the first locked name of a range, and the forward of its rename.
pub fn first_lock(view: &dyn MetadataView, space: BucketSpace) -> Result<Option<(String, RequestId)>> {
    let range = record::<BucketRecord>(view, &space.bucket())?.and_then(|bucket| bucket.range);
    if range.is_none_or(|range| range.locked_names == 0) {
        return Ok(None);
    }
    let mut locks = rows(view, &space.name_locks(&NameRange::ALL), 1, |key, value| match key {
        Key::Bucket(_, BucketKey::NameLock { key: name }) => Ok((name, NameLockRecord::from_bytes(value)?.forward)),
        other => Err(key::out_of_place(&other)),
    })?;
    Ok(locks.pop())
}

/// Returns up to `count` names that have rows, from the edge inwards, and whether the window has no others. Only the first
/// is sure to have no other name before it.
pub fn names_at_edge(
    view: &dyn MetadataView,
    space: BucketSpace,
    window: &NameRange,
    edge: Edge,
    count: usize,
) -> Result<(Vec<String>, bool)> {
    let mut names = BTreeSet::new();
    let mut are_all = true;
    let mut tables = space.named_rows(window);
    for index in 0..tables.len() {
        let table = &tables[index];
        let mut keys = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            keys.push(key::parse(key));
            if keys.len() > count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        match edge {
            Edge::Lower => view.scan(table.bounds(), &mut visit)?,
            Edge::Upper => view.scan_reverse(table.bounds(), &mut visit)?,
        }
        are_all &= keys.len() <= count;
        for key in keys {
            names.insert(name_in(key?)?);
        }
        // A table with few rows would otherwise be scanned through the whole window for each parcel, with all its tombstones.
        if let Some(narrowed) = through_name_number(&names, count, window, edge) {
            tables = space.named_rows(&narrowed);
        }
    }
    are_all &= names.len() <= count;
    let names = match edge {
        Edge::Lower => names.into_iter().take(count).collect(),
        Edge::Upper => names.into_iter().rev().take(count).collect(),
    };
    Ok((names, are_all))
}

/// Returns the part of the window from its edge through the name that has `count` others before it, if there is one.
fn through_name_number(names: &BTreeSet<String>, count: usize, window: &NameRange, edge: Edge) -> Option<NameRange> {
    match edge {
        Edge::Lower => window.split_at(&format!("{}\0", names.iter().nth(count)?)).0,
        Edge::Upper => window.split_at(names.iter().nth_back(count)?).1,
    }
}

fn name_in(key: Key) -> Result<String> {
    match key {
        Key::Bucket(
            _,
            BucketKey::Object { key }
            | BucketKey::Version { key, .. }
            | BucketKey::NullVersion { key }
            | BucketKey::LatestMarker { key }
            | BucketKey::SourceMark { key }
            | BucketKey::Alias { key, .. }
            | BucketKey::Upload { key, .. }
            | BucketKey::NameIndex { key, .. },
        ) => Ok(key),
        other => Err(key::out_of_place(&other)),
    }
}

/// Returns the home of the range that this key has or had. The key of a home has no such record.
pub fn home_of(view: &dyn MetadataView, owner: OwnerKey) -> Result<Option<BucketId>> {
    Ok(record::<RangeHomeRecord>(view, &OwnerSpace(owner).range_home())?.map(|record| record.home))
}

/// Returns the home of a bucket, of a range, or of a range that has ended. Returns `None` if the key has none of them.
pub fn home_or_own_id(view: &dyn MetadataView, space: BucketSpace) -> Result<Option<BucketId>> {
    match record::<BucketRecord>(view, &space.bucket())? {
        Some(bucket) => Ok(Some(bucket.home_id())),
        None if space.bucket.is_spread() => home_of(view, space.owner),
        None => Ok(None),
    }
}

/// Returns the links of a key to all keys that it has exchanged messages with.
pub fn links(view: &dyn MetadataView, owner: OwnerKey) -> Result<Vec<(OwnerKey, LinkRecord)>> {
    rows(view, &OwnerSpace(owner).links(), usize::MAX, |key, value| match key {
        Key::Owner(_, OwnerTableKey::Link(peer)) => Ok((peer, LinkRecord::from_bytes(value)?)),
        other => Err(key::out_of_place(&other)),
    })
}

pub fn link(view: &dyn MetadataView, owner: OwnerKey, peer: OwnerKey) -> Result<LinkRecord> {
    Ok(record(view, &OwnerSpace(owner).link(peer))?.unwrap_or_default())
}

/// Returns how many messages a key has sent, or `None` if one of them waits or the key has a bucket.
pub fn messages_at_rest(view: &dyn MetadataView, owner: OwnerKey) -> Result<Option<u64>> {
    let links = links(view, owner)?;
    let has_bucket = !bucket::query::buckets(view, owner, "", None, 1)?.is_empty();
    if has_bucket || links.iter().any(|(_, link)| link.has_waiting() || link.kept.is_some()) {
        return Ok(None);
    }
    Ok(Some(links.iter().map(|(_, link)| link.sent).sum()))
}

/// Returns the link from one key to another, and the oldest messages that wait on it, for one `Deliver`.
pub fn waiting_messages(view: &dyn MetadataView, from: OwnerKey, to: OwnerKey) -> Result<(LinkRecord, Vec<Bytes>)> {
    let link = link(view, from, to)?;
    let mut messages = Vec::new();
    let mut bytes = 0;
    // Point reads, because a remote scan would fetch messages that do not fit any more.
    for number in (link.acknowledged + 1..=link.sent).take(DELIVERY_MESSAGES_MAX) {
        let Some(message) = view.get(&OwnerSpace(from).message(to, number))? else { break };
        bytes += message.len();
        messages.push(message);
        if bytes >= DELIVERY_BYTES {
            break;
        }
    }
    Ok((link, messages))
}

/// Returns the first message of a move among these numbers, with its number. A copy or a rename is not repeated after a
/// recovery, because its names may have been written since.
pub fn first_message_of_move(
    view: &dyn MetadataView,
    from: OwnerKey,
    to: OwnerKey,
    numbers: RangeInclusive<u64>,
) -> Result<Option<(u64, Bytes)>> {
    let space = OwnerSpace(from);
    let mut rest = KeyRange { from: space.message(to, *numbers.start()), to: space.message(to, numbers.end() + 1) };
    let read = |key, value: &[u8]| match key {
        Key::Owner(_, OwnerTableKey::Message { number, .. }) => Ok((number, Bytes::copy_from_slice(value))),
        other => Err(key::out_of_place(&other)),
    };
    while let Some((number, message)) = rows(view, &rest, 1, read)?.pop() {
        if MessageRecord::from_bytes(&message)?.message.is_part_of_move() {
            return Ok(Some((number, message)));
        }
        rest = rest.after(space.message(to, number));
    }
    Ok(None)
}

/// Returns the outcome of a write that was forwarded to this key, once it is delivered.
pub fn answer(view: &dyn MetadataView, owner: OwnerKey, forward: RequestId) -> Result<Option<Outcome>> {
    Ok(record::<AnswerRecord>(view, &OwnerSpace(owner).answer(&forward.0))?.map(|answer| answer.outcome))
}

pub fn has_expired_answers(view: &dyn MetadataView, owner: OwnerKey, now_ms: u64) -> Result<bool> {
    let mut found = false;
    view.scan(forward::expired_answers(owner, now_ms).bounds(), &mut |_, _| {
        found = true;
        ControlFlow::Break(())
    })?;
    Ok(found)
}

// Queries of the system group.

/// Returns the map of a bucket, or `None` if it was never divided.
pub fn map(view: &dyn MetadataView, user: UserId, home: BucketId) -> Result<Option<RangeMapRecord>> {
    record(view, &SystemSpace.range_map(user, home))
}

pub fn maps(view: &dyn MetadataView) -> Result<Vec<(UserId, BucketId, RangeMapRecord)>> {
    rows(view, &SystemSpace.range_maps(), usize::MAX, |key, value| match key {
        Key::System(SystemKey::RangeMap { user, home }) => Ok((user, home, RangeMapRecord::from_bytes(value)?)),
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns the ids of all ranges of a bucket, or the bucket's own id if it was never divided.
pub fn range_ids(view: &dyn MetadataView, user: UserId, home: BucketId) -> Result<Vec<BucketId>> {
    Ok(map(view, user, home)?.map_or_else(|| vec![home], |map| map.ids()))
}

/// Returns the users who have or had a divided bucket.
pub fn ranged_users(view: &dyn MetadataView) -> Result<Vec<UserId>> {
    rows(view, &SystemSpace.ranged_users(), usize::MAX, |key, _| match key {
        Key::System(SystemKey::RangedUser(user)) => Ok(user),
        other => Err(key::out_of_place(&other)),
    })
}
