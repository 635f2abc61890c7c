//! Nextcloud's trash bin: lists, reads, restores and purges the items of the drive's trash, and of the spaces
//! in which the user may edit. Emptying it purges only the user's own items.
//! An item is named `NAME.dNUMBER`, by its number in the trash. A deleted folder is one item: what is in it can be read, but
//! is restored or purged only with it.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use http::header::{ACCEPT_RANGES, CACHE_CONTROL, CONTENT_LENGTH};
use http::{HeaderValue, StatusCode};
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::tree::query::Walked;
use onggi_cluster::metadata::tree::{EntryKind, EntryName, MemberRole, TrashRecord};
use onggi_formats::http::timestamp::http_date;
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::thumbnails::ThumbnailSupport;
use onggi_services::drive::whole_folder::PinnedFile;
use onggi_services::drive::{DriveService, name};
use onggi_web_middleware::html::escaped;

use crate::compat::webdav::document::DAV;
use crate::compat::webdav::listing::{self, Row};
use crate::compat::webdav::locks::ChangeKind;
use crate::compat::webdav::mounts::EntryHome;
use crate::compat::webdav::properties::{NEXTCLOUD, OWNCLOUD, name_text};
use crate::compat::webdav::{DavRequest, DavResource, entries, forbidden, not_allowed, not_implemented};
use crate::error::{DriveError, Result};
use crate::file_metadata::media_type;
use crate::operations::download::{self, CACHE_REVALIDATE};

const PAGE: usize = 200;

/// The trash of the user's own drive, or of a space.
#[derive(Clone)]
struct Trash {
    drive: DriveService,
    /// The owner, or an editor who acts as the owner.
    actor: Actor,
    home: EntryHome,
    previews: ThumbnailSupport,
}

pub async fn handle(request: &DavRequest<'_>, names: &[String], body: Body) -> Result<Response> {
    let drive = request.drive;
    let method = request.head.method.as_str();
    let (name, below) = match (names, method) {
        ([], "PROPFIND") => {
            let mut all = vec![rows(Trash::open(request).await?)];
            for space in request.mounts.all().await?.into_iter().filter(|mount| mount.is_space() && mount.may_write()) {
                all.push(rows(Trash::open(&request.within(Some(space))).await?));
            }
            let all = stream::iter(all).flatten().boxed();
            return listing::propfind_response(request, body, Row::folder(String::new()), all).await;
        }
        ([], "DELETE") => {
            return Ok(drive.empty_trash(&request.actor).await.map(|()| StatusCode::NO_CONTENT.into_response())?);
        }
        ([], _) => return Err(not_allowed("the trash takes PROPFIND and DELETE")),
        ([_, _, ..], "MOVE" | "DELETE") => {
            return Err(not_implemented("a deleted folder is restored or purged only as a whole"));
        }
        ([name, below @ ..], _) => (name, below),
    };
    let number = name.rsplit_once(".d").and_then(|(_, number)| number.parse::<u64>().ok()).ok_or_else(not_in_trash)?;
    let (mount, EntryId(seq)) = request.mounts.resolve_file_id(number).await?;
    let request = &request.within(mount);
    let trash = Trash::open(request).await?;
    let found = drive.trash(&trash.actor, Some(seq.saturating_add(1)), 1).await?.pop();
    let mut item = found.filter(|item| trash.name_of(item) == *name).ok_or_else(not_in_trash)?;
    if !below.is_empty() {
        let path = below.iter().map(|name| name::entry_name(name).ok()).collect::<Option<_>>();
        item = drive.inside_trashed(&trash.actor, item, path.ok_or_else(not_in_trash)?).await?;
    }
    if ["MOVE", "DELETE"].contains(&method) {
        request.check_unmodified(item.trashed_ms)?;
    }
    match method {
        "PROPFIND" => {
            let own = row(String::new(), &item, &trash);
            listing::propfind_response(request, body, own, rows_inside(trash, item)).await
        }
        "GET" | "HEAD" => get(&trash, &item).await,
        "MOVE" => restore(request, &item).await,
        "DELETE" => {
            let manager = drive.as_owner_of_space(&request.actor, MemberRole::Manager).await?;
            Ok(drive.purge(&manager, item.seq).await.map(|()| StatusCode::NO_CONTENT.into_response())?)
        }
        _ => Err(not_allowed("an item of the trash takes PROPFIND, GET, MOVE and DELETE")),
    }
}

