//! Compares the local, remote and synced trees and plans the operations that bring both sides in sync
//! (docs/files/clients.md).
//!
//! All decisions are made here, by pure functions without access to disk, network or clock. Contents that exist on only
//! one side are never deleted from it.

mod moves;

use std::collections::{BTreeMap, BTreeSet};

use time::OffsetDateTime;

use crate::sync::excluded::is_ignore_file;
use crate::sync::tree::{Local, LocalItem, Remote, RemoteItem, Synced, SyncedItem, Trees, ancestors, below, parent_of};

/// Dates that differ by less than this count as equal, because FAT has a resolution of two seconds.
const DATE_STEP_NS: u128 = 2_000_000_000;
/// Maximum size of a file that is uploaded only because its date or executable bit has changed. The drive stores such a
/// change as a new revision, including the contents. For larger files, the change waits until the contents change.
const ATTRIBUTES_ALONE_BYTES_MAX: u64 = 256 << 20;

/// An action for the entry with this key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    pub key: String,
    pub action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The entry was moved in the drive. Moves the local one to the same place.
    MoveLocal {
        to: String,
    },
    /// The local entry was moved. Moves the one in the drive to the same place.
    MoveRemote {
        to: String,
    },
    /// Both sides are equal. Only the synced state is updated.
    Remember,
    /// The contents are equal. Gives the local file the date and the permissions that it has in the drive.
    Adjust,
    /// The entry no longer exists on either side. Only the synced state is removed.
    Forget,
    MakeLocal,
    MakeRemote,
    /// Both sides have changed. The version in the drive keeps the name, and the local one becomes a conflicted copy.
    Resolve,
    /// Renames the local entry to a conflicted copy.
    SetAside,
    Download,
    /// Uploads the local file. `base_rev` is the revision that it replaces.
    Upload {
        base_rev: Option<String>,
    },
    RemoveLocal,
    RemoveRemote,
}

/// Stages are carried out in this order, because later ones depend on earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    ConflictCopies,
    StateUpdates,
    Folders,
    Moves,
    Transfers,
    Removals,
}

impl Operation {
    pub fn stage(&self) -> Stage {
        match self.action {
            Action::SetAside => Stage::ConflictCopies,
            Action::Remember | Action::Adjust | Action::Forget => Stage::StateUpdates,
            Action::MakeLocal | Action::MakeRemote => Stage::Folders,
            Action::MoveLocal { .. } | Action::MoveRemote { .. } => Stage::Moves,
            Action::Download | Action::Upload { .. } | Action::Resolve => Stage::Transfers,
            Action::RemoveLocal | Action::RemoveRemote => Stage::Removals,
        }
    }
}

/// Returns the operations that can be done next. If there are none, both sides are in sync, except for entries that
/// cannot be synced.
pub fn plan(trees: &Trees) -> Vec<Operation> {
    let moves = moves::plan(trees);
    if !moves.is_empty() {
        // Moves are carried out first, because they change all other decisions.
        return moves;
    }
    plan_entries(trees)
}

/// Returns what can be done although the planned moves have failed. Both ends of each move are left alone. Nothing is
/// deleted, because an entry that seems to be gone may turn out to be moved once those moves are done.
pub fn plan_beside_moves(trees: &Trees) -> Vec<Operation> {
    if moves::plan(trees).is_empty() {
        return Vec::new();
    }
    let ends = moves::both_ends(trees);
    let is_moving = |key: &str| ends.contains(key) || ancestors(key).any(|folder| ends.contains(folder));
    let mut operations = plan_entries(trees);
    operations.retain(|operation| operation.stage() != Stage::Removals && !is_moving(&operation.key));
    operations
}

/// Plans each entry as if nothing had been moved.
fn plan_entries(trees: &Trees) -> Vec<Operation> {
    let mut operations: Vec<Operation> = Vec::new();
    // Folders that are deleted from the drive with everything below them.
    let mut gone: BTreeSet<String> = BTreeSet::new();
    let keys: BTreeSet<&String> = trees.local.keys().chain(trees.remote.keys()).chain(trees.synced.keys()).collect();
    for key in keys {
        // Nothing is changed below entries that cannot be synced, such as a link to another folder.
        if ancestors(key).any(|folder| gone.contains(folder) || trees.unsyncable.contains_key(folder)) {
            continue;
        }
        let Some(action) = decide(trees, key) else { continue };
        let action = if trees.is_read_only { undo_instead(trees, key, action) } else { action };
        if action == Action::RemoveRemote {
            gone.insert(key.clone());
        }
        operations.push(Operation { key: key.clone(), action });
    }
    operations
}

