//! Decides replication commands: what is recorded for destinations, and what is accepted from other regions
//! (docs/internals/regions.md). It maintains the outbox and its counts and the replication state of versions, and
//! inserts replicas. `region::sender` does the sending.
//! Invariant: a row exists exactly while its version counts it, and is written in one batch with the change that it is
//! about.

pub(crate) mod marks;
pub(crate) mod mirror;
pub(crate) mod outbox;
pub(crate) mod put_replica;
pub(crate) mod rows;
mod rules;

pub(crate) use marks::change_marks;
pub(crate) use put_replica::put_replica;
pub(crate) use put_replica::set_replica_tags;
pub(crate) use rows::refill;
pub(crate) use rows::settle;
pub(crate) use rules::set_rules;

use crate::apply::Decision;
use crate::bucket::draft::BucketDraft;
use crate::outcome::Refusal;
use crate::view::first_keys;

/// Outbox rows and absent versions that one command deletes with their bucket, so that a log entry has a bounded size.
const LEFT_BEHIND_MAX: usize = 100_000;

/// Deletes the replication records of a bucket that is being deleted. Returns false if only a part of the absent
/// versions was deleted. The bucket then still exists, and a write to it in between keeps it. Refused while there are
/// too many outbox rows, until the sender has deleted those whose versions are gone. Also refused while a
/// mirror is behind.
pub(crate) fn forget_bucket(bucket: &mut BucketDraft<'_, '_>) -> Decision<bool> {
    if bucket.record.has_mirror {
        bucket.check_mirrors_are_done()?;
        bucket.draft.delete_if_present(bucket.space.mirror_lease())?;
        let space = bucket.space;
        for table in [space.all_mirror_checks(), space.all_mirror_uploads(), space.all_mirror_keys()] {
            let mut keys = first_keys(bucket.draft.view(), &table, LEFT_BEHIND_MAX + 1)?;
            let is_complete = keys.len() <= LEFT_BEHIND_MAX;
            keys.truncate(LEFT_BEHIND_MAX);
            keys.into_iter().for_each(|key| bucket.draft.delete(key));
            if !is_complete {
                return Ok(false);
            }
        }
    }
    let all = bucket.space.all_of_replication();
    let absent_versions = bucket.space.absent_versions();
    let view = bucket.draft.view();
    let mut keys = first_keys(view, &all, LEFT_BEHIND_MAX + 1)?;
    let is_complete = keys.len() <= LEFT_BEHIND_MAX;
    if !is_complete {
        let are_too_many_rows = keys.last().is_some_and(|last| *last < absent_versions.from);
        keys = if are_too_many_rows { Vec::new() } else { first_keys(view, &absent_versions, LEFT_BEHIND_MAX)? };
        if keys.is_empty() {
            return Err(Refusal::BucketNotEmpty.into());
        }
    }
    for key in keys {
        bucket.draft.delete(key);
    }
    Ok(is_complete)
}
