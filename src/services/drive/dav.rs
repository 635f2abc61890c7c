//! The tree operations that only WebDAV needs: properties, locks, a conditional move, and lists of the shared entries.
//!
//! Invariant: a member sees the locks that affect the shared folder, changes only those inside it, and does not learn
//! where the folder is. `apply` accepts these records only from the owner, so a member's role is checked here, just
//! before the change.

use std::collections::HashSet;
use std::ops::ControlFlow;

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::key::{self, BucketKey, Key, TreeKey};
use onggi_cluster::metadata::limits::DAV_LOCKS;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::tree::command::{At, Below, PathOrigin, SeenEntry, TreeChange};
use onggi_cluster::metadata::tree::dav::{self, DavLock, DavRecord};
use onggi_cluster::metadata::tree::{self, EntryName, TreePath};
use onggi_cluster::metadata::view::{KeyRange, MetadataView};

use super::actor::{Actor, TreeScope};
use super::entries::Entry;
use super::{DriveService, expect_entry_changed};
use crate::error::{Error, Result};
use crate::fresh;

/// The most links or members that are read. In a drive with more, not all shared entries are marked as shared.
const LINKS_MAX: usize = 10_000;

/// The unexpired locks of a tree, as one actor has read them.
pub struct Locks {
    /// The locks with paths as the actor sees them. A lock on an ancestor of the shared folder appears with the shared
    /// folder's path.
    pub visible: Vec<DavLock>,
    record: DavRecord,
    /// The path of the actor's top folder: first from the root of the tree, then as the actor sees it.
    top: (String, String),
    /// The limit on the tree's locks for this actor. It is halved for the members of a folder, which leaves the other
    /// half to the owner, or to the members of the space.
    total_max: usize,
}

/// Returns a path in the form that locks use: case-folded, with a slash before each name.
pub fn lock_path(path: &[EntryName]) -> String {
    path.iter().flat_map(|name| ["/", &name.key]).collect()
}

/// Returns the part of the lock path `inner` that follows `outer`, if `inner` equals `outer` or is below it.
pub fn lock_path_below<'p>(outer: &str, inner: &'p str) -> Option<&'p str> {
    inner.strip_prefix(outer).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Locks {
    fn new(mut record: DavRecord, top: (String, String), total_max: usize) -> Self {
        let now_ms = fresh::unix_ms();
        record.locks.retain(|lock| lock.expires_ms > now_ms);
        let mut locks = Self { visible: Vec::new(), record, top, total_max };
        locks.visible = locks.record.locks.iter().filter_map(|lock| locks.to_visible_lock(lock)).collect();
        locks
    }

    fn to_visible_lock(&self, lock: &DavLock) -> Option<DavLock> {
        let (rooted, shown) = &self.top;
        let from_above = || (lock.is_deep && lock_path_below(&lock.path, rooted).is_some()).then_some("");
        let rest = lock_path_below(rooted, &lock.path).or_else(from_above)?;
        Some(DavLock { path: format!("{shown}{rest}"), ..lock.clone() })
    }

    pub fn is_full(&self) -> bool {
        self.record.locks.len() >= self.total_max
    }

    /// Returns the record with the locks of `seen` written back, or `None` if that would change a lock outside the
    /// actor's top folder.
    fn into_record(self) -> Option<DavRecord> {
        let (rooted, shown) = &self.top;
        let mut visible = self.visible.clone();
        let mut locks = self.record.locks.clone();
        locks.retain(|lock| lock_path_below(rooted, &lock.path).is_none());
        for above in locks.iter().filter_map(|lock| self.to_visible_lock(lock)) {
            visible.remove(visible.iter().position(|lock| *lock == above)?);
        }
        for lock in visible {
            locks.push(DavLock { path: format!("{rooted}{}", lock_path_below(shown, &lock.path)?), ..lock });
        }
        Some(DavRecord { locks, ..self.record })
    }
}

impl DriveService {
    /// Returns what WebDAV clients have stored with an entry.
    pub async fn dav(&self, actor: &Actor, entry: EntryId) -> Result<DavRecord> {
        let found = self.read_within(actor, move |view, scope| {
            scope.contains(view, entry)?.then(|| dav::dav(view, scope.tree, entry)).transpose()
        });
        found.await?.ok_or(Error::Refused(Refusal::NoSuchEntry))
    }

    /// Returns those of the entries that the actor can see, each with what WebDAV clients have stored with it.
    pub async fn entries_with_dav(&self, actor: &Actor, entries: Vec<EntryId>) -> Result<Vec<(Entry, DavRecord)>> {
        self.read_within(actor, move |view, scope| {
            let mut found = Vec::with_capacity(entries.len());
            for &id in &entries {
                if let Some(entry) = scope.find(view, &At::Entry(id))? {
                    found.push((entry, dav::dav(view, scope.tree, id)?));
                }
            }
            Ok(found)
        })
        .await
    }

