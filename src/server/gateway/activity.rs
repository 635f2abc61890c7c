//! Tracks when a connection last transferred bytes of a request or response, and how many requests are in progress.
//! From that it decides when an idle, slow or stalled connection is closed, and how much of a response may be buffered
//! for it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::task::AtomicWaker;
use hyper::body::{Body, Frame, SizeHint};
use onggi_admission::{self as admission, ConnectionShare};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use crate::body::Linger;

/// After a stop, how long a connection without a request stays open for one that is already on its way.
const STOP_GRACE: Duration = Duration::from_secs(1);
/// After a stop, how long a request may wait for a client that neither sends nor accepts anything. Such a client was
/// probably cut off, and must not delay the stop.
const STOP_STALL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub struct ConnectionTimeouts {
    /// The longest time from the first byte of a request to the end of its headers.
    pub headers: Duration,
    pub idle: Duration,
    pub stall: Duration,
}

const NO_HEADERS: u64 = u64::MAX;

/// The activity of one connection, shared by its socket, its requests and its `watch`.
#[derive(Debug)]
pub struct Activity {
    opened: Instant,
    /// Milliseconds from `opened` to the last byte of a request or response, or to the end of a request.
    last_activity_ms: AtomicU64,
    /// Milliseconds from `opened` to the first byte of incomplete request headers; `NO_HEADERS` if there are none.
    headers_started_ms: AtomicU64,
    requests: AtomicUsize,
    /// Requests that wait for a change (long polls). While they wait, neither side has bytes to send.
    waiting: AtomicUsize,
    /// Requests that wait for the client's next bytes.
    reading: AtomicUsize,
    /// Whether a write is blocked because the client is not reading.
    is_write_blocked: AtomicBool,
    has_unread_body: AtomicBool,
    /// HTTP/1 only: bytes of a response that hyper has taken since its buffer was last empty.
    buffered_bytes: AtomicUsize,
    /// Whether the response waits until that buffer is empty.
    awaits_flush: AtomicBool,
    share: ConnectionShare,
    /// Whether admission has closed the connection, and the waker of the connection's task.
    closed: (AtomicBool, AtomicWaker),
}

