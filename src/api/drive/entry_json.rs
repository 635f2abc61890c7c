//! Entries, removed entries, revisions and items of the trash, as JSON.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use onggi_cluster::metadata::object::{ChecksumAlgorithm, ETag};
use onggi_cluster::metadata::tree::{Author, EntryKind, RevisionReason, RevisionRecord, TrashRecord};
use onggi_services::drive::actor::Actor;
use onggi_services::drive::attributes::Attributes;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::feed::Item;
use onggi_services::drive::shares::is_visitor;
use serde::Serialize;
use utoipa::ToSchema;

use crate::annotations::Authors;
use crate::{file_metadata, text_form};

/// A file, a folder or a removed entry, by `type`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum EntryJson {
    File(Box<FileJson>),
    Folder(FolderJson),
    Removed(RemovedJson),
}

#[derive(Debug, Serialize, ToSchema)]
pub struct FileJson {
    pub id: String,
    pub name: String,
    pub path: String,
    /// The current revision.
    pub rev: String,
    pub size: u64,
    #[schema(format = DateTime)]
    pub modified: String,
    #[schema(format = DateTime)]
    /// As reported by the client.
    pub client_modified: Option<String>,
    /// Missing if the client did not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub executable: Option<bool>,
    /// Only its owner could read the file on the client's disk. Missing otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub private: Option<bool>,
    #[schema(format = DateTime)]
    pub created: String,
    /// As in Dropbox: SHA-256 of the SHA-256 hashes of each 4 MiB.
    pub content_hash: Option<String>,
    /// `null` if the file was uploaded in parallel parts.
    pub md5: Option<String>,
    pub mime_type: String,
    pub etag: String,
    /// The user who wrote the current revision. Listings, searches and `/files/metadata` name every user. Other
    /// responses name only you and the owner, and have `u` and a number for the others.
    pub author: String,
    /// `true` if the author's account was deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub author_deleted: Option<bool>,
    /// `true` if a visitor of a link wrote it. `author` is then the owner of the link.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by_visitor: Option<bool>,
    pub device: String,
    /// The number of revisions, including the current one.
    pub revisions: u64,
    /// The number of comments, in listings, searches and `/files/metadata`. Missing if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comments: Option<u64>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct FolderJson {
    pub id: String,
    pub name: String,
    pub path: String,
    pub etag: String,
    #[schema(format = DateTime)]
    pub created: String,
    /// `files`, `folders` and `bytes` count everything below the folder, at any depth.
    pub files: u64,
    pub folders: u64,
    pub bytes: u64,
}

/// Only in changes: the entry was removed from this path, with everything below it.
#[derive(Debug, Serialize, ToSchema)]
pub struct RemovedJson {
    pub id: String,
    pub path: String,
    /// `file` or `folder`.
    pub was: &'static str,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct RevisionJson {
    pub rev: String,
    pub size: u64,
    #[schema(format = DateTime)]
    pub modified: String,
    #[schema(format = DateTime)]
    pub client_modified: Option<String>,
    /// Missing if the client did not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub executable: Option<bool>,
    /// Only its owner could read the file on the client's disk. Missing otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub private: Option<bool>,
    pub author: String,
    /// `true` if the author's account was deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub author_deleted: Option<bool>,
    /// `true` if a visitor of a link wrote it. `author` is then the owner of the link.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by_visitor: Option<bool>,
    pub device: String,
    /// `upload`, `copy` or `restore`.
    pub reason: &'static str,
    pub label: String,
    pub keep_forever: bool,
    pub content_hash: Option<String>,
    pub is_head: bool,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct TrashJson {
    /// The ID of the item in the trash.
    pub trashed: String,
    pub entry: EntryJson,
    /// The path from which it was deleted.
    pub path: String,
    #[schema(format = DateTime)]
    pub deleted: String,
    /// The user who deleted it. `null` if that account was deleted.
    pub deleted_by: Option<String>,
    pub deleted_device: String,
    /// From this time on, the server may delete the item permanently.
    #[schema(format = DateTime)]
    pub expires: String,
}

impl EntryJson {
    pub fn new(actor: &Actor, entry: &Entry) -> Self {
        let name = entry.path.rsplit('/').next().unwrap_or_default().to_owned();
        let id = text_form::entry_id(entry.record.id);
        let created = text_form::time(entry.record.created_ms);
        let path = entry.path.clone();
        match &entry.record.kind {
            EntryKind::Folder(folder) => Self::Folder(FolderJson {
                id,
                name,
                path,
                etag: text_form::revision(folder.subtree_seq),
                created,
                files: folder.totals.files,
                folders: folder.totals.folders,
                bytes: folder.totals.bytes,
            }),
            EntryKind::File(file) => {
                let head = &file.head;
                Self::File(Box::new(FileJson {
                    id,
                    mime_type: file_metadata::media_type(head.headers.content_type.as_deref(), &name).to_owned(),
                    name,
                    path,
                    rev: text_form::revision(head.rev),
                    size: head.bytes,
                    modified: text_form::time(head.modified_ms),
                    client_modified: text_form::client_time(head),
                    executable: Attributes::from_revision(head).executable,
                    private: Attributes::from_revision(head).private,
                    created,
                    content_hash: head.content_hash.map(hex::encode),
                    md5: md5(&head.etag).map(hex::encode),
                    etag: text_form::revision(head.rev),
                    author: author(actor, &head.author),
                    device: head.author.device.clone(),
                    revisions: file.revisions + 1,
                    author_deleted: None,
                    by_visitor: is_visitor(&head.author).then_some(true),
                    comments: None,
                }))
            }
        }
    }

