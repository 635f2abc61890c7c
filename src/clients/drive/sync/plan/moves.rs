//! Detects entries that were moved or renamed on one side, and plans the same move on the other side.
//! A move is only planned if its target is free. Otherwise it is handled as a deletion and a new entry.

use std::collections::{BTreeSet, HashMap};

use super::{Action, Operation};
use crate::sync::tree::{Identity, Local, Remote, Trees, ancestors, is_below, key, name_of, parent_of};

/// Plans the moves that were made in the drive. Local moves are planned only if there are no such moves and the folder
/// is writable.
pub(super) fn plan(trees: &Trees) -> Vec<Operation> {
    let local_side = TargetSide { folder: local_folder, is_taken: is_taken_locally, make: Action::MakeLocal };
    let operations = local_side.repeat_moves(trees, remote_moves(trees), |to| Action::MoveLocal { to });
    if !operations.is_empty() || trees.is_read_only {
        return operations;
    }
    let remote_side = TargetSide { folder: remote_folder, is_taken: is_taken_remotely, make: Action::MakeRemote };
    remote_side.repeat_moves(trees, local_moves(trees), |to| Action::MoveRemote { to })
}

/// Returns the old and the new key of each entry that was moved on one side, and not yet on the other.
pub(super) fn both_ends(trees: &Trees) -> BTreeSet<String> {
    let all = remote_moves(trees).into_iter().chain(local_moves(trees));
    all.flat_map(|moved| [key(&moved.to), moved.from]).collect()
}

struct Moved {
    from: String,
    /// The new path, as spelled on the side where the entry was moved.
    to: String,
}

/// The side on which a move has to be repeated.
struct TargetSide {
    /// Returns the path of the folder with this key, if it exists on this side.
    folder: fn(&Trees, &str) -> Option<String>,
    is_taken: fn(&Trees, &str) -> bool,
    make: Action,
}

impl TargetSide {
    fn repeat_moves(&self, trees: &Trees, moved: Vec<Moved>, action: fn(String) -> Action) -> Vec<Operation> {
        let targets: BTreeSet<String> = moved.iter().map(|moved| key(&moved.to)).collect();
        let mut sources: BTreeSet<String> = BTreeSet::new();
        let mut folders = BTreeSet::new();
        let mut moves = Vec::new();
        for Moved { from, to } in moved {
            // The contents of a moved folder move with it.
            if ancestors(&from).any(|folder| sources.contains(folder)) {
                continue;
            }
            let spelled = match parent_of(&to) {
                None => Some(to.clone()),
                Some(parent) => (self.folder)(trees, &key(parent)).map(|parent| format!("{parent}/{}", name_of(&to))),
            };
            if let Some(to) = spelled {
                moves.push(Operation { key: from.clone(), action: action(to) });
                sources.insert(from);
                continue;
            }
            // The topmost missing folder is created first, unless it is the target of another move.
            let missing = ancestors(&to).map(key).take_while(|key| (self.folder)(trees, key).is_none());
            let top = missing.last().filter(|top| !targets.contains(top) && !(self.is_taken)(trees, top));
            folders.extend(top);
        }
        let folders = folders.into_iter().map(|key| Operation { key, action: self.make.clone() });
        folders.chain(moves).collect()
    }
}

fn local_folder(trees: &Trees, key: &str) -> Option<String> {
    trees.local.get(key).filter(|local| local.is_folder()).map(|local| local.path.clone())
}

fn remote_folder(trees: &Trees, key: &str) -> Option<String> {
    trees.remote.get(key).filter(|remote| remote.is_folder()).map(|remote| remote.path.clone())
}

fn is_taken_locally(trees: &Trees, key: &str) -> bool {
    trees.local.contains_key(key) || trees.unsyncable.contains_key(key)
}

fn is_taken_remotely(trees: &Trees, key: &str) -> bool {
    trees.remote.contains_key(key)
}

fn remote_moves(trees: &Trees) -> Vec<Moved> {
    let by_id: HashMap<&str, (&String, &Remote)> =
        trees.remote.iter().map(|(key, remote)| (remote.id.as_str(), (key, remote))).collect();
    let mut moved = Vec::new();
    for (from, synced) in &trees.synced {
        let Some(&(to, remote)) = by_id.get(synced.id.as_str()) else { continue };
        let Some(local) = trees.local.get(from) else { continue };
        if remote.is_folder() != synced.is_folder() || local.is_folder() != synced.is_folder() {
            continue;
        }
        let is_renamed = name_of(&remote.path) != name_of(&synced.remote_path);
        let is_respelled = to == from
            && is_renamed
            && name_of(&local.path) != name_of(&remote.path)
            && !trees.name_collisions.contains(from);
        let is_elsewhere = to != from && !is_taken_locally(trees, to) && !is_below(to, from);
        if is_respelled || is_elsewhere {
            moved.push(Moved { from: from.clone(), to: remote.path.clone() });
        }
    }
    moved
}

fn local_moves(trees: &Trees) -> Vec<Moved> {
    let by_identity: HashMap<Identity, (&String, &Local)> =
        trees.local.iter().filter_map(|(key, local)| Some((local.identity?, (key, local)))).collect();
    let mut moved = Vec::new();
    for (from, synced) in &trees.synced {
        let found = synced.identity.and_then(|identity| by_identity.get(&identity));
        let Some(&(to, local)) = found else { continue };
        let Some(remote) = trees.remote.get(from).filter(|remote| remote.id == synced.id) else { continue };
        if remote.is_folder() != synced.is_folder() || local.is_folder() != synced.is_folder() {
            continue;
        }
        let is_renamed = name_of(&local.path) != name_of(&synced.local_path);
        let is_respelled = to == from && is_renamed && name_of(&remote.path) != name_of(&local.path);
        // A file that was moved over another one is treated as new contents of that one.
        let is_new_place = !trees.synced.contains_key(to) && !is_taken_remotely(trees, to) && !is_below(to, from);
        if is_respelled || (to != from && is_new_place && !is_taken_locally(trees, from)) {
            moved.push(Moved { from: from.clone(), to: local.path.clone() });
        }
    }
    moved
}
