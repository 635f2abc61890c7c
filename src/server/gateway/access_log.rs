//! Access log: one log line and one metrics observation per request, written when its response has ended. The request
//! is then also reported to the list of recent requests, the audit log and the traces.
//!
//! Invariant: the query is never logged, because presigned URLs carry their signature there; nor is the token of a
//! share link.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use http::{Method, Request, StatusCode};
use onggi_observability::access::Note;
use onggi_observability::export;
use onggi_observability::metrics::{Metrics, Observation};
use onggi_observability::recent::{self, Finished, Recent};
use onggi_observability::traces::Traced;
use parking_lot::Mutex;

use crate::activity::RequestGuard;
use crate::body::OnEnd;
use crate::connection::ConnectionInfo;
use crate::front::OperationName;

/// Observers that are called after each request.
pub struct Observers {
    pub metrics: Arc<Metrics>,
    pub recent: Arc<Recent>,
}

/// An extension's observer of one request.
pub trait RequestObserver: Send + Sync {
    fn ended(self: Box<Self>, request: &EndedRequest);
}

pub struct EndedRequest {
    pub status: u16,
    /// `None` if the client disconnected before there was a response.
    pub time_to_response: Option<Duration>,
    pub bytes_received: u64,
    pub bytes_sent: u64,
}

/// Logs and counts a request when it is dropped. It lives from the request's headers to the end of its response, even
/// if the client disconnects in between.
pub struct RequestTracker {
    api: &'static str,
    id: RequestId,
    connection: ConnectionInfo,
    method: Method,
    path: String,
    started: Instant,
    observers: Arc<Observers>,
    pub(crate) observer: Option<Box<dyn RequestObserver>>,
    traced: Option<Traced>,
    note: Arc<Mutex<Note>>,
    bytes_received: Arc<AtomicU64>,
    /// The status and the operation of the response. `None` if the client disconnected before there was one.
    response: Option<(u16, &'static str)>,
    time_to_response: Option<Duration>,
    bytes_sent: u64,
    complete: bool,
    _guard: RequestGuard,
}

impl RequestTracker {
    pub fn begin<B>(
        api: &'static str,
        id: RequestId,
        connection: ConnectionInfo,
        request: &Request<B>,
        observers: Arc<Observers>,
        guard: RequestGuard,
    ) -> Self {
        observers.metrics.request_begins(api);
        let note = Note { request_id: export::audit().map(|_| id.to_string()), ..Note::default() };
        Self {
            api,
            id,
            connection,
            method: request.method().clone(),
            path: redact_path(request.uri().path()),
            started: Instant::now(),
            observers,
            observer: None,
            traced: export::traces().and_then(|traces| traces.sample(request.headers())),
            note: Arc::new(Mutex::new(note)),
            bytes_received: Arc::default(),
            response: None,
            time_to_response: None,
            bytes_sent: 0,
            complete: false,
            _guard: guard,
        }
    }

    /// Returns the note in which the API records the user, access key and error code.
    pub fn note(&self) -> Arc<Mutex<Note>> {
        self.note.clone()
    }

    /// Returns the counter of the request body's bytes.
    pub fn bytes_received(&self) -> Arc<AtomicU64> {
        self.bytes_received.clone()
    }

    pub fn record_response(&mut self, status: StatusCode, operation: Option<OperationName>) {
        let operation = operation.map(|name| name.0).or_else(|| self.note.lock().operation);
        self.response = Some((status.as_u16(), operation.unwrap_or("unknown")));
        self.time_to_response = Some(self.started.elapsed());
    }

