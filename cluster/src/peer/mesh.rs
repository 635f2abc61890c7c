//! This node's connections to all others. The mesh chooses the lane for each call, opens lanes when they are needed,
//! closes them when their peer is removed, and pings silent peers. `AddressBook` says who the peers are, and `server`
//! handles incoming calls.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use onggi_tasks::spawn;
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::address_book::AddressBook;
use super::authority::PeerCredentials;
use super::dial::{Dial, Dialed};
use super::health::PeerHealth;
use super::lane::{Connect, Lane};
use super::limits::{BULK_CONNECTIONS, PeerLimits};
use super::tls::{self, TlsIdentity};
use super::{Class, Method, Payload, PeerError, Transport};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{ClusterId, DiskId, NodeId};
use crate::peer::dial::{Hello, REMOVED};
use crate::peer::health;

#[derive(Clone)]
pub struct MeshOptions {
    pub node: NodeId,
    pub cluster: ClusterId,
    pub disk: DiskId,
    pub release: String,
    pub credentials: PeerCredentials,
    pub book: AddressBook,
    pub limits: PeerLimits,
}

/// The transport over real connections. Clones are cheap and share their state.
#[derive(Clone)]
pub struct Mesh {
    pub(super) inner: Arc<MeshState>,
}

pub(super) struct MeshState {
    pub node: NodeId,
    pub cluster: ClusterId,
    disk: DiskId,
    release: String,
    /// A random number for this start of the node.
    incarnation: u64,
    identity: RwLock<TlsIdentity>,
    pub book: AddressBook,
    pub limits: PeerLimits,
    peers: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    /// Set when a member says that this node was removed. The text contains the member and the reason.
    removal: watch::Sender<Option<String>>,
}

struct Peer {
    health: Arc<PeerHealth>,
    control: Lane,
    bulk: [OnceLock<Lane>; BULK_CONNECTIONS],
    /// When the peer was last called, except for pings. A peer that is not needed gets no pings.
    last_called_at: RwLock<Instant>,
}

impl Mesh {
    pub fn new(options: MeshOptions) -> Result<Self> {
        let MeshOptions { node, cluster, disk, release, credentials, book, limits } = options;
        let identity = RwLock::new(TlsIdentity::for_member(&credentials)?);
        let incarnation = rand::random();
        let peers = RwLock::default();
        let removal = watch::Sender::new(None);
        let inner = MeshState { node, cluster, disk, release, incarnation, identity, book, limits, peers, removal };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Waits until another member has said that this node was removed from the cluster.
    pub async fn wait_until_removed(&self) -> String {
        let mut removal = self.inner.removal.subscribe();
        loop {
            let message = removal.borrow_and_update().clone();
            if let Some(reason) = message {
                return reason;
            }
            if removal.changed().await.is_err() {
                // The sender lives as long as the mesh.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Uses the new certificate for new connections. Open connections are kept.
    pub fn renew(&self, credentials: &PeerCredentials) -> Result<()> {
        let identity = TlsIdentity::for_member(credentials)?;
        *self.inner.identity.write() = identity;
        Ok(())
    }

    /// Pings silent peers, and removes peers that are not in the address book, until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut book = self.inner.book.subscribe();
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                changed = book.changed() => if changed.is_ok() {
                    self.inner.remove_unknown_peers();
                    self.inner.forget_refusals();
                },
                () = tokio::time::sleep(self.inner.limits.ping_interval) => self.inner.check_peers(),
            }
        }
    }
}

impl Transport for Mesh {
    fn call(&self, to: NodeId, method: Method, payload: Payload, limit: Duration) -> BoxFuture<'static, Result<Bytes>> {
        let started = self.inner.peer(to).and_then(|peer| {
            *peer.last_called_at.write() = Instant::now();
            self.inner.lane(&peer, to, method.class()).call(method, payload)
        });
        let answer = match started {
            Ok(call) => call.answer(limit).boxed(),
            Err(error) => ready(Err(error)).boxed(),
        };
        let with_context =
            move |error: Error| Error::new(error.kind(), format!("{method:?} to disk {}: {error}", to.0));
        async move { answer.await.map_err(with_context) }.boxed()
    }

    fn is_up(&self, node: NodeId) -> bool {
        node == self.inner.node || self.inner.existing_peer(node).is_none_or(|peer| peer.health.is_up())
    }

    fn clock_ahead_ms(&self, node: NodeId) -> Option<i64> {
        self.inner.existing_peer(node)?.health.clock_ahead_ms()
    }

    fn last_error(&self, node: NodeId) -> Option<PeerError> {
        self.inner.existing_peer(node)?.health.last_error()
    }

    fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.inner.existing_peer(node)?.health.round_trip()
    }
}

impl MeshState {
    pub fn server_config(&self) -> Arc<rustls::ServerConfig> {
        self.identity.read().server.clone()
    }

    pub fn hello(&self, class: Class) -> Hello {
        Hello { incarnation: self.incarnation, ..Hello::new(self.cluster, self.node, self.disk, class, &self.release) }
    }

    /// Allows new attempts to connect, because the node has opened a connection to this one.
    pub fn allow_connecting(&self, node: NodeId) {
        if let Some(peer) = self.existing_peer(node) {
            peer.lanes().for_each(Lane::forget_refusal);
        }
    }

