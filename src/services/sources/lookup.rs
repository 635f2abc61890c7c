//! Asks a source about one key, and adopts its object as a version with external bodies.
//! Invariant: a key counts as missing only if the source itself has said so.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use md5::{Digest, Md5};
use onggi_cluster::ErrorKind as ClusterErrorKind;
use onggi_cluster::data::ExternalFault;
use onggi_cluster::id::{OwnerKey, VersionId};
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::external::ExternalPart;
use onggi_cluster::metadata::object::import::{Origin, OriginId};
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::{ETag, Pairs, opaque};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::source::query::needs_source;
use onggi_cluster::metadata::source::{AdoptVersion, ForgetVersion, SourceId};
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::remote::{ListOptions, ReadOptions, RemoteErrorKind, RemoteHead, RemoteResult};
use onggi_formats::http::etag;

use super::{SourceService, SourcedBucket, with_retries};
use crate::error::{Error, ErrorKind, Result};
use crate::external::{BucketSpace, ImportEncryption, NewObject, NewVersion};
use crate::objects::encryption::Encryption;
use crate::{CredentialCheck, fresh};

/// A larger object is copied in pieces of this size, so that an interruption costs no more than one piece.
pub(super) const PIECE_BYTES: u64 = if cfg!(test) { 1 << 18 } else { 1 << 30 };
const PIECES_MAX: u64 = 10_000;
/// The most keys of one request that are looked up at once.
const LOOKUPS_MAX: usize = 16;

/// A lookup that several requests may wait for. It returns whether the source has the object.
pub(super) type Lookup = BoxFuture<'static, Result<bool, LookupFault>>;

/// Whether the listing of a source has a key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listed {
    Yes,
    No,
    MayBeHidden,
}

/// An error in the form that can be cloned for each request.
#[derive(Clone)]
pub(super) enum LookupFault {
    Refused(Refusal),
    Unusable(String),
    OfSource(ExternalFault),
    Other(ClusterErrorKind, String),
}

impl From<Error> for LookupFault {
    fn from(error: Error) -> Self {
        if let Some(fault) = error.external_fault() {
            return Self::OfSource(fault.clone());
        }
        match (error.kind(), error) {
            (_, Error::LeftOut(reason)) => Self::Unusable(reason),
            (_, Error::Refused(Refusal::NoSuchBucket)) => Self::Refused(Refusal::NoSuchBucket),
            (ErrorKind::Invalid | ErrorKind::Conflict, error) => Self::Unusable(error.to_string()),
            (ErrorKind::Full, error) => Self::Other(ClusterErrorKind::Full, error.to_string()),
            // An adoption with an unknown outcome has changed nothing that the client could see.
            (_, error) => Self::Other(ClusterErrorKind::Unavailable, error.to_string()),
        }
    }
}

impl From<LookupFault> for Error {
    fn from(fault: LookupFault) -> Self {
        match fault {
            LookupFault::Refused(refusal) => Self::Refused(refusal),
            LookupFault::Unusable(reason) => Self::LeftOut(reason),
            LookupFault::OfSource(fault) => Self::Cluster(fault.into()),
            LookupFault::Other(kind, text) => Self::Cluster(onggi_cluster::Error::new(kind, text)),
        }
    }
}

/// Returns the ETag that clients see. An ETag in a form that no record can hold becomes an opaque one.
pub(super) fn etag_of(text: &str) -> ETag {
    etag::parse(text).unwrap_or_else(|| ETag::from_digest(opaque::digest(Md5::digest(text).into())))
}

/// Returns the origin of an object of the source. It sorts before every version that was written to the bucket. A HEAD
/// has whole seconds, so the date has them everywhere.
pub(super) fn origin_of(bucket: &SourcedBucket, modified_ms: u64) -> Origin {
    let modified_ms = modified_ms / 1000 * 1000;
    let clock = modified_ms.min(bucket.record.created_ms.saturating_sub(1)) << 16;
    Origin { version: VersionId::new(clock, fresh::random()), modified_ms, id: OriginId::Null }
}

impl SourceService {
    /// Adopts the source's object if the selected version of the key depends on it. The bucket's own records then decide.
    pub(crate) async fn resolve(&self, bucket: &SourcedBucket, key: &str, selector: VersionSelector) -> Result<()> {
        let wanted = key.to_owned();
        let read = self.metadata.read_name(bucket.home.into(), key, move |view, owner, range| {
            needs_source(view, owner, range, &wanted, selector)
        });
        if read.await?.is_some_and(|in_range| in_range.found) {
            self.look_up(bucket, key).await?;
        }
        Ok(())
    }

    /// Like `resolve`, for the null versions of several keys.
    pub(crate) async fn resolve_all(&self, bucket: &SourcedBucket, keys: Vec<String>) -> Result<()> {
        self.look_up_all(bucket, keys).await.map(drop)
    }

