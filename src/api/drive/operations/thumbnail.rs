//! `GET /files/thumbnail` and `/s/TOKEN/thumbnail`: a small picture of a file.
//! Invariant: every request finds the file as a download would, also if the thumbnail is kept here or by the browser.

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderMap, StatusCode, Uri};
use onggi_services::drive::actor::Actor;
use onggi_services::drive::name;
use onggi_services::drive::revisions::StoredFile;
use onggi_services::drive::shares::ShareError;
use onggi_services::drive::thumbnails::{EDITION, ThumbnailError, ThumbnailRequest};
use onggi_web_middleware::error_json::ErrorJson;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::error::{DriveError, Result};
use crate::file_metadata;
use crate::operations::download::CACHE_REVALIDATE;
use crate::operations::share::authorize_visitor;
use crate::request::{self, EntryReference, OwnOrSharedDrive, Root};
use crate::router::DriveApi;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Size {
    /// `small` (the default) fits into 480 × 480 pixels, `large` into 2048 × 2048.
    size: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Revision {
    /// Default: the current revision.
    pub rev: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct SharedPath {
    /// Relative to the shared entry.
    #[serde(default)]
    path: String,
}

/// Get a thumbnail of a picture, a PDF or a video
#[utoipa::path(
    get, path = "/files/thumbnail", tag = "entries", params(Root, EntryReference, Revision, Size),
    responses(
        (status = 200, description = "A PNG if the picture has transparent parts.", content(("image/jpeg"), ("image/png"))),
        (status = 304, description = "The client's copy is current."),
        (status = 409, description = "`no_thumbnail`: the message says why.", body = ErrorJson),
    ),
)]
pub async fn thumbnail(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response> {
    let entry: EntryReference = request::query(&uri)?;
    let Revision { rev } = request::query(&uri)?;
    let rev = rev.as_deref().map(request::revision).transpose()?;
    let file = api.drive().file(&actor, entry.at()?, rev).await?;
    respond_with_size(&api, &actor, &file, &uri, &headers).await
}

/// Get a thumbnail of a shared file
///
/// It does not count as a download. A link with a limit of downloads has none.
#[utoipa::path(
    get, path = "/s/{token}/thumbnail", tag = "shared", params(("token" = String, Path), SharedPath, Size),
    security((), ("link" = [])),
    responses(
        (status = 200, description = "A PNG if the picture has transparent parts.", content(("image/jpeg"), ("image/png"))),
        (status = 304, description = "The client's copy is current."),
        (status = 409, description = "`no_thumbnail`: the message says why.", body = ErrorJson),
    ),
)]
pub async fn shared_thumbnail(
    State(api): State<DriveApi>,
    Path(token): Path<String>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response> {
    let access = authorize_visitor(&api, &token, &headers).await?;
    let SharedPath { path } = request::query(&uri)?;
    if access.link.downloads_max.is_some() {
        return Err(ShareError::Denied("a link with a limit of downloads has no thumbnails".into()).into());
    }
    let file = api.shares().file(&access, name::tree_path(&path)?, false).await?;
    respond_with_size(&api, access.owner(), &file, &uri, &headers).await
}

async fn respond_with_size(
    api: &DriveApi,
    actor: &Actor,
    file: &StoredFile,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<Response> {
    let edge = match request::query::<Size>(uri)?.size.as_deref() {
        None | Some("small") => 480,
        Some("large") => 2048,
        Some(_) => return Err(DriveError::invalid("`size` must be `small` or `large`")),
    };
    thumbnail_response(api, actor, file, edge, headers).await
}

/// Returns the response with a file's thumbnail. `edge` is the maximum length of its longer side.
pub async fn thumbnail_response(
    api: &DriveApi,
    actor: &Actor,
    file: &StoredFile,
    edge: u32,
    headers: &HeaderMap,
) -> Result<Response> {
    let thumbnails = api.thumbnails().ok_or(ThumbnailError::Impossible("the server makes none"))?;
    let entry = &file.entry;
    let revision = &file.revision;
    let tag =
        format!("\"{:x}-{:x}-{}-{edge}-{EDITION}\"", entry.record.id.0, revision.rev, hex::encode(revision.etag.md5));
    let cache_headers = ([(ETAG, tag.as_str())], [(CACHE_CONTROL, CACHE_REVALIDATE)]);
    if request::text(headers, IF_NONE_MATCH.as_str()).is_some_and(|known| known.contains(&tag)) {
        return Ok((StatusCode::NOT_MODIFIED, cache_headers, ()).into_response());
    }
    let media_type = file_metadata::media_type(revision.headers.content_type.as_deref(), &entry.path);
    let picture =
        thumbnails.get(api.drive(), ThumbnailRequest { owner: actor.principal.user, file, media_type, edge }).await?;
    let security_headers = [
        (CONTENT_TYPE, if picture.starts_with(b"\x89PNG") { "image/png" } else { "image/jpeg" }),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (CONTENT_SECURITY_POLICY, "sandbox; default-src 'none'"),
    ];
    Ok((cache_headers, security_headers, picture).into_response())
}

impl From<ThumbnailError> for DriveError {
    fn from(error: ThumbnailError) -> Self {
        match error {
            ThumbnailError::Impossible(_) => Self::conflict("no_thumbnail", error.to_string()),
            ThumbnailError::Busy => Self::new(StatusCode::TOO_MANY_REQUESTS, "too_many_requests", error.to_string()),
            ThumbnailError::Service(error) => error.into(),
        }
    }
}
