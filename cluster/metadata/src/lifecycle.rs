//! Decides when the lifecycle rules of a bucket expire a version or an upload. It is pure: it matches rules and counts
//! days, which end at midnight UTC (Amazon S3 User Guide, "Lifecycle configuration elements"). `jobs::lifecycle` finds
//! what has expired, and `apply` deletes it.
//! Invariant: what has expired stays expired, as long as nothing but the time changes. The one exception is that
//! MinIO's expiry of all versions yields to a later rule that becomes due.

pub(crate) mod apply;
pub mod minio;
pub mod query;
pub mod transition;

use crate::field::{Field, Record};
use crate::id::{BucketId, VersionId};
use crate::lifecycle::minio::MinioExpiration;
use crate::lifecycle::transition::Transition;
use crate::object::lock::check_removal;
use crate::object::{Pairs, VersionKind, VersionRecord};
use crate::replication::ReplicationState;

pub const DAY_MS: u64 = 86_400_000;

/// When something expires, and by which rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry<'a> {
    pub at_ms: u64,
    /// ID of the rule.
    pub rule: &'a str,
}

/// Properties of an object that rules can match, besides its key.
#[derive(Clone, Copy)]
pub struct ObjectTraits<'a> {
    pub bytes: u64,
    pub tags: &'a Pairs,
}

/// Position of a version among those of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VersionPosition {
    /// `is_alone`: the key has no other version.
    Latest { is_alone: bool },
    /// `since_ms`: when the next newer version was written. `newer`: number of newer versions, without the latest one.
    Noncurrent { since_ms: u64, newer: u32 },
}

impl<'a> ObjectTraits<'a> {
    /// Returns `None` for a delete marker.
    fn from_version(version: &'a VersionRecord) -> Option<Self> {
        match &version.kind {
            VersionKind::Object(object) => Some(Self { bytes: object.bytes, tags: &object.tags }),
            VersionKind::DeleteMarker => None,
        }
    }
}

impl VersionPosition {
    /// Returns the position of the next older version. `modified_ms` is the time of the version at this position.
    pub fn next_older(self, modified_ms: u64) -> Self {
        let newer = match self {
            Self::Latest { .. } => 0,
            Self::Noncurrent { newer, .. } => newer + 1,
        };
        Self::Noncurrent { since_ms: modified_ms, newer }
    }
}

impl LifecycleRecord {
    pub fn day_ms(&self) -> u64 {
        match self.options {
            LifecycleOptions::Usual { .. } => DAY_MS,
            LifecycleOptions::ShortDays { day_ms, .. } => day_ms.max(1),
        }
    }

    /// Returns when an object expires that is the latest version of its key.
    pub fn object_expiry(&self, key: &str, object: ObjectTraits<'_>, modified_ms: u64) -> Option<Expiry<'_>> {
        self.earliest_expiry(key, Some(object), |rule| rule.object_expires_ms(modified_ms, self.day_ms()))
    }

    /// Returns when an upload in progress expires.
    pub fn upload_expiry(&self, key: &str, initiated_ms: u64) -> Option<Expiry<'_>> {
        self.earliest_expiry(key, None, |rule| {
            rule.upload_days.map(|days| midnight_after(initiated_ms, days, self.day_ms()))
        })
    }

    /// Returns whether the version has expired and may be deleted.
    pub(crate) fn may_delete(
        &self,
        key: &str,
        version: &VersionRecord,
        position: VersionPosition,
        now_ms: u64,
    ) -> bool {
        let object = ObjectTraits::from_version(version);
        let expiry = match (position, object) {
            (VersionPosition::Latest { .. }, Some(object)) => self.object_expiry(key, object, version.modified_ms),
            (VersionPosition::Latest { is_alone: true }, None) => {
                self.earliest_expiry(key, None, |rule| rule.marker_expires_ms(version.modified_ms, self.day_ms()))
            }
            (VersionPosition::Latest { is_alone: false }, None) => None,
            (VersionPosition::Noncurrent { since_ms, newer }, object) => self.earliest_expiry(key, object, |rule| {
                let at_ms = rule.noncurrent_expires_ms(since_ms, newer, self.day_ms())?;
                (!self.ignores_version_limit(rule, key)).then_some(at_ms)
            }),
        };
        // The latest object is only hidden by a delete marker, so its lock does not matter.
        let is_locked = matches!(position, VersionPosition::Noncurrent { .. })
            && check_removal(&version.lock, false, now_ms).is_err();
        expiry.is_some_and(|expiry| expiry.at_ms <= now_ms)
            && !is_locked
            && !awaits_replication(version.replication.state)
    }

