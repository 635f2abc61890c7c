//! Trashes, restores, moves and creates entries. Each of these changes one entry, however much is below it.

use crate::apply::Decision;
use crate::bucket::draft::signed;
use crate::error::Result;
use crate::id::EntryId;
use crate::outcome::{EntryChanged, Outcome, Refusal};
use crate::tree::apply::draft::{LocatedEntry, Route, TotalsChange, TreeDraft, changed, unchanged};
use crate::tree::apply::save;
use crate::tree::command::{At, AutoRename};
use crate::tree::{
    EntryKind, EntryName, EntryRecord, FormerPlace, PathSize, PlaceRecord, Totals, TrashRecord, TreePath, query,
};

pub(crate) fn trash(tree: &mut TreeDraft<'_, '_>, at: &At, expected_rev: Option<u64>) -> Decision<Outcome> {
    let found = deletable(tree, at, expected_rev)?;
    move_to_trash(tree, found)
}

pub(crate) fn deletable(tree: &TreeDraft<'_, '_>, at: &At, expected_rev: Option<u64>) -> Decision<LocatedEntry> {
    let found = movable(tree, at)?;
    if let Some(expected_rev) = expected_rev {
        let head = match found.record.folder() {
            Some(folder) => folder.subtree_seq,
            None => found.record.file().ok_or(Refusal::NotAFile)?.head.rev,
        };
        if head != expected_rev {
            return Err(Refusal::StaleRevision { head }.into());
        }
    }
    Ok(found)
}

pub(crate) fn move_to_trash(tree: &mut TreeDraft<'_, '_>, found: LocatedEntry) -> Decision<Outcome> {
    let path = found.path();
    let seq = tree.vacate(&found)?;
    tree.detach_entry(&found)?;
    tree.forget_change(&found.record)?;
    let item = TrashRecord {
        seq,
        trashed_ms: tree.time_ms(),
        by: tree.author.clone(),
        parent: found.route.folder(),
        name: found.name,
        path: path.clone(),
        entry: found.record,
        purging: false,
    };
    tree.bucket.draft.put(tree.space.place(item.entry.id), &PlaceRecord::Trashed { seq });
    tree.bucket.draft.put(tree.space.trash(seq), &item);
    tree.count_files(item.entry.totals(), -1);
    tree.change_trash(TotalsChange::adding(item.entry.totals()))?;
    Ok(Outcome::EntryChanged(EntryChanged { path, entry: item.entry, unchanged: false, trashed: Some(seq) }))
}

pub(crate) fn untrash(
    tree: &mut TreeDraft<'_, '_>,
    trashed: u64,
    to: Option<&TreePath>,
    rename: Option<&AutoRename>,
) -> Decision<Outcome> {
    let item = tree.trash_item(trashed)?.filter(|item| !item.purging).ok_or(Refusal::NoSuchTrashItem)?;
    let (route, name) = match to {
        Some(to) => free_place(tree, to, rename)?,
        None => former_place(tree, &item, rename)?,
    };
    let former = PathSize::from_path(&item.path);
    let record = tree.leave_trash(item)?;
    Ok(changed(tree.attach_entry(&route, &name, mark_arrived_whole(record), Some(former))?))
}

fn former_place(
    tree: &TreeDraft<'_, '_>,
    item: &TrashRecord,
    rename: Option<&AutoRename>,
) -> Decision<(Route, EntryName)> {
    let route = query::route_of(tree.bucket.draft.view(), tree.space, item.parent)?.ok_or(Refusal::ParentGone)?;
    let name = wanted_or_free_name(tree, &route, &item.name, rename)?;
    Ok((route, name))
}

impl TreeDraft<'_, '_> {
    pub(crate) fn trash_item(&self, seq: u64) -> Result<Option<TrashRecord>> {
        self.bucket.draft.get(&self.space.trash(seq))
    }

    /// Takes the item's entry out of the trash. The caller writes its new `place`.
    pub(crate) fn leave_trash(&mut self, item: TrashRecord) -> Result<EntryRecord> {
        self.bucket.draft.delete(self.space.trash(item.seq));
        self.record_former_place(item.entry.id, FormerPlace::Trash, self.record.seq + 1)?;
        self.count_files(item.entry.totals(), 1);
        self.change_trash(TotalsChange::removing(item.entry.totals()))?;
        Ok(item.entry)
    }

    /// Adds the files to the bucket's count of objects, or subtracts them. Files in the trash do not count as objects.
    pub(crate) fn count_files(&mut self, totals: Totals, sign: i64) {
        self.bucket.change.objects += sign * signed(totals.files);
    }
}

// Move and rename: changes one entry, however much is below it.

