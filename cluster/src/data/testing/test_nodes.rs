//! Runs the data paths of a few nodes over an in-memory network, each with a real chunk store. Tests pause the clock,
//! which then does not advance during disk I/O, so that timeouts do not depend on the speed of the machine.

use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use onggi_storage_engine::StorageEngine;
use onggi_storage_engine::env::Environment;
use onggi_types::format::Record;
use onggi_types::id::mix64;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::faulty_disk::{Faults, FaultyDisk};
use super::set_clock::SetClock;
use super::test_replica::{TestLog, TestReplica};
use crate::data::blob_changes::BlobLayout;
use crate::data::garbage::SweepOptions;
use crate::data::replica_map::{FailureDomains, ReplicaMap, ReplicaSet, ReplicaSetId};
use crate::data::{BlobQueues, CompressionMode, DataNode, DataNodeOptions, DataOptions, RepairRate};
use crate::error::Result;
use crate::format_level::FormatLevel;
use crate::id::{BlobId, GroupId, NodeId, OwnerKey, VolumeId};
use crate::metadata::key::{OwnerSpace, Referent};
use crate::metadata::membership::disk_kind::DiskKind;
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::object::command::NewContent;
use crate::metadata::object::{Compression, Content, ReferenceRecord};
use crate::metadata::volume::VolumeRecord;
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::peer::memory::{Network, NetworkOptions};
use crate::peer::{Handlers, Peers};
use crate::testing::TestEngine;

pub const OWNER: OwnerKey = OwnerKey(7);
pub const GROUP: GroupId = GroupId(1);
pub const GRACE: Duration = Duration::from_secs(100);
pub const CHUNK_BYTES: u32 = 64 * 1024;

pub struct TestNodes {
    pub network: Network,
    pub clock: Arc<SetClock>,
    pub log: TestLog,
    replicas: watch::Sender<Arc<ReplicaMap>>,
    /// The only volume is on the nodes of the group, and moves with it.
    has_default_volume: AtomicBool,
    nodes: Vec<TestNode>,
}

pub struct TestNode {
    pub id: NodeId,
    pub faults: Arc<Faults>,
    pub engine: StorageEngine,
    pub data: DataNode,
    pub replica: TestReplica,
    pub peers: Peers,
    directory: TestEngine,
}

impl TestNodes {
    /// Starts nodes 1, 2, … The first `voters` of them have the group, and a volume until the test sets its own.
    pub async fn start(count: u64, voters: u64) -> Self {
        let nodes = Self::start_without_volumes(count, voters).await;
        nodes.has_default_volume.store(true, Ordering::Relaxed);
        nodes.set_replicas(&(1..=voters).collect::<Vec<_>>(), &[]);
        nodes
    }

    /// Starts a cluster that has no volumes yet.
    pub async fn start_without_volumes(count: u64, voters: u64) -> Self {
        let network = Network::new(NetworkOptions::default());
        let clock = SetClock::new();
        let (replicas, _) = watch::channel(replica_map(&(1..=voters).collect::<Vec<_>>(), &[]));
        let mut nodes = Self {
            network,
            clock,
            log: TestLog::default(),
            replicas,
            has_default_volume: AtomicBool::new(false),
            nodes: Vec::new(),
        };
        for id in 1..=count {
            let node = nodes.open(NodeId(id), TestEngine::new()).await;
            nodes.nodes.push(node);
        }
        nodes
    }

    pub fn node(&self, id: u64) -> &TestNode {
        &self.nodes[id as usize - 1]
    }

    pub fn all(&self) -> impl Iterator<Item = &TestNode> {
        self.nodes.iter()
    }

    pub fn set_replicas(&self, voters: &[u64], learners: &[u64]) {
        let mut map = ReplicaMap::clone(&replica_map(voters, learners));
        if self.has_default_volume.load(Ordering::Relaxed) {
            let group = map.set_for_group(GROUP).expect("is there");
            let settled = VolumeRecord::settled(VolumeId(1), group.holders.clone(), 0);
            map = map.with_volumes([&VolumeRecord { target: group.target.clone(), ..settled }]);
        }
        self.replicas.send_replace(Arc::new(map));
    }

