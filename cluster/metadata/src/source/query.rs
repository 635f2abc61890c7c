//! Queries about the source of a bucket: whether its object of a key counts, and the jobs.
//! Cost: `source_jobs` is linear in what it returns.

use onggi_types::format::Record;

use crate::bucket::BucketRecord;
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, UserId};
use crate::key::{self, BucketKey, BucketSpace, Key, SystemSpace};
use crate::object::command::VersionSelector;
use crate::object::query::version;
use crate::replication::query::rows;
use crate::source::{SourceJob, SourceMarkRecord};
use crate::view::{MetadataView, first_keys, record};

/// Returns whether only the source knows the selected version of the key. It reads nothing in a bucket without a source.
pub fn needs_source(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
    key: &str,
    selector: VersionSelector,
) -> Result<bool> {
    let (Some(source), VersionSelector::Latest | VersionSelector::Null) = (bucket.source, selector) else {
        return Ok(false);
    };
    // A key without a latest version has no null version either.
    if version(view, owner, bucket.id, key, selector)?.is_some() {
        return Ok(false);
    }
    let mark: Option<SourceMarkRecord> = record(view, &BucketSpace::new(owner, bucket.id).source_mark(key))?;
    Ok(mark.is_none_or(|mark| mark.source != source.id))
}

/// Returns whether a key with this prefix has a mark, a delete marker or an older version. Without one, no deletion hides
/// an object of the source there.
pub fn may_hide_objects(view: &dyn MetadataView, space: BucketSpace, prefix: &str) -> Result<bool> {
    Ok(!first_keys(view, &space.source_marks(prefix), 1)?.is_empty()
        || !first_keys(view, &space.versions(prefix), 1)?.is_empty())
}

/// Returns the first key from `from` on that has a mark.
pub fn first_marked_key(view: &dyn MetadataView, space: BucketSpace, from: &str) -> Result<Option<String>> {
    let mut keys = rows(view, &space.source_marks("").starting_at(space.source_mark(from)), 1, |row, _| match row {
        Key::Bucket(_, BucketKey::SourceMark { key }) => Ok(key),
        other => Err(key::out_of_place(&other)),
    })?;
    Ok(keys.pop())
}

pub fn source_job(view: &dyn MetadataView, user: UserId, home: BucketId) -> Result<Option<SourceJob>> {
    record(view, &SystemSpace.source_job(user, home))
}

pub fn source_jobs(view: &dyn MetadataView) -> Result<Vec<SourceJob>> {
    rows(view, &SystemSpace.source_jobs(), usize::MAX, |_, value| Ok(SourceJob::from_bytes(value)?))
}
