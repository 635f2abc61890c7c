//! Walk: the entries below a folder, page by page, in the byte order of S3 keys.
//! Owns: resuming by path: the walk continues after the place of the last listed entry, even if that is gone.

use onggi_storage_engine::format::Record;

use crate::error::{Error, ErrorKind, Result};
use crate::id::EntryId;
use crate::key::TreeSpace;
use crate::tree::command::CopiedEntry;
use crate::tree::query::list::{standing_name, tree_key};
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

struct Level<'v> {
    folder: EntryId,
    /// Ends in a slash; empty for the top.
    path: String,
    cursor: Cursor<'v>,
}

pub fn walk(view: &dyn MetadataView, space: TreeSpace, walk: &Walk) -> Result<WalkPage> {
    let top = Cursor::new(view, space.entries_with(walk.folder, &walk.prefix));
    let mut levels = vec![Level { folder: walk.folder, path: String::new(), cursor: top }];
    if let Some(after) = &walk.after {
        go_behind(view, space, &mut levels, after)?;
    }
    let mut page = WalkPage::default();
    let mut last = None;
    while let Some(level) = levels.last_mut() {
        let Some((name, record)) = next_of(level)? else {
            levels.pop();
            continue;
        };
        if page.entries.len() == walk.limit {
            page.next = last;
            break;
        }
        level.cursor.advance();
        let is_left_out = walk.unchanged_since.is_some_and(|seq| record.changed_seq > seq);
        if is_left_out {
            continue;
        }
        let path = format!("{}{name}", level.path);
        last = Some(path.clone());
        let inside = (walk.recursive && record.is_folder()).then_some(record.id);
        page.entries.push(Walked { path: path.trim_end_matches('/').to_owned(), record });
        if let Some(folder) = inside {
            let cursor = Cursor::new(view, space.entries_of(folder));
            levels.push(Level { folder, path, cursor });
        }
    }
    Ok(page)
}

fn next_of(level: &mut Level<'_>) -> Result<Option<(String, EntryRecord)>> {
    match level.cursor.peek()? {
        Some((key, value)) => Ok(Some((standing_name(tree_key(key)?)?, EntryRecord::from_bytes(value)?))),
        None => Ok(None),
    }
}

/// Opens the folders on the way to `after`, as far as they exist, each after what was listed.
fn go_behind<'v>(view: &'v dyn MetadataView, space: TreeSpace, levels: &mut Vec<Level<'v>>, after: &str) -> Result<()> {
    for name in after.split_inclusive('/') {
        let Some(level) = levels.last_mut() else {
            return Ok(());
        };
        let is_folder = name.ends_with('/');
        let key = space.entry(level.folder, name.trim_end_matches('/'), is_folder);
        if !is_folder {
            level.cursor.skip_past(key);
            return Ok(());
        }
        level.cursor.skip_to(key);
        let Some((standing, record)) = next_of(level)? else {
            return Ok(());
        };
        if standing != name {
            return Ok(());
        }
        level.cursor.advance();
        let path = format!("{}{name}", level.path);
        levels.push(Level { folder: record.id, path, cursor: Cursor::new(view, space.entries_of(record.id)) });
    }
    Ok(())
}

// Originals: the entries below a folder, page by page, in the order in which they are copied.

#[derive(Clone, Debug, Default, PartialEq)]
pub struct OriginalsPage {
    pub entries: Vec<CopiedEntry>,
    /// Where to continue, in the same state of the tree; `None`: this page is the last.
    pub next: Option<String>,
}

/// `after` is a value of `OriginalsPage::next`.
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

/// Copies in progress, in the order of their ids, starting after `after`.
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
