//! Decides restores, and the steps that move the bytes of versions.
//! Cost: linear in the versions of the command, and a list ends when the draft is full. Replacing the first part of a
//! shared manifest, and releasing a manifest, are linear in its parts.
//! Invariant: no step changes the date, ETag, id, lock or counters of a version, or adds a row to an outbox.

use md5::{Digest, Md5};

use crate::apply::{Decision, Draft, Stop};
use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::id::{BlobId, BucketId, OwnerKey, UploadId, VersionId};
use crate::key::{BucketSpace, OwnerSpace, Referent};
use crate::lifecycle::{self, LifecycleRecord, midnight_after};
use crate::notification::EventKind;
use crate::object::command::{NewContent, VersionSelector};
use crate::object::query::{ListVersions, VersionsAfter, list_versions};
use crate::object::{self, Content, ReferenceRecord, VersionKind, VersionRecord, external, references};
use crate::outcome::{Outcome, Refusal};
use crate::replication::ReplicationState;
use crate::storage_class::StorageClass;
use crate::transition::{FinishedMove, MoveStep, QueuedVersion, RestoreObject, SurveyRecord, TieringGoal};
use crate::upload::{self, ManifestRecord, PartRecord};

/// The versions that one step of a survey visits.
const SURVEYED_MAX: usize = 1_000;

pub(crate) fn restore_object(draft: &mut Draft<'_>, owner: OwnerKey, restore: &RestoreObject) -> Decision<Outcome> {
    let RestoreObject { key, version, days, day_ms, .. } = restore;
    let mut bucket = BucketDraft::open_objects(draft, owner, restore.bucket)?;
    let mut record = find(&bucket, key, *version)?.ok_or(Refusal::NoSuchVersion)?;
    let VersionKind::Object(object) = &record.kind else { return Err(Refusal::DeleteMarker.into()) };
    if record.options.storage_class == StorageClass::Standard {
        return Err(Refusal::NotArchived.into());
    }
    let day_ms = (*day_ms).max(1);
    let mut was_restored = false;
    match (record.goal(), *days) {
        (TieringGoal::Restoring { .. } | TieringGoal::RestoringForGood, _) => {
            return Err(Refusal::RestoreInProgress.into());
        }
        (TieringGoal::Restored { .. }, Some(days)) => {
            was_restored = true;
            let goal = TieringGoal::Restored { expires_ms: midnight_after(bucket.draft.time_ms, days, day_ms) };
            bucket.update_tiering(key, &mut record, |tiering| tiering.goal = goal);
        }
        (_, Some(days)) => {
            // A new copy of a restored version still has the archived content of its source.
            if record.archived().is_none() {
                let archived = share(&mut bucket, key, *version, &object.content)?;
                bucket.update_tiering(key, &mut record, |tiering| tiering.archived = archived);
            }
            bucket.queue_move(key, &mut record, TieringGoal::Restoring { days, day_ms });
        }
        (_, None) => bucket.queue_move(key, &mut record, TieringGoal::RestoringForGood),
    }
    bucket.replace_in_place(key, &record)?;
    if !was_restored {
        bucket.queue_event(EventKind::RestoreBegun, key, Some(&record))?;
    }
    Ok(Outcome::RestoreAccepted { was_restored })
}

/// Adds a reference to the blobs of a version, and returns their content. Returns `None` if there is nothing to keep.
fn share(
    bucket: &mut BucketDraft<'_, '_>,
    key: &str,
    version: VersionId,
    content: &Content,
) -> Decision<Option<Content>> {
    if !matches!(content, Content::Blob { .. } | Content::Parts { .. }) {
        return Ok(None);
    }
    match external::apply::check_shareable(bucket.draft, bucket.space, key, version, content) {
        Err(Stop::Refused(_)) => return Ok(None),
        checked => checked?,
    }
    references::add_reference(bucket.draft, bucket.space.owner, content)?;
    Ok(Some(content.clone()))
}

