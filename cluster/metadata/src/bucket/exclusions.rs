//! Keys that get no versions in a bucket with versioning: MinIO's `ExcludedPrefixes` and `ExcludeFolders`. A write of
//! such a key replaces its null version, and a delete removes that version without a delete marker.
//! Invariant: the versions that a key got before it was excluded stay until somebody deletes them by their ids.

use crate::bucket::draft::BucketDraft;
use crate::bucket::{BucketRecord, Versioning, wildcard};
use crate::error::Result;
use crate::field::Field;
use crate::object::command::VersionSelector;
use crate::outcome::{ObjectDeleted, Refusal};

/// Bounds the time that `apply` spends on the patterns for one key. If they need more steps, the key keeps its versions.
const MATCH_STEPS_MAX: usize = 1 << 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct VersioningExclusions {
    /// Prefixes of keys, with the wildcards `*` and `?`.
    pub prefixes: Vec<String>,
    /// Whether keys that end with a slash are excluded.
    pub folders: bool,
}

impl VersioningExclusions {
    pub fn is_empty(&self) -> bool {
        self.prefixes.is_empty() && !self.folders
    }

    fn contains(&self, key: &str) -> bool {
        let mut steps_left = MATCH_STEPS_MAX;
        (self.folders && key.ends_with('/'))
            || self.prefixes.iter().any(|prefix| wildcard::matches_within(&format!("{prefix}*"), key, &mut steps_left))
    }
}

impl BucketRecord {
    /// Returns whether versioning is enabled, but not for this key.
    pub fn excludes(&self, key: &str) -> bool {
        self.versioning == Versioning::Enabled && self.exclusions.contains(key)
    }
}

impl BucketDraft<'_, '_> {
    /// Handles a client's delete of an excluded key that names no version.
    pub(crate) fn delete_excluded(&mut self, key: &str) -> Result<Result<ObjectDeleted, Refusal>> {
        let removed = self.remove_version(key, VersionSelector::Null, false)?;
        Ok(removed.map(|_| ObjectDeleted { version: None, is_null: false, delete_marker: false }))
    }
}
