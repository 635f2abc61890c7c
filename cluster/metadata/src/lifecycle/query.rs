//! Queries for the lifecycle rules of a bucket, and for the versions that may have expired.
//! Cost: `lifecycle_marks` is linear in what it returns. Finding a version's position reads the noncurrent versions
//! that rules keep.

use std::ops::ControlFlow;

use onggi_types::format::Record;

use crate::bucket::BucketRecord;
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, UserId, VersionId};
use crate::key::{self, BucketSpace, Key, SystemKey, SystemSpace};
use crate::lifecycle::{LifecycleMarkRecord, LifecycleRecord, VersionPosition};
use crate::object::command::VersionSelector;
use crate::object::query::{ListVersions, VersionsAfter, list_versions, other_versions, version};
use crate::object::{VersionKind, VersionRecord};
use crate::view::{KeyRange, MetadataView, first_keys, record};

/// Returns the bucket's lifecycle rules, or `None` if it has none.
pub fn lifecycle(view: &dyn MetadataView, owner: OwnerKey, bucket: BucketId) -> Result<Option<LifecycleRecord>> {
    record(view, &BucketSpace::new(owner, bucket).lifecycle())
}

/// Like `lifecycle`, for a caller that has the bucket's record: reads nothing if there are no rules.
pub fn lifecycle_of(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
) -> Result<Option<LifecycleRecord>> {
    if bucket.has_lifecycle { lifecycle(view, owner, bucket.id) } else { Ok(None) }
}

/// Returns the buckets that have or had rules. Read from the system group.
pub fn lifecycle_marks(view: &dyn MetadataView) -> Result<Vec<((UserId, BucketId), LifecycleMarkRecord)>> {
    crate::replication::query::rows(view, &SystemSpace.lifecycle_buckets(), usize::MAX, |key, value| match key {
        Key::System(SystemKey::LifecycleBucket { user, bucket }) => {
            Ok(((user, bucket), LifecycleMarkRecord::from_bytes(value)?))
        }
        other => Err(key::out_of_place(&other)),
    })
}

/// One step of a pass over the versions of a bucket.
#[derive(Debug, Default, PartialEq)]
pub struct ExpiredPage {
    pub versions: Vec<(String, VersionId)>,
    /// The versions that have not expired, but are due to move to another storage class.
    pub transitions: Vec<(String, VersionId)>,
    pub next: Option<VersionsAfter>,
}

impl ExpiredPage {
    /// Returns the versions in the order in which to delete them. Deciding about a version reads the next newer one,
    /// which in the other order would lie beyond the tombstones of all versions deleted before.
    pub fn oldest_first(&self) -> Vec<(String, VersionId)> {
        self.versions.iter().rev().cloned().collect()
    }
}

/// Returns the versions of one page that have expired under the rules, and those that are due to move.
pub fn expired_versions(
    view: &dyn MetadataView,
    space: BucketSpace,
    list: &ListVersions,
    now_ms: u64,
) -> Result<ExpiredPage> {
    let Some(rules) = lifecycle(view, space.owner, space.bucket)? else {
        return Ok(ExpiredPage::default());
    };
    let page = list_versions(view, space.owner, space.bucket, list)?;
    let mut expired = Vec::new();
    let mut transitions = Vec::new();
    let mut newer: Option<(&str, u64, VersionPosition)> = None;
    let mut is_key_expired = false;
    for (index, listed) in page.versions.iter().enumerate() {
        let key = listed.key.as_str();
        let record = &listed.record;
        if newer.is_none_or(|(newer_key, ..)| newer_key != key) {
            is_key_expired = has_key_expired(view, space, &rules, key, now_ms)?;
        }
        let position = match newer {
            _ if listed.is_latest => {
                // At the end of a page this is a guess, which `apply` checks.
                let is_alone = page.versions.get(index + 1).is_none_or(|next| next.key != listed.key);
                Some(VersionPosition::Latest { is_alone })
            }
            Some((newer_key, written_ms, position)) if newer_key == key => Some(position.next_older(written_ms)),
            _ => {
                version_with_position(view, space, key, record.version, rules.kept_max())?.map(|(_, position)| position)
            }
        };
        let Some(position) = position else { continue };
        if is_key_expired || rules.may_delete(key, record, position, now_ms) {
            expired.push((listed.key.clone(), record.version));
        } else if rules.due_class(key, record, position, now_ms).is_some() {
            transitions.push((listed.key.clone(), record.version));
        }
        newer = Some((key, record.modified_ms, position));
    }
    Ok(ExpiredPage { versions: expired, transitions, next: page.next })
}

/// Returns whether all versions of the key have expired. Reads nothing unless a rule can have this effect.
pub(crate) fn has_key_expired(
    view: &dyn MetadataView,
    space: BucketSpace,
    rules: &LifecycleRecord,
    key: &str,
    now_ms: u64,
) -> Result<bool> {
    if !rules.expires_keys() {
        return Ok(false);
    }
    let latest = version(view, space.owner, space.bucket, key, VersionSelector::Latest)?;
    Ok(latest.is_some_and(|(latest, _)| rules.has_key_expired(key, &latest, now_ms)))
}

/// Returns a version and its position among the versions of its key. Newer noncurrent versions are counted up to
/// `newer_max`.
pub(crate) fn version_with_position(
    view: &dyn MetadataView,
    space: BucketSpace,
    key: &str,
    id: VersionId,
    newer_max: u32,
) -> Result<Option<(VersionRecord, VersionPosition)>> {
    let Some((found, is_latest)) = version(view, space.owner, space.bucket, key, VersionSelector::Id(id))? else {
        return Ok(None);
    };
    let others = other_versions(view, space, key)?;
    if is_latest {
        // A delete marker is itself among `others`.
        let own_rows = usize::from(found.kind == VersionKind::DeleteMarker);
        let is_alone = oldest_modified_times(view, &others, own_rows + 1)?.len() == own_rows;
        return Ok(Some((found, VersionPosition::Latest { is_alone })));
    }
    // Newer versions have lesser keys.
    let newer = KeyRange { from: others.from, to: space.version(key, id) };
    let object: Option<VersionRecord> = record(view, &space.object(key))?;
    let latest_among_them = usize::from(object.is_none());
    let successor_ms = oldest_modified_times(view, &newer, 1)?.pop().or(object.map(|object| object.modified_ms));
    let since_ms = successor_ms.unwrap_or(found.modified_ms);
    // Count from the newest end, which has the kept versions and no tombstones of expired ones.
    let newer = match newer_max {
        0 => 0,
        _ => first_keys(view, &newer, newer_max as usize + latest_among_them)?.len(),
    };
    let newer = u32::try_from(newer.saturating_sub(latest_among_them)).unwrap_or(u32::MAX);
    Ok(Some((found, VersionPosition::Noncurrent { since_ms, newer })))
}

/// Returns the modification times of the versions in `range`, oldest first.
fn oldest_modified_times(view: &dyn MetadataView, range: &KeyRange, limit: usize) -> Result<Vec<u64>> {
    let mut modified = Vec::new();
    view.scan_reverse(range.bounds(), &mut |_, value| {
        modified.push(VersionRecord::from_bytes(value).map(|version| version.modified_ms));
        if modified.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(modified.into_iter().collect::<Result<_, _>>()?)
}
