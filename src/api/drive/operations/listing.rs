//! Lists a folder, and then its changes. One cursor leads through both.

use std::sync::LazyLock;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequestParts, Request, State};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use futures::Stream;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
use onggi_admission::{RequestSlot, WaitingSlot};
use onggi_cluster::metadata::tree::command::At;
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::feed::{Page, Position};
use onggi_web_middleware::error_json::ErrorJson;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::Instant;
use utoipa::{IntoParams, ToSchema};

use crate::annotations::annotate_page;
use crate::entry_json::EntryJson;
use crate::error::{DriveError, Result};
use crate::long_poll::{self, Waited};
use crate::request::{self, Document, OwnOrSharedDrive, Root};
use crate::router::DriveApi;

const PAGE_ENTRIES: usize = 500;

const PAGE_ENTRIES_MAX: usize = 2000;

const WAIT_SECONDS: u64 = 30;

const WAIT_SECONDS_MAX: u64 = 300;

static PROCESS_ID: LazyLock<u64> = LazyLock::new(rand::random);

#[derive(Deserialize, ToSchema)]
#[schema(as = ListFolder)]
pub struct List {
    /// Default: the root.
    #[serde(default)]
    path: String,
    /// Include everything below the folder.
    #[serde(default)]
    recursive: bool,
    #[schema(default = json!(PAGE_ENTRIES))]
    limit: Option<usize>,
}

#[derive(Serialize, ToSchema)]
pub struct PageJson {
    entries: Vec<EntryJson>,
    /// For the next page or, after the last one, for changes.
    cursor: String,
    has_more: bool,
    timeline: Timeline,
}

/// Shows a sync client that the drive has gone back to an earlier state: `store` changes, `version` falls, or
/// `/files/check_timeline` says so. A missing file has then not been deleted, and IDs and revisions may have been given out
/// again.
#[derive(Serialize, ToSchema)]
pub struct Timeline {
    /// The ID of the cluster.
    store: String,
    /// Rises with each change of the drive.
    version: u64,
    /// Distinguishes this version from a lost one with the same number. It is missing until the drive's first change at
    /// format level 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    stamp: Option<String>,
    /// Identifies the server process that has answered. No change is lost while one process keeps running.
    process: String,
}

/// List a folder
///
/// All pages show the state at the time of the first one. Later changes follow after the last page.
#[utoipa::path(
    post, path = "/files/list", tag = "listing", operation_id = "list_folder", params(Root), request_body = List,
    responses((status = 200, description = "A page.", body = PageJson)),
)]
pub async fn list(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<List>,
) -> Result<Json<PageJson>> {
    let page = api
        .drive()
        .list(&actor, request::at(&arguments.path)?, arguments.recursive, entries_max(arguments.limit))
        .await?;
    Ok(Json(page_json(&api, &actor, &page).await?))
}

#[derive(Deserialize, ToSchema)]
pub struct Continue {
    cursor: String,
    #[schema(default = json!(PAGE_ENTRIES))]
    limit: Option<usize>,
}

/// Get the next page of a listing, or changes
///
/// Apply entries in order: a file replaces what is at its path, a folder keeps its contents, `removed` deletes
/// everything at and below the path.
#[utoipa::path(
    post, path = "/files/list/continue", tag = "listing", params(Root), request_body = Continue,
    responses(
        (status = 200, description = "A page.", body = PageJson),
        (status = 410, description = "`cursor_reset`: list the folder again.", body = ErrorJson),
    ),
)]
pub async fn list_continue(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<Continue>,
) -> Result<Json<PageJson>> {
    let position = open_cursor(&api, &actor, &arguments.cursor)?;
    let page = api.drive().next_page(&actor, position, entries_max(arguments.limit)).await?;
    Ok(Json(page_json(&api, &actor, &page).await?))
}

/// The `timeline` of an earlier page.
#[derive(Deserialize, ToSchema)]
pub struct CheckTimeline {
    version: u64,
    stamp: String,
}

#[derive(Serialize, ToSchema)]
pub struct TimelineChecked {
    /// False if the drive has lost changes that the earlier page included.
    continues: bool,
}

/// Check that the drive has not gone back to before an earlier page
///
/// A restore or a recovery can discard changes, and later changes then get the same versions.
#[utoipa::path(
    post, path = "/files/check_timeline", tag = "listing", params(Root), request_body = CheckTimeline,
    responses((status = 200, description = "Whether the drive continues from that page.", body = TimelineChecked)),
)]
pub async fn check_timeline(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<CheckTimeline>,
) -> Result<Json<TimelineChecked>> {
    let stamp = u64::from_str_radix(&arguments.stamp, 16);
    let stamp = stamp.map_err(|_| DriveError::invalid("`stamp` must be that of a page's `timeline`"))?;
    Ok(Json(TimelineChecked { continues: api.drive().has_been_at(&actor, arguments.version, stamp).await? }))
}

#[derive(Serialize, ToSchema)]
pub struct LatestCursor {
    cursor: String,
}

/// Get a cursor for future changes only
#[utoipa::path(
    post, path = "/files/list/latest_cursor", tag = "listing", params(Root), request_body = List,
    responses((status = 200, description = "The cursor.", body = LatestCursor)),
)]
pub async fn latest_cursor(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<List>,
) -> Result<Json<LatestCursor>> {
    let position = api.drive().latest_position(&actor, request::at(&arguments.path)?, arguments.recursive).await?;
    Ok(Json(LatestCursor { cursor: api.cursors_of(&actor).seal(actor.principal.user, &position) }))
}

