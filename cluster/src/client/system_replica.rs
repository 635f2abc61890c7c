//! System replica: which replica of the system group a disk reads (docs/internals/system-group.md). In a small cluster
//! that is its own. In a cluster that uses the feed, the disks of a process choose one holder, and read its replica.
//!
//! Invariant: `copy` never returns a replica that has applied less than the process has seen, so no job acts on the old
//! state of a disk that has just become the holder.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

use onggi_types::format::Level;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::client::placement::Placement;
use crate::format_level::FormatLevel;
use crate::id::NodeId;
use crate::metadata::membership::NodeState;
use crate::peer::Peers;
use crate::raft::{Group, GroupSet};

/// Earlier releases get entries only from the leader.
const FEED_LEVEL: Level = Level(4);

/// The replicas of the system group in this process. Cheap to clone; all its disks share it.
#[derive(Clone, Default)]
pub(crate) struct ProcessReplicas(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Notified when a disk has to read another replica.
    switched: watch::Sender<()>,
    /// The highest index for which a read has had to wait.
    awaited: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    /// The references are weak, because a disk can be opened again only when nothing holds its groups.
    disks: BTreeMap<NodeId, Weak<GroupSet>>,
    holder: Option<NodeId>,
    /// The highest index of any state that the process has used with the feed.
    seen_index: Option<u64>,
}

impl State {
    fn replica_on(&self, node: NodeId) -> Option<Arc<Group>> {
        let groups = self.disks.get(&node)?.upgrade()?;
        (!groups.is_stopping()).then(|| groups.system().clone())
    }
}

impl fmt::Debug for ProcessReplicas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProcessReplicas").finish_non_exhaustive()
    }
}

/// How well a disk is suited as the holder. Earlier fields count more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    takes_entries: bool,
    is_voter: bool,
    is_active: bool,
    is_working_holder: bool,
    applied: Option<(u64, u64)>,
    is_holder: bool,
}

/// The access of one disk to the system group. Cheap to clone.
#[derive(Clone)]
pub(crate) struct SystemReplica {
    own: Arc<Group>,
    process: Arc<Shared>,
    peers: Peers,
    level: FormatLevel,
    feed_hosts_min: usize,
}

impl SystemReplica {
    /// Adds a disk to the replicas of its process. Call `update_roles` before the first read.
    pub fn new(
        groups: &Arc<GroupSet>,
        process: &ProcessReplicas,
        peers: Peers,
        level: FormatLevel,
        feed_hosts_min: usize,
    ) -> Self {
        let own = groups.system().clone();
        let process = process.0.clone();
        process.state.lock().disks.insert(own.node(), Arc::downgrade(groups));
        process.switched.send_replace(());
        Self { own, process, peers, level, feed_hosts_min }
    }

    /// Returns the replica on this disk, which may be far behind if the cluster uses the feed.
    pub fn own(&self) -> &Arc<Group> {
        &self.own
    }

    /// Whether a cluster with this placement uses the feed.
    pub fn is_feed_due(&self, placement: &Placement) -> bool {
        self.level.current() >= FEED_LEVEL && placement.has_hosts(self.feed_hosts_min)
    }

    /// Whether this disk reads the holder's replica.
    pub fn uses_feed(&self) -> bool {
        self.own.uses_feed()
    }

    pub fn set_uses_feed(&self, is_on: bool) {
        if self.uses_feed() != is_on {
            self.own.set_uses_feed(is_on);
            self.process.switched.send_replace(());
        }
    }

    /// Chooses the holder of the process, and decides whether this disk reads its replica. `placement` may be outdated.
    pub fn update_roles(&self, placement: &Placement) {
        let mut state = self.process.state.lock();
        let running = state.disks.keys().filter(|node| **node == self.own.node() || self.peers.is_up(**node));
        let replicas: Vec<Arc<Group>> = running.filter_map(|node| state.replica_on(*node)).collect();
        let rank = |replica: &&Arc<Group>| {
            let is_holder = state.holder == Some(replica.node());
            Rank {
                takes_entries: replica.takes_entries(),
                is_voter: replica.is_active_voter(),
                is_active: placement.nodes.get(&replica.node()).is_none_or(|record| record.state == NodeState::Active),
                is_working_holder: is_holder && replica.is_up_to_date(),
                applied: replica.applied_position(),
                is_holder,
            }
        };
        let best = replicas.iter().rev().max_by_key(rank);
        let holder = best.map(|replica| replica.node());
        // A disk that has missed the beginning of the feed learns of it from the other disks, and one that has missed
        // the end learns of it from the leader.
        let is_served_by_leader = self.own.hears_leader() && self.own.applied_index() >= state.seen_index;
        let uses_feed =
            self.is_feed_due(placement) || !is_served_by_leader && replicas.iter().any(|replica| replica.uses_feed());
        if uses_feed {
            state.seen_index = state.seen_index.max(best.and_then(|replica| replica.applied_index()));
        }
        let has_switched = std::mem::replace(&mut state.holder, holder) != holder;
        drop(state);
        if has_switched {
            self.process.switched.send_replace(());
        }
        self.set_uses_feed(uses_feed);
    }

    pub fn holder(&self) -> Option<Arc<Group>> {
        let state = self.process.state.lock();
        state.replica_on(state.holder?)
    }

    /// Returns the replica that stands for this disk, whatever its condition.
    pub fn replica(&self) -> Arc<Group> {
        let holder = if self.reads_own() { None } else { self.holder() };
        holder.unwrap_or_else(|| self.own.clone())
    }

    /// Whether linearizable reads and proposals use this disk's replica. A voter does, because it may be the leader.
    pub fn reads_own(&self) -> bool {
        !self.uses_feed() || self.own.is_active_voter()
    }

    /// Returns a replica for reads that need not be linearizable, or `None` if they must go to another machine.
    pub fn copy(&self) -> Option<Arc<Group>> {
        if !self.uses_feed() {
            return Some(self.own.clone());
        }
        let mut state = self.process.state.lock();
        let holder = state.replica_on(state.holder?)?;
        let applied = holder.applied_index();
        if applied < state.seen_index {
            return None;
        }
        state.seen_index = applied;
        Some(holder)
    }

    /// Notes that the process has read a state with this index, possibly on another machine.
    pub fn note_seen(&self, index: Option<u64>) {
        let mut state = self.process.state.lock();
        state.seen_index = state.seen_index.max(index);
    }

    /// Waits until the replica for `copy` has applied more than `index`, and returns the new position. Does not return
    /// while that replica has failed.
    pub async fn wait_applied_beyond(&self, index: Option<u64>) -> u64 {
        let mut switched = self.process.switched.subscribe();
        loop {
            let holder = if self.uses_feed() { self.holder() } else { None };
            let replica = holder.unwrap_or_else(|| self.own.clone());
            let works = replica.is_participating();
            tokio::select! {
                biased;
                applied = replica.wait_applied_beyond(index), if works => return applied,
                // This cannot fail, because `self` keeps the sender alive.
                _ = switched.changed() => {}
            }
        }
    }

    /// Notes that a read is about to wait until the entry at `index` is applied.
    pub fn note_awaited(&self, index: u64) {
        self.process.awaited.send_if_modified(|awaited| std::mem::replace(awaited, index.max(*awaited)) < index);
    }

    /// Waits until a read needs an entry that this disk's replica has not applied.
    pub async fn wait_until_read_waits(&self) {
        let mut awaited = self.process.awaited.subscribe();
        // This cannot fail, because `self` keeps the sender alive.
        let _ = awaited.wait_for(|index| Some(*index) > self.own.applied_index()).await;
    }
}