    /// Returns the largest number of noncurrent versions that a rule keeps. No more versions of a key have to be
    /// counted.
    pub(crate) fn kept_max(&self) -> u32 {
        let unmoved = self.rules.iter().flat_map(|rule| &rule.transitions).filter_map(Transition::kept);
        self.rules.iter().filter_map(|rule| rule.noncurrent?.kept).chain(unmoved).max().unwrap_or(0)
    }

    /// Returns the prefixes below which versions can expire or move. None of them begins with another one.
    pub fn version_prefixes(&self) -> Vec<String> {
        self.prefixes(|rule| rule.expiration.is_some() || rule.noncurrent.is_some() || !rule.transitions.is_empty())
    }

    /// Returns the prefixes below which uploads can expire. None of them begins with another one.
    pub fn upload_prefixes(&self) -> Vec<String> {
        self.prefixes(|rule| rule.upload_days.is_some())
    }

    /// Returns the earliest expiry by a matching rule, where `expires_ms` is the time that a rule gives.
    fn earliest_expiry(
        &self,
        key: &str,
        object: Option<ObjectTraits<'_>>,
        expires_ms: impl Fn(&LifecycleRule) -> Option<u64>,
    ) -> Option<Expiry<'_>> {
        let matching = self.rules.iter().filter(|rule| rule.applies_to(key, object));
        let expiries = matching.filter_map(|rule| Some(Expiry { at_ms: expires_ms(rule)?, rule: &rule.id }));
        expiries.min_by_key(|expiry| expiry.at_ms)
    }

    fn prefixes(&self, is_relevant: impl Fn(&LifecycleRule) -> bool) -> Vec<String> {
        let rules = self.rules.iter().filter(|rule| rule.enabled && is_relevant(rule));
        let mut prefixes: Vec<String> = rules.map(|rule| rule.filter.prefix.clone().unwrap_or_default()).collect();
        prefixes.sort_unstable();
        // In this order, a prefix is directly before those that begin with it.
        prefixes.dedup_by(|later, kept| later.starts_with(kept.as_str()));
        prefixes
    }
}

impl LifecycleRule {
    fn applies_to(&self, key: &str, object: Option<ObjectTraits<'_>>) -> bool {
        self.enabled && (self.filter.matches(key, object) || (object.is_none() && self.applies_to_minio_marker(key)))
    }

    fn object_expires_ms(&self, modified_ms: u64, day_ms: u64) -> Option<u64> {
        match self.expiration? {
            Expiration::Days(days) => Some(midnight_after(modified_ms, days, day_ms)),
            Expiration::Date(at_ms) => Some(at_ms),
            Expiration::DeleteMarkers(_) => None,
            Expiration::Minio(minio) => minio.object_expires_ms(modified_ms, day_ms),
        }
    }

    /// Returns when a delete marker expires that is the only version of its key.
    fn marker_expires_ms(&self, modified_ms: u64, day_ms: u64) -> Option<u64> {
        match self.expiration? {
            Expiration::DeleteMarkers(wanted) => wanted.then_some(modified_ms),
            Expiration::Days(_) | Expiration::Date(_) => self.object_expires_ms(modified_ms, day_ms),
            Expiration::Minio(minio) => minio.marker_expires_ms(modified_ms, day_ms),
        }
    }

    fn noncurrent_expires_ms(&self, since_ms: u64, newer: u32, day_ms: u64) -> Option<u64> {
        let noncurrent = self.noncurrent?;
        let is_kept = noncurrent.kept.is_some_and(|kept| newer < kept);
        let is_immediate = noncurrent.days == 0 && self.minio().is_some();
        (!is_kept).then(|| if is_immediate { since_ms } else { midnight_after(since_ms, noncurrent.days, day_ms) })
    }
}

impl LifecycleFilter {
    /// Returns whether the filter matches. `object` is `None` for delete markers and uploads, which have neither tags
    /// nor a size.
    fn matches(&self, key: &str, object: Option<ObjectTraits<'_>>) -> bool {
        let Self { form: _, prefix, tags, larger_than_bytes, smaller_than_bytes } = self;
        let matches_traits = match object {
            Some(object) => {
                tags.iter().all(|tag| object.tags.contains(tag))
                    && larger_than_bytes.is_none_or(|bound| object.bytes > bound)
                    && smaller_than_bytes.is_none_or(|bound| object.bytes < bound)
            }
            None => tags.is_empty() && larger_than_bytes.is_none() && smaller_than_bytes.is_none(),
        };
        matches_traits && prefix.as_ref().is_none_or(|prefix| key.starts_with(prefix.as_str()))
    }
}

