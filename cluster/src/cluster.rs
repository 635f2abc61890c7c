//! Cluster: this node's part of the replicated metadata and of the stored bytes. This module starts and stops the
//! groups, clients and background tasks in the right order, and reports their status.

mod options;
mod start;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use onggi_storage_engine::StorageEngine;
use onggi_tasks::jobs::Jobs;
use onggi_types::format::Level;
use onggi_types::layout::{Code, Tolerance};

use crate::client::MetadataClient;
use crate::client::disk_roles::Tier;
use crate::client::placement::{Placement, PlacementView};
use crate::clock::ClusterClock;
use crate::data::{DataClient, DataNode, Device, ReplicationStatus, SweepStatus, ask_fill_report};
use crate::error::Result;
use crate::gossip::LocalDisk;
use crate::hosts::ThisHost;
use crate::id::{GroupId, NodeId};
use crate::jobs::lifecycle::{LifecycleJob, LifecycleStatus};
use crate::membership::Membership;
use crate::metadata::membership::NodeState;
use crate::peer::{AddressBook, PeerError, Peers};
use crate::placement::mover::{GoneNodes, targets};
use crate::placement::planner::{GroupView, NodeView};
use crate::placement::{Inventory, LoadReporter, Progress, Safety, SafetyOptions};
use crate::raft::work::GroupOperations;
use crate::raft::{Group, GroupSet, GroupStatus};

pub use self::options::ClusterOptions;
pub use self::start::{MembershipOptions, OpenMember};
#[cfg(test)]
pub(crate) use crate::placement::replica_map;
pub use options::{ClusterNetwork, Serve};

#[derive(Clone, Debug)]
pub struct ClusterStatus {
    pub node: NodeId,
    pub partition_epoch: u64,
    pub groups: Vec<GroupStatus>,
    pub sweep: SweepStatus,
    pub replication: ReplicationStatus,
    pub lifecycle: LifecycleStatus,
    /// Whether moves of groups are suspended, because too many nodes appear to be lost at once. Set only on the leader
    /// of the system group.
    pub is_repair_suspended: bool,
    /// Format level of the data that this node writes for other nodes.
    pub level: Level,
}

/// A group without a quorum, as far as this node can tell. It can neither decide changes nor answer reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupWithoutQuorum {
    pub group: GroupId,
    /// Voters that do not answer.
    pub unreachable_voters: Vec<NodeId>,
}

/// A handle to this node's part of the cluster. Clones are cheap and share the same state.
#[derive(Clone)]
pub struct Cluster {
    inner: Arc<ClusterParts>,
}

struct ClusterParts {
    node: NodeId,
    peers: Peers,
    addresses: AddressBook,
    placement: PlacementView,
    groups: Arc<GroupSet>,
    metadata: MetadataClient,
    lifecycle: LifecycleJob,
    load_reporter: LoadReporter,
    membership: Option<Membership>,
    data: DataNode,
    engine: Arc<StorageEngine>,
    is_repair_suspended: Arc<AtomicBool>,
    gone_nodes: GoneNodes,
    host: ThisHost,
    gossip_disk: Arc<LocalDisk>,
    code: Code,
    tolerance: Tolerance,
    jobs: Jobs,
}

impl Cluster {
    pub fn metadata(&self) -> MetadataClient {
        self.inner.metadata.clone()
    }

    pub fn clock(&self) -> &ClusterClock {
        self.inner.metadata.clock()
    }

    pub fn data(&self) -> DataClient {
        self.inner.data.client().clone()
    }

    /// Returns the component that reports the load of each group, and splits groups.
    pub fn load_reporter(&self) -> &LoadReporter {
        &self.inner.load_reporter
    }

    /// Returns the bytes that compression saves in the whole cluster, as of the last survey. It never waits.
    pub fn compression_saved_bytes(&self) -> u64 {
        self.inner.load_reporter.compression_saved_bytes()
    }

    /// Returns `None` if the cluster was started without an identity.
    pub fn membership(&self) -> Option<&Membership> {
        self.inner.membership.as_ref()
    }

    /// Whether `node` is probably reachable, judging by recent messages from it.
    pub fn is_up(&self, node: NodeId) -> bool {
        node == self.inner.node || self.inner.peers.is_up(node)
    }

