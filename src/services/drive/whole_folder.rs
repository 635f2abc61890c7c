//! Lists everything below a folder in one snapshot, so that it can then be read file by file. Every file is read as it
//! was in the snapshot, whatever has happened to it since. This module also limits how many folders are read
//! concurrently. The drive API defines the format in which the folder is sent.
//!
//! Invariant: a file that cannot be read as it was is an error. It is never omitted.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use onggi_admission::ticket;
use onggi_cluster::id::{EntryId, OwnerKey};
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::query::{Walk, Walked};
use onggi_cluster::metadata::tree::{self, EntryKind, EntryRecord, TreePath};
use onggi_cluster::metadata::view::MetadataView;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::DriveService;
use super::actor::Actor;
use super::entries::Entry;
use super::name;
use super::session::Pieces;
use crate::drive::revisions::stored_content;
use crate::error::{Error, Result};
use crate::objects::found::RESOLVE_ATTEMPTS_MAX;

/// Maximum number of members. Their names are kept until the last one is read, some 20 MB in total.
const MEMBERS_MAX: u64 = 100_000;
/// Maximum length of all paths together, because names can be long.
const PATH_BYTES_MAX: usize = 32 << 20;
/// The memory that is reserved while the members are listed: enough for `MEMBERS_MAX` with paths of usual length.
const LISTING_BYTES: u64 = 24 << 20;
/// The memory that a member takes besides its path, here and in the directory of an archive.
const MEMBER_BYTES: u64 = 200;
/// The number of records per read. Records include the content of small files, so not all are read at once.
const PAGE: usize = 1000;
/// The most folders that are read concurrently. Each needs some hundred KiB in addition to the names.
const FOLDERS_MAX: usize = 64;
/// The most folders of one tree that are read concurrently, by anybody, so that one tree cannot use the whole limit.
const FOLDERS_PER_TREE_MAX: usize = 16;
/// The most members of all folders that are being read, which is some 100 MB of names.
const TOTAL_MEMBERS_MAX: usize = 500_000;

pub struct WholeFolder {
    pub entry: Entry,
    /// Members at any depth. A folder precedes its content.
    pub members: Vec<Member>,
    /// The permit, which must be held while the folder is read.
    pub permit: FolderPermit,
}

pub struct Member {
    /// Path below the folder, like `A/b.txt`.
    pub path: String,
    pub modified_ms: u64,
    /// `None` for a folder.
    pub file: Option<PinnedFile>,
}

/// A file as it was in the snapshot, identified by its revision.
#[derive(Clone, Copy)]
pub struct PinnedFile {
    pub(super) entry: EntryId,
    pub(super) rev: u64,
    pub bytes: u64,
}

impl PinnedFile {
    /// Returns the current revision, or `None` for a folder.
    pub fn from_record(record: &EntryRecord) -> Option<Self> {
        let EntryKind::File(file) = &record.kind else { return None };
        Some(Self { entry: record.id, rev: file.head.rev, bytes: file.head.bytes })
    }
}

/// The members that were found so far.
#[derive(Default)]
struct Members {
    all: Vec<Member>,
    path_bytes: usize,
}

impl Members {
    fn add(&mut self, walked: Walked) -> Result<(), Refusal> {
        self.path_bytes += walked.path.len();
        if self.path_bytes > PATH_BYTES_MAX {
            return Err(too_many(self.all.len() as u64));
        }
        self.all.push(walked.into());
        Ok(())
    }

    /// Adds everything below a folder. `prefix` is prepended to each path.
    fn add_below(
        &mut self,
        view: &dyn MetadataView,
        tree: TreeSpace,
        folder: &EntryRecord,
        prefix: &str,
    ) -> onggi_cluster::Result<Result<(), Refusal>> {
        let Some(totals) = folder.folder().map(|folder| folder.totals) else { return Ok(Ok(())) };
        if self.all.len() as u64 + totals.files + totals.folders > MEMBERS_MAX {
            return Ok(Err(too_many(MEMBERS_MAX)));
        }
        let mut walk = Walk {
            folder: folder.id,
            prefix: String::new(),
            recursive: true,
            after: None,
            unchanged_since: None,
            limit: PAGE,
        };
        loop {
            let page = tree::query::walk(view, tree, &walk)?;
            for Walked { path, record } in page.entries {
                if let Err(refusal) = self.add(Walked { path: format!("{prefix}{path}"), record }) {
                    return Ok(Err(refusal));
                }
            }
            walk.after = page.next;
            if walk.after.is_none() {
                return Ok(Ok(()));
            }
        }
    }
}

