//! Messages about mirrors: copies of buckets on remotes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

/// The bucket whose objects a remote gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetMirror {
    pub bucket: String,
    /// Only keys with this prefix are sent. Default: all keys.
    #[serde(default)]
    pub prefix: String,
    /// Whether a key that is deleted here is deleted at the remote too.
    #[serde(default)]
    pub deletes: bool,
}

audited!(SetMirror { shown: [bucket, prefix, deletes] });

/// A remote that is assigned to a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Mirror {
    pub remote: String,
    pub bucket: String,
    /// The prefix of the first enabled rule that names the remote.
    pub prefix: String,
    /// Whether that rule sends deletes.
    pub deletes: bool,
    /// Whether there is such a rule. The owner of the bucket may have disabled or removed it.
    pub enabled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Mirrors {
    pub mirrors: Vec<Mirror>,
}
