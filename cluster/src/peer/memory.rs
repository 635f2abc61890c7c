//! A network of simulated nodes in one process, for tests and simulation. It does to calls what a real network does:
//! delay, loss, cuts in one direction, and nodes that are down. The same seed gives the same random numbers. Time is
//! tokio's, so a test may pause it. Each node is a process of its own, unless it uses the transport of `process`.

mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::error::{Error, ErrorKind, Result};
use crate::id::NodeId;
use crate::peer::{AddressBook, Caller, Class, Handlers, Method, Payload, Peers, Shared, Transport, concatenate};

/// Time until a call fails if it or its answer was lost, unless its own limit is shorter. A real connection does not
/// lose single messages, but breaks.
const LOSS_NOTICED: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct NetworkOptions {
    pub seed: u64,
    /// Delay of each message in one direction. Messages of one class from one node to another never overtake each
    /// other.
    pub delay: RangeInclusive<Duration>,
    /// Lost messages, per thousand.
    pub lost_per_mille: u32,
    /// Calls that arrive twice, per thousand. The second answer is lost.
    pub doubled_per_mille: u32,
}

impl Default for NetworkOptions {
    fn default() -> Self {
        Self { seed: 1, delay: Duration::ZERO..=Duration::ZERO, lost_per_mille: 0, doubled_per_mille: 0 }
    }
}

/// The simulated network. Clones are cheap and share their state.
#[derive(Clone)]
pub struct Network {
    inner: Arc<Mutex<NetworkState>>,
}

struct NetworkState {
    options: NetworkOptions,
    rng: StdRng,
    up: BTreeMap<NodeId, UpNode>,
    /// How often each node went down. A transport that was created before the last time reaches nobody.
    stop_counts: BTreeMap<NodeId, u64>,
    /// The directions in which messages are lost, and since when.
    cut: BTreeMap<(NodeId, NodeId), Instant>,
    links: BTreeMap<(NodeId, NodeId, Class), Link>,
    calls: Calls,
    answer_bytes: AnswerBytes,
    slow: BTreeSet<NodeId>,
    shares_memory: bool,
    /// The address books that limit the calls of their nodes.
    books: BTreeMap<NodeId, AddressBook>,
    /// A node that is missing here is reached at any address.
    addresses: BTreeMap<NodeId, String>,
}

/// Number and bytes of the calls, by caller, called node and method.
pub type Calls = BTreeMap<(NodeId, NodeId, u16), (u64, u64)>;

/// Bytes of the answers, by caller, called node and method.
pub type AnswerBytes = BTreeMap<(NodeId, NodeId, u16), u64>;

#[derive(Clone)]
struct UpNode {
    handlers: Arc<Handlers>,
    /// Cancelled when the node goes down.
    stopped: CancellationToken,
}

/// Whether and when a message arrives.
enum Delivery {
    After(Duration),
    Lost,
}

impl Network {
    pub fn new(options: NetworkOptions) -> Self {
        let state = NetworkState {
            rng: StdRng::seed_from_u64(options.seed),
            options,
            up: BTreeMap::new(),
            stop_counts: BTreeMap::new(),
            cut: BTreeMap::new(),
            links: BTreeMap::new(),
            calls: Calls::new(),
            answer_bytes: AnswerBytes::new(),
            slow: BTreeSet::new(),
            shares_memory: false,
            books: BTreeMap::new(),
            addresses: BTreeMap::new(),
        };
        Self { inner: Arc::new(Mutex::new(state)) }
    }

    /// Returns the transport with which `node` calls others. It is valid from when the node serves until it goes down.
    pub fn peers(&self, node: NodeId) -> Peers {
        Arc::new(MemoryPeers::new(node, self))
    }

    /// Starts the node.
    pub fn serve(&self, node: NodeId, handlers: Handlers) {
        let mut inner = self.inner.lock();
        inner.end(node);
        inner.up.insert(node, UpNode { handlers: Arc::new(handlers), stopped: CancellationToken::new() });
    }

