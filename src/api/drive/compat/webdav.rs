//! WebDAV (RFC 4918) on the drive, with the extensions that Nextcloud's clients need (docs/files/clients.md). This
//! module defines the addresses, the authentication, and the format of errors.
//!
//! Invariant: 404 means that the entry does not exist, and a listing is either complete or breaks off, because sync
//! clients delete what they do not find. The one exception is their own DELETE of a team space (`entries`).

mod below;
pub mod by_path;
mod chunks;
mod destination;
mod document;
mod entries;
mod listing;
mod locks;
mod mounts;
mod nextcloud;
mod previews;
mod properties;
mod query;
mod search;
mod shares;
mod trash;
mod upload;
mod versions;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::header::{ALLOW, AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, Version};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::TreePath;
use onggi_cluster::metadata::tree::command::At;
use onggi_formats::http::host_of;
use onggi_formats::http::timestamp::parse_http_date;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_observability::access;
use onggi_services::Error;
use onggi_services::accounts::{AccountError, user_name};
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::name::NameRule;
use onggi_services::drive::{DriveService, name};
use onggi_web_middleware::auth::{self, AuthError, whole_seconds};
use onggi_web_middleware::routes::{any, options};
use percent_encoding::percent_decode_str;

use crate::compat::webdav::mounts::{EntryHome, Mount, MountKind, Mounts, ResolvedPath, VirtualFolder};
use crate::error::{DriveError, Result};
use crate::router::DriveApi;

const METHODS: &str =
    "OPTIONS, GET, HEAD, PUT, DELETE, MKCOL, COPY, MOVE, PROPFIND, PROPPATCH, LOCK, UNLOCK, REPORT, SEARCH";
/// The most attempts to store a record that others change at the same time.
const ATTEMPTS_MAX: usize = 20;
const XML: HeaderValue = HeaderValue::from_static("application/xml; charset=utf-8");

pub fn router() -> Router<DriveApi> {
    // Windows asks the root of the site first.
    Router::new()
        .route("/", options(async || options_response()))
        .route("/remote.php/{*rest}", any(handle))
        .merge(nextcloud::router())
}

/// Returns whether a path belongs to WebDAV, for the access log and metrics.
pub fn owns(path: &str) -> bool {
    let prefixes = ["/remote.php/", "/ocs/", "/status.php", "/index.php/204", "/index.php/core/", "/index.php/apps/"];
    prefixes.iter().any(|prefix| path.starts_with(prefix))
}

/// The resource that a WebDAV address names.
#[derive(Debug, PartialEq)]
enum DavResource {
    /// A file or folder. `base` is the address of the drive's root, without its last slash.
    Entry { base: String, path: TreePath },
    /// An upload in chunks, or one of its files.
    ChunkedUpload { transfer: String, file: Option<String> },
    /// The trash, or what is below it.
    Trash { names: Vec<String> },
    /// The revisions of a file, or one of them.
    Versions { file: String, version: Option<String> },
    /// The destination of a MOVE that restores its source.
    Restore,
}

/// A request of an authenticated user, in their own drive or in one share. Paths are relative to that drive or share.
#[derive(Clone)]
struct DavRequest<'a> {
    drive: &'a DriveService,
    mounts: Mounts<'a>,
    head: &'a Parts,
    actor: Actor,
    mount: Option<Arc<Mount>>,
}

async fn handle(State(api): State<DriveApi>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    if head.method == Method::OPTIONS {
        return options_response();
    }
    if head.method == Method::PUT && !head.headers.contains_key(AUTHORIZATION) {
        upload::drain_unauthenticated(&head.headers, body).await;
        return error_response(AuthError(AccountError::NoProof).into());
    }
    let result = async {
        let user = actor(&api, &head).await?;
        DavRequest::new(&api, &head, &user).run(body).await
    };
    Box::pin(result).await.unwrap_or_else(error_response)
}