    /// Whether the disk of `node`, which may be this node, hangs or is much slower than others, and is avoided.
    pub fn is_slow(&self, node: NodeId) -> bool {
        self.inner.peers.is_slow(node)
    }

    /// Whether this node reaches a majority of the system group's voters. Without it, a node can answer almost nothing,
    /// even if it still knows a leader, because every request looks up its user in this group.
    pub fn reaches_majority(&self) -> bool {
        self.system_replica().majority_is_up()
    }

    /// Returns the replica of the system group that this node uses. In a large cluster, it may be on another disk.
    pub(crate) fn system_replica(&self) -> Arc<Group> {
        self.inner.metadata.system_replica().replica()
    }

    /// Returns the groups that have a replica on this node but no quorum.
    pub fn groups_without_quorum(&self) -> Vec<GroupWithoutQuorum> {
        let mut groups = self.inner.groups.all();
        groups[0] = self.system_replica();
        let without_majority = groups.iter().filter(|group| !group.majority_is_up());
        let describe = |group: &Arc<Group>| GroupWithoutQuorum {
            group: group.id(),
            unreachable_voters: group.voters().into_iter().filter(|voter| !self.is_up(*voter)).collect(),
        };
        without_majority.map(describe).collect()
    }

    /// Returns why this node cannot remain a member, if it or another node lost log entries that were acknowledged.
    pub fn lost_log_reason(&self) -> Option<String> {
        let groups = self.inner.groups.all();
        if let Some((group, entry)) = groups.iter().find_map(|group| Some((group.id(), group.overwritten_entry()?))) {
            return Some(format!(
                "disk {} has acknowledged changes that its leader lacks (group {}, near entry {entry}): a member was \
                 started from an old copy of its data directory. Keep this directory, which may have the only copy",
                self.inner.node.0, group.0
            ));
        }
        let (group, entry) = groups.iter().find_map(|group| Some((group, group.lost_entry()?)))?;
        let end = group.status().last_log_index.unwrap_or(0);
        Some(format!(
            "disk {} lost data that it had confirmed to other disks: its log of group {} ends at entry {end}, but the \
             leader continues after entry {entry}. It was started from an old copy of its data directory, or its device \
             lost synced data",
            self.inner.node.0,
            group.id().0
        ))
    }

    /// Whether some group has no other voter than this node.
    pub fn is_only_voter(&self) -> bool {
        self.inner.groups.all().iter().any(|group| group.is_only_voter())
    }

    /// Returns whether this node has a replica that is not in its status yet, because the install of a large snapshot
    /// must end first.
    pub fn has_late_groups(&self) -> bool {
        self.inner.groups.has_late_groups()
    }

    /// Whether the database has ever been replaced. Nothing else makes a node lose the log of the system group.
    pub fn was_database_replaced(&self) -> bool {
        self.inner.engine.log_store().state(GroupId::SYSTEM.0).is_ok_and(|state| state.promised.is_some())
    }

    /// Returns whether all groups that belong on this node are open, and again have all entries that this node had
    /// acknowledged before it lost their logs.
    pub async fn has_caught_up(&self) -> bool {
        let placement = self.placement();
        let local_groups =
            placement.known_groups().filter(|group| placement.replicas(*group).contains(&self.inner.node));
        for group in local_groups.chain([GroupId::SYSTEM]).collect::<Vec<_>>() {
            match self.inner.groups.find(group) {
                Some(replica) if !replica.is_behind_promise().await => {}
                _ => return false,
            }
        }
        true
    }

    /// Returns the other nodes and their peer addresses.
    pub fn peer_addresses(&self) -> Vec<(NodeId, String)> {
        let nodes = self.inner.addresses.nodes().into_iter().filter(|node| *node != self.inner.node);
        nodes.filter_map(|node| Some((node, self.inner.addresses.get(node)?.address))).collect()
    }

    /// Returns why `node` does not answer: the error of the last attempt to call it.
    pub fn last_peer_error(&self, node: NodeId) -> Option<PeerError> {
        self.inner.peers.last_error(node)
    }

