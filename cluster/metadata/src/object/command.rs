//! Changes of objects: what a write, a copy and a delete contain, and on which condition they are made.

use bytes::Bytes;
use onggi_types::error::Result;
use onggi_types::format::{Decoder, Encoder, Level};

use crate::field::Field;
use crate::id::{BlobId, BucketId, NodeId, UploadId, VersionId};
use crate::object::alias::VersionAlias;
use crate::object::external::ExternalBody;
use crate::object::lock::ObjectLock;
use crate::object::{Checksum, Compression, Content, ETag, ObjectHeaders, Pairs};

/// Bytes that are stored already, or are part of the command.
#[derive(Clone, Debug, PartialEq)]
pub struct NewContent {
    /// The plain size.
    pub bytes: u64,
    pub content: Content,
    /// The payload, when `content` is `Inline`.
    pub inline: Bytes,
    /// The nodes that had synced every chunk of the blob (`fdatasync`) when the content was created. `None` for other
    /// contents, which are part of the log, and for blobs in volumes, whose placement is not known to the group.
    /// A compressed blob is always in a volume.
    pub synced_on: Option<Vec<NodeId>>,
}

impl Field for NewContent {
    fn write(&self, encoder: &mut Encoder) {
        self.bytes.write(encoder);
        match (self.content.clone(), self.synced_on.clone()) {
            (Content::Empty, _) => Carried::Empty,
            (Content::Inline { blob, written_as }, _) => Carried::Inline { blob, written_as },
            (Content::Blob { blob, chunk_bytes, compression: None, written_as: None }, Some(synced_on)) => {
                Carried::SyncedBlob { blob, chunk_bytes, synced_on }
            }
            (Content::Blob { blob, chunk_bytes, compression, written_as }, _) => {
                Carried::Blob { blob, chunk_bytes, compression, written_as }
            }
            (Content::Parts { bucket, upload }, _) => Carried::Parts { bucket, upload },
            (Content::External { body }, _) => Carried::External { body },
        }
        .write(encoder);
        self.inline.write(encoder);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        let bytes = Field::read(decoder)?;
        let (content, synced_on) = match Carried::read(decoder)? {
            Carried::Empty => (Content::Empty, None),
            Carried::Inline { blob, written_as } => (Content::Inline { blob, written_as }, None),
            Carried::Blob { blob, chunk_bytes, compression, written_as } => {
                (Content::Blob { blob, chunk_bytes, compression, written_as }, None)
            }
            Carried::Parts { bucket, upload } => (Content::Parts { bucket, upload }, None),
            Carried::External { body } => (Content::External { body }, None),
            Carried::SyncedBlob { blob, chunk_bytes, synced_on } => {
                (Content::Blob { blob, chunk_bytes, compression: None, written_as: None }, Some(synced_on))
            }
        };
        Ok(Self { bytes, content, inline: Field::read(decoder)?, synced_on })
    }

    fn needed_level(&self) -> Level {
        self.content.needed_level()
    }
}

impl NewContent {
    /// Returns the content for a blob that a majority of its volume's holders has stored.
    pub fn in_volume(blob: BlobId, bytes: u64, chunk_bytes: u32) -> Self {
        Self {
            bytes,
            content: Content::Blob { blob, chunk_bytes, compression: None, written_as: None },
            ..Self::empty()
        }
    }

    /// Records how the body of a blob was compressed. Other contents are never compressed.
    pub fn with_compression(mut self, compression: Option<Compression>) -> Self {
        if let Content::Blob { compression: recorded, .. } = &mut self.content {
            *recorded = compression;
        }
        self
    }

    pub fn empty() -> Self {
        Self { bytes: 0, content: Content::Empty, inline: Bytes::new(), synced_on: None }
    }

    pub fn inline(blob: BlobId, payload: Bytes) -> Self {
        let content = Content::Inline { blob, written_as: None };
        Self { bytes: payload.len() as u64, content, inline: payload, ..Self::empty() }
    }

    pub fn blob(blob: BlobId, bytes: u64, chunk_bytes: u32, synced_on: Vec<NodeId>) -> Self {
        Self { synced_on: Some(synced_on), ..Self::in_volume(blob, bytes, chunk_bytes) }
    }
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct PutObject {
    pub bucket: BucketId,
    pub key: String,
    pub condition: WriteCondition,
    pub content: NewContent,
    pub etag: ETag,
    pub checksum: Option<Checksum>,
    pub headers: ObjectHeaders,
    pub tags: Pairs,
    pub lock: ObjectLock,
    pub random: u64,
    pub quota_bytes: Option<u64>,
}

/// A copy within one owner: the new version references the same blobs.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct CopyObject {
    pub source_bucket: BucketId,
    pub source_key: String,
    /// The version that the proposer read, authorised and checked conditions against.
    pub source_version: VersionId,
    pub bucket: BucketId,
    pub key: String,
    pub condition: WriteCondition,
    /// The headers of the copy. With `None`, those of the source are copied, and likewise for `tags` and `checksum`.
    pub headers: Option<ObjectHeaders>,
    pub tags: Option<Pairs>,
    pub checksum: Option<Checksum>,
    /// The lock of the copy. The source's lock is not copied.
    pub lock: ObjectLock,
    pub random: u64,
    pub quota_bytes: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct DeleteObject {
    pub key: String,
    pub version: VersionSelector,
    pub condition: WriteCondition,
    pub random: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum VersionSelector {
    #[tag(0, level = 1)]
    Latest,
    #[tag(1, level = 1)]
    Null,
    #[tag(2, level = 1)]
    Id(VersionId),
    #[tag(3, level = 3)]
    Alias(VersionAlias),
}

/// The precondition of a write. `apply` always decides it against the latest version of the key, also when a delete
/// names a version (Amazon S3: "conditional delete evaluations only apply to the current version of the object").
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub enum WriteCondition {
    #[default]
    #[tag(0, level = 1)]
    None,
    /// `If-None-Match: *`. A key whose latest version is a delete marker counts as missing.
    #[tag(1, level = 1)]
    MustNotExist,
    /// If-Match: * — a missing key or a delete marker is `NoSuchKey`.
    #[tag(2, level = 1)]
    MustExist,
    /// If-Match: one of these; a missing key or a delete marker is `NoSuchKey`.
    #[tag(3, level = 1)]
    MustMatch(Vec<ETag>),
    /// If-None-Match: none of these; a missing key or a delete marker passes.
    #[tag(4, level = 3)]
    MustDiffer(Vec<ETag>),
}

/// The content in a command: as in a record, but a blob outside of volumes comes with the nodes that have it.
#[derive(Clone, Field)]
enum Carried {
    #[tag(0, level = 1)]
    Empty,
    #[tag(1, level = 1, omits(written_as))]
    #[tag(8, level = 4, unwraps(written_as))]
    Inline { blob: BlobId, written_as: Option<BlobId> },
    #[tag(2, level = 1, omits(compression, written_as))]
    #[tag(5, level = 4, unwraps(compression), omits(written_as))]
    #[tag(7, level = 4, unwraps(written_as))]
    Blob { blob: BlobId, chunk_bytes: u32, compression: Option<Compression>, written_as: Option<BlobId> },
    #[tag(3, level = 1)]
    Parts { bucket: BucketId, upload: UploadId },
    #[tag(4, level = 1)]
    SyncedBlob { blob: BlobId, chunk_bytes: u32, synced_on: Vec<NodeId> },
    /// `apply` refuses it, because only an import creates external bodies.
    #[tag(6, level = 4)]
    External { body: Box<ExternalBody> },
}
