//! Deletions of keys that have no current object, in MinIO's dialect. MinIO adds no delete marker to such a key.
//!
//! Invariant: such a deletion changes nothing, so it takes effect at the read that has found no object.

use std::collections::HashSet;

use onggi_cluster::id::{OwnerKey, VersionId};
use onggi_cluster::metadata::bucket::{BucketRecord, Versioning};
use onggi_cluster::metadata::bucket_range::query::holds;
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::object::VersionKind;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::outcome::ObjectDeleted;
use onggi_cluster::metadata::view::MetadataView;

use crate::access::principal::Principal;
use crate::error::Result;
use crate::metadata_access::{InBucket, MetadataAccess};
use crate::name::BucketName;
use crate::objects::{Deletion, bucket_view};

/// No version has this id. The deletion of a key without an object is committed with it, so that the credentials are
/// rechecked as for any other.
pub(super) const NO_VERSION: VersionSelector = VersionSelector::Id(VersionId([0xff; 16]));

/// What one key range knows about some deletions, each with its position.
#[derive(Default)]
struct Lookup {
    deleted: Vec<(usize, ObjectDeleted)>,
    /// The keys that the range does not hold.
    elsewhere: Vec<(usize, String)>,
}

/// Returns the range of the first key, with the positions and results of the deletions whose key has no current object.
pub(super) async fn find(
    metadata: &MetadataAccess,
    principal: &Principal,
    name: &BucketName,
    deletions: &[Deletion],
) -> Result<InBucket<Vec<(usize, ObjectDeleted)>>> {
    let keys = candidates(metadata.dialect(), deletions);
    let first_key = deletions.first().map(|deletion| deletion.key.as_str());
    let read =
        metadata.read_range(principal, name, first_key, move |view, owner, bucket| look_up(view, owner, bucket, &keys));
    let InBucket { owner, bucket, found: mut lookup } = read.await?;
    // Each read decides at least its own key.
    while let Some((_, key)) = lookup.elsewhere.first().cloned() {
        let keys = std::mem::take(&mut lookup.elsewhere);
        let read = metadata.read_range(principal, name, Some(key.as_str()), move |view, owner, bucket| {
            look_up(view, owner, bucket, &keys)
        });
        let more = Box::pin(read).await?.found;
        lookup.deleted.extend(more.deleted);
        lookup.elsewhere = more.elsewhere;
    }
    Ok(InBucket { owner, bucket, found: lookup.deleted })
}

/// Returns the positions and keys of the deletions that may have nothing to do. A key of which a version is deleted
/// too is left out, because that may bring an object back.
fn candidates(dialect: Dialect, deletions: &[Deletion]) -> Vec<(usize, String)> {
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

fn look_up(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
    candidates: &[(usize, String)],
) -> onggi_cluster::Result<Lookup> {
    let mut lookup = Lookup::default();
    if bucket.versioning == Versioning::Never || bucket_view::is_drive(bucket) {
        return Ok(lookup);
    }
    for (position, key) in candidates {
        if !holds(view, owner, bucket, key)? {
            lookup.elsewhere.push((*position, key.clone()));
            continue;
        }
        let result = match bucket_view::version(view, owner, bucket, key, VersionSelector::Latest)? {
            None if bucket.source.is_some() => continue,
            None => ObjectDeleted { version: None, is_null: false, delete_marker: false },
            Some((marker, _)) if marker.kind == VersionKind::DeleteMarker => {
                // Clients cannot address a marker with an alias by its internal id.
                let version = marker.options.alias().is_none().then_some(marker.version);
                ObjectDeleted { version, is_null: marker.is_null, delete_marker: true }
            }
            Some(_) => continue,
        };
        lookup.deleted.push((*position, result));
    }
    Ok(lookup)
}
