//! `POST` and `GET /files/download` send the contents of a file, or of one of its revisions. `/files/download_zip`
//! sends a folder with everything below it, or chosen entries of it, as one ZIP archive.
//!
//! Invariants: a file cannot act as one of our pages in a browser, because its type is not sniffed and its scripts are
//! sandboxed. Browsers must revalidate a cached copy before showing it, because by then the path may have another file,
//! and the browser another user.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_SECURITY_POLICY,
    CONTENT_TYPE, ETAG, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, LAST_MODIFIED, RANGE, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use onggi_cluster::id::VersionId;
use onggi_cluster::metadata::tree::TreePath;
use onggi_formats::http::etag::bare;
use onggi_formats::http::range::{ByteRange, content_range};
use onggi_formats::http::timestamp::{http_date, parse_http_date};
use onggi_formats::percent;
use onggi_services::drive::DriveService;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::name::relative_path;
use onggi_services::drive::revisions::StoredFile;
use onggi_services::drive::whole_folder::WholeFolder;
use onggi_services::{Error, ObjectBytes, RESOLVE_ATTEMPTS_MAX};
use onggi_tasks::spawn_blocking;
use onggi_web_middleware::error_json::ErrorJson;
use onggi_web_middleware::html;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use crate::entry_json::EntryJson;
use crate::error::{DriveError, Result};
use crate::file_bytes::FileBytes;
use crate::request::{self, Document, EntryReference, OwnOrSharedDrive, Root};
use crate::router::DriveApi;
use crate::{file_metadata, zip_stream};

pub const ENTRY: HeaderName = HeaderName::from_static("onggi-entry");
/// The `Cache-Control` of downloads: only the browser may cache them, and it must revalidate them before each use.
pub const CACHE_REVALIDATE: HeaderValue = HeaderValue::from_static("private, no-cache");

#[derive(Debug, Default, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub struct DownloadRequest {
    #[serde(flatten)]
    #[param(ignore)]
    pub entry: EntryReference,
    /// Default: the current revision.
    pub rev: Option<String>,
    /// If present, browsers show the file instead of saving it.
    pub inline: Option<String>,
}

/// Download a file or one of its revisions
///
/// The header `Onggi-Entry` has the entry as JSON.
#[utoipa::path(
    post, path = "/files/download", tag = "entries", request_body = DownloadRequest, params(Root, FileBytes), responses(FileBytes),
)]
pub async fn download(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    headers: HeaderMap,
    Document(arguments): Document<DownloadRequest>,
) -> Result<Response> {
    send(&api, &actor, &arguments, &headers).await
}

/// Download a file, with its path in the query
///
/// For browsers, which cannot send a body.
#[utoipa::path(
    get,
    path = "/files/download",
    tag = "entries",
    params(Root, EntryReference, DownloadRequest, FileBytes),
    responses(FileBytes)
)]
pub async fn download_by_get(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    uri: Uri,
    headers: HeaderMap,
    _: Request,
) -> Result<Response> {
    send(&api, &actor, &request::query(&uri)?, &headers).await
}

async fn send(api: &DriveApi, actor: &Actor, arguments: &DownloadRequest, headers: &HeaderMap) -> Result<Response> {
    let rev = arguments.rev.as_deref().map(request::revision).transpose()?;
    let at = arguments.entry.at()?;
    for _ in 0..RESOLVE_ATTEMPTS_MAX {
        let file = api.drive().file(actor, at.clone(), rev).await?;
        match file_response(api.drive(), &file, headers).await {
            Err(Error::Vanished) => {}
            result => {
                let mut response = result?;
                if arguments.inline.is_some() {
                    show_inline(&mut response, &file);
                }
                if let Some(entry) = html::header_value(&EntryJson::new(actor, &file.entry)) {
                    response.headers_mut().insert(ENTRY, entry);
                }
                return Ok(response);
            }
        }
    }
    Err(Error::Vanished.into())
}

/// Returns the response for a download, with status, range and contents, and with headers for caches and browsers. All
/// APIs use it.
pub async fn file_response(
    drive: &DriveService,
    file: &StoredFile,
    headers: &HeaderMap,
) -> std::result::Result<Response, Error> {
    file_response_with_etag(drive, file, headers, etag(file)).await
}

/// Like `file_response`, for a protocol with ETags of its own.
pub async fn file_response_with_etag(
    drive: &DriveService,
    file: &StoredFile,
    headers: &HeaderMap,
    current_etag: String,
) -> std::result::Result<Response, Error> {
    let mut response = if is_not_modified(file, headers, &current_etag) {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        send_range(drive, file, headers, &current_etag).await?
    };
    let response_headers = response.headers_mut();
    insert(response_headers, ETAG, current_etag);
    insert(response_headers, LAST_MODIFIED, http_date(file.revision.modified_ms));
    response_headers.insert(CACHE_CONTROL, CACHE_REVALIDATE);
    add_file_headers(&mut response, file);
    Ok(response)
}