    /// Stores a record that `dav` returned and the caller changed. Returns `false` if somebody else has changed it in
    /// the meantime.
    pub async fn set_dav(&self, actor: &Actor, entry: EntryId, record: DavRecord) -> Result<bool> {
        self.check_editor_of(actor, entry).await?;
        self.store_dav(actor, entry, record).await
    }

    pub async fn locks(&self, actor: &Actor) -> Result<Locks> {
        let top = actor.member.as_ref().map(|member| member.folder).filter(|folder| *folder != EntryId::ROOT);
        self.read_within(actor, move |view, scope| {
            let record = dav::dav(view, scope.tree, EntryId::ROOT)?;
            let Some(top) = top else { return Ok(Locks::new(record, Default::default(), DAV_LOCKS)) };
            let rooted = scope.tree_path(&[]);
            let is_file = scope.find(view, &At::Entry(top))?.is_some_and(|top| !top.record.is_folder());
            let shown = &rooted[rooted.len().saturating_sub(is_file.into())..];
            Ok(Locks::new(record, (lock_path(&rooted), lock_path(shown)), DAV_LOCKS / 2))
        })
        .await
    }

    /// Stores locks that `locks` returned and the caller changed. Returns `false` if somebody else has changed them in
    /// the meantime.
    pub async fn set_locks(&self, actor: &Actor, locks: Locks) -> Result<bool> {
        self.check_editor_of(actor, actor.member.as_ref().map_or(EntryId::ROOT, |member| member.folder)).await?;
        self.store_dav(actor, EntryId::ROOT, locks.into_record().ok_or(Error::Refused(Refusal::RoleForbids))?).await
    }

    async fn check_editor_of(&self, actor: &Actor, entry: EntryId) -> Result<()> {
        let can_edit_entry =
            move |view: &dyn MetadataView, scope: &TreeScope| Ok(scope.can_edit() && scope.contains(view, entry)?);
        if actor.member.is_none() || self.read_within(actor, can_edit_entry).await? {
            Ok(())
        } else {
            Err(Error::Refused(Refusal::RoleForbids))
        }
    }

    pub(super) async fn store_dav(&self, actor: &Actor, entry: EntryId, record: DavRecord) -> Result<bool> {
        let owner = Actor { member: None, ..actor.clone() };
        let next = DavRecord { step: record.step + 1, ..record };
        match self.change(&owner, TreeChange::SetDav { entry, next }).await {
            Err(Error::Refused(Refusal::PreconditionFailed)) => Ok(false),
            changed => changed.map(|_| true),
        }
    }

    /// Moves an entry, or fails with `StaleRevision` if the entry itself has changed since it was `seen`. Changes below
    /// a folder do not count. Only the owner can use this, because no command combines this condition with the checks
    /// for a member.
    pub async fn move_if_unchanged(&self, actor: &Actor, seen: &Entry, to: TreePath) -> Result<Entry> {
        let bucket = self.read(actor, |_, tree| Ok(tree.0.bucket)).await?;
        let entry = seen.record.id;
        let changed_seq = seen.record.changed_seq;
        let change = OwnerChange::Tree {
            origin: PathOrigin::Below(Below {
                folder: EntryId::ROOT,
                seen: Some(SeenEntry { entry, changed_seq }),
                kept: None,
            }),
            bucket,
            author: actor.author(),
            quota_bytes: actor.principal.quota_bytes,
            change: TreeChange::Move { from: At::Entry(entry), to, rename: None },
        };
        let moved = expect_entry_changed(
            self.metadata.commit(&actor.principal.credential_check, actor.principal.owner_key(), change).await?,
        )?;
        self.notifier.changed(actor.principal.owner_key());
        actor.audit_path(&moved.path);
        Ok(moved.into())
    }

    /// Returns up to `LINKS_MAX` members of all folders and files, including those in the trash.
    pub async fn all_members(&self, actor: &Actor) -> Result<Vec<(EntryId, UserId)>> {
        self.read(actor, |view, tree| {
            let range = KeyRange { from: tree.members_of(EntryId(0)).from, to: tree.members_of(EntryId(u64::MAX)).to };
            let mut members = Vec::new();
            view.scan(range.bounds(), &mut |key, _| {
                if let Ok(Key::Bucket(_, BucketKey::Tree(TreeKey::Member { folder, user }))) = key::parse(key) {
                    members.push((folder, user));
                }
                if members.len() < LINKS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            Ok(members)
        })
        .await
    }

    pub async fn entries_with_links(&self, actor: &Actor) -> Result<HashSet<EntryId>> {
        let links = self.read(actor, |view, tree| tree::query::links(view, tree, None, LINKS_MAX)).await?;
        Ok(links.into_iter().map(|link| link.entry).collect())
    }
}
