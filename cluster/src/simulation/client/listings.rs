//! Lists a bucket page by page, and checks what the history of single keys cannot: that a page gives each common prefix
//! once, and never shows half of a rename.

use std::collections::BTreeMap;

use onggi_models::checker::{Action, History, Listing, Reply};
use rand::RngExt as _;

use super::renames::{FOLDERS, Trail};
use super::{Client, Records, name, while_up};
use crate::client::ranges::BucketRef;
use crate::error::Result;
use crate::id::OwnerKey;
use crate::metadata::bucket::BucketRecord;
use crate::metadata::object::VersionKind;
use crate::metadata::object::query::{After, ListObjects, ObjectPage, list_objects};
use crate::metadata::view::MetadataView;
use crate::simulation::node::Up;
use crate::simulation::world::Owner;

/// More items than any bucket of the simulation has.
const ALL_ITEMS: usize = 1000;
/// The keys outside of folders are digits, so they sort up to here, and all folders after it.
const LAST_KEY_OUTSIDE_FOLDERS: &str = "9";

/// One page, as a client saw it.
#[derive(Debug)]
pub(super) struct Page {
    owner: Owner,
    called: u64,
    replied: u64,
    prefix: String,
    has_delimiter: bool,
    after: Option<String>,
    /// The last item, if the page is truncated.
    until: Option<String>,
    /// The keys, followed by the common prefixes.
    items: Vec<String>,
}

impl Client {
    pub(super) fn any_listing(&mut self) -> ListObjects {
        let limit = if self.rng.random_range(0..3) == 0 { self.rng.random_range(1..6) } else { ALL_ITEMS };
        let all = ListObjects { limit, ..ListObjects::default() };
        match self.rng.random_range(0..8) {
            0 | 1 => ListObjects { delimiter: Some("/".to_owned()), ..all },
            2 => ListObjects { prefix: FOLDERS[self.rng.random_range(0..FOLDERS.len())].to_owned(), ..all },
            _ => all,
        }
    }

    /// Reads and records all pages. Returns their items, or `None` if a page could not be read.
    pub(super) async fn list(&self, up: &Up, owner: Owner, mut request: ListObjects) -> Option<Vec<String>> {
        let metadata = up.cluster.metadata();
        let mut items = Vec::new();
        let mut after: Option<String> = None;
        loop {
            request.after = after.clone().map(After::Marker);
            let called = self.records.moment();
            let read = metadata.list_ranges(BucketRef::Id(owner.home()), request.clone(), list_range);
            let answer = while_up(up, read).await.ok()?.expect("the bucket exists");
            let keys = answer.objects.iter().map(|(key, _)| key);
            let page = Page {
                owner,
                called,
                replied: self.records.moment(),
                prefix: request.prefix.clone(),
                has_delimiter: request.delimiter.is_some(),
                after,
                until: answer.next.clone(),
                items: keys.chain(&answer.common_prefixes).cloned().collect(),
            };
            page.check_order(request.limit);
            items.extend(page.items.iter().cloned());
            self.record_page(page, &answer);
            if answer.next.is_none() {
                return Some(items);
            }
            after = answer.next;
        }
    }

    /// Records the page, and enters it into the history as a read of each key that it covers.
    fn record_page(&self, page: Page, answer: &ObjectPage) {
        let owner = page.owner;
        let found = answer.objects.iter().filter_map(|(key, version)| match &version.kind {
            VersionKind::Object(object) => Some((name(owner, key), self.records.value_of(&object.etag))),
            VersionKind::DeleteMarker => None,
        });
        let last_unfolded = page.has_delimiter.then_some(LAST_KEY_OUTSIDE_FOLDERS);
        let until = page.until.as_deref().into_iter().chain(last_unfolded).min();
        let listing = Listing {
            client: self.number,
            called: page.called,
            replied: page.replied,
            prefix: name(owner, &page.prefix),
            after: page.after.as_deref().map(|after| name(owner, after)),
            until: until.map(|until| name(owner, until)),
            found: found.collect(),
        };
        self.records.history.lock().listings.push(listing);
        self.records.pages.lock().push(page);
    }

