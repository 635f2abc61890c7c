//! The buckets of an access key, as folders of the root. A folder inside a bucket is a prefix that some key has, and an
//! empty one is the object `NAME/`. A file's time is in the metadata `mtime`, as rclone writes it.
//!
//! Invariant: everything is done by operations of S3, which authorizes each of them like a signed request.

mod kept;
mod rename;

use axum::body::Body;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, IF_MATCH, LAST_MODIFIED, RANGE};
use http::request::Builder;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use onggi_cluster::metadata::object::query::ObjectPage;
use onggi_cluster::metadata::object::{VersionKind, VersionRecord};
use onggi_drive::error::DriveError;
use onggi_formats::http::etag;
use onggi_formats::http::timestamp::parse_http_date;
use onggi_formats::percent::segment;
use onggi_s3::RequestInfo;
use onggi_s3::auth::body::BodyIntegrity;
use onggi_s3::reply::Reply;
use onggi_s3::request_body::{Incoming, RequestBody};
use onggi_services::{BucketName, Principal};

use crate::call::Apis;
use crate::failure::{Code, Failure, Result};
use crate::path::{self, Path};
use crate::store::{Cursor, Expected, FileInfo, NewFile, Outcome, Page, Space, Store, etag_from_headers};

const MODIFIED: &str = "mtime";
const MODIFIED_HEADER: &str = "x-amz-meta-mtime";
const PAGE_KEYS: usize = 1000;

pub struct Buckets {
    pub apis: Apis,
    pub info: RequestInfo,
    pub principal: Principal,
}

/// A bucket and a key or prefix in it. The key is empty for the bucket itself.
struct Place {
    bucket: String,
    key: String,
    is_drive: bool,
}

impl Place {
    fn new(path: &Path) -> Result<Self> {
        let names = path.names();
        let Some((bucket, names)) = names.split_first() else { return Err(Failure::is_a_folder()) };
        let name = BucketName::parse(bucket)
            .map_err(|_| Failure::new(StatusCode::NOT_FOUND, "no bucket can have this name"))?;
        Ok(Self { bucket: bucket.clone(), key: names.join("/"), is_drive: name.is_drive() })
    }

    fn for_file(path: &Path) -> Result<Self> {
        if path.names().len() < 2 {
            return Err(Failure::conflict("the top folder holds only buckets: put files inside a bucket"));
        }
        Self::new(path)
    }

    fn with_key(&self, key: String) -> Self {
        Self { bucket: self.bucket.clone(), key, is_drive: self.is_drive }
    }

    /// Returns the place of the folder of this name, whose key is the prefix of everything in it.
    fn folder(&self) -> Self {
        self.with_key(if self.key.is_empty() { String::new() } else { format!("{}/", self.key) })
    }

    fn address(&self) -> String {
        format!("/{}/{}", segment(&self.bucket), path::encode(&self.key))
    }

    fn request(&self, method: Method) -> Builder {
        Request::builder().method(method).uri(self.address())
    }
}

fn folder_info(modified_ms: u64) -> FileInfo {
    FileInfo { is_folder: true, modified_seconds: modified_ms / 1000, ..FileInfo::default() }
}

/// Parses the metadata `mtime`, which may have a fraction.
fn parse_seconds(text: &str) -> Option<u64> {
    text.split('.').next()?.parse().ok()
}

fn info_from_headers(headers: &HeaderMap) -> FileInfo {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let stored = text(LAST_MODIFIED.as_str()).and_then(parse_http_date);
    FileInfo {
        is_folder: false,
        bytes: text(CONTENT_LENGTH.as_str()).and_then(|bytes| bytes.parse().ok()).unwrap_or(0),
        modified_seconds: text(MODIFIED_HEADER).and_then(parse_seconds).or(stored).unwrap_or(0),
        etag: etag_from_headers(headers),
    }
}