/// Gives a replica the class of its source, unless it has got another class than the bucket's default here.
pub(crate) fn set_replica_class(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    key: &str,
    (version, class): (VersionId, StorageClass),
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    if let Some(mut record) = find(&bucket, key, version)?
        && matches!(record.replication.state, ReplicationState::Replica { .. })
        && record.kind != VersionKind::DeleteMarker
        && record.goal() == TieringGoal::OwnClass
        && record.options.storage_class == bucket.record.default_class
        && record.options.storage_class != class
    {
        record.options.storage_class = class;
        bucket.queue_move(key, &mut record, TieringGoal::OwnClass);
        bucket.replace_in_place(key, &record)?;
    }
    Ok(Outcome::ReplicaStands)
}

pub(crate) fn step(draft: &mut Draft<'_>, owner: OwnerKey, bucket: BucketId, step: &MoveStep) -> Decision<Outcome> {
    let bucket = &mut BucketDraft::open_objects(draft, owner, bucket)?;
    match step {
        MoveStep::BeginTransitions { versions } => Ok(begin_transitions(bucket, versions)?),
        MoveStep::Survey { epoch } => Ok(survey(bucket, *epoch)?),
        MoveStep::ReplaceBlob { queued, part, old, new } => replace_blob(bucket, queued, *part, *old, new),
        MoveStep::FinishMoves { versions } => Ok(finish_moves(bucket, versions)?),
        MoveStep::ExpireRestore { key, version, verified } => expire_restore(bucket, key, *version, verified.as_ref()),
        MoveStep::RevertToArchived { queued } => revert_to_archived(bucket, queued),
    }
}

fn find(bucket: &BucketDraft<'_, '_>, key: &str, version: VersionId) -> Result<Option<VersionRecord>> {
    let BucketSpace { owner, bucket: id } = bucket.space;
    let found = object::query::version(bucket.draft.view(), owner, id, key, VersionSelector::Id(version))?;
    Ok(found.map(|(record, _)| record))
}

/// Returns the version if it still has its ticket.
fn find_queued(bucket: &BucketDraft<'_, '_>, queued: &QueuedVersion) -> Result<Option<VersionRecord>> {
    Ok(find(bucket, &queued.key, queued.version)?.filter(|record| record.ticket() == Some(queued.ticket)))
}

fn begin_transitions(bucket: &mut BucketDraft<'_, '_>, versions: &[(String, VersionId)]) -> Result<Outcome> {
    let rules: LifecycleRecord = bucket.draft.get(&bucket.space.lifecycle())?.unwrap_or_default();
    for (key, version) in versions {
        // The versions of a partial name have no known position.
        if bucket.check_name(key)?.is_err() {
            continue;
        }
        let view = bucket.draft.view();
        let found = lifecycle::query::version_with_position(view, bucket.space, key, *version, rules.kept_max())?;
        if let Some((mut record, position)) = found
            && let Some(class) = rules.due_class(key, &record, position, bucket.draft.earliest_ms)
        {
            bucket.queue_move(key, &mut record, TieringGoal::Transition { class });
            bucket.replace_in_place(key, &record)?;
        }
    }
    Ok(Outcome::Done)
}

fn survey(bucket: &mut BucketDraft<'_, '_>, epoch: u64) -> Result<Outcome> {
    let space = bucket.space;
    let known: SurveyRecord = bucket.draft.get(&space.class_survey())?.unwrap_or_default();
    let after = match known.after {
        _ if known.epoch != epoch => None,
        Some((key, version)) => Some(VersionsAfter { key, version }),
        None => return Ok(Outcome::Done),
    };
    let list = ListVersions { after, limit: SURVEYED_MAX, ..ListVersions::default() };
    let page = list_versions(bucket.draft.view(), space.owner, space.bucket, &list)?;
    for mut listed in page.versions {
        if bucket.queue_if_tiered(&listed.key, &mut listed.record) {
            bucket.replace_in_place(&listed.key, &listed.record)?;
        }
    }
    let after = page.next.map(|next| (next.key, next.version));
    bucket.draft.put(space.class_survey(), &SurveyRecord { epoch, after });
    Ok(Outcome::Done)
}

