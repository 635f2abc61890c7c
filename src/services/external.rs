//! The service for external bodies (docs/internals/external-bodies.md): it imports versions whose bytes are still in
//! another store, lists their bodies, and copies them in. It authorizes nobody, so no API may pass a request to it.

mod copy;
mod import;
mod verify;

pub use copy::CopyResult;
pub(crate) use copy::Tap;
pub use import::{ImportEncryption, ImportResult, NewObject, NewVersion};
pub use onggi_cluster::metadata::key::BucketSpace;
pub use onggi_cluster::metadata::object::external::query::ListedBody;
pub use onggi_cluster::metadata::object::external::{BodyId, ExternalPart, ExternalTotals};
pub(crate) use verify::{Verifier, WholeObject};

use std::collections::HashMap;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_cluster::DataClient;
use onggi_cluster::data::ExternalSourceHandle;
use onggi_cluster::id::{OwnerKey, UserId, VersionId};
use onggi_cluster::key_ring::KeyRing;
use onggi_cluster::metadata::object::external::query::{self, FoundBody};
use onggi_cluster::metadata::{bucket, bucket_range};
use onggi_cluster::remote::Remotes;
use parking_lot::Mutex;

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
    pub(crate) keys: KeyRing,
    observer: Arc<OnceLock<Box<dyn MismatchObserver>>>,
    /// Parts are replaced one at a time, so that the last part of a version is known to be the last.
    replacing_part: Arc<futures::lock::Mutex<()>>,
    remotes: Remotes,
    /// The objects at the sources of buckets that are being verified.
    descriptions: Arc<Mutex<HashMap<VersionId, Weak<verify::Description>>>>,
}

impl ExternalService {
    pub(crate) fn new(metadata: MetadataAccess, data: DataClient, keys: KeyRing, remotes: Remotes) -> Self {
        Self {
            metadata,
            data,
            keys,
            observer: Arc::default(),
            replacing_part: Arc::default(),
            remotes,
            descriptions: Arc::default(),
        }
    }

    /// Sets the observer, unless there is one. Without one, a version whose ETag differs is not copied.
    pub fn observe_mismatches(&self, observer: impl MismatchObserver + 'static) {
        let _ = self.observer.set(Box::new(observer));
    }

    /// Returns the handle through which this node reads external bodies.
    pub fn source(&self) -> &ExternalSourceHandle {
        self.data.external_source()
    }

    /// Finds the home of the bucket of this name, whoever owns it. The result never comes to mean another bucket.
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

    /// Returns up to `limit` of the next external bodies of a bucket in the order of their keys, including those that are
    /// left out. A page ends with its key range, so only an empty page is the last.
    pub async fn page(&self, bucket: BucketSpace, after: Option<BodyId>, limit: usize) -> Result<Vec<ListedBody>> {
        let mut position = after.as_ref().map(|after| after.key.clone()).unwrap_or_default();
        loop {
            let after = after.clone();
            let read = self.metadata.read_name(bucket.into(), &position, move |view, owner, range| {
                let after = after.clone().map(|after| BodyId { bucket: range.id, ..after });
                query::page(view, BucketSpace::new(owner, range.id), after.as_ref(), limit)
            });
            let Some(mut in_range) = read.await? else { return Ok(Vec::new()) };
            let end = in_range.names().and_then(|names| names.to);
            // Beyond its end, the range may have some bodies of a name that is moving.
            in_range.found.retain(|body| end.as_ref().is_none_or(|end| body.id.key < *end));
            match end {
                Some(end) if in_range.found.is_empty() => position = end,
                _ => return Ok(in_range.found),
            }
        }
    }

    /// Returns whether any storage class lies on a remote.
    pub fn has_remote_classes(&self) -> bool {
        self.data.tiers().tiers.iter().any(|tier| self.data.is_remote_class(tier.class))
    }