fn options_response() -> Response {
    ([("dav", "1, 2"), ("ms-author-via", "DAV"), ("dasl", "<DAV:basicsearch>"), ("allow", METHODS)]).into_response()
}

/// Authenticates the request by its `Authorization` header. The web page's cookie is not accepted, because no page
/// needs WebDAV.
async fn actor(api: &DriveApi, head: &Parts) -> Result<Actor> {
    if !head.headers.contains_key(AUTHORIZATION) {
        return Err(AuthError(AccountError::NoProof).into());
    }
    let caller = auth::authenticate(api.accounts(), head).await?;
    Ok(Actor::new(caller.principal, caller.device))
}

/// Returns the XML response for an error. Nextcloud's clients show its message to people.
fn error_response(error: DriveError) -> Response {
    access::note_error_code(error.code);
    let is_unauthenticated = error.status == StatusCode::UNAUTHORIZED;
    let mut xml = XmlWriter::document();
    xml.nest_with_attributes("d:error", r#" xmlns:d="DAV:" xmlns:s="http://sabredav.org/ns""#, |xml| {
        if error.code == properties::FINITE_DEPTH {
            xml.text("d:propfind-finite-depth", "");
        }
        xml.text(
            "s:message",
            if is_unauthenticated {
                "use your user name and an app password, not your password"
            } else {
                &error.message
            },
        );
    });
    let mut response = (error.status, [(CONTENT_TYPE, XML)], xml.finish()).into_response();
    let headers = response.headers_mut();
    headers.extend(error.retry_after.map(|wait| (RETRY_AFTER, whole_seconds(wait))));
    if is_unauthenticated {
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"onggi\", charset=\"UTF-8\""));
    } else if error.status == StatusCode::METHOD_NOT_ALLOWED {
        headers.insert(ALLOW, HeaderValue::from_static(METHODS));
    }
    response
}

fn not_allowed(message: &str) -> DriveError {
    DriveError::new(StatusCode::METHOD_NOT_ALLOWED, "not_allowed", message)
}

fn not_implemented(message: &str) -> DriveError {
    DriveError::new(StatusCode::NOT_IMPLEMENTED, "not_implemented", message)
}

fn forbidden(message: &str) -> DriveError {
    DriveError::new(StatusCode::FORBIDDEN, "denied", message)
}

fn not_in_a_share() -> DriveError {
    forbidden(
        "`Shared with me` only lists what others share with you: nothing can be added, moved or deleted here, or in a \
         share that has ended",
    )
}

fn overloaded() -> DriveError {
    DriveError::new(StatusCode::SERVICE_UNAVAILABLE, "overloaded", "too many changes at once: try again")
}

fn precondition_failed(message: &str) -> DriveError {
    DriveError::new(StatusCode::PRECONDITION_FAILED, "precondition_failed", message)
}

impl DavResource {
    /// Parses an address. `user` is the caller, whose name is in all their addresses. The mail address with which the
    /// caller has authenticated in `headers` may stand in for it.
    fn parse(address: &str, user: &str, headers: &HeaderMap) -> Result<Self> {
        let decode = |part: &str| percent_decode_str(part).decode_utf8().map(String::from);
        let parts =
            address.split('/').filter(|part| !part.is_empty()).map(decode).collect::<std::result::Result<Vec<_>, _>>();
        let parts = parts.map_err(|_| DriveError::invalid("the address is not UTF-8"))?;
        let (base, names) = match &parts.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["remote.php", "dav", "files" | "uploads" | "trashbin" | "versions", owner, ..]
                if !user_name::is_same(owner, user) && !is_login_address(owner, headers) =>
            {
                return Err(forbidden("this address is of another user"));
            }
            ["remote.php", "dav", "files", _, ..] => parts.split_at(4),
            ["remote.php", "webdav", ..] => parts.split_at(2),
            ["remote.php", "dav", "uploads", _, transfer, file @ ..] if file.len() < 2 => {
                return Ok(Self::ChunkedUpload { transfer: (*transfer).to_owned(), file: parts.get(5).cloned() });
            }
            ["remote.php", "dav", "trashbin" | "versions", _, "restore", ..] => return Ok(Self::Restore),
            ["remote.php", "dav", "trashbin", _, "trash", ..] => return Ok(Self::Trash { names: parts[5..].to_vec() }),
            ["remote.php", "dav", "versions", _, "versions", file, version @ ..] if version.len() < 2 => {
                return Ok(Self::Versions { file: (*file).to_owned(), version: parts.get(6).cloned() });
            }
            _ => return Err(DriveError::not_found(format!("the drive is at /remote.php/dav/files/{user}"))),
        };
        let path = names.iter().map(|part| name::entry_name(part)).collect::<std::result::Result<TreePath, _>>()?;
        // The whole path has limits, too.
        let path = name::tree_path(&name::path_text(&path))?;
        Ok(Self::Entry { base: properties::encoded(&format!("/{}", base.join("/"))), path })
    }
}

