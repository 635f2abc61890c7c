//! Drops a bucket with all its contents. One log entry hides the bucket, and later entries delete its rows and release
//! exactly the bytes that those rows referenced (docs/reference/accounts.md).
//! Cost: dropping a bucket with Object Lock reads its versions (`lock_check`). Clearing is linear in its limit, and
//! ends when the draft is full.
//! Invariant: no other command finds a dropped bucket. Parts that a copy in another bucket references stay until that
//! copy is deleted.

use std::ops::ControlFlow;

use onggi_types::format::Record;

use crate::apply::{Decision, Draft};
use crate::bucket::apply::release_spread_key;
use crate::bucket::draft::{BucketDraft, CountersChange, signed};
use crate::bucket::{ClearBucket, Counters};
use crate::contents::ReferencingRecord;
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, UploadId};
use crate::key::{self, BucketKey, BucketSpace, Key, OwnerSpace, TreeKey};
use crate::object::{self, Content};
use crate::outcome::Outcome;
use crate::tree::SessionRecord;
use crate::view::KeyRange;
use crate::{notification, upload};

/// The most rows that one command deletes, whatever its `limit` is.
const ROWS_MAX: u32 = 10_000;
/// How many rows a multipart object counts as, since the rows of its parts are deleted with it.
const ROWS_OF_PARTS: usize = 100;

/// Hides a bucket and marks it as dropped. It is idempotent. The remaining rows count towards no counter and no quota.
pub(crate) fn drop_bucket(draft: &mut Draft<'_>, owner: OwnerKey, bucket: BucketId) -> Decision<Outcome> {
    let space = BucketSpace::new(owner, bucket);
    if draft.exists(&space.dropped())? {
        return Ok(Outcome::Done);
    }
    let mut bucket = BucketDraft::open(draft, owner, bucket)?;
    if bucket.check_unlocked()? { drop_unchecked(bucket) } else { Ok(Outcome::Unfinished) }
}

/// Drops a bucket or a key range without looking for locked versions.
pub(crate) fn drop_unchecked(mut bucket: BucketDraft<'_, '_>) -> Decision<Outcome> {
    let space = bucket.space;
    let counters: Counters = bucket.draft.get(&space.counters())?.unwrap_or_default();
    if !notification::apply::move_events_to_first_key(bucket.draft, space)? {
        return Ok(Outcome::Unfinished);
    }
    bucket.change = CountersChange {
        objects: -signed(counters.objects),
        versions: -signed(counters.versions),
        delete_markers: -signed(counters.delete_markers),
        uploads: -signed(counters.uploads),
        bytes: -signed(counters.bytes),
    };
    let name = OwnerSpace(space.owner).bucket_name(&bucket.record.name);
    let draft = bucket.close_and_continue(None)?;
    // The lock check of a bucket may have been left unfinished before the bucket was divided.
    draft.delete_if_present(space.lock_check())?;
    for key in [name, space.bucket(), space.counters(), space.policy(), space.lifecycle(), space.notifications()] {
        draft.delete(key);
    }
    release_spread_key(draft, space)?;
    draft.put_mark(space.dropped());
    Ok(Outcome::Done)
}

pub(crate) fn clear(draft: &mut Draft<'_>, owner: OwnerKey, clear: &ClearBucket) -> Decision<Outcome> {
    let space = BucketSpace::new(owner, clear.bucket);
    if !draft.exists(&space.dropped())? {
        return Ok(Outcome::BucketCleared { next: None });
    }
    let mut rows_left = clear.limit.clamp(1, ROWS_MAX) as usize;
    for range in space.clearable() {
        if clear.from.as_ref() >= range.to.as_slice() {
            continue;
        }
        for (key, value) in first_rows(draft, &range.starting_at(clear.from.to_vec()), rows_left)? {
            let rows = release_row(draft, space, &key, &value)?;
            rows_left = rows_left.saturating_sub(rows);
            if rows_left == 0 || draft.is_full() {
                draft.delete(key.clone());
                return Ok(Outcome::BucketCleared { next: Some(key.into()) });
            }
            draft.delete(key);
        }
    }
    draft.delete(space.dropped());
    Ok(Outcome::BucketCleared { next: None })
}

fn first_rows(draft: &Draft<'_>, range: &KeyRange, limit: usize) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut rows = Vec::new();
    draft.view().scan(range.bounds(), &mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        if rows.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(rows)
}

/// Releases the bytes that the row references. Returns how many rows are deleted with it.
fn release_row(draft: &mut Draft<'_>, space: BucketSpace, key: &[u8], value: &[u8]) -> Result<usize> {
    match key::parse(key)? {
        Key::Bucket(_, BucketKey::Upload { upload, .. }) => return release_parts(draft, space, upload),
        Key::Bucket(_, BucketKey::Tree(TreeKey::Session(session))) => {
            // The parts of a finished session belong to the file.
            return match SessionRecord::from_bytes(value)?.finished {
                None => release_parts(draft, space, session),
                Some(_) => Ok(1),
            };
        }
        _ => {}
    }
    let Some(mut referencing) = ReferencingRecord::read(key, value)? else { return Ok(1) };
    let mut rows = 1;
    for (content, bytes) in referencing.contents() {
        object::references::release(draft, space.owner, content, bytes)?;
        if matches!(content, Content::Parts { .. }) {
            rows = ROWS_OF_PARTS;
        }
    }
    Ok(rows)
}

/// Deletes the parts of an upload in progress. Returns the number of rows, the upload's own one included.
fn release_parts(draft: &mut Draft<'_>, space: BucketSpace, upload: UploadId) -> Result<usize> {
    let parts = upload::query::parts(draft.view(), space.owner, space.bucket, upload, 0, usize::MAX)?;
    for part in &parts {
        draft.delete(space.part(upload, part.number));
        object::references::release(draft, space.owner, &part.content, part.bytes)?;
    }
    Ok(1 + parts.len())
}