    /// Returns how far the clock of `node` is ahead of this node's clock, or `None` if `node` has not reported its
    /// time.
    pub fn clock_ahead_ms(&self, node: NodeId) -> Option<i64> {
        if node == self.inner.node {
            return Some(0);
        }
        if !self.is_up(node) {
            return None;
        }
        let placement = self.placement();
        let host_of = |node: NodeId| placement.nodes.get(&node).map(|record| record.host);
        let host = host_of(node)?;
        if host_of(self.inner.node) == Some(host) { Some(0) } else { self.clock().host_ahead_ms(host) }
    }

    /// Returns the nodes, the groups and the partition map, as far as this node knows them.
    pub fn placement(&self) -> Arc<Placement> {
        self.inner.placement.current()
    }

    pub fn engine(&self) -> &StorageEngine {
        &self.inner.engine
    }

    #[cfg(test)]
    pub(crate) fn groups(&self) -> &GroupSet {
        &self.inner.groups
    }

    pub fn status(&self) -> ClusterStatus {
        let mut groups = self.inner.groups.status();
        // The system group comes first. A failure of this disk's own replica counts even if another one is used.
        groups[0] = GroupStatus { failure: groups[0].failure.take(), ..self.system_replica().status() };
        ClusterStatus {
            node: self.inner.node,
            partition_epoch: self.inner.placement.current().map.epoch(),
            groups,
            sweep: self.inner.data.sweep_status(),
            replication: self.inner.data.replication_status(),
            lifecycle: self.inner.lifecycle.status(),
            is_repair_suspended: self.inner.is_repair_suspended.load(Ordering::Relaxed),
            level: self.inner.metadata.level(),
        }
    }

    /// Returns the operations of the last minute for each group that this node leads.
    pub fn group_loads(&self) -> Vec<GroupOperations> {
        self.inner.groups.all().iter().filter_map(|group| group.work()).collect()
    }

    /// Returns which failures the cluster can tolerate at this moment, as far as this node knows.
    pub fn safety(&self) -> Safety {
        let spaces = self.inner.data.spaces();
        let rate = self.inner.groups.repair_rate().expected(self.inner.data.repaired_bytes_per_second());
        Safety::compute(
            &self.placement(),
            self.safety_options(rate),
            |node| self.inner.data.conditions().get(node),
            |node| spaces.get(node),
        )
    }

    /// Returns the disks and the settings, from which a change to the cluster can be planned.
    pub fn inventory(&self) -> Inventory {
        let spaces = self.inner.data.spaces();
        Inventory::collect(
            &self.placement(),
            self.safety_options(self.inner.groups.repair_rate().expected(0)),
            |node| self.inner.data.conditions().get(node),
            |node| spaces.get(node),
        )
    }

    fn safety_options(&self, repair_bytes_per_second: u64) -> SafetyOptions {
        SafetyOptions { code: self.inner.code, tolerance: self.inner.tolerance, repair_bytes_per_second }
    }

    /// Returns whether groups prefer this node's disk.
    pub fn is_fast(&self) -> bool {
        self.placement().role(self.inner.node).tier == Tier::Fast
    }

    /// Returns the device of this node's data directory, if it is known.
    pub fn device(&self) -> Option<Device> {
        self.inner.data.conditions().device()
    }

    /// Returns this node's current rate limit for repairs while it serves clients.
    pub fn repair_limit_bytes_per_second(&self) -> u64 {
        self.inner.groups.repair_rate().bytes_per_second()
    }

    pub fn this_host(&self) -> &ThisHost {
        &self.inner.host
    }

    /// Returns what remains to be copied until every group is on its target nodes, as reported by the nodes that
    /// answer.
    pub async fn progress(&self) -> Result<Progress> {
        let placement = self.placement();
        let members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
        let calls = members.map(|record| record.node).map(async |node| {
            let report = if node == self.inner.node {
                Ok(self.inner.data.fill_report())
            } else {
                ask_fill_report(&self.inner.peers, node).await
            };
            // A node that does not answer is left out.
            report.ok().map(|report| (node, report))
        });
        let (reports, gone) = tokio::join!(join_all(calls), self.gone_nodes());
        let reports = reports.into_iter().flatten().collect();
        let nodes = placement.nodes.values();
        let nodes =
            nodes.map(|record| NodeView::in_placement(&placement, record, !gone.contains(&record.node))).collect();
        let groups = placement.groups.values().map(GroupView::from_record).collect();
        let planned = targets(nodes, groups, placement.clone()).await?;
        Ok(Progress::compute(&placement, &planned, &reports))
    }

