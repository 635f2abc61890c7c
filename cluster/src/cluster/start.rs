//! Starts a node, alone or in a cluster. First the groups on this disk are opened, and then other nodes may call. Only
//! then does this node wait for them, because each node of a cluster that starts as a whole needs answers from a
//! majority of the others. Background work begins last. A waiting node already reports its status, and which nodes it
//! waits for.

mod addresses;
pub(crate) mod background;
mod tier_context;

use std::sync::Arc;
use std::time::Duration;

use onggi_storage_engine::StorageEngine;
use onggi_storage_engine::env::Environment;
use onggi_types::format::Level;
use tokio::sync::watch;

use crate::client::placement::{Placement, PlacementPublisher};
use crate::client::{
    MetadataClient, OpenViews, ProposalAdmission, Route, Routing, SystemReplica, with_metadata_handlers,
};
use crate::clock::{ClockSync, ClusterClock};
use crate::cluster::Cluster;
use crate::cluster::options::{self, ClusterNetwork, ClusterOptions};
use crate::cluster::start::addresses::refresh_during_start;
use crate::cluster::start::background::CurrentGroupStates;
use crate::data::encryption::Encryption;
use crate::data::{
    BlobQueues, DataNode, DataNodeOptions, DataOptions, JoinPlacement, LatencyMonitor, RepairRate, ReplicaMap,
    ReplicaSet, SweepOptions,
};
use crate::error::{Error, ErrorKind, Result};
use crate::format_level::FormatLevel;
use crate::gossip::LocalDisk;
use crate::hosts::Hosts;
use crate::id::{ClusterId, GroupId, NodeId};
use crate::membership::{Announcement, AnnouncementService, JoinService, Membership, address_news_handler, announce};
use crate::metadata::command::Change;
use crate::metadata::master_keys::MasterKeys;
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MetadataView;
use crate::metadata::volume::VolumeRecord;
use crate::metadata::{membership, volume};
use crate::peer::{AddressBook, Handlers, Method, Peers, SlowDisks};
use crate::placement::mover::{GoneNodes, LocalGroups, read_placement, replace_addresses};
use crate::placement::{LoadReporter, NodeComponents, SystemFeed, load_partition_map};
use crate::raft::{GroupSet, GroupSetOptions, Opening, SnapshotFiles, serve_groups, system_index};
use crate::recovery::positions_handler;

const LOSS_POLL: Duration = Duration::from_millis(250);

/// The identity of this node in its cluster.
pub struct MembershipOptions {
    pub cluster: ClusterId,
    pub master_key: MasterKeys,
    /// Set for the first node, which creates what does not exist yet. Every other node waits for it.
    pub founder: bool,
    /// Announced to the other nodes at a start, because they may still call this node at an old address.
    pub announcement: Option<Announcement>,
}

impl Cluster {
    /// Starts a cluster with only this node, which no other node will ever join. This is for tests and tools.
    pub async fn start(options: ClusterOptions, engine: StorageEngine) -> Result<Self> {
        Self::open(options, engine, ClusterNetwork::standalone(), None).await?.finish_start().await
    }

    /// Starts a member of a cluster. Returns when this node can serve requests.
    pub async fn start_member(
        options: ClusterOptions,
        engine: StorageEngine,
        network: ClusterNetwork,
        membership: MembershipOptions,
    ) -> Result<Self> {
        Self::open_member(options, engine, network, membership).await?.finish_start().await
    }

    /// Opens the groups on the disk and answers other nodes, without waiting for any of them.
    pub async fn open_member(
        options: ClusterOptions,
        engine: StorageEngine,
        network: ClusterNetwork,
        membership: MembershipOptions,
    ) -> Result<OpenMember> {
        Self::open(options, engine, network, Some(membership)).await
    }

    async fn open(
        options: ClusterOptions,
        engine: StorageEngine,
        network: ClusterNetwork,
        membership: Option<MembershipOptions>,
    ) -> Result<OpenMember> {
        let level = FormatLevel::new(options.newest_level);
        unless_level_too_new(&level, async {
            options::check(&options)?;
            level.read(engine.metadata_store()).await?;
            let ClusterNetwork { peers, addresses, serve } = network;
            let starting =
                StartingCluster::open(level.clone(), options, engine, (peers, addresses), membership).await?;
            serve(starting.handlers())?;
            let cluster = starting.cluster();
            starting.begin_gossip(&cluster);
            Ok(OpenMember { cluster, starting })
        })
        .await
    }
}

