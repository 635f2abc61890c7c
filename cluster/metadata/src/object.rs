//! Versions of objects, and the parts of which they are made.

pub mod alias;
pub mod apply;
pub mod checksum;
pub mod command;
pub mod external;
pub mod import;
pub mod lock;
pub mod opaque;
pub mod query;
pub(crate) mod references;
pub(crate) mod rename;
pub mod saving;
pub(crate) mod versions;

use bytes::Bytes;

use crate::acl::Acl;
use crate::field::{Field, Record};
use crate::id::{BlobId, BucketId, OwnerKey, UploadId, VersionId};
use crate::named_key::SealedKey;
use crate::object::external::ExternalBody;
use crate::object::import::Origin;
use crate::object::lock::ObjectLock;
use crate::outcome::ObjectWritten;
use crate::replication::Replication;
pub use crate::storage_class::StorageClass;
use crate::transition::Tiering;

/// Pairs of name and value, in the given order.
pub type Pairs = Vec<(String, String)>;

/// One version of a key: an object or a delete marker.
#[derive(Clone, Debug, PartialEq, Record)]
#[record("version record", version = 3)]
pub struct VersionRecord {
    pub version: VersionId,
    /// Whether it was written while versioning was off or suspended. Its ID on the wire is then `null`.
    pub is_null: bool,
    pub modified_ms: u64,
    pub kind: VersionKind,
    pub replication: Replication,
    pub lock: ObjectLock,
    #[since(level = 2)]
    pub options: VersionOptions,
    /// Set while the bytes are being moved to another storage class, and after a restore.
    #[since(level = 4)]
    pub tiering: Option<Box<Tiering>>,
}

/// The options of a version that exist since format level 2.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct VersionOptions {
    /// `None`: the version belongs to the owner of the bucket and is private.
    pub acl: Option<Acl>,
    pub customer_key: CustomerKeyRecord,
    /// Set if the version is encrypted under a named key.
    pub sealed_key: Option<SealedKey>,
    pub storage_class: StorageClass,
    /// The version's origin, set while it is being imported. The stored record keeps the origin only if it has an
    /// alias, or if its external body did not match its ETag.
    pub origin: Option<Origin>,
}

/// Which key of the client a version needs. `Check` and `None` are encoded like the `Option` that format level 2 has in
/// this position.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub enum CustomerKeyRecord {
    #[tag(1, level = 1)]
    Check(CustomerKeyCheck),
    /// The version can be read without a key of the client.
    #[default]
    #[tag(0, level = 1)]
    None,
    /// MinIO has encrypted the version, and its bodies are sealed (docs/internals/external-bodies.md).
    #[tag(2, level = 4)]
    MinioSeal { seal: Bytes },
}

impl CustomerKeyRecord {
    pub fn is_needed(&self) -> bool {
        !matches!(self, Self::None)
    }
}

/// Verifies that a client has the key with which it encrypted an object (SSE-C). The key itself is stored nowhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct CustomerKeyCheck {
    pub salt: [u8; 16],
    /// HMAC-SHA-256 of the salt under the key.
    pub mac: [u8; 32],
}

#[derive(Clone, Debug, PartialEq, Field)]
#[expect(clippy::large_enum_variant, reason = "almost every version is an object")]
pub enum VersionKind {
    #[tag(0)]
    DeleteMarker,
    #[tag(1)]
    Object(ObjectRecord),
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct ObjectRecord {
    pub bytes: u64,
    pub etag: ETag,
    pub content: Content,
    pub checksum: Option<Checksum>,
    pub headers: ObjectHeaders,
    pub tags: Pairs,
}

/// Where the bytes of a version are.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum Content {
    #[tag(0, level = 1)]
    Empty,
    /// In the `inline_payload` column family.
    #[tag(1, level = 1, omits(written_as))]
    #[tag(6, level = 4, unwraps(written_as))]
    Inline {
        blob: BlobId,
        /// The id from which the key of an encrypted payload is derived, if it has moved to another key range since.
        written_as: Option<BlobId>,
    },
    /// In chunks, of which all but the last one have `chunk_bytes`.
    #[tag(2, level = 1, omits(compression, written_as))]
    #[tag(4, level = 4, unwraps(compression), omits(written_as))]
    #[tag(7, level = 4, unwraps(written_as))]
    Blob {
        blob: BlobId,
        chunk_bytes: u32,
        compression: Option<Compression>,
        /// The id from which the key of an encrypted blob is derived, if it was copied to or from a tier since.
        written_as: Option<BlobId>,
    },
    /// In the parts that the `ManifestRecord` of this upload lists. They stay in the bucket of the upload, even if a
    /// copy in another bucket refers to them and the upload's bucket is deleted.
    #[tag(3, level = 1)]
    Parts { bucket: BucketId, upload: UploadId },
    /// Still outside the store (docs/internals/external-bodies.md).
    #[tag(5, level = 4)]
    External { body: Box<ExternalBody> },
}

impl Content {
    /// Gives an inline payload the id `new`, so that another owner key can store it. Other contents stay as they are.
    pub fn rename_payload(&mut self, new: BlobId) {
        let Self::Inline { blob, written_as } = self else { return };
        if blob.is_encrypted() {
            written_as.get_or_insert(*blob);
            *blob = new.encrypted();
        } else {
            *blob = new;
        }
    }

    /// Returns whether the bytes are encrypted. Each part of an upload has its own content.
    pub fn is_encrypted(&self) -> bool {
        match self {
            Self::Inline { blob, .. } | Self::Blob { blob, .. } => blob.is_encrypted(),
            Self::External { body } => body.is_encrypted,
            Self::Empty | Self::Parts { .. } => false,
        }
    }

