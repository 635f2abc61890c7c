//! Calls other nodes of the same process directly, and all others through the mesh.
//!
//! Invariant: the contract of `Transport` also applies within the process. A call that was passed to its handler has an
//! unknown outcome only if it takes too long.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use onggi_tasks::spawn;

use crate::error::{Error, ErrorKind, Result};
use crate::id::NodeId;
use crate::peer::server::LocalNodes;
use crate::peer::{CallPath, Caller, Mesh, Method, Payload, PeerError, Shared, Transport, concatenate};

pub struct InProcessTransport {
    mesh: Mesh,
    local_nodes: LocalNodes,
}

impl InProcessTransport {
    pub fn new(mesh: Mesh, local_nodes: LocalNodes) -> Self {
        Self { mesh, local_nodes }
    }
}

impl Transport for InProcessTransport {
    fn call(&self, to: NodeId, method: Method, payload: Payload, limit: Duration) -> BoxFuture<'static, Result<Bytes>> {
        let answer = self.call_for_pieces(to, method, payload, limit);
        async move { Ok(concatenate(answer.await?)) }.boxed()
    }

    fn call_for_pieces(
        &self,
        to: NodeId,
        method: Method,
        payload: Payload,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Payload>> {
        let call_error = move |kind, reason: &str| Error::new(kind, format!("{method:?} to disk {}: {reason}", to.0));
        let server = match self.local_nodes.get(to) {
            None => return self.mesh.call_for_pieces(to, method, payload, limit),
            Some(None) => return ready(Err(call_error(ErrorKind::Unavailable, "its disk is not in use"))).boxed(),
            Some(Some(server)) => server,
        };
        let Ok(permit) = server.local_calls.clone().try_acquire_owned() else {
            return ready(Err(call_error(ErrorKind::Overloaded, "too many calls are unanswered"))).boxed();
        };
        // The call is handed over before this returns, so that calls stay in order. It runs in a task, because handlers
        // must not be dropped.
        let mut handled = server.handlers.handle_pieces(Caller::Node(self.mesh.inner.node), method, payload);
        // Poll these once on the calling thread: cached bytes are best read by the thread that sends them, and
        // prefetches must reach the disk in their order.
        if matches!(method, Method::CHUNK_READ | Method::INLINE_READ | Method::CHUNK_PREFETCH)
            && let Some(answer) = handled.as_mut().now_or_never()
        {
            return ready(answer.map_err(|error| call_error(error.kind(), &error.to_string()))).boxed();
        }
        let answer = spawn(async move {
            let answer = handled.await;
            drop(permit);
            answer
        });
        async move {
            match tokio::time::timeout(limit, answer).await {
                Ok(Ok(Ok(payload))) => Ok(payload),
                Ok(Ok(Err(error))) => Err(call_error(error.kind(), &error.to_string())),
                Ok(Err(panic)) => Err(call_error(ErrorKind::OutcomeUnknown, &panic.to_string())),
                Err(_) => Err(call_error(ErrorKind::OutcomeUnknown, &format!("no answer within {limit:?}"))),
            }
        }
        .boxed()
    }

    fn call_path_to(&self, node: NodeId) -> CallPath {
        if self.local_nodes.get(node).is_some() { CallPath::Process } else { CallPath::Network }
    }

    fn shared_by(&self, node: NodeId) -> Option<Shared> {
        self.local_nodes.get(node)??.handlers.shared.clone()
    }

    fn is_up(&self, node: NodeId) -> bool {
        let is_self = node == self.mesh.inner.node;
        is_self || self.local_nodes.get(node).map_or_else(|| self.mesh.is_up(node), |server| server.is_some())
    }

    fn last_error(&self, node: NodeId) -> Option<PeerError> {
        match self.local_nodes.get(node) {
            Some(None) => Some(PeerError::new("its disk is not in use")),
            Some(Some(_)) => None,
            None => self.mesh.last_error(node),
        }
    }

    fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.local_nodes.get(node).map_or_else(|| self.mesh.round_trip(node), |_| Some(Duration::ZERO))
    }
}

// The network of a node that has no peers.

pub struct NoPeers;

impl Transport for NoPeers {
    fn call(&self, to: NodeId, method: Method, _: Payload, _: Duration) -> BoxFuture<'static, Result<Bytes>> {
        let context = format!("{method:?} to disk {}: this disk has no peers", to.0);
        Box::pin(ready(Err(Error::new(ErrorKind::Unavailable, context))))
    }

    fn is_up(&self, _node: NodeId) -> bool {
        false
    }

    fn round_trip(&self, _node: NodeId) -> Option<Duration> {
        None
    }
}
