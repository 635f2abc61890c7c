//! Decides the steps of a move or copy to another tree (docs/internals/transfer.md).
//! Cost: linear in the depth for each outgoing move, `MOVES_MAX` at most. Nothing is read here for a tree without one.
//! Invariant: the source goes to the trash only if nothing in it has changed since it was compared with its copy.

use crate::apply::Decision;
use crate::error::Result;
use crate::id::EntryId;
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::copy::link_copy;
use crate::tree::apply::draft::{TreeDraft, changed};
use crate::tree::apply::leftovers::trash_or_delete;
use crate::tree::apply::trash::{free_place, movable};
use crate::tree::apply::{brake, departure, transfer};
use crate::tree::command::{At, AutoRename, TreeChange};
use crate::tree::moves::{MoveAcrossStep, OutgoingMove};
use crate::tree::transfer::{TransferRun, names_below};
use crate::tree::{CopyRecord, EntryName, FormerPlace, PathSize, query};

/// The most moves out of one tree at the same time.
const MOVES_MAX: usize = 64;
/// A move that has not been renewed for this long was abandoned.
const IDLE_MS_MAX: u64 = 5 * 60_000;

pub(super) fn step(tree: &mut TreeDraft<'_, '_>, id: u64, step: &MoveAcrossStep) -> Decision<Outcome> {
    let renewed_ms = tree.time_ms();
    match step {
        MoveAcrossStep::BeginMove { entry } => {
            if tree.record.moves.len() >= MOVES_MAX {
                return Err(Refusal::TooManyTransfers.into());
            }
            tree.record.moves.push(OutgoingMove { id, entry: *entry, renewed_ms });
        }
        MoveAcrossStep::RenewMove => {
            let outgoing = tree.record.moves.iter_mut().find(|outgoing| outgoing.id == id);
            outgoing.ok_or(Refusal::StaleTransfer)?.renewed_ms = renewed_ms;
        }
        MoveAcrossStep::CancelMove => tree.record.moves.retain(|outgoing| outgoing.id != id),
        MoveAcrossStep::TrashSource { entry, seq } => {
            if !tree.record.moves.iter().any(|outgoing| outgoing.id == id && outgoing.entry == *entry) {
                return Err(Refusal::StaleTransfer.into());
            }
            let source = movable(tree, &At::Entry(*entry))?;
            let head = source.record.last_change();
            if head != *seq {
                return Err(Refusal::StaleRevision { head }.into());
            }
            brake::check_not_held(tree)?;
            tree.record.moves.retain(|outgoing| outgoing.id != id);
            return trash_or_delete(tree, source);
        }
        MoveAcrossStep::PlaceCopy { copy, is_file, totals, to, rename } => {
            let copy = transfer::claim(tree, TransferRun { transfer: id, number: 0 }, *copy)?;
            let top = copy.folder.folder().filter(|top| totals.is_none_or(|totals| top.totals == totals));
            // Later revisions must have greater numbers than those that arrive.
            tree.record.seq = tree.record.seq.max(top.ok_or(Refusal::SizeMismatch)?.subtree_seq);
            let copy_id = copy.folder.id;
            if *is_file {
                return place_file(tree, copy_id, to, rename.as_ref());
            }
            let copy = CopyRecord { to: to.clone(), rename: rename.clone(), ..copy };
            tree.bucket.draft.put(tree.space.copy(copy_id), &copy);
            return link_copy(tree, copy_id);
        }
    }
    Ok(Outcome::Done)
}

/// Moves the only file of a hidden copy to its place, and deletes the copy.
fn place_file(
    tree: &mut TreeDraft<'_, '_>,
    copy: EntryId,
    to: &[EntryName],
    rename: Option<&AutoRename>,
) -> Decision<Outcome> {
    let mut children = query::named_children(tree.bucket.draft.view(), tree.space, copy, &[], 2)?.into_iter();
    let (Some((hidden_name, file)), None) = (children.next(), children.next()) else {
        return Err(Refusal::SizeMismatch.into());
    };
    if file.is_folder() {
        return Err(Refusal::NotAFile.into());
    }
    let (route, name) = free_place(tree, to, rename)?;
    tree.unlink(copy, &hidden_name, false);
    tree.bucket.draft.delete(tree.space.copy(copy));
    tree.count_files(file.totals(), 1);
    // The file keeps its date of creation, but a rewind to an earlier time must not find it here.
    tree.record_former_place(file.id, FormerPlace::Trash, tree.record.seq + 1)?;
    Ok(changed(tree.attach_entry(&route, &name, file, Some(PathSize::default()))?))
}

/// Forgets abandoned moves. Called before every change of a tree.
pub(super) fn forget_abandoned(tree: &mut TreeDraft<'_, '_>) {
    let now_ms = tree.time_ms();
    tree.record.moves.retain(|outgoing| now_ms.saturating_sub(outgoing.renewed_ms) <= IDLE_MS_MAX);
}

/// Marks an entry as changed if it is being moved, and the change that was just decided leaves no other trace.
pub(super) fn mark_if_outgoing(tree: &mut TreeDraft<'_, '_>, change: &TreeChange) -> Result<()> {
    let (TreeChange::MarkRevision { entry, .. }
    | TreeChange::SetModified { entry, .. }
    | TreeChange::RemoveRevision { entry, .. }
    | TreeChange::SetDav { entry, .. }
    | TreeChange::Comment { file: entry, .. }) = change
    else {
        return Ok(());
    };
    for outgoing in tree.record.moves.clone() {
        if names_below(tree.bucket.draft.view(), tree.space, outgoing.entry, *entry)?.is_some() {
            return departure::mark(tree, *entry);
        }
    }
    Ok(())
}
