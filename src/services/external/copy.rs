//! Copies an external body into the store, and puts the copy in its place.
//! Invariant: a copy replaces its body only after it was read back. Only a fault of the body itself leaves it out.

use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use md5::{Digest, Md5};
use onggi_admission::ticket;
use onggi_cluster::data::{BlobCopy, BlobWriter, ExternalFault, ReadPurpose};
use onggi_cluster::id::OwnerKey;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::limits::FOREIGN_PROBLEM_BYTES;
use onggi_cluster::metadata::object::checksum::ChecksumHasher;
use onggi_cluster::metadata::object::command::{NewContent, VersionSelector};
use onggi_cluster::metadata::object::external::query::{self, FoundBody};
use onggi_cluster::metadata::object::external::{BodyId, BodyResult, ExternalBody, SettleBody};
use onggi_cluster::metadata::object::opaque::ETagMode;
use onggi_cluster::metadata::object::{self, Compression, Content, StorageClass, VersionKind};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::upload;
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::{ContentStream, DataKey, ErrorKind as ClusterErrorKind};

use crate::CredentialCheck;
use crate::error::{BoxError, Error, ErrorKind, Result};
use crate::external::{ExternalService, Verifier, WholeObject, find_body};
use crate::objects::body::{self, Body, BodyClaims, BodyPiece, ReceivedBody};

/// A body up to this size is verified before it is stored, because it may become a part of its command, where it cannot be
/// read back.
const SMALL_BYTES_MAX: u64 = if cfg!(test) { 1 << 17 } else { 1 << 20 };
/// How often a body is copied or left out whose name moves to another key range each time.
const ATTEMPTS_MAX: usize = 3;
const NO_OBSERVER: &str = "this machine is not ready to record a copy whose ETag differs";

/// Sees the pieces of a body on their way to its copy, in each attempt. The range is the place of the body in its version.
pub(crate) type Tap<'a> = Box<dyn FnMut(Range<u64>, ContentStream) -> ContentStream + Send + 'a>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyResult {
    Copied,
    /// The version was deleted or replaced, or somebody else has copied the body.
    Gone,
    /// The body is marked as left out, for this reason.
    LeftOut(String),
    /// The source does not answer. Try again later.
    SourceUnavailable(String),
    StoreFull,
}

impl ExternalService {
    /// Copies one body in, even if it was left out. After an error the body is as it was, or copied.
    pub async fn copy(&self, bucket: BucketSpace, id: &BodyId) -> Result<CopyResult> {
        match Box::pin(self.copy_body(bucket, id, ReadPurpose::Copy, None, &mut None)).await {
            Err(error) if error.kind() == ErrorKind::Full => Ok(CopyResult::StoreFull),
            result => result,
        }
    }

    /// Copies all external bodies of a version in, so that another version can share its bytes.
    pub(crate) async fn copy_version(&self, bucket: BucketSpace, key: &str, selector: VersionSelector) -> Result<()> {
        let wanted = key.to_owned();
        let read = self.metadata.read_name(bucket.into(), key, move |view, owner, range| {
            let Some((record, _)) = object::query::version(view, owner, range.id, &wanted, selector)? else {
                return Ok(Vec::new());
            };
            query::of_version(view, BucketSpace::new(owner, range.id), &wanted, record.version, usize::MAX)
        });
        let bodies = read.await?.map(|in_range| in_range.found).unwrap_or_default();
        if let Some(reason) = bodies.iter().find_map(|listed| listed.left_out.clone()) {
            return Err(Error::LeftOut(reason));
        }
        let mut verifier = None;
        for listed in bodies {
            match self.copy_body(bucket, &listed.id, ReadPurpose::Serve, None, &mut verifier).await? {
                CopyResult::LeftOut(reason) => return Err(Error::LeftOut(reason)),
                CopyResult::SourceUnavailable(reason) => {
                    return Err(Error::Cluster(ExternalFault::Unavailable(reason).into()));
                }
                CopyResult::Copied | CopyResult::Gone | CopyResult::StoreFull => {}
            }
        }
        Ok(())
    }

    /// Marks a body as left out.
    pub(crate) async fn leave_out(&self, bucket: BucketSpace, id: &BodyId, reason: &str) -> Result<()> {
        for _ in 0..ATTEMPTS_MAX {
            let found = find_body(&self.metadata, bucket.sibling(id.bucket), id).await?;
            let Some((owner, FoundBody { version, content: Content::External { body }, .. })) = found else {
                return Ok(());
            };
            let result = BodyResult::LeftOut { reason: reason.to_owned() };
            let settle = SettleBody { body: *body, sealed_key: version.options.sealed_key, result };
            if self.settle(owner, settle).await? != CopyResult::Gone {
                return Ok(());
            }
        }
        Err(Error::Vanished)
    }

