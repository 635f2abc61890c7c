//! System feed: fetches the committed entries of the system group from another machine, and serves them to others
//! (docs/internals/system-group.md). This module decides when a disk asks, and whom. `raft::feed` has the messages.
//!
//! Invariant: safety does not depend on who is asked. A feeder that is behind only delays reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use onggi_types::format::Record;
use onggi_types::id::mix64;
use tokio::time::{Instant, sleep};

use crate::client::SystemReplica;
use crate::client::placement::{Placement, PlacementView};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, HostId, NodeId};
use crate::metadata::membership::NodeState;
use crate::peer::{AddressBook, Caller, Handlers, Method, Payload, Peers};
use crate::placement::NodeComponents;
use crate::raft::{FEED_WAIT, FeedAnswer, FeedOutcome, FeedRequest};

/// The most machines that one machine feeds. Five voters and two levels below them are enough for 290 machines.
const FAN_OUT: usize = 8;
/// Interval for choosing the holder, and the longest pause after a failed call.
const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a failed call grows by this much with each failure in a row.
const RETRY_STEP: Duration = Duration::from_millis(50);
const CALL_LIMIT: Duration = Duration::from_secs(1);
/// A feeder is chosen again after this time, so that the tree follows the machines that come and go.
const FEEDER_KEPT_FOR: Duration = Duration::from_secs(10);
/// How long a read waits for news from a feeder, before a voter is asked instead.
const LATE_AFTER: Duration = Duration::from_millis(300);

#[derive(Clone)]
pub(crate) struct SystemFeed {
    node: NodeId,
    system: SystemReplica,
    placement: PlacementView,
    peers: Peers,
    addresses: AddressBook,
    copies_to_every_disk: bool,
    /// Whether the state on this disk is from a time when the cluster used the feed, and has the disk's own record.
    has_fed_state: Arc<AtomicBool>,
    /// The disk's peer address in that state.
    stored_address: Option<String>,
    is_starting: bool,
    feeder: Option<Feeder>,
    /// The calls that have failed in a row.
    failures: u32,
    choices: u64,
}

#[derive(Clone, Copy)]
struct Feeder {
    node: NodeId,
    /// It is the first choice, so the voters have not been asked yet.
    is_preferred: bool,
    until: Instant,
}

impl SystemFeed {
    /// The placement of `parts` must still be the one that was read from this disk.
    pub fn new(parts: &NodeComponents, addresses: AddressBook, copies_to_every_disk: bool) -> Self {
        let system = parts.metadata.system_replica().clone();
        let stored = parts.placement.current();
        system.update_roles(&stored);
        let has_fed_state = system.is_feed_due(&stored) && stored.nodes.contains_key(&parts.node);
        Self {
            node: parts.node,
            system,
            placement: parts.placement.clone(),
            peers: parts.peers.clone(),
            addresses,
            copies_to_every_disk,
            has_fed_state: Arc::new(AtomicBool::new(has_fed_state)),
            stored_address: stored.nodes.get(&parts.node).map(|record| record.peer_address.clone()),
            is_starting: false,
            feeder: None,
            failures: 0,
            choices: 0,
        }
    }

    /// Like `run`, but takes no entries unless the cluster uses the feed. The leader must first see the log as it is, to
    /// notice if it has lost entries.
    pub async fn run_during_start(self) {
        Self { is_starting: true, ..self }.run().await;
    }

    /// Runs until dropped.
    pub async fn run(mut self) {
        loop {
            self.system.update_roles(&self.placement.current());
            if self.note_new_address() || !self.system.uses_feed() {
                self.has_fed_state.store(false, Ordering::Relaxed);
            }
            let pause = if self.should_fetch() { self.fetch().await } else { INTERVAL };
            sleep(pause).await;
        }
    }

    /// Returns whether the cluster has just recorded another address for this disk. The disk's own state must have it,
    /// or every start would apply a leftover `cluster.new_addresses` again.
    fn note_new_address(&mut self) -> bool {
        let placement = self.placement.current();
        let Some(record) = placement.nodes.get(&self.node) else { return false };
        self.stored_address.replace(record.peer_address.clone()).is_some_and(|stored| stored != record.peer_address)
    }

    fn should_fetch(&self) -> bool {
        let own = self.system.own();
        let is_holder = self.system.holder().is_some_and(|holder| holder.node() == self.node);
        let needs_entries = if self.system.uses_feed() {
            let needs_state = self.copies_to_every_disk || own.applied_index().is_some();
            is_holder
                || own.is_voter()
                || own.lacks_promised_entries()
                || needs_state && !self.has_fed_state.load(Ordering::Relaxed)
        } else {
            // The feed may have begun while this machine was away, or the link to the leader may be broken.
            (is_holder || !self.is_starting) && own.misses_leader()
        };
        needs_entries && own.takes_entries() && !own.is_sent_entries()
    }

