//! Takes a reference to stored bytes from one owner key to another. Chunked blobs stay where they are and are lent.
//! Inline payloads and manifests are copied.
//! Cost: linear in the parts.
//! Invariant: a piece with a chunked blob counts as one reference at its lender, until the loan is returned.

use bytes::Bytes;
use md5::{Digest, Md5};

use crate::apply::{Decision, Draft};
use crate::bucket_range::handover::UNDIVIDED_MAX;
use crate::bucket_range::parcel::Size;
use crate::error::{Error, ErrorKind, Result};
use crate::field::Field;
use crate::id::{BlobId, OwnerKey, UploadId};
use crate::key::{self, BucketSpace, OwnerSpace, Referent};
use crate::object::command::NewContent;
use crate::object::{Content, ReferenceRecord, external, references};
use crate::outcome::Refusal;
use crate::upload::{self, ManifestRecord, PartRecord};

/// The bytes of a version or of an upload, on their way to another key.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub enum Cargo {
    #[default]
    #[tag(0)]
    None,
    #[tag(1)]
    Whole(Piece),
    /// The content in each record is empty, because its piece replaces it.
    #[tag(2)]
    Parts(Vec<(PartRecord, Piece)>),
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct Piece {
    content: Content,
    /// The plain size.
    bytes: u64,
    /// The payload of an inline content, unless it was missing.
    payload: Option<Bytes>,
    /// The key that counts the reference to a chunked blob.
    lender: OwnerKey,
}

/// A reference to a chunked blob that its borrower does not need any more.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct ReturnedLoan {
    pub content: Content,
    pub bytes: u64,
    /// Whether the chunks are left to the sweep even if this is the last reference, because their writer may try again.
    pub is_kept: bool,
}

impl Cargo {
    pub(super) fn contents_mut(&mut self) -> Vec<(&mut Content, u64)> {
        match self {
            Self::None => Vec::new(),
            Self::Whole(piece) => vec![(&mut piece.content, piece.bytes)],
            Self::Parts(parts) => parts.iter_mut().map(|(_, piece)| (&mut piece.content, piece.bytes)).collect(),
        }
    }

    /// Returns the rows that it stands for, and about how many bytes it adds to a message.
    pub(super) fn size(&self) -> (usize, usize) {
        let bytes =
            |piece: &Piece| bytes_without_payload(&piece.content) + piece.payload.as_ref().map_or(0, Bytes::len);
        match self {
            Self::None => (0, 0),
            Self::Whole(piece) => (0, bytes(piece)),
            Self::Parts(parts) => (parts.len(), parts.iter().map(|(_, piece)| bytes(piece)).sum()),
        }
    }
}

fn bytes_without_payload(content: &Content) -> usize {
    /// More than a piece takes with the record of a part, unless it has a payload or an external body.
    const PIECE_BYTES: usize = 192;
    let external = content
        .external()
        .map_or(0, |body| body.id.key.len() + body.locator.len() + body.left_out.as_ref().map_or(0, String::len));
    PIECE_BYTES + external
}

/// Returns about the size of the cargo of a content, without reading a payload. Refused with `RangeBusy` if an external
/// body still waits.
pub(super) fn measure(draft: &Draft<'_>, owner: OwnerKey, content: &Content, bytes: u64) -> Decision<Size> {
    let payload_bytes = match content {
        &Content::Parts { bucket, upload } => {
            let mut size = Size::default();
            for part in upload::query::parts(draft.view(), owner, bucket, upload, 0, usize::MAX)? {
                size.add(1, measure(draft, owner, &part.content, part.bytes)?.bytes);
            }
            return Ok(size);
        }
        Content::External { body } if body.waits_for_takeover() => return Err(Refusal::RangeBusy.into()),
        Content::Inline { .. } => bytes as usize,
        Content::Empty | Content::Blob { .. } | Content::External { .. } => 0,
    };
    Ok(Size { rows: 0, bytes: bytes_without_payload(content) + payload_bytes })
}

