//! Decides changes of a bucket's lifecycle rules, and the deletions that the rules ask for.
//! Cost: linear in the versions of the command times the noncurrent versions that rules keep. A command ends when the
//! draft is full.
//! Invariant: a version is deleted only if the current rules say so, and only if a client could delete it, too.

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket_range::recovery::Stage;
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, RequestId, UserId, VersionId};
use crate::key::SystemSpace;
use crate::lifecycle::minio::is_removable;
use crate::lifecycle::{ExpireVersions, LifecycleMarkRecord, LifecycleRecord, SetLifecycle, VersionPosition, query};
use crate::object::VersionKind;
use crate::object::apply::delete_object;
use crate::object::command::{DeleteObject, VersionSelector, WriteCondition};
use crate::outcome::{ObjectDeleted, Outcome, Refusal};

/// Replaces the rules. Refused for a drive's bucket, whose trash and revisions have their own retention.
pub(crate) fn set_rules(draft: &mut Draft<'_>, owner: OwnerKey, set: &SetLifecycle) -> Decision<Outcome> {
    let BucketDraft { draft, space, mut record, .. } = BucketDraft::open_objects(draft, owner, set.bucket)?;
    record.has_lifecycle = !set.lifecycle.rules.is_empty();
    record.has_immediate_transitions = set.lifecycle.has_immediate_transitions();
    if record.has_lifecycle {
        draft.put(space.lifecycle(), &set.lifecycle)
    } else {
        draft.delete(space.lifecycle())
    }
    draft.put(space.bucket(), &record);
    Ok(Outcome::Done)
}

/// Marks a bucket as having lifecycle rules. If the rules changed (`has_changed`), the mark gets a new clock, which
/// makes the leader of the owner's group scan the bucket again.
pub(crate) fn mark(draft: &mut Draft<'_>, user: UserId, bucket: BucketId, has_changed: bool) -> Decision<Outcome> {
    let mark_key = SystemSpace.lifecycle_bucket(user, bucket);
    if has_changed || !draft.exists(&mark_key)? {
        let clock = draft.next_clock();
        draft.put(mark_key, &LifecycleMarkRecord { clock });
    }
    Ok(Outcome::Done)
}

pub(crate) fn expire_versions(draft: &mut Draft<'_>, owner: OwnerKey, expire: &ExpireVersions) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, expire.bucket)?;
    // Another range may have a newer version of the name, which a delete marker from here would hide.
    if bucket.draft.recovery.stage == Stage::Bounds {
        return Err(Refusal::RangeBusy.into());
    }
    bucket.is_expiry = true;
    let lifecycle: LifecycleRecord = bucket.draft.get(&bucket.space.lifecycle())?.unwrap_or_default();
    let mut expired = Vec::with_capacity(expire.versions.len());
    for (key, version) in &expire.versions {
        if bucket.draft.is_full() {
            break;
        }
        expired.push(expire_version(&mut bucket, &lifecycle, key, *version)?);
    }
    bucket.close(None)?;
    Ok(Outcome::ObjectsDeleted(expired))
}

fn expire_version(
    bucket: &mut BucketDraft<'_, '_>,
    lifecycle: &LifecycleRecord,
    key: &str,
    version: VersionId,
) -> Result<Result<ObjectDeleted, Refusal>> {
    if let Err(other_range) = bucket.check_name(key)? {
        return Ok(Err(other_range));
    }
    let found = query::version_with_position(bucket.draft.view(), bucket.space, key, version, lifecycle.kept_max())?;
    let Some((record, position)) = found else {
        return Ok(Err(Refusal::NoSuchVersion));
    };
    // The last version of a key may hide an object of the bucket's source, which would reappear.
    let is_last = position == (VersionPosition::Latest { is_alone: true }) && bucket.has_object_at_source(key)?;
    if is_last && record.kind == VersionKind::DeleteMarker {
        return Ok(Err(Refusal::PreconditionFailed));
    }
    if matches!(position, VersionPosition::Latest { .. }) && bucket.is_awaited_by_mirror(key, &record)? {
        return Ok(Err(Refusal::PreconditionFailed));
    }
    let now_ms = bucket.draft.earliest_ms;
    if bucket.record.object_lock.is_none()
        && query::has_key_expired(bucket.draft.view(), bucket.space, lifecycle, key, now_ms)?
    {
        if position == (VersionPosition::Latest { is_alone: false }) || !is_removable(&record, now_ms) {
            return Ok(Err(Refusal::PreconditionFailed));
        }
        if is_last {
            // All versions of the key expire, and that of the source is the oldest.
            bucket.mark_deleted_at_source(key);
        }
        return bucket.remove_version(key, record.selector(), false);
    }
    if !lifecycle.may_delete(key, &record, position, now_ms) {
        return Ok(Err(Refusal::PreconditionFailed));
    }
    let is_latest_object = matches!((position, &record.kind), (VersionPosition::Latest { .. }, VersionKind::Object(_)));
    let delete = DeleteObject {
        key: key.to_owned(),
        // With versioning, the object stays behind a delete marker.
        version: if is_latest_object { VersionSelector::Latest } else { record.selector() },
        condition: WriteCondition::None,
        random: random_suffix(bucket.draft.request),
    };
    delete_object(bucket, &delete, false)
}

/// Returns the last eight bytes of a request ID, which are random. Versions of one command differ by their clocks.
fn random_suffix(RequestId(id): RequestId) -> u64 {
    let [.., a, b, c, d, e, f, g, h] = id;
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}
