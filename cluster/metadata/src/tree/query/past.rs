//! Finds out where the entries of a folder were at an earlier time, and what restores that state
//! (docs/internals/file-tree.md). Its verdict about an entry serves both a rewind (`apply`) and its preview.
//! Cost: a verdict reads the former places, 64 at most, of each folder above the entry, and finds the revision of a
//! file by bisection. Before format level 3, it reads all revisions since that time.
//! Invariant: the verdict depends on the records alone, and an entry that is as it was has none, so repeating a
//! finished rewind does nothing.

use std::cell::Cell;

use onggi_types::format::Level;

use crate::error::{Error, ErrorKind, Result};
use crate::id::EntryId;
use crate::key::{TreeKey, TreeSpace};
use crate::outcome::RewindCounts;
use crate::tree::command::RewindStage;
use crate::tree::query::find::{ROUTE_MAX, find_anywhere, route_of};
use crate::tree::query::list::{page, revisions, trash_item};
use crate::tree::{EntryName, EntryRecord, FileRecord, FormerPlace, FormerPlaceRecord, PlaceRecord, RevisionRecord};
use crate::view::MetadataView;

/// Revisions of a file that are read at once.
const REVISIONS: usize = 16;
/// Once a step of a rewind has read this many present and former places, it begins no further verdict.
const PLACES_READ_MAX: usize = 20_000;

/// A folder at an earlier time.
#[derive(Clone, Copy)]
pub(crate) struct Past<'v> {
    pub(crate) view: &'v dyn MetadataView,
    pub(crate) space: TreeSpace,
    pub(crate) folder: EntryId,
    pub(crate) to_ms: u64,
    pub(crate) level: Level,
    /// The number of places that the step has read so far.
    pub(crate) places_read: &'v Cell<usize>,
}

/// An entry and its current place.
pub(crate) struct PastEntry {
    pub(crate) record: EntryRecord,
    pub(crate) place: PlaceRecord,
}

/// A place in a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FolderPlace {
    pub(crate) parent: EntryId,
    pub(crate) name: EntryName,
}

pub(crate) enum PastPlace {
    /// The entry was in the folder. The list has the entry and the folders above it up to that one, from the bottom up,
    /// with their places.
    Inside(Vec<(EntryId, FolderPlace)>),
    Outside(FolderPlace),
    /// The entry did not exist yet, or was in the trash.
    NotLive,
    /// A folder that the entry was in has been permanently deleted.
    Lost,
}

enum PlaceAtTime {
    Absent,
    Trash,
    At(FolderPlace),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RewindAction {
    /// Restore the entry from the trash. It has this many entries, counting those below it.
    Restore {
        entries: u64,
    },
    Move,
    /// Move the entry to the trash. It has this many entries, counting those below it.
    Remove {
        entries: u64,
    },
    /// The file had the contents of this revision.
    Reset {
        rev: u64,
    },
    /// The earlier state cannot be restored.
    Lost,
}

impl RewindAction {
    pub(crate) fn counts(self) -> RewindCounts {
        let none = RewindCounts::default();
        match self {
            Self::Restore { entries } => RewindCounts { restored: entries, ..none },
            Self::Move => RewindCounts { moved: 1, ..none },
            Self::Remove { entries } => RewindCounts { removed: entries, ..none },
            Self::Reset { .. } => RewindCounts { reset: 1, ..none },
            Self::Lost => RewindCounts { lost: 1, ..none },
        }
    }
}

impl Past<'_> {
    /// Returns whether the step has read so much that it must leave the rest to another step. Counting entries is not
    /// enough, because each folder above one may have been moved many times.
    pub(crate) fn is_over_budget(&self) -> bool {
        self.level >= Level(3) && self.places_read.get() >= PLACES_READ_MAX
    }