    /// Returns for each body of one page whether the class of its version lies on a remote.
    pub async fn are_of_remote_class(&self, bucket: BucketSpace, page: &[ListedBody]) -> Result<Vec<bool>> {
        let none = || vec![false; page.len()];
        if !self.has_remote_classes() {
            return Ok(none());
        }
        let Some(first) = page.first() else { return Ok(none()) };
        let ids: Vec<BodyId> = page.iter().map(|body| body.id.clone()).collect();
        let read = self.metadata.read_name(bucket.into(), &first.id.key, move |view, owner, range| {
            let mut classes = Vec::new();
            for id in &ids {
                let found = query::body(view, owner, &BodyId { bucket: range.id, ..id.clone() })?;
                classes.push(found.map(|found| found.version.options.storage_class));
            }
            Ok(classes)
        });
        let Some(in_range) = read.await? else { return Ok(none()) };
        Ok(in_range.found.iter().map(|class| class.is_some_and(|class| self.data.is_remote_class(class))).collect())
    }

    /// Returns whether any version of the key still needs the source, because a body waits or is left out.
    pub async fn has_bodies(&self, bucket: BucketSpace, key: &str) -> Result<bool> {
        let wanted = key.to_owned();
        let read = self.metadata.read_name(bucket.into(), key, move |view, owner, range| {
            query::has_bodies(view, BucketSpace::new(owner, range.id), &wanted)
        });
        Ok(read.await?.is_some_and(|in_range| in_range.found))
    }

    /// Returns the locators of those versions, or `None` if there are more than `limit`.
    pub async fn locators(&self, bucket: BucketSpace, key: &str, limit: usize) -> Result<Option<Vec<Bytes>>> {
        let wanted = key.to_owned();
        let read = self.metadata.read_name(bucket.into(), key, move |view, owner, range| {
            query::locators(view, BucketSpace::new(owner, range.id), &wanted, limit)
        });
        Ok(read.await?.map_or(Some(Vec::new()), |in_range| in_range.found))
    }

    /// Returns the totals of all buckets of a user. A deleted bucket counts until its records are cleared. A body that is
    /// left out may be miscounted while it moves between key ranges. The totals are zero only if no body is left, provided
    /// that `check_reconciled` has passed before. Bodies at the source of a bucket do not count.
    pub async fn totals(&self, user: UserId) -> Result<ExternalTotals> {
        let by_key = self.metadata.read_keys(user, query::totals).await?;
        let mut totals = by_key.into_iter().fold(ExternalTotals::default(), ExternalTotals::plus);
        if totals == ExternalTotals::default() {
            // Unlike a walk over owner keys, a walk over names cannot miss a body that moves.
            for (owner, home, _) in self.metadata.read_system(bucket_range::query::maps).await? {
                if owner == user {
                    totals = totals.plus(self.first_totals(BucketSpace::for_user(user, home)).await?);
                }
            }
        }
        Ok(totals)
    }

    /// Walks the key ranges of a bucket by their names, with one read each. Returns the first totals that are not zero.
    async fn first_totals(&self, bucket: BucketSpace) -> Result<ExternalTotals> {
        let mut position = String::new();
        loop {
            let read = self.metadata.read_name(bucket.into(), &position, |view, owner, _| query::totals(view, owner));
            let Some(in_range) = read.await? else { return Ok(ExternalTotals::default()) };
            match in_range.names().and_then(|names| names.to) {
                Some(end) if in_range.found == ExternalTotals::default() => position = end,
                _ => return Ok(in_range.found),
            }
        }
    }

    /// Fails until the key ranges are reconciled after a recovery, and while any group is unreadable.
    pub async fn check_reconciled(&self) -> Result<()> {
        self.metadata.check_reconciled().await
    }
}

/// Returns what a version or a part has at present, with the key of the range that holds it. That may no longer be the
/// range in `id`.
pub(crate) async fn find_body(
    metadata: &MetadataAccess,
    bucket: BucketSpace,
    id: &BodyId,
) -> Result<Option<(OwnerKey, FoundBody)>> {
    let wanted = id.clone();
    let read = metadata.read_name(bucket.into(), &id.key, move |view, owner, range| {
        let found = query::body(view, owner, &BodyId { bucket: range.id, ..wanted.clone() })?;
        Ok(found.map(|found| (owner, found)))
    });
    Ok(read.await?.and_then(|in_range| in_range.found))
}

#[cfg(test)]
pub(crate) mod external_test;