/// A node whose groups are open, and which answers other nodes. It can report its status, but cannot serve requests
/// yet.
pub struct OpenMember {
    cluster: Cluster,
    starting: StartingCluster,
}

impl OpenMember {
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Waits until this node can serve requests, and starts its background work. Without an answer from a majority it
    /// waits indefinitely.
    pub async fn finish_start(self) -> Result<Cluster> {
        let Self { cluster, starting } = self;
        let level = starting.level.clone();
        let local_groups = tokio::select! {
            biased;
            lost = wait_for_lost_log(&cluster) => Err(Error::new(ErrorKind::Conflict, lost)),
            placed = unless_level_too_new(&level, starting.wait_until_ready()) => placed,
            never = refresh_during_start(&starting.parts, &starting.addresses) => match never {},
        }?;
        // Nothing is served or deleted before the other hosts were asked for the time.
        starting.clock.update().await;
        starting.run(&cluster, local_groups);
        Ok(cluster)
    }
}

/// Waits until this node turns out to have lost acknowledged log entries, and returns the reason. Without this check
/// the start would wait for ever.
async fn wait_for_lost_log(cluster: &Cluster) -> String {
    loop {
        tokio::time::sleep(LOSS_POLL).await;
        if let Some(reason) = cluster.lost_log_reason() {
            return reason;
        }
    }
}

/// Runs `work`, but fails as soon as the cluster's format level is too new for this release. That error takes
/// precedence over any other that it causes, because the operator has to know it.
async fn unless_level_too_new<T>(level: &FormatLevel, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        biased;
        outgrown = level.wait_until_unsupported() => Err(outgrown),
        done = work => done,
    }
}

// Waits until a starting node can serve requests: it must know where everything is, and have opened the groups that it
// should have. If other nodes are away it waits for them, however long that takes. Its status can be asked meanwhile
// (`Cluster::groups_without_quorum`).

/// Interval for asking again while this node knows no leader of the system group.
const PLACEMENT_POLL: Duration = Duration::from_millis(50);

impl StartingCluster {
    /// Waits until this node knows the placement and has opened its groups. Returns the task that manages this node's
    /// groups from then on.
    pub async fn wait_until_ready(&self) -> Result<LocalGroups> {
        let mut local_groups = LocalGroups::new(self.parts.clone());
        if self.is_bootstrapping {
            self.bootstrap().await?;
            return Ok(local_groups);
        }
        // With the feed, the placement on this disk may be much older than its groups.
        if !self.parts.groups.system().uses_feed() {
            local_groups.reconcile().await?;
        }
        if self.membership.is_some() {
            tokio::select! {
                biased;
                opened = self.open_current_groups(&mut local_groups) => opened?,
                Err(refused) = self.announce() => return Err(refused),
                // This never ends.
                () = self.feed.clone().run_during_start() => {}
            }
        }
        Ok(local_groups)
    }

    async fn open_current_groups(&self, local_groups: &mut LocalGroups) -> Result<()> {
        let placement = self.first_placement().await?;
        // The placement may have been read on another disk, while the next read needs the leader's address.
        replace_addresses(&self.addresses, &placement);
        self.publisher.publish(placement);
        // The majority may have been lost again.
        while let Err(error) = local_groups.reconcile().await {
            if error.kind() != ErrorKind::Unavailable {
                return Err(error);
            }
            tokio::time::sleep(PLACEMENT_POLL).await;
        }
        Ok(())
    }

    async fn bootstrap(&self) -> Result<()> {
        let groups = &self.parts.groups;
        let map = load_partition_map(groups.system(), self.options.groups, self.engine.environment()).await?;
        groups.bootstrap_all(&map).await?;
        // This applies until the founder has recorded itself and the groups.
        self.publisher.publish(Arc::new(Placement::single_node(map, self.options.node)));
        Ok(())
    }

