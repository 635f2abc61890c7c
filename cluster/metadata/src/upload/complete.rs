//! Decides CompleteMultipartUpload: the parts become an object without being moved. It checks which parts may make an
//! object, deletes the parts that were left out, and answers a repeated completion.
//! Cost: linear in the parts.
//! Invariant: a refused completion leaves the upload and all its parts as they were.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use md5::{Digest, Md5};
use onggi_types::format::{Level, Record};

use crate::apply::{Decision, Draft};
use crate::bucket::draft::{BucketDraft, signed};
use crate::error::Result;
use crate::id::{OwnerKey, UploadId};
use crate::notification::EventKind;
use crate::object::versions::NewVersionAttributes;
use crate::object::{self, Checksum, ChecksumType, Content, ETag, ObjectRecord, opaque};
use crate::outcome::{ObjectWritten, Outcome, Refusal};
use crate::upload::apply::{self, PARTS_MAX};
use crate::upload::{
    CompleteUpload, CompletedUploadRecord, ManifestRecord, PartRecord, PartReference, UploadRecord, query,
    whole_checksum,
};

/// The least size of every part but the last.
const PART_BYTES_MIN: u64 = 5 << 20;
/// 10,000 parts of 5 GiB: what Amazon S3 calls 50 TB ("Amazon S3 multipart upload limits").
pub const OBJECT_BYTES_MAX: u64 = PARTS_MAX as u64 * (5 << 30);
/// The largest object at the first format level.
const OBJECT_BYTES_MAX_LEVEL_1: u64 = 5 << 40;

/// How long a repeated completion is answered. A client retries within minutes.
const REPLAY_MS_MAX: u64 = 24 * 60 * 60 * 1000;
/// Expired answers that one completion deletes. More than one, so that they do not pile up.
const REPLAYS_CLEARED_MAX: usize = 4;

/// The parameters of a completion, which makes an object, or a file of a drive.
pub(crate) struct Completion<'c> {
    pub(crate) key: &'c str,
    pub(crate) upload: UploadId,
    pub(crate) parts: &'c [PartReference],
    pub(crate) checksum: Option<&'c Checksum>,
    pub(crate) checksum_type: Option<ChecksumType>,
    pub(crate) expected_bytes: Option<u64>,
}

pub(crate) fn complete_upload(draft: &mut Draft<'_>, owner: OwnerKey, complete: &CompleteUpload) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, complete.bucket)?;
    let completion = Completion {
        key: &complete.key,
        upload: complete.upload,
        parts: &complete.parts,
        checksum: complete.checksum.as_ref(),
        checksum_type: complete.checksum_type,
        expected_bytes: complete.expected_bytes,
    };
    let Some(upload) = find_upload(&bucket, &completion)? else {
        return replay(&bucket, &completion);
    };
    object::apply::check_condition(&complete.condition, bucket.current_etag(&complete.key)?.as_ref())?;
    let lock = bucket.new_lock(upload.lock)?;
    let attributes = NewVersionAttributes { lock, options: upload.options.clone() };
    let object = assemble(&mut bucket, upload, &completion)?;
    let written =
        bucket.write(EventKind::CompleteMultipartUpload, &complete.key, object, attributes, complete.random)?;
    remember(&mut bucket, &completion, &written)?;
    bucket.close(None)?;
    Ok(Outcome::ObjectWritten(written))
}

pub(crate) fn find_upload(bucket: &BucketDraft<'_, '_>, completion: &Completion<'_>) -> Result<Option<UploadRecord>> {
    bucket.draft.get(&bucket.space.upload(completion.key, completion.upload))
}

/// Ends the upload and returns the object, which references the parts through a manifest.
pub(crate) fn assemble(
    bucket: &mut BucketDraft<'_, '_>,
    upload: UploadRecord,
    completion: &Completion<'_>,
) -> Decision<ObjectRecord> {
    let space = bucket.space;
    let stored = query::parts(bucket.draft.view(), space.owner, space.bucket, upload.upload, 0, PARTS_MAX)?;
    let mut unselected: BTreeMap<u16, PartRecord> = stored.into_iter().map(|part| (part.number, part)).collect();
    let selected = select(completion.parts, &mut unselected)?;
    let bytes = checked_bytes(&selected, completion.expected_bytes, bucket.draft.level)?;
    let checksum = whole_checksum::compute_and_verify(&upload, completion, &selected)?;
    let mut etag = etag_of_parts(&selected);
    if bucket.draft.level >= opaque::LEVEL && selected.iter().any(|part| opaque::is_opaque(&part.md5)) {
        etag.md5 = opaque::digest(etag.md5);
    }

    let content = join(bucket, &upload, &selected, unselected.into_values().collect())?;
    Ok(ObjectRecord { bytes, etag, content, checksum, headers: upload.headers, tags: upload.tags })
}