fn is_login_address(text: &str, headers: &HeaderMap) -> bool {
    auth::basic_user(headers).is_some_and(|login| onggi_services::accounts::address::is_same(text, &login))
}

impl<'a> DavRequest<'a> {
    fn new(api: &'a DriveApi, head: &'a Parts, user: &'a Actor) -> Self {
        Self { drive: api.drive(), mounts: Mounts { api, user }, head, actor: user.clone(), mount: None }
    }

    fn parse_address(&self, address: &str) -> Result<DavResource> {
        DavResource::parse(address, &self.mounts.user.principal.name, &self.head.headers)
    }

    async fn run(&self, body: Body) -> Result<Response> {
        let method = self.head.method.as_str();
        if ["SEARCH", "REPORT"].contains(&method) {
            return search::handle(self, body).await;
        }
        let is_invalid_name = |error: &DriveError| {
            let rule = error.fields.get("rule").and_then(|rule| rule.as_str());
            rule.is_some_and(|rule| ![NameRule::PathTooLong.code(), NameRule::TooDeep.code()].contains(&rule))
        };
        let resource = self.parse_address(self.head.uri.path()).map_err(|error| match method {
            // No entry can have such a name, so it is not found. But an existing path can grow too long when its folder
            // is moved.
            "GET" | "HEAD" | "PROPFIND" | "DELETE" if is_invalid_name(&error) => DriveError::not_found(error.message),
            _ => error,
        })?;
        let (base, path) = match resource {
            DavResource::Entry { base, path } => (base, path),
            DavResource::ChunkedUpload { transfer, file } => {
                return chunks::handle(self, &transfer, file.as_deref(), body).await;
            }
            DavResource::Trash { names } => return trash::handle(self, &names, body).await,
            DavResource::Versions { file, version } => {
                return versions::handle(self, &file, version.as_deref(), body).await;
            }
            DavResource::Restore => return Err(not_allowed("this address is only the destination of a MOVE")),
        };
        match self.mounts.resolve(&path).await? {
            ResolvedPath::Own => self.handle_entry(&base, path, body).await,
            ResolvedPath::Shared(mount, path) => self.within(Some(mount)).handle_entry(&base, path, body).await,
            ResolvedPath::Index(index) => self.handle_index(&base, &index, body).await,
            ResolvedPath::Missing if ["PUT", "MKCOL", "LOCK"].contains(&method) => Err(not_in_a_share()),
            ResolvedPath::Missing => Err(DriveError::not_found("there is no such file or folder")),
        }
    }

    async fn handle_index(&self, base: &str, index: &VirtualFolder, body: Body) -> Result<Response> {
        match self.head.method.as_str() {
            "PROPFIND" => properties::find_in_index(self, base, index, body).await,
            "GET" | "HEAD" => Ok(StatusCode::OK.into_response()),
            "MKCOL" => Err(not_allowed("the name is taken")),
            _ => Err(not_in_a_share()),
        }
    }

