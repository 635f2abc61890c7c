//! Messages of backups and restores (docs/internals/backup.md). Packs and blobs travel as bytes.

use onggi_metadata::id::BlobId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The most bytes that are read from a blob at once. It is also the size of the blob's files in a backup.
pub const PIECE_BYTES: u64 = 8 << 20;

/// The size of a pack's header in the response to `POST /backup/packs`. The header has the pack's name and the sizes of
/// its two files (4 bytes each, big endian), which are 0 if the caller already has the pack. A name of zeros ends the
/// response. Its first file is empty, or lists the `MissingRange`s of partial packs in JSON.
pub const PACK_HEAD_BYTES: usize = 40;

/// What a backup needs to know about the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupSource {
    /// The name of the cluster.
    pub cluster: String,
    /// When the cluster was created.
    pub founded_ms: u64,
    /// The time of the backup that is being restored, or null if no restore is in progress.
    #[schema(required)]
    pub restoring_ms: Option<u64>,
    /// The responding machine's release of Onggi.
    pub release: String,
    /// The format level of the cluster.
    pub level: u8,
    /// The check value of the newest master key, which identifies the key without revealing it.
    pub master_key_check: String,
    /// The check values of all master keys that the cluster has had.
    #[serde(default)]
    #[schema(required)]
    pub known_key_checks: Vec<String>,
    /// During a restore, the key ranges that the backup lacks in the buckets that are restored so far.
    #[serde(default)]
    #[schema(required)]
    pub missing_ranges: Vec<MissingRange>,
    /// Whether the key ranges are being reconciled, after a recovery or for the restore of a partial backup.
    #[serde(default)]
    #[schema(required)]
    pub is_reconciling: bool,
}

/// The objects between two keys, which a backup lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MissingRange {
    pub bucket: String,
    /// The first key of the range.
    pub from: String,
    /// The key before which the range ends, or null if it has no end.
    #[schema(required)]
    pub to: Option<String>,
}

/// The state of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreBegun {
    /// Whether the records of all users are restored, so that only the last steps are left.
    pub has_accounts: bool,
}

/// Describes the keys from `from` on and before `to`.
pub fn key_range_text(from: &str, to: Option<&str>) -> String {
    match to {
        Some(to) if from.is_empty() => format!("before `{to}`"),
        Some(to) => format!("from `{from}` to before `{to}`"),
        None => format!("from `{from}` on"),
    }
}

pub fn blob_text(blob: BlobId) -> String {
    hex::encode(blob.as_bytes())
}

pub fn parse_blob(text: &str) -> Option<BlobId> {
    hex::decode(text).ok()?.try_into().ok().map(BlobId::from_bytes)
}