    /// `carried` is passed from one piece of an object at the source of its bucket to the next. Every fault of such a
    /// source is an error.
    pub(crate) async fn copy_body(
        &self,
        bucket: BucketSpace,
        id: &BodyId,
        purpose: ReadPurpose,
        mut tap: Option<Tap<'_>>,
        carried: &mut Option<Verifier>,
    ) -> Result<CopyResult> {
        for _ in 0..ATTEMPTS_MAX {
            let found = find_body(&self.metadata, bucket.sibling(id.bucket), id).await?;
            let Some((owner, found)) = found.filter(|(_, found)| found.content.external().is_some()) else {
                return Ok(CopyResult::Gone);
            };
            match Box::pin(self.copy_found(bucket, owner, found, purpose, tap.as_mut(), carried)).await? {
                // The range no longer has the body. The next lookup tells whether another range has it.
                CopyResult::Gone => {}
                result => return Ok(result),
            }
        }
        Err(Error::Vanished)
    }

    /// Makes one attempt, in the range with the key `owner`.
    async fn copy_found(
        &self,
        bucket: BucketSpace,
        owner: OwnerKey,
        found: FoundBody,
        purpose: ReadPurpose,
        tap: Option<&mut Tap<'_>>,
        carried: &mut Option<Verifier>,
    ) -> Result<CopyResult> {
        let FoundBody { version, etag, content: Content::External { body }, bytes, .. } = found else {
            return Ok(CopyResult::Gone);
        };
        // Such a body only stands for a version of which too little is known. Its copy would be an empty object.
        if let Some(reason) = &body.left_out
            && (bytes == 0 || body.locator.is_empty())
        {
            return Ok(CopyResult::LeftOut(reason.clone()));
        }
        let body: ExternalBody = *body;
        let sealed_key = version.options.sealed_key;
        let own_key = match &sealed_key {
            Some(sealed) => Some(self.keys.open(sealed).await?),
            None => None,
        };
        let settle = |result| SettleBody { body: body.clone(), sealed_key: sealed_key.clone(), result };
        let mut verifier = carried.take().filter(|verifier| verifier.position() == body.offset);
        // `apply` compares an ETag that is the MD5 of this one body.
        if verifier.is_none() && body.remote.is_some() && !body.is_etag_md5 {
            verifier = Box::pin(self.verifier_at(bucket, &body, bytes, own_key.as_ref())).await?;
        }
        let mut pieces = self.source().read(&body, 0..body.sealed_bytes.unwrap_or(bytes), purpose);
        if let Some(tap) = tap {
            pieces = tap(body.offset..body.offset + bytes, pieces);
        }
        let is_small = bytes <= SMALL_BYTES_MAX;
        if is_small && let Some(verifier) = &mut verifier {
            let received: Vec<Bytes> = pieces.try_collect().await.map_err(Error::from_read)?;
            for piece in &received {
                verifier.update(piece.clone()).await?;
            }
            pieces = Box::pin(stream::iter(received.into_iter().map(Ok)));
        }
        let stored = match body.sealed_bytes {
            Some(_) => self.store_sealed(owner, pieces, bytes).await,
            None => self.store(owner, pieces, body.is_encrypted, own_key.clone()).await,
        };
        let reason = match stored {
            Ok(ReceivedBody { content, md5, .. }) => {
                if !is_small
                    && let Some(verifier) = &mut verifier
                    && let Err(error) = verifier.read(self.read_stored(own_key.as_ref(), &content.content, bytes)).await
                {
                    self.data.discard_staged(&content.content);
                    return Err(Error::Cluster(error));
                }
                let on_tier = match purpose {
                    ReadPurpose::Copy => self.move_to_remote(owner, &content, version.options.storage_class).await,
                    ReadPurpose::Serve => None,
                };
                let content = on_tier.as_ref().map_or(content, |copy| copy.content.clone());
                // With a key of the client or a named key, an ETag is never an MD5. That of a bucket's source is
                // compared above, or by `apply`.
                let is_compared = body.sealed_bytes.is_none() && sealed_key.is_none() && body.remote.is_none();
                let has_parts = body.id.part > 0;
                let _held = if is_compared && has_parts { Some(self.replacing_part.lock().await) } else { None };
                let computed = match (is_compared, has_parts) {
                    (false, _) => None,
                    (true, false) => etag.parts.is_none().then_some(md5),
                    (true, true) => {
                        let id = body.id.clone();
                        self.metadata.read_owner(owner, move |view| md5_of_parts(view, owner, &id, md5)).await?
                    }
                };
                if computed.is_some_and(|computed| computed != etag.md5) {
                    let noted = match self.observer.get() {
                        Some(observer) => observer.note(&body.locator).await,
                        None => Err(NO_OBSERVER.to_owned()),
                    };
                    if let Err(reason) = noted {
                        return Ok(CopyResult::SourceUnavailable(reason));
                    }
                }
                match self.settle(owner, settle(BodyResult::Copied { content, md5 })).await {
                    // The bytes may have been damaged on their way.
                    Err(Error::Refused(Refusal::ChecksumMismatch)) if body.remote.is_some() => {
                        return Err(Error::Cluster(ExternalFault::Damaged.into()));
                    }
                    Err(Error::Refused(Refusal::ChecksumMismatch)) => "its data does not match its ETag".to_owned(),
                    Ok(CopyResult::Copied) => {
                        *carried = verifier;
                        return Ok(CopyResult::Copied);
                    }
                    result => return result,
                }
            }
            Err(Error::LeftOut(reason)) => shortened(reason),
            Err(error) if body.remote.is_some() => return Err(error),
            Err(Error::Cluster(error)) if ExternalFault::from_error(&error).is_some() => {
                return Ok(CopyResult::SourceUnavailable(error.to_string()));
            }
            Err(error) => return Err(error),
        };
        if body.left_out.as_ref() == Some(&reason) {
            return Ok(CopyResult::LeftOut(reason));
        }
        self.settle(owner, settle(BodyResult::LeftOut { reason })).await
    }

