//! Operations on one entry: look up, create, move, copy and delete.

use axum::Json;
use axum::extract::State;
use onggi_cluster::id::{EntryId, VersionId};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{MemberRole, TreePath};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::compat::dropbox::argument::{Argument, at, parse_read_target};
use crate::compat::dropbox::namespaces::Namespace;
use crate::compat::dropbox::route_error::{
    self, Result, RouteError, lookup, lookup_error, tag, tagged, write, write_error,
};
use crate::error::{self, DriveError};
use crate::request;
use crate::router::DriveApi;
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::name;

#[derive(Deserialize)]
pub struct GetMetadata {
    path: String,
    /// Whether to return a deleted entry, too.
    #[serde(default)]
    include_deleted: bool,
}

#[derive(Deserialize)]
pub struct CreateFolder {
    path: String,
    #[serde(default)]
    autorename: bool,
}

#[derive(Deserialize)]
pub struct Delete {
    path: String,
    parent_rev: Option<String>,
}

pub async fn get_metadata(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<GetMetadata>,
) -> Result<Json<Value>> {
    match parse_read_target(&actor, &arguments.path).map_err(lookup("path"))? {
        (at, None) => {
            let found = api.drive().entry(&actor, at.clone()).await;
            if let (true, Err(Error::Refused(Refusal::NoSuchEntry)), At::Path(path)) =
                (arguments.include_deleted, &found, at)
                && let Some(old_path) = find_trashed_path(&api, &actor, path).await?
            {
                return Ok(Json(route_error::deleted_metadata(&old_path)));
            }
            let mut entry = found.map_err(DriveError::from).map_err(lookup("path"))?;
            api.drive().fill_content_hashes(&actor, [&mut entry]).await?;
            Ok(Json(route_error::entry_metadata(&actor, &entry)))
        }
        (at, rev) => {
            let found = api.drive().file(&actor, at, rev).await;
            let mut file = found.map_err(DriveError::from).map_err(lookup("path"))?;
            api.drive().fill_content_hash(&actor, &file.entry, &mut file.revision).await?;
            Ok(Json(route_error::revision_metadata(&actor, &file.entry, &file.revision)))
        }
    }
}

/// Returns the path of what was deleted from `path`. A viewer of a space does not see the trash.
async fn find_trashed_path(api: &DriveApi, actor: &Actor, path: TreePath) -> Result<Option<String>> {
    match api.drive().as_owner(actor.clone(), MemberRole::Editor).await {
        Err(Error::Refused(Refusal::RoleForbids)) => Ok(None),
        owner => Ok(api.drive().find_trashed_path(&owner?, path).await?),
    }
}

pub async fn create_folder(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<CreateFolder>,
) -> Result<Json<Value>> {
    Ok(metadata_response(&actor, &make_folder(&api, &actor, &arguments.path, arguments.autorename).await?))
}

pub async fn make_folder(api: &DriveApi, actor: &Actor, path: &str, autorename: bool) -> Result<Entry> {
    let path = name::tree_path(path).map_err(DriveError::from).map_err(write("path"))?;
    let created = api.drive().create_folder(actor, path, autorename).await;
    created.map_err(DriveError::from).map_err(write("path"))
}

pub async fn delete(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<Delete>,
) -> Result<Json<Value>> {
    trash(&api, &actor, &arguments).await.map(|(_, entry)| metadata_response(&actor, &entry))
}

pub async fn permanently_delete(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<Delete>,
) -> Result<Json<Value>> {
    let actor = api.drive().as_owner(actor, MemberRole::Manager).await;
    let actor = actor.map_err(DriveError::from).map_err(write("path_write"))?;
    if let (Some(trashed), _) = trash(&api, &actor, &arguments).await? {
        api.drive().purge(&actor, trashed).await?;
    }
    Ok(Json(Value::Null))
}

/// Moves an entry to the trash. Returns its number in the trash, and the entry as it was.
pub async fn trash(api: &DriveApi, actor: &Actor, arguments: &Delete) -> Result<(Option<u64>, Entry)> {
    let at = at(actor, &arguments.path).map_err(lookup("path_lookup"))?;
    let rev = arguments.parent_rev.as_deref().map(rev_number).transpose()?;
    let changed = api.drive().trash_entry(actor, at, rev).await.map_err(|error| {
        let error = DriveError::from(error);
        match (error.code, lookup_error(&error)) {
            ("stale_revision" | "mass_delete_held" | "denied", _) => write("path_write")(error),
            (_, Some(inner)) => RouteError::Tagged(tagged("path_lookup", inner)),
            _ => RouteError::Other(error),
        }
    })?;
    Ok((changed.trashed, Entry::from(changed)))
}

#[derive(Deserialize)]
pub struct Relocation {
    from_path: String,
    to_path: String,
    #[serde(default)]
    autorename: bool,
}

/// One item of a batch.
#[derive(Deserialize)]
pub struct RelocationPath {
    from_path: String,
    to_path: String,
}

impl Relocation {
    fn split(self) -> (RelocationPath, bool) {
        (RelocationPath { from_path: self.from_path, to_path: self.to_path }, self.autorename)
    }
}

pub async fn move_entry(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<Relocation>,
) -> Result<Json<Value>> {
    let (arguments, autorename) = arguments.split();
    Ok(metadata_response(&actor, &relocate(&api, &actor, &arguments, autorename, true).await?))
}

