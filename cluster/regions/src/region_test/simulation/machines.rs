//! Three simulated machines, each with a disk, a database and a sender in memory.
//! Invariant: at most one machine is down or cut off, so the others can always serve the client.

use std::path::PathBuf;

use onggi_cluster::id::{ClusterId, NodeId, TokenId};
use onggi_cluster::peer::AddressBook;
use onggi_cluster::peer::memory::{Network, NetworkOptions};
use onggi_cluster::remote::memory::MemoryRemote;
use onggi_cluster::testing::{new_node, unique_bytes};
use onggi_cluster::{ClusterNetwork, MembershipOptions, SpreadBuckets};
use onggi_metadata::membership::AuthorityRecord;
use onggi_metadata::secret_box::MasterKey;
use onggi_storage_engine::env::simulated_disk::{Crash, Fuse, SimulatedDisk};
use onggi_storage_engine::env::{Clock, SystemRandom};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use tokio::time::sleep;

use crate::region_test::rollback::until;
use crate::region_test::*;

const CLUSTER: ClusterId = [0xC1; 16];
const KEY: MasterKey = MasterKey([7; 32]);
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const BEGIN_MS: u64 = 1_790_000_000_000;
const DISK_BYTES: u64 = 1 << 40;

struct SimulatedClock(Instant);

impl Clock for SimulatedClock {
    fn unix_ms(&self) -> u64 {
        BEGIN_MS + self.0.elapsed().as_millis() as u64
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into_std()
    }
}

pub struct Machines {
    network: Network,
    remote: MemoryRemote,
    started_at: Instant,
    disks: BTreeMap<NodeId, (SimulatedDisk, MemoryDatabase)>,
    /// Each with the token that stops its sender.
    running: BTreeMap<NodeId, (Cluster, CancellationToken)>,
    /// The machine that is down or cut off.
    faulty: Option<NodeId>,
}

impl Machines {
    pub async fn start(seed: u64, remote: MemoryRemote) -> Self {
        let delay = Duration::from_millis(1)..=Duration::from_millis(5);
        let network = Network::new(NetworkOptions { seed, delay, ..NetworkOptions::default() });
        let new_disk = |node| (node, (SimulatedDisk::new(DISK_BYTES, Fuse::never()), MemoryDatabase::default()));
        let disks = NODES.map(new_disk).into();
        let mut machines =
            Self { network, remote, started_at: Instant::now(), disks, running: BTreeMap::new(), faulty: None };
        machines.run(NodeId::FOUNDER).await;
        let first = machines.healthy();
        initialize(&first).await;
        let authority = AuthorityRecord { certificate: "unused".into(), sealed_key: "unused".into() };
        let membership = first.membership().expect("is a member");
        membership.bootstrap(new_node(NodeId::FOUNDER), &authority).await.expect("founds");
        for node in [NODES[1], NODES[2]] {
            let token = TokenId(unique_bytes(node));
            let create = SystemChange::CreateJoinToken { token, expires_ms: u64::MAX, zone: None };
            for change in [create, SystemChange::AdmitNode { token, node: new_node(node) }] {
                first.metadata().commit(Change::System(change)).await.expect("commits");
            }
            machines.run(node).await;
        }
        let is_settled = async || {
            let placement = first.placement();
            first.metadata().level() >= SystemChange::MIRRORS_LEVEL
                && placement.groups.values().all(|group| group.voters.len() == NODES.len())
                && placement.volumes.values().all(|volume| volume.is_settled() && volume.holders.len() == NODES.len())
        };
        until("the cluster does not settle", is_settled).await;
        machines
    }

