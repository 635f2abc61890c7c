//! Makes the rounds of gossip for one process: asks each neighbour, and decides which disks are down.
//!
//! Invariant: a disk of a neighbour is down only if the connections of this process say so. Another machine's word
//! counts only for machines that are not neighbours.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use rand::seq::IndexedRandom;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::client::placement::Placement;
use crate::gossip::message::{GossipAnswer, GossipRequest};
use crate::gossip::table::REPORT_AGE_MAX;
use crate::gossip::{Gossip, LocalDisk, Neighbourhood};
use crate::id::NodeId;
use crate::metadata::field::Record;
use crate::peer::{Method, PeerError};

const INTERVAL: Duration = Duration::from_millis(500);
/// Rounds overlap, so this limit also bounds their number.
const CALL_LIMIT: Duration = Duration::from_secs(2);
/// If the first disk of a neighbour has not answered after this time, each of its disks is asked.
const PROBE_AFTER: Duration = Duration::from_millis(300);
/// How many disks of this process probe a disk. With two, the broken connections of one disk mislead no other.
const CALLERS_MAX: usize = 2;
/// A longer time between two rounds means that this process was paused.
const PAUSED_AFTER: Duration = Duration::from_secs(2);

const UNREPORTED: &str = "no machine has heard from it lately";

/// Runs until it is dropped.
pub async fn run(gossip: &Gossip) {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut watcher = Watcher::new(gossip.clone());
    let mut rounds = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(()) = rounds.next() => {}
            _ = ticks.tick() => rounds.extend(watcher.begin_round().map(Round::run)),
        }
    }
}

/// The state between rounds.
struct Watcher {
    gossip: Gossip,
    /// The placement from which `neighbourhood` was made.
    placement: Option<Arc<Placement>>,
    neighbourhood: Arc<Neighbourhood>,
    /// The distant disks that were in no report when this process learned of them, and since when.
    awaited: BTreeMap<NodeId, Instant>,
    last_round_at: Instant,
    /// After a pause of this process, all reports are old through no fault of the other machines.
    expire_after: Instant,
}

impl Watcher {
    fn new(gossip: Gossip) -> Self {
        let now = Instant::now();
        let neighbourhood = Arc::default();
        let awaited = BTreeMap::new();
        Self { gossip, placement: None, neighbourhood, awaited, last_round_at: now, expire_after: now }
    }

    /// Returns `None` if no disk of this process works.
    fn begin_round(&mut self) -> Option<Round> {
        let now = Instant::now();
        let local_disks = self.gossip.local_disks();
        self.follow_placement(local_disks.first()?, now);
        let (made_at, own_report) = self.gossip.own_report();
        self.gossip.inner.table.write().store(own_report, made_at);
        self.mark_unreported_disks_down(now);

        let has_distant_machines = !self.neighbourhood.distant.is_empty();
        let known = has_distant_machines.then(|| self.gossip.inner.table.read().summaries(now));
        Some(Round {
            gossip: self.gossip.clone(),
            neighbourhood: self.neighbourhood.clone(),
            local_disks,
            request: GossipRequest { known }.to_bytes(),
            began_at: now,
        })
    }

    fn follow_placement(&mut self, disk: &LocalDisk, now: Instant) {
        let placement = disk.placement.current();
        if self.placement.as_ref().is_some_and(|known| Arc::ptr_eq(known, &placement)) {
            return;
        }
        self.neighbourhood = Arc::new(Neighbourhood::new(&placement, disk.node));
        self.placement = Some(placement);
        let table = self.gossip.inner.table.read();
        for node in self.neighbourhood.distant_disks().filter(|node| !table.is_reported(*node)) {
            self.awaited.entry(node).or_insert(now);
        }
    }

    fn mark_unreported_disks_down(&mut self, now: Instant) {
        if now - self.last_round_at >= PAUSED_AFTER {
            self.expire_after = now + 2 * INTERVAL;
        }
        self.last_round_at = now;
        if now < self.expire_after {
            return;
        }
        let mut table = self.gossip.inner.table.write();
        table.remove_expired(now);
        let overdue = self.awaited.extract_if(.., |_, since| now - *since >= REPORT_AGE_MAX).map(|(node, _)| node);
        for node in table.take_missing().into_iter().chain(overdue) {
            if self.neighbourhood.is_distant(node) && !table.is_reported(node) {
                self.gossip.liveness().mark_down(node, PeerError::new(UNREPORTED));
            }
        }
    }
}

