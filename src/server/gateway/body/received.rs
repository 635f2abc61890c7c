//! A request's body as it arrives from the client. Each piece goes through four steps:
//!
//! 1. `poll_client` counts its bytes, and times out a client that stalls.
//! 2. `poll_gathered` joins small pieces.
//! 3. `poll_watched` tells admission when the request waits for its client. It comes after step 2, so that single bytes do
//!    not count as progress.
//! 4. `poll_frame` applies the rate limits.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use onggi_admission::RequestSlot;
use onggi_cluster::ThisHost;
use tokio::time::{Sleep, sleep};

use crate::activity::{Activity, ReadGuard};
use crate::body::throttle::Throttle;
use crate::body::with_held;
use crate::connection::BoxError;

/// The size of hyper's smallest read buffer.
const PIECE_BYTES_MIN: usize = 8 << 10;
/// This many small pieces pass unchanged, so that an API sees the beginning of a body at once.
const UNGATHERED_PIECES_MAX: usize = 16;

const ENDED: &str = "the client stalled while others needed the machine";

type Polled = Option<Result<Frame<Bytes>, BoxError>>;

/// The limits that apply to a request's body, and those who are told of its progress.
pub struct Receiving {
    /// The longest wait for the next bytes. One request of an HTTP/2 connection may stall while others continue, which
    /// the activity of the connection as a whole does not show.
    pub stall_max: Duration,
    pub bytes_received: Arc<AtomicU64>,
    pub connection: Arc<Activity>,
    /// `None` if the request was not admitted.
    pub slot: Option<RequestSlot>,
    /// Is told of each piece, so that repairs slow down during a long transfer. `None` for the requests of operators.
    pub host: Option<ThisHost>,
}

pub struct ReceivedBody<B> {
    inner: B,
    /// Whether the request came without a body.
    is_absent: bool,
    /// Runs while a reader waits for the next bytes.
    stall: Option<(Pin<Box<Sleep>>, ReadGuard)>,
    ungathered_pieces: usize,
    gathered: Vec<u8>,
    /// What came after the gathered bytes.
    after_gathered: Option<Polled>,
    /// Whether admission was told that the request waits.
    is_waiting: bool,
    throttle: Throttle,
    receiving: Receiving,
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> ReceivedBody<B> {
    pub fn new(inner: B, receiving: Receiving) -> Self {
        if let Some(host) = &receiving.host {
            host.note_client_activity();
        }
        Self {
            is_absent: inner.is_end_stream(),
            inner,
            stall: None,
            ungathered_pieces: 0,
            gathered: Vec::new(),
            after_gathered: None,
            is_waiting: false,
            throttle: Throttle::default(),
            receiving,
        }
    }

    /// Reads the next piece from the connection. Fails if the client sends nothing for `stall_max`.
    fn poll_client(&mut self, cx: &mut Context<'_>) -> Poll<Polled> {
        let Receiving { stall_max, bytes_received, connection, host, .. } = &self.receiving;
        let Poll::Ready(frame) = Pin::new(&mut self.inner).poll_frame(cx) else {
            let (timer, _) = self.stall.get_or_insert_with(|| (Box::pin(sleep(*stall_max)), connection.begin_read()));
            ready!(timer.as_mut().poll(cx));
            let message = format!("the client sent nothing for {} s", stall_max.as_secs_f32());
            return Poll::Ready(Some(Err(message.into())));
        };
        self.stall = None;
        if let Some(host) = host {
            host.note_client_activity();
        }
        let polled: Polled = frame.map(|frame| frame.map_err(Into::into));
        if let Some(data) = data_of(&polled) {
            bytes_received.fetch_add(data.len() as u64, Ordering::Relaxed);
        }
        Poll::Ready(polled)
    }

    /// Joins small pieces. Each piece keeps a whole read buffer of hyper in memory, so a client that sends byte by byte
    /// would take thousands of times what its request is charged for.
    fn poll_gathered(&mut self, cx: &mut Context<'_>) -> Poll<Polled> {
        if let Some(polled) = self.after_gathered.take() {
            return Poll::Ready(polled);
        }
        while self.gathered.len() < PIECE_BYTES_MIN && self.after_gathered.is_none() {
            let polled = ready!(self.poll_client(cx));
            match data_of(&polled).filter(|data| data.len() < PIECE_BYTES_MIN) {
                Some(_) if self.ungathered_pieces < UNGATHERED_PIECES_MAX => {
                    self.ungathered_pieces += 1;
                    return Poll::Ready(polled);
                }
                Some(small) => self.gathered.extend_from_slice(small),
                None if self.gathered.is_empty() => return Poll::Ready(polled),
                None => self.after_gathered = Some(polled),
            }
        }
        Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.gathered).into()))))
    }

    /// Tells admission when the request waits for its client, and when the body ends. Fails once admission has ended the
    /// request in favour of a lighter party.
    fn poll_watched(&mut self, cx: &mut Context<'_>) -> Poll<Polled> {
        let polled = self.poll_gathered(cx);
        let Some(slot) = &self.receiving.slot else { return polled };
        if self.is_absent {
            return polled;
        }
        if self.is_waiting || polled.is_pending() {
            if !slot.note_body_read_poll(polled.is_pending().then_some(cx.waker())) {
                self.is_waiting = true;
                return Poll::Ready(Some(Err(ENDED.into())));
            }
            self.is_waiting = polled.is_pending();
        }
        if matches!(polled, Poll::Ready(None)) || self.is_end_stream() {
            slot.mark_body_read();
        }
        polled
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Body for ReceivedBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Polled> {
        let this = self.get_mut();
        if this.throttle.is_empty() {
            ready!(this.throttle.poll_turn(this.receiving.slot.as_ref(), cx));
            match ready!(this.poll_watched(cx)) {
                Some(Ok(frame)) if frame.is_data() => this.throttle.hold(frame.into_data().unwrap_or_default()),
                no_data => return Poll::Ready(no_data),
            }
        }
        let piece = ready!(this.throttle.poll_release(this.receiving.slot.as_ref(), cx));
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.throttle.is_empty()
            && self.gathered.is_empty()
            && !matches!(self.after_gathered, Some(Some(_)))
            && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let after_gathered = self.after_gathered.as_ref().and_then(data_of).map_or(0, Bytes::len);
        with_held(&self.inner.size_hint(), self.throttle.held_bytes() + self.gathered.len() + after_gathered)
    }
}