    fn notify_observers(&self, status: u16, operation: &'static str, elapsed: Duration, note: &Note) {
        // An operator who watches the live requests would otherwise see little but the requests of that watch.
        let is_watching = operation == "admin" && status == 200 && self.path == "/admin/v1/requests";
        if is_watching || matches!(operation, "healthz" | "readyz" | "metrics" | "console") {
            return;
        }
        let bytes_received = self.bytes_received.load(Ordering::Relaxed);
        // An open overview would otherwise count its own requests.
        if operation != "admin" {
            let now_ms = recent::unix_ms(SystemTime::now());
            self.observers.recent.traffic.count(now_ms, status, bytes_received, self.bytes_sent);
        }
        let finished = || Finished {
            time_ms: recent::unix_ms(SystemTime::now() - elapsed),
            host: None,
            request_id: self.id.to_string(),
            api: self.api.to_owned(),
            operation: operation.to_owned(),
            method: self.method.to_string(),
            path: self.path.clone(),
            status,
            error_code: note.error_code.as_deref().map(str::to_owned),
            user: note.user.clone(),
            access_key: note.access_key.clone(),
            client: self.connection.client.address.to_string(),
            bytes_received,
            bytes_sent: self.bytes_sent,
            ms: elapsed.as_millis() as u64,
        };
        let is_slow = !note.waits && recent::is_slow(self.time_to_response.unwrap_or(elapsed), bytes_received);
        self.observers.recent.add(status, is_slow, finished);
        if let Some(audit) = export::audit() {
            audit.request(status, self.api == "s3" && !self.method.is_safe(), note, finished);
        }
        if let (Some(traces), Some(traced)) = (export::traces(), &self.traced) {
            traces.request(traced, self.started, note, &finished());
        }
    }
}

impl OnEnd for RequestTracker {
    fn ended(&mut self, bytes_sent: u64, complete: bool) {
        self.bytes_sent = bytes_sent;
        self.complete = complete;
    }
}

impl Drop for RequestTracker {
    fn drop(&mut self) {
        let elapsed = self.started.elapsed();
        let (status, operation) = self.response.unwrap_or((CLIENT_CLOSED, "unknown"));
        self.observers.metrics.request_ends(&Observation {
            api: self.api,
            operation,
            status,
            elapsed,
            bytes_sent: self.bytes_sent,
        });
        let bytes_received = self.bytes_received.load(Ordering::Relaxed);
        if bytes_received > 0 && self.api == "s3" && operation != "admin" {
            self.observers.metrics.count_s3_bytes_received(bytes_received);
        }
        if let Some(observer) = self.observer.take() {
            let time_to_response = self.time_to_response;
            observer.ended(&EndedRequest { status, time_to_response, bytes_received, bytes_sent: self.bytes_sent });
        }
        let note = std::mem::take(&mut *self.note.lock());
        self.notify_observers(status, operation, elapsed, &note);
        let Note { user, access_key, error_code, .. } = note;
        tracing::info!(
            target: "onggi::access",
            request_id = %self.id,
            api = self.api,
            client = %Address(self.connection.client.address),
            peer = %Address(self.connection.peer),
            user,
            access_key,
            method = %self.method,
            path = self.path,
            operation,
            status,
            error_code = error_code.as_deref(),
            bytes_received = self.bytes_received.load(Ordering::Relaxed),
            bytes_sent = self.bytes_sent,
            complete = self.complete,
            ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
            "request"
        );
    }
}

/// Displays an address as the standard library does, which takes several times as long for IPv4.
struct Address<T>(T);

impl fmt::Display for Address<IpAddr> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let IpAddr::V4(address) = self.0 else { return write!(f, "{}", self.0) };
        let mut text = [b'.'; 16];
        let mut end = 0;
        for octet in address.octets() {
            for unit in [100, 10, 1] {
                if octet >= unit || unit == 1 {
                    text[end] = b'0' + octet / unit % 10;
                    end += 1;
                }
            }
            end += 1;
        }
        f.write_str(std::str::from_utf8(&text[..end - 1]).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Display for Address<SocketAddr> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_ipv4() { write!(f, "{}:{}", Address(self.0.ip()), self.0.port()) } else { write!(f, "{}", self.0) }
    }
}

/// Removes the token of a share link or temporary link: whoever knows it has access.
fn redact_path(path: &str) -> String {
    for prefix in ["/s/", "/t/"] {
        if let Some(rest) = path.strip_prefix(prefix) {
            return format!("{prefix}-{}", rest.find('/').map_or("", |end| &rest[end..]));
        }
    }
    path.to_owned()
}

/// The status, in logs and metrics, of a request whose client disconnected first, as in nginx. It is never sent.
const CLIENT_CLOSED: u16 = 499;

// Request ID: identifies a request in its response, log lines and errors.

/// Written as 16 upper-case hex digits, as in S3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId(u64);

impl RequestId {
    pub fn random() -> Self {
        Self(rand::random())
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Each request writes its ID three times, and `{:016X}` is slow.
        let digit = |index: usize| b"0123456789ABCDEF"[((self.0 >> (60 - 4 * index)) & 0xf) as usize];
        let digits: [u8; 16] = std::array::from_fn(digit);
        f.write_str(std::str::from_utf8(&digits).map_err(|_| fmt::Error)?)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use crate::access_log::{Address, RequestId, redact_path};

    #[test]
    fn a_request_id_has_sixteen_upper_case_digits() {
        assert_eq!(RequestId(0x0123_4567_89AB_CDEF).to_string(), "0123456789ABCDEF");
    }

    #[test]
    fn addresses_are_written_as_usual() {
        for text in ["0.9.10.99:1", "100.101.200.255:65535", "[::ffff:10.0.0.1]:80", "[fe80::1%2]:9000"] {
            let address: SocketAddr = text.parse().unwrap();
            assert_eq!(Address(address).to_string(), address.to_string());
            assert_eq!(Address(address.ip()).to_string(), address.ip().to_string());
        }
    }

    #[test]
    fn a_share_link_is_not_logged() {
        for (path, logged) in [
            ("/s/onl_AAAA/list", "/s/-/list"),
            ("/s/onl_AAAA", "/s/-"),
            ("/t/AAAA", "/t/-"),
            ("/s/", "/s/-"),
            ("/s", "/s"),
            ("/shared", "/shared"),
            ("/bucket/s/onl_AAAA", "/bucket/s/onl_AAAA"),
        ] {
            assert_eq!(redact_path(path), logged);
        }
    }
}
