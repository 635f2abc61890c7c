//! The background work of a node.

use std::sync::Arc;

use futures::future::BoxFuture;
use onggi_tasks::jobs::Jobs;
use onggi_types::layout::SpreadBuckets;

use crate::client::placement::Placement;
use crate::client::{MetadataClient, OpenViews, Route, bucket_steps};
use crate::cluster::options::ClusterOptions;
use crate::cluster::start::StartingCluster;
use crate::cluster::start::addresses::{keep_announced, refresh_without_leader};
use crate::cluster::{Cluster, ClusterParts};
use crate::data::{Backfills, DataNode, FinishRecoding, GroupState, GroupStates, LatencyMonitor, ReplicaMap};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId, VolumeId};
use crate::jobs::lifecycle::LifecycleJob;
use crate::jobs::{dropped_buckets, key_ranges, range_leftovers, reconciliation, transitions, trees};
use crate::membership::{KindReport, LevelReport};
use crate::metadata::command::Change;
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MetadataView;
use crate::metadata::volume::VolumeRecord;
use crate::metadata::{membership, volume};
use crate::placement::mover::{
    AutoSplit, GroupMover, HasBytes, LocalGroups, PlacementUpdater, Rebalancer, Splitter, VolumeRebalancer,
};
use crate::placement::{
    LoadReporter, NodeComponents, RangeBalancer, RangeLimits, RangePlacer, SystemFeed, replica_map,
};
use crate::raft::GroupSet;
use crate::store_view::StoreView;

impl StartingCluster {
    /// Returns the handle for the rest of the program, which works before the node can serve requests.
    pub fn cluster(&self) -> Cluster {
        let NodeComponents { node, groups, placement, metadata, peers } = self.parts.clone();
        let inner = ClusterParts {
            node,
            peers,
            addresses: self.addresses.clone(),
            placement,
            groups,
            lifecycle: LifecycleJob::new(metadata.clone()),
            metadata,
            load_reporter: self.load_reporter.clone(),
            membership: self.membership.clone(),
            data: self.data.clone(),
            engine: self.engine.clone(),
            is_repair_suspended: Arc::default(),
            gone_nodes: self.gone_nodes.clone(),
            host: self.options.host.clone(),
            gossip_disk: self.gossip_disk.clone(),
            code: self.options.code,
            tolerance: self.options.tolerance,
            jobs: Jobs::detached(),
        };
        Cluster { inner: Arc::new(inner) }
    }

    /// Starts the gossip. That cannot wait for the other jobs, because it tells a copy of a disk from the original.
    pub fn begin_gossip(&self, cluster: &Cluster) {
        if self.membership.is_none() {
            return;
        }
        let gossip = self.options.host.gossip.clone();
        gossip.join(&self.gossip_disk);
        cluster.inner.jobs.spawn_finite("gossip", (gossip, self.level.clone()), |(gossip, level), stop| async move {
            stop.run_until_cancelled(gossip.run(level)).await;
        });
    }