    /// Announces this node's address to the others, if it has one. Fails if they refuse it permanently.
    async fn announce(&self) -> Result<()> {
        let Some(announcement) = &self.announcement else { return Ok(()) };
        announce(&self.parts.peers, &self.addresses, self.options.node, announcement).await
    }

    /// Waits for the current placement. A new member knows nothing until another node has sent it the
    /// records, and one that was away may be far behind.
    async fn first_placement(&self) -> Result<Arc<Placement>> {
        let node = self.options.node;
        loop {
            match self.read_level_and_placement().await {
                Ok((cluster, Some(placement))) if placement.nodes.contains_key(&node) => {
                    self.level.observe(cluster)?;
                    return Ok(placement);
                }
                Err(error) if error.kind() != ErrorKind::Unavailable => return Err(error),
                _ => tokio::time::sleep(PLACEMENT_POLL).await,
            }
        }
    }

    async fn read_level_and_placement(&self) -> Result<(Level, Option<Arc<Placement>>)> {
        let metadata = &self.parts.metadata;
        let system = metadata.system_replica().clone();
        let read = move |view: &dyn MetadataView| {
            // With the feed, the placement is read once for the process. A new disk learns that while this read waits.
            let placement = if system.uses_feed() { None } else { Placement::read(view)? };
            Ok((membership::query::levels(view)?.cluster, placement, system_index(view)?))
        };
        let (level, placement, index) = metadata.read(Route::System, read).await?;
        let own = self.parts.groups.system();
        let is_followed = own.is_participating() && !own.is_stalled() && !own.uses_feed();
        let placement = match placement {
            None if own.uses_feed() => self.options.host.placement.read_linearizable(metadata).await?,
            // This was read on another disk. Later placements come from the own replica, and must not be older.
            Some(_) if is_followed && own.applied_index() < index => None,
            placement => placement.map(Arc::new),
        };
        Ok((level, placement))
    }
}

fn gossip_disk(parts: &NodeComponents, data: &DataNode) -> Arc<LocalDisk> {
    let NodeComponents { node, peers, placement, .. } = parts.clone();
    let spaces = data.spaces().clone();
    let conditions = data.conditions().clone();
    let state = Box::new(move || (spaces.local_space(), conditions.local_condition()));
    Arc::new(LocalDisk { node, peers, placement, state })
}

/// Returns the callback with which this node joins the placement of a volume once it has all of the volume's data.
fn join_placement_callback(parts: &NodeComponents) -> JoinPlacement {
    let node = parts.node;
    let metadata = parts.metadata.clone();
    Arc::new(move |number, expected| {
        let metadata = metadata.clone();
        Box::pin(async move {
            let record = metadata.read(Route::System, move |view| volume::volume(view, number)).await?;
            let Some(change) = record.and_then(|record| join_command(node, &expected, &record)) else {
                let context = format!("the disks of volume {} have changed", number.0);
                return Err(Error::new(ErrorKind::Conflict, context));
            };
            match metadata.commit(Change::System(change)).await? {
                Outcome::Done => Ok(()),
                other => Err(Error::new(ErrorKind::Conflict, format!("volume {}: {other:?}", number.0))),
            }
        })
    })
}

/// Returns the command with which `node` joins a volume, unless the volume has changed since the node began to compare
/// it. That includes a target that has changed back: while the node was not in it, the comparison skipped blobs, and
/// writers sent it none.
fn join_command(node: NodeId, compared: &ReplicaSet, current: &VolumeRecord) -> Option<SystemChange> {
    let is_unchanged = ReplicaSet::from(current) == *compared;
    is_unchanged.then_some(SystemChange::JoinPlacement { volume: current.volume, node, expected_step: compared.step })
}

// A node that is starting. All of its components are created and connected here before any of them runs. `background`
// starts the background work.

