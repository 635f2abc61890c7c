//! Decides what a bucket takes from its source, marks what was deleted, and stores the jobs.
//! Cost: adopting or forgetting a version is linear in its pieces. Clearing deletes one batch of marks.
//! Invariant: no command here replaces or removes a version that a client has written, or whose bytes are all here.

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, VersionId};
use crate::key::SystemSpace;
use crate::object::command::VersionSelector;
use crate::object::import::OriginId;
use crate::object::lock::{self, ObjectLock};
use crate::object::{self, Content, VersionKind, VersionRecord, external};
use crate::outcome::{Outcome, Refusal};
use crate::remote::{self, RemoteUse};
use crate::source::{
    AdoptVersion, ForgetVersion, SetSource, SetSourceJob, SourceId, SourceJob, SourceMarkRecord, query,
};

pub(crate) fn set_source(bucket: &mut BucketDraft<'_, '_>, set: SetSource) -> Result<(), Refusal> {
    check_source(bucket, set.expected)?;
    bucket.record.source = set.source;
    bucket.record.has_had_source |= set.source.is_some();
    Ok(())
}

fn check_source(bucket: &BucketDraft<'_, '_>, expected: Option<SourceId>) -> Result<(), Refusal> {
    if bucket.record.source.map(|source| source.id) == expected { Ok(()) } else { Err(Refusal::PreconditionFailed) }
}

pub(crate) fn adopt_version(draft: &mut Draft<'_>, owner: OwnerKey, adopt: &AdoptVersion) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, adopt.bucket)?;
    let source = bucket.record.source.filter(|source| source.id == adopt.source).ok_or(Refusal::PreconditionFailed)?;
    let key = adopt.version.key.as_str();
    if adopt.version.origin.id != OriginId::Null || adopt.version.object.is_none() {
        return Err(Refusal::PreconditionFailed.into());
    }
    external::apply::check(&bucket, &adopt.version)?;
    let replaced = match adopt.replaces {
        Some(version) => {
            let old = unfetched_version(&bucket, key, version)?;
            bucket.withdraw(key, &old)?;
            Some(old)
        }
        None if bucket.has_object_at_source(key)? => None,
        None => return Err(Refusal::PreconditionFailed.into()),
    };
    // Without the rules, the import queues nothing. A version with a body is queued when its bytes have arrived.
    let rules = bucket.rules.take();
    external::apply::import_version(&mut bucket, &adopt.version, Some(source.remote))??;
    bucket.rules = rules;

    let found = object::query::version(bucket.draft.view(), owner, adopt.bucket, key, VersionSelector::Null)?;
    let (mut record, _) = found.ok_or(Refusal::PreconditionFailed)?;
    if let Some(old) = replaced {
        keep_local_changes(old, &mut record);
    }
    let is_empty = matches!(&record.kind, VersionKind::Object(object) if object.content == Content::Empty);
    if is_empty {
        bucket.enqueue_filled_in(key, &mut record)?;
    }
    bucket.replace_in_place(key, &record)?;
    if is_empty {
        bucket.enqueue_for_mirrors(key)?;
    }
    // The object exists already, so the bucket's quota does not stop it. This copy of the record is not written.
    bucket.record.quota_bytes = None;
    bucket.close(None)?;
    Ok(Outcome::Done)
}

/// Carries over what clients have set on a version whose object has changed at the source.
fn keep_local_changes(old: VersionRecord, new: &mut VersionRecord) {
    new.options.acl = old.options.acl;
    if old.lock != ObjectLock::NONE {
        new.lock = old.lock;
    }
    if let (VersionKind::Object(before), VersionKind::Object(object)) = (old.kind, &mut new.kind)
        && old.replication.tags_clock != 0
    {
        object.tags = before.tags;
        new.replication.tags_clock = old.replication.tags_clock;
    }
}

pub(crate) fn forget_version(draft: &mut Draft<'_>, owner: OwnerKey, forget: &ForgetVersion) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, forget.bucket)?;
    check_source(&bucket, forget.source)?;
    let record = unfetched_version(&bucket, &forget.key, forget.version)?;
    lock::check_removal(&record.lock, false, bucket.draft.earliest_ms)?;
    bucket.withdraw(&forget.key, &record)?;
    bucket.close(None)?;
    Ok(Outcome::Done)
}

/// Returns a version that still has a body at a source.
fn unfetched_version(bucket: &BucketDraft<'_, '_>, key: &str, version: VersionId) -> Decision<VersionRecord> {
    let view = bucket.draft.view();
    let space = bucket.space;
    let bodies = external::query::of_version(view, space, key, version, 1)?;
    match object::query::version(view, space.owner, space.bucket, key, VersionSelector::Id(version))? {
        Some((record, _)) if bodies.iter().any(|body| body.is_at_source) => Ok(record),
        _ => Err(Refusal::PreconditionFailed.into()),
    }
}

/// Deletes one batch of marks, from the key `from` on. Refused while the bucket has a source.
pub(crate) fn clear_marks(draft: &mut Draft<'_>, owner: OwnerKey, bucket: BucketId, from: &str) -> Decision<Outcome> {
    let bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    check_source(&bucket, None)?;
    let marks = bucket.space.source_marks("").starting_at(bucket.space.source_mark(from));
    bucket.draft.delete_batch(&marks)?;
    Ok(Outcome::Done)
}

impl BucketDraft<'_, '_> {
    /// Returns whether the source's object of this key counts, if the source has one.
    pub(crate) fn has_object_at_source(&self, key: &str) -> Result<bool> {
        query::needs_source(self.draft.view(), self.space.owner, &self.record, key, VersionSelector::Null)
    }

    /// Notes that the key's null version is deleted, so that the source's object does not take its place.
    pub(crate) fn mark_deleted_at_source(&mut self, key: &str) {
        if let Some(source) = self.record.source {
            self.draft.put(self.space.source_mark(key), &SourceMarkRecord { source: source.id });
        }
    }

    /// Deletes one batch of the marks of a bucket that is being deleted. Returns false if more are left.
    pub(crate) fn forget_source_marks(&mut self) -> Result<bool> {
        if self.record.has_had_source { self.draft.delete_batch(&self.space.source_marks("")) } else { Ok(true) }
    }
}

/// Stores or deletes a job. The job keeps its remote from being removed.
pub(crate) fn set_job(draft: &mut Draft<'_>, set: &SetSourceJob) -> Decision<Outcome> {
    let named = set.job.as_ref().or(set.expected.as_ref()).ok_or(Refusal::PreconditionFailed)?;
    let job_key = SystemSpace.source_job(named.user, named.bucket);
    if draft.get::<SourceJob>(&job_key)? != set.expected {
        return Err(Refusal::PreconditionFailed.into());
    }
    // A job that goes on keeps its use, so nothing can refuse its progress or its end.
    if let (Some(old), Some(job)) = (&set.expected, &set.job)
        && old.remote == job.remote
    {
        draft.put(job_key, job);
        return Ok(Outcome::Done);
    }
    if let Some(old) = &set.expected {
        remote::remove_use(draft, old.remote, &use_of(old))?;
        draft.delete(job_key.clone());
    }
    if let Some(job) = &set.job {
        remote::add_use(draft, job.remote, &use_of(job))?;
        draft.put(job_key, job);
    }
    Ok(Outcome::Done)
}

fn use_of(job: &SourceJob) -> RemoteUse {
    RemoteUse::SourceOf { user: job.user, bucket: job.bucket, name: job.bucket_name.clone() }
}
