//! External bodies: the bytes of a version or of a part that are still outside the store
//! (docs/internals/external-bodies.md). This module has their records and commands.
//! Invariants: a row of `external_body` exists exactly as long as a record refers to its body, and the totals are the
//! sum of the rows. An external body is never shared, and never moves to another key.

pub(crate) mod apply;
pub mod query;

use bytes::Bytes;

use crate::field::{Field, Record};
use crate::id::{BucketId, OwnerKey, UploadId, VersionId};
use crate::key::BucketSpace;
use crate::named_key::SealedKey;
use crate::object::command::NewContent;
use crate::object::import::Origin;
use crate::object::lock::ObjectLock;
use crate::object::{Checksum, ETag, ObjectHeaders, Pairs, StorageClass};
use crate::remote::RemoteId;

/// The version or the part that has an external body.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct BodyId {
    pub bucket: BucketId,
    pub key: String,
    pub version: VersionId,
    /// The number of the part, or 0 for a version without parts.
    pub part: u16,
}

impl BodyId {
    pub(crate) fn row_key(&self, owner: OwnerKey) -> Vec<u8> {
        BucketSpace::new(owner, self.bucket).external_body(&self.key, self.version, self.part)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct ExternalBody {
    pub id: BodyId,
    /// Tells the external source where the version is. All parts of a version have the same locator.
    pub locator: Bytes,
    /// Where the body begins in its version. For a sealed body, this counts stored bytes.
    pub offset: u64,
    /// The stored size, if the body is sealed. The source then returns the stored bytes.
    pub sealed_bytes: Option<u64>,
    /// Whether clients see the body as encrypted, so that its copy must be encrypted.
    pub is_encrypted: bool,
    /// Whether the version's ETag is the MD5 of its bytes, or that of the MD5s of its parts.
    pub is_etag_md5: bool,
    /// Why the body cannot be read, if it is left out.
    pub left_out: Option<String>,
    /// Set if the body is at the source of its bucket (docs/internals/source.md). The locator is then its ETag there.
    pub remote: Option<RemoteId>,
}

impl ExternalBody {
    pub(crate) fn row(&self, bytes: u64) -> ExternalBodyRecord {
        ExternalBodyRecord { bytes, left_out: self.left_out.clone(), is_at_source: self.remote.is_some() }
    }

    pub(crate) fn waits_for_takeover(&self) -> bool {
        self.left_out.is_none() && self.remote.is_none()
    }
}

/// A row of the table `external_body`.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("external body record")]
pub struct ExternalBodyRecord {
    pub bytes: u64,
    pub left_out: Option<String>,
    pub is_at_source: bool,
}

/// The sum of the external bodies under an owner key. A body either waits or is left out. Those at the source of a
/// bucket are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("external totals")]
pub struct ExternalTotals {
    pub waiting: u64,
    pub waiting_bytes: u64,
    pub left_out: u64,
}

impl ExternalTotals {
    pub fn plus(self, other: Self) -> Self {
        Self {
            waiting: self.waiting.saturating_add(other.waiting),
            waiting_bytes: self.waiting_bytes.saturating_add(other.waiting_bytes),
            left_out: self.left_out.saturating_add(other.left_out),
        }
    }

    fn minus(self, other: Self) -> Self {
        Self {
            waiting: self.waiting.saturating_sub(other.waiting),
            waiting_bytes: self.waiting_bytes.saturating_sub(other.waiting_bytes),
            left_out: self.left_out.saturating_sub(other.left_out),
        }
    }
}

impl From<&ExternalBodyRecord> for ExternalTotals {
    fn from(row: &ExternalBodyRecord) -> Self {
        match row.left_out {
            _ if row.is_at_source => Self::default(),
            None => Self { waiting: 1, waiting_bytes: row.bytes, left_out: 0 },
            Some(_) => Self { waiting: 0, waiting_bytes: 0, left_out: 1 },
        }
    }
}

/// One version of a batch that is imported.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct ImportedVersion {
    pub key: String,
    pub origin: Origin,
    /// `None` for a delete marker.
    pub object: Option<ImportedObject>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct ImportedObject {
    pub etag: ETag,
    pub checksum: Option<Checksum>,
    pub headers: ObjectHeaders,
    pub tags: Pairs,
    /// It is stored as it is, without the bucket's default retention.
    pub lock: ObjectLock,
    pub storage_class: StorageClass,
    pub sealed_key: Option<SealedKey>,
    pub content: ExternalContent,
}

/// The bytes of an imported version that stay outside the store. See `ExternalBody` for the fields that it has, too.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct ExternalContent {
    pub bytes: u64,
    pub locator: Bytes,
    pub is_encrypted: bool,
    pub is_etag_md5: bool,
    pub left_out: Option<String>,
    /// A new id, under which the parts are stored.
    pub upload: UploadId,
    /// Empty for a version without parts.
    pub parts: Vec<ExternalPart>,
    pub sealed: Option<SealedContent>,
}

/// What an imported version needs if MinIO has encrypted it with a key of the client.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct SealedContent {
    pub seal: Bytes,
    /// The stored size of each part, or of the whole version if it has no parts.
    pub stored_bytes: Vec<u64>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct ExternalPart {
    /// From 1 on and ascending, possibly with gaps.
    pub number: u16,
    pub bytes: u64,
    pub checksum: Option<Checksum>,
}

/// Records the result of copying an external body. It is refused with `NoSuchVersion` unless the version still has this
/// body and this sealed key.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct SettleBody {
    pub body: ExternalBody,
    pub sealed_key: Option<SealedKey>,
    pub result: BodyResult,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum BodyResult {
    /// The copy replaces the body. Refused with `ChecksumMismatch` if the MD5 contradicts the version's ETag.
    #[tag(0, level = 4)]
    Copied { content: NewContent, md5: [u8; 16] },
    #[tag(1, level = 4)]
    LeftOut { reason: String },
}

#[cfg(test)]
pub(crate) mod tests;
