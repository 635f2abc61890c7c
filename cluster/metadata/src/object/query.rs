//! Queries of objects: one version of a key, and the pages of listings.
//! Cost: a page without a delimiter scans each table once, for its own length. With a delimiter, it reads ahead up to
//! four times its length, and seeks once in each table for each common prefix.

use std::ops::ControlFlow;

use onggi_types::format::Record;

use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, OwnerKey, VersionId};
use crate::key::{self, BucketKey, BucketSpace, Key};
use crate::limits::PAGE_PATH_BYTES;
use crate::object::VersionRecord;
use crate::object::command::VersionSelector;
use crate::view::{Cursor, KeyRange, MetadataView, first_keys, record};

// Versions of one key: the latest, the null one, or a named one.

/// Returns the selected version and whether it is the latest. The latest may be a delete marker. For a client's
/// request, also check `VersionRecord::is_addressable_by`.
pub fn version(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: BucketId,
    key: &str,
    selector: VersionSelector,
) -> Result<Option<(VersionRecord, bool)>> {
    let space = BucketSpace::new(owner, bucket);
    let object: Option<VersionRecord> = record(view, &space.object(key))?;
    let other = match (selector, object) {
        (VersionSelector::Latest, Some(object)) => return Ok(Some((object, true))),
        (VersionSelector::Latest, None) => return Ok(newest_other(view, space, key)?.map(|newest| (newest, true))),
        (VersionSelector::Null, Some(object)) if object.is_null => return Ok(Some((object, true))),
        (VersionSelector::Id(id), Some(object)) if object.version == id => return Ok(Some((object, true))),
        (VersionSelector::Null, object) => record(view, &space.null_version(key))?.map(|id| (id, object.is_some())),
        (VersionSelector::Id(id), object) => Some((id, object.is_some())),
        (VersionSelector::Alias(alias), Some(object)) if object.options.alias() == Some(alias) => {
            return Ok(Some((object, true)));
        }
        (VersionSelector::Alias(alias), object) => {
            record(view, &space.alias(key, alias))?.map(|id| (id, object.is_some()))
        }
    };
    let Some((id, has_object)) = other else {
        return Ok(None);
    };
    let Some(found) = record::<VersionRecord>(view, &space.version(key, id))? else {
        return Ok(None);
    };
    let is_latest = !has_object && newest_other(view, space, key)?.is_some_and(|newest| newest.version == id);
    Ok(Some((found, is_latest)))
}

/// Returns the newest version that is not in `object`. If `object` has no row for the key, this is the latest version,
/// and a delete marker.
fn newest_other(view: &dyn MetadataView, space: BucketSpace, key: &str) -> Result<Option<VersionRecord>> {
    first_version(view, &other_versions(view, space, key)?)
}

/// Returns the range of the versions of a key that are not in `object`, from the newest one on.
pub(crate) fn other_versions(view: &dyn MetadataView, space: BucketSpace, key: &str) -> Result<KeyRange> {
    Ok(match record::<VersionId>(view, &space.latest_marker(key))? {
        Some(latest) => space.versions_of(key).starting_at(space.version(key, latest)),
        None => space.versions_of(key),
    })
}

pub(crate) fn first_version(view: &dyn MetadataView, range: &KeyRange) -> Result<Option<VersionRecord>> {
    let mut newest = None;
    view.scan_expecting(range.bounds(), 1, &mut |_, value| {
        newest = Some(VersionRecord::from_bytes(value));
        ControlFlow::Break(())
    })?;
    Ok(newest.transpose()?)
}

