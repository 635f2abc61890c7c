//! Recognizes files and folders that were moved here from another synced folder of the same user on this machine, and
//! moves them on the server too, so that they keep their history (docs/files/clients.md).
//!
//! Each sync keeps an index of its entries beside the sign-in, by their identity on disk. The index is only a hint: an
//! entry that is missing from it, or that the server will not move, is uploaded.
//!
//! Invariant: a folder is moved as a whole only if all its entries have arrived here. Otherwise the move would bring
//! along what the user has deleted or excluded, and show it to the members of the new place.

use std::collections::{HashMap, HashSet};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::disk::HIDDEN;
use super::plan::{Action, Operation};
use super::remote::RemoteTree;
use super::scan::now_ns;
use super::state::{Change, Pair};
use super::tree::{self, Identity, Local, LocalFile, LocalItem, Remote, RemoteItem, Synced, Tree, Trees, parent_of};
use crate::client::{DriveClient, Entry, TransferError, is_refused};
use crate::entries::{self, root_argument};

/// The directory of the indexes, beside the sign-in.
const INDEXES: &str = "synced-folders";
/// The most entries that an index remembers after they have left its folder.
const DEPARTED_MAX: usize = 10_000;
/// The number of characters of a content hash that an index keeps.
const HASH_CHARS: usize = 16;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Row {
    identity: Identity,
    /// The ID in the drive.
    id: String,
    /// The beginning of the synced content hash, or for a folder of `hash_of_names`.
    hash: String,
    /// When the entry came into the index. An entry that is in several indexes was last in the one that it came into last.
    since_ns: i64,
}

#[derive(Serialize, Deserialize)]
struct Index {
    dir: PathBuf,
    pair: Pair,
    /// The cluster in which the IDs are valid. A restore into another one gives out later IDs again.
    store: Option<String>,
    rows: Vec<Row>,
    /// Entries that have left the folder, newest first. The sync may have deleted them from the drive.
    departed: Vec<Row>,
}

/// The index of this sync.
pub struct Neighbours {
    file: PathBuf,
    own: Index,
}

/// Where the entries of other synced folders are in the drive: the root ID, and the row.
#[derive(Default)]
pub struct Origins(HashMap<Identity, (Option<String>, Row)>);

fn read_index(file: &Path) -> Option<Index> {
    serde_json::from_slice(&std::fs::read(file).ok()?).ok()
}

/// Returns a hash of the relative paths of all entries below a folder.
fn hash_of_names<T>(entries: &Tree<T>, folder: &str) -> String {
    let mut hasher = Sha256::new();
    for (key, _) in tree::below(entries, folder) {
        hasher.update(&key[folder.len()..]);
        hasher.update(b"\0");
    }
    hex::encode(&hasher.finalize()[..HASH_CHARS / 2])
}

impl Neighbours {
    pub fn open(home: &Path, dir: &Path, pair: &Pair) -> Self {
        let name = hex::encode(&Sha256::digest(dir.as_os_str().as_encoded_bytes())[..16]);
        let file = home.join(INDEXES).join(name).with_extension("json");
        let empty =
            || Index { dir: dir.to_owned(), pair: pair.clone(), store: None, rows: Vec::new(), departed: Vec::new() };
        let own = read_index(&file).filter(|index| index.pair == *pair).unwrap_or_else(empty);
        Self { file, own }
    }

    pub fn set_store(&mut self, store: &str) {
        if self.own.store.as_deref() != Some(store) {
            self.own.store = Some(store.to_owned());
            self.write().ok();
        }
    }

    /// Forgets all entries, because their IDs may now belong to others.
    pub fn clear(&mut self) {
        self.own.rows.clear();
        self.own.departed.clear();
        self.write().ok();
    }