/// In a read-only share, local changes are undone instead of sent, and edited files are kept as conflicted copies.
/// New entries are left to the engine, which reports them.
fn undo_instead(trees: &Trees, key: &str, action: Action) -> Action {
    match (&action, trees.local.get(key), trees.remote.get(key)) {
        (Action::RemoveRemote, Some(_), _) => Action::SetAside,
        (Action::RemoveRemote, None, Some(remote)) if remote.is_folder() => Action::MakeLocal,
        (Action::RemoveRemote, None, _) => Action::Download,
        (Action::Upload { .. }, Some(_), Some(_)) if is_changed_locally(trees, key) => Action::Resolve,
        (Action::Upload { .. }, Some(_), Some(_)) => Action::Adjust,
        _ => action,
    }
}

/// Divides the operations into groups that are carried out one after the other. Operations of one group can run
/// concurrently.
pub fn groups(operations: Vec<Operation>) -> Vec<Vec<Operation>> {
    let mut groups: BTreeMap<(Stage, usize), Vec<Operation>> = BTreeMap::new();
    for (index, operation) in operations.into_iter().enumerate() {
        let depth = operation.key.split('/').count();
        let rank = match operation.stage() {
            Stage::Folders => depth,
            // The deepest entries are removed first.
            Stage::Removals => usize::MAX - depth,
            Stage::Moves => index,
            Stage::ConflictCopies | Stage::StateUpdates | Stage::Transfers => 0,
        };
        groups.entry((operation.stage(), rank)).or_default().push(operation);
    }
    groups.into_values().collect()
}

/// Returns whether everything below a local folder is unchanged since the last sync and can be synced.
fn is_local_subtree_unchanged(trees: &Trees, folder: &str) -> bool {
    let as_synced = |(key, _): (&String, _)| !is_changed_locally(trees, key);
    below(&trees.local, folder).all(as_synced) && !trees.has_unsynced_entries(folder)
}

/// Returns whether nothing below a folder exists locally, and everything below it in the drive is unchanged since the
/// last sync.
fn is_subtree_deleted_locally(trees: &Trees, folder: &str) -> bool {
    below(&trees.local, folder).next().is_none()
        && !trees.has_unsynced_entries(folder)
        && below(&trees.remote, folder).all(|(key, _)| !is_changed_remotely(trees, key))
}

// Decides the action for one entry that has not been moved.

pub(crate) fn decide(trees: &Trees, key: &str) -> Option<Action> {
    if trees.unsyncable.contains_key(key) {
        return None;
    }
    let local = trees.local.get(key);
    let remote = trees.remote.get(key);
    let synced = trees.synced.get(key);
    let (Some(local), Some(remote)) = (local, remote) else {
        return match (local, remote) {
            (None, None) => synced.map(|_| Action::Forget),
            (Some(local), None) => decide_local_only(trees, key, local),
            (None, Some(remote)) => decide_remote_only(trees, key, remote),
            (Some(_), Some(_)) => None,
        };
    };
    let changed_locally = is_changed_locally(trees, key);
    let changed_remotely = is_changed_remotely(trees, key);
    if (!changed_locally && !changed_remotely) || is_same(local, remote) {
        if let Some(action) = synced.and_then(|synced| decide_attributes(local, remote, synced)) {
            return Some(action);
        }
        let current = Synced::new(local, remote)?;
        return synced.is_none_or(|previous| current.should_replace(previous)).then_some(Action::Remember);
    }
    match (local.is_folder(), remote.is_folder()) {
        (false, false) => Some(match (changed_locally, changed_remotely) {
            (false, true) => Action::Download,
            (true, false) => Action::Upload { base_rev: remote.file().map(|file| file.rev.clone()) },
            _ => Action::Resolve,
        }),
        // One side changed between a file and a folder. The unchanged side is removed, and the next plan copies the
        // changed one.
        (false, true) if !changed_locally => Some(Action::RemoveLocal),
        (true, false) if !changed_remotely => Some(Action::RemoveRemote),
        (true, false) if is_local_subtree_unchanged(trees, key) && synced.is_some_and(Synced::is_folder) => {
            Some(Action::RemoveLocal)
        }
        (false, true) if !changed_remotely && is_subtree_deleted_locally(trees, key) => Some(Action::RemoveRemote),
        _ => Some(Action::SetAside),
    }
}

