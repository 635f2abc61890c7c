//! Floor: the log position of a group's last split. A replica without state accepts nothing older, because older
//! entries may write to owners that now belong to another group with records on this node
//! (docs/internals/consensus.md).
//!
//! Invariant: such a replica refuses entries up to the floor and older snapshots, until a snapshot from the floor or
//! later is applied. A replica that already has a state or a log has no floor.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::raft::format::AppliedRecord;
use crate::raft::options::{Entry, LeaderId, LogId, Membership, StoredMembership};

#[derive(Clone, Copy, Debug)]
pub struct Floor {
    group: GroupId,
    /// The log index of the floor, or 0 if there is none.
    index: u64,
}

impl Floor {
    pub fn new(group: GroupId, index: u64, is_empty: bool) -> Self {
        Self { group, index: if is_empty { index } else { 0 } }
    }

    pub fn is_set(&self) -> bool {
        self.index > 0
    }

    /// Checks whether entries may be appended. An error ends the append stream of the leader. Its log is purged up to
    /// the floor, or will be, and then it sends a snapshot. Entries after one that is missing here are let through:
    /// openraft does not write them, but reports a conflict, from which the leader learns that a snapshot is needed.
    pub fn admit_entries(&self, applied: Option<u64>, prev_log_id: Option<&LogId>, entries: &[Entry]) -> Result<()> {
        let first = entries.first().map(|entry| entry.log_id.index);
        let is_gap = applied.is_none() && prev_log_id.is_some();
        let is_allowed = self.is_passed(applied) || is_gap || first.is_none_or(|first| first > self.index);
        if is_allowed { Ok(()) } else { self.refuse() }
    }

    /// Checks whether a snapshot at the position `snapshot` may be installed.
    pub fn admit_snapshot(&self, applied: Option<u64>, snapshot: Option<&LogId>) -> Result<()> {
        let is_at_or_after_floor = snapshot.is_some_and(|snapshot| snapshot.index >= self.index);
        if self.is_passed(applied) || is_at_or_after_floor { Ok(()) } else { self.refuse() }
    }

    fn is_passed(&self, applied: Option<u64>) -> bool {
        applied.unwrap_or(0) >= self.index
    }

    fn refuse(&self) -> Result<()> {
        let context =
            format!("group {} needs a snapshot from entry {} or later on this disk", self.group.0, self.index);
        Err(Error::new(ErrorKind::Unavailable, context))
    }
}

// New group: the first log position of a group that was created by a split.
// Invariant: all replicas begin with the same position and members, because they take them from the log entry of the
// split.

/// The first log id of a group that a split creates. No leader has term 0, so every proposed entry comes after it. The
/// index is not 0, because openraft could send a log that begins there to a member without state, and such a member
/// must get a snapshot.
const FIRST: LogId = LogId { leader_id: LeaderId { term: 0, node_id: 0 }, index: 1 };

/// Returns the first position of the new group. As after the install of a snapshot, the group has a state, but its log
/// is empty. The members are the voters of the group that was split or, during a change of voters, the new ones.
pub fn first_position(parent_membership: &StoredMembership) -> AppliedRecord {
    let voters: BTreeSet<u64> = parent_membership.membership().get_joint_config().last().cloned().unwrap_or_default();
    let membership = Membership::new_with_defaults(vec![voters], []);
    AppliedRecord { last_applied: Some(FIRST), membership: StoredMembership::new(Some(FIRST), membership) }
}

/// Returns the applied position of a group that begins with these members, like one that a split has created.
#[cfg(test)]
pub fn encode_first_position(voters: &[NodeId], learners: &BTreeSet<NodeId>) -> bytes::Bytes {
    use onggi_types::format::Record as _;

    let voters: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
    let membership = Membership::new_with_defaults(vec![voters], learners.iter().map(|node| node.0));
    AppliedRecord { last_applied: Some(FIRST), membership: StoredMembership::new(Some(FIRST), membership) }.to_bytes()
}

// Detects, on the leader and on the member itself, that a member lacks entries that it has confirmed. Either it was
// started from an old copy of its disk, or the disk lost synced data. Such a member must not continue, because the
// majority that committed those entries may have included it. openraft considers this a bug of the caller, so the
// leader hides the answer from openraft and continues with the other members. The member itself notices a leader that
// insists on appending after entries that it lacks.

