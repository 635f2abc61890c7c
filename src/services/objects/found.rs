//! A resolved version of a key (`FoundObject`), and the reader for its bytes.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use onggi_cluster::id::{OwnerKey, VersionId};
use onggi_cluster::metadata::acl::Acl;
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::named_key::SealedKey;
use onggi_cluster::metadata::object::alias::{self, VersionAlias};
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::{Content, CustomerKeyRecord, ObjectRecord, StorageClass};
use onggi_cluster::metadata::replication::ReplicationState;
use onggi_cluster::metadata::transition::RestoreStatus;
use onggi_cluster::metadata::upload::{self, ManifestRecord, PartRecord};
use onggi_cluster::{ContentStream, DataClient, DataKey, ErrorKind as ClusterErrorKind};
use onggi_minio_data::Unsealed;

use crate::access::principal::Principal;
use crate::buckets::lifecycle::Expiry;
use crate::error::{BoxError, Error, Result};
use crate::external;
use crate::metadata_access::MetadataAccess;
use crate::name::ObjectKey;
use crate::objects::body::{Body, BodyClaims, BodyPiece};
use crate::objects::encryption::{CustomerKey, CustomerKeyFault, Encryption};
use crate::objects::sealed;
use crate::sources::Flight;

/// The most attempts to resolve an object that is replaced, or moved to another key range, between being found and
/// being opened or copied (`Error::Vanished`). After that, the caller is asked to try again. Each failed attempt means
/// that another write or a move succeeded.
pub const RESOLVE_ATTEMPTS_MAX: usize = 8;

/// An object that a principal may read.
#[derive(Clone, Debug)]
pub struct FoundObject {
    pub(crate) owner: OwnerKey,
    /// The record of the key range that held the object. `BucketRecord::home_id` identifies the bucket.
    pub bucket: BucketRecord,
    pub key: ObjectKey,
    pub version: VersionId,
    pub is_null: bool,
    pub alias: Option<VersionAlias>,
    pub is_latest: bool,
    pub modified_ms: u64,
    pub replication: ReplicationState,
    pub lock: ObjectLock,
    /// `None` means that the object is private and belongs to the bucket's owner.
    pub acl: Option<Acl>,
    /// Only set if the latest version was requested.
    pub expiry: Option<Expiry>,
    /// Whether the stored bytes are encrypted, with whichever key.
    pub(crate) is_encrypted: bool,
    pub(crate) sealed_key: Option<SealedKey>,
    pub customer_key_check: CustomerKeyRecord,
    /// The client's key, once `unlock` has verified it.
    pub(crate) customer_key: Option<CustomerKey>,
    /// The seal of an object that MinIO has encrypted, once `unlock` has opened it.
    pub(crate) unsealed: Option<Arc<Unsealed>>,
    pub storage_class: StorageClass,
    pub restore: Option<RestoreStatus>,
    pub object: ObjectRecord,
    /// Only set for content in parts.
    pub(crate) manifest: Option<ManifestRecord>,
}

impl FoundObject {
    /// Returns the id that clients see.
    pub fn id_text(&self) -> String {
        alias::id_text(self.version, self.is_null, self.alias)
    }

    /// Returns a selector that finds this very version again.
    pub fn selector(&self) -> VersionSelector {
        self.alias.map_or(VersionSelector::Id(self.version), VersionSelector::Alias)
    }

    pub(crate) fn home(&self) -> BucketSpace {
        BucketSpace::new(self.owner, self.bucket.id).sibling(self.bucket.home_id())
    }

    /// Returns whether the object is in a bucket of this user.
    pub fn is_owned_by(&self, principal: &Principal) -> bool {
        self.owner == principal.user.key_of(self.bucket.id)
    }

