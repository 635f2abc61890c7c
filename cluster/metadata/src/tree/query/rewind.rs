//! Lists the rows that a rewind checks, page by page, previews what it would do, and says how far back the records
//! reach. `past` gives the verdict about an entry, and `apply` carries it out.
//! Cost: a verdict for each row of the page, which ends early if they are costly (`past`).

use std::cell::Cell;

use onggi_types::format::Level;

use crate::error::{Error, ErrorKind, Result};
use crate::id::EntryId;
use crate::key::{TreeKey, TreeSpace};
use crate::outcome::{Refusal, RewindCounts};
use crate::tree::command::{Rewind, RewindCursor, RewindStage};
use crate::tree::helper_files::is_temporary;
use crate::tree::query::changes::ROWS_MAX;
use crate::tree::query::list::{page, trash};
use crate::tree::query::past::{Past, PastPlace, RewindAction};
use crate::tree::{ChangeRecord, MomentRecord, PlaceRecord, TreeRecord, VacatedRecord};
use crate::view::{MetadataView, record};

/// How many moments are read. They may be out of order, because clocks differ.
const MOMENTS: usize = 8;

/// The counters of the tree at a time. Every change up to `seq` is older than that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Since {
    pub(crate) seq: u64,
    /// Entries up to this one existed.
    pub(crate) last_entry: u64,
}

/// The entries that a rewind checks next.
pub(crate) struct RewindPage {
    pub(crate) entries: Vec<RewindEntry>,
    /// The number of entries that existed at the time and were permanently deleted.
    pub(crate) lost: u64,
    pub(crate) next: Option<RewindCursor>,
}

/// An entry of a page, and what a step needs in order to end before it.
pub(crate) struct RewindEntry {
    pub(crate) id: EntryId,
    /// The cursor of a page that begins with this entry.
    pub(crate) cursor: RewindCursor,
    /// The part of `RewindPage::lost` that comes before this entry.
    pub(crate) lost_before: u64,
}

impl RewindCursor {
    /// Returns the cursor at the beginning of a stage. `seq` is that of the tree's last change.
    pub(crate) fn begin(stage: RewindStage, seq: u64) -> Self {
        let at = if stage == RewindStage::Trash { seq.saturating_add(1) } else { 0 };
        Self { stage, at, until: seq }
    }

    /// Returns the cursor at the beginning of the next stage, or `None` after the last.
    pub(crate) fn next_stage(self, seq: u64) -> Option<Self> {
        let stage = match self.stage {
            RewindStage::Trash => RewindStage::Places,
            RewindStage::Places => RewindStage::Arrivals,
            RewindStage::Arrivals => RewindStage::Contents,
            RewindStage::Contents => return None,
        };
        Some(Self::begin(stage, seq))
    }
}

/// The effect that a step of the rewind would have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preview {
    pub counts: RewindCounts,
    /// Entries that would move out of a folder which is itself removed. A preview moves nothing, so they are also
    /// counted with that folder.
    pub leaving: u64,
    pub next: Option<RewindCursor>,
}