    fn existing_peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers.read().get(&node).cloned()
    }

    fn peer(self: &Arc<Self>, node: NodeId) -> Result<Arc<Peer>> {
        if let Some(peer) = self.existing_peer(node) {
            return Ok(peer);
        }
        if self.book.get(node).is_none() {
            return Err(Error::new(ErrorKind::Unavailable, "the disk is not in the address book"));
        }
        let mut peers = self.peers.write();
        let peer = peers.entry(node).or_insert_with(|| {
            let health = Arc::new(PeerHealth::new(node));
            let control = self.open_lane(node, Class::Control, &health);
            let last_called_at = RwLock::new(Instant::now());
            Arc::new(Peer { health, control, bulk: Default::default(), last_called_at })
        });
        Ok(peer.clone())
    }

    /// Returns the connection with the smallest load. A further one is opened only if all are busy.
    fn lane<'a>(self: &Arc<Self>, peer: &'a Peer, node: NodeId, class: Class) -> &'a Lane {
        if class == Class::Control {
            return &peer.control;
        }
        let lane_of = |slot: &'a OnceLock<Lane>| slot.get_or_init(|| self.open_lane(node, class, &peer.health));
        let load = |slot: &OnceLock<Lane>| slot.get().map_or(0, Lane::load);
        // Among equal loads the first lane wins, so that unnecessary ones are never opened.
        peer.bulk.iter().min_by_key(|slot| load(slot)).map_or(&peer.control, lane_of)
    }

    fn open_lane(self: &Arc<Self>, node: NodeId, class: Class, health: &Arc<PeerHealth>) -> Lane {
        let connect = ConnectTo { mesh: Arc::downgrade(self), node, class };
        Lane::open(connect, class, health.clone(), self.limits.clone())
    }

    fn remove_unknown_peers(&self) {
        let mut peers = self.peers.write();
        peers.retain(|node, _| self.book.get(*node).is_some());
    }

    /// Allows new attempts to connect, because a node may have a new address.
    fn forget_refusals(&self) {
        let peers = self.peers.read();
        peers.values().for_each(|peer| peer.lanes().for_each(Lane::forget_refusal));
    }

    fn check_peers(self: &Arc<Self>) {
        let peers = self.peers.read();
        for peer in peers.values() {
            let is_in_use = peer.last_called_at.read().elapsed() < self.limits.idle_timeout;
            // Callers avoid a node that is down, so it has to be pinged until it is found again.
            if is_in_use || !peer.health.is_up() {
                peer.ping_if_due(&self.limits);
            }
        }
    }
}

impl Peer {
    fn lanes(&self) -> impl Iterator<Item = &Lane> {
        std::iter::once(&self.control).chain(self.bulk.iter().filter_map(OnceLock::get))
    }

    fn ping_if_due(self: &Arc<Self>, limits: &PeerLimits) {
        self.mark_down_if_silent(limits.down_after);
        let was_heard = self.health.since_received() < limits.ping_interval;
        if was_heard && self.health.since_measured() < limits.measure_interval {
            return;
        }
        // A refused ping is ignored, because the peer is tried again after its backoff.
        let Ok(ping) = self.control.call(Method::PING, Vec::new()) else { return };
        self.health.record_request();
        let peer = self.clone();
        let limit = limits.down_after;
        let start = Instant::now();
        spawn(async move {
            match ping.answer(limit).await {
                Ok(answer) => {
                    let round_trip = start.elapsed();
                    peer.health.record_round_trip(round_trip);
                    peer.health.record_clock(health::decode_ping_answer(&answer), round_trip);
                }
                Err(_) => peer.mark_down_if_silent(limit),
            }
        });
    }

    fn mark_down_if_silent(&self, down_after: Duration) {
        if self.health.silence() >= down_after && self.health.is_up() {
            self.health.mark_down(PeerError::new("it does not answer"));
            self.lanes().for_each(Lane::drop_connection);
        }
    }
}

/// Opens the connections of a peer's lanes.
struct ConnectTo {
    mesh: std::sync::Weak<MeshState>,
    node: NodeId,
    class: Class,
}

impl Connect for ConnectTo {
    fn connect(&self) -> BoxFuture<'_, Result<Dialed>> {
        async move {
            let unavailable = |reason: &str| Error::new(ErrorKind::Unavailable, reason);
            let mesh = self.mesh.upgrade().ok_or_else(|| unavailable("this disk is stopping"))?;
            let entry = mesh.book.get(self.node).ok_or_else(|| unavailable("the disk is not in the address book"))?;
            let config = mesh.identity.read().client.clone();
            let dial = Dial {
                address: &entry.address,
                config,
                server_name: tls::server_name(self.node, mesh.cluster)?,
                hello: mesh.hello(self.class),
                connect_timeout: mesh.limits.connect_timeout,
                handshake_timeout: mesh.limits.handshake_timeout,
                stall_timeout: mesh.limits.stall_timeout,
            };
            let dialed = dial.dial().await.inspect_err(|error| {
                if error.kind() == REMOVED {
                    mesh.removal.send_replace(Some(error.to_string()));
                }
            })?;
            if dialed.hello.node != self.node || dialed.hello.disk != entry.disk {
                return Err(unavailable("it answers with another disk than the one on record: was it set up again?"));
            }
            Ok(dialed)
        }
        .boxed()
    }
}
