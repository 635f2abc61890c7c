//! Linearizable reads: whether this node may answer from its own state.
//! Owns: the read gate, which knows whether this node alone can acknowledge changes of the group, whether its state is
//! complete, and which owners it covers.
//!
//! A change is acknowledged only after the state that contains it was written (`state_machine`). So a read sees every
//! change that *this* node acknowledged before the read arrived. No other node can have acknowledged a change while the
//! gate is open:
//!
//! - It opens when this node is the only voter in the last membership of its log, that membership is applied, and so is
//!   an entry that this node proposed as the leader *in this run*. A leader of an earlier term cannot commit without
//!   this node, and everything that it committed comes before that entry. (The node that reduced the group to this
//!   voter may lead for a moment longer.)
//! - It closes when a membership with another voter is *appended*, not when it is applied. At that time, no other node
//!   can have the entry, so none can be elected or commit.
//!
//! A learner may apply a commit before this node does, and show it to a reader. So a read here also waits for the commits
//! that this node has sent.
//!
//! While the gate is closed, a read asks a majority first: in memory (`local_quorum`), or by messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{Fatal, LinearizableReadError, RaftError};
use openraft::raft::linearizable_read::LinearizerOption;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::error::{Error, ErrorKind, Result};
use crate::id::NodeId;
use crate::metadata::membership::RangeRecord;
use crate::metadata::membership::groups::VoterSets;
use crate::raft::group::Group;
use crate::raft::group_members::{is_only_voter_in, voter_sets};
use crate::raft::options::{LeaderId, LogId, Membership, StoredMembership};
use crate::store_view::StoreView;

pub struct ReadGate {
    node: NodeId,
    /// Whether the gate is open. It is loaded for every read, and changed only while `state` is locked.
    is_sole_voter: AtomicBool,
    /// True while a snapshot replaces the state record by record.
    is_installing: AtomicBool,
    /// The number of installs that have ended. It rises before `is_installing` is cleared.
    ended_installs: AtomicU64,
    state: Mutex<ReadGateState>,
    /// The range in the applied state. Updated after the state was written, and before any caller gets an answer.
    owners: Mutex<Option<RangeRecord>>,
}

#[derive(Default)]
struct ReadGateState {
    /// The state of the log at startup, or `None` until it was read. The gate cannot open before.
    start: Option<LogStart>,
    /// Index of the last membership that is known to be in the log.
    appended: Option<u64>,
    /// The latest vote, which may not be stored yet.
    vote: Option<LeaderId>,
    /// The highest index that this node may have begun to apply.
    committed: Option<u64>,
    /// The highest index that this node has told another one to apply.
    sent: Option<u64>,
    leadership: Option<Arc<Leadership>>,
}

/// A term in which this node has applied an entry of its own, in this run.
pub struct Leadership {
    pub id: LeaderId,
    /// The voters of the last membership in the log, which is applied.
    pub voters: VoterSets,
}

/// The log at the start of this run.
#[derive(Clone, Copy, Default)]
pub struct LogStart {
    pub membership_index: Option<u64>,
    /// The term of the vote. A leader of this run has a later term. An index could not distinguish the runs, because a
    /// group that returns to this node begins its log anew, and may start with entries that this node proposed long
    /// ago.
    pub term: u64,
}

impl ReadGate {
    pub fn new(node: NodeId) -> Self {
        let is_sole_voter = AtomicBool::new(false);
        let is_installing = AtomicBool::new(false);
        let ended_installs = AtomicU64::new(0);
        Self { node, is_sole_voter, is_installing, ended_installs, state: Mutex::default(), owners: Mutex::default() }
    }

    /// Returns whether the gate is open. If so, no other node can have acknowledged a change that is not applied here.
    pub fn is_sole_voter(&self) -> bool {
        self.is_sole_voter.load(Ordering::Acquire)
    }

    /// Returns whether a snapshot is being installed.
    pub fn is_installing(&self) -> bool {
        self.is_installing.load(Ordering::Acquire)
    }

    /// Returns the result of `take_view`, or `None` if an install ran at any moment of the call, because the view may
    /// then have only some of the records.
    fn complete_view<View>(&self, take_view: impl FnOnce() -> View) -> Option<View> {
        let ended_before = self.ended_installs.load(Ordering::Acquire);
        let view = take_view();
        // The flag is read first: if an install has cleared it, the count has already risen.
        if self.is_installing() || self.ended_installs.load(Ordering::Acquire) != ended_before {
            return None;
        }
        Some(view)
    }

