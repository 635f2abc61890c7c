//! The nodes of one simulation, the network between them, and everything that they share.
//!
//! This module starts and ends processes, and keeps the log of events. The clients are in `client`, the choice of
//! faults is in `faults`, and the checks are in `invariants`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use onggi_storage_engine::env::simulated_disk::Crash;
use onggi_types::format::Level;
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::clock::BEGIN_MS;
use super::node::{self, DiskHealth, Machine, Node, Process, SYNC_TIME, Up};
use super::topologies::Mirror;
use super::{Scenario, scale};
use crate::client::bucket_steps::NewBucket;
use crate::cluster::Cluster;
use crate::hosts::ThisHost;
use crate::id::{BucketId, GroupId, NodeId, OwnerKey, TokenId, UserId};
use crate::metadata::command::Change;
use crate::metadata::key::BucketSpace;
use crate::metadata::membership::{AuthorityRecord, HOSTS_MIN, NewNode, NodeState, NodeUpdate};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::peer::AddressBook;
use crate::peer::memory::{Network, NetworkOptions};
use crate::placement::mover::replace_addresses;
use crate::raft::GroupStatus;
use crate::remote::memory::MemoryRemote;
use crate::testing::{initialize, new_node, unique_bytes};

/// Time until a node that could not start tries again.
const START_AGAIN: Duration = Duration::from_secs(1);
const ADMITTED_WITHIN: Duration = Duration::from_secs(60);
/// The first nodes begin with earlier releases: node 1 with format level 1, node 2 with level 2.
const OLD_NODES: u64 = 2;
/// The number of owners in each group. It is enough to split the group between them, and then to split again.
const OWNERS_OF_GROUP: usize = 3;
/// The buckets of the first owners are divided into key ranges. They are few, so that requests often meet a move.
const DIVIDED_OWNERS: usize = 2;
pub const QUICK: std::ops::RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_millis(5);

/// A handle to one simulation. It is cheap to clone, and all clones share their state.
#[derive(Clone)]
pub struct World {
    inner: Arc<WorldState>,
}

struct WorldState {
    started_at: Instant,
    scenario: Scenario,
    network: Network,
    remote: MemoryRemote,
    rng: Mutex<StdRng>,
    nodes: Mutex<BTreeMap<NodeId, Node>>,
    /// Nodes whose drain was ever requested. A request with an unknown outcome may take effect at any time.
    drained: Mutex<BTreeSet<NodeId>>,
    /// Nodes that were removed. Their numbers are never used again.
    removed: Mutex<BTreeSet<NodeId>>,
    /// Some owners for each group, each with a bucket.
    owners: Mutex<Vec<Owner>>,
    /// Set from a takeover until the mirror is complete again.
    is_taken_over: AtomicBool,
    events: Mutex<Vec<String>>,
    /// Whether events are printed immediately, which helps with a run that does not end.
    is_verbose: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    pub number: usize,
    pub owner: OwnerKey,
    pub bucket: BucketId,
    /// Whether the run divides the bucket into key ranges, once the cluster has the format level for that.
    pub may_divide: bool,
}

impl Owner {
    pub fn home(self) -> BucketSpace {
        BucketSpace::new(self.owner, self.bucket)
    }

    pub fn bucket_name(self) -> String {
        bucket_name(self.number)
    }
}

/// Where a new disk is.
#[derive(Clone, Debug)]
pub enum Position {
    /// In the host of this disk.
    Beside(NodeId),
    NewHost {
        zone: String,
    },
}

