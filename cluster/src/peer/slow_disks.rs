//! Remembers which nodes have a slow disk, for all code that chooses a node to call. `data::disks::latency` detects
//! them.
//!
//! Invariant: a slow disk is only avoided. Its node stays up, and answers every call as before.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use tokio::time::Instant;

use crate::error::Result;
use crate::id::NodeId;
use crate::peer::{CallPath, Method, Payload, PeerError, Peers, Shared, Transport};

/// Wraps a transport, and adds the slow disks that this node knows of.
pub struct SlowDisks {
    peers: Peers,
    slow_until: RwLock<BTreeMap<NodeId, Instant>>,
}

impl SlowDisks {
    pub fn new(peers: Peers) -> Arc<Self> {
        Arc::new(Self { peers, slow_until: RwLock::default() })
    }

    /// Notes that the disk of `node` counts as slow for `time` from now.
    pub fn mark_slow(&self, node: NodeId, time: Duration) {
        self.slow_until.write().insert(node, Instant::now() + time);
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
        self.slow_until.read().get(&node).is_some_and(|until| Instant::now() < *until)
    }

    fn last_error(&self, node: NodeId) -> Option<PeerError> {
        self.peers.last_error(node)
    }

    fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.peers.round_trip(node)
    }
}
