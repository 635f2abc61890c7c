//! Decides where groups should be, on the node that leads the system group. It decides when a node counts as gone, and
//! records the targets of `planner`, as many as `move_limits` allows. `group_mover` moves the groups there, and
//! `gone_nodes` suspends this when too many nodes are gone.
//!
//! Invariant: two rebalancers at once do no harm, because a target is only accepted if the record that it was made from
//! has not changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::blocking;
use crate::client::placement::Placement;
use crate::error::{Error, ErrorKind, Result};
use crate::hosts::Hosts;
use crate::id::{GroupId, HostId, NodeId};
use crate::metadata::command::Change;
use crate::metadata::membership::{GroupRecord, NodeRecord};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::system_change::SystemChange;
use crate::placement::NodeComponents;
use crate::placement::mover::gone_nodes::{self, GoneNodes};
use crate::placement::mover::move_limits;
use crate::placement::mover::volume_rebalancer::VolumeRebalancer;
use crate::placement::planner::{self, GroupView, Mirror, NodeState, NodeView};

const INTERVAL: Duration = Duration::from_secs(1);

/// After this time, volumes on a disk that does not answer are not counted on for new data.
const AWAY_AFTER: Duration = Duration::from_secs(5);

/// How long a disk may be down while others of its host are up, before its replicas are created elsewhere, unless the
/// host has marked it failed. The delay exists because the disks of a host do not start at the same moment.
const DISK_GONE_AFTER: Duration = Duration::from_secs(30);

/// Interval for repeating the warning that nothing is moved, because too many nodes look gone.
const SUSPENSION_WARNING_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// While neither the placement nor the state of a disk changes, the volumes are planned once in as many intervals as the
/// cluster has this many disks. Each plan visits all volumes, and asks all disks for their sizes.
const DISKS_PER_INTERVAL: usize = 100;

type Targets = BTreeMap<GroupId, Vec<NodeId>>;

#[derive(Clone)]
struct Planned {
    placement: Arc<Placement>,
    nodes: Vec<NodeView>,
    targets: Arc<Targets>,
}

/// The input of the last round for volumes.
#[derive(Clone)]
struct VolumeRound {
    placement: Arc<Placement>,
    nodes: Vec<NodeView>,
    away: BTreeSet<NodeId>,
    started_at: Instant,
}

impl VolumeRound {
    fn is_due_after(&self, last: &Self) -> bool {
        let pause = INTERVAL * (self.nodes.len() / DISKS_PER_INTERVAL) as u32;
        self.started_at >= last.started_at + pause
            || self.placement != last.placement
            || self.nodes != last.nodes
            || self.away != last.away
    }
}

#[derive(Clone)]
pub struct Rebalancer {
    parts: NodeComponents,
    hosts: Hosts,
    /// How long a node is down before its replicas are created elsewhere.
    gone_after: Duration,
    /// The nodes that count as gone, for other nodes that ask.
    gone_nodes: GoneNodes,
    /// Since when each node that is down has been down.
    down_since: BTreeMap<NodeId, Instant>,
    /// When each host of a mirror was last seen with all of its disks down.
    host_down_at: BTreeMap<HostId, Instant>,
    /// The last plan and its input, so that the same plan is not made twice.
    planned: Option<Planned>,
    is_suspended: Arc<AtomicBool>,
    next_suspension_warning: Option<Instant>,
    volumes: VolumeRebalancer,
    last_volume_round: Option<VolumeRound>,
}

impl Rebalancer {
    /// Creates the rebalancer. It sets `is_suspended` while nothing is moved because too many nodes look gone. That
    /// flag is always `false` on a node that does not lead the system group.
    pub fn new(
        parts: NodeComponents,
        volumes: VolumeRebalancer,
        hosts: Hosts,
        gone_after: Duration,
        gone_nodes: GoneNodes,
        is_suspended: Arc<AtomicBool>,
    ) -> Self {
        Self {
            parts,
            hosts,
            gone_after,
            gone_nodes,
            down_since: BTreeMap::new(),
            host_down_at: BTreeMap::new(),
            planned: None,
            is_suspended,
            next_suspension_warning: None,
            volumes,
            last_volume_round: None,
        }
    }

