//! Messages about data that cannot be read (`/lost`).

use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub struct LostPage {
    pub lost: Vec<LostItem>,
    /// The value to pass as `from` for the next page, unless this page is the last.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct LostItem {
    pub user: String,
    pub bucket: String,
    /// The key of an object, or the path of a file.
    pub name: String,
    /// `object`, `older version`, `file`, `older revision` or `in the trash`.
    pub kind: String,
    /// The version ID, if the item is an older version.
    pub version: Option<String>,
    pub bytes: u64,
}

/// One step of declaring data lost. The response is the request for the next step, or null after the last step.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeclareLost {
    pub nodes: Vec<u64>,
    #[serde(default)]
    pub at_node: u64,
    pub after_blob: Option<String>,
}