    /// Makes one call for entries, and returns the pause before the next.
    async fn fetch(&mut self) -> Duration {
        let feeder = match self.feeder {
            Some(feeder) if Instant::now() < feeder.until => feeder,
            _ => self.choose_feeder(),
        };
        self.feeder = Some(feeder);
        match self.fetch_from(feeder).await {
            Ok(()) => {
                self.failures = 0;
                Duration::ZERO
            }
            Err(error) => {
                tracing::debug!(feeder = feeder.node.0, %error, "cannot fetch the entries of the system group");
                self.feeder = None;
                self.failures = self.failures.saturating_add(1);
                if self.system.uses_feed() { INTERVAL.min(RETRY_STEP * self.failures) } else { INTERVAL }
            }
        }
    }

    async fn fetch_from(&self, feeder: Feeder) -> Result<()> {
        let own = self.system.own();
        let request = vec![own.feed_request().to_bytes()];
        let late = async {
            self.system.wait_until_read_waits().await;
            sleep(LATE_AFTER).await;
        };
        // The feeder may follow a leader that has lost its majority. A replica that is catching up keeps its call, which
        // may be slow because the answer is large.
        let leaderless = async {
            own.wait_for_failed_read_index().await;
            sleep(LATE_AFTER).await;
        };
        let answer = tokio::select! {
            biased;
            answer = self.peers.call(feeder.node, Method::SYSTEM_FEED, request, FEED_WAIT + CALL_LIMIT) => answer?,
            () = late, if feeder.is_preferred => {
                return Err(Error::new(ErrorKind::Unavailable, "a read waits for an entry that has not come"));
            }
            () = leaderless, if own.is_up_to_date() => {
                return Err(Error::new(ErrorKind::Unavailable, "the leader gives no read index, and no other is known"));
            }
        };
        let answer = FeedAnswer::from_bytes(&answer)?;
        let leader = answer.leader;
        if answer.is_feed_on {
            self.system.set_uses_feed(true);
        } else if self.is_starting || self.peers.is_up(leader) {
            return Err(Error::new(ErrorKind::Unavailable, "the leader sends the entries itself"));
        }
        let is_feed_on = answer.is_feed_on;
        match own.accept_feed(answer).await? {
            FeedOutcome::CaughtUp => self.has_fed_state.store(is_feed_on, Ordering::Relaxed),
            FeedOutcome::Partial => {}
            FeedOutcome::Stuck => {
                if is_feed_on && !feeder.is_preferred {
                    self.peers.call(leader, Method::SYSTEM_LEARNER, Payload::new(), CALL_LIMIT).await?;
                    // The leader adds its learners in batches.
                    sleep(INTERVAL).await;
                }
                return Err(Error::new(ErrorKind::Unavailable, "the feeder cannot continue the log of this disk"));
            }
        }
        Ok(())
    }

    fn choose_feeder(&mut self) -> Feeder {
        let preferred = if self.failures == 0 { self.preferred_feeder() } else { None };
        self.choices += 1;
        let node = preferred.unwrap_or_else(|| self.other_feeder());
        Feeder { node, is_preferred: preferred.is_some(), until: Instant::now() + FEEDER_KEPT_FOR }
    }

    /// Returns the holder of this process, or for the holder itself, its feeder in the tree. Without the feed, it returns
    /// a voter on another machine.
    fn preferred_feeder(&self) -> Option<NodeId> {
        if !self.system.uses_feed() {
            let placement = self.placement.current();
            return placement.voters_elsewhere(GroupId::SYSTEM, self.node).find(|node| self.peers.is_up(*node));
        }
        let holder = self.system.holder()?;
        if holder.node() != self.node {
            return Some(holder.node());
        }
        feeder_in_tree(&self.placement.current(), self.node, holder.leader_hint(), |node| self.peers.is_up(node))
    }

    /// Returns a voter. A replica that is behind may know none of the present voters, so it also tries the other disks.
    fn other_feeder(&self) -> NodeId {
        let own = self.system.own();
        let placement = self.placement.current();
        let mut known = own.voters();
        known.extend(placement.voters(GroupId::SYSTEM));
        if known.is_empty() || self.choices.is_multiple_of(2) && !own.is_up_to_date() {
            known.extend(self.addresses.nodes());
            let members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
            known.extend(members.map(|record| record.node));
        }
        known.remove(&self.node);
        let (up, down): (Vec<NodeId>, Vec<NodeId>) = known.into_iter().partition(|node| self.peers.is_up(*node));
        let candidates = if up.is_empty() { down } else { up };
        let choice = mix64(mix64(self.node.0).wrapping_add(self.choices)) as usize;
        choice.checked_rem(candidates.len()).map_or(NodeId::FOUNDER, |choice| candidates[choice])
    }