/// Leaves out paths that are repeated, or below another one.
fn outermost(mut paths: Vec<TreePath>) -> Vec<TreePath> {
    paths.sort_by_key(Vec::len);
    let mut taken = HashSet::new();
    paths.retain(|path| {
        let keys: Vec<String> = path.iter().map(|name| name.key.clone()).collect();
        !(1..keys.len()).any(|depth| taken.contains(&keys[..depth])) && taken.insert(keys)
    });
    paths
}

impl DriveService {
    /// Lists a folder for download. `only` selects entries by their paths below the folder; if it is empty, everything
    /// is listed. Fails with `TooManyEntries` if the listing is too large, or with `TooManyArchives` if too many other
    /// folders are being read.
    pub async fn whole_folder(&self, actor: &Actor, at: At, only: Vec<TreePath>) -> Result<WholeFolder> {
        let mut permit = self.folder_permits.try_acquire(actor.principal.owner_key())?;
        ticket::buffer_listing(LISTING_BYTES).await?;
        let only = Arc::new(outermost(only));
        let found = self
            .read_within(actor, move |view, scope| {
                let Some(top) = scope.find(view, &at)? else { return Ok(Err(Refusal::NoSuchEntry)) };
                if !top.record.is_folder() {
                    return Ok(Err(Refusal::NotAFolder));
                }
                let mut members = Members::default();
                if only.is_empty() {
                    return Ok(members.add_below(view, scope.tree, &top.record, "")?.map(|()| (top, members.all)));
                }
                let prefix: TreePath =
                    top.path.split('/').filter(|name| !name.is_empty()).map(name::normalize_part).collect();
                for path in only.iter() {
                    let Some(chosen) = scope.find(view, &At::Path([&prefix[..], path].concat()))? else {
                        return Ok(Err(Refusal::NoSuchEntry));
                    };
                    // The names are spelled as they are stored, whatever their case in the request.
                    let path = chosen.path.splitn(prefix.len() + 2, '/').last().unwrap_or_default();
                    let added = match members.add(Walked { path: path.to_owned(), record: chosen.record.clone() }) {
                        Ok(()) => members.add_below(view, scope.tree, &chosen.record, &format!("{path}/"))?,
                        refused => refused,
                    };
                    if let Err(refusal) = added {
                        return Ok(Err(refusal));
                    }
                }
                Ok(Ok((top, members.all)))
            })
            .await?;
        let (entry, members) = found.map_err(Error::Refused)?;
        permit.reserve_members(&self.folder_permits, members.len())?;
        // An archive keeps each path a second time, for its directory.
        let bytes: u64 = members.iter().map(|member| MEMBER_BYTES + 2 * member.path.len() as u64).sum();
        ticket::resize_listing_buffer(bytes).await?;
        Ok(WholeFolder { entry, members, permit })
    }

    /// Reads the file even if it was moved or is in the trash. Returns `NoSuchRevision` if it was deleted permanently.
    pub async fn read_pinned_file(&self, actor: &Actor, file: PinnedFile) -> Result<Pieces> {
        let owner = actor.principal.owner_key();
        for _ in 0..RESOLVE_ATTEMPTS_MAX {
            let found = self
                .read_within(actor, move |view, scope| {
                    let found = tree::query::find_anywhere(view, scope.tree, file.entry)?;
                    let Some((record, _)) = found else { return Ok(None) };
                    let revision = tree::query::revision(view, scope.tree, &record, file.rev)?;
                    revision.map(|revision| stored_content(view, owner, &revision)).transpose()
                })
                .await?;
            let content = found.ok_or(Error::Refused(Refusal::NoSuchRevision))?;
            match self.content.read(&content, 0..file.bytes).await {
                Err(Error::Vanished) => {}
                read => return Ok(read?.into_pieces()),
            }
        }
        Err(Error::Vanished)
    }
}

/// Permits for folders that are read concurrently. Cheap to clone.
#[derive(Clone)]
pub(super) struct FolderPermits {
    folders: Arc<Semaphore>,
    members: Arc<Semaphore>,
    count_by_tree: Arc<Mutex<HashMap<OwnerKey, usize>>>,
}

