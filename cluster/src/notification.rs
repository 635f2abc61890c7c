//! Notification sender: sends events of buckets to notification targets (docs/s3/notifications.md). It keeps the events
//! of each key in order, and pauses targets that fail or ask for a pause. `metadata::apply` records the events, and the
//! caller provides the transport (`NotificationLink`).
//!
//! Invariant: an event is deleted only after its target accepted it or was removed. Targets do not wait for each other.

mod backlog;
mod delivery;
mod pass;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use onggi_tasks::jobs::count_panic;
use onggi_types::format::Record;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

pub use self::backlog::Backlog;
use self::pass::Pass;
use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::id::{OwnerKey, UserId};
use crate::metadata::command::Change;
use crate::metadata::membership::RangeRecord;
use crate::metadata::notification::{self, EventCounts, EventRecord, NotificationTargetRecord, SettleEvents};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::spread;
use crate::metadata::view::MetadataView;

/// Maximum delay before an event is sent, if nothing else holds it up.
const INTERVAL: Duration = Duration::from_secs(1);
/// Interval for reading the users with rules while this disk's copy of the system group shows no change. The copy may be
/// stalled.
const REREAD_INTERVAL: Duration = Duration::from_secs(30);
/// Number of events that are read together, and acknowledged by one command.
const PAGE: usize = 256;
/// Number of events that this node sends to one target at the same time, for all owners. A target that does not answer
/// must not use up the connections that others need.
const SENDS_PER_TARGET_MAX: usize = 64;
/// Number of pages that this node holds in memory for one target. Even with one key in each, they use all its sends.
const PAGES_PER_TARGET_MAX: usize = SENDS_PER_TARGET_MAX;
/// Pause after a page that was not accepted completely. It doubles while nothing is accepted.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// Delivers events to targets.
pub trait NotificationLink: Send + Sync + 'static {
    fn send(
        &self,
        target: Arc<NotificationTargetRecord>,
        event: Event,
    ) -> BoxFuture<'static, Result<(), DeliveryError>>;

    /// Sends a page of events to a broker. The result has an event only if it also has the earlier events of its key.
    fn publish(&self, target: Arc<NotificationTargetRecord>, events: Vec<Event>) -> BoxFuture<'_, PageResult>;

    /// Is called about once a second.
    fn close_idle_connections(&self) {}
}

/// Why a target did not accept an event, in words for operators, and what this means for other events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeliveryError {
    /// The target refused this event, but may accept others.
    Refused(String),
    /// The target accepts no events at the moment. `retry_after` is the pause that it asks for.
    Unavailable { reason: String, retry_after: Option<Duration> },
    /// The target will never accept events. Nothing is sent until an operator sets it again.
    Gone(String),
}

/// An event in a bucket of `user`.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    pub user: UserId,
    /// The event's place in its queue.
    pub clock: u64,
    pub record: EventRecord,
}

impl Event {
    /// Returns a number that is greater for a later event of the same key, and stays when the event moves to another queue.
    pub fn sequencer(&self) -> u64 {
        self.record.first_clock.unwrap_or(self.clock)
    }
}

/// Numbers of events of the users whose group this node leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NotificationStatus {
    pub waiting: u64,
    pub dropped: u64,
}

/// Delivers the queued events of the groups that this node leads. Cheap to clone.
#[derive(Clone)]
pub struct NotificationSender {
    metadata: MetadataClient,
    link: Arc<dyn NotificationLink>,
    /// The backlog of each target as of the last check, by its name.
    backlogs: Arc<Mutex<BTreeMap<String, Backlog>>>,
    /// State of each target, by its name.
    targets: Arc<Mutex<HashMap<String, Arc<TargetState>>>>,
}

/// State of a target on this node, for all owners.
struct TargetState {
    sends: Semaphore,
    pages: Semaphore,
    /// The current pause of the target, if any.
    pause: Mutex<Option<TargetPause>>,
    /// The mean size of the events in the last page.
    event_bytes: AtomicU64,
    /// The number of events that were discarded because the target has no record.
    discarded: AtomicU64,
}

struct TargetPause {
    reason: String,
    /// End of the pause. If `None`, it lasts until the target's record changes.
    until: Option<Instant>,
    target: Arc<NotificationTargetRecord>,
}

/// Identifies a queue of events: the user, the name of the target, and the owner key under which the events wait.
type EventQueueId = (UserId, String, OwnerKey);

/// Result of sending a page of events.
#[derive(Default)]
pub struct PageResult {
    /// The clocks of the events that were accepted.
    pub clocks: Vec<u64>,
    /// Why some events were not accepted. Empty if all that were sent were accepted.
    pub problem: String,
    /// Whether the problem holds for all events, so that it is useless to try later ones.
    pub is_unavailable: bool,
}

impl NotificationSender {
    pub fn new(metadata: MetadataClient, link: Arc<dyn NotificationLink>) -> Self {
        Self { metadata, link, backlogs: Arc::default(), targets: Arc::default() }
    }

