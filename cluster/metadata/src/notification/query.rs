//! Notifications: the rules of a bucket, the targets, and the events that wait for them.
//! Cost: lists without a limit are linear in what they return.

use onggi_types::format::Record;

use crate::error::Result;
use crate::id::{BucketId, OwnerKey, UserId};
use crate::key::{self, BucketSpace, Key, OwnerSpace, OwnerTableKey, SystemKey, SystemSpace};
use crate::membership::query::records;
use crate::notification::{EventCounts, EventRecord, NotificationRecord, NotificationTargetRecord};
use crate::replication::query::rows;
use crate::view::{MetadataView, record};

pub fn notifications(view: &dyn MetadataView, owner: OwnerKey, bucket: BucketId) -> Result<NotificationRecord> {
    Ok(record(view, &BucketSpace::new(owner, bucket).notifications())?.unwrap_or_default())
}

/// Returns all targets, ordered by name. Read from the system group, like `notification_target` and `notified_users`.
pub fn notification_targets(view: &dyn MetadataView) -> Result<Vec<NotificationTargetRecord>> {
    records(view, &SystemSpace.notification_targets())
}

pub fn notification_target(view: &dyn MetadataView, name: &str) -> Result<Option<NotificationTargetRecord>> {
    record(view, &SystemSpace.notification_target(name))
}

/// Returns the owners of buckets that have or had rules.
pub fn notified_users(view: &dyn MetadataView) -> Result<Vec<UserId>> {
    rows(view, &SystemSpace.notified_users(), usize::MAX, |key, _| match key {
        Key::System(SystemKey::NotifiedUser(user)) => Ok(user),
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns the counts of each target that has waiting or dropped events of this owner.
pub fn event_counts(view: &dyn MetadataView, owner: OwnerKey) -> Result<Vec<(String, EventCounts)>> {
    rows(view, &OwnerSpace(owner).all_event_counts(), usize::MAX, |key, value| match key {
        Key::Owner(_, OwnerTableKey::EventCounts { target }) => Ok((target, EventCounts::from_bytes(value)?)),
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns the events that wait for the target, with their clocks, oldest first.
pub fn events(view: &dyn MetadataView, owner: OwnerKey, target: &str, limit: usize) -> Result<Vec<(u64, EventRecord)>> {
    events_from(view, owner, target, 0, limit)
}

/// Like `events`, without those before `first_clock`.
pub fn events_from(
    view: &dyn MetadataView,
    owner: OwnerKey,
    target: &str,
    first_clock: u64,
    limit: usize,
) -> Result<Vec<(u64, EventRecord)>> {
    let space = OwnerSpace(owner);
    rows(view, &space.events(target).starting_at(space.event(target, first_clock)), limit, |key, value| match key {
        Key::Owner(_, OwnerTableKey::Event { clock, .. }) => Ok((clock, EventRecord::from_bytes(value)?)),
        other => Err(key::out_of_place(&other)),
    })
}
