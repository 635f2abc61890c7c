//! The current state of a version, with everything that is needed to send it.
//! Cost: linear in the parts of the version.

use std::collections::BTreeMap;

use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, BucketId, OwnerKey, VersionId};
use crate::named_key::SealedKey;
use crate::object::alias::VersionAlias;
use crate::object::command::VersionSelector;
use crate::object::{self, Content, StorageClass, VersionKind, VersionRecord};
use crate::replication::{OutboxRecord, Replica, ReplicaObject, ReplicaTags, ReplicationState};
use crate::upload::{self, PartRecord};
use crate::view::MetadataView;

/// The most parts that are read: enough for the parts of an upload, and for the pieces of a file in a drive.
const PARTS_MAX: usize = 60_000;

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "tags seldom change afterwards")]
pub enum Source {
    Version(SourceVersion),
    Tags { key: String, version: VersionId, tags: ReplicaTags },
}

#[derive(Clone, Debug)]
pub struct SourceVersion {
    pub replica: Replica,
    /// `Empty` for a delete marker.
    pub content: Content,
    /// Parts of a completed multipart upload, in order.
    pub parts: Vec<PartRecord>,
    pub fallbacks: Fallbacks,
    /// Set if the content is encrypted under a named key.
    pub sealed_key: Option<SealedKey>,
    pub alias: Option<VersionAlias>,
    /// The version was imported, and its ETag need not be the MD5 of its bytes.
    pub has_origin: bool,
    /// The version was written elsewhere.
    pub is_replica: bool,
    pub class: StorageClass,
}

/// For each blob of a restored copy, the same bytes on its tier.
pub type Fallbacks = BTreeMap<BlobId, Content>;

impl Source {
    /// Reads what an outbox row has to send. Returns `None` if the version was permanently deleted.
    pub fn read(
        view: &dyn MetadataView,
        owner: OwnerKey,
        bucket: BucketId,
        row: &OutboxRecord,
    ) -> Result<Option<Self>> {
        let key = row.key.clone();
        let version = row.version;
        if let Some(tags) = row.tags.clone() {
            return Ok(Some(Self::Tags { key, version, tags }));
        }
        let found = object::query::version(view, owner, bucket, &row.key, VersionSelector::Id(version))?;
        let Some((version, _)) = found else {
            return Ok(None);
        };
        let fallbacks = fallbacks(view, owner, &version)?;
        let alias = version.options.alias();
        let class = version.options.storage_class;
        let has_origin = version.options.origin.is_some();
        let is_replica = matches!(version.replication.state, ReplicationState::Replica { .. });
        let (object, content) = match version.kind {
            VersionKind::DeleteMarker => (None, Content::Empty),
            VersionKind::Object(object) => {
                let sent = ReplicaObject {
                    bytes: object.bytes,
                    etag: object.etag,
                    checksum: object.checksum,
                    headers: object.headers,
                    tags: object.tags,
                };
                (Some(sent), object.content)
            }
        };
        let replica = Replica {
            key,
            version: version.version,
            modified_ms: version.modified_ms,
            tags_clock: version.replication.tags_clock,
            object,
        };
        let parts = parts(view, owner, &content)?;
        let sealed_key = version.options.sealed_key;
        Ok(Some(Self::Version(SourceVersion {
            replica,
            content,
            parts,
            fallbacks,
            sealed_key,
            alias,
            has_origin,
            is_replica,
            class,
        })))
    }
}

impl SourceVersion {
    pub fn bytes(&self) -> u64 {
        self.replica.object.as_ref().map_or(0, |object| object.bytes)
    }
}

/// Returns the parts of a completed upload in order, and nothing for other content.
pub fn parts(view: &dyn MetadataView, owner: OwnerKey, content: &Content) -> Result<Vec<PartRecord>> {
    let Content::Parts { bucket, upload } = *content else {
        return Ok(Vec::new());
    };
    let parts = upload::query::parts(view, owner, bucket, upload, 0, PARTS_MAX)?;
    if parts.is_empty() {
        Err(Error::new(ErrorKind::Corrupt, format!("the parts of upload {upload} are missing")))
    } else {
        Ok(parts)
    }
}

/// Returns nothing unless the version has a restored copy.
pub fn fallbacks(view: &dyn MetadataView, owner: OwnerKey, version: &VersionRecord) -> Result<Fallbacks> {
    let (VersionKind::Object(object), Some(archived)) = (&version.kind, version.fallback()) else {
        return Ok(Fallbacks::new());
    };
    let pieces = |content: &Content| -> Result<Vec<Content>> {
        match content {
            Content::Parts { .. } => Ok(parts(view, owner, content)?.into_iter().map(|part| part.content).collect()),
            whole => Ok(vec![whole.clone()]),
        }
    };
    let pairs = pieces(&object.content)?.into_iter().zip(pieces(archived)?);
    let by_blob = |(copy, archived)| match copy {
        Content::Blob { blob, .. } if copy != archived => Some((blob, archived)),
        _ => None,
    };
    Ok(pairs.filter_map(by_blob).collect())
}
