//! GET, MKCOL, DELETE, COPY and MOVE.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::header::LAST_MODIFIED;
use http::{HeaderName, StatusCode};
use onggi_cluster::metadata::object::command::WriteCondition;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::{At, SaveFile, WriteMode};
use onggi_cluster::metadata::tree::helper_files::{is_backup_of, is_draft_of, is_helper, is_random, is_temporary};
use onggi_cluster::metadata::tree::{EntryName, MemberRole, TreePath};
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

pub async fn get(request: &DavRequest<'_>, path: TreePath) -> Result<Response> {
    if request.is_in_mount(MountKind::Hidden) {
        return Err(Error::Refused(Refusal::NoSuchEntry).into());
    }
    for _ in 0..RESOLVE_ATTEMPTS_MAX {
        let file = match request.drive.file(&request.actor, At::Path(path.clone()), None).await {
            // Nextcloud's apps use this request to check whether a folder exists.
            Err(Error::Refused(Refusal::NotAFile)) => return Ok(StatusCode::OK.into_response()),
            file => file?,
        };
        if request.header("if-match").is_some_and(|tags| tags != "*" && !properties::matches_etag(&file.entry, tags)) {
            return Err(precondition_failed("the file has changed"));
        }
        request.check_unmodified(properties::modified_ms(&file.entry))?;
        let mut response = match download::file_response_with_etag(
            request.drive,
            &file,
            &request.head.headers,
            properties::etag(&file.entry),
        )
        .await
        {
            Err(Error::Vanished) => continue,
            result => result?,
        };
        add_entry_headers(&mut response, request, &file.entry);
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
pub fn add_entry_headers(response: &mut Response, request: &DavRequest<'_>, entry: &Entry) {
    let tag = properties::etag(entry);
    let id = request.home().id(request.actor.user(), entry);
    for (name, value) in [("etag", tag.clone()), ("oc-etag", tag), ("oc-fileid", id)] {
        insert(response.headers_mut(), HeaderName::from_static(name), value);
    }
}

pub fn written_response(request: &DavRequest<'_>, entry: &Entry, is_new: bool) -> Response {
    let mut response = if is_new { StatusCode::CREATED } else { StatusCode::NO_CONTENT }.into_response();
    add_entry_headers(&mut response, request, entry);
    response
}

pub async fn make_folder(request: &DavRequest<'_>, path: TreePath, body: Body) -> Result<Response> {
    if !request::document(body).await?.is_empty() {
        return Err(DriveError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "invalid", "MKCOL takes no body"));
    }
    // Clients create all folders of a path, and continue only after this response, even where they may not write.
    if request.mount.is_some() && request.entry(&path).await?.is_some() {
        return Err(not_allowed("the name is taken"));
    }
    request.check_parent(&path).await?;
    request.check_locks(&path, &[(&path, ChangeKind::Replace)]).await?;
    match request.drive.create_folder(&request.actor, path, false).await {
        Err(Error::Refused(Refusal::EntryExists { .. })) => Err(not_allowed("the name is taken")),
        created => Ok(written_response(request, &created?, true)),
    }
}

/// Handles DELETE. Deleting a share leaves the share, as in Nextcloud, unless it is a step of saving a shared file. A
/// team space cannot be deleted or left.
pub async fn delete(request: &DavRequest<'_>, path: TreePath) -> Result<Response> {
    if let Some(mount) = request.mount.as_ref().filter(|mount| mount.is_top(&path)) {
        if mount.is_space() {
            return Err(space_deletion_error(request));
        }
        request.check_preconditions(Some(&mount.shared.top))?;
        let user = request.mounts.user;
        let shared = &mount.shared;
        if mount.kind == MountKind::Hidden {
            return Err(Error::Refused(Refusal::NoSuchEntry).into());
        } else if mount.is_editable_file() && request.drive.has_draft_of(user, &shared.name).await? {
            request.check_locks(&path, &[(&path, ChangeKind::Modify)]).await?;
            request.drive.hide_share(user, shared).await?;
            request.end_locks(&path).await?;
        } else {
            request.mounts.api.shares().leave(user, shared.root).await?;
        }
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    if path.is_empty() {
        return Err(forbidden("the drive itself cannot be deleted"));
    }
    let entry = request.existing(&path).await?;
    request.check_preconditions(Some(&entry))?;
    request.check_locks(&path, &[(&path, ChangeKind::Replace)]).await?;
    trash(request, &entry, request.is_conditional()).await?;
    clean_up_vacated(request, &path).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Returns the error for deleting a team space. After any refusal except 404, the sync clients of Nextcloud and
/// ownCloud remember the deletion, and carry it out file by file once the space changes. After 404 they forget the
/// folder, and download it again.
fn space_deletion_error(request: &DavRequest<'_>) -> DriveError {
    let message = "a team space cannot be deleted or left here: to stop syncing it, exclude it in your client";
    let is_sync_client = request.header("user-agent").is_some_and(|agent| agent.contains("mirall"));
    if is_sync_client { DriveError::not_found(message) } else { forbidden(message) }
}

/// Cleans up after a path was deleted or moved away: ends its locks, and removes an empty folder of temporary files.
async fn clean_up_vacated(request: &DavRequest<'_>, path: &TreePath) -> Result<()> {
    if let Some(folder) = path.first()
        && request.is_in_mount(MountKind::Drafts)
    {
        request.drive.remove_empty_draft_folder(&request.actor, folder).await;
    }
    request.end_locks(path).await
}

/// Moves an entry to the trash, and returns its number there, unless it was a helper file.
async fn trash(request: &DavRequest<'_>, entry: &Entry, only_unchanged: bool) -> Result<Option<u64>> {
    let expected = only_unchanged.then(|| properties::state(entry));
    match request.drive.trash_entry(&request.actor, At::Entry(entry.record.id), expected).await {
        Err(Error::Refused(Refusal::StaleRevision { .. })) => {
            Err(precondition_failed("it was changed in the meantime"))
        }
        trashed => Ok(trashed?.trashed),
    }
}

/// Handles COPY and MOVE. A file gets a new revision if it is replaced by a save, or by a file from another drive that
/// brings no history. Anything else that is replaced goes to the trash first, as RFC 4918 §9.8.4 says, and is restored
/// if the rest fails.
pub async fn copy_or_move(request: &DavRequest<'_>, from: TreePath) -> Result<Response> {
    let (destination, to) = request.destination().await?;
    let is_move = request.head.method == "MOVE";
    let source = request.existing(&from).await?;
    request.check_preconditions(Some(&source))?;
    let moved_share = request.mount.as_ref().filter(|mount| is_move && mount.is_top(&from));
    if moved_share.is_some_and(|mount| !is_backup_rename(mount, &destination, &to)) {
        return Err(forbidden("what others share with you cannot be moved or renamed: copy it"));
    }
    let may_write = |request: &DavRequest<'_>| request.mount.as_ref().is_none_or(|mount| mount.may_write());
    if !may_write(&destination) || is_move && !may_write(request) {
        return Err(Error::Refused(Refusal::RoleForbids).into());
    }
    let existing = destination.entry(&to).await?;
    let is_cross_tree = !request.is_same_scope(&destination.actor);
    let hidden =
        destination.mount.as_ref().filter(|mount| mount.kind == MountKind::Hidden).map(|mount| &mount.shared.top);
    // Two shares of one owner can hold the same entry.
    let is_same = request.actor.principal.user == destination.actor.principal.user
        && existing.as_ref().or(hidden).is_some_and(|to| to.record.id == source.record.id);
    let is_case_change = is_move && !is_cross_tree && is_same && from != to;
    let is_nested = !is_cross_tree && from.iter().zip(&to).all(|(from, to)| from.key == to.key);
    if !is_case_change && (is_same || is_nested) {
        return Err(forbidden("source and destination are the same, or one is inside the other"));
    }
    destination.check_parent(&to).await?;
    request.check_if(&from).await?;
    destination.check_held(&[(&to, ChangeKind::Replace)]).await?;
    request.check_held(is_move.then_some((&from, ChangeKind::Replace)).as_slice()).await?;
    let replaced = if is_case_change { None } else { existing };
    if replaced.is_some() && request.header("overwrite").is_some_and(|overwrite| overwrite.eq_ignore_ascii_case("F")) {
        return Err(precondition_failed("the destination exists"));
    }
    let saved = if is_cross_tree || is_case_change {
        None
    } else {
        save(request, &source, (&to, replaced.as_ref()), is_move).await.map_err(map_copy_error)?
    };
    let entry = match saved {
        Some(entry) => entry,
        None => {
            // This future is large. Unboxed, each of its callers would hold a copy on the stack.
            let is_move = is_move && moved_share.is_none();
            Box::pin(replace((request, source), (&destination, to), replaced.as_ref(), is_move)).await?
        }
    };
    if let Some(mount) = moved_share {
        request.drive.hide_share(request.mounts.user, &mount.shared).await?;
    }
    if is_move {
        clean_up_vacated(request, &from).await?;
    }
    Ok(written_response(&destination, &entry, replaced.is_none()))
}

/// Returns whether a program is renaming a shared file to a backup name in order to save it. The backup becomes the
/// user's own copy.
fn is_backup_rename(share: &Mount, destination: &DavRequest<'_>, to: &TreePath) -> bool {
    let is_backup = |name: &EntryName| {
        is_backup_of(&name.name, &share.shared.name)
            || destination.is_in_mount(MountKind::Drafts) && is_random(&name.name, &share.shared.name)
    };
    // Beside the shared file, it may also go into a temporary folder.
    let name = if destination.is_in_mount(MountKind::Drafts) { to.get(1) } else { to.last() };
    share.is_editable_file() && destination.actor.member.is_none() && name.is_some_and(is_backup)
}

/// Tries to perform the copy or move as a save. Returns `None` if it is not a save, or is one that the drive detects by
/// itself.
async fn save(
    request: &DavRequest<'_>,
    source: &Entry,
    (to, replaced): (&TreePath, Option<&Entry>),
    is_move: bool,
) -> onggi_services::Result<Option<Entry>> {
    let (Some(file), is_conditional) = (source.record.file(), request.is_conditional()) else { return Ok(None) };
    let mode = match replaced.map(|replaced| replaced.record.file()) {
        Some(Some(old)) if is_conditional => WriteMode::Update { rev: old.head.rev },
        Some(Some(_)) => WriteMode::Overwrite,
        None if is_conditional => WriteMode::Add,
        Some(None) | None => return Ok(None),
    };
    let rev = is_conditional.then_some(file.head.rev);
    request
        .drive
        .save_file(&request.actor, SaveFile { from: source.record.id, rev, to: to.clone(), mode, is_move })
        .await
}

async fn replace(
    (request, source): (&DavRequest<'_>, Entry),
    (destination, to): (&DavRequest<'_>, TreePath),
    replaced: Option<&Entry>,
    is_move: bool,
) -> Result<Entry> {
    let is_cross_tree = !request.is_same_scope(&destination.actor);
    let mut trashed = None;
    let mut mode = WriteMode::Add;
    if destination.is_in_mount(MountKind::Hidden) {
        mode = WriteMode::Replace(WriteCondition::None);
    } else if let Some(replaced) = replaced {
        let is_share = destination.mount.as_ref().is_some_and(|mount| mount.is_top(&to));
        let mut revised = if is_cross_tree && !source.record.is_folder() { replaced.record.file() } else { None };
        if revised.is_some() && is_move && !is_share && brings_history(request, &source, replaced).await? {
            revised = None;
        }
        match revised {
            Some(file) => mode = WriteMode::Replace(WriteCondition::MustMatch(vec![file.head.etag])),
            None if is_share => return Err(forbidden("what others share with you cannot be replaced")),
            None => trashed = trash(destination, replaced, request.is_conditional()).await?,
        }
    }
    let result = if !is_move && source.record.is_folder() && request.header("depth") == Some("0") {
        request.drive.create_folder(&destination.actor, to, false).await
    } else if is_cross_tree {
        // A shared file that is renamed to a backup name is copied.
        let is_backup = !is_move && request.head.method == "MOVE";
        let is_part_of_save =
            is_backup || request.is_in_mount(MountKind::Drafts) || destination.is_in_mount(MountKind::Drafts);
        let from = request.actor.clone();
        let path = to;
        let to = destination.actor.clone();
        let copy = CrossTreeCopy { from, source, to, path, mode, is_move, is_temporary: is_part_of_save };
        Box::pin(request.drive.copy_across(copy)).await
    } else {
        copy_or_move_in_tree(request, &source, to, is_move).await
    };
    if let (Err(_), Some(trashed)) = (&result, trashed)
        && let Err(error) = request.drive.untrash(&destination.actor, trashed, None).await
    {
        tracing::info!(%error, "what a failed copy or move was to replace stays in the trash");
    }
    result.map_err(map_copy_error)
}

/// Returns whether a file that is moved from another drive over `replaced` has revisions or comments to bring along.
/// Those of a program's temporary file do not count.
async fn brings_history(request: &DavRequest<'_>, source: &Entry, replaced: &Entry) -> Result<bool> {
    let name = source.path.rsplit('/').next().unwrap_or("");
    let is_draft = request.is_in_mount(MountKind::Drafts)
        || is_temporary(name)
        || is_draft_of(name, replaced.path.rsplit('/').next().unwrap_or(""))
        || source.path.split('/').any(is_helper);
    if is_draft || !request.drive.can_move_with_history() {
        return Ok(false);
    }
    if source.record.totals().revision_bytes > 0 {
        return Ok(true);
    }
    let file = BTreeSet::from([source.record.id]);
    Ok(!request.mounts.api.services().comments().counts(&request.actor, file).await?.is_empty())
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
    request: &DavRequest<'_>,
    source: &Entry,
    to: TreePath,
    is_move: bool,
) -> onggi_services::Result<Entry> {
    let drive = request.drive;
    let actor = &request.actor;
    let at = At::Entry(source.record.id);
    if !is_move {
        // The copy is of the revision that met the conditions.
        let rev = (request.is_conditional() && !source.record.is_folder()).then(|| properties::state(source));
        drive.copy_entry(actor, at, rev, to, false).await
    } else if request.is_conditional() && request.mount.as_ref().is_none_or(|mount| mount.is_space()) {
        drive.move_if_unchanged(&drive.as_owner_of_space(actor, MemberRole::Editor).await?, source, to).await
    } else {
        drive.move_entry(actor, at, to, false).await
    }
}
