//! Sends the same random requests to a bucket that is never divided, and to one whose ranges split and merge all the
//! time, and compares the answers and the rows. `ONGGI_TEST_SEED` runs one seed, and `ONGGI_TEST_SEEDS` more.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use onggi_types::format::Level;
use onggi_types::id::mix64;

use super::client::{Forwarded, Request, versions_of};
use super::groups::{Groups, MAIN, SIBLING};
use super::requests::NAMES;
use super::rows::{Name, Row, Rows, Unsent, plain_event, plain_id};
use crate::bucket::{self, BucketRecord};
use crate::bucket_range::map::MapChange;
use crate::bucket_range::{Edge, Goal, RangeChange, query};
use crate::id::{BucketId, OwnerKey, UploadId, UserId};
use crate::key::{self, BucketSpace, Key, OwnerTableKey};
use crate::notification::{self, EventRecord, SettleEvents};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::replication::{self, DestinationId, RefillOutbox, ReplicationState, SettleOutbox, Settled, Settlement};
use crate::test_group::owner;
use crate::usage::DAY_MS;
use crate::view::MetadataView;

const SEEDS: u64 = 24;
const ACTIONS: usize = 250;

/// The name of the only notification target.
pub(super) const TARGET: &str = "hook";

/// The rare cases that the seeds must reach between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Case {
    SplitByEntries,
    SplitAtBoundary,
    Merge,
    MoveAtLowerEdge,
    MoveAtUpperEdge,
    SeveralParcels,
    RepeatedDelivery,
    RenamedPayload,
    ForwardedPut,
    ForwardedCopy,
    ForwardedRename,
    RefusedForward,
    ExpiredForward,
    RetriedForward,
    QuotaExceeded,
    LoanChain,
    PageOfSeveralRanges,
    ResyncDuringMove,
    StopOfPartialName,
    ResyncOfPartialName,
    SettledPartialName,
    PageWithPartialName,
    DropOfPartialName,
    DropDuringMove,
    RefusedDrop,
}

/// Random numbers that stay the same in every release of every dependency.
pub(super) struct Dice(pub(super) u64);

impl Dice {
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        (mix64(self.0) % end as u64) as usize
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    pub(super) fn pick_any<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        (!items.is_empty()).then(|| self.pick(items))
    }
}

