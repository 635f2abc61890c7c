//! Peer service: handles the messages of other nodes to the groups of this node. It finds the group of each message,
//! and passes messages on to openraft in the order in which they arrived. `message` has their encoding.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use onggi_storage_engine::disk::WritePurpose;
use onggi_tasks::spawn;
use onggi_types::format::Record;
use openraft::EntryPayload;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::RaftError;
use openraft::storage::Snapshot;
use tokio::sync::Semaphore;

use super::format::VoteRecord;
use super::group::Group;
use super::group_set::GroupSet;
use super::heartbeats::answer_heartbeat;
use super::message::{
    AppendResponse, SnapshotBegin, SnapshotBegun, SnapshotBlock, SnapshotEnd, TransferAnswer, TransferMessage,
    VoteAnswer, VoteMessage,
};
use super::network::last_log_id;
use super::snapshot::SnapshotData;
use super::snapshot_file::SnapshotFile;
use super::snapshot_receive::{Form, Received, SnapshotReceiver};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::peer::{Caller, Handlers, Method, Payload};
use crate::raft::message::{AppendAnswer, AppendRequest, Heartbeat, decode_append};
use crate::raft::options::{SnapshotMeta, TypeConfig, Vote};

type Answer = BoxFuture<'static, Result<Payload>>;

/// The most appends, over all groups, that were answered early and that openraft has not handled yet. Reads send
/// them at an unlimited rate, and a disk may hang for ever. Further appends wait for openraft, which makes the leader
/// wait too.
const ANSWERED_EARLY_MAX: usize = 1024;

/// Adds the handlers of the groups to `handlers`.
pub fn serve_groups(groups: &Arc<GroupSet>, handlers: Handlers) -> Handlers {
    let receiver = groups.snapshot_receiver();
    let answered_early = Arc::new(Semaphore::new(ANSWERED_EARLY_MAX));
    let service = |serve: fn(&Service, NodeId, Bytes) -> Result<Answer>| {
        let service =
            Service { groups: groups.clone(), receiver: receiver.clone(), answered_early: answered_early.clone() };
        move |from: Caller, payload: Bytes| -> Answer {
            let answer = calling_node(from).and_then(|from| serve(&service, from, payload));
            answer.unwrap_or_else(|error| ready(Err(error)).boxed())
        }
    };
    handlers
        .with_shared(groups.clone())
        .with(Method::RAFT_APPEND, service(Service::append))
        .with(Method::RAFT_VOTE, service(Service::vote))
        .with(Method::RAFT_PRE_VOTE, service(Service::pre_vote))
        .with(Method::RAFT_TRANSFER_LEADER, service(Service::transfer_leader))
        .with(Method::RAFT_HEARTBEAT, service(Service::heartbeat))
        .with(Method::RAFT_SNAPSHOT_BEGIN, service(Service::begin_snapshot))
        .with(Method::RAFT_SNAPSHOT_STREAM, service(Service::begin_stream))
        .with(Method::RAFT_SNAPSHOT_BLOCK, service(Service::snapshot_block))
        .with(Method::RAFT_SNAPSHOT_END, service(Service::end_snapshot))
}

struct Service {
    groups: Arc<GroupSet>,
    receiver: Arc<SnapshotReceiver>,
    answered_early: Arc<Semaphore>,
}

