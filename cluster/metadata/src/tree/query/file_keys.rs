//! File keys: the live files of a tree as S3 keys, in byte order, starting at any key.
//! Cost: a seek is linear in the depth. A folder without files costs one row, whatever is in it.
//! Invariant: a folder's name ends in a slash in its parent's rows, so the order of entries, level by level, is that of
//! keys.

use crate::error::Result;
use crate::id::EntryId;
use crate::key::TreeSpace;
use crate::tree::EntryRecord;
use crate::tree::query::list::entry_at;
use crate::view::{Cursor, MetadataView, after_prefix};

/// The files whose keys begin with a prefix.
pub(crate) struct FileKeys<'v> {
    prefix: &'v str,
    view: &'v dyn MetadataView,
    space: TreeSpace,
    /// The open folders, from the root down.
    levels: Vec<Level<'v>>,
    /// The current key. The path of each open folder is a prefix of it.
    path: String,
}

struct Level<'v> {
    folder: EntryId,
    /// The length of its path, with the slash at the end.
    path_bytes: usize,
    cursor: Cursor<'v>,
}

impl<'v> FileKeys<'v> {
    pub(crate) fn new(view: &'v dyn MetadataView, space: TreeSpace, prefix: &'v str) -> Result<Self> {
        let mut keys = Self { prefix, view, space, levels: Vec::new(), path: String::new() };
        keys.seek(b"")?;
        Ok(keys)
    }

    /// Opens the folder at `path`.
    fn open(&mut self, folder: EntryId) {
        let cursor = Cursor::new(self.view, self.space.entries_of(folder));
        self.levels.push(Level { folder, path_bytes: self.path.len(), cursor });
    }

    /// Returns the next file without advancing.
    pub(crate) fn peek(&mut self) -> Result<Option<(String, EntryRecord)>> {
        while let Some(level) = self.levels.last_mut() {
            let Some((name, entry)) = entry_at(&mut level.cursor)? else {
                self.levels.pop();
                continue;
            };
            self.path.truncate(level.path_bytes);
            self.path.push_str(&name);
            // `seek` has opened the folders on the way to the prefix, so an entry without it lies beyond.
            if !self.path.starts_with(self.prefix) {
                return Ok(None);
            }
            let Some(folder) = entry.folder() else { return Ok(Some((self.path.clone(), entry))) };
            level.cursor.advance();
            if folder.totals.files > 0 {
                self.open(entry.id);
            }
        }
        Ok(None)
    }

    pub(crate) fn advance(&mut self) {
        if let Some(level) = self.levels.last_mut() {
            level.cursor.advance();
        }
    }

    /// Moves to the first key at or after `target`, forward or back, but not before the prefix.
    pub(crate) fn seek(&mut self, target: &[u8]) -> Result<()> {
        let target = target.max(self.prefix.as_bytes());
        self.levels.clear();
        self.path.clear();
        self.open(EntryId::ROOT);
        for name in target.split_inclusive(|byte| *byte == b'/') {
            let space = self.space;
            let Some(level) = self.levels.last_mut() else {
                return Ok(());
            };
            level.cursor.skip_to(space.entries_from(level.folder, name));
            let Some((found_name, entry)) = entry_at(&mut level.cursor)? else {
                return Ok(());
            };
            if !entry.is_folder() || found_name.as_bytes() != name {
                return Ok(());
            }
            level.cursor.advance();
            self.path.push_str(&found_name);
            self.open(entry.id);
        }
        Ok(())
    }

    pub(crate) fn seek_past(&mut self, key: &str) -> Result<()> {
        self.seek(&[key.as_bytes(), &[0]].concat())
    }

    /// Moves past all keys that begin with `prefix`.
    pub(crate) fn seek_past_prefix(&mut self, prefix: &str) -> Result<()> {
        match after_prefix(prefix.as_bytes()) {
            Some(after) => self.seek(&after),
            None => {
                self.levels.clear();
                Ok(())
            }
        }
    }
}
