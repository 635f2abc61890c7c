//! Adds the objects that only the source has to a page of a bucket's listing.
//!
//! The source is read first, then the marks, and the bucket's own page last. An object that is adopted meanwhile is thus
//! found twice rather than never. A page ends where the shorter of the two sides ends.

use std::collections::BTreeMap;

use onggi_cluster::id::OwnerKey;
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::query::{After, ListedVersion, ObjectPage, VersionPage, VersionsAfter};
use onggi_cluster::metadata::object::{
    Content, ObjectHeaders, ObjectRecord, Pairs, VersionKind, VersionOptions, VersionRecord,
};
use onggi_cluster::metadata::replication::Replication;
use onggi_cluster::metadata::source::query::{may_hide_objects, needs_source};
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::remote::{ListOptions, ListedObject};

use super::lookup::{etag_of, origin_of};
use super::names::{NameQuery, Names};
use super::{SourceService, SourcedBucket};
use crate::error::Result;

/// The most pages of the source for one page of a listing. If all their keys were deleted here, the page is empty and
/// truncated.
const PAGES_MAX: usize = 20;
/// The most pages that are read to find out whether common prefixes have objects left. After that, they are listed.
const PROBE_PAGES_MAX: usize = 200;

/// What a page of a listing asks of the source.
pub(crate) struct SourceQuery<'a> {
    pub prefix: &'a str,
    pub delimiter: Option<&'a str>,
    pub after: Option<After>,
    pub limit: usize,
    /// `Latest` for a listing of objects, and `Null` for one of versions.
    pub selector: VersionSelector,
    /// The common prefixes of the bucket's own page.
    pub own_prefixes: &'a [String],
    /// The last name of that page, if it is truncated.
    pub own_end: Option<&'a str>,
}

/// The names that the source adds to a page. A name without a record is a common prefix.
#[derive(Default)]
pub(crate) struct SourcePage {
    names: BTreeMap<String, Option<VersionRecord>>,
    /// The name up to which the page has all names of the source, or `None` if it has them all.
    end: Option<String>,
}

impl SourceService {
    pub(crate) async fn read_page(&self, bucket: &SourcedBucket, query: SourceQuery<'_>) -> Result<SourcePage> {
        let mut names = NameQuery {
            prefix: query.prefix,
            delimiter: query.delimiter.filter(|delimiter| !delimiter.is_empty()),
            after: query.after.clone(),
            limit: query.limit,
        };
        let after = names.start_after().map(str::to_owned);
        let mut page = SourcePage::default();
        let mut probes_left = PROBE_PAGES_MAX;
        for _ in 0..PAGES_MAX {
            let Names { mut found, end } = self.next_names(bucket, &names).await?;
            found.retain(|name, _| query.own_end.is_none_or(|end| name.as_str() <= end));
            let (prefixes, keys): (Vec<String>, Vec<String>) =
                found.keys().cloned().partition(|name| matches!(found.get(name), Some(None)));
            for key in self.visible_keys(bucket, keys, query.selector).await? {
                let record = found.remove(&key).flatten().map(|object| listed_version(bucket, &object));
                page.names.insert(key, record);
            }
            let doubtful = self.select_names(bucket.home, prefixes.clone(), may_be_emptied).await?;
            for prefix in prefixes {
                let is_certain = !doubtful.contains(&prefix) || query.own_prefixes.binary_search(&prefix).is_ok();
                if is_certain
                    || self.has_visible_key(bucket, &prefix, after.as_deref(), query.selector, &mut probes_left).await?
                {
                    page.names.insert(prefix, None);
                }
            }
            // The bucket's own page may reach further when it is read again, but the names after `own_end` were dropped.
            page.end = end.as_deref().into_iter().chain(query.own_end).min().map(str::to_owned);
            let Some(end) = end else { break };
            if page.names.len() >= query.limit || query.own_end.is_some_and(|own_end| own_end <= end.as_str()) {
                break;
            }
            names.after = Some(After::Marker(end));
            names.limit = usize::MAX;
        }
        Ok(page)
    }

    /// Returns whether the source has no object that counts. If too many keys were deleted to tell, it returns false.
    pub(crate) async fn is_exhausted(&self, bucket: &SourcedBucket) -> Result<bool> {
        let mut pages_left = PROBE_PAGES_MAX;
        Ok(!self.has_visible_key(bucket, "", None, VersionSelector::Null, &mut pages_left).await?)
    }

    /// Returns the keys for which the source's object is the selected version. `keys` must be sorted.
    async fn visible_keys(
        &self,
        bucket: &SourcedBucket,
        keys: Vec<String>,
        selector: VersionSelector,
    ) -> Result<Vec<String>> {
        let is_visible = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord, key: &str| {
            needs_source(view, owner, range, key, selector)
        };
        Ok(self.select_names(bucket.home, keys, is_visible).await?.into_iter().collect())
    }

