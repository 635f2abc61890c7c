//! `/files/activity`, `/files/recent` and the operations on stars: what happened lately, and what a user has marked.

use axum::Json;
use axum::extract::State;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::tree::query::Action;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::annotations::{Authors, PlacedEntryJson, annotate_entries, author_of};
use crate::entry_json::{Done, EntryJson};
use crate::error::Result;
use crate::request::{self, Document, EntryReference, OwnDrive, OwnOrSharedDrive, Root};
use crate::router::DriveApi;
use crate::text_form;
use onggi_services::Error;
use onggi_services::drive::activity::{ActivityItem, ActivityPage};
use onggi_services::drive::shares::{StarPosition, is_visitor};

const PAGE_ENTRIES: usize = 100;
const PAGE_ENTRIES_MAX: usize = 2000;
const RECENT_FILES_MAX: usize = 200;

#[derive(Deserialize, ToSchema)]
pub struct ListActivity {
    /// Default: the root.
    #[serde(default)]
    path: String,
    /// Only files that are still there: the recent files.
    #[serde(default)]
    files_only: bool,
    #[schema(default = json!(PAGE_ENTRIES))]
    limit: Option<usize>,
    cursor: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct ActivityJson {
    events: Vec<EventJson>,
    /// `null` on the last page. Earlier pages may be empty.
    cursor: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct EventJson {
    action: EventAction,
    #[schema(format = DateTime)]
    time: String,
    entry: EntryJson,
    /// The name before it was `renamed`.
    former_name: Option<String>,
    /// `null` for a new folder, and if the account was deleted.
    author: Option<String>,
    /// `true` if a visitor of a link did it. `author` is then the owner of the link.
    #[serde(skip_serializing_if = "Option::is_none")]
    by_visitor: Option<bool>,
    device: Option<String>,
}

/// What happened to an entry.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum EventAction {
    Added,
    Changed,
    Restored,
    Renamed,
    Moved,
    MovedOut,
    Deleted,
}

/// List what happened below a folder, newest first
///
/// An entry appears once, with its last change. A folder that was moved, copied or deleted stands for its contents.
#[utoipa::path(
    post, path = "/files/activity", tag = "listing", params(Root), request_body = ListActivity,
    responses((status = 200, description = "A page.", body = ActivityJson)),
)]
pub async fn activity(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<ListActivity>,
) -> Result<Json<ActivityJson>> {
    let page = ActivityPage {
        before: parse_cursor(arguments.cursor)?,
        files_only: arguments.files_only,
        limit: limit(arguments.limit),
    };
    let (items, next) = api.drive().activity(&actor, request::at(&arguments.path)?, page).await?;
    let names = api.shares().names(items.iter().filter_map(|one| Some(one.author.as_ref()?.user)).collect()).await?;
    let event = |ActivityItem { action, time_ms, author: by, item }| {
        let (action, former_name) = match action {
            Action::Added => (EventAction::Added, None),
            Action::Changed => (EventAction::Changed, None),
            Action::Restored => (EventAction::Restored, None),
            Action::Renamed { from } => (EventAction::Renamed, from),
            Action::Moved => (EventAction::Moved, None),
            Action::MovedOut => (EventAction::MovedOut, None),
            Action::Deleted => (EventAction::Deleted, None),
        };
        let author = by.as_ref().and_then(|by| names.get(&by.user).cloned());
        let time = text_form::time(time_ms);
        let entry = EntryJson::from_item(&actor, &item);
        let by_visitor = by.as_ref().is_some_and(is_visitor).then_some(true);
        EventJson { action, time, entry, former_name, author, by_visitor, device: by.map(|by| by.device) }
    };
    Ok(Json(ActivityJson { events: items.into_iter().map(event).collect(), cursor: next.map(|seq| seq.to_string()) }))
}

#[derive(Deserialize, ToSchema)]
pub struct ListRecent {
    /// At most 200.
    #[schema(default = json!(PAGE_ENTRIES))]
    limit: Option<usize>,
}

#[derive(Serialize, ToSchema)]
pub struct RecentJson {
    items: Vec<RecentFileJson>,
}

#[derive(Serialize, ToSchema)]
struct RecentFileJson {
    #[serde(flatten)]
    file: PlacedEntryJson,
    #[schema(format = DateTime)]
    time: String,
}