    async fn handle_entry(&self, base: &str, path: TreePath, body: Body) -> Result<Response> {
        match self.head.method.as_str() {
            "PROPFIND" => properties::find(self, base, path, body).await,
            "PROPPATCH" => properties::patch(self, base, path, body).await,
            "GET" | "HEAD" => entries::get(self, path).await,
            "PUT" => upload::put(self, path, body).await,
            "MKCOL" => entries::make_folder(self, path, body).await,
            "DELETE" => entries::delete(self, path).await,
            "COPY" | "MOVE" => entries::copy_or_move(self, path).await,
            "LOCK" => locks::lock(self, base, path, body).await,
            "UNLOCK" => locks::unlock(self, path).await,
            _ => Err(not_implemented("the method is not supported")),
        }
    }

    fn header(&self, name: &str) -> Option<&str> {
        // A condition that cannot be read must fail, and not count as absent.
        self.head.headers.get(name).map(|value| std::str::from_utf8(value.as_bytes()).unwrap_or("\u{fffd}").trim())
    }

    /// Returns the same request in a share, or in the user's own drive.
    fn within(&self, mount: Option<Arc<Mount>>) -> Self {
        let actor = mount.as_ref().map_or(self.mounts.user, |mount| &mount.shared.actor).clone();
        Self { actor, mount, ..*self }
    }

    /// Resolves a WebDAV path to the drive or share that it is in, and the path there. Returns `None` if it leads
    /// neither into the user's own drive nor into a share.
    async fn resolve(&self, path: TreePath) -> Result<Option<(Self, TreePath)>> {
        Ok(match self.mounts.resolve(&path).await? {
            ResolvedPath::Own => Some((self.within(None), path)),
            ResolvedPath::Shared(mount, path) => Some((self.within(Some(mount)), path)),
            ResolvedPath::Index(_) | ResolvedPath::Missing => None,
        })
    }

    fn home(&self) -> EntryHome {
        self.mount.clone().map_or(EntryHome::Own, EntryHome::Shared)
    }

    /// Returns whether another actor is in the same drive, or the same share.
    fn is_same_scope(&self, other: &Actor) -> bool {
        self.actor.is_in_same_place(other)
    }

    fn is_in_mount(&self, kind: MountKind) -> bool {
        self.mount.as_ref().is_some_and(|mount| mount.kind == kind)
    }

