//! Nextcloud's trash bin: lists, reads, restores and purges the items of the drive's trash.
//! An item is named `NAME.dNUMBER`, by its number in the trash. A deleted folder is one item: what is in it can be read, but
//! is restored or purged only with it.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use http::header::{ACCEPT_RANGES, CACHE_CONTROL, CONTENT_LENGTH};
use http::{HeaderValue, StatusCode};
use onggi_cluster::metadata::tree::query::Walked;
use onggi_cluster::metadata::tree::{EntryKind, EntryName, TrashRecord};
use onggi_formats::http::timestamp::http_date;
use onggi_services::Error;
use onggi_services::drive::name;
use onggi_services::drive::thumbnails::ThumbnailSupport;
use onggi_services::drive::whole_folder::PinnedFile;
use onggi_web_middleware::html::escaped;

use crate::compat::webdav::document::DAV;
use crate::compat::webdav::listing::{self, Row};
use crate::compat::webdav::locks::ChangeKind;
use crate::compat::webdav::properties::{NEXTCLOUD, OWNCLOUD, name_text};
use crate::compat::webdav::{DavRequest, DavResource, entries, forbidden, not_allowed, not_implemented};
use crate::error::{DriveError, Result};
use crate::file_metadata::media_type;
use crate::operations::download::{self, CACHE_REVALIDATE};

const PAGE: usize = 200;

pub async fn handle(request: &DavRequest<'_>, names: &[String], body: Body) -> Result<Response> {
    let drive = request.drive;
    let actor = &request.actor;
    let method = request.head.method.as_str();
    let item = match (names, method) {
        ([], "PROPFIND") => {
            return listing::propfind_response(request, body, Row::folder(String::new()), rows(request)).await;
        }
        ([], "DELETE") => {
            return Ok(drive.empty_trash(actor).await.map(|()| StatusCode::NO_CONTENT.into_response())?);
        }
        ([], _) => return Err(not_allowed("the trash takes PROPFIND and DELETE")),
        ([name], _) => item(request, name).await?,
        (_, "MOVE" | "DELETE") => {
            return Err(not_implemented("a deleted folder is restored or purged only as a whole"));
        }
        ([name, below @ ..], _) => {
            let path = below.iter().map(|name| name::entry_name(name).ok()).collect::<Option<_>>();
            drive.inside_trashed(actor, item(request, name).await?, path.ok_or_else(not_in_trash)?).await?
        }
    };
    if ["MOVE", "DELETE"].contains(&method) {
        request.check_unmodified(item.trashed_ms)?;
    }
    match method {
        "PROPFIND" => {
            listing::propfind_response(
                request,
                body,
                row(String::new(), &item, request.previews()),
                rows_inside(request, item.clone()),
            )
            .await
        }
        "GET" | "HEAD" => get(request, &item).await,
        "MOVE" => restore(request, &item).await,
        "DELETE" => Ok(drive.purge(actor, item.seq).await.map(|()| StatusCode::NO_CONTENT.into_response())?),
        _ => Err(not_allowed("an item of the trash takes PROPFIND, GET, MOVE and DELETE")),
    }
}

fn name_of(item: &TrashRecord) -> String {
    format!("{}.d{}", item.name.name, item.seq)
}

fn not_in_trash() -> DriveError {
    DriveError::not_found("this is not in the trash")
}

async fn item(request: &DavRequest<'_>, name: &str) -> Result<TrashRecord> {
    let seq = name.rsplit_once(".d").and_then(|(_, seq)| seq.parse::<u64>().ok()).ok_or_else(not_in_trash)?;
    let found = request.drive.trash(&request.actor, Some(seq.saturating_add(1)), 1).await?.pop();
    found.filter(|item| name_of(item) == name).ok_or_else(not_in_trash)
}

