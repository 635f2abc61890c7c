//! The source of a bucket: a remote whose objects count as the bucket's own until they are fetched
//! (docs/internals/source.md). This module has the records and commands.
//! Invariant: the source's object is the null version of its key. It counts as long as the key has neither a null
//! version nor a mark, and every deletion of a null version leaves a mark.

pub(crate) mod apply;
pub mod query;

use crate::field::{Field, Record};
use crate::id::{BucketId, UserId, VersionId};
use crate::object::external::ImportedVersion;
use crate::remote::RemoteId;

/// Tells the sources apart that a bucket has had. It is random.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub struct SourceId(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct BucketSource {
    pub id: SourceId,
    pub remote: RemoteId,
    /// Whether the job has found everything fetched. Backups read it.
    pub is_complete: bool,
    /// Whether an admin has said that the source's ETags do not follow from the bytes, although they look like MD5s.
    pub ignores_etags: bool,
}

/// Says that a key's object at this source was deleted here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("source mark")]
pub struct SourceMarkRecord {
    pub source: SourceId,
}

/// Sets a bucket's source. Refused with `PreconditionFailed` unless the bucket has the source `expected`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct SetSource {
    pub expected: Option<SourceId>,
    pub source: Option<BucketSource>,
}

/// Makes the source's object the null version of its key, with external bodies. Refused with `PreconditionFailed` unless
/// the bucket has this source, and the object still counts.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct AdoptVersion {
    pub bucket: BucketId,
    pub source: SourceId,
    /// A version that was adopted before its object changed at the source. It must still have a body there.
    pub replaces: Option<VersionId>,
    pub version: ImportedVersion,
}

/// Removes a version whose bytes can no longer be fetched, and leaves no mark. Refused with `PreconditionFailed` unless
/// it has a body at a source, and the bucket has the source `source`. Refused if the version is locked.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct ForgetVersion {
    pub bucket: BucketId,
    pub source: Option<SourceId>,
    pub key: String,
    pub version: VersionId,
}

/// The job that fetches a bucket from its source. It is a record of the system group.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("source job")]
pub struct SourceJob {
    pub user: UserId,
    /// The home of the bucket.
    pub bucket: BucketId,
    pub bucket_name: String,
    pub source: SourceId,
    pub remote: RemoteId,
    pub created_ms: u64,
    pub is_paused: bool,
    pub progress: SourceProgress,
}

#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct SourceProgress {
    pub phase: SourcePhase,
    pub pass: SourcePass,
    /// What the source had in the last finished pass.
    pub total: SourceAmount,
    /// How many objects that pass could not fetch.
    pub failed: u64,
    /// The latest failure. It is empty once a pass has finished without one.
    pub problem: String,
    /// Whether the source is a store that lists no key below the key of another object.
    pub hides_nested_keys: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum SourcePhase {
    /// The first pass only lists the source, so that the progress has a total.
    #[default]
    #[tag(0)]
    Counting,
    #[tag(1)]
    Fetching,
    /// Passes are repeated until one finds nothing to fetch.
    #[tag(2)]
    Checking,
    #[tag(3)]
    Complete,
    /// The source is being removed from the bucket, with its marks.
    #[tag(4)]
    Ending,
    /// An admin has asked for the end. The source ends after one more pass, unless that pass finds a late write.
    #[tag(5)]
    LastPass,
}

/// A pass through the listing of the source.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct SourcePass {
    /// The last key that the pass is done with.
    pub after: Option<String>,
    pub seen: SourceAmount,
    /// How many objects the pass has fetched.
    pub fetched: u64,
    pub failed: SourceAmount,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct SourceAmount {
    pub objects: u64,
    pub bytes: u64,
}

impl SourceAmount {
    pub fn add_object(&mut self, bytes: u64) {
        self.objects += 1;
        self.bytes = self.bytes.saturating_add(bytes);
    }
}

/// Writes or deletes a job. Refused with `PreconditionFailed` unless the stored job equals `expected`.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct SetSourceJob {
    pub expected: Option<SourceJob>,
    pub job: Option<SourceJob>,
}

#[cfg(test)]
pub(crate) mod source_test;