    /// Verifies the client's encryption key. This is required before the bytes are read, and before anything about them
    /// is revealed.
    pub fn unlock(&mut self, customer_key: Option<CustomerKey>) -> Result<(), CustomerKeyFault> {
        // A placeholder does not know whether its version needs a key. A read must get its reason in either case.
        if !self.customer_key_check.is_needed() && self.object.content.left_out().is_some() {
            return Ok(());
        }
        if let Some(unsealed) = CustomerKey::open(customer_key.as_ref(), &self.customer_key_check)? {
            if let Some(stored) = unsealed.checksum() {
                self.object.checksum = Some(sealed::whole_checksum(&stored));
            }
            self.unsealed = Some(Arc::new(unsealed));
        }
        self.customer_key = customer_key;
        Ok(())
    }

    /// Returns the object's encryption. Call `unlock` first.
    pub fn encryption(&self) -> Encryption {
        Encryption::from_stored(self.is_encrypted, self.sealed_key.as_ref(), self.customer_key.as_ref())
    }

    pub(crate) fn stored(&self) -> StoredContent {
        StoredContent {
            owner: self.owner,
            content: self.object.content.clone(),
            bytes: self.object.bytes,
            manifest: self.manifest.clone(),
        }
    }

    /// Returns the parts of a completed multipart upload. A replica of a single PUT may be stored in pieces, but these
    /// are not parts.
    fn uploaded_parts(&self) -> Option<&ManifestRecord> {
        let etag = &self.object.etag;
        let count = etag.parts? as usize;
        // The opaque ETag of a single PUT counts one part, however many pieces its replica has.
        self.manifest.as_ref().filter(|manifest| !etag.is_opaque() || manifest.parts.len() == count)
    }

    /// Returns the number of uploaded parts, or `None` for a single PUT.
    pub fn part_count(&self) -> Option<usize> {
        self.uploaded_parts().map(|manifest| manifest.parts.len())
    }

    /// Returns the range of the `number`th part, counted from 1 without gaps. An object of a single PUT is its own part
    /// 1.
    pub fn part_range(&self, number: u16) -> Option<std::ops::Range<u64>> {
        let index = usize::from(number).checked_sub(1)?;
        match self.uploaded_parts() {
            Some(manifest) => range_of_part(manifest, index),
            None => (index == 0).then_some(0..self.object.bytes),
        }
    }

    /// Returns the part number under which the `number`th part was uploaded.
    pub fn uploaded_number(&self, number: u16) -> Option<u16> {
        let index = usize::from(number).checked_sub(1)?;
        self.uploaded_parts()?.parts.get(index).map(|&(number, _)| number)
    }
}

/// Verified bytes. The first piece was already read, and the rest (if any) follows.
#[derive(Default)]
pub struct ObjectBytes {
    pub first: Bytes,
    pub rest: Option<ContentStream>,
}

impl ObjectBytes {
    /// Converts the bytes to a body, to store them elsewhere.
    pub(crate) fn into_body(self, bytes: u64) -> Body {
        let pieces = self.into_pieces().map(|piece| piece.map(BodyPiece::Data)).boxed();
        Body { pieces, bytes: Some(bytes), claims: BodyClaims::default() }
    }

    pub fn into_pieces(self) -> BoxStream<'static, Result<Bytes, BoxError>> {
        let rest = futures::stream::iter(self.rest).flatten().map(|piece| piece.map_err(BoxError::from));
        futures::stream::iter([Ok(self.first)]).chain(rest).boxed()
    }
}

// Object reader: reads a range of an object as one stream of verified bytes, however its content is stored. It maps
// offsets to parts. The cluster's data client handles chunks, read-ahead and verification.

/// Content that a record refers to, and the manifest that was read with it.
#[derive(Clone, Debug)]
pub(crate) struct StoredContent {
    pub owner: OwnerKey,
    pub content: Content,
    pub bytes: u64,
    /// Only set for a completed multipart upload.
    pub manifest: Option<ManifestRecord>,
}

#[derive(Clone)]
pub(crate) struct ContentReader {
    metadata: MetadataAccess,
    data: DataClient,
    /// Whether it reads the ciphertext of sealed bodies. Ranges and manifests then count stored bytes.
    reads_ciphertext: bool,
    /// The fetch from which bodies at the source of a bucket are read.
    flight: Option<Flight>,
}

