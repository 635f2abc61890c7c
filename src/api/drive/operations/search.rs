//! `/files/search`: finds entries by words in their names, by their kind and by their date.

pub mod contents;
pub mod encoding;
pub mod text;

use axum::Json;
use axum::extract::State;
use onggi_cluster::metadata::tree::EntryRecord;
use onggi_formats::reason::Reason;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::annotations::annotate_entries;
use crate::entry_json::EntryJson;
use crate::error::{DriveError, Result};
use crate::request::{self, Document, OwnOrSharedDrive, Root};
use crate::router::DriveApi;
use crate::{file_metadata, text_form};
use onggi_services::drive::search::Search as NameSearch;

const PAGE_ENTRIES: usize = 100;
const PAGE_ENTRIES_MAX: usize = 2000;
/// Parts of the media types of office programs and books.
const DOCUMENTS: [&str; 8] =
    ["officedocument", "opendocument", "msword", "ms-excel", "ms-powerpoint", "hwp", "/rtf", "/epub"];

/// A `document` is a text or a file of an office program.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = EntryKind)]
enum Kind {
    Folder,
    Image,
    Video,
    Audio,
    Pdf,
    Document,
}

#[derive(Deserialize, ToSchema)]
pub struct Search {
    /// Words, and phrases in quotes, that must all be in the name. It may be empty if there is another condition.
    query: String,
    /// The folder to search. Default: the root.
    #[serde(default)]
    path: String,
    /// Default: any kind.
    #[serde(default)]
    kinds: Vec<Kind>,
    /// Both times are compared with `client_modified`, or else `modified`, or with `created` of a folder.
    #[schema(format = DateTime)]
    modified_from: Option<String>,
    #[schema(format = DateTime)]
    modified_before: Option<String>,
    #[schema(default = json!(PAGE_ENTRIES))]
    limit: Option<usize>,
    /// For the next page of the same search.
    cursor: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct Found {
    /// A page may be empty although more follow.
    entries: Vec<EntryJson>,
    has_more: bool,
    cursor: Option<String>,
}

/// Search by words in names, by kind and by date
#[utoipa::path(
    post, path = "/files/search", tag = "listing", params(Root), request_body = Search,
    responses((status = 200, description = "The entries that match.", body = Found)),
)]
pub async fn search(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<Search>,
) -> Result<Json<Found>> {
    let from = time(arguments.modified_from)?;
    let before = time(arguments.modified_before)?;
    if arguments.query.trim().is_empty() && arguments.kinds.is_empty() && from.or(before).is_none() {
        return Err(DriveError::invalid(Reason::QueryEmpty.message("`query` must have one or more words")));
    }
    let filter = condition(arguments.kinds, from, before);
    let limit = arguments.limit.unwrap_or(PAGE_ENTRIES).clamp(1, PAGE_ENTRIES_MAX);
    // The cursor is a path below the folder, so a forged one finds nothing else.
    let search = NameSearch { words: arguments.query, extensions: Vec::new(), after: arguments.cursor, limit };
    let found = api.drive().search_where(&actor, request::at(&arguments.path)?, search, filter).await?;
    let entries = annotate_entries(&api, &actor, &found.entries).await?;
    Ok(Json(Found { entries, has_more: found.next.is_some(), cursor: found.next }))
}

fn condition(mut kinds: Vec<Kind>, from: Option<u64>, before: Option<u64>) -> impl Fn(&str, &EntryRecord) -> bool {
    let times = from.unwrap_or(0)..before.unwrap_or(u64::MAX);
    kinds.sort_by_key(|kind| *kind as u8);
    kinds.dedup();
    move |name: &str, record: &EntryRecord| {
        let head = record.file().map(|file| &file.head);
        let modified_ms = head.map_or(record.created_ms, |head| head.client_modified_ms.unwrap_or(head.modified_ms));
        times.contains(&modified_ms)
            && (kinds.is_empty() || kind(name, record).is_some_and(|entry_kind| kinds.contains(&entry_kind)))
    }
}

fn time(text: Option<String>) -> Result<Option<u64>> {
    let invalid_time = || {
        DriveError::invalid(
            Reason::InvalidModifiedTime
                .message("`modified_from` and `modified_before` are times like 2026-11-22T20:00:00Z"),
        )
    };
    text.map(|text| text_form::parse_time(&text).ok_or_else(invalid_time)).transpose()
}

fn kind(name: &str, record: &EntryRecord) -> Option<Kind> {
    let Some(file) = record.file() else { return Some(Kind::Folder) };
    let media_type = file_metadata::media_type(file.head.headers.content_type.as_deref(), name);
    match media_type.split_once('/')? {
        ("image", _) => Some(Kind::Image),
        ("video", _) => Some(Kind::Video),
        ("audio", _) => Some(Kind::Audio),
        ("application", "pdf") => Some(Kind::Pdf),
        ("text", _) => Some(Kind::Document),
        _ => DOCUMENTS.iter().any(|part| media_type.contains(part)).then_some(Kind::Document),
    }
}
