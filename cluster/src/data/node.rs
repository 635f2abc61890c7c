//! This node's part of the data path: creates its components in order, and connects them.

use std::sync::Arc;
use std::time::Duration;

use onggi_storage_engine::chunk_store::ChunkStore;
use onggi_storage_engine::disk::Health;
use onggi_storage_engine::env::Environment;
use onggi_storage_engine::metadata_store::MetadataStore;
use onggi_tasks::jobs::supervise;
use onggi_types::layout::Code;
use tokio_util::sync::CancellationToken;

use super::blob_changes::BlobQueues;
use super::counters::{Counters, ReplicationStatus};
use super::group_state::GroupStates;
use super::remote_chunks::RemoteChunks;
use super::repair::{ChunkFetcher, Repairer, RepairerParts};
use super::{DataClient, DataClientParts, DataOptions};
use crate::data::disks::conditions::{Conditions, ConditionsParts, Device};
use crate::data::disks::free_space::DiskSpaces;
use crate::data::disks::volume_sizes::VolumeSizes;
use crate::data::garbage::references::BlobReferences;
use crate::data::garbage::{SweepOptions, SweepStatus, Sweeper, SweeperParts};
use crate::data::pre_volume::backfills::FillReport;
use crate::data::pre_volume::backfills::{self, Backfills};
use crate::data::pre_volume::passes::{Passes, PassesParts};
use crate::data::read::ReadBudget;
use crate::data::read::readers::Readers;
use crate::data::read::replica_reads::{ReplicaReads, ReplicaReadsOptions};
use crate::data::repair::RepairRate;
use crate::data::repair::holdings::Holdings;
use crate::data::repair::recoder::{FinishRecoding, Recoder};
use crate::data::repair::volume_lists::VolumeLists;
use crate::data::repair::volume_sync::{JoinPlacement, VolumeSync, VolumeSyncParts};
use crate::data::replica_map::ReplicaMapWatch;
use crate::data::tiers::{RemoteBlobs, TierContext, TierOptions, TierSweeper, TierSweeperParts};
use crate::data::write::inbound::Inbound;
use crate::data::write::open_blobs::OpenBlobs;
use crate::data::write::open_blobs::ReceivedBlobs;
use crate::data::write::write_rates::DiskWriteRates;
use crate::data::write::{Destination, DestinationParts};
use crate::format_level::FormatLevel;
use crate::gossip::Gossip;
use crate::id::NodeId;
use crate::peer::{Handlers, Method, Peers};

/// The dependencies and settings of a node's data path.
pub struct DataNodeOptions {
    pub node: NodeId,
    pub device: Option<Device>,
    pub health: Arc<Health>,
    pub chunks: ChunkStore,
    pub metadata: MetadataStore,
    pub environment: Environment,
    pub peers: Peers,
    pub replicas: ReplicaMapWatch,
    pub gossip: Gossip,
    pub level: FormatLevel,
    pub states: Arc<dyn GroupStates>,
    pub tiers: Arc<dyn TierContext>,
    pub tier_options: TierOptions,
    /// The queues that `apply` fills.
    pub queues: BlobQueues,
    pub data: DataOptions,
    pub sweep: SweepOptions,
    /// Interval for comparing all records with the chunks on this node, and for counting the sizes of the volumes.
    pub repair_interval: Duration,
    /// The rate limit of repairs, shared with everything else that is fetched from other nodes.
    pub repair_rate: Arc<RepairRate>,
    pub join_placement: JoinPlacement,
}

/// All components of a node's data path. Cheap to clone.
#[derive(Clone)]
pub struct DataNode {
    client: DataClient,
    inbound: Inbound,
    received: ReceivedBlobs,
    sweeper: Sweeper,
    repairer: Repairer,
    passes: Passes,
    volume_sync: VolumeSync,
    recoder: Recoder,
    conditions: Conditions,
    spaces: DiskSpaces,
    sizes: VolumeSizes,
    references: BlobReferences,
    backfills: Backfills,
    states: Arc<dyn GroupStates>,
    queues: BlobQueues,
    counters: Arc<Counters>,
}

