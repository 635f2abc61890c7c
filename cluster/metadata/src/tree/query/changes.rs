//! Reads the feed after a seq, and turns each row into an event for clients. The contents of a folder that arrived
//! whole come right after it, and entries that are in the trash by now are left out.
//! Cost: the depth for each row of the page. If few rows are about the folder, a page reads up to `ROWS_MAX`.

use onggi_types::format::Record;

use crate::error::{Error, ErrorKind, Result};
use crate::id::EntryId;
use crate::key::{TreeKey, TreeSpace};
use crate::limits::PAGE_PATH_BYTES;
use crate::tree::command::At;
use crate::tree::query::Route;
use crate::tree::query::find::{ROUTE_MAX, find, route_of};
use crate::tree::query::list::tree_key;
use crate::tree::query::past::former_places;
use crate::tree::query::walk::{Walk, limit_below, walk};
use crate::tree::{ChangeRecord, EntryRecord, FeedTrimRecord, FormerPlace, PlaceRecord, TreeRecord, VacatedRecord};
use crate::view::{Cursor, MetadataView, Metered, record};

/// Rows of the feed that one page reads, however few of them are about the folder that was asked for.
pub(crate) const ROWS_MAX: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangesAfter {
    pub seq: u64,
    /// Set if the page ended within the contents of a folder that the row of `seq` brought. It is a value of
    /// `WalkPage::next`.
    pub within: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "almost every event is a change")]
pub enum TreeEvent {
    Changed {
        path: String,
        entry: EntryRecord,
    },
    /// Everything that was at `path` is gone from there.
    Removed {
        path: String,
        entry: EntryId,
        was_folder: bool,
        time_ms: u64,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct ChangesPage {
    pub events: Vec<TreeEvent>,
    pub next: ChangesAfter,
    pub has_more: bool,
}

/// Returns the events below `folder` (only directly in it, unless `recursive`), oldest first. A page covers at least
/// one row of the feed.
pub fn changes(
    view: &dyn MetadataView,
    space: TreeSpace,
    folder: EntryId,
    recursive: bool,
    after: &ChangesAfter,
    limit: usize,
) -> Result<ChangesPage> {
    let view = &Metered::new(view);
    let scope = FeedScope { view, space, folder, recursive };
    let first = if after.within.is_some() { after.seq } else { after.seq.saturating_add(1) };
    let mut feed = Cursor::new(view, space.changes().starting_at(space.change(first)));
    let mut page = ChangesPage { events: Vec::new(), next: after.clone(), has_more: false };
    let mut rows = 0;
    let mut path_bytes = 0;
    while let Some((seq, row)) = take_row(&mut feed)? {
        if page.events.len() >= limit || rows == ROWS_MAX || path_bytes >= PAGE_PATH_BYTES || view.is_over_budget() {
            page.has_more = true;
            break;
        }
        rows += 1;
        let unfinished = page.next.within.take();
        let within = if page.next.seq == seq { unfinished } else { None };
        let (events, within) = match row {
            ChangeRecord::Vacated { parent, key } => (scope.removed(parent, &key)?.into_iter().collect(), None),
            ChangeRecord::Entry(entry) => scope.changed(entry, seq, within, limit - page.events.len())?,
        };
        path_bytes += events.iter().map(|event| event.path().len()).sum::<usize>();
        page.events.extend(events);
        page.next = ChangesAfter { seq, within };
        if page.next.within.is_some() {
            page.has_more = true;
            break;
        }
    }
    Ok(page)
}

impl TreeEvent {
    fn path(&self) -> &str {
        let (Self::Changed { path, .. } | Self::Removed { path, .. }) = self;
        path
    }
}

/// Returns the row at a cursor over the feed with its seq, and advances the cursor.
fn take_row(feed: &mut Cursor<'_>) -> Result<Option<(u64, ChangeRecord)>> {
    let row = feed.peek()?.map(|(key, value)| feed_row(key, value)).transpose()?;
    feed.advance();
    Ok(row)
}

pub(super) fn feed_row(key: &[u8], value: &[u8]) -> Result<(u64, ChangeRecord)> {
    match tree_key(key)? {
        TreeKey::Change { seq } | TreeKey::FileChange { seq } => Ok((seq, ChangeRecord::from_bytes(value)?)),
        other => Err(Error::new(ErrorKind::Corrupt, format!("unexpected key in the feed: {other:?}"))),
    }
}

pub(super) struct FeedScope<'a> {
    pub(super) view: &'a dyn MetadataView,
    pub(super) space: TreeSpace,
    pub(super) folder: EntryId,
    pub(super) recursive: bool,
}

impl FeedScope<'_> {
    fn covers(&self, route: &Route) -> bool {
        if self.recursive { route.contains(self.folder) } else { route.folder() == self.folder }
    }