/// Returns `None` for a delete marker.
fn info_from_version(version: &VersionRecord) -> Option<FileInfo> {
    let VersionKind::Object(object) = &version.kind else { return None };
    let modified = object.headers.user_metadata.iter().find(|(name, _)| name.eq_ignore_ascii_case(MODIFIED));
    Some(FileInfo {
        is_folder: false,
        bytes: object.bytes,
        modified_seconds: modified.and_then(|(_, text)| parse_seconds(text)).unwrap_or(version.modified_ms / 1000),
        etag: etag::quoted(&object.etag),
    })
}

/// Returns the files and folders of a page. Names that no path can have are left out, and so is a folder with the name
/// of a file.
fn entries(page: &ObjectPage, prefix: &str) -> Vec<(String, FileInfo)> {
    let files = page.objects.iter().filter_map(|(key, version)| Some((key.as_str(), info_from_version(version)?)));
    let folders = page.common_prefixes.iter().filter_map(|folder| Some((folder.strip_suffix('/')?, folder_info(0))));
    let mut entries: Vec<(String, FileInfo)> =
        files.chain(folders).filter_map(|(key, info)| Some((key.strip_prefix(prefix)?.to_owned(), info))).collect();
    entries.retain(|(name, _)| !["", ".", ".."].contains(&name.as_str()));
    entries.sort_by(|one, other| one.0.cmp(&other.0));
    entries.dedup_by(|one, other| one.0 == other.0);
    entries
}

fn is_empty(page: &ObjectPage) -> bool {
    page.objects.is_empty() && page.common_prefixes.is_empty() && page.next.is_none()
}

fn is_missing_or_denied(failure: &Failure) -> bool {
    matches!(failure.code, Code::NoSuchFile | Code::PermissionDenied)
}

impl Buckets {
    async fn send(&self, request: Builder) -> Result<Reply> {
        self.send_body(request, RequestBody::from_bytes(Default::default())).await
    }

    async fn send_body(&self, request: Builder, body: RequestBody) -> Result<Reply> {
        let call = self.apis.s3.call_for(&self.principal, request.body(body.without_size_limit())?, &self.info);
        Ok(call.await?)
    }

    /// Returns the headers of an object, which must still have this ETag.
    async fn head(&self, place: &Place, etag: &str) -> Result<HeaderMap> {
        Ok(self.send(place.request(Method::HEAD).header(IF_MATCH, etag)).await?.into_parts().0.headers)
    }

    /// Fails if S3 would deny the request for what it addresses.
    async fn check(&self, request: Builder) -> Result<()> {
        let check = self.apis.s3.check_for(&self.principal, request.body(())?, &self.info);
        Ok(check.await?)
    }

    /// Lists the keys that begin with the place's key. `query` has further parameters, each with a leading `&`.
    async fn keys(&self, prefix: &Place, limit: usize, query: &str) -> Result<ObjectPage> {
        let address = format!("/{}?prefix={}&max-keys={limit}{query}", segment(&prefix.bucket), segment(&prefix.key));
        let listing = self.apis.s3.list_objects_for(&self.principal, Request::get(address).body(())?, &self.info);
        Ok(listing.await?)
    }

    async fn put_folder(&self, folder: &Place) -> Result<()> {
        self.send(folder.request(Method::PUT).header(CONTENT_LENGTH, "0")).await.map(drop)
    }

    /// Returns whether this is a folder of a drive. The bucket of a drive does not list a folder that has no files.
    async fn is_drive_folder(&self, folder: &Place) -> Result<bool> {
        if !folder.is_drive {
            return Ok(false);
        }
        match self.send(folder.request(Method::HEAD)).await.map(drop) {
            Err(failure) if is_missing_or_denied(&failure) => Ok(false),
            found => found.map(|()| true),
        }
    }