impl DataNode {
    pub fn new(options: DataNodeOptions) -> Self {
        let DataNodeOptions { node, chunks, metadata, environment, peers, replicas, states, queues, .. } = options;
        let DataNodeOptions { device, health, data, sweep, repair_interval, repair_rate, join_placement, .. } = options;
        let clock = environment.clock.clone();
        let counters = Arc::new(Counters::default());
        let open_blobs = OpenBlobs::new(clock.clone(), sweep.grace);
        let received = ReceivedBlobs::new(clock.clone(), sweep.grace, open_blobs.clone());
        let backfills = Backfills::new(peers.clone());
        let remote = RemoteChunks::new(peers.clone());
        let references = BlobReferences::new(node, peers.clone(), replicas.clone(), states.clone());
        let large_bytes = data.shard_bytes_min * u64::from(Code::AUTO_DATA_SHARDS_MAX);
        let sizes =
            VolumeSizes::new(node, peers.clone(), chunks.clone(), replicas.clone(), repair_interval, large_bytes);
        let conditions = Conditions::new(ConditionsParts {
            node,
            device,
            health: health.clone(),
            chunks: chunks.clone(),
            metadata: metadata.clone(),
            repairs: queues.repairs.clone(),
            states: states.clone(),
            peers: peers.clone(),
            replicas: replicas.clone(),
            gossip: options.gossip.clone(),
        });
        let spaces = DiskSpaces::new(node, health, chunks.clone(), peers.clone(), replicas.clone(), options.gossip);
        let write_rates = DiskWriteRates::new(node, peers.clone());
        let holdings = Holdings { node, peers: peers.clone(), chunks: chunks.clone(), replicas: replicas.clone() };
        let readers = Readers::new(node, clock.clone(), peers.clone());

        let reads = ReplicaReads::new(ReplicaReadsOptions {
            node,
            chunks: chunks.clone(),
            metadata: metadata.clone(),
            remote: remote.clone(),
            replicas: replicas.clone(),
            level: options.level.clone(),
            repairs: queues.repairs.clone(),
            counters: counters.clone(),
        });
        let destination = Destination::new(DestinationParts {
            node,
            chunks: chunks.clone(),
            remote: remote.clone(),
            reads: reads.clone(),
            replicas: replicas.clone(),
            level: options.level,
            spaces: spaces.clone(),
            write_rates: write_rates.clone(),
            conditions: conditions.clone(),
            random: environment.random.clone(),
            repairs: queues.repairs.clone(),
            counters: counters.clone(),
            background_bodies_max: data.background_bodies_max,
            code: data.code,
        });
        let remote_blobs = RemoteBlobs::new(options.tiers, replicas.clone(), references.clone());
        let tier_sweeper = TierSweeper::new(TierSweeperParts {
            clock: clock.clone(),
            random: environment.random.clone(),
            blobs: remote_blobs.clone(),
            readers: readers.clone(),
            references: references.clone(),
            replicas: replicas.clone(),
            options: sweep,
            tier_options: options.tier_options,
        });
        let client = DataClient {
            inner: Arc::new(DataClientParts {
                environment,
                open_blobs: open_blobs.clone(),
                destination: Arc::new(destination),
                reads: reads.clone(),
                readers: readers.clone(),
                holdings: holdings.clone(),
                freed_queue: queues.freed.clone(),
                budget: ReadBudget::new(),
                remote_blobs,
                tier_sweeper: tier_sweeper.clone(),
                sizes: sizes.clone(),
                options: data,
            }),
        };
        let repairs = queues.repairs.clone();
        let inbound = Inbound::new(
            chunks.clone(),
            metadata.clone(),
            received.clone(),
            repairs,
            write_rates,
            replicas.clone(),
            counters.clone(),
        );
        let repairer = Repairer::new(RepairerParts {
            chunks: chunks.clone(),
            metadata: metadata.clone(),
            references: references.clone(),
            received: received.clone(),
            fetcher: ChunkFetcher::new(node, chunks.clone(), remote.clone(), replicas.clone(), repair_rate),
            peers: peers.clone(),
            spaces: spaces.clone(),
            queue: queues.repairs.clone(),
            counters: counters.clone(),
        });
        let passes = Passes::new(PassesParts {
            node,
            chunks: chunks.clone(),
            states: states.clone(),
            replicas: replicas.clone(),
            repairer: repairer.clone(),
            repairs: queues.repairs.clone(),
            schedule: queues.passes.clone(),
            interval: repair_interval,
        });
        let lists = VolumeLists {
            node,
            peers: peers.clone(),
            chunks: chunks.clone(),
            replicas: replicas.clone(),
            open_blobs: open_blobs.clone(),
            repairs: queues.repairs.clone(),
        };
        let recoder = Recoder {
            node,
            chunks: chunks.clone(),
            replicas: replicas.clone(),
            lists: lists.clone(),
            references: references.clone(),
            readers: readers.clone(),
            reads,
            repairer: repairer.clone(),
        };
        let volume_sync = VolumeSync::new(VolumeSyncParts {
            node,
            peers,
            chunks: chunks.clone(),
            replicas: replicas.clone(),
            repairer: repairer.clone(),
            references: references.clone(),
            lists,
            conditions: conditions.clone(),
            spaces: spaces.clone(),
            interval: repair_interval,
            join_placement,
        });
        let sweeper = Sweeper::new(SweeperParts {
            node,
            clock,
            chunks,
            replicas,
            states: states.clone(),
            references: references.clone(),
            remote,
            holdings,
            metadata,
            readers,
            spaces: spaces.clone(),
            open_blobs,
            received: received.clone(),
            freed: queues.freed.clone(),
            tiers: tier_sweeper,
            options: sweep,
        });
        Self {
            client,
            inbound,
            received,
            sweeper,
            repairer,
            passes,
            volume_sync,
            recoder,
            conditions,
            spaces,
            sizes,
            references,
            backfills,
            states,
            queues,
            counters,
        }
    }

