//! Notifications: the rules of a bucket, and a row for each event that a rule asks for.
//! Cost: SettleEvents is linear in its events, and deleting a spread bucket in those that wait.
//! Invariant: the row is written in the same batch as the change that it reports.

use bytes::Bytes;
use onggi_types::format::{Level, Record};

use crate::apply::{Decision, Draft};
use crate::bucket;
use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::id::OwnerKey;
use crate::key::{BucketSpace, OwnerSpace, SystemSpace};
use crate::notification::{
    ClassEvent, EventCounts, EventKind, EventRecord, MinioEvent, NotificationRecord, NotificationTargetRecord,
    QueueEvent, SetNotifications, SettleEvents, is_broker_id, minio, query,
};
use crate::object::{VersionKind, VersionRecord};
use crate::outcome::{Outcome, Refusal};
use crate::spread;
use crate::transition::TieringGoal;

/// The most undelivered events under one owner key for one webhook. They take some tens of megabytes.
const WAITING_MAX: u64 = 100_000;
/// The same for a broker. It is enough for an hour of more than 10,000 events a second.
const BROKER_WAITING_MAX: u64 = 50_000_000;
/// A broker's queue refuses an event if as many events of that size as are waiting would take this many bytes.
const BROKER_WAITING_BYTES_MAX: u64 = 32 << 30;

/// Returns whether a queue with `waiting` events takes another one.
fn has_room(target: &str, waiting: u64, event: &EventRecord) -> bool {
    if waiting < WAITING_MAX {
        return true;
    }
    is_broker_id(target)
        && waiting < BROKER_WAITING_MAX
        && waiting * (event.to_bytes().len() as u64) < BROKER_WAITING_BYTES_MAX
}

/// Adds an event to the end of a queue, or counts it as dropped if the queue is full.
fn append(draft: &mut Draft<'_>, space: OwnerSpace, target: &str, event: &EventRecord) -> Result<()> {
    let counts_key = space.event_counts(target);
    let mut counts: EventCounts = draft.get(&counts_key)?.unwrap_or_default();
    if has_room(target, counts.waiting, event) {
        counts.waiting += 1;
        let clock = draft.next_clock();
        draft.put(space.event(target, clock), event);
    } else {
        counts.dropped += 1;
    }
    draft.put(counts_key, &counts);
    Ok(())
}

/// The bucket need not exist any more, because events outlive their bucket. If the name has left this key range since it
/// was read, the event is sent from here.
pub(crate) fn queue(draft: &mut Draft<'_>, owner: OwnerKey, event: &QueueEvent) -> Decision<Outcome> {
    if let Some(record) = bucket::query::bucket(draft.view(), owner, &event.bucket)?
        && let Some(names) = record.range.as_ref().and_then(|range| range.names.as_ref())
        && names.contains(&event.key)
    {
        // During a move, an open range indexes the event, which then moves with the earlier events of its name.
        BucketDraft::open(draft, owner, record.id)?;
    }
    append(draft, OwnerSpace(owner), &event.target, &EventRecord::from(event.clone()))?;
    Ok(Outcome::Done)
}

/// Replaces the rules. Refused for a drive's bucket, whose changes the drive's own feed reports.
pub(crate) fn set_rules(draft: &mut Draft<'_>, owner: OwnerKey, set: &SetNotifications) -> Decision<Outcome> {
    store_rules(BucketDraft::open_objects(draft, owner, set.bucket)?, &set.notifications, false)
}

/// `is_minio` says whether the rules have MinIO's meaning.
pub(crate) fn store_rules(
    bucket: BucketDraft<'_, '_>,
    notifications: &NotificationRecord,
    is_minio: bool,
) -> Decision<Outcome> {
    let BucketDraft { draft, space, mut record, .. } = bucket;
    record.has_notifications = !notifications.rules.is_empty();
    record.has_minio_notifications = is_minio && record.has_notifications;
    if record.has_notifications {
        draft.put(space.notifications(), notifications)
    } else {
        draft.delete(space.notifications())
    }
    draft.put(space.bucket(), &record);
    Ok(Outcome::Done)
}

pub(crate) fn settle(draft: &mut Draft<'_>, owner: OwnerKey, settle: &SettleEvents) -> Decision<Outcome> {
    let space = OwnerSpace(owner);
    let counts_key = space.event_counts(&settle.target);
    // The events may have been moved to another key (`move_events_to_first_key`), and then nothing would ever delete a stored problem.
    if draft.level >= Level(3) && !draft.exists(&counts_key)? {
        return Ok(Outcome::Done);
    }
    let mut counts: EventCounts = draft.get(&counts_key)?.unwrap_or_default();
    for clock in &settle.clocks {
        let event = space.event(&settle.target, *clock);
        // Two senders may have delivered it.
        if draft.exists(&event)? {
            draft.delete(event);
            counts.waiting = counts.waiting.saturating_sub(1);
        }
    }
    counts.problem.clone_from(&settle.problem);
    if counts == EventCounts::default() {
        draft.delete(counts_key)
    } else {
        draft.put(counts_key, &counts)
    }
    Ok(Outcome::Done)
}