pub(super) struct Run {
    pub(super) dice: Dice,
    /// The groups whose bucket is never divided. A request goes there at the moment at which a range decides it.
    pub(super) whole: Groups,
    pub(super) divided: Groups,
    /// Object Lock and replication exclude each other, so each run has one of them.
    pub(super) has_object_lock: bool,
    /// The last number that a request, a blob, an upload or a version has got.
    pub(super) last_number: u64,
    pub(super) uploads: Vec<(BucketId, String, UploadId)>,
    /// The writes that are on their way, in the order in which they were sent.
    pub(super) forwarded: Vec<Forwarded>,
    /// The writes that have found their name gone or have expired.
    pub(super) retries: Vec<Request>,
    /// The blobs of such writes, which may be left to the sweep.
    pub(super) swept_blobs: BTreeSet<u64>,
    /// The commands that a slow machine may still propose, also once more.
    pub(super) late: Vec<(OwnerKey, OwnerChange)>,
    /// All keys that have or had a range.
    pub(super) known_ranges: BTreeSet<BucketSpace>,
    /// The events of the whole bucket that no range has delivered yet.
    pub(super) owed_events: BTreeMap<Name, VecDeque<EventRecord>>,
    /// The outbox rows of the whole bucket that no range has delivered yet.
    pub(super) owed_rows: BTreeSet<Unsent>,
    /// The newest version of the settings that the holder of each name has had.
    settings_versions: BTreeMap<&'static str, u64>,
    pub(super) reached: BTreeSet<Case>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let divided = Groups::new(seed.is_multiple_of(3));
        Self {
            dice: Dice(mix64(seed)),
            whole: Groups::new(false),
            known_ranges: BTreeSet::from([divided.home]),
            divided,
            has_object_lock: seed.is_multiple_of(4),
            last_number: 1_000,
            uploads: Vec::new(),
            forwarded: Vec::new(),
            retries: Vec::new(),
            swept_blobs: BTreeSet::new(),
            late: Vec::new(),
            owed_events: BTreeMap::new(),
            owed_rows: BTreeSet::new(),
            settings_versions: BTreeMap::new(),
            reached: BTreeSet::new(),
        }
    }

    pub(super) fn note(&mut self, case: Case, is_reached: bool) {
        if is_reached {
            self.reached.insert(case);
        }
    }

    /// Applies a command to the whole bucket, and takes over what it has queued.
    pub(super) fn commit_whole(&mut self, request: &Request) -> Outcome {
        let mut command = self.whole.command(owner(), request.change.clone());
        command.event_request = Some(request.event_request());
        let outcome = self.whole.apply(command);

        let events = notification::query::events(self.whole.view(owner()), owner(), TARGET, usize::MAX).unwrap();
        if !events.is_empty() {
            self.whole.commit(owner(), settle_events(&events));
        }
        for (_, event) in events {
            self.owed_events.entry(Name::from_event(&event)).or_default().push_back(plain_event(event));
        }
        let space = self.whole.home;
        for destination in self.destinations() {
            self.forget_replaced_resync(destination);
            finish_resync(&mut self.whole, space, destination);
            let rows = replication::query::outbox(self.whole.view(owner()), space, destination, None, usize::MAX);
            for (clock, row) in rows.unwrap() {
                self.owed_rows.insert(Unsent::new(destination, row));
                self.whole.commit(owner(), settle_row(space, destination, clock, Settlement::Delivered));
            }
        }
        outcome
    }

    /// A resync without replicas replaces one with replicas that is still running, also in a bucket that is not divided.
    fn forget_replaced_resync(&mut self, destination: DestinationId) {
        let view = self.whole.view(owner());
        let home = self.whole.home;
        if replication::query::resync(view, home, destination).unwrap().is_none_or(|resync| resync.with_replicas) {
            return;
        }
        let is_replica = |owed: &Unsent| {
            let mut versions = versions_of(view, home, &owed.name).into_iter().map(|listed| listed.record);
            let version = versions.find(|version| plain_id(version.version) == owed.version);
            version.is_some_and(|version| matches!(version.replication.state, ReplicationState::Replica { .. }))
        };
        self.owed_rows.retain(|owed| owed.destination != destination || owed.tags.is_some() || !is_replica(owed));
    }

    pub(super) fn destinations(&self) -> Vec<DestinationId> {
        let rules = replication::query::replication(self.whole.view(owner()), owner(), MAIN).unwrap();
        rules.iter().flat_map(|rules| &rules.destinations).map(|known| known.id).collect()
    }

    fn act(&mut self) {
        match self.dice.below(100) {
            0..60 => {
                let request = self.new_request();
                self.submit(request);
            }
            60..66 if !self.retries.is_empty() => {
                let request = self.retries.remove(0);
                self.note(Case::RetriedForward, true);
                self.submit(request);
            }
            66..73 => {
                let change = self.new_settings();
                self.change_settings(change);
            }
            73..81 => self.compare_listings(),
            81..83 => self.check_at_rest(),
            83..85 => self.divided.now_ms += 15_000,
            _ => {}
        }
        self.work_a_little();
    }

    pub(super) fn check(&mut self) -> Rows {
        let divided = Rows::check(&self.divided);
        let whole = Rows::check(&self.whole);
        self.note(Case::LoanChain, divided.has_loan_chain());
        let sibling_names = NAMES.map(|name| Name::Sibling(name.to_owned()));
        let held = NAMES.into_iter().filter(|name| self.divided.holder(name).is_some());
        for name in held.map(|name| Name::Main(name.to_owned())).chain(sibling_names) {
            assert_eq!(divided.by_name.get(&name), whole.by_name.get(&name), "the rows of {name:?}");
            self.check_events(&divided, &name);
        }
        assert!(freed_blobs(&self.divided).is_subset(&freed_blobs(&self.whole)), "a blob is freed too early");
        divided
    }

    fn check_events(&self, rows: &Rows, name: &Name) {
        let owed: Vec<&EventRecord> = self.owed_events.get(name).into_iter().flatten().collect();
        let queued: Vec<&EventRecord> = rows.events.get(name).into_iter().flatten().collect();
        assert_eq!(queued, owed, "the events of {name:?}");
    }

    /// Checks that no name has moved to older settings.
    pub(super) fn check_settings_versions(&mut self) {
        for (space, names) in self.divided.ranges() {
            self.known_ranges.insert(space);
            let version = self.divided.range(space).map_or(0, |range| range.shared.version);
            for name in NAMES.into_iter().filter(|name| names.as_ref().is_some_and(|names| names.contains(name))) {
                let before = self.settings_versions.insert(name, version).unwrap_or(0);
                assert!(before <= version, "{name:?} has moved from the settings {before} to {version}");
            }
        }
    }

    /// Checks that each range with names has the settings of the whole bucket.
    fn check_settings(&self) {
        let settings = |groups: &Groups, space: BucketSpace| {
            let record = BucketRecord { id: MAIN, created_ms: 0, range: None, ..groups.bucket(space).unwrap() };
            let rows = [space.policy(), space.lifecycle(), space.notifications(), space.replication()];
            (record, rows.map(|row| groups.view(space.owner).get(&row).unwrap()))
        };
        for (space, _) in self.divided.ranges().into_iter().filter(|(_, names)| names.is_some()) {
            assert_eq!(settings(&self.divided, space), settings(&self.whole, self.whole.home), "{space:?}");
        }
    }

    /// Delivers all messages, finishes all resyncs, and checks what may lag until then.
    fn check_at_rest(&mut self) {
        self.deliver_until(|run| run.divided.waiting_links().is_empty());
        let destinations = self.destinations();
        for (space, _) in self.divided.ranges() {
            destinations.iter().for_each(|destination| finish_resync(&mut self.divided, space, *destination));
        }
        let rows = self.check();
        for owed in self.owed_rows.iter().filter(|owed| destinations.contains(&owed.destination)) {
            let is_version =
                |row: &Row| matches!(row, Row::Object(each, _) | Row::Version(each, _) if each.version == owed.version);
            let exists = rows.by_name.get(&Name::Main(owed.name.clone())).into_iter().flatten().any(is_version);
            assert!(!exists || rows.unsent.contains(owed), "no range would send {owed:?}");
        }
        assert_eq!(rows.referenced_blobs(), Rows::check(&self.whole).referenced_blobs());
        let unfreed = &freed_blobs(&self.whole) - &freed_blobs(&self.divided);
        assert!(unfreed.is_subset(&self.swept_blobs), "the blobs {unfreed:?} are never freed");
    }

    /// Merges all ranges into the home.
    fn merge_all(&mut self) {
        self.check_at_rest();
        for range_move in self.divided.map().moves {
            self.divided.run_move(&range_move);
        }
        while let [first, second, ..] = &self.divided.map().ranges[..] {
            let (source, edge) =
                if first.id == self.divided.home.bucket { (second.id, Edge::Lower) } else { (first.id, Edge::Upper) };
            let merge = self.divided.begin_move(source, edge, Goal::All).unwrap();
            self.divided.run_move(&merge);
            self.check();
        }
    }

    /// Drops the main bucket while moves and messages go on. Returns `false` if it has a locked version.
    fn drop_bucket(&mut self) -> bool {
        let home = self.divided.home;
        let mut outcome = self.divided.commit(home.owner, OwnerChange::DropBucket { bucket: home.bucket });
        if outcome == Outcome::Refused(Refusal::BucketDivided) {
            outcome = self.drop_home();
        }
        assert_eq!(outcome, self.whole.commit(owner(), OwnerChange::DropBucket { bucket: MAIN }));
        outcome == Outcome::Done
    }

    fn drop_home(&mut self) -> Outcome {
        let home = self.divided.home;
        self.divided.commit_range(home.owner, RangeChange::CloseBucket { home: home.bucket });
        let version = self.divided.range(home).unwrap().shared.version;
        self.share_settings();
        for range_move in self.divided.map().moves {
            self.note(Case::DropDuringMove, true);
            self.note(Case::DropOfPartialName, self.has_partial_name(home.sibling(range_move.source)));
            self.deliver_link(home.sibling(range_move.source).owner, home.sibling(range_move.target).owner);
        }
        let is_locked = |(space, _): (BucketSpace, _)| {
            let view = self.divided.view(space.owner);
            let record = self.divided.bucket(space).unwrap();
            bucket::query::drop_refusal(view, space.owner, &record, self.divided.now_ms, Level::NEWEST).unwrap()
        };
        let Some(refusal) = self.divided.ranges().into_iter().find_map(is_locked) else {
            return self.divided.commit_range(home.owner, RangeChange::DropHome { home: home.bucket, version });
        };
        self.note(Case::RefusedDrop, true);
        self.commit_repeatable(home.owner, RangeChange::OpenBucket { home: home.bucket, version });
        self.share_settings();
        Outcome::Refused(refusal)
    }

    /// Removes all that is left of the dropped bucket, and drops its sibling.
    fn remove_all(&mut self) {
        let home = self.divided.home;
        // A rename that the drop overtakes has no source to delete, and so no event for it.
        let is_locked = |name: &&str| {
            let has_lock = |space: &BucketSpace| self.divided.view(space.owner).get(&space.name_lock(name)).unwrap();
            self.known_ranges.iter().find_map(has_lock).is_some()
        };
        let unlocked_names: Vec<&str> = NAMES.into_iter().filter(|name| !is_locked(name)).collect();
        self.whole.clear(self.whole.home, 1_000);
        self.divided.clear(home, 3);
        while let Some(map) = query::map(self.divided.system_view(), UserId::ROOT, home.bucket).unwrap() {
            for range in map.ids().into_iter().filter(|id| *id != home.bucket).map(|id| home.sibling(id)) {
                self.work_a_little();
                let drop = RangeChange::DropRange { home: home.bucket, bucket: range.bucket };
                assert_eq!(self.commit_repeatable(range.owner, drop), Outcome::Done);
                self.work_a_little();
                self.check();
                self.divided.clear(range, 3);
            }
            self.divided.change_map(MapChange::RemoveMap { epoch: map.epoch });
        }
        for groups in [&mut self.whole, &mut self.divided] {
            groups.commit(owner(), OwnerChange::DropBucket { bucket: SIBLING });
            groups.clear(BucketSpace::new(owner(), SIBLING), 5);
        }
        for (key, change) in self.late.clone() {
            self.commit_in_background(key, change);
        }
        self.check_at_rest();
        let rows = Rows::check(&self.divided);
        unlocked_names.into_iter().for_each(|name| self.check_events(&rows, &Name::Main(name.to_owned())));
        self.check_nothing_is_left();
    }

    fn check_nothing_is_left(&mut self) {
        self.divided.now_ms += DAY_MS;
        for key in self.divided.keys() {
            self.divided.commit_range(key, RangeChange::ForgetAnswers);
            self.divided.delete_kept(key);
        }
        for (row_key, _) in self.divided.all().flat_map(|group| group.records.iter()) {
            let row_key = key::parse(row_key).unwrap();
            let is_left_over = matches!(
                row_key,
                Key::Bucket(..)
                    | Key::Owner(
                        _,
                        OwnerTableKey::Reference(_)
                            | OwnerTableKey::Message { .. }
                            | OwnerTableKey::Answer { .. }
                            | OwnerTableKey::BucketName { .. }
                    )
            );
            assert!(!is_left_over, "{row_key:?}");
        }
    }
}

