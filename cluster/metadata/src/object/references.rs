//! Counts the versions and parts that reference stored bytes, and frees the bytes with the last reference. In the
//! `reference` table (docs/internals/data-layout.md), blobs and manifests are counted from 1 on. Inline payloads are
//! counted only from 2 on, since most have one reference for ever.
//! Cost: releasing a manifest is linear in its parts.
//! Invariant: a count is exactly the number of versions and parts whose records reference the bytes, and of their loans.

use onggi_types::format::Level;

use crate::apply::{Decision, Draft};
use crate::bucket_range::cargo::ReturnedLoan;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, BucketId, OwnerKey, UploadId};
use crate::key::{BucketSpace, OwnerSpace, Referent};
use crate::object::command::NewContent;
use crate::object::{Compression, Content, ReferenceRecord, external, saving};
use crate::outcome::Refusal;
use crate::spread;
use crate::tier::{self, TierId};
use crate::upload::{ManifestRecord, PartRecord};

/// Adds the first reference to new bytes. A majority of the group's voters must hold them.
pub(crate) fn add_first_reference(draft: &mut Draft<'_>, owner: OwnerKey, new: &NewContent) -> Decision<()> {
    if draft.is_content_stored {
        return Ok(add_reference(draft, owner, &new.content)?);
    }
    // Use the voters at this very log entry: the node that sent the bytes may not know the newest ones.
    if new.synced_on.as_ref().is_some_and(|nodes| !draft.voters.have_majority(|voter| nodes.contains(&voter))) {
        return Err(Refusal::TooFewCopies.into());
    }
    // Refuse bytes that were stored for another bucket of the user. The sweep would look for their reference under that
    // bucket's key, and free them.
    if let Content::Inline { blob, .. } | Content::Blob { blob, .. } = &new.content
        && draft.level >= Level(3)
        && (1..=spread::KEYS_MAX).contains(&blob.owner().0.abs_diff(owner.0))
    {
        return Err(Refusal::NoSuchBucket.into());
    }
    match &new.content {
        Content::Inline { blob, .. } => {
            draft.put_inline(*blob, new.inline.clone());
            Ok(())
        }
        Content::Blob { blob, chunk_bytes, compression, .. } => {
            let body_bytes = Compression::body_bytes(*compression, new.bytes);
            draft.reference_blob(*blob, body_bytes, *chunk_bytes);
            // An earlier attempt of the same write may have been forwarded, and not have returned its loan yet.
            let is_counted = compression.is_some() || TierId::from_remote_blob(*blob).is_some();
            if is_counted && !draft.exists(&OwnerSpace(owner).reference(&Referent::Blob(*blob)))? {
                if let Some(compression) = *compression {
                    saving::add(draft, owner, compression, new.bytes)?;
                }
                tier::usage::add(draft, owner, *blob, body_bytes)?;
            }
            Ok(add_reference(draft, owner, &new.content)?)
        }
        Content::Empty | Content::Parts { .. } => Ok(add_reference(draft, owner, &new.content)?),
        Content::External { .. } => Err(Refusal::ExternalBody.into()),
    }
}

/// Adds a reference to bytes that are stored already. For the content of a version, call `check_shareable` first.
pub(crate) fn add_reference(draft: &mut Draft<'_>, owner: OwnerKey, content: &Content) -> Result<()> {
    let (referent, count_if_absent) = match content {
        Content::Empty => return Ok(()),
        Content::Inline { blob, .. } => (Referent::Blob(*blob), 1),
        Content::Blob { blob, .. } => (Referent::Blob(*blob), 0),
        Content::Parts { upload, .. } => (Referent::Upload(*upload), 0),
        Content::External { .. } => return Err(Error::new(ErrorKind::Internal, "an external body cannot be shared")),
    };
    let key = OwnerSpace(owner).reference(&referent);
    let reference = draft.get(&key)?.unwrap_or(ReferenceRecord::own(count_if_absent));
    draft.put(key, &ReferenceRecord { count: reference.count + 1, ..reference });
    Ok(())
}

/// Removes a reference; the last one frees the bytes.
pub(crate) fn release(draft: &mut Draft<'_>, owner: OwnerKey, content: &Content, plain_bytes: u64) -> Result<()> {
    match content {
        Content::Empty => {}
        Content::External { body } => external::apply::delete_row(draft, owner, body, plain_bytes)?,
        Content::Inline { blob, .. } => {
            let key = OwnerSpace(owner).reference(&Referent::Blob(*blob));
            match draft.get::<ReferenceRecord>(&key)?.map(|reference| reference.count) {
                None => draft.delete_inline(*blob),
                Some(0 | 1) => return Err(missing_count_error(&Referent::Blob(*blob))),
                Some(2) => draft.delete(key),
                Some(count) => draft.put(key, &ReferenceRecord::own(count - 1)),
            }
        }
        Content::Blob { .. } => release_blob(draft, owner, content, plain_bytes, false)?,
        Content::Parts { bucket, upload } => {
            if decrement_count(draft, owner, &Referent::Upload(*upload))?.is_some() {
                release_manifest(draft, owner, *bucket, *upload)?;
            }
        }
    }
    Ok(())
}

