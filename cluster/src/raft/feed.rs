//! Feed: passes committed entries from one replica of the system group to another, so that the leader of a large cluster
//! need not send them to every machine (docs/internals/system-group.md). `client::system_replica` decides which disks
//! fetch entries, and `placement::system_feed` from where.
//!
//! Invariant: a feeder sends only entries that it has applied, with a vote that it has read after that. The leader of
//! that vote has all of them, so the message is an append that this leader could have sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use onggi_storage_engine::disk::WritePurpose;
use openraft::RaftLogReader;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::metadata::field::{Field, Record};
use crate::metadata::key::GroupSpace;
use crate::metadata::view::MetadataView;
use crate::peer::concatenate;
use crate::raft::format::AppliedRecord;
use crate::raft::group::Group;
use crate::raft::log::Log;
use crate::raft::message::{AppendRequest, decode_append, encode_append};
use crate::raft::options::{Entry, LogId};

/// How long a feeder waits for a new entry before it answers without one.
pub const FEED_WAIT: Duration = Duration::from_secs(2);

/// A replica counts as up to date for this long after it had all entries of its feeder. That leaves time to give up on
/// a silent feeder, and to ask another one.
const FED_FOR: Duration = Duration::from_secs(5);

/// The most entries in one answer. Their bytes are limited like those of an append.
const ENTRIES_MAX: u64 = 512;

/// A replica stays a learner for at least this long after it has asked for that.
const LEARNER_REQUEST_FOR: Duration = Duration::from_secs(3);

/// A learner that lacks at most this many entries gets them from a feeder with one call.
const LEARNER_BEHIND_MAX: u64 = 64;

#[derive(Debug, PartialEq, Field, Record)]
#[record("request for committed entries")]
pub struct FeedRequest {
    /// The index after the last entry that the caller has applied.
    applied_next: u64,
    /// Whether the feeder should wait if it has no further entry.
    may_wait: bool,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("committed entries")]
pub struct FeedAnswer {
    pub leader: NodeId,
    /// Whether the cluster uses the feed. If not, the entries are only for a replica that cannot reach the leader.
    pub is_feed_on: bool,
    /// The index after the last entry that the feeder has applied.
    applied_next: u64,
    /// An encoded append, or `None` if the feeder's log no longer has the entries.
    append: Option<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeedOutcome {
    /// The replica has applied everything that the feeder had.
    CaughtUp,
    /// The feeder has more entries.
    Partial,
    /// The feeder lacks the entries, or follows an earlier leader. As a learner, the replica would get further.
    Stuck,
}

#[derive(Default)]
pub(super) struct FeedState {
    is_on: AtomicBool,
    /// When this replica last had all entries of its feeder.
    fed_at: Mutex<Option<Instant>>,
    read_index_failed: Notify,
    /// When each member of the cluster last asked this leader to make it a learner.
    learner_requests: Mutex<BTreeMap<NodeId, Instant>>,
}

/// Returns the index of the last entry that a view of the system group contains.
pub fn system_index(view: &dyn MetadataView) -> Result<Option<u64>> {
    let Some(bytes) = view.get(&GroupSpace(GroupId::SYSTEM).applied())? else { return Ok(None) };
    Ok(AppliedRecord::from_bytes(&bytes)?.last_applied.map(|log_id| log_id.index))
}

// The state of a replica, as far as it matters for the feed.

impl Group {
    /// Whether the leader may be sending nothing to this replica, because the cluster uses the feed.
    pub fn uses_feed(&self) -> bool {
        self.feed.is_on.load(Ordering::Relaxed)
    }

    pub fn set_uses_feed(&self, is_on: bool) {
        self.feed.is_on.store(is_on, Ordering::Relaxed);
    }

    /// Whether this replica leads, or has heard a leader within the shortest election timeout.
    pub fn hears_leader(&self) -> bool {
        self.is_leader() || self.election_timer.has_heard_within(self.options.election_min)
    }

    /// Whether this replica has heard no leader for the longest election timeout.
    pub fn misses_leader(&self) -> bool {
        !self.is_leader() && self.election_timer.since_heard() >= self.options.election_max
    }

    pub fn is_active_voter(&self) -> bool {
        self.hears_leader() && self.is_voter()
    }

    /// Whether a leader is sending this replica the entries that it lacks, or a snapshot. No entries are fetched then,
    /// because openraft can panic if a snapshot overtakes them.
    pub fn is_sent_entries(&self) -> bool {
        self.gate.is_installing() || self.hears_leader() && (self.is_voter() || self.lags_behind_leader())
    }

