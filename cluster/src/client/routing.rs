//! Routing: which nodes hold the groups, which of them to ask first, and whether a majority of a group can be reached
//! at all.

use std::collections::HashMap;
use std::sync::Arc;

use onggi_types::format::Level;
use parking_lot::Mutex;

use crate::client::SystemReplica;
use crate::client::placement::PlacementView;
use crate::client::remote_view::FinishedViews;
use crate::error::{Error, ErrorKind, Result};
use crate::format_level::FormatLevel;
use crate::id::{GroupId, NodeId};
use crate::metadata::command::Change;
use crate::peer::Peers;
use crate::raft::{Group, GroupSet};

/// Earlier releases do not answer `Method::RELAY_PROPOSAL`.
const RELAY_LEVEL: Level = Level(4);

/// Cheap to clone; all clones share what they learn about leaders.
#[derive(Clone)]
pub(crate) struct Routing {
    pub node: NodeId,
    pub groups: Arc<GroupSet>,
    pub system: SystemReplica,
    pub placement: PlacementView,
    pub peers: Peers,
    pub level: FormatLevel,
    pub finished_views: FinishedViews,
    /// Leaders of groups that are not on this node, as other nodes last reported them. One entry per group.
    leader_hints: Arc<Mutex<HashMap<GroupId, NodeId>>>,
}

impl Routing {
    pub fn new(
        node: NodeId,
        groups: Arc<GroupSet>,
        system: SystemReplica,
        placement: PlacementView,
        peers: Peers,
        level: FormatLevel,
    ) -> Self {
        Self {
            node,
            groups,
            system,
            placement,
            peers,
            level,
            finished_views: FinishedViews::default(),
            leader_hints: Arc::default(),
        }
    }

    /// The group that decides a change, as far as this node knows.
    pub fn group_of(&self, change: &Change) -> GroupId {
        match change {
            Change::System(_) => GroupId::SYSTEM,
            Change::Owner { owner, .. } => self.placement.group_of(*owner),
            Change::Group { group, .. } => *group,
        }
    }

    /// Returns this node's replica of the group. Fails if there is none, or if its disk has failed and the other
    /// replicas continue without it.
    pub fn local_group(&self, group: GroupId) -> Result<Arc<Group>> {
        let replica = self.groups.get(group)?;
        let failed =
            || Error::new(ErrorKind::Unavailable, format!("the disk of group {} on this machine failed", group.0));
        if replica.is_participating() { Ok(replica) } else { Err(failed()) }
    }

    /// Returns this node's replica of the group, if it keeps up with the leader and can ask it for a read index. For the
    /// system group, that may be the replica of another disk of this process.
    pub fn current_group(&self, group: GroupId) -> Option<Arc<Group>> {
        let replica = if group == GroupId::SYSTEM && !self.system.reads_own() {
            self.system.holder().filter(|holder| holder.is_up_to_date())?
        } else {
            let own = self.local_group(group).ok()?;
            let is_behind = own.is_stalled() || own.is_catching_up() || own.is_overdue();
            (!is_behind && !own.is_joining() && !own.is_leaving()).then_some(own)?
        };
        (!self.is_cut_off(&replica)).then_some(replica)
    }

    /// Returns whether the replica has lost contact with its leader, while a voter on another machine may have contact.
    fn is_cut_off(&self, replica: &Group) -> bool {
        let is_leader_down = replica.leader_hint().is_some_and(|leader| !self.is_up(leader));
        let lacks_leader = if replica.id() == GroupId::SYSTEM {
            // A machine serves nothing while this replica is outdated, because it takes the placement and the master key
            // from there. A follower feeds it.
            is_leader_down && replica.is_up_to_date()
        } else {
            is_leader_down || replica.misses_leader()
        };
        lacks_leader && !self.reachable_remote_voters(replica.id()).is_empty()
    }

    /// Returns a voter that may be able to pass a proposal on to `leader`, if this node cannot reach the leader itself.
    /// It is a different one for each attempt.
    pub fn relay_to(&self, group: GroupId, leader: NodeId, attempt: u32) -> Option<NodeId> {
        if self.is_up(leader) || self.level.current() < RELAY_LEVEL {
            return None;
        }
        let relays = self.reachable_remote_voters(group);
        (attempt as usize).checked_rem(relays.len()).map(|index| relays[index])
    }

    /// Leaves out the disks of this machine, because they have the same network.
    fn reachable_remote_voters(&self, group: GroupId) -> Vec<NodeId> {
        let placement = self.placement.current();
        placement.voters_elsewhere(group, self.node).filter(|voter| self.is_up(*voter)).collect()
    }

