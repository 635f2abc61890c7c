//! Messages about the source of a bucket.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

/// The source of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSource {
    /// The name of the remote.
    pub remote: String,
    /// Whether objects are fetched only when clients ask for them.
    #[serde(default)]
    pub paused: bool,
    /// Whether to refuse a bucket that is not new. Objects that a bucket has hide those of its source, and setting a source
    /// again after its end brings back the objects that were deleted here.
    #[serde(default)]
    pub first_only: bool,
}

audited!(SetSource { shown: [remote, paused, first_only] });

/// A bucket with a source, and the progress of the job that fetches its objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BucketSource {
    /// The name of the bucket.
    pub bucket: String,
    /// The name of the remote.
    pub remote: String,
    /// What the job does.
    pub state: SourceState,
    /// Whether the job is paused.
    pub paused: bool,
    /// The number of objects at the source, as far as they are counted.
    pub objects_total: u64,
    /// Their size.
    pub bytes_total: u64,
    /// The number of those objects that the job has fetched, or has found to be here, replaced or deleted.
    pub objects_done: u64,
    /// Their size.
    pub bytes_done: u64,
    /// The number of objects that could not be fetched. They are tried again.
    pub objects_failed: u64,
    /// The latest failure, or null.
    #[schema(required)]
    pub problem: Option<String>,
}

/// What the job of a source does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SourceState {
    /// It counts the objects of the source.
    Counting,
    /// It fetches them.
    Fetching,
    /// It looks through the source again, for what is new or has failed.
    Checking,
    /// Everything is here, so the source can be ended.
    Complete,
    /// The source has ended, and its records are being deleted.
    Ending,
}