    /// Returns the numbers as of the last check.
    pub fn status(&self) -> NotificationStatus {
        let mut status = NotificationStatus::default();
        for backlog in self.backlogs.lock().values() {
            status.waiting += backlog.waiting;
            status.dropped += backlog.dropped;
        }
        status
    }

    /// Returns the backlog of each target in the groups that this node leads, as of the last check.
    pub fn backlogs(&self) -> BTreeMap<String, Backlog> {
        self.backlogs.lock().clone()
    }

    /// Sends events until `stop`. It can be cancelled at any point: events that were sent but not yet deleted are sent
    /// again.
    pub async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.dispatch_loop()).await;
    }

    async fn dispatch_loop(self) {
        let mut users = Vec::new();
        let mut seen_index = None;
        let mut read_at = Instant::now();
        let mut tasks: HashMap<EventQueueId, AbortOnDropHandle<()>> = HashMap::new();
        loop {
            let change = self.metadata.wait_for_system_index_after(seen_index);
            // If no user has ever had notification rules, there is nothing to do until the system group changes.
            let applied = if users.is_empty() { Some(change.await) } else { change.now_or_never() };
            if applied.is_some() || read_at.elapsed() >= REREAD_INTERVAL {
                match self.metadata.read_for_job(applied.or(seen_index), notified_keys).await {
                    Ok(found) => {
                        users = found;
                        seen_index = applied.or(seen_index);
                        read_at = Instant::now();
                    }
                    Err(error) => tracing::debug!(%error, "could not read which users have notification rules"),
                }
            }
            self.link.close_idle_connections();
            tasks.retain(|_, task| !task.is_finished());
            for queue in self.find_waiting_queues(&users).await {
                let begin = || {
                    let task = count_panic("notification sender", self.clone().drain_queue(queue.clone()));
                    AbortOnDropHandle::new(tokio::spawn(task))
                };
                tasks.entry(queue.clone()).or_insert_with(begin);
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Returns the queues that have waiting events, in the groups that this node leads, and updates the status.
    async fn find_waiting_queues(&self, users: &[(UserId, RangeRecord)]) -> Vec<EventQueueId> {
        let mut queues = Vec::new();
        let mut backlogs: BTreeMap<String, Backlog> = BTreeMap::new();
        let mut led = Vec::new();
        for (user, keys) in users {
            let parts = self.metadata.parts(*keys).into_iter();
            led.extend(parts.filter(|part| self.metadata.leads(part.first)).map(|part| (*user, part)));
        }
        for (user, part) in led {
            match self.metadata.read(Route::Owner(part.first), move |view| counts_in(view, part)).await {
                Ok(targets) => {
                    for (owner, target, counts) in targets {
                        let event_bytes = self.target_state(&target).event_bytes.load(Ordering::Relaxed);
                        backlogs.entry(target.clone()).or_default().add(&counts, event_bytes);
                        if counts.waiting > 0 {
                            queues.push((user, target, owner));
                        }
                    }
                }
                Err(error) => tracing::debug!(%error, user = user.0, "could not read which events are waiting"),
            }
        }
        let before = self.status();
        backlog::update(&mut self.backlogs.lock(), backlogs);
        let status = self.status();
        if status.dropped.leading_zeros() < before.dropped.leading_zeros() {
            tracing::warn!(
                total = status.dropped,
                "events were dropped because too many were waiting; see `onggi admin notification-target list`"
            );
        }
        queues
    }

    async fn drain_queue(self, queue: EventQueueId) {
        if let Err(error) = self.try_drain_queue(&queue).await {
            // The next check starts again.
            tracing::warn!(%error, user = queue.0.0, target = queue.1, "could not send events; they are tried again");
        }
    }

    /// Sends the events of one queue until none are waiting, or another node leads the group. One pass sends each new
    /// event once. While it has left refused events behind, a second pass tries those again, and takes the place of the
    /// first when it reaches the end. So refused events, however many, hold up only their own keys.
    async fn try_drain_queue(&self, queue: &EventQueueId) -> Result<()> {
        let mut front = Pass::default();
        let mut retry = Pass::default();
        let mut retry_at = Instant::now();
        let mut pause = PAUSE_MIN;
        let mut known_problem = String::new();
        while self.metadata.leads(queue.2) {
            if !front.holds_keys() {
                retry_at = Instant::now() + PAUSE_MIN;
            }
            let is_retry = front.holds_keys() && Instant::now() >= retry_at;
            let Some(result) = self.send_page(queue, if is_retry { &mut retry } else { &mut front }).await? else {
                if is_retry {
                    front = std::mem::take(&mut retry);
                } else if front.holds_keys() {
                    tokio::time::sleep_until(retry_at.min(Instant::now() + INTERVAL)).await;
                } else if known_problem.is_empty() {
                    break;
                } else {
                    return self.settle(queue, Vec::new(), String::new()).await;
                }
                continue;
            };
            let has_progress = !result.clocks.is_empty();
            let has_failed = !result.problem.is_empty();
            if has_failed && known_problem.is_empty() {
                let why = &result.problem;
                tracing::warn!(name = queue.1, why, "a notification target does not accept events; they wait");
            }
            let has_recovered = !result.is_unavailable && !front.holds_keys();
            let problem = if has_failed || has_recovered { result.problem } else { known_problem.clone() };
            if has_progress || problem != known_problem {
                self.settle(queue, result.clocks, problem.clone()).await?;
            }
            known_problem = problem;
            if has_progress && (is_retry || !front.holds_keys()) {
                pause = PAUSE_MIN;
            }
            if result.is_unavailable {
                // Do not wait for the whole of a long pause, because an operator may set the target again.
                let remaining = self.target_state(&queue.1).pause_remaining().min(PAUSE_MAX);
                tokio::time::sleep(pause.max(remaining)).await;
                pause = (pause * 2).min(PAUSE_MAX);
            } else if has_failed && is_retry {
                retry_at = Instant::now() + pause;
                pause = (pause * 2).min(PAUSE_MAX);
            } else if has_failed && !has_progress {
                tokio::time::sleep(PAUSE_MIN).await;
            }
        }
        Ok(())
    }

    /// Sends the next page of a pass. Returns `None` at the end of the queue.
    async fn send_page(&self, queue: &EventQueueId, pass: &mut Pass) -> Result<Option<PageResult>> {
        let (user, target, owner) = queue;
        let state = self.target_state(target);
        let _permit = state.pages.acquire().await;
        let user = *user;
        let owner = *owner;
        let name = target.clone();
        let from = pass.next_clock();
        let read = move |view: &dyn MetadataView| notification::query::events_from(view, owner, &name, from, PAGE);
        let rows = self.metadata.read(Route::Owner(owner), read).await?;
        if rows.is_empty() {
            return Ok(None);
        }
        let bytes: usize = rows.iter().map(|(_, record)| record.to_bytes().len()).sum();
        state.event_bytes.store((bytes / rows.len()) as u64, Ordering::Relaxed);
        let mut events: Vec<Event> = rows.into_iter().map(|(clock, record)| Event { user, clock, record }).collect();
        let page = pass.select(&mut events);
        let result = if events.is_empty() { PageResult::default() } else { self.deliver(queue, events).await? };
        pass.advance(&page, &result);
        Ok(Some(result))
    }

    fn target_state(&self, target: &str) -> Arc<TargetState> {
        let new = || {
            Arc::new(TargetState {
                sends: Semaphore::new(SENDS_PER_TARGET_MAX),
                pages: Semaphore::new(PAGES_PER_TARGET_MAX),
                pause: Mutex::default(),
                event_bytes: AtomicU64::new(0),
                discarded: AtomicU64::new(0),
            })
        };
        self.targets.lock().entry(target.to_owned()).or_insert_with(new).clone()
    }

    /// Deletes the events with these clocks, and stores why others wait.
    async fn settle(&self, (_, target, owner): &EventQueueId, clocks: Vec<u64>, problem: String) -> Result<()> {
        let change = OwnerChange::SettleEvents(SettleEvents { target: target.clone(), clocks, problem });
        self.metadata.commit(Change::Owner { owner: *owner, change }).await.map(drop)
    }
}

/// Returns the users who have or had rules, with their keys.
fn notified_keys(view: &dyn MetadataView) -> Result<Vec<(UserId, RangeRecord)>> {
    let users = notification::query::notified_users(view)?;
    users.into_iter().map(|user| Ok((user, spread::keys_of(view, user)?))).collect()
}

/// Returns the event counts of each target under each of the keys.
fn counts_in(view: &dyn MetadataView, keys: RangeRecord) -> Result<Vec<(OwnerKey, String, EventCounts)>> {
    let mut all = Vec::new();
    for owner in spread::keys_in(view, keys)? {
        let key_counts = notification::query::event_counts(view, owner)?;
        all.extend(key_counts.into_iter().map(|(target, counts)| (owner, target, counts)));
    }
    Ok(all)
}

impl TargetState {
    /// Returns why the target is paused, or `None` if it is not.
    fn pause_reason(&self, target: &Arc<NotificationTargetRecord>) -> Option<String> {
        let mut pause = self.pause.lock();
        let is_over =
            |pause: &mut TargetPause| pause.target != *target || pause.until.is_some_and(|end| Instant::now() >= end);
        drop(pause.take_if(is_over));
        pause.as_ref().map(|pause| pause.reason.clone())
    }

    fn pause(&self, target: &Arc<NotificationTargetRecord>, reason: &str, time: Option<Duration>) {
        let until = time.map(|time| Instant::now() + time);
        *self.pause.lock() = Some(TargetPause { reason: reason.to_owned(), until, target: target.clone() });
    }

    fn pause_remaining(&self) -> Duration {
        let end = self.pause.lock().as_ref().and_then(|pause| pause.until);
        end.map(|end| end.saturating_duration_since(Instant::now())).unwrap_or_default()
    }
}

#[cfg(test)]
mod notification_test;
