//! Messages about the source of a bucket.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::{Audited, Details, audited, shown};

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
    /// Whether to keep bytes that do not match their ETag, because the source's ETags only look like MD5s. If it is left
    /// out, it stays unchanged.
    #[serde(default)]
    pub ignore_etags: Option<bool>,
}

audited!(SetSource { shown: [remote, paused, first_only, ignore_etags] });

/// Keys of objects that the source may have although it does not list them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FetchKeys {
    /// At most 200 keys.
    pub keys: Vec<String>,
}

impl FetchKeys {
    pub const KEYS_MAX: usize = 200;
}

impl Audited for FetchKeys {
    fn audit_details(&self) -> Details {
        vec![("keys", shown(&(self.keys.len() as u64)))]
    }
}

/// What the source has said about the keys that were named.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FetchedKeys {
    /// The number of objects that were not here yet. The job fetches their bytes.
    pub found: u64,
    /// The number of keys that neither the bucket nor its source has.
    pub missing: u64,
}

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
    /// What the job cannot find at this kind of store, or null.
    #[schema(required)]
    pub warning: Option<String>,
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
    /// The end was asked for. It follows once a last pass has found no late write.
    LastPass,
    /// The source has ended, and its records are being deleted.
    Ending,
}
