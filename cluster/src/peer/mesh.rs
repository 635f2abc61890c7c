//! This node's connections to all others. The mesh chooses the lane for each call, opens lanes when they are needed,
//! closes them when their peer is removed, and pings peers that leave a call unanswered. `AddressBook` says who the
//! peers are, `Liveness` which of the idle ones are down, and `server` handles incoming calls.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use onggi_tasks::spawn;
use parking_lot::{Mutex, RwLock};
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
use super::{Class, Liveness, Method, Payload, PeerError, Transport};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{ClusterId, DiskId, NodeId};
use crate::peer::dial::{Hello, REMOVED};

#[derive(Clone)]
pub struct MeshOptions {
    pub node: NodeId,
    pub cluster: ClusterId,
    pub disk: DiskId,
    pub release: String,
    pub credentials: PeerCredentials,
    pub book: AddressBook,
    pub limits: PeerLimits,
    pub liveness: Liveness,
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
    identity: RwLock<TlsIdentity>,
    pub book: AddressBook,
    pub limits: PeerLimits,
    pub liveness: Liveness,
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
    /// The incarnation that gossip reported at the last check.
    reported_incarnation: Mutex<Option<u64>>,
}

impl Mesh {
    pub fn new(options: MeshOptions) -> Result<Self> {
        let MeshOptions { node, cluster, disk, release, credentials, book, limits, liveness } = options;
        let identity = RwLock::new(TlsIdentity::for_member(&credentials)?);
        let peers = RwLock::default();
        let removal = watch::Sender::new(None);
        let inner = MeshState { node, cluster, disk, release, identity, book, limits, liveness, peers, removal };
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
        let MeshState { liveness, limits, .. } = &*self.inner;
        match self.inner.existing_peer(node) {
            _ if node == self.inner.node => true,
            Some(peer) if !peer.health.is_up() => false,
            Some(peer) => !liveness.is_down(node) || peer.health.was_heard_within(limits.down_after),
            None => !liveness.is_down(node),
        }
    }

    fn last_error(&self, node: NodeId) -> Option<PeerError> {
        if self.is_up(node) {
            return None;
        }
        let own_error = self.inner.existing_peer(node).and_then(|peer| peer.health.last_error());
        own_error.or_else(|| self.inner.liveness.error(node))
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
        let incarnation = self.liveness.incarnation();
        Hello { incarnation, ..Hello::new(self.cluster, self.node, self.disk, class, &self.release) }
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
            let reported_incarnation = Mutex::new(self.liveness.running_incarnation(node));
            Arc::new(Peer { health, control, bulk: Default::default(), last_called_at, reported_incarnation })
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
        for (node, peer) in peers.iter() {
            peer.follow_report(self.liveness.running_incarnation(*node), &self.limits);
            let is_watched = if self.liveness.is_maintained() {
                peer.is_waited_for() || peer.needs_round_trip(&self.limits)
            } else {
                // Without gossip, only pings show that an idle peer is down, and keep it from admitting a copy of this node.
                peer.last_called_at.read().elapsed() < self.limits.idle_timeout
            };
            // Callers avoid a node that is down, so it has to be pinged until it is found again.
            if is_watched || !peer.health.is_up() {
                peer.ping_if_due(&self.limits);
            }
        }
    }
}

impl Peer {
    fn lanes(&self) -> impl Iterator<Item = &Lane> {
        std::iter::once(&self.control).chain(self.bulk.iter().filter_map(OnceLock::get))
    }

    /// Returns whether a call is in progress, or the last one has had no answer.
    fn is_waited_for(&self) -> bool {
        self.last_called_at.read().elapsed() < self.health.since_received() || self.lanes().any(|lane| lane.load() > 0)
    }

    fn needs_round_trip(&self, limits: &PeerLimits) -> bool {
        let since_measured = self.health.since_measured();
        let is_due = self.health.round_trip().is_none() || since_measured >= limits.measure_interval;
        is_due && self.last_called_at.read().elapsed() < since_measured
    }

    /// Reacts when gossip says that the peer has started, stopped or come back. Its idle connections may then be dead,
    /// and a refusal may be over.
    fn follow_report(&self, incarnation: Option<u64>, limits: &PeerLimits) {
        let previous = std::mem::replace(&mut *self.reported_incarnation.lock(), incarnation);
        if previous == incarnation {
            return;
        }
        if incarnation.is_some() {
            self.lanes().for_each(Lane::forget_refusal);
        }
        if previous.is_some() && !self.health.was_heard_within(limits.down_after) {
            self.lanes().filter(|lane| lane.load() == 0).for_each(Lane::drop_connection);
        }
    }

    fn ping_if_due(self: &Arc<Self>, limits: &PeerLimits) {
        self.mark_down_if_silent(limits.down_after);
        let was_heard = self.health.since_received() < limits.ping_interval;
        let is_measured = self.health.round_trip().is_some() && self.health.since_measured() < limits.measure_interval;
        if was_heard && is_measured {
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
                Ok(_) => peer.health.record_round_trip(start.elapsed()),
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
