//! Copies files and folders, and moves them to other drives, for every protocol.
//!
//! - Inside one tree, a copy shares its data with the original, and one command makes it. `in_steps` copies a folder
//!   that is too large for one command.
//! - Between two drives or shared folders, the bytes are stored again. `with_history` moves or copies an entry with its
//!   revisions, as a transfer does.
//! - The `Copier` stores only the current contents. `across` uses it to replace a file, and a handover uses it for the
//!   drive of a user who is being deleted.

mod across;
mod copier;
mod in_steps;
mod with_history;

use onggi_cluster::ErrorKind;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::{At, TreeChange};
use onggi_cluster::metadata::tree::{self, TreePath};
use onggi_tasks::spawn;

use crate::drive::DriveService;
use crate::drive::actor::{Actor, RenameReason};
use crate::drive::entries::Entry;
use crate::error::{Error, Result};
use crate::request_scope::in_request_scope;

pub use across::CrossTreeCopy;
pub(crate) use copier::{Copier, CopyPolicy};
pub(super) use in_steps::drop_hidden_copy;

/// A request to move or copy an entry, inside one drive or shared folder or between two.
pub struct Relocation {
    pub from: Actor,
    pub source: At,
    /// Whether a source that is given by its id may be in the trash. A sync client may have deleted it already.
    pub includes_trash: bool,
    pub to: Actor,
    pub path: TreePath,
    pub autorename: bool,
    pub is_move: bool,
}

impl DriveService {
    /// Moves or copies an entry, and returns it at its new place.
    pub async fn relocate(&self, request: Relocation) -> Result<Entry> {
        if request.from.is_in_same_place(&request.to) {
            let Relocation { from: actor, source, path, autorename, .. } = &request;
            if !request.is_move {
                return self.copy_entry(actor, source.clone(), None, path.clone(), *autorename).await;
            }
            match self.move_entry(actor, source.clone(), path.clone(), *autorename).await {
                Err(Error::Refused(Refusal::NoSuchEntry)) if request.includes_trash => {}
                moved => return moved,
            }
            let found = self.source(&request, source.clone()).await?;
            let item = self.trash_item(actor, found.trashed.ok_or(Error::Vanished)?).await?;
            // An entry inside a deleted folder cannot be restored by itself, so it is copied.
            if item.entry.id == found.record.id {
                let rename = if *autorename {
                    actor.auto_rename(path, RenameReason::Numbered, item.entry.is_folder())
                } else {
                    None
                };
                let restore = TreeChange::Untrash { trashed: item.seq, to: Some(path.clone()), rename };
                return self.change_entry(actor, restore).await.map(Entry::from);
            }
        }
        self.metadata.require_level(TreeChange::MOVE_ACROSS_LEVEL).await?;
        let service = self.clone();
        run_to_completion(async move { service.relocate_with_history(&request, None).await }).await
    }

    /// Copies a file or folder inside one tree. `rev` selects a revision of a file other than the head.
    pub async fn copy_entry(
        &self,
        actor: &Actor,
        from: At,
        rev: Option<u64>,
        to: TreePath,
        autorename: bool,
    ) -> Result<Entry> {
        let rename = self.rename_for(actor, &from, &to, autorename).await?;
        let copy = TreeChange::Copy { from: from.clone(), rev, to: to.clone(), rename: rename.clone() };
        match self.change_entry(actor, copy).await {
            Err(Error::Refused(Refusal::TooManyEntries { .. })) if actor.has_whole_tree() => {
                let owner = self.as_owner(actor.clone(), tree::MemberRole::Editor).await?;
                let service = self.clone();
                run_to_completion(async move { service.copy_in_steps(&owner, from, to, rename).await }).await
            }
            copied => copied.map(Entry::from),
        }
    }
}

/// Runs a copy in its own task, so that it finishes even if the caller is dropped. Connections that wait for a long time
/// often break.
async fn run_to_completion(copy: impl Future<Output = Result<Entry>> + Send + 'static) -> Result<Entry> {
    let finished = spawn(in_request_scope(copy)).await;
    finished.map_err(|panic| onggi_cluster::Error::caused_by(ErrorKind::Internal, "copy a file or folder", panic))?
}
