//! Measures for which owners the leader of a group has worked recently, so that a split can halve the work. It keeps
//! the number of operations in the last minute, and a sample of their owners, which takes a few KiB for any number of
//! owners. docs/reference/configuration.md says what counts as an operation, and `mover::splitter` decides when a group
//! is split.
//!
//! Invariant: an operation takes no lock and allocates no memory. It increments a counter, and sometimes stores its
//! owner.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use onggi_types::id::mix64;
use tokio::time::Instant;

use crate::id::OwnerKey;
use crate::metadata::field::{Field, Record};
use crate::metadata::membership::RangeRecord;
use crate::metadata::spread;
use crate::raft::group::Group;

/// The operations of a group in the last minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("work")]
pub struct GroupOperations {
    pub operations: u64,
    /// Where to split the operations in half. `None` if all were for one owner, or there were none.
    pub middle: Option<Middle>,
}

impl GroupOperations {
    /// Returns the number of operations in the smaller half.
    pub fn smaller_half(&self) -> u64 {
        self.middle.map_or(0, |middle| middle.smaller_half(self.operations))
    }
}

const MINUTE_MS: u64 = 60_000;

/// Owners in the sample of a minute. With 256, the middle is usually off by 3 % of the operations.
const SAMPLE_MAX: usize = 256;

/// The low bits of `Minute::count` that count operations. The higher bits contain the number of the minute.
const COUNT_BITS: u32 = 40;

pub struct WorkMeter {
    started_at: Instant,
    /// The current minute and the one before it, alternately.
    minutes: [Minute; 2],
}

struct Minute {
    /// Number of the minute ‖ operations in it.
    count: AtomicU64,
    /// Owners of a random sample of the operations (reservoir sampling).
    sample: [AtomicU64; SAMPLE_MAX],
}

impl WorkMeter {
    pub fn new(now: Instant) -> Self {
        let minute = || Minute { count: AtomicU64::new(0), sample: [const { AtomicU64::new(0) }; SAMPLE_MAX] };
        Self { started_at: now, minutes: [minute(), minute()] }
    }

    pub fn add(&self, owner: OwnerKey, now: Instant) {
        let (number, _) = self.minute(now);
        self.minutes[number as usize % 2].add(number, owner);
    }

    /// Returns the work for the owners in `range`. Other owners have left the group.
    pub fn last_minute(&self, range: Option<RangeRecord>, now: Instant) -> GroupOperations {
        let mut shares = self.shares(now);
        shares.retain(|(owner, _)| range.is_none_or(|range| range.contains(*owner)));
        shares.sort_unstable();
        let total = shares.iter().map(|(_, share)| share).sum();
        let mut finder = SplitPointFinder::new(total);
        for owner_shares in shares.chunk_by(|previous, next| previous.0 == next.0) {
            finder.add_owner(owner_shares[0].0, owner_shares.iter().map(|(_, share)| share).sum());
        }
        let operations = |shares: u64| (shares + MINUTE_MS / 2) / MINUTE_MS;
        let middle = finder.middle().map(|middle| Middle { below: operations(middle.below), ..middle });
        GroupOperations { operations: operations(total), middle }
    }

    /// Returns the operations of the last minute for each owner in the sample.
    fn by_owner(&self, now: Instant) -> BTreeMap<OwnerKey, u64> {
        let mut by_owner: BTreeMap<OwnerKey, u64> = BTreeMap::new();
        for (owner, share) in self.shares(now) {
            *by_owner.entry(owner).or_default() += share;
        }
        by_owner.into_iter().map(|(owner, share)| (owner, share / MINUTE_MS)).collect()
    }

    /// Returns the sampled owners of the last minute with their weights.
    fn shares(&self, now: Instant) -> Vec<(OwnerKey, u64)> {
        let (number, elapsed_ms) = self.minute(now);
        let mut shares = Vec::new();
        for (number, counted_ms) in [(number, MINUTE_MS), (number - 1, MINUTE_MS - elapsed_ms)] {
            self.minutes[number as usize % 2].add_shares(number, counted_ms, &mut shares);
        }
        shares
    }

    /// Returns the number of the minute, starting at 1, and how many milliseconds of it have passed.
    fn minute(&self, now: Instant) -> (u64, u64) {
        let elapsed_ms = now.duration_since(self.started_at).as_millis() as u64;
        (1 + elapsed_ms / MINUTE_MS, elapsed_ms % MINUTE_MS)
    }
}

