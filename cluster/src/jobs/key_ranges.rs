//! Continues the work between key ranges in the groups that this node leads: moves, waiting and kept messages,
//! settings that have not reached every range, and the deletion of a bucket (docs/internals/key-ranges.md).
//!
//! Invariant: until a bucket is divided, the job waits for a change of the system group and costs nothing. Afterwards,
//! it reads a group without work again only when the group or the maps have changed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use crate::client::ranges::Interest;
use crate::client::ranges::reconciliation::reconciling_error;
use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::id::{BucketId, GroupId, OwnerKey, UserId};
use crate::metadata::bucket_range::map::RangeMapRecord;
use crate::metadata::bucket_range::recovery::Stage;
use crate::metadata::bucket_range::{RangeChange, RangeMove, query};
use crate::metadata::key::BucketSpace;
use crate::metadata::membership::RangeRecord;
use crate::metadata::spread;
use crate::metadata::view::MetadataView;
use crate::placement::RangePlacer;

/// The time between two checks for waiting work. New moves are noticed at once.
const INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two readings of the maps while the system group keeps changing.
const PAUSE: Duration = Duration::from_millis(50);
/// The most tasks of each kind that run at once.
const TASKS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Move { home: BucketSpace, epoch: u64 },
    Home(BucketSpace),
    Deliver { from: OwnerKey, to: OwnerKey },
    DeleteKept { from: OwnerKey, to: OwnerKey },
    FinishRename(BucketSpace),
    ForgetAnswers(OwnerKey),
}

impl Task {
    fn is_same_kind(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
}

/// The tasks that run, and those that wait for a place among them. A task that has waited longer begins first.
#[derive(Default)]
struct Schedule {
    running: BTreeSet<Task>,
    queued: VecDeque<Task>,
}

impl Schedule {
    /// Returns whether the task may begin, and then counts it as running.
    fn admit(&mut self, task: Task) -> bool {
        self.running.iter().filter(|other| task.is_same_kind(other)).count() < TASKS_MAX && self.running.insert(task)
    }

    /// Replaces the queued tasks, of which those that are still due keep their places. Returns the tasks that begin now.
    fn set_due(&mut self, mut due: BTreeSet<Task>) -> Vec<Task> {
        self.queued.retain(|task| due.remove(task));
        due.retain(|task| !self.running.contains(task));
        let mut admitted = Vec::new();
        for task in due {
            if self.admit(task) {
                admitted.push(task);
            } else {
                self.queued.push_back(task);
            }
        }
        admitted
    }

    /// Returns the task that takes the place of one that has ended.
    fn finish(&mut self, task: Task) -> Option<Task> {
        self.running.remove(&task);
        let position = self.queued.iter().position(|other| task.is_same_kind(other))?;
        let next = self.queued.remove(position)?;
        self.running.insert(next);
        Some(next)
    }
}

/// Work that was found, and a number that changes when somebody makes progress with it.
type Waiting = (Task, u64);

/// The groups that had no work, each with the index that it had applied before it was read.
#[derive(Default)]
struct IdleGroups(BTreeMap<GroupId, Option<u64>>);

impl IdleGroups {
    /// Returns those of the groups that this node leads which have to be read, and forgets the groups that it has lost.
    fn changed(&mut self, mut led: BTreeMap<GroupId, Option<u64>>) -> BTreeMap<GroupId, Option<u64>> {
        self.0.retain(|group, applied| led.get(group) == Some(applied));
        led.retain(|group, _| !self.0.contains_key(group));
        led
    }
}

#[derive(Default, PartialEq)]
struct Divided {
    maps: Vec<(UserId, BucketId, RangeMapRecord)>,
    /// The keys of each user who has or had a divided bucket.
    keys: Vec<RangeRecord>,
}

impl Divided {
    fn read(view: &dyn MetadataView) -> Result<Self> {
        let keys = query::ranged_users(view)?.into_iter().map(|user| spread::keys_of(view, user));
        Ok(Self { maps: query::maps(view)?, keys: keys.collect::<Result<_>>()? })
    }

