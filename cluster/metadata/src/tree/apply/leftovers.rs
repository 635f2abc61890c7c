//! Decides which deleted entries skip the trash: the lock, temporary and backup files that programs leave behind, and
//! that nobody would want back (docs/internals/file-tree.md). Their names are in `helper_files`.
//! Cost: linear in the revisions that are removed, `ROWS_MAX` at most.
//! Invariant: no rename lets an entry skip the trash.

use onggi_types::format::Level;

use crate::apply::Decision;
use crate::error::Result;
use crate::id::EntryId;
use crate::outcome::{EntryChanged, Outcome};
use crate::tree::apply::draft::{LocatedEntry, TreeDraft};
use crate::tree::apply::purge::purge;
use crate::tree::apply::save::DRAFT_MS_MAX;
use crate::tree::apply::trash::move_to_trash;
use crate::tree::command::At;
use crate::tree::helper_files::{SAVING_FOLDER, is_backup_of, is_helper, is_temporary, is_too_large_for_lock_file};
use crate::tree::{ChangeRecord, EntryName, EntryRecord, FormerPlace, RevisionRecord, comments, query};

/// Entries and revisions that are removed at once. Anything larger goes to the trash.
const ROWS_MAX: u32 = 1_000;
/// How many files of a folder, rows of the feed and revisions of a file are looked at.
const LOOKUPS_MAX: usize = 8;
/// If an entry has moved more often than this, its oldest former places may have been forgotten.
const MOVES_MAX: usize = 16;

/// Moves an entry to the trash, or deletes it permanently if it is a leftover of a program (`skips_trash`).
pub(crate) fn trash_or_delete(tree: &mut TreeDraft<'_, '_>, found: LocatedEntry) -> Decision<Outcome> {
    if tree.bucket.draft.level < Level(3) || !skips_trash(tree, &found)? {
        return move_to_trash(tree, found);
    }
    let path = found.path();
    let entry = found.record.clone();
    delete_permanently(tree, found)?;
    Ok(Outcome::EntryChanged(EntryChanged { path, entry, unchanged: false, trashed: None }))
}

/// Deletes an entry permanently. The entry must have fewer than `ROWS_MAX` rows.
pub(crate) fn delete_permanently(tree: &mut TreeDraft<'_, '_>, found: LocatedEntry) -> Decision<()> {
    if let Outcome::EntryChanged(EntryChanged { trashed: Some(seq), .. }) = move_to_trash(tree, found)? {
        purge(tree, seq, ROWS_MAX)?;
    }
    Ok(())
}

fn skips_trash(tree: &TreeDraft<'_, '_>, found: &LocatedEntry) -> Result<bool> {
    let totals = found.record.totals();
    let record = &found.record;
    if totals.files > LOOKUPS_MAX as u64 || totals.folders > 1 || totals.revisions > u64::from(ROWS_MAX / 2) {
        return Ok(false);
    }
    if !record.is_folder() {
        if comments::has_any(tree, record.id)? {
            return Ok(false);
        }
        let folders = found.route.folders();
        // These are the temporary files of a save in another drive. A person may have kept an older one.
        let is_recent = tree.time_ms().saturating_sub(record.created_ms) <= DRAFT_MS_MAX;
        if is_recent && folders.get(1).is_some_and(|top| top.name.starts_with(SAVING_FOLDER)) {
            // Neither the file nor a folder above it may have been moved here.
            for entry in folders.iter().skip(1).map(|folder| folder.id).chain([record.id]) {
                if !query::former_places(tree.bucket.draft.view(), tree.space, entry)?.is_empty() {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        let is_in_helper = folders.last().is_some_and(|folder| is_helper(&folder.name));
        return is_disposable_file(tree, (found.route.folder(), is_in_helper), &found.name, record);
    }
    if !was_always_helper(tree, &found.name, record.id)? {
        return Ok(false);
    }
    for (name, file) in query::named_children(tree.bucket.draft.view(), tree.space, record.id, &[], LOOKUPS_MAX)? {
        if comments::has_any(tree, file.id)? || !is_disposable_file(tree, (record.id, true), &name, &file)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns whether the entry is a helper file, or a temporary or backup file that has no contents of its own.
fn is_disposable_file(
    tree: &TreeDraft<'_, '_>,
    (folder, is_in_helper): (EntryId, bool),
    name: &EntryName,
    record: &EntryRecord,
) -> Result<bool> {
    if was_always_helper(tree, name, record.id)? {
        return Ok(!is_too_large_for_lock_file(&name.name, record.totals().bytes));
    }
    let view = tree.bucket.draft.view();
    let Some(file) = record.file().filter(|file| file.revision_bytes == 0) else { return Ok(false) };
    // Which names are backups depends on the original, and is checked below. A spreadsheet has the most backup names.
    if !(is_in_helper || is_backup_of(&name.name, ".xlsx"))
        || !query::former_places(view, tree.space, record.id)?.is_empty()
    {
        return Ok(false);
    }
    if file.head.bytes == 0 {
        return Ok(is_temporary(&name.name));
    }
    for id in candidate_originals(tree, folder, name)?.into_iter().filter(|id| *id != record.id) {
        let Some(original) = query::find(view, tree.space, &At::Entry(id))? else { continue };
        let is_its_backup = is_in_helper || is_backup_of(&name.name, &original.name.name);
        let Some(saved) = original.record.file() else { continue };
        if !is_its_backup || is_temporary(&original.name.name) {
            continue;
        }
        let earlier = query::revisions(view, tree.space, id, None, LOOKUPS_MAX)?;
        if earlier.iter().chain([&saved.head]).any(|revision| has_same_contents(revision, &file.head)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the entry that had this name before, and the entries that changed last.
fn candidate_originals(tree: &TreeDraft<'_, '_>, folder: EntryId, name: &EntryName) -> Result<Vec<EntryId>> {
    let mut entries = Vec::from_iter(tree.last_vacated(folder, &name.key)?.map(|last| last.entry));
    for seq in (1..=tree.record.seq).rev().take(LOOKUPS_MAX) {
        if let Some(ChangeRecord::Entry(entry)) = tree.bucket.draft.get(&tree.space.change(seq))? {
            entries.push(entry);
        }
    }
    Ok(entries)
}

fn has_same_contents(one: &RevisionRecord, other: &RevisionRecord) -> bool {
    let is_same = match (one.content_hash, other.content_hash) {
        (Some(one), Some(other)) => one == other,
        _ => one.etag == other.etag,
    };
    is_same && one.bytes == other.bytes
}

fn was_always_helper(tree: &TreeDraft<'_, '_>, name: &EntryName, entry: EntryId) -> Result<bool> {
    if !is_helper(&name.name) {
        return Ok(false);
    }
    let places = query::former_places(tree.bucket.draft.view(), tree.space, entry)?;
    let has_helper_name = |place: &FormerPlace| match place {
        FormerPlace::Folder { name, .. } => is_helper(&name.name),
        FormerPlace::Trash => true,
    };
    Ok(places.len() <= MOVES_MAX && places.iter().all(|(_, former)| has_helper_name(&former.place)))
}
