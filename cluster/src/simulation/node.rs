//! A simulated node: what remains when its process ends (disk, database, clock, fence, addresses), and the process, if
//! there is one.
//! Invariant: a process never shares its disk with the previous one. Each uses its own copy of what the other left when
//! it ended.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use onggi_storage_engine::disk::Reserve;
use onggi_storage_engine::env::simulated_disk::{Crash, Fuse, SimulatedDisk};
use onggi_storage_engine::env::{Environment, SystemRandom};
use onggi_storage_engine::log_store::LostLog;
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use onggi_types::format::Level;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::clock::SimulatedClock;
use super::{Accident, Scenario};
use crate::cluster::{Cluster, ClusterNetwork, ClusterOptions, MembershipOptions};
use crate::data::{DataKey, EncryptionOptions, RepairOptions, TierOptions};
use crate::error::Result;
use crate::hosts::ThisHost;
use crate::id::{ClusterId, NodeId};
use crate::metadata::membership::disk_kind::DiskKind;
use crate::metadata::secret_box::MasterKey;
use crate::peer::memory::Network;
use crate::peer::{AddressBook, HostFence};
use crate::raft::RaftOptions;

const DATA_DIR: &str = "/drive";
pub const CLUSTER: ClusterId = [0xC1; 16];
const KEY: MasterKey = MasterKey([7; 32]);
pub const CHUNK_BYTES: u32 = 64 * 1024;
pub const SHARD_BYTES_MIN: u64 = 512;
pub const INLINE_BYTES_MAX: u32 = 64;
/// Longer than any put takes from its last byte to its commit, with clocks that are wrong by up to
/// `CLOCK_WRONG_MAX_MS`.
pub const GRACE: Duration = Duration::from_secs(15);
/// In runs where disks die, the time after which a missing disk's data is rebuilt on the other disks.
pub const GONE_AFTER: Duration = Duration::from_secs(8);
/// In runs of mirrors, how long two machines are up before they become one. Objects are stored in the meantime.
const MIRROR_AFTER: Duration = Duration::from_secs(5);
pub const CLOCK_WRONG_MAX_MS: i64 = 2000;
pub const SYNC_TIME: Duration = Duration::from_millis(1);

/// The space that a disk keeps free, in the proportions of a real one.
pub const RESERVE: Reserve = Reserve { store_bytes: 1 << 20, change_bytes: 512 << 10, vote_bytes: 32 << 10 };
const DISK_BYTES: u64 = 1 << 40;

pub struct Node {
    pub fs: SimulatedDisk,
    pub database: MemoryDatabase,
    pub clock: Arc<SimulatedClock>,
    /// Stands for the file in which a machine of a mirror keeps its fence.
    pub fence: HostFence,
    /// The address book of the latest process, which stands for the file in which a server keeps it.
    pub addresses: AddressBook,
    /// The state of the latest process of this node.
    pub host: ThisHost,
    pub process: Process,
    /// The number of times that a process was started on this node.
    pub starts: u64,
    pub health: DiskHealth,
}

/// What a node gets from its machine when it starts.
pub struct Machine {
    pub fence: HostFence,
    pub host: ThisHost,
    pub addresses: AddressBook,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DiskHealth {
    Good,
    /// Bits flip on it.
    Bad,
    /// No process starts on it.
    Dead,
}

pub enum Process {
    None,
    Starting(JoinHandle<()>),
    Up(Up),
    /// The process still works, but clients use other nodes.
    Stopping(Up),
}

#[derive(Clone)]
pub struct Up {
    pub cluster: Cluster,
    /// Cancelled when the process ends.
    pub stopped: CancellationToken,
}

impl Node {
    pub fn new(started_at: Instant) -> Self {
        let fs = SimulatedDisk::new(DISK_BYTES, Fuse::never());
        let database = MemoryDatabase::default();
        database.set_sync_time(SYNC_TIME);
        let clock = Arc::new(SimulatedClock::new(started_at));
        Self {
            fs,
            database,
            clock,
            fence: HostFence::default(),
            addresses: AddressBook::new(BTreeMap::new()),
            host: ThisHost::default(),
            process: Process::None,
            starts: 0,
            health: DiskHealth::Good,
        }
    }

    /// Returns a further disk of this node's machine.
    pub fn new_beside(&self, started_at: Instant) -> Self {
        Self { clock: self.clock.clone(), fence: self.fence.clone(), ..Self::new(started_at) }
    }

    /// Sets the disk's capacity so that `free_bytes` are free. `None` restores the full capacity.
    pub fn leave_space(&self, free_bytes: Option<u64>) {
        let capacity = free_bytes.map_or(DISK_BYTES, |free| self.fs.used_bytes() + free);
        self.fs.set_capacity(capacity);
    }

    pub fn up(&self) -> Option<&Up> {
        match &self.process {
            Process::Up(up) => Some(up),
            Process::None | Process::Starting(_) | Process::Stopping(_) => None,
        }
    }

    /// Interrupts the process wherever it is. The network must have removed the node before.
    pub fn end(&mut self, crash: Crash, random: &mut dyn FnMut() -> u64) {
        self.fs = self.fs.after_crash(crash, random, Fuse::never());
        self.database = self.database.after_crash(crash, random);
        match std::mem::replace(&mut self.process, Process::None) {
            Process::None => {}
            Process::Starting(start) => start.abort(),
            Process::Up(up) | Process::Stopping(up) => {
                up.stopped.cancel();
                // The old process runs until it has stopped, without a network, on a copy of the disk that nobody uses.
                tokio::spawn(async move { up.cluster.stop().await });
            }
        }
    }

