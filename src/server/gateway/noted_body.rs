//! A body that tells the host that a client is being served, when a request or its response begins and with each piece.
//! So a long transfer slows repairs down, and a request that only waits for changes does not.

use std::pin::Pin;
use std::task::{Context, Poll};

use hyper::body::{Body, Frame, SizeHint};
use onggi_cluster::ThisHost;

pub struct NotedBody<B> {
    inner: B,
    /// `None` for the requests of operators, which do not slow repairs down.
    host: Option<ThisHost>,
}

impl<B> NotedBody<B> {
    pub fn new(inner: B, host: Option<ThisHost>) -> Self {
        host.iter().for_each(ThisHost::note_client_activity);
        Self { inner, host }
    }
}

impl<B: Body + Unpin> Body for NotedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let polled = Pin::new(&mut self.inner).poll_frame(cx);
        if polled.is_ready() {
            self.host.iter().for_each(ThisHost::note_client_activity);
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use http_body_util::{BodyExt, Full};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_host_is_busy_when_a_body_begins_and_when_a_piece_passes() {
        let host = ThisHost::default();
        let mut body = NotedBody::new(Full::new(Bytes::from_static(b"piece")), Some(host.clone()));
        assert!(!host.is_idle());
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(host.is_idle(), "the client only waits");
        body.frame().await;
        assert!(!host.is_idle());
    }
}
