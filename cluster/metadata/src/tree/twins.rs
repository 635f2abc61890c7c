//! Records, changes and queries of a drive that also exists in another region (docs/internals/regions.md). The twin of
//! an entry is the same entry in the other drive. "Here" is this drive, and "there" is the other one.
//! Cost: NoteTwins is linear in its lists.

use crate::apply::Decision;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{ClusterId, EntryId};
use crate::key::{TreeKey, TreeSpace};
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::draft::TreeDraft;
use crate::tree::command::NoteTwins;
use crate::tree::query::list::page;
use crate::tree::{EntryName, query};
use crate::view::{self, MetadataView};

/// Identifies a drive in another region: its cluster (16 bytes), and the time when it was created there (8 bytes),
/// which differs for each drive of a user.
pub type OtherDriveId = [u8; 24];

pub fn other_drive_id(region: &ClusterId, created_ms: u64) -> OtherDriveId {
    let mut id = [0; 24];
    id[..16].copy_from_slice(region);
    id[16..].copy_from_slice(&created_ms.to_be_bytes());
    id
}

/// How far a drive and the same one in another region are synchronised.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("region drive record")]
pub struct RegionDriveRecord {
    /// Incremented by every change of this record. A node that does not know the last step was overtaken by another.
    pub step: u64,
    /// The position up to which this drive's feed was read.
    pub here: u64,
    /// The position up to which the other drive's feed was read.
    pub there: u64,
    /// The last mark that was left in the other drive. If that drive has a different mark, one of the two was restored
    /// from a backup.
    pub mark: u64,
    /// Whether one side was restored from a backup, and not everything was compared since.
    pub is_set_back: bool,
}

/// The state that a drive keeps about the one that synchronises it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("mark record")]
pub struct MarkRecord {
    pub mark: u64,
    /// The last entry number that had been given out when the mark was left.
    pub last_entry: u64,
}

/// An entry that exists in both regions, as it was when both sides were last the same.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("twin record")]
pub struct TwinRecord {
    /// The entry's number in the other drive.
    pub there: EntryId,
    /// The number of the entry's folder in this drive.
    pub parent: EntryId,
    pub name: EntryName,
    /// The head revisions of a file; 0 for a folder.
    pub rev_here: u64,
    pub rev_there: u64,
    /// The seq of the entry's own last change on either side.
    pub seq_here: u64,
    pub seq_there: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub enum Side {
    #[tag(0)]
    Here,
    #[tag(1)]
    There,
}

/// An entry, by its number on that side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub struct SideEntry {
    pub side: Side,
    pub entry: EntryId,
}

/// A folder whose contents are to be compared, starting after a name.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("comparison record")]
pub struct ComparisonRecord {
    /// The name after which the comparison continues. Empty for all contents.
    pub after: String,
    /// Compares everything below the folder, too.
    pub deep: bool,
    /// Whether entries that the other side lacks count as lost or never sent. They are then created there, and nothing
    /// is deleted here.
    pub keeps: bool,
}

/// An entry that is to be checked again.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("unsettled record")]
pub enum UnsettledRecord {
    /// Work on the entry has begun, and continues after other entries had their turn.
    #[tag(1)]
    Begun,
    /// The entry is handled last, because it is a folder that is to be deleted.
    #[tag(2)]
    Last,
    #[tag(3)]
    Refused { problem: String },
}

impl TwinRecord {
    /// Returns this record for an entry that is live on neither side. If one side restores the entry, that is a change
    /// for the other.
    pub fn dormant(&self) -> Self {
        Self { parent: EntryId::NONE, ..self.clone() }
    }

    /// Returns this record for twins whose last common state is unknown. The home region's place and contents then win.
    /// Later deletions are still propagated.
    pub fn without_base_state(&self, seq_here: u64, seq_there: u64) -> Self {
        let name = EntryName { name: String::new(), key: String::new() };
        Self { there: self.there, parent: EntryId::ROOT, name, rev_here: 0, rev_there: 0, seq_here, seq_there }
    }

    pub fn has_base_state(&self) -> bool {
        !self.name.name.is_empty()
    }

    pub fn is_dormant(&self) -> bool {
        self.parent == EntryId::NONE
    }
}

impl MarkRecord {
    /// Returns whether the stored mark is the expected `mark` or the next one, which may have been left with its answer
    /// lost.
    pub fn matches_expected(&self, mark: u64) -> bool {
        self.mark == mark || self.mark == mark + 1
    }
}

impl ComparisonRecord {
    pub fn all(deep: bool, keeps_missing: bool) -> Self {
        Self { after: String::new(), deep, keeps: keeps_missing }
    }

    /// Merges two comparisons. The result begins where this one begins, and has the flags of both.
    pub fn merged_with(&self, known: Option<&Self>) -> Self {
        let (deep, keeps) = known.map_or((false, false), |known| (known.deep, known.keeps));
        Self { after: self.after.clone(), deep: self.deep || deep, keeps: self.keeps || keeps }
    }
}

