//! Decides the steps of a transfer, and builds the hidden copy in the target's tree (docs/internals/transfer.md). The
//! source's side is in `departure`. Linking, dropping and expiring a hidden copy are in `copy`.
//! Cost: linear in the depth for each entry, attachment or link of a step.
//! Invariant: a step changes only entries in the copy. The `subtree_seq` of the copy is its greatest revision.

use crate::apply::Decision;
use crate::bucket::draft::signed;
use crate::id::EntryId;
use crate::object::command::NewContent;
use crate::object::references;
use crate::outcome::{EntryChanged, Outcome, Refusal};
use crate::tree::apply::copy::{link_copy, new_folder};
use crate::tree::apply::departure;
use crate::tree::apply::draft::{RouteFolder, TotalsChange, TreeDraft};
use crate::tree::query::{self, DEPTH_MAX};
use crate::tree::transfer::{ArrivingEntry, TransferRun, TransferStep, attachment};
use crate::tree::{
    CopyRecord, EntryKind, EntryRecord, FileRecord, FolderRecord, LinkRecord, PlaceRecord, RevisionRecord, Totals,
};

pub(super) fn step(tree: &mut TreeDraft<'_, '_>, run: TransferRun, step: &TransferStep) -> Decision<Outcome> {
    match step {
        TransferStep::Depart { folder } => departure::depart(tree, run, *folder),
        TransferStep::Seal => departure::seal(tree, run),
        TransferStep::Stay => departure::cancel_departure(tree, run),
        TransferStep::Leave { links } => departure::complete_departure(tree, run, links),
        TransferStep::BeginArrival { to, rename } => {
            let copy = CopyRecord { to: to.clone(), rename: rename.clone(), ..empty_copy(tree, run) };
            store(tree, &copy);
            Ok(Outcome::CopyBegun { copy: copy.folder.id })
        }
        TransferStep::Claim { copy } => in_copy(tree, run, *copy, |_, _| Ok(Outcome::Done)),
        TransferStep::AddFolder { copy, place: arriving } => {
            in_copy(tree, run, *copy, |tree, copy| add_folder(tree, copy, arriving))
        }
        TransferStep::AddRevision { copy, place: arriving, content, revision } => {
            in_copy(tree, run, *copy, |tree, copy| add_revision(tree, copy, arriving, content, revision))
        }
        TransferStep::Discard { copy, entry } => {
            in_copy(tree, run, *copy, |tree, copy| discard(tree, run, copy, *entry))
        }
        TransferStep::Attach { copy, attachments } => in_copy(tree, run, *copy, |tree, copy| {
            for (entry, attached) in attachments {
                check_inside(tree, copy.folder.id, *entry)?;
                attachment::attach(tree, *entry, attached)?;
            }
            Ok(Outcome::Done)
        }),
        TransferStep::Arrive { copy, totals, links } => arrive(tree, run, *copy, *totals, links),
    }
}

fn empty_copy(tree: &mut TreeDraft<'_, '_>, run: TransferRun) -> CopyRecord {
    CopyRecord {
        to: Vec::new(),
        rename: None,
        folder: empty_folder(tree),
        open: Vec::new(),
        reserved: 0,
        changed_ms: tree.time_ms(),
        purging: false,
        original: Totals::default(),
        arrival: Some(run),
    }
}

/// Returns a new empty folder. Its seq is older than the change that will link the copy, as the seq of everything that
/// arrives with a folder must be.
fn empty_folder(tree: &mut TreeDraft<'_, '_>) -> EntryRecord {
    let id = tree.next_entry();
    let seq = tree.record.seq;
    let folder = FolderRecord { subtree_seq: seq, ..FolderRecord::default() };
    EntryRecord { changed_seq: seq, ..new_folder(tree, id, folder) }
}

fn store(tree: &mut TreeDraft<'_, '_>, copy: &CopyRecord) {
    tree.bucket.draft.put(tree.space.copy(copy.folder.id), copy);
}

pub(super) fn claim(tree: &TreeDraft<'_, '_>, run: TransferRun, id: EntryId) -> Decision<CopyRecord> {
    let copy = tree.copy_in_progress(id)?;
    let last = copy.arrival.filter(|last| last.transfer == run.transfer).ok_or(Refusal::NoSuchCopy)?;
    if last.number > run.number {
        return Err(Refusal::StaleTransfer.into());
    }
    Ok(CopyRecord { arrival: Some(run), changed_ms: tree.time_ms(), ..copy })
}

fn in_copy<'d, 'a>(
    tree: &mut TreeDraft<'d, 'a>,
    run: TransferRun,
    id: EntryId,
    change: impl FnOnce(&mut TreeDraft<'d, 'a>, &mut CopyRecord) -> Decision<Outcome>,
) -> Decision<Outcome> {
    let mut copy = claim(tree, run, id)?;
    let outcome = change(tree, &mut copy)?;
    store(tree, &copy);
    Ok(outcome)
}

/// Returns an entry and the folders above it, without the copy itself. Refused unless the entry is in the copy.
fn check_inside(tree: &TreeDraft<'_, '_>, copy: EntryId, mut entry: EntryId) -> Decision<Vec<RouteFolder>> {
    let mut ancestors = Vec::new();
    while entry != copy {
        let Some(PlaceRecord::Live { parent, name }) = tree.bucket.draft.get(&tree.space.place(entry))? else {
            return Err(Refusal::NoSuchEntry.into());
        };
        if ancestors.len() == DEPTH_MAX {
            return Err(Refusal::PathTooDeep.into());
        }
        ancestors.push(RouteFolder { id: entry, parent, name: name.name });
        entry = parent;
    }
    Ok(ancestors)
}

