//! Lists the versions of a bucket key by key, and matches the versions of two stores.
//!
//! This module also defines the id of an imported version: the first half is its time, and the second a hash of its id
//! in the source. If the source id is a UUID, it is also kept as an alias.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use http::Method;
use onggi_cli_support::store::{Call, Store};
use onggi_formats::http::etag;
use onggi_formats::http::origin::PLACEHOLDER_ETAG;
use onggi_formats::http::xml_reader::Element;
use onggi_metadata::id::VersionId;
use onggi_metadata::object::alias::VersionAlias;
use onggi_metadata::object::import::{Origin, OriginId};
use onggi_minio_data::State;
use percent_encoding::percent_decode_str;
use sha2::{Digest, Sha256};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub const NULL: &str = "null";

#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub key: String,
    pub id: String,
    pub modified_ms: u64,
    pub bytes: u64,
    /// The ETag without quotes. `None` for a delete marker.
    pub etag: Option<String>,
    pub is_latest: bool,
    /// Set if the source is a directory.
    pub stored: Option<Arc<onggi_minio_data::Version>>,
}

pub struct Listing<'a> {
    store: &'a Store,
    first: Call,
    has_versions: bool,
    /// The markers for the next page. `None` after the last page.
    next: Option<Vec<(&'static str, String)>>,
    entries: VecDeque<Entry>,
}

impl<'a> Listing<'a> {
    /// Lists objects instead of versions unless `has_versions` is set, because not every store can list the versions of
    /// an unversioned bucket.
    pub fn new(store: &'a Store, bucket: &str, has_versions: bool) -> Self {
        let (name, value) = if has_versions { ("versions", "") } else { ("list-type", "2") };
        let first = Call::bucket(Method::GET, bucket).query(name, value).query("encoding-type", "url");
        Self { store, first, has_versions, next: Some(Vec::new()), entries: VecDeque::new() }
    }

    /// Returns the versions of one key.
    pub async fn versions_of_key(mut self, key: &str) -> Result<Vec<Entry>> {
        self.first = self.first.query("prefix", key);
        self.take(key).await
    }

    /// Returns the next key.
    pub async fn peek(&mut self) -> Result<Option<String>> {
        while self.entries.is_empty()
            && let Some(markers) = self.next.take()
        {
            let call = markers.iter().fold(self.first.clone(), |call, (name, value)| call.query(name, value));
            self.add_page(&self.store.document(call).await?)?;
            ensure!(self.next.as_ref() != Some(&markers), "the listing of {} does not go on", self.store.endpoint);
        }
        Ok(self.entries.front().map(|entry| entry.key.clone()))
    }

    /// Returns the versions of a key, the oldest first, if it is the next one.
    pub async fn take(&mut self, key: &str) -> Result<Vec<Entry>> {
        let mut versions = Vec::new();
        while self.peek().await?.is_some_and(|next| next == key) {
            versions.extend(self.entries.pop_front());
        }
        versions.reverse();
        versions.sort_by_key(|entry| (entry.is_latest, entry.modified_ms));
        Ok(versions)
    }

    fn add_page(&mut self, page: &Element) -> Result<()> {
        ensure!(matches!(&*page.name, "ListVersionsResult" | "ListBucketResult"), "the answer is no listing");
        let key_in = |element: &Element, name| {
            let text = element.child(name).map_or("", |key| &key.text);
            anyhow::Ok(match page.text("EncodingType") {
                Some("url") => percent_decode_str(&text.replace('+', " ")).decode_utf8()?.into_owned(),
                _ => text.to_owned(),
            })
        };
        let mut entries = Vec::new();
        for listed in
            page.children.iter().filter(|child| matches!(&*child.name, "Version" | "DeleteMarker" | "Contents"))
        {
            let time = OffsetDateTime::parse(listed.text("LastModified").unwrap_or(""), &Rfc3339);
            let etag = listed.text("ETag").unwrap_or("").trim_matches('"').to_owned();
            entries.push(Entry {
                key: key_in(listed, "Key")?,
                id: listed.text("VersionId").filter(|id| !id.is_empty()).unwrap_or(NULL).to_owned(),
                modified_ms: (time.context("a listed time")?.unix_timestamp_nanos() / 1_000_000)
                    .try_into()
                    .unwrap_or(0),
                bytes: listed.text("Size").unwrap_or("0").parse().context("a listed size")?,
                etag: (listed.name != "DeleteMarker").then_some(etag),
                is_latest: listed.text("IsLatest") != Some("false"),
                stored: None,
            });
        }
        // Some stores list the delete markers of a page apart from its objects.
        entries.sort_by(|a, b| a.key.cmp(&b.key));
        self.entries.extend(entries);
        if page.text("IsTruncated") == Some("true") {
            let text = |name| page.text(name).unwrap_or("").to_owned();
            // Ceph encodes the keys, but not this marker, which is the last of them.
            let key_marker = match page.child("NextKeyMarker").map(|marker| &marker.text) {
                Some(plain) if self.entries.back().is_some_and(|last| last.key == *plain) => plain.clone(),
                _ => key_in(page, "NextKeyMarker")?,
            };
            let mut markers = if self.has_versions {
                vec![("key-marker", key_marker), ("version-id-marker", text("NextVersionIdMarker"))]
            } else {
                vec![("continuation-token", text("NextContinuationToken"))]
            };
            markers.retain(|(_, value)| !value.is_empty());
            ensure!(!markers.is_empty(), "a listing does not say where it goes on");
            self.next = Some(markers);
        }
        Ok(())
    }
}

