//! The options of a cluster, and their limits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use onggi_types::format::Level;
use onggi_types::layout::{Code, SpreadBuckets, Tolerance};

use crate::client::placement::LARGE_CLUSTER_HOSTS;
use crate::data::{CompressionMode, Device, EncryptionOptions, ExternalSourceHandle, RepairOptions, TierOptions};
use crate::error::{Error, ErrorKind, Result};
use crate::hosts::ThisHost;
use crate::id::NodeId;
use crate::jobs::trees::TreeRetention;
use crate::metadata::membership::disk_kind::DiskKind;
use crate::peer::{AddressBook, Handlers, NoPeers, Peers};
use crate::raft::RaftOptions;

#[derive(Clone, Debug)]
pub struct ClusterOptions {
    pub name: String,
    /// Node numbers are never reused, even after the node's disk was lost.
    pub node: NodeId,
    pub host: ThisHost,
    /// Newest format level that this node can write. Only tests set a level other than the release's.
    pub newest_level: Level,
    /// Raft groups that share the owners' key space, besides the system group. This is their number when the cluster is
    /// created, and splits add more. 16 are enough to spread over a handful of nodes before the first split, and few
    /// enough to cost nothing when they are idle.
    pub groups: u32,
    /// A group with more object versions, delete markers and uploads than this is split between two keys. 10 million
    /// take about 3 GB of metadata, which a snapshot brings to a new replica within a minute or two; a few hundred
    /// groups hold billions.
    pub group_entries_max: u64,
    /// A group whose leader does more operations in a minute than this, for `split_after`, is split between two keys.
    /// 300,000, or 5,000 a second, are a third of what one group can do on a machine with two cores
    /// (docs/internals/benchmarks.md).
    pub group_operations_max: u64,
    /// How long the load must last before a group is split. An upload or a backup that ends sooner causes no split.
    pub split_after: Duration,
    /// A key range of a bucket with more object versions, delete markers and uploads than this is split in two. Half
    /// of `group_entries_max` lets every group that is too large be split between ranges. 0 turns automatic splits and
    /// merges of ranges off.
    pub range_entries_max: u64,
    /// How often the leader of a group checks whether its key ranges should be split or merged.
    pub range_check_interval: Duration,
    pub spread_buckets: SpreadBuckets,
    /// Bodies up to this size are part of the command, which needs one sync and no chunk.
    pub inline_bytes_max: u32,
    /// Size of every chunk of a blob except the last one.
    pub chunk_bytes: u32,
    /// Which new bodies are compressed. Every node reads compressed bodies, whatever its own setting.
    pub compression: CompressionMode,
    /// The most acknowledged bodies that may still be sending their last chunks to a slow replica. Each holds two
    /// chunks. Beyond that, slow replicas are left to repair immediately.
    pub background_bodies_max: usize,
    /// The smallest shard, which is the size of a block with one checksum. Smaller blobs are replicated, because their
    /// shards would need more disk operations than copies.
    pub shard_bytes_min: u64,
    /// The erasure code. The leader of the system group creates volumes for its own setting, and each node chooses
    /// among those volumes by its own setting.
    pub code: Code,
    /// How many failures to tolerate. The leader of the system group records its own setting for all nodes.
    pub tolerance: Tolerance,
    /// The device of the data directory. With `None`, the directory counts as a separate disk.
    pub device: Option<Device>,
    pub disk_kind: DiskKind,
    /// The most proposals in progress on this node, for all groups together. Further ones are refused as `Overloaded`.
    /// Each holds its command, so 4,096 of 32 KiB take 128 MiB.
    pub proposals_in_flight_max: usize,
    /// How long unreferenced chunks are kept. This must be longer than an upload takes from its last byte to its
    /// commit, and longer than a read takes that began before the deletion.
    pub sweep_grace: Duration,
    /// Interval for comparing the chunk index with the references.
    pub sweep_interval: Duration,
    pub tiers: TierOptions,
    /// How long a node is down before its replicas are created elsewhere. This must be longer than a machine takes to
    /// boot.
    pub gone_after: Duration,
    /// How long all disks of two hosts are up before the hosts become a mirror.
    pub mirror_after: Duration,
    /// With this many machines, each keeps one replica of the system group up to date, instead of one on every disk
    /// (docs/internals/system-group.md). It must be the same on all nodes. Only tests change it.
    pub feed_hosts_min: usize,
    /// Whether a new disk of such a cluster gets the records of the system group once. A server needs that, because its
    /// start reads the certificate authority and the disk's own record from each disk.
    pub copies_system_to_every_disk: bool,
    /// How fast replicas with missing data are filled, and how often they are searched for.
    pub repair: RepairOptions,
    /// How long users' drives keep data that is not current.
    pub trees: TreeRetention,
    pub raft: RaftOptions,
    /// Encryption at rest. With `None`, bodies are stored unencrypted.
    pub encryption: Option<EncryptionOptions>,
    /// Reads the bodies that are still outside the store.
    pub external_source: ExternalSourceHandle,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self {
            name: "onggi".to_owned(),
            node: NodeId(1),
            host: ThisHost::default(),
            newest_level: Level::NEWEST,
            groups: 16,
            group_entries_max: 10_000_000,
            group_operations_max: 300_000,
            split_after: Duration::from_secs(10 * 60),
            range_entries_max: 5_000_000,
            range_check_interval: Duration::from_secs(10),
            spread_buckets: SpreadBuckets::Auto,
            inline_bytes_max: 32 * 1024,
            chunk_bytes: 4 * 1024 * 1024,
            compression: CompressionMode::default(),
            background_bodies_max: 64,
            shard_bytes_min: 64 * 1024,
            code: Code::Auto,
            tolerance: Tolerance::Auto,
            device: None,
            disk_kind: DiskKind::Unknown,
            proposals_in_flight_max: 4096,
            sweep_grace: Duration::from_secs(60 * 60),
            sweep_interval: Duration::from_secs(6 * 60 * 60),
            tiers: TierOptions::default(),
            gone_after: Duration::from_secs(10 * 60),
            mirror_after: Duration::from_secs(60),
            feed_hosts_min: LARGE_CLUSTER_HOSTS,
            copies_system_to_every_disk: false,
            repair: RepairOptions::default(),
            trees: TreeRetention::default(),
            raft: RaftOptions::default(),
            encryption: None,
            external_source: ExternalSourceHandle::default(),
        }
    }
}