pub fn preview(view: &dyn MetadataView, space: TreeSpace, rewind: &Rewind) -> Result<Result<Preview, Refusal>> {
    let Some(tree) = record::<TreeRecord>(view, &space.tree())? else {
        return Ok(Err(Refusal::NoSuchBucket));
    };
    let since = match since(view, space, &tree, rewind.to_ms)? {
        Ok(since) => since,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let cursor = rewind.cursor.unwrap_or_else(|| RewindCursor::begin(RewindStage::Trash, tree.seq));
    let places_read = &Cell::new(0);
    let past = Past { view, space, folder: rewind.folder, to_ms: rewind.to_ms, level: Level::NEWEST, places_read };
    let page = rewind_page(&past, since, cursor, rewind.limit as usize)?;
    let mut counts = RewindCounts { lost: page.lost, ..RewindCounts::default() };
    let mut leaving = 0;
    for (done, RewindEntry { id: entry, cursor, lost_before }) in page.entries.into_iter().enumerate() {
        if done > 0 && past.is_over_budget() {
            let lost = counts.lost - page.lost + lost_before;
            return Ok(Ok(Preview { counts: RewindCounts { lost, ..counts }, leaving, next: Some(cursor) }));
        }
        let mut verdicts = vec![past.verdict(cursor.stage, entry)?];
        if cursor.stage == RewindStage::Trash {
            // An entry in the trash has no row in the feed, by which the later stage would find it.
            verdicts.push(past.verdict(RewindStage::Contents, entry)?);
        }
        if verdicts.contains(&Some(RewindAction::Move)) {
            leaving += past.entries_leaving(entry)?;
        }
        verdicts.into_iter().flatten().for_each(|verdict| counts.add(verdict.counts()));
    }
    Ok(Ok(Preview { counts, leaving, next: page.next.or_else(|| cursor.next_stage(tree.seq)) }))
}

pub(crate) fn since(
    view: &dyn MetadataView,
    space: TreeSpace,
    tree: &TreeRecord,
    to_ms: u64,
) -> Result<Result<Since, Refusal>> {
    let earliest_ms = earliest(view, space)?;
    if earliest_ms.is_none_or(|earliest_ms| to_ms < earliest_ms) {
        return Ok(Err(Refusal::TooFarBack { earliest_ms: earliest_ms.unwrap_or(u64::MAX) }));
    }
    let later = moments(view, space, to_ms / MomentRecord::SPAN_MS, MOMENTS)?;
    let first = later.into_iter().map(|(_, moment)| moment).min_by_key(|moment| moment.seq);
    // Without a later moment, nothing has changed since.
    let first = first.unwrap_or(MomentRecord { seq: tree.seq, last_entry: tree.last_entry });
    Ok(Ok(Since { seq: first.seq, last_entry: first.last_entry }))
}

/// Returns the earliest time that a rewind can reach.
pub fn earliest(view: &dyn MetadataView, space: TreeSpace) -> Result<Option<u64>> {
    let first = moments(view, space, 0, 1)?.into_iter().next();
    // If the tree is older than its moments, the span of the first one is only known in part.
    Ok(first.map(|(span, moment)| (span + u64::from(moment.seq > 0)) * MomentRecord::SPAN_MS))
}

/// Returns moments, oldest first, from the span `from` on.
pub(crate) fn moments(
    view: &dyn MetadataView,
    space: TreeSpace,
    from: u64,
    limit: usize,
) -> Result<Vec<(u64, MomentRecord)>> {
    let rows = page::<MomentRecord>(view, &space.moments().starting_at(space.moment(from)), limit)?;
    let numbered = |(key, record)| match key {
        TreeKey::Moment { span } => Ok((span, record)),
        other => Err(Error::new(ErrorKind::Corrupt, format!("unexpected key among moments: {other:?}"))),
    };
    rows.into_iter().map(numbered).collect()
}

pub(crate) fn rewind_page(past: &Past<'_>, since: Since, cursor: RewindCursor, limit: usize) -> Result<RewindPage> {
    let limit = limit.clamp(1, ROWS_MAX);
    if cursor.stage == RewindStage::Trash {
        let mut items = trash(past.view, past.space, Some(cursor.at), limit)?;
        let is_full = items.len() == limit;
        items.retain(|item| item.seq > since.seq);
        let next = if is_full && items.len() == limit { items.last().map(|item| item.seq) } else { None };
        let entries = items.iter().map(|item| RewindEntry {
            id: item.entry.id,
            cursor: RewindCursor { at: item.seq + 1, ..cursor },
            lost_before: 0,
        });
        let entries = entries.collect();
        return Ok(RewindPage { entries, lost: 0, next: next.map(|at| RewindCursor { at, ..cursor }) });
    }
    let first = cursor.at.max(since.seq).saturating_add(1);
    let range = past.space.changes().starting_at(past.space.change(first));
    let rows = page::<ChangeRecord>(past.view, &range, limit)?;
    let mut found = RewindPage { entries: Vec::new(), lost: 0, next: None };
    let is_full = rows.len() == limit;
    for (key, row) in rows {
        let TreeKey::Change { seq } = key else {
            return Err(Error::new(ErrorKind::Corrupt, format!("unexpected key in the feed: {key:?}")));
        };
        if seq > cursor.until {
            found.next = None;
            break;
        }
        found.next = is_full.then_some(RewindCursor { at: seq, ..cursor });
        match row {
            ChangeRecord::Entry(id) => {
                let cursor = RewindCursor { at: seq - 1, ..cursor };
                found.entries.push(RewindEntry { id, cursor, lost_before: found.lost });
            }
            ChangeRecord::Vacated { parent, key } if cursor.stage == RewindStage::Places => {
                found.lost += u64::from(is_lost(past, since, parent, &key)?);
            }
            ChangeRecord::Vacated { .. } => {}
        }
        if past.is_over_budget() {
            found.next = Some(RewindCursor { at: seq, ..cursor });
            break;
        }
    }
    Ok(found)
}

/// Returns whether the entry that was at this place at the time has been permanently deleted.
fn is_lost(past: &Past<'_>, since: Since, parent: EntryId, key: &str) -> Result<bool> {
    let Some(vacated) = record::<VacatedRecord>(past.view, &past.space.vacated(parent, key))? else {
        return Ok(false);
    };
    // Only records of format level 3 have an author. Older records are counted as they were before.
    let is_part_of_save = vacated.by.is_some() && is_temporary(&vacated.name);
    if vacated.time_ms <= past.to_ms || vacated.entry.0 > since.last_entry || is_part_of_save {
        return Ok(false);
    }
    if record::<PlaceRecord>(past.view, &past.space.place(vacated.entry))?.is_some() {
        return Ok(false);
    }
    let above = if parent == past.folder {
        return Ok(true);
    } else {
        past.current_entry(parent)?
    };
    match above {
        Some(above) => Ok(matches!(past.past_place(parent, &above)?, PastPlace::Inside(_))),
        None => Ok(past.folder == EntryId::ROOT),
    }
}
