//! A request body that joins small pieces. Each piece keeps a whole read buffer of hyper in memory, so a client that
//! sends byte by byte would take thousands of times what its request is charged for.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

use crate::connection::BoxError;

/// The size of hyper's smallest read buffer.
const PIECE_BYTES_MIN: usize = 8 << 10;
/// This many small pieces pass unchanged, so that an API sees the beginning of a body at once.
const PASSED_MAX: usize = 16;

type Polled = Option<Result<Frame<Bytes>, BoxError>>;

pub struct GatheredBody<B> {
    inner: B,
    passed: usize,
    gathered: Vec<u8>,
    /// What came after the gathered bytes.
    next: Option<Polled>,
}

impl<B> GatheredBody<B> {
    pub fn new(inner: B) -> Self {
        Self { inner, passed: 0, gathered: Vec::new(), next: None }
    }
}

impl<B: Body<Data = Bytes, Error = BoxError> + Unpin> Body for GatheredBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Polled> {
        let this = &mut *self;
        if let Some(next) = this.next.take() {
            return Poll::Ready(next);
        }
        while this.gathered.len() < PIECE_BYTES_MIN && this.next.is_none() {
            let polled = ready!(Pin::new(&mut this.inner).poll_frame(cx));
            match data_of(&polled).filter(|data| data.len() < PIECE_BYTES_MIN) {
                Some(_) if this.passed < PASSED_MAX => {
                    this.passed += 1;
                    return Poll::Ready(polled);
                }
                Some(small) => this.gathered.extend_from_slice(small),
                None if this.gathered.is_empty() => return Poll::Ready(polled),
                None => this.next = Some(polled),
            }
        }
        Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut this.gathered).into()))))
    }

    fn is_end_stream(&self) -> bool {
        self.gathered.is_empty() && !matches!(self.next, Some(Some(_))) && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let next = self.next.as_ref().and_then(data_of).map_or(0, Bytes::len);
        with_held(&self.inner.size_hint(), self.gathered.len() + next)
    }
}

fn data_of(polled: &Polled) -> Option<&Bytes> {
    polled.as_ref()?.as_ref().ok()?.data_ref()
}

/// Adds the bytes that a wrapper has taken from a body and not passed on yet.
pub fn with_held(rest: &SizeHint, held: usize) -> SizeHint {
    let mut all = SizeHint::new();
    all.set_lower(rest.lower().saturating_add(held as u64));
    if let Some(upper) = rest.upper() {
        all.set_upper(upper.saturating_add(held as u64));
    }
    all
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, StreamBody};

    use super::*;

    #[tokio::test]
    async fn single_bytes_are_joined_and_none_is_lost_before_an_error() {
        let sizes: Vec<usize> = [vec![1; PASSED_MAX + PIECE_BYTES_MIN + 5], vec![20_000, 3, 4]].concat();
        let piece = |(at, size): (usize, usize)| Ok(Frame::data(Bytes::from(vec![at as u8; size])));
        let pieces = sizes.iter().copied().enumerate().map(piece).chain([Err(BoxError::from("broken off"))]);
        let mut body = GatheredBody::new(StreamBody::new(futures::stream::iter(pieces)));
        let mut received = Vec::new();
        while let Ok(frame) = body.frame().await.unwrap() {
            received.push(frame.into_data().unwrap());
        }
        let lengths: Vec<usize> = received.iter().map(Bytes::len).collect();
        assert_eq!(lengths, [vec![1; PASSED_MAX], vec![PIECE_BYTES_MIN, 5, 20_000, 7]].concat());
        let sent: Vec<u8> = sizes.iter().enumerate().flat_map(|(at, size)| vec![at as u8; *size]).collect();
        assert_eq!(received.concat(), sent);
    }
}