async fn send_range(
    drive: &DriveService,
    file: &StoredFile,
    headers: &HeaderMap,
    current_etag: &str,
) -> std::result::Result<Response, Error> {
    let bytes = file.revision.bytes;
    let requested_range = request::text(headers, RANGE.as_str()).and_then(ByteRange::parse);
    let requested_range = if if_range_holds(headers, current_etag) { requested_range } else { None };
    let range = match requested_range.map(|requested_range| requested_range.resolve(bytes)) {
        None => 0..bytes,
        Some(Some(range)) => range,
        Some(None) => return Ok(not_satisfiable(bytes)),
    };
    let is_partial = requested_range.is_some() && !range.is_empty();
    let ObjectBytes { first, rest } = drive.read_file(file, range.clone()).await?;
    let length = range.end - range.start;
    let body = match rest {
        None => Body::from(first),
        Some(rest) => {
            use futures::StreamExt as _;
            Body::from_stream(futures::stream::iter([Ok(first)]).chain(rest))
        }
    };
    let mut response = Response::new(body);
    let response_headers = response.headers_mut();
    insert(response_headers, CONTENT_LENGTH, length.to_string());
    if is_partial {
        insert(response_headers, CONTENT_RANGE, content_range(&range, bytes));
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    Ok(response)
}

fn not_satisfiable(bytes: u64) -> Response {
    let error = DriveError::new(
        StatusCode::RANGE_NOT_SATISFIABLE,
        "range_not_satisfiable",
        "the range is beyond the end of the file",
    );
    let mut response = error.into_response();
    insert(response.headers_mut(), CONTENT_RANGE, format!("bytes */{bytes}"));
    response
}

fn add_file_headers(response: &mut Response, file: &StoredFile) {
    add_security_headers(response, name(file), file.revision.headers.content_type.as_deref());
}

/// Adds headers that reveal nothing private, and restrict what a browser may do with a stored file.
pub fn add_security_headers(response: &mut Response, name: &str, given_type: Option<&str>) {
    let headers = response.headers_mut();
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(
        CONTENT_SECURITY_POLICY,
        HeaderValue::from_static(
            "sandbox; default-src 'none'; style-src 'unsafe-inline'; img-src 'self' data:; media-src 'self'",
        ),
    );
    insert(headers, CONTENT_DISPOSITION, disposition("attachment", name));
    if response.status().is_success() {
        let media_type = file_metadata::media_type(given_type, name);
        insert(response.headers_mut(), CONTENT_TYPE, media_type.to_owned());
    }
}

/// Makes browsers show the file instead of saving it, with the same restrictions.
pub fn show_inline(response: &mut Response, file: &StoredFile) {
    insert(response.headers_mut(), CONTENT_DISPOSITION, disposition("inline", name(file)));
}

fn name(file: &StoredFile) -> &str {
    file.entry.path.rsplit('/').next().unwrap_or_default()
}

/// Returns a `Content-Disposition` value. `kind` is `inline` or `attachment`. The name is escaped more than RFC 8187
/// requires for `filename*`.
pub fn disposition(kind: &str, name: &str) -> String {
    format!("{kind}; filename*=UTF-8''{}", percent::segment(name))
}

pub fn insert(headers: &mut HeaderMap, name: HeaderName, value: String) {
    if let Ok(value) = HeaderValue::try_from(value) {
        headers.insert(name, value);
    }
}

/// Returns an ETag that identifies the entry, its revision and its contents. The contents are needed because every tree
/// numbers its entries and revisions from the start, and the next user of a browser has another tree.
fn etag(file: &StoredFile) -> String {
    let StoredFile { entry, revision, .. } = file;
    format!("\"{}-{}\"", VersionId::from_revision(revision.rev, entry.record.id), bare(&revision.etag))
}

/// Returns whether the client's cached copy is current. If there is a condition on the ETag, the date is ignored (RFC
/// 9110 §13.2.2). The date must match exactly, because a file that was moved here may be older than the one that was
/// here before.
fn is_not_modified(file: &StoredFile, headers: &HeaderMap, current_etag: &str) -> bool {
    if let Some(tags) = request::text(headers, IF_NONE_MATCH.as_str()) {
        return tags.split(',').any(|tag| {
            let tag = tag.trim();
            tag == "*" || tag.strip_prefix("W/").unwrap_or(tag) == current_etag
        });
    }
    let since = request::text(headers, IF_MODIFIED_SINCE.as_str()).and_then(parse_http_date);
    since.is_some_and(|since| file.revision.modified_ms / 1000 == since)
}

/// Returns whether the range applies: if there is no `If-Range`, or it has this revision's ETag. A date never matches,
/// because all files of a copied folder have the same date (RFC 9110 §13.1.5 requires a strong validator).
fn if_range_holds(headers: &HeaderMap, current_etag: &str) -> bool {
    request::text(headers, IF_RANGE.as_str()).is_none_or(|tag| tag == current_etag)
}

/// The archive's name for the root folder, which has no name of its own.
const ROOT_NAME: &str = "Drive";
const CHOSEN_MAX: usize = 10_000;

#[derive(Deserialize, ToSchema)]
pub struct ZipRequest {
    #[serde(flatten)]
    entry: EntryReference,
    #[serde(flatten)]
    chosen: Chosen,
}

#[derive(Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub struct Chosen {
    /// The entries to take, by their paths below the folder, like `a.txt` or `Sub/b.txt`. Default: all.
    #[serde(default)]
    #[param(required = false)]
    only: Vec<String>,
}