impl Minute {
    fn add(&self, number: u64, owner: OwnerKey) {
        let first = number << COUNT_BITS;
        // The first operation of a minute replaces the earlier minute in this slot.
        let count = |count: u64| Some(count.max(first) + 1);
        let (Ok(before) | Err(before)) = self.count.try_update(Ordering::Relaxed, Ordering::Relaxed, count);
        let before = before.max(first);
        let earlier = operations_in(before);
        let slot = if earlier < SAMPLE_MAX as u64 { earlier } else { mix64(before) % (earlier + 1) };
        if let Some(slot) = self.sample.get(slot as usize) {
            slot.store(owner.0, Ordering::Relaxed);
        }
    }

    /// Adds the sampled owners of this minute with their weights. Each stands for the same number of operations, and an
    /// operation that counts in full has the weight `MINUTE_MS`.
    fn add_shares(&self, number: u64, counted_ms: u64, shares: &mut Vec<(OwnerKey, u64)>) {
        let count = self.count.load(Ordering::Relaxed);
        if count >> COUNT_BITS != number {
            return;
        }
        let operations = operations_in(count);
        let sample = &self.sample[..SAMPLE_MAX.min(operations as usize)];
        let owners = sample.iter().map(|owner| OwnerKey(owner.load(Ordering::Relaxed)));
        shares.extend(owners.map(|owner| (owner, operations * counted_ms / sample.len() as u64)));
    }
}

fn operations_in(count: u64) -> u64 {
    count & ((1 << COUNT_BITS) - 1)
}

// Group work: counts the operations that this node performs for the owners of a group as its leader.

impl Group {
    /// Counts one operation. This does not check whether this node leads, because earlier operations soon expire.
    pub fn count_work(&self, owner: OwnerKey) {
        self.work.add(owner, Instant::now());
    }

    /// Returns the operations of the last minute; `None` if another node leads, which has counted them.
    pub fn work(&self) -> Option<GroupOperations> {
        self.is_leader().then(|| self.work.last_minute(self.owners(), Instant::now()))
    }

    /// Returns the operations that this node has counted for each owner in the last minute, as estimated from the sample.
    pub fn operations_by_owner(&self) -> BTreeMap<OwnerKey, u64> {
        self.work.by_owner(Instant::now())
    }
}

// The best place between two owners to split a group, for whatever quantity is to be halved.

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Middle {
    /// The first owner of the upper half.
    pub boundary: OwnerKey,
    /// The quantity that the owners below it have.
    pub below: u64,
}

impl Middle {
    /// Returns the smaller half of `total`.
    pub fn smaller_half(&self, total: u64) -> u64 {
        self.below.min(total - self.below)
    }
}

/// The smaller half of a split must have at least 1/N of the whole.
pub const SMALLER_HALF_DIVISOR: u64 = 4;

/// Finds the best split point. It must get the owners in order.
pub struct SplitPointFinder {
    total: u64,
    below: u64,
    last: Option<OwnerKey>,
    best: Option<Middle>,
    best_between_users: Option<Middle>,
}

impl SplitPointFinder {
    pub fn new(total: u64) -> Self {
        Self { total, below: 0, last: None, best: None, best_between_users: None }
    }

    pub fn add_owner(&mut self, owner: OwnerKey, amount: u64) {
        let total = self.total;
        let candidate = Middle { boundary: owner, below: self.below };
        // Neither half may be empty.
        let is_better =
            |best: Option<Middle>| candidate.smaller_half(total) > best.map_or(0, |best| best.smaller_half(total));
        if is_better(self.best) {
            self.best = Some(candidate);
        }
        let is_far = self.last.is_some_and(|last| owner.0.abs_diff(last.0) > spread::KEYS_MAX);
        if (is_far || spread::is_user_key(owner)) && is_better(self.best_between_users) {
            self.best_between_users = Some(candidate);
        }
        (self.below, self.last) = (self.below + amount, Some(owner));
    }

