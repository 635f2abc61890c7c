//! Entries: looks them up, and creates, moves, deletes and restores them.

use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::bucket;
use onggi_cluster::metadata::outcome::{EntryChanged, Outcome, Refusal};
use onggi_cluster::metadata::tree::command::{At, AutoRename, TreeChange};
use onggi_cluster::metadata::tree::query::{EntryLocation, LocatedEntry, Route, Walk, WalkPage};
use onggi_cluster::metadata::tree::{self, EntryRecord, MemberRole, Totals, TrashRecord, TreePath};

use crate::drive::DriveService;
use crate::drive::actor::{Actor, RenameReason};
use crate::drive::name::{path_text, tree_path};
use crate::drive::rewind::BRAKE;
use crate::error::{Error, Result};

/// The number of rows of a trash item that one command removes.
const PURGE_ROWS: u32 = 1000;

/// The number of trash items, or of entries of a deleted folder, per read.
const TRASH_PAGE: usize = 100;

/// A live entry and its path: `/A/b.txt`, and `/` for the root.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub path: String,
    pub record: EntryRecord,
}

impl From<LocatedEntry> for Entry {
    fn from(found: LocatedEntry) -> Self {
        let path = Some(found.path()).filter(|path| !path.is_empty()).unwrap_or_else(|| "/".to_owned());
        Self { path, record: found.record }
    }
}

impl From<EntryChanged> for Entry {
    fn from(changed: EntryChanged) -> Self {
        Self { path: changed.path, record: changed.entry }
    }
}

/// Size of a tree, in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Name of the tree's bucket in S3.
    pub bucket: String,
    pub live: u64,
    pub versions: u64,
    pub trash: u64,
    /// Size of all buckets of the user, as counted by the quota.
    pub total: u64,
}

impl DriveService {
    pub async fn entry(&self, actor: &Actor, at: At) -> Result<Entry> {
        let found = self.read_within(actor, move |view, scope| scope.find(view, &at)).await?;
        found.inspect(|entry| actor.audit_path(&entry.path)).ok_or(Error::Refused(Refusal::NoSuchEntry))
    }

    pub async fn create_folder(&self, actor: &Actor, path: TreePath, autorename: bool) -> Result<Entry> {
        let rename = autorename.then(|| actor.auto_rename(&path, RenameReason::Numbered, true)).flatten();
        self.change_entry(actor, TreeChange::CreateFolder { path, rename }).await.map(Entry::from)
    }

    pub async fn move_entry(&self, actor: &Actor, from: At, to: TreePath, autorename: bool) -> Result<Entry> {
        let rename = self.rename_for(actor, &from, &to, autorename).await?;
        self.change_entry(actor, TreeChange::Move { from, to, rename }).await.map(Entry::from)
    }

    pub(super) async fn rename_for(
        &self,
        actor: &Actor,
        from: &At,
        to: &TreePath,
        autorename: bool,
    ) -> Result<Option<AutoRename>> {
        if !autorename {
            return Ok(None);
        }
        let is_folder = self.entry(actor, from.clone()).await?.record.is_folder();
        Ok(actor.auto_rename(to, RenameReason::Numbered, is_folder))
    }

    /// Moves an entry to the trash. The outcome has the entry's number in the trash, unless it was a helper file, which
    /// is deleted for good.
    pub async fn trash_entry(&self, actor: &Actor, at: At, expected_rev: Option<u64>) -> Result<EntryChanged> {
        self.change_entry(actor, TreeChange::Delete { at, expected_rev, brake: BRAKE }).await
    }

    pub async fn trash(&self, actor: &Actor, before: Option<u64>, limit: usize) -> Result<Vec<TrashRecord>> {
        self.read(actor, move |view, tree| tree::query::trash(view, tree, before, limit)).await
    }

    /// Returns the entry at `path` inside a deleted folder, as if it were a trash item of its own.
    pub async fn inside_trashed(&self, actor: &Actor, item: TrashRecord, path: TreePath) -> Result<TrashRecord> {
        let top = LocatedEntry { route: Route::root(), name: item.name.clone(), record: item.entry.clone() };
        let full_path = format!("{}{}", item.path, path_text(&path));
        let found = self.read(actor, move |view, tree| tree::query::find_below(view, tree, top.clone(), &path)).await?;
        let LocatedEntry { route, name, record } = found.ok_or(Error::Refused(Refusal::NoSuchEntry))?;
        Ok(TrashRecord { parent: route.folder(), name, path: full_path, entry: record, ..item })
    }

    /// Returns a page of the direct children of a deleted folder. `after` is the `next` of the previous page.
    pub async fn trashed_children(&self, actor: &Actor, item: &TrashRecord, after: Option<String>) -> Result<WalkPage> {
        let folder = item.entry.id;
        let prefix = String::new();
        let walk = Walk { folder, prefix, recursive: false, after, unchanged_since: None, limit: TRASH_PAGE };
        self.read(actor, move |view, tree| tree::query::walk(view, tree, &walk)).await
    }