/// Moves the events of a spread bucket that is being deleted to its user's first key in the group, so that one limit
/// covers all deleted buckets. The events for one target move at once, to stay in order. Returns false if another
/// command must continue.
pub(crate) fn move_events_to_first_key(draft: &mut Draft<'_>, space: BucketSpace) -> Result<bool> {
    let from = OwnerSpace(space.owner);
    let to = OwnerSpace(spread::user_keys_in_group(draft, space).first);
    if !space.bucket.is_spread() || from == to {
        return Ok(true);
    }
    for (target, counts) in query::event_counts(draft.view(), space.owner)? {
        if draft.is_full() {
            return Ok(false);
        }
        let is_broker = is_broker_id(&target);
        if is_broker && counts.waiting > WAITING_MAX {
            // These are too many for one command. The sender also finds them under the key of a deleted bucket.
            continue;
        }
        let mut sum: EventCounts = draft.get(&to.event_counts(&target))?.unwrap_or_default();
        sum.dropped += counts.dropped;
        for (clock, event) in query::events(draft.view(), space.owner, &target, usize::MAX)? {
            draft.delete(from.event(&target, clock));
            // The sender of a broker's queue does not look behind the events that it has delivered.
            let event_key = to.event(&target, if is_broker { draft.next_clock() } else { clock });
            // Events that a restore has brought from two groups may have the same clock.
            if has_room(&target, sum.waiting, &event) && !draft.exists(&event_key)? {
                draft.put(event_key, &event);
                sum.waiting += 1;
            } else {
                sum.dropped += 1;
            }
        }
        draft.delete(from.event_counts(&target));
        if sum != EventCounts::default() {
            draft.put(to.event_counts(&target), &sum);
        }
    }
    Ok(true)
}

pub(crate) fn set_broker_target(
    draft: &mut Draft<'_>,
    id: &str,
    url: &str,
    sealed_options: &Bytes,
) -> Decision<Outcome> {
    let target =
        NotificationTargetRecord { name: id.to_owned(), url: url.to_owned(), sealed_token: sealed_options.clone() };
    draft.put(SystemSpace.notification_target(id), &target);
    Ok(Outcome::Done)
}

pub(crate) fn remove_target(draft: &mut Draft<'_>, name: &str) -> Decision<Outcome> {
    let target_key = SystemSpace.notification_target(name);
    if !draft.exists(&target_key)? {
        return Err(Refusal::NoSuchNotificationTarget.into());
    }
    draft.delete(target_key);
    Ok(Outcome::Done)
}

fn class_event(record: &VersionRecord) -> ClassEvent {
    let expires_ms = if let TieringGoal::Restored { expires_ms } = record.goal() { Some(expires_ms) } else { None };
    ClassEvent { class: record.options.storage_class, expires_ms }
}

impl BucketDraft<'_, '_> {
    /// Queues the event of a deletion. `record` is the delete marker that was written or the version that was removed,
    /// and `None` without versioning.
    pub(crate) fn queue_delete_event(
        &mut self,
        is_marker: bool,
        key: &str,
        record: Option<&VersionRecord>,
    ) -> Result<()> {
        let kind = match (is_marker, self.is_expiry) {
            (false, false) => EventKind::Delete,
            (true, false) => EventKind::DeleteMarkerCreated,
            (false, true) => EventKind::Expired,
            (true, true) => EventKind::ExpiredBehindMarker,
        };
        self.queue_event(kind, key, record)
    }

    pub(crate) fn queue_event(&mut self, kind: EventKind, key: &str, record: Option<&VersionRecord>) -> Result<()> {
        let name = if self.record.has_minio_notifications { minio::event_name(kind) } else { kind.name() };
        self.queue_named_event(kind, name, key, record)?;
        if self.record.has_minio_notifications && name != kind.name() {
            // A rule may also ask for an expiry by Amazon's name.
            self.queue_named_event(kind, kind.name(), key, record)?;
        }
        Ok(())
    }

    /// Queues the event of a delete that has found no object. Only MinIO has this event.
    pub(crate) fn queue_no_op_event(&mut self, key: &str) -> Result<()> {
        if self.record.has_minio_notifications {
            self.queue_named_event(EventKind::Delete, minio::NO_OP, key, None)?;
        }
        Ok(())
    }

    fn queue_named_event(
        &mut self,
        kind: EventKind,
        name: &str,
        key: &str,
        record: Option<&VersionRecord>,
    ) -> Result<()> {
        let is_minio = self.record.has_minio_notifications;
        for (target, rule) in self.notifications.recipients(is_minio, name, key) {
            let object = record.and_then(|record| match &record.kind {
                VersionKind::Object(object) => Some(object),
                VersionKind::DeleteMarker => None,
            });
            let written = if name.starts_with("s3:ObjectCreated:") { object } else { None };
            let class = if EventKind::OF_CLASSES.contains(&kind) { record.map(class_event) } else { None };
            let event = EventRecord {
                kind,
                time_ms: self.draft.time_ms,
                rule: rule.id.clone(),
                bucket: self.record.name.clone(),
                key: key.to_owned(),
                version: record.filter(|record| !record.is_null).map(|record| record.version),
                bytes: object.map(|object| object.bytes),
                etag: object.map(|object| object.etag),
                alias: record.and_then(|record| record.options.alias()),
                request: self.draft.event_request.clone(),
                minio: is_minio.then(|| MinioEvent {
                    name: name.to_owned(),
                    headers: written.map(|object| object.headers.clone()),
                }),
                class,
                first_clock: None,
            };
            append(self.draft, OwnerSpace(self.space.owner), target, &event)?;
        }
        Ok(())
    }
}
