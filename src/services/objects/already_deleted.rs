//! Deletions of keys that have no current object, in MinIO's dialect. MinIO adds no delete marker to such a key.
//!
//! Invariant: such a deletion changes nothing, so it takes effect at the read that has found no object.

use std::collections::HashSet;

use onggi_cluster::id::{OwnerKey, VersionId};
use onggi_cluster::metadata::bucket::{BucketRecord, Versioning};
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::object::VersionKind;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::outcome::ObjectDeleted;
use onggi_cluster::metadata::view::MetadataView;

use crate::objects::{Deletion, bucket_view};

/// No version has this id. The deletion of a key without an object is committed with it, so that the credentials are
/// rechecked as for any other.
pub(super) const NO_VERSION: VersionSelector = VersionSelector::Id(VersionId([0xff; 16]));

/// Returns the positions and keys of the deletions that may have nothing to do. A key of which a version is deleted
/// too is left out, because that may bring an object back.
pub(super) fn candidates(dialect: Dialect, deletions: &[Deletion]) -> Vec<(usize, String)> {
    if !dialect.is_minio() {
        return Vec::new();
    }
    let of_versions = deletions.iter().filter(|deletion| deletion.version != VersionSelector::Latest);
    let losing_versions: HashSet<&str> = of_versions.map(|deletion| deletion.key.as_str()).collect();
    deletions
        .iter()
        .enumerate()
        .filter(|(_, deletion)| deletion.condition == WriteCondition::None)
        .filter(|(_, deletion)| !losing_versions.contains(deletion.key.as_str()))
        .map(|(position, deletion)| (position, deletion.key.as_str().to_owned()))
        .collect()
}

/// Returns the positions and results of the candidates whose key has no current object.
pub(super) fn find(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
    candidates: &[(usize, String)],
) -> onggi_cluster::Result<Vec<(usize, ObjectDeleted)>> {
    let mut found = Vec::new();
    if bucket.versioning == Versioning::Never || bucket_view::is_drive(bucket) {
        return Ok(found);
    }
    for (position, key) in candidates {
        let result = match bucket_view::version(view, owner, bucket, key, VersionSelector::Latest)? {
            None => ObjectDeleted { version: None, is_null: false, delete_marker: false },
            Some((marker, _)) if marker.kind == VersionKind::DeleteMarker => {
                // Clients cannot address a marker with an alias by its internal id.
                let version = marker.options.alias().is_none().then_some(marker.version);
                ObjectDeleted { version, is_null: marker.is_null, delete_marker: true }
            }
            Some(_) => continue,
        };
        found.push((*position, result));
    }
    Ok(found)
}
