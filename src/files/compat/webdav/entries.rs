//! GET, MKCOL, DELETE, COPY and MOVE.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::header::LAST_MODIFIED;
use http::{HeaderName, StatusCode};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::TreePath;
use onggi_cluster::metadata::tree::command::At;

use crate::files::compat::webdav::locks::Touch;
use crate::files::compat::webdav::{Asked, forbidden, not_allowed, precondition_failed, properties};
use crate::files::error::{DriveError, Result};
use crate::files::operations::download::{self, insert};
use crate::files::request;
use crate::s3::timestamp::http_date;
use crate::services::drive::entries::Entry;
use crate::services::{Error, RESOLVE_ATTEMPTS_MAX};

pub async fn get(asked: &Asked<'_>, path: TreePath) -> Result<Response> {
    for _ in 0..RESOLVE_ATTEMPTS_MAX {
        let file = match asked.drive.file(&asked.actor, At::Path(path.clone()), None).await {
            // Nextcloud's apps ask so whether a folder exists.
            Err(Error::Refused(Refusal::NotAFile)) => return Ok(StatusCode::OK.into_response()),
            file => file?,
        };
        if asked.header("if-match").is_some_and(|tags| tags != "*" && !properties::is_among(&file.entry, tags)) {
            return Err(precondition_failed("the file has changed"));
        }
        let mut response =
            match download::answer_tagged(asked.drive, &file, &asked.head.headers, properties::etag(&file.entry)).await
            {
                Err(Error::Vanished) => continue,
                answered => answered?,
            };
        describe(&mut response, asked, &file.entry);
        let headers = response.headers_mut();
        insert(headers, LAST_MODIFIED, http_date(properties::modified_ms(&file.entry)));
        if let Some(checksum) = properties::checksum(&file.entry) {
            insert(headers, HeaderName::from_static("oc-checksum"), checksum);
        }
        return Ok(response);
    }
    Err(Error::Vanished.into())
}

/// Adds what a sync client remembers of an entry.
pub fn describe(response: &mut Response, asked: &Asked<'_>, entry: &Entry) {
    let (tag, id) = (properties::etag(entry), properties::id(asked.actor.user(), entry));
    for (name, value) in [("etag", tag.clone()), ("oc-etag", tag), ("oc-fileid", id)] {
        insert(response.headers_mut(), HeaderName::from_static(name), value);
    }
}

pub fn written(asked: &Asked<'_>, entry: &Entry, is_new: bool) -> Response {
    let mut response = if is_new { StatusCode::CREATED } else { StatusCode::NO_CONTENT }.into_response();
    describe(&mut response, asked, entry);
    response
}

pub async fn make_folder(asked: &Asked<'_>, path: TreePath, body: Body) -> Result<Response> {
    if !request::document(body).await?.is_empty() {
        return Err(DriveError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "invalid", "MKCOL takes no body"));
    }
    asked.check_parent(&path).await?;
    asked.check_locks(&path, &[(&path, Touch::Replace)]).await?;
    match asked.drive.create_folder(&asked.actor, path, false).await {
        Err(Error::Refused(Refusal::EntryExists { .. })) => Err(not_allowed("the name is taken")),
        made => Ok(written(asked, &made?, true)),
    }
}

pub async fn delete(asked: &Asked<'_>, path: TreePath) -> Result<Response> {
    if path.is_empty() {
        return Err(forbidden("the drive itself cannot be deleted"));
    }
    let entry = asked.existing(&path).await?;
    asked.check_tags(Some(&entry))?;
    asked.check_locks(&path, &[(&path, Touch::Replace)]).await?;
    trash(asked, &entry, asked.names_a_state()).await?;
    asked.end_locks(&path).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Returns its number in the trash.
async fn trash(asked: &Asked<'_>, entry: &Entry, only_unchanged: bool) -> Result<Option<u64>> {
    let expected = only_unchanged.then(|| properties::state(entry));
    match asked.drive.trash_entry(&asked.actor, At::Entry(entry.record.id), expected).await {
        Err(Error::Refused(Refusal::StaleRevision { .. })) => {
            Err(precondition_failed("it was changed in the meantime"))
        }
        trashed => Ok(trashed?.trashed),
    }
}

/// What is replaced goes to the trash first, as RFC 4918 §9.8.4 says, and comes back if the rest fails.
pub async fn copy_or_move(asked: &Asked<'_>, from: TreePath) -> Result<Response> {
    let (to, is_move) = (asked.destination()?, asked.head.method == "MOVE");
    let source = asked.existing(&from).await?;
    asked.check_tags(Some(&source))?;
    let standing = asked.entry(&to).await?;
    let is_respelled = is_move && from != to && standing.as_ref().is_some_and(|to| to.record.id == source.record.id);
    if !is_respelled && from.iter().zip(&to).all(|(from, to)| from.key == to.key) {
        return Err(forbidden("source and destination are the same, or one is inside the other"));
    }
    asked.check_parent(&to).await?;
    let touched = [(&to, Touch::Replace), (&from, Touch::Replace)];
    asked.check_locks(&from, &touched[..if is_move { 2 } else { 1 }]).await?;
    let replaced = standing.filter(|_| !is_respelled);
    let mut trashed = None;
    if let Some(replaced) = &replaced {
        if asked.header("overwrite").is_some_and(|overwrite| overwrite.eq_ignore_ascii_case("F")) {
            return Err(precondition_failed("the destination exists"));
        }
        trashed = trash(asked, replaced, asked.names_a_state()).await?;
    }
    let (drive, actor, at) = (asked.drive, &asked.actor, At::Entry(source.record.id));
    let done = match is_move {
        true if asked.names_a_state() => drive.move_unchanged(actor, &source, to).await,
        true => drive.move_entry(actor, at, to, false).await,
        false if source.record.is_folder() && asked.header("depth") == Some("0") => {
            drive.create_folder(actor, to, false).await
        }
        false => {
            // The copy is of the revision that met the conditions.
            let rev = (asked.names_a_state() && !source.record.is_folder()).then(|| properties::state(&source));
            drive.copy_entry(actor, at, rev, to, false).await
        }
    };
    if let (Err(_), Some(trashed)) = (&done, trashed)
        && let Err(error) = drive.untrash(actor, trashed, None).await
    {
        tracing::info!(%error, "what a failed copy or move was to replace stays in the trash");
    }
    if is_move && done.is_ok() {
        asked.end_locks(&from).await?;
    }
    match done {
        Err(Error::Refused(Refusal::EntryExists { .. })) => Err(precondition_failed("the destination exists")),
        Err(Error::Refused(Refusal::StaleRevision { .. })) => {
            Err(precondition_failed("it was changed in the meantime"))
        }
        done => Ok(written(asked, &done?, replaced.is_none())),
    }
}
