//! `/s/TOKEN/*`: access for visitors of a share link (docs/files/sharing.md). Other credentials are ignored.
//! Invariant: the link and its password are checked before any of the body is read, except for `unlock`, whose body is
//! the password.

pub mod uploads;

use axum::extract::{FromRequestParts, Path, State};
use axum::response::{IntoResponse, Response};
use axum::{Json, RequestPartsExt};
use http::header::{RANGE, SET_COOKIE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Uri};
use onggi_admission::ticket::{self, Sender};
use onggi_cluster::metadata::tree::{EntryKind, LinkRole, TreePath};
use onggi_services::drive::entries::Entry;
use onggi_services::drive::feed::Item;
use onggi_services::drive::name;
use onggi_services::drive::shares::{LinkAccess, UNLOCKED_FOR};
use onggi_services::{Error, RESOLVE_ATTEMPTS_MAX, Secret};
use onggi_web_middleware::auth::{self, PeerAddress};
use onggi_web_middleware::error_json::ErrorJson;
use onggi_web_middleware::headers::private;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::entry_json::Done;
use crate::error::{DriveError, Result};
use crate::file_bytes::FileBytes;
use crate::operations::download::{self, Chosen};
use crate::operations::links::Role;
use crate::request::{self, Document};
use crate::router::DriveApi;
use crate::{file_metadata, text_form};

pub const COOKIE_NAME: &str = "__Secure-onggi-link";

const PAGE_ENTRIES: usize = 1000;

/// A visitor who has access to the link.
pub struct AuthorizedLink(LinkAccess);

/// The parameter at the beginning of a link's path.
#[derive(Deserialize)]
struct Address {
    token: String,
}

impl FromRequestParts<DriveApi> for AuthorizedLink {
    type Rejection = DriveError;

    async fn from_request_parts(head: &mut Parts, api: &DriveApi) -> Result<Self> {
        let Ok(Path(Address { token })) = head.extract::<Path<Address>>().await else {
            return Err(DriveError::not_found("there is no such link"));
        };
        authorize_visitor(api, &token, &head.headers).await.map(Self)
    }
}

/// Checks the link and its password, and charges the request to the visitors of the link's owner.
pub async fn authorize_visitor(api: &DriveApi, token: &str, headers: &HeaderMap) -> Result<LinkAccess> {
    let unlock_proof = auth::cookie(headers, COOKIE_NAME)?;
    let access = api.shares().access(token, unlock_proof.as_deref()).await?;
    ticket::admit(Sender::VisitorOf(access.owner().principal.user)).await?;
    Ok(access)
}

#[derive(Deserialize, ToSchema)]
pub struct Unlock {
    password: String,
}

/// Unlock a link with its password
#[utoipa::path(
    post, path = "/s/{token}/unlock", tag = "shared", params(("token" = String, Path)), request_body = Unlock, security(()),
    responses((
        status = 200, description = "The password is right, or the link has none.", body = Done,
        headers(("Set-Cookie" = String, description = "Proof of the password, valid for this link and a day.")),
    )),
)]
pub async fn unlock(
    State(api): State<DriveApi>,
    address: PeerAddress,
    Path(token): Path<String>,
    Document(arguments): Document<Unlock>,
) -> Result<Response> {
    let proof = api.shares().unlock(&token, Secret::new(arguments.password), address.ip()).await?;
    let mut response = private(Json(Done {}).into_response());
    if let Some(proof) = proof {
        let seconds = UNLOCKED_FOR.as_secs();
        let text =
            format!("{COOKIE_NAME}={proof}; Path=/s/{token}; Secure; HttpOnly; SameSite=Strict; Max-Age={seconds}");
        let mut value = HeaderValue::try_from(text).map_err(|_| DriveError::not_found("there is no such link"))?;
        value.set_sensitive(true);
        response.headers_mut().append(SET_COOKIE, value);
    }
    Ok(response)
}

#[derive(Deserialize, ToSchema)]
#[schema(as = ListShared)]
pub struct List {
    /// Relative to the shared entry.
    #[serde(default)]
    path: String,
    cursor: Option<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = SharedPage)]
