//! The steps by which requests for objects reach the source of their bucket (docs/internals/source.md). Only requests to a
//! bucket with a source get here. The futures are boxed, so that they do not grow those of other requests.

use std::ops::Range;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use md5::{Digest, Md5};
use onggi_cluster::ContentStream;
use onggi_cluster::data::ExternalFault;
use onggi_cluster::metadata::lifecycle::LifecycleRecord;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};

use super::{Deletion, ObjectService};
use crate::error::{Error, Result};
use crate::external::DAMAGED_AT_SOURCE;
use crate::metadata_access::InBucket;
use crate::sources::{Flight, SourcedBucket};
use crate::{FoundObject, ObjectBytes, ObjectTarget, Principal};

/// Whether a request may still have to ask the source about its key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AskSource {
    IfNeeded,
    Done,
}

impl ObjectService {
    pub(super) fn find_through_source<'a>(
        &'a self,
        bucket: SourcedBucket,
        principal: &'a Principal,
        target: &'a ObjectTarget,
        selector: VersionSelector,
    ) -> BoxFuture<'a, Result<FoundObject>> {
        Box::pin(async move {
            self.sources.resolve(&bucket, target.key.as_str(), selector).await?;
            self.find_once(principal, target, selector, AskSource::Done).await
        })
    }

    pub(super) fn admit_through_source<'a>(
        &'a self,
        bucket: SourcedBucket,
        principal: &'a Principal,
        target: &'a ObjectTarget,
        condition: &'a WriteCondition,
        bytes: Option<u64>,
    ) -> BoxFuture<'a, Result<InBucket<Option<LifecycleRecord>>>> {
        Box::pin(async move {
            self.sources.resolve(&bucket, target.key.as_str(), VersionSelector::Latest).await?;
            self.admit_once(principal, target, condition, bytes, AskSource::Done).await
        })
    }

    /// Adopts the source's object of a key, so that `apply` can decide on it.
    pub(super) fn resolve_latest<'a>(&'a self, bucket: &'a SourcedBucket, key: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.sources.resolve(bucket, key, VersionSelector::Latest))
    }

    /// Adopts the objects whose deletion depends on their ETag or on their lock. Other deletions only leave a mark.
    pub(super) fn resolve_deletions(
        &self,
        bucket: SourcedBucket,
        has_locks: bool,
        deletions: &[Deletion],
    ) -> BoxFuture<'_, Result<()>> {
        let depends = |deletion: &&Deletion| {
            deletion.condition != WriteCondition::None || (has_locks && deletion.version == VersionSelector::Null)
        };
        let keys: Vec<String> =
            deletions.iter().filter(depends).map(|deletion| deletion.key.as_str().to_owned()).collect();
        Box::pin(async move { self.sources.resolve_all(&bucket, keys).await })
    }

    /// Reads a version while it is being fetched. Returns `Vanished` if its object has changed at the source.
    pub(super) fn read_with_flight<'a>(
        &'a self,
        flight: Flight,
        found: &'a FoundObject,
        range: Range<u64>,
    ) -> BoxFuture<'a, Result<ObjectBytes>> {
        Box::pin(async move {
            let own_key = self.encryption.key_for_stored(found.sealed_key.as_ref(), None).await?;
            let read = self.content.sharing(flight).read_with(own_key, &found.stored(), range.clone()).await;
            match (read, SourcedBucket::new(found.owner, &found.bucket)) {
                (Err(error), Some(bucket)) if error.is_changed_at_source() => {
                    self.sources.refresh(&bucket, found.key.as_str(), found.version).await?;
                    Err(Error::Vanished)
                }
                (Ok(bytes), _) if is_verifiable(found, &range) => verified(bytes, found.object.etag.md5, range.end),
                (read, _) => read,
            }
        })
    }
}

fn is_verifiable(found: &FoundObject, range: &Range<u64>) -> bool {
    *range == (0..found.object.bytes) && found.object.content.external().is_some_and(|body| body.is_etag_md5)
}

/// Withholds the last piece of a whole object unless its MD5 is right. The fetch verifies only its own copy, but a reader
/// may get its bytes from several responses.
fn verified(bytes: ObjectBytes, expected: [u8; 16], size: u64) -> Result<ObjectBytes> {
    let mut md5 = Md5::new();
    let mut left = size;
    let mut check = move |piece: Bytes| -> onggi_cluster::Result<Bytes> {
        md5.update(&piece);
        left = left.saturating_sub(piece.len() as u64);
        if left == 0 && !piece.is_empty() && md5.finalize_reset()[..] != expected {
            return Err(ExternalFault::Unavailable(DAMAGED_AT_SOURCE.to_owned()).into());
        }
        Ok(piece)
    };
    let first = check(bytes.first)?;
    let rest = bytes.rest.map(|rest| -> ContentStream { Box::pin(rest.map(move |piece| check(piece?))) });
    Ok(ObjectBytes { first, rest })
}
