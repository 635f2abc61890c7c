//! Serves one client connection, from the TLS handshake to the close: the HTTP version, protocol limits, timeouts of
//! idle and stalled clients, and the graceful shutdown.
//! Invariant: every connection ends, either by itself, by a timeout, or after a stop once its requests are answered.

use std::future::{Future, poll_fn};
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONNECTION;
use http::{HeaderValue, Request, Response};
use hyper::body::{Body, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use onggi_admission::proxies::{Client, Proxies, read_proxy_header};
use onggi_regions::RegionCaller;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_util::sync::CancellationToken;

use crate::activity::{ActiveStream, Activity, ConnectionTimeouts, PacedBody, RequestGuard};
use crate::tls::Handshake;

/// Concurrent HTTP/2 streams per connection: more than any SDK opens, few enough to bound the memory.
const STREAMS_MAX: u32 = 128;
/// Buffer limit of hyper for an HTTP/1 connection. Reads grow to this size while a client fills them, which saves system
/// calls and ACKs. Responses have a lower limit (`PacedBody`), because a thousand slow readers would fill this one.
const BUFFER_BYTES_MAX: usize = 128 * 1024;
/// Replaces `BUFFER_BYTES_MAX` where memory is scarce. A connection keeps its buffer between requests.
const SCARCE_BUFFER_BYTES_MAX: usize = 64 * 1024;
/// The most bytes of a response that the kernel may hold beyond those in flight, where memory is scarce. Otherwise it
/// takes megabytes for each slow reader, which count towards the limit of the cgroup.
const SCARCE_UNSENT_BYTES_MAX: u32 = 64 * 1024;
/// The window of an HTTP/2 stream where memory is scarce. Otherwise it grows to 16 MiB. The connection's window is
/// larger than those of all its streams together, so a stream that waits for memory holds up no other.
const SCARCE_WINDOW_BYTES: u32 = 128 * 1024;
/// A new connection has this time to send its first request, also to a listener that is nearly full.
const FIRST_REQUEST_GRACE: Duration = Duration::from_secs(1);
/// Send buffer limit per HTTP/2 stream, in addition to the piece that is being sent. With hyper's default of 400 KiB, a
/// client that reads nothing would take 50 MiB for its streams.
const STREAM_BUFFER_BYTES_MAX: usize = 64 * 1024;
/// HTTP/1 headers per request; hyper answers 431 to more.
const HEADERS_MAX: usize = 200;
/// The first byte of a TLS connection (RFC 8446 §5.1). No method of HTTP begins with it.
const TLS_HANDSHAKE: u8 = 22;

pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The service behind a listener.
pub trait Service: Clone + Send + Sync + 'static {
    type Body: Body<Data = Bytes, Error: Into<BoxError>> + Unpin + Send + 'static;

    /// Answers a request. The guard is held until the last byte of the response.
    fn call(
        &self,
        request: Request<Incoming>,
        connection: ConnectionInfo,
        guard: RequestGuard,
    ) -> impl Future<Output = Response<Self::Body>> + Send;

    /// Tries to free a connection by closing an idle or stalled one. It is called repeatedly while the listener is
    /// full.
    fn reclaim_connection(&self);
}

/// Facts about a connection that its requests inherit.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionInfo {
    /// The other end of the TCP connection: the client or a proxy.
    pub peer: SocketAddr,
    /// Whether the peer is one of `gateway.trusted_proxies`. It is set for each request, together with `client`.
    pub is_peer_trusted: bool,
    /// The client's address according to the peer's PROXY protocol header, if it sent one.
    pub proxied_address: Option<IpAddr>,
    /// The client that the request comes from.
    pub client: Client,
    pub tls: bool,
    pub tls_version: Option<&'static str>,
    /// Set if the caller is another region: it can only reach `region_api`.
    pub region: Option<RegionCaller>,
}

