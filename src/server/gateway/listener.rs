//! A listener on one bound address. It has the accept loop, the limit on open connections, and the time limit for
//! draining them at a shutdown.

use std::io;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use onggi_admission::SEARCH_INTERVAL;
use onggi_admission::memory::MemoryPlan;
use onggi_admission::proxies::Proxies;
use onggi_config::gateway::GatewayConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::activity::ConnectionTimeouts;
use crate::connection::{self, BoxError, ConnectionLimit, ConnectionOptions, Service};
use crate::tls::Handshake;

/// Pause after a failed accept, so that a process without free file descriptors does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub struct Listener {
    name: &'static str,
    socket: TcpListener,
    tls: Option<Handshake>,
    connections_max: NonZeroUsize,
    shutdown_timeout: Duration,
    options: ConnectionOptions,
}

impl Listener {
    /// Binds the address. If standard input is a socket that already listens on it, that socket is used instead.
    pub async fn bind(name: &'static str, address: SocketAddr, config: &GatewayConfig) -> io::Result<Self> {
        let socket = match inherited(address) {
            Some(socket) => socket,
            None => TcpListener::bind(address).await?,
        };
        let options = ConnectionOptions {
            header_bytes_max: usize::try_from(config.header_bytes_max.0).unwrap_or(usize::MAX),
            timeouts: ConnectionTimeouts {
                headers: config.header_timeout,
                idle: config.idle_timeout,
                stall: config.stall_timeout,
            },
            proxy_protocol_peers: None,
            is_tls_optional: false,
            is_memory_scarce: false,
        };
        Ok(Self {
            name,
            socket,
            tls: None,
            connections_max: config.connections_max,
            shutdown_timeout: config.shutdown_timeout,
            options,
        })
    }

    /// Lowers the limit on open connections.
    pub fn with_connections_max(self, connections_max: NonZeroUsize) -> Self {
        Self { connections_max: self.connections_max.min(connections_max), ..self }
    }

    pub fn connections_max(&self) -> NonZeroUsize {
        self.connections_max
    }

    /// Gives connections small buffers if memory is scarce.
    pub fn with_memory(mut self, memory: &MemoryPlan) -> Self {
        self.options.is_memory_scarce = memory.is_scarce();
        self
    }

    /// Makes TLS mandatory for clients.
    pub fn with_tls(self, handshake: Handshake) -> Self {
        Self { tls: Some(handshake), ..self }
    }

    /// Also serves clients that begin no TLS handshake.
    pub fn with_optional_tls(mut self, is_tls_optional: bool) -> Self {
        self.options.is_tls_optional = is_tls_optional;
        self
    }

    /// Expects a PROXY protocol header at the start of connections from these proxies.
    pub fn with_proxy_protocol(mut self, proxies: Proxies) -> Self {
        self.options.proxy_protocol_peers = Some(proxies);
        self
    }

    /// Returns the bound address, with the port that the system chose if the configuration says 0.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Returns a second handle of the socket, which keeps it open. A process that starts itself again passes it on as its
    /// standard input, so that clients which connect meanwhile wait, instead of being refused.
    pub fn share(&self) -> io::Result<OwnedFd> {
        self.socket.as_fd().try_clone_to_owned()
    }

    /// Accepts connections until `stop`, then waits at most `shutdown_timeout` for requests in progress.
    pub async fn run<S: Service>(self, service: S, stop: CancellationToken) {
        let tls = self.tls.clone();
        let serve = |stream, peer, options: Arc<ConnectionOptions>, limit| {
            let tls = tls.clone();
            let service = service.clone();
            let stop = stop.clone();
            async move { connection::serve(stream, peer, tls, &options, limit, service, stop).await }
        };
        self.run_with(serve, || service.reclaim_connection(), &stop).await;
    }

    /// Like `run`, for any protocol. `reclaim` is called repeatedly while the listener is full.
    pub(crate) async fn run_with<F>(
        self,
        serve: impl Fn(TcpStream, SocketAddr, Arc<ConnectionOptions>, ConnectionLimit) -> F,
        reclaim: impl Fn(),
        stop: &CancellationToken,
    ) where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let permits = Arc::new(Semaphore::new(self.connections_max.get()));
        let options = Arc::new(self.options.clone());
        let mut connections = JoinSet::new();
        while let Some((stream, peer, permit)) = self.accept(&permits, &reclaim, stop).await {
            while connections.try_join_next().is_some() {}
            let listener = self.name;
            let limit = ConnectionLimit { permits: permits.clone(), connections_max: self.connections_max.get() };
            // Boxed, because the task would otherwise hold two copies of the future.
            let serving = Box::pin(serve(stream, peer, options.clone(), limit));
            connections.spawn(async move {
                let _permit = permit;
                if let Err(error) = serving.await {
                    tracing::debug!(listener, %peer, %error, "connection ended early");
                }
            });
        }
        drop(self.socket);
        let drained = timeout(self.shutdown_timeout, async { while connections.join_next().await.is_some() {} }).await;
        if drained.is_err() {
            tracing::warn!(
                listener = self.name,
                connections = connections.len(),
                "requests did not finish in time, closing their connections"
            );
            connections.shutdown().await;
        }
    }

    /// Accepts the next client, once fewer than the maximum are connected. Returns `None` after a stop.
    async fn accept(
        &self,
        permits: &Arc<Semaphore>,
        reclaim: &impl Fn(),
        stop: &CancellationToken,
    ) -> Option<(TcpStream, SocketAddr, tokio::sync::OwnedSemaphorePermit)> {
        let permit = loop {
            tokio::select! {
                permit = permits.clone().acquire_owned() => break permit.ok()?,
                () = sleep(SEARCH_INTERVAL) => reclaim(),
                () = stop.cancelled() => return None,
            }
        };
        let mut has_failed = false;
        loop {
            let accepted = tokio::select! {
                accepted = self.socket.accept() => accepted,
                () = stop.cancelled() => return None,
            };
            match accepted {
                Ok((stream, peer)) => return Some((stream, peer, permit)),
                Err(error) => {
                    if !std::mem::replace(&mut has_failed, true) {
                        tracing::warn!(listener = self.name, %error, "accept failed");
                    }
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

fn inherited(address: SocketAddr) -> Option<TcpListener> {
    let socket = std::net::TcpListener::from(io::stdin().as_fd().try_clone_to_owned().ok()?);
    let bound = socket.local_addr().ok()?;
    if bound.ip() != address.ip() || ![0, bound.port()].contains(&address.port()) {
        return None;
    }
    // Otherwise the port would stay open after a stop has closed the listener.
    rustix::stdio::dup2_stdin(std::fs::File::open("/dev/null").ok()?).ok()?;
    socket.set_nonblocking(true).ok()?;
    TcpListener::from_std(socket).ok()
}
