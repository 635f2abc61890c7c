//! Multipart uploads, their parts and manifests, and completed uploads.

use std::ops::ControlFlow;

use onggi_types::format::Record;

use crate::error::Result;
use crate::id::{BlobId, BucketId, OwnerKey, UploadId};
use crate::key::{BucketSpace, OwnerSpace, Referent};
use crate::object::ReferenceRecord;
use crate::object::query::DelimiterFold;
use crate::upload::{CompletedUploadRecord, ManifestRecord, PartRecord, UploadRecord};
use crate::view::{Cursor, MetadataView, record};

pub fn upload(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
) -> Result<Option<UploadRecord>> {
    record(view, &BucketSpace::new(owner, bucket).upload(key, upload))
}

/// Returns the parts of an upload in progress, or of the object that it became, from number `after + 1` on.
pub fn parts(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: BucketId,
    upload: UploadId,
    after: u16,
    limit: usize,
) -> Result<Vec<PartRecord>> {
    let space = BucketSpace::new(owner, bucket);
    let Some(first) = after.checked_add(1) else {
        return Ok(Vec::new());
    };
    let mut parts = Vec::new();
    view.scan(space.parts_of(upload).starting_at(space.part(upload, first)).bounds(), &mut |_, value| {
        if parts.len() == limit {
            return ControlFlow::Break(());
        }
        parts.push(PartRecord::from_bytes(value));
        ControlFlow::Continue(())
    })?;
    Ok(parts.into_iter().collect::<Result<_, _>>()?)
}

pub fn part(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: BucketId,
    upload: UploadId,
    number: u16,
) -> Result<Option<PartRecord>> {
    record(view, &BucketSpace::new(owner, bucket).part(upload, number))
}

/// Returns the manifest of a completed upload. `bucket` is the one in `Content::Parts`, because a copy in another
/// bucket references the manifest in the upload's bucket.
pub fn manifest(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: BucketId,
    upload: UploadId,
) -> Result<Option<ManifestRecord>> {
    record(view, &BucketSpace::new(owner, bucket).manifest(upload))
}

pub fn completed_upload(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: BucketId,
    upload: UploadId,
) -> Result<Option<CompletedUploadRecord>> {
    record(view, &BucketSpace::new(owner, bucket).completed_upload(upload))
}

/// Returns whether a version or a part references the blob. If not, its chunks may be deleted, unless a request is
/// still storing them.
pub fn blob_is_referenced(view: &dyn MetadataView, blob: BlobId) -> Result<bool> {
    let reference: Option<ReferenceRecord> = record(view, &OwnerSpace(blob.owner()).reference(&Referent::Blob(blob)))?;
    Ok(reference.is_some())
}

// List uploads: pages of multipart uploads in progress, by key and then oldest first.

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListUploads {
    pub prefix: String,
    pub delimiter: Option<String>,
    pub after: Option<UploadsAfter>,
    /// The most uploads and common prefixes together. 0 gives an empty, complete page.
    pub limit: usize,
}

/// Where a listing of uploads continues. Without an upload, all uploads of `key`, or the common prefix in which it
/// lies, were listed already.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadsAfter {
    pub key: String,
    pub upload: Option<UploadId>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct UploadPage {
    pub uploads: Vec<UploadRecord>,
    pub common_prefixes: Vec<String>,
    pub next: Option<UploadsAfter>,
}

pub fn list_uploads(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: BucketId,
    list: &ListUploads,
) -> Result<UploadPage> {
    let space = BucketSpace::new(owner, bucket);
    let fold = DelimiterFold::new(&list.prefix, list.delimiter.as_deref());
    let mut cursor = Cursor::for_page(view, space.uploads(&list.prefix), list.limit, fold.has_delimiter());
    if let Some(after) = &list.after {
        match (fold.common_prefix(&after.key), after.upload) {
            (Some(listed), _) => cursor.skip_prefix(space.uploads(listed).from),
            (None, Some(upload)) => cursor.skip_past(space.upload(&after.key, upload)),
            (None, None) => cursor.skip_to(space.uploads_of(&after.key).to),
        }
    }

    let mut page = UploadPage::default();
    let mut last = None;
    while let Some((_, value)) = cursor.peek()? {
        if page.uploads.len() + page.common_prefixes.len() == list.limit {
            page.next = last;
            break;
        }
        let upload = UploadRecord::from_bytes(value)?;
        match fold.common_prefix(&upload.key) {
            Some(common) => {
                page.common_prefixes.push(common.to_owned());
                last = Some(UploadsAfter { key: common.to_owned(), upload: None });
                cursor.skip_prefix(space.uploads(common).from);
            }
            None => {
                last = Some(UploadsAfter { key: upload.key.clone(), upload: Some(upload.upload) });
                page.uploads.push(upload);
                cursor.advance();
            }
        }
    }
    Ok(page)
}