    pub(super) fn removed(&self, parent: EntryId, key: &str) -> Result<Option<TreeEvent>> {
        let route = route_of(self.view, self.space, parent)?.filter(|route| self.covers(route));
        let Some(route) = route else { return Ok(None) };
        let vacated: Option<VacatedRecord> = record(self.view, &self.space.vacated(parent, key))?;
        let Some(VacatedRecord { seq, time_ms, entry, name, was_folder, .. }) = vacated else { return Ok(None) };
        let path = format!("{}/{name}", route.path());
        Ok(self.contained_at(parent, seq)?.then_some(TreeEvent::Removed { path, entry, was_folder, time_ms }))
    }

    /// Returns whether `parent` was in the requested folder at the change `seq`. An entry that left `parent` before
    /// `parent` came here was never here, and users who may only see this folder must not learn its name.
    pub(super) fn contained_at(&self, parent: EntryId, seq: u64) -> Result<bool> {
        let mut at = parent;
        for _ in 0..ROUTE_MAX {
            if at == self.folder || self.folder == EntryId::ROOT {
                return Ok(true);
            }
            let place_then = former_places(self.view, self.space, at)?.into_iter().find(|(until, _)| *until > seq);
            at = match place_then.map(|(_, former)| former.place) {
                Some(FormerPlace::Folder { parent, .. }) => parent,
                Some(FormerPlace::Trash) => return Ok(false),
                None => match record(self.view, &self.space.place(at))? {
                    Some(PlaceRecord::Live { parent, .. }) => parent,
                    _ => return Ok(false),
                },
            };
        }
        Ok(false)
    }

    /// Returns the events for an entry and for what arrived with it, from `within` on, and where to continue if there
    /// are more than `limit`.
    fn changed(
        &self,
        entry: EntryId,
        seq: u64,
        within: Option<String>,
        limit: usize,
    ) -> Result<(Vec<TreeEvent>, Option<String>)> {
        let found = find(self.view, self.space, &At::Entry(entry))?.filter(|found| self.covers(&found.route));
        let Some(found) = found else { return Ok((Vec::new(), None)) };
        let path = found.path();
        let includes_contents = self.recursive && found.record.folder().is_some_and(|folder| folder.arrived_whole);
        let mut events = Vec::new();
        if within.is_none() {
            events.push(TreeEvent::Changed { path: path.clone(), entry: found.record });
        }
        if !includes_contents {
            return Ok((events, None));
        }
        let below = Walk {
            folder: entry,
            prefix: String::new(),
            recursive: true,
            after: within,
            unchanged_since: Some(seq),
            // At least one, so that the page makes progress.
            limit: limit_below(&path, limit.saturating_sub(events.len()).max(1)),
        };
        let below = walk(self.view, self.space, &below)?;
        events.extend(
            below
                .entries
                .into_iter()
                .map(|walked| TreeEvent::Changed { path: format!("{path}/{}", walked.path), entry: walked.record }),
        );
        Ok((events, below.next))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct VacatedPage {
    /// The vacated places, each with its folder and its folded name.
    pub places: Vec<(EntryId, String, VacatedRecord)>,
    /// The feed has no other vacated place up to this seq.
    pub read_through: u64,
    /// Whether the limit of rows was reached before the limit of places. `TrimFeed` lets the next page begin after
    /// those rows.
    pub is_truncated: bool,
}

/// Returns the oldest vacated places whose row is still in the feed: `limit` at most, from `rows_max` rows at most.
pub fn vacated_places(view: &dyn MetadataView, space: TreeSpace, limit: usize, rows_max: usize) -> Result<VacatedPage> {
    let floor = record::<TreeRecord>(view, &space.tree())?.map_or(0, |tree| tree.feed_floor);
    let read_through = record::<FeedTrimRecord>(view, &space.feed_trim())?.unwrap_or_default().seq.max(floor);
    let mut feed = Cursor::new(view, space.changes().after(space.change(read_through)));
    let mut page = VacatedPage { places: Vec::new(), read_through, is_truncated: false };
    let mut rows = 0;
    while page.places.len() < limit
        && let Some((seq, row)) = take_row(&mut feed)?
    {
        if rows == rows_max {
            page.is_truncated = true;
            break;
        }
        (rows, page.read_through) = (rows + 1, seq);
        if let ChangeRecord::Vacated { parent, key } = row
            && let Some(vacated) = record(view, &space.vacated(parent, &key))?
        {
            page.places.push((parent, key, vacated));
        }
    }
    Ok(page)
}
