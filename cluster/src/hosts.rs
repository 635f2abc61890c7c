//! The state that only the process of a host knows, and on which repairs depend: whether it serves clients, how much
//! repairs delay them, which of its disks it has marked failed (docs/internals/volumes.md, "The pace"), and their
//! kinds. One node of a process polls the neighbouring hosts for it (`HOST_STATE`), and those with a disk that is down.
//!
//! Invariant: a host that is up and gives no answer, like one of an earlier release, counts as busy, allows repairs
//! their whole rate, and has lost no disk.

mod repair_share;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all, ready};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::client::ProcessReplicas;
use crate::client::job_reads::ConfirmedIndex;
use crate::client::placement::PlacementView;
use crate::clock::HostTime;
use crate::error::Result;
use crate::gossip::{Gossip, Neighbourhood};
use crate::hosts::repair_share::{PERCENT_MIN, RepairShare};
use crate::id::{DiskId, NodeId};
use crate::metadata::field::{Field, Record};
use crate::metadata::membership::disk_kind::DiskKind;
use crate::peer::{Caller, Handler, Liveness, Method, Payload, Peers, SlowReports};
use crate::placement::ReplicaMaps;
use crate::placement::mover::SharedPlacement;
use crate::remote::RemoteClients;

/// A host is idle after this time without client traffic. It is longer than the pauses of a client that sends one
/// request after the other, and than `POLL_INTERVAL`, so that other hosts miss no request.
const IDLE_AFTER: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const CALL_LIMIT: Duration = Duration::from_millis(500);
/// How long other hosts are polled after their state was last needed. So a cluster without repairs makes no calls.
const POLL_DURATION: Duration = Duration::from_secs(60);

/// The host of this process. Cheap to clone; all its nodes share it.
#[derive(Clone, Debug, Default)]
pub struct ThisHost {
    last_client_activity: Arc<Mutex<Option<Instant>>>,
    failed_disks: Arc<Mutex<BTreeSet<NodeId>>>,
    kinds: Arc<Mutex<BTreeMap<DiskId, DiskKind>>>,
    fast_disks: Arc<AtomicUsize>,
    repair_share: Arc<Mutex<RepairShare>>,
    others: Arc<Others>,
    pub(crate) time: HostTime,
    pub(crate) gossip: Gossip,
    pub(crate) system_replicas: ProcessReplicas,
    pub(crate) placement: SharedPlacement,
    pub(crate) replica_maps: ReplicaMaps,
    pub(crate) confirmed_index: ConfirmedIndex,
    pub(crate) slow_reports: SlowReports,
    remote_clients: RemoteClients,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("question for the state of a host")]
struct HostStateRequest {
    /// The caller has repaired something since its last request.
    has_repaired: bool,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("state of a host")]
struct HostState {
    is_idle: bool,
    failed: Vec<NodeId>,
    repair_percent: u32,
}

impl Default for HostState {
    fn default() -> Self {
        Self { is_idle: false, failed: Vec::new(), repair_percent: 100 }
    }
}

impl ThisHost {
    /// Returns what gossip says about other disks, for the connections of each disk of this process.
    pub fn liveness(&self) -> &Liveness {
        self.gossip.liveness()
    }

    pub fn remote_clients(&self) -> &RemoteClients {
        &self.remote_clients
    }

    /// Records client traffic: a request or a piece of a body.
    pub fn note_client_activity(&self) {
        *self.last_client_activity.lock() = Some(Instant::now());
    }

    pub fn is_idle(&self) -> bool {
        self.last_client_activity.lock().is_none_or(|last| last.elapsed() >= IDLE_AFTER)
    }

    /// Records that the disk of `node` has failed and is no longer used.
    pub fn note_failed(&self, node: NodeId) {
        self.failed_disks.lock().insert(node);
        self.gossip.remove(node);
    }

    pub fn note_recovered(&self, node: NodeId) {
        self.failed_disks.lock().remove(&node);
    }

    /// Records the kind of a disk. Must be called before a new disk is admitted, because the disk counts from then on,
    /// and reports its kind only later.
    pub fn note_kind(&self, disk: DiskId, kind: DiskKind) {
        self.kinds.lock().insert(disk, kind);
    }

    /// Notes how many SSDs and metadata disks the process was given, including those that it has yet to add.
    pub fn note_fast_disks(&self, count: usize) {
        self.fast_disks.store(count, Ordering::Relaxed);
    }

    pub(crate) fn fast_disks(&self) -> usize {
        self.fast_disks.load(Ordering::Relaxed)
    }

    pub(crate) fn kind_of(&self, disk: &DiskId) -> Option<DiskKind> {
        self.kinds.lock().get(disk).copied()
    }

    /// Notes how long a change that was made from this host took.
    pub(crate) fn note_commit(&self, elapsed: Duration) {
        self.repair_share.lock().note_commit(elapsed, Instant::now());
    }