impl Service {
    fn append(&self, from: NodeId, payload: Bytes) -> Result<Answer> {
        let (group, request) = decode_append(&payload)?;
        let group = self.group_led_by(from, group, &request.vote)?;
        if is_from_stale_stream(&request) {
            return Err(Error::new(ErrorKind::Unavailable, "the append has a commit of a later term than its leader"));
        }
        // openraft would answer only after the install. Heartbeats would pile up until they block the connection.
        if group.gate.is_installing() {
            return Err(Error::new(ErrorKind::Unavailable, "this replica is installing a snapshot"));
        }
        // Blank entries are exempt from the space check: a new leader serves no read until its blank entry is
        // committed, and sends it after entries that are here already.
        let last_local_index = group.metrics.borrow_watched().last_log_index;
        let mut new_entries = request.entries.iter().filter(|entry| Some(entry.log_id.index) > last_local_index);
        // If the disk is full, the leader continues with the other members, and sends this again.
        if new_entries.any(|entry| !matches!(entry.payload, EntryPayload::Blank)) {
            group.admit_replication()?;
        } else if request.entries.is_empty() && group.has_vote(&request.vote) {
            // Reads need this answer, and it stores no vote.
            group.health.poison().check()?;
        } else {
            group.health.admit(WritePurpose::Vote)?;
        }
        group.check_history(
            &request.vote,
            request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id)),
        )?;
        group.admit_entries(request.prev_log_id.as_ref(), &request.entries)?;
        let last = last_log_id(&request);
        if can_answer_early(&group, &request)
            && let Ok(permit) = self.answered_early.clone().try_acquire_owned()
        {
            group.refusals.record_acceptance();
            group.election_timer.on_leader_heard();
            // Pass the request to openraft anyway, so that the group learns what is committed.
            spawn(enqueue_now(async move {
                let answer = group.raft.append_entries(request).await.map(|result| AppendResponse::new(result, last));
                drop(permit);
                encode_answer(&group, answer.map(AppendAnswer))
            }));
            return Ok(ready(Ok(vec![AppendAnswer(AppendResponse::Success).to_bytes()])).boxed());
        }
        let term = request.vote.leader_id.term;
        let previous = request.prev_log_id;
        Ok(enqueue_now(async move {
            let answer = group.raft.append_entries(request).await.map(|result| AppendResponse::new(result, last));
            match (&answer, previous) {
                (Ok(AppendResponse::Conflict), Some(previous)) => group.refusals.record_refusal(term, previous.index),
                (Ok(AppendResponse::Success | AppendResponse::PartialSuccess(_)), _) => {
                    group.refusals.record_acceptance()
                }
                _ => {}
            }
            if !matches!(answer, Err(_) | Ok(AppendResponse::HigherVote(_))) {
                group.election_timer.on_leader_heard();
            }
            encode_answer(&group, answer.map(AppendAnswer))
        }))
    }

    fn heartbeat(&self, from: NodeId, payload: Bytes) -> Result<Answer> {
        let answer = answer_heartbeat(&self.groups, from, &Heartbeat::from_bytes(&payload)?);
        Ok(ready(Ok(vec![answer.to_bytes()])).boxed())
    }

    fn vote(&self, from: NodeId, payload: Bytes) -> Result<Answer> {
        let mut message = VoteMessage::from_bytes(&payload)?;
        let group = self.group_led_by(from, message.group, &message.request.vote)?;
        group.health.admit(WritePurpose::Vote)?;
        // openraft ends the lease only of the leader that the request names. No read relies on a lease, so a transfer may
        // end that of any leader.
        if message.is_transfer {
            message.request.leadership_transfer_from = Some(group.metrics.borrow_watched().vote);
        }
        if let Some(refusal) = group.refuse_by_promise(&message.request) {
            return Ok(ready(Ok(vec![VoteAnswer(refusal).to_bytes()])).boxed());
        }
        Ok(enqueue_now(async move {
            let answer = group.raft.vote(message.request).await;
            // Gives the candidate time to become the leader.
            if answer.as_ref().is_ok_and(|answer| answer.vote_granted) {
                group.election_timer.on_leader_heard();
            }
            encode_answer(&group, answer.map(VoteAnswer))
        }))
    }

    fn pre_vote(&self, from: NodeId, payload: Bytes) -> Result<Answer> {
        let message = VoteMessage::from_bytes(&payload)?;
        let group = self.group_led_by(from, message.group, &message.request.vote)?;
        if let Some(refusal) = group.refuse_by_promise(&message.request).or_else(|| group.refuse_pre_vote()) {
            return Ok(ready(Ok(vec![VoteAnswer(refusal).to_bytes()])).boxed());
        }
        Ok(enqueue_now(async move {
            let answer = group.raft.pre_vote(message.request).await;
            encode_answer(&group, answer.map(VoteAnswer))
        }))
    }

    fn transfer_leader(&self, from: NodeId, payload: Bytes) -> Result<Answer> {
        let message = TransferMessage::from_bytes(&payload)?;
        let group = self.group_led_by(from, message.group, message.request.from_leader())?;
        Ok(enqueue_now(async move {
            if group.is_behind_promise().await {
                return Err(Error::new(ErrorKind::Unavailable, "this replica has not caught up"));
            }
            let answer = group.raft.handle_transfer_leader(message.request).await;
            let answer = answer.map_err(|fatal| group.internal("hand over leadership", fatal))?;
            Ok(vec![TransferAnswer(answer).to_bytes()])
        }))
    }

    fn begin_snapshot(&self, from: NodeId, payload: Bytes) -> Result<Answer> {
        self.begin_transfer(from, payload, Form::File)
    }

    fn begin_stream(&self, from: NodeId, payload: Bytes) -> Result<Answer> {
        self.begin_transfer(from, payload, Form::Stream)
    }

    fn begin_transfer(&self, from: NodeId, payload: Bytes, form: Form) -> Result<Answer> {
        let begin = SnapshotBegin::from_bytes(&payload)?;
        let group = self.group_led_by(from, begin.group, &begin.vote)?;
        // An install outlives a Raft core that stops, and a new transfer would replace the file that the install needs
        // after a crash.
        if group.gate.is_installing() {
            return Err(Error::new(ErrorKind::Unavailable, "this replica is installing a snapshot"));
        }
        group.health.admit(WritePurpose::StoreData)?;
        if begin.file_bytes == 0 {
            self.receiver.admit(begin.group)?;
            return Ok(ready(Ok(vec![SnapshotBegun(0).to_bytes()])).boxed());
        }
        let receiver = self.receiver.clone();
        let answer = async move {
            let transfer = receiver.begin(from, begin.group, begin.vote, form, begin.file_bytes).await?;
            Ok(vec![SnapshotBegun(transfer).to_bytes()])
        };
        Ok(answer.boxed())
    }

    fn snapshot_block(&self, from: NodeId, payload: Bytes) -> Result<Answer> {
        let block = SnapshotBlock::from_payload(&payload)?;
        let receiver = self.receiver.clone();
        let answer = async move {
            receiver.block(from, block.group, block.transfer, block.offset, block.bytes).await?;
            Ok(Vec::new())
        };
        Ok(answer.boxed())
    }

    fn end_snapshot(&self, from: NodeId, payload: Bytes) -> Result<Answer> {
        let end = SnapshotEnd::from_bytes(&payload)?;
        let group = self.groups.get(end.group)?;
        let receiver = self.receiver.clone();
        let work = async move {
            let (received, file) = receiver.end(from, end.group, end.transfer).await?;
            install(group, received, file).await
        };
        // In a separate task, so that `received` protects the file until the install ends, even if the connection breaks.
        let installed = self.receiver.install_once(from, end.group, end.transfer, work.boxed());
        Ok(async move { Ok(vec![VoteRecord(installed.await?).to_bytes()]) }.boxed())
    }

    /// Returns the group of a message. Refuses a message that carries the vote of a node other than its sender.
    fn group_led_by(&self, from: NodeId, group: GroupId, vote: &Vote) -> Result<Arc<Group>> {
        if vote.leader_id.node_id != from.0 {
            let context =
                format!("disk {} sent a vote of disk {} in group {}", from.0, vote.leader_id.node_id, group.0);
            return Err(Error::new(ErrorKind::Conflict, context));
        }
        if self.groups.is_stopping() {
            return Err(Error::new(ErrorKind::Unavailable, "this disk is stopping"));
        }
        self.groups.get(group)
    }
}

