//! Joins the pages of adjacent ranges into one page of a listing, for objects, versions and uploads alike.
//! Invariant: the joined page is the one that a single range with all the rows would give.

use crate::bucket_range::NameRange;
use crate::object::query::{After, DelimiterFold, ListObjects, ListVersions, ObjectPage, VersionPage, VersionsAfter};
use crate::upload::query::{ListUploads, UploadPage, UploadsAfter};

/// A request for one page of a listing.
pub trait Listing: Clone + Send + Sync + 'static {
    type Page: Default + Send + 'static;

    /// Whether a rename changes the items, so that a page could show half of it.
    const SHOWS_RENAMES: bool;

    fn prefix(&self) -> &str;
    fn limit(&self) -> usize;
    fn set_limit(&mut self, limit: usize);
    /// Returns the least name that the page can have, or `None` if it can have none.
    fn first_name(&self) -> Option<String>;
    /// Makes the request continue after the last item of `page`, if that has any.
    fn continue_after(&mut self, page: &Self::Page);
    /// Marks `page` as truncated, to be continued where this request begins.
    fn truncate(&self, page: &mut Self::Page);

    fn items(page: &Self::Page) -> usize;
    /// Returns the last name or common prefix of a page that is truncated.
    fn truncated_at(page: &Self::Page) -> Option<&str>;
    fn append(page: &mut Self::Page, more: Self::Page);
}

/// A page that is being read range by range.
pub struct JoinedPage<L: Listing> {
    page: L::Page,
    limit: usize,
    /// The request for the next range.
    rest: L,
    /// The name whose range is read next. `None` if the page is complete.
    position: Option<String>,
}

impl<L: Listing> JoinedPage<L> {
    pub fn new(list: L) -> Self {
        // Even a page that can have no name needs one read, which finds out whether the bucket exists.
        let position = list.first_name().unwrap_or_else(|| list.prefix().to_owned());
        Self { page: L::Page::default(), limit: list.limit(), rest: list, position: Some(position) }
    }

    /// Returns the name whose range must be read next, and the request for that range.
    pub fn next_read(&self) -> Option<(&str, &L)> {
        Some((self.position.as_deref()?, &self.rest))
    }

    /// Adds the answer to `next_read` from a range whose names end at `end`.
    pub fn add(&mut self, more: L::Page, end: Option<&str>) {
        self.position = None;
        if L::items(&self.page) < self.limit {
            self.rest.continue_after(&more);
            L::append(&mut self.page, more);
        } else if L::items(&more) > 0 {
            // The page was full, and this read only had to find out whether anything follows.
            self.rest.truncate(&mut self.page);
        }
        if self.limit == 0 || L::truncated_at(&self.page).is_some() {
            return;
        }
        self.rest.set_limit((self.limit - L::items(&self.page)).max(1));
        let next = end.zip(self.rest.first_name()).map(|(end, first)| first.max(end.to_owned()));
        self.position = next.filter(|next| next.starts_with(self.rest.prefix()));
    }

    pub fn into_page(self) -> L::Page {
        self.page
    }
}

/// Returns the names on which the answer to a request depends. It may begin before `position`, where the range can have
/// the rows of a partial name.
pub fn covered_names<L: Listing>(list: &L, position: &str, page: &L::Page) -> NameRange {
    let from = list.first_name().filter(|first| first.as_str() < position).unwrap_or_else(|| position.to_owned());
    NameRange { from, to: after_prefix(L::truncated_at(page).unwrap_or(list.prefix())) }
}

/// Returns the least text above all texts with this prefix, or `None` if there is none.
fn after_prefix(prefix: &str) -> Option<String> {
    let mut text = prefix.to_owned();
    loop {
        // The order of UTF-8 is that of the characters, and the range skips the surrogates.
        if let Some(next) = (text.pop()?..=char::MAX).nth(1) {
            text.push(next);
            return Some(text);
        }
    }
}

/// Returns the least name of a page that follows `marker`. The common prefix in which a marker lies was listed already.
fn first_after(prefix: &str, delimiter: Option<&str>, marker: Option<&str>) -> Option<String> {
    let Some(marker) = marker else { return Some(prefix.to_owned()) };
    match DelimiterFold::new(prefix, delimiter).common_prefix(marker) {
        Some(listed) => after_prefix(listed),
        None => Some(marker.max(prefix).to_owned()),
    }
}

