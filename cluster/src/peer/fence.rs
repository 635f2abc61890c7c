//! The fence of a machine that has continued without the other machine of its mirror
//! (docs/internals/two-machines.md). This module refuses calls from and to fenced disks on any transport, and exchanges
//! the fences of two machines (`Method::FENCE`). `recovery::survivor` decides when a fence is raised and lifted.
//!
//! Invariants: only `Method::FENCE`, `Method::ANNOUNCE` and the pings of a connection pass a fence. A machine that has
//! acknowledged a fence never asks the survivor to elect or to follow a replica that lacks the takeover.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all, ready};
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::metadata::field::{Decoder, Field, Record};
use crate::peer::{CallPath, Caller, Handler, Method, Payload, PeerError, Peers, Shared, Transport};

const CALL_LIMIT: Duration = Duration::from_secs(2);

pub(super) const FENCED: &str = "one machine has continued alone, and has fenced the other until it may catch up";

const STALE: &str = "this replica has not caught up with the machine that has continued alone";

/// What a machine stores on each of its disks, and tells the other machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record, Serialize, Deserialize)]
#[record("fences of a machine")]
pub struct FenceState {
    /// Grows with each change, so that a disk that was away cannot bring back an earlier state.
    pub sequence: u64,
    /// The fence that this machine has raised and not lifted yet.
    pub own: Option<Fence>,
    /// The last fence of the other machine that this machine has agreed to catch up with.
    pub acknowledged: Option<Fence>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field, Serialize, Deserialize)]
pub struct Fence {
    /// A random number for each takeover.
    pub id: u64,
    /// The disks that are refused.
    pub fenced: Vec<u64>,
    /// The survivor's disks that took part in the takeover. Every majority of the old voters includes one of them.
    pub survivors: Vec<u64>,
    /// The survivor's disks that may still have replicas from before the takeover.
    pub outdated: Vec<u64>,
    /// Where the survivor's log of each group ended after the takeover.
    pub ends: Vec<LogEnd>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Serialize, Deserialize)]
pub struct LogEnd {
    pub group: u32,
    pub term: u64,
    pub index: u64,
}

/// The fence state of one machine. Clones are cheap and share their state, so all disks of a machine use the same.
#[derive(Clone, Default)]
pub struct HostFence {
    state: Arc<RwLock<FenceState>>,
    /// Whether `state` has a fence of its own. Without one, a call takes no lock.
    is_raised: Arc<AtomicBool>,
    /// Whether `state` has an acknowledged fence. Without one, a call takes no lock.
    has_acknowledged: Arc<AtomicBool>,
    /// The states that disks of other machines have sent since the last `exchange`.
    received: Arc<Mutex<BTreeMap<NodeId, FenceState>>>,
}

impl HostFence {
    pub fn state(&self) -> FenceState {
        self.state.read().clone()
    }

    /// Adopts a state that is on the disks, unless a later one is known.
    pub fn adopt(&self, stored: FenceState) {
        let rank = |state: &FenceState| (state.sequence, state.own.is_some());
        let mut state = self.state.write();
        if rank(&stored) > rank(&state) {
            self.is_raised.store(stored.own.is_some(), Ordering::Release);
            self.has_acknowledged.store(stored.acknowledged.is_some(), Ordering::Release);
            *state = stored;
        }
    }

    pub fn refuses(&self, node: NodeId) -> bool {
        self.is_raised.load(Ordering::Acquire)
            && self.state.read().own.as_ref().is_some_and(|fence| fence.fenced.contains(&node.0))
    }

    /// Announcements pass, because a machine that returns at a new address could not be sent the fence otherwise.
    pub(super) fn blocks(&self, node: NodeId, method: Method) -> bool {
        self.refuses(node) && method != Method::FENCE && method != Method::ANNOUNCE
    }