    fn note_repair(&self) {
        self.repair_share.lock().note_repair(Instant::now());
    }

    fn repair_percent(&self) -> u32 {
        self.repair_share.lock().percent(Instant::now())
    }

    pub(crate) fn handler(&self) -> impl Handler {
        let host = self.clone();
        move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            Box::pin(ready(host.answer(&request)))
        }
    }

    fn answer(&self, request: &Bytes) -> Result<Payload> {
        if HostStateRequest::from_bytes(request)?.has_repaired {
            self.note_repair();
        }
        let failed = self.failed_disks.lock().iter().copied().collect();
        Ok(vec![HostState { is_idle: self.is_idle(), failed, repair_percent: self.repair_percent() }.to_bytes()])
    }
}

/// The state of all hosts of the cluster. The first query starts polling the other hosts. Clones are cheap and share
/// their state.
#[derive(Clone, Default)]
pub struct Hosts {
    local: ThisHost,
    others: Arc<Others>,
}

#[derive(Debug, Default)]
struct Others {
    /// Held by the node that polls for the whole process.
    turn: tokio::sync::Mutex<()>,
    /// The combined answers of all other hosts.
    state: Mutex<HostState>,
    poll_until: Mutex<Option<Instant>>,
    poll_requested: Notify,
    /// Whether this host has repaired something since the other hosts were last polled.
    has_repaired: AtomicBool,
}

impl Hosts {
    pub fn new(local: ThisHost) -> Self {
        Self { others: local.others.clone(), local }
    }

    /// Returns whether no host has served a client lately.
    pub fn are_idle(&self) -> bool {
        self.extend_polling();
        self.local.is_idle() && self.others.state.lock().is_idle
    }

    /// Notes that this node has repaired something, which may delay the clients of any host.
    pub fn note_repair(&self) {
        self.others.has_repaired.store(true, Ordering::Relaxed);
        self.local.note_repair();
        self.extend_polling();
    }

    /// Returns the smallest percentage of the repair rate that any host allows. This does not start polling;
    /// `note_repair` does.
    pub fn repair_percent(&self) -> u32 {
        self.local.repair_percent().min(self.others.state.lock().repair_percent).max(PERCENT_MIN)
    }

    /// Returns whether the node's host has marked its disk failed.
    pub fn has_failed(&self, node: NodeId) -> bool {
        self.extend_polling();
        self.local.failed_disks.lock().contains(&node) || self.others.state.lock().failed.contains(&node)
    }

    fn extend_polling(&self) {
        *self.others.poll_until.lock() = Some(Instant::now() + POLL_DURATION);
        self.others.poll_requested.notify_one();
    }

    /// Polls the other hosts from `node` while their state is needed. Runs until it is dropped.
    pub async fn run(self, node: NodeId, peers: Peers, placement: PlacementView) {
        let _turn = self.others.turn.lock().await;
        loop {
            while self.others.poll_until.lock().is_some_and(|until| Instant::now() < until) {
                let request =
                    HostStateRequest { has_repaired: self.others.has_repaired.swap(false, Ordering::Relaxed) };
                let neighbourhood = Neighbourhood::new(&placement.current(), node);
                let state = poll_hosts(&peers, nodes_to_poll(&neighbourhood, &peers), &request).await;
                *self.others.state.lock() = state;
                sleep(POLL_INTERVAL).await;
            }
            *self.others.state.lock() = HostState::default();
            self.others.poll_requested.notified().await;
        }
    }
}

/// Returns a node that is up of each neighbour, and of each other host that may have marked a disk failed.
fn nodes_to_poll(neighbourhood: &Neighbourhood, peers: &Peers) -> Vec<NodeId> {
    let with_disk_down = neighbourhood.distant.iter().filter(|disks| disks.iter().any(|node| !peers.is_up(*node)));
    let hosts = neighbourhood.neighbours.iter().chain(with_disk_down);
    hosts.filter_map(|disks| disks.iter().copied().rfind(|node| peers.is_up(*node))).collect()
}

async fn poll_hosts(peers: &Peers, nodes: Vec<NodeId>, request: &HostStateRequest) -> HostState {
    let poll_host = async |node| {
        let answer = peers.call(node, Method::HOST_STATE, vec![request.to_bytes()], CALL_LIMIT).await.ok()?;
        HostState::from_bytes(&answer).ok()
    };
    let states: Vec<HostState> =
        join_all(nodes.into_iter().map(poll_host)).await.into_iter().map(Option::unwrap_or_default).collect();
    HostState {
        is_idle: states.iter().all(|state| state.is_idle),
        repair_percent: states.iter().map(|state| state.repair_percent).fold(100, u32::min),
        failed: states.into_iter().flat_map(|state| state.failed).collect(),
    }
}

#[cfg(test)]
pub(crate) mod hosts_test;
