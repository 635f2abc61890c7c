//! Creates volumes and assigns their nodes, on the node that leads the system group. It carries out what the planner
//! decides (`placement::volumes`), and turns the bytes that an earlier release stored with groups into volumes.
//!
//! Invariant: two rebalancers at once do no harm, because each change names the record that it was made from.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use onggi_types::layout::{Code, Tolerance};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::blocking;
use crate::client::disk_roles::roles;
use crate::client::placement::Placement;
use crate::data::{DiskSpaces, VolumeSizes};
use crate::error::{Error, ErrorKind, Result};
use crate::hosts::ThisHost;
use crate::id::{GroupId, HostId, NodeId, OwnerKey, VolumeId};
use crate::metadata::command::Change;
use crate::metadata::membership::HOSTS_MIN;
use crate::metadata::membership::disk_kind::DiskKindRecord;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::system_change::SystemChange;
use crate::metadata::tier::{TierChange, TiersRecord};
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::metadata::volume::{Holds, LEVEL_3_PARITY_SHARDS_MAX, OLD_PARTS_MAX, VolumeRecord};
use crate::placement::planner::{NodeState, NodeView, member_hosts};
use crate::placement::tolerance::{self, MIRROR_HOSTS, failures_to_keep, spans_hosts, volume_hosts};
use crate::placement::volumes::{
    DiskView, Sizes, VolumeGoal, VolumeStep, advance_recodings, balance, begin_recodings, home_host, new_tier_volumes,
    steps, volumes_to_measure,
};
use crate::placement::{LoadReporter, NodeComponents};

/// The most targets that are set in one round.
const TARGETS_MAX: usize = 64;

/// A group with more bytes than this gets several volumes, so that they can be spread over many disks.
const OLD_VOLUME_BYTES: u64 = 1 << 30;

/// How long a higher tolerance waits for new disks to report whether they are SSDs.
const KINDS_WAIT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct VolumeRebalancer {
    parts: NodeComponents,
    spaces: DiskSpaces,
    sizes: VolumeSizes,
    code: Code,
    tolerance: Tolerance,
    host: ThisHost,
    load_reporter: LoadReporter,
    kinds_awaited_since: Arc<Mutex<Option<Instant>>>,
    /// How long all disks of two hosts are up before the hosts become a mirror.
    mirror_after: Duration,
    mirror_wait: Arc<Mutex<MirrorWait>>,
}

/// Measures how long the same disks of two hosts have been up.
#[derive(Default)]
struct MirrorWait(Option<(Vec<NodeId>, Instant)>);

impl MirrorWait {
    /// Returns how long `disks` have been ready for a mirror. They are `None` if they are not ready.
    fn observe(&mut self, disks: Option<Vec<NodeId>>, now: Instant) -> Option<Duration> {
        let before = self.0.take();
        let disks = disks?;
        let since = before.filter(|(known, _)| *known == disks).map_or(now, |(_, since)| since);
        self.0 = Some((disks, since));
        Some(now - since)
    }
}

/// The moves or creations of volumes, and the changes of recodings.
type Plan = (Vec<VolumeStep>, Vec<SystemChange>);

/// What one round plans from. The planner runs on a blocking thread, because it takes seconds to place the first
/// volumes of a large cluster.
#[derive(Clone)]
struct PlannerInput {
    disks: Arc<[DiskView]>,
    goal: VolumeGoal,
    volumes: Arc<[VolumeRecord]>,
}

impl PlannerInput {
    async fn plan_repairs(self) -> Result<Plan> {
        let Self { disks, goal, volumes } = self;
        let plan = move || Ok((steps(&disks, goal, &volumes), advance_recodings(&disks, goal, &volumes)));
        blocking::run("plan the volumes", plan).await
    }

    async fn plan_tiers(self, tiers: Arc<TiersRecord>) -> Result<Option<TierChange>> {
        if tiers.tiers.iter().all(|tier| tier.remote().is_some()) {
            return Ok(None);
        }
        let Self { disks, goal, volumes } = self;
        blocking::run("plan the volumes of tiers", move || Ok(new_tier_volumes(&disks, goal, &volumes, &tiers))).await
    }

    /// Adds the recodings to begin, if the sizes of large blobs are known. Without any recoding it balances the disks.
    async fn plan_by_size(
        self,
        mut recodings: Vec<SystemChange>,
        all: BTreeMap<VolumeId, u64>,
        large: Option<BTreeMap<VolumeId, u64>>,
    ) -> Result<Plan> {
        let Self { disks, goal, volumes } = self;
        let plan = move || {
            if let Some(large) = &large {
                recodings.extend(begin_recodings(&disks, goal, &volumes, &Sizes { all: &all, large }));
            }
            let steps = if recodings.is_empty() { balance(&disks, goal, &volumes, &all) } else { Vec::new() };
            Ok((steps, recodings))
        };
        blocking::run("balance the volumes", plan).await
    }
}