    /// Returns the range of owners that the group holds. Call this *after* taking a view, so that the view is not newer
    /// than the answer.
    pub fn owners(&self) -> Option<RangeRecord> {
        *self.owners.lock()
    }

    pub fn set_owners(&self, owners: Option<RangeRecord>) {
        *self.owners.lock() = owners;
    }

    /// Called when the start has read the log. Only entries after this can open the gate.
    pub fn started(&self, start: LogStart) {
        let mut state = self.state.lock();
        state.appended = state.appended.max(start.membership_index);
        state.start = Some(start);
    }

    pub fn membership_appended(&self, index: u64, membership: &Membership) {
        let mut state = self.state.lock();
        state.appended = Some(index);
        state.leadership = None;
        if !is_only_voter_in(membership, self.node) {
            self.is_sole_voter.store(false, Ordering::Release);
        }
    }

    /// Called when the state contains `last` and everything before it, under `membership`.
    pub fn applied(&self, last: Option<&LogId>, membership: &StoredMembership) {
        let mut state = self.state.lock();
        let membership_index = membership.log_id().as_ref().map(|log_id| log_id.index);
        let is_newest = membership_index.is_some() && state.appended <= membership_index;
        let led_by_this_node = |last: &LogId| last.leader_id.node_id == self.node.0;
        let is_from_this_run = |last: &LogId| state.start.is_some_and(|start| last.leader_id.term > start.term);
        let own_entry = last.filter(|last| is_newest && led_by_this_node(last) && is_from_this_run(last));
        let is_open = own_entry.is_some() && is_only_voter_in(membership.membership(), self.node);
        self.is_sole_voter.store(is_open, Ordering::Release);
        let leader = own_entry.map(|own_entry| own_entry.leader_id);
        // The voters of a leadership stay the same, because `membership_appended` ends it.
        if state.leadership.as_ref().map(|leadership| leadership.id) != leader {
            state.leadership =
                leader.map(|id| Arc::new(Leadership { id, voters: voter_sets(membership.membership()) }));
        }
    }

    /// Records a vote. Must be called before the vote is stored.
    pub fn record_vote(&self, leader: LeaderId) {
        let mut state = self.state.lock();
        state.vote = state.vote.max(Some(leader));
    }

    pub fn vote(&self) -> Option<LeaderId> {
        self.state.lock().vote
    }

    /// Records a commit. Must be called before the entries up to `index` are applied.
    pub fn record_commit(&self, index: u64) {
        let mut state = self.state.lock();
        state.committed = state.committed.max(Some(index));
    }

    /// Records a commit that is being sent. Must be called before another node is told that the entries up to `index`
    /// are committed.
    pub fn record_sent_commit(&self, index: u64) {
        let mut state = self.state.lock();
        state.sent = state.sent.max(Some(index));
    }

    fn sent_commit(&self) -> Option<u64> {
        self.state.lock().sent
    }

    /// Returns the leadership of this node, unless it knows of a later one. No replica has applied more than the returned
    /// index, if there is no later leader.
    pub fn leadership(&self) -> Option<(Arc<Leadership>, u64)> {
        let state = self.state.lock();
        let leadership = state.leadership.clone().filter(|leadership| state.vote == Some(leadership.id))?;
        Some((leadership, state.committed.max(state.sent)?))
    }

    pub fn begin_install(&self) {
        let mut state = self.state.lock();
        state.leadership = None;
        self.is_sole_voter.store(false, Ordering::Release);
        self.is_installing.store(true, Ordering::Release);
    }

    pub fn end_install(&self) {
        self.ended_installs.fetch_add(1, Ordering::Release);
        self.is_installing.store(false, Ordering::Release);
    }
}

// Read rounds: a leader with other voters asks the majority once for many reads. A read can only join a round that has
// not begun, because the majority must be asked after the read arrived.

/// The result of a round. Errors are shared as kind and text.
type Outcome = std::result::Result<u64, (ErrorKind, Arc<str>)>;

type Round = Shared<BoxFuture<'static, Outcome>>;

pub struct ReadRounds {
    /// The round that has not begun yet. It removes itself when it begins.
    next: Mutex<Option<Round>>,
    /// Allows one round at a time. The next round collects readers meanwhile.
    permit: Arc<Semaphore>,
}

