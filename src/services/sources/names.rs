//! Reads the next names of a source in the order of their bytes, as S3 lists them, even if the source lists in another.
//!
//! SeaweedFS lists folder by folder, as if the slash came before all other characters. Its listing is therefore begun
//! earlier, and trusted only up to a name that no later page can precede.

use std::collections::BTreeMap;

use onggi_cluster::metadata::object::query::After;
use onggi_cluster::remote::{ListOptions, ListedObject, ObjectPage};

use super::{SourceService, SourcedBucket, unavailable};
use crate::error::Result;

const NAMES_MAX: usize = 1000;
/// The most pages that are read to put the next names in order.
const PAGES_MAX: usize = 100;

pub(super) struct NameQuery<'a> {
    pub prefix: &'a str,
    /// It is not empty.
    pub delimiter: Option<&'a str>,
    pub after: Option<After>,
    /// How many names are wanted. Fewer or more may be returned.
    pub limit: usize,
}

#[derive(Default)]
pub(super) struct Names {
    /// A name without an object is a common prefix.
    pub found: BTreeMap<String, Option<ListedObject>>,
    /// The last of the names, unless the source has no further one.
    pub end: Option<String>,
}

impl NameQuery<'_> {
    pub(super) fn start_after(&self) -> Option<&str> {
        self.after.as_ref().map(|(After::Key(key) | After::Marker(key))| key.as_str())
    }

    /// Returns the start of `name`, up to the first character after the prefix that meets `is_end`.
    fn cut<'n>(&self, name: &'n str, is_end: impl Fn(char) -> bool) -> &'n str {
        let at = name.strip_prefix(self.prefix).and_then(|rest| rest.find(is_end));
        at.map_or(name, |at| &name[..self.prefix.len() + at])
    }

    /// Returns where a listing by folder has to begin. A name with a character below the slash comes before a folder in
    /// the order of bytes, but after it in that listing. A listing after `a` leaves out the folder `a/` too, so it begins
    /// just before `a`.
    fn start_by_folder(&self) -> Option<String> {
        let mut start = self.cut(self.start_after()?, |character| character < '/').to_owned();
        if !start.ends_with('/') {
            let previous = char::from_u32(u32::from(start.pop()?).saturating_sub(1));
            // The character before `0` is the slash, which would begin a folder.
            let previous = previous.map_or('\u{d7ff}', |previous| if previous == '/' { '.' } else { previous });
            start.extend([previous, char::MAX]);
        }
        (start.len() > self.prefix.len() && start.starts_with(self.prefix)).then_some(start)
    }

    fn common_prefix<'k>(&self, key: &'k str) -> Option<&'k str> {
        let delimiter = self.delimiter?;
        let at = key.strip_prefix(self.prefix)?.find(delimiter)?;
        Some(&key[..self.prefix.len() + at + delimiter.len()])
    }

    fn wants(&self, name: &str, is_prefix: bool) -> bool {
        let follows = match &self.after {
            Some(After::Key(key)) if is_prefix && key.starts_with(name) => true,
            _ => name > self.start_after().unwrap_or_default(),
        };
        follows && name.starts_with(self.prefix)
    }
}

/// Collects the least names of successive pages.
#[derive(Default)]
struct Collector {
    found: BTreeMap<String, Option<ListedObject>>,
    has_dropped_names: bool,
    /// No later page has a name up to this one.
    certain_to: String,
}

impl Collector {
    fn add(&mut self, query: &NameQuery<'_>, page: ObjectPage) {
        let prefixes = page.prefixes.into_iter().map(|prefix| (prefix, None));
        for (name, object) in
            prefixes.chain(page.objects.into_iter().map(|object| (object.real_key().to_owned(), Some(object))))
        {
            let certain =
                if page.is_by_folder { query.cut(&name, |character| character == '/') } else { name.as_str() };
            if certain > self.certain_to.as_str() {
                certain.clone_into(&mut self.certain_to);
            }
            // Some stores know no other delimiter than the slash.
            let (name, object) = match query.common_prefix(&name) {
                Some(prefix) => (prefix.to_owned(), None),
                None => (name, object),
            };
            if query.wants(&name, object.is_none()) {
                self.found.insert(name, object);
            }
        }
        while self.found.len() > NAMES_MAX {
            self.found.pop_last();
            self.has_dropped_names = true;
        }
    }

    fn has_certain_name(&self) -> bool {
        self.found.keys().next().is_some_and(|first| *first <= self.certain_to)
    }

    fn into_names(mut self, is_last_page: bool) -> Names {
        if !is_last_page {
            self.found.retain(|name, _| *name <= self.certain_to);
        }
        let end = if is_last_page && !self.has_dropped_names { None } else { self.found.keys().next_back().cloned() };
        Names { found: self.found, end }
    }
}

impl SourceService {
    pub(super) async fn next_names(&self, bucket: &SourcedBucket, query: &NameQuery<'_>) -> Result<Names> {
        let mut options = ListOptions {
            prefix: query.prefix.to_owned(),
            delimiter: query.delimiter.map(str::to_owned),
            start_after: query.start_after().map(str::to_owned),
            token: None,
            // The source may repeat the common prefix of the marker.
            limit: Some(query.limit.saturating_add(2).min(NAMES_MAX) as u16),
        };
        let mut collector = Collector::default();
        for _ in 0..PAGES_MAX {
            let mut page = self.list_page(bucket, &options).await?;
            options.limit = None;
            if page.is_by_folder && options.start_after != query.start_by_folder() {
                options.start_after = query.start_by_folder();
                options.token = None;
                collector = Collector::default();
                continue;
            }
            options.token = page.next.take();
            collector.add(query, page);
            if options.token.is_none() || collector.has_certain_name() {
                return Ok(collector.into_names(options.token.is_none()));
            }
        }
        if bucket.source.is_complete {
            return Ok(Names::default());
        }
        Err(unavailable("the source of the bucket lists too many objects out of order; list a longer prefix"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_by_folder_is_put_in_the_order_of_bytes() {
        let by_folder = ["a/b", "a/c/d", "a b/c", "a-b", "a.txt", "a0", "b/c", "b-"];
        let rank = |name: &str| name.replace('/', "\0");
        let mut listed: Vec<String> = Vec::new();
        loop {
            let after = listed.last().cloned().map(After::Marker);
            let query = NameQuery { prefix: "", delimiter: None, after, limit: 1 };
            let start = query.start_by_folder().unwrap_or_default();
            let is_skipped = |key: &str| rank(key) <= rank(&start) || key.starts_with(&format!("{start}/"));
            let mut rest = by_folder.into_iter().filter(|key| !is_skipped(key)).peekable();
            let mut collector = Collector::default();
            while !collector.has_certain_name()
                && let Some(key) = rest.next()
            {
                let objects = vec![ListedObject { key: key.to_owned(), ..ListedObject::default() }];
                collector.add(&query, ObjectPage { objects, is_by_folder: true, ..ObjectPage::default() });
            }
            let names = collector.into_names(rest.peek().is_none());
            listed.extend(names.found.into_keys());
            if names.end.is_none() {
                break;
            }
        }
        assert_eq!(listed, ["a b/c", "a-b", "a.txt", "a/b", "a/c/d", "a0", "b-", "b/c"]);
    }
}