fn replace_blob(
    bucket: &mut BucketDraft<'_, '_>,
    queued: &QueuedVersion,
    part: Option<u16>,
    old: BlobId,
    new: &NewContent,
) -> Decision<Outcome> {
    let owner = bucket.space.owner;
    let mut record = find_queued(bucket, queued)?.ok_or(Refusal::NoSuchVersion)?;
    let VersionKind::Object(object) = &mut record.kind else { return Err(Refusal::NoSuchVersion.into()) };
    let Some(number) = part else {
        exchange(bucket.draft, owner, (&mut object.content, object.bytes), old, new)?;
        bucket.replace_in_place(&queued.key, &record)?;
        return Ok(Outcome::Done);
    };
    let Content::Parts { bucket: holder, upload } = object.content else { return Err(Refusal::NoSuchVersion.into()) };
    let (holder, upload) = unshare(bucket, BucketSpace::new(owner, holder), upload)?;
    let content = Content::Parts { bucket: holder.bucket, upload };
    if content != object.content {
        object.content = content;
        bucket.replace_in_place(&queued.key, &record)?;
    }
    let row = holder.part(upload, number);
    let mut part: PartRecord = bucket.draft.get(&row)?.ok_or(Refusal::NoSuchVersion)?;
    exchange(bucket.draft, owner, (&mut part.content, part.bytes), old, new)?;
    bucket.draft.put(row, &part);
    Ok(Outcome::Done)
}

/// Replaces a content of the given plain size by its copy, and moves its reference.
fn exchange(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    (content, bytes): (&mut Content, u64),
    old: BlobId,
    new: &NewContent,
) -> Decision<()> {
    let (Content::Blob { blob, compression, .. }, Content::Blob { blob: copy, compression: of_copy, .. }) =
        (&*content, &new.content)
    else {
        return Err(Refusal::NoSuchVersion.into());
    };
    if *blob != old || copy.owner() != owner {
        return Err(Refusal::NoSuchVersion.into());
    }
    if new.bytes != bytes || compression != of_copy || blob.is_encrypted() != copy.is_encrypted() {
        return Err(Refusal::SizeMismatch.into());
    }
    references::add_first_reference(draft, owner, new)?;
    references::release(draft, owner, content, bytes)?;
    *content = new.content.clone();
    Ok(())
}

/// Turns one reference to a manifest into the only reference to a manifest with the same parts, and returns that one.
/// Other versions that share the parts may have other classes.
fn unshare(bucket: &mut BucketDraft<'_, '_>, holder: BucketSpace, shared: UploadId) -> Result<(BucketSpace, UploadId)> {
    let space = bucket.space;
    let draft = &mut *bucket.draft;
    let reference: Option<ReferenceRecord> =
        draft.get(&OwnerSpace(space.owner).reference(&Referent::Upload(shared)))?;
    if reference.is_none_or(|reference| reference.count == 1) {
        return Ok((holder, shared));
    }
    let digest = Md5::new().chain_update(draft.request.0).chain_update(draft.next_clock().to_be_bytes());
    let own = UploadId(digest.finalize().into());
    let parts = upload::query::parts(draft.view(), space.owner, holder.bucket, shared, 0, usize::MAX)?;
    for part in &parts {
        references::add_reference(draft, space.owner, &part.content)?;
        draft.put(space.part(own, part.number), part);
    }
    let manifest = ManifestRecord { parts: parts.iter().map(|part| (part.number, part.bytes)).collect() };
    draft.put(space.manifest(own), &manifest);
    references::add_reference(draft, space.owner, &Content::Parts { bucket: space.bucket, upload: own })?;
    references::release(draft, space.owner, &Content::Parts { bucket: holder.bucket, upload: shared }, 0)?;
    Ok((space, own))
}