impl Activity {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            opened: Instant::now(),
            last_activity_ms: AtomicU64::new(0),
            headers_started_ms: AtomicU64::new(NO_HEADERS),
            requests: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            reading: AtomicUsize::new(0),
            is_write_blocked: AtomicBool::new(false),
            has_unread_body: AtomicBool::new(false),
            buffered_bytes: AtomicUsize::new(0),
            awaits_flush: AtomicBool::new(false),
            share: ConnectionShare::default(),
            closed: Default::default(),
        })
    }

    /// Counts a request as in progress. The guard is held from the request's headers to the last byte of its response.
    pub fn begin_request(self: &Arc<Self>) -> RequestGuard {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.headers_started_ms.store(NO_HEADERS, Ordering::Relaxed);
        self.touch();
        RequestGuard(self.clone())
    }

    /// Returns whether no request is in progress.
    pub fn is_idle(&self) -> bool {
        self.requests.load(Ordering::Relaxed) == 0
    }

    /// Returns whether the connection counts towards a party's share of the connections.
    pub fn has_share(&self) -> bool {
        self.share.is_held()
    }

    /// Returns `Ready` once admission closes the connection, to make room for a party that uses fewer resources.
    pub fn poll_closed(&self, cx: &Context<'_>) -> Poll<()> {
        self.closed.1.register(cx.waker());
        if self.closed.0.load(Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
    }

    pub fn age(&self) -> Duration {
        self.opened.elapsed()
    }

    /// Records that a request was answered while its body may still be arriving, so that the connection lingers when it
    /// closes.
    pub fn note_unread_body(&self) {
        self.has_unread_body.store(true, Ordering::Relaxed);
    }

    /// Returns whether the connection was idle or stalled for too long, or its request headers take too long.
    pub fn expired(&self, timeouts: ConnectionTimeouts, stopping: bool) -> bool {
        let since = |ms| self.opened.elapsed().saturating_sub(Duration::from_millis(ms));
        let quiet_time = since(self.last_activity_ms.load(Ordering::Relaxed));
        let requests = self.requests.load(Ordering::Relaxed);
        let waiting = self.waiting.load(Ordering::Relaxed);
        match (requests, waiting) {
            (0, _) => {}
            // Clients need not wait for changes on a node that is stopping, because another node reports them, too.
            _ if stopping && waiting >= requests => return quiet_time > STOP_GRACE,
            _ if stopping && self.awaits_client(requests - waiting) && quiet_time > STOP_STALL => return true,
            (_, 0) => return quiet_time > timeouts.stall,
            _ => return false,
        }
        let headers = self.headers_started_ms.load(Ordering::Relaxed);
        let is_slow = headers != NO_HEADERS && since(headers) > timeouts.headers;
        is_slow || quiet_time > if stopping { STOP_GRACE.min(timeouts.idle) } else { timeouts.idle }
    }

    fn awaits_client(&self, requests: usize) -> bool {
        self.is_write_blocked.load(Ordering::Relaxed) || self.reading.load(Ordering::Relaxed) >= requests
    }

    /// Counts a request as waiting for the client's next bytes, for as long as the guard is held.
    pub fn begin_read(self: &Arc<Self>) -> ReadGuard {
        self.reading.fetch_add(1, Ordering::Relaxed);
        ReadGuard(self.clone())
    }

    pub fn touch(&self) {
        self.last_activity_ms.store(self.now_ms(), Ordering::Relaxed);
    }

    /// Records bytes of HTTP/1: of a request in progress, or of the headers of the next one.
    fn received(&self) {
        let now_ms = self.now_ms();
        self.last_activity_ms.store(now_ms, Ordering::Relaxed);
        if self.is_idle() {
            let began = (NO_HEADERS, now_ms);
            let _ = self.headers_started_ms.compare_exchange(began.0, began.1, Ordering::Relaxed, Ordering::Relaxed);
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.opened.elapsed().as_millis()).unwrap_or(NO_HEADERS - 1)
    }
}

impl admission::Connection for Activity {
    fn wait_begins(&self) {
        self.waiting.fetch_add(1, Ordering::Relaxed);
    }

    fn wait_ends(&self) {
        // Touch first: there was nothing to send during the wait, which must not count as a stall.
        self.touch();
        self.waiting.fetch_sub(1, Ordering::Relaxed);
    }

    fn note_work(&self) {
        self.touch();
    }

    fn share(&self) -> &ConnectionShare {
        &self.share
    }

    fn has_requests(&self) -> bool {
        !self.is_idle()
    }

    fn last_transfer(&self) -> Instant {
        self.opened + Duration::from_millis(self.last_activity_ms.load(Ordering::Relaxed))
    }

    fn close(&self) {
        self.closed.0.store(true, Ordering::Release);
        self.closed.1.wake();
    }
}

#[derive(Debug)]
pub struct RequestGuard(Arc<Activity>);

impl RequestGuard {
    pub fn connection(&self) -> Arc<Activity> {
        self.0.clone()
    }
}

#[derive(Debug)]
pub struct ReadGuard(Arc<Activity>);

