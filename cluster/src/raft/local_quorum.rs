//! Local quorum: confirms a leader without a message, if it and a majority of the voters are disks of this process.
//! Owns: when a look at their memory replaces a read round. Does not own: what is looked at (`linearizable::ReadGate`).
//! Invariant: every look happens after the read arrived. Nothing is remembered between reads, and no clock is used.
//!
//! This is Raft's read index (Ongaro, "Consensus: Bridging Theory and Practice", 6.4), with the same three steps:
//!
//! 1. The leader has applied an entry that it proposed in this run, so everything that earlier leaders committed comes
//!    before it. Its commit index is noted before any replica can apply up to it, so no acknowledged change and no
//!    earlier read is beyond that index.
//! 2. A majority still has its vote for this leader. A replica notes a vote before it stores it, and so before it grants
//!    it. The voters are those of the last membership in the leader's log, which is committed. The first later leader
//!    needs a majority of the same voters, so none was elected before the read arrived.
//! 3. The reader waits until its own replica has applied the index.
//!
//! A replica is found the way a message would find it, and counts only if it would answer one: a disk that has failed or
//! is closed does not, nor does a group that was stopped. A takeover restarts the process, so no read spans one. A split
//! is an entry like any other, after which the view refuses the owners that have left. In all other cases, such as during
//! a change of the members, the reader asks by messages.

use std::sync::Arc;

use crate::id::{GroupId, NodeId};
use crate::peer::Peers;
use crate::raft::group::Group;
use crate::raft::group_set::GroupSet;
use crate::store_view::StoreView;

impl Group {
    /// Returns the replica of `group` on `node`, if that is a working disk of this process.
    pub fn in_process(peers: &Peers, node: NodeId, group: GroupId) -> Option<Arc<Self>> {
        let shared = peers.shared_by(node)?;
        let groups = shared.get::<GroupSet>()?;
        groups.find(group).filter(|replica| replica.is_healthy())
    }

    /// Like `linearizable_view`, but returns `None` if that needs a message or a wait.
    pub fn try_linearizable_view(&self) -> Option<StoreView> {
        let index = self.local_read_index()?;
        if self.applied_index() >= Some(index) { self.local_view().ok() } else { None }
    }

    /// Like `read_index`, on any replica. Returns `None` if the nodes of this process cannot confirm the leader by
    /// themselves.
    pub fn local_read_index(&self) -> Option<u64> {
        let replica_on = |node: NodeId| Self::in_process(&self.network.peers, node, self.id);
        let (leadership, index) = replica_on(self.leader_hint()?)?.gate.leadership()?;
        let follows = |node: NodeId| replica_on(node).is_some_and(|voter| voter.gate.vote() == Some(leadership.id));
        leadership.voters.have_majority(follows).then_some(index)
    }
}
