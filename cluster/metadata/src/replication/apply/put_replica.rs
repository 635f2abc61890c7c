//! Inserts a replica, which is a version that was written elsewhere.
//! Cost: linear in the parts of the version.
//! Invariants: an id that exists here, or was permanently deleted here, is not written again: at most its lost bytes are
//! replaced. A replica adds no row to the outbox.

use std::collections::BTreeMap;

use crate::apply::{Decision, Draft};
use crate::bucket::Versioning;
use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, UploadId};
use crate::key::BucketSpace;
use crate::named_key::SealedKey;
use crate::object::command::VersionSelector;
use crate::object::lock::ObjectLock;
use crate::object::{self, Content, ObjectRecord, VersionKind, VersionOptions, VersionRecord, opaque};
use crate::outcome::{Outcome, Refusal};
use crate::replication::{
    Absence, PutReplica, Replica, ReplicaContent, ReplicaObject, ReplicaTags, Replication, ReplicationState,
    SetReplicaTags,
};
use crate::transition::SharedTiering;
use crate::upload::apply::{PARTS_MAX, UploadLocator};
use crate::upload::complete::etag_of_parts;
use crate::upload::{self, PartRecord, PartReference, UploadRecord};

/// How far a replica's clock may be ahead. A clock that is further ahead would keep its writes above all others for as
/// long.
pub(crate) const CLOCK_AHEAD_MS_MAX: u64 = 60 * 60 * 1000;

/// `lost` is the content of the version here, if the proposer has found that its bytes are gone.
pub fn put_replica(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    put: &PutReplica,
    lost: Option<&Content>,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, put.bucket)?;
    let replica = &put.replica;
    let clock = replica.version.clock().max(replica.tags_clock);
    check(&bucket, clock)?;
    bucket.draft.observe_clock(clock);

    let selector = VersionSelector::Id(replica.version);
    let existing = object::query::version(bucket.draft.view(), owner, put.bucket, &replica.key, selector)?;
    let absence = bucket.absence(replica.version)?;
    if existing.is_some() || absence == Some(Absence::Removed) {
        if let (Some((mut version, _)), Some(object)) = (existing, &replica.object) {
            let tags = ReplicaTags { clock: replica.tags_clock, tags: object.tags.clone() };
            if version.take_later_tags(&tags) {
                bucket.replace_in_place(&replica.key, &version)?;
                bucket.enqueue_for_mirrors(&replica.key)?;
            }
            if let Some(lost) = lost
                && version.repairable_object().is_some_and(|here| here.content == *lost && object.has_bytes_of(here))
            {
                return repair(bucket, put, object, version);
            }
        }
        abandon(&mut bucket, put)?;
        bucket.close(None)?;
        return Ok(Outcome::ReplicaStands);
    }
    let (kind, sealed_key) = match &replica.object {
        None => (VersionKind::DeleteMarker, None),
        Some(object) => match content(&mut bucket, put, object)? {
            Some((content, sealed_key)) => (VersionKind::Object(with_content(object, content)), sealed_key),
            None => return Ok(Outcome::ReplicaWanted),
        },
    };
    let lock = match &kind {
        VersionKind::Object(_) => bucket.new_lock(ObjectLock::NONE)?,
        VersionKind::DeleteMarker => ObjectLock::NONE,
    };
    let state = ReplicationState::Replica { arrived_ms: bucket.draft.time_ms };
    let storage_class = bucket.class_of_new_replica(&kind);
    let mut record = VersionRecord {
        version: replica.version,
        is_null: false,
        modified_ms: replica.modified_ms,
        kind,
        replication: Replication { state, tags_clock: replica.tags_clock },
        lock,
        // Access control lists are not replicated: the users of another region have other numbers there.
        options: VersionOptions { sealed_key, storage_class, ..VersionOptions::default() },
        tiering: bucket.new_tiering()?,
    };
    if let Some(Absence::TagsFirst(tags)) = absence {
        record.take_later_tags(&tags);
        bucket.forget_absence(replica.version);
    }
    bucket.queue_if_tiered(&replica.key, &mut record);
    bucket.insert(&replica.key, &record)?;
    bucket.close(put.quota_bytes)?;
    Ok(Outcome::ReplicaStands)
}