    async fn entry(&self, path: &TreePath) -> Result<Option<Entry>> {
        if self.is_in_mount(MountKind::Hidden) {
            return Ok(None);
        }
        match self.drive.entry(&self.actor, At::Path(path.clone())).await {
            Err(Error::Refused(Refusal::NoSuchEntry)) => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    async fn existing(&self, path: &TreePath) -> Result<Entry> {
        self.entry(path).await?.ok_or_else(|| DriveError::not_found("there is no such file or folder"))
    }

    /// Fails unless the parent folder exists. Unlike the other protocols, WebDAV does not create missing folders.
    async fn check_parent(&self, path: &TreePath) -> Result<()> {
        let parent = path[..path.len().saturating_sub(1)].to_vec();
        // The folder for temporary files is created together with the first such file.
        let is_top = parent.len() <= usize::from(self.is_in_mount(MountKind::Drafts));
        if is_top || self.entry(&parent).await?.is_some_and(|parent| parent.record.is_folder()) {
            Ok(())
        } else {
            Err(DriveError::conflict("parent_gone", "the folder does not exist"))
        }
    }

    async fn destination(&self) -> Result<(Self, TreePath)> {
        match self.destination_resource()? {
            DavResource::Entry { path, .. } => self.resolve(path).await?.ok_or_else(not_in_a_share),
            _ => Err(forbidden("the destination is not in the drive")),
        }
    }

    fn destination_resource(&self) -> Result<DavResource> {
        let address =
            self.header("destination").ok_or_else(|| DriveError::invalid("the header Destination is missing"))?;
        let host = host_of(&self.head.uri, &self.head.headers);
        let headers = &self.head.headers;
        // By default, nginx replaces Host, adds no header, and speaks HTTP/1.0, as no client of WebDAV does. An upload
        // has no source that a wrong host could move, so it gets the benefit of the doubt.
        let assumes_proxy =
            self.head.version == Version::HTTP_10 || self.head.uri.path().starts_with("/remote.php/dav/uploads/");
        let path = match address.parse::<Uri>() {
            Ok(uri) if !destination::is_this_server(&uri, host, headers, assumes_proxy) => {
                let message = "the destination is on another server, or a proxy does not pass on the header Host";
                return Err(DriveError::new(StatusCode::BAD_GATEWAY, "other_server", message));
            }
            Ok(uri) if uri.query().is_none() && !address.contains('#') => uri.path().to_owned(),
            _ => return Err(DriveError::invalid("the header Destination is no percent-encoded address")),
        };
        match self.parse_address(&path) {
            Err(error) if error.status == StatusCode::NOT_FOUND => {
                Err(forbidden("the destination is not in the drive"))
            }
            parsed => parsed,
        }
    }

    /// Returns the time of If-Unmodified-Since in seconds. The header is ignored if If-Match is present, or if it is
    /// not a valid date (RFC 9110 §13.1.4).
    fn unmodified_since(&self) -> Option<u64> {
        if self.header("if-match").is_some() {
            return None;
        }
        self.header("if-unmodified-since").and_then(parse_http_date)
    }

    /// Checks If-Unmodified-Since. `modified_ms` is the modification time that clients see.
    fn check_unmodified(&self, modified_ms: u64) -> Result<()> {
        if self.unmodified_since().is_none_or(|since| modified_ms / 1000 <= since) {
            Ok(())
        } else {
            Err(precondition_failed("it was changed after the date in If-Unmodified-Since"))
        }
    }

    /// Checks If-Match, If-None-Match and If-Unmodified-Since against the existing entry, if any.
    fn check_preconditions(&self, existing: Option<&Entry>) -> Result<()> {
        existing.map_or(Ok(()), |entry| self.check_unmodified(properties::modified_ms(entry)))?;
        let matches_tags =
            |tags: &str| existing.is_some_and(|entry| tags == "*" || properties::matches_etag(entry, tags));
        if self.header("if-match").is_none_or(matches_tags) && !self.header("if-none-match").is_some_and(matches_tags) {
            Ok(())
        } else {
            Err(precondition_failed("the file is not the one that the request expects"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_reaches_only_the_callers_drive() {
        let parsed = |address: &str| match DavResource::parse(address, "ann@kiln", &HeaderMap::new()) {
            Ok(DavResource::Entry { base, path }) => format!("{base} {}", name::path_text(&path)),
            Ok(transfer) => format!("{transfer:?}"),
            Err(error) => error.status.as_u16().to_string(),
        };
        for (address, expected) in [
            ("/remote.php/dav/files/ann%40kiln//a%20b/c+d/", "/remote.php/dav/files/ann%40kiln /a b/c+d"),
            ("/remote.php/webdav/a", "/remote.php/webdav /a"),
            ("/remote.php/dav/uploads/ann@kiln/7/.file", r#"ChunkedUpload { transfer: "7", file: Some(".file") }"#),
            ("/remote.php/dav/files/bob/a", "403"),
            ("/remote.php/dav/uploads/bob/7", "403"),
            ("/remote.php/dav/trashbin/bob/trash", "403"),
            ("/remote.php/dav/versions/bob/versions/7", "403"),
            ("/remote.php/webdav/a%2Fb", "422"),
            ("/remote.php/webdav/%2E%2E/bob", "422"),
            ("/remote.php/webdav/%FF", "400"),
            ("/remote.php/dav/calendars", "404"),
        ] {
            assert_eq!(parsed(address), expected);
        }
    }
}
