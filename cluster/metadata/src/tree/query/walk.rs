//! Lists the entries below a folder, page by page, in the byte order of S3 keys. A walk resumes by path: it continues
//! after the place of the last listed entry, even if that entry is gone.
//! Cost: the page and its depth, and up to `SKIPPED_MAX` entries that have changed.

use crate::error::{Error, ErrorKind, Result};
use crate::id::EntryId;
use crate::key::TreeSpace;
use crate::limits::PAGE_PATH_BYTES;
use crate::tree::command::CopiedEntry;
use crate::tree::query::list::entry_at;
use crate::tree::{CopyRecord, EntryRecord, PlaceRecord};
use crate::view::{Cursor, MetadataView, record};

#[derive(Clone, Debug, PartialEq)]
pub struct Walk {
    pub folder: EntryId,
    /// The beginning of the names directly in the folder, as they are spelled.
    pub prefix: String,
    /// Also lists the contents of folders.
    pub recursive: bool,
    /// A value of `WalkPage::next`, or any path below the folder. With a slash at the end, it is a folder whose
    /// contents come next.
    pub after: Option<String>,
    /// Leaves out entries that changed after this seq, with all that is below them.
    pub unchanged_since: Option<u64>,
    pub limit: usize,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct WalkPage {
    pub entries: Vec<Walked>,
    pub next: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Walked {
    /// The path from the folder: `A/b.txt`.
    pub path: String,
    pub record: EntryRecord,
}

/// Entries that one page leaves out because they have changed, before it ends early.
const SKIPPED_MAX: usize = 10_000;

struct Level<'v> {
    folder: EntryId,
    /// The length of the folder's path, with the slash at the end. All levels share one string, so that the memory of a
    /// walk is linear in its depth.
    path_bytes: usize,
    cursor: Cursor<'v>,
}

/// Lowers the limit of a walk whose caller puts `path` before each entry.
pub fn limit_below(path: &str, limit: usize) -> usize {
    limit.min(PAGE_PATH_BYTES.div_ceil(path.len().max(1)))
}

/// Returns a page of the walk. It may have fewer entries than `limit`, or none, although more follow.
pub fn walk(view: &dyn MetadataView, space: TreeSpace, walk: &Walk) -> Result<WalkPage> {
    walk_where(view, space, walk, &|_, _| true)
}

/// Returns those entries of a page that are wanted, by their name and record. Only these get a path.
pub fn walk_where(
    view: &dyn MetadataView,
    space: TreeSpace,
    walk: &Walk,
    is_wanted: &dyn Fn(&str, &EntryRecord) -> bool,
) -> Result<WalkPage> {
    let (mut levels, mut path) = begin(view, space, walk)?;
    let mut page = WalkPage::default();
    let mut seen = 0;
    let mut skipped = 0;
    let mut page_bytes = 0;
    while let Some(level) = levels.last_mut() {
        let Some((name, record)) = entry_at(&mut level.cursor)? else {
            levels.pop();
            continue;
        };
        if seen == walk.limit || skipped == SKIPPED_MAX || page_bytes >= PAGE_PATH_BYTES {
            page.next = (seen + skipped > 0).then_some(path);
            break;
        }
        level.cursor.advance();
        path.truncate(level.path_bytes);
        path.push_str(&name);
        if walk.leaves_out(&record) {
            skipped += 1;
            continue;
        }
        seen += 1;
        if walk.recursive && record.is_folder() {
            levels.push(Level::new(view, space, record.id, &path));
        }
        if is_wanted(name.trim_end_matches('/'), &record) {
            page_bytes += path.len();
            page.entries.push(Walked { path: path.trim_end_matches('/').to_owned(), record });
        }
    }
    Ok(page)
}

impl Walk {
    fn leaves_out(&self, record: &EntryRecord) -> bool {
        self.unchanged_since.is_some_and(|seq| record.changed_seq > seq)
    }
}

impl<'v> Level<'v> {
    fn new(view: &'v dyn MetadataView, space: TreeSpace, folder: EntryId, path: &str) -> Self {
        Self { folder, path_bytes: path.len(), cursor: Cursor::new(view, space.entries_of(folder)) }
    }
}

/// Opens the folders on the way to `after`, as far as the walk enters them, each after what was listed. Also returns the
/// path of the last one.
fn begin<'v>(view: &'v dyn MetadataView, space: TreeSpace, walk: &Walk) -> Result<(Vec<Level<'v>>, String)> {
    let cursor = Cursor::new(view, space.entries_with(walk.folder, &walk.prefix));
    let mut levels = vec![Level { folder: walk.folder, path_bytes: 0, cursor }];
    let mut path = String::new();
    for name in walk.after.iter().flat_map(|after| after.split_inclusive('/')) {
        let Some(level) = levels.last_mut() else { break };
        let key = space.entry_named(level.folder, name);
        if !name.ends_with('/') {
            level.cursor.skip_past(key);
            break;
        }
        level.cursor.skip_to(key);
        let Some((_, record)) = entry_at(&mut level.cursor)?.filter(|(found_name, _)| found_name == name) else {
            break;
        };
        level.cursor.advance();
        if !walk.recursive || walk.leaves_out(&record) {
            break;
        }
        path.push_str(name);
        levels.push(Level::new(view, space, record.id, &path));
    }
    Ok((levels, path))
}

// Originals: the entries below a folder, page by page, in the order in which they are copied.

#[derive(Clone, Debug, Default, PartialEq)]
pub struct OriginalsPage {
    pub entries: Vec<CopiedEntry>,
    /// Where to continue, in the same state of the tree; `None`: this page is the last.
    pub next: Option<String>,
}

/// Returns a page of the entries to copy. `after` is a value of `OriginalsPage::next`.
pub fn originals(
    view: &dyn MetadataView,
    space: TreeSpace,
    folder: EntryId,
    after: Option<String>,
    limit: usize,
) -> Result<OriginalsPage> {
    let below = Walk { folder, prefix: String::new(), recursive: true, after, unchanged_since: None, limit };
    let page = walk(view, space, &below)?;
    let mut entries = Vec::with_capacity(page.entries.len());
    for walked in page.entries {
        let original = walked.record.id;
        let Some(PlaceRecord::Live { name, .. }) = record(view, &space.place(original))? else {
            return Err(Error::new(ErrorKind::Corrupt, format!("entry {} has no place", original.0)));
        };
        let depth = u32::try_from(walked.path.matches('/').count()).unwrap_or(u32::MAX);
        entries.push(CopiedEntry { depth, name, original, rev: walked.record.file().map(|file| file.head.rev) });
    }
    Ok(OriginalsPage { entries, next: page.next })
}

/// Returns the copies in progress, in the order of their ids, starting after `after`.
pub fn copies(
    view: &dyn MetadataView,
    space: TreeSpace,
    after: Option<EntryId>,
    limit: usize,
) -> Result<Vec<CopyRecord>> {
    let mut range = space.copies();
    if let Some(EntryId(after)) = after {
        range = range.starting_at(space.copy(EntryId(after + 1)));
    }
    Ok(crate::tree::query::list::page(view, &range, limit)?.into_iter().map(|(_, copy)| copy).collect())
}