async fn install(group: Arc<Group>, received: Received, file: SnapshotFile) -> Result<Vote> {
    let applied = file.applied();
    let admitted = group
        .check_history(&received.vote, applied.last_applied.into_iter())
        .and_then(|()| group.admit_snapshot(applied.last_applied.as_ref()));
    if let Err(error) = admitted {
        received.discard_unused().await;
        return Err(error);
    }
    let meta = SnapshotMeta { last_log_id: applied.last_applied, last_membership: applied.membership.clone() };
    let snapshot = Snapshot { meta, snapshot: SnapshotData::Received(Arc::new(file)) };
    let installed = group.raft.install_full_snapshot(received.vote, snapshot).await;
    // After an error, the files stay, because an install outlives a Raft core that stops.
    let vote = installed.map_err(|fatal| group.internal("install snapshot", fatal))?.vote;
    // openraft ignores a snapshot of a former leader, and one whose entries it has got meanwhile.
    received.discard_unused().await;
    Ok(vote)
}

/// Whether the request has a commit of a later term than its leader, which cannot know of it. Earlier releases
/// send such a request when a replication stream outlives its leader's term on a node that leads again. The receiver
/// would apply entries that were overwritten.
fn is_from_stale_stream(request: &AppendRequest) -> bool {
    let leader = request.vote.leader_id;
    request.leader_commit.is_some_and(|commit| commit.leader_id.term > leader.term)
}

