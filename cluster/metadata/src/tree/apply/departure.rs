//! The source's side of a transfer of a folder to another owner (docs/internals/transfer.md).
//! Cost: linear in the depth, and in the links that leave. Nothing is read here for a tree without a departing folder.
//! Invariant: a sealed folder is live, and nothing in it changes until it stays or leaves.

use crate::apply::Decision;
use crate::error::Result;
use crate::id::{EntryId, LinkId};
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::draft::TreeDraft;
use crate::tree::apply::trash::{movable, move_to_trash};
use crate::tree::command::{At, TreeChange};
use crate::tree::transfer::{Departure, TransferRun, attachment, names_below};
use crate::tree::{EntryRecord, query};

/// Marks a folder as departing. It replaces the departure of another transfer unless that is sealed, and the other
/// transfer then begins a new attempt.
pub(super) fn depart(tree: &mut TreeDraft<'_, '_>, run: TransferRun, folder: EntryId) -> Decision<Outcome> {
    if !movable(tree, &At::Entry(folder))?.record.is_folder() {
        return Err(Refusal::NotAFolder.into());
    }
    let is_sealed = tree.record.departure.is_some_and(|departure| departure.is_sealed);
    if own_departure(tree, run)?.is_none() && is_sealed {
        return Err(Refusal::FolderSealed.into());
    }
    tree.record.departure = Some(Departure { run, folder, is_sealed });
    Ok(Outcome::Done)
}

pub(super) fn seal(tree: &mut TreeDraft<'_, '_>, run: TransferRun) -> Decision<Outcome> {
    let departure = tree.record.departure.filter(|departure| departure.run == run).ok_or(Refusal::StaleTransfer)?;
    tree.find(&At::Entry(departure.folder))?;
    tree.record.departure = Some(Departure { is_sealed: true, ..departure });
    Ok(Outcome::Done)
}

pub(super) fn cancel_departure(tree: &mut TreeDraft<'_, '_>, run: TransferRun) -> Decision<Outcome> {
    if own_departure(tree, run)?.is_some() {
        tree.record.departure = None;
    }
    Ok(Outcome::Done)
}

pub(super) fn complete_departure(
    tree: &mut TreeDraft<'_, '_>,
    run: TransferRun,
    links: &[LinkId],
) -> Decision<Outcome> {
    let Some(departure) = own_departure(tree, run)?.filter(|departure| departure.is_sealed) else {
        return Ok(Outcome::Done);
    };
    for link in links {
        tree.bucket.draft.delete(tree.space.link(*link));
    }
    tree.record.departure = None;
    let folder = movable(tree, &At::Entry(departure.folder))?;
    move_to_trash(tree, folder)
}

/// Returns the departure if it belongs to this transfer. Refused if a later attempt has taken it over.
fn own_departure(tree: &TreeDraft<'_, '_>, run: TransferRun) -> Decision<Option<Departure>> {
    match tree.record.departure.filter(|departure| departure.run.transfer == run.transfer) {
        Some(departure) if departure.run.number > run.number => Err(Refusal::StaleTransfer.into()),
        own => Ok(own),
    }
}

/// What is left to do after a change has been decided.
pub(super) enum Guard {
    Nothing,
    /// The sealed folder must still have this record, which changes with every entry below it.
    Unchanged(Box<EntryRecord>),
    /// The history of this file changes, which its `changed_seq` would not show, so the file must be marked as changed.
    Mark(EntryId),
}

/// Checks a change against a departing folder, and returns what to do once it is decided. Called before every change of
/// a tree.
pub(super) fn check_before_change(tree: &TreeDraft<'_, '_>, change: &TreeChange) -> Decision<Guard> {
    let Some(departure) = tree.record.departure else { return Ok(Guard::Nothing) };
    let view = tree.bucket.draft.view();
    // Find the entry of a change that leaves no trace in the folders above it, and whether the change concerns the
    // entry's history.
    let (entry, changes_history) = match change {
        TreeChange::Transfer { .. } => return Ok(Guard::Nothing),
        TreeChange::MarkRevision { entry, .. }
        | TreeChange::SetModified { entry, .. }
        | TreeChange::RemoveRevision { entry, .. } => (Some(*entry), true),
        TreeChange::CreateLink { link } => (Some(link.entry), false),
        TreeChange::UpdateLink { link, .. } | TreeChange::RemoveLink { link } | TreeChange::CountDownload { link } => {
            (query::link(view, tree.space, *link)?.map(|link| link.entry), false)
        }
        other => (attachment::written_by(other), false),
    };
    let inside = match entry {
        Some(entry) => names_below(view, tree.space, departure.folder, entry)?.map(|_| entry),
        None => None,
    };
    Ok(match (departure.is_sealed, inside) {
        (true, Some(_)) => return Err(Refusal::FolderSealed.into()),
        (true, None) => Guard::Unchanged(Box::new(tree.find(&At::Entry(departure.folder))?.record)),
        (false, Some(entry)) if changes_history => Guard::Mark(entry),
        (false, _) => Guard::Nothing,
    })
}

pub(super) fn check_after_change(tree: &mut TreeDraft<'_, '_>, guard: Guard) -> Decision<()> {
    match guard {
        Guard::Nothing => Ok(()),
        Guard::Unchanged(before) => {
            let current = query::find(tree.bucket.draft.view(), tree.space, &At::Entry(before.id))?;
            if current.is_some_and(|current| current.record == *before) {
                Ok(())
            } else {
                Err(Refusal::FolderSealed.into())
            }
        }
        Guard::Mark(entry) => Ok(mark(tree, entry)?),
    }
}

pub(super) fn mark(tree: &mut TreeDraft<'_, '_>, entry: EntryId) -> Result<()> {
    let Some(mut file) = query::find(tree.bucket.draft.view(), tree.space, &At::Entry(entry))? else { return Ok(()) };
    let totals = file.record.totals();
    tree.update(&mut file, totals)
}
