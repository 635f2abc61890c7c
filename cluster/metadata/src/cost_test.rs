//! Counts the rows that every command and query reads, in a group with some records of each kind and in a group with
//! ten times as many. Run it with `--nocapture` to see the numbers. A row counts whether it is looked up, scanned or
//! skipped as a tombstone, and so does each seek.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, ControlFlow, Range};

use bytes::Bytes;
use onggi_types::format::Level;

use crate::account::iam::IamChange;
use crate::apply::{Applier, Write};
use crate::bucket_range::RangeChange;
use crate::bucket_range::map::MapChange;
use crate::command::{Change, Command, GroupChange};
use crate::error::Result;
use crate::field::{Sample, Variants};
use crate::id::{BucketId, RequestId, UserId};
use crate::outcome::Outcome;
use crate::owner_change::OwnerChange;
use crate::system_change::SystemChange;
use crate::test_group::{GROUP, owner, voters};
use crate::tree::Author;
use crate::tree::command::{PathOrigin, TreeChange};
use crate::view::{MetadataView, Visit};

mod mail;
mod objects;
mod queries;
mod ranges;
mod system;
mod tombstones;
mod transfers;
mod trees;

/// The size of the small group. It exceeds what a cursor reads ahead for a page of `PAGE` rows.
const SMALL: usize = 30;
const PAGE: usize = 5;

/// The account with the IAM users.
const ANN: UserId = UserId(2);
const TREE: BucketId = BucketId(1);

/// The factor by which the rows read may grow when there are ten times as many records.
const FLAT: usize = 2;
const LINEAR: usize = 12;

/// An in-memory store that counts the rows read. A value of `None` is a tombstone.
#[derive(Default)]
struct Disk {
    rows: BTreeMap<Vec<u8>, Option<Bytes>>,
    read: Cell<usize>,
}

impl Disk {
    fn count(&self) {
        self.read.set(self.read.get() + 1);
    }

    fn walk(&self, range: Range<&[u8]>, is_reverse: bool, visit: Visit<'_>) {
        self.count();
        let bounds = (Bound::Included(range.start), Bound::Excluded(range.end.max(range.start)));
        let mut rows = self.rows.range::<[u8], _>(bounds);
        while let Some((key, value)) = if is_reverse { rows.next_back() } else { rows.next() } {
            self.count();
            if value.as_ref().is_some_and(|value| visit(key, value) == ControlFlow::Break(())) {
                return;
            }
        }
    }
}

impl MetadataView for Disk {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.count();
        Ok(self.rows.get(key).cloned().flatten())
    }

    fn scan(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.walk(range, false, visit);
        Ok(())
    }

    fn scan_reverse(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.walk(range, true, visit);
        Ok(())
    }
}

/// A change of any layer, which the test wraps into a `Change`.
trait Proposal {
    fn change(self) -> Change;
}

impl Proposal for SystemChange {
    fn change(self) -> Change {
        Change::System(self)
    }
}

impl Proposal for (&str, IamChange) {
    fn change(self) -> Change {
        SystemChange::ChangeIamUser { account: ANN, name: self.0.to_owned(), change: self.1 }.change()
    }
}

impl Proposal for GroupChange {
    fn change(self) -> Change {
        Change::Group { group: GROUP, change: self }
    }
}

impl Proposal for OwnerChange {
    fn change(self) -> Change {
        Change::Owner { owner: owner(), change: self }
    }
}

impl Proposal for TreeChange {
    fn change(self) -> Change {
        OwnerChange::Tree {
            origin: PathOrigin::Root,
            bucket: TREE,
            author: author(UserId::ROOT),
            quota_bytes: None,
            change: self,
        }
        .change()
    }
}

fn author(user: UserId) -> Author {
    Author { user, device: "test".to_owned() }
}

/// A value for fields that do not matter.
fn any<T: Sample>() -> T {
    T::samples().remove(0)
}

/// An id of 16 bytes.
fn id(number: usize) -> [u8; 16] {
    (number as u128).to_be_bytes()
}

/// Returns the enum's name, the tag and the variant's name, both for a change and for the change nested in it.
fn kinds_of(change: &Change) -> Vec<(&'static str, u8, String)> {
    fn kind<V: Variants + std::fmt::Debug>(variant: &V) -> (&'static str, u8, String) {
        let name = format!("{variant:?}").chars().take_while(char::is_ascii_alphanumeric).collect();
        (std::any::type_name::<V>(), variant.tag(), name)
    }
    match change {
        Change::System(outer @ SystemChange::ChangeIamUser { change, .. }) => vec![kind(outer), kind(change)],
        Change::System(outer @ SystemChange::ChangeRangeMap { change, .. }) => vec![kind(outer), kind(change)],
        Change::System(change) => vec![kind(change)],
        Change::Group { change, .. } => vec![kind(change)],
        Change::Owner { change: outer, .. } => match outer {
            OwnerChange::Tree { origin, change, .. } => vec![kind(outer), kind(origin), kind(change)],
            OwnerChange::ChangeRange(change) => vec![kind(outer), kind(change)],
            _ => vec![kind(outer)],
        },
    }
}