/// Gives a version the bytes that were sent, and releases those that it had. Its date, lock and counters stay.
fn repair(
    mut bucket: BucketDraft<'_, '_>,
    put: &PutReplica,
    sent: &ReplicaObject,
    mut version: VersionRecord,
) -> Decision<Outcome> {
    let VersionKind::Object(object) = &mut version.kind else { return Err(Refusal::DeleteMarker.into()) };
    let Some((content, sealed_key)) = content(&mut bucket, put, sent)? else { return Ok(Outcome::ReplicaWanted) };
    let lost = std::mem::replace(&mut object.content, content);
    object::references::release(bucket.draft, bucket.space.owner, &lost, object.bytes)?;
    version.options.sealed_key = sealed_key;
    bucket.queue_if_tiered(&put.replica.key, &mut version);
    bucket.replace_in_place(&put.replica.key, &version)?;
    bucket.close(None)?;
    Ok(Outcome::ReplicaStands)
}

/// Checks that the bucket has versioning, and that `clock`, the latest one in the command, is not too far ahead.
pub(crate) fn check(bucket: &BucketDraft<'_, '_>, clock: u64) -> Result<(), Refusal> {
    if bucket.record.versioning != Versioning::Enabled {
        return Err(Refusal::NotVersioned);
    }
    let written_ms = clock >> 16;
    if written_ms > bucket.draft.time_ms.saturating_add(CLOCK_AHEAD_MS_MAX) {
        return Err(Refusal::ClockAhead);
    }
    Ok(())
}

/// Deletes uploaded pieces of a version that does not need them.
fn abandon(bucket: &mut BucketDraft<'_, '_>, put: &PutReplica) -> Result<()> {
    let ReplicaContent::Upload { upload: id, .. } = &put.content else {
        return Ok(());
    };
    let Some(record) = bucket.draft.get::<UploadRecord>(&bucket.space.upload(&put.replica.key, *id))? else {
        return Ok(());
    };
    let space = bucket.space;
    let parts = upload::query::parts(bucket.draft.view(), space.owner, space.bucket, *id, 0, PARTS_MAX)?;
    upload::apply::remove_parts(bucket, *id, &parts)?;
    upload::apply::remove_upload(bucket, &record);
    Ok(())
}

/// Stored content, with its sealed key if it is encrypted under a named key.
type Stored = (Content, Option<SealedKey>);

/// Returns the content of the replica and adds its reference. Returns `None` if the bytes were not sent.
fn content(bucket: &mut BucketDraft<'_, '_>, put: &PutReplica, object: &ReplicaObject) -> Decision<Option<Stored>> {
    let owner = bucket.space.owner;
    let (new, sealed_key) = match &put.content {
        ReplicaContent::None => return Ok((object.bytes == 0).then_some((Content::Empty, None))),
        ReplicaContent::New(new) => (new, None),
        ReplicaContent::Sealed { content, sealed_key } => (content, Some(sealed_key.clone())),
        ReplicaContent::SameAs { bucket: source } => {
            let stored = content_of_source(bucket, *source, &put.replica)?;
            let space = BucketSpace::new(owner, *source);
            let Replica { key, version, .. } = &put.replica;
            object::external::apply::check_shareable(bucket.draft, space, key, *version, &stored.0)?;
            object::references::add_reference(bucket.draft, owner, &stored.0)?;
            return Ok(Some(stored));
        }
        ReplicaContent::Upload { upload, parts } => {
            return join_uploaded_pieces(bucket, &put.replica.key, *upload, parts, object).map(Some);
        }
    };
    if new.bytes != object.bytes {
        return Err(Refusal::SizeMismatch.into());
    }
    object::references::add_first_reference(bucket.draft, owner, new)?;
    Ok(Some((new.content.clone(), sealed_key)))
}

fn content_of_source(bucket: &mut BucketDraft<'_, '_>, source: BucketId, replica: &Replica) -> Decision<Stored> {
    let selector = VersionSelector::Id(replica.version);
    let found = object::query::version(bucket.draft.view(), bucket.space.owner, source, &replica.key, selector)?;
    let (version, _) = found.ok_or(Refusal::CopySourceGone)?;
    bucket.draft.shared_tiering = SharedTiering::from(&version);
    match version.kind {
        VersionKind::Object(object) => Ok((object.content, version.options.sealed_key)),
        VersionKind::DeleteMarker => Err(Refusal::CopySourceGone.into()),
    }
}