/// Returns the later one of a page's last item and its last common prefix, with the item's id.
fn last_of<Id>(item: Option<(&String, Id)>, common_prefixes: &[String]) -> Option<(String, Option<Id>)> {
    match (item, common_prefixes.last()) {
        (Some((key, id)), common) if common.is_none_or(|common| common < key) => Some((key.clone(), Some(id))),
        (_, common) => Some((common?.clone(), None)),
    }
}

/// Implements the methods of `Listing` for the two fields that every request has.
macro_rules! prefix_and_limit {
    () => {
        fn prefix(&self) -> &str {
            &self.prefix
        }

        fn limit(&self) -> usize {
            self.limit
        }

        fn set_limit(&mut self, limit: usize) {
            self.limit = limit;
        }
    };
}

impl Listing for ListObjects {
    type Page = ObjectPage;

    const SHOWS_RENAMES: bool = true;

    prefix_and_limit!();

    fn first_name(&self) -> Option<String> {
        match &self.after {
            Some(After::Key(key)) => first_after(&self.prefix, None, Some(key)),
            Some(After::Marker(marker)) => first_after(&self.prefix, self.delimiter.as_deref(), Some(marker)),
            None => Some(self.prefix.clone()),
        }
    }

    fn continue_after(&mut self, page: &ObjectPage) {
        if let Some((key, _)) = last_of(page.objects.last().map(|(key, _)| (key, ())), &page.common_prefixes) {
            self.after = Some(After::Marker(key));
        }
    }

    fn truncate(&self, page: &mut ObjectPage) {
        page.next = self.after.clone().map(|(After::Key(key) | After::Marker(key))| key);
    }

    fn items(page: &ObjectPage) -> usize {
        page.objects.len() + page.common_prefixes.len()
    }

    fn truncated_at(page: &ObjectPage) -> Option<&str> {
        page.next.as_deref()
    }

    fn append(page: &mut ObjectPage, more: ObjectPage) {
        page.objects.extend(more.objects);
        page.common_prefixes.extend(more.common_prefixes);
        page.next = more.next;
    }
}

impl Listing for ListVersions {
    type Page = VersionPage;

    const SHOWS_RENAMES: bool = true;

    prefix_and_limit!();

    fn first_name(&self) -> Option<String> {
        first_after(&self.prefix, self.delimiter.as_deref(), self.after.as_ref().map(|after| after.key.as_str()))
    }

    fn continue_after(&mut self, page: &VersionPage) {
        let last = page.versions.last().map(|listed| (&listed.key, listed.record.version));
        if let Some((key, version)) = last_of(last, &page.common_prefixes) {
            self.after = Some(VersionsAfter { key, version });
        }
    }

    fn truncate(&self, page: &mut VersionPage) {
        page.next.clone_from(&self.after);
    }

    fn items(page: &VersionPage) -> usize {
        page.versions.len() + page.common_prefixes.len()
    }

    fn truncated_at(page: &VersionPage) -> Option<&str> {
        page.next.as_ref().map(|next| next.key.as_str())
    }

    fn append(page: &mut VersionPage, more: VersionPage) {
        page.versions.extend(more.versions);
        page.common_prefixes.extend(more.common_prefixes);
        page.next = more.next;
    }
}

impl Listing for ListUploads {
    type Page = UploadPage;

    const SHOWS_RENAMES: bool = false;

    prefix_and_limit!();

    fn first_name(&self) -> Option<String> {
        first_after(&self.prefix, self.delimiter.as_deref(), self.after.as_ref().map(|after| after.key.as_str()))
    }

    fn continue_after(&mut self, page: &UploadPage) {
        let last = page.uploads.last().map(|upload| (&upload.key, upload.upload));
        if let Some((key, upload)) = last_of(last, &page.common_prefixes) {
            self.after = Some(UploadsAfter { key, upload });
        }
    }

    fn truncate(&self, page: &mut UploadPage) {
        page.next.clone_from(&self.after);
    }

    fn items(page: &UploadPage) -> usize {
        page.uploads.len() + page.common_prefixes.len()
    }

    fn truncated_at(page: &UploadPage) -> Option<&str> {
        page.next.as_ref().map(|next| next.key.as_str())
    }

    fn append(page: &mut UploadPage, more: UploadPage) {
        page.uploads.extend(more.uploads);
        page.common_prefixes.extend(more.common_prefixes);
        page.next = more.next;
    }
}
