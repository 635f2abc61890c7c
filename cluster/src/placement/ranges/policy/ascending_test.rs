//! Checks what becomes of a bucket whose names ascend, by applying every decision of the policy to a bucket in memory.

use std::time::Duration;

use bytes::Bytes;
use onggi_types::id::mix64;
use tokio::time::Instant;

use super::{Action, Capacity, FINISHED_LOG_CHECKS, LAST_NAMES, Measured, RangeLimits, decide, merge_edge};
use crate::id::{BucketId, UserId};
use crate::metadata::bucket_range::{Edge, Goal, NameRange};
use crate::metadata::key::BucketSpace;
use crate::metadata::view::MemoryView;
use crate::placement::ranges::history::{History, OtherRanges};

/// The default limits on entries, divided by 500. A range is split early from 400 entries.
const LIMITS: RangeLimits = RangeLimits {
    entries_max: 10_000,
    check_interval: Duration::from_secs(10),
    group_entries_max: 20_000,
    group_operations_max: 300_000,
    split_after: Duration::from_secs(600),
    may_spread: true,
};

#[derive(Clone, Copy)]
enum Reads {
    None,
    OfTheNewestObject,
    /// Of the objects in `img/`.
    OfImages,
    OfAllObjects,
}

struct Bucket {
    disks: usize,
    reads: Reads,
    reads_a_minute: u64,
    /// If its growth is not observed, a range is only ever halved.
    is_watched: bool,
    view: MemoryView,
    /// The names in `view`, in order.
    objects: Vec<String>,
    appended: u64,
    /// How many objects are appended while a hundred are moved.
    appends_during_move: usize,
    ranges: Vec<(NameRange, History)>,
    now: Instant,
    splits: usize,
    moved_entries: usize,
}

fn space() -> BucketSpace {
    BucketSpace::for_user(UserId::ROOT, BucketId(1))
}

impl Bucket {
    fn new(disks: usize) -> Self {
        Self {
            disks,
            reads: Reads::None,
            reads_a_minute: 12_000,
            is_watched: true,
            view: MemoryView::default(),
            objects: Vec::new(),
            appended: 0,
            appends_during_move: 0,
            ranges: vec![(NameRange::ALL, History::default())],
            now: Instant::now(),
            splits: 0,
            moved_entries: 0,
        }
    }

    fn put(&mut self, name: String) {
        self.view.put(space().object(&name), Bytes::new());
        self.objects.insert(self.position(&name), name);
    }

    fn fill(&mut self, folder: &str, count: u64) {
        (0..count).for_each(|number| self.put(format!("{folder}/{number:06}")));
    }

    /// Adds objects to the folder `log/`, and checks the ranges after every `step` of them.
    fn append(&mut self, count: u64, step: u64) {
        for _ in 0..count {
            self.append_one();
            if self.appended.is_multiple_of(step) {
                self.check();
            }
        }
    }

    fn append_one(&mut self) {
        self.put(format!("log/{:06}", self.appended));
        self.appended += 1;
    }

    /// Each day deletes all but the newest `kept` objects of `log/`, and adds `added`.
    fn append_and_expire(&mut self, kept: usize, added: u64) {
        for _day in 0..30 {
            let first = self.position("log/");
            let end = self.objects.len().saturating_sub(kept).max(first);
            for name in self.objects.drain(first..end) {
                self.view.delete(&space().object(&name));
            }
            self.append(added, 1);
        }
    }

    fn delete(&mut self, name: &str) {
        self.view.delete(&space().object(name));
        self.objects.remove(self.position(name));
    }

    fn wait(&mut self, checks: u32) {
        (0..checks).for_each(|_| self.check());
    }

    fn position(&self, name: &str) -> usize {
        self.objects.partition_point(|other| other.as_str() < name)
    }

    fn objects_of(&self, range: usize) -> &[String] {
        let names = &self.ranges[range].0;
        &self.objects[self.position(&names.from)..names.to.as_ref().map_or(self.objects.len(), |to| self.position(to))]
    }

