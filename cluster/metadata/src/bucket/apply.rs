//! Buckets in their owner's group: creation, deletion, and changes of single tags.
//! Cost: DeleteBucket is linear in the uploads, parts, events and remembered answers that are left, up to a limit for each.

use onggi_types::format::Level;

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket::{BucketRecord, Counters, OwnerRecord, Versioning, query, quota};
use crate::id::{BucketId, OwnerKey};
use crate::key::{BucketSpace, OwnerSpace};
use crate::object::{self, Pairs};
use crate::outcome::{Outcome, Refusal};
use crate::upload::query::ListUploads;
use crate::view::first_keys;
use crate::{notification, replication, spread, upload, usage};

/// The most uploads and parts that DeleteBucket aborts by itself. A bucket with more counts as not empty, so that one
/// log entry has a bounded size.
const ABORTED_UPLOADS_MAX: usize = 1_000;
const ABORTED_PARTS_MAX: usize = 100_000;
/// The most records of completed uploads, kept to answer repeated completions, that one command deletes.
const COMPLETED_UPLOADS_MAX: usize = 10_000;

/// The most tags of one bucket, as in Amazon S3.
const TAGS_MAX: usize = 50;

pub(crate) fn create(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    name: &str,
    location: &str,
    versioning: Versioning,
) -> Decision<Outcome> {
    if let Some(existing) = query::bucket(draft.view(), owner, name)? {
        return Ok(Outcome::BucketCreated { bucket: existing.id });
    }
    let owner_record: OwnerRecord = draft.get(&OwnerSpace(owner).owner())?.unwrap_or_default();
    let id = BucketId(owner_record.last_bucket + 1);
    let empty = BucketRecord::new(id, name.to_owned(), draft.time_ms);
    let record = BucketRecord { location: location.to_owned(), versioning, ..empty };
    insert(draft, owner, owner_record, &record);
    Ok(Outcome::BucketCreated { bucket: id })
}

/// Writes the records of a bucket whose name and id are free, and marks the id as used.
pub(crate) fn insert(draft: &mut Draft<'_>, owner: OwnerKey, mut owner_record: OwnerRecord, record: &BucketRecord) {
    owner_record.last_bucket = owner_record.last_bucket.max(record.id.0);
    draft.put(OwnerSpace(owner).owner(), &owner_record);
    draft.put(OwnerSpace(owner).bucket_name(&record.name), &record.id);
    draft.put(BucketSpace::new(owner, record.id).bucket(), record);
}

/// Creates a bucket with Object Lock. It is idempotent, like `create`.
pub(crate) fn create_locked(draft: &mut Draft<'_>, owner: OwnerKey, name: &str, location: &str) -> Decision<Outcome> {
    let created = create(draft, owner, name, location, Versioning::Enabled)?;
    if let Outcome::BucketCreated { bucket } = created {
        let BucketDraft { draft, space, mut record, .. } = BucketDraft::open(draft, owner, bucket)?;
        record.object_lock.get_or_insert_default();
        draft.put(space.bucket(), &record);
    }
    Ok(created)
}

/// Creates a bucket under an owner key of its own. It is idempotent, like `create`. Refused if the key has another
/// bucket, or the rows of a dropped one.
pub(crate) fn create_spread(
    draft: &mut Draft<'_>,
    space: BucketSpace,
    name: &str,
    location: &str,
    object_lock: bool,
) -> Decision<Outcome> {
    let owner = space.owner;
    let record_key = OwnerSpace(space.owner).owner();
    if query::bucket(draft.view(), owner, name)?.is_none() {
        if !space.bucket.is_spread() || draft.exists(&record_key)? || draft.exists(&space.dropped())? {
            return Err(Refusal::StaleReservation.into());
        }
        quota::cache_total_if_many_keys(draft, space)?;
        // The bucket gets the next number.
        draft.put(record_key, &OwnerRecord { last_bucket: space.bucket.0 - 1, ..OwnerRecord::default() });
    }
    if object_lock {
        create_locked(draft, owner, name, location)
    } else {
        create(draft, owner, name, location, Versioning::Never)
    }
}

/// Clears the owner key of a spread bucket that was just deleted. Its usage history moves to the user's first key in
/// this group.
pub(crate) fn release_spread_key(draft: &mut Draft<'_>, space: BucketSpace) -> Decision<()> {
    if space.bucket.is_spread() {
        let first = spread::user_keys_in_group(draft, space).first;
        draft.delete(OwnerSpace(space.owner).owner());
        usage::merge_into_deleted_usage(draft, space.owner, first)?;
    }
    Ok(())
}

