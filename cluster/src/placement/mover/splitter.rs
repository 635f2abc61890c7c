//! Takes a split through its steps, on the node that leads the group that is being split: first in the log of the
//! group, then in the map (docs/internals/consensus.md). `local_groups` opens the new group. The splitter keeps no
//! state: the leader checks how far the split is, and makes the next step. Each step may be repeated. The other replicas
//! publish a split that is overdue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::client::placement::{Placement, PlacementView};
use crate::error::{Error, ErrorKind, Result};
use crate::id::GroupId;
use crate::metadata::command::{Change, GroupChange, Split};
use crate::metadata::membership::{NodeState, SplitRecord};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::spread;
use crate::metadata::system_change::SystemChange;
use crate::placement::{GroupLoad, LoadReporter, NodeComponents, SplitPoint};
use crate::raft::work::{GroupOperations, Middle, SMALLER_HALF_DIVISOR};
use crate::raft::{Group, GroupSet};

// `AutoSplit` begins to split a group that has grown too large, or has been too busy for long, if a split would help.
// It runs on the node that leads the group. `apply` limits how many splits run at a time.

/// Interval for checking a split in progress. A new one starts with a change of the placement.
const INTERVAL: Duration = Duration::from_millis(50);
/// From this age of a split on, every replica of the parent tries to publish it. The leader cannot if it has received
/// the divided parent as a snapshot, which does not contain the new group.
const OVERDUE_AFTER_MS: u64 = 3000;

#[derive(Clone)]
pub struct Splitter {
    parts: NodeComponents,
}

impl Splitter {
    pub fn new(parts: NodeComponents) -> Self {
        Self { parts }
    }

    /// Runs until dropped.
    pub async fn run(mut self) {
        loop {
            let placement = self.parts.placement.current();
            let splits: Vec<&SplitRecord> = placement.splits_under_way().collect();
            let has_parent = |split: &&SplitRecord| {
                self.parts.groups.find(split.parent).is_some()
                    || placement.replicas(split.parent).contains(&self.parts.node)
            };
            let takes_part = splits.iter().any(has_parent);
            for split in splits {
                if let Some(parent) = self.parts.groups.find(split.parent)
                    && let Err(error) = self.advance(&parent, split).await
                {
                    let group = split.parent.0;
                    tracing::warn!(group, child = split.child.0, %error, "a split waits; trying again");
                }
            }
            tokio::select! {
                biased;
                more = self.parts.placement.changed() => if !more { return },
                () = tokio::time::sleep(INTERVAL), if takes_part => {}
            }
        }
    }

    async fn advance(&self, parent: &Group, split: &SplitRecord) -> Result<()> {
        let is_leader = parent.is_leader();
        if is_leader && !is_divided(parent, split) {
            self.divide(parent, split).await?;
        }
        let is_overdue = self.parts.metadata.now_ms().saturating_sub(split.begun_ms) >= OVERDUE_AFTER_MS;
        if !(is_leader || is_overdue) || !is_divided(parent, split) {
            return Ok(());
        }
        let Some(voters) = self.parts.groups.voters_on_disk(split.child).await? else { return Ok(()) };
        // The stored index is written together with the new group's state. The one in the group's status may lag.
        let Some(floor) = self.parts.groups.applied_index_on_disk(split.parent).await? else { return Ok(()) };
        let voters = voters.into_iter().collect();
        self.publish(SystemChange::FinishSplit { child: split.child, voters, floor }, split).await
    }

    async fn divide(&self, parent: &Group, split: &SplitRecord) -> Result<()> {
        tracing::info!(group = split.parent.0, child = split.child.0, boundary = split.boundary.0, "splitting a group");
        // The first state of the new group is flushed before the group opens. Most of it is flushed here, while all
        // owners are still served.
        parent.flush().await?;
        let change = GroupChange::Split(Split { child: split.child, range: split.range, boundary: split.boundary });
        match self.parts.metadata.commit(Change::Group { group: split.parent, change }).await? {
            // A refusal means that another proposal of the same split came first.
            Outcome::Done | Outcome::Refused(Refusal::StaleSplit | Refusal::InvalidBoundary) => Ok(()),
            other => Err(Error::new(ErrorKind::Internal, format!("cannot split group {}: {other:?}", split.parent.0))),
        }
    }

    async fn publish(&self, finish: SystemChange, split: &SplitRecord) -> Result<()> {
        match self.parts.metadata.commit(Change::System(finish)).await? {
            Outcome::Done => {
                tracing::info!(group = split.parent.0, child = split.child.0, "a group was split");
                Ok(())
            }
            other => Err(Error::new(ErrorKind::Internal, format!("cannot publish a split: {other:?}"))),
        }
    }
}

