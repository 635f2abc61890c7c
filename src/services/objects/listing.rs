//! The listing service returns pages of keys, versions and uploads. It checks who may list. The cluster's queries
//! decide the order, the common prefixes, and where a page ends, and its client joins the pages of key ranges.

use std::sync::{Arc, OnceLock};

use onggi_cluster::client::ranges::BucketRef;
use onggi_cluster::id::{OwnerKey, VersionId};
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::query::{
    After, ListObjects, ListVersions, ObjectPage, VersionPage, VersionsAfter,
};
use onggi_cluster::metadata::source::query::needs_source;
use onggi_cluster::metadata::upload::query::{ListUploads, UploadPage};
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::metadata::{bucket, upload};

use super::bucket_view;
use crate::access::principal::Principal;
use crate::error::Result;
use crate::metadata_access::MetadataAccess;
use crate::name::BucketName;
use crate::sources::{SourceQuery, SourceService, SourcedBucket};

#[derive(Clone)]
pub struct ListingService {
    metadata: MetadataAccess,
    sources: SourceService,
}

/// Receives the bucket of a listing, if it has a source.
type SeenSource = Arc<OnceLock<SourcedBucket>>;

fn note_source(seen: &SeenSource, owner: OwnerKey, bucket: &BucketRecord) {
    if let Some(bucket) = SourcedBucket::new(owner, bucket) {
        seen.get_or_init(|| bucket);
    }
}

impl ListingService {
    pub(crate) fn new(metadata: MetadataAccess, sources: SourceService) -> Self {
        Self { metadata, sources }
    }

    /// Lists the latest versions that are objects.
    pub async fn objects(&self, principal: &Principal, bucket: &BucketName, list: ListObjects) -> Result<ObjectPage> {
        let seen = SeenSource::default();
        let noted = seen.clone();
        let query = move |view: &dyn MetadataView, owner: OwnerKey, bucket: &BucketRecord, list: &ListObjects| {
            note_source(&noted, owner, bucket);
            bucket_view::list_objects(view, owner, bucket, list)
        };
        let own = self.metadata.list_bucket(principal, bucket, list.clone(), query).await?;
        if list.limit == 0 {
            return Ok(own);
        }
        let Some(sourced) = seen.get() else { return Ok(own) };
        let asked = SourceQuery {
            prefix: &list.prefix,
            delimiter: list.delimiter.as_deref(),
            after: list.after.clone(),
            limit: list.limit,
            selector: VersionSelector::Latest,
            own_prefixes: &own.common_prefixes,
            own_end: own.next.as_deref(),
        };
        let at_source = Box::pin(self.sources.read_page(sourced, asked)).await?;
        let limit = list.limit;
        let own = Box::pin(self.metadata.list_bucket(principal, bucket, list, bucket_view::list_objects)).await?;
        Ok(at_source.merge_objects(own, limit))
    }

    /// Lists all versions and delete markers, newest first within a key. `after` is a key, or a key and one of its
    /// versions. `Null` selects the position of the key's null version.
    pub async fn versions(
        &self,
        principal: &Principal,
        bucket: &BucketName,
        list: ListVersions,
        after: Option<(String, VersionSelector)>,
    ) -> Result<VersionPage> {
        let start = after.as_ref().map(|(key, selector)| {
            let version = if let VersionSelector::Id(id) = selector { Some(*id) } else { None };
            VersionsAfter { key: key.clone(), version }
        });
        let unfinished = after.as_ref().filter(|(_, selector)| *selector != VersionSelector::Latest);
        let unfinished = unfinished.map(|(key, _)| key.clone());
        let seen = SeenSource::default();
        let noted = seen.clone();
        let query = move |view: &dyn MetadataView, owner: OwnerKey, bucket: &BucketRecord, list: &ListVersions| {
            note_source(&noted, owner, bucket);
            let mut list = list.clone();
            // Only the range that holds the key knows the position of its null version or of an alias.
            if let (Some(start), Some((key, selector))) = (&mut list.after, &after)
                && start.key == *key
                && start.version.is_none()
            {
                start.version = position_of(view, owner, bucket, key, *selector)?;
            }
            bucket_view::list_versions(view, owner, bucket, &list)
        };
        let list = ListVersions { after: start, ..list };
        let own = self.metadata.list_bucket(principal, bucket, list.clone(), query.clone()).await?;
        if list.limit == 0 {
            return Ok(own);
        }
        let Some(sourced) = seen.get() else { return Ok(own) };
        // The source's listing begins after this key, but its object is the last version of the key.
        if let Some(key) = unfinished {
            Box::pin(self.sources.resolve(sourced, &key, VersionSelector::Null)).await?;
        }
        let asked = SourceQuery {
            prefix: &list.prefix,
            delimiter: list.delimiter.as_deref(),
            after: list.after.as_ref().map(|after| After::Marker(after.key.clone())),
            limit: list.limit,
            selector: VersionSelector::Null,
            own_prefixes: &own.common_prefixes,
            own_end: own.next.as_ref().map(|next| next.key.as_str()),
        };
        let at_source = Box::pin(self.sources.read_page(sourced, asked)).await?;
        let limit = list.limit;
        let own = Box::pin(self.metadata.list_bucket(principal, bucket, list, query)).await?;
        Ok(at_source.merge_versions(own, limit))
    }

    /// Returns whether exactly this key has a version, or may have one at the bucket's source. It authorizes nobody,
    /// because the answer decides which key a request is authorized for. It therefore does not ask the source.
    pub async fn may_have_key(&self, bucket: &BucketName, key: &str) -> Result<bool> {
        let name = bucket.as_str().to_owned();
        let owner = self
            .metadata
            .read_system(move |view| {
                let record = bucket::query::bucket_name(view, &name)?;
                record.map(|record| bucket::query::key_of_name(view, record.owner, &name)).transpose()
            })
            .await?;
        let Some(owner) = owner else { return Ok(false) };
        let bucket = BucketRef::Name { owner, name: bucket.as_str().to_owned() };
        let wanted = key.to_owned();
        let read = self.metadata.read_name(bucket, key, move |view, owner, bucket| {
            Ok(bucket_view::version(view, owner, bucket, &wanted, VersionSelector::Latest)?.is_some()
                || needs_source(view, owner, bucket, &wanted, VersionSelector::Latest)?)
        });
        Ok(read.await?.is_some_and(|in_range| in_range.found))
    }

    /// Lists multipart uploads in progress, by key and then by age.
    pub async fn uploads(&self, principal: &Principal, bucket: &BucketName, list: ListUploads) -> Result<UploadPage> {
        let query = |view: &dyn MetadataView, owner: OwnerKey, bucket: &BucketRecord, list: &ListUploads| {
            upload::query::list_uploads(view, owner, bucket.id, list)
        };
        self.metadata.list_bucket(principal, bucket, list, query).await
    }
}

/// Returns the version of a key after which a listing continues, or `None` if it continues after the whole key.
fn position_of(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
    key: &str,
    selector: VersionSelector,
) -> onggi_cluster::Result<Option<VersionId>> {
    Ok(match selector {
        VersionSelector::Latest => None,
        VersionSelector::Id(id) => Some(id),
        VersionSelector::Null => {
            bucket_view::version(view, owner, bucket, key, selector)?.map(|(record, _)| record.version)
        }
        // The position of a deleted alias is unknown. It is better to repeat versions than to skip some.
        VersionSelector::Alias(_) => {
            let found = bucket_view::version(view, owner, bucket, key, selector)?;
            Some(found.map_or(VersionId([0xff; 16]), |(record, _)| record.version))
        }
    })
}