    /// Returns the ranges under some keys of one user, including the targets of splits.
    fn ranges_in(&self, keys: RangeRecord) -> Vec<BucketSpace> {
        let mut ranges = Vec::new();
        for (user, _, map) in &self.maps {
            if spread::window(user.owner_key()).contains(keys.first) {
                ranges.extend(map.ids().into_iter().map(|id| BucketSpace::for_user(*user, id)));
            }
        }
        ranges.retain(|range| keys.contains(range.owner));
        ranges
    }
}

struct Tasks {
    client: MetadataClient,
    placer: RangePlacer,
    schedule: Schedule,
    futures: FuturesUnordered<BoxFuture<'static, Task>>,
}

impl Tasks {
    /// Begins a task that the schedule has admitted.
    fn begin(&mut self, task: Task, range_move: Option<&RangeMove>) {
        let client = self.client.clone();
        let range_move = range_move.cloned();
        let placer = self.placer.clone();
        let run = async move {
            if let (Task::Move { home, .. }, Some(range_move)) = (task, &range_move) {
                placer.prepare(home, range_move).await;
            }
            if let Err(error) = client.run_range_task(task, range_move).await {
                tracing::debug!(%error, ?task, "work between key ranges is tried again");
                tokio::time::sleep(INTERVAL).await;
            }
            task
        };
        self.futures.push(run.boxed());
    }

    /// Lets the tasks run until `wait` is ready.
    async fn run_until<T>(&mut self, wait: impl Future<Output = T>) -> T {
        let mut wait = std::pin::pin!(wait);
        loop {
            tokio::select! {
                biased;
                Some(task) = self.futures.next() => {
                    if let Some(next) = self.schedule.finish(task) {
                        self.begin(next, None);
                    }
                }
                result = &mut wait => return result,
            }
        }
    }
}

/// Runs the job. It can be cancelled at any point, because every step is one command.
pub(crate) async fn run(placer: RangePlacer) {
    let client = placer.parts.metadata.clone();
    let mut tasks =
        Tasks { client: client.clone(), placer, schedule: Schedule::default(), futures: FuturesUnordered::new() };
    let mut divided = Divided::default();
    let mut idle = IdleGroups::default();
    let mut seen_index = None;
    let mut waiting = BTreeSet::new();
    let mut checked_at = tokio::time::Instant::now();
    loop {
        let next_event = async {
            tokio::time::sleep(PAUSE).await;
            tokio::select! {
                biased;
                applied = client.wait_for_system_index_after(seen_index) => {
                    client.read_own_copy(Divided::read).await.ok().map(|divided| (divided, applied))
                }
                () = tokio::time::sleep_until(checked_at + INTERVAL), if !divided.keys.is_empty() => None,
            }
        };
        if let Some((current, applied)) = tasks.run_until(next_event).await {
            if current != divided {
                idle = IdleGroups::default();
            }
            divided = current;
            seen_index = Some(applied);
        }
        for (user, home, map) in &divided.maps {
            for range_move in map.moves.iter().filter(|each| client.leads(user.key_of(each.source))) {
                let task = Task::Move { home: BucketSpace::for_user(*user, *home), epoch: range_move.epoch };
                if tasks.schedule.admit(task) {
                    tasks.begin(task, Some(range_move));
                }
            }
        }
        if checked_at.elapsed() >= INTERVAL {
            let found = tasks.run_until(client.find_waiting_work(&divided, &mut idle)).await;
            // Whoever has begun the work usually finishes it, so only work that has not advanced is taken over.
            let due = found.intersection(&waiting).map(|(task, _)| *task).collect();
            for task in tasks.schedule.set_due(due) {
                tasks.begin(task, None);
            }
            waiting = found;
            checked_at = tokio::time::Instant::now();
        }
    }
}

impl MetadataClient {
    async fn find_waiting_work(&self, divided: &Divided, idle: &mut IdleGroups) -> BTreeSet<Waiting> {
        let mut found = BTreeSet::new();
        if divided.keys.is_empty() {
            return found;
        }
        for (led, applied) in idle.changed(self.led_groups()) {
            let Some(keys) = self.keys_of_group(led) else { continue };
            if self.find_work_under(divided, keys, &mut found).await {
                idle.0.insert(led, applied);
            }
        }
        // The messages to one unreachable group would otherwise occupy all tasks.
        found.retain(|(task, _)| match *task {
            Task::Deliver { to, .. } => self.reaches_owner(to),
            Task::DeleteKept { to, .. } => self.reaches_all_voters(to),
            _ => true,
        });
        found
    }

