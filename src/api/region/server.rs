//! Serves the calls of other regions. It authorizes callers, and limits concurrent calls.
//! Invariant: a region may call the methods of `RegionMethod` and `check`. The holder of a token may only introduce a
//! region. Everything else is refused.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use futures::stream;
use http::{Method, Request, Response};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_regions::{RegionCallHandler, RegionCaller, RegionFault, RegionMethod, RegionTls};
use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, TryAcquireError};
use tokio_rustls::server::TlsStream;

use crate::known_regions::Snapshot;
use crate::{KnownRegions, Peering, wire};

/// The most concurrent calls. Each may hold a head of 4 MiB and a few pieces of an object.
const CALLS_MAX: usize = 64;
/// The most responses with data of a drive that may wait for the throttle. Each has up to 2 MB. The limit is enough for
/// the requests of three nodes.
const READS_MAX: usize = 96;
/// The least that a low memory limit reduces `CALLS_MAX` and `READS_MAX` to. It covers the batches and pieces that one
/// node sends at once, and a few more.
const PERMITS_MIN: usize = 16;

/// The server side of calls between regions. Cheap to clone.
#[derive(Clone)]
pub struct RegionApi {
    known: KnownRegions,
    peering: Peering,
    handler: Arc<dyn RegionCallHandler>,
    call_permits: Arc<Semaphore>,
    read_permits: Arc<Semaphore>,
    server_name: Arc<str>,
}

/// State of the TLS handshake with a caller.
pub struct HandshakeState {
    snapshot: Arc<Snapshot>,
}

impl RegionApi {
    /// Creates the API. `fit` lowers a bound to what the memory limit allows.
    pub fn new(
        known: KnownRegions,
        peering: Peering,
        handler: Arc<dyn RegionCallHandler>,
        fit: &dyn Fn(usize) -> usize,
    ) -> Result<Self> {
        let server_name = RegionTls::server_name(known.service.cluster_id())?.to_str().into();
        let permits = |max: usize| Arc::new(Semaphore::new(fit(max).max(PERMITS_MIN)));
        let call_permits = permits(CALLS_MAX);
        let read_permits = permits(READS_MAX);
        Ok(Self { known, peering, handler, call_permits, read_permits, server_name })
    }

    /// Returns whether the server name of a TLS hello is that of calls from other regions to this cluster.
    pub fn matches_server_name(&self, server_name: Option<&str>) -> bool {
        server_name == Some(&*self.server_name)
    }

    pub async fn handshake_state(&self) -> Result<HandshakeState> {
        Ok(HandshakeState { snapshot: self.known.latest().await? })
    }

    pub async fn handle(&self, caller: RegionCaller, request: Request<Body>) -> Response<Body> {
        wire::response(self.answer(caller, request).await)
    }

    async fn answer(&self, caller: RegionCaller, request: Request<Body>) -> Result<Body> {
        let _permit = self.call_permits.try_acquire().map_err(overloaded)?;
        let (parts, body) = request.into_parts();
        let name = if parts.method == Method::POST { parts.uri.path().strip_prefix(wire::PATH_PREFIX) } else { None };
        let name = name.ok_or_else(unknown_method)?;
        match caller {
            RegionCaller::Invited(token) if name == wire::INTRODUCE => {
                let (head, _) = wire::read(body).await?;
                self.peering.accept_introduction(token, &head).await.map(Body::from)
            }
            RegionCaller::Invited(_) => Err(Error::new(ErrorKind::Conflict, "a token can only introduce a region")),
            RegionCaller::Region { .. } => {
                let latest = self.known.latest().await?;
                let record = latest.regions.others.iter().find(|record| caller.matches_record(record));
                let record = record.ok_or_else(|| unavailable("the calling region was removed from this cluster"))?;
                if name == wire::CHECK {
                    return Ok(Body::empty());
                }
                let method = RegionMethod::parse(name).ok_or_else(unknown_method)?;
                if record.paused && method.is_of_drives() {
                    return Err(unavailable("this cluster has paused the calling region, so drives are not synced"));
                }
                let (head, body) = wire::read(body).await?;
                let answer = self.handler.answer(record.name(), method, head, body);
                if method != RegionMethod::ReadDrive {
                    return answer.await.map(Body::from);
                }
                // The data counts towards the limit of the region and is held in memory until it is sent.
                let permit = self.read_permits.clone().try_acquire_owned().map_err(overloaded)?;
                let answer = answer.await?;
                let throttle = self.known.throttle(record, &latest);
                Ok(Body::from_stream(
                    throttle.pace(stream::iter([Ok::<_, onggi_cluster::Error>(answer)]), move |_| _ = &permit),
                ))
            }
        }
    }
}

impl HandshakeState {
    pub fn config(&self) -> Arc<ServerConfig> {
        self.snapshot.server.clone()
    }

    /// Identifies the caller after the handshake and sends the greeting. Fails if the caller is unknown.
    pub async fn admit(&self, stream: &mut TlsStream<TcpStream>) -> io::Result<RegionCaller> {
        let caller = self.snapshot.tls.caller(stream.get_ref().1.peer_certificates(), &self.snapshot.regions.others);
        let caller = caller.ok_or_else(|| io::Error::other("the caller's certificate belongs to no known region"))?;
        wire::write_greeting(stream).await?;
        Ok(caller)
    }
}

fn overloaded(_: TryAcquireError) -> Error {
    Error::new(ErrorKind::Overloaded, "too many concurrent calls from other regions")
}

fn unknown_method() -> Error {
    RegionFault::UnknownMethod.into_error("this release has no such call")
}

fn unavailable(reason: &str) -> Error {
    Error::new(ErrorKind::Unavailable, reason)
}
