//! `/s/TOKEN/upload`: uploads by visitors, in one request or in pieces (as in `resume_upload`).

use axum::Json;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::header::LOCATION;
use onggi_cluster::metadata::tree::LinkRole;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::shares::{LinkAccess, LinkUpload};
use onggi_web_middleware::error_json::ErrorJson;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::entry_json::Done;
use crate::error::{DriveError, Result};
use crate::operations::resume_upload::{self, Progress, cancel_session};
use crate::operations::share::{AuthorizedLink, SharedEntryJson, path, private, shown_path};
use crate::operations::upload::announced_length;
use crate::request;
use crate::router::DriveApi;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Upload {
    /// Relative to the shared entry: the path of the new file, or empty if a single file is shared.
    #[serde(default)]
    path: String,
    /// `media` (the default) or `resumable`.
    #[serde(rename = "uploadType")]
    upload_type: Option<String>,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum SharedUpload {
    Stored(SharedEntryJson),
    /// The link only accepts uploads: visitors do not even see their own.
    Dropped(Done),
}

/// Upload a file through a share link, or begin an upload
///
/// With `uploadType=resumable`, the body is empty, and the pieces go to the `Location` in the response.
#[utoipa::path(
    post, path = "/s/{token}/upload", tag = "shared", operation_id = "upload_shared",
    params(
        ("token" = String, Path), Upload,
        ("X-Upload-Content-Type" = Option<String>, Header, description = "`resumable`: the media type of the file."),
        (
            "X-Upload-Content-Length" = Option<u64>, Header,
            description = "`resumable`: the size of the file. Refused at once if it exceeds the quota.",
        ),
    ),
    request_body(content(("application/octet-stream"))), security((), ("link" = [])),
    responses((
        status = 200, description = "The file was stored or, for `resumable`, the upload has begun.",
        body = SharedUpload,
        headers(("Location" = String, description = "`resumable`: the address of the upload.")),
    )),
)]
pub async fn upload(
    State(api): State<DriveApi>,
    AuthorizedLink(access): AuthorizedLink,
    request: Request,
) -> Result<Response> {
    let (head, body) = request.into_parts();
    let arguments: Upload = request::query(&head.uri)?;
    let path = path(&arguments.path)?;
    if path.is_empty() && access.shared_entry.record.is_folder() {
        return Err(DriveError::invalid("`path` is required: where to store the file in the shared folder"));
    }
    match arguments.upload_type.as_deref() {
        None | Some("media") => {
            let shown = shown_path(&path);
            let bytes = request::content_length(&head.headers);
            let media_type = request::content_type(&head.headers).map(str::to_owned);
            let link_upload = LinkUpload { path, bytes, media_type };
            let stored = api.shares().put_file(&access, link_upload, request::pieces(body)).await?;
            Ok(finish_visitor_upload(&api, &access, &stored, shown).await)
        }
        Some("resumable") => {
            let bytes = announced_length(&head.headers)?;
            let media_type = request::text(&head.headers, "x-upload-content-type").map(str::to_owned);
            let session = api.shares().begin_upload(&access, LinkUpload { path, bytes, media_type }).await?;
            let address = format!("{}{}/{session}", request::origin(&head.uri, &head.headers), head.uri.path());
            Ok(private([(LOCATION, address)].into_response()))
        }
        Some(_) => Err(DriveError::invalid("`uploadType` must be `media` or `resumable`")),
    }
}

/// Send the next piece of an upload through a share link, or query its progress
///
/// Works like `PUT /files/upload/{session}`. The link must be valid and unlocked for every piece.
#[utoipa::path(
    put, path = "/s/{token}/upload/{session}", tag = "shared", operation_id = "resume_upload_shared",
    params(
        ("token" = String, Path), ("session" = String, Path),
        (
            "Content-Range" = Option<String>, Header,
            description = "`bytes FIRST-LAST/TOTAL`; `bytes */TOTAL` queries the progress.",
        ),
    ),
    request_body(content(("application/octet-stream"))), security((), ("link" = [])),
    responses(
        (status = 200, description = "The upload is complete.", body = SharedUpload),
        (
            status = 308, description = "Continue after the stored bytes.",
            headers(("Range" = String, description = "`bytes=0-LAST`: the stored bytes. Missing if there are none.")),
        ),
        (status = 409, description = "`incorrect_offset` with `expected_offset`.", body = ErrorJson),
    ),
)]
pub async fn resume(
    State(api): State<DriveApi>,
    AuthorizedLink(access): AuthorizedLink,
    Path((_, session)): Path<(String, String)>,
    request: Request,
) -> Result<Response> {
    let session = api.shares().upload(&access, resume_upload::parse(&session)?).await?;
    let shown =
        session.details.visitor.as_ref().map(|destination| path(&destination.path)).transpose()?.unwrap_or_default();
    Ok(match resume_upload::resume(&api, access.owner(), session, request).await? {
        Progress::Finished(entry) => finish_visitor_upload(&api, &access, &entry, shown_path(&shown)).await,
        Progress::Incomplete { received } => resume_upload::incomplete(received),
    })
}

/// Cancel an upload through a share link
#[utoipa::path(
    delete, path = "/s/{token}/upload/{session}", tag = "shared", operation_id = "cancel_upload_shared",
    params(("token" = String, Path), ("session" = String, Path)), security((), ("link" = [])),
    responses((status = 499, description = "The upload was cancelled.")),
)]
pub async fn cancel(
    State(api): State<DriveApi>,
    AuthorizedLink(access): AuthorizedLink,
    Path((_, session)): Path<(String, String)>,
) -> Result<Response> {
    let session = api.shares().upload(&access, resume_upload::parse(&session)?).await?;
    cancel_session(&api, access.owner(), session).await
}

async fn finish_visitor_upload(api: &DriveApi, access: &LinkAccess, stored: &Entry, shown: String) -> Response {
    api.shares().send_upload_notice(access, stored).await;
    let uploaded = match access.link.role {
        LinkRole::Drop => SharedUpload::Dropped(Done {}),
        LinkRole::View | LinkRole::Edit => SharedUpload::Stored(SharedEntryJson::new(stored, shown)),
    };
    private(Json(uploaded).into_response())
}
