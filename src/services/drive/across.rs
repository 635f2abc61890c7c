//! Copies and moves from one tree or shared folder to another. Trees share no data, so the bytes are read and stored
//! again. A copy that cannot be finished is rolled back.
//!
//! Invariant: the source of a move goes to the trash only when the copy is complete, and only if the source has not
//! changed since it was copied.

use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::TreePath;
use onggi_cluster::metadata::tree::command::{At, WriteMode};
use onggi_storage_engine::env::spawn;

use crate::access::standing;
use crate::drive::actor::Actor;
use crate::drive::attributes::Attributes;
use crate::drive::entries::Entry;
use crate::drive::new_file::{FileClaims, FileTarget};
use crate::drive::revisions::StoredFile;
use crate::drive::whole_folder::Member;
use crate::drive::{DriveService, name};
use crate::error::{Error, Result};

const FILES_AT_ONCE: usize = 8;

pub struct CrossTreeCopy {
    pub from: Actor,
    /// The file or folder to copy. A file is copied only while it still has this revision.
    pub source: Entry,
    pub to: Actor,
    pub path: TreePath,
    /// The write mode for a file. A folder always needs an unused name.
    pub mode: WriteMode,
    pub is_move: bool,
}

/// Runs `run` in its own task, so that it finishes even if the caller is dropped. Connections that wait for a long time
/// often break.
async fn run_to_completion<T: Send + 'static>(run: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    spawn(standing::in_request_scope(run)).await.map_err(|panic| {
        onggi_cluster::Error::caused_by(onggi_cluster::ErrorKind::Internal, "copy to another drive", panic)
    })?
}

impl DriveService {
    /// Copies or moves an entry to another tree, and returns the copy. The copy has the current revisions, with their
    /// times and attributes.
    pub async fn copy_across(&self, crossing: CrossTreeCopy) -> Result<Entry> {
        let service = self.clone();
        run_to_completion(async move {
            match crossing.source.record.file() {
                Some(file) => service.copy_file_across(&crossing, file.head.rev).await,
                None => service.copy_folder_across(&crossing).await,
            }
        })
        .await
    }

    async fn copy_file_across(&self, crossing: &CrossTreeCopy, rev: u64) -> Result<Entry> {
        let file = self.file(&crossing.from, At::Entry(crossing.source.record.id), None).await?;
        if file.revision.rev != rev {
            return Err(Error::Refused(Refusal::StaleRevision { head: file.revision.rev }));
        }
        let copy = self.store_copy(&file, &crossing.to, crossing.path.clone(), crossing.mode.clone()).await?;
        match self.trash_source_if_move(crossing, rev).await {
            // A file that got a new revision keeps it, with the old one in its history.
            Err(error @ Error::Refused(_)) if crossing.mode == WriteMode::Add => {
                Err(self.roll_back_copy(&crossing.to, copy.record.id, error).await)
            }
            left => left.map(|()| copy),
        }
    }

    async fn copy_folder_across(&self, crossing: &CrossTreeCopy) -> Result<Entry> {
        let CrossTreeCopy { from, source, to, path, .. } = crossing;
        let whole = self.whole_folder(from, At::Entry(source.record.id), Vec::new()).await?;
        let folder = whole.entry.record.folder().ok_or(Error::Refused(Refusal::NotAFolder))?;
        self.check_space(to, Some(folder.totals.bytes)).await?;
        let top = self.create_folder(to, path.clone(), false).await?.record.id;
        let filled = async {
            let members = stream::iter(0..whole.members.len()).map(Ok);
            members
                .try_for_each_concurrent(FILES_AT_ONCE, |at| self.copy_member_across(crossing, &whole.members[at]))
                .await?;
            // If the copy was moved or replaced meanwhile, the files are not all in one place.
            let copy = self.entry(to, At::Path(path.clone())).await?;
            if copy.record.id == top { Ok(copy) } else { Err(Error::Refused(Refusal::ParentGone)) }
        };
        let copy = match filled.await {
            Ok(copy) => copy,
            Err(error) => return Err(self.roll_back_copy(to, top, error).await),
        };
        match self.trash_source_if_move(crossing, folder.subtree_seq).await {
            Err(error @ Error::Refused(_)) => Err(self.roll_back_copy(to, top, error).await),
            // After other errors the source may already be in the trash, so the copy is kept.
            left => left.map(|()| copy),
        }
    }

    async fn copy_member_across(&self, crossing: &CrossTreeCopy, member: &Member) -> Result<()> {
        let path = name::tree_path(&format!("{}/{}", name::path_text(&crossing.path), member.path))?;
        let Some(file) = member.file else {
            return match self.create_folder(&crossing.to, path, false).await {
                // The concurrent copy of a file inside it has already created the folder.
                Err(Error::Refused(Refusal::EntryExists { is_folder: true, .. })) => Ok(()),
                made => made.map(drop),
            };
        };
        let file = self.file(&crossing.from, At::Entry(file.entry), None).await?;
        self.store_copy(&file, &crossing.to, path, WriteMode::Add).await.map(drop)
    }

    async fn store_copy(&self, file: &StoredFile, to: &Actor, path: TreePath, mode: WriteMode) -> Result<Entry> {
        let revision = &file.revision;
        let target = FileTarget {
            path,
            revises: None,
            mode,
            autorename: false,
            client_modified_ms: Some(revision.client_modified_ms.unwrap_or(revision.modified_ms)),
            media_type: revision.headers.content_type.clone(),
            attributes: Attributes::from_revision(revision),
        };
        let claims = FileClaims { bytes: Some(revision.bytes), content_hash: revision.content_hash, md5: None };
        let pieces = self.read_file(file, 0..revision.bytes).await?.into_pieces();
        Ok(self.put_file(to, target, claims, pieces).await.map_err(Error::into_source_error)?.into())
    }

    async fn trash_source_if_move(&self, crossing: &CrossTreeCopy, state: u64) -> Result<()> {
        if !crossing.is_move {
            return Ok(());
        }
        match self.trash_entry(&crossing.from, At::Entry(crossing.source.record.id), Some(state)).await {
            // Another request has already removed the source, perhaps a retry by the same client.
            Err(Error::Refused(Refusal::NoSuchEntry)) => Ok(()),
            trashed => trashed.map(drop),
        }
    }

    /// Moves an unfinished copy to the trash, and returns `cause`.
    async fn roll_back_copy(&self, actor: &Actor, copy: EntryId, cause: Error) -> Error {
        // Use a new scope without rechecks, because the cause may be that the request's credentials were revoked.
        if let Err(error) = standing::scope_request(self.trash_entry(actor, At::Entry(copy), None)).await {
            tracing::info!(%error, "a copy to another drive has failed, and stays as far as it came");
        }
        cause
    }
}