#[derive(Clone, Debug)]
pub struct ConnectionOptions {
    pub header_bytes_max: usize,
    pub timeouts: ConnectionTimeouts,
    /// The proxies whose connections begin with a PROXY protocol header.
    pub proxy_protocol_peers: Option<Proxies>,
    /// Whether a client that does not begin a TLS handshake is served in plain HTTP.
    pub is_tls_optional: bool,
    pub is_memory_scarce: bool,
}

/// The limit on the open connections of a listener. Cheap to clone.
#[derive(Clone)]
pub struct ConnectionLimit {
    /// One permit for each further connection.
    pub permits: Arc<Semaphore>,
    pub connections_max: usize,
}

impl ConnectionLimit {
    /// Returns whether to close the connection so that others can be accepted: the listener is nearly full, and the
    /// connection belongs to no known sender, or to one who has too many.
    pub(crate) fn should_evict(&self, activity: &Activity) -> bool {
        self.permits.available_permits() <= self.connections_max / 16 && !activity.has_share()
    }
}

/// Sets the options of an accepted socket. Returns the client's address, if a proxy begins the connection with it.
pub(crate) async fn prepare(
    stream: &mut TcpStream,
    peer: SocketAddr,
    options: &ConnectionOptions,
) -> Result<Option<IpAddr>, BoxError> {
    // Header and body of a small response are two writes: without `TCP_NODELAY`, the second waits for the client's
    // delayed ACK.
    stream.set_nodelay(true)?;
    if options.is_memory_scarce {
        // Some sandboxes do not have this option, and the connection works without it.
        let _ = SockRef::from(&*stream).set_tcp_notsent_lowat(SCARCE_UNSENT_BYTES_MAX);
    }
    let expects_proxy_header =
        options.proxy_protocol_peers.as_ref().is_some_and(|proxies| proxies.is_trusted(peer.ip()));
    if !expects_proxy_header {
        return Ok(None);
    }
    Ok(timeout(options.timeouts.headers, read_proxy_header(stream)).await??)
}

/// Serves one accepted socket until it is closed.
pub async fn serve<S: Service>(
    mut stream: TcpStream,
    peer: SocketAddr,
    tls: Option<Handshake>,
    options: &ConnectionOptions,
    limit: ConnectionLimit,
    service: S,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    let proxied_address = prepare(&mut stream, peer, options).await?;
    let mut first = [TLS_HANDSHAKE];
    if options.is_tls_optional {
        timeout(options.timeouts.headers, stream.peek(&mut first)).await??;
    }
    let tls = if first == [TLS_HANDSHAKE] { tls } else { None };
    let client = Client { address: proxied_address.unwrap_or(peer.ip()), is_known: true, over_tls: false };
    let info = ConnectionInfo {
        peer,
        is_peer_trusted: false,
        proxied_address,
        client,
        tls: tls.is_some(),
        tls_version: None,
        region: None,
    };
    match tls {
        None => serve_http(stream, false, info, options, limit, service, stop).await,
        Some(handshake) => {
            let (stream, region) = timeout(options.timeouts.headers, handshake.accept(stream)).await??;
            let http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
            let is_tls_1_3 = stream.get_ref().1.protocol_version() == Some(rustls::ProtocolVersion::TLSv1_3);
            let tls_version = Some(if is_tls_1_3 { "1.3" } else { "1.2" });
            let info = ConnectionInfo { region, tls_version, ..info };
            serve_http(stream, http2, info, options, limit, service, stop).await
        }
    }
}