    /// Returns the nodes that count as lost, so that their data is copied to others. The leader of the system group
    /// decides this.
    async fn gone_nodes(&self) -> Vec<NodeId> {
        match self.system_replica().leader_hint() {
            Some(leader) if leader != self.inner.node => {
                GoneNodes::ask(&self.inner.peers, leader).await.unwrap_or_default()
            }
            _ => self.inner.gone_nodes.current(),
        }
    }

    /// Whether a node on another host is up, which can serve requests that this node does not.
    pub fn has_other_hosts_up(&self) -> bool {
        let placement = self.inner.placement.current();
        let host = placement.nodes.get(&self.inner.node).map(|record| record.host);
        let others = placement.nodes.values().filter(|record| Some(record.host) != host);
        others.filter(|record| record.state != NodeState::Removed).any(|record| self.inner.peers.is_up(record.node))
    }

    /// Tries to transfer leadership of the groups that this node leads to the voters that are up and have the most of
    /// the log, within `limit`. Call it before stopping a node: a group whose leader disappears has to wait for an
    /// election. Voters on other hosts come first, because the other disks of this host may be stopping too.
    pub async fn transfer_leadership(&self, limit: Duration) {
        let placement = self.placement();
        let host_of = |node: NodeId| placement.nodes.get(&node).map(|record| record.host);
        let is_on_this_host = |node: NodeId| host_of(node) == host_of(self.inner.node);
        let led = self.inner.groups.all().into_iter().filter(|group| group.is_leader());
        let transfers = led.filter_map(|group| {
            let is_eligible = |voter: &NodeId| *voter != self.inner.node && self.is_up(*voter) && !self.is_slow(*voter);
            let others = group.voters().into_iter().filter(is_eligible);
            // Under load every voter lacks the last entries. The successor still catches up, since the leader accepts
            // no new ones.
            let rank = |voter: NodeId| Some((is_on_this_host(voter), group.entries_behind(voter)?, voter));
            let (_, _, successor) = others.filter_map(rank).min()?;
            Some(async move { group.transfer_leader(successor, limit).await })
        });
        for error in join_all(transfers).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "could not transfer the leadership of a group");
        }
    }

    /// Stops everything in the reverse order of the start. A second call does nothing. Requests in progress should have
    /// ended before.
    pub async fn stop(&self) {
        self.inner.host.gossip.leave(&self.inner.gossip_disk);
        // Without a majority, each read or proposal of a job is retried for seconds, and a job may make hundreds before it
        // looks at its token.
        self.inner.groups.begin_stop();
        self.inner.jobs.stop().await;
        self.inner.groups.stop().await;
        if let Err(error) = self.inner.engine.close().await {
            tracing::error!(%error, "the storage engine did not close cleanly");
        }
    }
}

#[cfg(test)]
mod cluster_test;
#[cfg(test)]
mod members_test;
#[cfg(test)]
mod tiers_test;

#[cfg(test)]
mod tests {
    use crate::client::Route;
    use crate::client::placement::Placement;
    use crate::error::ErrorKind;
    use crate::testing::{TestEngine, start};

    #[tokio::test(flavor = "multi_thread")]
    async fn a_job_that_goes_on_reading_does_not_delay_the_stop() {
        let engine = TestEngine::new();
        let cluster = start(&engine).await;
        let (sender, mut errors) = tokio::sync::mpsc::channel(1);
        cluster.inner.jobs.spawn("late reader", (cluster.metadata(), sender), |(metadata, sender), stop| async move {
            stop.cancelled().await;
            let read = metadata.read(Route::System, |view| Placement::read(view)).await;
            let _sent = sender.try_send(read.err().map(|error| error.kind()));
        });
        cluster.stop().await;
        assert_eq!(errors.recv().await, Some(Some(ErrorKind::Unavailable)));
    }
}
