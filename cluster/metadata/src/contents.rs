//! Contents: the records that reference stored bytes, for those who walk all records of an owner.
//! Invariant: every kind of key is listed here, so a new one that references bytes cannot be forgotten.

use bytes::Bytes;
use onggi_storage_engine::format::{Level, Record};

use crate::error::Result;
use crate::key::{self, BucketKey, Key, TreeKey};
use crate::object::{Content, VersionKind, VersionRecord};
use crate::tree::{EntryKind, EntryRecord, RevisionRecord, TrashRecord};
use crate::upload::PartRecord;

/// A record of a kind that can reference bytes.
pub enum Naming {
    Version(VersionRecord),
    Part(PartRecord),
    Entry(EntryRecord),
    Trash(TrashRecord),
    Revision(RevisionRecord),
}

impl Naming {
    /// Returns `None` for a record of another kind.
    pub fn read(key: &[u8], value: &[u8]) -> Result<Option<Self>> {
        let Key::Bucket(_, key) = key::parse(key)? else { return Ok(None) };
        Ok(match key {
            BucketKey::Object { .. } | BucketKey::Version { .. } => Some(Self::Version(Record::from_bytes(value)?)),
            BucketKey::Part { .. } => Some(Self::Part(Record::from_bytes(value)?)),
            BucketKey::Tree(key) => Self::of_tree(&key, value)?,
            BucketKey::Bucket
            | BucketKey::Counters
            | BucketKey::Lifecycle
            | BucketKey::Notifications
            | BucketKey::Dropped
            | BucketKey::LockCheck
            | BucketKey::Policy
            | BucketKey::NullVersion { .. }
            | BucketKey::LatestMarker { .. }
            | BucketKey::Alias { .. }
            | BucketKey::Upload { .. }
            | BucketKey::Manifest { .. }
            | BucketKey::CompletedUpload { .. }
            | BucketKey::Rename { .. }
            | BucketKey::Replication(_) => None,
        })
    }

    /// A finished upload session only has a record of its result.
    fn of_tree(key: &TreeKey, value: &[u8]) -> Result<Option<Self>> {
        Ok(match key {
            TreeKey::Entry { .. } => Some(Self::Entry(Record::from_bytes(value)?)),
            TreeKey::Trash { .. } => Some(Self::Trash(Record::from_bytes(value)?)),
            TreeKey::Revision { .. } => Some(Self::Revision(Record::from_bytes(value)?)),
            TreeKey::Tree
            | TreeKey::Name { .. }
            | TreeKey::Place(_)
            | TreeKey::Change { .. }
            | TreeKey::FileChange { .. }
            | TreeKey::Vacated { .. }
            | TreeKey::Session(_)
            | TreeKey::SessionPart { .. }
            | TreeKey::UploadReserve(_)
            | TreeKey::Link(_)
            | TreeKey::Stood { .. }
            | TreeKey::Moment { .. }
            | TreeKey::Brake
            | TreeKey::Comment { .. }
            | TreeKey::CommentToken { .. }
            | TreeKey::CommentCount(_)
            | TreeKey::CommentBytes(_)
            | TreeKey::Copy(_)
            | TreeKey::RegionDrive { .. }
            | TreeKey::Twin { .. }
            | TreeKey::TwinThere { .. }
            | TreeKey::Unsettled { .. }
            | TreeKey::Comparison { .. }
            | TreeKey::RegionMark { .. }
            | TreeKey::Dav(_)
            | TreeKey::PathBound(_)
            | TreeKey::FeedTrim
            | TreeKey::Member { .. } => None,
        })
    }

    /// Returns the content and its plain size; `None` for a folder or a delete marker.
    pub fn content(&mut self) -> Option<(&mut Content, u64)> {
        let revision = match self {
            Self::Version(VersionRecord { kind: VersionKind::Object(object), .. }) => {
                return Some((&mut object.content, object.bytes));
            }
            Self::Version(_) => return None,
            Self::Part(part) => return Some((&mut part.content, part.bytes)),
            Self::Entry(entry) | Self::Trash(TrashRecord { entry, .. }) => match &mut entry.kind {
                EntryKind::File(file) => &mut file.head,
                EntryKind::Folder(_) => return None,
            },
            Self::Revision(revision) => revision,
        };
        Some((&mut revision.content, revision.bytes))
    }

    pub fn to_bytes_at(&self, level: Level) -> Bytes {
        match self {
            Self::Version(record) => record.to_bytes_at(level),
            Self::Part(record) => record.to_bytes_at(level),
            Self::Entry(record) => record.to_bytes_at(level),
            Self::Trash(record) => record.to_bytes_at(level),
            Self::Revision(record) => record.to_bytes_at(level),
        }
    }
}

/// Returns the content that a record references, and its plain size.
pub fn referenced_by(key: &[u8], value: &[u8]) -> Result<Option<(Content, u64)>> {
    Ok(Naming::read(key, value)?.as_mut().and_then(Naming::content).map(|(content, bytes)| (content.clone(), bytes)))
}