/// Ends the upload. The object will reference the `selected` parts; the `unselected` ones are deleted.
pub(crate) fn join(
    bucket: &mut BucketDraft<'_, '_>,
    upload: &UploadRecord,
    selected: &[PartRecord],
    unselected: Vec<PartRecord>,
) -> Result<Content> {
    let space = bucket.space;
    apply::remove_parts(bucket, upload.upload, &unselected)?;
    apply::remove_upload(bucket, upload);
    // The caller counts these bytes again, as those of the object.
    bucket.change.bytes -= selected.iter().map(|part| signed(part.bytes)).sum::<i64>();

    let manifest = ManifestRecord { parts: selected.iter().map(|part| (part.number, part.bytes)).collect() };
    bucket.draft.put(space.manifest(upload.upload), &manifest);
    let content = Content::Parts { bucket: space.bucket, upload: upload.upload };
    object::references::add_reference(bucket.draft, space.owner, &content)?;
    Ok(content)
}

/// Takes the parts that the client listed out of `stored`.
pub(crate) fn select(
    listed: &[PartReference],
    stored: &mut BTreeMap<u16, PartRecord>,
) -> Result<Vec<PartRecord>, Refusal> {
    let is_ascending = listed.windows(2).all(|pair| pair[0].number < pair[1].number);
    if !is_ascending {
        return Err(Refusal::InvalidPartOrder);
    }
    if listed.is_empty() {
        return Err(Refusal::InvalidPart { number: 0 });
    }
    let mut selected = Vec::with_capacity(listed.len());
    for reference in listed {
        let invalid = Refusal::InvalidPart { number: reference.number };
        let part = stored.remove(&reference.number).ok_or(invalid.clone())?;
        let is_same = part.md5 == reference.md5
            && (reference.checksum.is_none()
                || reference.checksum.as_ref().map(|given| (given.algorithm, &given.value))
                    == part.checksum.as_ref().map(|kept| (kept.algorithm, &kept.value)));
        if !is_same {
            return Err(invalid);
        }
        selected.push(part);
    }
    Ok(selected)
}

fn checked_bytes(parts: &[PartRecord], expected_bytes: Option<u64>, level: Level) -> Result<u64, Refusal> {
    let but_last = &parts[..parts.len().saturating_sub(1)];
    if let Some(small) = but_last.iter().find(|part| part.bytes < PART_BYTES_MIN) {
        return Err(Refusal::PartTooSmall { number: small.number, bytes: small.bytes });
    }
    let bytes = parts.iter().map(|part| part.bytes).sum();
    let bytes_max = if level < Level(2) { OBJECT_BYTES_MAX_LEVEL_1 } else { OBJECT_BYTES_MAX };
    if bytes > bytes_max {
        return Err(Refusal::ObjectTooLarge);
    }
    if expected_bytes.is_some_and(|expected_bytes| expected_bytes != bytes) {
        return Err(Refusal::SizeMismatch);
    }
    Ok(bytes)
}

/// Returns the ETag of a multipart object: the MD5 of the parts' MD5s, and the number of parts.
pub(crate) fn etag_of_parts(parts: &[PartRecord]) -> ETag {
    let mut md5 = Md5::new();
    for part in parts {
        md5.update(part.md5);
    }
    ETag { md5: md5.finalize().into(), parts: Some(parts.len() as u32) }
}

/// Gives a repeated completion its first answer, whatever happened to the key since.
pub(crate) fn replay(bucket: &BucketDraft<'_, '_>, completion: &Completion<'_>) -> Decision<Outcome> {
    let completed: Option<CompletedUploadRecord> =
        bucket.draft.get(&bucket.space.completed_upload(completion.upload))?;
    let completed = completed.filter(|completed| completed.key == completion.key).ok_or(Refusal::NoSuchUpload)?;
    Ok(Outcome::ObjectWritten(ObjectWritten {
        version: completed.version,
        is_null: completed.is_null,
        versioned: completed.versioned,
        etag: completed.etag,
        modified_ms: completed.completed_ms,
        checksum: completed.checksum,
        bytes: completed.bytes,
    }))
}

pub(crate) fn remember(
    bucket: &mut BucketDraft<'_, '_>,
    completion: &Completion<'_>,
    written: &ObjectWritten,
) -> Result<()> {
    for key in replays_to_clear(bucket)? {
        bucket.draft.delete(key);
    }
    let completed = CompletedUploadRecord {
        key: completion.key.to_owned(),
        completed_ms: written.modified_ms,
        version: written.version,
        is_null: written.is_null,
        versioned: written.versioned,
        etag: written.etag,
        bytes: written.bytes,
        checksum: written.checksum.clone(),
    };
    bucket.draft.put(bucket.space.completed_upload(completion.upload), &completed);
    Ok(())
}

/// Returns the keys of expired answers to delete. Upload ids begin with the time, so the oldest come first.
fn replays_to_clear(bucket: &BucketDraft<'_, '_>) -> Result<Vec<Vec<u8>>> {
    let now_ms = bucket.draft.earliest_ms;
    let mut old = Vec::new();
    let mut unreadable = None;
    bucket.draft.view().scan(bucket.space.completed_uploads().bounds(), &mut |key, value| {
        match CompletedUploadRecord::from_bytes(value) {
            Ok(completed) if old.len() < REPLAYS_CLEARED_MAX && completed.completed_ms + REPLAY_MS_MAX < now_ms => {
                old.push(key.to_vec());
                return ControlFlow::Continue(());
            }
            Ok(_) => {}
            Err(error) => unreadable = Some(error),
        }
        ControlFlow::Break(())
    })?;
    unreadable.map_or(Ok(old), |error| Err(error.into()))
}