    /// Returns the number of an entry in the trash, if it was deleted itself and not with its folder.
    pub async fn trash_number(&self, actor: &Actor, entry: EntryId) -> Result<Option<u64>> {
        Ok(match self.read(actor, move |view, tree| tree::query::entry_location(view, tree, entry)).await? {
            EntryLocation::Trashed { seq } => Some(seq),
            EntryLocation::Live(_) | EntryLocation::Buried { .. } | EntryLocation::Gone => None,
        })
    }

    /// Restores an item of the trash to `to`, or to its former folder. If that folder is gone, the folders of the item's
    /// old path are created again.
    pub async fn untrash(&self, actor: &Actor, trashed: u64, to: Option<TreePath>) -> Result<Entry> {
        // The whole trash of a space is its editors', even what was deleted from a folder that no longer exists.
        let actor = &self.as_owner_of_space(actor, MemberRole::Editor).await?;
        let item = self.trash_item(actor, trashed).await?;
        match self.restore_item(actor, &item, to).await {
            Err(Error::Refused(Refusal::ParentGone)) => {}
            restored => return restored,
        }
        if let Ok(old_path) = tree_path(&item.path) {
            match self.restore_item(actor, &item, Some(old_path)).await {
                // A file has taken the name of one of the folders, or no folder may have it any more.
                Err(Error::Refused(Refusal::NotAFolder | Refusal::NameReserved)) => {}
                restored => return restored,
            }
        }
        self.restore_item(actor, &item, Some(vec![item.name.clone()])).await
    }

    /// Returns an item of the trash, with its path as the actor sees it.
    pub(super) async fn trash_item(&self, actor: &Actor, trashed: u64) -> Result<TrashRecord> {
        let found = self.read_within(actor, move |view, scope| {
            let item = scope.trash_item(view, trashed)?;
            Ok(item.map(|item| TrashRecord { path: scope.visible_path(item.path), ..item }))
        });
        found.await?.ok_or(Error::Refused(Refusal::NoSuchTrashItem))
    }

    /// Restores an item to `to`, or to its former folder if that is still there.
    pub(super) async fn restore_item(&self, actor: &Actor, item: &TrashRecord, to: Option<TreePath>) -> Result<Entry> {
        let named = to.clone().unwrap_or_else(|| vec![item.name.clone()]);
        // If the name was taken in the meantime, the restored entry gets another one.
        let rename = actor.auto_rename(&named, RenameReason::Numbered, item.entry.is_folder());
        self.change_entry(actor, TreeChange::Untrash { trashed: item.seq, to, rename }).await.map(Entry::from)
    }

    /// Deletes an item of the trash permanently, step by step. If it is interrupted, the next purge continues.
    pub async fn purge(&self, actor: &Actor, trashed: u64) -> Result<()> {
        loop {
            let purge = TreeChange::Purge { trashed, limit: PURGE_ROWS };
            match self.change(actor, purge).await? {
                Outcome::Purged { more: true } => {}
                Outcome::Purged { more: false } => return Ok(()),
                outcome => return Err(Error::unexpected(outcome)),
            }
        }
    }

    /// Purges what is in the trash when this begins.
    pub async fn empty_trash(&self, actor: &Actor) -> Result<()> {
        let mut before = None;
        loop {
            let items = self.trash(actor, before, TRASH_PAGE).await?;
            let Some(last) = items.last() else { return Ok(()) };
            before = Some(last.seq);
            for item in items {
                match self.purge(actor, item.seq).await {
                    // Somebody else restored or purged it in the meantime.
                    Err(Error::Refused(Refusal::NoSuchTrashItem)) => {}
                    purged => purged?,
                }
            }
        }
    }

    pub async fn usage(&self, actor: &Actor) -> Result<Usage> {
        let owner = actor.principal.owner_key();
        let (root, trash, total, bucket) = self
            .read(actor, move |view, tree| {
                let root = tree::query::find(view, tree, &At::Entry(EntryId::ROOT))?.map(|found| found.record.totals());
                let trash = tree::query::tree(view, owner, tree.0.bucket)?.map(|record| record.trash);
                let bucket = bucket::query::bucket_by_id(view, owner, tree.0.bucket)?.map(|bucket| bucket.name);
                Ok((root, trash, bucket::query::owner_totals(view, owner)?.bytes, bucket))
            })
            .await?;
        let root: Totals = root.unwrap_or_default();
        let trash: Totals = trash.unwrap_or_default();
        let elsewhere =
            self.metadata.bytes_under_other_keys(&actor.principal, actor.principal.user.owner_key()).await?;
        Ok(Usage {
            bucket: bucket.unwrap_or_default(),
            live: root.bytes,
            versions: root.revision_bytes,
            trash: trash.bytes + trash.revision_bytes,
            total: total + elsewhere,
        })
    }
}
