//! Turns the pieces of a session, or the parts of an upload through S3, into a file without moving their data.
//! Cost: linear in the parts.
//! Invariant: a refused finish leaves the session as it was, and a finished session gives the same answer until it
//! expires.

use crate::apply::Decision;
use crate::bucket::draft::signed;
use crate::error::Result;
use crate::id::VersionId;
use crate::object::{self, Content};
use crate::outcome::{EntryChanged, ObjectWritten, Outcome, Refusal};
use crate::tree::apply::draft::{LocatedEntry, TreeDraft, changed, unchanged};
use crate::tree::apply::target::{self, FileSlot, Target, WriteIntent};
use crate::tree::command::{CompleteFile, FinishSession, NewFile};
use crate::tree::{FinishedSession, SessionKind, SessionRecord};
use crate::upload::complete::Completion;
use crate::upload::{self, ManifestRecord, PartRecord};

pub(crate) fn finish_session(tree: &mut TreeDraft<'_, '_>, finish: &FinishSession) -> Decision<Outcome> {
    let session = tree.session(finish.session)?.ok_or(Refusal::NoSuchSession)?;
    if let Some(finished) = session.finished {
        let FinishedSession { path, entry } = finished;
        return Ok(Outcome::EntryChanged(EntryChanged { path, entry, unchanged: true, trashed: None }));
    }
    let parts = tree.session_parts(&session)?;
    check_complete(&session, finish, &parts)?;
    let intent = WriteIntent {
        path: &finish.path,
        mode: &finish.mode,
        rename: finish.rename.as_ref(),
        bytes: finish.bytes,
        content_hash: finish.file.content_hash,
    };
    let (found, is_new) = match target::find(tree, &intent)? {
        Target::Unchanged(found) => {
            upload::apply::remove_parts(&mut tree.bucket, session.session, &parts)?;
            (found, false)
        }
        Target::Write(slot) => {
            // `write_file` counts these bytes again, as those of the revision.
            tree.bucket.change.bytes -= signed(session.received);
            let content = join(tree, &session, &parts)?;
            let revision = tree.revision(&finish.file, content, finish.bytes);
            (tree.write_file(slot, revision)?, true)
        }
    };
    tree.end_session(&session)?;
    remember(tree, session, &found);
    Ok(if is_new { changed(found) } else { unchanged(found) })
}

fn check_complete(session: &SessionRecord, finish: &FinishSession, parts: &[PartRecord]) -> Decision<()> {
    if session.kind == SessionKind::Concurrent {
        if !session.closed {
            return Err(Refusal::SessionNotClosed.into());
        }
        check_gapless(parts)?;
    }
    if finish.bytes != session.received {
        return Err(Refusal::IncorrectOffset { expected: session.received }.into());
    }
    if session.bytes.is_some_and(|declared| declared != session.received) {
        return Err(Refusal::SizeMismatch.into());
    }
    Ok(())
}

/// Checks that no bytes are missing. A part's number says where it begins: part n at (n - 1) × 4 MiB.
fn check_gapless(parts: &[PartRecord]) -> Decision<()> {
    let mut end = 0;
    for part in parts {
        let begin = u64::from(part.number - 1) * (4 << 20);
        if begin != end {
            return Err(Refusal::SessionIncomplete { missing_at: end }.into());
        }
        end += part.bytes;
    }
    Ok(())
}

/// Returns the content of the revision. A single part is used as it is, and several get a manifest.
fn join(tree: &mut TreeDraft<'_, '_>, session: &SessionRecord, parts: &[PartRecord]) -> Result<Content> {
    match parts {
        [] => Ok(Content::Empty),
        [only] => {
            // The part's reference passes to the revision, so the count stays the same.
            tree.bucket.draft.delete(tree.space.0.part(session.session, only.number));
            Ok(only.content.clone())
        }
        parts => {
            let manifest = ManifestRecord { parts: parts.iter().map(|part| (part.number, part.bytes)).collect() };
            tree.bucket.draft.put(tree.space.0.manifest(session.session), &manifest);
            let content = Content::Parts { bucket: tree.space.0.bucket, upload: session.session };
            object::references::add_reference(tree.bucket.draft, tree.space.0.owner, &content)?;
            Ok(content)
        }
    }
}

fn remember(tree: &mut TreeDraft<'_, '_>, session: SessionRecord, found: &LocatedEntry) {
    let finished = FinishedSession { path: found.path(), entry: found.record.clone() };
    let record =
        SessionRecord { reserved: 0, closed: true, state: bytes::Bytes::new(), finished: Some(finished), ..session };
    tree.bucket.draft.put(tree.space.session(record.session), &record);
}

/// Decides CompleteMultipartUpload in a drive's bucket, where the object becomes a revision.
pub(crate) fn complete_upload(tree: &mut TreeDraft<'_, '_>, complete: &CompleteFile) -> Decision<Outcome> {
    let completion = Completion {
        key: &complete.key,
        upload: complete.upload,
        parts: &complete.parts,
        checksum: complete.checksum.as_ref(),
        checksum_type: complete.checksum_type,
        expected_bytes: complete.expected_bytes,
    };
    let Some(open_upload) = upload::complete::find_upload(&tree.bucket, &completion)? else {
        return upload::complete::replay(&tree.bucket, &completion);
    };
    let intent = WriteIntent {
        path: &complete.path,
        mode: &complete.mode,
        rename: complete.rename.as_ref(),
        bytes: 0,
        content_hash: None,
    };
    let slot = match target::find(tree, &intent)? {
        // Does not happen without a content hash, and a further revision with the same contents would do no harm.
        Target::Unchanged(found) => FileSlot::Existing(found),
        Target::Write(slot) => slot,
    };
    let object = upload::complete::assemble(&mut tree.bucket, open_upload, &completion)?;
    let reserved = upload::apply::end_reserve(&mut tree.bucket, complete.upload)?;
    tree.record.reserved_bytes = tree.record.reserved_bytes.saturating_sub(reserved);
    let file = NewFile {
        etag: object.etag,
        checksum: object.checksum,
        content_hash: None,
        headers: object.headers,
        tags: object.tags,
        client_modified_ms: complete.client_modified_ms,
    };
    let revision = tree.revision(&file, object.content, object.bytes);
    let found = tree.write_file(slot, revision)?;
    let written = written(&found)?;
    upload::complete::remember(&mut tree.bucket, &completion, &written)?;
    Ok(Outcome::ObjectWritten(written))
}

fn written(found: &LocatedEntry) -> Decision<ObjectWritten> {
    let head = &found.record.file().ok_or(Refusal::NotAFile)?.head;
    Ok(ObjectWritten {
        version: VersionId::from_revision(head.rev, found.record.id),
        is_null: false,
        versioned: true,
        etag: head.etag,
        modified_ms: head.modified_ms,
        checksum: head.checksum.clone(),
        bytes: head.bytes,
    })
}
