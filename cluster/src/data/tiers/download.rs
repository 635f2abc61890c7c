//! Reads a range of a blob from a remote, with one request unless that breaks off.
//! Invariant: no byte is returned before the checksum of its block is verified.

use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use futures::stream;

use super::blocks::{self, BLOCK_BYTES};
use super::remote_blobs::RemoteBlobs;
use super::retry::Retry;
use crate::data::read::{Piece, PieceStream};
use crate::error::{Error, ErrorKind, Result};
use crate::id::BlobId;
use crate::metadata::tier::TierId;
use crate::remote::{ReadOptions, RemoteError, RemoteErrorKind, RemoteStream};

/// How long a block is asked for again. A client waits meanwhile.
const RETRY_TIME: Duration = Duration::from_secs(15);

/// How often a block is read before it counts as damaged. The first bytes may have been damaged on their way.
const DAMAGED_READS_MAX: u32 = 3;

struct Download {
    blobs: RemoteBlobs,
    tier: TierId,
    blob: BlobId,
    stored_bytes: u64,
    /// The stored bytes that are still to be returned.
    range: Range<u64>,
    /// The response. With `buffer` before it, it begins at the block of `range.start`.
    body: Option<RemoteStream>,
    buffer: BytesMut,
}

enum Fault {
    Missing,
    Damaged,
    Remote(RemoteError),
    Local(Error),
}

impl From<RemoteError> for Fault {
    fn from(error: RemoteError) -> Self {
        match error.kind {
            RemoteErrorKind::NotFound => Self::Missing,
            RemoteErrorKind::InvalidRange => Self::Damaged,
            _ => Self::Remote(error),
        }
    }
}

impl RemoteBlobs {
    /// Reads `range` of the stored bytes of a blob, of which there are `stored_bytes`.
    pub(in crate::data) fn read(
        &self,
        tier: TierId,
        blob: BlobId,
        stored_bytes: u64,
        range: Range<u64>,
    ) -> PieceStream {
        let download =
            Download { blobs: self.clone(), tier, blob, stored_bytes, range, body: None, buffer: BytesMut::new() };
        Box::pin(stream::try_unfold(download, Download::next_piece))
    }
}

impl Download {
    async fn next_piece(mut self) -> Result<Option<(Piece, Self)>> {
        if self.range.is_empty() {
            return Ok(None);
        }
        let block = self.block_with_retries().await?;
        let start = self.range.start % BLOCK_BYTES;
        let end = (block.len() as u64).min(start + (self.range.end - self.range.start));
        self.range.start += end - start;
        Ok(Some((Piece { bytes: block.slice(start as usize..end as usize), permit: None }, self)))
    }

    async fn block_with_retries(&mut self) -> Result<Bytes> {
        let mut retry = Retry::within(RETRY_TIME);
        let mut damaged_reads = 0;
        loop {
            let was_open = self.body.is_some();
            let fault = match self.block().await {
                Ok(block) => return Ok(block),
                Err(fault) => fault,
            };
            self.body = None;
            self.buffer.clear();
            match fault {
                Fault::Damaged if damaged_reads + 1 < DAMAGED_READS_MAX => damaged_reads += 1,
                Fault::Damaged => return Err(self.blobs.loss(self.tier, self.blob, "is damaged").await),
                Fault::Missing => return Err(self.blobs.loss(self.tier, self.blob, "is missing").await),
                // The remote may have closed the connection of a slow client.
                Fault::Remote(_) if was_open => retry = Retry::within(RETRY_TIME),
                Fault::Remote(error) => {
                    retry.wait_after(error).await.map_err(|error| unavailable(self.tier, &error))?
                }
                Fault::Local(error) => return Err(error),
            }
        }
    }

    async fn block(&mut self) -> Result<Bytes, Fault> {
        let number = self.range.start / BLOCK_BYTES;
        let encoded_bytes = blocks::encoded_bytes(number, self.stored_bytes);
        let mut body = match self.body.take() {
            Some(body) => body,
            None => self.request().await?,
        };
        while self.buffer.len() < encoded_bytes {
            let piece = body.try_next().await?.ok_or(Fault::Damaged)?;
            self.buffer.extend_from_slice(&piece);
        }
        self.body = Some(body);
        blocks::decode(self.blob, number, self.buffer.split_to(encoded_bytes).freeze()).ok_or(Fault::Damaged)
    }

    async fn request(&mut self) -> Result<RemoteStream, Fault> {
        let record = self.blobs.tier(self.tier).await.map_err(Fault::Local)?;
        let tier = self.blobs.connect(&record).await?;
        let range = blocks::object_range(&self.range, self.stored_bytes);
        let options = ReadOptions { range: Some(range), ..ReadOptions::default() };
        let object = tier.store.get(&tier.key(self.blob), &options).await?;
        if object.head.bytes == blocks::object_bytes(self.stored_bytes) { Ok(object.body) } else { Err(Fault::Damaged) }
    }
}

/// Returns an error that clients may see. That of the remote may name its address.
fn unavailable(tier: TierId, error: &RemoteError) -> Error {
    tracing::warn!(tier = tier.0, %error, "cannot read from a remote tier");
    let kind = if error.kind == RemoteErrorKind::Throttled { ErrorKind::Overloaded } else { ErrorKind::Unavailable };
    Error::new(kind, "the data is in a remote tier that cannot be read at the moment")
}