impl VolumeRebalancer {
    pub fn new(
        parts: NodeComponents,
        spaces: DiskSpaces,
        sizes: VolumeSizes,
        code: Code,
        tolerance: Tolerance,
        host: ThisHost,
        mirror_after: Duration,
    ) -> Self {
        let load_reporter = LoadReporter::new(parts.clone());
        Self {
            parts,
            spaces,
            sizes,
            code,
            tolerance,
            host,
            load_reporter,
            kinds_awaited_since: Arc::default(),
            mirror_after,
            mirror_wait: Arc::default(),
        }
    }

    /// Forgets how long the disks have been up, because this node does not watch them while another one leads.
    pub fn stop_leading(&self) {
        *self.mirror_wait.lock() = MirrorWait::default();
    }

    /// Commits the next changes of volumes. `nodes` are all nodes, which are up unless they count as gone. `away` are
    /// the nodes that have not answered for some seconds.
    pub async fn rebalance(&self, placement: &Placement, nodes: &[NodeView], away: &BTreeSet<NodeId>) -> Result<()> {
        let nodes = with_unreported_kinds(nodes, placement, &self.host);
        let group_targets = placement.groups.values().map(|record| record.target.as_slice());
        let Some(home) = home_host(&nodes, group_targets) else { return Ok(()) };
        if self.parts.metadata.level() < SystemChange::VOLUMES_LEVEL {
            return Ok(());
        }
        let disk = |node: &NodeView| DiskView {
            node: node.clone(),
            is_away: away.contains(&node.node),
            space: self.spaces.get(node.node),
        };
        let disks: Arc<[DiskView]> = nodes.iter().map(disk).collect();
        let volumes: Arc<[VolumeRecord]> = placement.volumes.values().cloned().collect();
        let Some(goal) = self.update_goal(placement, &nodes, home).await? else { return Ok(()) };
        // The commands that recode volumes came with the same level.
        let has_safety_level = self.parts.metadata.level() >= SystemChange::TOLERANCE_LEVEL;
        let input = PlannerInput { disks, goal, volumes: volumes.clone() };
        let (mut steps, mut recodings) = input.clone().plan_repairs().await?;
        let creates_volumes = steps.iter().any(|step| matches!(step, VolumeStep::Create { .. }));
        if !creates_volumes && let Some(change) = input.clone().plan_tiers(placement.tiers.clone()).await? {
            tracing::info!("creating volumes for a tier");
            self.commit(SystemChange::ChangeTier(change)).await?;
        }
        if steps.is_empty()
            && let measured = volumes_to_measure(&input.disks, &volumes)
            && let Some(sizes) = self.sizes.fetch(&measured).await
        {
            // Volumes of a code are created before others are recoded to it, so without shards there is nothing to do.
            let has_shards = volumes.iter().any(|volume| volume.data_shards > 0);
            let large =
                if has_safety_level && has_shards { self.sizes.fetch_for_large_blobs(&measured).await } else { None };
            (steps, recodings) = input.plan_by_size(recodings, sizes, large).await?;
            if !steps.is_empty() {
                tracing::info!(volumes = steps.len(), "volumes move to emptier disks");
            }
        }
        // The latest volumes come first, but the steps for one volume keep their order.
        steps.sort_by_key(|step| match step {
            VolumeStep::Create { .. } => Reverse(u32::MAX),
            VolumeStep::SetTarget { volume, .. } => Reverse(volume.0),
        });
        for step in steps.into_iter().take(TARGETS_MAX) {
            self.commit(match step {
                VolumeStep::Create { data_shards, holders } => {
                    tracing::info!(volumes = holders.len(), data_shards, "creating volumes");
                    let last = volumes.last().map_or(VolumeId(0), |last| last.volume);
                    SystemChange::CreateVolumes { last, data_shards, holders }
                }
                VolumeStep::SetTarget { volume, target, expected_step } => {
                    tracing::info!(volume = volume.0, to = ?target, "a volume has a new target");
                    SystemChange::SetVolumeTarget { volume, target, expected_step }
                }
            })
            .await?;
        }
        for change in recodings.into_iter().take(TARGETS_MAX) {
            tracing::info!(?change, "recoding a volume");
            self.commit(change).await?;
        }
        if volumes.is_empty() {
            // Nodes of earlier releases store new blobs with the groups until they know the first volumes.
            return Ok(());
        }
        let in_volumes = placement.groups_in_volumes();
        for group in placement.groups.keys().filter(|group| !in_volumes.contains(group)) {
            self.detach(placement, *group).await?;
        }
        Ok(())
    }

