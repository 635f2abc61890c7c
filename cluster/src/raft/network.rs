//! Network: connects the groups of this node with their replicas on other nodes. It sends the calls of openraft to
//! peers, in order and pipelined, and maps failed calls to errors of openraft. `peer` manages connections and frames,
//! and `message` encodes the messages.

use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt};
use onggi_types::format::Record;
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::EmptyNode;
use openraft::network::RPCOption;
use openraft::network::v2::RaftNetworkV2;
use openraft::raft::{
    AppendError, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use openraft::{OptionalSend, RaftNetworkFactory};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::error::{Error, ErrorKind};
use crate::id::{GroupId, NodeId};
use crate::peer::{Method, Payload, Peers};
use crate::raft::floor::{Confirmations, Confirmed};
use crate::raft::format::command_of;
use crate::raft::linearizable::ReadGate;
use crate::raft::message::{
    AppendAnswer, AppendRequest, AppendResponse, TransferAnswer, TransferMessage, VoteAnswer, VoteMessage,
    encode_append,
};
use crate::raft::options::{LogId, Membership, TypeConfig, Vote};
use crate::raft::snapshot::SnapshotData;
use crate::raft::snapshot_history::SentSnapshots;
use crate::raft::snapshot_send;

type CommittedLeaderId = openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>;

type RpcError = RPCError<TypeConfig>;

type AppendResult = Result<openraft::raft::AppendResult<TypeConfig>, RpcError>;

/// The most appends in flight from one group to one follower. Proposals are mostly sent one by one, and those beyond
/// this number miss the follower's next sync.
const APPENDS_IN_FLIGHT_MAX: usize = 64;

/// The most snapshots that this node sends at a time, over all groups and peers.
const SNAPSHOTS_SENDING_MAX: usize = 2;

/// A node counts as full for this long after it refused entries. The leader keeps sending them.
const FULL_FOR: Duration = Duration::from_secs(2);

/// The parts of the network layer that all groups of the node share.
pub struct Network {
    pub peers: Peers,
    /// Time limit for the answer to an append.
    pub append_limit: Duration,
    budgets: AppendBudgets,
    pub(super) confirmations: Confirmations,
    /// When each node last refused entries because its disk was full.
    full_at: Mutex<HashMap<NodeId, Instant>>,
    /// Whether each node that answers has the free space to take all entries.
    pub(super) has_reserve: Mutex<BTreeMap<NodeId, bool>>,
    pub(super) snapshot_permits: Semaphore,
    pub(super) snapshots_sent: AtomicU64,
    pub(super) sent: SentSnapshots,
}

impl Network {
    pub fn new(peers: Peers, append_limit: Duration) -> Self {
        let snapshot_permits = Semaphore::new(SNAPSHOTS_SENDING_MAX);
        Self {
            peers,
            append_limit,
            budgets: AppendBudgets::default(),
            confirmations: Confirmations::default(),
            full_at: Mutex::default(),
            has_reserve: Mutex::default(),
            snapshot_permits,
            snapshots_sent: AtomicU64::new(0),
            sent: SentSnapshots::default(),
        }
    }

    pub(super) fn is_full(&self, node: NodeId) -> bool {
        self.full_at.lock().get(&node).is_some_and(|full_at| full_at.elapsed() < FULL_FOR)
    }
}

/// Creates the network clients of one group.
pub struct NetworkFactory {
    pub group: GroupId,
    pub network: Arc<Network>,
    pub gate: Arc<ReadGate>,
    /// The interval of heartbeats.
    pub heartbeat: Duration,
}

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = PeerGroup;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> PeerGroup {
        let peer = NodeId(target);
        let confirmed = self.network.confirmations.for_member(self.group, peer);
        let network = self.network.clone();
        PeerGroup { group: self.group, peer, network, confirmed, gate: self.gate.clone(), abandon_after: None }
    }

    /// openraft sends a member one heartbeat at a time. One that is lost must not hold up the next, for which a read may wait.
    async fn new_heartbeat_client(&mut self, target: u64, node: &EmptyNode) -> PeerGroup {
        PeerGroup { abandon_after: Some(self.heartbeat), ..self.new_client(target, node).await }
    }
}

