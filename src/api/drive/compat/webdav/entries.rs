//! GET, MKCOL, DELETE, COPY and MOVE.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::header::LAST_MODIFIED;
use http::{HeaderName, StatusCode};
use onggi_cluster::metadata::object::command::WriteCondition;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::{At, SaveFile, WriteMode};
use onggi_cluster::metadata::tree::helper_files::{is_backup_of, is_random};
use onggi_cluster::metadata::tree::{EntryName, TreePath};
use onggi_formats::http::timestamp::http_date;
use onggi_services::drive::copy::CrossTreeCopy;
use onggi_services::drive::entries::Entry;
use onggi_services::{Error, RESOLVE_ATTEMPTS_MAX};

use crate::compat::webdav::locks::ChangeKind;
use crate::compat::webdav::mounts::{Mount, MountKind};
use crate::compat::webdav::{DavRequest, forbidden, not_allowed, precondition_failed, properties};
use crate::error::{DriveError, Result};
use crate::operations::download::{self, insert};
use crate::request;

pub async fn get(asked: &DavRequest<'_>, path: TreePath) -> Result<Response> {
    if asked.is_in_mount(MountKind::Hidden) {
        return Err(Error::Refused(Refusal::NoSuchEntry).into());
    }
    for _ in 0..RESOLVE_ATTEMPTS_MAX {
        let file = match asked.drive.file(&asked.actor, At::Path(path.clone()), None).await {
            // Nextcloud's apps use this request to check whether a folder exists.
            Err(Error::Refused(Refusal::NotAFile)) => return Ok(StatusCode::OK.into_response()),
            file => file?,
        };
        if asked.header("if-match").is_some_and(|tags| tags != "*" && !properties::matches_etag(&file.entry, tags)) {
            return Err(precondition_failed("the file has changed"));
        }
        asked.check_unmodified(properties::modified_ms(&file.entry))?;
        let mut response = match download::file_response_with_etag(
            asked.drive,
            &file,
            &asked.head.headers,
            properties::etag(&file.entry),
        )
        .await
        {
            Err(Error::Vanished) => continue,
            answered => answered?,
        };
        add_entry_headers(&mut response, asked, &file.entry);
        let headers = response.headers_mut();
        insert(headers, LAST_MODIFIED, http_date(properties::modified_ms(&file.entry)));
        if let Some(checksum) = properties::checksum(&file.entry) {
            insert(headers, HeaderName::from_static("oc-checksum"), checksum);
        }
        return Ok(response);
    }
    Err(Error::Vanished.into())
}

/// Adds the headers by which a sync client identifies an entry: its ETag and its id.
pub fn add_entry_headers(response: &mut Response, asked: &DavRequest<'_>, entry: &Entry) {
    let tag = properties::etag(entry);
    let id = asked.home().id(asked.actor.user(), entry);
    for (name, value) in [("etag", tag.clone()), ("oc-etag", tag), ("oc-fileid", id)] {
        insert(response.headers_mut(), HeaderName::from_static(name), value);
    }
}

pub fn written_response(asked: &DavRequest<'_>, entry: &Entry, is_new: bool) -> Response {
    let mut response = if is_new { StatusCode::CREATED } else { StatusCode::NO_CONTENT }.into_response();
    add_entry_headers(&mut response, asked, entry);
    response
}

pub async fn make_folder(asked: &DavRequest<'_>, path: TreePath, body: Body) -> Result<Response> {
    if !request::document(body).await?.is_empty() {
        return Err(DriveError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "invalid", "MKCOL takes no body"));
    }
    // Clients create all folders of a path, and continue only after this response, even where they may not write.
    if asked.mount.is_some() && asked.entry(&path).await?.is_some() {
        return Err(not_allowed("the name is taken"));
    }
    asked.check_parent(&path).await?;
    asked.check_locks(&path, &[(&path, ChangeKind::Replace)]).await?;
    match asked.drive.create_folder(&asked.actor, path, false).await {
        Err(Error::Refused(Refusal::EntryExists { .. })) => Err(not_allowed("the name is taken")),
        made => Ok(written_response(asked, &made?, true)),
    }
}

