//! The service for external bodies (docs/internals/external-bodies.md): it imports versions whose bytes are still in
//! another store, lists their bodies, and copies them in. It authorizes nobody, so no API may pass a request to it.

mod copy;
mod import;

pub use copy::CopyResult;
pub use import::{ImportEncryption, ImportResult, NewObject, NewVersion};
pub use onggi_cluster::metadata::key::BucketSpace;
pub use onggi_cluster::metadata::object::external::query::ListedBody;
pub use onggi_cluster::metadata::object::external::{BodyId, ExternalPart, ExternalTotals};

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_cluster::DataClient;
use onggi_cluster::data::ExternalSourceHandle;
use onggi_cluster::id::UserId;
use onggi_cluster::key_ring::KeyRing;
use onggi_cluster::metadata::bucket;
use onggi_cluster::metadata::object::external::query;

use crate::error::Result;
use crate::metadata_access::MetadataAccess;

/// Learns of the versions whose ETag does not follow from the bytes that were copied.
pub trait MismatchObserver: Send + Sync {
    /// Is called before the version's last body is replaced. After an error, that body stays external.
    fn note(&self, locator: &Bytes) -> BoxFuture<'_, std::result::Result<(), String>>;
}

#[derive(Clone)]
pub struct ExternalService {
    metadata: MetadataAccess,
    data: DataClient,
    keys: KeyRing,
    observer: Arc<OnceLock<Box<dyn MismatchObserver>>>,
    /// Parts are replaced one at a time, so that the last part of a version is known to be the last.
    replacing_part: Arc<futures::lock::Mutex<()>>,
}

impl ExternalService {
    pub(crate) fn new(metadata: MetadataAccess, data: DataClient, keys: KeyRing) -> Self {
        Self { metadata, data, keys, observer: Arc::default(), replacing_part: Arc::default() }
    }

    /// Sets the observer, unless there is one. Without one, a version whose ETag differs is not copied.
    pub fn observe_mismatches(&self, observer: impl MismatchObserver + 'static) {
        let _ = self.observer.set(Box::new(observer));
    }

    /// Returns the handle through which this node reads external bodies.
    pub fn source(&self) -> &ExternalSourceHandle {
        self.data.external_source()
    }

    /// Finds the bucket of this name, whoever owns it. The result never comes to mean another bucket.
    pub async fn bucket(&self, name: &str) -> Result<Option<BucketSpace>> {
        let lookup_name = name.to_owned();
        let owner = self.metadata.read_system(move |view| match bucket::query::bucket_name(view, &lookup_name)? {
            Some(record) => bucket::query::key_of_name(view, record.owner, &lookup_name).map(Some),
            None => Ok(None),
        });
        let Some(owner) = owner.await? else { return Ok(None) };
        let name = name.to_owned();
        let found = self.metadata.read_owner(owner, move |view| bucket::query::bucket(view, owner, &name)).await?;
        Ok(found.map(|record| BucketSpace::new(owner, record.id)))
    }

    /// Returns the next external bodies of a bucket in the order of their keys, including those that are left out.
    pub async fn page(&self, bucket: BucketSpace, after: Option<BodyId>, limit: usize) -> Result<Vec<ListedBody>> {
        self.metadata.read_owner(bucket.owner, move |view| query::page(view, bucket, after.as_ref(), limit)).await
    }

    /// Returns whether any version of the key still needs the source, because a body waits or is left out.
    pub async fn has_bodies(&self, bucket: BucketSpace, key: &str) -> Result<bool> {
        let key = key.to_owned();
        self.metadata.read_owner(bucket.owner, move |view| query::has_bodies(view, bucket, &key)).await
    }

    /// Returns the locators of those versions, or `None` if there are more than `limit`.
    pub async fn locators(&self, bucket: BucketSpace, key: &str, limit: usize) -> Result<Option<Vec<Bytes>>> {
        let key = key.to_owned();
        self.metadata.read_owner(bucket.owner, move |view| query::locators(view, bucket, &key, limit)).await
    }

    /// Returns the totals of all buckets of a user. A deleted bucket counts until its records are cleared.
    pub async fn totals(&self, user: UserId) -> Result<ExternalTotals> {
        let totals = self.metadata.read_keys(user, query::totals).await?;
        Ok(totals.into_iter().fold(ExternalTotals::default(), ExternalTotals::plus))
    }
}

#[cfg(test)]
mod external_test;
