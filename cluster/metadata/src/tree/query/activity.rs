//! Reads the feed backwards, to list what last happened to each entry below a folder.
//! Cost: the depth for each row of the page. If few rows are about the folder, a page reads up to `ROWS_MAX`. Recent
//! files have their own rows, so folders and deleted files cost nothing. Files elsewhere or in a deleted folder, and
//! the feed from before format level 3, cost `ROWS_PER_FILE_MAX` for each file that is asked for.
//! Invariant: it names nothing that was never in the folder, and nothing that was permanently deleted.

use std::ops::ControlFlow;

use crate::error::Result;
use crate::id::EntryId;
use crate::key::TreeSpace;
use crate::tree::command::At;
use crate::tree::query::changes::{FeedScope, ROWS_MAX, TreeEvent, feed_row};
use crate::tree::query::find::find;
use crate::tree::query::list::trash_item;
use crate::tree::query::past::former_places;
use crate::tree::{Author, ChangeRecord, EntryRecord, FormerPlace, RevisionReason};
use crate::view::{MetadataView, Metered};

/// Rows of the feed that are read at once.
const BATCH_MAX: usize = 1_000;
/// Rows that a page of recent files reads for each that it may return.
const ROWS_PER_FILE_MAX: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Added,
    Changed,
    /// The entry came back from the trash, or got earlier contents again.
    Restored,
    /// The entry was renamed. `from` is `None` if its folder was outside the requested folder at that time.
    Renamed {
        from: Option<String>,
    },
    Moved,
    MovedOut,
    Deleted,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ActivityEvent {
    pub action: Action,
    pub time_ms: u64,
    /// The author, if known. A new folder has none, and neither has a move from before format level 4.
    pub by: Option<Author>,
    pub event: TreeEvent,
}

#[derive(Clone, Copy, Debug)]
pub struct Activity {
    pub folder: EntryId,
    /// Only rows of the feed before this seq are read.
    pub before: u64,
    /// Leaves out folders, and whatever is no longer there.
    pub files_only: bool,
    pub limit: usize,
}

/// Returns a page of activity, newest first, and `before` for the next page. A page reads a bounded number of rows, so
/// it may be empty although more follows.
pub fn activity(
    view: &dyn MetadataView,
    space: TreeSpace,
    query: Activity,
) -> Result<(Vec<ActivityEvent>, Option<u64>)> {
    let view = &Metered::new(view);
    let scope = FeedScope { view, space, folder: query.folder, recursive: true };
    let mut found = Vec::new();
    let mut last = None;
    let mut seen = 0_usize;
    // Usually every row counts, and one more tells whether there is another page.
    let mut batch = query.limit.min(BATCH_MAX) + 1;
    let rows_max = if query.files_only { query.limit.saturating_mul(ROWS_PER_FILE_MAX) } else { ROWS_MAX };
    let rows_before = if query.files_only { file_rows_before } else { feed_rows_before };
    loop {
        let rows = rows_before(view, space, last.unwrap_or(query.before), batch)?;
        let is_end = rows.len() < batch;
        for (seq, row) in rows {
            if found.len() == query.limit || seen == rows_max.min(ROWS_MAX) || view.is_over_budget() {
                return Ok((found, last));
            }
            (last, seen) = (Some(seq), seen + 1);
            found.extend(match row {
                ChangeRecord::Entry(entry) => entry_activity(&scope, entry, query.files_only)?,
                ChangeRecord::Vacated { .. } if query.files_only => None,
                ChangeRecord::Vacated { parent, key } => vacated_activity(&scope, parent, &key, seq)?,
            });
        }
        if is_end {
            return Ok((found, None));
        }
        batch = seen.min(BATCH_MAX);
    }
}

type Rows = Vec<(u64, ChangeRecord)>;

/// Returns the rows of the feed before `seq`, newest first.
fn feed_rows_before(view: &dyn MetadataView, space: TreeSpace, seq: u64, limit: usize) -> Result<Rows> {
    last_rows(view, &space.change(0), &space.change(seq), limit)
}