    /// Returns the best split point, or `None` if one owner has everything, or there is nothing. Divides a user only if
    /// no point between two users is good enough, because the user's quota is then no longer exact.
    pub fn middle(self) -> Option<Middle> {
        let best = self.best?;
        let enough = best.smaller_half(self.total).min(self.total.div_ceil(SMALLER_HALF_DIVISOR));
        let Some(between) = self.best_between_users.filter(|between| between.smaller_half(self.total) >= enough) else {
            return Some(best);
        };
        // The user's own key may have nothing yet.
        Some(Middle { boundary: spread::user_key_at(between.boundary).unwrap_or(between.boundary), ..between })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use crate::id::{BucketId, OwnerKey, UserId};
    use crate::metadata::membership::RangeRecord;
    use crate::raft::work::{GroupOperations, Middle, SplitPointFinder, WorkMeter};

    struct WorkScript {
        begun: Instant,
        meter: WorkMeter,
    }

    impl WorkScript {
        fn new() -> Self {
            let begun = Instant::now();
            Self { begun, meter: WorkMeter::new(begun) }
        }

        fn at(&self, seconds: u64) -> Instant {
            self.begun + Duration::from_secs(seconds)
        }

        /// Adds operations for the owners 0, 1, … in turn.
        fn add(&self, seconds: u64, operations: &[u64]) {
            let mut left = operations.to_vec();
            while left.iter().any(|left| *left > 0) {
                for (owner, left) in (0..).zip(&mut left).filter(|(_, left)| **left > 0) {
                    self.meter.add(OwnerKey(owner), self.at(seconds));
                    *left -= 1;
                }
            }
        }

        fn lately(&self, seconds: u64) -> GroupOperations {
            self.meter.last_minute(None, self.at(seconds))
        }
    }

    fn work(operations: u64, boundary: u64, below: u64) -> GroupOperations {
        GroupOperations { operations, middle: Some(Middle { boundary: OwnerKey(boundary), below }) }
    }

    #[test]
    fn few_operations_are_known_exactly() {
        for (operations, expected) in [
            (&[5, 5][..], work(10, 1, 5)),
            (&[1, 1, 1, 9], work(12, 3, 3)),
            (&[9, 0, 1, 1], work(11, 2, 9)),
            (&[0, 7], GroupOperations { operations: 7, middle: None }),
            (&[], GroupOperations::default()),
        ] {
            let scene = WorkScript::new();
            scene.add(0, operations);
            assert_eq!(scene.lately(0), expected, "{operations:?}");
        }
    }

    #[test]
    fn the_median_owner_of_many_operations_is_close_in_any_order() {
        for owners in [2, 3, 16, 100_000] {
            let scene = WorkScript::new();
            let each = 600_000 / owners;
            scene.add(0, &vec![each; owners as usize]);
            let lately = scene.lately(1);
            let boundary = lately.middle.unwrap().boundary.0;
            assert!(lately.operations.abs_diff(each * owners) < 1000, "{lately:?}");
            let off = (2 * boundary).abs_diff(owners);
            assert!(off <= 1 + owners / 5, "{owners} owners are split at {boundary}");
        }
        let scene = WorkScript::new();
        scene.add(0, &[1000, 0, 0, 97_000, 1000, 1000]);
        assert!(scene.lately(0).smaller_half() < 6000, "one owner has nearly all: {:?}", scene.lately(0));
    }

    #[test]
    fn a_user_is_split_only_if_no_boundary_between_users_is_good_enough() {
        // The key of user 1 is below that of user 2.
        let key = |user: u64, bucket: u64| UserId(user).key_of(BucketId::spread(bucket));
        let middle = |of_first: u64| {
            let mut finder = SplitPointFinder::new(of_first + 120);
            finder.add_owner(key(1, 1), of_first);
            (1..=12).for_each(|bucket| finder.add_owner(key(2, bucket), 10));
            finder.middle().map(|middle| (middle.boundary, middle.below))
        };
        assert_eq!(middle(0), Some((key(2, 7), 60)));
        assert_eq!(middle(20), Some((key(2, 6), 70)));
        assert_eq!(middle(40), Some((UserId(2).owner_key(), 40)));
    }

    #[test]
    fn operation_counts_decay_over_a_minute_to_zero() {
        let scene = WorkScript::new();
        scene.add(10, &[600]);
        let operations = [10, 59, 60, 75, 90, 119, 120, 500].map(|seconds| scene.lately(seconds).operations);
        assert_eq!(operations, [600, 600, 600, 450, 300, 10, 0, 0]);
        scene.add(90, &[0, 300]);
        assert_eq!(scene.lately(90), work(600, 1, 300), "half of the minute before, all of this one");
        scene.add(130, &[0, 0, 7]);
        assert_eq!(scene.lately(180), GroupOperations { operations: 7, middle: None });
    }

    #[test]
    fn owners_that_left_the_group_do_not_count() {
        let scene = WorkScript::new();
        scene.add(0, &[100, 20, 30, 50]);
        let range = RangeRecord { first: OwnerKey(1), last: OwnerKey(3) };
        assert_eq!(scene.meter.last_minute(Some(range), scene.at(0)), work(100, 3, 50));
        assert_eq!(scene.lately(0).operations, 200);
    }

    #[test]
    fn each_owner_has_its_operations_of_both_minutes() {
        let scene = WorkScript::new();
        scene.add(0, &[100, 20]);
        scene.add(90, &[7, 0, 5]);
        let by_owner: Vec<(OwnerKey, u64)> = scene.meter.by_owner(scene.at(90)).into_iter().collect();
        assert_eq!(by_owner, [(OwnerKey(0), 57), (OwnerKey(1), 10), (OwnerKey(2), 5)]);
    }
}
