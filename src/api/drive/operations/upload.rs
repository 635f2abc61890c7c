//! `POST /files/upload`: uploads a file in one request, or begins an upload in pieces.

use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::header::LOCATION;
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::tree::SessionKind;
use onggi_services::BoxError;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::new_file::{FileClaims, FileTarget};
use onggi_services::drive::session::{NewSession, Pieces};
use onggi_services::drive::session_details::{Revised, SessionDetails};
use onggi_web_middleware::error_json::ErrorJson;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::compat::google::google_metadata::FileResource;
use crate::error::{DriveError, Result};
use crate::file_metadata::FileMetadata;
use crate::multipart;
use crate::operations::presigned_upload::{self, Begin, UploadJson};
use crate::request::{self, OwnOrSharedDrive, Root};
use crate::router::DriveApi;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct UploadQuery {
    /// `media` (the default), `multipart`, `resumable`, `parallel` or `presigned`.
    #[serde(rename = "uploadType", default)]
    upload_type: Option<String>,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum UploadAnswer {
    Stored(FileResource),
    Begun(UploadJson),
}

/// Upload a file, or begin an upload
///
/// With `uploadType=media`, the body is the file, and the other fields are in the query. With `multipart`, the body is
/// a JSON document with the same fields, followed by the file. With `resumable`, the body is only that document, and
/// the pieces go to the `Location` in the response. `parallel` is the same, but pieces may arrive in any order and at
/// the same time; all except the last must have a multiple of 4 MiB. With `presigned`, the document also has the
/// `size`, and the response has an S3 URL for each part.
#[utoipa::path(
    post, path = "/files/upload", tag = "uploads",
    params(
        Root,
        UploadQuery, FileMetadata,
        (
            "X-Upload-Content-Type" = Option<String>, Header,
            description = "`resumable`, `parallel`: the media type of the file.",
        ),
        (
            "X-Upload-Content-Length" = Option<u64>, Header,
            description = "`resumable`, `parallel`: the size of the file, reserved in the quota. `parallel` needs it.",
        ),
    ),
    request_body(content(
        ("application/octet-stream"), ("multipart/related"), ("multipart/form-data"), (Begin = "application/json"),
    )),
    responses(
        (
            status = 200,
            description = "The file, or the presigned upload. The body is empty for `resumable` and `parallel`.",
            body = UploadAnswer,
            headers(("Location" = String, description = "`resumable`, `parallel`: the address of the upload.")),
        ),
        (status = 409, description = "`exists`; or `stale_revision` with `head_rev`.", body = ErrorJson),
    ),
)]
pub async fn upload(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    request: Request,
) -> Result<Response> {
    let (head, body) = request.into_parts();
    let UploadQuery { upload_type } = request::query(&head.uri)?;
    let query_metadata: FileMetadata = request::query(&head.uri)?;
    let stored = match upload_type.as_deref() {
        None | Some("media") => store(&api, &actor, &query_metadata, None, media(&head, body)).await?,
        Some("multipart") => {
            let (document, uploaded) = related(&head, body).await?;
            let metadata: FileMetadata = request::parse(&document)?;
            store(&api, &actor, &metadata.or(query_metadata), None, uploaded).await?
        }
        Some(kind @ ("resumable" | "parallel")) => {
            let kind = if kind == "parallel" { SessionKind::Concurrent } else { SessionKind::Sequential };
            let metadata: FileMetadata = request::parse(&request::document(body).await?)?;
            let sessions = Sessions { base_path: "/files/upload", kind, revises: None };
            return begin(&api, &actor, &head, &metadata.or(query_metadata), sessions).await;
        }
        Some("presigned") => {
            let begin = request::parse(&request::document(body).await?)?;
            let begun = presigned_upload::begin(&api, &actor, &head, begin).await?;
            return Ok(Json(UploadAnswer::Begun(begun)).into_response());
        }
        Some(other) => return Err(unknown_type(other)),
    };
    Ok(Json(UploadAnswer::Stored(FileResource::new(&actor, &stored))).into_response())
}