    /// Whether the disk works and has the space for entries, and the replica has not failed.
    pub fn takes_entries(&self) -> bool {
        self.is_healthy()
            && self.health.admit(WritePurpose::Replicate).is_ok()
            && !self.network.peers.is_slow(self.node)
            && !self.is_core_dead.load(Ordering::Relaxed)
            && self.overwritten_entry().is_none()
    }

    /// Whether new entries reach this replica, from the leader or from a feeder. This only decides where reads go.
    /// Their correctness does not depend on it.
    pub fn is_up_to_date(&self) -> bool {
        // A voter stays up to date during an election.
        let is_member = self.election_timer.has_heard_within(self.options.election_max * 2)
            && (self.is_voter() || !self.lags_behind_leader());
        (is_member || self.is_leader() || self.is_fed()) && self.takes_entries() && !self.gate.is_installing()
    }

    /// Returns the leader if this replica hears it, and has applied an entry of its term and all that it has reported as
    /// committed.
    pub fn leader_if_caught_up(&self) -> Option<NodeId> {
        let term = self.metrics.borrow_watched().current_term;
        let has_entry_of_term = self.last_applied().is_some_and(|applied| applied.leader_id.term == term);
        if has_entry_of_term && self.hears_leader() && !self.lags_behind_leader() { self.leader_hint() } else { None }
    }

    /// Notes that the leader that this replica follows has given a read no read index.
    pub fn note_failed_read_index(&self) {
        self.feed.read_index_failed.notify_waiters();
    }

    /// Waits for the next call of `note_failed_read_index`.
    pub async fn wait_for_failed_read_index(&self) {
        self.feed.read_index_failed.notified().await;
    }

    /// Whether this replica has not applied the entries that it had confirmed before its database was replaced.
    pub fn lacks_promised_entries(&self) -> bool {
        self.promise.forbids(self.last_applied().as_ref())
    }

    /// Returns the term and the index of the last applied entry.
    pub fn applied_position(&self) -> Option<(u64, u64)> {
        self.last_applied().map(|log_id| (log_id.leader_id.term, log_id.index))
    }

    fn last_applied(&self) -> Option<LogId> {
        self.metrics.borrow_watched().last_applied
    }

    fn is_fed(&self) -> bool {
        self.feed.fed_at.lock().is_some_and(|fed_at| fed_at.elapsed() < FED_FOR)
    }

    fn lags_behind_leader(&self) -> bool {
        self.applied_index().is_none_or(|applied| applied + 1 < self.leader_committed.load(Ordering::Relaxed))
    }
}

// The two sides of a call.

impl Group {
    pub fn feed_request(&self) -> FeedRequest {
        FeedRequest { applied_next: self.applied_index().map_or(0, |index| index + 1), may_wait: self.is_fed() }
    }

    /// Returns the applied entries that the caller lacks.
    pub async fn answer_feed(&self, request: &FeedRequest) -> Result<FeedAnswer> {
        let next = request.applied_next;
        if request.may_wait {
            // Without a new entry, the answer still shows that the caller is up to date.
            let _elapsed = tokio::time::timeout(FEED_WAIT, self.wait_applied_beyond(next.checked_sub(1))).await;
        }
        let no_leader = || Error::new(ErrorKind::Unavailable, self.context("this disk follows no leader: feed"));
        let applied = self.last_applied().ok_or_else(no_leader)?;
        // The vote in the metrics is the last one that was synced, which may be older than the applied entries.
        let vote = self.raft.with_raft_state(|state| *state.vote_ref()).await;
        let vote = vote.map_err(|fatal| self.internal("read the vote", fatal))?;
        if !vote.committed || vote.leader_id < applied.leader_id {
            return Err(no_leader());
        }
        let segment =
            if next > applied.index { Some((Some(applied), Vec::new())) } else { self.segment(next, applied).await? };
        let append = segment.map(|(prev_log_id, entries)| {
            let leader_commit = entries.last().map(|entry| entry.log_id).or(prev_log_id);
            concatenate(encode_append(self.id, &AppendRequest { vote, prev_log_id, entries, leader_commit })).into()
        });
        let leader = NodeId(vote.leader_id.node_id);
        Ok(FeedAnswer { leader, is_feed_on: self.uses_feed(), applied_next: applied.index + 1, append })
    }