    /// Returns a verifier that has seen the stored pieces before `body`. A piece in the middle gets none, so that the
    /// earlier pieces are read only once however often the copy is interrupted.
    async fn verifier_at(
        &self,
        bucket: BucketSpace,
        body: &ExternalBody,
        bytes: u64,
        own_key: Option<&DataKey>,
    ) -> Result<Option<Verifier>> {
        let id = body.id.clone();
        let read = self.metadata.read_name(bucket.into(), &body.id.key, move |view, owner, range| {
            let found = object::query::version(view, owner, range.id, &id.key, VersionSelector::Id(id.version))?;
            let Some(VersionKind::Object(stored)) = found.map(|(record, _)| record.kind) else { return Ok(None) };
            let earlier = match stored.content {
                Content::Parts { bucket, upload: upload_id } if id.part > 1 => {
                    upload::query::parts(view, owner, bucket, upload_id, 0, usize::from(id.part - 1))?
                }
                _ => Vec::new(),
            };
            let ignores_etag = range.source.is_some_and(|source| source.ignores_etags);
            Ok(Some((WholeObject { etag: stored.etag, bytes: stored.bytes, ignores_etag }, earlier)))
        });
        let (object, earlier) = read.await?.and_then(|in_range| in_range.found).ok_or(Error::Vanished)?;
        if body.offset > 0 && body.offset + bytes < object.bytes {
            return Ok(None);
        }
        let stored_bytes: u64 =
            earlier.iter().filter(|part| part.content.external().is_none()).map(|part| part.bytes).sum();
        if stored_bytes != body.offset {
            return Err(Error::Vanished);
        }
        let Some(mut verifier) = self.verifier(body, object).await? else { return Ok(None) };
        for part in earlier {
            verifier.read(self.read_stored(own_key, &part.content, part.bytes)).await?;
        }
        Ok(Some(verifier))
    }

    fn read_stored(&self, own_key: Option<&DataKey>, content: &Content, bytes: u64) -> ContentStream {
        match own_key {
            Some(key) => self.data.read_with(Some(key), content, bytes, 0..bytes),
            None => self.data.read(content, bytes, 0..bytes),
        }
    }

    /// Moves a blob that is not committed yet to the remote of its class, so that the bodies of that class need no
    /// space on the disks. If that fails, the blob stays, and moves later like any other.
    async fn move_to_remote(&self, owner: OwnerKey, stored: &NewContent, class: StorageClass) -> Option<BlobCopy> {
        if !self.data.is_remote_class(class) || !matches!(stored.content, Content::Blob { .. }) {
            return None;
        }
        let copy = self.data.copy_to_class(owner, &stored.content, stored.bytes, class).await.ok()?;
        self.data.discard_staged(&stored.content);
        Some(copy)
    }