impl ContentReader {
    pub fn new(metadata: MetadataAccess, data: DataClient) -> Self {
        Self { metadata, data, reads_ciphertext: false, flight: None }
    }

    pub fn sharing(&self, flight: Flight) -> Self {
        Self { flight: Some(flight), ..self.clone() }
    }

    pub fn for_ciphertext(&self) -> Self {
        Self { reads_ciphertext: true, ..self.clone() }
    }

    /// Reads a range. The first piece is read before the function returns, so that errors are known before response
    /// headers are sent. Fails with `Vanished` if the content was replaced since its record was read.
    pub async fn read(&self, stored: &StoredContent, range: Range<u64>) -> Result<ObjectBytes> {
        self.read_with(None, stored, range).await
    }

    /// Like `read`, for the content of an object with a key of its own.
    pub async fn read_with(
        &self,
        key: Option<DataKey>,
        stored: &StoredContent,
        range: Range<u64>,
    ) -> Result<ObjectBytes> {
        let mut segments = self.segments(stored, range.clone()).await?;
        if let Some(reason) = segments.iter().find_map(|segment| segment.content.left_out()) {
            return Err(Error::LeftOut(reason.to_owned()));
        }
        let segments_to_pin = if segments.len() > 1 { &segments[..] } else { &[] };
        let pin = self.data.pin(segments_to_pin.iter().map(|segment| &segment.content));
        if pin.is_late() {
            return Err(Error::Vanished);
        }
        // A small last part is deleted with its record, so it is read now.
        let is_small = |last: &Segment| matches!(last.content, Content::Inline { .. });
        let last = if segments_to_pin.last().is_some_and(is_small) { segments.pop() } else { None };
        let last: Vec<_> = match last {
            Some(last) => self.stream(stored.owner, key.clone(), vec![last]).collect().await,
            None => Vec::new(),
        };
        if last.iter().any(|piece| piece.as_ref().is_err_and(|error| error.kind() == ClusterErrorKind::NotFound)) {
            return Err(Error::Vanished);
        }
        let mut stream = pin.attach_to(self.stream(stored.owner, key, segments));
        if !last.is_empty() {
            stream = Box::pin(stream.chain(futures::stream::iter(last)));
        }
        let first = match stream.next().await {
            None => return Ok(ObjectBytes::default()),
            Some(Err(error)) if error.kind() == ClusterErrorKind::NotFound => return Err(Error::Vanished),
            Some(piece) => piece.map_err(Error::from_read)?,
        };
        let is_whole = first.len() as u64 == range.end - range.start;
        Ok(ObjectBytes { first, rest: (!is_whole).then_some(stream) })
    }

    async fn segments(&self, stored: &StoredContent, range: Range<u64>) -> Result<Vec<Segment>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let Content::Parts { bucket, upload } = stored.content else {
            return Ok(vec![Segment { content: stored.content.clone(), bytes: stored.bytes, range }]);
        };
        let manifest = stored.manifest.clone().ok_or(Error::Vanished)?;
        let owner = stored.owner;
        let parts = parts_of_range(&manifest, range);
        let segments = self
            .metadata
            .read_owner(owner, move |view| {
                parts
                    .iter()
                    .map(|(index, range)| {
                        let (number, _) = manifest.parts[*index];
                        let part = upload::query::part(view, owner, bucket, upload, number)?;
                        Ok(part.map(|part| segment_of_part(part, range.clone())))
                    })
                    .collect::<onggi_cluster::Result<Option<Vec<Segment>>>>()
            })
            .await?;
        segments.ok_or(Error::Vanished)
    }

    /// Reads the segments one after the other. Each is opened when the one before it was read.
    fn stream(&self, owner: OwnerKey, key: Option<DataKey>, segments: Vec<Segment>) -> ContentStream {
        if let [only] = &segments[..]
            && only.content.external().is_none()
        {
            return self.open(key.as_ref(), only);
        }
        let reader = self.clone();
        let open = move |segment: Segment| -> ContentStream {
            let pieces = reader.open(key.as_ref(), &segment);
            if segment.content.external().is_none() {
                return pieces;
            }
            let read = ExternalRead { reader: reader.clone(), owner, key: key.clone(), segment, pieces };
            Box::pin(futures::stream::try_unfold(read, ExternalRead::next_piece))
        };
        Box::pin(futures::stream::iter(segments).map(open).flatten())
    }

    fn open(&self, key: Option<&DataKey>, segment: &Segment) -> ContentStream {
        let Segment { content, bytes, range } = segment;
        if let (Some(flight), Some(body)) = (&self.flight, content.external()) {
            return flight.read(self.data.clone(), body.clone(), range.clone());
        }
        match key {
            _ if self.reads_ciphertext => self.data.read_sealed(content, range.clone()),
            Some(key) => self.data.read_with(Some(key), content, *bytes, range.clone()),
            None => self.data.read(content, *bytes, range.clone()),
        }
    }
}

