//! A tree draft collects the changes that one command makes to one tree. It writes the rows of entries in their
//! folders, updates the totals and `subtree_seq` of every ancestor, and settles counters and quota at the end. The
//! feed's rows are in `feed`, and each kind of change has its own file.

use std::cell::Cell;

use onggi_types::format::Level;

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket::{Versioning, quota};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, EntryId, OwnerKey};
use crate::key::{BucketSpace, TreeSpace};
use crate::outcome::{EntryChanged, Outcome, Refusal};
use crate::tree::apply::path_limits::MEASURED_MAX;
use crate::tree::command::At;
use crate::tree::query::{self, DEPTH_MAX};
use crate::tree::{
    Author, ChangeRecord, EntryKind, EntryName, EntryRecord, FolderRecord, MomentRecord, NameRecord, PathSize,
    PlaceRecord, Totals, TreeRecord, shares_folder,
};

pub(crate) use crate::tree::query::{LocatedEntry, Route, RouteFolder};

pub(crate) struct TreeDraft<'d, 'a> {
    pub(crate) bucket: BucketDraft<'d, 'a>,
    pub(crate) space: TreeSpace,
    pub(crate) record: TreeRecord,
    pub(crate) author: Author,
    /// Entries that the command may still measure (`path_limits`).
    pub(super) measure_budget: usize,
    /// See `query::Past::places_read`.
    pub(super) places_read: Cell<usize>,
    /// Whether a move, copy or upload may continue the file that has just left its name (`save`).
    pub(super) detects_saves: bool,
    /// Whether no entry may take a name of the folder of shares (`shares_folder`).
    pub(super) reserves_names: bool,
    /// Bytes that this command adds even if they exceed the quota.
    pub(super) bytes_beyond_quota: u64,
    before: TreeRecord,
}

/// Creates the tree of a new bucket with an empty root. Repeating it changes nothing.
pub(crate) fn create_tree(draft: &mut Draft<'_>, owner: OwnerKey, bucket: BucketId) -> Decision<()> {
    let space = TreeSpace(BucketSpace::new(owner, bucket));
    if draft.exists(&space.tree())? {
        return Ok(());
    }
    let record = TreeRecord {
        created_ms: draft.time_ms,
        last_entry: EntryId::ROOT.0,
        seq: 0,
        feed_floor: 0,
        reserved_bytes: 0,
        trash: Totals::default(),
        departure: None,
        moves: Vec::new(),
    };
    let root = EntryRecord {
        id: EntryId::ROOT,
        created_ms: draft.time_ms,
        changed_seq: 0,
        kind: EntryKind::Folder(FolderRecord::default()),
    };
    let name = EntryName { name: String::new(), key: String::new() };
    draft.put(space.tree(), &record);
    let moment = MomentRecord { seq: record.seq, last_entry: record.last_entry };
    draft.put(space.moment(draft.time_ms / MomentRecord::SPAN_MS), &moment);
    if draft.level >= Level(3) {
        draft.put(space.file_change(0), &ChangeRecord::Entry(EntryId::ROOT));
    }
    draft.put(space.entry(EntryId::NONE, "", true), &root);
    draft.put(space.place(EntryId::ROOT), &PlaceRecord::Live { parent: EntryId::NONE, name });
    Ok(())
}

impl<'d, 'a> TreeDraft<'d, 'a> {
    pub(crate) fn open(draft: &'d mut Draft<'a>, owner: OwnerKey, bucket: BucketId, author: &Author) -> Decision<Self> {
        let bucket = BucketDraft::open(draft, owner, bucket)?;
        if bucket.record.versioning != Versioning::Revisions {
            return Err(Refusal::WrongBucketKind.into());
        }
        let space = TreeSpace(bucket.space);
        let record = bucket.tree()?;
        Ok(Self {
            detects_saves: bucket.draft.level >= Level(3),
            reserves_names: bucket.draft.level >= Level(4),
            bucket,
            space,
            before: record.clone(),
            record,
            author: author.clone(),
            measure_budget: MEASURED_MAX,
            bytes_beyond_quota: 0,
            places_read: Cell::new(0),
        })
    }

