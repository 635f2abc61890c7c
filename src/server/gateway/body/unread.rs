//! Handles a request that is answered before its body was read, or before the client sent it (`Expect: 100-continue`),
//! because it is refused or the body does not matter.
//!
//! A small body that is on its way is read and discarded, and the connection is reused. Otherwise the response
//! announces that the connection closes. This module also limits how long, and how much, is read and discarded before
//! the close, or before the reset of an HTTP/2 stream. hyper sends the interim `100 Continue` when the body is first
//! read. It sends none for an empty body. If the client has asked for one, the response then closes the connection.
//!
//! Invariant: a connection is never reused if it is unknown whether a body follows. hyper would try one more read for a
//! small body, could mistake the start of the client's next request for it, and closes silently if it finds only a
//! part. The next request of a client that reuses connections would then get no response.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONNECTION, EXPECT};
use http::{HeaderValue, Request, Response, StatusCode, Version};
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Frame, SizeHint};
use onggi_tasks::spawn;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Sleep, sleep, timeout};

use crate::body::RequestBody;
use crate::connection::BoxError;

/// The longest body that is drained. Reading a longer one costs more than a new connection.
const DRAINED_BYTES_MAX: usize = 64 * 1024;
/// The longest time for which draining delays the response.
const DRAIN_TIME_MAX: Duration = Duration::from_millis(500);

/// The rest of a request's body, after its API has dropped it.
pub struct UnreadBody<B> {
    /// Where the API's body returns to when it is dropped. `None` if the request has no body.
    slot: Option<SharedBody<B>>,
    /// Whether the client sends the body only after `100 Continue`, which a refusal does not send.
    expects_continue: bool,
    /// Whether this is an HTTP/2 stream. HTTP/2 resets the stream of a refused request and keeps the connection.
    is_http2: bool,
    is_anonymous: bool,
}

type SharedBody<B> = Arc<Mutex<Option<B>>>;

impl<B> UnreadBody<B>
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + Sync + Unpin + 'static,
{
    pub fn wrap_request(request: Request<B>) -> (Request<RequestBody>, Self) {
        let is_http2 = request.version() > Version::HTTP_11;
        let expects_continue = request.headers().contains_key(EXPECT);
        if request.body().is_end_stream() {
            let request = request.map(|body| body.map_err(Into::into).boxed());
            return (request, Self { slot: None, expects_continue, is_http2, is_anonymous: false });
        }
        let slot = SharedBody::default();
        let is_anonymous = !request.headers().contains_key(AUTHORIZATION);
        let unread = Self { slot: Some(slot.clone()), expects_continue, is_http2, is_anonymous };
        let lend = |body| ReturnedBody { body: Some(body), slot }.map_err(Into::into).boxed();
        (request.map(lend), unread)
    }

    pub async fn settle<R>(self, response: &mut Response<R>) {
        let Some(slot) = self.slot else {
            // hyper sends no `100 Continue` for an empty body. Version 1 of the AWS CLI then misreads the response to its
            // next upload on this connection, and waits until its timeout.
            if self.expects_continue && !self.is_http2 {
                announce_close(response);
            }
            return;
        };
        let remaining = slot.lock().take();
        if self.is_http2 {
            let is_refused = response.status().as_u16() >= 400;
            // A success often leaves only the end of the stream unread, which is not worth a task.
            match remaining.filter(|body| !body.is_end_stream() && (is_refused || body.size_hint().lower() > 0)) {
                // A client that is asked for its password may finish this request first. If the response comes earlier,
                // curl 7 waits for ever unless the stream is reset with it.
                Some(body) if self.is_anonymous && response.status() == StatusCode::UNAUTHORIZED => {
                    let ends_soon = !self.expects_continue && body.size_hint().lower() <= LINGER_BYTES_MAX as u64;
                    if ends_soon {
                        linger_on_stream(body).await;
                    }
                }
                Some(body) => drop(spawn(linger_on_stream(body))),
                None => {}
            }
            return;
        }
        let is_read = match remaining {
            Some(body) if body.is_end_stream() => true,
            // An API that knows the length of the content may succeed before it has read the last, empty chunk.
            Some(body) if response.status().is_success() => drain(body).await,
            Some(body) if !self.expects_continue && body.size_hint().exact().is_some() => drain(body).await,
            Some(_) => false,
            // The API still holds the body. After a success, it reads the rest.
            None => response.status().is_success(),
        };
        if !is_read {
            announce_close(response);
        }
    }
}

