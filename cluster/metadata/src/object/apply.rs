//! Decides PutObject, CopyObject, DeleteObjects and changes of an object's tags.
//! Cost: DeleteObjects is linear in its keys, and ends when the draft is full. Whatever removes the last reference to a
//! multipart object is linear in its parts.

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::id::{BucketId, OwnerKey};
use crate::key::BucketSpace;
use crate::notification::EventKind;
use crate::object::command::{CopyObject, DeleteObject, PutObject, VersionSelector, WriteCondition};
use crate::object::versions::NewVersionAttributes;
use crate::object::{ETag, ObjectRecord, Pairs, VersionKind, VersionOptions, external, query, references};
use crate::outcome::{ObjectDeleted, Outcome, Refusal};
use crate::transition::SharedTiering;

pub(crate) fn put_object(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    event: EventKind,
    put: &PutObject,
    options: &VersionOptions,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, put.bucket)?;
    check_condition(&put.condition, bucket.current_etag(&put.key)?.as_ref())?;

    let lock = bucket.new_lock(put.lock)?;
    references::add_first_reference(bucket.draft, owner, &put.content)?;
    let object = ObjectRecord {
        bytes: put.content.bytes,
        etag: put.etag,
        content: put.content.content.clone(),
        checksum: put.checksum.clone(),
        headers: put.headers.clone(),
        tags: put.tags.clone(),
    };
    let attributes = NewVersionAttributes { lock, options: options.clone() };
    let written = bucket.write(event, &put.key, object, attributes, put.random)?;
    bucket.close(put.quota_bytes)?;
    Ok(Outcome::ObjectWritten(written))
}

/// Decides CopyObject. The options of the source are not copied.
pub(crate) fn copy_object(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    copy: &CopyObject,
    options: &VersionOptions,
) -> Decision<Outcome> {
    let selector = VersionSelector::Id(copy.source_version);
    let source = query::version(draft.view(), owner, copy.source_bucket, &copy.source_key, selector)?;
    let (source, _) = source.ok_or(Refusal::CopySourceGone)?;
    draft.shared_tiering = SharedTiering::from(&source);
    let VersionKind::Object(source) = source.kind else {
        return Err(Refusal::CopySourceGone.into());
    };
    let mut bucket = BucketDraft::open_objects(draft, owner, copy.bucket)?;
    check_condition(&copy.condition, bucket.current_etag(&copy.key)?.as_ref())?;

    let lock = bucket.new_lock(copy.lock)?;
    let source_space = BucketSpace::new(owner, copy.source_bucket);
    external::apply::check_shareable(
        bucket.draft,
        source_space,
        &copy.source_key,
        copy.source_version,
        &source.content,
    )?;
    // Add the reference before the target's old version is released: that may be the source itself.
    references::add_reference(bucket.draft, owner, &source.content)?;
    let object = ObjectRecord {
        bytes: source.bytes,
        etag: source.etag,
        content: source.content,
        checksum: copy.checksum.clone().or(source.checksum),
        headers: copy.headers.clone().unwrap_or(source.headers),
        tags: copy.tags.clone().unwrap_or(source.tags),
    };
    let attributes = NewVersionAttributes { lock, options: options.clone() };
    let written = bucket.write(EventKind::Copy, &copy.key, object, attributes, copy.random)?;
    bucket.close(copy.quota_bytes)?;
    Ok(Outcome::ObjectWritten(written))
}

// DeleteObject and DeleteObjects: each key is decided separately, in the given order.

pub(crate) fn delete_objects(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    deletes: &[DeleteObject],
    bypass_governance: bool,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    let mut deleted = Vec::with_capacity(deletes.len());
    for delete in deletes {
        if bucket.draft.is_full() {
            break;
        }
        deleted.push(match bucket.check_name(&delete.key)? {
            Ok(()) => delete_object(&mut bucket, delete, bypass_governance)?,
            Err(other_range) => Err(other_range),
        });
    }
    bucket.close(None)?;
    Ok(Outcome::ObjectsDeleted(deleted))
}

/// Decides the deletion of one key or version. Deleting a missing version or key succeeds.
pub(crate) fn delete_object(
    bucket: &mut BucketDraft<'_, '_>,
    delete: &DeleteObject,
    bypass_governance: bool,
) -> Result<Result<ObjectDeleted, Refusal>> {
    if let Err(refusal) = check_condition(&delete.condition, bucket.current_etag(&delete.key)?.as_ref()) {
        return Ok(Err(refusal));
    }
    match delete.version {
        // An expiry leaves a delete marker, so that no earlier version reappears.
        VersionSelector::Latest if !bucket.is_expiry && bucket.record.excludes(&delete.key) => {
            bucket.delete_excluded(&delete.key)
        }
        VersionSelector::Latest => Ok(Ok(bucket.delete_latest(&delete.key, delete.random)?)),
        VersionSelector::Null | VersionSelector::Id(_) | VersionSelector::Alias(_) => {
            bucket.remove_version(&delete.key, delete.version, bypass_governance)
        }
    }
}

/// Checks the condition of a write. `current` is the ETag of the latest version, or `None` if there is no version or
/// the latest is a delete marker.
pub fn check_condition(condition: &WriteCondition, current: Option<&ETag>) -> Result<(), Refusal> {
    match (condition, current) {
        (WriteCondition::None, _) => Ok(()),
        (WriteCondition::MustNotExist, None) => Ok(()),
        (WriteCondition::MustNotExist, Some(_)) => Err(Refusal::PreconditionFailed),
        (WriteCondition::MustExist | WriteCondition::MustMatch(_), None) => Err(Refusal::NoSuchKey),
        (WriteCondition::MustExist, Some(_)) => Ok(()),
        (WriteCondition::MustMatch(accepted), Some(current)) if accepted.contains(current) => Ok(()),
        (WriteCondition::MustMatch(_), Some(_)) => Err(Refusal::PreconditionFailed),
        (WriteCondition::MustDiffer(known), Some(current)) if known.contains(current) => {
            Err(Refusal::PreconditionFailed)
        }
        (WriteCondition::MustDiffer(_), _) => Ok(()),
    }
}

// PutObjectTagging and DeleteObjectTagging: the tags of a version change in place, and nothing else.

pub(crate) fn set_object_tags(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    key: &str,
    selector: VersionSelector,
    tags: &Pairs,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    let is_latest_requested = selector == VersionSelector::Latest;
    let found = query::version(bucket.draft.view(), owner, bucket.space.bucket, key, selector)?;
    let missing = if is_latest_requested { Refusal::NoSuchKey } else { Refusal::NoSuchVersion };
    let (mut record, is_latest) = found.ok_or(missing)?;
    let old = match &mut record.kind {
        VersionKind::Object(object) => std::mem::replace(&mut object.tags, tags.clone()),
        VersionKind::DeleteMarker if is_latest_requested => return Err(Refusal::NoSuchKey.into()),
        VersionKind::DeleteMarker => return Err(Refusal::DeleteMarker.into()),
    };
    bucket.enqueue_tags(key, &mut record, &old, tags)?;
    bucket.replace_in_place(key, &record)?;
    if is_latest {
        bucket.enqueue_for_mirrors(key)?;
    }
    Ok(Outcome::TagsSet { version: record.version, is_null: record.is_null })
}