/// Turns one reference to the content into cargo. Refused with `RangeBusy` if an external body still waits.
pub(super) fn load(draft: &mut Draft<'_>, owner: OwnerKey, content: &Content, bytes: u64) -> Decision<Cargo> {
    let &Content::Parts { bucket, upload } = content else {
        return Ok(Cargo::Whole(load_piece(draft, owner, content.clone(), bytes)?));
    };
    let space = BucketSpace::new(owner, bucket);
    let reference_key = OwnerSpace(owner).reference(&Referent::Upload(upload));
    let count = draft.get::<ReferenceRecord>(&reference_key)?.map_or(0, |reference| reference.count);
    if count <= 1 {
        draft.delete(reference_key);
        draft.delete(space.manifest(upload));
        return load_parts(draft, space, upload);
    }
    draft.put(reference_key, &ReferenceRecord::own(count - 1));
    let mut loaded = Vec::new();
    for part in upload::query::parts(draft.view(), owner, bucket, upload, 0, usize::MAX)? {
        references::add_reference(draft, owner, &part.content)?;
        loaded.push(load_part(draft, owner, part)?);
    }
    Ok(Cargo::Parts(loaded))
}

/// Deletes the rows of all parts of an upload, and turns them into cargo. Refused with `TooManyEntries`, before any
/// payload is read, if they fit into no parcel.
pub(super) fn load_parts(draft: &mut Draft<'_>, space: BucketSpace, upload: UploadId) -> Decision<Cargo> {
    let parts = upload::query::parts(draft.view(), space.owner, space.bucket, upload, 0, usize::MAX)?;
    let inline = parts.iter().filter(|part| matches!(part.content, Content::Inline { .. }));
    let size = Size { rows: parts.len(), bytes: inline.map(|part| part.bytes as usize).sum() };
    size.check(UNDIVIDED_MAX)?;
    let mut loaded = Vec::new();
    for part in parts {
        draft.delete(space.part(upload, part.number));
        loaded.push(load_part(draft, space.owner, part)?);
    }
    Ok(Cargo::Parts(loaded))
}

/// Turns bytes that were written for this key, and have no reference yet, into cargo.
pub(super) fn load_new(draft: &mut Draft<'_>, owner: OwnerKey, new: &NewContent) -> Decision<Cargo> {
    let mut piece = Piece { content: new.content.clone(), bytes: new.bytes, payload: None, lender: owner };
    match &new.content {
        Content::Empty => {}
        Content::Inline { .. } => piece.payload = Some(new.inline.clone()),
        // An earlier attempt of the same write may not have returned its loan yet.
        Content::Blob { blob, .. } if upload::query::blob_is_referenced(draft.view(), *blob)? => {
            references::add_reference(draft, owner, &new.content)?;
        }
        Content::Blob { .. } => references::add_first_reference(draft, owner, new)?,
        Content::Parts { .. } | Content::External { .. } => return Err(Refusal::InvalidMove.into()),
    }
    if let Content::Blob { blob, .. } = new.content {
        piece.lender = references::lend(draft, owner, blob)?;
    }
    Ok(Cargo::Whole(piece))
}

fn load_part(draft: &mut Draft<'_>, owner: OwnerKey, mut part: PartRecord) -> Decision<(PartRecord, Piece)> {
    let piece = load_piece(draft, owner, std::mem::replace(&mut part.content, Content::Empty), part.bytes)?;
    Ok((part, piece))
}

fn load_piece(draft: &mut Draft<'_>, owner: OwnerKey, content: Content, bytes: u64) -> Decision<Piece> {
    let mut payload = None;
    let mut lender = owner;
    match &content {
        Content::Empty => {}
        Content::Inline { blob, .. } => {
            payload = draft.view().get(&key::inline_payload(*blob))?;
            references::release(draft, owner, &content, bytes)?;
        }
        Content::Blob { blob, .. } => lender = references::lend(draft, owner, *blob)?,
        // The takeover ends when no key has a waiting body, and would overlook one in a message.
        Content::External { body } if body.waits_for_takeover() => return Err(Refusal::RangeBusy.into()),
        Content::External { .. } => references::release(draft, owner, &content, bytes)?,
        Content::Parts { .. } => return Err(Error::new(ErrorKind::Corrupt, "a part consists of parts").into()),
    }
    Ok(Piece { content, bytes, payload, lender })
}

