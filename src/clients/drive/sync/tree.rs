//! The trees that the sync compares: the local one, the one in the drive, and the state of both when they were last in
//! sync.
//!
//! This module defines how entries are identified and how names are compared. Paths are relative and have no slash at
//! either end. The root has no entry.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::SystemTime;

use onggi_formats::drive_name;
use serde::{Deserialize, Serialize};

/// Entries by key. A folder sorts before its contents.
pub type Tree<T> = BTreeMap<String, T>;

/// Returns the key of a path. Paths that differ only in case or Unicode normalization have the same key, because they
/// are the same path in the drive.
pub fn key(path: &str) -> String {
    drive_name::folded(path)
}

pub fn name_of(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

pub fn parent_of(path: &str) -> Option<&str> {
    path.rsplit_once('/').map(|(parent, _)| parent)
}

pub fn is_below(key: &str, folder: &str) -> bool {
    key.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'))
}

/// Returns all entries below a folder at any depth, without the folder itself.
pub fn below<'a, T>(tree: &'a Tree<T>, folder: &str) -> impl Iterator<Item = (&'a String, &'a T)> {
    // `0` is the next character after `/`.
    let first = format!("{folder}/");
    let end = format!("{folder}0");
    tree.range((Bound::Included(first), Bound::Excluded(end)))
}

pub fn remove_below<T>(tree: &mut Tree<T>, folder: &str) {
    let gone: Vec<String> = below(tree, folder).map(|(key, _)| key.clone()).collect();
    for key in gone {
        tree.remove(&key);
    }
}

impl Trees {
    /// Returns the synced state of an entry and of everything below it.
    pub fn synced_subtree(&self, key: &str) -> impl Iterator<Item = (&String, &Synced)> {
        self.synced.get_key_value(key).into_iter().chain(below(&self.synced, key))
    }

    /// Returns whether a folder contains local entries that are not synced.
    pub fn has_unsynced_entries(&self, folder: &str) -> bool {
        below(&self.unsyncable, folder).next().is_some()
            || self.name_collisions.iter().any(|collision| is_below(collision, folder))
    }
}

/// Returns all parent folders, starting with the nearest.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(parent_of(path), |path| parent_of(path))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Local {
    pub path: String,
    pub identity: Option<Identity>,
    pub item: LocalItem,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalItem {
    Folder,
    File(LocalFile),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalFile {
    pub stamp: Stamp,
    /// Content hash in hex, as defined by Dropbox and used by the drive API.
    pub hash: String,
    /// Time when the hash was computed, by this machine's clock.
    pub hashed_ns: i64,
}

/// Resolution of file system clocks. A file can change twice within one tick and keep the same stamp.
const TICK_NS: i64 = 100_000_000;

/// Resolution of clocks that only store whole seconds. FAT stores every other second.
const COARSE_TICK_NS: i64 = 2_000_000_000;

pub const SECOND_NS: i64 = 1_000_000_000;

/// Writes through a memory map update the stamp once, and then only after the system has written them to disk, which
/// takes 30 to 35 s.
const MAPPED_NS: i64 = 40 * SECOND_NS;

/// How reliably an unchanged stamp proves that a file has not changed since it was hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Proof {
    Nothing,
    /// The file is unchanged, except for possible writes through a memory map.
    ExceptMmap,
    /// The file is unchanged.
    All,
}

impl LocalFile {
    pub fn proof(&self) -> Proof {
        let changed_ns = self.stamp.changed_ns;
        let tick = if changed_ns % SECOND_NS == 0 { COARSE_TICK_NS } else { TICK_NS };
        match self.hashed_ns.saturating_sub(changed_ns) {
            age if age > MAPPED_NS => Proof::All,
            age if age > tick => Proof::ExceptMmap,
            _ => Proof::Nothing,
        }
    }

    /// Returns whether the stored hash is still valid for a file with the current `stamp`.
    pub fn is_hash_valid(&self, stamp: &Stamp, now_ns: i64) -> bool {
        let could_prove_more = now_ns.saturating_sub(self.stamp.changed_ns) > MAPPED_NS;
        let wanted = if could_prove_more { Proof::All } else { Proof::ExceptMmap };
        self.stamp == *stamp && self.proof() >= wanted
    }
}

/// Metadata that changes when a file is written to, so that unchanged files need not be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    pub bytes: u64,
    pub modified_ns: i64,
    pub changed_ns: i64,
    pub inode: u64,
    #[serde(default)]
    pub executable: bool,
    /// `None` in a state database that an earlier release wrote.
    #[serde(default)]
    pub private: Option<bool>,
}