/// Removes a reference to a chunked blob. The last one returns a loan, or frees the chunks unless `is_kept` leaves them
/// to the sweep.
pub(crate) fn release_blob(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    content: &Content,
    plain_bytes: u64,
    is_kept: bool,
) -> Result<()> {
    let &Content::Blob { blob, compression, .. } = content else { return Ok(()) };
    let Some(last) = decrement_count(draft, owner, &Referent::Blob(blob))? else { return Ok(()) };
    if let Some(lender) = last.lender {
        draft.returned_loans.push((lender, ReturnedLoan { content: content.clone(), bytes: plain_bytes, is_kept }));
        return Ok(());
    }
    // Until a reconciliation has counted the loans, another key may have the blob.
    if !is_kept && !draft.recovery.is_reconciling() {
        draft.free_blob(blob);
    }
    tier::usage::remove(draft, owner, blob, Compression::body_bytes(compression, plain_bytes))?;
    compression.map_or(Ok(()), |compression| saving::remove(draft, owner, compression, plain_bytes))
}

/// Turns a reference to a chunked blob into a loan, and returns the key that counts it. A borrower that lends its only
/// reference passes on its own loan instead.
pub(crate) fn lend(draft: &mut Draft<'_>, owner: OwnerKey, blob: BlobId) -> Result<OwnerKey> {
    let referent = Referent::Blob(blob);
    let key = OwnerSpace(owner).reference(&referent);
    match draft.get::<ReferenceRecord>(&key)?.filter(|reference| reference.count > reference.lent) {
        None => Err(missing_count_error(&referent)),
        Some(ReferenceRecord { count: 1, lender: Some(first_lender), .. }) => {
            draft.delete(key);
            Ok(first_lender)
        }
        Some(reference) => {
            draft.put(key, &ReferenceRecord { lent: reference.lent + 1, ..reference });
            Ok(owner)
        }
    }
}

/// Turns a loan into a reference of its lender again. Returns `false` if the lender knows of no loan, which is an error
/// unless a recovery has discarded entries.
pub(crate) fn end_loan(draft: &mut Draft<'_>, owner: OwnerKey, blob: BlobId) -> Result<bool> {
    let key = OwnerSpace(owner).reference(&Referent::Blob(blob));
    match draft.get::<ReferenceRecord>(&key)?.filter(|reference| reference.lent > 0) {
        Some(reference) => {
            draft.put(key, &ReferenceRecord { lent: reference.lent - 1, ..reference });
            Ok(true)
        }
        None if draft.recovery.has_discarded_entries() => Ok(false),
        None => Err(Error::new(ErrorKind::Corrupt, format!("a loan of {blob:?} is returned, but none is counted"))),
    }
}

/// Replaces the record of a chunked blob after a recovery has discarded entries. A count of 0 deletes it.
pub(crate) fn correct(draft: &mut Draft<'_>, owner: OwnerKey, blob: BlobId, new: ReferenceRecord) -> Result<()> {
    let key = OwnerSpace(owner).reference(&Referent::Blob(blob));
    let is_counted = |reference: &ReferenceRecord| reference.count > 0 && reference.lender.is_none();
    let was_counted = draft.get::<ReferenceRecord>(&key)?.as_ref().is_some_and(is_counted);
    // The number of blobs decides whether a tier can be removed. Their bytes are only shown, and are not known here.
    match (was_counted, is_counted(&new)) {
        (false, true) => tier::usage::add(draft, owner, blob, 0)?,
        (true, false) => tier::usage::remove(draft, owner, blob, 0)?,
        (false, false) | (true, true) => {}
    }
    if new.count == 0 {
        draft.delete(key);
    } else {
        draft.put(key, &new);
    }
    Ok(())
}

/// Decrements the reference count. Returns the deleted record if that was the last reference.
fn decrement_count(draft: &mut Draft<'_>, owner: OwnerKey, referent: &Referent) -> Result<Option<ReferenceRecord>> {
    let key = OwnerSpace(owner).reference(referent);
    match draft.get::<ReferenceRecord>(&key)? {
        None => Err(missing_count_error(referent)),
        Some(reference) if reference.count <= reference.lent => Err(missing_count_error(referent)),
        Some(last @ ReferenceRecord { count: 1, .. }) => {
            draft.delete(key);
            Ok(Some(last))
        }
        Some(reference) => {
            draft.put(key, &ReferenceRecord { count: reference.count - 1, ..reference });
            Ok(None)
        }
    }
}

fn missing_count_error(referent: &Referent) -> Error {
    Error::new(ErrorKind::Corrupt, format!("{referent:?} is referenced, but has no reference count"))
}

fn release_manifest(draft: &mut Draft<'_>, owner: OwnerKey, bucket: BucketId, upload: UploadId) -> Result<()> {
    let space = BucketSpace::new(owner, bucket);
    let missing =
        |record_name| Error::new(ErrorKind::Corrupt, format!("upload {upload}: its {record_name} is missing"));
    let manifest: ManifestRecord = draft.get(&space.manifest(upload))?.ok_or_else(|| missing("manifest"))?;
    draft.delete(space.manifest(upload));
    for (number, _) in manifest.parts {
        let part: PartRecord = draft.get(&space.part(upload, number))?.ok_or_else(|| missing("part"))?;
        draft.delete(space.part(upload, number));
        release(draft, owner, &part.content, part.bytes)?;
    }
    Ok(())
}