    /// Adopts the objects that still count. Returns for each key that was looked up whether the source has it.
    pub(super) async fn look_up_all(&self, bucket: &SourcedBucket, mut keys: Vec<String>) -> Result<Vec<bool>> {
        let mut found = Vec::new();
        keys.sort_unstable();
        let open: Vec<String> = self.select_names(bucket.home, keys, lacks_null_version).await?.into_iter().collect();
        for keys in open.chunks(LOOKUPS_MAX) {
            let lookups: Vec<_> = keys.iter().map(|key| self.look_up(bucket, key).boxed()).collect();
            found.extend(futures::future::try_join_all(lookups).await?);
        }
        Ok(found)
    }

    /// Adopts the source's object of a key, or joins a request that does so. Returns whether the source has one.
    pub(super) async fn look_up(&self, bucket: &SourcedBucket, key: &str) -> Result<bool> {
        let id = (bucket.source.id, key.to_owned());
        let lookup = {
            let mut lookups = self.calls.lookups.lock();
            let running = lookups.get(&id).and_then(|lookup| lookup.upgrade());
            // A finished lookup can still be upgraded, until its last request has woken up.
            running.filter(|lookup| lookup.peek().is_none()).unwrap_or_else(|| {
                let service = self.clone();
                let bucket = bucket.clone();
                let key = key.to_owned();
                let lookup = async move { service.adopt(&bucket, &key, None).await.map_err(LookupFault::from) };
                let lookup = lookup.boxed().shared();
                if lookups.len() == lookups.capacity() {
                    lookups.retain(|_, lookup| lookup.upgrade().is_some());
                }
                lookups.extend(lookup.downgrade().map(|weak| (id, weak)));
                lookup
            })
        };
        Ok(lookup.await?)
    }

    /// Replaces or removes a version whose object has changed at the source before its bytes were fetched.
    pub(crate) async fn refresh(&self, bucket: &SourcedBucket, key: &str, version: VersionId) -> Result<()> {
        if self.adopt(bucket, key, Some(version)).await? {
            return Ok(());
        }
        self.forget(bucket.home, Some(bucket.source.id), key, version).await
    }