/// Identifies a file or folder after it was renamed. The creation time is included, because inode numbers are reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Identity {
    pub inode: u64,
    /// The creation time (birth time) of the file, in nanoseconds.
    pub born_ns: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remote {
    pub path: String,
    pub id: String,
    pub item: RemoteItem,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemoteItem {
    Folder,
    File(RemoteFile),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteFile {
    pub rev: String,
    pub bytes: u64,
    /// Content hash. Unknown for files that were uploaded in parts through S3.
    pub hash: Option<String>,
    pub date: Option<SystemTime>,
    /// `None` if the client that stored the file did not report the bit.
    pub executable: Option<bool>,
    pub private: bool,
}

/// The state of an entry when both sides were last in sync.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Synced {
    pub local_path: String,
    pub remote_path: String,
    pub identity: Option<Identity>,
    pub id: String,
    pub item: SyncedItem,
}

impl Synced {
    /// Returns the state to record while the entry is being deleted from the drive. With it, the entry counts as
    /// unchanged in the drive, and anything at its local path counts as new.
    pub fn pending_removal(&self) -> Self {
        let mut leaving = Self { identity: None, ..self.clone() };
        if let SyncedItem::File { local, .. } = &mut leaving.item {
            local.hash.clear();
        }
        leaving
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyncedItem {
    Folder,
    File { rev: String, local: LocalFile },
}

#[derive(Debug, Default)]
pub struct Trees {
    pub local: Tree<Local>,
    pub remote: Tree<Remote>,
    pub synced: Tree<Synced>,
    /// Local entries that are not synced and never changed, each with the reason. The reason is empty if there is
    /// nothing to report.
    pub unsyncable: Tree<String>,
    /// Keys with several local entries, whose names are equal in the drive. Only one of them is synced, the others
    /// are never changed.
    pub name_collisions: BTreeSet<String>,
    /// Paths of files that were changed while they were read.
    pub busy: Vec<String>,
    /// Paths of subfolders that were not scanned, because their ignore files have not been read yet.
    pub unscanned_folders: Vec<String>,
    /// The folder is shared with the user as a viewer.
    pub is_read_only: bool,
}

impl Local {
    pub fn is_folder(&self) -> bool {
        self.item == LocalItem::Folder
    }

    pub fn file(&self) -> Option<&LocalFile> {
        match &self.item {
            LocalItem::File(file) => Some(file),
            LocalItem::Folder => None,
        }
    }
}

impl Remote {
    pub fn is_folder(&self) -> bool {
        self.item == RemoteItem::Folder
    }

    pub fn file(&self) -> Option<&RemoteFile> {
        match &self.item {
            RemoteItem::File(file) => Some(file),
            RemoteItem::Folder => None,
        }
    }
}

impl Synced {
    /// Combines both sides. Returns `None` if one is a file and the other a folder. The caller must ensure that the
    /// contents are equal.
    pub fn new(local: &Local, remote: &Remote) -> Option<Self> {
        let item = match (&local.item, &remote.item) {
            (LocalItem::Folder, RemoteItem::Folder) => SyncedItem::Folder,
            (LocalItem::File(local), RemoteItem::File(remote)) => {
                SyncedItem::File { rev: remote.rev.clone(), local: local.clone() }
            }
            _ => return None,
        };
        Some(Self {
            local_path: local.path.clone(),
            remote_path: remote.path.clone(),
            identity: local.identity,
            id: remote.id.clone(),
            item,
        })
    }

    /// Returns whether this state should replace `previous` in the database. If only the time of the hash differs, the
    /// state is replaced only if that gives a stronger `Proof`.
    pub fn should_replace(&self, previous: &Self) -> bool {
        match (self.file(), previous.file()) {
            (Some((_, local)), Some((rev, known))) if local.proof() <= known.proof() => {
                let mut previous = previous.clone();
                let known = LocalFile { hashed_ns: local.hashed_ns, ..known.clone() };
                previous.item = SyncedItem::File { rev: rev.to_owned(), local: known };
                previous != *self
            }
            _ => previous != self,
        }
    }

    pub fn is_folder(&self) -> bool {
        self.item == SyncedItem::Folder
    }

    pub fn file(&self) -> Option<(&str, &LocalFile)> {
        match &self.item {
            SyncedItem::File { rev, local } => Some((rev, local)),
            SyncedItem::Folder => None,
        }
    }
}

/// Moves the entry with the key `from` and everything below it to the path `local` on this machine and `remote` in
/// the drive. Returns pairs of old and new keys.
pub fn relocate(synced: &mut Tree<Synced>, from: &str, local: &str, remote: &str) -> Vec<(String, String)> {
    let Some(root) = synced.get(from).cloned() else { return Vec::new() };
    let moving: Vec<String> =
        std::iter::once(from.to_owned()).chain(below(synced, from).map(|(key, _)| key.clone())).collect();
    let mut relocated = Vec::new();
    for old in moving {
        let Some(mut entry) = synced.remove(&old) else { continue };
        let local_rest = entry.local_path.get(root.local_path.len()..).unwrap_or_default();
        let remote_rest = entry.remote_path.get(root.remote_path.len()..).unwrap_or_default();
        (entry.local_path, entry.remote_path) = (format!("{local}{local_rest}"), format!("{remote}{remote_rest}"));
        let new = key(&entry.remote_path);
        relocated.push((old, new.clone()));
        synced.insert(new, entry);
    }
    relocated
}
