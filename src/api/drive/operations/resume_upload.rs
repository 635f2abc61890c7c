//! `PUT /files/upload/{session}`: receives the next piece of an upload, or reports its progress (Google, "Perform a
//! resumable upload"). This module decides whether a request is a piece, a query or the end. Until the upload is
//! complete, the response is 308 with the stored range.

use std::ops::RangeInclusive;

use axum::Json;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, HeaderValue, RANGE};
use http::{HeaderMap, StatusCode};
use onggi_cluster::id::UploadId;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::SessionKind;
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::content_hash::BLOCK_BYTES;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::session::{Appended, Piece, Pieces, Session};
use onggi_web_middleware::error_json::ErrorJson;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::compat::google::google_metadata::FileResource;
use crate::entry_json::EntryJson;
use crate::error::{DriveError, Result};
use crate::file_metadata::{self, FileMetadata};
use crate::request::{self, Document, EntryReference, OwnOrSharedDrive, Root};
use crate::router::DriveApi;
use crate::text_form::{self, UploadRange, stored_range};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ModeOverride {
    /// `add` or `overwrite`, instead of the mode given at the beginning.
    mode: Option<String>,
}

/// Send the next piece of an upload, or query its progress
///
/// Google's protocol. Without a `Content-Range`, the body is the whole file. `bytes */N` queries the progress, and
/// completes the upload if everything is stored. For a `parallel` upload, the response to a piece only tells whether it
/// was the last missing one: `GET` lists what is stored.
#[utoipa::path(
    put, path = "/files/upload/{session}", tag = "uploads",
    params(
        Root,
        ("session" = String, Path), ModeOverride,
        ("Content-Range" = Option<String>, Header, description = "`bytes FIRST-LAST/TOTAL`; `*` for an unknown total."),
    ),
    request_body(content(("application/octet-stream"))),
    responses(
        (status = 200, description = "The file: the upload is complete.", body = FileResource),
        (
            status = 308, description = "Continue after the stored bytes.",
            headers(("Range" = String, description = "`bytes=0-LAST`: the stored bytes. Missing if there are none.")),
        ),
        (status = 409, description = "`incorrect_offset` with `expected_offset`.", body = ErrorJson),
    ),
)]
pub async fn resume_upload(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Path(session): Path<String>,
    request: Request,
) -> Result<Response> {
    let mut session = open(&api, &actor, &session).await?;
    if let ModeOverride { mode: Some(mode) } = request::query(request.uri())? {
        session.details.mode = FileMetadata { mode: Some(mode), ..FileMetadata::default() }.mode()?;
    }
    Ok(resume(&api, &actor, session, request).await?.into_upload_response(&actor))
}

/// The progress of an upload after a request.
pub enum Progress {
    Finished(Box<Entry>),
    Incomplete { received: u64 },
}

impl Progress {
    pub fn into_upload_response(self, actor: &Actor) -> Response {
        match self {
            Self::Finished(entry) => Json(FileResource::new(actor, &entry)).into_response(),
            Self::Incomplete { received } => incomplete(received),
        }
    }
}

pub async fn resume(api: &DriveApi, actor: &Actor, session: Session, request: Request) -> Result<Progress> {
    let (head, body) = request.into_parts();
    if let Some(finished) = session.finished() {
        request::discard(body).await;
        return Ok(Progress::Finished(Box::new(finished.into())));
    }
    let requested_range = upload_range(&head.headers)?;
    let (first, last, total) = match requested_range {
        UploadRange::Query { total } => return finish_if_whole(api, actor, session, total).await,
        UploadRange::Piece { first, last, total } => {
            let bytes = last - first + 1;
            if request::content_length(&head.headers).is_some_and(|length| length != bytes) {
                return Err(DriveError::invalid("Content-Length does not match Content-Range"));
            }
            (first, last, total)
        }
    };
    if let (Some(declared), Some(total)) = (session.record.bytes, total)
        && declared != total
    {
        return Err(DriveError::conflict(
            "size_mismatch",
            format!("the upload began with a declared size of {declared} bytes"),
        ));
    }
    if session.record.kind == SessionKind::Concurrent && session.record.closed {
        // The upload accepts no more pieces, but its file is not created yet.
        request::discard(body).await;
        return finish_if_whole(api, actor, session, total).await;
    }
    let (session, end) = append(api, actor, session, first..=last, request::pieces(body)).await?;
    // Without a declared size, a file in a single request is as long as the body.
    let is_whole_file = !head.headers.contains_key(CONTENT_RANGE);
    let total = if is_whole_file { Some(end) } else { total };
    finish_if_whole(api, actor, session, total).await
}