/// Returns whether an append can be answered without openraft: it has no entries, follows one that is synced here, and
/// comes from the leader that has this node's vote. Reads confirm the leader with such appends, and openraft may
/// be busy with the appends before them.
fn can_answer_early(group: &Group, request: &AppendRequest) -> bool {
    if !request.entries.is_empty() {
        return false;
    }
    let synced = group.raft.watch_log_progress().get();
    let is_synced =
        synced.is_some_and(|synced| synced.vote == request.vote && request.prev_log_id <= synced.last_log_id);
    // openraft publishes a new vote only after it has granted it. The log store has it before.
    let vote = group.log_store.state(group.id.0).ok().and_then(|state| VoteRecord::from_bytes(&state.vote?).ok());
    is_synced && vote.is_some_and(|vote| vote.0 == request.vote)
}

fn calling_node(from: Caller) -> Result<NodeId> {
    match from {
        Caller::Node(node) => Ok(node),
        Caller::Join(_) => Err(Error::new(ErrorKind::Conflict, "a joining disk is not a member of any group")),
    }
}

fn encode_answer<R: Record>(group: &Group, answer: std::result::Result<R, RaftError<TypeConfig>>) -> Result<Payload> {
    match answer {
        Ok(answer) => Ok(vec![answer.to_bytes()]),
        Err(error) => Err(group.internal("answer a peer", error)),
    }
}