struct Cost {
    what: String,
    growth_max: usize,
    rows: usize,
}

/// One group that has the records of the system and of an owner.
struct Bed {
    /// The number of records of each kind.
    size: usize,
    disk: Disk,
    applier: Applier,
    time_ms: u64,
    requests: usize,
    /// If false, a compaction removes the tombstones after each command.
    keeps_tombstones: bool,
    costs: Vec<Cost>,
    measured: BTreeSet<(&'static str, u8)>,
}

impl Bed {
    fn new(size: usize) -> Self {
        let disk = Disk::default();
        let applier = Applier::open(&disk, GROUP).unwrap();
        let costs = Vec::new();
        let measured = BTreeSet::new();
        Self { size, disk, applier, time_ms: 1_000, requests: 0, keeps_tombstones: false, costs, measured }
    }

    /// Applies a change. A refusal fails the test, because it would read fewer rows than the change.
    #[track_caller]
    fn commit(&mut self, change: impl Proposal) -> Outcome {
        self.apply(change.change())
    }

    #[track_caller]
    fn apply(&mut self, change: Change) -> Outcome {
        (self.requests, self.time_ms) = (self.requests + 1, self.time_ms + 1);
        let command = Command::new(RequestId(id(self.requests)), self.time_ms, change);
        let applied = self.applier.apply(&self.disk, &voters(), Level::NEWEST, &command).unwrap();
        for write in applied.writes {
            match write {
                Write::Put { key, value } => drop(self.disk.rows.insert(key, Some(value))),
                Write::Delete { key } if self.keeps_tombstones => drop(self.disk.rows.insert(key, None)),
                Write::Delete { key } => drop(self.disk.rows.remove(&key)),
                _ => {}
            }
        }
        let is_done = match &applied.outcome {
            Outcome::Refused(_) | Outcome::Unfinished => false,
            Outcome::ObjectsDeleted(deleted) => deleted.iter().all(|one| one.is_ok()),
            _ => true,
        };
        assert!(is_done, "{:?} for {:?}", applied.outcome, command.change);
        applied.outcome
    }

    #[track_caller]
    fn flat(&mut self, change: impl Proposal) -> Outcome {
        self.measure(FLAT, change.change())
    }

    #[track_caller]
    fn linear(&mut self, change: impl Proposal) -> Outcome {
        self.measure(LINEAR, change.change())
    }

    #[track_caller]
    fn measure(&mut self, growth_max: usize, change: Change) -> Outcome {
        let kinds = kinds_of(&change);
        let place = std::panic::Location::caller();
        self.measured.extend(kinds.iter().map(|(of, tag, _)| (*of, *tag)));
        let names: Vec<String> = kinds.into_iter().map(|(_, _, name)| name).collect();
        self.disk.read.set(0);
        let outcome = self.apply(change);
        self.record_cost(format!("{} at {place}", names.join(" ")), growth_max);
        outcome
    }

    /// Measures the total cost of a series of commands that covers all records of a kind, without a compaction between
    /// them.
    fn linear_in_sum(&mut self, what: &str, commands: impl FnOnce(&mut Self)) {
        self.disk.read.set(0);
        self.keeps_tombstones = true;
        commands(self);
        self.record_cost(what.to_owned(), LINEAR);
        self.keeps_tombstones = false;
        self.disk.rows.retain(|_, value| value.is_some());
    }

    fn record_cost(&mut self, what: String, growth_max: usize) {
        self.costs.push(Cost { what, growth_max, rows: self.disk.read.get() });
    }

    fn unmeasured<V: Variants>(&self) -> Vec<String> {
        let name = std::any::type_name::<V>();
        let missing = V::TAGS.iter().filter(|tag| !self.measured.contains(&(name, **tag)));
        missing.map(|tag| format!("{name} {tag} is not measured")).collect()
    }
}

fn measure_all(size: usize) -> Bed {
    let mut bed = Bed::new(size);
    system::fill(&mut bed);
    mail::fill(&mut bed);
    trees::fill(&mut bed);
    objects::fill(&mut bed);
    ranges::fill(&mut bed);
    queries::measure(&mut bed);
    ranges::measure(&mut bed);
    transfers::measure(&mut bed);
    trees::measure(&mut bed);
    objects::measure(&mut bed);
    mail::measure(&mut bed);
    system::measure(&mut bed);
    bed
}

#[test]
fn costs_grow_no_faster_than_stated() {
    let small = measure_all(SMALL);
    let large = measure_all(10 * SMALL);
    let mut faults = [
        small.unmeasured::<SystemChange>(),
        small.unmeasured::<IamChange>(),
        small.unmeasured::<GroupChange>(),
        small.unmeasured::<OwnerChange>(),
        small.unmeasured::<RangeChange>(),
        small.unmeasured::<MapChange>(),
        small.unmeasured::<PathOrigin>(),
        small.unmeasured::<TreeChange>(),
    ]
    .concat();
    for (small, large) in small.costs.iter().zip(&large.costs) {
        let line = format!("{} -> {} rows: {}", small.rows, large.rows, small.what);
        println!("{line}");
        if large.rows > small.growth_max * small.rows {
            faults.push(line);
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