struct ListJson {
    entry: SharedEntryJson,
    role: Role,
    /// Only for `drop` links: the user who receives the files.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    entries: Vec<SharedEntryJson>,
    cursor: Option<String>,
    has_more: bool,
}

/// List a shared entry
///
/// A link that only accepts uploads shows the folder without its contents.
#[utoipa::path(
    post, path = "/s/{token}/list", tag = "shared", operation_id = "list_shared", params(("token" = String, Path)),
    request_body = List, security((), ("link" = [])), responses((status = 200, description = "A page.", body = ListJson)),
)]
pub async fn list(
    State(api): State<DriveApi>,
    AuthorizedLink(access): AuthorizedLink,
    Document(arguments): Document<List>,
) -> Result<Response> {
    let role = access.link.role;
    if role == LinkRole::Drop {
        let entry = SharedEntryJson::without_contents(&access.shared_entry);
        let owner = Some(api.shares().title_of(&access.owner().principal).await?);
        let closed = ListJson { entry, role: role.into(), owner, entries: Vec::new(), cursor: None, has_more: false };
        return Ok(private(Json(closed).into_response()));
    }
    let path = path(&arguments.path)?;
    let at = shown_path(&path);
    let entry = api.shares().entry(&access, path).await?;
    let mut listed = ListJson {
        entry: SharedEntryJson::new(&entry, at.clone()),
        role: role.into(),
        owner: None,
        entries: Vec::new(),
        cursor: None,
        has_more: false,
    };
    if entry.record.is_folder() {
        let owner = access.owner().principal.user;
        let opened = |cursor: &String| api.cursors().open_for(owner, cursor).ok_or(Error::CursorReset);
        let after = arguments.cursor.as_ref().map(opened).transpose()?;
        let page = api.shares().list_folder(&access, &entry, after, PAGE_ENTRIES).await?;
        listed.entries = page.items.iter().filter_map(|item| in_folder(item, &at)).collect();
        listed.has_more = page.has_more;
        listed.cursor = page.has_more.then(|| api.cursors().seal(owner, &page.next));
    }
    Ok(private(Json(listed).into_response()))
}

fn in_folder(item: &Item, folder: &str) -> Option<SharedEntryJson> {
    let Item::Entry(entry) = item else { return None };
    let name = entry.path.rsplit('/').next().unwrap_or_default();
    Some(SharedEntryJson::new(entry, format!("{folder}/{name}")))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Download {
    /// Relative to the shared entry.
    #[serde(default)]
    path: String,
    /// If present, browsers show the file instead of saving it.
    inline: Option<String>,
}

/// Download a shared file
#[utoipa::path(
    get, path = "/s/{token}/download", tag = "shared", operation_id = "download_shared",
    params(("token" = String, Path), Download, FileBytes), security((), ("link" = [])), responses(FileBytes),
)]
pub async fn send(
    State(api): State<DriveApi>,
    AuthorizedLink(access): AuthorizedLink,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response> {
    let arguments: Download = request::query(&uri)?;
    let path = path(&arguments.path)?;
    // If the number of downloads is limited, each sends the whole file: otherwise ranges could be read without being
    // counted.
    let is_limited = access.link.downloads_max.is_some();
    let headers = if is_limited { HeaderMap::new() } else { headers };
    let mut counts_as_download = method == Method::GET && begins_at_the_first_byte(&headers);
    for _ in 0..RESOLVE_ATTEMPTS_MAX {
        let file = api.shares().file(&access, path.clone(), std::mem::take(&mut counts_as_download)).await?;
        match download::file_response(api.drive(), &file, &headers).await {
            Err(Error::Vanished) => {}
            result => {
                let mut response = result?;
                if arguments.inline.is_some() {
                    download::show_inline(&mut response, &file);
                }
                return Ok(response);
            }
        }
    }
    Err(Error::Vanished.into())
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct DownloadZip {
    /// Relative to the shared entry.
    #[serde(default)]
    path: String,
}

/// Download a shared folder as a ZIP archive
///
/// The archive has everything below the folder, and counts as one download.
#[utoipa::path(
    get, path = "/s/{token}/download_zip", tag = "shared", operation_id = "download_shared_zip",
    params(("token" = String, Path), DownloadZip, Chosen), security((), ("link" = [])),
    responses(
        (status = 200, description = "The archive.", content(("application/zip"))),
        (status = 409, description = "`not_a_folder`; `too_many_entries` with `limit`.", body = ErrorJson),
    ),
)]
pub async fn send_zip(
    State(api): State<DriveApi>,
    AuthorizedLink(access): AuthorizedLink,
    method: Method,
    uri: Uri,
) -> Result<Response> {
    let arguments: DownloadZip = request::query(&uri)?;
    let only = Chosen::from_query(&uri)?.paths()?;
    let folder = api.shares().whole_folder(&access, path(&arguments.path)?, only, method == Method::GET).await?;
    download::zip_response(&api, access.owner(), folder).await
}

