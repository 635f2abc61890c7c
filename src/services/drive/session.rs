//! Upload sessions: a file that arrives in pieces, over any number of requests, connections and nodes. This module
//! splits the data into parts, and keeps every byte that arrived, even from an interrupted request. Each API maps its
//! own protocol to sessions, and the cluster's `apply` turns a finished session into a file.
//!
//! Invariant: acknowledged data is stored together with its hashes, so that any node can continue.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use onggi_cluster::id::UploadId;
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_cluster::metadata::object::ETag;
use onggi_cluster::metadata::object::command::NewContent;
use onggi_cluster::metadata::outcome::{EntryChanged, Outcome, Refusal};
use onggi_cluster::metadata::tree::command::{AppendSession, CreateSession, FinishSession, TreeChange};
use onggi_cluster::metadata::tree::{self, SessionKind, SessionPartRecord, SessionRecord};
use onggi_cluster::metadata::upload::{self, NewPart};
use onggi_tasks::spawn;
use onggi_types::format::Record as _;

use super::DriveService;
use super::actor::Actor;
use super::content_hash::{BLOCK_BYTES, ContentDigests, ContentHash, PieceDigests, PieceHash};
use super::new_file::{FileClaims, FileTarget, check_media_type};
use super::session_details::{SessionDetails, SharedPlace};
use crate::error::{BoxError, Error, Result};
use crate::fresh;
use crate::objects::body::BodyHash;
use crate::request_scope::in_request_scope;

/// Lifetime of a session after the last byte that arrived.
pub const SESSION_AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// Minimum size of a part. An interrupted request loses nothing. If a node crashes, at most one part is lost.
const PART_BYTES_MIN: u64 = 16 << 20;
/// Target number of parts. A session may have 60,000, which leaves room for small pieces.
const PARTS_WANTED_MAX: u64 = 4096;

pub type Pieces = BoxStream<'static, Result<Bytes, BoxError>>;

#[derive(Clone, Debug)]
pub struct NewSession {
    /// The details that the client sends at the start. Some clients send them at the end.
    pub details: SessionDetails,
    pub kind: SessionKind,
    pub bytes: Option<u64>,
}

/// An upload in progress, or finished.
#[derive(Clone, Debug)]
pub struct Session {
    pub record: SessionRecord,
    pub details: SessionDetails,
}

impl Session {
    pub fn finished(&self) -> Option<EntryChanged> {
        let finished = self.record.finished.clone()?;
        let path = self.details.visible_path(finished.path);
        Some(EntryChanged { path, entry: finished.entry, unchanged: true, trashed: None })
    }
}

/// Data of one request.
pub struct Piece {
    /// Position in the file.
    pub offset: u64,
    /// Length that the request announces separately from the body.
    pub bytes: Option<u64>,
    pub pieces: Pieces,
    /// Whether everything must be stored or nothing.
    pub is_atomic: bool,
}

impl Piece {
    pub fn new(offset: u64, bytes: Option<u64>, pieces: Pieces) -> Self {
        Self { offset, bytes, pieces, is_atomic: false }
    }
}

/// Result of one request.
#[derive(Debug)]
pub struct Appended {
    /// Number of stored bytes in the whole session.
    pub received: u64,
    /// Position in the file at which the body ended.
    pub end: u64,
    /// Why the body ended early.
    pub body_error: Option<Error>,
}

impl DriveService {
    pub async fn create_session(&self, actor: &Actor, new: NewSession) -> Result<UploadId> {
        self.create_session_with_id(actor, fresh::upload_id(), new).await
    }

