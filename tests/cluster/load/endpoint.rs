//! The address of a node for clients, and whether the node answered recently.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rand::{Rng, RngExt as _};
use tokio::net::TcpStream;

/// Limit for connecting to a node. A node that is up accepts connections faster.
const CONNECT_MAX: Duration = Duration::from_millis(500);
/// Time for which a node that did not answer is avoided, as by a load balancer.
const AVOIDED_FOR: Duration = Duration::from_secs(2);
/// Probability of choosing among all nodes, including avoided ones, because their answers must be correct, too.
const ANY_NODE_PROBABILITY: f64 = 0.2;

pub struct Endpoint {
    pub number: usize,
    /// `host:port`
    pub address: String,
    begun: Instant,
    avoided_until_ms: AtomicU64,
}

pub fn any_endpoint(endpoints: &[Arc<Endpoint>], random: &mut impl Rng) -> Arc<Endpoint> {
    let good: Vec<_> = endpoints.iter().filter(|endpoint| !endpoint.is_avoided()).collect();
    if good.is_empty() || random.random_bool(ANY_NODE_PROBABILITY) {
        return endpoints[random.random_range(0..endpoints.len())].clone();
    }
    good[random.random_range(0..good.len())].clone()
}

impl Endpoint {
    pub fn new(number: usize, address: String) -> Self {
        Self { number, address, begun: Instant::now(), avoided_until_ms: AtomicU64::new(0) }
    }

    /// Whether the node accepts connections. Checked before each request, so that a node that is down causes no unknown
    /// outcomes.
    pub async fn is_open(&self) -> bool {
        let connected = tokio::time::timeout(CONNECT_MAX, TcpStream::connect(&self.address)).await;
        connected.is_ok_and(|connected| connected.is_ok())
    }

    pub fn is_avoided(&self) -> bool {
        self.now_ms() < self.avoided_until_ms.load(Ordering::Relaxed)
    }

    pub fn mark_unresponsive(&self) {
        self.avoided_until_ms.store(self.now_ms() + AVOIDED_FOR.as_millis() as u64, Ordering::Relaxed);
    }

    fn now_ms(&self) -> u64 {
        self.begun.elapsed().as_millis() as u64
    }
}