    /// Returns what a stage of the rewind has to do with an entry, if anything.
    pub(crate) fn verdict(&self, stage: RewindStage, entry: EntryId) -> Result<Option<RewindAction>> {
        if entry == self.folder || entry == EntryId::ROOT {
            return Ok(None);
        }
        let Some(current) = self.current_entry(entry)? else {
            return Ok(None);
        };
        let entries = entry_count(&current.record);
        Ok(match (stage, self.past_place(entry, &current)?) {
            (RewindStage::Trash, PastPlace::Inside(_)) => Some(self.restore(&current)?),
            (RewindStage::Trash, PastPlace::Lost) if self.folder == EntryId::ROOT => Some(RewindAction::Lost),
            (RewindStage::Places, PastPlace::Inside(former_route))
                if !former_route.first().is_some_and(|(_, past_place)| current.is_at(past_place)) =>
            {
                Some(if self.is_live(&current)? { RewindAction::Move } else { RewindAction::Restore { entries } })
            }
            (RewindStage::Places, PastPlace::Outside(_)) if self.is_below(&current)? => Some(RewindAction::Move),
            (RewindStage::Places, PastPlace::Lost) if self.is_below(&current)? => Some(RewindAction::Lost),
            (RewindStage::Arrivals, PastPlace::NotLive) if self.is_below(&current)? => {
                (!self.is_parent_removed(&current)?).then_some(RewindAction::Remove { entries })
            }
            (RewindStage::Contents, PastPlace::Inside(_)) => self.contents(&current.record)?,
            _ => None,
        })
    }

    /// Returns how many entries leave a folder that is itself to be removed, when this entry moves back.
    pub(crate) fn entries_leaving(&self, entry: EntryId) -> Result<u64> {
        match self.current_entry(entry)? {
            Some(current) if self.is_below(&current)? && self.is_parent_removed(&current)? => {
                Ok(entry_count(&current.record))
            }
            _ => Ok(0),
        }
    }

    pub(crate) fn current_entry(&self, entry: EntryId) -> Result<Option<PastEntry>> {
        Ok(find_anywhere(self.view, self.space, entry)?.map(|(record, place)| PastEntry { record, place }))
    }

    pub(crate) fn past_place(&self, entry: EntryId, current: &PastEntry) -> Result<PastPlace> {
        let PlaceAtTime::At(past_place) = self.place_at_time(current)? else {
            return Ok(PastPlace::NotLive);
        };
        let mut former_route = vec![(entry, past_place.clone())];
        let mut at = past_place.parent;
        while at != self.folder {
            if at == EntryId::ROOT {
                return Ok(PastPlace::Outside(past_place));
            }
            let Some(above) = self.current_entry(at)? else { return Ok(PastPlace::Lost) };
            if former_route.len() > ROUTE_MAX {
                return Ok(PastPlace::Lost);
            }
            match self.place_at_time(&above)? {
                PlaceAtTime::At(above) => {
                    let entry = std::mem::replace(&mut at, above.parent);
                    former_route.push((entry, above));
                }
                PlaceAtTime::Trash => return Ok(PastPlace::NotLive),
                PlaceAtTime::Absent => return Ok(PastPlace::Lost),
            }
        }
        Ok(PastPlace::Inside(former_route))
    }

    /// Returns where the entry was at the time, whatever became of the folder that it was in.
    fn place_at_time(&self, current: &PastEntry) -> Result<PlaceAtTime> {
        if current.record.created_ms > self.to_ms {
            return Ok(PlaceAtTime::Absent);
        }
        let known = former_places(self.view, self.space, current.record.id)?;
        self.places_read.set(self.places_read.get() + 1 + known.len());
        let since = known.into_iter().map(|(_, former)| former).find(|former| former.until_ms > self.to_ms);
        Ok(match since.map(|former| former.place) {
            Some(FormerPlace::Folder { parent, name }) => PlaceAtTime::At(FolderPlace { parent, name }),
            Some(FormerPlace::Trash) => PlaceAtTime::Trash,
            None => match &current.place {
                PlaceRecord::Live { parent, name } => {
                    PlaceAtTime::At(FolderPlace { parent: *parent, name: name.clone() })
                }
                PlaceRecord::Trashed { .. } => PlaceAtTime::Trash,
            },
        })
    }

    fn restore(&self, current: &PastEntry) -> Result<RewindAction> {
        if let PlaceRecord::Trashed { seq } = current.place
            && trash_item(self.view, self.space, seq)?.is_some_and(|item| item.purging)
        {
            return Ok(RewindAction::Lost);
        }
        Ok(RewindAction::Restore { entries: entry_count(&current.record) })
    }

