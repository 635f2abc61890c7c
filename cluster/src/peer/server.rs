//! Serves calls from other nodes to one node of this process. It decides who is accepted, and limits the connections
//! and the work that each may cause at once. `Handlers` implement the methods, and `LocalNodes` owns the port.
//!
//! Invariant: nothing is sent on a connection before its certificate is verified.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use onggi_tasks::spawn;
use parking_lot::{Mutex, RwLock};
use rustls::server::Acceptor;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_rustls::{LazyConfigAcceptor, StartHandshake};
use tokio_util::sync::CancellationToken;

use crate::id::NodeId;
use crate::peer::authority::PeerName;
use crate::peer::incoming::Incoming;
use crate::peer::limits::{
    CALLS_IN_FLIGHT_MAX, CONNECTIONS_MIN, CONNECTIONS_OF_ONE_NODE_MAX, CONNECTIONS_PER_NODE, HANDSHAKES_MAX,
    LogThrottle,
};
use crate::peer::mesh::Mesh;
use crate::peer::tls::Socket;
use crate::peer::{Caller, Handlers, tls};

pub(super) struct Server {
    pub mesh: Mesh,
    pub handlers: Handlers,
    pub stop: CancellationToken,
    /// Permits for calls from nodes of this process. They are counted at the callee, so that a hung disk uses up only
    /// its own.
    pub local_calls: Arc<Semaphore>,
    open_connections: AtomicUsize,
    by_node: Mutex<BTreeMap<NodeId, VecDeque<Arc<Connection>>>>,
}

/// An open connection of a node.
struct Connection {
    /// The random number in the node's hello, which identifies its process.
    incarnation: u64,
    last_received_at: Mutex<Instant>,
    superseded: CancellationToken,
}

impl Mesh {
    /// Answers the calls of other nodes until `stop`, at its own port.
    pub async fn serve(self, listener: TcpListener, handlers: Handlers, stop: CancellationToken) {
        let nodes = LocalNodes::default();
        nodes.open(&self, handlers, stop.clone());
        let handshake = self.inner.limits.handshake_timeout;
        nodes.listen(listener, handshake, stop).await;
    }
}

impl Server {
    pub fn new(mesh: Mesh, handlers: Handlers, stop: CancellationToken) -> Arc<Self> {
        let local_calls = Arc::new(Semaphore::new(CALLS_IN_FLIGHT_MAX));
        Arc::new(Self {
            mesh,
            handlers,
            stop,
            local_calls,
            open_connections: AtomicUsize::new(0),
            by_node: Mutex::default(),
        })
    }

    /// Authenticates the caller, and returns a future that serves the connection. The caller of this function has to
    /// limit the time.
    pub async fn admit(
        self: Arc<Self>,
        handshake: StartHandshake<Socket>,
    ) -> io::Result<impl Future<Output = ()> + use<>> {
        let connections_max = CONNECTIONS_MIN.max(self.mesh.inner.book.nodes().len() * CONNECTIONS_PER_NODE);
        if self.open_connections.load(Ordering::Relaxed) >= connections_max {
            return Err(io::Error::other("too many connections are open"));
        }
        let open = OpenConnectionGuard::new(&self);
        let incoming = Incoming::accept(handshake, &self).await?;
        Ok(async move {
            incoming.serve(&self).await;
            drop(open);
        })
    }

    /// Registers a connection until the result is dropped. If there is one too many, the oldest connection of the node
    /// is closed: the node dropped it after a network failure that only this side has not noticed. Returns `None` if
    /// another process with this node's identity is still active. A node that was merely restarted has closed its old
    /// connections, or has been silent on them since. An idle node is silent too, so gossip is asked as well.
    pub fn register_connection(self: &Arc<Self>, node: NodeId, incarnation: u64) -> Option<NodeConnection> {
        let reported = self.mesh.inner.liveness.running_incarnation(node);
        if reported.is_some_and(|reported| reported != incarnation) {
            return None;
        }
        let last_received_at = Mutex::new(Instant::now());
        let superseded = CancellationToken::new();
        let connection = Arc::new(Connection { incarnation, last_received_at, superseded });
        let mut by_node = self.by_node.lock();
        let connections = by_node.entry(node).or_default();
        let silent_after = self.mesh.inner.limits.down_after;
        let mut of_other_processes = connections.iter().filter(|other| other.incarnation != incarnation);
        if reported.is_some() {
            // The caller is the process that answers at the node's address, so the other one is the copy.
            of_other_processes.for_each(|other| other.superseded.cancel());
        } else if of_other_processes.any(|other| other.silence() < silent_after) {
            return None;
        }
        connections.push_back(connection.clone());
        if connections.len() > CONNECTIONS_OF_ONE_NODE_MAX
            && let Some(oldest) = connections.pop_front()
        {
            oldest.superseded.cancel();
        }
        Some(NodeConnection { server: self.clone(), node, connection })
    }
}

struct OpenConnectionGuard(Arc<Server>);