impl UnsettledRecord {
    /// Returns the problem to show to people, if there is one.
    pub fn problem(self) -> Option<String> {
        match self {
            Self::Refused { problem } => Some(problem),
            Self::Begun | Self::Last => None,
        }
    }
}

impl Side {
    pub fn other(self) -> Self {
        match self {
            Self::Here => Self::There,
            Self::There => Self::Here,
        }
    }
}

impl SideEntry {
    pub fn here(entry: EntryId) -> Self {
        Self { side: Side::Here, entry }
    }

    pub fn there(entry: EntryId) -> Self {
        Self { side: Side::There, entry }
    }
}

// Changes of what is remembered about the same drive in other regions (docs/internals/regions.md).
// Invariant: an entry has at most one twin in another drive, which is the twin of no other entry. Entries that were
// permanently deleted on both sides have none.

pub(crate) fn note(tree: &mut TreeDraft<'_, '_>, note: &NoteTwins) -> Decision<Outcome> {
    let other = &note.other;
    let drive_key = tree.space.region_drive(other);
    let known: RegionDriveRecord = tree.bucket.draft.get(&drive_key)?.unwrap_or_default();
    if known.step != note.step {
        return Err(Refusal::StaleTwins.into());
    }
    let (here, there) = note.reached.unwrap_or((known.here, known.there));
    let is_set_back = note.is_set_back.unwrap_or(known.is_set_back);
    let record = RegionDriveRecord { step: known.step + 1, here, there, mark: note.mark, is_set_back };
    tree.bucket.draft.put(drive_key, &record);
    for (entry, twin) in &note.twins {
        tree.forget_twin(other, *entry)?;
        if let Some(twin) = twin {
            tree.remember_twin(other, *entry, twin)?;
        }
    }
    for (folder, comparison) in &note.comparisons {
        let key = tree.space.comparison(other, *folder);
        match comparison {
            Some(comparison) => {
                let known: Option<ComparisonRecord> = tree.bucket.draft.get(&key)?;
                tree.bucket.draft.put(key, &comparison.merged_with(known.as_ref()));
            }
            None => tree.bucket.draft.delete(key),
        }
    }
    for (entry, unsettled) in &note.unsettled {
        for is_last in [false, true] {
            tree.bucket.draft.delete(tree.space.unsettled(other, is_last, *entry));
        }
        if let Some(unsettled) = unsettled {
            let is_last = *unsettled == UnsettledRecord::Last;
            tree.bucket.draft.put(tree.space.unsettled(other, is_last, *entry), unsettled);
        }
    }
    Ok(Outcome::Done)
}

pub(crate) fn leave_mark(tree: &mut TreeDraft<'_, '_>, by: &OtherDriveId, mark: u64) -> Decision<Outcome> {
    let mark_key = tree.space.region_mark(by);
    let known: MarkRecord = tree.bucket.draft.get(&mark_key)?.unwrap_or_default();
    // A mark that arrives late must not make it look as if the drive had been restored from a backup.
    if mark > known.mark {
        tree.bucket.draft.put(mark_key, &MarkRecord { mark, last_entry: tree.record.last_entry });
    }
    Ok(Outcome::Done)
}

impl TreeDraft<'_, '_> {
    fn remember_twin(&mut self, other: &OtherDriveId, entry: EntryId, twin: &TwinRecord) -> Result<()> {
        // The entry was purged meanwhile.
        if !self.bucket.draft.exists(&self.space.place(entry))? {
            return Ok(());
        }
        let reverse_key = self.space.twin_there(other, twin.there);
        if let Some(before) = self.bucket.draft.get::<EntryId>(&reverse_key)? {
            self.bucket.draft.delete(self.space.twin(before, other));
        }
        self.bucket.draft.put(self.space.twin(entry, other), twin);
        self.bucket.draft.put(reverse_key, &entry);
        Ok(())
    }

    fn forget_twin(&mut self, other: &OtherDriveId, entry: EntryId) -> Result<()> {
        let key = self.space.twin(entry, other);
        if let Some(twin) = self.bucket.draft.get::<TwinRecord>(&key)? {
            self.bucket.draft.delete(self.space.twin_there(other, twin.there));
            self.bucket.draft.delete(key);
        }
        Ok(())
    }

    /// Forgets the twins of an entry that is permanently deleted along with the folder that it was in.
    pub(crate) fn forget_twins(&mut self, entry: EntryId) -> Result<()> {
        for (other, _) in query::twins_of(self.bucket.draft.view(), self.space, entry)? {
            self.forget_twin(&other, entry)?;
        }
        Ok(())
    }

    /// Like `forget_twins`, but keeps the record while the other side still has the entry: without it, the entry would
    /// come back from there.
    pub(crate) fn forget_settled_twins(&mut self, entry: EntryId) -> Result<()> {
        for (other, twin) in query::twins_of(self.bucket.draft.view(), self.space, entry)? {
            if twin.is_dormant() {
                self.forget_twin(&other, entry)?;
            }
        }
        Ok(())
    }
}

