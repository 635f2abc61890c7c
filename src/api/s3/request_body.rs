//! Request bodies: converts a body to a stream for the services, or reads it as a document.
//!
//! This module enforces limits and lengths. `auth::body` handles framing and signatures, and the services verify the
//! checksums of uploads.
//!
//! Invariant: nothing is read from the connection before the body is polled, because hyper sends `100 Continue` at the
//! first read.

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::BoxStream;
use http::HeaderMap;
use http_body::{Body as _, Frame};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use md5::{Digest, Md5};
use onggi_admission::ticket;
use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType};
use parking_lot::Mutex;

use crate::auth::body::{BodyDecoder, BodyIntegrity};
use crate::checksum::request::{BodyChecksum, ExpectedValue, content_md5, verify_content_md5, verify_document};
use crate::checksum::{header_name, parse_value};
use crate::error::{ErrorCode, Result, S3Error};
use onggi_services::{Body, BodyClaims, BodyPiece, BoxError, ChecksumClaim};

/// Maximum size of a PUT or a part (Amazon S3 User Guide, "Uploading objects").
pub const UPLOAD_BYTES_MAX: u64 = 5 * 1024 * 1024 * 1024;
/// The largest XML document. It is enough for 10,000 parts with SHA-256, or 1,000 keys of 1,024 bytes.
const DOCUMENT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The unread body from the gateway.
pub type Incoming = BoxBody<Bytes, BoxError>;

pub struct RequestBody {
    incoming: Incoming,
    integrity: BodyIntegrity,
    is_size_limited: bool,
}

/// Whether a document must have a Content-MD5 or a checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DocumentChecksum {
    /// Required, as in Amazon S3, for DeleteObjects, for the tags, CORS, lifecycle and replication of a bucket, and for
    /// Object Lock.
    Required,
    /// Verified if it was sent.
    IfSent,
    /// Only Content-MD5 is verified if it was sent, because the checksum in the headers is not that of the document.
    Md5Only,
}

impl RequestBody {
    pub fn new(incoming: Incoming, integrity: BodyIntegrity) -> Self {
        Self { incoming, integrity, is_size_limited: true }
    }

    /// Lifts the limit on the size of an upload or a copy, for a protocol that has no multipart uploads.
    pub fn without_size_limit(self) -> Self {
        Self { is_size_limited: false, ..self }
    }

    pub fn is_size_limited(&self) -> bool {
        self.is_size_limited
    }

    /// Makes a body from a document that another API has received.
    pub fn from_bytes(document: Bytes) -> Self {
        Self::new(Full::new(document).map_err(BoxError::from).boxed(), BodyIntegrity::Unsigned)
    }

    /// Makes a body from data that another API is receiving.
    pub fn from_stream(data: BoxStream<'static, Result<Bytes, BoxError>>) -> Self {
        // `Incoming` must be `Sync`. The mutex provides that, and is never contended.
        let data = Mutex::new(data);
        let frames = futures::stream::poll_fn(move |cx| data.lock().poll_next_unpin(cx).map_ok(Frame::data));
        Self::new(BoxBody::new(StreamBody::new(frames)), BodyIntegrity::Unsigned)
    }

    /// Converts the body to the data of an object or a part.
    pub fn into_upload(self, headers: &HeaderMap) -> Result<Body> {
        let checksum = BodyChecksum::parse(headers)?;
        let md5 = content_md5(headers)?;
        let decoder = BodyDecoder::new(self.integrity, headers)?;
        let bytes = decoder.payload_bytes();
        // A body needs no length if chunks or an HTTP/2 stream mark its end. If it is empty and has no length, the
        // client forgot it or it was lost in transit.
        if bytes.is_none() && self.incoming.is_end_stream() {
            return Err(ErrorCode::MissingContentLength.into());
        }
        check_size(bytes.unwrap_or(0))?;
        let claim = checksum_claim(checksum);
        let trailer = match &claim {
            ChecksumClaim::Trailer(algorithm) => Some(*algorithm),
            _ => None,
        };
        let Self { incoming, is_size_limited, .. } = self;
        let reader = Reader { incoming, decoder, input: Bytes::new(), bytes: 0, is_size_limited, trailer };
        let pieces =
            futures::stream::try_unfold(Some(reader), next_piece).map(|piece| piece.map_err(BoxError::from)).boxed();
        Ok(Body { pieces, bytes, claims: BodyClaims { md5, checksum: claim } })
    }

