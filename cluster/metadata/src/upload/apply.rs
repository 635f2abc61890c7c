//! Decides CreateMultipartUpload, UploadPart and AbortMultipartUpload, and reserves quota for uploads to a tree.
//! Cost: aborting is linear in the parts.

use crate::apply::{Decision, Draft};
use crate::bucket::Versioning;
use crate::bucket::draft::{BucketDraft, signed};
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, UploadId, UserId};
use crate::key::TreeSpace;
use crate::named_key::SealedKey;
use crate::object::lock::ObjectLock;
use crate::object::{self, ChecksumAlgorithm, ChecksumType, ObjectHeaders, Pairs, VersionOptions};
use crate::outcome::{Outcome, Refusal};
use crate::tree::UploadReserveRecord;
use crate::upload::{NewPart, PartRecord, UploadRecord, query};

/// Part numbers go from 1 to 10,000.
pub(crate) const PARTS_MAX: usize = 10_000;

/// An upload is identified by its key and its id together.
#[derive(Clone, Copy)]
pub(crate) struct UploadLocator<'c> {
    pub(crate) key: &'c str,
    pub(crate) upload: UploadId,
}

pub(crate) struct NewUpload<'c> {
    pub(crate) upload: UploadId,
    pub(crate) key: &'c str,
    pub(crate) headers: &'c ObjectHeaders,
    pub(crate) tags: &'c Pairs,
    pub(crate) checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
    pub(crate) lock: ObjectLock,
    pub(crate) initiator: Option<UserId>,
    pub(crate) options: VersionOptions,
    pub(crate) is_encrypted: bool,
}

pub(crate) fn create_upload(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    new: &NewUpload<'_>,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open(draft, owner, bucket)?;
    // Refuse an invalid lock before any bytes are sent.
    bucket.new_lock(new.lock)?;
    if begin(&mut bucket, new)? {
        bucket.close(None)?;
    }
    Ok(Outcome::UploadCreated { upload: new.upload })
}

// The announced size of a multipart upload to a drive is reserved against the quota until its parts count themselves.
// Sessions and copies keep their reserves in records of their own (`tree::session`, `tree::apply::copy`).
// Invariant: the tree's `reserved_bytes` includes what every reserve still holds.

/// Creates the record of an upload unless it exists. Returns whether the upload is new.
pub(crate) fn begin(bucket: &mut BucketDraft<'_, '_>, new: &NewUpload<'_>) -> Decision<bool> {
    // The id of a replica's upload follows from its version, so two senders may begin the same one. If the slower one comes
    // after the upload became the version, a new upload would take over the version's parts.
    if bucket.draft.exists(&bucket.space.manifest(new.upload))? {
        return Err(Refusal::NoSuchUpload.into());
    }
    if bucket.draft.exists(&bucket.space.upload(new.key, new.upload))? {
        return Ok(false);
    }
    let record = UploadRecord {
        upload: new.upload,
        key: new.key.to_owned(),
        initiated_ms: bucket.draft.time_ms,
        headers: new.headers.clone(),
        tags: new.tags.clone(),
        checksum: new.checksum,
        lock: new.lock,
        initiator: new.initiator,
        options: new.options.clone(),
        is_encrypted: new.is_encrypted,
    };
    bucket.draft.put(bucket.space.upload(new.key, new.upload), &record);
    bucket.change.uploads += 1;
    Ok(true)
}

/// Stores a part, replacing any part of the same number.
pub(crate) fn put_part(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    locator: UploadLocator<'_>,
    new: &NewPart,
    sealed_key: Option<&SealedKey>,
    quota_bytes: Option<u64>,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open(draft, owner, bucket)?;
    let upload = existing_upload(&bucket, locator)?;
    // The upload of a replica may have been begun again, with the same id and another key, while the part arrived.
    if upload.options.sealed_key.as_ref() != sealed_key {
        return Err(Refusal::NoSuchUpload.into());
    }
    if let Some((bound, _)) = upload.checksum {
        // Completion relies on every part having the checksum from which the object's is computed.
        let has_bound_algorithm = new.checksum.as_ref().is_some_and(|given| given.algorithm == bound);
        if !has_bound_algorithm {
            return Err(Refusal::ChecksumAlgorithmMismatch.into());
        }
    }

    let part_key = bucket.space.part(locator.upload, new.number);
    let replaced: Option<PartRecord> = bucket.draft.get(&part_key)?;
    object::references::add_first_reference(bucket.draft, owner, &new.content)?;
    let record = PartRecord {
        number: new.number,
        bytes: new.content.bytes,
        md5: new.md5,
        modified_ms: bucket.draft.time_ms,
        content: new.content.content.clone(),
        checksum: new.checksum.clone(),
    };
    bucket.draft.put(part_key, &record);
    bucket.change.bytes += signed(record.bytes);
    if let Some(replaced) = replaced {
        bucket.change.bytes -= signed(replaced.bytes);
        object::references::release(bucket.draft, owner, &replaced.content, replaced.bytes)?;
    }
    let reserved_bytes = settle_reserve(&mut bucket, locator.upload)?;
    bucket.close(quota_bytes.map(|quota_bytes| quota_bytes.saturating_sub(reserved_bytes)))?;
    Ok(Outcome::Done)
}