async fn serve_http<S: Service, I: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
    stream: I,
    http2: bool,
    info: ConnectionInfo,
    options: &ConnectionOptions,
    limit: ConnectionLimit,
    service: S,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    let activity = Activity::new();
    let io = TokioIo::new(ActiveStream::new(stream, http2, activity.clone()));
    let shared_activity = activity.clone();
    // A request clones only these pointers, and so changes no reference count that other connections share.
    let shared_limit = Arc::new(limit.clone());
    let service = Arc::new(service);
    let handle = service_fn(move |request: Request<Incoming>| {
        let guard = shared_activity.begin_request();
        let service = Arc::clone(&service);
        let activity = shared_activity.clone();
        let limit = Arc::clone(&shared_limit);
        // hyper keeps space for this future as long as the connection lives. Boxed, an idle connection does not hold
        // it.
        Box::pin(async move {
            let has_body = !request.body().is_end_stream();
            let mut response = service.call(request, info, guard).await;
            // In HTTP/1, a success closes the connection if it has not read the whole body.
            if has_body && (!response.status().is_success() || response.headers().contains_key(CONNECTION)) {
                activity.note_unread_body();
            }
            if !http2 && limit.should_evict(&activity) {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, !>(response.map(|body| PacedBody::new(body, (!http2).then_some(activity))))
        })
    });
    if http2 {
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .max_header_list_size(u32::try_from(options.header_bytes_max).unwrap_or(u32::MAX))
            .max_concurrent_streams(STREAMS_MAX)
            .adaptive_window(true)
            .max_send_buf_size(STREAM_BUFFER_BYTES_MAX)
            // Detects clients that disappeared without closing the connection, also while a request waits.
            .keep_alive_interval(options.timeouts.idle / 2)
            .keep_alive_timeout(options.timeouts.headers);
        if options.is_memory_scarce {
            builder
                .initial_stream_window_size(SCARCE_WINDOW_BYTES)
                .initial_connection_window_size(2 * STREAMS_MAX * SCARCE_WINDOW_BYTES);
        }
        let connection = builder.serve_connection(io, handle);
        watch(connection, |running| running.graceful_shutdown(), &activity, options.timeouts, &limit, stop).await
    } else {
        let buffer_bytes_max = if options.is_memory_scarce { SCARCE_BUFFER_BYTES_MAX } else { BUFFER_BYTES_MAX };
        let mut builder = http1::Builder::new();
        builder
            // hyper's timeout would also end connections that are idle between two requests; `Activity` distinguishes
            // them.
            .header_read_timeout(None)
            .max_buf_size(buffer_bytes_max.max(options.header_bytes_max))
            .max_header_size(options.header_bytes_max)
            .max_headers(HEADERS_MAX);
        let connection = builder.serve_connection(io, handle);
        watch(connection, |running| running.graceful_shutdown(), &activity, options.timeouts, &limit, stop).await
    }
}

/// Runs a connection, and closes it when it was idle or stalled for too long, is evicted from a full listener, or is
/// reclaimed by admission.
async fn watch<C: Future<Output = Result<(), hyper::Error>>>(
    connection: C,
    graceful_shutdown: impl Fn(Pin<&mut C>),
    activity: &Arc<Activity>,
    timeouts: ConnectionTimeouts,
    limit: &ConnectionLimit,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    let mut connection = pin!(connection);
    let is_evictable = || activity.is_idle() && activity.age() >= FIRST_REQUEST_GRACE;
    let mut stopping = false;
    let shortest = timeouts.idle.min(timeouts.stall).min(timeouts.headers);
    let mut check = interval((shortest / 4).clamp(Duration::from_millis(50), Duration::from_secs(5)));
    check.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            ended = connection.as_mut() => return ended.map_err(BoxError::from),
            () = poll_fn(|cx| activity.poll_closed(cx)) => return Ok(()),
            () = stop.cancelled(), if !stopping => {}
            _ = check.tick() => {
                if activity.expired(timeouts, stopping) {
                    if stopping || !activity.is_idle() {
                        return Ok(());
                    }
                    // A request may be on its way: a graceful shutdown tells an HTTP/2 client whether it will still be
                    // answered.
                    activity.touch();
                } else if stopping || !is_evictable() || !limit.should_evict(activity) {
                    continue;
                }
            }
        }
        stopping = true;
        graceful_shutdown(connection.as_mut());
        check = interval(Duration::from_millis(50));
    }
}