    /// Returns the leader of the group if it is known, and otherwise one of its voters, a different one for each
    /// attempt.
    pub fn leader(&self, group: GroupId, attempt: u32) -> Option<NodeId> {
        match self.current_group(group) {
            Some(replica) => replica.leader_hint().or_else(|| self.voter(group, attempt, None)),
            None => self.remote_leader(group, attempt).or_else(|| self.voter(group, attempt, Some(self.node))),
        }
    }

    /// Returns another node that can answer a read of the group. Any voter can, but a split for load depends on the
    /// reads that the leader has counted. Retries ignore the leader's hint, which other reads may have set again.
    pub fn node_to_read_on(&self, group: GroupId, attempt: u32) -> Option<NodeId> {
        let first_choice = match self.remote_leader(group, attempt) {
            Some(leader) if attempt == 0 && self.is_fast(leader) => Some(leader),
            Some(leader) if attempt == 0 && !self.is_up(leader) => {
                self.reachable_remote_voters(group).into_iter().find(|voter| self.is_fast(*voter))
            }
            _ => None,
        };
        first_choice.or_else(|| self.voter(group, attempt, Some(self.node)))
    }

    /// Returns the leader of a group of which this node has no current replica, if it is known.
    fn remote_leader(&self, group: GroupId, attempt: u32) -> Option<NodeId> {
        // A stalled replica may have missed an election.
        let last_followed = || match (attempt, group) {
            (0, GroupId::SYSTEM) => self.system.replica().leader_hint(),
            (0, _) => self.local_group(group).ok()?.leader_hint(),
            _ => None,
        };
        let hint = self.leader_hints.lock().get(&group).copied();
        hint.or_else(last_followed).filter(|leader| *leader != self.node)
    }

    /// Returns a different voter for each attempt. Those that seem to be up and fast come first.
    fn voter(&self, group: GroupId, attempt: u32, except: Option<NodeId>) -> Option<NodeId> {
        let placement = self.placement.current();
        // The record of a move names the new voters only after this node has left.
        let may_have_left = self.groups.find(group).is_some_and(|own| own.is_leaving() || own.is_overdue());
        let voters = if may_have_left { placement.replicas(group) } else { placement.voters(group).to_vec() };
        let (fast, others): (Vec<NodeId>, Vec<NodeId>) =
            voters.iter().filter(|voter| Some(**voter) != except).partition(|voter| self.is_fast(**voter));
        let order = [fast, others].concat();
        (!order.is_empty()).then(|| order[attempt as usize % order.len()])
    }

    /// Remembers the leader that an answer named. `None` means that the leader is not where it was expected.
    pub fn set_leader_hint(&self, group: GroupId, leader: Option<NodeId>) {
        let mut hints = self.leader_hints.lock();
        match leader {
            Some(leader) => hints.insert(group, leader),
            None => hints.remove(&group),
        };
    }

    /// Returns a routing that tries `node` first for the group, and does not share what it learns about leaders.
    pub fn with_leader_hint(&self, group: GroupId, node: NodeId) -> Self {
        Self { leader_hints: Arc::new(Mutex::new(HashMap::from([(group, node)]))), ..self.clone() }
    }

    /// Returns whether a majority of the group's voters is up. If not, the group can commit nothing at present.
    pub fn reaches_majority(&self, group: GroupId) -> bool {
        let placement = self.placement.current();
        let voters = placement.voters(group);
        let reached = voters.iter().filter(|voter| self.is_up(**voter)).count();
        voters.is_empty() || 2 * reached > voters.len()
    }

    pub fn reaches_any_voter(&self, group: GroupId) -> bool {
        let placement = self.placement.current();
        let voters = placement.voters(group);
        voters.is_empty() || voters.iter().any(|voter| self.is_up(*voter))
    }

    /// Returns whether this node is a voter of the group, by its own log or state, whatever the placement says.
    pub async fn has_vote(&self, group: GroupId) -> Result<bool> {
        if self.groups.find(group).is_some_and(|replica| replica.status().voters.contains(&self.node)) {
            return Ok(true);
        }
        Ok(self.groups.voters_on_disk(group).await?.is_some_and(|voters| voters.contains(&self.node)))
    }

    /// Fails once this node is stopping. A call that went on would delay the stop, and keep the disk from being opened
    /// again.
    pub fn check_running(&self) -> Result<()> {
        if self.groups.is_stopping() {
            return Err(Error::new(ErrorKind::Unavailable, format!("disk {} is stopping", self.node.0)));
        }
        Ok(())
    }

    /// Returns whether this node is the only voter, so that nothing depends on the network.
    pub fn is_sole_voter(&self, group: GroupId) -> bool {
        self.placement.current().voters(group) == [self.node]
    }

    pub fn is_up(&self, node: NodeId) -> bool {
        node == self.node || self.peers.is_up(node)
    }

    fn is_fast(&self, node: NodeId) -> bool {
        self.is_up(node) && !self.peers.is_slow(node)
    }
}