    fn map_without_default_volume(&self) -> ReplicaMap {
        let map = ReplicaMap::clone(&self.replicas.borrow());
        if self.has_default_volume.swap(false, Ordering::Relaxed) { map.without_volumes() } else { map }
    }

    /// Adds volumes for new blobs, each with copies on these nodes.
    pub fn add_volumes(&self, volumes: &[&[u64]]) {
        let record = |(number, holders): (u32, &&[u64])| {
            let holders: Vec<NodeId> = holders.iter().copied().map(NodeId).collect();
            VolumeRecord::settled(VolumeId(number), holders, 0)
        };
        let records: Vec<VolumeRecord> = (1..).zip(volumes).map(record).collect();
        let map = self.map_without_default_volume();
        self.replicas.send_replace(Arc::new(map.with_volumes(&records)));
    }

    /// Adds a volume with shards for new blobs, or moves it.
    pub fn set_shards(&self, data_shards: u16, holders: &[u64], target: &[u64]) {
        let nodes = |numbers: &[u64]| numbers.iter().copied().map(NodeId).collect();
        let settled = VolumeRecord::settled(VolumeId(1), nodes(holders), data_shards);
        self.set_volume(&VolumeRecord { target: nodes(target), ..settled });
    }

    pub fn set_volume(&self, record: &VolumeRecord) {
        let map = self.map_without_default_volume();
        self.replicas.send_replace(Arc::new(map.with_volumes([record])));
    }

    /// Records this node as the only SSD, so that it treats the other nodes as hard disks.
    pub fn set_ssd(&self, id: u64) {
        self.set_kinds([(NodeId(id), DiskKind::Ssd)].into_iter());
    }

    pub fn set_kinds(&self, kinds: impl Iterator<Item = (NodeId, DiskKind)>) {
        let map = ReplicaMap::clone(&self.replicas.borrow());
        self.replicas.send_replace(Arc::new(map.with_disk_kinds(kinds)));
    }

    pub fn tolerate(&self, failures: u16) {
        self.set_domains(FailureDomains::new(FailureTolerance::from_failures(failures, false), &[]));
    }

    /// Puts the nodes on hosts with `disks_per_host` consecutive nodes each. `zones` has the zone of each host. The
    /// cluster tolerates the loss of any host or any two disks.
    pub fn set_hosts(&self, disks_per_host: u64, zones: &[&str]) {
        let tolerance = FailureTolerance { disks: 2, hosts: 1, zones: 0 };
        self.set_domains(FailureDomains::uniform(tolerance, disks_per_host, zones));
    }

    fn set_domains(&self, domains: FailureDomains) {
        let map = ReplicaMap::clone(&self.replicas.borrow());
        self.replicas.send_replace(Arc::new(map.with_failure_domains(domains)));
    }

    pub fn pass_time(&self, time: Duration) {
        self.clock.advance(time);
    }

    pub fn elapsed(&self) -> Duration {
        self.clock.elapsed()
    }

    /// Simulates a kill and a restart, which loses everything that was only in memory.
    pub async fn kill_and_restart(&mut self, id: u64) {
        let at = id as usize - 1;
        self.network.stop(NodeId(id));
        let directory = self.nodes[at].directory.killed();
        self.nodes[at] = self.open(NodeId(id), directory).await;
    }

