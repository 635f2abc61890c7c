//! Sends heartbeats for the groups that this node leads, and starts elections in groups whose leader is silent. One
//! timer does this for all groups, where openraft would have one for each. The elections themselves are openraft's, and
//! safety never depends on time.
//!
//! An idle group causes no work of its own. Once per interval, a node sends one heartbeat to each other node, with a
//! `Beat` for every group that it leads and the other node follows. The receiver checks the beats without waking the
//! groups. Only if it does not follow that leader in that term, or lacks committed entries, does the leader send a
//! heartbeat of the group itself, which resolves the difference.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use onggi_storage_engine::disk::WritePurpose;
use onggi_tasks::spawn;
use onggi_types::format::Record;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::id::{GroupId, NodeId};
use crate::peer::{Method, Peers};
use crate::raft::group::Group;
use crate::raft::group_members::is_voter_in;
use crate::raft::group_set::GroupSet;
use crate::raft::message::{Beat, Heartbeat, HeartbeatAnswer};
use crate::raft::options::TypeConfig;

/// Groups whose election timeouts end within the same fraction of a heartbeat interval are checked together. That
/// fraction is short compared to the spread of the timeouts.
const STEPS_PER_HEARTBEAT: u32 = 5;

#[derive(Clone)]
pub struct HeartbeatTimer {
    pub groups: Weak<GroupSet>,
    pub peers: Peers,
    pub heartbeat: Duration,
}

impl HeartbeatTimer {
    pub async fn run(self, stop: CancellationToken) {
        let mut in_flight: BTreeMap<NodeId, JoinHandle<()>> = BTreeMap::new();
        let step = self.heartbeat / STEPS_PER_HEARTBEAT;
        let mut next_heartbeat = Instant::now() + step;
        let mut next_check = next_heartbeat;
        while stop.run_until_cancelled(tokio::time::sleep_until(next_check)).await.is_some() {
            let Some(groups) = self.groups.upgrade() else { return };
            if Instant::now() >= next_heartbeat {
                next_heartbeat = Instant::now() + self.heartbeat;
                if self.peers.is_slow(groups.system().node) {
                    groups.all().into_iter().for_each(Group::transfer_to_faster_voter);
                }
                // At most one heartbeat at a time to each node, because more would not help a slow one.
                in_flight.retain(|_, message| !message.is_finished());
                for (node, beats) in beats(&groups) {
                    if !in_flight.contains_key(&node) && self.peers.is_up(node) {
                        in_flight.insert(node, tokio::spawn(self.send_heartbeat(&groups, node, beats)));
                    }
                }
            }
            groups.select(|group| group.election_timer.has_expired()).into_iter().for_each(Group::start_election);
            next_check = next_heartbeat;
            groups.for_each(|group| next_check = next_check.min(group.election_timer.deadline()));
            next_check = next_check.max(Instant::now() + step);
        }
    }

    fn send_heartbeat(
        &self,
        groups: &Arc<GroupSet>,
        node: NodeId,
        beats: Vec<Beat>,
    ) -> impl Future<Output = ()> + use<> {
        let message = vec![Heartbeat { beats }.to_bytes()];
        let answer = self.peers.call(node, Method::RAFT_HEARTBEAT, message, self.heartbeat * 2);
        let groups = Arc::downgrade(groups);
        async move {
            // Without an answer the next heartbeat tries again.
            let Ok(answer) = answer.await else { return };
            let Ok(HeartbeatAnswer { out_of_sync }) = HeartbeatAnswer::from_bytes(&answer) else { return };
            let Some(groups) = groups.upgrade() else { return };
            for group in out_of_sync.into_iter().filter_map(|group| groups.find(group)) {
                // Fails only when the group stops.
                let _ = group.raft.trigger().heartbeat().await;
            }
        }
    }
}

/// Returns the beats to send to each other node.
fn beats(groups: &GroupSet) -> BTreeMap<NodeId, Vec<Beat>> {
    let mut beats: BTreeMap<NodeId, Vec<Beat>> = BTreeMap::new();
    groups.for_each(|group| group.add_beats(&mut beats));
    beats
}

/// Returns the answer to a heartbeat: the groups in which this node does not follow `from`, or lacks committed entries.
pub fn answer_heartbeat(groups: &GroupSet, from: NodeId, message: &Heartbeat) -> HeartbeatAnswer {
    let out_of_sync = |beat: &&Beat| groups.find(beat.group).is_some_and(|group| !group.follows(from, beat));
    HeartbeatAnswer {
        out_of_sync: message.beats.iter().filter(out_of_sync).map(|beat| beat.group).collect::<Vec<GroupId>>(),
    }
}