/// Returns whether the parent's state here is already divided.
fn is_divided(parent: &Group, split: &SplitRecord) -> bool {
    parent.owners().is_some_and(|owners| !owners.contains(split.boundary))
}

/// A group is split for its work if that was too much in this many consecutive checks. Each check costs a walk over its
/// owners.
const BUSY_CHECKS: u32 = 10;

/// While spread users have fewer than `SPREAD_GROUPS_PER_NODE` groups for each node, a split within a user needs only
/// 1/`SPREAD_LIMIT_DIVISOR` of the limits. By default that is 100 operations a second, which is noticeable on a hard disk,
/// or 200,000 entries: a user who keeps a few nodes busy should use the idle ones long before a group reaches its
/// limit.
const SPREAD_GROUPS_PER_NODE: usize = 2;
pub const SPREAD_LIMIT_DIVISOR: u64 = 50;

/// Groups are never merged, and different users are busy each year, so without a limit the number of splits would keep
/// growing. This many groups for each node are enough to distribute the work. Idle ones take a hundredth of a core
/// together.
pub const GROUPS_PER_NODE_MAX: usize = 64;

#[derive(Clone)]
pub struct AutoSplit {
    pub groups: Arc<GroupSet>,
    pub placement: PlacementView,
    pub load_reporter: LoadReporter,
    /// Limit for object versions, delete markers and uploads.
    pub entries_max: u64,
    /// Limit for the operations in a minute.
    pub operations_max: u64,
    /// How long a group is too busy before it is split.
    pub split_after: Duration,
}

impl AutoSplit {
    /// Runs until dropped.
    pub async fn run(self) {
        let mut busy = BusyGroups::default();
        loop {
            tokio::time::sleep(self.split_after / BUSY_CHECKS).await;
            let led = self.groups.all().into_iter().filter(|group| group.is_leader() && group.id() != GroupId::SYSTEM);
            let led: Vec<Arc<Group>> = led.collect();
            let limit = |work: &GroupOperations| self.limit(self.operations_max, work.middle);
            busy.record_check(led.iter().map(|group| (group.id(), group.work().unwrap_or_default())), limit);
            for group in led.iter().map(|group| group.id()) {
                if let Err(error) = self.split_if_needed(group, &mut busy).await {
                    tracing::debug!(group = group.0, %error, "cannot check whether a group is too large");
                }
            }
        }
    }

    async fn split_if_needed(&self, group: GroupId, busy: &mut BusyGroups) -> Result<()> {
        let load = self.load_reporter.survey(group).await?.load;
        let point = if is_too_large(&load, self.limit(self.entries_max, load.middle)) {
            SplitPoint::Entries
        } else if busy.has_been_busy_for_long(group) && self.may_have_more_groups() {
            SplitPoint::Work
        } else {
            return Ok(());
        };
        // This is refused during too many other splits, or if the map has just changed. The next check tries again.
        let result = self.load_reporter.begin_split(group, point).await?;
        if result.is_ok() {
            busy.forget(group);
        }
        tracing::info!(group = group.0, entries = load.entries(), ?point, begun = ?result, "a group is too large, or too busy");
        Ok(())
    }

    fn may_have_more_groups(&self) -> bool {
        let placement = self.placement.current();
        placement.map.partitions().len() < GROUPS_PER_NODE_MAX * active_nodes(&placement)
    }

    fn limit(&self, base_limit: u64, middle: Option<Middle>) -> u64 {
        limit(&self.placement.current(), base_limit, middle)
    }
}

/// Returns the size or work from which a group is split at `middle`.
fn limit(placement: &Placement, base_limit: u64, middle: Option<Middle>) -> u64 {
    let nodes = active_nodes(placement);
    let is_early = nodes > 1
        && middle.is_some_and(|middle| spread::is_within_user(middle.boundary))
        && placement.spread_groups().len() < SPREAD_GROUPS_PER_NODE * nodes;
    if is_early { base_limit / SPREAD_LIMIT_DIVISOR } else { base_limit }
}

/// Returns whether a group with this work is split between two keys if the work lasts.
pub fn is_divisible_for_work(placement: &Placement, work: &GroupOperations, operations_max: u64) -> bool {
    is_too_busy(work, limit(placement, operations_max, work.middle))
}

pub fn active_nodes(placement: &Placement) -> usize {
    placement.nodes.values().filter(|record| record.state == NodeState::Active).count()
}

/// Returns whether a group should be split for its size. The smaller half must have a minimum share of the limit. So a
/// half has to grow much before it is split again, and a group in which one key has nearly everything is not split.
fn is_too_large(load: &GroupLoad, entries_max: u64) -> bool {
    load.entries() > entries_max && load.smaller_half() >= entries_max / SMALLER_HALF_DIVISOR
}

