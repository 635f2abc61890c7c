//! The metadata of files, as Google's clients send and receive it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{EntryKind, TrashRecord};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::compat::google::drives::drive_id;
use crate::compat::google::files::UpdateQuery;
use crate::compat::google::google_error::Result;
use crate::compat::spaces::{FileId, space_of};
use crate::entry_json::{self, EntryJson};
use crate::error::DriveError;
use crate::file_metadata::{self, FileMetadata};
use crate::router::DriveApi;
use crate::text_form;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::name;

pub const FOLDER_TYPE: &str = "application/vnd.google-apps.folder";

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GoogleMetadata {
    pub name: Option<String>,
    pub parents: Vec<String>,
    pub mime_type: Option<String>,
    pub modified_time: Option<String>,
    /// An Onggi extension, which can be used instead of `name`. It begins at the parent, or else at the root.
    pub path: Option<String>,
    /// Moves the file to the trash, or restores it.
    pub trashed: Option<bool>,
}

impl GoogleMetadata {
    /// Validates the fields that need no access to the drive.
    pub fn check(&self) -> Result<()> {
        // Google allows a slash in a name. In a path, it would create a folder.
        if let Some(name) = &self.name {
            name::entry_name(name).map_err(DriveError::from)?;
        }
        if self.path.is_some() && self.name.is_some() {
            return Err(DriveError::invalid("set either `path` or `name`").into());
        }
        if self.parents.len() > 1 {
            return Err(DriveError::invalid("`parents` must have a single ID: a file is in one folder").into());
        }
        Ok(())
    }

    /// Applies `addParents` and `removeParents` from the query of an update. `existing` is the folder that the file is
    /// in.
    pub fn relocate(&mut self, query: &UpdateQuery, existing: FileId) -> Result<()> {
        self.parents.extend(ids(query.add_parents.as_ref()).map(str::to_owned));
        self.check()?;
        let leaves = ids(query.remove_parents.as_ref()).any(|id| file_id(id).is_ok_and(|id| id == existing));
        if leaves && self.parents.is_empty() && self.path.is_none() {
            return Err(DriveError::invalid("a file must be in a folder: name the new one in `addParents`").into());
        }
        Ok(())
    }

    /// Refuses a change of the type or the modification time, which can only be changed together with the contents.
    /// Unchanged values are accepted.
    pub fn check_content_fields_unchanged(&self, existing: &Entry) -> Result<()> {
        let current = GoogleFile::in_drive(None, existing, None);
        let needs_contents = |field: &str| {
            let message =
                format!("`{field}` can only be changed together with the contents: see docs/files/clients.md");
            Err(DriveError::new(StatusCode::NOT_IMPLEMENTED, "not_implemented", message).into())
        };
        if self.mime_type.as_ref().is_some_and(|mime_type| *mime_type != current.mime_type) {
            return needs_contents("mimeType");
        }
        let same_time = |time: &String| text_form::parse_time(time).map(text_form::time) == current.modified_time;
        if self.modified_time.as_ref().is_some_and(|time| !same_time(time)) {
            return needs_contents("modifiedTime");
        }
        Ok(())
    }

    /// Refuses `trashed` in a request that uploads contents or creates an entry.
    pub fn check_not_trashed(&self) -> Result<()> {
        match self.trashed {
            Some(true) => Err(DriveError::invalid("`trashed` must be set in a request of its own").into()),
            Some(false) | None => Ok(()),
        }
    }

    /// Returns the requested path of the file. `existing` is the entry, if it already exists.
    pub async fn path(&self, api: &DriveApi, actor: &Actor, existing: Option<&Entry>) -> Result<String> {
        let named_parent = match self.parents.first() {
            Some(parent) => Some(parent_path(api, actor, parent).await?),
            None => None,
        };
        if let Some(path) = &self.path {
            // A path that does not begin with a slash must not continue the name of the parent.
            name::tree_path(path).map_err(DriveError::from)?;
            return Ok(format!("{}{path}", named_parent.unwrap_or_default()));
        }
        let (parent, name) = match existing.and_then(|entry| entry.path.rsplit_once('/')) {
            Some((parent, name)) => (parent.to_owned(), name.to_owned()),
            None => (String::new(), "Untitled".to_owned()),
        };
        Ok(format!("{}/{}", named_parent.unwrap_or(parent), self.name.as_deref().unwrap_or(&name)))
    }

    /// Returns the metadata for a new file. If its name is taken, it gets another name, because in Google Drive two
    /// files may have the same name.
    pub fn for_new_file(&self, path: String) -> FileMetadata {
        FileMetadata { path: Some(path), mode: Some("add".to_owned()), autorename: true, ..self.content_metadata() }
    }

    /// Returns the metadata for new contents of the file at `path`.
    pub fn for_revision(&self, path: Option<String>) -> FileMetadata {
        FileMetadata { path, mode: Some("overwrite".to_owned()), ..self.content_metadata() }
    }