fn rows(request: &DavRequest<'_>) -> BoxStream<'static, onggi_services::Result<Row>> {
    let start = (request.drive.clone(), request.actor.clone(), None);
    let previews = request.previews();
    let pages = stream::try_unfold(start, move |(drive, actor, before)| async move {
        let items = drive.trash(&actor, before, PAGE).await?;
        let Some(last) = items.last().map(|item| item.seq) else { return Ok::<_, Error>(None) };
        let rows = items.iter().filter(|item| !item.purging).map(|item| row(name_of(item), item, previews)).collect();
        Ok(Some((listing::row_stream(rows), (drive, actor, Some(last)))))
    });
    pages.try_flatten().boxed()
}

fn rows_inside(request: &DavRequest<'_>, item: TrashRecord) -> BoxStream<'static, onggi_services::Result<Row>> {
    let first = item.entry.is_folder().then(|| (request.drive.clone(), request.actor.clone(), item, None));
    let previews = request.previews();
    let pages = stream::try_unfold(first, move |next| async move {
        let Some((drive, actor, item, after)) = next else { return Ok::<_, Error>(None) };
        let page = drive.trashed_children(&actor, &item, after).await?;
        let inside = |Walked { path: name, record }| {
            let path = format!("{}/{name}", item.path);
            let own_name = EntryName { key: name::folded(&name), name: name.clone() };
            row(
                name,
                &TrashRecord { parent: item.entry.id, name: own_name, path, entry: record, ..item.clone() },
                previews,
            )
        };
        let rows = page.entries.into_iter().map(inside).collect();
        Ok(Some((listing::row_stream(rows), page.next.map(|after| (drive, actor, item, Some(after))))))
    });
    pages.try_flatten().boxed()
}

fn row(name: String, item: &TrashRecord, previews: ThumbnailSupport) -> Row {
    let own_name = name_text(&item.name.name);
    let original_location = name_text(item.path.trim_start_matches('/'));
    let row = match &item.entry.kind {
        EntryKind::Folder(folder) => Row::folder(name).with(OWNCLOUD, "size", folder.totals.bytes),
        EntryKind::File(file) => {
            let media_type = media_type(file.head.headers.content_type.as_deref(), &item.name.name);
            let row = Row::file(name, file.head.bytes).with(OWNCLOUD, "size", file.head.bytes);
            row.with(DAV, "getcontenttype", escaped(media_type)).with(
                NEXTCLOUD,
                "has-preview",
                previews.supports(media_type, file.head.bytes),
            )
        }
    };
    row.with(DAV, "getlastmodified", http_date(item.trashed_ms))
        .with(DAV, "displayname", &own_name)
        .with(OWNCLOUD, "fileid", item.entry.id.0)
        .with(NEXTCLOUD, "trashbin-filename", own_name)
        .with(NEXTCLOUD, "trashbin-title", &original_location)
        .with(NEXTCLOUD, "trashbin-original-location", original_location)
        .with(NEXTCLOUD, "trashbin-deletion-time", item.trashed_ms / 1000)
}

async fn get(request: &DavRequest<'_>, item: &TrashRecord) -> Result<Response> {
    let file =
        PinnedFile::from_record(&item.entry).ok_or_else(|| not_allowed("a deleted folder is listed with PROPFIND"))?;
    let mut response = Response::new(Body::from_stream(request.drive.read_pinned_file(&request.actor, file).await?));
    download::add_security_headers(&mut response, &item.name.name, None);
    let headers = response.headers_mut();
    headers.insert(CONTENT_LENGTH, file.bytes.into());
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("none"));
    headers.insert(CACHE_CONTROL, CACHE_REVALIDATE);
    Ok(response)
}

/// Restores an item. If its name was taken in the meantime, the item gets a numbered name.
async fn restore(request: &DavRequest<'_>, item: &TrashRecord) -> Result<Response> {
    if request.destination_resource()? != DavResource::Restore {
        return Err(forbidden("an item of the trash can only be moved to `restore`"));
    }
    if let Ok(path) = name::tree_path(&item.path) {
        request.check_locks(&path, &[(&path, ChangeKind::Replace)]).await?;
    }
    Ok(entries::written_response(request, &request.drive.untrash(&request.actor, item.seq, None).await?, true))
}
