//! Peer: how the nodes of a cluster call each other. This module defines the contract of a call (caller, method, time
//! limit, meaning of a failure), and its transports. What a method does is in its handler's module, and the system
//! group knows who is a member.
//!
//! Transports: `Mesh` uses the connections of a real node. `InProcessTransport` calls nodes of the same process without the
//! network. `memory` loses, delays and cuts off messages as a test demands.

mod address_book;
pub mod authority;
mod dial;
mod fence;
mod frame;
mod handler;
mod health;
mod in_process;
mod incoming;
mod lane;
mod limits;
mod liveness;
mod mesh;
mod server;
mod slow_disks;
mod tls;

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::error::Result;
use crate::id::{NodeId, TokenId};

pub use address_book::{AddressBook, PeerEntry};
pub use dial::InvitedCall;
pub use fence::{Fence, FenceState, HostFence, LogEnd};
pub use frame::{error_kind, error_number};
pub use handler::{CallPath, Handler, Handlers, InPieces};
pub use handler::{Class, Method};
pub use health::PeerError;
pub use in_process::InProcessTransport;
pub use in_process::NoPeers;
pub use limits::{LogThrottle, PeerLimits};
pub use liveness::Liveness;
pub use mesh::{Mesh, MeshOptions};
pub use server::LocalNodes;
pub use slow_disks::{SlowDisks, SlowReports};
pub use tls::explain;

/// The body of a request or response. The pieces are concatenated on the wire, without copying them.
pub type Payload = Vec<Bytes>;

/// State that a node lets the other nodes of its process use without a call: one value for each type. The types belong
/// to higher layers. Cheap to clone.
#[derive(Clone, Default)]
pub struct Shared(Arc<Vec<Arc<dyn Any + Send + Sync>>>);

impl Shared {
    pub fn get<T: Any>(&self) -> Option<&T> {
        self.0.iter().find_map(|value| value.downcast_ref::<T>())
    }

    fn add(&mut self, value: Arc<dyn Any + Send + Sync>) {
        Arc::make_mut(&mut self.0).push(value);
    }
}

/// The caller, as identified by its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Caller {
    Node(NodeId),
    /// An invited node that is not a member yet. It may only call `Method::JOIN`.
    Join(TokenId),
}

/// Carries calls to other nodes.
pub trait Transport: Send + Sync + 'static {
    /// Calls `method` on another node. Control calls to one node are sent in the order in which `call` returned,
    /// whether or not the futures are polled in that order. Bulk calls use any connection.
    ///
    /// Error kinds: `Unavailable` and `Overloaded` mean that the call was not executed, `OutcomeUnknown` that it was
    /// sent but not answered within `limit`. An error of the handler keeps its kind.
    fn call(&self, to: NodeId, method: Method, payload: Payload, limit: Duration) -> BoxFuture<'static, Result<Bytes>>;

    /// Like `call`, but returns the answer in the pieces that a node of the same process gave, without copying them.
    fn call_for_pieces(
        &self,
        to: NodeId,
        method: Method,
        payload: Payload,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Payload>> {
        let answer = self.call(to, method, payload, limit);
        Box::pin(async move { Ok(vec![answer.await?]) })
    }

    /// Returns whether a call to `node` goes over the network or stays in this process.
    fn call_path_to(&self, _node: NodeId) -> CallPath {
        CallPath::Network
    }

    /// Returns what `node`, which may be this node, shares through its handlers. `None` unless it is a node of this
    /// process and answers calls.
    fn shared_by(&self, _node: NodeId) -> Option<Shared> {
        None
    }

    /// Whether `node` is probably reachable, judging by recent messages from it.
    fn is_up(&self, node: NodeId) -> bool;

    /// Returns whether the disk of `node`, which may be this node, hangs or is much slower than others. Such a disk
    /// should be used only if no other will do.
    fn is_slow(&self, _node: NodeId) -> bool {
        false
    }

    /// Returns why a node that is not up does not answer.
    fn last_error(&self, _node: NodeId) -> Option<PeerError> {
        None
    }

    /// Returns the round-trip time of a small call, or `None` before the first one.
    fn round_trip(&self, node: NodeId) -> Option<Duration>;
}

pub type Peers = Arc<dyn Transport>;

/// Returns the payload as one piece. Copies only if there are several.
pub fn concatenate(mut payload: Payload) -> Bytes {
    match payload.len() {
        0 => Bytes::new(),
        1 => payload.swap_remove(0),
        _ => payload.concat().into(),
    }
}

/// Returns the total size of all pieces.
pub fn payload_bytes(payload: &Payload) -> usize {
    payload.iter().map(Bytes::len).sum()
}

#[cfg(any(test, feature = "simulation"))]
pub mod memory;
#[cfg(test)]
mod mesh_test;
