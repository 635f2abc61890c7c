//! Manages the groups on this node: opens a group that this node should have, and retires one that it should not have,
//! also after a crash in between.
//!
//! Invariant: the states of different groups on this node never overlap (docs/internals/consensus.md). A group is
//! retired only if it is settled elsewhere at this moment: its voters are its target, and this node is not among them.
//! An outdated view is not enough, because the group may be coming back and rely on entries that this node has
//! acknowledged.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use onggi_tasks::spawn;
use tokio_util::sync::CancellationToken;

use crate::client::Route;
use crate::client::placement::Placement;
use crate::error::{Error, Result};
use crate::id::GroupId;
use crate::metadata::membership::GroupRecord;
use crate::placement::NodeComponents;

/// Interval for trying again to open or retire a group.
const RETRY: Duration = Duration::from_secs(1);
/// Interval for checking while a group is being split, or waits until its keys are free. Commands of its owners cannot
/// be committed before it is open.
const SPLIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub struct LocalGroups {
    parts: NodeComponents,
    /// Groups that are elsewhere and have left nothing on this node.
    retired: BTreeSet<GroupId>,
}

impl LocalGroups {
    pub fn new(parts: NodeComponents) -> Self {
        Self { parts, retired: BTreeSet::new() }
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
    pub async fn reconcile(&self) -> Result<ReconcileOutcome> {
        let placement = self.parts.placement.current();
        let owner_groups = placement.known_groups().filter(|group| *group != GroupId::SYSTEM);
        // There are many groups, and opening one takes much memory, so nothing is started for a group that needs no
        // change.
        let owner_groups = owner_groups.filter(|group| !self.needs_no_change(&placement, *group));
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
        let may_arrive = !is_open && !placement.groups.contains_key(&group);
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
        let placement = self.parts.placement.current();
        let elsewhere: BTreeSet<GroupId> = placement
            .groups
            .keys()
            .copied()
            .filter(|group| *group != GroupId::SYSTEM && self.parts.groups.find(*group).is_none())
            .filter(|group| self.is_settled_elsewhere(&placement, *group))
            .collect();
        self.retired.retain(|group| elsewhere.contains(group));
        for group in elsewhere {
            if self.retired.contains(&group) {
                continue;
            }
            if self.parts.groups.has_leftovers(group).await? {
                if self.confirm_settled_elsewhere(group).await? {
                    self.retire(group, &placement).await?;
                }
                continue;
            }
            // A replica of its parent that lags may still write the group's first state.
            if !placement.splits.contains_key(&group) {
                self.retired.insert(group);
            }
        }
        Ok(())
    }

    fn is_placed_locally(&self, placement: &Placement, group: GroupId) -> bool {
        placement.replicas(group).contains(&self.parts.node)
    }

    fn is_settled_elsewhere(&self, placement: &Placement, group: GroupId) -> bool {
        // A group that is not on record yet is settled nowhere.
        let settled = |record: &GroupRecord| record.step > 0 && record.is_settled();
        placement.groups.get(&group).is_some_and(settled) && !self.is_placed_locally(placement, group)
    }

    async fn confirm_settled_elsewhere(&self, group: GroupId) -> Result<bool> {
        let placement = self.parts.metadata.read(Route::System, |view| Placement::read(view)).await?;
        Ok(placement.is_some_and(|placement| self.is_settled_elsewhere(&placement, group)))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReconcileOutcome {
    Done,
    /// A group has to wait for a split.
    Waiting,
}