/// A version in the source, and the id and state that it has in this cluster.
#[derive(Debug)]
pub struct Pair<'a> {
    pub entry: &'a Entry,
    pub origin: Origin,
    pub is_imported: bool,
    /// Whether this cluster has a null version that was modified in the same second.
    pub may_be_imported: bool,
    /// Whether the import would replace a null version that has its bytes here.
    pub replaces_copy: bool,
}

impl Pair<'_> {
    /// Returns why a version in MinIO's directories is not written, if its metadata tells that. A delete marker that too
    /// few disks have is written, unless it would destroy a copy.
    pub fn unreadable(&self) -> Option<&str> {
        match &self.entry.stored.as_deref()?.state {
            State::Unreadable(reason) if self.entry.etag.is_some() || self.replaces_copy => Some(reason),
            _ => None,
        }
    }
}

/// Returns a pair for each version of a key in the source, and the versions here that match none of them.
pub fn pair_up<'a>(source_versions: &'a [Entry], target_versions: &'a [Entry]) -> (Vec<Pair<'a>>, Vec<&'a Entry>) {
    let id_of = |entry: &Entry| VersionId::parse(&entry.id);
    // Null versions have the map key `None`.
    let hash_of = |entry: &Entry| entry.alias().map(|_| entry.hash()).or_else(|| id_of(entry).map(VersionId::random));
    let mut unpaired: HashMap<_, _> = target_versions.iter().map(|entry| (hash_of(entry), entry)).collect();
    let mut pairs = Vec::new();
    let mut next_clock = 0;
    for entry in source_versions {
        let is_null = entry.id == NULL;
        let hash = entry.hash();
        let found = unpaired.remove(&(!is_null).then_some(hash));
        let new_id = VersionId::new(next_clock.max(entry.modified_ms << 16), hash);
        let version = found.and_then(id_of).unwrap_or(new_id);
        next_clock = version.clock().saturating_add(1);
        let copy = found.filter(|found| !found.is_placeholder());
        // Onggi's listings have a resolution of whole seconds.
        let same_second = copy.filter(|found| found.modified_ms / 1000 == entry.modified_ms / 1000);
        let is_imported = if is_null {
            same_second.is_some_and(|same_second| same_second.etag == entry.etag)
        } else {
            copy.is_some()
        };
        // Versions that an earlier release imported have no alias.
        let id = match found.unwrap_or(entry).alias() {
            Some(alias) => OriginId::Alias(alias),
            None if is_null => OriginId::Null,
            None => OriginId::Own,
        };
        let origin = Origin { version, modified_ms: entry.modified_ms, id };
        let replaces_copy = is_null && copy.is_some_and(|copy| copy.etag.is_some());
        pairs.push(Pair { entry, origin, is_imported, may_be_imported: same_second.is_some(), replaces_copy });
    }
    (pairs, unpaired.into_values().collect())
}

/// Returns the ids that the versions of one key in MinIO's directories get here, so that a later import recognizes them.
/// `versions` has the oldest first. A version with a date after `now_ms` keeps that date, but is ordered before the
/// versions that clients write from then on.
pub fn origins(versions: &[onggi_minio_data::Version], now_ms: u64) -> Vec<Origin> {
    let entry = |version: &onggi_minio_data::Version| Entry {
        key: String::new(),
        id: version.id.clone(),
        modified_ms: now_ms.min(version.modified_ns / 1_000_000),
        bytes: version.bytes,
        etag: stored_etag(version),
        is_latest: false,
        stored: None,
    };
    let entries: Vec<Entry> = versions.iter().map(entry).collect();
    let pairs = pair_up(&entries, &[]).0.into_iter().zip(versions);
    pairs.map(|(pair, version)| Origin { modified_ms: version.modified_ns / 1_000_000, ..pair.origin }).collect()
}

