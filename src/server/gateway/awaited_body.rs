//! A request body that tells its ticket when it waits for the client, and fails once the request was ended in favour of
//! a lighter party. It reads gathered pieces, so single bytes do not count as progress.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use onggi_admission::RequestSlot;

use crate::connection::BoxError;

const ENDED: &str = "the client stalled while others needed the node";

pub struct AwaitedBody<B> {
    inner: B,
    slot: Option<RequestSlot>,
    /// Whether the ticket was told that the request waits.
    is_waiting: bool,
}

impl<B: Body> AwaitedBody<B> {
    pub fn new(inner: B, slot: Option<&RequestSlot>) -> Self {
        let slot = if inner.is_end_stream() { None } else { slot.cloned() };
        Self { inner, slot, is_waiting: false }
    }
}

impl<B: Body<Data = Bytes, Error = BoxError> + Unpin> Body for AwaitedBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        let polled = Pin::new(&mut this.inner).poll_frame(cx);
        let Some(slot) = &this.slot else { return polled };
        if this.is_waiting || polled.is_pending() {
            if !slot.note_body_read_poll(polled.is_pending().then_some(cx.waker())) {
                this.is_waiting = true;
                return Poll::Ready(Some(Err(ENDED.into())));
            }
            this.is_waiting = polled.is_pending();
        }
        if matches!(polled, Poll::Ready(None)) || this.inner.is_end_stream() {
            slot.body_is_read();
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
