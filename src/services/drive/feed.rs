//! The feed: the listing of a folder, followed by the changes in it. One cursor (`Position`) leads through both, so
//! that no change is missed in between.
//!
//! A listing of several pages shows the state at its first page. Entries that have changed since then are omitted from
//! later pages, and are returned with the changes that follow the listing.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use onggi_cluster::Result as ClusterResult;
use onggi_cluster::id::{BucketId, EntryId, OwnerKey, UserId};
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::dav::{self, DavRecord};
use onggi_cluster::metadata::tree::query::{ChangesAfter, EntryLocation, TreeEvent, Walk};
use onggi_cluster::metadata::tree::{self, TrashRecord, comments};
use onggi_cluster::metadata::view::MetadataView;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::drive::actor::{Actor, TreeScope};
use crate::drive::entries::Entry;
use crate::drive::{DriveService, space};
use crate::error::{Error, Result};

/// How often a waiting request checks for changes through other nodes. Changes through this node wake it at once.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

const CHILDREN_PAGE: usize = 500;

pub type ChildrenPages = BoxStream<'static, Result<Vec<(Entry, DavRecord)>>>;

/// A client's cursor in the feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    pub tree: BucketId,
    pub folder: EntryId,
    pub recursive: bool,
    pub stage: Stage,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The client is in the listing of the state at `seq`, after the path `after`.
    Listing { seq: u64, after: String },
    /// The client is in the changes after `seq`. With `within`, it is in the middle of the events that the change `seq`
    /// caused.
    Changes { seq: u64, within: Option<String> },
}

#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "almost every item is an entry")]
pub enum Item {
    Entry(Entry),
    Removed { path: String, entry: EntryId, was_folder: bool },
}

#[derive(Clone, Debug)]
pub struct Page {
    pub items: Vec<Item>,
    /// The number of comments for those of the files that have any.
    pub comments: BTreeMap<EntryId, u64>,
    pub next: Position,
    pub has_more: bool,
    /// The number of the tree's latest change. In a listing, that is as of the first page.
    pub tree_version: u64,
    /// Distinguishes that change from a lost one with the same number. Below format level 4, changes have no stamp.
    pub tree_stamp: Option<u64>,
}

fn count_comments(view: &dyn MetadataView, tree: TreeSpace, items: &[Item]) -> ClusterResult<BTreeMap<EntryId, u64>> {
    let files = items.iter().filter_map(|item| match item {
        Item::Entry(entry) if !entry.record.is_folder() => Some(entry.record.id),
        Item::Entry(_) | Item::Removed { .. } => None,
    });
    comments::counts(view, tree, &files.collect())
}

/// Returns a number that rises with each change of an entry. A copy counts only once it is linked.
pub(super) fn tree_version(view: &dyn MetadataView, tree: TreeSpace) -> ClusterResult<u64> {
    Ok(tree::query::tree(view, tree.0.owner, tree.0.bucket)?.map_or(0, |record| record.seq))
}

/// Returns the number of the tree's latest change, and the folder.
fn find_folder(
    view: &dyn MetadataView,
    scope: &TreeScope,
    folder: &At,
) -> ClusterResult<Result<(u64, Entry), Refusal>> {
    Ok(match scope.find(view, folder)? {
        None => Err(Refusal::NoSuchEntry),
        Some(found) if !found.record.is_folder() => Err(Refusal::NotAFolder),
        Some(found) => Ok((tree_version(view, scope.tree)?, found)),
    })
}

/// The listing of a folder as it was after the change `seq`.
struct Listing<'a> {
    tree: TreeSpace,
    folder: &'a Entry,
    recursive: bool,
    seq: u64,
}

