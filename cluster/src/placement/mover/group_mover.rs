//! Carries out the next step of a move for each group that this node leads. It observes the state of the group and acts
//! on it, one step at a time for each group. `step` decides which step is next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use tokio::time::Instant;

use super::step::{LearnerProgress, ObservedMembers, Step, next_step};
use crate::blocking;
use crate::client::placement::Placement;
use crate::data::{Conditions, DiskSpaces};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, HostId, NodeId};
use crate::metadata::command::Change;
use crate::metadata::membership::groups::majority;
use crate::metadata::membership::{GroupRecord, NodeState};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::system_change::SystemChange;
use crate::placement::NodeComponents;
use crate::placement::planner;
use crate::raft::Group;
use crate::shared::SharedMap;

/// Interval for checking the groups that this node leads, while a group of this node is moving.
const INTERVAL: Duration = Duration::from_millis(100);
/// Interval for checking while none is moving. The start of a move is noticed immediately, so only steps without a
/// move have to wait, as after an operator declared voters lost.
const QUIET_INTERVAL: Duration = Duration::from_secs(1);
/// Interval for distributing leaders evenly.
const SPREAD_INTERVAL: Duration = Duration::from_secs(5);
/// The most leadership transfers in one round. They run one after the other, because each interrupts its group for a
/// moment.
const SPREAD_GROUPS_MAX: usize = 8;
/// After this time a step is given up and the group checked again, because its members and leader may have changed.
const STEP_TIME_MAX: Duration = Duration::from_secs(5);
/// A full disk keeps leading its groups for this long, until the others have measured and reported their space. They
/// may share its file system, and a transfer to a disk that is too full to vote would leave the group without a leader.
const SPACE_KNOWN_AFTER: Duration = Duration::from_secs(3);

/// A callback that returns whether a node has every byte that a group's records reference.
pub type HasBytes = Arc<dyn Fn(NodeId, GroupId) -> BoxFuture<'static, Result<bool>> + Send + Sync>;

type Leaders = Arc<BTreeMap<GroupId, NodeId>>;

#[derive(Clone)]
pub struct GroupMover {
    parts: NodeComponents,
    has_bytes: HasBytes,
    spaces: DiskSpaces,
    conditions: Conditions,
    /// The planned leader of each group, and the placement for which it was planned.
    leaders: Option<(Arc<Placement>, Leaders)>,
}

impl GroupMover {
    pub fn new(parts: NodeComponents, has_bytes: HasBytes, spaces: DiskSpaces, conditions: Conditions) -> Self {
        Self { parts, has_bytes, spaces, conditions, leaders: None }
    }

    /// Runs until dropped.
    pub async fn run(mut self) {
        let mut next_spread = Instant::now() + SPREAD_INTERVAL;
        let mut full_since: Option<Instant> = None;
        let mut seen_groups = SharedMap::default();
        let mut has_local_moves = false;
        loop {
            let placement = self.parts.placement.current();
            if std::mem::replace(&mut seen_groups, placement.groups.clone()) != placement.groups {
                let mut moving = placement.groups.values().filter(|record| !record.is_settled());
                has_local_moves = moving.any(|record| record.nodes().contains(&self.parts.node));
            }
            self.note_reserves(&placement);
            let led = self.parts.groups.all().into_iter().filter(|group| group.is_leader());
            let due: Vec<Arc<Group>> = led.filter(|group| !self.needs_no_step(group, &placement)).collect();
            // This node may become the leader of a group that another one leads at the moment.
            let is_quiet = due.is_empty() && !has_local_moves;
            join_all(due.into_iter().map(|group| self.advance_move(group, &placement))).await;
            self.purge_for_empty_members(&placement).await;
            full_since = self.is_full(self.parts.node).then(|| full_since.unwrap_or_else(Instant::now));
            if self.parts.metadata.clock().status().is_far_off() {
                let local_host = host_of(self.parts.node, &placement);
                self.step_down(&placement, |_, node| host_of(node, &placement) != local_host).await;
            } else if self.spaces.refuses_references() {
                // This disk may be too full even to vote for its successor.
                let has_space = |node: &&NodeId| self.parts.peers.is_up(**node) && !self.is_full(**node);
                let can_elect =
                    |voters: &BTreeSet<NodeId>| voters.iter().filter(has_space).count() >= majority(voters.len());
                if full_since.is_some_and(|since| since.elapsed() >= SPACE_KNOWN_AFTER) {
                    self.step_down(&placement, |voters, node| !self.is_full(node) && can_elect(voters)).await;
                }
            } else if next_spread <= Instant::now() {
                if let Err(error) = self.spread_leaders(&placement).await {
                    tracing::debug!(%error, "cannot hand over a group");
                }
                next_spread = Instant::now() + SPREAD_INTERVAL;
            }
            tokio::select! {
                biased;
                more = self.parts.placement.changed(), if is_quiet => if !more { return },
                () = tokio::time::sleep(if is_quiet { QUIET_INTERVAL } else { INTERVAL }) => {}
            }
        }
    }

