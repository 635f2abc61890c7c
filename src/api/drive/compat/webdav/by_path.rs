//! WebDAV's view of a user's files for another protocol that has only paths, which is SFTP. It has the same shares and
//! spaces at the same paths, and respects the same locks. Reads return entries instead of XML.

use axum::body::Body;
use axum::response::Response;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use http::Request;
use onggi_cluster::metadata::tree::{MemberRole, TreePath};
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::name::{self, NameRule};

use crate::compat::webdav::locks::ChangeKind;
use crate::compat::webdav::mounts::{Mounts, ResolvedPath};
use crate::compat::webdav::{DavRequest, below, not_in_a_share, properties, upload};
use crate::error::{DriveError, Result};
use crate::router::DriveApi;

/// The address of the drive's root in the requests of `PathAccess::send`.
pub const ROOT_ADDRESS: &str = "/remote.php/webdav";

pub type EntryPages = BoxStream<'static, Result<Vec<PathEntry>>>;

pub struct PathEntry {
    pub name: String,
    pub is_folder: bool,
    pub has_children: bool,
    /// Whether it is a whole share or space. Only `PathAccess::entry` sets this.
    pub is_share: bool,
    pub bytes: u64,
    pub modified_ms: u64,
    pub etag: String,
}

impl PathEntry {
    fn new(path: &str, entry: &Entry) -> Self {
        let is_folder = entry.record.is_folder();
        Self {
            name: path.rsplit('/').next().unwrap_or("").to_owned(),
            is_folder,
            has_children: is_folder && below::count(entry) > 0,
            is_share: false,
            bytes: entry.record.file().map_or(0, |file| file.head.bytes),
            modified_ms: properties::modified_ms(entry),
            etag: properties::etag(entry),
        }
    }
}

/// The files of a user who has been authenticated and admitted.
pub struct PathAccess {
    api: DriveApi,
    user: Actor,
}

fn tree_path(names: &[String]) -> std::result::Result<TreePath, NameRule> {
    name::tree_path(&format!("/{}", names.join("/")))
}

fn not_found() -> DriveError {
    DriveError::not_found("there is no such file or folder")
}

fn empty_head() -> http::request::Parts {
    Request::new(()).into_parts().0
}

impl PathAccess {
    pub fn new(api: DriveApi, user: Actor) -> Self {
        Self { api, user }
    }

    /// Runs a WebDAV request.
    pub fn send(&self, request: Request<Body>) -> BoxFuture<'_, Result<Response>> {
        let (head, body) = request.into_parts();
        Box::pin(async move { DavRequest::new(&self.api, &head, &self.user).run(body).await })
    }

    pub fn entry<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<Option<PathEntry>>> {
        Box::pin(async move {
            let path = match tree_path(names) {
                Ok(path) => path,
                // An existing path can grow too long when its folder is moved.
                Err(rule @ (NameRule::PathTooLong | NameRule::TooDeep)) => return Err(rule.into()),
                Err(_) => return Ok(None),
            };
            let (mount, path) = match self.mounts().resolve(&path).await? {
                ResolvedPath::Own => (None, path),
                ResolvedPath::Shared(mount, path) => (Some(mount), path),
                ResolvedPath::Index(index) => {
                    let entry = PathEntry::new(&index.entry.path, &index.entry);
                    return Ok(Some(PathEntry { has_children: true, ..entry }));
                }
                ResolvedPath::Missing => return Ok(None),
            };
            let is_share = mount.as_ref().is_some_and(|mount| mount.is_top(&path));
            let head = empty_head();
            let request = DavRequest::new(&self.api, &head, &self.user).within(mount);
            Ok(request.entry(&path).await?.map(|entry| PathEntry { is_share, ..PathEntry::new(&entry.path, &entry) }))
        })
    }

    /// Lists a folder from one snapshot.
    pub fn children<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<EntryPages>> {
        Box::pin(async move {
            let path = tree_path(names)?;
            let (mount, path) = match self.mounts().resolve(&path).await? {
                ResolvedPath::Own => (None, path),
                ResolvedPath::Shared(mount, path) => (Some(mount), path),
                ResolvedPath::Index(index) => {
                    let members = index.members.iter();
                    let members = members.map(|(entry, home)| PathEntry::new(&home.dav_path(&entry.path), entry));
                    let page: Result<Vec<PathEntry>> = Ok(members.collect());
                    return Ok(stream::iter([page]).boxed());
                }
                ResolvedPath::Missing => return Err(not_found()),
            };
            let index = if path.is_empty() && mount.is_none() { self.mounts().index().await? } else { None };
            let first = index.map(|index| Ok(vec![PathEntry::new(&index.entry.path, &index.entry)]));
            let head = empty_head();
            let request = DavRequest::new(&self.api, &head, &self.user).within(mount);
            let folder = request.existing(&path).await?;
            if !folder.record.is_folder() {
                return Err(DriveError::not_found("this is not a folder"));
            }
            let (_, pages) = request.drive.children(&request.actor, folder.record.id, false, false).await?;
            let pages = pages.map_err(DriveError::from).map_ok(|page| {
                page.iter().map(|(entry, _)| PathEntry::new(&entry.path, entry)).collect::<Vec<PathEntry>>()
            });
            Ok(stream::iter(first).chain(pages).boxed())
        })
    }

    /// Makes the checks with which a PUT begins. Returns the existing entry.
    pub fn check_upload<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<Option<PathEntry>>> {
        Box::pin(async move {
            let head = empty_head();
            let own = DavRequest::new(&self.api, &head, &self.user);
            let (request, path) = own.resolve(tree_path(names)?).await?.ok_or_else(not_in_a_share)?;
            request.drive.check_space(&request.actor, None).await?;
            let existing = request.entry(&path).await?;
            if existing.is_none() {
                request.check_parent(&path).await?;
            }
            request.check_locks(&path, &[(&path, upload::change_kind(existing.as_ref()))]).await?;
            Ok(existing.map(|entry| PathEntry::new(&entry.path, &entry)))
        })
    }

    /// Sets the modification time of a file. It does nothing for a folder.
    pub fn set_time<'a>(&'a self, names: &'a [String], modified_ms: u64) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let head = empty_head();
            let own = DavRequest::new(&self.api, &head, &self.user);
            let (request, path) = own.resolve(tree_path(names)?).await?.ok_or_else(not_in_a_share)?;
            let entry = request.existing(&path).await?;
            if entry.record.is_folder() || properties::modified_ms(&entry) / 1000 == modified_ms / 1000 {
                return Ok(());
            }
            request.check_locks(&path, &[(&path, ChangeKind::Modify)]).await?;
            Ok(request.drive.set_modified(&request.actor, &entry, modified_ms, true).await?)
        })
    }

    /// Returns the bytes in use and the quota: those of the space that has the path, or else the user's.
    pub fn usage_and_quota<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<(u64, Option<u64>)>> {
        Box::pin(async move {
            let path = tree_path(names)?;
            let actor = match self.mounts().resolve(&path).await? {
                ResolvedPath::Shared(mount, _) if mount.is_space() => mount.shared.actor.clone(),
                _ => self.user.clone(),
            };
            let owner = self.api.drive().as_owner(actor, MemberRole::Viewer).await?;
            Ok((self.api.drive().usage(&owner).await?.total, owner.principal.quota_bytes))
        })
    }

    fn mounts(&self) -> Mounts<'_> {
        Mounts { api: &self.api, user: &self.user }
    }
}
