//! Queries for buckets and their names.
//! Cost: `dropped_buckets` is linear in what it returns. With Object Lock, `drop_refusal` reads all versions and delete
//! markers.

use std::ops::ControlFlow;

use onggi_types::format::{Level, Record};

use crate::bucket::lock_check::{self, LockCheckResult};
use crate::bucket::{BucketNameRecord, BucketPolicyRecord, BucketRecord, Counters, OwnerRecord};
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, UserId};
use crate::key::{self, BucketSpace, Key, OwnerSpace, SystemKey, SystemSpace};
use crate::outcome::Refusal;
use crate::view::{MetadataView, record};

/// The most versions of a bucket with Object Lock that can be dropped before format level 3, where one log entry checks
/// them all.
const CHECKED_VERSIONS_MAX: u64 = 100_000;

/// Returns the record that says who owns a bucket name. Read from the system group.
pub fn bucket_name(view: &dyn MetadataView, name: &str) -> Result<Option<BucketNameRecord>> {
    record(view, &SystemSpace.bucket_name(name))
}

/// Returns the owner key under which the user's bucket of this name is stored, or the user's own key if there is no
/// such bucket. Read from the system group.
pub fn key_of_name(view: &dyn MetadataView, user: UserId, name: &str) -> Result<OwnerKey> {
    let name_record = bucket_name(view, name)?.filter(|name_record| name_record.owner == user && !name_record.pending);
    Ok(name_record.map_or(user.owner_key(), |name_record| name_record.key()))
}

/// Returns the bucket names after `after`, in order, with their owners. Read from the system group.
pub fn bucket_names(
    view: &dyn MetadataView,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<(String, BucketNameRecord)>> {
    let mut range = SystemSpace.bucket_names();
    if let Some(after) = after {
        range = range.starting_at(just_after(SystemSpace.bucket_name(after)));
    }
    let mut names = Vec::new();
    let mut failed = None;
    view.scan(range.bounds(), &mut |key, value| {
        if names.len() == limit {
            return ControlFlow::Break(());
        }
        match parse_name_row(key, value) {
            Ok(name_record) => names.push(name_record),
            Err(error) => failed = Some(error),
        }
        if failed.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    failed.map_or(Ok(names), Err)
}

pub fn bucket(view: &dyn MetadataView, owner: OwnerKey, name: &str) -> Result<Option<BucketRecord>> {
    match record::<BucketId>(view, &OwnerSpace(owner).bucket_name(name))? {
        Some(bucket) => bucket_by_id(view, owner, bucket),
        None => Ok(None),
    }
}

pub fn bucket_by_id(view: &dyn MetadataView, owner: OwnerKey, bucket: BucketId) -> Result<Option<BucketRecord>> {
    record(view, &BucketSpace::new(owner, bucket).bucket())
}

/// Returns the buckets under one owner key whose names begin with `prefix` and follow `after`, ordered by name.
pub fn buckets(
    view: &dyn MetadataView,
    owner: OwnerKey,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<BucketRecord>> {
    let mut range = OwnerSpace(owner).bucket_names(prefix);
    if let Some(after) = after {
        range = range.starting_at(just_after(OwnerSpace(owner).bucket_name(after)));
    }
    let mut ids = Vec::new();
    view.scan(range.bounds(), &mut |_, value| {
        if ids.len() == limit {
            return ControlFlow::Break(());
        }
        ids.push(BucketId::from_bytes(value));
        ControlFlow::Continue(())
    })?;
    let mut buckets = Vec::with_capacity(ids.len());
    for id in ids {
        buckets.extend(bucket_by_id(view, owner, id?)?);
    }
    Ok(buckets)
}

/// Returns the dropped buckets that may still have rows. Read from the system group.
pub fn dropped_buckets(view: &dyn MetadataView) -> Result<Vec<(UserId, BucketId)>> {
    crate::replication::query::rows(view, &SystemSpace.dropped_buckets(), usize::MAX, |key, _| match key {
        Key::System(SystemKey::DroppedBucket { user, bucket }) => Ok((user, bucket)),
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns the reason why the bucket cannot be dropped, if any: a version is under retention or a legal hold, or there
/// are too many versions to check.
pub fn drop_refusal(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
    now_ms: u64,
    level: Level,
) -> Result<Option<Refusal>> {
    if bucket.object_lock.is_none() {
        return Ok(None);
    }
    if level < Level(3) && counters(view, owner, bucket.id)?.versions > CHECKED_VERSIONS_MAX {
        return Ok(Some(Refusal::TooManyToCheck { max: CHECKED_VERSIONS_MAX }));
    }
    let checked = lock_check::check(view, BucketSpace::new(owner, bucket.id), &[], usize::MAX, now_ms)?;
    Ok(matches!(checked, LockCheckResult::Locked).then_some(Refusal::VersionLocked))
}

pub fn bucket_policy(view: &dyn MetadataView, owner: OwnerKey, bucket: BucketId) -> Result<Option<BucketPolicyRecord>> {
    record(view, &BucketSpace::new(owner, bucket).policy())
}

pub fn counters(view: &dyn MetadataView, owner: OwnerKey, bucket: BucketId) -> Result<Counters> {
    Ok(record(view, &BucketSpace::new(owner, bucket).counters())?.unwrap_or_default())
}

/// Returns the counters of all buckets under one owner key.
pub fn owner_totals(view: &dyn MetadataView, owner: OwnerKey) -> Result<Counters> {
    let owner: Option<OwnerRecord> = record(view, &OwnerSpace(owner).owner())?;
    Ok(owner.unwrap_or_default().totals)
}

fn parse_name_row(key: &[u8], value: &[u8]) -> Result<(String, BucketNameRecord)> {
    match key::parse(key)? {
        Key::System(SystemKey::BucketName { name }) => Ok((name, BucketNameRecord::from_bytes(value)?)),
        other => Err(key::out_of_place(&other)),
    }
}

/// Returns the smallest key after `key`.
fn just_after(mut key: Vec<u8>) -> Vec<u8> {
    key.push(0);
    key
}
