//! Share links: create, change, revoke, count downloads.

use crate::apply::Decision;
use crate::id::LinkId;
use crate::outcome::{Outcome, Refusal};
use crate::tree::LinkRecord;
use crate::tree::apply::draft::TreeDraft;
use crate::tree::command::{At, LinkUpdate};

/// Creates a share link. It replaces a link with the same id, so that the command can be repeated.
pub(crate) fn create(tree: &mut TreeDraft<'_, '_>, link: &LinkRecord) -> Decision<Outcome> {
    tree.find(&At::Entry(link.entry))?;
    let record =
        LinkRecord { created_ms: tree.time_ms(), created_by: tree.author.clone(), downloads: 0, ..link.clone() };
    tree.bucket.draft.put(tree.space.link(link.link), &record);
    Ok(Outcome::Done)
}

pub(crate) fn update(tree: &mut TreeDraft<'_, '_>, link: LinkId, update: &LinkUpdate) -> Decision<Outcome> {
    let mut record = existing_link(tree, link)?;
    if let Some(expires_ms) = update.expires_ms {
        record.expires_ms = expires_ms;
    }
    if let Some(password) = &update.password {
        record.password.clone_from(password);
    }
    if let Some(downloads_max) = update.downloads_max {
        record.downloads_max = downloads_max;
    }
    tree.bucket.draft.put(tree.space.link(link), &record);
    Ok(Outcome::Done)
}

pub(crate) fn remove(tree: &mut TreeDraft<'_, '_>, link: LinkId) -> Decision<Outcome> {
    existing_link(tree, link)?;
    tree.bucket.draft.delete(tree.space.link(link));
    Ok(Outcome::Done)
}

/// Counts a download. It is decided in `apply`, so that the last allowed download is granted only once.
pub(crate) fn count_download(tree: &mut TreeDraft<'_, '_>, link: LinkId) -> Decision<Outcome> {
    let mut record = existing_link(tree, link)?;
    let is_expired = record.expires_ms.is_some_and(|expires_ms| expires_ms <= tree.time_ms());
    let is_used_up = record.downloads_max.is_some_and(|downloads_max| record.downloads >= downloads_max);
    if is_expired || is_used_up {
        return Err(Refusal::LinkExpired.into());
    }
    record.downloads += 1;
    tree.bucket.draft.put(tree.space.link(link), &record);
    Ok(Outcome::Done)
}

fn existing_link(tree: &TreeDraft<'_, '_>, link: LinkId) -> Decision<LinkRecord> {
    Ok(tree.bucket.draft.get(&tree.space.link(link))?.ok_or(Refusal::NoSuchLink)?)
}