    /// Runs until dropped.
    pub async fn run(mut self) {
        loop {
            if self.parts.groups.system().is_leader() {
                let placement = self.parts.placement.current();
                if let Err(error) = self.rebalance(&placement).await {
                    tracing::warn!(%error, "cannot move groups; trying again");
                }
            } else {
                // The next leader finds out for itself.
                self.down_since.clear();
                self.volumes.stop_leading();
                self.last_volume_round = None;
                self.gone_nodes.set(Vec::new());
                self.resume_moves();
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn rebalance(&mut self, placement: &Arc<Placement>) -> Result<()> {
        if !placement.is_recorded() || placement.nodes.is_empty() {
            return Ok(());
        }
        let nodes: Vec<NodeView> = placement.nodes.values().map(|record| self.node_view(placement, record)).collect();
        let groups: Vec<GroupView> = placement.groups.values().map(GroupView::from_record).collect();
        if let Some(reason) = gone_nodes::suspension_reason(&nodes, &groups) {
            self.gone_nodes.set(Vec::new());
            self.suspend_moves(&reason);
            return Ok(());
        }
        // Progress reports repeat the plan, so they need the same view of the nodes.
        let for_groups = self.with_reachable_hosts(placement, nodes.clone());
        self.gone_nodes.set(for_groups.iter().filter(|view| !view.up).map(|view| view.node).collect());
        self.resume_moves();
        let is_away = |since: &Instant| since.elapsed() >= AWAY_AFTER;
        let away = self.down_since.iter().filter(|(_, since)| is_away(since)).map(|(node, _)| *node).collect();
        let round = VolumeRound { placement: placement.clone(), nodes, away, started_at: Instant::now() };
        if self.last_volume_round.as_ref().is_none_or(|last| round.is_due_after(last)) {
            self.volumes.rebalance(placement, &round.nodes, &round.away).await?;
            self.last_volume_round = Some(round);
        }
        let targets = self.plan(placement, for_groups, groups).await?;

        let down: BTreeSet<NodeId> = self.down_since.keys().copied().collect();
        for (record, target) in move_limits::next_targets(placement, &targets, &down) {
            self.set_target(record, target).await?;
        }
        Ok(())
    }

    /// In a mirror without a tiebreaker, a host counts as up only while it answers. Otherwise groups that the survivor
    /// has taken over would wait for the other host with a single voter. No vote is lost by this, because the planner
    /// never takes one from a host that is down.
    fn with_reachable_hosts(&mut self, placement: &Placement, mut nodes: Vec<NodeView>) -> Vec<NodeView> {
        if Mirror::find(placement, &nodes).is_none_or(|mirror| mirror.has_tiebreaker) {
            return nodes;
        }
        let members = nodes.iter().filter(|view| view.state != NodeState::Removed);
        let answering = members.filter(|view| !self.down_since.contains_key(&view.node));
        let reachable: BTreeSet<HostId> = answering.map(|view| view.host).collect();
        for view in &mut nodes {
            if !reachable.contains(&view.host) {
                view.up = false;
                self.host_down_at.insert(view.host, Instant::now());
            } else if self.host_down_at.get(&view.host).is_some_and(|at| at.elapsed() < DISK_GONE_AFTER) {
                // The disks of a host return one by one, and those that are late must not cost the groups voters.
                view.up |= !self.hosts.has_failed(view.node);
            }
        }
        nodes
    }

    async fn plan(
        &mut self,
        placement: &Arc<Placement>,
        nodes: Vec<NodeView>,
        groups: Vec<GroupView>,
    ) -> Result<Arc<Targets>> {
        let has_same_groups = |known: &Arc<Placement>| {
            Arc::ptr_eq(known, placement)
                || known.is_same_except_volumes(placement) && known.groups_in_volumes() == placement.groups_in_volumes()
        };
        if let Some(known) = &mut self.planned
            && known.nodes == nodes
            && has_same_groups(&known.placement)
        {
            known.placement = placement.clone();
            return Ok(known.targets.clone());
        }
        let targets = Arc::new(targets(nodes.clone(), groups, placement.clone()).await?);
        self.planned = Some(Planned { placement: placement.clone(), nodes, targets: targets.clone() });
        Ok(targets)
    }

    fn suspend_moves(&mut self, reason: &str) {
        self.is_suspended.store(true, Ordering::Relaxed);
        let now = Instant::now();
        if self.next_suspension_warning.is_none_or(|next| next <= now) {
            tracing::warn!(
                why = reason,
                "groups are neither copied nor moved: the failure of many disks is probably temporary; drain \
                 the disks that will not come back"
            );
            self.next_suspension_warning = Some(now + SUSPENSION_WARNING_INTERVAL);
        }
    }

    fn resume_moves(&mut self) {
        if self.is_suspended.swap(false, Ordering::Relaxed) {
            tracing::info!("groups are moved again");
            self.next_suspension_warning = None;
        }
    }

    async fn set_target(&self, record: &GroupRecord, target: Vec<NodeId>) -> Result<()> {
        tracing::info!(group = record.group.0, from = ?record.voters, to = ?target, "a group has a new target");
        let expected_step = record.step;
        let record = GroupRecord { target, ..record.clone() };
        match self.parts.metadata.commit(Change::System(SystemChange::SetGroup { record, expected_step })).await? {
            Outcome::Done | Outcome::Refused(Refusal::StaleGroup) => Ok(()),
            other => Err(Error::new(ErrorKind::Internal, format!("cannot set the target of a group: {other:?}"))),
        }
    }

    fn node_view(&mut self, placement: &Placement, record: &NodeRecord) -> NodeView {
        let up = if record.node == self.parts.node || self.parts.peers.is_up(record.node) {
            self.down_since.remove(&record.node);
            true
        } else {
            let is_up_on_same_host =
                |other: &&NodeRecord| other.host == record.host && self.parts.peers.is_up(other.node);
            let is_host_up = placement
                .nodes
                .values()
                .any(|other| is_up_on_same_host(&other) || other.node == self.parts.node && other.host == record.host);
            let limit = if is_host_up { self.gone_after.min(DISK_GONE_AFTER) } else { self.gone_after };
            let since = self.down_since.entry(record.node).or_insert_with(Instant::now);
            since.elapsed() < limit && !(is_host_up && self.hosts.has_failed(record.node))
        };
        NodeView::in_placement(placement, record, up)
    }
}

/// Runs `planner::targets` on a blocking thread, because planning takes seconds in a large cluster.
pub async fn targets(nodes: Vec<NodeView>, groups: Vec<GroupView>, placement: Arc<Placement>) -> Result<Targets> {
    blocking::run("plan the placement of groups", move || Ok(planner::targets(nodes, groups, &placement))).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node_record;

    #[test]
    fn a_large_cluster_plans_its_volumes_less_often_until_something_changes() {
        let start = Instant::now();
        let round = |disks: u64, seconds: u64| VolumeRound {
            placement: Arc::new(Placement::unknown()),
            nodes: (1..=disks).map(|node| NodeView::from_record(&node_record(NodeId(node)), true)).collect(),
            away: BTreeSet::new(),
            started_at: start + Duration::from_secs(seconds),
        };
        let is_due = |disks, seconds| round(disks, seconds).is_due_after(&round(disks, 0));
        assert_eq!([is_due(199, 1), is_due(1200, 11), is_due(1200, 12)], [true, false, true]);
        let changes: [fn(&mut VolumeRound); 3] = [
            |round| round.away.extend([NodeId(1)]),
            |round| round.nodes[0].up = false,
            |round| Arc::make_mut(&mut round.placement).failures_to_tolerate = 2,
        ];
        for change in changes {
            let mut next = round(1200, 1);
            change(&mut next);
            assert!(next.is_due_after(&round(1200, 0)));
        }
    }
}
