//! Presents a tree as an S3 bucket. Keys are paths without the first slash, versions are revisions, and a file in the
//! trash is a delete marker. The services fold keys, so a key finds a file whatever its spelling, while a listing shows
//! the actual spelling.
//! Cost: the depth for each key or common prefix (`file_keys`).

use crate::error::{Error, ErrorKind, Result};
use crate::id::{EntryId, VersionId};
use crate::key::TreeSpace;
use crate::limits::PAGE_PATH_BYTES;
use crate::object::command::VersionSelector;
use crate::object::lock::ObjectLock;
use crate::object::query::{
    DelimiterFold, ListObjects, ListVersions, ListedVersion, ObjectKeys, ObjectPage, VersionPage, VersionsAfter,
    list_keys,
};
use crate::object::{ObjectRecord, VersionKind, VersionOptions, VersionRecord};
use crate::replication::Replication;
use crate::tree::command::At;
use crate::tree::query::file_keys::FileKeys;
use crate::tree::query::find::find;
use crate::tree::query::list::{revision, revisions};
use crate::tree::{EntryName, EntryRecord, FileRecord, PlaceRecord, RevisionRecord, TrashRecord, VacatedRecord};
use crate::view::{MetadataView, record};

/// The file at a path, or the one that was last deleted there, if it can still be restored.
#[derive(Clone, Debug, PartialEq)]
pub struct FileAt {
    pub entry: EntryRecord,
    pub trashed: Option<TrashRecord>,
}

pub fn file_at(view: &dyn MetadataView, space: TreeSpace, path: &[EntryName]) -> Result<Option<FileAt>> {
    if let Some(found) = find(view, space, &At::Path(path.to_vec()))? {
        return Ok(found.record.file().is_some().then(|| FileAt { entry: found.record.clone(), trashed: None }));
    }
    let Some((name, parents)) = path.split_last() else {
        return Ok(None);
    };
    let Some(parent) = find(view, space, &At::Path(parents.to_vec()))? else {
        return Ok(None);
    };
    let parent = parent.record.id;
    let Some(last) = record::<VacatedRecord>(view, &space.vacated(parent, &name.key))? else {
        return Ok(None);
    };
    let Some(PlaceRecord::Trashed { seq }) = record(view, &space.place(last.entry))? else {
        return Ok(None);
    };
    let item: Option<TrashRecord> = record(view, &space.trash(seq))?;
    let item = item.filter(|item| item.parent == parent && item.name.key == name.key && !item.purging);
    let item = item.filter(|item| item.entry.file().is_some());
    Ok(item.map(|item| FileAt { entry: item.entry.clone(), trashed: Some(item) }))
}

/// Returns the selected version of a key, and whether it is the latest.
pub fn version(
    view: &dyn MetadataView,
    space: TreeSpace,
    path: &[EntryName],
    selector: VersionSelector,
) -> Result<Option<(VersionRecord, bool)>> {
    let Some(file_at_path) = file_at(view, space, path)? else {
        return Ok(None);
    };
    let Some(file) = file_at_path.entry.file() else {
        return Ok(None);
    };
    let id = file_at_path.entry.id;
    match selector {
        VersionSelector::Null | VersionSelector::Alias(_) => Ok(None),
        VersionSelector::Latest => Ok(Some((latest(id, file, file_at_path.trashed.as_ref()), true))),
        VersionSelector::Id(version) => {
            let latest = latest(id, file, file_at_path.trashed.as_ref());
            if latest.version == version {
                return Ok(Some((latest, true)));
            }
            let (rev, entry) = version.revision();
            let found = if entry == id { revision(view, space, &file_at_path.entry, rev)? } else { None };
            Ok(found.map(|revision| (revision_as_version(id, revision), false)))
        }
    }
}

fn latest(id: EntryId, file: &FileRecord, trashed: Option<&TrashRecord>) -> VersionRecord {
    match trashed {
        Some(item) => VersionRecord {
            version: VersionId::from_revision(item.seq, id),
            is_null: false,
            modified_ms: item.trashed_ms,
            kind: VersionKind::DeleteMarker,
            replication: Replication::default(),
            lock: ObjectLock::NONE,
            options: VersionOptions::default(),
            tiering: None,
        },
        None => revision_as_version(id, file.head.clone()),
    }
}

fn revision_as_version(id: EntryId, revision: RevisionRecord) -> VersionRecord {
    VersionRecord {
        version: VersionId::from_revision(revision.rev, id),
        is_null: false,
        modified_ms: revision.modified_ms,
        kind: VersionKind::Object(ObjectRecord {
            bytes: revision.bytes,
            etag: revision.etag,
            content: revision.content,
            checksum: revision.checksum,
            headers: revision.headers,
            tags: revision.tags,
        }),
        replication: Replication::default(),
        lock: ObjectLock::NONE,
        options: VersionOptions::default(),
        tiering: None,
    }
}

