//! `/drive/v3/files`: a file or folder, or those that match a query.

use axum::Json;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, Uri};
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{MemberRole, TrashRecord};
use serde::{Deserialize, Serialize};

use crate::compat::google::argument;
use crate::compat::google::drives::{enter_by_drive, enter_by_file, enter_by_parent};
use crate::compat::google::google_error::Result;
use crate::compat::google::google_metadata::{FOLDER_TYPE, GoogleFile, GoogleMetadata, file_id};
use crate::compat::google::query::{FileQuery, FileSortKey, Order};
use crate::compat::spaces::{self, FileId, space_of};
use crate::error::DriveError;
use crate::operations::download;
use crate::request::{self, OwnDrive};
use crate::router::DriveApi;
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::feed::{EntryState, Item, Stage};
use onggi_services::drive::name;
use onggi_services::drive::new_file::FileClaims;

const PAGE_FILES: usize = 100;
const PAGE_FILES_MAX: usize = 1000;
/// The most pages of a sorted list, because all of them are in memory together.
const SORTED_PAGES_MAX: usize = 20;

pub async fn get(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    Path(id): Path<String>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response> {
    let (actor, id) = enter_by_file(&api, own, &id).await?;
    if argument::asks_for_bytes("files.get", &uri)? {
        let file = api.drive().file(&actor, At::Entry(id), None).await?;
        return Ok(download::file_response(api.drive(), &file, &headers).await?);
    }
    let (entry, parent) = live_entry(&api, &actor, id).await?;
    Ok(Json(GoogleFile::new(&actor, &entry, Some(parent))).into_response())
}

/// Handles `POST`, which creates a file. googleapiclient also sends a `GET` this way if its URL has more than 2,048
/// characters, with the query as the body.
pub async fn create_or_list(api: State<DriveApi>, own_drive: OwnDrive, request: Request) -> Result<Response> {
    let (head, body) = request.into_parts();
    let body = request::document(body).await?;
    if request::text(&head.headers, "x-http-method-override") == Some("GET") {
        let uri = Uri::try_from([&b"/?"[..], &body[..]].concat());
        let uri = uri.map_err(|_| DriveError::invalid("the body is not a valid query"))?;
        return Ok(list(api, own_drive, uri).await?.into_response());
    }
    argument::check_query("files.create", &head.uri)?;
    Ok(create(api, own_drive, argument::file(&body)?).await?.into_response())
}

/// Creates a folder or an empty file.
async fn create(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    metadata: GoogleMetadata,
) -> Result<Json<GoogleFile>> {
    metadata.check_not_trashed()?;
    let actor = enter_by_parent(&api, own, metadata.parents.first()).await?;
    let path = metadata.path(&api, &actor, None).await?;
    let entry = if metadata.mime_type.as_deref() == Some(FOLDER_TYPE) {
        if metadata.modified_time.is_some() {
            return Err(DriveError::invalid("`modifiedTime` cannot be set for a folder").into());
        }
        api.drive().create_folder(&actor, name::tree_path(&path).map_err(DriveError::from)?, true).await?
    } else {
        let target = metadata.for_new_file(path).target(None)?;
        let nothing = Box::pin(futures::stream::empty());
        api.drive().put_file(&actor, target, FileClaims::default(), nothing).await?.into()
    };
    Ok(Json(GoogleFile::new(&actor, &entry, None)))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UpdateQuery {
    pub add_parents: Option<String>,
    pub remove_parents: Option<String>,
}

/// Renames, moves, deletes or restores an entry.
pub async fn update(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    Path(id): Path<String>,
    request: Request,
) -> Result<Json<GoogleFile>> {
    let (head, body) = request.into_parts();
    let (actor, id) = enter_by_file(&api, own, &id).await?;
    let parameters: UpdateQuery = argument::query("files.update", &head.uri)?;
    let mut metadata = argument::file(&request::document(body).await?)?;
    if metadata.trashed == Some(false) {
        let owner = api.drive().as_owner(actor.clone(), MemberRole::Editor).await?;
        if let Some(trashed) = api.drive().trash_number(&owner, id).await? {
            api.drive().untrash(&actor, trashed, None).await?;
        }
    }
    let (entry, parent) = live_entry(&api, &actor, id).await?;
    metadata.relocate(&parameters, FileId::new(&actor, parent))?;
    metadata.check_content_fields_unchanged(&entry)?;
    let path = metadata.path(&api, &actor, Some(&entry)).await?;
    let entry = move_to_path(&api, &actor, entry, &path).await?;
    if metadata.trashed == Some(true) {
        let changed = api.drive().trash_entry(&actor, At::Entry(id), None).await?;
        return Ok(Json(GoogleFile::new(&actor, &Entry::from(changed), None).into_trashed()));
    }
    Ok(Json(GoogleFile::new(&actor, &entry, None)))
}

/// An entry that is not in the trash, and its parent folder.
pub async fn live_entry(api: &DriveApi, actor: &Actor, id: EntryId) -> Result<(Entry, EntryId)> {
    match api.drive().entry_state(actor, id).await? {
        EntryState::Live { entry, parent } => Ok((entry, parent)),
        EntryState::Trashed(_) | EntryState::Gone(_) => Err(Error::Refused(Refusal::NoSuchEntry).into()),
    }
}

/// Moves an entry to `path`, or to a similar name if that is taken.
pub async fn move_to_path(api: &DriveApi, actor: &Actor, entry: Entry, path: &str) -> Result<Entry> {
    if path == entry.path {
        return Ok(entry);
    }
    let to = name::tree_path(path).map_err(DriveError::from)?;
    Ok(api.drive().move_entry(actor, At::Entry(entry.record.id), to, true).await?)
}

/// Moves an entry to the trash, whereas Google would delete it permanently.
pub async fn delete(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    Path(id): Path<String>,
    uri: Uri,
) -> Result<StatusCode> {
    argument::check_query("files.delete", &uri)?;
    let (actor, id) = enter_by_file(&api, own, &id).await?;
    api.drive().trash_entry(&actor, At::Entry(id), None).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListQuery {
    #[serde(default)]
    q: String,
    page_size: Option<usize>,
    page_token: Option<String>,
    order_by: Option<String>,
    corpora: Option<String>,
    drive_id: Option<String>,
    #[serde(default)]
    include_items_from_all_drives: bool,
    /// The earlier name of `includeItemsFromAllDrives`.
    #[serde(default)]
    include_team_drive_items: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FileList {
    kind: &'static str,
    incomplete_search: bool,
    files: Vec<GoogleFile>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_page_token: Option<String>,
}

impl FileList {
    fn new(files: Vec<GoogleFile>, next_page_token: Option<String>) -> Self {
        Self { kind: "drive#fileList", incomplete_search: false, files, next_page_token }
    }
}

pub async fn list(State(api): State<DriveApi>, OwnDrive(own): OwnDrive, uri: Uri) -> Result<Json<FileList>> {
    let parameters: ListQuery = argument::query("files.list", &uri)?;
    let not_understood = |term: String| DriveError::invalid(format!("not supported: {term}"));
    let query = FileQuery::parse(&parameters.q).map_err(not_understood)?;
    let drives = listed_drives(&api, own, &parameters, &query).await?;
    let limit = parameters.page_size.unwrap_or(PAGE_FILES).clamp(1, PAGE_FILES_MAX);
    let token = parameters.page_token.as_deref();
    let Some(order) = parameters.order_by.as_deref().filter(|order| !order.is_empty()) else {
        return page(&api, &drives, &query, token, limit).await.map(Json);
    };
    let order = Order::parse(order).map_err(not_understood)?;
    let after = token.map(|token| {
        let sort_key = api.searches().open(token).and_then(|bytes| serde_json::from_slice::<FileSortKey>(&bytes).ok());
        sort_key.ok_or_else(invalid_token)
    });
    let files = all_matching(&api, &drives, &query).await?;
    let (files, end) = order.page(files, after.transpose()?.as_ref(), limit);
    let next = end.map(|end| api.searches().seal(&serde_json::to_vec(&end).unwrap_or_default()));
    Ok(Json(FileList::new(files, next)))
}

fn invalid_token() -> DriveError {
    DriveError::invalid("the page token is not valid")
}

/// Returns the caller in each drive that a listing covers: their own first, and spaces in the order of their ids.
async fn listed_drives(api: &DriveApi, own: Actor, parameters: &ListQuery, query: &FileQuery) -> Result<Vec<Actor>> {
    let includes_spaces = match (parameters.corpora.as_deref(), parameters.drive_id.as_deref()) {
        (None | Some("drive"), id @ Some(_)) => return Ok(vec![enter_by_drive(api, own, id).await?]),
        (None | Some("user"), None) => parameters.include_items_from_all_drives || parameters.include_team_drive_items,
        (Some("allDrives"), None) => true,
        (Some("domain"), _) => {
            let message = "`corpora` cannot be `domain`: see docs/files/clients.md";
            return Err(DriveError::new(StatusCode::NOT_IMPLEMENTED, "not_implemented", message).into());
        }
        _ => {
            let message = "`corpora` must be `user`, `allDrives`, or `drive` with a `driveId`";
            return Err(DriveError::invalid(message).into());
        }
    };
    if query.parent.is_some() || !includes_spaces {
        return Ok(vec![enter_by_parent(api, own, query.parent.as_ref()).await?]);
    }
    let mut listed = spaces::list(api, &own).await?;
    if query.trashed == Some(true) {
        listed.retain(|space| space.member.role != MemberRole::Viewer);
    }
    Ok([own].into_iter().chain(listed.into_iter().map(|space| space.actor)).collect())
}

/// Returns all files that match, so that they can be sorted.
async fn all_matching(api: &DriveApi, drives: &[Actor], query: &FileQuery) -> Result<Vec<GoogleFile>> {
    let mut files = Vec::new();
    let mut next = None;
    for _ in 0..SORTED_PAGES_MAX {
        let page = page(api, drives, query, next.as_deref(), PAGE_FILES_MAX).await?;
        files.extend(page.files);
        next = page.next_page_token;
        if next.is_none() {
            return Ok(files);
        }
    }
    let files_max = SORTED_PAGES_MAX * PAGE_FILES_MAX;
    let message = format!("more than {files_max} files cannot be sorted: list one folder, or leave out `orderBy`");
    Err(DriveError::invalid(message).into())
}

/// Returns one page of matching files, from one drive after the other. In a space, a token begins with the space's id
/// and a dot.
async fn page(
    api: &DriveApi,
    drives: &[Actor],
    query: &FileQuery,
    token: Option<&str>,
    limit: usize,
) -> Result<FileList> {
    let (space, mut within) = match token.and_then(|token| token.split_once('.')) {
        Some((space, within)) => (Some(UserId(space.parse().map_err(|_| invalid_token())?)), Some(within)),
        None => (None, token),
    };
    let first = match token {
        Some(_) => drives.iter().position(|actor| space_of(actor) == space).ok_or_else(invalid_token)?,
        None => 0,
    };
    let mut files = Vec::new();
    for actor in &drives[first..] {
        let prefix = space_of(actor).map_or_else(String::new, |space| format!("{}.", space.0));
        if files.len() >= limit {
            return Ok(FileList::new(files, Some(prefix)));
        }
        let token = within.take().filter(|within| !within.is_empty());
        let page = page_of_drive(api, actor, query, token, limit - files.len()).await?;
        files.extend(page.files);
        if let Some(next) = page.next_page_token {
            return Ok(FileList::new(files, Some(prefix + &next)));
        }
    }
    Ok(FileList::new(files, None))
}

/// Returns one page of matching files, in the drive's own order.
async fn page_of_drive(
    api: &DriveApi,
    actor: &Actor,
    query: &FileQuery,
    token: Option<&str>,
    limit: usize,
) -> Result<FileList> {
    let not_in_drive = || DriveError::not_found("the parent is not in this drive");
    let parent = match &query.parent {
        Some(id) => Some(At::Entry(file_id(id)?.entry_in(actor).ok_or_else(not_in_drive)?)),
        None => None,
    };
    if query.trashed == Some(true) {
        return list_trash(api, actor, query, parent.as_ref(), token, limit).await;
    }
    let page = match token {
        Some(token) => {
            let position = api.cursors_of(actor).open_for(actor.principal.user, token);
            let position = position.ok_or_else(invalid_token)?;
            api.drive().next_page(actor, position, limit).await?
        }
        None => {
            let folder = parent.clone().unwrap_or(At::Entry(EntryId::ROOT));
            let recursive = parent.is_none();
            api.drive().list(actor, folder, recursive, limit).await?
        }
    };
    let next = matches!(page.next.stage, Stage::Listing { .. })
        .then(|| api.cursors_of(actor).seal(actor.principal.user, &page.next));
    let parent_id = parent.map(|_| page.next.folder);
    let files = page.items.iter().filter_map(|item| match item {
        Item::Entry(entry) => Some(GoogleFile::new(actor, entry, parent_id)),
        Item::Removed { .. } => None,
    });
    let files = files.filter(|file| query.is_met(file)).collect();
    Ok(FileList::new(files, next))
}

/// Lists the trash, newest first. The token is the number of the last item on the previous page.
async fn list_trash(
    api: &DriveApi,
    actor: &Actor,
    query: &FileQuery,
    parent: Option<&At>,
    token: Option<&str>,
    limit: usize,
) -> Result<FileList> {
    let before = token.map(str::parse).transpose().map_err(|_| invalid_token())?;
    let owner = api.drive().as_owner(actor.clone(), MemberRole::Editor).await?;
    let mut items = api.drive().trash(&owner, before, limit + 1).await?;
    let has_more = items.len() > limit;
    items.truncate(limit);
    let next = if has_more { items.last().map(|last| last.seq.to_string()) } else { None };
    let was_in_parent = |item: &&TrashRecord| parent.is_none_or(|parent| *parent == At::Entry(item.parent));
    let files =
        items.iter().filter(|item| !item.purging).filter(was_in_parent).map(|item| GoogleFile::in_trash(actor, item));
    let files = files.filter(|file| query.is_met(file)).collect();
    Ok(FileList::new(files, next))
}
