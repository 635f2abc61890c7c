//! Aborts the uploads that the mirrors of a deleted bucket have left open at their remotes (docs/internals/mirror.md).
//! Their records go with the bucket, so they are read before it is deleted.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::id::OwnerKey;
use crate::metadata::bucket::{self, BucketRecord};
use crate::metadata::key::BucketSpace;
use crate::metadata::replication::mirror::{self, MirrorUploadRecord};
use crate::metadata::view::MetadataView;

/// The most uploads of one mirror in one key range.
const UPLOADS_MAX: usize = 1_000;

/// How long the deletion of a bucket waits for the remotes.
const ABORT_TIME_MAX: Duration = Duration::from_secs(10);

/// Uploads with their keys.
pub(super) type MirrorUploads = Vec<(String, MirrorUploadRecord)>;

impl MetadataClient {
    pub(super) async fn mirror_uploads(&self, home: BucketSpace) -> Result<MirrorUploads> {
        let read = move |view: &dyn MetadataView| bucket::query::bucket_by_id(view, home.owner, home.bucket);
        if !self.read(Route::Owner(home.owner), read).await?.is_some_and(|record| record.has_mirror) {
            return Ok(Vec::new());
        }
        let read = |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            let space = BucketSpace::new(owner, range.id);
            let mut uploads = MirrorUploads::new();
            for destination in mirror::destinations_with_records(view, space)? {
                uploads.extend(mirror::uploads(view, space, destination, UPLOADS_MAX)?);
            }
            Ok(uploads)
        };
        let all = self.read_ranges(home, read).await?;
        Ok(all.into_iter().flat_map(|all| all.ranges).flat_map(|range| range.found).collect())
    }

    pub(super) async fn abort_mirror_uploads(&self, uploads: MirrorUploads) {
        let mut aborts = Vec::new();
        for (key, upload) in uploads {
            let remotes = self.remotes();
            aborts.push(async move {
                let abort = async { remotes.open(upload.remote).await?.abort_upload(&key, &upload.id).await };
                if !matches!(timeout(ABORT_TIME_MAX, abort).await, Ok(Ok(()))) {
                    tracing::warn!(key, upload = upload.id, "an upload stays open at the mirror of a deleted bucket");
                }
            });
        }
        join_all(aborts).await;
    }
}