impl World {
    /// Bootstraps a cluster with the system group and the groups of owners. Each group of owners gets some owners with
    /// a bucket. The nodes are separate hosts, the disks of one host, or placed by a topology. In each case they can
    /// fail one by one. Whole machines begin as a settled cluster, which has owners only if clients will use it.
    pub async fn bootstrap(seed: u64, scenario: Scenario) -> Self {
        let network = Network::new(NetworkOptions { seed, delay: QUICK, ..NetworkOptions::default() });
        if scenario.is_one_host {
            network.share_memory();
        }
        let world = Self {
            inner: Arc::new(WorldState {
                started_at: Instant::now(),
                scenario,
                network,
                remote: MemoryRemote::new(seed),
                rng: Mutex::new(StdRng::seed_from_u64(seed)),
                nodes: Mutex::default(),
                drained: Mutex::default(),
                removed: Mutex::default(),
                owners: Mutex::default(),
                is_taken_over: AtomicBool::new(false),
                events: Mutex::default(),
                is_verbose: std::env::var_os("ONGGI_TEST_EVENTS").is_some(),
            }),
        };
        if scenario.machines.is_some() {
            scale::start_settled(&world, world.inner.started_at).await;
            if !scenario.fault_time.is_zero() {
                world.make_owners(&world.wait_until_up(NodeId::FOUNDER).await).await;
            }
            return world;
        }
        world.start(NodeId::FOUNDER);
        let first = world.wait_until_up(NodeId::FOUNDER).await;
        initialize(&first).await;
        let authority =
            AuthorityRecord { certificate: Bytes::from_static(b"nobody"), sealed_key: Bytes::from_static(b"looks") };
        let membership = first.membership().expect("is a member");
        let zone = scenario.topology.map(|topology| topology.zone(0)).unwrap_or_default();
        membership.bootstrap(NewNode { zone, ..new_node(NodeId::FOUNDER) }, &authority).await.expect("founds");
        world.make_owners(&first).await;
        for node in (2..=scenario.nodes).map(NodeId) {
            match scenario.topology {
                Some(topology) => world.admit_until_known(&first, node, &topology.position(node)).await,
                None => assert!(world.admit(&first, node).await),
            }
            world.start(node);
        }
        for node in 2..=scenario.nodes {
            world.wait_until_up(NodeId(node)).await;
        }
        world
    }

    async fn make_owners(&self, first: &Cluster) {
        let mut owners: Vec<Owner> = Vec::new();
        let mut owners_per_group: BTreeMap<GroupId, usize> = BTreeMap::new();
        let metadata = first.metadata();
        let is_spread = self.inner.scenario.has_spread_buckets;
        assert!(!is_spread || metadata.has_reached_level(Level(3)).await, "the founder has not raised the level");
        for number in 0.. {
            if owners.len() == self.inner.scenario.groups as usize * OWNERS_OF_GROUP {
                break;
            }
            let create = SystemChange::CreateUser { name: format!("user{number}"), admin: false, quota_bytes: None };
            let created = metadata.commit(Change::System(create)).await.expect("creates a user");
            let Outcome::UserCreated { user } = created else { panic!("{created:?}") };
            let group = first.placement().group_of(user.owner_key());
            let count = owners_per_group.entry(group).or_default();
            if *count == OWNERS_OF_GROUP {
                continue;
            }
            let buckets = if is_spread { OWNERS_OF_GROUP } else { 1 };
            for _ in 0..buckets {
                *count += 1;
                let bucket = make_bucket(first, user, owners.len(), is_spread).await;
                let may_divide = self.inner.scenario.allowed.ranges && owners.len() < DIVIDED_OWNERS;
                owners.push(Owner { number: owners.len(), owner: user.key_of(bucket), bucket, may_divide });
            }
        }
        *self.inner.owners.lock() = owners;
    }

    pub fn scenario(&self) -> &Scenario {
        &self.inner.scenario
    }

    pub fn network(&self) -> &Network {
        &self.inner.network
    }

    pub fn remote(&self) -> &MemoryRemote {
        &self.inner.remote
    }

    pub fn owners(&self) -> Vec<Owner> {
        self.inner.owners.lock().clone()
    }

    /// Returns a random owner whose bucket may be divided. The scenario must allow key ranges.
    pub fn any_divided_owner(&self) -> Owner {
        self.owners()[self.random_in(0..DIVIDED_OWNERS as u64) as usize]
    }

    /// Returns a random node that is up.
    pub fn any_node(&self) -> Option<Up> {
        let mut up = self.up();
        (!up.is_empty()).then(|| up.swap_remove(self.random_in(0..up.len() as u64) as usize).1)
    }

