//! Notification sender: sends events of buckets to notification targets (docs/s3/notifications.md). It keeps the events
//! of each key in order, and pauses targets that fail or ask for a pause. `metadata::apply` records the events, and the
//! caller provides the transport (`NotificationLink`).
//!
//! Invariant: an event is deleted only after its target accepted it or was removed. Targets do not wait for each other.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use onggi_tasks::jobs::count_panic;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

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
/// Number of events of a page that are sent at the same time. Each is for a different key.
const SENDS_PER_PAGE_MAX: usize = 16;
/// Number of events that this node sends to one target at the same time, for all owners. A target that does not answer
/// must not use up the connections that others need.
const SENDS_PER_TARGET_MAX: usize = 64;
/// Pause after a page that was not accepted completely. It doubles while nothing is accepted.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// Maximum pause that a target can ask for. During a longer one, events would be dropped before anybody notices.
const REQUESTED_PAUSE_MAX: Duration = Duration::from_secs(60 * 60);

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
    /// A later event of the same key has a greater clock.
    pub clock: u64,
    pub record: EventRecord,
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
    status: Arc<Mutex<NotificationStatus>>,
    /// State of each target, by its name.
    targets: Arc<Mutex<HashMap<String, Arc<TargetState>>>>,
}

/// State of a target on this node, for all owners.
struct TargetState {
    permits: Semaphore,
    /// The current pause of the target, if any.
    pause: Mutex<Option<TargetPause>>,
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
pub struct PageResult {
    /// The clocks of the events that were accepted.
    pub clocks: Vec<u64>,
    /// Why some events were not accepted. Empty if all were.
    pub problem: String,
}

impl NotificationSender {
    pub fn new(metadata: MetadataClient, link: Arc<dyn NotificationLink>) -> Self {
        Self { metadata, link, status: Arc::default(), targets: Arc::default() }
    }