    /// Settles counters and quota. Reserved bytes count as used.
    pub(crate) fn close(mut self, quota_bytes: Option<u64>) -> Decision<()> {
        self.note_moment(&self.before.clone())?;
        if self.record.seq != self.before.seq {
            self.note_stamp();
        }
        let Self { bucket, space, record, before, bytes_beyond_quota, .. } = self;
        let quota_bytes = quota_bytes.map(|quota_bytes| quota_bytes.saturating_add(bytes_beyond_quota));
        if let Some(quota_bytes) = quota_bytes
            && record.reserved_bytes > before.reserved_bytes
            && quota::used(bucket.draft, space.0)?.saturating_add(record.reserved_bytes) > quota_bytes
        {
            return Err(Refusal::QuotaExceeded.into());
        }
        bucket.draft.put(space.tree(), &record);
        bucket.close(quota_bytes.map(|quota_bytes| quota_bytes.saturating_sub(record.reserved_bytes)))
    }

    pub(crate) fn time_ms(&self) -> u64 {
        self.bucket.draft.time_ms
    }

    /// Returns a live entry. Refused if there is none.
    pub(crate) fn find(&self, at: &At) -> Decision<LocatedEntry> {
        Ok(query::find(self.bucket.draft.view(), self.space, at)?.ok_or(Refusal::NoSuchEntry)?)
    }

    /// Returns the entry with this name in a folder.
    pub(crate) fn child(&self, route: &Route, name: &EntryName) -> Result<Option<LocatedEntry>> {
        query::child(self.bucket.draft.view(), self.space, route, &name.key)
    }

    /// Returns whether no entry may be added to a folder under this name.
    pub(crate) fn is_reserved(&self, route: &Route, name: &EntryName) -> bool {
        self.reserves_names && route.folder() == EntryId::ROOT && shares_folder::is_reserved(&name.key)
    }

    /// Returns the route to the folder at `path`, and creates missing folders.
    pub(crate) fn ensure_folders(&mut self, path: &[EntryName]) -> Decision<Route> {
        let mut route = Route::root();
        for name in path {
            let folder = match query::child_by_name(self.bucket.draft.view(), self.space, route.folder(), &name.key)? {
                Some((name, record)) => LocatedEntry { route, name, record },
                None => self.add_folder(&route, name)?,
            };
            route = folder.into_route()?;
        }
        Ok(route)
    }

    pub(crate) fn add_folder(&mut self, route: &Route, name: &EntryName) -> Decision<LocatedEntry> {
        let record = EntryRecord {
            id: self.next_entry(),
            created_ms: self.time_ms(),
            changed_seq: 0,
            kind: EntryKind::Folder(FolderRecord::default()),
        };
        self.begin_path_bound(record.id);
        self.attach_entry(route, name, record, None)
    }

    pub(crate) fn next_entry(&mut self) -> EntryId {
        self.record.last_entry += 1;
        EntryId(self.record.last_entry)
    }

    /// Adds an entry to a folder in which its name is free, with a row in the feed. `former` is the path that it had,
    /// empty for a copy. It is `None` for a new entry.
    pub(crate) fn attach_entry(
        &mut self,
        route: &Route,
        name: &EntryName,
        mut record: EntryRecord,
        former: Option<PathSize>,
    ) -> Decision<LocatedEntry> {
        if self.is_reserved(route, name) {
            return Err(Refusal::NameReserved.into());
        }
        if self.bucket.draft.level >= Level(3) {
            self.check_paths(&record, former.unwrap_or_default(), PathSize::at(route, name))?;
        } else if route.depth() > DEPTH_MAX {
            return Err(Refusal::PathTooDeep.into());
        }
        self.raise_path_bounds(route, name, &record)?;
        self.note_change(&mut record)?;
        self.write_entry_rows(route.folder(), name, &record);
        self.update_ancestors(route, TotalsChange::adding(record.totals()))?;
        Ok(LocatedEntry { route: route.clone(), name: name.clone(), record })
    }

    /// Writes the three rows of an entry in a folder.
    pub(crate) fn write_entry_rows(&mut self, parent: EntryId, name: &EntryName, record: &EntryRecord) {
        let is_folder = record.is_folder();
        let draft = &mut *self.bucket.draft;
        draft.put(self.space.entry(parent, &name.name, is_folder), record);
        draft.put(self.space.name(parent, &name.key), &NameRecord { name: name.name.clone(), is_folder });
        draft.put(self.space.place(record.id), &PlaceRecord::Live { parent, name: name.clone() });
    }