/// The last entry that a follower has confirmed to the leader of a term.
#[derive(Default)]
pub struct Confirmed {
    /// Term and index of the entry.
    last: Mutex<(u64, u64)>,
}

impl Confirmed {
    pub fn record(&self, term: u64, index: u64) {
        let mut last = self.last.lock();
        *last = if last.0 == term { (term, last.1.max(index)) } else { (term, index) };
    }

    pub fn has(&self, term: u64, index: u64) -> bool {
        let (last_term, last) = *self.last.lock();
        last_term == term && index <= last
    }
}

/// The confirmed entries of each member, shared by all network clients of that member. They are dropped with the last
/// of them, because a member that leaves the group deletes its log, and may return.
#[derive(Default)]
pub struct Confirmations {
    by_member: Mutex<HashMap<(GroupId, NodeId), Weak<Confirmed>>>,
}

impl Confirmations {
    pub fn for_member(&self, group: GroupId, peer: NodeId) -> Arc<Confirmed> {
        let mut by_member = self.by_member.lock();
        if let Some(confirmed) = by_member.get(&(group, peer)).and_then(Weak::upgrade) {
            return confirmed;
        }
        by_member.retain(|_, confirmed| confirmed.strong_count() > 0);
        let confirmed = Arc::default();
        by_member.insert((group, peer), Arc::downgrade(&confirmed));
        confirmed
    }

    /// Forgets the nodes that have left a group. openraft keeps their clients until their last calls have ended.
    pub fn retain_members(&self, group: GroupId, is_member: impl Fn(NodeId) -> bool) {
        self.by_member.lock().retain(|(of_group, node), _| *of_group != group || is_member(*node));
    }
}

/// How often, and for how long, a leader must insist on an entry before it counts as lost. A leader that searches for
/// the end of a follower's log moves back after each refusal, and finds it within a few attempts.
const REFUSALS_MIN: u32 = 4;

const REFUSED_FOR_MIN: Duration = Duration::from_secs(2);

/// The appends that this member had to refuse, because it lacks the entry before them.
#[derive(Default)]
pub struct Refusals {
    last: Mutex<Option<Refusal>>,
    /// An entry that is committed here, and that a later leader has replaced.
    overwritten: OnceLock<u64>,
}

#[derive(Clone, Copy)]
struct Refusal {
    term: u64,
    index: u64,
    since: Instant,
    count: u32,
}

impl Refusals {
    pub fn record_refusal(&self, term: u64, index: u64) {
        let mut last = self.last.lock();
        *last = Some(match *last {
            Some(previous) if previous.term == term && index >= previous.index => {
                Refusal { index, count: previous.count + 1, ..previous }
            }
            _ => Refusal { term, index, since: Instant::now(), count: 1 },
        });
    }

    /// Fails, now and from then on, if the log that contains the entries `sent` cannot also contain the entry that is
    /// `applied` here. For the current leader's log, that means that a member of its majority has lost entries.
    pub fn check_history(&self, applied: Option<LogId>, mut sent: impl Iterator<Item = LogId>) -> Result<()> {
        let contradicts = |sent: &LogId, applied: LogId| {
            sent.index <= applied.index && sent.leader_id > applied.leader_id
                || sent.index >= applied.index && sent.leader_id < applied.leader_id
        };
        if let Some(other) = applied.and_then(|applied| sent.find(|sent| contradicts(sent, applied))) {
            self.overwritten.get_or_init(|| other.index);
        }
        match self.overwritten() {
            Some(index) => Err(Error::new(ErrorKind::Unavailable, format!("this disk has another entry {index}"))),
            None => Ok(()),
        }
    }

    pub fn overwritten(&self) -> Option<u64> {
        self.overwritten.get().copied()
    }

    pub fn record_acceptance(&self) {
        *self.last.lock() = None;
    }

