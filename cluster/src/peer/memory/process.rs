//! The transport of a simulated disk that shares its process with others. It stands for `InProcessTransport` over a
//! `Mesh`: calls within the process are neither delayed, lost nor counted, and all others use the simulated network.
//!
//! Invariant: a disk knows the true state only of the disks of its process, and of those that it has called. For all
//! others it has to rely on gossip.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::{FutureExt, TryFutureExt};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{MemoryPeers, Network};
use crate::error::{Error, ErrorKind, Result};
use crate::id::NodeId;
use crate::peer::{CallPath, Caller, Liveness, Method, Payload, Peers, Shared, Transport, concatenate};

/// For this long, an answer from a disk counts more than gossip.
const KNOWN_FOR: Duration = Duration::from_secs(1);
/// A connection that has been silent for this long counts as broken, as with `PeerLimits::down_after`.
const CUT_NOTICED_AFTER: Duration = Duration::from_secs(1);

struct ProcessPeers {
    remote: MemoryPeers,
    /// The disks of this process, whether they are in use or not.
    disks: Vec<NodeId>,
    liveness: Liveness,
    /// The last call to each disk of another process.
    last_calls: Mutex<BTreeMap<NodeId, LastCall>>,
}

#[derive(Clone, Copy)]
struct LastCall {
    at: Instant,
    /// A `Mesh` then pings the disk until it is back.
    is_unanswered: bool,
}

impl Network {
    /// Like `peers`, for a node in the process that has `disks` and `liveness`.
    pub fn peers_in_process(&self, node: NodeId, disks: Vec<NodeId>, liveness: Liveness) -> Peers {
        Arc::new(ProcessPeers { remote: MemoryPeers::new(node, self), disks, liveness, last_calls: Mutex::default() })
    }
}

impl ProcessPeers {
    fn is_local(&self, node: NodeId) -> bool {
        self.disks.contains(&node)
    }

    fn call_local(
        &self,
        to: NodeId,
        method: Method,
        payload: Payload,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Payload>> {
        let ends = self.remote.ends_of_call(&self.remote.network.inner.lock(), to, method);
        let (caller, callee) = match ends {
            Ok(ends) => ends,
            Err(error) => return ready(Err(error)).boxed(),
        };
        // The call is handed over before this returns, so that calls stay in order.
        let handled = callee.handlers.handle_pieces(Caller::Node(self.remote.node), method, payload);
        let answer = tokio::spawn(callee.stopped.run_until_cancelled_owned(handled));
        let error = move |kind, reason: &str| Error::new(kind, format!("{method:?} to node {}: {reason}", to.0));
        async move {
            match timeout(limit, caller.stopped.run_until_cancelled(answer)).await {
                Ok(Some(Ok(Some(answer)))) => answer.map_err(|refusal| error(refusal.kind(), &refusal.to_string())),
                Ok(_) => Err(error(ErrorKind::OutcomeUnknown, "one of the disks went down")),
                Err(_) => Err(error(ErrorKind::OutcomeUnknown, "no answer in time")),
            }
        }
        .boxed()
    }

    /// Returns whether a disk of another process is stopped, refuses connections, or has been cut off for `time`.
    fn is_unreachable_for(&self, node: NodeId, time: Duration) -> bool {
        let network = self.remote.network.inner.lock();
        let is_silent = |from, to| network.cut.get(&(from, to)).is_some_and(|at| at.elapsed() >= time);
        let is_refused = !network.up.contains_key(&node) || !network.can_connect(self.remote.node, node);
        is_refused || is_silent(self.remote.node, node) || is_silent(node, self.remote.node)
    }
}

impl Transport for ProcessPeers {
    fn call(&self, to: NodeId, method: Method, payload: Payload, limit: Duration) -> BoxFuture<'static, Result<Bytes>> {
        if self.is_local(to) {
            return self.call_local(to, method, payload, limit).map_ok(concatenate).boxed();
        }
        let is_unanswered = self.is_unreachable_for(to, Duration::ZERO);
        self.last_calls.lock().insert(to, LastCall { at: Instant::now(), is_unanswered });
        self.remote.call(to, method, payload, limit)
    }

