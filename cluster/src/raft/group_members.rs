//! Reads and changes the voters, learners and leader of a group. All changes can be repeated safely. `placement`
//! decides who should be a member.
//!
//! A node becomes a voter in two steps. It catches up as a learner, which has no vote, and then joint consensus
//! replaces the set of voters. If a leader fails during a change, the next one completes it when it is asked for the
//! same voters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use onggi_storage_engine::disk::WritePurpose;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::impls::EmptyNode;
use openraft::raft::{ClientWriteResponse, Precondition};
use openraft::{ChangeMembers, ServerState};
use tokio::time::Instant;

use super::group::{Group, GroupRaft, WriteResult};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::metadata::membership::groups::{VoterSets, majority};
use crate::raft::options::{LogId, Membership, Payload, StoredMembership, TypeConfig, Vote};

const TRANSFER_POLL: Duration = Duration::from_millis(10);

/// A replica that lacks more committed entries is catching up. One that needs a snapshot lacks at least
/// `RaftOptions::log_entries_kept`.
const CATCHING_UP_ENTRIES: u64 = 1000;

/// A member that lacks at most this many entries has caught up, because one message brings the rest.
pub const ENTRIES_BEHIND_MAX: u64 = 512;

impl Group {
    /// Returns the voters in the last membership of the log; those of both sets while one replaces the other.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        let metrics = self.metrics.borrow_watched();
        metrics.membership_config.membership().voter_ids().map(NodeId).collect()
    }

    pub fn learners(&self) -> BTreeSet<NodeId> {
        let metrics = self.metrics.borrow_watched();
        metrics.membership_config.membership().non_write_voter_ids().map(NodeId).collect()
    }

    /// Whether no change of the members is in progress: there is one set of voters, and it is committed.
    pub fn members_are_settled(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let last = &metrics.membership_config;
        last.membership().get_joint_config().len() == 1 && last.log_id() == metrics.committed_membership_config.log_id()
    }

    /// Returns the new voters of a change whose joint membership is committed, but not yet replaced by the final one.
    /// Usually, the caller that began the change completes it right away. If that caller is gone, the change must be
    /// requested again.
    pub fn pending_joint_voters(&self) -> Option<BTreeSet<NodeId>> {
        let metrics = self.metrics.borrow_watched();
        let last = &metrics.membership_config;
        let joint = last.membership().get_joint_config();
        let is_joint_committed = joint.len() > 1 && last.log_id() == metrics.committed_membership_config.log_id();
        if is_joint_committed { joint.last().map(|voters| voters.iter().copied().map(NodeId).collect()) } else { None }
    }

    /// Returns whether the group is running and its disk works. This needs its own check, because after a failure
    /// openraft keeps reporting the last state, and the leader of an idle group does not even notice that its disk has
    /// failed.
    pub(super) fn is_healthy(&self) -> bool {
        self.metrics.borrow_watched().running_state.is_ok() && self.health.poison().check().is_ok()
    }

    /// Returns whether this replica still serves the group. It does not after a failure if other voters can continue
    /// without it. An only voter serves reads for as long as it can.
    pub fn is_participating(&self) -> bool {
        self.is_healthy() || !self.has_other_voters()
    }

    /// Returns whether this replica falls behind the others, because its disk is slow or too full to take entries.
    pub fn is_stalled(&self) -> bool {
        let is_full = self.health.admit(WritePurpose::Replicate).is_err() && self.is_healthy();
        is_full && self.has_other_voters() && !self.is_leader() || self.should_be_avoided()
    }

    /// Returns whether this replica is far behind its leader, which may last for minutes if it needs a snapshot. Never true
    /// for the system group, which is small, and which a node needs to find the other replicas.
    pub fn is_catching_up(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let committed = self.leader_committed.load(Ordering::Relaxed);
        let is_behind = metrics.last_applied.is_none_or(|applied| applied.index + CATCHING_UP_ENTRIES < committed);
        self.id != GroupId::SYSTEM && metrics.state != ServerState::Leader && (is_behind || self.gate.is_installing())
    }

    /// Returns whether a move is adding this replica, and has not given it a vote yet. Even if it lacks only a few entries,
    /// it gets none for a while after a snapshot. Never true for the system group, whose learners stay.
    pub fn is_joining(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let mut learners = metrics.membership_config.membership().non_write_voter_ids();
        self.id != GroupId::SYSTEM && learners.any(|learner| learner == self.node.0)
    }

    /// Returns whether a change of the voters is removing this follower. It then gets no further entry, not even the one that
    /// removes it, and stays open until the system group has recorded the move. Never true for the system group.
    pub fn is_leaving(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let stays = members.get_joint_config().last().is_some_and(|voters| voters.contains(&self.node.0))
            || members.non_write_voter_ids().any(|learner| learner == self.node.0);
        !stays && self.id != GroupId::SYSTEM && metrics.state != ServerState::Leader
    }

    /// Returns whether this follower still lacks an entry for which a read has waited in vain. Never true for the system
    /// group.
    pub fn is_overdue(&self) -> bool {
        let index = self.overdue_index.load(Ordering::Relaxed);
        index > 0 && self.applied_index() < Some(index) && self.id != GroupId::SYSTEM && !self.is_leader()
    }

    /// Notes that a read has given up waiting for this replica to apply the committed entry at `index`.
    pub fn record_overdue(&self, index: u64) {
        self.overdue_index.fetch_max(index, Ordering::Relaxed);
    }

    /// Returns whether this node is the only voter in the last membership of the log.
    pub fn is_only_voter(&self) -> bool {
        is_only_voter_in(self.metrics.borrow_watched().membership_config.membership(), self.node)
    }

    pub(super) fn has_other_voters(&self) -> bool {
        self.metrics.borrow_watched().membership_config.membership().voter_ids().any(|voter| voter != self.node.0)
    }

    pub fn is_leader(&self) -> bool {
        let leads = self.metrics.borrow_watched().state == ServerState::Leader;
        leads && self.is_participating()
    }

    /// A leader that has lost its majority stays the leader until it hears of a newer one, and all its work fails slowly.
    pub fn leads_majority(&self) -> bool {
        self.is_leader() && self.majority_is_up()
    }

    /// Returns the last leader that this node has heard of.
    pub fn leader_hint(&self) -> Option<NodeId> {
        let leader = self.metrics.borrow_watched().current_leader.map(NodeId);
        if self.is_participating() { leader } else { None }
    }

    /// Returns how many entries `node` lacks, according to its last answer; `None` if this node does not lead or `node`
    /// is not a member.
    pub fn entries_behind(&self, node: NodeId) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        let matched = metrics.replication.as_ref()?.get(&node.0)?;
        let next = matched.as_ref().map_or(0, |log_id| log_id.index + 1);
        Some(metrics.last_log_index.map_or(0, |last| last + 1).saturating_sub(next))
    }

    /// Returns whether a member is far behind this leader, needs a snapshot, or refuses entries because its disk is full.
    pub fn is_lagging(&self, node: NodeId) -> bool {
        let needs_snapshot = {
            let metrics = self.metrics.borrow_watched();
            let matched = metrics.replication.as_ref().and_then(|members| *members.get(&node.0)?);
            matched.is_none() || matched < metrics.purged
        };
        // A full disk still takes the entries of the groups that need it for their majority.
        let behind_max = if self.network.is_full(node) { 0 } else { ENTRIES_BEHIND_MAX };
        node != self.node && (needs_snapshot || self.entries_behind(node).is_none_or(|behind| behind > behind_max))
    }

    /// Returns whether a member is getting a snapshot, or the entries after it. The next leader would begin again.
    pub fn is_rebuilding_member(&self) -> bool {
        let sent = &self.network.sent;
        let is_behind = |node: &NodeId| self.network.peers.is_up(*node) && self.is_lagging(*node);
        sent.is_sending(self.id) || (sent.was_installed_recently(self.id) && self.voters().iter().any(is_behind))
    }

    /// Waits until all voters and learners have confirmed the entry at `index` to this leader. Fails with `Unavailable`
    /// after `limit`.
    pub async fn await_replicas(&self, index: u64, limit: Duration) -> Result<()> {
        let has_entry = |matched: &Option<LogId>| matched.is_some_and(|log_id| log_id.index >= index);
        let wait = self.raft.wait(Some(limit));
        let confirmed = wait.metrics(
            |metrics| metrics.replication.as_ref().is_some_and(|members| members.values().all(has_entry)),
            "all replicas",
        );
        match confirmed.await {
            Ok(_) => Ok(()),
            Err(error) => Err(Error::caused_by(ErrorKind::Unavailable, self.context("wait for all replicas"), error)),
        }
    }

    /// Returns whether a member that is up has confirmed no entry to this leader.
    pub fn has_member_without_entries(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let mut members = metrics.replication.iter().flatten();
        members
            .any(|(node, matched)| matched.is_none() && *node != self.node.0 && self.network.peers.is_up(NodeId(*node)))
    }

    /// Adds a learner, unless the node is already a member. Returns when the change is committed, not when the learner
    /// has caught up.
    pub async fn add_learner(&self, node: NodeId) -> Result<()> {
        if self.voters().contains(&node) || self.learners().contains(&node) {
            return self.require_leader("add a learner");
        }
        self.change(ChangeMembers::AddNodes(BTreeMap::from([(node.0, EmptyNode::new())]))).await
    }

    /// Removes a learner. A voter must be removed with `change_voters` instead.
    pub async fn remove_learner(&self, node: NodeId) -> Result<()> {
        if !self.learners().contains(&node) {
            return self.require_leader("remove a learner");
        }
        self.change(ChangeMembers::RemoveNodes(BTreeSet::from([node.0]))).await
    }

    /// Like `add_learner`, for several nodes with one log entry. Nodes that are members already stay what they are.
    pub async fn add_learners(&self, nodes: &BTreeSet<NodeId>) -> Result<()> {
        self.change(ChangeMembers::AddNodes(nodes.iter().map(|node| (node.0, EmptyNode::new())).collect())).await
    }

    /// Removes all learners that are not in `kept`, with one log entry.
    pub async fn retain_learners(&self, kept: &BTreeSet<NodeId>) -> Result<()> {
        let removed = self.learners().difference(kept).map(|node| node.0).collect();
        self.change(ChangeMembers::RemoveNodes(removed)).await
    }

    /// Replaces the voters. Fails with `Conflict` if a new voter is not a learner yet, or if another change is in
    /// progress. Voters that are left out leave the group. A leader that is left out leads until the change is
    /// committed, and then hands over.
    pub async fn change_voters(&self, voters: BTreeSet<NodeId>) -> Result<()> {
        if self.members_are_settled() && self.voters() == voters {
            return self.require_leader("change the voters");
        }
        let new: BTreeSet<u64> = voters.into_iter().map(|node| node.0).collect();
        let mut current = self.membership().await?;
        // openraft would skip the joint membership if the majorities overlap. A takeover relies on it: a majority of the old
        // voters must have learned of the change before the new ones can commit without them.
        if let [old] = current.membership().get_joint_config().as_slice()
            && *old != new
        {
            current = self.append_voter_sets(&current, vec![old.clone(), new.clone()]).await?;
        }
        if current.membership().get_joint_config().last() != Some(&new) {
            return Err(Error::new(ErrorKind::Conflict, self.context("another change of the voters is in progress")));
        }
        self.append_voter_sets(&current, vec![new]).await.map(drop)
    }

    /// Commits a membership with these sets of voters, unless `current` has been replaced. The learners stay.
    async fn append_voter_sets(
        &self,
        current: &StoredMembership,
        sets: Vec<BTreeSet<u64>>,
    ) -> Result<StoredMembership> {
        let stays = |node: u64| {
            !is_voter_in(current.membership(), NodeId(node)) || sets.iter().any(|voters| voters.contains(&node))
        };
        let nodes = current.membership().nodes().map(|(node, _)| *node).filter(|node| stays(*node));
        let nodes: BTreeMap<u64, EmptyNode> = nodes.map(|node| (node, EmptyNode::new())).collect();
        let next = Membership::new(sets, nodes).map_err(|cause| {
            Error::caused_by(ErrorKind::Conflict, self.context("a new voter is not a learner"), cause)
        })?;
        let append = |raft: GroupRaft| {
            let next = next.clone();
            let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *current.log_id() };
            async move { raft.append_membership(next, Payload::Blank, [unchanged]).await }
        };
        let log_id = self.write_membership(append).await?;
        Ok(StoredMembership::new(Some(log_id), next))
    }

    /// Hands over leadership, and returns when this node knows that `to` leads. Fails with `Unavailable` after `limit`.
    /// This node takes no proposals in the meantime.
    pub async fn transfer_leader(&self, to: NodeId, limit: Duration) -> Result<()> {
        let deadline = Instant::now() + limit;
        if self.leader_hint() == Some(to) {
            return Ok(());
        }
        self.require_leader("hand over leadership")?;
        self.transfer.begin_in_term(self.status().term);
        self.raft
            .trigger()
            .transfer_leader(to.0)
            .await
            .map_err(|fatal| self.internal("hand over leadership", fatal))?;
        while self.leader_hint() != Some(to) {
            if Instant::now() >= deadline {
                return Err(Error::new(
                    ErrorKind::Unavailable,
                    self.context("the other disk did not take over leadership"),
                ));
            }
            tokio::time::sleep(TRANSFER_POLL).await;
        }
        Ok(())
    }

    /// Whether a majority of each set of voters is up, as far as this node knows.
    pub fn majority_is_up(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let is_up = |node: NodeId| node == self.node || self.network.peers.is_up(node);
        has_majority(metrics.membership_config.membership(), is_up)
    }

    /// Whether a majority of each set of voters takes entries, as far as this node knows.
    pub(super) fn majority_has_space(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        has_majority(metrics.membership_config.membership(), |node| !self.network.is_full(node))
    }

    /// Returns whether a voter has used up its reserve of free space, and no majority without it is known to work. That
    /// voter then accepts all entries (`admit_replication`), so the leader accepts only changes that work on a full
    /// disk.
    pub fn majority_lacks_reserve(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let reserves = self.network.has_reserve.lock();
        if membership.get_joint_config().iter().flatten().all(|node| reserves.get(&NodeId(*node)) != Some(&false)) {
            return false;
        }
        !has_majority(membership, |node| node == self.node || reserves.get(&node) == Some(&true))
    }

    /// Checks that the disk takes entries from the leader. A disk that has used up its reserve leaves them to the other
    /// voters if those are known to be a majority. Otherwise no delete and no move could be committed without it.
    pub(super) fn admit_replication(&self) -> Result<()> {
        let Err(refusal) = self.health.admit(WritePurpose::Replicate) else { return Ok(()) };
        let has_reserve = |node: NodeId| node != self.node && self.network.has_reserve.lock().get(&node) == Some(&true);
        let voters = voter_sets(self.metrics.borrow_watched().membership_config.membership());
        if voters.have_majority(has_reserve) {
            return Err(refusal.into());
        }
        Ok(self.health.admit(WritePurpose::ChangeMetadata)?)
    }

    /// Fails if the leader with this vote has sent entries that contradict what is committed here.
    pub(super) fn check_history(&self, vote: &Vote, sent: impl Iterator<Item = LogId>) -> Result<()> {
        let metrics = self.metrics.borrow_watched();
        // A former leader may have had other entries.
        let last_applied = if *vote >= metrics.vote { metrics.last_applied } else { None };
        self.refusals.check_history(last_applied, sent)
    }

    pub(super) fn has_vote(&self, vote: &Vote) -> bool {
        self.metrics.borrow_watched().vote == *vote
    }

    /// Adds or removes learners.
    async fn change(&self, change: ChangeMembers<u64, EmptyNode>) -> Result<()> {
        let current = self.membership().await?;
        self.network.confirmations.retain_members(self.id, |node| current.membership().get_node(&node.0).is_some());
        let append = |raft: GroupRaft| {
            let change = change.clone();
            async move { raft.change_membership(change, false).await }
        };
        self.write_membership(append).await.map(drop)
    }

    async fn write_membership<F>(&self, append: impl Fn(GroupRaft) -> F) -> Result<LogId>
    where
        F: Future<Output = WriteResult<ClientWriteResponse<TypeConfig>>>,
    {
        const OPERATION: &str = "change the members";
        // A leader that was removed from the voters leads until another node does. openraft treats it as a learner, and
        // considers it a bug if a learner changes the members.
        if !self.is_voter() {
            return Err(Error::new(ErrorKind::NotLeader, self.context(OPERATION)));
        }
        let mut written = self.write(OPERATION, &append).await?;
        // A new leader must first commit an entry of its own term.
        if let Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::UncommittedLeaderLog(_),
        ))) = written
        {
            self.wait_for_majority_read().await?;
            written = self.write(OPERATION, &append).await?;
        }
        written.map(|response| response.log_id).map_err(|error| self.write_error(OPERATION, error))
    }

    /// Returns whether this node is a voter according to its own log, in either set during joint consensus. A voter
    /// that was removed may not know that.
    pub fn is_voter(&self) -> bool {
        is_voter_in(self.metrics.borrow_watched().membership_config.membership(), self.node)
    }

    pub(super) fn require_leader(&self, operation: &str) -> Result<()> {
        if self.is_leader() { Ok(()) } else { Err(Error::new(ErrorKind::NotLeader, self.context(operation))) }
    }
}

/// Returns whether `node` is a voter. It is called often, so it avoids `Membership::voter_ids`, which creates a new set
/// for each call.
pub(super) fn is_voter_in(membership: &Membership, node: NodeId) -> bool {
    membership.get_joint_config().iter().any(|voters| voters.contains(&node.0))
}

pub(super) fn is_only_voter_in(membership: &Membership, node: NodeId) -> bool {
    is_voter_in(membership, node) && membership.get_joint_config().iter().flatten().all(|voter| *voter == node.0)
}

/// Like `VoterSets::have_majority`, without a copy of the sets.
fn has_majority(membership: &Membership, is_counted: impl Fn(NodeId) -> bool) -> bool {
    let counted = |voters: &BTreeSet<u64>| voters.iter().filter(|voter| is_counted(NodeId(**voter))).count();
    membership.get_joint_config().iter().all(|voters| counted(voters) >= majority(voters.len()))
}

pub(super) fn voter_sets(membership: &Membership) -> VoterSets {
    let sets = membership.get_joint_config();
    VoterSets::new(sets.iter().map(|voters| voters.iter().copied().map(NodeId).collect()))
}