/// Stores the cargo of a version, and returns its content here, which has one reference.
pub(super) fn unload(draft: &mut Draft<'_>, space: BucketSpace, cargo: Cargo) -> Result<Content> {
    let parts = match cargo {
        Cargo::None => return Ok(Content::Empty),
        Cargo::Whole(piece) => return unload_piece(draft, space, piece),
        Cargo::Parts(parts) => parts,
    };
    // The key may have the same manifest already, in this bucket or in another one, so the copy gets a new id.
    let upload = UploadId(
        Md5::new().chain_update(draft.request.0).chain_update(draft.next_clock().to_be_bytes()).finalize().into(),
    );
    let manifest = ManifestRecord { parts: parts.iter().map(|(part, _)| (part.number, part.bytes)).collect() };
    draft.put(space.manifest(upload), &manifest);
    unload_parts(draft, space, upload, parts)?;
    let content = Content::Parts { bucket: space.bucket, upload };
    references::add_reference(draft, space.owner, &content)?;
    Ok(content)
}

pub(super) fn unload_parts(
    draft: &mut Draft<'_>,
    space: BucketSpace,
    upload: UploadId,
    parts: Vec<(PartRecord, Piece)>,
) -> Result<()> {
    for (part, piece) in parts {
        let content = unload_piece(draft, space, piece)?;
        draft.put(space.part(upload, part.number), &PartRecord { content, ..part });
    }
    Ok(())
}

/// Returns the loans of cargo that has no place here.
pub(super) fn discard(draft: &mut Draft<'_>, space: BucketSpace, cargo: Cargo) -> Result<()> {
    let bytes = if let Cargo::Whole(piece) = &cargo { piece.bytes } else { 0 };
    let content = unload(draft, space, cargo)?;
    references::release(draft, space.owner, &content, bytes)
}

fn unload_piece(draft: &mut Draft<'_>, space: BucketSpace, piece: Piece) -> Result<Content> {
    let Piece { mut content, bytes, payload, lender } = piece;
    match &mut content {
        Content::Empty | Content::Parts { .. } => {}
        Content::Inline { .. } => {
            content.rename_payload(BlobId::new(space.owner, draft.time_ms, draft.next_clock()));
            if let Content::Inline { blob, .. } = content
                && let Some(payload) = payload
            {
                draft.put_inline(blob, payload);
            }
        }
        // The loan has come back to its lender, which still counts it unless a recovery has discarded that.
        Content::Blob { blob, .. } if lender == space.owner => {
            if !references::end_loan(draft, lender, *blob)? {
                let reference_key = OwnerSpace(lender).reference(&Referent::Blob(*blob));
                let lender = (lender != blob.owner()).then(|| blob.owner());
                let known = draft.get(&reference_key)?.unwrap_or(ReferenceRecord { count: 0, lender, lent: 0 });
                references::correct(draft, space.owner, *blob, ReferenceRecord { count: known.count + 1, ..known })?;
            }
        }
        Content::Blob { blob, .. } => {
            let reference_key = OwnerSpace(space.owner).reference(&Referent::Blob(*blob));
            match draft.get::<ReferenceRecord>(&reference_key)? {
                None => draft.put(reference_key, &ReferenceRecord { count: 1, lender: Some(lender), lent: 0 }),
                Some(existing) => {
                    draft.put(reference_key, &ReferenceRecord { count: existing.count + 1, ..existing });
                    let loan = ReturnedLoan { content: content.clone(), bytes, is_kept: false };
                    draft.returned_loans.push((lender, loan));
                }
            }
        }
        Content::External { body } => {
            body.id.bucket = space.bucket;
            external::apply::put_row(draft, space.owner, body, bytes)?;
        }
    }
    Ok(content)
}

/// Removes the reference of a loan at its lender.
pub(super) fn take_back(draft: &mut Draft<'_>, owner: OwnerKey, loan: &ReturnedLoan) -> Result<()> {
    let Content::Blob { blob, .. } = &loan.content else { return Ok(()) };
    if !references::end_loan(draft, owner, *blob)? {
        return Ok(());
    }
    references::release_blob(draft, owner, &loan.content, loan.bytes, loan.is_kept)
}