pub(super) fn check(options: &ClusterOptions) -> Result<()> {
    let problem = if options.groups == 0 || options.groups > GROUPS_MAX {
        "groups must be between 1 and 4096"
    } else if options.chunk_bytes < CHUNK_BYTES_MIN {
        "chunks must have at least 64 KiB"
    } else if options.inline_bytes_max >= options.chunk_bytes {
        "the inline limit must be below the size of a chunk"
    } else {
        return Ok(());
    };
    Err(Error::new(ErrorKind::Internal, problem))
}

/// The most groups. Each costs a task and a tick on every node that has it.
const GROUPS_MAX: u32 = 4096;

/// The smallest chunk size, which is one block of an extent.
const CHUNK_BYTES_MIN: u32 = 64 * 1024;

// How this node reaches the others of its cluster, and is reached by them.

/// Starts to serve other nodes. Called once, before the start waits for any of them.
pub type Serve = Box<dyn FnOnce(Handlers) -> Result<()> + Send>;

pub struct ClusterNetwork {
    pub peers: Peers,
    /// The addresses of the other nodes, kept up to date from the system group.
    pub addresses: AddressBook,
    pub serve: Serve,
}

impl ClusterNetwork {
    /// Returns the network of a node that neither calls others nor is called.
    pub fn standalone() -> Self {
        Self {
            peers: Arc::new(NoPeers),
            addresses: AddressBook::new(BTreeMap::new()),
            serve: Box::new(|_handlers| Ok(())),
        }
    }
}