/// Deletes what earlier buckets have left under a key, except events and messages that still wait. Does nothing if it
/// has a bucket.
pub(crate) fn forget_key(draft: &mut Draft<'_>, owner: OwnerKey) -> Decision<Outcome> {
    if query::buckets(draft.view(), owner, "", None, 1)?.is_empty() {
        usage::forget(draft, owner)?;
        draft.delete_if_present(OwnerSpace(owner).total())?;
        // Answers beyond one batch expire by themselves.
        draft.delete_batch(&OwnerSpace(owner).answers())?;
        for (target, counts) in notification::query::event_counts(draft.view(), owner)? {
            if counts.waiting == 0 {
                draft.delete(OwnerSpace(owner).event_counts(&target));
            }
        }
    }
    Ok(Outcome::Done)
}

/// Deletes a bucket and aborts its uploads in progress. Refused while a version or delete marker is left. After
/// `Purged`, the caller repeats the command to continue.
pub(crate) fn delete(draft: &mut Draft<'_>, owner: OwnerKey, bucket: BucketId) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    let space = bucket.space;
    let counters: Counters = bucket.draft.get(&space.counters())?.unwrap_or_default();
    if counters.has_versions() {
        return Err(Refusal::BucketNotEmpty.into());
    }
    if !object::rename::forget_all(&mut bucket)?
        || !replication::apply::forget_bucket(&mut bucket)?
        || !forget_completed_uploads(&mut bucket)?
        || !bucket.forget_source_marks()?
        || !notification::apply::move_events_to_first_key(bucket.draft, space)?
    {
        return Ok(Outcome::Purged { more: true });
    }
    abort_uploads(&mut bucket)?;
    let name = bucket.record.name.clone();
    bucket.close(None)?;

    draft.delete_if_present(space.lock_check())?;
    draft.delete_if_present(space.class_survey())?;
    draft.delete_if_present(space.tier_counts())?;
    draft.delete(space.counters());
    draft.delete(space.lifecycle());
    draft.delete(space.notifications());
    draft.delete(space.policy());
    draft.delete(space.bucket());
    draft.delete(OwnerSpace(owner).bucket_name(&name));
    release_spread_key(draft, space)?;
    Ok(Outcome::Done)
}

fn abort_uploads(bucket: &mut BucketDraft<'_, '_>) -> Decision<()> {
    let owner = bucket.space.owner;
    let id = bucket.space.bucket;
    let all = ListUploads { limit: ABORTED_UPLOADS_MAX, ..ListUploads::default() };
    let page = upload::query::list_uploads(bucket.draft.view(), owner, id, &all)?;
    if page.next.is_some() {
        return Err(Refusal::BucketNotEmpty.into());
    }
    let mut parts_left = ABORTED_PARTS_MAX;
    for pending_upload in page.uploads {
        let parts = upload::query::parts(bucket.draft.view(), owner, id, pending_upload.upload, 0, parts_left + 1)?;
        parts_left = parts_left.checked_sub(parts.len()).ok_or(Refusal::BucketNotEmpty)?;
        upload::apply::remove_parts(bucket, pending_upload.upload, &parts)?;
        upload::apply::remove_upload(bucket, &pending_upload);
    }
    Ok(())
}

/// Deletes the records that answer repeated completions, usually those of one day. Returns false if more are left.
fn forget_completed_uploads(bucket: &mut BucketDraft<'_, '_>) -> Decision<bool> {
    let limit = if bucket.draft.level >= Level(3) { COMPLETED_UPLOADS_MAX } else { usize::MAX };
    let keys = first_keys(bucket.draft.view(), &bucket.space.completed_uploads(), limit)?;
    let is_complete = keys.len() < limit;
    keys.into_iter().for_each(|key| bucket.draft.delete(key));
    Ok(is_complete)
}

/// Sets and removes single tags. Refused if the bucket would have more than `TAGS_MAX` tags.
pub(crate) fn change_tags(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    set: &Pairs,
    remove: &[String],
) -> Decision<Outcome> {
    let BucketDraft { draft, space, mut record, .. } = BucketDraft::open(draft, owner, bucket)?;
    record.tags.retain(|(name, _)| !remove.contains(name));
    for (name, value) in set {
        match record.tags.iter_mut().find(|(existing, _)| existing == name) {
            Some((_, existing)) => existing.clone_from(value),
            None => record.tags.push((name.clone(), value.clone())),
        }
    }
    if record.tags.len() > TAGS_MAX {
        return Err(Refusal::TooManyTags { limit: TAGS_MAX as u64 }.into());
    }
    draft.put(space.bucket(), &record);
    Ok(Outcome::Done)
}