struct Round {
    gossip: Gossip,
    neighbourhood: Arc<Neighbourhood>,
    /// It has at least one disk.
    local_disks: Vec<Arc<LocalDisk>>,
    request: Bytes,
    began_at: Instant,
}

impl Round {
    async fn run(self) {
        let Neighbourhood { own, neighbours, .. } = &*self.neighbourhood;
        // The other disks of this machine have failed, or have not been opened. In the simulation they are processes.
        let is_local = |node: &NodeId| self.local_disks.iter().any(|disk| disk.node == *node);
        let own: Vec<NodeId> = own.iter().copied().filter(|node| !is_local(node)).collect();
        let watched = join_all(neighbours.iter().chain([&own]).map(|disks| self.watch(disks)));
        let substitutes = join_all(self.substitutes().into_iter().map(|node| self.ask(&self.local_disks[0], node)));
        tokio::join!(biased; watched, substitutes);
    }

    /// Returns a disk of a random distant machine for each neighbour that is down. Otherwise, a machine whose
    /// neighbours are all down would hear of nobody.
    fn substitutes(&self) -> Vec<NodeId> {
        let Neighbourhood { neighbours, distant, .. } = &*self.neighbourhood;
        let is_down = |disks: &&Vec<NodeId>| disks.iter().all(|node| self.gossip.liveness().is_down(*node));
        let mut random = rand::rng();
        let machines = neighbours.iter().filter(is_down).filter_map(|_| distant.choose(&mut random));
        let machines: Vec<&Vec<NodeId>> = machines.collect();
        machines.into_iter().filter_map(|disks| disks.choose(&mut random).copied()).collect()
    }

    /// Asks one disk of a machine for all, and then probes each disk that was not in the answer.
    async fn watch(&self, disks: &[NodeId]) {
        let sources: BTreeSet<NodeId> = {
            let table = self.gossip.inner.table.read();
            disks.iter().filter_map(|node| table.source_of(*node)).collect()
        };
        let calls = sources.into_iter().map(|node| timeout(PROBE_AFTER, self.ask(&self.local_disks[0], node)));
        let answered: Vec<NodeId> = join_all(calls).await.into_iter().flatten().flatten().collect();
        join_all(disks.iter().filter(|node| !answered.contains(node)).map(|node| self.probe(*node))).await;
    }

    async fn probe(&self, node: NodeId) {
        let callers = &self.local_disks[..self.local_disks.len().min(CALLERS_MAX)];
        let answers = join_all(callers.iter().map(|caller| self.ask(caller, node))).await;
        if answers.iter().any(|disks| disks.contains(&node)) {
            return;
        }
        // A disk that refuses the call, as it does behind a fence, is still up.
        let is_up = callers.iter().any(|caller| caller.peers.is_up(node));
        let error = callers.iter().find_map(|caller| caller.peers.last_error(node));
        let mut table = self.gossip.inner.table.write();
        // A later round may have had an answer meanwhile.
        if table.is_reported_since(node, self.began_at) {
            return;
        }
        table.disregard(node);
        if is_up {
            self.gossip.liveness().mark_up(node);
        } else {
            self.gossip.liveness().mark_down(node, error.unwrap_or_else(|| PeerError::new("it does not answer")));
        }
    }

    /// Calls a disk, and stores its answer. Returns the disks of its process, or none without an answer.
    async fn ask(&self, caller: &LocalDisk, node: NodeId) -> Vec<NodeId> {
        let asked_at = Instant::now();
        let answer = caller.peers.call(node, Method::GOSSIP, vec![self.request.clone()], CALL_LIMIT).await;
        let Some(answer) = answer.ok().and_then(|bytes| GossipAnswer::from_bytes(&bytes).ok()) else {
            return Vec::new();
        };
        let Some(made_at) = asked_at.checked_sub(Duration::from_millis(answer.own_age_ms)) else { return Vec::new() };
        let disks = answer.own.disks.iter().map(|disk| disk.node).collect();
        let mut table = self.gossip.inner.table.write();
        table.store(answer.own, made_at);
        for relayed in answer.others {
            if self.neighbourhood.is_distant(relayed.summary.source) {
                table.store_relayed(relayed, asked_at);
            }
        }
        disks
    }
}