pub fn unknown_type(upload_type: &str) -> DriveError {
    let shown = upload_type.escape_debug();
    DriveError::invalid(format!(
        "`uploadType` must be `media`, `multipart`, `resumable`, `parallel` or `presigned`, not `{shown}`"
    ))
}

/// A file that arrives in one request.
pub struct UploadedFile {
    media_type: Option<String>,
    bytes: Option<u64>,
    pieces: Pieces,
}

pub fn media(head: &Parts, body: Body) -> UploadedFile {
    UploadedFile {
        media_type: request::content_type(&head.headers).map(str::to_owned),
        bytes: request::content_length(&head.headers),
        pieces: request::pieces(body),
    }
}

/// Reads a multipart body, and returns the JSON document and the file after it.
pub async fn related(head: &Parts, body: Body) -> Result<(Bytes, UploadedFile)> {
    let boundary = request::content_type(&head.headers)
        .and_then(multipart::boundary)
        .ok_or_else(|| DriveError::invalid("the Content-Type of a multipart upload must have a boundary"))?;
    let pieces = request::pieces(body);
    let unreadable = |error: BoxError| DriveError::invalid(error.to_string());
    let parts = multipart::read(&boundary, pieces).await.map_err(unreadable)?;
    Ok((parts.document, UploadedFile { media_type: parts.file_type, bytes: None, pieces: parts.file }))
}

/// Stores a file that arrives in one request. `revises` is the file that gets new contents, even if it is moved before
/// they are stored.
pub async fn store(
    api: &DriveApi,
    actor: &Actor,
    metadata: &FileMetadata,
    revises: Option<EntryId>,
    uploaded: UploadedFile,
) -> Result<Entry> {
    let target = FileTarget { revises, ..metadata.target(uploaded.media_type.as_deref())? };
    let claims = FileClaims { bytes: uploaded.bytes, content_hash: metadata.content_hash()?, md5: None };
    Ok(api.drive().put_file(actor, target, claims, uploaded.pieces).await?.into())
}

/// The kind of sessions to begin, and their address.
pub struct Sessions<'a> {
    pub base_path: &'a str,
    pub kind: SessionKind,
    /// The file that gets new contents. Without it, the metadata must have a `path`.
    pub revises: Option<Revised>,
}

/// Begins an upload session. As in Google's protocol, the status is always 200, with the address of the session in
/// `Location`.
pub async fn begin(
    api: &DriveApi,
    actor: &Actor,
    head: &Parts,
    metadata: &FileMetadata,
    sessions: Sessions<'_>,
) -> Result<Response> {
    let Sessions { base_path, kind, revises } = sessions;
    if metadata.path.is_none() && revises.is_none() {
        return Err(DriveError::invalid("`path` is required: where to store the file"));
    }
    let media_type = request::text(&head.headers, "x-upload-content-type");
    let details = SessionDetails { revises, ..metadata.details(media_type)? };
    let bytes = announced_length(&head.headers)?;
    if kind == SessionKind::Concurrent && bytes.is_none() {
        // Without the size, nobody can tell which piece is the last missing one.
        return Err(DriveError::invalid("a `parallel` upload must begin with X-Upload-Content-Length"));
    }
    let session = api.drive().create_session(actor, NewSession { details, kind, bytes }).await?;
    let root = request::root_of(actor).map_or_else(String::new, |root| format!("?root={root}"));
    let location = format!("{}{base_path}/{session}{root}", request::origin(&head.uri, &head.headers));
    Ok((StatusCode::OK, [(LOCATION, location)]).into_response())
}

pub fn announced_length(headers: &HeaderMap) -> Result<Option<u64>> {
    let Some(text) = request::text(headers, "x-upload-content-length") else { return Ok(None) };
    let bytes = text.parse().map_err(|_| DriveError::invalid("X-Upload-Content-Length must be a number of bytes"))?;
    Ok(Some(bytes))
}
