//! A model client that lists the tree once, page by page, and then follows the feed.

use std::collections::BTreeMap;

use crate::id::EntryId;
use crate::key::TreeSpace;
use crate::tree::EntryRecord;
use crate::tree::command::At;
use crate::tree::query::{self, ChangesAfter, TreeEvent, Walk};
use crate::view::MetadataView;

pub(crate) struct Mirror {
    pub(crate) folder: EntryId,
    cursor: Option<Cursor>,
    /// Maps each case-folded path to the path and the contents, which are `None` for a folder.
    files: BTreeMap<String, (String, Option<u8>)>,
}

enum Cursor {
    Listing { seq: u64, after: Option<String> },
    Following(ChangesAfter),
}

impl Mirror {
    /// Mirrors everything below a folder, even if the folder is moved.
    pub(crate) fn for_folder(folder: EntryId) -> Self {
        Self { folder, cursor: None, files: BTreeMap::new() }
    }

    /// Reads one page.
    pub(crate) fn step(&mut self, view: &dyn MetadataView, space: TreeSpace, limit: usize) {
        self.page(view, space, limit);
    }

    pub(crate) fn catch_up(&mut self, view: &dyn MetadataView, space: TreeSpace) {
        for _ in 0..1_000 {
            if !self.page(view, space, 2) {
                return;
            }
        }
        panic!("the feed does not end");
    }

    pub(crate) fn files(&self) -> BTreeMap<String, Option<u8>> {
        self.files.values().cloned().collect()
    }

    fn page(&mut self, view: &dyn MetadataView, space: TreeSpace, limit: usize) -> bool {
        let Some(top) = query::find(view, space, &At::Entry(self.folder)).unwrap() else { return false };
        let top = top.path();
        let seq = query::tree(view, space.0.owner, space.0.bucket).unwrap().unwrap().seq;
        match self.cursor.take().unwrap_or(Cursor::Listing { seq, after: None }) {
            Cursor::Listing { seq, after } => {
                let walk = Walk {
                    folder: self.folder,
                    prefix: String::new(),
                    recursive: true,
                    after,
                    unchanged_since: Some(seq),
                    limit,
                };
                let page = query::walk(view, space, &walk).unwrap();
                for walked in page.entries {
                    self.put(&format!("/{}", walked.path), &walked.record);
                }
                self.cursor = Some(match page.next {
                    Some(next) => Cursor::Listing { seq, after: Some(next) },
                    None => Cursor::Following(ChangesAfter { seq, within: None }),
                });
                true
            }
            Cursor::Following(after) => {
                let page = query::changes(view, space, self.folder, true, &after, limit).unwrap();
                for event in page.events {
                    match event {
                        TreeEvent::Changed { path, entry } => self.put(path.strip_prefix(&top).unwrap(), &entry),
                        TreeEvent::Removed { path, .. } => self.remove(path.strip_prefix(&top).unwrap()),
                    }
                }
                self.cursor = Some(Cursor::Following(page.next));
                page.has_more
            }
        }
    }

    /// A file replaces whatever was there. A folder keeps its contents, unless a file was there.
    fn put(&mut self, path: &str, entry: &EntryRecord) {
        let letter = entry.file().map(|file| file.head.etag.md5[0]);
        let path = path.trim_start_matches('/');
        let was_file = self.files.get(&path.to_lowercase()).is_some_and(|(_, letter)| letter.is_some());
        if letter.is_some() || was_file {
            self.remove(path);
        }
        // The letter case of the parent folders may have changed. A client uses the latest spelling.
        for (at, _) in path.match_indices('/') {
            let parent = &path[..at];
            self.files.entry(parent.to_lowercase()).or_insert_with(|| (parent.to_owned(), None));
        }
        self.files.insert(path.to_lowercase(), (path.to_owned(), letter));
    }

    fn remove(&mut self, path: &str) {
        let folded = path.trim_start_matches('/').to_lowercase();
        let below = format!("{folded}/");
        self.files.retain(|key, _| *key != folded && !key.starts_with(&below));
    }
}
