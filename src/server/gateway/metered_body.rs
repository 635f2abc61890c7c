//! A request or response body that is paced by the request's limits on bytes per second, and by its party's turns at
//! the processor. It holds the request's ticket, so the request is charged for its memory until the body ends.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use onggi_admission::RequestSlot;
use tokio::task::JoinHandle;
use tokio::time::{Sleep, sleep};

use crate::gathered_body::with_held;

/// The bytes that pass in one turn at the processor, which take some tenths of a millisecond of copying, checksums and
/// encryption.
const TURN_BYTES: usize = 256 << 10;

pub struct MeteredBody<B> {
    inner: B,
    slot: Option<RequestSlot>,
    /// Whether the pieces hold the ticket, too. hyper drops a body when it has the last piece, which it may not be able
    /// to send for a long time.
    has_charged_pieces: bool,
    is_response: bool,
    /// Bytes that were taken from `inner` and not passed on yet.
    rest: Bytes,
    /// How many bytes of `rest` are counted already, and the pause after which they pass.
    due: Option<(usize, Pin<Box<Sleep>>)>,
    /// Bytes that have passed since the last turn.
    passed: usize,
    turn: Option<JoinHandle<()>>,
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

impl<B> MeteredBody<B> {
    pub fn for_request(inner: B, slot: Option<RequestSlot>) -> Self {
        let rest = Bytes::new();
        Self { inner, slot, has_charged_pieces: false, is_response: false, rest, due: None, passed: 0, turn: None }
    }

    pub fn for_response(inner: B, slot: Option<RequestSlot>, has_charged_pieces: bool) -> Self {
        let body = Self { has_charged_pieces, is_response: true, ..Self::for_request(inner, slot) };
        body.set_sending(true);
        body
    }

    fn set_sending(&self, is_sending: bool) {
        if let Some(slot) = self.slot.as_ref()
            && self.is_response
        {
            slot.set_sending(is_sending);
        }
    }

    /// Returns `Ready` when the next piece may be worked on.
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.passed >= TURN_BYTES {
            (self.passed, self.turn) = (0, self.slot.as_ref().and_then(RequestSlot::next_turn));
        }
        if let Some(turn) = &mut self.turn {
            // It fails only when the runtime stops.
            let _ = ready!(Pin::new(turn).poll(cx));
            self.turn = None;
        }
        Poll::Ready(())
    }

    /// Returns how many bytes of `rest` may pass now.
    fn poll_pace(&mut self, cx: &mut Context<'_>) -> Poll<usize> {
        let Some(slot) = &self.slot else { return Poll::Ready(self.rest.len()) };
        let (bytes, mut pause) = match self.due.take() {
            Some(due) => due,
            None => match slot.pace(self.rest.len()) {
                (bytes, wait) if wait.is_zero() => return Poll::Ready(bytes),
                (bytes, wait) => (bytes, Box::pin(sleep(wait))),
            },
        };
        if pause.as_mut().poll(cx).is_ready() {
            return Poll::Ready(bytes);
        }
        self.due = Some((bytes, pause));
        Poll::Pending
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for MeteredBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = &mut *self;
        this.set_sending(false);
        if this.rest.is_empty() {
            ready!(this.poll_turn(cx));
            this.rest = match ready!(Pin::new(&mut this.inner).poll_frame(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => data,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                ended => {
                    this.set_sending(true);
                    return Poll::Ready(ended);
                }
            };
        }
        let count = ready!(this.poll_pace(cx));
        this.passed += count;
        this.set_sending(true);
        // An empty rest of a split could keep the whole piece in memory, and with it the permit of a reader.
        let bytes = if count == this.rest.len() { std::mem::take(&mut this.rest) } else { this.rest.split_to(count) };
        Poll::Ready(Some(Ok(Frame::data(if this.has_charged_pieces {
            Bytes::from_owner(ChargedPiece { bytes, _slot: this.slot.clone() })
        } else {
            bytes
        }))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        with_held(&self.inner.size_hint(), self.rest.len())
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, stream};
    use http_body_util::{BodyExt, Full, StreamBody};
    use onggi_admission::memory::MemoryPlan;
    use onggi_admission::ticket::{self, Sender};
    use onggi_admission::{Admission, Arrival, Shares};
    use onggi_cluster::id::UserId;
    use onggi_cluster::metadata::rate_limit::{RateLimitRecord, RateSubject};
    use onggi_config::Config;
    use tokio::time::Instant;

    use super::*;
    use crate::activity::Activity;

    #[tokio::test(start_paused = true)]
    async fn only_the_long_bodies_of_a_busy_party_wait_for_turns_and_only_beside_another_party() {
        let config = Config::default();
        let shares = Shares::new(&MemoryPlan::from_config(&config));
        let admission = Admission::new(&config.gateway, config.gateway.connections_max, shares);
        let arrival = Arrival { address: [127, 0, 0, 1].into(), may_wait: true, is_for_operators: false };
        let body_of = async |user: u64| {
            let slot = admission.admit(Activity::new(), arrival);
            ticket::with_ticket(slot.clone(), ticket::admit(Sender::User(UserId(user)))).await.unwrap();
            let piece = || Ok::<_, std::convert::Infallible>(Frame::data(Bytes::from(vec![0; TURN_BYTES])));
            MeteredBody::for_request(StreamBody::new(stream::repeat_with(piece)), slot)
        };
        fn pieces_at_once(body: &mut (impl Body + Unpin)) -> usize {
            (0..3).take_while(|_| body.frame().now_or_never().is_some()).count()
        }
        let mut busy = Vec::new();
        for _ in 0..200 {
            busy.push(body_of(2).await);
        }
        assert_eq!(pieces_at_once(&mut busy[0]), 3);
        let mut light = body_of(3).await;
        assert!(busy[1..].iter_mut().all(|body| pieces_at_once(body) == 1));
        assert_eq!(pieces_at_once(&mut light), 3);
        assert!(busy[199].frame().await.is_some(), "bodies that are not polled again keep no turn");
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_over_the_limit_is_slow_and_whole() {
        let config = Config::default();
        let ana = UserId(2);
        let shares = Shares::new(&MemoryPlan::from_config(&config));
        let subject = RateSubject::User(ana);
        let limit = RateLimitRecord { subject, requests_per_second: None, bytes_per_second: Some(1000) };
        shares.set_rate_limits(vec![limit]);
        let arrival = Arrival { address: [127, 0, 0, 1].into(), may_wait: true, is_for_operators: false };
        let admission = Admission::new(&config.gateway, config.gateway.connections_max, shares);
        let slot = admission.admit(Activity::new(), arrival);
        ticket::with_ticket(slot.clone(), ticket::admit(Sender::User(ana))).await.unwrap();

        let whole = (0..100_000).map(|at: u32| at as u8).collect::<Bytes>();
        let began = Instant::now();
        let mut body = MeteredBody::for_response(Full::new(whole.clone()), slot, true);
        let first = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert_eq!((first.len(), body.size_hint().exact(), body.is_end_stream()), (125, Some(99_875), false));
        assert_eq!(body.collect().await.unwrap().to_bytes(), whole.slice(125..));
        assert_eq!(began.elapsed().as_secs(), 99, "the first second is saved up");
    }
}