    pub fn from_item(actor: &Actor, item: &Item) -> Self {
        match item {
            Item::Entry(entry) => Self::new(actor, entry),
            Item::Removed { path, entry, was_folder } => Self::Removed(RemovedJson {
                id: text_form::entry_id(*entry),
                path: path.clone(),
                was: if *was_folder { "folder" } else { "file" },
            }),
        }
    }
}

impl RevisionJson {
    pub fn new(actor: &Actor, revision: &RevisionRecord, head: u64) -> Self {
        Self {
            rev: text_form::revision(revision.rev),
            size: revision.bytes,
            modified: text_form::time(revision.modified_ms),
            client_modified: text_form::client_time(revision),
            executable: Attributes::from_revision(revision).executable,
            private: Attributes::from_revision(revision).private,
            author: author(actor, &revision.author),
            author_deleted: None,
            by_visitor: is_visitor(&revision.author).then_some(true),
            device: revision.author.device.clone(),
            reason: match revision.origin.reason() {
                RevisionReason::Upload => "upload",
                RevisionReason::Copy => "copy",
                RevisionReason::Restore => "restore",
            },
            label: revision.label.clone(),
            keep_forever: revision.keep,
            content_hash: revision.content_hash.map(hex::encode),
            is_head: revision.rev == head,
        }
    }
}

impl TrashJson {
    pub fn new(actor: &Actor, item: &TrashRecord, retention: Duration, authors: &Authors) -> Self {
        let retention_ms = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
        let entry = Entry { path: item.path.clone(), record: item.entry.clone() };
        Self {
            trashed: item.seq.to_string(),
            entry: authors.entry_json(actor, &entry, 0),
            path: item.path.clone(),
            deleted: text_form::time(item.trashed_ms),
            deleted_by: authors.name(item.by.user).map(str::to_owned),
            deleted_device: item.by.device.clone(),
            expires: text_form::time(item.trashed_ms.saturating_add(retention_ms)),
        }
    }
}

/// Returns the file's MD5, or `None` if it was uploaded in parallel parts.
pub fn md5(etag: &ETag) -> Option<[u8; 16]> {
    etag.parts.is_none().then_some(etag.md5)
}

/// CRC32C in base64, as Google's clients compare it.
pub fn crc32c(revision: &RevisionRecord) -> Option<String> {
    let checksum = revision.checksum.as_ref()?;
    (checksum.algorithm == ChecksumAlgorithm::Crc32c).then(|| STANDARD.encode(&checksum.value))
}

fn author(actor: &Actor, author: &Author) -> String {
    actor.name_of(author.user).map_or_else(|| format!("u{}", author.user.0), str::to_owned)
}

// Response bodies that many operations share: errors, and an empty result.

/// The operation succeeded. There is no further result.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Done {}
