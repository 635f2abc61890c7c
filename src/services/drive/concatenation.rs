//! Concatenates complete uploads, which may have run in parallel, into one file in the requested order (tus 1.0). The
//! bytes are copied, and the uploads are kept for a while afterwards. The tus API decides which uploads may be
//! combined, and responds to the client.
//!
//! Invariant: the uploads do not change before the file exists, so a failed request can be repeated.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use onggi_cluster::metadata::object::Content;
use onggi_cluster::metadata::object::checksum::ChecksumHasher;
use onggi_cluster::metadata::object::command::NewContent;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::SessionKind;
use onggi_cluster::metadata::tree::command::{AppendSession, TreeChange};
use onggi_cluster::metadata::upload::{self, ManifestRecord, NewPart};
use onggi_tasks::spawn;

use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::content_hash::ContentHash;
use crate::drive::new_file::FileTarget;
use crate::drive::session::{NewSession, Piece, Pieces, Session};
use crate::drive::session_details::SessionDetails;
use crate::error::{BoxError, Error, Result};
use crate::objects::body::RunningHash;
use crate::objects::content_reader::StoredContent;
use crate::request_scope::in_request_scope;

/// How long the uploads are kept afterwards, because the response may be lost and the client may ask again. Until they
/// are deleted, they count towards the quota in addition to the file.
const PARTIAL_RETENTION: Duration = Duration::from_secs(3600);

impl DriveService {
    /// Concatenates the uploads, and returns the finished session of the combined file. The work continues if the
    /// caller is dropped, because connections that wait for a long time often break.
    pub async fn concatenate(
        &self,
        actor: &Actor,
        partials: Vec<Session>,
        details: SessionDetails,
        target: FileTarget,
    ) -> Result<Session> {
        let service = self.clone();
        let actor = actor.clone();
        let run = async move { service.copy_and_finish(&actor, partials, details, target).await };
        spawn(in_request_scope(run)).await.map_err(|_panic| Error::Hashing)?
    }

    async fn copy_and_finish(
        &self,
        actor: &Actor,
        partials: Vec<Session>,
        details: SessionDetails,
        target: FileTarget,
    ) -> Result<Session> {
        let bytes = partials.iter().map(|partial| partial.record.received).sum();
        let new = NewSession { details, kind: SessionKind::Sequential, bytes: Some(bytes) };
        let combined = self.create_session(actor, new).await?;
        let copied = async {
            let session = self.session(actor, combined).await?;
            self.copy_into(actor, &session, &partials).await?;
            let session = self.session(actor, combined).await?;
            let claims = session.details.claims(bytes);
            self.finish_session(actor, &session, &target, &claims).await
        };
        if let Err(error) = copied.await {
            // The first error is returned. A session that cannot be deleted now is deleted when it expires.
            let _: Result<()> = self.abort_session(actor, combined).await;
            return Err(error);
        }
        for partial in &partials {
            self.release_partial(actor, partial).await?;
        }
        self.session(actor, combined).await
    }

    async fn copy_into(&self, actor: &Actor, combined: &Session, partials: &[Session]) -> Result<()> {
        let mut sources = Vec::with_capacity(partials.len());
        for partial in partials {
            sources.push(self.stored_session(actor, partial).await?);
        }
        let content = self.content.clone();
        let pieces = futures::stream::iter(sources.into_iter().map(Ok::<_, BoxError>))
            .and_then(move |source| {
                let content = content.clone();
                async move { Ok(content.read(&source, 0..source.bytes).await?.into_pieces()) }
            })
            .try_flatten()
            .boxed();
        match self.append(actor, combined, Piece::new(0, None, pieces)).await?.body_error {
            None => Ok(()),
            Some(error) => Err(error.into_source_error()),
        }
    }

    /// Returns a session's parts as stored content with a manifest, so that they can be read like an object.
    pub(super) async fn stored_session(&self, actor: &Actor, session: &Session) -> Result<StoredContent> {
        let owner = actor.principal.owner_key();
        let upload = session.record.session;
        let count = session.record.parts;
        let (bucket, parts) = self
            .read_within(actor, move |view, reach| {
                let bucket = reach.tree.0.bucket;
                Ok((bucket, upload::query::parts(view, owner, bucket, upload, 0, usize::from(count))?))
            })
            .await?;
        let manifest = ManifestRecord { parts: parts.iter().map(|part| (part.number, part.bytes)).collect() };
        let bytes = parts.iter().map(|part| part.bytes).sum();
        if bytes != session.record.received {
            // The session was aborted in the meantime.
            return Err(Error::Refused(Refusal::NoSuchSession));
        }
        Ok(StoredContent {
            owner,
            content: Content::Parts { bucket, upload },
            bytes,
            manifest: Some(manifest),
            fallback: None,
        })
    }

