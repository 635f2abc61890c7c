//! Lifecycle rules with MinIO's meaning (docs/s3/lifecycle.md, "In MinIO's dialect"). A rule says itself that it has
//! this meaning, so `apply` does not need the dialect of the store.
//! Invariant: when all versions of a key expire, the latest one is deleted last, so that no older version reappears.

use crate::field::Field;
use crate::lifecycle::{Expiration, LifecycleRecord, LifecycleRule, ObjectTraits, awaits_replication, midnight_after};
use crate::object::lock::check_removal;
use crate::object::{Pairs, VersionRecord};

/// The elements `Expiration` and `DelMarkerExpiration` of a rule. All of them may be absent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct MinioExpiration {
    pub days: Option<u32>,
    /// Unix ms, always a midnight UTC. It does not apply to delete markers.
    pub date_ms: Option<u64>,
    /// `ExpiredObjectDeleteMarker`.
    pub delete_markers: Option<bool>,
    /// `ExpiredObjectAllVersions`: when the latest object is `days` old, all versions of its key expire.
    pub all_versions: Option<bool>,
    /// `DelMarkerExpiration`: when the latest version is a delete marker of this age, all versions of its key expire.
    pub marker_days: Option<u32>,
}

impl MinioExpiration {
    /// Returns whether it can delete all versions of a key.
    pub fn expires_keys(self) -> bool {
        self.all_versions == Some(true) || self.marker_days.is_some()
    }

    pub(super) fn object_expires_ms(self, modified_ms: u64, day_ms: u64) -> Option<u64> {
        self.date_ms.or(self.days.map(|days| midnight_after(modified_ms, days, day_ms)))
    }

    pub(super) fn marker_expires_ms(self, modified_ms: u64, day_ms: u64) -> Option<u64> {
        if self.delete_markers == Some(true) {
            return Some(modified_ms);
        }
        self.days.map(|days| midnight_after(modified_ms, days, day_ms))
    }
}

impl LifecycleRule {
    /// Returns `None` if the rule has Amazon's meaning.
    pub fn minio(&self) -> Option<MinioExpiration> {
        if let Some(Expiration::Minio(minio)) = self.expiration { Some(minio) } else { None }
    }

    /// Returns whether the rule applies to a delete marker by MinIO's meaning, in which sizes do not matter.
    pub(super) fn applies_to_minio_marker(&self, key: &str) -> bool {
        self.minio().is_some()
            && self.filter.tags.is_empty()
            && key.starts_with(self.filter.prefix.as_deref().unwrap_or_default())
    }

    fn has_version_limit(&self) -> bool {
        self.noncurrent.is_some_and(|noncurrent| noncurrent.kept.is_some())
    }
}

impl LifecycleRecord {
    /// Returns whether `rule` has a `NewerNoncurrentVersions` that MinIO does not apply to the key. MinIO takes only the
    /// first such rule, and chooses it as if the object were empty and had no tags.
    pub(super) fn ignores_version_limit(&self, rule: &LifecycleRule, key: &str) -> bool {
        if rule.minio().is_none() || !rule.has_version_limit() {
            return false;
        }
        let no_tags = Pairs::new();
        let empty = Some(ObjectTraits { bytes: 0, tags: &no_tags });
        let first = self.rules.iter().find(|other| other.has_version_limit() && other.applies_to(key, empty));
        first != Some(rule)
    }

    /// Returns whether a rule can delete all versions of a key.
    pub(crate) fn expires_keys(&self) -> bool {
        self.rules.iter().any(|rule| rule.minio().is_some_and(MinioExpiration::expires_keys))
    }

    /// Returns whether all versions of the key have expired. `latest` is its latest version.
    pub(crate) fn has_key_expired(&self, key: &str, latest: &VersionRecord, now_ms: u64) -> bool {
        let day_ms = self.day_ms();
        let object = ObjectTraits::from_version(latest);
        let rules = self.rules.iter().filter(|rule| rule.applies_to(key, object));
        if object.is_none() {
            let days = rules.filter_map(|rule| rule.minio()?.marker_days).min();
            return days.is_some_and(|days| midnight_after(latest.modified_ms, days, day_ms) <= now_ms);
        }
        // An ordinary rule only hides the object. MinIO follows the last of the rules that are due when it looks, and
        // it may have looked when the first one became due. All versions expire only if it deletes them either way.
        let expiries = rules.filter_map(|rule| Some((rule.object_expires_ms(latest.modified_ms, day_ms)?, rule)));
        let due: Vec<(u64, &LifecycleRule)> = expiries.filter(|(at_ms, _)| *at_ms <= now_ms).collect();
        let earliest = due.iter().rev().min_by_key(|(at_ms, _)| *at_ms);
        [earliest, due.last()].into_iter().all(|chosen| {
            chosen.is_some_and(|(_, rule)| rule.minio().is_some_and(|minio| minio.all_versions == Some(true)))
        })
    }
}

/// Returns whether a version of an expired key may be deleted for good.
pub(super) fn is_removable(version: &VersionRecord, now_ms: u64) -> bool {
    check_removal(&version.lock, false, now_ms).is_ok() && !awaits_replication(version.replication.state)
}
