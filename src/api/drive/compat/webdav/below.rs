//! Walks everything below an address at any depth, in the user's drive and in the shares that are mounted there. This
//! module limits how many entries one request may walk through.
//!
//! Invariant: entries are read page by page, each tree from one snapshot, so the memory of a walk does not grow with
//! its size.

use futures::{StreamExt, TryStreamExt, stream};
use onggi_services::drive::DriveService;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::feed::ChildrenPages;

use crate::compat::webdav::mounts::{EntryHome, Mounts};
use crate::error::Result;

/// The most entries of a PROPFIND with `Depth: infinity`, whose response has a few hundred bytes for each.
pub const LISTED_MAX: u64 = 100_000;
pub const SEARCHED_MAX: u64 = 1_000_000;

/// Where a walk begins.
pub struct WalkRoot {
    pub actor: Actor,
    pub home: EntryHome,
    pub entry: Entry,
}

impl WalkRoot {
    /// Returns the shares below a path of WebDAV.
    pub async fn shares(mounts: Mounts<'_>, path: &str) -> Result<Vec<Self>> {
        let folder = format!("{}/", path.trim_end_matches('/'));
        let mut roots = Vec::new();
        for mount in mounts.all().await? {
            if mount.path.starts_with(&folder) {
                let actor = mount.shared.actor.clone();
                let entry = mount.shared.top.clone();
                roots.push(Self { actor, home: EntryHome::Shared(mount), entry });
            }
        }
        Ok(roots)
    }

    /// Returns the pages of the entry's children. Nothing is read before the stream is polled.
    pub fn pages(&self, drive: &DriveService, recursive: bool, with_dav: bool) -> ChildrenPages {
        if !self.entry.record.is_folder() {
            return stream::empty().boxed();
        }
        let drive = drive.clone();
        let actor = self.actor.clone();
        let folder = self.entry.record.id;
        let opened = async move { drive.children(&actor, folder, recursive, with_dav).await.map(|(_, pages)| pages) };
        stream::once(opened).try_flatten().boxed()
    }
}

pub fn count(entry: &Entry) -> u64 {
    entry.record.folder().map_or(1, |folder| folder.totals.files + folder.totals.folders)
}
