//! A spread bucket has an owner key of its own after its user's, so that a group can be split between two buckets of
//! one user (docs/internals/partitions.md). This module computes which key a bucket has, and which keys a user has.
//! Cost: `keys_in` and `buckets` are linear in what they return.
//! Invariant: no key is assigned twice, and no user can have a key between another user's key and those of that user's
//! buckets.

use std::ops::ControlFlow;

use crate::account;
use crate::apply::Draft;
use crate::bucket_range::recovery::Stage;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{BucketId, OwnerKey, UserId};
use crate::key::{BucketSpace, OwnerSpace, SystemSpace};
use crate::membership::RangeRecord;
use crate::membership::partition_map::PartitionMap;
use crate::view::{KeyRange, MetadataView, record};

/// The most owner keys that the buckets of one user can get, including deleted buckets.
pub const KEYS_MAX: u64 = 1 << 20;

/// The id of a spread bucket is this plus the distance of its key from the user's. Other buckets are numbered from 1.
const ID_BASE: u64 = 1_000_000_000_000;

/// No user number gets this far: 10,000 new users a second would take three years.
const USERS_MAX: u64 = 1 << 40;

/// How many keys were assigned to the buckets of a user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("spread keys record")]
pub struct SpreadKeysRecord {
    pub count: u64,
}

impl BucketId {
    /// Returns the id of a user's spread bucket with this number, from 1.
    pub fn spread(number: u64) -> Self {
        Self(ID_BASE + number)
    }

    pub fn is_spread(self) -> bool {
        self.distance() > 0
    }

    /// Returns the key of the user who has this bucket under `owner`.
    pub fn user_key(self, owner: OwnerKey) -> OwnerKey {
        OwnerKey(owner.0.wrapping_sub(self.distance()))
    }

    /// Returns the user who has this bucket under `owner`.
    pub fn user(self, owner: OwnerKey) -> UserId {
        UserId(self.user_key(owner).user_number())
    }

    fn distance(self) -> u64 {
        self.0.saturating_sub(ID_BASE)
    }
}

impl UserId {
    /// Returns the key under which everything of one of the user's buckets lies.
    pub fn key_of(self, bucket: BucketId) -> OwnerKey {
        OwnerKey(self.owner_key().0.wrapping_add(bucket.distance()))
    }
}

/// Returns whether a present or future user may have this key.
pub fn is_user_key(owner: OwnerKey) -> bool {
    owner.user_number() < USERS_MAX
}

/// Returns the key of the only user to whom `owner` can belong. Linear in its distance from there.
pub fn user_key_at(owner: OwnerKey) -> Option<OwnerKey> {
    (owner.0.saturating_sub(KEYS_MAX)..=owner.0).rev().map(OwnerKey).find(|key| is_user_key(*key))
}

/// Returns whether a split at this boundary divides the keys of a user.
pub fn is_within_user(boundary: OwnerKey) -> bool {
    user_key_at(boundary).is_some_and(|user_key| user_key != boundary)
}

/// Returns the range that has all keys which the user can ever get. Rarely, it has keys of other users, too.
pub fn window(user_key: OwnerKey) -> RangeRecord {
    RangeRecord { first: user_key, last: OwnerKey(user_key.0.saturating_add(KEYS_MAX)) }
}

/// Returns the range of the user's own key and all keys that were assigned to the user's buckets. Read from the system
/// group.
pub fn keys_of(view: &dyn MetadataView, user: UserId) -> Result<RangeRecord> {
    let assigned: SpreadKeysRecord = record(view, &SystemSpace.spread_keys(user))?.unwrap_or_default();
    Ok(RangeRecord { first: user.owner_key(), last: user.key_of(BucketId::spread(assigned.count)) })
}

/// Returns the user's spread buckets whose name begins with `prefix`, after `after`, by name. Read from the system group.
pub fn buckets(view: &dyn MetadataView, user: UserId, prefix: &str, after: Option<&str>) -> Result<Vec<BucketId>> {
    if view.get(&SystemSpace.spread_keys(user))?.is_none() {
        return Ok(Vec::new());
    }
    let is_wanted = |name: &str| name.starts_with(prefix) && after.is_none_or(|after| name > after);
    let names = account::query::confirmed_bucket_names(view, user, is_wanted)?;
    Ok(names.into_iter().filter_map(|(_, record)| record.spread).collect())
}

/// Returns the keys in a range that have any record.
pub fn keys_in(view: &dyn MetadataView, range: RangeRecord) -> Result<Vec<OwnerKey>> {
    let KeyRange { mut from, to } = OwnerSpace::owners_between(range.first, range.last);
    let mut keys = Vec::new();
    while from < to {
        let mut next = None;
        view.scan(&from..&to, &mut |key, _| {
            next = OwnerSpace::owner_of(key);
            ControlFlow::Break(())
        })?;
        let Some(owner) = next else { break };
        keys.push(owner);
        from = OwnerSpace(owner).all().to;
    }
    Ok(keys)
}

/// Returns the part of `window` that this group has, for the user of a bucket.
pub(crate) fn user_keys_in_group(draft: &Draft<'_>, space: BucketSpace) -> RangeRecord {
    let window = window(space.bucket.user_key(space.owner));
    draft.range.and_then(|range| range.intersection(&window)).unwrap_or(window)
}

/// Assigns the user's next key, and returns the id of its bucket. Returns `None` if the user has no further key.
pub(crate) fn assign(draft: &mut Draft<'_>, user: UserId) -> Result<Option<BucketId>> {
    // A recovery may have discarded the assignment of keys that are in use.
    if draft.recovery.stage == Stage::Bounds {
        return Ok(None);
    }
    let keys_key = SystemSpace.spread_keys(user);
    let count = draft.get::<SpreadKeysRecord>(&keys_key)?.unwrap_or_default().count + 1;
    let Some(key) = user.owner_key().0.checked_add(count).map(OwnerKey) else { return Ok(None) };
    // A group that was never split does not know its range, so it could not tell which of the user's keys it has.
    let map: Option<PartitionMap> = draft.get(&SystemSpace.partition_map())?;
    let begins_partition = map.is_some_and(|map| map.partitions().iter().any(|partition| partition.start == key));
    if count > KEYS_MAX || is_user_key(key) || begins_partition {
        return Ok(None);
    }
    draft.put(keys_key, &SpreadKeysRecord { count });
    Ok(Some(BucketId::spread(count)))
}

/// Makes sure that the user's first `count` keys are not assigned again.
pub(crate) fn keep_assigned(draft: &mut Draft<'_>, user: UserId, count: u64) -> Result<()> {
    let keys_key = SystemSpace.spread_keys(user);
    if draft.get::<SpreadKeysRecord>(&keys_key)?.unwrap_or_default().count < count {
        draft.put(keys_key, &SpreadKeysRecord { count });
    }
    Ok(())
}

#[cfg(test)]
mod spread_test;