impl Listing<'_> {
    fn page(&self, view: &dyn MetadataView, after: Option<String>, limit: usize) -> ClusterResult<Page> {
        let Self { tree, folder, recursive, seq } = *self;
        let walk = Walk {
            folder: folder.record.id,
            prefix: String::new(),
            recursive,
            after,
            unchanged_since: Some(seq),
            limit: tree::query::limit_below(&folder.path, limit),
        };
        let page = tree::query::walk(view, tree, &walk)?;
        let top = folder.path.trim_end_matches('/');
        let entry = |path: String, record| Item::Entry(Entry { path: format!("{top}/{path}"), record });
        let items: Vec<Item> = page.entries.into_iter().map(|walked| entry(walked.path, walked.record)).collect();
        let comments = count_comments(view, tree, &items)?;
        let has_more = page.next.is_some();
        let stage = match page.next {
            Some(after) => Stage::Listing { seq, after },
            None => Stage::Changes { seq, within: None },
        };
        let next = Position { tree: tree.0.bucket, folder: folder.record.id, recursive, stage };
        let tree_stamp = tree::query::stamp(view, tree, seq)?;
        Ok(Page { items, comments, next, has_more, tree_version: seq, tree_stamp })
    }
}

impl DriveService {
    /// Returns the first page of a folder's listing. The folder and its entries come from one read, so a change in
    /// between can neither hide an entry nor reset a cursor that the client does not have yet.
    pub async fn list(&self, actor: &Actor, folder: At, recursive: bool, limit: usize) -> Result<Page> {
        let page = self.read_within(actor, move |view, scope| {
            let (seq, found) = match find_folder(view, scope, &folder)? {
                Ok(found) => found,
                Err(refusal) => return Ok(Err(refusal)),
            };
            let listing = Listing { tree: scope.tree, folder: &found, recursive, seq };
            listing.page(view, None, limit).map(Ok)
        });
        page.await?.map_err(Error::Refused)
    }

    /// Returns a folder and a stream of pages of its contents, all from one snapshot. Unlike `list`, this does not omit
    /// entries that change in the meantime. The WebDAV records are empty unless `with_dav` is set.
    pub async fn children(
        &self,
        actor: &Actor,
        folder: EntryId,
        recursive: bool,
        with_dav: bool,
    ) -> Result<(Entry, ChildrenPages)> {
        let tree = self.read_within(actor, |_, scope| Ok(scope.tree)).await?;
        let member = actor.member.clone();
        let snapshot = self.metadata.snapshot(actor.principal.owner_key()).await?;
        let mut snapshot = snapshot.with_version(move |view| tree_version(view, tree));
        let found = snapshot.read(move |view| {
            let scope = member
                .as_ref()
                .map_or(Ok(Some(TreeScope::whole_tree(tree))), |member| TreeScope::for_member(view, tree, member))?;
            scope.map_or(Ok(None), |scope| scope.find(view, &At::Entry(folder)))
        });
        let top = found.await?.ok_or(Error::Refused(Refusal::NoSuchEntry))?;
        let path = top.path.trim_end_matches('/').to_owned();
        let limit = tree::query::limit_below(&path, CHILDREN_PAGE);
        let read = move |view: &dyn MetadataView, after| {
            let walk = Walk { folder, prefix: String::new(), recursive, after, unchanged_since: None, limit };
            let page = tree::query::walk(view, tree, &walk)?;
            let mut entries = Vec::new();
            for walked in page.entries {
                let stored = if with_dav { dav::dav(view, tree, walked.record.id)? } else { DavRecord::default() };
                entries.push((Entry { path: format!("{path}/{}", walked.path), record: walked.record }, stored));
            }
            Ok((entries, page.next))
        };
        let pages = stream::try_unfold((snapshot, Some(None)), move |(mut snapshot, next)| {
            let read = read.clone();
            async move {
                let Some(after) = next else { return Ok(None) };
                let (entries, next) = snapshot.read(move |view| read(view, after)).await?;
                Ok::<_, Error>(Some((entries, (snapshot, next.map(Some)))))
            }
        });
        Ok((top, pages.boxed()))
    }

    /// Returns the position after the folder's latest change.
    pub async fn latest_position(&self, actor: &Actor, folder: At, recursive: bool) -> Result<Position> {
        let position = self.read_within(actor, move |view, scope| {
            Ok(find_folder(view, scope, &folder)?.map(|(seq, found)| Position {
                tree: scope.tree.0.bucket,
                folder: found.record.id,
                recursive,
                stage: Stage::Changes { seq, within: None },
            }))
        });
        position.await?.map_err(Error::Refused)
    }