    fn entries(&self, range: usize) -> u64 {
        self.objects_of(range).len() as u64
    }

    fn sizes(&self) -> Vec<u64> {
        (0..self.ranges.len()).map(|range| self.entries(range)).collect()
    }

    fn operations(&self, range: usize) -> u64 {
        match self.reads {
            Reads::OfTheNewestObject if range + 1 == self.ranges.len() => self.reads_a_minute,
            Reads::OfImages => {
                let images = |names: &[String]| names.iter().filter(|name| name.starts_with("img/")).count() as u64;
                self.reads_a_minute * images(self.objects_of(range)) / images(&self.objects)
            }
            Reads::OfAllObjects => self.reads_a_minute * self.entries(range) / self.objects.len() as u64,
            _ => 0,
        }
    }

    fn check(&mut self) {
        self.now += LIMITS.check_interval;
        for range in (0..self.ranges.len()).rev() {
            match self.decide(range) {
                Some(Action::Cut) => self.split(range, &LAST_NAMES),
                Some(Action::Split(goal) | Action::Spread(goal)) => self.split(range, &goal),
                Some(Action::Merge) => self.merge(range),
                None => {}
            }
        }
    }

    fn decide(&mut self, range: usize) -> Option<Action> {
        let measured = Measured {
            entries: self.entries(range),
            objects: self.entries(range),
            operations: self.operations(range),
            is_home: range == 0,
            was_used: true,
            has_own_group: true,
            bucket_ranges: self.ranges.len(),
            ..Measured::default()
        };
        let previous_entries = range.checked_sub(1).map_or(0, |previous| self.entries(previous));
        let capacity = match self.disks {
            1 => Capacity { disks: 1, may_add_group: false, may_split_early: false },
            disks => Capacity::new(disks, 16, 1 + self.splits),
        };
        let (names, history) = &mut self.ranges[range];
        history.record_check(&LIMITS, names, &measured, self.now);
        if self.is_watched && history.growth.needs_observation(names, measured.objects, history.busy.is_some()) {
            history.growth.observe(&self.view, space(), names, measured.objects, self.now).unwrap();
        }
        let now = self.now;
        let decision =
            |history: &History| decide(&LIMITS, &capacity, &history.with_other_ranges(measured, now), history, now);
        if decision(history).is_some_and(|action| action.depends_on_other_ranges()) {
            let others = OtherRanges { bucket_entries: self.objects.len() as u64, previous_entries };
            history.record_other_ranges(others, LIMITS.check_interval, now);
        }
        decision(history)
    }

    fn split(&mut self, range: usize, goal: &Goal) {
        let Goal::Entries(entries) = *goal else { panic!("no write was sampled for {goal:?}") };
        let moved_entries = entries as usize;
        let objects = self.objects_of(range);
        let (lower, upper) = self.ranges[range].0.split_at(&objects[objects.len() - moved_entries]);
        self.ranges[range].0 = lower.unwrap();
        self.ranges.insert(range + 1, (upper.unwrap(), History::default()));
        self.splits += 1;
        self.moved_entries += moved_entries;
        (0..moved_entries * self.appends_during_move / 100).for_each(|_| self.append_one());
    }

    fn merge(&mut self, range: usize) {
        let mut neighbours = vec![(Edge::Lower, self.entries(range - 1))];
        if range + 1 < self.ranges.len() {
            neighbours.push((Edge::Upper, self.entries(range + 1)));
        }
        let Some(edge) = merge_edge(&LIMITS, self.entries(range), neighbours, 0) else { return };
        let (names, _) = self.ranges.remove(range);
        let (target, _) = &mut self.ranges[if edge == Edge::Lower { range - 1 } else { range }];
        *target = target.joined(&names);
    }
}

