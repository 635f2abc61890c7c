//! Permanently deletes an item of the trash, or the contents of a dropped copy, some rows in each command.
//! Cost: linear in the limit and the depth. A command ends when the draft is full.
//! Invariant: the totals of the trash are exact after every step. The totals of folders inside the purged item are not
//! updated.

use onggi_types::format::Level;

use crate::apply::Decision;
use crate::error::Result;
use crate::id::EntryId;
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::draft::{TotalsChange, TreeDraft};
use crate::tree::{EntryKind, EntryName, EntryRecord, Totals, query};
use crate::tree::{comments, dav};

/// Limit of rows that one command removes, whatever it asks for. Each revision and comment counts as one.
const ROWS_MAX: u32 = 10_000;

pub(crate) fn purge(tree: &mut TreeDraft<'_, '_>, trashed: u64, limit: u32) -> Decision<Outcome> {
    let mut item = tree.trash_item(trashed)?.ok_or(Refusal::NoSuchTrashItem)?;
    let mut removal = Removal::new(limit);
    let is_empty = match item.entry.kind {
        EntryKind::Folder(_) => removal.empty_folder(tree, item.entry.id)?,
        EntryKind::File(_) => removal.remove_revisions(tree, &mut item.entry)?,
    };
    if is_empty {
        removal.remove_entry(tree, &item.entry)?;
        tree.forget_settled_twins(item.entry.id)?;
        tree.bucket.draft.delete(tree.space.trash(trashed));
    } else {
        item.purging = true;
        tree.bucket.draft.put(tree.space.trash(trashed), &item);
    }
    tree.change_trash(TotalsChange::removing(removal.removed))?;
    Ok(Outcome::Purged { more: !is_empty })
}

/// The rows that one command may still remove, and the totals of what it removed.
pub(crate) struct Removal {
    rows_left: usize,
    removed: Totals,
}

impl Removal {
    pub(crate) fn new(limit: u32) -> Self {
        Self { rows_left: limit.clamp(1, ROWS_MAX) as usize, removed: Totals::default() }
    }

    /// Removes the contents of the folder, deepest first, while rows are left. Returns true if it is empty.
    pub(crate) fn empty_folder(&mut self, tree: &mut TreeDraft<'_, '_>, folder: EntryId) -> Decision<bool> {
        // The folders on the way down. Recursion could overflow the stack in the deep trees of earlier releases.
        let mut open: Vec<(EntryName, EntryRecord)> = Vec::new();
        let innermost = |open: &[(EntryName, EntryRecord)]| open.last().map_or(folder, |(_, record)| record.id);
        // The key of the entry that was removed last, so that no scan passes those before it again.
        let mut from = Vec::new();
        while self.rows_left > 0 && !tree.bucket.draft.is_full() {
            let next = query::named_children(tree.bucket.draft.view(), tree.space, innermost(&open), &from, 1)?.pop();
            let next = match next {
                Some((name, record)) if record.is_folder() => {
                    open.push((name, record));
                    from.clear();
                    continue;
                }
                Some(file) => Some(file),
                None => open.pop(),
            };
            let Some((name, mut record)) = next else { return Ok(true) };
            from = tree.space.entry(innermost(&open), &name.name, record.is_folder());
            if !self.remove_revisions(tree, &mut record)? {
                tree.bucket.draft.put(from, &record);
                return Ok(false);
            }
            tree.unlink(innermost(&open), &name, record.is_folder());
            tree.forget_change(&record)?;
            self.remove_entry(tree, &record)?;
            tree.forget_twins(record.id)?;
        }
        Ok(false)
    }

    /// Removes the comments of a file, and its revisions except the head. If it returns false, some are left, and the
    /// caller stores the record.
    fn remove_revisions(&mut self, tree: &mut TreeDraft<'_, '_>, record: &mut EntryRecord) -> Result<bool> {
        let EntryKind::File(file) = &mut record.kind else { return Ok(true) };
        if !comments::forget_some(tree, record.id, &mut self.rows_left)? {
            return Ok(false);
        }
        let limit = if tree.bucket.draft.level >= Level(3) { self.rows_left } else { usize::MAX };
        let revisions = query::revisions(tree.bucket.draft.view(), tree.space, record.id, None, limit)?;
        for revision in &revisions {
            if tree.bucket.draft.is_full() {
                return Ok(false);
            }
            tree.bucket.draft.delete(tree.space.revision(record.id, revision.rev));
            tree.discard(revision)?;
            file.revisions = file.revisions.saturating_sub(1);
            file.revision_bytes = file.revision_bytes.saturating_sub(revision.bytes);
            self.count(Totals { revisions: 1, revision_bytes: revision.bytes, ..Totals::default() })?;
        }
        Ok(revisions.len() < limit || file.revisions == 0)
    }

    /// Removes an empty folder, or a file that has only its head, with its place.
    fn remove_entry(&mut self, tree: &mut TreeDraft<'_, '_>, record: &EntryRecord) -> Result<()> {
        let totals = match &record.kind {
            EntryKind::Folder(_) => {
                tree.bucket.draft.delete_if_present(tree.space.path_bound(record.id))?;
                Totals { folders: 1, ..Totals::default() }
            }
            EntryKind::File(file) => {
                tree.discard(&file.head)?;
                record.totals()
            }
        };
        tree.bucket.draft.delete(tree.space.place(record.id));
        tree.forget_members(record.id)?;
        dav::forget(tree, record.id)?;
        tree.delete_former_places(record.id)?;
        self.count(totals)
    }

    /// Counts one removed row.
    fn count(&mut self, totals: Totals) -> Result<()> {
        self.rows_left = self.rows_left.saturating_sub(1);
        self.removed = TotalsChange::adding(totals).added_to(self.removed)?;
        Ok(())
    }
}
