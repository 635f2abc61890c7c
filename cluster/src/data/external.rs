//! Reads external bodies from their source (docs/internals/external-bodies.md).
//! Invariant: a read returns exactly the bytes of its range, or ends with an error.

mod at_source;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use parking_lot::RwLock;

use crate::data::ContentStream;
use crate::error::{Error, ErrorKind};
use crate::metadata::object::external::ExternalBody;
use crate::remote::{RemoteError, RemoteId, Remotes};

pub type ExternalStream = BoxStream<'static, Result<Bytes, ExternalFault>>;

/// Reads the versions of another store.
pub trait ExternalSource: Send + Sync + 'static {
    /// Reads and verifies a range of the version that `locator` names. The range is never empty. It counts from the
    /// start of the whole version, and lies within one part. The function must not block.
    fn read(&self, locator: &Bytes, range: Range<u64>, purpose: ReadPurpose) -> ExternalStream;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadPurpose {
    /// A client or a replication rule waits for the bytes.
    Serve,
    /// The body is copied in the background, so the source may pace the read.
    Copy,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExternalFault {
    /// The source does not answer. A later read may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The source cannot read the body. Clients see the reason.
    #[error("{0}")]
    Unreadable(String),
    /// The source of a bucket has replaced or deleted the object since its record was made.
    #[error("the object has changed at the source of its bucket")]
    Changed,
    /// The source of a bucket has failed. Clients see the name of its remote, but not the cause, which has its address.
    #[error("the source of the bucket, which is the remote {remote}: {cause}")]
    SourceFailed { remote: String, cause: String },
    #[error("the bytes from the source of the bucket do not match their ETag or their checksum")]
    Damaged,
}

impl ExternalFault {
    /// Converts any failure of the source of a bucket, so that no client takes it for a missing object.
    pub async fn from_remote(remotes: &Remotes, id: RemoteId, error: RemoteError) -> Self {
        let remote = remotes.record(id).await.map_or_else(|_| id.0.to_string(), |record| record.name);
        Self::SourceFailed { remote, cause: error.message }
    }

    /// Returns the fault of the source, if it has caused the error.
    pub fn from_error(error: &Error) -> Option<&Self> {
        std::error::Error::source(error)?.downcast_ref()
    }
}

impl From<ExternalFault> for Error {
    fn from(fault: ExternalFault) -> Self {
        let kind = match fault {
            ExternalFault::Unavailable(_)
            | ExternalFault::Changed
            | ExternalFault::SourceFailed { .. }
            | ExternalFault::Damaged => ErrorKind::Unavailable,
            ExternalFault::Unreadable(_) => ErrorKind::Corrupt,
        };
        Self::from_source(kind, fault)
    }
}

/// The external source of a node, which can be set after the node has started. Clones share the source.
#[derive(Clone, Default)]
pub struct ExternalSourceHandle {
    source: Arc<RwLock<Option<Arc<dyn ExternalSource>>>>,
    /// Reads the bodies that are at the sources of buckets.
    remotes: Option<Remotes>,
}

impl fmt::Debug for ExternalSourceHandle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ExternalSourceHandle")
    }
}

impl ExternalSourceHandle {
    pub fn set(&self, source: Arc<dyn ExternalSource>) {
        *self.source.write() = Some(source);
    }

    pub(crate) fn with_remotes(&self, remotes: Remotes) -> Self {
        Self { source: self.source.clone(), remotes: Some(remotes) }
    }

    /// Reads a range of a body, even if it is left out. The range counts from the start of the body.
    pub fn read(&self, body: &ExternalBody, range: Range<u64>, purpose: ReadPurpose) -> ContentStream {
        if range.is_empty() {
            return Box::pin(stream::empty());
        }
        let in_version = body.offset + range.start..body.offset + range.end;
        let pieces = match body.remote {
            Some(remote) => self.remotes.clone().map(|remotes| at_source::read(remotes, remote, body, in_version)),
            None => {
                let source = self.source.read().clone();
                source.map(|source| source.read(&body.locator, in_version, purpose))
            }
        };
        let Some(pieces) = pieces else {
            let reason = "the object is still in the store that is being taken over, which this machine cannot read";
            return failed(ExternalFault::Unavailable(reason.to_owned()));
        };
        Box::pin(stream::try_unfold((pieces, range.end - range.start), next_piece))
    }
}

pub(super) fn failed(fault: ExternalFault) -> ContentStream {
    Box::pin(stream::iter([Err(Error::from(fault))]))
}

/// The pieces of the source, and the number of bytes that are still expected.
type Reading = (ExternalStream, u64);

/// Returns the last piece only when the source has ended without an error, because a source may verify at the end.
async fn next_piece((mut pieces, expected): Reading) -> Result<Option<(Bytes, Reading)>, Error> {
    if expected == 0 {
        return Ok(None);
    }
    let wrong_size = || Error::from(ExternalFault::Unreadable("its data has another size than its record says".into()));
    let piece = next_bytes(&mut pieces).await?.ok_or_else(wrong_size)?;
    let left = expected.checked_sub(piece.len() as u64).ok_or_else(wrong_size)?;
    if left == 0 && next_bytes(&mut pieces).await?.is_some() {
        return Err(wrong_size());
    }
    Ok(Some((piece, (pieces, left))))
}

async fn next_bytes(pieces: &mut ExternalStream) -> Result<Option<Bytes>, ExternalFault> {
    loop {
        match pieces.next().await.transpose()? {
            Some(piece) if piece.is_empty() => {}
            piece => return Ok(piece),
        }
    }
}
