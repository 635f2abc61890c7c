//! Continues the work between key ranges in the groups that this node leads: moves, waiting messages, settings that
//! have not reached every range, and the deletion of a bucket (docs/internals/key-ranges.md).
//!
//! Invariant: until a bucket is divided, the job waits for a change of the system group and costs nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, UserId};
use crate::metadata::bucket_range::map::RangeMapRecord;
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
    FinishRename(BucketSpace),
    ForgetAnswers(OwnerKey),
}

/// Work that was found, and a number that changes when somebody makes progress with it.
type Waiting = (Task, u64);

#[derive(Default)]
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

    /// Returns the ranges under some keys of one user.
    fn ranges_in(&self, keys: RangeRecord) -> Vec<BucketSpace> {
        let mut ranges = Vec::new();
        for (user, _, map) in &self.maps {
            if spread::window(user.owner_key()).contains(keys.first) {
                ranges.extend(map.ranges.iter().map(|range| BucketSpace::for_user(*user, range.id)));
            }
        }
        ranges.retain(|range| keys.contains(range.owner));
        ranges
    }
}

struct Tasks {
    client: MetadataClient,
    placer: RangePlacer,
    running: BTreeSet<Task>,
    futures: FuturesUnordered<BoxFuture<'static, Task>>,
}

impl Tasks {
    fn begin(&mut self, task: Task, range_move: Option<&RangeMove>) {
        let is_same_kind = |other: &&Task| std::mem::discriminant(*other) == std::mem::discriminant(&task);
        if self.running.iter().filter(is_same_kind).count() >= TASKS_MAX || !self.running.insert(task) {
            return;
        }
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
                Some(task) = self.futures.next() => drop(self.running.remove(&task)),
                result = &mut wait => return result,
            }
        }
    }
}

/// Runs the job. It can be cancelled at any point, because every step is one command.
pub(crate) async fn run(placer: RangePlacer) {
    let client = placer.parts.metadata.clone();
    let mut tasks =
        Tasks { client: client.clone(), placer, running: BTreeSet::new(), futures: FuturesUnordered::new() };
    let mut divided = Divided::default();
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
            divided = current;
            seen_index = Some(applied);
        }
        for (user, home, map) in &divided.maps {
            for range_move in map.moves.iter().filter(|each| client.leads(user.key_of(each.source))) {
                let task = Task::Move { home: BucketSpace::for_user(*user, *home), epoch: range_move.epoch };
                tasks.begin(task, Some(range_move));
            }
        }
        if checked_at.elapsed() >= INTERVAL {
            let found = tasks.run_until(client.find_waiting_work(&divided)).await;
            // Whoever has begun the work usually finishes it, so only work that has not advanced is taken over.
            for (task, _) in found.intersection(&waiting) {
                tasks.begin(*task, None);
            }
            waiting = found;
            checked_at = tokio::time::Instant::now();
        }
    }
}

impl MetadataClient {
    async fn find_waiting_work(&self, divided: &Divided) -> BTreeSet<Waiting> {
        let mut found = BTreeSet::new();
        let homes = divided.maps.iter().map(|(user, home, _)| BucketSpace::for_user(*user, *home));
        for home in homes.filter(|home| self.leads(home.owner)).collect::<Vec<_>>() {
            match self.bucket_record(home).await.map(|record| record.map(|record| record.range)) {
                Ok(None) => drop(found.insert((Task::Home(home), 0))),
                Ok(Some(Some(range))) if range.shared.is_closed || range.confirmed_version < range.shared.version => {
                    found.insert((Task::Home(home), range.confirmed_version));
                }
                Ok(_) => {}
                Err(error) => tracing::debug!(%error, "could not read the home of a divided bucket"),
            }
        }
        let now_ms = self.now_ms();
        let parts = divided.keys.iter().flat_map(|keys| self.parts(*keys));
        for part in parts.filter(|part| self.leads(part.first)).collect::<Vec<_>>() {
            let ranges = divided.ranges_in(part);
            match self.read(Route::Owner(part.first), move |view| waiting_in(view, part, &ranges, now_ms)).await {
                Ok(waiting) => found.extend(waiting),
                Err(error) => tracing::debug!(%error, "could not read which messages are waiting"),
            }
        }
        // The messages to one unreachable group would otherwise occupy all tasks.
        found.retain(|(task, _)| !matches!(task, Task::Deliver { to, .. } if !self.can_deliver_to(*to)));
        found
    }

    async fn run_range_task(&self, task: Task, range_move: Option<RangeMove>) -> Result<()> {
        match (task, range_move) {
            (Task::Move { home, .. }, Some(range_move)) => self.run_move(home, &range_move).await,
            (Task::Move { .. }, None) => Ok(()),
            (Task::Deliver { from, to }, _) => self.deliver_messages(from, to).await,
            (Task::FinishRename(range), _) => self.finish_first_rename(range).await,
            (Task::ForgetAnswers(owner), _) => self.commit_range(owner, RangeChange::ForgetAnswers).await.map(drop),
            (Task::Home(home), _) => match self.bucket_record(home).await? {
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

/// Returns the messages that wait under these keys, the keys that have expired answers, and the ranges with a lock.
fn waiting_in(view: &dyn MetadataView, keys: RangeRecord, ranges: &[BucketSpace], now_ms: u64) -> Result<Vec<Waiting>> {
    let mut waiting = Vec::new();
    for range in ranges {
        if let Some((_, forward)) = query::first_lock(view, *range)? {
            // The low bits of the id are random.
            waiting.push((Task::FinishRename(*range), u128::from_be_bytes(forward.0) as u64));
        }
    }
    for from in spread::keys_in(view, keys)? {
        let links = query::links(view, from)?;
        if !links.is_empty() && query::has_expired_answers(view, from, now_ms)? {
            waiting.push((Task::ForgetAnswers(from), 0));
        }
        let with_messages = links.into_iter().filter(|(_, link)| link.has_waiting());
        waiting.extend(with_messages.map(|(to, link)| (Task::Deliver { from, to }, link.acknowledged)));
    }
    Ok(waiting)
}
