//! One step of a rewind, which brings a folder back to an earlier state (docs/internals/file-tree.md). It carries out
//! the verdict that `query::past` gives about each entry, and the caller loops over the steps. Nothing is lost: removed
//! entries go to the trash, and replaced contents become revisions.
//! Cost: `ENTRIES_MAX` verdicts at most. A step ends early if they were costly, the draft is full, or a folder is still
//! being measured (`path_limits`).

use onggi_types::format::Level;

use crate::apply::{Decision, Stop};
use crate::error::Result;
use crate::id::EntryId;
use crate::outcome::{Outcome, Refusal, RewindCounts, Rewound};
use crate::tree::apply::draft::{LocatedEntry, Route, RouteFolder, TotalsChange, TreeDraft};
use crate::tree::apply::revision;
use crate::tree::apply::trash::{free_name, mark_arrived_whole, move_to_trash, respell};
use crate::tree::command::{At, AutoRename, Rewind, RewindCursor, RewindStage};
use crate::tree::query::{self, DEPTH_MAX, FolderPlace, Past, PastEntry, PastPlace, ROUTE_MAX, RewindAction};
use crate::tree::{
    EntryKind, EntryName, EntryRecord, FormerPlace, FormerPlaceRecord, MomentRecord, PathSize, PlaceRecord, TreeRecord,
};

/// Limit of entries that one command looks at, whatever it asks for.
const ENTRIES_MAX: u32 = 500;

pub(crate) fn rewind(tree: &mut TreeDraft<'_, '_>, rewind: &Rewind) -> Decision<Outcome> {
    let top = tree.find(&At::Entry(rewind.folder))?;
    if !top.record.is_folder() {
        return Err(Refusal::NotAFolder.into());
    }
    // An entry that an earlier release stored under a reserved name gets that name back.
    tree.reserves_names = false;
    let since = query::since(tree.bucket.draft.view(), tree.space, &tree.record, rewind.to_ms)??;
    let cursor = rewind.cursor.unwrap_or_else(|| RewindCursor::begin(RewindStage::Trash, tree.record.seq));
    let limit = rewind.limit.clamp(1, ENTRIES_MAX) as usize;
    let page = query::rewind_page(&past(tree, rewind), since, cursor, limit)?;
    let mut tally = Tally::default();
    for (done, entry) in page.entries.into_iter().enumerate() {
        let must_stop = tree.bucket.draft.is_full() || (done > 0 && past(tree, rewind).is_over_budget());
        if must_stop || !rewind_entry(tree, rewind, cursor.stage, entry.id, &mut tally)? {
            return Ok(tally.outcome(entry.lost_before, Some(entry.cursor)));
        }
    }
    Ok(tally.outcome(page.lost, page.next.or_else(|| cursor.next_stage(tree.record.seq))))
}

/// What a step has done so far.
#[derive(Default)]
struct Tally {
    counts: RewindCounts,
    /// See `Outcome::RewoundPartly`.
    overlong: u64,
}

impl Tally {
    fn outcome(self, lost: u64, next: Option<RewindCursor>) -> Outcome {
        let step = Rewound { counts: RewindCounts { lost: self.counts.lost + lost, ..self.counts }, next };
        match self.overlong {
            0 => Outcome::Rewound(step),
            overlong => Outcome::RewoundPartly { step, overlong },
        }
    }
}

/// Carries out the verdict about one entry. Returns false if the next step must continue with this entry.
fn rewind_entry(
    tree: &mut TreeDraft<'_, '_>,
    rewind: &Rewind,
    stage: RewindStage,
    entry: EntryId,
    tally: &mut Tally,
) -> Decision<bool> {
    let Tally { counts, overlong } = tally;
    let Some(verdict) = past(tree, rewind).verdict(stage, entry)? else {
        return Ok(true);
    };
    match verdict {
        RewindAction::Restore { .. } | RewindAction::Move => match put_back(tree, rewind, entry, counts) {
            // `place_entry` checks the paths before it changes anything, so the draft is sound after these.
            Err(Stop::Refused(Refusal::PathTooDeep | Refusal::PathTooLong)) if tree.bucket.draft.level >= Level(3) => {
                *overlong += 1;
            }
            Err(Stop::Unfinished(rows)) => {
                rows.into_iter().for_each(|(key, value)| tree.bucket.draft.put_stored(key, value));
                return Ok(false);
            }
            done => done?,
        },
        RewindAction::Remove { .. } => {
            let found = tree.find(&At::Entry(entry))?;
            move_to_trash(tree, found)?;
            counts.add(verdict.counts());
        }
        RewindAction::Reset { rev } => {
            // An entry that could not be restored cannot be changed either.
            if query::find(tree.bucket.draft.view(), tree.space, &At::Entry(entry))?.is_some() {
                revision::restore(tree, entry, rev)?;
                counts.add(verdict.counts());
            }
        }
        RewindAction::Lost => counts.add(verdict.counts()),
    }
    Ok(true)
}