fn freed_blobs(groups: &Groups) -> BTreeSet<u64> {
    groups.all().flat_map(|group| &group.freed).map(|blob| blob.created_ms()).collect()
}

pub(super) fn settle_events(events: &[(u64, EventRecord)]) -> OwnerChange {
    let clocks = events.iter().map(|(clock, _)| *clock).collect();
    OwnerChange::SettleEvents(SettleEvents { target: TARGET.to_owned(), clocks, problem: String::new() })
}

pub(super) fn settle_row(
    space: BucketSpace,
    destination: DestinationId,
    clock: u64,
    result: Settlement,
) -> OwnerChange {
    let settled = vec![Settled { destination, clock, result }];
    OwnerChange::SettleOutbox(SettleOutbox { bucket: space.bucket, settled, refusal: None })
}

fn finish_resync(groups: &mut Groups, space: BucketSpace, destination: DestinationId) {
    while replication::query::resync(groups.view(space.owner), space, destination).unwrap().is_some() {
        let refill = RefillOutbox::Step { destination, versions: 100 };
        let stepped = groups.commit(space.owner, OwnerChange::RefillOutbox { bucket: space.bucket, refill });
        assert!(matches!(stepped, Outcome::Refilled { .. }), "{stepped:?}");
    }
}

fn run_seed(seed: u64) -> BTreeSet<Case> {
    println!("seed {seed}");
    let mut run = Run::new(seed);
    for _ in 0..ACTIONS {
        run.act();
        run.check_settings();
        run.check();
    }
    if run.dice.one_in(4) {
        run.merge_all();
    }
    if !run.drop_bucket() {
        run.check_settings();
        run.compare_listings();
        run.end_locks();
        assert!(run.drop_bucket());
    }
    run.remove_all();
    run.reached
}

#[test]
fn a_divided_bucket_behaves_like_a_whole_one() {
    if let Ok(seed) = std::env::var("ONGGI_TEST_SEED") {
        run_seed(seed.parse().unwrap());
        return;
    }
    let seeds = std::env::var("ONGGI_TEST_SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap());
    let reached: BTreeSet<Case> = (1..=seeds.max(SEEDS)).flat_map(run_seed).collect();
    assert_eq!(reached.len(), Case::RefusedDrop as usize + 1, "only these cases were reached: {reached:?}");
}