impl ReadRounds {
    pub fn new() -> Self {
        Self { next: Mutex::new(None), permit: Arc::new(Semaphore::new(1)) }
    }

    /// Returns the result of `confirm` from a round that began after this call.
    pub async fn join<A, F>(self: &Arc<Self>, confirm: A) -> Result<u64>
    where
        A: FnOnce() -> F + Send + 'static,
        F: Future<Output = Result<u64>> + Send + 'static,
    {
        let round = {
            let mut next = self.next.lock();
            next.get_or_insert_with(|| self.clone().round(confirm)).clone()
        };
        round.await.map_err(|(kind, text)| Error::new(kind, &*text))
    }

    fn round<A, F>(self: Arc<Self>, confirm: A) -> Round
    where
        A: FnOnce() -> F + Send + 'static,
        F: Future<Output = Result<u64>> + Send + 'static,
    {
        let round = async move {
            // The semaphore is never closed.
            let _permit = self.permit.clone().acquire_owned().await;
            *self.next.lock() = None;
            confirm().await.map_err(|error| (error.kind(), error.to_string().into()))
        };
        round.boxed().shared()
    }
}

// Group reads: views that contain every change that was acknowledged before the read. On a follower, the leader
// provides the read index, and the follower waits until it has applied it.

impl Group {
    /// Returns a view that contains every change that was acknowledged before the call, on any node. Fails with
    /// `NotLeader` on a follower without a local quorum, which must ask the leader for its `read_index`, call
    /// `wait_applied`, and then take a `local_view`.
    pub async fn linearizable_view(&self) -> Result<StoreView> {
        let index = if self.gate.is_sole_voter() {
            self.gate.sent_commit()
        } else {
            match self.local_read_index() {
                Some(index) => Some(index),
                // Raft would give the same answer, after a round trip to its task.
                None if self.leader_hint().is_some_and(|leader| leader != self.node) => {
                    return Err(Error::new(ErrorKind::NotLeader, self.context("read")));
                }
                None => Some(self.read_index().await?),
            }
        };
        if let Some(index) = index {
            self.wait_applied(index, self.options.commit_limit).await?;
        }
        self.local_view()
    }

    /// Returns a view of what this node has applied.
    pub fn local_view(&self) -> Result<StoreView> {
        let view = self.gate.complete_view(|| {
            let snapshot = self.store.snapshot();
            // All groups of a node share its store, so the view is limited to the owners of this group. They are read
            // after the snapshot was taken, so that they are not older than it.
            StoreView::for_owners(snapshot, self.gate.owners())
        });
        view.ok_or_else(|| {
            let context = self.context("the records on this disk are being replaced or were removed: read");
            Error::new(ErrorKind::Unavailable, context)
        })
    }

    /// Returns the index up to which a replica must have applied the log to contain everything that was acknowledged
    /// before the call. Only the leader knows it, after a majority has confirmed that it leads, once for all waiting
    /// readers.
    pub async fn read_index(&self) -> Result<u64> {
        let raft = self.raft.clone();
        let wait = self.options.majority_limit;
        let context = self.context("read");
        let has_other_voters = self.has_other_voters();
        let confirm = move || async move {
            let option = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(wait);
            let linearizer = raft.get_read_linearizer(option).await.map_err(|error| {
                let kind = match &error {
                    RaftError::APIError(LinearizableReadError::ForwardToLeader(_)) => ErrorKind::NotLeader,
                    RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => ErrorKind::Unavailable,
                    // The group was removed from this node during the call, and another node leads.
                    RaftError::Fatal(Fatal::Stopped) => ErrorKind::NotLeader,
                    // The disk of this node has failed. Another node leads, if there is one.
                    RaftError::Fatal(_) if has_other_voters => ErrorKind::NotLeader,
                    RaftError::Fatal(_) => ErrorKind::Internal,
                };
                Error::caused_by(kind, context, error)
            })?;
            Ok(linearizer.read_log_id().index())
        };
        self.read_rounds.join(confirm).await
    }

    /// Waits until this node has applied the entry at `index`. Fails with `Unavailable` after `limit`.
    pub async fn wait_applied(&self, index: u64, limit: Duration) -> Result<()> {
        if self.applied_index() >= Some(index) {
            return Ok(());
        }
        let wait = self.raft.wait(Some(limit));
        match wait.applied_index_at_least(Some(index), "a read").await {
            Ok(_) => Ok(()),
            Err(error) => Err(Error::caused_by(ErrorKind::Unavailable, self.context("catch up for a read"), error)),
        }
    }