    fn call_for_pieces(
        &self,
        to: NodeId,
        method: Method,
        payload: Payload,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Payload>> {
        if self.is_local(to) {
            return self.call_local(to, method, payload, limit);
        }
        self.call(to, method, payload, limit).map_ok(|answer| vec![answer]).boxed()
    }

    fn call_path_to(&self, node: NodeId) -> CallPath {
        if self.is_local(node) { CallPath::Process } else { CallPath::Network }
    }

    fn shared_by(&self, node: NodeId) -> Option<Shared> {
        let network = self.remote.network.inner.lock();
        // A disk of a process that has ended must not see the memory of the next process.
        let is_running = network.stop_count(self.remote.node) == self.remote.stop_count;
        if is_running && self.is_local(node) { network.up.get(&node)?.handlers.shared.clone() } else { None }
    }

    fn is_up(&self, node: NodeId) -> bool {
        if self.is_local(node) {
            return node == self.remote.node || self.remote.network.inner.lock().up.contains_key(&node);
        }
        let last_call = self.last_calls.lock().get(&node).copied();
        match last_call {
            Some(call) if call.is_unanswered && self.is_unreachable_for(node, CUT_NOTICED_AFTER) => false,
            Some(call) if !call.is_unanswered && call.at.elapsed() < KNOWN_FOR => true,
            _ => !self.liveness.is_down(node),
        }
    }

    fn is_slow(&self, node: NodeId) -> bool {
        self.remote.is_slow(node)
    }

    fn round_trip(&self, node: NodeId) -> Option<Duration> {
        if self.is_local(node) { Some(Duration::ZERO) } else { self.remote.round_trip(node) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::memory::NetworkOptions;
    use crate::peer::{Handlers, InPieces};

    const CALLER: NodeId = NodeId(1);
    const SIBLING: NodeId = NodeId(2);
    const STRANGER: NodeId = NodeId(3);

    /// Returns three nodes that answer a ping with the path on which it came.
    fn three_nodes() -> (Network, Peers) {
        let network = Network::new(NetworkOptions::default());
        let tell_path = |path: CallPath, _: Payload| -> BoxFuture<'static, Result<Payload>> {
            ready(Ok(vec![Bytes::from(format!("{path:?}"))])).boxed()
        };
        for node in [CALLER, SIBLING, STRANGER] {
            network.serve(node, Handlers::new().with(Method::PING, InPieces(tell_path)).with_shared(Arc::new(node)));
        }
        let peers = network.peers_in_process(CALLER, vec![CALLER, SIBLING], Liveness::default());
        (network, peers)
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_disks_of_a_process_bypass_the_network() {
        let (network, peers) = three_nodes();
        network.isolate(CALLER, [SIBLING]);
        for (node, path) in [(SIBLING, "Process"), (STRANGER, "Network")] {
            assert_eq!(peers.call(node, Method::PING, Vec::new(), KNOWN_FOR).await.expect("answers"), path);
            assert_eq!(format!("{:?}", peers.call_path_to(node)), path);
            assert_eq!(peers.shared_by(node).is_some(), node == SIBLING);
        }
        assert_eq!(network.answer_bytes(), BTreeMap::from([((CALLER, STRANGER, Method::PING.0), 7)]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_of_another_process_is_known_to_be_down_only_after_a_call() {
        let (network, peers) = three_nodes();
        network.stop(SIBLING);
        network.stop(STRANGER);
        assert!(!peers.is_up(SIBLING) && peers.is_up(STRANGER));
        assert!(peers.call(STRANGER, Method::PING, Vec::new(), KNOWN_FOR).await.is_err());
        assert!(!peers.is_up(STRANGER));
        tokio::time::advance(KNOWN_FOR).await;
        assert!(!peers.is_up(STRANGER));
        network.serve(STRANGER, Handlers::new());
        assert!(peers.is_up(STRANGER));
    }
}
