//! What the disks of one process know about disks that they have not called lately. `gossip` writes it, and each disk's
//! `Mesh` reads it, so that idle connections need no pings (docs/internals/gossip.md).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;

use crate::id::NodeId;
use crate::peer::PeerError;

/// Clones are cheap and share their state.
#[derive(Clone, Debug)]
pub struct Liveness {
    incarnation: u64,
    inner: Arc<State>,
}

#[derive(Debug, Default)]
struct State {
    is_maintained: AtomicBool,
    down: RwLock<BTreeMap<NodeId, PeerError>>,
    /// The incarnation of the process that reports each disk as running.
    running: RwLock<BTreeMap<NodeId, u64>>,
}

impl Default for Liveness {
    fn default() -> Self {
        Self { incarnation: rand::random(), inner: Arc::default() }
    }
}

impl Liveness {
    /// Returns the random number that tells this process from any other with the same disks.
    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Returns whether gossip runs. Without it, nothing is known here.
    pub fn is_maintained(&self) -> bool {
        self.inner.is_maintained.load(Ordering::Relaxed)
    }

    pub fn is_down(&self, node: NodeId) -> bool {
        self.inner.down.read().contains_key(&node)
    }

    /// Returns why a disk counts as down.
    pub fn error(&self, node: NodeId) -> Option<PeerError> {
        self.inner.down.read().get(&node).cloned()
    }

    /// Returns the incarnation of the process that reports a disk as running.
    pub fn running_incarnation(&self, node: NodeId) -> Option<u64> {
        self.inner.running.read().get(&node).copied()
    }

    pub(crate) fn begin_maintenance(&self) {
        self.inner.is_maintained.store(true, Ordering::Relaxed);
    }

    /// Forgets what nobody will update any more.
    pub(crate) fn end_maintenance(&self) {
        self.inner.is_maintained.store(false, Ordering::Relaxed);
        self.inner.down.write().clear();
        self.inner.running.write().clear();
    }

    pub(crate) fn set_running_incarnation(&self, node: NodeId, incarnation: Option<u64>) {
        let mut running = self.inner.running.write();
        match incarnation {
            Some(incarnation) => running.insert(node, incarnation),
            None => running.remove(&node),
        };
    }

    pub(crate) fn mark_up(&self, node: NodeId) {
        if self.is_down(node) {
            self.inner.down.write().remove(&node);
        }
    }

    pub(crate) fn mark_down(&self, node: NodeId, error: PeerError) {
        self.inner.down.write().insert(node, error);
    }
}
