//! Multipart uploads, their parts, and the records that remain of them.

pub(crate) mod apply;
pub(crate) mod complete;
pub mod query;
pub(crate) mod whole_checksum;

use crate::field::{Field, Record};
use crate::id::{BucketId, UploadId, UserId, VersionId};
use crate::object::command::{NewContent, WriteCondition};
use crate::object::lock::ObjectLock;
use crate::object::{Checksum, ChecksumAlgorithm, ChecksumType, Content, ETag, ObjectHeaders, Pairs, VersionOptions};

#[derive(Clone, Debug, PartialEq, Record)]
#[record("upload record", version = 2)]
pub struct UploadRecord {
    pub upload: UploadId,
    pub key: String,
    pub initiated_ms: u64,
    pub headers: ObjectHeaders,
    pub tags: Pairs,
    /// The checksum algorithm and type that CreateMultipartUpload requested, if any.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
    /// Lock of the version that the upload becomes.
    pub lock: ObjectLock,
    /// The user who started the upload. `None` for the owner of the bucket, and for anonymous clients.
    #[since(level = 2)]
    pub initiator: Option<UserId>,
    /// The options of the version that the upload becomes.
    #[since(level = 2)]
    pub options: VersionOptions,
    /// Whether its parts are encrypted.
    #[since(level = 2)]
    pub is_encrypted: bool,
}

impl UploadRecord {
    /// A system tag. Clients cannot set a tag with this prefix.
    const ARRIVAL: &str = "aws:onggi:arrival";

    /// Returns the tags that mark an upload as coming from another region, piece by piece. The resulting version has
    /// its own tags.
    pub fn arrival_tags() -> Pairs {
        vec![(Self::ARRIVAL.to_owned(), String::new())]
    }

    pub fn is_arrival(&self) -> bool {
        self.tags.iter().any(|(name, _)| name == Self::ARRIVAL)
    }
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("part record")]
pub struct PartRecord {
    /// 1 to 10,000.
    pub number: u16,
    pub bytes: u64,
    /// The MD5 of the bytes, or an opaque digest (`object::opaque`).
    pub md5: [u8; 16],
    pub modified_ms: u64,
    pub content: Content,
    pub checksum: Option<Checksum>,
}

/// The parts of an object with their sizes, in order. The parts stay where UploadPart stored them.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("manifest record")]
pub struct ManifestRecord {
    pub parts: Vec<(u16, u64)>,
}

/// Answer to a repeated CompleteMultipartUpload. It is kept for a day, even if the object is deleted.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("completed upload record")]
pub struct CompletedUploadRecord {
    pub key: String,
    pub completed_ms: u64,
    pub version: VersionId,
    pub is_null: bool,
    pub versioned: bool,
    pub etag: ETag,
    pub bytes: u64,
    pub checksum: Option<Checksum>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct NewPart {
    pub number: u16,
    pub content: NewContent,
    pub md5: [u8; 16],
    pub checksum: Option<Checksum>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct CompleteUpload {
    pub bucket: BucketId,
    pub key: String,
    pub upload: UploadId,
    pub condition: WriteCondition,
    pub parts: Vec<PartReference>,
    /// The checksum of the whole object, as the client sent it. `apply` checks it against the parts.
    pub checksum: Option<Checksum>,
    pub checksum_type: Option<ChecksumType>,
    /// `x-amz-mp-object-size`.
    pub expected_bytes: Option<u64>,
    pub random: u64,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct PartReference {
    pub number: u16,
    pub md5: [u8; 16],
    pub checksum: Option<Checksum>,
}
