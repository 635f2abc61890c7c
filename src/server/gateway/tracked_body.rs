//! Tracked body: a response body that reports its end and the number of bytes sent.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes};
use hyper::body::{Body, Frame, SizeHint};
use tokio::time::{Sleep, sleep};

use crate::activity::{Activity, ReadGuard};
use crate::connection::BoxError;

/// Called once, when the body is dropped: sent completely, failed, or abandoned by the client.
pub trait OnEnd: Unpin {
    fn ended(&mut self, bytes_sent: u64, complete: bool);
}

pub struct TrackedBody<B, E: OnEnd> {
    inner: Pin<Box<B>>,
    on_end: E,
    /// The `Content-Length`. With one, the connection does not poll the body for its end.
    declared: Option<u64>,
    bytes_sent: u64,
    complete: bool,
}

impl<B: Body, E: OnEnd> TrackedBody<B, E> {
    pub fn new(inner: B, declared: Option<u64>, on_end: E) -> Self {
        let complete = inner.is_end_stream();
        Self { inner: Box::pin(inner), on_end, declared, bytes_sent: 0, complete }
    }
}

impl<B: Body<Data = Bytes>, E: OnEnd> Body for TrackedBody<B, E> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let polled = self.inner.as_mut().poll_frame(cx);
        match &polled {
            Poll::Ready(Some(Ok(frame))) => {
                self.bytes_sent += frame.data_ref().map_or(0, |data| data.remaining() as u64);
                self.complete = self.inner.is_end_stream() || self.declared == Some(self.bytes_sent);
            }
            Poll::Ready(Some(Err(_))) => self.complete = false,
            Poll::Ready(None) => self.complete = true,
            Poll::Pending => {}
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

impl<B, E: OnEnd> Drop for TrackedBody<B, E> {
    fn drop(&mut self) {
        self.on_end.ended(self.bytes_sent, self.complete);
    }
}

// A request body as it arrives over the connection. It counts the received bytes, and times out a reader that stalls.
// One request of an HTTP/2 connection may stall while others continue, which the activity of the connection as a whole
// does not show.

pub struct IncomingBody<B> {
    inner: B,
    stall_max: Duration,
    bytes_received: Arc<AtomicU64>,
    /// Runs while a reader waits for the next bytes.
    stall: Option<(Pin<Box<Sleep>>, ReadGuard)>,
    connection: Arc<Activity>,
}

impl<B> IncomingBody<B> {
    pub fn new(inner: B, stall_max: Duration, bytes_received: Arc<AtomicU64>, connection: Arc<Activity>) -> Self {
        Self { inner, stall_max, bytes_received, stall: None, connection }
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Body for IncomingBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        if let Poll::Ready(frame) = Pin::new(&mut this.inner).poll_frame(cx) {
            this.stall = None;
            if let Some(Ok(Some(data))) = frame.as_ref().map(|frame| frame.as_ref().map(Frame::data_ref)) {
                this.bytes_received.fetch_add(data.len() as u64, Ordering::Relaxed);
            }
            return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
        }
        let (stall, _) =
            this.stall.get_or_insert_with(|| (Box::pin(sleep(this.stall_max)), this.connection.begin_read()));
        let stalled = |()| Some(Err(format!("the client sent nothing for {} s", this.stall_max.as_secs_f32()).into()));
        stall.as_mut().poll(cx).map(stalled)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::atomic::Ordering;
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use bytes::Bytes;
    use futures::{StreamExt, stream};
    use http_body_util::{BodyExt, StreamBody};
    use hyper::body::Frame;
    use tokio::time::{Instant, sleep};

    use crate::activity::Activity;
    use crate::tracked_body::{IncomingBody, OnEnd, TrackedBody};

    struct EndRecorder(Arc<Mutex<Option<(u64, bool)>>>);

    impl OnEnd for EndRecorder {
        fn ended(&mut self, bytes_sent: u64, complete: bool) {
            *self.0.lock().unwrap() = Some((bytes_sent, complete));
        }
    }

    /// The record of a body of two pieces of 5 bytes, after `polled` polls.
    async fn noted(declared: Option<u64>, polled: usize) -> (u64, bool) {
        let note = Arc::default();
        let pieces = [(); 2].map(|()| Ok::<_, Infallible>(Frame::data(Bytes::from_static(b"hello"))));
        let mut body =
            TrackedBody::new(StreamBody::new(futures::stream::iter(pieces)), declared, EndRecorder(Arc::clone(&note)));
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
    async fn each_piece_has_its_time() {
        let pieces = stream::iter([50, 50, 61]).then(async |seconds| {
            sleep(Duration::from_secs(seconds)).await;
            Ok::<_, Infallible>(Frame::data(Bytes::from_static(b"x")))
        });
        let received = Arc::default();
        let body = StreamBody::new(Box::pin(pieces));
        let mut body = IncomingBody::new(body, Duration::from_secs(60), Arc::clone(&received), Activity::new());
        let began = Instant::now();
        assert!(body.frame().await.unwrap().is_ok());
        assert!(body.frame().await.unwrap().is_ok());
        assert!(body.frame().await.unwrap().is_err());
        assert_eq!(began.elapsed().as_secs(), 160);
        assert_eq!(received.load(Ordering::Relaxed), 2);
    }
}