    pub fn run(self, cluster: &Cluster, local_groups: LocalGroups) {
        let Self {
            options,
            level,
            addresses,
            parts,
            publisher,
            data,
            replicas,
            load_reporter,
            gone_nodes,
            membership,
            ..
        } = self;
        let NodeComponents { node, groups, placement, metadata, peers } = parts.clone();
        let ClusterParts { jobs, lifecycle, is_repair_suspended, .. } = &*cluster.inner;
        let disk_kind = options.disk_kind;
        jobs.spawn("clock sync", self.clock, move |clock, stop| clock.run(disk_kind, stop));
        jobs.spawn_resumable("saving survey", load_reporter.clone(), LoadReporter::run_saving_surveys);
        // A cluster without membership records stays as it was founded, so there is nothing to follow.
        if membership.is_some() {
            let maps = options.host.replica_maps.clone();
            replicas.send_replace(maps.get(placement.current()));
            jobs.spawn_finite("replica map", placement.clone(), move |placement, stop| {
                maps.clone().follow(placement, replicas.clone(), stop)
            });
            jobs.spawn_resumable("system feed", self.feed, SystemFeed::run);
            jobs.spawn_resumable("view expiry", self.views, OpenViews::run_expiry);
            if let Some(announcement) = self.announcement {
                let state = (parts.clone(), addresses.clone(), announcement);
                jobs.spawn_finite("announcement", state, |(parts, book, announcement), stop| async move {
                    stop.run_until_cancelled(keep_announced(parts, book, announcement)).await;
                });
            }
            let shared = options.host.placement.clone();
            let updater =
                PlacementUpdater::new(groups.system().clone(), metadata.clone(), publisher, addresses.clone(), shared);
            jobs.spawn("placement", (updater, parts.clone(), addresses), |(updater, parts, book), stop| async move {
                tokio::select! {
                    biased;
                    () = updater.run(stop) => {}
                    never = refresh_without_leader(&parts, &book) => match never {},
                }
            });
            let report = LevelReport { node, metadata: metadata.clone(), level };
            jobs.spawn_finite("level report", report, LevelReport::run);
            let kind = KindReport { parts: parts.clone(), kind: disk_kind, engine: self.engine.clone() };
            jobs.spawn_resumable("kind report", kind, KindReport::run);
            jobs.spawn_resumable("disk latency", self.latency, LatencyMonitor::run);
            jobs.spawn("local groups", local_groups, LocalGroups::run);
            let volumes = VolumeRebalancer::new(
                parts.clone(),
                data.spaces().clone(),
                data.sizes().clone(),
                options.code,
                options.tolerance,
                options.host.clone(),
                options.mirror_after,
            );
            let view = placement.clone();
            jobs.spawn_resumable("hosts", self.hosts.clone(), move |hosts| {
                hosts.run(node, peers.clone(), view.clone())
            });
            let is_suspended = is_repair_suspended.clone();
            let rebalancer =
                Rebalancer::new(parts.clone(), volumes, self.hosts, options.gone_after, gone_nodes, is_suspended);
            spawn_placement_jobs(jobs, &options, parts.clone(), load_reporter, &data, rebalancer);
        } else {
            // No other node reads what this one writes.
            let _ = level.observe(level.newest());
            replicas.send_replace(Arc::new(standalone_replica_map(&placement.current(), node)));
        }
        let purge_interval = options.raft.purge_interval;
        jobs.spawn("group maintenance", groups.clone(), move |groups, stop| groups.maintain(purge_interval, stop));
        jobs.spawn("bucket janitor", metadata.clone(), bucket_steps::run_janitor);
        jobs.spawn_resumable("dropped buckets", metadata.clone(), dropped_buckets::run);
        spawn_range_jobs(jobs, &options, parts);
        jobs.spawn_resumable("lifecycle", lifecycle.clone(), LifecycleJob::run);
        jobs.spawn_resumable("transitions", (metadata.clone(), data.client().clone()), transitions::run);
        let retention = options.trees;
        jobs.spawn("drive retention", metadata.clone(), move |metadata, stop| trees::run(metadata, retention, stop));
        if membership.is_some() {
            jobs.spawn("data", data.clone(), DataNode::run);
            let finish = finish_recoding(node, metadata);
            jobs.spawn("recoder", data, move |data, stop| data.recode(finish.clone(), stop));
        } else {
            jobs.spawn("sweep", data, DataNode::run_alone);
        }
        tracing::info!(node = node.0, groups = groups.all().len(), "cluster started");
    }
}

/// Returns the replica map of a node that no other one will join. No rebalancer creates volumes for it, so it has one
/// that is not on record.
fn standalone_replica_map(placement: &Placement, node: NodeId) -> ReplicaMap {
    let map = replica_map(placement);
    if placement.volumes.is_empty() {
        map.with_volumes([&VolumeRecord::settled(VolumeId(1), vec![node], 0)])
    } else {
        map
    }
}

/// Starts the jobs that move, split and rebalance groups.
fn spawn_placement_jobs(
    jobs: &Jobs,
    options: &ClusterOptions,
    parts: NodeComponents,
    load_reporter: LoadReporter,
    data: &DataNode,
    rebalancer: Rebalancer,
) {
    let has_bytes = has_bytes(parts.groups.clone(), data.backfills());
    let group_mover = GroupMover::new(parts.clone(), has_bytes, data.spaces().clone(), data.conditions().clone());
    jobs.spawn_resumable("mover", group_mover, GroupMover::run);
    jobs.spawn_resumable("splitter", Splitter::new(parts.clone()), Splitter::run);
    let auto_split = AutoSplit {
        groups: parts.groups.clone(),
        placement: parts.placement.clone(),
        load_reporter,
        entries_max: options.group_entries_max,
        operations_max: options.group_operations_max,
        split_after: options.split_after,
    };
    jobs.spawn_resumable("auto split", auto_split, AutoSplit::run);
    jobs.spawn_resumable("rebalancer", rebalancer, Rebalancer::run);
}

