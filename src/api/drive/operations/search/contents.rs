//! `/files/search_contents`: finds files by the words in them.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use http::StatusCode;
use onggi_formats::reason::Reason;
use onggi_services::drive::contents::lookup::{ContentSearchRequest, Hit, Rank};
use onggi_services::drive::contents::{ContentSearch, Query};
use onggi_services::drive::name::{QUERY, QUERY_WORDS};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::annotations::Annotations;
use crate::entry_json::EntryJson;
use crate::error::{DriveError, Result};
use crate::operations::search::{Kind, condition, time};
use crate::request::{self, Document, OwnOrSharedDrive, Root};
use crate::router::DriveApi;

const PAGE_HITS: usize = 20;
const PAGE_HITS_MAX: usize = 100;

#[derive(Deserialize, ToSchema)]
pub struct SearchContents {
    /// Words, and phrases in quotes, that must all be in the file.
    query: String,
    /// The folder to search. Without it and without `root`: your drive, and all that is shared with you.
    path: Option<String>,
    /// Default: any kind.
    #[serde(default)]
    kinds: Vec<Kind>,
    /// Both times are compared with `client_modified`, or else `modified`.
    #[schema(format = DateTime)]
    modified_from: Option<String>,
    #[schema(format = DateTime)]
    modified_before: Option<String>,
    /// At most 100.
    #[schema(default = json!(PAGE_HITS))]
    limit: Option<usize>,
    /// For the next page of the same search.
    cursor: Option<String>,
    /// Wait up to 2 s for the lines of PDFs, office files, HTML and mail whose text is not in the server's memory.
    #[serde(default)]
    wait_for_context: bool,
}

#[derive(Serialize, ToSchema)]
pub struct FoundContents {
    /// By `modified`, newest first. A page may be empty although more follow.
    hits: Vec<HitJson>,
    has_more: bool,
    cursor: Option<String>,
    /// Files that are no hits, but that were not read to their end and so may have the words. Only the first page names
    /// them, and only the five newest.
    partly_searched: Vec<HitJson>,
    /// Some of the files are not indexed yet, so a later search may find more.
    indexing: bool,
}

#[derive(Serialize, ToSchema)]
pub struct HitJson {
    entry: EntryJson,
    /// The shared folder or file to which the entry's path is relative. `null` in your own drive.
    root: Option<String>,
    /// The line that matches best, as plain text. `null` if the file was not read: see `wait_for_context`.
    context: Option<String>,
}

/// Search by words in the contents of files
///
/// The answer is 501 if the setting `drive.search_contents` is off.
#[utoipa::path(
    post, path = "/files/search_contents", tag = "listing", params(Root), request_body = SearchContents,
    responses((status = 200, description = "The files that have all words.", body = FoundContents)),
)]
pub async fn search_contents(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<SearchContents>,
) -> Result<Json<FoundContents>> {
    let contents = content_search(&api)?;
    QUERY.check(&arguments.query).and(QUERY_WORDS.check(&arguments.query)).map_err(onggi_services::Error::from)?;
    // The cursor is a place in the order of hits, so a forged one finds nothing else.
    let rank = |cursor: &str| Rank::parse(cursor).ok_or_else(|| DriveError::invalid("`cursor` is not of a search"));
    let search_request = ContentSearchRequest {
        query: Query::new(&arguments.query),
        folder: arguments.path.as_deref().map(request::at).transpose()?,
        filter: Arc::new(condition(arguments.kinds, time(arguments.modified_from)?, time(arguments.modified_before)?)),
        after: arguments.cursor.as_deref().map(rank).transpose()?,
        limit: arguments.limit.unwrap_or(PAGE_HITS).clamp(1, PAGE_HITS_MAX),
        waits_for_context: arguments.wait_for_context,
    };
    let found = contents.search(api.services(), &actor, search_request).await?;
    let hits = hits_json(&api, found.hits).await?;
    let cursor = found.next.map(Rank::text);
    let partly_searched = hits_json(&api, found.partly_searched).await?;
    Ok(Json(FoundContents { hits, has_more: cursor.is_some(), cursor, partly_searched, indexing: found.is_indexing }))
}

pub(super) fn content_search(api: &DriveApi) -> Result<&ContentSearch> {
    api.contents().ok_or_else(|| {
        let message =
            Reason::ContentSearchOff.message("this server does not search contents: `drive.search_contents` is off");
        DriveError::new(StatusCode::NOT_IMPLEMENTED, "not_implemented", message)
    })
}

/// Returns the hits with their authors and comment counts, which are read once for each drive.
async fn hits_json(api: &DriveApi, hits: Vec<Hit>) -> Result<Vec<HitJson>> {
    let mut by_owner = BTreeMap::new();
    for hit in &hits {
        by_owner.entry(hit.actor.principal.user).or_insert_with(|| (&hit.actor, Vec::new())).1.push(&hit.entry);
    }
    let mut annotations = BTreeMap::new();
    for (owner, (actor, entries)) in by_owner {
        annotations.insert(owner, Annotations::read(api, actor, entries).await?);
    }
    let hit_json = |Hit { actor, entry, context }| HitJson {
        entry: annotations[&actor.principal.user].entry_json(&actor, &entry),
        root: request::root_of(&actor),
        context,
    };
    Ok(hits.into_iter().map(hit_json).collect())
}