    /// Adds the work under the keys of one group. Returns whether none can arise before the group's next entry.
    async fn find_work_under(&self, divided: &Divided, keys: RangeRecord, found: &mut BTreeSet<Waiting>) -> bool {
        let found_before = found.len();
        let mut is_idle = true;
        let homes = divided.maps.iter().map(|(user, home, _)| BucketSpace::for_user(*user, *home));
        for home in homes.filter(|home| keys.contains(home.owner)).collect::<Vec<_>>() {
            match self.bucket_record(home).await.map(|record| record.map(|record| record.range)) {
                Ok(None) => drop(found.insert((Task::Home(home), 0))),
                Ok(Some(Some(range))) if range.shared.is_closed || range.confirmed_version < range.shared.version => {
                    found.insert((Task::Home(home), range.confirmed_version));
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(%error, "could not read the home of a divided bucket");
                    is_idle = false;
                }
            }
        }
        let now_ms = self.now_ms();
        for part in divided.keys.iter().filter_map(|user_keys| user_keys.intersection(&keys)).collect::<Vec<_>>() {
            let ranges = divided.ranges_in(part);
            match self.read(Route::Owner(part.first), move |view| waiting_in(view, part, &ranges, now_ms)).await {
                Ok(work) => {
                    found.extend(work.waiting);
                    is_idle &= !work.has_answers;
                }
                Err(error) => {
                    tracing::debug!(%error, "could not read which messages are waiting");
                    is_idle = false;
                }
            }
        }
        is_idle && found.len() == found_before
    }

    /// Returns the key that gets the messages of a task. For a rename, only the home matters among its possible targets.
    async fn receiver_of(&self, task: Task, range_move: Option<&RangeMove>) -> Result<Option<OwnerKey>> {
        Ok(match task {
            Task::Move { home, .. } => range_move.map(|range_move| home.sibling(range_move.target).owner),
            Task::Deliver { to, .. } => Some(to),
            Task::FinishRename(range) => {
                let home = self.bucket_record(range).await?.map(|record| range.sibling(record.home_id()).owner);
                home.filter(|home| self.reaches_owner(*home))
            }
            Task::Home(_) | Task::DeleteKept { .. } | Task::ForgetAnswers(_) => None,
        })
    }

