//! Object Lock: the lock of a version, the default of a bucket, and which changes they allow (docs/s3/lifecycle.md).

use onggi_types::error::{Error, Result};
use onggi_types::format::{Decoder, Encoder};

use crate::apply::{Decision, Draft};
use crate::bucket::BucketRecord;
use crate::bucket::draft::BucketDraft;
use crate::field::Field;
use crate::id::{BucketId, OwnerKey, VersionId};
use crate::object::command::VersionSelector;
use crate::object::{VersionKind, query};
use crate::outcome::{Outcome, Refusal};

/// The lock of a version. Nothing else protects it from deletion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ObjectLock {
    /// The retention, which may have ended.
    pub retention: Option<Retention>,
    /// The legal hold, or `None` if it was never set.
    pub legal_hold: Option<bool>,
}

/// Most versions have no lock, so its absence is encoded in one byte.
impl Field for ObjectLock {
    fn write(&self, encoder: &mut Encoder) {
        let Self { retention, legal_hold } = self;
        (*self != Self::NONE).then_some((*retention, *legal_hold)).write(encoder);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        match Field::read(decoder)? {
            None => Ok(Self::NONE),
            Some((None, None)) => Err(Error::corrupt("a lock that was never set")),
            Some((retention, legal_hold)) => Ok(Self { retention, legal_hold }),
        }
    }
}

impl ObjectLock {
    pub const NONE: Self = Self { retention: None, legal_hold: None };

    /// Returns whether the lock keeps its version from a deletion that bypasses nothing.
    pub fn is_in_force(&self, earliest_ms: u64) -> bool {
        check_removal(self, false, earliest_ms).is_err()
    }