fn past<'t>(tree: &'t TreeDraft<'_, '_>, rewind: &Rewind) -> Past<'t> {
    let view = tree.bucket.draft.view();
    let level = tree.bucket.draft.level;
    Past { view, space: tree.space, folder: rewind.folder, to_ms: rewind.to_ms, level, places_read: &tree.places_read }
}

/// Moves an entry back to where it was. The folders above it are moved back first, so that no folder can end up inside
/// itself.
fn put_back(tree: &mut TreeDraft<'_, '_>, rewind: &Rewind, entry: EntryId, counts: &mut RewindCounts) -> Decision<()> {
    let Some(current) = past(tree, rewind).current_entry(entry)? else {
        return Ok(());
    };
    let (former_route, displaces_occupant) = match past(tree, rewind).past_place(entry, &current)? {
        PastPlace::Inside(former_route) => (former_route, true),
        // An entry that has the name there is not part of this rewind, and keeps it.
        PastPlace::Outside(past_place) => (vec![(entry, past_place)], false),
        PastPlace::NotLive | PastPlace::Lost => return Ok(()),
    };
    for (entry, past_place) in former_route.into_iter().rev() {
        let Some(current) = past(tree, rewind).current_entry(entry)? else {
            return Ok(());
        };
        if !current.is_at(&past_place) && !place_entry(tree, rewind, current, &past_place, displaces_occupant, counts)?
        {
            return Ok(());
        }
    }
    Ok(())
}

/// Moves or restores an entry to its former place. Returns true if it is there afterwards.
fn place_entry(
    tree: &mut TreeDraft<'_, '_>,
    rewind: &Rewind,
    current: PastEntry,
    past_place: &FolderPlace,
    displaces_occupant: bool,
    counts: &mut RewindCounts,
) -> Decision<bool> {
    let id = current.record.id;
    let route = query::route_of(tree.bucket.draft.view(), tree.space, past_place.parent)?;
    let Some(route) = route.filter(|route| route.depth() <= DEPTH_MAX && !route.contains(id)) else {
        return Ok(false);
    };
    let mut name = past_place.name.clone();
    let occupant = tree.child(&route, &name)?;
    if let Some(found) = occupant.as_ref().filter(|found| found.record.id != id && !displaces_occupant) {
        match free_name(tree, &route, Some(&numbered_rename(&name, found.record.is_folder())))? {
            Some(other) => name = other,
            None => return Ok(false),
        }
    }
    let former = current_path(tree, &current)?;
    tree.check_paths(&current.record, former, PathSize::at(&route, &name))?;
    match occupant {
        Some(found) if found.record.id == id => {
            respell(tree, found, &name)?;
            counts.moved += 1;
            return Ok(true);
        }
        Some(found) if displaces_occupant => {
            let is_name_free = displace_occupant(tree, rewind, found, counts)?;
            if !is_name_free {
                return Ok(false);
            }
        }
        Some(_) | None => {}
    }
    let record = match query::find(tree.bucket.draft.view(), tree.space, &At::Entry(id))? {
        Some(found) => {
            tree.vacate(&found)?;
            tree.detach_entry(&found)?;
            counts.moved += 1;
            found.record
        }
        None => {
            let entries = query::entry_count(&current.record);
            let Some(record) = extract_from_trash(tree, current)? else {
                return Ok(false);
            };
            counts.restored += entries;
            record
        }
    };
    tree.attach_entry(&route, &name, mark_arrived_whole(record), Some(PathSize::ANY))?;
    Ok(true)
}

/// Returns the size of the path that an entry has, or had when it was deleted. It is zero for an entry in a deleted
/// folder.
fn current_path(tree: &TreeDraft<'_, '_>, current: &PastEntry) -> Result<PathSize> {
    let path = match &current.place {
        PlaceRecord::Live { parent, name } => {
            query::route_of(tree.bucket.draft.view(), tree.space, *parent)?.map(|route| PathSize::at(&route, name))
        }
        PlaceRecord::Trashed { seq } => tree.trash_item(*seq)?.map(|item| PathSize::from_path(&item.path)),
    };
    Ok(path.unwrap_or_default())
}

/// Frees a name that a later entry has taken. That entry goes to the trash if it is new and empty. Otherwise it is
/// renamed until its own turn comes, since its contents may be old.
fn displace_occupant(
    tree: &mut TreeDraft<'_, '_>,
    rewind: &Rewind,
    found: LocatedEntry,
    counts: &mut RewindCounts,
) -> Decision<bool> {
    let id = found.record.id;
    let past = past(tree, rewind);
    let is_away = match past.current_entry(id)? {
        Some(current) => matches!(past.past_place(id, &current)?, PastPlace::NotLive),
        None => false,
    };
    let is_empty = found.record.folder().is_none_or(|folder| folder.totals.files + folder.totals.folders == 0);
    if is_away && is_empty {
        counts.removed += 1;
        move_to_trash(tree, found)?;
        return Ok(true);
    }
    let rename = numbered_rename(&found.name, found.record.is_folder());
    let Some(name) = free_name(tree, &found.route, Some(&rename))? else {
        return Ok(false);
    };
    let route: Route = found.route.clone();
    tree.vacate(&found)?;
    tree.detach_entry(&found)?;
    tree.attach_entry(&route, &name, mark_arrived_whole(found.record), Some(PathSize::ANY))?;
    Ok(true)
}

