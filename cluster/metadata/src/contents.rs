//! Decodes the records that reference stored bytes, for code that scans all records of an owner. Each table declares
//! whether it has such records (`key::table::References`).

use bytes::Bytes;
use onggi_types::format::{Level, Record};

use crate::bucket_range::message::MessageRecord;
use crate::error::Result;
use crate::key;
use crate::key::table::References;
use crate::object::{Content, VersionKind, VersionRecord};
use crate::tree::{EntryKind, EntryRecord, RevisionRecord, TrashRecord};
use crate::upload::PartRecord;

/// A record of a kind that can reference bytes.
pub enum ReferencingRecord {
    Version(VersionRecord),
    Part(PartRecord),
    Entry(EntryRecord),
    Trash(TrashRecord),
    Revision(RevisionRecord),
    Message(MessageRecord),
}

impl ReferencingRecord {
    /// Decodes a stored row. Returns `None` if records of its table cannot reference bytes.
    pub fn read(key: &[u8], value: &[u8]) -> Result<Option<Self>> {
        Ok(Some(match key::parse(key)?.table().bytes {
            References::None => return Ok(None),
            References::Version => Self::Version(Record::from_bytes(value)?),
            References::Part => Self::Part(Record::from_bytes(value)?),
            References::Entry => Self::Entry(Record::from_bytes(value)?),
            References::Trash => Self::Trash(Record::from_bytes(value)?),
            References::Revision => Self::Revision(Record::from_bytes(value)?),
            References::Message => Self::Message(Record::from_bytes(value)?),
        }))
    }

    /// Returns all contents that the record references, each with its plain size. A message has several, and a restored
    /// version also has its archived content.
    pub fn contents(&mut self) -> Vec<(&mut Content, u64)> {
        match self {
            Self::Message(message) => message.blobs_mut(),
            Self::Version(VersionRecord { kind: VersionKind::Object(object), tiering: Some(tiering), .. }) => {
                let bytes = object.bytes;
                let all = [&mut object.content].into_iter().chain(&mut tiering.archived);
                all.map(|content| (content, bytes)).collect()
            }
            single => single.content().into_iter().collect(),
        }
    }

    /// Returns the content that is read, and its plain size; `None` for a folder, a delete marker or a message.
    pub fn content(&mut self) -> Option<(&mut Content, u64)> {
        let revision = match self {
            Self::Version(VersionRecord { kind: VersionKind::Object(object), .. }) => {
                return Some((&mut object.content, object.bytes));
            }
            Self::Version(_) | Self::Message(_) => return None,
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
            Self::Message(record) => record.to_bytes_at(level),
        }
    }
}

/// Returns the content that a record references, and its plain size. It ignores messages between key ranges.
pub fn referenced_by(key: &[u8], value: &[u8]) -> Result<Option<(Content, u64)>> {
    Ok(ReferencingRecord::read(key, value)?
        .as_mut()
        .and_then(ReferencingRecord::content)
        .map(|(content, bytes)| (content.clone(), bytes)))
}