    pub fn client(&self) -> &DataClient {
        &self.client
    }

    /// Adds the handlers for requests of other nodes.
    pub fn handlers(&self, handlers: Handlers) -> Handlers {
        let missing = backfills::handler(self.passes.clone(), self.states.clone());
        let node = self.clone();
        let report = backfills::fill_report_handler(move || node.fill_report());
        let handlers = self.repairer.share_shard_inbox(handlers);
        self.inbound
            .handlers(self.client.holdings().handlers(self.sizes.handlers(self.recoder.lists.handlers(handlers))))
            .with(Method::BLOB_MISSING, missing)
            .with(Method::BLOB_REFERENCES, self.references.handler())
            .with(Method::BLOB_READERS, self.client.readers().handler())
            .with(Method::DISK_SPACE, self.spaces.handler())
            .with(Method::DISK_CONDITION, self.conditions.handler())
            .with(Method::GROUP_STATUS, report)
    }

    /// Returns how much of its groups' data this node has.
    pub fn fill_report(&self) -> FillReport {
        FillReport::new(&self.passes, &self.counters)
    }

    /// Runs the background work until `stop`. Start it only when every group has applied its log.
    pub async fn run(self, stop: CancellationToken) {
        tokio::join!(
            supervise("sweep", &stop, || self.sweeper.clone().run(stop.clone())),
            supervise("tier sweep", &stop, || self.client.tier_sweeper().clone().run(stop.clone())),
            supervise("repair", &stop, || self.repairer.clone().run(stop.clone())),
            supervise("shard inbox", &stop, || self.repairer.clone().run_shard_inbox(stop.clone())),
            supervise("repair passes", &stop, || self.passes.clone().run(stop.clone())),
            supervise("volume sync", &stop, || self.volume_sync.clone().run(stop.clone())),
            supervise("disk space", &stop, || self.spaces.clone().run(stop.clone())),
            supervise("disk conditions", &stop, || self.conditions.clone().run(stop.clone())),
            supervise("volume sizes", &stop, || self.sizes.clone().run(stop.clone())),
        );
    }

    /// Computes this node's shards for volumes that change their code, until `stop`.
    pub async fn recode(self, finish: FinishRecoding, stop: CancellationToken) {
        self.recoder.run(finish, stop).await;
    }

    /// Runs the background work of a node that no other one will ever join, so that nothing can be fetched.
    pub async fn run_alone(self, stop: CancellationToken) {
        tokio::join!(self.sweeper.run(stop.clone()), self.client.tier_sweeper().clone().run(stop));
    }

    /// Returns the client that asks other nodes whether they have all bytes of a group.
    pub fn backfills(&self) -> Backfills {
        self.backfills.clone()
    }

    /// Returns what is known about the free space on all disks.
    pub fn spaces(&self) -> &DiskSpaces {
        &self.spaces
    }

    /// Returns what is known about the replicas on all disks.
    pub fn conditions(&self) -> &Conditions {
        &self.conditions
    }

    pub fn sizes(&self) -> &VolumeSizes {
        &self.sizes
    }

    #[cfg(test)]
    pub(super) fn repairer(&self) -> &Repairer {
        &self.repairer
    }

    #[cfg(test)]
    pub(super) fn lists(&self) -> &VolumeLists {
        &self.recoder.lists
    }

    #[cfg(test)]
    pub(super) fn queues(&self) -> &BlobQueues {
        &self.queues
    }

    #[cfg(test)]
    pub(super) fn passes(&self) -> &Passes {
        &self.passes
    }

    #[cfg(test)]
    pub(super) fn volume_sync(&self) -> &VolumeSync {
        &self.volume_sync
    }

    #[cfg(test)]
    pub(super) fn sweeper(&self) -> &Sweeper {
        &self.sweeper
    }

    pub fn sweep_status(&self) -> SweepStatus {
        self.sweeper.status()
    }

    pub fn repaired_bytes_per_second(&self) -> u64 {
        self.counters.repaired_bytes_per_second()
    }

    pub fn replication_status(&self) -> ReplicationStatus {
        let mut status = self.counters.status();
        status.receiving_blobs = self.received.count() as u64;
        status.repair.queued = self.queues.repairs.len() as u64;
        (status.repair.passes, status.repair.blobs_left, status.repair.bytes_left) = self.passes.status();
        status
    }
}
