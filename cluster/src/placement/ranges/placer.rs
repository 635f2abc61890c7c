//! Gives a new key range a group of its own, and lets the planner move that group while it is still empty, so that the
//! rows of the range are copied only once (docs/internals/key-ranges.md).
//!
//! Invariant: a split of a range is only delayed here, by at most `WAIT_MAX`, and is correct without any of these steps.

use std::ops::ControlFlow;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::client::Route;
use crate::error::Result;
use crate::id::OwnerKey;
use crate::metadata::bucket_range::{RangeChange, RangeMove};
use crate::metadata::command::Change;
use crate::metadata::key::{BucketSpace, OwnerSpace};
use crate::metadata::membership::RangeRecord;
use crate::metadata::spread;
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MetadataView;
use crate::placement::NodeComponents;
use crate::placement::mover::active_nodes;
use crate::placement::ranges::policy::{Capacity, RangeLimits};

const WAIT_MAX: Duration = Duration::from_secs(30);

/// A new group that has no other target after this time stays where it is. The rebalancer plans every second.
const PLAN_WAIT: Duration = Duration::from_millis(2500);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The most keys that are read to find out whether all ranges of a group have ended.
const ENDED_KEYS_MAX: u64 = 64;

#[derive(Clone)]
pub(crate) struct RangePlacer {
    pub parts: NodeComponents,
    pub limits: RangeLimits,
}

enum Step {
    Wait,
    /// The new range has its group.
    Done,
    /// Somebody else has begun or ended the move.
    TooLate,
}

impl RangePlacer {
    /// Prepares the group for the target of a move. It returns at once for a merge, and can be cancelled at any point.
    pub async fn prepare(&self, home: BucketSpace, range_move: &RangeMove) {
        if !self.limits.is_worth_a_group(&range_move.goal)
            || !Capacity::from_placement(&self.parts.placement.current(), &self.limits).may_add_group
        {
            return;
        }
        if timeout(WAIT_MAX, self.make_group(home, range_move)).await.is_err() {
            let user = home.user().0;
            tracing::info!(user, bucket = home.bucket.0, "a key range is filled before its group is in place");
        }
    }