/// Handles DELETE. Deleting a share leaves the share, as in Nextcloud, unless it is a step of saving a shared file. A
/// team space cannot be deleted or left.
pub async fn delete(asked: &DavRequest<'_>, path: TreePath) -> Result<Response> {
    if let Some(mount) = asked.mount.as_ref().filter(|mount| mount.is_top(&path)) {
        if mount.is_space() {
            return Err(space_deletion_error(asked));
        }
        asked.check_preconditions(Some(&mount.shared.top))?;
        let user = asked.mounts.user;
        let shared = &mount.shared;
        if mount.kind == MountKind::Hidden {
            return Err(Error::Refused(Refusal::NoSuchEntry).into());
        } else if mount.is_editable_file() && asked.drive.has_draft_of(user, &shared.name).await? {
            asked.check_locks(&path, &[(&path, ChangeKind::Change)]).await?;
            asked.drive.hide_share(user, shared).await?;
            asked.end_locks(&path).await?;
        } else {
            asked.mounts.api.shares().leave(user, shared.root).await?;
        }
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    if path.is_empty() {
        return Err(forbidden("the drive itself cannot be deleted"));
    }
    let entry = asked.existing(&path).await?;
    asked.check_preconditions(Some(&entry))?;
    asked.check_locks(&path, &[(&path, ChangeKind::Replace)]).await?;
    trash(asked, &entry, asked.is_conditional()).await?;
    clean_up_vacated(asked, &path).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Returns the error for deleting a team space. After any refusal except 404, the sync clients of Nextcloud and
/// ownCloud remember the deletion, and carry it out file by file once the space changes. After 404 they forget the
/// folder, and download it again.
fn space_deletion_error(asked: &DavRequest<'_>) -> DriveError {
    let message = "a team space cannot be deleted or left here: to stop syncing it, exclude it in your client";
    let is_sync_client = asked.header("user-agent").is_some_and(|agent| agent.contains("mirall"));
    if is_sync_client { DriveError::not_found(message) } else { forbidden(message) }
}

/// Cleans up after a path was deleted or moved away: ends its locks, and removes an empty folder of temporary files.
async fn clean_up_vacated(asked: &DavRequest<'_>, path: &TreePath) -> Result<()> {
    if let Some(folder) = path.first()
        && asked.is_in_mount(MountKind::Drafts)
    {
        asked.drive.remove_empty_draft_folder(&asked.actor, folder).await;
    }
    asked.end_locks(path).await
}

/// Moves an entry to the trash, and returns its number there, unless it was a helper file.
async fn trash(asked: &DavRequest<'_>, entry: &Entry, only_unchanged: bool) -> Result<Option<u64>> {
    let expected = only_unchanged.then(|| properties::state(entry));
    match asked.drive.trash_entry(&asked.actor, At::Entry(entry.record.id), expected).await {
        Err(Error::Refused(Refusal::StaleRevision { .. })) => {
            Err(precondition_failed("it was changed in the meantime"))
        }
        trashed => Ok(trashed?.trashed),
    }
}

/// Handles COPY and MOVE. A file that is replaced by a save, or from another drive, gets a new revision. Anything else
/// that is replaced goes to the trash first, as RFC 4918 §9.8.4 says, and is restored if the rest fails.
pub async fn copy_or_move(asked: &DavRequest<'_>, from: TreePath) -> Result<Response> {
    let (there, to) = asked.destination().await?;
    let is_move = asked.head.method == "MOVE";
    let source = asked.existing(&from).await?;
    asked.check_preconditions(Some(&source))?;
    let moved_share = asked.mount.as_ref().filter(|mount| is_move && mount.is_top(&from));
    if moved_share.is_some_and(|mount| !is_backup_rename(mount, &there, &to)) {
        return Err(forbidden("what others share with you cannot be moved or renamed: copy it"));
    }
    let may_write = |asked: &DavRequest<'_>| asked.mount.as_ref().is_none_or(|mount| mount.may_write());
    if !may_write(&there) || is_move && !may_write(asked) {
        return Err(Error::Refused(Refusal::RoleForbids).into());
    }
    let standing = there.entry(&to).await?;
    let is_across = !asked.is_same_scope(&there.actor);
    let hidden = there.mount.as_ref().filter(|mount| mount.kind == MountKind::Hidden).map(|mount| &mount.shared.top);
    // Two shares of one owner can hold the same entry.
    let is_same = asked.actor.principal.user == there.actor.principal.user
        && standing.as_ref().or(hidden).is_some_and(|to| to.record.id == source.record.id);
    let is_respelled = is_move && !is_across && is_same && from != to;
    let is_nested = !is_across && from.iter().zip(&to).all(|(from, to)| from.key == to.key);
    if !is_respelled && (is_same || is_nested) {
        return Err(forbidden("source and destination are the same, or one is inside the other"));
    }
    there.check_parent(&to).await?;
    asked.check_if(&from).await?;
    there.check_held(&[(&to, ChangeKind::Replace)]).await?;
    asked.check_held(is_move.then_some((&from, ChangeKind::Replace)).as_slice()).await?;
    let replaced = if is_respelled { None } else { standing };
    if replaced.is_some() && asked.header("overwrite").is_some_and(|overwrite| overwrite.eq_ignore_ascii_case("F")) {
        return Err(precondition_failed("the destination exists"));
    }
    let saved = if is_across || is_respelled {
        None
    } else {
        save(asked, &source, (&to, replaced.as_ref()), is_move).await.map_err(map_copy_error)?
    };
    let entry = match saved {
        Some(entry) => entry,
        None => replace((asked, source), (&there, to), replaced.as_ref(), is_move && moved_share.is_none()).await?,
    };
    if let Some(mount) = moved_share {
        asked.drive.hide_share(asked.mounts.user, &mount.shared).await?;
    }
    if is_move {
        clean_up_vacated(asked, &from).await?;
    }
    Ok(written_response(&there, &entry, replaced.is_none()))
}

/// Returns whether a program is renaming a shared file to a backup name in order to save it. The backup becomes the
/// user's own copy.
fn is_backup_rename(share: &Mount, there: &DavRequest<'_>, to: &TreePath) -> bool {
    let is_backup = |name: &EntryName| {
        is_backup_of(&name.name, &share.shared.name)
            || there.is_in_mount(MountKind::Drafts) && is_random(&name.name, &share.shared.name)
    };
    // Beside the shared file, it may also go into a temporary folder.
    let name = if there.is_in_mount(MountKind::Drafts) { to.get(1) } else { to.last() };
    share.is_editable_file() && there.actor.member.is_none() && name.is_some_and(is_backup)
}

/// Tries to perform the copy or move as a save. Returns `None` if it is not a save, or is one that the drive detects by
/// itself.
async fn save(
    asked: &DavRequest<'_>,
    source: &Entry,
    (to, replaced): (&TreePath, Option<&Entry>),
    is_move: bool,
) -> onggi_services::Result<Option<Entry>> {
    let (Some(file), is_conditional) = (source.record.file(), asked.is_conditional()) else { return Ok(None) };
    let mode = match replaced.map(|replaced| replaced.record.file()) {
        Some(Some(old)) if is_conditional => WriteMode::Update { rev: old.head.rev },
        Some(Some(_)) => WriteMode::Overwrite,
        None if is_conditional => WriteMode::Add,
        Some(None) | None => return Ok(None),
    };
    let rev = is_conditional.then_some(file.head.rev);
    asked.drive.save_file(&asked.actor, SaveFile { from: source.record.id, rev, to: to.clone(), mode, is_move }).await
}

async fn replace(
    (asked, source): (&DavRequest<'_>, Entry),
    (there, to): (&DavRequest<'_>, TreePath),
    replaced: Option<&Entry>,
    is_move: bool,
) -> Result<Entry> {
    let is_across = !asked.is_same_scope(&there.actor);
    let mut trashed = None;
    let mut mode = WriteMode::Add;
    if there.is_in_mount(MountKind::Hidden) {
        mode = WriteMode::Replace(WriteCondition::None);
    } else if let Some(replaced) = replaced {
        let replaced_file = if is_across && !source.record.is_folder() { replaced.record.file() } else { None };
        match replaced_file {
            Some(file) => mode = WriteMode::Replace(WriteCondition::MustMatch(vec![file.head.etag])),
            None if there.mount.as_ref().is_some_and(|mount| mount.is_top(&to)) => {
                return Err(forbidden("what others share with you cannot be replaced"));
            }
            None => trashed = trash(there, replaced, asked.is_conditional()).await?,
        }
    }
    let done = if !is_move && source.record.is_folder() && asked.header("depth") == Some("0") {
        asked.drive.create_folder(&there.actor, to, false).await
    } else if is_across {
        let from = asked.actor.clone();
        let path = to;
        let to = there.actor.clone();
        asked.drive.copy_across(CrossTreeCopy { from, source, to, path, mode, is_move }).await
    } else {
        copy_or_move_in_tree(asked, &source, to, is_move).await
    };
    if let (Err(_), Some(trashed)) = (&done, trashed)
        && let Err(error) = asked.drive.untrash(&there.actor, trashed, None).await
    {
        tracing::info!(%error, "what a failed copy or move was to replace stays in the trash");
    }
    done.map_err(map_copy_error)
}

fn map_copy_error(error: Error) -> DriveError {
    match error {
        Error::Refused(Refusal::EntryExists { .. }) => precondition_failed("the destination exists"),
        Error::Refused(Refusal::StaleRevision { .. } | Refusal::PreconditionFailed) => {
            precondition_failed("it was changed in the meantime")
        }
        error => error.into(),
    }
}

async fn copy_or_move_in_tree(
    asked: &DavRequest<'_>,
    source: &Entry,
    to: TreePath,
    is_move: bool,
) -> onggi_services::Result<Entry> {
    let drive = asked.drive;
    let actor = &asked.actor;
    let at = At::Entry(source.record.id);
    if !is_move {
        // The copy is of the revision that met the conditions.
        let rev = (asked.is_conditional() && !source.record.is_folder()).then(|| properties::state(source));
        drive.copy_entry(actor, at, rev, to, false).await
    } else if asked.is_conditional() && asked.mount.is_none() {
        drive.move_if_unchanged(actor, source, to).await
    } else {
        drive.move_entry(actor, at, to, false).await
    }
}
