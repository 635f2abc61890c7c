//! Slows a body down to its request's limits on bytes per second, and to its party's turns at the processor.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use onggi_admission::RequestSlot;
use tokio::task::JoinHandle;
use tokio::time::{Sleep, sleep};

/// The bytes that pass in one turn at the processor, which take some tenths of a millisecond of copying, checksums and
/// encryption.
const TURN_BYTES: usize = 256 << 10;

/// Holds one piece of a body, and releases it in parts. When it is empty, the body waits for `poll_turn`, reads its next
/// piece, and gives it to `hold`. A request without a slot is not slowed down.
#[derive(Default)]
pub struct Throttle {
    held: Bytes,
    /// How many bytes of `held` are counted already, and the pause after which they pass.
    due: Option<(usize, Pin<Box<Sleep>>)>,
    /// Bytes that have passed since the last turn.
    passed: usize,
    turn: Option<JoinHandle<()>>,
}

impl Throttle {
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    pub fn held_bytes(&self) -> usize {
        self.held.len()
    }

    /// Returns `Ready` when the next piece may be read.
    pub fn poll_turn(&mut self, slot: Option<&RequestSlot>, cx: &mut Context<'_>) -> Poll<()> {
        if self.passed >= TURN_BYTES {
            self.passed = 0;
            self.turn = slot.and_then(RequestSlot::next_turn);
        }
        if let Some(turn) = &mut self.turn {
            // It fails only when the runtime stops.
            let _ = ready!(Pin::new(turn).poll(cx));
            self.turn = None;
        }
        Poll::Ready(())
    }

    pub fn hold(&mut self, piece: Bytes) {
        self.held = piece;
    }

    /// Returns as much of the held piece as may pass now.
    pub fn poll_release(&mut self, slot: Option<&RequestSlot>, cx: &mut Context<'_>) -> Poll<Bytes> {
        let count = match slot {
            Some(slot) => ready!(self.poll_allowed_bytes(slot, cx)),
            None => self.held.len(),
        };
        self.passed += count;
        // An empty rest of a split could keep the whole piece in memory, and with it the permit of a reader.
        Poll::Ready(if count == self.held.len() { std::mem::take(&mut self.held) } else { self.held.split_to(count) })
    }

    fn poll_allowed_bytes(&mut self, slot: &RequestSlot, cx: &mut Context<'_>) -> Poll<usize> {
        let (bytes, mut pause) = match self.due.take() {
            Some(due) => due,
            None => match slot.pace(self.held.len()) {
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

#[cfg(test)]
mod tests {
    use futures::{FutureExt, stream};
    use http_body_util::{BodyExt, Full, StreamBody};
    use hyper::body::{Body, Frame};
    use onggi_admission::memory::MemoryPlan;
    use onggi_admission::ticket::{self, Sender};
    use onggi_admission::{Admission, Arrival, Shares};
    use onggi_cluster::id::UserId;
    use onggi_cluster::metadata::rate_limit::{RateLimitRecord, RateSubject};
    use onggi_config::Config;
    use tokio::time::Instant;

    use super::*;
    use crate::activity::Activity;
    use crate::body::{ReceivedBody, Receiving, Sending, SentBody};

    #[tokio::test(start_paused = true)]
    async fn only_the_long_bodies_of_a_busy_party_wait_for_turns_and_only_beside_another_party() {
        let config = Config::default();
        let shares = Shares::new(&MemoryPlan::from_config(&config));
        let admission = Admission::new(&config.gateway, config.gateway.connections_max, shares);
        let arrival = Arrival { address: [127, 0, 0, 1].into(), may_wait: true, is_for_operators: false };
        let body_of = async |user: u64| {
            let slot = admission.admit(Activity::new(), arrival);
            ticket::with_ticket(slot.clone(), ticket::admit(Sender::User(UserId(user)))).await.unwrap();
            let piece = || Ok::<_, !>(Frame::data(Bytes::from(vec![0; TURN_BYTES])));
            ReceivedBody::new(StreamBody::new(stream::repeat_with(piece)), Receiving { slot, ..Receiving::default() })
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
        let sending = Sending { slot, has_charged_pieces: true, ..Sending::default() };
        let mut body = SentBody::new(Full::new(whole.clone()), sending, ());
        let first = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert_eq!((first.len(), body.size_hint().exact(), body.is_end_stream()), (125, Some(99_875), false));
        assert_eq!(body.collect().await.unwrap().to_bytes(), whole.slice(125..));
        assert_eq!(began.elapsed().as_secs(), 99, "the first second is saved up");
    }
}