// List objects: pages of the latest versions that are not delete markers, by the unsigned bytes of their keys.

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListObjects {
    pub prefix: String,
    pub delimiter: Option<String>,
    pub after: Option<After>,
    /// The most objects and common prefixes together. 0 gives an empty, complete page.
    pub limit: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum After {
    /// `start-after`: keys greater than this. A common prefix that holds such a key is listed.
    Key(String),
    /// `marker`, or `ObjectPage::next`: the common prefix in which the marker lies was listed already.
    Marker(String),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObjectPage {
    pub objects: Vec<(String, VersionRecord)>,
    pub common_prefixes: Vec<String>,
    /// Where to continue (`After::Marker`): the last key or common prefix of this page. `None`: this page is the last.
    pub next: Option<String>,
}

pub fn list_objects(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: BucketId,
    list: &ListObjects,
) -> Result<ObjectPage> {
    let space = BucketSpace::new(owner, bucket);
    let has_delimiter = DelimiterFold::new(&list.prefix, list.delimiter.as_deref()).has_delimiter();
    let cursor = Cursor::for_page(view, space.objects(&list.prefix), list.limit, has_delimiter);
    list_keys(&mut Objects { space, cursor }, list)
}

/// A cursor over keys in order, with their objects, from a bucket or from a tree.
pub(crate) trait ObjectKeys {
    /// Returns the key at the cursor without advancing.
    fn key(&mut self) -> Result<Option<String>>;
    /// Returns the object at the cursor, and advances to the next key.
    fn take(&mut self) -> Result<VersionRecord>;
    fn skip_past(&mut self, key: &str) -> Result<()>;
    /// Skips all keys that begin with `prefix`.
    fn skip_prefix(&mut self, prefix: &str) -> Result<()>;
}

pub(crate) fn list_keys(keys: &mut impl ObjectKeys, list: &ListObjects) -> Result<ObjectPage> {
    let fold = DelimiterFold::new(&list.prefix, list.delimiter.as_deref());
    match &list.after {
        Some(After::Marker(marker)) => match fold.common_prefix(marker) {
            Some(listed) => keys.skip_prefix(listed)?,
            None => keys.skip_past(marker)?,
        },
        Some(After::Key(key)) => keys.skip_past(key)?,
        None => {}
    }

    let mut page = ObjectPage::default();
    let mut last = None;
    let mut key_bytes = 0;
    while let Some(key) = keys.key()? {
        if page.objects.len() + page.common_prefixes.len() == list.limit || key_bytes >= PAGE_PATH_BYTES {
            page.next = last;
            break;
        }
        key_bytes += key.len();
        match fold.common_prefix(&key) {
            Some(common) => {
                last = Some(common.to_owned());
                page.common_prefixes.push(common.to_owned());
                keys.skip_prefix(common)?;
            }
            None => {
                last = Some(key.clone());
                page.objects.push((key, keys.take()?));
            }
        }
    }
    Ok(page)
}

struct Objects<'a> {
    space: BucketSpace,
    cursor: Cursor<'a>,
}

impl ObjectKeys for Objects<'_> {
    fn key(&mut self) -> Result<Option<String>> {
        self.cursor.peek()?.map(|(key, _)| object_key(key)).transpose()
    }

    fn take(&mut self) -> Result<VersionRecord> {
        let missing = || Error::new(ErrorKind::Internal, "there is no object at the cursor");
        let record = VersionRecord::from_bytes(self.cursor.peek()?.ok_or_else(missing)?.1)?;
        self.cursor.advance();
        Ok(record)
    }

    fn skip_past(&mut self, key: &str) -> Result<()> {
        self.cursor.skip_past(self.space.object(key));
        Ok(())
    }

    fn skip_prefix(&mut self, prefix: &str) -> Result<()> {
        self.cursor.skip_prefix(self.space.object(prefix));
        Ok(())
    }
}

pub(crate) fn object_key(key: &[u8]) -> Result<String> {
    match key::parse(key)? {
        Key::Bucket(_, BucketKey::Object { key }) => Ok(key),
        other => Err(key::out_of_place(&other)),
    }
}

// List versions: pages of all versions and delete markers, by key and then newest first. The latest version of a key is
// in `object`, the others are in `version`; both are read side by side.

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListVersions {
    pub prefix: String,
    pub delimiter: Option<String>,
    pub after: Option<VersionsAfter>,
    /// The most versions and common prefixes together. 0 gives an empty, complete page.
    pub limit: usize,
}

