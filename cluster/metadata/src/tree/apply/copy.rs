//! Copies files and folders as new entries that reference the same bytes. Only the newest revisions are copied, and the
//! history stays with the original. Folders beyond the limit of one command are copied in steps.
//! Cost: linear in the entries of the command, `ENTRIES_MAX` at most. Linking a copy may measure it (`path_limits`).

use crate::apply::Decision;
use crate::bucket::draft::signed;
use crate::error::Result;
use crate::id::EntryId;
use crate::object;
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::draft::{LocatedEntry, Route, TotalsChange, TreeDraft, changed};
use crate::tree::apply::purge::Removal;
use crate::tree::apply::save;
use crate::tree::apply::trash::{free_name, free_place, mark_arrived_whole, root_exists};
use crate::tree::command::{At, AutoRename, CopiedEntry};
use crate::tree::dav;
use crate::tree::query::{self, DEPTH_MAX};
use crate::tree::{
    CopyRecord, EntryKind, EntryName, EntryRecord, FileRecord, FolderRecord, FormerPlace, OpenFolder, PathSize,
    RevisionReason, RevisionRecord, Totals,
};

/// The most entries that one command copies. Each costs about a dozen look-ups and rows, so this many take some ten
/// milliseconds, during which the owner's group does nothing else.
pub(crate) const ENTRIES_MAX: u64 = 1_000;

pub(crate) fn copy(
    tree: &mut TreeDraft<'_, '_>,
    from: &At,
    rev: Option<u64>,
    to: &[EntryName],
    rename: Option<&AutoRename>,
) -> Decision<Outcome> {
    let from = tree.find(from)?;
    match &from.record.kind {
        EntryKind::File(_) => {
            let revision = match rev {
                Some(rev) => tree.stored_revision(&from.record, rev)?,
                None => from.record.file().map(|file| file.head.clone()),
            };
            let revision = revision.ok_or(Refusal::NoSuchRevision)?;
            let (route, name) = free_place(tree, to, rename)?;
            if rev.is_none()
                && let Some(saved) = save::save_to_vacated_name(tree, &from, &route, &name, false)?
            {
                return Ok(changed(saved));
            }
            let revision = copy_revision(tree, revision)?;
            Ok(changed(tree.new_file(&route, &name, revision)?))
        }
        EntryKind::Folder(_) if rev.is_some() => Err(Refusal::NotAFile.into()),
        EntryKind::Folder(_) => copy_folder(tree, &from, to, rename),
    }
}

fn copy_folder(
    tree: &mut TreeDraft<'_, '_>,
    from: &LocatedEntry,
    to: &[EntryName],
    rename: Option<&AutoRename>,
) -> Decision<Outcome> {
    let totals = from.record.totals();
    if totals.files + totals.folders > ENTRIES_MAX {
        return Err(Refusal::TooManyEntries { limit: ENTRIES_MAX }.into());
    }
    let (route, name) = free_place(tree, to, rename)?;
    if route.contains(from.record.id) {
        return Err(Refusal::IntoItself.into());
    }
    // All entries get the same seq: only the folder itself has a row in the feed.
    let seq = tree.record.seq + 1;
    let id = tree.next_entry();
    let totals = copy_below(tree, seq, from.record.id, id, route.depth() + 1)?;
    tree.bucket.change.objects += signed(totals.files);
    let folder = FolderRecord { subtree_seq: seq, arrived_whole: true, totals };
    Ok(changed(tree.attach_entry(
        &route,
        &name,
        mark_arrived_whole(new_folder(tree, id, folder)),
        Some(PathSize::default()),
    )?))
}

/// Copies the contents of folder `from` into folder `to`. The caller then writes the record of `to` with the returned
/// totals.
fn copy_below(tree: &mut TreeDraft<'_, '_>, seq: u64, from: EntryId, to: EntryId, depth: usize) -> Decision<Totals> {
    if depth > DEPTH_MAX {
        return Err(Refusal::PathTooDeep.into());
    }
    let mut below = Totals::default();
    for (name, record) in query::named_children(tree.bucket.draft.view(), tree.space, from, &[], usize::MAX)? {
        let id = tree.next_entry();
        let copy = match record.kind {
            EntryKind::Folder(_) => {
                let totals = copy_below(tree, seq, record.id, id, depth + 1)?;
                let folder = FolderRecord { subtree_seq: seq, arrived_whole: false, totals };
                EntryRecord { changed_seq: seq, ..new_folder(tree, id, folder) }
            }
            EntryKind::File(file) => {
                let head = RevisionRecord { rev: seq, ..copy_revision(tree, file.head)? };
                EntryRecord {
                    id,
                    created_ms: tree.time_ms(),
                    changed_seq: seq,
                    kind: EntryKind::File(FileRecord { head, revisions: 0, revision_bytes: 0 }),
                }
            }
        };
        let totals = copy.totals();
        below.files += totals.files;
        below.folders += totals.folders;
        below.bytes += totals.bytes;
        tree.write_entry_rows(to, &name, &copy);
    }
    Ok(below)
}