impl OpenConnectionGuard {
    fn new(server: &Arc<Server>) -> Self {
        server.open_connections.fetch_add(1, Ordering::Relaxed);
        Self(server.clone())
    }
}

impl Drop for OpenConnectionGuard {
    fn drop(&mut self) {
        self.0.open_connections.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Connection {
    fn silence(&self) -> Duration {
        self.last_received_at.lock().elapsed()
    }
}

pub(super) struct NodeConnection {
    server: Arc<Server>,
    node: NodeId,
    connection: Arc<Connection>,
}

impl NodeConnection {
    /// Records that something was received on the connection.
    pub fn record_received(&self) {
        *self.connection.last_received_at.lock() = Instant::now();
    }

    /// Waits until the node has opened too many newer connections, or this one has turned out to be of a copy.
    pub async fn superseded(&self) {
        self.connection.superseded.cancelled().await;
    }
}

impl Drop for NodeConnection {
    fn drop(&mut self) {
        let mut by_node = self.server.by_node.lock();
        if let Some(connections) = by_node.get_mut(&self.node) {
            connections.retain(|open| !Arc::ptr_eq(open, &self.connection));
            if connections.is_empty() {
                by_node.remove(&self.node);
            }
        }
    }
}

// The nodes of this process that answer calls. Each has its own disk, number and certificate. They share one port, and
// the server name in the TLS hello selects the node for a connection. Invariant: nothing but the server name is read
// from a connection before its certificate is verified.

/// Pause after an error of the listener, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The nodes of this process. Clones are cheap and share their state.
#[derive(Clone, Default)]
pub struct LocalNodes {
    /// The server of each node, or `None` if the node does not answer yet, or has stopped answering.
    nodes: Arc<RwLock<BTreeMap<NodeId, Option<Arc<Server>>>>>,
}

impl LocalNodes {
    /// Adds a node that will answer soon. Until then calls to it fail immediately, instead of going over the network.
    pub fn announce(&self, node: NodeId) {
        self.nodes.write().entry(node).or_insert(None);
    }

    /// Makes the node answer. `stop` ends its connections.
    pub fn open(&self, mesh: &Mesh, handlers: Handlers, stop: CancellationToken) {
        let server = Server::new(mesh.clone(), handlers, stop);
        let mut nodes = self.nodes.write();
        nodes.insert(mesh.inner.node, Some(server));
    }

    /// Makes the node stop answering, so that all others see immediately that it is down.
    pub fn close(&self, node: NodeId) {
        self.nodes.write().insert(node, None);
    }

    /// Accepts connections until `stop`. `handshake` is how long each caller may take to authenticate.
    pub async fn listen(self, listener: TcpListener, handshake: Duration, stop: CancellationToken) {
        let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
        let refusal_log = Arc::new(LogThrottle::default());
        loop {
            let accepted = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                accepted = listener.accept() => accepted,
            };
            let tcp = match accepted {
                Ok((tcp, _)) => tcp,
                Err(error) => {
                    refusal_log.log(|skipped| tracing::warn!(%error, skipped, "cannot accept connections of peers"));
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let Ok(permit) = handshakes.clone().try_acquire_owned() else {
                log_refusal(&refusal_log, "too many connections are being opened");
                continue;
            };
            let nodes = self.clone();
            let refusal_log = refusal_log.clone();
            spawn(async move {
                let result = tokio::time::timeout(handshake, nodes.accept(tcp)).await;
                drop(permit);
                match result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                    Ok(serving) => serving.await,
                    Err(error) => log_refusal(&refusal_log, &error.to_string()),
                }
            });
        }
    }

    /// Accepts a connection, and returns a future that serves it.
    async fn accept(&self, tcp: TcpStream) -> io::Result<impl Future<Output = ()> + use<>> {
        let handshake = LazyConfigAcceptor::new(Acceptor::default(), tls::socket(tcp)?).await?;
        let server = self
            .requested_server(&handshake)
            .ok_or_else(|| io::Error::other("the requested disk is not on this machine"))?;
        server.admit(handshake).await
    }

    fn requested_server(&self, handshake: &StartHandshake<Socket>) -> Option<Arc<Server>> {
        let name = handshake.client_hello().server_name().and_then(PeerName::parse);
        match name.map(|name| name.bearer) {
            Some(Caller::Node(node)) if node != tls::ANY_NODE => self.get(node)?,
            // The caller is an invited node, or has a release that did not name the called node.
            _ => self.nodes.read().values().flatten().next().cloned(),
        }
    }

    /// Returns the server of a node: `None` if the node is not in this process, and `Some(None)` if it does not answer.
    pub(super) fn get(&self, node: NodeId) -> Option<Option<Arc<Server>>> {
        self.nodes.read().get(&node).cloned()
    }
}

fn log_refusal(refusal_log: &LogThrottle, reason: &str) {
    refusal_log.log(|skipped| tracing::warn!(why = reason, skipped, "a connection of a peer was refused"));
}
