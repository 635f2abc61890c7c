//! Changes of a file's revisions: restoring, keeping, labelling, dating and removing them.

use crate::apply::Decision;
use crate::bucket::draft::signed;
use crate::error::Result;
use crate::id::EntryId;
use crate::object::{self};
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::draft::{LocatedEntry, TotalsChange, TreeDraft, changed, unchanged};
use crate::tree::command::At;
use crate::tree::{EntryKind, EntryRecord, RevisionReason, RevisionRecord, query};
use crate::tree::{comments, dav};

/// The longest time after an upload in which setting the file's date still counts as part of that upload.
const DATING_MS_MAX: u64 = 60_000;

/// Makes the old contents a new revision. No bytes are copied.
pub(crate) fn restore(tree: &mut TreeDraft<'_, '_>, entry: EntryId, rev: u64) -> Decision<Outcome> {
    let found = file(tree, entry)?;
    let old = tree.stored_revision(&found.record, rev)?.ok_or(Refusal::NoSuchRevision)?;
    let is_head = found.record.file().is_some_and(|file| file.head.rev == rev);
    if is_head {
        return Ok(unchanged(found));
    }
    object::references::add_reference(tree.bucket.draft, tree.space.0.owner, &old.content)?;
    tree.bucket.change.versions += 1;
    tree.bucket.change.bytes += signed(old.bytes);
    let revision = RevisionRecord {
        modified_ms: tree.time_ms(),
        author: tree.author.clone(),
        origin: RevisionReason::Restore.into(),
        keep: false,
        label: String::new(),
        ..old
    };
    Ok(changed(tree.write_revision(found, revision)?))
}

/// Sets `keep` and the label of a revision. The file's contents do not change, so the feed gets no row.
pub(crate) fn mark(
    tree: &mut TreeDraft<'_, '_>,
    entry: EntryId,
    rev: u64,
    keep: Option<bool>,
    label: Option<&str>,
) -> Decision<Outcome> {
    let mut found = file(tree, entry)?;
    let mut revision = tree.stored_revision(&found.record, rev)?.ok_or(Refusal::NoSuchRevision)?;
    revision.keep = keep.unwrap_or(revision.keep);
    if let Some(label) = label {
        label.clone_into(&mut revision.label);
    }
    match &mut found.record.kind {
        EntryKind::File(file) if file.head.rev == rev => {
            file.head = revision;
            tree.put_in_place(&found);
        }
        _ => tree.bucket.draft.put(tree.space.revision(entry, rev), &revision),
    }
    Ok(changed(found))
}

/// Sets the client's modification time of a revision, without adding a revision. The head gets a new number, by which
/// sync clients notice the date. If the date only completes an upload, the number stays, because that device still
/// holds it in an ETag.
pub(crate) fn set_modified(
    tree: &mut TreeDraft<'_, '_>,
    entry: EntryId,
    rev: u64,
    time_ms: u64,
    may_end_upload: bool,
) -> Decision<Outcome> {
    let mut found = file(tree, entry)?;
    let mut revision = tree.stored_revision(&found.record, rev)?.ok_or(Refusal::NoSuchRevision)?;
    let ends_upload = may_end_upload
        && revision.author == tree.author
        && tree.time_ms().saturating_sub(revision.modified_ms) <= DATING_MS_MAX;
    if revision.client_modified_ms.replace(time_ms) == Some(time_ms) {
        return Ok(unchanged(found));
    }
    let totals = found.record.totals();
    match &mut found.record.kind {
        EntryKind::File(file) if file.head.rev == rev => {
            if !ends_upload {
                revision.rev = tree.record.seq + 1;
                revision.origin = revision.origin.reason().into();
            }
            file.head = revision;
            tree.update(&mut found, totals)?;
        }
        _ => tree.bucket.draft.put(tree.space.revision(entry, rev), &revision),
    }
    Ok(changed(found))
}

/// Permanently removes the revision and releases its bytes.
pub(crate) fn remove(tree: &mut TreeDraft<'_, '_>, entry: EntryId, rev: u64) -> Decision<Outcome> {
    let mut found = file(tree, entry)?;
    let removed = tree.stored_revision(&found.record, rev)?.ok_or(Refusal::NoSuchRevision)?;
    tree.discard(&removed)?;
    let before = found.record.totals();
    let EntryKind::File(file) = &mut found.record.kind else {
        return Err(Refusal::NotAFile.into());
    };
    if file.head.rev != rev {
        file.revisions -= 1;
        file.revision_bytes -= removed.bytes;
        tree.bucket.draft.delete(tree.space.revision(entry, rev));
        tree.put_in_place(&found);
        tree.update_ancestors(&found.route, TotalsChange::between(before, found.record.totals()))?;
        return Ok(changed(found));
    }
    // The scan begins at the head, because the rows of newer revisions may be thousands of tombstones.
    let Some(newest) = query::revisions(tree.bucket.draft.view(), tree.space, entry, Some(rev), 1)?.pop() else {
        return remove_file(tree, found);
    };
    file.revisions -= 1;
    file.revision_bytes -= newest.bytes;
    tree.bucket.draft.delete(tree.space.revision(entry, newest.rev));
    file.head = newest;
    tree.update(&mut found, before)?;
    Ok(changed(found))
}

/// Deletes a file that has lost its last revision. The trash would have nothing to restore.
fn remove_file(tree: &mut TreeDraft<'_, '_>, found: LocatedEntry) -> Decision<Outcome> {
    tree.vacate(&found)?;
    tree.detach_entry(&found)?;
    tree.forget_change(&found.record)?;
    tree.bucket.draft.delete(tree.space.place(found.record.id));
    tree.forget_members(found.record.id)?;
    dav::forget(tree, found.record.id)?;
    comments::forget(tree, found.record.id)?;
    tree.delete_former_places(found.record.id)?;
    tree.forget_settled_twins(found.record.id)?;
    tree.bucket.change.objects -= 1;
    Ok(changed(found))
}

fn file(tree: &TreeDraft<'_, '_>, entry: EntryId) -> Decision<LocatedEntry> {
    let found = tree.find(&At::Entry(entry))?;
    if found.record.is_folder() {
        return Err(Refusal::NotAFile.into());
    }
    Ok(found)
}

impl TreeDraft<'_, '_> {
    /// Returns the revision `rev` of a file, whether it is the head or an older one.
    pub(crate) fn stored_revision(&self, record: &EntryRecord, rev: u64) -> Result<Option<RevisionRecord>> {
        query::revision(self.bucket.draft.view(), self.space, record, rev)
    }

    /// Removes the revision from the counters and releases its bytes.
    pub(crate) fn discard(&mut self, revision: &RevisionRecord) -> Result<()> {
        self.bucket.change.versions -= 1;
        self.bucket.change.bytes -= signed(revision.bytes);
        object::references::release(self.bucket.draft, self.space.0.owner, &revision.content, revision.bytes)
    }
}