/// Does the same to a bucket that may be cut, and to one that is only halved.
fn cut_and_halved(disks: usize, work: impl Fn(&mut Bucket)) -> [Bucket; 2] {
    [true, false].map(|is_watched| {
        let mut bucket = Bucket { is_watched, ..Bucket::new(disks) };
        work(&mut bucket);
        bucket
    })
}

#[test]
fn ascending_names_get_as_many_ranges_as_by_halving_and_stay_where_they_are() {
    for disks in [1, 6] {
        let [cut, halved] = cut_and_halved(disks, |bucket| bucket.append(44_000, 10));
        let sizes = cut.sizes();
        assert!(halved.moved_entries > 30_000, "{}", halved.moved_entries);
        assert_eq!(cut.moved_entries, sizes[0] as usize + 8 * (cut.splits - 1), "only the first split halves");
        assert!(cut.splits.abs_diff(halved.splits) <= 1, "{sizes:?}, {:?}", halved.sizes());
        assert!(sizes[..cut.splits].iter().all(|entries| (190..=LIMITS.entries_max).contains(entries)), "{sizes:?}");
    }
}

#[test]
fn a_log_that_grows_while_it_is_moved_is_cut_from_its_third_split_on() {
    for appends_during_move in (0..=80).step_by(5) {
        // A fast log is busy, so that every check observes it.
        let mut bucket = Bucket { appends_during_move, reads: Reads::OfTheNewestObject, ..Bucket::new(6) };
        bucket.append(4_000, 10);
        let sizes = bucket.sizes();
        let moved_entries_max = sizes[0] as usize + 100 + 8 * (bucket.splits - 2);
        assert!(bucket.moved_entries <= moved_entries_max, "{appends_during_move} %: {}", bucket.moved_entries);
        assert!(sizes[..bucket.splits].iter().all(|entries| *entries >= 190), "{appends_during_move} %: {sizes:?}");
    }
}

#[test]
fn a_log_that_expires_uses_no_more_groups_than_with_halving() {
    for (archived, kept, added) in [(0, 260, 40), (0, 140, 140), (200, 140, 140)] {
        let [cut, halved] = cut_and_halved(6, |bucket| {
            bucket.fill("archive", archived);
            bucket.append(410 - archived, 10);
            bucket.append_and_expire(kept, added);
        });
        assert_eq!((cut.splits, halved.splits), (1, 1), "{kept} objects beside {archived} that stay");
    }
}

#[test]
fn names_that_appear_above_the_new_objects_get_no_range_of_their_own() {
    // The third range is cut soon after 200 objects. A whole folder is only noticed if a check comes before the cut is due.
    let single_names = (10..=190).step_by(10).map(|objects| (objects, 1));
    for (objects, names) in single_names.chain((10..=160).step_by(10).map(|objects| (objects, 10))) {
        let mut bucket = Bucket::new(6);
        while bucket.ranges.len() < 3 {
            bucket.append(10, 10);
        }
        bucket.append(objects, 10);
        bucket.fill("manifests", names);
        bucket.append(1_000, 10);
        let sizes = bucket.sizes();
        assert!(sizes.iter().all(|entries| *entries >= 190), "{names} names after {objects} objects: {sizes:?}");
    }
}

#[test]
fn a_folder_that_appears_before_the_first_verdict_gets_no_range_of_its_own() {
    let mut bucket = Bucket::new(6);
    bucket.append(430, 10);
    bucket.fill("manifests", 10);
    bucket.append(150, 10);
    assert_eq!(bucket.sizes(), [205, 385]);
}

#[test]
fn the_reads_of_a_log_leave_no_trail_of_small_ranges() {
    for (batch, pause) in [(1, 0), (1, 100), (20, 360)] {
        let mut bucket = Bucket { reads: Reads::OfTheNewestObject, ..Bucket::new(6) };
        while bucket.appended < 700 {
            bucket.append(batch, batch);
            bucket.wait(pause);
        }
        // The first range comes from halving the undivided bucket, and the last one is still being filled.
        let sizes = bucket.sizes();
        assert!(sizes.len() > 2 && sizes[1..sizes.len() - 1].iter().all(|entries| *entries >= 190), "{sizes:?}");
    }
}