/// Stores bytes at `range` of the file. Returns the updated session and the offset at which the bytes ended, which may
/// not be known in advance.
pub async fn append(
    api: &DriveApi,
    actor: &Actor,
    session: Session,
    range: RangeInclusive<u64>,
    pieces: Pieces,
) -> Result<(Session, u64)> {
    if session.record.kind == SessionKind::Concurrent {
        check_alignment(&session, &range)?;
    }
    let after = range.end() + 1;
    // Without a Content-Length, the end of the range is unknown.
    let bytes = if after < u64::MAX { Some(after - range.start()) } else { None };
    let end = match api.drive().append(actor, &session, Piece::new(*range.start(), bytes, pieces)).await {
        // Another request brought the last missing piece, so this piece is already stored.
        Err(Error::Refused(Refusal::SessionClosed)) if session.record.kind == SessionKind::Concurrent => after,
        Err(error) => return Err(error.into()),
        Ok(Appended { body_error: Some(error), .. }) => return Err(error.into()),
        Ok(Appended { body_error: None, end, .. }) => end,
    };
    let record = api.drive().session(actor, session.record.session).await?.record;
    Ok((Session { record, ..session }, end))
}

/// Checks that a parallel piece begins and ends at block boundaries of the content hash, or at the end of the file.
fn check_alignment(session: &Session, range: &RangeInclusive<u64>) -> Result<()> {
    let is_boundary = |at: u64| at.is_multiple_of(BLOCK_BYTES) || Some(at) == session.record.bytes;
    let is_within = session.record.bytes.is_some_and(|bytes| *range.end() < bytes);
    if is_boundary(*range.start()) && is_within && is_boundary(range.end() + 1) {
        Ok(())
    } else {
        Err(DriveError::invalid(format!(
            "pieces of a `parallel` upload must begin and end at multiples of {BLOCK_BYTES} bytes, or at its end"
        )))
    }
}

/// Parses the `Content-Range`. Without one, the body is the whole file.
fn upload_range(headers: &HeaderMap) -> Result<UploadRange> {
    match request::text(headers, CONTENT_RANGE.as_str()) {
        Some(text) => UploadRange::parse(text)
            .ok_or_else(|| DriveError::invalid("Content-Range must be `bytes first-last/total` or `bytes */total`")),
        None => match request::content_length(headers) {
            Some(0) => Ok(UploadRange::Query { total: Some(0) }),
            length => Ok(UploadRange::Piece {
                first: 0,
                last: length.map_or(u64::MAX - 1, |length| length - 1),
                total: length,
            }),
        },
    }
}

pub async fn finish_if_whole(api: &DriveApi, actor: &Actor, session: Session, total: Option<u64>) -> Result<Progress> {
    let received = session.record.received;
    let is_whole = total.or(session.record.bytes) == Some(received);
    match session.record.kind {
        SessionKind::Sequential if !is_whole => return Ok(Progress::Incomplete { received }),
        // The number of bytes before the first gap is not known here.
        SessionKind::Concurrent if !is_whole => return Ok(Progress::Incomplete { received: 0 }),
        SessionKind::Concurrent if !session.record.closed => match api.drive().close_session(actor, &session).await {
            // Another request completed the upload, too.
            Ok(()) | Err(Error::Refused(Refusal::SessionClosed)) => {}
            Err(error) => return Err(error.into()),
        },
        SessionKind::Sequential | SessionKind::Concurrent => {}
    }
    let target = file_metadata::target(&session.details)?;
    let claims = session.details.claims(received);
    let changed = api.drive().finish_session(actor, &session, &target, &claims).await?;
    Ok(Progress::Finished(Box::new(changed.into())))
}

pub fn incomplete(received: u64) -> Response {
    let mut response = StatusCode::PERMANENT_REDIRECT.into_response();
    response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
    if let Some(range) = stored_range(received).and_then(|range| HeaderValue::try_from(range).ok()) {
        response.headers_mut().insert(RANGE, range);
    }
    response
}

pub async fn open(api: &DriveApi, actor: &Actor, session: &str) -> Result<Session> {
    Ok(api.drive().session(actor, parse(session)?).await?)
}

pub fn parse(session: &str) -> Result<UploadId> {
    let gone = || DriveError::not_found("the upload does not exist or has expired");
    UploadId::parse(session).ok_or_else(gone)
}

// `POST /files/upload/{session}/copy`: appends bytes of a stored revision to an upload, so that the client need not
// send them again. The bytes are stored again (docs/files/api.md).

/// Limit per request, so that the response comes before the client gives up.
const RANGE_BYTES_MAX: u64 = 256 << 20;

#[derive(Deserialize, ToSchema)]
pub struct CopyRange {
    /// The source: a file of the same drive.
    #[serde(flatten)]
    entry: EntryReference,
    rev: String,
    /// Offset in that revision.
    first: u64,
    bytes: u64,
    /// Offset in the file that is uploaded.
    at: u64,
}

