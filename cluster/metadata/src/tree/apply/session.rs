//! Upload sessions: create, append, abort. A session is a multipart upload of the tree's bucket.
//! Cost: aborting is linear in the parts.
//! Invariant: a sequential session has the bytes `0..received`, in parts numbered from 1 on.

use bytes::Bytes;

use crate::apply::Decision;
use crate::bucket::draft::signed;
use crate::error::Result;
use crate::id::UploadId;
use crate::object::lock::ObjectLock;
use crate::object::{self, Pairs, VersionOptions};
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::draft::TreeDraft;
use crate::tree::command::{AppendSession, CreateSession, CreateUpload};
use crate::tree::{SessionKind, SessionPartRecord, SessionRecord, query};
use crate::upload::apply::NewUpload;
use crate::upload::{self, PartRecord};

/// The most pieces of a session. It is more than S3's 10,000, which small pieces of 256 KiB would use up within 2.5
/// GiB.
pub(crate) const PARTS_MAX: u16 = 60_000;
/// Where pieces of a concurrent session may begin (Dropbox: "a multiple of 4,194,304 bytes").
const CONCURRENT_STEP_BYTES: u64 = 4 << 20;

/// Creates an upload session. Repeating it changes nothing.
pub(crate) fn create(tree: &mut TreeDraft<'_, '_>, create: &CreateSession) -> Decision<Outcome> {
    if tree.session(create.session)?.is_some() {
        return Ok(Outcome::UploadCreated { upload: create.session });
    }
    let reserved = create.bytes.unwrap_or(0);
    let record = SessionRecord {
        session: create.session,
        kind: create.kind,
        created_ms: tree.time_ms(),
        expires_ms: create.expires_ms,
        bytes: create.bytes,
        received: 0,
        reserved,
        parts: 0,
        closed: false,
        details: create.details.clone(),
        state: Bytes::new(),
        finished: None,
    };
    tree.record.reserved_bytes = tree.record.reserved_bytes.saturating_add(reserved);
    tree.bucket.change.uploads += 1;
    tree.bucket.draft.put(tree.space.session(create.session), &record);
    Ok(Outcome::UploadCreated { upload: create.session })
}

/// Begins an upload whose parts come through S3. Repeating it changes nothing.
pub(crate) fn create_upload(tree: &mut TreeDraft<'_, '_>, create: &CreateUpload) -> Decision<Outcome> {
    let CreateUpload { upload: id, key, headers, bytes } = create;
    let new = NewUpload {
        upload: *id,
        key,
        headers,
        tags: &Pairs::new(),
        checksum: None,
        lock: ObjectLock::NONE,
        initiator: None,
        options: VersionOptions::default(),
        is_encrypted: false,
    };
    if upload::apply::begin(&mut tree.bucket, &new)? {
        upload::apply::begin_reserve(&mut tree.bucket, *id, *bytes);
        tree.record.reserved_bytes = tree.record.reserved_bytes.saturating_add(*bytes);
    }
    Ok(Outcome::UploadCreated { upload: *id })
}

pub(crate) fn append(tree: &mut TreeDraft<'_, '_>, append: &AppendSession) -> Decision<Outcome> {
    let mut session = tree.open_session(append.session)?;
    if session.closed {
        return Err(Refusal::SessionClosed.into());
    }
    if append.part.content.bytes > 0 {
        let number = match session.kind {
            SessionKind::Sequential => next_part(&session, append.offset)?,
            SessionKind::Concurrent => part_at(append.offset)?,
        };
        let replaced = store_part(tree, append, number)?;
        session.received = (session.received + append.part.content.bytes).saturating_sub(replaced);
        session.parts = session.parts.max(number);
        settle_reserve(tree, &mut session);
        match session.kind {
            SessionKind::Sequential => session.state = append.state.clone(),
            SessionKind::Concurrent => {
                let key = tree.space.session_part(append.session, number);
                tree.bucket.draft.put(key, &SessionPartRecord { state: append.state.clone() });
            }
        }
    }
    session.closed = append.close;
    session.expires_ms = append.expires_ms;
    tree.bucket.draft.put(tree.space.session(append.session), &session);
    Ok(Outcome::SessionAppended { received: session.received })
}

/// Sets the size of a session that began without one. Repeating it changes nothing.
pub(crate) fn declare(tree: &mut TreeDraft<'_, '_>, id: UploadId, bytes: u64) -> Decision<Outcome> {
    let mut session = tree.open_session(id)?;
    if session.bytes.is_some_and(|declared| declared != bytes) || bytes < session.received {
        return Err(Refusal::SizeMismatch.into());
    }
    session.bytes = Some(bytes);
    settle_reserve(tree, &mut session);
    tree.bucket.draft.put(tree.space.session(id), &session);
    Ok(Outcome::SessionAppended { received: session.received })
}

