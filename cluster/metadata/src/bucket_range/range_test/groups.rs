//! The groups of one user who has two buckets, of which the main one can be divided. Each group has two owner keys and
//! a clock of its own. The steps here are those that the metadata client of a cluster takes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use onggi_types::format::{Level, Record};

use crate::apply::request_ring::DecisionsRecord;
use crate::bucket::{self, BucketRecord, ClearBucket};
use crate::bucket_range::map::{MapChange, RangeMapRecord};
use crate::bucket_range::recovery::RecoveryChange;
use crate::bucket_range::{
    BucketRange, Edge, Goal, NameRange, ParcelLimit, RangeChange, RangeMove, SettingsCopy, query,
};
use crate::command::{Change, Command, GroupChange};
use crate::id::{BlobId, BucketId, OwnerKey, RequestId, UserId};
use crate::key::{BucketSpace, GroupSpace, SystemSpace};
use crate::membership::RangeRecord;
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::spread::{self, SpreadKeysRecord};
use crate::system_change::SystemChange;
use crate::test_group::{GROUP, TestGroup, owner};
use crate::testing::initialization;
use crate::view::{MemoryView, record};

pub(super) const START_MS: u64 = 1_790_000_000_000;
/// No clock is further ahead than this.
pub(super) const SKEW_MS_MAX: u64 = 3_000;
const SKEWS_MS: [u64; 4] = [1_000, SKEW_MS_MAX, 0, 2_000];
const KEYS_PER_GROUP: u64 = 2;
/// How many commands are shown when a test fails.
const SHOWN_COMMANDS: usize = 40;

/// The bucket under the user's own key that is never divided.
pub(super) const SIBLING: BucketId = BucketId(1);
/// The main bucket, unless it is spread.
pub(super) const MAIN: BucketId = BucketId(2);

pub(super) struct Groups {
    pub(super) home: BucketSpace,
    pub(super) now_ms: u64,
    system: TestGroup,
    owners: BTreeMap<u64, TestGroup>,
    /// The records of a group that has not applied anything yet.
    empty: MemoryView,
    requests: u64,
    last_commands: VecDeque<(Change, Outcome)>,
    /// One for each command since `keep_checkpoints`.
    checkpoints: Option<Vec<Checkpoint>>,
}

/// The state of a group before a command.
struct Checkpoint {
    /// `None` stands for the system group.
    number: Option<u64>,
    records: MemoryView,
    inline: BTreeMap<BlobId, Bytes>,
}

impl Drop for Groups {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("The last commands, with the home {:?}:", self.home);
            for (change, outcome) in &self.last_commands {
                println!("{:.400}\n    {:.300}", format!("{change:?}"), format!("{outcome:?}"));
            }
        }
    }
}

fn group_number(key: OwnerKey) -> u64 {
    (key.0 - owner().0) / KEYS_PER_GROUP
}

fn new_group(number: u64) -> TestGroup {
    let mut group = TestGroup::new();
    group.level = Level::NEWEST;
    let first = owner().0 + number * KEYS_PER_GROUP;
    let range = RangeRecord { first: OwnerKey(first), last: OwnerKey(first + KEYS_PER_GROUP - 1) };
    group.records.put(GroupSpace(GROUP).range(), range.to_bytes());
    group.reopen();
    group
}

impl Groups {
    pub(super) fn new(is_spread: bool) -> Self {
        let mut groups = Self::with_checkpoints(is_spread);
        groups.checkpoints = None;
        groups
    }

