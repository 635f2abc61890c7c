//! Finds entries by words in their names, page by page. Each request examines a limited part of the tree and returns
//! where to continue.

use std::sync::Arc;

use onggi_cluster::metadata::limits::PAGE_PATH_BYTES;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::query::{Walk, WalkPage};
use onggi_cluster::metadata::tree::{self, EntryRecord};
use onggi_search::words::NameQuery;

use super::actor::Actor;
use super::entries::Entry;
use super::{DriveService, name};
use crate::drive::name::{QUERY, QUERY_WORDS};
use crate::error::Result;

pub use onggi_search::words::fold;

/// The number of entries per read.
const PAGE: usize = 1000;
/// The most pages that one request examines before it returns the matches.
const PAGES_MAX: usize = 100;

#[derive(Clone, Debug)]
pub struct Search {
    /// A name must contain all of these words and phrases. Letters are folded as in contents.
    pub words: String,
    /// A file must have one of these extensions, if there are any.
    pub extensions: Vec<String>,
    /// `Matches::next` of the previous page.
    pub after: Option<String>,
    pub limit: usize,
}

#[derive(Clone, Debug, Default)]
pub struct Matches {
    /// May be empty even if there are more matches.
    pub entries: Vec<Entry>,
    /// Where the search continues, or `None` if it is complete.
    pub next: Option<String>,
}

impl DriveService {
    /// Searches below `folder`. If that is a file, such as one that is shared by itself, only it can match.
    pub async fn search(&self, actor: &Actor, folder: At, search: Search) -> Result<Matches> {
        self.search_where(actor, folder, search, |_, _| true).await
    }

    /// Like `search`, with `filter` as an additional filter on the name and the record.
    pub async fn search_where(
        &self,
        actor: &Actor,
        folder: At,
        search: Search,
        filter: impl Fn(&str, &EntryRecord) -> bool,
    ) -> Result<Matches> {
        QUERY.check(&search.words)?;
        QUERY_WORDS.check(&search.words)?;
        let extensions = search.extensions.join(" ");
        QUERY.check(&extensions)?;
        QUERY_WORDS.check(&extensions)?;
        let extension = |extension: &String| format!(".{}", name::folded(extension.trim_start_matches('.')));
        let extensions: Vec<String> = search.extensions.iter().map(extension).collect();
        let query = NameQuery::new(&search.words);
        let name_matches = Arc::new(move |name: &str, record: &EntryRecord| {
            let has_extension = extensions.is_empty() || {
                let key = name::folded(name);
                !record.is_folder() && extensions.iter().any(|extension| key.ends_with(extension))
            };
            has_extension && query.matches(name)
        });
        let top = self.entry(actor, folder).await?;
        if !top.record.is_folder() {
            let name = top.path.rsplit('/').next().unwrap_or_default();
            let is_match = name_matches(name, &top.record) && filter(name, &top.record);
            return Ok(Matches { entries: if is_match { vec![top] } else { Vec::new() }, next: None });
        }
        let mut matches = Matches { entries: Vec::new(), next: search.after };
        let mut last_match = None;
        let mut path_bytes = 0;
        for _ in 0..PAGES_MAX {
            let walk = Walk {
                folder: top.record.id,
                prefix: String::new(),
                recursive: true,
                after: matches.next.take(),
                unchanged_since: None,
                limit: PAGE,
            };
            let name_matches = name_matches.clone();
            // Paths are built only for matches, because building them for all entries would be quadratic in the depth.
            let page = self
                .read_within(actor, move |view, scope| {
                    if scope.contains(view, walk.folder)? {
                        tree::query::walk_where(view, scope.tree, &walk, &*name_matches)
                    } else {
                        Ok(WalkPage::default())
                    }
                })
                .await?;
            for walked in page.entries {
                if !filter(walked.path.rsplit('/').next().unwrap_or(&walked.path), &walked.record) {
                    continue;
                }
                if matches.entries.len() == search.limit || path_bytes >= PAGE_PATH_BYTES {
                    return Ok(Matches { next: last_match, ..matches });
                }
                // With a slash after a folder, the walk continues with the content of the folder.
                let slash = if walked.record.is_folder() { "/" } else { "" };
                last_match = Some(format!("{}{slash}", walked.path));
                let path = format!("{}/{}", top.path.trim_end_matches('/'), walked.path);
                path_bytes += path.len();
                matches.entries.push(Entry { path, record: walked.record });
            }
            matches.next = page.next;
            if matches.next.is_none() {
                break;
            }
        }
        Ok(matches)
    }
}