/// Polls `work` once right away, which puts its message into the group's queue, after those that arrived before. The
/// task budget of tokio is turned off, because it could make the first poll do nothing.
fn enqueue_now(work: impl Future<Output = Result<Payload>> + Send + 'static) -> Answer {
    let mut work = tokio::task::unconstrained(work).boxed();
    match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(answer) => ready(answer).boxed(),
        Poll::Pending => work,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::peer::concatenate;
    use crate::raft::message::encode_append;
    use crate::raft::options::{LeaderId, LogId};
    use crate::raft::test_nodes::{ALL, ANNA, BERTA, CLARA, Nodes, create_user};
    use crate::testing::simulate;

    #[test]
    fn a_follower_confirms_its_leader_during_a_sync_but_no_entry_that_it_has_not_synced() {
        simulate(1, async || {
            let nodes = Nodes::start_as_voters().await;
            let anna = nodes.system(ANNA);
            let berta = nodes.system(BERTA);
            create_user(anna, "early").await.expect("commits");
            nodes.until_all_have(&ALL, &["early".to_owned()].into()).await;
            let progress = anna.raft.watch_log_progress().get().expect("has a log");
            let vote = progress.vote;
            let early = progress.last_log_id.expect("has entries");
            let late = LogId { index: early.index + 1, ..early };
            let is_answered = |previous| {
                let request =
                    AppendRequest { vote, prev_log_id: Some(previous), entries: Vec::new(), leader_commit: None };
                can_answer_early(berta, &request)
            };
            nodes.until("Berta has synced it", |_| is_answered(early)).await;

            for node in [BERTA, CLARA] {
                nodes.set_sync_time(node, Duration::from_millis(250));
            }
            let read = async {
                let has_late = |node: &NodeId| nodes.system(*node).status().last_log_index == Some(late.index);
                nodes.until("both followers have the entry", |_| [BERTA, CLARA].iter().all(has_late)).await;
                anna.read_index().await.expect("reads");
                assert!(!is_answered(late) && !nodes.users(ANNA).contains("late"), "the sync has not ended");
            };
            let (created, ()) = tokio::join!(create_user(anna, "late"), read);
            created.expect("commits");

            let leader_id = LeaderId { term: vote.leader_id.term + 1, node_id: CLARA.0 };
            let next = VoteRecord(Vote { leader_id, committed: false }).to_bytes();
            berta.log_store.save_vote(GroupId::SYSTEM.0, next).await.expect("saves");
            assert!(!is_answered(early), "Clara may lead");
        });
    }

    #[test]
    fn appends_that_were_answered_early_do_not_pile_up_behind_a_sync() {
        simulate(1, async || {
            let nodes = Nodes::start_as_voters().await;
            let anna = nodes.system(ANNA);
            let berta = nodes.system(BERTA);
            create_user(anna, "early").await.expect("commits");
            let progress = anna.raft.watch_log_progress().get().expect("has a log");
            let vote = progress.vote;
            let prev_log_id = progress.last_log_id;
            let request = AppendRequest { vote, prev_log_id, entries: Vec::new(), leader_commit: None };
            nodes.until("Berta has synced it", |_| can_answer_early(berta, &request)).await;

            nodes.set_sync_time(BERTA, Duration::from_secs(1));
            create_user(anna, "late").await.expect("commits with Clara");
            let last = anna.status().last_log_index;
            nodes.until("Berta has the entry", |_| berta.status().last_log_index == last).await;
            let handlers = serve_groups(nodes.groups(BERTA), Handlers::new());
            let payload = concatenate(encode_append(GroupId::SYSTEM, &request));
            let is_early = || {
                let answer = handlers.handle(Caller::Node(ANNA), Method::RAFT_APPEND, payload.clone());
                answer.now_or_never().is_some_and(|answer| answer.is_ok())
            };
            assert!((0..ANSWERED_EARLY_MAX).all(|_| is_early()));
            assert!(!is_early(), "openraft still has all of them");
            tokio::time::sleep(Duration::from_millis(100)).await;
            assert!(is_early(), "openraft waits for the sync of a later entry");
        });
    }

    #[test]
    fn a_commit_of_a_later_leader_is_not_taken_from_an_older_one() {
        let request = |term: u64, committed_in: Option<u64>| AppendRequest {
            vote: Vote { leader_id: LeaderId { term, node_id: 1 }, committed: true },
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: committed_in.map(|term| LogId { leader_id: LeaderId { term, node_id: 2 }, index: 13 }),
        };
        assert!(is_from_stale_stream(&request(1, Some(3))));
        for fine in [request(3, Some(3)), request(3, Some(1)), request(1, None)] {
            assert!(!is_from_stale_stream(&fine), "{fine:?}");
        }
    }
}