impl Group {
    /// Adds a beat for each other member, if this node leads the group and is not giving up leadership.
    fn add_beats(&self, beats: &mut BTreeMap<NodeId, Vec<Beat>>) {
        if !self.is_participating() {
            return;
        }
        let metrics = self.metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let is_transferring = self.transfer.is_active_in_term(metrics.current_term);
        // A leader that was removed from the voters is about to hand over, too.
        let keeps_leading = !is_transferring && is_voter_in(membership, self.node);
        if metrics.state != ServerState::Leader || !keeps_leading {
            return;
        }
        self.election_timer.on_leading();
        let committed_next = metrics.local_committed.map_or(0, |log_id| log_id.index + 1);
        let committed_next = self.heartbeat_committed.swap(committed_next, Ordering::Relaxed);
        let beat = Beat { group: self.id, term: metrics.current_term, committed_next };
        for (member, _) in membership.nodes().filter(|(member, _)| **member != self.node.0) {
            beats.entry(NodeId(*member)).or_default().push(beat);
        }
    }

    fn follows(&self, leader: NodeId, beat: &Beat) -> bool {
        self.leader_committed.store(beat.committed_next, Ordering::Relaxed);
        let metrics = self.metrics.borrow_watched();
        if metrics.current_leader != Some(leader.0) || metrics.current_term != beat.term {
            return false;
        }
        self.election_timer.on_leader_heard();
        metrics.local_committed.map_or(0, |log_id| log_id.index + 1) >= beat.committed_next
    }

    /// Starts an election if the other voters would vote for this node. Does nothing if this node leads.
    fn start_election(self: Arc<Self>) {
        self.election_timer.on_election_started();
        if self.is_leader() || self.defers_election() {
            return;
        }
        // With the feed, no leader sends to a disk that is not a voter, and gossip tells who is up.
        if self.uses_feed() && !self.is_voter() {
            return;
        }
        let voters = self.voters();
        if !voters.contains(&self.node) || self.health.admit(WritePurpose::Vote).is_err() {
            return self.ping_voters(voters);
        }
        // In a separate task, so that a group with a full queue does not delay the others.
        spawn(async move {
            if !self.is_behind_promise().await {
                // Fails only when the group stops.
                let _ = self.raft.trigger().elect(true).await;
            }
        });
    }

    /// Pings the voters to find out which ones are reachable. A candidate learns this from its vote requests, but a
    /// node that is not a voter, or has no disk space for a vote, does not send any.
    fn ping_voters(&self, voters: BTreeSet<NodeId>) {
        for voter in voters.into_iter().filter(|voter| *voter != self.node) {
            // The result is not needed here, because the transport records which peers are up (`majority_is_up`).
            spawn(self.network.peers.call(voter, Method::PING, Vec::new(), self.options.majority_limit));
        }
    }

    /// Returns a refusal for a candidate whose log has less than this replica had when it left the group. With `None`,
    /// openraft decides.
    pub(super) fn refuse_by_promise(&self, request: &VoteRequest<TypeConfig>) -> Option<VoteResponse<TypeConfig>> {
        let is_forbidden = self.promise.forbids(request.last_log_id.as_ref());
        is_forbidden.then(|| VoteResponse::new(self.metrics.borrow_watched().vote, self.promise.log_id(), false))
    }

    /// Returns a refusal of a pre-vote while there is a leader. With `None`, openraft decides.
    pub(super) fn refuse_pre_vote(&self) -> Option<VoteResponse<TypeConfig>> {
        // These borrow the metrics themselves, so they must be evaluated first. A second borrow while the first is held
        // would deadlock with a waiting writer.
        let majority_is_up = self.majority_is_up();
        let is_participating = self.is_participating();
        let metrics = self.metrics.borrow_watched();
        let has_leader = match metrics.state {
            ServerState::Leader => majority_is_up && !self.transfer.is_active_in_term(metrics.current_term),
            _ => metrics.current_leader.is_some() && self.election_timer.has_recent_leader(),
        };
        (has_leader && is_participating).then(|| VoteResponse::new(metrics.vote, None, false))
    }
}

// The election timeout of a follower. It tracks when the leader was last heard, and draws the random timeouts that keep
// two followers from starting elections at the same moment.

pub struct ElectionTimer {
    min: Duration,
    max: Duration,
    start: Instant,
    /// When a leader was last heard, in microseconds after `start`.
    heard_us: AtomicU64,
    /// When the current timeout began, in microseconds after `start`: a leader was heard, or this node led or started
    /// an election.
    timeout_start_us: AtomicU64,
    timeout_us: AtomicU64,
}