impl Default for FolderPermits {
    fn default() -> Self {
        Self {
            folders: Arc::new(Semaphore::new(FOLDERS_MAX)),
            members: Arc::new(Semaphore::new(TOTAL_MEMBERS_MAX)),
            count_by_tree: Arc::default(),
        }
    }
}

impl FolderPermits {
    fn try_acquire(&self, owner: OwnerKey) -> Result<FolderPermit> {
        let mut count_by_tree = self.count_by_tree.lock();
        let count = count_by_tree.get(&owner).copied().unwrap_or(0);
        if count >= FOLDERS_PER_TREE_MAX {
            return Err(Error::TooManyArchives { is_per_drive_limit: true });
        }
        let folder = self.folders.clone().try_acquire_owned();
        let folder = folder.map_err(|_| Error::TooManyArchives { is_per_drive_limit: false })?;
        count_by_tree.insert(owner, count + 1);
        Ok(FolderPermit { owner, count_by_tree: self.count_by_tree.clone(), _folder: folder, _members: None })
    }
}

/// Permit to read one folder. Released when it is dropped.
pub struct FolderPermit {
    owner: OwnerKey,
    count_by_tree: Arc<Mutex<HashMap<OwnerKey, usize>>>,
    _folder: OwnedSemaphorePermit,
    _members: Option<OwnedSemaphorePermit>,
}

impl FolderPermit {
    fn reserve_members(&mut self, permits: &FolderPermits, members: usize) -> Result<()> {
        let members = u32::try_from(members).unwrap_or(u32::MAX);
        let permit = permits.members.clone().try_acquire_many_owned(members);
        self._members = Some(permit.map_err(|_| Error::TooManyArchives { is_per_drive_limit: false })?);
        Ok(())
    }
}

impl Drop for FolderPermit {
    fn drop(&mut self) {
        let mut count_by_tree = self.count_by_tree.lock();
        match count_by_tree.get_mut(&self.owner) {
            Some(1) | None => drop(count_by_tree.remove(&self.owner)),
            Some(count) => *count -= 1,
        }
    }
}

fn too_many(limit: u64) -> Refusal {
    Refusal::TooManyEntries { limit }
}

impl From<Walked> for Member {
    fn from(Walked { path, record }: Walked) -> Self {
        let modified_ms = match &record.kind {
            EntryKind::Folder(_) => record.created_ms,
            EntryKind::File(file) => file.head.client_modified_ms.unwrap_or(file.head.modified_ms),
        };
        Self { path, modified_ms, file: PinnedFile::from_record(&record) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(taken: Result<FolderPermit>) -> Option<bool> {
        match taken {
            Err(Error::TooManyArchives { is_per_drive_limit }) => Some(is_per_drive_limit),
            _ => None,
        }
    }

    #[test]
    fn one_tree_never_takes_all_permits() {
        let permits = FolderPermits::default();
        let mut taken: Vec<FolderPermit> = Vec::new();
        for owner in 0.. {
            match permits.try_acquire(OwnerKey(owner)) {
                Ok(permit) => taken.push(permit),
                full => {
                    assert_eq!(refused(full), Some(false));
                    break;
                }
            }
            while let Ok(permit) = permits.try_acquire(OwnerKey(owner)) {
                taken.push(permit);
            }
            let count = taken.iter().filter(|permit| permit.owner == OwnerKey(owner)).count();
            assert!(count <= FOLDERS_PER_TREE_MAX);
        }
        assert_eq!(taken.len(), FOLDERS_MAX);
        taken.clear();
        assert!(permits.count_by_tree.lock().is_empty());
        assert!(permits.try_acquire(OwnerKey(1)).is_ok());
    }

    #[test]
    fn folders_share_the_memory_budget_for_names() {
        let permits = FolderPermits::default();
        let mut first = permits.try_acquire(OwnerKey(1)).unwrap();
        first.reserve_members(&permits, TOTAL_MEMBERS_MAX - 1).unwrap();
        let mut second = permits.try_acquire(OwnerKey(1)).unwrap();
        assert!(second.reserve_members(&permits, 2).is_err());
        drop(first);
        second.reserve_members(&permits, 2).unwrap();
    }
}