    /// Replaces the database with an empty one that starts from `lost`. The node must be down.
    pub fn replace_database(&mut self, lost: &[LostLog]) {
        let replaced = StorageEngine::replace_simulated_database(Path::new(DATA_DIR), &self.environment(), lost);
        self.database = replaced.expect("replaces");
        self.database.set_sync_time(SYNC_TIME);
    }

    pub fn environment(&self) -> Environment {
        Environment { clock: self.clock.clone(), random: Arc::new(SystemRandom), fs: Arc::new(self.fs.clone()) }
    }
}

/// Opens the stores of a simulated node, without its groups.
pub async fn open_engine(
    scenario: Scenario,
    environment: Environment,
    database: MemoryDatabase,
) -> Result<StorageEngine> {
    let mut engine = EngineOptions::new(PathBuf::from(DATA_DIR));
    engine.reserve = RESERVE;
    engine.chunk_store.lanes = 1;
    engine.chunk_store.extent_bytes_max = 1 << 20;
    engine.chunk_store.preallocation_bytes = 64 << 10;
    // Without a reserve, extents hit a full disk in the middle of a write. The other runs are meant to survive that.
    engine.chunk_store.reserve_bytes =
        if scenario.accident == Some(Accident::FullDisks) { RESERVE.store_bytes } else { 0 };
    Ok(StorageEngine::open_simulated(engine, environment, database).await?)
}

/// Starts the cluster code on a simulated node. `newest_level` is the highest format level that the node supports,
/// which simulates an older or newer release.
pub async fn open(
    node: NodeId,
    newest_level: Level,
    scenario: Scenario,
    environment: Environment,
    database: MemoryDatabase,
    machine: Machine,
    network: Network,
) -> Result<Cluster> {
    let Machine { fence, host, addresses } = machine;
    let engine = open_engine(scenario, environment, database).await?;
    let is_mirror = scenario.topology.is_some_and(|topology| topology.mirror.is_some());
    let mut options = ClusterOptions {
        node,
        host,
        newest_level,
        groups: scenario.groups,
        // `World` chooses which buckets are spread.
        spread_buckets: crate::SpreadBuckets::Never,
        // `key_ranges` chooses the splits and merges.
        range_entries_max: 0,
        code: scenario.code,
        tolerance: scenario.topology.map(|topology| topology.tolerance).unwrap_or_default(),
        disk_kind: match (scenario.groups, node.0 % 3) {
            // The run with full disks measures space, which moving groups would change.
            _ if scenario.accident == Some(Accident::FullDisks) => DiskKind::Unknown,
            // The run with losses needs six failure domains, and the SSDs of a single host do not count as such.
            _ if scenario.accident == Some(Accident::Losses) && scenario.is_one_host => DiskKind::Unknown,
            _ if scenario.topology.is_some_and(|topology| topology.is_tiebreaker(node)) => DiskKind::Metadata,
            // The codes that are promised for a topology assume disks of one kind.
            _ if scenario.topology.is_some() || scenario.machines.is_some() => DiskKind::Unknown,
            (2, 2) => DiskKind::Ssd,
            (2, _) => DiskKind::Hdd,
            _ => DiskKind::Unknown,
        },
        gone_after: if scenario.loses_disks() { GONE_AFTER } else { ClusterOptions::default().gone_after },
        mirror_after: if is_mirror { MIRROR_AFTER } else { ClusterOptions::default().mirror_after },
        inline_bytes_max: INLINE_BYTES_MAX,
        chunk_bytes: CHUNK_BYTES,
        shard_bytes_min: SHARD_BYTES_MIN,
        sweep_grace: GRACE,
        sweep_interval: Duration::from_secs(5),
        tiers: TierOptions { delete_delay: 3 * GRACE, fingerprint: None },
        repair: RepairOptions { pass_interval: Duration::from_secs(10), ..RepairOptions::default() },
        raft: RaftOptions {
            // Keep so few entries that a node needs a snapshot after being away for seconds.
            log_entries_kept: 4,
            purge_entries_min: 8,
            purge_interval: Duration::from_secs(2),
            start_timeout: Duration::from_secs(60),
            ..RaftOptions::default()
        },
        encryption: Some(EncryptionOptions { key: DataKey::derive(&KEY.0), encrypts_all: false }),
        ..ClusterOptions::default()
    };
    if scenario.machines.is_some_and(|machines| machines.has_default_intervals) {
        options = with_default_intervals(options);
    }
    let membership = MembershipOptions {
        cluster: CLUSTER,
        master_key: KEY.into(),
        // A cluster of whole machines is on its disks before any of them starts.
        founder: node == NodeId::FOUNDER && scenario.machines.is_none(),
        announcement: None,
    };
    let peers = if scenario.machines.is_some() {
        network.peers_in_process(node, scenario.process_of(node), options.host.liveness().clone())
    } else {
        network.peers(node)
    };
    let network = ClusterNetwork {
        peers: fence.guard(peers),
        addresses,
        serve: Box::new(move |handlers| {
            network.serve(node, handlers.with_fence(fence));
            Ok(())
        }),
    };
    Cluster::start_member(options, engine, network, membership).await
}

/// Lets repair, sweep, the purge of logs and the checks of key ranges run as often as on a server.
fn with_default_intervals(options: ClusterOptions) -> ClusterOptions {
    let ClusterOptions { sweep_grace, sweep_interval, repair, raft, range_entries_max, .. } = ClusterOptions::default();
    ClusterOptions { sweep_grace, sweep_interval, repair, raft, range_entries_max, ..options }
}