pub(crate) fn abort_upload(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    locator: UploadLocator<'_>,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open(draft, owner, bucket)?;
    let upload = existing_upload(&bucket, locator)?;
    let parts = query::parts(bucket.draft.view(), owner, bucket.space.bucket, locator.upload, 0, PARTS_MAX)?;
    remove_parts(&mut bucket, locator.upload, &parts)?;
    remove_upload(&mut bucket, &upload);
    release_reserve(&mut bucket, locator.upload)?;
    bucket.close(None)?;
    Ok(Outcome::Done)
}

pub(crate) fn existing_upload(bucket: &BucketDraft<'_, '_>, locator: UploadLocator<'_>) -> Decision<UploadRecord> {
    Ok(bucket.draft.get(&bucket.space.upload(locator.key, locator.upload))?.ok_or(Refusal::NoSuchUpload)?)
}

/// Deletes the parts and releases their bytes.
pub(crate) fn remove_parts(bucket: &mut BucketDraft<'_, '_>, upload: UploadId, parts: &[PartRecord]) -> Result<()> {
    for part in parts {
        bucket.draft.delete(bucket.space.part(upload, part.number));
        bucket.change.bytes -= signed(part.bytes);
        object::references::release(bucket.draft, bucket.space.owner, &part.content, part.bytes)?;
    }
    Ok(())
}

/// Ends an upload that was in progress.
pub(crate) fn remove_upload(bucket: &mut BucketDraft<'_, '_>, upload: &UploadRecord) {
    bucket.draft.delete(bucket.space.upload(&upload.key, upload.upload));
    bucket.change.uploads -= 1;
}

/// Stores the reserve of a new upload. The caller adds `bytes` to the tree's `reserved_bytes`.
pub(crate) fn begin_reserve(bucket: &mut BucketDraft<'_, '_>, upload: UploadId, bytes: u64) {
    let reserve = UploadReserveRecord { bytes, received: 0 };
    bucket.draft.put(TreeSpace(bucket.space).upload_reserve(upload), &reserve);
}

/// Deletes the reserve of an upload, and returns the bytes that had not arrived yet. The caller subtracts them from the
/// tree's `reserved_bytes`.
pub(crate) fn end_reserve(bucket: &mut BucketDraft<'_, '_>, upload: UploadId) -> Result<u64> {
    let key = TreeSpace(bucket.space).upload_reserve(upload);
    let Some(reserve) = bucket.draft.get::<UploadReserveRecord>(&key)? else { return Ok(0) };
    bucket.draft.delete(key);
    Ok(reserve.reserved())
}

/// Updates the reserve after a part of `upload` changed the bucket's bytes. Returns all bytes that the tree has
/// reserved; 0 if the bucket is not a drive's.
pub(crate) fn settle_reserve(bucket: &mut BucketDraft<'_, '_>, upload: UploadId) -> Result<u64> {
    if bucket.record.versioning != Versioning::Revisions {
        return Ok(0);
    }
    let mut tree = bucket.tree()?;
    let key = TreeSpace(bucket.space).upload_reserve(upload);
    if let Some(before) = bucket.draft.get::<UploadReserveRecord>(&key)? {
        let received = before.received.saturating_add_signed(bucket.change.bytes);
        let reserve = UploadReserveRecord { received, ..before };
        tree.reserved_bytes = (tree.reserved_bytes + reserve.reserved()).saturating_sub(before.reserved());
        bucket.draft.put(key, &reserve);
        bucket.draft.put(TreeSpace(bucket.space).tree(), &tree);
    }
    Ok(tree.reserved_bytes)
}

/// Releases the reserve of an aborted upload.
pub(crate) fn release_reserve(bucket: &mut BucketDraft<'_, '_>, upload: UploadId) -> Result<()> {
    let reserved = end_reserve(bucket, upload)?;
    if reserved > 0 {
        let mut tree = bucket.tree()?;
        tree.reserved_bytes = tree.reserved_bytes.saturating_sub(reserved);
        bucket.draft.put(TreeSpace(bucket.space).tree(), &tree);
    }
    Ok(())
}