/// Copy the next piece of an upload from a stored revision
///
/// At most 256 MiB in one request. The response is the same as for a piece that was sent.
#[utoipa::path(
    post, path = "/files/upload/{session}/copy", tag = "uploads", params(Root, ("session" = String, Path)),
    request_body = CopyRange,
    responses(
        (status = 200, description = "The file: the upload is complete.", body = FileResource),
        (
            status = 308, description = "Continue after the stored bytes.",
            headers(("Range" = String, description = "`bytes=0-LAST`: the stored bytes.")),
        ),
        (status = 409, description = "`incorrect_offset` with `expected_offset`.", body = ErrorJson),
        (status = 416, description = "The range is beyond the end of the revision.", body = ErrorJson),
    ),
)]
pub async fn copy_range(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Path(session): Path<String>,
    Document(arguments): Document<CopyRange>,
) -> Result<Response> {
    let session = open(&api, &actor, &session).await?;
    if let Some(finished) = session.finished() {
        return Ok(Progress::Finished(Box::new(Entry::from(finished))).into_upload_response(&actor));
    }
    if !(1..=RANGE_BYTES_MAX).contains(&arguments.bytes) {
        return Err(DriveError::invalid(format!("`bytes` must be from 1 to {RANGE_BYTES_MAX}")));
    }
    let file = api.drive().file(&actor, arguments.entry.at()?, Some(request::revision(&arguments.rev)?)).await?;
    let end = arguments.first.checked_add(arguments.bytes).filter(|&end| end <= file.revision.bytes);
    let Some(end) = end else {
        let message = format!("the range is beyond the end of the revision, which has {} bytes", file.revision.bytes);
        return Err(DriveError::new(StatusCode::RANGE_NOT_SATISFIABLE, "range_not_satisfiable", message));
    };
    let pieces = api.drive().read_file(&file, arguments.first..end).await?.into_pieces();
    let range = arguments.at..=arguments.at.saturating_add(arguments.bytes - 1);
    let (session, _) = append(&api, &actor, session, range, pieces).await?;
    Ok(finish_if_whole(&api, &actor, session, None).await?.into_upload_response(&actor))
}

// `GET` and `DELETE /files/upload/{session}`: shows the progress of an upload, and cancels it.

#[derive(Serialize, ToSchema)]
#[schema(as = UploadSession)]
pub struct SessionJson {
    session: String,
    path: Option<String>,
    received: u64,
    /// The received bytes: one range from the first byte, or several for a `parallel` upload.
    stored: Vec<StoredRange>,
    /// `null` if it is not known yet.
    size: Option<u64>,
    #[schema(format = DateTime)]
    expires: String,
    finished: bool,
    entry: Option<EntryJson>,
}

#[derive(Serialize, ToSchema)]
struct StoredRange {
    first: u64,
    last: u64,
}

/// Get the progress of an upload
#[utoipa::path(
    get, path = "/files/upload/{session}", tag = "uploads", params(Root, ("session" = String, Path)),
    responses((status = 200, description = "The upload.", body = SessionJson)),
)]
pub async fn upload_session(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Path(session): Path<String>,
) -> Result<Json<SessionJson>> {
    let session = open(&api, &actor, &session).await?;
    let stored = api.drive().stored_ranges(&actor, &session).await?;
    let finished = session.finished();
    let record = session.record;
    Ok(Json(SessionJson {
        session: record.session.to_string(),
        path: session.details.path,
        received: record.received,
        stored: stored.into_iter().map(|range| StoredRange { first: range.start, last: range.end - 1 }).collect(),
        size: record.bytes,
        expires: text_form::time(record.expires_ms),
        finished: finished.is_some(),
        entry: finished.map(|changed| EntryJson::new(&actor, &Entry::from(changed))),
    }))
}

/// Google's status for a cancelled upload.
const CLIENT_CLOSED_REQUEST: u16 = 499;

/// Cancel an upload
#[utoipa::path(
    delete, path = "/files/upload/{session}", tag = "uploads", params(Root, ("session" = String, Path)),
    responses((status = 499, description = "The upload was cancelled.")),
)]
pub async fn cancel_upload(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Path(session): Path<String>,
) -> Result<Response> {
    cancel_session(&api, &actor, open(&api, &actor, &session).await?).await
}

pub async fn cancel_session(api: &DriveApi, actor: &Actor, session: Session) -> Result<Response> {
    api.drive().abort_session(actor, session.record.session).await?;
    let status = StatusCode::from_u16(CLIENT_CLOSED_REQUEST).unwrap_or(StatusCode::NO_CONTENT);
    Ok(status.into_response())
}