    /// Reads a document and verifies its integrity.
    pub async fn into_document(mut self, headers: &HeaderMap, requirement: DocumentChecksum) -> Result<Bytes> {
        let mut decoder = BodyDecoder::new(self.integrity, headers)?;
        if decoder.payload_bytes().is_some_and(|bytes| bytes > DOCUMENT_BYTES_MAX as u64) {
            return Err(ErrorCode::MaxMessageLengthExceeded.into());
        }
        let announced = decoder.payload_bytes().or(self.incoming.size_hint().upper());
        let announced = announced.filter(|bytes| *bytes <= DOCUMENT_BYTES_MAX as u64);
        ticket::buffer_document(announced.unwrap_or(DOCUMENT_BYTES_MAX as u64)).await?;
        let mut document = BytesMut::with_capacity(announced.unwrap_or(0) as usize);
        while let Some(mut input) = next_data(&mut self.incoming).await? {
            while let Some(piece) = decoder.decode(&mut input)? {
                if document.len() + piece.len() > DOCUMENT_BYTES_MAX {
                    return Err(ErrorCode::MaxMessageLengthExceeded.into());
                }
                document.extend_from_slice(&piece);
            }
        }
        let trailers = decoder.finish()?;
        let is_sent = || Ok::<_, S3Error>(content_md5(headers)?.is_some() || BodyChecksum::parse(headers)?.is_some());
        if requirement == DocumentChecksum::Required || (requirement == DocumentChecksum::IfSent && is_sent()?) {
            let checksum = BodyChecksum::parse(headers)?;
            let trailer = checksum.as_ref().and_then(|checksum| trailers.get(header_name(checksum.algorithm).as_str()));
            verify_document(headers, trailer, &document)?;
        } else if let Some(expected) = content_md5(headers)? {
            verify_content_md5(&expected, &Md5::digest(&document).into())?;
        }
        Ok(document.freeze())
    }
}

fn check_size(bytes: u64) -> Result<()> {
    if bytes > UPLOAD_BYTES_MAX {
        return Err(S3Error::new(ErrorCode::EntityTooLarge)
            .field("ProposedSize", bytes.to_string())
            .field("MaxSizeAllowed", UPLOAD_BYTES_MAX.to_string()));
    }
    Ok(())
}

pub(crate) fn checksum_claim(checksum: Option<BodyChecksum>) -> ChecksumClaim {
    match checksum {
        None => ChecksumClaim::None,
        Some(BodyChecksum { algorithm, expected: ExpectedValue::Trailer }) => ChecksumClaim::Trailer(algorithm),
        Some(BodyChecksum { algorithm, expected: ExpectedValue::Header(value) }) => {
            ChecksumClaim::Value(Checksum { algorithm, kind: ChecksumType::FullObject, value })
        }
    }
}

struct Reader {
    incoming: Incoming,
    decoder: BodyDecoder,
    /// Received data that is not decoded yet.
    input: Bytes,
    /// Size of the payload so far.
    bytes: u64,
    is_size_limited: bool,
    trailer: Option<ChecksumAlgorithm>,
}

/// Returns the next piece of the payload, or finally the trailer if one was announced.
async fn next_piece(reader: Option<Reader>) -> Result<Option<(BodyPiece, Option<Reader>)>> {
    let Some(mut reader) = reader else { return Ok(None) };
    loop {
        if let Some(piece) = reader.decoder.decode(&mut reader.input)? {
            reader.bytes += piece.len() as u64;
            if reader.is_size_limited {
                check_size(reader.bytes)?;
            }
            return Ok(Some((BodyPiece::Data(piece), Some(reader))));
        }
        match next_data(&mut reader.incoming).await? {
            Some(input) => reader.input = input,
            None => break,
        }
    }
    let trailers = reader.decoder.finish()?;
    let Some(algorithm) = reader.trailer else { return Ok(None) };
    let text = trailers.get(header_name(algorithm).as_str()).ok_or(ErrorCode::MalformedTrailerError)?;
    let Some(value) = parse_value(algorithm, text) else {
        let message = format!("Value for {} trailing header is invalid.", header_name(algorithm));
        return Err(S3Error::invalid_request(message));
    };
    let checksum = Checksum { algorithm, kind: ChecksumType::FullObject, value };
    Ok(Some((BodyPiece::Trailer(checksum), None)))
}

/// Returns the next data. A connection that ends early results in an incomplete body, so nothing is stored.
async fn next_data(incoming: &mut Incoming) -> Result<Option<Bytes>> {
    while let Some(frame) = incoming.frame().await {
        let frame = frame.map_err(|_| S3Error::new(ErrorCode::IncompleteBody))?;
        if let Ok(data) = frame.into_data() {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {

    use http_body_util::Empty;

    use crate::request_body::*;

    fn upload(incoming: Incoming) -> Result<Body> {
        RequestBody::new(incoming, BodyIntegrity::Unsigned).into_upload(&HeaderMap::new())
    }

    #[tokio::test]
    async fn a_body_without_a_length_has_a_limit() {
        let megabytes = Bytes::from(vec![0; 64 << 20]);
        let endless = futures::stream::repeat_with(move || Ok::<_, !>(Frame::data(megabytes.clone())));
        let incoming = StreamBody::new(endless).map_err(|never| match never {}).boxed();
        let mut body = upload(incoming).unwrap();
        let mut bytes = 0;
        let error = loop {
            match body.pieces.next().await.unwrap() {
                Ok(BodyPiece::Data(piece)) => bytes += piece.len() as u64,
                Ok(BodyPiece::Trailer(_)) => unreachable!(),
                Err(error) => break error.downcast::<S3Error>().unwrap(),
            }
        };
        assert_eq!((error.code, bytes), (ErrorCode::EntityTooLarge, UPLOAD_BYTES_MAX));
    }

    #[test]
    fn no_length_and_no_body() {
        let nothing = Empty::new().map_err(|never| match never {}).boxed();
        assert_eq!(upload(nothing).err().map(|error| error.code), Some(ErrorCode::MissingContentLength));
    }
}
