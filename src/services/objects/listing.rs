//! The listing service returns pages of keys, versions and uploads, each a consistent snapshot of the bucket. It checks
//! who may list. The cluster's queries decide the order, the common prefixes, and where a page ends.

use onggi_cluster::id::VersionId;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::query::{ListObjects, ListVersions, ObjectPage, VersionPage, VersionsAfter};
use onggi_cluster::metadata::upload::query::{ListUploads, UploadPage};
use onggi_cluster::metadata::{bucket, upload};

use super::bucket_view;
use crate::access::principal::Principal;
use crate::error::Result;
use crate::metadata_access::MetadataAccess;
use crate::name::BucketName;

#[derive(Clone)]
pub struct ListingService {
    metadata: MetadataAccess,
}

impl ListingService {
    pub(crate) fn new(metadata: MetadataAccess) -> Self {
        Self { metadata }
    }

    /// Lists the latest versions that are objects.
    pub async fn objects(&self, principal: &Principal, bucket: &BucketName, list: ListObjects) -> Result<ObjectPage> {
        let in_bucket = self
            .metadata
            .read_bucket(principal, bucket, move |view, owner, bucket| {
                bucket_view::list_objects(view, owner, bucket, &list)
            })
            .await?;
        Ok(in_bucket.found)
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
        let in_bucket = self
            .metadata
            .read_bucket(principal, bucket, move |view, owner, bucket| {
                let version = match &after {
                    None | Some((_, VersionSelector::Latest)) => None,
                    Some((_, VersionSelector::Id(id))) => Some(*id),
                    Some((key, VersionSelector::Null)) => {
                        let null = bucket_view::version(view, owner, bucket, key, VersionSelector::Null)?;
                        null.map(|(record, _)| record.version)
                    }
                    // The position of a deleted alias is unknown. It is better to repeat versions than to skip some.
                    Some((key, alias @ VersionSelector::Alias(_))) => {
                        let found = bucket_view::version(view, owner, bucket, key, *alias)?;
                        Some(found.map_or(VersionId([0xff; 16]), |(record, _)| record.version))
                    }
                };
                let after = after.as_ref().map(|(key, _)| VersionsAfter { key: key.clone(), version });
                bucket_view::list_versions(view, owner, bucket, &ListVersions { after, ..list.clone() })
            })
            .await?;
        Ok(in_bucket.found)
    }

    /// Returns whether exactly this key has a version. It authorizes nobody, because the answer decides
    /// which key a request is authorized for.
    pub async fn has_key(&self, bucket: &BucketName, key: &str) -> Result<bool> {
        let name = bucket.as_str().to_owned();
        let owner = self
            .metadata
            .read_system(move |view| {
                let record = bucket::query::bucket_name(view, &name)?;
                record.map(|record| bucket::query::key_of_name(view, record.owner, &name)).transpose()
            })
            .await?;
        let Some(owner) = owner else { return Ok(false) };
        let name = bucket.as_str().to_owned();
        let key = key.to_owned();
        self.metadata
            .read_owner(owner, move |view| {
                let Some(bucket) = bucket::query::bucket(view, owner, &name)? else { return Ok(false) };
                Ok(bucket_view::version(view, owner, &bucket, &key, VersionSelector::Latest)?.is_some())
            })
            .await
    }

    /// Lists multipart uploads in progress, by key and then by age.
    pub async fn uploads(&self, principal: &Principal, bucket: &BucketName, list: ListUploads) -> Result<UploadPage> {
        let in_bucket = self
            .metadata
            .read_bucket(principal, bucket, move |view, owner, bucket| {
                upload::query::list_uploads(view, owner, bucket.id, &list)
            })
            .await?;
        Ok(in_bucket.found)
    }
}
