//! Remembers which nodes have a slow disk, for all code that chooses a node to call. `data::disks::latency` detects
//! them.
//!
//! Invariant: a slow disk is only avoided. Its node stays up, and answers every call as before.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use tokio::time::Instant;

use crate::error::Result;
use crate::id::NodeId;
use crate::peer::{CallPath, Method, Payload, PeerError, Peers, Shared, Transport};

/// The reports of slow disks that any disk of this process has received. Clones are cheap and share them.
#[derive(Clone, Debug, Default)]
pub struct SlowReports {
    slow_until: Arc<RwLock<BTreeMap<NodeId, Instant>>>,
    readers: Arc<RwLock<BTreeSet<NodeId>>>,
}

/// Wraps a transport, and adds the slow disks that this node knows of.
pub struct SlowDisks {
    node: NodeId,
    peers: Peers,
    /// Kept apart from the reports, or this disk's own report to a neighbour would keep it slow forever.
    own_slow_until: RwLock<Option<Instant>>,
    reports: SlowReports,
}

impl SlowDisks {
    pub fn new(node: NodeId, peers: Peers, reports: SlowReports) -> Arc<Self> {
        reports.readers.write().insert(node);
        Arc::new(Self { node, peers, own_slow_until: RwLock::default(), reports })
    }

    /// Notes that the disk of `node` counts as slow for `time` from now.
    pub fn mark_slow(&self, node: NodeId, time: Duration) {
        let until = Instant::now() + time;
        if node == self.node {
            *self.own_slow_until.write() = Some(until);
        } else {
            self.reports.slow_until.write().insert(node, until);
        }
    }

    /// Returns the nodes that learn of each report which this node receives.
    pub fn informed_nodes(&self) -> Vec<NodeId> {
        self.reports.readers.read().iter().copied().collect()
    }
}

impl Transport for SlowDisks {
    fn call(&self, to: NodeId, method: Method, payload: Payload, limit: Duration) -> BoxFuture<'static, Result<Bytes>> {
        self.peers.call(to, method, payload, limit)
    }

    fn call_for_pieces(
        &self,
        to: NodeId,
        method: Method,
        payload: Payload,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Payload>> {
        self.peers.call_for_pieces(to, method, payload, limit)
    }

    fn call_path_to(&self, node: NodeId) -> CallPath {
        self.peers.call_path_to(node)
    }

    fn shared_by(&self, node: NodeId) -> Option<Shared> {
        self.peers.shared_by(node)
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.peers.is_up(node)
    }

    fn is_slow(&self, node: NodeId) -> bool {
        let until = if node == self.node {
            *self.own_slow_until.read()
        } else {
            self.reports.slow_until.read().get(&node).copied()
        };
        until.is_some_and(|until| Instant::now() < until)
    }

    fn last_error(&self, node: NodeId) -> Option<PeerError> {
        self.peers.last_error(node)
    }

    fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.peers.round_trip(node)
    }
}
