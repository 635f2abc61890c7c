//! Manages the groups on this node: opens a group that this node should have, and retires one that it should not have,
//! also after a crash in between.
//!
//! Invariant: the states of different groups on this node never overlap (docs/internals/consensus.md). A group is
//! retired only if it is settled elsewhere at this moment: its voters are its target, and this node is not among them.
//! An outdated view is not enough, because the group may be coming back and rely on entries that this node has
//! acknowledged.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use onggi_tasks::spawn;
use tokio_util::sync::CancellationToken;

use crate::client::Route;
use crate::client::placement::Placement;
use crate::error::{Error, Result};
use crate::id::GroupId;
use crate::metadata::membership::{self, GroupRecord};
use crate::placement::NodeComponents;

/// Interval for trying again to open or retire a group.
const RETRY: Duration = Duration::from_secs(1);
/// Interval for checking while a group is being split, or waits until its keys are free. Commands of its owners cannot
/// be committed before it is open.
const SPLIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub struct LocalGroups {
    parts: NodeComponents,
    /// The placement that the two sets are up to date with. They spare each check a visit to all groups of the cluster.
    placement: Option<Arc<Placement>>,
    /// The groups that are placed on this node, and the new ones of all splits in progress.
    expected: BTreeSet<GroupId>,
    /// The groups that may have left something on this node.
    unchecked: BTreeSet<GroupId>,
}

impl LocalGroups {
    pub fn new(parts: NodeComponents) -> Self {
        Self { parts, placement: None, expected: BTreeSet::new(), unchecked: BTreeSet::new() }
    }

    /// Returns the current placement, and notes the groups whose records have changed.
    fn follow_placement(&mut self) -> Arc<Placement> {
        let placement = self.parts.placement.current();
        let changed = match self.placement.replace(placement.clone()) {
            Some(before) if Arc::ptr_eq(&before, &placement) => return placement,
            Some(before) => placement.groups.changed_keys(&before.groups),
            None => placement.groups.keys().copied().collect(),
        };
        for group in changed {
            self.unchecked.insert(group);
            if self.is_placed_locally(&placement, group) {
                self.expected.insert(group);
                let children = placement.splits.values().filter(|split| split.parent == group);
                self.unchecked.extend(children.map(|split| split.child));
            } else {
                self.expected.remove(&group);
            }
        }
        self.expected.retain(|group| placement.groups.contains_key(group));
        self.expected.extend(placement.splits_under_way().map(|split| split.child));
        placement
    }