/// Decides whether to sync the date and permissions of a file with equal contents on both sides. Only a change since
/// the last sync is propagated, so that a file system that cannot store a date or the executable bit does not undo it
/// for other devices.
fn decide_attributes(local: &Local, remote: &Remote, synced: &Synced) -> Option<Action> {
    let local_stamp = &local.file()?.stamp;
    let remote_file = remote.file()?;
    let (rev, previous) = synced.file()?;
    let date_ns = remote_file.date.map(|date| OffsetDateTime::from(date).unix_timestamp_nanos());
    let date_differs = date_ns.is_some_and(|date_ns| date_ns.abs_diff(local_stamp.modified_ns.into()) >= DATE_STEP_NS);
    if remote_file.rev != rev {
        let is_exposed = remote_file.private && local_stamp.private == Some(false);
        return (date_differs || is_exposed || remote_file.executable == Some(!local_stamp.executable))
            .then_some(Action::Adjust);
    }
    let has_new_date = local_stamp.modified_ns != previous.stamp.modified_ns && date_differs;
    let has_new_bit = local_stamp.executable != previous.stamp.executable
        && local_stamp.executable != remote_file.executable.unwrap_or(false);
    let has_new_privacy =
        previous.stamp.private == Some(remote_file.private) && local_stamp.private == Some(!remote_file.private);
    let is_sent = (has_new_date || has_new_bit || has_new_privacy) && local_stamp.bytes <= ATTRIBUTES_ALONE_BYTES_MAX;
    is_sent.then(|| Action::Upload { base_rev: Some(remote_file.rev.clone()) })
}

fn decide_local_only(trees: &Trees, key: &str, local: &Local) -> Option<Action> {
    let was_synced = !is_changed_locally(trees, key);
    // The ignore file of a deleted folder is kept, because without it the excluded entries that remain would be
    // uploaded.
    let is_left = |folder: &&str| {
        is_ignore_file(key) && !trees.remote.contains_key(*folder) && trees.has_unsynced_entries(folder)
    };
    let guarded = parent_of(key).filter(is_left);
    match &local.item {
        LocalItem::File(_) if was_synced => match guarded {
            None => Some(Action::RemoveLocal),
            Some(folder) => (!is_only_unsyncable(trees, folder)).then_some(Action::Upload { base_rev: None }),
        },
        LocalItem::File(_) => Some(Action::Upload { base_rev: None }),
        LocalItem::Folder if was_synced && is_local_subtree_unchanged(trees, key) => Some(Action::RemoveLocal),
        // The folder is kept, because it contains entries that cannot be synced.
        LocalItem::Folder if was_synced && is_only_unsyncable(trees, key) => None,
        LocalItem::Folder => Some(Action::MakeRemote),
    }
}

fn is_only_unsyncable(trees: &Trees, folder: &str) -> bool {
    below(&trees.local, folder).all(|(key, _)| !is_changed_locally(trees, key))
}

fn decide_remote_only(trees: &Trees, key: &str, remote: &Remote) -> Option<Action> {
    let was_synced = !is_changed_remotely(trees, key);
    match &remote.item {
        RemoteItem::File(_) if was_synced => Some(Action::RemoveRemote),
        RemoteItem::File(_) => Some(Action::Download),
        RemoteItem::Folder if was_synced && is_subtree_deleted_locally(trees, key) => Some(Action::RemoveRemote),
        RemoteItem::Folder => Some(Action::MakeLocal),
    }
}

fn is_same(local: &Local, remote: &Remote) -> bool {
    match (&local.item, &remote.item) {
        (LocalItem::Folder, RemoteItem::Folder) => true,
        (LocalItem::File(local), RemoteItem::File(remote)) => remote.hash.as_ref() == Some(&local.hash),
        _ => false,
    }
}

/// Returns whether the local entry has changed since the last sync.
pub(crate) fn is_changed_locally(trees: &Trees, key: &str) -> bool {
    let synced = trees.synced.get(key).map(|synced| &synced.item);
    match (trees.local.get(key).map(|local| &local.item), synced) {
        (None, None) | (Some(LocalItem::Folder), Some(SyncedItem::Folder)) => false,
        (Some(LocalItem::File(current)), Some(SyncedItem::File { local: previous, .. })) => {
            current.hash != previous.hash
        }
        _ => true,
    }
}

/// Returns whether the entry in the drive has changed since the last sync. A new revision with the same contents is
/// not a change.
pub(crate) fn is_changed_remotely(trees: &Trees, key: &str) -> bool {
    let synced = trees.synced.get(key).map(|synced| &synced.item);
    match (trees.remote.get(key).map(|remote| &remote.item), synced) {
        (None, None) | (Some(RemoteItem::Folder), Some(SyncedItem::Folder)) => false,
        (Some(RemoteItem::File(current)), Some(SyncedItem::File { rev, local })) => {
            current.rev != *rev && current.hash.as_ref() != Some(&local.hash)
        }
        _ => true,
    }
}

#[cfg(test)]
mod plan_test;