    /// Returns the numbers as of the last check.
    pub fn status(&self) -> NotificationStatus {
        *self.status.lock()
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
        let mut status = NotificationStatus::default();
        let mut led = Vec::new();
        for (user, keys) in users {
            let parts = self.metadata.parts(*keys).into_iter();
            led.extend(parts.filter(|part| self.metadata.leads(part.first)).map(|part| (*user, part)));
        }
        for (user, part) in led {
            match self.metadata.read(Route::Owner(part.first), move |view| counts_in(view, part)).await {
                Ok(targets) => {
                    for (owner, target, counts) in targets {
                        status.waiting += counts.waiting;
                        status.dropped += counts.dropped;
                        if counts.waiting > 0 {
                            queues.push((user, target, owner));
                        }
                    }
                }
                Err(error) => tracing::debug!(%error, user = user.0, "could not read which events are waiting"),
            }
        }
        let before = std::mem::replace(&mut *self.status.lock(), status);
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

    /// Sends the events of one queue until none are waiting, or another node leads the group.
    async fn try_drain_queue(&self, queue: &EventQueueId) -> Result<()> {
        let mut pause = PAUSE_MIN;
        let mut known_problem = String::new();
        let mut first_clock = 0;
        while self.metadata.leads(queue.2) {
            let Some(result) = self.send_page(queue, &mut first_clock).await? else { break };
            let is_stuck = result.clocks.is_empty();
            let problem = result.problem.clone();
            if known_problem.is_empty() && !problem.is_empty() {
                tracing::warn!(
                    name = queue.1,
                    why = problem,
                    "a notification target does not accept events; they wait"
                );
            }
            if !is_stuck || problem != known_problem {
                self.commit_page_result(queue, result).await?;
            }
            if !problem.is_empty() {
                // Do not wait for the whole of a long pause, because an operator may set the target again.
                let remaining = self.target_state(&queue.1).pause_remaining().min(PAUSE_MAX);
                tokio::time::sleep(pause.max(remaining)).await;
            }
            pause = if is_stuck { (pause * 2).min(PAUSE_MAX) } else { PAUSE_MIN };
            known_problem = problem;
        }
        Ok(())
    }

    /// Sends the page of a queue that begins at `first_clock`. Returns `None` if no events are waiting.
    async fn send_page(
        &self,
        (user, target, owner): &EventQueueId,
        first_clock: &mut u64,
    ) -> Result<Option<PageResult>> {
        let user = *user;
        let owner = *owner;
        let name = target.clone();
        let from = *first_clock;
        let read = move |view: &dyn MetadataView| notification::query::events_from(view, owner, &name, from, PAGE);
        let events = self.metadata.read(Route::Owner(owner), read).await?;
        let Some((oldest, _)) = events.first() else { return Ok(None) };
        let is_broker = notification::is_broker_id(target);
        if is_broker {
            // In a long queue, a scan from the start would have to skip millions of deleted rows.
            *first_clock = *oldest;
        }
        // Read the target after its events: it is recorded before a rule can refer to it, so if it is missing, it was
        // removed.
        let name = target.clone();
        let read = move |view: &dyn MetadataView| notification::query::notification_target(view, &name);
        let Some(target) = self.metadata.read(Route::System, read).await? else {
            let clocks = events.into_iter().map(|(clock, _)| clock).collect();
            return Ok(Some(PageResult { clocks, problem: String::new() }));
        };
        let events = events.into_iter().map(|(clock, record)| Event { user, clock, record });
        let events: Vec<Event> = events.collect();
        let target = Arc::new(target);
        Ok(Some(if is_broker { self.link.publish(target, events).await } else { self.send(target, events).await }))
    }

    async fn send(&self, target: Arc<NotificationTargetRecord>, events: Vec<Event>) -> PageResult {
        let mut keys: BTreeMap<(String, String), Vec<Event>> = BTreeMap::new();
        for event in events {
            keys.entry((event.record.bucket.clone(), event.record.key.clone())).or_default().push(event);
        }
        let is_unavailable = AtomicBool::new(false);
        let state = self.target_state(&target.name);
        let in_order = keys.into_values().map(async |events| {
            let mut clocks = Vec::new();
            for event in events {
                let _permit = state.permits.acquire().await;
                if let Some(problem) = state.pause_reason(&target) {
                    return PageResult { clocks, problem };
                }
                if is_unavailable.load(Ordering::Relaxed) {
                    break;
                }
                let clock = event.clock;
                let problem = match self.link.send(target.clone(), event).await {
                    Ok(()) => {
                        clocks.push(clock);
                        continue;
                    }
                    Err(DeliveryError::Refused(reason)) => reason,
                    Err(DeliveryError::Unavailable { reason, retry_after }) => {
                        is_unavailable.store(true, Ordering::Relaxed);
                        if let Some(retry_after) = retry_after {
                            state.pause(&target, &reason, Some(retry_after.min(REQUESTED_PAUSE_MAX)));
                        }
                        reason
                    }
                    Err(DeliveryError::Gone(reason)) => {
                        if state.pause_reason(&target).is_none() {
                            tracing::warn!(
                                name = target.name,
                                why = reason,
                                "a notification target refuses all events; set it again to resume"
                            );
                        }
                        state.pause(&target, &reason, None);
                        reason
                    }
                };
                return PageResult { clocks, problem };
            }
            PageResult { clocks, problem: String::new() }
        });
        let all = stream::iter(in_order).buffer_unordered(SENDS_PER_PAGE_MAX);
        all.fold(PageResult { clocks: Vec::new(), problem: String::new() }, async |mut all, result| {
            all.clocks.extend(result.clocks);
            if all.problem.is_empty() {
                all.problem = result.problem;
            }
            all
        })
        .await
    }

    fn target_state(&self, target: &str) -> Arc<TargetState> {
        let new = || Arc::new(TargetState { permits: Semaphore::new(SENDS_PER_TARGET_MAX), pause: Mutex::default() });
        self.targets.lock().entry(target.to_owned()).or_insert_with(new).clone()
    }

    async fn commit_page_result(
        &self,
        (_, target, owner): &EventQueueId,
        PageResult { clocks, problem }: PageResult,
    ) -> Result<()> {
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
