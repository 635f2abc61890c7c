//! Writes a blob to a remote, as one object. It holds one part in memory at a time.
//! Invariant: every request for a key has the same bytes, so a request that is repeated or late changes no blob.

use std::ops::Range;

use bytes::Bytes;
use crc32fast::Hasher;
use futures::TryStreamExt;
use futures::stream;

use super::blocks::{BLOCK_BYTES, BlockEncoder};
use super::remote_blobs::TierStore;
use super::retry::with_retries;
use crate::blocking;
use crate::data::ContentStream;
use crate::error::{Error, ErrorKind, Result};
use crate::id::BlobId;
use crate::remote::{PutOptions, RemoteBody, RemoteError, RemoteErrorKind};

/// The stored bytes of a part. A blob up to this size needs a single PUT.
const PART_BYTES: u64 = 256 * BLOCK_BYTES;
const PARTS_MAX: u64 = 10_000;

/// Reads a range of the stored bytes of the original.
type ReadOriginal<'a> = &'a (dyn Fn(Range<u64>) -> ContentStream + Sync);

/// Writes the blob, and returns the checksum of its stored bytes.
pub(super) async fn upload(tier: &TierStore, blob: BlobId, stored_bytes: u64, read: ReadOriginal<'_>) -> Result<u32> {
    let mut upload = Upload { tier, blob, key: tier.key(blob), read, hasher: Hasher::new() };
    if stored_bytes <= PART_BYTES {
        upload.put(stored_bytes).await?;
    } else {
        upload.put_in_parts(stored_bytes).await?;
    }
    Ok(upload.hasher.finalize())
}

struct Upload<'a> {
    tier: &'a TierStore,
    blob: BlobId,
    key: String,
    read: ReadOriginal<'a>,
    hasher: Hasher,
}

/// The body of a request that may be repeated.
struct Body {
    bytes: Bytes,
    md5: Option<[u8; 16]>,
}

impl Body {
    fn attempt(&self) -> RemoteBody {
        let stream = Box::pin(stream::iter([Ok(self.bytes.clone())]));
        RemoteBody { bytes: self.bytes.len() as u64, md5: self.md5, stream }
    }
}

impl Upload<'_> {
    async fn put(&mut self, stored_bytes: u64) -> Result<()> {
        let body = self.body(0..stored_bytes).await?;
        let options = PutOptions::default();
        with_retries(|| self.tier.store.put(&self.key, &options, body.attempt())).await.map_err(write_error)?;
        Ok(())
    }

    async fn put_in_parts(&mut self, stored_bytes: u64) -> Result<()> {
        let options = PutOptions::default();
        let id = with_retries(|| self.tier.store.create_upload(&self.key, &options)).await.map_err(write_error)?;
        let result = self.send_parts(&id, stored_bytes).await;
        if result.is_err() {
            // If this fails too, the scan finds the upload.
            let _ = self.tier.store.abort_upload(&self.key, &id).await;
        }
        result
    }

    async fn send_parts(&mut self, id: &str, stored_bytes: u64) -> Result<()> {
        let part_bytes = PART_BYTES.max(stored_bytes.div_ceil(PARTS_MAX).next_multiple_of(BLOCK_BYTES));
        let mut parts = Vec::new();
        for index in 0..stored_bytes.div_ceil(part_bytes) {
            let start = index * part_bytes;
            let body = self.body(start..stored_bytes.min(start + part_bytes)).await?;
            let number = index as u16 + 1;
            let sent = with_retries(|| self.tier.store.put_part(&self.key, id, number, body.attempt())).await;
            parts.push(sent.map_err(write_error)?);
        }
        match with_retries(|| self.tier.store.complete_upload(&self.key, id, &parts)).await {
            // An attempt whose answer was lost may have completed the upload. Reading the object back tells.
            Err(error) if error.kind != RemoteErrorKind::NoSuchUpload => Err(write_error(error)),
            _ => Ok(()),
        }
    }

    async fn body(&mut self, range: Range<u64>) -> Result<Body> {
        let mut encoder = BlockEncoder::new(self.blob, &range);
        let mut pieces = (self.read)(range);
        while let Some(piece) = pieces.try_next().await? {
            self.hasher.update(&piece);
            encoder.add(&piece);
        }
        let bytes = encoder.finish();
        let with_md5 = move || Ok(Body { md5: RemoteBody::from_bytes(bytes.clone()).md5, bytes });
        blocking::run("compute the MD5 of a part", with_md5).await
    }
}

fn write_error(error: RemoteError) -> Error {
    if error.kind == RemoteErrorKind::Full { Error::from_source(ErrorKind::Full, error) } else { error.into() }
}
