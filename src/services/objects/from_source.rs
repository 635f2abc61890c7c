//! The steps by which requests for objects reach the source of their bucket (docs/internals/source.md). Only requests to a
//! bucket with a source get here. The futures are boxed, so that they do not grow those of other requests.

use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{TryStreamExt, stream};
use onggi_cluster::ContentStream;
use onggi_cluster::metadata::lifecycle::LifecycleRecord;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};

use super::{Deletion, ObjectService};
use crate::error::{Error, Result};
use crate::external::{Verifier, WholeObject};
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
            // An object of the source has no ACL, so nothing that the source could say admits such a request.
            if principal.required_grant.is_some_and(|needed| !needed.is_granted_by(None)) {
                return Err(Error::AccessDenied);
            }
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
            match (self.read_verified(flight, found, range).await, SourcedBucket::new(found.owner, &found.bucket)) {
                (Err(error), Some(bucket)) if error.is_changed_at_source() => {
                    self.sources.refresh(&bucket, found.key.as_str(), found.version).await?;
                    Err(Error::Vanished)
                }
                (read, _) => read,
            }
        })
    }

    /// Withholds the last piece of a whole object unless it passes. The fetch verifies only its own copy, but a reader may
    /// get its bytes from several responses.
    async fn read_verified(&self, flight: Flight, found: &FoundObject, range: Range<u64>) -> Result<ObjectBytes> {
        let own_key = self.encryption.key_for_stored(found.sealed_key.as_ref(), None).await?;
        let verifier = if range == (0..found.object.bytes) { self.verifier(found).await? } else { None };
        let bytes = self.content.sharing(flight).read_with(own_key, &found.stored(), range).await?;
        let Some(mut verifier) = verifier else { return Ok(bytes) };
        verifier.update(bytes.first.clone()).await?;
        let rest =
            bytes.rest.map(|rest| -> ContentStream { Box::pin(stream::try_unfold((rest, verifier), next_piece)) });
        Ok(ObjectBytes { first: bytes.first, rest })
    }

    /// Returns `None` if all bytes are here, and so were verified. The last piece of an object is the last to arrive.
    async fn verifier(&self, found: &FoundObject) -> Result<Option<Verifier>> {
        let last_number = found.manifest.as_ref().and_then(|manifest| manifest.parts.last()).map(|(number, _)| *number);
        let last_part = match last_number {
            Some(number) => self.parts(found, number.saturating_sub(1), 1).await?.pop(),
            None => None,
        };
        let content = last_part.as_ref().map_or(&found.object.content, |part| &part.content);
        let Some(body) = content.external() else { return Ok(None) };
        let ignores_etag = found.bucket.source.is_some_and(|source| source.ignores_etags);
        let object = WholeObject { etag: found.object.etag, bytes: found.object.bytes, ignores_etag };
        Ok(self.external.verifier(body, object).await?)
    }
}

type VerifiedRead = (ContentStream, Verifier);

async fn next_piece((mut pieces, mut verifier): VerifiedRead) -> onggi_cluster::Result<Option<(Bytes, VerifiedRead)>> {
    let Some(piece) = pieces.try_next().await? else { return Ok(None) };
    verifier.update(piece.clone()).await?;
    Ok(Some((piece, (pieces, verifier))))
}