/// Where a listing of versions continues. Without a version, all versions of `key`, or the common prefix in which it
/// lies, were listed already.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionsAfter {
    pub key: String,
    pub version: Option<VersionId>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ListedVersion {
    pub key: String,
    pub record: VersionRecord,
    pub is_latest: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct VersionPage {
    pub versions: Vec<ListedVersion>,
    pub common_prefixes: Vec<String>,
    /// Where to continue. The version id is the real one, also of a null version: it still marks the place in the
    /// listing when that version is gone.
    pub next: Option<VersionsAfter>,
}

pub fn list_versions(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: BucketId,
    list: &ListVersions,
) -> Result<VersionPage> {
    let space = BucketSpace::new(owner, bucket);
    let fold = DelimiterFold::new(&list.prefix, list.delimiter.as_deref());
    let mut objects = Cursor::for_page(view, space.objects(&list.prefix), list.limit, fold.has_delimiter());
    let mut others = Cursor::for_page(view, space.versions(&list.prefix), list.limit, fold.has_delimiter());
    let mut is_after_deleted_key = false;
    if let Some(after) = &list.after {
        let object = match after.version {
            Some(_) => record::<VersionRecord>(view, &space.object(&after.key))?,
            None => None,
        };
        is_after_deleted_key = match fold.common_prefix(&after.key) {
            Some(listed) => first_keys(view, &space.objects(listed), 1)?.is_empty(),
            None => after.version.is_some() && object.is_none(),
        };
        skip_listed(space, &fold, after, object.as_ref(), &mut objects, &mut others);
    }
    end_at_page(space, &fold, list.limit, is_after_deleted_key, &mut objects, &mut others)?;

    let mut page = VersionPage::default();
    let mut last = None;
    let mut previous_key: Option<String> = None;
    while let Some((key, record, from_objects)) = peek_merged(&mut objects, &mut others)? {
        if page.versions.len() + page.common_prefixes.len() == list.limit {
            page.next = last;
            break;
        }
        if let Some(common) = fold.common_prefix(&key) {
            page.common_prefixes.push(common.to_owned());
            last = Some(VersionsAfter { key: common.to_owned(), version: None });
            objects.skip_prefix(space.object(common));
            others.skip_prefix(space.versions(common).from);
            continue;
        }
        let is_first_of_key = previous_key.as_ref() != Some(&key);
        let began_on_previous_page = list.after.as_ref().is_some_and(|after| after.key == key);
        let is_latest = match (from_objects, is_first_of_key, began_on_previous_page) {
            (true, ..) => true,
            (false, true, false) => true,
            (false, true, true) => is_latest_of_key(view, space, &key, &record)?,
            (false, false, _) => false,
        };
        if from_objects {
            objects.advance()
        } else {
            others.advance()
        }
        last = Some(VersionsAfter { key: key.clone(), version: Some(record.version) });
        previous_key = Some(key.clone());
        page.versions.push(ListedVersion { key, record, is_latest });
    }
    Ok(page)
}

/// `object` is the row that the key of `after` has in `object`.
fn skip_listed(
    space: BucketSpace,
    fold: &DelimiterFold<'_>,
    after: &VersionsAfter,
    object: Option<&VersionRecord>,
    objects: &mut Cursor<'_>,
    others: &mut Cursor<'_>,
) {
    if let Some(listed) = fold.common_prefix(&after.key) {
        objects.skip_prefix(space.object(listed));
        others.skip_prefix(space.versions(listed).from);
        return;
    }
    let Some(version) = after.version else {
        objects.skip_past(space.object(&after.key));
        others.skip_to(space.versions_of(&after.key).to);
        return;
    };
    others.skip_past(space.version(&after.key, version));
    if object.is_some_and(|object| object.version >= version) {
        objects.skip_past(space.object(&after.key));
    } else {
        objects.skip_to(space.object(&after.key));
    }
}

/// Reads a page from one table, and ends the cursor of the other table at the last key that the page can reach. That
/// table may have only tombstones, and every page would scan all of them: `object` has only tombstones where all keys
/// were deleted, and `version` where all old versions have expired.
fn end_at_page(
    space: BucketSpace,
    fold: &DelimiterFold<'_>,
    limit: usize,
    is_after_deleted_key: bool,
    objects: &mut Cursor<'_>,
    others: &mut Cursor<'_>,
) -> Result<()> {
    // One item more shows whether another page follows.
    let items = limit.saturating_add(1);
    if is_after_deleted_key {
        if fold.has_delimiter() {
            let folder = |common: &str| space.versions(common).from;
            others.read_folded(items, |row| Ok(fold.common_prefix(&version_key(row)?).map(folder)))?;
        }
        if let Some(last) = others.key_ahead(limit)? {
            objects.end_at(space.object(&format!("{}\0", version_key(last)?)));
        }
    } else {
        if fold.has_delimiter() {
            let folder = |common: &str| space.object(common);
            objects.read_folded(items, |row| Ok(fold.common_prefix(&object_key(row)?).map(folder)))?;
        }
        if let Some(last) = objects.key_ahead(limit)? {
            others.end_at(space.versions_of(&object_key(last)?).from);
        }
    }
    Ok(())
}

/// Returns whether `record` is the latest version of its key. Needed for the first version on a page whose key began on
/// the previous page.
fn is_latest_of_key(view: &dyn MetadataView, space: BucketSpace, key: &str, record: &VersionRecord) -> Result<bool> {
    let latest = version(view, space.owner, space.bucket, key, VersionSelector::Latest)?;
    Ok(latest.is_some_and(|(latest, _)| latest.version == record.version))
}

/// Returns the next record of the two cursors in listing order, and whether it is from `objects`. The latest version of
/// a key comes before its other versions.
fn peek_merged(objects: &mut Cursor<'_>, others: &mut Cursor<'_>) -> Result<Option<(String, VersionRecord, bool)>> {
    let object = match objects.peek()? {
        Some((key, value)) => Some((object_key(key)?, value)),
        None => None,
    };
    let other = match others.peek()? {
        Some((key, value)) => Some((version_key(key)?, value)),
        None => None,
    };
    let (key, value, from_objects) = match (object, other) {
        (Some((object, value)), Some((other, _))) if object <= other => (object, value, true),
        (_, Some((other, value))) => (other, value, false),
        (Some((object, value)), None) => (object, value, true),
        (None, None) => return Ok(None),
    };
    Ok(Some((key, VersionRecord::from_bytes(value)?, from_objects)))
}

fn version_key(key: &[u8]) -> Result<String> {
    match key::parse(key)? {
        Key::Bucket(_, BucketKey::Version { key, .. }) => Ok(key),
        other => Err(key::out_of_place(&other)),
    }
}

// Fold: which keys a delimiter rolls up into one common prefix.

pub(crate) struct DelimiterFold<'a> {
    prefix: &'a str,
    delimiter: Option<&'a str>,
}

impl<'a> DelimiterFold<'a> {
    /// An empty delimiter counts as none.
    pub(crate) fn new(prefix: &'a str, delimiter: Option<&'a str>) -> Self {
        Self { prefix, delimiter: delimiter.filter(|delimiter| !delimiter.is_empty()) }
    }

    pub(crate) fn has_delimiter(&self) -> bool {
        self.delimiter.is_some()
    }

    /// Returns the start of `key` up to and including the first delimiter after the prefix.
    pub(crate) fn common_prefix<'k>(&self, key: &'k str) -> Option<&'k str> {
        let rest = key.strip_prefix(self.prefix)?;
        let delimiter = self.delimiter?;
        let end = self.prefix.len() + rest.find(delimiter)? + delimiter.len();
        Some(&key[..end])
    }
}