    /// Returns the first entries from `next` up to `applied`, with the id of the entry before them, or `None` if they
    /// were purged.
    async fn segment(&self, next: u64, applied: LogId) -> Result<Option<(Option<LogId>, Vec<Entry>)>> {
        // Right after the install of a snapshot, the log may still have entries that were never committed. A log that
        // has the applied entry has only committed ones before it.
        if self.log_id_at(applied.index).await? != Some(applied) {
            return Ok(None);
        }
        let previous = match next.checked_sub(1) {
            Some(index) => self.log_id_at(index).await?,
            None => None,
        };
        let entries = self.entries_from(next, (applied.index + 1).min(next + ENTRIES_MAX)).await?;
        let is_complete = !entries.is_empty() && (next == 0 || previous.is_some());
        Ok(is_complete.then_some((previous, entries)))
    }

    async fn log_id_at(&self, index: u64) -> Result<Option<LogId>> {
        let stored = self.entries_from(index, index + 1).await?.first().map(|entry| entry.log_id);
        Ok(stored.or_else(|| self.metrics.borrow_watched().purged.filter(|purged| purged.index == index)))
    }

    /// Returns the first entries of the range, or none if the entry at `from` is not in the log.
    async fn entries_from(&self, from: u64, to: u64) -> Result<Vec<Entry>> {
        let mut log = Log::new(self.id, self.log_store.clone(), self.gate.clone(), Arc::default());
        let entries = log.limited_get_log_entries(from, to).await;
        let entries = entries.map_err(|error| self.internal("read the log", error))?;
        Ok(if entries.first().is_some_and(|entry| entry.log_id.index == from) { entries } else { Vec::new() })
    }

    /// Appends and applies the entries of a feeder.
    pub async fn accept_feed(&self, answer: FeedAnswer) -> Result<FeedOutcome> {
        let Some(append) = answer.append else { return Ok(FeedOutcome::Stuck) };
        let (_, request) = decode_append(&Bytes::from(append))?;
        // A leader that has restarted must win an election. With its old vote, openraft would lead again in the old term,
        // and give the ids of entries that this disk has lost to other entries.
        if request.vote.leader_id.node_id == self.node.0 {
            return Err(Error::new(ErrorKind::Unavailable, self.context("the feeder follows this disk: feed")));
        }
        // A leader without a majority keeps sending heartbeats, so its followers count themselves as up to date.
        let is_deposed = self.last_applied().is_some_and(|applied| request.vote.leader_id < applied.leader_id);
        if is_deposed && request.entries.is_empty() {
            return Err(Error::new(ErrorKind::Unavailable, self.context("the feeder follows a former leader: feed")));
        }
        let sent = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
        self.check_history(&request.vote, sent)?;
        // An empty append would only make a voter refuse candidates for a while.
        if let Some(last) = request.entries.last().map(|entry| entry.log_id.index) {
            if self.is_sent_entries() {
                return Ok(FeedOutcome::Partial);
            }
            self.health.admit(WritePurpose::Replicate)?;
            let appended = self.raft.append_entries(request).await;
            if appended.map_err(|error| self.internal("append", error))?.is_err() {
                return Ok(FeedOutcome::Stuck);
            }
            self.wait_applied(last, self.options.commit_limit).await?;
            if last + 1 < answer.applied_next {
                return Ok(FeedOutcome::Partial);
            }
        }
        *self.feed.fed_at.lock() = Some(Instant::now());
        Ok(FeedOutcome::CaughtUp)
    }
}

// Temporary learners: the replicas that the leader itself brings up to date while the cluster uses the feed.

impl Group {
    /// Notes that no feeder can serve `node`. Fails unless this replica leads.
    pub fn request_learner(&self, node: NodeId) -> Result<()> {
        self.require_leader("add a learner")?;
        self.feed.learner_requests.lock().insert(node, Instant::now());
        Ok(())
    }

