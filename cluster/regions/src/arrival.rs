//! Chooses the id of the upload in which a large version arrives from another region.
//! Invariant: all calls for one version get the same id, unless an earlier arrival's manifest is freed between them.

use md5::{Digest, Md5};
use onggi_cluster::Result;
use onggi_metadata::id::{BucketId, UploadId, VersionId};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::view::MetadataView;

/// Returns the first id that no manifest in `range` has. A copy of a deleted replica keeps that replica's manifest, and the
/// version may then be sent again.
///
/// The ids differ between buckets, because all buckets of an owner key count the references to a manifest under its id.
pub(crate) fn upload_id(
    view: &dyn MetadataView,
    range: BucketSpace,
    home: BucketId,
    version: VersionId,
) -> Result<UploadId> {
    let mut id = version.0;
    loop {
        let digest = Md5::new().chain_update(id).chain_update(home.0.to_be_bytes()).finalize();
        // The first half is the version's clock, by which uploads are listed.
        id[8..].copy_from_slice(&digest[8..]);
        if view.get(&range.manifest(UploadId(id)))?.is_none() {
            return Ok(UploadId(id));
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use onggi_metadata::id::UserId;
    use onggi_metadata::view::MemoryView;

    use super::*;

    #[test]
    fn a_version_arrives_under_another_id_while_copies_keep_the_manifests_of_its_earlier_arrivals() {
        let bucket = BucketSpace::for_user(UserId::ROOT, BucketId(1));
        let version = VersionId([7; 16]);
        let mut view = MemoryView::default();
        let mut taken = Vec::new();
        for _ in 0..3 {
            let id = upload_id(&view, bucket, bucket.bucket, version).unwrap();
            assert!(!taken.contains(&id) && id.0[..8] == version.0[..8], "{id:?} after {taken:?}");
            view.put(bucket.manifest(id), Bytes::new());
            taken.push(id);
        }
    }
}