    /// A new learner, or a voter whose database was replaced, accepts no entries from before the last split. It gets a
    /// snapshot only if the log lacks them, and a quiet group would never purge its log by itself.
    async fn purge_for_empty_members(&self, placement: &Placement) {
        let groups = self.parts.groups.all().into_iter().filter(|group| group.has_member_without_entries());
        let purges = groups.map(|group| {
            let floor = placement.keys_of(group.id()).floor();
            async move { group.purge_for_new_members(floor, STEP_TIME_MAX).await }
        });
        let purges: Vec<_> = purges.collect();
        for error in join_all(purges).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "cannot purge a log for a member without entries yet");
        }
    }

    /// Returns whether the group needs no step. This is checked before `advance_move`, whose future takes much memory for each
    /// of many groups.
    fn needs_no_step(&self, group: &Group, placement: &Placement) -> bool {
        let record = placement.groups.get(&group.id());
        record.is_none_or(|record| next_step(record, &self.observe_members(group, placement)) == Step::Nothing)
    }

    async fn advance_move(&self, group: Arc<Group>, placement: &Placement) {
        let Some(record) = placement.groups.get(&group.id()) else { return };
        let step = async {
            let mut observed = self.observe_members(&group, placement);
            observed.progress = self.progress(&group, record, &observed.voters).await;
            observed.lagging = observed.voters.iter().copied().filter(|voter| group.is_lagging(*voter)).collect();
            self.execute_step(&group, next_step(record, &observed), record, placement).await
        };
        match tokio::time::timeout(STEP_TIME_MAX, step).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(group = group.id().0, %error, "the move of a group has to wait"),
            Err(_elapsed) => tracing::debug!(group = group.id().0, "a step of a move takes too long; checking again"),
        }
    }

    async fn progress(
        &self,
        group: &Group,
        record: &GroupRecord,
        voters: &BTreeSet<NodeId>,
    ) -> BTreeMap<NodeId, LearnerProgress> {
        let mut progress = BTreeMap::new();
        for node in record.target.iter().filter(|node| !voters.contains(node)) {
            // Without an answer, the node is not up, or the group is not open there yet.
            let has_bytes =
                self.parts.peers.is_up(*node) && (self.has_bytes)(*node, group.id()).await.unwrap_or_default();
            // In a small or quiet group, even a learner that accepts no entries is only a few behind.
            let entries_behind = if group.is_lagging(*node) { None } else { group.entries_behind(*node) };
            progress.insert(*node, LearnerProgress { entries_behind, has_bytes });
        }
        progress
    }

    /// Returns the current members of a group. It omits their progress, which only decides which step of a move
    /// is next.
    fn observe_members(&self, group: &Group, placement: &Placement) -> ObservedMembers {
        let permanent_learners = self.permanent_learners(group, placement);
        let voters = group.voters();
        let is_down = |node: &NodeId| *node != self.parts.node && !self.parts.peers.is_up(*node);
        let down = voters.iter().copied().filter(is_down).collect();
        ObservedMembers {
            leader: self.parts.node,
            voters,
            learners: group.learners(),
            down,
            lagging: BTreeSet::new(),
            is_settled: group.members_are_settled(),
            pending_joint_voters: group.pending_joint_voters(),
            progress: BTreeMap::new(),
            permanent_learners,
            is_splitting: placement.splits_under_way().any(|split| split.parent == group.id()),
        }
    }

    /// Returns the learners that the system group needs besides its target: all disks, or with the feed, those that
    /// no feeder can serve (docs/internals/system-group.md).
    fn permanent_learners(&self, group: &Group, placement: &Placement) -> BTreeSet<NodeId> {
        if group.id() != GroupId::SYSTEM {
            return BTreeSet::new();
        }
        if !self.parts.metadata.system_replica().is_feed_due(placement) {
            return members(placement);
        }
        let mut learners = group.temporary_learners();
        learners.retain(|node| placement.nodes.get(node).is_some_and(|record| record.state != NodeState::Removed));
        learners
    }

    /// Transfers the leadership of groups that another node should lead. Every leader makes the same plan from the
    /// records, so it need not know who leads the other groups. If the planned node is down, the current leader
    /// continues.
    async fn spread_leaders(&mut self, placement: &Arc<Placement>) -> Result<()> {
        if !self.parts.groups.all().iter().any(|group| group.is_leader())
            || self.parts.metadata.has_advancing_moves(placement)
        {
            return Ok(());
        }
        let planned = match &self.leaders {
            Some((known, planned)) if known.is_same_except_volumes(placement) => planned.clone(),
            _ => plan_leaders(placement.clone()).await?,
        };
        self.leaders = Some((placement.clone(), planned.clone()));
        let due = self.parts.groups.all().into_iter().filter_map(|group| {
            let planned_leader = *planned.get(&group.id())?;
            let is_due = planned_leader != self.parts.node && group.is_leader() && group.members_are_settled();
            let is_eligible = || {
                group.voters().contains(&planned_leader)
                    && self.may_lead(planned_leader, placement)
                    && !self.is_full(planned_leader)
                    && !group.is_rebuilding_member()
            };
            (is_due && is_eligible() && group.entries_behind(planned_leader) == Some(0))
                .then_some((group, planned_leader))
        });
        for (group, planned_leader) in due.take(SPREAD_GROUPS_MAX) {
            group.transfer_leader(planned_leader, STEP_TIME_MAX).await?;
            tracing::info!(
                group = group.id().0,
                to = planned_leader.0,
                "handed over a group to distribute leaders evenly"
            );
        }
        Ok(())
    }

    /// Transfers the leadership of every group that has a suitable successor. That is safer than not standing for
    /// election, because this node may be the only one with the whole log. `is_better` gets the voters of a group, and
    /// one candidate among them.
    async fn step_down(&self, placement: &Placement, is_better: impl Fn(&BTreeSet<NodeId>, NodeId) -> bool) {
        let led = self.parts.groups.all().into_iter().filter(|group| group.is_leader());
        let transfers = led.filter_map(|group| {
            let voters = group.voters();
            let target = &placement.groups.get(&group.id())?.target;
            let eligible = target.iter().filter(|node| voters.contains(node) && self.may_lead(**node, placement));
            let better = eligible.filter(|node| is_better(&voters, **node));
            let (_, successor) = better.filter_map(|node| Some((group.entries_behind(*node)?, *node))).min()?;
            Some(async move { group.transfer_leader(successor, STEP_TIME_MAX).await })
        });
        for error in join_all(transfers).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "this disk should not lead, but a group could not be handed over");
        }
    }

    /// Tells the groups which of their voters still have their reserve of free space. A disk that has used it up reports all its
    /// replicas as failed. So does a disk with a damaged database, but that one is not full.
    fn note_reserves(&self, placement: &Placement) {
        let reserve = |node: &NodeId| {
            let has_failed_replicas = self.conditions.has_failed_group(*node, GroupId::SYSTEM)?;
            Some((*node, !(has_failed_replicas && self.is_full(*node))))
        };
        let mut voters: BTreeSet<NodeId> = BTreeSet::new();
        for group in self.parts.groups.all() {
            // The record also has those that may become voters before the next call.
            voters.extend(group.voters().into_iter().chain(placement.replicas(group.id())));
        }
        self.parts.groups.note_reserves(voters.iter().filter_map(reserve).collect());
    }

    fn is_full(&self, node: NodeId) -> bool {
        self.spaces.get(node).is_some_and(|space| !space.takes_objects)
    }

    fn may_lead(&self, node: NodeId, placement: &Placement) -> bool {
        let is_far_off = host_of(node, placement).is_some_and(|host| self.parts.metadata.clock().is_far_off(host));
        self.parts.peers.is_up(node) && !self.parts.peers.is_slow(node) && !is_far_off
    }

    async fn execute_step(&self, group: &Group, step: Step, record: &GroupRecord, placement: &Placement) -> Result<()> {
        // Without a majority, the same step fails many times a second.
        if step != Step::Nothing && !matches!(step, Step::Wait(_)) && group.majority_is_up() {
            tracing::info!(group = group.id().0, ?step, "moving a group");
        }
        if matches!(step, Step::AddLearner(_)) {
            // New members accept no entries from before the last split, so they have to get a snapshot.
            group.purge_for_new_members(placement.keys_of(group.id()).floor(), STEP_TIME_MAX).await?;
        }
        let all_learners = || {
            let mut learners = self.permanent_learners(group, placement);
            learners.extend(&record.target);
            learners
        };
        match step {
            Step::Nothing | Step::Wait(_) => Ok(()),
            // The system group may gain or lose hundreds of learners at once.
            Step::AddLearner(_) if group.id() == GroupId::SYSTEM => group.add_learners(&all_learners()).await,
            Step::RemoveLearner(_) if group.id() == GroupId::SYSTEM => group.retain_learners(&all_learners()).await,
            Step::AddLearner(node) => group.add_learner(node).await,
            Step::RemoveLearner(node) => group.remove_learner(node).await,
            Step::ChangeVoters(voters) => group.change_voters(voters).await,
            Step::TransferLeader(node) => group.transfer_leader(node, STEP_TIME_MAX).await,
            Step::Record(new) => {
                // A replica that returns after a takeover may still consider itself the leader of the old voters.
                group.read_index().await?;
                self.record(new, record.step).await
            }
        }
    }

    async fn record(&self, record: GroupRecord, expected_step: u64) -> Result<()> {
        match self.parts.metadata.commit(Change::System(SystemChange::SetGroup { record, expected_step })).await? {
            // The group is stale if its target was changed in the meantime. The next check sees that.
            Outcome::Done | Outcome::Refused(Refusal::StaleGroup) => Ok(()),
            other => Err(Error::new(ErrorKind::Internal, format!("cannot record the place of a group: {other:?}"))),
        }
    }
}

async fn plan_leaders(placement: Arc<Placement>) -> Result<Leaders> {
    blocking::run("plan the leaders", move || Ok(Arc::new(planner::planned_leaders(&placement)))).await
}

fn host_of(node: NodeId, placement: &Placement) -> Option<HostId> {
    placement.nodes.get(&node).map(|record| record.host)
}

fn members(placement: &Placement) -> BTreeSet<NodeId> {
    let members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
    members.map(|record| record.node).collect()
}