    /// Records the tolerance that the cluster should have. Returns the goal for this round, or `None` if the tolerance is
    /// changing.
    async fn update_goal(&self, placement: &Placement, nodes: &[NodeView], home: HostId) -> Result<Option<VolumeGoal>> {
        let level = self.parts.metadata.level();
        let recorded = placement.tolerance();
        let has_domain_layouts = level >= SystemChange::DOMAINS_LEVEL || placement.domain_tolerance.is_some();
        let goal = VolumeGoal { home, code: self.code, tolerance: recorded, has_domain_layouts };
        let kept = failures_to_keep(placement.failures_to_tolerate, nodes, self.host.fast_disks());
        if !has_domain_layouts {
            let failures = tolerance::tolerated_failures_after(self.tolerance, kept, self.code, nodes, home);
            let failures = failures.min(LEVEL_3_PARITY_SHARDS_MAX);
            if level < SystemChange::TOLERANCE_LEVEL || failures == placement.failures_to_tolerate {
                return Ok(Some(goal));
            }
            tracing::info!(failures, "the cluster tolerates another number of failures from now on");
            self.commit(SystemChange::SetTolerance { failures: failures as u16 }).await?;
            return Ok(None);
        }
        let is_cluster = spans_hosts(placement.domain_tolerance, nodes);
        let is_mirror_due = self.is_mirror_due(nodes) && tolerance::has_disks_for_mirror(recorded, nodes);
        let kept = if is_cluster {
            recorded
        } else if is_mirror_due {
            FailureTolerance { hosts: 1, ..recorded }
        } else {
            FailureTolerance::from_failures(kept as u16, false)
        };
        let tolerance = tolerance::domain_tolerance(self.tolerance, kept, self.code, nodes, home);
        let may_count_ssd = is_cluster && tolerance.disks > recorded.disks && has_unreported_kinds(placement, nodes);
        let may_miss_tiebreaker = tolerance.disks < recorded.disks
            && tolerance::disks_of_idle_hosts(nodes).iter().any(|node| !placement.disk_kinds.contains_key(node));
        if self.awaits_kinds(may_count_ssd || may_miss_tiebreaker) {
            return Ok(None);
        }
        if placement.domain_tolerance != Some(tolerance) {
            let FailureTolerance { disks, hosts, zones } = tolerance;
            tracing::info!(disks, hosts, zones, "recording how many failures the cluster tolerates");
            self.commit(SystemChange::SetDomainTolerance { tolerance }).await?;
        }
        Ok((tolerance == recorded).then_some(goal))
    }

    /// Returns whether two hosts take volumes, and all their active disks have been up for `mirror_after`.
    fn is_mirror_due(&self, nodes: &[NodeView]) -> bool {
        let active = || nodes.iter().filter(|view| view.state == NodeState::Active && view.weight > 0);
        let is_up = |view: &NodeView| view.up && (view.node == self.parts.node || self.parts.peers.is_up(view.node));
        let is_ready = volume_hosts(nodes).len() == MIRROR_HOSTS && active().all(is_up);
        let disks = is_ready.then(|| active().map(|view| view.node).collect());
        self.mirror_wait.lock().observe(disks, Instant::now()).is_some_and(|waited| waited >= self.mirror_after)
    }

    /// Returns whether to wait for the kinds of disks. The wait is limited, because a disk of unknown kind reports none.
    fn awaits_kinds(&self, are_needed: bool) -> bool {
        let mut since = self.kinds_awaited_since.lock();
        if !are_needed {
            *since = None;
            return false;
        }
        since.get_or_insert_with(Instant::now).elapsed() < KINDS_WAIT
    }

    async fn detach(&self, placement: &Placement, group: GroupId) -> Result<()> {
        let Some(owners) = placement.map.range_of(group) else { return Ok(()) };
        let is_moving = placement.groups.get(&group).is_none_or(|record| !record.is_settled());
        if is_moving || placement.is_splitting() {
            return Ok(());
        }
        // If the group's replicas cannot be asked, try again later.
        let Ok(survey) = self.load_reporter.survey(group).await else { return Ok(()) };
        let parts = if survey.load.totals.bytes > OLD_VOLUME_BYTES { OLD_PARTS_MAX } else { 1 };
        self.commit(SystemChange::DetachBytes { group, owners, parts }).await
    }

    async fn commit(&self, change: SystemChange) -> Result<()> {
        match self.parts.metadata.commit(Change::System(change)).await? {
            Outcome::Done | Outcome::Refused(Refusal::StaleVolume) => Ok(()),
            other => Err(Error::new(ErrorKind::Internal, format!("cannot change volumes: {other:?}"))),
        }
    }
}