pub(crate) fn relocate(
    tree: &mut TreeDraft<'_, '_>,
    from: &At,
    to: &[EntryName],
    rename: Option<&AutoRename>,
) -> Decision<Outcome> {
    let from = movable(tree, from)?;
    let Some((name, parents)) = to.split_last() else {
        return Err(root_exists());
    };
    let route = tree.ensure_folders(parents)?;
    if route.contains(from.record.id) {
        return Err(Refusal::IntoItself.into());
    }
    let is_same_name = route.folder() == from.route.folder() && name.key == from.name.key;
    if is_same_name {
        return respell(tree, from, name);
    }
    let (route, name) = free_place(tree, to, rename)?;
    if let Some(saved) = save::save_to_vacated_name(tree, &from, &route, &name, true)? {
        return Ok(changed(saved));
    }
    tree.vacate(&from)?;
    tree.detach_entry(&from)?;
    let former = PathSize::at(&from.route, &from.name);
    Ok(changed(tree.attach_entry(&route, &name, mark_arrived_whole(from.record), Some(former))?))
}

/// Changes only the spelling of a name, such as its case.
pub(crate) fn respell(tree: &mut TreeDraft<'_, '_>, mut found: LocatedEntry, name: &EntryName) -> Decision<Outcome> {
    if found.name == *name {
        return Ok(unchanged(found));
    }
    // Letters of another case may have more bytes.
    tree.check_paths(&found.record, PathSize::at(&found.route, &found.name), PathSize::at(&found.route, name))?;
    tree.raise_path_bounds(&found.route, name, &found.record)?;
    let former = FormerPlace::Folder { parent: found.route.folder(), name: found.name.clone() };
    tree.record_former_place(found.record.id, former, tree.record.seq + 1)?;
    tree.unlink(found.route.folder(), &found.name, found.record.is_folder());
    let totals = found.record.totals();
    found.name = name.clone();
    found.record = mark_arrived_whole(found.record);
    tree.write_entry_rows(found.route.folder(), name, &found.record);
    tree.update(&mut found, totals)?;
    Ok(changed(found))
}

/// Returns a live entry. Refused for the root, which cannot be moved or deleted.
pub(crate) fn movable(tree: &TreeDraft<'_, '_>, at: &At) -> Decision<LocatedEntry> {
    let found = tree.find(at)?;
    if found.record.id == EntryId::ROOT {
        return Err(Refusal::IntoItself.into());
    }
    Ok(found)
}

/// Marks a folder as having brought its contents along.
pub(crate) fn mark_arrived_whole(mut record: EntryRecord) -> EntryRecord {
    if let EntryKind::Folder(folder) = &mut record.kind {
        folder.arrived_whole = true;
    }
    record
}

// New folders, and free names for entries whose wanted name is taken.

/// The most alternative names that are tried. Each costs one look-up.
const RENAMES_MAX: u32 = 1_000;

pub(crate) fn create_folder(
    tree: &mut TreeDraft<'_, '_>,
    path: &[EntryName],
    rename: Option<&AutoRename>,
) -> Decision<Outcome> {
    let (route, name) = free_place(tree, path, rename)?;
    Ok(changed(tree.add_folder(&route, &name)?))
}

/// Returns a place for a new entry: `path`, or a free name beside it.
pub(crate) fn free_place(
    tree: &mut TreeDraft<'_, '_>,
    path: &[EntryName],
    rename: Option<&AutoRename>,
) -> Decision<(Route, EntryName)> {
    let Some((name, parents)) = path.split_last() else {
        return Err(root_exists());
    };
    let route = tree.ensure_folders(parents)?;
    let name = wanted_or_free_name(tree, &route, name, rename)?;
    Ok((route, name))
}

/// Returns the wanted name, or an alternative if it is taken or reserved.
fn wanted_or_free_name(
    tree: &TreeDraft<'_, '_>,
    route: &Route,
    wanted: &EntryName,
    rename: Option<&AutoRename>,
) -> Decision<EntryName> {
    let refusal = match tree.child(route, wanted)? {
        Some(taken) => Refusal::EntryExists { entry: taken.record.id, is_folder: taken.record.is_folder() },
        None if tree.is_reserved(route, wanted) => Refusal::NameReserved,
        None => return Ok(wanted.clone()),
    };
    Ok(free_name(tree, route, rename)?.ok_or(refusal)?)
}

/// Returns the first free alternative name, or `None` if renaming is not allowed or all names that were tried are
/// taken.
pub(crate) fn free_name(
    tree: &TreeDraft<'_, '_>,
    route: &Route,
    rename: Option<&AutoRename>,
) -> Result<Option<EntryName>> {
    let Some(rename) = rename else {
        return Ok(None);
    };
    for attempt in 1..=RENAMES_MAX {
        let name = rename.name(attempt);
        if !tree.is_reserved(route, &name) && !tree.bucket.draft.exists(&tree.space.name(route.folder(), &name.key))? {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

pub(crate) fn root_exists() -> crate::apply::Stop {
    Refusal::EntryExists { entry: crate::id::EntryId::ROOT, is_folder: true }.into()
}
