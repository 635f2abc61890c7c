//! Gives each node a network namespace with its own address, on one bridge, so that packets between nodes can be
//! dropped without closing connections. It can cut one direction between two nodes, and make links slow or lossy.
//! Clients are on the bridge too, and are never cut off. It needs root and the `ip` program. Without them, nodes share
//! the loopback interface and nothing is cut or slowed.

mod relay;

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU8, Ordering};

pub use relay::BadLink;
use relay::Relay;

/// A hardware address that no device has. Packets to it are lost without an error.
const NOBODY: &str = "02:00:00:00:00:01";
/// Name of the network device in every namespace.
const DEVICE: &str = "node0";

static NETWORKS: AtomicU8 = AtomicU8::new(0);

pub struct Network {
    /// Name of the bridge, and prefix of the names of all namespaces.
    name: String,
    /// The first three octets of all addresses. Nodes are in the lower half of the subnet, and clients in the upper
    /// half.
    subnet: String,
    nodes: Mutex<BTreeSet<usize>>,
    cuts: Mutex<BTreeSet<(usize, usize)>>,
    relays: Mutex<BTreeMap<usize, Relay>>,
}

impl Network {
    /// Creates the network. Returns `None` and prints a message if this machine does not allow it.
    pub fn new() -> Option<Self> {
        let process = std::process::id();
        let number = NETWORKS.fetch_add(1, Ordering::Relaxed);
        let name = format!("og{}{}", process % 1_000_000, (b'a' + number % 26) as char);
        let subnet = format!("10.{}.{}", 64 + number % 64, process % 256);
        let network = Self { name, subnet, nodes: Mutex::default(), cuts: Mutex::default(), relays: Mutex::default() };
        let made = ip(&["link", "add", &network.name, "type", "bridge"])
            && ip(&["addr", "add", &format!("{}.254/24", network.subnet), "dev", &network.name])
            && ip(&["link", "set", &network.name, "up"])
            && network.try_add(0);
        if !made {
            onggi_not_tested::not_tested!("nodes that are cut off, slow links (network namespaces need root and `ip`)");
        }
        made.then_some(network)
    }

    /// Returns the highest node number that was ever used.
    pub fn last_node(&self) -> usize {
        self.nodes.lock().unwrap().last().copied().unwrap_or(0)
    }

    /// Creates the namespace of a node.
    pub fn add(&self, node: usize) {
        assert!(self.try_add(node), "cannot create a namespace for node {node}");
    }

    pub fn address(&self, node: usize) -> String {
        format!("{}.{}", self.subnet, node + 1)
    }

    /// The name of the node's namespace.
    pub fn namespace(&self, node: usize) -> String {
        format!("{}-{node}", self.name)
    }

    /// Drops packets from `from` to `to`, but not those in the other direction.
    pub fn cut(&self, from: usize, to: usize) {
        let space = self.namespace(from);
        let address = self.address(to);
        let cut =
            ip(&["-n", &space, "neigh", "replace", &address, "lladdr", NOBODY, "dev", DEVICE, "nud", "permanent"]);
        assert!(cut, "cannot cut {from} → {to}");
        self.cuts.lock().unwrap().insert((from, to));
    }

    /// Delays or drops packets from the node to other nodes. Returns `false` if this machine cannot do this.
    pub fn degrade_link(&self, node: usize, link: BadLink) -> bool {
        let relay = Relay::new(&self.namespace(node), &format!("{}.0/25", self.subnet), &self.address(node), link);
        relay.map(|relay| self.relays.lock().unwrap().insert(node, relay)).is_some()
    }

    pub fn heal(&self) {
        self.relays.lock().unwrap().clear();
        for (from, to) in std::mem::take(&mut *self.cuts.lock().unwrap()) {
            let healed = ip(&["-n", &self.namespace(from), "neigh", "del", &self.address(to), "dev", DEVICE]);
            assert!(healed, "cannot restore {from} → {to}");
        }
    }

    fn try_add(&self, node: usize) -> bool {
        let space = self.namespace(node);
        let outside = format!("{}{node}", self.name);
        let address = format!("{}/24", self.address(node));
        self.nodes.lock().unwrap().insert(node);
        ip(&["netns", "add", &space])
            && ip(&["link", "add", &outside, "type", "veth", "peer", "name", DEVICE, "netns", &space])
            && ip(&["link", "set", &outside, "master", &self.name, "up"])
            && ip(&["-n", &space, "addr", "add", &address, "dev", DEVICE])
            && ip(&["-n", &space, "link", "set", DEVICE, "up"])
            && ip(&["-n", &space, "link", "set", "lo", "up"])
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.relays.lock().unwrap_or_else(std::sync::PoisonError::into_inner).clear();
        for node in self.nodes.lock().unwrap_or_else(std::sync::PoisonError::into_inner).iter() {
            ip(&["netns", "del", &self.namespace(*node)]);
        }
        ip(&["link", "del", &self.name]);
    }
}

fn ip(arguments: &[&str]) -> bool {
    let mut command = Command::new("ip");
    command.args(arguments).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}
