//! The files that a client sees: a person's drive, or the buckets of an access key. A `Store` lives for one request.

mod buckets;
mod drive;

use axum::body::Body;
use futures::future::BoxFuture;
use http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use http::request::Builder;
use http::{HeaderMap, Response};
use onggi_drive::compat::webdav::by_path::{EntryPages, PathAccess};
use onggi_s3::RequestInfo;
use onggi_s3::request_body::Incoming;
use onggi_services::Principal;
use onggi_services::accounts::SshLogin;
use onggi_services::drive::actor::Actor;

use crate::call::Apis;
use crate::failure::Result;
use crate::path::Path;
use crate::store::buckets::Buckets;

#[derive(Clone, Debug, Default)]
pub struct FileInfo {
    pub is_folder: bool,
    pub bytes: u64,
    pub modified_seconds: u64,
    /// The quoted ETag, which changes with the contents of a file.
    pub etag: String,
}

/// A part of a listing.
pub struct Page {
    pub entries: Vec<(String, FileInfo)>,
    /// `None` if this is the last page.
    pub next: Option<Cursor>,
}

pub enum Cursor {
    Drive(EntryPages),
    Bucket { marker: String },
}

/// What must be at a path when a file is committed there.
#[derive(Clone, Debug)]
pub enum Expected {
    Anything,
    Nothing,
    Etag(String),
}

pub struct NewFile {
    pub expected: Expected,
    /// `None` if the client is still writing.
    pub bytes: Option<u64>,
    pub modified_seconds: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Space {
    pub used_bytes: u64,
    pub quota_bytes: Option<u64>,
}

pub type Outcome<'a, T> = BoxFuture<'a, Result<T>>;

pub trait Store: Send + Sync {
    fn stat<'a>(&'a self, path: &'a Path) -> Outcome<'a, FileInfo>;

    fn list<'a>(&'a self, path: &'a Path, cursor: Option<Cursor>) -> Outcome<'a, Page>;

    /// Returns the file from `offset` to its end. Fails if the file has another ETag by now.
    fn read<'a>(&'a self, path: &'a Path, offset: u64, etag: &'a str) -> Outcome<'a, Response<Body>>;

    /// Fails if it is already known that no file can be written here. Returns what is here, if the client may see it.
    fn check_write<'a>(&'a self, path: &'a Path) -> Outcome<'a, Option<FileInfo>>;

    /// Returns the ETag of the new version.
    fn write<'a>(&'a self, path: &'a Path, file: NewFile, body: Incoming) -> Outcome<'a, String>;

    /// Does nothing for a folder, which has no time of its own.
    fn set_modified<'a>(&'a self, path: &'a Path, seconds: u64) -> Outcome<'a, ()>;

    fn make_folder<'a>(&'a self, path: &'a Path) -> Outcome<'a, ()>;

    fn remove<'a>(&'a self, path: &'a Path) -> Outcome<'a, ()>;

    fn remove_folder<'a>(&'a self, path: &'a Path) -> Outcome<'a, ()>;

    fn rename<'a>(&'a self, from: &'a Path, to: Path, replaces: bool) -> Outcome<'a, ()>;

    fn space<'a>(&'a self, path: &'a Path) -> Outcome<'a, Space>;
}

pub fn open(apis: Apis, info: RequestInfo, login: &SshLogin, principal: Principal) -> Box<dyn Store> {
    match login {
        SshLogin::Person { device, .. } => Box::new(PathAccess::new(apis.drive, Actor::new(principal, device.clone()))),
        SshLogin::Key(_) => Box::new(Buckets { apis, info, principal }),
    }
}

fn etag_from_headers(headers: &HeaderMap) -> String {
    headers.get(ETAG).and_then(|etag| etag.to_str().ok()).unwrap_or("").to_owned()
}

impl Expected {
    /// Adds the condition to a request of WebDAV or S3.
    fn add_to(&self, request: Builder) -> Builder {
        match self {
            Self::Anything => request,
            Self::Nothing => request.header(IF_NONE_MATCH, "*"),
            Self::Etag(etag) => request.header(IF_MATCH, etag),
        }
    }
}