    /// Brings the index up to date. If it cannot be written, moved files are uploaded, so errors are ignored.
    pub fn publish(&mut self, synced: &Tree<Synced>) {
        let now_ns = now_ns();
        let known: HashMap<Identity, &Row> = self.own.rows.iter().map(|row| (row.identity, row)).collect();
        let row = |(key, entry): (&String, &Synced)| {
            let identity = entry.identity?;
            let hash = match entry.file() {
                Some((_, file)) => file.hash.chars().take(HASH_CHARS).collect(),
                None => hash_of_names(synced, key),
            };
            let since_ns = known.get(&identity).filter(|row| row.id == entry.id).map_or(now_ns, |row| row.since_ns);
            Some(Row { identity, id: entry.id.clone(), hash, since_ns })
        };
        let rows: Vec<Row> = synced.iter().filter_map(row).collect();
        if rows == self.own.rows {
            return;
        }
        let ids: HashSet<&str> = synced.values().map(|synced| synced.id.as_str()).collect();
        let mut earlier = std::mem::replace(&mut self.own.rows, rows);
        earlier.append(&mut self.own.departed);
        self.own.departed =
            earlier.into_iter().filter(|row| !ids.contains(row.id.as_str())).take(DEPARTED_MAX).collect();
        self.write().ok();
    }

    fn write(&self) -> Result<()> {
        if let Some(indexes) = self.file.parent() {
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(indexes)?;
        }
        let staging = self.file.with_extension("new");
        std::fs::write(&staging, serde_json::to_vec(&self.own)?)?;
        Ok(std::fs::rename(&staging, &self.file)?)
    }

    /// Returns the entries that were last synced in another folder.
    pub fn origins(&self) -> Origins {
        let mut origins = Origins::default();
        let files = self.file.parent().and_then(|indexes| std::fs::read_dir(indexes).ok());
        for file in files.into_iter().flatten().flatten().map(|file| file.path()) {
            let is_other_index = file != self.file && file.extension().is_some_and(|extension| extension == "json");
            let index = if is_other_index { read_index(&file) } else { None };
            let Some(Index { dir, pair, store, rows, departed }) = index else { continue };
            let is_same_user = pair.endpoint == self.own.pair.endpoint && pair.user == self.own.pair.user;
            // Nested folders have the same files without any move. So has a folder that was moved as a whole, and is
            // therefore no longer where its index says.
            let is_apart = !dir.starts_with(&self.own.dir) && !self.own.dir.starts_with(&dir);
            let is_same_store = store.is_none() || store == self.own.store;
            if !is_same_user || !is_same_store || !is_apart || !dir.join(HIDDEN).is_dir() {
                continue;
            }
            for row in rows.into_iter().chain(departed) {
                if origins.is_later(&row) {
                    origins.0.insert(row.identity, (pair.root.clone(), row));
                }
            }
        }
        for row in self.own.rows.iter().chain(&self.own.departed) {
            if origins.is_later(row) {
                origins.0.remove(&row.identity);
            }
        }
        origins
    }
}

/// Returns whether an operation creates an entry in the drive, in a folder that exists there.
pub fn creates_entry(trees: &Trees, operation: &Operation) -> bool {
    matches!(operation.action, Action::MakeRemote | Action::Upload { base_rev: None })
        && parent_of(&operation.key).is_none_or(|folder| trees.remote.contains_key(folder))
}

/// Returns whether a local folder has all the entries that its original has in the drive, under the same names.
async fn has_arrived_whole(
    source: &DriveClient,
    original: &Row,
    remote: &RemoteTree,
    trees: &Trees,
    folder: &Local,
) -> Result<bool> {
    let found: Entry = match source.call("/files/metadata", &json!({ "id": original.id })).await {
        // A folder in the trash cannot be listed. If the other sync has deleted it, it holds what was last synced.
        Err(error) if is_refused(&error, "not_found") => {
            return Ok(hash_of_names(&trees.local, &tree::key(&folder.path)) == original.hash);
        }
        found => found?,
    };
    let has_arrived = |entry: &Entry| {
        let Some(rest) = entry.path().get(found.path().len()..) else { return false };
        let path = format!("{}{rest}", folder.path);
        trees.local.contains_key(&tree::key(&path)) || remote.excluded().is_temporary(&path)
    };
    Ok(entries::list_all(source, &original.id, true).await?.iter().all(has_arrived))
}

impl Origins {
    fn is_later(&self, row: &Row) -> bool {
        self.0.get(&row.identity).is_none_or(|(_, known)| row.since_ns > known.since_ns)
    }

    pub fn has(&self, local: &Local) -> bool {
        self.find(local).is_some()
    }