/// A range of one stored piece of content.
#[derive(Clone, Debug, PartialEq)]
struct Segment {
    content: Content,
    /// Size of the whole content.
    bytes: u64,
    range: Range<u64>,
}

/// A read of an external body, which may be copied in, and freed at its source, while it is read.
struct ExternalRead {
    reader: ContentReader,
    owner: OwnerKey,
    key: Option<DataKey>,
    /// What is left to read.
    segment: Segment,
    pieces: ContentStream,
}

impl ExternalRead {
    async fn next_piece(mut self) -> onggi_cluster::Result<Option<(Bytes, Self)>> {
        loop {
            match self.pieces.next().await {
                None => return Ok(None),
                Some(Ok(piece)) => {
                    self.segment.range.start += piece.len() as u64;
                    return Ok(Some((piece, self)));
                }
                Some(Err(error)) => self.continue_from_copy(error).await?,
            }
        }
    }

    /// Fails with `error` unless the body was copied in meanwhile.
    async fn continue_from_copy(&mut self, error: onggi_cluster::Error) -> onggi_cluster::Result<()> {
        let Some(id) = self.segment.content.external().map(|body| body.id.clone()) else { return Err(error) };
        let found = external::find_body(&self.reader.metadata, BucketSpace::new(self.owner, id.bucket), &id).await;
        let found = found.map_err(|error| onggi_cluster::Error::from_source(ClusterErrorKind::Unavailable, error))?;
        match found.map(|(_, found)| found) {
            Some(found) if found.content.external().is_some() => Err(error),
            Some(found) if found.bytes == self.segment.bytes => {
                self.segment.content = found.content;
                self.pieces = self.reader.open(self.key.as_ref(), &self.segment);
                Ok(())
            }
            _ => Err(onggi_cluster::Error::new(ClusterErrorKind::NotFound, "the content was deleted")),
        }
    }
}

/// Returns which bytes of each part belong to `range` of the whole object: `(index into the manifest, range within the
/// part)`.
fn parts_of_range(manifest: &ManifestRecord, range: Range<u64>) -> Vec<(usize, Range<u64>)> {
    let mut slices = Vec::new();
    let mut start = 0;
    for (index, &(_, bytes)) in manifest.parts.iter().enumerate() {
        let end = start + bytes;
        if start >= range.end {
            break;
        }
        let from = range.start.max(start);
        let to = range.end.min(end);
        if from < to {
            slices.push((index, from - start..to - start));
        }
        start = end;
    }
    slices
}

/// Returns the range of the whole object that the `index`th part of the manifest has.
pub(crate) fn range_of_part(manifest: &ManifestRecord, index: usize) -> Option<Range<u64>> {
    let &(_, bytes) = manifest.parts.get(index)?;
    let start = manifest.parts.iter().take(index).map(|&(_, bytes)| bytes).sum();
    Some(start..start + bytes)
}