// Queries of what is remembered about the same drive in another region.

/// Returns how far the two drives are synchronised, or `None` if they were never compared.
pub fn region_drive(
    view: &dyn MetadataView,
    space: TreeSpace,
    other: &OtherDriveId,
) -> Result<Option<RegionDriveRecord>> {
    view::record(view, &space.region_drive(other))
}

/// Returns the drives in other regions that this one is kept in sync with.
pub fn region_drives(view: &dyn MetadataView, space: TreeSpace) -> Result<Vec<(OtherDriveId, RegionDriveRecord)>> {
    let rows = page::<RegionDriveRecord>(view, &space.region_drives(), usize::MAX)?;
    let other = |(key, record)| match key {
        TreeKey::RegionDrive { other } => Some((other, record)),
        _ => None,
    };
    Ok(rows.into_iter().filter_map(other).collect())
}

/// Returns the twin of an entry of this drive.
pub fn twin(
    view: &dyn MetadataView,
    space: TreeSpace,
    other: &OtherDriveId,
    entry: EntryId,
) -> Result<Option<TwinRecord>> {
    view::record(view, &space.twin(entry, other))
}

/// Returns the entry of this drive whose twin is `there`.
pub fn twin_of(
    view: &dyn MetadataView,
    space: TreeSpace,
    other: &OtherDriveId,
    there: EntryId,
) -> Result<Option<EntryId>> {
    view::record(view, &space.twin_there(other, there))
}

/// Returns at most `limit` entries of this drive whose twins have greater numbers than `last`.
pub fn twins_beyond(
    view: &dyn MetadataView,
    space: TreeSpace,
    other: &OtherDriveId,
    last: u64,
    limit: usize,
) -> Result<Vec<EntryId>> {
    let first = space.twin_there(other, EntryId(last.saturating_add(1)));
    let rows = page::<EntryId>(view, &space.twins_there(other).starting_at(first), limit)?;
    Ok(rows.into_iter().map(|(_, entry)| entry).collect())
}

/// Returns the last mark that the other drive left here, or `None` if it never left one.
pub fn region_mark(view: &dyn MetadataView, space: TreeSpace, other: &OtherDriveId) -> Result<Option<MarkRecord>> {
    view::record(view, &space.region_mark(other))
}

/// Returns the folders that are still to be compared.
pub fn comparisons(
    view: &dyn MetadataView,
    space: TreeSpace,
    other: &OtherDriveId,
    limit: usize,
) -> Result<Vec<(SideEntry, ComparisonRecord)>> {
    let rows = page::<ComparisonRecord>(view, &space.comparisons(other), limit)?;
    let folder = |(key, record)| match key {
        TreeKey::Comparison { folder, .. } => Some((folder, record)),
        _ => None,
    };
    Ok(rows.into_iter().filter_map(folder).collect())
}

/// Returns those of `entries` that wait to be moved to the trash when nothing else is left to do.
pub fn waiting_last(
    view: &dyn MetadataView,
    space: TreeSpace,
    other: &OtherDriveId,
    entries: &[SideEntry],
) -> Result<Vec<SideEntry>> {
    let mut waiting = Vec::new();
    for entry in entries {
        let row: Option<UnsettledRecord> = view::record(view, &space.unsettled(other, true, *entry))?;
        waiting.extend(row.map(|_| *entry));
    }
    Ok(waiting)
}

/// Returns the entries that are still to be settled, starting after the row `after`. Entries that are handled last are
/// at the end.
pub fn unsettled(
    view: &dyn MetadataView,
    space: TreeSpace,
    other: &OtherDriveId,
    after: Option<&(SideEntry, UnsettledRecord)>,
    limit: usize,
) -> Result<Vec<(SideEntry, UnsettledRecord)>> {
    let mut range = space.all_unsettled(other);
    if let Some((entry, row)) = after {
        let after = space.unsettled(other, *row == UnsettledRecord::Last, *entry);
        range = range.starting_at([&after[..], &[0]].concat());
    }
    let rows = page::<UnsettledRecord>(view, &range, limit)?;
    let entry = |(key, record)| match key {
        TreeKey::Unsettled { entry, .. } => Some((entry, record)),
        _ => None,
    };
    Ok(rows.into_iter().filter_map(entry).collect())
}

/// Returns the twins of the entry in all other drives.
pub(crate) fn twins_of(
    view: &dyn MetadataView,
    space: TreeSpace,
    entry: EntryId,
) -> Result<Vec<(OtherDriveId, TwinRecord)>> {
    let rows = page::<TwinRecord>(view, &space.twins_of(entry), usize::MAX)?;
    let other = |(key, twin)| match key {
        TreeKey::Twin { other, .. } => Some((other, twin)),
        _ => None,
    };
    Ok(rows.into_iter().filter_map(other).collect())
}
