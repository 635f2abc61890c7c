//! Messages about tiers, which are the locations of storage classes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

/// The location of a storage class. Give either `remote`, or at least one of `disks` and `code`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetTier {
    /// The name of a remote.
    #[serde(default)]
    pub remote: Option<String>,
    /// The kind of the cluster's disks: `ssd` or `hdd`. Default: all disks.
    #[serde(default)]
    pub disks: Option<String>,
    /// The erasure code of large objects, like `8+2`. Default: the cheapest code that the disks allow.
    #[serde(default)]
    pub code: Option<String>,
}

audited!(SetTier { shown: [remote, disks, code] });

/// The location of a storage class, and what depends on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TierInfo {
    /// The storage class.
    pub class: String,
    /// The name of the remote. It is `null` for a tier on the cluster's disks.
    #[schema(required)]
    pub remote: Option<String>,
    /// What the keys of the tier begin with in the bucket of the remote.
    #[schema(required)]
    pub prefix: Option<String>,
    /// The kind of the cluster's disks: `ssd`, `hdd` or `any`. It is `null` for a remote tier.
    #[schema(required)]
    pub disks: Option<String>,
    /// The erasure code of large objects, like `8+2`, or `copies`. It is `null` for a remote tier.
    #[schema(required)]
    pub code: Option<String>,
    /// Whether the tier takes no data, and its objects are moving back.
    pub draining: bool,
    /// The bodies of objects and parts that are only on the remote. It is `null` for a tier on the cluster's disks, and
    /// while a group does not answer.
    #[schema(required)]
    pub blobs: Option<u64>,
    /// The stored bytes, without copies and parity. It is `null` while the figure is not known.
    #[schema(required)]
    pub bytes: Option<u64>,
    /// The versions whose data lies in the tier. It is `null` while a group does not answer.
    #[schema(required)]
    pub objects: Option<u64>,
    /// The size of those versions.
    #[schema(required)]
    pub object_bytes: Option<u64>,
    /// The 100 buckets with the most bytes in the tier, the largest first.
    pub buckets: Vec<TierBucket>,
    /// The versions that wait to move into the tier or out of it. Each group counts up to 10,000.
    #[schema(required)]
    pub waiting: Option<u64>,
    /// Whether nothing is deleted from the tier, because this store is a copy or a copy has used the tier.
    pub needs_claim: bool,
    /// Whether the remote answers, or whether the tier has volumes that take data.
    pub reachable: bool,
    /// What needs attention.
    #[schema(required)]
    pub problem: Option<String>,
}

/// What one bucket has in a tier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TierBucket {
    /// The name of the bucket.
    pub bucket: String,
    /// The versions whose data lies in the tier.
    pub objects: u64,
    /// The size of those versions.
    pub bytes: u64,
}

/// The tiers of all storage classes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TierList {
    /// The tiers, oldest first.
    pub tiers: Vec<TierInfo>,
}

/// What a scan has found in the directory of a remote tier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TierScan {
    /// The blobs that are still there.
    pub blobs: u64,
    /// The orphans that were deleted, and the abandoned uploads that were aborted.
    pub deleted: u64,
    /// The orphans that are new to this machine. A scan at least a minute later deletes them.
    pub waiting: u64,
    /// The orphans that stay for `storage.tier_delete_delay` after a start.
    pub delayed: u64,
    /// The orphans that the remote has refused to delete.
    pub refused: u64,
    /// The objects that the tier has not written. They are left alone.
    pub strangers: u64,
}