/// The versions that a full draft leaves out stay in the queue.
fn finish_moves(bucket: &mut BucketDraft<'_, '_>, versions: &[FinishedMove]) -> Result<Outcome> {
    for FinishedMove { queued, keeps_archived, tier } in versions {
        if bucket.draft.is_full() {
            break;
        }
        let key = queued.key.as_str();
        // The earlier events of a partial name arrive with its last parcel, and the event of this move must follow them.
        if bucket.check_name(key)?.is_err() {
            continue;
        }
        let Some(mut record) = find_queued(bucket, queued)? else { continue };
        let (goal, event) = match record.goal() {
            TieringGoal::Transition { class } => {
                record.options.storage_class = class;
                (TieringGoal::OwnClass, Some(EventKind::Transitioned))
            }
            TieringGoal::Restoring { days, day_ms } => {
                let expires_ms = midnight_after(bucket.draft.time_ms, days, day_ms);
                (TieringGoal::Restored { expires_ms }, Some(EventKind::RestoreCompleted))
            }
            TieringGoal::RestoringForGood => {
                record.options.storage_class = StorageClass::Standard;
                (TieringGoal::RestoredForGood, Some(EventKind::RestoreCompleted))
            }
            goal @ (TieringGoal::OwnClass | TieringGoal::Restored { .. } | TieringGoal::RestoredForGood) => {
                (goal, None)
            }
        };
        if !(*keeps_archived && matches!(goal, TieringGoal::Restored { .. })) {
            release_archived(bucket, &mut record)?;
        }
        bucket.count_in_tier(&record, -1);
        bucket.update_tiering(key, &mut record, |tiering| {
            tiering.ticket = None;
            tiering.goal = goal;
            tiering.tier = *tier;
        });
        bucket.count_in_tier(&record, 1);
        bucket.replace_in_place(key, &record)?;
        if let Some(event) = event {
            bucket.queue_event(event, key, Some(&record))?;
        }
    }
    bucket.store_tier_counts()?;
    Ok(Outcome::Done)
}

fn revert_to_archived(bucket: &mut BucketDraft<'_, '_>, queued: &QueuedVersion) -> Decision<Outcome> {
    let owner = bucket.space.owner;
    let mut record = find_queued(bucket, queued)?.ok_or(Refusal::NoSuchVersion)?;
    let archived = record.archived().cloned().ok_or(Refusal::PreconditionFailed)?;
    let VersionKind::Object(object) = &mut record.kind else { return Err(Refusal::NoSuchVersion.into()) };
    references::add_reference(bucket.draft, owner, &archived)?;
    references::release(bucket.draft, owner, &object.content, object.bytes)?;
    object.content = archived;
    // Another machine may be about to finish the move of the content that was given up.
    let goal = record.goal();
    bucket.queue_move(&queued.key, &mut record, goal);
    bucket.replace_in_place(&queued.key, &record)?;
    Ok(Outcome::Done)
}

fn expire_restore(
    bucket: &mut BucketDraft<'_, '_>,
    key: &str,
    version: VersionId,
    verified: Option<&Content>,
) -> Decision<Outcome> {
    let mut record = find(bucket, key, version)?.ok_or(Refusal::NoSuchVersion)?;
    let now_ms = bucket.draft.earliest_ms;
    if !matches!(record.goal(), TieringGoal::Restored { expires_ms } if expires_ms <= now_ms) {
        return Err(Refusal::PreconditionFailed.into());
    }
    if let VersionKind::Object(object) = &mut record.kind
        && let Some(archived) = record.tiering.as_mut().and_then(|tiering| tiering.archived.as_mut())
        && verified == Some(&*archived)
    {
        std::mem::swap(&mut object.content, archived);
    }
    release_archived(bucket, &mut record)?;
    bucket.queue_move(key, &mut record, TieringGoal::OwnClass);
    bucket.replace_in_place(key, &record)?;
    bucket.queue_event(EventKind::RestoreExpired, key, Some(&record))?;
    Ok(Outcome::Done)
}

fn release_archived(bucket: &mut BucketDraft<'_, '_>, record: &mut VersionRecord) -> Result<()> {
    match (record.tiering.as_mut().and_then(|tiering| tiering.archived.take()), &record.kind) {
        (Some(archived), VersionKind::Object(object)) => {
            references::release(bucket.draft, bucket.space.owner, &archived, object.bytes)
        }
        _ => Ok(()),
    }
}
