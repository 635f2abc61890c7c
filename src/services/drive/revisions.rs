//! Revisions of a file: lists, restores, marks and deletes them. A file in the trash is found by its old path.

use std::ops::Range;

use onggi_cluster::id::{EntryId, OwnerKey};
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::object::Content;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::{At, TreeChange};
use onggi_cluster::metadata::tree::query::as_bucket;
use onggi_cluster::metadata::tree::{self, EntryKind, PlaceRecord, RevisionRecord, TreePath};
use onggi_cluster::metadata::upload;
use onggi_cluster::metadata::view::MetadataView;

use crate::drive::DriveService;
use crate::drive::actor::{Actor, TreeScope};
use crate::drive::entries::Entry;
use crate::drive::name::{self, REVISION_LABEL};
use crate::error::{Error, Result};
use crate::objects::content_reader::{ObjectBytes, StoredContent};

/// The number of recent trash items that are searched for a path.
const TRASH_ITEMS: usize = 1000;

/// Revisions of a file, newest first.
#[derive(Clone, Debug)]
pub struct Revisions {
    pub file: KnownFile,
    pub revisions: Vec<RevisionRecord>,
    pub has_more: bool,
}

/// A file that exists or is in the trash.
#[derive(Clone, Debug)]
pub struct KnownFile {
    /// The entry, with its present or last path.
    pub entry: Entry,
    pub head: RevisionRecord,
    /// Number of its item in the trash.
    pub trashed: Option<u64>,
}

impl DriveService {
    /// Returns at most `limit` revisions, and only those before `before_rev` if it is given.
    pub async fn revisions(&self, actor: &Actor, at: At, before_rev: Option<u64>, limit: usize) -> Result<Revisions> {
        let found = self
            .read_within(actor, move |view, scope| {
                if !scope.can_edit() {
                    return Ok(Err(Refusal::RoleForbids));
                }
                let file = match find_file_or_trashed(view, scope, &at)? {
                    Ok(file) => file,
                    Err(refusal) => return Ok(Err(refusal)),
                };
                let with_head = before_rev.is_none_or(|before| before > file.head.rev);
                let mut revisions: Vec<RevisionRecord> = with_head.then(|| file.head.clone()).into_iter().collect();
                let rest = (limit + 1).saturating_sub(revisions.len());
                revisions.extend(tree::query::revisions(view, scope.tree, file.entry.record.id, before_rev, rest)?);
                let has_more = revisions.len() > limit;
                revisions.truncate(limit);
                Ok(Ok(Revisions { file, revisions, has_more }))
            })
            .await?;
        found.map_err(Error::Refused)
    }

    /// Returns the stored path of a trash item that was deleted from `path`, if it is among the newest `TRASH_ITEMS`
    /// items.
    pub async fn find_trashed_path(&self, actor: &Actor, path: TreePath) -> Result<Option<String>> {
        let sought = name::folded(&name::path_text(&path));
        let found = self.read(actor, |view, tree| tree::query::trash(view, tree, None, TRASH_ITEMS)).await?;
        Ok(found.into_iter().map(|item| item.path).find(|path| name::folded(path) == sought))
    }

    /// Creates a revision with the content of an old one. A file in the trash is restored to its old path.
    pub async fn restore(&self, actor: &Actor, at: At, rev: u64) -> Result<Entry> {
        let found = self
            .read_within(actor, move |view, scope| {
                let file = match find_file_or_trashed(view, scope, &at)? {
                    Ok(file) => file,
                    Err(refusal) => return Ok(Err(refusal)),
                };
                // The revision is checked before anything is restored.
                let exists = tree::query::revision(view, scope.tree, &file.entry.record, rev)?.is_some();
                Ok(if exists { Ok(file) } else { Err(Refusal::NoSuchRevision) })
            })
            .await?;
        let KnownFile { entry, head, trashed } = found.map_err(Error::Refused)?;
        if let Some(trashed) = trashed {
            let restored = self.untrash(actor, trashed, None).await?;
            if rev == head.rev {
                return Ok(restored);
            }
        }
        self.change_entry(actor, TreeChange::Restore { entry: entry.record.id, rev }).await.map(Entry::from)
    }

    pub async fn mark_revision(
        &self,
        actor: &Actor,
        at: At,
        rev: u64,
        keep: Option<bool>,
        label: Option<String>,
    ) -> Result<RevisionRecord> {
        label.as_deref().map_or(Ok(()), |label| REVISION_LABEL.check(label))?;
        let entry = self.entry(actor, at).await?.record.id;
        self.change(actor, TreeChange::MarkRevision { entry, rev, keep, label }).await?;
        self.revision(actor, entry, rev).await
    }

    /// Deletes a revision permanently.
    pub async fn remove_revision(&self, actor: &Actor, entry: EntryId, rev: u64) -> Result<Entry> {
        self.change_entry(actor, TreeChange::RemoveRevision { entry, rev }).await.map(Entry::from)
    }