/// Network client for one group on one peer.
#[derive(Clone)]
pub struct PeerGroup {
    pub group: GroupId,
    pub peer: NodeId,
    pub network: Arc<Network>,
    confirmed: Arc<Confirmed>,
    gate: Arc<ReadGate>,
    /// How long to wait for the answer to an append, if that is less than the limit after which the call counts as failed.
    abandon_after: Option<Duration>,
}

impl PeerGroup {
    /// Queues the message before returning, so that messages are sent in the order of the calls.
    pub(super) fn call(
        &self,
        method: Method,
        payload: Payload,
        limit: Duration,
    ) -> impl Future<Output = Result<Bytes, RpcError>> + Send + use<> {
        let answer = self.network.peers.call(self.peer, method, payload, limit);
        let network = self.network.clone();
        let peer = self.peer;
        async move {
            answer.await.map_err(|error| {
                if method == Method::RAFT_APPEND && error.kind() == ErrorKind::Full {
                    network.full_at.lock().insert(peer, Instant::now());
                }
                rpc_error(&error)
            })
        }
    }

    async fn call_and_decode<A: Record>(
        &self,
        method: Method,
        message: &impl Record,
        limit: Duration,
    ) -> Result<A, RpcError> {
        let answer = self.call(method, vec![message.to_bytes()], limit).await?;
        decode(&answer)
    }

    /// Sends an append. The request is queued when this completes.
    async fn send_append(self, request: AppendRequest) -> SentAppend {
        let permit = self.network.budgets.take(self.peer, entry_bytes(&request)).await;
        let term = request.vote.leader_id.term;
        let previous = request.prev_log_id;
        let last = last_log_id(&request);
        let answer = self.append(request).boxed();
        SentAppend { answer, target: self, term, previous, last, _permit: permit }
    }

    fn append(&self, request: AppendRequest) -> impl Future<Output = Result<AppendResponse, RpcError>> + Send + use<> {
        // Record the commit here, because openraft sends it to the other members before it passes it to the log.
        if let Some(committed) = request.leader_commit {
            self.gate.record_sent_commit(committed.index);
        }
        let payload = encode_append(self.group, &request);
        let answer = self.call(Method::RAFT_APPEND, payload, self.network.append_limit);
        let abandon_after = self.abandon_after;
        async move {
            let answer = match abandon_after {
                Some(limit) => tokio::time::timeout(limit, answer).await.map_err(|late| NetworkError::new(&late))?,
                None => answer.await,
            };
            Ok(decode::<AppendAnswer>(&answer?)?.0)
        }
    }
}

/// An append that waits for its answer.
struct SentAppend {
    answer: BoxFuture<'static, Result<AppendResponse, RpcError>>,
    target: PeerGroup,
    term: u64,
    previous: Option<LogId>,
    last: Option<LogId>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl SentAppend {
    async fn result(self) -> AppendResult {
        let confirmed = |last: Option<LogId>| {
            if let Some(last) = last {
                self.target.confirmed.record(self.term, last.index);
            }
            Ok(Ok(last))
        };
        match (self.answer.await?, self.previous) {
            (AppendResponse::Success, _) => confirmed(self.last),
            (AppendResponse::PartialSuccess(last), _) => confirmed(last),
            (AppendResponse::HigherVote(vote), _) => Ok(Err(AppendError::HigherVote(vote))),
            (AppendResponse::Conflict, Some(previous)) if self.target.confirmed.has(self.term, previous.index) => {
                let node = self.target.peer.0;
                let group = self.target.group.0;
                let entry = previous.index;
                tracing::debug!(node, group, entry, "a disk lacks an entry that it has confirmed");
                Err(Unreachable::from_string("the peer lacks an entry that it has confirmed").into())
            }
            (AppendResponse::Conflict, Some(log_id)) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            // There is no entry before the first one that could be in conflict.
            (AppendResponse::Conflict, None) => {
                Err(Unreachable::from_string("the peer reported a conflict before the first entry").into())
            }
        }
    }
}

/// Maps an error to openraft's. `Unreachable` makes openraft wait before it tries again. `Network` lets it try again at
/// once, which is fine after a call that has already waited for an answer.
pub(super) fn rpc_error(error: &Error) -> RpcError {
    match error.kind() {
        ErrorKind::OutcomeUnknown => NetworkError::new(error).into(),
        _ => Unreachable::new(error).into(),
    }
}

pub(super) fn decode<R: Record>(answer: &Bytes) -> Result<R, RpcError> {
    R::from_bytes(answer).map_err(|error| Unreachable::new(&error).into())
}

impl RaftNetworkV2<TypeConfig> for PeerGroup {
    type SnapshotData = SnapshotData;

