//! Replies: the HTTP responses of the S3 API and their bodies.

use std::pin::{Pin, pin};
use std::sync::LazyLock;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use http::header::{CONTENT_TYPE, ETAG};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use onggi_cluster::metadata::object::{Checksum, ETag};
use onggi_cluster::metadata::outcome::ObjectWritten;
use onggi_formats::http::etag;
use onggi_services::{BoxError, ObjectBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::bucket::logging::LoggedBody;
use crate::checksum;
use crate::service_error::VERSION_ID;

pub type Reply = Response<ReplyBody>;

pub const APPLICATION_XML: HeaderValue = HeaderValue::from_static("application/xml");

/// A body: a single piece, or a stream of a known or unknown length. Either can be logged when it ends.
pub enum ReplyBody {
    Whole(Bytes),
    Stream { pieces: BoxStream<'static, Result<Bytes, BoxError>>, bytes_left: Option<u64> },
    Logged(Box<LoggedBody>),
}

impl ReplyBody {
    pub fn empty() -> Self {
        Self::Whole(Bytes::new())
    }

    /// Returns the body for object data that was opened for reading. `bytes` is the length of the opened range.
    pub fn object(opened: ObjectBytes, bytes: u64) -> Self {
        let Some(rest) = opened.rest else {
            return Self::Whole(opened.first);
        };
        let first = futures::stream::iter([Ok(opened.first)]);
        let pieces = first.chain(rest.map(|piece| piece.map_err(BoxError::from))).boxed();
        Self::Stream { pieces, bytes_left: Some(bytes) }
    }
}

impl Body for ReplyBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        match &mut *self {
            Self::Whole(bytes) if bytes.is_empty() => Poll::Ready(None),
            Self::Whole(bytes) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            Self::Stream { pieces, bytes_left } => {
                let piece = futures::ready!(Pin::new(pieces).poll_next(cx));
                if let (Some(Ok(bytes)), Some(left)) = (&piece, bytes_left) {
                    *left = left.saturating_sub(bytes.len() as u64);
                }
                Poll::Ready(piece.map(|piece| piece.map(Frame::data)))
            }
            Self::Logged(body) => body.poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Whole(bytes) => bytes.is_empty(),
            Self::Stream { bytes_left, .. } => *bytes_left == Some(0),
            Self::Logged(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Stream { bytes_left: Some(left), .. } => SizeHint::with_exact(*left),
            Self::Stream { bytes_left: None, .. } => SizeHint::default(),
            Self::Logged(body) => body.size_hint(),
        }
    }
}

pub fn empty(status: StatusCode) -> Reply {
    with_body(status, ReplyBody::empty())
}

/// Returns status 200 with an XML document.
pub fn xml(document: String) -> Reply {
    let mut reply = with_body(StatusCode::OK, ReplyBody::Whole(document.into()));
    reply.headers_mut().insert(CONTENT_TYPE, APPLICATION_XML);
    reply
}

pub fn with_body(status: StatusCode, body: ReplyBody) -> Reply {
    let mut reply = Response::new(body);
    *reply.status_mut() = status;
    reply
}

/// Inserts a header whose value is known to be valid: generated text (numbers, hex, dates), or text from another
/// header.
pub fn insert(headers: &mut HeaderMap, name: HeaderName, text: impl Into<String>) {
    if let Ok(value) = HeaderValue::try_from(text.into()) {
        headers.insert(name, value);
    }
}

// The header names of responses are capitalized as in AWS. HTTP ignores the case, but some clients search the text of a
// response: htslib looks for `ETag: "`. In HTTP/2, all names are lower case.
//
// hyper writes names in lower case unless the extensions of a response contain their original spelling, in a type that
// only hyper's own parser creates. So the parser is given a response with the names, and its result is copied into each
// response. The copy takes time for each name, so most responses get a short list.

/// The names of a plain read or write of an object, and those that are added to any response later.
const USUAL_NAMES: &str = "\
    Accept-Ranges:\r\n\
    Connection:\r\n\
    Content-Length: 0\r\n\
    Content-Type:\r\n\
    Date:\r\n\
    ETag:\r\n\
    Last-Modified:\r\n\
    Server:\r\n\
    Transfer-Encoding:\r\n";

/// All other names that are not written in lower case. The `x-amz-…` names are lower case.
const OTHER_NAMES: &str = "\
    Access-Control-Allow-Credentials:\r\n\
    Access-Control-Allow-Headers:\r\n\
    Access-Control-Allow-Methods:\r\n\
    Access-Control-Allow-Origin:\r\n\
    Access-Control-Expose-Headers:\r\n\
    Access-Control-Max-Age:\r\n\
    Allow:\r\n\
    Cache-Control:\r\n\
    Content-Disposition:\r\n\
    Content-Encoding:\r\n\
    Content-Language:\r\n\
    Content-Range:\r\n\
    Expires:\r\n\
    Location:\r\n\
    Retry-After:\r\n\
    Vary:\r\n";

static USUAL_SPELLING: LazyLock<Extensions> = LazyLock::new(|| spelling(USUAL_NAMES));
static FULL_SPELLING: LazyLock<Extensions> = LazyLock::new(|| spelling(&[USUAL_NAMES, OTHER_NAMES].concat()));

fn spelling(names: &str) -> Extensions {
    let head = format!("HTTP/1.1 204 No Content\r\n{names}\r\n");
    // Both ends are in memory, so each poll makes progress without waiting.
    let mut parsed = pin!(tokio::task::unconstrained(parse(head.as_bytes())));
    let mut context = Context::from_waker(Waker::noop());
    let polls = std::iter::repeat_with(|| parsed.as_mut().poll(&mut context)).take(100);
    let parsed = polls.filter_map(|poll| if let Poll::Ready(parsed) = poll { Some(parsed) } else { None }).next();
    parsed.flatten().unwrap_or_default()
}

async fn parse(head: &[u8]) -> Option<Extensions> {
    let (client, mut server) = tokio::io::duplex(head.len());
    let mut parser = http1::Builder::new();
    let (mut sender, connection) = parser.preserve_header_case(true).handshake(TokioIo::new(client)).await.ok()?;
    let response = sender.send_request(Request::new(Empty::<Bytes>::new()));
    let answer = async {
        server.read_u8().await?;
        server.write_all(head).await
    };
    tokio::select! {
        response = response => Some(response.ok()?.into_parts().0.extensions),
        _ = async { tokio::join!(answer, connection) } => None,
    }
}

pub fn capitalize_header_names(reply: &mut Reply) {
    let is_usual = |name: &HeaderName| {
        let name = name.as_str();
        name.starts_with("x-")
            || matches!(name, "accept-ranges" | "content-length" | "content-type" | "etag" | "last-modified" | "server")
    };
    // The gateway may add `Retry-After` and CORS headers to an error.
    let is_plain = reply.status().is_success() && reply.headers().keys().all(is_usual);
    reply.extensions_mut().extend(if is_plain { USUAL_SPELLING.clone() } else { FULL_SPELLING.clone() });
}

// Response headers about an object, shared by PutObject, GetObject and similar operations.

const CHECKSUM_TYPE: HeaderName = HeaderName::from_static("x-amz-checksum-type");

/// Returns status 200 for PutObject and similar operations.
pub fn written(written: &ObjectWritten) -> Reply {
    let mut reply = empty(StatusCode::OK);
    insert(reply.headers_mut(), ETAG, etag::quoted(&written.etag));
    write_new_version(reply.headers_mut(), written);
    write_checksum(reply.headers_mut(), written.checksum.as_ref(), &written.etag);
    reply
}

/// Writes the ID of a new version, except for a null version, which every write to a bucket with suspended versioning
/// creates (Amazon S3 User Guide, "Adding objects to versioning-suspended buckets").
pub fn write_new_version(headers: &mut HeaderMap, written: &ObjectWritten) {
    if written.versioned && !written.is_null {
        insert(headers, VERSION_ID, written.version.to_string());
    }
}

/// Writes the version ID. A bucket that never had versioning has none.
pub fn write_version(headers: &mut HeaderMap, versioned: bool, id: String) {
    if versioned {
        insert(headers, VERSION_ID, id);
    }
}

/// Writes the checksum headers. `etag` belongs to the same object, and provides the number of parts for a composite
/// checksum.
pub fn write_checksum(headers: &mut HeaderMap, stored: Option<&Checksum>, etag: &ETag) {
    if let Some(stored) = stored {
        insert(headers, checksum::header_name(stored.algorithm), checksum::text(stored, etag.parts));
        headers.insert(CHECKSUM_TYPE, HeaderValue::from_static(checksum::type_name(stored.kind)));
    }
}

/// Writes the checksum of a part. The checksum type only applies to whole objects.
pub fn write_part_checksum(headers: &mut HeaderMap, stored: Option<&Checksum>) {
    if let Some(stored) = stored {
        insert(headers, checksum::header_name(stored.algorithm), checksum::text(stored, None));
    }
}
