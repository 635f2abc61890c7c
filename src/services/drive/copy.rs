//! Copies files and folders, for every protocol.
//!
//! - Inside one tree, a copy shares its data with the original, and one command makes it. `in_steps` copies a folder
//!   that is too large for one command.
//! - Between two trees, the `Copier` stores the bytes again. `across` uses it for a client's request, and a handover
//!   uses it for the drive of a user who is being deleted.
//!
//! A transfer is no such copy: it keeps every revision, and follows a source that is still changing (`transfer`).

mod across;
mod copier;
mod in_steps;

use onggi_cluster::ErrorKind;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::{At, TreeChange};
use onggi_cluster::metadata::tree::{self, TreePath};
use onggi_tasks::spawn;

use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::entries::Entry;
use crate::error::{Error, Result};
use crate::request_scope::in_request_scope;

pub use across::CrossTreeCopy;
pub(crate) use copier::{Copier, CopyPolicy};
pub(super) use in_steps::drop_hidden_copy;

impl DriveService {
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
