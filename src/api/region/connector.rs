//! Connects to any node of a region. It chooses among the region's addresses, and backs off after failures.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use http::Uri;
use hyper_rustls::MaybeHttpsStream;
use hyper_util::rt::TokioIo;
use onggi_cluster::peer::explain;
use onggi_cluster::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tower_service::Service;

use crate::{Endpoints, wire};

/// The timeout for a TCP connection. Regions are at most a few hundred milliseconds apart.
const TCP_TIME_MAX: Duration = Duration::from_secs(3);
const TLS_TIME_MAX: Duration = Duration::from_secs(5);
/// Maximum amount of unsent data that the kernel buffers for a connection. By default it buffers several megabytes, so
/// a call would count as written although most of it was still waiting. All calls would then share the link, finish
/// together, and leave the link idle until their responses arrive.
const UNSENT_BYTES_MAX: u32 = 256 * 1024;
/// If the other side sends nothing for this long, not even a TCP acknowledgement, the connection is closed and its
/// calls fail. Idle connections are probed after half of this time, so that no dead ones remain when the link recovers.
const SILENCE_MAX: Duration = Duration::from_secs(8);
const SILENCE_PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// After a failure, calls fail immediately for a while instead of waiting for another attempt. This pause doubles up to
/// `PAUSE_MAX`, which limits how long it takes to notice that the region has recovered.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(2);

pub type RegionConnection = MaybeHttpsStream<TokioIo<TcpStream>>;

/// Connects to one region. Cheap to clone, and all clones share the result of the last attempt.
#[derive(Clone)]
pub struct Connector {
    inner: Arc<ConnectorState>,
}

struct ConnectorState {
    urls: Vec<String>,
    server: ServerName<'static>,
    tls: TlsConnector,
    endpoints: Endpoints,
    state: Mutex<Availability>,
}

#[derive(Default)]
struct Availability {
    /// Index of the last address that worked, which is tried first.
    preferred: usize,
    outage: Option<Outage>,
}

struct Outage {
    until: Instant,
    pause: Duration,
    reason: String,
}

impl Connector {
    pub fn new(urls: Vec<String>, server: ServerName<'static>, tls: TlsConnector, endpoints: Endpoints) -> Self {
        Self { inner: Arc::new(ConnectorState { urls, server, tls, endpoints, state: Mutex::default() }) }
    }

    /// Connects to the first address that works. Errors are always `Unavailable` and list the problem of each address.
    async fn connect(self) -> Result<RegionConnection> {
        let ConnectorState { urls, state, .. } = &*self.inner;
        let preferred = {
            let state = state.lock();
            if let Some(outage) = state.outage.as_ref().filter(|outage| Instant::now() < outage.until) {
                return Err(Error::new(ErrorKind::Unavailable, outage.reason.clone()));
            }
            state.preferred
        };
        let mut failures = Vec::new();
        for index in (0..urls.len()).map(|step| (preferred + step) % urls.len()) {
            match self.connect_to(&urls[index]).await {
                Ok(connection) => {
                    *state.lock() = Availability { preferred: index, outage: None };
                    return Ok(connection);
                }
                Err(error) => failures.push(error),
            }
        }
        let reason = failures.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        self.inner.mark_down(&reason);
        Err(Error::new(ErrorKind::Unavailable, reason))
    }

    async fn connect_to(&self, url: &str) -> Result<RegionConnection> {
        let mut last_error = None;
        for address in self.inner.endpoints.resolve_url(url).await? {
            match self.connect_at(address).await {
                Ok(stream) => return Ok(stream),
                Err(cause) => last_error = Some(cause),
            }
        }
        let cause = last_error.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into());
        Err(Error::caused_by(ErrorKind::Unavailable, format!("cannot connect to {url}"), cause))
    }

    async fn connect_at(&self, address: SocketAddr) -> io::Result<RegionConnection> {
        let stream = timeout(TCP_TIME_MAX, TcpStream::connect(address)).await??;
        stream.set_nodelay(true)?;
        let socket = SockRef::from(&stream);
        socket.set_tcp_notsent_lowat(UNSENT_BYTES_MAX)?;
        socket.set_tcp_user_timeout(Some(SILENCE_MAX))?;
        let probes = TcpKeepalive::new().with_time(SILENCE_MAX / 2).with_interval(SILENCE_PROBE_INTERVAL);
        socket.set_tcp_keepalive(&probes)?;
        let stream = TokioIo::new(TokioIo::new(stream));
        let connected = timeout(TLS_TIME_MAX, self.inner.tls.connect(self.inner.server.clone(), stream)).await?;
        let mut stream = connected.map_err(|error| match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => io::Error::other(format!(
                "the address belongs to another cluster, or to a proxy that terminates TLS: {error}"
            )),
            _ => error,
        })?;
        let greeted = timeout(TLS_TIME_MAX, wire::read_greeting(&mut stream)).await?;
        greeted.map_err(|error| io::Error::other(format!("the region refused this cluster: {}", explain(&error))))?;
        Ok(MaybeHttpsStream::Https(TokioIo::new(stream)))
    }
}

impl ConnectorState {
    fn mark_down(&self, reason: &str) {
        let mut state = self.state.lock();
        let pause = state.outage.as_ref().map_or(PAUSE_MIN, |outage| (outage.pause * 2).min(PAUSE_MAX));
        state.outage = Some(Outage { until: Instant::now() + pause, pause, reason: reason.to_owned() });
    }
}

/// The URI is ignored, because the addresses come from the region's record.
impl Service<Uri> for Connector {
    type Response = RegionConnection;
    type Error = Error;
    type Future = BoxFuture<'static, Result<RegionConnection>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(self.clone().connect())
    }
}