pub(crate) struct StartingCluster {
    pub options: ClusterOptions,
    pub engine: Arc<StorageEngine>,
    pub level: FormatLevel,
    pub addresses: AddressBook,
    pub parts: NodeComponents,
    pub publisher: PlacementPublisher,
    pub data: DataNode,
    pub replicas: watch::Sender<Arc<ReplicaMap>>,
    pub load_reporter: LoadReporter,
    pub gone_nodes: GoneNodes,
    pub latency: LatencyMonitor,
    pub hosts: Hosts,
    pub gossip_disk: Arc<LocalDisk>,
    pub clock: ClockSync,
    pub feed: SystemFeed,
    pub membership: Option<Membership>,
    pub announcement: Option<Announcement>,
    /// Set if this node creates what does not exist yet. Otherwise it waits for it.
    pub is_bootstrapping: bool,
    routing: Routing,
    admission: ProposalAdmission,
    views: OpenViews,
}

impl StartingCluster {
    /// Opens the groups on this disk.
    pub async fn open(
        level: FormatLevel,
        options: ClusterOptions,
        engine: StorageEngine,
        (peers, addresses): (Peers, AddressBook),
        membership: Option<MembershipOptions>,
    ) -> Result<Self> {
        let environment = engine.environment().clone();
        let slow_disks = SlowDisks::new(options.node, peers, options.host.slow_reports.clone());
        let peers: Peers = slow_disks.clone();
        let queues = BlobQueues::new(environment.clock.clone(), options.sweep_grace);
        let hosts = Hosts::new(options.host.clone());
        let repair_rate = Arc::new(RepairRate::new(&options.repair, hosts.clone()));
        // A founder whose database was replaced has an empty one, too.
        let is_replaced = engine.log_store().state(GroupId::SYSTEM.0)?.promised.is_some();
        let may_bootstrap = !is_replaced && membership.as_ref().is_none_or(|membership| membership.founder);
        let group_options = GroupSetOptions {
            node: options.node,
            cluster_name: options.name.clone(),
            raft: options.raft.clone(),
            peers: peers.clone(),
            log_store: engine.log_store().clone(),
            metadata_store: engine.metadata_store().clone(),
            snapshot_files: SnapshotFiles::from_engine(&engine),
            blob_changes: queues.changes(),
            health: engine.disk().health().clone(),
            level: level.clone(),
            repair_rate: repair_rate.clone(),
            read_ahead: Arc::default(),
        };
        let groups =
            GroupSet::open(group_options, if may_bootstrap { Opening::Bootstrap } else { Opening::Join }).await?;
        let known = read_placement(groups.system()).await?;
        // Founding is only allowed while this node is the only voter, because then the records here are complete. In a
        // cluster of several nodes, the records on this disk may be out of date. A group that is missing here may have
        // moved away, and would exist twice if it were created again.
        let is_sole_voter = groups.system().voters().into_iter().eq([options.node]);
        let is_bootstrapping = may_bootstrap && is_sole_voter && !known.as_ref().is_some_and(Placement::is_recorded);
        let (publisher, placement) = PlacementPublisher::new(known.unwrap_or_else(Placement::unknown));

        let clock = ClusterClock::new(environment.clock.clone(), options.host.time.clone());
        let clock_sync =
            ClockSync::open(clock.clone(), &engine, options.node, peers.clone(), placement.clone(), level.clone())
                .await;
        let admission = ProposalAdmission::new(engine.disk().health().clone(), clock.clone());
        let replicas = &options.host.system_replicas;
        let system = SystemReplica::new(&groups, replicas, peers.clone(), level.clone(), options.feed_hosts_min);
        let routing =
            Routing::new(options.node, groups.clone(), system, placement.clone(), peers.clone(), level.clone());
        let metadata = MetadataClient::new(
            routing.clone(),
            environment.random.clone(),
            clock.clone(),
            admission.clone(),
            options.host.clone(),
            options.proposals_in_flight_max,
            options.spread_buckets,
        );
        let parts = NodeComponents { node: options.node, groups, placement, metadata, peers };
        let feed = SystemFeed::new(&parts, addresses.clone(), options.copies_system_to_every_disk);
        let (replicas, replica_watch) = watch::channel(options.host.replica_maps.get(parts.placement.current()));
        let latency =
            LatencyMonitor::new(options.node, engine.disk().health().clone(), slow_disks, replica_watch.clone());
        let data = DataNode::new(DataNodeOptions {
            node: options.node,
            device: options.device,
            health: engine.disk().health().clone(),
            chunks: engine.chunk_store().clone(),
            metadata: engine.metadata_store().clone(),
            // Use the cluster clock, because blob ids contain their creation time, on which the sweep relies.
            environment: Environment { clock: Arc::new(clock), ..environment.clone() },
            peers: parts.peers.clone(),
            replicas: replica_watch,
            gossip: options.host.gossip.clone(),
            level: level.clone(),
            states: Arc::new(CurrentGroupStates::new(&parts)),
            tiers: Arc::new(parts.clone()),
            tier_options: options.tiers.clone(),
            queues,
            data: DataOptions {
                inline_bytes_max: options.inline_bytes_max,
                chunk_bytes: options.chunk_bytes,
                compression: options.compression,
                shard_bytes_min: options.shard_bytes_min,
                background_bodies_max: options.background_bodies_max,
                code: options.code,
                encryption: options.encryption.clone().map(|options| Encryption { options, level: level.clone() }),
                external_source: options.external_source.with_remotes(parts.metadata.remotes()),
            },
            repair_interval: options.repair.pass_interval,
            repair_rate,
            sweep: SweepOptions { interval: options.sweep_interval, grace: options.sweep_grace },
            join_placement: join_placement_callback(&parts),
        });
        let announcement = membership.as_ref().and_then(|membership| membership.announcement.clone());
        let membership = membership.map(|MembershipOptions { cluster, master_key, .. }| {
            Membership::new(cluster, master_key, parts.metadata.clone(), environment)
        });
        let load_reporter = LoadReporter::new(parts.clone());
        let gone_nodes = GoneNodes::default();
        let gossip_disk = gossip_disk(&parts, &data);
        Ok(Self {
            options,
            engine: Arc::new(engine),
            level,
            addresses,
            parts,
            publisher,
            data,
            replicas,
            load_reporter,
            gone_nodes,
            latency,
            hosts,
            gossip_disk,
            clock: clock_sync,
            feed,
            membership,
            announcement,
            is_bootstrapping,
            routing,
            admission,
            views: OpenViews::default(),
        })
    }