    /// Returns whether the source has an object with this prefix that was not deleted here.
    async fn has_visible_key(
        &self,
        bucket: &SourcedBucket,
        prefix: &str,
        after: Option<&str>,
        selector: VersionSelector,
        pages_left: &mut usize,
    ) -> Result<bool> {
        let mut options = ListOptions { prefix: prefix.to_owned(), ..ListOptions::default() };
        while *pages_left > 0 {
            *pages_left -= 1;
            let listed = self.list_page(bucket, &options).await?;
            let mut keys: Vec<String> = listed.objects.iter().map(|object| object.real_key().to_owned()).collect();
            keys.retain(|key| key.as_str() > after.unwrap_or_default());
            keys.sort_unstable();
            if !self.visible_keys(bucket, keys, selector).await?.is_empty() {
                return Ok(true);
            }
            if listed.next.is_none() {
                return Ok(false);
            }
            options.token = listed.next;
        }
        Ok(true)
    }
}

/// Returns whether all objects below a prefix may have been deleted here.
fn may_be_emptied(
    view: &dyn MetadataView,
    owner: OwnerKey,
    range: &BucketRecord,
    prefix: &str,
) -> onggi_cluster::Result<bool> {
    let end = range.range.as_ref().and_then(|range| range.names.as_ref()?.to.as_ref());
    let continues_in_next_range = end.is_some_and(|end| end.starts_with(prefix));
    Ok(continues_in_next_range || may_hide_objects(view, BucketSpace::new(owner, range.id), prefix)?)
}

/// Returns what a listing shows of an object of the source. No read may use the record, because it has no content.
fn listed_version(bucket: &SourcedBucket, listed: &ListedObject) -> VersionRecord {
    let origin = origin_of(bucket, listed.modified_ms);
    let object = ObjectRecord {
        bytes: listed.bytes,
        etag: etag_of(&listed.etag),
        content: Content::Empty,
        checksum: None,
        headers: ObjectHeaders::default(),
        tags: Pairs::new(),
    };
    VersionRecord {
        version: origin.version,
        is_null: true,
        modified_ms: origin.modified_ms,
        kind: VersionKind::Object(object),
        replication: Replication::default(),
        lock: ObjectLock::NONE,
        options: VersionOptions { storage_class: bucket.record.default_class, ..VersionOptions::default() },
        tiering: None,
    }
}

impl SourcePage {
    pub(crate) fn merge_objects(self, own: ObjectPage, limit: usize) -> ObjectPage {
        let mut names = self.names;
        names.extend(own.common_prefixes.into_iter().map(|prefix| (prefix, None)));
        names.extend(own.objects.into_iter().map(|(key, record)| (key, Some(record))));
        let mut page = ObjectPage { next: self.end.into_iter().chain(own.next).min(), ..ObjectPage::default() };
        names.retain(|name, _| page.next.as_ref().is_none_or(|end| name <= end));
        if names.len() > limit {
            page.next = names.keys().take(limit).next_back().cloned();
        }
        for (name, record) in names.into_iter().take(limit) {
            match record {
                Some(record) => page.objects.push((name, record)),
                None => page.common_prefixes.push(name),
            }
        }
        page
    }

    pub(crate) fn merge_versions(self, own: VersionPage, limit: usize) -> VersionPage {
        // A name without versions is a common prefix.
        let mut names: BTreeMap<String, Vec<ListedVersion>> = BTreeMap::new();
        names.extend(own.common_prefixes.into_iter().map(|prefix| (prefix, Vec::new())));
        for listed in own.versions {
            names.entry(listed.key.clone()).or_default().push(listed);
        }
        // The page that continues a key adopts its object first, which then follows the key's other versions.
        let unfinished = own.next.as_ref().filter(|next| next.version.is_some()).map(|next| &next.key);
        for (key, record) in self.names {
            let versions = names.entry(key.clone()).or_default();
            if let Some(record) = record
                && unfinished != Some(&key)
                && versions.iter().all(|listed| !listed.record.is_null)
            {
                let is_latest = versions.is_empty();
                versions.push(ListedVersion { key, record, is_latest });
            }
        }
        let source_end = self.end.map(|key| VersionsAfter { key, version: None });
        let end = own.next.into_iter().chain(source_end).min_by(|one, other| one.key.cmp(&other.key));
        names.retain(|name, _| end.as_ref().is_none_or(|end| *name <= end.key));

        let mut page = VersionPage::default();
        let mut last = None;
        for (key, mut versions) in names {
            let room = limit.saturating_sub(page.versions.len() + page.common_prefixes.len());
            if room == 0 {
                return VersionPage { next: last, ..page };
            }
            if versions.is_empty() {
                page.common_prefixes.push(key.clone());
            }
            let is_cut = versions.len() > room;
            versions.truncate(room);
            page.versions.extend(versions);
            if is_cut {
                let version = page.versions.last().map(|listed| listed.record.version);
                return VersionPage { next: Some(VersionsAfter { key, version }), ..page };
            }
            last = Some(VersionsAfter { key, version: None });
        }
        VersionPage { next: end, ..page }
    }
}