    pub fn nodes(&self) -> MutexGuard<'_, BTreeMap<NodeId, Node>> {
        self.inner.nodes.lock()
    }

    pub fn known(&self) -> Vec<NodeId> {
        self.nodes().keys().copied().collect()
    }

    /// Returns the number of the next node that joins.
    pub fn next_number(&self) -> NodeId {
        let last = self.known().last().copied().max(self.inner.removed.lock().last().copied());
        NodeId(last.map_or(1, |last| last.0 + 1))
    }

    pub fn up(&self) -> Vec<(NodeId, Up)> {
        self.nodes().iter().filter_map(|(id, node)| Some((*id, node.up()?.clone()))).collect()
    }

    /// Returns every group of every node that is up, as that node sees it.
    pub fn groups(&self) -> Vec<(NodeId, Up, GroupStatus)> {
        let groups_of_node = |(id, up): (NodeId, Up)| {
            let groups = up.cluster.groups().status();
            groups.into_iter().map(move |status| (id, up.clone(), status))
        };
        self.up().into_iter().flat_map(groups_of_node).collect()
    }

    /// Returns how many voters a group keeps whatever fails, once it has had `voters`.
    pub fn voters_kept(&self, voters: usize) -> usize {
        let may_drain_second_disk =
            voters == 2 && self.inner.scenario.is_one_host && !self.inner.drained.lock().is_empty();
        let kept = match self.inner.scenario.topology.and_then(|topology| topology.mirror) {
            _ if may_drain_second_disk || self.inner.is_taken_over.load(Ordering::Relaxed) => 1,
            // A lost disk costs the other machine a voter too.
            Some(Mirror::WithoutTiebreaker) => 2,
            Some(Mirror::WithTiebreaker) | None => 3,
        };
        kept.min(voters)
    }

    pub fn set_taken_over(&self, is_taken_over: bool) {
        self.inner.is_taken_over.store(is_taken_over, Ordering::Relaxed);
    }

    pub fn random_in(&self, range: std::ops::Range<u64>) -> u64 {
        self.inner.rng.lock().random_range(range)
    }

    pub fn elapsed(&self) -> Duration {
        self.inner.started_at.elapsed()
    }

    /// Returns the time that a correct clock shows, in Unix milliseconds.
    pub fn true_ms(&self) -> u64 {
        BEGIN_MS + self.elapsed().as_millis() as u64
    }

    pub fn note(&self, event: impl FnOnce() -> String) {
        let event = format!("{:>9.3} {}", self.elapsed().as_secs_f64(), event());
        if self.inner.is_verbose {
            println!("{event}");
        }
        self.inner.events.lock().push(event);
    }

    pub fn events(&self) -> Vec<String> {
        self.inner.events.lock().clone()
    }

    // ---- processes ----

    /// Starts a node, in the process of its machine if that is running. Does nothing if the node is already running.
    pub fn start(&self, id: NodeId) {
        if self.inner.removed.lock().contains(&id) {
            return;
        }
        let mut nodes = self.nodes();
        let disks = self.inner.scenario.process_of(id);
        let running =
            disks.iter().filter_map(|disk| nodes.get(disk)).find(|disk| !matches!(disk.process, Process::None));
        let host = running.map_or_else(ThisHost::default, |disk| disk.host.clone());
        // A server that joins gets the addresses of all members from the machine that admits it.
        let member = nodes.values().find_map(Node::up).map(|up| up.cluster.placement());
        let node = nodes.entry(id).or_insert_with(|| Node::new(self.inner.started_at));
        if !matches!(node.process, Process::None) || node.health == DiskHealth::Dead {
            return;
        }
        let saved = node.addresses.subscribe().borrow().clone();
        node.addresses = AddressBook::new(saved);
        if let Some(placement) = member
            && node.addresses.nodes().is_empty()
        {
            replace_addresses(&node.addresses, &placement);
        }
        host.note_recovered(id);
        host.remote_clients().set_connector(Arc::new(self.inner.remote.clone()));
        node.host = host.clone();
        node.starts += 1;
        let start = node.starts;
        let scenario = self.inner.scenario;
        let network = self.inner.network.clone();
        // The oldest nodes start with an earlier release and are upgraded at their first restart, so two releases run
        // side by side until then. Exceptions: a cluster that shrinks or loses disks has volumes from the start, and
        // spread buckets need level 3.
        let is_old = start == 1
            && id.0 <= OLD_NODES
            && !scenario.shrinks
            && !scenario.has_spread_buckets
            && scenario.disk_faults.is_none()
            && scenario.machines.is_none()
            && scenario.accident.is_none();
        let newest_level = match scenario.topology {
            Some(topology) if topology.begins_at_level_3() && start == 1 && id.0 <= scenario.nodes => Level(3),
            None if is_old => Level(id.0 as u8),
            _ => Level::NEWEST,
        };
        let database = node.database.clone();
        let machine = Machine { fence: node.fence.clone(), host, addresses: node.addresses.clone() };
        let opening = node::open(id, newest_level, scenario, node.environment(), database, machine, network);
        let world = self.clone();
        node.process = Process::Starting(tokio::spawn(async move {
            match opening.await {
                Ok(cluster) => world.came_up(id, start, cluster),
                Err(error) => {
                    world.note(|| format!("node {} could not start: {error}", id.0));
                    world.start_failed(id);
                    tokio::time::sleep(START_AGAIN).await;
                    world.start(id);
                }
            }
        }));
    }

    fn came_up(&self, id: NodeId, start: u64, cluster: Cluster) {
        self.note(|| format!("node {} is up", id.0));
        if let Some(node) = self.nodes().get_mut(&id).filter(|node| node.starts == start) {
            node.process = Process::Up(Up { cluster, stopped: CancellationToken::new() });
        }
    }

    fn start_failed(&self, id: NodeId) {
        if let Some(node) = self.nodes().get_mut(&id) {
            node.process = Process::None;
        }
        self.end(id, Crash::Kill);
    }

    pub fn end(&self, id: NodeId, crash: Crash) {
        self.inner.network.stop(id);
        let mut random = || self.random_in(0..u64::MAX);
        if let Some(node) = self.nodes().get_mut(&id) {
            node.end(crash, &mut random);
        }
    }

    /// Stops a node gracefully, as its operator would, so that it completes its work.
    pub async fn stop(&self, id: NodeId) {
        let up = {
            let mut nodes = self.nodes();
            let Some(node) = nodes.get_mut(&id) else { return };
            let Some(up) = node.up().cloned() else { return };
            node.process = Process::Stopping(up.clone());
            up
        };
        up.cluster.stop().await;
        // The node may have been killed in the meantime.
        if !up.stopped.is_cancelled() {
            self.end(id, Crash::Kill);
        }
    }

    pub async fn wait_until_up(&self, id: NodeId) -> Cluster {
        loop {
            if let Some(up) = self.nodes().get(&id).and_then(Node::up) {
                return up.cluster.clone();
            }
            assert!(self.elapsed() < Duration::from_secs(3600), "node {} does not come up", id.0);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until the node is up, dead or removed. A removal may have been in progress when the faults ended.
    async fn wait_until_up_or_removed(&self, id: NodeId) {
        let is_removed = || self.inner.removed.lock().contains(&id);
        let is_up = || self.nodes().get(&id).is_some_and(|node| node.up().is_some() || node.health == DiskHealth::Dead);
        while !is_removed() && !is_up() {
            assert!(self.elapsed() < Duration::from_secs(3600), "node {} does not come up", id.0);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    // ---- disks ----

    fn set_health(&self, id: NodeId, health: DiskHealth) {
        self.nodes().get_mut(&id).expect("is known").health = health;
    }

    pub fn set_bad_disk(&self, id: NodeId) {
        self.set_health(id, DiskHealth::Bad);
    }

    /// Ends the process, and lets no other one start until `let_start` or `revive_disk`.
    pub fn keep_down(&self, id: NodeId, crash: Crash) {
        self.set_health(id, DiskHealth::Dead);
        self.end(id, crash);
    }

    pub fn let_start(&self, id: NodeId) {
        self.set_health(id, DiskHealth::Good);
        self.start(id);
    }

    pub fn kill_disk(&self, id: NodeId) {
        self.note(|| format!("the disk of node {} dies", id.0));
        self.keep_down(id, Crash::SomeSectors);
        // Disks with even numbers are marked failed by their host, so that the rebuild begins at once.
        if self.inner.scenario.is_one_host && id.0.is_multiple_of(2) {
            self.up().iter().for_each(|(_, up)| up.cluster.this_host().note_failed(id));
        }
    }

    pub fn revive_disk(&self, id: NodeId) {
        self.set_health(id, DiskHealth::Bad);
        self.start(id);
    }

    // ---- members ----

    /// Starts all members, including those whose admission had an unknown outcome.
    pub fn start_members(&self) {
        self.members().into_iter().for_each(|id| self.start(id));
    }

    /// Admits `node` to the cluster. Returns `false` if it is not known whether the node was admitted.
    pub async fn admit(&self, cluster: &Cluster, node: NodeId) -> bool {
        let position = if self.inner.scenario.is_one_host {
            let placement = cluster.placement();
            let mut members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
            // The first node may not have read the records yet.
            Position::Beside(members.next().map_or(NodeId::FOUNDER, |record| record.node))
        } else {
            Position::NewHost { zone: String::new() }
        };
        admit_at(cluster, new_node(node), node, &position).await
    }

    /// Admits `node` at this position, and asks again until the outcome is known.
    pub async fn admit_until_known(&self, cluster: &Cluster, node: NodeId, position: &Position) {
        let end = self.elapsed() + ADMITTED_WITHIN;
        let mut new = new_node(node);
        // A metadata disk gets its weight when it reports its kind.
        if self.inner.scenario.topology.is_some_and(|topology| topology.is_tiebreaker(node)) {
            new.weight = 0;
        }
        while !admit_at(cluster, new.clone(), node, position).await {
            assert!(self.elapsed() < end, "node {} is not admitted: {position:?}", node.0);
            tokio::time::sleep(START_AGAIN).await;
        }
    }

    pub async fn update(&self, cluster: &Cluster, node: NodeId, update: NodeUpdate) -> bool {
        let change = Change::System(SystemChange::UpdateNode { node, update });
        cluster.metadata().commit(change).await.is_ok_and(|outcome| outcome == Outcome::Done)
    }

    /// Returns whether a random fault may drain `node`, and notes that it does. A cluster of several machines keeps
    /// three, because two would stop at each fault. Mirrors have their own scenarios.
    pub fn reserve_drain(&self, cluster: &Cluster, node: NodeId) -> bool {
        let placement = cluster.placement();
        let mut drained = self.inner.drained.lock();
        let staying = placement.nodes.values().filter(|record| {
            record.state == NodeState::Active
                && record.weight > 0
                && record.node != node
                && !drained.contains(&record.node)
        });
        let hosts = staying.map(|record| record.host).collect::<BTreeSet<_>>().len();
        let is_allowed = self.inner.scenario.is_one_host || hosts >= HOSTS_MIN;
        if is_allowed {
            drained.insert(node);
        }
        is_allowed
    }

    /// Switches the machine of a removed node off for good.
    pub fn decommission(&self, id: NodeId) {
        self.note(|| format!("node {} is removed", id.0));
        self.inner.removed.lock().insert(id);
        self.end(id, Crash::Kill);
        self.nodes().remove(&id);
    }

    /// Switches off the nodes that the cluster has removed, where the removal had an unknown outcome.
    pub fn decommission_removed(&self) {
        let is_removed = |id: &NodeId| {
            let record_of = |up: &Up| up.cluster.placement().nodes.get(id).map(|record| record.state);
            self.up().iter().any(|(_, up)| record_of(up) == Some(NodeState::Removed))
        };
        self.known().into_iter().filter(is_removed).for_each(|id| self.decommission(id));
    }

    // ---- the end of all faults ----

    /// Ends all faults, and starts every member.
    pub async fn heal(&self) {
        self.note(|| "all faults have ended".to_owned());
        self.inner.network.heal_all();
        self.inner.network.set_lost_per_mille(0);
        self.inner.network.set_doubled_per_mille(0);
        self.inner.network.set_delay(QUICK);
        if self.inner.scenario.groups == 1 {
            // The operator completes the upgrade. In the other runs it may stay half done.
            for id in self.known().into_iter().filter(|id| id.0 <= OLD_NODES) {
                self.stop(id).await;
            }
        }
        for id in self.known() {
            if let Some(node) = self.nodes().get(&id) {
                node.clock.jump(0);
                node.database.set_sync_time(SYNC_TIME);
                node.leave_space(None);
            }
            self.start(id);
        }
        for id in self.known() {
            self.wait_until_up_or_removed(id).await;
        }
        // For some nodes it was not known whether they had been admitted. The node that is asked may not know of the
        // last removal.
        for id in self.members() {
            self.start(id);
            self.wait_until_up_or_removed(id).await;
        }
    }

    /// Returns the members according to the first node that is up.
    fn members(&self) -> Vec<NodeId> {
        let up = self.up();
        let Some((_, first)) = up.first() else { return Vec::new() };
        let placement = first.cluster.placement();
        let members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
        members.map(|record| record.node).collect()
    }
}

/// Returns `false` if it is not known whether the node was admitted.
async fn admit_at(cluster: &Cluster, new: NewNode, node: NodeId, position: &Position) -> bool {
    let admit = match position {
        Position::Beside(beside) => SystemChange::AdmitDisk { beside: *beside, node: new },
        Position::NewHost { zone } => {
            let token = TokenId(unique_bytes(node));
            let create = SystemChange::CreateJoinToken { token, expires_ms: u64::MAX, zone: None };
            if cluster.metadata().commit(Change::System(create)).await.is_err() {
                return false;
            }
            SystemChange::AdmitNode { token, node: NewNode { zone: zone.clone(), ..new } }
        }
    };
    let admitted = cluster.metadata().commit(Change::System(admit)).await;
    admitted.is_ok_and(|outcome| outcome == Outcome::NodeAdmitted { node })
}

fn bucket_name(number: usize) -> String {
    format!("bucket{number}")
}

async fn make_bucket(cluster: &Cluster, user: UserId, number: usize, is_spread: bool) -> BucketId {
    let metadata = cluster.metadata();
    let name = bucket_name(number);
    match metadata.create_bucket_steps(user, name, NewBucket::default(), is_spread).await.expect("creates a bucket") {
        Outcome::BucketCreated { bucket } if bucket.is_spread() == is_spread => bucket,
        other => panic!("{other:?}"),
    }
}

pub fn root_change(change: OwnerChange) -> Change {
    Change::Owner { owner: UserId::ROOT.owner_key(), change }
}
