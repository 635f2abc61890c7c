//! `files/list_folder`, and the routes that take its cursor.

use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use axum::{Extension, Json};
use http::StatusCode;
use onggi_admission::RequestSlot;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::tree::command::At;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::feed::{Item, Page, Position};
use onggi_services::drive::search::{Matches, Search};
use onggi_services::{CredentialCheck, Error};
use onggi_web_middleware::auth::AuthError;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::compat::dropbox::argument::{Argument, at};
use crate::compat::dropbox::namespaces::Namespace;
use crate::compat::dropbox::route_error::{self, Result, RouteError, lookup, tag, tagged};
use crate::compat::spaces::{self, space_of};
use crate::error::DriveError;
use crate::long_poll;
use crate::router::DriveApi;

const PAGE_ENTRIES: usize = 500;

const PAGE_ENTRIES_MAX: usize = 2000;

const WAIT_SECONDS: u64 = 30;

const WAIT_SECONDS_MAX: u64 = 480;

#[derive(Deserialize)]
pub struct ListFolder {
    path: String,
    #[serde(default)]
    recursive: bool,
    limit: Option<usize>,
}

pub async fn list_folder(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<ListFolder>,
) -> Result<Json<Value>> {
    let at = at(&actor, &arguments.path).map_err(lookup("path"))?;
    let limit = arguments.limit.unwrap_or(PAGE_ENTRIES).clamp(1, PAGE_ENTRIES_MAX);
    let page = api.drive().list(&actor, at, arguments.recursive, limit).await;
    page_json(&api, &actor, page.map_err(DriveError::from).map_err(lookup("path"))?).await
}

#[derive(Deserialize)]
pub struct Continue {
    cursor: String,
}

pub async fn list_folder_continue(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<Continue>,
) -> Result<Json<Value>> {
    let cursor = open_cursor(&api, &arguments.cursor).ok_or_else(reset)?;
    if (cursor.user, cursor.space) != (actor.user(), space_of(&actor)) {
        return Err(reset());
    }
    match api.drive().next_page(&actor, cursor.position, PAGE_ENTRIES).await {
        Ok(page) => page_json(&api, &actor, page).await,
        Err(Error::CursorReset) => Err(reset()),
        Err(error) => Err(lookup("path")(error.into())),
    }
}

pub async fn get_latest_cursor(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<ListFolder>,
) -> Result<Json<Value>> {
    let at = at(&actor, &arguments.path).map_err(lookup("path"))?;
    let latest = api.drive().latest_position(&actor, at, arguments.recursive).await;
    let position = latest.map_err(DriveError::from).map_err(lookup("path"))?;
    Ok(Json(json!({ "cursor": seal_cursor(&api, &actor, &position) })))
}

#[derive(Deserialize)]
pub struct Longpoll {
    cursor: String,
    timeout: Option<u64>,
}

/// Waits for changes after a cursor. The SDKs do not authenticate this request. The cursor, which nobody else can
/// create, is the proof, and the response reveals only one bit. A former member of a space does not get even that.
pub async fn longpoll(
    State(api): State<DriveApi>,
    Extension(slot): Extension<RequestSlot>,
    Argument(arguments): Argument<Longpoll>,
) -> Result<Response> {
    let FeedCursor { user, space, position } = open_cursor(&api, &arguments.cursor).ok_or_else(reset)?;
    let timeout = Duration::from_secs(arguments.timeout.unwrap_or(WAIT_SECONDS).clamp(1, WAIT_SECONDS_MAX));
    let member = match space {
        Some(space) => Some(enter_unauthenticated(&api, user, space).await?),
        None => None,
    };
    let drive = api.drive().clone();
    let slot = slot.wait(user).map_err(DriveError::from)?;
    let waiting = async move {
        let _slot = slot;
        match member {
            Some(member) => drive.wait_within(&member, &position, timeout).await,
            None => drive.wait(user, &position, timeout).await,
        }
    };
    long_poll::respond(waiting).await.map_err(|error| reset_if_not_found(error.into()))
}

/// Returns the holder of a cursor as a member of its space.
async fn enter_unauthenticated(api: &DriveApi, user: UserId, space: UserId) -> Result<Actor> {
    let principal = api.accounts().principal(user, CredentialCheck::none()).await;
    let principal = principal.map_err(|error| DriveError::from(AuthError(error)))?.ok_or_else(reset)?;
    spaces::enter(api, Actor::new(principal, String::new()), Some(space)).await.map_err(reset_if_not_found)
}

fn reset() -> RouteError {
    RouteError::Tagged(tag("reset"))
}

fn reset_if_not_found(error: DriveError) -> RouteError {
    if error.status == StatusCode::NOT_FOUND { reset() } else { error.into() }
}