    fn find(&self, local: &Local) -> Option<&(Option<String>, Row)> {
        self.0.get(&local.identity?)
    }

    /// Moves an entry on the server to where it is locally. Returns the changes for the state database, or `None` if
    /// the entry has to be uploaded.
    pub async fn move_here(
        &self,
        client: &DriveClient,
        remote: &RemoteTree,
        trees: &Trees,
        local: &Local,
    ) -> Result<Option<Vec<Change>>> {
        let Some((root, row)) = self.find(local) else { return Ok(None) };
        let source = client.in_root(root.clone(), None);
        if local.is_folder() {
            match has_arrived_whole(&source, row, remote, trees, local).await {
                Ok(true) => {}
                Err(error) if error.is::<TransferError>() => return Err(error),
                // The folder is created anew, and its entries are moved one by one.
                Ok(false) | Err(_) => return Ok(None),
            }
        }
        let argument = json!({
            "from": row.id,
            "to_path": remote.absolute(&local.path),
            "to_root": root_argument(client),
            "include_trash": true,
        });
        let moved: Entry = match source.waiting_for_copies().call("/files/move", &argument).await {
            Ok(moved) => moved,
            Err(error) if error.is::<TransferError>() => return Err(error),
            Err(_) => return Ok(None),
        };
        let below = match &moved {
            Entry::Folder(folder) => entries::list_all(client, &folder.id, true).await?,
            _ => Vec::new(),
        };
        let mut arrived = Tree::new();
        for entry in [moved].into_iter().chain(below) {
            remote.apply_entry(&mut arrived, entry)?;
        }
        let changes = arrived.into_iter().filter_map(|(key, remote)| {
            let synced = self.last_synced(trees.local.get(&key)?, &remote)?;
            Some(Change::Put(key, Box::new(synced)))
        });
        Ok(Some(changes.collect()))
    }

    /// Returns the state in which the other folder last synced a file, if the drive or the local file still has those
    /// contents. A change on one side is then no conflict.
    fn last_synced(&self, local: &Local, remote: &Remote) -> Option<Synced> {
        let (_, row) = self.find(local)?;
        let local_file = local.file()?;
        let remote_hash = remote.file()?.hash.as_ref()?;
        let is_as_synced = |hash: &str| !row.hash.is_empty() && hash.starts_with(&row.hash);
        let mut remote = remote.clone();
        let hash = if is_as_synced(remote_hash) {
            remote_hash.clone()
        } else if is_as_synced(&local_file.hash) {
            if let RemoteItem::File(file) = &mut remote.item {
                file.rev.clear();
            }
            local_file.hash.clone()
        } else {
            return None;
        };
        let item = LocalItem::File(LocalFile { stamp: local_file.stamp, hash, hashed_ns: 0 });
        Synced::new(&Local { item, ..local.clone() }, &remote)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::tree::SyncedItem;

    #[test]
    fn ids_from_before_a_restore_are_not_offered_to_other_folders() {
        let home = tempfile::tempdir().unwrap();
        let open = |name: &str| {
            let dir = home.path().join(name);
            std::fs::create_dir_all(dir.join(HIDDEN)).unwrap();
            let pair = Pair { endpoint: String::new(), user: "ana".to_owned(), folder: name.to_owned(), root: None };
            let mut neighbours = Neighbours::open(home.path(), &dir, &pair);
            neighbours.set_store("old");
            neighbours
        };
        let mut source = open("source");
        let mut target = open("target");
        let identity = Some(Identity { inode: 1, born_ns: 1 });
        let path = "moved".to_owned();
        let synced = Synced {
            local_path: path.clone(),
            remote_path: path.clone(),
            identity,
            id: "id:7".to_owned(),
            item: SyncedItem::Folder,
        };
        source.publish(&Tree::from([(path.clone(), synced)]));
        let moved = Local { path, identity, item: LocalItem::Folder };
        assert!(target.origins().has(&moved));

        target.set_store("restored");
        assert!(!target.origins().has(&moved), "the source has not noticed the restore");
        source.clear();
        source.set_store("restored");
        source.publish(&Tree::new());
        assert!(!target.origins().has(&moved), "the source has noticed it");
    }
}