    pub async fn revision(&self, actor: &Actor, entry: EntryId, rev: u64) -> Result<RevisionRecord> {
        let found = self
            .read(actor, move |view, tree| match tree::query::find(view, tree, &At::Entry(entry))? {
                Some(found) => tree::query::revision(view, tree, &found.record, rev),
                None => Ok(None),
            })
            .await?;
        found.ok_or(Error::Refused(Refusal::NoSuchRevision))
    }
}

/// Returns the existing file or, if `at` is a path, the one that was last deleted from there.
pub(super) fn find_file_or_trashed(
    view: &dyn MetadataView,
    scope: &TreeScope,
    at: &At,
) -> onggi_cluster::Result<Result<KnownFile, Refusal>> {
    let (entry, trashed) = match (scope.find(view, at)?, at) {
        (Some(entry), _) => (entry, None),
        (None, At::Path(path)) if scope.can_edit() => {
            let last = as_bucket::file_at(view, scope.tree, &scope.tree_path(path))?;
            let Some(item) = last.and_then(|at| at.trashed) else { return Ok(Err(Refusal::NoSuchEntry)) };
            (Entry { path: scope.visible_path(item.path), record: item.entry }, Some(item.seq))
        }
        (None, _) => return Ok(Err(Refusal::NoSuchEntry)),
    };
    Ok(match &entry.record.kind {
        EntryKind::File(file) => Ok(KnownFile { head: file.head.clone(), entry, trashed }),
        EntryKind::Folder(_) => Err(Refusal::NotAFile),
    })
}

// Reading a stored revision of a file.

/// A revision that an actor may read.
#[derive(Clone, Debug)]
pub struct StoredFile {
    pub entry: Entry,
    pub revision: RevisionRecord,
    pub(super) tree: TreeSpace,
    pub(super) content: StoredContent,
}

impl DriveService {
    /// Returns the head, or the revision `rev`.
    pub async fn file(&self, actor: &Actor, at: At, rev: Option<u64>) -> Result<StoredFile> {
        let owner = actor.principal.owner_key();
        let found = self
            .read_within(actor, move |view, scope| {
                let file = match find_file_or_trashed(view, scope, &at)? {
                    // A file in the trash is only returned if the request names a revision.
                    Ok(file) if file.trashed.is_some() && rev.is_none() => return Ok(Err(Refusal::NoSuchEntry)),
                    Ok(file) => file,
                    Err(refusal) => return Ok(Err(refusal)),
                };
                let rev = rev.unwrap_or(file.head.rev);
                if rev != file.head.rev && !scope.can_edit() {
                    return Ok(Err(Refusal::RoleForbids));
                }
                let Some(revision) = tree::query::revision(view, scope.tree, &file.entry.record, rev)? else {
                    return Ok(Err(Refusal::NoSuchRevision));
                };
                let content = stored_content(view, owner, &revision)?;
                Ok(Ok(StoredFile { entry: file.entry, revision, tree: scope.tree, content }))
            })
            .await?;
        found.map_err(Error::Refused)
    }

    /// Returns a file of the actor's own tree, even if it is in the trash or in a deleted folder. The returned path
    /// consists only of the file's name.
    pub async fn file_including_trash(&self, actor: &Actor, entry: EntryId) -> Result<StoredFile> {
        let owner = actor.principal.owner_key();
        let found = self
            .read(actor, move |view, space| {
                let Some((record, place)) = tree::query::find_anywhere(view, space, entry)? else { return Ok(None) };
                let name = match place {
                    PlaceRecord::Live { name, .. } => Some(name),
                    PlaceRecord::Trashed { seq } => tree::query::trash_item(view, space, seq)?.map(|item| item.name),
                };
                let Some((name, revision)) = name.zip(record.file().map(|file| file.head.clone())) else {
                    return Ok(None);
                };
                let content = stored_content(view, owner, &revision)?;
                let entry = Entry { path: format!("/{}", name.name), record };
                Ok(Some(StoredFile { entry, revision, tree: space, content }))
            })
            .await?;
        found.ok_or(Error::Refused(Refusal::NoSuchEntry))
    }

    /// Reads a range of a file. The first piece is read before the function returns, so that errors are known before
    /// response headers are sent. Fails with `Vanished` if the revision was removed in the meantime.
    pub async fn read_file(&self, file: &StoredFile, range: Range<u64>) -> Result<ObjectBytes> {
        self.content.read(&file.content, range).await
    }
}

pub(crate) fn stored_content(
    view: &dyn MetadataView,
    owner: OwnerKey,
    revision: &RevisionRecord,
) -> onggi_cluster::Result<StoredContent> {
    let manifest = match revision.content {
        Content::Parts { bucket, upload } => upload::query::manifest(view, owner, bucket, upload)?,
        _ => None,
    };
    Ok(StoredContent { owner, content: revision.content.clone(), bytes: revision.bytes, manifest, fallback: None })
}