    /// Returns whether the call would ask a disk of the survivor to elect or to follow a replica that lacks the
    /// acknowledged takeover. The survivor's replica may be empty, and would then agree.
    fn is_stale(&self, to: NodeId, method: Method, payload: &[Bytes]) -> bool {
        if !self.has_acknowledged.load(Ordering::Acquire) {
            return false;
        }
        let Some((group, term)) = claimed_term(method, payload) else { return false };
        self.state.read().acknowledged.as_ref().is_some_and(|fence| {
            fence.survivors.contains(&to.0) && fence.ends.iter().any(|end| end.group == group.0 && term < end.term)
        })
    }

    /// Sends this machine's state to `nodes`, and returns the states of those that answer.
    pub async fn ask(&self, peers: &Peers, nodes: &[NodeId]) -> BTreeMap<NodeId, FenceState> {
        let request = self.state().to_bytes();
        let mut calls = Vec::new();
        for node in nodes.iter().copied() {
            let call = peers.call(node, Method::FENCE, vec![request.clone()], CALL_LIMIT);
            calls.push(async move { Some((node, FenceState::from_bytes(&call.await.ok()?).ok()?)) });
        }
        join_all(calls).await.into_iter().flatten().collect()
    }

    /// Asks the fenced disks, if there are any. Returns their states, and those that other disks have sent since the
    /// last call.
    pub async fn exchange(&self, peers: &Peers) -> BTreeMap<NodeId, FenceState> {
        let fenced: Vec<NodeId> = self.state().own.into_iter().flat_map(|fence| fence.fenced).map(NodeId).collect();
        let mut states = std::mem::take(&mut *self.received.lock());
        states.extend(self.ask(peers, &fenced).await);
        states
    }

    /// Returns a transport that does not call fenced disks, and reports them as down.
    pub fn guard(&self, peers: Peers) -> Peers {
        Arc::new(FencedTransport { peers, fence: self.clone() })
    }

    fn answer(&self, from: Caller, request: &Bytes) -> Result<Payload> {
        if let Caller::Node(node) = from {
            let state = FenceState::from_bytes(request)?;
            self.received.lock().insert(node, state);
        }
        Ok(vec![self.state().to_bytes()])
    }
}

impl Handler for HostFence {
    fn handle(&self, from: Caller, payload: Bytes) -> BoxFuture<'static, Result<Payload>> {
        Box::pin(ready(self.answer(from, &payload)))
    }
}

/// Returns the group of a Raft request, and the term of the leader that sends it or of the candidate's last entry. A
/// candidate's own term says nothing about its log. `raft::message` writes these fields first, in the first piece.
///
/// Heartbeats and leadership transfers are left out, because only a replica that follows the sender heeds them.
fn claimed_term(method: Method, payload: &[Bytes]) -> Option<(GroupId, u64)> {
    let is_candidate = method == Method::RAFT_VOTE || method == Method::RAFT_PRE_VOTE;
    let is_leader = [Method::RAFT_APPEND, Method::RAFT_SNAPSHOT_BEGIN, Method::RAFT_SNAPSHOT_STREAM].contains(&method);
    if !is_candidate && !is_leader {
        return None;
    }
    let mut decoder = Decoder::new(payload.first()?);
    let _version = decoder.u8().ok()?;
    let group = GroupId::read(&mut decoder).ok()?;
    let term = decoder.varint().ok()?;
    if !is_candidate {
        return Some((group, term));
    }
    let _candidate = decoder.varint().ok()?;
    let _is_elected = decoder.bool().ok()?;
    let last_term = decoder.option(Decoder::varint).ok()?;
    Some((group, last_term.unwrap_or(0)))
}

struct FencedTransport {
    peers: Peers,
    fence: HostFence,
}

impl FencedTransport {
    fn refusal(&self, to: NodeId, method: Method, payload: &[Bytes]) -> Option<Error> {
        let reason = if self.fence.blocks(to, method) {
            FENCED
        } else if self.fence.is_stale(to, method, payload) {
            STALE
        } else {
            return None;
        };
        Some(Error::new(ErrorKind::Unavailable, format!("{method:?} to disk {}: {reason}", to.0)))
    }
}

