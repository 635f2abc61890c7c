//! Wire: the encoding of a call between regions in HTTP.
//!
//! ```text
//! the server's greeting, once per connection
//! POST /region/v1/METHOD      body = length of the head u32 ‖ head ‖ object data up to the end
//! 200                         body = the result
//! any other status            body = `RegionFailure` if the content type says so, else the text of a proxy
//!                             header `onggi-fault` = the code of its `RegionFault`, if it has one
//! ```

use std::io;

use axum::body::Body;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::{Stream, StreamExt, TryStreamExt};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use onggi_cluster::{ContentStream, Error, ErrorKind, Result};
use onggi_regions::{RegionFailure, RegionFault, RegionMethod};
use onggi_types::format::Record;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

pub const PATH_PREFIX: &str = "/region/v1/";
/// The call that introduces a cluster to another one.
pub const INTRODUCE: &str = "introduce";
/// The call that only checks whether the caller is accepted.
pub const CHECK: &str = "check";
const FAILURE_TYPE: HeaderValue = HeaderValue::from_static("application/vnd.onggi.region-failure");
const FAULT_HEADER: &str = "onggi-fault";
const LENGTH_BYTES: usize = 4;
/// In TLS 1.3, the client considers itself connected before the server has checked its certificate. The server sends
/// this greeting once it has accepted the client, and calls are sent only after it. An error before the greeting
/// therefore means that no call was executed.
const GREETING: &[u8] = b"onggi region 1\n";

pub async fn write_greeting(stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    stream.write_all(GREETING).await?;
    stream.flush().await
}

pub async fn read_greeting(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    let mut greeting = [0; GREETING.len()];
    stream.read_exact(&mut greeting).await?;
    if greeting == GREETING { Ok(()) } else { Err(io::Error::other("the greeting is of an unknown release")) }
}

/// Encodes the head with its length, which precedes the object data.
pub fn encode_head(head: &Bytes) -> Result<Bytes> {
    if head.len() > RegionMethod::HEAD_BYTES_MAX {
        return Err(too_long(head.len()));
    }
    let length = u32::try_from(head.len()).map_err(|_| too_long(head.len()))?;
    let mut encoded = BytesMut::with_capacity(LENGTH_BYTES + head.len());
    encoded.put_u32(length);
    encoded.extend_from_slice(head);
    Ok(encoded.freeze())
}

/// Splits a body into the head and the object data after it.
pub async fn read(body: Body) -> Result<(Bytes, ContentStream)> {
    let mut pieces = body.into_data_stream().map_err(interrupted);
    let mut buffer = BytesMut::new();
    fill(&mut buffer, LENGTH_BYTES, &mut pieces).await?;
    let length = buffer.get_u32() as usize;
    if length > RegionMethod::HEAD_BYTES_MAX {
        return Err(too_long(length));
    }
    fill(&mut buffer, length, &mut pieces).await?;
    let head = buffer.split_to(length).freeze();
    let rest = futures::stream::iter((!buffer.is_empty()).then(|| Ok(buffer.freeze())));
    Ok((head, Box::pin(rest.chain(pieces))))
}

async fn fill(
    buffer: &mut BytesMut,
    bytes: usize,
    pieces: &mut (impl Stream<Item = Result<Bytes>> + Unpin),
) -> Result<()> {
    while buffer.len() < bytes {
        let piece = pieces.try_next().await?;
        let piece =
            piece.ok_or_else(|| Error::new(ErrorKind::Unavailable, "the call ended before the end of its head"))?;
        buffer.extend_from_slice(&piece);
    }
    Ok(())
}

pub fn response(answer: Result<Body>) -> Response<Body> {
    let error = match answer {
        Ok(answer) => return Response::new(answer),
        Err(error) => error,
    };
    let failure = RegionFailure::from(&error);
    let mut response = Response::new(Body::from(failure.to_bytes()));
    *response.status_mut() = match failure.kind {
        ErrorKind::NotFound => StatusCode::NOT_FOUND,
        ErrorKind::Conflict => StatusCode::CONFLICT,
        ErrorKind::NotLeader | ErrorKind::Unavailable | ErrorKind::Overloaded => StatusCode::SERVICE_UNAVAILABLE,
        ErrorKind::Full => StatusCode::INSUFFICIENT_STORAGE,
        ErrorKind::OutcomeUnknown | ErrorKind::Corrupt | ErrorKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    };
    response.headers_mut().insert(CONTENT_TYPE, FAILURE_TYPE);
    if let Some(fault) = failure.fault {
        response.headers_mut().insert(FAULT_HEADER, HeaderValue::from_static(fault.code()));
    }
    response
}