    /// Runs until `stop`.
    pub async fn run(mut self, stop: CancellationToken) {
        loop {
            let outcome = match self.reconcile().await {
                Ok(outcome) => self.finish_retirements().await.map(|()| outcome),
                Err(error) => Err(error),
            };
            let pause = match outcome {
                Ok(ReconcileOutcome::Done) => RETRY,
                Ok(ReconcileOutcome::Waiting) => SPLIT_POLL_INTERVAL,
                Err(_) if stop.is_cancelled() => return,
                Err(error) => {
                    tracing::warn!(%error, "cannot open or retire a group; trying again");
                    RETRY
                }
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                _ = self.parts.placement.changed() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Opens and retires all groups that are due, concurrently. When a node starts, its groups share the syncs of their
    /// elections.
    pub async fn reconcile(&mut self) -> Result<ReconcileOutcome> {
        let placement = self.follow_placement();
        let mut groups = self.expected.clone();
        groups.extend(self.parts.groups.all().iter().map(|group| group.id()));
        groups.remove(&GroupId::SYSTEM);
        // Opening a group takes much memory, so nothing is started for one that needs no change.
        let owner_groups = groups.into_iter().filter(|group| !self.needs_no_change(&placement, *group));
        // Run each to completion, even if another fails. A group whose opening is cancelled could be opened twice.
        let outcomes = join_all(owner_groups.map(|group| self.reconcile_group(group, &placement))).await;
        let outcomes: Vec<ReconcileOutcome> = outcomes.into_iter().collect::<Result<_>>()?;
        Ok(outcomes.into_iter().find(|outcome| *outcome == ReconcileOutcome::Waiting).unwrap_or(ReconcileOutcome::Done))
    }

    fn needs_no_change(&self, placement: &Placement, group: GroupId) -> bool {
        match self.parts.groups.find(group) {
            Some(_open) => !self.is_settled_elsewhere(placement, group),
            None => placement.groups.contains_key(&group) && !self.is_placed_locally(placement, group),
        }
    }

    async fn reconcile_group(&self, group: GroupId, placement: &Placement) -> Result<ReconcileOutcome> {
        let is_open = self.parts.groups.find(group).is_some();
        if !is_open && self.should_open(placement, group).await? {
            return self.open(group, placement).await;
        }
        if is_open && self.is_settled_elsewhere(placement, group) && self.confirm_settled_elsewhere(group).await? {
            self.retire(group, placement).await?;
        }
        // The group may still come here: its split may be neither published nor applied on this node yet.
        let may_arrive = !is_open
            && !placement.groups.contains_key(&group)
            && placement.splits.get(&group).is_some_and(|split| self.has_replica(placement, split.parent));
        Ok(if may_arrive { ReconcileOutcome::Waiting } else { ReconcileOutcome::Done })
    }

    async fn open(&self, group: GroupId, placement: &Placement) -> Result<ReconcileOutcome> {
        let keys = placement.keys_of(group);
        // Without any split, the keys of two groups cannot overlap.
        let others = placement.known_groups().map(|other| placement.keys_of(other));
        if !placement.splits.is_empty() && !self.parts.groups.can_open_without_overlap(&keys, others).await? {
            tracing::debug!(group = group.0, "a group waits for the one that it was split from");
            return Ok(ReconcileOutcome::Waiting);
        }
        let groups = self.parts.groups.clone();
        let parent = placement.splits.get(&group).map(|split| split.parent);
        let open = async move {
            let opened = groups.open_member(keys).await?;
            tracing::info!(group = group.0, "opened a group on this disk");
            if opened.is_new() && parent.and_then(|parent| groups.find(parent)).is_some_and(|parent| parent.is_leader())
            {
                spawn(async move { opened.run_first_election().await });
            }
            Ok::<(), Error>(())
        };
        self.parts.groups.run_now_or_in_background(group, open.boxed()).await?;
        Ok(ReconcileOutcome::Done)
    }

    async fn retire(&self, group: GroupId, placement: &Placement) -> Result<()> {
        let groups = self.parts.groups.clone();
        let keys = placement.keys_of(group);
        self.parts.groups.run_now_or_in_background(group, async move { groups.retire(keys).await }.boxed()).await
    }

    async fn should_open(&self, placement: &Placement, group: GroupId) -> Result<bool> {
        if placement.groups.contains_key(&group) {
            return Ok(self.is_placed_locally(placement, group));
        }
        // The split is not published, so the log of the parent decides who the members are.
        let voters = self.parts.groups.voters_on_disk(group).await?;
        Ok(voters.is_some_and(|voters| voters.contains(&self.parts.node)))
    }

    /// Checks each group that has moved away until nothing of it is left on this node.
    async fn finish_retirements(&mut self) -> Result<()> {
        let placement = self.follow_placement();
        for group in self.unchecked.clone() {
            if self.parts.groups.find(group).is_some() {
                continue;
            }
            if !self.is_settled_elsewhere(&placement, group) {
                // Its record changes before it has to be retired.
                self.unchecked.remove(&group);
                continue;
            }
            // A replica of its parent that lags may still write the group's first state.
            let may_be_written = match placement.splits.get(&group).map(|split| split.parent) {
                Some(parent) => self.has_replica(&placement, parent) || self.parts.groups.has_leftovers(parent).await?,
                None => false,
            };
            if self.parts.groups.has_leftovers(group).await? {
                if self.confirm_settled_elsewhere(group).await? {
                    self.retire(group, &placement).await?;
                }
            } else if !may_be_written {
                self.unchecked.remove(&group);
            }
        }
        Ok(())
    }

    fn has_replica(&self, placement: &Placement, group: GroupId) -> bool {
        self.parts.groups.find(group).is_some() || self.is_placed_locally(placement, group)
    }

    fn is_placed_locally(&self, placement: &Placement, group: GroupId) -> bool {
        placement.replicas(group).contains(&self.parts.node)
    }

    fn is_settled_elsewhere(&self, placement: &Placement, group: GroupId) -> bool {
        placement.groups.get(&group).is_some_and(|record| self.is_record_settled_elsewhere(record))
    }

    fn is_record_settled_elsewhere(&self, record: &GroupRecord) -> bool {
        // A group that is not on record yet is settled nowhere.
        record.step > 0 && record.is_settled() && !record.nodes().contains(&self.parts.node)
    }

    async fn confirm_settled_elsewhere(&self, group: GroupId) -> Result<bool> {
        let record = self.parts.metadata.read(Route::System, move |view| membership::query::group(view, group)).await?;
        Ok(record.is_some_and(|record| self.is_record_settled_elsewhere(&record)))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReconcileOutcome {
    Done,
    /// A group has to wait for a split.
    Waiting,
}
