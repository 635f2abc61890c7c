//! Changes whose paths begin at an entry instead of the root. The caller need not know the entry's path, which may
//! change before the command is decided. Other regions use them, as do writes of new contents to a file.
//! Invariant: a change that was planned for an entry is refused if that entry has changed since.

use crate::apply::Decision;
use crate::id::EntryId;
use crate::outcome::Refusal;
use crate::tree::apply::draft::TreeDraft;
use crate::tree::command::{At, Below, KeptRevision, TreeChange};
use crate::tree::query;

pub(crate) fn check(tree: &TreeDraft<'_, '_>, below: &Below) -> Decision<()> {
    let Some(seen) = below.seen else { return Ok(()) };
    let head = tree.find(&At::Entry(seen.entry))?.record.changed_seq;
    if head == seen.changed_seq { Ok(()) } else { Err(Refusal::StaleRevision { head }.into()) }
}

pub(crate) fn kept_revision_copy(kept: &KeptRevision) -> TreeChange {
    let from = At::Entry(kept.entry);
    let rename = kept.rename.clone();
    TreeChange::Copy { from, rev: Some(kept.rev), to: vec![rename.name(1)], rename: Some(rename) }
}

/// Returns the same change with paths from the root.
pub(crate) fn with_root_paths(tree: &TreeDraft<'_, '_>, folder: EntryId, change: &TreeChange) -> Decision<TreeChange> {
    let above = query::path_to(tree.bucket.draft.view(), tree.space, folder)?.ok_or(Refusal::NoSuchEntry)?;
    let mut rooted = change.clone();
    let path = match &mut rooted {
        TreeChange::PutFile(put) => Some(&mut put.path),
        TreeChange::FinishSession(finish) => Some(&mut finish.path),
        TreeChange::CreateFolder { path, .. } => Some(path),
        TreeChange::Move { to, .. } | TreeChange::Copy { to, .. } => Some(to),
        TreeChange::Untrash { to, .. } => to.as_mut(),
        _ => None,
    };
    if let Some(path) = path {
        path.splice(0..0, above);
    }
    Ok(rooted)
}
