//! Checks when key ranges are split and merged, by showing one range to the policy check after check.

use std::time::Duration;

use onggi_types::id::mix64;
use tokio::time::Instant;

use super::{
    Action, Capacity, LAST_NAMES, MERGE_CHECKS, Measured, RangeLimits, UNUSED_MERGE_CHECKS, decide,
    is_large_enough_for_cut, merge_edge,
};
use crate::metadata::bucket_range::{Edge, Goal, NameRange};
use crate::placement::ranges::history::History;

const LIMITS: RangeLimits = RangeLimits {
    entries_max: 5_000_000,
    check_interval: Duration::from_secs(10),
    group_entries_max: 10_000_000,
    group_operations_max: 300_000,
    split_after: Duration::from_secs(600),
    may_spread: true,
};

/// The checks that see a load before it has lasted for `split_after`.
const BUSY_CHECKS: u32 = 60;

const ONE_DISK: Capacity = Capacity { disks: 1, may_add_group: false, may_split_early: false };

fn disks(count: usize) -> Capacity {
    Capacity::new(count, 16, 0)
}

/// Returns a bucket that is not divided.
fn whole(entries: u64) -> Measured {
    Measured {
        entries,
        objects: entries,
        is_home: true,
        was_used: true,
        bucket_entries: entries,
        bucket_ranges: 1,
        ..Measured::default()
    }
}

fn random_name(number: u64) -> String {
    format!("{:016x}", mix64(number))
}

fn ascending_name(number: u64) -> String {
    format!("{number:016}")
}

struct Leader {
    capacity: Capacity,
    names: NameRange,
    history: History,
    now: Instant,
    written: u64,
    /// Returns the name of each write, if the load consists of writes.
    name_of_write: Option<fn(u64) -> String>,
}

impl Leader {
    fn new(capacity: Capacity) -> Self {
        let history = History::default();
        Self { capacity, names: NameRange::ALL, history, now: Instant::now(), written: 0, name_of_write: None }
    }

    fn with_writes(capacity: Capacity, name_of_write: fn(u64) -> String) -> Self {
        Self { name_of_write: Some(name_of_write), ..Self::new(capacity) }
    }

    /// Checks the range so many times, and returns the last decision.
    fn after(&mut self, checks: u32, range: Measured) -> Option<Action> {
        for _ in 0..checks {
            self.now += LIMITS.check_interval;
            self.history.record_check(&LIMITS, &self.names, &range, self.now);
            if let (Some(busy), Some(name_of_write)) = (&mut self.history.busy, self.name_of_write) {
                busy.add_writes(range.operations / 6, (self.written..self.written + 512).map(name_of_write).collect());
                self.written += 512;
            }
        }
        decide(&LIMITS, &self.capacity, &range, &self.history, self.now)
    }
}

/// Splits a bucket with evenly distributed reads until no range is due, and returns the number of ranges. Each split
/// misses the middle by a fiftieth.
fn ranges_at_rest(disk_count: usize, bucket_entries: u64, operations: u64) -> usize {
    let mut ranges = vec![bucket_entries];
    loop {
        let bucket_ranges = ranges.len();
        let capacity = Capacity::new(disk_count, 16 + bucket_ranges, bucket_ranges);
        let due = ranges.iter().position(|entries| {
            let operations = operations * entries / bucket_entries;
            let range = Measured { operations, bucket_entries, bucket_ranges, ..whole(*entries) };
            Leader::new(capacity).after(BUSY_CHECKS + 1, range).is_some()
        });
        let Some(position) = due else { return bucket_ranges };
        let moved = ranges[position] * 48 / 100;
        ranges[position] -= moved;
        ranges.push(moved);
    }
}

#[test]
fn on_one_disk_only_the_limit_splits_a_range() {
    let overloaded = Measured { operations: 1_000_000, ..whole(5_000_000) };
    assert_eq!(Leader::with_writes(ONE_DISK, random_name).after(2 * BUSY_CHECKS, overloaded), None);
    assert_eq!(Leader::new(ONE_DISK).after(1, whole(5_000_001)), Some(Action::Split(Goal::Entries(2_500_000))));
}

#[test]
fn the_rows_of_a_bucket_far_beyond_the_limit_move_only_once() {
    let mut ranges = vec![100_000_000];
    let mut moved_entries = 0;
    while let Some(entries) = ranges.pop() {
        if let Some(Action::Split(Goal::Entries(moved))) = Leader::new(ONE_DISK).after(1, whole(entries)) {
            moved_entries += moved;
            ranges.extend([entries - moved, moved]);
        } else {
            assert!((LIMITS.entries_max / 2..=LIMITS.entries_max).contains(&entries), "{entries}");
        }
    }
    assert!(moved_entries < 100_000_000, "{moved_entries}");

    let small = RangeLimits { entries_max: 8, ..LIMITS };
    let action = decide(&small, &ONE_DISK, &whole(1_000), &History::default(), Instant::now());
    assert_eq!(action, Some(Action::Split(Goal::Entries(500))));
}