/// Deletes an unfinished session with all its bytes, or the record of a finished one.
pub(crate) fn abort(tree: &mut TreeDraft<'_, '_>, id: UploadId) -> Decision<Outcome> {
    let session = tree.session(id)?.ok_or(Refusal::NoSuchSession)?;
    if session.finished.is_none() {
        let parts = tree.session_parts(&session)?;
        upload::apply::remove_parts(&mut tree.bucket, id, &parts)?;
        tree.end_session(&session)?;
    }
    tree.bucket.draft.delete(tree.space.session(id));
    Ok(Outcome::Done)
}

fn next_part(session: &SessionRecord, offset: u64) -> Decision<u16> {
    if offset != session.received {
        return Err(Refusal::IncorrectOffset { expected: session.received }.into());
    }
    if session.parts >= PARTS_MAX {
        return Err(Refusal::TooManyParts.into());
    }
    Ok(session.parts + 1)
}

fn part_at(offset: u64) -> Decision<u16> {
    if !offset.is_multiple_of(CONCURRENT_STEP_BYTES) {
        return Err(
            Refusal::IncorrectOffset { expected: offset / CONCURRENT_STEP_BYTES * CONCURRENT_STEP_BYTES }.into()
        );
    }
    let number = u16::try_from(offset / CONCURRENT_STEP_BYTES + 1).ok().filter(|number| *number <= PARTS_MAX);
    Ok(number.ok_or(Refusal::TooManyParts)?)
}

/// Stores a part. Returns the size of the one that it replaces.
fn store_part(tree: &mut TreeDraft<'_, '_>, append: &AppendSession, number: u16) -> Decision<u64> {
    let owner = tree.space.0.owner;
    let part_key = tree.space.0.part(append.session, number);
    let replaced: Option<PartRecord> = tree.bucket.draft.get(&part_key)?;
    object::references::add_first_reference(tree.bucket.draft, owner, &append.part.content)?;
    let record = PartRecord {
        number,
        bytes: append.part.content.bytes,
        md5: append.part.md5,
        modified_ms: tree.time_ms(),
        content: append.part.content.content.clone(),
        checksum: append.part.checksum.clone(),
    };
    tree.bucket.draft.put(part_key, &record);
    tree.bucket.change.bytes += signed(record.bytes);
    let Some(replaced) = replaced else {
        return Ok(0);
    };
    tree.bucket.change.bytes -= signed(replaced.bytes);
    object::references::release(tree.bucket.draft, owner, &replaced.content, replaced.bytes)?;
    Ok(replaced.bytes)
}

/// Updates the session's reserved quota to the announced bytes that have not arrived yet.
fn settle_reserve(tree: &mut TreeDraft<'_, '_>, session: &mut SessionRecord) {
    let outstanding = session.bytes.unwrap_or(0).saturating_sub(session.received);
    tree.record.reserved_bytes = (tree.record.reserved_bytes + outstanding).saturating_sub(session.reserved);
    session.reserved = outstanding;
}

impl TreeDraft<'_, '_> {
    pub(crate) fn session(&self, session: UploadId) -> Result<Option<SessionRecord>> {
        self.bucket.draft.get(&self.space.session(session))
    }

    /// Returns a session that is not finished.
    pub(crate) fn open_session(&self, session: UploadId) -> Decision<SessionRecord> {
        let record = self.session(session)?.ok_or(Refusal::NoSuchSession)?;
        if record.finished.is_some() {
            return Err(Refusal::SessionClosed.into());
        }
        Ok(record)
    }

    pub(crate) fn session_parts(&self, session: &SessionRecord) -> Result<Vec<PartRecord>> {
        let owner = self.space.0.owner;
        let bucket = self.space.0.bucket;
        upload::query::parts(self.bucket.draft.view(), owner, bucket, session.session, 0, usize::from(PARTS_MAX))
    }

    /// Releases the reserved quota of a session that has ended, and deletes its running hashes.
    pub(crate) fn end_session(&mut self, session: &SessionRecord) -> Result<()> {
        self.record.reserved_bytes = self.record.reserved_bytes.saturating_sub(session.reserved);
        self.bucket.change.uploads -= 1;
        for key in query::session_part_keys(self.bucket.draft.view(), self.space, session.session)? {
            self.bucket.draft.delete(key);
        }
        Ok(())
    }
}