pub async fn copy_entry(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<Relocation>,
) -> Result<Json<Value>> {
    let (arguments, autorename) = arguments.split();
    Ok(metadata_response(&actor, &relocate(&api, &actor, &arguments, autorename, false).await?))
}

/// Moves an entry, or copies it if `is_move` is false.
pub async fn relocate(
    api: &DriveApi,
    actor: &Actor,
    arguments: &RelocationPath,
    autorename: bool,
    is_move: bool,
) -> Result<Entry> {
    let from = at(actor, &arguments.from_path).map_err(lookup("from_lookup"))?;
    let to = name::tree_path(&arguments.to_path).map_err(DriveError::from).map_err(write("to"))?;
    let result = if is_move {
        api.drive().move_entry(actor, from, to, autorename).await
    } else {
        api.drive().copy_entry(actor, from, None, to, autorename).await
    };
    let mut entry = result.map_err(|error| relocation_failed(error.into()))?;
    api.drive().fill_content_hashes(actor, [&mut entry]).await?;
    Ok(entry)
}

fn relocation_failed(error: DriveError) -> RouteError {
    match error.code {
        "not_found" => RouteError::Tagged(tagged("from_lookup", tag("not_found"))),
        "into_itself" => RouteError::Tagged(tag("cant_move_folder_into_itself")),
        "quota_exceeded" => RouteError::Tagged(tag("insufficient_quota")),
        _ => match write_error(&error) {
            Some(inner) => RouteError::Tagged(tagged("to", inner)),
            None => RouteError::Other(error),
        },
    }
}

fn metadata_response(actor: &Actor, entry: &Entry) -> Json<Value> {
    Json(json!({ "metadata": route_error::entry_metadata(actor, entry) }))
}

const REVISIONS: usize = 10;

const REVISIONS_MAX: usize = 100;

#[derive(Deserialize)]
pub struct ListRevisions {
    path: String,
    limit: Option<usize>,
    before_rev: Option<String>,
}

pub async fn list_revisions(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<ListRevisions>,
) -> Result<Json<Value>> {
    let at = at(&actor, &arguments.path).map_err(lookup("path"))?;
    let before_rev = arguments.before_rev.as_deref().map(rev_number).transpose()?;
    let limit = arguments.limit.unwrap_or(REVISIONS).clamp(1, REVISIONS_MAX);
    let found = api.drive().revisions(&actor, at, before_rev, limit).await;
    let found = found.map_err(DriveError::from).map_err(lookup("path"))?;
    let entries: Vec<Value> = found
        .revisions
        .iter()
        .map(|revision| {
            let mut file = route_error::revision_metadata(&actor, &found.file.entry, revision);
            // This is a `FileMetadata`, not a member of a union.
            if let Some(file) = file.as_object_mut() {
                file.remove(".tag");
            }
            file
        })
        .collect();
    Ok(Json(json!({ "is_deleted": found.file.trashed.is_some(), "entries": entries, "has_more": found.has_more })))
}

#[derive(Deserialize)]
pub struct Restore {
    path: String,
    rev: String,
}

pub async fn restore(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<Restore>,
) -> Result<Json<Value>> {
    let at = at(&actor, &arguments.path).map_err(lookup("path_lookup"))?;
    let invalid = || RouteError::Tagged(tag("invalid_revision"));
    let rev = rev_number(&arguments.rev).map_err(|_| invalid())?;
    match api.drive().restore(&actor, at, rev).await {
        Ok(mut entry) => {
            api.drive().fill_content_hashes(&actor, [&mut entry]).await?;
            Ok(Json(route_error::entry_metadata(&actor, &entry)))
        }
        Err(Error::Refused(Refusal::NoSuchRevision)) => Err(invalid()),
        Err(error @ Error::Refused(Refusal::RoleForbids)) => Err(write("path_write")(error.into())),
        Err(error) => Err(lookup("path_lookup")(error.into())),
    }
}

// A Dropbox rev identifies a revision together with its entry, because all files of a copied folder were created by one
// change and share its number. The text is the revision's version ID in S3. Conditions ("if this is still the head")
// compare only the number, because they name the entry separately.

pub fn format_rev(entry: EntryId, rev: u64) -> String {
    VersionId::from_revision(rev, entry).to_string()
}

/// Parses a rev into its entry and revision number, so that a revision can be found by its rev alone.
pub fn parse_rev(text: &str) -> Option<(EntryId, u64)> {
    let (rev, entry) = VersionId::parse(text)?.revision();
    Some((entry, rev))
}

/// Returns the revision number of a rev. A `rev` from the drive's own API is accepted too.
pub fn rev_number(text: &str) -> error::Result<u64> {
    match parse_rev(text) {
        Some((_, rev)) => Ok(rev),
        None => request::revision(text),
    }
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::EntryId;

    use crate::compat::dropbox::entries::{format_rev, parse_rev, rev_number};

    #[test]
    fn a_rev_names_its_entry() {
        assert_eq!(format_rev(EntryId(255), 31), "000000000000001f00000000000000ff");
        assert_eq!(parse_rev("000000000000001f00000000000000ff"), Some((EntryId(255), 31)));
        assert_eq!(parse_rev("00000000000001f"), None);
        assert_eq!(rev_number("000000000000001f00000000000000ff").unwrap(), 31);
        assert_eq!(rev_number("00000000000001f").unwrap(), 31);
        for bad in ["", "head", "000000000000001f00000000000000f", "000000000000001F00000000000000FF"] {
            assert!(rev_number(bad).is_err(), "{bad}");
        }
    }
}