#[test]
fn a_large_or_busy_bucket_ends_with_two_to_four_ranges_for_each_disk() {
    for (disk_count, ranges) in [(2, 4), (4, 8), (6, 16), (12, 32)] {
        assert_eq!(ranges_at_rest(disk_count, 10_000_000, 0), ranges, "a large bucket on {disk_count} disks");
        assert_eq!(ranges_at_rest(disk_count, 20_000, 12_000), ranges, "a busy bucket on {disk_count} disks");
    }
    assert_eq!(ranges_at_rest(6, 200_000, 6_000), 1);
    assert_eq!(ranges_at_rest(6, 300_000, 0), 2);
}

#[test]
fn a_load_must_last_and_waits_for_a_split_of_the_group() {
    let busy = Measured { operations: 7_000, ..whole(1_000) };
    let mut leader = Leader::new(disks(4));
    assert_eq!(leader.after(BUSY_CHECKS, busy), None);
    assert_eq!(leader.after(1, whole(1_000)), None);
    assert_eq!(leader.after(BUSY_CHECKS, busy), None, "the pause has ended the period");
    assert_eq!(leader.after(1, Measured { is_group_divisible: true, ..busy }), None);
    assert_eq!(leader.after(1, Measured { objects: 1, ..busy }), None, "one name cannot be divided");
    assert_eq!(leader.after(1, busy), Some(Action::Spread(Goal::Entries(500))));
}

#[test]
fn writes_are_halved_at_their_median_unless_they_ascend_or_go_to_one_name() {
    let overloaded = Measured { operations: 400_000, ..whole(1_000) };
    let decision = |name_of_write: fn(u64) -> String| {
        Leader::with_writes(disks(6), name_of_write).after(BUSY_CHECKS + 1, overloaded)
    };
    let Some(Action::Spread(Goal::Boundary(boundary))) = decision(random_name) else { panic!("no boundary") };
    assert!(boundary.as_str() > "6" && boundary.as_str() < "a", "{boundary}");
    assert_eq!(decision(ascending_name), None);
    assert_eq!(decision(|_| "hot".to_owned()), None);
}

#[test]
fn a_small_part_of_a_bucket_is_split_only_if_writes_overload_it() {
    let part = |operations| Measured { operations, bucket_entries: 1_000_000, bucket_ranges: 16, ..whole(1_000) };
    let written = |operations| Leader::with_writes(disks(6), random_name).after(BUSY_CHECKS + 1, part(operations));
    assert_eq!(written(300_000), None);
    assert!(matches!(written(300_001), Some(Action::Spread(Goal::Boundary(_)))));
    assert_eq!(Leader::new(disks(6)).after(BUSY_CHECKS + 1, part(400_000)), None);
}

#[test]
fn a_range_that_grows_fast_is_cut_at_the_median_of_its_writes() {
    let decision = |name_of_write: fn(u64) -> String, entries_before: u64| {
        let mut leader = Leader::with_writes(disks(6), name_of_write);
        leader.after(2, Measured { operations: 60_000, ..whole(entries_before) });
        leader.after(1, Measured { operations: 60_000, ..whole(210_000) })
    };
    let half = Some(Action::Spread(Goal::Entries(105_000)));
    assert!(matches!(decision(random_name, 180_000), Some(Action::Spread(Goal::Boundary(_)))));
    assert_eq!(decision(random_name, 200_000), half);
    assert_eq!(decision(ascending_name, 180_000), half);
}

#[test]
fn a_range_is_too_small_for_a_cut_if_halving_would_make_no_group() {
    let last = |entries: u64, previous: u64| Measured {
        bucket_entries: 100_000 + previous + entries,
        bucket_ranges: 3,
        previous_entries: Some(previous),
        ..whole(entries)
    };
    let is_cut = |range| is_large_enough_for_cut(&LIMITS, &disks(6), &range);
    assert!(!is_cut(last(100_000, 300_000)));
    assert!(!is_cut(last(120_000, 30_000)), "only the newest 150,000 objects are kept");
    assert!(is_cut(last(100_001, 100_000)) && LIMITS.is_worth_a_group(&LAST_NAMES));
    assert!(is_cut(Measured { previous_entries: None, ..last(120_000, 30_000) }), "the previous range is read next");
    let small = RangeLimits { entries_max: 1_000, ..LIMITS };
    assert!(!is_large_enough_for_cut(&small, &ONE_DISK, &last(999, 5_000)));
}