    async fn run(&mut self, node: NodeId) {
        let (disk, database) = self.disks[&node].clone();
        let clock = Arc::new(SimulatedClock(self.started_at));
        let environment = Environment { clock, random: Arc::new(SystemRandom), fs: Arc::new(disk) };
        let mut engine = EngineOptions::new(PathBuf::from("/drive"));
        engine.chunk_store.lanes = 1;
        engine.chunk_store.preallocation_bytes = 64 << 10;
        let engine = StorageEngine::open_simulated(engine, environment, database).await.expect("opens");
        let options = ClusterOptions {
            node,
            groups: 2,
            spread_buckets: SpreadBuckets::Never,
            range_entries_max: 0,
            ..ClusterOptions::default()
        };
        options.host.remote_clients().set_connector(Arc::new(self.remote.clone()));
        let network = self.network.clone();
        let network = ClusterNetwork {
            peers: network.peers(node),
            addresses: AddressBook::new(BTreeMap::new()),
            serve: Box::new(move |handlers| {
                network.serve(node, handlers);
                Ok(())
            }),
        };
        let founder = node == NodeId::FOUNDER;
        let membership = MembershipOptions { cluster: CLUSTER, master_key: KEY.into(), founder, announcement: None };
        let cluster = Cluster::start_member(options, engine, network, membership).await.expect("starts");
        let keys = KeyRing::new(cluster.metadata(), Arc::new(SecretBox::new(&KEY.0)), None);
        let sender = RegionSender::new(cluster.metadata(), cluster.data(), keys, Arc::new(NoRegions));
        let stop = CancellationToken::new();
        tokio::spawn(sender.with_write_expiry(WRITE_EXPIRY).run(stop.clone()));
        self.running.insert(node, (cluster, stop));
    }

    /// Returns a machine that reaches a majority.
    pub fn healthy(&self) -> Cluster {
        let found = self.running.iter().find(|(node, _)| Some(**node) != self.faulty);
        let (_, (cluster, _)) = found.expect("a machine runs");
        cluster.clone()
    }

    pub fn is_whole(&self) -> bool {
        self.faulty.is_none()
    }

    /// Repairs the last fault, and returns the machine that sends the first key range.
    async fn next_victim(&mut self) -> NodeId {
        self.repair().await;
        let leader = self.running.iter().find(|(_, (cluster, _))| cluster.metadata().leads(owner()));
        let victim = leader.map_or(NodeId::FOUNDER, |(node, _)| *node);
        self.faulty = Some(victim);
        victim
    }

    pub async fn crash_leader(&mut self) {
        let node = self.next_victim().await;
        self.network.stop(node);
        let mut random = rand::random::<u64>;
        let (disk, database) = &self.disks[&node];
        let left =
            (disk.after_crash(Crash::Kill, &mut random, Fuse::never()), database.after_crash(Crash::Kill, &mut random));
        self.disks.insert(node, left);
        let (cluster, stop) = self.running.remove(&node).expect("runs");
        stop.cancel();
        // It ends without a network, on a disk that nobody reads again.
        tokio::spawn(async move { cluster.stop().await });
        self.wait_for_leaders().await;
    }

    /// The machine still reaches the remote.
    pub async fn cut_off_leader(&mut self) {
        let node = self.next_victim().await;
        self.network.isolate(node, NODES.into_iter().filter(|other| *other != node));
        self.wait_for_leaders().await;
    }

    pub async fn repair(&mut self) {
        let Some(node) = self.faulty.take() else { return };
        self.network.heal_all();
        if !self.running.contains_key(&node) {
            self.run(node).await;
        }
        self.wait_for_leaders().await;
    }

    /// Waits until the client's commands have known outcomes again.
    async fn wait_for_leaders(&self) {
        sleep(Duration::from_secs(3)).await;
        let metadata = self.healthy().metadata();
        let read = |_: &dyn MetadataView, _: OwnerKey, _: &BucketRecord| Ok(());
        until("no leader is elected", async || metadata.read_ranges(super::space(), read).await.is_ok()).await;
    }

    pub async fn stop(self) {
        for (cluster, stop) in self.running.into_values() {
            stop.cancel();
            cluster.stop().await;
        }
    }
}
