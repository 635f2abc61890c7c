//! Messages about data that cannot be read (`/lost`).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

/// The `kind` of a `LostItem` that stands for all objects between two keys.
pub const KEY_RANGE: &str = "key range";

/// One page of the objects and files that cannot be read.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LostPage {
    pub lost: Vec<LostItem>,
    /// The value to pass as `from` for the next page, or null if this page is the last.
    #[schema(required)]
    pub next: Option<String>,
}

/// An object, a file or a key range that cannot be read. A key range may be listed twice.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LostItem {
    /// The name of the owner.
    pub user: String,
    pub bucket: String,
    /// The key of an object, the path of a file, or the first key of a key range.
    pub name: String,
    /// One of `object`, `older version`, `file`, `older revision`, `in the trash` and `key range`.
    pub kind: String,
    /// The version ID, if the item is an older version.
    #[schema(required)]
    pub version: Option<String>,
    /// The key before which a key range ends, or null if it has no end or the item is no key range.
    #[schema(required)]
    pub to: Option<String>,
    /// The size, which is 0 for a key range because its records cannot be read.
    pub bytes: u64,
}

/// One step of declaring data lost. Send only `nodes` in the first step.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DeclareLost {
    /// The IDs of the disks that are lost.
    pub nodes: Vec<u64>,
    /// The value from the response to the previous step.
    #[serde(default)]
    pub at_node: u64,
    /// The value from the response to the previous step.
    pub after_blob: Option<String>,
}

audited!(DeclareLost { shown: [nodes, at_node, after_blob] });

/// The request to send for the next step of declaring data lost.
#[derive(Debug, Serialize, ToSchema)]
pub struct NextDeclareLost {
    /// The IDs of the disks that are lost.
    pub nodes: Vec<u64>,
    /// The disk at which the next step continues.
    pub at_node: u64,
    /// The blob after which the next step continues.
    #[schema(required)]
    pub after_blob: Option<String>,
}