fn segment_of_part(part: PartRecord, range: Range<u64>) -> Segment {
    Segment { content: part.content, bytes: part.bytes, range }
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::{BucketId, UploadId, UserId, VersionId};
    use onggi_cluster::metadata::bucket::{BucketRecord, Versioning};
    use onggi_cluster::metadata::object::lock::ObjectLock;
    use onggi_cluster::metadata::object::{
        Content, CustomerKeyRecord, ETag, ObjectHeaders, ObjectRecord, Pairs, StorageClass,
    };
    use onggi_cluster::metadata::replication::ReplicationState;
    use onggi_cluster::metadata::upload::ManifestRecord;

    use crate::name::ObjectKey;
    use crate::objects::found::{FoundObject, parts_of_range, range_of_part};

    /// Returns an object that is stored in two pieces of 10 and 5 bytes.
    fn found(etag_parts: Option<u32>) -> FoundObject {
        let bucket =
            BucketRecord { versioning: Versioning::Enabled, ..BucketRecord::new(BucketId(1), "b".to_owned(), 0) };
        let object = ObjectRecord {
            bytes: 15,
            etag: ETag { md5: [0; 16], parts: etag_parts },
            content: Content::Parts { bucket: BucketId(1), upload: UploadId([0; 16]) },
            checksum: None,
            headers: ObjectHeaders::default(),
            tags: Pairs::new(),
        };
        FoundObject {
            owner: UserId(1).owner_key(),
            bucket,
            key: ObjectKey::parse("k").unwrap(),
            version: VersionId::new(1, 1),
            is_null: false,
            alias: None,
            is_latest: true,
            modified_ms: 0,
            replication: ReplicationState::None,
            lock: ObjectLock::NONE,
            acl: None,
            expiry: None,
            is_encrypted: false,
            sealed_key: None,
            customer_key_check: CustomerKeyRecord::None,
            customer_key: None,
            unsealed: None,
            storage_class: StorageClass::Standard,
            restore: None,
            object,
            manifest: Some(ManifestRecord { parts: vec![(1, 10), (4, 5)] }),
        }
    }

    #[test]
    fn parts_of_a_multipart_upload_are_visible() {
        let upload = found(Some(2));
        assert_eq!(upload.part_count(), Some(2));
        assert_eq!([1, 2, 3].map(|part| upload.part_range(part)), [Some(0..10), Some(10..15), None]);
        assert_eq!([1, 2, 3].map(|part| upload.uploaded_number(part)), [Some(1), Some(4), None]);
    }

    #[test]
    fn pieces_of_a_single_put_are_not_visible_as_parts() {
        let replica = found(None);
        assert_eq!(replica.part_count(), None);
        assert_eq!([1, 2].map(|part| replica.part_range(part)), [Some(0..15), None]);
        assert_eq!(replica.uploaded_number(1), None);
    }

    #[test]
    fn a_range_is_cut_at_part_boundaries() {
        let manifest = ManifestRecord { parts: vec![(1, 10), (4, 0), (7, 5), (9, 10)] };
        assert_eq!(parts_of_range(&manifest, 0..25), vec![(0, 0..10), (2, 0..5), (3, 0..10)]);
        assert_eq!(parts_of_range(&manifest, 9..11), vec![(0, 9..10), (2, 0..1)]);
        assert_eq!(parts_of_range(&manifest, 10..15), vec![(2, 0..5)]);
        assert_eq!(parts_of_range(&manifest, 24..25), vec![(3, 9..10)]);
        assert_eq!(parts_of_range(&manifest, 5..5), vec![]);
    }

    #[test]
    fn a_part_knows_its_offset_in_the_object() {
        let manifest = ManifestRecord { parts: vec![(1, 10), (4, 5)] };
        assert_eq!(range_of_part(&manifest, 0), Some(0..10));
        assert_eq!(range_of_part(&manifest, 1), Some(10..15));
        assert_eq!(range_of_part(&manifest, 2), None);
    }
}
