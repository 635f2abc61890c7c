//! Moves the bytes of versions to where their storage classes say, in the groups that this node leads
//! (docs/internals/transitions.md). This file finds the work and gives each bucket its turn. `mover` moves one version.
//!
//! Invariant: a group without work is read again only after its next log entry, a change of the tiers, or the expiry of
//! a restored copy.

mod attempts;
mod mover;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc;
use futures::{SinkExt, StreamExt};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::client::{MetadataClient, Route};
use crate::data::DataClient;
use crate::error::{Error, ErrorKind, Result};
use crate::id::GroupId;
use crate::jobs::transitions::attempts::Attempts;
use crate::jobs::transitions::mover::{Mover, Task};
use crate::metadata::bucket_range::query::is_partial;
use crate::metadata::key::BucketSpace;
use crate::metadata::membership::RangeRecord;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::transition::MoveStep;
use crate::metadata::transition::query::{self, FoundWork, Lane, QueueRow, WorkSearch};
use crate::metadata::view::MetadataView;
use crate::metadata::{backup, bucket, tier};

/// The least time between two searches for work.
const INTERVAL: Duration = Duration::from_secs(1);
/// The buckets and owners in one page of a search. Each further page postpones the next search by `INTERVAL`, so that
/// a group with many buckets spends little of its time on searches.
const SEARCH_PAGE: usize = 500;
/// The rows of a queue that one turn takes.
const QUEUE_PAGE: usize = 128;
/// The pause after a round in which some work was begun, and after any other round.
const BUSY_PAUSE: Duration = Duration::from_millis(10);
const WAITING_PAUSE: Duration = Duration::from_millis(100);
/// The most versions that are moved at once.
const TASKS_MAX: usize = 32;

/// Runs the job. It can be cancelled at any point, because the sweep frees a copy that no command has referenced.
pub(crate) async fn run((client, data): (MetadataClient, DataClient)) {
    let mover = Mover::new(client.clone(), data.clone());
    let attempts = Arc::new(Mutex::new(Attempts::default()));
    let (tasks, receiver) = mpsc::channel::<Task>(0);
    let work = receiver.for_each_concurrent(TASKS_MAX, |task| {
        let mover = mover.clone();
        let attempts = attempts.clone();
        async move {
            let result = mover.run(&task).await;
            attempts.lock().end(&task, result, Instant::now());
        }
    });
    let dispatcher = Dispatcher {
        client,
        data,
        mover: mover.clone(),
        attempts: attempts.clone(),
        tasks,
        epoch: 0,
        lanes: BTreeMap::new(),
        idle: BTreeMap::new(),
    };
    futures::join!(dispatcher.run(), work);
}

/// The state of a group when it was found without work.
struct IdleGroup {
    applied: Option<u64>,
    epoch: u64,
    next_expiry_ms: Option<u64>,
}

struct Dispatcher {
    client: MetadataClient,
    data: DataClient,
    mover: Mover,
    attempts: Arc<Mutex<Attempts>>,
    tasks: mpsc::Sender<Task>,
    /// The epoch of the tiers that the system group has last confirmed.
    epoch: u64,
    /// The lanes that are being passed through, each with the last row that had its turn.
    lanes: BTreeMap<(BucketSpace, Lane), Option<QueueRow>>,
    idle: BTreeMap<GroupId, IdleGroup>,
}

impl Dispatcher {
    async fn run(mut self) {
        let mut next_search = Instant::now() + INTERVAL;
        loop {
            if self.lanes.is_empty() {
                tokio::time::sleep_until(next_search).await;
            }
            if Instant::now() >= next_search {
                let further_pages = self.search().await;
                next_search = Instant::now() + INTERVAL * (1 + further_pages);
            }
            if !self.lanes.is_empty() {
                let is_busy = self.round().await;
                tokio::time::sleep(if is_busy { BUSY_PAUSE } else { WAITING_PAUSE }).await;
            }
        }
    }