/// Returns the nodes with the roles that they will get once the disks of this process have reported their kinds. Until
/// then, a new SSD would count as a hard disk, and neither a wider code nor more failures to tolerate are ever taken
/// back. With three or more hosts, see `has_unreported_kinds`.
fn with_unreported_kinds(nodes: &[NodeView], placement: &Placement, host: &ThisHost) -> Vec<NodeView> {
    if member_hosts(nodes) >= HOSTS_MIN {
        return nodes.to_vec();
    }
    let mut kinds = placement.disk_kinds.clone();
    for record in placement.nodes.values() {
        if let Some(kind) = host.kind_of(&record.disk) {
            let unreported = DiskKindRecord { node: record.node, kind, free_bytes_needed: None };
            // The record may be from before the operator set the kind.
            kinds.entry(record.node).or_insert(unreported).kind = kind;
        }
    }
    let roles = roles(&placement.nodes, &kinds);
    let with_role =
        |node: &NodeView| NodeView { role: roles.get(&node.node).copied().unwrap_or_default(), ..node.clone() };
    nodes.iter().map(with_role).collect()
}

/// Returns whether a cluster with both SSDs and hard disks has a disk whose kind is not on record. If that disk is an
/// SSD, it must not raise the tolerance.
fn has_unreported_kinds(placement: &Placement, nodes: &[NodeView]) -> bool {
    let has_ssds = placement.roles.values().any(|role| !role.is_metadata_only);
    has_ssds && nodes.iter().any(|node| node.takes_replicas() && !placement.disk_kinds.contains_key(&node.node))
}

impl Placement {
    /// Returns the groups whose owners have all their chunks in volumes. The system group has no chunks.
    pub fn groups_in_volumes(&self) -> BTreeSet<GroupId> {
        if self.volumes.is_empty() {
            return BTreeSet::new();
        }
        // In reverse, so that the first partition of a group counts.
        let first_owners: BTreeMap<GroupId, OwnerKey> =
            self.map.partitions().iter().rev().map(|partition| (partition.group, partition.start)).collect();
        let by_owner: BTreeMap<OwnerKey, GroupId> =
            first_owners.into_iter().map(|(group, owner)| (owner, group)).collect();
        let mut groups = BTreeSet::from([GroupId::SYSTEM]);
        for volume in self.volumes.values() {
            if let Holds::Old { owners, .. } = volume.holds {
                let covered =
                    by_owner.range(owners.first..).take_while(|(owner, _)| volume.holds_old_bytes_of(**owner));
                groups.extend(covered.map(|(_, group)| *group));
            }
        }
        groups.retain(|group| self.groups.contains_key(group));
        groups
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::membership::NodeRecord;
    use crate::metadata::membership::disk_kind::DiskKind;

    #[test]
    fn the_wait_for_a_mirror_begins_again_when_a_disk_is_down_or_added() {
        let start = Instant::now();
        let mut wait = MirrorWait::default();
        let rounds = [(0, Some(2)), (5, Some(2)), (6, None), (7, Some(2)), (9, Some(3)), (10, Some(3))];
        let waited = rounds.map(|(second, disks): (u64, Option<u64>)| {
            let disks = disks.map(|count| (1..=count).map(NodeId).collect());
            wait.observe(disks, start + Duration::from_secs(second)).map(|waited| waited.as_secs())
        });
        assert_eq!(waited, [Some(0), Some(5), None, Some(0), Some(0), Some(1)]);
    }

    #[test]
    fn a_new_ssd_does_not_count_as_a_hard_disk_before_its_kind_is_on_record() {
        let mut placement = Placement::unknown();
        let host = ThisHost::default();
        for node in (1..=6).map(NodeId) {
            let record = NodeRecord { host: HostId(1), ..crate::testing::node_record(node) };
            host.note_kind(record.disk, if node.0 <= 4 { DiskKind::Hdd } else { DiskKind::Ssd });
            placement.nodes.insert(node, record);
        }
        let on_record: Vec<NodeView> =
            placement.nodes.values().map(|record| NodeView::in_placement(&placement, record, true)).collect();
        let failures =
            |nodes: &[NodeView]| tolerance::tolerated_failures(Tolerance::Auto, Code::Auto, nodes, HostId(1));
        assert_eq!([failures(&on_record), failures(&with_unreported_kinds(&on_record, &placement, &host))], [2, 1]);

        let outdated = |node| (node, DiskKindRecord { node, kind: DiskKind::Ssd, free_bytes_needed: None });
        placement.disk_kinds = (1..=4).map(NodeId).map(outdated).collect();
        assert_eq!(failures(&with_unreported_kinds(&on_record, &placement, &host)), 1);
    }
}