    /// Returns the page at a position. `CursorReset` means that too much has changed, so the client must list the
    /// folder again.
    pub async fn next_page(&self, actor: &Actor, position: Position, limit: usize) -> Result<Page> {
        match position.stage.clone() {
            Stage::Listing { seq, after } => self.next_listing_page(actor, position, seq, after, limit).await,
            Stage::Changes { seq, within } => {
                self.next_changes_page(actor, position, ChangesAfter { seq, within }, limit).await
            }
        }
    }

    async fn next_listing_page(
        &self,
        actor: &Actor,
        position: Position,
        seq: u64,
        after: String,
        limit: usize,
    ) -> Result<Page> {
        let Position { tree: cursor_tree, folder, recursive, .. } = position;
        let page = self.read_within(actor, move |view, scope| {
            if scope.tree.0.bucket != cursor_tree {
                return Ok(None);
            }
            let Some(found) = scope.find(view, &At::Entry(folder))? else {
                return Ok(None);
            };
            let listing = Listing { tree: scope.tree, folder: &found, recursive, seq };
            listing.page(view, Some(after.clone()).filter(|after| !after.is_empty()), limit).map(Some)
        });
        page.await?.ok_or(Error::CursorReset)
    }

    async fn next_changes_page(
        &self,
        actor: &Actor,
        position: Position,
        after: ChangesAfter,
        limit: usize,
    ) -> Result<Page> {
        let owner = actor.principal.owner_key();
        let Position { tree: cursor_tree, folder, recursive, .. } = position;
        self.read_within(actor, move |view, scope| {
            let tree = scope.tree;
            let Some(record) = tree::query::tree(view, owner, tree.0.bucket)? else { return Ok(None) };
            let is_cursor_valid = tree.0.bucket == cursor_tree && (record.feed_floor..=record.seq).contains(&after.seq);
            if !is_cursor_valid || !scope.contains(view, folder)? {
                return Ok(None);
            }
            let page = tree::query::changes(view, tree, folder, recursive, &after, limit)?;
            let items: Vec<Item> = page.events.into_iter().map(|event| scope.visible_item(event.into())).collect();
            let comments = count_comments(view, tree, &items)?;
            let stage = Stage::Changes { seq: page.next.seq, within: page.next.within };
            let next = Position { tree: cursor_tree, folder, recursive, stage };
            let tree_stamp = tree::query::stamp(view, tree, record.seq)?;
            Ok(Some(Page { items, comments, next, has_more: page.has_more, tree_version: record.seq, tree_stamp }))
        })
        .await?
        .ok_or(Error::CursorReset)
    }

    /// Returns whether the present state of the tree follows from the one that a page has shown with this version and stamp.
    pub async fn has_been_at(&self, actor: &Actor, version: u64, stamp: u64) -> Result<bool> {
        self.read_within(actor, move |view, scope| tree::query::has_been_at(view, scope.tree, version, stamp)).await
    }

    /// Returns whether `next_page` would return something.
    async fn is_behind(&self, owner: OwnerKey, position: &Position) -> Result<bool> {
        let Stage::Changes { seq, within: None } = position.stage else { return Ok(true) };
        let tree = space(owner, position.tree);
        let folder = position.folder;
        let find = move |view: &dyn MetadataView| tree::query::find(view, tree, &At::Entry(folder));
        let found = self.metadata.read_owner(owner, find).await?;
        // The deletion of the folder is a change, too.
        Ok(found.and_then(|found| found.record.folder().map(|folder| folder.subtree_seq > seq)).unwrap_or(true))
    }

    /// Like `wait`, but checks the actor's access before and after. A member who has lost access to a folder does not
    /// even learn that something changed there.
    pub async fn wait_within(&self, actor: &Actor, position: &Position, timeout: Duration) -> Result<bool> {
        self.check_access(actor, position).await?;
        let has_changed = self.wait(actor.principal.user, position, timeout).await?;
        self.check_access(actor, position).await?;
        Ok(has_changed)
    }