/// Adds `days` and rounds up to the next midnight. For example, 3 days from the 15th, 10:30, is the 19th, 00:00.
pub(crate) fn midnight_after(from_ms: u64, days: u32, day_ms: u64) -> u64 {
    (from_ms / day_ms + u64::from(days) + 1).saturating_mul(day_ms)
}

/// Returns whether replication still has to send the version, or has given up on it. In both cases this may be the only
/// copy.
fn awaits_replication(state: ReplicationState) -> bool {
    matches!(state, ReplicationState::Sent { rows: 1.., .. } | ReplicationState::Sent { dead_letters: 1.., .. })
}

// Records of lifecycle: when versions and uploads of a bucket expire (docs/s3/lifecycle.md).

/// The rules of a bucket, stored so that they are returned as they were set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("lifecycle record")]
pub struct LifecycleRecord {
    pub rules: Vec<LifecycleRule>,
    pub options: LifecycleOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum LifecycleOptions {
    #[tag(of = small_objects)]
    Usual { small_objects: SmallObjects },
    /// Days of a shorter length, for testing applications.
    #[tag(2, level = 2)]
    ShortDays { small_objects: SmallObjects, day_ms: u64 },
}

impl LifecycleOptions {
    pub fn small_objects(self) -> SmallObjects {
        let (Self::Usual { small_objects } | Self::ShortDays { small_objects, .. }) = self;
        small_objects
    }
}

impl Default for LifecycleOptions {
    fn default() -> Self {
        Self::Usual { small_objects: SmallObjects::default() }
    }
}

/// Which transitions leave small objects in their storage class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum SmallObjects {
    #[default]
    #[tag(0)]
    StayInEveryClass,
    #[tag(1)]
    VaryByClass,
}

/// `transition` has its encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LifecycleRule {
    pub id: String,
    pub enabled: bool,
    pub filter: LifecycleFilter,
    pub expiration: Option<Expiration>,
    pub noncurrent: Option<NoncurrentExpiration>,
    /// `AbortIncompleteMultipartUpload`: days since the upload began.
    pub upload_days: Option<u32>,
    pub transitions: Vec<Transition>,
}

/// Selects the objects to which a rule applies. All criteria that are given must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct LifecycleFilter {
    pub form: FilterForm,
    pub prefix: Option<String>,
    pub tags: Pairs,
    pub larger_than_bytes: Option<u64>,
    pub smaller_than_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum FilterForm {
    /// The legacy form, with `Prefix` in the rule itself.
    #[tag(0, level = 1)]
    OfRule,
    /// `Filter`, with one criterion or none.
    #[default]
    #[tag(1, level = 1)]
    Filter,
    /// `And` in the `Filter`.
    #[tag(2, level = 1)]
    And,
    /// `Prefix` in the rule itself, and the other criteria in a `Filter`. Only MinIO's dialect has this form.
    #[tag(3, level = 4)]
    PrefixBesideFilter,
}

/// When the latest version of a key expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum Expiration {
    #[tag(1, level = 1)]
    Days(u32),
    /// Unix ms, always a midnight UTC.
    #[tag(2, level = 1)]
    Date(u64),
    /// `ExpiredObjectDeleteMarker`. `true` deletes only delete markers, as soon as their keys have no other versions;
    /// `false` deletes nothing.
    #[tag(3, level = 1)]
    DeleteMarkers(bool),
    /// The whole rule has MinIO's meaning.
    #[tag(4, level = 4)]
    Minio(MinioExpiration),
}

/// When the noncurrent versions of a key expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct NoncurrentExpiration {
    /// Days since the version stopped being the latest. In a rule with MinIO's meaning, 0 stands for at once.
    pub days: u32,
    /// How many of the newest noncurrent versions are kept, whatever their age.
    pub kept: Option<u32>,
}

/// Records in the system group that a bucket has or had lifecycle rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("lifecycle mark record")]
pub struct LifecycleMarkRecord {
    /// A clock value that changes whenever the rules change.
    pub clock: u64,
}

// Changes of lifecycle: the rules of a bucket, and the versions that they expire.

/// Replaces the lifecycle rules of a bucket. With no rules, the record is removed.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct SetLifecycle {
    pub bucket: BucketId,
    pub lifecycle: LifecycleRecord,
}

/// Versions that seem to have expired, by key. `apply` checks the rules again.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct ExpireVersions {
    pub bucket: BucketId,
    pub versions: Vec<(String, VersionId)>,
}

#[cfg(test)]
pub(crate) mod expiry_test;
#[cfg(test)]
mod lifecycle_test;