/// Starts the jobs that split, merge and place key ranges.
fn spawn_range_jobs(jobs: &Jobs, options: &ClusterOptions, parts: NodeComponents) {
    let limits = RangeLimits {
        entries_max: options.range_entries_max,
        check_interval: options.range_check_interval,
        group_entries_max: options.group_entries_max,
        group_operations_max: options.group_operations_max,
        split_after: options.split_after,
        may_spread: !matches!(options.spread_buckets, SpreadBuckets::Never),
    };
    jobs.spawn_resumable("key ranges", RangePlacer { parts: parts.clone(), limits }, key_ranges::run);
    jobs.spawn_resumable("range reconciliation", parts.metadata.clone(), reconciliation::run);
    jobs.spawn_resumable("range leftovers", parts.metadata.clone(), range_leftovers::run);
    if limits.entries_max > 0 {
        jobs.spawn_resumable("range balancer", RangeBalancer { parts, limits }, RangeBalancer::run);
    }
}

/// Returns the check whether a learner has a group's data: all blobs that the log referenced when the check was first
/// made.
fn has_bytes(groups: Arc<GroupSet>, backfills: Backfills) -> HasBytes {
    Arc::new(move |node, group| {
        let last_index = groups.find(group).and_then(|group| group.status().last_log_index);
        backfills.is_complete(node, group, last_index.unwrap_or(0))
    })
}

fn finish_recoding(node: NodeId, metadata: MetadataClient) -> FinishRecoding {
    Arc::new(move |volume, target_step| {
        let metadata = metadata.clone();
        Box::pin(async move {
            match metadata.commit(Change::System(SystemChange::FinishRecoding { volume, node, target_step })).await? {
                Outcome::Done => Ok(()),
                other => Err(Error::new(ErrorKind::Conflict, format!("volume {}: {other:?}", volume.0))),
            }
        })
    })
}

// Gives the data path authoritative answers about a group: its current state, or that it is on other nodes.

pub(crate) struct CurrentGroupStates {
    node: NodeId,
    groups: Arc<GroupSet>,
    metadata: MetadataClient,
}

impl CurrentGroupStates {
    pub fn new(parts: &NodeComponents) -> Self {
        let NodeComponents { node, groups, metadata, .. } = parts.clone();
        Self { node, groups, metadata }
    }
}

impl GroupStates for CurrentGroupStates {
    fn current(&self, group: GroupId) -> BoxFuture<'static, Result<GroupState>> {
        let node = self.node;
        let metadata = self.metadata.clone();
        let is_local = self.groups.find(group).is_some();
        Box::pin(async move {
            if is_local {
                return Ok(GroupState::Local(metadata.current_view(group).await?));
            }
            let record = metadata.read(Route::System, move |view| membership::query::group(view, group)).await?;
            let is_elsewhere = |nodes: &[NodeId]| !nodes.is_empty() && !nodes.contains(&node);
            match record {
                Some(record) if is_elsewhere(&record.voters) && !record.target.contains(&node) => {
                    Ok(GroupState::Elsewhere)
                }
                _ => Err(Error::new(ErrorKind::Unavailable, format!("group {} is not open here yet", group.0))),
            }
        })
    }

    fn applied(&self, group: GroupId) -> Option<u64> {
        self.groups.find(group)?.status().applied_index
    }

    fn is_catching_up(&self, group: GroupId) -> bool {
        self.groups.find(group).is_some_and(|group| group.is_catching_up())
    }

    fn failed(&self) -> Vec<GroupId> {
        self.groups.all().iter().filter(|group| group.has_failed()).map(|group| group.id()).collect()
    }

    fn local(&self, group: GroupId) -> Result<StoreView> {
        self.groups.get(group)?.local_view()
    }

    fn volumes(&self, volumes: Vec<VolumeId>) -> BoxFuture<'static, Result<Vec<VolumeRecord>>> {
        let metadata = self.metadata.clone();
        Box::pin(async move {
            let read = move |view: &dyn MetadataView| {
                let records = volumes.iter().map(|number| volume::volume(view, *number));
                Ok(records.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
            };
            metadata.read(Route::System, read).await
        })
    }
}
