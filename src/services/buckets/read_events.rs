//! Reports the reads that this node serves to the targets whose rules ask for them (docs/s3/notifications.md), and in
//! MinIO's dialect also changes of tags and locks. An event for a broker is committed to the broker's queue before the
//! request is answered. Each webhook has one queue in memory, for which the caller of `run` provides the transport.
//!
//! Invariants: a read never waits for a target, and never fails because of its event. A webhook gets each event at most
//! once. An event that is neither committed nor accepted is counted.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use onggi_cluster::metadata::notification::{self, NotificationTargetRecord, QueueEvent};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::notification::DeliveryError;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::access::credential_check::CredentialCheck;
use crate::access::principal::Principal;
use crate::buckets::live_events::{BucketEvent, LiveEvents};
use crate::buckets::notifications::has_minio_events;
use crate::error::Result;
use crate::fresh;
use crate::metadata_access::MetadataAccess;
use crate::objects::found::FoundObject;

/// The most events in the queue of one target.
const QUEUE_LENGTH_MAX: usize = 10_000;
const SEND_BATCH_SIZE: usize = 16;
/// The pause after a failed delivery, unless the target asks for a different one.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60 * 60);

/// Delivers events to webhooks.
pub trait ReadEventTransport: Send + Sync + 'static {
    /// Returns a result for each event.
    fn send_reads<'a>(
        &'a self,
        target: &'a NotificationTargetRecord,
        reads: &'a [ReadEvent],
    ) -> BoxFuture<'a, Vec<Result<(), DeliveryError>>>;
}

pub struct ReadEvent {
    /// The id of the rule that asked for the event.
    pub rule: String,
    pub event: BucketEvent,
}

/// The service that queues and sends read events. It is cheap to clone.
#[derive(Clone)]
pub struct ReadEventService {
    metadata: MetadataAccess,
    live: Arc<LiveEvents>,
    queues: Arc<Queues>,
}

#[derive(Default)]
struct Queues {
    by_target: Mutex<BTreeMap<String, Queue>>,
    has_new: Notify,
    dropped: AtomicU64,
}

#[derive(Default)]
struct Queue {
    events: VecDeque<ReadEvent>,
    is_sending: bool,
    /// The target's record at the time when it responded that it is gone. No events are sent until the record changes.
    gone_target: Option<NotificationTargetRecord>,
}

impl ReadEventService {
    pub(crate) fn new(metadata: MetadataAccess, live: Arc<LiveEvents>) -> Self {
        Self { metadata, live, queues: Arc::default() }
    }

    /// Reports a read to watchers and targets. `name` is the name of the event.
    pub async fn report(&self, name: &'static str, owner: &Principal, found: &FoundObject) {
        self.live.record_read(name, owner, found);
        if found.bucket.has_notifications && Box::pin(self.enqueue(name, owner, found)).await.is_err() {
            self.queues.count_dropped(1, "the rules of the bucket could not be read");
        }
    }

    /// Returns the number of events that no target has accepted, since the start.
    pub fn dropped(&self) -> u64 {
        self.queues.dropped.load(Ordering::Relaxed)
    }

    async fn enqueue(&self, name: &'static str, principal: &Principal, found: &FoundObject) -> Result<()> {
        let user = principal.user;
        let bucket = found.bucket.home_id();
        let now = Instant::now();
        let cache = &self.metadata.settings_cache.notification_rules;
        let record = match cache.get(&(user, bucket), now) {
            Some(cached) => cached,
            None => {
                let read = self.metadata.read_setting(found.owner, &found.bucket, notification::query::notifications);
                let record = Arc::new(read.await?);
                cache.put(now, (user, bucket), record.clone());
                record
            }
        };
        for (target, rule) in record.recipients(found.bucket.has_minio_notifications, name, found.key.as_str()) {
            let rule = rule.id.clone();
            if !notification::is_broker_id(target) {
                self.queues.push(target, ReadEvent { rule, event: BucketEvent::for_read(name, principal, found) });
                continue;
            }
            let change = OwnerChange::QueueEvent(QueueEvent {
                target: target.to_owned(),
                name: name.to_owned(),
                time_ms: fresh::unix_ms(),
                rule,
                bucket: found.bucket.name.clone(),
                key: found.key.as_str().to_owned(),
                version: (!found.is_null).then_some(found.version),
                alias: found.alias,
                bytes: found.object.bytes,
                etag: Some(found.object.etag),
                request: principal.request.as_deref().cloned(),
                headers: has_minio_events(self.metadata.dialect()).then(|| found.object.headers.clone()),
            });
            if let Err(error) = self.metadata.commit(&CredentialCheck::none(), found.owner, change).await {
                self.queues.count_dropped(1, &error.to_string());
            }
        }
        Ok(())
    }