impl Transport for FencedTransport {
    fn call(&self, to: NodeId, method: Method, payload: Payload, limit: Duration) -> BoxFuture<'static, Result<Bytes>> {
        if let Some(refusal) = self.refusal(to, method, &payload) {
            return Box::pin(ready(Err(refusal)));
        }
        self.peers.call(to, method, payload, limit)
    }

    fn call_for_pieces(
        &self,
        to: NodeId,
        method: Method,
        payload: Payload,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Payload>> {
        if let Some(refusal) = self.refusal(to, method, &payload) {
            return Box::pin(ready(Err(refusal)));
        }
        self.peers.call_for_pieces(to, method, payload, limit)
    }

    fn call_path_to(&self, node: NodeId) -> CallPath {
        self.peers.call_path_to(node)
    }

    fn shared_by(&self, node: NodeId) -> Option<Shared> {
        if self.fence.refuses(node) { None } else { self.peers.shared_by(node) }
    }

    fn is_up(&self, node: NodeId) -> bool {
        !self.fence.refuses(node) && self.peers.is_up(node)
    }

    fn is_slow(&self, node: NodeId) -> bool {
        self.peers.is_slow(node)
    }

    fn last_error(&self, node: NodeId) -> Option<PeerError> {
        if self.fence.refuses(node) { Some(PeerError::new(FENCED)) } else { self.peers.last_error(node) }
    }

    fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.peers.round_trip(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::Handlers;
    use crate::peer::memory::{Network, NetworkOptions};

    fn fencing(node: u64) -> FenceState {
        let ends = vec![LogEnd { group: 0, term: 3, index: 9 }];
        let fence = Fence { id: 7, fenced: vec![node], survivors: vec![1], outdated: Vec::new(), ends };
        FenceState { sequence: 1, own: Some(fence), acknowledged: None }
    }

    #[tokio::test(start_paused = true)]
    async fn only_fences_and_addresses_pass_a_fence() {
        let network = Network::new(NetworkOptions::default());
        let start = |node: NodeId| {
            let fence = HostFence::default();
            let accept = |_: Caller, _: Bytes| -> BoxFuture<'static, Result<Payload>> { Box::pin(ready(Ok(vec![]))) };
            let handlers = Handlers::new().with(Method::RAFT_APPEND, accept).with(Method::ANNOUNCE, accept);
            network.serve(node, handlers.with_fence(fence.clone()));
            (fence.guard(network.peers(node)), fence)
        };
        let (survivor, survivor_fence) = start(NodeId(1));
        let (other, other_fence) = start(NodeId(2));
        let append = |peers: &Peers, to: u64| peers.call(NodeId(to), Method::RAFT_APPEND, Vec::new(), CALL_LIMIT);

        survivor_fence.adopt(fencing(2));
        assert_eq!(append(&survivor, 2).await.map_err(|error| error.kind()), Err(ErrorKind::Unavailable));
        assert_eq!(append(&other, 1).await.map_err(|error| error.kind()), Err(ErrorKind::Unavailable));
        assert!(other.call(NodeId(1), Method::ANNOUNCE, Vec::new(), CALL_LIMIT).await.is_ok());
        assert!(!survivor.is_up(NodeId(2)));
        assert_eq!(survivor_fence.exchange(&survivor).await, BTreeMap::from([(NodeId(2), FenceState::default())]));
        assert_eq!(other_fence.exchange(&other).await, BTreeMap::from([(NodeId(1), fencing(2))]));

        survivor_fence.adopt(FenceState { sequence: 2, ..FenceState::default() });
        survivor_fence.adopt(fencing(2));
        assert!(append(&survivor, 2).await.is_ok(), "a disk that was away does not bring the fence back");
        assert!(append(&other, 1).await.is_ok());
    }
}
