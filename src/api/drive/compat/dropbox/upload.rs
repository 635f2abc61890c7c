//! `files/upload`, and the `CommitInfo` that all uploads have.

use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use futures::{StreamExt, TryStreamExt};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, HeaderValue};
use onggi_cluster::metadata::outcome::EntryChanged;
use onggi_cluster::metadata::tree::command::WriteMode;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::compat::dropbox::argument::{Argument, in_header};
use crate::compat::dropbox::entries;
use crate::compat::dropbox::namespaces::Namespace;
use crate::compat::dropbox::route_error::{self, Result, RouteError, tag, tagged, write_error};
use crate::compat::dropbox::upload_session::{Finish, create, finish_one, kind};
use crate::error::DriveError;
use crate::file_metadata::content_hash;
use crate::router::DriveApi;
use crate::{request, text_form};
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::attributes::Attributes;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::name;
use onggi_services::drive::new_file::{FileClaims, FileTarget};
use onggi_services::error::Digest;

/// Where and how to store a file (`CommitInfo`).
#[derive(Debug, Deserialize)]
pub struct Commit {
    path: String,
    #[serde(default)]
    mode: Option<Mode>,
    #[serde(default)]
    autorename: bool,
    client_modified: Option<String>,
    /// Whether the same contents are a conflict, too.
    #[serde(default)]
    strict_conflict: bool,
    /// Only in `files/upload`.
    content_hash: Option<String>,
}

/// Clients may send a union member without a value as a bare tag.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Mode {
    Bare(String),
    Tagged {
        #[serde(rename = ".tag")]
        tag: String,
        update: Option<String>,
    },
}

impl Commit {
    pub fn target(&self) -> std::result::Result<FileTarget, DriveError> {
        let mode = match &self.mode {
            None => WriteMode::Add,
            Some(Mode::Bare(tag) | Mode::Tagged { tag, update: None }) if tag == "add" => WriteMode::Add,
            Some(Mode::Bare(tag) | Mode::Tagged { tag, update: None }) if tag == "overwrite" => WriteMode::Overwrite,
            Some(Mode::Tagged { tag, update: Some(rev) }) if tag == "update" => {
                WriteMode::Update { rev: entries::rev_number(rev)? }
            }
            Some(_) => return Err(DriveError::invalid("`mode` must be add, overwrite, or update with a rev")),
        };
        if self.strict_conflict && self.autorename {
            return Err(DriveError::invalid("`strict_conflict` and `autorename` cannot be combined"));
        }
        let path = name::tree_path(&self.path)?;
        let invalid_time = || DriveError::invalid("`client_modified` must be a time like 2026-11-22T20:00:00Z");
        let client_modified_ms = match &self.client_modified {
            Some(text) => Some(text_form::parse_time(text).ok_or_else(invalid_time)?),
            None => None,
        };
        Ok(FileTarget {
            path,
            revises: None,
            mode,
            autorename: self.autorename,
            client_modified_ms,
            media_type: None,
            attributes: Attributes::default(),
        })
    }

    /// Fails if the file already had these contents and the client has set `strict_conflict`. `target` is the target as
    /// requested.
    pub fn check_strict_conflict(
        &self,
        target: &FileTarget,
        changed: &EntryChanged,
    ) -> std::result::Result<(), DriveError> {
        let head = changed.entry.file().map(|file| file.head.rev);
        let is_expected_overwrite = match target.mode {
            WriteMode::Add => false,
            WriteMode::Update { rev } => Some(rev) == head,
            WriteMode::Overwrite | WriteMode::Replace(_) => true,
        };
        if !self.strict_conflict || !changed.unchanged || is_expected_overwrite {
            return Ok(());
        }
        Err(DriveError::conflict("exists", "the file already has these contents").with("what", "file"))
    }
}

pub async fn upload(State(api): State<DriveApi>, Namespace(actor): Namespace, request: Request) -> Result<Json<Value>> {
    let (head, body) = request.into_parts();
    let arguments: Commit = in_header(&head)?;
    let target = arguments.target().map_err(|error| path_failed(error, ""))?;
    let claims = FileClaims {
        bytes: request::content_length(&head.headers),
        content_hash: arguments.content_hash.as_deref().map(content_hash).transpose()?,
        md5: None,
    };
    let stored = api.drive().put_file(&actor, target.clone(), claims, request::pieces(body)).await;
    let changed = stored.map_err(|error| upload_failed(error, ""))?;
    arguments.check_strict_conflict(&target, &changed).map_err(|error| path_failed(error, ""))?;
    Ok(Json(route_error::entry_metadata(&actor, &Entry::from(changed))))
}

pub fn upload_failed(error: Error, session: &str) -> RouteError {
    if matches!(error, Error::DigestMismatch(Digest::ContentHash)) {
        return RouteError::Tagged(tag("content_hash_mismatch"));
    }
    path_failed(error.into(), session)
}

/// Converts a write error to Dropbox's `UploadWriteFailed`.
fn path_failed(error: DriveError, session: &str) -> RouteError {
    match write_error(&error) {
        Some(reason) => RouteError::Tagged(json!({ ".tag": "path", "reason": reason, "upload_session_id": session })),
        None => RouteError::Other(error),
    }
}

// `files/upload_session/start_batch` and `finish_batch_v2`: many small files, with a result for each.

/// The most sessions in a batch, as in Dropbox.
const BATCH_MAX: u64 = 1000;

/// The most sessions that are processed concurrently. Each waits for the disk, and one sync serves all that are
/// waiting.
const CONCURRENT_SESSIONS_MAX: usize = 64;

#[derive(Deserialize)]
pub struct StartBatch {
    num_sessions: u64,
    #[serde(default)]
    session_type: Value,
}

pub async fn start_batch(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<StartBatch>,
) -> Result<Json<Value>> {
    if !(1..=BATCH_MAX).contains(&arguments.num_sessions) {
        return Err(DriveError::invalid(format!("a batch has 1 to {BATCH_MAX} sessions")).into());
    }
    let begin = |_| create(&api, &actor, kind(&arguments.session_type));
    let sessions = futures::stream::iter(0..arguments.num_sessions).map(begin).buffered(CONCURRENT_SESSIONS_MAX);
    let sessions: Vec<String> = sessions.map_ok(|session| session.to_string()).try_collect().await?;
    Ok(Json(json!({ "session_ids": sessions })))
}

#[derive(Deserialize)]
pub struct FinishBatch {
    entries: Vec<Finish>,
}

/// Finishes several sessions. If one upload fails, the others are still finished.
pub async fn finish_batch(
    State(api): State<DriveApi>,
    Namespace(actor): Namespace,
    Argument(arguments): Argument<FinishBatch>,
) -> Result<Json<Value>> {
    let finish = |finish| finish_batch_entry(&api, &actor, finish);
    let entries = futures::stream::iter(arguments.entries).map(finish).buffered(CONCURRENT_SESSIONS_MAX);
    let entries: Vec<Value> = entries.try_collect().await?;
    Ok(Json(json!({ "entries": entries })))
}

async fn finish_batch_entry(api: &DriveApi, actor: &Actor, finish: Finish) -> Result<Value> {
    let empty_body_headers = HeaderMap::from_iter([(CONTENT_LENGTH, HeaderValue::from_static("0"))]);
    match finish_one(api, actor, &finish, &empty_body_headers, Body::empty()).await {
        Ok(mut metadata) => {
            metadata[".tag"] = json!("success");
            Ok(metadata)
        }
        Err(failure) => match failure.into_finish_error() {
            RouteError::Tagged(error) => Ok(tagged("failure", error)),
            fault => Err(fault),
        },
    }
}