impl Chosen {
    /// Parses the query, in which the parameter `only` is repeated for each entry.
    pub fn from_query(uri: &Uri) -> Result<Self> {
        let pairs: Vec<(String, String)> = request::query(uri)?;
        Ok(Self { only: pairs.into_iter().filter(|(name, _)| name == "only").map(|(_, path)| path).collect() })
    }

    pub fn paths(&self) -> Result<Vec<TreePath>> {
        if self.only.len() > CHOSEN_MAX {
            return Err(DriveError::invalid(format!("`only` can name at most {CHOSEN_MAX} entries")));
        }
        self.only.iter().map(|path| Ok(relative_path(path)?)).collect()
    }
}

/// Download a folder as a ZIP archive
///
/// The archive has everything below the folder, as it was when the request arrived. The header `Onggi-Entry` has the
/// entry as JSON. If a file cannot be read, the connection breaks off: an archive with all bytes of its
/// `Content-Length` is complete.
#[utoipa::path(
    post, path = "/files/download_zip", tag = "entries", params(Root), request_body = ZipRequest,
    responses(
        (status = 200, description = "The archive.", content(("application/zip"))),
        (status = 409, description = "`not_a_folder`; `too_many_entries` with `limit`.", body = ErrorJson),
    ),
)]
pub async fn download_zip(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<ZipRequest>,
) -> Result<Response> {
    send_zip(&api, &actor, &arguments).await
}

/// Download a folder as a ZIP archive, with its path in the query
///
/// For browsers, which cannot send a body.
#[utoipa::path(
    get, path = "/files/download_zip", tag = "entries", params(Root, EntryReference, Chosen),
    responses(
        (status = 200, description = "The archive.", content(("application/zip"))),
        (status = 409, description = "`not_a_folder`; `too_many_entries` with `limit`.", body = ErrorJson),
    ),
)]
pub async fn download_zip_by_get(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    uri: Uri,
    _: Request,
) -> Result<Response> {
    send_zip(&api, &actor, &ZipRequest { entry: request::query(&uri)?, chosen: Chosen::from_query(&uri)? }).await
}

async fn send_zip(api: &DriveApi, actor: &Actor, arguments: &ZipRequest) -> Result<Response> {
    let folder = api.drive().whole_folder(actor, arguments.entry.at()?, arguments.chosen.paths()?).await?;
    let entry = html::header_value(&EntryJson::new(actor, &folder.entry));
    let mut response = zip_response(api, actor, folder).await?;
    if let Some(entry) = entry {
        response.headers_mut().insert(ENTRY, entry);
    }
    Ok(response)
}

/// Returns the ZIP response for a folder. All APIs use it. `actor` is the user in whose name the files are read.
pub async fn zip_response(api: &DriveApi, actor: &Actor, folder: WholeFolder) -> Result<Response> {
    let name = folder.entry.path.rsplit('/').next().filter(|name| !name.is_empty()).unwrap_or(ROOT_NAME).to_owned();
    // This takes a while for a hundred thousand names.
    let measure = move || (zip_stream::length(&name, &folder), name, folder);
    let (length, name, folder) = spawn_blocking(measure).await.map_err(|_panic| Error::Hashing)?;
    let length = length.map_err(|error| {
        tracing::error!(%error, "cannot create a ZIP archive of a folder");
        DriveError::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", "cannot create a ZIP archive of the folder")
    })?;
    let archive = format!("{name}.zip");
    let mut response = Response::new(zip_stream::body(name, folder, api.drive().clone(), actor.clone()));
    let headers = response.headers_mut();
    insert(headers, CONTENT_LENGTH, length.to_string());
    insert(headers, CONTENT_DISPOSITION, disposition("attachment", &archive));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/zip"));
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("none"));
    headers.insert(CACHE_CONTROL, CACHE_REVALIDATE);
    Ok(response)
}
