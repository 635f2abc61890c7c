//! Messages about the key ranges of a bucket, and their splits and merges.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

/// The key ranges of a bucket. A bucket that is not divided has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyRanges {
    /// The ranges, in the order of their object names. During a split or merge, the names that are on their way may be
    /// missing, or be counted twice.
    pub ranges: Vec<KeyRange>,
    /// The splits and merges in progress.
    pub moves: Vec<KeyRangeMove>,
}

/// The objects of a bucket whose names lie between two boundaries, in the order of their bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyRange {
    /// The ID of the range.
    pub id: u64,
    /// Whether this range is the bucket's home, which decides the bucket's settings.
    pub home: bool,
    /// The first name that belongs to the range. It is empty for the first range.
    pub from: String,
    /// The first name that no longer belongs to the range, or null for the last range.
    #[schema(required)]
    pub to: Option<String>,
    /// Whether the range's group has answered. If not, the numbers are null, and the boundaries are those after the last
    /// finished split or merge.
    pub available: bool,
    /// The number of objects.
    #[schema(required)]
    pub objects: Option<u64>,
    /// The number of object versions, delete markers and uploads.
    #[schema(required)]
    pub entries: Option<u64>,
    /// The size of all versions, and of the parts of unfinished uploads.
    #[schema(required)]
    pub bytes: Option<u64>,
    /// The ID of the group that holds the range.
    pub group: u32,
}

/// A split or a merge in progress, which moves object names from one range to its neighbour.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyRangeMove {
    /// The ID of the move, which is unique in its bucket.
    pub id: u64,
    /// Whether this is a merge, in which the source gives up all its names. Otherwise, it is a split.
    pub merge: bool,
    /// The ID of the range that gives up names.
    pub source: u64,
    /// The ID of the range that receives them. In a split, it is new, and is listed once it has any names.
    pub target: u64,
    /// The number of object versions, delete markers and uploads that have moved so far.
    pub moved_entries: u64,
    /// Whether the group of the source or of the target does not answer. The names that have moved may then be in no
    /// listed range, or in two.
    pub stalled: bool,
}

/// Where to split a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SplitKeyRange {
    /// The first object name of the new range. No such object needs to exist. By default, the largest range is halved.
    #[serde(default)]
    pub at: Option<String>,
}

audited!(SplitKeyRange { shown: [at] });

/// Which two ranges to merge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MergeKeyRanges {
    /// The boundary to remove, which is the `from` of the second range. A zero byte at its end may be left out.
    pub at: String,
}

audited!(MergeKeyRanges { shown: [at] });

/// The key ranges that a group holds of a divided bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupKeyRanges {
    /// The name of the bucket, or null if the group that has the name did not answer.
    #[schema(required)]
    pub bucket: Option<String>,
    /// The number of the bucket's ranges in this group.
    pub ranges: u64,
    /// The number of the bucket's ranges in all groups.
    pub all_ranges: u64,
}