/// Converts a response to the result of the call.
pub fn answer(status: StatusCode, headers: &HeaderMap, body: Bytes) -> Result<Bytes> {
    match status {
        StatusCode::OK => Ok(body),
        _ if headers.get(CONTENT_TYPE) == Some(&FAILURE_TYPE) => {
            let fault = headers.get(FAULT_HEADER).and_then(|code| RegionFault::from_code(code.to_str().ok()?));
            Err(RegionFailure { fault, ..RegionFailure::from_bytes(&body)? }.into())
        }
        // The gateway of the other region refused the request before it read the call.
        StatusCode::SERVICE_UNAVAILABLE => Err(Error::new(ErrorKind::Overloaded, "the region is busy")),
        other => Err(Error::new(ErrorKind::OutcomeUnknown, format!("the region responded with {other}"))),
    }
}

fn interrupted(cause: axum::Error) -> Error {
    Error::caused_by(ErrorKind::Unavailable, "the call was interrupted", cause)
}

fn too_long(bytes: usize) -> Error {
    let max = RegionMethod::HEAD_BYTES_MAX;
    Error::new(ErrorKind::Conflict, format!("the head of the call has {bytes} bytes, more than {max}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn check(pieces: &[&'static [u8]]) -> Result<(Bytes, Vec<u8>)> {
        let pieces: Vec<_> = pieces.iter().map(|piece| Ok::<_, std::io::Error>(Bytes::from_static(piece))).collect();
        let (head, rest) = read(Body::from_stream(futures::stream::iter(pieces))).await?;
        Ok((head, rest.try_collect::<Vec<Bytes>>().await?.concat()))
    }

    #[tokio::test]
    async fn a_call_is_read_however_it_was_fragmented() {
        assert_eq!(&encode_head(&Bytes::from_static(b"head")).unwrap()[..], b"\0\0\0\x04head");
        let expected = (Bytes::from_static(b"head"), b"bytes".to_vec());
        for pieces in [
            &[&b"\0\0\0\x04headbytes"[..]][..],
            &[b"\0\0", b"\0\x04he", b"ad", b"byt", b"es"],
            &[b"\0\0\0\x04", b"head", b"", b"bytes"],
        ] {
            assert_eq!(check(pieces).await.unwrap(), expected);
        }
        assert_eq!(check(&[b"\0\0\0\0"]).await.unwrap(), (Bytes::new(), Vec::new()));
        for cut in [&b""[..], b"\0\0\0", b"\0\0\0\x04hea"] {
            assert_eq!(check(&[cut]).await.unwrap_err().kind(), ErrorKind::Unavailable);
        }
        assert_eq!(check(&[b"\xff\0\0\0"]).await.unwrap_err().kind(), ErrorKind::Conflict);
        assert!(encode_head(&Bytes::from(vec![0; RegionMethod::HEAD_BYTES_MAX + 1])).is_err());
    }

    #[tokio::test]
    async fn an_error_keeps_its_kind_and_text() {
        let response = response(Err(Error::new(ErrorKind::Full, "no space")));
        let (head, body) = response.into_parts();
        let body = axum::body::to_bytes(body, 100).await.unwrap();
        let error = answer(head.status, &head.headers, body.clone()).unwrap_err();
        assert_eq!((error.kind(), error.to_string().as_str()), (ErrorKind::Full, "no space"));
        // The response of a proxy does not prove that the call had no effect.
        assert_eq!(
            answer(StatusCode::BAD_GATEWAY, &HeaderMap::new(), body).unwrap_err().kind(),
            ErrorKind::OutcomeUnknown
        );
    }

    async fn transmit(error: Error) -> Error {
        let (head, body) = response(Err(error)).into_parts();
        answer(head.status, &head.headers, axum::body::to_bytes(body, 100).await.unwrap()).unwrap_err()
    }

    #[tokio::test]
    async fn a_fault_arrives_whatever_its_text_is() {
        for fault in [RegionFault::UnknownMethod, RegionFault::StaleAccounts, RegionFault::PolicyReplaced] {
            let error = transmit(fault.into_error("other words")).await;
            assert_eq!((RegionFault::find(&error), error.to_string().as_str()), (Some(fault), "other words"));
        }
    }

    #[tokio::test]
    async fn the_faults_of_an_older_release_are_recognized_by_their_text() {
        let stale = "the region has already sent newer data about its users";
        for (kind, text, fault) in [
            (ErrorKind::Unavailable, "this release has no such call", Some(RegionFault::UnknownMethod)),
            (ErrorKind::Conflict, stale, Some(RegionFault::StaleAccounts)),
            (ErrorKind::Unavailable, "the node is starting", None),
        ] {
            assert_eq!(RegionFault::find(&transmit(Error::new(kind, text)).await), fault, "{text}");
        }
    }
}
