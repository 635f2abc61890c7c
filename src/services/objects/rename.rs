//! Renames objects, and keeps the named key of a version that the rename locks.

use onggi_cluster::id::OwnerKey;
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::named_key::SealedKey;
use onggi_cluster::metadata::notification::EventKind;
use onggi_cluster::metadata::object;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::outcome::{ObjectDeleted, ObjectWritten};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::view::MetadataView;

use super::ObjectService;
use crate::error::Result;
use crate::sources::SourcedBucket;
use crate::{ObjectKey, ObjectTarget, Principal, fresh};

#[derive(Clone, Debug)]
pub struct RenameOptions {
    pub source: ObjectKey,
    pub source_condition: WriteCondition,
    pub target_condition: WriteCondition,
    /// A repeated request with the same token gets the same response.
    pub token: Option<String>,
}

impl ObjectService {
    /// Renames an object within a bucket atomically: nobody ever sees both keys, or neither.
    pub async fn rename(
        &self,
        principal: &Principal,
        target: ObjectTarget,
        options: RenameOptions,
    ) -> Result<ObjectWritten> {
        // Nodes with format level 1 do not know tokens. Until all nodes are upgraded, a repeated request is another
        // rename.
        let token = if self.metadata.level() >= OwnerChange::RENAME_TOKEN_LEVEL { options.token } else { None };
        let source_key = options.source.as_str().to_owned();
        let query = move |view: &dyn MetadataView, owner, bucket: &BucketRecord| {
            key_to_be_locked(view, owner, bucket, &source_key)
        };
        let key = Some(options.source.as_str());
        let mut in_bucket = self.metadata.read_range(principal, &target.bucket, key, query.clone()).await?;
        if let Some(bucket) = SourcedBucket::new(in_bucket.owner, &in_bucket.bucket) {
            self.resolve_latest(&bucket, options.source.as_str()).await?;
            if options.target_condition != WriteCondition::None {
                self.resolve_latest(&bucket, target.key.as_str()).await?;
            }
            in_bucket = Box::pin(self.metadata.read_range(principal, &target.bucket, key, query)).await?;
        }
        if let Some(sealed_key) = &in_bucket.found {
            self.encryption.keys.claim(sealed_key).await?;
        }
        let target_key = target.key.as_str().to_owned();
        let bucket = in_bucket.bucket.id;
        let source = options.source.into_string();
        let target = target.key.into_string();
        let source_condition = options.source_condition;
        let target_condition = options.target_condition;
        let watched =
            |key: &str| if source == target { None } else { self.live_events.key_if_watched(&in_bucket.bucket, key) };
        let watched_source = watched(&source);
        let watched_target = watched(&target);
        let random = fresh::random();
        let rename =
            OwnerChange::RenameObject { token, bucket, source, target, source_condition, target_condition, random };
        let written = self.write_sharing(principal, (in_bucket.owner, &in_bucket.bucket), rename).await?;
        if written.versioned {
            let home = in_bucket.home();
            Box::pin(self.encryption.keys.confirm_version(home.owner, home.bucket, &target_key, written.version))
                .await?;
        }
        let target_bucket = (principal, &in_bucket.bucket);
        self.live_events.record_write(EventKind::Copy, target_bucket, watched_target, &written);
        // The outcome does not have the id of the source's delete marker.
        let deleted = ObjectDeleted { version: None, is_null: false, delete_marker: written.versioned };
        self.live_events.record_delete(target_bucket, watched_source, &deleted, VersionSelector::Latest);
        Ok(written)
    }
}

/// Returns the sealed key of the object that is renamed, if the bucket's default retention will lock the new version.
fn key_to_be_locked(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
    source: &str,
) -> onggi_cluster::Result<Option<SealedKey>> {
    if bucket.object_lock.is_none_or(|lock| lock.default_retention.is_none()) {
        return Ok(None);
    }
    let latest = object::query::version(view, owner, bucket.id, source, VersionSelector::Latest)?;
    Ok(latest.and_then(|(version, _)| version.options.sealed_key))
}