    /// Like `new`. The first checkpoint is the state before the main bucket was created.
    pub(super) fn with_checkpoints(is_spread: bool) -> Self {
        let mut system = TestGroup::new();
        system.level = Level::NEWEST;
        system.commit_system(initialization());
        let spread = is_spread.then(|| BucketId::spread(1));
        if is_spread {
            system.records.put(SystemSpace.spread_keys(UserId::ROOT), SpreadKeysRecord { count: 1 }.to_bytes());
        }
        let home = BucketSpace::for_user(UserId::ROOT, spread.unwrap_or(MAIN));
        let mut groups = Self {
            home,
            now_ms: START_MS,
            system,
            owners: BTreeMap::new(),
            empty: MemoryView::default(),
            requests: 0,
            last_commands: VecDeque::new(),
            checkpoints: None,
        };
        groups.commit(owner(), OwnerChange::create_bucket("sibling".to_owned(), String::new()));
        groups.keep_checkpoints();
        let create = OwnerChange::CreateBucket {
            spread,
            name: "main".to_owned(),
            location: String::new(),
            object_lock: false,
            settings: None,
        };
        assert_eq!(groups.commit(home.owner, create), Outcome::BucketCreated { bucket: home.bucket });
        groups
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &TestGroup> {
        self.owners.values()
    }

    pub(super) fn group(&self, key: OwnerKey) -> &TestGroup {
        &self.owners[&group_number(key)]
    }

    pub(super) fn view(&self, key: OwnerKey) -> &MemoryView {
        self.owners.get(&group_number(key)).map_or(&self.empty, |group| &group.records)
    }

    pub(super) fn system_view(&self) -> &MemoryView {
        &self.system.records
    }

    /// Returns the user's own key, and all that were assigned.
    pub(super) fn keys(&self) -> Vec<OwnerKey> {
        let keys = spread::keys_of(self.system_view(), UserId::ROOT).unwrap();
        (keys.first.0..=keys.last.0).map(OwnerKey).collect()
    }

    pub(super) fn latest_clock(&self) -> u64 {
        let decisions = |group: &TestGroup| record(&group.records, &GroupSpace(GROUP).decisions()).unwrap();
        self.all().filter_map(decisions).map(|decisions: DecisionsRecord| decisions.clock).max().unwrap_or(0)
    }

    pub(super) fn new_request_id(&mut self) -> RequestId {
        self.requests += 1;
        RequestId((u128::from(self.now_ms) << 80 | u128::from(self.requests)).to_be_bytes())
    }

    /// Returns a command that is dated by the clock of the key's group.
    pub(super) fn command(&mut self, key: OwnerKey, change: OwnerChange) -> Command {
        self.now_ms += 1;
        let time_ms = self.now_ms + SKEWS_MS[group_number(key) as usize % SKEWS_MS.len()];
        Command::new(self.new_request_id(), time_ms, Change::Owner { owner: key, change })
    }

    pub(super) fn apply(&mut self, command: Command) -> Outcome {
        let number = match &command.change {
            Change::Owner { owner, .. } => Some(group_number(*owner)),
            Change::System(_) | Change::Group { .. } => None,
        };
        self.apply_in(number, command)
    }

    fn group_mut(&mut self, number: Option<u64>) -> &mut TestGroup {
        match number {
            Some(number) => self.owners.entry(number).or_insert_with(|| new_group(number)),
            None => &mut self.system,
        }
    }

    pub(super) fn keep_checkpoints(&mut self) {
        self.checkpoints = Some(Vec::new());
    }

    pub(super) fn checkpoints(&self) -> usize {
        self.checkpoints.as_ref().map_or(0, Vec::len)
    }

    /// Lets the group of a command lose that command and all its later ones, as `onggi recover apply` does.
    pub(super) fn discard_entries(&mut self, first: usize) {
        self.discard_entries_of_several(&[first]);
    }

    /// Of several commands of one group, the last one in the list counts.
    pub(super) fn discard_entries_of_several(&mut self, firsts: &[usize]) {
        let checkpoints = self.checkpoints.take().unwrap();
        for Checkpoint { number, records, inline } in firsts.iter().map(|first| &checkpoints[*first]) {
            let group = self.group_mut(*number);
            group.records = records.clone();
            group.inline = inline.clone();
            group.reopen();
            self.change_recovery_in(*number, RecoveryChange::EntriesDiscarded);
        }
        // The chunks of a freed blob are gone, but these groups are checked only for what they free from now on.
        self.owners.values_mut().for_each(|group| group.freed.clear());
    }

    /// Changes the system group and the groups of these keys.
    pub(super) fn change_recovery(&mut self, keys: &[OwnerKey], change: RecoveryChange) {
        let numbers: BTreeSet<Option<u64>> = keys.iter().map(|key| Some(group_number(*key))).chain([None]).collect();
        numbers.into_iter().for_each(|number| self.change_recovery_in(number, change));
    }

    fn change_recovery_in(&mut self, number: Option<u64>, change: RecoveryChange) {
        let change = Change::Group { group: GROUP, change: GroupChange::Recovery(change) };
        let command = Command::new(self.new_request_id(), self.now_ms, change);
        assert_eq!(self.apply_in(number, command), Outcome::Done);
    }

    fn apply_in(&mut self, number: Option<u64>, command: Command) -> Outcome {
        if let Some(mut checkpoints) = self.checkpoints.take() {
            let group = self.group_mut(number);
            checkpoints.push(Checkpoint { number, records: group.records.clone(), inline: group.inline.clone() });
            self.checkpoints = Some(checkpoints);
        }
        let group = self.group_mut(number);
        let outcome = group.apply(std::slice::from_ref(&command)).remove(0);
        if self.last_commands.len() == SHOWN_COMMANDS {
            self.last_commands.pop_front();
        }
        self.last_commands.push_back((command.change, outcome.clone()));
        outcome
    }

    pub(super) fn commit(&mut self, key: OwnerKey, change: OwnerChange) -> Outcome {
        let command = self.command(key, change);
        self.apply(command)
    }

    pub(super) fn commit_range(&mut self, key: OwnerKey, change: RangeChange) -> Outcome {
        self.commit(key, OwnerChange::ChangeRange(change))
    }

    pub(super) fn change_map(&mut self, change: MapChange) -> Outcome {
        let change = SystemChange::ChangeRangeMap { user: UserId::ROOT, home: self.home.bucket, change };
        let command = Command::new(self.new_request_id(), self.now_ms, Change::System(change));
        self.apply(command)
    }

    pub(super) fn map(&self) -> RangeMapRecord {
        let stored = query::map(self.system_view(), UserId::ROOT, self.home.bucket).unwrap();
        stored.unwrap_or_else(|| RangeMapRecord::whole(self.home.bucket))
    }

    pub(super) fn bucket(&self, space: BucketSpace) -> Option<BucketRecord> {
        bucket::query::bucket_by_id(self.view(space.owner), space.owner, space.bucket).unwrap()
    }

    pub(super) fn range(&self, space: BucketSpace) -> Option<BucketRange> {
        self.bucket(space)?.range.map(|range| *range)
    }

    /// Replaces the state of a range without a command.
    pub(super) fn overwrite_range(&mut self, space: BucketSpace, range: BucketRange) {
        let record = BucketRecord { range: Some(Box::new(range)), ..self.bucket(space).unwrap() };
        self.overwrite(space.owner, space.bucket(), &record);
    }

    /// Stores a row without a command.
    pub(super) fn overwrite(&mut self, key: OwnerKey, row_key: Vec<u8>, record: &impl Record) {
        let group = self.owners.get_mut(&group_number(key)).unwrap();
        group.records.put(row_key, record.to_bytes_at(Level::NEWEST));
    }

    /// Returns the ranges of the map that exist, each with its names.
    pub(super) fn ranges(&self) -> Vec<(BucketSpace, Option<NameRange>)> {
        let with_names = |id| {
            let space = self.home.sibling(id);
            Some((space, self.bucket(space)?.range.map_or(Some(NameRange::ALL), |range| range.names)))
        };
        self.map().ids().into_iter().filter_map(with_names).collect()
    }

    /// Returns the moves whose source has a partial name.
    pub(super) fn partial_moves(&self) -> Vec<(RangeMove, NameRange)> {
        let with_names = |range_move: RangeMove| {
            let names = self.range(self.home.sibling(range_move.source))?.partial?;
            Some((range_move, names))
        };
        self.map().moves.into_iter().filter_map(with_names).collect()
    }

    /// Returns the range that may be asked about the name now. The map must lead to it.
    pub(super) fn holder(&self, name: &str) -> Option<BucketSpace> {
        let holds = |space: &BucketSpace| {
            let holds = |record| query::holds(self.view(space.owner), space.owner, &record, name).unwrap();
            self.bucket(*space).is_some_and(holds)
        };
        self.map().candidates(name).map(|id| self.home.sibling(id)).find(holds)
    }

    /// Returns the sender and the receiver of each link on which messages wait.
    pub(super) fn waiting_links(&self) -> Vec<(OwnerKey, OwnerKey)> {
        let mut waiting = Vec::new();
        for from in self.keys() {
            let links = query::links(self.view(from), from).unwrap();
            waiting.extend(links.into_iter().filter(|(_, link)| link.has_waiting()).map(|(to, _)| (from, to)));
        }
        waiting
    }

    /// Returns the delivery of at most `limit` waiting messages.
    pub(super) fn delivery(&self, from: OwnerKey, to: OwnerKey, limit: usize) -> RangeChange {
        let (link, mut messages) = query::waiting_messages(self.view(from), from, to).unwrap();
        messages.truncate(limit);
        RangeChange::Deliver { from, first: link.acknowledged + 1, messages, are_abandoned: false }
    }

    pub(super) fn deliver_all(&mut self) {
        while let Some((from, to)) = self.waiting_links().pop() {
            let delivered = self.commit_range(to, self.delivery(from, to, usize::MAX));
            let Outcome::Delivered { through } = delivered else { panic!("{delivered:?}") };
            self.commit_range(from, RangeChange::Acknowledge { to, through });
        }
    }

    /// Delivers the kept messages again that their receivers have lost.
    pub(super) fn deliver_lost(&mut self) {
        for from in self.keys() {
            for (to, link) in query::links(self.view(from), from).unwrap() {
                while let received = query::link(self.view(to), to, from).unwrap().received
                    && received < link.acknowledged
                    && let Some((first, message)) =
                        query::first_message_of_move(self.view(from), from, to, received + 1..=link.acknowledged)
                            .unwrap()
                {
                    self.commit_range(
                        to,
                        RangeChange::Deliver { from, first, messages: vec![message], are_abandoned: false },
                    );
                }
            }
        }
    }

    /// Deletes the kept messages of a key, as if all replicas of their receivers were up to date.
    pub(super) fn delete_kept(&mut self, from: OwnerKey) {
        for (to, _) in query::links(self.view(from), from).unwrap() {
            let through = query::link(self.view(to), to, from).unwrap().received;
            assert_eq!(self.commit_range(from, RangeChange::DeleteKept { to, through }), Outcome::Done);
        }
    }

    pub(super) fn begin_move(&mut self, source: BucketId, edge: Edge, goal: Goal) -> Result<RangeMove, Refusal> {
        match self.change_map(MapChange::BeginMove { source, edge, goal }) {
            Outcome::MoveBegun(range_move) => Ok(range_move),
            Outcome::Refused(refusal) => Err(refusal),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn step_of(&self, range_move: &RangeMove, limit: ParcelLimit) -> (OwnerKey, RangeChange) {
        let source = self.home.sibling(range_move.source).owner;
        let target = self.home.sibling(range_move.target).owner;
        let delivered = Some(query::link(self.view(target), target, source).unwrap().received);
        (source, RangeChange::StepMove { home: self.home.bucket, range_move: range_move.clone(), delivered, limit })
    }

    pub(super) fn step(&mut self, range_move: &RangeMove) -> Outcome {
        let (key, step) = self.step_of(range_move, ParcelLimit::FIRST);
        self.commit_range(key, step)
    }

    /// Returns the retirement of the range that a move may have left without names.
    pub(super) fn retirement(&self, range_move: &RangeMove) -> (OwnerKey, RangeChange) {
        let bucket = if range_move.goal == Goal::All { range_move.source } else { range_move.target };
        (self.home.sibling(bucket).owner, RangeChange::RetireRange { home: self.home.bucket, bucket })
    }

    /// Ends a move whose parcels have all arrived.
    pub(super) fn finish_move(&mut self, range_move: &RangeMove) {
        let kept = self.range(self.home.sibling(range_move.source)).and_then(|range| range.names);
        let (key, retire) = self.retirement(range_move);
        let retired = self.commit_range(key, retire);
        assert!(matches!(retired, Outcome::Done | Outcome::Refused(Refusal::RangeBusy)), "{retired:?}");
        assert_eq!(self.change_map(MapChange::FinishMove { epoch: range_move.epoch, kept }), Outcome::Done);
    }

    /// Carries out a move that has begun, and returns the number of its steps.
    pub(super) fn run_move(&mut self, range_move: &RangeMove) -> usize {
        for steps in 1.. {
            let stepped = self.step(range_move);
            self.deliver_all();
            if matches!(stepped, Outcome::MoveStepped { more: false } | Outcome::Refused(Refusal::NoSuchBucket)) {
                self.finish_move(range_move);
                return steps;
            }
            assert_eq!(stepped, Outcome::MoveStepped { more: true });
        }
        unreachable!()
    }

    /// Returns the version of the home's settings and their copy, unless all ranges are known to have them.
    pub(super) fn unshared_settings(&self) -> Option<(u64, SettingsCopy)> {
        let range = self.range(self.home).filter(|range| range.confirmed_version < range.shared.version)?;
        Some((range.shared.version, SettingsCopy::read(self.view(self.home.owner), self.home).unwrap()?))
    }

    /// Deletes the rows of a dropped bucket or range, at most `limit` in each command.
    pub(super) fn clear(&mut self, space: BucketSpace, limit: u32) {
        let mut next = Some(Bytes::new());
        while let Some(from) = next {
            let clear = OwnerChange::ClearBucket(ClearBucket { bucket: space.bucket, from, limit });
            next = match self.commit(space.owner, clear) {
                Outcome::BucketCleared { next } => next,
                other => panic!("{other:?}"),
            };
        }
    }
}