/// A position in the feed, and the user who got it.
struct FeedCursor {
    user: UserId,
    /// `None` in the user's own drive.
    space: Option<UserId>,
    position: Position,
}

/// Seals a cursor. That of a space also names the member, because `longpoll` has no other way to know them.
fn seal_cursor(api: &DriveApi, actor: &Actor, position: &Position) -> String {
    let cursor = api.cursors_of(actor).seal(actor.principal.user, position);
    match &actor.member {
        Some(member) => api.member_cursors().seal(format!("{} {cursor}", member.user.0).as_bytes()),
        None => cursor,
    }
}

fn open_cursor(api: &DriveApi, text: &str) -> Option<FeedCursor> {
    if let Some((user, position)) = api.cursors().open(text) {
        return Some(FeedCursor { user, space: None, position });
    }
    let opened = String::from_utf8(api.member_cursors().open(text)?).ok()?;
    let (member, cursor) = opened.split_once(' ')?;
    let (space, position) = api.shared_cursors().open(cursor)?;
    Some(FeedCursor { user: UserId(member.parse().ok()?), space: Some(space), position })
}

/// Returns a page as JSON. Every file needs its content hash, because Maestral mistakes a file without one for a
/// deletion, and deletes it.
async fn page_json(api: &DriveApi, actor: &Actor, mut page: Page) -> Result<Json<Value>> {
    let entries = page.items.iter_mut().filter_map(|item| match item {
        Item::Entry(entry) => Some(entry),
        Item::Removed { .. } => None,
    });
    api.drive().fill_content_hashes(actor, entries).await?;
    Ok(Json(json!({
        "entries": page.items.iter().map(|item| route_error::item_metadata(actor, item)).collect::<Vec<_>>(),
        "cursor": seal_cursor(api, actor, &page.next),
        "has_more": page.has_more,
    })))
}

const MATCHES: usize = 100;

const MATCHES_MAX: usize = 1000;

#[derive(Deserialize)]
pub struct SearchArgument {
    query: String,
    #[serde(default)]
    options: Option<Options>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Options {
    path: Option<String>,
    max_results: Option<usize>,
    file_extensions: Option<Vec<String>>,
}

/// The state of a search between two pages.
#[derive(Deserialize, Serialize)]
struct Cursor {
    user: u64,
    folder: u64,
    words: String,
    #[serde(default)]
    extensions: Vec<String>,
    after: Option<String>,
    limit: usize,
}

pub async fn search(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<SearchArgument>,
) -> Result<Json<Value>> {
    let options = arguments.options.unwrap_or_default();
    let at = at(&actor, options.path.as_deref().unwrap_or("")).map_err(lookup("path"))?;
    let folder = api.drive().entry(&actor, at).await.map_err(DriveError::from).map_err(lookup("path"))?.record.id;
    let limit = options.max_results.unwrap_or(MATCHES).clamp(1, MATCHES_MAX);
    let extensions = options.file_extensions.unwrap_or_default();
    let user = actor.principal.user.0;
    let search = Cursor { user, folder: folder.0, words: arguments.query, extensions, after: None, limit };
    page(&api, &actor, search).await
}

#[derive(Deserialize)]
pub struct SearchContinue {
    cursor: String,
}

pub async fn search_continue(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<SearchContinue>,
) -> Result<Json<Value>> {
    let opened = api.searches().open(&arguments.cursor).and_then(|bytes| serde_json::from_slice::<Cursor>(&bytes).ok());
    let own_cursor = opened.filter(|cursor| UserId(cursor.user) == actor.principal.user);
    let invalid_cursor = || RouteError::Tagged(tagged("invalid_argument", json!("the cursor is not valid")));
    page(&api, &actor, own_cursor.ok_or_else(invalid_cursor)?).await
}

async fn page(api: &DriveApi, actor: &Actor, cursor: Cursor) -> Result<Json<Value>> {
    let search = Search {
        words: cursor.words.clone(),
        extensions: cursor.extensions.clone(),
        after: cursor.after.clone(),
        limit: cursor.limit,
    };
    let found = api.drive().search(actor, At::Entry(EntryId(cursor.folder)), search).await;
    let Matches { mut entries, next } = found.map_err(DriveError::from).map_err(lookup("path"))?;
    api.drive().fill_content_hashes(actor, &mut entries).await?;
    let matches: Vec<Value> = entries
        .iter()
        .map(|entry| json!({ "metadata": { ".tag": "metadata", "metadata": route_error::entry_metadata(actor, entry) } }))
        .collect();
    let mut page = json!({ "matches": matches, "has_more": next.is_some() });
    if next.is_some() {
        let cursor = serde_json::to_vec(&Cursor { after: next, ..cursor }).unwrap_or_default();
        page["cursor"] = json!(api.searches().seal(&cursor));
    }
    Ok(Json(page))
}