impl ElectionTimer {
    /// Begins with a full timeout, because there may be a leader.
    pub fn new(min: Duration, max: Duration) -> Self {
        let [heard_us, timeout_start_us, timeout_us] = [(); 3].map(|()| AtomicU64::new(0));
        let timer = Self { min, max, start: Instant::now(), heard_us, timeout_start_us, timeout_us };
        timer.randomize_timeout(min, max);
        timer
    }

    /// Called when the leader has sent a message, or this node has voted for a candidate.
    pub fn on_leader_heard(&self) {
        let now = self.now_us();
        self.heard_us.store(now, Ordering::Relaxed);
        self.timeout_start_us.store(now, Ordering::Relaxed);
        if self.timeout_us.load(Ordering::Relaxed) < micros(self.min) {
            self.randomize_timeout(self.min, self.max);
        }
    }

    /// Called while this node leads. Restarts the timeout.
    pub fn on_leading(&self) {
        self.timeout_start_us.store(self.now_us(), Ordering::Relaxed);
    }

    /// Whether a leader was heard so recently that this node should refuse other candidates. Elections that this node
    /// started do not count. Otherwise, two nodes without a leader would refuse each other for ever.
    pub fn has_recent_leader(&self) -> bool {
        self.since(&self.heard_us) < micros(self.min)
    }

    /// Whether a leader was heard within `time`. The start does not count as such.
    pub fn has_heard_within(&self, time: Duration) -> bool {
        self.heard_us.load(Ordering::Relaxed) > 0 && self.since_heard() < time
    }

    pub fn since_heard(&self) -> Duration {
        Duration::from_micros(self.since(&self.heard_us))
    }

    pub fn has_expired(&self) -> bool {
        self.deadline() <= Instant::now()
    }

    /// Returns when the timeout ends, unless a leader is heard before.
    pub fn deadline(&self) -> Instant {
        let end_us = self.timeout_start_us.load(Ordering::Relaxed) + self.timeout_us.load(Ordering::Relaxed);
        self.start + Duration::from_micros(end_us)
    }

    /// Called when this node starts an election. The next timeout is only half as long, because the other nodes know by
    /// then that there is no leader.
    pub fn on_election_started(&self) {
        self.timeout_start_us.store(self.now_us(), Ordering::Relaxed);
        self.randomize_timeout(self.min / 2, self.max / 2);
    }

    fn randomize_timeout(&self, from: Duration, to: Duration) {
        self.timeout_us.store(rand::random_range(micros(from)..=micros(to)), Ordering::Relaxed);
    }

    fn since(&self, moment_us: &AtomicU64) -> u64 {
        self.now_us().saturating_sub(moment_us.load(Ordering::Relaxed))
    }

    fn now_us(&self) -> u64 {
        micros(self.start.elapsed())
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

// Tracks a leadership transfer. A leader that has asked another node to take over accepts no proposals for the rest of
// its term. If the other node does not take over, this leader must not prevent an election.

#[derive(Default)]
pub struct LeadershipTransfer {
    /// The term of the last transfer. 0 means none, because the first term is 1.
    term: AtomicU64,
}

impl LeadershipTransfer {
    pub fn begin_in_term(&self, term: u64) {
        self.term.store(term, Ordering::Relaxed);
    }

    pub fn is_active_in_term(&self, term: u64) -> bool {
        term != 0 && self.term.load(Ordering::Relaxed) == term
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use crate::raft::heartbeats::ElectionTimer;

    #[tokio::test(start_paused = true)]
    async fn the_election_timer_expires_within_its_bounds_and_sooner_after_an_attempt() {
        let min = Duration::from_millis(750);
        let max = Duration::from_millis(1500);
        for _ in 0..50 {
            let timer = ElectionTimer::new(min, max);
            tokio::time::advance(min - Duration::from_millis(1)).await;
            assert!(timer.has_recent_leader() && !timer.has_expired());
            tokio::time::advance(max - min + Duration::from_millis(1)).await;
            assert!(timer.has_expired() && !timer.has_recent_leader());
            timer.on_election_started();
            assert!(!timer.has_expired() && !timer.has_recent_leader(), "it waits, but has heard nobody");
            tokio::time::advance(max / 2).await;
            assert!(timer.has_expired());
            timer.on_leader_heard();
            tokio::time::advance(min - Duration::from_millis(1)).await;
            assert!(!timer.has_expired(), "full again");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_election_timer_of_a_leader_never_expires_and_has_no_recent_leader() {
        let min = Duration::from_millis(750);
        let max = Duration::from_millis(1500);
        let timer = ElectionTimer::new(min, max);
        for _ in 0..10 {
            tokio::time::advance(min / 2).await;
            assert!(!timer.has_expired() && timer.deadline() > Instant::now());
            timer.on_leading();
        }
        assert!(!timer.has_recent_leader());
    }
}