    /// Creates a session with a given id, for protocols in which the client names the session. An existing session
    /// stays unchanged.
    pub async fn create_session_with_id(&self, actor: &Actor, session: UploadId, new: NewSession) -> Result<UploadId> {
        check_media_type(new.details.media_type.as_deref())?;
        self.data.check_space()?;
        let details =
            SessionDetails { started_by_member: actor.member.as_ref().map(SharedPlace::from_member), ..new.details };
        let create = CreateSession {
            session,
            kind: new.kind,
            bytes: new.bytes,
            details: details.to_bytes_at(self.metadata.level()),
            expires_ms: self.metadata.latest_time().after(SESSION_AGE_MAX),
        };
        match self.change(actor, TreeChange::CreateSession(create)).await? {
            Outcome::UploadCreated { upload } => Ok(upload),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    pub async fn session(&self, actor: &Actor, session: UploadId) -> Result<Session> {
        let record = self
            .read_within(actor, move |view, scope| {
                if scope.can_edit() {
                    tree::query::session(view, scope.tree, session).map(Ok)
                } else {
                    Ok(Err(Refusal::RoleForbids))
                }
            })
            .await?
            .map_err(Error::Refused)?
            .filter(|record| !self.metadata.latest_time().has_reached(record.expires_ms))
            .ok_or(Error::Refused(Refusal::NoSuchSession))?;
        let details = SessionDetails::from_bytes(&record.details).map_err(onggi_cluster::Error::from)?;
        // A session of another user or another folder is treated as missing.
        if details.started_by_member != actor.member.as_ref().map(SharedPlace::from_member) {
            return Err(Error::Refused(Refusal::NoSuchSession));
        }
        Ok(Session { record, details })
    }

    /// Appends the data of a request. Continues if the caller is dropped, because connections may break. Returns
    /// `SizeMismatch` if the body is longer than the request announces, or longer than the rest of the file. The
    /// session can still be continued then.
    pub async fn append(&self, actor: &Actor, session: &Session, piece: Piece) -> Result<Appended> {
        let service = self.clone();
        let actor = actor.clone();
        let record = session.record.clone();
        let run = async move {
            if record.closed {
                return Err(Error::Refused(Refusal::SessionClosed));
            }
            let end = piece.offset.saturating_add(piece.bytes.unwrap_or(0));
            if record.bytes.is_some_and(|declared| end > declared) {
                return Err(Error::Refused(Refusal::SizeMismatch));
            }
            match record.kind {
                SessionKind::Sequential => service.append_sequential(&actor, record, piece).await,
                SessionKind::Concurrent => service.append_concurrent(&actor, record, piece).await,
            }
        };
        spawn(in_request_scope(run)).await.map_err(|_panic| Error::Hashing)?
    }

    /// Closes a session, so that it accepts no more data.
    pub async fn close_session(&self, actor: &Actor, session: &Session) -> Result<()> {
        let append = append_command(
            &session.record,
            session.record.received,
            empty_part(),
            Bytes::new(),
            self.metadata.latest_time(),
        );
        self.change(actor, TreeChange::AppendSession(AppendSession { close: true, ..append })).await.map(drop)
    }

    /// Sets the length of a session that began without one.
    pub async fn declare_length(&self, actor: &Actor, session: &mut Session, bytes: u64) -> Result<()> {
        self.change(actor, TreeChange::DeclareSession { session: session.record.session, bytes }).await?;
        session.record.bytes = Some(bytes);
        Ok(())
    }

    async fn append_sequential(&self, actor: &Actor, record: SessionRecord, piece: Piece) -> Result<Appended> {
        let offset = piece.offset;
        let is_atomic = piece.is_atomic;
        // A client sends stored data again if a response was lost.
        let Some(mut bytes_to_skip) = record.received.checked_sub(offset) else {
            return Err(Error::Refused(Refusal::IncorrectOffset { expected: record.received }));
        };
        let mut pieces = LimitedBody::new(piece, record.bytes);
        while bytes_to_skip > 0 {
            let body_error = match pieces.next(bytes_to_skip).await? {
                Next::Piece(piece) => {
                    bytes_to_skip -= piece.len() as u64;
                    continue;
                }
                Next::Interrupted(error) => Some(error),
                Next::End => None,
            };
            return Ok(Appended { received: record.received, end: offset + pieces.bytes_read, body_error });
        }
        let owner = actor.principal.owner_key();
        let part_bytes = if is_atomic { u64::MAX } else { part_bytes(record.bytes, record.parts) };
        let mut hash = running_hash(&record)?;
        let mut received = record.received;
        loop {
            let mut writer = self.metadata.blob_writer(&self.data, owner, false, None).await?;
            let mut running = BodyHash::new(hash.clone());
            let mut filled = 0;
            let mut end = None;
            // The last part is stored after the end of the body, because a body that continues is not what was
            // announced.
            while filled < part_bytes || pieces.remaining_bytes == 0 {
                match pieces.next(part_bytes - filled).await? {
                    Next::Piece(piece) => {
                        filled += piece.len() as u64;
                        running.update(piece.clone()).await?;
                        writer.push(piece).await?;
                    }
                    Next::Interrupted(error) => end = Some(Some(error)),
                    Next::End => end = Some(None),
                }
                if end.is_some() {
                    break;
                }
            }
            let reached = offset + pieces.bytes_read;
            if let (true, Some(Some(_))) = (is_atomic, &end) {
                return Ok(Appended { received, end: reached, body_error: end.flatten() });
            }
            if filled > 0 {
                let (hashed, content) = futures::join!(running.finish(), writer.finish());
                hash = hashed?;
                let part = NewPart { content: content?, ..empty_part() };
                let append = append_command(&record, received, part, hash.to_bytes(), self.metadata.latest_time());
                received = self.append_part(actor, append).await?;
            }
            if let Some(body_error) = end {
                return Ok(Appended { received, end: reached, body_error });
            }
        }
    }

    async fn append_concurrent(&self, actor: &Actor, record: SessionRecord, piece: Piece) -> Result<Appended> {
        let offset = piece.offset;
        let expected = piece.bytes;
        if !offset.is_multiple_of(BLOCK_BYTES) {
            let expected = offset / BLOCK_BYTES * BLOCK_BYTES;
            return Err(Error::Refused(Refusal::IncorrectOffset { expected }));
        }
        let owner = actor.principal.owner_key();
        let mut writer = self.metadata.blob_writer(&self.data, owner, false, None).await?;
        let mut running = BodyHash::new(PieceHash::default());
        let mut pieces = LimitedBody::new(piece, record.bytes);
        loop {
            match pieces.next(u64::MAX).await? {
                Next::Piece(piece) => {
                    running.update(piece.clone()).await?;
                    writer.push(piece).await?;
                }
                // In a concurrent session, half a piece is useless: the client sends the whole piece again.
                Next::Interrupted(error) => return Err(error),
                Next::End => break,
            }
        }
        let received = pieces.bytes_read;
        let end = offset + pieces.bytes_read;
        if let Some(expected) = expected.filter(|&expected| expected != received) {
            return Err(Error::BodyIncomplete { expected, received });
        }
        if received == 0 {
            return Ok(Appended { received: record.received, end, body_error: None });
        }
        let (hashed, content) = futures::join!(running.finish(), writer.finish());
        let digests = hashed?.finish();
        let part = NewPart { content: content?, md5: digests.md5, ..empty_part() };
        let append = append_command(&record, offset, part, digests.to_bytes(), self.metadata.latest_time());
        Ok(Appended { received: self.append_part(actor, append).await?, end, body_error: None })
    }

    pub(super) async fn append_part(&self, actor: &Actor, append: AppendSession) -> Result<u64> {
        match self.change(actor, TreeChange::AppendSession(append)).await? {
            Outcome::SessionAppended { received } => Ok(received),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    /// Creates the file from the pieces. Returns the same result if the session is already finished.
    pub async fn finish_session(
        &self,
        actor: &Actor,
        session: &Session,
        target: &FileTarget,
        claims: &FileClaims,
    ) -> Result<EntryChanged> {
        if let Some(finished) = session.finished() {
            return Ok(finished);
        }
        let (digests, etag) = match session.record.kind {
            SessionKind::Sequential => (running_hash(&session.record)?.finish(), NO_ETAG),
            SessionKind::Concurrent => {
                let combined = self.combine_piece_digests(actor, session.record.session).await?;
                // If another request finished the session in the meantime, its pieces are gone.
                if let Some(finished) = self.session(actor, session.record.session).await?.finished() {
                    return Ok(finished);
                }
                combined
            }
        };
        claims.check(&digests)?;
        if self.lost_parts.should_check(session.record.created_ms) {
            Box::pin(self.abort_if_lost(actor, session.record.session)).await?;
        }
        let session = session.record.session;
        let bytes = digests.bytes;
        let finish = |path, mode, rename, file| {
            TreeChange::FinishSession(FinishSession { session, path, mode, rename, bytes, file })
        };
        self.write_file(actor, target.clone(), &digests, etag, finish).await
    }

    /// Ends a session that has lost some of its bytes, with the error after which clients begin a new upload. The running
    /// hash cannot go back, so they cannot send only those bytes again.
    async fn abort_if_lost(&self, actor: &Actor, session: UploadId) -> Result<()> {
        let parts = self.read_within(actor, move |view, scope| {
            upload::query::parts(view, scope.tree.0.owner, scope.tree.0.bucket, session, 0, usize::MAX)
        });
        if self.lost_parts.find(&parts.await?).await?.is_none() {
            return Ok(());
        }
        tracing::warn!(%session, "an upload to a drive is cancelled, because some of its bytes are lost");
        self.abort_session(actor, session).await?;
        Err(Error::Refused(Refusal::NoSuchSession))
    }

    /// Returns the stored byte ranges in order. No range is empty, and adjacent ranges are merged.
    pub async fn stored_ranges(&self, actor: &Actor, session: &Session) -> Result<Vec<Range<u64>>> {
        let record = &session.record;
        if record.kind == SessionKind::Sequential || record.finished.is_some() {
            return Ok(Some(0..record.received).filter(|stored| !stored.is_empty()).into_iter().collect());
        }
        let mut stored: Vec<Range<u64>> = Vec::new();
        for (number, digests) in self.pieces(actor, record.session).await? {
            let first = u64::from(number - 1) * BLOCK_BYTES;
            match stored.last_mut().filter(|before| before.end == first) {
                Some(before) => before.end += digests.bytes,
                None => stored.push(first..first + digests.bytes),
            }
        }
        Ok(stored)
    }

    async fn combine_piece_digests(&self, actor: &Actor, session: UploadId) -> Result<(ContentDigests, ETag)> {
        let pieces: Vec<PieceDigests> =
            self.pieces(actor, session).await?.into_iter().map(|(_, digests)| digests).collect();
        Ok((PieceDigests::combine(&pieces), PieceDigests::etag(&pieces)))
    }

    /// Returns the pieces of a concurrent session by part number.
    async fn pieces(&self, actor: &Actor, session: UploadId) -> Result<Vec<(u16, PieceDigests)>> {
        let parts =
            self.read_within(actor, move |view, scope| tree::query::session_parts(view, scope.tree, session)).await?;
        let digests = |(number, part): (u16, SessionPartRecord)| Ok((number, PieceDigests::from_bytes(&part.state)?));
        let pieces: Result<Vec<_>, onggi_types::error::Error> = parts.into_iter().map(digests).collect();
        Ok(pieces.map_err(onggi_cluster::Error::from)?)
    }

    pub async fn abort_session(&self, actor: &Actor, session: UploadId) -> Result<()> {
        self.change(actor, TreeChange::AbortSession { session }).await.map(drop)
    }
}

/// A placeholder for the ETag argument when the file's MD5 is known.
const NO_ETAG: ETag = ETag { md5: [0; 16], parts: None };

pub(super) fn append_command(
    record: &SessionRecord,
    offset: u64,
    part: NewPart,
    state: Bytes,
    now: LatestTime,
) -> AppendSession {
    AppendSession { session: record.session, offset, part, state, expires_ms: now.after(SESSION_AGE_MAX), close: false }
}

/// Returns an empty part. Its number is assigned when it is stored. Its MD5 is not computed, because nobody uses it.
fn empty_part() -> NewPart {
    NewPart { number: 0, content: NewContent::empty(), md5: [0; 16], checksum: None }
}

pub(super) fn running_hash(record: &SessionRecord) -> Result<ContentHash> {
    if record.state.is_empty() {
        return Ok(ContentHash::default());
    }
    Ok(ContentHash::from_bytes(&record.state).map_err(onggi_cluster::Error::from)?)
}

/// Returns the size of the next part. If the length of the file is unknown, parts grow with their number.
fn part_bytes(declared: Option<u64>, parts: u16) -> u64 {
    let by_length = declared.unwrap_or(0) / PARTS_WANTED_MAX;
    let by_number = PART_BYTES_MIN << (u64::from(parts) / PARTS_WANTED_MAX);
    by_length.max(by_number).next_multiple_of(BLOCK_BYTES)
}

/// A body that is limited to the expected length.
struct LimitedBody {
    pieces: Pieces,
    rest: Bytes,
    bytes_read: u64,
    /// Number of bytes that may still follow.
    remaining_bytes: u64,
}

#[derive(Debug)]
enum Next {
    /// The next bytes, which are never empty.
    Piece(Bytes),
    Interrupted(Error),
    End,
}

impl LimitedBody {
    /// Limits the body of `piece`. `declared` is the length of the whole file.
    fn new(piece: Piece, declared: Option<u64>) -> Self {
        let missing = declared.map_or(u64::MAX, |bytes| bytes.saturating_sub(piece.offset));
        let remaining_bytes = piece.bytes.unwrap_or(u64::MAX).min(missing);
        Self { pieces: piece.pieces, rest: Bytes::new(), bytes_read: 0, remaining_bytes }
    }

    /// Returns up to `bytes_max` bytes. Fails with `SizeMismatch` if the body continues after its expected end.
    async fn next(&mut self, bytes_max: u64) -> Result<Next> {
        while self.rest.is_empty() {
            match self.pieces.next().await {
                Some(Ok(piece)) => self.rest = piece,
                Some(Err(error)) => return Ok(Next::Interrupted(Error::Body(error))),
                None => return Ok(Next::End),
            }
        }
        if self.remaining_bytes == 0 {
            return Err(Error::Refused(Refusal::SizeMismatch));
        }
        let take = usize::try_from(bytes_max.min(self.remaining_bytes)).unwrap_or(usize::MAX).min(self.rest.len());
        self.bytes_read += take as u64;
        self.remaining_bytes -= take as u64;
        Ok(Next::Piece(self.rest.split_to(take)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_grow_with_the_file() {
        assert_eq!(part_bytes(Some(5), 0), 16 << 20);
        assert_eq!(part_bytes(Some(64 << 30), 0), 16 << 20);
        assert_eq!(part_bytes(Some(5 << 40), 0), 1280 << 20);
        assert_eq!(part_bytes(None, 0), 16 << 20);
        assert_eq!(part_bytes(None, 4096), 32 << 20);
        assert_eq!(part_bytes(None, 60_000), 256 << 30);
    }

    fn cut(bytes: Option<u64>, declared: Option<u64>) -> LimitedBody {
        let pieces: Vec<Result<Bytes, BoxError>> =
            vec![Ok(Bytes::from_static(b"abcde")), Ok(Bytes::new()), Ok(Bytes::from_static(b"f")), Err("gone".into())];
        LimitedBody::new(Piece::new(10, bytes, futures::stream::iter(pieces).boxed()), declared)
    }

    async fn taken(cut: &mut LimitedBody, bytes_max: u64) -> String {
        match cut.next(bytes_max).await {
            Ok(Next::Piece(piece)) => String::from_utf8(piece.to_vec()).unwrap(),
            Ok(Next::Interrupted(_)) => "broken off".into(),
            Ok(Next::End) => "end".into(),
            Err(error) => error.to_string(),
        }
    }

    #[tokio::test]
    async fn pieces_are_cut() {
        let mut body = cut(None, None);
        for (bytes_max, expected) in [(2, "ab"), (9, "cde"), (9, "f"), (9, "broken off"), (9, "end")] {
            assert_eq!(taken(&mut body, bytes_max).await, expected);
        }
        assert_eq!(body.bytes_read, 6);
    }

    #[tokio::test]
    async fn a_body_that_is_longer_than_it_should_be_is_refused() {
        for (bytes, declared) in [(Some(4), None), (None, Some(14)), (Some(5), Some(14)), (Some(4), Some(99))] {
            let mut body = cut(bytes, declared);
            assert_eq!(taken(&mut body, 9).await, "abcd");
            assert_eq!(taken(&mut body, 9).await, Refusal::SizeMismatch.to_string());
        }
    }
}
