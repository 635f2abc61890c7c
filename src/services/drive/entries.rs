//! Entries: looks them up, and creates, moves, copies, deletes and restores them.

use onggi_cluster::HeldView;
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::bucket;
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::outcome::{EntryChanged, Outcome, Refusal};
use onggi_cluster::metadata::tree::command::{At, AutoRename, TreeChange};
use onggi_cluster::metadata::tree::query::{LocatedEntry, OriginalsPage, Route, Walk, WalkPage, Whereabouts};
use onggi_cluster::metadata::tree::{self, CopyRecord, EntryRecord, Totals, TrashRecord, TreePath};
use onggi_cluster::metadata::view::MetadataView;
use onggi_storage_engine::env::spawn;

use crate::access::standing;
use crate::drive::DriveService;
use crate::drive::actor::{Actor, RenameReason};
use crate::drive::feed::tree_version;
use crate::drive::name::path_text;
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
        let found = self.read_within(actor, move |view, reach| reach.find(view, &at)).await?;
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

    /// Copies a file or folder. `rev` selects a revision of a file other than the head.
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
                self.copy_large_folder(&owner, from, to, rename).await
            }
            copied => copied.map(Entry::from),
        }
    }

    async fn rename_for(
        &self,
        actor: &Actor,
        from: &At,
        to: &TreePath,
        autorename: bool,
    ) -> Result<Option<onggi_cluster::metadata::tree::command::AutoRename>> {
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
        let place = format!("{}{}", item.path, path_text(&path));
        let found = self.read(actor, move |view, tree| tree::query::find_below(view, tree, top.clone(), &path)).await?;
        let LocatedEntry { route, name, record } = found.ok_or(Error::Refused(Refusal::NoSuchEntry))?;
        Ok(TrashRecord { parent: route.folder(), name, path: place, entry: record, ..item })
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
        Ok(match self.read(actor, move |view, tree| tree::query::whereabouts(view, tree, entry)).await? {
            Whereabouts::Trashed { seq } => Some(seq),
            Whereabouts::Live(_) | Whereabouts::Buried { .. } | Whereabouts::Gone => None,
        })
    }

    /// Restores an item of the trash to its old path, or to `to`.
    pub async fn untrash(&self, actor: &Actor, trashed: u64, to: Option<TreePath>) -> Result<Entry> {
        let item = self
            .read_within(actor, move |view, reach| reach.trash_item(view, trashed))
            .await?
            .ok_or(Error::Refused(Refusal::NoSuchTrashItem))?;
        let named = to.clone().unwrap_or_else(|| vec![item.name.clone()]);
        // If the name was taken in the meantime, the restored entry gets another one.
        let rename = actor.auto_rename(&named, RenameReason::Numbered, item.entry.is_folder());
        self.change_entry(actor, TreeChange::Untrash { trashed, to, rename }).await.map(Entry::from)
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
        Ok(Usage {
            bucket: bucket.unwrap_or_default(),
            live: root.bytes,
            versions: root.revision_bytes,
            trash: trash.bytes + trash.revision_bytes,
            total: total + self.metadata.bytes_under_other_keys(&actor.principal, None).await?,
        })
    }
}

// Copies a folder that has more entries than one command can copy, in steps. The original is read from one snapshot,
// and a copy that cannot be finished is removed. The cluster's `apply` performs each step, and the tree job removes the
// copy if this node crashes.

/// The number of entries that one command copies; `STEP_ROWS` is the number of rows that one command removes. Each
/// command takes some ten milliseconds, so that other commands can run in between.
const STEP_ENTRIES: usize = 1000;

const STEP_ROWS: u32 = 1000;

/// The most copies that are read to report their progress.
const COPIES_MAX: usize = 1000;

/// A copy that has made no step for this long counts as abandoned.
const STEP_MS_MAX: u64 = 60_000;

/// The folder that is copied, in a snapshot.
struct Original {
    moment: HeldView,
    tree: TreeSpace,
    folder: EntryId,
}

impl DriveService {
    /// Returns the copies of large folders that any node is making.
    pub async fn copies_in_progress(&self, actor: &Actor) -> Result<Vec<CopyRecord>> {
        let mut copies = self.read(actor, |view, tree| tree::query::copies(view, tree, None, COPIES_MAX)).await?;
        let since_ms = self.metadata.earliest_ms().saturating_sub(STEP_MS_MAX);
        copies.retain(|copy| copy.arrival.is_none() && !copy.purging && copy.changed_ms >= since_ms);
        Ok(copies)
    }

    /// Copies a large folder in steps. The copy continues if the caller is dropped, because connections that wait for a
    /// long time often break.
    pub(crate) async fn copy_large_folder(
        &self,
        actor: &Actor,
        from: At,
        to: TreePath,
        rename: Option<AutoRename>,
    ) -> Result<Entry> {
        let service = self.clone();
        let actor = actor.clone();
        let run = async move { service.copy_in_steps(&actor, from, to, rename).await };
        spawn(standing::in_request_scope(run)).await.map_err(|panic| {
            onggi_cluster::Error::caused_by(onggi_cluster::ErrorKind::Internal, "copy a folder", panic)
        })?
    }

    async fn copy_in_steps(&self, actor: &Actor, from: At, to: TreePath, rename: Option<AutoRename>) -> Result<Entry> {
        let tree = self.read(actor, |_, tree| Ok(tree)).await?;
        let moment = self.metadata.snapshot(actor.principal.owner_key()).await?;
        let mut moment = moment.with_version(move |view| tree_version(view, tree));
        let found = moment.read(move |view| tree::query::find(view, tree, &from)).await?;
        let folder = found.ok_or(Error::Refused(Refusal::NoSuchEntry))?.record.id;
        let mut original = Original { moment, tree, folder };
        let copy = match self.change(actor, TreeChange::BeginCopy { from: folder, to, rename }).await? {
            Outcome::CopyBegun { copy } => copy,
            outcome => return Err(Error::unexpected(outcome)),
        };
        let copied = self.fill_and_link(actor, &mut original, copy).await;
        if copied.is_err()
            && let Err(error) = self.drop_copy(actor, copy).await
        {
            tracing::info!(%error, copy = copy.0, "an incomplete copy of a folder is removed later");
        }
        copied
    }

    async fn fill_and_link(&self, actor: &Actor, original: &mut Original, copy: EntryId) -> Result<Entry> {
        let tree = original.tree;
        let folder = original.folder;
        let mut after = None;
        loop {
            let read = move |view: &dyn MetadataView| tree::query::originals(view, tree, folder, after, STEP_ENTRIES);
            let OriginalsPage { entries, next } = original.moment.read(read).await?;
            self.change(actor, TreeChange::FillCopy { copy, entries }).await?;
            after = next;
            if after.is_none() {
                return self.change_entry(actor, TreeChange::LinkCopy { copy }).await.map(Entry::from);
            }
        }
    }

    async fn drop_copy(&self, actor: &Actor, copy: EntryId) -> Result<()> {
        loop {
            match self.change(actor, TreeChange::DropCopy { copy, limit: STEP_ROWS }).await {
                Ok(Outcome::Purged { more: true }) => {}
                // `NoSuchCopy` may mean that the copy was linked and only the response was lost.
                Ok(Outcome::Purged { more: false }) | Err(Error::Refused(Refusal::NoSuchCopy)) => return Ok(()),
                Ok(outcome) => return Err(Error::unexpected(outcome)),
                Err(error) => return Err(error),
            }
        }
    }
}