fn begins_at_the_first_byte(headers: &HeaderMap) -> bool {
    request::text(headers, RANGE.as_str()).is_none_or(|range| range.starts_with("bytes=0-"))
}

/// Parses a path relative to the shared entry, which is the empty path.
fn path(text: &str) -> Result<TreePath> {
    Ok(name::tree_path(text)?)
}

fn shown_path(path: &TreePath) -> String {
    if path.is_empty() { String::new() } else { name::path_text(path) }
}

// Shared entry: what visitors see of an entry. Its author, device and place in the tree are left out.

/// A file or a folder, by `type`.
#[derive(Serialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum SharedEntryJson {
    File {
        id: String,
        name: String,
        path: String,
        rev: String,
        size: u64,
        #[schema(format = DateTime)]
        modified: String,
        #[schema(format = DateTime)]
        client_modified: Option<String>,
        mime_type: String,
    },
    Folder {
        id: String,
        name: String,
        path: String,
        #[schema(format = DateTime)]
        created: String,
        #[serde(flatten)]
        #[schema(value_type = Contents)]
        contents: Option<Contents>,
    },
}

/// The totals of everything below a folder. Missing if the contents of the folder are not shown.
#[derive(Serialize, ToSchema)]
pub struct Contents {
    #[schema(required = false)]
    etag: String,
    #[schema(required = false)]
    files: u64,
    #[schema(required = false)]
    folders: u64,
    #[schema(required = false)]
    bytes: u64,
}

impl SharedEntryJson {
    /// Converts an entry. `path` is its path as the visitor sees it.
    pub fn new(entry: &Entry, path: String) -> Self {
        match &entry.record.kind {
            EntryKind::Folder(folder) => {
                let contents = Contents {
                    etag: text_form::revision(folder.subtree_seq),
                    files: folder.totals.files,
                    folders: folder.totals.folders,
                    bytes: folder.totals.bytes,
                };
                Self::folder(entry, path, Some(contents))
            }
            EntryKind::File(file) => {
                let name = name_of(entry);
                let head = &file.head;
                Self::File {
                    id: text_form::entry_id(entry.record.id),
                    path,
                    rev: text_form::revision(head.rev),
                    size: head.bytes,
                    modified: text_form::time(head.modified_ms),
                    client_modified: head.client_modified_ms.map(text_form::time),
                    mime_type: file_metadata::media_type(head.headers.content_type.as_deref(), &name).to_owned(),
                    name,
                }
            }
        }
    }

    /// Returns a folder without its contents. Changes inside it are not revealed either.
    pub fn without_contents(entry: &Entry) -> Self {
        Self::folder(entry, String::new(), None)
    }

    fn folder(entry: &Entry, path: String, contents: Option<Contents>) -> Self {
        let id = text_form::entry_id(entry.record.id);
        let created = text_form::time(entry.record.created_ms);
        Self::Folder { id, name: name_of(entry), path, created, contents }
    }
}

fn name_of(entry: &Entry) -> String {
    entry.path.rsplit('/').next().unwrap_or_default().to_owned()
}
