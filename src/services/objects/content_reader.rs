//! Reads a range of an object or a file as one stream of verified bytes, however its content is stored. It maps offsets
//! to parts. The cluster's data client handles chunks, read-ahead and verification.

use std::ops::Range;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use onggi_cluster::data::with_fallback;
use onggi_cluster::id::OwnerKey;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::object::Content;
use onggi_cluster::metadata::upload::{self, ManifestRecord};
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::{ContentStream, DataClient, DataKey, ErrorKind as ClusterErrorKind};

use crate::error::{BoxError, Error, Result};
use crate::external;
use crate::metadata_access::MetadataAccess;
use crate::objects::body::{Body, BodyClaims, BodyPiece};
use crate::sources::Flight;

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

/// Content that a record refers to, and the manifest that was read with it.
#[derive(Clone, Debug)]
pub(crate) struct StoredContent {
    pub owner: OwnerKey,
    pub content: Content,
    pub bytes: u64,
    /// Only set for a completed multipart upload.
    pub manifest: Option<ManifestRecord>,
    /// The same bytes on the tier of a restored object. They are read where the content cannot be.
    pub fallback: Option<Box<Content>>,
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
        let fallback = stored.fallback.clone();
        let Content::Parts { bucket, upload } = stored.content else {
            return Ok(vec![Segment { content: stored.content.clone(), fallback, bytes: stored.bytes, range }]);
        };
        let manifest = stored.manifest.clone().ok_or(Error::Vanished)?;
        let owner = stored.owner;
        let parts = parts_of_range(&manifest, range);
        let read = move |view: &dyn MetadataView| {
            let mut segments = Vec::with_capacity(parts.len());
            for (index, range) in &parts {
                let (number, _) = manifest.parts[*index];
                let Some(part) = upload::query::part(view, owner, bucket, upload, number)? else { return Ok(None) };
                let archived = match fallback.as_deref() {
                    Some(&Content::Parts { bucket, upload }) => {
                        upload::query::part(view, owner, bucket, upload, number)?
                    }
                    _ => None,
                };
                let fallback =
                    archived.map(|archived| Box::new(archived.content)).filter(|other| **other != part.content);
                segments.push(Segment { content: part.content, fallback, bytes: part.bytes, range: range.clone() });
            }
            Ok(Some(segments))
        };
        self.metadata.read_owner(owner, read).await?.ok_or(Error::Vanished)
    }

    /// Reads the segments one after the other. Each is opened when the one before it was read.
    fn stream(&self, owner: OwnerKey, key: Option<DataKey>, segments: Vec<Segment>) -> ContentStream {
        if let [only] = &segments[..]
            && !only.has_other_source()
        {
            return self.open(key.as_ref(), only);
        }
        let reader = self.clone();
        let open = move |segment: Segment| -> ContentStream {
            let pieces = reader.open(key.as_ref(), &segment);
            if !segment.has_other_source() {
                return pieces;
            }
            let (reader, key) = (reader.clone(), key.clone());
            let Some(archived) = segment.fallback else {
                let read = ExternalRead { reader, owner, key, segment, pieces };
                return Box::pin(futures::stream::try_unfold(read, ExternalRead::next_piece));
            };
            with_fallback(pieces, segment.range, move |range| {
                reader.open(key.as_ref(), &Segment { content: *archived, fallback: None, bytes: segment.bytes, range })
            })
        };
        Box::pin(futures::stream::iter(segments).map(open).flatten())
    }

    fn open(&self, key: Option<&DataKey>, segment: &Segment) -> ContentStream {
        let Segment { content, bytes, range, .. } = segment;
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
    fallback: Option<Box<Content>>,
    /// Size of the whole content.
    bytes: u64,
    range: Range<u64>,
}

impl Segment {
    fn has_other_source(&self) -> bool {
        self.fallback.is_some() || self.content.external().is_some()
    }
}

/// The read of an external body, which may meanwhile be copied in, and freed at its source.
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

#[cfg(test)]
mod tests {
    use onggi_cluster::metadata::upload::ManifestRecord;

    use crate::objects::content_reader::parts_of_range;

    #[test]
    fn a_range_is_cut_at_part_boundaries() {
        let manifest = ManifestRecord { parts: vec![(1, 10), (4, 0), (7, 5), (9, 10)] };
        assert_eq!(parts_of_range(&manifest, 0..25), vec![(0, 0..10), (2, 0..5), (3, 0..10)]);
        assert_eq!(parts_of_range(&manifest, 9..11), vec![(0, 9..10), (2, 0..1)]);
        assert_eq!(parts_of_range(&manifest, 10..15), vec![(2, 0..5)]);
        assert_eq!(parts_of_range(&manifest, 24..25), vec![(3, 9..10)]);
        assert_eq!(parts_of_range(&manifest, 5..5), vec![]);
    }
}
