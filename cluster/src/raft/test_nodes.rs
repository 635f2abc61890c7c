//! Test nodes: several nodes in one process with a simulated network, simulated disks and simulated time, so that
//! timeouts do not depend on the speed of the machine. `members_test` has whole nodes on real disks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use onggi_storage_engine::env::simulated_disk::{Crash, Fuse, SimulatedDisk};
use onggi_storage_engine::env::{Environment, SystemClock};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::group::Group;
use super::group_keys::GroupKeys;
use super::group_set::{GroupSet, GroupSetOptions, Opening};
use super::options::RaftOptions;
use super::peer_service::serve_groups;
use super::snapshot_file::SnapshotFiles;
use crate::data::{BlobQueues, RepairRate};
use crate::error::Result;
use crate::format_level::FormatLevel;
use crate::id::{NodeId, RequestId, UserId};
use crate::metadata::account;
use crate::metadata::command::{Change, Command};
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MetadataView;
use crate::peer::memory::{Network, NetworkOptions};
use crate::peer::{Handlers, HostFence};
use crate::store_view::StoreView;
use crate::testing::{initialization, until};

pub const ANNA: NodeId = NodeId(1);
pub const BERTA: NodeId = NodeId(2);
pub const CLARA: NodeId = NodeId(3);
pub const ALL: [NodeId; 3] = [ANNA, BERTA, CLARA];
const WAIT_MAX: Duration = Duration::from_secs(20);
const SYNC_TIME: Duration = Duration::from_millis(1);

pub struct Nodes {
    pub network: Network,
    pub fences: BTreeMap<NodeId, HostFence>,
    running: BTreeMap<NodeId, Node>,
    disks: BTreeMap<NodeId, Disk>,
}

struct Node {
    engine: StorageEngine,
    groups: Arc<GroupSet>,
}

/// The storage that outlives a process.
#[derive(Clone)]
pub struct Disk {
    fs: SimulatedDisk,
    database: MemoryDatabase,
}

impl Disk {
    pub fn new() -> Self {
        let database = MemoryDatabase::default();
        database.set_sync_time(SYNC_TIME);
        Self { fs: SimulatedDisk::new(1 << 40, Fuse::never()), database }
    }

    pub async fn open(&self) -> StorageEngine {
        let environment = Environment { fs: Arc::new(self.fs.clone()), ..Environment::real() };
        let options = EngineOptions::new(PathBuf::from("/drive"));
        StorageEngine::open_simulated(options, environment, self.database.clone()).await.expect("the engine opens")
    }

    fn killed(&self) -> Self {
        let fs = self.fs.after_crash(Crash::Kill, &mut rand::random, Fuse::never());
        Self { fs, database: self.database.after_crash(Crash::Kill, &mut rand::random) }
    }

    /// Collects what a kill would leave before each further step of the database.
    pub fn kill_at_every_step(&self) -> Arc<Mutex<Vec<Self>>> {
        let images = Arc::<Mutex<Vec<Self>>>::default();
        let disk = self.clone();
        let collected = images.clone();
        self.database.listener.set_callback(move |_| collected.lock().push(disk.killed()));
        images
    }
}

impl Nodes {
    /// Starts the nodes. Anna has founded the system group, and the other nodes are not members yet.
    pub async fn start(options: NetworkOptions) -> Self {
        let network = Network::new(options);
        let disks = ALL.into_iter().map(|node| (node, Disk::new())).collect();
        let fences = ALL.into_iter().map(|node| (node, HostFence::default())).collect();
        let mut nodes = Self { network, fences, running: BTreeMap::new(), disks };
        for node in ALL {
            nodes.run(node).await;
        }
        nodes.initialize().await;
        nodes
    }

    /// Like `start`, on the given engines. These nodes cannot be killed.
    pub async fn start_on(engines: Vec<(NodeId, StorageEngine)>) -> Self {
        let network = Network::new(NetworkOptions::default());
        let fences = ALL.into_iter().map(|node| (node, HostFence::default())).collect();
        let mut nodes = Self { network, fences, running: BTreeMap::new(), disks: BTreeMap::new() };
        for (node, engine) in engines {
            nodes.run_on(node, engine).await;
        }
        nodes.initialize().await;
        nodes
    }

    /// Starts three nodes that are all voters of the system group, with Anna as the leader.
    pub async fn start_as_voters() -> Self {
        let nodes = Self::start(NetworkOptions::default()).await;
        nodes.make_voters(&ALL).await;
        nodes
    }

    pub async fn make_voters(&self, voters: &[NodeId]) {
        let leader = self.leader().await;
        for node in voters {
            leader.add_learner(*node).await.expect("adds a learner");
        }
        leader.change_voters(voters.iter().copied().collect()).await.expect("changes the voters");
    }

    pub async fn run(&mut self, node: NodeId) {
        let engine = self.disks[&node].open().await;
        self.run_on(node, engine).await;
    }

    async fn run_on(&mut self, node: NodeId, engine: StorageEngine) {
        let options = GroupSetOptions {
            node,
            cluster_name: "test".to_owned(),
            raft: fast_raft_options(),
            peers: self.fences[&node].guard(self.network.peers(node)),
            log_store: engine.log_store().clone(),
            metadata_store: engine.metadata_store().clone(),
            snapshot_files: SnapshotFiles::from_engine(&engine),
            blob_changes: BlobQueues::new(Arc::new(SystemClock), Duration::ZERO).changes(),
            health: engine.disk().health().clone(),
            level: FormatLevel::default(),
            repair_rate: Arc::new(RepairRate::fixed(64 << 20)),
            read_ahead: Arc::default(),
        };
        let opening = if node == ANNA { Opening::Bootstrap } else { Opening::Join };
        let groups = GroupSet::open(options, opening).await.expect("opens");
        self.network.serve(node, serve_groups(&groups, Handlers::new()));
        self.running.insert(node, Node { engine, groups });
    }