    async fn open(&self, id: NodeId, directory: TestEngine) -> TestNode {
        let faults = Arc::<Faults>::default();
        let environment = Environment {
            clock: self.clock.clone(),
            fs: Arc::new(FaultyDisk { faults: faults.clone() }),
            ..Environment::real()
        };
        let engine = directory.open_in(environment.clone()).await;
        let peers = self.network.peers(id);
        let queues = BlobQueues::new(self.clock.clone(), GRACE);
        let replica = TestReplica {
            group: GROUP,
            log: self.log.clone(),
            metadata: engine.metadata_store().clone(),
            changes: queues.changes(),
            replicas: self.replicas.subscribe(),
            cut_off: Arc::default(),
            installing: Arc::default(),
        };
        let level = FormatLevel::default();
        level.observe(level.newest()).expect("is known");
        let data = DataNode::new(DataNodeOptions {
            node: id,
            device: None,
            health: engine.disk().health().clone(),
            chunks: engine.chunk_store().clone(),
            metadata: engine.metadata_store().clone(),
            environment,
            peers: peers.clone(),
            replicas: self.replicas.subscribe(),
            gossip: Default::default(),
            level,
            states: Arc::new(replica.clone()),
            tiers: Arc::new(super::no_tiers::NoTiers),
            tier_options: crate::data::TierOptions::default(),
            queues,
            data: DataOptions {
                inline_bytes_max: 1024,
                chunk_bytes: CHUNK_BYTES,
                compression: CompressionMode::default(),
                shard_bytes_min: 1024,
                background_bodies_max: 64,
                code: crate::Code::Auto,
                encryption: None,
                external_source: crate::data::ExternalSourceHandle::default(),
            },
            repair_interval: Duration::from_secs(3600),
            repair_rate: Arc::new(RepairRate::fixed(64 << 20)),
            sweep: SweepOptions { interval: Duration::from_secs(3600), grace: GRACE },
            join_placement: Arc::new(|_, _| Box::pin(std::future::ready(Ok(())))),
        });
        self.network.serve(id, data.handlers(Handlers::new()));
        TestNode { id, faults, engine, data, replica, peers, directory }
    }
}

fn replica_map(voters: &[u64], learners: &[u64]) -> Arc<ReplicaMap> {
    let nodes = |nodes: &[u64]| nodes.iter().copied().map(NodeId).collect::<Vec<_>>();
    let set = ReplicaSet {
        id: ReplicaSetId::Group(GROUP),
        holders: nodes(voters),
        target: nodes(&[voters, learners].concat()),
        data_shards: 0,
        recoding: Default::default(),
        step: 0,
    };
    let all = (1..=9).map(NodeId).collect();
    Arc::new(ReplicaMap::new(PartitionMap::even(1), [set], all))
}

impl TestNode {
    /// Stores a body like a client of this node, in pieces that do not match the chunks.
    pub async fn put(&self, body: &Bytes) -> Result<NewContent> {
        let mut writer = self.data.client().blob_writer(OWNER, false);
        let mut rest = body.clone();
        while !rest.is_empty() {
            let piece = rest.split_to(rest.len().min(10_007));
            writer.push(piece).await?;
        }
        writer.finish().await
    }

    pub async fn put_like_first_release(&self, body: &Bytes) -> Result<NewContent> {
        self.data.client().write_like_first_release(OWNER, body.clone()).await
    }

    /// Returns the durable bytes of a blob on this node. Each chunk is verified when it is read.
    pub async fn stored(&self, blob: BlobId) -> Bytes {
        let chunks = self.engine.chunk_store();
        let stored = chunks.chunks_of(vec![blob]).await.expect("looks").remove(0);
        let mut bytes = Vec::new();
        for (number, payload_bytes) in stored {
            bytes.extend_from_slice(&chunks.read(blob.chunk(number), 0..payload_bytes).await.expect("reads"));
        }
        bytes.into()
    }

    /// Adds a reference to the blob to the records of this node.
    pub fn add_reference(&self, blob: BlobId) {
        let key = OwnerSpace(blob.owner()).reference(&Referent::Blob(blob));
        let mut batch = self.engine.metadata_store().batch();
        batch.put(&key, &ReferenceRecord::own(1).to_bytes());
        self.engine.metadata_store().apply(batch).expect("writes");
    }

