//! A response's body on its way to the client. It counts the bytes for the access log, applies the rate limits, and
//! holds the request's slot, so that the request is charged for its memory until the body ends.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use onggi_admission::RequestSlot;
use onggi_cluster::ThisHost;

use crate::body::throttle::Throttle;
use crate::body::with_held;

type Polled<B> = Option<Result<Frame<Bytes>, <B as Body>::Error>>;

/// Called once, when the body is dropped: sent completely, failed, or abandoned by the client.
pub trait OnEnd: Unpin {
    fn ended(&mut self, bytes_sent: u64, complete: bool);
}

/// The limits that apply to a response's body, and those who are told of its progress.
#[derive(Default)]
pub struct Sending {
    /// With a `Content-Length`, the connection does not poll the body for its end.
    pub content_length: Option<u64>,
    /// `None` if no rate limit applies.
    pub slot: Option<RequestSlot>,
    /// Whether the pieces hold the slot, too. hyper drops a body when it has the last piece, which it may not be able to
    /// send for a long time.
    pub has_charged_pieces: bool,
    /// Is told of each piece, so that repairs slow down during a long transfer, but not for a request that only waits
    /// for changes. `None` for the requests of operators.
    pub host: Option<ThisHost>,
}

pub struct SentBody<B, E: OnEnd> {
    inner: B,
    on_end: E,
    bytes_sent: u64,
    is_complete: bool,
    sending: Sending,
    throttle: Throttle,
}

struct ChargedPiece {
    bytes: Bytes,
    _slot: Option<RequestSlot>,
}

impl AsRef<[u8]> for ChargedPiece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl<B: Body<Data = Bytes> + Unpin, E: OnEnd> SentBody<B, E> {
    pub(crate) fn new(inner: B, sending: Sending, on_end: E) -> Self {
        let is_complete = inner.is_end_stream();
        let body = Self { inner, on_end, bytes_sent: 0, is_complete, sending, throttle: Throttle::default() };
        body.note_progress();
        body
    }

    /// Records that the client is being served, and that the response waits for its connection from here on.
    fn note_progress(&self) {
        if let Some(slot) = &self.sending.slot {
            slot.set_sending(true);
        }
        if let Some(host) = &self.sending.host {
            host.note_client_activity();
        }
    }

    /// Reads the next piece from the API, and counts its bytes.
    fn poll_api(&mut self, cx: &mut Context<'_>) -> Poll<Polled<B>> {
        let polled = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        match &polled {
            Some(Ok(frame)) => {
                self.bytes_sent += frame.data_ref().map_or(0, |data| data.len() as u64);
                self.is_complete = self.inner.is_end_stream() || self.sending.content_length == Some(self.bytes_sent);
            }
            Some(Err(_)) => self.is_complete = false,
            None => self.is_complete = true,
        }
        Poll::Ready(polled)
    }

    fn poll_throttled(&mut self, cx: &mut Context<'_>) -> Poll<Polled<B>> {
        if self.throttle.is_empty() {
            ready!(self.throttle.poll_turn(self.sending.slot.as_ref(), cx));
            match ready!(self.poll_api(cx)) {
                Some(Ok(frame)) if frame.is_data() => self.throttle.hold(frame.into_data().unwrap_or_default()),
                no_data => return Poll::Ready(no_data),
            }
        }
        let mut piece = ready!(self.throttle.poll_release(self.sending.slot.as_ref(), cx));
        if self.sending.has_charged_pieces {
            piece = Bytes::from_owner(ChargedPiece { bytes: piece, _slot: self.sending.slot.clone() });
        }
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }
}

impl<B: Body<Data = Bytes> + Unpin, E: OnEnd> Body for SentBody<B, E> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Polled<B>> {
        let this = self.get_mut();
        // Until a piece is ready, the response waits for the store or a rate limit, and not for its connection.
        if let Some(slot) = &this.sending.slot {
            slot.set_sending(false);
        }
        let polled = ready!(this.poll_throttled(cx));
        this.note_progress();
        Poll::Ready(polled)
    }

    fn is_end_stream(&self) -> bool {
        self.throttle.is_empty() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        with_held(&self.inner.size_hint(), self.throttle.held_bytes())
    }
}

impl<B, E: OnEnd> Drop for SentBody<B, E> {
    fn drop(&mut self) {
        self.on_end.ended(self.bytes_sent, self.is_complete);
    }
}

#[cfg(test)]
impl OnEnd for () {
    fn ended(&mut self, _bytes_sent: u64, _complete: bool) {}
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use http_body_util::{BodyExt, Full, StreamBody};

    use super::*;

    struct EndRecorder(Arc<Mutex<Option<(u64, bool)>>>);

    impl OnEnd for EndRecorder {
        fn ended(&mut self, bytes_sent: u64, complete: bool) {
            *self.0.lock().unwrap() = Some((bytes_sent, complete));
        }
    }

    /// The record of a body of two pieces of 5 bytes, after `polled` polls.
    async fn noted(content_length: Option<u64>, polled: usize) -> (u64, bool) {
        let note = Arc::default();
        let pieces = [(); 2].map(|()| Ok::<_, !>(Frame::data(Bytes::from_static(b"hello"))));
        let sending = Sending { content_length, ..Sending::default() };
        let on_end = EndRecorder(Arc::clone(&note));
        let mut body = SentBody::new(StreamBody::new(futures::stream::iter(pieces)), sending, on_end);
        for _ in 0..polled {
            let _ = body.frame().await;
        }
        drop(body);
        let noted = note.lock().unwrap().take();
        noted.unwrap()
    }

    #[tokio::test]
    async fn a_body_is_complete_at_its_end_or_at_its_declared_length() {
        assert_eq!(noted(Some(10), 1).await, (5, false));
        assert_eq!(noted(Some(10), 2).await, (10, true), "the connection does not poll again");
        assert_eq!(noted(None, 2).await, (10, false), "there may be more");
        assert_eq!(noted(None, 3).await, (10, true));
    }

    #[tokio::test(start_paused = true)]
    async fn a_host_is_busy_when_a_response_begins_and_when_a_piece_passes() {
        let host = ThisHost::default();
        let sending = Sending { host: Some(host.clone()), ..Sending::default() };
        let mut body = SentBody::new(Full::new(Bytes::from_static(b"piece")), sending, ());
        assert!(!host.is_idle());
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(host.is_idle(), "the client only waits");
        body.frame().await;
        assert!(!host.is_idle());
    }
}