    /// Returns the handlers for calls from other nodes.
    pub fn handlers(&self) -> Handlers {
        let NodeComponents { groups, placement, .. } = &self.parts;
        let handlers = Handlers::new().with(Method::HOST_STATE, self.options.host.handler());
        let handlers = handlers.with(Method::GOSSIP, self.options.host.gossip.handler());
        let positions = positions_handler(self.engine.clone(), placement.clone());
        let handlers = handlers.with(Method::REPLICA_POSITIONS, positions);
        let handlers = self.gone_nodes.handlers(self.data.handlers(self.latency.handlers(handlers)));
        let handlers = self.clock.handlers(handlers);
        let handlers = serve_groups(groups, LoadReporter::handlers(groups, placement, handlers));
        let handlers = self.feed.handlers(handlers);
        let handlers =
            with_metadata_handlers(handlers, self.routing.clone(), self.admission.clone(), self.views.clone());
        let Some(membership) = &self.membership else { return handlers };
        let handlers = handlers.with(Method::ADDRESS_NEWS, address_news_handler(self.addresses.clone()));
        let announcements = AnnouncementService::new(membership.clone(), self.addresses.clone());
        handlers.with(Method::JOIN, JoinService::new(membership.clone())).with(Method::ANNOUNCE, announcements)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::VolumeId;

    #[test]
    fn a_disk_does_not_join_a_volume_whose_target_has_changed_and_changed_back() {
        let node = NodeId(2);
        let at_step = |step: u64| VolumeRecord {
            target: vec![node],
            step,
            ..VolumeRecord::settled(VolumeId(1), vec![NodeId(1)], 0)
        };
        let compared = ReplicaSet::from(&at_step(2));
        let command = join_command(node, &compared, &at_step(2));
        assert!(matches!(command, Some(SystemChange::JoinPlacement { expected_step: 2, .. })));
        // Step 3 chose another disk, and step 4 chose this one again.
        assert!(join_command(node, &compared, &at_step(4)).is_none());
    }
}