/// Returns the ETag of a version in MinIO's directories, which is empty if it is unknown, or `None` for a delete marker.
pub fn stored_etag(version: &onggi_minio_data::Version) -> Option<String> {
    (!version.is_marker()).then(|| version.listed().map(|object| object.etag.clone()).unwrap_or_default())
}

impl Entry {
    fn is_placeholder(&self) -> bool {
        self.bytes == 0 && self.etag.as_deref().and_then(etag::parse) == Some(PLACEHOLDER_ETAG)
    }

    pub fn alias(&self) -> Option<VersionAlias> {
        VersionAlias::parse(&self.id)
    }

    /// Hashes the version id. All null versions have the same id, so their hash also includes the time and the ETag.
    fn hash(&self) -> u64 {
        let more = if self.id == NULL { format!(" {} {:?}", self.modified_ms, self.etag) } else { String::new() };
        let [a, b, c, d, e, f, g, h, ..] = <[u8; 32]>::from(Sha256::digest(format!("{}{more}", self.id)));
        u64::from_be_bytes([a, b, c, d, e, f, g, h])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(id: &str, modified_ms: u64) -> Entry {
        Entry {
            key: "k".into(),
            id: id.into(),
            modified_ms,
            bytes: 1,
            etag: Some("e".into()),
            is_latest: false,
            stored: None,
        }
    }

    #[test]
    fn a_delete_marker_that_too_few_disks_have_destroys_no_copy() {
        let stored = Some(Arc::new(onggi_minio_data::Version::unreadable("too few disks".into())));
        let markers = [Entry { etag: None, stored, ..entry(NULL, 5000) }];
        assert_eq!(pair_up(&markers, &[]).0[0].unreadable(), None);
        assert_eq!(pair_up(&markers, &[entry(NULL, 1000)]).0[0].unreadable(), Some("too few disks"));
    }

    #[test]
    fn versions_of_one_millisecond_keep_their_order_and_are_recognized_again() {
        let source_versions = ["c", "a", "b"].map(|id| entry(id, 5000));
        let ids: Vec<_> = pair_up(&source_versions, &[]).0.iter().map(|pair| pair.origin.version).collect();
        assert!(ids.is_sorted());
        let target_versions: Vec<_> = ids.iter().map(|id| entry(&id.to_string(), 5000)).collect();
        let later = [entry("b", 5000), entry("d", 5000)];
        let (pairs, surplus) = pair_up(&later, &target_versions);
        assert_eq!((pairs[0].is_imported, pairs[1].is_imported, surplus.len()), (true, false, 2));
        assert!(pairs[1].origin.version > ids[2]);
    }

    #[test]
    fn a_uuid_is_kept_and_recognized_again_even_from_an_earlier_release() {
        let source_versions = [entry("0f1e2d3c-4b5a-4978-8796-a5b4c3d2e1f0", 5000)];
        let origin = pair_up(&source_versions, &[]).0[0].origin;
        assert_eq!(origin.alias().unwrap().to_string(), source_versions[0].id);
        for (id, known) in [(source_versions[0].id.clone(), origin.id), (origin.version.to_string(), OriginId::Own)] {
            let target_versions = [entry(&id, 5000)];
            let (pairs, surplus) = pair_up(&source_versions, &target_versions);
            assert_eq!((pairs[0].is_imported, pairs[0].origin.id, surplus.len()), (true, known, 0));
        }
    }

    #[test]
    fn a_placeholder_is_no_copy() {
        let etag = Some(etag::quoted(&PLACEHOLDER_ETAG).trim_matches('"').to_owned());
        for id in [NULL, "0f1e2d3c-4b5a-4978-8796-a5b4c3d2e1f0"] {
            let source_versions = [entry(id, 5000)];
            let target_versions = [Entry { bytes: 0, etag: etag.clone(), ..entry(id, 5000) }];
            let (pairs, surplus) = pair_up(&source_versions, &target_versions);
            assert!(
                !pairs[0].is_imported && !pairs[0].may_be_imported && !pairs[0].replaces_copy && surplus.is_empty()
            );
        }
        assert!(pair_up(&[entry(NULL, 9000)], &[entry(NULL, 5000)]).0[0].replaces_copy);
    }

    #[test]
    fn a_null_version_is_the_same_with_its_second_and_etag() {
        let is_imported = |source_versions| pair_up(&[source_versions], &[entry(NULL, 5000)]).0[0].is_imported;
        let changed = Entry { etag: Some("f".into()), ..entry(NULL, 5000) };
        assert_eq!([entry(NULL, 5999), entry(NULL, 6000), changed].map(is_imported), [true, false, false]);
    }
}