    /// Closes a partial upload, which is deleted soon after. Succeeds if it is deleted already, or was closed by
    /// another concatenation.
    async fn release_partial(&self, actor: &Actor, partial: &Session) -> Result<()> {
        let append = AppendSession {
            session: partial.record.session,
            offset: partial.record.received,
            part: NewPart { number: 0, content: NewContent::empty(), md5: [0; 16], checksum: None },
            state: Bytes::new(),
            expires_ms: self.metadata.latest_time().after(PARTIAL_RETENTION),
            close: true,
        };
        match self.change(actor, TreeChange::AppendSession(append)).await {
            Err(Error::Refused(Refusal::NoSuchSession | Refusal::SessionClosed)) => Ok(()),
            released => released.map(drop),
        }
    }
}

// Compares bytes with the checksum that the client sent, so that no wrong bytes are stored.

#[derive(Debug, thiserror::Error)]
#[error("the bytes do not match their checksum")]
pub struct PieceMismatch;

/// The checksum that a client sent for the bytes of one request.
pub enum PieceChecksum {
    Checksum { hasher: Box<ChecksumHasher>, value: Vec<u8> },
    ContentHash { hash: Box<ContentHash>, value: [u8; 32] },
}

impl PieceChecksum {
    pub fn content_hash(value: [u8; 32]) -> Self {
        Self::ContentHash { hash: Box::default(), value }
    }

    /// Returns the same pieces, followed by `PieceMismatch` if they do not match the checksum.
    pub fn check(self, pieces: Pieces) -> Pieces {
        futures::stream::unfold(Some((pieces, self)), |state| async move {
            let (mut pieces, mut claim) = state?;
            match pieces.next().await {
                Some(Ok(piece)) => {
                    claim.update(&piece);
                    Some((Ok(piece), Some((pieces, claim))))
                }
                Some(Err(error)) => Some((Err(error), None)),
                None if claim.matches() => None,
                None => Some((Err(BoxError::from(PieceMismatch)), None)),
            }
        })
        .boxed()
    }

    fn update(&mut self, piece: &[u8]) {
        match self {
            Self::Checksum { hasher, .. } => hasher.update(piece),
            Self::ContentHash { hash, .. } => hash.update(piece),
        }
    }

    fn matches(self) -> bool {
        match self {
            Self::Checksum { hasher, value } => hasher.finish().value == value,
            Self::ContentHash { hash, value } => hash.finish().content_hash == value,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::StreamExt;
    use onggi_cluster::metadata::object::ChecksumAlgorithm;
    use onggi_cluster::metadata::object::checksum::ChecksumHasher;
    use sha2::{Digest, Sha256};

    use crate::BoxError;

    use crate::drive::concatenation::{PieceChecksum, PieceMismatch};

    async fn passes(claim: PieceChecksum, body: &'static [u8]) -> bool {
        let pieces: Vec<Result<Bytes, BoxError>> = body.chunks(3).map(|piece| Ok(Bytes::from_static(piece))).collect();
        let mut checked = claim.check(futures::stream::iter(pieces).boxed());
        while let Some(piece) = checked.next().await {
            if let Err(error) = piece {
                return !error.is::<PieceMismatch>();
            }
        }
        true
    }

    #[tokio::test]
    async fn only_bytes_that_match_their_checksum_pass() {
        let crc = || PieceChecksum::Checksum {
            hasher: Box::new(ChecksumHasher::new(ChecksumAlgorithm::Crc32)),
            value: vec![0xcb, 0xf4, 0x39, 0x26],
        };
        assert!(passes(crc(), b"123456789").await);
        assert!(!passes(crc(), b"12345678").await);
        let hash = || PieceChecksum::content_hash(Sha256::digest(Sha256::digest(b"123456789")).into());
        assert!(passes(hash(), b"123456789").await);
        assert!(!passes(hash(), b"123456780").await);
    }
}