    /// Returns the nodes that have just asked to be learners, and the learners that are up and have not caught up.
    pub fn temporary_learners(&self) -> BTreeSet<NodeId> {
        let mut learners: BTreeSet<NodeId> = {
            let mut requests = self.feed.learner_requests.lock();
            requests.retain(|_, requested_at| requested_at.elapsed() < LEARNER_REQUEST_FOR);
            requests.keys().copied().collect()
        };
        let metrics = self.metrics.borrow_watched();
        let last = metrics.last_log_index.unwrap_or(0);
        let is_behind = |node: &NodeId| {
            let matched = metrics.replication.as_ref().and_then(|members| *members.get(&node.0)?);
            matched.is_none_or(|matched| matched.index + LEARNER_BEHIND_MAX < last)
        };
        let behind = metrics.membership_config.membership().non_write_voter_ids().map(NodeId).filter(is_behind);
        learners.extend(behind.filter(|node| self.network.peers.is_up(*node)));
        learners
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::memory::NetworkOptions;
    use crate::raft::test_nodes::{ANNA, BERTA, CLARA, Nodes, create_user};
    use crate::testing::simulate;

    async fn feed(from: &Group, to: &Group) -> Result<FeedOutcome> {
        loop {
            let outcome = to.accept_feed(from.answer_feed(&to.feed_request()).await?).await?;
            if outcome != FeedOutcome::Partial {
                return Ok(outcome);
            }
        }
    }

    #[test]
    fn a_feeder_passes_on_what_is_committed_and_nothing_else() {
        simulate(1, async || {
            let nodes = Nodes::start(NetworkOptions::default()).await;
            nodes.make_voters(&[ANNA, BERTA]).await;
            let anna = nodes.system(ANNA);
            let clara = nodes.system(CLARA);
            create_user(anna, "early").await.expect("commits");
            nodes.until_all_have(&[ANNA, BERTA], &["early".to_owned()].into()).await;
            assert!(!clara.is_up_to_date());
            assert_eq!(feed(nodes.system(BERTA), clara).await.expect("feeds"), FeedOutcome::CaughtUp);
            assert!(clara.is_up_to_date() && nodes.users(CLARA).contains("early"));
            assert_eq!(clara.leader_hint(), Some(ANNA));

            // The next entry is not committed until Berta has synced it.
            let committed = anna.status().last_log_index;
            nodes.set_sync_time(BERTA, FEED_WAIT * 2);
            let entry = create_user(anna, "late");
            let fed = async {
                nodes.until("Anna has the entry", |_| anna.status().last_log_index > committed).await;
                assert_eq!(feed(anna, clara).await.expect("feeds"), FeedOutcome::CaughtUp);
                assert_eq!(clara.status().last_log_index, committed);
            };
            let (_outcome, ()) = tokio::join!(entry, fed);
        });
    }

    #[test]
    fn a_feeder_that_follows_a_deposed_leader_does_not_keep_a_replica_up_to_date() {
        simulate(3, async || {
            let nodes = Nodes::start(NetworkOptions::default()).await;
            nodes.make_voters(&[ANNA, BERTA]).await;
            let anna = nodes.system(ANNA);
            let berta = nodes.system(BERTA);
            let clara = nodes.system(CLARA);
            create_user(anna, "early").await.expect("commits");
            nodes.until_all_have(&[ANNA, BERTA], &["early".to_owned()].into()).await;
            let request = FeedRequest { applied_next: u64::MAX, may_wait: false };
            let outdated = berta.answer_feed(&request).await.expect("feeds");

            let old_term = anna.status().term;
            anna.transfer_leader(BERTA, FED_FOR).await.expect("hands over");
            let has_new_entry = || berta.applied_position().is_some_and(|(term, _)| term > old_term);
            nodes.until("Berta has applied an entry of her term", |_| has_new_entry()).await;
            assert_eq!(feed(berta, clara).await.expect("feeds"), FeedOutcome::CaughtUp);
            assert_eq!(clara.accept_feed(outdated).await.expect_err("is refused").kind(), ErrorKind::Unavailable);
        });
    }

    #[test]
    fn a_restarted_leader_does_not_get_its_old_term_back_from_a_feeder() {
        simulate(2, async || {
            let mut nodes = Nodes::start(NetworkOptions::default()).await;
            nodes.make_voters(&[ANNA, BERTA]).await;
            create_user(nodes.system(ANNA), "early").await.expect("commits");
            nodes.until_all_have(&[ANNA, BERTA], &["early".to_owned()].into()).await;
            let applied_next = nodes.system(BERTA).applied_index().expect("has entries");
            let request = FeedRequest { applied_next, may_wait: false };
            let answer = nodes.system(BERTA).answer_feed(&request).await.expect("feeds");
            assert!(answer.leader == ANNA && answer.append.is_some());

            nodes.kill(ANNA).await;
            nodes.kill(BERTA).await;
            nodes.run(ANNA).await;
            let anna = nodes.system(ANNA);
            assert_eq!(anna.accept_feed(answer).await.expect_err("is refused").kind(), ErrorKind::Unavailable);
            assert!(!anna.is_leader() && anna.takes_entries());
        });
    }
}
