//! While its disk is slow, a replica leaves leadership and reads to the others. `data::disks::latency` decides when a
//! disk is slow.
//!
//! Invariant: the replica still votes and accepts entries, and leads if no other can, so a slow disk never stops a
//! group.

use std::sync::Arc;

use onggi_storage_engine::disk::{DiskThreadPermit, DiskWorkKind, IoGuard};
use onggi_tasks::spawn;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use crate::id::NodeId;
use crate::raft::group::Group;
use crate::raft::group_members::voter_sets;

/// A voter that lacks more entries than this does not count towards the majority that could continue without the
/// leader.
const ENTRIES_BEHIND_MAX: u64 = 1024;

/// For this many election timeouts without a leader, a replica on a slow disk leaves elections to the others.
const ELECTIONS_LEFT_TO_OTHERS: u32 = 4;

impl Group {
    /// Whether requests should go to other replicas, because the disk of this one is slow.
    pub fn should_be_avoided(&self) -> bool {
        self.has_slow_disk() && self.has_other_voters() && self.leading_term().is_none()
    }

    /// Returns a guard that must be held while a read of the records waits for the disk, so that a hung disk is noticed
    /// even without writes.
    pub fn track_read(&self) -> IoGuard<'_> {
        self.health.poison().track_read()
    }

    /// Waits for a permit to run one more query on a blocking thread.
    pub async fn acquire_query_thread(&self) -> DiskThreadPermit {
        self.health.poison().acquire_thread(DiskWorkKind::Query).await
    }

    pub(super) fn defers_election(&self) -> bool {
        self.should_be_avoided()
            && self.election_timer.since_heard() < self.options.election_max * ELECTIONS_LEFT_TO_OTHERS
    }

    /// Transfers leadership to a faster voter, if the other voters are a majority. This needs no disk: even if the
    /// successor is never asked, the heartbeats stop, and the others hold an election.
    pub(super) fn transfer_to_faster_voter(self: Arc<Self>) {
        let Some(term) = self.leading_term() else { return };
        let peers = &self.network.peers;
        let is_eligible = |node: &NodeId| peers.is_up(*node) && !peers.is_slow(*node) && !self.network.is_full(*node);
        let others = self.voters().into_iter().filter(|node| *node != self.node).filter(is_eligible);
        let others = others.filter_map(|node| Some((self.entries_behind(node)?, node)));
        let eligible: Vec<(u64, NodeId)> = others.filter(|(behind, _)| *behind <= ENTRIES_BEHIND_MAX).collect();
        let voters = voter_sets(self.metrics.borrow_watched().membership_config.membership());
        let has_majority = voters.have_majority(|node: NodeId| eligible.iter().any(|(_, other)| *other == node));
        if !has_majority {
            return;
        }
        let Some((_, successor)) = eligible.iter().copied().min() else { return };
        self.transfer.begin_in_term(term);
        tracing::info!(group = self.id.0, to = successor.0, "handing over a group, because its disk is slow");
        spawn(async move {
            // Fails only when the group stops.
            let _ = self.raft.trigger().transfer_leader(successor.0).await;
        });
    }

    fn has_slow_disk(&self) -> bool {
        self.network.peers.is_slow(self.node)
    }

    /// Returns the current term if this node leads and has not begun to transfer leadership.
    fn leading_term(&self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        let term = metrics.current_term;
        (metrics.state == ServerState::Leader && !self.transfer.is_active_in_term(term)).then_some(term)
    }
}
