//! Object Lock: the lock of a version, the default of a bucket, and which changes they allow (docs/s3/lifecycle.md).

use onggi_storage_engine::error::{Error, Result};
use onggi_storage_engine::format::{Decoder, Encoder};

use crate::apply::{Decision, Draft};
use crate::bucket::BucketRecord;
use crate::bucket::draft::BucketDraft;
use crate::field::Field;
use crate::id::{BucketId, OwnerKey, VersionId};
use crate::object::command::VersionSelector;
use crate::object::{VersionKind, query};
use crate::outcome::{Outcome, Refusal};

// Records of Object Lock: the lock of a version, and the default of a bucket for new ones (docs/s3/lifecycle.md).

/// The lock of a version. Nothing else protects it from deletion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ObjectLock {
    /// May have ended.
    pub retention: Option<Retention>,
    /// `None`: it was never set.
    pub legal_hold: Option<bool>,
}

/// Versions without a lock, which are the most, take one byte.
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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Retention {
    pub mode: RetentionMode,
    /// Unix time in whole seconds, since clients send back what they were shown.
    pub until_s: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum RetentionMode {
    /// Can be ended by those who may bypass it.
    #[tag(1)]
    Governance,
    /// Nobody can end or shorten it.
    #[tag(2)]
    Compliance,
}

/// The Object Lock of a bucket. Once enabled, it and versioning stay for ever.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct BucketLock {
    /// For new versions that bring no retention of their own.
    pub default_retention: Option<DefaultRetention>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct DefaultRetention {
    pub mode: RetentionMode,
    pub period: RetentionPeriod,
}

/// Kept in the unit in which it was set, and is shown so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum RetentionPeriod {
    #[tag(1)]
    Days(u32),
    #[tag(2)]
    Years(u32),
}

// Object Lock: which versions may be deleted, and how a lock may change (docs/s3/lifecycle.md).
// Owns: the rules.
// Does not own: who may bypass governance (services).
// Invariant: a version is removed only after `check_removal`, or when a write replaces it. The latter happens only
// where versioning is not enabled, so never in a bucket with Object Lock.

const DAY_S: u64 = 24 * 60 * 60;

/// As in Amazon S3, also in leap years.
const YEAR_DAYS: u64 = 365;

/// The lock of a new version: the one that was `asked` for, with the bucket's default if it has no retention.
pub fn of_new(bucket: &BucketRecord, asked: ObjectLock, now_ms: u64) -> Result<ObjectLock, Refusal> {
    match bucket.object_lock {
        None if asked == ObjectLock::NONE => Ok(asked),
        None => Err(Refusal::NoObjectLock),
        Some(BucketLock { default_retention }) => {
            let retention = asked.retention.or(default_retention.map(|default| default.begun_at(now_ms)));
            Ok(ObjectLock { retention, ..asked })
        }
    }
}

pub(crate) fn check_removal(lock: &ObjectLock, bypass_governance: bool, now_ms: u64) -> Result<(), Refusal> {
    let is_retained = lock.retention.is_some_and(|retention| retention.holds(bypass_governance, now_ms));
    if is_retained || lock.legal_hold == Some(true) { Err(Refusal::VersionLocked) } else { Ok(()) }
}

/// The version whose lock changes.
pub(crate) struct Locked<'c> {
    pub(crate) bucket: BucketId,
    pub(crate) key: &'c str,
    pub(crate) version: VersionId,
}

pub(crate) fn set_retention(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    at: &Locked<'_>,
    new: Option<Retention>,
    bypass_governance: bool,
) -> Decision<Outcome> {
    let now_ms = draft.earliest_ms;
    change(draft, owner, at, |lock| {
        let standing = lock.retention.filter(|standing| standing.holds(bypass_governance, now_ms));
        let is_weaker =
            |standing: Retention| new.is_none_or(|new| new.mode != standing.mode || new.until_s < standing.until_s);
        if standing.is_some_and(is_weaker) {
            return Err(Refusal::VersionLocked);
        }
        lock.retention = new;
        Ok(())
    })
}

pub(crate) fn set_legal_hold(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    at: &Locked<'_>,
    is_on: bool,
) -> Decision<Outcome> {
    change(draft, owner, at, |lock| {
        lock.legal_hold = Some(is_on);
        Ok(())
    })
}

fn change(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    at: &Locked<'_>,
    change: impl FnOnce(&mut ObjectLock) -> Result<(), Refusal>,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, at.bucket)?;
    if bucket.record.object_lock.is_none() {
        return Err(Refusal::NoObjectLock.into());
    }
    let found = query::version(bucket.draft.view(), owner, at.bucket, at.key, VersionSelector::Id(at.version))?;
    let object = found.map(|(version, _)| version).filter(|version| version.kind != VersionKind::DeleteMarker);
    let mut record = object.ok_or(Refusal::NoSuchVersion)?;
    change(&mut record.lock)?;
    bucket.replace_in_place(at.key, &record)?;
    Ok(Outcome::Done)
}

impl BucketDraft<'_, '_> {
    pub(crate) fn new_lock(&self, asked: ObjectLock) -> Result<ObjectLock, Refusal> {
        of_new(&self.record, asked, self.draft.time_ms)
    }
}

impl Retention {
    fn holds(&self, bypass_governance: bool, now_ms: u64) -> bool {
        let is_bypassed = bypass_governance && self.mode == RetentionMode::Governance;
        !is_bypassed && now_ms < self.until_s.saturating_mul(1000)
    }
}

impl DefaultRetention {
    fn begun_at(self, now_ms: u64) -> Retention {
        let days = match self.period {
            RetentionPeriod::Days(days) => u64::from(days),
            RetentionPeriod::Years(years) => u64::from(years) * YEAR_DAYS,
        };
        Retention { mode: self.mode, until_s: now_ms.div_ceil(1000) + days * DAY_S }
    }
}
