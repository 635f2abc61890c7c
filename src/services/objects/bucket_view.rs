//! A common view of a bucket's keys, whether it holds objects or is the bucket of a drive. In a drive's bucket, a key
//! is a path, and a key that ends with a slash is a folder.

use onggi_cluster::id::{BucketId, OwnerKey, VersionId};
use onggi_cluster::metadata::bucket::{BucketRecord, Versioning};
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::key::{BucketSpace, TreeSpace};
use onggi_cluster::metadata::limits::{TooLong, check_texts};
use onggi_cluster::metadata::object::alias::VersionAlias;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::query::{ListObjects, ListVersions, ObjectPage, VersionPage};
use onggi_cluster::metadata::object::{
    self, Content, ETag, ObjectHeaders, ObjectRecord, Pairs, VersionKind, VersionOptions, VersionRecord,
};
use onggi_cluster::metadata::replication::Replication;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::query::as_bucket;
use onggi_cluster::metadata::tree::{self, TreePath};
use onggi_cluster::metadata::view::MetadataView;

use crate::drive::name::{NameRule, relative_path};

/// MD5 of empty data.
pub(crate) const EMPTY_ETAG: ETag = ETag {
    md5: [0xd4, 0x1d, 0x8c, 0xd9, 0x8f, 0x00, 0xb2, 0x04, 0xe9, 0x80, 0x09, 0x98, 0xec, 0xf8, 0x42, 0x7e],
    parts: None,
};

/// The entry that a key of a drive's bucket refers to.
pub(crate) enum DriveKey {
    File(TreePath),
    Folder(TreePath),
}

impl DriveKey {
    pub(crate) fn parse(key: &str) -> Result<Self, NameRule> {
        match key.strip_suffix('/') {
            Some(folder) => relative_path(folder).map(Self::Folder),
            None => relative_path(key).map(Self::File),
        }
    }
}

pub(crate) fn is_drive(bucket: &BucketRecord) -> bool {
    bucket.versioning == Versioning::Revisions
}

/// A drive has Onggi's limits in every dialect, because the messages that synchronize it with other regions are sized
/// for them.
pub(crate) fn check_drive_headers(headers: &ObjectHeaders) -> Result<(), TooLong> {
    check_texts(headers, Dialect::Onggi)
}

pub(crate) fn tree_of(owner: OwnerKey, bucket: &BucketRecord) -> TreeSpace {
    TreeSpace(BucketSpace::new(owner, bucket.id))
}

/// Looks up the alias of a version, for records that store only its id. Returns `None` if the version has no alias or
/// no longer exists.
pub(crate) fn alias_of(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: BucketId,
    key: &str,
    version: VersionId,
) -> onggi_cluster::Result<Option<VersionAlias>> {
    let found = object::query::version(view, owner, bucket, key, VersionSelector::Id(version))?;
    Ok(found.and_then(|(record, _)| record.options.alias()))
}

/// Returns the selected version of a key, and whether it is the latest.
pub(crate) fn version(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
    key: &str,
    selector: VersionSelector,
) -> onggi_cluster::Result<Option<(VersionRecord, bool)>> {
    if !is_drive(bucket) {
        let found = object::query::version(view, owner, bucket.id, key, selector)?;
        return Ok(found.filter(|(record, _)| record.is_addressable_by(selector)));
    }
    let tree = tree_of(owner, bucket);
    match DriveKey::parse(key) {
        Ok(DriveKey::File(path)) => as_bucket::version(view, tree, &path, selector),
        Ok(DriveKey::Folder(path)) if selector == VersionSelector::Latest => {
            let found = tree::query::find(view, tree, &At::Path(path))?;
            let folder = found.filter(|found| found.record.is_folder());
            Ok(folder.map(|found| (folder_version(found.record.created_ms), true)))
        }
        // Folders have a single version, and an invalid name has no entry.
        Ok(DriveKey::Folder(_)) | Err(_) => Ok(None),
    }
}

/// Returns the version record of a folder, which S3 clients write and read as an empty object.
fn folder_version(created_ms: u64) -> VersionRecord {
    let object = ObjectRecord {
        bytes: 0,
        etag: EMPTY_ETAG,
        content: Content::Empty,
        checksum: None,
        headers: ObjectHeaders::default(),
        tags: Pairs::new(),
    };
    VersionRecord {
        version: VersionId::new(0, 0),
        is_null: true,
        modified_ms: created_ms,
        kind: VersionKind::Object(object),
        replication: Replication::default(),
        lock: ObjectLock::NONE,
        options: VersionOptions::default(),
        tiering: None,
    }
}

pub(crate) fn list_objects(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
    list: &ListObjects,
) -> onggi_cluster::Result<ObjectPage> {
    if is_drive(bucket) {
        as_bucket::list_objects(view, tree_of(owner, bucket), list)
    } else {
        object::query::list_objects(view, owner, bucket.id, list)
    }
}

pub(crate) fn list_versions(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
    list: &ListVersions,
) -> onggi_cluster::Result<VersionPage> {
    if is_drive(bucket) {
        as_bucket::list_versions(view, tree_of(owner, bucket), list)
    } else {
        object::query::list_versions(view, owner, bucket.id, list)
    }
}
