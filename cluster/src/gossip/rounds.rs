//! Makes the rounds of gossip for one process: asks each neighbour, and decides which disks are down.
//!
//! Invariant: a disk of a neighbour is down only if the connections of this process say so. Another machine's word
//! counts only for machines that are not neighbours.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::{join, join_all};
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use rand::seq::IndexedRandom;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::client::placement::Placement;
use crate::gossip::message::{GossipAnswer, GossipRequest};
use crate::gossip::table::REPORT_AGE_MAX;
use crate::gossip::{Gossip, LocalDisk, Neighbourhood, OWN_REPORT_REUSED_FOR};
use crate::id::NodeId;
use crate::metadata::field::Record;
use crate::peer::{Method, PeerError, Peers};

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

/// Runs until it is dropped, or the process has no disk left.
pub async fn run(gossip: &Gossip) {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut watcher = Watcher::new(gossip.clone());
    let mut rounds = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(()) = rounds.next() => {}
            _ = ticks.tick() => match watcher.begin_round() {
                Some(round) => rounds.push(round.run()),
                None => return,
            },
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
    probed: Arc<Mutex<BTreeSet<NodeId>>>,
    last_round_at: Instant,
    /// After a pause of this process, all reports are old through no fault of the other machines.
    expire_after: Instant,
}

impl Watcher {
    fn new(gossip: Gossip) -> Self {
        let now = Instant::now();
        let neighbourhood = Arc::default();
        let awaited = BTreeMap::new();
        let probed = Arc::default();
        Self { gossip, placement: None, neighbourhood, awaited, probed, last_round_at: now, expire_after: now }
    }

    /// Returns `None` if no disk of this process works.
    fn begin_round(&mut self) -> Option<Round> {
        let now = Instant::now();
        let mut local_disks = self.gossip.local_disks();
        // A disk that is starting may know only an earlier cluster, or none. Records of disks are never deleted.
        local_disks.sort_by_cached_key(|disk| Reverse(disk.placement.current().nodes.len()));
        self.follow_placement(local_disks.first()?, now);
        let (made_at, own_report) = self.gossip.own_report();
        self.gossip.inner.table.write().store(own_report, made_at);
        self.mark_unreported_disks_down(now);

        let has_distant_machines = !self.neighbourhood.distant.is_empty();
        let known = has_distant_machines.then(|| self.gossip.inner.table.read().summaries(now));
        Some(Round {
            gossip: self.gossip.clone(),
            neighbourhood: self.neighbourhood.clone(),
            local_nodes: local_disks.iter().map(|disk| disk.node).collect(),
            callers: local_disks.iter().take(CALLERS_MAX).map(|disk| disk.peers.clone()).collect(),
            probed: self.probed.clone(),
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

/// It holds no `LocalDisk`, which would keep the database of a stopped disk open.
struct Round {
    gossip: Gossip,
    neighbourhood: Arc<Neighbourhood>,
    local_nodes: Vec<NodeId>,
    /// The connections of at least one disk of this process.
    callers: Vec<Peers>,
    /// The disks that any round is probing. More probes would only add to the load of a slow machine.
    probed: Arc<Mutex<BTreeSet<NodeId>>>,
    request: Bytes,
    began_at: Instant,
}

impl Round {
    async fn run(self) {
        let Neighbourhood { own, neighbours, .. } = &*self.neighbourhood;
        // The other disks of this machine have failed, or have not been opened. In the simulation they are processes.
        let own: Vec<NodeId> = own.iter().copied().filter(|node| !self.local_nodes.contains(node)).collect();
        let watched = join_all(neighbours.iter().chain([&own]).map(|disks| self.watch(disks)));
        let substitutes = join_all(self.substitutes().into_iter().map(|node| self.ask_for_all(node)));
        join(watched, substitutes).await;
    }

    /// Returns a disk of a random distant machine for each neighbour that is down. Otherwise, a machine whose
    /// neighbours are all down would hear of nobody.
    fn substitutes(&self) -> Vec<NodeId> {
        let Neighbourhood { neighbours, distant, .. } = &*self.neighbourhood;
        let is_down = |disks: &&Vec<NodeId>| disks.iter().all(|node| self.gossip.liveness().is_down(*node));
        let choose = |_| distant.choose(&mut rand::rng())?.choose(&mut rand::rng()).copied();
        neighbours.iter().filter(is_down).filter_map(choose).collect()
    }

    /// Asks one disk of a machine for all, and probes each disk that is not in the answer.
    async fn watch(&self, disks: &[NodeId]) {
        let mut answers = pin!(join_all(self.contacts(disks).into_iter().map(|node| self.ask_for_all(node))));
        if let Ok(answers) = timeout(PROBE_AFTER, &mut answers).await {
            let answered = answers.concat();
            join_all(disks.iter().filter(|node| !answered.contains(node)).map(|node| self.probe(*node))).await;
        } else {
            let doubted = disks.iter().filter(|node| !self.is_reported_recently(**node));
            join(answers, join_all(doubted.map(|node| self.probe(*node)))).await;
        }
    }

    /// Returns the first disk of each process that reports any of `disks`, or else one that is not known to be down.
    fn contacts(&self, disks: &[NodeId]) -> BTreeSet<NodeId> {
        let table = self.gossip.inner.table.read();
        let mut contacts: BTreeSet<NodeId> = disks.iter().filter_map(|node| table.source_of(*node)).collect();
        if contacts.is_empty() {
            contacts.extend(disks.iter().copied().find(|node| !self.gossip.liveness().is_down(*node)));
        }
        contacts
    }

    fn is_reported_recently(&self, node: NodeId) -> bool {
        let since = self.began_at.checked_sub(OWN_REPORT_REUSED_FOR).unwrap_or(self.began_at);
        self.gossip.inner.table.read().is_reported_since(node, since)
    }

    async fn probe(&self, node: NodeId) {
        if !self.probed.lock().insert(node) {
            return;
        }
        let request = GossipRequest { known: None }.to_bytes();
        let answers = join_all(self.callers.iter().map(|caller| self.ask(caller, node, request.clone()))).await;
        self.probed.lock().remove(&node);
        if answers.iter().any(|disks| disks.contains(&node)) {
            return;
        }
        // A disk that refuses the call, as it does behind a fence, is still up.
        let is_up = self.callers.iter().any(|caller| caller.is_up(node));
        let error = self.callers.iter().find_map(|caller| caller.last_error(node));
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

    async fn ask_for_all(&self, node: NodeId) -> Vec<NodeId> {
        self.ask(&self.callers[0], node, self.request.clone()).await
    }

    /// Calls a disk, and stores its answer. Returns the disks of its process, or none without an answer.
    async fn ask(&self, caller: &Peers, node: NodeId, request: Bytes) -> Vec<NodeId> {
        let asked_at = Instant::now();
        let answer = caller.call(node, Method::GOSSIP, vec![request], CALL_LIMIT).await;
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