impl Trash {
    async fn open(request: &DavRequest<'_>) -> Result<Self> {
        let actor = request.drive.as_owner_of_space(&request.actor, MemberRole::Editor).await?;
        Ok(Self { drive: request.drive.clone(), actor, home: request.home(), previews: request.previews() })
    }

    fn name_of(&self, item: &TrashRecord) -> String {
        format!("{}.d{}", item.name.name, self.home.qualified(item.seq))
    }
}

fn not_in_trash() -> DriveError {
    DriveError::not_found("this is not in the trash")
}

fn rows(trash: Trash) -> BoxStream<'static, onggi_services::Result<Row>> {
    let pages = stream::try_unfold((trash, None), |(trash, before)| async move {
        let items = trash.drive.trash(&trash.actor, before, PAGE).await?;
        let Some(last) = items.last().map(|item| item.seq) else { return Ok::<_, Error>(None) };
        let rows =
            items.iter().filter(|item| !item.purging).map(|item| row(trash.name_of(item), item, &trash)).collect();
        Ok(Some((listing::row_stream(rows), (trash, Some(last)))))
    });
    pages.try_flatten().boxed()
}

fn rows_inside(trash: Trash, item: TrashRecord) -> BoxStream<'static, onggi_services::Result<Row>> {
    let first = if item.entry.is_folder() { Some((trash, item, None)) } else { None };
    let pages = stream::try_unfold(first, |next| async move {
        let Some((trash, item, after)) = next else { return Ok::<_, Error>(None) };
        let page = trash.drive.trashed_children(&trash.actor, &item, after).await?;
        let inside = |Walked { path: name, record }| {
            let path = format!("{}/{name}", item.path);
            let own_name = EntryName { key: name::folded(&name), name: name.clone() };
            row(
                name,
                &TrashRecord { parent: item.entry.id, name: own_name, path, entry: record, ..item.clone() },
                &trash,
            )
        };
        let rows = page.entries.into_iter().map(inside).collect();
        Ok(Some((listing::row_stream(rows), page.next.map(|after| (trash, item, Some(after))))))
    });
    pages.try_flatten().boxed()
}

fn row(name: String, item: &TrashRecord, trash: &Trash) -> Row {
    let own_name = name_text(&item.name.name);
    let original_location = name_text(trash.home.dav_path(&item.path).trim_start_matches('/'));
    let row = match &item.entry.kind {
        EntryKind::Folder(folder) => Row::folder(name).with(OWNCLOUD, "size", folder.totals.bytes),
        EntryKind::File(file) => {
            let media_type = media_type(file.head.headers.content_type.as_deref(), &item.name.name);
            let row = Row::file(name, file.head.bytes).with(OWNCLOUD, "size", file.head.bytes);
            row.with(DAV, "getcontenttype", escaped(media_type)).with(
                NEXTCLOUD,
                "has-preview",
                trash.previews.supports(media_type, file.head.bytes),
            )
        }
    };
    row.with(DAV, "getlastmodified", http_date(item.trashed_ms))
        .with(DAV, "displayname", &own_name)
        .with(OWNCLOUD, "fileid", trash.home.qualified(item.entry.id.0))
        .with(NEXTCLOUD, "trashbin-filename", own_name)
        .with(NEXTCLOUD, "trashbin-title", &original_location)
        .with(NEXTCLOUD, "trashbin-original-location", original_location)
        .with(NEXTCLOUD, "trashbin-deletion-time", item.trashed_ms / 1000)
}

async fn get(trash: &Trash, item: &TrashRecord) -> Result<Response> {
    let file =
        PinnedFile::from_record(&item.entry).ok_or_else(|| not_allowed("a deleted folder is listed with PROPFIND"))?;
    let mut response = Response::new(Body::from_stream(trash.drive.read_pinned_file(&trash.actor, file).await?));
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