fn is_too_busy(work: &GroupOperations, operations_max: u64) -> bool {
    work.operations > operations_max && work.smaller_half() >= work.operations / SMALLER_HALF_DIVISOR
}

/// The number of consecutive checks in which a group that this node leads was too busy.
#[derive(Default)]
struct BusyGroups {
    busy_checks: BTreeMap<GroupId, u32>,
}

impl BusyGroups {
    /// Records one check. `led` has every group that this node leads. The count of any other group, and of one that is
    /// not too busy, starts again.
    fn record_check(
        &mut self,
        led: impl Iterator<Item = (GroupId, GroupOperations)>,
        limit: impl Fn(&GroupOperations) -> u64,
    ) {
        let busy = led.filter(|(_, work)| is_too_busy(work, limit(work)));
        self.busy_checks =
            busy.map(|(group, _)| (group, self.busy_checks.get(&group).map_or(1, |checks| checks + 1))).collect();
    }

    fn has_been_busy_for_long(&self, group: GroupId) -> bool {
        self.busy_checks.get(&group).is_some_and(|checks| *checks >= BUSY_CHECKS)
    }

    fn forget(&mut self, group: GroupId) {
        self.busy_checks.remove(&group);
    }
}

#[cfg(test)]
mod tests {
    use crate::client::placement::Placement;
    use crate::id::{BucketId, GroupId, NodeId, OwnerKey, UserId};
    use crate::metadata::bucket::Counters;
    use crate::metadata::membership::partition_map::PartitionMap;
    use crate::metadata::membership::{GroupRecord, SplitRecord};
    use crate::placement::GroupLoad;
    use crate::placement::mover::splitter::{BUSY_CHECKS, BusyGroups, is_too_busy, is_too_large, limit};
    use crate::placement::planner::{self, GroupView, NodeView};
    use crate::raft::work::{GroupOperations, Middle, SplitPointFinder};
    use crate::testing::node_record;

    fn middle(below: u64) -> Option<Middle> {
        Some(Middle { boundary: OwnerKey(1), below })
    }

    /// Carries out the plan for all groups.
    fn settle(placement: &mut Placement, nodes: &[NodeView]) {
        let groups = placement.groups.values().map(GroupView::from_record).collect();
        let planned = planner::targets(nodes.to_vec(), groups, placement);
        for (group, target) in planned {
            placement.groups.insert(group, GroupRecord::settled(group, target));
        }
    }

    /// Each bucket has 60 operations a second, so all together are far below the usual limit.
    #[test]
    fn twelve_busy_buckets_of_one_user_end_evenly_on_six_nodes() {
        let keys: Vec<OwnerKey> = (1..=12).map(|number| UserId::ROOT.key_of(BucketId::spread(number))).collect();
        let mut placement = Placement::single_node(PartitionMap::even(16), NodeId(1));
        placement.nodes = (1..=6).map(|node| (NodeId(node), node_record(NodeId(node)))).collect();
        let nodes: Vec<NodeView> = placement.nodes.values().map(|record| NodeView::from_record(record, true)).collect();
        for child in (17..).map(GroupId) {
            settle(&mut placement, &nodes);
            let too_busy = |group: GroupId| {
                let here: Vec<OwnerKey> =
                    keys.iter().copied().filter(|key| placement.group_of(*key) == group).collect();
                let operations = 3600 * here.len() as u64;
                let mut halving = SplitPointFinder::new(operations);
                here.into_iter().for_each(|key| halving.add_owner(key, 3600));
                let work = GroupOperations { operations, middle: halving.middle() };
                if is_too_busy(&work, limit(&placement, 300_000, work.middle)) { work.middle } else { None }
            };
            let Some(Middle { boundary, .. }) = placement.groups.keys().copied().find_map(too_busy) else { break };
            let parent = placement.group_of(boundary);
            let range = placement.map.range_of(parent).unwrap();
            let inherited = GroupRecord::settled(child, placement.voters(parent).to_vec());
            placement.map = placement.map.split(parent, boundary, child).unwrap();
            placement.groups.insert(child, inherited);
            placement.splits.insert(child, SplitRecord { child, parent, range, boundary, begun_ms: 0, floor: Some(1) });
        }
        let groups: Vec<GroupId> = keys.iter().map(|key| placement.group_of(*key)).collect();
        let leaders = planner::leaders_in(&placement, &nodes);
        for node in (1..=6).map(NodeId) {
            let held = groups.iter().filter(|group| placement.voters(**group).contains(&node)).count();
            let led = groups.iter().filter(|group| leaders[*group] == node).count();
            assert_eq!((held, led), (6, 2), "buckets on {node:?}");
        }
        let within = Some(Middle { boundary: keys[1], below: 1 });
        assert_eq!(limit(&placement, 300_000, within), 300_000, "there are enough groups");
    }