/// Lists live files. A folder is not a key; it shows as a common prefix if a file is below it.
pub fn list_objects(view: &dyn MetadataView, space: TreeSpace, list: &ListObjects) -> Result<ObjectPage> {
    list_keys(&mut FileKeys::new(view, space, &list.prefix)?, list)
}

impl ObjectKeys for FileKeys<'_> {
    fn key(&mut self) -> Result<Option<String>> {
        Ok(self.peek()?.map(|(key, _)| key))
    }

    fn take(&mut self) -> Result<VersionRecord> {
        let missing = || Error::new(ErrorKind::Internal, "there is no file at the cursor");
        let (_, entry) = self.peek()?.ok_or_else(missing)?;
        self.advance();
        let file = entry.file().ok_or_else(missing)?;
        Ok(revision_as_version(entry.id, file.head.clone()))
    }

    fn skip_past(&mut self, key: &str) -> Result<()> {
        self.seek_past(key)
    }

    fn skip_prefix(&mut self, prefix: &str) -> Result<()> {
        self.seek_past_prefix(prefix)
    }
}

/// Lists every revision of the live files, and nothing in the trash.
pub fn list_versions(view: &dyn MetadataView, space: TreeSpace, list: &ListVersions) -> Result<VersionPage> {
    let fold = DelimiterFold::new(&list.prefix, list.delimiter.as_deref());
    let mut keys = FileKeys::new(view, space, &list.prefix)?;
    let mut before_rev = None;
    if let Some(after) = &list.after {
        match (fold.common_prefix(&after.key), after.version) {
            (Some(listed), _) => keys.seek_past_prefix(listed)?,
            (None, None) => keys.seek_past(&after.key)?,
            (None, Some(version)) => {
                keys.seek(after.key.as_bytes())?;
                before_rev = Some((after.key.clone(), version.revision().0));
            }
        }
    }
    let mut page = VersionPage::default();
    let mut bytes_left = PAGE_PATH_BYTES;
    while let Some((key, entry)) = keys.peek()? {
        let capacity = list.limit - page.versions.len() - page.common_prefixes.len();
        let capacity = capacity.min(bytes_left.div_ceil(key.len().max(1)));
        if capacity == 0 {
            page.next = last_listed(&page);
            break;
        }
        if let Some(common) = fold.common_prefix(&key) {
            page.common_prefixes.push(common.to_owned());
            bytes_left = bytes_left.saturating_sub(common.len());
            keys.seek_past_prefix(common)?;
            continue;
        }
        let before = before_rev.take().filter(|(begun, _)| *begun == key).map(|(_, rev)| rev);
        let listed = versions_of(view, space, &key, &entry, before, capacity + 1)?;
        let is_cut = listed.len() > capacity;
        bytes_left = bytes_left.saturating_sub(listed.len() * key.len());
        page.versions.extend(listed.into_iter().take(capacity));
        if is_cut {
            page.next = last_listed(&page);
            break;
        }
        keys.advance();
    }
    Ok(page)
}

/// Returns the revisions of a file as versions, newest first. With `before_rev`, it returns only those before it.
fn versions_of(
    view: &dyn MetadataView,
    space: TreeSpace,
    key: &str,
    entry: &EntryRecord,
    before_rev: Option<u64>,
    limit: usize,
) -> Result<Vec<ListedVersion>> {
    let head = entry.file().map(|file| file.head.clone());
    let head = head.filter(|head| before_rev.is_none_or(|before_rev| head.rev < before_rev));
    let head_rev = entry.file().map(|file| file.head.rev);
    let others = revisions(view, space, entry.id, before_rev, limit)?;
    let listed = head.into_iter().chain(others).take(limit).map(|revision| ListedVersion {
        key: key.to_owned(),
        is_latest: Some(revision.rev) == head_rev,
        record: revision_as_version(entry.id, revision),
    });
    Ok(listed.collect())
}

/// Returns where the next page continues.
fn last_listed(page: &VersionPage) -> Option<VersionsAfter> {
    let version = page
        .versions
        .last()
        .map(|listed| VersionsAfter { key: listed.key.clone(), version: Some(listed.record.version) });
    let prefix = page.common_prefixes.last().map(|common| VersionsAfter { key: common.clone(), version: None });
    match (version, prefix) {
        // In the order of keys, a common prefix is at the place of its first key.
        (Some(version), Some(prefix)) if version.key < prefix.key => Some(prefix),
        (Some(version), _) => Some(version),
        (None, prefix) => prefix,
    }
}
