//! Queries of external bodies: one body, a page of them, and their totals.

use std::ops::ControlFlow;

use bytes::Bytes;
use onggi_types::format::Record;

use crate::error::{Error, ErrorKind, Result};
use crate::id::{OwnerKey, VersionId};
use crate::key::{self, BucketKey, BucketSpace, Key, OwnerSpace};
use crate::object::command::VersionSelector;
use crate::object::external::{BodyId, ExternalBodyRecord, ExternalTotals};
use crate::object::{self, Content, ETag, VersionKind, VersionRecord};
use crate::upload::{self, PartRecord};
use crate::view::{KeyRange, MetadataView, record};

/// An external body, as a page lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedBody {
    pub id: BodyId,
    pub bytes: u64,
    /// Why the body is left out. `None` while it waits.
    pub left_out: Option<String>,
    pub is_at_source: bool,
}

/// What a version or a part has at present, which may be the copy of its external body.
#[derive(Clone, Debug)]
pub struct FoundBody {
    pub version: VersionRecord,
    pub etag: ETag,
    pub part: Option<PartRecord>,
    pub content: Content,
    pub bytes: u64,
}

/// Returns `None` if the version or the part is gone.
pub fn body(view: &dyn MetadataView, owner: OwnerKey, id: &BodyId) -> Result<Option<FoundBody>> {
    let found = object::query::version(view, owner, id.bucket, &id.key, VersionSelector::Id(id.version))?;
    let Some((version, _)) = found else { return Ok(None) };
    let VersionKind::Object(object) = &version.kind else { return Ok(None) };
    let etag = object.etag;
    let (content, bytes, part) = match (&object.content, id.part) {
        (Content::Parts { bucket, upload }, number) => {
            let Some(part) = upload::query::part(view, owner, *bucket, *upload, number)? else { return Ok(None) };
            (part.content.clone(), part.bytes, Some(part))
        }
        (content, 0) => (content.clone(), object.bytes, None),
        _ => return Ok(None),
    };
    Ok(Some(FoundBody { version, etag, part, content, bytes }))
}

/// Returns the first external bodies of a bucket after `after`, ordered by key, version and part.
pub fn page(
    view: &dyn MetadataView,
    space: BucketSpace,
    after: Option<&BodyId>,
    limit: usize,
) -> Result<Vec<ListedBody>> {
    let from = after.map_or_else(Vec::new, |after| [after.row_key(space.owner), vec![0]].concat());
    list(view, &space.external_bodies().starting_at(from), limit)
}

/// Returns the first external bodies of one version.
pub fn of_version(
    view: &dyn MetadataView,
    space: BucketSpace,
    key: &str,
    version: VersionId,
    limit: usize,
) -> Result<Vec<ListedBody>> {
    list(view, &space.external_parts(key, version), limit)
}

/// Returns whether any version of the key has an external body, whether it waits or is left out.
pub fn has_bodies(view: &dyn MetadataView, space: BucketSpace, key: &str) -> Result<bool> {
    Ok(!list(view, &space.external_bodies_of(key), 1)?.is_empty())
}

/// Returns whether the key has a body at the source of its bucket. That is its oldest version, so its rows are the first.
pub fn has_bodies_at_source(view: &dyn MetadataView, space: BucketSpace, key: &str) -> Result<bool> {
    Ok(list(view, &space.external_bodies_of(key), 1)?.iter().any(|body| body.is_at_source))
}

/// Returns the locator of each version of the key that has an external body, or `None` if there are more than `limit`.
pub fn locators(view: &dyn MetadataView, space: BucketSpace, key: &str, limit: usize) -> Result<Option<Vec<Bytes>>> {
    let mut locators = Vec::new();
    let mut from = Vec::new();
    while let Some(listed) = list(view, &space.external_bodies_of(key).starting_at(from), 1)?.pop() {
        if locators.len() == limit {
            return Ok(None);
        }
        let Some(Content::External { body: external }) =
            body(view, space.owner, &listed.id)?.map(|found| found.content)
        else {
            return Err(Error::new(ErrorKind::Corrupt, "no record refers to an external body"));
        };
        if external.remote.is_none() {
            locators.push(external.locator.clone());
        }
        from = [BodyId { part: u16::MAX, ..listed.id }.row_key(space.owner), vec![0]].concat();
    }
    Ok(Some(locators))
}

pub fn totals(view: &dyn MetadataView, owner: OwnerKey) -> Result<ExternalTotals> {
    Ok(record(view, &OwnerSpace(owner).external_totals())?.unwrap_or_default())
}

fn list(view: &dyn MetadataView, range: &KeyRange, limit: usize) -> Result<Vec<ListedBody>> {
    let mut bodies = Vec::new();
    view.scan(range.bounds(), &mut |key, value| {
        bodies.push(decode(key, value));
        if bodies.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    bodies.into_iter().take(limit).collect()
}

fn decode(stored_key: &[u8], value: &[u8]) -> Result<ListedBody> {
    let Key::Bucket(space, BucketKey::ExternalBody { key, version, part }) = key::parse(stored_key)? else {
        return Err(Error::new(ErrorKind::Corrupt, "another record is among the external bodies"));
    };
    let ExternalBodyRecord { bytes, left_out, is_at_source } = ExternalBodyRecord::from_bytes(value)?;
    Ok(ListedBody { id: BodyId { bucket: space.bucket, key, version, part }, bytes, left_out, is_at_source })
}
