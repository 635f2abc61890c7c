//! Nextcloud's versions: lists, reads, restores and deletes the revisions of a file, which is named by its `fileid`.
//! A revision is named by the second in which it was stored, because apps work the name out from the time.

use std::collections::HashSet;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{MemberRole, RevisionRecord};
use onggi_formats::http::timestamp::http_date;
use onggi_services::drive::name;
use onggi_services::drive::revisions::Revisions;
use onggi_web_middleware::html::escaped;

use crate::compat::webdav::document::DAV;
use crate::compat::webdav::listing::{self, Row};
use crate::compat::webdav::locks::ChangeKind;
use crate::compat::webdav::properties::OWNCLOUD;
use crate::compat::webdav::{DavRequest, DavResource, entries, forbidden, not_allowed};
use crate::error::{DriveError, Result};
use crate::file_metadata::media_type;
use crate::operations::download;

/// Only this many of the newest revisions can be reached.
const REVISIONS_MAX: usize = 1000;

pub async fn handle(request: &DavRequest<'_>, file: &str, version: Option<&str>, body: Body) -> Result<Response> {
    let file = file.parse().map_err(|_| DriveError::not_found("there is no file with this id"))?;
    let (mount, id) = request.mounts.resolve_file_id(file).await?;
    let request = &request.within(mount);
    let drive = request.drive;
    let actor = &request.actor;
    let method = request.head.method.as_str();
    let Revisions { file: known_file, revisions, .. } =
        drive.revisions(actor, At::Entry(id), None, REVISIONS_MAX).await?;
    let mut named = with_version_names(revisions).into_iter();
    let path = &known_file.entry.path;
    let Some(version) = version else {
        if method != "PROPFIND" {
            return Err(not_allowed("the versions of a file take PROPFIND"));
        }
        let rows = named.rev().map(|(name, revision)| row(name, &revision, path)).collect();
        return listing::propfind_response(request, body, Row::folder(String::new()), listing::row_stream(rows)).await;
    };
    let (_, revision) =
        named.find(|(name, _)| name == version).ok_or_else(|| DriveError::not_found("there is no such version"))?;
    if ["MOVE", "DELETE"].contains(&method) {
        request.check_unmodified(revision.modified_ms)?;
    }
    match method {
        "PROPFIND" => {
            listing::propfind_response(
                request,
                body,
                row(String::new(), &revision, path),
                listing::row_stream(Vec::new()),
            )
            .await
        }
        "GET" | "HEAD" => {
            let file = drive.file(actor, At::Entry(id), Some(revision.rev)).await?;
            Ok(download::file_response(drive, &file, &request.head.headers).await?)
        }
        "MOVE" if request.destination_resource()? == DavResource::Restore => {
            let path = name::tree_path(path)?;
            request.check_locks(&path, &[(&path, ChangeKind::Modify)]).await?;
            Ok(entries::written_response(request, &drive.restore(actor, At::Entry(id), revision.rev).await?, false))
        }
        "MOVE" => Err(forbidden("a version can only be moved to `restore`")),
        "DELETE" if revision.rev == known_file.head.rev => Err(forbidden("the current version cannot be deleted")),
        "DELETE" => {
            let actor = &drive.as_owner_of_space(actor, MemberRole::Manager).await?;
            Ok(drive.remove_revision(actor, id, revision.rev).await.map(|_| StatusCode::NO_CONTENT.into_response())?)
        }
        _ => Err(not_allowed("a version takes PROPFIND, GET, MOVE and DELETE")),
    }
}

/// Names the revisions. It takes them newest first, and returns them oldest first. If several are from the same second,
/// the later ones also have their number in the name.
fn with_version_names(revisions: Vec<RevisionRecord>) -> Vec<(String, RevisionRecord)> {
    let mut seconds = HashSet::new();
    let name = |revision: RevisionRecord| {
        let second = revision.modified_ms / 1000;
        (if seconds.insert(second) { second.to_string() } else { format!("{second}-{}", revision.rev) }, revision)
    };
    revisions.into_iter().rev().map(name).collect()
}

fn row(name: String, revision: &RevisionRecord, path: &str) -> Row {
    Row::file(name, revision.bytes)
        .with(DAV, "getlastmodified", http_date(revision.modified_ms))
        .with(DAV, "getcontenttype", escaped(media_type(revision.headers.content_type.as_deref(), path)))
        .with(OWNCLOUD, "size", revision.bytes)
}