    pub fn external(&self) -> Option<&ExternalBody> {
        if let Self::External { body } = self { Some(body) } else { None }
    }

    /// Returns the stored size, if the body is sealed.
    pub fn sealed_bytes(&self) -> Option<u64> {
        match self {
            Self::Blob { compression, .. } => compression.and_then(Compression::sealed_bytes),
            Self::External { body } => body.sealed_bytes,
            Self::Empty | Self::Inline { .. } | Self::Parts { .. } => None,
        }
    }

    /// Returns the ciphertext of a sealed body as an ordinary content, and its size. No record may hold the result.
    pub fn ciphertext(&self) -> Option<(Self, u64)> {
        let bytes = self.sealed_bytes()?;
        let mut content = self.clone();
        match &mut content {
            Self::Blob { compression, .. } => *compression = None,
            Self::External { body } => body.sealed_bytes = None,
            Self::Empty | Self::Inline { .. } | Self::Parts { .. } => {}
        }
        Some((content, bytes))
    }

    /// Returns why the bytes cannot be read, if they are an external body that is left out.
    pub fn left_out(&self) -> Option<&str> {
        self.external()?.left_out.as_deref()
    }
}

/// How the body of a blob was compressed (docs/internals/compression.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Compression {
    /// How many bytes at the start of the body are stored as they are.
    pub plain_prefix_bytes: u64,
    /// The size of the compressed body, before it is encrypted.
    pub compressed_bytes: u64,
}

impl Compression {
    /// The prefix size that marks a sealed body. No body is that long.
    const SEALED: u64 = u64::MAX;

    /// Describes a body that another store has encrypted and perhaps compressed. Like a compressed body, it has another
    /// size than its record.
    pub fn sealed(stored_bytes: u64) -> Self {
        Self { plain_prefix_bytes: Self::SEALED, compressed_bytes: stored_bytes }
    }

    fn sealed_bytes(self) -> Option<u64> {
        (self.plain_prefix_bytes == Self::SEALED).then_some(self.compressed_bytes)
    }

    /// Returns the size of the body that is encrypted and divided into chunks. Records have `plain_bytes`.
    pub fn body_bytes(compression: Option<Self>, plain_bytes: u64) -> u64 {
        compression.map_or(plain_bytes, |compression| compression.compressed_bytes)
    }

    /// Returns by how much the body has shrunk. That is 0 if its headers and index outweigh what its blocks have lost.
    pub fn saved_bytes(self, plain_bytes: u64) -> u64 {
        plain_bytes.saturating_sub(self.compressed_bytes)
    }
}

/// Entity tag: the MD5 of the bytes, or of the parts' MD5s with their count ("…-N"). RFC 9110 §8.8.3, Amazon S3 "ETag".
/// A body that was stored without its MD5 has an `opaque` digest in that place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct ETag {
    pub md5: [u8; 16],
    /// Number of parts of a completed multipart upload. It is 1 for a single PUT with an opaque digest.
    pub parts: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Field)]
pub enum ChecksumAlgorithm {
    #[tag(1)]
    Crc32,
    #[tag(2)]
    Crc32c,
    #[tag(3)]
    Crc64Nvme,
    #[tag(4)]
    Sha1,
    #[tag(5)]
    Sha256,
    #[tag(6)]
    Sha512,
    #[tag(7)]
    Md5,
    #[tag(8)]
    XxHash64,
    #[tag(9)]
    XxHash3,
    #[tag(10)]
    XxHash128,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum ChecksumType {
    #[tag(0)]
    FullObject,
    #[tag(1)]
    Composite,
}

/// A checksum that the client sent and Onggi verified, or that Onggi computed. Big endian, unpadded, 4 to 64 bytes.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct Checksum {
    pub algorithm: ChecksumAlgorithm,
    pub kind: ChecksumType,
    pub value: Vec<u8>,
}

/// Headers that are returned as they were stored. `None` if the client did not send one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct ObjectHeaders {
    pub content_type: Option<String>,
    pub content_encoding: Option<String>,
    pub content_language: Option<String>,
    pub content_disposition: Option<String>,
    pub cache_control: Option<String>,
    /// Verbatim, even if it is not a valid date.
    pub expires: Option<String>,
    pub website_redirect_location: Option<String>,
    /// `x-amz-meta-*` without the prefix, names in lower case.
    pub user_metadata: Pairs,
}

/// Number of versions, parts or manifests that refer to a blob or a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Record)]
#[record("reference record")]
pub struct ReferenceRecord {
    /// It includes the loans to other owner keys (docs/internals/key-ranges.md).
    pub count: u64,
    /// The key that has lent the blob to this one, and must get it back.
    #[since(level = 4)]
    pub lender: Option<OwnerKey>,
    /// How many of `count` are loans.
    #[since(level = 4)]
    pub lent: u64,
}

impl ReferenceRecord {
    pub fn own(count: u64) -> Self {
        Self { count, lender: None, lent: 0 }
    }
}

/// The stored result of a rename, which answers a client that repeats it.
#[derive(Clone, Debug, PartialEq, Record)]
#[record("rename record")]
pub struct RenameRecord {
    pub renamed_ms: u64,
    /// MD5 of the request's parameters.
    pub asked: [u8; 16],
    pub written: ObjectWritten,
    /// The name with which the record moves between key ranges.
    #[since(level = 4)]
    pub source: Option<String>,
}

#[cfg(test)]
pub(crate) mod list_test;
#[cfg(test)]
pub(crate) mod lock_test;