    async fn check_access(&self, actor: &Actor, position: &Position) -> Result<()> {
        match actor.member {
            Some(_) => self.entry(actor, At::Entry(position.folder)).await.map(drop),
            None => Ok(()),
        }
    }

    /// Returns `true` as soon as something has changed, or `false` after `timeout`. `position` must have been returned to
    /// `user`.
    pub async fn wait(&self, user: UserId, position: &Position, timeout: Duration) -> Result<bool> {
        let deadline = Instant::now() + timeout;
        let owner = user.owner_key();
        let changes = self.notifier.subscribe(owner);
        loop {
            let notified = changes.notified();
            tokio::pin!(notified);
            // A change between the check and the sleep must wake this task.
            notified.as_mut().enable();
            if self.is_behind(owner, position).await? {
                return Ok(true);
            }
            let now = Instant::now();
            if now >= deadline {
                return Ok(false);
            }
            tokio::select! {
                () = notified => {}
                () = sleep_until(deadline.min(now + POLL_INTERVAL)) => {}
            }
        }
    }
}

impl From<TreeEvent> for Item {
    fn from(event: TreeEvent) -> Self {
        match event {
            TreeEvent::Changed { path, entry } => Self::Entry(Entry { path, record: entry }),
            TreeEvent::Removed { path, entry, was_folder, .. } => Self::Removed { path, entry, was_folder },
        }
    }
}

// Changes since a position, by entry and not by path, for clients that identify files by their ids.
// Invariant: a page has each entry once, in its present state. A deleted entry is reported even if another one has
// taken its path.

/// The number of trash items per read.
const TRASH_STEP: usize = 100;

/// Maximum number of entries that were deleted within one page of the feed. More are only possible if entries at the
/// same paths are deleted repeatedly.
const TRASHED_MAX: usize = 10_000;

#[derive(Clone, Debug, PartialEq)]
pub enum EntryState {
    Live {
        entry: Entry,
        parent: EntryId,
    },
    /// The entry itself was deleted.
    Trashed(TrashRecord),
    /// Deleted permanently, or with the folder that it was in. For a viewer, who does not see the trash, any deleted
    /// entry.
    Gone(EntryId),
}

pub struct EntryChangesPage {
    pub states: Vec<EntryState>,
    pub next: Position,
    pub has_more: bool,
}

impl DriveService {
    /// Returns the page of changed entries at a position. `CursorReset` means that too much has changed, so the client
    /// must list the folder again.
    pub async fn next_entry_changes(
        &self,
        actor: &Actor,
        position: Position,
        limit: usize,
    ) -> Result<EntryChangesPage> {
        check_whole_tree(actor)?;
        let after = changes_seq(&position)?;
        let page = self.next_page(actor, position, limit).await?;
        let until = changes_seq(&page.next)?;
        let mut seen = BTreeSet::new();
        let entry_of = |item: &Item| match item {
            Item::Entry(entry) => entry.record.id,
            Item::Removed { entry, .. } => *entry,
        };
        let changed: Vec<EntryId> = page.items.iter().map(entry_of).filter(|entry| seen.insert(*entry)).collect();
        let states = self
            .read_within(actor, move |view, scope| {
                let Some(trashed) = trashed_between(view, scope.tree, after, until)? else { return Ok(None) };
                let others = trashed.into_iter().filter(|entry| !seen.contains(entry));
                let entries = changed.iter().copied().chain(others);
                entries.map(|entry| entry_state(view, scope, entry)).collect::<ClusterResult<Vec<_>>>().map(Some)
            })
            .await?;
        let states = states.ok_or(Error::CursorReset)?;
        Ok(EntryChangesPage { states, next: page.next, has_more: page.has_more })
    }

    pub async fn entry_state(&self, actor: &Actor, entry: EntryId) -> Result<EntryState> {
        check_whole_tree(actor)?;
        self.read_within(actor, move |view, scope| entry_state(view, scope, entry)).await
    }
}