#[test]
fn the_reads_of_a_log_that_expires_use_up_no_groups() {
    for reads in [Reads::OfTheNewestObject, Reads::OfAllObjects] {
        let mut bucket = Bucket { reads, ..Bucket::new(6) };
        bucket.append_and_expire(140, 10);
        bucket.append_and_expire(140, 10);
        // A new leader has not seen the range grow.
        bucket.ranges.iter_mut().for_each(|(_, history)| *history = History::default());
        bucket.append_and_expire(140, 10);
        assert_eq!(bucket.splits, 1);
    }
}

#[test]
fn a_finished_log_is_spread_for_its_reads() {
    let mut bucket = Bucket { reads: Reads::OfAllObjects, ..Bucket::new(2) };
    bucket.append(380, 1);
    bucket.wait(FINISHED_LOG_CHECKS - 1);
    assert_eq!(bucket.sizes(), [32, 348]);
    bucket.wait(100);
    assert_eq!(bucket.sizes(), [32, 87, 87, 87, 87]);
}

#[test]
fn the_end_of_a_log_is_halved_if_its_reads_overload_a_group() {
    let mut bucket = Bucket { reads: Reads::OfAllObjects, ..Bucket::new(2) };
    bucket.append(380, 1);
    bucket.reads_a_minute = 2 * LIMITS.group_operations_max;
    bucket.check();
    assert_eq!(bucket.sizes(), [32, 174, 174]);
}

#[test]
fn a_range_is_not_cut_when_an_import_in_order_is_followed_by_other_names() {
    let mut bucket = Bucket::new(6);
    while bucket.ranges.len() < 3 {
        bucket.append(10, 10);
    }
    bucket.append(180, 20);
    for number in 0..20 {
        bucket.put(format!("log/{:06}-new", bucket.appended - 2 - number));
        bucket.check();
    }
    bucket.put("log/new".to_owned());
    bucket.check();
    assert!(matches!(bucket.sizes()[..], [_, _, 209]), "{:?}", bucket.sizes());
}

#[test]
fn random_names_that_expire_are_spread_for_their_reads() {
    let name = |number: u64| format!("{:016x}", mix64(number));
    let [watched, halved] = cut_and_halved(2, |bucket| {
        bucket.reads = Reads::OfAllObjects;
        for number in 0..3_000 {
            bucket.put(name(number));
            // The oldest objects go in batches, so that most checks see a new one.
            if number >= 360 && number % 60 == 0 {
                (number - 360..number - 300).for_each(|oldest| bucket.delete(&name(oldest)));
            }
            if number >= 300 && number % 10 == 0 {
                bucket.check();
            }
        }
    });
    assert!(halved.ranges.len() >= 4, "{:?}", halved.sizes());
    assert_eq!(watched.sizes(), halved.sizes());
}

#[test]
fn a_busy_folder_is_spread_although_a_slow_log_lies_above_it() {
    let [watched, halved] = cut_and_halved(6, |bucket| {
        bucket.reads = Reads::OfImages;
        bucket.fill("archive", 190);
        bucket.fill("img", 190);
        for _ in 0..10 {
            bucket.append(1, 1);
            bucket.wait(30);
        }
    });
    assert!(halved.ranges.len() >= 5, "{:?}", halved.sizes());
    assert_eq!(watched.sizes(), halved.sizes());
}

#[test]
fn a_range_is_halved_after_its_cut_has_failed() {
    let mut bucket = Bucket::new(6);
    bucket.append(410, 10);
    bucket.check();
    bucket.ranges[1].1.record_attempt(LIMITS.check_interval, bucket.now);
    bucket.append(200, 10);
    assert_eq!(bucket.sizes(), [205, 203, 202]);
}