/// Changes the totals of a folder in the copy, and of those above it.
fn count(tree: &mut TreeDraft<'_, '_>, copy: &mut CopyRecord, folder: EntryId, change: TotalsChange) -> Decision<()> {
    for ancestor in check_inside(tree, copy.folder.id, folder)? {
        if !tree.bucket.draft.exists(&tree.space.entry(ancestor.parent, &ancestor.name, true))? {
            return Err(Refusal::NotAFolder.into());
        }
        tree.touch_folder(&ancestor, change)?;
    }
    if let EntryKind::Folder(top) = &mut copy.folder.kind {
        top.totals = change.added_to(top.totals)?;
    }
    Ok(())
}

fn add_folder(tree: &mut TreeDraft<'_, '_>, copy: &mut CopyRecord, arriving: &ArrivingEntry) -> Decision<Outcome> {
    if let Some((_, taken)) =
        query::child_by_name(tree.bucket.draft.view(), tree.space, arriving.parent, &arriving.name.key)?
    {
        return Err(Refusal::EntryExists { entry: taken.id, is_folder: taken.is_folder() }.into());
    }
    let entry = EntryRecord { created_ms: arriving.created_ms, ..empty_folder(tree) };
    count(tree, copy, arriving.parent, TotalsChange::adding(entry.totals()))?;
    tree.write_entry_rows(arriving.parent, &arriving.name, &entry);
    Ok(Outcome::EntryChanged(EntryChanged { path: String::new(), entry, unchanged: false, trashed: None }))
}

fn add_revision(
    tree: &mut TreeDraft<'_, '_>,
    copy: &mut CopyRecord,
    arriving: &ArrivingEntry,
    content: &NewContent,
    revision: &RevisionRecord,
) -> Decision<Outcome> {
    if content.bytes != revision.bytes {
        return Err(Refusal::SizeMismatch.into());
    }
    let older = query::child_by_name(tree.bucket.draft.view(), tree.space, arriving.parent, &arriving.name.key)?;
    let before = older.as_ref().map(|(_, record)| record.totals()).unwrap_or_default();
    let seq = tree.record.seq;
    let head = RevisionRecord { rev: seq + 1, content: content.content.clone(), ..revision.clone() };
    let mut file = FileRecord { head, revisions: 0, revision_bytes: 0 };
    let id = match older {
        None => tree.next_entry(),
        Some((name, EntryRecord { id, kind: EntryKind::File(old), .. })) if name == arriving.name => {
            file.head.rev = seq.max(old.head.rev) + 1;
            (file.revisions, file.revision_bytes) = (old.revisions + 1, old.revision_bytes + old.head.bytes);
            tree.bucket.draft.put(tree.space.revision(id, old.head.rev), &old.head);
            id
        }
        Some((_, taken)) => return Err(Refusal::EntryExists { entry: taken.id, is_folder: taken.is_folder() }.into()),
    };
    if let EntryKind::Folder(top) = &mut copy.folder.kind {
        top.subtree_seq = top.subtree_seq.max(file.head.rev);
    }
    references::add_first_reference(tree.bucket.draft, tree.space.0.owner, content)?;
    tree.bucket.change.versions += 1;
    tree.bucket.change.bytes += signed(content.bytes);
    let record = EntryRecord { id, created_ms: arriving.created_ms, changed_seq: seq, kind: EntryKind::File(file) };
    count(tree, copy, arriving.parent, TotalsChange::between(before, record.totals()))?;
    tree.write_entry_rows(arriving.parent, &arriving.name, &record);
    Ok(Outcome::Done)
}

/// Removes an entry from the copy by moving it into a second hidden copy. There it can be deleted in steps, while the
/// totals of this copy stay exact.
fn discard(tree: &mut TreeDraft<'_, '_>, run: TransferRun, copy: &mut CopyRecord, entry: EntryId) -> Decision<Outcome> {
    let found = query::find_anywhere(tree.bucket.draft.view(), tree.space, entry)?;
    let Some((record, PlaceRecord::Live { parent, name })) = found else { return Err(Refusal::NoSuchEntry.into()) };
    count(tree, copy, parent, TotalsChange::removing(record.totals()))?;
    tree.unlink(parent, &name, record.is_folder());
    let discarded = CopyRecord { purging: true, ..empty_copy(tree, run) };
    tree.write_entry_rows(discarded.folder.id, &name, &record);
    store(tree, &discarded);
    Ok(Outcome::CopyBegun { copy: discarded.folder.id })
}

fn arrive(
    tree: &mut TreeDraft<'_, '_>,
    run: TransferRun,
    id: EntryId,
    totals: Totals,
    links: &[LinkRecord],
) -> Decision<Outcome> {
    let copy = claim(tree, run, id)?;
    let top = copy.folder.folder().filter(|top| top.totals == totals).ok_or(Refusal::SizeMismatch)?;
    // Later revisions must have greater numbers than those that arrive.
    tree.record.seq = tree.record.seq.max(top.subtree_seq);
    for link in links {
        check_inside(tree, id, link.entry)?;
        tree.bucket.draft.put(tree.space.link(link.link), link);
    }
    link_copy(tree, id)
}