    /// Adds the lanes that have work. Returns how many pages it has read beyond the first of each group.
    async fn search(&mut self) -> u32 {
        if self.client.level() < OwnerChange::MOVE_VERSIONS_LEVEL {
            return 0;
        }
        let led = self.client.led_groups();
        let epoch = self.data.tiers().epoch;
        let now_ms = self.client.now_ms();
        self.idle.retain(|group, idle| {
            led.get(group) == Some(&idle.applied)
                && idle.epoch == epoch
                && idle.next_expiry_ms.is_none_or(|at_ms| now_ms < at_ms)
        });
        let mut lanes = Vec::new();
        let mut further_pages = 0;
        for (group, applied) in led {
            let Some(keys) = self.client.keys_of_group(group) else { continue };
            if self.idle.contains_key(&group) {
                continue;
            }
            match find_work(&self.client, keys, epoch, &mut further_pages).await {
                Ok(found) if found.lanes.is_empty() => {
                    self.idle.insert(group, IdleGroup { applied, epoch, next_expiry_ms: found.next_expiry_ms });
                }
                Ok(found) => lanes.extend(found.lanes),
                Err(error) => tracing::debug!(%error, "could not read which versions have to move"),
            }
        }
        if lanes.is_empty() {
            return further_pages;
        }
        // The records of a backup that is being restored are incomplete.
        let read = |view: &dyn MetadataView| Ok((tier::tiers(view)?.epoch, backup::restore(view)?.is_some()));
        match self.client.read(Route::System, read).await {
            Ok((current, is_restoring)) if current == epoch && !is_restoring => {
                self.epoch = epoch;
                for lane in lanes {
                    self.lanes.entry(lane).or_default();
                }
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "could not read the tiers"),
        }
        further_pages
    }

    /// Gives each lane one turn. Returns whether any work was begun.
    async fn round(&mut self) -> bool {
        let mut is_busy = false;
        for ((space, lane), after) in std::mem::take(&mut self.lanes) {
            if !self.client.leads(space.owner) || self.data.tiers().epoch != self.epoch {
                continue;
            }
            let turn = match lane {
                Lane::Survey => self.survey(space).await,
                Lane::Restores | Lane::Moves | Lane::Expiries => self.dispatch(space, lane, after).await,
            };
            match turn {
                Ok(has_begun_work) => is_busy |= has_begun_work,
                Err(error) => tracing::debug!(%error, ?space, "the moves of a bucket are tried again"),
            }
        }
        is_busy
    }

    async fn survey(&mut self, space: BucketSpace) -> Result<bool> {
        self.mover.commit(space, MoveStep::Survey { epoch: self.epoch }).await?;
        let survey = self.client.read(Route::Owner(space.owner), move |view| query::survey(view, space)).await?;
        if survey.after.is_some() {
            self.lanes.insert((space, Lane::Survey), None);
        }
        Ok(true)
    }

    /// Begins the tasks of the next page of a lane. Returns whether there were any.
    async fn dispatch(&mut self, space: BucketSpace, lane: Lane, after: Option<QueueRow>) -> Result<bool> {
        let now_ms = self.client.now_ms();
        let read = move |view: &dyn MetadataView| {
            let rows = query::queue_page(view, (space, lane), after.as_ref(), now_ms, QUEUE_PAGE)?;
            Ok((rows, bucket::query::bucket_by_id(view, space.owner, space.bucket)?))
        };
        let (mut rows, record) = self.client.read(Route::Owner(space.owner), read).await?;
        if rows.len() == QUEUE_PAGE {
            self.lanes.insert((space, lane), rows.last().cloned());
        }
        // The moves of a partial name cannot be finished, so each pass would commit them in vain.
        if let Some(record) = &record {
            rows.retain(|row| !is_partial(record, &row.key));
        }
        let mut tasks: Vec<Task> = rows.into_iter().map(|row| Task { space, lane, row }).collect();
        tasks.retain(|task| self.attempts.lock().may_begin(task, Instant::now()));
        if tasks.is_empty() {
            return Ok(false);
        }
        for task in self.mover.finish_those_in_place(space, tasks).await? {
            // An earlier task of this page may have shown that the tier is down.
            if self.attempts.lock().begin(&task, Instant::now()) {
                self.tasks.send(task).await.map_err(|_| Error::new(ErrorKind::Internal, "the movers have stopped"))?;
            }
        }
        Ok(true)
    }
}

async fn find_work(
    client: &MetadataClient,
    keys: RangeRecord,
    epoch: u64,
    further_pages: &mut u32,
) -> Result<FoundWork> {
    let mut search = WorkSearch { keys, from: Vec::new(), limit: SEARCH_PAGE, epoch, now_ms: client.now_ms() };
    let mut found = FoundWork::default();
    loop {
        let step = search.clone();
        let page = client.read(Route::Owner(keys.first), move |view| query::find_work(view, &step)).await?;
        found.lanes.extend(page.lanes);
        found.next_expiry_ms = found.next_expiry_ms.into_iter().chain(page.next_expiry_ms).min();
        let Some(next) = page.next else { return Ok(found) };
        search.from = next;
        *further_pages += 1;
    }
}
