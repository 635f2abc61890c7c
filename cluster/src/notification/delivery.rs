//! Delivers one page of events to a webhook or a broker, for as long as the events are this node's to send.
//!
//! Invariant: an event counts as accepted only if the earlier events of its key in the page do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};

use super::{DeliveryError, Event, EventQueueId, NotificationSender, PageResult};
use crate::client::Route;
use crate::error::{Error, ErrorKind, Result};
use crate::id::OwnerKey;
use crate::metadata::key::OwnerSpace;
use crate::metadata::notification::{self, NotificationTargetRecord};
use crate::metadata::view::MetadataView;

/// Number of events of a page that are sent at the same time. Each is for a different key.
pub(super) const SENDS_PER_PAGE_MAX: usize = 16;
/// Interval in which a page that a broker has not confirmed yet is compared with its queue.
const PUBLISH_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum pause that a target can ask for. During a longer one, events would be dropped before anybody notices.
const REQUESTED_PAUSE_MAX: Duration = Duration::from_secs(60 * 60);

impl PageResult {
    /// Returns the result of a page that was ended for a reason which says nothing about the target.
    fn interrupted(clocks: Vec<u64>) -> Self {
        Self { clocks, problem: String::new(), is_unavailable: true }
    }
}

impl NotificationSender {
    pub(super) async fn deliver(&self, (_, name, owner): &EventQueueId, events: Vec<Event>) -> Result<PageResult> {
        // Read the target after its events: it is recorded before a rule can refer to it, so if it is missing, it was
        // removed.
        let wanted = name.clone();
        let read = move |view: &dyn MetadataView| notification::query::notification_target(view, &wanted);
        let Some(target) = self.metadata.read(Route::System, read).await? else {
            return Ok(self.discard(name, &events));
        };
        Ok(if notification::is_broker_id(name) {
            self.publish(*owner, Arc::new(target), events).await
        } else {
            self.send(Arc::new(target), events, |clock| self.are_queued(*owner, name, vec![clock])).await
        })
    }

    /// Returns whether the events are all still in their queue. Fails if this node no longer leads the group.
    ///
    /// A page can take minutes. Meanwhile a new leader, or the range to which a key has moved, may send the same events
    /// and later ones, which those of the page must not follow.
    async fn are_queued(&self, owner: OwnerKey, target: &str, clocks: Vec<u64>) -> Result<bool> {
        if !self.metadata.leads(owner) {
            return Err(Error::new(ErrorKind::NotLeader, "another disk leads the group of the events"));
        }
        let keys: Vec<Vec<u8>> = clocks.into_iter().map(|clock| OwnerSpace(owner).event(target, clock)).collect();
        let read = move |view: &dyn MetadataView| {
            for key in &keys {
                if view.get(key)?.is_none() {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        self.metadata.read(Route::Owner(owner), read).await
    }

    /// Sends a page to a broker. It gives up when an event has left the queue, or the queue cannot be checked.
    async fn publish(&self, owner: OwnerKey, target: Arc<NotificationTargetRecord>, events: Vec<Event>) -> PageResult {
        let clocks: Vec<u64> = events.iter().map(|event| event.clock).collect();
        let outdated = async {
            loop {
                tokio::time::sleep(PUBLISH_CHECK_INTERVAL).await;
                if !matches!(self.are_queued(owner, &target.name, clocks.clone()).await, Ok(true)) {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            result = self.link.publish(target.clone(), events) => result,
            () = outdated => PageResult::interrupted(Vec::new()),
        }
    }

    /// Gives up the events of a removed target, and logs a warning each time their number has doubled.
    fn discard(&self, name: &str, events: &[Event]) -> PageResult {
        let before = self.target_state(name).discarded.fetch_add(events.len() as u64, Ordering::Relaxed);
        let total = before + events.len() as u64;
        if total.leading_zeros() < before.leading_zeros() {
            let bucket = events.last().map(|event| event.record.bucket.as_str());
            tracing::warn!(
                name,
                bucket,
                total,
                "events were discarded because their target was removed; add it again, or change the bucket's rules"
            );
        }
        PageResult { clocks: events.iter().map(|event| event.clock).collect(), ..PageResult::default() }
    }

    /// Sends a page to a webhook. Each event is checked with `is_queued` just before it is sent.
    pub(super) async fn send<F: Future<Output = Result<bool>>>(
        &self,
        target: Arc<NotificationTargetRecord>,
        events: Vec<Event>,
        is_queued: impl Fn(u64) -> F,
    ) -> PageResult {
        let mut keys: BTreeMap<(String, String), Vec<Event>> = BTreeMap::new();
        for event in events {
            keys.entry((event.record.bucket.clone(), event.record.key.clone())).or_default().push(event);
        }
        let is_unavailable = AtomicBool::new(false);
        let state = self.target_state(&target.name);
        let in_order = keys.into_values().map(async |events| {
            let mut clocks = Vec::new();
            for event in events {
                let _permit = state.sends.acquire().await;
                if let Some(problem) = state.pause_reason(&target) {
                    return PageResult { clocks, problem, is_unavailable: true };
                }
                if is_unavailable.load(Ordering::Relaxed) {
                    break;
                }
                let clock = event.clock;
                match is_queued(clock).await {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(error) => {
                        tracing::debug!(%error, "the rest of a page of events is not sent");
                        is_unavailable.store(true, Ordering::Relaxed);
                        return PageResult::interrupted(clocks);
                    }
                }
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
                        is_unavailable.store(true, Ordering::Relaxed);
                        state.pause(&target, &reason, None);
                        reason
                    }
                };
                return PageResult { clocks, problem, is_unavailable: is_unavailable.load(Ordering::Relaxed) };
            }
            PageResult { clocks, ..PageResult::default() }
        });
        let all = stream::iter(in_order).buffer_unordered(SENDS_PER_PAGE_MAX);
        all.fold(PageResult::default(), async |mut all, result| {
            all.is_unavailable |= result.is_unavailable;
            all.clocks.extend(result.clocks);
            if all.problem.is_empty() {
                all.problem = result.problem;
            }
            all
        })
        .await
    }
}