    /// Adds the handlers of the feed to `handlers`.
    pub fn handlers(&self, handlers: Handlers) -> Handlers {
        let system = self.system.clone();
        let feed = move |from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            Box::pin(answer_feed(system.clone(), from, request))
        };
        let own = self.system.own().clone();
        let learner = move |from: Caller, _request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let requested = match from {
                Caller::Node(node) => own.request_learner(node),
                Caller::Join(_) => Err(Error::new(ErrorKind::Conflict, "a joining disk cannot be a learner")),
            };
            Box::pin(ready(requested.map(|()| Payload::new())))
        };
        handlers.with(Method::SYSTEM_FEED, feed).with(Method::SYSTEM_LEARNER, learner)
    }
}

/// Any disk of a process answers from the holder's replica, so the caller need not know which disk that is.
async fn answer_feed(system: SystemReplica, from: Caller, request: Bytes) -> Result<Payload> {
    let request = FeedRequest::from_bytes(&request)?;
    let replica = system.replica();
    // Without the feed, replicas have no order, so two that are cut off could keep each other "up to date".
    let has_source = system.uses_feed() || replica.hears_leader();
    if !has_source || !replica.is_up_to_date() || from == Caller::Node(replica.node()) {
        return Err(Error::new(ErrorKind::Unavailable, "this disk does not feed the system group at the moment"));
    }
    Ok(vec![replica.answer_feed(&request).await?.to_bytes()])
}

/// Returns a disk of the machine that feeds the machine of `node`, or `None` if `node` is a voter or no follower is up.
/// A feeder has a voter or a lower number, so there is no cycle even if machines disagree about who is up.
fn feeder_in_tree(
    placement: &Placement,
    node: NodeId,
    leader: Option<NodeId>,
    is_up: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let voters = placement.voters(GroupId::SYSTEM);
    let followers: Vec<NodeId> =
        voters.iter().copied().filter(|voter| Some(*voter) != leader && is_up(*voter)).collect();
    if voters.contains(&node) || followers.is_empty() {
        return None;
    }
    let host_of = |node: &NodeId| placement.nodes.get(node).map(|record| record.host);
    let own_host = host_of(&node)?;
    let voter_hosts: BTreeSet<HostId> = voters.iter().filter_map(host_of).collect();
    let mut earlier: BTreeMap<HostId, NodeId> = BTreeMap::new();
    for record in placement.nodes.values().filter(|record| record.state != NodeState::Removed) {
        let is_new =
            record.host < own_host && !voter_hosts.contains(&record.host) && !earlier.contains_key(&record.host);
        if is_new && is_up(record.node) {
            earlier.insert(record.host, record.node);
        }
    }
    match earlier.len().checked_sub(followers.len() * FAN_OUT) {
        None => Some(followers[earlier.len() % followers.len()]),
        Some(position) => earlier.into_values().nth(position / FAN_OUT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::membership::GroupRecord;
    use crate::testing::node_record;

    #[test]
    fn every_machine_is_fed_within_two_steps_of_a_follower_and_none_feeds_too_many() {
        let mut placement = Placement::unknown();
        for node in (1..=200).map(NodeId) {
            placement.nodes.insert(node, node_record(node));
        }
        let voters = [3, 20, 50, 120, 200].map(NodeId);
        placement.groups.insert(GroupId::SYSTEM, GroupRecord::settled(GroupId::SYSTEM, voters.to_vec()));
        let leader = voters[1];
        let is_up = |node: NodeId| ![1, 7, 50].contains(&node.0);
        let feeder_of = |node: NodeId| feeder_in_tree(&placement, node, Some(leader), is_up);
        let mut fed: BTreeMap<NodeId, usize> = BTreeMap::new();
        for node in (1..=200).map(NodeId).filter(|node| is_up(*node) && !voters.contains(node)) {
            let feeder = feeder_of(node).unwrap();
            assert!(is_up(feeder) && feeder != leader, "{node:?} is fed by {feeder:?}");
            assert!(voters.contains(&feeder_of(feeder).unwrap_or(feeder)), "{node:?} is fed by {feeder:?}");
            *fed.entry(feeder).or_default() += 1;
        }
        assert_eq!(fed.values().max(), Some(&FAN_OUT));
    }
}