impl Drop for ReadGuard {
    fn drop(&mut self) {
        self.0.reading.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0.touch();
        self.0.requests.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A socket that records activity, and lingers at its end if a request body may still be arriving.
pub struct ActiveStream<S> {
    inner: S,
    activity: Arc<Activity>,
    /// For HTTP/2, the parsers of the received and of the sent frames.
    frames: Option<(FrameScanner, FrameScanner)>,
    linger: Option<Linger>,
}

impl<S> ActiveStream<S> {
    pub fn new(inner: S, http2: bool, activity: Arc<Activity>) -> Self {
        let frames = http2.then(|| (FrameScanner::after_preface(), FrameScanner::default()));
        Self { inner, activity, frames, linger: None }
    }

    fn received(&mut self, bytes: &[u8]) {
        match &mut self.frames {
            Some((received, _)) => {
                if received.scan_for_content(bytes) {
                    self.activity.touch();
                }
            }
            None if bytes.is_empty() => {}
            None => self.activity.received(),
        }
    }

    fn sent(&mut self, bytes: &[u8]) {
        if self.frames.as_mut().is_none_or(|(_, sent)| sent.scan_for_content(bytes)) {
            self.activity.touch();
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ActiveStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.inner).poll_read(cx, buffer);
        self.received(&buffer.filled()[before..]);
        polled
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ActiveStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write(cx, bytes);
        self.activity.is_write_blocked.store(polled.is_pending(), Ordering::Relaxed);
        if let Poll::Ready(Ok(written)) = &polled {
            self.sent(&bytes[..*written]);
        }
        polled
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write_vectored(cx, slices);
        self.activity.is_write_blocked.store(polled.is_pending(), Ordering::Relaxed);
        if let Poll::Ready(Ok(written)) = &polled {
            let mut left = *written;
            for slice in slices {
                let sent = left.min(slice.len());
                self.sent(&slice[..sent]);
                left -= sent;
            }
        }
        polled
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // hyper flushes when it has written its buffer. With HTTP/1, it polls the body in the same task.
        self.activity.buffered_bytes.store(0, Ordering::Relaxed);
        if self.activity.awaits_flush.swap(false, Ordering::Relaxed) {
            cx.waker().wake_by_ref();
        }
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.linger.is_none() {
            ready!(Pin::new(&mut this.inner).poll_shutdown(cx))?;
            if !this.activity.has_unread_body.load(Ordering::Relaxed) {
                return Poll::Ready(Ok(()));
            }
        }
        this.linger.get_or_insert_with(Linger::begin).poll(&mut this.inner, cx).map(Ok)
    }
}

/// Once hyper has buffered this many bytes of a response, it gets no more until it has written them.
const BUFFERED_BYTES_MAX: usize = 32 * 1024;

/// A response body that is not read further while its client is behind.
pub struct PacedBody<B> {
    inner: B,
    /// `None` for HTTP/2, where each stream has a limit of its own.
    connection: Option<Arc<Activity>>,
}

impl<B> PacedBody<B> {
    pub fn new(inner: B, connection: Option<Arc<Activity>>) -> Self {
        Self { inner, connection }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for PacedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = &mut *self;
        let Some(connection) = &this.connection else { return Pin::new(&mut this.inner).poll_frame(cx) };
        if connection.buffered_bytes.load(Ordering::Relaxed) >= BUFFERED_BYTES_MAX {
            connection.awaits_flush.store(true, Ordering::Relaxed);
            return Poll::Pending;
        }
        let frame = ready!(Pin::new(&mut this.inner).poll_frame(cx));
        if let Some(Ok(frame)) = &frame {
            connection.buffered_bytes.fetch_add(frame.data_ref().map_or(0, Bytes::len), Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

// Finds out which bytes of an HTTP/2 connection belong to requests and responses (RFC 9113 §4.1). Other frames do not
// count as activity, because programs answer pings by themselves, even when nobody uses the connection.

/// Length of the client's connection preface, which precedes the first frame (§3.4).
const PREFACE_BYTES: usize = 24;

const HEADER_BYTES: usize = 9;

const DATA: u8 = 0;

const HEADERS: u8 = 1;

const CONTINUATION: u8 = 9;

/// The frame parser for one direction of a connection.
#[derive(Debug, Default)]
pub struct FrameScanner {
    header: [u8; HEADER_BYTES],
    header_bytes: usize,
    payload_left: usize,
    is_content: bool,
}

impl FrameScanner {
    pub fn after_preface() -> Self {
        Self { payload_left: PREFACE_BYTES, ..Self::default() }
    }

    /// Parses the next bytes of the connection, and returns whether they contain part of a request or response.
    pub fn scan_for_content(&mut self, mut bytes: &[u8]) -> bool {
        let mut has_content = false;
        while !bytes.is_empty() {
            let taken = match self.payload_left {
                0 => self.take_header(bytes),
                left => {
                    has_content |= self.is_content;
                    let taken = left.min(bytes.len());
                    self.payload_left -= taken;
                    taken
                }
            };
            bytes = &bytes[taken..];
        }
        has_content
    }

    fn take_header(&mut self, bytes: &[u8]) -> usize {
        let missing = &mut self.header[self.header_bytes..];
        let taken = missing.len().min(bytes.len());
        missing[..taken].copy_from_slice(&bytes[..taken]);
        self.header_bytes += taken;
        if self.header_bytes == HEADER_BYTES {
            let [high, middle, low, kind, ..] = self.header;
            self.payload_left = u32::from_be_bytes([0, high, middle, low]) as usize;
            self.is_content = matches!(kind, DATA | HEADERS | CONTINUATION);
            self.header_bytes = 0;
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use bytes::Bytes;
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use hyper::service::service_fn;
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::time::{advance, timeout};

    use crate::activity::{
        ActiveStream, Activity, BUFFERED_BYTES_MAX, ConnectionTimeouts, DATA, FrameScanner, HEADERS, PacedBody,
        STOP_GRACE, STOP_STALL,
    };
    use onggi_admission::Connection;

    fn bounds(idle: u64, stall: u64) -> ConnectionTimeouts {
        ConnectionTimeouts {
            headers: Duration::from_secs(10),
            idle: Duration::from_secs(idle),
            stall: Duration::from_secs(stall),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_in_flight_moves_the_bound_from_idle_to_stall() {
        let activity = Activity::new();
        let bounds = bounds(20, 60);
        advance(Duration::from_secs(30)).await;
        assert!(activity.expired(bounds, false));
        let request = activity.begin_request();
        advance(Duration::from_secs(30)).await;
        assert!(!activity.expired(bounds, false), "the stall timeout applies during a request, not the idle timeout");
        advance(Duration::from_secs(31)).await;
        assert!(activity.expired(bounds, false));
        drop(request);
        assert!(!activity.expired(bounds, false), "the end of a request restarts the idle timeout");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_closes_idle_connections_soon_but_no_request() {
        let activity = Activity::new();
        advance(STOP_GRACE + Duration::from_millis(1)).await;
        let bounds = bounds(60, 60);
        assert!(!activity.expired(bounds, false));
        assert!(activity.expired(bounds, true));
        let _request = activity.begin_request();
        assert!(!activity.expired(bounds, true));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_does_not_wait_for_a_client_that_was_cut_off() {
        let activity = Activity::new();
        let bounds = bounds(60, 60);
        let _uploads = activity.begin_request();
        let _works = activity.begin_request();
        let _read = activity.begin_read();
        advance(STOP_STALL + Duration::from_millis(1)).await;
        assert!(!activity.expired(bounds, true), "the other request does not wait for the client");
        let read = activity.begin_read();
        assert!(activity.expired(bounds, true));
        assert!(!activity.expired(bounds, false));
        drop(read);
        let (_client, server) = duplex(1);
        let mut server = ActiveStream::new(server, false, activity.clone());
        server.write_all(b"x").await.unwrap();
        assert!(timeout(STOP_STALL + Duration::from_secs(1), server.write_all(b"y")).await.is_err());
        assert!(activity.expired(bounds, true), "the client accepts nothing");
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_is_idle_and_a_started_request_must_progress() {
        let activity = Activity::new();
        let bounds = bounds(75, 60);
        let (mut client, server) = duplex(100);
        let mut server = ActiveStream::new(server, false, activity.clone());
        advance(Duration::from_secs(74)).await;
        assert!(!activity.expired(bounds, false), "a load balancer keeps idle connections for later requests");
        for _ in 0..10 {
            client.write_all(b"G").await.unwrap();
            server.read_u8().await.unwrap();
            assert!(!activity.expired(bounds, false));
            advance(Duration::from_millis(1001)).await;
        }
        assert!(activity.expired(bounds, false), "single bytes do not extend the header timeout");
        let request = activity.begin_request();
        client.write_all(b"x").await.unwrap();
        server.read_u8().await.unwrap();
        drop(request);
        advance(Duration::from_secs(74)).await;
        assert!(!activity.expired(bounds, false), "the byte belonged to the request's body, not to new headers");
    }

    #[tokio::test(start_paused = true)]
    async fn pings_are_no_activity_and_waiting_is_no_stall() {
        let activity = Activity::new();
        let bounds = bounds(75, 60);
        let (mut client, server) = duplex(100);
        let mut server = ActiveStream::new(server, true, activity.clone());
        let request = activity.begin_request();
        activity.wait_begins();
        advance(Duration::from_secs(480)).await;
        assert!(!activity.expired(bounds, false));
        assert!(activity.expired(bounds, true));
        activity.wait_ends();
        assert!(!activity.expired(bounds, false), "the response is about to be sent");
        advance(Duration::from_secs(61)).await;
        let ping = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &[0, 0, 8, 6, 1, 0, 0, 0, 0], &[0; 8]].concat();
        client.write_all(&ping).await.unwrap();
        server.read_exact(&mut [0; 41]).await.unwrap();
        server.write_all(&ping[24..]).await.unwrap();
        assert!(activity.expired(bounds, false));
        drop(request);
        assert!(!activity.expired(bounds, false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_is_not_read_ahead_of_a_slow_client() {
        let activity = Activity::new();
        let taken = Arc::new(AtomicUsize::new(0));
        let (mut client, server) = duplex(1024);
        let server = TokioIo::new(ActiveStream::new(server, false, activity.clone()));
        let counter = taken.clone();
        let respond = service_fn(move |_request| {
            let counter = counter.clone();
            let pieces = futures::stream::iter((0..20).map(move |_| {
                counter.fetch_add(1, Ordering::Relaxed);
                Ok::<_, !>(Frame::data(Bytes::from(vec![b'#'; BUFFERED_BYTES_MAX])))
            }));
            let body = PacedBody::new(StreamBody::new(pieces), Some(activity.clone()));
            async { Ok::<_, !>(http::Response::new(body)) }
        });
        tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(server, respond));
        client.write_all(b"GET / HTTP/1.1\r\nconnection: close\r\n\r\n").await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(taken.load(Ordering::Relaxed), 1);
        let mut response = String::new();
        timeout(Duration::from_secs(1), client.read_to_string(&mut response)).await.unwrap().unwrap();
        assert_eq!(response.matches('#').count(), 20 * BUFFERED_BYTES_MAX);
    }

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        let bytes = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&bytes[1..], &[kind, 0, 0, 0, 0, 1], payload].concat()
    }

    #[test]
    fn pings_and_settings_are_no_content() {
        let ping = frame(6, &[0; 8]);
        let settings = frame(4, &[]);
        let window = frame(8, &[0; 4]);
        let mut frames = FrameScanner::after_preface();
        assert!(!frames.scan_for_content(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"));
        for other in [&ping, &settings, &window, &[&ping[..], &settings].concat()] {
            assert!(!frames.scan_for_content(other));
        }
        assert!(frames.scan_for_content(&[&ping[..], &frame(DATA, b"x"), &ping].concat()));
        assert!(!frames.scan_for_content(&ping));
        assert!(frames.scan_for_content(&frame(HEADERS, b"x")));
    }

    #[test]
    fn frames_may_come_byte_by_byte() {
        let mut frames = FrameScanner::default();
        let all = [frame(6, &[0; 8]), frame(DATA, b"abc"), frame(4, &[]), frame(6, &[0; 8])].concat();
        let content = all.iter().filter(|byte| frames.scan_for_content(std::slice::from_ref(byte)));
        assert_eq!(content.copied().collect::<Vec<_>>(), b"abc");
    }
}
