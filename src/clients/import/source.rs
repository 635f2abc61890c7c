//! Where an import reads buckets and their settings: an S3 store, or the directories of a MinIO that is not running.

use anyhow::{Context, Result};
use bytes::Bytes;
use http::{HeaderMap, Method};
use onggi_cli_support::store::{Call, Store, status_of, unless_missing};
use onggi_formats::http::xml_reader::Element;

use crate::directory::{Directory, Walk};
use crate::listing::{Entry, Listing};
use crate::{Bucket, parse_xml};

#[derive(Clone, Copy)]
pub enum Source<'a> {
    Store(&'a Store),
    Directory(&'a Directory),
}

/// The keys of a bucket, in sorted order.
pub enum Keys<'a> {
    Store(Box<Listing<'a>>),
    Directory(Walk),
}

impl<'a> Source<'a> {
    pub async fn buckets(self) -> Result<Vec<String>> {
        match self {
            Self::Store(store) => {
                let listed = store.document(Call::new(Method::GET, "/")).await?;
                let buckets = listed.children("Buckets").flat_map(|buckets| buckets.children("Bucket"));
                Ok(buckets.filter_map(|bucket| bucket.text("Name")).map(str::to_owned).collect())
            }
            Self::Directory(directory) => Ok(directory.data.buckets().to_vec()),
        }
    }

    /// Returns the versioning configuration. Fails if there is no such bucket.
    pub async fn versioning(self, bucket: &str) -> Result<Element> {
        match self {
            Self::Store(store) => store.document(get(bucket, "versioning")).await,
            Self::Directory(_) => Ok(self.document(bucket, "versioning").await?.unwrap_or_default()),
        }
    }

    /// Returns the document of a setting, or `None` if the bucket does not have the setting.
    pub async fn setting(self, bucket: &str, name: &str) -> Result<Option<Bytes>> {
        match self {
            Self::Store(store) => unless_missing(store.bytes(get(bucket, name)).await),
            Self::Directory(directory) => Ok(directory.settings(bucket).await?.documents.remove(name).map(Bytes::from)),
        }
    }

    /// Detects MinIO from the response headers. Requests the policy of `bucket`, which must have one, because the key
    /// may be allowed little else.
    pub async fn is_minio(self, bucket: &str) -> Result<bool> {
        let Self::Store(store) = self else { return Ok(true) };
        Ok(is_from_minio(&store.headers(get(bucket, "policy")).await?))
    }

    /// Returns whether the listings leave out `a/b` while there is an object `a`, as those of a running MinIO do.
    pub async fn hides_nested_keys(self, bucket: &str) -> bool {
        let Self::Store(store) = self else { return false };
        store.headers(get(bucket, "versioning")).await.is_ok_and(|headers| is_from_minio(&headers))
    }

    /// Returns whether the store returns an object that its listing lacks.
    pub async fn has_unlisted(self, bucket: &str, key: &str) -> Result<bool> {
        let Self::Store(store) = self else { return Ok(false) };
        if !key.contains('/') || key.ends_with('/') {
            return Ok(false);
        }
        match store.headers(Call::object(Method::HEAD, bucket, key)).await {
            Err(error) if matches!(status_of(&error), Some(400 | 404 | 405)) => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    /// Returns a setting that is in XML, parsed.
    pub async fn document(self, bucket: &str, name: &str) -> Result<Option<Element>> {
        match self {
            Self::Store(store) => unless_missing(store.document(get(bucket, name)).await),
            Self::Directory(_) => {
                let setting = self.setting(bucket, name).await?;
                setting.map(|setting| parse_xml(&setting).with_context(|| format!("its {name} is no XML"))).transpose()
            }
        }
    }

    pub fn keys(self, bucket: Bucket<'_>) -> Keys<'a> {
        match self {
            Self::Store(store) => Keys::Store(Box::new(Listing::new(store, bucket.source, bucket.has_versions))),
            Self::Directory(directory) => Keys::Directory(directory.walk(bucket.source)),
        }
    }
}

impl Keys<'_> {
    /// Returns the next key.
    pub async fn peek(&mut self) -> Result<Option<String>> {
        match self {
            Self::Store(listing) => listing.peek().await,
            Self::Directory(walk) => walk.peek().await,
        }
    }

    /// Returns the versions of a key, the oldest first, if it is the next one.
    pub async fn take(&mut self, key: &str) -> Result<Vec<Entry>> {
        match self {
            Self::Store(listing) => listing.take(key).await,
            Self::Directory(walk) => walk.take(key).await,
        }
    }
}

fn is_from_minio(headers: &HeaderMap) -> bool {
    let has_server_header = headers.get("server").is_some_and(|server| server.as_bytes().starts_with(b"MinIO"));
    // A proxy may have replaced the `Server` header.
    has_server_header || (headers.contains_key("x-amz-id-2") && headers.contains_key("x-ratelimit-remaining"))
}

fn get(bucket: &str, setting: &str) -> Call {
    Call::bucket(Method::GET, bucket).query(setting, "")
}