    /// Simulates a kill of the process together with its network connection.
    pub async fn kill(&mut self, node: NodeId) {
        self.network.stop(node);
        let left = self.disks[&node].killed();
        if let Some(node) = self.running.remove(&node) {
            node.groups.stop().await;
            node.engine.close().await.expect("closes");
        }
        self.disks.insert(node, left);
    }

    pub fn set_sync_time(&self, node: NodeId, time: Duration) {
        self.disks[&node].database.set_sync_time(time);
    }

    pub fn set_free_bytes(&self, node: NodeId, bytes: u64) {
        let fs = &self.disks[&node].fs;
        fs.set_capacity(fs.used_bytes() + bytes);
        self.engine(node).disk().health().refresh().expect("measures");
    }

    /// Gives a stopped node an empty disk.
    pub fn wipe(&mut self, node: NodeId) {
        self.disks.insert(node, Disk::new());
    }

    /// Opens the stores of a stopped node. They must be closed before the node runs again.
    pub async fn stores_of_stopped(&self, node: NodeId) -> StorageEngine {
        assert!(!self.running.contains_key(&node));
        self.disks[&node].open().await
    }

    pub fn groups(&self, node: NodeId) -> &Arc<GroupSet> {
        &self.running[&node].groups
    }

    pub fn system(&self, node: NodeId) -> &Arc<Group> {
        self.groups(node).system()
    }

    pub fn engine(&self, node: NodeId) -> &StorageEngine {
        &self.running[&node].engine
    }

    /// Returns the leader of the system group, once a majority follows it.
    pub async fn leader(&self) -> &Arc<Group> {
        self.leader_among(&ALL).await
    }

    pub async fn leader_among(&self, nodes: &[NodeId]) -> &Arc<Group> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            for node in nodes.iter().filter(|node| self.running.contains_key(node)) {
                if self.system(*node).is_leader() && self.system(*node).read_index().await.is_ok() {
                    return self.system(*node);
                }
            }
            assert!(Instant::now() < deadline, "nobody leads");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Returns the names of the users that `node` has applied. The set is empty while the node installs a snapshot.
    pub fn users(&self, node: NodeId) -> BTreeSet<String> {
        self.system(node).local_view().map(|view| user_names(&view)).unwrap_or_default()
    }

    pub async fn until(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        until(what, async || holds(self)).await;
    }

    pub async fn until_all_have(&self, nodes: &[NodeId], users: &BTreeSet<String>) {
        self.until("all users on all nodes", |test| nodes.iter().all(|node| test.users(*node) == *users)).await;
    }

    /// All records of a group on a node.
    pub fn records(&self, node: NodeId, keys: &GroupKeys) -> BTreeMap<Vec<u8>, Vec<u8>> {
        records(self.engine(node), keys)
    }

    async fn initialize(&self) {
        propose(self.system(ANNA), initialization()).await.expect("initializes");
    }
}

pub fn records(engine: &StorageEngine, keys: &GroupKeys) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let snapshot = engine.metadata_store().snapshot();
    let keys = keys.state_keys(&snapshot).expect("reads");
    let view = StoreView::new(snapshot);
    let mut records = BTreeMap::new();
    for range in &keys.records {
        view.scan(range.bounds(), &mut |key, value| {
            records.insert(key.to_vec(), value.to_vec());
            ControlFlow::Continue(())
        })
        .expect("scans");
    }
    records
}

pub fn user_names(view: &dyn MetadataView) -> BTreeSet<String> {
    let users = account::query::users(view).expect("reads");
    users.into_iter().filter(|user| user.id != UserId::ROOT).map(|user| user.name).collect()
}

pub async fn create_user(group: &Group, name: &str) -> Result<Outcome> {
    propose(group, SystemChange::CreateUser { name: name.to_owned(), admin: false, quota_bytes: None }).await
}

/// Creates users through the current leader, and retries until each creation has succeeded at least once.
pub async fn create_users_somewhere(nodes: &Nodes, among: &[NodeId], names: impl IntoIterator<Item = String>) {
    for name in names {
        let deadline = Instant::now() + WAIT_MAX;
        while create_user(nodes.leader_among(among).await, &name).await.is_err() {
            assert!(Instant::now() < deadline, "nobody takes {name}");
        }
    }
}

async fn propose(group: &Group, change: SystemChange) -> Result<Outcome> {
    let request = RequestId(rand::random());
    let command = Command::new(request, 1, Change::System(change));
    group.propose(command.encode()).await
}

/// Returns Raft options with shorter intervals than those of a real node.
fn fast_raft_options() -> RaftOptions {
    RaftOptions {
        heartbeat: Duration::from_millis(40),
        election_min: Duration::from_millis(150),
        election_max: Duration::from_millis(300),
        append_limit: Duration::from_millis(300),
        majority_limit: Duration::from_millis(200),
        commit_limit: Duration::from_secs(5),
        start_timeout: Duration::from_secs(20),
        quick_install_bytes_max: 0,
        ..RaftOptions::default()
    }
}