pub(crate) fn new_folder(tree: &TreeDraft<'_, '_>, id: EntryId, folder: FolderRecord) -> EntryRecord {
    EntryRecord { id, created_ms: tree.time_ms(), changed_seq: 0, kind: EntryKind::Folder(folder) }
}

/// Returns the revision for a copy, and adds a reference to the same bytes.
pub(crate) fn copy_revision(tree: &mut TreeDraft<'_, '_>, revision: RevisionRecord) -> Result<RevisionRecord> {
    object::references::add_reference(tree.bucket.draft, tree.space.0.owner, &revision.content)?;
    tree.bucket.change.versions += 1;
    tree.bucket.change.bytes += signed(revision.bytes);
    Ok(RevisionRecord {
        modified_ms: tree.time_ms(),
        author: tree.author.clone(),
        origin: RevisionReason::Copy.into(),
        keep: false,
        label: String::new(),
        ..revision
    })
}

pub(crate) fn begin_copy(
    tree: &mut TreeDraft<'_, '_>,
    from: EntryId,
    to: &[EntryName],
    rename: Option<&AutoRename>,
) -> Decision<Outcome> {
    let original = tree.find(&At::Entry(from))?.record;
    let original = original.folder().ok_or(Refusal::NotAFolder)?.totals;
    let reserved = original.bytes;
    check_target(tree, from, to, rename)?;
    let id = tree.next_entry();
    // This seq is older than the change that will link the copy, as the seq of everything that arrives with a folder
    // must be.
    let seq = tree.record.seq;
    let folder = FolderRecord { subtree_seq: seq, ..FolderRecord::default() };
    let copy = CopyRecord {
        to: to.to_vec(),
        rename: rename.cloned(),
        folder: EntryRecord { changed_seq: seq, ..new_folder(tree, id, folder) },
        open: Vec::new(),
        reserved,
        changed_ms: tree.time_ms(),
        purging: false,
        original,
        arrival: None,
    };
    tree.record.reserved_bytes = tree.record.reserved_bytes.saturating_add(reserved);
    tree.bucket.draft.put(tree.space.copy(id), &copy);
    Ok(Outcome::CopyBegun { copy: id })
}

// A folder of any size is copied by many commands, which begin the copy, fill it, and finally link or drop it. They
// maintain the contents of the copy and the quota reserved for it. The caller reads the contents of the original in one
// consistent state (`query::originals`).
// Invariant: no path leads to a copy in progress, because its top folder has no `place` until it is linked.

/// Checks whether the copy could be linked now, to refuse it early. Creates nothing.
fn check_target(
    tree: &TreeDraft<'_, '_>,
    from: EntryId,
    to: &[EntryName],
    rename: Option<&AutoRename>,
) -> Decision<()> {
    let (name, parents) = to.split_last().ok_or_else(root_exists)?;
    if to.len() > DEPTH_MAX {
        return Err(Refusal::PathTooDeep.into());
    }
    let mut route = Route::root();
    let mut parent_exists = true;
    for name in parents {
        let Some(found) = tree.child(&route, name)? else {
            parent_exists = false;
            break;
        };
        route = found.into_route()?;
    }
    if route.contains(from) {
        return Err(Refusal::IntoItself.into());
    }
    if parent_exists
        && let Some(existing) = tree.child(&route, name)?
        && free_name(tree, &route, rename)?.is_none()
    {
        let entry = existing.record.id;
        let is_folder = existing.record.is_folder();
        return Err(Refusal::EntryExists { entry, is_folder }.into());
    }
    Ok(())
}

pub(crate) fn fill_copy(tree: &mut TreeDraft<'_, '_>, id: EntryId, entries: &[CopiedEntry]) -> Decision<Outcome> {
    let mut copy = tree.copy_in_progress(id)?;
    if entries.len() as u64 > ENTRIES_MAX {
        return Err(Refusal::TooManyEntries { limit: ENTRIES_MAX }.into());
    }
    for entry in entries {
        add_to_copy(tree, &mut copy, entry)?;
    }
    store_folders(tree, &copy, 0);
    copy.changed_ms = tree.time_ms();
    tree.bucket.draft.put(tree.space.copy(id), &copy);
    Ok(Outcome::Done)
}

