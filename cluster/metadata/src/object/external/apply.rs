//! Decides the import of a batch of versions, and the replacement of an external body by its copy.
//! Cost: an import is linear in its versions and their parts, and ends when the draft is full. Replacing the last
//! external part of a version is linear in its parts.
//! Invariant: a version of a batch that is refused has changed nothing.

use md5::{Digest, Md5};
use onggi_types::format::Level;

use crate::apply::{Decision, Draft};
use crate::bucket::Versioning;
use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, VersionId};
use crate::key::{BucketSpace, OwnerSpace};
use crate::object::external::query::{self, FoundBody};
use crate::object::external::{
    BodyId, BodyResult, ExternalBody, ExternalContent, ExternalTotals, ImportedVersion, SettleBody,
};
use crate::object::import::{Origin, OriginId};
use crate::object::lock::ObjectLock;
use crate::object::versions::NewVersionAttributes;
use crate::object::{Content, CustomerKeyRecord, ETag, ObjectRecord, VersionKind, VersionOptions, references};
use crate::outcome::{Outcome, Refusal};
use crate::remote::RemoteId;
use crate::replication::apply::put_replica::CLOCK_AHEAD_MS_MAX;
use crate::upload::apply::PARTS_MAX;
use crate::upload::complete::{OBJECT_BYTES_MAX, etag_of_parts};
use crate::upload::{self, ManifestRecord, PartRecord};
use crate::view::first_keys;

pub(crate) fn import_versions(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    versions: &[ImportedVersion],
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    let mut results = Vec::with_capacity(versions.len());
    for version in versions {
        if bucket.draft.is_full() {
            break;
        }
        results.push(match bucket.check_name(&version.key)?.and_then(|()| check(&bucket, version)) {
            Ok(()) => import_version(&mut bucket, version, None)?,
            Err(refusal) => Err(refusal),
        });
    }
    // The versions exist already, so the bucket's quota does not stop them. This copy of the record is not written.
    bucket.record.quota_bytes = None;
    bucket.close(None)?;
    Ok(Outcome::VersionsImported(results))
}

pub(crate) fn check(bucket: &BucketDraft<'_, '_>, version: &ImportedVersion) -> Result<(), Refusal> {
    if version.origin.version.clock() >> 16 > bucket.draft.time_ms.saturating_add(CLOCK_AHEAD_MS_MAX) {
        return Err(Refusal::ClockAhead);
    }
    let Some(object) = &version.object else {
        return if bucket.record.versioning == Versioning::Never { Err(Refusal::NotVersioned) } else { Ok(()) };
    };
    if object.lock != ObjectLock::NONE && bucket.record.object_lock.is_none() {
        return Err(Refusal::NoObjectLock);
    }
    let ExternalContent { bytes, parts, sealed, .. } = &object.content;
    if let Some(sealed) = sealed {
        let sum = sealed.stored_bytes.iter().try_fold(0_u64, |sum, bytes| sum.checked_add(*bytes));
        if sum.is_none() || sealed.stored_bytes.len() != parts.len().max(1) {
            return Err(Refusal::SizeMismatch);
        }
    }
    if *bytes > OBJECT_BYTES_MAX {
        return Err(Refusal::ObjectTooLarge);
    }
    if parts.len() > PARTS_MAX {
        return Err(Refusal::TooManyParts);
    }
    let Some(first) = parts.first() else { return Ok(()) };
    if first.number == 0 || parts.windows(2).any(|pair| pair[0].number >= pair[1].number) {
        return Err(Refusal::InvalidPartOrder);
    }
    let sum = parts.iter().try_fold(0_u64, |sum, part| sum.checked_add(part.bytes));
    if sum == Some(*bytes) { Ok(()) } else { Err(Refusal::SizeMismatch) }
}

/// Inserts one version. `remote` is set if its bytes are at the source of the bucket.
pub(crate) fn import_version(
    bucket: &mut BucketDraft<'_, '_>,
    imported: &ImportedVersion,
    remote: Option<RemoteId>,
) -> Decision<Result<(), Refusal>> {
    let key = imported.key.as_str();
    let origin = imported.origin;
    let Some(object) = &imported.object else {
        let attributes = NewVersionAttributes { lock: ObjectLock::NONE, options: VersionOptions::default() };
        return Ok(bucket.import(key, VersionKind::DeleteMarker, attributes, origin)?.map(drop));
    };
    let replaced = bucket.left_out_version(key, origin)?;
    let version = replaced.as_ref().map_or(origin.version, |replaced| replaced.version);
    let id = BodyId { bucket: bucket.space.bucket, key: key.to_owned(), version, part: 0 };
    let external = &object.content;
    if external.left_out.is_some() && replaced.is_some() {
        return Ok(Err(Refusal::PreconditionFailed));
    }
    let content = content_of_version(external, &id, remote);
    let record = ObjectRecord {
        bytes: external.bytes,
        etag: object.etag,
        content: content.clone(),
        checksum: object.checksum.clone(),
        headers: object.headers.clone(),
        tags: object.tags.clone(),
    };
    let sealed_key = object.sealed_key.clone();
    let customer_key = match &external.sealed {
        Some(sealed) => CustomerKeyRecord::MinioSeal { seal: sealed.seal.clone() },
        None => CustomerKeyRecord::None,
    };
    let options =
        VersionOptions { customer_key, sealed_key, storage_class: object.storage_class, ..VersionOptions::default() };
    let attributes = NewVersionAttributes { lock: object.lock, options };
    if let Err(refusal) = bucket.import(key, VersionKind::Object(record), attributes, origin)? {
        return Ok(Err(refusal));
    }
    let owner = bucket.space.owner;
    match &content {
        Content::Parts { .. } => {
            put_parts(bucket, external, &id, origin.modified_ms, remote)?;
            references::add_reference(bucket.draft, owner, &content)?;
        }
        Content::External { body } => put_row(bucket.draft, owner, body, external.bytes)?,
        _ => {}
    }
    Ok(Ok(()))
}