    /// Returns the entry on which the leader insists, if this member has lost it.
    pub fn lost(&self) -> Option<u64> {
        let last = (*self.last.lock())?;
        (last.count >= REFUSALS_MIN && last.since.elapsed() >= REFUSED_FOR_MIN).then_some(last.index)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::id::{GroupId, NodeId};
    use crate::raft::floor::{Confirmations, FIRST, Floor, REFUSALS_MIN, REFUSED_FOR_MIN, Refusals, first_position};
    use crate::raft::options::{Entry, LeaderId, LogId, Membership, Payload, StoredMembership};

    fn log_id(index: u64) -> LogId {
        LogId { leader_id: LeaderId { term: 1, node_id: 1 }, index }
    }

    fn entries(first: u64) -> Vec<Entry> {
        vec![Entry { log_id: log_id(first), payload: Payload::Blank }]
    }

    #[test]
    fn an_empty_replica_accepts_only_entries_and_snapshots_past_its_floor() {
        let floor = Floor::new(GroupId(3), 7, true);
        assert!(floor.admit_entries(None, None, &entries(0)).is_err());
        assert!(floor.admit_entries(None, None, &entries(7)).is_err());
        assert!(floor.admit_entries(None, None, &entries(8)).is_ok() && floor.admit_entries(None, None, &[]).is_ok());
        assert!(floor.admit_snapshot(None, Some(&log_id(6))).is_err() && floor.admit_snapshot(None, None).is_err());
        assert!(floor.admit_snapshot(None, Some(&log_id(7))).is_ok());
        assert!(floor.admit_entries(Some(7), None, &entries(5)).is_ok(), "a snapshot from behind it was applied");
        for free in [Floor::new(GroupId(3), 7, false), Floor::new(GroupId(3), 0, true)] {
            assert!(!free.is_set() && free.admit_entries(None, None, &entries(0)).is_ok());
            assert!(free.admit_snapshot(None, Some(&log_id(0))).is_ok());
        }
    }

    #[test]
    fn a_probe_of_the_leader_is_admitted_by_an_empty_replica() {
        let floor = Floor::new(GroupId(3), 7, true);
        assert!(floor.admit_entries(None, Some(&log_id(4)), &entries(5)).is_ok());
    }

    #[test]
    fn a_split_off_group_drops_learners_and_completes_a_joint_membership() {
        let joint = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3, 4])];
        let parent = StoredMembership::new(Some(FIRST), Membership::new_with_defaults(joint, [9]));
        let first = first_position(&parent);
        assert_eq!(first.membership.membership().get_joint_config(), &vec![BTreeSet::from([2, 3, 4])]);
        assert_eq!(first.membership.membership().non_write_voter_ids().count(), 0);
    }

    #[test]
    fn confirmations_count_only_within_one_term_and_membership() {
        let confirmations = Confirmations::default();
        let stream = confirmations.for_member(GroupId(1), NodeId(2));
        let heartbeat = confirmations.for_member(GroupId(1), NodeId(2));
        stream.record(7, 100);
        stream.record(7, 90);
        assert!(heartbeat.has(7, 100) && !heartbeat.has(7, 101) && !heartbeat.has(8, 5));
        stream.record(8, 40);
        assert!(!heartbeat.has(8, 41) && !heartbeat.has(7, 40));
        assert!(!confirmations.for_member(GroupId(1), NodeId(3)).has(8, 40));
        drop((stream, heartbeat));
        assert!(!confirmations.for_member(GroupId(1), NodeId(2)).has(8, 40), "it left, and deleted its log");
    }

    #[test]
    fn a_later_leader_must_not_have_replaced_applied_entries() {
        let refusals = Refusals::default();
        let applied = Some(log_id(7));
        let later = |index| LogId { leader_id: LeaderId { term: 2, node_id: 2 }, index };
        assert!(refusals.check_history(applied, [log_id(3), log_id(7), later(8)].into_iter()).is_ok());
        assert!(refusals.check_history(applied, [log_id(6), later(7)].into_iter()).is_err());
        assert!(refusals.check_history(applied, [].into_iter()).is_err());
        assert_eq!(refusals.overwritten(), Some(7));
        assert!(Refusals::default().check_history(Some(later(7)), [log_id(8)].into_iter()).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_probes_backwards_is_not_taken_for_a_lost_log() {
        let refusals = Refusals::default();
        for index in (0..20).rev() {
            refusals.record_refusal(3, index);
            tokio::time::advance(REFUSED_FOR_MIN).await;
            assert_eq!(refusals.lost(), None, "it looks for the end of the log");
        }
        for _ in 0..REFUSALS_MIN {
            assert_eq!(refusals.lost(), None);
            refusals.record_refusal(4, 50);
        }
        assert_eq!(refusals.lost(), None, "at once says nothing");
        tokio::time::advance(REFUSED_FOR_MIN).await;
        assert_eq!(refusals.lost(), Some(50));
        refusals.record_acceptance();
        assert_eq!(refusals.lost(), None);
    }
}