/// Refuses the member of a single folder, because states have paths and parents from the whole tree.
fn check_whole_tree(actor: &Actor) -> Result<()> {
    if actor.has_whole_tree() { Ok(()) } else { Err(Error::Refused(Refusal::RoleForbids)) }
}

fn changes_seq(position: &Position) -> Result<u64> {
    match position.stage {
        Stage::Changes { seq, .. } => Ok(seq),
        Stage::Listing { .. } => Err(Error::CursorReset),
    }
}

/// Returns the entries that were deleted by the changes after `after` up to `until`, or `None` if there are too many.
/// The feed is not enough, because it has one row for each path, and none for an entry that left the path earlier.
fn trashed_between(
    view: &dyn MetadataView,
    tree: TreeSpace,
    after: u64,
    until: u64,
) -> ClusterResult<Option<Vec<EntryId>>> {
    let mut trashed = Vec::new();
    let mut before = until.saturating_add(1);
    while trashed.len() < TRASHED_MAX {
        let items = tree::query::trash(view, tree, Some(before), TRASH_STEP)?;
        let newer = items.iter().take_while(|item| item.seq > after);
        trashed.extend(newer.map(|item| item.entry.id));
        match items.last() {
            Some(last) if items.len() == TRASH_STEP && last.seq > after => before = last.seq,
            _ => return Ok(Some(trashed)),
        }
    }
    Ok(None)
}

fn entry_state(view: &dyn MetadataView, scope: &TreeScope, entry: EntryId) -> ClusterResult<EntryState> {
    let tree = scope.tree;
    if let Some(found) = tree::query::find(view, tree, &At::Entry(entry))? {
        return Ok(EntryState::Live { parent: found.route.folder(), entry: found.into() });
    }
    if !scope.can_edit() {
        return Ok(EntryState::Gone(entry));
    }
    let item = match tree::query::entry_location(view, tree, entry)? {
        EntryLocation::Trashed { seq } => tree::query::trash_item(view, tree, seq)?,
        EntryLocation::Live(_) | EntryLocation::Buried { .. } | EntryLocation::Gone => None,
    };
    Ok(item.map_or(EntryState::Gone(entry), EntryState::Trashed))
}

// Wakes requests that wait for changes of a tree, at once for changes through this node. Changes through other nodes
// are found by polling (`feed`), so a missed wake-up costs a second, but never loses a change.

/// Wakes the requests that wait for changes of a tree. It is cheap to clone, and all clones share their state.
#[derive(Clone, Default)]
pub(crate) struct ChangeNotifier {
    waiting: Arc<Mutex<HashMap<OwnerKey, Arc<Notify>>>>,
}

impl ChangeNotifier {
    pub fn changed(&self, owner: OwnerKey) {
        if let Some(notify) = self.waiting.lock().get(&owner) {
            notify.notify_waiters();
        }
    }

    /// Returns the notifier for an owner's tree. Call `notified` on it before reading the tree.
    pub fn subscribe(&self, owner: OwnerKey) -> Arc<Notify> {
        let mut waiting = self.waiting.lock();
        // Remove the trees that nobody waits for.
        waiting.retain(|_, notify| Arc::strong_count(notify) > 1);
        waiting.entry(owner).or_default().clone()
    }
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::OwnerKey;

    use crate::drive::feed::ChangeNotifier;

    #[tokio::test]
    async fn only_waiters_for_this_tree_are_woken_and_remembered() {
        let notifier = ChangeNotifier::default();
        let two = notifier.subscribe(OwnerKey(2));
        {
            let one = notifier.subscribe(OwnerKey(1));
            let mut notified = std::pin::pin!(one.notified());
            let mut asleep = std::pin::pin!(two.notified());
            notified.as_mut().enable();
            asleep.as_mut().enable();
            notifier.changed(OwnerKey(1));
            notified.await;
            assert!(!asleep.as_mut().enable());
        }
        let _three = notifier.subscribe(OwnerKey(3));
        assert_eq!(notifier.waiting.lock().len(), 2);
    }
}