/// Turns the uploaded pieces into the object's content. They equal the source's bytes: each piece was checked on
/// arrival, and the ETag of a multipart upload follows from its parts, unless it is opaque.
fn join_uploaded_pieces(
    bucket: &mut BucketDraft<'_, '_>,
    key: &str,
    id: UploadId,
    listed: &[PartReference],
    object: &ReplicaObject,
) -> Decision<Stored> {
    let space = bucket.space;
    let record = upload::apply::existing_upload(bucket, UploadLocator { key, upload: id })?;
    let stored = upload::query::parts(bucket.draft.view(), space.owner, space.bucket, id, 0, PARTS_MAX)?;
    let mut unselected: BTreeMap<u16, PartRecord> = stored.into_iter().map(|part| (part.number, part)).collect();
    let selected = upload::complete::select(listed, &mut unselected)?;
    if selected.iter().map(|part| part.bytes).sum::<u64>() != object.bytes {
        return Err(Refusal::SizeMismatch.into());
    }
    let is_opaque = bucket.draft.level >= opaque::LEVEL && object.etag.is_opaque();
    if object.etag.parts.is_some() && !is_opaque && etag_of_parts(&selected) != object.etag {
        return Err(Refusal::ChecksumMismatch.into());
    }
    let content = upload::complete::join(bucket, &record, &selected, unselected.into_values().collect())?;
    Ok((content, record.options.sealed_key))
}

fn with_content(object: &ReplicaObject, content: Content) -> ObjectRecord {
    ObjectRecord {
        bytes: object.bytes,
        etag: object.etag,
        content,
        checksum: object.checksum.clone(),
        headers: object.headers.clone(),
        tags: object.tags.clone(),
    }
}

// Replica tags: tags of a version that were changed elsewhere.

/// Applies tags that were changed elsewhere. It adds no row to the outbox, because the region in which they changed
/// sends them to all others.
pub fn set_replica_tags(draft: &mut Draft<'_>, owner: OwnerKey, set: &SetReplicaTags) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, set.bucket)?;
    check(&bucket, set.tags.clock)?;
    bucket.draft.observe_clock(set.tags.clock);
    let selector = VersionSelector::Id(set.version);
    match object::query::version(bucket.draft.view(), owner, set.bucket, &set.key, selector)? {
        Some((mut version, _)) => {
            if version.take_later_tags(&set.tags) {
                bucket.replace_in_place(&set.key, &version)?;
                bucket.enqueue_for_mirrors(&set.key)?;
            }
        }
        None => bucket.keep_tags(&set.key, set.version, &set.tags)?,
    }
    Ok(Outcome::ReplicaStands)
}

impl ReplicaObject {
    /// Returns whether this copy of a version has the same bytes as `object`.
    pub fn has_bytes_of(&self, object: &ObjectRecord) -> bool {
        self.bytes == object.bytes && self.etag == object.etag
    }
}

impl VersionRecord {
    /// Returns the object, if a copy from another region may replace its bytes. The copy is not encrypted with a client's
    /// key, and its own key would not open the archived content of a restored version.
    pub fn repairable_object(&self) -> Option<&ObjectRecord> {
        let VersionKind::Object(object) = &self.kind else { return None };
        if self.options.customer_key.is_needed() || self.archived().is_some() { None } else { Some(object) }
    }

    /// Replaces the version's tags if `new` is later, and returns whether it did. With equal clocks the greater tags
    /// win, which gives the same result in all regions.
    pub(crate) fn take_later_tags(&mut self, new: &ReplicaTags) -> bool {
        let VersionKind::Object(object) = &mut self.kind else {
            return false;
        };
        let are_later = (new.clock, &new.tags) > (self.replication.tags_clock, &object.tags);
        if are_later {
            object.tags.clone_from(&new.tags);
            self.replication.tags_clock = new.clock;
        }
        are_later
    }
}