    async fn run_range_task(&self, task: Task, range_move: Option<RangeMove>) -> Result<()> {
        // A reconciliation delivers the messages itself, after it has created the homes that are lost.
        if let Some(receiver) = self.receiver_of(task, range_move.as_ref()).await?
            && self.recovery_state(self.group_of(receiver)).await?.stage == Stage::Bounds
        {
            return Err(reconciling_error());
        }
        match (task, range_move) {
            (Task::Move { home, .. }, Some(range_move)) => self.run_move(home, &range_move).await,
            (Task::Move { .. }, None) => Ok(()),
            (Task::Deliver { from, to }, _) => self.deliver_and_acknowledge(from, to, Interest::Abandoned).await,
            (Task::DeleteKept { from, to }, _) => self.delete_kept(from, to).await,
            (Task::FinishRename(range), _) => self.finish_first_rename(range).await,
            (Task::ForgetAnswers(owner), _) => self.commit_range(owner, RangeChange::ForgetAnswers).await.map(drop),
            (Task::Home(home), _) => match self.bucket_record(home).await? {
                // The round may have created the home between the two reads.
                None if self.may_have_lost_home(home.owner).await? || self.bucket_record(home).await?.is_some() => {
                    Ok(())
                }
                None => self.remove_ranges(home).await,
                Some(record) if record.range.as_ref().is_some_and(|range| range.shared.is_closed) => {
                    self.finish_drop(home).await?;
                    self.release_name_if_deleted(&record.name).await
                }
                Some(_) => self.share_settings(home).await,
            },
        }
    }
}

struct FoundWork {
    waiting: Vec<Waiting>,
    /// Answers become work when they expire.
    has_answers: bool,
}

/// Returns the messages under these keys, the keys that have expired answers, and the ranges with a lock.
fn waiting_in(view: &dyn MetadataView, keys: RangeRecord, ranges: &[BucketSpace], now_ms: u64) -> Result<FoundWork> {
    let mut waiting = Vec::new();
    let mut has_answers = false;
    for range in ranges {
        if let Some((_, forward)) = query::first_lock(view, *range)? {
            // The low bits of the id are random.
            waiting.push((Task::FinishRename(*range), u128::from_be_bytes(forward.0) as u64));
        }
    }
    for from in spread::keys_in(view, keys)? {
        let links = query::links(view, from)?;
        if !links.is_empty() && query::has_expired_answers(view, from, u64::MAX)? {
            has_answers = true;
            if query::has_expired_answers(view, from, now_ms)? {
                waiting.push((Task::ForgetAnswers(from), 0));
            }
        }
        for (to, link) in links {
            if link.has_waiting() {
                waiting.push((Task::Deliver { from, to }, link.acknowledged));
            }
            if let Some(numbers) = link.kept_numbers() {
                waiting.push((Task::DeleteKept { from, to }, *numbers.start()));
            }
        }
    }
    Ok(FoundWork { waiting, has_answers })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::bucket_range::{Edge, Goal};

    fn deliveries(numbers: std::ops::Range<usize>) -> Vec<Task> {
        numbers.map(|to| Task::Deliver { from: OwnerKey(1), to: OwnerKey(to as u64) }).collect()
    }

    #[test]
    fn each_delivery_gets_its_turn_although_the_first_ones_are_due_again_and_again() {
        let all = deliveries(0..3 * TASKS_MAX);
        let mut schedule = Schedule::default();
        let mut running = schedule.set_due(all.iter().copied().collect());
        let mut begun = running.clone();
        for _ in 0..2 {
            running = running.into_iter().filter_map(|task| schedule.finish(task)).collect();
            begun.extend(&running);
            assert_eq!(schedule.set_due(all.iter().copied().collect()), []);
        }
        assert_eq!(begun, all);
    }

    #[test]
    fn a_queued_task_waits_only_for_its_own_kind_and_only_while_it_is_due() {
        let other = Task::ForgetAnswers(OwnerKey(1));
        let all = deliveries(0..TASKS_MAX + 2);
        let mut schedule = Schedule::default();
        assert_eq!(schedule.set_due(all.iter().copied().chain([other]).collect()).last(), Some(&other));
        assert_eq!(schedule.finish(other), None);
        let last = all[TASKS_MAX + 1];
        assert_eq!(schedule.set_due(BTreeSet::from([all[0], last])), []);
        assert_eq!(schedule.finish(all[0]), Some(last));
        assert_eq!(schedule.finish(all[1]), None);
    }

    #[test]
    fn the_target_of_an_unfinished_split_is_searched_for_locks() {
        let source = BucketId(1);
        let target = BucketId::spread(1);
        let split = RangeMove { epoch: 1, source, target, edge: Edge::Upper, goal: Goal::Entries(1) };
        let map = RangeMapRecord { moves: vec![split], ..RangeMapRecord::whole(source) };
        let divided = Divided { maps: vec![(UserId::ROOT, source, map)], keys: Vec::new() };
        let target = BucketSpace::for_user(UserId::ROOT, target);
        assert_eq!(divided.ranges_in(RangeRecord { first: target.owner, last: target.owner }), [target]);
    }

    #[test]
    fn an_idle_group_is_read_again_after_an_entry_or_another_leader() {
        let led = |applied: u64| BTreeMap::from([(GroupId(1), Some(applied))]);
        let mut idle = IdleGroups(led(5));
        assert_eq!(idle.changed(led(5)), BTreeMap::new());
        assert_eq!(idle.changed(led(6)), led(6));
        assert_eq!(idle.changed(led(6)), led(6), "it was not found idle since");

        let mut idle = IdleGroups(led(5));
        idle.changed(BTreeMap::new());
        assert_eq!(idle.changed(led(5)), led(5));
    }
}