fn announce_close<R>(response: &mut Response<R>) {
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
}

/// Reads and discards a small body. Returns true if its end was reached.
async fn drain<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin>(body: B) -> bool {
    body.size_hint().lower() <= DRAINED_BYTES_MAX as u64 && discard(body, DRAINED_BYTES_MAX, DRAIN_TIME_MAX).await
}

/// Reads and discards a body until a limit is exceeded. Returns true if its end was reached.
async fn discard<B>(body: B, bytes_max: usize, time_max: Duration) -> bool
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin,
{
    let mut body = Limited::new(body, bytes_max);
    let to_the_end = async {
        while let Some(frame) = body.frame().await {
            if frame.is_err() {
                return false;
            }
        }
        true
    };
    timeout(time_max, to_the_end).await.unwrap_or(false)
}

/// The request's body while the API has it. Dropping it returns the body to the slot that it shares with `UnreadBody`.
struct ReturnedBody<B> {
    body: Option<B>,
    slot: SharedBody<B>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for ReturnedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        match &mut self.body {
            Some(body) => Pin::new(body).poll_frame(cx),
            None => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

impl<B> Drop for ReturnedBody<B> {
    fn drop(&mut self) {
        *self.slot.lock() = self.body.take();
    }
}

// After an early response, the client may still be sending the body. Closing at once would reset the connection, and the
// reset can overtake the response: the client would see a broken pipe instead.

/// The longest time for which a connection lingers. It is enough for a slow client to notice the response, and a
/// lingering connection takes no memory.
const LINGER_MAX: Duration = Duration::from_secs(10);
/// The most bytes that are discarded while lingering, which is more than clients have in flight when they receive the
/// response. A longer body is cut off.
const LINGER_BYTES_MAX: usize = 16 << 20;

/// The longest time for which an HTTP/2 stream lingers. Clients stop sending within a round trip, or never. Meanwhile
/// the stream counts against the connection's limit.
const STREAM_LINGER_MAX: Duration = Duration::from_secs(2);

/// Discards the rest of an HTTP/2 request's body for a while. Dropping the body at once would reset its stream. RFC
/// 9113 §8.1 allows that after the response, but curl before version 8 then reports an error in place of the response.
async fn linger_on_stream<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin>(body: B) {
    discard(body, LINGER_BYTES_MAX, STREAM_LINGER_MAX).await;
}

pub struct Linger {
    deadline: Pin<Box<Sleep>>,
    bytes_left: usize,
}

impl Linger {
    /// Begins to linger. Call this when our side of the connection has been shut down.
    pub fn begin() -> Self {
        Self { deadline: Box::pin(sleep(LINGER_MAX)), bytes_left: LINGER_BYTES_MAX }
    }

    /// Discards incoming bytes. Returns `Ready` when the client has closed its side, too, or a limit is reached.
    pub fn poll<S: AsyncRead + Unpin>(&mut self, stream: &mut S, cx: &mut Context<'_>) -> Poll<()> {
        let mut scratch = [0; 16 << 10];
        while self.bytes_left > 0 && self.deadline.as_mut().poll(cx).is_pending() {
            let mut buffer = ReadBuf::new(&mut scratch);
            match Pin::new(&mut *stream).poll_read(cx, &mut buffer) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() => {
                    self.bytes_left = self.bytes_left.saturating_sub(buffer.filled().len());
                }
                Poll::Ready(_) => break,
            }
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use http_body_util::{Full, StreamBody};
    use tokio::io::AsyncWriteExt;

    use super::*;

    fn put<B: Body>(body: B) -> Request<B> {
        Request::put("/bucket/key").body(body).unwrap()
    }

    async fn closes<B>(request: Request<B>, status: u16) -> bool
    where
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + Sync + Unpin + 'static,
    {
        let (request, unread) = UnreadBody::wrap_request(request);
        drop(request);
        let mut response = Response::builder().status(status).body(()).unwrap();
        unread.settle(&mut response).await;
        response.headers().get("connection").is_some_and(|value| value == "close")
    }

    fn body_with_length(bytes: usize) -> Full<Bytes> {
        Full::new(Bytes::from(vec![b'x'; bytes]))
    }

    #[tokio::test]
    async fn a_small_body_is_drained_and_the_connection_is_kept() {
        assert!(!closes(put(body_with_length(1)), 412).await);
        assert!(!closes(put(body_with_length(1)), 200).await);
        assert!(!closes(put(body_with_length(DRAINED_BYTES_MAX)), 503).await);
    }

    #[tokio::test]
    async fn a_response_before_any_other_body_is_read_closes_the_connection() {
        assert!(closes(put(body_with_length(DRAINED_BYTES_MAX + 1)), 200).await);
        assert!(closes(put(body_with_length(DRAINED_BYTES_MAX + 1)), 412).await);
        let mut held_back = put(body_with_length(1));
        held_back.headers_mut().insert("expect", HeaderValue::from_static("100-continue"));
        assert!(closes(held_back, 412).await);
        let of_unknown_length =
            || StreamBody::new(futures::stream::iter([Ok::<_, !>(Frame::data(Bytes::from_static(b"x")))]));
        assert!(closes(put(of_unknown_length()), 412).await);
        assert!(!closes(put(of_unknown_length()), 200).await);
    }

    #[tokio::test]
    async fn an_empty_body_closes_the_connection_only_if_its_client_has_waited_for_a_continue() {
        let mut request = put(body_with_length(0));
        assert!(!closes(request.clone(), 200).await);
        request.headers_mut().insert("expect", HeaderValue::from_static("100-continue"));
        assert!(closes(request, 200).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_does_not_come_is_not_waited_for() {
        struct PendingBody;
        impl Body for PendingBody {
            type Data = Bytes;
            type Error = !;

            fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, !>>> {
                Poll::Pending
            }

            fn size_hint(&self) -> SizeHint {
                SizeHint::with_exact(5)
            }
        }
        assert!(closes(put(PendingBody), 412).await);
    }

    #[tokio::test]
    async fn other_connections_are_used_again() {
        assert!(!closes(put(body_with_length(0)), 200).await);
        assert!(!closes(put(body_with_length(0)), 404).await);
        let mut http2 = put(body_with_length(1 << 20));
        *http2.version_mut() = Version::HTTP_2;
        assert!(!closes(http2, 412).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_is_not_reset_after_any_early_response() {
        for status in [200, 308, 412] {
            let read = Arc::new(Mutex::new(0));
            let counter = read.clone();
            let count = move |frame: &Frame<Bytes>| *counter.lock() += frame.data_ref().map_or(0, Bytes::len);
            let mut request = put(body_with_length(1 << 20).inspect_frame(count));
            *request.version_mut() = Version::HTTP_2;
            assert!(!closes(request, status).await);
            sleep(STREAM_LINGER_MAX).await;
            assert_eq!(*read.lock(), 1 << 20, "{status}");
        }
    }

    #[tokio::test]
    async fn a_body_that_was_read_before_the_refusal_keeps_the_connection_open() {
        let (request, unread) = UnreadBody::wrap_request(put(body_with_length(1 << 20)));
        assert_eq!(request.into_body().collect().await.unwrap().to_bytes().len(), 1 << 20);
        let mut response = Response::builder().status(400).body(()).unwrap();
        unread.settle(&mut response).await;
        assert_eq!(response.headers().get("connection"), None);
    }

    async fn finish<S: AsyncRead + Unpin>(stream: &mut S) -> usize {
        let mut linger = Linger::begin();
        poll_fn(|cx| linger.poll(stream, cx)).await;
        LINGER_BYTES_MAX - linger.bytes_left
    }

    #[tokio::test(start_paused = true)]
    async fn draining_ends_when_the_client_has_sent_all() {
        let (mut client, mut server) = tokio::io::duplex(1 << 20);
        client.write_all(&[0; 300_000]).await.unwrap();
        drop(client);
        assert_eq!(finish(&mut server).await, 300_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_never_stops_is_cut_off() {
        let (mut client, mut server) = tokio::io::duplex(1 << 16);
        let sender = tokio::spawn(async move { while client.write_all(&[0; 1 << 16]).await.is_ok() {} });
        assert_eq!(finish(&mut server).await, LINGER_BYTES_MAX);
        drop(server);
        sender.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_is_silent_is_not_waited_for_long() {
        let (_client, mut server) = tokio::io::duplex(1);
        assert_eq!(finish(&mut server).await, 0);
    }
}