fn content_of_version(external: &ExternalContent, id: &BodyId, remote: Option<RemoteId>) -> Content {
    // A version that is left out needs a body for its reason, even if its size is not known.
    let is_placeholder = external.bytes == 0 && external.left_out.is_some();
    if !external.parts.is_empty() && !is_placeholder {
        Content::Parts { bucket: id.bucket, upload: external.upload }
    } else if external.bytes > 0 || is_placeholder {
        let sealed_bytes = external.sealed.as_ref().map(|sealed| sealed.stored_bytes.iter().sum::<u64>());
        Content::External { body: Box::new(new_body(external, id.clone(), 0, sealed_bytes, remote)) }
    } else {
        Content::Empty
    }
}

fn new_body(
    external: &ExternalContent,
    id: BodyId,
    offset: u64,
    sealed_bytes: Option<u64>,
    remote: Option<RemoteId>,
) -> ExternalBody {
    ExternalBody {
        id,
        locator: external.locator.clone(),
        offset,
        sealed_bytes,
        is_encrypted: external.is_encrypted,
        is_etag_md5: external.is_etag_md5,
        left_out: external.left_out.clone(),
        remote,
    }
}

/// Writes the parts and the manifest of a version. The MD5 of an external part is zero until the part is copied.
fn put_parts(
    bucket: &mut BucketDraft<'_, '_>,
    external: &ExternalContent,
    id: &BodyId,
    modified_ms: u64,
    remote: Option<RemoteId>,
) -> Result<()> {
    let space = bucket.space;
    let mut offset = 0;
    for (index, part) in external.parts.iter().enumerate() {
        let sealed_bytes = external.sealed.as_ref().and_then(|sealed| sealed.stored_bytes.get(index).copied());
        let number = part.number;
        let bytes = part.bytes;
        let (content, md5): (Content, [u8; 16]) = if bytes == 0 {
            (Content::Empty, Md5::digest(b"").into())
        } else {
            let body = new_body(external, BodyId { part: number, ..id.clone() }, offset, sealed_bytes, remote);
            put_row(bucket.draft, space.owner, &body, bytes)?;
            (Content::External { body: Box::new(body) }, [0; 16])
        };
        let record = PartRecord { number, bytes, md5, modified_ms, content, checksum: part.checksum.clone() };
        bucket.draft.put(space.part(external.upload, number), &record);
        offset += sealed_bytes.unwrap_or(bytes);
    }
    let parts = external.parts.iter().map(|part| (part.number, part.bytes)).collect();
    bucket.draft.put(space.manifest(external.upload), &ManifestRecord { parts });
    Ok(())
}