#[derive(Deserialize, ToSchema)]
pub struct Wait {
    cursor: String,
    /// In seconds.
    #[schema(default = json!(WAIT_SECONDS))]
    timeout: Option<u64>,
}

/// Wait for changes
///
/// Answers as soon as there are changes after the cursor, or after the timeout.
#[utoipa::path(
    post, path = "/files/wait", tag = "listing", params(Root), request_body = Wait,
    responses((status = 200, description = "Whether there are changes.", body = Waited)),
)]
pub async fn wait(
    State(api): State<DriveApi>,
    Extension(slot): Extension<RequestSlot>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<Wait>,
) -> Result<Response> {
    let position = open_cursor(&api, &actor, &arguments.cursor)?;
    let seconds = arguments.timeout.unwrap_or(WAIT_SECONDS).clamp(1, WAIT_SECONDS_MAX);
    let drive = api.drive().clone();
    let slot = slot.wait(actor.user())?;
    let waiting = async move {
        let _slot = slot;
        drive.wait_within(&actor, &position, Duration::from_secs(seconds)).await
    };
    Ok(long_poll::respond(waiting).await?)
}

fn entries_max(limit: Option<usize>) -> usize {
    limit.unwrap_or(PAGE_ENTRIES).clamp(1, PAGE_ENTRIES_MAX)
}

pub fn open_cursor(api: &DriveApi, actor: &Actor, cursor: &str) -> Result<Position> {
    api.cursors_of(actor).open_for(actor.principal.user, cursor).ok_or_else(|| Error::CursorReset.into())
}

async fn page_json(api: &DriveApi, actor: &Actor, page: &Page) -> Result<PageJson> {
    Ok(PageJson {
        entries: annotate_page(api, actor, page).await?,
        cursor: api.cursors_of(actor).seal(actor.principal.user, &page.next),
        has_more: page.has_more,
        timeline: Timeline {
            store: hex::encode(api.services().regions.cluster_id()),
            version: page.tree_version,
            stamp: page.tree_stamp.map(|stamp| format!("{stamp:016x}")),
            process: format!("{:016x}", *PROCESS_ID),
        },
    })
}

// `GET /files/events`: server-sent events, with a `change` whenever there are changes after the cursor. A slow client
// gets one event for many changes, and the stream ends when the client's credentials do.

/// The interval between keep-alive comments. Proxies and phones close connections that are silent for longer.
const COMMENT_INTERVAL: Duration = Duration::from_secs(25);

/// How often credentials are checked, so that events stop soon after they become invalid.
const CREDENTIAL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The longest duration of a stream. The client then reconnects, so that connections stay balanced over the nodes.
const STREAM_TIME_MAX: Duration = Duration::from_secs(15 * 60);

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct EventsQuery {
    cursor: String,
}

/// Follow changes as server-sent events
///
/// `event: change` with `data: {"cursor": …}` is sent whenever there are changes after the cursor. The stream ends
/// after 15 minutes at most: connect again.
#[utoipa::path(
    get, path = "/files/events", tag = "listing", params(Root, EventsQuery),
    responses((status = 200, description = "Events.", body = String, content_type = "text/event-stream")),
)]
pub async fn events(
    State(api): State<DriveApi>,
    Extension(slot): Extension<RequestSlot>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    request: Request,
) -> Result<Response> {
    let (head, _) = request.into_parts();
    let EventsQuery { cursor } = request::query(&head.uri)?;
    let position = open_cursor(&api, &actor, &cursor)?;
    // A cursor that is not valid is answered with an error, not with a stream that ends.
    api.drive().latest_position(&actor, At::Entry(position.folder), position.recursive).await?;
    let now = Instant::now();
    let slot = slot.wait(actor.user())?;
    let event_stream = ChangeEventStream {
        api,
        head,
        actor,
        position,
        last_sent_at: now,
        deadline: now + STREAM_TIME_MAX,
        _slot: slot,
    };
    let headers = [(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-store")];
    Ok((headers, Body::from_stream(stream(event_stream))).into_response())
}

struct ChangeEventStream {
    api: DriveApi,
    /// The request's head, which has the caller's credentials.
    head: Parts,
    actor: Actor,
    position: Position,
    last_sent_at: Instant,
    deadline: Instant,
    _slot: WaitingSlot,
}

fn stream(event_stream: ChangeEventStream) -> impl Stream<Item = std::result::Result<Bytes, !>> {
    futures::stream::unfold(event_stream, |mut event_stream| async move {
        let text = event_stream.next().await?;
        event_stream.last_sent_at = Instant::now();
        Some((Ok(Bytes::from(text)), event_stream))
    })
}

impl ChangeEventStream {
    /// Returns the next event or comment, or `None` after the time limit or an error. The client then connects again,
    /// and receives the error.
    async fn next(&mut self) -> Option<String> {
        while Instant::now() < self.deadline {
            let has_changed =
                self.api.drive().wait_within(&self.actor, &self.position, CREDENTIAL_CHECK_INTERVAL).await.ok()?;
            OwnOrSharedDrive::from_request_parts(&mut self.head, &self.api).await.ok()?;
            if has_changed {
                return self.change().await;
            }
            if self.last_sent_at.elapsed() >= COMMENT_INTERVAL {
                return Some(": still here\n\n".to_owned());
            }
        }
        None
    }

    async fn change(&mut self) -> Option<String> {
        let cursor = self.api.cursors_of(&self.actor).seal(self.actor.principal.user, &self.position);
        let at = At::Entry(self.position.folder);
        self.position = self.api.drive().latest_position(&self.actor, at, self.position.recursive).await.ok()?;
        Some(format!("event: change\ndata: {}\n\n", json!({ "cursor": cursor })))
    }
}