    /// Returns the lock that protects a version wherever either does. A compliance retention that is in force is kept as it
    /// is, because nobody could shorten it again.
    pub(crate) fn or_stronger(self, other: Self, earliest_ms: u64) -> Self {
        let strength = |retention: &Retention| (retention.is_in_force(true, earliest_ms), retention.until_s);
        Self {
            retention: self.retention.into_iter().chain(other.retention).max_by_key(strength),
            legal_hold: self.legal_hold.max(other.legal_hold),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Retention {
    pub mode: RetentionMode,
    /// Unix time in whole seconds, since clients send back what they were shown.
    pub until_s: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum RetentionMode {
    /// Callers with the permission to bypass governance can end the retention.
    #[tag(1)]
    Governance,
    /// Nobody can end or shorten the retention.
    #[tag(2)]
    Compliance,
}

/// The Object Lock configuration of a bucket. Once it is enabled, neither it nor versioning can be turned off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct BucketLock {
    /// The retention of new versions that have none of their own.
    pub default_retention: Option<DefaultRetention>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct DefaultRetention {
    pub mode: RetentionMode,
    pub period: RetentionPeriod,
}

/// A retention period, stored and shown in the unit in which it was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum RetentionPeriod {
    #[tag(1)]
    Days(u32),
    #[tag(2)]
    Years(u32),
}

// The rules of Object Lock: which versions may be deleted, and how a lock may change (docs/s3/lifecycle.md). The
// services decide who may bypass governance.
// Invariant: a version is removed only after `check_removal`, or when a write replaces it. The latter happens only
// where versioning is not enabled, so never in a bucket with Object Lock.

const DAY_S: u64 = 24 * 60 * 60;

/// A year has 365 days, also in leap years, as in Amazon S3.
const YEAR_DAYS: u64 = 365;

/// Returns the lock of a new version: the requested lock `requested`, with the bucket's default retention if it has none.
pub fn for_new_version(bucket: &BucketRecord, requested: ObjectLock, now_ms: u64) -> Result<ObjectLock, Refusal> {
    match bucket.object_lock {
        None if requested == ObjectLock::NONE => Ok(requested),
        None => Err(Refusal::NoObjectLock),
        Some(BucketLock { default_retention }) => {
            let retention = requested.retention.or(default_retention.map(|default| default.starting_at(now_ms)));
            Ok(ObjectLock { retention, ..requested })
        }
    }
}

pub(crate) fn check_removal(lock: &ObjectLock, bypass_governance: bool, now_ms: u64) -> Result<(), Refusal> {
    let is_retained = lock.retention.is_some_and(|retention| retention.is_in_force(bypass_governance, now_ms));
    if is_retained || lock.legal_hold == Some(true) { Err(Refusal::VersionLocked) } else { Ok(()) }
}

/// The version whose lock changes.
pub(crate) struct LockTarget<'c> {
    pub(crate) bucket: BucketId,
    pub(crate) key: &'c str,
    pub(crate) version: VersionId,
}

pub(crate) fn set_retention(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    target: &LockTarget<'_>,
    new: Option<Retention>,
    bypass_governance: bool,
) -> Decision<Outcome> {
    let now_ms = draft.earliest_ms;
    change(draft, owner, target, |lock| {
        let current = lock.retention.filter(|current| current.is_in_force(bypass_governance, now_ms));
        let is_weaker =
            |current: Retention| new.is_none_or(|new| new.mode != current.mode || new.until_s < current.until_s);
        if current.is_some_and(is_weaker) {
            return Err(Refusal::VersionLocked);
        }
        lock.retention = new;
        Ok(())
    })
}

pub(crate) fn set_legal_hold(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    target: &LockTarget<'_>,
    is_on: bool,
) -> Decision<Outcome> {
    change(draft, owner, target, |lock| {
        lock.legal_hold = Some(is_on);
        Ok(())
    })
}

fn change(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    target: &LockTarget<'_>,
    change: impl FnOnce(&mut ObjectLock) -> Result<(), Refusal>,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, target.bucket)?;
    if bucket.record.object_lock.is_none() {
        return Err(Refusal::NoObjectLock.into());
    }
    let found =
        query::version(bucket.draft.view(), owner, target.bucket, target.key, VersionSelector::Id(target.version))?;
    let object = found.map(|(version, _)| version).filter(|version| version.kind != VersionKind::DeleteMarker);
    let mut record = object.ok_or(Refusal::NoSuchVersion)?;
    change(&mut record.lock)?;
    bucket.replace_in_place(target.key, &record)?;
    Ok(Outcome::Done)
}

impl BucketDraft<'_, '_> {
    pub(crate) fn new_lock(&self, requested: ObjectLock) -> Result<ObjectLock, Refusal> {
        for_new_version(&self.record, requested, self.draft.time_ms)
    }
}

impl Retention {
    fn is_in_force(&self, bypass_governance: bool, now_ms: u64) -> bool {
        let is_bypassed = bypass_governance && self.mode == RetentionMode::Governance;
        !is_bypassed && now_ms < self.until_s.saturating_mul(1000)
    }
}

impl DefaultRetention {
    fn starting_at(self, now_ms: u64) -> Retention {
        let days = match self.period {
            RetentionPeriod::Days(days) => u64::from(days),
            RetentionPeriod::Years(years) => u64::from(years) * YEAR_DAYS,
        };
        Retention { mode: self.mode, until_s: now_ms.div_ceil(1000) + days * DAY_S }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stronger_of_two_locks_has_any_hold_and_the_retention_that_protects_more() {
        let lock = |mode, until_s, legal_hold| ObjectLock { retention: Some(Retention { mode, until_s }), legal_hold };
        let compliance = lock(RetentionMode::Compliance, 20, Some(false));
        let governance = lock(RetentionMode::Governance, 30, Some(true));
        for (one, other) in [(compliance, governance), (governance, compliance)] {
            assert_eq!(one.or_stronger(other, 10_000), ObjectLock { legal_hold: Some(true), ..compliance });
            assert_eq!(one.or_stronger(other, 25_000), governance);
            assert_eq!(one.or_stronger(ObjectLock::NONE, 10_000), one);
        }
    }
}