#[test]
fn early_splits_and_new_groups_have_limits() {
    let allowed = |groups, spread_groups| {
        let capacity = Capacity::new(4, groups, spread_groups);
        (capacity.may_split_early, capacity.may_add_group)
    };
    assert_eq!([allowed(47, 31), allowed(48, 32)], [(true, true), (false, true)]);
    assert_eq!([allowed(144, 128), allowed(256, 0)], [(false, false); 2]);
    assert_eq!(Leader::new(Capacity::new(4, 48, 32)).after(1, whole(1_000_000)), None);

    let last = |bucket_ranges| Measured { bucket_entries: 2_000_000, bucket_ranges, ..whole(1_000_000) };
    assert!(Leader::new(disks(4)).after(1, last(15)).is_some());
    assert_eq!(Leader::new(disks(4)).after(1, last(16)), None);
}

#[test]
fn a_small_limit_for_ranges_makes_no_groups() {
    let small = RangeLimits { entries_max: 4, ..LIMITS };
    assert!(!small.is_worth_a_group(&Goal::Entries(2)) && !small.is_worth_a_group(&Goal::Entries(99_999)));
    assert!(small.is_worth_a_group(&Goal::Entries(100_000)));
    assert!(small.is_worth_a_group(&Goal::Boundary("m".to_owned())));
    assert!(LIMITS.is_worth_a_group(&Goal::Entries(2)) && LIMITS.is_worth_a_group(&Goal::Entries(2_500_000)));
    assert!(RangeLimits { entries_max: 0, ..LIMITS }.is_worth_a_group(&Goal::Entries(2)));
    assert!(!LIMITS.is_worth_a_group(&Goal::All));
}

#[test]
fn a_move_that_changes_nothing_is_tried_ever_later_and_at_the_other_edge() {
    let large = whole(6_000_000);
    let mut leader = Leader::new(ONE_DISK);
    assert!(leader.after(1, large).is_some());
    assert_eq!(leader.history.split_edge(), Edge::Upper);
    for (pause, edge) in [(2, Edge::Lower), (4, Edge::Upper), (8, Edge::Lower)] {
        leader.history.record_attempt(LIMITS.check_interval, leader.now);
        assert_eq!(leader.after(pause - 1, large), None);
        assert!(leader.after(1, large).is_some());
        assert_eq!(leader.history.split_edge(), edge);
    }
    leader.history.record_attempt(LIMITS.check_interval, leader.now);
    leader.names.from = "m".to_owned();
    assert!(leader.after(1, large).is_some(), "the last move has changed the names");
}

#[test]
fn a_range_is_merged_when_it_has_been_nearly_empty_and_idle_for_long() {
    let emptied = Measured { is_home: false, bucket_ranges: 2, ..whole(12_500) };
    let mut leader = Leader::new(ONE_DISK);
    assert_eq!(leader.after(MERGE_CHECKS, emptied), None);
    assert_eq!(leader.after(1, emptied), Some(Action::Merge));
    for kept in [
        Measured { entries: 12_501, ..emptied },
        Measured { operations: 3_001, ..emptied },
        Measured { is_home: true, ..emptied },
        Measured { entries: 1, has_own_group: true, ..emptied },
    ] {
        assert_eq!(leader.after(2 * MERGE_CHECKS, kept), None, "{kept:?}");
    }
    let empty = Measured { entries: 0, has_own_group: true, ..emptied };
    assert_eq!(leader.after(MERGE_CHECKS + 1, empty), Some(Action::Merge));

    let unused = Measured { was_used: false, ..empty };
    let mut leader = Leader::new(ONE_DISK);
    assert_eq!(leader.after(UNUSED_MERGE_CHECKS, unused), None);
    assert_eq!(leader.after(1, unused), Some(Action::Merge));
}

#[test]
fn the_smaller_neighbour_takes_a_range_unless_it_would_soon_be_split() {
    for (entries, lower, upper, attempts, expected) in [
        (10, 200, 100, 0, Some(Edge::Upper)),
        (10, 200, 100, 1, Some(Edge::Lower)),
        (10, 2_499_991, 100, 1, Some(Edge::Upper)),
        (10, 2_499_991, 4_000_000, 0, None),
        (0, 5_000_001, 5_000_000, 0, Some(Edge::Upper)),
        (0, 5_000_001, 5_000_001, 0, None),
    ] {
        let neighbours = vec![(Edge::Lower, lower), (Edge::Upper, upper)];
        assert_eq!(merge_edge(&LIMITS, entries, neighbours, attempts), expected, "{entries}, {lower}, {upper}");
    }
}