fn data_of(polled: &Polled) -> Option<&Bytes> {
    polled.as_ref()?.as_ref().ok()?.data_ref()
}

#[cfg(test)]
impl Default for Receiving {
    fn default() -> Self {
        Self {
            stall_max: Duration::from_secs(60),
            bytes_received: Arc::default(),
            connection: Activity::new(),
            slot: None,
            host: None,
        }
    }
}

#[cfg(test)]
mod tests {

    use futures::{StreamExt, stream};
    use http_body_util::{BodyExt, Full, StreamBody};
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_piece_has_its_time() {
        let pieces = stream::iter([50, 50, 61]).then(async |seconds| {
            sleep(Duration::from_secs(seconds)).await;
            Ok::<_, !>(Frame::data(Bytes::from_static(b"x")))
        });
        let receiving = Receiving { stall_max: Duration::from_secs(60), ..Receiving::default() };
        let received = receiving.bytes_received.clone();
        let mut body = ReceivedBody::new(StreamBody::new(Box::pin(pieces)), receiving);
        let began = Instant::now();
        assert!(body.frame().await.unwrap().is_ok());
        assert!(body.frame().await.unwrap().is_ok());
        assert!(body.frame().await.unwrap().is_err());
        assert_eq!(began.elapsed().as_secs(), 160);
        assert_eq!(received.load(Ordering::Relaxed), 2);
    }

    #[tokio::test]
    async fn single_bytes_are_joined_and_none_is_lost_before_an_error() {
        let sizes: Vec<usize> = [vec![1; UNGATHERED_PIECES_MAX + PIECE_BYTES_MIN + 5], vec![20_000, 3, 4]].concat();
        let piece = |(at, size): (usize, usize)| Ok(Frame::data(Bytes::from(vec![at as u8; size])));
        let pieces = sizes.iter().copied().enumerate().map(piece).chain([Err(BoxError::from("broken off"))]);
        let mut body = ReceivedBody::new(StreamBody::new(stream::iter(pieces)), Receiving::default());
        let mut received = Vec::new();
        while let Ok(frame) = body.frame().await.unwrap() {
            received.push(frame.into_data().unwrap());
        }
        let lengths: Vec<usize> = received.iter().map(Bytes::len).collect();
        assert_eq!(lengths, [vec![1; UNGATHERED_PIECES_MAX], vec![PIECE_BYTES_MIN, 5, 20_000, 7]].concat());
        let sent: Vec<u8> = sizes.iter().enumerate().flat_map(|(at, size)| vec![at as u8; *size]).collect();
        assert_eq!(received.concat(), sent);
    }

    #[tokio::test(start_paused = true)]
    async fn a_host_is_busy_when_a_request_begins_and_when_a_piece_passes() {
        let host = ThisHost::default();
        let receiving = Receiving { host: Some(host.clone()), ..Receiving::default() };
        let mut body = ReceivedBody::new(Full::new(Bytes::from_static(b"piece")), receiving);
        assert!(!host.is_idle());
        sleep(Duration::from_secs(1)).await;
        assert!(host.is_idle(), "the client only waits");
        body.frame().await;
        assert!(!host.is_idle());
    }
}