pub(crate) fn settle_body(draft: &mut Draft<'_>, owner: OwnerKey, settle: &SettleBody) -> Decision<Outcome> {
    let id = &settle.body.id;
    let mut bucket = BucketDraft::open_objects(draft, owner, id.bucket)?;
    // A mirror would be sent the wrong version of a partial name, whose latest one may be in the other range.
    bucket.check_name(&id.key)?.map_err(|_| Refusal::NoSuchVersion)?;
    let found = query::body(bucket.draft.view(), owner, id)?.ok_or(Refusal::NoSuchVersion)?;
    let FoundBody { mut version, etag, mut part, content: Content::External { mut body }, bytes } = found else {
        return Err(Refusal::NoSuchVersion.into());
    };
    // An import may have replaced the version meanwhile by one with other bytes, or with another key.
    let expected = ExternalBody { left_out: body.left_out.clone(), ..settle.body.clone() };
    if *body != expected || version.options.sealed_key != settle.sealed_key {
        return Err(Refusal::NoSuchVersion.into());
    }
    let is_copied = matches!(settle.result, BodyResult::Copied { .. });
    let must_match_etag = body.is_etag_md5 && is_copied;
    // Replication may have failed on this body, or on an earlier part.
    let state = version.replication.state;
    let may_have_failed = state.is_undelivered() && (body.left_out.is_some() || state.has_dead_letters());
    // A version of the bucket's source is first queued here.
    let needs_sending = is_copied && (may_have_failed || body.remote.is_some());
    delete_row(bucket.draft, owner, &body, bytes)?;
    let content = match &settle.result {
        BodyResult::LeftOut { reason } => {
            body.left_out = Some(reason.clone());
            put_row(bucket.draft, owner, &body, bytes)?;
            Content::External { body }
        }
        BodyResult::Copied { content, md5 } => {
            if content.bytes != bytes || content.content.sealed_bytes() != body.sealed_bytes {
                return Err(Refusal::SizeMismatch.into());
            }
            match &mut part {
                Some(part) => part.md5 = *md5,
                None if must_match_etag && etag.parts.is_none() && etag.md5 != *md5 => {
                    return Err(Refusal::ChecksumMismatch.into());
                }
                None if etag.md5 != *md5 => {
                    // The origin tells replication that this ETag is foreign, and no sign of damage.
                    let id = if version.is_null { OriginId::Null } else { OriginId::Own };
                    let origin = Origin { version: version.version, modified_ms: version.modified_ms, id };
                    version.options.origin.get_or_insert(origin);
                }
                None => {}
            }
            references::add_first_reference(bucket.draft, owner, content)?;
            content.content.clone()
        }
    };
    let VersionKind::Object(object) = &mut version.kind else { return Err(Refusal::NoSuchVersion.into()) };
    if let (Some(part), &Content::Parts { upload, .. }) = (part, &object.content) {
        let space = bucket.space;
        bucket.draft.put(space.part(upload, part.number), &PartRecord { content, ..part });
        if must_match_etag && etag.parts.is_some() && !has_external_parts(bucket.draft, space, id)? {
            let parts = upload::query::parts(bucket.draft.view(), owner, space.bucket, upload, 0, PARTS_MAX)?;
            let ETag { md5, .. } = etag_of_parts(&parts);
            if md5 != etag.md5 {
                return Err(Refusal::ChecksumMismatch.into());
            }
        }
    } else {
        object.content = content;
        bucket.replace_in_place(&id.key, &version)?;
    }
    if is_copied && bucket.queue_if_tiered(&id.key, &mut version) {
        bucket.replace_in_place(&id.key, &version)?;
    }
    if needs_sending && !has_external_parts(bucket.draft, bucket.space, id)? {
        bucket.enqueue_filled_in(&id.key, &mut version)?;
        bucket.replace_in_place(&id.key, &version)?;
        bucket.enqueue_for_mirrors(&id.key)?;
    }
    Ok(Outcome::Done)
}

/// Returns whether the version of `id` has external parts. It looks behind that part first, because parts are copied in
/// order, and the rows before it are tombstones.
fn has_external_parts(draft: &Draft<'_>, space: BucketSpace, id: &BodyId) -> Result<bool> {
    let all = space.external_parts(&id.key, id.version);
    let later = all.clone().starting_at(id.row_key(space.owner));
    Ok(!first_keys(draft.view(), &later, 1)?.is_empty() || !first_keys(draft.view(), &all, 1)?.is_empty())
}

/// Refuses to share the content of a version while any of its bytes are external.
pub(crate) fn check_shareable(
    draft: &Draft<'_>,
    space: BucketSpace,
    key: &str,
    version: VersionId,
    content: &Content,
) -> Decision<()> {
    let is_external = match content {
        Content::External { .. } => true,
        Content::Parts { .. } if draft.level >= Level(4) => {
            !query::of_version(draft.view(), space, key, version, 1)?.is_empty()
        }
        Content::Empty | Content::Inline { .. } | Content::Blob { .. } | Content::Parts { .. } => false,
    };
    if is_external { Err(Refusal::ExternalBody.into()) } else { Ok(()) }
}

pub(crate) fn put_row(draft: &mut Draft<'_>, owner: OwnerKey, body: &ExternalBody, bytes: u64) -> Result<()> {
    let row = body.row(bytes);
    draft.put(body.id.row_key(owner), &row);
    if row.is_at_source {
        return Ok(());
    }
    let totals = query::totals(draft.view(), owner)?.plus(ExternalTotals::from(&row));
    draft.put(OwnerSpace(owner).external_totals(), &totals);
    Ok(())
}

/// Deletes the row of a body that no record refers to any more.
pub(crate) fn delete_row(draft: &mut Draft<'_>, owner: OwnerKey, body: &ExternalBody, bytes: u64) -> Result<()> {
    let row = body.row(bytes);
    draft.delete(body.id.row_key(owner));
    if row.is_at_source {
        return Ok(());
    }
    let totals = query::totals(draft.view(), owner)?.minus(ExternalTotals::from(&row));
    if totals == ExternalTotals::default() {
        draft.delete(OwnerSpace(owner).external_totals());
    } else {
        draft.put(OwnerSpace(owner).external_totals(), &totals);
    }
    Ok(())
}