    async fn make_group(&self, home: BucketSpace, range_move: &RangeMove) {
        loop {
            match self.step(home, range_move).await {
                Ok(Step::Wait) => {}
                Ok(Step::Done) => return self.wait_until_placed(home.sibling(range_move.target).owner).await,
                Ok(Step::TooLate) => return,
                Err(error) => tracing::debug!(%error, "cannot make a group for a key range; trying again"),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn step(&self, home: BucketSpace, range_move: &RangeMove) -> Result<Step> {
        let metadata = &self.parts.metadata;
        let source = metadata.bucket_record(home.sibling(range_move.source)).await?;
        if source.is_none_or(|source| source.range.is_some_and(|range| range.move_epoch >= range_move.epoch)) {
            return Ok(Step::TooLate);
        }
        let key = home.sibling(range_move.target).owner;
        let placement = self.parts.placement.current();
        let parent = placement.group_of(key);
        let Some(keys) = placement.map.range_of(parent).filter(|keys| keys.first < key) else { return Ok(Step::Done) };
        if placement.splits_under_way().any(|split| split.parent == parent) {
            return Ok(Step::Wait);
        }
        let user_key = home.user().owner_key();
        let read = move |view: &dyn MetadataView| next_boundary(view, keys, user_key, key);
        let Some(boundary) = metadata.read(Route::Owner(key), read).await? else { return Ok(Step::Done) };
        // A split cannot be undone, and full disks may be unable to open its new group.
        metadata.commit_range(key, RangeChange::CheckSpace).await?;
        // This is refused during too many other splits, or if the map has just changed. The next step tries again.
        let begin = SystemChange::BeginSplit { parent, boundary, epoch: placement.map.epoch() };
        metadata.commit(Change::System(begin)).await?;
        Ok(Step::Wait)
    }

    async fn wait_until_placed(&self, key: OwnerKey) {
        let started_at = Instant::now();
        loop {
            let placement = self.parts.placement.current();
            let Some(record) = placement.groups.get(&placement.group_of(key)) else { return };
            // A split leaves the new group at step 1. While other groups move, it may have to wait for its turn.
            let is_planned = record.step > 1
                || record.voters.len() >= active_nodes(&placement)
                || (started_at.elapsed() >= PLAN_WAIT && !self.parts.metadata.has_advancing_moves(&placement));
            if is_planned && record.is_settled() {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns where the group with `keys` is split next, so that `key` gets an empty group. Returns `None` if the group can
/// be used as it is. `key` belongs to the user with `user_key`, and is not the first of `keys`.
fn next_boundary(
    view: &dyn MetadataView,
    keys: RangeRecord,
    user_key: OwnerKey,
    key: OwnerKey,
) -> Result<Option<OwnerKey>> {
    if has_only_ended_ranges(view, RangeRecord { first: keys.first, last: OwnerKey(key.0 - 1) })? {
        return Ok(None);
    }
    // The users above this one are split off first. Otherwise they would move along with each new range.
    let mut next_key = None;
    if let Some(above) = keys.after(spread::window(user_key).last) {
        view.scan(OwnerSpace::owners_between(above.first, above.last).bounds(), &mut |row_key, _| {
            next_key = OwnerSpace::owner_of(row_key);
            ControlFlow::Break(())
        })?;
    }
    let next_user = next_key.and_then(spread::user_key_at).filter(|next_user| *next_user > key);
    Ok(Some(next_user.unwrap_or(key)))
}

/// A range that has ended leaves some rows, but no owner record. A key without any row may be that of a new range.
fn has_only_ended_ranges(view: &dyn MetadataView, keys: RangeRecord) -> Result<bool> {
    if keys.last.0 - keys.first.0 >= ENDED_KEYS_MAX {
        return Ok(false);
    }
    for key in (keys.first.0..=keys.last.0).map(|key| OwnerSpace(OwnerKey(key))) {
        if view.get(&key.range_home())?.is_none() || view.get(&key.owner())?.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::next_boundary;
    use crate::id::{BucketId, OwnerKey, UserId};
    use crate::metadata::key::OwnerSpace;
    use crate::metadata::membership::RangeRecord;
    use crate::metadata::view::MemoryView;

    /// The key of this user is below that of user 2.
    const USER: UserId = UserId(1);

    fn key(number: u64) -> OwnerKey {
        USER.key_of(BucketId::spread(number))
    }

    /// Returns the next boundary for the user's fifth key, in a group that begins with the third.
    fn boundary(view: &MemoryView, last: OwnerKey) -> Option<OwnerKey> {
        next_boundary(view, RangeRecord { first: key(3), last }, USER.owner_key(), key(5)).unwrap()
    }

    #[test]
    fn other_users_are_split_off_before_the_new_range() {
        let mut view = MemoryView::default();
        view.put(OwnerSpace(key(6)).owner(), Bytes::new());
        assert_eq!(boundary(&view, OwnerKey(u64::MAX)), Some(key(5)));
        let other_user = UserId(2).owner_key();
        view.put(OwnerSpace(UserId(2).key_of(BucketId::spread(7))).owner(), Bytes::new());
        assert_eq!(boundary(&view, OwnerKey(u64::MAX)), Some(other_user));
        assert_eq!(boundary(&view, OwnerKey(other_user.0 - 1)), Some(key(5)));
    }

    #[test]
    fn a_group_whose_ranges_have_all_ended_is_used_again() {
        let mut view = MemoryView::default();
        view.put(OwnerSpace(key(3)).range_home(), Bytes::new());
        assert_eq!(boundary(&view, key(9)), Some(key(5)), "the fourth key is about to get a range");
        view.put(OwnerSpace(key(4)).range_home(), Bytes::new());
        assert_eq!(boundary(&view, key(9)), None);
        view.put(OwnerSpace(key(4)).owner(), Bytes::new());
        assert_eq!(boundary(&view, key(9)), Some(key(5)));
    }
}