    pub fn remove_reference(&self, blob: BlobId) {
        let key = OwnerSpace(blob.owner()).reference(&Referent::Blob(blob));
        let mut batch = self.engine.metadata_store().batch();
        batch.delete(&key);
        self.engine.metadata_store().apply(batch).expect("writes");
    }

    /// Damages the only stored copy of `piece`, as a failing disk would.
    pub fn damage(&self, piece: &[u8], how: impl Fn(&std::fs::File, u64)) {
        assert_eq!(self.damage_all(piece, how), 1, "the piece is stored once");
    }

    /// Damages every stored copy of `piece`, including freed ones. Returns their number.
    pub fn damage_all(&self, piece: &[u8], how: impl Fn(&std::fs::File, u64)) -> usize {
        let extents = std::fs::read_dir(self.directory.path().join("extents")).expect("reads");
        let mut damaged = 0;
        for extent in extents {
            let path = extent.expect("reads").path();
            let mut file = match std::fs::OpenOptions::new().read(true).write(true).open(&path) {
                Ok(file) => file,
                // The extent was empty, and was deleted after the directory was read.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
                Err(error) => panic!("open {}: {error}", path.display()),
            };
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes).expect("reads");
            // Most of an open extent is zeros, and the search below is slow.
            let pages = bytes.chunks(4096).rposition(|page| page != &[0; 4096][..page.len()]);
            bytes.truncate(pages.map_or(0, |last| (last + 1) * 4096));
            for (at, _) in bytes.windows(piece.len()).enumerate().filter(|(_, window)| *window == piece) {
                how(&file, at as u64);
                damaged += 1;
            }
        }
        damaged
    }

    /// Runs all repairs that are due.
    pub async fn repair(&self) {
        let stop = CancellationToken::new();
        while self.data.repairer().process_due_jobs(&stop).await > 0 {}
    }

    pub async fn read(&self, content: &NewContent, range: std::ops::Range<u64>) -> Result<Bytes> {
        let pieces: Vec<Bytes> = self.data.client().read(&content.content, content.bytes, range).try_collect().await?;
        Ok(pieces.concat().into())
    }

    pub async fn blobs(&self) -> Vec<BlobId> {
        let blobs = self.engine.chunk_store().blobs(None, 1000).await.expect("lists");
        blobs.into_iter().map(|(blob, _)| blob).collect()
    }
}

pub fn layout_of(content: &NewContent) -> BlobLayout {
    match content.content {
        Content::Blob { blob, chunk_bytes, compression, .. } => {
            BlobLayout::for_body(blob, Compression::body_bytes(compression, content.bytes), chunk_bytes)
        }
        ref other => panic!("{other:?} is not a blob"),
    }
}

/// Returns the lines of a web server's log, which shrink like real ones.
pub fn log_lines(bytes: usize, seed: u64) -> Bytes {
    let mut text = Vec::new();
    let mut line = 0;
    while text.len() < bytes {
        let random = mix64(seed << 32 | line);
        let path = ["api/v1/orders", "api/v1/users", "static/images", "products"][random as usize % 4];
        let entry = format!(
            "10.0.{}.{} - - [12/Mar/2026:10:{:02}:{:02} +0000] \"GET /{path}/{} HTTP/1.1\" 200 {} \"-\" \
             \"Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0\"\n",
            (random >> 8) % 4,
            (random >> 16) % 256,
            line / 6000 % 60,
            line / 100 % 60,
            (random >> 24) % 10_000,
            (random >> 40) % 50_000,
        );
        text.extend_from_slice(entry.as_bytes());
        line += 1;
    }
    text.truncate(bytes);
    text.into()
}

/// Returns bytes that do not shrink, and differ between chunks and between seeds.
pub fn body(bytes: usize, seed: u64) -> Bytes {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state as u8
    };
    std::iter::repeat_with(next).take(bytes).collect::<Vec<u8>>().into()
}