    async fn settle(&self, owner: OwnerKey, settle: SettleBody) -> Result<CopyResult> {
        let result = match &settle.result {
            BodyResult::Copied { .. } => CopyResult::Copied,
            BodyResult::LeftOut { reason } => CopyResult::LeftOut(reason.clone()),
        };
        match self.metadata.commit(&CredentialCheck::none(), owner, OwnerChange::SettleBody(settle)).await {
            Ok(_) => Ok(result),
            Err(Error::Refused(Refusal::NoSuchVersion | Refusal::NoSuchBucket)) => Ok(CopyResult::Gone),
            Err(error) => Err(error),
        }
    }

    /// Stores a body as an upload would, and reads it back unless it is a part of its command.
    async fn store(
        &self,
        owner: OwnerKey,
        pieces: ContentStream,
        is_encrypted: bool,
        own_key: Option<DataKey>,
    ) -> Result<ReceivedBody> {
        let writer = self.metadata.blob_writer(&self.data, owner, is_encrypted, own_key.clone()).await?;
        self.write_verified(writer, pieces, own_key).await
    }

    /// Stores the ciphertext of a sealed body unchanged, and reads it back.
    async fn store_sealed(&self, owner: OwnerKey, pieces: ContentStream, plain_bytes: u64) -> Result<ReceivedBody> {
        let writer = self.data.sealed_writer(owner);
        ticket::buffer_upload(writer.buffer_bytes_max()).await?;
        let mut received = self.write_verified(writer, pieces, None).await?;
        let stored_bytes = std::mem::replace(&mut received.content.bytes, plain_bytes);
        received.content = received.content.with_compression(Some(Compression::sealed(stored_bytes)));
        Ok(received)
    }

    async fn write_verified(
        &self,
        writer: BlobWriter,
        pieces: ContentStream,
        own_key: Option<DataKey>,
    ) -> Result<ReceivedBody> {
        let pieces = pieces.map_ok(BodyPiece::Data).map_err(BoxError::from).boxed();
        let body = Body { pieces, bytes: None, claims: BodyClaims::default() };
        let received =
            Box::pin(body::receive(body, writer, None, ETagMode::Md5)).await.map_err(Error::into_source_error)?;
        let content = &received.content.content;
        let bytes = received.content.bytes;
        if !matches!(content, Content::Blob { .. }) {
            return Ok(received);
        }
        let mut stored = self.read_stored(own_key.as_ref(), content, bytes);
        let checksum = received.checksum.as_ref().ok_or(Error::Hashing)?;
        let mut hasher = ChecksumHasher::new(checksum.algorithm);
        while let Some(piece) = stored.try_next().await? {
            hasher.update(&piece);
        }
        if hasher.finish().value != checksum.value {
            let context = "the stored copy of an external body differs from what was written";
            return Err(Error::Cluster(onggi_cluster::Error::new(ClusterErrorKind::Corrupt, context)));
        }
        Ok(received)
    }
}

/// Returns the MD5 of the MD5s of a version's parts, if `id` is its only external part. `md5` is that of this part.
fn md5_of_parts(
    view: &dyn MetadataView,
    owner: OwnerKey,
    id: &BodyId,
    md5: [u8; 16],
) -> onggi_cluster::Result<Option<[u8; 16]>> {
    let external = query::of_version(view, BucketSpace::new(owner, id.bucket), &id.key, id.version, 2)?;
    if !matches!(external.as_slice(), [only] if only.id == *id) {
        return Ok(None);
    }
    let Some(found) = query::body(view, owner, id)? else { return Ok(None) };
    let VersionKind::Object(stored) = &found.version.kind else { return Ok(None) };
    let Content::Parts { bucket, upload: upload_id } = &stored.content else { return Ok(None) };
    let mut hasher = Md5::new();
    for part in upload::query::parts(view, owner, *bucket, *upload_id, 0, usize::from(u16::MAX))? {
        hasher.update(if part.number == id.part { md5 } else { part.md5 });
    }
    Ok(Some(hasher.finalize().into()))
}

/// Cuts a reason to the length that a record holds.
pub(super) fn shortened(reason: String) -> String {
    if reason.len() <= FOREIGN_PROBLEM_BYTES {
        reason
    } else {
        reason.chars().take(FOREIGN_PROBLEM_BYTES / 4).collect()
    }
}