    /// Removes a version whose bytes cannot be fetched any more. A locked version stays, and is left out.
    pub(super) async fn forget(
        &self,
        home: BucketSpace,
        source: Option<SourceId>,
        key: &str,
        version: VersionId,
    ) -> Result<()> {
        let forget = ForgetVersion { bucket: home.bucket, source, key: key.to_owned(), version };
        match self.metadata.commit(&CredentialCheck::none(), home.owner, OwnerChange::ForgetVersion(forget)).await {
            Ok(_) | Err(Error::Refused(Refusal::PreconditionFailed)) => Ok(()),
            Err(Error::Refused(Refusal::VersionLocked)) => {
                for body in self.bodies_at_source(home, key, version).await? {
                    self.external
                        .leave_out(home, &body.id, "it was gone from the source before it was fetched")
                        .await?;
                }
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Returns whether the source has the object. `apply` decides whether it still counts.
    async fn adopt(&self, bucket: &SourcedBucket, key: &str, replaces: Option<VersionId>) -> Result<bool> {
        let Some(head) = self.head(bucket, key).await? else { return Ok(false) };
        let Some(tags) = self.or_unavailable(bucket, self.tags(bucket, key, &head).await).await? else {
            return Ok(false);
        };
        if head.etag.is_empty() && head.bytes > 0 {
            return Err(Error::LeftOut("the source gives it no ETag".to_owned()));
        }
        let origin = origin_of(bucket, head.modified_ms);
        let version = NewVersion { key: key.to_owned(), origin, object: Some(self.new_object(bucket, head, tags)) };
        let version = self.external.prepare(bucket.home, version).await?;
        let sealed_key = version.object.as_ref().and_then(|object| object.sealed_key.clone());
        let adopt = AdoptVersion { bucket: bucket.home.bucket, source: bucket.source.id, replaces, version };
        let check = CredentialCheck::none();
        let commit = self.metadata.commit(&check, bucket.home.owner, OwnerChange::AdoptVersion(adopt));
        match self.external.keys.commit_under(sealed_key.as_ref(), commit).await {
            Ok(_) | Err(Error::Refused(Refusal::PreconditionFailed)) => Ok(true),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn head(&self, bucket: &SourcedBucket, key: &str) -> Result<Option<RemoteHead>> {
        let store = self.or_unavailable(bucket, self.remotes.open(bucket.source.remote).await).await?;
        let options = ReadOptions::default();
        // Stores that keep files answer for another key if this one has such a segment, and for their directories.
        let is_odd = key.contains('\\') || key.split('/').any(|segment| matches!(segment, "" | "." | ".."));
        if is_odd && self.find_in_listing(bucket, key).await? != Listed::Yes {
            return Ok(None);
        }
        match with_retries(|| store.head(key, &options)).await {
            Ok(head) if head.bytes == 0 => Ok((self.find_in_listing(bucket, key).await? != Listed::No).then_some(head)),
            Err(error) if error.kind == RemoteErrorKind::NotFound => Ok(None),
            // The source cannot have such a key, or the object needs a key of its client.
            Err(error) if error.kind == RemoteErrorKind::Rejected => {
                if self.find_in_listing(bucket, key).await? == Listed::Yes {
                    Err(Error::LeftOut("the source refuses to return it; it may need a key of the client".to_owned()))
                } else {
                    Ok(None)
                }
            }
            head => self.or_unavailable(bucket, head).await.map(Some),
        }
    }

    async fn find_in_listing(&self, bucket: &SourcedBucket, key: &str) -> Result<Listed> {
        let mut options = ListOptions { prefix: key.to_owned(), limit: Some(2), ..ListOptions::default() };
        let page = match self.list_source(bucket.source.remote, &options).await {
            // The refusal is about this name only if the source accepts another request.
            Err(error) if error.kind == RemoteErrorKind::Rejected => {
                options.prefix.clear();
                return self.list_page(bucket, &options).await.map(|_| Listed::No);
            }
            page => self.or_unavailable(bucket, page).await?,
        };
        // SeaweedFS lists a folder that a client has created, but not one that was an object before.
        let below = page.objects.first().and_then(|first| first.key.strip_prefix(key)?.strip_prefix('/'));
        let may_be_folder = page.is_by_folder && below.is_some_and(|below| !below.is_empty());
        Ok(if page.objects.iter().any(|object| object.real_key() == key) {
            Listed::Yes
        } else if page.hides_nested_keys || may_be_folder {
            Listed::MayBeHidden
        } else {
            Listed::No
        })
    }

    /// Returns `None` if the object was deleted meanwhile.
    async fn tags(&self, bucket: &SourcedBucket, key: &str, head: &RemoteHead) -> RemoteResult<Option<Pairs>> {
        if head.tag_count == Some(0) {
            return Ok(Some(Pairs::new()));
        }
        let store = self.remotes.open(bucket.source.remote).await?;
        match with_retries(|| store.tags(key, None)).await {
            Ok(tags) => Ok(Some(tags)),
            Err(error) if error.kind == RemoteErrorKind::Unsupported => Ok(Some(Pairs::new())),
            Err(error) if error.kind == RemoteErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn new_object(&self, bucket: &SourcedBucket, head: RemoteHead, tags: Pairs) -> NewObject {
        let etag = etag_of(&head.etag);
        let parts = pieces_of(head.bytes);
        let encryption = match Encryption::None.or_bucket_default(&bucket.record) {
            Encryption::Named(choice) => ImportEncryption::Named(choice),
            Encryption::None if !(head.is_encrypted && self.data.has_key()) => ImportEncryption::None,
            _ => ImportEncryption::Cluster,
        };
        NewObject {
            bytes: head.bytes,
            etag,
            is_etag_md5: etag.parts.is_none() && parts.is_empty() && !head.has_own_key && !bucket.source.ignores_etags,
            checksum: None,
            headers: head.headers,
            tags,
            lock: if bucket.record.object_lock.is_some() { head.lock } else { ObjectLock::NONE },
            storage_class: bucket.record.default_class,
            encryption,
            locator: Bytes::from(head.etag),
            parts,
            left_out: None,
        }
    }
}

pub(super) fn lacks_null_version(
    view: &dyn MetadataView,
    owner: OwnerKey,
    range: &BucketRecord,
    key: &str,
) -> onggi_cluster::Result<bool> {
    needs_source(view, owner, range, key, VersionSelector::Null)
}

/// Returns the pieces of an object, or none if it is copied as a whole.
fn pieces_of(bytes: u64) -> Vec<ExternalPart> {
    if bytes <= PIECE_BYTES {
        return Vec::new();
    }
    let piece_bytes = PIECE_BYTES.max(bytes.div_ceil(PIECES_MAX));
    let starts = (0..bytes.div_ceil(piece_bytes)).map(|index| index * piece_bytes);
    let piece =
        |(start, number): (u64, u16)| ExternalPart { number, bytes: piece_bytes.min(bytes - start), checksum: None };
    starts.zip(1..).map(piece).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_cover_the_object_and_stay_within_the_limit_of_parts() {
        assert_eq!(pieces_of(PIECE_BYTES), []);
        for bytes in [PIECE_BYTES + 1, 3 * PIECE_BYTES, 40 << 40] {
            let pieces = pieces_of(bytes);
            assert_eq!(pieces.iter().map(|piece| piece.bytes).sum::<u64>(), bytes);
            assert!(pieces.len() as u64 <= PIECES_MAX && pieces.iter().all(|piece| piece.bytes > 0));
        }
    }

    #[test]
    fn a_foreign_etag_is_not_taken_for_an_md5() {
        assert!(etag_of("0x8DB2F4E1A").is_opaque());
        assert_eq!(etag_of("9bb58f26192e4ba00f01e2e7b136bbd8-3").parts, Some(3));
    }
}