    async fn append_entries(&mut self, request: AppendRequest, _option: RPCOption) -> AppendResult {
        self.clone().send_append(request).await.result().await
    }

    /// Sends several appends at a time, and returns their answers in the order of the requests.
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendResult>, RpcError>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        let target = self.clone();
        // Requests are queued one after the other, so that they are sent in the order of the log.
        let sent = requests.then(move |request| target.clone().send_append(request));
        let answers = sent.map(SentAppend::result).buffered(APPENDS_IN_FLIGHT_MAX);
        Box::pin(async move { Ok(until_failure(answers).boxed()) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let message = VoteMessage::new(self.group, request);
        Ok(self.call_and_decode::<VoteAnswer>(Method::RAFT_VOTE, &message, option.soft_ttl()).await?.0)
    }

    /// The default implementation of openraft treats an unreachable peer as a granted pre-vote. This one must not.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let message = VoteMessage::new(self.group, request);
        Ok(self.call_and_decode::<VoteAnswer>(Method::RAFT_PRE_VOTE, &message, option.soft_ttl()).await?.0)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let message = TransferMessage { group: self.group, request };
        Ok(self.call_and_decode::<TransferAnswer>(Method::RAFT_TRANSFER_LEADER, &message, option.soft_ttl()).await?.0)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<CommittedLeaderId, Membership, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            biased;
            sent = snapshot_send::send(self, vote, snapshot.snapshot) => sent,
            closed = cancel => Err(closed.into()),
        }
    }
}

fn entry_bytes(request: &AppendRequest) -> usize {
    request.entries.iter().map(|entry| command_of(entry).len()).sum()
}

pub(super) fn last_log_id(request: &AppendRequest) -> Option<LogId> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

/// Ends the stream after the first failure, because openraft repeats all later requests.
fn until_failure<'s>(
    answers: impl Stream<Item = AppendResult> + Send + 's,
) -> impl Stream<Item = AppendResult> + Send + 's {
    stream::unfold(Some(answers.boxed()), |answers| async move {
        let mut answers = answers?;
        let answer = answers.next().await?;
        let is_success = matches!(answer, Ok(Ok(_)));
        Some((answer, is_success.then_some(answers)))
    })
}

// Append budget: limits the bytes of log entries in flight to each peer, over all groups, so that a follower that
// catches up neither fills the memory nor delays heartbeats for long.

/// The most bytes in flight to one peer. That is more than a fast network has in flight (10 Gbit/s × 1 ms is 1.2 MiB),
/// and 70 ms of transfer at 1 Gbit/s.
const APPEND_BYTES_MAX: usize = 8 * 1024 * 1024;

const UNIT_BYTES: usize = 1024;

#[derive(Default)]
pub struct AppendBudgets {
    by_peer: Mutex<HashMap<NodeId, Arc<Semaphore>>>,
}

impl AppendBudgets {
    /// Waits until `bytes` may be sent. Returns `None` at once for 0 bytes. A message larger than the whole budget
    /// waits until nothing else is in flight.
    pub async fn take(&self, peer: NodeId, bytes: usize) -> Option<OwnedSemaphorePermit> {
        if bytes == 0 {
            return None;
        }
        let units = bytes.div_ceil(UNIT_BYTES).min(APPEND_BYTES_MAX / UNIT_BYTES);
        let budget = {
            let mut by_peer = self.by_peer.lock();
            let full = || Arc::new(Semaphore::new(APPEND_BYTES_MAX / UNIT_BYTES));
            by_peer.entry(peer).or_insert_with(full).clone()
        };
        // The semaphore is never closed.
        budget.acquire_many_owned(u32::try_from(units).unwrap_or(u32::MAX)).await.ok()
    }
}
