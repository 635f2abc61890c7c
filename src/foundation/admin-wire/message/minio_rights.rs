//! Messages about the adoption of MinIO's rights.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What MinIO's rights change in a store that an earlier release ran in MinIO's place.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MinioRights {
    /// Whether the store had the rights of the earlier release when the request arrived.
    pub has_earlier_rights: bool,
    /// The keys that have more rights than MinIO gave them, and lose them.
    pub widened_keys: Vec<WidenedKey>,
    /// The keys about which only MinIO's files could tell, which cannot be read. These keys keep their rights.
    pub unchecked_keys: Vec<String>,
    /// The stored policies that get the meaning that they have in MinIO.
    pub rewritten_policies: Vec<String>,
}

/// A key that has more rights than MinIO gave it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WidenedKey {
    pub access_key: String,
    /// Why MinIO denies the key.
    pub reason: String,
}
