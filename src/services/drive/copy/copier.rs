//! Copies files and folders from one tree to another. Trees share no data, so the bytes are read and stored again. A
//! copy has the current revision of each file, with its time and attributes.

use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::{At, WriteMode};
use onggi_cluster::metadata::tree::query::Walked;
use onggi_cluster::metadata::tree::{RevisionRecord, TreePath};

use crate::drive::actor::Actor;
use crate::drive::attributes::Attributes;
use crate::drive::entries::Entry;
use crate::drive::feed::Item;
use crate::drive::new_file::{FileClaims, FileTarget};
use crate::drive::revisions::StoredFile;
use crate::drive::whole_folder::{Member, PinnedFile};
use crate::drive::{DriveService, name};
use crate::error::{Error, Result};

/// The number of entries per read of a whole drive.
const PAGE: usize = 1_000;
/// How often the copy of a whole drive catches up with its changes, before it gives up.
const CATCH_UPS_MAX: usize = 100;

/// What a copier does with a file that it cannot store as it is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CopyPolicy {
    /// The copy fails, and the client decides what to do.
    Strict,
    /// The copy continues an earlier attempt, and has no client to ask. A file that is already there is skipped, and a
    /// file whose name is taken gets another one.
    Resume,
}

pub(crate) struct Copier<'a> {
    pub drive: &'a DriveService,
    pub from: &'a Actor,
    pub to: &'a Actor,
    pub policy: CopyPolicy,
    /// The number of entries that are copied concurrently, so that small files share a disk sync.
    pub concurrency: usize,
}

impl Copier<'_> {
    /// Copies a whole drive of any size into `folder`, which it creates. It calls `on_file` with the size of each file
    /// that has arrived. It then follows the changes until there are none, so an entry that changes may be copied twice.
    pub async fn copy_drive(&self, folder: &str, on_file: &(dyn Fn(u64) + Sync)) -> Result<()> {
        self.ensure_folder(name::tree_path(folder)?).await?;
        let mut page = self.drive.list(self.from, At::Entry(EntryId::ROOT), true, PAGE).await?;
        let mut catch_ups = 0;
        while catch_ups < CATCH_UPS_MAX {
            let mut members = Vec::new();
            for item in page.items {
                if let Item::Entry(Entry { path, record }) = item {
                    members.push(Member::from(Walked { path: path.trim_start_matches('/').to_owned(), record }));
                }
            }
            self.copy_members(&members, folder, on_file).await?;
            catch_ups += usize::from(!page.has_more);
            page = self.drive.next_page(self.from, page.next, PAGE).await?;
            if catch_ups > 0 && page.items.is_empty() && !page.has_more {
                return Ok(());
            }
        }
        let context = "the drive keeps changing while it is copied: try again";
        Err(onggi_cluster::Error::new(onggi_cluster::ErrorKind::Unavailable, context).into())
    }

    /// Copies the members of a folder to the same paths below `folder`. It calls `on_file` with the size of each file
    /// that has arrived.
    pub async fn copy_members(&self, members: &[Member], folder: &str, on_file: &(dyn Fn(u64) + Sync)) -> Result<()> {
        let indexes = stream::iter(0..members.len()).map(Ok);
        indexes.try_for_each_concurrent(self.concurrency, |at| self.copy_member(&members[at], folder, on_file)).await
    }

    async fn copy_member(&self, member: &Member, folder: &str, on_file: &(dyn Fn(u64) + Sync)) -> Result<()> {
        let path = name::tree_path(&format!("{folder}/{}", member.path))?;
        let Some(listed) = member.file else { return self.ensure_folder(path).await };
        let file = self.source_file(listed).await?;
        let is_copied = self.policy == CopyPolicy::Resume && self.has_content_at(&path, &file.revision).await?;
        if !is_copied {
            self.copy_file(&file, path, WriteMode::Add).await?;
        }
        on_file(listed.bytes);
        Ok(())
    }

    /// Returns the current revision of a listed file.
    async fn source_file(&self, listed: PinnedFile) -> Result<StoredFile> {
        match self.drive.file(self.from, At::Entry(listed.entry), None).await {
            // Somebody has deleted the file since the listing. A file in the trash is found by its revision.
            Err(Error::Refused(Refusal::NoSuchEntry)) if self.policy == CopyPolicy::Resume => {
                self.drive.file(self.from, At::Entry(listed.entry), Some(listed.rev)).await
            }
            found => found,
        }
    }

    async fn ensure_folder(&self, path: TreePath) -> Result<()> {
        match self.drive.create_folder(self.to, path, false).await {
            // An earlier attempt may have created the folder, or the concurrent copy of an entry inside it.
            Ok(_) | Err(Error::Refused(Refusal::EntryExists { is_folder: true, .. })) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns whether the target has a file at `path` with the same bytes as `revision`, and has not lost them.
    async fn has_content_at(&self, path: &TreePath, revision: &RevisionRecord) -> Result<bool> {
        let there = match self.drive.entry(self.to, At::Path(path.clone())).await {
            Err(Error::Refused(Refusal::NoSuchEntry)) => return Ok(false),
            found => found?,
        };
        let Some(head) = there.record.file().map(|file| &file.head) else { return Ok(false) };
        let is_same =
            head.bytes == revision.bytes && head.content_hash.is_some() && head.content_hash == revision.content_hash;
        Ok(is_same && self.drive.is_intact(self.to, head).await)
    }

    /// Stores a file at `path` in the target, and returns the copy.
    pub async fn copy_file(&self, file: &StoredFile, path: TreePath, mode: WriteMode) -> Result<Entry> {
        let revision = &file.revision;
        // S3 stores longer media types than `put_file` accepts. The drive ignores such a type, so the copy has none.
        let media_type = revision.headers.content_type.clone().filter(|text| name::MEDIA_TYPE.check(text).is_ok());
        let target = FileTarget {
            path,
            revises: None,
            mode,
            autorename: self.policy == CopyPolicy::Resume,
            client_modified_ms: Some(revision.client_modified_ms.unwrap_or(revision.modified_ms)),
            media_type,
            attributes: Attributes::from_revision(revision),
        };
        let claims = FileClaims { bytes: Some(revision.bytes), content_hash: revision.content_hash, md5: None };
        let pieces = self.drive.read_file(file, 0..revision.bytes).await?.into_pieces();
        let stored = self.drive.put_file(self.to, target, claims, pieces).await;
        stored.map(Entry::from).map_err(Error::into_source_error)
    }
}