    /// Sends queued events until `stop`. Events that are still queued then are lost.
    pub async fn run(self, transport: Arc<dyn ReadEventTransport>, stop: CancellationToken) {
        self.queues.release_all();
        let mut sending = FuturesUnordered::new();
        loop {
            for target in self.queues.claim_idle() {
                sending.push(self.send_all(&*transport, target));
            }
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.queues.has_new.notified() => {}
                Some(()) = sending.next() => {}
            }
        }
    }

    async fn send_all(&self, transport: &dyn ReadEventTransport, name: String) {
        while let Some(events) = self.queues.take(&name) {
            let wanted = name.clone();
            let read = self.metadata.read_system(move |view| notification::query::notification_target(view, &wanted));
            let target = read.await.ok().flatten().filter(|target| !self.queues.is_gone(target));
            let Some(target) = target else {
                self.queues.count_dropped(events.len(), "the target is missing, or refuses all events");
                continue;
            };
            let results = transport.send_reads(&target, &events).await;
            let pause = self.queues.record_results(&target, results);
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
    }
}

impl Queues {
    fn push(&self, target: &str, event: ReadEvent) {
        let mut by_target = self.by_target.lock();
        let queue = by_target.entry(target.to_owned()).or_default();
        if queue.events.len() >= QUEUE_LENGTH_MAX {
            return self.count_dropped(1, "too many wait for their target");
        }
        queue.events.push_back(event);
        if !queue.is_sending {
            self.has_new.notify_one();
        }
    }

    /// Returns the targets that have events and no sender. The caller becomes their sender.
    fn claim_idle(&self) -> Vec<String> {
        let mut claimed = Vec::new();
        for (target, queue) in self.by_target.lock().iter_mut() {
            if !queue.is_sending && !queue.events.is_empty() {
                queue.is_sending = true;
                claimed.push(target.clone());
            }
        }
        claimed
    }

    /// Frees the targets whose senders have ended with a panic.
    fn release_all(&self) {
        for queue in self.by_target.lock().values_mut() {
            queue.is_sending = false;
        }
    }

    /// Takes the next batch of a target's events. If it returns `None`, the caller is no longer the target's sender.
    fn take(&self, target: &str) -> Option<Vec<ReadEvent>> {
        let mut by_target = self.by_target.lock();
        let queue = by_target.get_mut(target)?;
        let count = queue.events.len().min(SEND_BATCH_SIZE);
        queue.is_sending = count > 0;
        queue.is_sending.then(|| queue.events.drain(..count).collect())
    }

    fn is_gone(&self, target: &NotificationTargetRecord) -> bool {
        self.by_target.lock().get(&target.name).is_some_and(|queue| queue.gone_target.as_ref() == Some(target))
    }

    /// Counts the failed deliveries, and returns how long to pause before the next events.
    fn record_results(&self, target: &NotificationTargetRecord, results: Vec<Result<(), DeliveryError>>) -> Duration {
        let mut pause = Duration::ZERO;
        for error in results.into_iter().filter_map(|result| result.err()) {
            let reason = match error {
                DeliveryError::Refused(reason) => reason,
                DeliveryError::Unavailable { reason, retry_after } => {
                    pause = pause.max(retry_after.unwrap_or(PAUSE)).min(PAUSE_MAX);
                    reason
                }
                DeliveryError::Gone(reason) => {
                    self.by_target.lock().entry(target.name.clone()).or_default().gone_target = Some(target.clone());
                    reason
                }
            };
            self.count_dropped(1, &reason);
        }
        pause
    }

    /// Counts dropped events, and logs a warning each time the total has doubled.
    fn count_dropped(&self, count: usize, why: &str) {
        let before = self.dropped.fetch_add(count as u64, Ordering::Relaxed);
        let total = before + count as u64;
        if total.leading_zeros() < before.leading_zeros() {
            tracing::warn!(total, why, "events of reads were dropped");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_and_counts_and_holds_up_no_other_target() {
        let queues = Queues::default();
        let read = || ReadEvent { rule: String::new(), event: BucketEvent::default() };
        (0..QUEUE_LENGTH_MAX + 3).for_each(|_| queues.push("slow", read()));
        assert_eq!(queues.claim_idle(), ["slow"]);
        queues.push("other", read());
        assert_eq!(queues.claim_idle(), ["other"]);
        assert_eq!(queues.take("other").map(|events| events.len()), Some(1));
        assert!(queues.take("other").is_none());
        assert_eq!(queues.dropped.load(Ordering::Relaxed), 3);
        queues.release_all();
        assert_eq!(queues.claim_idle(), ["slow"]);
    }
}