/// Takes an entry out of the trash, or out of a folder in the trash. Returns `None` if that item is being purged.
fn extract_from_trash(tree: &mut TreeDraft<'_, '_>, current: PastEntry) -> Result<Option<EntryRecord>> {
    let (parent, name) = match current.place {
        PlaceRecord::Trashed { seq } => {
            let item = tree.trash_item(seq)?.filter(|item| !item.purging);
            return item.map(|item| tree.leave_trash(item)).transpose();
        }
        PlaceRecord::Live { parent, name } => (parent, name),
    };
    let mut at = parent;
    let mut ancestors = Vec::new();
    let item = loop {
        match tree.bucket.draft.get(&tree.space.place(at))? {
            Some(PlaceRecord::Live { parent, name }) if ancestors.len() <= ROUTE_MAX => {
                ancestors.push(RouteFolder { id: at, parent, name: name.name });
                at = parent;
            }
            Some(PlaceRecord::Trashed { seq }) => break tree.trash_item(seq)?,
            _ => return Ok(None),
        }
    };
    let Some(mut item) = item.filter(|item| !item.purging) else {
        return Ok(None);
    };
    let removal = TotalsChange::removing(current.record.totals());
    tree.unlink(parent, &name, current.record.is_folder());
    ancestors.iter().try_for_each(|ancestor| tree.touch_folder(ancestor, removal))?;
    if let EntryKind::Folder(folder) = &mut item.entry.kind {
        folder.totals = removal.added_to(folder.totals)?;
    }
    tree.bucket.draft.put(tree.space.trash(item.seq), &item);
    tree.count_files(current.record.totals(), 1);
    tree.change_trash(removal)?;
    tree.record_former_place(current.record.id, FormerPlace::Folder { parent, name }, tree.record.seq + 1)?;
    Ok(Some(current.record))
}

/// Returns the pattern for a free name beside this one: `stem (1).ext`.
fn numbered_rename(name: &EntryName, is_folder: bool) -> AutoRename {
    let dots = |text: &str| text.rfind('.').filter(|at| *at > 0 && !is_folder);
    let part = |name: &str, key: &str| EntryName { name: name.to_owned(), key: key.to_owned() };
    let (stem, extension) = match (dots(&name.name), dots(&name.key)) {
        (Some(name_dot), Some(key_dot)) => {
            let (stem, extension) = name.name.split_at(name_dot);
            let (stem_key, extension_key) = name.key.split_at(key_dot);
            (part(stem, stem_key), part(extension, extension_key))
        }
        _ => (name.clone(), part("", "")),
    };
    AutoRename { stem, label: part("", ""), extension }
}

// The history on which a rewind relies: the former places of entries, and the tree's counters over time.
// Invariant: every change of an entry's place leaves a row, and purging an entry deletes its rows.

/// Former places that are remembered for one entry. Beyond this, the oldest is forgotten.
const FORMER_PLACES_MAX: usize = 64;

impl TreeDraft<'_, '_> {
    /// Records that the entry leaves this place with the change `seq`.
    pub(crate) fn record_former_place(&mut self, entry: EntryId, place: FormerPlace, seq: u64) -> Result<()> {
        let known = query::former_places(self.bucket.draft.view(), self.space, entry)?;
        let excess = (known.len() + 1).saturating_sub(FORMER_PLACES_MAX);
        for (seq, _) in known.iter().take(excess) {
            self.bucket.draft.delete(self.space.former_place(entry, *seq));
        }
        let record = FormerPlaceRecord { until_ms: self.time_ms(), place, by: Some(self.author.clone()) };
        self.bucket.draft.put(self.space.former_place(entry, seq), &record);
        Ok(())
    }

    pub(crate) fn delete_former_places(&mut self, entry: EntryId) -> Result<()> {
        for (seq, _) in query::former_places(self.bucket.draft.view(), self.space, entry)? {
            self.bucket.draft.delete(self.space.former_place(entry, seq));
        }
        Ok(())
    }

    /// Records the tree's counters from before this command, if it is the first change in its span of time.
    pub(crate) fn note_moment(&mut self, before: &TreeRecord) -> Result<()> {
        let key = self.space.moment(self.time_ms() / MomentRecord::SPAN_MS);
        if self.record.seq != before.seq && !self.bucket.draft.exists(&key)? {
            let moment = MomentRecord { seq: before.seq, last_entry: before.last_entry };
            self.bucket.draft.put(key, &moment);
        }
        Ok(())
    }

    /// Deletes all moments before `before_ms` except the last one, which says how far back a rewind can go.
    pub(crate) fn trim_moments(&mut self, before_ms: u64, limit: usize) -> Result<()> {
        let oldest = query::moments(self.bucket.draft.view(), self.space, 0, limit)?;
        let old = oldest.iter().filter(|(span, _)| (span + 1) * MomentRecord::SPAN_MS <= before_ms).count();
        for (span, _) in oldest.iter().take(old.saturating_sub(1)) {
            self.bucket.draft.delete(self.space.moment(*span));
        }
        Ok(())
    }
}