    /// Stops the node. Its work is interrupted, and new calls from and to it are refused.
    pub fn stop(&self, node: NodeId) {
        let mut inner = self.inner.lock();
        inner.end(node);
        *inner.stop_counts.entry(node).or_default() += 1;
    }

    /// Loses messages from `from` to `to`, including answers. Messages in the other direction still arrive.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.inner.lock().cut.entry((from, to)).or_insert_with(Instant::now);
    }

    /// Cuts both directions between `node` and each of `others`.
    pub fn isolate(&self, node: NodeId, others: impl IntoIterator<Item = NodeId>) {
        for other in others {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    /// Lets the nodes read what the others share, like the disks of one process. Cuts still affect only messages.
    pub fn share_memory(&self) {
        self.inner.lock().shares_memory = true;
    }

    /// Makes `node` behave like a `Mesh`: it admits only the nodes in `book`, and calls them at the addresses there.
    pub fn use_address_book(&self, node: NodeId, book: AddressBook) {
        self.inner.lock().books.insert(node, book);
    }

    /// Makes `node` unreachable for nodes whose address book has another address.
    pub fn set_address(&self, node: NodeId, address: String) {
        self.inner.lock().addresses.insert(node, address);
    }

    pub fn heal_all(&self) {
        self.inner.lock().cut.clear();
    }

    /// Makes all nodes see the disks of `nodes` as slow.
    pub fn set_slow(&self, nodes: &[NodeId]) {
        self.inner.lock().slow = nodes.iter().copied().collect();
    }

    pub fn set_lost_per_mille(&self, lost: u32) {
        self.inner.lock().options.lost_per_mille = lost;
    }

    pub fn set_doubled_per_mille(&self, doubled: u32) {
        self.inner.lock().options.doubled_per_mille = doubled;
    }

    /// Returns how often nodes called each other, by method, with the total number of bytes.
    pub fn calls(&self) -> Calls {
        self.inner.lock().calls.clone()
    }

    pub fn answer_bytes(&self) -> AnswerBytes {
        self.inner.lock().answer_bytes.clone()
    }

    pub fn set_delay(&self, delay: RangeInclusive<Duration>) {
        self.inner.lock().options.delay = delay;
    }

    /// Counts the answer to a call from `from` to `to`, and decides how it travels back.
    fn deliver_answer(&self, from: NodeId, to: NodeId, method: Method, bytes: usize) -> Delivery {
        let mut inner = self.inner.lock();
        *inner.answer_bytes.entry((from, to, method.0)).or_default() += bytes as u64;
        inner.delivery(to, from)
    }
}

impl NetworkState {
    fn stop_count(&self, node: NodeId) -> u64 {
        self.stop_counts.get(&node).copied().unwrap_or_default()
    }

    /// Returns whether the address books allow a call.
    fn can_connect(&self, from: NodeId, to: NodeId) -> bool {
        let is_current = |dialed: &String| self.addresses.get(&to).is_none_or(|address| address == dialed);
        let has_address = |book: &AddressBook| book.get(to).is_some_and(|entry| is_current(&entry.address));
        self.books.get(&from).is_none_or(has_address) && self.books.get(&to).is_none_or(|book| book.get(from).is_some())
    }

    fn end(&mut self, node: NodeId) {
        // A node that is down has no links.
        let Some(ended) = self.up.remove(&node) else { return };
        ended.stopped.cancel();
        self.links.retain(|(from, to, _), _| *from != node && *to != node);
    }

    fn record_call(&mut self, from: NodeId, to: NodeId, method: Method, bytes: usize) {
        tracing::debug!(from = from.0, to = to.0, method = method.0, bytes, "call");
        let (calls, sum) = self.calls.entry((from, to, method.0)).or_default();
        (*calls, *sum) = (*calls + 1, *sum + bytes as u64);
    }

    fn is_doubled(&mut self) -> bool {
        let doubled = self.options.doubled_per_mille;
        doubled > 0 && self.rng.random_range(0..1000) < doubled
    }

    fn delivery(&mut self, from: NodeId, to: NodeId) -> Delivery {
        let lost = self.rng.random_range(0..1000) < self.options.lost_per_mille;
        if lost || self.cut.contains_key(&(from, to)) {
            return Delivery::Lost;
        }
        Delivery::After(self.rng.random_range(self.options.delay.clone()))
    }
}

struct MemoryPeers {
    node: NodeId,
    /// How often the node had gone down when this was created.
    stop_count: u64,
    network: Network,
}

impl MemoryPeers {
    fn new(node: NodeId, network: &Network) -> Self {
        let stop_count = network.inner.lock().stop_count(node);
        Self { node, stop_count, network: network.clone() }
    }

    /// Returns the caller and the called node. Fails if one of them is down.
    fn ends_of_call(&self, inner: &NetworkState, to: NodeId, method: Method) -> Result<(UpNode, UpNode)> {
        let from = self.node;
        let down = |node: NodeId| {
            Error::new(ErrorKind::Unavailable, format!("{method:?} to node {}: node {} is down", to.0, node.0))
        };
        if inner.stop_count(from) != self.stop_count {
            return Err(down(from));
        }
        let caller = inner.up.get(&from).ok_or_else(|| down(from))?.clone();
        let callee = inner.up.get(&to).ok_or_else(|| down(to))?.clone();
        Ok((caller, callee))
    }

    /// Sends a call. It is in transit when this returns.
    fn send(&self, to: NodeId, method: Method, payload: Payload) -> Result<Sent> {
        let from = self.node;
        let context = || format!("{method:?} to node {}", to.0);
        let mut inner = self.network.inner.lock();
        let (caller, callee) = self.ends_of_call(&inner, to, method)?;
        if !inner.can_connect(from, to) {
            return Err(Error::new(ErrorKind::Unavailable, format!("{}: an address book is outdated", context())));
        }
        let payload = concatenate(payload);
        inner.record_call(from, to, method, payload.len());
        let delivery = inner.delivery(from, to);
        let is_doubled = inner.is_doubled();
        let (answer, answered) = tokio::sync::oneshot::channel();
        let stop_tokens = (caller.stopped, callee.stopped.clone());
        if let Delivery::After(delay) = delivery {
            let network = self.network.clone();
            let link =
                inner.links.entry((from, to, method.class())).or_insert_with(|| Link::start(network, from, to, callee));
            let arrives_at = Instant::now() + delay;
            let duplicate = is_doubled.then(|| {
                let (answer, _receiver) = tokio::sync::oneshot::channel();
                CallInTransit { arrives_at, method, payload: payload.clone(), answer }
            });
            for call in std::iter::once(CallInTransit { arrives_at, method, payload, answer }).chain(duplicate) {
                link.send(call).map_err(|full| Error::caused_by(ErrorKind::Overloaded, context(), full))?;
            }
        }
        Ok(Sent { answered, stop_tokens })
    }
}

struct Sent {
    answered: tokio::sync::oneshot::Receiver<Result<Bytes>>,
    /// Cancelled when the caller or the called node goes down.
    stop_tokens: (CancellationToken, CancellationToken),
}

impl Sent {
    async fn wait(self, limit: Duration, context: String) -> Result<Bytes> {
        let unknown = |reason: &str| Err(Error::new(ErrorKind::OutcomeUnknown, format!("{context}: {reason}")));
        let answered = async {
            match self.answered.await {
                Ok(answer) => answer,
                // The message was lost, which a real connection notices after a while.
                Err(_) => {
                    tokio::time::sleep(LOSS_NOTICED).await;
                    unknown("the connection broke")
                }
            }
        };
        tokio::select! {
            biased;
            answer = answered => answer,
            () = self.stop_tokens.0.cancelled() => unknown("this node went down"),
            () = self.stop_tokens.1.cancelled() => unknown("the connection broke"),
            () = tokio::time::sleep(limit) => unknown("no answer in time"),
        }
    }
}

impl Transport for MemoryPeers {
    fn call(&self, to: NodeId, method: Method, payload: Payload, limit: Duration) -> BoxFuture<'static, Result<Bytes>> {
        match self.send(to, method, payload) {
            Ok(sent) => Box::pin(sent.wait(limit, format!("{method:?} to node {}", to.0))),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    fn shared_by(&self, node: NodeId) -> Option<Shared> {
        let inner = self.network.inner.lock();
        let may_read = inner.shares_memory && inner.stop_count(self.node) == self.stop_count;
        if !may_read {
            return None;
        }
        inner.up.get(&node)?.handlers.shared.clone()
    }

    fn is_up(&self, node: NodeId) -> bool {
        let inner = self.network.inner.lock();
        let cut = inner.cut.contains_key(&(self.node, node)) || inner.cut.contains_key(&(node, self.node));
        inner.up.contains_key(&node) && !cut && inner.can_connect(self.node, node)
    }

    fn is_slow(&self, node: NodeId) -> bool {
        self.network.inner.lock().slow.contains(&node)
    }

    fn round_trip(&self, _node: NodeId) -> Option<Duration> {
        let inner = self.network.inner.lock();
        Some(*inner.options.delay.start() + *inner.options.delay.end())
    }
}

// Calls of one class from one node to another, in order.

/// The limit of a real connection. Further calls are refused as `Overloaded`.
const CALLS_QUEUED_MAX: usize = 1024;

struct CallInTransit {
    pub arrives_at: Instant,
    pub method: Method,
    pub payload: Bytes,
    pub answer: oneshot::Sender<Result<Bytes>>,
}

struct Link {
    queue: mpsc::Sender<CallInTransit>,
}

impl Link {
    pub fn start(network: Network, from: NodeId, to: NodeId, callee: UpNode) -> Self {
        let (queue, calls) = mpsc::channel(CALLS_QUEUED_MAX);
        let stopped = callee.stopped.clone();
        let deliver = deliver(network, from, to, callee, calls);
        tokio::spawn(async move { stopped.run_until_cancelled_owned(deliver).await });
        Self { queue }
    }

    pub fn send(&self, call: CallInTransit) -> std::result::Result<(), TrySendError<()>> {
        self.queue.try_send(call).map_err(|error| match error {
            TrySendError::Full(_) => TrySendError::Full(()),
            TrySendError::Closed(_) => TrySendError::Closed(()),
        })
    }
}

/// Delivers the calls of a link in order. Ends when the link is dropped, because the network has removed one of its
/// nodes.
async fn deliver(network: Network, from: NodeId, to: NodeId, callee: UpNode, mut calls: mpsc::Receiver<CallInTransit>) {
    while let Some(call) = calls.recv().await {
        // A call with a shorter delay than the previous one waits behind it.
        tokio::time::sleep_until(call.arrives_at).await;
        let handled = callee.handlers.handle(Caller::Node(from), call.method, call.payload);
        let network = network.clone();
        let served = async move {
            // A real answer consists of bytes, so only the kind and the text of an error are sent.
            let answer = handled.await.map(concatenate).map_err(|error| Error::new(error.kind(), error.to_string()));
            let bytes = answer.as_ref().map_or(0, Bytes::len);
            if let Delivery::After(delay) = network.deliver_answer(from, to, call.method, bytes) {
                tokio::time::sleep(delay).await;
                // If the caller's limit is over, nobody receives this.
                let _ = call.answer.send(answer);
            }
        };
        let stopped = callee.stopped.clone();
        tokio::spawn(async move { stopped.run_until_cancelled_owned(served).await });
    }
}

#[cfg(test)]
mod memory_test;