    async fn find(&self, place: &Place) -> Result<FileInfo> {
        let head = self.send(place.request(Method::HEAD)).await.map(|reply| info_from_headers(reply.headers()));
        let is_denied = match head {
            Ok(_) if place.key.is_empty() => return Ok(folder_info(0)),
            // A key that may only upload must be able to enter the bucket.
            Err(failure) if place.key.is_empty() && failure.code == Code::PermissionDenied => {
                return Ok(folder_info(0));
            }
            Err(failure) if !place.key.is_empty() && is_missing_or_denied(&failure) => failure.code != Code::NoSuchFile,
            found => return found,
        };
        let inside = match self.keys(&place.folder(), 1, "&delimiter=%2F").await {
            Err(failure) if failure.code == Code::PermissionDenied && !is_denied => return Err(Failure::not_found()),
            listed => listed?,
        };
        if !is_empty(&inside) || self.is_drive_folder(&place.folder()).await? {
            return Ok(folder_info(0));
        }
        if !is_denied {
            return Err(Failure::not_found());
        }
        // A key that may list and not read still sees the file.
        let page = self.keys(place, 1, "&delimiter=%2F").await?;
        let found = page.objects.first().filter(|(key, _)| *key == place.key);
        found.and_then(|(_, version)| info_from_version(version)).ok_or_else(Failure::not_found)
    }

    /// Returns `None` if nothing is there, or if the key may not know.
    async fn find_visible(&self, place: &Place) -> Result<Option<FileInfo>> {
        match self.find(place).await {
            Err(failure) if is_missing_or_denied(&failure) => Ok(None),
            found => found.map(Some),
        }
    }

    async fn list_buckets(&self) -> Result<Page> {
        let buckets = self.apis.s3.list_buckets_for(&self.principal, &self.info).await?;
        let entries = buckets.into_iter().map(|bucket| (bucket.name, folder_info(bucket.created_ms))).collect();
        Ok(Page { entries, next: None })
    }
}

impl Store for Buckets {
    fn stat<'a>(&'a self, path: &'a Path) -> Outcome<'a, FileInfo> {
        Box::pin(async move {
            if path.is_root() {
                return Ok(folder_info(0));
            }
            let place = Place::new(path)?;
            self.find(&place).await
        })
    }

    fn list<'a>(&'a self, path: &'a Path, cursor: Option<Cursor>) -> Outcome<'a, Page> {
        let marker = match cursor {
            Some(Cursor::Bucket { marker }) => marker,
            _ => String::new(),
        };
        Box::pin(async move {
            if path.is_root() {
                return self.list_buckets().await;
            }
            let folder = Place::new(path)?.folder();
            let query = format!("&delimiter=%2F&marker={}", segment(&marker));
            let page = self.keys(&folder, PAGE_KEYS, &query).await?;
            if is_empty(&page) && marker.is_empty() && !folder.key.is_empty() && !self.is_drive_folder(&folder).await? {
                return Err(Failure::not_found());
            }
            let entries = entries(&page, &folder.key);
            Ok(Page { entries, next: page.next.map(|marker| Cursor::Bucket { marker }) })
        })
    }