    /// Each new range has the user's next key, so its group is split off the group of the range before it.
    #[test]
    fn only_the_empty_group_of_a_new_range_moves_and_the_ranges_end_evenly() {
        for (disks, ranges) in [(4, 8), (6, 16), (12, 32)] {
            let mut placement = Placement::single_node(PartitionMap::even(16), NodeId(1));
            placement.nodes = (1..=disks).map(|node| (NodeId(node), node_record(NodeId(node)))).collect();
            let nodes: Vec<NodeView> =
                placement.nodes.values().map(|record| NodeView::from_record(record, true)).collect();
            settle(&mut placement, &nodes);
            for (number, child) in (2..=ranges).zip((17..).map(GroupId)) {
                let boundary = UserId::ROOT.key_of(BucketId::spread(number));
                let parent = placement.group_of(boundary);
                let range = placement.map.range_of(parent).unwrap();
                let inherited =
                    GroupRecord { step: 1, ..GroupRecord::settled(child, placement.voters(parent).to_vec()) };
                placement.map = placement.map.split(parent, boundary, child).unwrap();
                placement.groups.insert(child, inherited);
                placement
                    .splits
                    .insert(child, SplitRecord { child, parent, range, boundary, begun_ms: 0, floor: Some(1) });
                let before = placement.clone();
                settle(&mut placement, &nodes);
                for group in placement.spread_groups().into_iter().filter(|group| *group != child) {
                    assert_eq!(placement.voters(group), before.voters(group), "range {number} on {disks} disks");
                }
            }
            let groups = placement.spread_groups();
            let leaders = planner::leaders_in(&placement, &nodes);
            for node in (1..=disks).map(NodeId) {
                let held = groups.iter().filter(|group| placement.voters(**group).contains(&node)).count() as u64;
                let led = groups.iter().filter(|group| leaders[*group] == node).count() as u64;
                assert_eq!(held * disks, 3 * ranges, "replicas on {node:?} of {disks}");
                assert!(4 * led * disks <= 5 * ranges, "{node:?} of {disks} leads {led}");
            }
        }
    }

    #[test]
    fn only_a_large_group_is_split_and_only_if_that_helps() {
        let load = |versions, below| GroupLoad {
            owners: 9,
            totals: Counters { versions, ..Counters::default() },
            middle: middle(below),
        };
        for (versions, below, expected) in
            [(100, 50, false), (101, 50, true), (101, 25, true), (101, 24, false), (101, 77, false), (1000, 990, false)]
        {
            assert_eq!(is_too_large(&load(versions, below), 100), expected, "{below} of {versions}");
        }
        assert!(!is_too_large(&GroupLoad { middle: None, ..load(1000, 0) }, 100));
    }

    #[test]
    fn a_group_is_too_busy_only_if_no_owner_has_nearly_all_of_the_work() {
        for (operations, below, expected) in [
            (1000, 500, false),
            (1001, 500, true),
            (2000, 500, true),
            (2000, 1500, true),
            (2000, 499, false),
            (90_000, 89_000, false),
        ] {
            assert_eq!(
                is_too_busy(&GroupOperations { operations, middle: middle(below) }, 1000),
                expected,
                "{below} of {operations}"
            );
        }
        assert!(!is_too_busy(&GroupOperations { operations: 90_000, middle: None }, 1000));
    }

    #[test]
    fn it_must_be_busy_for_long_and_begins_anew_after_a_split_a_pause_or_another_leader() {
        let group = GroupId(1);
        let other = GroupId(2);
        let work = |operations| GroupOperations { operations, middle: middle(operations / 2) };
        let mut busy = BusyGroups::default();
        let mut after = |checks: u32, led: &[(GroupId, u64)]| {
            for _ in 0..checks {
                busy.record_check(led.iter().map(|(group, operations)| (*group, work(*operations))), |_| 1000);
            }
            busy.has_been_busy_for_long(group)
        };
        assert!(!after(BUSY_CHECKS - 1, &[(group, 5000)]));
        assert!(after(1, &[(group, 5000), (other, 5000)]) && after(5, &[(group, 1001)]), "until it is split");
        assert!(!after(1, &[(group, 900)]) && !after(BUSY_CHECKS - 1, &[(group, 5000)]), "it was calm for a minute");
        assert!(after(1, &[(group, 5000)]));
        assert!(!after(1, &[(other, 5000)]) && !after(1, &[(group, 5000)]), "another node led it");
        assert!(after(BUSY_CHECKS, &[(group, 5000)]));
        busy.forget(group);
        assert!(!busy.has_been_busy_for_long(group));
    }
}