    /// Lists each bucket that may be divided, and reads its objects. Call this when the cluster has converged.
    pub async fn read_divided_buckets(&mut self, up: &Up) {
        for owner in self.world.owners() {
            if !owner.may_divide {
                continue;
            }
            let all = ListObjects { limit: ALL_ITEMS, ..ListObjects::default() };
            for key in self.list(up, owner, all).await.expect("all is well, so the bucket can be listed") {
                let called = self.records.moment();
                let seen = self.get(up, owner, &key).await;
                let (action, reply) =
                    seen.unwrap_or_else(|| panic!("all is well, but {} cannot be read", name(owner, &key)));
                self.record(owner, &key, called, action, reply);
            }
        }
    }
}

fn list_range(
    view: &dyn MetadataView,
    owner: OwnerKey,
    range: &BucketRecord,
    list: &ListObjects,
) -> Result<ObjectPage> {
    list_objects(view, owner, range.id, list)
}

impl Page {
    /// Returns the item that stands for a key: its folder, or the key itself.
    fn item_of<'k>(&self, key: &'k str) -> &'k str {
        match key.find('/') {
            Some(slash) if self.has_delimiter => &key[..=slash],
            _ => key,
        }
    }

    fn covers(&self, key: &str) -> bool {
        let item = self.item_of(key);
        key.starts_with(&self.prefix)
            && self.after.as_deref().is_none_or(|after| item > after)
            && self.until.as_deref().is_none_or(|until| item <= until)
    }

    fn shows(&self, key: &str) -> bool {
        self.items.iter().any(|item| item == self.item_of(key))
    }

    /// Checks that no item is repeated, within this page or from an earlier one.
    fn check_order(&self, limit: usize) {
        assert!(self.items.len() <= limit, "more than {limit} items: {self:?}");
        assert!(self.items.is_sorted_by(|one, next| one < next), "repeated or out of order: {self:?}");
        let belongs_here = |item: &String| self.covers(item) && self.item_of(item) == item.as_str();
        assert!(self.items.iter().all(belongs_here), "an item does not belong to the page: {self:?}");
        assert!(self.until.is_none() || self.until.as_ref() == self.items.last(), "continues elsewhere: {self:?}");
    }

    /// Checks that the page shows an object under exactly one of its names, whatever the outcomes of its renames were.
    fn check_renames(&self, trail: &Trail) {
        let shows_both = |rename: &[String]| rename.iter().all(|key| self.shows(key));
        assert!(self.has_delimiter || !trail.keys.windows(2).any(shows_both), "both names of {trail:?} in {self:?}");
        let has_existed = trail.written_at < self.called && trail.deleted_from.is_none_or(|from| self.replied < from);
        if has_existed && trail.keys.iter().all(|key| self.covers(key)) {
            let shown = trail.keys.iter().filter(|key| self.shows(key)).count();
            assert!(shown == 1 || (shown > 1 && self.has_delimiter), "{shown} names of {trail:?} in {self:?}");
        }
    }

    /// Checks that each common prefix may have had a key while the page was read.
    fn check_common_prefixes(&self, lifetimes: &BTreeMap<&str, Lifetime>) {
        for folder in self.items.iter().filter(|item| item.ends_with('/')) {
            let prefix = name(self.owner, folder);
            let mut keys = lifetimes.iter().filter(|(key, _)| key.starts_with(&prefix));
            let has_key = keys.any(|(_, lifetime)| lifetime.from < self.replied && self.called < lifetime.until);
            assert!(has_key, "{folder} had no key, but is in {self:?}");
        }
    }
}

/// The moments between which a key in a folder may have existed. Such a key is written only once.
struct Lifetime {
    from: u64,
    until: u64,
}

fn lifetimes(history: &History) -> BTreeMap<&str, Lifetime> {
    let mut lifetimes = BTreeMap::new();
    for (key, operation) in &history.operations {
        let lifetime = lifetimes.entry(key.as_str()).or_insert(Lifetime { from: u64::MAX, until: u64::MAX });
        match (&operation.action, &operation.reply) {
            (Action::Put { .. }, _) => lifetime.from = operation.called,
            (Action::Delete { .. }, Reply::Done) => lifetime.until = operation.replied,
            _ => {}
        }
    }
    lifetimes
}

impl Records {
    /// Checks all pages against all renames. Call this when the clients have ended.
    pub fn check_pages(&self, history: &History) {
        let lifetimes = lifetimes(history);
        let trails = self.trails.lock();
        for page in self.pages.lock().iter() {
            page.check_common_prefixes(&lifetimes);
            trails.iter().filter(|trail| trail.owner == page.owner).for_each(|trail| page.check_renames(trail));
        }
    }
}