/// Like `feed_rows_before`, but skips most rows that are not about files. Below the oldest row in `file_change`, the
/// feed may have files from before format level 3.
fn file_rows_before(view: &dyn MetadataView, space: TreeSpace, seq: u64, limit: usize) -> Result<Rows> {
    let mut rows = last_rows(view, &space.file_change(0), &space.file_change(seq), limit)?;
    let oldest = rows.last().map_or(seq, |(seq, _)| *seq);
    if oldest == 0 {
        rows.pop();
    } else if rows.len() < limit {
        let older = feed_rows_before(view, space, oldest, limit - rows.len())?;
        rows.extend(older);
    }
    Ok(rows)
}

fn last_rows(view: &dyn MetadataView, from: &[u8], to: &[u8], limit: usize) -> Result<Rows> {
    let mut rows = Vec::new();
    view.scan_reverse(from..to, &mut |key, value| {
        rows.push(feed_row(key, value));
        if rows.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    rows.into_iter().collect()
}

fn entry_activity(scope: &FeedScope<'_>, entry: EntryId, files_only: bool) -> Result<Option<ActivityEvent>> {
    let found = find(scope.view, scope.space, &At::Entry(entry))?;
    let found = found.filter(|found| found.route.contains(scope.folder) && !(files_only && found.record.is_folder()));
    let Some(found) = found else { return Ok(None) };
    let written = found.record.file().map_or(0, |file| file.head.rev);
    let mut places = former_places(scope.view, scope.space, entry)?;
    let (action, time_ms, by) = match places.pop().filter(|(seq, _)| *seq > written) {
        None => contents_activity(&found.record),
        Some((seq, former)) => {
            let action = match former.place {
                // The entry has never had another place, so it was a hidden copy.
                FormerPlace::Trash if places.is_empty() => Action::Added,
                FormerPlace::Trash => Action::Restored,
                FormerPlace::Folder { parent, name } if parent == found.route.folder() => {
                    Action::Renamed { from: scope.contained_at(parent, seq)?.then_some(name.name) }
                }
                FormerPlace::Folder { .. } => Action::Moved,
            };
            (action, former.until_ms, former.by)
        }
    };
    Ok(Some(ActivityEvent {
        action,
        time_ms,
        by,
        event: TreeEvent::Changed { path: found.path(), entry: found.record },
    }))
}

fn contents_activity(record: &EntryRecord) -> (Action, u64, Option<Author>) {
    let Some(file) = record.file() else { return (Action::Added, record.created_ms, None) };
    let action = match file.head.origin.reason() {
        RevisionReason::Restore => Action::Restored,
        _ if file.revisions == 0 && file.head.modified_ms <= record.created_ms => Action::Added,
        _ => Action::Changed,
    };
    (action, file.head.modified_ms, Some(file.head.author.clone()))
}

/// Returns the deletion or the move out of the folder that vacated this place. An entry that is in the folder again, or
/// still, is skipped, because it has a row of its own.
fn vacated_activity(scope: &FeedScope<'_>, parent: EntryId, key: &str, seq: u64) -> Result<Option<ActivityEvent>> {
    let Some(event @ TreeEvent::Removed { entry, time_ms, .. }) = scope.removed(parent, key)? else { return Ok(None) };
    if let Some(item) = trash_item(scope.view, scope.space, seq)? {
        return Ok(Some(ActivityEvent { action: Action::Deleted, time_ms, by: Some(item.by), event }));
    }
    let current = find(scope.view, scope.space, &At::Entry(entry))?;
    let Some((last_seq, former)) = former_places(scope.view, scope.space, entry)?.pop() else { return Ok(None) };
    let is_outside = current.is_some_and(|found| !found.route.contains(scope.folder));
    let moved_out = ActivityEvent { action: Action::MovedOut, time_ms, by: former.by, event };
    Ok((is_outside && last_seq == seq).then_some(moved_out))
}