    fn read<'a>(&'a self, path: &'a Path, offset: u64, etag: &'a str) -> Outcome<'a, Response<Body>> {
        Box::pin(async move {
            let request = Place::for_file(path)?.request(Method::GET);
            let request = request.header(RANGE, format!("bytes={offset}-")).header(IF_MATCH, etag);
            Ok(self.send(request).await?.map(Body::new))
        })
    }

    fn check_write<'a>(&'a self, path: &'a Path) -> Outcome<'a, Option<FileInfo>> {
        Box::pin(async move {
            let place = Place::for_file(path)?;
            self.check(place.request(Method::PUT)).await?;
            let existing = self.find_visible(&place).await?;
            if existing.is_none() {
                self.find(&place.with_key(String::new())).await?;
            }
            Ok(existing)
        })
    }

    fn write<'a>(&'a self, path: &'a Path, file: NewFile, body: Incoming) -> Outcome<'a, String> {
        let body = RequestBody::new(body, BodyIntegrity::Unsigned);
        Box::pin(async move {
            let place = Place::for_file(path)?;
            let mut request = file.expected.add_to(place.request(Method::PUT));
            if let Some(bytes) = file.bytes {
                request = request.header(CONTENT_LENGTH, bytes);
            }
            if let Some(seconds) = file.modified_seconds {
                request = request.header(MODIFIED_HEADER, seconds);
            }
            if let Expected::Etag(etag) = &file.expected {
                let old = self.head(&place, etag).await?;
                let tags = self.apis.s3.tags_for(&self.principal, place.request(Method::HEAD).body(())?, &self.info);
                request = kept::with_new_contents(request, &old, &tags.await?);
            } else if let Some(media_type) = mime_guess::from_path(&place.key).first_raw() {
                request = request.header(CONTENT_TYPE, media_type);
            }
            Ok(etag_from_headers(self.send_body(request, body).await?.headers()))
        })
    }

    fn set_modified<'a>(&'a self, path: &'a Path, seconds: u64) -> Outcome<'a, ()> {
        Box::pin(async move {
            let info = self.stat(path).await?;
            if info.is_folder || info.modified_seconds == seconds {
                return Ok(());
            }
            // The metadata of an object can only be changed by copying the object to itself.
            let place = Place::for_file(path)?;
            let old = self.head(&place, &info.etag).await?;
            let copy = place
                .request(Method::PUT)
                .header("x-amz-copy-source", place.address())
                .header("x-amz-copy-source-if-match", &info.etag)
                .header(IF_MATCH, &info.etag)
                .header("x-amz-metadata-directive", "REPLACE")
                .header(MODIFIED_HEADER, seconds);
            self.send(kept::with_new_time(copy, &old)).await.map(drop)
        })
    }

    fn make_folder<'a>(&'a self, path: &'a Path) -> Outcome<'a, ()> {
        Box::pin(async move {
            let place = Place::new(path)?;
            let folder = place.folder();
            self.check(folder.request(Method::PUT)).await?;
            // `find` takes a bucket that the key may not list for an existing one.
            let exists = if place.key.is_empty() {
                self.send(place.request(Method::HEAD)).await.is_ok()
            } else {
                self.find_visible(&place).await?.is_some()
            };
            if exists {
                return Err(Failure::exists());
            }
            self.put_folder(&folder).await
        })
    }

    fn remove<'a>(&'a self, path: &'a Path) -> Outcome<'a, ()> {
        Box::pin(async move {
            let place = Place::for_file(path)?;
            match self.find(&place).await {
                Ok(info) if info.is_folder => Err(Failure::is_a_folder()),
                Err(failure) if failure.code != Code::PermissionDenied => Err(failure),
                _ => self.send(place.request(Method::DELETE)).await.map(drop),
            }
        })
    }

    fn remove_folder<'a>(&'a self, path: &'a Path) -> Outcome<'a, ()> {
        Box::pin(async move {
            let place = Place::new(path)?;
            let folder = place.folder();
            let page = self.keys(&folder, 2, "&delimiter=%2F").await?;
            let has_files = page.objects.iter().any(|(key, _)| *key != folder.key);
            if has_files || !page.common_prefixes.is_empty() || page.next.is_some() {
                return Err(Failure::not_empty());
            }
            if page.objects.is_empty() && !place.key.is_empty() && !self.is_drive_folder(&folder).await? {
                // A folder without an object of its own vanishes with its last file, and `rm -r` must still succeed.
                return if self.find_visible(&place).await?.is_some() { Err(Failure::not_a_folder()) } else { Ok(()) };
            }
            self.send(folder.request(Method::DELETE)).await?;
            // A drive keeps a folder that has other folders in it.
            if self.is_drive_folder(&folder).await? { Err(Failure::not_empty()) } else { Ok(()) }
        })
    }

    fn rename<'a>(&'a self, from: &'a Path, to: Path, replaces: bool) -> Outcome<'a, ()> {
        Box::pin(async move { self.rename_path(from, &to, replaces).await })
    }

    fn space<'a>(&'a self, _path: &'a Path) -> Outcome<'a, Space> {
        Box::pin(async move {
            // A limited key must not learn how much its account stores.
            if self.principal.limits.is_some() {
                return Ok(Space::default());
            }
            let buckets = self.apis.drive.services().buckets.summaries(&self.principal).await;
            let used_bytes = buckets.map_err(DriveError::from)?.iter().map(|bucket| bucket.counters.bytes).sum();
            Ok(Space { used_bytes, quota_bytes: self.principal.quota_bytes })
        })
    }
}
