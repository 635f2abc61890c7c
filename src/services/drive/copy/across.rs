//! Copies or moves one entry from a tree or shared folder to another, for protocols in which the copy may replace a
//! file. A replaced file gets the current contents as a new revision. Anything else is left to `with_history`, except
//! for the temporary files of a save and before format level 4, where only the current contents are copied.
//! A copy that cannot be finished is rolled back.
//!
//! Invariant: the source of a move goes to the trash only when the copy is complete, and only if the source has not
//! changed since it was copied.

use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::TreePath;
use onggi_cluster::metadata::tree::command::{At, TreeChange, WriteMode};

use crate::access::credential_check::CredentialCheck;
use crate::drive::actor::Actor;
use crate::drive::copy::{Copier, CopyPolicy, Relocation, run_to_completion};
use crate::drive::entries::Entry;
use crate::drive::{DriveService, name};
use crate::error::{Error, Result};

const CONCURRENT_COPIES: usize = 8;

pub struct CrossTreeCopy {
    pub from: Actor,
    /// The file or folder to copy. A file is copied only while it still has this revision.
    pub source: Entry,
    pub to: Actor,
    pub path: TreePath,
    /// The write mode for a file. A folder always needs an unused name.
    pub mode: WriteMode,
    pub is_move: bool,
    /// Whether the copy is a temporary file or a backup that a program makes while it saves. It needs no history.
    pub is_temporary: bool,
}

impl CrossTreeCopy {
    fn copier<'a>(&'a self, drive: &'a DriveService) -> Copier<'a> {
        Copier { drive, from: &self.from, to: &self.to, policy: CopyPolicy::Strict, concurrency: CONCURRENT_COPIES }
    }
}

impl DriveService {
    /// Returns whether all nodes run a release that moves an entry's history to another tree.
    pub fn can_move_with_history(&self) -> bool {
        self.metadata.level() >= TreeChange::MOVE_ACROSS_LEVEL
    }

    /// Copies or moves an entry to another tree, and returns the copy.
    pub async fn copy_across(&self, request: CrossTreeCopy) -> Result<Entry> {
        let service = self.clone();
        run_to_completion(async move {
            if request.mode == WriteMode::Add && !request.is_temporary && service.can_move_with_history() {
                let CrossTreeCopy { from, source, to, path, is_move, .. } = request;
                let rev = source.record.file().map(|file| file.head.rev);
                let source = At::Entry(source.record.id);
                let request = Relocation { from, source, includes_trash: false, to, path, autorename: false, is_move };
                return Box::pin(service.relocate_with_history(&request, rev)).await;
            }
            match request.source.record.file() {
                Some(file) => service.copy_file_across(&request, file.head.rev).await,
                None => service.copy_folder_across(&request).await,
            }
        })
        .await
    }

    async fn copy_file_across(&self, request: &CrossTreeCopy, rev: u64) -> Result<Entry> {
        let file = self.file(&request.from, At::Entry(request.source.record.id), None).await?;
        if file.revision.rev != rev {
            return Err(Error::Refused(Refusal::StaleRevision { head: file.revision.rev }));
        }
        let copy = request.copier(self).copy_file(&file, request.path.clone(), request.mode.clone()).await?;
        match self.trash_source_if_move(request, rev).await {
            // A file that got a new revision keeps it, with the old one in its history.
            Err(error @ Error::Refused(_)) if request.mode == WriteMode::Add => {
                Err(self.roll_back_copy(&request.to, copy.record.id, None, error).await)
            }
            trashed => trashed.map(|()| copy),
        }
    }

    async fn copy_folder_across(&self, request: &CrossTreeCopy) -> Result<Entry> {
        let CrossTreeCopy { from, source, to, path, .. } = request;
        let listing = self.whole_folder(from, At::Entry(source.record.id), Vec::new()).await?;
        let folder = listing.entry.record.folder().ok_or(Error::Refused(Refusal::NotAFolder))?;
        self.check_space(to, Some(folder.totals.bytes)).await?;
        let top = self.create_folder(to, path.clone(), false).await?.record.id;
        let filled = async {
            request.copier(self).copy_members(&listing.members, &name::path_text(path), &|_bytes| {}).await?;
            // If the copy was moved or replaced meanwhile, the files are not all in one place.
            let copy = self.entry(to, At::Path(path.clone())).await?;
            if copy.record.id == top { Ok(copy) } else { Err(Error::Refused(Refusal::ParentGone)) }
        };
        let copy = match filled.await {
            Ok(copy) => copy,
            Err(error) => return Err(self.roll_back_copy(to, top, None, error).await),
        };
        match self.trash_source_if_move(request, folder.subtree_seq).await {
            Err(error @ Error::Refused(_)) => Err(self.roll_back_copy(to, top, None, error).await),
            // After other errors the source may already be in the trash, so the copy is kept.
            trashed => trashed.map(|()| copy),
        }
    }

    async fn trash_source_if_move(&self, request: &CrossTreeCopy, expected_rev: u64) -> Result<()> {
        if !request.is_move {
            return Ok(());
        }
        match self.trash_entry(&request.from, At::Entry(request.source.record.id), Some(expected_rev)).await {
            // Another request has already removed the source, perhaps a retry by the same client.
            Err(Error::Refused(Refusal::NoSuchEntry)) => Ok(()),
            trashed => trashed.map(drop),
        }
    }

    /// Moves an unfinished copy to the trash, unless it has another revision than `expected_rev`. Returns `cause`.
    pub(super) async fn roll_back_copy(
        &self,
        actor: &Actor,
        copy: EntryId,
        expected_rev: Option<u64>,
        cause: Error,
    ) -> Error {
        // The rollback is not rechecked, because the cause may be that the request's credentials were revoked.
        let mut actor = actor.clone();
        actor.principal.credential_check = CredentialCheck::none();
        if let Err(error) = self.trash_entry(&actor, At::Entry(copy), expected_rev).await {
            tracing::info!(%error, "a copy to another drive has failed, and stays as far as it came");
        }
        cause
    }
}
