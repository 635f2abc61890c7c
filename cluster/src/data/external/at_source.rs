//! Reads an external body that is at the source of its bucket, and resumes a read that breaks off.
//! Invariant: every byte comes from a response with the ETag that the body's record names.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};

use crate::data::external::{ExternalFault, ExternalStream};
use crate::metadata::object::external::ExternalBody;
use crate::remote::{ReadOptions, RemoteError, RemoteErrorKind, RemoteId, RemoteResult, RemoteStream, Remotes};

/// How often in a row a request is repeated that has brought no byte.
const RETRIES_MAX: u32 = 2;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long a response may take to begin.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Reads a range of the whole object to which `body` belongs.
pub(super) fn read(remotes: Remotes, remote: RemoteId, body: &ExternalBody, range: Range<u64>) -> ExternalStream {
    let etag = String::from_utf8_lossy(&body.locator).into_owned();
    let read = SourceRead { remotes, remote, key: body.id.key.clone(), etag, range, response: None };
    Box::pin(stream::try_unfold(read, SourceRead::next_piece))
}

struct SourceRead {
    remotes: Remotes,
    remote: RemoteId,
    key: String,
    etag: String,
    /// What is left to read.
    range: Range<u64>,
    response: Option<RemoteStream>,
}

impl SourceRead {
    async fn next_piece(mut self) -> Result<Option<(Bytes, Self)>, ExternalFault> {
        let mut retries = 0;
        loop {
            let error = match self.receive().await {
                Ok(piece) => return Ok(piece.map(|piece| (piece, self))),
                Err(error) => error,
            };
            match error.kind {
                RemoteErrorKind::NotFound | RemoteErrorKind::PreconditionFailed | RemoteErrorKind::InvalidRange => {
                    return Err(ExternalFault::Changed);
                }
                RemoteErrorKind::Unavailable | RemoteErrorKind::Throttled
                    if retries < RETRIES_MAX && !self.range.is_empty() =>
                {
                    retries += 1;
                    tokio::time::sleep(RETRY_PAUSE * retries).await;
                }
                _ => return Err(ExternalFault::from_remote(&self.remotes, self.remote, error).await),
            }
        }
    }

    /// Returns the next piece of the current response, or of a new one.
    async fn receive(&mut self) -> RemoteResult<Option<Bytes>> {
        let mut response = match self.response.take() {
            Some(response) => response,
            None => {
                let late = |_| RemoteError::new(RemoteErrorKind::Unreachable, "it does not answer in time");
                tokio::time::timeout(RESPONSE_TIMEOUT, self.request()).await.map_err(late)??
            }
        };
        let Some(piece) = response.next().await.transpose()? else {
            // A short response means that the object has another size than its record.
            return if self.range.is_empty() { Ok(None) } else { Err(changed()) };
        };
        self.range.start += piece.len() as u64;
        self.response = Some(response);
        Ok(Some(piece))
    }

    // The exclusive borrow makes the future `Send`, although the stream is not `Sync`.
    async fn request(&mut self) -> RemoteResult<RemoteStream> {
        let options = ReadOptions {
            if_match: Some(self.etag.clone()),
            range: Some(self.range.clone()),
            ..ReadOptions::default()
        };
        let store = self.remotes.open(self.remote).await?;
        let object = match store.get(&self.key, &options).await {
            // SeaweedFS has no ranges of an object whose key is also a folder.
            Err(error) if error.kind == RemoteErrorKind::NotFound => {
                let options = ReadOptions { range: None, ..options.clone() };
                let whole = store.get(&self.key, &options).await?;
                let has_range = whole.head.etag == self.etag && whole.range.end >= self.range.end;
                return if has_range { Ok(cut(whole.body, self.range.clone())) } else { Err(changed()) };
            }
            object => object?,
        };
        // Some stores ignore the condition.
        if object.head.etag == self.etag && object.range == self.range { Ok(object.body) } else { Err(changed()) }
    }
}

/// Passes on only a range of a whole object.
fn cut(pieces: RemoteStream, range: Range<u64>) -> RemoteStream {
    let mut end = 0_u64;
    Box::pin(pieces.map_ok(move |piece| {
        let start = end;
        end += piece.len() as u64;
        let in_piece = |position: u64| (position.clamp(start, end) - start) as usize;
        piece.slice(in_piece(range.start)..in_piece(range.end))
    }))
}

fn changed() -> RemoteError {
    RemoteError::new(RemoteErrorKind::PreconditionFailed, "the object has changed")
}