/// List the files that changed last, newest first
///
/// The files are those of your drive, of your spaces, and those that are shared with you.
#[utoipa::path(
    post, path = "/files/recent", tag = "listing", request_body = ListRecent,
    responses((status = 200, description = "The files.", body = RecentJson)),
)]
pub async fn recent(
    State(api): State<DriveApi>,
    OwnDrive(actor): OwnDrive,
    Document(arguments): Document<ListRecent>,
) -> Result<Json<RecentJson>> {
    let files = api.shares().recent_files(&actor, limit(arguments.limit).min(RECENT_FILES_MAX)).await?;
    let users = files.iter().filter_map(|(_, file)| author_of(&file.entry.record)).collect();
    let authors = Authors::read(&api, &actor, users).await?;
    let mut items = Vec::with_capacity(files.len());
    for (time_ms, file) in files {
        items.push(RecentFileJson { file: authors.placed_json(file), time: text_form::time(time_ms) });
    }
    Ok(Json(RecentJson { items }))
}

#[derive(Deserialize, ToSchema)]
pub struct Star {
    #[serde(flatten)]
    entry: EntryReference,
    starred: bool,
}

/// Give an entry a star, or take it away
///
/// The star stays through moves, new revisions and the trash. Each member of a space or a share has their own stars.
#[utoipa::path(
    post, path = "/files/star", tag = "entries", params(Root), request_body = Star,
    responses((status = 200, description = "The entry is as asked.", body = Done)),
)]
pub async fn star(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(request): Document<Star>,
) -> Result<Json<Done>> {
    api.drive().star(&actor, request.entry.at()?, request.starred).await?;
    Ok(Json(Done {}))
}

#[derive(Deserialize, ToSchema)]
pub struct ListStarred {
    #[schema(default = json!(PAGE_ENTRIES))]
    limit: Option<usize>,
    cursor: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct StarredJson {
    entries: Vec<EntryJson>,
    /// `null` on the last page. Earlier pages may be empty.
    cursor: Option<String>,
}

/// List the entries that have a star
#[utoipa::path(
    post, path = "/files/list_starred", tag = "entries", params(Root), request_body = ListStarred,
    responses((status = 200, description = "A page.", body = StarredJson)),
)]
pub async fn list_starred(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<ListStarred>,
) -> Result<Json<StarredJson>> {
    let from = parse_cursor(arguments.cursor)?.map_or(EntryId::ROOT, EntryId);
    let (entries, next) = api.drive().starred(&actor, from, limit(arguments.limit)).await?;
    let entries = annotate_entries(&api, &actor, &entries).await?;
    Ok(Json(StarredJson { entries, cursor: next.map(|entry| entry.0.to_string()) }))
}

#[derive(Deserialize, ToSchema)]
pub struct ListSharedStarred {
    cursor: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct SharedStarredJson {
    items: Vec<PlacedEntryJson>,
    /// `null` on the last page. Earlier pages may be empty.
    cursor: Option<String>,
}

/// List your stars in all spaces and shares
#[utoipa::path(
    post, path = "/shared/starred", tag = "members", operation_id = "list_shared_starred",
    request_body = ListSharedStarred,
    responses((status = 200, description = "A page.", body = SharedStarredJson)),
)]
pub async fn list_shared_starred(
    State(api): State<DriveApi>,
    OwnDrive(actor): OwnDrive,
    Document(arguments): Document<ListSharedStarred>,
) -> Result<Json<SharedStarredJson>> {
    let numbers = arguments.cursor.as_deref().map(parse_numbers::<2>).transpose()?;
    let from = numbers.map(|[owner, entry]| StarPosition { owner: UserId(owner), entry: EntryId(entry) });
    let (starred, next) = api.shares().starred_in_shares(&actor, from).await?;
    let users = starred.iter().filter_map(|placed| author_of(&placed.entry.record)).collect();
    let authors = Authors::read(&api, &actor, users).await?;
    Ok(Json(SharedStarredJson {
        items: starred.into_iter().map(|placed| authors.placed_json(placed)).collect(),
        cursor: next.map(|StarPosition { owner, entry }| format!("{}-{}", owner.0, entry.0)),
    }))
}

/// Parses a cursor of several numbers, which are joined by hyphens.
pub(super) fn parse_numbers<const N: usize>(cursor: &str) -> Result<[u64; N]> {
    let numbers: Option<Vec<u64>> = cursor.splitn(N, '-').map(|text| text.parse().ok()).collect();
    Ok(numbers.and_then(|numbers| <[u64; N]>::try_from(numbers).ok()).ok_or(Error::CursorReset)?)
}

/// Parses a cursor. These cursors need no seal, because any number leads only to what the caller may see.
fn parse_cursor(cursor: Option<String>) -> Result<Option<u64>> {
    Ok(cursor.map(|text| text.parse().map_err(|_| Error::CursorReset)).transpose()?)
}

fn limit(requested: Option<usize>) -> usize {
    requested.unwrap_or(PAGE_ENTRIES).clamp(1, PAGE_ENTRIES_MAX)
}