    fn contents(&self, record: &EntryRecord) -> Result<Option<RewindAction>> {
        let Some(file) = record.file().filter(|file| file.head.modified_ms > self.to_ms) else {
            return Ok(None);
        };
        let Some(past_revision) = self.revision_at_time(record.id)? else {
            return Ok(Some(RewindAction::Lost));
        };
        Ok((!has_same_content(file, &past_revision)).then_some(RewindAction::Reset { rev: past_revision.rev }))
    }

    /// Returns the newest remaining revision from before the time.
    fn revision_at_time(&self, entry: EntryId) -> Result<Option<RevisionRecord>> {
        let mut before_rev = None;
        loop {
            let page = revisions(self.view, self.space, entry, before_rev, REVISIONS)?;
            before_rev = page.last().map(|last| last.rev);
            let past_revision = page.into_iter().find(|revision| revision.modified_ms <= self.to_ms);
            if past_revision.is_some() {
                return Ok(past_revision);
            }
            match before_rev {
                None => return Ok(None),
                Some(rev) if self.level >= Level(3) => return self.bisect_revisions(entry, rev),
                Some(_) => {}
            }
        }
    }

    /// Like `revision_at_time`, among the revisions before `before_rev`. If clocks went back and their times are out of
    /// order, it returns one from before the time whose successor is from after it.
    fn bisect_revisions(&self, entry: EntryId, before_rev: u64) -> Result<Option<RevisionRecord>> {
        let mut low = 0;
        let mut high = before_rev;
        let mut past_revision = None;
        while low < high {
            let middle = low + (high - low) / 2;
            match revisions(self.view, self.space, entry, Some(middle + 1), 1)?.pop() {
                Some(later) if later.modified_ms > self.to_ms => high = later.rev,
                earlier => (low, past_revision) = (middle + 1, earlier),
            }
        }
        Ok(past_revision)
    }

    fn is_live(&self, current: &PastEntry) -> Result<bool> {
        match current.place {
            PlaceRecord::Live { parent, .. } => Ok(route_of(self.view, self.space, parent)?.is_some()),
            PlaceRecord::Trashed { .. } => Ok(false),
        }
    }

    /// Returns whether the entry is live and below the folder.
    fn is_below(&self, current: &PastEntry) -> Result<bool> {
        match current.place {
            PlaceRecord::Live { parent, .. } => {
                let route = route_of(self.view, self.space, parent)?;
                Ok(route.is_some_and(|route| route.contains(self.folder)))
            }
            PlaceRecord::Trashed { .. } => Ok(false),
        }
    }

    /// Returns whether the folder that contains the entry is itself to be removed.
    fn is_parent_removed(&self, current: &PastEntry) -> Result<bool> {
        match current.place {
            PlaceRecord::Live { parent, .. } if parent != self.folder => match self.current_entry(parent)? {
                Some(above) => Ok(matches!(self.past_place(parent, &above)?, PastPlace::NotLive)),
                None => Ok(false),
            },
            _ => Ok(false),
        }
    }
}

impl PastEntry {
    pub(crate) fn is_at(&self, place: &FolderPlace) -> bool {
        matches!(&self.place, PlaceRecord::Live { parent, name } if *parent == place.parent && *name == place.name)
    }
}

pub(crate) fn entry_count(record: &EntryRecord) -> u64 {
    let totals = record.totals();
    totals.files + totals.folders
}

fn has_same_content(file: &FileRecord, past_revision: &RevisionRecord) -> bool {
    let is_same = file.head.content_hash.is_some() && file.head.content_hash == past_revision.content_hash;
    file.head.content == past_revision.content || (is_same && file.head.bytes == past_revision.bytes)
}

/// Returns the former places of an entry, oldest first, each with the seq of the change that ended it.
pub(crate) fn former_places(
    view: &dyn MetadataView,
    space: TreeSpace,
    entry: EntryId,
) -> Result<Vec<(u64, FormerPlaceRecord)>> {
    let rows = page::<FormerPlaceRecord>(view, &space.former_places(entry), usize::MAX)?;
    let numbered = |(key, record)| match key {
        TreeKey::Stood { seq, .. } => Ok((seq, record)),
        other => Err(Error::new(ErrorKind::Corrupt, format!("unexpected key among former places: {other:?}"))),
    };
    rows.into_iter().map(numbered).collect()
}