fn add_to_copy(tree: &mut TreeDraft<'_, '_>, copy: &mut CopyRecord, entry: &CopiedEntry) -> Decision<()> {
    let depth = entry.depth as usize;
    if depth > copy.open.len() {
        return Err(Refusal::ParentGone.into());
    }
    if copy.to.len() + depth + 1 > DEPTH_MAX {
        return Err(Refusal::PathTooDeep.into());
    }
    store_folders(tree, copy, depth);
    copy.open.truncate(depth);
    let seq = copy.folder.changed_seq;
    let Some(rev) = entry.rev else {
        let folder = FolderRecord { subtree_seq: seq, ..FolderRecord::default() };
        let id = tree.next_entry();
        let record = EntryRecord { changed_seq: seq, ..new_folder(tree, id, folder) };
        count(copy, record.totals())?;
        copy.open.push(OpenFolder { name: entry.name.clone(), entry: record });
        return Ok(());
    };
    let Some(revision) = revision_to_copy(tree, entry.original, rev)? else {
        return Ok(());
    };
    let settled = copy.reserved.min(revision.bytes);
    copy.reserved -= settled;
    tree.record.reserved_bytes = tree.record.reserved_bytes.saturating_sub(settled);
    let head = RevisionRecord { rev: seq, ..copy_revision(tree, revision)? };
    let record = EntryRecord {
        id: tree.next_entry(),
        created_ms: tree.time_ms(),
        changed_seq: seq,
        kind: EntryKind::File(FileRecord { head, revisions: 0, revision_bytes: 0 }),
    };
    count(copy, record.totals())?;
    let parent = copy.open.last().map_or(copy.folder.id, |folder| folder.entry.id);
    tree.write_entry_rows(parent, &entry.name, &record);
    Ok(())
}

/// Returns the revision to copy, wherever the file is by now. If that revision was removed since, it returns the newest
/// one, and `None` if the file was permanently deleted.
fn revision_to_copy(tree: &TreeDraft<'_, '_>, original: EntryId, rev: u64) -> Result<Option<RevisionRecord>> {
    let Some((record, _)) = query::find_anywhere(tree.bucket.draft.view(), tree.space, original)? else {
        return Ok(None);
    };
    let stored = tree.stored_revision(&record, rev)?;
    Ok(stored.or_else(|| record.file().map(|file| file.head.clone())))
}

/// Adds to the totals of the copy and of every open folder.
fn count(copy: &mut CopyRecord, added: Totals) -> Result<()> {
    let below = copy.open.iter_mut().map(|folder| &mut folder.entry);
    for entry in std::iter::once(&mut copy.folder).chain(below) {
        if let EntryKind::Folder(folder) = &mut entry.kind {
            folder.totals = TotalsChange::adding(added).added_to(folder.totals)?;
        }
    }
    Ok(())
}

/// Stores the open folders from `depth` on, with their current totals.
fn store_folders(tree: &mut TreeDraft<'_, '_>, copy: &CopyRecord, depth: usize) {
    let parents = std::iter::once(copy.folder.id).chain(copy.open.iter().map(|folder| folder.entry.id));
    for (parent, folder) in parents.zip(&copy.open).skip(depth) {
        tree.write_entry_rows(parent, &folder.name, &folder.entry);
    }
}

pub(crate) fn link_copy(tree: &mut TreeDraft<'_, '_>, id: EntryId) -> Decision<Outcome> {
    let copy = tree.copy_in_progress(id)?;
    let (route, name) = free_place(tree, &copy.to, copy.rename.as_ref())?;
    tree.bucket.draft.delete(tree.space.copy(id));
    tree.free_reserve(&copy);
    tree.count_files(copy.folder.totals(), 1);
    // A rewind to a time when the copy was in progress must find it in no folder, as if it had been in the trash.
    tree.record_former_place(id, FormerPlace::Trash, tree.record.seq + 1)?;
    Ok(changed(tree.attach_entry(&route, &name, mark_arrived_whole(copy.folder), Some(PathSize::default()))?))
}

pub(crate) fn drop_copy(tree: &mut TreeDraft<'_, '_>, id: EntryId, limit: u32) -> Decision<Outcome> {
    let copy = tree.copy(id)?.ok_or(Refusal::NoSuchCopy)?;
    let is_empty = Removal::new(limit).empty_folder(tree, id)?;
    tree.free_reserve(&copy);
    if is_empty {
        tree.bucket.draft.delete(tree.space.copy(id));
        tree.bucket.draft.delete_if_present(tree.space.path_bound(id))?;
        // Only a transfer attaches anything to the top of a hidden copy.
        if copy.arrival.is_some() {
            tree.forget_members(id)?;
            dav::forget(tree, id)?;
        }
    } else {
        let copy = CopyRecord { open: Vec::new(), reserved: 0, purging: true, ..copy };
        tree.bucket.draft.put(tree.space.copy(id), &copy);
    }
    Ok(Outcome::Purged { more: !is_empty })
}

impl TreeDraft<'_, '_> {
    fn copy(&self, id: EntryId) -> Result<Option<CopyRecord>> {
        self.bucket.draft.get(&self.space.copy(id))
    }

    pub(super) fn copy_in_progress(&self, id: EntryId) -> Decision<CopyRecord> {
        Ok(self.copy(id)?.filter(|copy| !copy.purging).ok_or(Refusal::NoSuchCopy)?)
    }

    fn free_reserve(&mut self, copy: &CopyRecord) {
        self.record.reserved_bytes = self.record.reserved_bytes.saturating_sub(copy.reserved);
    }
}
