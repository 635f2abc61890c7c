//! Reads versions of a bucket that may be divided into key ranges (docs/internals/key-ranges.md).
//! Invariant: a version is looked up in the range that holds its name at that moment.

use std::sync::Arc;

use onggi_cluster::client::MetadataClient;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::bucket::BucketRecord;
use onggi_metadata::bucket_range;
use onggi_metadata::id::OwnerKey;
use onggi_metadata::key::BucketSpace;
use onggi_metadata::view::MetadataView;

use crate::comparison::NamedVersion;

/// Decides something about a version and the clock of its tags, in the range that holds its name.
pub type VersionCheck<T> = fn(&dyn MetadataView, BucketSpace, &NamedVersion, u64) -> Result<T>;

/// Returns whether this is the record of one of several ranges.
pub fn is_divided(bucket: &BucketRecord) -> bool {
    bucket.range.as_ref().is_some_and(|range| !range.is_whole())
}

/// Returns the result of `check` for each version, in order. It reads each range that has any of the names once.
pub async fn check_versions<T: Clone + Send + Sync + 'static>(
    metadata: &MetadataClient,
    bucket: BucketSpace,
    versions: Vec<(NamedVersion, u64)>,
    check: VersionCheck<T>,
) -> Result<Vec<T>> {
    let versions = Arc::new(versions);
    let mut results: Vec<Option<T>> = vec![None; versions.len()];
    while let Some(first) = results.iter().position(Option::is_none) {
        let ((name, _), _) = &versions[first];
        let versions = versions.clone();
        let known = results;
        let read = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            let mut results = known.clone();
            for (result, (version, tags_clock)) in results.iter_mut().zip(versions.iter()) {
                if result.is_none() && bucket_range::query::holds(view, owner, range, &version.0)? {
                    *result = Some(check(view, BucketSpace::new(owner, range.id), version, *tags_clock)?);
                }
            }
            Ok(results)
        };
        results = metadata.read_name(bucket.into(), name.clone(), read).await?.ok_or_else(deleted_bucket)?.found;
    }
    Ok(results.into_iter().flatten().collect())
}

pub fn deleted_bucket() -> Error {
    Error::new(ErrorKind::NotFound, "the bucket has just been deleted here")
}
