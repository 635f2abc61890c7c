//! Tracks the progress of each replica with one body, and derives whether the body is durable or can no longer become
//! so. The code is pure. A replica that was lost stays lost.
//!
//! Invariant: a body is durable when enough holders of its volume have synced all of it: a majority, or one more than
//! the data shards.

use crate::error::ErrorKind;
use crate::id::NodeId;
use crate::metadata::membership::groups::majority;

pub struct Quorum {
    replicas: Vec<Replica>,
    /// The holders of the volume when the body began.
    holders: Vec<NodeId>,
    /// How many of the holders must sync the body.
    needed: usize,
    /// Number of chunks that were sent to every replica that is not lost.
    sent: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Replica {
    node: NodeId,
    /// How many of the sent chunks it has stored. They may arrive in any order.
    stored: u32,
    state: ReplicaWriteState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplicaWriteState {
    Writing,
    Synced,
    Lost(ErrorKind),
}

impl Quorum {
    pub fn new(holders: Vec<NodeId>, needed: usize, newcomers: impl IntoIterator<Item = NodeId>) -> Self {
        let nodes = holders.iter().copied().chain(newcomers);
        let replicas = nodes.map(|node| Replica { node, stored: 0, state: ReplicaWriteState::Writing }).collect();
        Self { replicas, holders, needed, sent: 0 }
    }

    pub fn record_sent(&mut self) {
        self.sent += 1;
    }

    pub fn record_stored(&mut self, replica: usize) {
        self.replicas[replica].stored += 1;
    }

    pub fn record_synced(&mut self, replica: usize) {
        if self.is_writing(replica) {
            self.replicas[replica].state = ReplicaWriteState::Synced;
        }
    }

    pub fn mark_lost(&mut self, replica: usize, kind: ErrorKind) {
        if self.is_writing(replica) {
            self.replicas[replica].state = ReplicaWriteState::Lost(kind);
        }
    }

    pub fn is_writing(&self, replica: usize) -> bool {
        self.replicas[replica].state == ReplicaWriteState::Writing
    }

    /// Returns the replicas that have neither synced nor are lost.
    pub fn writing(&self) -> Vec<usize> {
        (0..self.replicas.len()).filter(|replica| self.is_writing(*replica)).collect()
    }

    pub fn has_all(&self, replica: usize) -> bool {
        self.replicas[replica].stored == self.sent
    }

    pub fn chunks_in_flight(&self, replica: usize) -> u32 {
        self.sent - self.replicas[replica].stored
    }

    /// Returns the smallest number such that enough holders have at most this many chunks in flight.
    pub fn chunks_in_flight_to_quorum(&self) -> u32 {
        let mut in_flight: Vec<u32> =
            self.live_replicas(&self.holders).map(|replica| self.sent - replica.stored).collect();
        in_flight.sort_unstable();
        in_flight.get(self.needed - 1).copied().unwrap_or(self.sent)
    }

    pub fn is_durable(&self) -> bool {
        self.synced_count(&self.holders) >= self.needed
    }

    pub fn is_durable_on(&self, holders: &[NodeId]) -> bool {
        self.synced_count(holders) >= majority(holders.len())
    }

    fn synced_count(&self, holders: &[NodeId]) -> usize {
        self.live_replicas(holders).filter(|replica| replica.state == ReplicaWriteState::Synced).count()
    }

    /// Returns whether the body is not durable on these holders yet, but can become so.
    pub fn may_become_durable_on(&self, holders: &[NodeId]) -> bool {
        !self.is_durable_on(holders) && self.live_replicas(holders).count() >= majority(holders.len())
    }

    pub fn synced_on(&self) -> Vec<NodeId> {
        let synced = self.replicas.iter().filter(|replica| replica.state == ReplicaWriteState::Synced);
        synced.map(|replica| replica.node).collect()
    }

    /// Returns the nodes that have refused the body for lack of space.
    pub fn full_nodes(&self) -> Vec<NodeId> {
        let full = self.replicas.iter().filter(|replica| replica.state == ReplicaWriteState::Lost(ErrorKind::Full));
        full.map(|replica| replica.node).collect()
    }

    /// Returns why the body can never become durable, if that is the case.
    pub fn failure(&self) -> Option<ErrorKind> {
        if self.live_holder_count() >= self.needed {
            return None;
        }
        let mut kinds = self.losses();
        let first = kinds.next().unwrap_or(ErrorKind::Unavailable);
        // A node that was not reached, or did not answer, may be available for the next attempt.
        match first {
            ErrorKind::Full | ErrorKind::Internal if kinds.all(|kind| kind == first) => Some(first),
            _ => Some(ErrorKind::Unavailable),
        }
    }

    /// Returns whether the body can become durable without this replica.
    pub fn can_spare(&self, replica: usize) -> bool {
        let node = self.replicas[replica].node;
        self.live_replicas(&self.holders).filter(|other| other.node != node).count() >= self.needed
    }

    /// Returns the holders among `laggards` if fewer than `wanted` holders would be left without them, and otherwise
    /// nothing.
    pub fn indispensable(&self, laggards: &[usize], wanted: usize) -> Vec<usize> {
        let is_holder = |replica: &usize| self.holders.contains(&self.replicas[*replica].node);
        let lagging: Vec<usize> = laggards.iter().copied().filter(is_holder).collect();
        if wanted > self.needed && self.live_holder_count() < wanted + lagging.len() { lagging } else { Vec::new() }
    }

    /// Returns the error of a holder that is up but has refused the body, if fewer than `wanted` holders are left.
    pub fn refusal(&self, wanted: usize) -> Option<ErrorKind> {
        let refusal = self.losses().find(|kind| matches!(kind, ErrorKind::Full | ErrorKind::Overloaded))?;
        (self.live_holder_count() < wanted).then_some(refusal)
    }

    fn live_holder_count(&self) -> usize {
        self.live_replicas(&self.holders).count()
    }

    /// Returns the replicas of `holders` that are not lost. A holder that was added later did not get any chunks.
    fn live_replicas<'a>(&'a self, holders: &'a [NodeId]) -> impl Iterator<Item = &'a Replica> {
        let is_lost = |replica: &Replica| matches!(replica.state, ReplicaWriteState::Lost(_));
        self.replicas.iter().filter(move |replica| holders.contains(&replica.node) && !is_lost(replica))
    }

    /// Returns the error of each holder that is lost.
    fn losses(&self) -> impl Iterator<Item = ErrorKind> {
        let holders = self.replicas.iter().filter(|replica| self.holders.contains(&replica.node));
        holders.filter_map(|replica| match replica.state {
            ReplicaWriteState::Lost(kind) => Some(kind),
            ReplicaWriteState::Writing | ReplicaWriteState::Synced => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(nodes: &[u64]) -> Vec<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    fn sent(quorum: &mut Quorum, chunks: u32, stored: &[u32]) {
        (0..chunks).for_each(|_| quorum.record_sent());
        for (replica, stored) in stored.iter().enumerate() {
            (0..*stored).for_each(|_| quorum.record_stored(replica));
        }
    }

    #[test]
    fn durable_is_a_majority_of_the_holders_and_newcomers_do_not_count() {
        let mut quorum = Quorum::new(nodes(&[1, 2, 3]), 2, nodes(&[4]));
        quorum.record_synced(0);
        quorum.record_synced(3);
        assert!(!quorum.is_durable());
        quorum.record_synced(2);
        assert!(quorum.is_durable());
        let mut alone = Quorum::new(nodes(&[7]), 1, []);
        assert!(!alone.is_durable());
        alone.record_synced(0);
        assert!(alone.is_durable());
    }

    #[test]
    fn the_slowest_of_the_fastest_majority_sets_the_pace() {
        let mut quorum = Quorum::new(nodes(&[1, 2, 3]), 2, nodes(&[4]));
        sent(&mut quorum, 5, &[5, 3, 0, 0]);
        assert_eq!(quorum.chunks_in_flight_to_quorum(), 2);
        quorum.mark_lost(0, ErrorKind::Unavailable);
        assert_eq!(quorum.chunks_in_flight_to_quorum(), 5, "now the third is needed");
    }

    #[test]
    fn a_failure_has_the_kind_that_all_lost_holders_share() {
        use ErrorKind::{Corrupt, Full, Internal, OutcomeUnknown, Unavailable};
        for (kinds, expected) in [
            (vec![Full], None),
            (vec![Full, Full], Some(Full)),
            (vec![Internal, Internal], Some(Internal)),
            (vec![Full, Internal], Some(Unavailable)),
            (vec![Full, OutcomeUnknown], Some(Unavailable)),
            (vec![Corrupt, Corrupt], Some(Unavailable)),
        ] {
            let mut quorum = Quorum::new(nodes(&[1, 2, 3]), 2, []);
            kinds.iter().enumerate().for_each(|(replica, kind)| quorum.mark_lost(replica, *kind));
            assert_eq!(quorum.failure(), expected, "{kinds:?}");
        }
    }

    #[test]
    fn what_is_lost_stays_lost_and_what_is_synced_stays_synced() {
        let mut quorum = Quorum::new(nodes(&[1, 2]), 2, []);
        quorum.mark_lost(0, ErrorKind::Full);
        quorum.record_synced(0);
        quorum.record_synced(1);
        quorum.mark_lost(1, ErrorKind::Full);
        assert!(!quorum.is_durable());
        assert_eq!(quorum.writing(), Vec::<usize>::new());
        assert_eq!(quorum.failure(), Some(ErrorKind::Full));
    }
}