    /// Takes an entry out of its folder. The caller writes its new `place`.
    pub(crate) fn detach_entry(&mut self, found: &LocatedEntry) -> Result<()> {
        self.unlink(found.route.folder(), &found.name, found.record.is_folder());
        self.update_ancestors(&found.route, TotalsChange::removing(found.record.totals()))
    }

    pub(crate) fn unlink(&mut self, parent: EntryId, name: &EntryName, is_folder: bool) {
        self.bucket.draft.delete(self.space.entry(parent, &name.name, is_folder));
        self.bucket.draft.delete(self.space.name(parent, &name.key));
    }

    /// Updates an entry where it is, with a row in the feed.
    pub(crate) fn update(&mut self, found: &mut LocatedEntry, before: Totals) -> Result<()> {
        self.note_change(&mut found.record)?;
        self.put_in_place(found);
        self.update_ancestors(&found.route, TotalsChange::between(before, found.record.totals()))
    }

    pub(crate) fn put_in_place(&mut self, found: &LocatedEntry) {
        let key = self.space.entry(found.route.folder(), &found.name.name, found.record.is_folder());
        self.bucket.draft.put(key, &found.record);
    }

    /// Records the change in every folder from the root down to here.
    pub(crate) fn update_ancestors(&mut self, route: &Route, change: TotalsChange) -> Result<()> {
        route.folders().iter().try_for_each(|ancestor| self.touch_folder(ancestor, change))
    }

    pub(crate) fn touch_folder(&mut self, ancestor: &RouteFolder, change: TotalsChange) -> Result<()> {
        let key = self.space.entry(ancestor.parent, &ancestor.name, true);
        let missing = || Error::new(ErrorKind::Corrupt, format!("folder {:?} has no record", ancestor.id));
        let mut record: EntryRecord = self.bucket.draft.get(&key)?.ok_or_else(missing)?;
        if let EntryKind::Folder(folder) = &mut record.kind {
            folder.subtree_seq = folder.subtree_seq.max(self.record.seq);
            if !change.is_zero() {
                folder.totals = change.added_to(folder.totals)?;
            }
        }
        self.bucket.draft.put(key, &record);
        Ok(())
    }

    pub(crate) fn change_trash(&mut self, change: TotalsChange) -> Result<()> {
        self.record.trash = change.added_to(self.record.trash)?;
        Ok(())
    }
}

/// Returns the outcome for a changed entry.
pub(crate) fn changed(found: LocatedEntry) -> Outcome {
    Outcome::EntryChanged(EntryChanged { path: found.path(), entry: found.record, unchanged: false, trashed: None })
}

/// Returns the outcome for an entry that was already as requested.
pub(crate) fn unchanged(found: LocatedEntry) -> Outcome {
    Outcome::EntryChanged(EntryChanged { path: found.path(), entry: found.record, unchanged: true, trashed: None })
}

// Totals: the difference that a change makes to the totals of a folder or of the trash.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TotalsChange {
    before: Totals,
    after: Totals,
}

impl TotalsChange {
    pub(crate) fn adding(totals: Totals) -> Self {
        Self { before: Totals::default(), after: totals }
    }

    pub(crate) fn removing(totals: Totals) -> Self {
        Self { before: totals, after: Totals::default() }
    }

    pub(crate) fn between(before: Totals, after: Totals) -> Self {
        Self { before, after }
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.before == self.after
    }

    pub(crate) fn added_to(&self, totals: Totals) -> Result<Totals> {
        let before = &self.before;
        let after = &self.after;
        Ok(Totals {
            files: adjusted_total("files", totals.files, before.files, after.files)?,
            folders: adjusted_total("folders", totals.folders, before.folders, after.folders)?,
            bytes: adjusted_total("bytes", totals.bytes, before.bytes, after.bytes)?,
            revisions: adjusted_total("revisions", totals.revisions, before.revisions, after.revisions)?,
            revision_bytes: adjusted_total(
                "revision bytes",
                totals.revision_bytes,
                before.revision_bytes,
                after.revision_bytes,
            )?,
        })
    }
}

fn adjusted_total(total_name: &str, count: u64, before: u64, after: u64) -> Result<u64> {
    count
        .checked_add(after)
        .and_then(|count| count.checked_sub(before))
        .ok_or_else(|| Error::new(ErrorKind::Corrupt, format!("total of {total_name}: {count} - {before} + {after}")))
}
