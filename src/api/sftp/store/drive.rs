//! A person's drive, with the shares and spaces where WebDAV shows them. Changes are WebDAV's requests. This module adds
//! what a file system refuses and WebDAV allows, such as deleting a folder that is not empty.

use axum::body::Body;
use futures::TryStreamExt;
use http::header::{CONTENT_LENGTH, IF_MATCH, RANGE};
use http::request::Builder;
use http::{Request, Response, StatusCode};
use onggi_drive::compat::webdav::by_path::{PathAccess, PathEntry, ROOT_ADDRESS};
use onggi_s3::request_body::Incoming;

use crate::failure::{Failure, Result};
use crate::path::Path;
use crate::store::{Cursor, FileInfo, NewFile, Outcome, Page, Space, Store, etag_from_headers};

impl From<PathEntry> for FileInfo {
    fn from(entry: PathEntry) -> Self {
        Self {
            is_folder: entry.is_folder,
            bytes: entry.bytes,
            modified_seconds: entry.modified_ms / 1000,
            etag: entry.etag,
        }
    }
}

fn address(path: &Path) -> String {
    format!("{ROOT_ADDRESS}{}", path.encoded())
}

fn request(method: &str, path: &Path) -> Builder {
    Request::builder().method(method).uri(address(path))
}

async fn send(drive: &PathAccess, request: Builder, body: Body) -> Result<Response<Body>> {
    let sent = drive.send(request.body(body)?);
    Ok(sent.await?)
}

async fn existing(drive: &PathAccess, path: &Path) -> Result<PathEntry> {
    drive.entry(&path.names()).await?.ok_or_else(Failure::not_found)
}

/// Moves an entry to the trash, unless it has changed since it was seen.
async fn delete(drive: &PathAccess, path: &Path, seen: PathEntry) -> Result<()> {
    // WebDAV would leave the share, which `rm -r` must not do.
    if seen.is_share {
        return Err(Failure::new(StatusCode::FORBIDDEN, "a share or a space cannot be deleted or left here"));
    }
    send(drive, request("DELETE", path).header(IF_MATCH, seen.etag), Body::empty()).await.map(drop)
}

impl Store for PathAccess {
    fn stat<'a>(&'a self, path: &'a Path) -> Outcome<'a, FileInfo> {
        Box::pin(async move { existing(self, path).await.map(FileInfo::from) })
    }

    fn list<'a>(&'a self, path: &'a Path, cursor: Option<Cursor>) -> Outcome<'a, Page> {
        Box::pin(async move {
            let mut pages = match cursor {
                Some(Cursor::Drive(pages)) => pages,
                _ => self.children(&path.names()).await?,
            };
            let Some(entries) = pages.try_next().await? else { return Ok(Page { entries: Vec::new(), next: None }) };
            let entries = entries.into_iter().map(|entry| (entry.name.clone(), entry.into())).collect();
            Ok(Page { entries, next: Some(Cursor::Drive(pages)) })
        })
    }

    fn read<'a>(&'a self, path: &'a Path, offset: u64, etag: &'a str) -> Outcome<'a, Response<Body>> {
        let request = request("GET", path).header(RANGE, format!("bytes={offset}-")).header(IF_MATCH, etag);
        Box::pin(send(self, request, Body::empty()))
    }

    fn check_write<'a>(&'a self, path: &'a Path) -> Outcome<'a, Option<FileInfo>> {
        Box::pin(async move { Ok(self.check_upload(&path.names()).await?.map(FileInfo::from)) })
    }

    fn write<'a>(&'a self, path: &'a Path, file: NewFile, body: Incoming) -> Outcome<'a, String> {
        let mut request = file.expected.add_to(request("PUT", path));
        if let Some(bytes) = file.bytes {
            request = request.header(CONTENT_LENGTH, bytes);
        }
        if let Some(seconds) = file.modified_seconds {
            request = request.header("x-oc-mtime", seconds);
        }
        let body = Body::new(body);
        Box::pin(async move { Ok(etag_from_headers(send(self, request, body).await?.headers())) })
    }

    fn set_modified<'a>(&'a self, path: &'a Path, seconds: u64) -> Outcome<'a, ()> {
        Box::pin(async move { Ok(self.set_time(&path.names(), seconds * 1000).await?) })
    }

    fn make_folder<'a>(&'a self, path: &'a Path) -> Outcome<'a, ()> {
        Box::pin(async move { send(self, request("MKCOL", path), Body::empty()).await.map(drop) })
    }

    fn remove<'a>(&'a self, path: &'a Path) -> Outcome<'a, ()> {
        Box::pin(async move {
            let entry = existing(self, path).await?;
            if entry.is_folder {
                return Err(Failure::is_a_folder());
            }
            delete(self, path, entry).await
        })
    }

    fn remove_folder<'a>(&'a self, path: &'a Path) -> Outcome<'a, ()> {
        Box::pin(async move {
            let entry = existing(self, path).await?;
            if !entry.is_folder {
                return Err(Failure::not_a_folder());
            }
            if entry.has_children {
                return Err(Failure::not_empty());
            }
            delete(self, path, entry).await
        })
    }

    fn rename<'a>(&'a self, from: &'a Path, to: Path, replaces: bool) -> Outcome<'a, ()> {
        Box::pin(async move {
            let source = existing(self, from).await?;
            if *from == to {
                return Ok(());
            }
            // The target is the source itself if only the case of the name changes.
            let target = self.entry(&to.names()).await?.filter(|target| target.etag != source.etag);
            match &target {
                Some(_) if !replaces => return Err(Failure::exists()),
                Some(target) if target.is_folder != source.is_folder => return Err(Failure::exists()),
                Some(target) if target.has_children => return Err(Failure::not_empty()),
                _ => {}
            }
            let overwrite = if target.is_some() { "T" } else { "F" };
            let request = request("MOVE", from).header("destination", address(&to)).header("overwrite", overwrite);
            send(self, request, Body::empty()).await.map(drop)
        })
    }

    fn space<'a>(&'a self, path: &'a Path) -> Outcome<'a, Space> {
        Box::pin(async move {
            let (used_bytes, quota_bytes) = self.usage_and_quota(&path.names()).await?;
            Ok(Space { used_bytes, quota_bytes })
        })
    }
}