    fn content_metadata(&self) -> FileMetadata {
        FileMetadata {
            client_modified: self.modified_time.clone(),
            mime_type: self.mime_type.clone(),
            ..FileMetadata::default()
        }
    }
}

/// Splits a comma-separated list of ids.
fn ids(list: Option<&String>) -> impl Iterator<Item = &str> {
    list.into_iter().flat_map(|list| list.split(',')).map(str::trim).filter(|id| !id.is_empty())
}

/// Returns the path of the folder that an entry is put into, without a final slash.
async fn parent_path(api: &DriveApi, actor: &Actor, id: &str) -> Result<String> {
    // The entry would get a new ID, which Google's clients do not expect of a move.
    let Some(parent) = file_id(id)?.entry_in(actor) else {
        let message = "a file cannot be moved to another drive through this API: see docs/files/clients.md";
        return Err(DriveError::new(StatusCode::NOT_IMPLEMENTED, "not_implemented", message).into());
    };
    Ok(api.drive().entry(actor, At::Entry(parent)).await?.path.trim_end_matches('/').to_owned())
}

/// Parses `root`, which is the root of the caller's own drive, or an ID of ours.
pub fn file_id(id: &str) -> std::result::Result<FileId, DriveError> {
    let id = if id == "root" { Some(FileId { space: None, entry: EntryId::ROOT }) } else { FileId::parse(id) };
    id.ok_or_else(|| DriveError::not_found("there is no file with this id"))
}

/// A file or folder in Google's JSON, in which 64-bit numbers are strings.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GoogleFile {
    kind: &'static str,
    pub id: String,
    pub name: String,
    pub path: String,
    pub mime_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
    pub created_time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub modified_time: Option<String>,
    version: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    head_revision_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    md5_checksum: Option<String>,
    trashed: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    parents: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    drive_id: Option<String>,
}

impl GoogleFile {
    pub fn in_trash(actor: &Actor, item: &TrashRecord) -> Self {
        let entry = Entry { path: item.path.clone(), record: item.entry.clone() };
        Self::new(actor, &entry, Some(item.parent)).into_trashed()
    }

    pub fn into_trashed(self) -> Self {
        Self { trashed: true, ..self }
    }

    /// Converts an entry. `parent` is `None` if it was not looked up.
    pub fn new(actor: &Actor, entry: &Entry, parent: Option<EntryId>) -> Self {
        Self::in_drive(space_of(actor), entry, parent)
    }

    /// Converts an entry of a space, or of the caller's own drive if `space` is `None`.
    pub fn in_drive(space: Option<UserId>, entry: &Entry, parent: Option<EntryId>) -> Self {
        let id_text = |entry| FileId { space, entry }.text();
        let name = entry.path.rsplit('/').next().unwrap_or_default().to_owned();
        let record = &entry.record;
        let head = record.file().map(|file| &file.head);
        let mime_type = match head {
            Some(head) => file_metadata::media_type(head.headers.content_type.as_deref(), &name),
            None => FOLDER_TYPE,
        };
        let version = match &record.kind {
            EntryKind::File(file) => file.head.rev,
            EntryKind::Folder(folder) => folder.subtree_seq,
        };
        Self {
            kind: "drive#file",
            id: id_text(record.id),
            mime_type: mime_type.to_owned(),
            name,
            path: entry.path.clone(),
            size: head.map(|head| head.bytes.to_string()),
            created_time: text_form::time(record.created_ms),
            modified_time: head.map(|head| text_form::time(head.client_modified_ms.unwrap_or(head.modified_ms))),
            version: version.to_string(),
            head_revision_id: head.map(|head| text_form::revision(head.rev)),
            md5_checksum: head.and_then(|head| entry_json::md5(&head.etag)).map(hex::encode),
            trashed: false,
            // The root has no parent.
            parents: parent.filter(|id| *id != EntryId::NONE).map(id_text).into_iter().collect(),
            drive_id: space.map(drive_id),
        }
    }
}

// File resource: an entry, with additional fields that Google's clients expect.

/// An entry, with the checksums that Google's clients compare with their own: `md5Hash` and `crc32c` in base64.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct FileResource {
    #[serde(flatten)]
    entry: EntryJson,
    kind: &'static str,
    mime_type: Option<String>,
    md5_checksum: Option<String>,
    md5_hash: Option<String>,
    crc32c: Option<String>,
}

impl FileResource {
    pub fn new(actor: &Actor, entry: &Entry) -> Self {
        let head = entry.record.file().map(|file| &file.head);
        let md5 = head.and_then(|head| entry_json::md5(&head.etag));
        let json = EntryJson::new(actor, entry);
        let mime_type = match &json {
            EntryJson::File(file) => Some(file.mime_type.clone()),
            EntryJson::Folder(_) | EntryJson::Removed(_) => None,
        };
        Self {
            entry: json,
            kind: "drive#file",
            mime_type,
            md5_checksum: md5.map(hex::encode),
            md5_hash: md5.map(|md5| STANDARD.encode(md5)),
            crc32c: head.and_then(entry_json::crc32c),
        }
    }
}