    /// Waits until this node has applied more than `index`, and returns the last applied index. Never returns if the
    /// group has stopped.
    pub async fn wait_applied_beyond(&self, index: Option<u64>) -> u64 {
        let mut metrics = self.metrics.clone();
        loop {
            let applied = metrics.borrow_and_update().last_applied.map(|log_id| log_id.index);
            if let Some(applied) = applied.filter(|applied| Some(*applied) > index) {
                return applied;
            }
            if metrics.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Waits until a majority has confirmed this leader, and everything that was committed by then is applied here.
    pub(crate) async fn wait_for_majority_read(&self) -> Result<()> {
        let index = self.read_index().await?;
        self.wait_applied(index, self.options.commit_limit).await
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures::future::join_all;
    use tokio::sync::Notify;

    use crate::error::{Error, ErrorKind};
    use crate::id::NodeId;
    use crate::raft::linearizable::{LogStart, ReadGate, ReadRounds};
    use crate::raft::options::{LeaderId, LogId, Membership, StoredMembership};

    fn voters(nodes: &[u64]) -> Membership {
        Membership::new_with_defaults(vec![nodes.iter().copied().collect::<BTreeSet<_>>()], [])
    }

    fn log_id(node_id: u64, index: u64) -> LogId {
        LogId { leader_id: LeaderId { term: 1, node_id }, index }
    }

    fn member(index: u64, nodes: &[u64]) -> StoredMembership {
        StoredMembership::new(Some(log_id(1, index)), voters(nodes))
    }

    fn started(term: u64, membership_index: u64) -> ReadGate {
        let gate = ReadGate::new(NodeId(1));
        gate.started(LogStart { membership_index: Some(membership_index), term });
        gate
    }

    #[test]
    fn the_gate_opens_for_the_sole_voter_once_its_own_entry_is_applied() {
        let gate = started(0, 0);
        assert!(!gate.is_sole_voter(), "closed at the start");
        gate.applied(Some(&log_id(1, 6)), &member(0, &[2]));
        assert!(!gate.is_sole_voter(), "another node alone");
        gate.applied(Some(&log_id(1, 6)), &member(0, &[1]));
        assert!(gate.is_sole_voter());
    }

    #[test]
    fn entries_that_this_node_proposed_in_an_earlier_run_never_open_the_gate() {
        // This node founded the group alone, voted for itself in term 1, left the group, and follows another leader
        // into it again.
        let gate = ReadGate::new(NodeId(1));
        gate.started(LogStart { membership_index: None, term: 1 });
        gate.membership_appended(0, &voters(&[1]));
        gate.applied(Some(&log_id(1, 8)), &member(0, &[1]));
        assert!(!gate.is_sole_voter(), "others vote in what comes behind");
    }

    #[test]
    fn replaying_the_log_before_the_start_does_not_open_the_gate() {
        let gate = ReadGate::new(NodeId(1));
        gate.applied(Some(&log_id(1, 5)), &member(0, &[1]));
        assert!(!gate.is_sole_voter());
        // The log ends with a membership that is not applied yet.
        gate.started(LogStart { membership_index: Some(7), term: 0 });
        gate.applied(Some(&log_id(1, 8)), &member(0, &[1]));
        assert!(!gate.is_sole_voter());
    }

    #[test]
    fn the_gate_closes_when_a_second_voter_is_appended_not_when_it_is_applied() {
        let gate = started(0, 0);
        gate.applied(Some(&log_id(1, 1)), &member(0, &[1]));
        assert!(gate.is_sole_voter());
        gate.membership_appended(7, &voters(&[1, 2]));
        assert!(!gate.is_sole_voter());
        // An older membership that is applied late must not open the gate again.
        gate.applied(Some(&log_id(1, 6)), &member(0, &[1]));
        assert!(!gate.is_sole_voter());
        gate.applied(Some(&log_id(1, 7)), &member(7, &[1, 2]));
        assert!(!gate.is_sole_voter());
        gate.membership_appended(9, &voters(&[1]));
        assert!(!gate.is_sole_voter(), "shrinking opens it only when applied");
        gate.applied(Some(&log_id(1, 9)), &member(9, &[1]));
        assert!(gate.is_sole_voter());
    }

    #[test]
    fn a_leader_that_shrank_the_group_to_this_node_may_acknowledge_until_this_node_leads() {
        let gate = started(0, 0);
        gate.membership_appended(9, &voters(&[1]));
        gate.applied(Some(&log_id(2, 9)), &member(9, &[1]));
        assert!(!gate.is_sole_voter(), "node 2 still leads");
        gate.applied(Some(&log_id(1, 10)), &member(9, &[1]));
        assert!(gate.is_sole_voter());
    }

    #[test]
    fn a_leadership_lasts_from_an_applied_entry_of_its_own_to_the_next_membership_or_vote() {
        let gate = started(0, 0);
        let index = || gate.leadership().map(|(_, index)| index);
        gate.record_vote(LeaderId { term: 1, node_id: 1 });
        gate.record_commit(5);
        gate.applied(Some(&log_id(2, 4)), &member(0, &[1, 2, 3]));
        assert_eq!(index(), None, "the leader before may have committed more");
        gate.applied(Some(&log_id(1, 5)), &member(0, &[1, 2, 3]));
        assert_eq!(index(), Some(5));
        gate.record_sent_commit(6);
        assert_eq!(index(), Some(6), "a follower may show it already");
        gate.membership_appended(8, &voters(&[1, 2]));
        assert_eq!(index(), None);
        gate.record_commit(8);
        gate.applied(Some(&log_id(1, 7)), &member(0, &[1, 2, 3]));
        assert_eq!(index(), None, "the voters are not those of the log");
        gate.applied(Some(&log_id(1, 8)), &member(8, &[1, 2]));
        assert_eq!(index(), Some(8));
        gate.record_vote(LeaderId { term: 2, node_id: 2 });
        assert_eq!(index(), None);
    }

    #[test]
    fn a_snapshot_install_closes_the_gate() {
        let gate = started(0, 0);
        gate.applied(Some(&log_id(1, 1)), &member(0, &[1]));
        gate.begin_install();
        assert!(gate.is_installing() && !gate.is_sole_voter());
        gate.end_install();
        assert!(!gate.is_installing() && !gate.is_sole_voter());
    }

    #[test]
    fn a_view_is_refused_even_if_the_install_ends_before_the_check() {
        let gate = started(0, 0);
        assert_eq!(gate.complete_view(|| gate.begin_install()), None, "an install has begun");
        assert_eq!(gate.complete_view(|| 1), None, "the install is running");
        assert_eq!(gate.complete_view(|| gate.end_install()), None, "the install has ended since the view was taken");
        let whole_install = || {
            gate.begin_install();
            gate.end_install();
        };
        assert_eq!(gate.complete_view(whole_install), None, "an install has begun and ended");
        assert_eq!(gate.complete_view(|| 1), Some(1));
    }

    #[tokio::test]
    async fn readers_that_come_during_a_round_share_the_next_one() {
        let rounds = Arc::new(ReadRounds::new());
        let asked = Arc::new(AtomicU64::new(0));
        let go = Arc::new(Notify::new());
        let read = || {
            let rounds = rounds.clone();
            let asked = asked.clone();
            let go = go.clone();
            async move {
                let confirm = move || async move {
                    let round = asked.fetch_add(1, Ordering::Relaxed) + 1;
                    go.notified().await;
                    Ok(round)
                };
                rounds.join(confirm).await.expect("reads")
            }
        };
        let first = tokio::spawn(read());
        tokio::task::yield_now().await;
        assert_eq!(asked.load(Ordering::Relaxed), 1);
        let others: Vec<_> = (0..50).map(|_| tokio::spawn(read())).collect();
        tokio::task::yield_now().await;
        go.notify_one();
        assert_eq!(first.await.expect("ends"), 1);
        go.notify_one();
        let rounds: Vec<u64> = join_all(others).await.into_iter().map(|read| read.expect("ends")).collect();
        assert_eq!(rounds, vec![2; 50]);
    }

    #[tokio::test]
    async fn a_round_whose_readers_went_away_holds_up_nobody() {
        let rounds = Arc::new(ReadRounds::new());
        let stuck = rounds.join(std::future::pending);
        assert!(tokio::time::timeout(std::time::Duration::from_millis(5), stuck).await.is_err());
        assert_eq!(rounds.join(|| async { Ok(7) }).await.expect("reads"), 7);
        let failed = rounds.join(|| async { Err(Error::new(ErrorKind::NotLeader, "read")) }).await;
        assert_eq!(failed.expect_err("fails").kind(), ErrorKind::NotLeader);
    }
}
